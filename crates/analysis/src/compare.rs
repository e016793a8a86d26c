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
//! [`compare_with_runs`] takes a baseline of several runs, whose spread shows what chance explains.
//! `builds` compares the two builds of a single run.
//!
//! Throughout these modules, an array of two has the baseline first, and the new run second.

mod aborted;
mod builds;
mod capacity;
mod conditions;
mod interval;
mod measured;
mod metrics;
mod mismatches;
mod noise;
mod outliers;
mod paired;
mod percentiles;
mod queues;
mod responses;
mod selection;
mod servers;
mod shared_noise;
mod shares;
mod slices;
mod spread;
mod step_names;
mod test_differences;
#[cfg(test)]
mod tests;
mod tolerance;
mod uncertainty;

use std::collections::BTreeMap;

use hyperscale_metrics::Unit;
use hyperscale_model::JobId;
pub use hyperscale_results::{Change, Comparison, MismatchKind};
use hyperscale_results::{ClientVerdict, ComparisonOutcome, Mismatch, Summary};
use hyperscale_wording::{ComparisonReason, comparison_reason, mismatch_reason, outcome_word};

pub(crate) use self::builds::compare_builds;
use self::interval::RUNS_MIN;
pub use self::measured::ComparedRun;
use self::measured::{RunLatencies, RunPair};
use self::noise::Percentile;
use self::percentiles::PercentileResult;
use self::responses::ChangedResponses;
use self::selection::Selection;
use self::spread::Spread;
use self::tolerance::ToleranceRange;
pub use self::tolerance::{InvalidTolerance, Tolerance, usual_change};
pub use self::uncertainty::Flaw;
use self::uncertainty::Uncertainty;

/// Compares two runs. The default tolerance follows the noise within the runs and among
/// `earlier_runs` of the same test, which are given oldest first.
#[must_use]
pub fn compare(
    before: ComparedRun<'_>,
    after: ComparedRun<'_>,
    tolerance: Option<Tolerance>,
    earlier_runs: &[&Summary],
) -> Comparison {
    compare_pair(before, after, tolerance, earlier_runs, Spread::default())
}

