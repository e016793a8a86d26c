//! The top-level `setup` and `teardown`.

use hyperscale_testkit::{Recorder, World};

const TEST: &str = "
setup:
  - set: { tenant: 7 }
  - get: /create
  - assert: tenant > 0
  - set: { user: 8 }
workflows:
  main:
    load: { vus: 2, iterations: 2 }
    cores: 2
    steps:
      - get: /use/${tenant}
teardown:
  - get: /remove/${user}
  - get: /remove/${tenant}
";

#[cfg(unix)]
#[test]
fn setup_and_teardown_run_once_on_two_workers() {
    let world = World::new();
    let target = Recorder::start();
    let (control, _workers) = world.system(2);
    let test = world.write("test.yaml", format!("target: {}{TEST}", target.url));

    control.until_ended(&world.submit(&control, &test));

    let expected = ["/create", "/use/7", "/use/7", "/use/7", "/use/7", "/remove/8", "/remove/7"];
    assert_eq!(target.paths(), expected);
}

#[test]
fn a_failed_setup_skips_the_load_and_is_undone_even_with_debug() {
    let world = World::new();
    let target = Recorder::start();
    world.write("test.yaml", format!("target: {}{TEST}", target.url));

    let run = world.run(["run", "test.yaml", "--debug", "--set", "setup.2.assert=tenant < 0"]);

    run.expect(108);
    assert_eq!(target.paths(), ["/create", "/remove/7"]);
}

#[test]
fn a_successful_setup_does_not_hide_that_the_whole_load_failed() {
    let world = World::new();
    let target = Recorder::start();
    world.write("test.yaml", format!("target: {}{TEST}", target.url));

    let run =
        world.run(["run", "test.yaml", "--set", "workflows.main.steps.0.check=status == 418"]);

    run.expect(99);
    assert!(run.stdout.contains("all requests outside the setup and teardown failed"), "{run}");
    assert!(run.stderr.contains("main: 2 VUs × 2 iterations"), "{run}");
}
