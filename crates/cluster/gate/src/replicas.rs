//! Replicas of a job's metrics on the other gates.
//!
//! The owner adds new metrics to its own state, stores them, and sends them to all other gates. It
//! acknowledges them to managers only after a majority of gates has stored them. The next owner
//! asks a majority and continues from the most recent replica, so it has everything that was
//! acknowledged.
//!
//! A [`ReplicaPosition`] (`mark` in messages) identifies the version of a replica: the fencing
//! token of its owner, and the number of updates from that owner. A replica only accepts updates
//! from the owner with the highest known fencing token. A new owner first sends its whole state to
//! each gate. Other updates that a replica may contain were never acknowledged, so the managers
//! send them again.
//!
//! A gate that replaces a lost one has no replicas at first, although its predecessor may have been
//! part of the majority. Until it has received the whole state of a job that is older than itself,
//! the next owner does not count its response.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use hyperscale_metrics::{Delta, Period};
use hyperscale_model::{AttemptId, BlobHash, DeltaSeq, Fence, JobId, NodeId, Pressure, Time};
use hyperscale_resilience::{PressureConfig, PressureGauge};
use hyperscale_results::EventRecord;
use hyperscale_wire::{
    EncodeError, GateToGate, Message, PartReport, ReplicaPosition, Subject, decode_value,
    encode_value,
};
use serde::{Deserialize, Deserializer, Serialize};

use crate::Gate;
use crate::export_progress::Exported;
use crate::io::{Event, Output, StoredMetrics};
use crate::statistics::Statistics;

/// Maximum bytes of changes in one message.
const CHANGES_BYTES: usize = 512 << 10;
/// Number of change batches kept for lagging gates; a gate further behind gets the whole state.
const BATCHES_KEPT: usize = 64;

/// The state of a job that must survive a restart: metrics, events, and the latest reports.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Checkpoint<'a> {
    pub(crate) mark: ReplicaPosition,
    #[serde(deserialize_with = "of_any_release")]
    pub(crate) statistics: Cow<'a, Statistics>,
    pub(crate) events: Cow<'a, VecDeque<EventRecord>>,
    pub(crate) last_event: u64,
    /// Number of load changes that already have an event.
    pub(crate) steers: usize,
    pub(crate) reports: Vec<Option<PartReport>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) exported: Option<Exported>,
}

fn of_any_release<'a, 'de, D: Deserializer<'de>>(from: D) -> Result<Cow<'a, Statistics>, D::Error> {
    let mut statistics = Statistics::deserialize(from)?;
    statistics.account_for_totals();
    Ok(Cow::Owned(statistics))
}

impl Checkpoint<'static> {
    pub(crate) fn empty(window: Duration) -> Self {
        Self {
            mark: ReplicaPosition::default(),
            statistics: Cow::Owned(Statistics::new(window)),
            events: Cow::Owned(VecDeque::new()),
            last_event: 0,
            steers: 0,
            reports: Vec::new(),
            exported: None,
        }
    }

    fn take(&mut self, change: Change) {
        match change {
            Change::Delta(delta) => {
                self.statistics.to_mut().add(&delta);
            }
            Change::Event(event) => {
                if event.id > self.last_event {
                    self.last_event = event.id;
                    keep_event(self.events.to_mut(), event);
                }
            }
            Change::Periods { periods, is_by_part } => {
                self.statistics.to_mut().keep_periods(&periods, is_by_part);
            }
            Change::Exported(exported) => self.exported = Some(exported),
            Change::Steers(steers) => self.steers = steers,
            Change::Report(report) => {
                let index = usize::from(report.part.part.0);
                if self.reports.len() <= index {
                    self.reports.resize(index + 1, None);
                }
                self.reports[index] = Some(*report);
            }
        }
    }
}

pub(crate) fn keep_event(events: &mut VecDeque<EventRecord>, event: EventRecord) {
    if events.len() >= EVENTS_MAX {
        events.pop_front();
    }
    events.push_back(event);
}

/// Stored changes up to this many bytes never trigger a full checkpoint.
const CHANGES_SMALL: usize = 256 << 10;

/// Bytes on disk of a job's full checkpoint and of the changes after it.
#[derive(Debug)]
pub(crate) struct StoredBytes {
    whole: usize,
    changes: usize,
}

impl StoredBytes {
    /// Whether more changes can be appended. Otherwise a full checkpoint is written, which keeps
    /// the total written at most twice the size of the changes.
    fn takes(&self, bytes: usize) -> bool {
        self.changes + bytes <= self.whole.max(CHANGES_SMALL)
    }
}

