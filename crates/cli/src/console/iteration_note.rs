//! Says how many iterations a test will run. In a test file, `iterations` counts per VU, whereas
//! k6's option and the flag of that name give the total.

use hyperscale_plan::{Load, Plan, Workflow};
use hyperscale_results::{count, plain};

use crate::console::print::say;

/// Prints a line for each workflow whose iterations are multiplied by its VUs.
pub(crate) fn announce(plan: &Plan) {
    // Scripts and locustfiles have no `total` to point to.
    let policies = plan.policies;
    if policies.records_own_metrics || policies.iterations_are_tasks {
        return;
    }

    for note in plan.workflows.iter().filter_map(iteration_note) {
        say(&note);
    }
}

fn iteration_note(workflow: &Workflow) -> Option<String> {
    let Load::PerVuIterations { vus: vus @ 2.., iterations, .. } = workflow.load else {
        return None;
    };
    let name = plain(&workflow.name);
    let total = count(workflow.load.iterations()?);
    let vus = count(u64::from(vus));
    if iterations == 1 {
        return Some(format!("{name}: {vus} VUs × 1 iteration = {total} iterations"));
    }

    let each = count(iterations);
    Some(format!(
        "{name}: {vus} VUs × {each} iterations = {total} iterations; for {each} in all, write \
         `total: {iterations}` instead"
    ))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_multiplied_iterations_get_a_note() {
        let max_duration = Duration::from_secs(1);
        let loads = [
            Load::PerVuIterations { vus: 10, iterations: 20, max_duration },
            Load::PerVuIterations { vus: 10, iterations: 1, max_duration },
            Load::PerVuIterations { vus: 1, iterations: 20, max_duration },
            Load::SharedIterations { vus: 10, total: 20, max_duration },
        ];

        let workflows = loads.map(|load| Workflow { load, ..hyperscale_testkit::workflow("main") });
        let notes: Vec<String> = workflows.iter().filter_map(iteration_note).collect();

        assert_eq!(
            notes,
            [
                "main: 10 VUs × 20 iterations = 200 iterations; for 20 in all, write `total: 20` instead",
                "main: 10 VUs × 1 iteration = 10 iterations",
            ]
        );
    }
}
