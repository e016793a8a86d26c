//! Holds back the brief waits of looping VUs for unique rows, until it is clear that they count.
//!
//! The windows that contained these waits have been reported by then, so the tally subtracts the
//! waits from the VU time of the next windows instead.

use hyperscale_metrics::{BRIEF_WAITS_COUNT_FROM, vu_micros};

/// The waits of a core's VUs since its load began, in VU-microseconds.
#[derive(Debug, Default)]
pub(super) struct RowWaits {
    total: u64,
    /// The part of `total` that has not been counted as missing load yet.
    uncounted: u64,
}

impl RowWaits {
    /// Adds a long wait, which the caller counts as missing load at once.
    pub(super) const fn add_long_wait(&mut self, vu_time: u64) {
        self.total += vu_time;
    }

    pub(super) const fn add_brief_wait(&mut self, vu_time: u64) {
        self.total += vu_time;
        self.uncounted += vu_time;
    }

    /// Takes as much of the brief waits as fits into `available`, once the core's `vus` have waited
    /// long enough for them to count.
    pub(super) fn take_missing_load(&mut self, vus: u64, available: u64) -> u64 {
        if self.total < vu_micros(vus, BRIEF_WAITS_COUNT_FROM) {
            return 0;
        }

        let missing = self.uncounted.min(available);
        self.uncounted -= missing;
        missing
    }
}
