//! The test's clock across all datacenters.
//!
//! *Job time* runs from the start of the job, and is the time of reports and metrics windows. *Test
//! time* excludes waits and pauses, and is the time in which a test states its stages and
//! thresholds.

mod measured;

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_metrics::{Aggregate, Delta, Filter, Period, USERS_ENDED, series_values};
use hyperscale_plan::{
    DatacenterFilter, IdleCause, Pauses, TestClock, Threshold, TimeBase, WorkflowTimes,
};
use hyperscale_results::DatacenterSkew;
use hyperscale_wire::{PartReport, WorkflowReport};

use crate::owner::OwnedJob;
use crate::replicas::Change;

/// A start and an end.
type Span = (Duration, Duration);

/// Smallest skew that is reported. Less is normal, because datacenters prepare and pause at
/// slightly different times.
pub(super) const SKEW_MIN: Duration = Duration::from_secs(3);

/// Longer than any test.
const FOREVER: Duration = Duration::from_secs(1 << 31);

/// The test's clock at one instant of its job.
pub(super) struct Clock {
    pub(super) test: TestClock,
    /// Start and end of each workflow over all datacenters, in test time.
    pub(super) running: Vec<Option<Span>>,
    /// The same without the final pause of each workflow. Rates are computed over these times.
    pub(super) sending: Vec<Option<Span>>,
    pub(super) now: Duration,
    /// Start and end of the warm-up, once it has begun.
    pub(super) warmup: Option<Span>,
    window: Duration,
    /// Whether any load has started. Its metrics can arrive before its report.
    has_begun: bool,
}

impl Clock {
    pub(super) const fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Converts a range of test time to metrics windows.
    pub(super) fn in_job(&self, (from, to): Span) -> Period {
        [from, to].map(|time| self.test.job_time(time, self.window)).into()
    }

    /// The test time after the warm-up. Until that has begun, it lies in the far future.
    pub(super) fn after_warmup(&self) -> Span {
        (self.warmup.map_or(FOREVER / 2, |(_, end)| end), FOREVER)
    }

    /// The test time until which a rate is computed that begins at `from`.
    pub(super) fn end_of_rates(&self, from: Duration) -> Duration {
        let last_end = |spans: &[Option<Span>]| spans.iter().flatten().map(|(_, end)| *end).max();
        match last_end(&self.sending) {
            Some(end) if end > from && Some(end) < last_end(&self.running) => end,
            Some(_) | None => self.now,
        }
    }

    /// Total idle time for one cause.
    pub(super) fn idle_time(&self, cause: IdleCause) -> Duration {
        let idle = self.test.idle().iter().filter(|idle| idle.cause == cause);
        idle.map(|idle| idle.to.saturating_sub(idle.from)).sum()
    }
}

impl OwnedJob {
    pub(super) fn reports(&self) -> impl Iterator<Item = &PartReport> {
        self.parts.iter().filter_map(|part| part.report.as_ref())
    }

    /// The reports of one workflow from all datacenters.
    pub(super) fn workflow_reports(&self, index: usize) -> impl Iterator<Item = &WorkflowReport> {
        self.reports().filter_map(move |report| report.workflows.get(index))
    }

    /// The job time at which a workflow started in its first datacenter.
    pub(super) fn workflow_start(&self, index: usize) -> Option<Duration> {
        self.workflow_reports(index).filter_map(|workflow| workflow.started).min()
    }

    /// The first start of a workflow, and its last end once it has ended wherever it started.
    fn workflow_times(&self, index: usize) -> WorkflowTimes {
        let started = self.workflow_start(index);
        // A datacenter that is lost before the start never reports an end.
        let ended = self
            .reports()
            .filter(|report| {
                let workflow = report.workflows.get(index);
                workflow.is_some_and(|workflow| workflow.started.is_some() == started.is_some())
            })
            .try_fold(Duration::ZERO, |last, report| {
                Some(last.max(self.actual_end(report, index)?))
            });
        WorkflowTimes { started, ended, settled: ended }
    }

    /// The waits and pauses of the test, up to the job time `elapsed`.
    fn test_clock(&self, times: &[WorkflowTimes], elapsed: Duration) -> TestClock {
        let reports: Vec<_> = self.reports().collect();
        // Without a report, no wait or pause is known, so test time equals job time.
        let test = if reports.is_empty() {
            TestClock::default()
        } else {
            TestClock::of(&self.plan, times, &pauses(&reports))
        };
        test.until(elapsed)
    }

