//! OpenTelemetry: metrics in JSON over HTTP, <https://opentelemetry.io/docs/specs/otlp/#otlphttp>.
//!
//! With delta temporality, a request has the increase since the previous request. With cumulative
//! temporality, it has the totals since the start of the test.
//!
//! Prometheus and Mimir refuse deltas, and Prometheus before 3.9 also refuses exponential histograms
//! by default. The output then falls back on totals, and on histograms with explicit bounds.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_metrics::otlp::{self, Kind, Message, PointValue, Temporality};
use serde_json::{Value, json};

use crate::delivery::endpoint::{EndpointError, parse_http_url, take_parameter};
use crate::delivery::failure::Failure;
use crate::delivery::http::HttpEndpoint;
use crate::delivery::response::ResponseRules;
use crate::delivery::transport::Transport;
use crate::destinations::{OutputKind, OutputParts};
use crate::live::batch::{AlreadySent, Batch, DatacenterStats, Run, StepStats};
use crate::live::counts::{Counts, EXPONENTIAL_SCALE};
use crate::live::custom::{SeriesStats, Tags};
use crate::live::format::Format;
use crate::live::names::{METRIC_NAMES, NamingRules, UniqueNames, dimensions, join_words};

pub(crate) const OUTPUT: OutputKind =
    OutputKind { name: "otlp", open: |destination| Ok(open(destination)?) };

/// The path of Prometheus's own receiver, whose early versions drop deltas without an error.
const PROMETHEUS_PATH: &str = "/api/v1/otlp";

#[derive(Debug, thiserror::Error)]
enum OtlpUrlError {
    #[error("unknown temporality `{0}`; expected delta or cumulative")]
    UnknownTemporality(String),
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
}

/// Accepts the base URL of a collector, or the full URL of its endpoint for metrics.
fn open(destination: &str) -> Result<OutputParts, OtlpUrlError> {
    let mut url = parse_http_url(destination)?;
    let temporality = match take_parameter(&mut url, "temporality").as_deref() {
        None if url.path().contains(PROMETHEUS_PATH) => Some(Temporality::Cumulative),
        None => None,
        Some("delta") => Some(Temporality::Delta),
        Some("cumulative") => Some(Temporality::Cumulative),
        Some(other) => return Err(OtlpUrlError::UnknownTemporality(other.to_owned())),
    };

    if !url.path().ends_with("/v1/metrics") {
        let path = format!("{}/v1/metrics", url.path().trim_end_matches('/'));
        url.set_path(&path);
    }
    let mut endpoint = HttpEndpoint::for_destination(url, &[("content-type", "application/json")])?;
    endpoint.rules = ResponseRules::Otlp;

    let otlp = Otlp::new(temporality, Histograms::Exponential);
    Ok(OutputParts { format: Box::new(otlp), transport: Transport::Http(endpoint) })
}

struct Otlp {
    /// `None` means deltas, unless the backend refuses them.
    temporality: Option<Temporality>,
    histograms: Histograms,
    /// The timestamp of the previous request, in Unix milliseconds.
    last_sent_ms: Option<u64>,
    /// The data points of the next request.
    points: BTreeMap<Instrument, BTreeMap<Attributes, Point>>,
    /// The totals that begin with the next request. Each is preceded by a zero, so that a rate in the
    /// backend includes its first value.
    new_totals: BTreeSet<(Instrument, Attributes)>,
    metric_names: UniqueNames,
}

#[derive(Clone, Copy, PartialEq)]
enum Histograms {
    Exponential,
    Explicit,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Instrument {
    name: String,
    unit: String,
}

type Attributes = Vec<(String, String)>;

impl Format for Otlp {
    fn accumulates(&self) -> bool {
        !self.is_cumulative()
    }

    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        self.discard_sent_points();
        self.add_batch(batch);

        // Another gate sent this batch before a failover, so it only counts toward the totals.
        if batch.already_sent != AlreadySent::No {
            return Vec::new();
        }

