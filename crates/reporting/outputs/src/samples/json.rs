//! k6's JSON lines: a `Metric` before the first `Point` of each metric.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_metrics::{
    MetricKind, SampleBatch, SampleMetric, SampleTags, SampleUnit, SampledTest,
};
use serde_json::{Map, Value, json};

use crate::samples::csv::TimeFormat;
use crate::samples::encoder::{Encoder, MESSAGE_BYTES};
use crate::samples::error::SettingsError;
use crate::samples::variables::Variables;
use crate::samples::{Destination, Format, SampleOutput};

pub(super) const KIND: &str = "k6-json";

/// The submetric that k6 always defines if requests have its tag, even without a threshold.
const BUILT_IN_SUBMETRIC: &str = "http_req_duration{expected_response:true}";

pub(super) fn read(argument: &str, _: &mut Variables) -> Result<SampleOutput, SettingsError> {
    let interval = Duration::from_millis(200);
    Ok(SampleOutput { interval, destination: Destination::file(argument), format: Format::Json })
}

#[derive(Default)]
pub(super) struct Json {
    /// The names of the metrics whose `Metric` line has been written.
    declared: BTreeSet<String>,
    text: String,
}

impl Encoder for Json {
    fn add(&mut self, batch: &SampleBatch) -> u64 {
        for metric in &batch.metrics {
            if self.declared.insert(metric.name.clone()) {
                self.text.push_str(&format!("{}\n", declaration(metric, &batch.test)));
            }
        }

        // Many samples share their metric, their tags, or their time, so each is formatted once.
        let prefixes: Vec<String> = batch.metrics.iter().map(point_prefix).collect();
        let suffixes: Vec<String> = batch.tags.iter().map(point_suffix).collect();

        for simultaneous in batch.values.chunk_by(|a, b| a.at_ns == b.at_ns) {
            let time = TimeFormat::Rfc3339Nano.format(simultaneous[0].at_ns);
            for sample in simultaneous {
                let prefix = prefixes[sample.metric].as_str();
                let value = sample.value.to_string();
                self.text.extend([prefix, &time, "\",\"value\":", &value, &suffixes[sample.tags]]);
            }
        }
        0
    }

    fn is_full(&self) -> bool {
        self.text.len() >= MESSAGE_BYTES
    }

    fn take(&mut self, _: u64) -> Vec<Vec<u8>> {
        vec![std::mem::take(&mut self.text).into_bytes()]
    }
}

/// Returns the part of a point's line before its time.
fn point_prefix(metric: &SampleMetric) -> String {
    let name = Value::from(metric.name.as_str());
    format!("{{\"metric\":{name},\"type\":\"Point\",\"data\":{{\"time\":\"")
}

/// Returns the part of a point's line after its value.
fn point_suffix(SampleTags { tags, metadata }: &SampleTags) -> String {
    let tags: Value = tags.iter().collect();
    if metadata.is_empty() {
        return format!(",\"tags\":{tags}}}}}\n");
    }

    let metadata: Value = metadata.iter().collect();
    format!(",\"tags\":{tags},\"metadata\":{metadata}}}}}\n")
}

/// Returns the `Metric` line, which describes a metric and its thresholds in k6's terms. A
/// submetric is the part of a metric that has certain tags, such as `metric{status:200}`.
fn declaration(SampleMetric { name, kind, unit }: &SampleMetric, test: &SampledTest) -> Value {
    let kind = match kind {
        MetricKind::Counter => "counter",
        MetricKind::Gauge => "gauge",
        MetricKind::Rate => "rate",
        MetricKind::Distribution => "trend",
    };
    let contains = match unit {
        SampleUnit::None => "default",
        SampleUnit::Milliseconds => "time",
        SampleUnit::Bytes => "data",
    };

    let all_thresholds = parse_thresholds(test);
    let thresholds: Vec<_> =
        all_thresholds[name].as_array().into_iter().flatten().map(describe_threshold).collect();

    json!({
        "type": "Metric",
        "data": {
            "name": name,
            "type": kind,
            "contains": contains,
            "thresholds": thresholds,
            "submetrics": describe_submetrics(name, &all_thresholds, test),
        },
        "metric": name,
    })
}

/// Returns the script's option `thresholds`, which has a list for each metric or submetric.
fn parse_thresholds(test: &SampledTest) -> Value {
    let Some(json) = &test.thresholds else { return Value::Null };
    // Only a secret that was masked in a number can have made the JSON invalid.
    serde_json::from_str(json).unwrap_or_default()
}

/// k6 writes a threshold as an object if it can stop the test, and otherwise as its expression.
fn describe_threshold(threshold: &Value) -> Value {
    match threshold.get("threshold") {
        Some(expression) if threshold["abortOnFail"] == true => json!({
            "threshold": expression,
            "abortOnFail": true,
            "delayAbortEval": threshold["delayAbortEval"],
        }),
        Some(expression) => expression.clone(),
        None => threshold.clone(),
    }
}

/// Returns the submetrics that thresholds define for a metric, or null if there are none.
fn describe_submetrics(metric: &str, all_thresholds: &Value, test: &SampledTest) -> Value {
    let mut names: Vec<&str> =
        all_thresholds.as_object().into_iter().flat_map(Map::keys).map(String::as_str).collect();
    if test.system_tags.iter().any(|tag| tag == "expected_response") {
        names.retain(|name| *name != BUILT_IN_SUBMETRIC);
        names.push(BUILT_IN_SUBMETRIC);
    }

    let submetrics: Vec<_> =
        names.into_iter().filter_map(|name| describe_submetric(metric, name)).collect();
    if submetrics.is_empty() { Value::Null } else { submetrics.into() }
}

/// Describes `name` if it is a submetric of `metric`, such as `metric{status:200}`.
fn describe_submetric(metric: &str, name: &str) -> Option<Value> {
    let suffix = name.strip_prefix(metric)?.strip_prefix('{')?.strip_suffix('}')?.trim();
    let unquote = |text: &str| text.trim().trim_matches(['"', '\'']).to_owned();

    let mut tags = Map::new();
    for pair in suffix.split(',').filter(|pair| !pair.trim().is_empty()) {
        let (tag, value) = pair.split_once(':').unwrap_or((pair, ""));
        tags.insert(unquote(tag), unquote(value).into());
    }
    Some(json!({ "name": format!("{metric}{{{suffix}}}"), "suffix": suffix, "tags": tags }))
}
