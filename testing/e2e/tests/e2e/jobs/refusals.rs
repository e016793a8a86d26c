//! Jobs, requests, and datagrams that are refused without disturbing anything else.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Control, Process, WITHIN, World, free_addresses, http, now, pass, until};
use serde_json::Value;

/// A value of a node's metrics; 0 if it is not there.
fn metric(api: &str, headers: &[(&str, &str)], name: &str) -> u64 {
    let (status, text) = http(api, "GET", "/metrics", headers, "");
    assert_eq!(status, 200, "{text}");
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.map_or(0, |value| value.parse().unwrap())
}

fn workers(control: &Control) -> Vec<(Value, Value)> {
    let nodes = control.get("/nodes");
    let workers = nodes.as_array().unwrap().iter().filter(|node| node["role"] == "worker");
    workers.map(|node| (node["node"].clone(), node["state"].clone())).collect()
}

/// A job on one core that runs until it is cancelled.
fn steady(world: &World, control: &Control, url: &str) -> String {
    let load = "load: { rate: 50/s, duration: 5m }, cores: 1";
    let text = format!("workflows: {{ a: {{ {load}, steps: [ {{ get: {url} }} ] }} }}");
    world.submit(control, &world.write("steady.yaml", text))
}

/// Ends a job, and expects that nothing has interrupted it. Returns its number of requests.
#[track_caller]
fn end_undisturbed(world: &World, control: &Control, job: &str) -> u64 {
    world.run(["cancel", job, "--gate", &control.api]).expect(0);
    let summary = world.summary(control, job);
    assert_eq!(summary["status"], "cancelled", "{summary:#}");
    assert_eq!(summary["gaps"].as_array().map(Vec::len), Some(0), "{summary:#}");
    summary["totals"]["requests"].as_u64().unwrap()
}

#[test]
fn dsp_08_a_job_runs_within_its_bounds_or_not_at_all() {
    let world = World::new();
    let target = world.target();
    let (control, _workers) = world.system(1);
    let submit = |run: &str| {
        let steps = format!("steps: [ {{ get: {} }} ]", target.url("/"));
        let text = format!("run: {{ {run} }}\nworkflows: {{ a: {{ load: once, {steps} }} }}");
        let draft = serde_json::json!({ "text": text, "key": run }).to_string();
        let (status, body) = http(&control.api, "POST", "/api/v1/tests/run", &[], &draft);
        (status, serde_json::from_str::<Value>(&body).unwrap())
    };
    // The latency is known after a few probes.
    let job = until("a job within its bounds", WITHIN, || {
        submit("datacenters: [ local ], max_latency: 30s").1["job"].as_str().map(str::to_owned)
    });

    for (run, words) in [
        ("datacenters: [ local, moon ]", "unknown datacenter `moon`"),
        ("max_latency: 1us", "is too high"),
        ("datacenters: [ local ], max_latency: 1us", "`local` cannot run the job: its latency"),
    ] {
        let (status, problem) = submit(run);
        assert_eq!(status, 503, "{run}: {problem}");
        assert!(problem["detail"].as_str().unwrap().contains(words), "{run}: {problem}");
    }

    assert_eq!(world.summary(&control, &job)["status"], "completed");
    assert_eq!(control.get("/jobs").as_array().unwrap().len(), 1);
    assert_eq!(target.counted().requests, 1);
}

#[test]
fn lim_02_a_client_far_over_its_limit_hurts_no_other_and_a_polite_one_gets_through() {
    const LIMITED: &str = "hyperscale_web_rate_limited_total";
    let world = World::new();
    let [ann, bob] = ["ann", "bob"].map(|name| format!("{name}-0123456789abcdef0123456789abcdef"));
    let line = format!(
        "serve --roles gate,manager --listen 127.0.0.1:0 --api 127.0.0.1:0 --data-dir data \
         --api-rate 1 --api-burst 3 --token ann:run:{ann} --token bob:run:{bob}"
    );
    let gate = world.start(line.split(' '));
    let api = gate.announced("API on http://").trim_end_matches("/api/v1").to_owned();
    let [as_ann, as_bob] = [&ann, &bob].map(|token| format!("Bearer {token}"));
    let list = |bearer: &str| http(&api, "GET", "/api/v1/jobs", &[("authorization", bearer)], "");
    let limited = || metric(&api, &[("authorization", &as_bob)], LIMITED);
    let (begun, mut passed, mut refused, mut others) = (now(), 0, 0, Vec::new());

    while refused < 300 {
        match list(&as_ann) {
            (200, _) => passed += 1,
            (status, body) => {
                let wait =
                    serde_json::from_str::<Value>(&body).unwrap()["retry_after_seconds"].take();
                assert_eq!((status, wait.as_u64()), (429, Some(1)), "{body}");
                refused += 1;
                if refused % 100 == 0 {
                    others.push(list(&as_bob).0);
                }
            }
        }
    }
    let allowed = 3 + begun.elapsed().as_secs();
    let mut polite = world.command();
    let polite =
        Process::start(polite.args(["jobs", "--gate", &api]).env("HYPERSCALE_TOKEN", &ann));
    let polite = polite.end(WITHIN);

    assert!(passed <= allowed, "{passed} requests passed, but {allowed} are allowed");
    assert_eq!(others, [200; 3], "another client was refused");
    polite.expect(0);
    assert!((refused..=refused + 1).contains(&limited()), "the client ignored `retry-after`");
}

