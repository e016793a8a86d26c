//! Cleanup parts in the replicated state.
//!
//! A workflow that runs once, such as the teardown, belongs to a single part. If that part ends
//! without running it, a *cleanup part* takes it over. A cleanup part has no share of the load, and
//! is added only after all other parts have ended.

use hyperscale_model::{BlobHash, DatacenterId, PartIndex, WallTime, WorkflowIndex};
use hyperscale_plan::Attachment;
use hyperscale_wire::InheritedProgress;
use serde::{Deserialize, Serialize};

use super::{Job, Target};

/// The work of a cleanup part.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Cleanup {
    /// The part that has left the work undone.
    pub from: PartIndex,
    /// The state of each workflow of the plan. Those to run are waiting, and all others have ended.
    pub workflows: Vec<InheritedProgress>,
    /// The workflows to run that `from` may have run too, or may still run.
    pub possibly_repeated: Vec<WorkflowIndex>,
}

impl Cleanup {
    /// Whether the cleanup part runs this workflow.
    #[must_use]
    pub fn includes(&self, workflow: WorkflowIndex) -> bool {
        self.workflows.get(usize::from(workflow.0)) == Some(&InheritedProgress::Waiting)
    }

    /// The workflows that the cleanup part runs.
    pub(crate) fn own_workflows(&self) -> impl Iterator<Item = WorkflowIndex> {
        (0..).map(WorkflowIndex).take(self.workflows.len()).filter(|index| self.includes(*index))
    }
}

impl Target {
    /// The state of each workflow with which a part begins, if it takes over from another part.
    pub(crate) fn inherited_workflows(&self) -> Option<&[InheritedProgress]> {
        match &self.cleanup {
            Some(cleanup) => Some(&cleanup.workflows),
            None => self.continues.as_ref().map(|(_, workflows)| workflows.as_slice()),
        }
    }

    /// The blobs of the large values among those that the part has inherited.
    pub(crate) fn inherited_attachments(&self) -> impl Iterator<Item = BlobHash> {
        let workflows = self.inherited_workflows().into_iter().flatten();
        let values = workflows.filter_map(|workflow| match workflow {
            InheritedProgress::Ended { published, .. } => Some(published),
            InheritedProgress::Waiting | InheritedProgress::Running { .. } => None,
        });
        values.flat_map(Attachment::blobs_in)
    }
}

impl Job {
    /// The work of a part, if it is a cleanup part.
    #[must_use]
    pub fn cleanup(&self, part: PartIndex) -> Option<&Cleanup> {
        self.target(part)?.cleanup.as_ref()
    }

    /// The cleanup parts, which come after all other parts.
    pub fn cleanup_parts(&self) -> impl Iterator<Item = PartIndex> {
        (0..).map(PartIndex).take(self.parts.len()).filter(|part| self.cleanup(*part).is_some())
    }

    /// Whether the job has a cleanup part, which implies that its load is over.
    pub(crate) fn is_cleaning_up(&self) -> bool {
        self.cleanup_parts().next().is_some()
    }

    /// The work that a cleanup part has taken over from this part.
    pub(crate) fn cleanup_after(&self, part: PartIndex) -> Option<&Cleanup> {
        let mut cleanups = self.parts.iter().filter_map(|(target, _)| target.cleanup.as_ref());
        cleanups.find(|cleanup| cleanup.from == part)
    }

    /// Whether a part's share of a workflow is still its own. Each share has exactly one such part
    /// among a part and the cleanup parts that follow it.
    pub(crate) fn is_responsible(&self, part: PartIndex, workflow: WorkflowIndex) -> bool {
        self.cleanup(part).is_none_or(|cleanup| cleanup.includes(workflow))
            && self.cleanup_after(part).is_none_or(|cleanup| !cleanup.includes(workflow))
    }

    /// Adds a cleanup part; `None` if other parts are open, or if the work already has such a part.
    pub(super) fn add_cleanup_part(
        &mut self,
        to: &DatacenterId,
        cleanup: &Cleanup,
        at: WallTime,
    ) -> Option<()> {
        if self.has_open_parts() || self.cleanup_after(cleanup.from).is_some() {
            return None;
        }

        let previous = self.target(cleanup.from)?;
        let target = Target {
            datacenter: to.clone(),
            slice: previous.slice.clone(),
            rows: previous.rows.clone(),
            work_pools: Vec::new(),
            continues: None,
            cleanup: Some(cleanup.clone()),
        };
        self.parts.push((target, None));

        // The lost datacenter may have used up the waits for silent parts, so they begin again.
        self.waits_from = at;
        if self.stopped_at.is_some() {
            self.stopped_at = Some(at);
        }
        Some(())
    }
}
