//! Tells the metrics of the setup and the teardown from those of the load.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_metrics::{FlowMetric, Stats, StepIndex};
use hyperscale_model::{PartIndex, WorkflowIndex};
use hyperscale_plan::{Phase, Plan};

use super::facts::Facts;

/// The workflows that run before or after all load.
#[derive(Debug, Clone, Default)]
pub struct Lifecycle {
    workflows: BTreeSet<WorkflowIndex>,
    /// Their completed iterations in each part. Metrics count those only for the whole part.
    iterations: BTreeMap<(PartIndex, WorkflowIndex), u64>,
}

impl Lifecycle {
    /// The setups and teardowns of a plan, without their iterations.
    pub(crate) fn of_plan(plan: &Plan) -> Self {
        let phases = (0..).map(WorkflowIndex).zip(plan.phases());
        let outside = phases.filter(|(_, phase)| *phase != Phase::Load).map(|(index, _)| index);
        Self { workflows: outside.collect(), iterations: BTreeMap::new() }
    }

    pub(super) fn of(facts: &Facts<'_>) -> Self {
        let mut lifecycle = Self::of_plan(facts.plan);
        for part in facts.parts {
            for run in lifecycle.workflows.iter().map(|workflow| (part.index, *workflow)) {
                let iterations =
                    facts.attempts_of(run).map(|(_, progress)| progress.iterations).sum();
                lifecycle.iterations.insert(run, iterations);
            }
        }
        lifecycle
    }

    /// Whether the test has neither a setup nor a teardown.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.workflows.is_empty()
    }

    /// Whether a workflow is a setup or a teardown.
    #[must_use]
    pub fn includes(&self, workflow: WorkflowIndex) -> bool {
        self.workflows.contains(&workflow)
    }

    /// Removes their requests and custom metrics.
    pub fn remove_from<H>(&self, plan: &Plan, stats: &mut Stats<H>) {
        let is_of_load = |step: StepIndex| {
            plan.steps.get(step.get()).is_none_or(|step| !self.includes(step.workflow))
        };
        let workflows = self.workflows.iter().filter_map(|index| plan.workflow(*index));
        let names: Vec<&str> = workflows.map(|workflow| workflow.name.as_str()).collect();

        stats.steps.retain(|(step, _)| is_of_load(*step));
        stats.parts.retain(|(key, _)| is_of_load(key.step));
        stats
            .series
            .retain(|(key, _)| key.tags.get("workflow").is_none_or(|name| !names.contains(&name)));
    }

    /// Like [`Self::remove_from`], for the totals of one part, or of all parts. It also removes their
    /// iterations.
    pub fn remove_from_totals<H>(
        &self,
        plan: &Plan,
        part: Option<PartIndex>,
        stats: &mut Stats<H>,
    ) {
        self.remove_from(plan, stats);
        let own =
            self.iterations.iter().filter(|((index, _), _)| part.is_none_or(|part| part == *index));
        stats.iterations = stats.iterations.saturating_sub(own.map(|(_, count)| count).sum());
    }

    /// Removes the iterations of a test file's `setup` and `teardown` from the totals of all parts.
    pub fn remove_preparation<H>(&self, plan: &Plan, stats: &mut Stats<H>) {
        for ((_, index), iterations) in &self.iterations {
            let Some(workflow) = plan.workflow(*index).filter(|workflow| workflow.is_lifecycle())
            else {
                continue;
            };
            stats.iterations = stats.iterations.saturating_sub(*iterations);
            stats.series.retain(|(key, _)| {
                key.metric != FlowMetric::IterationDuration.name()
                    || key.tags.get("workflow") != Some(&workflow.name)
            });
        }
    }
}