#[test]
fn sec_04_a_flood_of_garbage_changes_no_member_and_interrupts_no_load() {
    const PER_SECOND: u32 = 50_000;
    let world = World::new();
    let target = world.target();
    // Gossip uses the same port as links, unless the system chooses the port.
    let control = world.control_at(&free_addresses(1)[0], "127.0.0.1:0");
    let _worker = world.worker(&control);
    control.until_free(1);
    let job = steady(&world, &control, &target.url("/"));
    let count = |name: &str| metric(&control.api, &[], name);
    target.until_counted(10);
    until("a member", WITHIN, || (count("hyperscale_members{state=\"alive\"}") == 1).then_some(()));
    let (before, is_over) = (workers(&control), AtomicBool::new(false));

    let during = std::thread::scope(|scope| {
        scope.spawn(|| {
            let (socket, begun) = (UdpSocket::bind("127.0.0.1:0").unwrap(), now());
            for tenth in 1..=30 {
                for n in 0..PER_SECOND / 10 {
                    let mut garbage =
                        n.wrapping_mul(0x9e37_79b9).to_le_bytes().repeat(1 + n as usize % 300);
                    // The first byte names a cluster; only then does the node try to decrypt the
                    // rest.
                    garbage[0] %= 3;
                    socket.send_to(&garbage, &control.nodes).unwrap();
                }
                pass((Duration::from_millis(100) * tenth).saturating_sub(begun.elapsed()));
            }
            is_over.store(true, Ordering::Relaxed);
        });
        let first = target.counted().requests;
        until("the end of the flood", WITHIN, || {
            assert_eq!(workers(&control), before);
            is_over.load(Ordering::Relaxed).then_some(())
        });
        target.counted().requests - first
    });

    let outcome = |name| count(&format!("hyperscale_datagrams_total{{outcome=\"{name}\"}}"));
    let rejected = outcome("refused") + outcome("unknown_key") + outcome("dropped");
    assert!(rejected >= 1_000, "only {rejected} datagrams of the flood arrived");
    assert_eq!(count("hyperscale_members_total{change=\"dead\"}"), 0);
    assert!(during >= 100, "the target got {during} requests in 3 s of 50/s");
    assert_eq!(end_undisturbed(&world, &control, &job), target.counted().requests);
}

#[needs("system:linux")]
#[test]
fn wrk_05_a_workflow_that_cannot_run_fails_with_its_cause_and_the_worker_continues() {
    let world = World::new();
    let target = world.target();
    let control = world.control();
    let mut worker = world.worker_with(&control, &["--cores", "2", "--memory", "1GiB"]);
    control.until_free(2);
    let before = workers(&control);
    let job = steady(&world, &control, &target.url("/"));
    target.until_counted(10);
    let of = |load: &str, step: &str| {
        format!("workflows: {{ a: {{ load: {load}, steps: [ {step} ] }} }}")
    };
    let throws = "if (__VU > 0) throw new TypeError('no such user'); export default () => {}";
    world.write("own.sh", "#!/bin/sh\n");
    let bad = [
        ("huge.yaml", of("{ vus: 5000000, duration: 1m }", "{ log: hi }"), "MiB of memory"),
        (
            "unknown.yaml",
            of("once", "{ plugin: { run: own.sh, call: { a: 1 } } }"),
            "--allow-plugin",
        ),
        ("throws.js", throws.to_owned(), "TypeError: no such user"),
    ];

    let jobs =
        bad.map(|(name, text, words)| (world.submit(&control, &world.write(name, text)), words));

    for (bad, words) in jobs {
        let summary = world.summary(&control, &bad);
        assert_ne!(summary["status"], "completed", "{summary:#}");
        assert!(summary["cause"].as_str().is_some_and(|it| it.contains(words)), "{summary:#}");
    }
    assert!(worker.is_running());
    assert_eq!(workers(&control), before);
    assert_eq!(end_undisturbed(&world, &control, &job), target.counted().requests);
}
