//! Nodes as an orchestrator runs them: with probes, one list for all replicas, and changing
//! addresses.
//!
//! A hosts file that only these nodes see replaces DNS. It stays outdated until a test rewrites it.

mod certificates;
mod service;

use std::collections::BTreeMap;
use std::path::PathBuf;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{
    Process, WITHIN, World, free_addresses, get_json, http, now, read_json, record_time, sums_up,
    try_http, until,
};
use rustix::process::Signal;
use serde_json::json;

use self::service::Service;

const WITH_OWN_HOSTS: &str = "exec unshare --map-root-user --mount sh -c 'mount --bind hosts \
    /etc/hosts && mount --bind nsswitch.conf /etc/nsswitch.conf && exec \"$0\" \"$@\"' \"$0\" \"$@\"";

struct Pod {
    process: Process,
    health: String,
}

impl Pod {
    #[track_caller]
    fn new(process: Process) -> Self {
        let health = process.announced("probes on http://").replace("/readyz", "");
        Self { process, health }
    }

    fn probe(&self, path: &str) -> (u16, String) {
        http(&self.health, "GET", path, &[], "")
    }

    #[track_caller]
    fn until_probe_contains(&self, words: &str) {
        let limit = now() + WITHIN / 2;
        until(words, WITHIN, || {
            let (_, text) = self.probe("/readyz");
            assert!(now() < limit, "not `{words}`, but {text}{}", self.process.stderr.text());
            text.contains(words).then_some(())
        });
    }

    #[track_caller]
    fn until_ready(&self) {
        self.until_probe_contains("ready\n");
    }

    #[track_caller]
    fn stop(self) {
        self.process.signal(Signal::TERM);
        self.process.end(WITHIN).expect(0);
    }
}

/// Each start of a node uses a new address.
struct Cluster<'a> {
    world: &'a World,
    certificates: PathBuf,
    /// The port of all nodes.
    port: String,
    /// The API address of each gate, which survives restarts.
    apis: Vec<String>,
    hosts: BTreeMap<String, String>,
    starts: u8,
    /// A token for all gates, which then have no local ones.
    shared_token: Option<&'a str>,
}

impl<'a> Cluster<'a> {
    fn new(world: &'a World) -> Self {
        world.write("hosts", "");
        world.write("nsswitch.conf", "hosts: files\n");
        let port = free_addresses(1)[0].replace("127.0.0.1:", "");
        let (certificates, apis) = (world.certificates("local"), free_addresses(3));
        Self {
            world,
            certificates,
            port,
            apis,
            hosts: BTreeMap::new(),
            starts: 1,
            shared_token: None,
        }
    }

    /// Lets names resolve to the current addresses.
    fn publish(&self) {
        let lines = self.hosts.iter().map(|(name, ip)| format!("{ip} {name}.test\n"));
        self.world.write("hosts", lines.collect::<String>());
    }

    fn all(&self, role: &str) -> String {
        [0, 1, 2].map(|index| format!("{role}-{index}.test:{}", self.port)).join(",")
    }

    #[track_caller]
    fn start_with(&mut self, role: &str, index: usize, more: &[&str]) -> Pod {
        self.starts += 1;
        let (name, ip) = (format!("{role}-{index}"), format!("127.0.0.{}", self.starts));
        let mut command = self.world.shell(WITH_OWN_HOSTS);
        command.args([role, "--health", "127.0.0.1:0", "--log", "info", "--data-dir", &name]);
        command.args(["--listen", &format!("{ip}:{}", self.port), "--certs"]);
        command.arg(&self.certificates).args(more);
        if let Some(token) = self.shared_token.filter(|_| role == "gate") {
            command.env("HYPERSCALE_TOKENS", format!("ops:admin:{token}"));
        }
        self.hosts.insert(name, ip);
        Pod::new(Process::start(&mut command))
    }

