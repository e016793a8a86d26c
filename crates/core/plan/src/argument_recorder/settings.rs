//! Recognizes the values from outside a test that are plainly settings, and so may be recorded.

use serde_json::Value;

use crate::{Plan, units};

/// The top-level keys of a test file that describe or shape a run, and have no data for the target.
const SETTING_SECTIONS: [&str; 9] = [
    "name",
    "description",
    "labels",
    "tags",
    "environment",
    "thresholds",
    "warmup",
    "run",
    "secrets",
];
/// The top-level keys that have settings, except below one of [`DATA_KEYS`].
const MIXED_SECTIONS: [&str; 3] = ["defaults", "workflows", "data"];
const DATA_KEYS: [&str; 9] =
    ["headers", "auth", "proxy", "key", "password", "steps", "each_vu", "finally", "rows"];

/// Whether `--set PATH=VALUE` chooses a setting, as opposed to data that the test sends.
pub(super) fn is_setting_override(path: &str, value: &str) -> bool {
    let section = path.split('.').next().unwrap_or_default();
    let header = path.strip_prefix("defaults.headers.");
    if SETTING_SECTIONS.contains(&section)
        || is_setting_of_step(path)
        || header.is_some_and(is_descriptive_header)
        || ["[]", "{}"].contains(&value)
    {
        return true;
    }

    // A mapping or a list sets the keys within it too.
    let nested = if value.contains(['{', '[', '\n']) || value.contains(": ") { value } else { "" };
    let mut keys = path.split('.').chain(nested.split(|c: char| !c.is_alphanumeric() && c != '_'));
    MIXED_SECTIONS.contains(&section) && !keys.any(|key| DATA_KEYS.contains(&key))
}

/// Whether a path ends as `steps.0.name` does, with a key of the step that sends nothing.
fn is_setting_of_step(path: &str) -> bool {
    let keys: Vec<&str> = path.rsplit('.').take(3).collect();
    matches!(keys[..], ["name" | "pause" | "timeout" | "weight", _, "steps"])
}

/// Whether HTTP defines a header to describe the client or the content, so that it grants no access.
pub(super) fn is_descriptive_header(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.starts_with("accept")
        || name.starts_with("content-")
        || ["cache-control", "connection", "host", "user-agent"].contains(&name.as_str())
}

/// The counts, rates, and seconds that shape the load of a test.
#[derive(Debug)]
pub(super) struct LoadNumbers(Vec<f64>);

impl LoadNumbers {
    pub(super) fn of(plan: &Plan) -> Self {
        let loads = plan.workflows.iter().map(|workflow| &workflow.load);
        // A locustfile divides its users among its workflows.
        let all_vus = loads.clone().map(|load| f64::from(load.vus_max())).sum();

        let mut numbers = vec![all_vus, plan.run.warmup.as_secs_f64()];
        for load in loads {
            numbers.push(load.duration().as_secs_f64());
            collect_numbers(&serde_json::to_value(load).unwrap_or_default(), &mut numbers);
        }
        Self(numbers)
    }

    /// Whether a text is one of them. A bare number may also be in minutes, or a rate per minute.
    pub(super) fn includes(&self, text: &str) -> bool {
        let meanings = match text.parse::<f64>() {
            Ok(number) => vec![number, number * 60.0, number / 60.0],
            Err(_) => {
                let seconds = units::duration(text).map(|duration| duration.as_secs_f64());
                seconds.into_iter().chain(units::rate(text)).collect()
            }
        };
        meanings.iter().any(|meaning| self.0.iter().any(|number| (number - meaning).abs() < 1e-9))
    }
}

fn collect_numbers(json: &Value, numbers: &mut Vec<f64>) {
    match json {
        Value::Number(number) => numbers.extend(number.as_f64()),
        Value::Array(items) => items.iter().for_each(|item| collect_numbers(item, numbers)),
        Value::Object(members) => match (json["secs"].as_f64(), json["nanos"].as_f64()) {
            (Some(seconds), Some(nanos)) => numbers.push(seconds + nanos / 1e9),
            _ => members.values().for_each(|member| collect_numbers(member, numbers)),
        },
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}
