//! The replicated state of the datacenter's ledger, and the rules for conflicting entries.
//!
//! `apply` is total and deterministic: an entry that no longer fits is committed without effect. It
//! does not depend on the time or on workers; leaders use both to decide what to propose.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{
    AttemptId, AttemptNumber, BlobHash, DeltaSeq, EndStatus, Fence, Incarnation, NodeId, PartId,
    ShardId, ShardIndex, SlowWork, WallTime, WorkflowIndex, extension_after,
};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Context, Load, LoadKind, LoadSteering, Pauses, Slice, Steering};
use hyperscale_wire::{AttemptEnd, LoadCause, RefuseAttempt, StopMode, StopReason, Tenant};
use serde::{Deserialize, Serialize};

/// Forgotten parts that are remembered, so that a late offer does not bring one back.
const TOMBSTONES_MAX: usize = 10_000;

/// An entry of the datacenter's ledger.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Entry {
    /// A manager became the leader; the index of this entry is its fencing token.
    LeaderStarted { node: NodeId },
    /// A part was accepted or, if it is known, its job has a new owner.
    PartAccepted {
        part: PartId,
        fence: Fence,
        gate: NodeId,
        plan: BlobHash,
        /// Number of workflows in the plan.
        workflows: u16,
        /// Share of each workflow's load.
        slice: Slice,
        /// Available share of all unique rows.
        rows: Slice,
        /// Other datacenters run the rest of the load.
        is_shared: bool,
        /// Length of a metrics window.
        window: Duration,
        #[serde(default)]
        tenant: Tenant,
    },
    /// The timer of the part started.
    PartStarted { part: PartId, at: WallTime },
    /// The workflow was assigned to workers. This opens the first attempt of each shard.
    WorkflowPlaced {
        part: PartId,
        workflow: WorkflowIndex,
        shards: Vec<Placement>,
        /// Published values that all attempts of the workflow receive.
        context: Context,
    },
    /// All shards were ready, and the workflow starts.
    WorkflowStarted {
        part: PartId,
        workflow: WorkflowIndex,
        /// Time since the start of the job.
        at: Duration,
    },
    /// A shard continues or is retried on another worker.
    AttemptOpened {
        attempt: AttemptId,
        placement: Placement,
        /// Time in the load at which it relieves the previous attempt, which may still be open. Only
        /// proposed if all managers know this field.
        #[serde(default)]
        relieves_at: Option<Duration>,
    },
    /// New shards divide the rest of a shard's load. Only proposed if all managers know this entry.
    ShardSplit {
        /// The shard's last attempt, which may still be open.
        after: AttemptId,
        /// Time in the load from which the new shards send it.
        at: Duration,
        into: Vec<Placement>,
    },
    /// The part's deadline was extended. Only proposed if all managers know this entry.
    DeadlineExtended {
        part: PartId,
        /// Number of earlier extensions.
        earlier: u32,
        grant: Grant,
    },
    /// An attempt starts that is not the first one of its shard.
    AttemptStarted {
        attempt: AttemptId,
        /// Time since the start of the job.
        at: Duration,
    },
    /// An attempt may use more unique rows.
    RowsLeased {
        attempt: AttemptId,
        /// End of the lease, as a row number within the shard's share.
        until: u64,
    },
    /// An attempt was closed. Later metrics do not count.
    AttemptClosed { attempt: AttemptId, closed: Closed },
    /// The part must stop.
    StopAsked {
        part: PartId,
        reason: StopReason,
        mode: StopMode,
        /// Time since the start of the job at which all load must have ended. Data format 1 lacks it.
        #[serde(default)]
        ends_by: Duration,
    },
    /// A workflow must stop.
    WorkflowStopAsked {
        part: PartId,
        workflow: WorkflowIndex,
        /// Client that requested it.
        by: String,
        /// Time since the start of the job at which all load must have ended. Data format 1 lacks it.
        #[serde(default)]
        ends_by: Duration,
    },
    /// A change of the job's load has arrived in this datacenter.
    PartSteered {
        part: PartId,
        /// Complete new setting.
        steering: Steering,
        /// Time since the start of the job at which load is paused or resumed, if it is.
        at: Duration,
    },
    /// A stopping part resumes its paused load, because clean-up steps would never end otherwise.
    PartResumed {
        part: PartId,
        /// Time since the start of the job at which load resumes.
        at: Duration,
    },
    /// A workflow ended.
    WorkflowEnded {
        part: PartId,
        workflow: WorkflowIndex,
        status: EndStatus,
        /// Time since the start of the job.
        at: Duration,
        /// Published values.
        published: BTreeMap<String, Value>,
    },
    /// A workflow has ended in all datacenters, so dependent workflows can start.
    WorkflowSettled {
        part: PartId,
        workflow: WorkflowIndex,
        /// Overall status of all datacenters.
        status: EndStatus,
        /// Time since the start of the job when this was known here.
        at: Duration,
        /// Published values of all datacenters.
        published: BTreeMap<String, Value>,
    },
    /// The part ended.
    PartEnded { part: PartId, status: EndStatus },
    /// The gate has committed the end of the part.
    PartForgotten { part: PartId },
}

