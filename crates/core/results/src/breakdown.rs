//! The latency breakdown of a step in the summary.

use std::time::Duration;

use hyperscale_metrics::{Fixed, Phases, SlowRequest, Spent};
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

/// Minimum share of a time for a phase or a server timing to be mentioned.
pub(crate) const NAMED_FROM: f64 = 0.2;
/// Maximum number of server timings or metrics in one sentence.
pub(crate) const NAMED_MAX: usize = 3;

/// A part of `Server-Timing` at two times, in microseconds.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Growth {
    pub(crate) name: String,
    pub(crate) from: f64,
    pub(crate) to: f64,
}

impl Growth {
    /// The parts that explain an added time, the largest first. The header does not say which parts
    /// enclose others, so they are taken from the smallest up. One that would count the same time
    /// again is left out, unless it has enough time of its own.
    pub(crate) fn explaining(added: f64, parts: impl Iterator<Item = Self>) -> Vec<Self> {
        let mut parts: Vec<Self> = parts.collect();
        parts.sort_by(|a, b| a.to.total_cmp(&b.to));
        let total = parts.iter().find(|it| it.name.eq_ignore_ascii_case("total"));
        let (least, whole) = (added * NAMED_FROM * 0.75, total.map_or(added, |it| it.to - it.from));
        let (mut explained, mut named) = (0.0, Vec::new());
        for part in parts.into_iter().filter(|it| it.to - it.from >= least) {
            let grown = part.to - part.from;
            let own = if explained + grown <= whole * 1.15 { grown } else { grown - explained };
            if own >= least {
                explained += own;
                named.push((own, part));
            }
        }
        named.sort_by(|a, b| b.0.total_cmp(&a.0));
        named.into_iter().take(NAMED_MAX).map(|(_, part)| part).collect()
    }

    /// Like [`Self::explaining`], for requests of which some may have timed out without a header.
    pub(crate) fn of_responses(added: f64, spent: &Spent, parts: Vec<Self>) -> Vec<Self> {
        let has_timeouts = spent.responses * 20 < spent.requests * 19;
        let most = parts.iter().map(|it| it.to - it.from).fold(added / 20.0, f64::max);
        match added > 0.0 {
            true => Self::explaining(
                if has_timeouts { added.min(most) } else { added },
                parts.into_iter(),
            ),
            false => Vec::new(),
        }
    }

    /// The parts of some responses, each with its earlier mean.
    pub(crate) fn of(spent: &Spent, before: impl Fn(&str) -> f64) -> impl Iterator<Item = Self> {
        let parts = server_timing(spent).into_iter();
        parts.map(move |it| Self { from: before(&it.name), to: it.mean_us, name: it.name })
    }

    /// A clause about these parts, if there are any.
    pub(crate) fn clause(parts: &[Self]) -> Option<String> {
        let clause =
            |it: &Self| format!("`{}` went from {} to {}", it.name, us(it.from), us(it.to));
        let clauses: Vec<_> = parts.iter().map(clause).collect();
        (!parts.is_empty())
            .then(|| format!("`Server-Timing`, {} per response", clauses.join(", and ")))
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
pub(crate) fn phases_us(spent: &Spent) -> Option<Phases<f64>> {
    (!spent.is_empty()).then(|| spent.phases.map(|sum| mean_us(sum, spent.requests)))
}

/// Sorted by mean, the longest first.
pub(crate) fn server_timing(spent: &Spent) -> Vec<ServerTiming> {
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
        let sampled = slow.trace.as_ref().filter(|(_, is_sampled)| *is_sampled);
        let link = plan.run.observe.trace_link.as_ref().zip(sampled);
        let parts = slow.server.iter();
        let parts = parts.map(|it| Growth { name: it.0.clone(), from: 0.0, to: micros(it.1) });
        let largest = Growth::explaining(micros(slow.latency), parts).into_iter().next();
        Self {
            largest_part: largest.map(|it| it.name),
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
