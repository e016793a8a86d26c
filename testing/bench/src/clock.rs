//! The one place where clocks are read.

#![expect(clippy::disallowed_methods, reason = "a benchmark measures time")]

use std::time::{Duration, Instant};

pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Blocks this thread; the measured work runs in other processes.
pub(crate) fn sleep(time: Duration) {
    std::thread::sleep(time);
}

/// Polls a condition until it is true, or fails after `within`.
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
