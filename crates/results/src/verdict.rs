//! The verdict of a job. Every output shows it, and decides nothing.

use hyperscale_model::Verdict;

use crate::account::percent;
use crate::{AccountView, Apart, ThresholdView, share};

/// The verdict, with its reason if it is inconclusive.
///
/// A job has failed if a threshold has. Otherwise it is inconclusive if more than `max_missing` of a
/// workflow's load is missing or was sent [`Apart`], or if limits of Hyperscale ended more than that share of its iterations.
#[must_use]
pub fn verdict(
    thresholds: &[ThresholdView],
    accounts: &[AccountView],
    apart: Option<&Apart>,
    max_missing: f64,
) -> (Verdict, Option<String>) {
    if thresholds.iter().any(|threshold| !threshold.passed) {
        return (Verdict::Broken, None);
    }
    let name = |account: &AccountView| match accounts {
        [_] => String::new(),
        _ => format!(" of {}", account.workflow),
    };
    let doubts = accounts
        .iter()
        .flat_map(|it| [idle(it, &name(it)), missing(it, &name(it)), limited(it, &name(it))]);
    let apart = apart.map(|apart| (apart.share, apart.to_string()));
    let worst = doubts.flatten().chain(apart).max_by(|(one, _), (other, _)| one.total_cmp(other));
    match worst {
        // A share that equals the limit must not exceed it by rounding.
        Some((part, reason)) if part > max_missing + 1e-12 => (Verdict::Inconclusive, Some(reason)),
        Some(_) | None if thresholds.is_empty() => (Verdict::NotJudged, None),
        Some(_) | None => (Verdict::Passed, None),
    }
}

/// The missing share of the load that the user and the test wanted to be sent.
fn missing(account: &AccountView, name: &str) -> Option<(f64, String)> {
    let counted = || account.causes.iter().filter(|missing| missing.counts);
    let largest = counted().next()?;
    let intended = account.causes.iter().filter(|missing| missing.cause.is_intended());
    let wanted = account.planned - intended.map(|missing| missing.amount).sum::<f64>();
    let missing: f64 = counted().map(|missing| missing.amount).sum();
    let mostly = if counted().count() > 1 { "mostly, " } else { "" };
    let (part, why) = (percent(missing, wanted), &largest.text);
    Some((missing / wanted, format!("{part} of the load{name} is missing: {mostly}{why}")))
}

/// VUs that ran for all their time, and began no iteration, were in their setup.
fn idle(account: &AccountView, name: &str) -> Option<(f64, String)> {
    let is_idle =
        account.iterations == 0 && account.done > 0.0 && account.missing < account.done / 10.0;
    let is_idle =
        is_idle && account.has_setup && account.causes.iter().all(|missing| missing.counts);
    is_idle.then(|| (1.0, format!("no iteration{name} began: `each_vu.setup` took all the time")))
}

#[expect(clippy::cast_precision_loss, reason = "a share")]
fn limited(account: &AccountView, name: &str) -> Option<(f64, String)> {
    let largest = account.limits.iter().max_by_key(|limit| limit.iterations)?;
    let limited: u64 = account.limits.iter().map(|limit| limit.iterations).sum();
    let (part, why) = (share(limited, account.iterations), &largest.text);
    let reason = format!("{part} of the iterations{name} reached a limit: {why}");
    Some((limited as f64 / account.iterations as f64, reason))
}

#[cfg(test)]
mod tests {
    use hyperscale_metrics::LoadCause::{
        self, BestEffort, Cancelled, GeneratorLate, MaxDuration, NoFreeVu, NoLeader, RowsUsedUp,
        ScaledDown, Unexplained, WorkerLost,
    };
    use hyperscale_metrics::{Account, OwnLimit};
    use hyperscale_model::Verdict::{Broken, Inconclusive, NotJudged, Passed};

    use super::*;
    use crate::sample;

    /// Of 1,000 iterations.
    fn account(missing: &[(LoadCause, u64)], limited: u64) -> AccountView {
        let mut plan = sample::result().plan;
        plan.workflows[0].load = hyperscale_plan::Load::Once { max_duration: Default::default() };
        let iterations = 1_000 - missing.iter().map(|(_, amount)| amount).sum::<u64>();
        let account = Account {
            planned: 1_000,
            done: iterations - limited,
            cut: limited,
            missing: missing.to_vec(),
            iterations,
            limited: [(OwnLimit::ComputeTime, limited)].into_iter().filter(|it| it.1 > 0).collect(),
            repeated: 0,
        };
        AccountView::new(&plan, &plan.workflows[0], &account)
    }

    fn thresholds(passed: &[bool]) -> Vec<ThresholdView> {
        let view = |&passed| ThresholdView { passed, ..ThresholdView::of_load(String::new()) };
        passed.iter().map(view).collect()
    }

    #[test]
    fn the_table_of_verdicts() {
        type Row<'a> = (&'a [bool], &'a [(LoadCause, u64)], u64, f64, Verdict);
        let rows: &[Row<'_>] = &[
            (&[true], &[], 0, 0.1, Passed),
            (&[], &[], 0, 0.0, NotJudged),
            (&[true, false], &[], 0, 0.1, Broken),
            (&[false], &[(WorkerLost, 950)], 0, 0.1, Broken),
            (&[true], &[(WorkerLost, 950)], 0, 0.1, Inconclusive),
            (&[], &[(NoLeader, 101)], 0, 0.1, Inconclusive),
            (&[true], &[(NoLeader, 100)], 0, 0.1, Passed),
            (&[true], &[(NoFreeVu, 60), (GeneratorLate, 60)], 0, 0.1, Inconclusive),
            (&[true], &[(MaxDuration, 500)], 0, 0.1, Inconclusive),
            (&[true], &[(Unexplained, 1)], 0, 0.0, Inconclusive),
            (&[true], &[(WorkerLost, 1_000)], 0, 1.0, Passed),
            (&[true], &[(BestEffort, 500), (Cancelled, 200), (RowsUsedUp, 200)], 0, 0.0, Passed),
            // 60 of the 500 that were still wanted.
            (&[true], &[(WorkerLost, 60), (ScaledDown, 500)], 0, 0.1, Inconclusive),
            (&[true], &[], 100, 0.1, Passed),
            (&[true], &[], 101, 0.1, Inconclusive),
        ];
        for &(passed, missing, limited, max_missing, expected) in rows {
            let accounts = [account(&[], 0), account(missing, limited)];

            let (found, reason) = verdict(&thresholds(passed), &accounts, None, max_missing);

            assert_eq!(found, expected, "{passed:?} {missing:?} {limited} {max_missing}");
            assert_eq!(reason.is_some(), expected == Inconclusive);
        }
    }

    #[test]
    fn the_reason_has_the_share_and_the_largest_cause() {
        let accounts = [account(&[(NoFreeVu, 10), (WorkerLost, 945)], 0)];

        let (_, reason) = verdict(&[], &accounts, None, 0.1);

        assert_eq!(reason.unwrap(), "95.5 % of the load is missing: mostly, a worker was lost");
    }
}
