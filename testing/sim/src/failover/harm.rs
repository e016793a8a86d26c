//! The faults of the failover world. Each one hits a worker, its datacenter, or the gates.

use std::time::Duration;

use hyperscale_model::{NodeId, Role};

use super::OVER_BY;
use crate::event::Event;
use crate::faults::HANDED_OVER_WITHIN;
use crate::host::Host;
use crate::world::World;

/// Time after which a link that is cut breaks.
const LINK_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Harm {
    /// The worker dies, and never returns.
    KillWorker,
    /// The worker dies, and another one joins after this time.
    ReplaceWorker(Duration),
    RestartWorker,
    DrainWorker,
    FreezeWorker(Duration),
    CutOffWorker(Duration),
    /// Like `CutOffWorker`, but both ends see the connections close at once.
    ResetWorkerLinks(Duration),
    CloneWorker,
    RestartLeader,
    KillWorkerAndRestartLeader,
    RestartOwner,
    /// No manager reaches any gate for this time.
    CutOffGates(Duration),
    /// The managers of the datacenter reach no gate for this time.
    CutOffDatacenter(Duration),
    /// The other gates still reach the datacenter.
    CutOwnerFromDatacenter(Duration),
    /// The last gate reaches no other gate for this time, and so learns of no new job.
    CutOffLastGate(Duration),
    /// The managers of the datacenter reach only the last gate for this time.
    LeaveOnlyLastGate(Duration),
    /// Most managers lose their disks, and all are replaced after this time.
    LoseMajority(Duration),
    /// The managers lose their disks, and new ones start after this time.
    LoseLedger(Duration),
    /// All managers and workers of the datacenter die, and never return.
    KillDatacenter,
}

impl World {
    pub(super) fn inflict_harm(&mut self, harm: Harm, worker: NodeId) {
        let Some(&Host { cores, dc_index: Some(dc_index), .. }) = self.hosts.get(&worker) else {
            return;
        };
        self.note(|| format!("fault {harm:?} at {worker}"));

        let managers = self.managers_at(Some(dc_index));
        let gates = self.gates.clone();
        let (other_gates, last_gate) = gates.split_at(gates.len() - 1);

        match harm {
            Harm::KillWorker => self.kill_worker(worker),
            Harm::ReplaceWorker(after) => {
                self.kill_worker(worker);
                self.add_worker(after, cores, Some(dc_index));
            }
            Harm::RestartWorker => self.crash(worker),
            Harm::DrainWorker => self.drain_worker(worker),
            Harm::FreezeWorker(period) => self.freeze(worker, period),
            Harm::CutOffWorker(period) => self.cut_off(&[worker], period),
            Harm::ResetWorkerLinks(period) => {
                for edge in self.edges_of(worker) {
                    self.break_link(edge, Duration::ZERO);
                }
                self.cut_off(&[worker], period);
            }
            Harm::CloneWorker => self.clone_worker(worker),

            Harm::RestartLeader => self.restart_leader(dc_index),
            Harm::KillWorkerAndRestartLeader => {
                self.kill_worker(worker);
                self.restart_leader(dc_index);
            }
            Harm::RestartOwner => self.restart_first(owns_job),

            Harm::CutOffGates(period) => self.cut_off(&gates, period),
            Harm::CutOffDatacenter(period) => self.cut_between(&managers, &gates, period, period),
            Harm::CutOwnerFromDatacenter(period) => {
                let owners = self.hosts.values().filter(|host| owns_job(host));
                let owners: Vec<NodeId> = owners.map(|host| host.id).collect();
                self.cut_between(&managers, &owners, period, HANDED_OVER_WITHIN);
            }
            Harm::CutOffLastGate(period) => {
                self.cut_between(last_gate, other_gates, period, period);
                self.excuse_gate_delays(period);
            }
            Harm::LeaveOnlyLastGate(period) => {
                self.cut_between(&managers, other_gates, period, period)
            }

            Harm::LoseMajority(pause) => self.lose_ledger(dc_index, false, pause),
            Harm::LoseLedger(pause) => self.lose_ledger(dc_index, true, pause),
            Harm::KillDatacenter => self.kill_datacenter(dc_index),
        }
    }

    fn restart_leader(&mut self, dc_index: usize) {
        self.restart_first(|host| {
            host.dc_index == Some(dc_index)
                && host.manager().is_some_and(|manager| manager.leading().is_some())
        });
    }

    fn restart_first(&mut self, is_victim: impl Fn(&Host) -> bool) {
        if let Some(victim) = self.hosts.values().find(|host| is_victim(host)) {
            self.crash(victim.id);
        }
    }

    /// Cuts the links between these nodes and all others.
    fn cut_off(&mut self, nodes: &[NodeId], period: Duration) {
        let others: Vec<NodeId> =
            self.hosts.keys().copied().filter(|node| !nodes.contains(node)).collect();
        self.cut_between(nodes, &others, period, period);
    }

    /// Cuts the links between two groups of nodes for `period`, and excuses delays for `excused`.
    fn cut_between(
        &mut self,
        one: &[NodeId],
        other: &[NodeId],
        period: Duration,
        excused: Duration,
    ) {
        let links: Vec<_> = self.network.links.keys().copied().collect();
        let mut edges = Vec::new();
        for (dialer, acceptor) in links {
            let directions = [(dialer, acceptor), (acceptor, dialer)];
            if directions.iter().any(|(from, to)| one.contains(from) && other.contains(to)) {
                edges.extend(directions);
                self.break_link((dialer, acceptor), LINK_TIMEOUT);
            }
        }

        self.network.cuts.extend(edges.iter().copied());
        self.excuse_control_delays(excused);
        self.schedule(period, Event::Heal { edges });
    }

    fn kill_datacenter(&mut self, dc_index: usize) {
        for role in [Role::Manager, Role::Worker] {
            self.peers_at(role, Some(dc_index)).into_iter().for_each(|node| self.retire(node));
        }
        self.oracle.on_ledger_lost(self.now, dc_index);
        self.excuse_cluster_delays(Some(dc_index));

        // Gates cannot tell this from a broken network, but other datacenters are not disturbed.
        self.postpone_deadlines(OVER_BY.since(self.now));
    }
}

fn owns_job(host: &Host) -> bool {
    host.gate().is_some_and(|gate| gate.owned().next().is_some())
}
