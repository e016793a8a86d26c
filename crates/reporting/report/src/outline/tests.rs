use hyperscale_yaml::{CompileOptions, compile};

use super::*;

fn plan_of(test: &str) -> Plan {
    let options = CompileOptions {
        protocols: Default::default(),
        name: "test.yaml",
        sets: &[],
        environment: &|_| None,
        read_file: &|_, _| Err("no files here".into()),
        read_script: &hyperscale_yaml::no_scripts,
    };
    compile(test.as_bytes(), &options).unwrap_or_else(|e| panic!("{e}")).plan
}

fn outline_of(test: &str) -> Outline {
    outline(&plan_of(test), Assumptions::new(Duration::from_millis(100), 2))
}

#[test]
fn pln_01_what_the_file_says_is_exact() {
    let outline = outline_of(
        "target: http://a\nworkflows:\n  \
        login: { load: once, steps: [ { get: /l } ] }\n  \
        browse:\n    after: [ login ]\n    load: { rate: 50/s, duration: 1m, max_vus: 100 }\n    \
        steps: [ { get: /a }, { repeat: { times: 2, steps: [ { get: /b } ] } } ]\n",
    );

    let browse = &outline.workflows[1];
    assert_eq!((browse.iterations.count, browse.iterations.exact), (3_000, true));
    assert_eq!((browse.requests.count, browse.requests.exact), (9_000, true));
    assert_eq!((outline.requests.count, outline.requests.exact), (9_001, true));
    assert_eq!(outline.order, ["login", "browse"]);
    assert_eq!(browse.starts_at_ms, outline.workflows[0].duration_ms);
}

#[test]
fn pln_01_what_depends_on_the_target_is_an_estimate() {
    let outline = outline_of(
        "target: http://a\nworkflows:\n  \
        browse:\n    load: { vus: 10, duration: 100s }\n    \
        steps: [ { get: /a }, { pause: 900ms } ]\n",
    );

    let browse = &outline.workflows[0];
    assert_eq!((browse.iterations.count, browse.iterations.exact), (1_000, false));
    assert_eq!(browse.line[0], Point { at_ms: 0, vus: Some(10), rate: None });
    assert_eq!((browse.requests.count, browse.requests.exact), (1_000, false));
}

#[test]
fn a_workflow_whose_conditions_skip_every_request_is_found() {
    use hyperscale_metrics::{Stats, StepIndex};
    use hyperscale_results::workflows_without_requests;
    let plan = plan_of(
        "target: http://a\nworkflows:\n  \
        main: { load: { vus: 1, duration: 1s }, steps: [ { get: /a, when: false } ] }\n  \
        health: { load: { vus: 1, iterations: 3 }, steps: [ { get: /b } ] }\n  \
        seed: { load: once, steps: [ { get: /c, when: false } ] }\n  \
        think: { load: { vus: 1, iterations: 1 }, steps: [ { pause: 1s } ] }\n",
    );
    let found = |iterations_idle, sent: &[u16]| {
        let steps = sent.iter().map(|&step| (StepIndex(step), Default::default())).collect();
        let figures = Stats::<()> { steps, iterations_idle, ..Stats::default() };
        workflows_without_requests(&plan, &figures).map(|index| index.0).collect::<Vec<_>>()
    };

    assert_eq!(found(20, &[1]), [0]);
    assert!(found(20, &[0, 1]).is_empty());
    assert!(found(0, &[1]).is_empty(), "it had no iteration that could have sent one");
}

#[test]
fn pln_02_loads_at_once_add_up_and_loads_in_turn_do_not() {
    let test = |after: &str| {
        format!(
            "target: http://a\nworkflows:\n  \
             one: {{ load: {{ rate: 25000/s, duration: 1m, max_vus: 5000 }}, steps: [ {{ get: /a }} ] }}\n  \
             two: {{ {after} load: {{ rate: 15000/s, duration: 1m, max_vus: 5000 }}, steps: [ {{ get: /a }} ] }}\n"
        )
    };

    let (at_once, in_turn) = (outline_of(&test("")), outline_of(&test("after: [ one ],")));

    assert_eq!((at_once.cores, at_once.workers), (5, 3));
    assert_eq!((in_turn.cores, in_turn.workers), (3, 2));
}

#[test]
fn pln_03_a_rate_that_needs_more_vus_than_allowed_gets_a_note() {
    let outline = outline_of(
        "target: http://a\nworkflows:\n  \
        slow:\n    load: { rate: 100/s, duration: 1m, max_vus: 50 }\n    \
        steps: [ { get: /a }, { pause: 1s } ]\n",
    );

    assert!(outline.notes[0].contains("about 110 VUs"), "{:?}", outline.notes);
}
