//! The messages of a connection that no step has taken yet, and its end.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_plan::StepIndex;
use hyperscale_protocol::Answer;
use hyperscale_protocol::contract::{Late, LateResults};
use hyperscale_protocol::delivery::{DeliveryListener, MessageId, StampKind};
use hyperscale_protocol::spec::MetricSpec;

use crate::websocket::stamp::stamps_in;
use hyperscale_protocol::websocket::{self as frames, Message, Violation};

/// Maximum number of unread messages. Older ones are dropped, but still counted.
const WAITING_MAX: usize = 1_000;
/// Maximum size of the unread messages.
const WAITING_BYTES_MAX: usize = 1 << 20;
/// Maximum number of delivery times between two steps.
const DELIVERIES_MAX: usize = 100_000;
/// Codes that no close frame has (RFC 6455, section 7.4.1).
const NO_CODE: u16 = 1005;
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
    pub(super) why: String,
}

impl End {
    pub(super) fn lost(why: impl ToString) -> Self {
        Self { code: LOST, outcome: Outcome::Reset, why: why.to_string() }
    }

    /// Parses and validates the server's close frame.
    pub(super) fn closed(data: &[u8]) -> Result<Self, Violation> {
        let (code, more) = match frames::closing(data)? {
            None => (NO_CODE, String::new()),
            Some((code, "")) => (code, format!(" ({code})")),
            Some((code, reason)) => (code, format!(" ({code} {reason})")),
        };
        let why = format!("the server closed the connection{more}");
        Ok(Self { code, outcome: Outcome::Reset, why })
    }
}

#[derive(Debug)]
pub(super) struct Arrival {
    /// Its position among all messages of the connection.
    number: u64,
    pub(super) at: Instant,
    pub(super) message: Message,
}

/// Reports the stamped messages of a connection whose protocol measures deliveries.
#[derive(Debug)]
struct StampReceiver {
    listener: DeliveryListener,
    metric: &'static MetricSpec,
    late: LateResults,
    /// The last step that used the connection.
    step: StepIndex,
}

#[derive(Debug, Default)]
pub(super) struct Inbox {
    messages: VecDeque<Arrival>,
    bytes: usize,
    /// The number of the next message.
    pub(super) next_number: u64,
    /// Messages that came since the last step.
    received: u32,
    /// The size of all that came since then, heartbeats included.
    pub(super) received_bytes: usize,
    /// The times that stamped messages took, in seconds.
    deliveries: Vec<f64>,
    /// Stamps from before this time, in microseconds since 1970, are a server's history.
    opened_at: u64,
    /// The sender of the stamps that the VU itself has sent.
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
            stamps.late.push(Late { step: stamps.step, failure: None, values });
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
        self.own_sender = self.own_sender.or_else(|| Some(stamps_in(data).last()?.0));

        let Some(stamps) = &self.stamps else { return };
        if stamps.late.deliveries.is_on() {
            for (sender, sent) in stamps_in(data) {
                stamps.listener.note_own_message(MessageId::new(sender, sent));
            }
        }
    }

    /// Counts a message of the application.
    pub(super) fn count(&mut self, data: &[u8]) {
        self.received += 1;

        let Some(stamps) = &self.stamps else { return };
        for (sender, sent) in stamps_in(data) {
            let is_new = sent >= self.opened_at && self.own_sender != Some(sender);
            if !is_new {
                continue;
            }

            stamps.listener.note_arrival(MessageId::new(sender, sent));
            if self.deliveries.len() < DELIVERIES_MAX {
                let took = Duration::from_micros(clock::wall_micros().saturating_sub(sent));
                self.deliveries.push(took.as_secs_f64());
            }
        }
    }

    /// Moves the figures since the last step to this one.
    pub(super) fn report(&mut self, answer: &mut Answer<'_>) {
        if let Some(stamps) = &mut self.stamps {
            stamps.step = answer.trace.step();
        }

        let received = std::mem::take(&mut self.received);
        answer.values.extend((received > 0).then(|| (RECEIVED, f64::from(received))));
        answer
            .values
            .extend(std::mem::take(&mut self.deliveries).into_iter().map(|it| (DELIVERY, it)));
        let bytes = std::mem::take(&mut self.received_bytes) as u64;
        answer.trace.bytes_in.set(answer.trace.bytes_in.get() + bytes);
    }

    pub(super) fn add(&mut self, message: Message) {
        self.bytes += message.data.len();
        self.messages.push_back(Arrival { number: self.next_number, at: clock::now(), message });
        self.next_number += 1;
        while self.messages.len() > WAITING_MAX
            || (self.bytes > WAITING_BYTES_MAX && self.messages.len() > 1)
        {
            self.remove(0);
        }
    }

    fn remove(&mut self, at: usize) -> Option<Arrival> {
        self.messages.remove(at).inspect(|arrival| self.bytes -= arrival.message.data.len())
    }

    /// The oldest message.
    pub(super) fn pop(&mut self) -> Option<Arrival> {
        self.remove(0)
    }

    /// Takes the first wanted message from the number `from` on. Those before it stay only with
    /// `keeps`. Without such a message, notes the last other one in the answer.
    pub(super) fn take(
        &mut self,
        (from, keeps): (u64, bool),
        is_wanted: &impl Fn(&Message) -> bool,
        answer: &mut Answer<'_>,
    ) -> Option<Arrival> {
        let start = self.messages.partition_point(|it| it.number < from);
        let found = (start..self.messages.len()).find(|at| is_wanted(&self.messages[*at].message));
        if let (None, Some(last)) = (found, self.messages.range(start..).next_back()) {
            answer.skip(&last.message.data);
        }
        let before = if keeps { 0 } else { found.unwrap_or(self.messages.len()) };
        self.bytes -= self.messages.drain(..before).map(|it| it.message.data.len()).sum::<usize>();
        self.remove(found? - before)
    }
}
