//! Comparison of two capacity searches.

use crate::{Capacity, Change, Comparison, Summary};
use hyperscale_metrics::Unit;
use hyperscale_plan::SearchEnd;

use crate::compare::tolerance::{Tolerance, USUAL_MAX};

/// `None` unless a run is the end of a search. Only the rates are compared, because the latencies
/// depend on the rate that was found.
pub(crate) fn compare(runs: [&Summary; 2], tolerance: Option<Tolerance>) -> Option<Comparison> {
    let tolerance = tolerance.map_or(USUAL_MAX, Tolerance::share);
    let mut comparison = Comparison {
        before: runs[0].job,
        after: runs[1].job,
        headline: String::new(),
        is_worse: false,
        inconclusive: None,
        tolerance,
        conditions: Vec::new(),
        changes: Vec::new(),
        mismatches: Vec::new(),
    };
    let doubt = match runs.map(|run| run.capacity.as_ref().filter(|it| it.ended.is_some())) {
        [None, None] => return None,
        [Some(before), Some(after)] => {
            let (change, doubt) = change(before, after, tolerance);
            comparison.is_worse = change.is_real && change.is_worse;
            comparison.headline = match (change.is_real, change.is_worse) {
                (true, true) => format!("WORSE: {}", change.in_words()),
                (true, false) => format!("BETTER: {}", change.in_words()),
                (false, _) => "NO CHANGE: capacity is within the tolerance".to_owned(),
            };
            comparison.changes.extend(doubt.is_none().then_some(change));
            doubt
        }
        _ => Some("only one of the runs is a search for capacity"),
    };
    if let Some(doubt) = doubt {
        comparison.headline = format!("NOT CONCLUSIVE: {doubt}");
        comparison.inconclusive = Some(doubt.to_owned());
    }
    Some(comparison)
}

/// A change is real if it is beyond the tolerance, and the ranges of the two searches do not
/// overlap.
fn change(before: &Capacity, after: &Capacity, tolerance: f64) -> (Change, Option<&'static str>) {
    let is_sure = |it: &Capacity| {
        use SearchEnd::{Found, Generator, MaxRate, NeverHolds};
        matches!(it.ended, Some(Found | MaxRate | Generator | NeverHolds))
    };
    let [from, to] = [before, after].map(|it| it.holds.unwrap_or(0.0));
    let is_below = |low: &Capacity, high: f64| {
        low.holds.unwrap_or(0.0) < high * (1.0 - tolerance)
            && low.fails.is_some_and(|it| it <= high)
    };
    let doubt = if !is_sure(before) {
        Some("the first search did not finish")
    } else if !is_sure(after) {
        Some("the second search did not finish")
    } else if after.fails.is_none() && to < from * (1.0 - tolerance) {
        Some("the second search did not reach the rate of the first")
    } else if before.fails.is_none() && after.fails.is_some() && from < to * (1.0 - tolerance) {
        Some("the first search did not reach the rate of the second")
    } else {
        None
    };
    let change = Change {
        name: "capacity".to_owned(),
        unit: Unit::NONE.per_second(),
        before: from,
        after: to,
        noise: tolerance,
        is_real: doubt.is_none() && (is_below(after, from) || is_below(before, to)),
        is_worse: to < from,
        is_uncertain: false,
        is_suspect: false,
    };
    (change, doubt)
}
