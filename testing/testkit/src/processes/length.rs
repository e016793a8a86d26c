//! Test length: `HYPERSCALE_E2E` selects the long forms.

use std::time::Duration;

/// Whether tests run in their pre-release form, or in the even longer nightly one.
pub fn is_long() -> bool {
    std::env::var("HYPERSCALE_E2E").is_ok_and(|value| value == "long") || is_nightly()
}

/// Whether tests run in their nightly form.
pub fn is_nightly() -> bool {
    std::env::var("HYPERSCALE_E2E").is_ok_and(|value| value == "nightly")
}

/// Whether the soak test runs for its full half hour.
pub fn is_soak() -> bool {
    std::env::var("HYPERSCALE_E2E").is_ok_and(|value| value == "soak")
}
/// Prints a measured time. It depends on the machine's other load, so only the long form, which
/// needs a quiet machine, asserts the goal.
#[track_caller]
#[expect(clippy::print_stdout, reason = "it prints what it measured")]
pub fn measured(what: &str, took: Duration, goal_seconds: u64) {
    println!("{what}: {took:?}, with a goal of {goal_seconds} s");
    assert!(!is_long() || took < Duration::from_secs(goal_seconds), "{what}: {took:?}");
}
