//! An estimate of one iteration, from its steps alone.

use std::collections::BTreeMap;

use crate::expr::{Expr, Value};
use crate::ir::{Action, Pause, Step};

/// The average requests and pauses of one iteration.
#[derive(Debug, Clone, PartialEq)]
pub struct IterationEstimate {
    /// Requests by the index of their step.
    pub by_step: BTreeMap<usize, f64>,
    /// Calls of scripts and Locust tasks, each of which is assumed to send one request.
    pub scripted: f64,
    /// Total pause time, in seconds.
    pub pause_s: f64,
    /// Whether every iteration sends the same number of requests.
    pub is_exact: bool,
}

impl IterationEstimate {
    const EMPTY: Self =
        Self { by_step: BTreeMap::new(), scripted: 0.0, pause_s: 0.0, is_exact: true };

    /// Estimates one iteration of these steps.
    #[must_use]
    pub fn of(steps: &[Step]) -> Self {
        let mut total = Self::EMPTY;
        for step in steps {
            let estimate = Self::of_step(step);
            total = total.plus(&estimate, 1.0);
            total.is_exact &= estimate.is_exact;
        }
        total
    }

    /// Total number of requests.
    #[must_use]
    pub fn requests(&self) -> f64 {
        self.by_step.values().sum::<f64>() + self.scripted
    }

    fn of_step(step: &Step) -> Self {
        let mut estimate = match &step.action {
            Action::Request(request) => Self {
                by_step: BTreeMap::from([(request.step.get(), 1.0)]),
                is_exact: request.retry.is_none(),
                ..Self::EMPTY
            },
            Action::Pause(pause) => Self { pause_s: mean_pause(*pause), ..Self::EMPTY },
            Action::Group(steps) | Action::Parallel(steps) => Self::of(steps),
            Action::Retried { steps, .. } => Self { is_exact: false, ..Self::of(steps) },
            Action::Repeat { times: Expr::Literal(Value::Int(times)), steps } => {
                Self::of(steps).repeated(*times)
            }
            // The number of repetitions is unknown, so the body counts once.
            Action::Repeat { steps, .. }
            | Action::While { steps, .. }
            | Action::ForEach { steps, .. } => {
                let body = Self::of(steps);
                Self { is_exact: body.requests() <= 0.0, ..body }
            }
            // Both branches are assumed to be equally likely.
            Action::If { then, otherwise, .. } => {
                Self::weighted_mean(&[(1.0, Self::of(then)), (1.0, Self::of(otherwise))])
            }
            Action::Choose(choices) => {
                let branches: Vec<(f64, Self)> = (choices.iter())
                    .map(|choice| (f64::from(choice.weight), Self::of(&choice.steps)))
                    .collect();
                Self::weighted_mean(&branches)
            }
            // A script's requests cannot be derived from the plan.
            Action::Script(_) | Action::Locust(_) => {
                Self { scripted: 1.0, is_exact: false, ..Self::EMPTY }
            }
            // These can end the iteration before its remaining requests.
            Action::Stop(_) | Action::Fail(_) => Self { is_exact: false, ..Self::EMPTY },
            // The duration of `PauseFor` is computed at run time, so the estimate leaves it out.
            Action::Assert(_)
            | Action::Clear(_)
            | Action::PauseFor(_)
            | Action::Log(_)
            | Action::Set { .. }
            | Action::Record { .. } => Self::EMPTY,
        };

        // A step with a condition counts in full, but may be skipped.
        estimate.is_exact &= step.when.is_none() || estimate.requests() <= 0.0;
        estimate
    }

    #[expect(clippy::cast_precision_loss, reason = "an estimate")]
    fn repeated(&self, times: i64) -> Self {
        Self { is_exact: self.is_exact, ..Self::EMPTY.plus(self, times.max(0) as f64) }
    }

    /// Returns `self + other * times`, with the `is_exact` of `self`.
    fn plus(mut self, other: &Self, times: f64) -> Self {
        for (&step, requests) in &other.by_step {
            *self.by_step.entry(step).or_default() += requests * times;
        }
        self.scripted += other.scripted * times;
        self.pause_s += other.pause_s * times;
        self
    }

    /// Averages alternatives by their weights. The mean is exact if all send equally many requests.
    fn weighted_mean(branches: &[(f64, Self)]) -> Self {
        let total_weight: f64 = branches.iter().map(|(weight, _)| weight).sum();
        let total_weight = if total_weight > 0.0 { total_weight } else { 1.0 };

        let mut mean = Self::EMPTY;
        for (weight, branch) in branches {
            mean = mean.plus(branch, weight / total_weight);
        }

        let requests = mean.requests();
        let is_same =
            |branch: &Self| (branch.requests() - requests).abs() < 1e-9 && branch.is_exact;
        Self { is_exact: branches.iter().all(|(_, branch)| is_same(branch)), ..mean }
    }
}

fn mean_pause(pause: Pause) -> f64 {
    match pause {
        Pause::Constant(time) => time.as_secs_f64(),
        Pause::Uniform { min, max } => (min + max).as_secs_f64() / 2.0,
        Pause::Normal { mean, .. } | Pause::Exponential { mean } => mean.as_secs_f64(),
    }
}
