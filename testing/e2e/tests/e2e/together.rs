//! A test means the same in several datacenters as in one: it carries its own data, is set up and
//! torn down once, starts when all are ready, stops everywhere, and has one summary.
//!
//! `faults.rs` and `chaos.rs` test that a lost node is detected and its load is moved.

use std::time::Duration;

use hyperscale_testkit::{
    Ended, Process, Recorder, WITHIN, World, get_json, pass, read_json, until,
};
use serde_json::Value;

use crate::playground::{Playground, play};

const SIZES: [&str; 8] =
    ["--gates", "1", "--datacenters", "2", "--managers", "1", "--workers", "1"];

/// A test for both datacenters.
fn test(world: &World, target: &Recorder, rest: &str) -> String {
    let head = format!("target: {}\nrun: {{ datacenters: all, split: even }}\n", target.url);
    world.write("test.yaml", head + rest).display().to_string()
}

#[track_caller]
fn submit(world: &World, playground: &Playground, file: &str) -> Process {
    let gates = playground.gates();
    world.start(["submit", file, "--watch", "--gate", &gates, "--out", "json=summary.json"])
}

#[track_caller]
fn summary(world: &World, ended: &Ended) -> Value {
    let path = world.path("summary.json");
    assert!(path.exists(), "there is no summary: {ended}");
    read_json(&path)
}

/// Two datacenters with free cores, and their target.
#[track_caller]
fn ready() -> (World, Recorder, Playground) {
    let (world, target) = (World::new(), Recorder::start());
    let playground = Playground::start(&world, &SIZES);
    until("free cores in both datacenters", WITHIN, || {
        let cluster = get_json(&playground.apis[0], "/api/v1/cluster")?;
        let is_free =
            |known: &&Value| known["is_fresh"] == true && known["free_cores"].as_u64() > Some(0);
        let free = cluster["datacenters"].as_array()?.iter().filter(is_free).count();
        (free == 2).then_some(())
    });
    (world, target, playground)
}

#[test]
fn dag_03_setup_and_teardown_run_once_in_all_datacenters_and_the_summary_is_one() {
    let (world, target, playground) = ready();
    let file = test(
        &world,
        &target,
        "workflows:\n  login:\n    load: once\n    steps:\n      - pause: 2s\n      - post: /login\n        \
         capture: { token: { json: \"$.token\" } }\n    publish: [ token ]\n  \
         items:\n    after: [ login ]\n    load: { rate: 40/s, duration: 4s, max_vus: 40 }\n    \
         steps: [ { get: \"/items/${login.token}\" } ]\n  \
         cleanup:\n    after: { any: [ items ] }\n    load: once\n    steps: [ { post: /cleanup } ]\n",
    );

    let ended = submit(&world, &playground, &file).end(WITHIN);
    ended.expect(0);

    let paths = target.paths();
    let times = |path: &str| paths.iter().filter(|known| *known == path).count();
    assert_eq!((times("/login"), times("/cleanup")), (1, 1), "{paths:?}");
    assert_eq!(paths.first().map(String::as_str), Some("/login"), "all wait for it");
    assert_eq!(paths.last().map(String::as_str), Some("/cleanup"), "it waits for all");
    let summary = summary(&world, &ended);
    assert_eq!(summary["status"], "completed", "{summary:#}");
    // The token of the one login reached both datacenters. A busy machine drops iterations.
    let items = times("/items/token-1");
    let dropped = summary["totals"]["dropped"].as_u64().unwrap();
    assert_eq!(items as u64 + dropped, 160, "{paths:?}");
    assert_eq!(summary["totals"]["requests"], items + 2, "merged: {summary:#}");
    let lines_with = |words: &str| ended.stderr.lines().filter(|line| line.contains(words)).count();
    assert_eq!(lines_with("the job ended"), 1, "{ended}");
    for part in ["dc-0 finished its part: completed", "dc-1 finished its part: completed"] {
        assert_eq!(lines_with(part), 1, "{ended}");
    }
}

