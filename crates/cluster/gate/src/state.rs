//! The replicated state of the gates' ledger, and the entries that change it.
//!
//! A [`Job`] goes through these phases:
//!
//! | Phase | Entered by | Recorded in |
//! |---|---|---|
//! | Its parts are offered | [`Entry::JobAccepted`] | `parts` |
//! | Starting | [`Entry::StartAsked`] | `is_starting` |
//! | Running | [`Entry::JobStarted`] | `started` |
//! | Stopping early | a cancel, a failed threshold, the deadline, or its director | [`Job::stop`] |
//! | Cleaning up after a lost part | [`Entry::CleanupAssigned`] | `parts` |
//! | Waiting for the last metrics | the last [`Entry::PartEnded`] | `parts` |
//! | Ended | [`Entry::JobEnded`] | `ended` |
//! | Removed from the state | [`Entry::JobForgotten`] | |
//!
//! A job can skip phases, for example if it is cancelled before its start. It goes back to the
//! first phase only if its single datacenter returns the part.

mod admissions;
mod apply;
mod cleanup;
mod direction;
mod steer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hyperscale_model::{
    AttemptId, BlobHash, ClientId, DatacenterId, DeltaSeq, EndStatus, Fence, Incarnation, JobId,
    NodeId, PartIndex, Verdict, WallTime, WantedVoters, WorkflowIndex,
};
use hyperscale_plan::{ScaleLevel, Slice, Steering, WorkPoolShare};
pub use hyperscale_record::{DirectionEnd, LeftOut, Loss};
use hyperscale_results::Annotation;
use hyperscale_wire::{InheritedProgress, RowsUsed, StopMode, StopReason, WorkflowHistory};
use serde::{Deserialize, Serialize};

pub(crate) use self::admissions::GroupId;
pub use self::admissions::{
    AdmissionChange, Admissions, Join, JoinRefusal, Member, Token, TokenGrant,
};
pub use self::cleanup::Cleanup;
pub use self::direction::{Direction, DirectorCommand};
pub use self::steer::Steer;