    /// The number of windows that begin before the end of the warm-up, as far as that is known at
    /// the end of a delta. It is 0 if the test has no warm-up.
    pub(super) fn warmup_windows(&self, delta: &Delta) -> u64 {
        if self.plan.run.warmup.is_zero() {
            return 0;
        }
        let window = self.statistics.series().window();
        let start_of =
            |number: u64| window.saturating_mul(u32::try_from(number).unwrap_or(u32::MAX));

        // The metrics of a workflow can arrive before the report of its start.
        let mut times: Vec<_> =
            (0..self.plan.workflows.len()).map(|index| self.workflow_times(index)).collect();
        let workflow = delta.attempt.shard.workflow;
        if let Some(own) = times.get_mut(usize::from(workflow.0))
            && own.started.is_none()
        {
            let first_window = self.statistics.workers.first_window(workflow);
            let started = Some(start_of(first_window.unwrap_or(delta.window)));
            *own = WorkflowTimes { started, ended: None, settled: None };
        }

        let elapsed = start_of(delta.window.saturating_add(u64::from(delta.span)));
        let test = self.test_clock(&times, elapsed);
        let warmup = self.plan.warmup(|index| Some(test.test_time(times.get(index)?.started?)));
        // A setup that runs before the warm-up is left out with it.
        let Some((_, end)) = warmup else { return u64::MAX };

        let windows = test.job_time(end, window).as_millis().div_ceil(window.as_millis().max(1));
        self.statistics.first_own_window(u64::try_from(windows).unwrap_or(u64::MAX), delta)
    }

    /// The test's clock at the job time `elapsed`.
    pub(super) fn clock(&self, elapsed: Duration) -> Clock {
        let times: Vec<_> =
            (0..self.plan.workflows.len()).map(|index| self.workflow_times(index)).collect();
        let test = self.test_clock(&times, elapsed);

        let running: Vec<Option<Span>> = times
            .iter()
            .map(|workflow| {
                Some((
                    test.test_time(workflow.started?),
                    test.test_time(workflow.ended.unwrap_or(elapsed)),
                ))
            })
            .collect();
        let sending = running.iter().enumerate().map(|(index, span)| {
            span.map(|(start, end)| {
                (start, self.final_pause_start(index, end, &test).unwrap_or(end))
            })
        });

        let series = self.statistics.series();
        Clock {
            sending: sending.collect(),
            has_begun: times.iter().any(|workflow| workflow.started.is_some())
                || !series.newest().is_zero(),
            warmup: self.plan.warmup(|index| running.get(index)?.map(|(start, _)| start)),
            running,
            now: test.test_time(elapsed),
            test,
            window: series.window(),
        }
    }

    /// The test's clock at an earlier job time, without the time that workflows have run since.
    pub(super) fn past_clock(&self, at: Duration) -> Clock {
        let mut clock = self.clock(at);
        for (_, end) in clock.running.iter_mut().chain(&mut clock.sending).flatten() {
            *end = clock.now.min(*end);
        }
        clock
    }

    /// Moves the end of each workflow back to the end of the last VU, if the plan measures time
    /// that way. Rates of a locustfile then exclude the time that its stop listeners take. The end
    /// of the last VU is unknown if the last metrics of an attempt are lost.
    pub(super) fn drop_stop_listeners(&mut self) {
        if self.plan.policies().time_base != TimeBase::UntilLastVu
            || self.statistics.unfinished().next().is_some()
        {
            return;
        }

        let ends =
            series_values(USERS_ENDED, &Filter::default(), [&self.statistics.merged().series]);
        let last_vu_end = ends.and_then(|values| values.aggregate(Aggregate::Max, Duration::ZERO));
        let Some(Ok(last_vu_end)) = last_vu_end.map(Duration::try_from_secs_f64) else { return };

        let reports = self.parts.iter_mut().filter_map(|part| part.report.as_mut());
        for workflow in reports.flat_map(|report| &mut report.workflows) {
            workflow.ended =
                workflow.ended.map(|at| at.min(last_vu_end).max(workflow.started.unwrap_or(at)));
        }
    }

    /// Retains the periods that thresholds evaluate; in the replicas too, if all gates support
    /// that.
    pub(super) fn keep_periods(&mut self, elapsed: Duration, gates_are_current: bool) {
        let clock = self.clock(elapsed);
        let is_timed = |threshold: &&Threshold| {
            threshold.during.is_some() || self.plan.skips_warmup(threshold)
        };
        let timed = || self.plan.thresholds.iter().filter(is_timed);
        let ranges: BTreeSet<Span> = timed()
            .map(|threshold| threshold.during.unwrap_or_else(|| clock.after_warmup()))
            .collect();
        let is_by_part =
            timed().any(|threshold| threshold.filter.datacenter != DatacenterFilter::All);
        let periods: Vec<Period> = ranges.into_iter().map(|range| clock.in_job(range)).collect();

        if self.statistics.keep_periods(&periods, is_by_part) && gates_are_current {
            // The periods shift every second of a wait, during which no checkpoint is triggered.
            if !self.statistics.is_dirty {
                self.changes.retain(|change| !matches!(change, Change::Periods { .. }));
            }
            self.changes.push(Change::Periods { periods, is_by_part });
        }
    }

