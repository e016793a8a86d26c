//! What the nodes have reported about a job, and what the ledgers have committed.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{AttemptProgress, LoadCause, Shortfall, Shortfalls};
use hyperscale_model::{
    AttemptId, AttemptNumber, JobId, PartIndex, ShardId, ShardIndex, WorkflowIndex,
};
use hyperscale_plan::{Plan, Workflow};
use hyperscale_record::{Commands, LeftOut, PartRecord, RunKey, RunRecord, Statistics};
use hyperscale_wire::{InheritedProgress, WorkflowHistory};

/// The parts of a record that a [`Timeline`](super::Timeline) reads.
#[derive(Debug, Clone)]
pub(super) struct Facts<'a> {
    job: JobId,
    pub(super) plan: &'a Plan,
    /// The present job time.
    pub(super) now: Duration,
    pub(super) progress: JobProgress,
    pub(super) parts: &'a [PartRecord<'a>],
    pub(super) left_out: &'a [LeftOut],
    pub(super) commands: &'a Commands<'a>,
    pub(super) measured: &'a Statistics,
}

/// How far a job has got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobProgress {
    /// More facts will follow.
    Running,
    /// All parts have ended.
    Ended,
    /// The load goes on, but its facts end here, because the gate may be lost.
    CutShort,
}

impl<'a> Facts<'a> {
    pub(super) fn of(record: &'a RunRecord<'a>, progress: JobProgress) -> Self {
        Self {
            job: record.job,
            plan: &record.plan,
            now: record.now,
            progress,
            parts: &record.parts,
            left_out: &record.left_out,
            commands: &record.commands,
            measured: &record.statistics,
        }
    }

    pub(super) fn workflows(
        &self,
    ) -> impl Iterator<Item = (WorkflowIndex, &'a Workflow)> + use<'a> {
        (0..).map(WorkflowIndex).zip(&self.plan.workflows)
    }

    pub(super) fn part(&self, index: PartIndex) -> Option<&'a PartRecord<'a>> {
        self.parts.get(usize::from(index.0))
    }

    /// The part that has taken over from this one, with the progress of a workflow at that time.
    pub(super) fn successor(
        &self,
        (part, workflow): RunKey,
    ) -> Option<(&'a PartRecord<'a>, &'a InheritedProgress)> {
        self.parts.iter().find_map(|next| {
            let (predecessor, workflows) = next.continues.as_ref()?;
            let progress = workflows.get(usize::from(workflow.0))?;
            (*predecessor == part).then_some((next, progress))
        })
    }

    /// The cause of the load that a datacenter misses once it is given up.
    pub(super) fn lost_datacenter_cause(&self) -> LoadCause {
        self.plan.run.best_effort.map_or(LoadCause::DatacenterLost, |_| LoadCause::BestEffort)
    }

    /// The attempts that were closed before their shards were done, with the causes.
    pub(super) fn early_ends(&self) -> BTreeMap<AttemptId, LoadCause> {
        let histories = self.parts.iter().flat_map(|part| part.interrupted.iter());
        histories.flat_map(WorkflowHistory::early_ends).collect()
    }

    /// Stands for the time before the first attempt of a run, and sorts before all of its attempts.
    pub(super) const fn attempt_zero(&self, (part, workflow): RunKey) -> AttemptId {
        let shard = ShardId { job: self.job, part, workflow, shard: ShardIndex(0) };
        AttemptId { shard, number: AttemptNumber(0) }
    }

    /// The attempts of a run that have reported, by shard and number.
    pub(super) fn attempts_of(
        &self,
        run: RunKey,
    ) -> impl Iterator<Item = (AttemptId, &'a AttemptProgress)> + Clone + use<'a> {
        let attempts = self.measured.attempts.range(self.attempt_zero(run)..);
        attempts
            .take_while(move |(id, _)| (id.shard.part, id.shard.workflow) == run)
            .filter(|(_, progress)| progress.has_reported())
            .map(|(id, progress)| (*id, progress))
    }

    /// The end of the newest window of a run.
    pub(super) fn reported_until(&self, run: RunKey) -> Option<Duration> {
        self.attempts_of(run).map(|(_, progress)| progress.until).max()
    }
}

/// The periods of one run.
pub(super) fn periods_of(
    periods: &BTreeMap<RunKey, Shortfalls>,
    run: RunKey,
) -> impl Iterator<Item = Shortfall> {
    periods.get(&run).into_iter().flat_map(Shortfalls::iter)
}