        // Timestamps must increase, even when late data repeats an earlier second.
        let end_ms = batch.end_ms.max(self.last_sent_ms.unwrap_or(0) + 1);
        let start_ms = if self.is_cumulative() {
            batch.run.started_ms
        } else {
            self.last_sent_ms.unwrap_or(end_ms.saturating_sub(1_000))
        };
        self.last_sent_ms = Some(end_ms);

        vec![json!(self.request(&batch.run, start_ms, end_ms)).to_string().into_bytes()]
    }

    fn fallback(&self, refusal: &Failure) -> Option<Box<dyn Format>> {
        // Prometheus has no code for these refusals, so only its message tells them apart.
        let reason = refusal.to_string();
        if self.temporality.is_none() && reason.contains("invalid temporality") {
            Some(Box::new(Self::new(Some(Temporality::Cumulative), self.histograms)))
        } else if self.histograms == Histograms::Exponential
            && reason.contains("native histograms are disabled")
        {
            Some(Box::new(Self::new(self.temporality, Histograms::Explicit)))
        } else {
            None
        }
    }

    fn can_join(&self) -> bool {
        true
    }

    /// All requests have the same resource and scope, so only their metrics need to be merged.
    fn join(&self, messages: &[&[u8]]) -> Result<Vec<u8>, Failure> {
        let mut request = Value::Null;
        let mut merged = Vec::new();
        for message in messages {
            request = serde_json::from_slice(message).map_err(Failure::permanent)?;
            if let Value::Array(metrics) = metrics_of(&mut request).take() {
                for metric in metrics {
                    merge_metric(&mut merged, metric);
                }
            }
        }

        *metrics_of(&mut request) = Value::Array(merged);
        Ok(request.to_string().into_bytes())
    }
}

fn metrics_of(request: &mut Value) -> &mut Value {
    &mut request["resourceMetrics"][0]["scopeMetrics"][0]["metrics"]
}

/// Appends the points of a metric to those of the same instrument, or else adds the metric.
fn merge_metric(metrics: &mut Vec<Value>, mut metric: Value) {
    let known = metrics
        .iter_mut()
        .find(|known| known["name"] == metric["name"] && known["unit"] == metric["unit"]);

    if let Some(earlier) = known.and_then(points_of)
        && let Some(later) = points_of(&mut metric)
    {
        earlier.append(later);
        return;
    }
    metrics.push(metric);
}

/// The points are in a field that is named after the metric's kind, such as `sum`.
fn points_of(metric: &mut Value) -> Option<&mut Vec<Value>> {
    metric.as_object_mut()?.values_mut().find_map(|data| data.get_mut("dataPoints")?.as_array_mut())
}

impl Otlp {
    fn new(temporality: Option<Temporality>, histograms: Histograms) -> Self {
        Self {
            temporality,
            histograms,
            last_sent_ms: None,
            points: BTreeMap::new(),
            new_totals: BTreeSet::new(),
            metric_names: UniqueNames::new(METRIC_NAMES, &[], []),
        }
    }

    fn is_cumulative(&self) -> bool {
        self.temporality == Some(Temporality::Cumulative)
    }

    /// Keeps only cumulative totals. Deltas and gauges are valid for one request.
    fn discard_sent_points(&mut self) {
        let is_cumulative = self.is_cumulative();
        self.new_totals.clear();
        for points in self.points.values_mut() {
            points.retain(|_, point| is_cumulative && !matches!(point, Point::Gauge(_)));
        }
    }

    fn add_batch(&mut self, batch: &Batch) {
        for stats in &batch.steps {
            self.add_step(stats);
        }
        for load in &batch.loads {
            self.add_load(load);
        }
        for metric in &batch.metrics {
            self.add_custom_metric(metric);
        }
    }

