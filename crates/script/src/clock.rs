//! The clock of scripts, which measure and wait in real time.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

#[expect(clippy::disallowed_methods, reason = "scripts run on real machines only")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// CPU time of this thread. It does not advance while the thread is descheduled.
pub(crate) fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}
