//! What the producers and consumers of a job on one worker know of each other's messages.
//!
//! A stream is the numbered sequence of messages from one VU to one topic or partition. With
//! `receivers`, its producer adds the expected deliveries to `messages_lost`, and a consumer
//! subtracts one for each arrival, which is called a *credit*.
//!
//! A message can arrive before its producer learns that publishing has failed. Its number is then
//! *void*: no delivery was expected, so the credit was wrong. The ledger lets the producer revoke
//! that credit. It also lets the members of a consumer group see each other's duplicates.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use crate::broker::arrivals::{Arrivals, ranges_contain};

/// Tables of streams are cleared above this size. With placeholders in the topic, every message can
/// start a stream.
pub(super) const STREAMS_MAX: usize = 100_000;
/// Unused ledgers that are kept, because consumers may start after the producers have ended.
const IDLE_LEDGERS_MAX: usize = 4;
/// Ranges of void numbers kept per stream.
const VOIDS_MAX: usize = 4_096;
/// The number of low bits of [`PublishOutcomes::state`] that count credits.
const CREDIT_BITS: u32 = 24;
const CREDITS_MAX: u64 = (1 << CREDIT_BITS) - 1;

/// The ledgers of this process, newest first.
static LEDGERS: Mutex<VecDeque<Arc<Ledger>>> = Mutex::new(VecDeque::new());

type GroupAndStream = (String, u64);

/// Callers keep what they look up, so its locks are taken once per stream, and not per message.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The ID of the test run.
    pub(super) run: u64,
    /// By stream ID.
    outcomes: Mutex<HashMap<u64, Arc<PublishOutcomes>>>,
    arrivals: Mutex<HashMap<GroupAndStream, Weak<Mutex<Arrivals>>>>,
}

impl Ledger {
    /// Creates a ledger that no other core shares.
    pub(super) fn new(run: u64) -> Arc<Self> {
        Arc::new(Self { run, ..Self::default() })
    }

    /// Returns the ledger that all cores use for this run.
    pub(super) fn for_run(run: u64) -> Arc<Self> {
        let mut ledgers = locked(&LEDGERS);
        if let Some(ledger) = ledgers.iter().find(|ledger| ledger.run == run) {
            return Arc::clone(ledger);
        }

        let mut idle_count = 0;
        ledgers.retain(|ledger| {
            let is_idle = Arc::strong_count(ledger) == 1;
            idle_count += usize::from(is_idle);
            !is_idle || idle_count <= IDLE_LEDGERS_MAX
        });

        let ledger = Self::new(run);
        ledgers.push_front(Arc::clone(&ledger));
        ledger
    }

    /// Registers a producer's stream, whose outcomes are known up to the number `settled`.
    pub(super) fn add_stream(&self, stream: u64, settled: u64) -> Arc<PublishOutcomes> {
        let outcomes = Arc::new(PublishOutcomes {
            state: AtomicU64::new(settled << CREDIT_BITS),
            has_voids: AtomicBool::new(false),
            voids: Mutex::default(),
        });

        let mut streams = locked(&self.outcomes);
        if streams.len() > 2 * STREAMS_MAX {
            // Consumers of a dropped stream learn its void numbers from later messages, as
            // consumers on other workers do.
            let mut kept = 0;
            streams.retain(|_, outcomes| {
                let keeps = outcomes.has_voids.load(Ordering::Acquire) && kept < STREAMS_MAX;
                kept += usize::from(keeps);
                keeps
            });
        }

        streams.insert(stream, Arc::clone(&outcomes));
        outcomes
    }

    /// Returns `None` if the producer is on another worker, or the stream was dropped.
    pub(super) fn outcomes(&self, stream: u64) -> Option<Arc<PublishOutcomes>> {
        locked(&self.outcomes).get(&stream).cloned()
    }

    /// Returns what the members of a group have received of a stream.
    pub(super) fn arrivals(&self, group: &str, stream: u64) -> Arc<Mutex<Arrivals>> {
        let mut streams = locked(&self.arrivals);
        if streams.len() > STREAMS_MAX {
            streams.clear();
        }

        let entry = streams.entry((group.to_owned(), stream)).or_default();
        entry.upgrade().unwrap_or_else(|| {
            let arrivals = Arc::default();
            *entry = Arc::downgrade(&arrivals);
            arrivals
        })
    }
}

/// Which messages of a stream were confirmed, as far as its producer knows.
#[derive(Debug)]
pub(super) struct PublishOutcomes {
    /// The high bits hold the last number whose outcome is known. The low bits count the credits
    /// for later numbers. They share a word so that both change atomically.
    state: AtomicU64,
    /// Spares consumers the lock while nothing has failed.
    has_voids: AtomicBool,
    voids: Mutex<VecDeque<Range<u64>>>,
}

impl PublishOutcomes {
    /// Records the outcome of the pending numbers up to `last`. If publishing has failed, `void`
    /// has these numbers. Returns the number of credits to revoke.
    pub(super) fn settle(&self, last: u64, void: Option<Range<u64>>) -> u32 {
        // The range is stored first, so that a consumer that sees the new state also finds it.
        let is_void = void.is_some();
        if let Some(void) = void {
            let mut voids = locked(&self.voids);
            voids.push_back(void);
            let excess = voids.len().saturating_sub(VOIDS_MAX);
            voids.drain(..excess);
            self.has_voids.store(true, Ordering::Release);
        }

        let credits = self.state.swap(last << CREDIT_BITS, Ordering::AcqRel) & CREDITS_MAX;
        if is_void { credits as u32 } else { 0 }
    }

    /// Returns whether the arrival of a number earns a credit. While the outcome is pending, it
    /// does, and the credit is counted so that [`Self::settle`] can revoke it.
    pub(super) fn claim_credit(&self, number: u64) -> bool {
        let count_if_pending = |state: u64| {
            let is_pending = number > state >> CREDIT_BITS;
            let has_room = state & CREDITS_MAX < CREDITS_MAX;
            is_pending.then(|| state + u64::from(has_room))
        };
        let is_pending =
            self.state.try_update(Ordering::AcqRel, Ordering::Acquire, count_if_pending).is_ok();

        is_pending || !self.is_void(number)
    }

    fn is_void(&self, number: u64) -> bool {
        self.has_voids.load(Ordering::Acquire) && ranges_contain(&locked(&self.voids), number)
    }
}

/// Ignores poisoning, because all values here stay valid if a thread panics.
pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
