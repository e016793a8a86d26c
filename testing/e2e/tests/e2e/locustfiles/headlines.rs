//! The headline and the exit code of locustfiles that fail, give up, sleep, or hang.

use hyperscale_testkit::missing;

use super::*;

#[needs("locust")]
#[test]
fn failed_requests_fail_a_file_without_thresholds() {
    let world = World::new();
    let target = world.target();
    for rest in ["", "self.environment.process_exit_code = 0"] {
        write(
            &world,
            &task(&format!("self.client.get('/'); self.client.get('/status/500'); {rest}")),
        );

        let (ended, _) = run(&world, "run FILE -u 1 -n 2", &target.url(""));

        ended.expect(99);
        assert!(ended.stdout.contains("FAILED: 50.0 % of the requests failed"), "{ended}");
    }
}

#[needs("locust")]
#[test]
fn a_user_that_stops_is_missing_load_only_after_a_failed_request() {
    let world = World::new();
    let target = world.target();
    for (status, cause) in [(503, "vu_failed"), (200, "vu_stopped")] {
        let login = format!(
            "
    def on_start(self):
        self.client.get('/status/{status}')
        raise StopUser()
from locust.exception import StopUser"
        );
        write(&world, &(task("pass") + &login));

        let (ended, summary) = run(&world, "run FILE -u 1 -d 2s", &target.url(""));

        assert!(missing(&summary["account"][0], cause) > 0.0, "{ended}");
    }
}

#[needs("locust")]
#[test]
fn a_listener_on_a_worker_sees_its_own_counter_and_all_statistics() {
    let world = World::new();
    let target = Recorder::start();
    let listener = "
seen = []
@events.quitting.add_listener
def decide(environment, **_):
    if seen:
        environment.process_exit_code = environment.stats.total.num_requests";
    write(&world, &(task("seen.append(self.client.get('/'))") + listener));

    let (ended, _) = run(&world, "run FILE -u 2 -n 6 --cores 2", &target.url);

    ended.expect(110);
    assert!(ended.stdout.contains("FAILED: the locustfile ended with exit code 6"), "{ended}");
}

#[needs("locust")]
#[test]
fn a_ramp_that_cannot_reach_its_users_is_inconclusive() {
    let world = World::new();
    let target = Recorder::start();
    write(&world, &task("self.client.get('/'); time.sleep(9)"));

    let (ended, summary) = run(
        &world,
        "locust --headless -f FILE -u 100 -r 1 -t 2 --set run.max_missing=90%",
        &target.url,
    );

    ended.expect(115);
    assert_eq!(summary["verdict"], "inconclusive", "{ended}");
    assert!(ended.stderr.contains("INCONCLUSIVE: the ramp reaches only 2 of 100 users"), "{ended}");
}

#[needs("locust")]
#[test]
fn a_task_that_sleeps_at_the_end_is_not_doubted() {
    let world = World::new();
    let target = Recorder::start();
    write(
        &world,
        &(task("self.client.get('/'); time.sleep(PAUSES.pop())") + "PAUSES = [99, 0, 0, 0]"),
    );

    let (ended, _) = run(
        &world,
        "run FILE -u 1 -d 3s --threshold failed<1% --set run.max_missing=90%",
        &target.url,
    );

    ended.expect(0);
    assert!(ended.stdout.contains("PASSED: the test met its threshold"), "{ended}");
}

#[needs("locust")]
#[test]
fn a_freeze_is_a_stall_whichever_client_has_sent_the_request() {
    let world = World::new();
    let target = world.target();
    write(
        &world,
        "
def browse(user):
    for path in ['/'] * 5 + ['/delay/2500']:
        with events.request.measure('page', 'home'):
            user.client.get(path, name='home')
    time.sleep(99)
class Engine(HttpUser):
    tasks = [browse]
class Python(FastHttpUser):
    tasks = [browse]",
    );

    let (ended, summary) = run(&world, "run FILE -u 2 -d 6s --cores 1", &target.url(""));

    ended.expect(115);
    for account in summary["account"].as_array().unwrap() {
        assert!((2.0..4.0).contains(&missing(account, "stalled")), "{ended}");
    }
}

#[needs("locust")]
#[test]
fn ctrl_c_is_the_normal_end_of_a_test_without_a_duration() {
    let world = World::new();
    let target = Recorder::start();
    write(&world, &task("self.client.get('/'); time.sleep(0.2)"));
    let client = start(&world, "locust --headless -f FILE --out json=out.json", &target.url);
    target.until_count("/", 3);

    client.signal(rustix::process::Signal::INT);
    let (ended, summary) = finish(&world, client);

    ended.expect(0);
    assert!(summary["account"][0]["planned"].as_f64().unwrap() < 600.0, "{ended}");
    assert!(ended.stderr.contains("DONE: ") && ended.stderr.contains("1 user ran for"), "{ended}");
}
