//! Tests of `.cargo/test-runner`, with shell scripts instead of test binaries.

#![cfg(unix)]
#![expect(clippy::unwrap_used, reason = "a test may fail")]

use hyperscale_testkit::{Ended, Process, WITHIN, World};

fn run(limit: &str, script: &str) -> Ended {
    let world = World::new();
    // The runner recognizes a test binary by the name that Cargo gives its directory.
    let own_path = std::env::current_exe().unwrap();
    let directory = world.path(own_path.parent().unwrap().file_name().unwrap().to_str().unwrap());
    std::fs::create_dir(&directory).unwrap();
    std::os::unix::fs::symlink("/bin/sh", directory.join("sh")).unwrap();

    let mut runner = world.of(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.cargo/test-runner"));
    runner.env("HYPERSCALE_HANG_LIMIT", limit).arg(directory.join("sh")).args(["-c", script]);
    Process::start(&mut runner).end(WITHIN)
}

#[test]
fn output_and_exit_code_are_those_of_the_tests() {
    let ended = run("60", "echo 'test a ... FAILED'; printf 'no end of line'; exit 7");

    ended.expect(7);
    assert_eq!(ended.stdout, "test a ... FAILED\nno end of line");
}

#[test]
fn a_test_that_hangs_is_named_and_ended_with_its_processes() {
    let ended = run(
        "3",
        "echo 'test slow has been running for over 60 seconds
test slow_for_ever has been running for over 60 seconds
test slow ... ok'; (sleep 50; echo survived >&2) & wait",
    );

    ended.refuses(101, &["These still run:\nslow_for_ever\n"]);
    assert!(!ended.stderr.contains("slow\n") && !ended.stderr.contains("survived"), "{ended}");
}
