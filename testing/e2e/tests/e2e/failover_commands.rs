//! Capacity searches and suites continue after an outage, and report their results if it lasts.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{
    Process, Recorder, WITHIN, World, free_addresses, get_json, read_json, until,
};
use rustix::process::Signal;
use serde_json::Value;

const SEARCH: &str = "capacity tests/a.yaml --start-rate 40 --max-rate 50 --trial 3s --warm-up 1s \
                      -o json=out.json -o html=out.html -o junit=out.xml";
const SUITE: &str = "submit tests -o json=out.json -o html=out.html -o junit=out.xml";
const WAITING: &str = "waiting for the cluster";

/// A process for each role, and the tests `tests/a.yaml` and `tests/b.yaml` with their target.
struct Cluster<'a> {
    world: &'a World,
    target: Recorder,
    api: String,
    gate: Node,
    manager: Node,
    worker: Node,
}

struct Node {
    line: String,
    process: Process,
}

impl Node {
    fn start(world: &World, line: &str) -> Self {
        let line = format!("{line} --certs certificates-local");
        Self { process: world.start(line.split(' ')), line }
    }

    fn restart(&mut self, world: &World) {
        self.process = world.start(self.line.split(' '));
    }
}

impl<'a> Cluster<'a> {
    fn start(world: &'a World) -> Self {
        let target = Recorder::start();
        write_test(world, &target, "a", "latency.p50 < 20s");
        write_test(world, &target, "b", "latency.p50 < 20s");

        world.certificates("local");
        let [api, gate, manager]: [String; 3] = free_addresses(3).try_into().unwrap();
        let gate_line = format!(
            "gate --listen {gate} --api {api} --join {manager} --data-dir gate \
             --api-rate 10000 --api-burst 10000"
        );
        let manager_line = format!("manager --listen {manager} --data-dir manager");
        let worker_line = format!("worker --join {manager} --cores 1");
        let cluster = Self {
            world,
            target,
            api,
            manager: Node::start(world, &manager_line),
            gate: Node::start(world, &gate_line),
            worker: Node::start(world, &worker_line),
        };

        cluster.until_datacenter("a free core", |view| view["free_cores"] == 1);
        cluster
    }

    fn client(&self, line: &str) -> Process {
        Process::start(self.world.command().env("HYPERSCALE_GATE", &self.api).args(line.split(' ')))
    }

    fn jobs(&self) -> Vec<Value> {
        let jobs = until("the list of jobs", WITHIN, || get_json(&self.api, "/api/v1/jobs"));
        jobs.as_array().unwrap().clone()
    }

    fn until_datacenter(&self, what: &str, is_expected: impl Fn(&Value) -> bool) {
        until(what, 2 * WITHIN, || {
            is_expected(&get_json(&self.api, "/api/v1/datacenters")?[0]).then_some(())
        });
    }

    /// Starts a command, and causes an outage between its first job and its second.
    fn client_with_outage(&mut self, line: &str, outage: impl FnOnce(&mut Self)) -> Process {
        let client = self.client(line);
        self.target.until_count("/a", 1);
        client.signal(Signal::STOP);
        until("the end of the first job", WITHIN, || {
            self.jobs().iter().all(|job| job["state"]["state"] == "ended").then_some(())
        });
        assert_eq!(self.jobs().len(), 1);

        outage(self);
        client.signal(Signal::CONT);
        client
    }

    fn lose_manager(&mut self) {
        self.manager.process.kill();
        self.until_datacenter("the loss of the manager", |view| view["is_fresh"] != true);
    }

    fn lose_worker(&mut self) {
        self.worker.process.signal(Signal::TERM);
        until("the worker's exit", WITHIN, || (!self.worker.process.is_running()).then_some(()));
        self.until_datacenter("the loss of the worker", |view| view["free_cores"] == 0);
    }
}

/// Writes a test that sends 30 requests to `/NAME`.
fn write_test(world: &World, target: &Recorder, name: &str, threshold: &str) {
    std::fs::create_dir_all(world.path("tests")).unwrap();
    let test = format!(
        "
target: {}
thresholds: [ {threshold} ]
workflows:
  main:
    load: {{ vus: 1, iterations: 30 }}
    steps:
      - get: /{name}
      - pause: 100ms",
        target.url
    );
    world.write(&format!("tests/{name}.yaml"), test);
}

