//! Gates, managers, and clients join a cluster with the commands that `cluster token` prints.

#[cfg(target_os = "linux")]
mod regions;

use std::time::Duration;

use hyperscale_testkit::{Control, Ended, Process, WITHIN, World, free_addresses, pass, until};
use rustix::process::Signal;
use serde_json::Value;

struct Cluster<'a> {
    world: &'a World,
    first: Control,
}

struct Machine {
    process: Process,
    api: String,
    line: String,
}

impl<'a> Cluster<'a> {
    fn start(world: &'a World) -> Self {
        let addresses = free_addresses(2);
        let flags = ["--init", "--name=first", "--datacenter=eu"];
        Self { world, first: world.control_with(&addresses[0], &addresses[1], &flags) }
    }

    fn run(&self, line: &str) -> Ended {
        self.world.run(format!("{line} --gate {}", self.first.api).split(' '))
    }

    /// Returns the printed command, without the name of the program.
    #[track_caller]
    fn token(&self, flags: &str) -> String {
        let created = self.run(&format!("cluster token create {flags}"));
        created.expect(0);
        created.stdout.trim().strip_prefix("hyperscale ").unwrap().to_owned()
    }

    /// All machines of a test share one host, so each needs its own ports and directory.
    fn paste(&self, name: &str, command: &str) -> Machine {
        let [listen, api] = free_addresses(2).try_into().unwrap();
        let command = command.replace(" --data-dir data", "");
        let line =
            format!("{command} --name {name} --data-dir {name} --listen {listen} --api {api}");
        Machine { process: self.world.start(line.split(' ')), api, line }
    }

    /// Grows the cluster to three machines with a gate and a manager.
    fn grow(&self) -> [Machine; 2] {
        let machines =
            ["vm2", "vm3"].map(|name| self.paste(name, &self.token("--roles gate,manager")));
        self.until_voters(3);
        machines
    }

    #[track_caller]
    fn until_voters(&self, count: usize) {
        until(&format!("{count} voters"), WITHIN, || {
            let view = self.first.get("/cluster");
            let gates = view["gates"].as_array().unwrap().iter();
            let gates = gates.filter(|gate| gate["votes"] == true).count();
            let managers = view["datacenters"][0]["voters"].as_array().map_or(0, Vec::len);
            (gates == count && managers == count).then_some(())
        });
    }

    #[track_caller]
    fn refuses(&self, name: &str, command: &str, words: &str) {
        self.paste(name, command).process.end(WITHIN).refuses(112, &[words]);
    }
}

fn token_in(command: &str) -> &str {
    command.split(' ').find(|word| word.starts_with("hsj1_")).unwrap()
}

#[test]
fn wrong_expired_reused_and_revoked_tokens_are_refused() {
    let world = World::new();
    let cluster = Cluster::start(&world);
    let expired = cluster.token("--roles gate --ttl 1s");
    let [used, revoked] = [(); 2].map(|()| cluster.token("--roles gate"));
    let of_workers = cluster.token("--roles worker");
    let of_client = cluster.token("--client ci");

    let spare = cluster.paste("vm2", &used);
    spare.process.announced("API on ");
    cluster.run(&format!("cluster token revoke {}", token_in(&revoked))).expect(0);
    pass(Duration::from_secs(1));

    cluster.refuses("late", &expired, "has expired");
    cluster.refuses("second", &used, "works only once, and the machine vm2 has used it");
    cluster.refuses("revoked", &revoked, "was revoked");
    for (other, holder) in [(&of_workers, "worker"), (&of_client, "a client")] {
        let command = used.replace(token_in(&used), token_in(other));
        cluster.refuses("upstart", &command, &format!("is for {holder}, not for gate"));
    }
    let other_world = World::new();
    let foreign = Cluster::start(&other_world).token("--roles gate");
    cluster.refuses("foreign", &used.replace(token_in(&used), token_in(&foreign)), "another CA");
    cluster.run("cluster token create --roles manager --ttl 2d").refuses(112, &["at most a day"]);
    assert!(!world.path("upstart/certs/ca.key").exists());
}

