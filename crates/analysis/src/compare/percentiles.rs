//! Changes of the percentiles of latencies.
//!
//! A change is *real* if it exceeds both the tolerance and chance, and *uncertain* if chance could
//! hide such a change. It is *suspect* if it is not real, but for the worse by more than chance
//! usually explains.
//!
//! Within a `ToleranceRange`, the tolerance grows with the noise. A tolerance that the user gives
//! is a range of one value.

use hyperscale_metrics::Unit;
use hyperscale_results::{Change, Summary};

use crate::compare::measured::RunLatencies;
use crate::compare::noise::{Percentile, REQUESTS_MIN, Step};
use crate::compare::tolerance::{Tolerance, ToleranceRange};
use crate::compare::{measured, noise};

/// In more than 99 of 100 runs, a change by chance stays below this fraction of its upper bound.
const LIKELY: f64 = 0.75;

/// The comparison of one percentile of a step.
pub(crate) struct PercentileResult {
    pub(crate) change: Change,
    pub(crate) percentile: Percentile,
    pub(crate) has_enough_requests: bool,
    pub(crate) tolerance: f64,
    pub(crate) step: String,
    /// The change of the step's median for which the target may not be to blame, as a logarithm.
    pub(crate) artifact: f64,
}

impl PercentileResult {
    pub(super) fn is_frequent_median(&self) -> bool {
        self.has_enough_requests && self.percentile == Percentile::P50
    }

    /// A median is always reported, and a high percentile only if it has enough requests.
    pub(super) fn is_reported(&self) -> bool {
        self.has_enough_requests || self.percentile == Percentile::P50
    }
}

/// Compares the percentiles of all steps that both runs have. Unless a tolerance is given, it
/// follows from how much each percentile varied among the earlier runs.
pub(super) fn compare_steps(
    [before, after]: &[RunLatencies<'_>; 2],
    tolerance: Option<Tolerance>,
    earlier_runs: &[&Summary],
) -> Vec<PercentileResult> {
    let earlier_runs: Vec<_> = earlier_runs.iter().copied().map(measured::without_warmup).collect();
    let earlier_steps: Vec<_> = earlier_runs.iter().map(measured::step_latencies).collect();

    let mut results = Vec::new();
    for (name, old) in &before.steps {
        let Some(new) = after.steps.get(name) else { continue };
        let steps = [Step { run: before, latency: old }, Step { run: after, latency: new }];

        for percentile in [Percentile::P50, Percentile::P95, Percentile::P99] {
            let history =
                earlier_steps.iter().filter_map(|run| Some(percentile.of(run.get(name)?)));
            let range = match tolerance {
                Some(tolerance) => tolerance.range(),
                None => ToleranceRange::from_history(&history.collect::<Vec<_>>()),
            };
            results.push(compare_percentile(name, percentile, steps, range));
        }
    }

    results.retain(PercentileResult::is_reported);
    results
}

/// Classifies the change of one percentile as real, suspect, uncertain, or within the tolerance.
///
/// Tolerances are fractions. The rise, and all limits that it is compared with, are logarithms of
/// ratios, so that they are the same in both directions.
pub(super) fn compare_percentile(
    step: &str,
    percentile: Percentile,
    steps: [Step<'_>; 2],
    range: ToleranceRange,
) -> PercentileResult {
    let [before, after] = steps.map(|step| percentile.of(step.latency));
    let rise = (after / before).ln();
    // This is the largest change that chance explains. With too few requests it is infinite, unless
    // the change is drastic.
    let chance = noise::change_by_chance(step, percentile, steps);

    // The tolerance grows with the noise, and always allows a minimal absolute change.
    let has_enough_requests = steps.iter().all(|step| step.latency.count >= REQUESTS_MIN);
    let tolerance =
        if has_enough_requests { chance.exp_m1().clamp(range.min, range.max) } else { range.min };
    let allowed_by = |fraction: f64| fraction.max(range.seconds / before.min(after)).ln_1p();

    let real_from = match percentile {
        Percentile::P50 => allowed_by(range.min).max(chance),
        // High percentiles vary between runs by more than a run shows, so chance comes on top.
        Percentile::P95 | Percentile::P99 => allowed_by(range.min) + chance,
    };
    let is_real = rise.abs() > real_from;

    // Even if chance has hidden a part of the rise, it must stay below twice the largest tolerance.
    let is_within_tolerance =
        rise <= allowed_by(tolerance) && rise + LIKELY * chance <= 2.0 * allowed_by(range.max);

    let has_tail =
        steps.iter().all(|step| percentile.requests_beyond(step.latency) >= REQUESTS_MIN);
    let suspect_from = if percentile != Percentile::P50 && !has_tail {
        // A high percentile that rests on a few slow requests is never suspect.
        f64::INFINITY
    } else if has_enough_requests {
        real_from - (1.0 - LIKELY) * chance
    } else {
        // `chance` can be infinite here, so a rougher estimate takes its place.
        noise::usual_rise_of_few_requests(steps)
    };

    let change = Change {
        name: format!("p{} of {step}", percentile.percent()),
        unit: Unit::SECONDS,
        before,
        after,
        // `NOISE_UNKNOWN` is a finite placeholder, which is shown as too few requests.
        noise: real_from.exp_m1().min(Change::NOISE_UNKNOWN),
        is_real,
        is_worse: after > before,
        is_uncertain: !is_real && !is_within_tolerance,
        is_suspect: !is_real && rise > suspect_from.max(allowed_by(tolerance)),
        interval: None,
    };
    PercentileResult {
        change,
        percentile,
        has_enough_requests,
        tolerance,
        step: step.to_owned(),
        artifact: noise::median_artifact(steps),
    }
}
