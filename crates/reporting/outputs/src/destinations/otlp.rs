//! OpenTelemetry: metrics in JSON over HTTP, <https://opentelemetry.io/docs/specs/otlp/#otlphttp>.

use std::collections::BTreeMap;

use hyperscale_metrics::otlp::{self, Kind, Message, PointValue, Temporality};
use serde_json::json;

use crate::delivery::endpoint::take_parameter;
use crate::delivery::response::ResponseRules;
use crate::delivery::send::Transport;
use crate::live::batch::{AlreadySent, Batch, Counts, Run, StepStats, exponential};
use crate::live::custom::Tags;
use crate::live::names::{Alphabet, Distinct, dimensions, words};
use crate::{Format, OutputKind};

pub(crate) const OUTPUT: OutputKind = OutputKind {
    name: "otlp",
    open: |destination| {
        let mut url = Transport::url(destination)?;
        let temporality = match take_parameter(&mut url, "temporality").as_deref() {
            None | Some("delta") => Temporality::Delta,
            Some("cumulative") => Temporality::Cumulative,
            Some(other) => {
                return Err(format!(
                    "unknown temporality `{other}`; there are delta and cumulative"
                ));
            }
        };
        if !url.path().ends_with("/v1/metrics") {
            let path = format!("{}/v1/metrics", url.path().trim_end_matches('/'));
            url.set_path(&path);
        }
        let transport = Transport::http(url, &[("content-type", "application/json")])?;
        let metric_names = Distinct::new(Alphabet::exact(|name| words(name, "_")), &[], []);
        let otlp = Otlp { temporality, last_sent_at: 0, points: BTreeMap::new(), metric_names };
        Ok((Box::new(otlp), transport.with_rules(ResponseRules::Otlp)))
    },
};

struct Otlp {
    temporality: Temporality,
    last_sent_at: u64,
    /// The data points of the next request.
    points: BTreeMap<Instrument, BTreeMap<Attributes, Point>>,
    metric_names: Distinct,
}

/// The name and the unit of a metric.
type Instrument = (String, String);
type Attributes = Vec<(String, String)>;

enum Point {
    Count(u64),
    /// A sum of custom values, which can be negative.
    Sum(f64),
    Gauge(f64),
    Latencies(Counts),
}

fn attributes(own: &[(&str, &str)], labels: &Tags, tags: &Tags) -> Attributes {
    // Receivers often copy the resource attributes to each point.
    let reserved = ["test", "run"];
    dimensions(Alphabet::exact(str::to_owned), &reserved, own, (labels, tags))
}

fn encoded(attributes: &Attributes) -> Vec<Message> {
    attributes.iter().map(|(key, value)| otlp::text_attribute(key, value)).collect()
}

impl Otlp {
    fn add(&mut self, (name, unit): (&str, &str), own: &[(&str, &str)], tags: &Tags, point: Point) {
        let points = self.points.entry((name.to_owned(), unit.to_owned())).or_default();
        let attributes = attributes(own, &Tags::new(), tags);
        match (points.get_mut(&attributes), point) {
            (Some(Point::Count(all)), Point::Count(more)) => *all += more,
            (Some(Point::Sum(all)), Point::Sum(more)) => *all += more,
            (Some(Point::Latencies(all)), Point::Latencies(more)) => all.add(&more),
            (_, point) => drop(points.insert(attributes, point)),
        }
    }

    fn step(&mut self, StepStats { step, datacenter, tags, more, .. }: &StepStats) {
        let mut add = |instrument, others: &[(&str, &str)], point| {
            let own = [&[("step", &**step), ("datacenter", &**datacenter)], others].concat();
            self.add(instrument, &own, tags, point);
        };
        add(("hyperscale.requests", "{request}"), &[], Point::Count(more.requests));
        for (outcome, count) in &more.failed {
            add(
                ("hyperscale.requests.failed", "{request}"),
                &[("outcome", outcome)],
                Point::Count(*count),
            );
        }
        add(("hyperscale.latency", "s"), &[], Point::Latencies(more.clone()));
        for (check, counts) in &more.checks {
            for (result, count) in [("passed", counts.passed), ("failed", counts.failed)] {
                add(
                    ("hyperscale.checks", "{check}"),
                    &[("check", check), ("result", result)],
                    Point::Count(count),
                );
            }
        }
    }

