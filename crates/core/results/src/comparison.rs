//! The result of a comparison, and its text.

use std::collections::BTreeMap;

use hyperscale_metrics::Unit;
use hyperscale_model::JobId;
use serde::{Deserialize, Serialize};

use crate::format::amount;

/// Maximum lines of each kind in a terminal.
const LINES_MAX: usize = 12;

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
    /// The result in a sentence.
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

    /// A sentence with the metric, both values, and the relative change.
    #[must_use]
    pub fn in_words(&self) -> String {
        let Self { name, unit, before, after, .. } = self;
        // Programs select changes by `name`, so only the sentence uses the usual terms.
        let name = if let Some(rest) = name.strip_prefix("share of failed requests") {
            format!("error rate{rest}")
        } else if let Some(rest) = name.strip_prefix("share of ") {
            format!("percentage of {rest}")
        } else {
            name.clone()
        };

        let from = amount(*before, unit);
        let to = amount(*after, unit);
        let suffix = self.relative_change_suffix();
        if from == to {
            return format!("{name} stayed at {to}{suffix}");
        }

        let verb = if after > before { "rose" } else { "fell" };
        format!("{name} {verb} from {from} to {to}{suffix}")
    }

    /// The relative change in percent; `None` for a proportion, or for a metric that was zero.
    #[must_use]
    pub fn percent(&self) -> Option<f64> {
        let is_relative = self.unit != Unit::SHARE && self.before > 0.0;
        is_relative.then(|| 100.0 * (self.after / self.before - 1.0))
    }

    fn relative_change_suffix(&self) -> String {
        let Some(percent) = self.percent() else { return String::new() };

        if let Some(interval) = self.interval {
            return format!(" ({}, probably {interval})", signed_percent(percent));
        }
        if percent.abs() <= 0.5 { " (0 %)".to_owned() } else { format!(" ({percent:+.0} %)") }
    }

    /// Whether the metric got worse by more than its tolerance and chance allow.
    pub(crate) const fn is_regression(&self) -> bool {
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
    pub(crate) fn is_noisy_rise(&self, change: &Change) -> bool {
        let seconds = self.tolerance_seconds.unwrap_or(0.0).max(Change::SECONDS_MIN);
        let tolerated = (change.before * self.tolerance).max(seconds);
        change.unit == Unit::SECONDS
            && !change.is_real
            && !change.is_uncertain
            && change.after - change.before > tolerated
    }

    /// The headline without its verdict.
    #[must_use]
    pub fn reason(&self) -> &str {
        self.headline.split_once(": ").map_or(&self.headline, |(_, reason)| reason)
    }

    /// The tolerance as text, with the absolute minimum if that applies to some latency.
    #[must_use]
    pub fn tolerance_in_words(&self) -> String {
        let is_tiny = |change: &Change| {
            change.unit == Unit::SECONDS && change.before * self.tolerance < Change::SECONDS_MIN
        };

        let relative = short_percent(self.tolerance);
        if let Some(seconds) = self.tolerance_seconds {
            let absolute = amount(seconds.max(Change::SECONDS_MIN), &Unit::SECONDS);
            if self.tolerance > 0.0 { format!("{relative} or {absolute}") } else { absolute }
        } else if self.changes.iter().any(is_tiny) {
            format!("{relative} or {}", amount(Change::SECONDS_MIN, &Unit::SECONDS))
        } else {
            relative
        }
    }

    /// The comparison for a terminal: the headline, how the runs differ, the real changes, the
    /// uncertain changes (suspect ones first), and the number of unchanged metrics.
    #[must_use]
    pub fn in_words(&self) -> String {
        let mut text = format!("{}\n", self.headline);
        for mismatch in self.mismatches.iter().take(LINES_MAX) {
            let accepted = if mismatch.is_accepted { " (accepted)" } else { "" };
            text.push_str(&format!(" ! {}{accepted}\n", mismatch.text));
        }
        for condition in &self.conditions {
            text.push_str(&format!(" ! {condition}\n"));
        }

        for change in self.changes.iter().filter(|change| change.is_real).take(LINES_MAX) {
            let sign = if change.is_worse { "✗" } else { "✓" };
            text.push_str(&format!(" {sign} {}\n", change.in_words()));
        }

        let is_unclear = |change: &Change| change.is_uncertain || self.is_noisy_rise(change);
        let mut uncertain: Vec<_> =
            self.changes.iter().filter(|change| is_unclear(change)).collect();
        uncertain.sort_by_key(|change| !change.is_suspect);
        for change in uncertain.into_iter().take(LINES_MAX) {
            let why = if change.interval.is_some() {
                "not decided".to_owned()
            } else if change.noise < 1.0 {
                format!("noise {}", short_percent(change.noise))
            } else if change.noise < Change::NOISE_UNKNOWN {
                "too noisy".to_owned()
            } else {
                "too few requests".to_owned()
            };
            text.push_str(&format!(" ? {}: {why}\n", change.in_words()));
        }

        let tolerated = self.changes.iter().filter(|it| !it.is_real && !it.is_uncertain);
        for change in tolerated.filter(|change| change.interval.is_some()).take(LINES_MAX) {
            text.push_str(&format!(" = {}\n", change.in_words()));
        }

        let unchanged =
            self.changes.iter().filter(|change| !change.is_real && !is_unclear(change)).count();
        let total = self.changes.len();
        let tolerance = self.tolerance_in_words();
        if total > 0 {
            text.push_str(&format!(
                " {unchanged} of {total} metrics did not change (tolerance {tolerance})\n"
            ));
        }
        text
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

#[cfg(test)]
mod tests {
    use super::*;

    /// A change from one second.
    fn change_to(after: f64) -> Change {
        Change {
            name: "p95".to_owned(),
            unit: Unit::SECONDS,
            before: 1.0,
            after,
            noise: 0.05,
            is_real: false,
            is_worse: false,
            is_uncertain: false,
            is_suspect: false,
            interval: None,
        }
    }

    #[test]
    fn a_change_that_rounds_to_zero_has_no_sign() {
        for (after, suffix) in [(0.999, " (0 %)"), (1.001, " (0 %)"), (0.99, " (-1 %)")] {
            let sentence = change_to(after).in_words();

            assert!(sentence.ends_with(suffix), "{sentence}");
        }
    }

    #[test]
    fn a_change_too_small_to_show_is_neither_a_rise_nor_a_fall() {
        let interval = Some(Interval { low: -0.02, high: -0.0001 });
        let change = Change { interval, ..change_to(1.0001) };

        let sentence = change.in_words();

        assert_eq!(sentence, "p95 stayed at 1.00 s (0.0 %, probably -2.0 % to 0.0 %)");
    }
}
