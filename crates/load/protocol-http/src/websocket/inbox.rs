//! Buffers what a connection receives between steps: messages, their metrics, and its end.
//!
//! A *delivery* is the arrival of a message in which another VU has embedded a timestamp (*stamp*).

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_plan::StepIndex;
use hyperscale_protocol::Answer;
use hyperscale_protocol::contract::{LateResult, LateResults};
use hyperscale_protocol::delivery::{DeliveryListener, MessageId, StampKind};
use hyperscale_protocol::spec::MetricSpec;
use hyperscale_protocol::websocket::{self as frames, Message, Violation};

use crate::websocket::stamp::{Stamp, stamps_in};

/// Maximum number of unread messages. Older ones are dropped, but still counted.
const UNREAD_MAX: usize = 1_000;
/// Maximum size of the unread messages, not counting the oldest, which may be larger on its own.
const UNREAD_BYTES_MAX: usize = 1 << 20;
/// Both limits are this many times higher for messages that a waiting step has yet to examine.
const AWAITED_LIMIT_FACTOR: usize = 64;
/// Maximum number of delivery times between two steps.
const DELIVERIES_MAX: usize = 100_000;
/// Stands for a close frame without a code (RFC 6455, section 7.4.1).
const NO_CODE: u16 = 1005;
/// Stands for a connection that ended without a valid close frame.
pub(super) const LOST: u16 = 1006;
/// The positions of these metrics in the tables of WebSocket and Socket.IO.
const RECEIVED: usize = 0;
const DELIVERY: usize = 1;

/// The end of a connection.
#[derive(Debug, Clone)]
pub(super) struct End {
    /// The close code.
    pub(super) code: u16,
    pub(super) outcome: Outcome,
    pub(super) reason: String,
}

impl End {
    pub(super) fn lost(reason: impl ToString) -> Self {
        Self { code: LOST, outcome: Outcome::Reset, reason: reason.to_string() }
    }

    /// Parses and validates the server's close frame.
    pub(super) fn closed(data: &[u8]) -> Result<Self, Violation> {
        let (code, details) = match frames::parse_close(data)? {
            None => (NO_CODE, String::new()),
            Some((code, "")) => (code, format!(" ({code})")),
            Some((code, reason)) => (code, format!(" ({code} {reason})")),
        };
        let reason = format!("the server closed the connection{details}");
        Ok(Self { code, outcome: Outcome::Reset, reason })
    }
}

#[derive(Debug)]
pub(super) struct Arrival {
    /// The number of messages that were queued on the connection before this one.
    sequence: u64,
    pub(super) at: Instant,
    pub(super) message: Message,
}

/// Reports the stamped messages of a connection whose protocol measures deliveries.
#[derive(Debug)]
struct StampReceiver {
    listener: DeliveryListener,
    metric: &'static MetricSpec,
    /// Takes the samples that are left when the connection is dropped.
    late: LateResults,
    /// The last step that used the connection.
    step: StepIndex,
}

#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// The unread messages, oldest first.
    messages: VecDeque<Arrival>,
    /// The total size of `messages`.
    bytes: usize,
    pub(super) next_sequence: u64,
    /// The sequence number of the first message that a waiting step has not examined.
    pub(super) awaited_from: Option<u64>,
    /// The number of application messages since the last step.
    received: u32,
    /// The size of all messages since the last step, including heartbeats.
    pub(super) received_bytes: usize,
    /// The times that stamped messages took, in seconds.
    deliveries: Vec<f64>,
    /// The kernel's time for the bytes that are being handled.
    pub(super) arrived_at: Option<Instant>,
    /// In microseconds since 1970.
    opened_at: u64,
    /// The sender ID in this VU's own stamps, once it has sent one.
    own_sender: Option<u64>,
    stamps: Option<Box<StampReceiver>>,
    /// Set once the connection has ended.
    pub(super) end: Option<End>,
}

/// The slowest messages are the most likely to arrive after the last step, so they must count too.
impl Drop for Inbox {
    fn drop(&mut self) {
        if let Some(stamps) = &self.stamps
            && !self.deliveries.is_empty()
        {
            let values = self.deliveries.iter().map(|time| (stamps.metric, *time)).collect();
            stamps.late.push(LateResult { step: stamps.step, failure: None, values });
        }
    }
}

impl Inbox {
    pub(super) fn new() -> Self {
        let mut inbox = Self::default();
        inbox.opened_at = clock::wall_micros();
        inbox
    }

