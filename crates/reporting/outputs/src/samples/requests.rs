//! A CSV file with one line per request.
//!
//! A runtime records all samples of a request at once, so they are adjacent in one batch and share
//! their time and tags. This encoder joins them again.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{SampleBatch, SampleTags, SampleValue};
use hyperscale_report::csv_field;
use serde_json::json;

use crate::samples::encoder::{Encoder, MESSAGE_BYTES};
use crate::samples::error::SettingsError;
use crate::samples::variables::Variables;
use crate::samples::{Destination, Format, SampleOutput};

pub(super) const KIND: &str = "requests";

const HEADER: &str = "time_unix_ms,workflow,step,method,url,status,outcome,error,retried,\
    latency_ms,connect_ms,tls_ms,sending_ms,waiting_ms,receiving_ms,bytes_in,bytes_out,tags\n";

/// The metrics of the columns from `connect_ms` to `bytes_out`.
const METRIC_COLUMNS: [&str; 7] = [
    "http_req_connecting",
    "http_req_tls_handshaking",
    "http_req_sending",
    "http_req_waiting",
    "http_req_receiving",
    "data_received",
    "data_sent",
];

/// The tags that the column `tags` leaves out, because other columns show them.
const SHOWN_TAGS: [&str; 8] =
    ["scenario", "name", "method", "url", "status", "outcome", "error", "expected_response"];

pub(super) fn read(path: &str, _: &mut Variables) -> Result<SampleOutput, SettingsError> {
    if path.is_empty() {
        return Err(SettingsError::MissingRequestLogPath);
    }
    let interval = Duration::from_secs(1);
    Ok(SampleOutput { interval, destination: Destination::file(path), format: Format::Requests })
}

pub(super) struct RequestLog {
    text: String,
}

impl RequestLog {
    pub(super) fn with_header() -> Self {
        Self { text: HEADER.to_owned() }
    }
}

impl Encoder for RequestLog {
    fn add(&mut self, batch: &SampleBatch) -> u64 {
        let other_tags: Vec<String> = batch.tags.iter().map(other_tags_field).collect();

        let mut remaining = batch.values.as_slice();
        while let [first, following @ ..] = remaining {
            // Two requests can end at the same time. The second then repeats the first metric.
            let is_same_event = |sample: &&SampleValue| {
                (sample.at_ns, sample.tags) == (first.at_ns, first.tags)
                    && sample.metric != first.metric
            };
            let length = 1 + following.iter().take_while(is_same_event).count();
            let (samples, rest) = remaining.split_at(length);
            remaining = rest;

            let event = Event { batch, first, samples };
            self.text.extend(event.line(&other_tags[first.tags]));
        }
        0
    }

    fn is_full(&self) -> bool {
        self.text.len() >= MESSAGE_BYTES
    }

    fn take(&mut self, _: u64) -> Vec<Vec<u8>> {
        vec![std::mem::take(&mut self.text).into_bytes()]
    }

    fn end(&mut self, now_ns: u64) -> Vec<Vec<u8>> {
        self.take(now_ns)
    }
}

/// Tags are free text, so the field is a JSON object.
fn other_tags_field(SampleTags { tags, metadata }: &SampleTags) -> String {
    let others: BTreeMap<&str, &str> = (tags.iter().chain(metadata.iter()))
        .filter(|(name, value)| !SHOWN_TAGS.contains(name) && !value.is_empty())
        .collect();
    if others.is_empty() { String::new() } else { csv_field(&json!(others).to_string()) }
}

/// Samples that were recorded together, such as those of a request or an iteration.
struct Event<'a> {
    batch: &'a SampleBatch,
    first: &'a SampleValue,
    samples: &'a [SampleValue],
}

/// The columns whose source differs between the kinds of requests.
#[derive(Default)]
struct RequestResult<'a> {
    status: &'a str,
    outcome: &'a str,
    latency_ms: Option<f64>,
    is_retried: bool,
}

impl Event<'_> {
    /// Returns `None` if the event is not a request.
    fn line(&self, other_tags: &str) -> Option<String> {
        let result = self.request_result()?;
        let number = |value: Option<f64>| value.map_or_else(String::new, |value| value.to_string());

        let mut fields = vec![(self.first.at_ns / 1_000_000).to_string()];
        fields.extend(["scenario", "name", "method", "url"].map(|name| csv_field(self.tag(name))));
        fields.extend([result.status, result.outcome, self.tag("error")].map(csv_field));
        fields.extend([result.is_retried.to_string(), number(result.latency_ms)]);
        fields.extend(METRIC_COLUMNS.map(|metric| number(self.value(metric))));
        fields.push(other_tags.to_owned());
        Some(fields.join(",") + "\n")
    }

    /// Recognizes the kind of request by its metrics. A step of a YAML test records `latency` once,
    /// and `http_req_*` for each attempt. A k6 script records only `http_req_*` or `grpc_req_*`.
    fn request_result(&self) -> Option<RequestResult<'_>> {
        // The status 0 stands for a missing response.
        let status = if self.tag("status") == "0" { "" } else { self.tag("status") };
        let outcome = self.tag("outcome");

        // A script may have its own metric called `latency`, but records no bytes with it.
        if let (Some(latency), Some(_)) = (self.value("latency"), self.value("data_sent")) {
            let latency_ms = Some(latency);
            return Some(RequestResult { status, outcome, latency_ms, is_retried: false });
        }
        let Some(duration) = self.value("http_req_duration") else {
            return self.script_grpc_result().or_else(|| self.unmeasured_result());
        };

        // Only the last attempt of a step has a latency, so an earlier one was retried. A script's
        // requests differ from those attempts in that they have a URL and no outcome.
        if !outcome.is_empty() && self.tag("url").is_empty() {
            return Some(RequestResult { status, outcome, latency_ms: None, is_retried: true });
        }

        // This is a script's HTTP request. It lacks `http_req_failed` if the script has turned the
        // response callback off.
        let has_failed = match self.value("http_req_failed") {
            Some(failed) => failed > 0.0,
            None => !self.tag("error").is_empty(),
        };
        let outcome = if has_failed { "failed" } else { "ok" };
        Some(RequestResult { status, outcome, latency_ms: Some(duration), is_retried: false })
    }

    fn script_grpc_result(&self) -> Option<RequestResult<'_>> {
        let duration = self.value("grpc_req_duration")?;
        let status = self.tag("status");
        let outcome = match status {
            "" => "",
            "0" => "ok",
            _ => "failed",
        };
        Some(RequestResult { status, outcome, latency_ms: Some(duration), is_retried: false })
    }

    fn unmeasured_result(&self) -> Option<RequestResult<'_>> {
        let outcome = match self.batch.metrics[self.first.metric].name.as_str() {
            "cancelled_requests" => "cancelled",
            "unsent_requests" => "unsent",
            _ => return None,
        };
        // A custom counter with the same name belongs to no step.
        if self.tag("name").is_empty() {
            return None;
        }
        Some(RequestResult { outcome, ..RequestResult::default() })
    }

    fn value(&self, metric: &str) -> Option<f64> {
        let metrics = &self.batch.metrics;
        let sample = self.samples.iter().find(|sample| metrics[sample.metric].name == metric)?;
        Some(sample.value)
    }

    /// Returns an empty string for a missing tag.
    fn tag(&self, name: &str) -> &str {
        self.batch.tags[self.first.tags].tags.get(name).unwrap_or_default()
    }
}
