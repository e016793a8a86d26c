//! The totals of one worker, in bounded memory.

use hyperscale_metrics::{Delta, Histogram, SparseHistogram, Stats, StepStats, combined_times};
use hyperscale_model::Outcome;
use serde::{Deserialize, Serialize};

use crate::totals::Latency;
use crate::workers::WorkerSummary;

/// With this many bits dropped, the whole layout of a histogram has fewer than 64 buckets.
const DROPPED_BITS_MAX: u8 = 10;

/// The requests and the CPU utilization of a worker, over all its workflows and steps.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Tally {
    pub(super) counts: RequestCounts,
    responses: BoundedHistogram,
    /// The latencies of steps that expect no response, which must not dilute those of responses.
    #[serde(skip_serializing_if = "BoundedHistogram::is_empty")]
    writes: BoundedHistogram,
    meter: CpuMeter,
    cpu: CpuUsage,
}

impl Tally {
    pub(super) fn add_requests(&mut self, stats: &Stats<SparseHistogram>, buckets_max: usize) {
        self.counts.add(stats);

        let mut responses = SparseHistogram::default();
        let mut writes = SparseHistogram::default();
        for (_, step) in &stats.steps {
            let histogram = if is_one_way(step) { &mut writes } else { &mut responses };
            histogram.merge(&step.latency);
        }
        self.responses.merge(&responses, buckets_max);
        self.writes.merge(&writes, buckets_max);
    }

    pub(super) fn add_cpu(&mut self, delta: &Delta) {
        let usage = self.meter.measure(delta);
        self.cpu.add(usage);
    }

    /// A row without names, which has the sum of some tallies.
    pub(super) fn combined_row<'a>(tallies: impl IntoIterator<Item = &'a Self>) -> WorkerSummary {
        let mut row = WorkerSummary::default();
        let mut responses = StepStats::<Histogram>::default();
        // `one_way` makes `combined_times` treat these latencies as it does in the job's totals.
        let mut writes = StepStats::<Histogram> { one_way: 1, ..StepStats::default() };
        let mut cpu = CpuUsage::default();

        for tally in tallies {
            row.requests += tally.counts.requests;
            row.failed += tally.counts.failed;
            row.cancelled += tally.counts.cancelled;
            row.unsent += tally.counts.unsent;
            responses.latency.merge(&tally.responses.values);
            writes.latency.merge(&tally.writes.values);
            cpu.add(tally.cpu);
        }

        let latency = combined_times([&responses, &writes].into_iter(), |step| &step.latency);
        row.latency_us = Latency::of(&latency);
        row.busy_share = (cpu.busy / cpu.windows.max(1)) as f64 / 1_000.0;
        row
    }
}

/// Whether the requests of a step ended with their write, without waiting for a response.
pub(super) fn is_one_way(step: &StepStats<SparseHistogram>) -> bool {
    step.one_way > 0 && step.one_way >= step.outcomes[Outcome::Ok]
}

/// The counts of a [`WorkerSummary`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct RequestCounts {
    pub(super) requests: u64,
    failed: u64,
    cancelled: u64,
    pub(super) unsent: u64,
}

impl RequestCounts {
    pub(super) fn of(stats: &Stats<SparseHistogram>) -> Self {
        let mut counts = Self::default();
        counts.add(stats);
        counts
    }

    fn add(&mut self, stats: &Stats<SparseHistogram>) {
        for (_, step) in &stats.steps {
            self.requests += step.outcomes.total();
            self.failed += step.outcomes.failed();
            self.cancelled += step.outcomes[Outcome::Cancelled];
            self.unsent += step.unsent;
        }
    }

    pub(super) const fn subtract(&mut self, subset: &Self) {
        self.requests = self.requests.saturating_sub(subset.requests);
        self.failed = self.failed.saturating_sub(subset.failed);
        self.cancelled = self.cancelled.saturating_sub(subset.cancelled);
        self.unsent = self.unsent.saturating_sub(subset.unsent);
    }
}

/// The utilization of a worker's busiest core in some windows.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct CpuUsage {
    pub(super) windows: u64,
    /// The sum of the utilization in each window, in thousandths.
    pub(super) busy: u64,
}

impl CpuUsage {
    pub(super) const fn add(&mut self, other: Self) {
        self.windows += other.windows;
        self.busy += other.busy;
    }
}

/// Counts each window of a worker once, although the worker can report it in several deltas.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct CpuMeter {
    /// The number of the first window that has not been counted.
    until: u64,
    /// The highest utilization that was reported for the newest window.
    peak: u16,
}

impl CpuMeter {
    /// Returns the usage that a delta adds to what was counted before.
    pub(super) fn measure(&mut self, delta: &Delta) -> CpuUsage {
        let busy = delta.stats.busiest_core;
        let end = delta.window.saturating_add(u64::from(delta.span));
        if end > self.until {
            let windows = end - self.until.max(delta.window);
            *self = Self { until: end, peak: busy };
            return CpuUsage { windows, busy: u64::from(busy) * windows };
        }

        // Another workflow may have used a busier core in the newest window.
        let increase = if end == self.until { busy.saturating_sub(self.peak) } else { 0 };
        self.peak += increase;
        CpuUsage { windows: 0, busy: u64::from(increase) }
    }
}

/// A histogram that halves its resolution whenever it has too many buckets. Its count, mean,
/// minimum, and maximum stay exact.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct BoundedHistogram {
    values: SparseHistogram,
    /// The number of low bits of a bucket's index that it ignores.
    dropped_bits: u8,
}

impl BoundedHistogram {
    const fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    fn merge(&mut self, other: &SparseHistogram, buckets_max: usize) {
        self.values.merge(other);
        if self.dropped_bits > 0 {
            self.join_buckets();
        }
        while self.values.buckets().len() > buckets_max && self.dropped_bits < DROPPED_BITS_MAX {
            self.dropped_bits += 1;
            self.join_buckets();
        }
    }

    /// Moves the counts of each range of buckets to the middle of that range.
    fn join_buckets(&mut self) {
        let width = 1_i16 << self.dropped_bits.min(DROPPED_BITS_MAX);
        let mut joined: Vec<(i16, u64)> = Vec::new();
        for (bucket, count) in self.values.buckets() {
            let middle = bucket - bucket.rem_euclid(width) + width / 2;
            match joined.last_mut() {
                Some((last, total)) if *last == middle => *total += count,
                Some(_) | None => joined.push((middle, count)),
            }
        }

        // Only the very last bucket of the layout has no valid middle, and no latency reaches it.
        let (sum, min, max) = self.values.sum_min_max();
        if let Ok(values) = SparseHistogram::from_parts(joined, sum, min, max) {
            self.values = values;
        }
    }
}
