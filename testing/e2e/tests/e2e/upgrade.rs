//! Whole clusters are upgraded. `.ci/upgrade COMMIT` builds the earlier release for these tests;
//! without it, they use this build, which shows that the procedure itself loses nothing.
//!
//! All earlier releases have another node protocol, so only this build is replaced node by node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use hyperscale_testkit::{
    Process, WITHIN, World, adds_up, assert_kept, free_addresses, get_json, read_json, sums_up,
    until,
};
use rustix::process::Signal;
use serde_json::Value;

const RATE: u64 = 50;
const CURRENT: &str = crate::HYPERSCALE;

fn previous() -> PathBuf {
    std::env::var_os("HYPERSCALE_PREVIOUS").map_or_else(|| CURRENT.into(), PathBuf::from)
}

/// Three gates, three managers, and two workers. A node's name says which binary it runs.
struct Cluster<'a> {
    world: &'a World,
    /// In the order of an upgrade: role, flags, and process.
    nodes: Vec<(&'static str, String, Option<Process>)>,
    apis: Vec<String>,
}

impl<'a> Cluster<'a> {
    fn start(world: &'a World, binary: &Path) -> Self {
        create_certificates(world, binary);
        let [gates, managers, apis] = [(); 3].map(|()| free_addresses(3));
        let join = managers.join(",");
        let others = |all: &[String], own: usize| [&all[..own], &all[own + 1..]].concat().join(",");
        let workers = (0..2).map(|_| ("worker", format!("--join {join} --cores 1 --drain 4s")));
        let managers = (0..3).map(|n| {
            let (listen, peers) = (&managers[n], others(&managers, n));
            ("manager", format!("--listen {listen} --peers {peers} --data-dir manager-{n}"))
        });
        let gates = (0..3).map(|n| {
            let (listen, gates, api) = (&gates[n], others(&gates, n), &apis[n]);
            let api = format!("--api {api} --api-rate 10000 --api-burst 10000 --retention 1h");
            (
                "gate",
                format!(
                    "--listen {listen} --gates {gates} --join {join} --data-dir gate-{n} {api}"
                ),
            )
        });
        let nodes = workers.chain(managers).chain(gates).map(|(role, flags)| (role, flags, None));
        let mut cluster = Self { world, nodes: nodes.collect(), apis };
        (0..cluster.nodes.len()).for_each(|index| cluster.start_node(index, binary, "old"));
        cluster.until_healthy(None);
        cluster
    }

    fn start_node(&mut self, index: usize, binary: &Path, age: &str) {
        let (role, flags, process) = &mut self.nodes[index];
        let mut command = self.world.of(binary);
        command.env("HYPERSCALE_NAME", format!("{age}-{index}"));
        command.args([role, "--certs", "certs", "--log", "info"]).args(flags.split(' '));
        *process = Some(Process::start(&mut command));
    }

    /// Waits until each gate is active and knows all managers and workers, including the named
    /// node.
    fn until_healthy(&self, name: Option<&str>) {
        for api in &self.apis {
            until(&format!("a whole cluster with {name:?}"), 2 * WITHIN, || {
                let cluster = get_json(api, "/api/v1/cluster")?;
                let gates = cluster["gates"].as_array()?.iter();
                let active = gates.filter(|gate| gate["has_session"] == true).count();
                let nodes = get_json(api, "/api/v1/nodes")?;
                let ready = |role: &str| {
                    let nodes = nodes.as_array().into_iter().flatten();
                    let is_up =
                        |node: &Value| node["state"] != "silent" && node["state"] != "draining";
                    nodes.filter(|node| node["role"] == role && is_up(node)).count()
                };
                let is_there = name.is_none_or(|name| format!("{cluster}{nodes}").contains(name));
                let counts = [active, ready("manager"), ready("worker")];
                (is_there && counts == [3, 3, 2] && cluster["quorum"]["reached"] == 3).then_some(())
            });
        }
    }

    /// With the pause, each handover finds iterations that are running.
    fn submit(&self, binary: &Path, name: &str, url: &str, load: &str) -> String {
        let test = format!(
            "target: {url}\nworkflows: {{ {name}: {{ load: {{ {load} }}, cores: 1, steps: [ {{ get: / }}, {{ pause: 100ms }} ] }} }}"
        );
        self.world.write(&format!("{name}.yaml"), test);
        run(self.world, binary, &format!("submit {name}.yaml --gate {}", self.apis.join(",")))
    }

