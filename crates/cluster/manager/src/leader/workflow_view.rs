//! Combines the committed state of a workflow with its plan, to tell whether it may start or must
//! stop.

use std::time::Duration;

use hyperscale_model::{Abort, EndStatus, PartId, WorkflowIndex};
use hyperscale_plan::{Action, ScriptPart, TestClock};
use hyperscale_wire::{StopMode, StopReason};

use crate::state::{Part, Workflow};

/// The committed state of a workflow, with its plan and its part.
#[derive(Clone, Copy)]
pub(super) struct WorkflowView<'a> {
    pub(super) part_id: PartId,
    pub(super) part: &'a Part,
    pub(super) index: WorkflowIndex,
    pub(super) workflow: &'a Workflow,
    pub(super) planned: &'a hyperscale_plan::Workflow,
    pub(super) elapsed: Duration,
}

impl WorkflowView<'_> {
    /// The final status and stop mode, if a stop of the part or workflow applies. Cleanup workflows
    /// (`after: { any: … }`) end only on an immediate stop or at the stop deadline.
    pub(super) fn stop(&self) -> Option<(EndStatus, StopMode)> {
        let of_part = self.stop_of_part();
        let Some(by) = &self.workflow.stopped_by else { return of_part };
        let own = match self.has_reached(self.workflow.ends_by) {
            true => StopMode::Kill,
            false => StopMode::Graceful,
        };
        let mode = of_part.map_or(own, |(_, mode)| mode.max(own));
        Some((EndStatus::Cancelled { by: by.clone() }, mode))
    }

    fn has_reached(&self, time: Option<Duration>) -> bool {
        time.is_some_and(|time| self.elapsed >= time)
    }

    fn stop_of_part(&self) -> Option<(EndStatus, StopMode)> {
        let (reason, mode) = self.part.stop.as_ref()?;
        if self.has_reached(self.part.ends_by) {
            return Some((reason.end_status(), StopMode::Kill));
        }
        // A part that never started has nothing to clean up, and no job clock to do it by.
        let has_started = self.part.started.is_some();
        let runs_anyway =
            has_started && self.planned.after.any_end && !self.planned.after.is_nothing();
        let own = if self.is_interrupted_by(reason) { StopMode::Now.max(*mode) } else { *mode };
        (*mode >= StopMode::Now || !runs_anyway).then(|| (reason.end_status(), own))
    }

    /// As in k6, these stops interrupt `setup()` and the scenarios of a script, and `teardown()`
    /// runs at once.
    fn is_interrupted_by(&self, reason: &StopReason) -> bool {
        let Some(Action::Script(call)) = self.planned.steps.first().map(|it| &it.action) else {
            return false;
        };
        matches!(call.part, ScriptPart::Setup | ScriptPart::Iteration)
            && match reason {
                StopReason::Threshold { .. } => true,
                StopReason::Test { abort, .. } => *abort == Some(Abort::Script),
                StopReason::Cancelled { .. } => call.is_cut_on_cancel,
                StopReason::TimedOut | StopReason::Returned => false,
            }
    }

    /// Whether its dependencies have ended and its start delay has passed.
    pub(super) fn is_ready(&self, clock: &TestClock) -> bool {
        clock.due_in(self.index, self.elapsed) == Some(Duration::ZERO)
    }

    /// Whether the load's duration has passed.
    pub(super) fn is_over(&self) -> bool {
        self.workflow.started.is_some_and(|started| {
            self.part.pauses.load_time(started, self.elapsed) >= self.planned.load.duration()
        })
    }
}