    #[track_caller]
    fn start(&mut self, role: &str, index: usize) -> Pod {
        let (gates, managers) = (self.all("gate"), self.all("manager"));
        let api = self.apis[index % 3].clone();
        let more: &[&str] = match role {
            "gate" => {
                &["--gates", &gates, "--join", &managers, "--api", &api, "--api-rate", "1000"]
            }
            "manager" => &["--peers", &managers, "--metrics", "127.0.0.1:0"],
            _ => &["--join", &managers, "--cores", "1"],
        };
        self.start_with(role, index, more)
    }

    #[track_caller]
    fn replicas(&mut self, role: &str, count: usize) -> Vec<Pod> {
        (0..count).map(|index| self.start(role, index)).collect()
    }

    /// Restarts one after the other, each as soon as the one before is ready.
    #[track_caller]
    fn roll(&mut self, role: &str, pods: &mut Vec<Pod>, mut when_ready: impl FnMut(&Pod)) {
        for index in (0..pods.len()).rev() {
            pods.remove(index).stop();
            let pod = self.start(role, index);
            let started = now();
            pod.until_ready();
            let took = started.elapsed();
            when_ready(&pod);
            record_time("pod.ready_at_new_address", took);
            pods.insert(index, pod);
        }
    }
}

/// The value of a metric of a node with `--metrics`.
#[track_caller]
fn metric(pod: &Pod, name: &str) -> u64 {
    let address = pod.process.announced("metrics on http://").replace("/metrics", "");
    let (_, text) = http(&address, "GET", "/metrics", &[], "");
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {name} in {text}")).parse().unwrap()
}

#[needs("namespace:mount", "system:linux")]
#[test]
fn rolling_restarts_at_new_addresses_cost_no_load_and_no_watcher() {
    let world = World::new().on_all_cores();
    let target = world.target();
    // A client behind the service cannot know which gate it reaches.
    let token = "made-up-token-of-all-gates";
    let get = |api: &str, path: &str| -> Option<serde_json::Value> {
        let bearer = format!("Bearer {token}");
        let (status, body) = try_http(api, "GET", path, &[("authorization", &bearer)], "").ok()?;
        serde_json::from_str(&body).ok().filter(|_| status == 200)
    };
    let mut cluster = Cluster { shared_token: Some(token), ..Cluster::new(&world) };
    let (mut managers, mut gates) = (cluster.replicas("manager", 3), cluster.replicas("gate", 3));
    let workers = cluster.replicas("worker", 2);
    cluster.publish();
    managers.iter().chain(&gates).chain(&workers).for_each(Pod::until_ready);
    let service = Service::start(cluster.apis.clone());
    for api in &cluster.apis {
        until("the cores of both workers", WITHIN, || {
            (get(api, "/api/v1/datacenters")?[0]["free_cores"] == 2).then_some(())
        });
    }
    let text = format!(
        "target: {}\nworkflows:\n  main:\n    load: {{ rate: 100/s, duration: 10m, max_vus: 1000 }}\n    \
         cores: 2\n    steps: [ {{ get: / }} ]\n",
        target.url("")
    );
    world.write("test.yaml", text);
    let submit = "submit test.yaml --watch --out json=summary.json --gate".split(' ');
    let submit = world.start(submit.chain([service.address.as_str(), "--api-token", token]));
    target.until_counted(50);
    let jobs = get(&cluster.apis[0], "/api/v1/jobs").unwrap();
    let (job, list) = (jobs[0]["job"].as_str().unwrap(), cluster.apis.join(","));
    let watch = world.start(["watch", job, "--gate", &list, "--api-token", token]);
    target.until_counted(100);

    cluster.roll("manager", &mut managers, |manager| {
        let linked =
            |role| metric(manager, &format!("hyperscale_link_peers_linked{{role=\"{role}\"}}"));
        assert_eq!(["gate", "manager", "worker"].map(linked), [3, 2, 2], "ready before its links");
    });
    cluster.roll("gate", &mut gates, |_| {});
    // New workers know nothing but names.
    cluster.publish();
    let mut successors = Vec::new();
    for (old, index) in workers.into_iter().zip(2..) {
        successors.push(cluster.start("worker", index));
        successors[index - 2].until_ready();
        old.stop();
    }
    target.until_counted(target.counted().requests + 100);
    world.run(["cancel", job, "--gate", &list, "--api-token", token]).expect(0);

    let ended = [submit.end(WITHIN), watch.end(WITHIN)];
    ended.iter().for_each(|ended| ended.expect(105));
    assert!(service.refusals() > 0, "the watcher never met a proxy without a gate");
    let summary = read_json(&world.path("summary.json"));
    sums_up(&summary);
    assert_eq!(summary["totals"]["requests"], target.counted().requests, "{summary:#}");
    let account = &summary["account"][0];
    let causes = account["causes"].as_array().unwrap();
    assert!(causes.iter().all(|cause| cause["side"] != "cluster"), "{account:#}");
    assert_eq!((&account["repeated"], &summary["gaps"]), (&json!(0), &json!([])), "{summary:#}");
}

