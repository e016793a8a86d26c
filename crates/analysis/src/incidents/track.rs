//! The requests of one step over time, counted as failed, slow, or normal.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{Histogram, SparseHistogram, StepIndex, StepStats};
use hyperscale_model::Outcome;
use hyperscale_results::{JobResult, Objection, SeriesPoint, Summary, millis};

use super::segments::{Level, Observation, Tally, normal_level};

/// A latency is high if it is above the normal one by this factor, and by this time.
const LATENCY_FACTOR: f64 = 1.5;
const LATENCY_MARGIN: Duration = Duration::from_millis(10);
/// A request is slow if its latency is high compared with this percentile of the normal ones.
const USUAL_PERCENTILE: f64 = 90.0;
/// The normal latency is found from at most this many slices of time, and at least three.
const SLICES_MAX: u64 = 60;

/// A way in which a request can be bad.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Measure {
    /// It failed, or was overdue when the test ended.
    Failures,
    /// It succeeded, but slowly.
    Slowness,
}

impl Measure {
    pub(super) const ALL: [Self; 2] = [Self::Failures, Self::Slowness];
}

/// A step, or a named part of a step.
pub(super) struct Track<'a> {
    pub(super) name: String,
    pub(super) step: StepIndex,
    pub(super) part: Option<&'a str>,
    pub(super) samples: Vec<Sample<'a>>,
}

/// The requests of a track that were due in one point of the series.
pub(super) struct Sample<'a> {
    pub(super) point: &'a SeriesPoint,
    pub(super) stats: &'a StepStats<SparseHistogram>,
    /// The latencies of the successful requests; empty if they were not recorded separately, or are
    /// not those of the application.
    pub(super) successes: SparseHistogram,
    slow: u64,
}

impl<'a> Sample<'a> {
    fn new(point: &'a SeriesPoint, stats: &'a StepStats<SparseHistogram>) -> Self {
        let mut successes = stats.latency.clone();
        for others in stats
            .failed_latency
            .as_deref()
            .into_iter()
            .chain(stats.overdue.iter().map(|(_, ages)| ages))
        {
            successes.subtract(others);
        }
        if successes.len() > stats.outcomes[Outcome::Ok] {
            successes = SparseHistogram::default();
        }
        Self { point, stats, successes, slow: 0 }
    }

    pub(super) fn tally(&self, measure: Measure) -> Tally {
        match measure {
            Measure::Failures => {
                let unanswered = self.stats.unanswered();
                let outcomes = &self.stats.outcomes;
                Tally { bad: outcomes.failed() + unanswered, total: outcomes.ended() + unanswered }
            }
            Measure::Slowness => Tally { bad: self.slow, total: self.successes.len() },
        }
    }

    /// The longest latency of the requests that a measure counts.
    pub(super) fn longest_ms(&self, measure: Measure) -> u64 {
        let latency =
            if measure == Measure::Slowness { &self.successes } else { &self.stats.latency };
        let (_, _, longest) = latency.sum_min_max();
        if latency.is_empty() { 0 } else { millis(longest.duration()) }
    }
}

impl<'a> Track<'a> {
    pub(super) fn all(result: &JobResult, series: &'a [SeriesPoint]) -> Vec<Self> {
        let application_end_ms = application_end_ms(&result.summary);
        let mut by_step = BTreeMap::<_, Vec<Sample<'a>>>::new();
        for point in series {
            for (step, part, stats) in point.stats.steps_and_parts() {
                let mut sample = Sample::new(point, stats);
                if point.at_ms >= application_end_ms {
                    sample.successes = SparseHistogram::default();
                }
                if sample.tally(Measure::Failures).total > 0 {
                    by_step.entry((step, part)).or_default().push(sample);
                }
            }
        }

        let tracks = by_step.into_iter().map(|((step, part), mut samples)| {
            if let Some(usual) = usual_latency(&samples) {
                let slow_from = high_from(usual).into();
                for sample in &mut samples {
                    sample.slow = sample.successes.above(slow_from).len();
                }
            }
            Self { name: result.plan.names().step_or_part(step, part), step, part, samples }
        });
        tracks.collect()
    }

    pub(super) fn observations(&self, measure: Measure) -> Vec<Observation> {
        let all = self.samples.iter().map(|sample| Observation {
            time_ms: sample.point.at_ms..sample.point.end_ms(),
            tally: sample.tally(measure),
        });
        all.filter(|observation| observation.tally.total > 0).collect()
    }

    /// The samples whose points overlap a time.
    pub(super) fn samples_during(&self, time_ms: Range<u64>) -> &[Sample<'a>] {
        let start = self.samples.partition_point(|sample| sample.point.end_ms() <= time_ms.start);
        let end = self.samples.partition_point(|sample| sample.point.at_ms < time_ms.end);
        &self.samples[start..end.max(start)]
    }
}

/// The job time from which the target has redirected the load to another page. That page is usually
/// fast, and would make the application before it look like a slow start.
fn application_end_ms(summary: &Summary) -> u64 {
    let redirected = summary.objections.iter().find_map(|objection| match objection {
        Objection::Redirected { since_ms } => Some(summary.load_started_ms + since_ms),
        _ => None,
    });
    redirected.unwrap_or(u64::MAX)
}

/// Merges samples. The `latency` of the result covers only the successful requests.
pub(super) fn merge_samples<'a>(
    samples: impl IntoIterator<Item = &'a Sample<'a>>,
) -> StepStats<Histogram> {
    let mut merged = StepStats::<Histogram>::default();
    let mut successes = Histogram::new();
    for sample in samples {
        merged.merge(sample.stats);
        successes.merge(&sample.successes);
    }
    StepStats { latency: successes, ..merged }
}

fn high_from(normal: Duration) -> Duration {
    normal.mul_f64(LATENCY_FACTOR).max(normal + LATENCY_MARGIN)
}

/// The first of the p95 and the median that is high in the second set of latencies.
pub(super) fn latency_percentile(normal: &Histogram, high: &Histogram) -> Option<u8> {
    [95, 50].into_iter().find(|&percent: &u8| {
        high.percentile(percent.into()) > high_from(normal.percentile(percent.into()))
    })
}

/// The latency within which a healthy target answers most requests; `None` if there are too few.
fn usual_latency(samples: &[Sample<'_>]) -> Option<Duration> {
    let span_ms = samples.last()?.point.end_ms() - samples.first()?.point.at_ms;
    let requests: u64 = samples.iter().map(|sample| sample.successes.len()).sum();
    let requests_min = (requests / 20).clamp(3, 20);

    let mut levels = Vec::new();
    let mut slice = Histogram::new();
    let mut start_ms = samples.first()?.point.at_ms;
    for sample in samples {
        slice.merge(&sample.successes);
        let end_ms = sample.point.end_ms();
        if slice.len() >= requests_min && end_ms - start_ms >= (span_ms / SLICES_MAX).max(1_000) {
            let value = slice.percentile(USUAL_PERCENTILE).as_secs_f64();
            levels.push(Level { time_ms: start_ms..end_ms, value });
            slice = Histogram::new();
            start_ms = end_ms;
        }
    }
    normal_level(&levels).filter(|_| levels.len() >= 3).map(Duration::from_secs_f64)
}
