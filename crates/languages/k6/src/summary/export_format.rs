//! The default format of `--summary-export`, which differs from what `handleSummary()` gets.

use hyperscale_script::Dialect;
use serde_json::{Map, Value, json};

use crate::script::Script;

/// Converts the argument of `handleSummary()`.
pub(super) fn convert(mut data: Value, script: &Script) -> Value {
    let mut metrics = Map::new();
    for (name, metric) in data["metrics"].as_object().into_iter().flatten() {
        metrics.insert(name.clone(), flatten_metric(metric));
    }
    let mut exported =
        json!({ "root_group": by_name(data["root_group"].take()), "metrics": metrics });

    // Setup data often contains tokens, which `hyperscale run` never writes.
    if script.dialect() == Dialect::K6
        && let Some(setup_data) = &script.setup_data
    {
        exported["setup_data"] = setup_data.clone();
    }
    exported
}

/// Returns the values without the `values` wrapper, and thresholds that are `true` if they failed.
fn flatten_metric(metric: &Value) -> Value {
    let mut flat = metric["values"].as_object().cloned().unwrap_or_default();
    if metric["type"] == "rate"
        && let Some(rate) = flat.remove("rate")
    {
        flat.insert("value".to_owned(), rate);
    }
    flat.values_mut().for_each(without_fraction);

    let mut thresholds = Map::new();
    for (condition, outcome) in metric["thresholds"].as_object().into_iter().flatten() {
        thresholds.insert(condition.clone(), json!(outcome["ok"] == false));
    }
    if !thresholds.is_empty() {
        flat.insert("thresholds".to_owned(), Value::Object(thresholds));
    }
    Value::Object(flat)
}

/// Writes `5.0` as `5`: programs read counts into integers, and compare them as text.
fn without_fraction(value: &mut Value) {
    let whole = value.as_f64().and_then(|number| number.to_string().parse::<i64>().ok());
    if let Some(whole) = whole {
        *value = json!(whole);
    }
}

/// Turns the lists of subgroups and checks into objects by name, at every level.
fn by_name(mut group: Value) -> Value {
    for key in ["groups", "checks"] {
        let Some(Value::Array(list)) = group.get_mut(key).map(Value::take) else { continue };
        let named = list.into_iter().map(|member| {
            let name = member["name"].as_str().unwrap_or_default().to_owned();
            (name, if key == "groups" { by_name(member) } else { member })
        });
        group[key] = Value::Object(named.collect());
    }
    group
}
