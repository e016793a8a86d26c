//! Decides which waits for a row lease count as long, and are therefore reported at once.
//!
//! A brief wait is normal, for example while a load starts. But many brief waits slow the VUs down
//! as much as a long one, so recent waits are added up.
//!
//! The other waits count only if they reach [`hyperscale_metrics::BRIEF_WAITS_COUNT_FROM`].

use std::time::{Duration, Instant};

/// Waits count once they add up to this much.
const LONG_WAIT: Duration = Duration::from_secs(1);
/// A wait is forgotten after the core has run for this many times its length.
const FORGOTTEN_AFTER: u32 = 10;

/// The current and the recent waits of a core for a lease.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LeaseWaits {
    waiting_since: Option<Instant>,
    last_wait_end: Option<Instant>,
    /// The total of the earlier waits that are not forgotten yet.
    earlier_waits: Duration,
}

impl LeaseWaits {
    /// Begins a wait, unless the core is waiting already.
    pub(crate) fn begin(&mut self, now: Instant) {
        if self.waiting_since.is_some() {
            return;
        }

        self.waiting_since = Some(now);
        if let Some(last_wait_end) = self.last_wait_end {
            let forgotten = now.saturating_duration_since(last_wait_end) / FORGOTTEN_AFTER;
            self.earlier_waits = self.earlier_waits.saturating_sub(forgotten);
        }
    }

    pub(crate) fn end(&mut self, now: Instant) {
        let Some(total) = self.total(now) else { return };

        // The limit lets the core recover quickly from an outage.
        self.earlier_waits = total.min(LONG_WAIT);
        self.waiting_since = None;
        self.last_wait_end = Some(now);
    }

    /// Returns whether the core is in a wait that counts.
    pub(crate) fn is_long(&self, now: Instant) -> bool {
        self.total(now).is_some_and(|total| total >= LONG_WAIT)
    }

    /// The current wait plus the earlier ones, or `None` if the core is not waiting.
    fn total(&self, now: Instant) -> Option<Duration> {
        Some(self.earlier_waits + now.saturating_duration_since(self.waiting_since?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the milliseconds of running and then of waiting, and returns whether each wait counts.
    fn counted(periods: &[(u64, u64)]) -> Vec<bool> {
        let mut waits = LeaseWaits::default();
        let mut now = hyperscale_net::clock::now();
        let mut counted = Vec::new();

        for &(running_ms, waiting_ms) in periods {
            now += Duration::from_millis(running_ms);
            assert!(!waits.is_long(now), "the core is running");

            waits.begin(now);
            now += Duration::from_millis(waiting_ms);
            waits.begin(now); // Another VU finds no row.
            counted.push(waits.is_long(now));
            waits.end(now);
        }
        counted
    }

    #[test]
    fn a_single_wait_counts_after_a_second() {
        assert_eq!(counted(&[(0, 999)]), [false]);
        assert_eq!(counted(&[(0, 1_000)]), [true]);
    }

    #[test]
    fn frequent_short_waits_add_up() {
        assert_eq!(counted(&[(600, 400); 5]), [false, false, true, true, true]);
    }

    #[test]
    fn waits_for_a_small_share_of_the_time_never_count() {
        assert!(!counted(&[(950, 50); 1_000]).contains(&true));
    }

    #[test]
    fn an_outage_does_not_make_later_short_waits_count() {
        assert_eq!(counted(&[(0, 60_000), (950, 50), (950, 50)]), [true, false, false]);
    }
}
