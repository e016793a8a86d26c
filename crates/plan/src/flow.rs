//! The metrics that a plan records of iterations, groups and loops.

use crate::ir::{Action, FlowMetric, OnMax, Plan, Step, StepName, Workflow};
use crate::walk;

/// The `reason` in `iteration_failures` of iterations that end because a step's request has failed.
#[must_use]
pub fn failed_step_reason(step: &StepName) -> String {
    format!("step `{}` failed", step.name)
}

impl Step {
    /// The value of a metric's own tag in the series that this step records; `None` if it records none.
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
            Action::Assert(_) | Action::Fail(_) | Action::While { on_max: OnMax::Fail, .. }
        )
    }
}

impl Plan {
    /// Whether it has `assert`, `fail` or `on_max: fail`.
    #[must_use]
    pub fn can_fail_iterations(&self) -> bool {
        let mut can = false;
        for workflow in &self.workflows {
            walk::steps(workflow, &mut |step| can |= step.fails_iterations());
        }
        can
    }

    /// Whether the series of that name are those of this metric, and not of a script or a custom metric.
    #[must_use]
    pub fn records(&self, metric: FlowMetric) -> bool {
        if self.is_script() || self.metrics.iter().any(|own| own.name == metric.name()) {
            return false;
        }
        let is_judged = self.thresholds.iter().any(|threshold| threshold.metric == metric.name());
        let is_one_request = |workflow: &Workflow| {
            matches!(workflow.steps[..], [Step { action: Action::Request(_), .. }])
        };
        match metric {
            // It would repeat `service_time`, at a cost for the fastest of tests.
            FlowMetric::IterationDuration => {
                is_judged || !self.workflows.iter().all(is_one_request)
            }
            FlowMetric::FailedIterations => is_judged || self.can_fail_iterations(),
            FlowMetric::GroupDuration | FlowMetric::IterationFailures | FlowMetric::LoopsAtMax => {
                true
            }
        }
    }
}