/// Checks that a search has written all its outputs, and returns its number of trials.
#[track_caller]
fn reported_trials(world: &World, end: &str) -> usize {
    let capacity = &read_json(&world.path("out.json"))["capacity"];
    assert_eq!(capacity["ended"], end, "{capacity:#}");
    assert!(world.path("out.html").is_file() && world.path("out.xml").is_file());
    capacity["trials"].as_array().unwrap().len()
}

fn reported_exit_codes(world: &World) -> Vec<u64> {
    let suite = read_json(&world.path("out.json"));
    let tests = suite["tests"].as_array().unwrap();
    tests.iter().map(|test| test["exit_code"].as_u64().unwrap()).collect()
}

#[test]
fn a_search_waits_for_the_manager_and_the_gate() {
    let world = World::quiet();
    let mut cluster = Cluster::start(&world);

    let search = cluster.client_with_outage(SEARCH, Cluster::lose_manager);
    search.stderr.wait_for(WAITING, &search.stdout);
    cluster.gate.process.kill();
    search.stderr.wait_for("cannot connect to the gate", &search.stdout);
    cluster.manager.restart(&world);
    cluster.gate.restart(&world);

    search.end(3 * WITHIN).expect(0);
    assert_eq!(reported_trials(&world, "max_rate"), cluster.jobs().len());
}

#[test]
fn a_search_says_that_it_waits_for_a_worker() {
    let world = World::quiet();
    let mut cluster = Cluster::start(&world);

    let search = cluster.client_with_outage(&format!("{SEARCH} --quiet"), Cluster::lose_worker);
    search.stderr.wait_for("waiting for", &search.stdout);
    cluster.worker.restart(&world);

    search.end(3 * WITHIN).expect(0);
    assert_eq!(reported_trials(&world, "max_rate"), cluster.jobs().len());
}

#[test]
fn a_search_reports_its_trials_if_the_gate_stays_down() {
    let world = World::new();
    let mut cluster = Cluster::start(&world);
    let search = cluster.client(&format!("{SEARCH} --reconnect-for 2s --baseline"));
    until("the second trial", WITHIN, || (cluster.jobs().len() > 1).then_some(()));

    cluster.gate.process.kill();

    search.end(WITHIN).expect(112);
    assert_eq!(reported_trials(&world, "error"), 1);
    assert_eq!(read_json(&world.path("out.json"))["verdict"], "inconclusive");
}

#[test]
fn a_search_that_is_interrupted_while_it_waits_reports_its_trials() {
    let world = World::new();
    let mut cluster = Cluster::start(&world);
    let search = cluster.client_with_outage(SEARCH, Cluster::lose_manager);
    search.stderr.wait_for(WAITING, &search.stdout);

    search.signal(Signal::INT);

    search.end(WITHIN).expect(105);
    assert_eq!(reported_trials(&world, "stopped"), 1);
}

#[test]
fn a_suite_waits_for_the_manager_and_runs_each_test_once() {
    let world = World::new();
    let mut cluster = Cluster::start(&world);
    write_test(&world, &cluster.target, "a", "requests.count < 5");

    let suite = cluster.client_with_outage(SUITE, Cluster::lose_manager);
    suite.stderr.wait_for(WAITING, &suite.stdout);
    cluster.manager.restart(&world);

    suite.end(2 * WITHIN).expect(99);
    assert_eq!(reported_exit_codes(&world), [99, 0]);
    assert_eq!([cluster.target.count("/a"), cluster.target.count("/b")], [30, 30]);
    for file in ["out.xml", "out-a.html", "out-b.html"] {
        assert!(world.path(file).is_file(), "{file}");
    }
}

#[test]
fn a_suite_reports_its_results_if_the_manager_stays_down() {
    let world = World::new();
    let mut cluster = Cluster::start(&world);

    let line = format!("{SUITE} --reconnect-for 2s");
    let suite = cluster.client_with_outage(&line, Cluster::lose_manager);

    suite.end(2 * WITHIN).expect(112);
    assert_eq!(reported_exit_codes(&world), [0, 112]);
}