/// An incremental update of a [`Checkpoint`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Change {
    Delta(Box<Delta>),
    Event(EventRecord),
    /// New value of [`Checkpoint::steers`].
    Steers(usize),
    Report(Box<PartReport>),
    /// The periods that thresholds evaluate. Gates before 0.2.0 cannot read it.
    Periods {
        periods: Vec<Period>,
        is_by_part: bool,
    },
    /// Only sent if all gates have [`Revision::RECOVERY`](hyperscale_wire::Revision).
    Exported(Exported),
}

/// Durably counted progress, for the manager: attempt, last delta, iterations, job time reached.
pub(crate) type Acknowledgment = (AttemptId, DeltaSeq, u64, Duration);

/// The owner's view of the replicas of one job.
#[derive(Debug)]
pub(crate) struct Replication {
    position: u64,
    /// Up to here, this owner or an earlier one may have acknowledged the changes.
    promised: u64,
    /// The newest changes, with the position that each leads to.
    kept: VecDeque<(u64, Vec<u8>)>,
    gates: BTreeMap<NodeId, ReplicaProgress>,
    /// Acknowledgments that wait for a majority to reach their position.
    acknowledgments: VecDeque<(u64, Vec<Acknowledgment>)>,
    /// Fill level of that queue: workers send less often while other gates are slow.
    gauge: PressureGauge,
}

/// The update that a replica needs.
#[derive(Debug, PartialEq, Eq)]
enum ReplicaUpdate {
    Nothing,
    /// The changes, each with the position that it leads to.
    Changes(Vec<(u64, Vec<u8>)>),
    /// The whole state.
    All,
}

/// Progress of one gate's replica.
#[derive(Debug, Default)]
struct ReplicaProgress {
    /// Position that it has confirmed to this owner.
    held: u64,
    /// Position of the last update sent to it, and the time of sending.
    sent: Option<(u64, Time)>,
    /// Whether it comes from another owner, so that changes cannot be applied to it.
    is_foreign: bool,
}

impl Replication {
    /// Unless `is_empty`, the owner starts with metrics that other gates must first receive in
    /// full.
    pub(crate) fn new(is_empty: bool) -> Self {
        Self {
            position: u64::from(!is_empty),
            promised: u64::from(!is_empty),
            kept: VecDeque::new(),
            gates: BTreeMap::new(),
            acknowledgments: VecDeque::new(),
            gauge: PressureGauge::new(PressureConfig::DEFAULT),
        }
    }

    /// Backpressure from the acknowledgments that wait for a majority.
    fn pressure(&mut self, now: Time) -> Pressure {
        self.gauge.read(now, self.acknowledgments.len() as u64, BATCHES_KEPT as u64)
    }

    pub(crate) fn connect(&mut self, gate: NodeId) {
        self.gates.entry(gate).or_default().sent = None;
    }

    /// Forgets the replicas of gates that have lost their vote, and so count for no majority.
    fn forget_others(&mut self, votes: impl Fn(NodeId) -> bool) {
        self.gates.retain(|gate, _| votes(*gate));
    }

    pub(crate) const fn position(&self) -> u64 {
        self.position
    }

    /// The position that a majority is known to have stored.
    pub(crate) const fn promised(&self) -> u64 {
        self.promised
    }

    /// Adds changes, which are acknowledged once a majority has them.
    pub(crate) fn add(&mut self, changes: Vec<Vec<u8>>, acknowledgments: Vec<Acknowledgment>) {
        for changes in changes {
            self.position += 1;
            self.kept.push_back((self.position, changes));
        }
        while self.kept.len() > BATCHES_KEPT {
            self.kept.pop_front();
        }
        self.acknowledgments.push_back((self.position, acknowledgments));
    }

    fn on_held(&mut self, gate: NodeId, fence: Fence, mark: ReplicaPosition) {
        let replica = self.gates.entry(gate).or_default();
        replica.is_foreign = mark.fence != fence && mark != ReplicaPosition::default();
        if mark.fence == fence {
            replica.held = replica.held.max(mark.position);
        }
        if replica.sent.is_some_and(|(sent, _)| sent <= replica.held) {
            replica.sent = None;
        }
    }

    /// The highest position that `others` other voters have confirmed.
    fn held_by(&self, others: usize, votes: impl Fn(NodeId) -> bool) -> u64 {
        let replicas = self.gates.iter().filter(|(gate, _)| votes(**gate));
        let mut held: Vec<u64> = replicas.map(|(_, replica)| replica.held).collect();
        held.sort_unstable_by(|a, b| b.cmp(a));
        match others {
            0 => self.position,
            others => held.get(others - 1).copied().unwrap_or(0),
        }
    }

    /// Whether `others` other voters have everything acknowledged, even under an earlier set of
    /// voters.
    pub(crate) fn is_with_majority(&self, others: usize, votes: impl Fn(NodeId) -> bool) -> bool {
        self.held_by(others, votes) >= self.promised
    }

