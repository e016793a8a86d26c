use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn of(options: Value) -> Result<Vec<Scenario>, ScenariosError> {
    scenarios(options.as_object().unwrap())
}

fn load_of(options: Value) -> Load {
    of(options).unwrap().remove(0).load
}

#[test]
fn shortcuts_are_scenarios() {
    let vus = |vus, seconds| Load::ConstantVus { vus, duration: seconds * SECOND };
    assert_eq!(load_of(json!({ "vus": 5, "duration": "1m30s" })), vus(5, 90));
    assert_eq!(load_of(json!({ "vus": 5, "duration": 2000 })), vus(5, 2));
    let (max_duration, total) = (600 * SECOND, 7);
    let shared = Load::SharedIterations { vus: 2, total, max_duration };
    assert_eq!(load_of(json!({ "vus": 2, "iterations": 7 })), shared);
    let once = Load::PerVuIterations { vus: 1, iterations: 1, max_duration };
    assert_eq!(load_of(json!({})), once);
    assert_eq!(load_of(json!({ "stages": [] })), once);
    let ramp = load_of(json!({ "stages": [{ "duration": "10s", "target": 20 }] }));
    assert!(matches!(ramp, Load::RampingVus { start_vus: 1, .. }), "{ramp:?}");
}

#[test]
fn rates_have_a_time_unit() {
    let rate = json!({ "scenarios": { "a": {
        "executor": "constant-arrival-rate", "rate": 120, "timeUnit": "1m", "duration": "10s",
        "preAllocatedVUs": 3, "exec": "other", "startTime": "5s", "env": { "A": 1 },
    } } });
    let scenario = of(rate).unwrap().remove(0);

    assert!(matches!(
        scenario.load,
        Load::ConstantArrivalRate { rate, max_vus: 3, .. } if (rate - 2.0).abs() < 1e-9
    ));
    assert_eq!((scenario.function.as_str(), scenario.start), ("other", 5 * SECOND));
    assert_eq!(scenario.env, [("A".to_owned(), "1".to_owned())]);
}

#[test]
fn rates_can_be_text() {
    let load = load_of(json!({ "scenarios": { "a": {
        "executor": "ramping-arrival-rate", "startRate": "4", "preAllocatedVUs": "3",
        "stages": [{ "duration": "1s", "target": "4" }],
    } } }));

    assert_eq!(load.arrivals().unwrap().total(), 4);
}

#[test]
fn keys_have_any_case() {
    let load = json!({ "Executor": "x", "executor": "constant-vus", "VUs": 3, "Duration": "1s" });
    let load = load_of(json!({ "scenarios": { "a": load } }));

    assert_eq!(load, Load::ConstantVus { vus: 3, duration: SECOND });
}

#[test]
fn errors_name_the_scenario() {
    let rows = [
        (json!({ "scenarios": { "a b": { "executor": "constant-vus" } } }), "scenario a b: names"),
        (json!({ "scenarios": { "a": { "executor": "x" } } }), "unknown executor \"x\""),
        (json!({ "scenarios": { "a": {} } }), "it has no executor"),
        (json!({ "vus": 3, "iterations": 2 }), "3 VUs cannot share 2 iterations"),
        (json!({ "vus": 3, "duration": "soon" }), "duration: invalid duration \"soon\""),
        (
            json!({ "scenarios": { "a": { "executor": "shared-iterations", "itertions": 2 } } }),
            "scenario a: unknown key `itertions`",
        ),
        (json!({ "duration": "1s", "scenarios": {} }), "`duration` and `scenarios`"),
        (json!({ "iterations": 1, "stages": [{}] }), "`iterations` and `stages`"),
    ];
    for (options, expected) in rows {
        let why = of(options.clone()).unwrap_err().to_string();
        assert!(why.contains(expected), "{options}: {why}");
    }
}

#[test]
fn the_executor_key_has_any_case() {
    let scenario = json!({ "Executor": "constant-vus", "VUs": 3, "duration": "1s" });

    let load = load_of(json!({ "scenarios": { "a": scenario } }));

    assert_eq!(load, Load::ConstantVus { vus: 3, duration: SECOND });
}
