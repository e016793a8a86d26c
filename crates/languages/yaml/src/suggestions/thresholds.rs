//! Translates thresholds that are written as a mapping, as in k6, into items of our list.

use super::values::text_of;
use crate::yaml::{Kind, Node};

/// Maximum number of translations in one error message.
const SUGGESTIONS_MAX: usize = 5;
const OPERATOR_CHARS: [char; 4] = ['<', '>', '=', '!'];

/// Returns a note for each threshold in a mapping such as `{ http_req_duration: [ "p(95)<500" ] }`,
/// or a general example if none can be translated.
pub(crate) fn instead_of_thresholds(entries: &[(Node, Node)]) -> Vec<String> {
    let mut notes = Vec::new();
    for (metric, conditions) in entries {
        let Some(metric) = metric.as_text() else { continue };
        let conditions = match &conditions.kind {
            Kind::List(items) => items.as_slice(),
            Kind::Scalar(_) | Kind::Map(_) => std::slice::from_ref(conditions),
        };
        for condition in conditions.iter().filter_map(condition_text) {
            if let Some(threshold) = translate_threshold(metric, condition) {
                notes.push(format!("write `- {threshold}`"));
            }
        }
    }

    notes.truncate(SUGGESTIONS_MAX);
    if notes.is_empty() {
        notes.push("write lines such as `- latency.p95 < 500ms`".to_owned());
    }
    notes
}

/// In k6, a condition is a string, or a mapping such as `{ threshold: …, abortOnFail: true }`.
fn condition_text(condition: &Node) -> Option<&str> {
    match &condition.kind {
        Kind::Map(entries) => text_of(entries, "threshold"),
        Kind::Scalar(_) | Kind::List(_) => condition.as_text(),
    }
}

/// Turns `http_req_duration` and `p(95)<500` into `latency.p95 < 500ms`.
pub(super) fn translate_threshold(metric: &str, condition: &str) -> Option<String> {
    // k6's tag filters in braces are dropped.
    let metric = translate_metric(metric.split('{').next()?);
    let Condition { aggregate, operator, limit } = Condition::parse(condition)?;

    // k6 gives times in milliseconds, without a unit.
    let base_metric = metric.split('.').next()?;
    let is_time = ["latency", "first_byte", "connect", "tls"].contains(&base_metric);
    let unit = if is_time && limit.parse::<f64>().is_ok() { "ms" } else { "" };

    Some(match aggregate {
        // This is our syntax, but written as a mapping: `latency.p95: < 500ms`.
        "" => format!("{metric} {operator} {limit}{unit}"),
        // k6's `rate` is a fraction for these two metrics, and a count per second for counters.
        "rate" if ["failed", "checks"].contains(&metric) => {
            format!("{metric} {operator} {}%", to_percent(limit.parse().ok()?))
        }
        "rate" => format!("{metric}.rate {operator} {limit}/s"),
        "count" => format!("{metric} {operator} {limit}"),
        _ => match aggregate.strip_prefix("p(").and_then(|rest| rest.strip_suffix(')')) {
            Some(percentile) => format!("{metric}.p{percentile} {operator} {limit}{unit}"),
            None => format!("{metric}.{aggregate} {operator} {limit}{unit}"),
        },
    })
}

fn translate_metric(k6_name: &str) -> &str {
    match k6_name {
        "http_req_duration" => "latency",
        "http_req_waiting" => "first_byte",
        "http_req_connecting" => "connect",
        "http_req_tls_handshaking" => "tls",
        "http_req_failed" => "failed",
        "http_reqs" => "requests",
        "dropped_iterations" => "dropped",
        "data_received" => "bytes_in",
        "data_sent" => "bytes_out",
        other => other,
    }
}

/// Rounds to six decimals, so that 0.07 becomes 7 instead of 7.000000000000001.
fn to_percent(fraction: f64) -> f64 {
    (fraction * 100.0 * 1e6).round() / 1e6
}

/// The parts of a condition such as `p(95)<500`.
struct Condition<'a> {
    /// Empty if the condition starts with its operator.
    aggregate: &'a str,
    operator: &'a str,
    limit: &'a str,
}

impl<'a> Condition<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (aggregate, rest) = text.split_at(text.find(OPERATOR_CHARS)?);
        let (operator, limit) = rest.split_at(rest.find(|c| !OPERATOR_CHARS.contains(&c))?);
        Some(Self { aggregate: aggregate.trim(), operator, limit: limit.trim() })
    }
}
