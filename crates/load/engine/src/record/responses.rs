//! Counts how the responses of a window were timed.

use std::cell::Cell;

use hyperscale_metrics::TimedResponses;

#[derive(Debug, Default)]
pub(crate) struct Responses {
    by_kernel: Cell<u32>,
    by_thread: Cell<u32>,
    /// The number of times that a VU needed a response without delay.
    urgent: Cell<u32>,
}

/// The responses of one window.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WindowResponses {
    pub(crate) timed: TimedResponses,
    pub(crate) urgent: u32,
}

impl Responses {
    /// Counts a response. It is exact if a busy thread cannot have changed its time.
    #[inline]
    pub(crate) fn count(&self, is_exact: bool) {
        let count = if is_exact { &self.by_kernel } else { &self.by_thread };
        count.update(|count| count.wrapping_add(1));
    }

    #[inline]
    pub(crate) fn note_urgent(&self) {
        self.urgent.update(|count| count.wrapping_add(1));
    }

    pub(crate) fn take(&self) -> WindowResponses {
        let timed = TimedResponses {
            by_kernel: self.by_kernel.take().into(),
            by_thread: self.by_thread.take().into(),
        };
        WindowResponses { timed, urgent: self.urgent.take() }
    }
}
