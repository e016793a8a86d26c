//! The summary of a step.

use std::collections::BTreeMap;

use hyperscale_metrics::{BuiltIn, Phases};
use serde::{Deserialize, Serialize};

use crate::breakdown::{ServerTiming, SlowView};
use crate::number::nine_digits;
use crate::totals::{Latency, MetricSummary, Totals};

/// The metrics of one step over the whole job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct StepSummary {
    /// `workflow/step`.
    pub name: String,
    /// True if it only prepares the load or cleans up after it, so that the totals leave it out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_preparation: bool,
    /// Request counts; iterations are not counted by step.
    pub totals: Totals,
    /// Time from the start to the end.
    pub latency_us: Latency,
    /// Time from the actual start to the end.
    pub service_time_us: Latency,
    /// Time from the actual start to the first byte of the response.
    #[serde(default)]
    pub first_byte_us: Latency,
    /// Time to open a connection.
    #[serde(default)]
    pub connect_us: Latency,
    /// Time of a TLS handshake.
    #[serde(default)]
    pub tls_us: Latency,
    /// Each metric of its requests.
    #[serde(default)]
    pub metrics: Vec<MetricSummary>,
    /// Tags of the step's requests.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
    /// The mean of each latency phase. Absent in results before 0.2.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phases_us: Option<Phases<f64>>,
    /// The metrics of its `Server-Timing` headers, the longest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub server_timing: Vec<ServerTiming>,
    /// Its slowest requests, the slowest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slowest: Vec<SlowView>,
}

impl Latency {
    /// Rebuilds a [`Latency`] from the aggregates of a metric. A metric without samples has no
    /// aggregates, which gives zeros.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count is whole")]
    #[must_use]
    pub fn of_metric(metrics: &[MetricSummary], metric: BuiltIn) -> Self {
        let found = metrics.iter().find(|known| known.name == metric.definition().name);
        let value =
            |name: &str| found.and_then(|found| found.values.get(name)).copied().unwrap_or(0.0);
        let us = |name| nine_digits(value(name) * 1e6);

        Self {
            count: value("count") as u64,
            min: us("min"),
            mean: us("avg"),
            p50: us("med"),
            p90: us("p90"),
            p95: us("p95"),
            p99: us("p99"),
            p99_9: us("p99.9"),
            max: us("max"),
        }
    }
}
