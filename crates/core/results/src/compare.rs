//! Comparison of two runs: finds the changes beyond a tolerance that chance does not explain.
//!
//! | A metric's change is | if |
//! |---|---|
//! | real | it exceeds both the tolerance and chance |
//! | uncertain | noise, or too few requests, could hide a change beyond the tolerance |
//! | suspect | it is uncertain, and for the worse by more than chance usually explains |
//!
//! A real change for the worse is a regression. The whole comparison is inconclusive if a run has a
//! [`Flaw`]. Without a regression, it is also inconclusive if the medians are uncertain, if a
//! metric is suspect, or if the steps or the load differ.
//!
//! Throughout these modules, an array of two has the baseline first, and the new run second.

mod aborted;
mod capacity;
mod conditions;
mod measured;
mod metrics;
mod mismatches;
mod noise;
mod outliers;
mod percentiles;
mod shares;
mod step_names;
#[cfg(test)]
mod tests;
mod tolerance;
mod uncertainty;

use hyperscale_metrics::Unit;

pub use self::measured::ComparedRun;
use self::measured::RunLatencies;
use self::noise::Percentile;
use self::percentiles::PercentileResult;
use self::step_names::Renames;
use self::tolerance::ToleranceRange;
pub use self::tolerance::{InvalidTolerance, Tolerance, usual_change};
pub use self::uncertainty::Flaw;
use self::uncertainty::Uncertainty;
pub use crate::{Change, Comparison, MismatchKind};
use crate::{Mismatch, Summary};

/// Compares two runs. The default tolerance follows the noise within the runs and among
/// `earlier_runs` of the same test, which are given oldest first.
#[must_use]
pub fn compare(
    before: ComparedRun<'_>,
    after: ComparedRun<'_>,
    tolerance: Option<Tolerance>,
    earlier_runs: &[&Summary],
) -> Comparison {
    let originals = [before.summary(), after.summary()];
    // If either run is a capacity search, only the rates that were found can be compared.
    if let Some(comparison) = capacity::compare_searches(originals, tolerance) {
        return comparison;
    }

    // A step can have another name in each run: it was renamed, or its URL contains an ID.
    let renames = step_names::common_names(originals);
    let old_summary = comparable_summary(before, &renames[0]);
    let new_summary = comparable_summary(after, &renames[1]);
    let runs = [
        RunLatencies::of(before, &old_summary, &renames[0]),
        RunLatencies::of(after, &new_summary, &renames[1]),
    ];

    // The noisiest median sets the tolerance that the comparison reports.
    let latencies = percentiles::compare_steps(&runs, tolerance, earlier_runs);
    let medians: Vec<_> =
        latencies.iter().filter(|result| result.percentile == Percentile::P50).collect();
    let range = tolerance.map_or(ToleranceRange::DEFAULT, Tolerance::range);
    let latency_tolerance = medians.iter().map(|median| median.tolerance).fold(range.min, f64::max);

    let Differences { changes, mismatches } =
        differences(&runs, &latencies, latency_tolerance, range);
    let inconclusive =
        Uncertainty::find(originals, &runs, &medians, &changes).map(|reason| reason.in_words());

    let mut comparison = Comparison {
        before: before.summary().job,
        after: after.summary().job,
        headline: String::new(),
        is_worse: changes.iter().any(Change::is_regression) && inconclusive.is_none(),
        inconclusive,
        tolerance: latency_tolerance,
        // Conditions, such as other labels or cores, are only shown. Mismatches, such as other
        // steps or another load, can make the comparison inconclusive.
        conditions: conditions::differing_conditions([before, after], &runs, &renames),
        changes,
        mismatches,
    };
    conclude(&mut comparison);
    comparison
}

/// Accepts that the runs differ in these ways. What they have in common then decides.
pub fn accept(comparison: &mut Comparison, kinds: &[MismatchKind]) {
    if !comparison.mismatches.iter().any(|mismatch| kinds.contains(&mismatch.kind)) {
        return;
    }

    // Only a reason that comes from the mismatches is withdrawn.
    if comparison.inconclusive == mismatch_reason(comparison) {
        comparison.inconclusive = None;
    }
    for mismatch in &mut comparison.mismatches {
        mismatch.is_accepted |= kinds.contains(&mismatch.kind);
    }
    conclude(comparison);
}

/// The summary of a run without its warm-up, and with the step names that both runs share.
fn comparable_summary(run: ComparedRun<'_>, renames: &Renames) -> Summary {
    let mut summary = measured::without_warmup(run.summary());
    step_names::rename_steps(&mut summary, renames);
    summary
}

struct Differences {
    /// All compared metrics, the largest real change first.
    changes: Vec<Change>,
    /// What could not be compared.
    mismatches: Vec<Mismatch>,
}

