//! The clock of scripts, which measure and wait in real time.

use std::time::Instant;

#[expect(clippy::disallowed_methods, reason = "scripts run on real machines only")]
pub(crate) fn now() -> Instant {
    Instant::now()
}
