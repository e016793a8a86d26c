//! The metrics that a plan records of iterations, groups and loops.

use std::collections::BTreeSet;

use crate::ir::{Action, FlowMetric, OnMax, Plan, Step, Workflow};
use crate::walk;

impl Step {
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

    /// The names of its groups, each with those of the groups around it.
    #[must_use]
    pub fn groups(&self) -> BTreeSet<&str> {
        let mut names = BTreeSet::new();
        for workflow in &self.workflows {
            walk::steps(workflow, &mut |step| {
                names.extend(
                    step.name.as_deref().filter(|_| matches!(step.action, Action::Group(_))),
                );
            });
        }
        names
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
