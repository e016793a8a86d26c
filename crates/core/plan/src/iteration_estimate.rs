//! An estimate of one iteration, from its steps alone.

use std::collections::BTreeMap;

use crate::expr::{Expr, Value};
use crate::ir::{Action, Pause, Step};

/// The average requests and pauses of one iteration.
#[derive(Debug, Clone, PartialEq)]
pub struct Pass {
    /// Requests by the index of their step.
    pub by_step: BTreeMap<usize, f64>,
    /// Requests of scripts.
    pub scripted: f64,
    /// Total pause time, in seconds.
    pub pause_s: f64,
    /// Whether every iteration sends the same number of requests.
    pub is_exact: bool,
}

impl Pass {
    const NOTHING: Self =
        Self { by_step: BTreeMap::new(), scripted: 0.0, pause_s: 0.0, is_exact: true };

    /// Estimates one iteration of these steps.
    #[must_use]
    pub fn of(steps: &[Step]) -> Self {
        steps.iter().fold(Self::NOTHING, |sum, step| {
            let one = Self::of_step(step);
            let is_exact = sum.is_exact && one.is_exact;
            Self { is_exact, ..sum.plus(&one, 1.0) }
        })
    }

    /// Total number of requests.
    #[must_use]
    pub fn requests(&self) -> f64 {
        self.by_step.values().sum::<f64>() + self.scripted
    }

    fn of_step(step: &Step) -> Self {
        let mut pass = match &step.action {
            Action::Request(request) => Self {
                by_step: BTreeMap::from([(request.step.get(), 1.0)]),
                is_exact: request.retry.is_none(),
                ..Self::NOTHING
            },
            Action::Pause(pause) => Self { pause_s: mean_pause(*pause), ..Self::NOTHING },
            Action::Group(steps) | Action::Parallel(steps) => Self::of(steps),
            Action::Retried { steps, .. } => Self { is_exact: false, ..Self::of(steps) },
            Action::Repeat { times, steps } => {
                let one = Self::of(steps);
                #[expect(clippy::cast_precision_loss, reason = "an estimate")]
                match times {
                    Expr::Literal(Value::Int(times)) => {
                        let is_exact = one.is_exact;
                        Self { is_exact, ..Self::NOTHING.plus(&one, (*times).max(0) as f64) }
                    }
                    _ => Self { is_exact: one.requests() <= 0.0, ..one },
                }
            }
            Action::While { steps, .. } | Action::ForEach { steps, .. } => {
                let one = Self::of(steps);
                Self { is_exact: one.requests() <= 0.0, ..one }
            }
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
                Self { scripted: 1.0, is_exact: false, ..Self::NOTHING }
            }
            Action::Stop(_) | Action::Fail(_) => Self { is_exact: false, ..Self::NOTHING },
            Action::Assert(_)
            | Action::Clear(_)
            | Action::PauseFor(_)
            | Action::Log(_)
            | Action::Set { .. }
            | Action::Record { .. } => Self::NOTHING,
        };
        pass.is_exact &= step.when.is_none() || pass.requests() <= 0.0;
        pass
    }

    /// `self + other * times`.
    fn plus(mut self, other: &Self, times: f64) -> Self {
        for (&step, requests) in &other.by_step {
            *self.by_step.entry(step).or_default() += requests * times;
        }
        self.scripted += other.scripted * times;
        self.pause_s += other.pause_s * times;
        self
    }

    fn weighted_mean(branches: &[(f64, Self)]) -> Self {
        let all: f64 = branches.iter().map(|(weight, _)| weight).sum();
        let all = if all > 0.0 { all } else { 1.0 };
        let mean = branches
            .iter()
            .fold(Self::NOTHING, |sum, (weight, branch)| sum.plus(branch, weight / all));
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
