//! Distinguishes a normal pause between the events of a stream from a stall.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Allowance for jitter, and for streams whose events have so far arrived in one burst.
const SLACK: Duration = Duration::from_millis(250);

/// The last arrival of a stream, and its longest gap between events.
#[derive(Debug, Default)]
pub struct Pace {
    last: Cell<Option<Instant>>,
    longest_gap: Cell<Duration>,
}

impl Pace {
    /// Records the arrival of an event.
    pub fn on_event(&self, at: Instant) {
        if let Some(last) = self.last.replace(Some(at)) {
            self.longest_gap.set(self.longest_gap.get().max(at.saturating_duration_since(last)));
        }
    }

    /// Forgets all arrivals, for a new response.
    pub fn restart(&self) {
        self.last.set(None);
        self.longest_gap.set(Duration::ZERO);
    }

    /// Whether an event has arrived, and the silence since the last one is not unusual.
    pub(crate) fn is_flowing(&self, now: Instant) -> bool {
        let usual = 2 * self.longest_gap.get() + SLACK;
        self.last.get().is_some_and(|last| now.saturating_duration_since(last) <= usual)
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_net::clock;

    use super::*;

    #[test]
    fn a_stream_flows_until_its_silence_is_unusual() {
        let (pace, start) = (Pace::default(), clock::now());
        let at = |ms| start + Duration::from_millis(ms);
        assert!(!pace.is_flowing(at(0)));

        pace.on_event(at(5_000));
        assert_eq!([5_250, 5_251].map(|ms| pace.is_flowing(at(ms))), [true, false]);

        pace.on_event(at(6_000));
        pace.on_event(at(6_010));
        assert_eq!([8_260, 8_261].map(|ms| pace.is_flowing(at(ms))), [true, false]);

        pace.restart();
        assert!(!pace.is_flowing(at(6_010)));
    }
}
