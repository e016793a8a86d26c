//! The deltas of many attempts, merged by their manager for the gate.
//!
//! The gate's work must not grow with the number of workers times the number of steps. A [`Batch`]
//! therefore has the metrics of each step only once, and a small [`DeltaSummary`] for each attempt.

mod summary;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use hyperscale_model::{PartId, WorkflowIndex};
use serde::{Deserialize, Serialize};

pub use self::summary::{DeltaSummary, RequestCounts, RequestTally, latency_buckets_max};
use crate::stats::is_zero;
use crate::{
    Delta, ErrorTable, Exchange, Histogram, LongWaits, Reading, SlowRequest, SparseHistogram,
    Stats, Strain, WindowStats,
};

/// Dense histograms take long to set up, and repay that only if more than this many are merged.
const SPARSE_MERGES_MAX: usize = 4;
/// A job keeps no more examples of one failure, so other workers need not add theirs.
const EXCHANGES_PER_SIGNATURE: usize = 4;

/// The metrics of one workflow in one datacenter and window. It has at most one delta of each
/// attempt. Checkpoints store it, so its fields are part of the data format.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Batch {
    /// The job, and the datacenter in it.
    pub part: PartId,
    /// The workflow of all its attempts.
    pub workflow: WorkflowIndex,
    /// The number of its first window, counted from the job's start.
    pub window: u64,
    /// Number of windows that it spans; more than 1 under backpressure.
    pub span: u32,
    /// What the gate must know about each delta.
    pub deltas: Vec<DeltaSummary>,
    /// Counts and histograms.
    pub stats: Stats<SparseHistogram>,
    /// The subsets of `stats` that were due in other windows, sorted by window number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub due_elsewhere: Vec<(u64, Stats<SparseHistogram>)>,
    /// Limits that slowed the most constrained core.
    pub strain: Strain,
    /// Examples of failed requests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exchanges: Vec<Exchange>,
    /// Failed requests by cause.
    #[serde(default, skip_serializing_if = "ErrorTable::is_empty")]
    pub errors: ErrorTable,
    /// The long waits that ended in the window.
    #[serde(default, skip_serializing_if = "LongWaits::is_empty")]
    pub long_waits: LongWaits,
    /// Requests that are now among the slowest of their steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slowest: Vec<SlowRequest>,
    /// Values scraped from the target's own metrics.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readings: Vec<Reading>,
    /// The number of the job's windows that begin before the end of its warm-up. The gate that owns
    /// the job sets it for its replicas.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub warmup_windows: u64,
}

impl Batch {
    /// Merges the deltas of different attempts that have the same workflow, window, and span as
    /// `first`. The latencies of each attempt get at most `buckets_max` buckets.
    #[must_use]
    pub fn merge(first: &Delta, others: &[&Delta], buckets_max: usize) -> Self {
        let deltas = || std::iter::once(first).chain(others.iter().copied());

        let mut by_due_window: BTreeMap<u64, Vec<&Stats<SparseHistogram>>> = BTreeMap::new();
        for (window, subset) in deltas().flat_map(|delta| &delta.stats.due_elsewhere) {
            by_due_window.entry(*window).or_default().push(subset);
        }

        let mut scratch = Histogram::new();
        let mut batch = Self {
            part: first.attempt.shard.part_id(),
            workflow: first.attempt.shard.workflow,
            window: first.window,
            span: first.span,
            deltas: deltas().map(|one| DeltaSummary::of(one, buckets_max, &mut scratch)).collect(),
            stats: sum(&deltas().map(|delta| &delta.stats.stats).collect::<Vec<_>>()),
            due_elsewhere: by_due_window.iter().map(|(window, all)| (*window, sum(all))).collect(),
            strain: first.stats.strain,
            exchanges: first.stats.exchanges.clone(),
            errors: first.stats.errors.clone(),
            long_waits: first.stats.long_waits.clone(),
            slowest: first.stats.slowest.clone(),
            readings: first.stats.readings.clone(),
            warmup_windows: 0,
        };
        for delta in others {
            batch.add_diagnostics(&delta.stats);
        }
        batch
    }

    fn add_diagnostics(&mut self, window: &WindowStats) {
        self.strain.join(window.strain);
        self.errors.merge(window.errors.clone());
        self.long_waits.merge(&window.long_waits);
        self.readings.extend_from_slice(&window.readings);

        for exchange in &window.exchanges {
            let alike =
                self.exchanges.iter().filter(|known| known.signature() == exchange.signature());
            if exchange.has_screenshot() || alike.count() < EXCHANGES_PER_SIGNATURE {
                self.exchanges.push(exchange.clone());
                Exchange::trim_to_limits(&mut self.exchanges);
            }
        }

        // Trimming sorts the list, so it waits until there is much to drop.
        self.slowest.extend_from_slice(&window.slowest);
        if self.slowest.len() > 2 * SlowRequest::PER_JOB_MAX {
            SlowRequest::trim_to_limits(&mut self.slowest, SlowRequest::PER_JOB_MAX);
        }
    }

    /// The deltas that have metrics, as opposed to a piece of a screenshot.
    pub fn with_metrics(&self) -> impl Iterator<Item = &DeltaSummary> {
        self.deltas.iter().filter(|delta| delta.screenshot.is_none())
    }

    /// The number of the window after its last one.
    #[must_use]
    pub fn end_window(&self) -> u64 {
        self.window.saturating_add(u64::from(self.span))
    }

    /// Active VUs at the end of the window.
    #[must_use]
    pub fn vus(&self) -> u32 {
        self.deltas.iter().map(|delta| delta.vus).fold(0, u32::saturating_add)
    }

    /// Utilization of the busiest core, in thousandths.
    #[must_use]
    pub fn busiest_core(&self) -> u16 {
        self.deltas.iter().map(|delta| delta.busiest_core).max().unwrap_or(0)
    }
}

impl From<&Delta> for Batch {
    fn from(delta: &Delta) -> Self {
        Self::merge(delta, &[], latency_buckets_max(1))
    }
}

fn sum(all: &[&Stats<SparseHistogram>]) -> Stats<SparseHistogram> {
    if let [first, others @ ..] = all
        && others.len() <= SPARSE_MERGES_MAX
    {
        let mut total = Stats::clone(first);
        others.iter().for_each(|stats| total.merge(stats));
        return total;
    }

    let mut total = Stats::<Histogram>::default();
    all.iter().for_each(|stats| total.merge(stats));
    total.to_sparse()
}
