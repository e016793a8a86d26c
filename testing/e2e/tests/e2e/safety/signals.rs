//! Signals that were ignored at startup.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, Recorder, WITHIN, World};
use rustix::process::Signal;

/// Runs a test of three requests, and sends the signals while the first one waits for its response.
fn finishes_despite_ignored_signals(world: &World, target: &Recorder, arguments: &str) {
    target.stall(true);
    let process =
        Process::start(&mut world.shell(&format!("trap '' HUP INT TERM; exec \"$0\" {arguments}")));
    target.until_count("/", 1);

    [Signal::HUP, Signal::INT, Signal::TERM].into_iter().for_each(|signal| process.signal(signal));
    target.stall(false);

    process.end(WITHIN).expect(0);
    assert_eq!(target.count("/"), 3);
}

#[test]
fn a_script_runs_to_its_end() {
    let world = World::new();
    let target = Recorder::start();
    let script = "
        import http from 'k6/http';
        import { sleep } from 'k6';
        export default function () { http.get('TARGET'); sleep(0.3); }";
    world.write("test.js", script.replace("TARGET", &target.url));

    finishes_despite_ignored_signals(&world, &target, "k6 run test.js --iterations 3");
}

#[needs("locust")]
#[test]
fn the_python_process_ignores_them_too() {
    let world = World::new();
    let target = Recorder::start();
    world.write(
        "locustfile.py",
        "
import os, signal
from locust import HttpUser, constant, task
class Visitor(HttpUser):
    wait_time = constant(0.3)
    @task
    def visit(self):
        self.client.get('/')
        for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
            os.kill(os.getpid(), number)",
    );

    finishes_despite_ignored_signals(
        &world,
        &target,
        &format!("run locustfile.py -u 1 -n 3 -H {}", target.url),
    );
}
