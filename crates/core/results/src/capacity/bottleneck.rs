//! States what the experiments of a search have shown about the step that limits the target.

use hyperscale_plan::{ExperimentResult, IterationSteps, Plan, Search, SearchEnd};

use super::exact_rate;
use crate::load_limit::Bottleneck;

impl Bottleneck {
    /// Returns `None` unless the user asked for experiments, and the search has found a limit.
    pub(super) fn of(search: &Search, plan: &Plan, end: SearchEnd) -> Option<Self> {
        if search.optional_steps.is_empty() || end != SearchEnd::Found {
            return None;
        }

        let result = search.experiment_result();
        let mut text = result.as_ref().map_or_else(
            || "The limiting step is unknown: --time-limit left too little time to find it.".into(),
            describe,
        );
        let (steps, rate) = match result {
            Some(ExperimentResult::Limiting { steps, rate }) => (steps, Some(rate)),
            Some(ExperimentResult::NoSingleStep(rate)) => (Vec::new(), Some(rate)),
            Some(_) | None => (Vec::new(), None),
        };

        let required = IterationSteps::of(plan).required;
        if rate.is_some() && !required.is_empty() {
            text += &format!(" Steps with captures were never left out: {}.", listed(&required));
        }
        Some(Self { steps: steps.into_iter().map(str::to_owned).collect(), rate, text })
    }
}

fn describe(result: &ExperimentResult<'_>) -> String {
    match result {
        ExperimentResult::Limiting { steps, rate } if let [step] = steps[..] => format!(
            "Fix `{step}` first: without it, the other steps pass at {}, and leaving out another step helps less.",
            exact_rate(*rate)
        ),
        ExperimentResult::Limiting { steps, rate } => format!(
            "Several steps share the limit: the test passes at {} without any one of {}.",
            exact_rate(*rate),
            listed(steps)
        ),
        ExperimentResult::NoSingleStep(rate) => format!(
            "No single step is the limit: at {}, the test fails whichever step is left out.",
            exact_rate(*rate)
        ),
        ExperimentResult::NotRepeated(rate) => format!(
            "The limiting step is unknown: a later trial passed at {} with all steps, so the limit varies.",
            exact_rate(*rate)
        ),
        ExperimentResult::NeedsRate(rate) => {
            format!("To find the limiting step, raise --max-rate to {}.", exact_rate(*rate))
        }
        ExperimentResult::Undecided(trial) => format!(
            "The limiting step is unknown: the trials at {} do not count, because {}.",
            exact_rate(trial.order.rate),
            trial.reason
        ),
    }
}

/// Lists the first few names.
fn listed(steps: &[impl AsRef<str>]) -> String {
    const SHOWN_MAX: usize = 4;

    let names = steps.iter().take(SHOWN_MAX).map(|step| format!("`{}`", step.as_ref()));
    let names = names.collect::<Vec<_>>().join(", ");
    match steps.len().saturating_sub(SHOWN_MAX) {
        0 => names,
        others => format!("{names}, and {others} more"),
    }
}
