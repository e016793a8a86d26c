//! Classifies the requests and iterations that a stop has interrupted. Their ages are in the fields
//! named `cut`.
//!
//! A request that had only just started is ignored, because it might have ended a moment later. A
//! request that is older than its step ordinarily takes is *overdue*: its outcome is unknown, and
//! its age is a lower bound of its latency. Ignoring it would make a hanging target look fast.
//!
//! The ordinary duration follows only from the metrics of the whole job, so cores report the ages,
//! and the gate classifies them with an [`OverdueClassifier`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::Outcome;
use serde::{Deserialize, Serialize};

use crate::deliveries::DeliveryLog;
use crate::deliveries::undelivered::Undelivered;
use crate::ordinary_duration::{SuccessTimes, ordinary_duration};
use crate::series::{AllSeries, merge_series, sparse_series, subtract_series};
use crate::stats::entry;
use crate::{
    BuiltIn, CheckIndex, Histogram, Merge, Names, PartKey, SeriesKey, SparseHistogram, Stats,
    StepIndex, StepStats, Threshold, Values,
};

/// Minimum ordinary duration of a step without a successful request.
const ORDINARY_WITHOUT_SUCCESS: Duration = Duration::from_secs(1);

/// The tail of other steps explains at most this number of a step's interrupted requests.
const TAIL_REQUESTS_MAX: u64 = 2;

/// The progress of a request when it was interrupted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RequestProgress {
    /// No byte had been sent or received, for example because the connection was still opening.
    Unwritten,
    /// No byte of the response had arrived.
    Silent,
    /// The request was a stream that was still delivering data.
    Flowing,
    /// The request was a connection that a script deliberately held open.
    Held,
    /// The response had begun.
    Begun,
}

impl RequestProgress {
    /// Whether the first byte of the response was still to come.
    #[must_use]
    pub const fn is_silent(self) -> bool {
        matches!(self, Self::Unwritten | Self::Silent)
    }

    /// Whether it was a stream that showed no sign of trouble.
    #[must_use]
    pub const fn is_healthy_stream(self) -> bool {
        matches!(self, Self::Flowing | Self::Held)
    }
}

/// Values that are missing from series because iterations, calls, or deliveries did not finish.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Unfinished<H> {
    /// Ages of interrupted iterations and groups, until [`OverdueClassifier::classify`] runs.
    pub cut: AllSeries<H>,
    /// Ages of the overdue ones. Their series include them.
    pub overdue: AllSeries<H>,
    /// Counters of the values that were not recorded, because a request failed or could not measure them.
    pub unrecorded: AllSeries<H>,
    /// The messages with each kind of stamp, until [`OverdueClassifier::classify`] runs. They stay
    /// in the window that reported them, so they are never subtracted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub deliveries: BTreeMap<String, DeliveryLog>,
    /// Counters of the overdue deliveries, for each series that depends on deliveries.
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    pub undelivered: AllSeries<H>,
}

