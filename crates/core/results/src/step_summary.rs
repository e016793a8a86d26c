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
#[cfg_attr(feature = "schemas", schemars(!from))]
#[serde(from = "Stored")]
pub struct StepSummary {
    /// `workflow/step`.
    pub name: String,
    /// Request counts; iterations are not counted by step.
    pub totals: Totals,
    /// Time from the planned start to the end.
    pub latency_us: Latency,
    /// Time from the actual start to the end.
    pub service_time_us: Latency,
    /// Time from the actual start to the first byte of the response.
    pub first_byte_us: Latency,
    /// Time to open a connection.
    pub connect_us: Latency,
    /// Time of a TLS handshake.
    pub tls_us: Latency,
    /// Each metric of its requests.
    pub metrics: Vec<MetricSummary>,
    /// Tags of the step's requests.
    pub tags: BTreeMap<String, String>,
    /// The mean of each latency phase. Absent in results before 0.2.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phases_us: Option<Phases<f64>>,
    /// The metrics of its `Server-Timing` headers, the longest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub server_timing: Vec<ServerTiming>,
    /// Its slowest requests, the slowest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub slowest: Vec<SlowView>,
}

/// A step as any release wrote it. Commit `1349494` has three of the times only in `metrics`.
#[derive(Deserialize)]
struct Stored {
    name: String,
    totals: Totals,
    latency_us: Latency,
    service_time_us: Latency,
    first_byte_us: Option<Latency>,
    connect_us: Option<Latency>,
    tls_us: Option<Latency>,
    #[serde(default)]
    metrics: Vec<MetricSummary>,
    #[serde(default)]
    tags: BTreeMap<String, String>,
    phases_us: Option<Phases<f64>>,
    #[serde(default)]
    server_timing: Vec<ServerTiming>,
    #[serde(default)]
    slowest: Vec<SlowView>,
}

impl From<Stored> for StepSummary {
    fn from(step: Stored) -> Self {
        let times = |metric| times_of(&step.metrics, metric);
        Self {
            first_byte_us: step.first_byte_us.unwrap_or_else(|| times(BuiltIn::FirstByte)),
            connect_us: step.connect_us.unwrap_or_else(|| times(BuiltIn::Connect)),
            tls_us: step.tls_us.unwrap_or_else(|| times(BuiltIn::Tls)),
            name: step.name,
            totals: step.totals,
            latency_us: step.latency_us,
            service_time_us: step.service_time_us,
            metrics: step.metrics,
            tags: step.tags,
            phases_us: step.phases_us,
            server_timing: step.server_timing,
            slowest: step.slowest,
        }
    }
}

/// Rebuilds a [`Latency`] from the aggregates of a metric. A metric without samples has no
/// aggregates, which gives zeros.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count is whole")]
pub(crate) fn times_of(metrics: &[MetricSummary], metric: BuiltIn) -> Latency {
    let found = metrics.iter().find(|known| known.name == metric.definition().name);
    let value = |name: &str| found.and_then(|found| found.values.get(name)).copied().unwrap_or(0.0);
    let us = |name| nine_digits(value(name) * 1e6);

    Latency {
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
