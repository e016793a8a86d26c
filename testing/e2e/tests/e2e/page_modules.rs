//! The JavaScript modules of the web UI, run in Node.js.

use std::process::Command;

use hyperscale_metrics::CoarseHistogram;
use hyperscale_test_requires::needs;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/page");

#[needs("node")]
#[test]
fn javascript_unit_tests_pass() {
    let folder = format!("{PAGE}/tests-js");
    // Pass each file, because Node.js versions treat a directory argument differently.
    let files = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
    let output = Command::new("node").arg("--test").args(files).output().expect("node starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

/// The gate and the pages must use the same latency buckets.
#[needs("node")]
#[test]
fn the_pages_know_the_buckets_that_gates_send() {
    let program = format!(
        "import {{ BUCKETS }} from '{PAGE}/files/shaper.js'; console.log(JSON.stringify(BUCKETS));",
    );
    let node = Command::new("node").args(["--input-type=module", "-e", &program]).output();
    let output = node.expect("node starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let known: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let lowest = known["lowest"].as_f64().unwrap() * 1e6;
    assert!((lowest - CoarseHistogram::LOWEST.as_nanos() as f64).abs() < 1e-6, "{lowest} ns");
    assert_eq!(known["parts"], CoarseHistogram::BUCKETS_PER_OCTAVE);
    assert_eq!(known["count"], CoarseHistogram::COUNT);
}
