//! The latency breakdown of a step in the summary.

use std::time::Duration;

use hyperscale_metrics::{Fixed, PhaseTotals, Phases, SlowRequest};
use hyperscale_plan::{Observe, Plan};
use serde::{Deserialize, Serialize};

use crate::format::us;
use crate::number::{millis, nine_digits};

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
    /// Time from the planned start to the end.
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

/// Minimum fraction of a time that a phase must explain to be mentioned.
pub(crate) const NAMED_FROM: f64 = 0.2;
/// Maximum number of server timings or metrics in one sentence.
pub(crate) const NAMED_MAX: usize = 3;
/// Parts of `Server-Timing` are taken to overlap if their growth adds up to more than the total
/// growth times this factor.
const OVERLAP_FACTOR: f64 = 1.15;

/// A part of `Server-Timing` before and after latency rose, in microseconds.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TimingGrowth {
    pub(crate) name: String,
    pub(crate) from: f64,
    pub(crate) to: f64,
}

impl TimingGrowth {
    /// All parts of some responses. `mean_before` gives the earlier mean of a part by its name.
    pub(crate) fn all(spent: &PhaseTotals, mean_before: impl Fn(&str) -> f64) -> Vec<Self> {
        server_timing(spent)
            .into_iter()
            .map(|part| Self { from: mean_before(&part.name), to: part.mean_us, name: part.name })
            .collect()
    }

    fn added_us(&self) -> f64 {
        self.to - self.from
    }

    /// Selects the parts that explain why requests took `added_us` longer, the largest first.
    ///
    /// Parts can be nested, such as `db` within `app`, but the header does not say so. They are
    /// therefore taken from the smallest up. A part that no longer fits into the total is assumed
    /// to enclose the earlier ones, and is credited only with its remainder.
    pub(crate) fn explaining(added_us: f64, mut parts: Vec<Self>) -> Vec<Self> {
        parts.sort_by(|a, b| a.to.total_cmp(&b.to));
        let total = parts.iter().find(|part| part.name.eq_ignore_ascii_case("total"));
        let total_us = total.map_or(added_us, Self::added_us);
        // A part is mentioned from 15 % of the added time, a little less than a phase needs.
        let notable_us = added_us * NAMED_FROM * 0.75;

        let mut explained_us = 0.0;
        let mut selected = Vec::new();
        for part in parts.into_iter().filter(|part| part.added_us() >= notable_us) {
            let fits = explained_us + part.added_us() <= total_us * OVERLAP_FACTOR;
            let own_us = if fits { part.added_us() } else { part.added_us() - explained_us };
            if own_us >= notable_us {
                explained_us += own_us;
                selected.push((own_us, part));
            }
        }

        selected.sort_by(|(a, _), (b, _)| b.total_cmp(a));
        selected.into_iter().take(NAMED_MAX).map(|(_, part)| part).collect()
    }

    /// Like [`Self::explaining`], for requests of which some may have timed out without a header.
    pub(crate) fn explaining_responses(
        added_us: f64,
        spent: &PhaseTotals,
        parts: Vec<Self>,
    ) -> Vec<Self> {
        // If over 5 % of the requests had no response, they add time that no header can explain.
        // Parts are then measured against the largest one, but at least 5 % of the added time.
        let has_timeouts = spent.responses * 20 < spent.requests * 19;
        let largest_us = parts.iter().map(Self::added_us).fold(added_us / 20.0, f64::max);
        let explainable_us = if has_timeouts { added_us.min(largest_us) } else { added_us };

        if added_us > 0.0 { Self::explaining(explainable_us, parts) } else { Vec::new() }
    }

    /// A clause about these parts that can follow the word "in", or `None` if there are no parts.
    pub(crate) fn clause(parts: &[Self]) -> Option<String> {
        if parts.is_empty() {
            return None;
        }

        let clauses: Vec<_> = parts
            .iter()
            .map(|part| format!("`{}` went from {} to {}", part.name, us(part.from), us(part.to)))
            .collect();
        Some(format!("`Server-Timing`, {} per response", clauses.join(", and ")))
    }
}

fn micros(time: Duration) -> f64 {
    nine_digits(time.as_secs_f64() * 1e6)
}

#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn mean_us(sum: Fixed, count: u64) -> f64 {
    nine_digits(sum.get() * 1e6 / count.max(1) as f64)
}

/// The mean of each phase, if phases were recorded.
pub(crate) fn phases_us(spent: &PhaseTotals) -> Option<Phases<f64>> {
    (!spent.is_empty()).then(|| spent.phases.map(|sum| mean_us(sum, spent.requests)))
}

/// The mean time of a request over all its phases, if phases were recorded.
pub(crate) fn mean_request_us(spent: &PhaseTotals) -> Option<f64> {
    phases_us(spent).map(|phases| phases.all().iter().sum())
}

/// The parts of the `Server-Timing` headers of some responses, the longest mean first.
pub(crate) fn server_timing(spent: &PhaseTotals) -> Vec<ServerTiming> {
    let parts = spent.server.iter().map(|part| ServerTiming {
        name: part.name.clone(),
        mean_us: mean_us(part.sum, spent.responses),
        max_us: micros(part.max.duration()),
    });
    let mut parts: Vec<_> = parts.collect();
    parts.sort_by(|a, b| b.mean_us.total_cmp(&a.mean_us));
    parts
}

impl SlowView {
    pub(crate) fn of(plan: &Plan, slow: &SlowRequest) -> Self {
        // `trace` has the trace ID and its sampled flag. A tracing backend stores only sampled
        // traces, so the others get no link.
        let sampled = slow.trace.as_ref().filter(|(_, is_sampled)| *is_sampled);
        let link = plan.run.observe.trace_link.as_ref().zip(sampled);

        // A single request has no earlier value, so all of its latency is to be explained.
        let parts = slow.server.iter().map(|(name, time)| TimingGrowth {
            name: name.clone(),
            from: 0.0,
            to: micros(*time),
        });
        let main_parts = TimingGrowth::explaining(micros(slow.latency), parts.collect());

        Self {
            largest_part: main_parts.into_iter().next().map(|part| part.name),
            at_ms: millis(slow.at),
            latency_us: micros(slow.latency),
            phases_us: slow.phases.map(micros),
            outcome: slow.outcome.as_str().to_owned(),
            status: slow.status,
            request: slow.request.clone(),
            trace_id: slow.trace.as_ref().map(|(id, _)| id.clone()),
            trace_link: link.map(|(link, (id, _))| link.replace(Observe::TRACE_ID, id)),
            server_timing_us: slow
                .server
                .iter()
                .map(|(name, time)| (name.clone(), micros(*time)))
                .collect(),
        }
    }
}