    /// Discards pending acknowledgments. A new leader treats the first one of an attempt as all
    /// that was counted, and may close the attempt there, so it must get a single cumulative one.
    pub(crate) fn withdraw_acknowledgments(&mut self) {
        self.acknowledgments.iter_mut().for_each(|(_, waiting)| waiting.clear());
    }

    /// Takes the acknowledgments whose changes this gate and `others` more have stored.
    pub(crate) fn take_acknowledgments(&mut self, others: usize) -> Vec<Acknowledgment> {
        let safe = self.held_by(others, |_| true);
        self.promised = self.promised.max(safe);
        let mut taken = Vec::new();
        while self.acknowledgments.front().is_some_and(|(position, _)| *position <= safe) {
            taken.extend(self.acknowledgments.pop_front().map(|(_, a)| a).unwrap_or_default());
        }
        taken
    }

    /// The update to send to a gate. One that `is_younger` than the job gets the whole state first:
    /// with only a part, it would pass for a gate that has everything acknowledged.
    fn due(
        &mut self,
        now: Time,
        gate: NodeId,
        is_younger: bool,
        resend: Duration,
    ) -> ReplicaUpdate {
        let (position, kept) = (self.position, &self.kept);
        let replica = self.gates.entry(gate).or_default();
        if replica.held >= position {
            return ReplicaUpdate::Nothing;
        }
        let from = match replica.sent {
            Some((sent, at)) if now < at + resend => sent,
            Some(_) | None => replica.held,
        };
        if from >= position {
            return ReplicaUpdate::Nothing;
        }
        replica.sent = Some((position, now));
        let is_kept = kept.front().is_some_and(|(first, _)| *first <= from + 1);
        let is_first = is_younger && replica.held == 0;
        if !is_kept || replica.is_foreign || is_first {
            return ReplicaUpdate::All;
        }
        ReplicaUpdate::Changes(kept.iter().filter(|(at, _)| *at > from).cloned().collect())
    }
}

/// A takeover that waits longer than this for other gates' replicas is logged.
const SLOW_TAKEOVER: Duration = Duration::from_secs(10);

/// A takeover in progress: the positions of the job's replicas on other gates.
#[derive(Debug)]
pub(crate) struct Takeover {
    fence: Fence,
    since: Time,
    /// Whether the delay was logged.
    is_logged: bool,
    asked_at: Option<Time>,
    held: BTreeMap<NodeId, ReplicaPosition>,
    /// Since when only the plan is missing, and when others were last asked for it.
    plan_missing: Option<(Time, Time)>,
}

/// This gate's replicas of jobs that other gates own, or that it is taking over.
#[derive(Debug, Default)]
pub(crate) struct ReplicaStore {
    held: BTreeMap<JobId, Checkpoint<'static>>,
    /// Highest fencing token seen for each job.
    fences: BTreeMap<JobId, Fence>,
    /// Full replicas that are being fetched.
    whole: BTreeMap<JobId, (NodeId, ReplicaPosition, BlobHash)>,
    takeovers: BTreeMap<JobId, Takeover>,
    written: BTreeMap<JobId, StoredBytes>,
}

impl ReplicaStore {
    pub(crate) fn get(&self, job: JobId) -> Option<&Checkpoint<'static>> {
        self.held.get(&job)
    }

    /// Removes a job's replica for its new owner, whose next checkpoint is then a full one.
    pub(crate) fn take(&mut self, job: JobId) -> Option<Checkpoint<'static>> {
        self.written.remove(&job);
        self.held.remove(&job)
    }

    /// Drops the fencing token of a forgotten job.
    pub(crate) fn forget(&mut self, job: JobId) {
        self.fences.remove(&job);
    }
}

impl Gate {
    /// Starts taking over the jobs assigned to this gate, and releases those that it has lost.
    pub(crate) fn sync_owned_jobs(&mut self, now: Time) {
        let takes_part = self.takes_part();
        let fence_of = |job: &JobId| {
            let state = self.state.jobs.get(job).filter(|_| takes_part);
            state.filter(|state| state.gate == self.config.node).map(|state| state.fence)
        };
        let lost: Vec<JobId> = (self.owned_jobs.iter())
            .filter(|(job, owned)| fence_of(job) != Some(owned.fence()))
            .map(|(&job, _)| job)
            .collect();
        for job in lost {
            self.release_job(job);
        }
        let owned: BTreeMap<JobId, Fence> = (self.state.jobs.iter())
            .filter(|(_, state)| state.ended.is_none() && state.gate == self.config.node)
            .filter(|(job, _)| takes_part && !self.owned_jobs.contains_key(*job))
            .map(|(&job, state)| (job, state.fence))
            .collect();
        self.replicas.takeovers.retain(|job, known| owned.get(job) == Some(&known.fence));
        for (job, fence) in owned {
            self.replicas.takeovers.entry(job).or_insert(Takeover {
                fence,
                since: now,
                is_logged: false,
                asked_at: None,
                held: BTreeMap::new(),
                plan_missing: None,
            });
        }
        self.review_takeovers(now);
    }

