//! Finds options that are well-formed, but will not do what their author expects.

use serde_json::{Map, Value};

use crate::scenario::Scenario;
use crate::settings::Notice;
use crate::table::{Values, entries};

/// Returns a refusal for each scenario without a duration, or with a browser other than Chromium.
pub(super) fn scenario_refusals(scenarios: &[Scenario], options: &Values) -> Vec<Notice> {
    let mut refusals = Vec::new();
    for Scenario { name, load, .. } in scenarios {
        if load.duration().is_zero() {
            let text = format!("scenario {name} sends no load: its duration is 0");
            refusals.push(Notice::Refusal(text));
        }
    }

    for (name, scenario) in entries(options, "scenarios") {
        let browser = &scenario["options"]["browser"];
        if !browser.is_null() && browser["type"] != "chromium" {
            let text = format!("the `type` of the browser of scenario {name} must be `chromium`");
            refusals.push(Notice::Refusal(text));
        }
    }
    refusals
}

/// Warnings about nested option keys that have no effect.
pub(super) fn unread_keys(options: &Values) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut check = |place: &str, object: &Value, known: &[&str]| {
        let keys = object.as_object().into_iter().flat_map(Map::keys);
        let unknown = keys.filter(|key| !known.contains(&key.as_str()));
        warnings.extend(unknown.map(|key| format!("`{place}`: `{key}` has no effect here")));
    };

    let option = |name: &str| options.get(name).unwrap_or(&Value::Null);
    let own = ["run", "defaults", "labels", "likeK6", "notSecret", "isolate", "memory", "stretch"];
    check("ext.hyperscale", &option("ext")["hyperscale"], &own);
    check("tlsVersion", option("tlsVersion"), &["min", "max"]);
    for (name, scenario) in entries(options, "scenarios") {
        check(&format!("scenarios.{name}.options"), &scenario["options"], &["browser"]);
    }
    for (name, conditions) in entries(options, "thresholds") {
        for condition in conditions.as_array().into_iter().flatten() {
            let known = ["threshold", "abortOnFail", "delayAbortEval"];
            check(&format!("thresholds.{name}"), condition, &known);
        }
    }
    warnings
}
