//! Divides the workflows of a test into its setup, its load, and its teardown.

use std::collections::BTreeSet;

use hyperscale_model::WorkflowIndex;

use crate::{Load, Plan, Workflow};

/// The part of a test to which a workflow belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// It runs once, and all load waits for it. Test time starts afterward.
    Setup,
    /// It sends load, or runs beside load.
    Load,
    /// It runs once, after all load.
    Teardown,
}

impl Plan {
    /// The phase of each workflow. The order of the workflows decides, so a `once` workflow that all
    /// others follow is a setup, whatever its name.
    #[must_use]
    pub fn phases(&self) -> Vec<Phase> {
        let runs_once = |workflow: &Workflow| matches!(workflow.load, Load::Once { .. });
        if !self.workflows.iter().any(runs_once) {
            return vec![Phase::Load; self.workflows.len()];
        }

        let workflows = || (0..).map(WorkflowIndex).zip(&self.workflows);
        let has_repeating_load = !self.workflows.iter().all(runs_once);
        let is_load = |workflow: &Workflow| {
            if has_repeating_load { !runs_once(workflow) } else { !workflow.is_lifecycle() }
        };
        let loads: BTreeSet<WorkflowIndex> =
            workflows().filter(|(_, workflow)| is_load(workflow)).map(|(index, _)| index).collect();

        // A `start_after` counts in test time, so it must not overlap a setup, which stops that time.
        let before_all_load = workflows()
            .filter(|(index, workflow)| loads.contains(index) || !workflow.start_after.is_zero())
            .map(|(index, _)| self.dependencies_of(index))
            .reduce(|common, others| &common & &others)
            .unwrap_or_default();

        let phase_of = |index: WorkflowIndex| {
            if loads.is_empty() || loads.contains(&index) {
                Phase::Load
            } else if before_all_load.contains(&index) {
                Phase::Setup
            } else if self.dependencies_of(index).is_superset(&loads) {
                Phase::Teardown
            } else {
                Phase::Load
            }
        };
        workflows().map(|(index, _)| phase_of(index)).collect()
    }
}