    /// Advances each takeover: asks a majority for their positions, then fetches the newest
    /// replica.
    pub(crate) fn review_takeovers(&mut self, now: Time) {
        let peers: BTreeSet<NodeId> = self.peers.linked_voters().collect();
        let (resend, others) = (self.config.resend, self.peers.others_needed());
        let node = self.config.node;
        let mut ready = Vec::new();
        let mut messages = Vec::new();
        let mut stuck = Vec::new();
        for (&job, takeover) in &mut self.replicas.takeovers {
            let own = self.replicas.held.get(&job).map(|replica| replica.mark).unwrap_or_default();
            takeover.held.retain(|gate, _| peers.contains(gate));
            let best = takeover.held.iter().max_by_key(|(_, mark)| **mark);
            let is_due = takeover.asked_at.is_none_or(|asked| now >= asked + resend);
            let counts = |gate: NodeId| {
                let held = if gate == node { Some(&own) } else { takeover.held.get(&gate) };
                let is_empty = held.is_none_or(|mark| *mark == ReplicaPosition::default());
                !is_empty || self.state.predates_job(gate, job)
            };
            let voters = &self.peers.electorate().voters;
            let younger = voters.iter().filter(|gate| !counts(**gate)).count();
            let needed = self.peers.majority().min(self.peers.voters() - younger);
            let told = std::iter::once(&node).chain(takeover.held.keys());
            if takeover.held.len() < others || told.filter(|gate| counts(**gate)).count() < needed {
                if is_due {
                    takeover.asked_at = Some(now);
                    let fence = takeover.fence;
                    let silent = peers
                        .iter()
                        .filter(|gate| !counts(**gate) || !takeover.held.contains_key(gate));
                    messages.extend(silent.map(|&gate| {
                        (gate, Message::GateToGate(GateToGate::CopyAsked { job, fence }))
                    }));
                }
                if !takeover.is_logged && now >= takeover.since + SLOW_TAKEOVER {
                    takeover.is_logged = true;
                    let told = |gate: &NodeId| *gate == node || takeover.held.contains_key(gate);
                    let gates = voters.iter().copied().filter(|gate| !told(gate)).collect();
                    stuck.push(Event::JobUnrecovered { job, gates });
                }
                continue;
            }
            match best {
                Some((&gate, mark)) if *mark > own && others > 0 => {
                    if is_due {
                        takeover.asked_at = Some(now);
                        messages.push((gate, Message::GateToGate(GateToGate::CopyWanted { job })));
                    }
                }
                Some(_) | None => ready.push((job, takeover.fence)),
            }
        }
        stuck.into_iter().for_each(|event| self.event(event));
        messages.into_iter().for_each(|(gate, message)| self.send(gate, message));
        for (job, fence) in ready {
            if self.load_job(now, job, fence) || self.has_lost_plan(now, job, fence) {
                self.replicas.takeovers.remove(&job);
            }
        }
    }

    /// Fetches the missing plan of a job in takeover. After `stop_wait`, the gate owns the job
    /// without a plan, in order to end it.
    fn has_lost_plan(&mut self, now: Time, job: JobId, fence: Fence) -> bool {
        let (resend, wait) = (self.config.resend, self.config.stop_wait);
        let Some(takeover) = self.replicas.takeovers.get_mut(&job) else { return false };
        let (since, asked_at) = takeover.plan_missing.get_or_insert((now, now));
        let (since, is_due) = (*since, now >= *asked_at + resend);
        if now >= since + wait {
            let why = "its plan was lost: no reachable gate or manager has it".to_owned();
            self.load_job_with_plan(now, job, fence, Err(why));
            return true;
        }
        if is_due {
            let is_first = *asked_at == since;
            *asked_at = now;
            if is_first {
                self.event(Event::PlanMissing { job });
            }
            self.fetch_missing_blobs(now);
        }
        false
    }

    /// Releases a job to another owner; the metrics counted here become a replica.
    fn release_job(&mut self, job: JobId) {
        let Some(owned) = self.owned_jobs.remove(&job) else { return };
        let is_over = self.state.jobs.get(&job).is_none_or(|job| job.ended.is_some());
        let (checkpoint, watchers) = owned.into_replica();
        if !is_over {
            self.replicas.fences.insert(job, checkpoint.mark.fence);
            self.replicas.held.insert(job, checkpoint);
        } else {
            // The end came in a snapshot, so no entry will clean up.
            self.forget_replicas(job);
        }
        for watcher in watchers {
            self.respond_not_owned(watcher);
        }
    }

