//! Content-addressed storage and transfer of plans and data files.
//!
//! A node that is offered work fetches its blobs from the sender in chunks. Requests are stateless,
//! so lost and duplicated chunks are harmless; the hash is verified at the end. On links with high
//! latency, several chunks are requested at once. That window grows only while chunks do not queue,
//! so that other traffic, above all heartbeats, is hardly delayed.
//!
//! ```
//! use hyperscale_replication::blobs::Blobs;
//! use hyperscale_model::{NodeId, Time};
//!
//! let (mut holder, mut seeker) = (Blobs::default(), Blobs::default());
//! let hash = holder.insert(b"a plan".as_slice().into());
//! seeker.fetch(Time::ZERO, hash, NodeId(1));
//! # use hyperscale_wire::{BlobTransfer, Message};
//! # use BlobTransfer::{BlobChunk, BlobRequest};
//! let requests: Vec<_> = seeker.drain().collect();
//! let Message::BlobTransfer(BlobRequest { hash, offset }) = requests[0].1 else { panic!() };
//! let answer = holder.serve(hash, offset);
//! let Message::BlobTransfer(BlobChunk { hash, offset, total, bytes }) = answer else { panic!() };
//! seeker.on_chunk(Time::ZERO, hash, offset, total, &bytes).unwrap();
//! assert!(seeker.get(hash).is_some());
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use hyperscale_model::{BlobHash, NodeId, Time};
use hyperscale_wire::{BLOB_CHUNK_BYTES, BlobTransfer, Message};

/// Maximum size of a blob that can be transferred. The largest ones are the checkpoints of jobs with
/// many steps.
pub const BLOB_BYTES_MAX: u64 = 512 << 20;

/// Time after which a chunk is requested again.
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// Maximum number of chunks in flight.
const WINDOW_MAX: usize = 32;
/// A chunk that takes this much longer than the fastest one counts as queued.
const QUEUEING_DELAY: Duration = Duration::from_millis(100);

/// Number of damaged arrivals after which a transfer counts as failed.
const DAMAGED_MAX: u32 = 3;

/// A transfer error that retries are unlikely to fix. Retries continue while the blob is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// The blob has this size, which exceeds [`BLOB_BYTES_MAX`].
    #[error("cannot transfer a file of the test: it has {0} bytes, the limit is {BLOB_BYTES_MAX}")]
    TooLarge(u64),
    /// The sender's copy does not match the hash.
    #[error("cannot transfer a file of the test: it arrived damaged {DAMAGED_MAX} times")]
    Damaged,
}

/// The blobs that a node holds, and those that it fetches.
#[derive(Default)]
pub struct Blobs {
    held: BTreeMap<BlobHash, Bytes>,
    fetching: BTreeMap<BlobHash, Fetch>,
    outputs: Vec<(NodeId, Message)>,
}

impl fmt::Debug for Blobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Their content may be long, and secret.
        let held = self.held.iter().map(|(hash, bytes)| (hash, bytes.len()));
        f.debug_map().entries(held).finish_non_exhaustive()
    }
}

/// A request for a chunk that has not arrived yet.
#[derive(Debug, Clone, Copy)]
struct ChunkRequest {
    offset: u64,
    sent_at: Time,
}

/// The transfer of one blob.
///
/// | Event | Effect |
/// |---|---|
/// | The next chunk arrives | The window adapts to its delay, and is filled with requests. |
/// | No chunk arrives in time | The transfer continues with a window of one chunk. |
/// | The size or the hash is wrong | The transfer starts over at the next retry. |
/// | The last chunk arrives, and the hash matches | The blob is held, and the transfer ends. |
#[derive(Debug)]
struct Fetch {
    from: NodeId,
    /// The start of the blob, without gaps.
    received: Vec<u8>,
    /// Size of the blob, known from the first chunk.
    total: Option<u64>,
    /// Ordered by offset.
    in_flight: VecDeque<ChunkRequest>,
    /// Current limit on the chunks in flight.
    window: usize,
    /// Shortest response time of a chunk.
    fastest: Option<Duration>,
    /// Chunks before this offset were requested before the window shrank, so their delay is
    /// ignored.
    narrowed_at: u64,
    retry_at: Time,
    /// Number of damaged arrivals.
    damaged: u32,
}

