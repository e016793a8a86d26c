//! Counted work that goes to any attempt with a free VU: shared iterations and unique rows.
//!
//! A [`WorkPool`] numbers such work from 0. Each iteration makes one *draw*, which takes one number
//! from every pool of its workflow. At any time, a number is in one place: free in a datacenter, on
//! its way to another one, held by an attempt in a [`Batch`], or spent.

use std::ops::Range;

use hyperscale_model::WorkflowIndex;
use serde::{Deserialize, Serialize};

use crate::ir::{DataIndex, OnEnd, Pick, Plan, Split};
use crate::vu_rows::{DataUse, iteration_readers, vu_row_count};
use crate::{Load, Slice, UniqueRows};

/// A slice's weight is how many of this many numbers it owns. Integers keep the shares exact.
const WEIGHT_SCALE: u64 = 1 << 32;

/// The shared iterations of a workflow, or the rows of `unique` sources with `on_end: stop`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkPool {
    /// Each source with its first row that belongs to no VU; empty for iterations. Sources with the
    /// same readers form one pool, so that an iteration gets the same row of each.
    pub sources: Vec<(DataIndex, u64)>,
    /// The workflows that draw from it.
    pub readers: Vec<WorkflowIndex>,
    /// The number of iterations, or of free rows in the shortest source.
    pub total: u64,
}

/// The numbers of a pool with which a datacenter begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkPoolShare {
    /// The workflows that draw from the pool.
    pub readers: Vec<WorkflowIndex>,
    /// The numbers.
    pub numbers: Range<u64>,
    /// Set if other datacenters have the rest, so that numbers can move between them.
    pub is_shared: bool,
}

/// Consecutive draws of an attempt that take consecutive numbers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The draws, numbered within the shard.
    pub draws: Range<u64>,
    /// The number that the first draw takes from each pool of the workflow.
    pub firsts: Vec<u64>,
}

/// How much of some work is left outside of an attempt or a datacenter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Supply {
    /// All of it is spent.
    UsedUp,
    /// None is free, but attempts still hold some.
    Scarce,
    /// Some is free, or may be.
    #[default]
    Ample,
}

impl WorkPool {
    /// The pools of a plan, in the same order on every node. Pools of iterations come first.
    #[must_use]
    pub fn of(plan: &Plan) -> Vec<Self> {
        let mut pools = Vec::new();
        for (workflow, index) in plan.workflows.iter().zip((0..).map(WorkflowIndex)) {
            if let Load::SharedIterations { total, .. } = workflow.load {
                pools.push(Self { sources: Vec::new(), readers: vec![index], total });
            }
        }

        pools.extend(Self::of_rows(plan));
        pools
    }

    /// Returns one pool for each set of workflows that draws rows which can run out.
    fn of_rows(plan: &Plan) -> Vec<Self> {
        let finite_sources: Vec<_> = plan
            .sources()
            .filter(|(_, source)| source.pick == Pick::Unique && source.on_end == OnEnd::Stop)
            .collect();
        if finite_sources.is_empty() {
            return Vec::new();
        }

        // A workflow can read a source once per VU or once per iteration. VUs own the first rows,
        // and only the iterations draw from the rest.
        let uses = DataUse::of_all(plan);
        let mut pools: Vec<Self> = Vec::new();
        for (index, source) in finite_sources {
            let readers: Vec<WorkflowIndex> = iteration_readers(&uses, index).collect();
            if readers.is_empty() {
                continue;
            }

            let first = vu_row_count(plan, &uses, index);
            let total = source.rows.saturating_sub(first);
            match pools.iter_mut().find(|pool| pool.readers == readers) {
                Some(pool) => {
                    pool.sources.push((index, first));
                    pool.total = pool.total.min(total);
                }
                None => pools.push(Self { sources: vec![(index, first)], readers, total }),
            }
        }
        pools
    }

    /// Whether it numbers shared iterations instead of rows.
    #[must_use]
    pub const fn is_of_iterations(&self) -> bool {
        self.sources.is_empty()
    }

