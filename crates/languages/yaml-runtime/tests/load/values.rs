//! Variables: their lifetime, the meaning of `null`, and requests that lack a value.

use hyperscale_plan::{Aggregate, COLLECTED_VALUES, EVALUATION_ERRORS};

use super::*;

#[test]
fn values_of_a_vus_setup_last_as_long_as_the_vu() {
    let world = World::new();
    let text = r#"
target: TARGET
workflows:
  main:
    load: { vus: 2, iterations: 3 }
    each_vu:
      setup:
        - { name: login, post: /echo, json: { token: "t${vu.id}" }, capture: { token: { json: $.token } } }
        - { set: { count: "0" } }
      teardown: [ { name: logout, get: "/bytes/${count}", headers: { x: "${token}" } } ]
    steps:
      - { name: me, get: /headers, auth: { bearer: "${token}" }, check: [ 'body.contains("Bearer t" + string(vu.id))' ] }
      - { set: { count: count + 1, own: "1" } }
"#;

    let observed = world.run_with(compile_work(&world, text), |_| {});

    let outcomes = observed.figures.outcomes();
    assert_eq!(
        outcomes[Outcome::Ok],
        2 + 6 + 2,
        "login, iterations, logout: {:?}",
        errors(&observed)
    );
    let stats = world.assert_counts_match(&observed);
    assert_eq!(stats.requests, 10);
}

#[test]
fn values_of_an_iteration_end_with_it_and_a_request_without_one_is_a_failure_with_an_example() {
    let world = World::new();
    let text = r#"
target: TARGET
workflows:
  main:
    load: { vus: 1, iterations: 3 }
    steps:
      - { name: first, when: vu.iteration == 0, get: /json, capture: { id: { json: $.id } } }
      - { name: second, get: "/bytes/${id}" }
      - { name: third, get: / }
"#;

    let observed = world.run_with(compile_work(&world, text), |_| {});

    let outcomes = observed.figures.outcomes();
    assert_eq!((outcomes[Outcome::Ok], outcomes[Outcome::CheckFailed]), (3, 2), "{outcomes:?}");
    assert_eq!(errors(&observed), ["request not sent: `id` has no value yet"; 2]);
    let timed: u64 = observed.figures.steps.iter().map(|(_, step)| step.latency.len()).sum();
    assert_eq!(timed, 3, "what was not sent has no latency");
    assert_eq!(world.target.stats().requests, 3);
}

#[test]
fn a_step_that_cannot_be_evaluated_fails_its_iteration_and_not_a_request() {
    let world = World::new();
    let text = r#"
target: TARGET
workflows:
  main:
    load: { vus: 1, iterations: 4 }
    steps:
      - { name: skipped, when: false, get: /json, capture: { id: { json: $.id } } }
      - { when: vu.iteration == 0, set: { twice: id * 2 } }
      - { when: vu.iteration == 1, group: { name: inner, steps: [ { log: "${id}" } ] } }
      - { name: second, when: vu.iteration != 2 || id == 7, get: / }
"#;

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert_eq!(world.assert_counts_match(&observed).requests, 1);
    for metric in ["iteration_failures", EVALUATION_ERRORS] {
        assert_eq!(flow::value(&observed, metric, Aggregate::Count), Some(3.0), "{metric}");
    }
    let mut reasons = observed.figures.series.iter().filter_map(|(key, _)| key.tags.get("reason"));
    assert!(reasons.any(|reason| reason == "step `set twice` could not be evaluated"));
}

#[test]
fn values_beyond_the_limit_of_collect_are_counted() {
    let world = World::new();
    let text = r#"
target: TARGET
workflows:
  main:
    load: { vus: 1, iterations: 20 }
    steps:
      - { get: /json, capture: { id: { json: $.id } } }
    publish: { ids: { collect: id, limit: 5 } }
"#;

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert!(matches!(&observed.published["ids"], Value::List(ids) if ids.len() == 5));
    assert_eq!(flow::value(&observed, COLLECTED_VALUES, Aggregate::Count), Some(20.0));
}

