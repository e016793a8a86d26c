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

/// Without an aggregate, each value must pass.
pub(super) const fn default_aggregate(op: Comparison) -> Aggregate {
    match op {
        Comparison::Greater | Comparison::GreaterEqual => Aggregate::Min,
        Comparison::Less | Comparison::LessEqual | Comparison::Equal | Comparison::NotEqual => {
            Aggregate::Max
        }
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
