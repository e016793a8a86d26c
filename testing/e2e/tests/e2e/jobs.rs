//! The lifecycle of a job, through commands and the API: submit, watch, cancel, store, stop.

mod refusals;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hyperscale_api::Submission;
use hyperscale_testkit::{
    Control, Process, WITHIN, World, http, read_json, record_time, sums_up, until,
};
use hyperscale_yaml::{CompileOptions, compile};
use rustix::process::Signal;
use serde_json::Value;

/// A test with four VUs whose requests take 20 ms.
fn slow(world: &World, target: &str, seconds: u64) -> PathBuf {
    let text = format!(
        "name: slow\ntarget: http://{target}\nworkflows:\n  main:\n    \
         load: {{ vus: 4, duration: {seconds}s }}\n    graceful_stop: 5s\n    \
         steps: [ {{ get: /delay/20 }} ]\n"
    );
    world.write("slow.yaml", text)
}

fn by_gate<'a>(control: &'a Control, arguments: &'a [&'a str]) -> Vec<&'a OsStr> {
    let gate = [OsStr::new("--gate"), control.gate()];
    arguments.iter().map(OsStr::new).chain(gate).collect()
}

pub(crate) fn submission(test: &str, key: &str) -> String {
    let options = CompileOptions {
        protocols: hyperscale_protocols::ALL,
        name: "test.yaml",
        sets: &[],
        environment: &|_| None,
        read_file: &|_, _| Err("no files here".into()),
        read_script: &hyperscale_yaml::no_scripts,
    };
    let compiled = compile(test.as_bytes(), &options).unwrap();
    let submission = Submission {
        key: key.to_owned(),
        plan: compiled.plan,
        blobs: Vec::new(),
        secrets: compiled.secrets,
    };
    serde_json::to_string(&submission).unwrap()
}

/// The first file below a directory that contains these bytes.
fn file_containing(directory: &Path, bytes: &[u8]) -> Option<PathBuf> {
    std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).find_map(|path| {
        let is_in = |path: &Path| {
            let content = std::fs::read(path).unwrap_or_default(); // It may be gone by now.
            content.windows(bytes.len()).any(|part| part == bytes)
        };
        if path.is_dir() { file_containing(&path, bytes) } else { is_in(&path).then_some(path) }
    })
}

#[test]
fn published_values_are_never_stored_in_clear_text() {
    let digest = b"ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e072b9807785afee48bb";
    let world = World::new();
    let target = world.target();
    let (control, _workers) = world.system(1);
    let text = format!(
        "target: {}\nworkflows:\n  login:\n    load: {{ vus: 1, iterations: 1 }}\n    \
         publish: [ token ]\n    steps: [ {{ set: {{ token: 'hash(\"sha256\", \"a\")' }} }}, {{ get: / }} ]\n  \
         main:\n    after: [ login ]\n    load: {{ vus: 1, duration: 60s }}\n    \
         steps: [ {{ get: \"/delay/20?token=${{login.token}}\" }} ]\n",
        target.url("")
    );
    let job = world.submit(&control, &world.write("test.yaml", text));
    target.until_counted(20); // The statistics of a running job are written each second.

    assert_eq!(file_containing(&world.path("data"), digest), None);
    let cancel = world.run(by_gate(&control, &["cancel", &job]));
    cancel.expect(0);
    control.until_ended(&job);
    assert_eq!(file_containing(&world.path("data"), digest), None);
}

