//! The responses of Prometheus's `/api/v1/query`.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;

/// A message of the server is cut to this length.
const MESSAGE_CHARS_MAX: usize = 300;

/// The result of a query.
#[derive(Debug)]
pub(super) struct Response {
    pub(super) series: Vec<Series>,
    /// Whether the query has asked for the samples of a time range.
    pub(super) is_range: bool,
    /// Whether any series is a native histogram, which has no single value.
    pub(super) has_histogram: bool,
}

#[derive(Debug)]
pub(super) struct Series {
    /// Empty if a function has removed the name.
    pub(super) metric: String,
    /// As in the text format: with their braces, or empty.
    pub(super) labels: String,
    /// The same labels, by their names.
    pub(super) label_values: BTreeMap<String, String>,
    /// The time in seconds and the value of each finite sample, the oldest first.
    pub(super) samples: Vec<(f64, f64)>,
}

impl Series {
    /// The value of the latest sample.
    pub(super) fn value(&self) -> Option<f64> {
        Some(self.samples.last()?.1)
    }

    pub(super) fn label(&self, name: &str) -> Option<&str> {
        self.label_values.get(name).map(String::as_str)
    }
}

#[derive(Deserialize)]
struct Body {
    data: Option<Data>,
    error: Option<String>,
    /// Thanos says here that some of its stores have not answered.
    #[serde(default)]
    warnings: Vec<String>,
    /// A cluster of VictoriaMetrics says the same with this.
    #[serde(default, rename = "isPartial")]
    is_partial: bool,
}

/// A time in seconds, and a number as a string.
type RawSample = (f64, String);

#[derive(Deserialize)]
#[serde(tag = "resultType", content = "result", rename_all = "lowercase")]
enum Data {
    Vector(Vec<RawSeries>),
    Matrix(Vec<RawSeries>),
    Scalar(RawSample),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RawSeries {
    metric: BTreeMap<String, String>,
    value: Option<RawSample>,
    values: Vec<RawSample>,
    histogram: Option<IgnoredAny>,
}

/// Returns the result, or the reason why the server has given none, or only a part.
pub(super) fn parse(body: &[u8]) -> Result<Response, String> {
    let body: Body = serde_json::from_slice(body)
        .map_err(|error| format!("the response is not one of Prometheus's query API ({error})"))?;
    let Some(data) = body.data.filter(|_| body.error.is_none()) else {
        let error = body.error.unwrap_or_else(|| "the response has no data".to_owned());
        return Err(error.chars().take(MESSAGE_CHARS_MAX).collect());
    };

    // Prometheus 2 lists its hints about a query's style among the warnings.
    let warning = body.warnings.iter().find(|warning| !warning.starts_with("PromQL info"));
    if let Some(warning) = warning {
        let warning: String = warning.chars().take(MESSAGE_CHARS_MAX).collect();
        return Err(format!("the response may be incomplete ({warning})"));
    }
    if body.is_partial {
        return Err("the response is incomplete, because a storage node is down".to_owned());
    }

    let is_range = matches!(data, Data::Matrix(_));
    let raw = match data {
        Data::Vector(all) | Data::Matrix(all) => all,
        Data::Scalar(value) => vec![RawSeries { value: Some(value), ..RawSeries::default() }],
    };
    let has_histogram = raw.iter().any(|series| series.histogram.is_some());
    Ok(Response { series: raw.into_iter().map(Series::from).collect(), is_range, has_histogram })
}

impl From<RawSeries> for Series {
    fn from(RawSeries { metric: mut label_values, value, values, .. }: RawSeries) -> Self {
        let metric = label_values.remove("__name__").unwrap_or_default();
        let pairs: Vec<String> = (label_values.iter())
            .map(|(name, value)| format!("{name}={}", serde_json::Value::from(value.as_str())))
            .collect();
        let labels =
            if pairs.is_empty() { String::new() } else { format!("{{{}}}", pairs.join(",")) };

        let samples = value.into_iter().chain(values).filter_map(|(at, value)| {
            Some((at, value.parse().ok().filter(|value: &f64| value.is_finite())?))
        });
        Self { metric, labels, label_values, samples: samples.collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partial_response_has_no_values() {
        let with = |field: &str| {
            let data = r#""data":{"resultType":"vector","result":[{"metric":{},"value":[1,"0"]}]}"#;
            parse(format!("{{{data},{field}}}").as_bytes()).map(|response| response.series.len())
        };

        assert!(
            with(r#""warnings":["receive series from store-1: EOF"]"#)
                .unwrap_err()
                .contains("store-1")
        );
        assert!(with(r#""isPartial":true"#).is_err());
        assert_eq!(with(r#""warnings":["PromQL info: metric might not be a counter"]"#), Ok(1));
    }
}
