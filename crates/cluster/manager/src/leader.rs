//! Tasks of the leading manager. Its state for them is in [`Leading`].
//!
//! A review compares the committed state with the observed one, and proposes or sends what is
//! missing. It runs after each input and keeps no state of its own, so the next review repeats
//! everything that was lost or unfinished.

mod committed;
mod datacenter_sync;
mod dispatch;
mod exit_confirmation;
mod handover;
mod leases;
mod moves;
mod progress;
mod queue;
mod reports;
mod schedule;
mod successor;
mod supply;
mod workflows;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_metrics::Watermark;
use hyperscale_model::{
    AttemptId, BlobHash, ClientId, DeltaSeq, Fence, JobClock, JobId, NodeId, PartId, ProgressSeq,
    ProposalId, SplitMix, Time, WorkflowIndex,
};
use hyperscale_plan::Steering;
use hyperscale_resilience::{Alarm, BreakerConfig, Breakers, ManagersAlert};
use hyperscale_wire::{
    AttemptSummary, LoadCause, ManagerToWorker, RefuseAttempt, StopMode, StopReason, Usage,
};

use self::datacenter_sync::PendingStart;
use self::dispatch::placed_by;
use self::moves::Move;
use self::queue::{Allocator, CoreDemand};
use self::supply::{DrawState, SupplyState};
use crate::forecast::Wait;
use crate::relay::Relay;
use crate::state::{Attempt, CloseReason, Closed, Entry, State};
use crate::{Leadership, Manager, Output};

/// Time for which the managers must be unhealthy before an alarm is raised.
const ALARM_AFTER: Duration = Duration::from_secs(5);

/// Maximum number of times that a new leader announces itself to silent workers. A worker that
/// misses them all notices anyway, because its lease is not renewed.
const ANNOUNCEMENTS_MAX: u32 = 4;
/// Number of unacknowledged `PartEnded` messages after which a warning event is emitted.
const END_SENDS_WARN: u32 = 10;

/// Number of recent turns that are remembered for fairness among clients.
const SERVED_MAX: usize = 1_000;

/// Volatile state of a leader, dropped when it loses leadership.
#[derive(Debug)]
pub(crate) struct Leading {
    pub(crate) fence: Fence,
    pub(crate) since: Time,
    /// Leases may be granted and attempts started only before this time.
    pub(crate) confirmed_until: Time,
    /// The ledger refused a proposal. It would refuse others too, so none is made until the next
    /// input.
    pub(crate) is_refused: bool,
    pub(crate) live_attempts: BTreeMap<AttemptId, LiveAttempt>,
    /// Job clocks, from this leader's own start of a part or from worker reports.
    pub(crate) job_clocks: BTreeMap<PartId, JobClock>,
    /// Pending proposals with their subjects and the cores that they assign. An attempt that shares
    /// cores counts as zero.
    proposed: BTreeMap<ProposalId, (ProposalSubject, Vec<(NodeId, u32)>)>,
    /// This and `reserved` are indexes of `proposed`.
    subjects: BTreeSet<ProposalSubject>,
    reserved: BTreeMap<NodeId, u32>,
    /// Requests for cores that the last review could not satisfy, in queue order.
    unserved: Vec<CoreDemand>,
    /// Estimated waits of queued parts, as last reported.
    waits: BTreeMap<PartId, Wait>,
    /// Orders clients by when they were last given cores.
    served: BTreeMap<ClientId, u64>,
    /// The steering of paused parts that resume once their load has cores.
    pub(crate) resuming: BTreeMap<PartId, Steering>,
    /// The earliest deadline that the last review found, or the time to which a review was
    /// postponed.
    next_review: Time,
    report_seq: ProgressSeq,
    next_report: Time,
    /// Time of the last review. Everything that was due then is done, or waits for an event: a
    /// link, an acknowledgment, or a commit.
    reviewed: Time,
    /// For each ended part, the time of the next `PartEnded` message and the number sent so far.
    end_sends: BTreeMap<PartId, (Time, u32)>,
    /// Deltas that arrived after their attempt was closed, and the number of requests in them.
    late: BTreeMap<AttemptId, (Watermark, u64)>,
    /// The other managers that have stored each blob.
    pub(crate) blob_holders: BTreeMap<BlobHash, BTreeSet<NodeId>>,
    /// Time of the next announcement to silent workers.
    next_announcement: Time,
    announcements: u32,
    /// Circuit breakers of workers, tripped by refused offers.
    pub(crate) breakers: Breakers<NodeId>,
    /// Time of the last inquiries about workers without a link.
    inquired: Time,
    supplies: BTreeMap<PartId, SupplyState>,
    pending_starts: BTreeMap<(PartId, WorkflowIndex), PendingStart>,
    /// The parts that their owners have offered since this leader last had no majority for long.
    /// The others may have moved to another datacenter.
    pub(crate) offered: BTreeSet<PartId>,
    /// Debounces alarms about the health of the managers.
    pub(crate) alarm: Alarm<ManagersAlert>,
}

