//! Steps of YAML tests that call JavaScript.

use hyperscale_testkit::World;

const TEST: &str = "\
workflows:
  main:
    load: { vus: 1, iterations: 1 }
    steps:
      - get: /json
      - script: { file: counter.js }
      - script: { file: other.js }
      - script: { file: counter.js }
thresholds: [ checks.share > 0% ]
";

const COUNTER: &str = "\
import { check } from 'k6';
let calls = 0;
export default () => check(++calls, { 'is the second call': (count) => count === 2 });
";

#[test]
fn a_script_keeps_its_variables_while_its_vu_calls_another_script() {
    let world = World::new();
    let target = world.target();
    world.write("test.yaml", format!("target: {}\n{TEST}", target.url("")));
    world.write("counter.js", COUNTER);
    world.write("other.js", "export default () => {};");

    world.run(["run", "test.yaml"]).expect(0);
}
