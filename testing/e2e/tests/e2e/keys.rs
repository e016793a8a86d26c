//! Rotation of the gossip key, in files and on running nodes.

use hyperscale_testkit::{
    Ended, Process, WITHIN, World, free_addresses, get_json, http, is_whole, now, until,
};
use serde_json::Value;

use crate::playground::submission;

/// Gossip peers of each node. The groups are three gates, and a manager with two workers.
const PEERS: u64 = 2;

/// A node with certificates of its own, in a directory of its name.
struct Node {
    name: &'static str,
    process: Process,
    /// The address of its metrics.
    metrics: String,
}

impl Node {
    #[track_caller]
    fn metric(&self, sample: &str) -> u64 {
        let (status, text) = http(&self.metrics, "GET", "/metrics", &[], "");
        assert_eq!(status, 200, "{text}");
        let value = text.lines().find_map(|line| line.strip_prefix(sample)?.strip_prefix(' '));
        value.unwrap_or_else(|| panic!("no {sample} in\n{text}")).parse().unwrap()
    }

    /// The ID of the key in a slot, or 0 if the slot is empty.
    #[track_caller]
    fn key(&self, slot: &str) -> u64 {
        self.metric(&format!("hyperscale_gossip_key{{key=\"{slot}\"}}"))
    }

    /// The number of datagrams decrypted with the key in a slot.
    #[track_caller]
    fn opened(&self, slot: &str) -> u64 {
        self.metric(&format!("hyperscale_gossip_datagrams_opened_total{{key=\"{slot}\"}}"))
    }

    /// The number of datagrams with an unknown key.
    #[track_caller]
    fn unknown(&self) -> u64 {
        self.metric("hyperscale_datagrams_total{outcome=\"unknown_key\"}")
    }

    /// The number of membership changes of this kind.
    #[track_caller]
    fn members(&self, change: &str) -> u64 {
        self.metric(&format!("hyperscale_members_total{{change=\"{change}\"}}"))
    }

    #[track_caller]
    fn until(&self, what: &str, mut is_so: impl FnMut(&Self) -> bool) {
        let what = format!("{}: {what}\n{}", self.name, self.process.stderr.text());
        until(&what, WITHIN, || is_so(self).then_some(()));
    }
}

struct Layout {
    gates: Vec<String>,
    manager: String,
}

impl Layout {
    #[track_caller]
    fn gate(&self, world: &World, index: usize) -> Node {
        let name = ["gate-0", "gate-1", "gate-2"][index];
        let others = self.gates.iter().enumerate().filter(|(other, _)| *other != index);
        let others: Vec<&str> = others.map(|(_, address)| address.as_str()).collect();
        let (others, data) = (others.join(","), format!("{name}-data"));
        let words = ["gate", "--listen", &self.gates[index], "--gates", &others, "--join"];
        let more = [&self.manager, "--api", "127.0.0.1:0", "--api-rate", "10000"];
        let last = ["--api-burst", "10000", "--data-dir", &data];
        start(world, name, &[&words[..], &more, &last].concat(), "API on http://")
    }

    #[track_caller]
    fn manager(&self, world: &World) -> Node {
        let words = ["manager", "--listen", &self.manager, "--data-dir", "manager-data"];
        start(world, "manager", &[&words[..], &METRICS].concat(), METRICS_ANNOUNCEMENT)
    }

    #[track_caller]
    fn worker(&self, world: &World, name: &'static str) -> Node {
        let words = ["worker", "--join", &self.manager, "--cores", "1"];
        start(world, name, &[&words[..], &METRICS].concat(), METRICS_ANNOUNCEMENT)
    }
}

const METRICS: [&str; 2] = ["--metrics", "127.0.0.1:0"];
const METRICS_ANNOUNCEMENT: &str = "metrics on http://";

#[track_caller]
fn start(world: &World, name: &'static str, words: &[&str], announced: &str) -> Node {
    let process = world.start(words.iter().chain(&["--log", "info", "--certs", name]));
    let address = process.announced(announced);
    let metrics = address.split('/').next().unwrap_or_default().to_owned();
    Node { name, process, metrics }
}

/// Makes an authority, `ca`, and certificates of nodes by their names.
#[track_caller]
fn certificates(world: &World, names: &[&str]) {
    world.run(["cert", "init", "--out", "ca"]).expect(0);
    for name in names {
        certificate(world, name);
    }
}

#[track_caller]
fn certificate(world: &World, name: &str) {
    let role = name.split('-').next().unwrap();
    world.run(["cert", "node", "--ca", "ca", "--out", name, "--roles", role]).expect(0);
}

#[track_caller]
fn keys(world: &World, step: &str, directories: &[&str]) -> Ended {
    world.run(["cluster", "keys", step].iter().chain(directories))
}

