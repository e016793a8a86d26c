//! Parses JSON lines back into rows, for receivers with their own protocol.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::delivery::failure::Failure;

pub(crate) fn parse(lines: &[u8]) -> Result<Vec<Value>, Failure> {
    let rows = serde_json::Deserializer::from_slice(lines).into_iter();
    rows.collect::<Result<_, _>>().map_err(|error| Failure::Permanent(error.to_string()))
}

/// The key of a row: an update of the row has the same one.
pub(crate) fn id(row: &Value) -> String {
    let text = |name: &str| row[name].as_str().map_or_else(|| row[name].to_string(), str::to_owned);
    let names = ["run", "at", "step", "datacenter", "metric"].into_iter();
    let names = names.chain(row.get("metric").map(|_| "tags"));
    names.filter(|name| row.get(name).is_some()).map(text).collect::<Vec<_>>().join("-")
}

/// Rows of the additional SQL tables, by key. If a second occurs twice, the later row wins.
#[derive(Default)]
pub(crate) struct Details {
    pub(crate) tags: BTreeMap<String, Value>,
    pub(crate) checks: BTreeMap<String, Value>,
    pub(crate) metrics: BTreeMap<String, Value>,
}

impl Details {
    pub(crate) fn of(rows: &[Value]) -> Self {
        let mut all = Self::default();
        for row in rows {
            let [at, run, test, step, datacenter] =
                ["at", "run", "test", "step", "datacenter"].map(|name| &row[name]);
            if step.is_null() {
                if let Some(metric) = row.get("metric") {
                    all.metrics.insert(json!([at, metric, row["tags"]]).to_string(), row.clone());
                }
                continue;
            }
            for (name, value) in row["tags"].as_object().into_iter().flatten() {
                let tag = json!({ "run": run, "step": step, "name": name, "value": value });
                all.tags.insert(json!([step, name]).to_string(), tag);
            }
            for (name, counts) in row["checks"].as_object().into_iter().flatten() {
                let check = json!({
                    "at": at, "run": run, "test": test, "step": step, "datacenter": datacenter,
                    "name": name, "passed": counts["passed"], "failed": counts["failed"],
                });
                all.checks.insert(json!([at, step, datacenter, name]).to_string(), check);
            }
        }
        all
    }
}
