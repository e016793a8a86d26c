//! What `hyperscale k6` and `hyperscale locust` need to know to exit as the original tool would.
//!
//! Those tools overlook load that is missing because of the target. They have no counterpart of
//! load that Hyperscale itself has lost, so that stays inconclusive.

use hyperscale_metrics::{LoadCause, Side};
use hyperscale_model::Verdict;

use crate::account::{AccountView, MissingView};
use crate::status::RunStatus;
use crate::summary::Summary;
use crate::verdict::verdict;

impl Summary {
    /// Whether the verdict gives the outcome of the run. Otherwise, the cause of its early end does.
    #[must_use]
    pub fn is_decided_by_verdict(&self) -> bool {
        self.status == RunStatus::Completed
            || self.tool_exit.is_some()
            || self.was_cancelled_for_lost_master()
    }

    /// The tool by whose rules the command succeeds, although the verdict is failed or inconclusive.
    #[must_use]
    pub fn accepted_by(&self) -> Option<&str> {
        let exit = self.tool_exit.as_ref()?;
        let is_bad = matches!(self.verdict, Verdict::Failed | Verdict::Inconclusive);
        (exit.code == 0 && is_bad).then_some(&exit.tool)
    }

    /// Whether the generator or the cluster has lost metrics, or more load than the test allows.
    #[must_use]
    pub fn has_lost_own_load(&self, max_missing: f64) -> bool {
        let mut accounts = self.account.clone();
        for missing in accounts.iter_mut().flat_map(|account| &mut account.causes) {
            missing.counts &= matches!(missing.side, Side::Generator | Side::Cluster);
        }
        let (own_verdict, _) = verdict(&[], &accounts, None, max_missing);

        own_verdict == Verdict::Inconclusive
            || self.losses().any(|missing| missing.cause.hides_requests())
    }

    /// Whether a completed run is inconclusive only because of the target's behavior.
    #[must_use]
    pub fn is_inconclusive_only_by_target(&self, max_missing: f64) -> bool {
        // A small loss can still spoil a peak, so the target must also be the main cause.
        let mut by_target = 0.0;
        let mut by_others = 0.0;
        for account in &self.account {
            for missing in account.causes.iter().filter(|missing| missing.counts) {
                let sum =
                    if missing.side == Side::Target { &mut by_target } else { &mut by_others };
                *sum += missing.amount / account.planned;
            }
            by_target += self.postponed_fraction(account);
        }

        // A target can also keep VUs waiting without any load being missing.
        let doubted = || self.thresholds.iter().filter(|threshold| threshold.not_judged.is_some());
        let has_only_estimates =
            doubted().next().is_some() && doubted().all(|threshold| threshold.has_failing_estimate);

        self.status == RunStatus::Completed
            && self.verdict == Verdict::Inconclusive
            && (by_target > by_others || has_only_estimates)
            && self.apart.is_none()
            && !self.has_lost_own_load(max_missing)
    }

    /// The fraction of the test for which stalls have held up a fixed number of iterations. Those
    /// run later, so none of them is missing.
    #[expect(clippy::cast_precision_loss, reason = "times stay below 2^53")]
    fn postponed_fraction(&self, account: &AccountView) -> f64 {
        if account.causes.iter().any(|missing| missing.cause == LoadCause::Stalled) {
            return 0.0;
        }

        let stalled_ms: u64 = account.stalls.iter().map(|stall| stall.to_ms - stall.from_ms).sum();
        stalled_ms as f64 / self.duration_ms.max(1) as f64
    }

    fn losses(&self) -> impl Iterator<Item = &MissingView> {
        self.account.iter().flat_map(|account| &account.causes).filter(|missing| missing.counts)
    }
}
