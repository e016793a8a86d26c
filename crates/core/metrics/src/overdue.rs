//! Classifies the requests and iterations that a stop has interrupted ("cut").
//!
//! A young one is ignored: it might have ended a moment later. One that is older than its step
//! ordinarily takes is *overdue*: its outcome is unknown, and its age is a lower bound of its
//! duration. The ordinary duration follows only from the metrics of the whole job, so cores report
//! ages and the gate classifies them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::Outcome;
use serde::{Deserialize, Serialize};

use crate::figures::entry;
use crate::series::{AllSeries, merge_series, sparse_series, subtract_series};
use crate::{
    BuiltIn, CheckIndex, Comparison, Figures, Fixed, Histogram, Merge, Names, PartKey, SeriesKey,
    SparseHistogram, StepFigures, StepIndex, Threshold, Unit, Values,
};

/// The ordinary time is twice this percentile of the requests that succeeded, plus [`SLACK`].
const ORDINARY_PERCENTILE: f64 = 99.0;
/// These apply instead if far more requests were cut above one than the slow successes explain.
const TYPICAL_PERCENTILES: [f64; 2] = [50.0, 90.0];
/// A busy machine occasionally delays any request by this much.
const SLACK: Duration = Duration::from_millis(250);
/// One or two requests below this age are ignored as stragglers, however fast the others were.
const STRAGGLER: Duration = Duration::from_millis(750);
/// Minimum ordinary time of a step without a successful request.
const ORDINARY_WITHOUT_SUCCESS: Duration = Duration::from_secs(1);

/// The progress of a request when it was cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Progress {
    /// No byte had been sent or received, as while a connection opens.
    Unwritten,
    /// No byte had arrived.
    Silent,
    /// It was a stream that still delivered.
    Flowing,
    /// It was a connection that a script deliberately held open.
    Held,
    /// The response had begun. Also any variant that only a later release knows.
    #[serde(other)]
    Begun,
}

impl Progress {
    /// Whether the first byte of the response was still to come.
    #[must_use]
    pub const fn is_silent(self) -> bool {
        matches!(self, Self::Unwritten | Self::Silent)
    }

    /// Whether it was a stream that showed no sign of trouble.
    #[must_use]
    pub const fn is_alive(self) -> bool {
        matches!(self, Self::Flowing | Self::Held)
    }
}

/// Values that are missing from series because iterations did not finish.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Unfinished<H> {
    /// Ages of cut iterations and groups, until [`Overdue::settle`] classifies them.
    pub cut: AllSeries<H>,
    /// Ages of the overdue ones. Their series include them.
    pub overdue: AllSeries<H>,
    /// Counters of the values that were not recorded because a failed request ended the iteration.
    pub unrecorded: AllSeries<H>,
}

impl<H> Unfinished<H> {
    pub(crate) const fn none() -> Self {
        Self { cut: Vec::new(), overdue: Vec::new(), unrecorded: Vec::new() }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.cut.is_empty() && self.overdue.is_empty() && self.unrecorded.is_empty()
    }
}

impl<H: Merge> Unfinished<H> {
    pub(crate) fn merge(&mut self, other: &Unfinished<SparseHistogram>) {
        merge_series(&mut self.cut, &other.cut);
        merge_series(&mut self.overdue, &other.overdue);
        merge_series(&mut self.unrecorded, &other.unrecorded);
    }
}

impl Unfinished<Histogram> {
    pub(crate) fn to_sparse(&self) -> Unfinished<SparseHistogram> {
        let [cut, overdue, unrecorded] =
            [&self.cut, &self.overdue, &self.unrecorded].map(sparse_series);
        Unfinished { cut, overdue, unrecorded }
    }
}

impl Unfinished<SparseHistogram> {
    pub(crate) fn subtract(&mut self, part: &Self) {
        subtract_series(&mut self.cut, &part.cut);
        subtract_series(&mut self.overdue, &part.overdue);
        subtract_series(&mut self.unrecorded, &part.unrecorded);
    }
}

/// The ages above which a cut request or iteration counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct AgeLimits {
    /// Above this, it is overdue.
    ordinary: Duration,
    /// Above this, it exceeds a threshold's limit, so its age counts even if it is not overdue.
    limit: Duration,
    /// Set if `ordinary` was measured from successes.
    is_measured: bool,
}

impl AgeLimits {
    /// The ages that count as times, and those of them that are overdue.
    fn divide(self, ages: &SparseHistogram) -> (SparseHistogram, SparseHistogram) {
        (ages.above(self.ordinary.min(self.limit).into()), ages.above(self.ordinary.into()))
    }
}

