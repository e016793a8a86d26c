//! Finds the step that limits the target, by repeating an overload with one step left out.
//!
//! The experiments run between the confirmation run and the final trial. The first one leaves out
//! nothing, and must fail. Then each step is left out in turn, at the same rate. If the rest of the
//! test passes without several steps, these steps compete again at a higher rate.

#[cfg(test)]
mod tests;

use std::time::Duration;

use hyperscale_metrics::StepIndex;

use super::rate::rounded;
use super::{Order, Search, SearchState, Trial, TrialKind};
use crate::{Action, Load, Pause, Plan, walk};

/// The first experiments run at this multiple of the failing rate. Closer to the limit, the absence
/// of any step that shares the busy resource would let the others pass.
const FIRST_RATE_FACTOR: f64 = 1.3;
/// `--max-rate` may lower that multiple to this one.
const FIRST_RATE_FACTOR_MIN: f64 = 1.15;
/// Each further round raises the rate by this factor.
const NEXT_RATE_FACTOR: f64 = 1.4;
const ROUNDS_MAX: usize = 3;
/// An experiment is given up after this number of trials that neither passed nor failed.
const UNDECIDED_MAX: usize = 3;

/// What the experiments have shown. Rates are those of the experiments that decided it.
#[derive(Debug, Clone, PartialEq)]
pub enum ExperimentResult<'a> {
    /// The test passes without any one of these steps, and fails without any other.
    Limiting {
        /// At least one step.
        steps: Vec<&'a str>,
        /// Iterations per second.
        rate: f64,
    },
    /// The test fails at this rate, whichever step is left out.
    NoSingleStep(f64),
    /// The whole test has passed at this rate, so there was no failure to explain.
    NotRepeated(f64),
    /// The experiments need this rate, which is above `max_rate`.
    NeedsRate(f64),
    /// This experiment had no valid result, even when it was repeated.
    Undecided(&'a Trial),
}

/// An experiment that has yet to run.
#[derive(Debug, Clone, Copy)]
struct Experiment<'a> {
    rate: f64,
    without: Option<&'a str>,
}

