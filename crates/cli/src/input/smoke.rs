//! `--smoke`: a run that shows that a test works before it sends real load.

use std::time::Duration;

use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{DEADLINE_DEFAULT, Load};
use hyperscale_runner::exit::Failure;
use hyperscale_yaml::{Compiled, keep_one_row_per_name};

use crate::flags::load::LoadArgs;
use crate::flags::outputs::OutputArgs;

/// The time limit of the iteration, which is the usual one for a fixed number of iterations.
const ITERATION_TIME_MAX: Duration = Duration::from_secs(600);

/// Refuses to compare a smoke run with a baseline.
pub(crate) fn refuse_comparison(load: &LoadArgs, outputs: &OutputArgs) -> Result<(), Failure> {
    if load.smoke && outputs.compares() {
        let message = "--smoke sends too few requests for a comparison; leave out --baseline, \
                       --tolerance and --accept";
        return Err(Failure::invalid(message));
    }
    Ok(())
}

/// Makes each workflow run one iteration with one VU, as soon as its dependencies allow. If its steps
/// take their names from data, as in a list of URLs, it runs one iteration for each name.
pub(crate) fn reduce_to_smoke_run(test: &mut Compiled) -> Result<(), Failure> {
    let iterations = keep_one_row_per_name(test)
        .map_err(|error| Failure::internal("cannot read the rows of the test", &error))?;

    for (index, workflow) in (0..).map(WorkflowIndex).zip(&mut test.plan.workflows) {
        if let Some(recording) = workflow.load.recording() {
            test.blobs.retain(|(hash, _)| *hash != recording.starts);
        }

        // A setup already runs once, and a user class has one iteration for each of its tasks.
        let total = iterations.get(&index).copied().unwrap_or(1);
        let is_reduced = total == 1 && matches!(workflow.load, Load::Once { .. });
        if !is_reduced && workflow.locust().is_none() {
            workflow.load =
                Load::SharedIterations { vus: 1, total, max_duration: ITERATION_TIME_MAX };
        }
        workflow.start_after = Duration::ZERO;
        workflow.cores = None;
        workflow.ceiling = None;
    }

    let run = &mut test.plan.run;
    run.warmup = Duration::ZERO;
    run.start_at = None;
    // The deadline may be derived from a load that is shorter than one iteration.
    run.deadline = run.deadline.max(DEADLINE_DEFAULT);
    Ok(())
}
