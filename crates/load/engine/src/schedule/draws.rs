//! An attempt's draws of unique rows: in order, each once, and only within the row lease.
//!
//! All cores share one counter, so that a row that a fast core needs is not left over on a slow
//! one. It costs one atomic update per iteration, and only in attempts that draw.
//!
//! A fixed number of iterations is leased and drawn in the same way, with or without rows, so that
//! the leader knows how many may have run when an attempt is lost.
//!
//! If the workflow draws from work pools, each core has a copy of the batches that give a draw its
//! meaning, and draws only as far as its own copy reaches.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use hyperscale_plan::{DataIndex, RowLease, Slice, UniqueRows};

use crate::work::Work;

#[derive(Debug)]
pub(crate) struct Draws {
    unique: UniqueRows,
    slice: Slice,
    /// The first draw of this attempt.
    from: AtomicU64,
    /// The first draw that finds no row.
    end: u64,
    // No other data is published through the atomics, so relaxed ordering keeps each draw unique.
    next: AtomicU64,
    /// The first draw that is not leased.
    until: AtomicU64,
}

/// Why an iteration has no rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NoRows {
    NotLeased,
    UsedUp,
}

impl Draws {
    /// `None` if the workflow draws nothing.
    pub(crate) fn for_attempt(work: &Work) -> Option<Self> {
        let unique = UniqueRows::of(&work.plan, work.workflow());
        let RowLease { slice, from, until, batches, .. } = work.rows.clone();
        let next = AtomicU64::new(from);
        let from = AtomicU64::new(from);
        if batches.is_some() {
            // The end of a work pool is not known here. The worker reports when it is used up.
            return Some(Self { unique, slice, from, end: u64::MAX, next, until: until.into() });
        }

        let iterations = work.plan.workflow(work.workflow())?.load.iterations_of(&work.slice);
        let mut end = unique.draws(&slice);
        if unique.is_empty() {
            // Without rows, draws are needed only if a fixed number of iterations is partly leased.
            let iterations = iterations?;
            if !(1..iterations).contains(&until) {
                return None;
            }
            end = end.min(iterations);
        }

        Some(Self { unique, slice, from, end, next, until: until.min(end).into() })
    }

    /// Makes the next draw, and returns its number within the whole job.
    pub(crate) fn draw(&self) -> Result<u64, NoRows> {
        match self.draw_below(self.until.load(Ordering::Relaxed)) {
            Ok(local) => self.slice.global(local).ok_or(NoRows::UsedUp),
            Err(next) if next < self.end => Err(NoRows::NotLeased),
            Err(_) => Err(NoRows::UsedUp),
        }
    }

    /// Makes the next draw if its number within the shard is below `until`. Both results contain
    /// that number.
    pub(crate) fn draw_below(&self, until: u64) -> Result<u64, u64> {
        self.next.try_update(Ordering::Relaxed, Ordering::Relaxed, |next| {
            (next < until).then(|| next + 1)
        })
    }

    /// Skips half of the unused draws, rounded up, but leaves `keep`. Returns the start and the
    /// exclusive end of the skipped range.
    pub(crate) fn take_back(&self, keep: u64) -> (u64, u64) {
        let until = self.until.load(Ordering::Relaxed);
        let after_skipping = |next: u64| {
            let unused = until.saturating_sub(next);
            next + unused.div_ceil(2).min(unused.saturating_sub(keep))
        };

        let updated = self
            .next
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |next| Some(after_skipping(next)));
        let (Ok(from) | Err(from)) = updated;
        (from, after_skipping(from))
    }

    pub(crate) const fn has_rows(&self) -> bool {
        !self.unique.is_empty()
    }

    /// Returns whether all rows are drawn, so that a longer lease would not help.
    pub(crate) fn are_used_up(&self) -> bool {
        self.next.load(Ordering::Relaxed) >= self.end
    }

    /// Replaces the lease of an attempt that has not drawn anything yet.
    pub(crate) fn replace_lease(&self, lease: Range<u64>) {
        self.from.store(lease.start, Ordering::Relaxed);
        self.next.store(lease.start, Ordering::Relaxed);
        self.until.store(lease.end.min(self.end), Ordering::Relaxed);
    }

    /// Extends the lease to all draws below `until`.
    pub(crate) fn lease(&self, until: u64) {
        self.until.fetch_max(until.min(self.end), Ordering::Relaxed);
    }

    /// The number of draws so far.
    pub(crate) fn count(&self) -> u64 {
        self.next.load(Ordering::Relaxed).saturating_sub(self.from.load(Ordering::Relaxed))
    }

    /// The index of the row that a draw selects in a data source.
    pub(crate) fn row(&self, source: DataIndex, draw: u64) -> Option<u64> {
        self.unique.row(source, draw)
    }
}
