//! Faults of nodes, and what follows them: restarts, and replacements by the simulated operator.
//!
//! A `dc_index` of `None` means the cluster of the gates. In the *calm* phase, no new fault begins.

use std::time::Duration;

use hyperscale_gate::{Request, RequestId};
use hyperscale_model::{NodeId, Role, Time};

use crate::event::Event;
use crate::host::{Host, Node, Stimulus};
use crate::oracle::WorldView;
use crate::random::{between_u32, pick};
use crate::world::{LEADER_CRASH_INTERVAL, LostNode, World};

/// Interval at which the operator repeats a request to remove a node.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
/// Time for which a draining worker may finish its attempts.
const DRAIN_TIME: Duration = Duration::from_secs(65);

impl World {
    /// Crashes a node now, or lets it crash later between two outputs or two ledger writes.
    pub(super) fn crash_random_node(&mut self, role: Role) {
        let Some(node) = self.any_node(Some(role)) else { return };
        let is_deferred = self.scenario.faults.crash_between && self.random.chance(0.5);
        if !is_deferred {
            return self.crash(node);
        }

        let outputs = between_u32(&mut self.random, 1, 40);
        let writes = pick(&mut self.random, 20);
        let is_torn = self.random.chance(0.5);
        let Some(host) = self.hosts.get_mut(&node) else { return };
        if is_torn && role != Role::Worker {
            host.disk.content_mut().writes_left = Some(writes);
        } else {
            host.crash_after = Some(outputs);
        }
    }

    /// Crashes a leading manager or a job's owner, which restarts later.
    pub(crate) fn crash_leader(&mut self) {
        if self.is_calm {
            return;
        }

        let leads = |host: &&Host| match &host.node {
            Some(Node::Manager { manager, .. }) => manager.leading().is_some(),
            // A single gate has no successor.
            Some(Node::Gate { gate, .. }) => {
                self.scenario.gates > 1 && gate.owned().next().is_some()
            }
            Some(Node::Worker { .. }) | None => false,
        };
        let leaders: Vec<NodeId> = self.hosts.values().filter(leads).map(|host| host.id).collect();
        if let Some(&leader) = self.one_of(&leaders) {
            self.crash(leader);
        }
        self.schedule(LEADER_CRASH_INTERVAL, Event::CrashLeader);
    }

    pub(super) fn freeze_random_node(&mut self) {
        let Some(node) = self.any_node(None) else { return };
        let period = self.draw_fault_duration();
        if let Some(host) = self.hosts.get_mut(&node) {
            host.is_frozen = true;
        }
        self.excuse_delays_of(node, period);
        self.schedule(period, Event::Resume { node });

        // Each peer may time the link out before the node resumes.
        let edges = self.edges_of(node);
        for edge in edges {
            let timeout = Duration::from_millis(3_000 + self.random.below(9_000));
            if timeout < period {
                self.break_link(edge, timeout);
            }
        }
    }

    /// Lets gossip report to one end of a random link that the other end is dead.
    pub(super) fn report_false_death(&mut self) {
        let Some((dialer, acceptor)) = self.any_edge() else { return };
        let (observer, node) =
            if self.random.chance(0.5) { (dialer, acceptor) } else { (acceptor, dialer) };
        self.excuse_delays_of(observer, Duration::ZERO);
        self.stimulate(observer, Stimulus::Gone { node });
    }

    /// A random worker, unless it is the last one of its datacenter.
    pub(super) fn any_dispensable_worker(&mut self) -> Option<NodeId> {
        let node = self.any_node(Some(Role::Worker))?;
        let dc_index = self.hosts.get(&node)?.dc_index;
        (self.peers_at(Role::Worker, dc_index).len() > 1).then_some(node)
    }

    /// Stops a worker immediately and permanently.
    pub(crate) fn kill_worker(&mut self, node: NodeId) {
        let Some(host) = self.hosts.get_mut(&node).filter(|host| host.is_up()) else { return };
        host.is_leaving = true;
        self.postpone_deadlines(Duration::ZERO);
        self.crash(node);
    }

    pub(crate) fn drain_worker(&mut self, node: NodeId) {
        let Some(host) = self.hosts.get_mut(&node).filter(|host| host.is_awake()) else { return };
        host.is_leaving = true;
        let view = WorldView {
            now: self.now,
            excused_until: self.excused_until,
            hosts: &self.hosts,
            cuts: &self.network.cuts,
        };
        self.oracle.on_drain(view, &self.hosts[&node]);

        self.postpone_deadlines(DRAIN_TIME);
        self.excuse_gate_delays(DRAIN_TIME);
        self.stimulate(node, Stimulus::Drain);
    }

