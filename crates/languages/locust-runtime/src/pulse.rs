//! How far Python is behind and how busy it is, from its replies to pings.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The clock of a process, and the time that its event loop has slept.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ClockReading {
    pub(crate) now: Duration,
    pub(crate) idle: Duration,
}

impl ClockReading {
    /// The busy fraction since an earlier reading, in thousandths; `None` if no time has passed.
    pub(crate) fn busy_since(self, earlier: Self) -> Option<u16> {
        let idle = self.idle.saturating_sub(earlier.idle).as_micros() * 1_000;
        let idle = idle.checked_div(self.now.saturating_sub(earlier.now).as_micros())?;
        Some(1_000_u16.saturating_sub(u16::try_from(idle).unwrap_or(u16::MAX)))
    }
}

#[derive(Debug, Default)]
pub(crate) struct PingTracker {
    /// The pings without a reply, oldest first.
    pings: VecDeque<Instant>,
    pub(crate) latest: ClockReading,
}

impl PingTracker {
    pub(crate) fn on_ping(&mut self, now: Instant) {
        self.pings.push_back(now);
    }

    /// Returns the time for which the ping has waited.
    pub(crate) fn on_pong(&mut self, now: Instant, reading: ClockReading) -> Duration {
        let waited = self.backlog(now);
        self.pings.pop_front();
        self.latest = reading;
        waited
    }

    /// The time for which the oldest ping without a reply has waited.
    pub(crate) fn backlog(&self, now: Instant) -> Duration {
        self.pings.front().map_or(Duration::ZERO, |sent| now.saturating_duration_since(*sent))
    }
}
