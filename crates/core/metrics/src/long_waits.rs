//! The periods in which VUs waited long, from which the gate estimates what users would have seen.
//!
//! Whether a wait was overdue is known only at the end of the job, so cores report all long ones.
//! A slow target causes millions of them. They are therefore counted on a grid of job time, which
//! becomes coarser as needed, and still gives the exact waiting time in each of its intervals.

mod ladder;
mod neighbors;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::ladder::{LONG_WAIT, WAIT_MIN, WaitLadder};
pub use self::neighbors::{CoreWaits, Neighbors, RequestName, RequestOrder, Severity, VuWaits};
use crate::StepIndex;
use crate::path_patterns::{PartRenames, RenameParts};

/// The length of an interval until the grid is coarsened.
const FINEST_INTERVAL_MS: u64 = 100;
/// With more entries than this, the grid is coarsened.
const ENTRIES_MAX: usize = 4_096;
/// Waits for further parts count under their step alone.
const PART_NAMES_MAX: usize = 32;
/// At this coarseness, one interval is longer than any job.
const DOUBLINGS_MAX: u8 = 32;

/// The way in which a wait has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WaitEnd {
    /// The call succeeded, or the VU was no longer blocked.
    Answered,
    /// The response was an error.
    Failed,
    /// The call failed more quickly than the VU's previous call had succeeded. The wait is that of
    /// the previous call, since a slow target gets few requests even if it refuses some at once.
    FailedAtOnce,
    /// The call timed out, or its connection failed.
    Unanswered,
    /// A stop interrupted the VU.
    Interrupted,
}

impl WaitEnd {
    /// Whether the call counts as a failed request.
    #[must_use]
    pub const fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::FailedAtOnce | Self::Unanswered)
    }
}

/// What a VU has waited for. The default means that it was blocked outside of any call.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WaitSource {
    /// The step of the call.
    pub step: Option<StepIndex>,
    /// The name that the call got at run time.
    pub part: Option<Arc<str>>,
    /// Whether it has listened on a connection that its test holds open. It then has no step.
    pub is_session: bool,
}

/// The properties that waits must share to be counted together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WaitKind {
    /// What they were for.
    pub source: WaitSource,
    /// How they ended.
    pub end: WaitEnd,
    /// Their length, as [`WaitLadder::rounded_ms`] gives it.
    pub at_least_ms: u64,
}

/// The waits that began or ended in one interval.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Changes {
    begun: u64,
    ended: u64,
    /// The sum of the job times of the ends, minus that of the beginnings.
    net_ms: i64,
    /// The neighbors of the waits that began.
    #[serde(default, skip_serializing_if = "Neighbors::is_empty")]
    neighbors: Neighbors,
}

impl Changes {
    fn add(&mut self, other: Self) {
        self.begun = self.begun.saturating_add(other.begun);
        self.ended = self.ended.saturating_add(other.ended);
        self.net_ms = self.net_ms.saturating_add(other.net_ms);
        self.neighbors += other.neighbors;
    }
}

/// The waits in one interval of the grid.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct IntervalWaits {
    /// The number of waits that continue from earlier intervals.
    pub continued: f64,
    /// The number of waits that began.
    pub begun: u64,
    /// The number of waits that ended.
    pub ended: u64,
    /// The time that all VUs together have waited.
    pub vu_seconds: f64,
}

/// The long waits of a workflow's VUs, in bounded memory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LongWaits {
    /// How often the length of the intervals has doubled.
    doublings: u8,
    part_names: BTreeSet<Arc<str>>,
    /// For each kind, the changes by the number of their interval.
    changes: BTreeMap<WaitKind, BTreeMap<u64, Changes>>,
}

impl LongWaits {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Counts the wait of one VU in a range of job time.
    pub fn record(&mut self, kind: WaitKind, time: Range<Duration>, neighbors: Neighbors) {
        let from_ms = millis(time.start);
        let to_ms = millis(time.end);

        let interval_ms = self.interval_ms();
        let intervals = self.intervals_of(kind);
        let beginning = Changes { begun: 1, ended: 0, net_ms: -from_ms.cast_signed(), neighbors };
        let ending = Changes { ended: 1, net_ms: to_ms.cast_signed(), ..Changes::default() };
        intervals.entry(from_ms / interval_ms).or_default().add(beginning);
        intervals.entry(to_ms / interval_ms).or_default().add(ending);
    }

    /// Adds other waits, and coarsens the grid if there are too many entries.
    pub fn merge(&mut self, other: &Self) {
        let other_doublings = other.doublings.min(DOUBLINGS_MAX);
        while self.doublings < other_doublings {
            self.coarsen_grid();
        }

        let shift = self.doublings.min(DOUBLINGS_MAX) - other_doublings;
        for (kind, changes) in &other.changes {
            let intervals = self.intervals_of(kind.clone());
            for (number, changes) in changes {
                intervals.entry(number >> shift).or_default().add(*changes);
            }
        }

        while self.doublings < DOUBLINGS_MAX && self.entry_count() > ENTRIES_MAX {
            self.coarsen_grid();
        }
    }

