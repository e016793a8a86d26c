//! A job passes only if the test ran as written, and its live metrics are accurate meanwhile.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;

use hyperscale_testkit::{
    Ended, Process, Recorder, SmallCluster, WITHIN, World, missing, now, read_json,
};
use rustix::process::Signal;
use serde_json::Value;

use crate::playground::{Playground, submission};

fn test(world: &World, target: &Recorder, load: &str, steps: &str) -> PathBuf {
    let text = format!(
        "target: {}\nthresholds: [ failed < 1% ]\nworkflows: {{ main: {{ load: {{ {load} }}, steps: [ {steps} ] }} }}\n",
        target.url
    );
    world.write("test.yaml", text)
}

/// Runs a file on this machine with the default of `max_missing`.
fn run(world: &World, file: &str, more: &[&str]) -> (Ended, Value) {
    let mut command = world.command();
    command.args(["run", file, "--force", "--out", "json=summary.json"]).args(more);
    let ended = Process::start(&mut command).end(WITHIN);
    let path = world.path("summary.json");
    (ended, if path.exists() { read_json(&path) } else { Value::Null })
}

fn script(world: &World, target: &Recorder, text: &str) {
    let head = "import http from 'k6/http'; import exec from 'k6/execution'; import { check, sleep } from 'k6';";
    world.write("test.js", format!("{head}\nconst T = '{}';\n{text}", target.url));
}

/// The first live view of a job that matches a predicate.
#[track_caller]
fn view_where(api: &str, job: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    let mut stream = TcpStream::connect(api).unwrap();
    stream.set_read_timeout(Some(WITHIN)).unwrap();
    // Without chunks, lines arrive whole.
    let token = hyperscale_testkit::authorization_line(api);
    write!(stream, "GET /api/v1/jobs/{job}/events HTTP/1.0\r\nhost: {api}\r\n{token}\r\n").unwrap();
    let (since, mut last) = (now(), Value::Null);
    for line in BufReader::new(stream).lines() {
        let data = line
            .unwrap()
            .strip_prefix("data:")
            .and_then(|data| serde_json::from_str::<Value>(data).ok());
        if let Some(view) = data.filter(|data| data["request_rate"].is_number()) {
            if is_wanted(&view) {
                return view;
            }
            last = view;
        }
        assert!(since.elapsed() < WITHIN, "the last view is {last}");
    }
    panic!("the job ended; its last view is {last}");
}

#[test]
fn a_job_whose_workers_all_die_is_inconclusive_everywhere_and_shows_no_false_rate() {
    let (world, target) = (World::new(), Recorder::start());
    let cluster = SmallCluster::start(&world, 2);
    let job = cluster.submit(&test(&world, &target, "rate: 40/s, duration: 12s", "{ get: /x }"));
    target.until_count("/x", 60);

    // As if their machines had died: nothing proves it.
    cluster.workers.iter().for_each(|worker| worker.signal(Signal::STOP));

    let api = &cluster.control.api;
    view_where(api, &job, |view| view["no_data"] == true);
    let view = view_where(api, &job, |view| view["gaps"].as_array().unwrap().len() == 2);
    assert_eq!((&view["no_data"], view["request_rate"].as_f64()), (&false.into(), Some(0.0)));
    let (ended, summary) = cluster.watch(&job);
    ended.expect(115);
    let (reason, account) = (summary["inconclusive"].as_str().unwrap(), &summary["account"][0]);
    assert!(
        reason.contains("% of the load is missing") && reason.contains("a worker was lost"),
        "{reason}"
    );
    assert!(ended.stdout.starts_with(&format!("INCONCLUSIVE: {reason}")), "{ended}");
    assert!(missing(account, "worker_lost") + target.count("/x") as f64 > 470.0, "{account}");
    let junit = std::fs::read_to_string(world.path("junit.xml")).unwrap();
    assert!(
        junit.contains(&format!("<error type=\"inconclusive\" message=\"{reason}\"")),
        "{junit}"
    );
    assert_eq!(cluster.control.get(&format!("/jobs/{job}"))["verdict"], "inconclusive");
    let events = cluster.control.get(&format!("/jobs/{job}/results"))["events"].to_string();
    assert!(events.contains("lost (w0)") && events.contains("lost (w1)"), "{events}");
}

