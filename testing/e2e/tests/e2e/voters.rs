//! Gates and managers that are added, removed, and restored while the cluster runs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use hyperscale_testkit::{
    Ended, Process, Target, WITHIN, World, free_addresses, get_json, is_whole, read_json, try_http,
    until,
};
use rustix::process::Signal;
use serde_json::Value;

/// Gates `g0`, `g1`, ..., managers `m0`, `m1`, ... of one datacenter, and a worker. Each name has
/// its address and its data directory.
struct Cluster<'a> {
    world: &'a World,
    certificates: PathBuf,
    addresses: BTreeMap<String, String>,
    apis: BTreeMap<String, String>,
    running: BTreeMap<String, Process>,
}

impl<'a> Cluster<'a> {
    fn new(world: &'a World) -> Self {
        let names = |kind| (0..5).map(move |index| format!("{kind}{index}"));
        let mut free = free_addresses(15).into_iter();
        let addresses = names('g').chain(names('m')).zip(&mut free).collect();
        let apis = names('g').zip(free).collect();
        let certificates = world.certificates("local");
        Self { world, certificates, addresses, apis, running: BTreeMap::new() }
    }

    /// Three gates, a manager, and the worker, ready for jobs.
    fn of_three(world: &'a World, flags: &str) -> Self {
        let mut cluster = Self::new(world);
        cluster.start("m0", "");
        cluster.start("worker", "");
        for gate in ["g0", "g1", "g2"] {
            cluster.start(gate, &format!("--gates {} {flags}", cluster.list("g0 g1 g2")));
        }
        cluster.until_active("g0 g1 g2");
        cluster
    }

    fn list(&self, names: &str) -> String {
        names.split(' ').map(|name| self.addresses[name].as_str()).collect::<Vec<_>>().join(",")
    }

    fn start(&mut self, name: &str, flags: &str) {
        let join = format!("--join {}", self.list("m0 m1 m2 m3 m4"));
        let stored = || format!("--listen {} --data-dir {name}", self.addresses[name]);
        let role = match &name[..1] {
            "g" => {
                let api = &self.apis[name];
                format!("gate {} {join} --api {api} --api-rate 10000 --api-burst 10000", stored())
            }
            "m" => format!("manager {}", stored()),
            _ => format!("worker {join} --cores 1"),
        };
        let certificates = self.certificates.display();
        let line = format!("{role} --name {name} --log info --certs {certificates} {flags}");
        self.running.insert(name.to_owned(), self.world.start(line.split_whitespace()));
    }

    fn kill(&mut self, names: &str) {
        names.split(' ').for_each(|name| self.running.remove(name).unwrap().kill());
    }

    /// Starts a command against the first of these gates that responds.
    fn command(&self, gates: &str, line: &str) -> Process {
        let apis: Vec<&str> = gates.split(' ').map(|gate| self.apis[gate].as_str()).collect();
        self.world.start(line.split(' ').chain(["--gate", &apis.join(",")]))
    }

    fn run(&self, gates: &str, line: &str) -> Ended {
        self.command(gates, line).end(2 * WITHIN)
    }

    #[track_caller]
    fn expect_output(&self, gate: &str, line: &str, words: &str) {
        let ended = self.run(gate, line);
        ended.expect(0);
        assert!(ended.stdout.contains(words), "{ended}");
    }

    fn view(&self, gate: &str) -> Option<Value> {
        get_json(&self.apis[gate], "/api/v1/cluster")
    }

    /// Waits until these gates, and no others, vote and are active, and a job can be placed.
    #[track_caller]
    fn until_active(&self, gates: &str) {
        let wanted: BTreeSet<&str> = gates.split(' ').collect();
        for gate in &wanted {
            until(&format!("{gate} sees {gates} active"), WITHIN, || {
                let view = self.view(gate)?;
                let voters = view["gates"].as_array()?.iter().filter(|it| it["votes"] == true);
                let is_active = voters.clone().all(|it| it["has_session"] == true);
                let names: BTreeSet<&str> = voters.filter_map(|it| it["name"].as_str()).collect();
                let has_cores = view["datacenters"][0]["cores"] == 1;
                (is_active && names == wanted && has_cores).then_some(())
            });
        }
    }