impl Fetch {
    const fn new(from: NodeId, now: Time) -> Self {
        Self {
            from,
            received: Vec::new(),
            total: None,
            in_flight: VecDeque::new(),
            window: 1,
            fastest: None,
            narrowed_at: 0,
            retry_at: now,
            damaged: 0,
        }
    }

    /// Discards the received bytes; the transfer restarts at the next retry.
    fn on_damage(&mut self, now: Time) -> Result<(), TransferError> {
        let damaged = self.damaged.saturating_add(1);
        *self = Self { retry_at: self.retry_at, damaged, ..Self::new(self.from, now) };
        if damaged < DAMAGED_MAX { Ok(()) } else { Err(TransferError::Damaged) }
    }

    /// Requests the missing chunks again, starting with a window of one.
    fn restart(&mut self, now: Time, hash: BlobHash, outputs: &mut Vec<(NodeId, Message)>) {
        self.in_flight.clear();
        self.window = 1;
        self.request_chunks(now, hash, outputs);
    }

    /// Requests chunks until the window is full.
    fn request_chunks(&mut self, now: Time, hash: BlobHash, outputs: &mut Vec<(NodeId, Message)>) {
        self.retry_at = now + RETRY_AFTER;

        while self.in_flight.len() < self.window {
            let offset = match self.in_flight.back() {
                Some(last) => last.offset + BLOB_CHUNK_BYTES as u64,
                None => self.received.len() as u64,
            };
            // The size is unknown until the first chunk arrives.
            let chunk_exists = self.total.map_or(self.in_flight.is_empty(), |total| offset < total);
            if !chunk_exists {
                break;
            }

            self.in_flight.push_back(ChunkRequest { offset, sent_at: now });
            let request = BlobTransfer::BlobRequest { hash, offset };
            outputs.push((self.from, Message::BlobTransfer(request)));
        }
    }

    /// Adapts the window to the response time of the oldest chunk in flight.
    fn adapt_window(&mut self, now: Time, offset: u64) {
        let Some(request) = self.in_flight.pop_front().filter(|request| request.offset == offset)
        else {
            // The chunk responds to a request from before a restart, so its delay is unknown.
            self.in_flight.clear();
            return;
        };

        let took = now.since(request.sent_at);
        let fastest = self.fastest.map_or(took, |fastest| fastest.min(took));
        self.fastest = Some(fastest);

        if took <= fastest + QUEUEING_DELAY {
            // Grow by only half per round trip, because the effect shows a round trip later.
            let is_odd_chunk = (offset / BLOB_CHUNK_BYTES as u64) % 2 == 1;
            self.window = (self.window + usize::from(is_odd_chunk)).min(WINDOW_MAX);
        } else if offset >= self.narrowed_at {
            self.window = (self.window * 3 / 4).max(1);
            self.narrowed_at = self.in_flight.back().map_or(offset, |last| last.offset + 1);
        }
    }
}

impl Blobs {
    /// An empty store.
    #[must_use]
    pub const fn new() -> Self {
        Self { held: BTreeMap::new(), fetching: BTreeMap::new(), outputs: Vec::new() }
    }

    /// Holds these bytes and returns their hash.
    pub fn insert(&mut self, bytes: Bytes) -> BlobHash {
        let hash = BlobHash::of(&bytes);
        self.insert_hashed(hash, bytes);
        hash
    }

    /// Holds bytes whose hash this node has computed before.
    pub fn insert_hashed(&mut self, hash: BlobHash, bytes: Bytes) {
        self.fetching.remove(&hash);
        self.held.insert(hash, bytes);
    }

    /// Swaps the buffer of a stored blob, for example for a memory-mapped one, and frees the old
    /// one.
    pub fn replace(&mut self, hash: BlobHash, bytes: Bytes) {
        if let Some(held) = self.held.get_mut(&hash) {
            *held = bytes;
        }
    }

    /// The size of all blobs that are held, on disk or in memory.
    #[must_use]
    pub fn total_bytes(&self) -> u64 {
        self.held.values().map(|bytes| bytes.len() as u64).sum()
    }

    /// The blob's bytes, if it is held.
    #[must_use]
    pub fn get(&self, hash: BlobHash) -> Option<&Bytes> {
        self.held.get(&hash)
    }

    /// Drops the blobs, and cancels the fetches, for which `is_needed` is false.
    pub fn retain(&mut self, is_needed: impl Fn(BlobHash) -> bool) {
        self.held.retain(|hash, _| is_needed(*hash));
        self.fetching.retain(|hash, _| is_needed(*hash));
    }

