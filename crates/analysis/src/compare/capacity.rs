//! Comparison of two capacity searches.

use std::collections::BTreeMap;

use hyperscale_metrics::Unit;
use hyperscale_plan::SearchEnd;
use hyperscale_results::{Capacity, Change, Comparison, ComparisonOutcome, Summary};
use hyperscale_wording::ComparisonReason;

use crate::compare::tolerance::{Tolerance, USUAL_MAX};

/// `None` unless a run is the end of a search. Only the rates are compared, because the latencies
/// depend on the rate that was found.
pub(super) fn compare_searches(
    runs: [&Summary; 2],
    tolerance: Option<Tolerance>,
) -> Option<Comparison> {
    // The default is the upper end of the range that applies to latencies.
    let tolerance = tolerance.and_then(Tolerance::share).unwrap_or(USUAL_MAX);
    let mut comparison = Comparison {
        before: runs[0].job,
        after: runs[1].job,
        outcome: ComparisonOutcome::Inconclusive,
        main_change: None,
        reason: String::new(),
        headline: String::new(),
        is_worse: false,
        inconclusive: None,
        tolerance,
        conditions: Vec::new(),
        changes: Vec::new(),
        mismatches: Vec::new(),
        tolerance_seconds: None,
        baseline_runs: Vec::new(),
        is_paired: false,
        step_requests: BTreeMap::new(),
    };

    // Every trial has a `capacity`, but only the result of a whole search has `ended`.
    let searches = runs.map(|run| run.capacity.as_ref().filter(|search| search.ended.is_some()));
    let [before, after] = match searches {
        [None, None] => return None,
        [Some(before), Some(after)] => [before, after],
        _ => {
            return Some(inconclusive(comparison, "only one of the runs is a capacity search"));
        }
    };
    if let Some(reason) = incomparable_reason(before, after, tolerance) {
        return Some(inconclusive(comparison, reason));
    }

    let change = capacity_change(before, after, tolerance);
    comparison.is_worse = change.is_regression();
    comparison.changes.push(change.clone());

    let (outcome, reason) = if change.is_regression() {
        (ComparisonOutcome::Worse, ComparisonReason::Changed(&change))
    } else if change.is_real {
        (ComparisonOutcome::Better, ComparisonReason::Changed(&change))
    } else {
        (ComparisonOutcome::NoChange, ComparisonReason::SameCapacity)
    };
    Some(super::with_outcome(&comparison, outcome, reason))
}

fn inconclusive(comparison: Comparison, reason: &str) -> Comparison {
    let comparison = Comparison { inconclusive: Some(reason.to_owned()), ..comparison };
    super::with_outcome(&comparison, ComparisonOutcome::Inconclusive, ComparisonReason::Flaw)
}

/// The reason, if the rates of two searches cannot be compared. A search in which no rate failed
/// has found only a lower bound, so it cannot show that its target has less capacity.
fn incomparable_reason(
    before: &Capacity,
    after: &Capacity,
    tolerance: f64,
) -> Option<&'static str> {
    if !has_finished(before) {
        Some("the first search did not finish")
    } else if !has_finished(after) {
        Some("the second search did not finish")
    } else if after.fails.is_none() && is_lower(after, before, tolerance) {
        Some("the second search did not reach the rate of the first")
    } else if before.fails.is_none() && after.fails.is_some() && is_lower(before, after, tolerance)
    {
        Some("the first search did not reach the rate of the second")
    } else {
        None
    }
}

/// A change is real if it is beyond the tolerance, and the weaker target failed at a rate that the
/// stronger one sustained.
fn capacity_change(before: &Capacity, after: &Capacity, tolerance: f64) -> Change {
    let is_clearly_lower = |search: &Capacity, other: &Capacity| {
        is_lower(search, other, tolerance)
            && search.fails.is_some_and(|rate| rate <= passed_rate(other))
    };

    Change {
        name: "capacity".to_owned(),
        unit: Unit::NONE.per_second(),
        before: passed_rate(before),
        after: passed_rate(after),
        noise: tolerance,
        is_real: is_clearly_lower(after, before) || is_clearly_lower(before, after),
        is_worse: passed_rate(after) < passed_rate(before),
        is_uncertain: false,
        is_suspect: false,
        interval: None,
    }
}

const fn has_finished(search: &Capacity) -> bool {
    use SearchEnd::{Found, Generator, MaxRate, NeverHolds};
    matches!(search.ended, Some(Found | MaxRate | Generator | NeverHolds))
}

fn passed_rate(search: &Capacity) -> f64 {
    search.holds.unwrap_or(0.0)
}

fn is_lower(search: &Capacity, other: &Capacity, tolerance: f64) -> bool {
    passed_rate(search) < passed_rate(other) * (1.0 - tolerance)
}