    /// Stops a node immediately, and restarts it later.
    pub(crate) fn crash(&mut self, node: NodeId) {
        let Some(host) = self.hosts.get_mut(&node).filter(|host| host.is_up()) else { return };
        host.crash();
        self.after_crash(node);
    }

    /// Closes a stopped node's connections at its peers, and schedules its restart or replacement.
    pub(crate) fn after_crash(&mut self, node: NodeId) {
        self.note(|| format!("{node} stops"));
        self.close_connections_of(node);
        let is_worker = self.role(node) == Some(Role::Worker);
        if is_worker {
            self.oracle.faults.on_worker_exit(self.now);
        }

        // A node that was leaving anyway, such as a draining worker, does not restart.
        if self.hosts.get(&node).is_some_and(|host| host.is_leaving) {
            return self.retire(node);
        }

        let pause = if self.is_calm { Duration::from_secs(1) } else { self.draw_fault_duration() };
        // The oracle postpones the deadlines that depend on this node.
        if is_worker {
            self.postpone_deadlines(pause);
        } else {
            self.excuse_delays_of(node, pause);
        }

        if is_worker && self.scenario.faults.lose_disk && self.random.chance(0.5) {
            // A worker without its disk returns with a new ID.
            let (cores, dc_index) =
                self.hosts.get(&node).map_or((1, None), |host| (host.cores, host.dc_index));
            self.retire(node);
            self.add_worker(pause, cores, dc_index);
        } else if self.changes.take_outdated(node)
            || (self.may_be_replaced(node) && self.random.chance(0.5))
        {
            // A node that has found its disk outdated never starts again, so it must be replaced.
            self.replace(node, pause);
        } else {
            if self.scenario.faults.lose_ledger
                && !is_worker
                && !self.is_calm
                && self.random.chance(0.5)
                && let Some(host) = self.hosts.get(&node)
            {
                // This only hides the ledger. The node refuses its next start, and the operator
                // then puts the ledger back.
                host.disk.content_mut().lose_ledger();
            }
            self.schedule(pause, Event::Start { node });
        }
    }

    fn close_connections_of(&mut self, node: NodeId) {
        if let Some(host) = self.hosts.get_mut(&node) {
            host.connections.clear();
        }

        for (dialer, acceptor) in self.edges_of(node) {
            let peer = if dialer == node { acceptor } else { dialer };
            let is_silent = self.random.chance(0.3);
            // The OS closes a dead process's connections; those of a dead machine time out.
            let notice = if is_silent { 3_000 + self.random.below(9_000) } else { 20 };

            let Some(link) = self.network.links.get_mut(&(dialer, acceptor)) else { continue };
            // The link holds the dialer's connection, which a surviving dialer keeps until it
            // notices.
            let connection = if dialer == node { link.connection.take() } else { link.connection };
            if let Some(connection) = connection {
                let notice = Duration::from_millis(notice);
                self.schedule(notice, Event::Closed { node: peer, peer: node, connection });
            }
        }
    }

    /// A node refuses to start without the ledger in which it has voted; the operator restores it.
    pub(crate) fn refuse_start(&mut self, node: NodeId) {
        self.note(|| format!("{node} does not start, its ledger is missing"));
        let pause = if self.is_calm { Duration::from_secs(1) } else { self.draw_fault_duration() };
        self.excuse_delays_of(node, pause);
        if let Some(host) = self.hosts.get(&node) {
            host.disk.content_mut().restore_ledger();
        }
        self.schedule(pause, Event::Start { node });
    }

    /// Whether a gate or manager that has just stopped may be lost permanently. That is safe for
    /// one of at least three nodes that are all running, voting, and up to date.
    fn may_be_replaced(&self, node: NodeId) -> bool {
        let Some(host) = self.hosts.get(&node).filter(|host| host.role != Role::Worker) else {
            return false;
        };
        let all: Vec<NodeId> = self.peers_at(host.role, host.dc_index);
        let is_healthy = |peer: &NodeId| *peer == node || self.votes_among(*peer, &all);
        self.scenario.faults.replace
            && !self.is_calm
            && all.len() >= 3
            && !self.lost.contains_key(&host.dc_index)
            && !self.changes.is_busy_at(host.dc_index)
            && all.iter().all(is_healthy)
    }

    /// Whether a node is running and has exactly `all` as the voters of its ledger.
    pub(crate) fn votes_among(&self, node: NodeId, all: &[NodeId]) -> bool {
        let Some(host) = self.hosts.get(&node).filter(|host| !host.is_frozen) else { return false };
        host.ledger().is_some_and(|ledger| {
            let status = ledger.status();
            !status.is_changing && status.voters.into_iter().eq(all.iter().copied())
        })
    }

