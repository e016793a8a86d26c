//! Prometheus remote write, version 1: <https://prometheus.io/docs/specs/prw/remote_write_spec/>.
//!
//! Native histograms are an extension for which a receiver may reject a whole request, so they are
//! sent in a separate one.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::delivery::send::Transport;
use crate::live::batch::{Batch, Counts, Run, StepStats, exponential};
use crate::live::custom::Tags;
use crate::live::names::{Alphabet, Distinct, dimensions, words};
use crate::{Format, OutputKind};
use hyperscale_metrics::protobuf::{Message, zigzag};

pub(crate) const OUTPUT: OutputKind = OutputKind {
    name: "prometheus",
    open: |destination| {
        let mut url = Transport::url(destination)?;
        if url.path() == "/" {
            url.set_path("/api/v1/write");
        }
        Ok((Box::new(Prometheus::new()), Transport::http(url, &HEADERS)?))
    },
};

pub(crate) const HEADERS: [(&str, &str); 3] = [
    ("content-type", "application/x-protobuf"),
    ("content-encoding", "snappy"),
    ("x-prometheus-remote-write-version", "0.1.0"),
];

/// Labels of a series, sorted, with its name among them.
type Labels = BTreeMap<String, String>;

/// Prometheus's staleness marker, which ends a series.
pub(crate) const STALE: f64 = f64::from_bits(0x7ff0_0000_0000_0002);
const QUANTILES: [(&str, f64); 4] = [("0.5", 50.0), ("0.95", 95.0), ("0.99", 99.0), ("1", 100.0)];

/// Holds the cumulative totals. Each counter starts with a zero one second earlier, so that `rate`
/// and `increase` include its first value.
struct Prometheus {
    counters: BTreeMap<Labels, Counter>,
    gauges: BTreeMap<Labels, Gauge>,
    latencies: BTreeMap<Labels, Latencies>,
    metric_names: Distinct,
    /// Timestamp of the last samples; older ones would be rejected.
    last_sent_at: u64,
}

/// How long the value of a gauge stays valid.
#[derive(Clone, Copy, PartialEq)]
enum GaugeLifetime {
    /// The series ends with the first second that has no value, and with the test.
    Second,
    /// It is sent again each second, and can be queried after the test, as counters can.
    Always,
}

struct Gauge {
    /// Absent once the series has ended.
    value: Option<f64>,
    /// End of the second that the value belongs to.
    at: u64,
    lifetime: GaugeLifetime,
    is_sent: bool,
}

#[derive(Default)]
struct Counter {
    count: f64,
    is_sent: bool,
}

#[derive(Default)]
struct Latencies {
    is_sent: bool,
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

/// Timestamp of the initial zero of a new series.
const fn before(at: u64) -> u64 {
    at.saturating_sub(1_000)
}

impl Counter {
    fn encode(&mut self, labels: &Labels, at: u64) -> Vec<u8> {
        let begin = (!std::mem::replace(&mut self.is_sent, true)).then_some((0.0, before(at)));
        samples(labels, begin.into_iter().chain([(self.count, at)]))
    }
}

impl Latencies {
    fn encode(&mut self, labels: &Labels, at: u64) -> Vec<u8> {
        let mut series = series(labels);
        if !std::mem::replace(&mut self.is_sent, true) {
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
        // Prometheus indexes a bucket by its upper edge.
        let counts = (first..).zip(counts).map(|(index, count)| (i64::from(index) + 1, count));
        buckets(&mut histogram, 11, counts.filter(|(_, count)| *count > 0));
        histogram.number(15, at);
        histogram
    }
}

/// Writes the buckets of a native histogram, by ascending index: their spans to a field, their
/// counts to the next.
pub(crate) fn buckets(
    histogram: &mut Message,
    field: u64,
    counts: impl Iterator<Item = (i64, u64)>,
) {
    // Spans of consecutive buckets, each with its offset from the previous span.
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

/// Sanitizes a label name. It must not start with a digit, and `__` is reserved.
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
            last_sent_at: 0,
        }
    }

