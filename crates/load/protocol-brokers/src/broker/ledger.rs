//! What the producers and consumers of a job on one worker know of each other's messages.
//!
//! Metrics can only add, so a message is due at its producer and is credited at its consumer. The
//! ledger lets a producer take back the credit for a message that turns out not to be due, even if
//! no later stamp says so. It also lets the members of a group see each other's duplicates.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use crate::broker::arrivals::Arrivals;

/// Above this number of streams, they are discarded.
pub(super) const STREAMS_MAX: usize = 100_000;
/// Ledgers that stay without a user: consumers may start after the producers have ended.
const IDLE_MAX: usize = 4;
const VOIDS_MAX: usize = 4_096;
/// The bits of [`Source::state`] that count.
const COUNT_BITS: u32 = 24;
const COUNT_MAX: u64 = (1 << COUNT_BITS) - 1;

static LEDGERS: Mutex<VecDeque<Arc<Ledger>>> = Mutex::new(VecDeque::new());

/// All values here stay valid if a thread panics.
pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The outcomes of a stream, as its producer learns them.
#[derive(Debug)]
pub(super) struct Source {
    /// The last number whose outcome is known, and below it the credits for later ones.
    state: AtomicU64,
    has_voids: AtomicBool,
    voids: Mutex<VecDeque<Range<u64>>>,
}

impl Source {
    /// Records the outcome of the numbers up to `last`. Returns their credits if they are void.
    pub(super) fn settle(&self, last: u64, void: Option<Range<u64>>) -> u32 {
        let is_void = void.is_some();
        if is_void {
            let mut voids = locked(&self.voids);
            voids.extend(void);
            let excess = voids.len().saturating_sub(VOIDS_MAX);
            voids.drain(..excess);
            self.has_voids.store(true, Ordering::Release);
        }
        let credits = self.state.swap(last << COUNT_BITS, Ordering::AcqRel) & COUNT_MAX;
        if is_void { credits as u32 } else { 0 }
    }

    /// Whether the arrival of a number is credited. One whose outcome is open is, for now.
    pub(super) fn credits(&self, number: u64) -> bool {
        let count = |state: u64| {
            (number > state >> COUNT_BITS).then(|| state + u64::from(state & COUNT_MAX < COUNT_MAX))
        };
        self.state.fetch_update(Ordering::AcqRel, Ordering::Acquire, count).is_ok()
            || !self.has_voids.load(Ordering::Acquire)
            || !locked(&self.voids)
                .iter()
                .rev()
                .take_while(|it| it.end > number)
                .any(|it| it.start <= number)
    }
}

type GroupAndStream = (String, u64);

/// Its own locks are taken once for each stream.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) run: u64,
    sources: Mutex<HashMap<u64, Arc<Source>>>,
    arrivals: Mutex<HashMap<GroupAndStream, Weak<Mutex<Arrivals>>>>,
}

impl Ledger {
    /// One that no other core shares.
    pub(super) fn new(run: u64) -> Arc<Self> {
        Arc::new(Self { run, ..Self::default() })
    }

    pub(super) fn of(run: u64) -> Arc<Self> {
        let mut all = locked(&LEDGERS);
        if let Some(known) = all.iter().find(|ledger| ledger.run == run) {
            return Arc::clone(known);
        }
        let mut idle = 0;
        all.retain(|ledger| {
            let is_idle = Arc::strong_count(ledger) == 1;
            idle += usize::from(is_idle);
            !is_idle || idle <= IDLE_MAX
        });
        let new = Self::new(run);
        all.push_front(Arc::clone(&new));
        new
    }

    pub(super) fn add_source(&self, stream: u64, settled: u64) -> Arc<Source> {
        let (state, has_voids) = (AtomicU64::new(settled << COUNT_BITS), AtomicBool::new(false));
        let source = Arc::new(Source { state, has_voids, voids: Mutex::default() });
        let mut sources = locked(&self.sources);
        if sources.len() > 2 * STREAMS_MAX {
            // Consumers of the others rely on stamps, as those on other workers do.
            let mut room = 0..STREAMS_MAX;
            sources.retain(|_, it| it.has_voids.load(Ordering::Acquire) && room.next().is_some());
        }
        sources.insert(stream, Arc::clone(&source));
        source
    }

    pub(super) fn source(&self, stream: u64) -> Option<Arc<Source>> {
        locked(&self.sources).get(&stream).cloned()
    }

    /// What the members of a group have received of a stream.
    pub(super) fn arrivals(&self, group: &str, stream: u64) -> Arc<Mutex<Arrivals>> {
        let mut all = locked(&self.arrivals);
        if all.len() > STREAMS_MAX {
            all.clear();
        }
        let place = all.entry((group.to_owned(), stream)).or_default();
        place.upgrade().unwrap_or_else(|| {
            let new = Arc::default();
            *place = Arc::downgrade(&new);
            new
        })
    }
}
