//! Counting of started requests, the execution lease, and the metrics of iterations, groups, and
//! loops.

use hyperscale_metrics::{Aggregate, DatacenterMetrics, Filter, Names, read_metric};

use super::*;

fn run(world: &World, load: &str, steps: &str) -> Observed {
    let text = format!(
        "target: TARGET\nworkflows: {{ main: {{ load: {{ {load} }}, graceful_stop: 0s, steps: [ {steps} ] }} }}\n"
    );
    world.run_with(compile_work(world, &text), |_| {})
}

pub(super) fn value(observed: &Observed, metric: &str, aggregate: Aggregate) -> Option<f64> {
    let scopes = [DatacenterMetrics { datacenter: "", stats: &observed.figures, vus: 0 }];
    read_metric(metric, &Filter::default(), Names { steps: &[], checks: &[] }, &scopes)?
        .aggregate(aggregate, SECOND)
}

fn started(observed: &Observed) -> u64 {
    observed.figures.steps.iter().map(|(_, step)| step.started).sum()
}

#[test]
fn a_request_starts_once_whatever_its_retries_and_not_at_all_if_it_is_not_sent() {
    let world = World::new();
    let steps = "{ get: /status/503, retry: { times: 2, backoff: 1ms } }, \
        { when: false, set: { id: \"1\" } }, { get: \"/bytes/${id}\" }";

    let observed = run(&world, "vus: 2, iterations: 3", steps);

    assert_eq!((started(&observed), observed.figures.requests()), (6, 12));
    assert_eq!(world.target.stats().requests, 18);
}

#[test]
fn requests_that_the_target_holds_have_started_and_are_in_flight() {
    let world = World::new();

    let observed = run(&world, "vus: 3, duration: 2s", "{ get: /stall }");

    let waiting = observed.windows.iter().filter(|(_, window)| window.in_flight == 3);
    assert!(waiting.map(|(_, window)| window.oldest).max() > Some(SECOND / 2));
    let first = observed.windows.iter().find(|(_, window)| !window.stats.steps.is_empty());
    assert_eq!(first.unwrap().1.stats.requests(), 0, "a start counts before its end");
    assert_eq!((started(&observed), observed.figures.outcomes()[Outcome::Cancelled]), (3, 3));
    assert_eq!(observed.windows.last().unwrap().1.in_flight, 0);
}

#[test]
fn time_without_a_lease_is_in_no_latency_and_no_duration() {
    lose_lease_during("{ group: { name: g, steps: [ { pause: 1500ms }, { get: / } ] } }");
}

#[test]
fn time_without_a_lease_is_not_in_the_latency_of_a_retry() {
    lose_lease_during(
        "{ group: { name: g, steps: [ { get: /status/503, retry: { times: 1, backoff: 1500ms } } ] } }",
    );
}

/// The lease ends during the pause or the backoff of these steps, and is renewed after 5 s.
fn lose_lease_during(steps: &str) {
    let mut world = World::new();
    world.lease = SECOND + SECOND / 4;
    let text = format!(
        "target: TARGET\nworkflows: {{ main: {{ load: {{ rate: 2/s, duration: 1s, max_vus: 2 }}, steps: [ {steps} ] }} }}\n"
    );
    let begin = Instant::now();

    let observed = world.run_watched(
        compile_work(&world, &text),
        |_| {},
        |engine, _| {
            if begin.elapsed() > 6 * SECOND {
                engine.lease(Instant::now() + 60 * SECOND);
            }
        },
    );

    assert!(begin.elapsed() > 6 * SECOND, "it has waited for the lease");
    for metric in ["iteration_duration", "group_duration"] {
        let longest = value(&observed, metric, Aggregate::Max).unwrap();
        assert!((1.4..3.5).contains(&longest), "{metric} of {steps}: {longest}");
    }
    let latency = observed.figures.steps[0].1.latency.max();
    assert!(latency < 3 * SECOND + SECOND / 2, "{steps}: {latency:?}");
}

#[test]
fn a_loop_counts_only_if_its_condition_is_still_true_at_its_maximum() {
    let world = World::new();
    let counts = |until: u32, on_max: &str| {
        let steps = format!(
            "{{ set: {{ n: \"0\" }} }}, {{ while: {{ condition: n < {until}, max: 3, on_max: {on_max}, \
             steps: [ {{ set: {{ n: n + 1 }} }} ] }} }}, {{ get: / }}"
        );
        let observed = run(&world, "vus: 1, iterations: 2", &steps);
        let count = |metric| value(&observed, metric, Aggregate::Count);
        (count("loops_at_max"), count("failed_iterations"), observed.figures.requests())
    };

    assert_eq!(counts(3, "fail"), (None, Some(0.0), 2));
    assert_eq!(counts(4, "continue"), (Some(2.0), None, 2));
    assert_eq!(counts(4, "fail"), (Some(2.0), Some(2.0), 0));
}

#[test]
fn on_max_decides_if_the_condition_cannot_be_evaluated_after_the_last_pass() {
    let world = World::new();
    let log_start = logs::begin();

    for (on_max, requests) in [("continue", 1), ("fail", 0)] {
        let steps = format!(
            "{{ set: {{ n: '0', ids: '[1, 2]' }} }}, \
             {{ while: {{ condition: 'ids[n] > 0', max: 2, on_max: {on_max}, \
             steps: [ {{ set: {{ n: n + 1 }} }} ] }} }}, {{ get: / }}"
        );
        let observed = run(&world, "vus: 1, iterations: 1", &steps);
        assert_eq!(observed.figures.requests(), requests, "{on_max}");
    }

    let log = logs::since(log_start);
    assert!(log.contains("cannot evaluate the condition: "), "{log}");
}

#[test]
fn an_iteration_fails_once_and_its_cleanup_runs() {
    let world = World::new();
    let text = r#"
target: TARGET
workflows:
  main:
    load: { vus: 1, iterations: 8 }
    steps:
      - { when: false, set: { none: "1" } }
      - { when: vu.iteration == 0, fail: "order ${vu.iteration} is lost" }
      - assert: [ vu.iteration != 1, { name: has a value, expect: vu.iteration != 2 || none == 1 } ]
      - { when: vu.iteration == 3 && none == 1, assert: vu.id > 0 }
      - { name: work, get: / }
    finally: [ { name: cleanup, get: / }, { fail: again } ]
"#;

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert_eq!(value(&observed, "failed_iterations", Aggregate::Share), Some(0.5));
    let reasons: Vec<&str> =
        observed.figures.series.iter().filter_map(|(key, _)| key.tags.get("reason")).collect();
    assert_eq!(
        reasons,
        [
            "again",
            "assert vu.id > 0",
            "assert vu.iteration != 1",
            "has a value",
            "order {} is lost"
        ]
    );
    let requests: Vec<u64> =
        observed.figures.steps.iter().map(|(_, step)| step.outcomes[Outcome::Ok]).collect();
    assert_eq!((requests, world.assert_counts_match(&observed).requests), (vec![4, 4], 8));
}

#[test]
fn a_failed_check_of_a_time_names_the_status_and_the_unit() {
    let world = World::new();

    let observed =
        run(&world, "vus: 1, iterations: 1", "{ get: /delay/20, check: latency < 10ms }");

    let [error] = errors(&observed)[..] else { panic!("{:?}", errors(&observed)) };
    let found = error.strip_prefix("status 200, check failed: latency < 10ms, found `").unwrap();
    assert!(found.strip_suffix("ms`").unwrap().parse::<f64>().unwrap() >= 20.0, "{error}");
}
