//! Counts and histograms that merge by addition.
//!
//! [`StepStats`] describes the requests of one step. [`Stats`] holds those of all steps, together
//! with checks, iterations, and custom metrics. Its maps are vectors of pairs, sorted by key.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{ORIGINS_MAX, Outcome, OutcomeCounts, Refusal, WorkflowIndex};
use serde::{Deserialize, Serialize};

use crate::path_patterns::{PartRenames, RenameParts};
use crate::series::{AllSeries, merge_series, sparse_series, subtract_series};
use crate::{
    CheckIndex, Histogram, Merge, MetricKind, PhaseTotals, RequestProgress, SparseHistogram,
    StepIndex, Unfinished,
};

/// One finished request, as the engine saw it.
#[derive(Debug, Clone, Copy)]
pub struct Sample {
    /// The result of the request.
    pub outcome: Outcome,
    /// Status of the response, if there was one.
    pub status: Option<u16>,
    /// From the intended start to the end.
    pub latency: Duration,
    /// From the actual start to the end.
    pub service_time: Duration,
    /// From the actual start to the first byte of the response, if there was one.
    pub first_byte: Option<Duration>,
    /// Time to connect, if this request opened the connection.
    pub connect: Option<Duration>,
    /// Duration of the TLS handshake, if this request performed it.
    pub tls: Option<Duration>,
    /// Bytes received, headers included.
    pub bytes_in: u64,
    /// Bytes sent, headers included.
    pub bytes_out: u64,
}

/// How an attempt of a request ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AttemptResult {
    /// The outcome of this attempt alone.
    pub outcome: Outcome,
    /// Status of the response, if there was one.
    pub status: Option<u16>,
    /// Set if the server has handed the request back without processing it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Refusal>,
}

/// The metrics of one step. `H` is [`Histogram`] for recording and [`SparseHistogram`] for sending.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StepStats<H> {
    /// Requests by outcome.
    pub outcomes: OutcomeCounts,
    /// Response counts, sorted by status.
    pub statuses: Vec<(u16, u64)>,
    /// Requests that started, regardless of when they ended. Absent in data before 0.2.0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub started: u64,
    /// Retries of requests; not among the outcomes.
    pub retries: u64,
    /// The failed attempts that were retried, sorted; not among the outcomes and statuses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retried: Vec<(AttemptResult, u64)>,
    /// Successful requests whose group then started over. They are among the outcomes, but must not
    /// dilute the error rate, in which the failed request of the group counts only once.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub superseded: u64,
    /// Successful requests that ended with their write, because they expected no answer.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub one_way: u64,
    /// Bytes received.
    pub bytes_in: u64,
    /// Bytes sent.
    pub bytes_out: u64,
    /// Requests that followed a redirect.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub redirected: u64,
    /// Requests that the generator could not send; not among the outcomes.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub unsent: u64,
    /// Requests that timed out before they had sent a byte, for example while connecting.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub unwritten: u64,
    /// Ages of cancelled requests, until [`crate::OverdueClassifier::classify`] runs.
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    pub cut: Vec<(RequestProgress, H)>,
    /// Ages of overdue requests. The histograms below include them.
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    pub overdue: Vec<(RequestProgress, H)>,
    /// From the intended start to the end. Excludes unsent requests, and cancelled requests that
    /// had not waited unusually long.
    pub latency: H,
    /// From the actual start to the end, for the same requests.
    pub service_time: H,
    /// The subset of `latency` that belongs to failed requests, or to interrupted ones that were not
    /// overdue. Not every stored result has it.
    #[serde(default = "Option::default", skip_serializing_if = "Option::is_none")]
    pub failed_latency: Option<Box<H>>,
    /// From the actual start to the first byte.
    pub first_byte: H,
    /// Times to connect.
    pub connect: H,
    /// TLS handshakes.
    pub tls: H,
    /// Breakdown of `latency` by phase.
    #[serde(default, skip_serializing_if = "PhaseTotals::is_empty")]
    pub spent: PhaseTotals,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde requires it")]
