//! The facts about one datacenter's share of a job.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{AttemptId, DatacenterId, DeltaSeq, EndStatus, PartIndex, WorkflowIndex};
use hyperscale_plan::{Pauses, Slice, WorkPoolShare};
use hyperscale_wire::{
    InheritedProgress, PartReport, RowsUsed, WorkerShortfall, WorkflowHistory, WorkflowReport,
    WorkflowState,
};
use serde::{Deserialize, Serialize};

/// One datacenter's share of a job.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PartRecord<'a> {
    /// Its index in the job.
    pub index: PartIndex,
    /// Its datacenter.
    pub datacenter: DatacenterId,
    /// Its share of each workflow's load.
    pub slice: Slice,
    /// Its purpose.
    pub role: PartRole,
    /// The workflows that another part answers for, because of a cleanup.
    pub disowned: Vec<WorkflowIndex>,
    /// Its first share of each work pool.
    pub work_pools: Vec<WorkPoolShare>,
    /// The part that it has taken over from, with the progress of each workflow there. The values
    /// that those workflows have published are left out.
    pub continues: Option<(PartIndex, Vec<InheritedProgress>)>,
    /// Its leader's latest report, unless another part has taken over.
    pub report: Option<DatacenterReport>,
    /// Its interrupted workflows.
    pub interrupted: Cow<'a, [WorkflowHistory]>,
    /// Its use of unique rows.
    pub rows: Vec<RowsUsed>,
    /// The job time up to which it has confirmed the director's commands.
    pub directed_until: Option<Duration>,
    /// The most workers that it has had at once.
    pub peak_workers: u32,
    /// The most cores that it has had at once.
    pub peak_cores: u32,
    /// What each workflow last waited for, by its position in the plan.
    pub wait_reasons: BTreeMap<usize, String>,
    /// Set once it has ended.
    pub outcome: Option<PartOutcome<'a>>,
}

/// The purpose of a part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartRole {
    /// It has a share of the load.
    Load,
    /// Its share went to another datacenter before it started.
    Moved,
    /// It only runs the cleanup that another part has left undone.
    Cleanup,
}

/// What a leader's report says about the course of the load. It lacks the values that workflows
/// have published, such as the token of a setup.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DatacenterReport {
    /// The part that it is about.
    pub part: PartIndex,
    /// The state of each workflow of the plan.
    pub workflows: Vec<WorkflowReport>,
    /// The version of the load changes that the datacenter has applied.
    pub steering_version: u64,
    /// The times in which it has paused the load.
    pub pauses: Pauses,
    /// The job time at which it was written.
    pub job_time: Option<Duration>,
    /// The length of the leases that its workers get.
    pub lease: Option<Duration>,
    /// The iterations of each work pool that no attempt has drawn.
    pub undrawn: Vec<u64>,
    /// The time that it has added to the job's deadline.
    pub deadline_extension: Duration,
    /// The workflows that ran on fewer workers than the test asks for.
    pub worker_shortfalls: Vec<WorkerShortfall>,
}

impl From<&PartReport> for DatacenterReport {
    fn from(report: &PartReport) -> Self {
        Self {
            part: report.part.part,
            workflows: report.workflows.clone(),
            steering_version: report.steering_version,
            pauses: report.pauses.clone(),
            job_time: report.job_time,
            lease: report.lease,
            undrawn: report.work_pools.iter().map(|pool| pool.free).collect(),
            deadline_extension: report.scheduling.deadline_extension(),
            worker_shortfalls: report.scheduling.worker_shortfalls.clone(),
        }
    }
}

/// The committed end of a part.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PartOutcome<'a> {
    /// Its final status.
    pub status: EndStatus,
    /// Set if it was given up without a report of its end.
    pub is_missing: bool,
    /// Set if it is missing because the datacenter was lost, and not because the job was over.
    pub loss: Option<Loss>,
    /// Each attempt with the last delta that counts.
    pub last_deltas: Cow<'a, [(AttemptId, DeltaSeq)]>,
    /// Requests that were reported too late to be counted.
    pub late_requests: u64,
}

impl PartRecord<'_> {
    /// Whether it was ended without a report from its datacenter.
    #[must_use]
    pub fn is_given_up(&self) -> bool {
        self.outcome.as_ref().is_some_and(|outcome| outcome.is_missing)
    }

    /// What its latest report says about a workflow.
    #[must_use]
    pub fn workflow_report(&self, workflow: WorkflowIndex) -> Option<&WorkflowReport> {
        self.report.as_ref()?.workflows.get(usize::from(workflow.0))
    }

    /// The progress of a workflow when this part took over, if it did.
    #[must_use]
    pub fn inherited(&self, workflow: WorkflowIndex) -> Option<&InheritedProgress> {
        let (_, workflows) = self.continues.as_ref()?;
        workflows.get(usize::from(workflow.0))
    }

    /// Whether a workflow may still run here, as far as is known.
    #[must_use]
    pub fn may_run(&self, workflow: WorkflowIndex) -> bool {
        let state = self.workflow_report(workflow).map(|report| &report.state);
        self.outcome.is_none() && !matches!(state, Some(WorkflowState::Ended(_)))
    }

    pub(crate) fn into_owned(self) -> PartRecord<'static> {
        PartRecord {
            index: self.index,
            datacenter: self.datacenter,
            slice: self.slice,
            role: self.role,
            disowned: self.disowned,
            work_pools: self.work_pools,
            continues: self.continues,
            report: self.report,
            interrupted: Cow::Owned(self.interrupted.into_owned()),
            rows: self.rows,
            directed_until: self.directed_until,
            peak_workers: self.peak_workers,
            peak_cores: self.peak_cores,
            wait_reasons: self.wait_reasons,
            outcome: self.outcome.map(|outcome| PartOutcome {
                status: outcome.status,
                is_missing: outcome.is_missing,
                loss: outcome.loss,
                last_deltas: Cow::Owned(outcome.last_deltas.into_owned()),
                late_requests: outcome.late_requests,
            }),
        }
    }
}

/// The reason that a datacenter was given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Loss {
    /// A majority of gates has lost it.
    Unreachable,
    /// Its managers that respond have no majority.
    NoMajority,
    /// Its managers have a new ledger, which does not know the part.
    NewLedger,
    /// It has no workers for the cleanup.
    NoWorkers,
}

impl Loss {
    /// The reason as a clause that follows the datacenter's name.
    #[must_use]
    pub const fn words(self) -> &'static str {
        match self {
            Self::Unreachable => "is unreachable",
            Self::NoMajority => "has lost the majority of its managers",
            Self::NewLedger => "has lost its ledger, and does not know the job any more",
            Self::NoWorkers => "has no workers for this test",
        }
    }
}

/// A datacenter that a test asked for, but that could not run it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are explained by their names")]
pub struct LeftOut {
    pub datacenter: DatacenterId,
    pub why: String,
}
