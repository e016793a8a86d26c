//! Early termination of a trial that clearly fails.

use hyperscale_plan::{Order, TrialKind};

use crate::live::LiveView;

/// Seconds after the warm-up before a trial may end.
const SECONDS_MIN: f64 = 3.0;
/// Requests that must have piled up or failed.
const REQUESTS_MIN: u64 = 30;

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
    /// Set if a threshold fails.
    pub is_broken: bool,
}

impl TrialProgress {
    /// `None` unless the load runs, and all workers report.
    #[must_use]
    pub fn of(view: &LiveView) -> Option<Self> {
        let LiveView { elapsed_ms, requests, failed, in_flight, .. } = *view;
        let is_broken = view.thresholds.iter().any(crate::live::ThresholdView::has_failed);
        (view.planned_rate > 0.0 && !view.no_data).then_some(Self {
            elapsed_ms,
            requests,
            failed,
            in_flight,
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
    /// Requests that had ended, had failed, and were in flight when the warm-up ended.
    warm: Option<(u64, u64, u64)>,
}

impl Overload {
    /// Creates a monitor for a trial that has not started yet.
    #[must_use]
    pub const fn of(order: Order) -> Self {
        Self { order, began_ms: None, warm: None }
    }

    /// Whether, since the warm-up, a quarter of the requests have queued up, or half of them have
    /// failed and a threshold fails too.
    pub fn is_clear(&mut self, view: TrialProgress) -> bool {
        if self.order.kind == TrialKind::Recovery {
            return false;
        }
        let since = view.elapsed_ms.saturating_sub(*self.began_ms.get_or_insert(view.elapsed_ms));
        let measured = std::time::Duration::from_millis(since).as_secs_f64() - self.order.warm_up_s;
        if measured < 0.0 {
            return false;
        }
        let warm = *self.warm.get_or_insert((view.requests, view.failed, view.in_flight));
        let ended = view.requests.saturating_sub(warm.0);
        let (failed, piled) =
            (view.failed.saturating_sub(warm.1), view.in_flight.saturating_sub(warm.2));
        (SECONDS_MIN..self.order.measured_s - 1.0).contains(&measured)
            && (piled >= REQUESTS_MIN.max(ended / 3)
                || view.is_broken && failed >= REQUESTS_MIN.max(ended / 2))
    }
}