/// Why the outcome of an experiment is not known.
enum Unknown<'a> {
    Due(Experiment<'a>),
    GivenUp(&'a Trial),
}

impl Search {
    /// The result of the experiments; `None` unless they were requested, and have ended.
    #[must_use]
    pub fn experiment_result(&self) -> Option<ExperimentResult<'_>> {
        self.evaluate_experiments()?.ok()
    }

    /// Returns the next experiment, if one is due and leaves time for the `final_trial`.
    pub(super) fn next_experiment(&self, final_trial: Order) -> Option<Order> {
        let order = self.experiment_at(self.evaluate_experiments()?.err()?.rate);

        // The second experiment's worth of time is for the recovery after the first.
        (2.0 * order.total_s() + final_trial.total_s() <= self.left_s).then_some(order)
    }

    /// Estimates the number of experiments: one for each step, one with all, and a second round.
    pub(super) const fn expected_experiments(&self) -> usize {
        if self.optional_steps.is_empty() { 0 } else { self.optional_steps.len() + 3 }
    }

    /// An experiment lasts at least as long as the trial that failed, whose limit may be slow to show.
    fn experiment_at(&self, rate: f64) -> Order {
        let long = self.trial_at(TrialKind::Long, rate);
        let failed_s = self.upper_bound().map_or(0.0, |failed| failed.order.measured_s);
        Order { kind: TrialKind::Experiment, measured_s: long.measured_s.max(failed_s), ..long }
    }

    /// Returns the result, or else the experiment that is due. `None` if there is nothing to find.
    fn evaluate_experiments(&self) -> Option<Result<ExperimentResult<'_>, Experiment<'_>>> {
        let failed = self.upper_bound().filter(|trial| trial.has_failed())?;
        if self.optional_steps.is_empty() {
            return None;
        }

        // The limit can still fall after the first experiment. Their rate then stays.
        let first = self.trials.iter().find(|trial| trial.is_experiment());
        let wanted = rounded(failed.rate() * FIRST_RATE_FACTOR, 3);
        let rate = first.map_or(wanted.min(self.max_rate), Trial::rate);
        if rate < failed.rate() * FIRST_RATE_FACTOR_MIN {
            return Some(Ok(ExperimentResult::NeedsRate(wanted)));
        }

        Some(match self.evaluate_rounds(rate) {
            Ok(result) => Ok(result),
            Err(Unknown::GivenUp(trial)) => Ok(ExperimentResult::Undecided(trial)),
            Err(Unknown::Due(experiment)) => Err(experiment),
        })
    }

    fn evaluate_rounds(&self, mut rate: f64) -> Result<ExperimentResult<'_>, Unknown<'_>> {
        if self.has_passed(Experiment { rate, without: None })? {
            return Ok(ExperimentResult::NotRepeated(rate));
        }

        let all: Vec<&str> = self.optional_steps.iter().map(String::as_str).collect();
        let mut steps = self.steps_that_help(&all, rate)?;
        if steps.is_empty() {
            return Ok(ExperimentResult::NoSingleStep(rate));
        }

        for _ in 1..ROUNDS_MAX {
            let higher = rounded(rate * NEXT_RATE_FACTOR, 3);
            if steps.len() == 1 || higher > self.max_rate {
                break;
            }
            match self.steps_that_help(&steps, higher) {
                Ok(remaining) if !remaining.is_empty() => (steps, rate) = (remaining, higher),
                Ok(_) | Err(Unknown::GivenUp(_)) => break,
                Err(due) => return Err(due),
            }
        }
        Ok(ExperimentResult::Limiting { steps, rate })
    }

    /// Returns the candidates whose absence lets the test pass at a rate.
    fn steps_that_help<'a>(
        &'a self,
        candidates: &[&'a str],
        rate: f64,
    ) -> Result<Vec<&'a str>, Unknown<'a>> {
        let mut steps = Vec::new();
        for &step in candidates {
            if self.has_passed(Experiment { rate, without: Some(step) })? {
                steps.push(step);
            }
        }
        Ok(steps)
    }

    fn has_passed<'a>(&'a self, experiment: Experiment<'a>) -> Result<bool, Unknown<'a>> {
        let Experiment { rate, without } = experiment;
        let trials = self.trials.iter().filter(|trial| {
            trial.is_experiment() && trial.is_at(rate) && trial.without.as_deref() == without
        });

        match trials.enumerate().last() {
            Some((_, last)) if last.has_passed() || last.has_failed() => Ok(last.has_passed()),
            Some((index, last)) if index + 1 >= UNDECIDED_MAX => Err(Unknown::GivenUp(last)),
            Some(_) | None => Err(Unknown::Due(experiment)),
        }
    }
}

impl SearchState {
    /// The step that this trial leaves out, if any.
    #[must_use]
    pub fn left_out_step(&self) -> Option<&str> {
        if self.order.kind != TrialKind::Experiment {
            return None;
        }
        self.search.evaluate_experiments()?.err()?.without
    }
}

/// The request steps of a test's iterations, by whether an experiment can leave them out.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct IterationSteps {
    /// The names of the steps that capture nothing.
    pub optional: Vec<String>,
    /// The names of the steps that capture values, which later steps may need.
    pub required: Vec<String>,
}

impl IterationSteps {
    /// Lists the steps of a plan. The requests of a script or a locustfile are not in it.
    #[must_use]
    pub fn of(plan: &Plan) -> Self {
        let mut steps = Self::default();
        let loads = plan.workflows.iter().filter(|it| !matches!(it.load, Load::Once { .. }));

        for workflow in loads {
            walk::nested_steps(&workflow.steps, &mut |step| {
                let Action::Request(request) = &step.action else { return };
                let Some(named) = plan.steps.get(request.step.get()) else { return };
                if request.captures.is_empty() {
                    steps.optional.push(named.name.clone());
                } else {
                    steps.required.push(named.name.clone());
                }
            });
        }
        steps
    }
}

/// Replaces the request of the step with this name by a pause without length.
pub(super) fn leave_out(plan: &mut Plan, name: &str) {
    let Plan { steps: names, workflows, .. } = plan;
    let is_named = |index: StepIndex| names.get(index.get()).is_some_and(|step| step.name == name);

    for workflow in workflows {
        walk::steps_mut(workflow, &mut |step| {
            if matches!(&step.action, Action::Request(request) if is_named(request.step)) {
                step.action = Action::Pause(Pause::Constant(Duration::ZERO));
            }
        });
    }
}
