//! Early termination of a trial that clearly fails.

use hyperscale_plan::{Order, TrialKind};

use crate::live::LiveView;

/// Seconds after the warm-up before a trial may end.
const SECONDS_MIN: f64 = 3.0;
/// Requests that must have piled up or failed.
const REQUESTS_MIN: u64 = 30;

/// A smaller overload must grow in three periods of this many seconds.
const LASTING_SECONDS: usize = 6;

/// The share and the microseconds by which the mean latency must climb to end a trial.
const SLOWING: f64 = 0.12;
const SLOWING_US: f64 = 10_000.0;

/// The state of a running trial.
#[derive(Debug, Clone, Copy)]
pub struct TrialProgress {
    /// Time since the job's start.
    pub elapsed_ms: u64,
    /// Requests that have ended.
    pub requests: u64,
    /// Those that have failed.
    pub failed: u64,
    /// Requests that have started and not ended.
    pub in_flight: u64,
    /// The sum of the latencies of those that have ended, in microseconds.
    pub time_us: f64,
    /// Set if a threshold fails.
    pub is_broken: bool,
}

impl TrialProgress {
    /// `None` unless the load runs, and all workers report.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub fn of(view: &LiveView) -> Option<Self> {
        let LiveView { elapsed_ms, requests, failed, in_flight, .. } = *view;
        let is_broken = view.thresholds.iter().any(crate::live::ThresholdView::has_failed);
        let time_us = view.latency_us.mean * view.latency_us.count as f64;
        (view.planned_rate > 0.0 && !view.no_data).then_some(Self {
            elapsed_ms,
            requests,
            failed,
            in_flight,
            time_us,
            is_broken,
        })
    }
}

/// Watches a trial, so that a target is not overloaded for longer than needed.
#[derive(Debug)]
pub struct Overload {
    order: Order,
    /// The job time at which load was first seen.
    began_ms: Option<u64>,
    /// Its state in each second since the warm-up.
    seen: Vec<TrialProgress>,
}

impl Overload {
    /// Creates a monitor for a trial that has not started yet.
    #[must_use]
    pub const fn of(order: Order) -> Self {
        Self { order, began_ms: None, seen: Vec::new() }
    }

    /// Whether, since the warm-up, a quarter of the requests have queued up, or half of them have
    /// failed and a threshold fails too. That must have gone on for three seconds, unlike a stall.
    /// Fewer requests, or a latency that climbs, are enough if it goes on for much longer.
    pub fn is_clear(&mut self, view: TrialProgress) -> bool {
        if self.order.kind == TrialKind::Recovery {
            return false;
        }
        let since = view.elapsed_ms.saturating_sub(*self.began_ms.get_or_insert(view.elapsed_ms));
        let measured = std::time::Duration::from_millis(since).as_secs_f64() - self.order.warm_up_s;
        if measured < 0.0 {
            return false;
        }
        if self.seen.last().is_none_or(|last| view.elapsed_ms >= last.elapsed_ms + 900) {
            self.seen.push(view);
        }
        let warm = self.seen[0];
        let ended = view.requests.saturating_sub(warm.requests);
        let failed = view.failed.saturating_sub(warm.failed);
        let piled = view.in_flight.saturating_sub(warm.in_flight);
        let is_heavy = piled >= REQUESTS_MIN.max(ended / 3)
            || view.is_broken && failed >= REQUESTS_MIN.max(ended / 2);
        let is_lasting = piled >= (REQUESTS_MIN / 2).max(2 * warm.in_flight) || view.is_broken;
        (SECONDS_MIN..self.order.measured_s - 1.0).contains(&measured)
            && (is_heavy && self.keeps_losing(1)
                || is_lasting && self.keeps_losing(LASTING_SECONDS)
                || self.keeps_slowing())
    }

    /// The states at the ends of the last periods of these seconds, the latest first.
    fn ends(&self, seconds: usize, periods: usize) -> Option<Vec<&TrialProgress>> {
        let ends = Vec::from_iter(self.seen.iter().rev().step_by(seconds).take(periods + 1));
        (ends.len() > periods).then_some(ends)
    }

    /// Whether about as many requests piled up or failed in each of the last three periods.
    fn keeps_losing(&self, seconds: usize) -> bool {
        let Some(ends) = self.ends(seconds, 3) else { return false };
        let lost = |it: &TrialProgress| it.in_flight + it.failed;
        let growth = || ends.windows(2).map(|it| lost(it[0]).saturating_sub(lost(it[1])));
        growth().min() >= growth().max().map(|most| most / 3 + 2)
    }

    /// Whether the mean latency rose clearly and evenly over the last five periods.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn keeps_slowing(&self) -> bool {
        let Some(ends) = self.ends(LASTING_SECONDS - 2, 5) else { return false };
        let mean = |it: &[&TrialProgress]| {
            (it[0].time_us - it[1].time_us)
                / it[0].requests.saturating_sub(it[1].requests).max(1) as f64
        };
        let means = Vec::from_iter(ends.windows(2).map(mean));
        let (rise, first) = (means[0] - means[4], means[4]);
        rise > (first * SLOWING).max(SLOWING_US)
            && means.windows(2).all(|it| it[0] - it[1] > rise / 8.0)
    }
}
