//! Thresholds computed from the target's log alone, with margins that leave no doubt.

use std::time::Duration;

use hyperscale_analysis::max_missing;
use hyperscale_model::Outcome;
use hyperscale_plan::{Aggregate, DatacenterFilter, Threshold};

use super::case::{Case, LATENCY_LIMIT};
use crate::scenario::datacenter_name;
use crate::target::{LoggedRequest, Weakness};

/// The ends of a `during` are rounded to windows, so requests this near to them may be on either
/// side.
const WINDOW_MARGIN: Duration = Duration::from_secs(1);
/// A request that began this shortly before the end of the load may be cancelled before it is slow.
const END_MARGIN: Duration = Duration::from_secs(2);
/// Minimum number of bad requests for a clear failure, regardless of their share.
const BAD_MIN: u32 = 5;

pub(super) fn is_healthy(log: &[LoggedRequest]) -> bool {
    log.iter().all(|request| request.outcome == Outcome::Ok && request.latency < LATENCY_LIMIT)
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
        let is_far_above =
            |request: &LoggedRequest| f64::from(request.load) * (0.9 - 2.0 * missing) > limit;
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
    // Requests near the ends of the range count toward the total, but never as bad ones.
    let (from, to) = threshold.during.unwrap_or((Duration::ZERO, Duration::MAX));
    let margin = threshold.during.map_or(Duration::ZERO, |_| WINDOW_MARGIN);
    let outer = from.saturating_sub(margin)..to.saturating_add(margin);
    let inner = from + margin..to - margin;

    // A step's last request marks the end of its load, near which slow requests may be cancelled.
    let mut last_request_at = vec![Duration::ZERO; case.plan.steps.len()];
    for request in log {
        let last = &mut last_request_at[request.step.get()];
        *last = request.at.max(*last);
    }

    let share = |includes_datacenter: &dyn Fn(usize) -> bool| {
        let mut bad = 0;
        let mut all = 0;
        for request in log {
            let step = request.step.get();
            if includes_datacenter(request.dc_index)
                && outer.contains(&request.at)
                && threshold.filter.matches_step(&case.plan.steps[step])
            {
                let is_bad = is_certainly_bad(threshold, request, last_request_at[step]);
                all += 1;
                bad += u32::from(inner.contains(&request.at) && is_bad && counts(request));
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

/// Whether a request counts against a threshold, even if the end of the load interrupts requests.
fn is_certainly_bad(threshold: &Threshold, request: &LoggedRequest, load_end: Duration) -> bool {
    let is_slow = request.latency > LATENCY_LIMIT;
    if is_slow && request.at + END_MARGIN > load_end {
        return false;
    }
    match threshold.aggregate {
        Aggregate::Percentile(_) => is_slow,
        _ => request.outcome != Outcome::Ok,
    }
}