/// State of an attempt that is not in the ledger.
#[derive(Debug)]
pub(crate) struct LiveAttempt {
    pub(crate) is_accepted: bool,
    pub(crate) refusal: Option<RefuseAttempt>,
    pub(crate) ended: Option<AttemptSummary>,
    is_running: bool,
    offered_at: Option<Time>,
    start_sent_at: Option<Time>,
    /// Time and mode of the last stop command.
    stop_sent: Option<(Time, StopMode)>,
    absent_since: Option<Time>,
    /// Load time from which it starts no more iterations, because its load is handed over.
    hands_over_at: Option<Duration>,
    /// The newest steering version that its worker has confirmed, and the job time of that
    /// confirmation.
    pub(crate) steered: (u64, Duration),
    pub(crate) relay: Relay,
    usage: Usage,
    /// Time of the first report that it is preparing or, later, that it is running.
    slow_since: Option<Time>,
    moving: Option<Move>,
    draws: DrawState,
}

impl LiveAttempt {
    fn new(relay: Relay) -> Self {
        Self {
            is_accepted: false,
            refusal: None,
            ended: None,
            is_running: false,
            offered_at: None,
            start_sent_at: None,
            stop_sent: None,
            absent_since: None,
            hands_over_at: None,
            steered: (0, Duration::ZERO),
            relay,
            usage: Usage::default(),
            slow_since: None,
            moving: None,
            draws: DrawState::default(),
        }
    }
}

/// The subject of an entry. Two pending proposals with the same subject would race each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ProposalSubject {
    Leadership,
    Acceptance(PartId),
    PartStart(PartId),
    PartStop(PartId, StopMode),
    PartSteering(PartId),
    PartResumption(PartId),
    PartEnd(PartId),
    PartRemoval(PartId),
    Placement(PartId, WorkflowIndex),
    WorkflowStart(PartId, WorkflowIndex),
    WorkflowStop(PartId, WorkflowIndex),
    WorkflowEnd(PartId, WorkflowIndex),
    WorkflowSettlement(PartId, WorkflowIndex),
    AttemptOpening(AttemptId),
    AttemptStart(AttemptId),
    AttemptClose(AttemptId),
    Rows(AttemptId),
    Split(AttemptId),
    Extension(PartId),
    WorkPool(PartId, usize),
}