/// Placement of an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Placement {
    pub worker: NodeId,
    /// Name of the worker, for gaps: it may be gone before a gate has heard of it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub worker_name: String,
    /// Incarnation of the worker. After a restart, it no longer knows the attempt.
    pub incarnation: Incarnation,
    /// Number of cores.
    pub cores: u32,
    /// The seat whose cores it shares, if it takes no free ones.
    pub beside: Option<AttemptId>,
    /// Thousandths of its core that it needs, if other jobs may share that core.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub portion: Option<u32>,
    /// Share of the workflow's load.
    pub slice: Slice,
    /// Number of unique rows, or of a fixed number of iterations, that it may use before it needs another lease.
    pub rows: u64,
}

/// The work for which a deadline was extended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Grant {
    pub workflow: WorkflowIndex,
    pub work: SlowWork,
    /// Start of the work, as time since the start of the job.
    pub since: Duration,
}

/// Where a shard begins that was split from another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// Time in the load.
    pub at: Duration,
    /// Attempts of the shards that it descends from.
    pub forerunners: u32,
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
    /// Time in the load up to which iterations may have started, if the worker may have missed a
    /// pause and be ahead of the plan.
    pub load_sent: Duration,
    /// Number of unique rows used, if the worker has reported it.
    pub draws_made: Option<u64>,
    /// Published values.
    pub published: BTreeMap<String, Value>,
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
    /// Version of the pauses. Workers apply the highest one that they receive.
    pub turn: u64,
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
    pub grants: Vec<Grant>,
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
    /// Published values, if other datacenters run a share too.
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
    /// Set if it was split from another shard.
    #[serde(default)]
    pub origin: Option<Origin>,
    /// Time in the load from which other shards send its share.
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
    /// Attempt that the cores were first assigned to: itself, unless it shares them.
    pub seat: AttemptId,
    /// As in its placement.
    #[serde(default)]
    pub portion: Option<u32>,
    /// Range of leased unique rows, as row numbers within the shard's share.
    pub rows: (u64, u64),
    /// Start, as time since the start of the job.
    pub started: Option<Duration>,
    /// Time in the load from which the next attempt makes its starts, if that was opened beside it.
    #[serde(default)]
    pub relieved_at: Option<Duration>,
    /// Set once it is closed.
    pub closed: Option<Closed>,
}

impl Part {
    fn open_attempts(&self, id: PartId) -> impl Iterator<Item = (AttemptId, &Attempt)> + '_ {
        self.workflows.iter().zip(0..).flat_map(move |(workflow, index)| {
            workflow.shards().flat_map(move |(shard_index, shard)| {
                let id = shard_id(id, WorkflowIndex(index), shard_index);
                shard.unclosed().map(move |(number, it)| (AttemptId { shard: id, number }, it))
            })
        })
    }

    /// How a workflow has ended for those that wait for it, and the job's time from which they need
    /// not wait any more.
    #[must_use]
    pub fn end_of(&self, workflow: WorkflowIndex) -> Option<&(EndStatus, Duration)> {
        let workflow = self.workflows.get(usize::from(workflow.0))?;
        if self.is_shared { workflow.settled.as_ref() } else { workflow.ended.as_ref() }
    }

    /// How the load of a workflow is steered.
    #[must_use]
    pub fn load_steering(&self, workflow: WorkflowIndex) -> LoadSteering {
        LoadSteering {
            version: self.turn,
            pauses: self.pauses.clone(),
            amount: self.steering.amounts.get(&workflow).copied(),
        }
    }
}