impl<H> Unfinished<H> {
    pub(crate) const fn none() -> Self {
        Self {
            cut: Vec::new(),
            overdue: Vec::new(),
            unrecorded: Vec::new(),
            deliveries: BTreeMap::new(),
            undelivered: Vec::new(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.cut.is_empty()
            && self.overdue.is_empty()
            && self.unrecorded.is_empty()
            && self.deliveries.is_empty()
            && self.undelivered.is_empty()
    }

    /// Shrinks the delivery logs of a window, once they have been merged into those of the job.
    pub fn reduce_deliveries(&mut self, of_job: &Unfinished<Histogram>) {
        for (kind, log) in &mut self.deliveries {
            if let Some(job_log) = of_job.deliveries.get(kind) {
                log.reduce_to_sends(job_log);
            }
        }
    }
}

impl<H: Merge> Unfinished<H> {
    pub(crate) fn merge(&mut self, other: &Unfinished<SparseHistogram>) {
        merge_series(&mut self.cut, &other.cut);
        merge_series(&mut self.overdue, &other.overdue);
        merge_series(&mut self.unrecorded, &other.unrecorded);
        merge_series(&mut self.undelivered, &other.undelivered);
        for (kind, log) in &other.deliveries {
            self.deliveries.entry(kind.clone()).or_default().merge(log);
        }
    }
}

impl Unfinished<Histogram> {
    pub(crate) fn to_sparse(&self) -> Unfinished<SparseHistogram> {
        Unfinished {
            cut: sparse_series(&self.cut),
            overdue: sparse_series(&self.overdue),
            unrecorded: sparse_series(&self.unrecorded),
            deliveries: self.deliveries.clone(),
            undelivered: sparse_series(&self.undelivered),
        }
    }
}

impl Unfinished<SparseHistogram> {
    pub(crate) fn subtract(&mut self, subset: &Self) {
        subtract_series(&mut self.cut, &subset.cut);
        subtract_series(&mut self.overdue, &subset.overdue);
        subtract_series(&mut self.unrecorded, &subset.unrecorded);
        subtract_series(&mut self.undelivered, &subset.undelivered);
    }
}

/// The ages above which an interrupted request or iteration counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct AgeLimits {
    /// Anything older is overdue.
    ordinary: Duration,
    /// Anything older exceeds a threshold's limit, so its age counts even if it is not overdue.
    threshold: Duration,
    /// Whether `ordinary` was measured from successes, and is not a fallback.
    is_measured: bool,
}

/// The ages that exceed [`AgeLimits`].
#[derive(Debug)]
struct ClassifiedAges {
    /// Ages that count as latencies or durations.
    counted: SparseHistogram,
    /// The subset of `counted` that is overdue.
    overdue: SparseHistogram,
}

impl AgeLimits {
    fn new(measured: Option<Duration>, fallback: Duration, threshold: Duration) -> Self {
        Self { ordinary: measured.unwrap_or(fallback), threshold, is_measured: measured.is_some() }
    }

    fn classify(self, ages: &SparseHistogram) -> ClassifiedAges {
        ClassifiedAges {
            counted: ages.above(self.ordinary.min(self.threshold).into()),
            overdue: ages.above(self.ordinary.into()),
        }
    }
}

/// The age limits for each step, part, and series of a job in which something was interrupted.
#[derive(Debug, Clone, Default)]
pub struct OverdueClassifier {
    steps: BTreeMap<StepIndex, AgeLimits>,
    parts: BTreeMap<PartKey, AgeLimits>,
    series: BTreeMap<Arc<SeriesKey>, AgeLimits>,
    /// The overdue messages with each kind of stamp.
    undelivered: BTreeMap<String, Undelivered>,
    /// The step of each check, by [`CheckIndex`].
    step_of_check: Vec<StepIndex>,
}

impl OverdueClassifier {
    /// Derives the limits from a job's totals and the duration of its load.
    #[must_use]
    pub fn of(
        totals: &Stats<SparseHistogram>,
        load_duration: Duration,
        thresholds: &[Threshold],
        names: Names<'_>,
    ) -> Self {
        let fallback = ordinary_without_success(totals, load_duration);
        let tail = longest_tail(totals);
        let step_limits = |index: StepIndex, step: &StepStats<SparseHistogram>| {
            let measured = ordinary_latency(step, load_duration, tail);
            AgeLimits::new(measured, fallback, lowest_latency_limit(thresholds, names, index))
        };

        let steps = totals.steps.iter().filter(|(_, step)| !step.cut.is_empty());
        let parts = totals.parts.iter().filter(|(_, part)| !part.cut.is_empty());
        let undelivered = totals.unfinished.deliveries.iter().filter_map(|(kind, log)| {
            Some((kind.clone(), Undelivered::of(log, &totals.series, load_duration)?))
        });
        Self {
            steps: steps.map(|(index, step)| (*index, step_limits(*index, step))).collect(),
            parts: parts.map(|(key, part)| (key.clone(), step_limits(key.step, part))).collect(),
            series: series_limits(totals, load_duration, thresholds),
            undelivered: undelivered.collect(),
            step_of_check: names.checks.iter().map(|check| check.step).collect(),
        }
    }

