//! What the nodes have reported about a job, and what the ledgers have committed.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{
    AttemptProgress, Histogram, LoadCause, LongWaits, Shortfall, Shortfalls, Stats, TimeSeries,
};
use hyperscale_model::{
    AttemptId, AttemptNumber, DeltaSeq, EndStatus, JobId, PartIndex, ShardId, ShardIndex,
    WorkflowIndex,
};
use hyperscale_plan::{Plan, ScaleLevel, Slice, VuRecord, WorkPoolShare, Workflow};
use hyperscale_wire::{
    InheritedProgress, PartReport, RowsUsed, WorkflowHistory, WorkflowReport, WorkflowState,
};

/// All inputs of a [`Timeline`](super::Timeline).
#[derive(Debug, Clone)]
pub struct Facts<'a> {
    /// ID of the job.
    pub job: JobId,
    /// The plan that it runs.
    pub plan: &'a Plan,
    /// The present job time.
    pub now: Duration,
    /// Whether more facts will follow.
    pub progress: JobProgress,
    /// All parts, by their index.
    pub parts: Vec<PartFacts<'a>>,
    /// The datacenters that the test asked for, but that could not run it.
    pub left_out: Vec<&'a str>,
    /// The changes of the load that the gates have committed.
    pub commands: Commands<'a>,
    /// What the attempts have reported.
    pub measured: Measurements<'a>,
}

/// How far a job has got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobProgress {
    /// More facts will follow.
    Running,
    /// All parts have ended.
    Ended,
    /// The load goes on, but its facts end here, because the gate may be lost.
    CutShort,
}

/// One datacenter's share of a job.
#[derive(Debug, Clone)]
pub struct PartFacts<'a> {
    /// Its index in the job.
    pub index: PartIndex,
    /// Name of its datacenter.
    pub datacenter: &'a str,
    /// Its share of each workflow's load.
    pub slice: &'a Slice,
    /// Its purpose.
    pub role: PartRole,
    /// The workflows that another part answers for, because of a cleanup.
    pub disowned: Vec<WorkflowIndex>,
    /// Its first share of each work pool.
    pub work_pools: &'a [WorkPoolShare],
    /// The part that it has taken over from, with the progress of each workflow there.
    pub continues: Option<(PartIndex, &'a [InheritedProgress])>,
    /// Its leader's latest report, unless another part has taken over.
    pub report: Option<&'a PartReport>,
    /// Its interrupted workflows.
    pub interrupted: &'a [WorkflowHistory],
    /// The job time up to which it has confirmed the director's commands.
    pub directed_until: Option<Duration>,
    /// Set once it has ended.
    pub outcome: Option<PartOutcome<'a>>,
}

/// The purpose of a part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartRole {
    /// It has a share of the load.
    Load,
    /// Its share went to another datacenter before it started.
    Moved,
    /// It only runs the cleanup that another part has left undone.
    Cleanup,
}

/// The committed end of a part.
#[derive(Debug, Clone, Copy)]
pub struct PartOutcome<'a> {
    /// Its final status.
    pub status: &'a EndStatus,
    /// Set if it was given up without a report of its end.
    pub is_missing: bool,
    /// Each attempt with the last delta that counts.
    pub last_deltas: &'a [(AttemptId, DeltaSeq)],
    /// Its use of unique rows.
    pub rows: &'a [RowsUsed],
}

/// The commands that have changed the amount of load. Each datacenter reports its own pauses.
#[derive(Debug, Clone, Default)]
pub struct Commands<'a> {
    /// In order. A job cannot be scaled once a director has set its VUs.
    pub scalings: Vec<Scaling>,
    /// Set once a director has sent a command.
    pub direction: Option<Direction<'a>>,
}

/// A user's request to scale a workflow.
#[derive(Debug, Clone, Copy)]
pub struct Scaling {
    /// The steering version with which a datacenter confirms it.
    pub version: u64,
    /// The job time of the request.
    pub at: Duration,
    /// The workflow to scale.
    pub workflow: WorkflowIndex,
    /// Its new level.
    pub level: ScaleLevel,
}

/// The commands of a job's director.
#[derive(Debug, Clone, Copy)]
pub struct Direction<'a> {
    /// The VUs of each workflow; empty if no command has set any.
    pub records: &'a [VuRecord],
    /// The job time of the last command.
    pub last_command: Duration,
    /// Set if that command has ended the job.
    pub is_finished: bool,
}

/// Identifies the run of one workflow in one datacenter.
pub(super) type RunKey = (PartIndex, WorkflowIndex);