/// An entry of the gates' ledger.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Entry {
    /// A gate became active and can own jobs until its session ends. If it returns after a restart,
    /// it keeps its jobs, with the index of this entry as their new fencing token.
    SessionOpened { gate: NodeId, incarnation: Incarnation },
    /// A gate left or was lost. Its jobs move to other gates, with the index of this entry as their
    /// new fencing token.
    SessionEnded {
        gate: NodeId,
        incarnation: Incarnation,
        /// The gate announced it, so it is not a failure.
        has_left: bool,
    },
    /// A job was accepted. The ring determines its owner; the index of this entry is the fencing
    /// token.
    JobAccepted {
        job: JobId,
        /// Idempotency key: submissions with the same key are the same job.
        key: IdempotencyKey,
        plan: BlobHash,
        /// Name of the test.
        name: String,
        at: WallTime,
        /// Values of the secrets, encrypted with the cluster key.
        sealed: Vec<u8>,
        /// Datacenters that run the job, with their shares.
        parts: Vec<Target>,
        /// Datacenters that the test asked for as well, but that could not run it.
        #[serde(default)]
        left_out: Vec<LeftOut>,
    },
    /// The owner of a job handed it over to a gate that reaches more of its datacenters.
    OwnerMoved { job: JobId, fence: Fence, to: NodeId },
    /// All parts were accepted and are about to start. From now on, they cannot move.
    StartAsked { job: JobId, fence: Fence },
    /// A part that was not accepted in time, or was returned by its datacenter, is replaced by a
    /// new part in another datacenter.
    PartMoved {
        job: JobId,
        fence: Fence,
        part: PartIndex,
        /// New datacenter for this share of the load.
        to: DatacenterId,
        /// Set if the datacenter returned the part before its load had started; the job's timer
        /// then starts again.
        #[serde(default)]
        returned: Option<WallTime>,
    },
    /// A part was given up, and a new part continues its load in another datacenter.
    PartContinued {
        job: JobId,
        fence: Fence,
        part: PartIndex,
        end: PartEnd,
        to: DatacenterId,
        workflows: Vec<InheritedProgress>,
    },
    /// A datacenter started to send load.
    JobStarted {
        job: JobId,
        fence: Fence,
        /// First part that reported the start.
        #[serde(default)]
        part: PartIndex,
        at: WallTime,
    },
    /// A client requested to cancel the job.
    CancelAsked {
        job: JobId,
        by: String,
        mode: StopMode,
        /// Data format 1 lacks it.
        #[serde(default)]
        at: WallTime,
    },
    /// A client requested to cancel a workflow.
    WorkflowCancelAsked { job: JobId, workflow: WorkflowIndex, by: String },
    /// A client changed the load of the job. The entry only applies to the version that it is based
    /// on, so a repeated entry has no effect.
    Steered {
        job: JobId,
        /// Version that the change is based on.
        base: u64,
        steer: Steer,
    },
    /// A threshold with `abort` failed.
    #[serde(rename = "ThresholdBroken")]
    ThresholdFailed {
        job: JobId,
        fence: Fence,
        /// Expression as written in the test.
        expression: String,
        /// Data format 1 lacks it.
        #[serde(default)]
        at: WallTime,
    },
    /// The job exceeded its deadline and stops in all datacenters.
    LimitReached { job: JobId, fence: Fence },
    /// A datacenter finished its part, or the owner gave it up.
    PartEnded { job: JobId, fence: Fence, part: PartIndex, end: PartEnd },
    /// The job ended.
    JobEnded {
        job: JobId,
        fence: Fence,
        /// Blob with the results.
        result: BlobHash,
        status: EndStatus,
        verdict: Verdict,
        /// Load or metrics are incomplete.
        partial: bool,
        at: WallTime,
    },
    /// A client annotated a run, which may have ended long ago.
    Marked(Annotation),
    /// The retention time of the job ended.
    JobForgotten { job: JobId },
    /// Has no effect. A gate proposes this when it receives a message about an unknown job: after
    /// the commit, it has seen all earlier entries, so it knows whether the job exists.
    #[serde(rename = "JobSought")]
    ReadBarrier { job: JobId },
    /// A node was permanently removed from the cluster.
    NodeRemoved {
        /// A gate, or a manager of a datacenter.
        node: NodeId,
        /// Set if the node is a manager.
        datacenter: Option<DatacenterId>,
        /// Client that requested the removal.
        by: String,
        /// The number of voters that its ledger has had, and shall have again.
        #[serde(default)]
        voters: Option<usize>,
    },
    /// The gates, or the managers of a datacenter, shall have other voters. The entry only applies
    /// to the version that it is based on.
    Resized {
        datacenter: Option<DatacenterId>,
        base: u64,
        count: usize,
        /// As in [`WantedVoters`].
        nodes: BTreeSet<NodeId>,
        by: String,
    },
    /// A gate has added runs of a backup to its history, which all others must fetch.
    HistoryImported { gate: NodeId, by: String },
    /// A new part runs the teardown, or other workflows that run once, in place of a part that has
    /// ended.
    CleanupAssigned { job: JobId, fence: Fence, to: DatacenterId, cleanup: Cleanup, at: WallTime },
    /// The director of a job has sent a command.
    Directed { job: JobId, command: DirectorCommand },
    /// The director has been silent since its command `sequence`, so the job stops.
    DirectorLost { job: JobId, fence: Fence, sequence: u64, at: WallTime },
    /// The tokens or the members of the cluster have changed.
    Admission { change: AdmissionChange, at: WallTime },
    /// Enough machines have joined the gates, or the managers of a datacenter, for more voters.
    Grown { datacenter: Option<DatacenterId>, count: usize },
}

/// Maximum number of annotations in the replicated state.
pub(crate) const ANNOTATIONS_MAX: usize = 1_000;

/// Maximum load changes per job: all are kept, and sent as a whole.
pub(crate) const STEERS_MAX: usize = 1_000;

/// Maximum number of removed nodes in the state.
const REMOVED_MAX: usize = 100;

/// Idempotency key: submissions with the same key are the same job.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct IdempotencyKey {
    /// Different clients can use the same key.
    pub client: ClientId,
    pub key: String,
}

