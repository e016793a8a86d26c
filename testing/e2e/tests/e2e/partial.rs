//! Clusters in which some links are broken and others are not.

use std::time::Duration;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::{
    Recorder, Target, WITHIN, World, get_json, http, is_whole, now, read_json, record_time, until,
};
use serde_json::Value;

use crate::playground::{Playground, owner, play, submission};

/// Three gates and one datacenter, and a job that runs there.
fn running(world: &World, target: &Target, load: &str) -> (Playground, String, String) {
    let sizes = ["--gates", "3", "--datacenters", "1", "--managers", "1", "--workers", "1"];
    let playground = Playground::start(world, &sizes);
    let job = submit(world, &playground, target, load);
    target.until_counted(5);
    let owner = owner(world, 3);
    (playground, job, owner)
}

#[track_caller]
fn submit(world: &World, playground: &Playground, target: &Target, load: &str) -> String {
    let text = format!(
        "target: {}\nrun: {{ datacenters: [dc-0] }}\n\
         workflows: {{ main: {{ load: {load}, steps: [ {{ get: / }} ] }} }}\n",
        target.url("")
    );
    let file = world.write("test.yaml", text).display().to_string();
    let submitted = world.run(["submit", &file, "--gate", &playground.gates()]);
    submitted.expect(0);
    submitted.stdout.trim().to_owned()
}

/// The state of a job, from the first gate that responds.
fn state(playground: &Playground, job: &str) -> Option<Value> {
    let path = format!("/api/v1/jobs/{job}");
    playground.apis.iter().find_map(|api| get_json(api, &path))
}

fn is_over(playground: &Playground, job: &str) -> Option<Value> {
    state(playground, job).filter(|view| !view["ended"].is_null())
}

#[test]
fn res_07_a_job_whose_owner_loses_its_datacenter_completes_on_time() {
    let (world, within) = (World::new(), Duration::from_secs(25));
    let target = world.target();
    let load = "{ rate: 5/s, duration: 15s, max_vus: 20 }";
    let (playground, job, owner) = running(&world, &target, load);

    play(&world, &["cut", &owner, "dc-0-manager-0"]).expect(0);
    let view = until("the job's end, 15 s after its load's", within, || is_over(&playground, &job));
    assert_eq!(view["partial"], false, "{view:#}");
    let gates = playground.gates();
    let words = ["results", &job, "--gate", &gates, "--out", "json=summary.json"];
    world.run(words).expect(0);
    is_whole(&world, target.counted().requests);
    assert_eq!(read_json(&world.path("summary.json"))["totals"]["requests"], 75);

    // New jobs start promptly, whichever gate owns them.
    for _ in 0..8 {
        let counted = target.counted().requests;
        let job = submit(&world, &playground, &target, "{ rate: 5/s, duration: 1s, max_vus: 5 }");
        until("the job's load", WITHIN, || (target.counted().requests > counted).then_some(()));
        until("its end", WITHIN, || is_over(&playground, &job));
    }
}

#[test]
fn can_06_a_cancel_ends_within_65_s_though_no_gate_reaches_the_datacenter() {
    let world = World::new();
    let target = world.target();
    let load = "{ rate: 5/s, duration: 10m, max_vus: 20 }";
    let (playground, job, _) = running(&world, &target, load);
    play(&world, &["cut", "dc-0"]).expect(0);
    let asked = now();

    let gates = playground.gates();
    let stopping = world.run(["cancel", &job, "--gate", &gates]);
    let view = until("the job's end", 2 * WITHIN, || is_over(&playground, &job));

    record_time("cancel.acknowledged_in_partition", stopping.took);
    record_time("cancel.ends_job_in_partition", asked.elapsed());
    let results = world.run(["results", &job, "--gate", &gates]);
    assert!(results.stdout.contains("dc-0"), "the datacenter is not named: {results}");
    assert_eq!(
        (&view["state"]["status"], &view["partial"]),
        (&"cancelled".into(), &true.into()),
        "{view:#}"
    );
    play(&world, &["heal"]).expect(0);
    until("the end of the load", WITHIN, || {
        (target.counts_within(Duration::from_secs(1)) == 0).then_some(())
    });
}