impl Shard {
    fn new(id: ShardId, placement: &Placement, rows_from: u64, origin: Option<Origin>) -> Self {
        let seat = placement.beside.unwrap_or(AttemptId { shard: id, number: number_of(1) });
        let attempts = vec![Attempt::new(placement, seat, rows_from)];
        Self { slice: placement.slice.clone(), attempts, origin, split_at: None }
    }

    /// The newest attempt with its number, if it is open.
    #[must_use]
    pub fn open(&self) -> Option<(AttemptNumber, &Attempt)> {
        let newest = self.attempts.last().filter(|attempt| attempt.closed.is_none())?;
        Some((number_of(self.attempts.len()), newest))
    }

    /// All open attempts: the newest, and those that were relieved and finish their iterations.
    pub fn unclosed(&self) -> impl Iterator<Item = (AttemptNumber, &Attempt)> {
        let numbered = (1..).map(AttemptNumber).zip(&self.attempts);
        numbered.filter(|(_, attempt)| attempt.closed.is_none())
    }

    /// Iterations of a fixed number that no further attempt runs.
    #[must_use]
    pub fn iterations_used(&self, load: &Load) -> u64 {
        Self::iterations_used_by(&self.attempts, load)
    }

    /// Iterations that the closed ones among these attempts have begun, or may have. A load that runs
    /// once is run again unless it has finished: other workflows need what it publishes.
    pub(crate) fn iterations_used_by(attempts: &[Attempt], load: &Load) -> u64 {
        let is_leased = load.kind() == LoadKind::Iterations && !matches!(load, Load::Once { .. });
        attempts.iter().fold(0, |used, attempt| {
            let Some(closed) = &attempt.closed else { return used };
            (used + closed.iterations).max(if is_leased { attempt.rows_end() } else { 0 })
        })
    }

    /// The load's time up to which earlier attempts may send starts, or may have sent them ahead of it.
    #[must_use]
    pub fn load_sent(&self) -> Duration {
        Self::load_sent_by(&self.attempts).max(self.origin.map_or(Duration::ZERO, |it| it.at))
    }

    pub(crate) fn load_sent_by(attempts: &[Attempt]) -> Duration {
        let sent = |attempt: &Attempt| {
            attempt.relieved_at.or_else(|| attempt.closed.as_ref().map(|closed| closed.load_sent))
        };
        attempts.iter().filter_map(sent).max().unwrap_or_default()
    }

    /// The first draw of unique rows that none of its attempts can have made.
    #[must_use]
    pub fn rows_end(&self) -> u64 {
        self.attempts.last().map_or(0, Attempt::rows_end)
    }

    /// The same for a slice that is split from it.
    #[must_use]
    pub fn rows_end_of(&self, slice: &Slice) -> u64 {
        self.slice.global(self.rows_end()).map_or(0, |end| slice.count(end))
    }

    /// How many workers it took down.
    #[must_use]
    pub fn losses(&self) -> usize {
        let causes = self.closed().filter_map(|closed| closed.why.gap_cause());
        causes.filter(|cause| !matches!(cause, LoadCause::WorkerDrained | LoadCause::Moved)).count()
    }

