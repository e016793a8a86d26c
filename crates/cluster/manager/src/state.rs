//! The replicated state of the datacenter's ledger.
//!
//! A [`Part`] has one [`Workflow`] for each workflow of its plan. A placed workflow is divided into
//! [`Shard`]s, and each [`Attempt`] is one execution of a shard on a worker. Their states follow
//! from the optional fields that an [`Entry`] has set:
//!
//! | subject | state | entered by | sign in the state |
//! |---|---|---|---|
//! | part | accepted | `PartAccepted` | It is in `parts` |
//! | | started | `PartStarted` | `started` |
//! | | stopping | `StopAsked` | `stop` |
//! | | ended | `PartEnded`, after all its workflows | `ended` |
//! | | forgotten | `PartForgotten` | Only its ID remains |
//! | workflow | waiting | `PartAccepted` | It has no `shards` |
//! | | placed | `WorkflowPlaced` | `shards` |
//! | | running | `WorkflowStarted` | `started` |
//! | | ended | `WorkflowEnded`, after all its attempts | `ended` |
//! | | ended in all datacenters | `WorkflowSettled` | `settled` |
//! | attempt | open | `WorkflowPlaced`, `AttemptOpened`, `ShardSplit` | It is in `attempts` |
//! | | started | `WorkflowStarted`, `AttemptStarted` | `started` |
//! | | handing over | `AttemptOpened` or `ShardSplit` for its successor | `handed_over_at` |
//! | | closed | `AttemptClosed` | `closed` |
//!
//! States can be skipped; for example, a workflow can end without being placed.
//!
//! *Job time* counts from the start of the job. *Load time* counts from the start of a workflow,
//! and does not advance during pauses.

mod apply;
mod entry;
mod work_pools;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{
    AttemptId, AttemptNumber, BlobHash, DeltaSeq, EndStatus, Fence, Incarnation, NodeId, PartId,
    ShardId, ShardIndex, SlowWork, WallTime, WorkflowIndex,
};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{
    Attachment, Context, Load, LoadKind, LoadSteering, Pauses, Plan, Slice, Steering, TestClock,
    WorkflowTimes,
};
use hyperscale_wire::{AttemptEnd, LoadCause, RefuseAttempt, StopMode, StopReason, Tenant};
use serde::{Deserialize, Serialize};

pub use self::apply::Applied;
pub use self::entry::Entry;
pub use self::work_pools::{HeldDraws, WorkPool};

/// A fencing token has the index of its entry in these bits, and the ledger's epoch above them.
const INDEX_BITS: u32 = 40;

/// Placement of an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Placement {
    pub worker: NodeId,
    /// Name of the worker, for gaps: it may be gone before a gate learns its name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub worker_name: String,
    /// Incarnation of the worker. After a restart, it no longer knows the attempt.
    pub incarnation: Incarnation,
    /// Number of cores.
    pub cores: u32,
    /// The allocation (`Attempt::allocation`) whose cores it shares, if it takes no free ones.
    #[serde(rename = "beside")]
    pub shared_allocation: Option<AttemptId>,
    /// Thousandths of its core that it needs, if other jobs may share that core.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub portion: Option<u32>,
    /// Share of the workflow's load.
    pub slice: Slice,
    /// Number of unique rows, or of a fixed number of iterations, that it may use before it needs
    /// another lease.
    pub rows: u64,
}

/// The work for which a deadline was extended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct ExtensionGrant {
    pub workflow: WorkflowIndex,
    pub work: SlowWork,
    /// Start of the work, as time since the start of the job.
    pub since: Duration,
}

/// Starting point of a shard that continues the load of others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// Load time.
    pub at: Duration,
    /// Number of attempts of the shards that it descends from.
    #[serde(rename = "forerunners")]
    pub ancestor_attempts: u32,
}

/// End of an attempt, and which of its metrics count.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Closed {
    pub why: CloseReason,
    /// Sequence number of the last counted metrics.
    pub last_delta: DeltaSeq,
    /// End of the counted metrics, as time since the start of the job.
    pub until: Duration,
    /// Number of iterations in the counted metrics.
    pub iterations: u64,
    /// Load time up to which iterations may have started, if the worker may have missed a
    /// pause and be ahead of the plan.
    pub load_sent: Duration,
    /// Number of unique rows used, if the worker has reported it.
    pub draws_made: Option<u64>,
    /// Published values.
    pub published: BTreeMap<String, Value>,
    /// The last draws that it gave back, which may not be committed yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gave_back: Option<(u64, u64)>,
    /// If the attempt is lost: the workers that have vanished one after the other as soon as they
    /// got this shard, and have not returned since.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vanished: Vec<VanishedWorker>,
}