/// A datacenter that runs a part of a job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Target {
    pub datacenter: DatacenterId,
    /// Share of each workflow's load.
    pub slice: Slice,
    /// Available share of all unique rows: all of them, unless each datacenter runs the whole load.
    pub rows: Slice,
    /// Its first share of each work pool; empty if counted work has fixed shares.
    #[serde(rename = "stocks", default, skip_serializing_if = "Vec::is_empty")]
    pub work_pools: Vec<WorkPoolShare>,
    /// The part whose load it continues, with the progress of each workflow there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continues: Option<(PartIndex, Vec<InheritedProgress>)>,
    /// Set if it sends no load, and only runs what another part has left undone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cleanup: Option<Cleanup>,
}

/// End of a part.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct PartEnd {
    pub status: EndStatus,
    /// The datacenter never reported the end.
    pub is_missing: bool,
    /// Set if it is missing because the datacenter was lost, and not because the job was over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
    /// The datacenter returned the part before its load had started.
    #[serde(default)]
    pub was_returned: bool,
    /// The workflows whose load was interrupted.
    pub interrupted: Vec<WorkflowHistory>,
    /// Use of unique rows.
    pub rows: Vec<RowsUsed>,
    /// Requests that were reported too late to be counted.
    pub late_requests: u64,
    /// Sequence number of the last counted metrics, for each attempt.
    pub attempts: Vec<(AttemptId, DeltaSeq)>,
}

impl PartEnd {
    /// An end with only a status: no gaps, used rows, or metrics to wait for.
    pub(crate) const fn new(status: EndStatus) -> Self {
        Self {
            status,
            is_missing: false,
            loss: None,
            was_returned: false,
            interrupted: Vec::new(),
            rows: Vec::new(),
            late_requests: 0,
            attempts: Vec::new(),
        }
    }

    /// Whether the part was replaced by one in another datacenter.
    #[must_use]
    pub const fn is_move(&self) -> bool {
        matches!(self.status, EndStatus::Skipped { .. })
    }

    /// Whether the end is based on the datacenter's report.
    #[must_use]
    pub const fn has_reported(&self) -> bool {
        !self.is_missing && !self.is_move()
    }
}

/// Replicated state of the gates.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct State {
    /// Active gates with their incarnations.
    pub sessions: BTreeMap<NodeId, Incarnation>,
    /// Index of each gate's first session, before which it held no replicas.
    first_sessions: BTreeMap<NodeId, u64>,
    /// Running and recently finished jobs.
    pub jobs: BTreeMap<JobId, Job>,
    /// Removed nodes, most recent last, with the datacenter of managers.
    pub removed: Vec<(NodeId, Option<DatacenterId>)>,
    /// Annotations of runs, most recent last.
    pub annotations: Vec<Annotation>,
    /// The voters that the gates and each datacenter shall have, once they were changed.
    #[serde(default)]
    wanted: Vec<(Option<DatacenterId>, WantedVoters)>,
    /// Index of the last entry; 0 after a snapshot of a release before 0.2.0.
    #[serde(default)]
    pub applied: u64,
    /// Tokens and members. The driver shares this value with the threads that check tokens.
    #[serde(default)]
    pub admissions: Arc<Admissions>,
    /// Jobs by idempotency key.
    keys: Vec<(IdempotencyKey, JobId)>,
}

