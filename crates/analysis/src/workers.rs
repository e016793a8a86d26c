//! Turns the statistics of each worker into rows and warnings.

mod outliers;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use hyperscale_metrics::{
    Histogram, LoadCause, RequestCounts, SparseHistogram, Stats, StepStats, combined_times,
};
use hyperscale_model::PartIndex;
use hyperscale_record::{CpuUsage, NodeKey, PeerGroup, Tally, Worker, WorkerStatistics};
use hyperscale_results::{Latency, WorkerSummary, count, plain, pluralize};

use self::outliers::find_outliers;

/// Maximum number of workers that get their own row.
const ROWS_MAX: usize = 50;
/// Maximum number of workers that warnings name.
const NAMED_MAX: usize = 5;

/// The names of a job's datacenters and workflows, by their indexes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JobNames<'a> {
    /// The datacenter of each part.
    pub(crate) datacenters: &'a [&'a str],
    /// The workflows, in the order of the plan.
    pub(crate) workflows: &'a [&'a str],
}

/// What a summary says about workers.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct WorkerFindings {
    /// The rows for the whole job.
    pub(crate) rows: Vec<WorkerSummary>,
    /// The rows without the warm-up, if they are known.
    pub(crate) rows_after_warmup: Vec<WorkerSummary>,
    /// Sentences that name the workers that differ from the others.
    pub(crate) warnings: Vec<String>,
}

/// A worker with the texts for its row and its warnings.
struct DescribedWorker<'a> {
    worker: &'a Worker,
    name: String,
    datacenter: &'a str,
    /// The ways in which it differs, each as the predicate of a sentence.
    differences: Vec<String>,
}

/// Builds the warnings, and rows that add up to the job's `totals`. There are no rows if no
/// worker was identified.
pub(crate) fn summarize(
    statistics: &WorkerStatistics,
    names: JobNames<'_>,
    totals: &Stats<SparseHistogram>,
) -> WorkerFindings {
    if statistics.workers.is_empty() {
        return WorkerFindings::default();
    }
    let workers = describe_workers(statistics, names);

    // Requests that no worker has are only in the totals.
    let mut unidentified = statistics.unidentified.total.clone();
    unidentified.ended.counts = RequestCounts::of(totals);
    for worker in statistics.workers.values() {
        unidentified.ended.counts.subtract(worker.total.ended.counts);
    }

    let mut findings = WorkerFindings {
        rows: rows(&workers, |worker| Some(&worker.total), Some(&unidentified)),
        rows_after_warmup: Vec::new(),
        warnings: warnings(&workers, names),
    };
    if statistics.datacenters_after_warmup(totals).is_some() {
        let unidentified = statistics.unidentified.after_warmup.as_deref();
        findings.rows_after_warmup =
            rows(&workers, |worker| worker.after_warmup.as_deref(), unidentified);
    }
    findings
}

/// Lists all workers, beginning with those that differ from the others.
fn describe_workers<'a>(
    statistics: &'a WorkerStatistics,
    names: JobNames<'a>,
) -> Vec<DescribedWorker<'a>> {
    // The default name is the host name, which several workers can share.
    let mut name_uses: BTreeMap<(PartIndex, &str), usize> = BTreeMap::new();
    for (&(part, _), worker) in &statistics.workers {
        *name_uses.entry((part, worker.name.as_str())).or_default() += 1;
    }

    let mut differences = differences(statistics, names);
    let mut described = Vec::new();
    for (&(part, id), worker) in &statistics.workers {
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

fn differences(
    statistics: &WorkerStatistics,
    names: JobNames<'_>,
) -> BTreeMap<NodeKey, Vec<String>> {
    let mut differences: BTreeMap<NodeKey, Vec<String>> = BTreeMap::new();

    // If all workers have unsent requests, the warning about missing load says enough.
    let has_healthy_worker = statistics
        .workers
        .values()
        .any(|worker| worker.total.ended.counts.requests > 0 && !has_many_unsent(worker));
    for (key, worker) in &statistics.workers {
        if has_healthy_worker && has_many_unsent(worker) {
            differences.entry(*key).or_default().push(describe_unsent(worker));
        }
    }

    // A worker that differs in several workflows is described only for the first.
    let mut outliers = BTreeMap::new();
    let candidates: usize = statistics.groups.values().map(PeerGroup::worker_count).sum();
    for (&(part, workflow), group) in &statistics.groups {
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

/// Whether it could not send more than one in a hundred requests.
const fn has_many_unsent(worker: &Worker) -> bool {
    worker.total.ended.counts.unsent
        > (worker.total.ended.counts.requests + worker.total.ended.counts.unsent) / 100
}

fn describe_unsent(worker: &Worker) -> String {
    let reason = match worker.unsent_causes[..] {
        [LoadCause::NoRoute] => ", because it had no route to the target",
        [LoadCause::NoPorts] => ", because it ran out of local ports",
        [LoadCause::NoDescriptors] => ", because it ran out of file descriptors",
        [LoadCause::TargetDenied] => ", because it does not allow the target",
        _ => "",
    };
    let RequestCounts { requests, unsent, .. } = worker.total.ended.counts;
    let attempted = pluralize(requests + unsent, "request");
    format!("could not send {} of {attempted}{reason}", count(unsent))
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
            ..combined_row(tally_of(described.worker))
        });
    }

    if let Some(tally) = unidentified.filter(|tally| tally.ended.counts != RequestCounts::default())
    {
        let name = "unidentified workers".to_owned();
        rows.push(WorkerSummary { name, ..combined_row([tally]) });
    }

    if let Some(first) = others.first() {
        let is_one_datacenter = others.iter().all(|other| other.datacenter == first.datacenter);
        rows.push(WorkerSummary {
            name: pluralize(others.len() as u64, "other worker"),
            datacenter: if is_one_datacenter { first.datacenter.to_owned() } else { String::new() },
            workers: u32::try_from(others.len()).unwrap_or(u32::MAX),
            ..combined_row(others.iter().filter_map(|other| tally_of(other.worker)))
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

/// A row without names, which has the sum of some tallies.
fn combined_row<'a>(tallies: impl IntoIterator<Item = &'a Tally>) -> WorkerSummary {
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