/// A worker process that may have been killed by the load that it had just begun.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are explained by their names")]
pub struct VanishedWorker {
    pub worker: NodeId,
    pub incarnation: Incarnation,
    pub name: String,
}

/// Reason for closing an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CloseReason {
    /// It finished or was stopped.
    Ended(AttemptEnd),
    /// The worker refused it.
    Refused(RefuseAttempt),
    /// The worker was lost.
    Lost(LoadCause),
}

impl CloseReason {
    /// The cause of the gap that this leaves, if it leaves one.
    #[must_use]
    pub const fn gap_cause(&self) -> Option<LoadCause> {
        match self {
            Self::Lost(cause) => Some(*cause),
            Self::Ended(AttemptEnd::CoreLost { .. }) => Some(LoadCause::CoreLost),
            Self::Ended(AttemptEnd::Drained) => Some(LoadCause::WorkerDrained),
            Self::Ended(AttemptEnd::Moved) => Some(LoadCause::Moved),
            Self::Ended(AttemptEnd::Stalled) => Some(LoadCause::NoProgress),
            Self::Ended(AttemptEnd::OutOfMemory) => Some(LoadCause::Memory),
            Self::Ended(
                AttemptEnd::Finished | AttemptEnd::Stopped | AttemptEnd::Aborted { .. },
            )
            | Self::Refused(_) => None,
        }
    }
}

/// Replicated state of a datacenter.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct State {
    /// Parts that are running, or whose end no gate has committed yet.
    pub parts: BTreeMap<PartId, Part>,
    /// Parts whose end a gate has committed.
    forgotten: BTreeSet<PartId>,
    /// Raised when this ledger replaces a lost one, so that its fencing tokens are the higher ones.
    #[serde(default)]
    epoch: u64,
    /// The longest execution lease that any leader has granted.
    #[serde(default)]
    pub lease_max: Duration,
}

/// Committed state of a part.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Part {
    /// Highest fencing token of the job's owner.
    pub fence: Fence,
    pub gate: NodeId,
    pub plan: BlobHash,
    /// Share of each workflow's load.
    pub slice: Slice,
    /// Available share of all unique rows: all of them, unless each datacenter runs the whole load.
    pub rows: Slice,
    /// Other datacenters run the rest of the load, so dependent workflows wait until the first one
    /// has ended in all of them.
    pub is_shared: bool,
    /// Length of a metrics window.
    pub window: Duration,
    /// Start of the part's timer.
    pub started: Option<WallTime>,
    /// Requested stop, if any.
    pub stop: Option<(StopReason, StopMode)>,
    /// Time since the start of the job at which a stop ends all load, regardless of the plan.
    pub ends_by: Option<Duration>,
    /// Current change of the load.
    pub steering: Steering,
    /// Pauses of the load.
    pub pauses: Pauses,
    /// For each pause, the version with which it last began. A withdrawn resumption begins it again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pause_versions: Vec<u64>,
    /// The pauses that all workers are known to have received.
    #[serde(default)]
    pub pause_receipt: PauseReceipt,
    /// Version of the pauses and the scale. Workers apply the highest one that they receive.
    #[serde(rename = "turn")]
    pub load_version: u64,
    /// Workflows in the order of the plan.
    pub workflows: Vec<Workflow>,
    /// Values published for dependent workflows.
    pub context: Context,
    /// Final status.
    pub ended: Option<EndStatus>,
    #[serde(default)]
    pub tenant: Tenant,
    /// Extensions of its deadline, in order.
    #[serde(default)]
    pub grants: Vec<ExtensionGrant>,
    /// The longest extension of the deadline in any datacenter of the job.
    #[serde(default)]
    pub extended_by: Duration,
    /// The pools of shared iterations and unique rows; empty if each shard has a fixed share.
    #[serde(default, rename = "stocks")]
    pub work_pools: Vec<WorkPool>,
    /// Maximum time for which a prepared workflow waits for the other datacenters.
    #[serde(default)]
    pub start_wait: Duration,
    /// Set if its load continues elsewhere once this datacenter is given up.
    #[serde(default)]
    pub may_move: bool,
    /// Set if it has taken over from another part, which may have run more than it reported.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_successor: bool,
}

