//! Converts `--rps`, which counts requests, into the rate of iterations that a load has.

use hyperscale_plan::{Action, IterationEstimate, Workflow, units, walk};
use hyperscale_protocol_http::PageCall;
use hyperscale_runner::exit::Failure;

/// Returns the rate at which the iterations of a workflow send the requests of `--rps`.
pub(super) fn iteration_rate(rps: &str, workflow: &Workflow) -> Result<String, Failure> {
    let iteration = IterationEstimate::of(&workflow.steps);
    let requests = iteration.requests();

    let obstacle = if iteration.scripted > 0.0 {
        "a script may send any number of them"
    } else if iteration.has_open_conditions {
        "their number depends on conditions or loops"
    } else if loads_resources(workflow) {
        "a page may have any number of resources"
    } else if requests <= 0.0 {
        "it sends none"
    } else {
        let wanted = units::rate(rps).map_err(Failure::invalid)?;
        return Ok(format!("{}/s", wanted / requests));
    };

    Err(Failure::invalid(format!(
        "--rps cannot count the requests of `{}`, because {obstacle}; use --rate for the number of \
         iterations per second",
        workflow.name
    )))
}

fn loads_resources(workflow: &Workflow) -> bool {
    let mut has_resources = false;
    walk::steps(workflow, &mut |step| {
        if let Action::Request(request) = &step.action {
            has_resources |=
                PageCall::of(&request.call).is_some_and(|call| call.is_for_resources());
        }
    });
    has_resources
}