impl ProposalSubject {
    const fn new(entry: &Entry) -> Self {
        match entry {
            Entry::LeaderStarted { .. } => Self::Leadership,
            Entry::PartAccepted { part, .. } => Self::Acceptance(*part),
            Entry::PartStarted { part, .. } => Self::PartStart(*part),
            Entry::StopAsked { part, mode, .. } => Self::PartStop(*part, *mode),
            Entry::PartSteered { part, .. } => Self::PartSteering(*part),
            Entry::PartResumed { part, .. } => Self::PartResumption(*part),
            Entry::PartEnded { part, .. } => Self::PartEnd(*part),
            Entry::PartForgotten { part } => Self::PartRemoval(*part),
            Entry::WorkflowPlaced { part, workflow, .. } => Self::Placement(*part, *workflow),
            Entry::WorkflowStarted { part, workflow, .. } => Self::WorkflowStart(*part, *workflow),
            Entry::WorkflowStopAsked { part, workflow, .. } => Self::WorkflowStop(*part, *workflow),
            Entry::WorkflowEnded { part, workflow, .. } => Self::WorkflowEnd(*part, *workflow),
            Entry::WorkflowSettled { part, workflow, .. } => {
                Self::WorkflowSettlement(*part, *workflow)
            }
            Entry::AttemptOpened { attempt, .. } => Self::AttemptOpening(*attempt),
            Entry::AttemptStarted { attempt, .. } => Self::AttemptStart(*attempt),
            Entry::AttemptClosed { attempt, .. } => Self::AttemptClose(*attempt),
            Entry::RowsLeased { attempt, .. }
            | Entry::Drawn { attempt, .. }
            | Entry::TakenBack { attempt, .. } => Self::Rows(*attempt),
            Entry::Ceded { part, work_pool, .. } | Entry::Received { part, work_pool, .. } => {
                Self::WorkPool(*part, *work_pool)
            }
            Entry::ShardSplit { after, .. } => Self::Split(*after),
            Entry::DeadlineExtended { part, .. } | Entry::DeadlineAligned { part, .. } => {
                Self::Extension(*part)
            }
        }
    }
}

impl Leading {
    pub(crate) fn new(fence: Fence, since: Time, confirmed_until: Time, state: &State) -> Self {
        Self {
            fence,
            since,
            confirmed_until,
            is_refused: false,
            live_attempts: (state.open_attempts())
                .map(|(attempt, _)| (attempt, LiveAttempt::new(Relay::inherited())))
                .collect(),
            job_clocks: BTreeMap::new(),
            proposed: BTreeMap::new(),
            subjects: BTreeSet::new(),
            reserved: BTreeMap::new(),
            unserved: Vec::new(),
            waits: BTreeMap::new(),
            served: BTreeMap::new(),
            resuming: BTreeMap::new(),
            next_review: since,
            report_seq: ProgressSeq::NONE,
            next_report: since,
            reviewed: since,
            end_sends: BTreeMap::new(),
            late: BTreeMap::new(),
            blob_holders: BTreeMap::new(),
            next_announcement: since,
            announcements: 0,
            breakers: Breakers::new(BreakerConfig::DEFAULT),
            inquired: Time::ZERO,
            supplies: BTreeMap::new(),
            pending_starts: BTreeMap::new(),
            offered: BTreeSet::new(),
            alarm: Alarm::new(ALARM_AFTER),
        }
    }

    /// Records a proposal. Returns false if one with the same subject is pending.
    pub(crate) fn register(&mut self, proposal: ProposalId, entry: &Entry) -> bool {
        let about = ProposalSubject::new(entry);
        let is_new = self.subjects.insert(about);
        if is_new {
            let given = placed_by(entry).iter();
            let given = given
                .map(|it| (it.worker, if it.shared_allocation.is_none() { it.cores } else { 0 }));
            self.proposed.insert(proposal, (about, given.collect()));
            self.reserve(proposal);
        }
        is_new
    }

    fn reserve(&mut self, proposal: ProposalId) {
        for (worker, cores) in self.proposed.get(&proposal).into_iter().flat_map(|(_, it)| it) {
            *self.reserved.entry(*worker).or_default() += cores;
        }
    }

    /// Whether an entry that closes the attempt, and fixes which of its metrics count, is pending.
    fn is_closing(&self, attempt: AttemptId) -> bool {
        self.subjects.contains(&ProposalSubject::AttemptClose(attempt))
    }

    /// Whether an entry that places the workflow is pending.
    fn is_placing(&self, part: PartId, workflow: WorkflowIndex) -> bool {
        self.subjects.contains(&ProposalSubject::Placement(part, workflow))
    }

