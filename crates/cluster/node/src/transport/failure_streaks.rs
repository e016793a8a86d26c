//! Decides when failed dials of an advertised address deserve a warning.
//!
//! Such an address is often stale for a moment, and that of a dead node is dialed for a long time.
//! But a node that advertises a wrong address must be noticed, so each streak gets one warning.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use hyperscale_model::Time;

const FAILURES_UNTIL_WARNING: u64 = 5;
/// A streak ends after this time without a failure, which is longer than any failed dial takes.
const STREAK_ENDS_AFTER: Duration = Duration::from_secs(30);

/// The addresses that have failed recently.
#[derive(Debug, Default)]
pub(crate) struct FailureStreaks(BTreeMap<SocketAddr, Streak>);

#[derive(Debug)]
struct Streak {
    failures: u64,
    failed_at: Time,
}

impl FailureStreaks {
    /// Counts a failure, and returns whether to warn about it.
    pub(crate) fn record_failure(&mut self, now: Time, address: SocketAddr) -> bool {
        self.0.retain(|_, streak| now < streak.failed_at + STREAK_ENDS_AFTER);

        let streak = self.0.entry(address).or_insert(Streak { failures: 0, failed_at: now });
        streak.failures += 1;
        streak.failed_at = now;
        streak.failures == FAILURES_UNTIL_WARNING
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_long_streak_of_failures_gets_one_warning() {
        let address = SocketAddr::from(([127, 0, 0, 1], 7700));
        let mut streaks = FailureStreaks::default();
        let failed_at = (0..3).chain(100..400).chain(500..510);

        let warned_at: Vec<u64> = failed_at
            .filter(|&second| streaks.record_failure(Time::from_secs(second), address))
            .collect();

        assert_eq!(warned_at, [104, 504]);
    }
}
