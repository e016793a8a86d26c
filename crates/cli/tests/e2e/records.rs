//! The record of a run is one file, from which the run is judged again.

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::{World, read_json};

const TEST: &str = "
warmup: 300ms
thresholds:
  - failed < 1%
  - { expect: latency.p95 < 20s, step: main/good }
workflows:
  main:
    load: { vus: 2, duration: 1s }
    steps:
      - { name: good, get: /good }
      - { name: bad, get: /bad }
      - save: { file: ids.csv, values: { id: \"'row-' + string(vu.iteration)\" } }
      - pause: 50ms
";

/// Runs a test that fails, and leaves its summary in `first.json`.
fn run_failing_test(world: &World) {
    let target = MockServer::http(|request| match request.target.as_str() {
        "/bad" => Response::status("503 Service Unavailable"),
        _ => Response::ok(),
    });
    world.write("test.yaml", format!("target: {}{TEST}", target.url()));
    world.run(["run", "test.yaml", "--out", "json=first.json"]).expect(99);
}

#[test]
fn a_record_gives_the_same_summary_on_a_machine_without_the_run() {
    let (world, elsewhere) = (World::new(), World::new());
    run_failing_test(&world);
    world.run(["results", "last", "--out", "record=run.record"]).expect(99);
    std::fs::copy(world.path("run.record"), elsewhere.path("run.record")).unwrap();

    elsewhere.run(["results", "run.record", "--out", "json=again.json"]).expect(99);

    assert_eq!(read_json(&elsewhere.path("again.json")), read_json(&world.path("first.json")));
}

#[test]
fn a_record_has_no_saved_rows() {
    let world = World::new();
    run_failing_test(&world);
    world.run(["results", "last", "--out", "record=run.record"]).expect(99);

    let file = std::fs::read(world.path("run.record")).unwrap();
    let record = hyperscale_record::RunRecord::from_file(&file).unwrap();

    assert!(world.read("ids.csv").contains("row-"));
    assert!(!format!("{record:?}").contains("row-0"));
}

#[test]
fn a_file_that_is_not_a_whole_record_is_refused_with_the_reason() {
    let world = World::new();
    let whole = include_bytes!("../golden/run-1.record");

    for (content, reason) in [
        (&b"{}"[..], "is not the record of a run"),
        (b"", "is not the record of a run"),
        (&whole[..whole.len() / 2], "the record is damaged"),
        (b"hyperscale-record 99 7.0.0\n", "7.0.0"),
    ] {
        world.write("run.record", content);

        world.run(["results", "run.record"]).refuses(104, &["run.record", reason]);
    }
}

#[test]
fn a_record_of_format_1_is_judged_and_is_no_place_for_an_output() {
    let world = World::new();
    world.write("run.record", include_bytes!("../golden/run-1.record"));

    world.run(["results", "run.record", "--out", "json=summary.json"]).expect(99);
    world.run(["results", "run.record", "--out", "json=run.record"]).refuses(104, &["overwrite"]);

    let summary = read_json(&world.path("summary.json"));
    assert_eq!(summary["claims"][0]["kind"], "incident");
    assert_eq!(summary["totals"]["requests"], 400);
}
