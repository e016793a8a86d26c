//! Metric definitions, from which thresholds, reports, and documentation are derived.

use std::borrow::Cow;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Aggregate;

/// Kind of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum MetricKind {
    /// A sum.
    Counter,
    /// The last value, with the smallest and the largest.
    Gauge,
    /// The share of true values.
    Rate,
    /// Percentiles of values.
    Distribution,
}

impl MetricKind {
    /// The named aggregates of this kind. Distributions also support any other percentile.
    #[must_use]
    pub const fn aggregates(self) -> &'static [(&'static str, Aggregate)] {
        use Aggregate::{Count, Deviation, Last, Max, Mean, Min, Percentile, Rate, Share};
        match self {
            Self::Counter => &[("count", Count), ("rate", Rate)],
            Self::Gauge => &[("last", Last), ("min", Min), ("avg", Mean), ("max", Max)],
            Self::Rate => &[("share", Share), ("count", Count)],
            Self::Distribution => &[
                ("count", Count),
                ("min", Min),
                ("avg", Mean),
                ("med", Percentile(50.0)),
                ("max", Max),
                ("sd", Deviation),
                ("p90", Percentile(90.0)),
                ("p95", Percentile(95.0)),
                ("p99", Percentile(99.0)),
                ("p99.9", Percentile(99.9)),
            ],
        }
    }
}

/// Unit of a metric's values. It is empty for plain numbers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(transparent)]
pub struct Unit(Cow<'static, str>);

impl Unit {
    /// Plain numbers.
    pub const NONE: Self = Self(Cow::Borrowed(""));
    /// Times.
    pub const SECONDS: Self = Self(Cow::Borrowed("seconds"));
    /// Sizes.
    pub const BYTES: Self = Self(Cow::Borrowed("bytes"));
    /// Fractions from 0 to 1.
    pub const SHARE: Self = Self(Cow::Borrowed("share"));

    /// A custom unit.
    #[must_use]
    pub fn named(name: impl Into<String>) -> Self {
        Self(Cow::Owned(name.into()))
    }

    /// Its name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The unit of the same values per second.
    #[must_use]
    pub fn per_second(&self) -> Self {
        Self(Cow::Owned(format!("{}/s", self.0)))
    }

    /// The inverse of [`Self::per_second`]; `None` if this is not a rate.
    #[must_use]
    pub fn rate_of(&self) -> Option<Self> {
        self.0.strip_suffix("/s").map(Self::named)
    }
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The origin of a metric's values, which determines the tags that apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// Each request: by workflow, step and the tags of the step.
    Request,
    /// Each check: as requests, and by the check's name.
    Check,
    /// The load as a whole: by datacenter only.
    Load,
}

/// The definition of a built-in metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Definition {
    /// Its name in thresholds and outputs.
    pub name: &'static str,
    /// Its kind.
    pub kind: MetricKind,
    /// The origin of its values.
    pub source: Source,
    /// Description for users.
    pub meaning: &'static str,
}

/// Generates [`BuiltIn`] from rows of the form `Variant "name" Kind UNIT of Source: "description"`.
macro_rules! built_in {
    ($($variant:ident $name:literal $kind:ident $unit:ident of $source:ident: $meaning:literal,)*) => {
        /// A metric that every test has.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum BuiltIn {
            $(#[doc = $meaning] $variant,)*
        }

        impl BuiltIn {
            /// All built-in metrics, in display order.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Its definition.
            #[must_use]
            pub const fn definition(self) -> Definition {
                match self {
                    $(Self::$variant => Definition {
                        name: $name,
                        kind: MetricKind::$kind,
                        source: Source::$source,
                        meaning: $meaning,
                    },)*
                }
            }

            /// The unit of its values.
            #[must_use]
            pub const fn unit(self) -> Unit {
                match self { $(Self::$variant => Unit::$unit,)* }
            }
        }
    };
}

