//! Options as k6 writes them for `inspect` and into archives: every key, with `null` where it is
//! not set.

use std::time::Duration;

use hyperscale_script::Dialect;
use serde_json::{Value, json};

use crate::duration::parse_duration;
use crate::form::Form;
use crate::scenario::{COMMON_KEYS, SHORTCUTS, executor_keys, normalize_case};
use crate::segment_bounds::Bounds;
use crate::table::{SETTINGS, Scope, Values};

/// Nested keys whose values are durations.
const TIMES: &[&str] =
    &["startTime", "gracefulStop", "duration", "maxDuration", "timeUnit", "gracefulRampDown"];
/// Nested keys whose values are numbers, which a script may give as strings.
const COUNTS: &[&str] =
    &["vus", "startVUs", "iterations", "rate", "startRate", "preAllocatedVUs", "maxVUs", "target"];

/// The default of `summaryTrendStats`.
pub(crate) const TREND_STATS: &[&str] = &["avg", "min", "med", "max", "p(90)", "p(95)"];

/// The default of `systemTags`.
const SYSTEM_TAGS: &str = "check error error_code expected_response group method name proto scenario \
                           service status subproto tls_version url";

/// All options, with the defaults that k6 applies for a run.
pub(crate) fn with_defaults(mut given: Values) -> Values {
    given.entry("summaryTrendStats").or_insert_with(|| json!(TREND_STATS));
    given.entry("systemTags").or_insert_with(|| SYSTEM_TAGS.split(' ').collect());
    options(&given)
}

/// `exec.test.options`. k6 leaves out the shortcuts for a scenario, and options that it does not
/// know.
pub(crate) fn for_script(given: &Values, dialect: Dialect) -> Value {
    let mut shown = with_defaults(given.clone());
    match dialect {
        Dialect::K6 => shown.retain(|key, _| !SHORTCUTS.contains(&key.as_str())),
        Dialect::Own => {
            for (key, value) in given {
                shown.entry(key).or_insert_with(|| value.clone());
            }
        }
    }
    shown.extend(["consoleOutput", "localIPs"].map(|key| (key.to_owned(), Value::Null)));
    Value::Object(shown)
}

/// Returns every option that a script can have. Only `cloud` is left out if it is not set.
pub(crate) fn options(given: &Values) -> Values {
    let all = SETTINGS.iter().filter(|setting| setting.scope == Scope::Script);
    let all = all.filter(|setting| setting.key != "cloud" || given.contains_key("cloud"));
    all.map(|setting| {
        let value = given.get(setting.key).unwrap_or(&Value::Null);
        (setting.key.to_owned(), option(setting.key, setting.form, value))
    })
    .collect()
}

/// Writes one option in k6's canonical form. An invalid value stays as it is. `form` is the syntax
/// of the option's values.
fn option(key: &str, form: Form, value: &Value) -> Value {
    match (key, form, value) {
        // `dns` has its keys even if it is not set.
        (_, Form::Dns, _) => with_keys(value, &["ttl", "select", "policy"]),
        (_, _, Value::Null) => Value::Null,
        (_, Form::Time, _) => field("duration", value),
        (_, Form::Stages, _) => field("stages", value),
        // `Bounds` writes fractions with commas, as in the sequence `0,1/3,1`, but an execution
        // segment has the form `0:1/3`.
        (_, Form::Segment, _) => Bounds::of_segment(value).map_or_else(
            |_invalid| value.clone(),
            |bounds| json!(bounds.to_string().replace(',', ":")),
        ),
        (_, Form::Sequence, _) => match Bounds::of_sequence(value) {
            Ok(Some(bounds)) => json!(bounds.to_string()),
            Ok(None) | Err(_) => value.clone(),
        },

        ("scenarios", ..) => map_sorted(value, scenario),
        ("thresholds", ..) => map_sorted(value, conditions),
        ("tlsVersion", _, Value::String(_)) => json!({ "min": value, "max": value }),
        ("systemTags", _, Value::Array(tags)) => {
            let mut tags = tags.clone();
            tags.sort_by_key(Value::to_string);
            Value::Array(tags)
        }
        _ => value.clone(),
    }
}

