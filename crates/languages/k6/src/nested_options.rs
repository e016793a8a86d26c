//! The keys within options, such as `abortOnFail` in a threshold.

use hyperscale_yaml::misspelled;
use serde_json::Value;

use crate::scenario::normalize_case;
use crate::settings::{Notice, Settings};
use crate::table::Values;

const EXTENSION_KEYS: [&str; 8] =
    ["run", "defaults", "labels", "likeK6", "notSecret", "isolate", "memory", "stretch"];
const CONDITION_KEYS: [&str; 3] = ["threshold", "abortOnFail", "delayAbortEval"];

/// Returns a notice for each nested key that has no effect. As in k6, the case of a key is ignored,
/// so it is corrected in `options`.
pub(crate) fn unread_keys(options: &mut Values, settings: &Settings) -> Vec<Notice> {
    let mut checker = KeyChecker { settings, notices: Vec::new() };
    for (option, value) in options {
        match option.as_str() {
            "ext" => checker.check("ext.hyperscale", value.get_mut("hyperscale"), &EXTENSION_KEYS),
            "tlsVersion" => checker.check("tlsVersion", Some(value), &["min", "max"]),
            "stages" => checker.check_stages("stages", Some(value)),
            "scenarios" => checker.check_scenarios(value),
            "thresholds" => checker.check_thresholds(value),
            _ => {}
        }
    }
    checker.notices
}

struct KeyChecker<'a> {
    settings: &'a Settings,
    notices: Vec<Notice>,
}

impl KeyChecker<'_> {
    fn check_scenarios(&mut self, scenarios: &mut Value) {
        for (name, scenario) in scenarios.as_object_mut().into_iter().flatten() {
            let place = format!("scenarios.{name}");
            self.check(&format!("{place}.options"), scenario.get_mut("options"), &["browser"]);
            self.check_stages(&format!("{place}.stages"), scenario.get_mut("stages"));
        }
    }

    fn check_stages(&mut self, place: &str, stages: Option<&mut Value>) {
        for stage in stages.and_then(Value::as_array_mut).into_iter().flatten() {
            self.check(place, Some(stage), &["duration", "target"]);
        }
    }

    fn check_thresholds(&mut self, thresholds: &mut Value) {
        for (metric, conditions) in thresholds.as_object_mut().into_iter().flatten() {
            let conditions = match conditions {
                Value::Array(list) => list.as_mut_slice(),
                single => std::slice::from_mut(single),
            };
            for condition in conditions {
                self.check(&format!("thresholds.{metric}"), Some(condition), &CONDITION_KEYS);
            }
        }
    }

    fn check(&mut self, place: &str, object: Option<&mut Value>, known: &[&str]) {
        let Some(Value::Object(object)) = object else { return };
        for key in normalize_case(object, known) {
            let text = format!("`{place}`: `{key}` has no effect here");
            self.notices.push(match misspelled(&key, known.iter().copied()) {
                Some(meant) => self.settings.mistake(format!("{text}; did you mean `{meant}`?")),
                None => Notice::Warning(text),
            });
        }
    }
}
