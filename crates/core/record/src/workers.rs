//! Collects the statistics of each worker while a job runs.
//!
//! The gate keeps [`WorkerStatistics`] in its checkpoints, so the fields are part of the data
//! format. They depend only on the batches, which gives each replica the same statistics. A worker
//! of a large cluster adds about a kilobyte to a checkpoint, for any test and any duration.

mod peers;
mod tally;

use std::borrow::Cow;
use std::collections::BTreeMap;

use hyperscale_metrics::{
    Batch, DeltaSummary, Histogram, LoadCause, RequestTally, SparseHistogram, Stats,
    latency_buckets_max,
};
use hyperscale_model::{NodeId, PartIndex, WorkflowIndex};
use serde::{Deserialize, Serialize};

pub use self::peers::{Activity, PeerGroup};
pub use self::tally::{CpuUsage, Tally};

/// Further workers count as unidentified, so that endless replacements cannot fill the memory.
const WORKERS_MAX: usize = 20_000;

/// The index of a datacenter in the job, and a worker in it.
pub type NodeKey = (PartIndex, NodeId);

/// The requests and the CPU utilization of each worker of a job.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WorkerStatistics {
    /// The workers that have stated their IDs.
    pub workers: BTreeMap<NodeKey, Worker>,
    /// The metrics that were stored without the name of their worker.
    pub unidentified: Worker,
    /// The course of each workflow on the workers of each datacenter.
    pub groups: BTreeMap<(PartIndex, WorkflowIndex), PeerGroup>,
    first_windows: BTreeMap<WorkflowIndex, u64>,
    /// The steps of each datacenter after the warm-up.
    datacenters: BTreeMap<PartIndex, Stats<Histogram>>,
    /// The requests in deltas that stated the end of the warm-up.
    requests_with_warmup: u64,
}

/// The statistics of one worker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Worker {
    /// Its name, which can be empty.
    pub name: String,
    /// The whole job.
    pub total: Tally,
    /// The job without its warm-up, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_warmup: Option<Box<Tally>>,
    /// The reasons that it could not send requests.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unsent_causes: Vec<LoadCause>,
}

impl WorkerStatistics {
    /// Whether no delta has been counted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.first_windows.is_empty()
    }

    /// Counts a batch. The caller must drop duplicates.
    pub fn add(&mut self, batch: &Batch) {
        let first_window = self.first_windows.entry(batch.workflow).or_insert(batch.window);
        *first_window = batch.window.min(*first_window);

        if batch.warmup_windows > 0 {
            let (subtract, merge) = (Stats::subtract, Stats::merge);
            let stats =
                due_after_warmup(batch, &batch.stats, &batch.due_elsewhere, subtract, merge);
            let steps = Stats { steps: stats.steps.clone(), ..Stats::default() };
            self.datacenters.entry(batch.part.part).or_default().merge(&steps);
            self.requests_with_warmup += batch.stats.requests();
        }

        for delta in batch.with_metrics() {
            self.add_delta(batch, delta);
        }
    }

    fn add_delta(&mut self, batch: &Batch, delta: &DeltaSummary) {
        let part = batch.part.part;
        let buckets_max = latency_buckets_max(self.workers.len());
        let label = delta.worker.as_ref().filter(|label| {
            self.workers.len() < WORKERS_MAX || self.workers.contains_key(&(part, label.id))
        });
        let worker = match label {
            Some(label) => self.workers.entry((part, label.id)).or_default(),
            None => &mut self.unidentified,
        };
        worker.total.ended.merge(&delta.ended, buckets_max);
        worker.total.add_cpu(batch, delta.busiest_core);
        worker.note_unsent_causes(delta);

        let is_after_warmup = batch.window >= batch.warmup_windows;
        if batch.warmup_windows > 0 {
            let subtract = RequestTally::subtract;
            let merge = |total: &mut RequestTally, subset: &_| total.merge(subset, buckets_max);
            let ended =
                due_after_warmup(batch, &delta.ended, &delta.due_elsewhere, subtract, merge);

            let tally = worker.after_warmup.get_or_insert_default();
            tally.ended.merge(&ended, buckets_max);
            if is_after_warmup {
                tally.add_cpu(batch, delta.busiest_core);
            }
        }

        let Some(label) = label else { return };
        if worker.name.is_empty() {
            worker.name.clone_from(&label.name);
        }
        if is_after_warmup {
            self.groups.entry((part, batch.workflow)).or_default().add(label.id, batch, delta);
        }
    }

    /// The first window in which any worker has reported on a workflow.
    #[must_use]
    pub fn first_window(&self, workflow: WorkflowIndex) -> Option<u64> {
        self.first_windows.get(&workflow).copied()
    }

    /// The steps of each datacenter after the warm-up. Returns `None` without a warm-up, or if some
    /// of the job's `totals` were stored without it.
    #[must_use]
    pub fn datacenters_after_warmup(
        &self,
        totals: &Stats<SparseHistogram>,
    ) -> Option<&BTreeMap<PartIndex, Stats<Histogram>>> {
        let is_complete = self.requests_with_warmup == totals.requests();
        (is_complete && !self.datacenters.is_empty()).then_some(&self.datacenters)
    }
}

impl Worker {
    fn note_unsent_causes(&mut self, delta: &DeltaSummary) {
        use LoadCause::{NoDescriptors, NoPorts, NoRoute, TargetDenied};

        let Some(load) = &delta.load else { return };
        for cause in [NoDescriptors, NoPorts, NoRoute, TargetDenied] {
            if load.missing_for(cause) > 0 && !self.unsent_causes.contains(&cause) {
                self.unsent_causes.push(cause);
            }
        }
    }
}

/// Those of the requests that `ended` in a batch that were due after the warm-up.
fn due_after_warmup<'a, T: Clone + Default>(
    batch: &Batch,
    ended: &'a T,
    due_elsewhere: &[(u64, T)],
    subtract: impl Fn(&mut T, &T),
    merge: impl Fn(&mut T, &T),
) -> Cow<'a, T> {
    let has_ended_after = batch.window >= batch.warmup_windows;
    let mut requests =
        if has_ended_after { Cow::Borrowed(ended) } else { Cow::Owned(T::default()) };

    for (window, subset) in due_elsewhere {
        let was_due_after = *window >= batch.warmup_windows;
        if has_ended_after && !was_due_after {
            subtract(requests.to_mut(), subset);
        } else if was_due_after && !has_ended_after {
            merge(requests.to_mut(), subset);
        }
    }
    requests
}
