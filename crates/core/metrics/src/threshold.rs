//! Pass/fail criteria over merged metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{BuiltIn, Fixed, MetricKind, Unit};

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
    /// Restricts the evaluation to this interval of job time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub during: Option<(Duration, Duration)>,
    /// If set, the condition must be met in each period of this length.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every: Option<Duration>,
    /// Time that the threshold must fail before it stops the job.
    #[serde(default)]
    pub for_at_least: Duration,
    /// Evaluate regardless of the sample size, and treat missing data as 0, as in k6.
    #[serde(rename = "as_counted", default, skip_serializing_if = "std::ops::Not::not")]
    pub uses_k6_rules: bool,
    /// The metric is a counter that the test declares, so it is 0 until it is incremented. A
    /// protocol's counter has no data until the protocol reports it.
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
    /// The sum of a counter, the true values of a rate, or the number of values of a distribution.
    Count,
    /// The count per second.
    Rate,
    /// The fraction of values that are true, from 0 to 1.
    Share,
    /// The increase of a server's metric over the threshold's time.
    Growth,
}

impl Aggregate {
    /// Reads k6's name for a statistic of a trend: `avg`, `min`, `med`, `max`, `count`, or `p(95)`.
    #[must_use]
    pub fn of_trend_stat(name: &str) -> Option<Self> {
        match name {
            "avg" => Some(Self::Mean),
            "min" => Some(Self::Min),
            "med" => Some(Self::Percentile(50.0)),
            "max" => Some(Self::Max),
            "count" => Some(Self::Count),
            _ => {
                let percent = name.strip_prefix("p(")?.strip_suffix(')')?.trim().parse().ok()?;
                (0.0..=100.0).contains(&percent).then_some(Self::Percentile(percent))
            }
        }
    }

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
            | Self::Growth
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
    /// The most periods that `every` may divide a test into. A day has 1,440 minutes.
    pub const PERIODS_MAX: u32 = 1_500;

    /// Whether its metric is scraped from the target, and is not one that the test records.
    #[must_use]
    pub const fn is_about_servers(&self) -> bool {
        self.filter.server.is_some()
    }

    /// The limit, if the threshold requires a time to stay below it.
    #[must_use]
    pub fn time_limit(&self) -> Option<Duration> {
        let is_upper_time_limit = matches!(self.op, Comparison::Less | Comparison::LessEqual)
            && self.unit == Unit::SECONDS
            && !self.is_about_servers()
            && self.aggregate != Aggregate::Deviation;
        is_upper_time_limit.then(|| Fixed::new(self.value).duration())
    }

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
            every: None,
            for_at_least: Duration::ZERO,
            uses_k6_rules: false,
            starts_at_zero: false,
        }
    }
}

impl Comparison {
    /// Whether a failing comparison may still pass if `observed` grows.
    #[must_use]
    pub fn may_pass_if_higher(self, observed: f64, value: f64) -> bool {
        match self {
            Self::Less | Self::LessEqual => false,
            Self::Greater | Self::GreaterEqual | Self::Equal | Self::NotEqual => observed <= value,
        }
    }

    /// True if the comparison of `observed` with `value` succeeds.
    #[must_use]
    #[expect(clippy::float_cmp, reason = "the author asked for equality")]
    pub fn passes(self, observed: f64, value: f64) -> bool {
        match self {
            Self::Less => observed < value,
            Self::LessEqual => observed <= value,
            Self::Greater => observed > value,
            Self::GreaterEqual => observed >= value,
            Self::Equal => observed == value,
            Self::NotEqual => observed != value,
        }
    }
}

/// Selects the values that count. An empty list matches everything; a pattern may contain `*`, and
/// one that starts with `!` excludes.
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
    /// Patterns for custom tags, by tag name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, Vec<String>>,
    /// Names of datacenters.
    pub datacenter: DatacenterFilter,
    /// Names of servers. It is set if the metric is one of the target's, whose labels are in `tags`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<Vec<String>>,
}

/// The datacenters on which a threshold is evaluated.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DatacenterFilter {
    /// All datacenters, merged.
    #[default]
    All,
    /// Each datacenter separately; the threshold must pass in all of them.
    Each,
    /// The matching datacenters, merged.
    Named(Vec<String>),
}

impl Filter {
    /// True if the filter includes everything.
    #[must_use]
    pub fn is_everything(&self) -> bool {
        *self == Self::default()
    }
}

/// Whether a name matches an including pattern and no excluding one (`!…`). Without including
/// patterns, every name is included.
#[must_use]
pub fn matches_any(patterns: &[String], name: &str) -> bool {
    let mut is_included = patterns.iter().all(|pattern| pattern.starts_with('!'));
    for pattern in patterns {
        match pattern.strip_prefix('!') {
            Some(pattern) if matches_pattern(pattern, name) => return false,
            Some(_) => {}
            None => is_included |= matches_pattern(pattern, name),
        }
    }
    is_included
}

/// Whether a name matches a pattern, in which `*` matches any text.
#[must_use]
pub fn matches_pattern(pattern: &str, name: &str) -> bool {
    // The text before the first `*` must be a prefix, and the text after the last a suffix.
    let mut pieces = pattern.split('*');
    let prefix = pieces.next().unwrap_or_default();
    let Some(mut rest) = name.strip_prefix(prefix) else { return false };
    let pieces: Vec<&str> = pieces.collect();
    let Some((suffix, middle)) = pieces.split_last() else { return rest.is_empty() };

    // The earliest match of each piece leaves the most text for the pieces after it.
    for piece in middle {
        match rest.find(piece) {
            Some(at) => rest = &rest[at + piece.len()..],
            None => return false,
        }
    }
    rest.ends_with(suffix)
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
