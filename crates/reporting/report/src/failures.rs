//! Counts what went wrong in iterations, as opposed to requests.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hyperscale_metrics::{FlowMetric, Values};
use hyperscale_results::{JobResult, plain, pluralize};

/// How often something has happened in a workflow for one reason.
pub(crate) struct ReasonCount<'a> {
    pub(crate) workflow: &'a str,
    pub(crate) reason: &'a str,
    pub(crate) count: u64,
}

/// One sentence for each reason why iterations failed, and each loop that reached its maximum.
#[must_use]
pub fn flow_lines(result: &JobResult) -> Vec<String> {
    let mut lines = Vec::new();
    for ReasonCount { workflow, reason, count } in
        flow_counts(result, FlowMetric::IterationFailures)
    {
        let iterations = pluralize(count, "iteration");
        lines.push(plain(&format!("{workflow}: {iterations} failed: {reason}")));
    }

    lines.extend(loops_at_max(result));
    lines
}

pub(crate) fn loops_at_max(result: &JobResult) -> impl Iterator<Item = String> {
    let loops = flow_counts(result, FlowMetric::LoopsAtMax).into_iter();
    loops.map(|ReasonCount { workflow, reason: name, count }| {
        plain(&format!("{workflow}: `{name}` stopped at its `max`, {}", pluralize(count, "time")))
    })
}

pub(crate) fn flow_counts(result: &JobResult, metric: FlowMetric) -> Vec<ReasonCount<'_>> {
    match metric.tag() {
        Some(tag) if result.plan.records(metric) => counts_by_tag(result, metric.name(), tag),
        _ => Vec::new(),
    }
}

pub(crate) fn exception_counts(result: &JobResult) -> Vec<ReasonCount<'_>> {
    counts_by_tag(result, hyperscale_plan::SCRIPT_ERRORS, "error")
}

/// The sums of a counter by workflow and by the value of a tag, the largest first.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "they are counts")]
fn counts_by_tag<'a>(result: &'a JobResult, counter: &str, tag: &str) -> Vec<ReasonCount<'a>> {
    let mut sums = BTreeMap::new();
    for (key, values) in result.series.iter().flat_map(|point| &point.stats.series) {
        if key.metric == counter
            && let Values::Counter(sum) = values
        {
            // The overflow series has neither tag.
            let workflow = key.tags.get("workflow").unwrap_or("any");
            let reason = key.tags.get(tag).unwrap_or("others");
            *sums.entry((workflow, reason)).or_default() += sum.get() as u64;
        }
    }

    let mut counts: Vec<_> = sums
        .into_iter()
        .map(|((workflow, reason), count)| ReasonCount { workflow, reason, count })
        .collect();
    counts.sort_by_key(|reason| Reverse(reason.count));
    counts
}