    /// Cores of a worker that pending proposals assign.
    pub(crate) fn reserved(&self, worker: NodeId) -> u32 {
        self.reserved.get(&worker).copied().unwrap_or(0)
    }

    pub(crate) fn settle(&mut self, proposal: ProposalId) {
        let Some((about, given)) = self.proposed.remove(&proposal) else { return };
        self.subjects.remove(&about);
        for (worker, cores) in given {
            self.reserved.entry(worker).and_modify(|reserved| *reserved -= cores);
        }
    }

    fn note_served(&mut self, client: ClientId) {
        let turn = self.served.values().max().map_or(0, |last| last + 1);
        self.served.insert(client, turn);
        self.served.retain(|_, served| turn - *served < SERVED_MAX as u64);
    }

    /// Whether the gate has durably counted an attempt's deltas up to `last`.
    fn is_counted_by_gate(&mut self, attempt: AttemptId, last: DeltaSeq) -> bool {
        if last == DeltaSeq::NONE {
            return true;
        }
        let live = self
            .live_attempts
            .entry(attempt)
            .or_insert_with(|| LiveAttempt::new(Relay::inherited()));
        live.relay.has_counted(last)
    }

    pub(crate) fn on_gate_connected(&mut self) {
        self.live_attempts.values_mut().for_each(|live| live.relay.resend_all());
        self.end_sends.clear();
        self.next_report = Time::ZERO;
    }
}

impl Manager {
    /// The job has ended without this part: the part stops immediately, and its metrics do not
    /// count.
    pub(crate) fn on_orphan(&mut self, now: Time, part: PartId) {
        let Some(known) = self.state.parts.get(&part).filter(|part| part.ended.is_none()) else {
            return;
        };
        if known.stop.is_none() {
            self.stop_part(now, part, StopReason::TimedOut, StopMode::Now);
        }
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        for (attempt, _) in self.state.open_attempts_of(part) {
            let live = leading.live_attempts.entry(attempt);
            live.or_insert_with(|| LiveAttempt::new(Relay::inherited())).relay.abandon();
        }
    }

    /// The state of an attempt, if it is open and assigned to `worker`. Otherwise the worker's
    /// messages about it must change nothing.
    pub(crate) fn live_attempt(
        &mut self,
        worker: NodeId,
        attempt: AttemptId,
    ) -> Option<&mut LiveAttempt> {
        let known = self.state.attempt(attempt)?;
        if known.worker != worker || known.closed.is_some() {
            return None;
        }
        let Leadership::Leading(leading) = &mut self.leadership else { return None };
        leading.live_attempts.get_mut(&attempt)
    }

    pub(crate) fn on_attempt_ended(
        &mut self,
        worker: NodeId,
        attempt: AttemptId,
        end: AttemptSummary,
    ) {
        if let Some(live) = self.live_attempt(worker, attempt) {
            live.ended = Some(end);
            return;
        }
        if self.leading().is_none() {
            return;
        }
        let closed = self.state.attempt(attempt).and_then(|known| known.closed.as_ref());
        // If it was closed for another reason, or is unknown, the next lease grant settles it.
        if matches!(closed, Some(Closed { why: CloseReason::Ended(_), .. })) {
            self.send(worker, ManagerToWorker::AttemptEndedAck { attempt });
        }
    }