#[needs("namespace:mount", "system:linux")]
#[test]
fn probes_follow_the_quorum_and_managers_that_all_move_are_found_by_name() {
    let world = World::new();
    let mut cluster = Cluster::new(&world);
    let (worker, first) = (cluster.start("worker", 0), cluster.start("manager", 0));
    first.until_probe_contains("the manager has not found its own address");
    worker.until_probe_contains("the worker is not registered");
    assert_eq!((first.probe("/readyz").0, first.probe("/livez").0), (503, 200));
    assert_eq!(first.probe("/metrics").0, 404);
    let (second, third) = (cluster.start("manager", 1), cluster.start("manager", 2));
    cluster.publish();
    [&first, &second, &third, &worker].into_iter().for_each(Pod::until_ready);
    let gauges = ["hyperscale_node_ready", "hyperscale_node_quorum{role=\"manager\"}"];
    assert_eq!(gauges.map(|name| metric(&first, name)), [1, 1]);

    drop((second, third));
    first.until_probe_contains("the manager reaches 1 of 3 voters");
    assert_eq!(gauges.map(|name| metric(&first, name)), [0, 0]);
    drop(first);
    worker.until_probe_contains("the worker is not registered");
    let links = || worker.process.stderr.text().matches("link up").count();
    let (before, managers) = (links(), cluster.replicas("manager", 3));
    cluster.publish();
    let published = now();

    until("a link to a manager", WITHIN, || (links() > before).then_some(()));
    let took = published.elapsed();
    managers.iter().chain([&worker]).for_each(Pod::until_ready);
    record_time("worker.finds_new_managers", took);
}

#[needs("namespace:mount", "system:linux")]
#[test]
fn a_list_of_one_is_a_single_voter_only_if_it_is_the_node_itself() {
    let world = World::new();
    let mut cluster = Cluster::new(&world);
    let [own, gate] = ["manager-0", "gate-0"].map(|name| format!("{name}.test:{}", cluster.port));
    let single = cluster.start_with("manager", 0, &["--peers", &own, "--advertise", &own]);
    let other = cluster.start_with("manager", 1, &["--peers", &own]);
    let api = cluster.apis[0].clone();
    let token = "ann:admin:long-enough";
    let flags =
        ["--name", "gate-0", "--gates", &gate, "--join", &gate, "--api", &api, "--token", token];
    let gate = cluster.start_with("gate", 0, &flags);

    // Without a name server, a datacenter, or a token.
    gate.until_ready();
    let probes = ["/livez", "/readyz"].map(|path| try_http(&api, "GET", path, &[], "").unwrap());
    assert_eq!(probes, [(200, "live\n".to_owned()), (200, "ready\n".to_owned())]);
    assert!(other.probe("/readyz").1.contains("has not found its own address"));
    assert!(!other.process.stderr.text().contains("ledger created"));
    drop(other);
    cluster.publish();
    single.until_ready();
}