    /// Releases a job for which another node has seen a higher fencing token. Its watchers are
    /// redirected even if the other gates are unreachable.
    pub(crate) fn on_deposed(&mut self, subject: Subject, held: Fence) {
        if let Subject::Job(job) = subject
            && self.owned_jobs.get(&job).is_some_and(|owned| owned.fence() < held)
        {
            self.release_job(job);
        }
    }

    /// Acknowledges to managers what a majority has stored, and updates lagging replicas.
    pub(crate) fn review_replicas(&mut self, now: Time, job: JobId) {
        let others = self.peers.others_needed();
        let (resend, linked): (_, Vec<NodeId>) =
            (self.config.resend, self.peers.linked_voters().collect());
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        owned.replication.forget_others(|gate| self.peers.votes(gate));
        let pressure = owned.replication.pressure(now);
        let acknowledgments = owned.replication.take_acknowledgments(others);
        let fence = owned.fence();
        let mut messages = Vec::new();
        let mut behind = Vec::new();
        for gate in linked {
            let is_younger = !self.state.predates_job(gate, job);
            match owned.replication.due(now, gate, is_younger, resend) {
                ReplicaUpdate::Nothing => {}
                ReplicaUpdate::All => behind.push(gate),
                ReplicaUpdate::Changes(changes) => {
                    messages.extend(changes.into_iter().map(|(position, changes)| {
                        let mark = ReplicaPosition { fence, position };
                        (gate, Message::GateToGate(GateToGate::Copy { job, mark, changes }))
                    }));
                }
            }
        }
        if !behind.is_empty() {
            match self.offer_full_replica(now, job) {
                Some(whole) => behind.into_iter().for_each(|gate| self.send(gate, whole.clone())),
                None => return,
            }
        }
        messages.into_iter().for_each(|(gate, message)| self.send(gate, message));
        for (attempt, through, iterations, until) in acknowledgments {
            let datacenter = (self.state.jobs.get(&job))
                .and_then(|job| job.parts.get(usize::from(attempt.shard.part.0)))
                .map(|(target, _)| target.datacenter.clone());
            if let Some(leader) =
                datacenter.and_then(|datacenter| self.datacenters.leader_of(&datacenter))
            {
                let ack = Message::DeltaAck { attempt, through, iterations, until, pressure };
                self.send(leader, ack);
            }
        }
    }

    /// A job's full checkpoint, encoded for transfer and storage.
    fn encoded(&self, job: JobId) -> Option<(ReplicaPosition, Result<Vec<u8>, EncodeError>)> {
        if let Some(owned) = self.owned_jobs.get(&job) {
            let checkpoint = owned.checkpoint();
            return Some((checkpoint.mark, encode_value(&checkpoint)));
        }
        self.replicas.held.get(&job).map(|replica| (replica.mark, encode_value(replica)))
    }

    /// Stores a job's full checkpoint as a temporary blob, and returns the message that offers it.
    fn offer_full_replica(&mut self, now: Time, job: JobId) -> Option<Message> {
        let (mark, bytes) = self.encoded(job)?;
        match bytes {
            Ok(bytes) => {
                let hash = self.blobs.insert(Bytes::from(bytes));
                self.peers.keep(now, hash);
                Some(Message::GateToGate(GateToGate::WholeCopy { job, mark, hash }))
            }
            Err(error) => {
                self.log_malformed("checkpoint", &error);
                None
            }
        }
    }

    /// The highest known fencing token of a job that has not ended.
    fn highest_fence(&self, job: JobId) -> Option<Fence> {
        let state = self.state.jobs.get(&job).filter(|job| job.ended.is_none())?;
        let told = self.replicas.fences.get(&job).copied().unwrap_or_default();
        Some(state.fence.max(told))
    }

    /// Checks an owner's fencing token, and rejects a stale one.
    fn check_fence(&mut self, from: NodeId, job: JobId, fence: Fence) -> bool {
        let Some(held) = self.highest_fence(job) else { return false };
        if fence < held {
            self.refuse_stale(from, job, fence, held);
            return false;
        }
        self.replicas.fences.insert(job, fence);
        // The sender knows a later entry than this gate, which has therefore lost the job.
        if self.owned_jobs.get(&job).is_some_and(|owned| owned.fence() < fence) {
            self.release_job(job);
            self.replicas.fences.insert(job, fence);
        }
        true
    }