#[test]
fn commands_take_the_name_of_a_machine_and_a_restart_logs_no_error() {
    let world = World::new();
    let cluster = Cluster::start(&world);
    let [second, third] = cluster.grow();

    cluster.run("cluster drain vm2").expect(0);
    second.process.end(WITHIN).expect(0);
    let restarted = world.start(second.line.split(' '));
    cluster.run("cluster resize --gates 1 --keep first").expect(0);
    cluster.run("cluster resize --managers 1 --datacenter eu --keep first").expect(0);
    until("the return of vm2", WITHIN, || {
        (cluster.run("nodes").stdout.matches("(spare)").count() == 4).then_some(())
    });
    cluster.run("cluster add vm2 vm3").expect(0);
    cluster.until_voters(3);

    for log in [&restarted, &third.process, &cluster.first.process].map(|node| node.stderr.text()) {
        assert!(!log.contains("ERROR") && !log.contains("already uses"), "{log}");
    }
}

#[test]
fn a_gate_that_is_cut_off_says_so_and_admits_no_voter() {
    let world = World::new();
    let cluster = Cluster::start(&world);
    let others = cluster.grow();
    let fourth = cluster.token("--roles gate");
    let only_first = fourth.replace(fourth.split(' ').nth(2).unwrap(), &cluster.first.nodes);
    assert_eq!(cluster.run("jobs").stderr, "");

    others.iter().for_each(|machine| machine.process.signal(Signal::KILL));

    until("a warning", WITHIN, || {
        cluster.run("jobs").stderr.contains("cut off from the other gates").then_some(())
    });
    cluster.refuses("vm4", &only_first, "would endanger the quorum: only 1 of 3 gates");
}

#[test]
fn a_client_connects_once_and_keeps_working_without_the_first_gate() {
    let world = World::new();
    let cluster = Cluster::start(&world);
    let invitation = cluster.token("--client ci --access view");
    world.run(invitation.split(' ')).expect(0);
    let [second, _third] = cluster.grow();
    world.run(["jobs"]).expect(0);

    cluster.first.process.signal(Signal::STOP);
    let status = world.run(["cluster", "status", "--output", "json"]);
    let as_viewer = world.run(["cluster", "token", "create"]);
    let revocation =
        format!("cluster token revoke {} --gate {}", token_in(&invitation), second.api);
    until("a revocation", WITHIN, || {
        (world.run(revocation.split(' ')).status.code() == Some(0)).then_some(())
    });

    status.expect(0);
    assert_eq!(serde_json::from_str::<Value>(&status.stdout).unwrap()["quorum"]["voters"], 3);
    as_viewer.refuses(112, &["does not allow"]);
    until("a refusal", WITHIN, || world.run(["jobs"]).stderr.contains("revoked").then_some(()));
}

#[test]
fn revoking_a_token_with_its_machines_locks_them_out() {
    let world = World::new();
    let cluster = Cluster::start(&world);
    let command = cluster.token("--roles worker");
    let _worker = world.start(format!("{command} --cores 1").split(' '));
    cluster.first.until_free(1);

    cluster.run(&format!("cluster token revoke {} --machines", token_in(&command))).expect(0);

    until("the loss of the worker", WITHIN, || {
        (cluster.first.get("/datacenters")[0]["free_cores"] == 0).then_some(())
    });
    assert!(cluster.run("cluster token list").stdout.contains("revoked with its machines"));
}

#[test]
fn a_job_says_that_it_waits_for_a_silent_datacenter() {
    let world = World::new();
    let cluster = Cluster::start(&world);
    let far = cluster.paste("far", &cluster.token("--roles manager,worker --datacenter us"));
    until("the second datacenter", WITHIN, || {
        cluster.run("nodes").stdout.contains("cores free").then_some(())
    });
    let test = "
run: { datacenters: [us] }
workflows:
  main:
    load: { vus: 1, iterations: 1 }
    steps:
      - pause: 1ms
";
    world.write("test.yaml", test);

    far.process.signal(Signal::STOP);
    cluster.run("submit test.yaml").expect(0);

    until("the reason", WITHIN, || {
        cluster
            .run("jobs")
            .stdout
            .contains("the datacenter us, which has been silent")
            .then_some(())
    });
}
