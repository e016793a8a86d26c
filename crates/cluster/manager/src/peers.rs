//! The other managers of the datacenter: heartbeats, and the choice of the ledger's voters.

use hyperscale_model::{Electorate, NodeId, Time, WantedVoters};
use hyperscale_wire::{ManagerToGate, ManagerToWorker, PeerStatus};

use crate::{Event, Leadership, Manager, Output};

impl Manager {
    pub(crate) fn on_manager_connected(&mut self, manager: NodeId) {
        let status = self.peers.connect(manager);
        self.send(manager, status);
    }

    /// Records another manager's heartbeat, which may reveal that this manager must stop.
    pub(crate) fn on_peer_status(&mut self, from: NodeId, status: PeerStatus) {
        if status.is_removed {
            self.outputs.push(Output::Removed);
        } else if self.peers.is_outdated_by(&status) {
            self.outputs.push(Output::Outdated);
        }
        self.peers.on_status(from, status);
    }

    /// Applies what the gates have committed about the managers of this datacenter.
    pub(crate) fn on_voter_settings(
        &mut self,
        now: Time,
        removed: Vec<NodeId>,
        wanted: Option<WantedVoters>,
    ) {
        self.peers.set_removed(removed);
        if let Some(wanted) = wanted {
            self.peers.set_wanted(now, wanted);
        }
        if self.peers.is_removal_complete(self.config.node) {
            self.outputs.push(Output::Removed);
        }
    }

    /// Creates the datacenter's ledger if this manager is the designated founder.
    pub(crate) fn create_ledger_if_founder(&mut self) {
        if let Some(voters) = self.peers.try_bootstrap() {
            self.outputs.push(Output::BootstrapLedger { voters });
        }
    }

    /// Time of the next heartbeat, which shows the other nodes that the links are alive.
    pub(crate) fn next_heartbeat(&self) -> Option<Time> {
        (!self.peers.is_alone()).then_some(self.next_heartbeat)
    }

    /// Sends the heartbeats if they are due, and does the chores that have the same interval.
    pub(crate) fn heartbeat(&mut self, now: Time) {
        if self.peers.is_alone() || now < self.next_heartbeat {
            return;
        }
        self.next_heartbeat = now + self.config.report_interval;

        self.send_status_to_peers();
        self.fetch_missing_blobs(now);
        self.alert_on_manager_health(now);

        // Workers and gates hear from a confirmed leader through its lease grants and reports.
        if self.leading_at(now).is_some() {
            return;
        }
        self.forget_gone_workers(now);
        self.redirect_workers();
        if self.leading().is_none() {
            self.send_status_to_gates(now);
        }
    }

    fn send_status_to_peers(&mut self) {
        let holds_all = self.holds_all_blobs();
        self.peers.set_replication_progress(holds_all, 0);

        let peers: Vec<NodeId> = self.peers.linked().collect();
        for peer in peers {
            let status = self.peers.status(peer);
            self.send(peer, status);
        }
    }

    fn alert_on_manager_health(&mut self, now: Time) {
        let trouble = self.manager_health().worst_alert();
        if let Leadership::Leading(leading) = &mut self.leadership
            && let Some(crossing) = leading.alarm.observe(now, trouble)
        {
            self.emit(Event::ManagersAlert(crossing));
        }
    }

    /// Tells all connected workers that this manager grants no leases, and which one does.
    fn redirect_workers(&mut self) {
        let leader = self.other_leader();
        let connected = self.workers.iter().filter(|(_, view)| view.is_connected);
        let workers: Vec<NodeId> = connected.map(|(&worker, _)| worker).collect();
        for worker in workers {
            self.send(worker, ManagerToWorker::NotLeader { leader });
        }
    }

    pub(crate) fn on_electorate(&mut self, electorate: Electorate) {
        if electorate.voters != self.peers.electorate().voters {
            self.emit(Event::Electorate(electorate.clone()));
        }
        self.peers.set_electorate(electorate);
    }

    /// Sends the datacenter's status to all gates.
    pub(crate) fn send_status_to_gates(&mut self, now: Time) {
        let status = self.datacenter_status(now);
        if !status.nodes.is_empty() {
            self.node_listing.on_sent(now, &status.nodes);
        }

        for gate in self.gates.keys().copied().collect::<Vec<_>>() {
            self.send(gate, ManagerToGate::DatacenterStatus(status.clone()));
        }
    }

    /// As the leader, replaces absent voters with available managers.
    pub(crate) fn review_electorate(&mut self, now: Time) {
        // No confirmation is needed: the ledger refuses changes from a deposed leader.
        if self.leading().is_none() {
            return;
        }
        if let Some(change) = self.peers.review_electorate(now, std::iter::empty()) {
            self.outputs.push(Output::ChangeElectorate(change));
        }
    }
}