    pub(crate) fn on_replica_changes(
        &mut self,
        from: NodeId,
        job: JobId,
        mark: ReplicaPosition,
        packed: &[u8],
    ) {
        if !self.check_fence(from, job, mark.fence) {
            return;
        }
        let window = self.config.window;
        let held = self.replicas.held.get(&job).map(|replica| replica.mark).unwrap_or_default();
        let is_next = held.fence == mark.fence && mark.position == held.position + 1;
        let is_first = held == ReplicaPosition::default() && mark.position == 1;
        if is_next || is_first {
            let changes: Vec<Change> = match decode_value(packed) {
                Ok(changes) => changes,
                Err(error) => return self.log_malformed("copy", &error),
            };
            let replica =
                self.replicas.held.entry(job).or_insert_with(|| Checkpoint::empty(window));
            changes.into_iter().for_each(|change| replica.take(change));
            replica.mark = mark;
            self.store_changes(job, vec![(mark, packed.to_vec())]);
        }
        self.send_position(from, job, mark.fence);
    }

    /// Appends changes to a job's stored checkpoint, or rewrites it once they grow too large.
    fn store_changes(&mut self, job: JobId, changes: Vec<(ReplicaPosition, Vec<u8>)>) {
        let bytes = changes.iter().map(|(_, change)| change.len()).sum();
        match self.replicas.written.get_mut(&job).filter(|written| written.takes(bytes)) {
            Some(written) => {
                written.changes += bytes;
                let stored = changes.into_iter();
                self.outputs.extend(stored.map(|(mark, change)| Output::StoreChange {
                    job,
                    mark,
                    change,
                }));
            }
            None => self.store_whole(job),
        }
    }

    fn store_whole(&mut self, job: JobId) {
        match self.encoded(job) {
            None => {}
            Some((_, Ok(checkpoint))) => {
                self.replicas
                    .written
                    .insert(job, StoredBytes { whole: checkpoint.len(), changes: 0 });
                self.outputs.push(Output::StoreCheckpoint { job, checkpoint });
            }
            Some((_, Err(error))) => self.log_malformed("checkpoint", &error),
        }
    }

