//! Deliberate bugs in each part of the analysis, as changes to the outputs of a run. A few change
//! the log instead, to show load that the cluster must not send.

use hyperscale_lab::case::{Case, Effect, Language};
use hyperscale_lab::{Family, Observation, review, run_virtual};
use serde_json::{Value, json};

const SEEDS: u64 = 200;

/// The beginning of the name of the rule that must report a bug, and the bug.
type Bug = (&'static str, fn(&mut Observation));

/// Asserts that each bug is reported, in a case that has no violation without it.
#[track_caller]
fn assert_detected(family: Family, bugs: &[Bug]) {
    assert_detected_in(family, |_| true, bugs);
}

/// The same for bugs that only rare cases can show. Running the others would waste time.
#[track_caller]
fn assert_detected_in(family: Family, is_suitable: fn(&Case) -> bool, bugs: &[Bug]) {
    let mut undetected = bugs.to_vec();
    for case in (0..SEEDS).map(|seed| family.draw(seed, Language::Yaml)).filter(is_suitable) {
        let observation = run_virtual(&case).unwrap();
        if review(&case, &observation).violations().next().is_some() {
            continue;
        }

        undetected.retain(|(rule, bug)| {
            let mut changed = observation.clone();
            bug(&mut changed);
            !review(&case, &changed)
                .violations()
                .any(|(violated, _)| violated.name.starts_with(rule))
        });
        if undetected.is_empty() {
            return;
        }
    }

    let rules: Vec<&str> = undetected.iter().map(|(rule, _)| *rule).collect();
    assert_eq!(rules, [""; 0], "these rules have not noticed their bug");
}

/// The values of the summary at a path such as `gaps/*/to_ms`, in which `*` is each item of a list.
fn select<'a>(run: &'a mut Observation, path: &str) -> Vec<&'a mut Value> {
    let children = |value: &'a mut Value, key: &str| -> Vec<&'a mut Value> {
        match key {
            "*" => value.as_array_mut().into_iter().flatten().collect(),
            _ => value.pointer_mut(&format!("/{key}")).into_iter().collect(),
        }
    };
    path.split('/').fold(vec![&mut run.outputs.summary], |values, key| {
        values.into_iter().flat_map(|value| children(value, key)).collect()
    })
}

fn set(run: &mut Observation, path: &str, new: impl Into<Value>) {
    let new = new.into();
    select(run, path).into_iter().for_each(|value| *value = new.clone());
}

fn change(run: &mut Observation, path: &str, new_number: fn(f64) -> f64) {
    for value in select(run, path) {
        match value.as_f64().map(new_number) {
            Some(count) if value.is_u64() => *value = format!("{count:.0}").parse().unwrap(),
            Some(number) => *value = number.into(),
            None => {}
        }
    }
}

fn edit_list(run: &mut Observation, path: &str, edit: fn(&mut Vec<Value>)) {
    select(run, path).into_iter().filter_map(Value::as_array_mut).for_each(edit);
}

fn has_fault(case: &Case, effect: &Effect) -> bool {
    case.target.faults.iter().any(|fault| fault.effect == *effect)
}

#[test]
fn wrong_verdicts_and_thresholds_are_detected() {
    let bugs: &[Bug] = &[
        ("verdict: a test that the log fails", |run| set(run, "verdict", "passed")),
        ("verdict: a test that the log passes", |run| set(run, "verdict", "inconclusive")),
        ("verdict: a healthy target", |run| set(run, "verdict", "broken")),
        ("verdict: a threshold that the log fails", |run| set(run, "thresholds/*/passed", true)),
        ("verdict: a threshold that the log passes", |run| set(run, "thresholds/*/passed", false)),
        ("verdict: a threshold counts", |run| change(run, "thresholds/*/value", |n| n / 2.0)),
        ("verdict: each threshold is listed", |run| set(run, "thresholds", json!([]))),
        ("verdict: JUnit", |run| run.outputs.junit = "<testsuites failures=\"0\"/>".into()),
        ("verdict: the exit code", |run| run.outputs.exit_code = Some(0)),
        ("run: the job completes", |run| set(run, "status", "failed")),
        ("run: the outputs", |run| set(run, "totals", Value::Null)),
    ];
    assert_detected(Family::Thresholds, bugs);
}

#[test]
fn a_verdict_that_overlooks_waiting_users_is_detected() {
    let overlook_stalls: fn(&mut Observation) = |run| {
        // Only the missing load keeps such a test from passing.
        if select(run, "thresholds/*/value").iter().all(|value| value.as_f64() < Some(0.5)) {
            set(run, "verdict", "passed");
        }
    };
    let in_journeys: &[Bug] = &[
        ("verdict: a test that the log fails", overlook_stalls),
        ("account: a stall", |run| set(run, "account/*/causes/*/cause", "worker_lost")),
    ];
    let in_probes: &[Bug] = &[
        ("verdict: a test that the probe fails", overlook_stalls),
        ("verdict: a test that the probe passes", |run| set(run, "verdict", "inconclusive")),
    ];

    assert_detected(Family::Journeys, in_journeys);
    assert_detected(Family::Probes, in_probes);
}

