//! Prometheus remote write, version 1: <https://prometheus.io/docs/specs/prw/remote_write_spec/>.
//!
//! Native histograms are an extension, for which a receiver may refuse a whole request. They have one of their own.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::figures::{Batch, Counts, Run, StepFigures, Tags, exponential};
use crate::names::{Alphabet, Distinct, dimensions, words};
use crate::protobuf::{Message, zigzag};
use crate::send::Way;
use crate::{Format, Registered};

pub(crate) const OUTPUT: Registered = Registered {
    name: "prometheus",
    open: |place| {
        let mut url = Way::url(place)?;
        if url.path() == "/" {
            url.set_path("/api/v1/write");
        }
        Ok((Box::new(Prometheus::new()), Way::http(url, &HEADERS)?))
    },
};

pub(crate) const HEADERS: [(&str, &str); 3] = [
    ("content-type", "application/x-protobuf"),
    ("content-encoding", "snappy"),
    ("x-prometheus-remote-write-version", "0.1.0"),
];

/// Labels of a series, sorted, with its name among them.
type Labels = BTreeMap<String, String>;

/// The sample that ends a series.
pub(crate) const STALE: f64 = f64::from_bits(0x7ff0_0000_0000_0002);
const QUANTILES: [(&str, f64); 4] = [("0.5", 50.0), ("0.95", 95.0), ("0.99", 99.0), ("1", 100.0)];

/// Counters only grow: what was counted so far. Each begins at zero a second before, so that `rate` and `increase` see
/// all of it.
struct Prometheus {
    counters: BTreeMap<Labels, Counter>,
    gauges: BTreeMap<Labels, Gauge>,
    latencies: BTreeMap<Labels, Latencies>,
    metric_names: Distinct,
    /// The time of the last samples: older ones would be refused.
    told_at: u64,
}

/// How long the value of a gauge holds.
#[derive(Clone, Copy, PartialEq)]
enum Holds {
    /// The series ends with the first second that has no value, and with the test.
    Second,
    /// It is sent again each second, and can be queried after the test, as counters can.
    Always,
}

struct Gauge {
    /// Absent once the series has ended.
    value: Option<f64>,
    /// The end of the second that it is of.
    at: u64,
    holds: Holds,
    is_told: bool,
}

#[derive(Default)]
struct Counter {
    count: f64,
    is_told: bool,
}

#[derive(Default)]
struct Latencies {
    is_told: bool,
    all: Counts,
}

pub(crate) fn series(labels: &Labels) -> Message {
    let mut series = Message::default();
    for (name, value) in labels {
        let mut label = Message::default();
        label.bytes(1, name.as_bytes());
        label.bytes(2, value.as_bytes());
        series.bytes(1, &label.0);
    }
    series
}

/// Samples of a series: values with their times.
pub(crate) fn samples(labels: &Labels, values: impl IntoIterator<Item = (f64, u64)>) -> Vec<u8> {
    let mut series = series(labels);
    for (value, at) in values {
        let mut sample = Message::default();
        sample.double(1, value);
        sample.number(2, at);
        series.bytes(2, &sample.0);
    }
    series.0
}

/// When a series that is new has its zero.
const fn before(at: u64) -> u64 {
    at.saturating_sub(1_000)
}

impl Counter {
    fn encode(&mut self, labels: &Labels, at: u64) -> Vec<u8> {
        let begin = (!std::mem::replace(&mut self.is_told, true)).then_some((0.0, before(at)));
        samples(labels, begin.into_iter().chain([(self.count, at)]))
    }
}

impl Latencies {
    fn encode(&mut self, labels: &Labels, at: u64) -> Vec<u8> {
        let mut series = series(labels);
        if !std::mem::replace(&mut self.is_told, true) {
            series.bytes(4, &Self::default().histogram(before(at)).0);
        }
        series.bytes(4, &self.histogram(at).0);
        series.0
    }

