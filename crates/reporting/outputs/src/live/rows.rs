//! Batches as JSON rows, which files, templates, databases, and brokers share.
//!
//! There are three kinds of rows, and each has a field that the others lack: `step` for the
//! requests of a step, `vus` for the load of a datacenter, and `metric` for a custom metric.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::delivery::failure::Failure;
use crate::live::batch::{Batch, DatacenterStats, StepStats};
use crate::live::custom::{STATISTICS, SeriesStats};

/// The fields of a step's row.
pub(crate) const STEP_FIELDS: [&str; 15] = [
    "at",
    "run",
    "test",
    "labels",
    "step",
    "datacenter",
    "requests",
    "failed",
    "failures",
    "p50_ms",
    "p95_ms",
    "p99_ms",
    "max_ms",
    "tags",
    "checks",
];

/// Returns the rows of a batch, in this order: steps, datacenters, metrics.
pub(crate) fn from_batch(batch: &Batch) -> impl Iterator<Item = Value> + '_ {
    let steps = batch.steps.iter().map(|stats| step_row(batch, stats));
    let loads = batch.loads.iter().map(|load| load_row(batch, load));
    let metrics = batch.metrics.iter().map(|metric| metric_row(batch, metric));
    steps.chain(loads).chain(metrics)
}

pub(crate) fn step_row(batch: &Batch, stats: &StepStats) -> Value {
    let total = &stats.total;
    let failures: Value = total.failed.iter().cloned().collect();

    json!({
        "at": batch.end_ms,
        "test": batch.run.test,
        "run": batch.run.job,
        "labels": batch.run.labels,
        "step": stats.step,
        "datacenter": stats.datacenter,
        "requests": total.requests,
        "failed": total.failed_requests(),
        "failures": failures,
        "p50_ms": total.rounded_percentile_ms(50.0),
        "p95_ms": total.rounded_percentile_ms(95.0),
        "p99_ms": total.rounded_percentile_ms(99.0),
        "max_ms": total.longest_ms,
        "tags": stats.tags,
        "checks": total.checks,
    })
}

fn load_row(batch: &Batch, load: &DatacenterStats) -> Value {
    json!({
        "at": batch.end_ms,
        "test": batch.run.test,
        "run": batch.run.job,
        "labels": batch.run.labels,
        "datacenter": load.datacenter,
        "vus": load.vus,
        "busy_share": load.busy_share,
        "lag_ms": load.lag_ms,
        "sent": load.sent,
        "in_flight": load.in_flight,
    })
}

pub(crate) fn metric_row(batch: &Batch, metric: &SeriesStats) -> Value {
    let mut row = json!({
        "at": batch.end_ms,
        "test": batch.run.test,
        "run": batch.run.job,
        "labels": batch.run.labels,
        "metric": metric.name,
        "kind": metric.kind,
        "unit": metric.unit,
        "tags": metric.tags,
    });

    // All metric rows have the same fields. A statistic that does not apply is null.
    for name in STATISTICS {
        let statistic = metric.statistics.iter().find(|statistic| statistic.name == name);
        row[name] = json!(statistic.map(|statistic| statistic.value));
    }
    row
}

/// Parses JSON lines back into rows, for backends with their own protocol.
pub(crate) fn parse(lines: &[u8]) -> Result<Vec<Value>, Failure> {
    let rows = serde_json::Deserializer::from_slice(lines).into_iter();
    rows.collect::<Result<_, _>>().map_err(Failure::permanent)
}

/// Returns the key of a row. An update of the row has the same key.
pub(crate) fn id(row: &Value) -> String {
    let mut key_fields = vec!["run", "at", "step", "datacenter", "metric"];
    // A metric has one series for each set of tags, whereas the tags of a step are fixed.
    if row.get("metric").is_some() {
        key_fields.push("tags");
    }

    let values = key_fields.into_iter().filter_map(|name| row.get(name));
    values.map(plain_text).collect::<Vec<_>>().join("-")
}

/// Returns a string without its quotes, and any other value as JSON.
pub(crate) fn plain_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Rows of the additional SQL tables, by key. If a second occurs twice, the later row wins.
#[derive(Default)]
pub(crate) struct Details {
    pub(crate) tags: BTreeMap<String, Value>,
    pub(crate) checks: BTreeMap<String, Value>,
    pub(crate) metrics: BTreeMap<String, Value>,
}

impl Details {
    pub(crate) fn from_rows(rows: &[Value]) -> Self {
        let mut details = Self::default();
        for row in rows {
            if !row["step"].is_null() {
                details.add_tags_and_checks(row);
            } else if let Some(metric) = row.get("metric") {
                let key = json!([row["at"], metric, row["tags"]]);
                details.metrics.insert(key.to_string(), row.clone());
            }
        }
        details
    }

    fn add_tags_and_checks(&mut self, step_row: &Value) {
        let [at, run, test, step, datacenter] =
            ["at", "run", "test", "step", "datacenter"].map(|name| &step_row[name]);

        for (name, value) in step_row["tags"].as_object().into_iter().flatten() {
            let tag = json!({ "run": run, "step": step, "name": name, "value": value });
            self.tags.insert(json!([step, name]).to_string(), tag);
        }

        for (name, counts) in step_row["checks"].as_object().into_iter().flatten() {
            let check = json!({
                "at": at, "run": run, "test": test, "step": step, "datacenter": datacenter,
                "name": name, "passed": counts["passed"], "failed": counts["failed"],
            });
            self.checks.insert(json!([at, step, datacenter, name]).to_string(), check);
        }
    }
}
