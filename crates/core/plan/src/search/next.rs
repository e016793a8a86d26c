//! Chooses the next trial of a search.
//!
//! Short trials double the rate until one fails, and then bisect. The highest rate that passes must
//! also pass a *confirmation run*, the longest kind of trial. The final trial runs a safety margin
//! below that rate. If a long trial fails, short ones are no longer trusted, and bisection continues
//! with confirmation runs.

use super::rate::{midpoint, rounded};
use super::{Order, Search, SearchEnd, TRIALS_MAX, Trial, TrialKind, TrialOutcome};

/// Bisection ends when the failing rate is at most this multiple of the passing one.
const RESOLUTION: f64 = 1.03;
/// The same for bisection with confirmation runs, each of which takes much longer.
const CONFIRMATION_RESOLUTION: f64 = 1.07;
/// The same below the generator's limit, which says nothing about the target.
const GENERATOR_RESOLUTION: f64 = 1.2;
/// A confirmation run is this many times as long as a long trial.
const CONFIRMATION_LENGTH: f64 = 4.0;
/// The seconds of a confirmation run if the limit takes time to show. A quota per minute starts anew
/// at a time that we do not know, so only two minutes are sure to contain a whole period.
const SLOW_LIMIT_SECONDS: f64 = 120.0;
/// The factors by which the rate falls after each consecutive long trial that fails.
const STEPS_DOWN: [f64; 5] = [1.04, 1.1, 1.2, 1.4, 2.0];
/// A rate agrees with the extrapolated limit if they differ by less than this fraction.
const ESTIMATE_TOLERANCE: f64 = 0.03;
/// After this number of consecutive failures, the extrapolated limit cannot shorten a step down.
const ESTIMATE_FAILURES_MAX: usize = 3;
/// The warm-up lasts this multiple of the time that earlier trials needed to become steady.
const SETTLING_FACTOR: f64 = 1.2;
/// Below this rate, trials take long and say little. The ramp-up takes larger steps there, and the
/// search descends there only from a low start rate, or if the responses are slow.
const LOW_RATE: f64 = 0.1;
/// The search gives up only after a failure at this fraction of the start rate, or lower.
const START_FRACTION_MIN: f64 = 0.125;
/// With fewer requests of a step in flight, a lower rate would not make them faster.
const IN_FLIGHT_MIN: f64 = 0.25;
/// Minimum iterations of any trial, however long they take.
const ITERATIONS_MIN: f64 = 3.0;
/// The search ends after this number of consecutive disturbed trials.
const DISTURBED_MAX: usize = 3;
/// The seconds of consecutive recovery trials. The target has not recovered if all fail.
const RECOVERY_SECONDS: [f64; 7] = [3.0, 6.0, 12.0, 24.0, 48.0, 60.0, 60.0];
/// Maximum failed recovery trials while no rate has passed, since the target may never be healthy.
const RECOVERIES_WITHOUT_PASS_MAX: usize = 3;
/// A recovery trial is extended to have this many iterations, but only up to these seconds.
const RECOVERY_ITERATIONS: f64 = 10.0;
const RECOVERY_PROLONGED_MAX: f64 = 60.0;
/// Maximum seconds to which a trial is extended to have enough iterations for its percentiles.
const PROLONGED_MAX: f64 = 300.0;
/// A confirmation run is extended further to have this many iterations, up to these seconds.
const CONFIRMATION_ITERATIONS: f64 = 200.0;
const CONFIRMATION_PROLONGED_MAX: f64 = 900.0;

impl Search {
    /// The next trial, or the reason that the search has ended.
    ///
    /// # Errors
    ///
    /// If the search is over.
    pub fn next(&self) -> Result<Order, SearchEnd> {
        let latest = self.trials.iter().rev().take(DISTURBED_MAX);
        if latest.filter(|trial| trial.outcome == TrialOutcome::Disturbed).count() == DISTURBED_MAX
        {
            return Err(SearchEnd::Disturbed);
        }

        let measurement = self.next_measurement()?;
        let recovery = self.next_recovery()?;

        // A recovery trial is useless without the trial after it, so there must be time for both.
        let needed_s: f64 = recovery.iter().chain([&measurement]).map(Order::total_s).sum();
        if needed_s <= self.left_s && self.trials.len() < TRIALS_MAX {
            Ok(recovery.unwrap_or(measurement))
        } else {
            Err(SearchEnd::TimeLimit)
        }
    }

    /// Returns the trial to run once the target is healthy.
    fn next_measurement(&self) -> Result<Order, SearchEnd> {
        // If an overload may have damaged the target, repeat a trial that passed earlier.
        if let Some((original, repetition)) = self.contradicted() {
            let Some(repetition) = repetition else {
                return Ok(self.trial_at(TrialKind::Short, original.rate()));
            };
            if repetition.has_failed() && repetition.is_much_slower_than(original) {
                return Err(SearchEnd::NotRecovered);
            }
        }

        match self.upper_bound() {
            None => self.ramp_up(),
            Some(upper) => self.search_below(upper),
        }
    }

