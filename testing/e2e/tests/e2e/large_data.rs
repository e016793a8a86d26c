//! Data files near the size limit, and large data of scripts.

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

const SCRIPT: &str = "
import http from 'k6/http';

export const options = { vus: 20, iterations: 40, ext: { hyperscale: { memory: 8 } } };

export function setup() {
  const token = 'x'.repeat(1 << 10);
  return { users: Array.from({ length: MEBIBYTES << 10 }, (_, id) => ({ id, token })) };
}

export default function (data) {
  http.get(`TARGET/user/${data.users.at(-1).id}`);
}

export function teardown(data) {
  http.get(`TARGET/teardown/${data.users.length}`);
}
";

fn write_script(world: &World, target: &Recorder, mebibytes: u32) {
    world.write(
        "test.js",
        SCRIPT.replace("TARGET", &target.url).replace("MEBIBYTES", &mebibytes.to_string()),
    );
}

#[test]
fn vus_with_little_memory_share_50_mib_from_setup_here_and_in_a_cluster() {
    let (world, target) = (World::new(), Recorder::start());
    write_script(&world, &target, 50);
    let counts = || [target.count("/user/51199"), target.count("/teardown/51200")];

    world.start(["run", "test.js"]).end(WITHIN * 3).expect(0);
    assert_eq!(counts(), [40, 1]);

    let (control, _workers) = world.system(2);
    world.start(["submit", "test.js", "--watch", "--gate", &control.api]).end(WITHIN * 3).expect(0);
    assert_eq!(counts(), [80, 2]);
}

#[test]
fn too_much_data_from_setup_names_the_limit_and_is_torn_down() {
    let (world, target) = (World::new(), Recorder::start());
    write_script(&world, &target, 257);

    let ended = world.start(["run", "test.js"]).end(WITHIN * 3);

    ended.expect(107);
    assert!(ended.to_string().contains("the limit is 256 MiB; return only what"), "{ended}");
    assert_eq!(target.paths(), ["/teardown/263168"]);
}

#[test]
fn building_a_shared_array_may_take_more_memory_than_a_vu_has() {
    let (world, target) = (World::new(), Recorder::start());
    let script = "
        import http from 'k6/http';
        import { SharedArray } from 'k6/data';

        const sizes = new SharedArray('sizes', () => [new Uint8Array(300 << 20).length]);

        export default () => http.get(`TARGET/${sizes[0]}`);
    ";
    world.write("test.js", script.replace("TARGET", &target.url));

    world.run(["run", "test.js"]).expect(0);

    assert_eq!(target.paths(), ["/314572800"]);
}
