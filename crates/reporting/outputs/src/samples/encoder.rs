//! The trait that each sample output implements.

use hyperscale_metrics::SampleBatch;

/// Size at which a new message is started. gRPC servers reject more than 4 MiB.
pub(super) const MESSAGE_BYTES: usize = 1 << 20;

/// Turns samples into messages: request bodies, or parts of a file. Empty messages are not sent.
pub(super) trait Encoder: Send {
    /// Adds a batch. Returns the number of samples that were dropped because of the series limit.
    fn add(&mut self, batch: &SampleBatch) -> u64;

    /// Whether there is enough for a message before the output's interval is over.
    fn is_full(&self) -> bool {
        false
    }

    /// Whether a full message can still take samples that are already waiting in the queue.
    fn has_room_for_backlog(&self) -> bool {
        false
    }

    /// Splits a message that the backend found too large, if the format allows that.
    fn split_message(&mut self, _message: &[u8]) -> Option<[Vec<u8>; 2]> {
        None
    }

    /// Returns the messages with all that was added since the last call.
    fn take(&mut self, now_ns: u64) -> Vec<Vec<u8>>;

    /// Returns the messages that follow the last samples.
    fn end(&mut self, _now_ns: u64) -> Vec<Vec<u8>> {
        Vec::new()
    }
}

/// Splits items into groups of up to [`MESSAGE_BYTES`]. A larger item gets a group of its own.
pub(super) fn group_by_size<T>(
    items: impl IntoIterator<Item = T>,
    size: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    let mut group_bytes = 0;

    for item in items {
        let item_bytes = size(&item);
        match groups.last_mut() {
            Some(group) if group_bytes + item_bytes <= MESSAGE_BYTES => {
                group.push(item);
                group_bytes += item_bytes;
            }
            _ => {
                groups.push(vec![item]);
                group_bytes = item_bytes;
            }
        }
    }
    groups
}
