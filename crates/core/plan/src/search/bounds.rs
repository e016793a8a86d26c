//! What the finished trials of a search say about the target's capacity.
//!
//! A failure rules out its rate and all higher ones for good. The highest remaining rate that has
//! passed must also pass a *confirmation run*, the longest kind of trial. The reported capacity
//! lies a safety margin below that rate.

use super::rate::rounded;
use super::{Excess, Search, Trial, TrialOutcome};

/// The smallest safety margin, as a fraction of the rate. Even a confirmation run cannot tell a
/// queue that grows by a percent or two from chance.
const MARGIN_MIN: f64 = 0.03;
/// The largest ordinary margin, for a step with few requests.
const MARGIN_MAX: f64 = 0.05;
/// The margin if the target collapses just above the confirmed rate. The longer a run, the smaller
/// the burst that can start a collapse.
const COLLAPSE_MARGIN: f64 = 0.12;
/// The largest margin for a step whose requests come at random, so that a run may have had few.
const IRREGULAR_MARGIN_MAX: f64 = 0.22;
/// Up to that limit, the margin is this many standard deviations of the number of requests.
const IRREGULAR_DEVIATIONS: f64 = 3.0;
/// A target is *fragile* if most requests of a step failed at up to this multiple of a passing rate.
const FRAGILE_RATIO_MAX: f64 = 1.25;
/// The standard deviations in its margin, for evenly spaced and for random requests. They were
/// chosen with `hyperscale-accuracy-bench`.
const FRAGILE_DEVIATIONS: f64 = 2.5;
const FRAGILE_IRREGULAR_DEVIATIONS: f64 = 4.0;
const FRAGILE_MARGIN_MAX: f64 = 0.3;
/// A shorter trial than this overstates a limit anyway, because a queue needs time to show.
const DECLINE_TRIAL_SECONDS_MIN: f64 = 20.0;
/// If the limit declined from short trials to long ones, this fraction of the decline is added to
/// the margin, up to the maximum.
const FURTHER_DECLINE: f64 = 1.0 / 3.0;
const FURTHER_DECLINE_MAX: f64 = 0.08;
/// The target may have changed if its median latency after an overload exceeds this multiple of
/// its healthy latency.
const SLOWDOWN_MAX: f64 = 1.3;
/// A short trial may overstate the limit up to this multiple without being repeated.
const OVERSTATED_MAX: f64 = 1.15;
/// A queue that fills slowly lets short trials overstate the limit by less than this factor.
const SLOW_LIMIT_RATIO: f64 = 1.5;
/// A rate counts as the generator's limit after this number of trials could not send it.
const GENERATOR_TRIALS_MIN: usize = 2;
/// Extrapolation needs two failures whose overloads differ by more than this factor.
const OVERLOAD_RATIO_MIN: f64 = 1.5;

/// The bounds on the capacity that the trials have established so far.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Bounds<'a> {
    /// The confirmed capacity, or else the highest passing rate below `above`.
    pub passing: Option<Bound<'a>>,
    /// The first trial at the lowest rate that fails, or that the generator cannot send.
    pub above: Option<&'a Trial>,
}

/// A rate that has passed.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Bound<'a> {
    /// The last trial that passed at the rate.
    pub trial: &'a Trial,
    /// Set if a confirmation run has passed at this rate plus its safety margin.
    pub is_confirmed: bool,
    /// The capacity to report. Unless it is confirmed, it is the trial's rate minus the margin.
    pub rate: f64,
}