/// Committed state of a job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Job {
    /// Idempotency key of the submission.
    pub key: IdempotencyKey,
    pub plan: BlobHash,
    /// Name of the test.
    pub name: String,
    /// Time of acceptance.
    pub accepted: WallTime,
    /// Index of the entry that accepted the job.
    accepted_in: u64,
    /// Owner of the job. It may be lost, if no gate was available to take over.
    pub gate: NodeId,
    pub fence: Fence,
    /// Encrypted secrets.
    pub sealed: Vec<u8>,
    /// Parts may have started, so they can no longer move.
    pub is_starting: bool,
    /// Start of the job's time limits: its acceptance, or the last time that a datacenter returned
    /// it or was assigned its cleanup.
    pub waits_from: WallTime,
    /// Start of the load.
    pub started: Option<WallTime>,
    /// Datacenters with their shares, and how each part ended.
    pub parts: Vec<(Target, Option<PartEnd>)>,
    /// Datacenters that the test asked for as well, but that could not run it.
    #[serde(default)]
    pub left_out: Vec<LeftOut>,
    /// Client that cancelled the job, and how it stops.
    pub cancel: Option<(String, StopMode)>,
    /// Time of the first cancel or threshold abort, which starts the wait for silent datacenters.
    /// A cleanup part starts that wait again.
    pub stopped_at: Option<WallTime>,
    /// Cancelled workflows, each with the client that requested it.
    pub stopped_workflows: Vec<(WorkflowIndex, String)>,
    /// Load changes in order, each with its version, which is the index of its entry.
    pub steers: Vec<(u64, Steer)>,
    /// What its director has commanded.
    #[serde(default, skip_serializing_if = "Direction::is_unused")]
    pub direction: Direction,
    /// Expression of the threshold that aborted the job.
    #[serde(rename = "broken")]
    pub failed_threshold: Option<String>,
    /// The job exceeded its deadline.
    pub is_over_limit: bool,
    /// Final status.
    pub ended: Option<JobEnd>,
}

/// How a job ended.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct JobEnd {
    pub status: EndStatus,
    pub verdict: Verdict,
    /// Load or metrics are incomplete.
    pub partial: bool,
    pub at: WallTime,
    /// Blob with the results.
    pub result: BlobHash,
}

impl Job {
    /// The datacenter of a part, with its share of the load.
    pub(crate) fn target(&self, part: PartIndex) -> Option<&Target> {
        self.parts.get(usize::from(part.0)).map(|(target, _)| target)
    }

    /// The committed end of a part, if it has ended.
    pub(crate) fn part_end(&self, part: PartIndex) -> Option<&PartEnd> {
        self.parts.get(usize::from(part.0)).and_then(|(_, end)| end.as_ref())
    }

    /// The ends of all parts that have ended.
    pub(crate) fn part_ends(&self) -> impl Iterator<Item = &PartEnd> {
        self.parts.iter().filter_map(|(_, end)| end.as_ref())
    }

    /// Whether a part exists and has not ended.
    pub(crate) fn is_open(&self, part: PartIndex) -> bool {
        self.parts.get(usize::from(part.0)).is_some_and(|(_, end)| end.is_none())
    }

    pub(crate) fn has_open_parts(&self) -> bool {
        self.parts.iter().any(|(_, end)| end.is_none())
    }

    /// Whether a part was ended without a report from its datacenter.
    pub(crate) fn is_given_up(&self, part: PartIndex) -> bool {
        self.part_end(part).is_some_and(|end| end.is_missing)
    }

    /// The name of each part's datacenter, by the index of the part.
    pub(crate) fn datacenter_names(&self) -> Vec<&str> {
        self.parts.iter().map(|(target, _)| target.datacenter.as_str()).collect()
    }

    /// Whether a part was replaced by one in another datacenter.
    #[must_use]
    pub fn is_moved(&self, part: PartIndex) -> bool {
        self.part_end(part).is_some_and(PartEnd::is_move)
    }

    /// Whether a datacenter was offered a part of this job and did not return it.
    #[must_use]
    pub fn has_tried(&self, datacenter: &DatacenterId) -> bool {
        let was_returned = |end: &Option<PartEnd>| end.as_ref().is_some_and(|end| end.was_returned);
        self.parts
            .iter()
            .any(|(target, end)| target.datacenter == *datacenter && !was_returned(end))
    }

    /// The parts with a share of the load that were not moved elsewhere, by their index.
    pub fn current_parts(&self) -> impl Iterator<Item = PartIndex> {
        let parts = (0..).map(PartIndex).zip(&self.parts).map(|(index, _)| index);
        parts.filter(|part| !self.is_moved(*part) && self.cleanup(*part).is_none())
    }