#[test]
fn a_vu_that_can_send_nothing_does_not_spin() {
    let world = World::new();
    let text = r#"
target: TARGET
workflows:
  main:
    load: { vus: 1, duration: 500ms }
    steps:
      - { name: skipped, when: false, get: /json, capture: { id: { json: $.id } } }
      - { get: "/bytes/${id}" }
"#;

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert!(
        (1..=51).contains(&observed.figures.iterations),
        "{} iterations",
        observed.figures.iterations
    );
    assert_eq!(observed.figures.outcomes().failed(), observed.figures.requests());
}

#[test]
fn null_is_a_value() {
    let world = World::new();
    let text = r#"
target: TARGET
workflows:
  main:
    load: { vus: 1, iterations: 1 }
    steps:
      - name: page
        post: /echo
        json: { next: null }
        capture: { next: { json: $.next }, none: { json: $.none, default: null } }
      - { name: more, get: /status/500, when: next != null || none != null }
      - { name: last, post: /echo, json: { next: "${next}" }, check: [ 'body == "{\"next\":null}"' ] }
"#;
    let work = compile_work(&world, text);
    // Serialize the plan as it is sent to workers.
    let plan = Plan::from_bytes(&work.plan.to_bytes()).unwrap();

    let observed = world.run_with(Work { plan: Arc::new(plan), ..work }, |_| {});

    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 2, "{:?}", errors(&observed));
    assert_eq!(observed.figures.requests(), 2);
}

#[test]
fn cookies_last_as_long_as_a_visit() {
    let world = World::new();
    let rate = "rate: 50/s, duration: 100ms, max_vus: 1";
    let vus = "vus: 1, iterations: 5";
    // The last column says whether an iteration sends the cookies of the previous one.
    let rows = [
        (rate, "true", false),
        (vus, "true", true),
        (rate, "per-vu", true),
        (vus, "per-iteration", false),
        (vus, "false", false),
    ];
    for (load, cookies, lasts) in rows {
        let text = format!(
            "target: TARGET\ndefaults: {{ http: {{ cookies: {cookies} }} }}\nworkflows:\n  main:\n    \
             load: {{ {load} }}\n    steps:\n      - {{ get: /headers, check: [ \
             '!body.contains(\"target=old\")' ] }}\n      - {{ get: /cookie/old }}\n"
        );

        let observed = world.run_with(compile_work(&world, &text), |_| {});

        let outcomes = observed.figures.outcomes();
        let old = if lasts { observed.figures.iterations - 1 } else { 0 };
        assert_eq!(outcomes[Outcome::CheckFailed], old, "{load}, {cookies}: {outcomes:?}");
    }
}

#[test]
fn each_visit_has_the_cookies_of_the_vus_setup() {
    let world = World::new();
    let text = r#"
target: TARGET
workflows:
  main:
    load: { rate: 50/s, duration: 100ms, max_vus: 2 }
    each_vu: { setup: [ { get: /cookie/login } ] }
    steps:
      - { get: /headers, check: [ 'body.contains("target=login")' ] }
      - { get: /cookie/changed }
"#;

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert_eq!(observed.figures.outcomes().failed(), 0, "{:?}", errors(&observed));
}

#[test]
fn iterations_without_a_request_are_counted() {
    let world = World::new();
    let run = |steps: &str| {
        let text = format!(
            "target: TARGET\nworkflows:\n  main:\n    load: {{ vus: 2, iterations: 4 }}\n    steps: [ \
             {steps} ]\n"
        );
        let observed = world.run_with(compile_work(&world, &text), |_| {});
        (observed.figures.iterations, observed.figures.iterations_idle)
    };

    assert_eq!(run("{ when: vu.iteration == 0, get: / }"), (8, 6));
    assert_eq!(run("{ parallel: [ { get: / }, { get: /, when: false } ] }"), (8, 0));
    assert_eq!(run("{ set: { a: \"1\" } }"), (8, 0), "a workflow without requests is never idle");
}

#[test]
fn a_workflow_whose_unique_rows_are_used_up_ends_instead_of_waiting() {
    let world = World::new();
    let text = r#"
target: TARGET
data: { users: { csv: users.csv, pick: unique } }
workflows:
  main:
    load: { vus: 2, duration: 10h }
    steps: [ { get: "/?${users.name}" } ]
"#;

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert_eq!((observed.figures.iterations, &observed.end), (3, &RunEnd::Finished));
}
