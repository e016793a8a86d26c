//! The trait that each live output implements.

use serde_json::Value;

use crate::delivery::failure::Failure;
use crate::live::batch::{AlreadySent, Batch};

/// Encodes metrics as messages: request bodies, datagrams, or parts of a file. Empty messages are
/// not sent. A format may keep state, such as running totals.
pub(crate) trait Format: Send {
    /// Returns the messages for one second. Late data makes the same second appear again.
    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>>;

    /// Returns the messages for the end of a test, from the same summary that goes into files.
    fn encode_end(&mut self, _summary: &Value) -> Vec<Vec<u8>> {
        Vec::new()
    }

    /// Declares that the last message of each call uses a protocol extension that not all backends
    /// support, and returns the warning to log if the backend rejects it.
    fn extension_warning(&self) -> Option<&'static str> {
        None
    }

    /// Returns a format that avoids what the backend has refused, if there is one. It replaces this
    /// format, unless the backend has already accepted a message.
    fn fallback(&self, _refusal: &Failure) -> Option<Box<dyn Format>> {
        None
    }

    /// Whether the backend adds up what it gets, so that it must not get a value twice.
    fn accumulates(&self) -> bool {
        false
    }

    /// Whether [`Self::join`] can merge a backlog of messages.
    fn can_join(&self) -> bool {
        false
    }

    /// Merges messages, which are in the order in which they were encoded.
    fn join(&self, messages: &[&[u8]]) -> Result<Vec<u8>, Failure> {
        Ok(messages.concat())
    }

    /// The size of a message that counts toward the backend's limit.
    fn uncompressed_bytes(&self, message: &[u8]) -> usize {
        message.len()
    }

    /// Whether each second has many requests that cannot be merged, and may arrive in any order.
    fn needs_parallel_requests(&self) -> bool {
        false
    }
}

/// Encodes a batch, and returns the messages that the backend should get.
pub(crate) fn messages_to_send(format: &mut dyn Format, batch: &Batch) -> Vec<Vec<u8>> {
    // The sum of several seconds must not overwrite the single seconds that the backend has. It is
    // still encoded, which updates the format's running totals.
    let messages = format.encode(batch);
    if batch.already_sent == AlreadySent::AsSingleSeconds { Vec::new() } else { messages }
}
