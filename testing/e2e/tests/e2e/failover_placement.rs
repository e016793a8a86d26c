//! Jobs continue on the workers that can still run them, and say what they lack.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Control, Process, Recorder, WITHIN, World, missing, read_json};

const TWO_PHASES: &str = "
workflows:
  first:
    load: { vus: 4, duration: 6s }
    steps:
      - get: /first
      - pause: 200ms
  second:
    after: [ first ]
    load: { vus: 4, duration: 2s }
    steps:
      - get: /second
      - pause: 200ms
";

/// Each path is the worker's process ID.
const LOCUSTFILE: &str = "
import os
from locust import HttpUser, constant, task

class Shopper(HttpUser):
    wait_time = constant(0.2)

    @task
    def browse(self) -> None:
        self.client.get(f'/{os.getppid()}/')
";

fn submit_quietly(world: &World, control: &Control, arguments: &str) -> Process {
    let gate = &control.api;
    let line = format!("submit {arguments} --gate {gate} --watch --quiet --out json=out.json");
    world.start(line.split(' '))
}

fn output_of(world: &World, control: &Control, arguments: &[&str]) -> String {
    let ended = world.run([arguments, &["--gate", &control.api]].concat());
    ended.expect(0);
    ended.stdout
}

fn worker_without_python(world: &World, control: &Control) -> Process {
    let mut command = world.command();
    command.env("PATH", "/nonexistent").env_remove("VIRTUAL_ENV");
    command.args(["worker", "--name", "bare", "--cores", "1", "--join", &control.nodes]);
    Process::start(command.arg("--certs").arg(world.path("data/development-certificates/worker")))
}

fn path_of(worker: &Process) -> String {
    format!("/{}/", worker.id())
}

#[test]
fn the_second_phase_runs_on_the_survivor_and_the_report_says_so() {
    let world = World::new().with_missing_load();
    let target = Recorder::start();
    let (control, mut workers) = world.system(2);
    world.write("test.yaml", format!("target: {}{TWO_PHASES}", target.url));
    let client = submit_quietly(&world, &control, "test.yaml --workers 2 --out html=out.html");
    target.until_count("/first", 8);

    workers[0].kill();
    let ended = client.end(2 * WITHIN);

    ended.expect(0);
    assert!(target.count("/second") >= 4, "{ended}");
    let warning = "second ran on 1 worker instead of the requested 2";
    let summary = read_json(&world.path("out.json"));
    assert!(summary["placement_warnings"].to_string().contains(warning), "{summary}");
    assert!(ended.stdout.contains(warning), "{ended}");
    assert!(std::fs::read_to_string(world.path("out.html")).unwrap().contains(warning));
}

#[needs("locust")]
#[test]
fn an_idle_worker_without_python_does_not_fail_the_job() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let (control, mut workers) = world.system(2);
    let _idle = worker_without_python(&world, &control);
    control.until_free(3);
    let nodes = output_of(&world, &control, &["nodes"]);
    let with_python: Vec<&str> = nodes.lines().filter(|line| line.contains("python")).collect();
    assert_eq!(with_python.len(), 2, "{nodes}");
    assert!(!with_python.concat().contains(" bare "), "{nodes}");

    std::fs::create_dir(world.path("test")).unwrap();
    world.write("test/locustfile.py", LOCUSTFILE);
    let arguments = format!("test/locustfile.py -H {} --vus 4 --duration 5m --cores 2", target.url);
    let client = submit_quietly(&world, &control, &arguments);
    target.until_count(&path_of(&workers[0]), 4);

    // The job continues on the survivor.
    workers[0].kill();
    let survivor = path_of(&workers[1]);
    target.until_count(&survivor, target.count(&survivor) + 60);

    // Without any Python, it waits and says why.
    workers[1].kill();
    let wait = "waiting for a worker that can run Python";
    client.stderr.wait_for(wait, &client.stdout);
    let jobs = output_of(&world, &control, &["jobs"]);
    assert!(jobs.contains(&format!("running, {wait}")), "{jobs}");

    // A new worker ends the wait.
    let replacement = world.worker(&control);
    target.until_count(&path_of(&replacement), 4);
    output_of(&world, &control, &["cancel", jobs.split(' ').next().unwrap()]);
    let ended = client.end(2 * WITHIN);

    let summary = read_json(&world.path("out.json"));
    assert_eq!(summary["status"], "cancelled", "{ended}");
    assert!(missing(&summary["account"][0], "worker_lost") > 0.0, "{ended}");
}

#[test]
fn the_drain_of_the_only_manager_ends_and_leaves_it_silent() {
    let world = World::new();
    let certificates = world.certificates("local");
    let start = |arguments: &str| {
        let mut command = world.command();
        command.args(arguments.split(' ')).args(["--listen", "127.0.0.1:0", "--certs"]);
        Process::start(command.arg(&certificates))
    };
    let manager = start("manager --name only --data-dir manager");
    let nodes = manager.announced("listening for nodes on ");
    let process = start(&format!("gate --join {nodes} --api 127.0.0.1:0 --data-dir gate"));
    let api = process.announced("API on http://").trim_end_matches("/api/v1").to_owned();
    let control = Control { process, nodes, api };
    let _worker = start(&format!("worker --cores 1 --join {}", control.nodes));
    control.until_free(1);

    output_of(&world, &control, &["cluster", "drain", "only"]);

    manager.end(WITHIN).expect(0);
    let listed = output_of(&world, &control, &["nodes"]);
    assert!(
        listed.lines().any(|line| line.contains(" only ") && line.contains(" silent ")),
        "{listed}"
    );
}

#[test]
fn a_drain_without_time_to_wait_still_reaches_the_worker() {
    let world = World::new();
    let control = world.control();
    let worker = worker_without_python(&world, &control);
    control.until_free(1);

    let ended = world.run(["cluster", "drain", "bare", "--within", "0s", "--gate", &control.api]);

    // An idle worker may be gone by the time of the command's only check.
    ended.expect(if ended.stdout.contains("has not left yet") { 112 } else { 0 });
    worker.end(WITHIN).expect(0);
}
