//! What Locust cannot judge about locustfiles: load models, verdicts, bad input, and clusters.
//! `testing/differential/run locust` compares the rest.

mod bad_input;
mod bad_targets;
mod clusters;
mod connections;
mod environments;
mod headlines;
mod indexes;
mod kept_files;
mod live_control;
mod own_verdicts;
mod processes;
mod prompts;
mod verdicts;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, Process, Recorder, WITHIN, World, adds_up, read_json, until};
use serde_json::Value;

/// Each process leaves a file with its ID, also if it is forked after the import.
const FIRST_LINE: &str = "import os, time, gevent; from locust import *; from locust.runners import *; \
                          note_pid = lambda: open(f'$PIDS/{os.getpid()}', 'w').close(); \
                          note_pid(); os.register_at_fork(after_in_child=note_pid)";

/// Writes `locustfile.py`. `code` begins with a line break, so its own lines count from 2.
fn write(world: &World, code: &str) {
    let pids = world.path("pids");
    std::fs::create_dir_all(&pids).unwrap();
    std::fs::create_dir_all(world.path("test")).unwrap();
    world.write("test/locustfile.py", FIRST_LINE.replace("$PIDS", pids.to_str().unwrap()) + code);
}

/// A user whose task is this statement, in line 5.
fn task(statement: &str) -> String {
    format!("\nclass Shopper(HttpUser):\n    @task\n    def buy(self):\n        {statement}\n")
}

/// `FILE` in the command line stands for the locustfile with its host.
fn start(world: &World, line: &str, host: &str) -> Process {
    let line = line.replace("FILE", &format!("test/locustfile.py -H {host}"));
    std::fs::create_dir_all(world.path("tmp")).unwrap();
    let mut command = world.command();
    command.env("TMPDIR", world.path("tmp")).env("SHOP_TOKEN", "hunter22");
    Process::start(command.args(line.split(' ')))
}

fn run(world: &World, line: &str, host: &str) -> (Ended, Value) {
    finish(world, start(world, &format!("{line} --out json=out.json"), host))
}

fn finish(world: &World, process: Process) -> (Ended, Value) {
    let ended = process.end(2 * WITHIN);
    assert!(world.path("out.json").exists(), "{ended}");
    let summary = read_json(&world.path("out.json"));
    adds_up(&summary);
    until_processes(world, 0);
    assert_no_files_left(world);
    (ended, summary)
}

fn assert_no_files_left(world: &World) {
    for entry in std::fs::read_dir(world.path("tmp")).unwrap() {
        let name = entry.unwrap().file_name();
        assert!(!name.to_string_lossy().starts_with("hyperscale-python"), "{name:?} is left");
    }
}

/// Waits until this many Python processes are left. An orphan may stay a zombie.
fn until_processes(world: &World, count: usize) {
    let is_alive = |entry: &std::io::Result<std::fs::DirEntry>| {
        let pid = entry.as_ref().unwrap().file_name();
        let state = world.of("ps").args(["-o", "state=", "-p"]).arg(pid).output().unwrap().stdout;
        state.first().is_some_and(|state| *state != b'Z')
    };
    until(&format!("{count} Python processes"), WITHIN, || {
        (std::fs::read_dir(world.path("pids")).unwrap().filter(is_alive).count() == count)
            .then_some(())
    });
}

fn step<'a>(summary: &'a Value, name: &str) -> &'a Value {
    let mut steps = summary["steps"].as_array().unwrap().iter();
    steps.find(|step| step["name"] == name).unwrap_or_else(|| panic!("no {name} in {summary}"))
}

#[needs("locust")]
#[test]
fn the_template_runs_and_debug_shows_each_task_once() {
    let world = World::new();
    let target = world.target();
    world.run(["new", "locustfile.py"]).expect(0);
    world.run(["validate", "locustfile.py"]).expect(0);

    let ended = world.run(["run", "locustfile.py", "--debug", "--host", &target.url("")]);

    ended.expect(0);
    for words in ["✓ Visitor/GET /?page", "✓ Visitor/POST /", r#""item": 7"#] {
        assert!(ended.stdout.contains(words), "{ended}");
    }
    assert_eq!(target.counted().requests, 2);
}