    /// The workflow with the least overlap in time between its datacenters.
    pub(super) fn largest_skew(&self, names: &[&str]) -> Option<DatacenterSkew> {
        (0..self.plan.workflows.len())
            .filter_map(|index| self.workflow_skew(index, names))
            .filter(|skew| skew.share > 0.0)
            .max_by(|one, other| one.share.total_cmp(&other.share))
    }

    /// How far the last datacenter lagged behind the first in running a workflow, and the fraction
    /// of the shortest run in which not all datacenters sent load.
    fn workflow_skew(&self, index: usize, names: &[&str]) -> Option<DatacenterSkew> {
        let runs = self.reports().filter_map(|report| {
            let workflow = report.workflows.get(index)?;
            Some((report, (workflow.started?, workflow.ended?)))
        });
        let runs: Vec<_> = runs.collect();

        // A datacenter falls behind by starting later, and by pausing for longer.
        let lags = runs.iter().map(|(report, (from, to))| {
            (*from + report.pauses.between(*from, *to), report.part.part)
        });
        let (smallest_lag, _) = lags.clone().min()?;
        let (largest_lag, last_part) = lags.max()?;
        let by = largest_lag.saturating_sub(smallest_lag);
        if by < SKEW_MIN {
            return None;
        }

        // The load time of a run excludes its pauses.
        let lengths = runs.iter().map(|(report, (from, to))| report.pauses.load_time(*from, *to));
        let shortest = lengths.min().filter(|length| !length.is_zero())?;
        Some(DatacenterSkew {
            workflow: self.plan.workflows.get(index)?.name.clone(),
            datacenter: (*names.get(usize::from(last_part.0))?).to_owned(),
            by,
            share: shortest.saturating_sub(overlap(&runs)).div_duration_f64(shortest),
        })
    }
}

/// The periods in which the job was paused and no datacenter sent load. A datacenter that lacks
/// cores resumes later than the others.
pub(super) fn pauses(reports: &[&PartReport]) -> Pauses {
    // A datacenter that has ended or is lost has missed later load changes, so its report only
    // counts up to the time at which it was written. The steering version identifies the last
    // pause, resume, or scaling that a datacenter has applied.
    let latest_version = reports.iter().map(|report| report.steering_version).max();
    let is_up_to_date = |report: &PartReport| Some(report.steering_version) == latest_version;

    // A pause of the whole job can only begin or end at one of these times.
    let mut boundaries = BTreeSet::new();
    for report in reports {
        boundaries.extend(report.pauses.iter().flat_map(|(from, to)| [Some(from), to]).flatten());
        for workflow in &report.workflows {
            boundaries.extend(workflow.started);
            boundaries.extend(workflow.ended);
        }
        if !is_up_to_date(report) {
            boundaries.extend(report.job_time);
        }
    }

    let mut pauses = Pauses::default();
    for at in boundaries {
        // An outdated report without a `job_time` never counts, as `None` is less than any time.
        let mut valid =
            reports.iter().filter(|report| is_up_to_date(report) || report.job_time > Some(at));
        let is_any_paused = valid.clone().any(|report| report.pauses.is_paused(at));
        if is_any_paused && !valid.any(|report| sends_load(report, at)) {
            pauses.pause(at);
        } else {
            pauses.resume(at);
        }
    }
    pauses
}

/// Whether a datacenter was sending load at a job time.
fn sends_load(report: &PartReport, at: Duration) -> bool {
    let is_past = |time: Option<Duration>| time.is_some_and(|time| time <= at);
    !report.pauses.is_paused(at)
        && report
            .workflows
            .iter()
            .any(|workflow| is_past(workflow.started) && !is_past(workflow.ended))
}

/// Time during which all datacenters sent load simultaneously.
fn overlap(runs: &[(&PartReport, Span)]) -> Duration {
    let boundaries = runs.iter().flat_map(|(report, (from, to))| {
        let pauses = report.pauses.iter().flat_map(|(from, to)| [Some(from), to]);
        pauses.flatten().chain([*from, *to])
    });
    let boundaries: BTreeSet<Duration> = boundaries.collect();

    let all_send = |at: &Duration| {
        runs.iter()
            .all(|(report, (from, to))| (from..to).contains(&at) && !report.pauses.is_paused(*at))
    };
    let spans = boundaries.iter().zip(boundaries.iter().skip(1)).filter(|(from, _)| all_send(from));
    spans.map(|(from, to)| to.saturating_sub(*from)).sum()
}

/// Time from the first start to the last end; `None` if that is zero.
pub(super) fn length_of(times: impl Iterator<Item = Span>) -> Option<Duration> {
    times
        .reduce(|(first, last), (start, end)| (first.min(start), last.max(end)))
        .map(|(start, end)| end.saturating_sub(start))
        .filter(|time| !time.is_zero())
}
