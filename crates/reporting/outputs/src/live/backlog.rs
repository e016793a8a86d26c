//! The messages of the batches that a sender has taken from its queue at once.

use std::cell::Cell;
use std::collections::BTreeSet;

use crate::live::format::Format;

pub(super) struct Message {
    /// The position of the message's batch in the backlog.
    pub(super) batch: usize,
    pub(super) bytes: Vec<u8>,
    /// Whether the backend should have the message, but has not accepted it.
    pub(super) is_missing: Cell<bool>,
}

#[derive(Default)]
pub(super) struct Backlog {
    pub(super) ordinary: Vec<Message>,
    /// The messages that use the format's extension. They are never merged with ordinary messages.
    pub(super) extended: Vec<Message>,
    batch_count: usize,
}

impl Backlog {
    pub(super) fn add_batch(&mut self, format: &dyn Format, mut messages: Vec<Vec<u8>>) {
        let batch = self.batch_count;
        self.batch_count += 1;

        let unless_empty = |bytes: Vec<u8>| {
            (!bytes.is_empty()).then_some(Message { batch, bytes, is_missing: Cell::new(true) })
        };
        if format.extension_warning().is_some() {
            self.extended.extend(messages.pop().and_then(unless_empty));
        }
        self.ordinary.extend(messages.into_iter().filter_map(unless_empty));
    }

    /// The number of batches of which the backend lacks a message.
    pub(super) fn incomplete_batches(&self) -> u64 {
        let messages = self.ordinary.iter().chain(&self.extended);
        let missing = messages.filter(|message| message.is_missing.get());
        missing.map(|message| message.batch).collect::<BTreeSet<_>>().len() as u64
    }
}

/// Records that messages were accepted, or that the backend has no use for them.
pub(super) fn mark_done(messages: &[Message]) {
    for message in messages {
        message.is_missing.set(false);
    }
}
