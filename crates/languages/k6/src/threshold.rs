//! k6's thresholds: `metric{tag:value}` with conditions such as `p(95)<500`.
//!
//! A metric with tags is a *submetric*, which has only the samples with those tags.

use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, Comparison, Filter, MetricKind, Threshold, Unit, series_of_script,
};
use hyperscale_plan::{Metric, SCRIPT_ERRORS};
use hyperscale_script::Kind;
use serde_json::Value;

use crate::duration::{InvalidDuration, parse_duration};
use crate::inspect::CustomMetric;

/// k6's built-in metrics: name, kind, and whether the values are times.
const BUILT_IN_METRICS: &[(&str, MetricKind, bool)] = &[
    ("browser_data_received", MetricKind::Counter, false),
    ("browser_data_sent", MetricKind::Counter, false),
    ("browser_http_req_duration", MetricKind::Distribution, true),
    ("browser_http_req_failed", MetricKind::Rate, false),
    ("browser_web_vital_cls", MetricKind::Distribution, false),
    ("browser_web_vital_fcp", MetricKind::Distribution, true),
    ("browser_web_vital_fid", MetricKind::Distribution, true),
    ("browser_web_vital_inp", MetricKind::Distribution, true),
    ("browser_web_vital_lcp", MetricKind::Distribution, true),
    ("browser_web_vital_ttfb", MetricKind::Distribution, true),
    ("checks", MetricKind::Rate, false),
    ("data_received", MetricKind::Counter, false),
    ("data_sent", MetricKind::Counter, false),
    ("dropped_iterations", MetricKind::Counter, false),
    ("group_duration", MetricKind::Distribution, true),
    ("http_req_blocked", MetricKind::Distribution, true),
    ("http_req_connecting", MetricKind::Distribution, true),
    ("http_req_duration", MetricKind::Distribution, true),
    ("http_req_failed", MetricKind::Rate, false),
    ("http_req_receiving", MetricKind::Distribution, true),
    ("http_req_sending", MetricKind::Distribution, true),
    ("http_req_tls_handshaking", MetricKind::Distribution, true),
    ("http_req_waiting", MetricKind::Distribution, true),
    ("http_reqs", MetricKind::Counter, false),
    ("iteration_duration", MetricKind::Distribution, true),
    ("iterations", MetricKind::Counter, false),
    ("vus", MetricKind::Gauge, false),
    ("vus_max", MetricKind::Gauge, false),
    ("grpc_req_duration", MetricKind::Distribution, true),
    ("grpc_streams", MetricKind::Counter, false),
    ("grpc_streams_msgs_received", MetricKind::Counter, false),
    ("grpc_streams_msgs_sent", MetricKind::Counter, false),
    ("ws_connecting", MetricKind::Distribution, true),
    ("ws_ping", MetricKind::Distribution, true),
    ("ws_msgs_received", MetricKind::Counter, false),
    ("ws_msgs_sent", MetricKind::Counter, false),
    ("ws_session_duration", MetricKind::Distribution, true),
    ("ws_sessions", MetricKind::Counter, false),
];

