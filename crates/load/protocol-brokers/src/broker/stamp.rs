//! Stamps on messages, from which consumers derive latency, losses, and duplicates.
//!
//! A stream is the sequence of messages from one VU to one topic or partition. Brokers keep its
//! order. Its messages are numbered from 1, and a retry reuses the numbers of the first attempt.
//!
//! A number is *settled* once its outcome is final. It is *void* if its message was not confirmed:
//! consumers must not expect that message, though it may arrive. Later stamps list void numbers.
//!
//! A stamp consists of hexadecimal fields, which are those of [`Stamp`]:
//! `RUN-STREAM-NUMBER-SENT_AT-HAS_RECEIVERS`, followed by `-START-END` for each void range.

use std::collections::{HashMap, VecDeque};
use std::fmt::Write as _;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use hyperscale_net::clock;
use hyperscale_protocol::delivery::{Audience, Deliveries, MessageId, SentMessage, StampKind};

use crate::broker::ledger::{Ledger, PublishOutcomes, STREAMS_MAX};
use crate::broker::step::Message;

pub(crate) const STAMP_HEADER: &str = "hyperscale-stamp";
/// Maximum number of void ranges in a stamp.
const VOIDS_MAX: usize = 16;
/// Stamps stop listing a void range after this number of further messages.
const VOID_LIFETIME_MESSAGES: u64 = 4_096;

/// Creates the stamps for one VU's messages to one server.
#[derive(Debug)]
pub(crate) struct Stamper {
    ledger: Arc<Ledger>,
    /// Maps a topic and a partition to an index into `streams`.
    stream_indexes: HashMap<(String, u64), usize>,
    streams: Vec<OutgoingStream>,
    /// The indexes of the streams that have unsettled numbers.
    unsettled: Vec<usize>,
    /// The messages of the current attempt.
    stamped: Vec<(MessageId, SentMessage)>,
}

impl Stamper {
    pub(super) fn new(ledger: &Arc<Ledger>) -> Self {
        Self {
            ledger: Arc::clone(ledger),
            stream_indexes: HashMap::new(),
            streams: Vec::new(),
            unsettled: Vec::new(),
            stamped: Vec::new(),
        }
    }

    /// Numbers a message and returns its stamp, unless the step has turned stamps off.
    ///
    /// `partition` distinguishes the streams of a topic: it is Kafka's partition, a hash of AMQP's
    /// exchange, or 0.
    pub(crate) fn next_stamp(&mut self, message: &Message, partition: u64) -> Option<String> {
        if !message.is_stamped {
            return None;
        }

        let index = self.find_or_add_stream(&message.topic, partition);
        let stream = &mut self.streams[index];
        // A stream is listed only once, at its first unsettled number.
        if stream.highest == stream.settled {
            self.unsettled.push(index);
        }
        // `receivers` is the number of times that the test expects to receive each message.
        let has_receivers = message.receivers.is_some();
        if has_receivers && stream.outcomes.is_none() {
            // Through the ledger, consumers on this worker learn which numbers are void without
            // waiting for a later stamp.
            stream.outcomes = Some(self.ledger.add_stream(stream.id, stream.settled));
        }
        stream.last += 1;
        stream.highest = stream.highest.max(stream.last);

        // `expect_deliveries` reports this record later, if the broker may have taken the message.
        let sent_at = clock::wall_micros();
        // `Subscribers` means the subscribers of the topic, of which there may be none.
        let audience = message.receivers.map_or(Audience::Subscribers, Audience::Exactly);
        let id = MessageId::new(stream.id, stream.last);
        self.stamped.push((id, SentMessage { at: sent_at, route: stream.route, audience }));

        let mut stamp = format!(
            "{:x}-{:x}-{:x}-{sent_at:x}-{}",
            self.ledger.run,
            stream.id,
            stream.last,
            u8::from(has_receivers)
        );
        for void in &stream.voids {
            write!(stamp, "-{:x}-{:x}", void.start, void.end).ok()?;
        }
        Some(stamp)
    }

    /// Lets the next attempt reuse the unsettled numbers.
    pub(super) fn rewind(&mut self) {
        self.stamped.clear();
        for &index in &self.unsettled {
            let stream = &mut self.streams[index];
            stream.last = stream.settled;
        }
    }

