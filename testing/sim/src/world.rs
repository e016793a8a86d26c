//! The event loop of the simulation: nodes, links, the client, and faults in one total order.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use hyperscale_gate::{Reply, Request, RequestId};
use hyperscale_model::{AttemptId, NodeId, PartId, Role, SplitMix, Time};
use hyperscale_wire::{
    ExitProbe, FrameDecoder, GateToManager, ManagerToGate, ManagerToWorker, Message,
    decode_message, encode_message,
};

use crate::Options;
use crate::changes::Changes;
use crate::client::{Client, GateRequest, Observation};
use crate::clock::Clock;
use crate::disk::Results;
use crate::engine::Engine;
use crate::histories::Histories;
use crate::host::{Effect, Host, Node, Settings, Stimulus};
use crate::mutation::{Mutation, Tampering, fence_of};
use crate::network::{Frame, Network};
use crate::oracle::Oracle;
use crate::oracle::committed::Trouble;
use crate::oracle::departed::FORGOTTEN_AFTER;
use crate::scenario::{Scenario, pick};
use crate::target::Route;

/// Node IDs: gates count from 1; each datacenter has a block of 100 for its managers and workers.
const DATACENTER_IDS: u64 = 100;
const FIRST_WORKER: u64 = 10;
/// Interval at which the client sends due requests.
const CLIENT_STEP: Duration = Duration::from_millis(200);
/// Maximum time to clean up after finished jobs.
const CLEANUP_TIME: Duration = Duration::from_secs(45);
/// Without faults, all gates have applied an entry this long after the first.
const SPREAD_TIME: Duration = Duration::from_secs(2);
/// Maximum number of queued events.
const EVENTS_MAX: usize = 20_000;
/// Interval between leader crashes with `Options::falls`.
pub(crate) const LEADER_CRASH_INTERVAL: Duration = Duration::from_secs(20);
/// Time allowed after the last fault for everything to end, in addition to the jobs' deadlines.
const FINISHED_WITHIN: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(crate) enum Event {
    Dial { dialer: NodeId, acceptor: NodeId },
    Opened { node: NodeId, boot: u64, peer: NodeId, connection: u64 },
    Closed { node: NodeId, peer: NodeId, connection: u64 },
    Arrive(Frame),
    Start { node: NodeId },
    ClientStep,
    AtGate { gate: NodeId, boot: u64, stimulus: Box<Stimulus> },
    AtClient { id: RequestId, reply: Box<Reply> },
    Fetched { gate: NodeId, boot: u64, from: NodeId, results: Results },
    Fault,
    CrashLeader,
    LoseLedger,
    ReplaceLedger { dc_index: usize },
    Resume { node: NodeId },
    Heal { edges: Vec<(NodeId, NodeId)> },
    Die { edge: (NodeId, NodeId), period: Duration },
    Quicken { edge: (NodeId, NodeId) },
    Break { edge: (NodeId, NodeId), connection: u64 },
    Calm,
}

#[derive(Debug, Clone, Copy)]
enum Next {
    Event(Time),
    Tick(Time, NodeId),
}

impl Next {
    const fn at(self) -> Time {
        match self {
            Self::Event(at) | Self::Tick(at, _) => at,
        }
    }
}

/// A gate or manager that was lost with its disk.
#[derive(Debug)]
pub(crate) struct LostNode {
    pub(crate) node: NodeId,
    /// The time of the operator's next request to remove it.
    pub(crate) ask_at: Time,
}

/// A simulated cluster with its client, faults, and oracle.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) now: Time,
    pub(crate) random: SplitMix,
    pub(crate) scenario: Scenario,
    pub(crate) hosts: BTreeMap<NodeId, Host>,
    pub(crate) network: Network,
    pub(crate) client: Client,
    pub(crate) oracle: Oracle,
    pub(crate) changes: Changes,
    pub(crate) histories: Histories,
    pub(crate) is_calm: bool,
    queue: BTreeMap<(Time, u64), Event>,
    order: u64,
    settings: Settings,
    trace: DefaultHasher,
    is_traced: bool,
    broken: Option<String>,
    /// The time until which faults excuse any delay.
    pub(crate) trouble_until: Time,
    /// The time until which faults excuse delays between gates and managers.
    pub(crate) control_trouble_until: Time,
    /// The time until which gates may be down, or cut off from each other.
    pub(crate) gate_trouble_until: Time,
    /// The time until which one gate may be cut off from a datacenter.
    pub(crate) cut_gate_until: Time,
    pub(crate) tampering: Tampering,
    /// The time since which nothing has been left to do.
    quiet_since: Option<Time>,
    /// The gates that the client knows, in its order.
    pub(crate) gates: Vec<NodeId>,
    /// Lost gates (`None`) and managers (by datacenter index) that are not replaced yet.
    pub(crate) lost: BTreeMap<Option<usize>, LostNode>,
    /// Number of faults drawn so far; `skip` is the bit mask of those to leave out.
    pub(crate) faults: u32,
    pub(crate) skip: u128,
    /// Arrival time, sender, and receiver of every delivered message, for directed tests.
    #[cfg(test)]
    pub(crate) delivered: Vec<(Time, NodeId, NodeId, Message)>,
}

