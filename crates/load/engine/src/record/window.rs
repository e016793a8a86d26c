//! Window boundaries. A measurement belongs to the window in which it was due, whenever it ends.

use std::time::{Duration, Instant};

/// Shorter windows are extended to this length, which also rules out a division by zero.
const LENGTH_MIN: Duration = Duration::from_millis(10);

/// The windows of an attempt, and the one into which its core counts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OpenWindow {
    /// The instant at which the job time was zero.
    zero: Instant,
    length: Duration,
    pub(crate) number: u64,
    begin: Instant,
    pub(crate) end: Instant,
}

impl OpenWindow {
    /// The window that contains `at`.
    pub(crate) fn at(zero: Instant, length: Duration, at: Instant) -> Self {
        let length = length.max(LENGTH_MIN);
        Self { zero, length, number: 0, begin: zero, end: zero }.moved_to(at)
    }

    /// The window of the same attempt that contains `at`.
    pub(crate) fn moved_to(self, at: Instant) -> Self {
        let number = self.number_of(at);
        let nanos = self.length.as_nanos().saturating_mul(u128::from(number));
        let begin = self.zero + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        Self { number, begin, end: begin + self.length, ..self }
    }

    /// The last instant of the window before it.
    pub(crate) fn just_before(self) -> Instant {
        self.begin.checked_sub(Duration::from_nanos(1)).unwrap_or(self.zero)
    }

    #[inline]
    pub(crate) fn contains(self, at: Instant) -> bool {
        (self.begin..self.end).contains(&at)
    }

    pub(crate) fn number_of(self, at: Instant) -> u64 {
        let elapsed = at.saturating_duration_since(self.zero).as_nanos();
        u64::try_from(elapsed / self.length.as_nanos()).unwrap_or(u64::MAX)
    }
}
