//! Counted work that goes to any attempt with a free VU: shared iterations and unique rows.
//!
//! A *stock* numbers such work from 0. Each iteration makes one *draw*, which takes one number from
//! every stock of its workflow. At any time, a number is in one place: free in a datacenter, on its
//! way to another one, held by an attempt in a [`Batch`], or spent.

use std::ops::Range;

use hyperscale_model::WorkflowIndex;
use serde::{Deserialize, Serialize};

use crate::ir::{DataIndex, OnEnd, Pick, Plan, Split};
use crate::vu_rows::{Uses, seats};
use crate::{Load, Slice, UniqueRows};

/// The shared iterations of a workflow, or the rows of `unique` sources with `on_end: stop`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stock {
    /// Each source with its first row that belongs to no VU; empty for iterations. Sources with the
    /// same readers form one stock, so that an iteration gets the same row of each.
    pub sources: Vec<(DataIndex, u64)>,
    /// The workflows that draw from it.
    pub readers: Vec<WorkflowIndex>,
    /// Its size.
    pub total: u64,
}

/// The numbers of a stock with which a datacenter begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StockShare {
    /// As in [`Stock`].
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
    /// The number that the first draw takes from each stock of the workflow.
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

impl Stock {
    /// The stocks of a plan, in the same order on every node.
    #[must_use]
    pub fn of(plan: &Plan) -> Vec<Self> {
        let workflows = || plan.workflows.iter().zip((0..).map(WorkflowIndex));
        let shared = workflows().filter_map(|(workflow, index)| match workflow.load {
            Load::SharedIterations { total, .. } => {
                Some(Self { sources: Vec::new(), readers: vec![index], total })
            }
            _ => None,
        });
        let mut stocks: Vec<Self> = shared.collect();
        let sources = plan.data.iter().zip((0..).map(DataIndex));
        let ending: Vec<_> =
            sources.filter(|(it, _)| it.pick == Pick::Unique && it.on_end == OnEnd::Stop).collect();
        let uses = if ending.is_empty() { Vec::new() } else { Uses::of_all(plan) };
        for (source, index) in ending {
            let reading = uses.iter().zip(workflows());
            let reading = reading.filter(|(uses, _)| uses.of_iterations.contains(&index));
            let readers: Vec<WorkflowIndex> = reading.map(|(_, (_, index))| index).collect();
            let first = seats(plan, &uses, index);
            let total = source.rows.saturating_sub(first);
            match stocks.iter_mut().find(|it| !it.is_of_iterations() && it.readers == readers) {
                Some(stock) => {
                    stock.sources.push((index, first));
                    stock.total = stock.total.min(total);
                }
                None if readers.is_empty() => {}
                None => stocks.push(Self { sources: vec![(index, first)], readers, total }),
            }
        }
        stocks
    }

    /// Whether it numbers shared iterations instead of rows.
    #[must_use]
    pub const fn is_of_iterations(&self) -> bool {
        self.sources.is_empty()
    }

    /// The first share of each datacenter, in proportion to its slice of the load. A datacenter can
    /// use it without contact to the gates.
    #[must_use]
    pub fn shares(&self, plan: &Plan, slices: &[Slice]) -> Vec<StockShare> {
        let share =
            |numbers, is_shared| StockShare { readers: self.readers.clone(), numbers, is_shared };
        if self.is_of_iterations() && plan.run.split == Split::Each {
            return vec![share(0..self.total, false); slices.len()];
        }
        let loads = || self.readers.iter().filter_map(|index| Some(&plan.workflow(*index)?.load));
        let weight = |slice: &Slice| {
            let has_vus = loads().any(|load| load.cores_max(slice) > 0);
            if has_vus { u128::from(slice.count(1 << 32)) } else { 0 }
        };
        let all = slices.iter().map(weight).sum::<u128>().max(1);
        let (mut from, mut weights) = (0, 0);
        let shares = slices.iter().map(|slice| {
            weights += weight(slice);
            let to = (u128::from(self.total) * weights).div_ceil(all);
            let to = u64::try_from(to).unwrap_or(self.total);
            share(std::mem::replace(&mut from, to)..to, slices.len() > 1)
        });
        shares.collect()
    }
}

/// The batches of an attempt, and what their numbers mean.
#[derive(Debug, Clone)]
pub struct Holding {
    stocks: Vec<Stock>,
    unique: UniqueRows,
    /// Spreads the draws over the rows of sources with `on_end: recycle`.
    slice: Slice,
    batches: Vec<Batch>,
}

impl Holding {
    /// `slice` is that of the attempt's [`RowLease`](crate::RowLease).
    #[must_use]
    pub fn new(plan: &Plan, workflow: WorkflowIndex, slice: Slice, batches: Vec<Batch>) -> Self {
        let mut stocks = Stock::of(plan);
        stocks.retain(|stock| stock.readers.contains(&workflow));
        Self { stocks, unique: UniqueRows::of(plan, workflow), slice, batches }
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
        self.stocks.first().is_some_and(Stock::is_of_iterations)
    }

    /// The number of a shared iteration within the whole load.
    #[must_use]
    pub fn iteration(&self, draw: u64) -> Option<u64> {
        self.number(0, draw).filter(|_| self.has_iterations())
    }

    /// The row that a draw selects in a source.
    #[must_use]
    pub fn row(&self, source: DataIndex, draw: u64) -> Option<u64> {
        for (position, stock) in self.stocks.iter().enumerate() {
            if let Some((_, first)) = stock.sources.iter().find(|(known, _)| *known == source) {
                return Some(first + self.number(position, draw)?);
            }
        }
        self.unique.row(source, self.slice.global(self.iteration(draw).unwrap_or(draw))?)
    }

    fn number(&self, stock: usize, draw: u64) -> Option<u64> {
        let batch = self.batches.get(self.batches.partition_point(|it| it.draws.end <= draw))?;
        Some(batch.firsts.get(stock)? + draw.checked_sub(batch.draws.start)?)
    }
}
