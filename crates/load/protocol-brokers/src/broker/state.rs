//! The state that a VU's steps share with the background tasks that read from its broker.
//!
//! A reader task puts messages into inboxes, and stores responses and failures. At most one step
//! waits for these at a time. The inboxes outlast a connection; [`ConnectionState::reset`] prepares
//! the state for the next one.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::BytesMut;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::Shared;
use hyperscale_protocol::delivery::{DeliveryListener, MessageId, StampKind};
use hyperscale_protocol::wire::{closed, protocol_violation};

use crate::broker::delivery::{Delivery, EXPIRED_DELIVERY_TAG};
use crate::broker::metrics::METRICS;
use crate::broker::senders::Senders;
use crate::broker::servers::ServerPool;
use crate::broker::stamp::Stamp;

/// Reading pauses while more than this is queued for the steps of a VU.
const QUEUED_BYTES_MAX: usize = 8 << 20;
const SUBSCRIPTIONS_MAX: usize = 10_000;

pub(crate) type SharedState = Rc<RefCell<ConnectionState>>;

#[derive(Debug, Default)]
pub(crate) struct ConnectionState {
    /// Inboxes are never removed, so an index identifies a subscription.
    pub(crate) inboxes: Vec<Inbox>,
    /// The memory of the messages in all inboxes.
    queued_bytes: usize,
    pub(crate) send_buffer: BytesMut,

    /// Whether the broker has responded to the last request.
    pub(crate) has_response: bool,
    /// The message that came as the response, as after a NATS request.
    pub(crate) reply: Option<Delivery>,
    /// Set if the broker has refused the last request.
    pub(crate) refusal: Option<Failure>,

    /// A failure of the connection that no step has reported yet.
    pub(crate) pending_failure: Option<Failure>,
    /// Whether the next step must reconnect.
    pub(crate) has_ended: bool,
    /// Whether the end of the connection must not fail a step. Either the broker has announced its
    /// shutdown, or it disconnects to refuse a request, which counts for that request's step.
    pub(crate) is_end_expected: bool,
    /// Whether the next step should move to another server, because this one is shutting down.
    pub(crate) should_move: bool,
    pub(crate) servers: Rc<ServerPool>,

    pub(crate) senders: Senders,
    /// The ID of the test run, which the stamp headers of its messages contain.
    run: u64,
    /// Reports arrivals, so that the gate can find the messages that never arrived. It is present
    /// from the first subscription on, if deliveries are tracked.
    listener: Option<DeliveryListener>,
    /// The kernel's time for the last input that the background task has read.
    pub(crate) arrived_at: Option<std::time::Instant>,
    /// Traffic since the last step.
    pub(crate) traffic: Traffic,

    pub(crate) waiting_step: Option<Waker>,
    waiting_readers: Vec<Waker>,
}

#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) bytes_sent: usize,
    pub(crate) bytes_received: usize,
    /// The number of requests that background tasks have repeated.
    pub(crate) retries: u32,
}

/// A subscription, with the messages that no step has taken yet.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    pub(crate) topic: String,
    /// Distinguishes subscriptions to the same topic, for example by their consumer group.
    pub(crate) subscription_name: String,
    /// Whether the current connection has subscribed.
    pub(crate) is_subscribed: bool,
    /// Whether a new connection must subscribe too.
    pub(crate) resubscribes: bool,
    /// Whether an MQTT broker has refused the latest attempt to subscribe.
    pub(crate) is_refused: bool,
    /// Whether several consumers divide its messages.
    pub(crate) is_shared: bool,
    /// Whether its messages end with their connection, because the broker sends them again.
    pub(super) is_redelivered: bool,
    /// Whether its step waits for a message of its own, and not for one that MQTT has retained.
    pub(crate) skips_retained: bool,
    /// Whether it reads an AMQP stream without a filter, and therefore gets every message.
    #[cfg(feature = "amqp")]
    pub(crate) reads_whole_stream: bool,
    /// Names a temporary JetStream consumer, so that a new connection finds it again.
    pub(crate) random_id: u64,
    /// For a JetStream consumer whose pulls expire, how many in a row have found no leader.
    pub(crate) failed_pulls: Option<u8>,
    queue: VecDeque<Delivery>,
}

impl Inbox {
    pub(crate) fn message_count(&self) -> usize {
        self.queue.len()
    }
}

impl ConnectionState {
    pub(super) fn new_shared(shared: &Shared, servers: Rc<ServerPool>) -> SharedState {
        let mut state = Self { run: shared.run, servers, ..Self::default() };
        state.senders.late = shared.late.clone();
        Rc::new(RefCell::new(state))
    }

    pub(super) fn find_inbox(&self, topic: &str, subscription_name: &str) -> Option<usize> {
        self.inboxes
            .iter()
            .position(|inbox| inbox.topic == topic && inbox.subscription_name == subscription_name)
    }

    /// Adds an inbox that is not subscribed yet, and returns its index.
    pub(super) fn add_inbox(
        &mut self,
        topic: &str,
        subscription_name: &str,
        is_shared: bool,
        is_redelivered: bool,
    ) -> Result<usize, Failure> {
        if self.inboxes.len() == SUBSCRIPTIONS_MAX {
            return Err(protocol_violation(format!(
                "a connection can have up to {SUBSCRIPTIONS_MAX} subscriptions; use `close`"
            )));
        }

        // `deliveries` tracks whether sent messages arrive. `listen` registers this connection as a
        // recipient, and notes which of the metrics a missing message leaves uncertain.
        let deliveries = &self.senders.late.deliveries;
        // Tracking is off if no threshold depends on deliveries. `Header` selects the stamps in
        // broker headers, as opposed to those that `stamp()` puts into a message's text.
        if self.listener.is_none() && deliveries.is_on() {
            self.listener = Some(deliveries.listen(StampKind::Header, METRICS));
        }

        self.inboxes.push(Inbox {
            topic: topic.to_owned(),
            subscription_name: subscription_name.to_owned(),
            is_shared,
            is_redelivered,
            random_id: fastrand::u64(..),
            ..Inbox::default()
        });
        Ok(self.inboxes.len() - 1)
    }

