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

mod checkpoint;
mod takeover;
mod whole;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use hyperscale_model::{Fence, JobClock, JobId, NodeId, PartId, Pressure, Time};
use hyperscale_resilience::{PressureConfig, PressureGauge};
use hyperscale_wire::{
    FenceSubject, GateToGate, GateToManager, Message, ReplicaPosition, StoredProgress, decode_value,
};

pub use self::checkpoint::CheckpointCopy;
use self::checkpoint::pack;
pub(crate) use self::checkpoint::{Change, Checkpoint, EVENTS_MAX, keep_event};
use self::takeover::Takeover;
use self::whole::{OfferedReplica, OwnOffer};
use crate::Gate;
use crate::io::{Event, Output, StoredMetrics};

/// Number of change batches kept for lagging gates; a gate further behind gets the whole state.
const BATCHES_KEPT: usize = 64;

/// Stored changes up to this many bytes never trigger a full checkpoint.
const CHANGES_SMALL: usize = 256 << 10;

/// Maximum number of attempts in one acknowledgment.
const ACKNOWLEDGED_MAX: usize = 5_000;

/// Bytes on disk of a job's full checkpoint and of the changes after it.
#[derive(Debug, Default)]
pub(crate) struct StoredBytes {
    whole: usize,
    changes: usize,
}

impl StoredBytes {
    /// Whether more changes can be appended. Otherwise a full checkpoint is written, which keeps
    /// the total written at most twice the size of the changes.
    fn can_append(&self, bytes: usize) -> bool {
        self.changes + bytes <= self.whole.max(CHANGES_SMALL)
    }
}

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
    acknowledgments: VecDeque<(u64, Vec<StoredProgress>)>,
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
        self.gauge.update(now, self.acknowledgments.len() as u64, BATCHES_KEPT as u64)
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
    pub(crate) fn add(&mut self, changes: Vec<Vec<u8>>, acknowledgments: Vec<StoredProgress>) {
        for changes in changes {
            self.position += 1;
            self.kept.push_back((self.position, changes));
        }
        while self.kept.len() > BATCHES_KEPT {
            self.kept.pop_front();
        }
        self.acknowledgments.push_back((self.position, acknowledgments));
    }

    /// Records the position that a gate has confirmed. `fence` is this owner's fencing token.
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
        for (_, waiting) in &mut self.acknowledgments {
            waiting.clear();
        }
    }

    /// Takes the acknowledgments whose changes this gate and `others` more have stored.
    pub(crate) fn take_acknowledgments(&mut self, others: usize) -> Vec<StoredProgress> {
        let safe = self.held_by(others, |_| true);
        self.promised = self.promised.max(safe);
        let mut taken = Vec::new();
        while let Some((_, batch)) =
            self.acknowledgments.pop_front_if(|(position, _)| *position <= safe)
        {
            taken.extend(batch);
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
        let position = self.position;
        let kept = &self.kept;
        let replica = self.gates.entry(gate).or_default();
        if replica.held >= position {
            return ReplicaUpdate::Nothing;
        }

        // Changes that were sent recently may still arrive. After `resend`, they count as lost.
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

/// This gate's replicas of jobs that other gates own, or that it is taking over.
#[derive(Debug, Default)]
pub(crate) struct ReplicaStore {
    held: BTreeMap<JobId, Checkpoint<'static>>,
    /// Highest fencing token seen for each job.
    fences: BTreeMap<JobId, Fence>,
    /// Full replicas that are being fetched.
    fetching: BTreeMap<JobId, OfferedReplica>,
    /// Full replicas that this gate offers to others.
    offers: BTreeMap<JobId, OwnOffer>,
    takeovers: BTreeMap<JobId, Takeover>,
    written: BTreeMap<JobId, StoredBytes>,
    /// The clock of each job, from the reports in its replica.
    clocks: BTreeMap<JobId, JobClock>,
}

impl ReplicaStore {
    pub(crate) fn get(&self, job: JobId) -> Option<&Checkpoint<'static>> {
        self.held.get(&job)
    }

    /// Whether this gate has a replica of a job, and is not taking the job over.
    pub(crate) fn is_follower_of(&self, job: JobId) -> bool {
        self.held.contains_key(&job) && !self.takeovers.contains_key(&job)
    }

    /// Corrects a job time from this gate's wall clock, which may differ from the datacenter's. The
    /// reports in a replica are never early, and rarely much late.
    pub(crate) fn correct_job_time(&self, now: Time, job: JobId, estimate: Duration) -> Duration {
        const REPLICATION_LAG: Duration = Duration::from_secs(2);

        let Some(clock) = self.clocks.get(&job) else { return estimate };
        let earliest = clock.read(now);
        estimate.clamp(earliest, earliest + REPLICATION_LAG)
    }

    /// The version of this gate's replica of a job; the default if it has none.
    fn position_of(&self, job: JobId) -> ReplicaPosition {
        self.held.get(&job).map(|replica| replica.mark).unwrap_or_default()
    }

    /// Removes a job's replica for its new owner, whose next checkpoint is then a full one.
    pub(crate) fn take(&mut self, job: JobId) -> Option<Checkpoint<'static>> {
        self.written.remove(&job);
        self.held.remove(&job)
    }

    /// Drops the fencing token of a forgotten job.
    pub(crate) fn forget(&mut self, job: JobId) {
        self.clocks.remove(&job);
        self.fences.remove(&job);
    }
}

