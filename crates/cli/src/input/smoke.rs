//! `--smoke`: a run that shows that a test works before it sends real load.

use std::time::Duration;

use hyperscale_plan::{DEADLINE_DEFAULT, Load};
use hyperscale_runner::exit::Failure;
use hyperscale_yaml::Compiled;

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

/// Makes each workflow run one iteration with one VU, as soon as its dependencies allow.
pub(super) fn reduce_to_smoke_run(test: &mut Compiled) {
    for workflow in &mut test.plan.workflows {
        if let Some(recording) = workflow.load.recording() {
            test.blobs.retain(|(hash, _)| *hash != recording.starts);
        }

        // A setup already runs once, and a user class has one iteration for each of its tasks.
        if !matches!(workflow.load, Load::Once { .. }) && workflow.locust().is_none() {
            workflow.load =
                Load::SharedIterations { vus: 1, total: 1, max_duration: ITERATION_TIME_MAX };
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
}
