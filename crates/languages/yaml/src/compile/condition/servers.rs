//! Conditions on the metrics of the target's servers, such as `server_memory.growth < 50MB`.

use hyperscale_metrics::{Aggregate, Comparison, Measure, MetricKind, Unit};

use super::limit::parse_in_unit;
use super::{ConditionError, MetricFamily, Subject, Token};

/// The filter that selects servers.
pub(in crate::compile) const SERVER_FILTER: &str = "server";

pub(super) const AGGREGATES: &[(&str, Aggregate)] = &[
    ("min", Aggregate::Min),
    ("avg", Aggregate::Mean),
    ("max", Aggregate::Max),
    ("last", Aggregate::Last),
    ("growth", Aggregate::Growth),
];

/// Returns a measure, or with `may_be_published` any name that a server could publish.
pub(super) fn subject(name: &str, may_be_published: bool) -> Option<Subject> {
    let is_name =
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_:".contains(c));
    let unit = match Measure::named(name) {
        Some(measure) => measure.unit(),
        None if may_be_published && is_name => Unit::NONE,
        None => return None,
    };
    Some(Subject {
        name: name.to_owned(),
        kind: MetricKind::Gauge,
        unit,
        family: MetricFamily::Server,
    })
}

/// Without an aggregate, each value must pass. One extreme proves that for an equality only if the
/// limit lies at an end of the range.
pub(super) fn default_aggregate(
    op: Comparison,
    limit: Token<'_>,
) -> Result<Aggregate, ConditionError> {
    let is_zero = limit.text.chars().filter(char::is_ascii_digit).all(|digit| digit == '0');
    match op {
        Comparison::Greater | Comparison::GreaterEqual => Ok(Aggregate::Min),
        Comparison::Less | Comparison::LessEqual => Ok(Aggregate::Max),
        Comparison::Equal if is_zero => Ok(Aggregate::Max),
        Comparison::Equal if limit.text == "100%" => Ok(Aggregate::Min),
        Comparison::NotEqual if is_zero => Ok(Aggregate::Min),
        Comparison::Equal | Comparison::NotEqual => Err(limit
            .error("a server's metric needs an aggregate for this comparison".to_owned())
            .note("add `.min`, `.max`, or `.last` to its name, or use `>=` and `<=`".to_owned())),
    }
}

/// The unit of a published metric is not known before the test, so the limit decides it.
pub(super) fn limit_in_any_unit(token: Token<'_>) -> Result<(f64, Unit), ConditionError> {
    let units = [
        Unit::SHARE,
        Unit::SECONDS,
        Unit::BYTES,
        Unit::NONE.per_second(),
        Unit::BYTES.per_second(),
    ];
    let in_unit = |unit: Unit| Some((parse_in_unit(token, &unit).ok()?, unit));

    let plain = parse_in_unit(token, &Unit::NONE).map(|number| (number, Unit::NONE));
    plain.or_else(|error| units.into_iter().find_map(in_unit).ok_or(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_equality_without_an_aggregate_covers_each_value_or_is_refused() {
        let aggregate = |op, text| default_aggregate(op, Token { offset: 0, text }).ok();

        assert_eq!(aggregate(Comparison::Equal, "0/s"), Some(Aggregate::Max));
        assert_eq!(aggregate(Comparison::Equal, "100%"), Some(Aggregate::Min));
        assert_eq!(aggregate(Comparison::NotEqual, "0"), Some(Aggregate::Min));
        assert_eq!(aggregate(Comparison::Equal, "3"), None);
    }
}
