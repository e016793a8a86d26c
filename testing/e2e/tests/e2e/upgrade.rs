//! The two procedures for an upgrade lose nothing. This build plays both releases.

use std::time::Duration;

use hyperscale_testkit::{
    Process, WITHIN, World, adds_up, assert_kept, free_addresses, get_json, sums_up, until,
};
use rustix::process::Signal;
use serde_json::Value;

const RATE: u64 = 50;

/// Three gates, three managers, and two workers. A node's name says whether it was replaced.
struct Cluster<'a> {
    world: &'a World,
    /// In the order of an upgrade: role, flags, and process.
    nodes: Vec<(&'static str, String, Option<Process>)>,
    apis: Vec<String>,
}

impl<'a> Cluster<'a> {
    fn start(world: &'a World) -> Self {
        create_certificates(world);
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
        (0..cluster.nodes.len()).for_each(|index| cluster.start_node(index, "old"));
        cluster.until_healthy(None);
        cluster
    }

    fn start_node(&mut self, index: usize, age: &str) {
        let (role, flags, process) = &mut self.nodes[index];
        let mut command = self.world.of(crate::HYPERSCALE);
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
    fn submit(&self, name: &str, url: &str, load: &str) -> String {
        let test = format!(
            "target: {url}\nworkflows: {{ {name}: {{ load: {{ {load} }}, cores: 1, steps: [ {{ get: / }}, {{ pause: 100ms }} ] }} }}"
        );
        self.world.write(&format!("{name}.yaml"), test);
        run(self.world, &format!("submit {name}.yaml --gate {}", self.apis.join(",")))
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
fn run(world: &World, words: &str) -> String {
    let ended = Process::start(world.of(crate::HYPERSCALE).args(words.split(' '))).end(WITHIN);
    ended.expect(0);
    ended.stdout.trim().to_owned()
}

fn create_certificates(world: &World) {
    run(world, "cert init --out ca");
    run(world, "cert node --ca ca --out certs --roles gate,manager,worker");
}

#[test]
fn a_cluster_is_upgraded_node_by_node_under_load() {
    let world = World::new().on_all_cores();
    let (target, short) = (world.target(), world.target());
    let mut cluster = Cluster::start(&world);
    let load = format!("rate: {RATE}/s, duration: 10m, max_vus: 200");
    let job = cluster.submit("long", &target.url(""), &load);
    target.until_counted(RATE);

    let mut short_jobs = Vec::new();
    for index in 0..cluster.nodes.len() {
        let old = cluster.nodes[index].2.take().unwrap();
        old.signal(Signal::TERM);
        let ended = old.end(WITHIN);
        ended.expect(0);
        assert!(!ended.stderr.contains("unreadable"), "{ended}");
        cluster.start_node(index, "new");
        cluster.until_healthy(Some(&format!("new-{index}")));
        target.until_counted(target.counted().requests + RATE);
        // The cluster takes jobs while its managers, and then its gates, are partly replaced.
        if [3, 6].contains(&index) {
            let job = cluster.submit("short", &short.url(""), "vus: 1, iterations: 5");
            until("the end of a short job", WITHIN, || {
                get_json(&cluster.apis[0], &format!("/api/v1/jobs/{job}/results"))
            });
            short_jobs.push(job);
        }
    }
    let gates = cluster.apis.join(",");
    run(&world, &format!("cancel {job} --gate {gates}"));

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
    let mut cluster = Cluster::start(&world);
    let finished = cluster.submit("short", &target.url(""), "vus: 1, iterations: 5");
    let before = cluster.summary(&finished);
    let running = cluster.submit("long", &target.url(""), "rate: 10/s, duration: 5s, max_vus: 50");
    target.until_counted(10);

    cluster.nodes.iter_mut().for_each(|(.., process)| *process = None);
    (0..cluster.nodes.len()).for_each(|index| cluster.start_node(index, "new"));

    assert_kept(&before, &cluster.summary(&finished), "summary");
    assert_eq!(cluster.summary(&running)["partial"], true);
    let sent = target.counted().requests;
    let job = cluster.submit("short", &target.url(""), "vus: 1, iterations: 5");
    assert_eq!(cluster.summary(&job)["totals"]["requests"], 5);
    assert_eq!(target.counted().requests, sent + 5);
}
