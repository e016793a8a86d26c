//! The summary of `--new-machine-readable-summary`, in version 1.0.0 of k6's schema.

use serde_json::{Map, Value, json};

use crate::archive::K6_VERSION;

const TREND_VALUES: [&str; 6] = ["avg", "max", "med", "min", "p(90)", "p(95)"];

/// Converts the usual argument of `handleSummary()`. `at` is a time in the format of RFC 3339.
pub(crate) fn summary(data: &Value, script: &str, at: &str) -> Value {
    let metrics = data["metrics"].as_object().into_iter().flatten();
    let metrics =
        metrics.filter(|(name, _)| *name != "checks").map(|(name, data)| metric(name, data));
    let seconds = data["state"]["testRunDurationMs"].as_f64().unwrap_or(0.0) / 1e3;
    json!({
        "config": { "duration": seconds, "execution": "local", "script": script },
        "metadata": { "generatedAt": at, "k6Version": K6_VERSION },
        "results": { "checks": checks(&data["root_group"]), "metrics": metrics.collect::<Value>() },
        "version": "1.0.0",
    })
}

fn count(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}

#[expect(clippy::cast_precision_loss, reason = "counts are far below 2^53")]
fn rate_values(matches: u64, total: u64) -> Value {
    json!({ "matches": matches, "rate": matches as f64 / total.max(1) as f64, "total": total })
}

fn metric(name: &str, metric: &Value) -> Value {
    let given = &metric["values"];
    let only = |keys: &[&str]| {
        let known =
            keys.iter().filter_map(|key| Some(((*key).to_owned(), given.get(key)?.clone())));
        Value::Object(known.collect::<Map<_, _>>())
    };
    let values = match metric["type"].as_str() {
        Some("counter") => only(&["count"]),
        Some("gauge") => only(&["max", "min", "value"]),
        Some("rate") => {
            rate_values(count(&given["passes"]), count(&given["passes"]) + count(&given["fails"]))
        }
        _ => only(&TREND_VALUES),
    };
    json!({ "contains": metric["contains"], "name": name, "type": metric["type"], "values": values })
}

/// The results of all checks with one name, in any group.
struct CheckCounts<'a> {
    name: &'a Value,
    passes: u64,
    fails: u64,
}

/// Adds the results of a group's checks, and of those in the groups below it.
fn add_checks<'a>(group: &'a Value, totals: &mut Vec<CheckCounts<'a>>) {
    for check in group["checks"].as_array().into_iter().flatten() {
        let name = &check["name"];
        let total = match totals.iter().position(|total| total.name == name) {
            Some(index) => &mut totals[index],
            None => totals.push_mut(CheckCounts { name, passes: 0, fails: 0 }),
        };
        total.passes += count(&check["passes"]);
        total.fails += count(&check["fails"]);
    }

    for subgroup in group["groups"].as_array().into_iter().flatten() {
        add_checks(subgroup, totals);
    }
}

/// Returns the section `checks`: three metrics over all checks, and the results by name.
fn checks(root_group: &Value) -> Value {
    let mut checks = Vec::new();
    add_checks(root_group, &mut checks);
    if checks.is_empty() {
        return json!({});
    }

    let passes: u64 = checks.iter().map(|check| check.passes).sum();
    let fails: u64 = checks.iter().map(|check| check.fails).sum();
    let results = checks
        .iter()
        .map(|check| json!({ "fails": check.fails, "name": check.name, "passes": check.passes }));
    json!({
        "metrics": [
            check_metric("checks_total", "counter", json!({ "count": passes + fails })),
            check_metric("checks_failed", "rate", rate_values(fails, passes + fails)),
            check_metric("checks_succeeded", "rate", rate_values(passes, passes + fails)),
        ],
        "results": results.collect::<Value>(),
    })
}

fn check_metric(name: &str, kind: &str, values: Value) -> Value {
    json!({ "contains": "default", "name": name, "type": kind, "values": values })
}
