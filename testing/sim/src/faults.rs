//! Fault injection. Faults are drawn one at a time from the kinds that the seed enables, until the
//! calm phase begins.

pub(crate) mod clones;

use std::time::Duration;

use hyperscale_gate::{Request, RequestId};
use hyperscale_model::{NodeId, Role, Time};

use crate::host::{Host, Node, Stimulus};
use crate::world::{Event, LEADER_CRASH_INTERVAL, LostNode, World};

/// Time for which a fault still excuses delays after it has ended.
const SETTLE_TIME: Duration = Duration::from_secs(30);

/// Maximum time for jobs to move away from a cut link.
const HANDED_OVER_WITHIN: Duration = Duration::from_secs(15);

/// Interval at which the operator repeats a request to remove a node.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Crash(Role),
    Freeze,
    Cut,
    CutOneWay,
    Slow,
    Flap,
    Fade,
    Drain,
    CutDatacenter,
    CutGate,
    CutSome,
    FalseDeath,
    CloneWorker,
}

impl World {
    /// The kinds of fault that this world enables.
    fn kinds(&self) -> Vec<Kind> {
        let faults = &self.scenario.faults;
        [
            (faults.crash_gate, Kind::Crash(Role::Gate)),
            (faults.crash_manager, Kind::Crash(Role::Manager)),
            (faults.crash_worker, Kind::Crash(Role::Worker)),
            (faults.freeze, Kind::Freeze),
            (faults.cut, Kind::Cut),
            (faults.cut_one_way, Kind::CutOneWay),
            (faults.slow, Kind::Slow),
            (faults.flap, Kind::Flap),
            (faults.fade, Kind::Fade),
            (faults.drain, Kind::Drain),
            (faults.cut_datacenter, Kind::CutDatacenter),
            (faults.false_death, Kind::FalseDeath),
            (faults.cut_gate && self.gates.len() >= 3, Kind::CutGate),
            (faults.cut_some, Kind::CutSome),
            (faults.clone_worker, Kind::CloneWorker),
        ]
        .into_iter()
        .filter_map(|(is_on, kind)| is_on.then_some(kind))
        .collect()
    }

    /// Schedules the next fault.
    pub(crate) fn plan_fault(&mut self) {
        let pause = self.scenario.faults.pause;
        if pause > 0 && !self.is_calm && !self.kinds().is_empty() {
            let pause = Duration::from_millis(1 + self.random.below(2 * pause));
            self.schedule(pause, Event::Fault);
        }
    }

