//! Evaluates a threshold on response times without the failed requests. Errors are often much faster
//! than real work, so a target that fails more can look better.

use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, BuiltIn, DatacenterMetrics, Histogram, SparseHistogram, StepStats, Threshold,
    Values, read_metric, successes_of_script_metric,
};
use hyperscale_model::Outcome;
use hyperscale_plan::Plan;

/// The threshold's value for its successful requests, if some have failed and others have not. `steps`
/// are those that it covers, and `times` their values of its metric.
pub(super) fn value_of_successes(
    threshold: &Threshold,
    plan: &Plan,
    scopes: &[DatacenterMetrics<'_, SparseHistogram>],
    steps: &[&StepStats<SparseHistogram>],
    times: &Histogram,
) -> Option<f64> {
    let limit = threshold.time_limit()?;
    let mut failed = SparseHistogram::default();
    steps
        .iter()
        .filter_map(|step| step.failed_latency.as_deref())
        .for_each(|own| failed.merge(own));
    if failed.is_empty() {
        return None;
    }

    let successes = match BuiltIn::named(&threshold.metric) {
        Some(BuiltIn::Latency) => {
            let mut successes = times.to_sparse();
            successes.subtract(&failed);
            Values::Distribution(successes.to_dense())
        }
        Some(BuiltIn::ServiceTime | BuiltIn::FirstByte) => {
            return shifted_percentile(
                threshold,
                steps,
                times,
                failed.len() - failed.above(limit.into()).len(),
            );
        }
        Some(_) => return None,
        None => read_metric(
            &successes_of_script_metric(&threshold.metric)?,
            &threshold.filter,
            plan.names(),
            scopes,
        )?,
    };
    threshold.value_of(Some(&successes), Duration::ZERO).filter(|_| successes.samples() != Some(0))
}

/// A percentile without the failures that were within the limit. Only their latency is recorded apart,
/// but their other times are no longer.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn shifted_percentile(
    threshold: &Threshold,
    steps: &[&StepStats<SparseHistogram>],
    times: &Histogram,
    fast_failures: u64,
) -> Option<f64> {
    let Aggregate::Percentile(percent) = threshold.aggregate else { return None };
    let successes: u64 = steps.iter().map(|step| step.outcomes[Outcome::Ok]).sum();

    // A request without a response has no time to its first byte.
    let others = times.len().saturating_sub(fast_failures).max(successes).min(times.len());
    let shifted = 100.0 - (100.0 - percent) * others as f64 / times.len() as f64;
    (successes > 0).then(|| times.percentile(shifted).as_secs_f64())
}
