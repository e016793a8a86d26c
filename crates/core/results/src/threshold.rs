//! How thresholds are shown and classified. Their final evaluation is in `verdict`.

use std::time::Duration;

use hyperscale_metrics::{Aggregate, BuiltIn, Comparison, Source};
use hyperscale_plan::units::show_duration;
use hyperscale_plan::{DatacenterFilter, Threshold, Unit};
use serde::{Deserialize, Serialize};

use crate::format::job_time;
use crate::number::millis;
use crate::standard_metrics::{is_response_time, is_script_failure_rate};
use crate::step_summary::StepSummary;

/// The state of a threshold.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ThresholdView {
    /// The expression as written in the test, or a sentence if `is_about_load` is true.
    pub expression: String,
    /// True if this is not one of the test's thresholds, and `expression` is a sentence that
    /// describes a problem with the load itself.
    #[serde(default)]
    pub is_about_load: bool,
    /// True if `expression` is the reason for which the run's client has failed it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_from_client: bool,
    /// True if a release before 0.4.0 has added the threshold. It could not make a test pass.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_implicit: bool,
    /// Scope, such as the step `shop/pay`; empty if it applies to the whole job.
    #[serde(default)]
    pub scope: String,
    /// True if the threshold passes. Otherwise, it has failed or is inconclusive.
    pub passed: bool,
    /// The reason, if it neither passed nor failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_judged: Option<String>,
    /// True if it is inconclusive because of an estimate of what users would have seen.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_failing_estimate: bool,
    /// A problem that a release before 0.4.0 has ignored, as k6 does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// Measured value.
    pub value: Option<f64>,
    /// Present if `value` covers only the successful requests, which fail the threshold. This is the
    /// value of all requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_with_failures: Option<f64>,
    /// For a threshold with `every`, the periods in which it failed. `value` is that of the worst one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_periods: Vec<FailedPeriod>,
    /// True if nothing was measured, and `value` is only the 0 that k6 assumes in that case.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_value_assumed: bool,
    /// Unit of the value, such as `seconds`; empty for plain numbers.
    #[serde(default)]
    pub unit: Unit,
    /// The time since which the threshold has been failing, in milliseconds from the start of the
    /// job.
    pub broken_since_ms: Option<u64>,
}

/// One of the periods into which `every` divides a test.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct FailedPeriod {
    /// Start, in milliseconds of test time.
    pub from_ms: u64,
    /// End, in milliseconds of test time.
    pub to_ms: u64,
    /// The value in this period.
    pub value: Option<f64>,
}

impl ThresholdView {
    /// A failed pseudo-threshold that describes a problem with the load itself.
    #[must_use]
    pub fn of_load(sentence: String) -> Self {
        Self { expression: sentence, is_about_load: true, ..Self::default() }
    }

    /// Whether the threshold has neither passed nor is inconclusive.
    #[must_use]
    pub const fn has_failed(&self) -> bool {
        !self.passed && self.not_judged.is_none()
    }

    /// The condition with its scope. Different thresholds of one test have different labels.
    #[must_use]
    pub fn label(&self) -> String {
        label(&self.expression, &self.scope)
    }
}

/// A threshold's condition with its scope, for messages.
#[must_use]
pub fn threshold_label(threshold: &Threshold) -> String {
    label(&threshold.expression, &threshold_scope(threshold))
}

fn label(expression: &str, scope: &str) -> String {
    if scope.is_empty() { expression.to_owned() } else { format!("{expression} ({scope})") }
}

/// Human-readable scope of a threshold; empty if it applies to the whole job.
#[must_use]
pub fn threshold_scope(threshold: &Threshold) -> String {
    let filter = &threshold.filter;

    // Do not repeat filters that the expression already has, as in `latency.p95{step=pay}`.
    let after_brace = threshold.expression.split_once('{').map_or("", |(_, rest)| rest);
    let written = after_brace.rsplit_once('}').map_or("", |(filters, _limit)| filters);
    let describe_filter = |prefix: &str, names: &[String]| {
        let is_new = names.iter().any(|name| !written.contains(name.as_str()));
        is_new.then(|| format!("{prefix}{}", names.join(", ")))
    };

    let datacenters = match &filter.datacenter {
        DatacenterFilter::All => None,
        DatacenterFilter::Each => Some("each datacenter".to_owned()),
        DatacenterFilter::Named(names) => describe_filter("datacenter ", names),
    };
    // `during` restricts a threshold to a time range, while `after` only delays its evaluation.
    let during = threshold
        .during
        .map(|(from, to)| format!("from {} to {}", job_time(millis(from)), job_time(millis(to))));
    let after = (!threshold.after.is_zero())
        .then(|| format!("after {}", job_time(millis(threshold.after))));
    let parts = [
        describe_filter("workflow ", &filter.workflow),
        describe_filter("", &filter.step),
        describe_filter("check ", &filter.check),
        describe_filter("status ", &filter.status),
        describe_filter("server ", filter.server.as_deref().unwrap_or_default()),
        datacenters,
        during,
        threshold.every.map(|period| format!("every {}", show_duration(period))),
        after,
    ];

    let tags =
        filter.tags.iter().map(|(name, values)| describe_filter(&format!("{name} "), values));
    parts.into_iter().chain(tags).flatten().collect::<Vec<_>>().join("; ")
}