#[test]
fn syn_02_a_submission_repeated_with_its_key_gives_one_job() {
    let world = World::new();
    let target = world.target();
    let (control, _workers) = world.system(1);
    let test = |path: &str| {
        format!(
            "target: {}\nworkflows: {{ main: {{ load: {{ vus: 1, iterations: 20 }}, \
             steps: [ {{ get: {path} }} ] }} }}\n",
            target.url("")
        )
    };
    let submit = |body: &str| {
        let (status, body) = http(&control.api, "POST", "/api/v1/jobs", &[], body);
        (status, serde_json::from_str::<Value>(&body).unwrap())
    };

    let (status, first) = submit(&submission(&test("/a"), "key"));
    let (again_status, again) = submit(&submission(&test("/a"), "key"));
    let (conflict, problem) = submit(&submission(&test("/b"), "key"));
    let job = first["job"].as_str().unwrap();
    control.until_ended(job);
    let (late_status, late) = submit(&submission(&test("/a"), "key"));

    assert_eq!((status, again_status, late_status), (201, 201, 201));
    assert_eq!(first, again);
    assert_eq!(first, late, "the key is known after the job's end too");
    assert_eq!((conflict, &problem["type"]), (409, &Value::from("key-conflict")), "{problem}");
    assert_eq!(target.counted().requests, 20, "the job ran once");
    assert_eq!(control.get("/jobs").as_array().unwrap().len(), 1);
}

#[test]
fn can_01_a_cancelled_job_stops_and_keeps_its_metrics() {
    let world = World::new().on_all_cores();
    let target = world.target();
    let (control, _workers) = world.system(2);
    let job = world.submit(&control, &slow(&world, &target.address, 120));
    target.until_counted(20);

    let cancelled = world.run(by_gate(&control, &["cancel", &job]));
    let again = world.run(by_gate(&control, &["cancel", &job]));
    let results = {
        control.until_ended(&job);
        world.run(by_gate(&control, &["results", &job]))
    };
    let late = world.run(by_gate(&control, &["cancel", &job]));

    cancelled.expect(0);
    record_time("cancel.acknowledged", cancelled.took);
    again.expect(0);
    results.expect(105);
    late.expect(0);
    assert!(late.stdout.contains("cancelled"), "the end does not change: {late}");
    let summary = world.summary(&control, &job);
    sums_up(&summary);
    assert_eq!(summary["status"], "cancelled");
    assert_eq!(summary["totals"]["requests"].as_u64(), Some(target.counted().requests));
    control.until_free(2);
}

#[test]
fn can_03_a_cancelled_workflow_stops_alone_and_its_dependents_do_not_start() {
    let world = World::new().on_all_cores();
    let target = world.target();
    let (control, _workers) = world.system(2);
    let text = format!(
        "target: {}\nworkflows:\n  long:\n    load: {{ vus: 1, duration: 120s }}\n    \
         steps: [ {{ get: /delay/10 }} ]\n  short:\n    load: {{ vus: 1, duration: 3s }}\n    \
         steps: [ {{ get: /delay/10 }} ]\n  next:\n    after: [ long ]\n    load: once\n    \
         steps: [ {{ get: /status/404 }} ]\n",
        target.url("")
    );
    let job = world.submit(&control, &world.write("test.yaml", text));
    target.until_counted(20);

    let unknown = world.run(by_gate(&control, &["cancel", &job, "--workflow", "none"]));
    world.run(by_gate(&control, &["cancel", &job, "--workflow", "long", "--now"])).expect(0);

    unknown.refuses(112, &["none"]);
    let summary = world.summary(&control, &job);
    sums_up(&summary);
    assert_eq!(summary["totals"]["outcomes"]["http_4xx"], 0, "`next` never starts");
    let step = |name: &str| {
        let steps = summary["steps"].as_array().unwrap();
        steps.iter().find(|step| step["name"].as_str().unwrap().starts_with(name)).cloned()
    };
    let short = step("short/").unwrap()["totals"]["requests"].as_u64().unwrap();
    assert!(short > 50, "`short` went on to its end: {short}");
}

#[test]
fn watching_resumes_after_a_gate_restart_and_shows_each_event_once() {
    let world = World::new();
    let target = world.target();
    let (mut control, _workers) = world.system(1);
    let job = world.submit(&control, &slow(&world, &target.address, 12));
    let watching = world.start(by_gate(&control, &["watch", &job, "--out", "json=watched.json"]));
    watching.stderr.wait_for("VUs", &watching.stdout);

    control.process.kill();
    let control = world.control_at(&control.nodes, &control.api);

    let ended = watching.end(2 * WITHIN);
    ended.expect(0);
    for event in ["accepted for", "main started", "main completed", "the job ended"] {
        let times = ended.stderr.lines().filter(|line| line.contains(event)).count();
        assert_eq!(times, 1, "`{event}` is shown once: {ended}");
    }
    let summary = read_json(&world.path("watched.json"));
    sums_up(&summary);
    assert_eq!(summary["status"], "completed");
    assert_eq!(summary["totals"]["requests"].as_u64(), Some(target.counted().requests));
    assert_eq!(summary, world.summary(&control, &job));
}

