//! What the trials of a search have established, and which one comes next.
//!
//! Short trials narrow the range. The highest rate that passes must then pass a *proof*, the longest
//! kind of trial. The answer lies a margin below that rate, and is the last trial. A failure refutes
//! its rate, and all higher ones, for good.

use super::{Excess, Order, Search, SearchEnd, TRIALS_MAX, Trial, TrialKind, TrialOutcome};

/// Bisection ends when the failing rate is at most this multiple of the passing one: with short
/// trials, with proofs, and below the generator's limit, which says nothing about the target.
const WIDTH: f64 = 1.03;
const WIDTH_OF_PROOFS: f64 = 1.07;
const WIDTH_TO_GENERATOR: f64 = 1.2;
/// A proof is this many times as long as a long trial, and has twice its iterations.
const PROOF: f64 = 4.0;
/// The least and the most share by which the answer is below the proof. Even a proof cannot tell a
/// queue that grows by a percent or two from chance, or by more if its step has few requests.
const MARGIN: (f64, f64) = (0.03, 0.05);
/// The margin if the target collapses just above the proof. The longer a run, the smaller the burst
/// that can set that off.
const MARGIN_TO_COLLAPSE: f64 = 0.12;
/// The most margin for a step whose requests come at random, so that the proof may have had few.
const MARGIN_TO_CHANCE: f64 = 0.15;
/// The factors by which the rate falls after each proof in a row that fails.
const STEPS_DOWN: [f64; 5] = [1.04, 1.1, 1.2, 1.4, 2.0];
/// The target may have changed if its median latency after an overload is this much above normal.
const CHANGED_FROM: f64 = 1.3;
/// A short trial may overstate the limit up to this multiple without being repeated.
const OVERSTATED_MAX: f64 = 1.15;
/// Lower rates are tried only if the search starts there.
const RATE_MIN: f64 = 1.0;
/// The generator's limit is known after this number of trials at a rate.
const GENERATOR_VOTES: usize = 2;
/// The search ends after this number of consecutive disturbed trials.
const DISTURBED_MAX: usize = 3;
/// The seconds of consecutive recovery trials. The target has not recovered if all fail.
const RECOVERY_SECONDS: [f64; 7] = [3.0, 6.0, 12.0, 24.0, 48.0, 60.0, 60.0];
/// Only this many are tried while no rate has passed, since the target may never be well.
const BLIND_RECOVERIES: usize = 3;
/// Minimum iterations of a recovery trial.
const RECOVERY_ITERATIONS: f64 = 10.0;
/// Maximum seconds to which a trial is extended to have enough iterations for its percentiles.
const PROLONGED_MAX: f64 = 300.0;

/// The bounds on the capacity that the trials have established so far.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Bounds<'a> {
    /// The answer, or else the highest passing rate below `above`.
    pub holds: Option<Bound<'a>>,
    /// The first trial at the lowest rate that fails, or that the generator cannot send.
    pub above: Option<&'a Trial>,
}

/// A rate that has passed.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Bound<'a> {
    /// The last trial that passed at the rate.
    pub trial: &'a Trial,
    /// Set if a proof has passed at this rate or above it, and the margin is kept.
    pub is_confirmed: bool,
    /// The rate to offer. Unless it is confirmed, it lies the margin below that of the trial.
    pub rate: f64,
}

const fn rate_of(trial: &Trial) -> f64 {
    trial.order.rate
}

fn is_at(trial: &Trial, rate: f64) -> bool {
    rate_of(trial).total_cmp(&rate).is_eq()
}

/// Whether most requests of a step failed, or many did while its latency ran away.
fn collapses(failed: &Trial, proof: &Trial) -> bool {
    failed.excess.is_some_and(|Excess { climb, failures, step_rate, .. }| {
        let runs_away = climb > 0.0 || failed.p95_us > 3.0 * proof.p95_us;
        failures > step_rate / if runs_away { 10.0 } else { 2.0 }
    })
}

