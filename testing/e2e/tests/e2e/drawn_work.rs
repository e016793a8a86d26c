//! Shared iterations and unique rows go to whichever worker, workflow, or datacenter has a free VU.

use hyperscale_testkit::{Recorder, SmallCluster, WITHIN, World, missing, read_json};

use crate::playground::Playground;

/// The numbers that the target has received below a path, in order of size.
fn numbers(target: &Recorder, prefix: &str) -> Vec<u64> {
    let paths = target.paths();
    let mut all: Vec<u64> =
        paths.iter().filter_map(|it| it.strip_prefix(prefix)?.parse().ok()).collect();
    all.sort_unstable();
    all
}

/// A `once` workflow and one of 480 iterations, which share 600 unique rows.
fn two_readers(world: &World, target: &Recorder, run: &str) -> std::path::PathBuf {
    world.write("rows.csv", (0..600).fold("n\n".to_owned(), |rows, n| format!("{rows}{n}\n")));
    let text = format!(
        "target: {}\n{run}\ndata: {{ rows: {{ csv: rows.csv, pick: unique }} }}\nworkflows:\n  \
         first: {{ load: once, steps: [ get: '/row/${{rows.n}}' ] }}\n  \
         main: {{ load: {{ vus: 4, total: 480 }}, steps: [ get: '/row/${{rows.n}}' ] }}\n",
        target.url
    );
    world.write("test.yaml", text)
}

#[track_caller]
fn expect_481_rows(target: &Recorder) {
    let mut rows = numbers(target, "/row/");
    assert_eq!(rows.len(), 481);
    rows.dedup();
    assert_eq!(rows.len(), 481, "a row was sent twice");
}

#[test]
fn a_workflow_gets_the_rows_that_another_does_not_need() {
    let (world, target) = (World::new(), Recorder::start());

    let (ended, summary) = world.run_test(&two_readers(&world, &target, ""), &[]);

    ended.expect(0);
    expect_481_rows(&target);
    assert!(!ended.stderr.contains("warning") && summary["partial"] == false, "{ended}");
}

#[test]
fn rows_and_iterations_move_between_datacenters() {
    let (world, target) = (World::new(), Recorder::start());
    let sizes = ["--gates", "1", "--datacenters", "2", "--managers", "1", "--workers", "1"];
    let playground = Playground::start(&world, &sizes);
    // The single VU is in one datacenter, and the other begins with half of the rows.
    let file = two_readers(&world, &target, "run: { datacenters: [ dc-0, dc-1 ], split: even }");
    world.write("test.yaml", std::fs::read_to_string(file).unwrap().replace("vus: 4", "vus: 1"));

    let words =
        ["submit", "test.yaml", "--watch", "--gate", &playground.gates(), "--out=json=out.json"];
    let ended = world.start(words).end(WITHIN);

    ended.expect(0);
    expect_481_rows(&target);
    assert_eq!(read_json(&world.path("out.json"))["account"][1]["done"], 480, "{ended}");
}

#[test]
fn three_vus_on_two_workers_run_all_shared_iterations_without_holes() {
    let (world, target) = (World::new(), Recorder::start());
    let cluster = SmallCluster::start(&world, 2);
    // With half of them, the worker with one VU would need 15 s.
    let script = format!(
        "import http from 'k6/http'; import exec from 'k6/execution'; import {{ sleep }} from 'k6';
export const options = {{ scenarios: {{ s: {{ executor: 'shared-iterations', vus: 3, iterations: 30, maxDuration: '13s' }} }} }};
export default () => {{ http.get(`{}/n/${{exec.scenario.iterationInTest}}`); sleep(1); }};",
        target.url
    );

    let job = cluster.submit(&world.write("test.js", script));

    let (ended, summary) = cluster.watch(&job);
    ended.expect(0);
    assert_eq!(numbers(&target, "/n/"), (0..30).collect::<Vec<_>>(), "{ended}");
    assert_eq!(summary["datacenters"][0]["workers"], 2, "{summary:#}");
}

#[test]
fn load_that_lacks_the_rows_of_a_lost_worker_is_missing_because_of_that_loss() {
    let (world, target) = (World::new(), Recorder::start());
    let mut cluster = SmallCluster::start(&world, 2);
    world.write("rows.csv", (0..320).fold("n\n".to_owned(), |rows, n| format!("{rows}{n}\n")));
    let text = format!(
        "target: {}\nthresholds: [ failed < 1% ]\ndata: {{ rows: {{ csv: rows.csv, pick: unique }} }}\n\
         workflows: {{ main: {{ load: {{ rate: 40/s, duration: 8s }}, steps: [ get: '/row/${{rows.n}}' ] }} }}",
        target.url
    );
    let job = cluster.submit(&world.write("test.yaml", text));
    target.until_count("/row/", 20);

    cluster.workers[0].kill();

    let (ended, summary) = cluster.watch(&job);
    ended.expect(115);
    let account = &summary["account"][0];
    assert!(
        missing(account, "rows_used_up") < 1.0 && missing(account, "worker_lost") > 60.0,
        "{account}"
    );
}

#[test]
fn iterations_that_no_worker_has_drawn_are_dropped_in_the_summary_of_a_script() {
    let (world, target) = (World::new(), Recorder::start());
    let cluster = SmallCluster::start(&world, 2);
    let script = format!(
        "import http from 'k6/http'; import {{ sleep }} from 'k6';
export const options = {{ scenarios: {{ s: {{ executor: 'shared-iterations', vus: 2, iterations: 400, maxDuration: '1s' }} }} }};
export default () => {{ http.get('{}/x'); sleep(0.1); }};",
        target.url
    );
    world.write("test.js", script);

    let words = [
        "submit",
        "test.js",
        "--watch",
        "--gate",
        &cluster.control.api,
        "--summary-export=k6.json",
    ];
    let ended = world.run(words);

    let dropped = &read_json(&world.path("k6.json"))["metrics"]["dropped_iterations"]["count"];
    assert_eq!(*dropped, 400 - target.count("/x"), "{ended}");
}