#[test]
fn res_11_best_effort_waits_for_the_failures_of_a_slow_datacenter() {
    let world = World::new();
    let server = MockServer::http(|request| match request.target.as_str() {
        "/dc-1" => Response::status("500 Internal Server Error").delay(Duration::from_secs(8)),
        _ => Response::ok(),
    });
    let test = "
target: TARGET
run:
  datacenters: all
  each: true
  best_effort: { min_datacenters: 1, deadline: 1s }
workflows:
  main:
    load: { rate: 5/s, duration: 2s, max_vus: 10 }
    steps:
      - get: /${datacenter}
thresholds:
  - failed < 1%
";
    let file = world.write("test.yaml", test.replace("TARGET", &server.url()));
    let sizes = ["--gates", "1", "--datacenters", "2", "--managers", "1", "--workers", "1"];
    let playground = Playground::start(&world, &sizes);

    let submitted = world.run(submission(&file, &playground.gates()));

    submitted.expect(99);
    let totals = &read_json(&world.path("summary.json"))["totals"];
    assert_eq!(totals["requests"], server.requests().len());
    assert_eq!(totals["failed"], 10);
}

#[test]
fn orp_03_the_waiting_vus_of_a_worker_that_was_given_up_send_nothing_when_it_returns() {
    let world = World::new();
    let recorder = Recorder::start();
    let test = "
target: TARGET
workflows:
  main:
    load: { vus: 50, duration: 10m }
    steps:
      - get: /before
      - pause: 14s
      - get: /after
";
    let file = world.write("test.yaml", test.replace("TARGET", &recorder.url));
    let sizes = ["--gates", "1", "--datacenters", "1", "--managers", "1", "--workers", "1"];
    let playground = Playground::start(&world, &sizes);
    let gates = playground.gates();
    let submitted = world.run(["submit", file.to_str().unwrap(), "--gate", &gates]);
    submitted.expect(0);
    recorder.until_count("/before", 50);
    let paused_at = now();

    // The lease ends during the pause, so the VUs wait for it in front of their second request.
    play(&world, &["cut", "dc-0-worker-0"]).expect(0);
    until("the end of the pause", WITHIN, || {
        (paused_at.elapsed() > Duration::from_secs(16)).then_some(())
    });
    play(&world, &["heal"]).expect(0);

    // The next attempt begins its iterations anew.
    recorder.until_count("/before", 100);
    assert_eq!(recorder.count("/after"), 0);
    world.run(["cancel", submitted.stdout.trim(), "--gate", &gates]).expect(0);
}

#[test]
fn sta_01_prg_04_metrics_of_a_near_and_a_far_datacenter_add_up_live_and_at_the_end() {
    let world = World::new();
    let target = world.target();
    let sizes = ["--gates", "1", "--datacenters", "2", "--managers", "1", "--workers", "1"];
    let playground = Playground::start(&world, &sizes);
    play(&world, &["slow", "dc-1", "100ms"]).expect(0);
    let text = format!(
        "target: {}\nrun: {{ datacenters: [dc-0, dc-1] }}\nworkflows: {{ main: {{ load: {{ rate: 20/s, \
         duration: 15s, max_vus: 20 }}, steps: [ {{ get: / }} ] }} }}\n",
        target.url("")
    );
    let file = world.write("test.yaml", text).display().to_string();
    let submitted = world.run(["submit", &file, "--gate", &playground.gates()]);
    submitted.expect(0);
    let job = submitted.stdout.trim();

    // All events that a live page receives until the job ends.
    let path = format!("/api/v1/jobs/{job}/events");
    let (_, events) = http(&playground.apis[0], "GET", &path, &[], "");
    let views = events.lines().filter_map(|line| line.strip_prefix("data: "));
    let views = views.map(|view| serde_json::from_str::<Value>(view).unwrap());
    let steady = views.filter(|view| {
        view["elapsed_ms"].as_u64().is_some_and(|elapsed| (3_000..15_000).contains(&elapsed))
    });
    let rates: Vec<f64> = steady.filter_map(|view| view["request_rate"].as_f64()).collect();

    let near = rates.iter().filter(|rate| (17.0..=23.0).contains(*rate)).count();
    assert!(rates.len() > 40 && near * 100 >= rates.len() * 95, "{rates:?}");
    let gates = playground.gates();
    world.run(["results", job, "--gate", &gates, "--out", "json=summary.json"]).expect(0);
    let summary = read_json(&world.path("summary.json"));
    let rows = summary["datacenters"].as_array().unwrap();
    let requests: Vec<u64> = rows.iter().map(|row| row["requests"].as_u64().unwrap()).collect();
    let counted = target.counted().requests;
    assert!(requests.len() == 2 && requests.iter().all(|&requests| requests > 100), "{rows:#?}");
    assert_eq!(requests.iter().sum::<u64>(), counted, "{rows:#?}");
    assert_eq!(summary["totals"]["requests"], counted);
}