/// The age limits for each step and series of a job in which something was cut.
#[derive(Debug, Clone, Default)]
pub struct Overdue {
    steps: BTreeMap<StepIndex, AgeLimits>,
    parts: BTreeMap<PartKey, AgeLimits>,
    series: BTreeMap<Arc<SeriesKey>, AgeLimits>,
    checks: Vec<StepIndex>,
}

impl Overdue {
    /// Derives the limits from a job's totals and the duration of its load.
    #[must_use]
    pub fn of(
        totals: &Figures<SparseHistogram>,
        lasted: Duration,
        thresholds: &[Threshold],
        names: Names<'_>,
    ) -> Self {
        let of_requests = |step: &StepFigures<SparseHistogram>| {
            let mut ages = SparseHistogram::default();
            let unanswered = step.cut.iter().filter(|(progress, _)| !progress.is_alive());
            unanswered.for_each(|(_, more)| ages.merge(more));
            ordinary(&step.latency, step.outcomes[Outcome::Ok], &ages, lasted)
        };
        let all = totals.steps.iter().map(|(_, step)| step);
        let all = all.chain(totals.parts.iter().map(|(_, part)| part));
        let typical = |step: &StepFigures<SparseHistogram>| {
            let succeeded = step.outcomes[Outcome::Ok];
            (succeeded > 0).then(|| padded_percentile(&step.latency, succeeded)(50.0))
        };
        // Without the cap, a slow step would hide one that never responds in a short test.
        let without_success = all
            .filter_map(typical)
            .map(|it| it.min(lasted / 2))
            .fold(ORDINARY_WITHOUT_SUCCESS, Duration::max);
        let ages = |index: StepIndex, step: &StepFigures<SparseHistogram>| {
            let is_time = |name: &str| {
                use BuiltIn::{FirstByte, Latency, ServiceTime};
                matches!(BuiltIn::named(name), Some(Latency | ServiceTime | FirstByte))
            };
            let name = names.steps.get(index.get());
            let limit = lowest_limit(thresholds, |it| {
                is_time(&it.metric) && name.is_some_and(|name| it.filter.chooses(name))
            });
            let own = of_requests(step);
            AgeLimits {
                ordinary: own.unwrap_or(without_success),
                limit,
                is_measured: own.is_some(),
            }
        };
        let steps = totals.steps.iter().filter(|(_, step)| !step.cut.is_empty());
        let parts = totals.parts.iter().filter(|(_, part)| !part.cut.is_empty());
        let series = totals.unfinished.cut.iter().filter_map(|(key, cut)| {
            let Values::Distribution(cut) = cut else { return None };
            let ended = totals.series.iter().find_map(|(known, values)| match values {
                Values::Distribution(times) if known == key => Some(times),
                _ => None,
            });
            // If none ended, each may be meant to last until the end.
            let ordinary = ended.and_then(|times| ordinary(times, times.len(), cut, lasted));
            let limit = lowest_limit(thresholds, |it| {
                it.metric == key.metric && it.filter.chooses_series(key)
            });
            let is_measured = ordinary.is_some();
            let ordinary = ordinary.unwrap_or(Duration::MAX);
            Some((Arc::clone(key), AgeLimits { ordinary, limit, is_measured }))
        });
        Self {
            steps: steps.map(|(index, step)| (*index, ages(*index, step))).collect(),
            parts: parts.map(|(key, part)| (key.clone(), ages(key.step, part))).collect(),
            series: series.collect(),
            checks: names.checks.iter().map(|check| check.step).collect(),
        }
    }

