//! Metrics over time in results of format 1.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_metrics::{
    CheckCounts, CheckIndex, Fixed, Gauge, MetricKind, SeriesKey, SparseHistogram, Stats,
    StepIndex, StepStats, Tags, Values,
};
use hyperscale_model::Outcome;
use hyperscale_plan::Plan;
use hyperscale_results::SeriesPoint;
use serde::Deserialize;

use crate::ReadError;

/// Outcomes in the order in which format 1 counts them.
const OUTCOMES: [Outcome; 12] = [
    Outcome::Ok,
    Outcome::CheckFailed,
    Outcome::Http4xx,
    Outcome::Http5xx,
    Outcome::HttpOther,
    Outcome::Timeout,
    Outcome::Connect,
    Outcome::Dns,
    Outcome::Tls,
    Outcome::Reset,
    Outcome::Protocol,
    Outcome::Cancelled,
];
/// Billionths in a thousandth, in which format 1 counts custom metrics.
const PER_MILLI: i128 = 1_000_000;

/// One time window of a result.
#[derive(Deserialize)]
pub(crate) struct Point {
    at_ms: u64,
    length_ms: u64,
    vus: u32,
    busiest_core: u16,
    figures: Counted,
}

/// All that was counted in a window.
#[derive(Deserialize)]
struct Counted {
    steps: Vec<(StepIndex, Step)>,
    checks: Vec<(CheckIndex, CheckCounts)>,
    /// By index in the plan.
    metrics: Vec<(usize, Custom)>,
    iterations: u64,
    iterations_cut: u64,
    dropped: u64,
    #[serde(default)]
    dropped_late: u64,
    lag: Times,
}

#[derive(Deserialize)]
struct Step {
    outcomes: [u64; OUTCOMES.len()],
    statuses: Vec<(u16, u64)>,
    retries: u64,
    bytes_in: u64,
    bytes_out: u64,
    latency: Times,
    service_time: Times,
    first_byte: Times,
    connect: Times,
    tls: Times,
}

/// A custom metric of any kind, in thousandths.
#[derive(Deserialize)]
struct Custom {
    count: u64,
    sum_milli: i64,
    min_milli: i64,
    max_milli: i64,
    /// A value of 1 is counted as 1 µs.
    values: Times,
}

/// Buckets with their counts; then sum, minimum, and maximum in nanoseconds. Below 2,048 µs, each
/// microsecond has a bucket; above, each power of two has 1,024.
#[derive(Deserialize)]
struct Times(Vec<(u16, u64)>, u64, u64, u64);

impl Times {
    /// The value that format 1 reports for each bucket, in nanoseconds, with its count.
    fn counts(&self) -> impl Iterator<Item = (i128, u64)> {
        self.0.iter().map(|&(bucket, count)| {
            // The bucket is 2^shift µs wide, and is reported as the highest value in it.
            let shift = (bucket >> 10).saturating_sub(1);
            let highest_us = ((i128::from(bucket - (shift << 10)) + 1) << shift) - 1;
            (highest_us * 1_000, count)
        })
    }

    fn histogram(&self) -> Result<SparseHistogram, ReadError> {
        let Self(_, sum, min, max) = *self;
        histogram(self.counts(), [sum, min, max].map(i128::from))
    }
}

/// Builds a histogram from values in billionths, each with its count.
fn histogram(
    counts: impl Iterator<Item = (i128, u64)>,
    sum_min_max: [i128; 3],
) -> Result<SparseHistogram, ReadError> {
    let [sum, min, max] = sum_min_max.map(Fixed::from_billionths);
    let counts = counts.map(|(value, count)| (Fixed::from_billionths(value), count));
    SparseHistogram::from_counts(counts, sum, min, max)
        .map_err(|_invalid| ReadError::Field("series"))
}

impl Step {
    fn convert(self) -> Result<StepStats<SparseHistogram>, ReadError> {
        Ok(StepStats {
            outcomes: OUTCOMES.into_iter().zip(self.outcomes).collect::<Vec<_>>().into(),
            statuses: self.statuses,
            retries: self.retries,
            bytes_in: self.bytes_in,
            bytes_out: self.bytes_out,
            latency: self.latency.histogram()?,
            service_time: self.service_time.histogram()?,
            first_byte: self.first_byte.histogram()?,
            connect: self.connect.histogram()?,
            tls: self.tls.histogram()?,
            ..StepStats::default()
        })
    }
}

impl Custom {
    fn convert(self, kind: MetricKind, at: Duration) -> Result<Values<SparseHistogram>, ReadError> {
        let sum_min_max = [self.sum_milli, self.min_milli, self.max_milli];
        let sum_min_max = sum_min_max.map(|milli| i128::from(milli) * PER_MILLI);
        let [sum, min, max] = sum_min_max.map(Fixed::from_billionths);

        Ok(match kind {
            MetricKind::Counter => Values::Counter(sum),
            MetricKind::Gauge => Values::Gauge(Gauge::of_window(at, self.count, sum, min, max)),
            MetricKind::Rate => {
                // Each hit has added 1 to the sum, and each miss 0.
                let hits = u64::try_from(self.sum_milli / 1_000).unwrap_or(0).min(self.count);
                Values::Rate { hits, total: self.count }
            }
            MetricKind::Distribution => {
                let counts = self.values.counts().map(|(milli, count)| (milli * PER_MILLI, count));
                Values::Distribution(histogram(counts, sum_min_max)?)
            }
        })
    }
}

impl Point {
    /// Converts the metrics of one interval. Fields that format 1 lacks get their defaults, such as
    /// `strain`, which describes the limits that slowed the generator.
    pub(crate) fn convert(self, plan: &Plan) -> Result<SeriesPoint, ReadError> {
        let Self { at_ms, length_ms, vus, busiest_core, figures: counted } = self;
        let mut figures = Stats {
            checks: counted.checks,
            iterations: counted.iterations,
            iterations_cut: counted.iterations_cut,
            dropped: counted.dropped,
            dropped_late: counted.dropped_late,
            lag: counted.lag.histogram()?,
            ..Stats::default()
        };

        for (index, step) in counted.steps {
            figures.steps.push((index, step.convert()?));
        }

        // Format 1 identifies a custom metric by its index in the plan, and has no tags. The
        // current format has series with names, which must be sorted by key.
        for (index, custom) in counted.metrics {
            let metric = plan.metrics.get(index).ok_or(ReadError::Field("metrics"))?;
            let key = Arc::new(SeriesKey {
                metric: metric.name.clone(),
                tags: Tags::default(),
                unit: metric.unit.clone(),
            });
            figures.series.push((key, custom.convert(metric.kind, Duration::from_millis(at_ms))?));
        }
        figures.series.sort_by(|(one, _), (other, _)| one.cmp(other));

        Ok(SeriesPoint {
            at_ms,
            length_ms,
            vus,
            busiest_core,
            stats: figures,
            strain: Default::default(),
        })
    }
}