pub(crate) const fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// Pass and fail counts of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CheckCounts {
    /// Number of passes.
    pub passed: u64,
    /// Number of failures.
    pub failed: u64,
}

/// A set of metrics: of one attempt in one window, or merged over any sources and times.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Stats<H> {
    /// Steps that had requests, ascending.
    pub steps: Vec<(StepIndex, StepStats<H>)>,
    /// Parts of steps, which are named at run time, as in scripts; ascending. Their requests are
    /// also counted in their steps.
    #[serde(default = "Vec::new")]
    pub parts: Vec<(PartKey, StepStats<H>)>,
    /// Evaluated checks, ascending.
    pub checks: Vec<(CheckIndex, CheckCounts)>,
    /// Series of all metrics that are not built in.
    #[serde(default = "Vec::new")]
    pub series: AllSeries<H>,
    /// Iterations that ran to their end.
    pub iterations: u64,
    /// Iterations that a stop interrupted.
    pub iterations_cut: u64,
    /// Finished iterations that have sent no request although their workflow has some.
    #[serde(default)]
    pub iterations_idle: u64,
    /// Iterations that were dropped because no VU was free or the generator was too late.
    pub dropped: u64,
    /// The subset of `dropped` for which the generator was too late.
    #[serde(default)]
    pub dropped_late: u64,
    /// The number of connections that each workflow has opened, ascending.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub connections: Vec<(WorkflowIndex, u64)>,
    /// The servers that were reached, ascending. With more than [`ORIGINS_MAX`], the list is cut short.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub origins: Vec<String>,
    /// From the intended to the actual start of iterations.
    pub lag: H,
    /// Values that are missing from the series because iterations did not finish.
    #[serde(default = "Unfinished::none", skip_serializing_if = "Unfinished::is_empty")]
    pub unfinished: Unfinished<H>,
    /// If the job compares two builds, the metrics of the old one. No other field includes them.
    #[serde(default = "Option::default", skip_serializing_if = "Option::is_none")]
    pub old_build: Option<Box<OldBuildStats>>,
}

/// What the old build of a job with two builds has done.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct OldBuildStats {
    /// Its metrics, which have no old build of their own.
    pub stats: Stats<SparseHistogram>,
    /// The reason, if the test has ended the load of the old build early.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abort: Option<String>,
}

impl OldBuildStats {
    /// Keeps the first reason in their order, so that the order of merging does not matter.
    fn merge(&mut self, other: &Self) {
        self.stats.merge(&other.stats);
        self.abort = self.abort.iter().chain(&other.abort).min().cloned();
    }
}

/// A part of a step.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartKey {
    /// The step that the part belongs to.
    pub step: StepIndex,
    /// Name of the part.
    pub name: Arc<str>,
}

impl PartKey {
    /// Maximum number of distinct parts per step.
    pub const MAX: usize = 500;

    /// The overflow part, for all parts beyond [`Self::MAX`].
    #[must_use]
    pub fn others(step: StepIndex) -> Self {
        Self { step, name: "others".into() }
    }
}

impl<H: Merge> StepStats<H> {
    /// Counts one request.
    pub fn record(&mut self, sample: &Sample) {
        self.outcomes[sample.outcome] += 1;
        self.bytes_in += sample.bytes_in;
        self.bytes_out += sample.bytes_out;
        // The verdict reads `unwritten` as requests that got no connection, so a request that
        // opened one does not count, even if it sent nothing.
        self.unwritten += u64::from(
            sample.outcome == Outcome::Timeout && sample.bytes_out == 0 && sample.connect.is_none(),
        );
        if let Some(status) = sample.status {
            add_status(&mut self.statuses, status, 1);
        }

        // A cancelled request has no latency. `record_cut` keeps its age instead.
        if sample.outcome != Outcome::Cancelled {
            self.latency.record(sample.latency);
            self.service_time.record(sample.service_time);
            if sample.outcome.is_failure() {
                self.record_failed_latency(sample.latency);
            }
        }
        if let Some(first_byte) = sample.first_byte {
            self.first_byte.record(first_byte);
        }
        if let Some(connect) = sample.connect {
            self.connect.record(connect);
        }
        if let Some(tls) = sample.tls {
            self.tls.record(tls);
        }
    }