#[test]
fn dag_02_a_setup_that_fails_in_one_datacenter_skips_the_rest_in_all() {
    let (world, target, playground) = ready();
    let file = test(
        &world,
        &target,
        "workflows:\n  login:\n    load: once\n    on_error: abort\n    steps:\n      - post: /login\n        \
         check: [ status == 201 ]\n        capture: { token: { json: \"$.nothing\" } }\n    \
         publish: [ token ]\n  items:\n    after: [ login ]\n    \
         load: { rate: 40/s, duration: 4s, max_vus: 40 }\n    \
         steps: [ { get: \"/items/${login.token}\" } ]\n",
    );

    let ended = submit(&world, &playground, &file).end(WITHIN);

    assert_ne!(ended.status.code(), Some(0), "{ended}");
    assert_eq!(target.paths(), ["/login"], "no workflow runs without it: {ended}");
}

#[test]
fn a_submitted_test_includes_its_data() {
    let (world, target, playground) = ready();
    let rows = (0..200).fold("n\n".to_owned(), |rows, n| format!("{rows}{n}\n"));
    let data = world.write("rows.csv", rows);
    let file = test(
        &world,
        &target,
        "data: { rows: { csv: rows.csv, pick: unique } }\nworkflows:\n  main:\n    \
         load: { rate: 20/s, duration: 5s, max_vus: 20 }\n    steps: [ { get: \"/${rows.n}\" } ]\n",
    );

    let gates = playground.gates();
    let submitted = world.run(["submit", &file, "--gate", &gates]);
    submitted.expect(0);
    // The client has exited, and its files are gone.
    std::fs::remove_file(data).unwrap();
    std::fs::remove_file(file).unwrap();
    let job = submitted.stdout.trim().to_owned();
    until("the end of the job", WITHIN, || {
        let view = get_json(&playground.apis[0], &format!("/api/v1/jobs/{job}"))?;
        (view["state"]["state"] == "ended").then_some(())
    });

    let mut paths = target.paths();
    assert_eq!(paths.len(), 100);
    paths.sort();
    paths.dedup();
    assert_eq!(paths.len(), 100, "each row was sent once, whichever datacenter sent it");
}

#[test]
fn no_datacenter_starts_before_all_are_ready() {
    let (world, target, playground) = ready();
    play(&world, &["freeze", "dc-1-manager-0"]).expect(0);
    let file = test(
        &world,
        &target,
        "workflows:\n  main:\n    load: { rate: 20/s, duration: 3s, max_vus: 20 }\n    \
         steps: [ { get: / } ]\n",
    );
    // A datacenter that is named explicitly is never replaced by another.
    let text = std::fs::read_to_string(&file).unwrap();
    world.write("test.yaml", text.replace("datacenters: all", "datacenters: [dc-0, dc-1]"));

    let client = submit(&world, &playground, &file);
    client.stderr.wait_for("dc-0 accepted its part", &client.stdout);
    // Let some time pass before the frozen datacenter receives the job.
    until("a second job that has run in the first datacenter alone", WITHIN, || {
        let alone = world.write("alone.yaml", format!(
            "target: {}\nrun: {{ datacenters: [dc-0] }}\nworkflows:\n  main:\n    load: once\n    \
             steps: [ {{ get: /alone }} ]\n",
            target.url
        ));
        let gates = playground.gates();
        let ended = world.run(["submit", alone.to_str().unwrap(), "--watch", "--gate", &gates]);
        (ended.status.code() == Some(0)).then_some(())
    });
    assert_eq!(target.paths(), ["/alone"], "the first datacenter waits for the second");
    play(&world, &["thaw", "dc-1-manager-0"]).expect(0);

    client.end(WITHIN).expect(0);
    assert_eq!(target.paths().iter().filter(|path| *path == "/").count(), 60);
}

