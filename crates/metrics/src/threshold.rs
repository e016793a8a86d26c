//! Pass/fail criteria over merged metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{BuiltIn, MetricKind, Unit};

/// A condition over the merged values of a metric.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Threshold {
    /// The condition as written.
    pub expression: String,
    /// Name of the metric.
    pub metric: String,
    /// Aggregate of the metric.
    pub aggregate: Aggregate,
    /// Comparison operator.
    pub op: Comparison,
    /// Value to compare with, in `unit`.
    pub value: f64,
    /// Unit of the aggregate.
    #[serde(default)]
    pub unit: Unit,
    /// Values to include.
    #[serde(default, skip_serializing_if = "Filter::is_everything")]
    pub filter: Filter,
    /// Stop the job if the threshold fails.
    #[serde(default)]
    pub abort: bool,
    /// Time from the start of the test before the threshold is evaluated.
    #[serde(default)]
    pub after: Duration,
    /// The only time of the job that counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub during: Option<(Duration, Duration)>,
    /// Time that the threshold must fail before it stops the job.
    #[serde(default)]
    pub for_at_least: Duration,
    /// Judge what was counted, however little: nothing is 0, as in k6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub as_counted: bool,
    /// The metric is a counter that the test declares, so it is 0 until it is raised. That of a protocol
    /// has no data while the protocol cannot tell.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub starts_at_zero: bool,
}

/// Aggregate of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Aggregate {
    /// The last value.
    Last,
    /// The smallest.
    Min,
    /// The mean.
    Mean,
    /// The largest.
    Max,
    /// A percentile, from 0 to 100.
    Percentile(f64),
    /// The standard deviation.
    Deviation,
    /// The sum of a counter; of other kinds the number of values.
    Count,
    /// The same per second.
    Rate,
    /// The part of all, from 0 to 1.
    Share,
}

impl Aggregate {
    /// The unit of this aggregate of a metric.
    #[must_use]
    pub fn unit(self, kind: MetricKind, unit: &Unit) -> Unit {
        let summed = if kind == MetricKind::Counter { unit } else { &Unit::NONE };
        match self {
            Self::Count => summed.clone(),
            Self::Rate => summed.per_second(),
            Self::Share => Unit::SHARE,
            Self::Last
            | Self::Min
            | Self::Mean
            | Self::Max
            | Self::Percentile(_)
            | Self::Deviation => unit.clone(),
        }
    }
}

/// Comparison operator of a threshold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    /// `<`
    #[serde(rename = "<")]
    Less,
    /// `<=`
    #[serde(rename = "<=")]
    LessEqual,
    /// `>`
    #[serde(rename = ">")]
    Greater,
    /// `>=`
    #[serde(rename = ">=")]
    GreaterEqual,
    /// `==`
    #[serde(rename = "==")]
    Equal,
    /// `!=`
    #[serde(rename = "!=")]
    NotEqual,
}

impl Threshold {
    /// A condition on a built-in metric of the whole job.
    #[must_use]
    pub fn of(
        metric: BuiltIn,
        aggregate: Aggregate,
        op: Comparison,
        value: f64,
        expression: &str,
    ) -> Self {
        let definition = metric.definition();
        Self {
            expression: expression.to_owned(),
            metric: definition.name.to_owned(),
            aggregate,
            op,
            value,
            unit: aggregate.unit(definition.kind, &metric.unit()),
            filter: Filter::default(),
            abort: false,
            after: Duration::ZERO,
            during: None,
            for_at_least: Duration::ZERO,
            as_counted: false,
            starts_at_zero: false,
        }
    }
}

impl Comparison {
    /// Whether a figure that only grows may still hold later.
    #[must_use]
    pub fn may_hold_above(self, figure: f64, value: f64) -> bool {
        match self {
            Self::Less | Self::LessEqual => false,
            Self::Greater | Self::GreaterEqual | Self::Equal | Self::NotEqual => figure <= value,
        }
    }

    /// True if the comparison of `figure` with `value` succeeds.
    #[must_use]
    #[expect(clippy::float_cmp, reason = "the author asked for equality")]
    pub fn holds(self, figure: f64, value: f64) -> bool {
        match self {
            Self::Less => figure < value,
            Self::LessEqual => figure <= value,
            Self::Greater => figure > value,
            Self::GreaterEqual => figure >= value,
            Self::Equal => figure == value,
            Self::NotEqual => figure != value,
        }
    }
}

/// Values that count. Each list is empty for "all"; a pattern may hold `*`, and one that starts
/// with `!` excludes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Filter {
    /// Names of workflows.
    pub workflow: Vec<String>,
    /// Names of steps with their workflow.
    pub step: Vec<String>,
    /// Names of checks.
    pub check: Vec<String>,
    /// Statuses.
    pub status: Vec<String>,
    /// The test's own tags.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, Vec<String>>,
    /// Names of datacenters.
    pub datacenter: DatacenterFilter,
}

/// Which datacenters a threshold looks at.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DatacenterFilter {
    /// All together.
    #[default]
    All,
    /// Each by itself: it must hold in every one.
    Each,
    /// These together.
    Named(Vec<String>),
}

impl Filter {
    /// True if the filter includes everything.
    #[must_use]
    pub fn is_everything(&self) -> bool {
        *self == Self::default()
    }
}

/// Whether a name fits one of the patterns and none that begins with `!`. No pattern fits all.
#[must_use]
pub fn matches_any(patterns: &[String], name: &str) -> bool {
    let mut is_chosen = patterns.iter().all(|pattern| pattern.starts_with('!'));
    for pattern in patterns {
        match pattern.strip_prefix('!') {
            Some(pattern) if matches_pattern(pattern, name) => return false,
            Some(_) => {}
            None => is_chosen |= matches_pattern(pattern, name),
        }
    }
    is_chosen
}

/// Whether a name fits a pattern, in which `*` stands for anything.
#[must_use]
pub fn matches_pattern(pattern: &str, name: &str) -> bool {
    let mut pieces = pattern.split('*');
    let first = pieces.next().unwrap_or_default();
    let Some(mut rest) = name.strip_prefix(first) else { return false };
    let pieces: Vec<&str> = pieces.collect();
    let Some((last, middle)) = pieces.split_last() else { return rest.is_empty() };
    for piece in middle {
        match rest.find(piece) {
            Some(at) => rest = &rest[at + piece.len()..],
            None => return false,
        }
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_choose_and_exclude() {
        let rows: &[(&[&str], &str, bool)] = &[
            (&[], "anything", true),
            (&["browse/*"], "browse/pay", true),
            (&["browse/*"], "other/pay", false),
            (&["!404"], "404", false),
            (&["!404"], "200", true),
            (&["4*", "!404"], "404", false),
            (&["4*", "!404"], "403", true),
            (&["*a*b"], "xaxxb", true),
            (&["*a*b"], "xaxxbc", false),
            (&["ab"], "abc", false),
        ];
        for (patterns, name, expected) in rows {
            let patterns: Vec<String> = patterns.iter().map(|&p| p.to_owned()).collect();
            assert_eq!(matches_any(&patterns, name), *expected, "{patterns:?} against {name}");
        }
    }
}
