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
        let world = World::new().with_missing_load();
        let target = Recorder::start();
        write(&world, REACTIVE_SHAPE);

        let (ended, summary) = run(&world, &format!("run FILE --cores {cores}"), &target.url);

        ended.expect(0);
        assert_eq!(summary["status"], "completed", "{ended}");
        assert_eq!(target.count("/"), 3, "{ended}");
        assert_eq!(std::fs::read_to_string(world.path("effects")).unwrap(), "end\n");
    }
}

#[needs("locust")]
#[test]
fn a_watched_shape_controls_a_cluster() {
    let world = World::new().with_python().with_missing_load();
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
    let world = World::new().with_missing_load();
    let target = Recorder::start();
    write(&world, &REACTIVE_SHAPE.replace("< 3", "< 99"));
    let line = "locust --headless -f FILE --threshold failed<99% --out json=out.json";
    let client = start(&world, line, &target.url);
    target.until_count("/", 3);

    client.signal(rustix::process::Signal::INT);
    let (ended, _) = finish(&world, client);

    ended.expect(105);
}