    /// Doubles the rate while no trial has reached a limit.
    fn ramp_up(&self) -> Result<Order, SearchEnd> {
        let rate = match self.best_trial().map(Trial::rate) {
            None => self.start_rate,
            Some(best) if best < self.max_rate => self.raised_rate(best),
            Some(best) => return self.confirm_rate(best, SearchEnd::MaxRate),
        };
        Ok(self.trial_at(TrialKind::Short, rate))
    }

    /// Returns the rate that follows one that passed during the ramp-up.
    pub(super) fn raised_rate(&self, passed: f64) -> f64 {
        let factor = if passed < LOW_RATE { 4.0 } else { 2.0 };
        rounded(passed * factor, 3).min(self.max_rate)
    }

    /// Narrows the range below `upper`, the lowest trial that failed or overloaded the generator.
    fn search_below(&self, upper: &Trial) -> Result<Order, SearchEnd> {
        let trusts_short_trials = self.trusts_short_trials();
        let (end, resolution) = if upper.outcome == TrialOutcome::Generator {
            (SearchEnd::Generator, GENERATOR_RESOLUTION)
        } else if trusts_short_trials {
            (SearchEnd::Found, RESOLUTION)
        } else {
            (SearchEnd::Found, CONFIRMATION_RESOLUTION)
        };

        let rate = match self.best_trial().map(Trial::rate) {
            Some(best) if upper.rate() <= best * resolution => return self.confirm_rate(best, end),
            Some(best) => self.bisection_rate(best, upper),
            None => self.reduced_rate(upper)?,
        };

        if trusts_short_trials {
            Ok(self.trial_at(TrialKind::Short, rate))
        } else {
            Ok(self.confirmation_at(rate))
        }
    }

    /// Returns a rate between the best passing rate and the upper bound.
    fn bisection_rate(&self, best: f64, upper: &Trial) -> f64 {
        let middle = midpoint(best, upper.rate());
        let has_passed_at_estimate = !self.trusts_short_trials()
            && !upper.has_irregular_step()
            && self
                .extrapolated_limit()
                .is_some_and(|limit| (limit / best - 1.0).abs() < ESTIMATE_TOLERANCE);
        if !has_passed_at_estimate {
            return middle;
        }

        // The limit is probably just above `best`. A failure within the resolution would end the
        // bisection at once. The deducted percent leaves room for rounding.
        middle.min(rounded(best * (CONFIRMATION_RESOLUTION - 0.01), 3))
    }

    /// Returns the next rate while no trusted trial has passed below `upper`.
    fn reduced_rate(&self, upper: &Trial) -> Result<f64, SearchEnd> {
        let lowest_rate = self.lowest_rate(upper);
        if upper.rate() <= lowest_rate {
            let is_generator = upper.outcome == TrialOutcome::Generator;
            return Err(if is_generator { SearchEnd::Generator } else { SearchEnd::NeverHolds });
        }

        let rate = if self.trusts_short_trials() {
            // The start rate was too high. A second failure suggests that it was far too high.
            let failures = self.trials_with(TrialOutcome::Fails).count();
            let divisor = if failures < 2 { 2.0 } else { 4.0 };
            rounded(upper.rate() / divisor, 2)
        } else {
            self.step_down(upper)
        };
        Ok(rate.max(lowest_rate))
    }

    /// Returns the rate of the next confirmation run while no long trial has passed below `upper`,
    /// the trial that bounds the search from above.
    /// Short trials have come near the limit, so the steps start small, and grow with each failure.
    fn step_down(&self, upper: &Trial) -> f64 {
        // An inconclusive trial has neither passed nor failed, so it does not end the sequence.
        let consecutive_failures = self
            .trials
            .iter()
            .rev()
            .filter(|trial| trial.is_long())
            .take_while(|trial| !trial.has_passed())
            .filter(|trial| trial.has_failed())
            .count();

        // Two conditions each rule out the smallest remaining step down. If the failing requests
        // are sent at random ("irregular"), chance would hide a small change of the rate. If
        // failures exceed half of their rate, the target has collapsed and needs much less load.
        let has_collapsed = upper.has_mostly_failing_step();
        let skipped = usize::from(upper.has_irregular_step()) + usize::from(has_collapsed);
        let steps = &STEPS_DOWN[skipped..];
        let after_smallest_step = upper.rate() / steps[0];
        let after_full_step = upper.rate() / steps[consecutive_failures.clamp(1, steps.len()) - 1];

        // The extrapolated limit is the rate at which the overload of two failed trials would fall
        // to zero. Aim a percent below it, but at no less than half the failing rate.
        let estimate =
            self.extrapolated_limit().map(|limit| (limit * 0.99).max(upper.rate() / 2.0));
        let rate = match estimate {
            Some(estimate) if consecutive_failures < ESTIMATE_FAILURES_MAX => {
                estimate.min(after_smallest_step)
            }
            Some(estimate) => estimate.min(after_full_step),
            None => after_full_step,
        };
        rounded(rate, 3)
    }

