//! The load and the options that result from the flags of k6 2.

use std::path::Path;

use hyperscale_protocol::Registry;
use hyperscale_script::Dialect;
use serde_json::{Value, json};

use crate::standalone_http::no_fetch;
use crate::{CompileError, Loaded, Notice, Settings};

const TWO_SCENARIOS: &str = "
    scenarios: {
        api: { executor: 'constant-vus', vus: 5, duration: '1h', startTime: '1m', exec: 'api' },
        ui: { executor: 'per-vu-iterations', vus: 2, env: { PAGE: 'home' } },
    },
    thresholds: { checks: ['rate==1'], 'iterations{ scenario: ui }': ['count>0'] },";

fn load(options: &str, flags: Value) -> Result<Loaded, CompileError> {
    let code = format!(
        "export const options = {{ {options} }};
         export function api() {{}}
         export default function () {{}}"
    );
    let flags = flags.as_object().unwrap().clone();
    let settings = Settings::new(Dialect::K6, Registry::default(), flags, [].into(), true).unwrap();
    Loaded::new(Path::new("a.js"), Some(code.into_bytes()), settings, &no_fetch)
}

#[test]
fn a_selected_scenario_keeps_its_load_and_thresholds_of_others_are_skipped() {
    let loaded = load(TWO_SCENARIOS, json!({ "scenario": ["api"] })).unwrap();

    let scenarios = loaded.scenarios().unwrap();
    assert_eq!(scenarios.len(), 1);
    assert_eq!(scenarios[0].load.vus_max(), 5);
    assert_eq!(loaded.options["thresholds"], json!({ "checks": ["rate==1"] }));
    assert!(
        matches!(&loaded.notices[..], [Notice::Warning(text)] if text.contains("scenario: ui"))
    );
}

#[test]
fn once_keeps_what_scenarios_run_although_a_variable_sets_a_load() {
    let flags = json!({ "once": true, "scenario": ["api", "ui"], "env": ["K6_DURATION=1m"] });

    let loaded = load(TWO_SCENARIOS, flags).unwrap();

    let executor = "shared-iterations";
    let expected = json!({
        "api": { "executor": executor, "vus": 1, "iterations": 1, "exec": "api" },
        "ui": { "executor": executor, "vus": 1, "iterations": 1, "env": { "PAGE": "home" } },
    });
    assert_eq!(loaded.options["scenarios"], expected);
    assert_eq!(loaded.scenarios().unwrap().len(), 2);
}

#[test]
fn once_runs_the_default_function_of_a_script_without_scenarios() {
    let loaded = load("vus: 10, duration: '1h'", json!({ "once": true })).unwrap();

    assert_eq!(loaded.options["scenarios"]["default"]["iterations"], 1);
    assert_eq!(loaded.scenarios().unwrap()[0].load.vus_max(), 1);
    assert_eq!(loaded.notices, []);
}

#[test]
fn an_invalid_selection_says_what_to_write() {
    for (options, flags, expected) in [
        (TWO_SCENARIOS, json!({ "once": true }), "--once --scenario api,ui"),
        (TWO_SCENARIOS, json!({ "scenario": ["apo"] }), "`apo`; the script has: api, ui"),
        (TWO_SCENARIOS, json!({ "scenario": [] }), "needs a name"),
        (TWO_SCENARIOS, json!({ "scenario": ["ui"], "vus": 2 }), "--scenario and --vus"),
        ("", json!({ "once": true, "duration": "1s" }), "--once and --duration"),
        ("", json!({ "scenario": ["api"] }), "`options.scenarios`"),
    ] {
        let message = load(options, flags).unwrap_err().to_string();

        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn a_script_cannot_select_its_own_load() {
    let loaded = load("once: true", json!({})).unwrap();

    assert!(matches!(&loaded.notices[..], [Notice::Refusal(text)] if text.contains("--once")));
}

#[test]
fn a_feature_merges_tags_although_another_is_not_supported() {
    let features = "K6_FEATURES=merge-run-tags,async-metric-context";
    let flags = json!({ "tags": { "stage": "ci" }, "env": [features] });

    let loaded = load("tags: { team: 'shop', stage: 'dev' }", flags).unwrap();

    let expected = json!({ "team": "shop", "stage": "ci", "k6_feature_merge_run_tags": "true" });
    assert_eq!(loaded.options["tags"], expected);
    assert!(matches!(&loaded.notices[..], [Notice::Warning(text)] if text.contains("group()")));
}