/// The fact that the workers of all open attempts have received the pauses up to a version.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PauseReceipt {
    /// As in [`Part::load_version`].
    pub version: u64,
    /// For each workflow, the highest load time that an attempt had reached by then.
    pub reached: BTreeMap<WorkflowIndex, Duration>,
}

/// Committed state of a workflow.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Workflow {
    /// Shards, once workers have been assigned.
    pub shards: Vec<Shard>,
    /// Published values that all attempts receive, once workers have been assigned.
    pub context: Context,
    /// Start, as time since the start of the job.
    pub started: Option<Duration>,
    /// Client that cancelled it.
    pub stopped_by: Option<String>,
    /// Time since the start of the job at which a cancellation ends it, regardless of the plan.
    pub ends_by: Option<Duration>,
    /// Final status, and the time since the start of the job.
    pub ended: Option<(EndStatus, Duration)>,
    /// The load time from which it continues the load of a datacenter that was given up.
    #[serde(default)]
    pub resumes_at: Option<Duration>,
    /// Published values, if other datacenters run a share too, or may continue the part.
    pub published: BTreeMap<String, Value>,
    /// Overall status of all datacenters, and the time since the start of the job when it was known
    /// here, if other datacenters run a share too.
    pub settled: Option<(EndStatus, Duration)>,
}

/// Committed state of a shard.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Shard {
    /// Share of the workflow's load.
    pub slice: Slice,
    /// Attempts, starting with number 1.
    pub attempts: Vec<Attempt>,
    /// Set if it was split from another shard, or continues the load of another datacenter.
    #[serde(default)]
    pub origin: Option<Origin>,
    /// Load time from which other shards send its share.
    #[serde(default)]
    pub split_at: Option<Duration>,
}

/// Committed state of an attempt.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Attempt {
    pub worker: NodeId,
    #[serde(default)]
    pub worker_name: String,
    pub incarnation: Incarnation,
    /// Number of cores.
    pub cores: u32,
    /// Identifies its cores by the attempt that first got them: itself, unless it shares them.
    #[serde(rename = "seat")]
    pub allocation: AttemptId,
    /// Thousandths of its core that it needs, if other jobs may share that core.
    #[serde(default)]
    pub portion: Option<u32>,
    /// Range of leased unique rows, as row numbers within the shard's share.
    pub rows: (u64, u64),
    /// The numbers behind `rows`, if its workflow draws from work pools.
    #[serde(default)]
    pub held: Option<HeldDraws>,
    /// Start, as time since the start of the job.
    pub started: Option<Duration>,
    /// Load time at which the next attempt takes over, if both were open at once.
    #[serde(default, rename = "relieved_at")]
    pub handed_over_at: Option<Duration>,
    /// Set once it is closed.
    pub closed: Option<Closed>,
}

impl Part {
    /// The blobs of the large values that its workflows have published or received.
    pub(crate) fn attachments(&self) -> impl Iterator<Item = BlobHash> {
        let own =
            self.workflows.iter().flat_map(|workflow| Attachment::blobs_in(&workflow.published));
        self.context.blobs().chain(own)
    }

    pub(crate) fn workflow(&self, index: WorkflowIndex) -> Option<&Workflow> {
        self.workflows.get(usize::from(index.0))
    }

    pub(crate) fn indexed_workflows(&self) -> impl Iterator<Item = (WorkflowIndex, &Workflow)> {
        self.workflows.iter().zip(0..).map(|(workflow, index)| (WorkflowIndex(index), workflow))
    }

    /// Whether any workflow of the part has ever been given cores.
    pub(crate) fn has_placed_workflows(&self) -> bool {
        self.workflows.iter().any(Workflow::is_placed)
    }

