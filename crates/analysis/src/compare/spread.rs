//! Evaluates changes by how much each metric varies between the runs of a baseline.
//!
//! A whole run can be slow because its machine was busy, which the requests within it do not show.
//!
//! Each group of metrics has a budget for false results, which is divided among its metrics. A test
//! with many steps therefore raises no more false alarms than a test with one.

use std::collections::BTreeMap;
use std::f64::consts::LN_2;

use hyperscale_results::{Change, short_percent};

use crate::compare::interval::Prediction;
use crate::compare::measured::RunLatencies;
use crate::compare::noise::{Percentile, REQUESTS_MIN};
use crate::compare::percentiles::PercentileResult;
use crate::compare::shared_noise::RelativeChange;
use crate::compare::tolerance::ToleranceRange;
use crate::statistics::median;

/// The medians of steps get most of the budget, because they show most regressions.
const MEDIANS: ErrorBudget = ErrorBudget { real: 0.008, suspect: 0.04 };
/// The budget of each other group: high percentiles, failures, iterations, and custom metrics.
const OTHERS: ErrorBudget = ErrorBudget { real: 0.002, suspect: 0.005 };
/// The budget for the ratios between steps. It can be larger, because a change must also pass the
/// other conditions of [`RelativeChange`].
const RATIOS: ErrorBudget = ErrorBudget { real: 0.03, suspect: 0.2 };
/// However noisy the baseline is, a median that has risen by more than this fraction is suspect.
const UNSUSPECTED_RISE_MAX: f64 = 0.5;
/// A machine counts as busy if a median usually varies by more than this fraction.
const BUSY_FROM: f64 = 0.25;
/// A run can be an outlier if it differs from the others by more than this fraction.
const OUTLIER_FROM: f64 = 0.4;
/// A median is too noisy to pass if it could double without being suspect.
const NOISE_MAX: f64 = LN_2;

/// The probabilities with which an unchanged target may get a real or a suspect change.
#[derive(Clone, Copy)]
struct ErrorBudget {
    real: f64,
    suspect: f64,
}

impl ErrorBudget {
    fn divided_among(self, metrics: usize) -> Self {
        let metrics = metrics.max(1) as f64;
        Self { real: self.real / metrics, suspect: self.suspect / metrics }
    }
}

/// The runs of a baseline. Without any, the methods leave all changes as they are.
#[derive(Clone, Copy, Default)]
pub(super) struct Spread<'a> {
    /// Each run of the baseline, paired with the new run.
    pub(super) pairs: &'a [[RunLatencies<'a>; 2]],
}