    /// The part that continues the load of a part that was given up, with the progress it inherits.
    #[must_use]
    pub fn successor(&self, part: PartIndex) -> Option<(PartIndex, &[InheritedProgress])> {
        (0..).map(PartIndex).zip(&self.parts).find_map(|(index, (target, _))| {
            let (predecessor, workflows) = target.continues.as_ref()?;
            (*predecessor == part).then_some((index, workflows.as_slice()))
        })
    }

    /// Whether another part has taken the place of this one, before or after its start.
    #[must_use]
    pub fn is_replaced(&self, part: PartIndex) -> bool {
        self.is_moved(part) || self.successor(part).is_some()
    }

    /// The latest part for each share of the load.
    pub fn latest_parts(&self) -> impl Iterator<Item = PartIndex> {
        self.current_parts().filter(|part| self.successor(*part).is_none())
    }

    /// Whether the whole job must stop, for any reason.
    #[must_use]
    pub const fn is_stopping(&self) -> bool {
        self.cancel.is_some()
            || self.failed_threshold.is_some()
            || self.is_over_limit
            || self.direction.end.is_some()
    }

    /// Reason and mode of the job's stop. A client's request takes precedence over a threshold.
    #[must_use]
    pub fn stop(&self) -> Option<(StopReason, StopMode)> {
        if let Some((by, mode)) = &self.cancel {
            return Some((StopReason::Cancelled { by: by.clone() }, *mode));
        }
        if let Some(expression) = &self.failed_threshold {
            let expression = expression.clone();
            return Some((StopReason::Threshold { expression }, StopMode::Graceful));
        }
        if let Some(end) = self.direction.end {
            return Some((end.stop_reason(), StopMode::Graceful));
        }
        self.is_over_limit.then_some((StopReason::TimedOut, StopMode::Graceful))
    }

    /// Version of the latest load change; 0 if there is none.
    #[must_use]
    pub fn steering_version(&self) -> u64 {
        self.steers.last().map_or(0, |(version, _)| *version).max(self.direction.version)
    }

    /// The combined effect of all load changes.
    #[must_use]
    pub fn steering(&self) -> Steering {
        let mut steering = Steering { version: self.steering_version(), ..Steering::default() };
        for (_, steer) in &self.steers {
            steering.is_paused = steer.pause.unwrap_or(steering.is_paused);
            steering.amounts.extend(steer.amounts.iter().copied());
        }

        for (record, index) in self.direction.records.iter().zip((0..).map(WorkflowIndex)) {
            if let Some(vus) = record.current_vus() {
                steering.amounts.insert(index, ScaleLevel::Directed(vus));
            }
        }
        steering
    }
}

/// Effect of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Applied {
    /// The entry took effect.
    Changed,
    /// The entry no longer fit and had no effect.
    Ignored,
}

impl State {
    /// The job that was accepted with this idempotency key.
    #[must_use]
    pub fn job_of(&self, key: &IdempotencyKey) -> Option<JobId> {
        self.keys.binary_search_by(|(known, _)| known.cmp(key)).ok().map(|at| self.keys[at].1)
    }

    /// Whether a job has ended or is unknown, as it is once it has been forgotten.
    pub(crate) fn is_over(&self, job: JobId) -> bool {
        self.jobs.get(&job).is_none_or(|job| job.ended.is_some())
    }

    /// Whether a node was removed.
    #[must_use]
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.removed.iter().any(|(known, _)| *known == node)
    }

    /// The voters that the gates, or the managers of a datacenter, shall have.
    #[must_use]
    pub fn wanted(&self, datacenter: Option<&DatacenterId>) -> Option<&WantedVoters> {
        let found = self.wanted.iter().find(|(of, _)| of.as_ref() == datacenter);
        found.map(|(_, wanted)| wanted)
    }

    /// Whether a gate has ever been active.
    pub(crate) fn has_had_session(&self, gate: NodeId) -> bool {
        self.first_sessions.contains_key(&gate)
    }

    /// Whether a gate was active before a job was accepted, so that it may have been part of every
    /// majority that stored the job's metrics.
    pub(crate) fn predates_job(&self, gate: NodeId, job: JobId) -> bool {
        match (self.first_sessions.get(&gate), self.jobs.get(&job)) {
            (Some(first), Some(job)) => *first < job.accepted_in,
            _ => false,
        }
    }
}
