//! Tasks of the leading manager. Its state for them is in [`Leading`].
//!
//! A review compares the committed state with the observed one, and proposes or sends what is
//! missing. It runs after each input and keeps no state of its own, so the next review repeats
//! everything that was lost or unfinished.
//!
//! | step of a review | modules |
//! |---|---|
//! | Contact silent workers | `announcements`, `exit_confirmation` |
//! | Close attempts that are over | `closing` |
//! | Lease shared iterations and unique rows | `supply` |
//! | Advance each part | `parts`, `progress`, `workflows`, `outcome`, `datacenter_sync` |
//! | Assign cores | `allocator`, `successor`, `standby`, `moves` |
//! | Place waiting workflows | `queue`, `part_placement`, `worker_count` |
//! | Inform workers and gates | `dispatch`, `reports`, `waits`, `demand` |
//! | Set the time of the next review | `schedule` |
//!
//! Between reviews, the leader responds to workers (`leases`, `handover`, `deltas`) and to the
//! ledger (`committed`, `proposals`).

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
mod iteration_counts;
mod leases;
mod moves;
mod outcome;
mod part_placement;
mod parts;
mod poison;
mod progress;
mod proposals;
mod queue;
mod reports;
mod schedule;
mod shared_turns;
mod standby;
mod successor;
mod supply;
mod wait_details;
mod waits;
mod worker_count;
mod worker_shortfall;
mod workflow_view;
mod workflows;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_metrics::Watermark;
use hyperscale_model::{
    AttemptId, BlobHash, ClientId, DeltaSeq, Fence, JobClock, NodeId, PartId, ProgressSeq, Time,
    WorkflowIndex,
};
use hyperscale_plan::{IterationCounts, Steering};
use hyperscale_resilience::{Alarm, BreakerConfig, Breakers, ManagersAlert};
use hyperscale_wire::{AttemptSummary, RefuseAttempt, StopMode, Usage};

use self::allocator::{Allocator, CoreDemand};
use self::datacenter_sync::PendingStart;
use self::moves::Move;
use self::proposals::PendingProposals;
use self::standby::Replacement;
use self::supply::{DrawState, SupplyState};
use crate::batcher::Batcher;
use crate::forecast::Wait;
use crate::relay::Relay;
use crate::state::State;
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
    /// Until this time, healthy workers may still follow an earlier leader.
    pub(crate) expects_workers_until: Time,
    /// Leases may be granted and attempts started only before this time.
    pub(crate) confirmed_until: Time,
    /// The ledger refused a proposal. It would refuse others too, so none is made until the next
    /// input.
    pub(crate) is_refused: bool,
    pub(crate) live_attempts: BTreeMap<AttemptId, LiveAttempt>,
    batchers: BTreeMap<PartId, Batcher>,
    /// Job clocks, from this leader's own start of a part or from worker reports.
    pub(crate) job_clocks: BTreeMap<PartId, JobClock>,
    pub(crate) proposals: PendingProposals,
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
    /// Backoff of the `PartEnded` message of each ended part. Without an entry, it is due at once.
    end_sends: BTreeMap<PartId, EndBackoff>,
    /// Deltas that arrived after their attempt was closed.
    late: BTreeMap<AttemptId, LateDeltas>,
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
    /// The parts that their owners have offered to this leader. Any other part may have moved to
    /// another datacenter. A loss of the majority for longer than a lease clears the set.
    pub(crate) offered: BTreeSet<PartId>,
    /// Debounces alarms about the health of the managers.
    pub(crate) alarm: Alarm<ManagersAlert>,
}

#[derive(Debug, Clone, Copy)]
struct EndBackoff {
    next_send: Time,
    times_sent: u32,
}

#[derive(Debug, Default)]
struct LateDeltas {
    /// Recognizes resent deltas, so that their requests are added only once.
    seen: Watermark,
    requests: u64,
}

/// What the leader knows about an attempt beyond the ledger, mostly from the attempt's worker.
///
/// ```text
/// opened ──► offered ──► accepted ──► start sent ──► running ──► ended
///               └──────► refused
/// ```
///
/// An attempt can be stopped or lost in any of these states.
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
    /// Time since which the reports of its worker omit it.
    absent_since: Option<Time>,
    /// Load time from which it starts no more iterations, because its load is handed over.
    hands_over_at: Option<Duration>,
    /// The iteration numbers from which its successor continues.
    iteration_counts: Option<IterationCounts>,
    /// The newest steering version that its worker has confirmed, or was offered with it.
    pub(crate) steering_version: u64,
    /// The load time that it had reached when that version arrived, if the job was ever paused.
    pub(crate) steered_at: Option<Duration>,
    pub(crate) relay: Relay,
    usage: Usage,
    /// Time of the first report that it is preparing or, later, that it is running.
    phase_since: Option<Time>,
    /// Time of the last report that has listed it.
    reported_at: Option<Time>,
    moving: Option<Move>,
    /// Set once its worker drains.
    replacement: Option<Replacement>,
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
            iteration_counts: None,
            steering_version: 0,
            steered_at: None,
            relay,
            usage: Usage::default(),
            phase_since: None,
            reported_at: None,
            moving: None,
            replacement: None,
            draws: DrawState::default(),
        }
    }
}

