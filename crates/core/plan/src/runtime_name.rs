//! Names the runtime that executes a workflow.

use crate::ir::{Action, LocustStep, Plan, ScriptPart, Workflow};

/// A runtime of the engine. Use it to choose what runs a workflow; all other differences between
/// test languages are [`Policies`](crate::Policies).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RuntimeName {
    /// Interprets the steps of YAML tests.
    Yaml,
    /// Runs the scenarios, `setup()`, and `teardown()` of k6 scripts.
    K6,
    /// Runs the user classes of locustfiles.
    Locust,
}

impl Workflow {
    /// Returns the runtime that can execute the steps of this workflow.
    #[must_use]
    pub fn runtime(&self) -> RuntimeName {
        match self.steps.first().map(|step| &step.action) {
            Some(Action::Script(call)) if call.part != ScriptPart::Step => RuntimeName::K6,
            Some(Action::Locust(_)) => RuntimeName::Locust,
            _ => RuntimeName::Yaml,
        }
    }

    /// The user class, if the workflow was compiled from a locustfile.
    #[must_use]
    pub fn locust(&self) -> Option<&LocustStep> {
        match &self.steps.first()?.action {
            Action::Locust(step) => Some(step),
            _ => None,
        }
    }
}

impl Plan {
    /// Returns whether any workflow needs this runtime.
    #[must_use]
    pub fn uses_runtime(&self, name: RuntimeName) -> bool {
        self.workflows.iter().any(|workflow| workflow.runtime() == name)
    }
}
