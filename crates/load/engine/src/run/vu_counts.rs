//! The VUs and iterations of an attempt on one core.

use std::cell::Cell;

/// Counts VUs that are in an iteration, and iterations that have ended.
#[derive(Debug, Default)]
pub struct VuCounts {
    active: Cell<u32>,
    /// The maximum since the last window: short iterations are seldom running at its end.
    peak: Cell<u32>,
    has_reported: Cell<bool>,
    completed: Cell<u64>,
    cut: Cell<u64>,
}

impl VuCounts {
    /// VUs that are in an iteration.
    pub fn active(&self) -> u64 {
        u64::from(self.active.get())
    }

    /// Iterations that have ended without being cut.
    pub const fn completed(&self) -> u64 {
        self.completed.get()
    }

    /// Iterations that a stop has cut.
    pub const fn cut(&self) -> u64 {
        self.cut.get()
    }

    pub(crate) fn begin_iteration(&self) {
        self.active.update(|active| active + 1);
        self.peak.update(|peak| peak.max(self.active.get()));
    }

    pub(crate) fn end_iteration(&self, was_interrupted: bool) {
        if was_interrupted { &self.cut } else { &self.completed }.update(|count| count + 1);
        self.active.update(|active| active - 1);
    }

    /// Returns the peak number of VUs for a window. The last window reports none, because they
    /// would add up with those of a workflow that follows in the same window; the exception is VUs
    /// that would never be reported, if no workflow follows. The second value is the number of VUs
    /// left out.
    pub(crate) fn take(&self, is_last: bool, is_followed: bool) -> (u32, Option<u32>) {
        if is_last && (self.has_reported.get() || is_followed) {
            return (0, Some(self.peak.get()));
        }
        let vus = self.peak.replace(self.active.get());
        self.has_reported.update(|has_reported| has_reported || vus > 0);
        (vus, None)
    }
}