    /// The first share of each datacenter, in proportion to its slice of the load. A datacenter can
    /// use it without contact to the gates.
    #[must_use]
    pub fn shares(&self, plan: &Plan, slices: &[Slice]) -> Vec<WorkPoolShare> {
        let share = |numbers, is_shared| WorkPoolShare {
            readers: self.readers.clone(),
            numbers,
            is_shared,
        };

        // If each datacenter runs the whole load, each has all iterations. Rows must stay unique.
        if self.is_of_iterations() && plan.run.split == Split::Each {
            return vec![share(0..self.total, false); slices.len()];
        }

        let weights: Vec<u128> = slices.iter().map(|slice| self.weight_of(plan, slice)).collect();
        let total_weight = weights.iter().sum::<u128>().max(1);

        // Rounding the boundaries instead of the sizes leaves no gaps between the shares.
        let mut shares = Vec::with_capacity(slices.len());
        let mut from = 0;
        let mut cumulative_weight = 0;
        for weight in weights {
            cumulative_weight += weight;
            let to = (u128::from(self.total) * cumulative_weight).div_ceil(total_weight);
            let to = u64::try_from(to).unwrap_or(self.total);
            shares.push(share(from..to, slices.len() > 1));
            from = to;
        }
        shares
    }

    /// Returns the weight of a datacenter's slice, which is 0 if it has no VU that could draw.
    fn weight_of(&self, plan: &Plan, slice: &Slice) -> u128 {
        let mut readers = self.readers.iter().filter_map(|index| plan.workflow(*index));
        let has_vus = readers.any(|workflow| workflow.load.cores_max(slice) > 0);
        if has_vus { u128::from(slice.count(WEIGHT_SCALE)) } else { 0 }
    }
}

/// The batches that an attempt has leased. Translates its draws into iterations and rows.
#[derive(Debug, Clone)]
pub struct LeasedWork {
    /// The pools of the attempt's workflow, in the order of [`Batch::firsts`].
    pools: Vec<WorkPool>,
    unique: UniqueRows,
    /// Spreads the draws over the rows of sources with `on_end: recycle`.
    slice: Slice,
    batches: Vec<Batch>,
}

impl LeasedWork {
    /// `slice` is that of the attempt's [`RowLease`](crate::RowLease).
    #[must_use]
    pub fn new(plan: &Plan, workflow: WorkflowIndex, slice: Slice, batches: Vec<Batch>) -> Self {
        let mut pools = WorkPool::of(plan);
        pools.retain(|pool| pool.readers.contains(&workflow));
        Self { pools, unique: UniqueRows::of(plan, workflow), slice, batches }
    }

    /// Adds the batches that are new.
    pub fn add(&mut self, batches: &[Batch]) {
        let end = self.until();
        self.batches.extend(batches.iter().filter(|batch| batch.draws.start >= end).cloned());
    }

    /// The end of its draws; 0 without batches.
    #[must_use]
    pub fn until(&self) -> u64 {
        self.batches.last().map_or(0, |batch| batch.draws.end)
    }

    /// Whether its draws are shared iterations.
    #[must_use]
    pub fn has_iterations(&self) -> bool {
        self.pools.first().is_some_and(WorkPool::is_of_iterations)
    }

    /// The number of a shared iteration within the whole load.
    #[must_use]
    pub fn iteration(&self, draw: u64) -> Option<u64> {
        if self.has_iterations() { self.number(0, draw) } else { None }
    }

    /// The row that a draw selects in a source.
    #[must_use]
    pub fn row(&self, source: DataIndex, draw: u64) -> Option<u64> {
        for (position, pool) in self.pools.iter().enumerate() {
            if let Some((_, first)) = pool.sources.iter().find(|(known, _)| *known == source) {
                return Some(first + self.number(position, draw)?);
            }
        }

        // A recycled source never runs out, so it has fixed shares instead of a pool.
        let local_draw = self.iteration(draw).unwrap_or(draw);
        self.unique.row(source, self.slice.global(local_draw)?)
    }

    /// Returns the number that a draw takes from a pool; `None` if the draw is not leased.
    fn number(&self, pool: usize, draw: u64) -> Option<u64> {
        let position = self.batches.partition_point(|batch| batch.draws.end <= draw);
        let batch = self.batches.get(position)?;
        Some(batch.firsts.get(pool)? + draw.checked_sub(batch.draws.start)?)
    }
}
