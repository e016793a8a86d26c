//! Prometheus remote write.
//!
//! Prometheus expects counters and histograms to be totals since the start, so this format adds up
//! the increase of each batch and sends all totals every second. Each of them starts with a zero
//! one second earlier, so that `rate` and `increase` include its first value.
//!
//! Native histograms are an extension for which a backend may reject a whole request, so they are
//! sent in a separate one.

pub(crate) mod remote_write;

use std::collections::BTreeMap;

use serde_json::Value;

use crate::delivery::endpoint::{EndpointError, parse_http_url};
use crate::delivery::failure::Failure;
use crate::delivery::http::HttpEndpoint;
use crate::delivery::transport::Transport;
use crate::destinations::prometheus::remote_write::{
    Buckets, HEADERS, Labels, NativeHistogram, STALE, TimeSeries, encode_request,
};
use crate::destinations::{OutputKind, OutputParts};
use crate::live::batch::{Batch, DatacenterStats, Run, StepStats};
use crate::live::counts::{Counts, ExponentialBuckets};
use crate::live::custom::{SeriesStats, Tags};
use crate::live::format::Format;
use crate::live::names::{METRIC_NAMES, NamingRules, UniqueNames, dimensions};

pub(crate) const OUTPUT: OutputKind =
    OutputKind { name: "prometheus", open: |destination| Ok(open(destination)?) };

/// The values of the label `quantile`, each with its percentile.
const QUANTILES: [(&str, f64); 4] = [("0.5", 50.0), ("0.95", 95.0), ("0.99", 99.0), ("1", 100.0)];
const SECOND_MS: u64 = 1_000;
/// This is below the lowest latency bucket, so no latency counts as zero.
const ZERO_THRESHOLD_SECONDS: f64 = 1e-9;

fn open(destination: &str) -> Result<OutputParts, EndpointError> {
    let mut url = parse_http_url(destination)?;
    if url.path() == "/" {
        url.set_path("/api/v1/write");
    }

    let endpoint = HttpEndpoint::for_destination(url, &HEADERS)?;
    Ok(OutputParts { format: Box::new(Prometheus::new()), transport: Transport::Http(endpoint) })
}

struct Prometheus {
    counters: BTreeMap<Labels, Counter>,
    gauges: BTreeMap<Labels, Gauge>,
    latencies: BTreeMap<Labels, Latencies>,
    metric_names: UniqueNames,
    /// The timestamp of the newest request, in Unix milliseconds.
    timestamp_ms: u64,
}

impl Format for Prometheus {
    /// Adds the batch of one second, and returns two request bodies: the counters and gauges, and
    /// then the native histograms. The sender omits the last one if the backend lacks support.
    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        // Prometheus rejects samples that are out of order, so late data gets a new timestamp.
        self.timestamp_ms = batch.end_ms.max(self.timestamp_ms + 1);

        for stats in &batch.steps {
            self.add_step_counters(&batch.run, stats);
            self.add_step_latencies(batch, stats);
        }
        for load in &batch.loads {
            self.add_load(batch, load);
        }
        for metric in &batch.metrics {
            self.add_custom_metric(batch, metric);
        }

        let mut samples = Vec::new();
        for (labels, counter) in &mut self.counters {
            samples.push(counter.encode(labels, self.timestamp_ms));
        }
        samples.extend(self.encode_gauges(batch.end_ms));

        let mut histograms = Vec::new();
        for (labels, latencies) in &mut self.latencies {
            histograms.push(latencies.encode(labels, self.timestamp_ms));
        }
        vec![encode_request(&samples), encode_request(&histograms)]
    }

    /// Marks all per-second gauges as stale, so that charts do not continue their last values.
    fn encode_end(&mut self, _summary: &Value) -> Vec<Vec<u8>> {
        self.timestamp_ms += SECOND_MS;
        self.gauges.retain(|_, gauge| gauge.lifetime == GaugeLifetime::Second);
        let stale_markers = self.encode_gauges(u64::MAX);

        // The last message counts as the extension, which some backends do not get.
        let no_histograms = Vec::new();
        vec![encode_request(&stale_markers), no_histograms]
    }

    fn can_join(&self) -> bool {
        true
    }

    /// Concatenating Protocol Buffers messages appends their lists of series. A series may occur
    /// several times in a request, as long as its samples are in order.
    fn join(&self, messages: &[&[u8]]) -> Result<Vec<u8>, Failure> {
        let mut decoder = snap::raw::Decoder::new();
        let mut request = Vec::new();
        for message in messages {
            request.extend(decoder.decompress_vec(message).map_err(Failure::permanent)?);
        }
        snap::raw::Encoder::new().compress_vec(&request).map_err(Failure::permanent)
    }

    fn uncompressed_bytes(&self, message: &[u8]) -> usize {
        // `join` reports an invalid message.
        snap::raw::decompress_len(message).unwrap_or(message.len())
    }

    fn extension_warning(&self) -> Option<&'static str> {
        Some("native histograms refused; percentiles are in hyperscale_latency_quantile_seconds")
    }
}