#[test]
fn a_threshold_on_merged_metrics_stops_all_datacenters() {
    let (world, target, playground) = ready();
    // Neither datacenter sends that much by itself.
    let file = test(
        &world,
        &target,
        "thresholds: [ { expect: requests.count < 150, abort: true } ]\nworkflows:\n  main:\n    \
         load: { rate: 40/s, duration: 60s, max_vus: 40 }\n    steps: [ { get: / } ]\n",
    );

    let ended = submit(&world, &playground, &file).end(WITHIN);

    ended.expect(99);
    let summary = summary(&world, &ended);
    assert_eq!(summary["totals"]["requests"], target.paths().len() as u64, "{summary:#}");
    assert!(target.paths().len() < 60 * 40 / 2, "it ended long before its time: {summary:#}");
    for part in ["dc-0 finished its part", "dc-1 finished its part"] {
        assert!(ended.stderr.contains(part), "{ended}");
    }
}

#[test]
fn dsp_07_a_job_that_waits_in_one_datacenter_moves_to_another_once_that_has_cores() {
    let (world, target, playground) = ready();
    let gates = playground.gates();
    let api = &playground.apis[0];
    let long = |site: &str| {
        let file = world.write(
            &format!("{site}.yaml"),
            format!(
                "target: {}\nrun: {{ datacenters: [ {site} ] }}\nworkflows:\n  main:\n    \
                 load: {{ rate: 2/s, duration: 300s, max_vus: 2 }}\n    steps: [ {{ get: /{site} }} ]\n",
                target.url
            ),
        );
        // Otherwise, small jobs would share a core.
        let submitted = world.run([
            "submit",
            &file.display().to_string(),
            "--cores",
            "1",
            "--gate",
            gates.as_str(),
        ]);
        submitted.expect(0);
        submitted.stdout.trim().to_owned()
    };
    let view = |job: &str| get_json(api, &format!("/api/v1/jobs/{job}"));
    let others = ["dc-0", "dc-1"].map(|site| (site, long(site)));
    until("load in both datacenters", WITHIN, || {
        let paths = target.paths();
        others.iter().all(|(site, _)| paths.contains(&format!("/{site}"))).then_some(())
    });

    let file = world.write(
        "short.yaml",
        format!(
            "target: {}\nworkflows:\n  main:\n    load: {{ rate: 20/s, duration: 3s, max_vus: 20 }}\n    \
             steps: [ {{ get: /short }} ]\n",
            target.url
        ),
    );
    let short = submit(&world, &playground, &file.display().to_string());
    let site = until("a job that waits", WITHIN, || {
        let jobs = get_json(api, "/api/v1/jobs")?;
        let waits = |job: &&Value| job["name"] == "short" && job["state"]["state"] == "queued";
        let job = jobs.as_array()?.iter().find(waits)?;
        Some(job["datacenters"][0].as_str()?.to_owned())
    });
    let (other, in_the_way) = others.iter().find(|(known, _)| *known != site).unwrap();
    world.run(["cancel", in_the_way, "--gate", gates.as_str()]).expect(0);
    let ended = short.end(WITHIN);
    ended.expect(0);

    let lines_with = |words: &str| ended.stderr.lines().filter(|line| line.contains(words)).count();
    assert_eq!(lines_with("main is waiting for cores, for about "), 1, "{ended}");
    assert_eq!(
        lines_with(&format!("{site} has no free cores yet, trying {other} instead")),
        1,
        "{ended}"
    );
    assert_eq!(lines_with(&format!("{other} finished its part: completed")), 1, "{ended}");
    let sent = target.paths().iter().filter(|path| *path == "/short").count();
    let summary = summary(&world, &ended);
    let total = |what: &str| summary["totals"][what].as_u64().unwrap();
    assert_eq!(total("requests"), sent as u64, "{summary:#}");
    // A busy machine may drop an iteration, which is counted.
    assert_eq!(total("requests") + total("dropped"), 60, "it ran once: {summary:#}");
    let stays = &others.iter().find(|(known, _)| *known == site).unwrap().1;
    assert_eq!(view(stays).unwrap()["state"]["state"], "running", "a named datacenter is kept");
}

