//! Gaps in the load, compared with what the target has received.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, Recorder, WITHIN, World, free_addresses, missing, read_json};

const RATE: usize = 10;

#[test]
fn the_gap_of_a_lost_datacenter_names_its_worker_and_begins_with_the_last_request() {
    let world = World::new();
    let target = Recorder::start();
    let certificates = world.certificates("local");
    let address = free_addresses(1).remove(0);
    let node = |line: &str| {
        Process::start(world.command().args(line.split(' ')).arg("--certs").arg(&certificates))
    };
    let manager_line = format!("manager --name m --listen {address} --data-dir m");
    let mut manager = node(&manager_line);
    let _worker = node(&format!("worker --name sender --join {address} --cores 1"));
    let gate = node(&format!("gate --join {address} --api 127.0.0.1:0 --data-dir g"));
    let api = gate.announced("API on http://").trim_end_matches("/api/v1").to_owned();
    let test = format!(
        "
target: {}
workflows:
  main:
    load: {{ rate: {RATE}/s, duration: 600s }}
    steps:
      - get: /x
",
        target.url
    );
    world.write("test.yaml", test);
    let client =
        world.start(["submit", "test.yaml", "--watch", "--gate", &api, "--out=json=out.json"]);
    target.until_count("/x", 3 * RATE);

    manager.kill();
    std::fs::remove_dir_all(world.path("m")).unwrap();
    // The worker keeps sending under its lease, but these requests are never counted.
    target.until_count("/x", target.count("/x") + 4 * RATE);
    let _fresh_manager = node(&manager_line);
    client.end(WITHIN).expect(102);

    let summary = read_json(&world.path("out.json"));
    assert_eq!(summary["verdict"], "inconclusive", "{summary:#}");
    let [gap] = &summary["gaps"].as_array().unwrap()[..] else { panic!("{summary:#}") };
    assert_eq!(gap["worker"], "sender");
    assert_eq!(gap["starts"].as_f64(), Some(missing(&summary["account"][0], "datacenter_lost")));

    // The gap lasts until the planned end, so its length tells how long the load ran.
    let length_ms = gap["to_ms"].as_u64().unwrap() - gap["from_ms"].as_u64().unwrap();
    let due_before_gap = usize::try_from(600_000 - length_ms).unwrap() * RATE / 1_000;
    let received = target.count("/x");
    assert!(received.abs_diff(due_before_gap) <= RATE, "{received} requests before {gap}");
}

#[needs("locust")]
#[test]
fn the_users_of_a_lost_worker_continue_without_waiting_for_a_dead_client() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let (control, mut workers) = world.system(1);
    std::fs::create_dir(world.path("test")).unwrap();
    let locustfile = "
import os
from locust import HttpUser, constant, task

class Reader(HttpUser):
    wait_time = constant(0.1)

    @task
    def read(self):
        self.client.get(f'/{os.getppid()}/')
";
    world.write("test/locustfile.py", locustfile);
    // A process that waits until its coordinator counts as lost would miss all of this load.
    let line = format!(
        "submit test/locustfile.py -u 1 -d 30s --watch -H {} --gate {}",
        target.url, control.api
    );
    let mut client = Process::start(world.command().args(line.split(' ')));
    target.until_count("/", 5);
    let replacement = world.worker(&control);

    client.kill();
    workers[0].kill();

    target.until_count(&format!("/{}/", replacement.id()), 5);
}