impl Gate {
    /// Acknowledges to managers what a majority has stored, and updates lagging replicas.
    pub(crate) fn review_replicas(&mut self, now: Time, job: JobId) {
        // This is the number of other voters that form a majority together with this gate.
        let others = self.peers.others_needed();
        let resend = self.config.resend;
        let linked: Vec<NodeId> = self.peers.linked_voters().collect();
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        owned.replication.forget_others(|gate| self.peers.votes(gate));
        let pressure = owned.replication.pressure(now);
        let acknowledgments = owned.replication.take_acknowledgments(others);

        let fence = owned.fence();
        let mut messages = Vec::new();
        let mut need_full_replica = Vec::new();
        for gate in linked {
            let is_younger = !self.state.predates_job(gate, job);
            match owned.replication.due(now, gate, is_younger, resend) {
                ReplicaUpdate::Nothing => {}
                ReplicaUpdate::All => need_full_replica.push(gate),
                ReplicaUpdate::Changes(changes) => {
                    messages.extend(changes.into_iter().map(|(position, changes)| {
                        let mark = ReplicaPosition { fence, position };
                        (
                            gate,
                            Message::GateToGate(GateToGate::ReplicaUpdate { job, mark, changes }),
                        )
                    }));
                }
            }
        }

        if !need_full_replica.is_empty()
            && let Some(offer) = self.offer_full_replica(now, job)
        {
            for gate in need_full_replica {
                self.send(gate, offer.clone());
            }
        }
        for (gate, message) in messages {
            self.send(gate, message);
        }
        self.send_acknowledgments(job, acknowledgments, pressure);
    }

    /// Tells the leader of each attempt's datacenter which of its metrics a majority has stored.
    fn send_acknowledgments(
        &mut self,
        job: JobId,
        acknowledgments: Vec<StoredProgress>,
        pressure: Pressure,
    ) {
        let mut by_part: BTreeMap<PartId, Vec<StoredProgress>> = BTreeMap::new();
        for stored in acknowledgments {
            by_part.entry(stored.attempt.shard.part_id()).or_default().push(stored);
        }

        for (part, all) in by_part {
            let target = self.state.jobs.get(&job).and_then(|job| job.target(part.part));
            let leader = target.and_then(|target| self.datacenters.leader_of(&target.datacenter));
            let Some(leader) = leader else { continue };

            for attempts in all.chunks(ACKNOWLEDGED_MAX).map(<[StoredProgress]>::to_vec) {
                self.send(leader, GateToManager::MetricsStored { part, attempts, pressure });
            }
        }
    }