/// Applies `describe` to each value of an object, and sorts its keys.
fn map_sorted(value: &Value, describe: fn(&Value) -> Value) -> Value {
    let Value::Object(entries) = value else { return value.clone() };
    let mut described: Values =
        entries.iter().map(|(name, entry)| (name.clone(), describe(entry))).collect();
    described.sort_keys();
    Value::Object(described)
}

/// Writes a scenario with all keys of its executor.
fn scenario(value: &Value) -> Value {
    let Some(mut fields) = value.as_object().cloned() else { return value.clone() };
    normalize_case(&mut fields, &["executor"]);
    let executor = fields.get("executor").cloned().unwrap_or_default();

    let mut keys = [COMMON_KEYS, executor_keys(executor.as_str().unwrap_or_default())].concat();
    normalize_case(&mut fields, &keys);
    keys.retain(|key| *key != "options" || fields.contains_key("options"));
    if executor == "externally-controlled" && !fields.contains_key("maxVUs") {
        let vus = fields.get("vus").cloned().unwrap_or_default();
        fields.insert("maxVUs".to_owned(), vus);
    }
    with_keys(&Value::Object(fields), &keys)
}

/// Writes the thresholds of a metric as a list. Only those that abort the test remain objects.
fn conditions(value: &Value) -> Value {
    let condition = |condition: &Value| match condition.get("threshold") {
        Some(text) if condition["abortOnFail"] == true => json!({
            "threshold": text,
            "abortOnFail": true,
            "delayAbortEval": field("duration", &condition["delayAbortEval"]),
        }),
        Some(text) => text.clone(),
        None => condition.clone(),
    };
    let all = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    all.iter().map(condition).collect()
}

/// Returns an object with exactly these keys, in this order.
fn with_keys(value: &Value, keys: &[&str]) -> Value {
    keys.iter().map(|&key| (key, field(key, &value[key]))).collect()
}

fn field(key: &str, value: &Value) -> Value {
    let shown = match (key, value) {
        ("stages", Value::Array(stages)) => {
            Some(stages.iter().map(|stage| with_keys(stage, &["duration", "target"])).collect())
        }
        _ if TIMES.contains(&key) => parse_duration(value).ok().map(|time| json!(duration(time))),
        (_, Value::String(text)) if COUNTS.contains(&key) => Form::Count.parse_variable(text).ok(),
        _ => None,
    };
    // Keep invalid values, so that the run that reads them reports the error.
    shown.unwrap_or_else(|| value.clone())
}

/// A duration as Go writes it: `1h0m0s`, `1.5s`, `250ms`.
pub(crate) fn duration(time: Duration) -> String {
    let nanos = time.as_nanos();
    let minutes = time.as_secs() / 60;
    let seconds = decimal(nanos % 60_000_000_000, 9);
    match nanos {
        1..1_000 => format!("{nanos}ns"),
        1_000..1_000_000 => format!("{}µs", decimal(nanos, 3)),
        1_000_000..1_000_000_000 => format!("{}ms", decimal(nanos, 6)),
        _ if minutes == 0 => format!("{seconds}s"),
        _ if minutes < 60 => format!("{minutes}m{seconds}s"),
        _ => format!("{}h{}m{seconds}s", minutes / 60, minutes % 60),
    }
}

/// Writes `number` with a decimal point before its last `digits`, and without trailing zeros.
fn decimal(number: u128, digits: usize) -> String {
    let text = format!("{number:0>width$}", width = digits + 1);
    let (whole, decimals) = text.split_at(text.len() - digits);
    match decimals.trim_end_matches('0') {
        "" => whole.to_owned(),
        decimals => format!("{whole}.{decimals}"),
    }
}
