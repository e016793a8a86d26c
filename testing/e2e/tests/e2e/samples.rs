//! Samples of single requests: each is in its output, or the user learns that it is missing.

use std::io::{BufRead as _, BufReader};
use std::path::Path;

use hyperscale_testkit::{
    Process, Receiver, WITHIN, World, free_addresses, http, read_json, try_http, until,
};
use rustix::process::Signal;
use serde_json::{Value, json};

fn points(file: &Path, metric: &str) -> Vec<Value> {
    let text = std::fs::read_to_string(file).unwrap();
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let points = lines.filter(|line| line["type"] == "Point" && line["metric"] == metric);
    points.map(|mut line| line["data"].take()).collect()
}

/// The number in `lacks 1,234 samples`.
fn lacking(stderr: &str) -> usize {
    let (_, rest) = stderr.split_once(" lacks ").unwrap_or_else(|| panic!("{stderr}"));
    rest.split(' ').next().unwrap().replace(',', "").parse().unwrap()
}

#[test]
fn a_test_file_has_a_sample_for_each_request_that_the_target_counted() {
    let world = World::new();
    let target = world.target();
    let test = "
labels: { team: shop }
metrics: { orders: counter }
thresholds: [ failed <= 100% ]
workflows:
  w:
    load: { vus: 2, iterations: 25 }
    steps:
      - { name: home, get: /, tags: { area: read }, check: [ status == 200 ] }
      - { name: busy, get: /status/503, retry: { times: 1, backoff: 1ms } }
      - record: { orders: 2 }
";
    let test = world.write("test.yaml", format!("target: {}{test}", target.url("")));

    let (ended, summary) = world.run_test(&test, &["--out", "k6-json=out.json"]);

    ended.expect(0);
    let of = |metric| points(&world.path("out.json"), metric);
    assert_eq!(of("http_reqs").len() as u64, target.counted().requests);
    assert_eq!(summary["totals"]["requests"], of("latency").len());
    let counts = ["http_reqs", "latency", "checks", "orders", "iterations"].map(|it| of(it).len());
    assert_eq!(counts, [150, 100, 50, 50, 50]);
    let tags = json!({
        "area": "read", "expected_response": "true", "method": "GET", "name": "w/home",
        "outcome": "ok", "scenario": "w", "status": "200", "team": "shop",
    });
    assert_eq!(of("http_req_duration").iter().filter(|point| point["tags"] == tags).count(), 50);
}

#[test]
fn tags_have_no_secrets_and_dropped_iterations_have_samples() {
    let world = World::new();
    let target = world.target();
    world.write("secrets.txt", "key=hunter2hunter2\n");
    let script = "
import http from 'k6/http'; import secrets from 'k6/secrets'; import { sleep } from 'k6';
export const options = { scenarios: { s: { executor: 'shared-iterations', iterations: 5, maxDuration: '1s' } } };
export default async function () { http.get(`TARGET/?key=${await secrets.get('key')}`); sleep(1.1); }";
    world.write("test.js", script.replace("TARGET", &target.url("")));

    let ended = world.run([
        "run",
        "test.js",
        "--no-summary",
        "--secret-source=file=secrets.txt",
        "--out=k6-json",
    ]);

    let file = world.write("out.json", &ended.stdout);
    assert!(points(&file, "http_reqs")[0]["tags"]["url"].as_str().unwrap().contains("?key="));
    assert!(!ended.stdout.contains("hunter2"), "{ended}");
    let dropped = &points(&file, "dropped_iterations")[0];
    assert_eq!((&dropped["value"], &dropped["tags"]), (&json!(4), &json!({ "scenario": "s" })));
}

#[test]
fn a_blocked_output_never_slows_the_load_and_its_loss_is_counted_exactly() {
    // A debug build needs most of the test's time limit to fill the output's buffer.
    let world = World::quiet();
    let target = world.target();
    let script = "
import http from 'k6/http'; import { Counter } from 'k6/metrics';
export const options = { ext: { hyperscale: { stretch: 30 } } };
const big = new Counter('big'), text = 'x'.repeat(100000);
export default function () { for (let i = 0; i < 800; i++) big.add(1, { text: text + i }); }
export function teardown() { http.get('TARGET/'); }";
    world.write("test.js", script.replace("TARGET", &target.url("")));
    Process::start(world.of("mkfifo").arg("pipe")).end(WITHIN).expect(0);
    let running = world.start(["run", "test.js", "--out=k6-csv=pipe"]);
    let pipe = BufReader::new(std::fs::File::open(world.path("pipe")).unwrap());

    target.until_counted(1);
    let names: Vec<String> =
        pipe.lines().map(|line| line.unwrap().split(',').next().unwrap().to_owned()).collect();

    let ended = running.end(WITHIN);
    ended.expect(113);
    let written = names.iter().filter(|name| *name == "big").count();
    assert!((600..800).contains(&written), "{written}");
    // An iteration has 4 more samples, and the teardown 11. The number of VU samples is unknown.
    let others = names.iter().filter(|name| !name.starts_with("vus")).count() - 1;
    let lost = lacking(&ended.stderr);
    let of_vus = (lost + others).checked_sub(800 + 4 + 11);
    let small: Vec<_> = names.iter().filter(|name| *name != "big").collect();
    assert!(
        of_vus.is_some_and(|it| it.is_multiple_of(2) && it < 60),
        "{lost} lost; {written} written, and {small:?}\n{ended}"
    );
}