#[test]
fn a_stalled_target_shows_as_requests_in_flight_that_were_sent() {
    let (world, target) = (World::new(), Recorder::start());
    let cluster = SmallCluster::start(&world, 1);
    let job = cluster.submit(&test(
        &world,
        &target,
        "rate: 20/s, duration: 9s, max_vus: 200",
        "{ get: /x }",
    ));
    target.until_count("/x", 10);

    target.stall(true);
    let is_stalled = |view: &Value| {
        view["oldest_request_ms"].as_u64().unwrap() >= 3_000 && view["no_data"] == false
    };
    let view = view_where(&cluster.control.api, &job, is_stalled);
    target.stall(false);

    assert!(view["request_rate"].as_f64().unwrap() >= 10.0, "{view}");
    assert!(view["in_flight"].as_u64().unwrap() >= 40 && view["iteration_rate"] == 0.0, "{view}");
    cluster.watch(&job);
    let result = cluster.control.get(&format!("/jobs/{job}/results"));
    let windows = result["charts"]["windows"].as_array().unwrap().iter();
    let counts = |name: &str| {
        windows.clone().map(|it| it["cells"][0][name].as_u64().unwrap_or(0)).collect::<Vec<_>>()
    };
    let (sent, answered) = (counts("sent"), counts("requests"));
    assert_eq!(sent.iter().sum::<u64>(), target.count("/x") as u64);
    assert!(
        sent.iter().max() < Some(&30) && answered.iter().max() > Some(&30),
        "{sent:?} {answered:?}"
    );
}

#[test]
fn a_drain_hands_an_arrival_rate_over_at_once_and_lets_its_iterations_end() {
    let (world, target) = (World::new(), Recorder::start());
    let mut cluster = SmallCluster::start(&world, 1);
    let steps = "{ get: /begin }, { pause: 3s }, { get: /end }";
    let job =
        cluster.submit(&test(&world, &target, "rate: 10/s, duration: 14s, max_vus: 100", steps));
    target.until_count("/begin", 1);
    cluster.add_worker();
    cluster.control.until_free(1);
    target.until_count("/begin", 20);

    let leaving = cluster.workers.remove(0);
    leaving.signal(Signal::TERM);

    leaving.end(WITHIN).expect(0);
    assert!(target.count("/begin") < 140, "it left only when the load was over");
    let (_, summary) = cluster.watch(&job);
    let account = &summary["account"][0];
    assert_eq!(
        [&account["done"], &account["done"]],
        [target.count("/begin"), target.count("/end")],
        "{account}"
    );
    // Without an overlap, 3 s of iterations would be missing.
    assert!(account["cut"] == 0 && missing(account, "worker_drained") < 15.0, "{account}");
}

#[test]
fn a_setup_that_runs_again_after_a_loss_is_reported_and_a_drain_lets_it_end() {
    for (signal, runs) in [(Signal::KILL, 2), (Signal::TERM, 1)] {
        let (world, target) = (World::new(), Recorder::start());
        let mut cluster = SmallCluster::start(&world, 1);
        script(
            &world,
            &target,
            "export function setup() { http.get(`${T}/setup`); sleep(5); return 1; }
             export default function () { http.get(`${T}/x`); }",
        );
        let job = cluster.submit(&world.path("test.js"));
        target.until_count("/setup", 1);

        cluster.workers[0].signal(signal);
        cluster.add_worker();

        let (ended, summary) = cluster.watch(&job);
        ended.expect(0);
        assert_eq!((target.count("/setup"), target.count("/x")), (runs, 1), "{ended}");
        let repeated = summary["account"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["repeated"].as_u64().unwrap());
        assert_eq!(repeated.sum::<u64>() + 1, runs as u64, "{summary:#}");
        assert_eq!(ended.stdout.contains("1 iteration of setup ran again"), runs == 2, "{ended}");
    }
}

