//! Finds the steps that only prepare the load, or clean up after it.

use std::collections::BTreeSet;

use hyperscale_plan::{Action, Plan, Step, StepIndex, walk};

/// Marks the steps of the top-level setup and teardown, and those of `each_vu`.
pub(super) fn mark_preparation(plan: &mut Plan) {
    let has_load = !plan.workflows.iter().all(|workflow| workflow.is_lifecycle());
    for step in &mut plan.steps {
        let workflow = plan.workflows.get(usize::from(step.workflow.0));
        step.is_preparation |= has_load && workflow.is_some_and(|workflow| workflow.is_lifecycle());
    }

    for workflow in &plan.workflows {
        let of_iterations = measured_steps([&workflow.steps, &workflow.finally]);
        // VUs that only connect and then wait have no other load.
        if of_iterations.is_empty() {
            continue;
        }

        // Steps with the same name share their metrics, which then belong to the load.
        let of_vus = measured_steps([&workflow.vu_setup, &workflow.vu_teardown]);
        for index in of_vus.difference(&of_iterations) {
            if let Some(step) = plan.steps.get_mut(index.get()) {
                step.is_preparation = true;
            }
        }
    }
}

fn measured_steps(lists: [&[Step]; 2]) -> BTreeSet<StepIndex> {
    let mut indexes = BTreeSet::new();
    for steps in lists {
        walk::nested_steps(steps, &mut |step| match &step.action {
            Action::Request(request) => _ = indexes.insert(request.step),
            Action::Script(script) => _ = indexes.insert(script.step),
            _ => {}
        });
    }
    indexes
}