built_in! {
    Latency "latency" Distribution SECONDS of Request:
        "Measures the time from the start of a request to the arrival of its response, including all attempts. The delay with which the load generator starts an iteration is `lag`",
    ServiceTime "service_time" Distribution SECONDS of Request:
        "Measures the time from the start of the last attempt of a request to the arrival of its response",
    FirstByte "first_byte" Distribution SECONDS of Request:
        "Measures the time from the actual start of a request to the first byte of its response, after any redirects",
    Connect "connect" Distribution SECONDS of Request:
        "Measures the time to open a connection",
    Tls "tls" Distribution SECONDS of Request:
        "Measures the duration of a TLS handshake",
    Requests "requests" Counter NONE of Request:
        "Counts all requests, regardless of their outcome",
    Failed "failed" Rate SHARE of Request:
        "Measures the error rate, which is the percentage of requests that failed. Interrupted requests are left out",
    Retries "retries" Counter NONE of Request:
        "Counts the repeated attempts of requests",
    BytesIn "bytes_in" Counter BYTES of Request:
        "Counts the bytes received",
    BytesOut "bytes_out" Counter BYTES of Request:
        "Counts the bytes sent",
    Checks "checks" Rate SHARE of Check:
        "Measures the percentage of checks that passed. A check fails if its response never arrives",
    Iterations "iterations" Counter NONE of Load:
        "Counts the completed iterations",
    Dropped "dropped" Counter NONE of Load:
        "Counts the iterations that did not start, because no VU was free or the load generator was late",
    Lag "lag" Distribution SECONDS of Load:
        "Measures the time from the scheduled start of an iteration to its actual start",
    Vus "vus" Gauge NONE of Load:
        "Reports the latest number of active VUs. This metric does not take an aggregate",
}

impl BuiltIn {
    /// The built-in metric of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|metric| metric.definition().name == name)
    }
}

/// A metric of iterations, groups, and loops in test files. Unlike a [`BuiltIn`], it has tagged
/// series, and a custom metric of the same name takes precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlowMetric {
    /// `iteration_duration`
    IterationDuration,
    /// `group_duration`
    GroupDuration,
    /// `failed_iterations`
    FailedIterations,
    /// `iteration_failures`
    IterationFailures,
    /// `loops_at_max`
    LoopsAtMax,
}

impl FlowMetric {
    /// All flow metrics, in display order.
    pub const ALL: [Self; 5] = [
        Self::IterationDuration,
        Self::GroupDuration,
        Self::FailedIterations,
        Self::IterationFailures,
        Self::LoopsAtMax,
    ];

    /// The tag on `failed_iterations` for iterations that a failed request ended.
    pub const ENDED_BY_REQUEST: (&'static str, &'static str) = ("ended_by", "request");

    /// The metric of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|metric| metric.name() == name)
    }

    /// Its name in thresholds and outputs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::IterationDuration => "iteration_duration",
            Self::GroupDuration => "group_duration",
            Self::FailedIterations => "failed_iterations",
            Self::IterationFailures => "iteration_failures",
            Self::LoopsAtMax => "loops_at_max",
        }
    }

    /// Its kind.
    #[must_use]
    pub const fn kind(self) -> MetricKind {
        match self {
            Self::IterationDuration | Self::GroupDuration => MetricKind::Distribution,
            Self::FailedIterations => MetricKind::Rate,
            Self::IterationFailures | Self::LoopsAtMax => MetricKind::Counter,
        }
    }

    /// The unit of its values.
    #[must_use]
    pub const fn unit(self) -> Unit {
        match self {
            Self::IterationDuration | Self::GroupDuration => Unit::SECONDS,
            Self::FailedIterations => Unit::SHARE,
            Self::IterationFailures | Self::LoopsAtMax => Unit::NONE,
        }
    }

    /// The tag that its series have in addition to `workflow`.
    #[must_use]
    pub const fn tag(self) -> Option<&'static str> {
        match self {
            Self::IterationDuration | Self::FailedIterations => None,
            Self::GroupDuration => Some("group"),
            Self::IterationFailures => Some("reason"),
            Self::LoopsAtMax => Some("loop"),
        }
    }

    /// Description for users.
    #[must_use]
    pub const fn meaning(self) -> &'static str {
        match self {
            Self::IterationDuration => {
                "Measures the duration of an iteration, including its pauses. If every iteration is a single request, this metric is recorded only when a threshold uses it"
            }
            Self::GroupDuration => "Measures the duration of a `group`, including its pauses",
            Self::FailedIterations => {
                "Measures the percentage of iterations that were ended by `assert`, `fail`, `on_max: fail`, or a failed request. Such a failure in `each_vu` also counts as a failed iteration"
            }
            Self::IterationFailures => "Counts the failed iterations by reason",
            Self::LoopsAtMax => {
                "Counts the `while` loops that reached `max` while their condition was still true"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_find_their_metrics() {
        for &metric in BuiltIn::ALL {
            assert_eq!(BuiltIn::named(metric.definition().name), Some(metric));
        }
        assert_eq!(BuiltIn::named("latency2"), None);
    }

    #[test]
    fn a_rate_knows_its_unit() {
        assert_eq!(Unit::BYTES.per_second().rate_of(), Some(Unit::BYTES));
        assert_eq!(Unit::BYTES.rate_of(), None);
    }
}