impl Prometheus {
    fn new() -> Self {
        Self {
            counters: BTreeMap::new(),
            gauges: BTreeMap::new(),
            latencies: BTreeMap::new(),
            metric_names: UniqueNames::new(METRIC_NAMES, &[], []),
            timestamp_ms: 0,
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "counts")]
    fn add_step_counters(&mut self, run: &Run, stats: &StepStats) {
        let increase = &stats.increase;
        let labels = |name, extra: &[(&str, &str)]| step_labels(name, run, stats, extra);

        self.increment(labels("hyperscale_requests_total", &[]), increase.requests as f64);
        for (outcome, failed) in &increase.failed {
            let labels = labels("hyperscale_failed_requests_total", &[("outcome", outcome)]);
            self.increment(labels, *failed as f64);
        }

        for (check, counts) in &increase.checks {
            for (result, count) in [("passed", counts.passed), ("failed", counts.failed)] {
                let extra = [("check", check.as_str()), ("result", result)];
                self.increment(labels("hyperscale_checks_total", &extra), count as f64);
            }
        }

        let latency_count: u64 = increase.latency.values().sum();
        self.increment(labels("hyperscale_latency_seconds_count", &[]), latency_count as f64);
        self.increment(labels("hyperscale_latency_seconds_sum", &[]), increase.latency_sum_seconds);
    }

    /// Updates the step's histogram, and its quantiles both for this second and for the whole run.
    fn add_step_latencies(&mut self, batch: &Batch, stats: &StepStats) {
        let labels = |name, extra: &[(&str, &str)]| step_labels(name, &batch.run, stats, extra);

        let latencies =
            self.latencies.entry(labels("hyperscale_latency_seconds", &[])).or_default();
        latencies.total.add(&stats.increase);
        let run_percentiles = QUANTILES.map(|(_, percent)| latencies.total.percentile_ms(percent));

        for ((quantile, percent), run_percentile) in QUANTILES.into_iter().zip(run_percentiles) {
            let extra = [("quantile", quantile)];
            if let Some(ms) = stats.total.percentile_ms(percent) {
                let labels = labels("hyperscale_latency_quantile_seconds", &extra);
                self.set_gauge(labels, ms / 1e3, batch.end_ms, GaugeLifetime::Second);
            }

            // The quantile of the run is current even if this batch is for an earlier second.
            if let Some(ms) = run_percentile {
                let labels = labels("hyperscale_run_latency_quantile_seconds", &extra);
                self.set_gauge(labels, ms / 1e3, self.timestamp_ms, GaugeLifetime::Always);
            }
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "counts")]
    fn add_load(&mut self, batch: &Batch, load: &DatacenterStats) {
        let built_in = [("datacenter", load.datacenter.as_str())];
        let labels = |name| series_labels(name, &batch.run, &built_in, &Tags::new());

        self.increment(labels("hyperscale_iterations_total"), load.iterations as f64);
        self.increment(labels("hyperscale_sent_requests_total"), load.sent_increase as f64);
        for (name, value) in [
            ("hyperscale_vus", f64::from(load.vus)),
            ("hyperscale_requests_in_flight", f64::from(load.in_flight)),
            ("hyperscale_busy_ratio", load.busy_share),
            ("hyperscale_lag_seconds", load.lag_ms / 1e3),
        ] {
            self.set_gauge(labels(name), value, batch.end_ms, GaugeLifetime::Second);
        }
    }

    fn add_custom_metric(&mut self, batch: &Batch, metric: &SeriesStats) {
        let metric_name = self.metric_names.assign(&metric.name);

        for statistic in &metric.statistics {
            let name = format!("hyperscale_metric_{metric_name}_{}", statistic.name);
            let labels = series_labels(&name, &batch.run, &[], &metric.tags);

            if let Some(increase) = statistic.increase {
                self.increment(labels, increase);
            } else if statistic.name == "last" {
                // A custom gauge keeps its last value until the test sets another.
                self.set_gauge(labels, statistic.value, batch.end_ms, GaugeLifetime::Always);
            } else {
                self.set_gauge(labels, statistic.value, batch.end_ms, GaugeLifetime::Second);
            }
        }
    }

    fn increment(&mut self, labels: Labels, increase: f64) {
        self.counters.entry(labels).or_default().total += increase;
    }