    fn add_step(&mut self, stats: &StepStats) {
        let increase = &stats.increase;
        let attributes = step_attributes(stats, &[]);
        let requests = Point::Count(increase.requests);
        self.add_point("hyperscale.requests", "{request}", attributes.clone(), requests);
        self.add_point("hyperscale.latency", "s", attributes, Point::Latencies(increase.clone()));

        for (outcome, count) in &increase.failed {
            let attributes = step_attributes(stats, &[("outcome", outcome)]);
            let failed = Point::Count(*count);
            self.add_point("hyperscale.requests.failed", "{request}", attributes, failed);
        }

        for (check, counts) in &increase.checks {
            for (result, count) in [("passed", counts.passed), ("failed", counts.failed)] {
                let attributes = step_attributes(stats, &[("check", check), ("result", result)]);
                self.add_point("hyperscale.checks", "{check}", attributes, Point::Count(count));
            }
        }
    }

    fn add_load(&mut self, load: &DatacenterStats) {
        let attributes = vec![("datacenter".to_owned(), load.datacenter.clone())];
        self.add_point("hyperscale.vus", "{vu}", attributes.clone(), Point::Gauge(load.vus.into()));
        self.add_point("hyperscale.busy", "1", attributes.clone(), Point::Gauge(load.busy_share));

        let sent = Point::Count(load.sent_increase);
        self.add_point("hyperscale.requests.sent", "{request}", attributes.clone(), sent);
        let in_flight = Point::Gauge(load.in_flight.into());
        self.add_point("hyperscale.requests.in_flight", "{request}", attributes, in_flight);
    }

    fn add_custom_metric(&mut self, metric: &SeriesStats) {
        let metric_name = self.metric_names.assign(&metric.name);
        let attributes = merge_attributes(&[], &Tags::new(), &metric.tags);

        for statistic in &metric.statistics {
            let name = format!("hyperscale.metric.{metric_name}.{}", statistic.name);
            let unit = statistic_unit(statistic.name, &metric.unit);
            let point = statistic.increase.map_or(Point::Gauge(statistic.value), Point::Sum);
            self.add_point(&name, &unit, attributes.clone(), point);
        }
    }

    /// Adds a point to the total of its series. A gauge replaces the previous value instead.
    fn add_point(&mut self, name: &str, unit: &str, attributes: Attributes, point: Point) {
        let instrument = Instrument { name: name.to_owned(), unit: unit.to_owned() };
        let is_cumulative = self.is_cumulative();
        let points = self.points.entry(instrument.clone()).or_default();

        match (points.get_mut(&attributes), point) {
            (Some(Point::Count(total)), Point::Count(increase)) => *total += increase,
            (Some(Point::Sum(total)), Point::Sum(increase)) => *total += increase,
            (Some(Point::Latencies(total)), Point::Latencies(increase)) => total.add(&increase),
            (_, point) => {
                if is_cumulative && !matches!(point, Point::Gauge(_)) {
                    self.new_totals.insert((instrument, attributes.clone()));
                }
                points.insert(attributes, point);
            }
        }
    }

    fn request(&self, run: &Run, start_ms: u64, end_ms: u64) -> Message {
        let span_until = |end_ms: u64| [start_ms, end_ms].map(|ms| ms.saturating_mul(1_000_000));
        let zero_ms = end_ms.saturating_sub(1_000).max(start_ms);
        let temporality = self.temporality.unwrap_or(Temporality::Delta);

        let mut metrics = Vec::new();
        for (instrument, points) in &self.points {
            let Some(first) = points.values().next() else { continue };

            let mut encoded = Vec::new();
            for (attributes, point) in points {
                if self.new_totals.contains(&(instrument.clone(), attributes.clone())) {
                    encoded.push(point.zero().encode(
                        attributes,
                        span_until(zero_ms),
                        self.histograms,
                    ));
                }
                encoded.push(point.encode(attributes, span_until(end_ms), self.histograms));
            }

            let Instrument { name, unit } = instrument;
            metrics.push(otlp::metric(
                (name, unit),
                first.kind(self.histograms),
                temporality,
                encoded,
            ));
        }

        let resource = encode_attributes(&self.resource_attributes(run));
        otlp::metrics_request(resource, "hyperscale", metrics)
    }

