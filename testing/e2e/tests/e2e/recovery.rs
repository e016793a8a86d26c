//! Nodes that die or are asked to end, and the clients that watch meanwhile.

use std::path::PathBuf;
use std::time::Duration;

use hyperscale_testkit::{
    Process, Recorder, WITHIN, World, free_addresses, missing, pass, read_json, until,
};
use rustix::process::Signal;

fn test(world: &World, target: &Recorder, seconds: u32) -> PathBuf {
    let load = format!("{{ rate: 10/s, duration: {seconds}s }}");
    let text = format!(
        "target: {}\nworkflows: {{ main: {{ load: {load}, steps: [ get: /x ] }} }}",
        target.url
    );
    world.write("test.yaml", text)
}

#[test]
fn a_worker_that_must_end_at_once_reports_its_last_requests() {
    let (world, target) = (World::new(), Recorder::start());
    let control = world.control_with("127.0.0.1:0", "127.0.0.1:0", &["--window", "5s"]);
    let worker = world.worker(&control);
    control.until_free(1);
    let job = world.submit(&control, &test(&world, &target, 600));
    target.until_count("/x", 5);

    worker.signal(Signal::TERM);
    worker.stderr.wait_for("draining", &worker.stdout);
    worker.signal(Signal::TERM);

    worker.end(WITHIN).expect(0);
    world.run(["cancel", &job, "--gate", &control.api]).expect(0);
    control.until_ended(&job);
    let totals = &control.get(&format!("/jobs/{job}/results"))["summary"]["totals"];
    let known = totals["requests"].as_u64().unwrap();
    // The request that it cuts may have arrived.
    assert!((known..=known + 1).contains(&(target.count("/x") as u64)), "{totals}");
}

#[test]
fn a_datacenter_that_lost_its_disk_is_given_up_with_words_and_takes_the_next_job() {
    let (world, target) = (World::new(), Recorder::start());
    let (certificates, address) = (world.certificates("local"), free_addresses(1).remove(0));
    let node = |words: &[&str]| {
        let mut command = world.command();
        command.args(words).args([
            "--execution-lease",
            "5s",
            "--renewal",
            "500ms",
            "--leader-lease",
            "1s",
        ]);
        Process::start(command.arg("--certs").arg(&certificates))
    };
    let manager = || node(&["manager", "--name", "m", "--listen", &address, "--data-dir", "m"]);
    let (mut first, _worker) = (manager(), node(&["worker", "--join", &address, "--cores", "1"]));
    let gate = node(&["gate", "--join", &address, "--api", "127.0.0.1:0", "--data-dir", "g"]);
    let api = gate.announced("API on http://").trim_end_matches("/api/v1").to_owned();
    let submit = |seconds| {
        test(&world, &target, seconds);
        world.start([
            "submit",
            "test.yaml",
            "--watch",
            "--quiet",
            "--gate",
            &api,
            "--out=json=out.json",
        ])
    };
    let client = submit(600);
    target.until_count("/x", 20);

    first.kill();
    std::fs::remove_dir_all(world.path("m")).unwrap();
    let _fresh = manager();

    let ended = client.end(WITHIN);
    ended.expect(102);
    assert!(!ended.stdout.contains("deadline"), "{ended}");
    assert!(ended.stderr.contains("local was given up: it has lost its ledger"), "{ended}");
    assert!(
        missing(&read_json(&world.path("out.json"))["account"][0], "datacenter_lost") > 5_000.0
    );
    let before = target.count("/x");
    submit(1).end(WITHIN).expect(0);
    assert_eq!(target.count("/x") - before, 10, "the old load has ended, and the new one has run");
}

#[test]
fn a_watch_waits_for_a_gate_as_long_as_it_is_told() {
    let (world, target) = (World::new(), Recorder::start());
    let addresses = free_addresses(2);
    let mut control = world.control_at(&addresses[0], &addresses[1]);
    let _worker = world.worker(&control);
    let job = world.submit(&control, &test(&world, &target, 4));
    let watch = |more: &[&str]| {
        let watch = world.start([&["watch", &job, "--gate", &addresses[1]], more].concat());
        watch.stderr.wait_for("accepted", &watch.stdout);
        watch
    };
    let (patient, hasty) = (watch(&[]), watch(&["--reconnect-for", "1s"]));

    control.process.kill();

    hasty.end(WITHIN).refuses(112, &["connection lost", "hyperscale watch"]);
    patient.stderr.wait_for("no gate responds; trying for", &patient.stdout);
    pass(Duration::from_secs(1));
    let _control = world.control_at(&addresses[0], &addresses[1]);
    let ended = patient.end(WITHIN);
    assert!(ended.stderr.contains("the job ended"), "{ended}");
}

#[test]
fn history_and_status_use_the_gate_of_the_environment_and_call_no_workers_idle() {
    let (world, target) = (World::new(), Recorder::start());
    let (control, mut workers) = world.system(1);
    let job = world.submit(&control, &test(&world, &target, 1));
    control.until_ended(&job);
    let run = |words: &[&str]| {
        let ended =
            Process::start(world.command().env("HYPERSCALE_GATE", &control.api).args(words))
                .end(WITHIN);
        ended.expect(0);
        ended.stdout
    };

    let worker = workers.remove(0);
    worker.signal(Signal::TERM);
    worker.end(WITHIN).expect(0);

    until("the run in the history", WITHIN, || run(&["history"]).contains(&job).then_some(()));
    assert_eq!(run(&["history", "--local"]), "");
    until("an idle datacenter", WITHIN, || {
        run(&["cluster", "status"]).contains("idle: it has no workers").then_some(())
    });
    assert_eq!(control.get("/datacenters")[0]["is_idle"], true);
    let waiting =
        world.start(["submit", "test.yaml", "--watch", "--quiet", "--gate", &control.api]);
    waiting.stderr.wait_for("local has no workers; the job waits for one", &waiting.stdout);
    let _worker = world.worker(&control);
    waiting.end(WITHIN).expect(0);
}
