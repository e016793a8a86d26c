//! Tells a slower step from a slower machine, by comparing the step with the others in its run.
//!
//! A busy machine slows all steps together. Their ratios then vary far less between runs than
//! their latencies do, so a ratio can show a regression that the latency alone would hide.

use hyperscale_results::Latency;

use crate::compare::interval::Prediction;
use crate::compare::measured::RunLatencies;
use crate::compare::noise::REQUESTS_MIN;
use crate::statistics::median;

/// Ratios are used only if their noise is below this fraction of the step's own noise.
const REMAINING_NOISE_MAX: f64 = 0.8;
/// A busy machine does not slow all steps equally, so a ratio may always rise by this fraction.
const USUAL_RISE: f64 = 0.25;
/// More steps would hardly improve the estimate, and the time would grow with their square.
const OTHER_STEPS_MAX: usize = 31;

/// How a step has changed relative to the other steps. Rises are logarithms.
pub(super) struct RelativeChange {
    /// The step's own rise, whose mean is taken over the runs of the baseline.
    own: Prediction,
    /// The same, minus the median rise of the other steps.
    relative: Prediction,
}

impl RelativeChange {
    /// Returns `None` unless the step shares much of its noise with other steps. Each pair has one
    /// run of the baseline, and the new run.
    pub(super) fn of(step: &str, pairs: &[[RunLatencies<'_>; 2]]) -> Option<Self> {
        let mut own_rises = Vec::new();
        let mut relative_rises = Vec::new();
        for pair in pairs {
            let others = pair[0].steps.keys().filter(|name| *name != step);
            let other_rises = others.filter_map(|name| rise_of(name, pair));
            let shared_rise = median(other_rises.take(OTHER_STEPS_MAX))?;
            let own_rise = rise_of(step, pair)?;
            own_rises.push(own_rise);
            relative_rises.push(own_rise - shared_rise);
        }

        // The new run is the same in all pairs, so the rises vary only as the baseline's runs do.
        let own = Prediction::of(&own_rises)?;
        let relative = Prediction::of(&relative_rises)?;
        let shares_noise = relative.standard_error < REMAINING_NOISE_MAX * own.standard_error;
        shares_noise.then_some(Self { own, relative })
    }

    /// The relative rise that an unchanged step exceeds with at most this probability.
    pub(super) fn margin(&self, probability: f64) -> f64 {
        self.relative.margin(probability).max(USUAL_RISE.ln_1p())
    }

    pub(super) fn exceeds_noise(&self, probability: f64) -> bool {
        self.relative.mean > self.margin(probability)
    }

    /// A ratio also rises if the other steps have become faster, which is not a regression.
    pub(super) fn is_mostly_own(&self) -> bool {
        self.own.mean > self.relative.mean / 2.0
    }

    /// Whether all steps rose alike, and no more than they vary in the baseline. No run is left out
    /// as an outlier here, because the machine may be as busy again.
    pub(super) fn may_be_busy_machine(&self, probability: f64) -> bool {
        self.relative.mean <= USUAL_RISE.ln_1p() && self.own.mean <= self.own.margin(probability)
    }
}

/// Returns `None` if the step has too few requests in either run.
fn rise_of(step: &str, pair: &[RunLatencies<'_>; 2]) -> Option<f64> {
    let [before, after] = pair.each_ref().map(|run| typical_logarithm(run.steps.get(step)?));
    Some(after? - before?)
}

/// A median jumps if latencies cluster around two values, and a mean follows a few slow requests.
/// The midpoint of their logarithms is steadier than either.
fn typical_logarithm(latency: &Latency) -> Option<f64> {
    let logarithm = f64::midpoint(latency.p50.ln(), latency.mean.ln());
    (latency.count >= REQUESTS_MIN && logarithm.is_finite()).then_some(logarithm)
}
