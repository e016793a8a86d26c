//! The totals of one worker, in bounded memory.

use hyperscale_metrics::{Batch, Histogram, RequestTally, StepStats, combined_times};
use serde::{Deserialize, Serialize};

use crate::totals::Latency;
use crate::workers::WorkerSummary;

/// The requests and the CPU utilization of a worker, over all its workflows and steps.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Tally {
    pub(super) ended: RequestTally,
    meter: CpuMeter,
    cpu: CpuUsage,
}

impl Tally {
    /// Counts the utilization of the worker's busiest core in the windows of a batch.
    pub(super) fn add_cpu(&mut self, batch: &Batch, busy: u16) {
        let usage = self.meter.measure(batch, busy);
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
            row.requests += tally.ended.counts.requests;
            row.failed += tally.ended.counts.failed;
            row.cancelled += tally.ended.counts.cancelled;
            row.unsent += tally.ended.counts.unsent;
            responses.latency.merge(tally.ended.responses.values());
            writes.latency.merge(tally.ended.writes.values());
            cpu.add(tally.cpu);
        }

        let latency = combined_times([&responses, &writes].into_iter(), |step| &step.latency);
        row.latency_us = Latency::of(&latency);
        row.busy_share = (cpu.busy / cpu.windows.max(1)) as f64 / 1_000.0;
        row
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
    /// Returns the usage that a batch adds to what was counted before.
    pub(super) fn measure(&mut self, batch: &Batch, busy: u16) -> CpuUsage {
        let end = batch.end_window();
        if end > self.until {
            let windows = end - self.until.max(batch.window);
            *self = Self { until: end, peak: busy };
            return CpuUsage { windows, busy: u64::from(busy) * windows };
        }

        // Another workflow may have used a busier core in the newest window.
        let increase = if end == self.until { busy.saturating_sub(self.peak) } else { 0 };
        self.peak += increase;
        CpuUsage { windows: 0, busy: u64::from(increase) }
    }
}