    /// Why workers refused it.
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

fn number_of(count: usize) -> AttemptNumber {
    AttemptNumber(u32::try_from(count).unwrap_or(u32::MAX))
}

impl Workflow {
    /// Each shard with its index.
    pub fn shards(&self) -> impl Iterator<Item = (ShardIndex, &Shard)> {
        self.shards.iter().zip(0..).map(|(shard, index)| (ShardIndex(index), shard))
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
    /// Applies a committed entry.
    pub fn apply(&mut self, entry: &Entry) -> Applied {
        match self.try_apply(entry) {
            Some(()) => Applied::Changed,
            None => Applied::Ignored,
        }
    }

    /// `None` if the entry no longer fits.
    fn try_apply(&mut self, entry: &Entry) -> Option<()> {
        match entry {
            Entry::LeaderStarted { .. } => {}
            Entry::PartAccepted {
                part,
                fence,
                gate,
                plan,
                workflows,
                slice,
                rows,
                is_shared,
                window,
                tenant,
            } => {
                if self.forgotten.contains(part) {
                    return None;
                }
                let known = self.parts.entry(*part).or_insert_with(|| Part {
                    fence: *fence,
                    gate: *gate,
                    plan: *plan,
                    slice: slice.clone(),
                    rows: rows.clone(),
                    is_shared: *is_shared,
                    window: *window,
                    started: None,
                    stop: None,
                    ends_by: None,
                    steering: Steering::default(),
                    pauses: Pauses::default(),
                    turn: 0,
                    workflows: vec![Workflow::default(); usize::from(*workflows)],
                    context: Context::default(),
                    ended: None,
                    tenant: tenant.clone(),
                    grants: Vec::new(),
                });
                if *fence < known.fence {
                    return None;
                }
                (known.fence, known.gate, known.tenant) = (*fence, *gate, tenant.clone());
            }
            Entry::PartStarted { part, at } => {
                let part = self.live(*part)?;
                part.started.is_none().then_some(())?;
                part.started = Some(*at);
            }
            Entry::WorkflowPlaced { part, workflow, shards, context } => {
                let index = *workflow;
                let part_state = self.live(*part)?;
                let is_returned = matches!(part_state.stop, Some((StopReason::Returned, _)));
                (!is_returned).then_some(())?;
                let workflow = self.live_workflow(*part, index)?;
                workflow.shards.is_empty().then_some(())?;
                shards.iter().all(|placement| self.has_seat(*part, placement)).then_some(())?;
                let workflow = self.live_workflow(*part, index)?;
                workflow.context = context.clone();
                workflow.shards = (shards.iter().zip(0..))
                    .map(|(placement, shard)| {
                        let shard = shard_id(*part, index, ShardIndex(shard));
                        Shard::new(shard, placement, 0, None)
                    })
                    .collect();
            }
            Entry::WorkflowStarted { part, workflow, at } => {
                let workflow = self.live_workflow(*part, *workflow)?;
                workflow.started.is_none().then_some(())?;
                workflow.started = Some(*at);
                for shard in &mut workflow.shards {
                    let newest = shard.attempts.last_mut().filter(|a| a.closed.is_none());
                    if let Some(attempt) = newest {
                        attempt.started = Some(*at);
                    }
                }
            }
            Entry::AttemptOpened { attempt, placement, relieves_at } => {
                let shard = self.live_shard(attempt.shard)?;
                let is_next = number_of(shard.attempts.len() + 1) == attempt.number;
                let is_free = shard.open().is_none() || relieves_at.is_some();
                (is_next && is_free && shard.split_at.is_none()).then_some(())?;
                self.has_seat(attempt.shard.part_id(), placement).then_some(())?;
                let seat = placement.beside.unwrap_or(*attempt);
                let shard = self.live_shard(attempt.shard)?;
                let rows_from = shard.rows_end();
                if let Some(previous) = shard.attempts.last_mut() {
                    previous.relieved_at = *relieves_at;
                }
                shard.attempts.push(Attempt::new(placement, seat, rows_from));
            }
            Entry::ShardSplit { after, at, into } => self.split(*after, *at, into)?,
            Entry::DeadlineExtended { part, earlier, grant } => {
                let part = self.live(*part).filter(|part| part.stop.is_none())?;
                extension_after(*earlier)?;
                (u32::try_from(part.grants.len()) == Ok(*earlier)).then_some(())?;
                part.grants.push(*grant);
            }
            Entry::AttemptStarted { attempt, at } => {
                let attempt = self.open_attempt(*attempt)?;
                attempt.started.is_none().then_some(())?;
                attempt.started = Some(*at);
            }
            Entry::RowsLeased { attempt, until } => {
                let attempt = self.open_attempt(*attempt)?;
                (*until > attempt.rows.1 && attempt.relieved_at.is_none()).then_some(())?;
                attempt.rows.1 = *until;
            }
            Entry::AttemptClosed { attempt, closed } => {
                self.open_attempt(*attempt)?.closed = Some(closed.clone());
            }
            Entry::StopAsked { part, reason, mode, ends_by } => {
                let part = self.live(*part)?;
                if *reason == StopReason::Returned {
                    let has_begun = part.workflows.iter().any(|w| !w.shards.is_empty());
                    (!has_begun && part.stop.is_none()).then_some(())?;
                }
                part.ends_by.get_or_insert(*ends_by);
                match &mut part.stop {
                    // The first reason stays; a sharper mode counts.
                    Some((_, known)) if *known >= *mode => return None,
                    Some((_, known)) => *known = *mode,
                    None => part.stop = Some((reason.clone(), *mode)),
                }
            }
            Entry::WorkflowStopAsked { part, workflow, by, ends_by } => {
                let workflow = self.live_workflow(*part, *workflow)?;
                workflow.stopped_by.is_none().then_some(())?;
                (workflow.stopped_by, workflow.ends_by) = (Some(by.clone()), Some(*ends_by));
            }
            Entry::PartSteered { part, steering, at } => {
                let part = self.live(*part)?;
                let is_newer = steering.version > part.steering.version;
                (is_newer && part.stop.is_none()).then_some(())?;
                part.turn += 1;
                match (part.steering.is_paused, steering.is_paused) {
                    (false, true) => part.pauses.pause(*at),
                    (true, false) => part.pauses.resume(*at),
                    (false, false) | (true, true) => {}
                }
                part.steering = steering.clone();
            }
            Entry::PartResumed { part, at } => {
                let part = self.live(*part)?;
                (part.stop.is_some() && part.steering.is_paused).then_some(())?;
                part.turn += 1;
                part.steering.is_paused = false;
                part.pauses.resume(*at);
            }
            Entry::WorkflowEnded { part, workflow, status, at, published } => {
                let index = *workflow;
                let workflow = self.live_workflow(*part, index)?;
                workflow
                    .shards
                    .iter()
                    .all(|shard| shard.unclosed().next().is_none())
                    .then_some(())?;
                workflow.ended = Some((status.clone(), *at));
                let part = self.live(*part)?;
                if part.is_shared {
                    let workflow = part.workflows.get_mut(usize::from(index.0))?;
                    workflow.published.clone_from(published);
                } else if !published.is_empty() {
                    part.context.layers.insert(index, published.clone());
                }
            }
            Entry::WorkflowSettled { part, workflow, status, at, published } => {
                let part = self.live(*part).filter(|part| part.is_shared)?;
                let index = *workflow;
                let workflow = part.workflows.get_mut(usize::from(index.0))?;
                (workflow.ended.is_some() && workflow.settled.is_none()).then_some(())?;
                workflow.settled = Some((status.clone(), *at));
                if !published.is_empty() {
                    part.context.layers.insert(index, published.clone());
                }
            }
            Entry::PartEnded { part, status } => {
                let part = self.live(*part)?;
                part.workflows.iter().all(|w| w.ended.is_some()).then_some(())?;
                part.ended = Some(status.clone());
            }
            Entry::PartForgotten { part } => {
                self.parts.get(part).filter(|part| part.ended.is_some())?;
                self.parts.remove(part);
                self.forgotten.insert(*part);
                if self.forgotten.len() > TOMBSTONES_MAX {
                    self.forgotten.pop_first(); // Ids rise with time: the oldest job.
                }
            }
        }
        Some(())
    }

    fn split(&mut self, after: AttemptId, at: Duration, into: &[Placement]) -> Option<()> {
        let (part, index) = (after.shard.part_id(), after.shard.workflow);
        into.iter().all(|placement| self.has_seat(part, placement)).then_some(())?;
        let known = self.live_workflow(part, index)?.shards.len();
        let numbers = u16::try_from(known).ok()?..u16::try_from(known + into.len()).ok()?;
        let shard = self.live_shard(after.shard)?;
        (number_of(shard.attempts.len()) == after.number && shard.split_at.is_none())
            .then_some(())?;
        shard.split_at = Some(at);
        if let Some(open) = shard.attempts.last_mut().filter(|last| last.closed.is_none()) {
            open.relieved_at = Some(at);
        }
        let forerunners = shard.origin.map_or(0, |it| it.forerunners) + after.number.0;
        let new = into.iter().zip(numbers).map(|(placement, number)| {
            let (id, origin) =
                (shard_id(part, index, ShardIndex(number)), Origin { at, forerunners });
            Shard::new(id, placement, shard.rows_end_of(&placement.slice), Some(origin))
        });
        let new: Vec<Shard> = new.collect();
        self.live_workflow(part, index)?.shards.extend(new);
        Some(())
    }

    /// Whether the part was here and is done with.
    #[must_use]
    pub fn is_forgotten(&self, part: PartId) -> bool {
        self.forgotten.contains(&part)
    }

    /// The shard, if its part is known.
    #[must_use]
    pub fn shard(&self, id: ShardId) -> Option<&Shard> {
        let part = self.parts.get(&id.part_id())?;
        let workflow = part.workflows.get(usize::from(id.workflow.0))?;
        workflow.shards.get(usize::from(id.shard.0))
    }

    /// The attempt, if its part is known.
    #[must_use]
    pub fn attempt(&self, id: AttemptId) -> Option<&Attempt> {
        let index = usize::try_from(id.number.0.checked_sub(1)?).ok()?;
        self.shard(id.shard)?.attempts.get(index)
    }

    /// All attempts that are open.
    pub fn open_attempts(&self) -> impl Iterator<Item = (AttemptId, &Attempt)> + '_ {
        self.parts.iter().flat_map(|(&id, part)| part.open_attempts(id))
    }

