//! The manager's side of the ledger: proposals, commits, snapshots, and changes of leadership.
//!
//! An elected manager first commits a *barrier* entry. By then it has applied all entries of
//! earlier leaders, and the barrier's index gives it a higher fencing token than any of them had.

use std::time::Duration;

use hyperscale_model::{Fence, JobClock, NodeId, ProposalId, Time, Unreadable};
use hyperscale_wire::{Revision, decode_value, encode_value};

use crate::leader::Leading;
use crate::roster::AttemptsByWorker;
use crate::state::{Applied, Entry, epoch_after};
use crate::{Event, Leadership, Manager, Output};

impl Manager {
    /// Proposes an entry if this manager leads and no proposal with the same subject is pending.
    pub(crate) fn propose(&mut self, entry: Entry) {
        let proposal = self.next_proposal();
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if leading.is_refused || !leading.register(proposal, &entry) {
            return;
        }
        self.output_proposal(proposal, &entry);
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
        let applied = self.state.apply(&entry);
        self.peers.note_applied(index);
        let noted = crate::audit::decision(index, &entry).filter(|_| applied == Applied::Changed);
        self.outputs.extend(noted.map(Output::Decided));
        if applied == Applied::Changed {
            self.by_worker.follow(&self.state, &entry);
        }
        self.peers.note_founded();
        if let Entry::PartForgotten { part } = &entry
            && applied == Applied::Changed
        {
            self.forget_part(now, *part);
        }
        if let Entry::PartAccepted { .. } = &entry {
            self.fetch_missing_blobs(now);
        }
        match &mut self.leadership {
            Leadership::Barrier { proposal: barrier, confirmed_until }
                if proposal.is_some() && proposal == *barrier =>
            {
                let fence = self.state.fence_at(index);
                let leading = Leading::new(fence, now, *confirmed_until, &self.state);
                self.leadership = Leadership::Leading(Box::new(leading));
                for view in self.workers.values_mut() {
                    view.last_granted = None;
                }
                self.emit(Event::LeadershipGained { fence });
            }
            Leadership::Leading(leading) => {
                if let Some(proposal) = proposal {
                    leading.settle(proposal);
                    if let Entry::PartStarted { part, at } = &entry
                        && applied == Applied::Changed
                    {
                        let zero = at.0.saturating_sub(self.config.wall_at_zero.0);
                        let zero = Time::from_millis(zero);
                        leading.job_clocks.insert(*part, JobClock::new(zero, Duration::ZERO));
                    }
                }
                self.after_applied(now, &entry, applied);
            }
            Leadership::Barrier { .. } | Leadership::Follower { .. } => {}
        }
    }

    pub(crate) fn on_refused(&mut self, proposal: ProposalId) {
        match &mut self.leadership {
            Leadership::Leading(leading) => {
                leading.settle(proposal);
                leading.is_refused = true;
            }
            Leadership::Barrier { proposal: barrier, .. } => {
                *barrier = barrier.filter(|known| *known != proposal);
            }
            Leadership::Follower { .. } => {}
        }
    }

    pub(crate) fn on_leadership(&mut self, leads: bool, leader: Option<NodeId>) {
        if leader.is_some() {
            self.peers.note_founded();
        }
        match (&self.leadership, leads) {
            (Leadership::Follower { .. }, true) => self.start_barrier(Time::ZERO, 0),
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

    pub(crate) fn start_barrier(&mut self, confirmed_until: Time, epoch: u64) {
        let proposal = self.next_proposal();
        self.leadership = Leadership::Barrier { proposal: Some(proposal), confirmed_until };
        let (node, lease) = (self.config.node, self.config.execution_lease);
        self.output_proposal(proposal, &Entry::LeaderStarted { node, epoch, lease });
    }

    /// Takes the place of a lost ledger, whose silent leader a gate or a worker still follows. A
    /// confirmed leader has the highest fencing token of its own ledger, so that one is of another.
    pub(crate) fn replace_lost_ledger(&mut self, now: Time, silent: Option<(NodeId, Fence)>) {
        let Some((leader, fence)) = silent.filter(|(leader, _)| *leader != self.config.node) else {
            return;
        };
        if let Leadership::Leading(leading) = &self.leadership
            && now < leading.confirmed_until
            && fence >= leading.fence
            && self.peers.revision() >= Revision::RECOVERY
        {
            self.start_barrier(leading.confirmed_until, epoch_after(fence));
            self.emit(Event::LedgerSucceeds { leader, fence });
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

    fn halt(&mut self, index: Option<u64>, error: &dyn std::error::Error) {
        self.is_halted = true;
        self.outputs.push(Output::Halt(Unreadable::new(index, error)));
    }
}