impl Spread<'_> {
    /// Evaluates the percentiles of steps again. Returns a clause about the noisiest median, if its
    /// noise lets more pass than the tolerance does.
    pub(super) fn revise_latencies(
        self,
        results: &mut [PercentileResult],
        range: ToleranceRange,
    ) -> Option<String> {
        let frequent_medians = results.iter().filter(|result| result.is_frequent_median()).count();
        let median_budget = MEDIANS.divided_among(frequent_medians);
        let ratio_budget = RATIOS.divided_among(frequent_medians);
        let other_budget = OTHERS.divided_among(results.len() - frequent_medians);

        let mut widest = 0.0;
        let mut clause = None;
        for result in results {
            let Some(prediction) = self.predict_latency(&result.step, result.percentile) else {
                continue;
            };
            if !result.is_frequent_median() {
                let distance = (result.change.after.ln() - prediction.mean).abs();
                let noise = prediction.margin(other_budget.real).exp_m1();
                result.change.noise = result.change.noise.max(noise).min(Change::NOISE_UNKNOWN);
                discount_noise(&mut result.change, distance, &prediction, other_budget);
                if result.change.is_regression() && self.may_be_one_stall(result) {
                    demote_to_suspect(&mut result.change);
                }
                continue;
            }

            revise_median(result, &prediction, median_budget, range);
            if let Some(relative) = RelativeChange::of(&result.step, self.pairs) {
                if !result.change.is_real {
                    revise_by_ratio(result, &relative, ratio_budget, range);
                } else if result.change.is_worse && relative.may_be_busy_machine(median_budget.real)
                {
                    demote_to_suspect(&mut result.change);
                }
            }

            self.compare_with_extremes(result, range);

            let usual = prediction.margin(median_budget.suspect).exp_m1().min(UNSUSPECTED_RISE_MAX);
            if usual > range.max.max(range.seconds / result.change.before).max(widest) {
                widest = usual;
                clause = Some(format!(
                    "{} varies between runs, so a rise of up to {} may be noise",
                    result.change.name,
                    short_percent(usual)
                ));
            }
        }
        clause
    }

    /// Few runs say little about the noise, so the runs themselves have the last word on a median. It
    /// does not pass if it is slower than all of them, and has not improved unless it is faster.
    fn compare_with_extremes(self, result: &mut PercentileResult, range: ToleranceRange) {
        let baseline = self.logarithms(&result.step, Percentile::P50);
        let fastest = baseline.iter().copied().fold(f64::INFINITY, f64::min);
        let slowest = baseline.iter().copied().fold(f64::NEG_INFINITY, f64::max);

        let change = &mut result.change;
        let after = change.after.ln();
        let allowed = allowed_rise(change, range);
        if !change.is_real && after > slowest && after - change.before.ln() > allowed {
            demote_to_suspect(change);
        } else if change.is_real && !change.is_worse && fastest - after <= allowed {
            change.is_real = false;
        }
    }

    /// Whether a high percentile rests on a few requests, which one stall of a busy machine delays.
    fn may_be_one_stall(self, result: &PercentileResult) -> bool {
        let latency = self.pairs.first().and_then(|[_, after]| after.steps.get(&result.step));
        let has_short_tail = result.percentile != Percentile::P50
            && latency
                .is_some_and(|latency| result.percentile.requests_beyond(latency) < REQUESTS_MIN);

        let median = Prediction::of(&self.logarithms(&result.step, Percentile::P50));
        let is_busy =
            median.is_some_and(|median| median.margin(MEDIANS.suspect) > BUSY_FROM.ln_1p());
        has_short_tail && is_busy
    }

    /// Predicts the logarithm of a percentile, because noise multiplies latencies.
    fn predict_latency(self, step: &str, percentile: Percentile) -> Option<Prediction> {
        Prediction::without_outlier(&self.logarithms(step, percentile), OUTLIER_FROM.ln_1p())
    }

    fn logarithms(self, step: &str, percentile: Percentile) -> Vec<f64> {
        let latencies = self.pairs.iter().filter_map(|[before, _]| before.steps.get(step));
        latencies.map(|latency| percentile.of(latency).ln()).collect()
    }

    /// The changes between `runs`, which count only if they also exceed the noise between runs.
    pub(super) fn confirmed_changes(
        self,
        runs: &[RunLatencies<'_>; 2],
        find_changes: impl Fn(&[RunLatencies<'_>; 2]) -> Vec<Change>,
    ) -> Vec<Change> {
        let mut baseline_values = BTreeMap::<String, Vec<f64>>::new();
        for pair in self.pairs {
            for change in find_changes(pair) {
                baseline_values.entry(change.name).or_default().push(change.before);
            }
        }

        let mut changes = find_changes(runs);
        let budget = OTHERS.divided_among(changes.len());
        for change in &mut changes {
            // These values can be zero or negative, so they have no logarithms.
            if let Some(values) = baseline_values.get(&change.name)
                && let Some(middle) = median(values.iter().copied())
                && let Some(prediction) =
                    Prediction::without_outlier(values, OUTLIER_FROM * middle.abs())
            {
                let distance = (change.after - prediction.mean).abs();
                discount_noise(change, distance, &prediction, budget);
            }
        }
        changes
    }

    /// The changes between `runs`, unless several runs of the baseline show no change of this kind.
    pub(super) fn recurring_changes(
        self,
        runs: &[RunLatencies<'_>; 2],
        find_changes: impl Fn(&[RunLatencies<'_>; 2]) -> Vec<Change>,
    ) -> Vec<Change> {
        let unchanged = self.pairs.iter().filter(|pair| find_changes(pair).is_empty()).count();
        if unchanged > 1 { Vec::new() } else { find_changes(runs) }
    }
}

/// The spread between runs includes the sampling error of each run, so it replaces that estimate.
fn revise_median(
    result: &mut PercentileResult,
    prediction: &Prediction,
    budget: ErrorBudget,
    range: ToleranceRange,
) {
    let change = &mut result.change;
    change.before = prediction.mean.exp();
    let rise = (change.after / change.before).ln();

    // The default tolerance is the top of its range, because runs that were recorded one after
    // another vary less than runs on different days.
    result.tolerance = range.max;
    let allowed = allowed_rise(change, range);
    let usual = prediction.margin(budget.suspect);
    let suspect_from = usual.min(UNSUSPECTED_RISE_MAX.ln_1p()).max(allowed);
    // Noise alone can carry a harmless change just past the tolerance.
    let clearly_intolerable = allowed + 2.0 * prediction.standard_error;
    let real_from = prediction.margin(budget.real).max(clearly_intolerable).max(result.artifact);
    let is_too_noisy = usual > NOISE_MAX.max(allowed);

    change.noise = real_from.exp_m1().min(Change::NOISE_UNKNOWN);
    change.is_worse = rise > 0.0;
    change.is_real = rise.abs() > real_from;
    change.is_suspect = !change.is_real && rise > suspect_from;
    change.is_uncertain = !change.is_real && (change.is_suspect || is_too_noisy);
}

/// Evaluates a median again by its ratio to the other steps, if its own change could be noise.
fn revise_by_ratio(
    result: &mut PercentileResult,
    relative: &RelativeChange,
    budget: ErrorBudget,
    range: ToleranceRange,
) {
    let change = &mut result.change;
    let rise = (change.after / change.before).ln();
    let allowed = allowed_rise(change, range);
    let real_from = allowed.max(result.artifact);

    if rise > real_from && relative.exceeds_noise(budget.real) && relative.is_mostly_own() {
        change.noise = real_from.exp_m1();
        change.is_real = true;
        change.is_suspect = false;
        change.is_uncertain = false;
        return;
    }

    let is_too_noisy = change.is_uncertain && relative.margin(budget.real) > NOISE_MAX;
    change.is_suspect |= rise > allowed && relative.exceeds_noise(budget.suspect);
    change.is_uncertain = change.is_suspect || is_too_noisy;
}

/// A suspect change still keeps the comparison from passing, but does not blame the target.
const fn demote_to_suspect(change: &mut Change) {
    change.is_real = false;
    change.is_suspect = true;
    change.is_uncertain = true;
}

/// The logarithm of the ratio that the tolerance allows.
fn allowed_rise(change: &Change, range: ToleranceRange) -> f64 {
    range.max.max(range.seconds / change.before.min(change.after)).ln_1p()
}

/// Makes a change uncertain if noise explains its `distance` from the predicted mean.
fn discount_noise(
    change: &mut Change,
    distance: f64,
    prediction: &Prediction,
    budget: ErrorBudget,
) {
    if (change.is_real || change.is_suspect) && distance <= prediction.margin(budget.real) {
        change.is_real = false;
        change.is_uncertain = true;
        change.is_suspect = change.is_worse && distance > prediction.margin(budget.suspect);
    }
}
