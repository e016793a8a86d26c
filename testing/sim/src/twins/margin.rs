//! Thresholds computed from the target's log alone, with margins that leave no doubt.

use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_plan::{Aggregate, DatacenterFilter, Threshold};
use hyperscale_results::max_missing;

use super::case::{Case, LATENCY_LIMIT};
use crate::scenario::datacenter_name;
use crate::target::{LoggedRequest, Weakness};

/// The ends of a `during` are rounded to windows, so requests this near to them may be on either
/// side.
const BLUR: Duration = Duration::from_secs(1);
/// A request that began this shortly before the end of the load may be cancelled before it is slow.
const YOUNG: Duration = Duration::from_secs(2);
/// Minimum number of bad requests for a clear failure, regardless of their share.
const BAD_MIN: u32 = 5;

pub(super) fn is_healthy(log: &[LoggedRequest]) -> bool {
    log.iter().all(|it| it.outcome == Outcome::Ok && it.latency < LATENCY_LIMIT)
}

/// Whether a log has twice the bad requests that a threshold allows.
pub(super) fn fails_clearly(case: &Case, threshold: &Threshold, log: &[LoggedRequest]) -> bool {
    bad_share(case, threshold, log, |_| true) >= 2.0 * allowed(threshold)
}

/// Whether a threshold would also fail with clearly more load missing than the test allows.
pub(super) fn fails_with_less_load(
    case: &Case,
    threshold: &Threshold,
    log: &[LoggedRequest],
) -> bool {
    // A test that allows all load to be missing is excused later; here it is treated as allowing
    // none.
    let missing = Some(max_missing(&case.plan)).filter(|share| *share < 1.0).unwrap_or(0.0);
    if let Weakness::Above(limit) = case.weakness {
        // To fall below the limit, the load must lose over twice the allowed share. It can do that
        // for less than half of the time.
        let is_far_above = |it: &LoggedRequest| f64::from(it.load) * (0.9 - 2.0 * missing) > limit;
        bad_share(case, threshold, log, is_far_above) >= 3.0 * allowed(threshold)
    } else {
        // All missing requests could be bad ones.
        bad_share(case, threshold, log, |_| true) >= 2.0 * allowed(threshold) + 1.5 * missing
    }
}

/// The share of bad requests at which a threshold fails.
fn allowed(threshold: &Threshold) -> f64 {
    match threshold.aggregate {
        Aggregate::Percentile(percent) => 1.0 - percent / 100.0,
        _ => threshold.value,
    }
}

/// A lower bound of the share of a threshold's requests that are bad and satisfy `counts`. For a
/// per-datacenter threshold, that of the worst datacenter.
fn bad_share(
    case: &Case,
    threshold: &Threshold,
    log: &[LoggedRequest],
    counts: impl Fn(&LoggedRequest) -> bool,
) -> f64 {
    let (from, to) = threshold.during.unwrap_or((Duration::ZERO, Duration::MAX));
    let blur = threshold.during.map_or(Duration::ZERO, |_| BLUR);
    let (outer, inner) =
        (from.saturating_sub(blur)..to.saturating_add(blur), from + blur..to - blur);
    let mut ends = vec![Duration::ZERO; case.plan.steps.len()];
    log.iter().for_each(|it| ends[it.step.get()] = ends[it.step.get()].max(it.at));
    let is_bad = |it: &LoggedRequest| {
        let is_slow = it.latency > LATENCY_LIMIT;
        let is_young = is_slow && it.at + YOUNG > ends[it.step.get()];
        let is_of_latency = matches!(threshold.aggregate, Aggregate::Percentile(_));
        !is_young && if is_of_latency { is_slow } else { it.outcome != Outcome::Ok }
    };
    let share = |is_there: &dyn Fn(usize) -> bool| {
        let (mut bad, mut all) = (0, 0);
        for it in log.iter().filter(|it| is_there(it.dc_index) && outer.contains(&it.at)) {
            if threshold.filter.matches_step(&case.plan.steps[it.step.get()]) {
                all += 1;
                bad += u32::from(inner.contains(&it.at) && is_bad(it) && counts(it));
            }
        }
        if bad < BAD_MIN { 0.0 } else { f64::from(bad) / f64::from(all) }
    };
    match &threshold.filter.datacenter {
        DatacenterFilter::All => share(&|_| true),
        DatacenterFilter::Named(names) => {
            share(&|dc_index| names.contains(&datacenter_name(dc_index)))
        }
        DatacenterFilter::Each => {
            (0..case.datacenters).map(|one| share(&|dc_index| dc_index == one)).fold(0.0, f64::max)
        }
    }
}