    /// The summary of a job, once each gate has the same.
    fn summary(&self, job: &str) -> Value {
        let of = |api: &String| {
            let path = format!("/api/v1/jobs/{job}/results");
            until("the job's results", 2 * WITHIN, || get_json(api, &path))["summary"].take()
        };
        let all: Vec<Value> = self.apis.iter().map(of).collect();
        assert!(all.iter().all(|summary| *summary == all[0]), "{all:#?}");
        all[0].clone()
    }
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        for (role, _, process) in self.nodes.iter().filter(|_| std::thread::panicking()) {
            let log = process.as_ref().map(|it| it.stderr.text()).unwrap_or_default();
            println!("{role}: {}", log.lines().last().unwrap_or_default());
        }
    }
}

#[track_caller]
fn run(world: &World, binary: &Path, words: &str) -> String {
    let ended = Process::start(world.of(binary).args(words.split(' '))).end(WITHIN);
    ended.expect(0);
    ended.stdout.trim().to_owned()
}

fn create_certificates(world: &World, binary: &Path) {
    run(world, binary, "cert init --out ca");
    run(world, binary, "cert node --ca ca --out certs --roles gate,manager,worker");
}

#[test]
fn a_cluster_is_upgraded_node_by_node_under_load() {
    let world = World::new().on_all_cores();
    let (target, short) = (world.target(), world.target());
    let current = Path::new(CURRENT);
    let mut cluster = Cluster::start(&world, current);
    let load = format!("rate: {RATE}/s, duration: 10m, max_vus: 200");
    let job = cluster.submit(current, "long", &target.url(""), &load);
    target.until_counted(RATE);

    let mut short_jobs = Vec::new();
    for index in 0..cluster.nodes.len() {
        let old = cluster.nodes[index].2.take().unwrap();
        old.signal(Signal::TERM);
        let ended = old.end(WITHIN);
        ended.expect(0);
        assert!(!ended.stderr.contains("unreadable"), "{ended}");
        cluster.start_node(index, current, "new");
        cluster.until_healthy(Some(&format!("new-{index}")));
        target.until_counted(target.counted().requests + RATE);
        // The cluster takes jobs while its managers, and then its gates, are partly replaced.
        if [3, 6].contains(&index) {
            let job = cluster.submit(current, "short", &short.url(""), "vus: 1, iterations: 5");
            until("the end of a short job", WITHIN, || {
                get_json(&cluster.apis[0], &format!("/api/v1/jobs/{job}/results"))
            });
            short_jobs.push(job);
        }
    }
    let gates = cluster.apis.join(",");
    run(&world, current, &format!("cancel {job} --gate {gates}"));

    let (summary, counted) = (cluster.summary(&job), target.counted());
    let missing: u64 = (summary["gaps"].as_array().unwrap().iter())
        .map(|gap| gap["starts"].as_u64().unwrap())
        .sum();
    let reported = summary["totals"]["requests"].as_u64().unwrap();
    let length = Duration::from_millis(summary["duration_ms"].as_u64().unwrap());
    println!(
        "report: {reported} requests in {length:.1?}, {missing} in gaps, {} dropped; target: {}",
        summary["totals"]["dropped"], counted.requests
    );
    sums_up(&summary);
    adds_up(&summary);
    assert_eq!(reported, counted.requests, "{summary:#}");
    assert_eq!(
        (&summary["status"], &summary["totals"]["failed"]),
        (&"cancelled".into(), &0.into())
    );
    let accounted = reported + missing + summary["totals"]["dropped"].as_u64().unwrap();
    let planned = RATE * summary["duration_ms"].as_u64().unwrap() / 1_000;
    assert!(accounted.abs_diff(planned) <= 3 * RATE, "{accounted} of {planned}: {summary:#}");
    for job in &short_jobs {
        assert_eq!(cluster.summary(job)["totals"]["requests"], 5);
    }
    assert_eq!(short.counted().requests, 10);
    for process in cluster.nodes.iter().filter_map(|(.., process)| process.as_ref()) {
        assert!(!process.stderr.text().contains("unreadable"), "{}", process.stderr.text());
    }
}

