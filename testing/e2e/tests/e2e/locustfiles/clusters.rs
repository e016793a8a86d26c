//! Locustfiles on workers, which may be lost.

use hyperscale_testkit::{SmallCluster, missing};
use rustix::process::Signal;

use super::*;

fn submit(world: &World, cluster: &SmallCluster<'_>, flags: &str, host: &str) -> Process {
    let gate = &cluster.control.api;
    start(world, &format!("submit FILE --watch --gate {gate} --out json=out.json {flags}"), host)
}

#[needs("locust")]
#[test]
fn a_worker_needs_its_operators_consent_and_a_master_needs_its_client() {
    let (world, target) = (World::new(), Recorder::start());
    let cluster = SmallCluster::start(&world, 1);
    write(&world, &task("self.client.get(f'/{self.environment.runner.worker_index}')"));

    let (ended, summary) = finish(&world, submit(&world, &cluster, "-n 1", &target.url));
    ended.expect(111);
    assert!(summary["cause"].to_string().contains("--allow-python"), "{ended}");

    let detached =
        start(&world, &format!("submit FILE --gate {}", cluster.control.api), &target.url);
    detached.end(WITHIN).refuses(104, &["`worker_index` at locustfile.py:5", "--watch"]);
    assert_eq!(target.count("/"), 0);
}

#[needs("locust")]
#[test]
fn files_variables_and_messages_reach_workers_and_the_master_gives_the_exit_code() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let cluster = SmallCluster::start(&world, 2);
    let code = "
from names import NAMES
mine = []
thanks = []

@events.init.add_listener
def init(environment, **_):
    environment.runner.register_message('name', lambda msg, **_: mine.append(msg.data[0]))
    environment.runner.register_message('thanks', lambda msg, **_: thanks.append(msg.data))

@events.test_start.add_listener
def deal(environment, **_):
    if isinstance(environment.runner, MasterRunner):
        for worker, name in zip(environment.runner.clients, NAMES):
            environment.runner.send_message('name', [name, 'x' * 1_000_000], worker)

@events.quitting.add_listener
def decide(environment, **_):
    environment.process_exit_code = 10 * len(thanks) + environment.stats.total.num_requests

class Shopper(HttpUser):
    wait_time = constant(999)
    tasks = [lambda self: self.client.get(f'/{mine[0]}/' + os.environ['SHOP_TOKEN'])]

    def on_stop(self):
        self.environment.runner.send_message('thanks')
";
    write(&world, code);
    world.write("test/names.py", "NAMES = open('names.txt').read().split()");
    world.write("names.txt", "ann bob");

    let line = format!(
        "locust --headless --only-summary -f FILE -u 2 -r 2 -t 3 --gate {}",
        cluster.control.api
    );
    let (ended, summary) = run(&world, &line, &target.url);

    ended.expect(22);
    assert_eq!([target.count("/ann/hunter22"), target.count("/bob/hunter22")], [1, 1]);
    assert!(!summary.to_string().contains("hunter22"));
}

#[needs("locust")]
#[test]
fn the_account_of_a_killed_worker_agrees_with_the_target() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let mut cluster = SmallCluster::start(&world, 3);
    let code = task("self.client.get(f'/{os.getppid()}/')");
    write(&world, &(code + "class Regular(Shopper): weight = 2"));
    let client = submit(&world, &cluster, "--rate 30/s -d 15s", &target.url);
    target.until_count(&format!("/{}/", cluster.workers[0].id()), 20);

    cluster.workers[0].kill();
    let (ended, summary) = finish(&world, client);

    let accounts = summary["account"].as_array().unwrap();
    let done: f64 = accounts.iter().map(|account| account["done"].as_f64().unwrap()).sum();
    let lost: f64 = accounts.iter().map(|account| missing(account, "worker_lost")).sum();
    let received = target.count("/") as f64;
    assert_eq!([&accounts[0]["planned"], &accounts[1]["planned"]], [150, 300], "{ended}");
    // In each class, the victim's last report can fall between a response and the end of its task.
    let requests = summary["totals"]["requests"].as_f64().unwrap();
    assert!((done..=received.min(done + 2.0)).contains(&requests), "{received}: {ended}");
    // What the victim has sent since its last report counts as missing.
    assert!(
        lost > 0.0 && done <= received && received <= done + lost.min(20.0),
        "{received}: {ended}"
    );
    assert!(lost < 120.0, "another worker continues its load: {ended}");
}

#[needs("locust")]
#[test]
fn an_own_client_ends_with_its_lease_even_if_its_worker_is_frozen() {
    let (world, target) = (World::new().with_python(), Recorder::start());
    let cluster = SmallCluster::start(&world, 1);
    let code = task("while True: self.client.get(f'/{os.getpid()}'); time.sleep(0.1)");
    write(&world, &code.replace("HttpUser", "FastHttpUser"));
    let line = format!("submit FILE -u 1 -d 5m --gate {}", cluster.control.api);
    start(&world, &line, &target.url).end(WITHIN).expect(0);
    target.until_count("/", 5);

    cluster.workers[0].signal(Signal::STOP);
    until_processes(&world, 0);
    cluster.workers[0].signal(Signal::CONT);

    until("a new process", WITHIN, || Some(target.paths()).filter(|it| it.first() != it.last()));
}

#[needs("locust")]
#[test]
fn a_killed_process_does_not_make_on_stop_look_slow_on_the_other_cores() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let cluster = SmallCluster::start(&world, 0);
    let _worker = world.worker_with(&cluster.control, &["--cores", "2"]);
    cluster.control.until_free(2);
    let code = "