#[needs("namespace:mount", "system:linux")]
#[test]
fn an_advertised_name_is_followed_when_it_was_outdated_at_the_start() {
    let world = World::new();
    let mut cluster = Cluster::new(&world);
    world.write("hosts", "127.0.0.250 manager-1.test\n");
    let [first, second, absent] =
        [2, 3, 200].map(|host| format!("127.0.0.{host}:{}", cluster.port));
    let name = format!("manager-1.test:{}", cluster.port);
    let seed = cluster.start_with("manager", 0, &["--peers", &format!("{second},{absent}")]);
    let flags = ["--peers", &format!("{first},{absent}"), "--advertise", &name];
    let _named = cluster.start_with("manager", 1, &flags);
    let worker = cluster.start_with(
        "worker",
        0,
        &["--join", &first, "--cores", "1", "--metrics", "127.0.0.1:0"],
    );
    let managers = || metric(&worker, "hyperscale_link_peers_linked{role=\"manager\"}");
    until("links to worker and peer", WITHIN, || {
        (seed.process.stderr.text().matches("link up").count() >= 2).then_some(())
    });

    cluster.publish();

    until("a link to the manager with the name", WITHIN, || (managers() == 2).then_some(()));
}

#[needs("system:linux")]
#[test]
fn finished_runs_are_read_through_a_list_of_gates_with_their_notes() {
    let world = World::new();
    let (target, (control, _workers)) = (world.target(), world.system(1));
    let load = "load: { vus: 1, iterations: 1 }, steps: [ { get: / } ]";
    let text = format!("target: {}\nworkflows: {{ main: {{ {load} }} }}\n", target.url(""));
    let job = world.submit(&control, &world.write("test.yaml", text));
    control.until_ended(&job);
    let note = r#"{"at_ms": 0, "text": "cache was cold"}"#;
    assert_eq!(http(&control.api, "POST", &format!("/api/v1/jobs/{job}/notes"), &[], note).0, 204);
    let gates = format!("{},{}", free_addresses(1)[0], control.api);

    let history = world.run(["history", "--gate", &gates]);
    world.run(["results", &job, "--gate", &gates, "--out", "html=report.html"]).expect(0);

    assert!(history.stdout.contains(&job), "{history}");
    assert!(std::fs::read_to_string(world.path("report.html")).unwrap().contains("cache was cold"));
}

#[needs("system:linux")]
#[test]
fn a_worker_is_not_ready_while_it_drains() {
    let world = World::new();
    let (target, control) = (world.target(), world.control());
    let worker =
        Pod::new(world.worker_with(&control, &["--cores", "1", "--health", "127.0.0.1:0"]));
    worker.until_ready();
    control.until_free(1);
    let load = "load: { rate: 20/s, duration: 10m }, steps: [ { get: / } ]";
    let text = format!("target: {}\nworkflows: {{ main: {{ {load} }} }}\n", target.url(""));
    world.submit(&control, &world.write("test.yaml", text));
    target.until_counted(1);

    worker.process.signal(Signal::TERM);

    worker.until_probe_contains("the worker is draining");
    assert_eq!((worker.probe("/readyz").0, worker.probe("/livez").0), (503, 200));
}

#[needs("system:linux")]
#[test]
fn a_process_of_all_roles_may_be_in_its_own_lists_and_says_when_its_disk_stops_it() {
    let world = World::new();
    let address = &free_addresses(1)[0];
    let name = address.replace("127.0.0.1", "localhost");
    let words = format!(
        "serve --cores 1 --listen {address} --peers {name} --gates {name} --api 127.0.0.1:0 \
         --health 127.0.0.1:0 --data-dir data"
    );
    let node = Pod::new(world.start(words.split(' ')));
    node.until_ready();
    let api = node.process.announced("API on http://").replace("/api/v1", "");
    until("the worker's core", WITHIN, || {
        (get_json(&api, "/api/v1/datacenters")?[0]["free_cores"] == 1).then_some(())
    });
    assert!(
        !node.process.stderr.text().contains("link rejected"),
        "{}",
        node.process.stderr.text()
    );

    std::fs::remove_dir(world.path("data/gate-blobs")).unwrap();
    let load = "load: { vus: 1, iterations: 1 }, steps: [ { get: / } ]";
    world.write(
        "test.yaml",
        format!("target: http://127.0.0.1:1\nworkflows: {{ a: {{ {load} }} }}"),
    );
    let _submit = world.start(["submit", "test.yaml", "--gate", &api]);

    node.process.end(WITHIN).refuses(113, &["the node has stopped: ", "gate-blobs"]);
}
