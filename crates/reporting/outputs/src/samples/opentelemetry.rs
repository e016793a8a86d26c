//! k6's instruments for OpenTelemetry, as cumulative OTLP metrics over gRPC or HTTP.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::otlp::{self, Kind, Message, PointValue, Temporality};
use hyperscale_metrics::{MetricKind, SampleBatch, SampleMetric, SampleUnit};
use serde::{Deserialize, Serialize};

use crate::delivery::endpoint::percent_decode;
use crate::samples::backend::Backend;
use crate::samples::encoder::{Encoder, group_by_size};
use crate::samples::error::SettingsError;
use crate::samples::totals::{Labels, Total, Totals};
use crate::samples::variables::Variables;
use crate::samples::{Destination, Format, SampleOutput};

pub(super) const KIND: &str = "k6-opentelemetry";

const GRPC_PORT: u16 = 4317;
const HTTP_PORT: u16 = 4318;
const GRPC_PATH: &str = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export";
/// The release of k6 whose instruments these are.
const K6_VERSION: &str = "1.2.3";
/// The default upper bounds of OpenTelemetry's histograms.
const BOUNDS: [f64; 15] =
    [0.0, 5.0, 10.0, 25.0, 50.0, 75.0, 100.0, 250.0, 500.0, 750.0, 1e3, 2.5e3, 5e3, 7.5e3, 1e4];

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    pub(super) is_grpc: bool,
    /// The prefix of all metric names.
    prefix: String,
    /// The attributes that describe the sender, such as `service.name`.
    resource: BTreeMap<String, String>,
}

pub(super) fn read(
    argument: &str,
    variables: &mut Variables,
) -> Result<SampleOutput, SettingsError> {
    let is_grpc = uses_grpc(variables)?;
    let backend = read_backend(variables, is_grpc)?;
    let resource = read_resource(variables)?;
    let prefix = variables.text("K6_OTEL_METRIC_PREFIX").unwrap_or_default();
    warn_of_ignored_settings(argument, variables);

    Ok(SampleOutput {
        interval: variables.interval("K6_OTEL_EXPORT_INTERVAL", Duration::from_secs(10))?,
        destination: Destination::Backend(backend.into()),
        format: Format::Opentelemetry(Settings { is_grpc, prefix, resource }),
    })
}

fn warn_of_ignored_settings(argument: &str, variables: &mut Variables) {
    if !argument.is_empty() {
        variables.warn("the argument has no effect, as in k6; set K6_OTEL_… variables".to_owned());
    }
    for (rest, _) in variables.with_prefix("OTEL_EXPORTER_OTLP_") {
        variables.warn(format!("OTEL_EXPORTER_OTLP_{rest} has no effect; set K6_OTEL_… variables"));
    }
    variables.warn_if_set("K6_OTEL_FLUSH_INTERVAL", "samples are added up as they arrive");
}

/// Reads the protocol from the variable of k6 2, or else from that of k6 1.
fn uses_grpc(variables: &mut Variables) -> Result<bool, SettingsError> {
    const NEWER: &str = "K6_OTEL_EXPORTER_PROTOCOL";
    const OLDER: &str = "K6_OTEL_EXPORTER_TYPE";

    match (variables.text(NEWER).as_deref(), variables.text(OLDER).as_deref()) {
        (Some("grpc"), _) | (None, None | Some("grpc")) => Ok(true),
        (Some("http/protobuf"), _) | (None, Some("http")) => Ok(false),
        (Some(other), _) => {
            Err(SettingsError::unknown_choice(NEWER, "grpc or http/protobuf", other))
        }
        (None, Some(other)) => Err(SettingsError::unknown_choice(OLDER, "grpc or http", other)),
    }
}

