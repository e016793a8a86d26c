//! Checks that the benchmark program starts. This test also makes `cargo test` build it next to the
//! binary that it measures, so that CI can run its short form.

use std::process::Command;

#[test]
fn the_benchmarks_are_listed() {
    let output =
        Command::new(env!("CARGO_BIN_EXE_hyperscale-bench")).arg("--help").output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();

    assert!(text.contains("failover") && text.contains("conformance"), "{text}");
}