#[test]
fn a_suite_that_has_lost_its_gate_submits_no_test_while_the_earlier_job_runs() {
    let world = World::new();
    let mut cluster = Cluster::start(&world);
    let test = std::fs::read_to_string(world.path("tests/a.yaml")).unwrap();
    world.write("tests/a.yaml", test.replace("iterations: 30", "duration: 25s"));
    let suite = cluster.client(&format!("{SUITE} --reconnect-for 10s"));
    cluster.target.until_count("/a", 10);

    cluster.gate.process.kill();
    suite.stderr.wait_for("test 2 of 2", &suite.stdout);
    cluster.gate.restart(&world);

    suite.end(3 * WITHIN).expect(112);
    assert_eq!(reported_exit_codes(&world), [112, 0]);
    let mut jobs = cluster.jobs();
    jobs.sort_by_key(|job| job["accepted"].as_u64());
    assert!(jobs[0]["ended"].as_u64().unwrap() <= jobs[1]["accepted"].as_u64().unwrap());
}

#[test]
fn an_interrupt_cancels_the_job_of_a_suite_and_skips_the_other_tests() {
    let world = World::new();
    let cluster = Cluster::start(&world);
    let suite = cluster.client(&format!("{SUITE} --iterations 1000"));
    cluster.target.until_count("/a", 5);

    suite.signal(Signal::INT);

    suite.end(WITHIN).expect(105);
    assert_eq!(reported_exit_codes(&world), [105, 105]);
    let jobs = cluster.jobs();
    assert_eq!(jobs.len(), 1);
    assert_eq!(jobs[0]["state"]["state"], "ended");
}

#[test]
fn local_runs_say_that_they_ignore_the_gate() {
    let world = World::new();
    let cluster = Cluster::start(&world);
    world.write("script.js", "export default function () {}");
    let cases = [("run tests --smoke --quiet", "submit --watch"), ("k6 run script.js", "--gate")];

    for (line, advice) in cases {
        let ended = cluster.client(line).end(WITHIN);

        ended.expect(0);
        assert_eq!(ended.stderr.matches("ignores HYPERSCALE_GATE").count(), 1, "{ended}");
        assert!(ended.stderr.contains(advice), "{ended}");
    }
    assert!(cluster.jobs().is_empty());
}

#[test]
fn a_dry_run_of_k6_is_not_submitted_to_the_gate() {
    let world = World::new();
    let cluster = Cluster::start(&world);
    world.write("script.js", "export default function () {}");

    let line = format!("k6 run script.js --gate {} --dry-run", cluster.api);
    let ended = cluster.client(&line).end(WITHIN);

    assert!(ended.stderr.contains("--dry-run needs --on kubernetes"), "{ended}");
    assert!(cluster.jobs().is_empty());
}

/// Asks for two workers on a cluster with one. `$GATE` stands for the gate's address.
fn assert_waits_for_second_worker(world: &World, line: &str) {
    let (control, _workers) = world.system(1);
    let line = format!("{line} --workers 2").replace("$GATE", &control.api);

    let _client =
        Process::start(world.command().env("HYPERSCALE_GATE", &control.api).args(line.split(' ')));

    until("a job that waits for two workers", WITHIN, || {
        let jobs = world.run(["jobs", "--gate", &control.api]);
        jobs.stdout.contains("waiting for 2 workers").then_some(())
    });
}

#[test]
fn k6_run_asks_the_gate_for_its_workers() {
    let world = World::new();
    world.write("script.js", "export default function () {}");

    assert_waits_for_second_worker(&world, "k6 run script.js -u 4 -i 8 --gate $GATE");
}

#[test]
fn a_search_asks_the_gate_for_its_workers() {
    let world = World::new();
    let target = Recorder::start();
    write_test(&world, &target, "a", "latency.p50 < 20s");

    assert_waits_for_second_worker(&world, "capacity tests/a.yaml --start-rate 40 --max-rate 50");
}

#[needs("locust")]
#[test]
fn locust_asks_the_gate_for_its_workers() {
    let world = World::new().with_python();
    let locustfile = "
from locust import User, constant, task

class Idler(User):
    wait_time = constant(1)

    @task
    def rest(self) -> None:
        pass
";
    std::fs::create_dir(world.path("test")).unwrap();
    world.write("test/locustfile.py", locustfile);

    assert_waits_for_second_worker(
        &world,
        "locust --headless -f test/locustfile.py -u 4 -r 4 -t 5",
    );
}

#[test]
fn a_search_announces_its_uploads_once() {
    let world = World::new();
    let cluster = Cluster::start(&world);
    let search = cluster.client(SEARCH);
    until("the second trial", WITHIN, || (cluster.jobs().len() > 1).then_some(()));

    search.signal(Signal::INT);
    let ended = search.end(WITHIN);

    assert_eq!(ended.stderr.matches("uploading 1 file").count(), 1, "{ended}");
}