    /// Adds the significant ages to the latencies, fails the checks of unanswered requests, and
    /// discards the other ages. `figures` may be any subset of the job's metrics.
    pub fn settle(&self, figures: &mut Figures<SparseHistogram>) {
        let mut of_parts = BTreeMap::<StepIndex, StepFigures<SparseHistogram>>::new();
        for (key, part) in figures.parts.iter_mut().filter(|(_, part)| !part.cut.is_empty()) {
            let evidence = evidence(part, self.parts.get(key).or(self.steps.get(&key.step)));
            part.merge(&evidence);
            of_parts.entry(key.step).or_default().merge(&evidence);
        }
        for (index, step) in figures.steps.iter_mut().filter(|(_, step)| !step.cut.is_empty()) {
            // A step stays the sum of its parts, each of which has its own ordinary time.
            let own = evidence(step, self.steps.get(index));
            let evidence = of_parts.remove(index).unwrap_or(own);
            step.merge(&evidence);
            let checks = (0..).map(CheckIndex).zip(&self.checks);
            for (check, _) in checks.filter(|(_, of)| *of == index && evidence.unanswered() > 0) {
                entry(&mut figures.checks, check).failed += evidence.unanswered();
            }
        }
        for (key, cut) in std::mem::take(&mut figures.unfinished.cut) {
            let (Values::Distribution(cut), Some(ages)) = (cut, self.series.get(&key)) else {
                continue;
            };
            let (times, overdue) = ages.divide(&cut);
            for (all, more) in
                [(&mut figures.series, times), (&mut figures.unfinished.overdue, overdue)]
            {
                if !more.is_empty() {
                    merge_series(all, &vec![(Arc::clone(&key), Values::Distribution(more))]);
                }
            }
        }
    }
}

/// Removes the ages of a step's cut requests, and returns what they add to its metrics.
fn evidence(
    step: &mut StepFigures<SparseHistogram>,
    ages: Option<&AgeLimits>,
) -> StepFigures<SparseHistogram> {
    let mut evidence = StepFigures::<SparseHistogram>::default();
    for (progress, cut) in std::mem::take(&mut step.cut) {
        let (times, overdue) = ages.map(|ages| ages.divide(&cut)).unwrap_or_default();
        evidence.latency.merge(&times);
        evidence.service_time.merge(&times);
        if progress.is_silent() {
            evidence.first_byte.merge(&times);
        }
        // A stream that far outlasts all others may never send what its step waits for.
        let is_endless = progress == Progress::Flowing && ages.is_some_and(|it| it.is_measured);
        let progress = if is_endless { Progress::Begun } else { progress };
        if !overdue.is_empty() {
            entry(&mut evidence.overdue, progress).merge(&overdue);
        }
    }
    evidence
}

/// The lowest upper time limit among the selected thresholds.
fn lowest_limit(thresholds: &[Threshold], is_chosen: impl Fn(&Threshold) -> bool) -> Duration {
    let is_limit = |it: &&Threshold| {
        matches!(it.op, Comparison::Less | Comparison::LessEqual)
            && it.unit == Unit::SECONDS
            && it.aggregate != crate::Aggregate::Deviation
    };
    let limits = thresholds.iter().filter(is_limit).filter(|it| is_chosen(it));
    limits.map(|it| Fixed::new(it.value).duration()).min().unwrap_or(Duration::MAX)
}

/// The ordinary duration; `None` without a success. Failures are assumed to be the slowest of
/// `times`, so that timeouts do not make a hang look ordinary.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn ordinary(
    times: &SparseHistogram,
    succeeded: u64,
    cut: &SparseHistogram,
    lasted: Duration,
) -> Option<Duration> {
    if succeeded == 0 || times.is_empty() {
        return None;
    }
    let padded = padded_percentile(times, succeeded);
    let slowest = padded(100.0).saturating_sub(SLACK) / 2;
    // A stop finds the slow ones in flight more often than the others, because they last longer.
    let are_too_many = |above: Duration, spare: f64, factor: f64| {
        let failed = times.len().saturating_sub(succeeded);
        let slow = times.above(above.into()).len().saturating_sub(failed);
        let expected = slow as f64 * slowest.div_duration_f64(lasted.max(SLACK));
        cut.above(above.into()).len() as f64 > spare + factor * expected
    };
    // Among few requests, one cold start is the p99, and must not make a hang look ordinary. The
    // wide margin leaves room for a load that was highest at its end.
    let lower = TYPICAL_PERCENTILES.map(|percent| padded(percent).max(STRAGGLER));
    let hang = lower.into_iter().find(|above| are_too_many(*above, 5.0, 10.0));
    let usual = padded(ORDINARY_PERCENTILE);
    let usual = if are_too_many(usual, 2.0, 2.0) { usual } else { padded(100.0).max(STRAGGLER) };
    Some(usual.min(hang.unwrap_or(usual)))
}

/// Returns a function that computes twice a percentile of the successes, plus [`SLACK`].
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn padded_percentile(times: &SparseHistogram, succeeded: u64) -> impl Fn(f64) -> Duration {
    let (dense, share) = (times.to_dense(), succeeded as f64 / times.len().max(1) as f64);
    move |percent| dense.percentile(percent * share).saturating_mul(2) + SLACK
}

#[cfg(test)]
mod tests;
