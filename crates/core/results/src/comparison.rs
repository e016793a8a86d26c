//! The result of a comparison, and its text.

use std::collections::BTreeMap;

use hyperscale_metrics::Unit;
use hyperscale_model::JobId;
use serde::{Deserialize, Serialize};

/// Differences between two runs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
// The API responds with null if there is no run to compare with.
#[cfg_attr(feature = "schemas", schemars(extend("type" = ["object", "null"])))]
pub struct Comparison {
    /// The first run.
    pub before: JobId,
    /// The second run.
    pub after: JobId,
    /// The kind of result.
    #[serde(default)]
    pub outcome: ComparisonOutcome,
    /// The position in `changes` of the change that decides the outcome, if one does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub main_change: Option<usize>,
    /// The reason for the outcome, as a clause.
    #[serde(default)]
    pub reason: String,
    /// The outcome and its reason in a sentence.
    pub headline: String,
    /// True if something got worse.
    pub is_worse: bool,
    /// Set to the reason if the comparison is inconclusive.
    #[serde(default)]
    pub inconclusive: Option<String>,
    /// The share by which a latency may grow: as given, or the largest that the noise of a step led
    /// to.
    pub tolerance: f64,
    /// Other differences between the runs, such as labels, duration, or cores.
    pub conditions: Vec<String>,
    /// The clear changes of servers, and then all metrics of the test, the largest real change first.
    pub changes: Vec<Change>,
    /// What could not be compared, because the runs did not do the same.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mismatches: Vec<Mismatch>,
    /// The time in seconds by which a latency may grow regardless of `tolerance`, if one was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tolerance_seconds: Option<f64>,
    /// The runs of the baseline, if several were used. `before` is the most typical of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub baseline_runs: Vec<JobId>,
    /// The number of requests of each step in the second run, by which the headline weighs changes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub step_requests: BTreeMap<String, u64>,
    /// True if it compares the old and the new build of one run, which is both `before` and `after`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_paired: bool,
}

/// The kind of result that a comparison has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum ComparisonOutcome {
    /// A metric got worse.
    Worse,
    /// A metric got better, and none got worse.
    Better,
    /// All metrics that could be evaluated are within the tolerance.
    NoChange,
    /// A metric has moved, but that may be noise.
    NoClearChange,
    /// A flaw of a run, or noise, could hide a change.
    #[default]
    Inconclusive,
    /// The runs did not do the same.
    NotComparable,
}

/// Something that only one of two runs did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Mismatch {
    /// What differs.
    pub kind: MismatchKind,
    /// The difference, as a clause.
    pub text: String,
    /// True if the user has accepted this kind. Otherwise, the comparison is inconclusive.
    pub is_accepted: bool,
}

/// The kinds of mismatches that a user can accept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum MismatchKind {
    /// A step, a check, or a metric is in only one run.
    Steps,
    /// A step got another kind of response.
    Responses,
    /// The load or the warm-up differs.
    Load,
}

impl MismatchKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Steps, Self::Responses, Self::Load];

    /// The value of `--accept` for it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Steps => "steps",
            Self::Responses => "responses",
            Self::Load => "load",
        }
    }

    /// Whether a user who accepts these kinds accepts this one. A changed step may well get other
    /// responses, so `steps` includes `responses`.
    #[must_use]
    pub fn is_among(self, accepted: &[Self]) -> bool {
        accepted.contains(&self) || (self == Self::Responses && accepted.contains(&Self::Steps))
    }
}

/// Change of one metric between two runs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Change {
    /// Name of the metric, such as `p95 of shop/pay`.
    pub name: String,
    /// Unit of `before` and `after`.
    pub unit: Unit,
    /// Value in the first run.
    pub before: f64,
    /// Value in the second run.
    pub after: f64,
    /// Largest relative change that is not significant: tolerance and chance together. For a
    /// proportion, such as an error rate, it is an absolute difference.
    pub noise: f64,
    /// True if the change exceeds `noise`.
    pub is_real: bool,
    /// True if the change is for the worse.
    pub is_worse: bool,
    /// True if noise or too few requests could hide a change beyond the tolerance.
    #[serde(default)]
    pub is_uncertain: bool,
    /// True if it is uncertain, but got worse by more than chance usually explains.
    #[serde(default)]
    pub is_suspect: bool,
    /// The 90% confidence interval of the relative change, if two builds ran at the same time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interval: Option<Interval>,
}

/// A range of relative changes. A rise of 5% is 0.05.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct Interval {
    /// The lower bound.
    pub low: f64,
    /// The upper bound.
    pub high: f64,
}

impl std::fmt::Display for Interval {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} to {}", signed_percent(100.0 * self.low), signed_percent(100.0 * self.high))
    }
}

impl Change {
    /// Placeholder for the noise of a metric with too few requests.
    pub const NOISE_UNKNOWN: f64 = 9.99;
    /// Smallest latency change that counts; the generator's own machine varies by this much.
    pub const SECONDS_MIN: f64 = 1e-4;

    /// The relative change in percent; `None` for a proportion, or for a metric that was zero.
    #[must_use]
    pub fn percent(&self) -> Option<f64> {
        let is_relative = self.unit != Unit::SHARE && self.before > 0.0;
        is_relative.then(|| 100.0 * (self.after / self.before - 1.0))
    }

    /// Whether the metric got worse by more than its tolerance and chance allow.
    pub const fn is_regression(&self) -> bool {
        self.is_real && self.is_worse
    }
}

impl Comparison {
    /// Whether the comparison is inconclusive in a way that could hide a regression: a metric is
    /// suspect, or the steps or the load of the runs differ.
    #[must_use]
    pub fn is_alarming(&self) -> bool {
        self.inconclusive.is_some()
            && (self.changes.iter().any(|change| change.is_suspect)
                || self.mismatches.iter().any(|mismatch| !mismatch.is_accepted))
    }

    /// Whether a time rose beyond the tolerance, but by no more than the noise explains.
    pub fn is_noisy_rise(&self, change: &Change) -> bool {
        let seconds = self.tolerance_seconds.unwrap_or(0.0).max(Change::SECONDS_MIN);
        let tolerated = (change.before * self.tolerance).max(seconds);
        change.unit == Unit::SECONDS
            && !change.is_real
            && !change.is_uncertain
            && change.after - change.before > tolerated
    }
}

/// A change in percent as `+2.5 %`. A change that rounds to zero has no sign.
#[must_use]
pub fn signed_percent(percent: f64) -> String {
    if percent.abs() < 0.05 { "0.0 %".to_owned() } else { format!("{percent:+.1} %") }
}

/// A share as `5 %` or `7.5 %`.
#[must_use]
pub fn short_percent(share: f64) -> String {
    let digits = if share < 0.01 { 1e3 } else { 10.0 };
    format!("{} %", (share * 100.0 * digits).round() / digits)
}
