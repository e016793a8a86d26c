//! The part of a delta that stays apart from those of other attempts.

use std::time::Duration;

use hyperscale_model::{AttemptId, DeltaSeq, Outcome};
use serde::{Deserialize, Serialize};

use crate::{
    BoundedHistogram, Delta, Histogram, LoadCounts, PendingRequests, RowBatch, ScreenshotPiece,
    SparseHistogram, Stats, StepStats, WorkerLabel,
};

/// The number of latency buckets that all workers share. It keeps small clusters exact.
const BUCKET_BUDGET: usize = 100_000;
/// The number of latency buckets that a worker may use in a cluster of any size.
const BUCKETS_PER_WORKER_MIN: usize = 64;

/// The number of buckets for the latencies of one among this many workers.
#[must_use]
pub fn latency_buckets_max(workers: usize) -> usize {
    (BUCKET_BUDGET / workers.max(1)).max(BUCKETS_PER_WORKER_MIN)
}

/// The counts of one delta that the timeline and the table of workers need. The fields mean the same
/// as in [`crate::WindowStats`] and [`Stats`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are explained where they come from")]
pub struct DeltaSummary {
    pub attempt: AttemptId,
    pub seq: DeltaSeq,
    #[serde(default, skip_serializing_if = "is_default")]
    pub worker: Option<WorkerLabel>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_last: bool,

    pub vus: u32,
    pub busiest_core: u16,
    #[serde(default, skip_serializing_if = "is_default")]
    pub in_flight: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    pub oldest: Duration,
    #[serde(default, skip_serializing_if = "is_default")]
    pub pending: PendingRequests,

    pub load: Option<LoadCounts>,
    pub iterations: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub iterations_cut: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub dropped: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub dropped_late: u64,

    /// Requests that started.
    pub started: u64,
    /// For each step, the requests that started or those that ended, whichever are more.
    pub active: u64,
    /// Requests that ended.
    pub ended: RequestTally,
    /// The subsets of `ended` that were due in other windows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub due_elsewhere: Vec<(u64, RequestTally)>,

    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub saved_rows: Vec<RowBatch>,
    /// A piece of a screenshot comes in a delta of its own, without metrics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub screenshot: Option<Box<ScreenshotPiece>>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl DeltaSummary {
    /// `scratch` is empty before and after the call. It only lends its memory.
    pub(super) fn of(delta: &Delta, buckets_max: usize, scratch: &mut Histogram) -> Self {
        let window = &delta.stats;
        let stats = &window.stats;
        let steps = || stats.steps.iter().map(|(_, step)| step);

        let mut ended = RequestTally::of(stats, stats, scratch);
        ended.responses.limit_to(buckets_max);
        ended.writes.limit_to(buckets_max);

        // A subset can only be subtracted if it has the same buckets.
        let mut due_elsewhere = Vec::new();
        for (number, subset) in &window.due_elsewhere {
            let mut tally = RequestTally::of(subset, stats, scratch);
            tally.responses.coarsen_like(&ended.responses);
            tally.writes.coarsen_like(&ended.writes);
            due_elsewhere.push((*number, tally));
        }

        Self {
            attempt: delta.attempt,
            seq: delta.seq,
            worker: window.worker.as_deref().cloned(),
            is_last: window.is_last,
            vus: window.vus,
            busiest_core: window.busiest_core,
            in_flight: window.in_flight,
            oldest: window.oldest,
            pending: window.pending.clone(),
            load: window.load.clone(),
            iterations: stats.iterations,
            iterations_cut: stats.iterations_cut,
            dropped: stats.dropped,
            dropped_late: stats.dropped_late,
            started: steps().map(|step| step.started).sum(),
            active: steps().map(|step| step.started.max(step.outcomes.total())).sum(),
            ended,
            due_elsewhere,
            saved_rows: window.saved_rows.clone(),
            screenshot: window.screenshots.first().cloned().map(Box::new),
        }
    }
}

/// The requests of all steps together.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestTally {
    /// Their numbers.
    pub counts: RequestCounts,
    /// The latencies of steps that wait for a response.
    pub responses: BoundedHistogram,
    /// The latencies of steps that expect no response, which must not dilute those of responses.
    #[serde(skip_serializing_if = "BoundedHistogram::is_empty")]
    pub writes: BoundedHistogram,
}

impl RequestTally {
    /// The tally of `subset`. The kind of each step follows from `whole`.
    fn of(
        subset: &Stats<SparseHistogram>,
        whole: &Stats<SparseHistogram>,
        scratch: &mut Histogram,
    ) -> Self {
        let mut writes = SparseHistogram::default();
        for (index, step) in &subset.steps {
            if step.one_way > 0 && whole.step(*index).is_some_and(is_one_way) {
                writes.merge(&step.latency);
            } else {
                scratch.merge(&step.latency);
            }
        }

        let responses = scratch.take_sparse().into();
        Self { counts: RequestCounts::of(subset), responses, writes: writes.into() }
    }

    /// Adds other requests, and keeps at most `buckets_max` buckets in each histogram.
    pub fn merge(&mut self, other: &Self, buckets_max: usize) {
        self.counts.add(other.counts);
        self.responses.merge(&other.responses, buckets_max);
        self.writes.merge(&other.writes, buckets_max);
    }

    /// Removes a subset of the requests.
    pub fn subtract(&mut self, subset: &Self) {
        self.counts.subtract(subset.counts);
        self.responses.subtract(&subset.responses);
        self.writes.subtract(&subset.writes);
    }
}

/// Whether the requests of a step ended with their write, without waiting for a response.
fn is_one_way(step: &StepStats<SparseHistogram>) -> bool {
    step.one_way >= step.outcomes[Outcome::Ok]
}

/// Numbers of requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestCounts {
    /// Requests with any outcome.
    pub requests: u64,
    /// Those that failed.
    #[serde(skip_serializing_if = "is_default")]
    pub failed: u64,
    /// Those that a stop has cancelled.
    #[serde(skip_serializing_if = "is_default")]
    pub cancelled: u64,
    /// Further requests, which the generator could not send.
    #[serde(skip_serializing_if = "is_default")]
    pub unsent: u64,
}

impl RequestCounts {
    /// The counts of all steps.
    #[must_use]
    pub fn of(stats: &Stats<SparseHistogram>) -> Self {
        let outcomes = stats.outcomes();
        Self {
            requests: outcomes.total(),
            failed: outcomes.failed(),
            cancelled: outcomes[Outcome::Cancelled],
            unsent: stats.steps.iter().map(|(_, step)| step.unsent).sum(),
        }
    }

    const fn add(&mut self, other: Self) {
        self.requests += other.requests;
        self.failed += other.failed;
        self.cancelled += other.cancelled;
        self.unsent += other.unsent;
    }

    /// Removes a subset of the requests.
    pub const fn subtract(&mut self, subset: Self) {
        self.requests = self.requests.saturating_sub(subset.requests);
        self.failed = self.failed.saturating_sub(subset.failed);
        self.cancelled = self.cancelled.saturating_sub(subset.cancelled);
        self.unsent = self.unsent.saturating_sub(subset.unsent);
    }
}
