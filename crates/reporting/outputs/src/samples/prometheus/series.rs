//! k6's series for Prometheus remote write: totals since the start, named `k6_METRIC_SUFFIX`.
//!
//! A distribution, which k6 calls a trend, becomes either one native histogram or one series for
//! each configured statistic.

use std::collections::BTreeMap;

use hyperscale_metrics::{
    Aggregate, Fixed, Histogram, MetricKind, SampleBatch, SampleMetric, SampleUnit,
};

use crate::destinations::prometheus::remote_write::{
    Buckets, Labels, NativeHistogram, STALE, TimeSeries, encode_request,
};
use crate::live::counts::EXPONENTIAL_BUCKETS_PER_OCTAVE;
use crate::samples::encoder::{Encoder, group_by_size};
use crate::samples::error::SettingsError;
use crate::samples::prometheus::Settings;
use crate::samples::totals::{Total, Totals};

/// Values up to this size count as zero in native histograms: 2⁻¹²⁸, as in Prometheus's clients.
const ZERO_MAX: f64 = 2.938_735_877_055_719e-39;

pub(in crate::samples) struct Prometheus {
    trend_format: TrendFormat,
    marks_stale: bool,
    static_labels: Labels,
    totals: Totals<Trend>,
}

enum TrendFormat {
    NativeHistogram,
    /// The statistics by the suffix of their series.
    Statistics(BTreeMap<String, Statistic>),
}

impl Prometheus {
    pub(in crate::samples) fn new(settings: &Settings) -> Result<Self, SettingsError> {
        let statistics = parse_statistics(&settings.statistics)?;
        let trend_format = if settings.is_native {
            TrendFormat::NativeHistogram
        } else {
            TrendFormat::Statistics(statistics)
        };

        Ok(Self {
            trend_format,
            marks_stale: settings.marks_stale,
            static_labels: settings.static_labels.clone(),
            totals: Totals::new(),
        })
    }
}

impl Encoder for Prometheus {
    fn add(&mut self, batch: &SampleBatch) -> u64 {
        self.totals.add(batch, |trend, metric, value| match self.trend_format {
            TrendFormat::NativeHistogram => trend.add_native(in_base_unit(metric, value)),
            TrendFormat::Statistics(_) => trend.values.record_value(Fixed::new(value)),
        })
    }

    /// Encodes the series that have changed, each with the time of its latest sample.
    fn take(&mut self, _: u64) -> Vec<Vec<u8>> {
        let mut changed = Vec::new();

        for (metric, tags, total) in self.totals.iter_mut() {
            if !total.has_changed {
                continue;
            }
            total.has_changed = false;
            // Prometheus refuses a second value for a timestamp.
            total.sent_ms = (total.last_ns / 1_000_000).max(total.sent_ms + 1);

            for (suffix, value) in values_by_suffix(&self.trend_format, metric, total) {
                let series = new_series(metric, suffix, tags, &self.static_labels);
                changed.push(match value {
                    SeriesValue::Number(number) => series.with_sample(number, total.sent_ms),
                    SeriesValue::Histogram => {
                        series.with_histogram(&native_histogram(metric, total), total.sent_ms)
                    }
                });
            }
        }
        encode_requests(changed)
    }

    fn end(&mut self, now_ns: u64) -> Vec<Vec<u8>> {
        if !self.marks_stale {
            return Vec::new();
        }

        let mut markers = Vec::new();
        for (metric, tags, total) in self.totals.iter_mut() {
            let at_ms = (now_ns / 1_000_000).max(total.sent_ms) + 1;
            for (suffix, _) in values_by_suffix(&self.trend_format, metric, total) {
                let series = new_series(metric, suffix, tags, &self.static_labels);
                markers.push(series.with_sample(STALE, at_ms));
            }
        }
        encode_requests(markers)
    }
}

#[derive(Clone, Copy)]
pub(super) enum Statistic {
    Count,
    Sum,
    Min,
    Max,
    Mean,
    Percentile(f64),
}

impl Statistic {
    #[expect(clippy::cast_precision_loss, reason = "counts")]
    fn compute(self, total: &Total<Trend>) -> f64 {
        match self {
            Self::Count => total.count as f64,
            Self::Sum => total.sum,
            Self::Min => total.min,
            Self::Max => total.max,
            Self::Mean => total.sum / total.count as f64,
            Self::Percentile(percent) => {
                total.distribution.values.interpolated(percent).unwrap_or(f64::NAN)
            }
        }
    }
}