    /// Queues a message, and records its time of arrival. The index may come from the broker.
    pub(crate) fn deliver(&mut self, inbox: usize, mut delivery: Delivery) -> Result<(), Failure> {
        let inbox = self.inboxes.get_mut(inbox).ok_or_else(|| {
            protocol_violation("the broker sent a message without a subscription")
        })?;

        delivery.arrived_at = clock::wall_micros_at(self.arrived_at.unwrap_or_else(clock::now));
        if let Some(listener) = &self.listener
            && let Some(stamp) = Stamp::find(&delivery.headers, self.run)
        {
            listener.note_arrival(MessageId::new(stamp.stream, stamp.number));
        }

        self.queued_bytes += delivery.memory_size();
        inbox.queue.push_back(delivery);
        Ok(())
    }

    /// Takes the oldest message of an inbox.
    pub(crate) fn pop(&mut self, inbox: usize) -> Option<Delivery> {
        let delivery = self.inboxes[inbox].queue.pop_front()?;
        // Readers have paused, and may have room now.
        if self.is_full() {
            self.wake_readers();
        }
        self.queued_bytes -= delivery.memory_size();
        Some(delivery)
    }

    /// Drops the messages of an inbox, which the broker will redeliver.
    pub(crate) fn discard_messages(&mut self, inbox: usize) {
        for delivery in self.inboxes[inbox].queue.drain(..) {
            self.queued_bytes -= delivery.memory_size();
        }
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.queued_bytes > QUEUED_BYTES_MAX
    }

    /// Completes the last request with a refusal.
    pub(crate) fn refuse_request(&mut self, refusal: Failure) {
        self.refusal = Some(refusal);
        self.has_response = true;
    }

    /// Registers a reader task to be woken when there is room, or something to write.
    pub(crate) fn register_reader(&mut self, cx: &Context<'_>) {
        if !self.waiting_readers.iter().any(|reader| reader.will_wake(cx.waker())) {
            self.waiting_readers.push(cx.waker().clone());
        }
    }

    pub(crate) fn wake_readers(&mut self) {
        self.waiting_readers.drain(..).for_each(Waker::wake);
    }

    /// Ends the connection from the client's side. Its background task then closes it.
    pub(crate) fn give_up(&mut self) {
        self.has_ended = true;
        self.wake_readers();
    }

    pub(crate) fn wake_step(&mut self) {
        if let Some(step) = self.waiting_step.take() {
            step.wake();
        }
    }

    /// Resets the state of an ended connection. Returns its failure, unless a step has reported
    /// that.
    pub(super) fn reset(&mut self) -> Option<Failure> {
        for index in 0..self.inboxes.len() {
            if self.inboxes[index].is_redelivered {
                self.discard_messages(index);
            }
            let inbox = &mut self.inboxes[index];
            inbox.is_subscribed = false;
            for delivery in &mut inbox.queue {
                delivery.offset = EXPIRED_DELIVERY_TAG;
            }
        }

        self.has_ended = false;
        self.is_end_expected = false;
        self.should_move = false;
        self.send_buffer = BytesMut::new();
        self.reply = None;
        self.refusal = None;
        self.pending_failure.take()
    }

    /// Registers a step that has to wait, and returns a failure if it would wait in vain.
    pub(crate) fn poll_failure(&mut self, cx: &Context<'_>) -> Poll<Failure> {
        // Nothing is read while the inboxes are full, and only another step can empty them.
        if self.is_full() {
            let reason = format!(
                "more than {QUEUED_BYTES_MAX} bytes of messages wait for a step that receives them"
            );
            self.pending_failure.get_or_insert(protocol_violation(reason));
        }

        self.waiting_step = Some(cx.waker().clone());
        match self.pending_failure.take() {
            Some(failure) => Poll::Ready(failure),
            None if self.has_ended => Poll::Ready(closed()),
            None => Poll::Pending,
        }
    }

    /// Takes the next message of an inbox. A failure is reported only once the inbox is empty.
    pub(super) fn poll_next(
        &mut self,
        inbox: usize,
        cx: &Context<'_>,
    ) -> Poll<Result<Delivery, Failure>> {
        match self.pop(inbox) {
            Some(delivery) => Poll::Ready(Ok(delivery)),
            None => self.poll_failure(cx).map(Err),
        }
    }

    /// Takes the oldest message of all inboxes, and returns it with the index of its inbox.
    pub(super) fn poll_oldest(
        &mut self,
        cx: &Context<'_>,
    ) -> Poll<Result<(usize, Delivery), Failure>> {
        let oldest = self
            .inboxes
            .iter()
            .enumerate()
            .filter_map(|(index, inbox)| Some((inbox.queue.front()?.arrived_at, index)))
            .min();

        match oldest {
            Some((_, inbox)) => self.poll_next(inbox, cx).map_ok(|delivery| (inbox, delivery)),
            None => self.poll_failure(cx).map(Err),
        }
    }
}