    /// Loads a checkpoint that was stored before the restart.
    pub(crate) fn read_checkpoint(&mut self, job: JobId, (whole, changes): &StoredMetrics) {
        let mut replica: Checkpoint<'static> = match decode_value(whole) {
            Ok(replica) => replica,
            Err(error) => return self.log_malformed("checkpoint", &error),
        };
        for (mark, packed) in changes {
            let next = ReplicaPosition { position: replica.mark.position + 1, ..replica.mark };
            if *mark != next {
                break; // A change is missing, so later ones cannot be applied.
            }
            let changes: Vec<Change> = match decode_value(packed) {
                Ok(changes) => changes,
                Err(error) => {
                    self.log_malformed("checkpoint", &error);
                    break;
                }
            };
            changes.into_iter().for_each(|change| replica.take(change));
            replica.mark = *mark;
        }
        self.replicas.held.insert(job, replica);
    }

    fn send_position(&mut self, to: NodeId, job: JobId, fence: Fence) {
        let mark = self.replicas.held.get(&job).map(|replica| replica.mark).unwrap_or_default();
        self.send(to, GateToGate::CopyHeld { job, fence, mark });
    }

    pub(crate) fn on_position_request(&mut self, from: NodeId, job: JobId, fence: Fence) {
        if self.check_fence(from, job, fence) {
            self.send_position(from, job, fence);
        }
    }

    pub(crate) fn on_replica_position(
        &mut self,
        now: Time,
        from: NodeId,
        job: JobId,
        fence: Fence,
        mark: ReplicaPosition,
    ) {
        if let Some(takeover) =
            self.replicas.takeovers.get_mut(&job).filter(|known| known.fence == fence)
        {
            if takeover.held.insert(from, mark).is_none() {
                takeover.asked_at = None;
            }
            self.review_takeovers(now);
        }
        if let Some(owned) = self.owned_jobs.get_mut(&job).filter(|owned| owned.fence() == fence) {
            owned.replication.on_held(from, fence, mark);
        }
    }

    pub(crate) fn on_replica_request(&mut self, now: Time, from: NodeId, job: JobId) {
        if let Some(whole) = self.offer_full_replica(now, job) {
            self.send(from, whole);
        }
    }

    pub(crate) fn on_full_replica(
        &mut self,
        now: Time,
        from: NodeId,
        job: JobId,
        mark: ReplicaPosition,
        hash: BlobHash,
    ) {
        let held = self.replicas.held.get(&job).map(|replica| replica.mark).unwrap_or_default();
        // During a takeover, any gate's replica is accepted; otherwise only the owner's.
        if !self.replicas.takeovers.contains_key(&job) && !self.check_fence(from, job, mark.fence) {
            return;
        }
        if mark <= held {
            return self.send_position(from, job, mark.fence);
        }
        self.replicas.whole.insert(job, (from, mark, hash));
        match self.blobs.get(hash).cloned() {
            Some(bytes) => {
                self.install_full_replica(hash, &bytes);
            }
            None => self.blobs.fetch(now, hash, from),
        }
    }

    /// Installs a blob as the replica that it was announced as. False if it is not a replica.
    pub(crate) fn install_full_replica(&mut self, hash: BlobHash, bytes: &[u8]) -> bool {
        let jobs: Vec<(JobId, NodeId, ReplicaPosition)> = (self.replicas.whole.iter())
            .filter(|(_, (.., known))| *known == hash)
            .map(|(&job, &(from, mark, _))| (job, from, mark))
            .collect();
        for &(job, from, mark) in &jobs {
            self.replicas.whole.remove(&job);
            let is_recovering = self.replicas.takeovers.contains_key(&job);
            let is_from_owner = self.highest_fence(job).is_some_and(|held| mark.fence >= held);
            let held = self.replicas.held.get(&job).map(|replica| replica.mark).unwrap_or_default();
            if mark <= held || !(is_recovering || is_from_owner) {
                continue;
            }
            match decode_value::<Checkpoint<'static>>(bytes) {
                Ok(replica) if replica.mark == mark => {
                    self.replicas.held.insert(job, replica);
                    self.store_whole(job);
                    self.send_position(from, job, mark.fence);
                }
                Ok(_) => {}
                Err(error) => self.log_malformed("copy", &error),
            }
        }
        !jobs.is_empty()
    }

    /// Stores the changes since the last checkpoint, and queues them for replication.
    pub(crate) fn checkpoint(&mut self, now: Time, job: JobId) {
        if self.state.jobs.get(&job).is_none_or(|job| job.ended.is_some()) {
            return; // Its result holds everything.
        }
        let every = self.config.checkpoint;
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        let Some(changes) = owned.take_changes(now, every) else { return };
        let changes = match pack(changes) {
            Ok(changes) => changes,
            Err(error) => return self.log_malformed("copy", &error),
        };
        let acknowledgments = owned.take_counted();
        let (fence, before) = (owned.fence(), owned.replication.position());
        let marks = (before + 1..).map(|position| ReplicaPosition { fence, position });
        let stored = marks.zip(changes.iter().cloned()).collect();
        owned.replication.add(changes, acknowledgments);
        owned.on_changes_added();
        self.store_changes(job, stored);
    }

    pub(crate) fn forget_replicas(&mut self, job: JobId) {
        self.replicas.held.remove(&job);
        self.replicas.written.remove(&job);
        self.replicas.whole.remove(&job);
        self.replicas.takeovers.remove(&job);
        self.outputs.push(Output::DropCheckpoint { job });
    }

    /// Drops the replicas of jobs whose end this gate has missed.
    pub(crate) fn drop_replicas(&mut self) {
        if !self.is_current() {
            return; // The job may be accepted later in the log.
        }
        let is_over = |job: &JobId| self.state.jobs.get(job).is_none_or(|job| job.ended.is_some());
        let over: Vec<JobId> = self.replicas.held.keys().copied().filter(is_over).collect();
        over.into_iter().for_each(|job| self.forget_replicas(job));
    }

    pub(crate) fn taken_over(&mut self, job: JobId, fence: Fence) {
        self.event(Event::JobTakenOver { job, fence });
    }

    pub(crate) fn refuse_stale(&mut self, from: NodeId, job: JobId, fence: Fence, held: Fence) {
        self.event(Event::StaleFence { from, fence, held });
        self.send(from, Message::StaleFence { subject: Subject::Job(job), held });
    }
}

/// Encodes changes in order, in batches that fit a message. Returns at least one batch.
fn pack(changes: Vec<Change>) -> Result<Vec<Vec<u8>>, EncodeError> {
    let mut packed = Vec::new();
    let mut together: Vec<Change> = Vec::new();
    let mut bytes = 0;
    for change in changes {
        let size = encode_value(&change)?.len();
        if bytes + size > CHANGES_BYTES && !together.is_empty() {
            packed.push(encode_value(&std::mem::take(&mut together))?);
            bytes = 0;
        }
        bytes += size;
        together.push(change);
    }
    packed.push(encode_value(&together)?);
    Ok(packed)
}

/// Encodes a value, and returns the hash and bytes of the blob.
pub(crate) fn as_blob<T: Serialize>(value: &T) -> Result<(BlobHash, Bytes), EncodeError> {
    let bytes: Bytes = Bytes::from(encode_value(value)?);
    Ok((BlobHash::of(&bytes), bytes))
}

