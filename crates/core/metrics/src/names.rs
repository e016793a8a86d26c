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
    /// Set if its requests only prepare the load or clean up after it. They are left out of the
    /// totals, and of thresholds that do not name them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_preparation: bool,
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
    /// Whether a step is not part of the load.
    #[must_use]
    pub fn is_preparation(&self, step: StepIndex) -> bool {
        self.steps.get(step.get()).is_some_and(|step| step.is_preparation)
    }

    /// Whether any step is not part of the load.
    #[must_use]
    pub fn has_preparation(&self) -> bool {
        self.steps.iter().any(|step| step.is_preparation)
    }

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

/// The submetric that has the values of only the successful requests in a script's metric. Returns
/// `None` if the metric selects by the response already.
#[must_use]
pub fn successes_of_script_metric(metric: &str) -> Option<String> {
    let (name, tags) = metric.split_once('{').unwrap_or((metric, ""));
    let tags = tags.trim_end_matches('}').trim_end_matches([' ', ',']);
    let selects_responses = tags
        .split(',')
        .filter_map(|tag| tag.split_once(':'))
        .any(|(tag, _)| matches!(tag.trim(), "expected_response" | "status"));
    if selects_responses {
        return None;
    }

    let separator = if tags.is_empty() { "" } else { "," };
    Some(format!("{name}{{{tags}{separator}expected_response:true}}"))
}