    /// Reports the messages of the last attempt as sent, so that the gate can find those that never
    /// arrive. Call it if the broker may have taken them.
    pub(super) fn expect_deliveries(&mut self, deliveries: &Deliveries) {
        for (id, sent) in self.stamped.drain(..) {
            deliveries.note_sent(StampKind::Header, id, sent);
        }
    }

    /// Settles the numbers in use. Returns the number of credits to revoke, which is how often
    /// consumers on this worker have subtracted a message from `messages_lost` that is void now.
    pub(super) fn settle(&mut self, is_confirmed: bool) -> u32 {
        let mut revoked_credits = 0;
        for index in self.unsettled.drain(..) {
            revoked_credits += self.streams[index].settle(is_confirmed);
        }

        // No index is in use now. A topic that is used again starts a new stream.
        if self.streams.len() > STREAMS_MAX {
            self.stream_indexes.clear();
            self.streams.clear();
        }
        revoked_credits
    }

    fn find_or_add_stream(&mut self, topic: &str, partition: u64) -> usize {
        *self.stream_indexes.entry((topic.to_owned(), partition)).or_insert_with(|| {
            let route = BuildHasherDefault::<DefaultHasher>::new().hash_one((topic, partition));
            self.streams.push(OutgoingStream {
                id: fastrand::u64(..),
                route,
                ..OutgoingStream::default()
            });
            self.streams.len() - 1
        })
    }
}

/// The invariant is `settled <= last <= highest`.
#[derive(Debug, Default)]
struct OutgoingStream {
    id: u64,
    /// A hash of the topic and partition, which is the same for all VUs. It tells the gate which
    /// messages go to the same receivers.
    route: u64,
    /// The last number of the current attempt.
    last: u64,
    /// The highest number of all attempts.
    highest: u64,
    /// The last settled number.
    settled: u64,
    /// The ranges that stamps list, in ascending order.
    voids: VecDeque<Range<u64>>,
    /// Shares the outcomes with the consumers on this worker, if the messages have `receivers`.
    outcomes: Option<Arc<PublishOutcomes>>,
}

impl OutgoingStream {
    /// Does [`Stamper::settle`] for this stream.
    fn settle(&mut self, is_confirmed: bool) -> u32 {
        // A retry can have gone to another partition, and then confirms nothing of this stream.
        let is_void = !is_confirmed || self.last == self.settled;
        let void = is_void.then(|| self.settled + 1..self.highest + 1);
        self.last = self.highest;
        self.settled = self.highest;

        let revoked_credits = match &self.outcomes {
            Some(outcomes) => outcomes.settle(self.highest, void.clone()),
            None => 0,
        };

        match void {
            Some(void) => self.add_void(void),
            // Ranges do not expire while publishing fails, because consumers may not have seen
            // them.
            None => self.expire_oldest_void(),
        }
        revoked_credits
    }

    fn add_void(&mut self, void: Range<u64>) {
        match self.voids.back_mut() {
            Some(previous) if previous.end == void.start => previous.end = void.end,
            _ => self.voids.push_back(void),
        }
        if self.voids.len() > VOIDS_MAX {
            self.voids.pop_front();
        }
    }

    fn expire_oldest_void(&mut self) {
        if self.voids.front().is_some_and(|void| void.end + VOID_LIFETIME_MESSAGES < self.settled) {
            self.voids.pop_front();
        }
    }
}

/// A stamp as a consumer reads it.
pub(super) struct Stamp {
    pub(super) run: u64,
    pub(super) stream: u64,
    pub(super) number: u64,
    /// Microseconds since the Unix epoch.
    pub(super) sent_at: u64,
    /// Whether the publishing step has the key `receivers`.
    pub(super) has_receivers: bool,
    pub(super) voids: Vec<Range<u64>>,
}

impl Stamp {
    /// The stamp among the headers of a message, if this run has added it.
    pub(super) fn find(headers: &[(String, Bytes)], run: u64) -> Option<Self> {
        let (_, text) = headers.iter().find(|(name, _)| name == STAMP_HEADER)?;
        Self::parse(text).filter(|stamp| stamp.run == run)
    }

    fn parse(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok()?;
        let mut fields = text.split('-').map_while(|field| u64::from_str_radix(field, 16).ok());

        Some(Self {
            run: fields.next()?,
            stream: fields.next()?,
            number: fields.next()?,
            sent_at: fields.next()?,
            has_receivers: fields.next()? == 1,
            voids: std::iter::from_fn(|| Some(fields.next()?..fields.next()?))
                .take(VOIDS_MAX)
                .collect(),
        })
    }
}