    /// Measures deliveries from now on, if the protocol with these metrics has a metric for them.
    pub(super) fn listen_for_stamps(
        &mut self,
        metrics: &'static [MetricSpec],
        late: &LateResults,
        step: StepIndex,
    ) {
        let Some(metric) = metrics.get(DELIVERY) else { return };
        let listener = late.deliveries.listen(StampKind::Text, metrics);
        self.stamps = Some(Box::new(StampReceiver { listener, metric, late: late.clone(), step }));
    }

    /// Notes a message that the VU sends, so that its echo is not taken for a delivery.
    pub(super) fn note_sent(&mut self, data: &[u8]) {
        self.own_sender = self.own_sender.or_else(|| Some(stamps_in(data).last()?.sender));

        let Some(stamps) = &self.stamps else { return };
        if stamps.late.deliveries.is_on() {
            for Stamp { sender, sent_at } in stamps_in(data) {
                stamps.listener.note_own_message(MessageId::new(sender, sent_at));
            }
        }
    }

    /// Counts an application message, and measures the delivery time of each stamp in it.
    pub(super) fn count(&mut self, data: &[u8]) {
        self.received += 1;

        let Some(stamps) = &self.stamps else { return };
        for Stamp { sender, sent_at } in stamps_in(data) {
            // Neither history that the server replays nor an echo is a delivery.
            if sent_at < self.opened_at || self.own_sender == Some(sender) {
                continue;
            }

            stamps.listener.note_arrival(MessageId::new(sender, sent_at));
            if self.deliveries.len() < DELIVERIES_MAX {
                let arrived_at = clock::wall_micros_at(self.arrived_at.unwrap_or_else(clock::now));
                let took = Duration::from_micros(arrived_at.saturating_sub(sent_at));
                self.deliveries.push(took.as_secs_f64());
            }
        }
    }

    /// Moves the metrics that have accumulated since the last step into this step's result.
    pub(super) fn report(&mut self, answer: &mut Answer<'_>) {
        if let Some(stamps) = &mut self.stamps {
            stamps.step = answer.trace.step();
        }

        let received = std::mem::take(&mut self.received);
        if received > 0 {
            answer.values.push((RECEIVED, f64::from(received)));
        }

        let deliveries = std::mem::take(&mut self.deliveries);
        answer.values.extend(deliveries.into_iter().map(|seconds| (DELIVERY, seconds)));

        let bytes = std::mem::take(&mut self.received_bytes) as u64;
        answer.trace.bytes_in.set(answer.trace.bytes_in.get() + bytes);
    }

    /// Queues a message, and drops the oldest messages if the queue is full.
    pub(super) fn push(&mut self, message: Message) {
        self.bytes += message.data.len();
        self.messages.push_back(Arrival {
            sequence: self.next_sequence,
            at: self.arrived_at.unwrap_or_else(clock::now),
            message,
        });
        self.next_sequence += 1;

        while self.is_overfull() {
            self.remove(0);
        }
    }

    fn is_overfull(&self) -> bool {
        let Some(oldest) = self.messages.front() else { return false };

        // A whole burst is queued before the step runs, and must not push out the step's reply.
        let is_awaited = self.awaited_from.is_some_and(|from| oldest.sequence >= from);
        let factor = if is_awaited { AWAITED_LIMIT_FACTOR } else { 1 };
        self.messages.len() > UNREAD_MAX * factor
            || self.bytes - oldest.message.data.len() > UNREAD_BYTES_MAX * factor
    }

    fn remove(&mut self, at: usize) -> Option<Arrival> {
        self.messages.remove(at).inspect(|arrival| self.bytes -= arrival.message.data.len())
    }

    /// Takes the oldest message.
    pub(super) fn pop(&mut self) -> Option<Arrival> {
        self.remove(0)
    }

    /// Takes the first wanted message whose sequence number is at least `from`. The messages before
    /// it, or all messages if none is wanted, are dropped unless `keeps_skipped` is set.
    pub(super) fn take_matching(
        &mut self,
        from: u64,
        keeps_skipped: bool,
        is_wanted: &impl Fn(&Message) -> bool,
        answer: &mut Answer<'_>,
    ) -> Option<Arrival> {
        let start = self.messages.partition_point(|arrival| arrival.sequence < from);
        let found =
            (start..self.messages.len()).find(|index| is_wanted(&self.messages[*index].message));

        // If the step times out, its error shows the last message that did not match.
        if found.is_none()
            && let Some(last) = self.messages.range(start..).next_back()
        {
            answer.skip(&last.message.data);
        }

        let dropped = if keeps_skipped { 0 } else { found.unwrap_or(self.messages.len()) };
        for arrival in self.messages.drain(..dropped) {
            self.bytes -= arrival.message.data.len();
        }
        self.remove(found? - dropped)
    }
}
