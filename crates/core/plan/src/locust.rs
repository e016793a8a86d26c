//! Recognizes plans that run a locustfile.

use crate::ir::{Action, LocustStep, Plan, Workflow};

impl Workflow {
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
    /// Whether it was compiled from a locustfile.
    #[must_use]
    pub fn is_locustfile(&self) -> bool {
        self.workflows.iter().any(|workflow| workflow.locust().is_some())
    }
}
