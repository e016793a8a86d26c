//! k6's thresholds: `metric{tag:value}` with conditions such as `p(95)<500`.

use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, Comparison, Filter, MetricKind, Threshold, Unit, series_of_script,
};
use hyperscale_plan::Metric;
use hyperscale_script::Kind;
use serde_json::Value;

use crate::duration::time;

/// k6's built-in metrics: name, kind, and whether the values are times.
const KNOWN: &[(&str, MetricKind, bool)] = &[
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
const SIGNS: &[(&str, Comparison)] = &[
    ("===", Comparison::Equal),
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::LessEqual),
    (">=", Comparison::GreaterEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

/// All thresholds of the options.
pub(crate) fn thresholds(
    options: &Value,
    own: &[(String, Kind, bool)],
) -> Result<Vec<Threshold>, String> {
    let mut all = Vec::new();
    let metrics = options.get("thresholds").and_then(Value::as_object).into_iter().flatten();
    for (metric, conditions) in metrics {
        let conditions = match conditions {
            Value::Array(list) => list.as_slice(),
            single => std::slice::from_ref(single),
        };
        for condition in conditions {
            all.push(threshold(metric, condition, own)?);
        }
    }
    Ok(all)
}

/// Errors for thresholds that we could interpret but k6 rejects.
pub(crate) fn refusals(options: &Value, ignores_conditions: bool) -> Vec<String> {
    let metrics = options.get("thresholds").and_then(Value::as_object).into_iter().flatten();
    let refusal = |(metric, conditions): (&String, &Value)| {
        let has_no_value = |tag: &str| tag.split_once(':').is_none_or(|it| it.1.is_empty());
        if !conditions.is_array() && !conditions.is_null() {
            Some(format!("threshold on {metric}: k6 needs a list; write [{conditions}]"))
        } else if !ignores_conditions && tags_of(metric)?.split(',').any(has_no_value) {
            Some(format!("threshold on {metric}: k6 needs a value for each tag"))
        } else {
            None
        }
    };
    metrics.filter_map(refusal).collect()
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
    own: &[(String, Kind, bool)],
    ignores_conditions: bool,
) -> Result<Vec<Metric>, String> {
    let metrics = options.get("thresholds").and_then(Value::as_object).into_iter().flatten();
    let is_watched = |name: &str, conditions: &Value| match ignores_conditions {
        true => kind_of(name, own).is_ok(),
        false => conditions.as_array().is_some_and(Vec::is_empty),
    };
    let watched = metrics.filter(|(name, conditions)| is_watched(name, conditions));
    watched
        .map(|(name, _)| {
            let (kind, is_time) = kind_of(name, own)?;
            let unit = match is_time {
                true => Unit::SECONDS,
                false if name.starts_with("data_") => Unit::BYTES,
                false => Unit::NONE,
            };
            Ok(Metric { name: name.clone(), kind, unit })
        })
        .collect()
}

/// The kind of a metric or submetric, and whether its values are times.
fn kind_of(metric: &str, own: &[(String, Kind, bool)]) -> Result<(MetricKind, bool), String> {
    let base = metric.split('{').next().unwrap_or_default().trim();
    // No value would ever match, and the threshold would pass.
    let is_pair = |tag: &str| tag.contains(':') || tag.trim().is_empty();
    if metric.contains('{') && !tags_of(metric).is_some_and(|tags| tags.split(',').all(is_pair)) {
        return Err(format!("threshold on {metric}: invalid tags; write {base}{{name:value}}"));
    }
    let known = KNOWN.iter().find(|(name, ..)| *name == base).map(|(_, kind, time)| (*kind, *time));
    let of_script = || {
        let (_, kind, is_time) = own.iter().find(|(name, ..)| name == base)?;
        let kind = match kind {
            Kind::Counter => MetricKind::Counter,
            Kind::Gauge => MetricKind::Gauge,
            Kind::Rate => MetricKind::Rate,
            Kind::Trend => MetricKind::Distribution,
        };
        // Counters and rates are never times, even if the script declares so.
        Some((kind, *is_time && matches!(kind, MetricKind::Gauge | MetricKind::Distribution)))
    };
    known
        .or_else(of_script)
        .ok_or_else(|| format!("the threshold on {metric} names the unknown metric \"{base}\""))
}

fn threshold(
    metric: &str,
    condition: &Value,
    own: &[(String, Kind, bool)],
) -> Result<Threshold, String> {
    let text = condition.as_str().or_else(|| condition.get("threshold")?.as_str());
    let text =
        text.ok_or_else(|| format!("threshold on {metric}: {condition} is not a condition"))?;
    let base = metric.split('{').next().unwrap_or_default().trim();
    let (kind, is_time) = kind_of(metric, own)?;
    let (aggregate, op, value) = parse(text).ok_or_else(|| {
        format!("threshold on {metric}: cannot read {text:?}; write one such as 'p(95)<500'")
    })?;
    let aggregate = of_kind(aggregate, kind).ok_or_else(|| {
        format!("invalid threshold expression {text:?} for {metric}: it has no such value")
    })?;
    let unit = if is_time { Unit::SECONDS } else { Unit::NONE };
    let is_timed = is_time && aggregate != Aggregate::Count;
    let name = match base {
        "checks" | "vus" if metric == base => base.to_owned(),
        _ if metric == base => series_of_script(base),
        _ => metric.to_owned(),
    };
    let field = |name: &str| condition.get(name).filter(|value| !value.is_null());
    Ok(Threshold {
        expression: format!("{metric}: {text}"),
        metric: name,
        aggregate,
        op,
        // k6 measures times in milliseconds.
        value: if is_timed { value / 1e3 } else { value },
        unit: aggregate.unit(kind, &unit),
        filter: Filter::default(),
        abort: field("abortOnFail") == Some(&Value::Bool(true)),
        after: field("delayAbortEval").map(time).transpose()?.unwrap_or(Duration::ZERO),
        during: None,
        for_at_least: Duration::ZERO,
        uses_k6_rules: true,
        starts_at_zero: false,
    })
}

/// Splits a condition into method, operator, and value.
fn parse(text: &str) -> Option<(&str, Comparison, f64)> {
    let (at, sign, op) =
        SIGNS.iter().find_map(|(sign, op)| Some((text.find(sign)?, *sign, *op)))?;
    let value = text[at + sign.len()..].trim().parse().ok()?;
    Some((text[..at].trim(), op, value))
}

/// Maps a k6 aggregation method to ours, if this kind of metric supports it.
fn of_kind(method: &str, kind: MetricKind) -> Option<Aggregate> {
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
