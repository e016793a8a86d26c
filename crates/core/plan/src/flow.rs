//! The metrics that a plan records of iterations, groups and loops.

use crate::ir::{Action, FlowMetric, OnMax, Plan, Step, StepName};
use crate::walk;

/// Counts the iterations that failed because a step could not be evaluated. It has the tags
/// `workflow` and `reason`.
pub const EVALUATION_ERRORS: &str = "evaluation_errors";

/// Counts the exceptions that a script has not caught. It has the tags `workflow` and `error`.
pub const SCRIPT_ERRORS: &str = "script_errors";

/// Counts the values for `publish` with `collect`, including those beyond the limit. It has the tags
/// `workflow` and `list`.
pub const COLLECTED_VALUES: &str = "collected_values";

/// The `reason` in `iteration_failures` of iterations that end because a step's request has failed.
#[must_use]
pub fn failed_step_reason(step: &StepName) -> String {
    format!("step `{}` failed", step.name)
}

impl Step {
    /// The value of a metric's own tag in this step's series; `None` if the step records none.
    #[must_use]
    pub fn flow_tag(&self, metric: FlowMetric) -> Option<String> {
        let name_or = |kind: &'static str| self.name.as_deref().unwrap_or(kind);
        Some(match (metric, &self.action) {
            (FlowMetric::GroupDuration, Action::Group(_)) => self.name.clone()?,
            (FlowMetric::LoopsAtMax, Action::While { .. }) => name_or("while").to_owned(),
            (FlowMetric::IterationFailures, Action::Assert(_)) => name_or("assert").to_owned(),
            (FlowMetric::IterationFailures, Action::Fail(_)) => name_or("fail").to_owned(),
            (FlowMetric::IterationFailures, Action::While { max, on_max: OnMax::Fail, .. }) => {
                format!("`{}` reached its maximum of {max}", name_or("while"))
            }
            _ => return None,
        })
    }

    const fn fails_iterations(&self) -> bool {
        matches!(
            self.action,
            Action::Assert(_)
                | Action::Fail(_)
                | Action::Locust(_)
                | Action::While { on_max: OnMax::Fail, .. }
        )
    }
}

impl Plan {
    /// Whether it has `assert`, `fail` or `on_max: fail`, or tasks that can raise an exception.
    #[must_use]
    pub fn can_fail_iterations(&self) -> bool {
        let mut can_fail = false;
        for workflow in &self.workflows {
            walk::steps(workflow, &mut |step| can_fail |= step.fails_iterations());
        }
        can_fail
    }

    /// Whether each workflow consists of one request, and nothing else.
    #[must_use]
    pub fn has_only_single_requests(&self) -> bool {
        self.workflows
            .iter()
            .all(|workflow| matches!(workflow.steps[..], [Step { action: Action::Request(_), .. }]))
    }

    /// Whether the plan records this metric, and no script or custom metric uses its name.
    #[must_use]
    pub fn records(&self, metric: FlowMetric) -> bool {
        if self.policies.records_own_metrics
            || self.metrics.iter().any(|custom| custom.name == metric.name())
        {
            return false;
        }

        let has_threshold =
            self.thresholds.iter().any(|threshold| threshold.metric == metric.name());
        match metric {
            // For single requests it would repeat `service_time` and slow the fastest tests.
            FlowMetric::IterationDuration => has_threshold || !self.has_only_single_requests(),
            FlowMetric::FailedIterations => has_threshold || self.can_fail_iterations(),
            FlowMetric::GroupDuration | FlowMetric::IterationFailures | FlowMetric::LoopsAtMax => {
                true
            }
        }
    }
}
