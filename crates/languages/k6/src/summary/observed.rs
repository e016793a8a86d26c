//! The metrics and groups of a test as k6's REST API shows them, also before its end.

use std::collections::BTreeMap;

use hyperscale_metrics::Stats;
use hyperscale_plan::Plan;
use hyperscale_results::{JobResult, ThresholdView};
use serde_json::{Map, Value, json};

use super::data::{listed_metrics, merged_stats, metrics_of, shown_name};
use super::groups::root_group;
use crate::describe::TREND_STATS;
use crate::script::Script;

/// The metrics of a test at one moment.
#[derive(Debug)]
pub struct ObservedMetrics {
    /// The attributes of each metric, by name.
    pub metrics: Map<String, Value>,
    /// The tree of groups and checks, as `handleSummary()` gets it.
    pub root_group: Value,
}

impl ObservedMetrics {
    /// The metrics of a test that has not started.
    #[must_use]
    pub fn before_start(plan: &Plan, script: &Script) -> Self {
        Self::new(listed_metrics(plan, script), root_group(&Stats::default(), Some(script)))
    }

    /// The metrics of an interim or a final result. `thresholds` are the latest outcomes of
    /// those that have samples.
    #[must_use]
    pub fn of(result: &JobResult, thresholds: &[ThresholdView], script: &Script) -> Self {
        let stats = merged_stats(result);
        let metrics = metrics_of(result, Some(script), &stats, TREND_STATS);
        let mut observed = Self::new(metrics, root_group(&stats, Some(script)));

        // A metric is tainted if one of its thresholds fails. That is unknown until it has samples.
        let mut tainted = BTreeMap::new();
        for threshold in thresholds {
            if let Some((name, _)) = threshold.expression.rsplit_once(": ") {
                *tainted.entry(shown_name(name, Some(script))).or_insert(false) |=
                    threshold.has_failed();
            }
        }
        for (name, is_tainted) in tainted {
            if let Some(metric) = observed.metrics.get_mut(&name) {
                metric["tainted"] = json!(is_tainted);
            }
        }
        observed
    }

    /// Sets the current values of `vus` and `vus_max`.
    pub fn set_vus(&mut self, active: u32, initialized: u32) {
        for (name, value) in [("vus", active), ("vus_max", initialized)] {
            let gauge = json!({ "type": "gauge", "contains": "default", "tainted": null });
            self.metrics.entry(name).or_insert(gauge)["sample"] = json!({ "value": value });
        }
    }

    fn new(mut metrics: Map<String, Value>, root_group: Value) -> Self {
        for metric in metrics.values_mut() {
            let values = &metric["values"];
            let sample = match metric["type"].as_str() {
                Some("gauge") => json!({ "value": values["value"] }),
                Some("rate") => json!({ "rate": values["rate"] }),
                _ => values.clone(),
            };
            *metric = json!({
                "type": metric["type"],
                "contains": metric["contains"],
                "tainted": null,
                "sample": sample,
            });
        }
        Self { metrics, root_group }
    }
}