    /// Fetches a blob from `from`, unless it is held. A running fetch switches to `from`.
    pub fn fetch(&mut self, now: Time, hash: BlobHash, from: NodeId) {
        if self.held.contains_key(&hash) {
            return;
        }

        let fetch = self.fetching.entry(hash).or_insert_with(|| Fetch::new(from, now));
        if fetch.from != from || fetch.retry_at <= now {
            if fetch.from != from {
                fetch.damaged = 0; // The new source may have an intact copy.
            }
            fetch.from = from;
            fetch.fastest = None;
            fetch.restart(now, hash, &mut self.outputs);
        }
    }

    /// The node from which a blob is being fetched, if any.
    #[must_use]
    pub fn source(&self, hash: BlobHash) -> Option<NodeId> {
        self.fetching.get(&hash).map(|fetch| fetch.from)
    }

    /// The response to a request for a chunk.
    #[must_use]
    pub fn serve(&self, hash: BlobHash, offset: u64) -> Message {
        let Some(bytes) = self.held.get(&hash) else {
            return Message::BlobTransfer(BlobTransfer::BlobMissing { hash });
        };

        let total = bytes.len() as u64;
        let from = usize::try_from(offset.min(total)).unwrap_or(bytes.len());
        let to = from.saturating_add(BLOB_CHUNK_BYTES).min(bytes.len());
        Message::BlobTransfer(BlobTransfer::BlobChunk {
            hash,
            offset,
            total,
            bytes: bytes[from..to].to_vec(),
        })
    }

    /// Accepts a chunk from any sender, since the hash is verified. Returns the blob once it is
    /// complete.
    ///
    /// # Errors
    ///
    /// If the blob is too large or repeatedly damaged; work that waits for it should fail.
    pub fn on_chunk(
        &mut self,
        now: Time,
        hash: BlobHash,
        offset: u64,
        total: u64,
        bytes: &[u8],
    ) -> Result<Option<Bytes>, TransferError> {
        let Some(fetch) = self.fetching.get_mut(&hash) else { return Ok(None) };
        if offset != fetch.received.len() as u64 {
            return Ok(None); // A duplicate, or a chunk after a lost one.
        }
        if total > BLOB_BYTES_MAX {
            return Err(TransferError::TooLarge(total));
        }

        let exceeds_total = offset.saturating_add(bytes.len() as u64) > total;
        let makes_no_progress = bytes.is_empty() && total > 0;
        if exceeds_total || makes_no_progress {
            return fetch.on_damage(now).map(|()| None);
        }

        fetch.received.extend_from_slice(bytes);
        fetch.total = Some(total);
        fetch.adapt_window(now, offset);
        if (fetch.received.len() as u64) < total {
            fetch.request_chunks(now, hash, &mut self.outputs);
            return Ok(None);
        }

        if BlobHash::of(&fetch.received) != hash {
            return fetch.on_damage(now).map(|()| None);
        }
        let bytes = std::mem::take(&mut fetch.received).into();
        Ok(self.on_verified_blob(hash, bytes))
    }

    /// Accepts a whole blob that another role of this process has verified. Returns it if it was
    /// being fetched.
    pub fn on_verified_blob(&mut self, hash: BlobHash, bytes: Bytes) -> Option<Bytes> {
        self.fetching.remove(&hash)?;
        self.held.insert(hash, bytes.clone());
        Some(bytes)
    }