    fn take(&mut self, batch: &Batch) {
        batch.steps.iter().for_each(|stats| self.step(stats));
        for load in &batch.loads {
            let (own, tags) = ([("datacenter", load.datacenter.as_str())], Tags::new());
            self.add(("hyperscale.vus", "{vu}"), &own, &tags, Point::Gauge(load.vus.into()));
            self.add(("hyperscale.busy", "1"), &own, &tags, Point::Gauge(load.busy_share));
        }
        for metric in &batch.metrics {
            let name = self.metric_names.of(&metric.name);
            for statistic in &metric.statistics {
                let unit = match (statistic.name, metric.unit.as_str()) {
                    ("count", _) | ("sum", "share") | (_, "") => String::new(),
                    (_, "seconds") => "s".to_owned(),
                    (_, "bytes") => "By".to_owned(),
                    (_, other) => format!("{{{}}}", words(other, "_")),
                };
                let name = format!("hyperscale.metric.{name}.{}", statistic.name);
                let point = statistic.more.map_or(Point::Gauge(statistic.value), Point::Sum);
                self.add((&name, &unit), &[], &metric.tags, point);
            }
        }
    }

    fn request(&self, run: &Run, start: u64, at: u64) -> Message {
        let time = [start, at].map(|ms| ms.saturating_mul(1_000_000));
        let metrics = self.points.iter().filter_map(|((name, unit), points)| {
            let kind = match points.values().next()? {
                Point::Count(_) => Kind::Counter,
                Point::Sum(_) => Kind::Sum,
                Point::Gauge(_) => Kind::Gauge,
                Point::Latencies(_) => Kind::Exponential,
            };
            let points = points.iter().map(|(attributes, point)| point.encoded(attributes, time));
            Some(otlp::metric((name, unit), kind, self.temporality, points.collect()))
        });
        let mut own = vec![("service.name", "hyperscale"), ("test", &run.test), ("run", &run.job)];
        // Prometheus distinguishes the totals of two runs only by this attribute.
        own.extend(
            (self.temporality == Temporality::Cumulative)
                .then_some(("service.instance.id", &*run.job)),
        );
        let resource = encoded(&attributes(&own, &run.labels, &Tags::new()));
        otlp::metrics_request(resource, "hyperscale", metrics.collect())
    }
}

impl Point {
    fn encoded(&self, attributes: &Attributes, time: [u64; 2]) -> Message {
        let point = |reading: PointValue<'_>| otlp::point(encoded(attributes), time, reading);
        match self {
            Self::Count(count) => point(PointValue::Count(*count)),
            Self::Sum(value) | Self::Gauge(value) => point(PointValue::Double(*value)),
            Self::Latencies(all) => {
                let (offset, buckets) = exponential(&all.latency);
                point(PointValue::Exponential {
                    sum: all.seconds,
                    scale: 3,
                    offset,
                    buckets: &buckets,
                })
            }
        }
    }
}

impl Format for Otlp {
    fn adds(&self) -> bool {
        self.temporality != Temporality::Cumulative
    }

    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        let is_cumulative = self.temporality == Temporality::Cumulative;
        for points in self.points.values_mut() {
            points.retain(|_, point| is_cumulative && !matches!(point, Point::Gauge(_)));
        }
        self.take(batch);
        // Send nothing, but keep the totals: they continue those of the previous owner gate.
        if batch.sent != AlreadySent::Nothing {
            return Vec::new();
        }
        let at = batch.at.max(self.last_sent_at + 1);
        let start = match std::mem::replace(&mut self.last_sent_at, at) {
            _ if is_cumulative => batch.run.started,
            0 => at.saturating_sub(1_000),
            before => before,
        };
        vec![json!(self.request(&batch.run, start, at)).to_string().into_bytes()]
    }
}
