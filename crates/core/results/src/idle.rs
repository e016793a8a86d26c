//! Times in which a job, or one of its datacenters, did not send the load that was due.

use std::fmt;
use std::time::Duration;

use hyperscale_metrics::{Stats, StepIndex};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{Idle, IdleCause, IterationEstimate, Load, Plan, TestClock};
use serde::{Deserialize, Serialize};

use crate::account::percent;
use crate::format::duration;
use crate::number::millis;

/// A range of job time in which the test's clock was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct IdleView {
    /// Start, in job time.
    pub from_ms: u64,
    /// End, in job time; the current time if the clock is still stopped.
    pub to_ms: u64,
    /// The reason why the clock was stopped.
    pub cause: IdleCause,
}

impl IdleView {
    /// All idle ranges of a clock.
    #[must_use]
    pub fn all(clock: &TestClock) -> Vec<Self> {
        let view = |idle: &Idle| Self {
            from_ms: millis(idle.from),
            to_ms: millis(idle.to),
            cause: idle.cause,
        };
        clock.idle().iter().map(view).collect()
    }

    /// Rebuilds the clock from the result of [`Self::all`].
    pub fn clock(views: &[Self]) -> TestClock {
        let time = Duration::from_millis;
        views
            .iter()
            .map(|view| Idle { from: time(view.from_ms), to: time(view.to_ms), cause: view.cause })
            .collect()
    }
}

/// A workflow whose datacenters sent their shares at different times, which lowered the concurrent
/// load on the target.
#[derive(Debug, Clone, PartialEq)]
pub struct DatacenterSkew {
    /// Name of the workflow.
    pub workflow: String,
    /// The datacenter that was furthest behind.
    pub datacenter: String,
    /// The delay of that datacenter.
    pub by: Duration,
    /// Share of the workflow's time in which not all datacenters sent load, from 0 to 1.
    pub share: f64,
}

impl fmt::Display for DatacenterSkew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { workflow, datacenter, by, share } = self;
        let share = percent(*share, 1.0);
        let by = duration(*by);
        write!(
            f,
            "{share} of {workflow} did not run in all datacenters at the same time: {datacenter} was {by} late"
        )
    }
}

/// Workflows that have request steps and finished iterations, but sent no request. Workflows that
/// run once are exempt: they set up or clean up, and a condition may rightly skip all their
/// requests.
pub fn workflows_without_requests<H>(
    plan: &Plan,
    stats: &Stats<H>,
) -> impl Iterator<Item = WorkflowIndex> {
    let has_sent = |workflow: WorkflowIndex| {
        let workflow_of = |step: &StepIndex| plan.steps.get(step.get()).map(|step| step.workflow);
        stats.steps.iter().any(|(step, _)| workflow_of(step) == Some(workflow))
    };

    let has_idle_iterations = stats.iterations_idle > 0;
    let expected_to_send = plan.workflows.iter().zip(0..).filter(move |(workflow, _)| {
        has_idle_iterations
            && !matches!(workflow.load, Load::Once { .. })
            && IterationEstimate::of(&workflow.steps)
                .by_step
                .values()
                .any(|requests| *requests > 0.0)
    });
    expected_to_send.map(|(_, index)| WorkflowIndex(index)).filter(move |&index| !has_sent(index))
}