impl World {
    pub(crate) fn new(seed: u64, options: &Options) -> Self {
        let mut scenario = Scenario::draw(seed, options.kind, options.faults);
        scenario.limit(options);
        Self::of(scenario, seed, options)
    }

    pub(crate) fn of(mut scenario: Scenario, seed: u64, options: &Options) -> Self {
        scenario.behavior.ignores_lease = options.mutation == Some(Mutation::IgnoreLease);
        scenario.behavior.ignores_pauses = options.mutation == Some(Mutation::ForgetSteering);
        scenario.behavior.ignores_stop_limit = options.mutation == Some(Mutation::OutliveStops);
        scenario.behavior.hoards_windows = options.mutation == Some(Mutation::HoardWindows);
        let mut random = SplitMix::new(!seed);
        let settings = Settings {
            window: scenario.window,
            checkpoint: scenario.checkpoint,
            retention: scenario.retention,
            forget_after: match options.mutation {
                Some(Mutation::ForgetNobody) => Duration::MAX / 4,
                _ => FORGOTTEN_AFTER,
            },
            snapshot_after: scenario.snapshot_after,
            manager_lease: Duration::from_secs(
                if options.mutation == Some(Mutation::EarlyRedispatch) { 3 } else { 10 },
            ),
            gates: scenario.gates,
            managers: scenario.datacenters.iter().map(|datacenter| datacenter.managers).collect(),
            sharing: scenario.sharing,
            mutation: options.mutation,
        };
        let client = Client::new(scenario.tests.clone(), scenario.gates, random.fork());
        let mut world = Self {
            now: Time::ZERO,
            oracle: Oracle::new(&scenario),
            hosts: BTreeMap::new(),
            network: Network::default(),
            client,
            changes: Changes::new(seed),
            histories: Histories::default(),
            is_calm: false,
            queue: BTreeMap::new(),
            order: 0,
            settings,
            trace: DefaultHasher::new(),
            is_traced: options.trace,
            broken: None,
            trouble_until: Time::ZERO,
            control_trouble_until: Time::ZERO,
            gate_trouble_until: Time::ZERO,
            cut_gate_until: Time::ZERO,
            tampering: Tampering::default(),
            quiet_since: None,
            gates: Vec::new(),
            lost: BTreeMap::new(),
            faults: 0,
            skip: options.skip,
            #[cfg(test)]
            delivered: Vec::new(),
            random,
            scenario,
        };
        world.tampering.mutation = options.mutation;
        let gates: Vec<NodeId> = (1..).take(world.scenario.gates).map(NodeId).collect();
        world.gates.clone_from(&gates);
        for (&gate, index) in gates.iter().zip(0..) {
            world.add(gate, Role::Gate, None, 0);
            // Between two gates or two managers, the one with the higher ID dials.
            gates[..index].iter().for_each(|&peer| world.link(gate, peer));
        }
        for (dc_index, datacenter) in world.scenario.datacenters.clone().into_iter().enumerate() {
            let first = (dc_index as u64 + 1) * DATACENTER_IDS;
            let workers = (0..).map(move |number| Self::worker_id(dc_index, number));
            let dc_index = Some(dc_index);
            for id in (first..).take(datacenter.managers).map(NodeId) {
                world.add(id, Role::Manager, dc_index, 0);
            }
            let managers = world.managers_at(dc_index);
            for (&manager, index) in managers.iter().zip(0..) {
                gates.iter().for_each(|&gate| world.link(manager, gate));
                managers[..index].iter().for_each(|&peer| world.link(manager, peer));
            }
            for (cores, id) in datacenter.workers.into_iter().zip(workers) {
                world.add(id, Role::Worker, dc_index, cores);
                managers.iter().for_each(|&manager| world.link(id, manager));
            }
        }
        for host in world.hosts.values() {
            let forgets = options.mutation == Some(Mutation::LoseWrites);
            host.disk.0.borrow_mut().forgets_batches = forgets;
        }
        let nodes: Vec<NodeId> = world.hosts.keys().copied().collect();
        nodes.into_iter().for_each(|node| world.start(node));
        world.schedule(CLIENT_STEP, Event::ClientStep);
        let calm = world.scenario.calm;
        world.schedule(calm - Time::ZERO, Event::Calm);
        world.network.loss = if world.scenario.faults.lossy { 0.05 } else { 0.0 };
        world.plan_fault();
        if world.scenario.faults.lose_datacenter {
            // While some test runs, and so that the new managers start before the calm phase.
            let first = world.scenario.tests.iter().map(|test| test.submit_at).min();
            let at = first.unwrap_or_default() + Duration::from_millis(world.random.below(20_000));
            if at + Duration::from_secs(110) < calm {
                world.schedule(at - Time::ZERO, Event::LoseLedger);
            }
        }
        if options.falls {
            world.schedule(LEADER_CRASH_INTERVAL, Event::CrashLeader);
        }
        world
    }

    /// The ID of a worker that a datacenter has from the start.
    pub(crate) const fn worker_id(dc_index: usize, number: usize) -> NodeId {
        NodeId((dc_index as u64 + 1) * DATACENTER_IDS + FIRST_WORKER + number as u64)
    }

