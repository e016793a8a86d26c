//! k6's JSON lines: a `Metric` before the first `Point` of each metric.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_metrics::{
    MetricKind, SampleBatch, SampleMetric, SampleTags, SampleUnit, SampledTest, Tags,
};
use serde_json::{Map, Value, json};

use crate::samples::csv::TimeFormat;
use crate::samples::lane::MESSAGE_BYTES;
use crate::samples::variables::Variables;
use crate::samples::{Encoder, Format, Place, SampleOutput};

pub(super) const KIND: &str = "k6-json";

/// The submetric that k6 always defines if requests have its tag, even without a threshold.
const EXPECTED: &str = "http_req_duration{expected_response:true}";

pub(super) fn read(argument: &str, _: &mut Variables) -> Result<SampleOutput, String> {
    let interval = Duration::from_millis(200);
    Ok(SampleOutput { interval, place: Place::file(argument), format: Format::Json })
}

#[derive(Default)]
pub(super) struct Json {
    declared: BTreeSet<String>,
    text: String,
}

fn object(tags: &Tags) -> Value {
    tags.iter().collect()
}

/// The end of a point's line.
fn tail(SampleTags { tags, metadata }: &SampleTags) -> String {
    match metadata.is_empty() {
        true => format!(",\"tags\":{}}}}}\n", object(tags)),
        false => format!(",\"tags\":{},\"metadata\":{}}}}}\n", object(tags), object(metadata)),
    }
}

/// A threshold is an object only if it can stop the test.
fn threshold(given: &Value) -> Value {
    match (given.get("threshold"), given["abortOnFail"] == true) {
        (Some(source), true) => {
            json!({ "threshold": source, "abortOnFail": true, "delayAbortEval": given["delayAbortEval"] })
        }
        (Some(source), false) => source.clone(),
        (None, _) => given.clone(),
    }
}

/// Describes `name` if it is a submetric of `metric`, such as `metric{status:200}`.
fn submetric(metric: &str, name: &str) -> Option<Value> {
    let suffix = name.strip_prefix(metric)?.strip_prefix('{')?.strip_suffix('}')?.trim();
    let clean = |text: &str| text.trim().trim_matches(['"', '\'']).to_owned();
    let pairs = suffix.split(',').filter(|pair| !pair.trim().is_empty());
    let pairs = pairs.map(|pair| pair.split_once(':').unwrap_or((pair, "")));
    let tags: Map<_, _> = pairs.map(|(name, value)| (clean(name), clean(value).into())).collect();
    Some(json!({ "name": format!("{metric}{{{suffix}}}"), "suffix": suffix, "tags": tags }))
}

fn declaration(SampleMetric { name, kind, unit }: &SampleMetric, test: &SampledTest) -> Value {
    // Only a secret that was masked in a number can have made the JSON invalid.
    let thresholds = test.thresholds.as_deref().map(serde_json::from_str::<Value>);
    let thresholds = thresholds.and_then(Result::ok).unwrap_or_default();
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
    let own: Vec<_> = thresholds[name].as_array().into_iter().flatten().map(threshold).collect();
    let judged = thresholds.as_object().into_iter().flat_map(Map::keys).map(String::as_str);
    let expected =
        test.system_tags.iter().any(|tag| tag == "expected_response").then_some(EXPECTED);
    let parts = judged.filter(|part| Some(*part) != expected).chain(expected);
    let parts: Vec<_> = parts.filter_map(|part| submetric(name, part)).collect();
    let submetrics = (!parts.is_empty()).then_some(parts);
    json!({
        "type": "Metric",
        "data": { "name": name, "type": kind, "contains": contains, "thresholds": own, "submetrics": submetrics },
        "metric": name,
    })
}

impl Encoder for Json {
    fn add(&mut self, batch: &SampleBatch) -> u64 {
        for metric in batch.metrics.iter().filter(|it| self.declared.insert(it.name.clone())) {
            self.text.push_str(&format!("{}\n", declaration(metric, &batch.test)));
        }
        let head = |metric: &SampleMetric| {
            let name = Value::from(metric.name.as_str());
            format!("{{\"metric\":{name},\"type\":\"Point\",\"data\":{{\"time\":\"")
        };
        let heads: Vec<String> = batch.metrics.iter().map(head).collect();
        let tails: Vec<String> = batch.tags.iter().map(tail).collect();
        for of_moment in batch.values.chunk_by(|a, b| a.at_ns == b.at_ns) {
            let time = TimeFormat::Rfc3339Nano.write(of_moment[0].at_ns);
            for sample in of_moment {
                let (head, tail) = (&heads[sample.metric], &tails[sample.tags]);
                let value = sample.value.to_string();
                self.text.extend([head.as_str(), &time, "\",\"value\":", &value, tail]);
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
