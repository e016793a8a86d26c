//! Stamps on messages, from which consumers derive latency, losses, and duplicates.
//!
//! A stream is the sequence of messages from one VU to one topic or partition. Brokers keep its
//! order. A number of a stream is *void* if its message was not confirmed: it is not due, though it
//! may arrive. A retry has the number of its first try, and later stamps list the void ones.

use std::collections::{HashMap, VecDeque};
use std::fmt::Write as _;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use hyperscale_net::clock;
use hyperscale_protocol::delivery::{Audience, Deliveries, MessageId, SentMessage, StampKind};

use crate::broker::ledger::{Ledger, STREAMS_MAX, Source};
use crate::broker::step::Message;

/// The name of the header.
pub(crate) const STAMP: &str = "hyperscale-stamp";
/// A stamp lists up to this number of void ranges, among that number of messages before it.
pub(super) const VOIDS_MAX: usize = 16;
const VOIDS_WITHIN: u64 = 4_096;

#[derive(Debug, Default)]
struct Stream {
    id: u64,
    /// A hash of its topic and lane, which is the same for all VUs.
    route: u64,
    /// The last number of the current try, the highest of all tries, and the last whose outcome is
    /// known.
    last: u64,
    highest: u64,
    settled: u64,
    voids: VecDeque<Range<u64>>,
    /// Present if its messages have `receivers`.
    source: Option<Arc<Source>>,
}

#[derive(Debug)]
pub(crate) struct Stamper {
    ledger: Arc<Ledger>,
    places: HashMap<(String, u64), usize>,
    streams: Vec<Stream>,
    /// The streams with numbers whose outcome is not known yet.
    unsettled: Vec<usize>,
    /// The messages of the current try.
    stamped: Vec<(MessageId, SentMessage)>,
}

impl Stamper {
    pub(super) fn new(ledger: &Arc<Ledger>) -> Self {
        let (places, streams, unsettled) = Default::default();
        Self { ledger: Arc::clone(ledger), places, streams, unsettled, stamped: Vec::new() }
    }

    /// Lets the next try use the numbers of the last one.
    pub(super) fn rewind(&mut self) {
        self.stamped.clear();
        for &at in &self.unsettled {
            self.streams[at].last = self.streams[at].settled;
        }
    }

    /// Reports the messages of the last try as sent. Call it if the broker may have taken them.
    pub(super) fn expect_deliveries(&mut self, deliveries: &Deliveries) {
        for (id, sent) in self.stamped.drain(..) {
            deliveries.note_sent(StampKind::Header, id, sent);
        }
    }

    /// Records the outcome of the numbers in use. Returns how often void ones were counted as
    /// received in this process.
    pub(super) fn settle(&mut self, is_confirmed: bool) -> u32 {
        let mut credited = 0;
        for at in self.unsettled.drain(..) {
            let stream = &mut self.streams[at];
            // A retry can have gone to another partition.
            let is_void = !is_confirmed || stream.last == stream.settled;
            let void = is_void.then(|| stream.settled + 1..stream.highest + 1);
            (stream.last, stream.settled) = (stream.highest, stream.highest);
            credited +=
                stream.source.as_ref().map_or(0, |it| it.settle(stream.highest, void.clone()));
            match (void, stream.voids.back_mut()) {
                (Some(void), Some(last)) if last.end == void.start => last.end = void.end,
                (void, _) => stream.voids.extend(void),
            }
            let is_old = |void: &Range<u64>| void.end + VOIDS_WITHIN < stream.settled;
            if stream.voids.len() > VOIDS_MAX
                || !is_void && stream.voids.front().is_some_and(is_old)
            {
                stream.voids.pop_front();
            }
        }
        if self.streams.len() > STREAMS_MAX {
            self.places.clear();
            self.streams.clear();
        }
        credited
    }

    /// The stamp of a message, if it gets one. `lane` distinguishes the streams of a topic.
    pub(crate) fn next(&mut self, message: &Message, lane: u64) -> Option<String> {
        if !message.is_stamped {
            return None;
        }
        let at = *self.places.entry((message.topic.clone(), lane)).or_insert_with(|| {
            let route = BuildHasherDefault::<DefaultHasher>::new().hash_one((&message.topic, lane));
            self.streams.push(Stream { id: fastrand::u64(..), route, ..Stream::default() });
            self.streams.len() - 1
        });
        let (stream, is_expected) = (&mut self.streams[at], message.receivers.is_some());
        if stream.highest == stream.settled {
            self.unsettled.push(at);
        }
        if is_expected && stream.source.is_none() {
            stream.source = Some(self.ledger.add_source(stream.id, stream.settled));
        }
        stream.last += 1;
        stream.highest = stream.highest.max(stream.last);
        let (run, sent) = (self.ledger.run, clock::wall_micros());
        let audience = message.receivers.map_or(Audience::Subscribers, Audience::Exactly);
        let id = MessageId::new(stream.id, stream.last);
        self.stamped.push((id, SentMessage { at: sent, route: stream.route, audience }));

        let mut stamp =
            format!("{run:x}-{:x}-{:x}-{sent:x}-{}", stream.id, stream.last, u8::from(is_expected));
        for void in &stream.voids {
            write!(stamp, "-{:x}-{:x}", void.start, void.end).ok()?;
        }
        Some(stamp)
    }
}

/// A stamp as a consumer reads it.
pub(super) struct Stamp {
    pub(super) run: u64,
    pub(super) stream: u64,
    pub(super) number: u64,
    /// Microseconds since the Unix epoch.
    pub(super) sent: u64,
    /// Whether its step has `receivers`.
    pub(super) is_expected: bool,
    pub(super) voids: Vec<Range<u64>>,
}

impl Stamp {
    /// The stamp among the headers of a message, if this run has added it.
    pub(super) fn find(headers: &[(String, Bytes)], run: u64) -> Option<Self> {
        let (_, text) = headers.iter().find(|(name, _)| name == STAMP)?;
        Self::read(text).filter(|stamp| stamp.run == run)
    }

    /// `None` if it is malformed.
    fn read(text: &[u8]) -> Option<Self> {
        let mut parts =
            str::from_utf8(text).ok()?.split('-').map_while(|it| u64::from_str_radix(it, 16).ok());
        let [run, stream, number, sent, is_expected] = [(); 5].map(|()| parts.next());
        let voids =
            std::iter::from_fn(|| Some(parts.next()?..parts.next()?)).take(VOIDS_MAX).collect();
        Some(Self {
            run: run?,
            stream: stream?,
            number: number?,
            sent: sent?,
            is_expected: is_expected? == 1,
            voids,
        })
    }
}