impl Search {
    /// The range in which the limit lies.
    #[must_use]
    pub fn bounds(&self) -> Bounds<'_> {
        let passing = match self.final_trial() {
            Some(trial) => Some(Bound { trial, is_confirmed: true, rate: trial.rate() }),
            None => self.best_trial().map(|trial| Bound {
                trial,
                is_confirmed: false,
                rate: self.safe_rate(trial),
            }),
        };
        Bounds { passing, above: self.upper_bound() }
    }

    /// The trial that shows the target's normal latency: the fastest that passed.
    #[must_use]
    pub fn healthiest_trial(&self) -> Option<&Trial> {
        self.trials_with(TrialOutcome::Holds).min_by(|a, b| a.p50_us.total_cmp(&b.p50_us))
    }

    /// Detects that an overload may have changed the target: it stays slower, and now fails far
    /// below a rate at which a short trial has passed.
    ///
    /// Returns that short trial, and its repetition if there has been one. If the repetition is as
    /// fast, short trials merely miss a slow effect. Otherwise, the target has changed.
    #[must_use]
    pub fn contradicted(&self) -> Option<(&Trial, Option<&Trial>)> {
        let lowest_failure = self.upper_bound().filter(|trial| trial.has_failed())?;
        let short_passes = self.trials_with(TrialOutcome::Holds).filter(|trial| trial.is_short());
        let passing_rate = highest_rate_trial(short_passes)?.rate();

        let mut at_that_rate =
            self.measured_trials().filter(|trial| trial.is_short() && trial.is_at(passing_rate));
        let original = at_that_rate.find(|trial| trial.has_passed())?;
        let repetition = at_that_rate.find(|trial| trial.outcome != TrialOutcome::Unsettled);

        let last_recovery = self.trials.iter().rfind(|trial| trial.is_recovery())?;
        let stays_slower = last_recovery.p50_us > self.healthiest_trial()?.p50_us * SLOWDOWN_MAX;
        let is_overstated = passing_rate > lowest_failure.rate() * OVERSTATED_MAX;
        (stays_slower && is_overstated).then_some((original, repetition))
    }

    /// Returns all trials except recovery trials and experiments, which say nothing about the capacity.
    fn measured_trials(&self) -> impl DoubleEndedIterator<Item = &Trial> {
        self.trials.iter().filter(|trial| trial.is_short() || trial.is_long())
    }

    /// Returns the measured trials with an outcome, in order.
    pub(super) fn trials_with(
        &self,
        outcome: TrialOutcome,
    ) -> impl DoubleEndedIterator<Item = &Trial> {
        self.measured_trials().filter(move |trial| trial.outcome == outcome)
    }

    /// Returns the first trial at the lowest rate that fails, or that the generator cannot send.
    pub(super) fn upper_bound(&self) -> Option<&Trial> {
        let generator_limits = self
            .trials_with(TrialOutcome::Generator)
            .filter(|trial| self.is_generator_limit(trial.rate()));
        self.trials_with(TrialOutcome::Fails)
            .chain(generator_limits)
            .min_by(|a, b| a.rate().total_cmp(&b.rate()))
    }

    fn is_generator_limit(&self, rate: f64) -> bool {
        let limited = self.trials_with(TrialOutcome::Generator).filter(|trial| trial.is_at(rate));
        limited.count() >= GENERATOR_TRIALS_MIN
    }

    /// Returns the trials that passed below the upper bound.
    fn valid_passes(&self) -> impl DoubleEndedIterator<Item = &Trial> {
        let upper_rate = self.upper_bound().map_or(f64::INFINITY, Trial::rate);
        self.trials_with(TrialOutcome::Holds).filter(move |trial| trial.rate() < upper_rate)
    }

    /// Short trials are trusted until a long one fails, which shows that they miss something.
    pub(super) fn trusts_short_trials(&self) -> bool {
        !self.trials_with(TrialOutcome::Fails).any(Trial::is_long)
    }

    /// Whether a long trial has failed far below a rate that has passed. The target then has a limit
    /// that takes time to show, such as a quota per minute.
    pub(super) fn has_slow_limit(&self) -> bool {
        let highest_pass = highest_rate_trial(self.trials_with(TrialOutcome::Holds));
        highest_pass.is_some_and(|passed| {
            self.trials_with(TrialOutcome::Fails)
                .any(|failed| failed.is_long() && passed.rate() > failed.rate() * SLOW_LIMIT_RATIO)
        })
    }

    /// Returns the trusted trial that passed at the highest rate.
    pub(super) fn best_trial(&self) -> Option<&Trial> {
        let trusts_all = self.trusts_short_trials();
        highest_rate_trial(self.valid_passes().filter(|trial| trusts_all || trial.is_long()))
    }

    /// Returns the confirmation run that passed at the highest rate. Only their duration tells
    /// confirmation runs from other long trials.
    pub(super) fn best_confirmation(&self) -> Option<&Trial> {
        highest_rate_trial(self.valid_passes().filter(|trial| {
            trial.is_long()
                && trial.order.measured_s >= self.confirmation_at(trial.rate()).measured_s
        }))
    }

    /// Returns the last long trial that passed at the safe rate of the best confirmation run.
    pub(super) fn final_trial(&self) -> Option<&Trial> {
        let capacity = self.safe_rate(self.best_confirmation()?);
        self.valid_passes().rfind(|trial| trial.is_long() && trial.is_at(capacity))
    }

    /// Estimates the rate at which overload begins.
    ///
    /// Overload grows in proportion to the rate above the limit. So the limit is where a line
    /// through two failures reaches zero: the lowest one, and the nearest that is clearly worse.
    pub(super) fn extrapolated_limit(&self) -> Option<f64> {
        let lowest = self.upper_bound()?;
        let lowest_excess = lowest.excess?;

        // A target that queues requests shows overload as climbing latency, and others as errors.
        let has_queue = lowest_excess.climb > 0.0;
        let overload_of = |excess: Excess| if has_queue { excess.climb } else { excess.failures };
        let low_overload = overload_of(lowest_excess);

        let worse_failures = self.trials_with(TrialOutcome::Fails).filter_map(|trial| {
            let distance = trial.rate() - lowest.rate();
            let overload = overload_of(trial.excess?);
            let is_worse = distance > 0.0 && overload > OVERLOAD_RATIO_MIN * low_overload;
            is_worse.then_some((distance, overload))
        });
        let (distance, high_overload) = worse_failures.min_by(|(a, _), (b, _)| a.total_cmp(b))?;

        (low_overload > 0.0)
            .then(|| lowest.rate() - distance * low_overload / (high_overload - low_overload))
    }

    /// Returns the rate of a passed trial minus the safety margin.
    pub(super) fn safe_rate(&self, passed: &Trial) -> f64 {
        match self.upper_bound() {
            Some(upper) if upper.has_failed() => {
                rounded(passed.rate() * (1.0 - self.safety_margin(passed, upper)), 3)
            }
            // Without a failure above it, nothing suggests that the rate is near the limit.
            Some(_) | None => passed.rate(),
        }
    }

    /// Returns the fraction to deduct from a passing rate, given the lowest failure above it.
    fn safety_margin(&self, passed: &Trial, failed: &Trial) -> f64 {
        // A count of n random events has a relative standard deviation of 1/√n.
        let requests =
            failed.excess.map_or(0.0, |excess| excess.step_rate * passed.order.measured_s);
        let noise = requests.max(1.0).sqrt().recip();

        let mut margin = noise.clamp(MARGIN_MIN, MARGIN_MAX);
        if failed.has_irregular_step() {
            margin = margin.max((IRREGULAR_DEVIATIONS * noise).min(IRREGULAR_MARGIN_MAX));
        }
        if is_collapse(failed, passed) {
            margin = margin.max(COLLAPSE_MARGIN);
        }

        // One burst can make a fragile target collapse, and a run with few requests may lack it.
        if self.is_fragile_above(passed) {
            let deviations = if failed.has_irregular_step() {
                FRAGILE_IRREGULAR_DEVIATIONS
            } else {
                FRAGILE_DEVIATIONS
            };
            margin = margin.max((deviations * noise).min(FRAGILE_MARGIN_MAX));
        }
        margin + self.further_decline(failed)
    }

    /// Estimates how much lower the limit would be in an even longer run. If rare bursts make the
    /// target collapse, then the longer a run is, the lower the rate that it can pass.
    fn further_decline(&self, failed: &Trial) -> f64 {
        let short_passes = self.trials_with(TrialOutcome::Holds).filter(|trial| {
            trial.is_short() && trial.order.measured_s >= DECLINE_TRIAL_SECONDS_MIN
        });
        let Some(highest) = highest_rate_trial(short_passes) else { return 0.0 };
        if !self.is_fragile_above(highest) {
            return 0.0;
        }

        let decline = highest.rate() / failed.rate() - 1.0;
        (decline * FURTHER_DECLINE).clamp(0.0, FURTHER_DECLINE_MAX)
    }

    /// The lowest failure may have ended before its collapse showed, so nearby failures count too.
    fn is_fragile_above(&self, passed: &Trial) -> bool {
        let rate_max = passed.rate() * FRAGILE_RATIO_MAX;
        self.trials_with(TrialOutcome::Fails)
            .any(|trial| trial.rate() <= rate_max && trial.has_mostly_failing_step())
    }
}

/// Whether over half of a step's requests failed, or over a tenth while its latency ran away.
fn is_collapse(failed: &Trial, passed: &Trial) -> bool {
    let Some(excess) = failed.excess else { return false };

    let has_runaway_latency = excess.climb > 0.0 || failed.is_much_slower_than(passed);
    let one_in = if has_runaway_latency { 10.0 } else { 2.0 };
    excess.failures > excess.step_rate / one_in
}

/// Returns the last of the trials with the highest rate.
fn highest_rate_trial<'a>(trials: impl Iterator<Item = &'a Trial>) -> Option<&'a Trial> {
    trials.max_by(|a, b| a.rate().total_cmp(&b.rate()))
}
