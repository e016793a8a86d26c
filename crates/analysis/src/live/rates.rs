//! Current rates and requests in flight of a running job.
//!
//! Each attempt contributes its own newest second, so clock skew and transit delays do not matter.
//! If a running attempt is silent, the sums are marked as incomplete.
//!
//! An *attempt* is one run of a piece of the load on a worker. Its metrics arrive in *batches*,
//! each of which covers `span` windows: one, or more under backpressure.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use hyperscale_metrics::Batch;
use hyperscale_model::{AttemptId, Time};
use hyperscale_plan::StepIndex;

const SECOND: Duration = Duration::from_secs(1);

/// A step, or a part of it.
pub(crate) type StepKey = (StepIndex, Option<Arc<str>>);

/// The newest windows of each running attempt, since this gate has owned the job.
#[derive(Debug, Default)]
pub struct RateTracker {
    attempts: BTreeMap<AttemptId, RecentWindows>,
    batches: u64,
}

/// The requests that started in a batch. A batch does not tell which attempt has started which, so
/// all of its attempts are taken to have the same mix of steps.
#[derive(Debug)]
struct StepMix {
    number: u64,
    by_step: Vec<(StepKey, u64)>,
}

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
    /// The requests that the attempt has started in each batch.
    requests: Vec<(Arc<StepMix>, u64)>,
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

impl RecentWindows {
    /// The window that a batch belongs to. Large windows come as several batches.
    fn window_of(&mut self, batch: &Batch, window: Duration) -> Option<&mut Window> {
        if self.windows.back().is_none_or(|last| last.number != batch.window) {
            let length = window.saturating_mul(batch.span);
            self.windows.push_back(Window { number: batch.window, length, ..Window::default() });
        }

        // Keep just enough windows to cover one second.
        while self.windows.iter().skip(1).map(|window| window.length).sum::<Duration>() >= SECOND {
            self.windows.pop_front();
        }
        self.windows.back_mut()
    }
}

impl RateTracker {
    /// Adds a batch, which must not be a duplicate.
    pub fn add(&mut self, now: Time, batch: &Batch, window: Duration) {
        self.batches += 1;
        let steps = batch.stats.steps_and_parts();
        let by_step = steps.map(|(index, part, step)| ((index, part.map(Arc::from)), step.started));
        let mix = Arc::new(StepMix { number: self.batches, by_step: by_step.collect() });

        for delta in batch.with_metrics() {
            let recent = self.attempts.entry(delta.attempt).or_default();
            recent.heard = now;
            let Some(last) = recent.window_of(batch, window) else { continue };

            last.iterations += delta.iterations;
            // Only the first piece of a split window has the requests in flight. The others add zero.
            last.in_flight += delta.in_flight;
            last.oldest = last.oldest.max(delta.oldest);
            last.requests.push((Arc::clone(&mix), delta.started));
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
        let mut by_batch: BTreeMap<u64, (&StepMix, f64)> = BTreeMap::new();
        for attempt in running {
            let Some((recent, last)) = self
                .attempts
                .get(&attempt)
                .and_then(|recent| Some((recent, recent.fresh_window(now)?)))
            else {
                current.lacks_data = true;
                continue;
            };

            let seconds =
                recent.windows.iter().map(|window| window.length).sum::<Duration>().as_secs_f64();
            for window in &recent.windows {
                current.iterations += window.iterations as f64 / seconds;
                for (mix, started) in &window.requests {
                    let (_, rate) = by_batch.entry(mix.number).or_insert((mix, 0.0));
                    *rate += *started as f64 / seconds;
                }
            }
            current.in_flight += u64::from(last.in_flight);
            current.oldest = current.oldest.max(last.oldest);
        }

        for (mix, rate) in by_batch.into_values() {
            let total: u64 = mix.by_step.iter().map(|(_, started)| started).sum();
            for (step, started) in &mix.by_step {
                let step_rate = rate * *started as f64 / total.max(1) as f64;
                *current.requests.entry(step.clone()).or_default() += step_rate;
            }
        }
        current
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_metrics::{Delta, LoadCounts, Recorder, WindowStats};
    use hyperscale_model::{AttemptNumber, DeltaSeq, JobId, PartIndex, ShardId};

    use super::*;

    fn attempt(part: u16) -> AttemptId {
        let (job, part) = (JobId::from_parts(1, 1), PartIndex(part));
        let shard = ShardId { job, part, workflow: Default::default(), shard: Default::default() };
        AttemptId { shard, number: AttemptNumber(1) }
    }

    /// 25 requests start, and none ends.
    fn delta(part: u16, window: u64) -> Batch {
        let mut recorder = Recorder::new(1, 0);
        (0..25).for_each(|_| recorder.start(StepIndex(0), None));
        let figures = WindowStats {
            stats: recorder.take(),
            load: Some(LoadCounts::default()),
            in_flight: 25,
            oldest: SECOND * u32::from(part + 1),
            ..WindowStats::default()
        };
        let seq = DeltaSeq(window);
        Batch::from(&Delta { attempt: attempt(part), seq, window, span: 1, stats: figures })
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
