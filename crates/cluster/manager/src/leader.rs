//! Tasks of the leading manager. Its state for them is in [`Leading`].
//!
//! A review compares the committed state with the observed one, and proposes or sends what is
//! missing. It runs after each input and keeps no state of its own, so the next review repeats
//! everything that was lost or unfinished.

mod allocator;
mod announcements;
mod closing;
mod committed;
mod datacenter_sync;
mod deltas;
mod demand;
mod dispatch;
mod exit_confirmation;
mod handover;
mod leases;
mod moves;
mod outcome;
mod part_placement;
mod parts;
mod progress;
mod proposals;
mod queue;
mod reports;
mod schedule;
mod successor;
mod supply;
mod waits;
mod workflow_view;
mod workflows;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_metrics::Watermark;
use hyperscale_model::{
    AttemptId, BlobHash, ClientId, DeltaSeq, Fence, JobClock, NodeId, PartId, ProgressSeq,
    ProposalId, Time, WorkflowIndex,
};
use hyperscale_plan::Steering;
use hyperscale_resilience::{Alarm, BreakerConfig, Breakers, ManagersAlert};
use hyperscale_wire::{AttemptSummary, RefuseAttempt, StopMode, Usage};

use self::allocator::{Allocator, CoreDemand};
use self::datacenter_sync::PendingStart;
use self::moves::Move;
use self::proposals::{ProposalSubject, placed_by};
use self::supply::{DrawState, SupplyState};
use crate::forecast::Wait;
use crate::relay::Relay;
use crate::state::{Entry, State};
use crate::{Leadership, Manager};

/// Time for which the managers must be unhealthy before an alarm is raised.
const ALARM_AFTER: Duration = Duration::from_secs(5);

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

    pub(crate) fn report_soon(&mut self, now: Time) {
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.next_report = leading.next_report.min(now);
        }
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
}
