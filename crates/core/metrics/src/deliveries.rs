//! Follows messages from their senders to their receivers, to find those that never arrived.
//!
//! No core can tell that a message is missing, because its receivers may be on any worker. So
//! senders and receivers both report the message's ID, and the gate compares their reports.
//!
//! To bound the size of the reports, everyone keeps only the [`DeliveryLog::MESSAGES_MAX`] lowest
//! IDs. IDs are hashes, so these messages are a random sample. An ID that is among the lowest of the
//! job is also among the lowest of each core that saw it, so nothing about it is ever dropped.
//!
//! All times are microseconds since the Unix epoch, like those in the stamps of the messages.

mod listeners;
pub(crate) mod undelivered;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use self::listeners::ListenerChanges;

/// The messages with one kind of stamp, and the connections that could receive them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DeliveryLog {
    /// The metrics in which the listeners record delivery times or count lost messages.
    pub metrics: BTreeSet<String>,
    /// The times at which connections began and stopped to listen.
    pub listeners: ListenerChanges,
    /// The number of arrivals, including those of messages outside the sample.
    pub arrivals: u64,
    /// The sample, in ascending order of IDs.
    messages: Vec<(u64, TrackedMessage)>,
}

/// What is known about one message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TrackedMessage {
    /// Absent in the reports of its receivers.
    pub sent: Option<SentMessage>,
    /// Whether one of the listeners is its own sender, which does not count as a receiver.
    pub sender_listens: bool,
    /// The number of times that it has arrived.
    pub arrivals: u32,
}

/// What a sender knows about its message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SentMessage {
    /// The time in its stamp.
    pub at: u64,
    /// The same number for messages that go to the same receivers, such as those of one topic.
    pub route: u64,
    /// Who should receive it.
    pub audience: Audience,
}

/// The receivers that a test expects for a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Audience {
    /// The subscribers of its topic, of which there may be none.
    Subscribers,
    /// At least one other VU, if any is listening.
    OtherVus,
    /// This number of consumers, which may also connect later.
    Exactly(u32),
}

/// How many VUs a message has reached, on average over those that arrived.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Reach {
    /// The VUs that received it.
    pub recipients: f64,
    /// The VUs that were listening when it was sent, without its sender.
    pub listeners: f64,
}

impl DeliveryLog {
    /// The size of the sample. A loss of 0.5 % goes unnoticed in fewer than 1 of 100 tests.
    pub const MESSAGES_MAX: usize = 1_024;

    /// Adds to what is known about a message. IDs must be spread evenly over all 64 bits.
    pub fn add_message(&mut self, id: u64, news: TrackedMessage) {
        match self.position(id) {
            Ok(position) => {
                let (_, known) = &mut self.messages[position];
                known.sent = known.sent.max(news.sent);
                known.sender_listens |= news.sender_listens;
                known.arrivals = known.arrivals.saturating_add(news.arrivals);
            }
            Err(position) => {
                self.messages.insert(position, (id, news));
                self.messages.truncate(Self::MESSAGES_MAX);
            }
        }
    }

    /// The reach of the sampled messages, if any has arrived.
    #[must_use]
    pub fn reach(&self) -> Option<Reach> {
        let mut total = Reach { recipients: 0.0, listeners: 0.0 };
        let mut count = 0.0;
        for (_, message) in self.messages.iter().filter(|(_, message)| message.arrivals > 0) {
            let Some(sent) = message.sent else { continue };
            total.recipients += f64::from(message.arrivals);
            total.listeners += self.other_listeners(message, sent).max(message.arrivals.into());
            count += 1.0;
        }
        (count > 0.0).then(|| Reach {
            recipients: total.recipients / count,
            listeners: total.listeners / count,
        })
    }

    /// The number of listeners when a message was sent, without its sender.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn other_listeners(&self, message: &TrackedMessage, sent: SentMessage) -> f64 {
        self.listeners.count_at(sent.at) as f64 - f64::from(message.sender_listens)
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        self.metrics.extend(other.metrics.iter().cloned());
        self.listeners.merge(&other.listeners);
        self.arrivals = self.arrivals.saturating_add(other.arrivals);
        for (id, message) in &other.messages {
            self.add_message(*id, *message);
        }
    }

    /// Reduces the log of a window to what the job's log cannot tell: which of the job's sampled
    /// messages were sent in that window.
    pub(crate) fn reduce_to_sends(&mut self, of_job: &Self) {
        let mut messages = std::mem::take(&mut self.messages);
        messages.retain(|(id, message)| message.sent.is_some() && of_job.position(*id).is_ok());
        messages.shrink_to_fit();
        *self = Self { messages, ..Self::default() };
    }

    fn position(&self, id: u64) -> Result<usize, usize> {
        self.messages.binary_search_by_key(&id, |(known, _)| *known)
    }

    /// The number of messages that each message in the sample stands for.
    #[expect(clippy::cast_precision_loss, reason = "it is an estimate")]
    fn sample_weight(&self) -> f64 {
        match self.messages.get(Self::MESSAGES_MAX - 1) {
            Some((highest_id, _)) => u64::MAX as f64 / *highest_id as f64,
            None => 1.0,
        }
    }
}

#[cfg(test)]
mod tests;
