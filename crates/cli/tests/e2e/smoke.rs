//! `--smoke` sends one iteration of each workflow, and fails on any error.

use hyperscale_testkit::World;

const WORKFLOWS: &str = "\
workflows:
  browse:
    load: { vus: 50, duration: 10m }
    steps: [ { get: /json } ]
  buy:
    load: { rate: 100/s, duration: 10m }
    steps: [ { get: /status/500 } ]
thresholds: [ requests > 1000 ]
";

#[test]
fn a_smoke_run_fails_only_if_a_selected_workflow_has_an_error() {
    let world = World::new();
    let target = world.target();
    world.write("shop.yaml", format!("target: {}\n{WORKFLOWS}", target.url("")));

    world.run(["run", "shop.yaml", "--smoke"]).expect(99);
    world.run(["run", "shop.yaml", "--smoke", "--workflow", "browse"]).expect(0);

    assert_eq!(target.counted().requests, 3);
}

#[test]
fn a_debug_run_exits_as_a_smoke_run_does() {
    let world = World::new();
    let target = world.target();
    world.write("shop.yaml", format!("target: {}\n{WORKFLOWS}", target.url("")));
    let check = "import { check } from 'k6'; export default () => check(1, { two: n => n == 2 });";
    world.write("check.js", check);

    world.run(["run", "shop.yaml", "--debug"]).expect(99);
    world.run(["run", "shop.yaml", "--debug", "--workflow", "browse"]).expect(0);
    world.run(["run", "check.js", "--debug"]).refuses(99, &["FAILED"]);
}