/// The IDs of a directory's current, next, and previous key, as metrics show them.
#[track_caller]
fn listed(world: &World, directory: &str) -> [Option<u64>; 3] {
    let list = keys(world, "list", &[directory, "--output", "json"]);
    list.expect(0);
    let list: Value = serde_json::from_str(&list.stdout).unwrap();
    assert_eq!(list[0]["directory"], directory, "{list:#}");
    ["current", "next", "previous"].map(|slot| list[0][slot]["number"].as_u64())
}

#[test]
fn sec_03_the_gossip_key_is_rotated_on_running_nodes() {
    let world = World::new().on_all_cores();
    let target = world.target();
    let names = ["gate-0", "gate-1", "gate-2", "manager", "worker-0", "worker-1"];
    certificates(&world, &names);
    certificate(&world, "worker-late"); // It misses the whole rotation.
    let all: Vec<&str> = ["ca"].into_iter().chain(names).collect();
    let mut addresses = free_addresses(4);
    let layout = Layout { manager: addresses.remove(3), gates: addresses };
    let mut nodes: Vec<Node> = (0..3).map(|index| layout.gate(&world, index)).collect();
    nodes.push(layout.manager(&world));
    nodes.extend(["worker-0", "worker-1"].map(|name| layout.worker(&world, name)));
    for node in &nodes {
        node.until("it hears of all others", |node| node.members("alive") >= PEERS);
    }
    for gate in &nodes[..3] {
        until("all gates and cores", WITHIN, || {
            let cluster = get_json(&gate.metrics, "/api/v1/cluster")?;
            let gates = cluster["gates"].as_array()?.iter();
            let ready = gates.filter(|gate| gate["has_session"] == true).count();
            (ready == 3 && cluster["datacenters"][0]["free_cores"] == 2).then_some(())
        });
    }
    let [Some(old), None, None] = listed(&world, "ca") else { panic!("ca has one key") };
    let seconds = 45;
    let text = format!(
        "target: {}\nworkflows: {{ main: {{ load: {{ rate: 100/s, duration: {seconds}s, max_vus: \
         100 }}, steps: [ {{ get: / }} ] }} }}\n",
        target.url("")
    );
    let file = world.write("test.yaml", text);
    let gates: Vec<&str> = nodes[..3].iter().map(|gate| gate.metrics.as_str()).collect();
    let gates = gates.join(",");
    let mut job = world.start(submission(&file, &gates));
    target.until_counted(100);
    let began = now();

    keys(&world, "next", &all).expect(0);
    let [Some(current), Some(new), None] = listed(&world, "ca") else {
        panic!("ca has a next key")
    };
    assert_eq!(current, old);
    for node in &nodes {
        node.until("it knows the next key", |node| node.key("next") == new);
    }
    // A gate and the manager switch first. Nodes that have not switched must still understand them.
    keys(&world, "use", &["gate-0", "manager"]).expect(0);
    for (index, node) in nodes.iter().enumerate() {
        let (what, key) = match index {
            0 | 3 => ("it hears those that use the old key still", "previous"),
            _ => ("it hears those that use the new key already", "next"),
        };
        node.until(what, |node| node.opened(key) > 0);
    }
    keys(&world, "use", &all).expect(0);
    for node in &nodes {
        node.until("it uses the new key, and knows the old one", |node| {
            [node.key("current"), node.key("previous")] == [new, old]
        });
    }
    keys(&world, "drop", &all).expect(0);
    for node in &nodes {
        node.until("it has forgotten the old key", |node| node.key("previous") == 0);
    }
    let opened_before: Vec<u64> = nodes.iter().map(|node| node.opened("current")).collect();
    for (node, opened_before) in nodes.iter().zip(opened_before) {
        node.until("it hears others", |node| node.opened("current") > opened_before + PEERS);
    }

    println!("three steps took {:?}", began.elapsed());
    assert!(job.is_running(), "the steps took longer than the job of {seconds} s");
    for node in &nodes {
        // On a busy machine, a node may be suspected, but it refutes that in time.
        let changes = ["alive", "dead"].map(|change| node.members(change));
        let log = node.process.stderr.text();
        assert_eq!(changes[1], 0, "{}: a member was missed\n{log}", node.name);
        assert!(changes[0] >= PEERS, "{}: a member was never heard\n{log}", node.name);
        assert_eq!(node.unknown(), 0, "{}: a key was missing\n{log}", node.name);
    }
    job.end(2 * WITHIN).expect(0);
    is_whole(&world, target.counted().requests);

    // Nodes that start afterwards can join: an existing one, and a new one.
    nodes[1].process.kill();
    nodes[1] = layout.gate(&world, 1);
    certificate(&world, "worker-2");
    nodes.push(layout.worker(&world, "worker-2"));
    for node in [&nodes[1], &nodes[6]] {
        node.until("it hears of others", |node| node.members("alive") >= PEERS);
        assert_eq!([node.key("current"), node.unknown()], [new, 0]);
    }

    // A node that missed the rotation cannot join the gossip, and the others log why.
    let mut late = layout.worker(&world, "worker-late");
    let manager = &nodes[3];
    assert_eq!(late.key("current"), old);
    manager.until("it counts datagrams of an old key", |node| node.unknown() > 0);
    let message = manager.process.stderr.wait_for("unknown gossip key", &manager.process.stdout);
    assert!(message.contains(&format!("{old:08x}")), "the key is not named: {message}");
    assert_eq!(late.members("alive"), 0);
    // It joins without a restart once it gets the key. A partly written key is ignored.
    world.write("worker-late/gossip.key", "0123");
    let message = late.process.stderr.wait_for("invalid gossip keys ignored", &late.process.stdout);
    assert!(message.contains("64 hexadecimal digits"), "what is expected is not said: {message}");
    assert!(late.process.is_running());
    assert_eq!(late.key("current"), old);
    std::fs::copy(world.path("ca/gossip.key"), world.path("worker-late/gossip.key")).unwrap();
    late.until("it uses the new key", |node| node.key("current") == new);
    late.until("it hears of others", |node| node.members("alive") >= PEERS);
}