    fn open_attempts(&self, id: PartId) -> impl Iterator<Item = (AttemptId, &Attempt)> + '_ {
        self.indexed_workflows().flat_map(move |(index, workflow)| {
            workflow.shards().flat_map(move |(shard_index, shard)| {
                let id = shard_id(id, index, shard_index);
                shard
                    .unclosed()
                    .map(move |(number, attempt)| (AttemptId { shard: id, number }, attempt))
            })
        })
    }

    /// The final status of a workflow as its dependents see it, and the job time at which their
    /// wait ends.
    #[must_use]
    pub fn end_of(&self, workflow: WorkflowIndex) -> Option<&(EndStatus, Duration)> {
        let workflow = self.workflow(workflow)?;
        if self.is_shared { workflow.settled.as_ref() } else { workflow.ended.as_ref() }
    }

    /// The test clock, which excludes pauses and waits.
    pub(crate) fn clock(&self, plan: &Plan) -> TestClock {
        let times = self.indexed_workflows().map(|(index, workflow)| WorkflowTimes {
            started: workflow.started,
            ended: workflow.ended_at(),
            settled: self.end_of(index).map(|(_, at)| *at),
        });
        TestClock::of(plan, &times.collect::<Vec<_>>(), &self.pauses)
    }

    /// The time at which load that is ready at `at` starts or resumes. Thresholds with `during`
    /// evaluate whole windows, so a longer wait or a pause is rounded up to windows. Shared parts
    /// are not rounded, because datacenters could round differently.
    pub(crate) fn aligned_start(&self, plan: &Plan, at: Duration) -> Duration {
        if self.is_shared || plan.thresholds.iter().all(|threshold| threshold.during.is_none()) {
            return at;
        }

        // The load has waited if the test clock has not advanced for a whole window.
        let clock = self.clock(plan);
        let has_waited = at
            .checked_sub(self.window)
            .is_some_and(|earlier| clock.test_time(earlier) == clock.test_time(at));
        if has_waited { clock.next_aligned_time(at, self.window) } else { at }
    }

    /// The version that a worker must have received to know of a pause.
    pub(crate) fn pause_version(&self, index: usize) -> u64 {
        self.pause_versions.get(index).copied().unwrap_or(self.load_version)
    }

    /// The pauses and scale of a workflow's load, as sent to workers.
    #[must_use]
    pub fn load_steering(&self, workflow: WorkflowIndex) -> LoadSteering {
        LoadSteering {
            version: self.load_version,
            pauses: self.pauses.clone(),
            amount: self.steering.amounts.get(&workflow).copied(),
        }
    }
}

impl Shard {
    fn new(id: ShardId, placement: &Placement, rows_from: u64, origin: Option<Origin>) -> Self {
        let allocation = placement.shared_allocation.unwrap_or(first_attempt(id));
        let attempts = vec![Attempt::new(placement, allocation, rows_from)];
        Self { slice: placement.slice.clone(), attempts, origin, split_at: None }
    }

    /// The newest attempt with its number, if it is open.
    #[must_use]
    pub fn open(&self) -> Option<(AttemptNumber, &Attempt)> {
        let newest = self.attempts.last().filter(|attempt| attempt.closed.is_none())?;
        Some((number_of(self.attempts.len()), newest))
    }

    /// All open attempts: the newest, and those that have handed over and finish their iterations.
    pub fn unclosed(&self) -> impl Iterator<Item = (AttemptNumber, &Attempt)> {
        self.numbered_attempts().filter(|(_, attempt)| attempt.closed.is_none())
    }

    pub(crate) fn has_open_attempts(&self) -> bool {
        self.unclosed().next().is_some()
    }

    pub(crate) fn numbered_attempts(&self) -> impl Iterator<Item = (AttemptNumber, &Attempt)> {
        (1..).map(AttemptNumber).zip(&self.attempts)
    }

    /// Whether the shard has given up its cores in a move, and no later attempt has started.
    pub(crate) fn has_released_cores(&self) -> bool {
        let last_started = self.attempts.iter().rfind(|attempt| attempt.started.is_some());
        let closed = last_started.and_then(|attempt| attempt.closed.as_ref());
        let was_moved =
            closed.is_some_and(|closed| closed.why == CloseReason::Ended(AttemptEnd::Moved));
        was_moved && self.split_at.is_none()
    }

    /// For a fixed number of iterations, the number that later attempts must not run again.
    #[must_use]
    pub fn iterations_used(&self, load: &Load) -> u64 {
        Self::iterations_used_by(&self.attempts, load)
    }

    /// Iterations that the closed ones among these attempts have started, or may have.
    pub(crate) fn iterations_used_by(attempts: &[Attempt], load: &Load) -> u64 {
        // A load that runs once is run again unless it has finished, because other workflows need
        // what it publishes.
        let is_leased = load.kind() == LoadKind::Iterations && !matches!(load, Load::Once { .. });

        let mut used = 0;
        for attempt in attempts {
            let Some(closed) = &attempt.closed else { continue };

            // A lost worker may have used more of its lease than its metrics show.
            let by_metrics = used + closed.iterations;
            let by_lease = if !is_leased {
                0
            } else if attempt.held.is_some() {
                used + attempt.draws_kept()
            } else {
                attempt.rows_end()
            };
            used = by_metrics.max(by_lease);
        }
        used
    }