    /// Adds the ages that exceed their limits to the latencies, fails the checks of unanswered
    /// requests, and discards the other ages. `stats` may be any subset of the job's metrics.
    pub fn classify(&self, stats: &mut Stats<SparseHistogram>) {
        self.classify_requests(stats);
        self.classify_series(stats);
        self.classify_deliveries(&mut stats.unfinished);
    }

    fn classify_deliveries(&self, unfinished: &mut Unfinished<SparseHistogram>) {
        for (kind, log) in std::mem::take(&mut unfinished.deliveries) {
            if let Some(undelivered) = self.undelivered.get(&kind) {
                undelivered.count(&log, &mut unfinished.undelivered);
            }
        }
    }

    fn classify_requests(&self, stats: &mut Stats<SparseHistogram>) {
        let mut added_to_parts = BTreeMap::<StepIndex, StepStats<SparseHistogram>>::new();
        for (key, part) in stats.parts.iter_mut().filter(|(_, part)| !part.cut.is_empty()) {
            let limits = self.parts.get(key).or(self.steps.get(&key.step));
            let addition = take_interrupted_requests(part, limits);
            part.merge(&addition);
            added_to_parts.entry(key.step).or_default().merge(&addition);
        }

        for (index, step) in stats.steps.iter_mut().filter(|(_, step)| !step.cut.is_empty()) {
            // A step must stay the sum of its parts, each of which has its own limits. The step's
            // ages are removed in any case, but its limits apply only if it has no such parts.
            let by_step_limits = take_interrupted_requests(step, self.steps.get(index));
            let addition = added_to_parts.remove(index).unwrap_or(by_step_limits);
            step.merge(&addition);

            let unanswered = addition.unanswered();
            for (check, checked_step) in (0..).map(CheckIndex).zip(&self.step_of_check) {
                if checked_step == index && unanswered > 0 {
                    entry(&mut stats.checks, check).failed += unanswered;
                }
            }
        }
    }

