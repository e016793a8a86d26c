//! Tasks of the leading manager. Its state for them is in [`Leading`].
//!
//! A review compares the committed state with the observed one, and proposes or sends what is
//! missing. It runs after each input and keeps no state of its own, so the next review repeats
//! everything that was lost or unfinished.

mod committed;
mod dispatch;
mod handover;
mod leases;
mod moves;
mod progress;
mod queue;
mod schedule;
mod successor;
mod upward;
mod workflows;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_metrics::Watermark;
use hyperscale_model::{
    AttemptId, BlobHash, ClientId, DeltaSeq, Fence, JobClock, JobId, NodeId, PartId, ProgressSeq,
    ProposalId, SplitMix, Time, WorkflowIndex,
};
use hyperscale_plan::Steering;
use hyperscale_resilience::{Alarm, BreakerConfig, Breakers, ManagersTrouble};
use hyperscale_wire::{
    AttemptSummary, LoadCause, ManagerToWorker, RefuseAttempt, StopMode, StopReason, Usage,
};

use self::dispatch::placed_by;
use self::moves::Move;
use self::queue::{Seating, Unserved};
use crate::forecast::Wait;
use crate::relay::Relay;
use crate::state::{Attempt, CloseReason, Closed, Entry, State};
use crate::{Leadership, Manager, Output};

/// How long the managers must be in trouble before it is told.
const ALARM_AFTER: Duration = Duration::from_secs(5);

/// How often a new leader calls workers that it does not hear of. Whoever misses that many notices by
/// itself that its lease is not renewed.
const CALLS_MAX: u32 = 4;
/// After how many tellings of a part's end that nobody acknowledged someone is told.
const TELLINGS_MAX: u32 = 10;

/// Clients whose last turn is remembered.
const SERVED_MAX: usize = 1_000;

/// What a leader knows for as long as it leads.
#[derive(Debug)]
pub(crate) struct Leading {
    pub(crate) fence: Fence,
    pub(crate) since: Time,
    /// Leases may be granted and attempts started before this.
    pub(crate) confirmed_until: Time,
    /// The ledger has refused a proposal: it would refuse every other before something happens.
    pub(crate) is_refused: bool,
    pub(crate) live: BTreeMap<AttemptId, AttemptState>,
    /// The job's time of parts at an instant, from this leader's own start of them or from workers.
    pub(crate) job_times: BTreeMap<PartId, JobClock>,
    /// Proposals on their way, by what they are about, with the cores that they give away: none for an
    /// attempt beside others.
    proposed: BTreeMap<ProposalId, (ProposalSubject, Vec<(NodeId, u32)>)>,
    /// Indices of them.
    subjects: BTreeSet<ProposalSubject>,
    reserved: BTreeMap<NodeId, u32>,
    /// What wanted cores and got none, in the order in which it is served.
    unserved: Vec<Unserved>,
    /// How long waiting parts will wait, as last reported.
    waits: BTreeMap<PartId, Wait>,
    /// Orders clients by when they were last given cores.
    served: BTreeMap<ClientId, u64>,
    /// The steering of paused parts that go on once their load has cores.
    pub(crate) resuming: BTreeMap<PartId, Steering>,
    /// The earliest time that the last review found something to be due, or when it was put off to.
    next_review: Time,
    report_seq: ProgressSeq,
    next_report: Time,
    /// The time of the last review. What was due then has been done, or waits for something else
    /// than time: a link, an acknowledgement, a decision.
    reviewed: Time,
    /// When each ended part is told again, and how often it was.
    told: BTreeMap<PartId, (Time, u32)>,
    /// Requests that came too late, and the deltas that brought them.
    late: BTreeMap<AttemptId, (Watermark, u64)>,
    /// Which other managers have stored a blob.
    pub(crate) kept: BTreeMap<BlobHash, BTreeSet<NodeId>>,
    /// When workers that have not been heard of are called next, and how often they were.
    next_call: Time,
    calls: u32,
    /// Of workers, by whether they take what they are offered.
    pub(crate) breakers: Breakers<NodeId>,
    /// What is wrong with the managers, so that it is told once.
    pub(crate) alarm: Alarm<ManagersTrouble>,
}