    /// Load time up to which earlier attempts have started iterations, or still may.
    #[must_use]
    pub fn load_sent(&self) -> Duration {
        self.attempts.iter().map(Attempt::load_sent).fold(self.begins_at(), Duration::max)
    }

    /// The load time from which this shard is responsible for its slice.
    pub(crate) fn begins_at(&self) -> Duration {
        self.origin.map_or(Duration::ZERO, |origin| origin.at)
    }

    /// The first unique row that none of its attempts can have used.
    #[must_use]
    pub fn rows_end(&self) -> u64 {
        self.attempts.last().map_or(0, Attempt::rows_end)
    }

    /// [`Self::rows_end`] as a row number within a slice that is split from this shard.
    #[must_use]
    pub fn rows_end_of(&self, slice: &Slice) -> u64 {
        self.slice.global(self.rows_end()).map_or(0, |end| slice.count(end))
    }

    /// The evidence against the shard when it has last lost an attempt.
    pub(crate) fn vanished_workers(&self) -> &[VanishedWorker] {
        let lost = self.closed().filter(|closed| matches!(closed.why, CloseReason::Lost(_)));
        lost.last().map_or(&[], |closed| &closed.vanished)
    }

    /// The reasons for which workers refused it.
    pub fn refusals(&self) -> impl Iterator<Item = &RefuseAttempt> {
        self.closed().filter_map(|closed| match &closed.why {
            CloseReason::Refused(why) => Some(why),
            CloseReason::Ended(_) | CloseReason::Lost(_) => None,
        })
    }

    fn closed(&self) -> impl Iterator<Item = &Closed> {
        self.attempts.iter().filter_map(|attempt| attempt.closed.as_ref())
    }
}

/// The number of the newest attempt of a shard that has `count` attempts.
fn number_of(count: usize) -> AttemptNumber {
    AttemptNumber(u32::try_from(count).unwrap_or(u32::MAX))
}

impl Workflow {
    /// Whether the workflow has been given cores.
    pub(crate) const fn is_placed(&self) -> bool {
        !self.shards.is_empty()
    }

    /// The job time at which the workflow ended in this datacenter.
    pub(crate) fn ended_at(&self) -> Option<Duration> {
        self.ended.as_ref().map(|(_, at)| *at)
    }

    /// Each shard with its index.
    pub fn shards(&self) -> impl Iterator<Item = (ShardIndex, &Shard)> {
        self.shards.iter().zip(0..).map(|(shard, index)| (ShardIndex(index), shard))
    }
}

/// The first epoch whose fencing tokens are all higher than this one.
#[must_use]
pub const fn epoch_after(fence: Fence) -> u64 {
    (fence.0 >> INDEX_BITS) + 1
}

/// The index of the entry that granted a leader's fencing token.
#[must_use]
pub const fn index_of(fence: Fence) -> u64 {
    fence.0 & ((1 << INDEX_BITS) - 1)
}

impl State {
    /// The fencing token of the leader whose barrier has just been applied at `index`.
    pub(crate) const fn fence_at(&self, index: u64) -> Fence {
        Fence(self.epoch << INDEX_BITS | index)
    }

    /// Whether the part ran here, and a gate has committed its end.
    #[must_use]
    pub fn is_forgotten(&self, part: PartId) -> bool {
        self.forgotten.contains(&part)
    }

    pub(crate) fn part_of(&self, attempt: AttemptId) -> Option<&Part> {
        self.parts.get(&attempt.shard.part_id())
    }

    /// The shard, if its part is known.
    #[must_use]
    pub fn shard(&self, id: ShardId) -> Option<&Shard> {
        let part = self.parts.get(&id.part_id())?;
        let workflow = part.workflow(id.workflow)?;
        workflow.shards.get(usize::from(id.shard.0))
    }

    /// The attempt, if its part is known.
    #[must_use]
    pub fn attempt(&self, id: AttemptId) -> Option<&Attempt> {
        let index = usize::try_from(id.number.0.checked_sub(1)?).ok()?;
        self.shard(id.shard)?.attempts.get(index)
    }

    /// The open attempts of all parts.
    pub fn open_attempts(&self) -> impl Iterator<Item = (AttemptId, &Attempt)> + '_ {
        self.parts.iter().flat_map(|(&id, part)| part.open_attempts(id))
    }

    /// The open attempts of one part.
    pub fn open_attempts_of(&self, id: PartId) -> impl Iterator<Item = (AttemptId, &Attempt)> + '_ {
        self.parts.get(&id).into_iter().flat_map(move |part| part.open_attempts(id))
    }
}

