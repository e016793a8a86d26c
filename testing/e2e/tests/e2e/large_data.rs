//! Data files near the size limit.

use std::collections::BTreeSet;

use hyperscale_testkit::{Recorder, WITHIN, World};

const TEST: &str = "
data:
  rows: { csv: large.csv, pick: unique }
workflows:
  main:
    load: { vus: 1, iterations: 120 }
    steps: [ { name: get, get: '/${rows.id}' } ]
";

/// JSON writes a control character with six bytes, so 12 MB are enough to outgrow a blob.
#[test]
fn a_table_that_is_too_large_for_a_blob_as_json_runs_here_and_in_a_cluster() {
    let (world, target) = (World::new(), Recorder::start());
    let filler = "\u{1}".repeat(100_000);
    let rows: String = (0..120).map(|id| format!("{id},{filler}\n")).collect();
    world.write("large.csv", format!("id,filler\n{rows}"));
    let test = world.write("test.yaml", format!("target: {}{TEST}", target.url));
    let ids = || target.paths().into_iter().collect::<BTreeSet<_>>().len();

    world.start(["run", "test.yaml"]).end(WITHIN * 3).expect(0);
    assert_eq!((target.paths().len(), ids()), (120, 120));

    let (control, _workers) = world.system(1);
    control.until_ended(&world.submit(&control, &test));
    assert_eq!((target.paths().len(), ids()), (240, 120));
}