#[needs("locust")]
#[test]
fn each_call_of_a_pytest_function_is_a_task() {
    let world = World::new();
    let target = Recorder::start();
    let code = "
def test_browse(session):
    session.get('/')
";
    write(&world, code);

    let (ended, summary) = run(&world, "run FILE --vus 2 -n 7", &target.url);

    ended.expect(0);
    assert_eq!(target.paths().len(), 7);
    assert_eq!(step(&summary, "test_browse/GET /")["totals"]["requests"], 7);
}

#[needs("locust")]
#[test]
fn a_rate_ignores_wait_times_and_is_shared_by_weight() {
    let world = World::quiet();
    let target = Recorder::start();
    let code = "
class Reader(HttpUser):
    weight = 3
    wait_time = constant(999)
    tasks = [lambda self: self.client.get('/' + type(self).__name__)]

class Writer(Reader):
    weight = 1
";
    write(&world, code);

    let (ended, summary) = run(&world, "run FILE --rate 8/s -d 3s -u 8 --cores 2", &target.url);

    ended.expect(0);
    for (index, class, planned) in [(0, "Reader", 18), (1, "Writer", 6)] {
        let account = &summary["account"][index];
        assert_eq!(account["workflow"], class);
        assert_eq!(account["planned"], planned);
        assert_eq!(account["done"], target.count(&format!("/{class}")), "{ended}");
    }
    assert!(target.count("/") > 8, "{ended}");
}

#[needs("locust")]
#[test]
fn the_steps_of_a_shape_are_the_planned_load_and_removed_users_run_on_stop() {
    let world = World::new();
    let target = Recorder::start();
    write(
        &world,
        "
class Shopper(HttpUser):
    wait_time = constant(0.2)
    tasks = [lambda self: self.client.get('/task')]
    def on_start(self): self.client.get('/in')
    def on_stop(self): self.client.get('/out')

class Shape(LoadTestShape):
    stages = [(4, 2), (4, 2), (4, 2), (1, 9), (1, 9)]
    def tick(self): return self.stages.pop(0) if self.stages else None",
    );

    let (ended, summary) = run(&world, "locust --headless -f FILE --html report.html", &target.url);

    ended.expect(0);
    // The steps add up to 2 + 4 + 4 + 1 + 1, but each takes a moment to reach the engine.
    assert!((9.0..15.0).contains(&summary["account"][0]["planned"].as_f64().unwrap()), "{ended}");
    assert_eq!((target.count("/in"), target.count("/out")), (4, 4), "{ended}");
    assert_eq!(step(&summary, "Shopper/GET /out")["totals"]["requests"], 4);
    assert!(std::fs::read_to_string(world.path("report.html")).unwrap().contains("/task"));
}

#[needs("locust")]
#[test]
fn thresholds_select_names_and_an_exception_fails_the_test() {
    let world = World::new();
    let target = world.target();
    let (url, line) = (target.url(""), "run FILE -n 4 -u 1 --threshold");
    write(&world, &task("self.client.get('/'); self.client.get('/status/500', name='pay')"));
    let allowing = format!("{line} failed{{name=/}}<1% --threshold failed{{name=pay}}<=100%");
    run(&world, &allowing, &url).0.expect(0);
    run(&world, &format!("{line} failed{{name=pay}}<99%"), &url).0.expect(99);
    // A misspelled name must not pass.
    let (ended, summary) = run(&world, &format!("{line} failed.count{{name=pya}}==0"), &url);
    assert!(!ended.status.success());
    assert_eq!(summary["objections"][0]["kind"], "unknown_request_name", "{ended}");

    let unknown_class = start(&world, "run FILE --workflow nobody", &url);
    unknown_class.end(WITHIN).refuses(104, &["no user class `nobody`; use one of: "]);

    write(&world, &task("with self.client.get('/', catch_response=True): {}['id']"));
    let (ended, summary) = run(&world, "run FILE -n 4 -u 1", &url);
    ended.expect(99);
    assert!(ended.stdout.contains("KeyError at locustfile.py:5"), "{ended}");
    assert_eq!(summary["totals"]["requests"], 4, "they count although no event has fired");
}