    #[cold]
    fn record_failed_latency(&mut self, latency: Duration) {
        self.failed_latency.get_or_insert_default().record(latency);
    }

    /// Counts the age of a request that was cancelled.
    pub(crate) fn record_cut(&mut self, progress: RequestProgress, age: Duration) {
        entry(&mut self.cut, progress).record(age);
    }
}

impl StepStats<SparseHistogram> {
    /// Removes a subset of the counts.
    fn subtract(&mut self, subset: &Self) {
        for (outcome, count) in subset.outcomes.iter() {
            decrease(&mut self.outcomes[outcome], count);
        }
        subtract_all(&mut self.statuses, &subset.statuses, |total, subset| {
            decrease(total, *subset)
        });
        self.statuses.retain(|(_, count)| *count > 0);

        decrease(&mut self.started, subset.started);
        decrease(&mut self.retries, subset.retries);
        subtract_all(&mut self.retried, &subset.retried, |total, subset| decrease(total, *subset));
        self.retried.retain(|(_, count)| *count > 0);
        decrease(&mut self.superseded, subset.superseded);
        decrease(&mut self.one_way, subset.one_way);
        decrease(&mut self.bytes_in, subset.bytes_in);
        decrease(&mut self.bytes_out, subset.bytes_out);
        decrease(&mut self.redirected, subset.redirected);
        decrease(&mut self.unsent, subset.unsent);
        decrease(&mut self.unwritten, subset.unwritten);

        subtract_all(&mut self.cut, &subset.cut, SparseHistogram::subtract);
        subtract_all(&mut self.overdue, &subset.overdue, SparseHistogram::subtract);
        self.latency.subtract(&subset.latency);
        self.service_time.subtract(&subset.service_time);
        self.first_byte.subtract(&subset.first_byte);
        self.connect.subtract(&subset.connect);
        self.tls.subtract(&subset.tls);
        self.spent.subtract(&subset.spent);

        if let (Some(total), Some(subset)) = (&mut self.failed_latency, &subset.failed_latency) {
            total.subtract(subset);
        }
        self.failed_latency = self.failed_latency.take().filter(|failed| !failed.is_empty());
    }
}

/// Subtracts from a counter, stopping at zero.
const fn decrease(counter: &mut u64, amount: u64) {
    *counter = counter.saturating_sub(amount);
}

/// Subtracts each value of `subset` from the value with the same key in `all`, which is sorted.
fn subtract_all<K: Ord, V>(all: &mut [(K, V)], subset: &[(K, V)], subtract: impl Fn(&mut V, &V)) {
    for (key, value) in subset {
        if let Ok(at) = all.binary_search_by(|(known, _)| known.cmp(key)) {
            let (_, total) = &mut all[at];
            subtract(total, value);
        }
    }
}

impl Stats<SparseHistogram> {
    /// Removes a subset of the counts. Gauges are unchanged.
    pub fn subtract(&mut self, subset: &Self) {
        subtract_all(&mut self.steps, &subset.steps, StepStats::subtract);
        subtract_all(&mut self.parts, &subset.parts, StepStats::subtract);
        subtract_all(&mut self.checks, &subset.checks, |total, subset| {
            decrease(&mut total.passed, subset.passed);
            decrease(&mut total.failed, subset.failed);
        });
        subtract_series(&mut self.series, &subset.series);
        self.unfinished.subtract(&subset.unfinished);

        decrease(&mut self.iterations, subset.iterations);
        decrease(&mut self.iterations_cut, subset.iterations_cut);
        decrease(&mut self.iterations_idle, subset.iterations_idle);
        decrease(&mut self.dropped, subset.dropped);
        decrease(&mut self.dropped_late, subset.dropped_late);
        subtract_all(&mut self.connections, &subset.connections, |total, subset| {
            decrease(total, *subset)
        });
        self.connections.retain(|(_, count)| *count > 0);
        self.lag.subtract(&subset.lag);
        if let (Some(total), Some(subset)) = (&mut self.old_build, &subset.old_build) {
            total.stats.subtract(&subset.stats);
        }
    }

