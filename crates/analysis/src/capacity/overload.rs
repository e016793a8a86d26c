//! Early termination of a trial that clearly fails.
//!
//! | Phase of the trial | What the monitor does |
//! |---|---|
//! | warm-up | nothing |
//! | first three measured seconds | takes a snapshot about once a second |
//! | from then on | takes snapshots, and asks for a stop if they show an overload |
//! | last second | lets the trial finish |

use hyperscale_plan::{Order, TrialKind};
use hyperscale_results::LiveView;

/// Seconds after the warm-up before a trial may end.
const SECONDS_MIN: f64 = 3.0;
/// Requests that must have piled up or failed.
const REQUESTS_MIN: u64 = 30;

/// A smaller overload must grow in three periods of this many seconds.
const LASTING_SECONDS: usize = 6;

/// The share and the microseconds by which the mean latency must climb to end a trial.
const SLOWING: f64 = 0.12;
const SLOWING_US: f64 = 10_000.0;

/// Minimum time between snapshots. It is just under a second, so that a view that comes slightly
/// early is not skipped.
const SNAPSHOT_INTERVAL_MS: u64 = 900;

/// The state of a running trial.
#[derive(Debug, Clone, Copy)]
pub struct TrialProgress {
    /// Time since the job's start.
    pub elapsed_ms: u64,
    /// Requests that have ended.
    pub requests: u64,
    /// Requests that have failed.
    pub failed: u64,
    /// Requests that have started and not ended.
    pub in_flight: u64,
    /// The sum of the latencies of the requests that have ended, in microseconds.
    pub time_us: f64,
    /// Set if a threshold fails.
    pub has_failed_threshold: bool,
}

impl TrialProgress {
    /// `None` unless the load runs, and all workers report.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub fn of(view: &LiveView) -> Option<Self> {
        let LiveView { elapsed_ms, requests, failed, in_flight, .. } = *view;
        let is_broken = view.thresholds.iter().any(hyperscale_results::ThresholdView::has_failed);
        let time_us = view.latency_us.mean * view.latency_us.count as f64;
        (view.planned_rate > 0.0 && !view.no_data).then_some(Self {
            elapsed_ms,
            requests,
            failed,
            in_flight,
            time_us,
            has_failed_threshold: is_broken,
        })
    }
}

/// Watches a trial, so that a target is not overloaded for longer than needed.
#[derive(Debug)]
pub struct OverloadMonitor {
    order: Order,
    /// The job time at which load was first seen.
    began_ms: Option<u64>,
    /// The trial's state in each second since the warm-up.
    snapshots: Vec<TrialProgress>,
}

impl OverloadMonitor {
    /// Creates a monitor for a trial that has not started yet.
    #[must_use]
    pub const fn of(order: Order) -> Self {
        Self { order, began_ms: None, snapshots: Vec::new() }
    }

    /// Records the progress of the trial, and returns whether the target is clearly overloaded.
    pub fn should_stop(&mut self, progress: TrialProgress) -> bool {
        if self.order.kind == TrialKind::Recovery {
            return false;
        }

        let began_ms = *self.began_ms.get_or_insert(progress.elapsed_ms);
        let running =
            std::time::Duration::from_millis(progress.elapsed_ms.saturating_sub(began_ms));
        let measured_s = running.as_secs_f64() - self.order.warm_up_s;
        if measured_s < 0.0 {
            return false;
        }

        let last = self.snapshots.last();
        if last.is_none_or(|last| progress.elapsed_ms >= last.elapsed_ms + SNAPSHOT_INTERVAL_MS) {
            self.snapshots.push(progress);
        }

        let may_stop = (SECONDS_MIN..self.order.measured_s - 1.0).contains(&measured_s);
        may_stop && (self.is_falling_behind(progress) || self.keeps_slowing())
    }

    /// Whether too many requests have piled up or failed since the warm-up, for longer than a stall
    /// would last. There must be at least one snapshot.
    fn is_falling_behind(&self, now: TrialProgress) -> bool {
        let after_warmup = self.snapshots[0];
        let ended = now.requests.saturating_sub(after_warmup.requests);
        let failed = now.failed.saturating_sub(after_warmup.failed);
        let piled_up = now.in_flight.saturating_sub(after_warmup.in_flight);

        // Three seconds are enough if a quarter of all requests have piled up, or if half of those
        // that ended have failed and a threshold fails too.
        let is_heavy = piled_up >= REQUESTS_MIN.max(ended / 3)
            || (now.has_failed_threshold && failed >= REQUESTS_MIN.max(ended / 2));
        if is_heavy && self.keeps_losing(1) {
            return true;
        }

        // It takes longer if the requests in flight have merely tripled, or only a threshold fails.
        let is_mild = piled_up >= (REQUESTS_MIN / 2).max(2 * after_warmup.in_flight)
            || now.has_failed_threshold;
        is_mild && self.keeps_losing(LASTING_SECONDS)
    }

    /// The last `count` intervals of this many seconds, the latest first; `None` if the trial has
    /// not run for that long.
    fn last_intervals(&self, count: usize, seconds: usize) -> Option<Vec<Interval<'_>>> {
        let ends = self.snapshots.iter().rev().step_by(seconds);
        let starts = ends.clone().skip(1);
        let intervals: Vec<_> =
            starts.zip(ends).take(count).map(|(start, end)| Interval { start, end }).collect();
        (intervals.len() == count).then_some(intervals)
    }

    /// Whether requests piled up or failed at a similar pace in each of the last three intervals:
    /// the best interval lost more than a third as many as the worst.
    fn keeps_losing(&self, seconds: usize) -> bool {
        let Some(intervals) = self.last_intervals(3, seconds) else { return false };
        let worst = intervals.iter().map(Interval::lost_requests).max().unwrap_or(0);
        intervals.iter().all(|interval| interval.lost_requests() >= worst / 3 + 2)
    }

    /// Whether the mean latency rose clearly and evenly over the last five intervals.
    fn keeps_slowing(&self) -> bool {
        let Some(intervals) = self.last_intervals(5, LASTING_SECONDS - 2) else { return false };
        let means: Vec<f64> = intervals.iter().map(Interval::mean_latency_us).collect();
        let oldest = means[4];
        let rise = means[0] - oldest;

        // Each of the four increases must be at least half of their average.
        let is_even = means.windows(2).all(|pair| pair[0] - pair[1] > rise / 8.0);
        is_even && rise > (oldest * SLOWING).max(SLOWING_US)
    }
}

/// The time between two snapshots.
struct Interval<'a> {
    start: &'a TrialProgress,
    end: &'a TrialProgress,
}

impl Interval<'_> {
    /// The number of requests that piled up or failed.
    const fn lost_requests(&self) -> u64 {
        let Self { start, end } = self;
        (end.in_flight + end.failed).saturating_sub(start.in_flight + start.failed)
    }

    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn mean_latency_us(&self) -> f64 {
        let requests = self.end.requests.saturating_sub(self.start.requests);
        (self.end.time_us - self.start.time_us) / requests.max(1) as f64
    }
}
