//! Current rates and requests in flight of a running job.
//!
//! Each attempt contributes its own newest second, so clock skew and transit delays do not matter.
//! If a running attempt is silent, the sums are marked as incomplete.
//!
//! An *attempt* is one run of a piece of the load on a worker. It sends its metrics in batches
//! called *deltas*, each of which covers `span` windows: one, or more under backpressure.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use hyperscale_metrics::Delta;
use hyperscale_model::{AttemptId, Time};
use hyperscale_plan::StepIndex;

const SECOND: Duration = Duration::from_secs(1);

/// A step, or a part of it.
pub(crate) type StepKey = (StepIndex, Option<Arc<str>>);

/// The newest windows of each running attempt, since this gate has owned the job.
#[derive(Debug, Default)]
pub(crate) struct RateTracker(BTreeMap<AttemptId, RecentWindows>);

#[derive(Debug, Default)]
struct RecentWindows {
    heard: Time,
    windows: VecDeque<Window>,
}

impl RecentWindows {
    /// The newest window, unless the attempt has been silent for two windows and a second.
    fn fresh_window(&self, now: Time) -> Option<&Window> {
        self.windows.back().filter(|last| now < self.heard + last.length * 2 + SECOND)
    }
}

#[derive(Debug, Default)]
struct Window {
    number: u64,
    length: Duration,
    iterations: u64,
    requests: Vec<(StepKey, u64)>,
    /// Requests in flight at the end of the window.
    in_flight: u32,
    /// Age of the oldest request in flight.
    oldest: Duration,
}

/// Sums over all attempts that have reported recently.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct CurrentRates {
    /// Set if a running attempt is silent, so the sums may be too low.
    pub(crate) lacks_data: bool,
    /// Per second.
    pub(crate) iterations: f64,
    /// Started per second.
    pub(crate) requests: BTreeMap<StepKey, f64>,
    pub(crate) in_flight: u64,
    /// Age of the oldest request in flight.
    pub(crate) oldest: Duration,
}

impl RateTracker {
    /// Adds a delta, which must not be a duplicate.
    pub(crate) fn add(&mut self, now: Time, delta: &Delta, window: Duration) {
        let recent = self.0.entry(delta.attempt).or_default();
        recent.heard = now;
        // Large windows come as several deltas.
        if recent.windows.back().is_none_or(|last| last.number != delta.window) {
            let number = delta.window;
            let length = window.saturating_mul(delta.span);
            recent.windows.push_back(Window { number, length, ..Window::default() });
        }

        // Keep just enough windows to cover one second.
        while recent.windows.iter().skip(1).map(|window| window.length).sum::<Duration>() >= SECOND
        {
            recent.windows.pop_front();
        }

        let Some(last) = recent.windows.back_mut() else { return };
        let reported = &delta.stats;
        last.iterations += reported.stats.iterations;
        // Only the first piece of a split window has the requests in flight. The others add zero.
        last.in_flight += reported.in_flight;
        last.oldest = last.oldest.max(reported.oldest);
        for (index, part, step) in reported.stats.steps_and_parts() {
            last.requests.push(((index, part.map(Arc::from)), step.started));
        }
    }

    /// Sums the newest second of the `running` attempts.
    #[expect(clippy::cast_precision_loss, reason = "rates are shown with few digits")]
    pub(crate) fn current_rates(
        &self,
        now: Time,
        running: impl Iterator<Item = AttemptId>,
    ) -> CurrentRates {
        let mut current = CurrentRates::default();
        for attempt in running {
            let Some((recent, last)) =
                self.0.get(&attempt).and_then(|recent| Some((recent, recent.fresh_window(now)?)))
            else {
                current.lacks_data = true;
                continue;
            };

            let seconds =
                recent.windows.iter().map(|window| window.length).sum::<Duration>().as_secs_f64();
            for window in &recent.windows {
                current.iterations += window.iterations as f64 / seconds;
                for (step, started) in &window.requests {
                    *current.requests.entry(step.clone()).or_default() += *started as f64 / seconds;
                }
            }
            current.in_flight += u64::from(last.in_flight);
            current.oldest = current.oldest.max(last.oldest);
        }
        current
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_metrics::{LoadCounts, Recorder, WindowStats};
    use hyperscale_model::{AttemptNumber, DeltaSeq, JobId, PartIndex, ShardId};

    use super::*;

    fn attempt(part: u16) -> AttemptId {
        let (job, part) = (JobId::from_parts(1, 1), PartIndex(part));
        let shard = ShardId { job, part, workflow: Default::default(), shard: Default::default() };
        AttemptId { shard, number: AttemptNumber(1) }
    }

    /// 25 requests start, and none ends.
    fn delta(part: u16, window: u64) -> Delta {
        let mut recorder = Recorder::new(1, 0);
        (0..25).for_each(|_| recorder.start(StepIndex(0), None));
        let figures = WindowStats {
            stats: recorder.take(),
            load: Some(LoadCounts::default()),
            in_flight: 25,
            oldest: SECOND * u32::from(part + 1),
            ..WindowStats::default()
        };
        Delta { attempt: attempt(part), seq: DeltaSeq(window), window, span: 1, stats: figures }
    }

    #[test]
    fn attempts_that_are_seconds_apart_add_up_and_a_silent_one_leaves_no_data() {
        let at = |seconds| Time::ZERO + SECOND * seconds;
        let both = || [attempt(0), attempt(1)].into_iter();
        let mut rates = RateTracker::default();
        for second in 0..5 {
            rates.add(at(second), &delta(0, u64::from(second) + 20), SECOND);
            rates.add(at(second), &delta(1, u64::from(second)), SECOND);
        }

        let current = rates.current_rates(at(5), both());
        assert_eq!(current.requests.values().collect::<Vec<_>>(), [&50.0]);
        assert_eq!(
            (current.lacks_data, current.in_flight, current.oldest),
            (false, 50, SECOND * 2)
        );

        rates.add(at(8), &delta(0, 28), SECOND);
        assert!(rates.current_rates(at(8), both()).lacks_data);
        let current = rates.current_rates(at(8), both().take(1));
        assert_eq!((current.lacks_data, current.requests.values().sum()), (false, 25.0));
    }
}