#[test]
fn sec_03_steps_out_of_order_are_refused_and_say_where() {
    let world = World::new().on_all_cores();
    certificates(&world, &["gate-0", "worker-0"]);
    let all = ["ca", "gate-0", "worker-0"];
    let is = |held: &[Option<u64>; 3]| all.map(|directory| listed(&world, directory) == *held);
    let first @ [Some(old), None, None] = listed(&world, "ca") else { panic!("ca has one key") };
    assert_eq!(is(&first), [true; 3], "`cert` hands the key on");

    keys(&world, "use", &all).refuses(104, &["ca has no next key"]);
    keys(&world, "drop", &all).refuses(104, &["no previous key", "worker-0"]);
    keys(&world, "list", &[]).refuses(104, &["<DIR>"]);
    let missing = keys(&world, "next", &["ca", "gate-0", "nowhere"]);
    missing.refuses(104, &["nowhere does not contain gossip.key", "hyperscale cert"]);
    assert_eq!(is(&first), [true; 3], "a step that was refused changed something");

    let next = keys(&world, "next", &["ca", "gate-0"]);
    next.expect(0);
    assert!(next.stdout.contains("gossip_key{key=\"next\"}"), "what to look at: {next}");
    let second @ [_, Some(new), None] = listed(&world, "ca") else { panic!("ca has a next key") };
    keys(&world, "use", &all).refuses(104, &["worker-0 has no next key"]);
    keys(&world, "next", &all).refuses(104, &["ca already has the next key", "--force"]);
    assert_eq!(is(&second), [true, true, false]);
    keys(&world, "next", &["--force", "ca", "gate-0", "worker-0"]).expect(0);
    let third @ [_, Some(another), None] = listed(&world, "ca") else {
        panic!("ca has a next key")
    };
    assert_ne!(new, another);
    assert_eq!(is(&third), [true; 3]);
    // A node that is added during the rotation gets all keys.
    certificate(&world, "worker-1");
    assert_eq!(listed(&world, "worker-1"), third);

    keys(&world, "use", &["gate-0"]).expect(0);
    keys(&world, "drop", &all).refuses(104, &["ca", "gate-0", "missed"]);
    keys(&world, "next", &["--force", "ca", "worker-0"]).expect(0);
    keys(&world, "use", &all).refuses(104, &["ca changes from", "gate-0 from"]);
    std::fs::copy(world.path("worker-1/gossip.key.next"), world.path("ca/gossip.key.next"))
        .unwrap();
    std::fs::copy(world.path("ca/gossip.key.next"), world.path("worker-0/gossip.key.next"))
        .unwrap();
    keys(&world, "use", &all).expect(0);
    assert_eq!(is(&[Some(another), None, Some(old)]), [true; 3]);
    keys(&world, "next", &all).refuses(104, &["still has", "`drop`"]);
    keys(&world, "use", &all).refuses(104, &["already", "no next key"]);
    keys(&world, "drop", &all).expect(0);
    assert_eq!(is(&[Some(another), None, None]), [true; 3]);

    // A damaged key file is named, both by `cluster keys` and when a node starts.
    world.write("gate-0/gossip.key.next", "no key");
    let message = ["gate-0/gossip.key.next", "64 hexadecimal digits"];
    keys(&world, "next", &all).refuses(104, &message);
    let start = ["gate", "--join", "127.0.0.1:1", "--certs", "gate-0", "--api", "127.0.0.1:0"];
    world.run(start).refuses(104, &message);
    assert!(!world.path("ca/gossip.key.next").exists());
}