#[needs("locust")]
#[test]
fn the_delays_of_python_are_no_latency_unless_the_report_says_so() {
    let world = World::new();
    let target = world.target();
    write(
        &world,
        "
def compute():
    gevent.sleep(0.001)
    gevent.monkey.get_original('time', 'sleep')(0.6)
class Shopper(HttpUser):
    @task
    def buy(self):
        for name in ('engine', 'stream'):
            computing = gevent.spawn(compute)
            self.client.get('/delay/20', name=name, stream=name == 'stream')
            computing.join()",
    );

    let (ended, summary) = run(&world, "run FILE -n 4 -u 1", &target.url(""));

    ended.expect(0);
    let median = |name| step(&summary, name)["latency_us"]["p50"].as_f64().unwrap() / 1e3;
    assert!(
        median("Shopper/GET engine") < 590.0 && median("Shopper/GET stream") >= 590.0,
        "{ended}"
    );
    let warnings = summary["script_warnings"].to_string();
    assert!(
        warnings.contains(
            "timed in Python, so their latencies include Python's overhead: GET stream\""
        ),
        "{ended}"
    );
    assert_eq!(summary["generator"]["limited"], true, "{ended}");
}

#[needs("locust")]
#[test]
fn each_failed_on_start_counts_once() {
    let (world, target) = (World::new(), Recorder::start());
    write(&world, &(task("pass") + "    def on_start(self): {}['token']"));
    let (ended, _) = run(&world, "run FILE -u 4 -d 2s --cores 1", &target.url);
    let (_, table) = ended.stdout.split_once("\nFailed iterations").unwrap();
    let table = table.split("\n\n").next().unwrap();
    assert!(table.contains("KeyError") && table.ends_with(" 4"), "{ended}");
}

#[needs("locust")]
#[test]
fn processes_get_equal_numbers_of_users_and_their_listeners_know_them() {
    let world = World::new();
    let target = Recorder::start();
    write(
        &world,
        "
class Reader(HttpUser):
    weight = 7
    wait_time = constant(999)
    tasks = [lambda self: self.client.get(f'/{self.environment.runner.worker_index}')]

class Writer(Reader):
    weight = 1

@events.init.add_listener
def init(environment, runner, **_):
    @events.spawning_complete.add_listener
    def tell(**_): print(f'{type(runner).__name__} has {runner.user_count} of {runner.target_user_count}')",
    );

    let (ended, _) =
        run(&world, "locust --headless -f FILE -u 8 -r 8 -t 4 --processes 2", &target.url);

    ended.expect(0);
    assert_eq!([target.count("/0"), target.count("/1")], [4, 4], "{ended}");
    for words in ["MasterRunner has 8 of 8", "WorkerRunner has 4 of 4"] {
        assert!(ended.stdout.contains(words), "{ended}");
    }
}

#[needs("locust")]
#[test]
fn a_slow_listener_of_the_stop_does_not_lower_the_rate() {
    let world = World::new();
    let target = Recorder::start();
    let listener = "events.test_stop.add_listener(lambda **_: time.sleep(5))";
    write(&world, &(task("self.client.get('/')") + listener));

    let (ended, summary) =
        run(&world, "run FILE -u 1 -n 5 --threshold requests.rate>1/s", &target.url);

    ended.expect(0);
    assert!(summary["duration_ms"].as_u64().unwrap() < 5_000, "{ended}");
}

#[needs("locust")]
#[test]
fn a_shape_can_read_the_date_and_the_csv_file_has_the_names() {
    let world = World::new();
    let target = Recorder::start();
    let shape = "
from datetime import datetime
class Shape(LoadTestShape):
    start = None
    def tick(self):
        self.start = self.start or datetime.now()
        return (1, 1) if (datetime.now() - self.start).total_seconds() < 1.5 else None";
    write(&world, &(task("self.client.get('/', name='home'); time.sleep(9)") + shape));

    let (ended, summary) = run(&world, "run FILE --cores 1 --out csv=out.csv", &target.url);

    ended.expect(0);
    assert!((1.0..3.0).contains(&summary["account"][0]["planned"].as_f64().unwrap()), "{ended}");
    let rows = std::fs::read_to_string(world.path("out.csv")).unwrap();
    assert!(rows.contains(",Shopper/GET home,1,0,"), "{rows}");
}

#[needs("python3")]
#[test]
fn the_unit_tests_of_the_python_modules_pass() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/languages/locust/python");
    let world = World::new();
    let words = ["-B", "-m", "unittest", "discover", "-s", "tests"];
    Process::start(world.of("python3").args(words).current_dir(folder)).end(WITHIN).expect(0);
}
