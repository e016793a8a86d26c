//! The state that a VU's steps share with the task that reads its connection.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::delivery::{DeliveryListener, MessageId, StampKind};
use hyperscale_protocol::wire::{broken, closed};

use crate::broker::metrics::METRICS;
use crate::broker::senders::Senders;
use crate::broker::stamp::Stamp;

/// Reading pauses while more than this is queued for the steps of a VU.
const WAITING_BYTES_MAX: usize = 8 << 20;
const SUBSCRIPTIONS_MAX: usize = 10_000;

/// A message that has arrived.
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    pub(crate) topic: String,
    pub(crate) payload: Bytes,
    pub(crate) headers: Vec<(String, Bytes)>,
    /// Set if this consumer gets all messages of their streams. A gap is a loss only between two
    /// messages with the same value.
    pub(crate) assignment: Option<u64>,
    /// Microseconds since the Unix epoch.
    pub(crate) arrived: u64,
    /// The offset or delivery tag to acknowledge.
    pub(crate) offset: i64,
    /// The subject to which JetStream wants the acknowledgment.
    pub(crate) ack_to: Option<String>,
    // The remaining fields are Kafka's.
    pub(crate) key: Option<Bytes>,
    pub(crate) partition: Option<i32>,
    pub(crate) end_offset: i64,
    pub(crate) time_ms: i64,
}

impl Delivery {
    pub(super) fn bytes(&self) -> usize {
        let headers = self.headers.iter().map(|(name, value)| name.len() + value.len() + 64);
        size_of::<Self>()
            + self.topic.len()
            + self.payload.len()
            + headers.sum::<usize>()
            + self.key.as_ref().map_or(0, Bytes::len)
    }

    /// The header lines that checks and captures read.
    pub(super) fn head(&self) -> String {
        let mut head = String::new();
        let mut add = |name: &str, value: &[u8]| {
            let line = format!("{name}: {}", String::from_utf8_lossy(value));
            head.extend([&line.replace(['\r', '\n'], " "), "\r\n"]);
        };
        add("topic", self.topic.as_bytes());
        if let Some(partition) = self.partition {
            add("partition", partition.to_string().as_bytes());
            add("offset", self.offset.to_string().as_bytes());
        }
        self.key.iter().for_each(|key| add("key", key));
        self.headers.iter().for_each(|(name, value)| add(name, value));
        head
    }
}

/// The messages of a subscription that no step has taken yet.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    pub(crate) topic: String,
    pub(crate) group: String,
    /// Whether the current connection has subscribed.
    pub(crate) is_active: bool,
    /// Whether a new connection must subscribe too.
    pub(crate) is_wanted: bool,
    /// Whether several consumers divide its messages.
    pub(crate) is_shared: bool,
    /// Whether its messages end with their connection, because the broker sends them again.
    pub(super) is_redelivered: bool,
    /// Whether its step waits for a message of its own, and not for one that MQTT has retained.
    pub(crate) skips_retained: bool,
    /// A random number that outlasts connections.
    pub(crate) token: u64,
    waiting: VecDeque<Delivery>,
}

pub(crate) type Mailbox = Rc<RefCell<Mail>>;

#[derive(Debug, Default)]
pub(crate) struct Mail {
    pub(crate) inboxes: Vec<Inbox>,
    waiting_bytes: usize,
    /// The send buffer.
    pub(crate) out: BytesMut,
    /// Whether the broker has responded to the last request.
    pub(crate) is_answered: bool,
    pub(crate) reply: Option<Delivery>,
    /// The broker's answer that it has not done what the last request asked for.
    pub(crate) refusal: Option<Failure>,
    /// A failure of the connection that no step has reported yet.
    pub(crate) pending_failure: Option<Failure>,
    pub(crate) has_ended: bool,
    /// Whether a refusal has ended the connection. That counts for its own step, and no other.
    pub(crate) is_excused: bool,
    pub(crate) senders: Senders,
    /// The number in the stamps of this job.
    pub(super) run: u64,
    /// Present from the first subscription on, if deliveries are tracked.
    listener: Option<DeliveryListener>,
    /// Bytes sent and received since the last step.
    pub(crate) traffic: [usize; 2],
    /// The step that waits.
    pub(crate) caller: Option<Waker>,
    /// The tasks that read.
    readers: Vec<Waker>,
}

impl Mail {
    pub(super) fn find(&self, topic: &str, group: &str) -> Option<usize> {
        self.inboxes.iter().position(|it| it.topic == topic && it.group == group)
    }

