//! The one place where clocks are read.

#![expect(clippy::disallowed_methods, reason = "a benchmark measures time")]

use std::time::{Duration, Instant};

/// Now.
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Lets time pass: what is measured goes on beside this process.
pub(crate) fn sleep(time: Duration) {
    std::thread::sleep(time);
}

/// Waits for a condition.
pub(crate) fn until(
    what: &str,
    within: Duration,
    mut is_true: impl FnMut() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let start = now();
    while !is_true()? {
        anyhow::ensure!(start.elapsed() < within, "not within {within:?}: {what}");
        sleep(Duration::from_millis(2));
    }
    Ok(())
}
