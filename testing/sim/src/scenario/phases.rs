//! Gives a drawn test a setup, a teardown, and options for its placement.

use std::time::Duration;

use hyperscale_model::{SplitMix, WorkflowIndex};
use hyperscale_plan::{
    After, BestEffort, Datacenters, Load, LocalIndex, OnError, Plan, Publish, Split, StepName,
    Workflow,
};

use super::datacenter_name;
use super::jobs::plain_workflow;
use crate::random::{between, between_u32};

/// The time limit of a setup or teardown, as in k6.
const LIFECYCLE_LOAD: Load = Load::Once { max_duration: Duration::from_secs(60) };

/// Adds a setup and a teardown to most plans. Both are appended, so other indexes stay valid.
pub(crate) fn draw_lifecycle(random: &mut SplitMix, plan: &mut Plan) {
    if random.chance(0.6) {
        add_setup(plan);
    }
    if random.chance(0.7) {
        let workflows = (0..next_index(plan).0).map(WorkflowIndex).collect();
        let teardown = plain_workflow(Workflow::TEARDOWN.to_owned(), LIFECYCLE_LOAD);
        add_workflow(plan, Workflow { after: After { workflows, any_end: true }, ..teardown });
    }
}

fn add_setup(plan: &mut Plan) {
    let index = next_index(plan);
    for Workflow { after, .. } in &mut plan.workflows {
        // A workflow without dependencies must not turn into a cleanup.
        after.any_end &= !after.is_nothing();
        after.workflows.push(index);
    }

    let setup = Workflow {
        on_error: OnError::FailTest,
        locals: vec!["data".to_owned()],
        publish: vec![Publish { name: "data".to_owned(), local: LocalIndex(0), collect: None }],
        ..plain_workflow(Workflow::SETUP.to_owned(), LIFECYCLE_LOAD)
    };
    add_workflow(plan, setup);
}

/// Appends a workflow that sends one request per iteration.
pub(crate) fn add_workflow(plan: &mut Plan, workflow: Workflow) {
    let name = format!("{}/s", workflow.name);
    plan.steps.push(StepName {
        workflow: next_index(plan),
        name,
        tags: Default::default(),
        is_preparation: false,
    });
    plan.workflows.push(workflow);
}

fn next_index(plan: &Plan) -> WorkflowIndex {
    WorkflowIndex(u16::try_from(plan.workflows.len()).unwrap_or(u16::MAX))
}

/// Lets some plans do without a datacenter, or weight their datacenters.
pub(crate) fn draw_datacenter_options(random: &mut SplitMix, plan: &mut Plan, dc_count: usize) {
    if dc_count < 2 {
        return;
    }

    if random.chance(0.3) {
        let deadline = Duration::from_secs(between(random, 5, 60));
        plan.run.best_effort = Some(BestEffort { min_datacenters: 1, deadline });
    }
    if plan.run.datacenters == Datacenters::All && random.chance(0.2) {
        let shares = (0..dc_count).map(|index| (datacenter_name(index), between_u32(random, 1, 3)));
        plan.run.split = Split::Shares(shares.collect());
    }
}