#[test]
fn load_that_finds_no_vu_or_no_time_is_inconclusive_unless_it_is_allowed() {
    let (world, target) = (World::new(), Recorder::start());
    for (load, cause) in [
        ("rate: 20/s, duration: 1s, max_vus: 1", "all VUs were busy"),
        ("vus: 1, total: 20, max_duration: 1s", "the load reached its `max_duration`"),
    ] {
        test(&world, &target, load, "{ get: / }, { pause: 400ms }");

        let (ended, summary) = run(&world, "test.yaml", &[]);

        ended.expect(115);
        assert!(ended.stdout.lines().next().unwrap().contains(cause), "{ended}");
        assert_eq!(summary["account"][0]["planned"], 20);
        run(&world, "test.yaml", &["--max-missing", "100%"]).0.expect(0);
    }
    script(
        &world,
        &target,
        "export const options = { scenarios: { main: { executor: 'constant-arrival-rate', rate: 5, duration: '2s',
           preAllocatedVUs: 1 } } };
         export default function () { http.get(T); sleep(1); }",
    );
    let (ended, summary) = run(&world, "test.js", &[]);
    ended.expect(115);
    assert!(missing(&summary["account"][0], "no_free_vu") >= 7.0, "{summary:#}");
}

#[test]
fn vus_that_end_are_missing_and_count_only_if_they_failed() {
    let (world, target) = (World::new(), Recorder::start());
    let half =
        |step: &str| format!("{{ get: / }}, {{ when: vu.id > 2, {step} }}, {{ pause: 100ms }}");
    test(&world, &target, "vus: 4, duration: 2s", &half("stop: vu"));
    let (ended, summary) = run(&world, "test.yaml", &[]);
    ended.expect(0);
    assert!((2.5..4.0).contains(&missing(&summary["account"][0], "vu_stopped")), "{summary:#}");

    let failing = format!(
        "target: {}\nthresholds: [ failed <= 100% ]\nworkflows: {{ main: {{ load: {{ vus: 4, duration: 2s }}, on_error: end-vu, steps: [ {} ] }} }}",
        target.url,
        half("get: /, check: [ status == 204 ]")
    );
    world.write("test.yaml", failing);
    let (ended, summary) = run(&world, "test.yaml", &[]);
    ended.expect(115);
    assert!((2.5..4.0).contains(&missing(&summary["account"][0], "vu_failed")), "{summary:#}");
}

#[test]
fn a_setup_that_takes_all_the_time_is_inconclusive_and_what_never_ends_is_named() {
    let (world, target) = (World::new(), Recorder::start());
    let write = |workflow: &str| {
        let load = "load: { vus: 2, duration: 2s }, graceful_stop: 1s";
        world.write(
            "test.yaml",
            format!("target: {}\nworkflows: {{ main: {{ {load}, {workflow} }} }}", target.url),
        );
    };
    write("each_vu: { setup: [ { get: /in }, { pause: 9s } ] }, steps: [ { get: /x } ]");
    let (ended, _) = run(&world, "test.yaml", &[]);
    ended.expect(115);
    assert!(ended.stdout.contains("`each_vu.setup` took the whole duration"), "{ended}");

    let stalled = Recorder::start();
    stalled.stall(true);
    write(&format!("steps: [ {{ get: /x }}, {{ name: stalled, get: '{}/' }} ]", stalled.url));
    let (ended, _) = run(&world, "test.yaml", &[]);
    for message in ["! no iteration finished", "! main/stalled: 2 requests (100.0 %) unanswered"] {
        assert!(ended.stdout.contains(message), "{ended}");
    }
}

#[test]
fn a_datacenter_without_a_vu_passes_its_iterations_on() {
    let (world, target) = (World::new(), Recorder::start());
    let sizes = ["--gates", "1", "--datacenters", "2", "--managers", "1", "--workers", "1"];
    let playground = Playground::start(&world, &sizes);
    let file = test(&world, &target, "vus: 1, total: 10", "{ get: /x }");
    world.write("test.yaml", std::fs::read_to_string(&file).unwrap() + "run: { datacenters: all }");

    let ended =
        Process::start(world.command().args(submission(&file, &playground.gates()))).end(WITHIN);

    ended.expect(0);
    let account = &read_json(&world.path("summary.json"))["account"][0];
    assert_eq!((&account["done"], target.count("/x")), (&10.into(), 10), "{account}");
}