#[test]
fn tmo_07_gates_on_three_continents_accept_jobs_and_survive_their_leader() {
    let (world, target) = (World::new(), Recorder::start());
    let sizes = ["--gates", "3", "--datacenters", "1", "--managers", "1", "--workers", "1"];
    let playground = Playground::start(&world, &sizes);
    // Round trips of 320 ms between gates and to the datacenter.
    for gate in ["gate-0", "gate-1", "gate-2"] {
        play(&world, &["slow", gate, "160ms"]).expect(0);
    }
    let file = test_of_one(&world, &target);
    let submitted = |what: &str| {
        until(what, WITHIN, || {
            let submitted = world.run(["submit", &file, "--gate", &playground.gates()]);
            submitted.status.success().then(|| submitted.stdout.trim().to_owned())
        })
    };
    let ended = |job: &str, at: &str| {
        until("the end of a job", WITHIN, || {
            let view = get_json(at, &format!("/api/v1/jobs/{job}"))?;
            (view["state"]["state"] == "ended").then_some(view)
        })
    };

    let job = submitted("gates that are far apart and take jobs");
    assert_eq!(ended(&job, &playground.apis[0])["state"]["status"], "completed");
    assert_eq!(target.paths().len(), 20);

    let cluster = get_json(&playground.apis[0], "/api/v1/cluster").unwrap();
    let leads = |node: &Value| node["leads"] == true;
    let leader = cluster["gates"].as_array().unwrap().iter().position(leads);
    assert!(leader.is_some(), "{cluster:#}");
    let list = play(&world, &["list", "--output", "json"]);
    let list: Value = serde_json::from_str(&list.stdout).unwrap();
    let leader = &cluster["gates"][leader.unwrap()]["node"];
    let nodes = list["nodes"].as_array().unwrap();
    let leader_node = nodes.iter().find(|node| node["node"] == *leader).unwrap();
    let name = leader_node["name"].as_str().unwrap();
    play(&world, &["kill", name]).expect(0);
    let left = (0..3).find(|gate| format!("gate-{gate}") != name).unwrap();

    let job = submitted("jobs without the gate that led");
    assert_eq!(ended(&job, &playground.apis[left])["state"]["status"], "completed");
    assert_eq!(target.paths().len(), 40);
}

fn test_of_one(world: &World, target: &Recorder) -> String {
    let rest = "workflows:\n  main:\n    load: { rate: 20/s, duration: 1s, max_vus: 20 }\n    \
                steps: [ { get: / } ]\n";
    let file = world.write("one.yaml", format!("target: {}\n{rest}", target.url));
    file.display().to_string()
}

#[test]
fn a_datacenter_waits_for_the_cores_of_another() {
    let (world, target, playground) = ready();
    let run = |words: &[&str]| {
        let ended = world.run([words, &["--gate", &playground.gates()]].concat());
        ended.expect(0);
        ended.stdout.trim().to_owned()
    };
    let other = format!(
        "run: {{ datacenters: [ dc-1 ] }}
workflows: {{ w: {{ load: {{ vus: 64, duration: 5m }}, steps: [ get: '{}/other', pause: 5m ] }} }}",
        target.url
    );
    world.write("other.yaml", other);
    let other = run(&["submit", "other.yaml", "--cores=64"]);
    until("the other job", WITHIN, || target.paths().pop());
    let rest = "thresholds: [ requests.rate > 1.5/s ]\nworkflows: { w: { load: { rate: 2/s, duration: 6s }, steps: [ get: /w ] } }";
    let (file, gates) = (test(&world, &target, rest), playground.gates());
    let flags = ["--watch", "--max-missing=10%", "--out=json=summary.json"];
    let client = world.start([&["submit", &file, "--gate", &gates], &flags[..]].concat());
    let sent = || target.paths().iter().filter(|path| *path == "/w").count();
    client.stderr.wait_for("is waiting for cores", &client.stdout);
    pass(Duration::from_secs(3));
    assert_eq!(sent(), 0, "dc-0 has cores, and waits");

    run(&["cancel", &other, "--now"]);

    client.end(WITHIN).expect(0);
    assert_eq!(sent(), 12);
}
