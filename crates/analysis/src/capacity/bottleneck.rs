//! States what the experiments of a search have shown about the step that limits the target.

use hyperscale_plan::{ExperimentResult, IterationSteps, Plan, Search, SearchEnd};
use hyperscale_results::Bottleneck;
use hyperscale_wording::bottleneck_text;

/// Returns `None` unless the user asked for experiments, and the search has found a limit.
pub(super) fn find_bottleneck(search: &Search, plan: &Plan, end: SearchEnd) -> Option<Bottleneck> {
    if search.optional_steps.is_empty() || end != SearchEnd::Found {
        return None;
    }

    let result = search.experiment_result();
    let (steps, rate) = match &result {
        Some(ExperimentResult::Limiting { steps, rate }) => (steps.clone(), Some(*rate)),
        Some(ExperimentResult::NoSingleStep(rate)) => (Vec::new(), Some(*rate)),
        Some(_) | None => (Vec::new(), None),
    };

    let never_left_out =
        if rate.is_some() { IterationSteps::of(plan).required } else { Vec::new() };
    let text = bottleneck_text(result.as_ref(), &never_left_out);
    Some(Bottleneck { steps: steps.into_iter().map(str::to_owned).collect(), rate, text })
}
