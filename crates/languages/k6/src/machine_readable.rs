//! The summary of `--new-machine-readable-summary`, in version 1.0.0 of k6's schema.

use serde_json::{Map, Value, json};

use crate::archive::K6_VERSION;

const TREND_VALUES: [&str; 6] = ["avg", "max", "med", "min", "p(90)", "p(95)"];

/// Converts the usual argument of `handleSummary()`. `at` is a time in the format of RFC 3339.
pub(crate) fn summary(data: &Value, script: &str, at: &str) -> Value {
    let metrics = data["metrics"].as_object().into_iter().flatten();
    let metrics = metrics.filter(|(name, _)| *name != "checks").map(|(name, it)| metric(name, it));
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

#[expect(clippy::cast_precision_loss, reason = "shares")]
fn share(matches: u64, total: u64) -> Value {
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
            share(count(&given["passes"]), count(&given["passes"]) + count(&given["fails"]))
        }
        _ => only(&TREND_VALUES),
    };
    json!({ "contains": metric["contains"], "name": name, "type": metric["type"], "values": values })
}

/// Adds the passes and the fails of a group's checks, and of those below it, by name.
fn add_checks<'a>(group: &'a Value, all: &mut Vec<(&'a Value, u64, u64)>) {
    for check in group["checks"].as_array().into_iter().flatten() {
        let known = match all.iter().position(|(name, ..)| **name == check["name"]) {
            Some(at) => &mut all[at],
            None => all.push_mut((&check["name"], 0, 0)),
        };
        (known.1, known.2) = (known.1 + count(&check["passes"]), known.2 + count(&check["fails"]));
    }
    group["groups"].as_array().into_iter().flatten().for_each(|inner| add_checks(inner, all));
}

fn checks(root: &Value) -> Value {
    let mut all = Vec::new();
    add_checks(root, &mut all);
    if all.is_empty() {
        return json!({});
    }
    let (passes, fails) = all.iter().fold((0, 0), |sum, it| (sum.0 + it.1, sum.1 + it.2));
    let metric = |name: &str, kind: &str, values: Value| json!({ "contains": "default", "name": name, "type": kind, "values": values });
    let results = all.iter().map(|it| json!({ "fails": it.2, "name": it.0, "passes": it.1 }));
    json!({
        "metrics": [
            metric("checks_total", "counter", json!({ "count": passes + fails })),
            metric("checks_failed", "rate", share(fails, passes + fails)),
            metric("checks_succeeded", "rate", share(passes, passes + fails)),
        ],
        "results": results.collect::<Value>(),
    })
}