    pub(super) fn add_inbox(
        &mut self,
        topic: &str,
        group: &str,
        is_shared: bool,
        is_redelivered: bool,
    ) -> Result<usize, Failure> {
        if self.inboxes.len() == SUBSCRIPTIONS_MAX {
            return Err(broken(format!(
                "a connection can have up to {SUBSCRIPTIONS_MAX} subscriptions; use `close`"
            )));
        }

        let deliveries = &self.senders.late.deliveries;
        if self.listener.is_none() && deliveries.is_on() {
            self.listener = Some(deliveries.listen(StampKind::Header, METRICS));
        }

        self.inboxes.push(Inbox {
            topic: topic.to_owned(),
            group: group.to_owned(),
            is_shared,
            is_redelivered,
            token: fastrand::u64(..),
            ..Inbox::default()
        });
        Ok(self.inboxes.len() - 1)
    }

    pub(crate) fn deliver(&mut self, inbox: usize, mut delivery: Delivery) -> Result<(), Failure> {
        let inbox = self
            .inboxes
            .get_mut(inbox)
            .ok_or_else(|| broken("the broker sent a message without a subscription"))?;
        delivery.arrived = clock::wall_micros();
        if let Some(listener) = &self.listener
            && let Some(stamp) = Stamp::find(&delivery.headers, self.run)
        {
            listener.note_arrival(MessageId::new(stamp.stream, stamp.number));
        }

        self.waiting_bytes += delivery.bytes();
        inbox.waiting.push_back(delivery);
        Ok(())
    }

    /// Drops the messages of an inbox, which the broker will redeliver.
    pub(crate) fn discard(&mut self, inbox: usize) {
        self.waiting_bytes -=
            self.inboxes[inbox].waiting.drain(..).map(|it| it.bytes()).sum::<usize>();
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.waiting_bytes > WAITING_BYTES_MAX
    }

    /// Registers a reader task to be woken when there is room, or something to write.
    pub(crate) fn wait_as_reader(&mut self, cx: &Context<'_>) {
        if !self.readers.iter().any(|known| known.will_wake(cx.waker())) {
            self.readers.push(cx.waker().clone());
        }
    }

    pub(crate) fn wake_readers(&mut self) {
        self.readers.drain(..).for_each(Waker::wake);
    }

    pub(crate) fn wake_caller(&mut self) {
        self.caller.take().into_iter().for_each(Waker::wake);
    }

    /// Resets the state of an ended connection. Returns its failure, unless a step has reported
    /// that.
    pub(super) fn reset(&mut self) -> Option<Failure> {
        for at in 0..self.inboxes.len() {
            if self.inboxes[at].is_redelivered {
                self.discard(at);
            }
            let inbox = &mut self.inboxes[at];
            inbox.is_active = false;
            // Delivery tags end with their connection.
            inbox.waiting.iter_mut().for_each(|delivery| delivery.offset = 0);
        }
        (self.has_ended, self.is_excused, self.out) = (false, false, BytesMut::new());
        (self.reply, self.refusal) = (None, None);
        self.pending_failure.take()
    }

    /// Resolves to a failure; otherwise registers the step's waker.
    pub(crate) fn poll_failure(&mut self, cx: &Context<'_>) -> Poll<Failure> {
        if self.is_full() {
            let why = format!(
                "more than {WAITING_BYTES_MAX} bytes of messages wait for a step that receives them"
            );
            self.pending_failure.get_or_insert(broken(why));
        }
        self.caller = Some(cx.waker().clone());
        self.pending_failure
            .take()
            .or_else(|| self.has_ended.then(closed))
            .map_or(Poll::Pending, Poll::Ready)
    }

    pub(super) fn poll_next(
        &mut self,
        inbox: usize,
        cx: &Context<'_>,
    ) -> Poll<Result<Delivery, Failure>> {
        self.pop(inbox).map_or_else(|| self.poll_failure(cx).map(Err), |it| Poll::Ready(Ok(it)))
    }

    pub(crate) fn pop(&mut self, inbox: usize) -> Option<Delivery> {
        let delivery = self.inboxes[inbox].waiting.pop_front()?;
        if self.is_full() {
            self.wake_readers();
        }
        self.waiting_bytes -= delivery.bytes();
        Some(delivery)
    }

    /// The oldest message of all inboxes, with its inbox.
    pub(super) fn poll_any(
        &mut self,
        cx: &Context<'_>,
    ) -> Poll<Result<(usize, Delivery), Failure>> {
        let firsts = self
            .inboxes
            .iter()
            .enumerate()
            .filter_map(|(at, it)| Some((it.waiting.front()?.arrived, at)));
        match firsts.min() {
            Some((_, inbox)) => self.poll_next(inbox, cx).map_ok(|delivery| (inbox, delivery)),
            None => self.poll_failure(cx).map(Err),
        }
    }
}
