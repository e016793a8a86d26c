//! Saved values and failed requests reach the client's files, each exactly once.

use std::collections::BTreeSet;

use hyperscale_testkit::World;
use serde_json::{Value, json};

fn json_lines(world: &World, name: &str) -> Vec<Value> {
    let text = std::fs::read_to_string(world.path(name)).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_summary_lists_the_request_log_and_shows_no_value_for_checks_that_never_ran() {
    let world = World::new();
    let script = "export const options = { thresholds: { checks: ['rate==1'] } };
        export default function () {}";
    world.write("idle.js", script);

    let ended = world.run(["run", "idle.js", "--out=requests=sent.csv"]);

    let has_line = |label: &str, value: &str| {
        ended.stdout.lines().any(|line| line.contains(label) && line.ends_with(value))
    };
    assert!(has_line("checks: rate==1", "no data"), "{ended}");
    assert!(has_line(" requests: ", "sent.csv"), "{ended}");
}

#[test]
fn a_later_test_of_a_suite_reads_exactly_the_saved_values() {
    let world = World::new();
    let target = world.target();
    let texts = json!(["007", "", " a ", "a,b;c", "say \"hi\"", "two\r\nlines", "=1+1", "é"]);
    let create = "
workflows:
  create:
    load: once
    steps:
      - get: URL
      - for_each:
          in: TEXTS
          steps:
            - save: { file: items.csv, values: item }
";
    let reuse = "
data:
  items: { csv: items.csv }
workflows:
  reuse:
    load: { vus: 1, iterations: 8 }
    steps:
      - get: URL
      - save: { file: seen.jsonl, values: [ items.item ] }
";
    let url = target.url("/");
    world.write("create.yaml", create.replace("URL", &url).replace("TEXTS", &texts.to_string()));
    world.write("reuse.yaml", reuse.replace("URL", &url));

    let ended = world.run(["run", "create.yaml", "reuse.yaml", "--quiet", "--cores=1"]);

    ended.expect(0);
    assert!(ended.stderr.contains("saved 8 rows to items.csv"), "{ended}");
    let rows = json_lines(&world, "seen.jsonl");
    let seen: Value = rows.iter().map(|row| row["item"].clone()).collect();
    assert_eq!(seen, texts);
}

#[test]
fn a_later_test_of_a_suite_does_not_read_the_rows_of_an_earlier_run() {
    let world = World::new();
    let target = world.target();
    let create = "
workflows:
  create:
    load: once
    steps: [ { set: { id: 2 } }, { save: { file: ids.csv, values: id } }, { fail: on purpose } ]
";
    let delete = "
data:
  ids: { csv: ids.csv }
workflows:
  delete:
    load: once
    steps: [ { delete: 'URL${ids.id}' } ]
";
    world.write("ids.csv", "id\n1\n");
    world.write("create.yaml", create);
    world.write("delete.yaml", delete.replace("URL", &target.url("/")));

    let ended = world.run(["run", "create.yaml", "delete.yaml", "--cores=1"]);

    ended.refuses(99, &["ids.csv still has the rows of an earlier run"]);
    assert_eq!((world.read("ids.csv").as_str(), target.counted().requests), ("id\n1\n", 0));
}

#[test]
fn two_workers_send_each_row_and_each_failed_request_once() {
    let world = World::new();
    let target = world.target();
    let (control, _workers) = world.system(2);
    let test = "
secrets:
  KEY: { file: key.txt }
thresholds: [ failed <= 100% ]
workflows:
  orders:
    load: { vus: 4, iterations: 5 }
    steps:
      - get: /
      - name: busy
        get: /status/503
        headers: { x-shop: '${secrets.KEY}' }
        retry: { times: 1, backoff: 1ms }
      - save: { file: ids.jsonl, values: [ vu.id, vu.iteration, secrets.KEY ] }
";
    world.write("key.txt", "hunter2hunter2");
    world.write("test.yaml", format!("target: {}{test}", target.url("")));
    let gate = format!("--gate={}", control.api);
    let log = "--out=failures=failed.jsonl";

    let ended = world.run(["submit", "test.yaml", "--watch", "--workers=2", &gate, log]);

    ended.expect(0);
    let rows = json_lines(&world, "ids.jsonl");
    let distinct: BTreeSet<String> = rows.iter().map(Value::to_string).collect();
    assert_eq!((rows.len(), distinct.len()), (20, 20));
    assert!(ended.stderr.contains("20 rows in which a secret is masked"), "{ended}");

    let failures = json_lines(&world, "failed.jsonl");
    let workers: BTreeSet<String> = failures.iter().map(|row| row["worker"].to_string()).collect();
    assert_eq!((failures.len(), workers.len()), (20, 2));
    assert!(ended.stderr.contains("20 failed requests to failed.jsonl, and left out none"));
    for failure in &failures {
        assert_eq!(failure["step"], "orders/busy");
        assert_eq!(failure["status"], 503);
        assert!(failure["request"].as_str().unwrap().contains("x-shop"));
        assert!(failure["response_headers"]["content-length"].is_string());
    }
    assert!(!format!("{rows:?}{failures:?}").contains("hunter2"));

    // A client that has not compiled the test writes only new files.
    let job = ended.stderr.lines().find(|line| line.starts_with("job_")).unwrap();
    let refused = world.run(["results", job, &gate, "--out=saved=."]);
    assert!(refused.stderr.contains("already exists"), "{refused}");
    std::fs::remove_file(world.path("ids.jsonl")).unwrap();
    world.run(["results", job, &gate, "--out=saved=."]).expect(0);
    assert_eq!(json_lines(&world, "ids.jsonl"), rows);
}

#[cfg(unix)]
#[test]
fn a_lost_worker_fails_a_test_that_saves_rows() {
    let world = World::new().with_missing_load();
    let target = world.target();
    let (control, mut workers) = world.system(2);
    let test = "
workflows:
  orders:
    load: { rate: 40/s, duration: 4s }
    steps:
      - get: /
      - save: { file: ids.csv, values: vu.iteration }
";
    world.write("test.yaml", format!("target: {}{test}", target.url("")));
    world.write("ids.csv", "old");
    let client =
        world.start(["submit", "test.yaml", "--watch", "--workers=2", "--gate", &control.api]);

    target.until_counted(20);
    workers[0].kill();

    let ended = client.end(hyperscale_testkit::WITHIN);
    ended.expect(99);
    assert!(ended.stdout.contains("all rows that orders saved"), "{ended}");
    assert_eq!(world.read("ids.csv"), "old");
}
