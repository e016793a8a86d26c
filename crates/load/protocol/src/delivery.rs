//! Reports the stamped messages that a core sends and receives, so that the gate can find those that
//! never arrived. [`DeliveryLog`] has the format of the reports.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

pub use hyperscale_metrics::{Audience, SentMessage};
use hyperscale_metrics::{DeliveryLog, TrackedMessage};
use hyperscale_model::SplitMix;
use hyperscale_net::clock;

use crate::spec::MetricSpec;

/// The format of a stamp. A message can arrive over any protocol that reads its format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StampKind {
    /// The result of `stamp()`, anywhere in a message.
    Text,
    /// The header that is added to the messages for a broker.
    Header,
}

impl StampKind {
    /// Its key in the metrics that workers send.
    const fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Header => "header",
        }
    }
}

/// Identifies a message on all workers.
#[derive(Debug, Clone, Copy)]
pub struct MessageId(u64);

impl MessageId {
    /// Hashes a sender, and a number that is unique among the messages of that sender.
    #[must_use]
    pub const fn new(sender: u64, number: u64) -> Self {
        Self(SplitMix::new(SplitMix::new(sender).next_u64() ^ number).next_u64())
    }
}

/// Tracks the stamped messages of one core. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct Deliveries(Rc<RefCell<State>>);

#[derive(Debug, Default)]
struct State {
    is_off: bool,
    trackers: BTreeMap<StampKind, Tracker>,
}

#[derive(Debug, Default)]
struct Tracker {
    /// What has happened since the last report.
    log: DeliveryLog,
    /// The lowest IDs of all reports so far. A higher ID cannot be in the job's sample.
    lowest_ids: BTreeSet<u64>,
    listeners: i64,
}

impl Deliveries {
    /// Stops tracking, for a test in which no threshold depends on deliveries.
    pub fn turn_off(&self) {
        self.0.replace(State { is_off: true, ..State::default() });
    }

    /// Whether messages are tracked.
    #[must_use]
    pub fn is_on(&self) -> bool {
        !self.0.borrow().is_off
    }

    /// Starts the measurement of a message's delivery.
    pub fn note_sent(&self, kind: StampKind, id: MessageId, sent: SentMessage) {
        let update = TrackedMessage { sent: Some(sent), ..TrackedMessage::default() };
        self.update(kind, |tracker| tracker.add_message(id, update));
    }

    /// Registers a connection that can receive messages. `metrics` are those of its protocol.
    #[must_use]
    pub fn listen(&self, kind: StampKind, metrics: &[MetricSpec]) -> DeliveryListener {
        self.update(kind, |tracker| {
            let dependent = metrics.iter().filter(|metric| metric.depends_on_delivery);
            tracker.log.metrics.extend(dependent.map(|metric| metric.name.to_owned()));
            tracker.change_listeners(1);
        });
        DeliveryListener { deliveries: self.clone(), kind }
    }

    /// Takes what has happened since the last call, for each kind of stamp.
    #[must_use]
    pub fn take_logs(&self) -> BTreeMap<String, DeliveryLog> {
        let mut logs = BTreeMap::new();
        for (kind, tracker) in &mut self.0.borrow_mut().trackers {
            if tracker.listeners > 0 {
                tracker.log.listeners.note_listening(clock::wall_micros());
            }
            logs.insert(kind.name().to_owned(), std::mem::take(&mut tracker.log));
        }
        logs
    }

    fn update(&self, kind: StampKind, change: impl FnOnce(&mut Tracker)) {
        let mut state = self.0.borrow_mut();
        if !state.is_off {
            change(state.trackers.entry(kind).or_default());
        }
    }
}

impl Tracker {
    fn add_message(&mut self, MessageId(id): MessageId, update: TrackedMessage) {
        let is_full = self.lowest_ids.len() == DeliveryLog::MESSAGES_MAX;
        if is_full && self.lowest_ids.last().is_some_and(|highest| id > *highest) {
            return;
        }

        if self.lowest_ids.insert(id) && is_full {
            self.lowest_ids.pop_last();
        }
        self.log.add_message(id, update);
    }

    fn change_listeners(&mut self, change: i64) {
        self.listeners += change;
        self.log.listeners.add(clock::wall_micros(), change);
    }
}

/// A connection that waits for messages until this value is dropped.
#[derive(Debug)]
pub struct DeliveryListener {
    deliveries: Deliveries,
    kind: StampKind,
}

impl DeliveryListener {
    /// Reports the arrival of a message. Call it before the delivery time is recorded.
    pub fn note_arrival(&self, id: MessageId) {
        self.deliveries.update(self.kind, |tracker| {
            tracker.log.arrivals += 1;
            tracker.add_message(id, TrackedMessage { arrivals: 1, ..TrackedMessage::default() });
        });
    }

    /// Reports that this connection has sent a message, and so does not wait for it.
    pub fn note_own_message(&self, id: MessageId) {
        let update = TrackedMessage { sender_listens: true, ..TrackedMessage::default() };
        self.deliveries.update(self.kind, |tracker| tracker.add_message(id, update));
    }
}

impl Drop for DeliveryListener {
    fn drop(&mut self) {
        self.deliveries.update(self.kind, |tracker| tracker.change_listeners(-1));
    }
}
