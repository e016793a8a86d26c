//! Combines the committed state of a workflow with its plan, to tell whether it may start or must
//! stop.

use std::time::Duration;

use hyperscale_model::{
    Abort, AttemptId, AttemptNumber, EndStatus, PartId, ShardIndex, WorkflowIndex,
};
use hyperscale_plan::{Action, Plan, ScriptPart, ScriptStep, TestClock};
use hyperscale_wire::{StopMode, StopReason};

use crate::placement::has_work;
use crate::state::{Part, Workflow, shard_id};

/// The committed state of a workflow, with its plan and its part.
#[derive(Clone, Copy)]
pub(super) struct WorkflowView<'a> {
    pub(super) part_id: PartId,
    pub(super) part: &'a Part,
    pub(super) plan: &'a Plan,
    pub(super) index: WorkflowIndex,
    pub(super) workflow: &'a Workflow,
    pub(super) planned: &'a hyperscale_plan::Workflow,
    /// The job time at which the workflow is viewed.
    pub(super) elapsed: Duration,
}

/// A stop that applies to a workflow.
pub(super) struct Stop {
    /// The final status, if the stop ends the workflow early.
    pub(super) status: EndStatus,
    pub(super) mode: StopMode,
}

impl<'a> WorkflowView<'a> {
    /// The views of all workflows of a part, in the order of the plan.
    pub(super) fn all(
        part_id: PartId,
        part: &'a Part,
        plan: &'a Plan,
        elapsed: Duration,
    ) -> impl Iterator<Item = Self> {
        let workflows = part.indexed_workflows().zip(&plan.workflows);
        workflows.map(move |((index, workflow), planned)| Self {
            part_id,
            part,
            plan,
            index,
            workflow,
            planned,
            elapsed,
        })
    }

    pub(super) const fn attempt_id(&self, shard: ShardIndex, number: AttemptNumber) -> AttemptId {
        AttemptId { shard: shard_id(self.part_id, self.index, shard), number }
    }

    /// The stop of the workflow or of its part. If both apply, the workflow's own cancellation
    /// gives the status, and the stricter mode wins.
    pub(super) fn stop(&self) -> Option<Stop> {
        let part_stop = self.stop_of_part();
        let Some(client) = &self.workflow.stopped_by else { return part_stop };

        let own_mode = if self.has_reached(self.workflow.ends_by) {
            StopMode::Kill
        } else {
            StopMode::Graceful
        };
        let mode = part_stop.map_or(own_mode, |stop| stop.mode.max(own_mode));
        Some(Stop { status: EndStatus::Cancelled { by: client.clone() }, mode })
    }

    fn has_reached(&self, time: Option<Duration>) -> bool {
        time.is_some_and(|time| self.elapsed >= time)
    }

    /// The part's stop, as it applies to this workflow.
    fn stop_of_part(&self) -> Option<Stop> {
        let (reason, requested_mode) = self.part.stop.as_ref()?;
        if self.has_reached(self.part.ends_by) {
            return Some(Stop { status: reason.end_status(), mode: StopMode::Kill });
        }

        // Cleanup workflows (`after: { any: … }`) still run during a graceful stop.
        if self.planned.is_cleanup() && *requested_mode < StopMode::Now && self.may_need_cleanup() {
            return None;
        }

        let mut mode = *requested_mode;
        if self.is_interrupted_by(reason) {
            mode = mode.max(StopMode::Now);
        }
        Some(Stop { status: reason.end_status(), mode })
    }

    /// False if nothing can have reached the target, as when the job has never left the queue.
    fn may_need_cleanup(&self) -> bool {
        if self.part.started.is_none() {
            return false;
        }

        // The start of a placed workflow may be proposed, but not committed yet.
        let may_have_begun = self.part.workflows.iter().any(|workflow| {
            workflow.started.is_some() || (workflow.is_placed() && workflow.ended.is_none())
        });
        if may_have_begun || self.part.is_successor {
            return true;
        }

        // Other datacenters may have begun their shares, unless they wait for this part's setup.
        let has_setup = self
            .plan
            .workflows
            .iter()
            .any(|planned| planned.is_setup() && has_work(planned, &self.part.slice));
        self.part.is_shared && !has_setup
    }

    /// As in k6, these stops interrupt `setup()` and the scenarios of a script, and `teardown()`
    /// runs at once.
    fn is_interrupted_by(&self, reason: &StopReason) -> bool {
        let Some(call) = self.script_call() else { return false };
        matches!(call.part, ScriptPart::Setup | ScriptPart::Iteration)
            && match reason {
                StopReason::Threshold { .. } => true,
                StopReason::Test { abort, .. } => *abort == Some(Abort::Script),
                StopReason::Cancelled { .. } => call.is_interrupted_on_cancel,
                StopReason::TimedOut | StopReason::Returned | StopReason::Finished => false,
            }
    }

    /// Whether its dependencies have ended and its start delay has passed.
    pub(super) fn is_ready(&self, clock: &TestClock) -> bool {
        clock.due_in(self.index, self.elapsed) == Some(Duration::ZERO)
    }

    /// Whether its VUs run init code, which can take long, and blocks their cores meanwhile. They do
    /// that before the load begins, even if the workflow starts later.
    pub(super) fn prepares_ahead(&self) -> bool {
        self.script_call().is_some_and(|call| call.part == ScriptPart::Iteration)
    }

    fn script_call(&self) -> Option<&ScriptStep> {
        let Action::Script(call) = &self.planned.steps.first()?.action else { return None };
        Some(call)
    }

    /// Whether it is time to prepare the workflow.
    pub(super) fn needs_workers(&self, clock: &TestClock) -> bool {
        let delay = clock.due_in(self.index, self.elapsed);
        delay.is_some_and(|delay| delay.is_zero() || self.prepares_ahead())
    }

    /// Whether the workflow could be placed now.
    pub(super) fn awaits_cores(&self, clock: &TestClock) -> bool {
        let is_waiting = !self.workflow.is_placed() && self.workflow.ended.is_none();
        is_waiting && self.stop().is_none() && self.needs_workers(clock)
    }

    /// Whether the load's duration has passed.
    pub(super) fn is_over(&self) -> bool {
        self.workflow.started.is_some_and(|started| {
            self.part.pauses.load_time(started, self.elapsed) >= self.planned.load.duration()
        })
    }
}