    /// A copy without gauges, which cannot be subtracted.
    pub(crate) fn without_gauges(&self) -> Self {
        let mut stats = self.clone();
        stats.series.retain(|(_, values)| values.kind() != MetricKind::Gauge);
        stats
    }
}

impl<H: Merge> StepStats<H> {
    /// Ages of the overdue requests whose progress matches the predicate.
    pub fn overdue_ages(
        &self,
        is_selected: impl Fn(RequestProgress) -> bool,
    ) -> impl Iterator<Item = &H> {
        self.overdue
            .iter()
            .filter(move |(progress, _)| is_selected(*progress))
            .map(|(_, ages)| ages)
    }

    /// Overdue requests with an unknown outcome, excluding streams that may be meant to last.
    #[must_use]
    pub fn unanswered(&self) -> u64 {
        self.overdue_ages(|progress| !progress.is_healthy_stream()).map(Merge::samples).sum()
    }
}

impl StepStats<Histogram> {
    /// The latency without failed and overdue requests. It still includes the failed requests if
    /// their latency was not recorded separately.
    #[must_use]
    pub fn success_latency(&self) -> Histogram {
        let mut latency = self.latency.to_sparse();
        if let Some(failed) = &self.failed_latency {
            latency.subtract(&failed.to_sparse());
        }
        for (_, ages) in &self.overdue {
            latency.subtract(&ages.to_sparse());
        }
        latency.to_dense()
    }

    /// Whether nothing was counted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.outcomes.total() == 0
            && self.retries == 0
            && self.retried.is_empty()
            && self.superseded == 0
            && self.started == 0
            && self.unsent == 0
    }

    /// A copy with sparse histograms, for sending.
    #[must_use]
    pub fn to_sparse(&self) -> StepStats<SparseHistogram> {
        StepStats {
            outcomes: self.outcomes,
            statuses: self.statuses.clone(),
            started: self.started,
            retries: self.retries,
            retried: self.retried.clone(),
            superseded: self.superseded,
            one_way: self.one_way,
            bytes_in: self.bytes_in,
            bytes_out: self.bytes_out,
            redirected: self.redirected,
            unsent: self.unsent,
            unwritten: self.unwritten,
            cut: sparse_ages(&self.cut),
            overdue: sparse_ages(&self.overdue),
            latency: self.latency.to_sparse(),
            service_time: self.service_time.to_sparse(),
            failed_latency: self.failed_latency.as_ref().map(|failed| Box::new(failed.to_sparse())),
            first_byte: self.first_byte.to_sparse(),
            connect: self.connect.to_sparse(),
            tls: self.tls.to_sparse(),
            spent: self.spent.clone(),
        }
    }

    /// Returns the counts and resets them.
    pub fn take_sparse(&mut self) -> StepStats<SparseHistogram> {
        StepStats {
            outcomes: std::mem::take(&mut self.outcomes),
            statuses: std::mem::take(&mut self.statuses),
            started: std::mem::take(&mut self.started),
            retries: std::mem::take(&mut self.retries),
            retried: std::mem::take(&mut self.retried),
            superseded: std::mem::take(&mut self.superseded),
            one_way: std::mem::take(&mut self.one_way),
            bytes_in: std::mem::take(&mut self.bytes_in),
            bytes_out: std::mem::take(&mut self.bytes_out),
            redirected: std::mem::take(&mut self.redirected),
            unsent: std::mem::take(&mut self.unsent),
            unwritten: std::mem::take(&mut self.unwritten),
            cut: sparse_ages(&std::mem::take(&mut self.cut)),
            overdue: sparse_ages(&std::mem::take(&mut self.overdue)),
            latency: self.latency.take_sparse(),
            service_time: self.service_time.take_sparse(),
            failed_latency: self.failed_latency.take().map(|failed| Box::new(failed.to_sparse())),
            first_byte: self.first_byte.take_sparse(),
            connect: self.connect.take_sparse(),
            tls: self.tls.take_sparse(),
            spent: std::mem::take(&mut self.spent),
        }
    }
}