    fn count(&mut self, labels: Labels, more: f64) {
        self.counters.entry(labels).or_default().count += more;
    }

    /// Late data of an earlier second does not replace that of a later one.
    fn set(&mut self, labels: Labels, value: f64, at: u64, lifetime: GaugeLifetime) {
        if self.gauges.get(&labels).is_none_or(|known| known.at <= at) {
            self.gauges.insert(labels, Gauge { value: Some(value), at, lifetime, is_sent: false });
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "counts")]
    fn step(&mut self, batch: &Batch, stats: &StepStats) {
        let StepStats { step, datacenter, tags, whole, more } = stats;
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
                self.set(labels, ms / 1e3, batch.at, GaugeLifetime::Second);
            }
            if let Some(ms) = of_run {
                let labels = labels("hyperscale_run_latency_quantile_seconds", &own);
                self.set(labels, ms / 1e3, self.last_sent_at, GaugeLifetime::Always);
            }
        }
    }

    /// Encodes the gauges. Those from before `newest` are marked stale.
    fn gauges(&mut self, newest: u64) -> Vec<Vec<u8>> {
        let at = self.last_sent_at;
        let encoded = self.gauges.iter_mut().filter_map(|(labels, gauge)| {
            let is_sent = std::mem::replace(&mut gauge.is_sent, true);
            let value = match gauge.lifetime {
                GaugeLifetime::Second if is_sent => {
                    gauge.value.take_if(|_| gauge.at < newest).map(|_| STALE)
                }
                GaugeLifetime::Second | GaugeLifetime::Always => gauge.value,
            };
            Some(samples(labels, [(value?, at)]))
        });
        encoded.collect()
    }
}

impl Format for Prometheus {
    #[expect(clippy::cast_precision_loss, reason = "counts")]
    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        let run = &batch.run;
        let at = batch.at.max(self.last_sent_at + 1);
        self.last_sent_at = at;
        batch.steps.iter().for_each(|stats| self.step(batch, stats));
        for load in &batch.loads {
            let labels =
                |name| labels(name, run, &[("datacenter", &load.datacenter)], &Tags::new());
            self.count(labels("hyperscale_iterations_total"), load.iterations as f64);
            for (name, value) in [
                ("hyperscale_vus", f64::from(load.vus)),
                ("hyperscale_busy_ratio", load.busy_share),
                ("hyperscale_lag_seconds", load.lag_ms / 1e3),
            ] {
                self.set(labels(name), value, batch.at, GaugeLifetime::Second);
            }
        }
        for metric in &batch.metrics {
            let name = self.metric_names.of(&metric.name);
            for statistic in &metric.statistics {
                let name = format!("hyperscale_metric_{name}_{}", statistic.name);
                let labels = labels(&name, run, &[], &metric.tags);
                let lifetime = if statistic.name == "last" {
                    GaugeLifetime::Always
                } else {
                    GaugeLifetime::Second
                };
                match statistic.more {
                    Some(more) => self.count(labels, more),
                    None => self.set(labels, statistic.value, batch.at, lifetime),
                }
            }
        }
        let gauges = self.gauges(batch.at);
        let counters = self.counters.iter_mut().map(|(labels, counter)| counter.encode(labels, at));
        let histograms = self.latencies.iter_mut().map(|(labels, all)| all.encode(labels, at));
        vec![request(counters.chain(gauges)), request(histograms)]
    }

    fn end(&mut self, _summary: &Value) -> Vec<Vec<u8>> {
        self.last_sent_at += 1_000;
        self.gauges.retain(|_, gauge| gauge.lifetime == GaugeLifetime::Second);
        vec![request(self.gauges(u64::MAX).into_iter()), Vec::new()]
    }

    fn extension(&self) -> Option<&'static str> {
        Some("native histograms refused; percentiles are in hyperscale_latency_quantile_seconds")
    }
}
