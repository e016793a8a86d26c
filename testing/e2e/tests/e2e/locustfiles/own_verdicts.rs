//! A locustfile that sets its own exit code passes only if its listeners have seen the whole test.

use hyperscale_testkit::{SmallCluster, get_json};

use super::*;

const SHOPPING: &str = "self.client.get('/'); time.sleep(0.2)";
const LISTENER: &str = "
@events.quitting.add_listener
def decide(environment, **_) -> None:
    if environment.stats.total.avg_response_time > 60_000:
        environment.process_exit_code = 3
";

fn submit(world: &World, cluster: &SmallCluster<'_>, flags: &str, host: &str) -> Process {
    start(world, &format!("submit FILE -u 1 {flags} --gate {}", cluster.control.api), host)
}

/// The verdict of the cluster's only job, in the list of jobs and in the job's status.
fn job_verdicts(cluster: &SmallCluster<'_>) -> [Value; 2] {
    let api = &cluster.control.api;
    let jobs = get_json(api, "/api/v1/jobs").unwrap();
    let job = jobs[0]["job"].as_str().unwrap();
    let status = get_json(api, &format!("/api/v1/jobs/{job}")).unwrap();
    [jobs[0]["verdict"].clone(), status["verdict"].clone()]
}

#[needs("locust")]
#[test]
fn a_detached_file_runs_but_passes_only_without_a_verdict_of_its_own() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let cluster = SmallCluster::start(&world, 1);
    for (listener, code) in [(LISTENER, 115), ("", 0)] {
        write(&world, &(task(SHOPPING) + listener));

        let submitted = submit(&world, &cluster, "-n 2", &target.url).end(WITHIN);
        let (watched, summary) = cluster.watch(submitted.stdout.trim());

        watched.expect(code);
        assert_eq!(summary["totals"]["requests"], 2, "{watched}");
        assert_eq!(submitted.stderr.contains("cannot pass without --watch"), code != 0);
    }
}

#[needs("locust")]
#[test]
fn others_see_a_pass_once_the_listeners_have_run() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let cluster = SmallCluster::start(&world, 1);
    write(&world, &(task(SHOPPING) + LISTENER));

    let client = submit(&world, &cluster, "-n 2 --watch --out json=out.json", &target.url);
    let (ended, summary) = finish(&world, client);
    let (watched, _) = cluster.watch(summary["job"].as_str().unwrap());

    ended.expect(0);
    watched.expect(0);
}

#[needs("locust")]
#[test]
fn a_killed_client_leaves_no_pass_behind() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let cluster = SmallCluster::start(&world, 1);
    write(&world, &(task(SHOPPING) + LISTENER));
    let mut client = submit(&world, &cluster, "-d 5s --watch", &target.url);
    target.until_count("/", 1);
    let output = client.stderr.text();
    let job = output.lines().find(|line| line.parse::<hyperscale_model::JobId>().is_ok()).unwrap();

    client.kill();
    let (watched, summary) = cluster.watch(job);

    watched.expect(115);
    assert!(summary["inconclusive"].to_string().contains("has not reported"), "{watched}");
    assert_eq!(job_verdicts(&cluster), ["inconclusive"; 2]);
}

#[needs("locust")]
#[test]
fn the_status_of_a_job_has_the_verdict_of_its_listeners() {
    for (limit_ms, code, verdict) in [("60_000", 0, "passed"), ("-1", 110, "broken")] {
        let world = World::new().with_python();
        let target = Recorder::start();
        let cluster = SmallCluster::start(&world, 1);
        write(&world, &(task(SHOPPING) + &LISTENER.replace("60_000", limit_ms)));

        let flags = "-n 2 --watch --threshold failed<1%";
        let ended = submit(&world, &cluster, flags, &target.url).end(WITHIN);

        ended.expect(code);
        until(verdict, WITHIN, || (job_verdicts(&cluster) == [verdict; 2]).then_some(()));
    }
}

#[needs("locust")]
#[test]
fn lost_statistics_matter_only_if_they_could_change_the_exit_code() {
    // The worker sends all of its load, but ends before it reports any request to the master.
    let loss = "
import locust.runners
locust.runners.WORKER_REPORT_INTERVAL = 999

def crash() -> None:
    os._exit(0)

@events.test_stop.add_listener
def lose_statistics(environment, **_) -> None:
    if environment.parsed_options.worker:
        crash()
";
    for (status, listener, code) in [(200, "", 0), (500, "", 1), (200, LISTENER, 115)] {
        let world = World::new();
        let target = world.target();
        let requests = task(&format!("{SHOPPING}; self.client.get('/status/{status}')"));
        write(&world, &(requests + loss + listener));

        let line = "locust --headless -f FILE -u 2 -r 2 -t 2 --processes 2";
        let (ended, _) = run(&world, line, &target.url(""));

        ended.expect(code);
        assert!(ended.stderr.contains("Locust's statistics lack"), "{ended}");
    }
}

#[needs("locust")]
#[test]
fn an_exit_in_the_listener_of_a_worker_fails_a_run() {
    let world = World::new();
    let target = Recorder::start();
    let listener = "
@events.quitting.add_listener
def decide(environment, **_) -> None:
    if environment.parsed_options.worker:
        raise SystemExit(4)
";
    write(&world, &(task(SHOPPING) + listener));

    let (ended, _) = run(&world, "run FILE -u 2 -n 2 --cores 2", &target.url);

    ended.expect(110);
}

#[needs("locust")]
#[test]
fn a_starved_test_without_requests_does_not_exit_with_zero() {
    let world = World::new();
    let target = Recorder::start();
    write(&world, &task("gevent.monkey.get_original('time', 'sleep')(2)"));

    let (ended, _) = run(&world, "locust --headless -f FILE -t 3", &target.url);

    ended.expect(115);
}

#[needs("locust")]
#[test]
fn a_test_is_not_said_to_go_on_without_the_client_that_runs_its_shape() {
    // The shape blocks its process for longer than the workers' shortened timeout.
    let shape = "
import sys
sys.modules['hyperscale_host.post'].LOST_S = 2

class Shape(LoadTestShape):
    def tick(self) -> tuple[int, int] | None:
        if not self.runner.stats.num_requests:
            return 2, 10
        gevent.monkey.get_original('time', 'sleep')(5)
        return None
";
    let world = World::new();
    let target = Recorder::start();
    write(&world, &(task(SHOPPING) + shape));

    let (ended, summary) = run(&world, "run FILE --cores 2", &target.url);

    let warnings = summary["script_warnings"].to_string();
    assert!(warnings.contains("so it could not change the number of users"), "{ended}");
    assert!(!warnings.contains("went on"), "{ended}");
}