/// A threshold without its limit: `latency.p95`, or `latency.p95 of shop/pay`.
pub fn metric_label(threshold: &Threshold) -> String {
    let written = &threshold.expression;
    // A filter such as `{step=pay}` can contain the same characters as the operator.
    let after_filter = written.rfind('}').unwrap_or(0);
    let end = written[after_filter..].find(['<', '>', '=', '!']).map(|at| after_filter + at);
    let metric = written[..end.unwrap_or(written.len())].trim();

    // "failed fails" would read badly.
    let metric = if metric == "failed" { "the error rate threshold" } else { metric };
    match threshold_scope(threshold) {
        scope if scope.is_empty() => metric.to_owned(),
        scope if ["from +", "after +", "every "].iter().any(|word| scope.starts_with(word)) => {
            format!("{metric} {scope}")
        }
        scope => format!("{metric} of {scope}"),
    }
}

/// What a threshold's metric is measured from; `None` if the metric is not built in.
pub fn metric_source(threshold: &Threshold) -> Option<Source> {
    BuiltIn::named(&threshold.metric).map(|metric| metric.definition().source)
}

/// Whether a threshold asks for a value above its limit.
pub const fn is_lower_bound(threshold: &Threshold) -> bool {
    matches!(threshold.op, Comparison::Greater | Comparison::GreaterEqual)
}

/// Whether a threshold is about failed requests, in a test file or in a script.
pub fn is_about_failures(threshold: &Threshold) -> bool {
    threshold.metric == BuiltIn::Failed.definition().name
        || is_script_failure_rate(&threshold.metric)
}

/// The upper limit of a threshold on the time that responses take.
pub fn latency_limit(threshold: &Threshold) -> Option<Duration> {
    let is_upper = matches!(threshold.op, Comparison::Less | Comparison::LessEqual);
    let seconds =
        if threshold.unit == Unit::SECONDS { threshold.value } else { threshold.value / 1e3 };
    let limit = Duration::try_from_secs_f64(seconds).ok()?;
    (is_upper && is_response_time(threshold) && !needs_whole_run(threshold)).then_some(limit)
}

/// Whether the requests of a step may count toward a threshold. Only the filters for names can tell.
pub fn covers_step(threshold: &Threshold, name: &str) -> bool {
    let Threshold { metric, filter, .. } = threshold;
    let (workflow, _) = name.split_once('/').unwrap_or((name, ""));
    let script_tags = metric.split_once('{').map_or("", |(_, tags)| tags.trim_end_matches('}'));
    let script_tag = |key: &str| {
        script_tags.split(',').find_map(|tag| {
            Some(tag.split_once(':').filter(|(own, _)| own.trim() == key)?.1.trim())
        })
    };

    let is_part_of = |step: &String| {
        name.strip_prefix(step).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let has_name = |request: &str| request.contains('*') || name.ends_with(request);
    (filter.workflow.is_empty() || filter.workflow.iter().any(|own| own == workflow))
        && (filter.step.is_empty() || filter.step.iter().any(is_part_of))
        && filter.tags.get("name").is_none_or(|names| names.iter().any(|request| has_name(request)))
        && script_tag("name").is_none_or(has_name)
        && script_tag("scenario").is_none_or(|scenario| scenario == workflow)
}

/// Whether a step's own requests would fail a threshold on the latency or on the error rate.
#[must_use]
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
pub fn is_failed_by_step(threshold: &Threshold, step: &StepSummary) -> bool {
    let StepSummary { name, totals, latency_us, .. } = step;
    if !covers_step(threshold, name) || (step.is_preparation && threshold.filter.step.is_empty()) {
        return false;
    }
    if is_about_failures(threshold) {
        let allowed = if threshold.aggregate == Aggregate::Count { 0.0 } else { threshold.value };
        return totals.failed > 0 && totals.failed as f64 >= allowed * totals.ended() as f64;
    }

    // The nearest lower percentile never overstates the value.
    let value_us = match threshold.aggregate {
        Aggregate::Percentile(99.9..) => latency_us.p99_9,
        Aggregate::Percentile(99.0..) => latency_us.p99,
        Aggregate::Percentile(95.0..) => latency_us.p95,
        Aggregate::Percentile(90.0..) => latency_us.p90,
        Aggregate::Percentile(50.0..) => latency_us.p50,
        Aggregate::Mean => latency_us.mean,
        Aggregate::Max => latency_us.max,
        _ => latency_us.min,
    };
    latency_limit(threshold).is_some_and(|limit| value_us > limit.as_secs_f64() * 1e6)
}

/// Whether a threshold makes no sense for a part of a run. Counts and rates grow with time or load,
/// so only a limit of zero applies to each part as it does to the whole.
pub fn needs_whole_run(threshold: &Threshold) -> bool {
    let is_total = matches!(threshold.aggregate, Aggregate::Count | Aggregate::Rate);
    (is_total && threshold.value > 0.0) || threshold.aggregate == Aggregate::Growth
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_does_not_hide_a_filter_with_the_same_digits() {
        let expression = "failed.count{step=shop/pay} < 500";
        let mut threshold =
            Threshold::of(BuiltIn::Failed, Aggregate::Count, Comparison::Less, 500.0, expression);
        threshold.filter.step = vec!["shop/pay".to_owned()];
        threshold.filter.status = vec!["500".to_owned()];

        assert_eq!(threshold_scope(&threshold), "status 500");
    }
}