    /// Those of one part.
    pub fn open_attempts_of(&self, id: PartId) -> impl Iterator<Item = (AttemptId, &Attempt)> + '_ {
        self.parts.get(&id).into_iter().flat_map(move |part| part.open_attempts(id))
    }

    /// Whether a placement takes free cores, or may share those that it names: with its own part, or
    /// with other jobs if all of them allow that.
    fn has_seat(&self, part: PartId, placement: &Placement) -> bool {
        let Some(seat) = placement.beside else { return true };
        let place = (seat, placement.worker, placement.incarnation, placement.cores);
        let holders = || {
            let all = self.open_attempts();
            all.filter(move |(_, it)| (it.seat, it.worker, it.incarnation, it.cores) == place)
        };
        let is_shared =
            placement.portion.is_some() && holders().all(|(_, it)| it.portion.is_some());
        holders().any(|(id, _)| is_shared || id.shard.part_id() == part)
    }

    fn live(&mut self, part: PartId) -> Option<&mut Part> {
        self.parts.get_mut(&part).filter(|part| part.ended.is_none())
    }

    fn live_workflow(&mut self, part: PartId, workflow: WorkflowIndex) -> Option<&mut Workflow> {
        let workflows = &mut self.live(part)?.workflows;
        workflows.get_mut(usize::from(workflow.0)).filter(|workflow| workflow.ended.is_none())
    }

    fn live_shard(&mut self, id: ShardId) -> Option<&mut Shard> {
        let workflow = self.live_workflow(id.part_id(), id.workflow)?;
        workflow.shards.get_mut(usize::from(id.shard.0))
    }

    fn open_attempt(&mut self, id: AttemptId) -> Option<&mut Attempt> {
        let index = usize::try_from(id.number.0.checked_sub(1)?).ok()?;
        self.live_shard(id.shard)?
            .attempts
            .get_mut(index)
            .filter(|attempt| attempt.closed.is_none())
    }
}

impl Attempt {
    fn new(placement: &Placement, seat: AttemptId, rows_from: u64) -> Self {
        Self {
            worker: placement.worker,
            worker_name: placement.worker_name.clone(),
            incarnation: placement.incarnation,
            cores: placement.cores,
            seat,
            portion: placement.portion,
            relieved_at: None,
            rows: (rows_from, rows_from.saturating_add(placement.rows)),
            started: None,
            closed: None,
        }
    }
}

/// The id of a shard of a part.
#[must_use]
pub const fn shard_id(part: PartId, workflow: WorkflowIndex, shard: ShardIndex) -> ShardId {
    ShardId { job: part.job, part: part.part, workflow, shard }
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
            beside: None,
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