#[test]
fn a_wrong_timeline_or_account_is_detected() {
    let bugs: &[Bug] = &[
        ("timeline: the start", |run| set(run, "load_started_ms", 0)),
        ("timeline: the start", |run| set(run, "paused_ms", 0)),
        ("timeline: the start", |run| change(run, "duration_ms", |ms| ms + 1_500.0)),
        ("timeline: the start", |run| change(run, "metrics/*/values/rate", |rate| rate * 0.9)),
        ("timeline: the requests that were sent", |run| run.log.unix_origin += 1.5),
        ("timeline: the requests that `during`", |run| {
            change(run, "thresholds/*/value", |n| n / 2.0)
        }),
        ("timeline: a gap lasts", |run| set(run, "gaps", json!([]))),
        ("timeline: a gap lasts", |run| change(run, "gaps/*/from_ms", |ms| ms - 1_500.0)),
        ("timeline: a gap lasts", |run| change(run, "gaps/*/to_ms", |ms| ms + 1_500.0)),
        ("account: the planned load is done", |run| change(run, "account/*/done", |n| n + 1.0)),
        ("account: the planned load follows", |run| change(run, "account/*/planned", |n| n + 5.0)),
        ("account: the started iterations", |run| change(run, "account/*/done", |n| n - 1.0)),
        ("account: all missing load", |run| set(run, "account/*/causes/*/cause", "unexplained")),
        ("run: all commands", |run| run.log.performed.clear()),
    ];
    assert_detected(Family::Timelines, bugs);
}

#[test]
fn a_bad_failover_is_detected() {
    let repeat_last_request: fn(&mut Observation) = |run| {
        let last = run.log.entries.iter().rposition(|entry| entry.path == "first").unwrap();
        run.log.entries.insert(last, run.log.entries[last].clone());
    };
    let bugs: &[Bug] = &[
        ("timeline: a gap names", |run| set(run, "gaps/*/worker", "another")),
        ("timeline: each gap", |run| change(run, "gaps/*/to_ms", |ms| ms + 1_500.0)),
        ("timeline: each hole", |run| set(run, "gaps", json!([]))),
        ("account: it has the load", |run| change(run, "account/*/iterations", |n| n - 1.0)),
        ("failover: only missing load", |run| set(run, "verdict", "inconclusive")),
        ("failover: each phase", |run| run.log.entries.retain(|entry| entry.path != "teardown")),
        ("failover: the load goes on", |run| {
            run.log.entries.retain(|entry| entry.path != "first" || entry.arrival < 2.0);
        }),
        ("failover: the target gets no more", repeat_last_request),
        ("failover: the numbers", repeat_last_request),
        ("failover: the numbers", |run| run.log.entries[1].worker_index = Some((2, 2))),
    ];
    assert_detected(Family::Failovers, bugs);
}

#[test]
fn a_wrong_table_of_errors_is_detected() {
    let bugs: &[Bug] = &[
        ("errors: the table is sorted", |run| edit_list(run, "errors", |rows| rows.reverse())),
        ("errors: the table is sorted", |run| set(run, "errors/0/recent_example", "two\nlines")),
        ("errors: the rows of a step", |run| edit_list(run, "errors", |rows| rows.truncate(1))),
        ("errors: a row has the count", |run| change(run, "errors/0/count", |count| count + 1.0)),
        ("errors: a row has the count", |run| change(run, "errors/0/fraction", |it| it * 1.01)),
        ("errors: a row has the count", |run| change(run, "errors/*/status", |it| it + 1.0)),
        ("errors: the examples", |run| set(run, "errors/0/first_example", "order 7000000")),
        ("errors: the examples", |run| set(run, "errors/0/recent_example", "")),
        ("errors: one start", |run| change(run, "errors/0/last_ms", |ms| ms + 400.0)),
        ("totals: outcomes", |run| change(run, "steps/1/totals/outcomes/ok", |n| n + 1.0)),
        ("totals: outcomes", |run| set(run, "totals/retries", 0)),
        ("totals: each worker", |run| change(run, "workers/1/failed", |count| count + 1.0)),
        ("totals: the tables after", |run| change(run, "after_warmup/errors/0/count", |n| n + 1.0)),
    ];
    assert_detected(Family::Errors, bugs);
}