    fn histogram(&self, at: u64) -> Message {
        let mut histogram = Message::default();
        histogram.number(1, self.all.latency.values().sum());
        histogram.double(3, self.all.seconds);
        histogram.signed(4, 3); // Buckets grow by the eighth root of two.
        histogram.double(5, 1e-9);
        histogram.number(6, 0);
        let (first, counts) = exponential(&self.all.latency);
        // Here a bucket is named by its upper edge.
        let counts = (first..).zip(counts).map(|(index, count)| (i64::from(index) + 1, count));
        buckets(&mut histogram, 11, counts.filter(|(_, count)| *count > 0));
        histogram.number(15, at);
        histogram
    }
}

/// Writes the buckets of a native histogram, by ascending index: their spans to a field, their counts to the next.
pub(crate) fn buckets(
    histogram: &mut Message,
    field: u64,
    counts: impl Iterator<Item = (i64, u64)>,
) {
    // Spans of buckets that follow each other; each with its distance from the one before.
    let (mut spans, mut deltas) = (Vec::<(i64, u64)>::new(), Message::default());
    let (mut next, mut last) = (None, 0);
    for (index, count) in counts {
        match (next, spans.last_mut()) {
            (Some(next), Some((_, length))) if next == index => *length += 1,
            (next, _) => spans.push((index - next.unwrap_or(0), 1)),
        }
        next = Some(index + 1);
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        deltas.varint(zigzag(count - last));
        last = count;
    }
    for (offset, length) in spans {
        let mut span = Message::default();
        span.signed(1, offset);
        span.number(2, length);
        histogram.bytes(field, &span.0);
    }
    histogram.bytes(field + 1, &deltas.0);
}

/// A name as labels have it. None begins with a digit, and `__` is reserved.
fn plain(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let name: String = name.chars().map(|c| if is_plain(c) { c } else { '_' }).collect();
    let is_wrong = name.starts_with("__") || name.starts_with(|c: char| c.is_ascii_digit());
    if is_wrong { format!("label_{name}") } else { name }
}