/// Reads the collector's address, TLS settings, and headers. Only HTTP has variables for a user and
/// a password.
fn read_backend(variables: &mut Variables, is_grpc: bool) -> Result<Backend, SettingsError> {
    // `file` and `read_certificate` load the contents of the files that the variables name.
    // Workers use these settings too, and may not have the files.
    let mut backend = Backend {
        url: read_url(variables, is_grpc)?,
        headers: read_headers(variables)?,
        is_insecure: variables.flag("K6_OTEL_TLS_INSECURE_SKIP_VERIFY")?,
        ca: variables.file("K6_OTEL_TLS_CERTIFICATE")?,
        ..Backend::default()
    };
    backend.read_certificate(
        variables,
        "K6_OTEL_TLS_CLIENT_CERTIFICATE",
        "K6_OTEL_TLS_CLIENT_KEY",
    )?;

    if is_grpc {
        backend.set_header("content-type", "application/grpc");
        // gRPC requires this header, because the status arrives in the trailers.
        backend.set_header("te", "trailers");
    } else {
        backend.set_header("content-type", "application/x-protobuf");
        if let Some(user) = variables.text("K6_OTEL_HTTP_EXPORTER_USERNAME") {
            let password = variables.text("K6_OTEL_HTTP_EXPORTER_PASSWORD").unwrap_or_default();
            backend.set_basic_auth(&user, &password);
        }
    }
    Ok(backend)
}

/// Reads the first variable for headers that is set. As in k6, their headers are not combined.
fn read_headers(variables: &mut Variables) -> Result<Vec<(String, String)>, SettingsError> {
    const BY_PRECEDENCE: [&str; 3] =
        ["K6_OTEL_HEADERS", "OTEL_EXPORTER_OTLP_METRICS_HEADERS", "OTEL_EXPORTER_OTLP_HEADERS"];

    for variable in BY_PRECEDENCE {
        let headers = read_pairs(variables, variable)?;
        if !headers.is_empty() {
            for overridden in BY_PRECEDENCE {
                variables.warn_if_set(overridden, &format!("{variable} replaces it"));
            }
            return Ok(headers);
        }
    }
    Ok(Vec::new())
}

/// Each protocol has its own variables for the URL. Those of the other protocol cause a warning.
fn read_url(variables: &mut Variables, is_grpc: bool) -> Result<String, SettingsError> {
    let (protocol, unused_protocol) = if is_grpc { ("GRPC", "HTTP") } else { ("HTTP", "GRPC") };
    let reason = format!("K6_OTEL_EXPORTER_TYPE is `{}`", protocol.to_ascii_lowercase());
    for setting in ["ENDPOINT", "INSECURE", "URL_PATH"] {
        variables.warn_if_set(&format!("K6_OTEL_{unused_protocol}_EXPORTER_{setting}"), &reason);
    }

    let name = |setting| format!("K6_OTEL_{protocol}_EXPORTER_{setting}");
    let default_port = if is_grpc { GRPC_PORT } else { HTTP_PORT };
    let endpoint = variables.text(&name("ENDPOINT")).unwrap_or(format!("localhost:{default_port}"));
    if endpoint.contains('/') {
        return Err(SettingsError::malformed(&name("ENDPOINT"), "HOST:PORT, without a scheme"));
    }

    let scheme = if variables.flag(&name("INSECURE"))? { "http" } else { "https" };
    let path = if is_grpc {
        GRPC_PATH.to_owned()
    } else {
        variables.text(&name("URL_PATH")).unwrap_or_else(|| "/v1/metrics".to_owned())
    };
    Ok(format!("{scheme}://{endpoint}/{}", path.trim_start_matches('/')))
}

fn read_resource(variables: &mut Variables) -> Result<BTreeMap<String, String>, SettingsError> {
    let mut resource = BTreeMap::from_iter(read_pairs(variables, "OTEL_RESOURCE_ATTRIBUTES")?);

    let service = variables.text("K6_OTEL_SERVICE_NAME").or(variables.text("OTEL_SERVICE_NAME"));
    let version = variables.text("K6_OTEL_SERVICE_VERSION");
    resource.insert("service.name".to_owned(), service.unwrap_or_else(|| "k6".to_owned()));
    resource.insert("service.version".to_owned(), version.unwrap_or_else(|| K6_VERSION.to_owned()));
    Ok(resource)
}

