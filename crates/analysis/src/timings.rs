//! Finds the parts of `Server-Timing` that explain a latency.

use hyperscale_metrics::{PhaseTotals, SlowRequest};
use hyperscale_plan::{Observe, Plan};
use hyperscale_results::{SlowView, TimingChange, micros, millis, server_timing};

/// Minimum fraction of a time that a part must explain to be mentioned.
const NAMED_FROM: f64 = 0.15;
/// Maximum number of server timings or metrics in one claim.
pub(crate) const NAMED_MAX: usize = 3;
/// Parts of `Server-Timing` are taken to overlap if their growth adds up to more than the total
/// growth times this factor.
const OVERLAP_FACTOR: f64 = 1.15;

/// All parts of some responses. `mean_before` gives the earlier mean of a part by its name.
pub(crate) fn all_timings(
    spent: &PhaseTotals,
    mean_before: impl Fn(&str) -> f64,
) -> Vec<TimingChange> {
    server_timing(spent)
        .into_iter()
        .map(|part| TimingChange {
            from_us: mean_before(&part.name),
            to_us: part.mean_us,
            name: part.name,
        })
        .collect()
}

fn growth_us(part: &TimingChange) -> f64 {
    part.to_us - part.from_us
}

/// Selects the parts that explain why requests took `added_us` longer, the largest first.
///
/// Parts can be nested, such as `db` within `app`, but the header does not say so. They are
/// therefore taken from the smallest up. A part that no longer fits into the total is assumed
/// to enclose the earlier ones, and is credited only with its remainder.
pub(crate) fn explaining_timings(added_us: f64, mut parts: Vec<TimingChange>) -> Vec<TimingChange> {
    parts.sort_by(|a, b| a.to_us.total_cmp(&b.to_us));
    let total = parts.iter().find(|part| part.name.eq_ignore_ascii_case("total"));
    let total_us = total.map_or(added_us, growth_us);
    let notable_us = added_us * NAMED_FROM;

    let mut explained_us = 0.0;
    let mut selected = Vec::new();
    for part in parts.into_iter().filter(|part| growth_us(part) >= notable_us) {
        let fits = explained_us + growth_us(&part) <= total_us * OVERLAP_FACTOR;
        let own_us = if fits { growth_us(&part) } else { growth_us(&part) - explained_us };
        if own_us >= notable_us {
            explained_us += own_us;
            selected.push((own_us, part));
        }
    }

    selected.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    selected.into_iter().take(NAMED_MAX).map(|(_, part)| part).collect()
}

/// Like [`explaining_timings`], for requests of which some may have timed out without a header.
pub(crate) fn explaining_timings_of_responses(
    added_us: f64,
    spent: &PhaseTotals,
    parts: Vec<TimingChange>,
) -> Vec<TimingChange> {
    // If over 5 % of the requests had no response, they add time that no header can explain.
    // Parts are then measured against the largest one, but at least 5 % of the added time.
    let has_timeouts = spent.responses * 20 < spent.requests * 19;
    let largest_us = parts.iter().map(growth_us).fold(added_us / 20.0, f64::max);
    let explainable_us = if has_timeouts { added_us.min(largest_us) } else { added_us };

    if added_us > 0.0 { explaining_timings(explainable_us, parts) } else { Vec::new() }
}

/// One of the slowest requests, with the part that explains most of its latency.
pub(crate) fn slow_view(plan: &Plan, slow: &SlowRequest) -> SlowView {
    // `trace` has the trace ID and its sampled flag. A tracing backend stores only sampled
    // traces, so the others get no link.
    let sampled = slow.trace.as_ref().filter(|(_, is_sampled)| *is_sampled);
    let link = plan.run.observe.trace_link.as_ref().zip(sampled);

    // A single request has no earlier value, so all of its latency is to be explained.
    let parts = slow.server.iter().map(|(name, time)| TimingChange {
        name: name.clone(),
        from_us: 0.0,
        to_us: micros(*time),
    });
    let main_parts = explaining_timings(micros(slow.latency), parts.collect());

    SlowView {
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