    pub(crate) fn fault(&mut self) {
        if self.is_calm {
            return;
        }
        let kinds = self.kinds();
        let is_left_out = self.faults < u128::BITS && self.skip >> self.faults & 1 == 1;
        self.faults += 1;
        if let Some(&kind) = self.one_of(&kinds)
            && !is_left_out
        {
            self.inject(kind);
        }
        self.plan_fault();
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

    fn one_of<'a, T>(&mut self, all: &'a [T]) -> Option<&'a T> {
        let index = usize::try_from(self.random.below(all.len() as u64)).unwrap_or(0);
        all.get(index)
    }

    fn any_node(&mut self, role: Option<Role>) -> Option<NodeId> {
        let up = self.hosts.values().filter(|host| host.is_up() && !host.is_frozen);
        let nodes: Vec<NodeId> =
            up.filter(|host| role.is_none_or(|role| host.role == role)).map(|h| h.id).collect();
        self.one_of(&nodes).copied()
    }

    fn any_edge(&mut self) -> Option<(NodeId, NodeId)> {
        let edges: Vec<(NodeId, NodeId)> = self.network.links.keys().copied().collect();
        self.one_of(&edges).copied()
    }

    /// Excuses delays during `period` and while links recover afterwards.
    pub(crate) fn trouble(&mut self, period: Duration) {
        self.trouble_until = self.trouble_until.max(self.now + period + SETTLE_TIME);
    }

    /// Like [`World::trouble`], and also excuses control-plane delays if `node` is a gate or
    /// manager.
    fn trouble_of(&mut self, node: NodeId, period: Duration) {
        self.trouble(period);
        if self.role(node) != Some(Role::Worker) {
            self.control_trouble_until = self.trouble_until;
        }
        if self.role(node) == Some(Role::Gate) {
            self.trouble_of_gates(period);
        }
    }

    /// Excuses delays of the gates' commits during `period` and shortly afterwards.
    fn trouble_of_gates(&mut self, period: Duration) {
        self.gate_trouble_until = self.gate_trouble_until.max(self.now + period + SETTLE_TIME);
    }

    /// A random fault duration: usually short, sometimes longer than every lease.
    fn period(&mut self) -> Duration {
        let longest = [800, 5_000, 25_000][usize::try_from(self.random.below(3)).unwrap_or(0)];
        Duration::from_millis(50 + self.random.below(longest))
    }

    fn inject(&mut self, kind: Kind) {
        self.note(|| format!("fault {kind:?}"));
        match kind {
            Kind::Crash(role) => {
                let Some(node) = self.any_node(Some(role)) else { return };
                if self.scenario.faults.crash_between && self.random.chance(0.5) {
                    let outputs = 1 + u32::try_from(self.random.below(40)).unwrap_or(0);
                    let writes = usize::try_from(self.random.below(20)).unwrap_or(0);
                    let is_torn = self.random.chance(0.5);
                    let Some(host) = self.hosts.get_mut(&node) else { return };
                    if is_torn && role != Role::Worker {
                        host.disk.0.borrow_mut().writes_left = Some(writes);
                    } else {
                        host.crash_after = Some(outputs);
                    }
                } else {
                    self.crash(node);
                }
            }
            Kind::Freeze => {
                let Some(node) = self.any_node(None) else { return };
                let period = self.period();
                if let Some(host) = self.hosts.get_mut(&node) {
                    host.is_frozen = true;
                }
                self.trouble_of(node, period);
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
            Kind::Cut | Kind::CutOneWay => {
                let Some((a, b)) = self.any_edge() else { return };
                let period = self.period();
                let forth = self.random.chance(0.5);
                let mut edges = vec![(a, b), (b, a)];
                if kind == Kind::CutOneWay {
                    edges.remove(usize::from(forth));
                }
                self.network.cuts.extend(edges.iter().copied());
                self.trouble_of(a, period);
                self.schedule(period, Event::Heal { edges });
                let timeout = Duration::from_millis(2_000 + self.random.below(10_000));
                if timeout < period {
                    self.break_link((a, b), timeout);
                }
            }
            Kind::Slow => {
                let Some(edge) = self.any_edge() else { return };
                let slowness = Duration::from_millis(self.random.below(4_000));
                if let Some(link) = self.network.links.get_mut(&edge) {
                    link.slowness = slowness;
                }
                let period = self.period();
                self.trouble_of(edge.0, period);
                self.schedule(period, Event::Quicken { edge });
            }
            Kind::Fade => {
                // A link first slows down, then fails for a while.
                let edges: Vec<(NodeId, NodeId)> = (self.network.links.keys().copied())
                    .filter(|edge| self.role(edge.1) == Some(Role::Manager))
                    .collect();
                let Some(&(a, b)) = self.one_of(&edges) else { return };
                let slowness = Duration::from_millis(2_000 + self.random.below(2_000));
                if let Some(link) = self.network.links.get_mut(&(a, b)) {
                    link.slowness = slowness;
                }
                let until = Duration::from_secs(6);
                let period = Duration::from_millis(12_000 + self.random.below(8_000));
                self.trouble_of(a, until + period);
                self.schedule(until, Event::Die { edge: (a, b), period });
            }
            Kind::FalseDeath => {
                let Some((a, b)) = self.any_edge() else { return };
                let (observer, node) = if self.random.chance(0.5) { (a, b) } else { (b, a) };
                self.trouble_of(observer, Duration::ZERO);
                self.stimulate(observer, Stimulus::Gone { node });
            }
            Kind::CutDatacenter => {
                let dc_indexes: Vec<usize> = (0..self.scenario.datacenters.len()).collect();
                let Some(&dc_index) = self.one_of(&dc_indexes) else { return };
                let managers = self.managers_at(Some(dc_index));
                let is_between = |(a, b): &(NodeId, NodeId)| {
                    let far = [(a, b), (b, a)].into_iter().find(|(m, _)| managers.contains(m));
                    far.is_some_and(|(_, other)| self.role(*other) == Some(Role::Gate))
                };
                let edges: Vec<(NodeId, NodeId)> =
                    self.network.links.keys().copied().filter(is_between).collect();
                let both: Vec<(NodeId, NodeId)> =
                    edges.iter().flat_map(|&(a, b)| [(a, b), (b, a)]).collect();
                let period = Duration::from_millis(2_000 + self.random.below(70_000));
                self.network.cuts.extend(both.iter().copied());
                self.trouble(period);
                self.control_trouble_until = self.trouble_until;
                self.schedule(period, Event::Heal { edges: both });
                // Most links time out before the partition heals.
                for edge in edges {
                    let timeout = Duration::from_millis(4_000 + self.random.below(8_000));
                    self.break_link(edge, timeout);
                }
            }
            Kind::CutGate => self.cut_gate(),
            Kind::CutSome => self.cut_some(),
            Kind::CloneWorker => {
                let Some(node) = self.any_node(Some(Role::Worker)) else { return };
                self.clone_worker(node);
            }
            Kind::Flap => {
                let Some(edge) = self.any_edge() else { return };
                self.break_link(edge, Duration::ZERO);
            }
            Kind::Drain => {
                let Some(node) = self.any_node(Some(Role::Worker)) else { return };
                let dc_index = self.hosts.get(&node).and_then(|host| host.dc_index);
                let workers = self.hosts.values().filter(|host| host.role == Role::Worker);
                let workers = workers.filter(|host| host.dc_index == dc_index && !host.is_leaving);
                // At least one worker must remain.
                if workers.count() < 2 {
                    return;
                }
                if let Some(host) = self.hosts.get_mut(&node) {
                    host.is_leaving = true;
                }
                self.trouble(Duration::from_secs(65)); // The worker may finish its attempts.
                self.trouble_of_gates(Duration::from_secs(65));
                self.stimulate(node, Stimulus::Drain);
            }
        }
    }

    /// Cuts one gate off from a datacenter, in one or both directions, for up to three minutes.
    /// Other gates still reach it, so delays are excused only until jobs have moved.
    fn cut_gate(&mut self) {
        if self.now < self.cut_gate_until {
            return; // Two such cuts could leave no gate that reaches a datacenter.
        }
        let dc_indexes: Vec<usize> = (0..self.scenario.datacenters.len()).collect();
        let (Some(&dc_index), Some(&gate)) =
            (self.one_of(&dc_indexes), self.one_of(&self.gates.clone()))
        else {
            return;
        };
        let links: Vec<(NodeId, NodeId)> = (self.managers_at(Some(dc_index)).into_iter())
            .flat_map(|manager| [(manager, gate), (gate, manager)])
            .filter(|edge| self.network.links.contains_key(edge))
            .collect();
        let forth = self.random.below(3);
        let edges: Vec<(NodeId, NodeId)> = (links.iter())
            .flat_map(|&(a, b)| [(a, b), (b, a)])
            .filter(|(from, _)| forth == 0 || (forth == 1) == (*from == gate))
            .collect();
        let period = Duration::from_millis(20_000 + self.random.below(160_000));
        self.network.cuts.extend(edges.iter().copied());
        self.cut_gate_until = self.now + period + HANDED_OVER_WITHIN;
        self.trouble(HANDED_OVER_WITHIN);
        self.control_trouble_until = self.trouble_until;
        self.schedule(period, Event::Heal { edges });
        for edge in links {
            let timeout = Duration::from_millis(4_000 + self.random.below(8_000));
            self.break_link(edge, timeout);
        }
    }

    /// Cuts random links, each in one or both directions, for up to two minutes.
    pub(crate) fn cut_some(&mut self) {
        let share = [0.1, 0.3, 0.6][usize::try_from(self.random.below(3)).unwrap_or(0)];
        let links: Vec<(NodeId, NodeId)> = self.network.links.keys().copied().collect();
        let mut edges = Vec::new();
        let period = Duration::from_millis(2_000 + self.random.below(120_000));
        for (a, b) in links {
            if !self.random.chance(share) {
                continue;
            }
            match self.random.below(3) {
                0 => edges.push((a, b)),
                1 => edges.push((b, a)),
                _ => edges.extend([(a, b), (b, a)]),
            }
            let timeout = Duration::from_millis(4_000 + self.random.below(8_000));
            if timeout < period {
                self.break_link((a, b), timeout);
            }
        }
        self.network.cuts.extend(edges.iter().copied());
        self.trouble(period);
        self.control_trouble_until = self.trouble_until;
        self.trouble_of_gates(period);
        self.schedule(period, Event::Heal { edges });
    }

    pub(crate) fn die(&mut self, (a, b): (NodeId, NodeId), period: Duration) {
        if self.is_calm {
            return;
        }
        // Frames to the worker still arrive, late, while none from the worker do.
        let mut edges = vec![(a, b)];
        if self.random.chance(0.3) {
            edges.push((b, a));
        }
        self.network.cuts.extend(edges.iter().copied());
        self.schedule(period, Event::Heal { edges });
        self.schedule(period, Event::Quicken { edge: (a, b) });
        let timeout = Duration::from_millis(4_000 + self.random.below(8_000));
        self.break_link((a, b), timeout);
    }

    pub(crate) fn edges_of(&self, node: NodeId) -> Vec<(NodeId, NodeId)> {
        let edges = self.network.links.keys().copied();
        edges.filter(|(a, b)| *a == node || *b == node).collect()
    }

    /// Breaks a link's connection after a delay; each end notices independently.
    pub(crate) fn break_link(&mut self, edge: (NodeId, NodeId), after: Duration) {
        let connection = self.network.links.get(&edge).and_then(|link| link.connection);
        if let Some(connection) = connection {
            self.schedule(after, Event::Break { edge, connection });
        }
    }

    pub(crate) fn break_connection(&mut self, (a, b): (NodeId, NodeId), connection: u64) {
        if !self.network.broken.insert(connection) {
            return;
        }
        self.trouble_of(a, Duration::ZERO);
        for (node, peer) in [(a, b), (b, a)] {
            let delay = Duration::from_millis(self.random.below(3_000));
            self.schedule(delay, Event::Closed { node, peer, connection });
        }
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
        if let Some(host) = self.hosts.get_mut(&node) {
            host.open.clear();
        }
        for (a, b) in self.edges_of(node) {
            let peer = if a == node { b } else { a };
            let is_silent = self.random.chance(0.3);
            // The OS closes a dead process's connections; those of a dead machine time out.
            let notice = if is_silent { 3_000 + self.random.below(9_000) } else { 20 };
            if let Some(link) = self.network.links.get_mut(&(a, b)) {
                if let Some(connection) = link.connection {
                    let notice = Duration::from_millis(notice);
                    self.schedule(notice, Event::Closed { node: peer, peer: node, connection });
                }
                if a == node
                    && let Some(link) = self.network.links.get_mut(&(a, b))
                {
                    link.connection = None;
                }
            }
        }
        let is_leaving = self.hosts.get(&node).is_some_and(|host| host.is_leaving);
        let is_worker = self.role(node) == Some(Role::Worker);
        if is_leaving {
            self.retire(node);
            return;
        }
        let pause = if self.is_calm { Duration::from_secs(1) } else { self.period() };
        self.trouble_of(node, pause);
        if is_worker && self.scenario.faults.lose_disk && self.random.chance(0.5) {
            let (cores, dc_index) =
                self.hosts.get(&node).map_or((1, None), |host| (host.cores, host.dc_index));
            self.retire(node);
            self.add_worker(pause, cores, dc_index);
        } else if self.changes.has_refused(node)
            || (self.may_be_replaced(node) && self.random.chance(0.5))
        {
            self.replace(node, pause);
        } else {
            if self.scenario.faults.lose_ledger
                && !is_worker
                && !self.is_calm
                && self.random.chance(0.5)
                && let Some(host) = self.hosts.get(&node)
            {
                host.disk.0.borrow_mut().lose_ledger();
            }
            self.schedule(pause, Event::Start { node });
        }
    }

    /// A node refuses to start without the ledger in which it has voted; the operator restores it.
    pub(crate) fn refuse_start(&mut self, node: NodeId) {
        self.note(|| format!("{node} does not start, its ledger is missing"));
        let pause = if self.is_calm { Duration::from_secs(1) } else { self.period() };
        self.trouble_of(node, pause);
        if let Some(host) = self.hosts.get(&node) {
            host.disk.0.borrow_mut().restore_ledger();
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
        match &host.node {
            Some(Node::Gate { ledger, .. } | Node::Manager { ledger, .. }) => {
                let status = ledger.status();
                !status.is_changing && status.voters.into_iter().eq(all.iter().copied())
            }
            Some(Node::Worker { .. }) | None => false,
        }
    }

    /// Destroys a gate or manager with its disk. Later, a new node starts and the operator removes
    /// the lost one.
    fn replace(&mut self, node: NodeId, pause: Duration) {
        let Some(host) = self.hosts.get(&node) else { return };
        let (role, dc_index) = (host.role, host.dc_index);
        self.retire(node);
        let fresh = self.join(role, dc_index, self.peers_at(role, dc_index).len() + 1);
        self.note(|| format!("{node} is lost with its disk, {fresh} comes in its place"));
        self.gates.iter_mut().filter(|gate| **gate == node).for_each(|gate| *gate = fresh);
        let ask_at = self.now + self.period();
        self.lost.insert(dc_index, LostNode { node, ask_at });
        self.schedule(pause, Event::Start { node: fresh });
    }

    /// Adds a gate or manager with its links; it is not started yet.
    pub(crate) fn join(&mut self, role: Role, dc_index: Option<usize>, founders: usize) -> NodeId {
        let (peers, gates) = (self.peers_at(role, dc_index), self.peers_at(Role::Gate, None));
        let fresh = NodeId(self.hosts.keys().next_back().map_or(0, |id| id.0) + 1);
        self.add(fresh, role, dc_index, 0);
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

    /// Excuses all delays while a cluster lacks some of its voters.
    pub(crate) fn trouble_at(&mut self, dc_index: Option<usize>) {
        self.trouble(Duration::ZERO);
        self.control_trouble_until = self.trouble_until;
        if dc_index.is_none() {
            self.trouble_of_gates(Duration::ZERO);
        }
    }

    /// Repeats the request to remove each lost node, at a random gate, until its replacement votes.
    pub(crate) fn replace_lost(&mut self) {
        let lost: Vec<(Option<usize>, NodeId, Time)> =
            self.lost.iter().map(|(&dc_index, lost)| (dc_index, lost.node, lost.ask_at)).collect();
        for (dc_index, node, ask_at) in lost {
            let role = if dc_index.is_none() { Role::Gate } else { Role::Manager };
            let all = self.peers_at(role, dc_index);
            if all.iter().all(|peer| self.votes_among(*peer, &all)) {
                self.note(|| format!("{node} is replaced"));
                self.lost.remove(&dc_index);
                continue;
            }
            self.trouble_at(dc_index);
            if self.now < ask_at {
                continue;
            }
            if let Some(lost) = self.lost.get_mut(&dc_index) {
                lost.ask_at = self.now + RETRY_INTERVAL;
            }
            let id = RequestId(u64::MAX - self.now.as_nanos());
            let gate = usize::try_from(self.random.below(self.gates.len() as u64)).unwrap_or(0);
            self.ask_gate(gate, Stimulus::Request { id, request: Request::Remove { node } });
        }
    }

    /// Removes a node permanently.
    pub(crate) fn retire(&mut self, node: NodeId) {
        if let Some(host) = self.hosts.get_mut(&node) {
            host.crash();
            host.is_leaving = true;
        }
        for (a, b) in self.edges_of(node) {
            let connection = self.network.links.remove(&(a, b)).and_then(|link| link.connection);
            if let Some(connection) = connection {
                let (node, peer) = if a == node { (b, a) } else { (a, b) };
                let notice = Duration::from_millis(100);
                self.schedule(notice, Event::Closed { node, peer, connection });
            }
        }
    }

    /// Adds a new worker, which starts after a delay.
    pub(crate) fn add_worker(&mut self, after: Duration, cores: u32, dc_index: Option<usize>) {
        let highest = self.hosts.keys().next_back().map_or(0, |id| id.0);
        let node = NodeId(highest + 1);
        self.add(node, Role::Worker, dc_index, cores);
        self.managers_at(dc_index).into_iter().for_each(|manager| self.link(node, manager));
        self.schedule(after, Event::Start { node });
    }

    /// Begins the calm phase: all faults end, and stopped nodes restart.
    pub(crate) fn calm(&mut self) {
        self.is_calm = true;
        self.trouble(Duration::ZERO);
        self.control_trouble_until = self.trouble_until;
        self.note(|| "calm".to_owned());
        self.network.cuts.clear();
        self.network.loss = 0.0;
        self.network.links.values_mut().for_each(|link| link.slowness = Duration::ZERO);
        self.release();
        for host in self.hosts.values_mut() {
            host.crash_after = None;
            host.disk.0.borrow_mut().writes_left = None;
        }
        let frozen: Vec<NodeId> =
            self.hosts.values().filter(|host| host.is_frozen).map(|host| host.id).collect();
        frozen.into_iter().for_each(|node| self.resume(node));
    }
}
