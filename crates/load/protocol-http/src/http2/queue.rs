//! The FIFO queue of requests that wait for a stream. A VU that has just freed a stream must not
//! take it again while others wait.

use std::collections::BTreeMap;
use std::task::Waker;

#[derive(Debug, Default)]
pub(super) struct Queue(pub(super) BTreeMap<u64, Waker>);

impl Queue {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// The first one wakes the next when it leaves.
    pub(super) fn wake_first(&self) {
        self.0.values().take(1).for_each(Waker::wake_by_ref);
    }
}