#[test]
fn each_worker_writes_and_sends_its_own_samples_and_reports_what_it_loses() {
    let world = World::new().on_all_cores();
    let (target, receiver, denied) = (world.target(), Receiver::start(), Receiver::start());
    let control = world.control();
    let words = ["--cores", "1", "--samples-dir", "kept", "--deny-target", &denied.address];
    let workers = [(); 2].map(|()| world.worker_with(&control, &words));
    control.until_free(2);
    let load = "{ cores: 2, load: { vus: 4, iterations: 10 }, steps: [ get: / ] }";
    world.write("test.yaml", format!("target: {}\nworkflows: {{ w: {load} }}", target.url("")));
    let mut command = world.command();
    command.args(["submit", "test.yaml", "--watch", "--gate", &control.api]);
    command.args(["--out=k6-json=mine.json", "--out=k6-prometheus", "--out=json=summary.json"]);
    command.arg(format!("--out=k6-influxdb=http://{}", receiver.address));
    command.env("K6_INFLUXDB_USERNAME", "ann").env("K6_INFLUXDB_PASSWORD", "secret");
    command.env("K6_PROMETHEUS_RW_SERVER_URL", format!("http://{}", denied.address));

    let ended = Process::start(&mut command).end(WITHIN);

    ended.expect(113);
    let duration = read_json(&world.path("summary.json"))["duration_ms"].as_u64().unwrap();
    assert!(duration < 4_000, "waiting for an output must not lower the rates: {duration} ms");
    // A worker that drains first finishes its outputs.
    workers.iter().for_each(|worker| worker.signal(Signal::TERM));
    for ended in workers.map(|worker| worker.end(WITHIN)) {
        assert!(ended.stderr.contains("samples lost"), "{ended}");
    }
    let job = std::fs::read_dir(world.path("kept")).unwrap().next().unwrap().unwrap().path();
    let files: Vec<_> = std::fs::read_dir(job).unwrap().map(|it| it.unwrap().path()).collect();
    let of_files: Vec<_> = files.iter().map(|file| points(file, "http_reqs")).collect();
    assert_eq!((files.len(), of_files.concat().len(), target.counted().requests), (2, 40, 40));
    assert_ne!(of_files[0][0]["tags"]["instance_id"], of_files[1][0]["tags"]["instance_id"]);
    assert!(!world.path("mine.json").exists());
    let received = receiver.received();
    assert!(received.iter().all(|it| it.headers["authorization"] == "Basic YW5uOnNlY3JldA=="));
    let lines: String = received.iter().map(|it| String::from_utf8_lossy(&it.body)).collect();
    assert_eq!(lines.lines().filter(|line| line.starts_with("http_reqs,")).count(), 40);
    assert!(denied.received().is_empty(), "a worker must keep its rules for targets");
    let warnings = ended.stderr.lines().filter(|line| line.contains("k6-prometheus lacks"));
    assert!(warnings.map(lacking).sum::<usize>() >= 40 * 14, "{ended}");
    assert!(!ended.stderr.contains("may be missing"), "{ended}");
}

#[test]
fn samples_that_a_cluster_cannot_write_are_refused_before_any_load() {
    let world = World::new();
    let (target, (control, _workers)) = (world.target(), world.system(1));
    let url = target.url("/");
    let submit = |out| world.run(["submit", &url, "--watch", "--gate", &control.api, "--out", out]);

    submit("k6-json=-").refuses(104, &["standard output"]);
    let without_directory = submit("k6-csv=mine.csv");
    let job = without_directory.stderr.lines().find(|line| line.starts_with("job_")).unwrap();
    world.run(["watch", job, "--gate", &control.api, "--out=k6-json=a"]).refuses(104, &["submit"]);

    assert!(without_directory.stdout.contains("--samples-dir"), "{without_directory}");
    assert_eq!(target.counted().requests, 0);
}

#[test]
fn the_web_dashboard_shows_only_its_test_and_exports_a_report() {
    let world = World::new();
    let (target, address) = (world.target(), free_addresses(1).remove(0));
    let mut command = world.command();
    command.args(["run", &target.url("/"), "--rate=10/s", "--duration=3s"]);
    command.arg(format!("--out=k6-web-dashboard=port={}", address.rsplit(':').next().unwrap()));
    command.env("K6_WEB_DASHBOARD_EXPORT", "report.html").env("K6_WEB_DASHBOARD_RECORD", "a");
    let running = Process::start(&mut command);
    let get = |path: &str| try_http(&address, "GET", path, &[], "").ok();
    until("the page", WITHIN, || get("/run.html")).1.find("<html").unwrap();
    let history = http(&address, "GET", "/api/v1/history", &[], "").0;
    let mut stream = std::net::TcpStream::connect(&address).unwrap();
    std::io::Write::write_all(&mut stream, b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
    let mut head = BufReader::new(stream).lines().map(Result::unwrap);
    let job = head.find_map(|line| Some(line.split_once("/run.html?run=")?.1.to_owned())).unwrap();
    let cancel = http(&address, "POST", &format!("/api/v1/jobs/{job}/cancel"), &[], "{}").0;
    let (_, events) = get(&format!("/api/v1/jobs/{job}/events?charts")).unwrap();

    let ended = running.end(WITHIN);

    ended.expect(0);
    assert_eq!((history, cancel), (403, 403));
    assert!(events.contains("event: window"), "{events}");
    assert!(ended.stderr.contains("K6_WEB_DASHBOARD_RECORD has no effect"), "{ended}");
    assert!(std::fs::read_to_string(world.path("report.html")).unwrap().contains(&job));
}