    /// Destroys a gate or manager with its disk. Later, a new node starts and the operator removes
    /// the lost one.
    fn replace(&mut self, node: NodeId, pause: Duration) {
        let Some(&Host { role, dc_index, .. }) = self.hosts.get(&node) else { return };
        self.retire(node);
        let fresh = self.join(role, dc_index, self.peers_at(role, dc_index).len() + 1);
        self.note(|| format!("{node} is lost with its disk, and {fresh} replaces it"));
        self.gates.iter_mut().filter(|gate| **gate == node).for_each(|gate| *gate = fresh);

        let ask_at = self.now + self.draw_fault_duration();
        self.lost.insert(dc_index, LostNode { node, ask_at });
        self.schedule(pause, Event::Start { node: fresh });
    }

    /// Adds a gate or manager with its links; it is not started yet.
    /// `founders` is the number of nodes with which it would create a ledger; 0 if it only joins.
    pub(crate) fn join(&mut self, role: Role, dc_index: Option<usize>, founders: usize) -> NodeId {
        let peers = self.peers_at(role, dc_index);
        let gates = self.peers_at(Role::Gate, None);
        let fresh = self.unused_id();
        self.add_host(fresh, role, dc_index, 0);
        if let Some(host) = self.hosts.get_mut(&fresh) {
            host.set_founders(founders);
        }

        peers.iter().for_each(|&peer| self.link(fresh, peer));
        if role == Role::Gate {
            let managers: Vec<NodeId> = (0..self.scenario.datacenters.len())
                .flat_map(|dc_index| self.managers_at(Some(dc_index)))
                .collect();
            managers.into_iter().for_each(|manager| self.link(manager, fresh));
        } else {
            gates.into_iter().for_each(|gate| self.link(fresh, gate));
            let workers = self.peers_at(Role::Worker, dc_index);
            workers.into_iter().for_each(|worker| self.link(worker, fresh));
        }
        fresh
    }

    /// Repeats the request to remove each lost node, at a random gate, until its replacement votes.
    ///
    /// The world calls this at each step of the client.
    pub(crate) fn replace_lost(&mut self) {
        let lost: Vec<(Option<usize>, NodeId, Time)> =
            self.lost.iter().map(|(&dc_index, lost)| (dc_index, lost.node, lost.ask_at)).collect();
        for (dc_index, node, ask_at) in lost {
            let role = if dc_index.is_none() { Role::Gate } else { Role::Manager };
            // This includes the replacement, and not the lost node.
            let all = self.peers_at(role, dc_index);
            if all.iter().all(|peer| self.votes_among(*peer, &all)) {
                self.note(|| format!("{node} is replaced"));
                self.lost.remove(&dc_index);
                continue;
            }

            // The oracle postpones its deadlines for as long as the cluster lacks a voter.
            self.excuse_cluster_delays(dc_index);
            if self.now < ask_at {
                continue;
            }
            if let Some(lost) = self.lost.get_mut(&dc_index) {
                lost.ask_at = self.now + RETRY_INTERVAL;
            }

            // The client's request IDs count up from 1, so these cannot collide with them.
            let id = RequestId(u64::MAX - self.now.as_nanos());
            let gate = pick(&mut self.random, self.gates.len());
            // A removal keeps the number of voters, so the leader gives the vote to the new node.
            self.ask_gate(gate, Stimulus::Request { id, request: Request::Remove { node } });
        }
    }

    /// Removes a node permanently.
    pub(crate) fn retire(&mut self, node: NodeId) {
        if let Some(host) = self.hosts.get_mut(&node) {
            host.crash();
            host.is_leaving = true;
        }

        for (dialer, acceptor) in self.edges_of(node) {
            let connection =
                self.network.links.remove(&(dialer, acceptor)).and_then(|link| link.connection);
            if let Some(connection) = connection {
                let (node, peer) =
                    if dialer == node { (acceptor, dialer) } else { (dialer, acceptor) };
                let notice = Duration::from_millis(100);
                self.schedule(notice, Event::Closed { node, peer, connection });
            }
        }
    }

    /// Adds a new worker, which starts after a delay.
    pub(crate) fn add_worker(&mut self, after: Duration, cores: u32, dc_index: Option<usize>) {
        let node = self.unused_id();
        self.add_host(node, Role::Worker, dc_index, cores);
        self.managers_at(dc_index).into_iter().for_each(|manager| self.link(node, manager));
        self.schedule(after, Event::Start { node });
    }
}