#[test]
fn rpt_01_rpt_02_a_gate_exports_the_metrics_of_all_jobs_though_one_output_fails() {
    let world = World::new();
    let target = world.target();
    let options = "serve --listen 127.0.0.1:0 --api 127.0.0.1:0 --api-burst 10000 --cores 1 --out \
                   jsonl=figures,graphite=127.0.0.1:1";
    let node = world.start(options.split(' '));
    let nodes = node.announced("listening for nodes on ");
    let api = node.announced("API on http://").trim_end_matches("/api/v1").to_owned();
    let control = Control { process: node, nodes, api };
    control.until_free(1);

    let jobs =
        [1, 2].map(|seconds| world.submit(&control, &slow(&world, &target.address, seconds)));

    for job in &jobs {
        let requests = world.summary(&control, job)["totals"]["requests"].as_u64();
        until(&format!("all figures of {job}"), WITHIN, || {
            let lines = std::fs::read_to_string(world.path("figures")).unwrap_or_default();
            // A second is sent again when late metrics complete it. The last row counts.
            let mut seconds = BTreeMap::new();
            for line in lines.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
                let line: Value = serde_json::from_str(line).unwrap();
                if line["run"] == **job && line["requests"].is_u64() {
                    let key = (line["at"].as_u64(), line["step"].to_string());
                    seconds.insert(key, line["requests"].as_u64().unwrap());
                }
            }
            (Some(seconds.values().sum()) == requests).then_some(())
        });
        until("a note about Graphite, where nobody listens", WITHIN, || {
            let (_, events) =
                http(&control.api, "GET", &format!("/api/v1/jobs/{job}/events?charts"), &[], "");
            events.contains("graphite=127.0.0.1:1 did not get").then_some(())
        });
    }
}

#[test]
fn a_failed_threshold_ends_with_99_and_an_aborting_one_stops_the_load() {
    let world = World::new();
    let target = world.target();
    let text = |more: &str, load: &str| {
        format!(
            "target: {}\n{more}\nworkflows: {{ main: {{ load: {load}, on_error: continue, \
             steps: [ {{ get: /status/503 }} ] }} }}\n",
            target.url("")
        )
    };
    let broken = text("thresholds: [ \"failed < 1%\" ]", "{ vus: 1, iterations: 20 }");
    let aborts = text(
        "thresholds: [ { expect: \"failed < 1%\", abort: true } ]",
        "{ rate: 100/s, duration: 120s, max_vus: 20 }",
    );

    let (broken, summary) = world.run_test(&world.write("broken.yaml", broken), &[]);
    let (aborted, stopped) = world.run_test(&world.write("aborts.yaml", aborts), &[]);

    broken.expect(99);
    assert!(broken.stdout.contains("failed < 1%"), "{broken}");
    assert_eq!(summary["status"], "completed");
    assert_eq!(summary["totals"]["outcomes"]["http_5xx"], 20);
    aborted.expect(99);
    record_time("threshold.aborts_run", aborted.took);
    assert_eq!(stopped["status"], "failed");
}

#[test]
fn a_test_that_stops_itself_ends_with_108() {
    let world = World::new();
    let target = world.target();
    let text = format!(
        "target: {}\nworkflows: {{ main: {{ load: {{ vus: 2, duration: 120s }}, on_error: abort, \
         steps: [ {{ get: /status/503 }} ] }} }}\n",
        target.url("")
    );

    let (ended, summary) = world.run_test(&world.write("test.yaml", text), &[]);

    ended.expect(108);
    assert_eq!(summary["status"], "failed");
    sums_up(&summary);
}

