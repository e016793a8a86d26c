//! Requests that are far slower than those of the baseline, or hang. A few of them hardly move a
//! percentile beyond its noise, but can be counted.

use std::time::Duration;

use hyperscale_metrics::Histogram;
use hyperscale_results::{Change, Latency, us};

use crate::compare::measured::RunLatencies;
use crate::compare::noise::{REQUESTS_MIN, STALL};
use crate::compare::shares::{Proportion, proportion_change};

/// A request is far slower if it takes this many times the baseline's p99, and some time on top.
const FACTOR: f64 = 2.0;
/// Delays that are longer than a stall of a machine, in more time slices than one stall touches.
const LONG_DELAYS: Criterion = Criterion { extra_seconds: STALL, slices_min: 3 };
/// Shorter delays, which a busy machine can cause too. They must be widespread to count.
const SHORT_DELAYS: Criterion = Criterion { extra_seconds: 0.01, slices_min: 10 };

/// What makes requests outliers.
#[derive(Clone, Copy)]
struct Criterion {
    /// The time on top of the multiple of the baseline's p99.
    extra_seconds: f64,
    /// The number of time slices that must have such requests.
    slices_min: usize,
}

/// A real or suspect increase in the outliers of a step.
struct Increase {
    change: Change,
    /// Set if the outliers occur in as many time slices as the criterion asks for.
    is_widespread: bool,
}

/// A step that has enough requests in both runs.
struct ComparedStep<'a> {
    name: &'a str,
    old: &'a Latency,
    new: &'a Latency,
    new_run: &'a RunLatencies<'a>,
    tolerance: f64,
    tolerance_seconds: f64,
}

/// The steps whose far slower requests have increased by more than chance explains.
pub(super) fn slow_requests(
    [before, after]: &[RunLatencies<'_>; 2],
    tolerance: f64,
    tolerance_seconds: f64,
) -> Vec<Change> {
    let mut changes = Vec::new();
    for (name, old) in &before.steps {
        if let Some(new) = after.steps.get(name)
            && new.count.min(old.count) >= REQUESTS_MIN
        {
            let step =
                ComparedStep { name, old, new, new_run: after, tolerance, tolerance_seconds };
            changes.extend(step.outlier_change());
        }
    }
    changes
}

impl ComparedStep<'_> {
    /// Only long, widespread delays can be a regression. Other outliers are at most suspect.
    fn outlier_change(&self) -> Option<Change> {
        if let Some(long) = self.increase(LONG_DELAYS) {
            if long.is_widespread {
                return Some(long.change);
            }
            // A summary has no time slices, so it cannot tell these delays from a single stall.
            if self.new_run.slices.is_empty() && long.change.is_real {
                return Some(suspect(long.change));
            }
        }

        let short = self.increase(SHORT_DELAYS)?;
        (short.is_widespread && short.change.is_real).then(|| suspect(short.change))
    }

    fn increase(&self, criterion: Criterion) -> Option<Increase> {
        let Self { name, old, new, new_run, tolerance, tolerance_seconds } = *self;
        // A pause of the machine shows as lag, and can delay a response as much.
        let normal_us = old.p99 + new_run.summary.lag_us.max;
        let factor = FACTOR.max(1.0 + 2.0 * tolerance);
        let limit_us = factor * normal_us + criterion.extra_seconds.max(tolerance_seconds) * 1e6;

        // Where a count can only be estimated, the new run gets the benefit of the doubt.
        let counted = new_run.whole.get(name).map_or(0, |latency| count_above(latency, limit_us));
        let change = proportion_change(
            format!("share of the requests of {name} that took over {}", us(limit_us)),
            Proportion { part: estimate_above(old, limit_us).max, total: old.count },
            Proportion { part: counted.max(estimate_above(new, limit_us).min), total: new.count },
        )?;
        let has_increased = change.is_worse && (change.is_real || change.is_suspect);
        if !has_increased {
            return None;
        }

        let slices = new_run.slices.iter().filter_map(|slice| slice.get(name));
        let affected = slices.filter(|latency| count_above(latency, limit_us) > 0).count();
        Some(Increase { change, is_widespread: affected >= criterion.slices_min })
    }
}

fn count_above(latency: &Histogram, limit_us: f64) -> u64 {
    let limit = Duration::try_from_secs_f64(limit_us / 1e6).unwrap_or(Duration::MAX);
    latency.to_sparse().above(limit.into()).len()
}

struct CountRange {
    min: u64,
    max: u64,
}

/// Bounds the number of requests above a limit by the two percentiles around that limit.
fn estimate_above(latency: &Latency, limit_us: f64) -> CountRange {
    let Latency { count, p50, p90, p95, p99, p99_9, max, .. } = *latency;
    // Each percentile is exceeded by one in this many requests.
    let percentiles = [(p50, 2), (p90, 10), (p95, 20), (p99, 100), (p99_9, 1_000), (max, u64::MAX)];
    let above = percentiles.iter().find(|(value, _)| *value > limit_us);
    let below = percentiles.iter().rfind(|(value, _)| *value <= limit_us);

    let at_least = above.map_or(0, |(_, one_in)| (count / one_in).max(1));
    let at_most = below.map_or(count, |(_, one_in)| count / one_in);
    CountRange { min: at_least, max: at_most.max(at_least) }
}

/// The steps of which more than 1 % of the requests went unanswered, and twice as many as before.
pub(super) fn unanswered_requests([before, after]: &[RunLatencies<'_>; 2]) -> Vec<Change> {
    let changes = after.summary.steps.iter().filter_map(|new| {
        let old = before.summary.steps.iter().find(|step| step.name == new.name)?;
        let [from, to] = [old, new]
            .map(|step| Proportion { part: step.totals.unanswered, total: step.totals.requests });

        let name = format!("share of unanswered requests of {}", new.name);
        let change = proportion_change(name, from, to)?;
        (change.after > (2.0 * change.before).max(0.01)).then(|| suspect(change))
    });
    changes.collect()
}

/// Marks a change as suspect, so that it makes the comparison inconclusive instead of failing it.
fn suspect(change: Change) -> Change {
    Change { is_real: false, is_uncertain: true, is_suspect: true, ..change }
}
