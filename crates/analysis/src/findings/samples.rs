//! The requests of each step over time, which all findings are computed from.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{Histogram, SparseHistogram, StepStats};
use hyperscale_model::Outcome;
use hyperscale_results::{PeriodStats, SeriesPoint};

use super::rises::Subject;
use crate::period::known_success_latency;

/// The requests of a subject in one point of a series.
#[derive(Clone, Copy)]
pub(super) struct Sample<'a> {
    pub(super) point: &'a SeriesPoint,
    pub(super) stats: &'a StepStats<SparseHistogram>,
    /// Whether the samples just before this one were removed, because they belong to another event.
    pub(super) follows_gap: bool,
}

impl Sample<'_> {
    pub(super) fn successes(&self) -> u64 {
        self.stats.outcomes[Outcome::Ok]
    }

    /// The number of requests that failed, or were overdue when the test ended.
    pub(super) fn failures(&self) -> u64 {
        self.stats.outcomes.failed() + self.stats.unanswered()
    }

    /// The lowest latency, whatever the outcome.
    pub(super) fn fastest(&self) -> Duration {
        let (_, min, _) = self.stats.latency.sum_min_max();
        if self.stats.latency.is_empty() { Duration::ZERO } else { min.duration() }
    }

    /// The highest latency, whatever the outcome.
    pub(super) fn slowest(&self) -> Duration {
        let (_, _, max) = self.stats.latency.sum_min_max();
        if self.stats.latency.is_empty() { Duration::ZERO } else { max.duration() }
    }
}

pub(super) fn samples_by_step<'a>(
    series: impl IntoIterator<Item = &'a SeriesPoint>,
) -> BTreeMap<Subject, Vec<Sample<'a>>> {
    let mut steps = BTreeMap::<_, Vec<Sample<'_>>>::new();
    for point in series {
        for (index, part, stats) in point.stats.steps_and_parts() {
            let sample = Sample { point, stats, follows_gap: false };
            steps.entry((index, part)).or_default().push(sample);
        }
    }

    steps
        .into_iter()
        .map(|((index, part), samples)| (Subject::Step(index, part.map(str::to_owned)), samples))
        .collect()
}

/// The merged requests of a subject that were due in a time.
pub(super) fn requests_during(
    series: &[SeriesPoint],
    subject: &Subject,
    time_ms: &Range<u64>,
) -> StepStats<Histogram> {
    let points = PeriodStats::between(series, time_ms.start, time_ms.end);
    match subject {
        Subject::All => with_total_samples(points, |samples| merge_samples(samples)),
        Subject::Step(..) => {
            merge_samples(samples_by_step(points).get(subject).into_iter().flatten())
        }
    }
}

/// Calls `analyze` with samples that each contain the requests of all steps.
pub(super) fn with_total_samples<T>(
    series: &[SeriesPoint],
    analyze: impl FnOnce(&[Sample<'_>]) -> T,
) -> T {
    let mut totals = Vec::with_capacity(series.len());
    for point in series {
        let mut total = StepStats::<SparseHistogram>::default();
        for (_, step) in &point.stats.steps {
            total.merge(step);
        }
        totals.push(total);
    }

    let samples: Vec<_> = series
        .iter()
        .zip(&totals)
        .map(|(point, stats)| Sample { point, stats, follows_gap: false })
        .collect();
    analyze(&samples)
}

/// Merges samples. The `latency` of the result covers only the successful requests, and is empty if
/// their latencies are unknown.
pub(super) fn merge_samples<'a>(
    samples: impl IntoIterator<Item = &'a Sample<'a>>,
) -> StepStats<Histogram> {
    let mut merged = StepStats::<Histogram>::default();
    for sample in samples {
        merged.merge(sample.stats);
    }

    merged.latency = known_success_latency(&merged);
    merged
}
