//! The one place where the engine reads clocks.

#![expect(clippy::disallowed_methods, reason = "a load generator measures time")]

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The runtime's current time: the system's, unless a test has paused it.
#[inline]
pub fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// CPU time consumed by this thread.
pub fn thread_busy() -> Duration {
    hyperscale_system::clock::thread_cpu_time()
}

/// Waits until an instant.
pub async fn sleep_until(at: Instant) {
    tokio::time::sleep_until(at.into()).await;
}

/// Milliseconds since the Unix epoch, for load tests that read the time.
pub fn wall_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// As [`wall_micros`], for an instant of the recent past.
pub fn wall_micros_at(at: Instant) -> u64 {
    let age = u64::try_from(now().saturating_duration_since(at).as_micros()).unwrap_or(0);
    wall_micros().saturating_sub(age)
}

/// Microseconds since the Unix epoch, for times that another machine reads.
pub fn wall_micros() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}
