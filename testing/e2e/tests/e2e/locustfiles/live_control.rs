//! Locust's runner controls the load under Hyperscale's own commands.

use hyperscale_testkit::SmallCluster;

use super::*;

/// Each user sends one request, and the shape adds a user for each request that it has seen.
const REACTIVE_SHAPE: &str = "
class Shopper(HttpUser):
    wait_time = constant(999)
    tasks = [lambda self: self.client.get('/')]

class Shape(LoadTestShape):
    def tick(self) -> tuple[int, int] | None:
        requests = self.runner.stats.num_requests
        if requests < 3:
            return requests + 1, 10
        os.system('echo end >> effects')
        return None
";

#[needs("locust")]
#[test]
fn a_shape_reacts_to_statistics_and_has_its_side_effects_once() {
    for cores in [1, 2] {
        let world = World::new();
        let target = Recorder::start();
        write(&world, REACTIVE_SHAPE);

        let (ended, summary) = run(&world, &format!("run FILE --cores {cores}"), &target.url);

        ended.expect(0);
        assert_eq!(summary["status"], "completed", "{ended}");
        assert_eq!(target.count("/"), 3, "{ended}");
        assert_eq!(std::fs::read_to_string(world.path("effects")).unwrap(), "end\n");
        assert!(ended.stdout.contains("up to 3 users ran for"), "{ended}");
    }
}

#[needs("locust")]
#[test]
fn a_watched_shape_controls_a_cluster() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let cluster = SmallCluster::start(&world, 2);
    write(&world, REACTIVE_SHAPE);

    let line = format!("submit FILE --watch --gate {}", cluster.control.api);
    let (ended, _) = run(&world, &line, &target.url);

    ended.expect(0);
    assert_eq!(target.count("/"), 3, "{ended}");
}

#[needs("locust")]
#[test]
fn a_watched_shape_that_can_be_planned_does_not_depend_on_its_client() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let cluster = SmallCluster::start(&world, 1);
    let by_time =
        REACTIVE_SHAPE.replace("self.runner.stats.num_requests", "int(self.get_run_time())");
    write(&world, &by_time.replace("os.system('echo end >> effects')", "pass"));

    let line = format!("submit FILE --watch --gate {}", cluster.control.api);
    let (ended, _) = run(&world, &line, &target.url);

    ended.expect(0);
    assert_eq!(target.count("/"), 3, "{ended}");
    assert!(!ended.stdout.contains("users ran for"), "only a live shape has this note: {ended}");
}

#[needs("locust")]
#[test]
fn a_shape_that_raises_an_exception_fails_the_test() {
    let world = World::new();
    let target = Recorder::start();
    write(&world, &REACTIVE_SHAPE.replace("return None", "raise KeyError"));

    let (ended, _) = run(&world, "run FILE --cores 1", &target.url);

    ended.expect(107);
    assert!(ended.stdout.contains("KeyError"), "{ended}");
}

#[needs("locust")]
#[test]
fn an_interrupted_shape_does_not_pass_its_thresholds() {
    let world = World::new();
    let target = Recorder::start();
    write(&world, &REACTIVE_SHAPE.replace("< 3", "< 99"));
    let line = "locust --headless -f FILE --threshold failed<99% --out json=out.json";
    let client = start(&world, line, &target.url);
    target.until_count("/", 3);

    client.signal(rustix::process::Signal::INT);
    let (ended, _) = finish(&world, client);

    ended.expect(105);
}

/// Ramps to two users in one second, and then holds them while the Python condition is true.
fn shape_while(condition: &str) -> String {
    format!(
        "
log = open('effects', 'ab', buffering=0)

class Shopper(HttpUser):
    wait_time = constant(0.1)
    @task
    def buy(self) -> None:
        self.client.get('/')
        self.environment.has_bought = True

class Shape(LoadTestShape):
    def tick(self) -> tuple[int, int] | None:
        return (2, 1) if {condition} else None
"
    )
}

#[needs("locust")]
#[test]
fn an_interrupted_shape_gives_its_verdict_only_if_it_is_endless() {
    for (condition, code) in [("True", 0), ("self.get_run_time() < 3600", 105)] {
        let world = World::new();
        let target = Recorder::start();
        write(&world, &shape_while(condition));
        let line = "locust --headless -f FILE --threshold failed<99% --out json=out.json";
        let client = start(&world, line, &target.url);
        target.until_count("/", 3);

        client.signal(rustix::process::Signal::INT);
        let (ended, _) = finish(&world, client);

        ended.expect(code);
    }
}

#[needs("locust")]
#[test]
fn reset_stats_makes_the_first_ramp_of_a_shape_the_warmup() {
    let world = World::new();
    let target = Recorder::start();
    write(&world, &shape_while("self.get_run_time() < 3"));

    let (ended, summary) = run(&world, "locust --headless -f FILE --reset-stats", &target.url);

    ended.expect(0);
    assert_eq!(summary["after_warmup"]["warmup_ms"], 1_000, "{ended}");
}