#[test]
fn a_job_that_exceeds_its_deadline_ends_with_102() {
    let world = World::new();
    let target = world.target();
    let text = format!(
        "target: {}\nrun: {{ deadline: 2s }}\nworkflows: {{ main: {{ \
         load: {{ vus: 2, duration: 60s }}, graceful_stop: 1s, steps: [ {{ get: /delay/10 }} ] }} }}\n",
        target.url("")
    );

    let (ended, summary) = world.run_test(&world.write("test.yaml", text), &[]);

    ended.expect(102);
    sums_up(&summary);
    assert_eq!(summary["totals"]["requests"].as_u64(), Some(target.counted().requests));
}

#[test]
fn an_interrupted_run_ends_gracefully_with_its_summary() {
    for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
        let world = World::new();
        let target = world.target();
        let file = slow(&world, &target.address, 120);
        let running = world.start([
            OsStr::new("run"),
            OsStr::new("--force"),
            file.as_os_str(),
            OsStr::new("--out"),
            OsStr::new("json=summary.json"),
        ]);
        target.until_counted(20);

        running.signal(signal);

        let ended = running.end(WITHIN);
        ended.expect(105);
        assert!(ended.stdout.contains("CANCELLED"), "a summary is shown: {ended}");
        let summary = read_json(&world.path("summary.json"));
        sums_up(&summary);
        assert_eq!(summary["status"], "cancelled");
        assert_eq!(summary["totals"]["outcomes"]["cancelled"], 0, "nothing was cut: {summary}");
        assert_eq!(summary["totals"]["requests"].as_u64(), Some(target.counted().requests));
    }
}

#[test]
fn a_watcher_detaches_on_any_signal_and_the_job_continues() {
    let world = World::new();
    let target = world.target();
    let (control, _workers) = world.system(1);
    let job = world.submit(&control, &slow(&world, &target.address, 120));

    for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
        let watching = world.start(by_gate(&control, &["watch", &job]));
        watching.stderr.wait_for("accepted", &watching.stdout);
        watching.signal(signal);

        let ended = watching.end(WITHIN);
        ended.expect(105);
        for hint in [format!("{job} continues"), format!("hyperscale cancel {job} --gate")] {
            assert!(ended.stderr.contains(&hint), "{ended}");
        }
    }

    let status = world.run(by_gate(&control, &["status", &job]));
    assert!(status.stdout.contains("running"), "{status}");
    world.run(by_gate(&control, &["cancel", &job])).expect(0);
}

#[test]
fn a_second_interrupt_cancels_running_requests() {
    let world = World::new();
    let target = world.target();
    let text = format!(
        "target: {}\nworkflows: {{ main: {{ load: {{ vus: 3, duration: 120s }}, \
         steps: [ {{ get: /stall, timeout: 100s }} ], graceful_stop: 100s }} }}\n",
        target.url("")
    );
    let file = world.write("test.yaml", text);
    let running = world.start([
        OsStr::new("run"),
        OsStr::new("--force"),
        file.as_os_str(),
        OsStr::new("--out"),
        OsStr::new("json=summary.json"),
    ]);
    target.until_counted(3);

    running.signal(Signal::INT);
    running.stderr.wait_for("interrupt again", &running.stdout);
    running.signal(Signal::INT);

    let ended = running.end(WITHIN);
    ended.expect(105);
    record_time("second_interrupt.ends_run", ended.took);
    let summary = read_json(&world.path("summary.json"));
    sums_up(&summary);
    assert_eq!(summary["totals"]["outcomes"]["cancelled"], 3, "{summary}");
}

