//! The periods in which the VUs of an attempt waited for the leader to lease them iterations.
//!
//! A crash loses the leased iterations, so a worker holds only enough for about a window. Without a
//! leader, its VUs therefore stop long before its execution lease ends.

use std::ops::Range;
use std::time::Duration;

use crate::{DeltaSummary, LoadCause};
use serde::{Deserialize, Serialize};

use super::STALLS_MAX;

/// A worker reports its waits once they add up to a second. With windows of a second, they began
/// about this long before the first window that has one.
const REPORT_DELAY: Duration = Duration::from_millis(500);

/// The waits of one attempt.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct IterationWaits {
    /// In job time.
    pub periods: Vec<Range<Duration>>,
    /// The mean number of waiting VUs in the last window that had any, rounded up.
    waiting_vus: u64,
}

impl IterationWaits {
    pub(super) const fn is_empty(&self) -> bool {
        self.periods.is_empty()
    }

    /// Adds the wait in the window that begins at the job time `start`, if it has one.
    pub(super) fn add(&mut self, window: &DeltaSummary, start: Duration, length: Duration) {
        let Some(counts) = &window.load else { return };
        let mut pauses = counts.paused_vu_time.iter();
        let Some(&(_, vu_micros)) = pauses.find(|(cause, _)| *cause == LoadCause::RowsLate) else {
            return;
        };

        // Workers report VU time, so the length of the wait follows from the number of VUs.
        let vus = self.waiting_vus.max(window.vus.into()).max(1);
        let end = start.saturating_add(Duration::from_micros(vu_micros / vus).min(length));
        let window_micros = u64::try_from(length.as_micros()).unwrap_or(u64::MAX).max(1);
        self.waiting_vus = vu_micros.div_ceil(window_micros);

        let began = start.saturating_sub(REPORT_DELAY);
        let is_full = self.periods.len() == STALLS_MAX;
        if let Some(last) = self.periods.last_mut()
            && (is_full || last.end >= began)
        {
            last.end = last.end.max(end);
        } else if counts.without_lease.is_zero() {
            // A window without an execution lease has a gap already.
            self.periods.push(began..end);
        }
    }
}