impl Attempt {
    fn new(placement: &Placement, allocation: AttemptId, rows_from: u64) -> Self {
        Self {
            worker: placement.worker,
            worker_name: placement.worker_name.clone(),
            incarnation: placement.incarnation,
            cores: placement.cores,
            allocation,
            portion: placement.portion,
            handed_over_at: None,
            rows: (rows_from, rows_from.saturating_add(placement.rows)),
            held: None,
            started: None,
            closed: None,
        }
    }

    /// The first row of the attempt's lease.
    pub(crate) const fn lease_start(&self) -> u64 {
        self.rows.0
    }

    /// The exclusive end of the attempt's lease of rows.
    pub(crate) const fn lease_end(&self) -> u64 {
        self.rows.1
    }

    const fn set_lease_end(&mut self, end: u64) {
        self.rows.1 = end;
    }

    /// The load time up to which the attempt may have started iterations, if later attempts must
    /// know that.
    pub(crate) fn load_sent(&self) -> Duration {
        let when_closed = self.closed.as_ref().map(|closed| closed.load_sent);
        self.handed_over_at.or(when_closed).unwrap_or_default()
    }

    /// The cause of the gap that the attempt has left, if it was closed early.
    pub(crate) fn gap_cause(&self) -> Option<LoadCause> {
        self.closed.as_ref()?.why.gap_cause()
    }
}

/// Builds the ID of a shard within a part.
#[must_use]
pub const fn shard_id(part: PartId, workflow: WorkflowIndex, shard: ShardIndex) -> ShardId {
    ShardId { job: part.job, part: part.part, workflow, shard }
}

pub(crate) const fn first_attempt(shard: ShardId) -> AttemptId {
    AttemptId { shard, number: AttemptNumber(1) }
}

/// The number of cores that these attempts hold. Shared cores count once.
pub(crate) fn cores_held_by<'a>(attempts: impl Iterator<Item = &'a Attempt>) -> u32 {
    let by_allocation: BTreeMap<AttemptId, u32> =
        attempts.map(|attempt| (attempt.allocation, attempt.cores)).collect();
    by_allocation.values().sum()
}

#[cfg(test)]
mod tests {
    use hyperscale_model::JobId;
    use hyperscale_wire::{decode_value, encode_value};

    use super::*;

    #[test]
    fn syn_08_a_snapshot_holds_the_whole_state() {
        let part = PartId { job: JobId::from_parts(1, 1), part: Default::default() };
        let (gate, worker) = (NodeId(1), NodeId(2));
        let workflow = WorkflowIndex(0);
        let (incarnation, slice) = (Incarnation(1), Slice::whole());
        let placement = Placement {
            worker,
            worker_name: "w".to_owned(),
            incarnation,
            cores: 2,
            shared_allocation: None,
            slice,
            rows: 8,
            portion: None,
        };
        let published = BTreeMap::from([("token".to_owned(), Value::Int(7))]);
        let shard = shard_id(part, workflow, ShardIndex(0));
        let attempt = AttemptId { shard, number: AttemptNumber(1) };
        let closed = Closed {
            why: CloseReason::Ended(AttemptEnd::Finished),
            last_delta: DeltaSeq(3),
            until: Duration::from_secs(3),
            iterations: 9,
            load_sent: Duration::ZERO,
            draws_made: Some(9),
            published: published.clone(),
            gave_back: None,
            vanished: Vec::new(),
        };
        let context = Context::default();
        let (shards, at) = (vec![placement], Duration::ZERO);
        let entries = [
            Entry::PartAccepted {
                part,
                fence: Fence(5),
                gate,
                plan: BlobHash([1; 32]),
                workflows: 1,
                slice: Slice::whole(),
                rows: Slice::whole(),
                is_shared: false,
                window: Duration::from_secs(1),
                tenant: Default::default(),
                terms: Default::default(),
                resumes: None,
            },
            Entry::WorkflowPlaced { part, workflow, shards, context },
            Entry::WorkflowStarted { part, workflow, at },
            Entry::RowsLeased { attempt, until: 16 },
            Entry::AttemptClosed { attempt, closed },
            Entry::WorkflowEnded { part, workflow, status: EndStatus::Completed, at, published },
        ];
        let mut state = State::default();
        for entry in &entries {
            assert_eq!(state.apply(entry), Applied::Changed, "{entry:?}");
        }

        let restored: State = decode_value(&encode_value(&state).unwrap()).unwrap();

        assert_eq!(restored, state);
    }
}
