//! Requests that wait for a stream. They begin in the order in which they came: a VU that has just
//! freed a stream must not take it again while others wait.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::task::{Context, Poll, Waker};

use super::State;

#[derive(Debug, Default)]
pub(super) struct Queue(BTreeMap<u64, Waker>);

impl Queue {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// The first one wakes the next when it leaves.
    pub(super) fn wake_first(&self) {
        self.0.values().take(1).for_each(Waker::wake_by_ref);
    }
}

/// The place of a request. It is given up when this is dropped, also by a timeout.
pub(super) struct Place<'a> {
    state: &'a RefCell<State>,
    ticket: Option<u64>,
}

impl<'a> Place<'a> {
    pub(super) const fn new(state: &'a RefCell<State>) -> Self {
        Self { state, ticket: None }
    }

    /// Ready if the request may begin, or never will on this connection.
    pub(super) fn poll(&mut self, cx: &Context<'_>) -> Poll<()> {
        let mut state = self.state.borrow_mut();
        let is_first = state.waiting.0.keys().next() == self.ticket.as_ref();
        if state.over.is_some() || (is_first && state.streams.len() < state.max_streams) {
            return Poll::Ready(());
        }
        let wakers = &mut state.waiting.0;
        let last = || wakers.keys().next_back().map_or(0, |last| last + 1);
        let ticket = *self.ticket.get_or_insert_with(last);
        wakers.insert(ticket, cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            let waiting = &mut self.state.borrow_mut().waiting;
            waiting.0.remove(&ticket);
            waiting.wake_first();
        }
    }
}
