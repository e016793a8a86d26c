//! Iteration numbers that continue when a load moves.
//!
//! Tests use these numbers as unique keys and as indexes, so they should neither repeat nor jump.
//! An attempt therefore reports how far each VU has counted, and its successor continues there.
//!
//! The successor of an arrival rate starts before the final counts are known. It gets an upper
//! bound instead: any one VU might run all the starts that its lane has left. After a crash there
//! are no counts, so VUs count from 0 again, and the report warns.

use std::collections::BTreeMap;

use hyperscale_plan::{IterationCounts, Slice, VuIterations};

/// How an attempt numbers its iterations after a move.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Numbering {
    /// The first number within the whole load, for a load that cannot compute where it continues.
    pub(crate) load_start: u64,
    /// The test sees 0 as the number of each VU's first iteration in this attempt.
    pub(crate) repeats_zero: bool,
}

/// How far the VUs of one lane have counted.
#[derive(Debug)]
pub(crate) struct LaneCounts {
    pub(crate) vus: Vec<VuIterations>,
    /// The first number of the iteration counter that stays unused, apart from `pending_shared`.
    pub(crate) next_of_counter: u64,
    /// The numbers that the lane may still take from a counter that all lanes share.
    pub(crate) pending_shared: u64,
    pub(crate) next_start_number: u64,
    /// Whether the lane has ended. Until then, its counts are upper bounds.
    pub(crate) is_final: bool,
}

/// Merges the counts of all lanes of an attempt, whose share of the load is `slice`.
pub(crate) fn merge_counts(slice: &Slice, lanes: &BTreeMap<usize, LaneCounts>) -> IterationCounts {
    let vus: Vec<_> = lanes.values().flat_map(|lane| &lane.vus).copied().collect();

    let counter = lanes.values().map(|lane| lane.next_of_counter).max().unwrap_or(0);
    let pending: u64 = lanes.values().map(|lane| lane.pending_shared).sum();
    let counter_end = slice.global(slice.count(counter).saturating_add(pending)).unwrap_or(counter);
    let schedule_end = lanes.values().map(|lane| lane.next_start_number).max().unwrap_or(0);

    IterationCounts::new(slice.clone(), &vus, counter_end.max(schedule_end))
}