/// Reads `NAME=VALUE,…`, in which both may be percent-encoded.
fn read_pairs(
    variables: &mut Variables,
    variable: &str,
) -> Result<Vec<(String, String)>, SettingsError> {
    let Some(list) = variables.text(variable) else { return Ok(Vec::new()) };

    let mut pairs = Vec::new();
    for pair in list.split(',').filter(|pair| !pair.trim().is_empty()) {
        let Some((name, value)) = pair.split_once('=') else {
            return Err(SettingsError::malformed(variable, "NAME=VALUE,…"));
        };
        pairs.push((percent_decode(name.trim()), percent_decode(value.trim())));
    }
    Ok(pairs)
}

/// A count for each of the [`BOUNDS`], and one for larger values.
type Buckets = [u64; BOUNDS.len() + 1];

/// A metric of OTLP.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Instrument {
    name: String,
    unit: &'static str,
    kind: Kind,
}

struct DataPoint {
    instrument: Instrument,
    encoded: Message,
}

pub(super) struct Otlp {
    settings: Settings,
    totals: Totals<Buckets>,
}

impl Otlp {
    pub(super) const fn new(settings: Settings) -> Self {
        Self { settings, totals: Totals::new() }
    }

    fn encode_request(&self, points: Vec<DataPoint>) -> Vec<u8> {
        let mut instruments = BTreeMap::<Instrument, Vec<Message>>::new();
        for point in points {
            instruments.entry(point.instrument).or_default().push(point.encoded);
        }

        let metrics = instruments.into_iter().map(|(Instrument { name, unit, kind }, points)| {
            let name = format!("{}{name}", self.settings.prefix);
            otlp::metric((&name, unit), kind, Temporality::Cumulative, points)
        });
        let resource = attributes(&self.settings.resource);
        otlp::metrics_request(resource, "k6", metrics.collect()).to_protobuf()
    }
}

impl Encoder for Otlp {
    fn add(&mut self, batch: &SampleBatch) -> u64 {
        self.totals.add(batch, |buckets, _, value| {
            buckets[BOUNDS.partition_point(|bound| *bound < value)] += 1;
        })
    }

    fn take(&mut self, now_ns: u64) -> Vec<Vec<u8>> {
        let points = self
            .totals
            .iter_mut()
            .flat_map(|(metric, labels, total)| data_points(metric, labels, total, now_ns));
        let groups = group_by_size(points, |point| point.encoded.to_protobuf().len());
        groups.into_iter().map(|points| self.encode_request(points)).collect()
    }
}

/// Converts the total of one series, from its first sample until now, to the instruments of k6. A
/// series is a metric with one set of labels. The units are OpenTelemetry's (UCUM) codes.
fn data_points(
    metric: &SampleMetric,
    labels: &Labels,
    total: &Total<Buckets>,
    now_ns: u64,
) -> Vec<DataPoint> {
    let unit = match metric.unit {
        SampleUnit::None => "",
        SampleUnit::Milliseconds => "ms",
        SampleUnit::Bytes => "By",
    };
    // `now_ns` has only whole milliseconds, so it can precede the latest sample.
    let span_ns = [total.first_ns, now_ns.max(total.last_ns)];
    let point = |suffix: &str, kind, value: PointValue<'_>| DataPoint {
        instrument: Instrument { name: format!("{}{suffix}", metric.name), unit, kind },
        encoded: otlp::point(attributes(labels), span_ns, value),
    };

    match metric.kind {
        MetricKind::Counter => vec![point("", Kind::Counter, PointValue::Double(total.sum))],
        MetricKind::Gauge => vec![point("", Kind::Gauge, PointValue::Double(total.last_value))],
        // A rate becomes two counters, each of which appears once it has been incremented.
        MetricKind::Rate => [(".occurred", total.non_zero), (".total", total.count)]
            .into_iter()
            .filter(|(_, count)| *count > 0)
            .map(|(suffix, count)| point(suffix, Kind::Counter, PointValue::Count(count)))
            .collect(),
        MetricKind::Distribution => {
            let Total { sum, min, max, distribution: ref buckets, .. } = *total;
            let reading = PointValue::Histogram { sum, min, max, buckets, bounds: &BOUNDS };
            vec![point("", Kind::Histogram, reading)]
        }
    }
}

fn attributes(pairs: &BTreeMap<String, String>) -> Vec<Message> {
    pairs.iter().map(|(key, value)| otlp::text_attribute(key, value)).collect()
}
