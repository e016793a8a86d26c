//! The manager's side of the ledger: proposals, commits, snapshots, and changes of leadership.
//!
//! An elected manager first commits a *barrier* entry. By then it has applied all entries of
//! earlier leaders, and the barrier's index gives it a higher fencing token than any of them had.

use std::time::Duration;

use hyperscale_model::{Fence, JobClock, NodeId, ProposalId, Time, Unreadable};
use hyperscale_plan::Attachment;
use hyperscale_wire::{decode_value, encode_value};

use crate::audit::audit_record;
use crate::leader::Leading;
use crate::roster::AttemptsByWorker;
use crate::state::{Applied, Entry, epoch_after};
use crate::{Event, Leadership, Manager, Output};

/// The epoch of an ordinary barrier. An entry can only raise the epoch, so this changes nothing.
const KEEP_EPOCH: u64 = 0;

impl Manager {
    /// Proposes an entry if this manager leads and no proposal with the same subject is pending.
    pub(crate) fn propose(&mut self, entry: Entry) {
        let proposal = self.next_proposal();
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if leading.is_refused || !leading.proposals.register(proposal, &entry) {
            return;
        }
        self.output_proposal(proposal, &entry);
    }

    /// Proposes entries in the given order.
    pub(crate) fn propose_all(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            self.propose(entry);
        }
    }

    fn next_proposal(&mut self) -> ProposalId {
        self.last_proposal = self.last_proposal.next();
        self.last_proposal
    }

    fn output_proposal(&mut self, proposal: ProposalId, entry: &Entry) {
        match encode_value(entry) {
            Ok(entry) => self.outputs.push(Output::Propose { proposal, entry }),
            Err(error) => {
                self.emit(Event::Malformed { what: "proposal", error: error.to_string() });
            }
        }
    }

    /// Applies a committed entry. `proposal` is set if this manager proposed it.
    pub(crate) fn on_committed(
        &mut self,
        now: Time,
        index: u64,
        bytes: &[u8],
        proposal: Option<ProposalId>,
    ) {
        let entry: Entry = match decode_value(bytes) {
            Ok(entry) => entry,
            Err(error) => return self.halt(Some(index), &error),
        };
        // A leader's first entry adds its own lease, so this is read before.
        let earlier_lease = self.state.lease_max;
        let applied = self.apply_entry(now, index, &entry);

        match &mut self.leadership {
            Leadership::Barrier { proposal: Some(barrier), confirmed_until }
                if proposal == Some(*barrier) =>
            {
                let confirmed_until = *confirmed_until;
                self.become_leader(now, index, confirmed_until, earlier_lease);
            }
            Leadership::Leading(leading) => {
                if let Some(proposal) = proposal {
                    leading.proposals.remove(proposal);

                    // This leader computed the start from its own clock, so it can convert it back.
                    // `at` and `wall_at_zero`, the origin of this node's monotonic time, are
                    // wall-clock milliseconds. The job clock reads zero at the start.
                    if let Entry::PartStarted { part, at } = &entry
                        && applied == Applied::Changed
                    {
                        let start =
                            Time::from_millis(at.0.saturating_sub(self.config.wall_at_zero.0));
                        leading.job_clocks.insert(*part, JobClock::new(start, Duration::ZERO));
                    }
                }
                // Only the leader emits events and notifies gates and workers.
                self.after_applied(now, &entry, applied);
            }
            Leadership::Barrier { .. } | Leadership::Follower { .. } => {}
        }
    }

    /// Updates the state and all that derives from it, on the leader and on followers alike.
    fn apply_entry(&mut self, now: Time, index: u64, entry: &Entry) -> Applied {
        let applied = self.state.apply(entry);
        self.peers.note_applied(index);
        self.peers.note_founded();

        if applied == Applied::Changed {
            self.outputs.extend(audit_record(index, entry).map(Output::Decided));
            self.by_worker.update(&self.state, entry);
            if let Entry::PartForgotten { part } = entry {
                self.forget_part(now, *part);
            }
        }
        let publishes_attachment = matches!(
            entry,
            Entry::WorkflowEnded { published, .. } | Entry::WorkflowSettled { published, .. }
                if Attachment::blobs_in(published).next().is_some()
        );
        if publishes_attachment || matches!(entry, Entry::PartAccepted { .. }) {
            self.fetch_missing_blobs(now);
        }
        applied
    }

    /// `earlier_lease` is the longest lease of earlier leaders, or zero if this is the first one.
    fn become_leader(
        &mut self,
        now: Time,
        barrier_index: u64,
        confirmed_until: Time,
        earlier_lease: Duration,
    ) {
        let fence = self.state.fence_at(barrier_index);
        let mut leading = Leading::new(fence, now, confirmed_until, &self.state);
        if !earlier_lease.is_zero() {
            leading.expects_workers_until = now + self.config.leader_lease + earlier_lease;
        }
        self.leadership = Leadership::Leading(Box::new(leading));

        // No worker has a lease with the new fencing token yet.
        for view in self.workers.values_mut() {
            view.last_granted = None;
        }
        self.emit(Event::LeadershipGained { fence });
    }

    /// Records that a majority has confirmed this manager's leadership until the given time.
    pub(crate) fn on_confirmed(&mut self, now: Time, until: Time) {
        match &mut self.leadership {
            // The ledger refused the last barrier, and may accept another one now.
            Leadership::Barrier { proposal: None, .. } => self.start_barrier(until, KEEP_EPOCH),
            Leadership::Barrier { confirmed_until, .. } => *confirmed_until = until,
            Leadership::Leading(leading) => {
                // If all leases have expired meanwhile, the gates may have moved parts to another
                // datacenter. Only a new offer shows that a part still belongs here.
                if now > leading.confirmed_until + self.config.execution_lease {
                    leading.offered.clear();
                }
                leading.confirmed_until = until;
            }
            Leadership::Follower { .. } => {}
        }
    }

    pub(crate) fn on_refused(&mut self, proposal: ProposalId) {
        match &mut self.leadership {
            Leadership::Leading(leading) => {
                leading.proposals.remove(proposal);
                leading.is_refused = true;
            }
            Leadership::Barrier { proposal: barrier, .. } => {
                if *barrier == Some(proposal) {
                    *barrier = None;
                }
            }
            Leadership::Follower { .. } => {}
        }
    }

    pub(crate) fn on_leadership(&mut self, leads: bool, leader: Option<NodeId>) {
        if leader.is_some() {
            self.peers.note_founded();
        }
        match (&self.leadership, leads) {
            (Leadership::Follower { .. }, true) => self.start_barrier(Time::ZERO, KEEP_EPOCH),
            (Leadership::Barrier { .. } | Leadership::Leading(_), true) => {}
            (Leadership::Leading(_), false) => {
                self.leadership = Leadership::Follower { leader };
                self.offers.clear();
                self.emit(Event::LeadershipLost);
            }
            (Leadership::Barrier { .. } | Leadership::Follower { .. }, false) => {
                self.leadership = Leadership::Follower { leader };
            }
        }
    }

    /// Proposes the entry that grants this manager its fencing token.
    fn start_barrier(&mut self, confirmed_until: Time, epoch: u64) {
        let proposal = self.next_proposal();
        self.leadership = Leadership::Barrier { proposal: Some(proposal), confirmed_until };

        let barrier = Entry::LeaderStarted {
            node: self.config.node,
            epoch,
            lease: self.config.execution_lease,
        };
        self.output_proposal(proposal, &barrier);
    }

    /// Raises the epoch if a gate or a worker still follows the silent leader of a lost ledger.
    ///
    /// A confirmed leader has the highest fencing token of its own ledger, so another leader with
    /// an equal or higher token belongs to a different ledger. The nodes that follow that leader
    /// ignore this manager until it has a token of a later epoch.
    pub(crate) fn replace_lost_ledger(
        &mut self,
        now: Time,
        silent_leader: Option<(NodeId, Fence)>,
    ) {
        let Some((leader, fence)) = silent_leader else { return };

        if let Leadership::Leading(leading) = &self.leadership
            && leader != self.config.node
            && now < leading.confirmed_until
            && fence >= leading.fence
        {
            self.start_barrier(leading.confirmed_until, epoch_after(fence));
            self.emit(Event::LostLedgerReplaced { leader, fence });
        }
    }

    pub(crate) fn on_take_snapshot(&mut self, index: u64) {
        match encode_value(&self.state) {
            Ok(snapshot) => self.outputs.push(Output::Snapshot { index, snapshot }),
            Err(error) => {
                self.emit(Event::Malformed { what: "snapshot", error: error.to_string() });
            }
        }
    }

    pub(crate) fn on_restored(&mut self, now: Time, snapshot: &[u8]) {
        match decode_value(snapshot) {
            Ok(state) => {
                self.state = state;
                self.by_worker = AttemptsByWorker::of(&self.state);
                self.peers.note_founded();
                self.fetch_missing_blobs(now);
            }
            Err(error) => self.halt(None, &error),
        }
    }

    /// Stops for good. Skipping unreadable data would make this manager's state differ from that
    /// of the others.
    fn halt(&mut self, index: Option<u64>, error: &dyn std::error::Error) {
        self.is_halted = true;
        self.outputs.push(Output::Halt(Unreadable::new(index, error)));
    }
}
