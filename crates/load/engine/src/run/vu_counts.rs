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
    interrupted: Cell<u64>,
}

/// The VUs of a core in one window.
pub(crate) struct WindowVus {
    pub(crate) reported: u32,
    /// The VUs that are not reported, because the core has ended within the window.
    pub(crate) ended: Option<u32>,
}

impl VuCounts {
    /// VUs that are in an iteration.
    pub fn active(&self) -> u64 {
        u64::from(self.active.get())
    }

    /// Iterations that have ended without being interrupted.
    pub const fn completed(&self) -> u64 {
        self.completed.get()
    }

    /// Iterations that a stop has interrupted.
    pub const fn interrupted(&self) -> u64 {
        self.interrupted.get()
    }

    pub(crate) fn begin_iteration(&self) {
        self.active.update(|active| active + 1);
        self.peak.update(|peak| peak.max(self.active.get()));
    }

    pub(crate) fn end_iteration(&self, was_interrupted: bool) {
        let ended = if was_interrupted { &self.interrupted } else { &self.completed };
        ended.update(|count| count + 1);
        self.active.update(|active| active - 1);
    }

    /// Returns the peak number of VUs in a window, and starts the next window.
    pub(crate) fn take(&self) -> WindowVus {
        let peak = self.peak.replace(self.active.get());
        self.has_reported.update(|has_reported| has_reported || peak > 0);
        WindowVus { reported: peak, ended: None }
    }

    /// Like [`Self::take`], for the last window. That window reports no VUs, because they would add
    /// up with those of a workflow that follows in the same window. The exception is a load so short
    /// that its VUs would never be reported, if no workflow follows.
    pub(crate) fn take_last(&self, is_followed: bool) -> WindowVus {
        if self.has_reported.get() || is_followed {
            WindowVus { reported: 0, ended: Some(self.peak.get()) }
        } else {
            self.take()
        }
    }
}
