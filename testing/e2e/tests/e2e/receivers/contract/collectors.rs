//! Receivers of OTLP.

use std::collections::BTreeMap;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::Receiver;
use serde_json::Value;

use super::Stored;
use super::backends::{Backends, relay_to};
use super::relay::Relay;
use crate::k6_outputs::otlp::Collector;

impl Backends<'_> {
    /// A collector passes on deltas, which its backend adds up.
    pub(super) fn start_collector(&mut self) {
        let receiver = Receiver::start();
        self.add_output("otlp", "http://RELAY", relay_to(&receiver.address), move || {
            let requests = receiver.received();
            let points = requests.iter().flat_map(|request| points_of(&request.body));
            Some(Stored::total(points.map(|(_, point)| point)))
        });
    }

    /// By default, Prometheus 3 refuses deltas, and before 3.9 also exponential histograms. Its function
    /// `increase` counts only what follows the first sample of a series.
    pub(super) fn start_prometheus_otlp(&mut self) {
        let server = MockServer::http(|request| match refusal_of_prometheus(request.body_text()) {
            Some(reason) => Response::status("500 Internal Server Error").body(reason),
            None => Response::ok(),
        });

        let relay = Relay::tcp(server.address());
        self.add_output("otlp", "http://RELAY/otlp", relay, move || {
            let mut requests = server.requests();
            requests.retain(|request| refusal_of_prometheus(request.body_text()).is_none());

            let mut first_and_last = BTreeMap::new();
            for (series, point) in requests.iter().flat_map(|request| points_of(&request.body)) {
                first_and_last.entry(series).or_insert((point, point)).1 = point;
            }
            Some(Stored::total(first_and_last.into_values().map(|(first, last)| Stored {
                requests: last.requests - first.requests,
                failed: last.failed - first.failed,
                p99_ms: last.p99_ms,
            })))
        });
    }

    pub(super) fn start_k6_collector(&mut self, protocol: &str) {
        let collector = Collector::start(protocol);
        let relay = relay_to(collector.address());

        let prefix = format!("K6_OTEL_{}_EXPORTER", protocol.to_uppercase());
        self.set_variable(&format!("{prefix}_ENDPOINT"), &relay.address().to_string());
        self.set_variable(&format!("{prefix}_INSECURE"), "true");
        self.set_variable("K6_OTEL_EXPORTER_TYPE", protocol);
        self.set_variable("K6_OTEL_EXPORT_INTERVAL", "200ms");
        self.set_variable("K6_OTEL_HEADERS", "x-team=a%20b");

        self.add_output("k6-opentelemetry", "", relay, move || {
            // Each step has so few requests that its p99 is its maximum.
            let mut stored =
                Stored { p99_ms: collector.maximum_of("http_req_duration")?, ..Stored::default() };
            for (series, fields) in collector.last()? {
                if series.starts_with("http_reqs ") {
                    let count = f64::from_le_bytes(fields[0].as_slice().try_into().unwrap());
                    stored.requests += count;
                    stored.failed +=
                        if series.contains(r#""status": "503""#) { count } else { 0.0 };
                }
            }
            Some(stored)
        });
    }
}

fn refusal_of_prometheus(body: &str) -> Option<&'static str> {
    if body.contains(r#""aggregationTemporality":1"#) {
        return Some("invalid temporality and type combination for metric");
    }
    body.contains("exponentialHistogram").then_some("native histograms are disabled")
}

/// The points of a request, each with the name of its series.
fn points_of(body: &[u8]) -> Vec<(String, Stored)> {
    let request: Value = serde_json::from_slice(body).unwrap();

    let mut found = Vec::new();
    for metric in request["resourceMetrics"][0]["scopeMetrics"][0]["metrics"].as_array().unwrap() {
        let data =
            ["sum", "histogram", "exponentialHistogram"].map(|kind| &metric[kind]["dataPoints"]);
        for point in data.into_iter().filter_map(Value::as_array).flatten() {
            let mut stored = Stored::default();
            match metric["name"].as_str().unwrap() {
                "hyperscale.requests" => stored.requests = integer(&point["asInt"]),
                "hyperscale.requests.failed" => stored.failed = integer(&point["asInt"]),
                "hyperscale.latency" => stored.p99_ms = 1e3 * highest_bucket_seconds(point),
                _ => continue,
            }
            found.push((format!("{} {}", metric["name"], point["attributes"]), stored));
        }
    }
    found
}

/// The upper bound of the last bucket with a request. A point has so few that this is its p99.
fn highest_bucket_seconds(point: &Value) -> f64 {
    let positive = &point["positive"];
    let counts = positive["bucketCounts"].as_array().or(point["bucketCounts"].as_array()).unwrap();
    let Some(last) = counts.iter().rposition(|count| integer(count) > 0.0) else { return 0.0 };

    match positive["offset"].as_f64() {
        Some(offset) => {
            ((offset + last as f64 + 1.0) / point["scale"].as_f64().unwrap().exp2()).exp2()
        }
        None => point["explicitBounds"][last].as_f64().unwrap(),
    }
}

/// OTLP writes integers of 64 bits as strings.
fn integer(value: &Value) -> f64 {
    value.as_str().unwrap().parse().unwrap()
}