#[test]
fn wrong_stages_and_limits_are_detected() {
    let bugs: &[Bug] = &[
        ("latencies: each response", |run| change(run, "steps/*/latency_us/count", |n| n - 1.0)),
        ("latencies: the percentiles", |run| change(run, "steps/*/latency_us/p50", |us| us * 1.1)),
        ("stages: the planned", |run| change(run, "stages/*/rate/actual", |rate| rate * 0.7)),
        ("stages: the throughput", |run| change(run, "stages/*/requests_per_second", |n| n * 1.3)),
        ("stages: the requests", |run| set(run, "stages/*/failed", 0)),
        ("stages: the percentiles", |run| change(run, "stages/*/latency_us/p95", |us| us * 1.3)),
        ("limit: it is at most", |run| change(run, "ramp/holds", |load| load * 1.2)),
        ("limit: the target has", |run| change(run, "ramp/requests_per_second", |n| n * 1.3)),
        ("limit: it has the unit", |run| set(run, "ramp/unit", "vus")),
        ("limit: the failing load", |run| set(run, "ramp/step", "shop/other")),
        ("limit: its users", |run| change(run, "ramp/users", |users| users * 1.5)),
    ];
    assert_detected(Family::Incidents, bugs);
}

#[test]
fn a_limit_that_should_not_exist_is_detected() {
    let outage: Bug = ("limit: it is not an outage", |run| set(run, "ramp/ended", "limit"));
    let invented: Bug =
        ("limit: a test without", |run| run.outputs.summary["ramp"] = json!({ "unit": "vus" }));

    assert_detected_in(Family::Incidents, |case| has_fault(case, &Effect::Status(503)), &[outage]);
    assert_detected_in(Family::Incidents, |case| case.test.thresholds.is_empty(), &[invented]);
}

#[test]
fn false_and_missing_findings_are_detected() {
    let invented: Bug = ("findings: a healthy", |run| {
        run.outputs.summary["claims"] = json!([{
            "kind": "incident", "symptom": "slowdown", "steps": [], "episodes": [],
            "end": "lasted", "failed": 0, "unanswered": 0,
        }]);
    });
    let in_outages: &[Bug] = &[
        ("findings: nothing succeeds", |run| {
            change(run, "claims/*/episodes/*/from_ms", |ms| ms / 3.0)
        }),
        ("findings: an episode", |run| change(run, "claims/*/episodes/*/to_ms", |ms| ms + 4_000.0)),
        ("findings: the failed", |run| change(run, "claims/*/failed", |count| count * 2.0)),
        ("findings: a suggested", |run| run.outputs.summary["claims"][0]["warmup_s"] = json!(30)),
    ];
    let in_slowdowns: &[Bug] = &[
        ("findings: the largest", |run| set(run, "claims", json!([]))),
        ("findings: a slowdown", |run| change(run, "claims/*/latency/high_us", |us| us * 2.0)),
        ("findings: an incident names", |run| {
            set(run, "claims/*/steps", ["shop/home", "shop/search"])
        }),
        ("findings: a recurring", |run| change(run, "claims/*/period_ms", |ms| ms * 1.2)),
    ];

    assert_detected_in(Family::Incidents, Case::is_healthy, &[invented]);
    assert_detected_in(Family::Incidents, |case| has_fault(case, &Effect::Status(503)), in_outages);
    assert_detected_in(Family::Incidents, |case| has_fault(case, &Effect::Slow), in_slowdowns);
}

#[test]
fn a_wrong_answer_is_detected() {
    let is_spike = |case: &Case| {
        let profile = case.test.main().load.profile().unwrap();
        profile.stages.len() == 5
            && profile.stages[4].to == profile.start
            && case.target.bottleneck.is_some()
    };
    let of_spikes: &[Bug] = &[
        ("answer: a spike has a recovery", |run| run.outputs.summary["spike"] = json!(null)),
        ("answer: the target was normal", |run| set(run, "spike/outcome", "no_incident")),
        ("answer: a spike has lost", |run| change(run, "spike/lost", |count| 2.0 * count + 50.0)),
    ];
    let of_soak: Bug = ("answer: a soak", |run| run.outputs.summary["soak"] = json!(null));

    assert_detected_in(Family::Incidents, is_spike, of_spikes);
    assert_detected_in(
        Family::Incidents,
        |case| case.test.main().load.duration() >= 100.0,
        &[of_soak],
    );
}

#[test]
fn a_wrong_comparison_is_detected() {
    let bugs: &[Bug] = &[
        ("comparison: a regression", |run| set(run, "comparison/is_worse", false)),
        ("comparison: an equal build", |run| set(run, "comparison/is_worse", true)),
    ];
    assert_detected(Family::Comparisons, bugs);
}