class Shopper(HttpUser):
    wait_time = constant(0.2)

    def on_stop(self) -> None:
        time.sleep(0.5)

    @task
    def shop(self) -> None:
        self.client.get(f'/{os.getpid()}')
        if os.path.exists(f'$KILL{os.getpid()}'):
            os.kill(os.getpid(), 9)
";
    write(&world, &code.replace("$KILL", world.path("kill-").to_str().unwrap()));
    let client = submit(&world, &cluster, "-u 2 -d 15s --cores 2", &target.url);
    let paths = until("requests of both processes", WITHIN, || {
        Some(target.paths()).filter(|paths| paths.iter().any(|path| *path != paths[0]))
    });

    world.write(&paths[0].replace('/', "kill-"), "");
    let (ended, summary) = finish(&world, client);

    assert!(missing(&summary["account"][0], "core_lost") > 0.0, "{ended}");
    let warnings = summary["script_warnings"].to_string();
    assert!(warnings.contains("had to stop at once"), "{ended}");
    assert!(!warnings.contains("did not finish in time"), "{ended}");
}

#[needs("locust")]
#[test]
fn a_frozen_process_is_replaced_and_leaves_a_gap() {
    let (world, target) = (World::new().with_python(), Recorder::start());
    let cluster = SmallCluster::start(&world, 1);
    write(&world, &task("self.client.get(f'/{os.getpid()}'); time.sleep(0.1)"));
    let client = submit(&world, &cluster, "-u 2 -d 20s", &target.url);
    target.until_count("/", 10);

    let frozen = target.paths().remove(0);
    world.of("kill").args(["-STOP", &frozen[1..]]).status().unwrap();
    let (ended, summary) = finish(&world, client);

    assert_ne!(target.paths().last(), Some(&frozen), "{ended}");
    assert_eq!(summary["gaps"][0]["cause"], "core_lost", "{ended}");
    let account = &summary["account"][0];
    assert!(missing(account, "core_lost") >= 18.0, "two users have lost 10 s: {ended}");
    assert!(missing(account, "generator_late") < 4.0, "more CPU would not help: {ended}");
}

#[needs("locust")]
#[test]
fn a_test_that_loses_its_coordinator_is_inconclusive() {
    let (world, target) = (World::new(), Recorder::start());
    let listener =
        "events.worker_report.add_listener(lambda data, **_: data['stats'] and os.abort())";
    write(&world, &(task("self.client.get('/'); time.sleep(1)") + listener));
    let (ended, _) = run(&world, "run FILE -d 5m --cores 2", &target.url);
    ended.refuses(115, &["coordinator ended at locustfile.py:6"]);
}

#[needs("locust", "uv")]
#[test]
fn a_worker_installs_the_locked_requirements_before_the_clock_starts() {
    let (world, target) = (World::new().with_python(), Recorder::start());
    let cluster = SmallCluster::start(&world, 1);
    write(&world, &task("import cowsay; self.client.get('/' + cowsay.__version__)"));
    // As PowerShell saves the output of `pip freeze`.
    let text = "\u{feff}cowsay==6.1\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    world.write("test/requirements.txt", text.collect::<Vec<_>>());

    submit(&world, &cluster, "-n 2", &target.url).end(10 * WITHIN).expect(0);

    assert_eq!(target.paths(), ["/6.1", "/6.1"]);
    assert_eq!(read_json(&world.path("out.json"))["account"][0]["missing"], 0);
}

#[needs("locust")]
#[test]
fn a_message_from_the_masters_test_stop_gets_its_replies() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let cluster = SmallCluster::start(&world, 2);
    let listeners = "
@events.init.add_listener
def init(environment, runner, **_):
    def add(**_): environment.process_exit_code = (environment.process_exit_code or 0) + 10
    runner.register_message('ask', lambda **_: runner.send_message('reply'))
    runner.register_message('reply', add)
    if isinstance(runner, MasterRunner):
        events.test_stop.add_listener(lambda **_: runner.send_message('ask'))";
    write(&world, &(task("self.client.get('/'); time.sleep(9)") + listeners));

    for place in ["--processes 2".to_owned(), format!("--gate {}", cluster.control.api)] {
        let line = format!("locust --headless -f FILE -u 2 -r 2 -t 2 {place}");
        let (ended, _) = run(&world, &line, &target.url);

        ended.expect(20);
    }
}

#[cfg(target_os = "linux")]
#[needs("locust")]
#[test]
fn the_memory_of_python_counts_toward_the_limit_of_its_worker() {
    let (world, target) = (World::new().with_python(), Recorder::start());
    let control = world.control();
    let worker = world.worker_with(&control, &["--cores", "1", "--memory", "256MiB"]);
    control.until_free(1);
    write(&world, &task("self.data = b'x' * (256 << 20); time.sleep(99)"));
    let line = format!("submit FILE -u 1 -d 5m --gate {}", control.api);
    start(&world, &line, &target.url).end(WITHIN).expect(0);
    worker.stderr.wait_for("almost out of memory", &worker.stdout);
}

#[needs("locust")]
#[test]
fn users_that_stop_because_their_process_has_missed_the_data_are_missing() {
    let (world, target) = (World::new().with_python(), Recorder::start());
    let cluster = SmallCluster::start(&world, 1);
    let listeners = "
rows = []
@events.init.add_listener
def init(runner, **_):
    runner.register_message('row', lambda **_: rows.append(1))
    if isinstance(runner, MasterRunner):
        events.test_start.add_listener(lambda **_: runner.send_message('row'))";
    let code = task("self.client.get('/'); os.kill(os.getpid(), 9) if rows else self.stop()");
    write(&world, &(code + listeners));
    let (ended, summary) = finish(&world, submit(&world, &cluster, "-u 1 -d 20s", &target.url));
    ended.expect(115);
    assert!(missing(&summary["account"][0], "vu_failed") > 0.0, "{ended}");
}
