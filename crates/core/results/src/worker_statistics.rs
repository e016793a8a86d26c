//! Collects the statistics of each worker while a job runs, and turns them into rows and warnings.
//!
//! The gate keeps [`WorkerStatistics`] in its checkpoints, so the fields are part of the data
//! format. They depend only on the batches, which gives each replica the same statistics. A worker
//! of a large cluster adds about a kilobyte to a checkpoint, for any test and any duration.

mod outliers;
mod peers;
mod tally;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;

use hyperscale_metrics::{
    Batch, DeltaSummary, Histogram, LoadCause, RequestCounts, RequestTally, SparseHistogram, Stats,
    latency_buckets_max,
};
use hyperscale_model::{NodeId, PartIndex, WorkflowIndex};
use serde::{Deserialize, Serialize};

use self::outliers::find_outliers;
use self::peers::PeerGroup;
use self::tally::Tally;
use crate::format::{count, plain, pluralize};
use crate::workers::WorkerSummary;

/// Further workers count as unidentified, so that endless replacements cannot fill the memory.
const WORKERS_MAX: usize = 20_000;
/// Maximum number of workers that get their own row.
const ROWS_MAX: usize = 50;
/// Maximum number of workers that warnings name.
const NAMED_MAX: usize = 5;

/// The index of a datacenter in the job, and a worker in it.
type NodeKey = (PartIndex, NodeId);

/// The requests and the CPU utilization of each worker of a job.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WorkerStatistics {
    workers: BTreeMap<NodeKey, Worker>,
    /// The metrics that were stored without the name of their worker.
    unidentified: Worker,
    groups: BTreeMap<(PartIndex, WorkflowIndex), PeerGroup>,
    first_windows: BTreeMap<WorkflowIndex, u64>,
    /// The steps of each datacenter after the warm-up.
    datacenters: BTreeMap<PartIndex, Stats<Histogram>>,
    /// The requests in deltas that stated the end of the warm-up.
    requests_with_warmup: u64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Worker {
    name: String,
    total: Tally,
    #[serde(skip_serializing_if = "Option::is_none")]
    after_warmup: Option<Box<Tally>>,
    /// The reasons that it could not send requests.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unsent_causes: Vec<LoadCause>,
}

/// The names of a job's datacenters and workflows, by their indexes.
#[derive(Debug, Clone, Copy)]
pub struct JobNames<'a> {
    /// The datacenter of each part.
    pub datacenters: &'a [&'a str],
    /// The workflows, in the order of the plan.
    pub workflows: &'a [&'a str],
}

/// What a summary says about workers.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct WorkerFindings {
    /// The rows for the whole job.
    pub rows: Vec<WorkerSummary>,
    /// The rows without the warm-up, if they are known.
    pub rows_after_warmup: Vec<WorkerSummary>,
    /// Sentences that name the workers that differ from the others.
    pub warnings: Vec<String>,
}

