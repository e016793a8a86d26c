//! The FIFO queue of requests that wait for a stream. A VU that has just freed a stream must not
//! take it again while others wait.

use std::collections::BTreeMap;
use std::task::Waker;

/// The wakers of the waiting requests, by ticket. The lowest ticket is served first.
#[derive(Debug, Default)]
pub(super) struct Queue(BTreeMap<u64, Waker>);

impl Queue {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn first_ticket(&self) -> Option<u64> {
        self.0.keys().next().copied()
    }

    /// Returns the ticket for a request that joins the end of the queue.
    pub(super) fn next_ticket(&self) -> u64 {
        self.0.keys().next_back().map_or(0, |last| last + 1)
    }

    /// Adds a request, or replaces its waker.
    pub(super) fn register(&mut self, ticket: u64, waker: &Waker) {
        self.0.insert(ticket, waker.clone());
    }

    pub(super) fn leave(&mut self, ticket: u64) {
        self.0.remove(&ticket);
        self.wake_first();
    }

    /// Wakes the first request, which wakes the next one when it leaves the queue.
    pub(super) fn wake_first(&self) {
        self.0.values().take(1).for_each(Waker::wake_by_ref);
    }
}
