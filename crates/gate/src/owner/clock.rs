//! The time of a test. The job's time also runs while the job waits for cores, prepares, or is paused.

use std::time::Duration;

use hyperscale_plan::Pauses;

use super::OwnedJob;

type Span = (Duration, Duration);

/// A test's time, at one time of its job.
pub(super) struct Clock {
    pauses: Pauses,
    /// From when to when each workflow has run in any datacenter, in the job's time without its pauses.
    pub(super) running: Vec<Option<Span>>,
    /// Before the first workflows were prepared.
    pub(super) waited: Duration,
    pub(super) paused: Duration,
    /// The rest of the job's time.
    pub(super) now: Duration,
}

impl Clock {
    /// Whether the test has come this far.
    pub(super) fn has_reached(&self, time: Duration) -> bool {
        time.is_zero() || (self.now >= time && self.running.iter().any(Option::is_some))
    }

    /// The job's time at a time of the test. They differ by whole seconds, as the windows of metrics do.
    pub(super) fn in_job(&self, time: Duration) -> Duration {
        let Some(at) = self.pauses.job_time(Duration::ZERO, self.waited + time) else {
            return Duration::MAX;
        };
        time + Duration::from_secs((at.saturating_sub(time) + Duration::from_millis(500)).as_secs())
    }
}

impl OwnedJob {
    pub(super) fn clock(&self, elapsed: Duration) -> Clock {
        let reports = || self.parts.iter().filter_map(|part| part.report.as_ref());
        let of = |index: usize| {
            let times = reports().filter_map(|report| {
                let known = report.workflows.get(index)?;
                let times = [known.started?, known.ended.unwrap_or(elapsed)];
                Some(times.map(|at| report.pauses.load_time(Duration::ZERO, at)).into())
            });
            times.reduce(joined)
        };
        let running: Vec<_> = (0..self.plan.workflows.len()).map(of).collect();
        let workflows = self.plan.workflows.iter().zip(&running);
        let delays =
            workflows.filter_map(|(it, ran)| Some((*ran)?.0.saturating_sub(it.start_after)));
        let waited = delays.min().unwrap_or_default();
        // A datacenter that has ended, or is lost, has missed later changes.
        let latest = reports().max_by_key(|report| report.steered);
        let pauses = latest.map(|report| report.pauses.clone()).unwrap_or_default();
        let paused = pauses.between(Duration::ZERO, elapsed);
        Clock { pauses, running, waited, paused, now: elapsed.saturating_sub(waited + paused) }
    }
}

/// The time from the first start to the last end.
fn joined(one: Span, other: Span) -> Span {
    (one.0.min(other.0), one.1.max(other.1))
}

/// How long it was from the first start to the last end; `None` if there were none.
pub(super) fn length_of(times: impl Iterator<Item = Span>) -> Option<Duration> {
    times
        .reduce(joined)
        .map(|(start, end)| end.saturating_sub(start))
        .filter(|time| !time.is_zero())
}