/// What the attempts of a job have reported.
#[derive(Debug, Clone, Copy)]
pub struct Measurements<'a> {
    /// The progress of each attempt.
    pub attempts: &'a BTreeMap<AttemptId, AttemptProgress>,
    /// Job times at which attempts were still sending load, by notices that came without metrics.
    pub last_active: &'a BTreeMap<AttemptId, Duration>,
    /// The periods in which attempts have missed load.
    pub shortfalls: &'a BTreeMap<RunKey, Shortfalls>,
    /// The periods in which VUs with a fixed number of iterations stood still.
    pub standstills: &'a BTreeMap<RunKey, Shortfalls>,
    /// The periods in which such VUs waited for their iterations, too briefly for a gap.
    pub brief_waits: &'a BTreeMap<RunKey, Shortfalls>,
    /// The long waits of VUs.
    pub long_waits: &'a BTreeMap<RunKey, LongWaits>,
    /// The metrics of each part.
    pub totals: &'a BTreeMap<PartIndex, Stats<Histogram>>,
    /// The metrics of all parts over time.
    pub series: &'a TimeSeries,
}

impl<'a> Facts<'a> {
    pub(super) fn workflows(
        &self,
    ) -> impl Iterator<Item = (WorkflowIndex, &'a Workflow)> + use<'a> {
        (0..).map(WorkflowIndex).zip(&self.plan.workflows)
    }

    pub(super) fn part(&self, index: PartIndex) -> Option<&PartFacts<'a>> {
        self.parts.get(usize::from(index.0))
    }

    /// The part that has taken over from this one, with the progress of a workflow at that time.
    pub(super) fn successor(
        &self,
        (part, workflow): RunKey,
    ) -> Option<(&PartFacts<'a>, &'a InheritedProgress)> {
        self.parts.iter().find_map(|next| {
            let (predecessor, workflows) = next.continues?;
            let progress = workflows.get(usize::from(workflow.0))?;
            (predecessor == part).then_some((next, progress))
        })
    }

    /// The cause of the load that a datacenter misses once it is given up.
    pub(super) fn lost_datacenter_cause(&self) -> LoadCause {
        self.plan.run.best_effort.map_or(LoadCause::DatacenterLost, |_| LoadCause::BestEffort)
    }

    /// The attempts that were closed before their shards were done, with the causes.
    pub(super) fn early_ends(&self) -> BTreeMap<AttemptId, LoadCause> {
        let histories = self.parts.iter().flat_map(|part| part.interrupted);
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

impl<'a> PartFacts<'a> {
    pub(super) fn is_given_up(&self) -> bool {
        self.outcome.is_some_and(|outcome| outcome.is_missing)
    }

    pub(super) fn workflow_report(&self, workflow: WorkflowIndex) -> Option<&'a WorkflowReport> {
        self.report?.workflows.get(usize::from(workflow.0))
    }

    /// The progress of a workflow when this part took over, if it did.
    pub(super) fn inherited(&self, workflow: WorkflowIndex) -> Option<&'a InheritedProgress> {
        let (_, workflows) = self.continues?;
        workflows.get(usize::from(workflow.0))
    }

    /// Whether a workflow may still run here, as far as is known.
    pub(super) fn may_run(&self, workflow: WorkflowIndex) -> bool {
        let state = self.workflow_report(workflow).map(|report| &report.state);
        self.outcome.is_none() && !matches!(state, Some(WorkflowState::Ended(_)))
    }
}

impl<'a> Commands<'a> {
    pub(super) fn record_of(&self, workflow: WorkflowIndex) -> Option<&'a VuRecord> {
        self.direction?.records.get(usize::from(workflow.0))
    }

    pub(super) fn has_finished_job(&self) -> bool {
        self.direction.is_some_and(|direction| direction.is_finished)
    }
}

impl<'a> Measurements<'a> {
    /// The attempts whose last window has not arrived.
    pub(super) fn unfinished(self) -> impl Iterator<Item = AttemptId> + use<'a> {
        self.attempts.iter().filter(|(_, progress)| !progress.has_ended).map(|(id, _)| *id)
    }

    /// Whether all deltas of these attempts have been counted.
    #[must_use]
    pub fn is_complete(self, last_deltas: &[(AttemptId, DeltaSeq)]) -> bool {
        last_deltas.iter().all(|(attempt, last)| {
            let progress = self.attempts.get(attempt);
            progress.map_or(DeltaSeq::NONE, |progress| progress.watermark.contiguous()) >= *last
        })
    }
}

/// The periods of one run.
pub(super) fn periods_of(
    periods: &BTreeMap<RunKey, Shortfalls>,
    run: RunKey,
) -> impl Iterator<Item = Shortfall> {
    periods.get(&run).into_iter().flat_map(Shortfalls::iter)
}
