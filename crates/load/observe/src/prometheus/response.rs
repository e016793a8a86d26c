//! The responses of Prometheus's `/api/v1/query`.

use std::collections::BTreeMap;

use serde::Deserialize;

/// The result of a query.
#[derive(Debug)]
pub(super) struct Response {
    pub(super) series: Vec<Series>,
    /// Whether the query has asked for the samples of a time range.
    pub(super) is_range: bool,
}

#[derive(Debug)]
pub(super) struct Series {
    /// Empty if a function has removed the name.
    pub(super) metric: String,
    /// As in the text format: with their braces, or empty.
    pub(super) labels: String,
    /// The time in seconds and the value of each finite sample, the oldest first.
    pub(super) samples: Vec<(f64, f64)>,
}

impl Response {
    /// The value, if the result is a single number.
    pub(super) fn scalar(&self) -> Option<f64> {
        Some(self.series.first()?.samples.first()?.1)
    }
}

#[derive(Deserialize)]
struct Body {
    data: Option<Data>,
    error: Option<String>,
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

/// A native histogram has neither `value` nor `values`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct RawSeries {
    metric: BTreeMap<String, String>,
    value: Option<RawSample>,
    values: Vec<RawSample>,
}

/// Returns the result, or the server's reason for refusing the query.
pub(super) fn parse(body: &[u8]) -> Result<Response, String> {
    let body: Body = serde_json::from_slice(body)
        .map_err(|error| format!("the response is not one of Prometheus's query API ({error})"))?;
    let Some(data) = body.data.filter(|_| body.error.is_none()) else {
        let error = body.error.unwrap_or_else(|| "the response has no data".to_owned());
        return Err(error.chars().take(300).collect());
    };

    let is_range = matches!(data, Data::Matrix(_));
    let raw = match data {
        Data::Vector(all) | Data::Matrix(all) => all,
        Data::Scalar(value) => vec![RawSeries { value: Some(value), ..RawSeries::default() }],
    };
    Ok(Response { series: raw.into_iter().map(Series::from).collect(), is_range })
}

impl From<RawSeries> for Series {
    fn from(RawSeries { metric: mut labels, value, values }: RawSeries) -> Self {
        let metric = labels.remove("__name__").unwrap_or_default();
        let pairs: Vec<String> = (labels.iter())
            .map(|(name, value)| format!("{name}={}", serde_json::Value::from(value.as_str())))
            .collect();
        let labels =
            if pairs.is_empty() { String::new() } else { format!("{{{}}}", pairs.join(",")) };

        let samples = value.into_iter().chain(values).filter_map(|(at, value)| {
            Some((at, value.parse().ok().filter(|value: &f64| value.is_finite())?))
        });
        Self { metric, labels, samples: samples.collect() }
    }
}
