//! The verdict of a job. It is decided only here; outputs just display it.

pub(crate) mod evidence;
pub(crate) mod failures;
pub(crate) mod load;
#[cfg(test)]
mod tests;
mod worst_case;

use hyperscale_metrics::LoadCause;
use hyperscale_model::Verdict;
use hyperscale_plan::{MAX_MISSING_DEFAULT, Plan};

use crate::account::{AccountView, percent};
use crate::format::share;
use crate::idle::DatacenterSkew;
use crate::live::ThresholdView;

/// The verdict, with its reason if it is inconclusive.
///
/// A job has failed if a threshold has failed. Otherwise it is inconclusive if more than
/// `max_missing` of a workflow's load is missing or was sent [`DatacenterSkew`], if Hyperscale's own limits
/// ended more than that share of its iterations, or if a threshold is not judged.
#[must_use]
pub fn verdict(
    thresholds: &[ThresholdView],
    accounts: &[AccountView],
    apart: Option<&DatacenterSkew>,
    max_missing: f64,
) -> (Verdict, Option<String>) {
    if thresholds.iter().any(ThresholdView::has_failed) {
        return (Verdict::Broken, None);
    }
    let name = |account: &AccountView| match accounts {
        [_] => String::new(),
        _ => format!(" of {}", account.workflow),
    };
    let doubts = accounts
        .iter()
        .flat_map(|it| [missing(it, &name(it)), limited(it, &name(it)), idle(it, &name(it))]);
    let apart = apart.map(|apart| (apart.share, apart.to_string()));
    let worst = doubts.flatten().chain(apart).max_by(|(one, _), (other, _)| one.total_cmp(other));
    let of_load = worst.filter(|(part, _)| exceeds(*part, max_missing)).map(|(_, reason)| reason);
    let of_threshold = || {
        let mut open =
            thresholds.iter().filter_map(|it| Some((it.label(), it.not_judged.as_ref()?)));
        open.next().map(|(label, why)| format!("`{label}` is not judged: {why}"))
    };
    match of_load.or_else(of_threshold) {
        Some(reason) => (Verdict::Inconclusive, Some(reason)),
        None if thresholds.is_empty() => (Verdict::NotJudged, None),
        None => (Verdict::Passed, None),
    }
}

/// Maximum share of a test's load that may be missing.
#[must_use]
pub fn max_missing(plan: &Plan) -> f64 {
    plan.run.max_missing.unwrap_or(MAX_MISSING_DEFAULT)
}

/// A share that equals the limit must not exceed it by rounding.
fn exceeds(share: f64, limit: f64) -> bool {
    share > limit + 1e-9
}

/// The missing share of the intended load, with a description.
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

/// VUs that ran for their whole duration without starting an iteration were stuck in their setup.
fn idle(account: &AccountView, name: &str) -> Option<(f64, String)> {
    let unfinished = account.causes.iter().filter(|it| it.cause == LoadCause::SetupUnfinished);
    let unfinished: f64 = unfinished.map(|it| it.amount).sum();
    let is_idle = account.iterations == 0
        && account.has_setup
        && account.missing - unfinished < (account.done + unfinished) / 10.0
        && account.causes.iter().all(|missing| missing.counts);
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
