//! The course of a workflow on each of its workers, in a few periods of equal length.
//!
//! Totals cannot be compared, because a worker that ran only at the top of a ramp, or during an
//! outage, met a different target than the others did.

use std::collections::BTreeMap;

use hyperscale_metrics::{Batch, DeltaSummary, RequestTally};
use hyperscale_model::NodeId;
use serde::{Deserialize, Serialize};

use super::tally::{CpuMeter, CpuUsage};

/// The periods double in length whenever there would be more than this.
const PERIODS_MAX: u64 = 16;

/// The workers that run the same workflow in the same datacenter.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PeerGroup {
    /// The first and the last window that any worker has reported.
    windows: Option<(u64, u64)>,
    /// The number of times that the periods have doubled, from a length of one window.
    doublings: u32,
    members: BTreeMap<NodeId, Member>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Member {
    meter: CpuMeter,
    /// The periods with their numbers, which count from the start of the job.
    periods: Vec<(u64, Activity)>,
}

impl PeerGroup {
    /// Counts the delta of a worker.
    pub fn add(&mut self, worker: NodeId, batch: &Batch, delta: &DeltaSummary) {
        self.extend_to(batch.window);

        let period = batch.window / self.period_length();
        let member = self.members.entry(worker).or_default();
        let cpu = member.meter.measure(batch, delta.busiest_core);
        member.add(period, &Activity::of(&delta.ended, cpu));
    }

    /// The number of its workers.
    #[must_use]
    pub fn worker_count(&self) -> usize {
        self.members.len()
    }

    /// Lists, for each period, the workers that ran throughout it and completed requests.
    #[must_use]
    pub fn comparable_periods(&self) -> Vec<Vec<(NodeId, Activity)>> {
        let length = self.period_length();
        let mut periods: BTreeMap<u64, Vec<(NodeId, Activity)>> = BTreeMap::new();
        for (&worker, member) in &self.members {
            for &(period, activity) in &member.periods {
                // A busy worker can skip a window, or report several as one.
                let is_covered = activity.cpu.windows.abs_diff(length) <= length / 8;
                if is_covered && activity.completed > 0 {
                    periods.entry(period).or_default().push((worker, activity));
                }
            }
        }
        periods.into_values().collect()
    }

    /// The number of windows in a period.
    const fn period_length(&self) -> u64 {
        2_u64.saturating_pow(self.doublings)
    }

    fn extend_to(&mut self, window: u64) {
        let (first, last) = self.windows.unwrap_or((window, window));
        let first = first.min(window);
        let last = last.max(window);
        self.windows = Some((first, last));

        while last / self.period_length() - first / self.period_length() >= PERIODS_MAX {
            self.doublings += 1;
            for member in self.members.values_mut() {
                for (period, activity) in std::mem::take(&mut member.periods) {
                    member.add(period / 2, &activity);
                }
            }
        }
    }
}

impl Member {
    fn add(&mut self, period: u64, activity: &Activity) {
        match self.periods.iter_mut().find(|(known, _)| *known == period) {
            Some((_, total)) => total.add(activity),
            None => self.periods.push((period, *activity)),
        }
    }
}

/// What a worker did in one period. It is stored as a list, because the names of the fields would
/// be most of a checkpoint.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(from = "[u64; 7]", into = "[u64; 7]")]
pub struct Activity {
    /// The utilization of its busiest core.
    pub cpu: CpuUsage,
    /// Requests that succeeded or failed.
    pub completed: u64,
    /// Requests that failed.
    pub failed: u64,
    /// The number of latencies.
    pub timed: u64,
    /// The sum of the histogram buckets of the latencies. A bucket's index is nearly a logarithm,
    /// so a few very slow requests hardly move the mean.
    pub bucket_sum: u64,
    /// The sum of the squares of those buckets.
    pub bucket_squares: u64,
}

impl Activity {
    fn of(RequestTally { counts, responses, .. }: &RequestTally, cpu: CpuUsage) -> Self {
        let completed = counts.requests.saturating_sub(counts.cancelled);
        let mut activity = Self { cpu, completed, failed: counts.failed, ..Self::default() };
        for (bucket, count) in responses.values().buckets() {
            activity.add_latencies(u64::from(bucket.unsigned_abs()), count);
        }
        activity
    }

    const fn add_latencies(&mut self, bucket: u64, count: u64) {
        let sum = bucket.saturating_mul(count);
        self.timed += count;
        self.bucket_sum = self.bucket_sum.saturating_add(sum);
        self.bucket_squares = self.bucket_squares.saturating_add(sum.saturating_mul(bucket));
    }

    const fn add(&mut self, other: &Self) {
        self.cpu.add(other.cpu);
        self.completed += other.completed;
        self.failed += other.failed;
        self.timed += other.timed;
        self.bucket_sum = self.bucket_sum.saturating_add(other.bucket_sum);
        self.bucket_squares = self.bucket_squares.saturating_add(other.bucket_squares);
    }
}

impl From<[u64; 7]> for Activity {
    fn from(values: [u64; 7]) -> Self {
        let [windows, busy, completed, failed, timed, bucket_sum, bucket_squares] = values;
        let cpu = CpuUsage { windows, busy };
        Self { cpu, completed, failed, timed, bucket_sum, bucket_squares }
    }
}

impl From<Activity> for [u64; 7] {
    fn from(activity: Activity) -> Self {
        let Activity { cpu, completed, failed, timed, bucket_sum, bucket_squares } = activity;
        [cpu.windows, cpu.busy, completed, failed, timed, bucket_sum, bucket_squares]
    }
}
