//! The text of a comparison between two runs.

use hyperscale_metrics::Unit;
use hyperscale_results::{
    Change, Comparison, ComparisonOutcome, amount, short_percent, signed_percent,
};

/// Maximum lines of each kind in a terminal.
const LINES_MAX: usize = 12;
/// Maximum lines about noisy metrics, if the outcome is clear.
const CLEAR_LINES_MAX: usize = 2;

/// Why a comparison has its outcome.
#[derive(Debug, Clone, Copy)]
pub enum ComparisonReason<'a> {
    /// It has a flaw, which its `inconclusive` describes.
    Flaw,
    /// This change is the main one.
    Changed(&'a Change),
    /// This median rose beyond the tolerance, but by no more than the noise explains.
    NoisyRise(&'a Change),
    /// This high percentile fell, but the median did not.
    OnlyTail(&'a Change),
    /// All metrics are within the tolerance, apart from this number of uncertain ones.
    WithinTolerance {
        /// The metrics that cannot be evaluated.
        uncertain: usize,
    },
    /// Two searches have found about the same capacity.
    SameCapacity,
}

/// The word with which the headline of a comparison begins.
#[must_use]
pub const fn outcome_word(outcome: ComparisonOutcome) -> &'static str {
    match outcome {
        ComparisonOutcome::Worse => "WORSE",
        ComparisonOutcome::Better => "BETTER",
        ComparisonOutcome::NoChange => "NO CHANGE",
        ComparisonOutcome::NoClearChange => "NO CLEAR CHANGE",
        ComparisonOutcome::Inconclusive => "INCONCLUSIVE",
        ComparisonOutcome::NotComparable => "NOT COMPARABLE",
    }
}

/// The clause that follows that word.
#[must_use]
pub fn comparison_reason(comparison: &Comparison, reason: ComparisonReason<'_>) -> String {
    let Comparison { changes, mismatches, .. } = comparison;
    // A mismatch that is not accepted would have made the comparison inconclusive.
    let accepted = if mismatches.is_empty() { "" } else { ", apart from accepted differences" };

    match reason {
        ComparisonReason::Flaw => comparison.inconclusive.clone().unwrap_or_default(),
        ComparisonReason::Changed(change) if change.is_worse => change_text(change),
        ComparisonReason::Changed(change) => format!("{}{accepted}", change_text(change)),
        ComparisonReason::NoisyRise(change) => {
            format!("{}, which may be noise{accepted}", change_text(change))
        }
        ComparisonReason::OnlyTail(change) => {
            format!("{}, but the median did not{accepted}", change_text(change))
        }
        ComparisonReason::WithinTolerance { uncertain: 0 } => {
            format!("all metrics are within the tolerance{accepted}")
        }
        ComparisonReason::WithinTolerance { .. }
            if changes.iter().any(|change| change.interval.is_some()) =>
        {
            format!("the typical latencies are within the tolerance{accepted}")
        }
        ComparisonReason::WithinTolerance { uncertain } => format!(
            "{} of {} metrics are within the tolerance{accepted}, and {uncertain} cannot be evaluated",
            changes.len() - uncertain,
            changes.len()
        ),
        ComparisonReason::SameCapacity => "capacity is within the tolerance".to_owned(),
    }
}

/// Names the first two mismatches that are not accepted, and the flag that would accept them all.
#[must_use]
pub fn mismatch_reason(comparison: &Comparison) -> Option<String> {
    let unaccepted: Vec<_> =
        comparison.mismatches.iter().filter(|mismatch| !mismatch.is_accepted).collect();
    if unaccepted.is_empty() {
        return None;
    }

    let texts: Vec<_> = unaccepted.iter().take(2).map(|mismatch| mismatch.text.as_str()).collect();
    let mut kinds: Vec<_> = unaccepted.iter().map(|mismatch| mismatch.kind.as_str()).collect();
    kinds.dedup();
    Some(format!("{}; if that is intended, add --accept {}", texts.join(", and "), kinds.join(",")))
}

/// A sentence with the metric, both values, and the relative change.
#[must_use]
pub fn change_text(change: &Change) -> String {
    let Change { name, unit, before, after, .. } = change;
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
    let suffix = relative_change_suffix(change);
    if from == to {
        return format!("{name} stayed at {to}{suffix}");
    }

    let verb = if after > before { "rose" } else { "fell" };
    format!("{name} {verb} from {from} to {to}{suffix}")
}

fn relative_change_suffix(change: &Change) -> String {
    let Some(percent) = change.percent() else { return String::new() };

    if let Some(interval) = change.interval {
        return format!(" ({}, probably {interval})", signed_percent(percent));
    }
    if percent.abs() <= 0.5 { " (0 %)".to_owned() } else { format!(" ({percent:+.0} %)") }
}

/// The tolerance as text, with the absolute minimum if that applies to some latency.
#[must_use]
pub fn tolerance_text(comparison: &Comparison) -> String {
    let is_tiny = |change: &Change| {
        change.unit == Unit::SECONDS && change.before * comparison.tolerance < Change::SECONDS_MIN
    };

    let relative = short_percent(comparison.tolerance);
    if let Some(seconds) = comparison.tolerance_seconds {
        let absolute = amount(seconds.max(Change::SECONDS_MIN), &Unit::SECONDS);
        if comparison.tolerance > 0.0 { format!("{relative} or {absolute}") } else { absolute }
    } else if comparison.changes.iter().any(is_tiny) {
        format!("{relative} or {}", amount(Change::SECONDS_MIN, &Unit::SECONDS))
    } else {
        relative
    }
}

/// The comparison for a terminal: the headline, how the runs differ, the real changes, the
/// uncertain changes (suspect ones first), and the number of unchanged metrics.
#[must_use]
pub fn comparison_text(comparison: &Comparison) -> String {
    let mut text = format!("{}\n", comparison.headline);
    for mismatch in comparison.mismatches.iter().take(LINES_MAX) {
        let accepted = if mismatch.is_accepted { " (accepted)" } else { "" };
        text.push_str(&format!(" ! {}{accepted}\n", mismatch.text));
    }
    for condition in &comparison.conditions {
        text.push_str(&format!(" ! {condition}\n"));
    }

    for change in comparison.changes.iter().filter(|change| change.is_real).take(LINES_MAX) {
        let sign = if change.is_worse { "✗" } else { "✓" };
        text.push_str(&format!(" {sign} {}\n", change_text(change)));
    }

    let is_unclear = |change: &Change| change.is_uncertain || comparison.is_noisy_rise(change);
    let mut uncertain: Vec<_> =
        comparison.changes.iter().filter(|change| is_unclear(change)).collect();
    uncertain.sort_by_key(|change| !change.is_suspect);
    // Noisy metrics have no part in a clear outcome, whose reason counts them.
    let is_clear =
        matches!(comparison.outcome, ComparisonOutcome::NoChange | ComparisonOutcome::Better);
    for change in uncertain.into_iter().take(if is_clear { CLEAR_LINES_MAX } else { LINES_MAX }) {
        let why = if change.interval.is_some() {
            "not decided".to_owned()
        } else if change.noise < 1.0 {
            format!("noise {}", short_percent(change.noise))
        } else if change.noise < Change::NOISE_UNKNOWN {
            "too noisy".to_owned()
        } else {
            "too few requests".to_owned()
        };
        text.push_str(&format!(" ? {}: {why}\n", change_text(change)));
    }

    let tolerated = comparison.changes.iter().filter(|it| !it.is_real && !it.is_uncertain);
    for change in tolerated.filter(|change| change.interval.is_some()).take(LINES_MAX) {
        text.push_str(&format!(" = {}\n", change_text(change)));
    }

    let unchanged =
        comparison.changes.iter().filter(|change| !change.is_real && !is_unclear(change)).count();
    let total = comparison.changes.len();
    let tolerance = tolerance_text(comparison);
    if total > 0 {
        text.push_str(&format!(
            " {unchanged} of {total} metrics did not change (tolerance {tolerance})\n"
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use hyperscale_results::Interval;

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
            let sentence = change_text(&change_to(after));

            assert!(sentence.ends_with(suffix), "{sentence}");
        }
    }

    #[test]
    fn a_change_too_small_to_show_is_neither_a_rise_nor_a_fall() {
        let interval = Some(Interval { low: -0.02, high: -0.0001 });
        let change = Change { interval, ..change_to(1.0001) };

        let sentence = change_text(&change);

        assert_eq!(sentence, "p95 stayed at 1.00 s (0.0 %, probably -2.0 % to 0.0 %)");
    }
}