    /// Sets a gauge, unless it already has the value of a later second.
    fn set_gauge(&mut self, labels: Labels, value: f64, at_ms: u64, lifetime: GaugeLifetime) {
        if self.gauges.get(&labels).is_none_or(|gauge| gauge.at_ms <= at_ms) {
            self.gauges.insert(labels, Gauge { value, at_ms, lifetime, state: GaugeState::New });
        }
    }

    /// Encodes the gauges that have something to send for the second that ends at `now_ms`.
    fn encode_gauges(&mut self, now_ms: u64) -> Vec<TimeSeries> {
        let mut series = Vec::new();
        for (labels, gauge) in &mut self.gauges {
            if let Some(value) = gauge.next_sample(now_ms) {
                series.push(TimeSeries::new(labels).with_sample(value, self.timestamp_ms));
            }
        }
        series
    }
}

struct Gauge {
    value: f64,
    /// End of the second that the value belongs to.
    at_ms: u64,
    lifetime: GaugeLifetime,
    state: GaugeState,
}

/// How long the value of a gauge stays valid.
#[derive(Clone, Copy, PartialEq)]
enum GaugeLifetime {
    /// The series ends with the first second that has no value, and with the test.
    Second,
    /// It is sent again each second, and can be queried after the test, as counters can.
    Always,
}

/// What has been sent of a gauge that is valid for one second.
enum GaugeState {
    New,
    Sent,
    MarkedStale,
}

impl Gauge {
    fn next_sample(&mut self, now_ms: u64) -> Option<f64> {
        if self.lifetime == GaugeLifetime::Always {
            return Some(self.value);
        }

        match self.state {
            GaugeState::New => {
                self.state = GaugeState::Sent;
                Some(self.value)
            }
            GaugeState::Sent if self.at_ms < now_ms => {
                self.state = GaugeState::MarkedStale;
                Some(STALE)
            }
            GaugeState::Sent | GaugeState::MarkedStale => None,
        }
    }
}

#[derive(Default)]
struct Counter {
    total: f64,
    has_sent_zero: bool,
}

impl Counter {
    fn encode(&mut self, labels: &Labels, at_ms: u64) -> TimeSeries {
        let mut series = TimeSeries::new(labels);
        if !self.has_sent_zero {
            self.has_sent_zero = true;
            series = series.with_sample(0.0, at_ms.saturating_sub(SECOND_MS));
        }
        series.with_sample(self.total, at_ms)
    }
}

#[derive(Default)]
struct Latencies {
    total: Counts,
    has_sent_zero: bool,
}

impl Latencies {
    fn encode(&mut self, labels: &Labels, at_ms: u64) -> TimeSeries {
        let mut series = TimeSeries::new(labels);
        if !self.has_sent_zero {
            self.has_sent_zero = true;
            series = with_latencies(series, &Counts::default(), at_ms.saturating_sub(SECOND_MS));
        }
        with_latencies(series, &self.total, at_ms)
    }
}

fn with_latencies(series: TimeSeries, total: &Counts, at_ms: u64) -> TimeSeries {
    let ExponentialBuckets { first_index, counts } = total.exponential_buckets();
    // Prometheus indexes a bucket by its upper edge instead of its lower edge.
    let indices = i64::from(first_index) + 1..;
    let buckets: Buckets = indices.zip(counts).filter(|(_, count)| *count > 0).collect();

    let histogram = NativeHistogram {
        count: total.latency.values().sum(),
        sum: total.latency_sum_seconds,
        zero_threshold: ZERO_THRESHOLD_SECONDS,
        zero_count: 0,
        negative: None,
        positive: &buckets,
    };
    series.with_histogram(&histogram, at_ms)
}

fn step_labels(name: &str, run: &Run, stats: &StepStats, extra: &[(&str, &str)]) -> Labels {
    let built_in =
        [&[("step", stats.step.as_str()), ("datacenter", &stats.datacenter)], extra].concat();
    series_labels(name, run, &built_in, &stats.tags)
}

fn series_labels(name: &str, run: &Run, built_in: &[(&str, &str)], tags: &Tags) -> Labels {
    let built_in =
        [&[("__name__", name), ("test", &run.test), ("run", &run.job)], built_in].concat();
    let labels = dimensions(NamingRules::exact(sanitize_label), &[], &built_in, &run.labels, tags);
    labels.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

/// Sanitizes a label name. It must not start with a digit, and the prefix `__` is reserved.
fn sanitize_label(name: &str) -> String {
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    let needs_prefix = name.starts_with("__") || name.starts_with(|c: char| c.is_ascii_digit());
    if needs_prefix { format!("label_{name}") } else { name }
}