/// Returns the statistics by the suffix of their series, such as `p999` for `p(99.9)`.
pub(super) fn parse_statistics(
    names: &[String],
) -> Result<BTreeMap<String, Statistic>, SettingsError> {
    let mut statistics = BTreeMap::new();
    for name in names {
        let statistic = match Aggregate::of_trend_stat(name) {
            None if name == "sum" => Statistic::Sum,
            Some(Aggregate::Count) => Statistic::Count,
            Some(Aggregate::Min) => Statistic::Min,
            Some(Aggregate::Max) => Statistic::Max,
            Some(Aggregate::Mean) => Statistic::Mean,
            Some(Aggregate::Percentile(percent)) => Statistic::Percentile(percent),
            _ => return Err(SettingsError::UnknownStatistic(name.clone())),
        };
        statistics.insert(name.replace(['(', ')', '.'], ""), statistic);
    }
    Ok(statistics)
}

/// The values of a trend. Statistics use only `values`, and a native histogram only the buckets.
#[derive(Default)]
struct Trend {
    values: Histogram,
    positive: Buckets,
    negative: Buckets,
}

impl Trend {
    fn add_native(&mut self, value: f64) {
        if value.abs() > ZERO_MAX {
            #[expect(clippy::cast_possible_truncation, reason = "exponents are small")]
            let index = (value.abs().log2() * EXPONENTIAL_BUCKETS_PER_OCTAVE).ceil() as i64;
            let buckets = if value > 0.0 { &mut self.positive } else { &mut self.negative };
            *buckets.entry(index).or_default() += 1;
        }
    }
}

/// Prometheus has times in seconds.
fn in_base_unit(metric: &SampleMetric, value: f64) -> f64 {
    if metric.unit == SampleUnit::Milliseconds { value / 1e3 } else { value }
}

enum SeriesValue {
    Number(f64),
    Histogram,
}

/// Returns the series that k6 sends for a total. An empty suffix means the plain metric name.
#[expect(clippy::cast_precision_loss, reason = "counts")]
fn values_by_suffix<'a>(
    trend_format: &'a TrendFormat,
    metric: &SampleMetric,
    total: &Total<Trend>,
) -> Vec<(&'a str, SeriesValue)> {
    match metric.kind {
        MetricKind::Counter => vec![("total", SeriesValue::Number(total.sum))],
        MetricKind::Gauge => vec![("", SeriesValue::Number(total.last_value))],
        MetricKind::Rate => {
            vec![("rate", SeriesValue::Number(total.non_zero as f64 / total.count as f64))]
        }
        MetricKind::Distribution => trend_values_by_suffix(trend_format, metric, total),
    }
}

fn trend_values_by_suffix<'a>(
    trend_format: &'a TrendFormat,
    metric: &SampleMetric,
    total: &Total<Trend>,
) -> Vec<(&'a str, SeriesValue)> {
    let TrendFormat::Statistics(statistics) = trend_format else {
        let unit = match metric.unit {
            SampleUnit::None => "",
            SampleUnit::Milliseconds => "seconds",
            SampleUnit::Bytes => "bytes",
        };
        return vec![(unit, SeriesValue::Histogram)];
    };

    let mut values = Vec::new();
    for (suffix, statistic) in statistics {
        // k6 divides even the count of a time metric by 1,000, and its dashboards rely on that.
        let value = in_base_unit(metric, statistic.compute(total));
        values.push((suffix.as_str(), SeriesValue::Number(value)));
    }
    values
}

fn new_series(
    metric: &SampleMetric,
    suffix: &str,
    tags: &Labels,
    static_labels: &Labels,
) -> TimeSeries {
    let mut labels = tags.clone();
    for (name, value) in static_labels {
        labels.entry(name.clone()).or_insert_with(|| value.clone());
    }

    let separator = if suffix.is_empty() { "" } else { "_" };
    let name = format!("k6_{}{separator}{suffix}", metric.name);
    if let Some(displaced_tag) = labels.insert("__name__".to_owned(), name) {
        labels.insert("tag___name__".to_owned(), displaced_tag);
    }
    TimeSeries::new(&labels)
}

fn native_histogram<'a>(metric: &SampleMetric, total: &'a Total<Trend>) -> NativeHistogram<'a> {
    let Trend { positive, negative, .. } = &total.distribution;
    let in_buckets: u64 = positive.values().chain(negative.values()).sum();

    NativeHistogram {
        count: total.count,
        sum: in_base_unit(metric, total.sum),
        zero_threshold: ZERO_MAX,
        zero_count: total.count - in_buckets,
        negative: Some(negative),
        positive,
    }
}

fn encode_requests(all_series: Vec<TimeSeries>) -> Vec<Vec<u8>> {
    let groups = group_by_size(all_series, |series| series.as_bytes().len());
    groups.into_iter().map(|group| encode_request(&group)).collect()
}