/// A worker with the texts for its row and its warnings.
struct DescribedWorker<'a> {
    worker: &'a Worker,
    name: String,
    datacenter: &'a str,
    /// The ways in which it differs, each as the predicate of a sentence.
    differences: Vec<String>,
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

    /// Builds the warnings, and rows that add up to the job's `totals`. There are no rows if no
    /// worker was identified.
    #[must_use]
    pub fn summarize(
        &self,
        names: JobNames<'_>,
        totals: &Stats<SparseHistogram>,
    ) -> WorkerFindings {
        if self.workers.is_empty() {
            return WorkerFindings::default();
        }
        let workers = self.describe_workers(names);

        // Requests that no worker has are only in the totals.
        let mut unidentified = self.unidentified.total.clone();
        unidentified.ended.counts = RequestCounts::of(totals);
        for worker in self.workers.values() {
            unidentified.ended.counts.subtract(worker.total.ended.counts);
        }

        let mut findings = WorkerFindings {
            rows: rows(&workers, |worker| Some(&worker.total), Some(&unidentified)),
            rows_after_warmup: Vec::new(),
            warnings: warnings(&workers, names),
        };
        if self.datacenters_after_warmup(totals).is_some() {
            let unidentified = self.unidentified.after_warmup.as_deref();
            findings.rows_after_warmup =
                rows(&workers, |worker| worker.after_warmup.as_deref(), unidentified);
        }
        findings
    }

    /// Lists all workers, beginning with those that differ from the others.
    fn describe_workers<'a>(&'a self, names: JobNames<'a>) -> Vec<DescribedWorker<'a>> {
        // The default name is the host name, which several workers can share.
        let mut name_uses: BTreeMap<(PartIndex, &str), usize> = BTreeMap::new();
        for (&(part, _), worker) in &self.workers {
            *name_uses.entry((part, worker.name.as_str())).or_default() += 1;
        }

        let mut differences = self.differences(names);
        let mut described = Vec::new();
        for (&(part, id), worker) in &self.workers {
            let name = match worker.name.as_str() {
                "" => id.to_string(),
                name if name_uses.get(&(part, name)) == Some(&1) => name.to_owned(),
                name => format!("{name} ({id})"),
            };
            described.push(DescribedWorker {
                worker,
                name,
                datacenter: names.datacenters.get(usize::from(part.0)).copied().unwrap_or(""),
                differences: differences.remove(&(part, id)).unwrap_or_default(),
            });
        }

        described.sort_by_cached_key(|worker| {
            (worker.differences.is_empty(), worker.datacenter, worker.name.clone())
        });
        described
    }

    fn differences(&self, names: JobNames<'_>) -> BTreeMap<NodeKey, Vec<String>> {
        let mut differences: BTreeMap<NodeKey, Vec<String>> = BTreeMap::new();

        // If all workers have unsent requests, the warning about missing load says enough.
        let has_healthy_worker = self
            .workers
            .values()
            .any(|worker| worker.total.ended.counts.requests > 0 && !worker.has_many_unsent());
        for (key, worker) in &self.workers {
            if has_healthy_worker && worker.has_many_unsent() {
                differences.entry(*key).or_default().push(worker.describe_unsent());
            }
        }

        // A worker that differs in several workflows is described only for the first.
        let mut outliers = BTreeMap::new();
        let candidates: usize = self.groups.values().map(PeerGroup::worker_count).sum();
        for (&(part, workflow), group) in &self.groups {
            let name = names.workflows.get(usize::from(workflow.0)).copied();
            let name = name.filter(|_| names.workflows.len() > 1);
            for outlier in find_outliers(group, candidates) {
                let key = (part, outlier.worker);
                outliers.entry((key, outlier.measure)).or_insert_with(|| outlier.describe(name));
            }
        }
        for ((key, _), text) in outliers {
            differences.entry(key).or_default().push(text);
        }
        differences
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

    /// Whether it could not send more than one in a hundred requests.
    const fn has_many_unsent(&self) -> bool {
        self.total.ended.counts.unsent
            > (self.total.ended.counts.requests + self.total.ended.counts.unsent) / 100
    }

    fn describe_unsent(&self) -> String {
        let reason = match self.unsent_causes[..] {
            [LoadCause::NoRoute] => ", because it had no route to the target",
            [LoadCause::NoPorts] => ", because it ran out of local ports",
            [LoadCause::NoDescriptors] => ", because it ran out of file descriptors",
            [LoadCause::TargetDenied] => ", because it does not allow the target",
            _ => "",
        };
        let RequestCounts { requests, unsent, .. } = self.total.ended.counts;
        let attempted = pluralize(requests + unsent, "request");
        format!("could not send {} of {attempted}{reason}", count(unsent))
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

/// Builds one row for each of the first workers, and combined rows for all other requests.
fn rows(
    workers: &[DescribedWorker<'_>],
    tally_of: fn(&Worker) -> Option<&Tally>,
    unidentified: Option<&Tally>,
) -> Vec<WorkerSummary> {
    let (listed, others) = workers.split_at(workers.len().min(ROWS_MAX));

    let mut rows = Vec::new();
    for described in listed {
        rows.push(WorkerSummary {
            name: described.name.clone(),
            datacenter: described.datacenter.to_owned(),
            workers: 1,
            ..Tally::combined_row(tally_of(described.worker))
        });
    }

    if let Some(tally) = unidentified.filter(|tally| tally.ended.counts != RequestCounts::default())
    {
        let name = "unidentified workers".to_owned();
        rows.push(WorkerSummary { name, ..Tally::combined_row([tally]) });
    }

    if let Some(first) = others.first() {
        let is_one_datacenter = others.iter().all(|other| other.datacenter == first.datacenter);
        rows.push(WorkerSummary {
            name: pluralize(others.len() as u64, "other worker"),
            datacenter: if is_one_datacenter { first.datacenter.to_owned() } else { String::new() },
            workers: u32::try_from(others.len()).unwrap_or(u32::MAX),
            ..Tally::combined_row(others.iter().filter_map(|other| tally_of(other.worker)))
        });
    }
    rows
}

fn warnings(workers: &[DescribedWorker<'_>], names: JobNames<'_>) -> Vec<String> {
    let mut differing = workers.iter().filter(|worker| !worker.differences.is_empty());

    let mut warnings = Vec::new();
    for worker in differing.by_ref().take(NAMED_MAX) {
        let mut subject = format!("Worker {}", worker.name);
        if names.datacenters.len() > 1 {
            subject += &format!(" in {}", worker.datacenter);
        }
        for difference in &worker.differences {
            warnings.push(plain(&format!("{subject} {difference}.")));
        }
    }

    let unnamed = differing.count() as u64;
    if unnamed > 0 {
        warnings.push(format!("{} differed from the others.", pluralize(unnamed, "more worker")));
    }
    warnings
}
