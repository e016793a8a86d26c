//! Selects the statistics for people, which exclude the warm-up as thresholds do.

use hyperscale_metrics::BuiltIn;
use hyperscale_results::{CheckSummary, JobResult, Latency, MetricSummary, StepSummary, Totals};

/// The caption of a table for which only the statistics of the whole test are known.
pub(super) const INCLUDES_WARMUP: &str = "This table includes the warm-up.";

/// The statistics after the warm-up, or of the whole test if it has none.
pub(crate) struct Measured<'a> {
    pub(crate) totals: &'a Totals,
    pub(crate) latency: Latency,
    pub(crate) steps: &'a [StepSummary],
    pub(crate) checks: &'a [CheckSummary],
    pub(crate) metrics: &'a [MetricSummary],
    pub(crate) duration_ms: u64,
    /// Set if the totals include a setup or a teardown, and the duration does not.
    has_lifecycle: bool,
    pub(crate) peak_vus: u32,
}

impl<'a> Measured<'a> {
    pub(crate) fn of(result: &'a JobResult) -> Self {
        let summary = &result.summary;
        let Some(after) = &summary.after_warmup else {
            return Self {
                totals: &summary.totals,
                latency: summary.latency_us,
                steps: &summary.steps,
                checks: &summary.checks,
                metrics: &summary.metrics,
                duration_ms: summary.duration_ms,
                has_lifecycle: summary.setup_and_teardown.is_some(),
                peak_vus: peak_vus(result, 0),
            };
        };

        let (_, warmup_end_ms) = after.during_ms;
        Self {
            totals: &after.totals,
            latency: after.latency(),
            steps: &after.steps,
            checks: &after.checks,
            metrics: &after.metrics,
            duration_ms: after.duration_ms(result),
            has_lifecycle: summary.setup_and_teardown.is_some(),
            peak_vus: peak_vus(result, warmup_end_ms),
        }
    }

    /// The requests per second of the load; `None` if it took no time.
    #[expect(clippy::cast_precision_loss, reason = "rates are shown with few digits")]
    pub(crate) fn throughput(&self) -> Option<f64> {
        if self.has_lifecycle {
            let name = BuiltIn::Requests.definition().name;
            return self
                .metrics
                .iter()
                .find(|metric| metric.name == name)?
                .values
                .get("rate")
                .copied();
        }
        (self.duration_ms > 0).then(|| self.totals.requests as f64 * 1e3 / self.duration_ms as f64)
    }
}

/// Workers report their VUs at this interval.
const WINDOW_MS: u64 = 1_000;

/// The highest number of active VUs from a job time on, or 0 if it is unknown.
pub(super) fn peak_vus(result: &JobResult, from_ms: u64) -> u32 {
    // If workflows follow each other within one window, only the VUs of the last one are counted.
    let has_sequence =
        result.plan.workflows.iter().any(|workflow| !workflow.after.workflows.is_empty());
    if has_sequence && result.summary.duration_ms < WINDOW_MS {
        return 0;
    }

    let points = result.series.iter().filter(|point| point.at_ms + point.length_ms > from_ms);
    points.map(|point| point.vus).max().unwrap_or(0)
}