    /// Classifies interrupted iterations and groups, whose durations are kept in series.
    fn classify_series(&self, stats: &mut Stats<SparseHistogram>) {
        for (key, values) in std::mem::take(&mut stats.unfinished.cut) {
            let Values::Distribution(ages) = values else { continue };
            let Some(limits) = self.series.get(&key) else { continue };

            let ClassifiedAges { counted, overdue } = limits.classify(&ages);
            add_to_series(&mut stats.series, &key, counted);
            add_to_series(&mut stats.unfinished.overdue, &key, overdue);
        }
    }
}

fn add_to_series(
    all: &mut AllSeries<SparseHistogram>,
    key: &Arc<SeriesKey>,
    ages: SparseHistogram,
) {
    if !ages.is_empty() {
        merge_series(all, &vec![(Arc::clone(key), Values::Distribution(ages))]);
    }
}

/// Removes the ages of a step's interrupted requests, and returns what they add to its metrics.
fn take_interrupted_requests(
    step: &mut StepStats<SparseHistogram>,
    limits: Option<&AgeLimits>,
) -> StepStats<SparseHistogram> {
    let interrupted = std::mem::take(&mut step.cut);
    let mut addition = StepStats::<SparseHistogram>::default();
    let Some(limits) = limits else { return addition };

    for (progress, ages) in interrupted {
        let ClassifiedAges { counted, overdue } = limits.classify(&ages);
        addition.latency.merge(&counted);
        addition.service_time.merge(&counted);
        if progress.is_silent() {
            addition.first_byte.merge(&counted);
        }

        // These ages are no latencies of successes, and `overdue` does not have them.
        let mut merely_slow = counted;
        merely_slow.subtract(&overdue);
        if !merely_slow.is_empty() {
            addition.failed_latency.get_or_insert_default().merge(&merely_slow);
        }

        // A stream that far outlasts all others may never send what its step waits for, so it
        // counts as an unfinished response instead of a healthy stream. Without a measured limit,
        // no stream has succeeded, so there is nothing to compare it with.
        let is_endless = progress == RequestProgress::Flowing && limits.is_measured;
        let progress = if is_endless { RequestProgress::Begun } else { progress };
        if !overdue.is_empty() {
            entry(&mut addition.overdue, progress).merge(&overdue);
        }
    }
    addition
}

/// The limits for each series that has interrupted iterations or groups.
fn series_limits(
    totals: &Stats<SparseHistogram>,
    load_duration: Duration,
    thresholds: &[Threshold],
) -> BTreeMap<Arc<SeriesKey>, AgeLimits> {
    let mut limits = BTreeMap::new();
    for (key, values) in &totals.unfinished.cut {
        let Values::Distribution(ages) = values else { continue };

        let finished = totals.series.iter().find_map(|(known, values)| match values {
            Values::Distribution(times) if known == key => Some(times),
            _ => None,
        });
        let measured =
            finished.and_then(|times| ordinary_duration(times, times.len(), ages, load_duration));
        let threshold_limit = lowest_limit(thresholds, |threshold| {
            threshold.metric == key.metric && threshold.filter.matches_series(key)
        });

        // If no iteration finished, each may be meant to last until the end, so none is overdue.
        limits.insert(Arc::clone(key), AgeLimits::new(measured, Duration::MAX, threshold_limit));
    }
    limits
}

/// The lowest upper limit that a threshold puts on the response times of a step.
fn lowest_latency_limit(thresholds: &[Threshold], names: Names<'_>, step: StepIndex) -> Duration {
    use BuiltIn::{FirstByte, Latency, ServiceTime};

    let Some(name) = names.steps.get(step.get()) else { return Duration::MAX };
    lowest_limit(thresholds, |threshold| {
        matches!(BuiltIn::named(&threshold.metric), Some(Latency | ServiceTime | FirstByte))
            && threshold.filter.matches_step(name)
    })
}

/// The lowest upper time limit among the thresholds that apply, or else [`Duration::MAX`].
fn lowest_limit(thresholds: &[Threshold], applies: impl Fn(&Threshold) -> bool) -> Duration {
    let applying = thresholds.iter().filter(|threshold| applies(threshold));
    applying.filter_map(Threshold::time_limit).min().unwrap_or(Duration::MAX)
}

/// The ordinary duration for steps without a success, which is borrowed from the slowest step.
fn ordinary_without_success(totals: &Stats<SparseHistogram>, load_duration: Duration) -> Duration {
    let steps = totals.steps.iter().map(|(_, step)| step);
    let parts = totals.parts.iter().map(|(_, part)| part);

    let mut longest = ORDINARY_WITHOUT_SUCCESS;
    for step in steps.chain(parts) {
        let succeeded = step.outcomes[Outcome::Ok];
        if succeeded > 0 {
            let typical = SuccessTimes::new(&step.latency, succeeded).padded_percentile(50.0);
            // Without the cap, a slow step would hide one that never responds in a short test.
            longest = longest.max(typical.min(load_duration / 2));
        }
    }
    longest
}

/// The slowest success among the steps that are usually much faster. A target's long tail tends to
/// affect all of its steps, but a short test may have seen it in only some.
fn longest_tail(totals: &Stats<SparseHistogram>) -> Duration {
    let mut longest = Duration::ZERO;
    for (_, _, step) in totals.steps_and_parts() {
        let succeeded = step.outcomes[Outcome::Ok];
        if succeeded > 0 {
            let successes = SuccessTimes::new(&step.latency, succeeded);
            let slowest = successes.percentile(100.0);
            if slowest > successes.padded_percentile(50.0) {
                longest = longest.max(slowest);
            }
        }
    }
    longest
}

/// The ordinary duration of a step's requests; `None` without a success. `tail` is the result of
/// [`longest_tail`].
fn ordinary_latency(
    step: &StepStats<SparseHistogram>,
    load_duration: Duration,
    tail: Duration,
) -> Option<Duration> {
    let mut unanswered = SparseHistogram::default();
    for (progress, ages) in &step.cut {
        if !progress.is_healthy_stream() {
            unanswered.merge(ages);
        }
    }

    let ordinary =
        ordinary_duration(&step.latency, step.outcomes[Outcome::Ok], &unanswered, load_duration)?;
    let may_be_tail = unanswered.above(ordinary.into()).len() <= TAIL_REQUESTS_MAX;
    Some(if may_be_tail { ordinary.max(tail) } else { ordinary })
}

#[cfg(test)]
mod tests;