/// Compares a run with a baseline of any number of runs. A change must exceed both the tolerance
/// and the noise between those runs. Returns `None` if the baseline has no run to compare with.
#[must_use]
pub fn compare_with_runs(
    baseline: &[ComparedRun<'_>],
    after: ComparedRun<'_>,
    tolerance: Option<Tolerance>,
) -> Option<Comparison> {
    if let [only] = baseline {
        return Some(compare(*only, after, tolerance, &[]));
    }

    // If all runs are flawed, the comparison with any of them is inconclusive, and says why.
    let selection = Selection::of(baseline, after);
    let any_other = baseline.iter().copied().find(|run| run.summary().job != after.summary().job);
    let before = selection.typical_run().or(any_other)?;

    let pairs: Vec<_> = selection.pairs.iter().map(RunPair::latencies).collect();
    let mut comparison = compare_pair(before, after, tolerance, &[], Spread { pairs: &pairs });

    let size = if pairs.len() >= RUNS_MIN {
        comparison.baseline_runs = pairs.iter().map(|[run, _]| run.summary.job).collect();
        format!("the baseline has {} runs", pairs.len())
    } else {
        let job = comparison.before;
        format!("only {job} is compared, because measuring the noise needs {RUNS_MIN} usable runs")
    };
    comparison.conditions.insert(0, size);
    comparison.conditions.extend_from_slice(&selection.skipped);
    Some(comparison)
}

/// Whether a stored run's own comparison was inconclusive in a way that could hide a regression.
#[must_use]
pub fn may_have_regressed(run: &Summary) -> bool {
    // A gate stores only the verdict of a comparison.
    let is_alarming =
        |verdict| matches!(verdict, &ClientVerdict::NotCompared { is_alarming: true, .. });
    match &run.comparison {
        Some(comparison) => comparison.is_alarming(),
        None => run.client_verdicts().iter().any(is_alarming),
    }
}

fn compare_pair(
    before: ComparedRun<'_>,
    after: ComparedRun<'_>,
    tolerance: Option<Tolerance>,
    earlier_runs: &[&Summary],
    spread: Spread<'_>,
) -> Comparison {
    let originals = [before.summary(), after.summary()];
    // If either run is a capacity search, only the rates that were found can be compared.
    if let Some(comparison) = capacity::compare_searches(originals, tolerance) {
        return comparison;
    }

    let pair = RunPair::of(before, after);
    let runs = pair.latencies();
    let range = tolerance.map_or(ToleranceRange::DEFAULT, Tolerance::range);
    let mut latencies = percentiles::compare_steps(&runs, tolerance, earlier_runs);
    let noise_clause = spread.revise_latencies(&mut latencies, range);

    // The noisiest median sets the tolerance that the comparison reports.
    let medians: Vec<_> =
        latencies.iter().filter(|result| result.percentile == Percentile::P50).collect();
    let latency_tolerance = medians.iter().map(|median| median.tolerance).fold(range.min, f64::max);

    let Differences { mut changes, mut mismatches } =
        differences(&runs, &latencies, latency_tolerance, range, spread);
    let changed_responses = responses::changed_responses(pair.summaries.each_ref());
    changes.retain(|change| !is_false_improvement(change, &changed_responses, &runs[1]));

    // The changes of servers come first, because they say where the target has changed.
    let mut of_servers = servers::server_changes(originals, &changes);
    of_servers.sort_by(|a, b| magnitude(b).total_cmp(&magnitude(a)));
    changes.splice(0..0, of_servers);

    let inconclusive =
        Uncertainty::find(originals, &runs, &medians, &changes).map(|reason| reason.in_words());
    let unexplained = changed_responses.into_values().filter(|change| !change.is_repair);
    mismatches.extend(unexplained.map(|change| change.mismatch));

    let mut comparison = Comparison {
        is_worse: changes.iter().any(Change::is_regression) && inconclusive.is_none(),
        inconclusive,
        tolerance: latency_tolerance,
        // Conditions, such as other labels or cores, are only shown. Mismatches, such as other
        // steps or another load, can make the comparison inconclusive.
        conditions: conditions::differing_conditions([before, after], &runs, &pair.renames),
        changes,
        mismatches,
        tolerance_seconds: tolerance.and_then(Tolerance::seconds),
        ..empty_comparison(before.summary().job, &runs[1])
    };
    comparison.conditions.extend(noise_clause);
    conclude(&mut comparison);
    comparison
}

/// A comparison that has found nothing yet.
fn empty_comparison(before: JobId, after: &RunLatencies<'_>) -> Comparison {
    let step_requests = after.steps.iter().map(|(name, latency)| (name.clone(), latency.count));
    Comparison {
        before,
        after: after.summary.job,
        outcome: ComparisonOutcome::Inconclusive,
        main_change: None,
        reason: String::new(),
        headline: String::new(),
        is_worse: false,
        inconclusive: None,
        tolerance: 0.0,
        conditions: Vec::new(),
        changes: Vec::new(),
        mismatches: Vec::new(),
        tolerance_seconds: None,
        baseline_runs: Vec::new(),
        step_requests: step_requests.collect(),
        is_paired: false,
    }
}

/// Accepts that the runs differ in these ways. What they have in common then decides.
pub fn accept(comparison: &mut Comparison, kinds: &[MismatchKind]) {
    if !comparison.mismatches.iter().any(|mismatch| mismatch.kind.is_among(kinds)) {
        return;
    }

    // Only a reason that comes from the mismatches is withdrawn.
    if comparison.inconclusive == mismatch_reason(comparison) {
        comparison.inconclusive = None;
    }
    for mismatch in &mut comparison.mismatches {
        mismatch.is_accepted |= mismatch.kind.is_among(kinds);
    }
    conclude(comparison);
}

/// Whether a time may have fallen only because a step got another kind of response. Iterations and
/// custom times can include any step.
fn is_false_improvement(
    change: &Change,
    changed_responses: &BTreeMap<String, ChangedResponses>,
    run: &RunLatencies<'_>,
) -> bool {
    let is_faster = change.unit == Unit::SECONDS && change.is_real && !change.is_worse;
    if !is_faster || changed_responses.is_empty() {
        return false;
    }

    let step =
        run.summary.steps.iter().find(|step| timed_subject(change) == Some(step.name.as_str()));
    step.is_none_or(|step| changed_responses.contains_key(&step.name))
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
    spread: Spread<'_>,
) -> Differences {
    let summaries = runs.each_ref().map(|run| run.summary);

    let mut changes: Vec<Change> = latencies.iter().map(|result| result.change.clone()).collect();
    changes.extend(
        spread.confirmed_changes(runs, |[old, new]| {
            shares::failure_changes([old.summary, new.summary])
        }),
    );
    changes.extend(spread.recurring_changes(runs, outliers::unanswered_requests));
    // Outliers are requests far above the baseline's p99. They matter only if the other metrics
    // have shown no regression.
    if !changes.iter().any(Change::is_regression) {
        changes.extend(spread.recurring_changes(runs, |pair| {
            outliers::slow_requests(pair, latency_tolerance, range.seconds)
        }));
    }

    // The durations of iterations are comparable only if they have the same steps.
    let mut mismatches = mismatches::different_steps(summaries);
    if mismatches.is_empty() {
        // An iteration includes its steps, so it gets at least the tolerance of the noisiest one.
        let range = ToleranceRange { min: latency_tolerance, ..range };
        changes
            .extend(spread.confirmed_changes(runs, |pair| metrics::iteration_changes(pair, range)));
    }

    changes.extend(
        spread.confirmed_changes(runs, |pair| {
            metrics::custom_metric_differences(pair, range).changes
        }),
    );
    mismatches.extend(metrics::custom_metric_differences(runs, range).mismatches);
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

/// Lets a mismatch decide the comparison if nothing else does, and sets the headline.
fn conclude(comparison: &mut Comparison) {
    if !comparison.is_worse && comparison.inconclusive.is_none() {
        comparison.inconclusive = mismatch_reason(comparison);
    }
    let (outcome, reason) = outcome_of(comparison);
    *comparison = with_outcome(comparison, outcome, reason);
}

/// A copy of a comparison with its outcome, and with the fields that show that as text.
fn with_outcome(
    comparison: &Comparison,
    outcome: ComparisonOutcome,
    reason: ComparisonReason<'_>,
) -> Comparison {
    let main_change = match reason {
        ComparisonReason::Changed(change)
        | ComparisonReason::NoisyRise(change)
        | ComparisonReason::OnlyTail(change) => {
            comparison.changes.iter().position(|known| known.name == change.name)
        }
        ComparisonReason::Flaw
        | ComparisonReason::WithinTolerance { .. }
        | ComparisonReason::SameCapacity => None,
    };

    let reason = comparison_reason(comparison, reason);
    let headline = format!("{}: {reason}", outcome_word(outcome));
    Comparison { outcome, main_change, reason, headline, ..comparison.clone() }
}

fn outcome_of(comparison: &Comparison) -> (ComparisonOutcome, ComparisonReason<'_>) {
    let Comparison { changes, inconclusive, step_requests, .. } = comparison;
    if let Some(reason) = inconclusive {
        let runs_differ = *reason == Uncertainty::NoCommonStep.in_words()
            || *inconclusive == mismatch_reason(comparison);
        let outcome = if runs_differ {
            ComparisonOutcome::NotComparable
        } else {
            ComparisonOutcome::Inconclusive
        };
        return (outcome, ComparisonReason::Flaw);
    }

    if let Some(worst) = main_change(changes, step_requests, Change::is_regression) {
        return (ComparisonOutcome::Worse, ComparisonReason::Changed(worst));
    }
    let risen = changes.iter().find(|change| is_median(change) && comparison.is_noisy_rise(change));
    if let Some(risen) = risen {
        return (ComparisonOutcome::NoClearChange, ComparisonReason::NoisyRise(risen));
    }
    if let Some(best) = main_change(changes, step_requests, is_reliable_change) {
        return (ComparisonOutcome::Better, ComparisonReason::Changed(best));
    }
    if let Some(faster) = changes.iter().find(|change| change.is_real) {
        return (ComparisonOutcome::NoClearChange, ComparisonReason::OnlyTail(faster));
    }

    let is_unclear = |change: &&Change| change.is_uncertain || comparison.is_noisy_rise(change);
    let uncertain = changes.iter().filter(is_unclear).count();
    (ComparisonOutcome::NoChange, ComparisonReason::WithinTolerance { uncertain })
}

fn is_median(change: &Change) -> bool {
    change.interval.is_some() || change.name.starts_with("p50 of ")
}

/// One hiccup of the baseline's machine is enough to make a high percentile fall afterwards.
fn is_reliable_change(change: &Change) -> bool {
    let is_high_percentile =
        ["p95 of ", "p99 of "].iter().any(|name| change.name.starts_with(name));
    change.is_real && !is_high_percentile
}

/// The selected change that the headline names. `changes` has the largest relative change first.
///
/// Among latencies, the step whose requests together gained or lost the most time is named. A fast
/// step that merely waits behind a slow one often has the larger percentage.
fn main_change<'a>(
    changes: &'a [Change],
    step_requests: &BTreeMap<String, u64>,
    is_selected: fn(&Change) -> bool,
) -> Option<&'a Change> {
    let mut selected: Vec<&Change> = changes.iter().filter(|change| is_selected(change)).collect();
    let first = *selected.first()?;

    // Of two builds, the paired latencies are known far more precisely than any other time.
    let is_paired = |change: &&Change| change.interval.is_some() && timed_subject(change).is_some();
    if first.unit == Unit::SECONDS && selected.iter().any(is_paired) {
        selected.retain(is_paired);
    } else if timed_subject(first).is_none() {
        return Some(first);
    }

    let seconds = |change: &Change| total_seconds(change, step_requests);
    let latencies = selected.iter().copied().filter(|change| timed_subject(change).is_some());
    let largest = latencies.max_by(|a, b| seconds(a).total_cmp(&seconds(b)))?;
    selected.into_iter().find(|change| timed_subject(change) == timed_subject(largest))
}

/// Estimates the time that a change adds or saves in a whole run. A custom metric counts once.
fn total_seconds(change: &Change, step_requests: &BTreeMap<String, u64>) -> f64 {
    // A p95 is the median of the slowest tenth of the requests, and so represents that tenth.
    let affected = match change.name.split_once(' ') {
        Some(("p95", _)) => 0.1,
        Some(("p99", _)) => 0.02,
        _ => 1.0,
    };
    let requests = timed_subject(change).and_then(|step| step_requests.get(step));
    (change.after - change.before).abs() * affected * requests.copied().unwrap_or(1) as f64
}

/// The step or the metric whose time changed. Iterations are left out: they include their steps.
fn timed_subject(change: &Change) -> Option<&str> {
    let (_, subject) =
        change.name.split_once(" of ").filter(|(before, _)| !before.contains('`'))?;
    let is_iteration = subject == "iterations" || subject.starts_with("iterations of ");
    (change.unit == Unit::SECONDS && !is_iteration).then_some(subject)
}