#[test]
fn shd_03_a_worker_asked_to_stop_finishes_what_runs_and_takes_nothing_new() {
    let world = World::new();
    let target = world.target();
    let (control, mut workers) = world.system(1);
    let job = world.submit(&control, &slow(&world, &target.address, 6));
    target.until_counted(20);

    let worker = workers.remove(0);
    worker.stderr.wait_for("connected to the datacenter's leader", &worker.stdout);
    worker.signal(Signal::TERM);
    worker.stderr.wait_for("draining: running work", &worker.stdout);

    let left = worker.end(WITHIN);
    left.expect(0);
    let summary = world.summary(&control, &job);
    sums_up(&summary);
    assert_eq!(summary["status"], "completed");
    assert_eq!(summary["partial"], false, "{summary}");
    assert_eq!(summary["totals"]["requests"].as_u64(), Some(target.counted().requests));
    until("a datacenter without workers", WITHIN, || {
        (control.get("/datacenters")[0]["workers"] == 0).then_some(())
    });
}

#[test]
fn shd_04_a_second_signal_ends_a_worker_at_once_and_its_port_is_free_again() {
    let world = World::new();
    let target = world.target();
    let control = world.control();
    let worker = world.worker_with(&control, &["--cores", "1", "--drain", "10m"]);
    control.until_free(1);
    let _job = world.submit(&control, &slow(&world, &target.address, 600));
    target.until_counted(20);

    worker.signal(Signal::TERM);
    worker.stderr.wait_for("draining: running work", &worker.stdout);
    worker.signal(Signal::TERM);
    let left = worker.end(WITHIN);
    let Control { process, nodes, api } = control;
    process.signal(Signal::TERM);
    let gone = process.end(WITHIN);
    let again = world.control_at(&nodes, &api);

    left.expect(0);
    record_time("second_signal.ends_worker", left.took);
    gone.expect(0);
    record_time("signal.ends_gate", gone.took);
    assert_eq!((again.nodes, again.api), (nodes, api), "the same ports");
}

#[test]
fn a_job_without_workers_says_so_and_waits_for_them() {
    let world = World::new();
    let target = world.target();
    let control = world.control();
    until("a datacenter", WITHIN, || {
        control.get("/datacenters").as_array().filter(|all| !all.is_empty()).map(|_| ())
    });
    let file = world.write(
        "test.yaml",
        format!(
            "target: {}\nworkflows: {{ main: {{ load: {{ vus: 1, iterations: 5 }}, \
             steps: [ {{ get: / }} ] }} }}\n",
            target.url("")
        ),
    );

    let job = world.submit(&control, &file);
    let before = control.get(&format!("/jobs/{job}"));
    let _worker: Process = world.worker(&control);
    let summary = world.summary(&control, &job);

    assert_ne!(before["state"]["state"], "ended", "{before}");
    assert_eq!(summary["totals"]["requests"], 5);
}

#[test]
fn load_begins_at_its_start_time_and_its_duration_counts_from_there() {
    let world = World::new();
    let target = world.target();
    let seconds = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 4;
    let start_at = hyperscale_results::utc(seconds * 1_000).replace(" UTC", "Z").replace(' ', "T");
    let (set, url) = (format!("run.start_at={start_at}"), target.url("/delay/300"));

    let run = world.start(["run", &url, "--iterations", "1", "--set", &set, "--out", "json=-"]);

    target.until_counted(1);
    // Clocks are compared to the millisecond.
    let early =
        Duration::from_secs(seconds).saturating_sub(std::time::UNIX_EPOCH.elapsed().unwrap());
    assert!(early < Duration::from_millis(10), "{early:?} before {start_at}");
    let ended = run.end(WITHIN);
    ended.expect(0);
    let summary: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert!(summary["duration_ms"].as_u64().unwrap() >= 290, "{}", summary["duration_ms"]);
}

#[test]
fn the_result_is_written_while_the_page_stays_open() {
    let world = World::new();
    let target = world.target();
    let mut command = world.command();
    // Without a path, no browser is found.
    command.env("PATH", "").args([
        "run",
        &target.url("/"),
        "-n",
        "3",
        "--open",
        "-o",
        "json=result.json",
    ]);

    let run = Process::start(&mut command);

    run.stderr.wait_for("the page stays until Ctrl-C", &run.stdout);
    assert_eq!(read_json(&world.path("result.json"))["totals"]["requests"], 3);
    run.signal(Signal::INT);
    run.end(WITHIN).expect(0);
}