fn labels(name: &str, run: &Run, own: &[(&str, &str)], tags: &Tags) -> Labels {
    let own = [&[("__name__", name), ("test", &run.test), ("run", &run.job)], own].concat();
    let all = dimensions(Alphabet::exact(plain), &[], &own, (&run.labels, tags));
    all.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

/// A request with these series; nothing if there are none.
pub(crate) fn request(series: impl Iterator<Item = Vec<u8>>) -> Vec<u8> {
    let mut request = Message::default();
    series.for_each(|series| request.bytes(1, &series));
    if request.0.is_empty() {
        return Vec::new();
    }
    snap::raw::Encoder::new().compress_vec(&request.0).unwrap_or_else(|error| {
        tracing::error!(%error, "cannot compress metrics");
        Vec::new()
    })
}

impl Prometheus {
    fn new() -> Self {
        Self {
            counters: BTreeMap::new(),
            gauges: BTreeMap::new(),
            latencies: BTreeMap::new(),
            metric_names: Distinct::new(Alphabet::exact(|name| words(name, "_")), &[], []),
            told_at: 0,
        }
    }

    fn count(&mut self, labels: Labels, more: f64) {
        self.counters.entry(labels).or_default().count += more;
    }

    /// Late figures of an earlier second do not replace those of a later one.
    fn set(&mut self, labels: Labels, value: f64, at: u64, holds: Holds) {
        if self.gauges.get(&labels).is_none_or(|known| known.at <= at) {
            self.gauges.insert(labels, Gauge { value: Some(value), at, holds, is_told: false });
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "counts")]
    fn step(&mut self, batch: &Batch, figures: &StepFigures) {
        let StepFigures { step, datacenter, tags, whole, more } = figures;
        let labels = |name, others: &[(&str, &str)]| {
            let own = [&[("step", &**step), ("datacenter", &**datacenter)], others].concat();
            labels(name, &batch.run, &own, tags)
        };
        self.count(labels("hyperscale_requests_total", &[]), more.requests as f64);
        for (outcome, failed) in &more.failed {
            let labels = labels("hyperscale_failed_requests_total", &[("outcome", outcome)]);
            self.count(labels, *failed as f64);
        }
        for (check, counts) in &more.checks {
            for (result, count) in [("passed", counts.passed), ("failed", counts.failed)] {
                let own = [("check", check.as_str()), ("result", result)];
                self.count(labels("hyperscale_checks_total", &own), count as f64);
            }
        }
        let ended = more.latency.values().sum::<u64>();
        self.count(labels("hyperscale_latency_seconds_count", &[]), ended as f64);
        self.count(labels("hyperscale_latency_seconds_sum", &[]), more.seconds);
        let run =
            &mut self.latencies.entry(labels("hyperscale_latency_seconds", &[])).or_default().all;
        run.add(more);
        let of_run = QUANTILES.map(|(_, percent)| run.percentile(percent));
        for ((quantile, percent), of_run) in QUANTILES.into_iter().zip(of_run) {
            let own = [("quantile", quantile)];
            if let Some(ms) = whole.percentile(percent) {
                let labels = labels("hyperscale_latency_quantile_seconds", &own);
                self.set(labels, ms / 1e3, batch.at, Holds::Second);
            }
            if let Some(ms) = of_run {
                let labels = labels("hyperscale_run_latency_quantile_seconds", &own);
                self.set(labels, ms / 1e3, self.told_at, Holds::Always);
            }
        }
    }

    /// The samples of gauges. Those of a second before `newest` end.
    fn gauges(&mut self, newest: u64) -> Vec<Vec<u8>> {
        let at = self.told_at;
        let told = self.gauges.iter_mut().filter_map(|(labels, gauge)| {
            let is_told = std::mem::replace(&mut gauge.is_told, true);
            let value = match gauge.holds {
                Holds::Second if is_told => {
                    gauge.value.take_if(|_| gauge.at < newest).map(|_| STALE)
                }
                Holds::Second | Holds::Always => gauge.value,
            };
            Some(samples(labels, [(value?, at)]))
        });
        told.collect()
    }
}

impl Format for Prometheus {
    #[expect(clippy::cast_precision_loss, reason = "counts")]
    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        let run = &batch.run;
        let at = batch.at.max(self.told_at + 1);
        self.told_at = at;
        batch.steps.iter().for_each(|figures| self.step(batch, figures));
        for place in &batch.places {
            let labels =
                |name| labels(name, run, &[("datacenter", &place.datacenter)], &Tags::new());
            self.count(labels("hyperscale_iterations_total"), place.iterations as f64);
            for (name, value) in [
                ("hyperscale_vus", f64::from(place.vus)),
                ("hyperscale_busy_ratio", place.busy_share),
                ("hyperscale_lag_seconds", place.lag_ms / 1e3),
            ] {
                self.set(labels(name), value, batch.at, Holds::Second);
            }
        }
        for metric in &batch.metrics {
            let name = self.metric_names.of(&metric.name);
            for statistic in &metric.statistics {
                let name = format!("hyperscale_metric_{name}_{}", statistic.name);
                let labels = labels(&name, run, &[], &metric.tags);
                let holds = if statistic.name == "last" { Holds::Always } else { Holds::Second };
                match statistic.more {
                    Some(more) => self.count(labels, more),
                    None => self.set(labels, statistic.value, batch.at, holds),
                }
            }
        }
        let gauges = self.gauges(batch.at);
        let counters = self.counters.iter_mut().map(|(labels, counter)| counter.encode(labels, at));
        let histograms = self.latencies.iter_mut().map(|(labels, all)| all.encode(labels, at));
        vec![request(counters.chain(gauges)), request(histograms)]
    }

    fn end(&mut self, _summary: &Value) -> Vec<Vec<u8>> {
        self.told_at += 1_000;
        self.gauges.retain(|_, gauge| gauge.holds == Holds::Second);
        vec![request(self.gauges(u64::MAX).into_iter()), Vec::new()]
    }

    fn extension(&self) -> Option<&'static str> {
        Some("native histograms refused; percentiles are in hyperscale_latency_quantile_seconds")
    }
}