fn sparse_ages(ages: &[(RequestProgress, Histogram)]) -> Vec<(RequestProgress, SparseHistogram)> {
    ages.iter().map(|(progress, ages)| (*progress, ages.to_sparse())).collect()
}

pub(crate) fn add_status(statuses: &mut Vec<(u16, u64)>, status: u16, count: u64) {
    // A step has only a few statuses, so a linear scan is faster than a map.
    match statuses.iter_mut().find(|(known, _)| *known == status) {
        Some((_, total)) => *total += count,
        None => {
            let at = statuses.partition_point(|(known, _)| *known < status);
            statuses.insert(at, (status, count));
        }
    }
}

impl<H: Merge> StepStats<H> {
    /// Adds the counts of `other`.
    pub fn merge(&mut self, other: &StepStats<SparseHistogram>) {
        self.outcomes += &other.outcomes;
        for &(status, count) in &other.statuses {
            add_status(&mut self.statuses, status, count);
        }
        for &(result, count) in &other.retried {
            *entry(&mut self.retried, result) += count;
        }

        self.started += other.started;
        self.retries += other.retries;
        self.superseded += other.superseded;
        self.one_way += other.one_way;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.redirected += other.redirected;
        self.unsent += other.unsent;
        self.unwritten += other.unwritten;

        for (progress, ages) in &other.cut {
            entry(&mut self.cut, *progress).merge_sparse(ages);
        }
        for (progress, ages) in &other.overdue {
            entry(&mut self.overdue, *progress).merge_sparse(ages);
        }

        self.latency.merge_sparse(&other.latency);
        self.service_time.merge_sparse(&other.service_time);
        self.first_byte.merge_sparse(&other.first_byte);
        self.connect.merge_sparse(&other.connect);
        self.tls.merge_sparse(&other.tls);
        self.spent.merge(&other.spent);
        if let Some(failed) = &other.failed_latency {
            self.failed_latency.get_or_insert_default().merge_sparse(failed);
        }
    }
}

impl<H: Merge> Stats<H> {
    /// Adds the counts of `other`.
    pub fn merge(&mut self, other: &Stats<SparseHistogram>) {
        for (step, stats) in &other.steps {
            entry(&mut self.steps, *step).merge(stats);
        }
        for (key, stats) in &other.parts {
            part_entry(&mut self.parts, key).merge(stats);
        }
        for (check, counts) in &other.checks {
            let total = entry(&mut self.checks, *check);
            total.passed += counts.passed;
            total.failed += counts.failed;
        }

        for &(workflow, count) in &other.connections {
            *entry(&mut self.connections, workflow) += count;
        }
        add_origins(&mut self.origins, &other.origins);

        merge_series(&mut self.series, &other.series);
        self.unfinished.merge(&other.unfinished);
        self.iterations += other.iterations;
        self.iterations_cut += other.iterations_cut;
        self.iterations_idle += other.iterations_idle;
        self.dropped += other.dropped;
        self.dropped_late += other.dropped_late;
        self.lag.merge_sparse(&other.lag);
        if let Some(old_build) = &other.old_build {
            self.old_build.get_or_insert_default().merge(old_build);
        }
    }
}

impl Stats<Histogram> {
    /// A copy with sparse histograms, for sending.
    #[must_use]
    pub fn to_sparse(&self) -> Stats<SparseHistogram> {
        let steps = self.steps.iter().map(|(index, step)| (*index, step.to_sparse()));
        let parts = self.parts.iter().map(|(key, step)| (key.clone(), step.to_sparse()));
        Stats {
            parts: parts.collect(),
            steps: steps.collect(),
            checks: self.checks.clone(),
            series: sparse_series(&self.series),
            unfinished: self.unfinished.to_sparse(),
            iterations: self.iterations,
            iterations_cut: self.iterations_cut,
            iterations_idle: self.iterations_idle,
            dropped: self.dropped,
            dropped_late: self.dropped_late,
            connections: self.connections.clone(),
            origins: self.origins.clone(),
            lag: self.lag.to_sparse(),
            old_build: self.old_build.clone(),
        }
    }
}

