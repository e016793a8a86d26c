//! Decides when unacknowledged deltas are sent again, and how many of them.
//!
//! A working link rarely loses a delta. An acknowledgment is usually missing because a gate or the
//! leader is slow, and repeating the whole backlog would slow the leader down further. So a silence
//! repeats only the oldest delta. If the acknowledgment then covers exactly the repeated deltas, the
//! later ones were probably lost too, and the next silence repeats twice as many.

use std::time::Duration;

use hyperscale_model::{DeltaSeq, Time};

/// The timer that all deltas of one attempt share.
#[derive(Debug, Default)]
pub(crate) struct ResendTimer {
    /// When the current silence began; `None` while no delta is in flight.
    silent_since: Option<Time>,
    /// The first delta after those that the last silence has repeated, and their number.
    last_repetition: Option<(DeltaSeq, u64)>,
}

impl ResendTimer {
    /// Starts the timer, unless an older delta is already in flight.
    pub(crate) fn on_sent(&mut self, now: Time) {
        self.silent_since.get_or_insert(now);
    }

    /// Ends the silence, because an acknowledgment has covered further deltas.
    pub(crate) fn on_progress(&mut self, now: Time, has_more_in_flight: bool) {
        self.silent_since = has_more_in_flight.then_some(now);
    }

    /// The time at which a silence of the length `timeout` ends.
    pub(crate) fn deadline(&self, timeout: Duration) -> Option<Time> {
        self.silent_since.map(|since| since + timeout)
    }

    /// Begins another silence, and returns the first delta after those that must be repeated now.
    /// `oldest` is the first unacknowledged delta.
    pub(crate) fn expire(&mut self, now: Time, oldest: DeltaSeq) -> DeltaSeq {
        let count = match self.last_repetition {
            Some((next, count)) if next == oldest => count * 2,
            Some(_) | None => 1,
        };
        let next = DeltaSeq(oldest.0 + count);

        self.silent_since = Some(now);
        self.last_repetition = Some((next, count));
        next
    }
}
