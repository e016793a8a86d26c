//! The latency and the duration of a job without its warm-up.

use std::time::Duration;

use hyperscale_metrics::BuiltIn;

use crate::idle::IdleView;
use crate::number::millis;
use crate::result::JobResult;
use crate::summary::AfterWarmup;
use crate::totals::Latency;

impl AfterWarmup {
    /// The latency of all steps together.
    #[must_use]
    pub fn latency(&self) -> Latency {
        Latency::of_metric(&self.metrics, BuiltIn::Latency)
    }

    /// The part of the job's duration that followed the warm-up.
    #[must_use]
    pub fn duration_ms(&self, result: &JobResult) -> u64 {
        // Like the job's duration, test time leaves out waits and pauses.
        let (_, end_ms) = self.during_ms;
        let end = IdleView::clock(&result.idle).test_time(Duration::from_millis(end_ms));
        result.summary.duration_ms.saturating_sub(millis(end))
    }
}