#[test]
fn iterations_that_a_limit_of_ours_ends_are_inconclusive() {
    let (world, target) = (World::new(), Recorder::start());
    for (work, limit) in [
        ("for (;;);", "compute_time"),
        ("const all = []; for (;;) all.push('x'.repeat(1e6) + all.length);", "script_memory"),
    ] {
        let options = "export const options = { thresholds: { checks: ['rate==1'] }, ext: { hyperscale: { memory: 8 } } };";
        script(&world, &target, &format!("{options} export default function () {{ {work} }}"));

        let (ended, summary) = run(&world, "test.js", &[]);

        ended.expect(115);
        assert_eq!(summary["account"][0]["limits"][0]["limit"], limit, "{summary:#}");
    }
}

#[test]
fn the_way_in_which_a_script_ends_its_job_decides_the_exit_code() {
    let (world, target) = (World::new(), Recorder::start());
    let options = "export const options = { thresholds: { http_reqs: ['count>0'] } };";
    for (text, code, message) in [
        (
            "export function setup() { throw new Error('no login'); } export default function () {}",
            107,
            "no login",
        ),
        (
            "export default function () { exec.test.abort('login in setup() failed'); }",
            108,
            "login in setup()",
        ),
        (
            "exec.test.abort('TARGET is missing'); export default function () {}",
            108,
            "TARGET is missing",
        ),
        (
            "if (__VU === 1) throw new Error('no file'); export default function () { http.get(T); }",
            107,
            "no file",
        ),
    ] {
        script(&world, &target, &format!("{options}\n{text}"));

        let (ended, _) = run(&world, "test.js", &[]);

        ended.expect(code);
        assert!(format!("{ended}").contains(message), "{ended}");
    }
    assert_eq!(target.paths(), Vec::<String>::new());
}

#[test]
fn init_code_runs_before_the_clock_and_that_of_later_vus_is_lag() {
    let (world, target) = (World::new(), Recorder::start());
    let slow_init = "if (__VU > 0) for (const end = Date.now() + 400; Date.now() < end; );";
    script(
        &world,
        &target,
        &format!(
            "{slow_init}
             const scenario = {{ executor: 'constant-arrival-rate', rate: 1, duration: '2s', preAllocatedVUs: 2 }};
             export const options = {{ scenarios: {{ a: scenario, b: scenario, c: scenario }} }};
             export default function () {{ http.get(`${{T}}/x/${{exec.scenario.name}}`); }}"
        ),
    );
    let (ended, summary) = run(&world, "test.js", &["--cores", "1"]);
    ended.expect(0);
    assert_eq!((target.count("/x"), &summary["totals"]["dropped"]), (6, &0.into()), "{ended}");
    let mut first = target.paths()[..3].to_vec();
    first.sort();
    assert_eq!(first, ["/x/a", "/x/b", "/x/c"], "the scenarios start together");

    script(
        &world,
        &target,
        &format!(
            "{slow_init}
             export const options = {{ scenarios: {{ a: {{ executor: 'constant-arrival-rate', rate: 1, duration: '4s',
               preAllocatedVUs: 1, maxVUs: 4 }} }} }};
             export default function () {{ http.get(T); if (__VU < 4) sleep(3.5); }}"
        ),
    );
    let (_, summary) = run(&world, "test.js", &[]);
    let us = |name: &str, statistic: &str| summary[name][statistic].as_f64().unwrap();
    assert!(us("lag_us", "max") > 390e3 && us("latency_us", "p50") < 390e3, "{summary:#}");
}

#[test]
fn setup_and_teardown_are_not_the_vus_of_a_test() {
    let world = World::new();
    let script = "import { sleep } from 'k6';
export const options = { vus: 4, duration: '2s', thresholds: { vus: [{ threshold: 'value==4', abortOnFail: true }] } };
export function setup() { sleep(4); }
export function teardown() { sleep(1); }
export default function () { sleep(2); }";

    world.run_test(&world.write("test.js", script), &[]).0.expect(0);
}
