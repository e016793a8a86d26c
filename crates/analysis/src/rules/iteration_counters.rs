//! Conclusions from the counters of iterations that only make sense for a whole job: steps that
//! could not be evaluated, and values that `collect` has left out.

use hyperscale_metrics::{
    Aggregate, AllSeries, BuiltIn, FlowMetric, SeriesKey, SparseHistogram, Stats, Values,
};
use hyperscale_plan::{COLLECTED_VALUES, EVALUATION_ERRORS, Plan, limits_all_failures};
use hyperscale_results::ThresholdView;

/// Fails a job in which more steps could not be evaluated than its thresholds allow.
///
/// A threshold on failed iterations decides, or else the limits on all failed requests. If the test
/// limits only some failures, one error fails the job, because it may have prevented such a request.
/// A test that limits no failures is not failed by these errors either.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
pub(crate) fn evaluation_failure(
    plan: &Plan,
    totals: &Stats<SparseHistogram>,
) -> Option<ThresholdView> {
    // A script may have its own metric of this name.
    if plan.policies.fails_only_by_thresholds {
        return None;
    }

    let limits_failures = plan.thresholds.iter().any(|threshold| {
        matches!(BuiltIn::named(&threshold.metric), Some(BuiltIn::Failed | BuiltIn::Checks))
    });
    if !limits_failures {
        return None;
    }

    let errors = sum(&totals.series, |key| {
        key.metric == EVALUATION_ERRORS
            && key.tags.get("reason").is_some()
            && !has_own_threshold(plan, key)
    });
    if errors <= 0.0 {
        return None;
    }

    // Errors in the setup of a VU are not among the iterations.
    let fraction = errors / (totals.iterations as f64).max(errors);
    let mut limits = plan.thresholds.iter().filter(|limit| limits_all_failures(limit)).peekable();
    let is_allowed = limits.peek().is_some()
        && limits.all(|limit| {
            let observed = if limit.aggregate == Aggregate::Count { errors } else { fraction };
            limit.op.passes(observed, limit.value)
        });

    let noun = if errors > 1.0 { "iterations" } else { "iteration" };
    let sentence = format!("a step could not be evaluated in {errors} {noun}");
    (!is_allowed).then(|| ThresholdView::of_load(sentence))
}

/// Returns whether a threshold on failed iterations selects a series of evaluation errors.
fn has_own_threshold(plan: &Plan, errors: &SeriesKey) -> bool {
    plan.thresholds.iter().any(|threshold| {
        let metric = FlowMetric::named(&threshold.metric).filter(|metric| plan.records(*metric));
        matches!(metric, Some(FlowMetric::FailedIterations | FlowMetric::IterationFailures))
            && threshold.during.is_none()
            && threshold.filter.matches_series(errors)
    })
}

/// Returns a warning for each list of `publish` that had more values than its limit. `series` are
/// those of the datacenters that share their lists.
pub(crate) fn collect_warnings(plan: &Plan, series: &AllSeries<SparseHistogram>) -> Vec<String> {
    let mut warnings = Vec::new();
    for workflow in &plan.workflows {
        for publish in &workflow.publish {
            let Some(limit) = publish.collect else { continue };
            let collected = sum(series, |key| {
                key.metric == COLLECTED_VALUES
                    && key.tags.get("workflow") == Some(&workflow.name)
                    && key.tags.get("list") == Some(&publish.name)
            });

            let left_out = collected - f64::from(limit);
            if left_out > 0.0 {
                warnings.push(format!(
                    "`collect` left out {left_out} of the {collected} values of `{}.{}`, because \
                     its `limit` is {limit}",
                    workflow.name, publish.name
                ));
            }
        }
    }
    warnings
}

/// Adds up the selected counters.
fn sum(series: &AllSeries<SparseHistogram>, is_selected: impl Fn(&SeriesKey) -> bool) -> f64 {
    let mut total = 0.0;
    for (key, values) in series {
        if let Values::Counter(count) = values
            && is_selected(key)
        {
            total += count.get();
        }
    }
    total
}
