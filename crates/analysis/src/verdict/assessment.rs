//! The final result of a threshold, and the reasons for which it can be inconclusive.

use std::cmp::Ordering;
use std::fmt;

use hyperscale_metrics::{LoadCause, Threshold, ThresholdResult};
use hyperscale_results::{is_lower_bound, percent, pluralize};

use crate::verdict::estimate::Estimate;

/// The reason why a threshold is inconclusive.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Doubt {
    /// This share of the load in its scope is missing.
    Missing(f64, LoadCause),
    /// This share of the load at the peak of its scope, or of the whole test in its time, is
    /// missing.
    MissingPeak(f64, LoadCause),
    /// The generator could not send this share of its requests.
    Unsent(f64),
    /// Its workflows were running during its time range, but none of their requests was due then.
    /// A request counts at the time when it was due, which the message simplifies to "sent".
    NoRequests,
    /// Its metric has no samples.
    NoData,
    /// It may have failed only because the load generator was too busy to measure in time.
    BusyGenerator,
    /// It covers this datacenter, which was left out.
    LeftOut(String),
    /// It may have failed only because this datacenter started later than the others.
    Delayed(String),
    /// This number of its requests were overdue when they were cancelled.
    Unanswered(u64),
    /// This number of iterations ended before recording its metric.
    Unfinished(u64),
    /// This number of requests could not measure its metric, which belongs to their protocol.
    Unmeasured(u64),
    /// About this number of deliveries of stamped messages never happened.
    Undelivered(u64),
    /// Up to this number of requests were lost with a worker or a datacenter.
    Unreported(u64),
    /// It would have failed if waiting VUs had kept sending.
    Underrepresented(Estimate),
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let percentage = |share: &f64| percent(*share, 1.0);

        match self {
            Self::Missing(share, cause) => {
                write!(
                    f,
                    "{} of its load is missing: {}",
                    percentage(share),
                    cause.description().sentence
                )
            }
            Self::MissingPeak(share, cause) => {
                write!(
                    f,
                    "{} of its peak load is missing: {}",
                    percentage(share),
                    cause.description().sentence
                )
            }
            Self::Unsent(share) => {
                write!(f, "the generator could not send {} of its requests", percentage(share))
            }
            Self::Underrepresented(estimate) => estimate.fmt(f),
            Self::NoRequests => f.write_str("no request was sent in its time range"),
            Self::NoData => f.write_str("it has no data"),
            Self::BusyGenerator => f.write_str(
                "the load generator's own delays may be the only reason that the limit was missed",
            ),
            Self::LeftOut(datacenter) => write!(f, "{datacenter} was left out"),
            Self::Delayed(datacenter) => {
                write!(
                    f,
                    "{datacenter} started late, which may be the only reason that the limit was missed"
                )
            }
            Self::Unanswered(count) => {
                write!(f, "{} could make it fail", pluralize(*count, "unanswered request"))
            }
            Self::Unfinished(count) => {
                write!(f, "{} could make it fail", pluralize(*count, "unfinished iteration"))
            }
            Self::Unmeasured(count) => {
                write!(
                    f,
                    "{} with an unknown value could make it fail",
                    pluralize(*count, "request")
                )
            }
            Self::Undelivered(count) => {
                write!(f, "{} could make it fail", pluralize(*count, "undelivered message"))
            }
            Self::Unreported(count) => {
                write!(
                    f,
                    "up to {} whose metrics were lost could make it fail",
                    pluralize(*count, "request")
                )
            }
        }
    }
}

/// The final evaluation of a threshold.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Assessment {
    /// The measured value, and the result of comparing it with the limit.
    pub result: ThresholdResult,
    /// Set if the threshold is inconclusive: it has then neither passed nor failed.
    pub doubt: Option<Doubt>,
    /// Set if `result` covers only the successful requests. This is the value of all requests.
    pub value_with_failures: Option<f64>,
}

/// The states of a threshold, from the best to the worst.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Passed,
    Inconclusive,
    Failed,
}

impl Assessment {
    pub(crate) const fn new(result: ThresholdResult, doubt: Option<Doubt>) -> Self {
        Self { result, doubt, value_with_failures: None }
    }

    /// Whether there was nothing to measure, and no sign that there should have been.
    pub(crate) const fn is_empty(&self) -> bool {
        matches!(self.doubt, Some(Doubt::NoData | Doubt::NoRequests))
    }

    /// Orders two assessments of `threshold` so that the worse one is greater.
    pub(crate) fn cmp_severity(&self, other: &Self, threshold: &Threshold) -> Ordering {
        let value = self.result.value.unwrap_or(0.0);
        let other_value = other.result.value.unwrap_or(0.0);
        let by_value = if is_lower_bound(threshold) {
            other_value.total_cmp(&value)
        } else {
            value.total_cmp(&other_value)
        };

        self.severity().cmp(&other.severity()).then(by_value)
    }

    const fn severity(&self) -> Severity {
        if self.doubt.is_some() {
            Severity::Inconclusive
        } else if self.result.passes {
            Severity::Passed
        } else {
            Severity::Failed
        }
    }
}
