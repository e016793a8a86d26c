//! The only place where a node reads clocks.

#![expect(clippy::disallowed_methods, reason = "roles get their time from here")]

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use hyperscale_model::{Time, WallTime};

/// A node's monotonic clock, and its offset from the wall clock.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    zero: Instant,
    wall_at_zero: WallTime,
}

impl Clock {
    /// Starts a clock at time zero.
    #[must_use]
    pub fn start() -> Self {
        let wall_at_zero = read_wall_clock();
        Self { zero: Instant::now(), wall_at_zero }
    }

    /// Monotonic time since the start of the clock.
    #[must_use]
    pub fn now(&self) -> Time {
        Time::from_nanos(u64::try_from(self.zero.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// The current wall-clock time, which may step when the system clock is adjusted.
    pub(crate) fn wall(&self) -> WallTime {
        read_wall_clock()
    }

    /// Converts a time of this clock for APIs that take an `Instant`.
    pub(crate) fn instant(&self, at: Time) -> Instant {
        self.zero + Duration::from_nanos(at.as_nanos())
    }

    /// The wall-clock time at which the clock started.
    #[must_use]
    pub const fn wall_at_zero(&self) -> WallTime {
        self.wall_at_zero
    }

    /// Sleeps until `at`. Never returns if `at` is `None`.
    pub(crate) async fn sleep_until(&self, at: Option<Time>) {
        match at {
            Some(at) => tokio::time::sleep_until(self.instant(at).into()).await,
            None => std::future::pending().await,
        }
    }
}

fn read_wall_clock() -> WallTime {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallTime(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
}
