//! The totals of one worker, in bounded memory.

use hyperscale_metrics::{Batch, RequestTally};
use serde::{Deserialize, Serialize};

/// The requests and the CPU utilization of a worker, over all its workflows and steps.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Tally {
    /// The requests that have ended.
    pub ended: RequestTally,
    meter: CpuMeter,
    /// The utilization of its busiest core.
    pub cpu: CpuUsage,
}

impl Tally {
    /// Counts the utilization of the worker's busiest core in the windows of a batch.
    pub(super) fn add_cpu(&mut self, batch: &Batch, busy: u16) {
        let usage = self.meter.measure(batch, busy);
        self.cpu.add(usage);
    }
}

/// The utilization of a worker's busiest core in some windows.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct CpuUsage {
    /// The number of windows.
    pub windows: u64,
    /// The sum of the utilization in each window, in thousandths.
    pub busy: u64,
}

impl CpuUsage {
    /// Adds other windows.
    pub const fn add(&mut self, other: Self) {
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