/// The last of the trials with the highest rate.
fn highest<'a>(trials: impl Iterator<Item = &'a Trial>) -> Option<&'a Trial> {
    trials.max_by(|a, b| rate_of(a).total_cmp(&rate_of(b)))
}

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
        let (order, recovery) = (self.next_measured()?, self.recovery()?);
        // A recovery is of no use without the trial after it.
        let needed: f64 =
            recovery.iter().chain([&order]).map(|it| it.warm_up_s + it.measured_s).sum();
        match needed <= self.left_s && self.trials.len() < TRIALS_MAX {
            true => Ok(recovery.unwrap_or(order)),
            false => Err(SearchEnd::TimeLimit),
        }
    }

    /// The range in which the limit lies.
    #[must_use]
    pub fn bounds(&self) -> Bounds<'_> {
        let above = self.above();
        let answer = self.proof().and_then(|proof| {
            let rate = self.answer_below(proof);
            self.held().rfind(|it| it.order.kind == TrialKind::Long && is_at(it, rate))
        });
        let holds = match answer {
            Some(trial) => Some(Bound { trial, is_confirmed: true, rate: rate_of(trial) }),
            None => self.best().map(|trial| Bound {
                trial,
                is_confirmed: false,
                rate: self.answer_below(trial),
            }),
        };
        Bounds { holds, above }
    }

    /// The trial that shows the target's normal latency: the fastest that passed.
    #[must_use]
    pub fn normal(&self) -> Option<&Trial> {
        self.with(TrialOutcome::Holds).min_by(|a, b| a.p50_us.total_cmp(&b.p50_us))
    }

    /// If the target stays slower after an overload: a short trial that passed far above a rate that
    /// now fails, with its repetition. If that is as fast, short trials merely miss a slow effect. If
    /// not, the target has changed.
    #[must_use]
    pub fn contradicted(&self) -> Option<(&Trial, Option<&Trial>)> {
        let fails = self.above().filter(|it| it.outcome == TrialOutcome::Fails)?;
        let is_short = |it: &&Trial| it.order.kind == TrialKind::Short;
        let rate = rate_of(highest(self.with(TrialOutcome::Holds).filter(is_short))?);
        let there = self.measured().filter(is_short).filter(|it| is_at(it, rate));
        let mut there = there.skip_while(|it| it.outcome != TrialOutcome::Holds);
        let held = there.next()?;
        let again = there.find(|it| it.outcome != TrialOutcome::Unsettled);
        let rest = self.trials.iter().rfind(|it| it.order.kind == TrialKind::Recovery)?;
        let is_slower = rest.p50_us > self.normal()?.p50_us * CHANGED_FROM;
        (is_slower && rate > rate_of(fails) * OVERSTATED_MAX).then_some((held, again))
    }

    fn measured(&self) -> impl DoubleEndedIterator<Item = &Trial> + Clone {
        self.trials.iter().filter(|trial| trial.order.kind != TrialKind::Recovery)
    }

    fn with(&self, outcome: TrialOutcome) -> impl DoubleEndedIterator<Item = &Trial> + Clone {
        self.measured().filter(move |trial| trial.outcome == outcome)
    }

    fn above(&self) -> Option<&Trial> {
        let limited = || self.with(TrialOutcome::Generator);
        let is_sure = |it: &&Trial| {
            limited().filter(|other| is_at(other, rate_of(it))).count() >= GENERATOR_VOTES
        };
        let all = self.with(TrialOutcome::Fails).chain(limited().filter(is_sure));
        all.min_by(|a, b| rate_of(a).total_cmp(&rate_of(b)))
    }

    /// The trials that passed at a rate that is not refuted.
    fn held(&self) -> impl DoubleEndedIterator<Item = &Trial> {
        let above = self.above().map_or(f64::INFINITY, rate_of);
        self.with(TrialOutcome::Holds).filter(move |it| rate_of(it) < above)
    }

    /// The number of long trials that failed. Each shows that short ones miss something.
    fn refutations(&self) -> usize {
        self.with(TrialOutcome::Fails).filter(|it| it.order.kind == TrialKind::Long).count()
    }

    /// The highest rate that passed in a trial that can be trusted.
    fn best(&self) -> Option<&Trial> {
        let trusts_all = self.refutations() == 0;
        highest(self.held().filter(|it| trusts_all || it.order.kind == TrialKind::Long))
    }

    fn proof(&self) -> Option<&Trial> {
        highest(self.held().filter(|it| {
            it.order.kind == TrialKind::Long
                && it.order.measured_s >= self.proof_at(rate_of(it)).measured_s
        }))
    }

    /// The rate at which the excess would be zero, from that at the lowest rate that failed and at
    /// one well above it.
    fn estimate(&self) -> Option<f64> {
        let low = self.above()?;
        let of: fn(Excess) -> f64 = match low.excess? {
            Excess { climb, .. } if climb > 0.0 => |it| it.climb,
            Excess { .. } => |it| it.failures,
        };
        let near = of(low.excess?);
        let higher = self.with(TrialOutcome::Fails).filter_map(|it| {
            let (distance, far) = (rate_of(it) - rate_of(low), of(it.excess?));
            (distance > 0.0 && far > 1.5 * near).then_some((distance, far))
        });
        let (distance, far) = higher.min_by(|a, b| a.0.total_cmp(&b.0))?;
        (near > 0.0).then(|| rate_of(low) - distance * near / (far - near))
    }

    /// The rate to offer after a proof. Unless the target has failed above it, nothing says that
    /// the proof was near its limit.
    fn answer_below(&self, proof: &Trial) -> f64 {
        match self.above() {
            Some(above) if above.outcome == TrialOutcome::Fails => {
                let requests = above.excess.map_or(0.0, |it| it.step_rate * proof.order.measured_s);
                let chance = requests.max(1.0).sqrt().recip();
                let mut margin = chance.clamp(MARGIN.0, MARGIN.1);
                if above.excess.is_some_and(|it| it.is_irregular) {
                    margin = margin.max((2.0 * chance).min(MARGIN_TO_CHANCE));
                }
                if collapses(above, proof) {
                    margin = margin.max(MARGIN_TO_COLLAPSE);
                }
                rounded(rate_of(proof) * (1.0 - margin), 3)
            }
            Some(_) | None => rate_of(proof),
        }
    }

    fn next_measured(&self) -> Result<Order, SearchEnd> {
        let short = |rate| Ok(self.order(TrialKind::Short, rate));
        match self.contradicted() {
            Some((held, None)) => return short(rate_of(held)),
            Some((held, Some(again)))
                if again.outcome == TrialOutcome::Fails && again.p95_us > 3.0 * held.p95_us =>
            {
                return Err(SearchEnd::NotRecovered);
            }
            Some(_) | None => {}
        }
        let (best, lowest) = (self.best().map(rate_of), RATE_MIN.min(self.start_rate));
        let Some(above) = self.above() else {
            return match best {
                None => short(self.start_rate),
                Some(best) if best < self.max_rate => {
                    short(rounded(best * 2.0, 3).min(self.max_rate))
                }
                Some(best) => self.confirmation(best, SearchEnd::MaxRate),
            };
        };
        let (is_generator, above) = (above.outcome == TrialOutcome::Generator, rate_of(above));
        let refutations = self.refutations();
        let (end, width) = match (is_generator, refutations) {
            (true, _) => (SearchEnd::Generator, WIDTH_TO_GENERATOR),
            (false, 0) => (SearchEnd::Found, WIDTH),
            (false, _) => (SearchEnd::Found, WIDTH_OF_PROOFS),
        };
        let rate = match best {
            Some(best) if above <= best * width => return self.confirmation(best, end),
            // A proof at the estimate has passed, so the limit is likely just above it.
            Some(best)
                if refutations > 0
                    && self.above().and_then(|it| it.excess).is_none_or(|it| !it.is_irregular)
                    && self.estimate().is_some_and(|it| (it / best - 1.0).abs() < 0.03) =>
            {
                between(best, above).min(rounded(best * (WIDTH_OF_PROOFS - 0.01), 3))
            }
            Some(best) => between(best, above),
            None if above <= lowest && is_generator => return Err(end),
            None if above <= lowest => return Err(SearchEnd::NeverHolds),
            None if refutations > 0 => self.step_down(above).max(lowest),
            None => {
                let is_first = self.with(TrialOutcome::Fails).count() < 2;
                rounded(above / if is_first { 2.0 } else { 4.0 }, 2).max(lowest)
            }
        };
        if refutations > 0 { Ok(self.proof_at(rate)) } else { short(rate) }
    }

    /// The rate of the next proof while none has passed below the rate that fails.
    fn step_down(&self, above: f64) -> f64 {
        let long = self.measured().rev().filter(|it| it.order.kind == TrialKind::Long);
        let since = long.take_while(|it| it.outcome != TrialOutcome::Holds);
        let failed = since.filter(|it| it.outcome == TrialOutcome::Fails).count();
        // Chance hides a small step if requests come at random, and a collapse needs a large one.
        let skipped = self.above().and_then(|it| it.excess).map_or(0, |it| {
            usize::from(it.is_irregular) + usize::from(it.failures > it.step_rate / 2.0)
        });
        let steps = &STEPS_DOWN[skipped..];
        let stepped = above / steps[failed.clamp(1, steps.len()) - 1];
        let estimate = self.estimate().map(|it| (it * 0.99).max(above / 2.0));
        let rate = match estimate {
            Some(estimate) if failed < 3 => estimate.min(above / steps[0]),
            Some(estimate) => estimate.min(stepped),
            None => stepped,
        };
        rounded(rate, 3)
    }

    /// The proof of the best rate, and then the answer. A search ends with a trial at its answer,
    /// because its report has the metrics of the last trial.
    fn confirmation(&self, best: f64, end: SearchEnd) -> Result<Order, SearchEnd> {
        let Some(proof) = self.proof().filter(|it| is_at(it, best)) else {
            return Ok(self.proof_at(best));
        };
        let answer = self.bounds().holds.filter(|it| it.is_confirmed);
        match answer.zip(self.trials.last()) {
            Some((answer, last)) if std::ptr::eq(answer.trial, last) => Err(end),
            Some(_) | None => Ok(self.order(TrialKind::Long, self.answer_below(proof))),
        }
    }

    /// A trial at a low rate, if the target may still suffer from the last one. Each is longer than
    /// the one before, and has half its rate, since retries can keep an overload alive.
    fn recovery(&self) -> Result<Option<Order>, SearchEnd> {
        let Some(last) = self.trials.last().filter(|it| it.outcome != TrialOutcome::Holds) else {
            return Ok(None);
        };
        let is_recovery = |it: &&Trial| it.order.kind == TrialKind::Recovery;
        let made = self.trials.iter().rev().take_while(is_recovery).count();
        let rate = match self.normal() {
            None => {
                let failed = self.trials.iter().filter(is_recovery);
                let failed = failed.filter(|it| it.outcome == TrialOutcome::Fails).count();
                if failed >= BLIND_RECOVERIES || last.outcome != TrialOutcome::Fails {
                    return Ok(None);
                }
                rate_of(last) / 8.0
            }
            Some(_) if made > 0 => rate_of(last) / 2.0,
            Some(normal) => rate_of(normal).min(rate_of(last)) / 2.0,
        };
        let seconds = RECOVERY_SECONDS.get(made).ok_or(SearchEnd::NotRecovered)?;
        let rate = rounded(rate, 2).max(RATE_MIN.min(self.start_rate));
        let measured_s = seconds.max((RECOVERY_ITERATIONS / rate).ceil());
        Ok(Some(Order { kind: TrialKind::Recovery, rate, warm_up_s: 0.0, measured_s }))
    }

    fn order(&self, kind: TrialKind, rate: f64) -> Order {
        // Ignore higher rates, at which overload may have slowed the iterations.
        let unsettled = self.with(TrialOutcome::Unsettled).filter(|it| rate_of(it) <= rate);
        let warm_up_s =
            unsettled.map(|trial| (trial.settles_s * 1.2).ceil()).fold(self.warm_up_s, f64::max);
        let long = self.trial_s.max((self.iterations_min / rate).ceil().min(PROLONGED_MAX));
        let measured_s = if kind == TrialKind::Long { long } else { (long / 3.0).ceil() };
        Order { kind, rate, warm_up_s, measured_s }
    }

    fn proof_at(&self, rate: f64) -> Order {
        let prolonged = (2.0 * self.iterations_min / rate).ceil().min(PROLONGED_MAX);
        let measured_s = (PROOF * self.trial_s).max(prolonged);
        Order { measured_s, ..self.order(TrialKind::Long, rate) }
    }
}

/// The geometric mean, with as few digits as keep it near the middle.
fn between(low: f64, high: f64) -> f64 {
    let middle = (low * high).sqrt();
    let is_near = |rate: &f64| (rate / middle).ln().abs() < (high / low).ln() / 8.0;
    [2, 3].into_iter().map(|digits| rounded(middle, digits)).find(is_near).unwrap_or(middle)
}

/// A number with that many significant digits.
fn rounded(number: f64, digits: usize) -> f64 {
    format!("{number:.*e}", digits - 1).parse().unwrap_or(number)
}