/// Adds the changes of all other metrics to those of the latency percentiles.
fn differences(
    runs: &[RunLatencies<'_>; 2],
    latencies: &[PercentileResult],
    latency_tolerance: f64,
    range: ToleranceRange,
) -> Differences {
    let summaries = runs.each_ref().map(|run| run.summary);

    let mut changes: Vec<Change> = latencies.iter().map(|result| result.change.clone()).collect();
    changes.extend(shares::failure_changes(summaries));
    changes.extend(outliers::unanswered_requests(runs));
    // Outliers are requests far above the baseline's p99. They matter only if the other metrics
    // have shown no regression.
    if !changes.iter().any(Change::is_regression) {
        changes.extend(outliers::slow_requests(runs, latency_tolerance));
    }

    // The durations of iterations are comparable only if they have the same steps.
    let mut mismatches = mismatches::different_steps(summaries);
    if mismatches.is_empty() {
        // An iteration includes its steps, so it gets at least the tolerance of the noisiest one.
        let range = ToleranceRange { min: latency_tolerance, ..range };
        changes.extend(metrics::iteration_changes(runs, range));
    }

    let custom = metrics::custom_metric_differences(runs, range);
    changes.extend(custom.changes);
    mismatches.extend(custom.mismatches);
    // The mix is the number of times that each step runs in an iteration.
    mismatches.extend(mismatches::different_mix(summaries));
    mismatches.extend(mismatches::different_load(summaries));

    changes.sort_by(|a, b| magnitude(b).total_cmp(&magnitude(a)));
    Differences { changes, mismatches }
}

/// The sort key of a change. It is a logarithm, so that halving ranks as high as doubling.
fn magnitude(change: &Change) -> f64 {
    if !change.is_real {
        return 0.0;
    }
    (change.after.abs().max(1e-9) / change.before.abs().max(1e-9)).ln().abs()
}

/// Names the first two mismatches that are not accepted, and the flag that would accept them all.
fn mismatch_reason(comparison: &Comparison) -> Option<String> {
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

/// Lets a mismatch decide the comparison if nothing else does, and sets the headline.
fn conclude(comparison: &mut Comparison) {
    if !comparison.is_worse && comparison.inconclusive.is_none() {
        comparison.inconclusive = mismatch_reason(comparison);
    }
    comparison.headline = headline(comparison);
}

fn headline(comparison: &Comparison) -> String {
    let Comparison { changes, inconclusive, mismatches, .. } = comparison;
    if let Some(reason) = inconclusive {
        let runs_differ = *reason == Uncertainty::NoCommonStep.in_words()
            || *inconclusive == mismatch_reason(comparison);
        let verdict = if runs_differ { "NOT COMPARABLE" } else { "INCONCLUSIVE" };
        return format!("{verdict}: {reason}");
    }

    if let Some(worst) = main_change(changes, Change::is_regression) {
        return format!("WORSE: {}", worst.in_words());
    }
    // A mismatch that is not accepted would have made the comparison inconclusive.
    let accepted = if mismatches.is_empty() { "" } else { ", apart from accepted differences" };
    if let Some(best) = main_change(changes, |change| change.is_real) {
        return format!("BETTER: {}{accepted}", best.in_words());
    }

    match changes.iter().filter(|change| change.is_uncertain).count() {
        0 => format!("NO CHANGE: all metrics are within the tolerance{accepted}"),
        uncertain => format!(
            "NO CHANGE: {} of {} metrics are within the tolerance{accepted}, and {uncertain} cannot be evaluated",
            changes.len() - uncertain,
            changes.len()
        ),
    }
}

/// The selected change that the headline names. `changes` has the largest relative change first.
///
/// Among latencies, the step that gained or lost the most time is named. A fast step that merely
/// waits behind a slow one often has the larger percentage.
fn main_change(changes: &[Change], is_selected: fn(&Change) -> bool) -> Option<&Change> {
    let selected: Vec<&Change> = changes.iter().filter(|change| is_selected(change)).collect();
    let first = *selected.first()?;
    if timed_subject(first).is_none() {
        return Some(first);
    }

    let seconds = |change: &Change| (change.after - change.before).abs();
    let latencies = selected.iter().copied().filter(|change| timed_subject(change).is_some());
    let largest = latencies.max_by(|a, b| seconds(a).total_cmp(&seconds(b)))?;
    selected.into_iter().find(|change| timed_subject(change) == timed_subject(largest))
}

/// The step or the metric whose time changed. Iterations are left out: they include their steps.
fn timed_subject(change: &Change) -> Option<&str> {
    let (_, subject) = change.name.split_once(" of ")?;
    let is_iteration = subject == "iterations" || subject.starts_with("iterations of ");
    (change.unit == Unit::SECONDS && !is_iteration).then_some(subject)
}