impl Leading {
    /// Creates the state of a leader that took over at `since`, with the fencing token `fence`.
    /// Open attempts get an inherited relay, which holds their metrics back until the gate has
    /// reported which ones it has counted.
    pub(crate) fn new(fence: Fence, since: Time, confirmed_until: Time, state: &State) -> Self {
        Self {
            fence,
            since,
            expects_workers_until: since,
            confirmed_until,
            is_refused: false,
            live_attempts: (state.open_attempts())
                .map(|(attempt, _)| (attempt, LiveAttempt::new(Relay::inherited())))
                .collect(),
            batchers: BTreeMap::new(),
            job_clocks: BTreeMap::new(),
            proposals: PendingProposals::default(),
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

    /// Moves a client behind all others that compete for cores on equal terms.
    fn note_served(&mut self, client: ClientId) {
        let turn = self.served.values().max().map_or(0, |last| last + 1);
        self.served.insert(client, turn);
        self.served.retain(|_, served| turn - *served < SERVED_MAX as u64);
    }

    /// Whether the gate has durably counted an attempt's deltas up to `last`.
    fn is_counted_by_gate(&mut self, attempt: AttemptId, last: DeltaSeq) -> bool {
        last == DeltaSeq::NONE || self.relay_of(attempt).has_counted(last)
    }

    /// The relay of an attempt. One that this leader does not track yet is from an earlier leader.
    fn relay_of(&mut self, attempt: AttemptId) -> &mut Relay {
        let live = self.live_attempts.entry(attempt);
        &mut live.or_insert_with(|| LiveAttempt::new(Relay::inherited())).relay
    }

    /// Makes all messages to gates due again, because they may have been lost with an earlier link.
    pub(crate) fn on_gate_connected(&mut self) {
        for live in self.live_attempts.values_mut() {
            live.relay.resend_all();
        }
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
        let committed = self.state.attempt(attempt)?;
        if committed.worker != worker || committed.closed.is_some() {
            return None;
        }
        let Leadership::Leading(leading) = &mut self.leadership else { return None };
        leading.live_attempts.get_mut(&attempt)
    }

    /// Makes the next review report to the gates, without waiting for the report interval.
    pub(crate) fn report_soon(&mut self, now: Time) {
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.next_report = leading.next_report.min(now);
        }
    }

    /// Does all work that is due, if this manager leads.
    fn review(&mut self, now: Time) {
        let Leadership::Leading(leading) = &mut self.leadership else { return };

        // The allocator knows only committed allocations. So a review assigns cores only when all
        // earlier placements are committed or refused.
        let mut allocator = None;
        if !leading.proposals.has_placements() {
            // Reservations count the cores of pending placements per worker. All are zero now, so
            // this only keeps the entries of former workers from accumulating.
            leading.proposals.clear_reservations();
            allocator = Some(Allocator::default());
        }
        let is_confirmed = now < leading.confirmed_until;

        self.announce_to_workers(now);
        self.inquire_about_exits(now);

        // Shards that have lost their attempt get cores here, ahead of all waiting workflows.
        let parts: Vec<PartId> = self.state.parts.keys().copied().collect();
        for part in parts {
            self.close_attempts(now, part);
            self.review_supply(now, part);
            self.review_part(now, part, allocator.as_mut());
        }

        // New placements and moves wait until a majority has confirmed this leader, because another
        // manager may lead by now. The steps above are safe without that: entries need a majority
        // to commit, and the code that starts attempts, expires leases, or forwards metrics checks
        // the confirmation itself.
        if is_confirmed && let Some(mut allocator) = allocator {
            self.review_standbys(now, &mut allocator);
            self.place_ready(now, &mut allocator);
            self.plan_moves(now, &mut allocator);
            if let Leadership::Leading(leading) = &mut self.leadership {
                leading.unserved = allocator.unserved;
            }
        }

        self.send_to_gates(now);
        self.schedule_next_review(now);
    }
}
