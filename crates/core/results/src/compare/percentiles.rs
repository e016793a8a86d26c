//! Changes of the percentiles of latencies.

use crate::{Change, Summary};
use hyperscale_metrics::Unit;

use crate::compare::measured::{self, RunLatencies};
use crate::compare::noise::{self, Percentile, REQUESTS_MIN, Step};
use crate::compare::tolerance::{self, Tolerance, USUAL_MAX};

/// Chance stays below this share of the most that it explains in more than 99 of 100 runs.
const LIKELY: f64 = 0.75;

/// The comparison of one percentile of a step.
pub(crate) struct PercentileResult {
    pub(crate) change: Change,
    pub(crate) percentile: Percentile,
    pub(crate) has_enough_requests: bool,
    pub(crate) tolerance: f64,
}

/// The percentiles of all steps that both runs have.
pub(crate) fn latencies(
    runs: &[RunLatencies<'_>; 2],
    given: Option<Tolerance>,
    equal: &[&Summary],
) -> Vec<PercentileResult> {
    let equal: Vec<_> = equal.iter().map(|summary| measured::steps(summary)).collect();
    let mut all = Vec::new();
    for (name, first) in &runs[0].steps {
        let Some(second) = runs[1].steps.get(name) else { continue };
        let steps =
            [Step { run: &runs[0], latency: first }, Step { run: &runs[1], latency: second }];
        for percentile in [Percentile::P50, Percentile::P95, Percentile::P99] {
            let earlier = equal.iter().filter_map(|steps| Some(percentile.of(steps.get(name)?)));
            let bounds = match given {
                Some(given) => (given.share(), given.share()),
                None => (tolerance::learned(&earlier.collect::<Vec<_>>()), USUAL_MAX),
            };
            let judged = judge(name, percentile, steps, bounds);
            if judged.has_enough_requests || percentile == Percentile::P50 {
                all.push(judged);
            }
        }
    }
    all
}

/// The tolerance grows with the noise from `least` to `most`.
pub(crate) fn judge(
    step: &str,
    percentile: Percentile,
    steps: [Step<'_>; 2],
    (least, most): (f64, f64),
) -> PercentileResult {
    let [before, after] = steps.map(|step| percentile.of(step.latency));
    let rise = (after / before).ln();
    let chance = noise::by_chance(step, percentile, steps);
    let has_enough_requests = steps.iter().all(|step| step.latency.count >= REQUESTS_MIN);
    let tolerance = if has_enough_requests { chance.exp_m1().clamp(least, most) } else { least };
    let allowed = |share: f64| share.max(Change::SECONDS_MIN / before.min(after)).ln_1p();
    let bar = match percentile {
        Percentile::P50 => allowed(least).max(chance),
        // High percentiles vary between runs by more than a run shows, so chance comes on top.
        Percentile::P95 | Percentile::P99 => allowed(least) + chance,
    };
    let is_real = rise.abs() > bar;
    // Even with bad luck, it has not grown by twice the tolerance.
    let is_within = rise <= allowed(tolerance) && rise + LIKELY * chance <= 2.0 * allowed(most);
    let has_tail = steps.iter().all(|it| percentile.beyond(it.latency) >= REQUESTS_MIN);
    let usual = match has_enough_requests {
        _ if percentile != Percentile::P50 && !has_tail => f64::INFINITY,
        true => bar - (1.0 - LIKELY) * chance,
        false => noise::usual_of_few(steps),
    };
    let change = Change {
        name: format!("p{} of {step}", percentile.percent()),
        unit: Unit::SECONDS,
        before,
        after,
        noise: bar.exp_m1().min(Change::NOISE_UNKNOWN),
        is_real,
        is_worse: after > before,
        is_uncertain: !is_real && !is_within,
        is_suspect: !is_real && rise > usual.max(allowed(tolerance)),
    };
    PercentileResult { change, percentile, has_enough_requests, tolerance }
}
