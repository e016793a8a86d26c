//! The stop state of an attempt on one core.

use std::cell::{Cell, RefCell};
use std::time::Instant;

use hyperscale_model::Abort;
use hyperscale_net::clock;

use crate::work::Stop;

/// A requested stop with its deadlines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StopRequest {
    pub(crate) stop: Stop,
    /// Deadline for running iterations, which are then interrupted.
    pub(crate) interrupt_by: Instant,
    /// Deadline for everything, including cleanup.
    pub(crate) by: Instant,
}

/// The strictest stop so far, and the first abort.
#[derive(Debug, Default)]
pub(crate) struct StopState {
    stopping: Cell<Option<StopRequest>>,
    /// The reason, if the process of its VUs is lost.
    pub(crate) lost: RefCell<Option<String>>,
    pub(crate) aborted: RefCell<Option<(Abort, String)>>,
}

impl StopState {
    pub(crate) fn get(&self) -> Option<StopRequest> {
        self.stopping.get()
    }

    /// Makes the stop stricter or earlier, never the reverse. Cleanup after interrupted iterations
    /// gets the last third of the time.
    pub(crate) fn tighten(&self, stop: Stop, by: Instant, has_clean_up: bool) {
        let left = by.saturating_duration_since(clock::now());
        let interrupt_by = if has_clean_up { by - left / 3 } else { by };

        let before = self.get().unwrap_or(StopRequest { stop, interrupt_by, by });
        self.stopping.set(Some(StopRequest {
            stop: stop.max(before.stop),
            interrupt_by: interrupt_by.min(before.interrupt_by),
            by: by.min(before.by),
        }));
    }
}
