//! Finds the workflows that run once, and that a part has left undone.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::{EndStatus, FailureCause, PartIndex, WorkflowIndex};
use hyperscale_plan::{Load, Workflow};
use hyperscale_wire::{
    InheritedProgress, PartReport, StopMode, StopReason, WorkflowReport, WorkflowState,
};

use crate::owner::OwnedJob;
use crate::state::{Cleanup, Job, PartEnd, Target};
use crate::workflow_results::combine_ends;

/// The facts about one part. A part that is still open is treated as if it were given up now.
pub(super) struct Leftover<'a> {
    pub(super) job: &'a Job,
    pub(super) owned: &'a OwnedJob,
    pub(super) part: PartIndex,
    /// Set if the part's workflows wait for their dependencies in all datacenters.
    pub(super) is_shared: bool,
    /// Set if the part's datacenter has no workers that can run the plan.
    pub(super) lacks_workers: bool,
    /// The job time.
    pub(super) elapsed: Duration,
}

impl Leftover<'_> {
    /// The work for a cleanup part, among the workflows that `may_move`; `None` if there is none.
    pub(super) fn cleanup(&self, may_move: impl Fn(WorkflowIndex) -> bool) -> Option<Cleanup> {
        let plan = self.owned.plan();
        let mut undone = BTreeSet::new();
        for position in plan.start_order()? {
            let index = WorkflowIndex(u16::try_from(position).ok()?);
            let workflow = plan.workflow(index)?;
            if self.is_undone(index, workflow)
                && self.is_still_wanted(index, workflow, &undone)
                && may_move(index)
            {
                undone.insert(index);
            }
        }
        if undone.is_empty() {
            return None;
        }

        let workflows = self.workflow_indexes().map(|index| {
            if undone.contains(&index) { InheritedProgress::Waiting } else { self.end_of(index) }
        });
        Some(Cleanup {
            from: self.part,
            workflows: workflows.collect(),
            possibly_repeated: undone
                .iter()
                .copied()
                .filter(|index| self.may_have_run(*index))
                .collect(),
        })
    }

    /// Whether a final report, which has the last published values, went only to an earlier owner.
    pub(super) fn awaits_final_reports(&self) -> bool {
        self.related_parts().into_iter().any(|part| {
            let is_final = self.report(part).is_some_and(|report| {
                report.workflows.iter().all(|workflow| workflow.ended.is_some())
            });
            !is_final && self.job.part_end(part).is_some_and(PartEnd::has_reported)
        })
    }

    /// Whether any workflow is known to have started, so that there may be something to clean up.
    pub(super) fn has_begun(&self) -> bool {
        let reports = self.related_parts().into_iter().filter_map(|part| self.report(part));
        reports.flat_map(|report| &report.workflows).any(|workflow| workflow.started.is_some())
    }

    /// Whether the part had to run a workflow once, and a failure of the cluster has prevented it.
    fn is_undone(&self, index: WorkflowIndex, workflow: &Workflow) -> bool {
        let is_own = matches!(workflow.load, Load::Once { .. })
            && self.inherited_end(index).is_none()
            && self
                .job
                .target(self.part)
                .is_some_and(|target| workflow.load.cores_max(&target.slice) > 0);
        if !is_own {
            return false;
        }

        let Some(WorkflowReport { state: WorkflowState::Ended(status), started, .. }) =
            self.reported(self.part, index)
        else {
            return self.is_lost();
        };
        if matches!(status, EndStatus::Completed | EndStatus::Skipped { .. }) {
            return false;
        }
        if workflow.is_cleanup() && StopReason::is_unsupervised_end(status) {
            // No client asked for this stop, so even cleanup that it has interrupted runs again.
            return true;
        }
        if self.is_lost() {
            // A datacenter that returns after it was given up has to stop at once, as timed out.
            return started.is_none() || *status == EndStatus::TimedOut;
        }

        // A stop leaves limited time for cleanup. The part may have spent it waiting for another
        // datacenter or for a worker, or its leader may have stopped it without the gates.
        let was_stopped_by_leader =
            matches!(status, EndStatus::Failed { cause: FailureCause::Test { abort: None, .. } });
        let was_held_up = self.is_shared || self.lacks_workers || was_stopped_by_leader;
        workflow.is_cleanup() && started.is_none() && was_held_up && self.has_begun()
    }

    /// Whether a workflow should still run. `undone` has its dependencies that will run first.
    fn is_still_wanted(
        &self,
        index: WorkflowIndex,
        workflow: &Workflow,
        undone: &BTreeSet<WorkflowIndex>,
    ) -> bool {
        let is_cancelled = self.job.stopped_workflows.iter().any(|(stopped, _)| *stopped == index)
            || self.job.stop().is_some_and(|(_, mode)| mode >= StopMode::Now);
        if is_cancelled {
            return false;
        }
        if workflow.is_cleanup() {
            return true;
        }

        let has_aborted = self.workflow_indexes().any(|other| {
            matches!(
                self.status_of(other),
                Some(EndStatus::Failed { cause: FailureCause::Test { .. } })
            )
        });
        let has_dependencies = workflow.after.workflows.iter().all(|needed| {
            undone.contains(needed) || self.status_of(*needed) == Some(EndStatus::Completed)
        });
        // It is too late to prepare a load, because all load has ended or was skipped.
        let plan = self.owned.plan();
        let prepares_load = self.workflow_indexes().zip(&plan.workflows).any(|(other, planned)| {
            !matches!(planned.load, Load::Once { .. })
                && plan.dependencies_of(other).contains(&index)
        });
        has_dependencies && !prepares_load && !has_aborted && !self.job.is_stopping()
    }

    /// Whether the part may have run a workflow without reporting its end, or may still run it.
    fn may_have_run(&self, index: WorkflowIndex) -> bool {
        if let Some(WorkflowReport { state: WorkflowState::Ended(_), started, .. }) =
            self.reported(self.part, index)
        {
            return started.is_some();
        }

        // A shared part waits for the owner's word that a dependency has ended everywhere, which it
        // gets only after its own report. An earlier owner may have had a newer report, though.
        let progress = self.owned.parts.get(usize::from(self.part.0));
        let dependencies =
            self.owned.plan().workflow(index).map(|planned| &planned.after.workflows);
        let is_blocked = self.is_shared
            && progress.is_some_and(|progress| progress.has_direct_report)
            && dependencies.into_iter().flatten().any(|needed| {
                self.reported(self.part, *needed).is_some_and(|reported| reported.ended.is_none())
            });
        !is_blocked
    }

    fn status_of(&self, index: WorkflowIndex) -> Option<EndStatus> {
        let InheritedProgress::Ended { status, .. } = self.end_of(index) else { return None };
        Some(status)
    }

    /// The end of a workflow as its dependents see it. If that was never reported, the workflow
    /// counts as timed out, with the values that other datacenters have published.
    fn end_of(&self, index: WorkflowIndex) -> InheritedProgress {
        let parts = self.related_parts();
        let inherited = self.inherited_end(index);
        if let Some(end) = inherited
            && (!self.is_shared || self.report(self.part).is_none())
        {
            return end.clone();
        }

        let unreported = PartEnd::new(EndStatus::TimedOut);
        let ends: Vec<_> =
            parts.iter().map(|part| (self.report(*part), Some(&unreported))).collect();
        let result = combine_ends(self.owned.plan(), index, &ends);

        let reported = || parts.iter().filter_map(|part| self.reported(*part, index));
        let ended = reported().map(|workflow| workflow.ended.unwrap_or(self.elapsed)).max();
        InheritedProgress::Ended {
            started: reported().filter_map(|workflow| workflow.started).min(),
            status: result.as_ref().map_or(EndStatus::TimedOut, |result| result.status.clone()),
            at: ended.unwrap_or_default().min(self.elapsed),
            published: result.map(|result| result.published).unwrap_or_default(),
        }
    }

    /// The end of a workflow, if that was before the part took over from another one.
    fn inherited_end(&self, index: WorkflowIndex) -> Option<&InheritedProgress> {
        let inherited = self.job.target(self.part).and_then(Target::inherited_workflows)?;
        let progress = inherited.get(usize::from(index.0))?;
        matches!(progress, InheritedProgress::Ended { .. }).then_some(progress)
    }

    fn is_lost(&self) -> bool {
        self.job.part_end(self.part).is_none_or(|end| end.is_missing)
    }

    /// The parts whose workflows this part's workflows wait for, including itself.
    fn related_parts(&self) -> Vec<PartIndex> {
        if self.is_shared { self.job.latest_parts().collect() } else { vec![self.part] }
    }

    fn workflow_indexes(&self) -> impl Iterator<Item = WorkflowIndex> {
        (0..).map(WorkflowIndex).take(self.owned.plan().workflows.len())
    }

    fn report(&self, part: PartIndex) -> Option<&PartReport> {
        self.owned.report(usize::from(part.0))
    }

    fn reported(&self, part: PartIndex, index: WorkflowIndex) -> Option<&WorkflowReport> {
        self.report(part)?.workflows.get(usize::from(index.0))
    }
}
