//! Requests that a locustfile sends with a custom client. The engine does not send them, so their
//! latencies and outcomes are less certain.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, DatacenterMetrics, Filter, Histogram, STUCK_TASKS, SparseHistogram, Stats,
    TIMED_IN_PYTHON, Values, series_values,
};
use hyperscale_results::share;

const NAMES_SHOWN: usize = 10;

/// A warning that names the requests that Python has timed, if there are any.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "they are counts")]
pub(crate) fn timed_in_python(stats: &Stats<Histogram>) -> Option<String> {
    let mut counts = BTreeMap::<&str, u64>::new();
    for (key, values) in stats.series.iter().filter(|(key, _)| key.metric == TIMED_IN_PYTHON) {
        let count = values.aggregate(Aggregate::Count, Duration::ZERO).unwrap_or_default();
        *counts.entry(key.tags.get("request").unwrap_or("others")).or_default() += count as u64;
    }
    if counts.is_empty() {
        return None;
    }
    let total = counts.values().sum();

    // Name the most frequent requests, and count the others.
    let mut names: Vec<&str> = counts.keys().copied().collect();
    names.sort_by_key(|name| Reverse(counts[name]));
    let more = match names.split_off(names.len().min(NAMES_SHOWN)).len() {
        0 => String::new(),
        more => format!(", and {more} more in the metric `{TIMED_IN_PYTHON}`"),
    };

    Some(format!(
        "{} of the requests were timed in Python, so their latencies include Python's overhead: {}{more}",
        share(total, stats.requests()),
        names.join(", ")
    ))
}

/// The number of calls of custom clients that never returned, in the workflows of a filter. Their
/// names are unknown, so the rest of the filter is ignored.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is a count")]
pub(crate) fn stuck_calls(
    filter: &Filter,
    scopes: &[DatacenterMetrics<'_, SparseHistogram>],
) -> u64 {
    let filter = Filter { workflow: filter.workflow.clone(), ..Filter::default() };
    match series_values(STUCK_TASKS, &filter, scopes.iter().map(|scope| &scope.stats.series)) {
        Some(Values::Counter(count)) => count.get() as u64,
        Some(_) | None => 0,
    }
}