    pub(crate) fn managers_at(&self, dc_index: Option<usize>) -> Vec<NodeId> {
        self.peers_at(Role::Manager, dc_index)
    }

    /// The nodes of one role in one cluster that have not left.
    pub(crate) fn peers_at(&self, role: Role, dc_index: Option<usize>) -> Vec<NodeId> {
        let here =
            |host: &&Host| host.role == role && host.dc_index == dc_index && !host.is_leaving;
        self.hosts.values().filter(here).map(|host| host.id).collect()
    }

    pub(crate) fn add(&mut self, id: NodeId, role: Role, dc_index: Option<usize>, cores: u32) {
        let host = Host::new(id, role, dc_index, cores, self.settings.clone());
        self.hosts.insert(id, host);
    }

    pub(crate) fn link(&mut self, dialer: NodeId, acceptor: NodeId) {
        let mut delay = Duration::from_micros(100 + self.random.below(20_000));
        let host = |node| self.hosts.get(&node).map(|host: &Host| (host.role, host.dc_index));
        let (one, other) = (host(dialer), host(acceptor));
        let are_gates = [one, other].iter().all(|host| host.is_some_and(|h| h.0 == Role::Gate));
        if are_gates || one.map(|host| host.1) != other.map(|host| host.1) {
            delay += self.scenario.distance;
        }
        self.network.add(dialer, acceptor, delay);
    }

    pub(crate) fn schedule(&mut self, after: Duration, event: Event) {
        self.order += 1;
        self.queue.insert((self.now + after, self.order), event);
    }

    /// Records a violation. Only the first one is kept.
    pub(crate) fn fail(&mut self, what: String) {
        self.broken.get_or_insert(what);
    }

    pub(crate) fn note(&mut self, what: impl FnOnce() -> String) {
        if self.is_traced {
            crate::trace_line(self.now, &what());
        }
    }

    /// Runs until everything has ended or an invariant is violated.
    pub(crate) fn run(mut self) -> (Option<(Time, String)>, Time, u64) {
        self.run_to_end();
        let broken = self.broken.take().map(|what| (self.now, what));
        (broken, self.now, self.trace())
    }

    /// Like [`World::run`], but keeps the world for inspection.
    pub(crate) fn run_to_end(&mut self) {
        let (mut limit, mut decided) = (None, (0, Time::ZERO));
        while self.broken.is_none() {
            if self.oracle.gate_entries() != decided.0 {
                decided = (self.oracle.gate_entries(), self.now);
            }
            let next = self.next();
            self.now = self.now.max(next.map_or(self.now + FINISHED_WITHIN, Next::at));
            if self.is_calm {
                let limit =
                    *limit.get_or_insert_with(|| self.oracle.limit(self.now) + FINISHED_WITHIN);
                let is_quiet = self.is_quiet();
                self.quiet_since = self.quiet_since.filter(|_| is_quiet);
                if is_quiet {
                    let since = *self.quiet_since.get_or_insert(self.now);
                    let end = self.scenario.min_end.max(since + CLEANUP_TIME);
                    // An ended job expires whenever its time is up, so an entry may be on its way.
                    if self.now >= (decided.1 + SPREAD_TIME).clamp(end, end + CLEANUP_TIME) {
                        break;
                    }
                }
                if self.now > limit && !is_quiet {
                    let open = self.oracle.open();
                    let submissions =
                        self.client.submissions.iter().filter(|submission| !submission.is_done());
                    let submissions: Vec<_> =
                        submissions.map(|submission| submission.job).collect();
                    self.fail(format!(
                        "INV-6: not over in time: {open}; client waits for {submissions:?}"
                    ));
                    break;
                }
            }
            self.take(next);
        }
        if self.broken.is_none() {
            self.check_rest();
        }
    }

    fn next(&self) -> Option<Next> {
        let tick = self.hosts.values().filter(|host| !host.is_frozen);
        let tick = tick.filter_map(|host| Some((host.due?, host.id))).min();
        let event = self.queue.keys().next().map(|(at, _)| *at);
        match (event, tick) {
            (Some(at), Some((due, _))) if at <= due => Some(Next::Event(at)),
            (_, Some((due, node))) => Some(Next::Tick(due, node)),
            (Some(at), None) => Some(Next::Event(at)),
            (None, None) => None,
        }
    }

    fn take(&mut self, next: Option<Next>) {
        match next {
            Some(Next::Event(_)) => {
                if let Some((_, event)) = self.queue.pop_first() {
                    self.handle_event(event);
                }
            }
            Some(Next::Tick(_, node)) => self.stimulate(node, Stimulus::Tick),
            None => {}
        }
    }

    /// Runs until `end`, or until an invariant is violated.
    pub(crate) fn run_until(&mut self, end: Time) {
        while self.broken.is_none() {
            let next = self.next().filter(|next| next.at() <= end);
            if next.is_none() {
                break;
            }
            self.now = self.now.max(next.map_or(end, Next::at));
            self.take(next);
        }
        self.now = self.now.max(end);
    }

    /// A hash of everything that has happened.
    pub(crate) fn trace(&self) -> u64 {
        self.trace.finish()
    }

