//! The values that `collect` has left out, which only the counters of a whole job show.

use hyperscale_metrics::{AllSeries, SeriesKey, SparseHistogram, Values};
use hyperscale_plan::{COLLECTED_VALUES, Plan};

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
