//! The requests of an attempt that have started on a core and not ended.

use std::time::{Duration, Instant};

use hyperscale_metrics::{PendingRequests, RequestOrder, StepIndex};

/// Start times in reusable slots, so that a request allocates nothing.
#[derive(Debug, Default)]
pub(crate) struct OpenRequests {
    slots: Vec<Option<OpenRequest>>,
    free: Vec<u32>,
    /// The number of requests that have started. It wraps around.
    started: u32,
}

#[derive(Debug, Clone, Copy)]
struct OpenRequest {
    start: Instant,
    /// The number of requests that had started before it.
    number: u32,
    step: StepIndex,
    /// Cleared once its age may exceed its latency, for example when Python has its response.
    is_pending: bool,
}

/// The slot of a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestSlot(u32);

impl OpenRequests {
    #[inline]
    pub(crate) fn begin(&mut self, step: StepIndex, start: Instant) -> RequestSlot {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            u32::try_from(self.slots.len() - 1).unwrap_or(u32::MAX)
        });
        self.slots[slot as usize] =
            Some(OpenRequest { start, number: self.started, step, is_pending: true });
        self.started = self.started.wrapping_add(1);
        RequestSlot(slot)
    }

    pub(crate) fn end(&mut self, RequestSlot(slot): RequestSlot) {
        self.slots[slot as usize] = None;
        self.free.push(slot);
    }

    /// The place of an open request among all others, if it ends now.
    pub(crate) fn order(
        &self,
        RequestSlot(slot): RequestSlot,
        end: Option<Duration>,
        vus: u32,
    ) -> RequestOrder {
        let started = self.slots[slot as usize].map_or(self.started, |request| request.number);
        RequestOrder { started, ended: self.started.wrapping_sub(self.count()), end, vus }
    }

    /// Leaves a request out of [`Self::pending`], although it stays open.
    pub(crate) fn note_answered(&mut self, RequestSlot(slot): RequestSlot) {
        if let Some(request) = &mut self.slots[slot as usize] {
            request.is_pending = false;
        }
    }

    /// The ages of the requests that wait for the target.
    pub(crate) fn pending(&self, now: Instant) -> PendingRequests {
        let mut pending = PendingRequests::default();
        for request in self.slots.iter().flatten().filter(|request| request.is_pending) {
            pending.record(request.step, now.saturating_duration_since(request.start));
        }
        pending
    }

    /// The number of open requests.
    pub(crate) fn count(&self) -> u32 {
        u32::try_from(self.slots.len() - self.free.len()).unwrap_or(u32::MAX)
    }

    /// The age of the oldest open request; zero if there is none.
    pub(crate) fn oldest_age(&self, now: Instant) -> Duration {
        let oldest = self.slots.iter().flatten().map(|request| request.start).min();
        oldest.map_or(Duration::ZERO, |start| now.saturating_duration_since(start))
    }
}