impl<H> Stats<H> {
    /// All requests of all steps.
    #[must_use]
    pub fn requests(&self) -> u64 {
        self.steps.iter().map(|(_, step)| step.outcomes.total()).sum()
    }

    /// The metrics of each step, or of its named parts if it has any.
    pub fn steps_and_parts(
        &self,
    ) -> impl Iterator<Item = (StepIndex, Option<&str>, &StepStats<H>)> {
        self.steps.iter().flat_map(|(index, step)| {
            let start = self.parts.partition_point(|(key, _)| key.step < *index);
            let parts = self.parts[start..].iter().take_while(|(key, _)| key.step == *index);

            // A step includes the requests of its parts, so listing both would count them twice.
            let has_parts = self.parts.get(start).is_some_and(|(key, _)| key.step == *index);
            let whole_step = if has_parts { None } else { Some((*index, None, step)) };
            parts.map(|(key, part)| (key.step, Some(&*key.name), part)).chain(whole_step)
        })
    }

    /// Requests of all steps, by outcome.
    #[must_use]
    pub fn outcomes(&self) -> OutcomeCounts {
        let mut sum = OutcomeCounts::default();
        for (_, step) in &self.steps {
            sum += &step.outcomes;
        }
        sum
    }

    /// The metrics of one step, if it had requests.
    #[must_use]
    pub fn step(&self, step: StepIndex) -> Option<&StepStats<H>> {
        self.steps.iter().find(|(index, _)| *index == step).map(|(_, stats)| stats)
    }
}

/// Finds or inserts the value of a part. If the step already has [`PartKey::MAX`] other parts,
/// returns the value of its overflow part instead.
pub(crate) fn part_entry<'a, V: Default>(
    parts: &'a mut Vec<(PartKey, V)>,
    key: &PartKey,
) -> &'a mut V {
    let mut key = key.clone();
    let mut position = parts.binary_search_by(|(known, _)| known.cmp(&key));

    if position.is_err() {
        let parts_of_step = parts.iter().filter(|(known, _)| known.step == key.step).count();
        if parts_of_step >= PartKey::MAX {
            key = PartKey::others(key.step);
            position = parts.binary_search_by(|(known, _)| known.cmp(&key));
        }
    }

    let index = position.unwrap_or_else(|index| {
        parts.insert(index, (key, V::default()));
        index
    });
    let (_, value) = &mut parts[index];
    value
}

/// Returns the value of a key in a sorted list, after inserting the default if the key is absent.
pub(crate) fn entry<K: Ord + Copy, V: Default>(entries: &mut Vec<(K, V)>, key: K) -> &mut V {
    let at = entries.partition_point(|(known, _)| *known < key);
    if entries.get(at).is_none_or(|(known, _)| *known != key) {
        entries.insert(at, (key, V::default()));
    }

    let (_, value) = &mut entries[at];
    value
}

/// Keeps the first names in their order, so that the order of merging does not matter.
pub(crate) fn add_origins(origins: &mut Vec<String>, more: &[String]) {
    for origin in more {
        if let Err(index) = origins.binary_search(origin) {
            origins.insert(index, origin.clone());
            origins.truncate(ORIGINS_MAX + 1);
        }
    }
}

impl RenameParts for Stats<SparseHistogram> {
    fn rename_parts(&mut self, renames: &PartRenames) {
        for (mut key, stats) in std::mem::take(&mut self.parts) {
            renames.apply(&mut key.name);
            part_entry(&mut self.parts, &key).merge(&stats);
        }
        if let Some(old) = &mut self.old_build {
            old.stats.rename_parts(renames);
        }
    }
}

impl RenameParts for Stats<Histogram> {
    fn rename_parts(&mut self, renames: &PartRenames) {
        let mut sparse = std::mem::take(self).to_sparse();
        sparse.rename_parts(renames);
        self.merge(&sparse);
    }
}
