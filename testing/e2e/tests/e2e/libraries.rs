//! The built-in chai and Papa Parse against the originals from npm, both in our script engine.

use std::path::Path;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, read_json};

/// Runs a script of `scripts/libraries`, which has one check for each of its comparisons.
fn compare(script: &str, comparisons: u64) {
    let world = World::new();
    let folder =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/cli/tests/scripts/libraries");
    let mut command = world.command();
    command.args(["run", "--quiet", "--summary-export", "summary.json"]).arg(folder.join(script));

    let ended = Process::start(&mut command).end(5 * WITHIN);

    ended.expect(0);
    let checks = &read_json(&world.path("summary.json"))["metrics"]["checks"];
    let counts = (checks["passes"].as_u64(), checks["fails"].as_u64());
    assert_eq!(counts, (Some(comparisons), Some(0)), "{ended}");
}

#[needs("npm:chai")]
#[test]
fn chai_has_the_members_outcomes_and_messages_of_the_original() {
    compare("chai.js", 6);
}

#[needs("npm:papaparse")]
#[test]
fn papa_parse_has_the_members_and_results_of_the_original() {
    compare("papaparse.js", 8);
}