    #[track_caller]
    fn until_known(&self, gate: &str, names: &str) {
        until(&format!("{gate} knows {names}"), WITHIN, || {
            let view = self.view(gate)?;
            let known = view["names"].as_object()?;
            names.split(' ').all(|name| known.values().any(|it| it == name)).then_some(())
        });
    }

    /// Runs a short job, and returns its ID.
    #[track_caller]
    fn job(&self, gate: &str, target: &Target) -> String {
        write_test(self.world, target, "{ vus: 1, iterations: 3 }");
        self.run(gate, "submit shop.yaml --watch --out json=short.json").expect(0);
        read_json(&self.world.path("short.json"))["job"].as_str().unwrap().to_owned()
    }

    #[track_caller]
    fn note(&self, gate: &str, job: &str, text: &str) {
        let (path, json) =
            (format!("/api/v1/jobs/{job}/notes"), [("content-type", "application/json")]);
        let body = format!(r#"{{"text":"{text}"}}"#);
        let (status, response) = try_http(&self.apis[gate], "POST", &path, &json, &body).unwrap();
        assert_eq!(status, 204, "{response}");
    }

    /// The runs with their results and notes. Retries while the gate responds with 503, or has not
    /// replaced the token of the one that was killed.
    #[track_caller]
    fn history(&self, gate: &str) -> Value {
        let get = |path: &str| {
            until(&format!("{gate} answers {path}"), WITHIN, || {
                let (status, body) = try_http(&self.apis[gate], "GET", path, &[], "").ok()?;
                assert!([200, 401, 503].contains(&status), "{gate} {path}: {status} {body}");
                (status == 200).then(|| serde_json::from_str::<Value>(&body).unwrap())
            })
        };
        let runs = get("/api/v1/history")["runs"].take();
        let jobs = runs.as_array().unwrap().iter().map(|run| run["job"].as_str().unwrap());
        let results: Value =
            jobs.map(|job| get(&format!("/api/v1/jobs/{job}/results?notes=true"))).collect();
        serde_json::json!({ "runs": runs, "results": results })
    }

    /// Leaves only this gate, so that its responses come from its own disk.
    #[track_caller]
    fn keep_only(&mut self, gate: &str, others: &str) {
        self.expect_output(
            gate,
            &format!("cluster resize --gates 1 --keep {gate}"),
            "voting gates: 1",
        );
        self.kill(others);
        self.until_active(gate);
    }
}

fn write_test(world: &World, target: &Target, load: &str) {
    let (url, steps) = (target.url(""), "steps: [ { get: / } ]");
    world.write(
        "shop.yaml",
        format!("name: shop\ntarget: {url}\nworkflows:\n  main:\n    load: {load}\n    {steps}\n"),
    );
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to.join(entry.file_name()));
        } else {
            std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

#[test]
fn gates_and_managers_go_from_one_to_five_and_back_under_load() {
    let world = World::new();
    let target = world.target();
    let mut cluster = Cluster::new(&world);
    ["m0", "g0", "worker"].into_iter().for_each(|name| cluster.start(name, ""));
    cluster.until_active("g0");
    let earlier = cluster.job("g0", &target);
    cluster.note("g0", &earlier, "before the others came");
    let before = target.counted().requests;
    write_test(&world, &target, "{ rate: 50/s, duration: 25s, max_vus: 50 }");
    let job = cluster.command("g0 g4", "submit shop.yaml --watch --out json=summary.json");
    target.until_counted(before + 50);

    // By hand: a new node needs one address.
    for index in 1..3 {
        cluster.start(
            &format!("g{index}"),
            &format!("--start-as spare --gates {}", cluster.list("g0")),
        );
        cluster.start(
            &format!("m{index}"),
            &format!("--start-as spare --peers {}", cluster.list("m0")),
        );
    }
    cluster.until_known("g0", "g1 g2 m1 m2");
    cluster.expect_output("g0", "cluster add g1 g2", "voting gates: 3");
    cluster.expect_output("g0", "cluster add m1 m2", "voting managers of local: 3");
    // As a chart does: first the number, then nodes that list all five.
    cluster.expect_output("g1", "cluster resize --gates 5 --no-wait", "voting gates: 5 once");
    cluster.expect_output(
        "g1",
        "cluster resize --managers 5 --datacenter local --no-wait",
        "5 once",
    );
    for index in 3..5 {
        cluster.start(&format!("g{index}"), &format!("--gates {}", cluster.list("g0 g1 g2 g3 g4")));
        cluster.start(&format!("m{index}"), &format!("--peers {}", cluster.list("m0 m1 m2 m3 m4")));
    }
    cluster.expect_output("g1", "cluster resize --gates 5", "voting gates: 5");
    cluster.expect_output("g1", "cluster resize --managers 5 --datacenter local", "local: 5");
    cluster.until_active("g0 g1 g2 g3 g4");
    let metrics = try_http(&cluster.apis["g4"], "GET", "/metrics", &[], "").unwrap().1;
    assert!(metrics.contains("hyperscale_gate_ledger_members{kind=\"voter\"} 5"), "{metrics}");

    // Remove the job's first owner and the first leader.
    cluster.expect_output("g4", "cluster resize --gates 3 --keep g2,g3,g4", "voting gates: 3");
    cluster.expect_output(
        "g4",
        "cluster resize --managers 3 --datacenter local --keep m2,m3,m4",
        "local: 3",
    );
    cluster.kill("g0 g1 m0 m1");
    cluster.until_known("g4", "m4");
    cluster.expect_output(
        "g4",
        "cluster resize --managers 1 --datacenter local --keep m4",
        "local: 1",
    );
    cluster.kill("m2 m3");
    cluster.keep_only("g4", "g2 g3");

    job.end(2 * WITHIN).expect(0);
    is_whole(&world, target.counted().requests - before);
    // The lists of five are ignored once there is a ledger.
    cluster.kill("g4 m4");
    cluster.start("g4", &format!("--gates {}", cluster.list("g0 g1 g2 g3 g4")));
    cluster.start("m4", &format!("--peers {}", cluster.list("m0 m1 m2 m3 m4")));
    cluster.until_active("g4");
    cluster.job("g4", &target);
    let history = cluster.history("g4");
    assert_eq!(history["runs"].as_array().unwrap().len(), 3, "{history:#}");
    assert!(history.to_string().contains("before the others came"), "{history:#}");
}

#[test]
fn two_commands_that_add_gates_at_once_both_get_theirs() {
    let world = World::new();
    let mut cluster = Cluster::new(&world);
    ["m0", "g0", "worker"].into_iter().for_each(|name| cluster.start(name, ""));
    cluster.until_active("g0");
    let spare = format!("--start-as spare --gates {}", cluster.list("g0"));
    ["g1", "g2"].into_iter().for_each(|name| cluster.start(name, &spare));
    until("`nodes` names the spares", WITHIN, || {
        (cluster.run("g0", "nodes").stdout.matches("(spare)").count() == 2).then_some(())
    });
    cluster.until_known("g0", "g1 g2");

    let adds = ["g1", "g2"].map(|name| cluster.command("g0", &format!("cluster add {name}")));

    adds.into_iter().for_each(|add| add.end(2 * WITHIN).expect(0));
    cluster.until_active("g0 g1 g2");
    cluster.expect_output("g0", "cluster drain worker", "worker has left");
}

#[test]
fn a_gate_that_was_away_or_has_a_new_disk_has_the_history_of_the_others() {
    let world = World::new();
    let target = world.target();
    let mut cluster = Cluster::of_three(&world, "--retention 2s");
    let flags = format!("--gates {} --retention 2s", cluster.list("g0 g1 g2"));
    let first = cluster.job("g0", &target);
    cluster.run("g0", &format!("baseline {first}")).expect(0);

    cluster.kill("g2");
    cluster.until_known("g0", "g1");
    let second = cluster.job("g0", &target);
    cluster.note("g1", &second, "while one was away");
    cluster.run("g1", &format!("baseline {second}")).expect(0);
    until("the ledger has forgotten both jobs", WITHIN, || {
        get_json(&cluster.apis["g0"], "/api/v1/jobs")?.as_array()?.is_empty().then_some(())
    });
    let history = cluster.history("g0");
    assert_eq!(history["runs"].as_array().unwrap().len(), 2, "{history:#}");
    assert!(history.to_string().contains("while one was away"), "{history:#}");
    cluster.start("g2", &flags);
    assert_eq!(cluster.history("g2"), history);

    cluster.until_active("g0 g1 g2");
    let lost = cluster.view("g1").unwrap()["gate"].take();
    cluster.kill("g1");
    std::fs::remove_dir_all(world.path("g1")).unwrap();
    cluster.start("g1", &flags);
    assert_eq!(cluster.history("g1"), history);
    let lost = lost.as_str().unwrap();
    cluster.until_known("g0", "g1");
    cluster.run("g0", "cluster remove g1").refuses(104, &["running spare", lost]);
    cluster.run("g0", &format!("cluster remove {lost}")).expect(0);
    cluster.until_active("g0 g1 g2");
    cluster.keep_only("g1", "g0 g2");
    assert_eq!(cluster.history("g1"), history);
    let compared = cluster.run("g1", "submit shop.yaml --watch --baseline --tolerance 900%");
    // Without a baseline, it would pass.
    compared.expect(115);
    assert!(compared.stdout.contains("too few requests to compare"), "{compared}");
}

#[test]
fn a_backup_of_a_running_cluster_is_restored_to_all_gates_of_another() {
    let world = World::new();
    let target = world.target();
    let mut old = Cluster::new(&world);
    ["m0", "g0", "worker"].into_iter().for_each(|name| old.start(name, "--voters fixed"));
    old.until_active("g0");
    let job = old.job("g0", &target);
    old.note("g0", &job, "worth keeping");
    old.run("g0", &format!("baseline {job}")).expect(0);
    old.run("g0", "cluster resize --gates 3").refuses(112, &["--voters fixed"]);
    let history = old.history("g0");
    old.expect_output("g0", "cluster backup all.jsonl", "wrote 1 run");
    let backup = std::fs::read_to_string(world.path("all.jsonl")).unwrap();

    let other = World::new();
    let mut new = Cluster::of_three(&other, "--history forever");
    other.write("all.jsonl", format!("\u{feff}{}\r\n", backup.replace('\n', "\r\n")));
    other.write("all.gz", b"\x1f\x8b\x08");
    new.run("g0", "cluster restore all.gz").refuses(113, &["all.gz", "unpack it"]);
    other.write("cut.jsonl", &backup[..backup.len() - 20]);
    new.run("g0", "cluster restore cut.jsonl").refuses(113, &["cut.jsonl", "line 2 is damaged"]);
    new.expect_output("g0", "cluster restore all.jsonl", "restored 1 run;");

    assert_eq!(new.history("g1"), history);
    new.expect_output(
        "g0",
        "cluster restore all.jsonl",
        "restored 0 runs; the cluster had 1 already",
    );
    new.keep_only("g2", "g0 g1");
    assert_eq!(new.history("g2"), history);
    other.write("1.jsonl", include_bytes!("../../../../crates/cli/tests/golden/backup-1.jsonl"));
    new.expect_output("g2", "cluster restore 1.jsonl", "restored 1 run;");
    let both = new.history("g2");
    let golden = &both["runs"][1];
    assert_eq!(
        (&golden["requests"], &golden["is_baseline"]),
        (&3.into(), &true.into()),
        "{golden}"
    );
    assert!(both["results"][1].to_string().contains("a note of format 1"), "{both:#}");
}

#[test]
fn a_gate_that_starts_from_an_old_copy_of_its_directory_refuses_to_take_part() {
    let world = World::new();
    let target = world.target();
    let mut cluster = Cluster::of_three(&world, "");
    let flags = format!("--gates {}", cluster.list("g0 g1 g2"));
    cluster.running["g2"].signal(Signal::STOP);
    copy(&world.path("g2"), &world.path("copy"));
    cluster.running["g2"].signal(Signal::CONT);
    cluster.job("g2", &target);
    // An entry that is committed while g1 is down must be on g2's disk.
    cluster.kill("g1");
    cluster.job("g2", &target);
    cluster.start("g1", &flags);
    cluster.until_active("g0 g1 g2");

    cluster.kill("g2");
    std::fs::remove_dir_all(world.path("g2")).unwrap();
    std::fs::rename(world.path("copy"), world.path("g2")).unwrap();
    cluster.start("g2", &flags);

    let refused = cluster.running.remove("g2").unwrap().end(WITHIN);
    refused.expect(113);
    assert!(refused.stderr.contains("the data directory is an old copy"), "{refused}");
    cluster.job("g0", &target);
}