    /// A copy whose grid needs at most `intervals_max` intervals up to the job time `end`.
    #[must_use]
    pub fn fitted_to(&self, end: Duration, intervals_max: u32) -> Self {
        let mut fitted = self.clone();
        while fitted.doublings < DOUBLINGS_MAX && fitted.interval() < end / intervals_max {
            fitted.coarsen_grid();
        }
        fitted
    }

    /// The length of the grid's intervals.
    #[must_use]
    pub fn interval(&self) -> Duration {
        Duration::from_millis(self.interval_ms())
    }

    /// The kinds of waits that have occurred.
    pub fn kinds(&self) -> impl Iterator<Item = &WaitKind> {
        self.changes.keys()
    }

    /// The number of waits of a kind that began in the selected intervals, and their neighbors.
    pub fn begun(&self, kind: &WaitKind, is_selected: impl Fn(usize) -> bool) -> (u64, Neighbors) {
        let mut sum = Changes::default();
        for (number, changes) in self.changes.get(kind).into_iter().flatten() {
            if usize::try_from(*number).is_ok_and(&is_selected) {
                sum.add(*changes);
            }
        }
        (sum.begun, sum.neighbors)
    }

    /// The selected waits in each interval, from job time zero on. The iterator has no end.
    #[expect(clippy::cast_precision_loss, reason = "milliseconds stay below 2^53")]
    pub fn over_time(
        &self,
        is_selected: impl Fn(&WaitKind) -> bool,
    ) -> impl Iterator<Item = IntervalWaits> {
        let mut selected = BTreeMap::<u64, Changes>::new();
        for (_, intervals) in self.changes.iter().filter(|(kind, _)| is_selected(kind)) {
            for (number, changes) in intervals {
                selected.entry(*number).or_default().add(*changes);
            }
        }

        let interval_ms = self.interval_ms() as f64;
        let mut open = 0.0;
        (0..).map(move |number| {
            let changes = selected.get(&number).copied().unwrap_or_default();
            let start_ms = number as f64 * interval_ms;

            // A wait that crosses a boundary of the interval counts as beginning or ending there.
            let continued = open;
            let crossing_start = continued * start_ms;
            open += changes.begun as f64 - changes.ended as f64;
            let crossing_end = open * (start_ms + interval_ms);

            let waited_ms = changes.net_ms as f64 + crossing_end - crossing_start;
            let Changes { begun, ended, .. } = changes;
            IntervalWaits { continued, begun, ended, vu_seconds: waited_ms / 1e3 }
        })
    }

    fn interval_ms(&self) -> u64 {
        FINEST_INTERVAL_MS << self.doublings.min(DOUBLINGS_MAX)
    }

    fn entry_count(&self) -> usize {
        self.changes.values().map(BTreeMap::len).sum()
    }

    fn intervals_of(&mut self, mut kind: WaitKind) -> &mut BTreeMap<u64, Changes> {
        if let Some(name) = &kind.source.part {
            if self.part_names.len() < PART_NAMES_MAX {
                self.part_names.insert(Arc::clone(name));
            } else if !self.part_names.contains(name) {
                kind.source.part = None;
            }
        }
        self.changes.entry(kind).or_default()
    }

    fn coarsen_grid(&mut self) {
        self.doublings += 1;
        for intervals in self.changes.values_mut() {
            for (number, changes) in std::mem::take(intervals) {
                intervals.entry(number / 2).or_default().add(changes);
            }
        }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl RenameParts for LongWaits {
    fn rename_parts(&mut self, renames: &PartRenames) {
        self.part_names.clear();
        for (mut kind, intervals) in std::mem::take(&mut self.changes) {
            kind.source.part.iter_mut().for_each(|name| renames.apply(name));
            let joined = self.intervals_of(kind);
            for (number, changes) in intervals {
                joined.entry(number).or_default().add(changes);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one_wait(source: WaitSource, from_ms: u64, to_ms: u64) -> LongWaits {
        let mut waits = LongWaits::default();
        let [from, to] = [from_ms, to_ms].map(Duration::from_millis);
        let kind = WaitKind { source, end: WaitEnd::Answered, at_least_ms: 128 };
        waits.record(kind, from..to, Neighbors::default());
        waits
    }

    #[test]
    fn a_wait_is_divided_among_the_intervals_that_it_covers() {
        let waits = one_wait(WaitSource::default(), 150, 320);

        let intervals: Vec<_> = waits.over_time(|_| true).take(5).collect();

        let found: Vec<_> = intervals.iter().map(|waits| (waits.begun, waits.vu_seconds)).collect();
        assert_eq!(found, [(0, 0.0), (1, 0.05), (0, 0.1), (0, 0.02), (0, 0.0)]);
    }

    #[test]
    fn many_waits_with_many_names_stay_bounded_and_keep_their_total_time() {
        let mut all = LongWaits::default();

        for number in 0..6_000 {
            let source =
                WaitSource { part: Some(number.to_string().into()), ..WaitSource::default() };
            all.merge(&one_wait(source, number * 333, number * 333 + 1_500));
        }

        assert!(all.entry_count() <= ENTRIES_MAX);
        assert_eq!(all.kinds().count(), PART_NAMES_MAX + 1);
        let total: f64 = all.over_time(|_| true).take(30_000).map(|waits| waits.vu_seconds).sum();
        assert!((total - 9_000.0).abs() < 1e-6, "{total}");
    }
}