    fn resource_attributes(&self, run: &Run) -> Attributes {
        let mut built_in =
            vec![("service.name", "hyperscale"), ("test", &run.test), ("run", &run.job)];
        if self.is_cumulative() {
            // Prometheus distinguishes the totals of two runs only by this attribute.
            built_in.push(("service.instance.id", &run.job));
        }
        merge_attributes(&built_in, &run.labels, &Tags::new())
    }
}

enum Point {
    Count(u64),
    /// A sum of custom values, which can be negative.
    Sum(f64),
    Gauge(f64),
    Latencies(Counts),
}

impl Point {
    fn zero(&self) -> Self {
        match self {
            Self::Count(_) => Self::Count(0),
            Self::Sum(_) => Self::Sum(0.0),
            Self::Gauge(_) => Self::Gauge(0.0),
            Self::Latencies(_) => Self::Latencies(Counts::default()),
        }
    }

    fn kind(&self, histograms: Histograms) -> Kind {
        match self {
            Self::Count(_) => Kind::Counter,
            Self::Sum(_) => Kind::Sum,
            Self::Gauge(_) => Kind::Gauge,
            Self::Latencies(_) if histograms == Histograms::Explicit => Kind::Histogram,
            Self::Latencies(_) => Kind::Exponential,
        }
    }

    fn encode(
        &self,
        attributes: &Attributes,
        span_ns: [u64; 2],
        histograms: Histograms,
    ) -> Message {
        let buckets;
        let explicit;
        let value = match self {
            Self::Count(count) => PointValue::Count(*count),
            Self::Sum(value) | Self::Gauge(value) => PointValue::Double(*value),
            Self::Latencies(counts) if histograms == Histograms::Explicit => {
                explicit = counts.explicit_buckets();
                PointValue::Histogram {
                    sum: counts.latency_sum_seconds,
                    min: counts.percentile_ms(0.0).unwrap_or(0.0) / 1e3,
                    max: counts.longest_ms / 1e3,
                    buckets: &explicit.counts,
                    bounds: &explicit.bounds,
                }
            }
            Self::Latencies(counts) => {
                buckets = counts.exponential_buckets();
                PointValue::Exponential {
                    sum: counts.latency_sum_seconds,
                    scale: EXPONENTIAL_SCALE.into(),
                    offset: buckets.first_index,
                    buckets: &buckets.counts,
                }
            }
        };
        otlp::point(encode_attributes(attributes), span_ns, value)
    }
}

/// Returns the unit in OpenTelemetry's notation, where braces enclose a nonstandard unit.
fn statistic_unit(statistic: &str, metric_unit: &str) -> String {
    match (statistic, metric_unit) {
        // The sum of a rate, whose unit is `share`, is a plain count too.
        ("count", _) | ("sum", "share") | (_, "") => String::new(),
        (_, "seconds") => "s".to_owned(),
        (_, "bytes") => "By".to_owned(),
        (_, other) => format!("{{{}}}", join_words(other, "_")),
    }
}

fn step_attributes(stats: &StepStats, extra: &[(&str, &str)]) -> Attributes {
    let built_in =
        [&[("step", stats.step.as_str()), ("datacenter", &stats.datacenter)], extra].concat();
    merge_attributes(&built_in, &Tags::new(), &stats.tags)
}

fn merge_attributes(built_in: &[(&str, &str)], labels: &Tags, tags: &Tags) -> Attributes {
    // Backends often copy these resource attributes to each point.
    let reserved = ["test", "run"];
    dimensions(NamingRules::exact(str::to_owned), &reserved, built_in, labels, tags)
}

fn encode_attributes(attributes: &Attributes) -> Vec<Message> {
    attributes.iter().map(|(key, value)| otlp::text_attribute(key, value)).collect()
}