#[needs("locust")]
#[test]
fn a_forecast_cannot_write_to_an_open_file() {
    let world = World::new();
    let target = Recorder::start();
    write(&world, &shape_while("self.get_run_time() < 1 or not log.write(b'end')"));

    // The shape ends before its ramp does.
    let line = "locust --headless -f FILE --reset-stats --set run.max_missing=50%";
    let (ended, _) = run(&world, line, &target.url);

    ended.expect(0);
    assert!(ended.stderr.contains("add --set run.warmup"), "{ended}");
    assert_eq!(std::fs::read_to_string(world.path("effects")).unwrap(), "end");
}

#[needs("locust")]
#[test]
fn a_planned_shape_that_departs_from_its_plan_fails_the_test() {
    let world = World::new();
    let target = Recorder::start();
    let has_bought = "hasattr(self.runner.environment, 'has_bought')";
    write(&world, &shape_while(&format!("self.get_run_time() < 20 and not {has_bought}")));

    let line = "run FILE --cores 1 --set workflows.Shopper.start_after=0s";
    let (ended, _) = run(&world, line, &target.url);

    ended.expect(107);
    assert!(ended.stdout.contains("another load than planned"), "{ended}");
}

#[needs("locust")]
#[test]
fn the_keys_need_enough_users_for_all_workers() {
    let world = World::new();
    let target = Recorder::start();
    let checks = "
from locust.env import Environment
from hyperscale_host.description import fills_all_workers
class Admin(Shopper):
    fixed_count = 1
for classes, workers, expected in [([Shopper], 4, True), ([Shopper], 5, False), ([Shopper, Admin], None, False)]:
    settings = {'users': 4, 'requested_spread': workers}
    assert fills_all_workers(Environment(user_classes=classes), settings) == expected
";
    write(&world, &(task("pass") + checks));

    let ended = start(&world, "plan FILE", &target.url).end(WITHIN);

    ended.expect(0);
}

#[needs("locust")]
#[test]
fn a_shape_that_misses_its_peak_or_its_end_is_inconclusive() {
    let too_slow = shape_while("self.get_run_time() < 2").replace("(2, 1)", "(50, 1)");
    let quits =
        shape_while("self.get_run_time() < 3600").replace("has_bought = True", "runner.quit()");

    for code in [too_slow, quits] {
        let world = World::new();
        let target = Recorder::start();
        write(&world, &code);

        let line = "locust --headless -f FILE --threshold failed<99%";
        let (ended, _) = run(&world, line, &target.url);

        ended.expect(115);
    }
}

#[needs("locust")]
#[test]
fn a_live_shape_has_the_analysis_of_a_ramp() {
    let world = World::new();
    let target = Recorder::start();
    let code = "
class Shopper(HttpUser):
    wait_time = constant(0.1)
    tasks = [lambda self: self.client.get('/')]

class Shape(LoadTestShape):
    steps = [5, 5, 10, 10, 15, 15, 15, 15]
    def tick(self) -> tuple[int, int] | None:
        return (self.steps.pop(0), 100) if self.steps else None
";
    write(&world, code);

    let (ended, summary) = run(&world, "run FILE --cores 1 --threshold failed<1%", &target.url);

    ended.expect(0);
    assert_eq!(summary["ramp"]["unit"], "vus", "{ended}");
    assert!(ended.stdout.contains("up to 15 users ran for"), "{ended}");
}

#[needs("locust")]
#[test]
fn the_web_ui_starts_a_job_on_a_gate_that_limits_the_duration() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let control = world.control_with("127.0.0.1:0", "127.0.0.1:0", &["--max-duration", "10m"]);
    let _worker = world.worker(&control);
    control.until_free(1);
    write(&world, REACTIVE_SHAPE);

    // Part of such a long stop timeout counts toward the limit.
    let web_ui = "--web-host 127.0.0.1 --web-port 0 --autostart --autoquit 1";
    let line = format!("locust -f FILE {web_ui} --stop-timeout 40 --gate {}", control.api);
    let (ended, summary) = run(&world, &line, &target.url);

    ended.expect(0);
    assert_eq!(summary["status"], "completed", "{ended}");
    assert_eq!(target.count("/"), 3, "{ended}");
    assert!(ended.stderr.contains("this run times out after"), "{ended}");
}

/// The iteration limit of locust-plugins ends the test when a user sees that it is the last one.
#[needs("locust")]
#[test]
fn users_that_end_together_do_not_count_each_other() {
    let world = World::new();
    let target = Recorder::start();
    let code = "
from locust.exception import StopUser

class Shopper(User):
    @task
    def leave(self) -> None:
        print(self.environment.runner.user_count, end=' ')
        raise StopUser()

    def on_start(self) -> None:
        all_started.wait()

all_started = gevent.event.Event()
events.spawning_complete.add_listener(lambda **_: all_started.set())
";
    write(&world, code);

    let (ended, _) = run(&world, "locust --headless -f FILE -u 5 -r 5 -t 3", &target.url);

    ended.expect(0);
    assert!(ended.stdout.contains("5 4 3 2 1"), "{ended}");
}
