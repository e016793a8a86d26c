//! Times in which a job, or one of its datacenters, did not send the load that was due.

use std::fmt;
use std::time::Duration;

use hyperscale_metrics::{Figures, StepIndex};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{Idle, IdleCause, Load, Pass, Plan, TestClock};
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
        let view =
            |it: &Idle| Self { from_ms: millis(it.from), to_ms: millis(it.to), cause: it.cause };
        clock.idle().iter().map(view).collect()
    }

    pub(crate) fn clock(all: &[Self]) -> TestClock {
        let time = Duration::from_millis;
        all.iter()
            .map(|it| Idle { from: time(it.from_ms), to: time(it.to_ms), cause: it.cause })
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
        let (share, by) = (percent(*share, 1.0), duration(*by));
        write!(
            f,
            "{share} of {workflow} did not run in all datacenters at once: {datacenter} was {by} late"
        )
    }
}

/// Workflows that have request steps and finished iterations, but sent no request. Workflows that
/// run once are exempt: they set up or clean up, and a condition may rightly skip all their
/// requests.
pub fn workflows_without_requests<H>(
    plan: &Plan,
    figures: &Figures<H>,
) -> impl Iterator<Item = WorkflowIndex> {
    let is_sent = |workflow: WorkflowIndex| {
        let of_it = |step: &StepIndex| plan.steps.get(step.get()).map(|step| step.workflow);
        figures.steps.iter().any(|(step, _)| of_it(step) == Some(workflow))
    };
    let has_idled = figures.iterations_idle > 0;
    let with_requests = plan.workflows.iter().zip(0..).filter(move |(workflow, _)| {
        has_idled
            && !matches!(workflow.load, Load::Once { .. })
            && Pass::of(&workflow.steps).by_step.values().any(|requests| *requests > 0.0)
    });
    with_requests.map(|(_, index)| WorkflowIndex(index)).filter(move |&index| !is_sent(index))
}
