//! Requests that are far slower than those of the baseline, or hang. A few of them hardly move a
//! percentile beyond its noise, but can be counted.

use std::time::Duration;

use crate::{Change, Latency, us};
use hyperscale_metrics::Histogram;

use crate::compare::measured::RunLatencies;
use crate::compare::noise::{REQUESTS_MIN, STALL};
use crate::compare::shares;

/// A request is far slower if it takes this many times the baseline's p99, and some time on top.
const FACTOR: f64 = 2.0;
/// The seconds on top, and the time slices that must have such requests: more than one stall touches.
const AFTER_STALLS: (f64, usize) = (STALL, 3);
/// The same for shorter delays, which a busy machine can cause too.
const AFTER_JITTER: (f64, usize) = (0.01, 10);

fn above(latency: &Histogram, limit_us: f64) -> u64 {
    let limit = Duration::try_from_secs_f64(limit_us / 1e6).unwrap_or(Duration::MAX);
    latency.to_sparse().above(limit.into()).len()
}

/// The least and the most requests above a limit, as far as the percentiles tell.
fn bounds(latency: &Latency, limit_us: f64) -> (u64, u64) {
    let Latency { count, p50, p90, p95, p99, p99_9, max, .. } = *latency;
    let beyond = [(p50, 2), (p90, 10), (p95, 20), (p99, 100), (p99_9, 1_000), (max, u64::MAX)];
    let least = beyond.iter().find(|it| it.0 > limit_us).map_or(0, |it| (count / it.1).max(1));
    let most = beyond.iter().rfind(|it| it.0 <= limit_us).map_or(count, |it| count / it.1);
    (least, most.max(least))
}

/// The steps that have more of far slower requests than chance explains.
pub(crate) fn slow([before, after]: &[RunLatencies<'_>; 2], tolerance: f64) -> Vec<Change> {
    let changes = before.steps.iter().filter_map(|(name, old)| {
        let new = after.steps.get(name).filter(|it| it.count.min(old.count) >= REQUESTS_MIN)?;
        let beyond = |(seconds, slices_min): (f64, usize)| {
            let factor = FACTOR.max(1.0 + 2.0 * tolerance);
            let limit = factor * (old.p99 + after.summary.lag_us.max) + seconds * 1e6;
            let counted = after.whole.get(name).map_or(0, |it| above(it, limit));
            let shares =
                [(bounds(old, limit).1, old.count), (counted.max(bounds(new, limit).0), new.count)];
            let label = format!("share of the requests of {name} that took over {}", us(limit));
            let change = shares::change(label, shares[0], shares[1]).filter(|it| it.is_worse)?;
            let slices = after.slices.iter().filter_map(|it| it.get(name));
            let is_spread = slices.filter(|it| above(it, limit) > 0).count() >= slices_min;
            (change.is_real || change.is_suspect).then_some((change, is_spread))
        };
        match beyond(AFTER_STALLS) {
            Some((change, true)) => Some(change),
            // A summary cannot tell them from a stall.
            Some((change, false)) if after.slices.is_empty() && change.is_real => {
                Some(suspect(change))
            }
            Some(_) | None => {
                beyond(AFTER_JITTER).filter(|it| it.1 && it.0.is_real).map(|it| suspect(it.0))
            }
        }
    });
    changes.collect()
}

/// The steps of which more than 1 % of the requests went unanswered, and twice as many as before.
pub(crate) fn unanswered([before, after]: &[RunLatencies<'_>; 2]) -> Vec<Change> {
    let changes = after.summary.steps.iter().filter_map(|new| {
        let old = before.summary.steps.iter().find(|it| it.name == new.name)?;
        let [from, to] = [old, new].map(|it| (it.totals.unanswered, it.totals.requests));
        let name = format!("share of unanswered requests of {}", new.name);
        let change = shares::change(name, from, to)?;
        (change.after > (2.0 * change.before).max(0.01)).then(|| suspect(change))
    });
    changes.collect()
}

fn suspect(change: Change) -> Change {
    Change { is_real: false, is_uncertain: true, is_suspect: true, ..change }
}