/// What is known of an attempt beyond the ledger.
#[derive(Debug)]
pub(crate) struct AttemptState {
    pub(crate) is_accepted: bool,
    pub(crate) refusal: Option<RefuseAttempt>,
    pub(crate) ended: Option<AttemptSummary>,
    is_running: bool,
    offered_at: Option<Time>,
    start_sent_at: Option<Time>,
    /// When its worker was last told to stop it, and how.
    stop_sent: Option<(Time, StopMode)>,
    absent_since: Option<Time>,
    /// The load's time from which it makes no start, because its worker leaves.
    hands_over_at: Option<Duration>,
    /// The newest version of its steering that its worker has heard of, and the job's time when that
    /// was known.
    pub(crate) steered: (u64, Duration),
    pub(crate) relay: Relay,
    usage: Usage,
    /// Since when it is known to prepare or, after that, to run.
    slow_since: Option<Time>,
    moving: Option<Move>,
}

impl AttemptState {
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
        }
    }
}

/// What an entry is about: two proposals about the same thing would race each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ProposalSubject {
    Leadership,
    Acceptance(PartId),
    PartStart(PartId),
    PartStop(PartId, StopMode),
    PartSteering(PartId),
    PartResumption(PartId),
    PartEnd(PartId),
    PartOblivion(PartId),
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
            Entry::PartForgotten { part } => Self::PartOblivion(*part),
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
            Entry::RowsLeased { attempt, .. } => Self::Rows(*attempt),
            Entry::ShardSplit { after, .. } => Self::Split(*after),
            Entry::DeadlineExtended { part, .. } => Self::Extension(*part),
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
            live: (state.open_attempts())
                .map(|(attempt, _)| (attempt, AttemptState::new(Relay::inherited())))
                .collect(),
            job_times: BTreeMap::new(),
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
            told: BTreeMap::new(),
            late: BTreeMap::new(),
            kept: BTreeMap::new(),
            next_call: since,
            calls: 0,
            breakers: Breakers::new(BreakerConfig::DEFAULT),
            alarm: Alarm::new(ALARM_AFTER),
        }
    }

    /// Notes a proposal; false if one about the same thing is on its way.
    pub(crate) fn register(&mut self, proposal: ProposalId, entry: &Entry) -> bool {
        let about = ProposalSubject::new(entry);
        let is_new = self.subjects.insert(about);
        if is_new {
            let given = placed_by(entry).iter();
            let given = given.map(|it| (it.worker, if it.beside.is_none() { it.cores } else { 0 }));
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

    /// Whether an entry that closes the attempt, and says what of it counts, is on its way.
    fn is_closing(&self, attempt: AttemptId) -> bool {
        self.subjects.contains(&ProposalSubject::AttemptClose(attempt))
    }

    /// Whether an entry that places the workflow is on its way.
    fn is_placing(&self, part: PartId, workflow: WorkflowIndex) -> bool {
        self.subjects.contains(&ProposalSubject::Placement(part, workflow))
    }

    /// Cores of a worker that proposals on their way give away.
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

    /// Whether the gate has counted an attempt's deltas up to this one for good.
    fn is_passed_on(&mut self, attempt: AttemptId, last: DeltaSeq) -> bool {
        if last == DeltaSeq::NONE {
            return true;
        }
        let live =
            self.live.entry(attempt).or_insert_with(|| AttemptState::new(Relay::inherited()));
        live.relay.has_counted(last)
    }

    pub(crate) fn on_gate_connected(&mut self) {
        self.live.values_mut().for_each(|live| live.relay.resend_all());
        self.told.clear();
        self.next_report = Time::ZERO;
    }
}

impl Manager {
    /// The job of a part is over without it: the part ends at once, and nothing of it counts.
    pub(crate) fn on_orphan(&mut self, now: Time, part: PartId) {
        let Some(known) = self.state.parts.get(&part).filter(|part| part.ended.is_none()) else {
            return;
        };
        if known.stop.is_none() {
            self.stop_part(now, part, StopReason::TimedOut, StopMode::Now);
        }
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        for (attempt, _) in self.state.open_attempts_of(part) {
            let live = leading.live.entry(attempt);
            live.or_insert_with(|| AttemptState::new(Relay::inherited())).relay.abandon();
        }
    }

    /// What the worker's word on an attempt may change: it runs there and is open.
    pub(crate) fn live_of(
        &mut self,
        worker: NodeId,
        attempt: AttemptId,
    ) -> Option<&mut AttemptState> {
        let known = self.state.attempt(attempt)?;
        if known.worker != worker || known.closed.is_some() {
            return None;
        }
        let Leadership::Leading(leading) = &mut self.leadership else { return None };
        leading.live.get_mut(&attempt)
    }

    pub(crate) fn on_attempt_ended(
        &mut self,
        worker: NodeId,
        attempt: AttemptId,
        end: AttemptSummary,
    ) {
        if let Some(live) = self.live_of(worker, attempt) {
            live.ended = Some(end);
            return;
        }
        if self.leading().is_none() {
            return;
        }
        let closed = self.state.attempt(attempt).and_then(|known| known.closed.as_ref());
        // Closed without its end, or long forgotten: then the next lease says so.
        if matches!(closed, Some(Closed { why: CloseReason::Ended(_), .. })) {
            self.send(worker, ManagerToWorker::AttemptEndedAck { attempt });
        }
    }

    pub(crate) fn report_soon(&mut self, now: Time) {
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.next_report = leading.next_report.min(now);
        }
    }

    /// Drops what only a part that is done with needed.
    pub(crate) fn forget(&mut self, now: Time, part: PartId) {
        self.secrets.remove(&part);
        let is_live = |job: &JobId| self.state.parts.keys().any(|part| part.job == *job);
        self.routes.retain(|job, _| is_live(job));
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.live.retain(|attempt, _| attempt.shard.part_id() != part);
            leading.late.retain(|attempt, _| attempt.shard.part_id() != part);
            leading.told.remove(&part);
            leading.resuming.remove(&part);
            leading.job_times.remove(&part);
        }
        self.drop_blobs(now);
    }

    /// Drops plans and data that no part needs, and no other manager counts on.
    pub(crate) fn drop_blobs(&mut self, now: Time) {
        let mut needed: BTreeSet<_> = self.state.parts.values().map(|part| part.plan).collect();
        self.plans.retain(|hash, _| needed.contains(hash));
        let plans: Vec<BlobHash> = needed.iter().copied().collect();
        // A plan that is still on its way may need anything.
        let are_known = plans.into_iter().all(|plan| self.plan(plan).is_some());
        needed.extend(self.plans.values().flat_map(|plan| plan.blobs()));
        needed.extend(self.peers.kept(now));
        if self.offers.is_empty() && are_known {
            if let Leadership::Leading(leading) = &mut self.leadership {
                leading.kept.retain(|hash, _| needed.contains(hash));
            }
            self.blobs.retain(|hash| needed.contains(&hash));
            self.outputs.push(Output::DropBlobs { needed });
        }
    }

    /// When an attempt has certainly stopped sending load unless its worker is heard of.
    fn safe_at(&self, leading: &Leading, attempt: &Attempt) -> Option<Time> {
        let lease = self.config.execution_lease + self.config.lease_margin;
        let view = self.workers.get(&attempt.worker);
        let granted = view.and_then(|view| view.last_granted).unwrap_or(leading.since);
        // An earlier leader may have granted it a lease until shortly after we took over, and it may
        // have heard nothing of ours.
        Some(granted.max(leading.since + self.config.leader_lease) + lease)
    }

    /// Workers that are linked and have not asked this leader for their lease.
    fn unheard<'a>(&'a self, leading: &Leading) -> impl Iterator<Item = NodeId> + use<'a> {
        let may_call = leading.calls < CALLS_MAX;
        let linked = self.workers.iter().filter(|(_, view)| view.is_connected);
        linked
            .filter(move |(_, view)| may_call && view.last_granted.is_none())
            .map(|(&worker, _)| worker)
    }

    /// Asks workers what runs: they may still follow an earlier leader.
    fn call_workers(&mut self, now: Time) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        if now < leading.next_call {
            return;
        }
        let workers: Vec<NodeId> = self.unheard(leading).collect();
        if workers.is_empty() {
            return;
        }
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let fence = leading.fence;
        let seed = self.config.node.0 ^ fence.0.rotate_left(32) ^ u64::from(leading.calls);
        let jitter = SplitMix::new(seed).unit();
        let pause = Duration::from_millis(500) * (1 << leading.calls);
        leading.next_call = now + pause.mul_f64(0.75 + jitter / 2.0);
        leading.calls += 1;
        workers.into_iter().for_each(|worker| self.send(worker, ManagerToWorker::Lead { fence }));
    }

    /// Looks for what is missing, and proposes or sends it.
    pub(crate) fn lead(&mut self, now: Time) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let earliest = leading.reviewed + self.review_gap(leading);
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if now < earliest {
            leading.next_review = earliest;
            return;
        }
        // Cores are given from a view that has all earlier placements.
        let is_placing = leading.proposed.values().any(|(_, given)| !given.is_empty());
        if !is_placing {
            leading.reserved.clear();
        }
        let is_confirmed = now < leading.confirmed_until;
        let mut seating = (!is_placing).then(Seating::default);
        self.call_workers(now);
        let parts: Vec<PartId> = self.state.parts.keys().copied().collect();
        for part in parts {
            self.close_attempts(now, part);
            self.review_part(now, part, seating.as_mut());
        }
        if let Some(mut seating) = seating.filter(|_| is_confirmed) {
            self.place_ready(now, &mut seating);
            self.plan_moves(now, &mut seating);
            if let Leadership::Leading(leading) = &mut self.leadership {
                leading.unserved = seating.unserved;
            }
        }
        self.send_upward(now);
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
            let Some(live) = leading.live.get(&id) else { continue };
            let lost = self.loss_of(now, leading, attempt, live);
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
            };
            closing.push(Entry::AttemptClosed { attempt: id, closed });
        }
        closing.into_iter().for_each(|entry| self.propose(entry));
    }

    fn loss_of(
        &self,
        now: Time,
        leading: &Leading,
        attempt: &Attempt,
        live: &AttemptState,
    ) -> Option<LoadCause> {
        let view = self.workers.get(&attempt.worker);
        if view.is_some_and(|view| view.incarnation > attempt.incarnation) {
            return Some(LoadCause::WorkerRestarted);
        }
        let is_confirmed = now < leading.confirmed_until;
        if is_confirmed && self.safe_at(leading, attempt).is_some_and(|safe_at| now >= safe_at) {
            return Some(LoadCause::WorkerLost);
        }
        let absent = live.absent_since.map(|since| since + self.config.absent_after);
        absent.filter(|&limit| now >= limit).map(|_| LoadCause::WorkerLost)
    }

    /// Whether a worker that runs an attempt of the part has still to tell this leader what the job's
    /// time is.
    fn awaits_time(&self, part: PartId) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };
        let open = self.state.open_attempts_of(part);
        let is_unheard = |attempt: &Attempt| {
            let view = self.workers.get(&attempt.worker);
            attempt.started.is_some() && view.is_none_or(|view| view.last_granted.is_none())
        };
        !leading.job_times.contains_key(&part) && open.into_iter().any(|(_, a)| is_unheard(a))
    }

    /// Where nobody can tell the job's time, this leader's wall clock settles it: what is told later
    /// comes from those that it has told, and may be late.
    fn settle_time(&mut self, now: Time, part: PartId) {
        if self.job_time(now, part).is_some() || self.awaits_time(part) {
            return;
        }
        let Some(elapsed) = self.elapsed(now, part) else { return };
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.job_times.insert(part, JobClock::new(now, elapsed));
        }
    }
}