    /// When [`Blobs::tick`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        self.fetching.values().map(|fetch| fetch.retry_at).min()
    }

    /// Requests overdue chunks again.
    pub fn tick(&mut self, now: Time) {
        for (&hash, fetch) in &mut self.fetching {
            if fetch.retry_at <= now {
                fetch.restart(now, hash, &mut self.outputs);
            }
        }
    }

    /// Takes the outgoing messages, with their recipients.
    pub fn drain(&mut self) -> impl Iterator<Item = (NodeId, Message)> {
        self.outputs.drain(..)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HOLDER: NodeId = NodeId(1);

    proptest! {
        #[test]
        fn a_blob_arrives_whole_although_chunks_are_lost_and_repeated(
            len in 0usize..3 * BLOB_CHUNK_BYTES,
            fates in proptest::collection::vec(0u8..3, 0..30),
        ) {
            let mut bytes = Vec::from_iter(0..251_u8).repeat(len.div_ceil(251));
            bytes.truncate(len);
            let (mut holder, mut seeker) = (Blobs::default(), Blobs::default());
            let hash = holder.insert(bytes.clone().into());
            let mut now = Time::ZERO;
            seeker.fetch(now, hash, HOLDER);
            let mut fates = fates.into_iter().chain(std::iter::repeat(0));

            for _ in 0..100 {
                let requests: Vec<_> = seeker.drain().collect();
                for (_, request) in requests {
                    let Message::BlobTransfer(BlobTransfer::BlobRequest { hash, offset }) = request else { panic!() };
                    let answer = holder.serve(hash, offset);
                    let Message::BlobTransfer(BlobTransfer::BlobChunk { total, bytes, .. }) = answer else { panic!() };
                    let deliveries = match fates.next() { Some(1) => 0, Some(2) => 2, _ => 1 };
                    for _ in 0..deliveries {
                        seeker.on_chunk(now, hash, offset, total, &bytes).unwrap();
                    }
                }
                now += RETRY_AFTER;
                seeker.tick(now);
            }

            prop_assert_eq!(seeker.get(hash).map(|blob| blob.to_vec()), Some(bytes));
            prop_assert_eq!(seeker.next_deadline(), None);
        }
    }

    /// Fetches `len` bytes over a link with round-trip time `rtt` that takes `per_chunk` to
    /// transmit each chunk. Returns the total time, and the longest queueing delay of a chunk.
    #[cfg(feature = "slow-tests")]
    fn fetch_over(len: usize, rtt: Duration, per_chunk: Duration) -> (Duration, Duration) {
        let (mut holder, mut seeker) = (Blobs::default(), Blobs::default());
        let hash = holder.insert(vec![7; len].into());
        let (mut now, mut link_is_free, mut waited) = (Time::ZERO, Time::ZERO, Duration::ZERO);
        let mut in_flight: VecDeque<(Time, u64)> = VecDeque::new();
        seeker.fetch(now, hash, HOLDER);
        while seeker.get(hash).is_none() {
            for (_, request) in seeker.drain().collect::<Vec<_>>() {
                let Message::BlobTransfer(BlobTransfer::BlobRequest { offset, .. }) = request
                else {
                    panic!()
                };
                let starts = link_is_free.max(now + rtt);
                waited = waited.max(starts.since(now + rtt));
                link_is_free = starts + per_chunk;
                in_flight.push_back((link_is_free, offset));
            }
            let (arrives, offset) = in_flight.pop_front().unwrap();
            now = arrives;
            let Message::BlobTransfer(BlobTransfer::BlobChunk { total, bytes, .. }) =
                holder.serve(hash, offset)
            else {
                panic!()
            };
            seeker.on_chunk(now, hash, offset, total, &bytes).unwrap();
        }
        (now - Time::ZERO, waited)
    }

    #[cfg(feature = "slow-tests")]
    #[test]
    fn a_large_blob_takes_few_round_trips_and_does_not_congest_a_slow_link() {
        let (rtt, ms) = (Duration::from_millis(300), Duration::from_millis);

        let (fast, waited) = fetch_over(64 << 20, rtt, ms(1));
        assert!(fast < rtt * 20, "{fast:?} for 256 pieces");
        assert!(waited <= ms(32), "{waited:?}");

        // 10 MB/s: 25 ms for each chunk.
        let (slow, waited) = fetch_over(64 << 20, rtt, ms(25));
        assert!(slow < ms(25) * 256 * 2, "{slow:?}, at best 6.4 s");
        assert!(waited <= ms(400), "{waited:?} is what a heartbeat waits, too");

        // 1 MB/s: hardly more than one at a time.
        let (_, waited) = fetch_over(8 << 20, rtt, ms(250));
        assert!(waited <= ms(600), "{waited:?}");
    }

    #[test]
    fn a_damaged_blob_is_not_taken_and_fails_the_third_time() {
        let mut seeker = Blobs::default();
        let hash = BlobHash::of(b"right");
        seeker.fetch(Time::ZERO, hash, HOLDER);

        let taken = [(); 3].map(|()| seeker.on_chunk(Time::ZERO, hash, 0, 5, b"wrong"));

        assert_eq!(taken, [Ok(None), Ok(None), Err(TransferError::Damaged)]);
        assert!(seeker.get(hash).is_none());
    }
}
