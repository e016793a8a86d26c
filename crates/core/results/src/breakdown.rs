//! The latency breakdown of a step in the summary.

use std::time::Duration;

use hyperscale_metrics::{Fixed, PhaseTotals, Phases};
use serde::{Deserialize, Serialize};

use crate::number::nine_digits;

/// One metric of the `Server-Timing` header.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ServerTiming {
    /// The name that the server gave it.
    pub name: String,
    /// Mean over all responses of the step, including those without this metric.
    pub mean_us: f64,
    /// Maximum over all responses of the step.
    pub max_us: f64,
}

/// One of the slowest requests of a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct SlowView {
    /// Planned start, in job time.
    pub at_ms: u64,
    /// Time from the start to the end.
    pub latency_us: f64,
    /// The latency by phase.
    pub phases_us: Phases<f64>,
    /// Outcome of the request.
    pub outcome: String,
    /// Status code, if there was a response.
    pub status: Option<u16>,
    /// Method and URL without the query; empty for protocols other than HTTP.
    pub request: String,
    /// Trace ID, if the request had one.
    pub trace_id: Option<String>,
    /// URL of the trace, if the test has a link template and the trace was sampled.
    pub trace_link: Option<String>,
    /// The parts of the `Server-Timing` header, each as a name and microseconds.
    #[cfg_attr(feature = "schemas", schemars(with = "Vec<hyperscale_model::opaque::Array>"))]
    pub server_timing_us: Vec<(String, f64)>,
    /// The name of the largest of those that does not merely enclose others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub largest_part: Option<String>,
}

/// A time in microseconds, with nine digits.
#[must_use]
pub fn micros(time: Duration) -> f64 {
    nine_digits(time.as_secs_f64() * 1e6)
}

#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn mean_us(sum: Fixed, count: u64) -> f64 {
    nine_digits(sum.get() * 1e6 / count.max(1) as f64)
}

/// The mean of each phase, if phases were recorded.
pub fn phases_us(spent: &PhaseTotals) -> Option<Phases<f64>> {
    (!spent.is_empty()).then(|| spent.phases.map(|sum| mean_us(sum, spent.requests)))
}

/// The mean time of a request over all its phases, if phases were recorded.
pub fn mean_request_us(spent: &PhaseTotals) -> Option<f64> {
    phases_us(spent).map(|phases| phases.all().iter().sum())
}

/// The parts of the `Server-Timing` headers of some responses, the longest mean first.
pub fn server_timing(spent: &PhaseTotals) -> Vec<ServerTiming> {
    let parts = spent.server.iter().map(|part| ServerTiming {
        name: part.name.clone(),
        mean_us: mean_us(part.sum, spent.responses),
        max_us: micros(part.max.duration()),
    });
    let mut parts: Vec<_> = parts.collect();
    parts.sort_by(|a, b| b.mean_us.total_cmp(&a.mean_us));
    parts
}
