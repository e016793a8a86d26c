//! Tells the standard metrics from custom ones, whose names may begin in the same way.

use hyperscale_metrics::{BuiltIn, Threshold};
use hyperscale_plan::{FlowMetric, Plan};

const SCRIPT_FAILURE_RATE: &str = "http_req_failed";
/// The times that a script records for each request.
const SCRIPT_REQUEST_TIMES: [&str; 7] = [
    "http_req_blocked",
    "http_req_connecting",
    "http_req_duration",
    "http_req_receiving",
    "http_req_sending",
    "http_req_tls_handshaking",
    "http_req_waiting",
];
/// The other metrics of a script that repeat the statistics of every test.
const SCRIPT_TOTALS: [&str; 8] = [
    "checks",
    "data_received",
    "data_sent",
    "dropped_iterations",
    "http_reqs",
    "iterations",
    "vus",
    "vus_max",
];

/// Whether a metric only repeats what the statistics of steps, checks, and iterations say.
#[must_use]
pub fn is_standard_metric(plan: &Plan, name: &str) -> bool {
    let is_script_metric =
        is_script_request_metric(name) || SCRIPT_TOTALS.contains(&without_tags(name));

    BuiltIn::named(name).is_some()
        || without_tags(name) == FlowMetric::IterationDuration.name()
        || (plan.policies.records_own_metrics && is_script_metric)
}

/// Whether a threshold names a series that no step shows: a custom metric, or some tagged requests of
/// a script.
pub(crate) fn has_own_series(plan: &Plan, threshold: &Threshold) -> bool {
    let is_of_tagged_requests =
        is_script_request_metric(&threshold.metric) && selects_some_requests(threshold);
    !threshold.is_about_servers()
        && (is_of_tagged_requests || !is_standard_metric(plan, &threshold.metric))
}

/// Whether a metric has a time or the outcome of each request of a script.
pub fn is_script_request_metric(name: &str) -> bool {
    is_script_failure_rate(name) || SCRIPT_REQUEST_TIMES.contains(&without_tags(name))
}

/// Whether a metric is k6's error rate, with or without tags.
pub fn is_script_failure_rate(name: &str) -> bool {
    without_tags(name) == SCRIPT_FAILURE_RATE
}

/// Whether a threshold is on a time that includes the wait for the target's response.
pub fn is_response_time(threshold: &Threshold) -> bool {
    use BuiltIn::{FirstByte, Latency, ServiceTime};

    matches!(BuiltIn::named(&threshold.metric), Some(Latency | ServiceTime | FirstByte))
        || matches!(without_tags(&threshold.metric), "http_req_duration" | "http_req_waiting")
}

/// Whether a threshold singles out some of the requests of its workflows.
pub fn selects_some_requests(threshold: &Threshold) -> bool {
    let Threshold { metric, filter, .. } = threshold;
    let script_tags = metric.split_once('{').map_or("", |(_, tags)| tags);
    let has_narrow_tag = script_tags
        .split(',')
        .filter_map(|tag| tag.split_once(':'))
        .any(|(name, _)| !matches!(name.trim(), "scenario" | "expected_response" | "status"));
    has_narrow_tag || !filter.step.is_empty() || !filter.tags.is_empty()
}

/// Removes the tags from the name of a submetric, such as `http_reqs{status:200}`.
#[must_use]
pub fn without_tags(name: &str) -> &str {
    name.split_once('{').map_or(name, |(metric, _tags)| metric.trim_end())
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::Policies;

    use super::*;

    #[test]
    fn a_custom_metric_may_begin_like_a_standard_one() {
        let policies = Policies { records_own_metrics: true, ..Policies::default() };
        let plan = Plan { policies, ..crate::sample::result().plan };

        for name in ["data_sent", "vus_max", "http_req_failed", "iteration_duration", "checks"] {
            assert!(is_standard_metric(&plan, name), "{name}");
            assert!(is_standard_metric(&plan, &format!("{name}{{a:b}}")), "{name}");
            assert!(!is_standard_metric(&plan, &format!("{name}_by_cart")), "{name}");
        }
    }
}