    pub(crate) fn report_soon(&mut self, now: Time) {
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.next_report = leading.next_report.min(now);
        }
    }

    /// Drops the state and blobs that only this part needed.
    pub(crate) fn forget_part(&mut self, now: Time, part: PartId) {
        self.secrets.remove(&part);
        let is_live = |job: &JobId| self.state.parts.keys().any(|part| part.job == *job);
        self.routes.retain(|job, _| is_live(job));
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.live_attempts.retain(|attempt, _| attempt.shard.part_id() != part);
            leading.late.retain(|attempt, _| attempt.shard.part_id() != part);
            leading.end_sends.remove(&part);
            leading.resuming.remove(&part);
            leading.supplies.remove(&part);
            leading.pending_starts.retain(|(of, _), _| *of != part);
            leading.offered.remove(&part);
            leading.job_clocks.remove(&part);
        }
        self.drop_blobs(now);
    }

    /// Drops plans and data that no part needs and no other manager relies on.
    pub(crate) fn drop_blobs(&mut self, now: Time) {
        let mut needed: BTreeSet<_> = self.state.parts.values().map(|part| part.plan).collect();
        self.plans.retain(|hash, _| needed.contains(hash));
        self.releases.retain(|hash, _| needed.contains(hash));
        let plans: Vec<BlobHash> = needed.iter().copied().collect();
        // A plan that has not arrived yet may need any blob.
        let are_known = plans.into_iter().all(|plan| self.plan(plan).is_some());
        needed.extend(self.plans.values().flat_map(|plan| plan.blobs()));
        needed.extend(self.peers.kept(now));
        if self.offers.is_empty() && are_known {
            if let Leadership::Leading(leading) = &mut self.leadership {
                leading.blob_holders.retain(|hash, _| needed.contains(hash));
            }
            self.blobs.retain(|hash| needed.contains(&hash));
            self.outputs.push(Output::DropBlobs { needed });
        }
    }

    /// The time by which an attempt has certainly stopped sending load, unless its lease is
    /// renewed.
    fn lease_expired_at(&self, leading: &Leading, attempt: &Attempt) -> Option<Time> {
        let (lease, view) = (self.config.execution_lease, self.workers.get(&attempt.worker));
        let granted = view.and_then(|view| view.last_granted).unwrap_or(leading.since);
        // The previous leader may have granted a lease until shortly after this one took over, and
        // the worker may not have received any grant since.
        let inherited = leading.since + self.config.leader_lease + lease.max(self.state.lease_max);
        Some((granted + lease).max(inherited) + self.config.lease_margin)
    }

    /// Connected workers that have no lease from this leader, while announcements remain.
    fn silent_workers<'a>(&'a self, leading: &Leading) -> impl Iterator<Item = NodeId> + use<'a> {
        let may_announce = leading.announcements < ANNOUNCEMENTS_MAX;
        let linked = self.workers.iter().filter(|(_, view)| view.is_connected);
        linked
            .filter(move |(_, view)| may_announce && view.last_granted.is_none())
            .map(|(&worker, _)| worker)
    }

    /// Announces this leader to silent workers, which may still follow the previous one.
    fn announce_to_workers(&mut self, now: Time) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        if now < leading.next_announcement {
            return;
        }
        let workers: Vec<NodeId> = self.silent_workers(leading).collect();
        if workers.is_empty() {
            return;
        }
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let fence = leading.fence;
        let seed = self.config.node.0 ^ fence.0.rotate_left(32) ^ u64::from(leading.announcements);
        let jitter = SplitMix::new(seed).unit();
        let pause = Duration::from_millis(500) * (1 << leading.announcements);
        leading.next_announcement = now + pause.mul_f64(0.75 + jitter / 2.0);
        leading.announcements += 1;
        workers.into_iter().for_each(|worker| self.send(worker, ManagerToWorker::Lead { fence }));
    }

    /// Runs a review: proposes or sends whatever is missing.
    pub(crate) fn review(&mut self, now: Time) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let earliest = leading.reviewed + self.review_gap(leading);
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if now < earliest {
            leading.next_review = earliest;
            return;
        }
        // Assign cores only when all earlier placements are committed or refused.
        let is_placing = leading.proposed.values().any(|(_, given)| !given.is_empty());
        if !is_placing {
            leading.reserved.clear();
        }
        let is_confirmed = now < leading.confirmed_until;
        let mut allocator = (!is_placing).then(Allocator::default);
        self.announce_to_workers(now);
        self.inquire_about_exits(now);
        let parts: Vec<PartId> = self.state.parts.keys().copied().collect();
        for part in parts {
            self.close_attempts(now, part);
            self.review_supply(now, part);
            self.review_part(now, part, allocator.as_mut());
        }
        if let Some(mut allocator) = allocator.filter(|_| is_confirmed) {
            self.place_ready(now, &mut allocator);
            self.plan_moves(now, &mut allocator);
            if let Leadership::Leading(leading) = &mut self.leadership {
                leading.unserved = allocator.unserved;
            }
        }
        self.send_to_gates(now);
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        leading.reviewed = now;
        let Leadership::Leading(leading) = &self.leadership else { return };
        let next = self.next_due(leading);
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.next_review = next;
        }
    }

    /// Proposes the end of each open attempt that has ended, was refused or is lost.
    fn close_attempts(&mut self, now: Time, part: PartId) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let mut closing = Vec::new();
        for (id, attempt) in self.state.open_attempts_of(part) {
            let Some(live) = leading.live_attempts.get(&id) else { continue };
            let lost = self.loss_cause(now, leading, attempt, live);
            let why = match (&live.refusal, &live.ended, lost) {
                (Some(why), ..) => CloseReason::Refused(why.clone()),
                (None, Some(end), _) if live.relay.has_all(end.last_delta) => {
                    CloseReason::Ended(end.end.clone())
                }
                (None, _, Some(cause)) if live.relay.is_certain() => CloseReason::Lost(cause),
                (None, ..) => continue,
            };
            let published = match (&why, &live.ended) {
                (CloseReason::Ended(_), Some(end)) => end.published.clone(),
                (CloseReason::Ended(_) | CloseReason::Refused(_) | CloseReason::Lost(_), _) => {
                    BTreeMap::new()
                }
            };
            let closed = Closed {
                why,
                last_delta: live.relay.through,
                until: live.relay.until,
                iterations: live.relay.iterations,
                load_sent: self.load_sent(now, id, live),
                draws_made: live.ended.as_ref().and_then(|end| end.draws_made),
                published,
                gave_back: live.ended.as_ref().and_then(|end| end.gave_back),
            };
            closing.push(Entry::AttemptClosed { attempt: id, closed });
        }
        closing.into_iter().for_each(|entry| self.propose(entry));
    }

    fn loss_cause(
        &self,
        now: Time,
        leading: &Leading,
        attempt: &Attempt,
        live: &LiveAttempt,
    ) -> Option<LoadCause> {
        let view = self.workers.get(&attempt.worker);
        if view.is_some_and(|view| view.incarnation > attempt.incarnation) {
            return Some(LoadCause::WorkerRestarted);
        }
        if view.is_some_and(|view| view.has_ended && view.incarnation == attempt.incarnation) {
            return Some(LoadCause::WorkerLost);
        }
        let is_confirmed = now < leading.confirmed_until;
        if is_confirmed
            && self
                .lease_expired_at(leading, attempt)
                .is_some_and(|lease_expired_at| now >= lease_expired_at)
        {
            return Some(LoadCause::WorkerLost);
        }
        let absent = live.absent_since.map(|since| since + self.config.absent_after);
        absent.filter(|&limit| now >= limit).map(|_| LoadCause::WorkerLost)
    }

    /// Whether the part has no job clock yet, and a worker that could report one has not reported
    /// to this leader.
    fn awaits_job_clock(&self, part: PartId) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };
        let open = self.state.open_attempts_of(part);
        let is_silent = |attempt: &Attempt| {
            let view = self.workers.get(&attempt.worker);
            attempt.started.is_some() && view.is_none_or(|view| view.last_granted.is_none())
        };
        !leading.job_clocks.contains_key(&part) && open.into_iter().any(|(_, a)| is_silent(a))
    }

    /// Sets the job clock from the wall clock if no worker can report it. Later reports would only
    /// echo this leader's own time, with a delay.
    fn ensure_job_clock(&mut self, now: Time, part: PartId) {
        if self.job_time(now, part).is_some() || self.awaits_job_clock(part) {
            return;
        }
        let Some(elapsed) = self.elapsed(now, part) else { return };
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.job_clocks.insert(part, JobClock::new(now, elapsed));
        }
    }
}
