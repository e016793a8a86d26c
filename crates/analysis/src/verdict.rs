//! The verdict of a job. A client may add its own part later, and outputs just display it.
//!
//! First, `evidence` evaluates each threshold. It asks `load` whether the threshold's scope got its
//! planned load, `worst_case` whether requests of unknown outcome could change the result, and
//! `estimate` whether the requests that waiting VUs did not send would have changed it.
//! Then [`verdict`] combines the thresholds with the planned and actual load of the whole job.

pub(crate) mod assessment;
pub(crate) mod estimate;
pub(crate) mod evidence;
pub(crate) mod failures;
pub(crate) mod load;
#[cfg(test)]
mod tests;
pub(crate) mod tool_rules;
mod worst_case;

use hyperscale_metrics::LoadCause;
use hyperscale_model::{EndStatus, FailureCause, Verdict};
use hyperscale_plan::{MAX_MISSING_DEFAULT, Plan};
use hyperscale_results::{AccountView, DatacenterSkew, ThresholdView, percent, share};

/// The verdict, with its reason if it is inconclusive.
///
/// A job has failed if a threshold has failed. Otherwise, it is inconclusive if a threshold is, or
/// if more than the fraction `max_missing` of a workflow:
///
/// - was not sent,
/// - did not run in all datacenters at the same time, or
/// - was ended by one of Hyperscale's own limits.
#[must_use]
pub fn verdict(
    thresholds: &[ThresholdView],
    accounts: &[AccountView],
    skew: Option<&DatacenterSkew>,
    max_missing: f64,
) -> (Verdict, Option<String>) {
    if thresholds.iter().any(ThresholdView::has_failed) {
        return (Verdict::Failed, None);
    }

    if let Some(problem) = worst_load_problem(accounts, skew)
        && exceeds(problem.fraction, max_missing)
    {
        return (Verdict::Inconclusive, Some(problem.reason));
    }

    for threshold in thresholds {
        if let Some(why) = &threshold.not_judged {
            let reason = format!("`{}` is inconclusive: {why}", threshold.label());
            return (Verdict::Inconclusive, Some(reason));
        }
    }

    // An implicit threshold can fail a test, but only the user's own can make it pass.
    let has_own = thresholds.iter().any(|threshold| !threshold.is_implicit);
    (if has_own { Verdict::Passed } else { Verdict::NotEvaluated }, None)
}

/// Returns why a test that has met its thresholds is inconclusive, if Hyperscale had to stop it,
/// for example for lack of gates.
///
/// A late stop may lose less load than `max_missing` allows. The job has failed all the same, and
/// no step or script has asked for that.
pub(crate) fn forced_stop_reason(status: &EndStatus, verdict: Verdict) -> Option<String> {
    let EndStatus::Failed { cause: FailureCause::Test { message, abort: None } } = status else {
        return None;
    };
    (verdict == Verdict::Passed).then(|| format!("the test ended early: {message}"))
}

/// Maximum share of a test's load that may be missing.
#[must_use]
pub fn max_missing(plan: &Plan) -> f64 {
    plan.run.max_missing.unwrap_or(MAX_MISSING_DEFAULT)
}

/// Whether a fraction is above a limit by more than a rounding error.
fn exceeds(share: f64, limit: f64) -> bool {
    share > limit + 1e-9
}

/// A way in which a workflow did not run as planned.
struct LoadProblem {
    /// The affected fraction of the workflow, from 0 to 1.
    fraction: f64,
    reason: String,
}

fn worst_load_problem(
    accounts: &[AccountView],
    skew: Option<&DatacenterSkew>,
) -> Option<LoadProblem> {
    let mut problems = Vec::new();
    for account in accounts {
        // A reason names its workflow only if the test has several.
        let of_workflow = match accounts {
            [_] => String::new(),
            _ => format!(" of {}", account.workflow),
        };
        problems.extend(missing_load(account, &of_workflow));
        problems.extend(limited_iterations(account, &of_workflow));
        problems.extend(stuck_in_setup(account, &of_workflow));
    }
    if let Some(skew) = skew {
        problems.push(LoadProblem { fraction: skew.share, reason: skew.to_string() });
    }

    problems.into_iter().max_by(|a, b| a.fraction.total_cmp(&b.fraction))
}

/// The missing load that counts against `max_missing`, if there is any.
fn missing_load(account: &AccountView, of_workflow: &str) -> Option<LoadProblem> {
    let losses = || account.causes.iter().filter(|missing| missing.counts);
    // The causes are sorted by amount, the largest first.
    let main_cause = &losses().next()?.text;
    let lost: f64 = losses().map(|missing| missing.amount).sum();

    // Load that was skipped on purpose is left out, or it would make real losses look smaller.
    let skipped = account.causes.iter().filter(|missing| missing.cause.is_intended());
    let expected = account.planned - skipped.map(|missing| missing.amount).sum::<f64>();

    let percentage = percent(lost, expected);
    let connective = if losses().count() > 1 { ", mainly because" } else { ":" };
    Some(LoadProblem {
        fraction: lost / expected,
        reason: format!(
            "{percentage} of the load{of_workflow} is missing{connective} {main_cause}"
        ),
    })
}

/// Detects VUs that spent their whole time in their setup. Setup time counts as load that was done,
/// so [`missing_load`] does not necessarily notice them.
fn stuck_in_setup(account: &AccountView, of_workflow: &str) -> Option<LoadProblem> {
    let unfinished_setup: f64 = account
        .causes
        .iter()
        .filter(|missing| missing.cause == LoadCause::SetupUnfinished)
        .map(|missing| missing.amount)
        .sum();
    let spent_in_setup = account.done + unfinished_setup;
    let otherwise_missing = account.missing - unfinished_setup;

    // The setup is to blame only if nothing else, such as a stop, kept the VUs from running.
    let is_stuck = account.iterations == 0
        && account.has_setup
        && otherwise_missing < spent_in_setup / 10.0
        && account.causes.iter().all(|missing| missing.counts);
    is_stuck.then(|| LoadProblem {
        fraction: 1.0,
        reason: format!(
            "no iteration{of_workflow} started: `each_vu.setup` took the whole duration"
        ),
    })
}

/// The iterations that reached one of Hyperscale's own limits, if any did.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn limited_iterations(account: &AccountView, of_workflow: &str) -> Option<LoadProblem> {
    let main_limit = &account.limits.iter().max_by_key(|limit| limit.iterations)?.text;
    let limited: u64 = account.limits.iter().map(|limit| limit.iterations).sum();

    let percentage = share(limited, account.iterations);
    Some(LoadProblem {
        fraction: limited as f64 / account.iterations as f64,
        reason: format!(
            "{percentage} of the iterations{of_workflow} reached a resource limit: {main_limit}"
        ),
    })
}
