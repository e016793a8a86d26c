//! Names and indices of steps and checks.

use hyperscale_model::WorkflowIndex;
use serde::{Deserialize, Serialize};

use crate::Tags;

macro_rules! index {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub u16);

        impl $name {
            /// The index as a position in a slice.
            #[must_use]
            pub const fn get(self) -> usize {
                self.0 as usize
            }
        }
    };
}

index! {
    /// Index of a step in its plan.
    StepIndex
}
index! {
    /// Index of a check in its plan.
    CheckIndex
}

/// A named step, the unit of statistics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepName {
    /// The workflow that the step belongs to.
    pub workflow: WorkflowIndex,
    /// `workflow/step`, with the names of groups in between; unique in the plan.
    pub name: String,
    /// Tags of its requests.
    #[serde(default, skip_serializing_if = "Tags::is_empty")]
    pub tags: Tags,
}

impl StepName {
    /// The name of its workflow.
    #[must_use]
    pub fn workflow_name(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }
}

/// A named check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckName {
    /// The step that it belongs to.
    pub step: StepIndex,
    /// Name; the text of the condition by default.
    pub name: String,
}

/// The names of everything that a plan measures.
#[derive(Debug, Clone, Copy)]
pub struct Names<'a> {
    /// Steps, by index.
    pub steps: &'a [StepName],
    /// Checks, by index.
    pub checks: &'a [CheckName],
}

impl Names<'_> {
    /// The display name of a step, or `workflow/part` for one of its parts.
    #[must_use]
    pub fn step_or_part(&self, step: StepIndex, part: Option<&str>) -> String {
        match (self.steps.get(step.get()), part) {
            (Some(step), Some(part)) => format!("{}/{part}", step.workflow_name()),
            (Some(step), None) => step.name.clone(),
            (None, _) => step.0.to_string(),
        }
    }
}

/// The series name for a script's metric: its own name, with `{}` appended if a built-in metric has
/// the same name. A submetric `NAME{tag:value}` is also a separate series, for its thresholds.
#[must_use]
pub fn series_of_script(metric: &str) -> String {
    match crate::BuiltIn::named(metric) {
        Some(_) => format!("{metric}{{}}"),
        None => metric.to_owned(),
    }
}