    /// The first violation, if any.
    pub(crate) fn broken(&self) -> Option<&str> {
        self.broken.as_deref()
    }

    /// Whether nothing is left to do.
    pub(crate) fn is_quiet(&self) -> bool {
        self.client.submissions.iter().all(crate::client::Submission::is_done)
            && self.oracle.is_over()
    }

    fn handle_event(&mut self, event: Event) {
        if let Some(host) = Self::subject(&event).and_then(|node| self.hosts.get_mut(&node))
            && host.is_frozen
        {
            host.missed.push(event);
            return;
        }
        match event {
            Event::Dial { dialer, acceptor } => self.dial(dialer, acceptor),
            Event::Opened { node, boot, peer, connection } => {
                self.open_end(node, boot, peer, connection);
            }
            Event::Closed { node, peer, connection } => self.close_end(node, peer, connection),
            Event::Arrive(frame) => self.arrive(frame),
            Event::Start { node } => self.start(node),
            Event::ClientStep => self.step_client(),
            Event::AtGate { gate, boot, stimulus } => {
                if self.hosts.get(&gate).is_some_and(|host| host.boot == boot && host.is_up()) {
                    self.stimulate(gate, *stimulus);
                }
            }
            Event::AtClient { id, reply } => self.reply_to_client(id, &reply),
            Event::Fetched { gate, boot, from, results } => {
                self.end_fetch((gate, boot), from, results)
            }
            Event::Fault => self.fault(),
            Event::CrashLeader => self.crash_leader(),
            Event::LoseLedger => {
                let count = self.scenario.datacenters.len();
                let (dc_index, is_whole) = (pick(&mut self.random, count), self.random.chance(0.5));
                let pause = Duration::from_millis(self.random.below(110_000));
                self.lose_ledger(dc_index, is_whole, pause);
            }
            Event::ReplaceLedger { dc_index } => self.replace_ledger(dc_index),
            Event::Resume { node } => self.resume(node),
            Event::Heal { edges } => {
                self.network.cuts.retain(|edge| !edges.contains(edge));
                self.release();
            }
            Event::Die { edge, period } => self.die(edge, period),
            Event::Quicken { edge } => {
                if let Some(link) = self.network.links.get_mut(&edge) {
                    link.slowness = Duration::ZERO;
                }
            }
            Event::Break { edge, connection } => self.break_connection(edge, connection),
            Event::Calm => self.calm(),
        }
    }

    /// Resumes a frozen node, and delivers everything that arrived in the meantime.
    pub(crate) fn resume(&mut self, node: NodeId) {
        let Some(host) = self.hosts.get_mut(&node).filter(|host| host.is_frozen) else { return };
        host.is_frozen = false;
        let missed = std::mem::take(&mut host.missed);
        // The node's clock kept running. Both timers and messages are pending, and a real node may
        // handle either first.
        let is_tick_first = self.random.chance(0.5);
        if is_tick_first {
            self.stimulate(node, Stimulus::Tick);
        }
        missed.into_iter().for_each(|event| self.handle_event(event));
        if !is_tick_first {
            self.stimulate(node, Stimulus::Tick);
        }
    }

    /// Sends the frames that a cut has held back.
    pub(crate) fn release(&mut self) {
        for frame in self.network.release() {
            let now = self.now;
            let (from, to) = (frame.from, frame.to);
            if let Some(arrival) = self.network.arrival(&mut self.random, now, from, to) {
                self.schedule(arrival - now, Event::Arrive(frame));
            }
        }
    }

    /// The node that must not be frozen for an event to be handled.
    fn subject(event: &Event) -> Option<NodeId> {
        match event {
            Event::Opened { node, .. } | Event::Closed { node, .. } => Some(*node),
            Event::Arrive(frame) => Some(frame.to),
            Event::AtGate { gate, .. } | Event::Fetched { gate, .. } => Some(*gate),
            _ => None,
        }
    }

