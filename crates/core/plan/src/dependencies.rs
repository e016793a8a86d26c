//! The dependency graph of a plan's workflows, and the durations that follow from it.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::WorkflowIndex;

use crate::ir::{Action, Plan, ScriptPart, Workflow};
use crate::load::Load;

impl Workflow {
    /// The name of the workflow that prepares a test.
    pub const SETUP: &str = "setup";
    /// The name of the workflow that cleans up after a test.
    pub const TEARDOWN: &str = "teardown";

    /// Whether it is the setup of the test, which runs once before the load.
    #[must_use]
    pub fn is_setup(&self) -> bool {
        self.after.is_nothing() && self.runs_once_as(Self::SETUP, ScriptPart::Setup)
    }

    /// Whether it is the teardown of the test, which runs once however the load has ended.
    #[must_use]
    pub fn is_teardown(&self) -> bool {
        self.after.any_end && self.runs_once_as(Self::TEARDOWN, ScriptPart::Teardown)
    }

    /// Whether it runs however its dependencies have ended, even during a graceful stop.
    #[must_use]
    pub fn is_cleanup(&self) -> bool {
        self.after.any_end && !self.after.is_nothing()
    }

    /// Whether it is the setup or the teardown of the test.
    #[must_use]
    pub fn is_lifecycle(&self) -> bool {
        self.is_setup() || self.is_teardown()
    }

    fn runs_once_as(&self, name: &str, part: ScriptPart) -> bool {
        // A script's function gets another name if a scenario has taken the usual one.
        let first = self.steps.first().map(|step| &step.action);
        let calls_part = matches!(first, Some(Action::Script(call)) if call.part == part);
        matches!(self.load, Load::Once { .. }) && (self.name == name || calls_part)
    }
}

impl Plan {
    /// Indices of the workflows in topological order; `None` if there is a cycle.
    #[must_use]
    pub fn start_order(&self) -> Option<Vec<usize>> {
        let mut order: Vec<usize> = Vec::with_capacity(self.workflows.len());
        let mut placed = vec![false; self.workflows.len()];

        while order.len() < self.workflows.len() {
            let placed_before = order.len();
            for (index, workflow) in self.workflows.iter().enumerate() {
                let is_ready = workflow
                    .after
                    .workflows
                    .iter()
                    .all(|needed| placed.get(usize::from(needed.0)).copied().unwrap_or(false));
                if !placed[index] && is_ready {
                    placed[index] = true;
                    order.push(index);
                }
            }

            // If a whole round places no workflow, the remaining ones wait for each other.
            if order.len() == placed_before {
                return None;
            }
        }
        Some(order)
    }

    /// All direct and indirect dependencies of a workflow, whose values it can read.
    #[must_use]
    pub fn dependencies_of(&self, workflow: WorkflowIndex) -> BTreeSet<WorkflowIndex> {
        let mut dependencies = BTreeSet::new();
        let mut unvisited = vec![workflow];

        while let Some(dependent) = unvisited.pop().and_then(|index| self.workflow(index)) {
            for &dependency in &dependent.after.workflows {
                if dependencies.insert(dependency) {
                    unvisited.push(dependency);
                }
            }
        }
        dependencies
    }

    /// The planned duration of the test, along its longest chain of workflows. Loads with a fixed
    /// number of iterations count with their `max_duration`.
    #[must_use]
    pub fn planned_duration(&self) -> Duration {
        let mut ends = vec![Duration::ZERO; self.workflows.len()];
        for index in self.start_order().unwrap_or_default() {
            let workflow = &self.workflows[index];
            ends[index] = planned_start(workflow, &ends) + workflow.load.duration();
        }
        ends.into_iter().max().unwrap_or_default().min(self.run.deadline)
    }

    /// The expected end of the time-based loads, given each workflow's start and end so far; `None`
    /// if only fixed numbers of iterations are left, whose duration is unknown. The deadline may
    /// end them earlier.
    #[must_use]
    pub fn expected_end(
        &self,
        times: impl Fn(usize) -> (Option<Duration>, Option<Duration>),
    ) -> Option<Duration> {
        let mut ends = vec![Duration::ZERO; self.workflows.len()];
        let mut has_timed_load = false;

        for index in self.start_order().unwrap_or_default() {
            let workflow = &self.workflows[index];
            let (started, ended) = times(index);
            let start = started.unwrap_or(planned_start(workflow, &ends));
            ends[index] = match (ended, workflow.load.iterations()) {
                (Some(ended), _) => ended,
                // The duration of a fixed number of iterations is unknown, and counts as zero.
                (None, Some(_)) => start,
                (None, None) => {
                    has_timed_load = true;
                    start + workflow.load.duration()
                }
            };
        }

        has_timed_load.then(|| ends.into_iter().max().unwrap_or_default())
    }
}

/// Returns when a workflow should start, given the ends of all workflows by index.
fn planned_start(workflow: &Workflow, ends: &[Duration]) -> Duration {
    let dependency_ends = workflow
        .after
        .workflows
        .iter()
        .filter_map(|dependency| ends.get(usize::from(dependency.0)));
    dependency_ends.max().copied().unwrap_or_default() + workflow.start_after
}