    /// The highest known fencing token of a job that has not ended.
    fn highest_fence(&self, job: JobId) -> Option<Fence> {
        let state = self.state.jobs.get(&job).filter(|job| job.ended.is_none())?;
        let seen = self.replicas.fences.get(&job).copied().unwrap_or_default();
        Some(state.fence.max(seen))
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

    /// Applies and stores a batch of the owner's changes, if it is the next one for this gate's
    /// replica.
    pub(crate) fn on_replica_changes(
        &mut self,
        now: Time,
        from: NodeId,
        job: JobId,
        mark: ReplicaPosition,
        packed: &[u8],
    ) {
        if !self.check_fence(from, job, mark.fence) {
            return;
        }

        let window = self.config.window;
        let held = self.replicas.position_of(job);
        let is_next = held.fence == mark.fence && mark.position == held.position + 1;
        // The default position means that this gate has no replica. An owner that took over
        // existing metrics starts at position 1, so a batch that leads to 1 always builds on an
        // empty state.
        let is_first = held == ReplicaPosition::default() && mark.position == 1;
        if is_next || is_first {
            let changes: Vec<Change> = match decode_value(packed) {
                Ok(changes) => changes,
                Err(error) => return self.log_malformed("copy", &error),
            };
            let replica =
                self.replicas.held.entry(job).or_insert_with(|| Checkpoint::empty(window));
            for change in changes {
                if let Change::Report(report) = &change
                    && let Some(job_time) = report.job_time
                {
                    let clock =
                        self.replicas.clocks.entry(job).or_insert(JobClock::new(now, job_time));
                    clock.apply_report(now, job_time);
                }
                replica.apply(change);
            }
            replica.mark = mark;
            self.store_changes(job, vec![(mark, packed.to_vec())]);
        }

        // The position confirms the batch, or else tells the owner what this gate needs.
        self.send_position(from, job, mark.fence);
    }

    /// Appends changes to a job's stored checkpoint, or rewrites it once they grow too large.
    fn store_changes(&mut self, job: JobId, changes: Vec<(ReplicaPosition, Vec<u8>)>) {
        let bytes = changes.iter().map(|(_, change)| change.len()).sum();
        match self.replicas.written.get_mut(&job).filter(|written| written.can_append(bytes)) {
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
        let Some(checkpoint) = self.copy_of_metrics(job) else { return };

        // The driver reports the new size once it has encoded the checkpoint.
        self.replicas.written.entry(job).or_default().changes = 0;
        let checkpoint = CheckpointCopy(Box::new(checkpoint));
        self.outputs.push(Output::StoreCheckpoint { job, checkpoint });
    }

    pub(crate) fn on_checkpoint_stored(&mut self, job: JobId, bytes: usize) {
        if let Some(written) = self.replicas.written.get_mut(&job) {
            written.whole = bytes;
        }
    }

    /// Loads a checkpoint that was stored before the restart.
    pub(crate) fn read_checkpoint(&mut self, job: JobId, (whole, changes): &StoredMetrics) {
        let mut replica: Checkpoint<'static> = match hyperscale_migrate::checkpoint(whole) {
            Ok(replica) => replica,
            Err(error) => return self.log_malformed("checkpoint", &error),
        };

        for (mark, packed) in changes {
            let next = ReplicaPosition { position: replica.mark.position + 1, ..replica.mark };
            if *mark != next {
                break; // A change is missing, so later ones cannot be applied.
            }
            let changes: Vec<Change> = match hyperscale_migrate::checkpoint_changes(packed) {
                Ok(changes) => changes,
                Err(error) => {
                    self.log_malformed("checkpoint", &error);
                    break;
                }
            };
            for change in changes {
                replica.apply(change);
            }
            replica.mark = *mark;
        }
        self.replicas.held.insert(job, replica);
    }

    fn send_position(&mut self, to: NodeId, job: JobId, fence: Fence) {
        let mark = self.replicas.position_of(job);
        self.send(to, GateToGate::ReplicaStatus { job, fence, mark });
    }

    pub(crate) fn on_position_request(&mut self, from: NodeId, job: JobId, fence: Fence) {
        if self.check_fence(from, job, fence) {
            self.send_position(from, job, fence);
        }
    }

    /// Stores the changes since the last checkpoint, and queues them for replication.
    pub(crate) fn checkpoint(&mut self, now: Time, job: JobId) {
        if self.state.is_over(job) {
            return; // Its result holds everything.
        }

        let every = self.config.checkpoint;
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        let Some(changes) = owned.take_changes(now, every) else { return };
        if !self.config.stores_checkpoints {
            let acknowledgments = owned.take_counted();
            owned.replication.add(Vec::new(), acknowledgments);
            owned.on_changes_added();
            return;
        }

        let changes = match pack(&changes) {
            Ok(changes) => changes,
            Err(error) => return self.log_malformed("copy", &error),
        };

        let acknowledgments = owned.take_counted();
        let fence = owned.fence();
        let before = owned.replication.position();
        let marks = (before + 1..).map(|position| ReplicaPosition { fence, position });
        let stored = marks.zip(changes.iter().cloned()).collect();
        owned.replication.add(changes, acknowledgments);
        owned.on_changes_added();
        self.store_changes(job, stored);
    }

    pub(crate) fn forget_replicas(&mut self, job: JobId) {
        self.replicas.held.remove(&job);
        self.replicas.written.remove(&job);
        self.replicas.fetching.remove(&job);
        self.replicas.offers.remove(&job);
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
        for job in over {
            self.forget_replicas(job);
        }
    }

    pub(crate) fn refuse_stale(&mut self, from: NodeId, job: JobId, fence: Fence, held: Fence) {
        self.event(Event::StaleFence { from, fence, held });
        self.send(from, Message::StaleFence { subject: FenceSubject::Job(job), held });
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_results::EventRecord;

    use super::*;

    const PEERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

    fn acknowledged(replicas: &mut Replication, others: usize) -> usize {
        replicas.take_acknowledgments(others).len()
    }

    fn held(replicas: &mut Replication, gate: NodeId, position: u64) {
        let fence = Fence(7);
        replicas.on_held(gate, fence, ReplicaPosition { fence, position });
    }

    fn counted(seq: u64) -> StoredProgress {
        let shard = hyperscale_model::ShardId {
            job: JobId::from_parts(1, 1),
            part: Default::default(),
            workflow: Default::default(),
            shard: Default::default(),
        };
        let attempt =
            hyperscale_model::AttemptId { shard, number: hyperscale_model::AttemptNumber(1) };
        let through = hyperscale_model::DeltaSeq(seq);
        StoredProgress { attempt, through, iterations: seq, until: Duration::ZERO }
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
            Change::Event(EventRecord::new(id, 0, "", text))
        };
        let packed = pack(&(1..=20).map(event).collect::<Vec<_>>()).unwrap();

        assert!(
            packed.iter().all(|bytes| bytes.len() < 900_000),
            "they would hold up other messages"
        );
        let mut replica = Checkpoint::empty(Duration::from_secs(1));
        for bytes in &packed {
            let changes: Vec<Change> = decode_value(bytes).unwrap();
            changes.into_iter().for_each(|change| replica.apply(change));
        }
        assert_eq!(replica.events.len(), 20);
        assert_eq!(pack(&[]).unwrap().len(), 1, "an empty one still confirms");
    }
}
