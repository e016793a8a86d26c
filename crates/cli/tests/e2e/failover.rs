//! A cluster that loses a worker.

use hyperscale_testkit::{Recorder, World, missing};

const TEST: &str = "
workflows:
  main:
    load: { rate: 10/s, duration: 10s }
    steps: [ get: /x ]
";

#[test]
fn a_killed_worker_is_replaced_long_before_its_lease_ends() {
    let (world, target) = (World::new(), Recorder::start());
    // No test outlasts this lease, so only a proof can move the load.
    let control = world.control_with("127.0.0.1:0", "127.0.0.1:0", &["--execution-lease", "10m"]);
    let mut first = world.worker(&control);
    control.until_free(1);
    let test = world.write("test.yaml", format!("target: {}{TEST}", target.url));
    let job = world.submit(&control, &test);
    target.until_count("/x", 1);
    let _second = world.worker(&control);
    control.until_free(1);

    first.kill();

    control.until_ended(&job);
    let account = &control.get(&format!("/jobs/{job}/results"))["summary"]["account"][0];
    let (lost, arrived) = (missing(account, "worker_lost"), target.count("/x"));
    assert!(lost > 0.0 && account["done"] == 100.0 - lost, "{account}");
    assert!((50..=100).contains(&arrived), "{arrived}");
}