    pub(crate) fn start(&mut self, node: NodeId) {
        // The node was removed from the voters while it was down.
        if self.hosts.get(&node).is_some_and(|host| host.is_leaving && host.role != Role::Worker) {
            return;
        }
        let is_ledger_missing = (self.hosts.get(&node))
            .is_some_and(|host| !host.is_up() && host.disk.0.borrow().is_ledger_missing());
        if is_ledger_missing && !self.tampering.is(Mutation::StartEmpty) {
            return self.refuse_start(node);
        }
        let drift = self.random.below(2 * self.scenario.drift + 1);
        let drift =
            i32::try_from(drift).unwrap_or(0) - i32::try_from(self.scenario.drift).unwrap_or(0);
        let ahead = self.scenario.ahead.get(&node).copied().unwrap_or(0);
        let clock = Clock::new(self.now, drift).ahead_by(ahead);
        let seed = self.random.next_u64();
        let dc_index = self.hosts.get(&node).and_then(|host| host.dc_index);
        let route = self.scenario.target.clone().zip(dc_index);
        let route = route.map(|(target, dc_index)| Route { target, worker: node, dc_index, clock });
        let engine = Engine::new(self.scenario.behavior, self.random.fork(), route);
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&node).filter(|host| !host.is_up()) else { return };
        let effects = host.start(now, clock, seed, engine);
        self.oracle.on_start(node);
        self.note(|| format!("{node} starts"));
        self.apply_effects(node, effects);
        if self.hosts.get(&node).is_some_and(|host| !host.is_up()) {
            return self.after_crash(node);
        }
        let edges: Vec<(NodeId, NodeId)> =
            self.network.links.keys().filter(|(a, b)| *a == node || *b == node).copied().collect();
        for (dialer, acceptor) in edges {
            self.redial(dialer, acceptor);
        }
    }

    /// Schedules a new connection attempt.
    fn redial(&mut self, dialer: NodeId, acceptor: NodeId) {
        let pause = Duration::from_millis(20 + self.random.below(800));
        let Some(link) = self.network.links.get_mut(&(dialer, acceptor)) else { return };
        if link.connection.is_none() && !link.is_dialing {
            link.is_dialing = true;
            self.schedule(pause, Event::Dial { dialer, acceptor });
        }
    }

    fn dial(&mut self, dialer: NodeId, acceptor: NodeId) {
        let Some(link) = self.network.links.get_mut(&(dialer, acceptor)) else { return };
        link.is_dialing = false;
        let delay = link.delay + link.slowness;
        let is_free = link.connection.is_none();
        let ready = |node: NodeId| {
            self.hosts.get(&node).filter(|host| host.is_up() && !host.is_frozen).map(|h| h.boot)
        };
        let (Some(from), Some(to)) = (ready(dialer), ready(acceptor)) else {
            return self.redial(dialer, acceptor);
        };
        let is_cut = self.network.is_cut(dialer, acceptor) || self.network.is_cut(acceptor, dialer);
        if !is_free || is_cut {
            return self.redial(dialer, acceptor);
        }
        let connection = self.network.connect(self.now, dialer, acceptor);
        let (node, boot, peer) = (acceptor, to, dialer);
        self.schedule(delay, Event::Opened { node, boot, peer, connection });
        let (node, boot, peer) = (dialer, from, acceptor);
        self.schedule(delay * 2, Event::Opened { node, boot, peer, connection });
    }

    fn open_end(&mut self, node: NodeId, boot: u64, peer: NodeId, connection: u64) {
        let Some(other) = self.hosts.get(&peer) else { return };
        let (role, incarnation) = (other.role, other.incarnation());
        let Some(host) = self.hosts.get_mut(&node) else { return };
        if !host.is_up() || host.boot != boot {
            return;
        }
        // The connection was superseded, broke before it opened, or its peer has left in the
        // meantime.
        let is_old = host.open.get(&peer).is_some_and(|known| *known > connection);
        let links = &self.network.links;
        let has_left = !links.contains_key(&(node, peer)) && !links.contains_key(&(peer, node));
        if is_old || has_left || self.network.broken.contains(&connection) {
            return;
        }
        let before = host.open.insert(peer, connection);
        self.network.boots.insert((connection, node), boot);
        if before.is_some() {
            self.stimulate(node, Stimulus::Closed { peer });
        }
        self.stimulate(node, Stimulus::Opened { peer, role, incarnation });
    }

    fn close_end(&mut self, node: NodeId, peer: NodeId, connection: u64) {
        let mut is_ours = false;
        if let Some(host) = self.hosts.get_mut(&node)
            && host.open.get(&peer) == Some(&connection)
        {
            host.open.remove(&peer);
            is_ours = true;
        }
        if is_ours {
            self.stimulate(node, Stimulus::Closed { peer });
        }
        if let Some(link) = self.network.links.get_mut(&(node, peer))
            && link.connection == Some(connection)
        {
            link.connection = None;
            self.redial(node, peer);
        }
    }

    fn arrive(&mut self, frame: Frame) {
        let Some(host) = self.hosts.get(&frame.to) else { return };
        if host.boot != frame.receiver_boot || !host.is_up() {
            return;
        }
        let is_of_link = host.open.get(&frame.from) == Some(&frame.connection)
            && !self.network.broken.contains(&frame.connection);
        // A copy arrives only after its connection is gone, and never from a worker that has
        // restarted.
        let may_straggle = frame.is_straggler && !is_of_link && !self.is_calm && {
            let is_same = |from: &Host| from.boot == frame.sender_boot || from.role != Role::Worker;
            host.open.contains_key(&frame.from) && self.hosts.get(&frame.from).is_some_and(is_same)
        };
        if is_of_link == frame.is_straggler || (frame.is_straggler && !may_straggle) {
            return;
        }
        if self.network.is_cut(frame.from, frame.to) {
            self.network.hold(frame);
            return;
        }
        if frame.is_straggler {
            self.oracle.gone.on_late_message(self.now, frame.to);
        }
        let mut decoder = FrameDecoder::default();
        decoder.feed(&frame.bytes);
        let message = match decoder.next_frame() {
            Ok(Some(body)) => decode_message(&body),
            other => return self.fail(format!("a frame is cut wrongly: {other:?}")),
        };
        let mut message = match message {
            Ok(message) => message,
            Err(error) => return self.fail(format!("a message cannot be read: {error}")),
        };
        let (from, to) = (frame.from, frame.to);
        let roles = (self.role(from), self.role(to));
        if let (Some(sender), Some(receiver)) = roles
            && !message.is_allowed(sender, receiver)
        {
            let name = message.name();
            return self.fail(format!("a {sender} says {name} to a {receiver}"));
        }
        (self.now, from, to).hash(&mut self.trace);
        frame.bytes.hash(&mut self.trace);
        self.note(|| format!("{from} -> {to} {message:?}"));
        if let Message::ManagerToGate(ManagerToGate::ProbeAck { status, .. }) = &message
            && status.leading.is_some()
        {
            self.oracle.on_probe_response(self.now, to, status.datacenter.clone());
        }
        #[cfg(test)]
        self.delivered.push((self.now, from, to, message.clone()));
        let must_stop =
            !frame.is_straggler && self.on_peer_status((from, frame.sender_boot), to, &mut message);
        self.deliver(from, to, message);
        if must_stop && self.hosts.get(&to).is_some_and(Host::is_up) {
            self.fail(format!(
                "INV-19: {to} goes on without entries that it has reported to {from}"
            ));
        }
    }

    /// Delivers a message, and checks that no command with a stale fencing token is obeyed.
    fn deliver(&mut self, from: NodeId, to: NodeId, message: Message) {
        let Some(host) = self.hosts.get(&to) else { return };
        let mut delivered = message.clone();
        let held = self.oracle.held(host, &mut delivered);
        let is_stale = self.oracle.is_stale(host, &message);
        // Any input makes a role check its timers. Tick first, so that an action that was due
        // anyway, such as stopping a part that has timed out, is not mistaken for obeying the
        // command.
        if is_stale {
            self.stimulate(to, Stimulus::Tick);
        }
        let Some(host) = self.hosts.get(&to) else { return };
        let is_overloaded = self.scenario.sharing.overload_at(self.now) > Default::default();
        let is_renewal = matches!(
            message,
            Message::WorkerToManager(hyperscale_wire::WorkerToManager::RenewLease { .. })
        );
        if self.tampering.is(Mutation::ShedLeases) && is_overloaded && is_renewal {
            return;
        }
        let before = is_stale.then(|| authority(host, &message)).flatten();
        if self.tampering.mutation.is_some() {
            self.tampering.observe(from, &message);
            let now = host.clock.local(self.now);
            let Some(tampered) = self.tampering.tamper(delivered, held, now) else { return };
            delivered = tampered;
            if self.role(to) == Some(Role::Gate) && self.role(from) == Some(Role::Manager) {
                self.tampering.tamper_delta(&mut delivered);
            }
        }
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&to).filter(|host| host.is_up()) else { return };
        let effects = host.handle(now, Stimulus::Message { from, message: delivered });
        let has_obeyed = match &message {
            Message::ManagerToWorker(ManagerToWorker::OfferAttempt(assignment)) => {
                commands(&effects, assignment.attempt)
            }
            Message::ManagerToWorker(ManagerToWorker::StartAttempt { attempt, .. })
            | Message::ManagerToWorker(ManagerToWorker::StopAttempt { attempt, .. }) => {
                commands(&effects, *attempt)
            }
            _ => before != authority(host, &message),
        };
        let has_refused = effects.iter().any(|effect| match effect {
            // A leader that is not confirmed refuses every offer.
            Effect::Send { message, .. } => {
                matches!(
                    message,
                    Message::StaleFence { .. }
                        | Message::ManagerToGate(ManagerToGate::PartRefused { .. })
                )
            }
            _ => false,
        });
        let is_alive = self.hosts.get(&to).is_some_and(Host::is_up);
        if is_stale && is_alive && (has_obeyed || !has_refused) {
            let name = message.name();
            let after = self.hosts.get(&to).and_then(|host| authority(host, &message));
            let did = if has_obeyed { "obeyed" } else { "did not refuse" };
            self.fail(format!(
                "INV-11: {to} {did} a {name} of a deposed sender: {before:?}, then {after:?}"
            ));
        }
        if let Message::ManagerToWorker(ManagerToWorker::LeaseGranted { sent_at, lease, .. }) =
            &message
            && !is_stale
        {
            self.oracle.on_lease(to, *sent_at + *lease);
        }
        self.after(to, effects);
    }

    pub(crate) fn role(&self, node: NodeId) -> Option<Role> {
        self.hosts.get(&node).map(|host| host.role)
    }

    /// Gives an input to a node, and applies the effects.
    pub(crate) fn stimulate(&mut self, node: NodeId, stimulus: Stimulus) {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(&node).filter(|host| host.is_up()) else { return };
        let effects = host.handle(now, stimulus);
        self.after(node, effects);
    }

    fn after(&mut self, node: NodeId, effects: Vec<Effect>) {
        let has_stopped = self.hosts.get(&node).is_some_and(|host| !host.is_up());
        self.apply_effects(node, effects);
        if self.role(node) == Some(Role::Manager)
            && let Err(what) = self.oracle.on_managers(self.now, &self.hosts)
        {
            self.fail(what);
        }
        if let Some(host) = self.hosts.get_mut(&node) {
            host.remains = None;
        }
        if has_stopped {
            self.after_crash(node);
        }
    }

    fn apply_effects(&mut self, node: NodeId, effects: Vec<Effect>) {
        let mut is_undecided = effects.iter().any(|effect| matches!(effect, Effect::Decided));
        for effect in effects {
            if is_undecided && matches!(effect, Effect::Reply { .. }) {
                is_undecided = false;
                self.check_decided(node);
            }
            match effect {
                Effect::Send { to, mut message } => {
                    let checked = self.oracle.on_send(self.now, self.hosts.get(&node), &message);
                    if let Err(what) = checked {
                        self.fail(what);
                    }
                    if let Some((response, is_swallowed)) =
                        self.tampering.forge_response(self.hosts.get(&to), &message)
                    {
                        self.deliver(to, node, response);
                        if is_swallowed {
                            continue;
                        }
                    }
                    match encode_message(&message) {
                        Ok(bytes) => {
                            // Reports have their own order, which late copies must not break.
                            let is_command = fence_of(&mut message).is_some()
                                || matches!(
                                    message,
                                    Message::ManagerToGate(ManagerToGate::PartReport(_))
                                );
                            self.send(node, to, bytes, is_command);
                        }
                        Err(error) => {
                            self.fail(format!("{} is too large: {error}", message.name()))
                        }
                    }
                }
                Effect::Reply { id, reply } => self.reply(node, id, reply),
                Effect::Logged { index, entry } => {
                    let Some(host) = self.hosts.get(&node) else { continue };
                    let logged = self.oracle.on_logged(
                        (self.now, self.trouble_until),
                        host,
                        (index, entry),
                        (&self.hosts, &self.network.cuts),
                    );
                    if let Err(what) = logged {
                        self.fail(what);
                    }
                }
                Effect::Examine { token, asked_by } => self.examine(node, token, asked_by),
                Effect::FetchHistory { from } => self.begin_fetch(node, from),
                Effect::Outdated => self.on_outdated(node),
                Effect::Stored(result) => {
                    self.histories.stored.insert(result.summary.job);
                    if let Err(what) = self.oracle.on_stored(&result) {
                        self.fail(what);
                    }
                }
                Effect::Decided | Effect::Commanded { .. } => {}
                Effect::SentLoad(sent) => {
                    let Some(host) = self.hosts.get(&node) else { continue };
                    let is_lossy = self.network.loss > 0.0;
                    let trouble = if is_lossy { self.now } else { self.trouble_until };
                    let between =
                        (host.clock.world(sent.between.0), host.clock.world(sent.between.1));
                    if let Err(what) = self.oracle.on_load(trouble, between, &sent) {
                        self.fail(what);
                    }
                }
                Effect::Prepared { preparation } => {
                    let Some(host) = self.hosts.get(&node) else { continue };
                    if let Err(what) = self.oracle.on_prepared(host, &preparation) {
                        self.fail(what);
                    }
                }
                Effect::Drained => self.retire(node),
                Effect::Broken(what) => self.fail(what),
            }
        }
        if is_undecided {
            self.check_decided(node);
        }
    }

    /// Answers whether a process has ended. A third of the workers have no witness.
    fn examine(&mut self, witness: NodeId, token: u64, asked_by: NodeId) {
        let is_alive = self.hosts.values().any(|host| host.is_up() && host.token() == token);
        let is_seen = self.scenario.has_witnesses && !token.is_multiple_of(3);
        if is_seen && (!is_alive || self.tampering.is(Mutation::TrustClosedLinks)) {
            let message = Message::from(ExitProbe::ProcessEnded { token });
            match encode_message(&message) {
                Ok(bytes) if witness != asked_by => self.send(witness, asked_by, bytes, false),
                _ => self.stimulate(witness, Stimulus::Message { from: witness, message }),
            }
        }
    }

    fn check_decided(&mut self, node: NodeId) {
        let Some(host) = self.hosts.get(&node) else { return };
        if let Err(what) = self.oracle.on_decided(self.now, host, &self.hosts) {
            self.fail(what);
        }
    }

    fn send(&mut self, from: NodeId, to: NodeId, bytes: Vec<u8>, is_command: bool) {
        let Some(host) = self.hosts.get(&from) else { return };
        let Some(&connection) = host.open.get(&to) else { return };
        let sender_boot = host.boot;
        let Some(current_boot) = self.hosts.get(&to).map(|host| host.boot) else { return };
        let opened = self.network.boots.get(&(connection, to));
        let receiver_boot = opened.copied().unwrap_or(current_boot);
        let now = self.now;
        let Some(arrival) = self.network.arrival(&mut self.random, now, from, to) else { return };
        let is_straggler = false;
        let frame = Frame { from, to, connection, sender_boot, receiver_boot, bytes, is_straggler };
        let faults = &self.scenario.faults;
        let kinds = f64::from(u8::from(faults.stragglers) + u8::from(faults.copies));
        // Delay commands more often, because fencing tokens exist to reject late commands.
        let chance = kinds * if is_command { 0.2 } else { 0.04 };
        if !self.is_calm && self.random.chance(chance) {
            let longest = if is_command { 20_000 } else { 5_000 };
            let late = Duration::from_millis(self.random.below(longest));
            let copy = Frame { is_straggler: true, ..frame.clone() };
            self.schedule(arrival - now + late, Event::Arrive(copy));
        }
        self.schedule(arrival - now, Event::Arrive(frame));
    }

    fn step_client(&mut self) {
        self.schedule(CLIENT_STEP, Event::ClientStep);
        let retention = self.scenario.retention;
        let is_lossy = self.network.loss > 0.0;
        let all = if is_lossy { self.now } else { self.trouble_until };
        let control = if is_lossy { self.now } else { self.control_trouble_until };
        let gates = if is_lossy { self.now } else { self.gate_trouble_until };
        let trouble = Trouble { all, control, gates };
        if let Err(what) = self.oracle.on_time(self.now, trouble, retention, &self.hosts) {
            self.fail(what);
        }
        if self.queue.len() > EVENTS_MAX {
            self.fail("INV-8: more and more messages are on their way".to_owned());
        }
        self.replace_lost();
        self.operate();
        let (requests, abandoned) = self.client.tick(self.now);
        for GateRequest { gate, id, request } in requests {
            self.ask_gate(gate, Stimulus::Request { id, request });
        }
        for (gate, id) in abandoned {
            self.ask_gate(gate, Stimulus::Abandoned { id });
        }
    }

    pub(crate) fn ask_gate(&mut self, gate: usize, stimulus: Stimulus) {
        let delay = Duration::from_micros(200 + self.random.below(20_000));
        let Some(&gate) = self.gates.get(gate) else { return };
        if let Some(boot) = self.hosts.get(&gate).filter(|host| host.is_up()).map(|h| h.boot) {
            if let Stimulus::Request { request: Request::Submit { .. }, .. } = &stimulus {
                self.note(|| "the client submits".to_owned());
            }
            self.schedule(delay, Event::AtGate { gate, boot, stimulus: Box::new(stimulus) });
        }
    }

    fn reply(&mut self, gate: NodeId, id: RequestId, reply: Reply) {
        self.check_read(gate, id, &reply);
        let Some(host) = self.hosts.get(&gate) else { return };
        if let Err(what) = self.oracle.on_reply(host, &reply) {
            self.fail(what);
        }
        let delay = Duration::from_micros(200 + self.random.below(20_000));
        self.schedule(delay, Event::AtClient { id, reply: Box::new(reply) });
    }

    fn reply_to_client(&mut self, id: RequestId, reply: &Reply) {
        let observation = self.client.on_reply(self.now, id, reply);
        if !matches!(observation, Observation::Nothing) {
            format!("{observation:?}").hash(&mut self.trace);
            self.note(|| format!("the client learns {observation:?}"));
        }
        if let Err(what) = self.oracle.on_observation(&observation) {
            self.fail(what);
        }
    }

    /// Checks the invariants of the final, idle state.
    fn check_rest(&mut self) {
        let checked = self.check_changes_over().and_then(|()| self.oracle.check_rest(&self.hosts));
        let checked = checked.and_then(|()| self.check_histories_equal());
        // Each new leader finds all workers alive, so their attempts continue.
        let are_many = self.scenario.datacenters.iter().all(|at| at.managers > 1);
        let has_successor = are_many && self.scenario.faults.pause == 0;
        let checked = match checked {
            Ok(()) if has_successor => self.oracle.check_nothing_lost(),
            checked => checked,
        };
        if let Err(what) = checked {
            self.fail(what);
        }
    }
}

