//! What the file does to end a user or the test must not turn into a pass.

use hyperscale_testkit::missing;

use super::*;

#[needs("locust")]
#[test]
fn thresholds_still_decide_after_the_file_has_quit() {
    let (world, target) = (World::new(), Recorder::start());
    write(&world, &task("self.client.get('/'); self.environment.runner.quit()"));
    for (flags, code, headline) in [
        ("-u 1", 0, "DONE: "),
        ("--threshold latency.p50<1us", 99, "FAILED: 1 of 1"),
        ("--rate 5/s", 115, "INCONCLUSIVE: "),
    ] {
        let (ended, _) =
            run(&world, &format!("locust --headless -f FILE -t 60 {flags}"), &target.url);
        ended.expect(code);
        assert!(ended.stderr.contains(headline), "{ended}");
    }
}

#[needs("locust")]
#[test]
fn the_exit_code_of_any_process_reaches_the_reports_and_the_history() {
    let (world, target) = (World::new(), Recorder::start());
    write(&world, &task("self.client.get('/'); self.environment.process_exit_code = 5"));
    for cores in [1, 2] {
        let (ended, summary) =
            run(&world, &format!("run FILE -u 2 -n 2 --cores {cores}"), &target.url);
        ended.expect(110);
        for shown in [ended, world.run(["results", summary["job"].as_str().unwrap()])] {
            assert!(
                shown.stdout.contains("FAILED: the locustfile ended with exit code 5"),
                "{shown}"
            );
        }
    }
}

#[needs("locust")]
#[test]
fn users_that_stop_for_lack_of_data_do_not_fill_a_rate() {
    let (world, target) = (World::new(), Recorder::start());
    let code = task("ROWS and self.client.get(ROWS.pop()); raise exception.StopUser()");
    let rest = "    def on_stop(self): self.client.get('/out')\nROWS = ['/row'] * 3\nfrom locust import exception";
    write(&world, &(code + rest));
    let (ended, summary) = run(&world, "run FILE --rate 5/s -d 3s --cores 1", &target.url);
    ended.expect(115);
    assert_eq!(target.count("/row"), 3);
    assert_eq!(summary["account"][0]["done"], 3, "{ended}");
}

#[needs("locust")]
#[test]
fn a_task_that_is_blocked_outside_of_its_requests_is_missing_load_but_one_that_sleeps_is_not() {
    let (world, target) = (World::new(), Recorder::start());
    for (wait, exit_code) in [("gevent.event.Event().wait(3)", 115), ("time.sleep(3)", 0)] {
        let code = task(&format!(
            "next(TURNS) in (40, 41) and {wait}; self.client.get('/'); time.sleep(0.05)"
        ));
        write(&world, &(code + "import itertools\nTURNS = itertools.count()"));

        let (ended, summary) = run(&world, "run FILE -u 2 -d 6s --cores 1", &target.url);

        ended.expect(exit_code);
        let stuck = missing(&summary["account"][0], "task_stuck");
        assert_eq!(stuck > 4.0, exit_code == 115, "{ended}");
        assert_eq!(ended.stdout.contains("stuck at locustfile.py:5"), exit_code == 115, "{ended}");
    }
}

#[needs("locust")]
#[test]
fn users_that_wait_for_data_are_missing_load() {
    let (world, target) = (World::new(), Recorder::start());
    let code = task("with ACCOUNT: self.client.get('/'); time.sleep(99)");
    write(&world, &(code + "ACCOUNT = gevent.lock.Semaphore()"));
    let (ended, summary) = run(&world, "run FILE -u 4 -d 4s --cores 1", &target.url);
    ended.expect(115);
    assert!((6.0..=12.0).contains(&missing(&summary["account"][0], "task_stuck")), "{ended}");
}
