//! What `hyperscale k6` and `hyperscale locust` need to know to exit as the original tool would.
//!
//! Those tools overlook load that is missing because of the target. They have no counterpart of
//! load that Hyperscale itself has lost, so that stays inconclusive.

use hyperscale_metrics::{LoadCause, Side};
use hyperscale_model::Verdict;
use hyperscale_results::{AccountView, MissingView, RunStatus, Summary};

use crate::verdict::verdict;

/// Whether the generator or the cluster has lost metrics, or more load than the test allows.
#[must_use]
pub fn has_lost_own_load(summary: &Summary, max_missing: f64) -> bool {
    let mut accounts = summary.account.clone();
    for missing in accounts.iter_mut().flat_map(|account| &mut account.causes) {
        missing.counts &= matches!(missing.side, Side::Generator | Side::Cluster);
    }
    let (own_verdict, _) = verdict(&[], &accounts, None, max_missing);

    own_verdict == Verdict::Inconclusive
        || losses(summary).any(|missing| missing.cause.hides_requests())
}

/// Whether a completed run is inconclusive only because of the target's behavior.
#[must_use]
pub fn is_inconclusive_only_by_target(summary: &Summary, max_missing: f64) -> bool {
    // A small loss can still spoil a peak, so the target must also be the main cause.
    let mut by_target = 0.0;
    let mut by_others = 0.0;
    for account in &summary.account {
        for missing in account.causes.iter().filter(|missing| missing.counts) {
            let sum = if missing.side == Side::Target { &mut by_target } else { &mut by_others };
            *sum += missing.amount / account.planned;
        }
        by_target += postponed_fraction(summary, account);
    }

    // A target can also keep VUs waiting without any load being missing.
    let doubted = || summary.thresholds.iter().filter(|threshold| threshold.not_judged.is_some());
    let has_only_estimates =
        doubted().next().is_some() && doubted().all(|threshold| threshold.has_failing_estimate);

    summary.status == RunStatus::Completed
        && summary.verdict == Verdict::Inconclusive
        && (by_target > by_others || has_only_estimates)
        && summary.apart.is_none()
        && !has_lost_own_load(summary, max_missing)
}

/// The fraction of the test for which stalls have held up a fixed number of iterations. Those
/// run later, so none of them is missing.
#[expect(clippy::cast_precision_loss, reason = "times stay below 2^53")]
fn postponed_fraction(summary: &Summary, account: &AccountView) -> f64 {
    if account.causes.iter().any(|missing| missing.cause == LoadCause::Stalled) {
        return 0.0;
    }

    let stalled_ms: u64 = account.stalls.iter().map(|stall| stall.to_ms - stall.from_ms).sum();
    stalled_ms as f64 / summary.duration_ms.max(1) as f64
}

fn losses(summary: &Summary) -> impl Iterator<Item = &MissingView> {
    summary.account.iter().flat_map(|account| &account.causes).filter(|missing| missing.counts)
}