/// Whether the engine received any command for an attempt.
fn commands(effects: &[Effect], of: AttemptId) -> bool {
    effects.iter().any(|effect| match effect {
        Effect::Prepared { preparation } => preparation.assignment.attempt == of,
        Effect::Commanded { attempt } => *attempt == of,
        _ => false,
    })
}

/// A snapshot of the fields of a part that a gate's command can change.
fn authority(host: &Host, message: &Message) -> Option<String> {
    let Some(Node::Manager { manager, .. }) = &host.node else { return None };
    let part: PartId = match message {
        Message::GateToManager(GateToManager::OfferPart(offer)) => offer.part,
        Message::GateToManager(GateToManager::StartPart { part, .. })
        | Message::GateToManager(GateToManager::StopPart { part, .. })
        | Message::GateToManager(GateToManager::StopWorkflow { part, .. })
        | Message::GateToManager(GateToManager::SettleWorkflow { part, .. })
        | Message::GateToManager(GateToManager::SupplyPart { part, .. })
        | Message::GateToManager(GateToManager::AlignPart { part, .. })
        | Message::GateToManager(GateToManager::SteerPart { part, .. }) => *part,
        _ => return None,
    };
    let part = manager.state().parts.get(&part)?;
    let stopped: Vec<_> = part.workflows.iter().map(|workflow| &workflow.stopped_by).collect();
    let settled: Vec<_> = part.workflows.iter().map(|workflow| &workflow.settled).collect();
    let steered = part.steering.version;
    Some(format!(
        "{:?} {:?} {:?} {steered} {stopped:?} {settled:?}",
        part.fence, part.started, part.stop
    ))
}