/// Comparison operators, longer ones first.
const OPERATORS: &[(&str, Comparison)] = &[
    ("===", Comparison::Equal),
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::LessEqual),
    (">=", Comparison::GreaterEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

/// What is wrong with an entry of the option `thresholds`.
#[derive(Debug, thiserror::Error)]
pub enum InvalidThreshold {
    #[error("threshold on {metric}: invalid tags; write {}{{name:value}}", base_name(.metric))]
    Tags { metric: String },
    #[error("the threshold on {metric} names the unknown metric \"{}\"", base_name(.metric))]
    UnknownMetric { metric: String },
    #[error("threshold on {metric}: {value} is not a condition")]
    NotACondition { metric: String, value: Value },
    #[error("threshold on {metric}: cannot read {text:?}; write one such as 'p(95)<500'")]
    Syntax { metric: String, text: String },
    #[error("invalid threshold expression {text:?} for {metric}: it has no such value")]
    Aggregation { metric: String, text: String },
    #[error("threshold on {metric}: `abortOnFail` must be true or false, not {value}")]
    Abort { metric: String, value: Value },
    #[error(transparent)]
    Delay(#[from] InvalidDuration),
}

/// All thresholds of the options.
pub(crate) fn thresholds(
    options: &Value,
    custom: &[CustomMetric],
) -> Result<Vec<Threshold>, InvalidThreshold> {
    let mut all = Vec::new();
    for (metric, conditions) in conditions_by_metric(options) {
        let conditions = match conditions {
            Value::Array(list) => list.as_slice(),
            single => std::slice::from_ref(single),
        };
        for condition in conditions {
            all.push(parse_threshold(metric, condition, custom)?);
        }
    }
    Ok(all)
}

/// Errors for thresholds that we could interpret but k6 rejects.
pub(crate) fn refusals(options: &Value, ignores_conditions: bool) -> Vec<String> {
    let has_no_value = |tag: &str| tag.split_once(':').is_none_or(|(_, value)| value.is_empty());

    let mut refusals = Vec::new();
    for (metric, conditions) in conditions_by_metric(options) {
        if !conditions.is_array() && !conditions.is_null() {
            refusals.push(format!("threshold on {metric}: k6 needs a list; write [{conditions}]"));
        } else if !ignores_conditions
            && tags_of(metric).is_some_and(|tags| tags.split(',').any(has_no_value))
        {
            refusals.push(format!("threshold on {metric}: k6 needs a value for each tag"));
        }
    }
    refusals
}

fn conditions_by_metric(options: &Value) -> impl Iterator<Item = (&String, &Value)> {
    options.get("thresholds").and_then(Value::as_object).into_iter().flatten()
}

/// The name before the braces of `metric{tag:value}`.
fn base_name(metric: &str) -> &str {
    metric.split('{').next().unwrap_or_default().trim()
}

/// The text between the braces of `metric{tag:value}`.
fn tags_of(metric: &str) -> Option<&str> {
    metric.split_once('{')?.1.strip_suffix('}')
}

/// Returns `api` for a metric such as `checks{scenario:api}`.
pub(crate) fn scenario_tag(metric: &str) -> Option<&str> {
    const PADDING: [char; 3] = [' ', '"', '\''];
    let mut tags = tags_of(metric)?.split(',').filter_map(|tag| tag.split_once(':'));
    let (_, value) = tags.find(|(name, _)| name.trim_matches(PADDING) == "scenario")?;
    Some(value.trim_matches(PADDING))
}

/// Metrics and submetrics that `thresholds` lists without conditions, only to show them. With
/// `ignores_conditions`, all that it lists.
pub(crate) fn watched(
    options: &Value,
    custom: &[CustomMetric],
    ignores_conditions: bool,
) -> Result<Vec<Metric>, InvalidThreshold> {
    let mut watched = Vec::new();
    for (name, conditions) in conditions_by_metric(options) {
        if !ignores_conditions && !conditions.as_array().is_some_and(Vec::is_empty) {
            continue;
        }
        let MetricType { kind, is_time } = match metric_type(name, custom) {
            Ok(found) => found,
            // With `--no-thresholds`, an invalid threshold must not prevent the test.
            Err(_) if ignores_conditions => continue,
            Err(error) => return Err(error),
        };

        let unit = if is_time {
            Unit::SECONDS
        } else if matches!(base_name(name), "data_received" | "data_sent") {
            Unit::BYTES
        } else {
            Unit::NONE
        };
        watched.push(Metric { name: name.clone(), kind, unit });
    }
    Ok(watched)
}

struct MetricType {
    kind: MetricKind,
    is_time: bool,
}

/// Looks up a metric or submetric among k6's metrics, and then among those of the script.
fn metric_type(metric: &str, custom: &[CustomMetric]) -> Result<MetricType, InvalidThreshold> {
    // No sample would match malformed tags.
    let is_pair = |tag: &str| tag.contains(':') || tag.trim().is_empty();
    if metric.contains('{') && !tags_of(metric).is_some_and(|tags| tags.split(',').all(is_pair)) {
        return Err(InvalidThreshold::Tags { metric: metric.to_owned() });
    }

    let base = base_name(metric);
    if let Some(&(_, kind, is_time)) = BUILT_IN_METRICS.iter().find(|(name, ..)| *name == base) {
        return Ok(MetricType { kind, is_time });
    }

    let Some(declared) = custom.iter().find(|declared| declared.name == base) else {
        // k6 has no such metric. A threshold on it replaces the default limit on exceptions.
        if base == SCRIPT_ERRORS {
            return Ok(MetricType { kind: MetricKind::Counter, is_time: false });
        }
        return Err(InvalidThreshold::UnknownMetric { metric: metric.to_owned() });
    };
    let kind = match declared.kind {
        Kind::Counter => MetricKind::Counter,
        Kind::Gauge => MetricKind::Gauge,
        Kind::Rate => MetricKind::Rate,
        Kind::Trend => MetricKind::Distribution,
    };
    // Counters and rates are never times, even if the script declares so.
    let is_time = declared.is_time && matches!(kind, MetricKind::Gauge | MetricKind::Distribution);
    Ok(MetricType { kind, is_time })
}

/// Parses one condition, which is a string or `{ threshold, abortOnFail, delayAbortEval }`.
fn parse_threshold(
    metric: &str,
    condition: &Value,
    custom: &[CustomMetric],
) -> Result<Threshold, InvalidThreshold> {
    let Some(text) = condition.as_str().or_else(|| condition["threshold"].as_str()) else {
        return Err(InvalidThreshold::NotACondition {
            metric: metric.to_owned(),
            value: condition.clone(),
        });
    };
    let MetricType { kind, is_time } = metric_type(metric, custom)?;

    let Some(Expression { method, op, value }) = parse_expression(text) else {
        return Err(InvalidThreshold::Syntax { metric: metric.to_owned(), text: text.to_owned() });
    };
    let Some(aggregate) = parse_aggregate(method, kind) else {
        return Err(InvalidThreshold::Aggregation {
            metric: metric.to_owned(),
            text: text.to_owned(),
        });
    };
    let abort = match &condition["abortOnFail"] {
        Value::Null => false,
        Value::Bool(abort) => *abort,
        other => {
            return Err(InvalidThreshold::Abort {
                metric: metric.to_owned(),
                value: other.clone(),
            });
        }
    };
    let abort_delay = match &condition["delayAbortEval"] {
        Value::Null => Duration::ZERO,
        delay => parse_duration(delay)?,
    };

    // k6 measures times in milliseconds, and Hyperscale in seconds.
    let unit = if is_time { Unit::SECONDS } else { Unit::NONE };
    let value = if is_time && aggregate != Aggregate::Count { value / 1e3 } else { value };

    Ok(Threshold {
        // The summary splits this at the last `: ` to recover the metric and the condition.
        expression: format!("{metric}: {text}"),
        metric: series_name(metric),
        aggregate,
        op,
        value,
        unit: aggregate.unit(kind, &unit),
        // The series of a submetric has only the matching samples, so it needs no filter.
        filter: Filter::default(),
        abort,
        after: abort_delay,
        // The threshold covers the whole test, and need not fail for a while before it aborts.
        during: None,
        every: None,
        for_at_least: Duration::ZERO,
        // k6 evaluates a threshold regardless of the sample size. Missing data counts as 0 only at
        // the end of the test, and a `Rate` metric without data always passes.
        uses_k6_rules: true,
        // This would make missing data count as 0 while the test is still running.
        starts_at_zero: false,
    })
}

/// Returns the name under which the samples of a metric are recorded.
fn series_name(metric: &str) -> String {
    // A submetric is a series of its own, and scripts share `checks` and `vus` with all tests.
    // Other names must be kept apart from Hyperscale's built-in metrics.
    if metric != base_name(metric) || matches!(metric, "checks" | "vus") {
        metric.to_owned()
    } else {
        series_of_script(metric)
    }
}

/// The three parts of `p(95)<500`.
struct Expression<'a> {
    method: &'a str,
    op: Comparison,
    value: f64,
}

fn parse_expression(text: &str) -> Option<Expression<'_>> {
    let &(sign, op) = OPERATORS.iter().find(|(sign, _)| text.contains(sign))?;
    let (method, value) = text.split_once(sign)?;
    Some(Expression { method: method.trim(), op, value: value.trim().parse().ok()? })
}

/// Maps a k6 aggregation method to ours, if this kind of metric supports it.
fn parse_aggregate(method: &str, kind: MetricKind) -> Option<Aggregate> {
    match (kind, method) {
        (MetricKind::Counter, "count") => Some(Aggregate::Count),
        (MetricKind::Counter, "rate") => Some(Aggregate::Rate),
        (MetricKind::Gauge, "value") => Some(Aggregate::Last),
        (MetricKind::Rate, "rate") => Some(Aggregate::Share),
        (MetricKind::Distribution, _) if method != "count" => Aggregate::of_trend_stat(method),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