    /// Returns the confirmation run at `best`, then any experiments, the final trial, and `end`.
    fn confirm_rate(&self, best: f64, end: SearchEnd) -> Result<Order, SearchEnd> {
        let Some(confirmation) = self.best_confirmation().filter(|trial| trial.is_at(best)) else {
            return Ok(self.confirmation_at(best));
        };

        // The report has the metrics of the last trial, so that must be at the reported capacity.
        if let Some(final_trial) = self.final_trial()
            && self.trials.last().is_some_and(|last| std::ptr::eq(final_trial, last))
        {
            return Err(end);
        }

        let final_trial = self.trial_at(TrialKind::Long, self.safe_rate(confirmation));
        Ok(self.next_experiment(final_trial).unwrap_or(final_trial))
    }

    /// A trial at a low rate, if the target may still suffer from the last one. Each is longer than
    /// the one before, and has half its rate, since retries can keep an overload alive.
    fn next_recovery(&self) -> Result<Option<Order>, SearchEnd> {
        let Some(last) = self.trials.last().filter(|trial| !trial.has_passed()) else {
            return Ok(None);
        };

        let recoveries = self.trials.iter().rev().take_while(|trial| trial.is_recovery()).count();
        let rate = match self.healthiest_trial() {
            Some(_) if recoveries > 0 => last.rate() / 2.0,
            Some(healthy) => {
                // The healthiest trial may have had so low a rate that a rest would take minutes.
                let practical = (last.rate() / 4.0).min(2.0 * LOW_RATE);
                (healthy.rate().min(last.rate()) / 2.0).max(practical)
            }
            None => {
                let failed =
                    self.trials.iter().filter(|trial| trial.is_recovery() && trial.has_failed());
                if failed.count() >= RECOVERIES_WITHOUT_PASS_MAX || !last.has_failed() {
                    return Ok(None);
                }
                // No rate is known to be safe, so go far below the last one.
                last.rate() / 8.0
            }
        };

        let seconds = RECOVERY_SECONDS.get(recoveries).ok_or(SearchEnd::NotRecovered)?;
        Ok(Some(recovery_at(rate, *seconds)))
    }

    /// Returns the lowest rate that is worth trying after the trial `upper` did not pass.
    fn lowest_rate(&self, upper: &Trial) -> f64 {
        let may_have_queue = upper.rate() * upper.p95_us / 1e6 > IN_FLIGHT_MIN;
        if may_have_queue {
            return Self::RATE_MIN;
        }
        rounded(self.start_rate * START_FRACTION_MIN, 2).clamp(Self::RATE_MIN, LOW_RATE)
    }

    /// Returns the parameters of a long trial, or of a short one, which measures a third as long.
    pub(super) fn trial_at(&self, kind: TrialKind, rate: f64) -> Order {
        // Extend the warm-up if it was too short for earlier trials. Higher rates are ignored,
        // because overload may have slowed their iterations.
        let warm_up_s = self
            .trials
            .iter()
            .filter(|trial| trial.outcome == TrialOutcome::Unsettled && trial.rate() <= rate)
            .map(|trial| (trial.settles_s * SETTLING_FACTOR).ceil())
            .fold(self.warm_up_s, f64::max);

        let long = self.trial_s.max((self.iterations_min / rate).ceil().min(PROLONGED_MAX));
        let measured_s = if kind == TrialKind::Long { long } else { (long / 3.0).ceil() };
        Order { kind, rate, warm_up_s, measured_s: measured_s.max((ITERATIONS_MIN / rate).ceil()) }
    }

    /// Returns the parameters of a confirmation run, which needs twice a long trial's iterations.
    pub(super) fn confirmation_at(&self, rate: f64) -> Order {
        let prolonged = (2.0 * self.iterations_min / rate).ceil().min(PROLONGED_MAX);
        let at_low_rate = (CONFIRMATION_ITERATIONS / rate).ceil().min(CONFIRMATION_PROLONGED_MAX);
        let for_slow_limit = if self.has_slow_limit() { SLOW_LIMIT_SECONDS } else { 0.0 };
        let measured_s = (CONFIRMATION_LENGTH * self.trial_s)
            .max(prolonged)
            .max(at_low_rate)
            .max(for_slow_limit);
        Order { measured_s, ..self.trial_at(TrialKind::Long, rate) }
    }
}

/// Returns the parameters of a recovery trial that lasts at least `seconds`.
pub(super) fn recovery_at(rate: f64, seconds: f64) -> Order {
    let rate = rounded(rate, 2).max(Search::RATE_MIN);
    let prolonged = (RECOVERY_ITERATIONS / rate).min(RECOVERY_PROLONGED_MAX);
    let measured_s = seconds.max(prolonged).max(ITERATIONS_MIN / rate).ceil();
    Order { kind: TrialKind::Recovery, rate, warm_up_s: 0.0, measured_s }
}
