//! Cleanup after the loss of the datacenter that has run the setup.

use std::path::PathBuf;

use hyperscale_testkit::{
    Process, Recorder, WITHIN, World, free_addresses, missing, read_json, until,
};

const SHORT_LEASES: [&str; 6] =
    ["--execution-lease", "5s", "--renewal", "500ms", "--leader-lease", "1s"];

const SCRIPT: &str = "
import http from 'k6/http';

export const options = {
  ext: { hyperscale: { run: { datacenters: 'all', split: 'even' } } },
  scenarios: {
    main: { executor: 'constant-arrival-rate', rate: 10, duration: '10s', preAllocatedVUs: 10 },
  },
};

export function setup() {
  const token = Math.random().toString(36).slice(2);
  http.get(`TARGET/setup/${token}`);
  return { token, users: Array.from({ length: USERS }, (_, id) => ({ id, key: token.repeat(50) })) };
}

export default function (data) {
  const isComplete = data.users.length === USERS && (data.users.at(-1)?.id ?? -1) === USERS - 1;
  http.get(isComplete ? 'TARGET/load' : 'TARGET/incomplete');
}

export function teardown(data) {
  http.get(`TARGET/teardown/${data.token}`);
}
";

/// The settings of a datacenter with one manager, whose data directory has the datacenter's name.
struct Datacenter<'a> {
    world: &'a World,
    name: &'static str,
    address: String,
    certificates: PathBuf,
}

impl<'a> Datacenter<'a> {
    fn new(world: &'a World, name: &'static str) -> Self {
        let address = free_addresses(1).remove(0);
        Self { world, name, address, certificates: world.certificates(name) }
    }

    fn start_node(&self, words: &[&str]) -> Process {
        let mut command = self.world.command();
        command.args(words).args(SHORT_LEASES).args(["--datacenter", self.name]);
        Process::start(command.arg("--certs").arg(&self.certificates))
    }

    fn start_manager(&self) -> Process {
        let name = self.name;
        self.start_node(&["manager", "--name", name, "--listen", &self.address, "--data-dir", name])
    }

    fn start_worker(&self) -> Process {
        self.start_node(&["worker", "--join", &self.address, "--cores", "1"])
    }
}

#[test]
fn another_datacenter_runs_the_teardown_with_the_data_of_a_lost_setup() {
    lose_the_datacenter_of_the_setup(0);
}

#[test]
fn megabytes_of_data_reach_all_datacenters_and_survive_the_loss_of_their_own() {
    lose_the_datacenter_of_the_setup(10_000);
}

fn lose_the_datacenter_of_the_setup(users: usize) {
    let world = World::new();
    let target = Recorder::start();
    let datacenters = ["eu", "us"].map(|name| Datacenter::new(&world, name));
    let mut managers = datacenters.each_ref().map(Datacenter::start_manager);
    let mut workers = datacenters.each_ref().map(Datacenter::start_worker);

    let [eu, us] = &datacenters;
    let joins = ["--join", &eu.address, "--join", &us.address];
    let gate =
        eu.start_node(&[&["gate", "--api", "127.0.0.1:0", "--data-dir", "g"], &joins[..]].concat());
    let api = gate.announced("API on http://").trim_end_matches("/api/v1").to_owned();
    until("a worker in each datacenter", WITHIN, || {
        let nodes = world.run(["nodes", "--gate", &api]).stdout;
        (nodes.matches("1 of 1 cores free").count() == 2).then_some(())
    });

    world.write(
        "test.js",
        SCRIPT.replace("TARGET", &target.url).replace("USERS", &users.to_string()),
    );
    let client =
        world.start(["submit", "test.js", "--watch", "--gate", &api, "--out=json=out.json"]);
    target.until_count("/load", 10);
    assert_eq!(target.count("/incomplete"), 0);
    // The first datacenter of a job has the workflows that run once.
    let accepted = client.stderr.wait_for("accepted for ", &client.stdout);
    let lost = usize::from(accepted.contains("accepted for us"));

    managers[lost].kill();
    workers[lost].kill();
    std::fs::remove_dir_all(world.path(datacenters[lost].name)).unwrap();
    let _empty_manager = datacenters[lost].start_manager();
    let ended = client.end(WITHIN);

    ended.expect(102);
    let takeover = format!("{} takes over teardown", datacenters[1 - lost].name);
    assert!(ended.stderr.contains(&takeover), "{ended}");

    let paths = target.paths();
    let token = paths.iter().find_map(|path| path.strip_prefix("/setup/")).unwrap();
    assert_eq!(paths.last(), Some(&format!("/teardown/{token}")));
    assert_eq!((target.count("/setup"), target.count("/teardown")), (1, 1));

    let summary = read_json(&world.path("out.json"));
    assert_eq!(summary["verdict"], "inconclusive", "{ended}");
    assert!(summary["inconclusive"].to_string().contains("a datacenter did not report"), "{ended}");
    let account = &summary["account"];
    assert!(missing(&account[1], "datacenter_lost") > 0.0, "{account}");
    assert_eq!(account[2]["planned"].as_f64(), Some(1.0), "{account}");
    assert_eq!(account[2]["done"].as_f64(), Some(1.0), "{account}");
}
