//! Messages from workers that wait at a gate until the coordinator of their job fetches them.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{JobId, Time};
use hyperscale_wire::CoordinatorMessage;
use tokio::sync::oneshot;

/// A mailbox is removed when its coordinator has not asked for this long.
const KEPT_FOR: Duration = Duration::from_secs(10);
/// A mailbox of this size drops further messages. Their senders repeat them.
const BYTES_MAX: usize = 8 << 20;

/// Only the gate that a coordinator asks has a mailbox for its job.
#[derive(Debug, Default)]
pub(crate) struct Mailboxes(BTreeMap<JobId, Mailbox>);

#[derive(Debug)]
struct Mailbox {
    messages: Vec<CoordinatorMessage>,
    /// The memory that the queued messages use.
    bytes: usize,
    /// The coordinator's request that waits for messages.
    reader: Option<oneshot::Sender<Vec<CoordinatorMessage>>>,
    asked_at: Time,
}

impl Mailboxes {
    /// Sends the messages of a job to `reader` as soon as there are any. Replaces an earlier
    /// reader.
    pub(crate) fn fetch(
        &mut self,
        now: Time,
        job: JobId,
        reader: oneshot::Sender<Vec<CoordinatorMessage>>,
    ) {
        let empty = Mailbox { messages: Vec::new(), bytes: 0, reader: None, asked_at: now };
        let mailbox = self.0.entry(job).or_insert(empty);
        mailbox.reader = Some(reader);
        mailbox.asked_at = now;
        mailbox.deliver();
    }

    /// Queues a message, or drops it if the mailbox of its job is missing or full.
    pub(crate) fn add(&mut self, message: CoordinatorMessage) {
        let Some(mailbox) = self.0.get_mut(&message.job) else { return };
        if mailbox.bytes >= BYTES_MAX {
            return;
        }

        mailbox.bytes += size_of::<CoordinatorMessage>() + message.bytes.len();
        mailbox.messages.push(message);
        mailbox.deliver();
    }

    pub(crate) fn expire(&mut self, now: Time) {
        self.0.retain(|_, mailbox| now < mailbox.asked_at + KEPT_FOR);
    }
}

impl Mailbox {
    fn deliver(&mut self) {
        if self.messages.is_empty() {
            return;
        }
        let Some(reader) = self.reader.take() else { return };

        match reader.send(std::mem::take(&mut self.messages)) {
            Ok(()) => self.bytes = 0,
            // The reader has stopped waiting, so the messages stay for the next one.
            Err(unread) => self.messages = unread,
        }
    }
}