/// Maximum number of events kept per job, for clients that reconnect.
pub(crate) const EVENTS_MAX: usize = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    const PEERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

    fn acknowledged(replicas: &mut Replication, others: usize) -> usize {
        replicas.take_acknowledgments(others).len()
    }

    fn held(replicas: &mut Replication, gate: NodeId, position: u64) {
        let fence = Fence(7);
        replicas.on_held(gate, fence, ReplicaPosition { fence, position });
    }

    fn counted(seq: u64) -> Acknowledgment {
        let shard = hyperscale_model::ShardId {
            job: JobId::from_parts(1, 1),
            part: Default::default(),
            workflow: Default::default(),
            shard: Default::default(),
        };
        let attempt = AttemptId { shard, number: hyperscale_model::AttemptNumber(1) };
        (attempt, DeltaSeq(seq), seq, Duration::ZERO)
    }

    #[test]
    fn sta_05_nothing_is_acknowledged_before_a_majority_has_it() {
        let mut replicas = Replication::new(true);
        replicas.add(vec![vec![1]], vec![counted(1)]);
        replicas.add(vec![vec![2]], vec![counted(2)]);
        assert_eq!(acknowledged(&mut replicas, 1), 0);

        held(&mut replicas, PEERS[0], 1);
        assert_eq!(acknowledged(&mut replicas, 2), 0, "of five gates three are a majority");
        assert_eq!(acknowledged(&mut replicas, 1), 1);
        held(&mut replicas, PEERS[1], 2);
        assert_eq!(acknowledged(&mut replicas, 1), 1);
        assert_eq!(acknowledged(&mut replicas, 1), 0, "once");
    }

    #[test]
    fn a_new_leader_gets_no_partial_acknowledgment() {
        let mut replicas = Replication::new(true);
        replicas.add(vec![vec![1]], vec![counted(1)]);
        replicas.add(vec![vec![2]], vec![counted(2)]);

        replicas.withdraw_acknowledgments();
        replicas.add(Vec::new(), vec![counted(2)]);

        held(&mut replicas, PEERS[0], 1);
        assert_eq!(replicas.take_acknowledgments(1), []);
        held(&mut replicas, PEERS[0], 2);
        assert_eq!(replicas.take_acknowledgments(1), [counted(2)]);
    }

    #[test]
    fn a_replica_gets_missing_changes_or_else_the_whole_state() {
        let (now, resend) = (Time::from_secs(1), Duration::from_secs(1));
        let mut replicas = Replication::new(true);
        replicas.add(vec![vec![1], vec![2]], Vec::new());
        let positions = |due: ReplicaUpdate| match due {
            ReplicaUpdate::Changes(changes) => {
                changes.iter().map(|(at, _)| *at).collect::<Vec<u64>>()
            }
            ReplicaUpdate::Nothing | ReplicaUpdate::All => Vec::new(),
        };

        let first = positions(replicas.due(now, PEERS[0], false, resend));
        assert_eq!(first, [1, 2]);
        assert_eq!(
            replicas.due(now, PEERS[0], false, resend),
            ReplicaUpdate::Nothing,
            "it is on its way"
        );
        let again = positions(replicas.due(now + resend, PEERS[0], false, resend));
        assert_eq!(again, [1, 2], "it may be lost");
        held(&mut replicas, PEERS[0], 1);
        let rest = positions(replicas.due(now + resend * 3, PEERS[0], false, resend));
        assert_eq!(rest, [2]);

        for _ in 0..BATCHES_KEPT {
            replicas.add(vec![vec![3]], Vec::new());
        }
        assert_eq!(
            replicas.due(now, PEERS[1], false, resend),
            ReplicaUpdate::All,
            "what it lacks is not kept"
        );
        let foreign = ReplicaPosition { fence: Fence(3), position: 9 };
        replicas.on_held(PEERS[0], Fence(7), foreign);
        let due = replicas.due(now + resend * 9, PEERS[0], false, resend);
        assert_eq!(due, ReplicaUpdate::All, "nothing can be added to another owner's copy");
    }

    #[test]
    fn pending_acknowledgments_cause_backpressure() {
        let mut replicas = Replication::new(true);
        assert_eq!(replicas.pressure(Time::ZERO), Pressure::None);
        for _ in 0..BATCHES_KEPT {
            replicas.add(vec![Vec::new()], vec![counted(1)]);
        }
        assert_eq!(replicas.pressure(Time::ZERO), Pressure::Reject);
    }

    #[test]
    fn changes_are_batched_within_the_frame_limit() {
        let event = |id| {
            let text = "x".repeat(100_000);
            Change::Event(EventRecord { id, at_ms: 0, kind: String::new(), text })
        };
        let packed = pack((1..=20).map(event).collect()).unwrap();

        assert!(packed.iter().all(|bytes| bytes.len() < 900_000), "a frame takes a MiB");
        let mut replica = Checkpoint::empty(Duration::from_secs(1));
        for bytes in &packed {
            let changes: Vec<Change> = decode_value(bytes).unwrap();
            changes.into_iter().for_each(|change| replica.take(change));
        }
        assert_eq!(replica.events.len(), 20);
        assert_eq!(pack(Vec::new()).unwrap().len(), 1, "an empty one still confirms");
    }
}