#[test]
fn a_cluster_that_was_killed_is_upgraded_as_a_whole() {
    let world = World::new().on_all_cores();
    let target = world.target();
    let mut cluster = Cluster::start(&world, &previous());
    let finished = cluster.submit(&previous(), "short", &target.url(""), "vus: 1, iterations: 5");
    let before = cluster.summary(&finished);
    // A client of this release reads results of the earlier one.
    run(&world, Path::new(CURRENT), &format!("results {finished} --gate {}", cluster.apis[0]));
    let running = cluster.submit(
        &previous(),
        "long",
        &target.url(""),
        "rate: 10/s, duration: 5s, max_vus: 50",
    );
    target.until_counted(10);

    cluster.nodes.iter_mut().for_each(|(.., process)| *process = None);
    (0..cluster.nodes.len()).for_each(|index| cluster.start_node(index, Path::new(CURRENT), "new"));

    assert_kept(&before, &cluster.summary(&finished), "summary");
    assert_eq!(cluster.summary(&running)["partial"], true);
    let sent = target.counted().requests;
    let job = cluster.submit(Path::new(CURRENT), "short", &target.url(""), "vus: 1, iterations: 5");
    assert_eq!(cluster.summary(&job)["totals"]["requests"], 5);
    assert_eq!(target.counted().requests, sent + 5);
}

#[test]
fn an_old_client_submits_a_job_and_reads_its_results() {
    let world = World::new();
    let target = world.target();
    let (control, _workers) = world.system(1);
    let test = format!(
        "target: {}
workflows:
  short:
    load: {{ vus: 1, iterations: 5 }}
    steps:
      - get: /
",
        target.url("")
    );
    world.write("short.yaml", test);

    // An earlier client does not look for the gate's local token.
    let token = hyperscale_testkit::local_token(&control.api).unwrap();
    let gate = format!("{} --api-token {token}", control.api);
    let job = run(&world, &previous(), &format!("submit short.yaml --gate {gate}"));
    control.until_ended(&job);
    run(&world, &previous(), &format!("results {job} --gate {gate} --out json=old.json"));

    assert_eq!(read_json(&world.path("old.json"))["totals"]["requests"], 5);
    assert_eq!(target.counted().requests, 5);
}

/// The address and the role of a node that another node dials.
struct Listener<'a> {
    role: &'a str,
    address: &'a str,
}

/// Starts a node that listens at `own`. Of all the nodes that it dials, only `peer` exists.
fn start_lone_node(
    world: &World,
    binary: &Path,
    role: &str,
    own: &str,
    peer: Option<&Listener<'_>>,
) -> Process {
    let unused = free_addresses(4);
    let address_of = |role: &str, absent: usize| {
        peer.filter(|peer| peer.role == role).map_or(unused[absent].as_str(), |peer| peer.address)
    };
    let (manager, gate) = (address_of("manager", 0), address_of("gate", 1));
    let (third_voter, api) = (&unused[2], &unused[3]);

    let voter = format!("--listen {own} --data-dir data-{}", own.replace(':', "-"));
    let flags = match role {
        "worker" => format!("--join {manager} --cores 1"),
        "manager" => format!("{voter} --peers {manager},{third_voter}"),
        _ => format!("{voter} --gates {gate},{third_voter} --join {manager} --api {api}"),
    };
    Process::start(world.of(binary).args([role, "--certs", "certs"]).args(flags.split(' ')))
}

#[test]
#[ignore = "needs an earlier release in HYPERSCALE_PREVIOUS; run `.ci/upgrade COMMIT`"]
fn an_old_node_is_refused_with_the_upgrade_step_whichever_side_dials() {
    let links =
        [("worker", "manager"), ("manager", "manager"), ("gate", "manager"), ("gate", "gate")];
    let (old, new) = (previous(), PathBuf::from(CURRENT));

    for (dialer_role, listener_role) in links {
        for (dialer_binary, listener_binary) in [(&old, &new), (&new, &old)] {
            let world = World::new();
            create_certificates(&world, &old);
            let addresses = free_addresses(2);
            let peer = Listener { role: listener_role, address: &addresses[0] };

            let listener = start_lone_node(&world, listener_binary, peer.role, peer.address, None);
            let dialer =
                start_lone_node(&world, dialer_binary, dialer_role, &addresses[1], Some(&peer));

            let (new_node, old_node) =
                if *dialer_binary == new { (dialer, listener) } else { (listener, dialer) };
            let line = new_node.stderr.wait_for("runs an earlier release", &old_node.stderr);
            assert!(line.contains("stop all nodes and upgrade them together"), "{line}");
        }
    }
}
