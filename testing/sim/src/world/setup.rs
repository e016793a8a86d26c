//! Builds a world from a scenario, and starts its nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::DefaultHasher;
use std::time::Duration;

use hyperscale_model::{NodeId, Role, SplitMix, Time};

use super::{CLIENT_STEP, LEADER_CRASH_INTERVAL, World};
use crate::Options;
use crate::changes::Changes;
use crate::client::Client;
use crate::clock::Clock;
use crate::engine::Engine;
use crate::event::Event;
use crate::histories::Histories;
use crate::host::{Host, Settings};
use crate::mutation::Mutation;
use crate::mutation::tampering::{Tampering, tests_under};
use crate::network::Network;
use crate::oracle::departed::FORGOTTEN_AFTER;
use crate::oracle::{ExcusedUntil, Oracle};
use crate::scenario::Scenario;
use crate::target::Route;

/// Node IDs: gates count from 1; each datacenter has a block of 100 for its managers and workers.
const DATACENTER_IDS: u64 = 100;
/// The block for the further workers of a large datacenter.
const LARGE_DATACENTER_IDS: u64 = 100_000;
const FIRST_WORKER: u64 = 10;

impl World {
    /// The world of a seed.
    pub(crate) fn new(seed: u64, options: &Options) -> Self {
        let mut scenario = Scenario::draw(seed, options.kind, options.faults);
        scenario.limit(options);
        Self::of(scenario, seed, options)
    }

    /// Builds the cluster of a scenario, starts all nodes, and schedules the first events.
    pub(crate) fn of(mut scenario: Scenario, seed: u64, options: &Options) -> Self {
        // A mutation is a deliberate bug. The modeled engines read it from `behavior`.
        scenario.behavior.mutation = options.mutation;
        let mut world = Self::without_nodes(scenario, seed, options);

        world.add_gates();
        for dc_index in 0..world.scenario.datacenters.len() {
            world.add_datacenter(dc_index);
        }
        for host in world.hosts.values() {
            // With this bug, a crash loses the last batch that was written to the ledger.
            let forgets = options.mutation == Some(Mutation::LoseWrites);
            host.disk.content_mut().forgets_batches = forgets;
        }
        let nodes: Vec<NodeId> = world.hosts.keys().copied().collect();
        nodes.into_iter().for_each(|node| world.start(node));

        world.schedule(CLIENT_STEP, Event::ClientStep);
        // No fault begins after this time, and the jobs must then finish. Cuts and freezes end at
        // once, while crashed nodes restart as scheduled.
        let calm = world.scenario.calm;
        world.schedule(calm - Time::ZERO, Event::Calm);
        // This fraction of the frames is delayed by a retransmission; none is dropped.
        world.network.loss = if world.scenario.faults.lossy { 0.05 } else { 0.0 };
        if world.scenario.faults.lossy {
            world.oracle.faults.on_disturbance(Time::ZERO..calm);
        }
        // This schedules only the first random fault. Each fault schedules the next one.
        world.plan_fault();
        if world.scenario.faults.lose_datacenter {
            world.plan_ledger_loss();
        }
        // `falls` crashes leaders and job owners periodically, in addition to other faults.
        if options.falls {
            world.schedule(LEADER_CRASH_INTERVAL, Event::CrashLeader);
        }
        world
    }

    fn without_nodes(scenario: Scenario, seed: u64, options: &Options) -> Self {
        // The scenario was drawn from `seed` itself, so the world needs another stream.
        let mut random = SplitMix::new(!seed);
        let tests = tests_under(options.mutation, &scenario.tests);
        let client = Client::new(tests, scenario.gates, random.fork());

        Self {
            now: Time::ZERO,
            oracle: Oracle::new(&scenario),
            hosts: BTreeMap::new(),
            network: Network::default(),
            client,
            // The simulated operator, which resizes ledgers and restores old disks.
            changes: Changes::new(seed),
            // This records the stored job results, to check the gates' responses about past jobs.
            histories: Histories::default(),
            is_calm: false,
            queue: BTreeMap::new(),
            order: 0,
            ticks: BTreeSet::new(),
            settings: node_settings(&scenario, options.mutation),
            trace: DefaultHasher::new(),
            is_traced: options.trace,
            violation: None,
            excused_until: ExcusedUntil::default(),
            // Until this time, the `cut_gate` fault does not occur again.
            cut_gate_until: Time::ZERO,
            tampering: Tampering::new(options.mutation),
            quiet_since: None,
            gates: Vec::new(),
            lost: BTreeMap::new(),
            // This counts the faults drawn so far. Bit `n` of `skip` leaves out fault `n`.
            faults: 0,
            skip: options.skip,
            #[cfg(test)]
            delivered: Vec::new(),
            random,
            scenario,
        }
    }

    fn add_gates(&mut self) {
        for gate in (1..).take(self.scenario.gates).map(NodeId) {
            self.add_host(gate, Role::Gate, None, 0);
            // Between two gates or two managers, the one with the higher ID dials.
            for peer in self.gates.clone() {
                self.link(gate, peer);
            }
            self.gates.push(gate);
        }
    }

    /// Adds managers with links to all gates and to each other, and workers with links to them.
    fn add_datacenter(&mut self, dc_index: usize) {
        let datacenter = self.scenario.datacenters[dc_index].clone();
        let gates = self.gates.clone();
        let first_id = (dc_index as u64 + 1) * DATACENTER_IDS;

        let mut managers = Vec::new();
        for manager in (first_id..).take(datacenter.managers).map(NodeId) {
            self.add_host(manager, Role::Manager, Some(dc_index), 0);
            for &peer in gates.iter().chain(&managers) {
                self.link(manager, peer);
            }
            managers.push(manager);
        }

        for (number, cores) in datacenter.workers.into_iter().enumerate() {
            let worker = Self::worker_id(dc_index, number);
            self.add_host(worker, Role::Worker, Some(dc_index), cores);
            for &manager in &managers {
                self.link(worker, manager);
            }
        }
    }

    /// The ID of a worker that a datacenter has from the start.
    pub(crate) const fn worker_id(dc_index: usize, number: usize) -> NodeId {
        // IDs stay short in traces, unless the workers would reach those of the next datacenter.
        let offset = FIRST_WORKER + number as u64;
        let stride = if offset < DATACENTER_IDS { DATACENTER_IDS } else { LARGE_DATACENTER_IDS };
        NodeId((dc_index as u64 + 1) * stride + offset)
    }

    /// An ID for a node that joins later.
    pub(crate) fn unused_id(&self) -> NodeId {
        NodeId(self.hosts.keys().next_back().map_or(0, |id| id.0) + 1)
    }

    /// Adds a host that has no links and is not started yet.
    pub(crate) fn add_host(&mut self, id: NodeId, role: Role, dc_index: Option<usize>, cores: u32) {
        let host = Host::new(id, role, dc_index, cores, self.settings.clone());
        self.hosts.insert(id, host);
    }

    /// Adds a link with a random delay. Only links within a datacenter are always short.
    pub(crate) fn link(&mut self, dialer: NodeId, acceptor: NodeId) {
        let mut delay = Duration::from_micros(100 + self.random.below(20_000));
        let datacenter_of = |node| self.hosts.get(&node).and_then(|host| host.dc_index);
        let is_local =
            datacenter_of(dialer).is_some() && datacenter_of(dialer) == datacenter_of(acceptor);
        if !is_local {
            delay += self.scenario.distance;
        }
        self.network.add(dialer, acceptor, delay);
    }

    /// Starts a node that is down, with a new clock, and lets its links connect.
    pub(crate) fn start(&mut self, node: NodeId) {
        // A gate or manager was retired while it was down, for example by a resize. A retired
        // worker may start, but has no links left.
        if self.hosts.get(&node).is_some_and(|host| host.is_leaving && host.role != Role::Worker) {
            return;
        }
        let is_ledger_missing = (self.hosts.get(&node))
            .is_some_and(|host| !host.is_up() && host.disk.content().is_ledger_missing());
        if is_ledger_missing && !self.tampering.is(Mutation::StartEmpty) {
            // This also restores the ledger, as an operator would, and schedules another start.
            return self.refuse_start(node);
        }

        let clock = self.draw_clock(node);
        let seed = self.random.next_u64();
        let dc_index = self.hosts.get(&node).and_then(|host| host.dc_index);
        // Only twin runs have a modeled target. The route is the engine's access to it.
        let route = self.scenario.target.clone().zip(dc_index);
        let route = route.map(|(target, dc_index)| Route { target, worker: node, dc_index, clock });
        let profile = self.scenario.fleet.profile_of(node);
        let engine = Engine::new(self.scenario.behavior, profile, self.random.fork(), route);

        let now = self.now;
        let Some(host) = self.hosts.get_mut(&node).filter(|host| !host.is_up()) else { return };
        let effects = host.start(now, clock, seed, engine);
        // The oracle forgets a worker's lease, whose end was a time on the old clock.
        self.oracle.on_start(node);
        self.note(|| format!("{node} starts"));
        self.apply_effects(node, effects);

        // The node may have stopped while it handled its first outputs.
        if self.hosts.get(&node).is_some_and(|host| !host.is_up()) {
            return self.after_crash(node);
        }
        for (dialer, acceptor) in self.edges_of(node) {
            self.redial(dialer, acceptor);
        }
    }

    /// A clock that starts now, and runs fast or slow by up to the scenario's drift.
    fn draw_clock(&mut self, node: NodeId) -> Clock {
        let drift = self.random.below(2 * self.scenario.drift + 1);
        let drift =
            i32::try_from(drift).unwrap_or(0) - i32::try_from(self.scenario.drift).unwrap_or(0);
        let ahead = self.scenario.ahead.get(&node).copied().unwrap_or(0);
        Clock::new(self.now, drift).ahead_by(ahead)
    }
}

fn node_settings(scenario: &Scenario, mutation: Option<Mutation>) -> Settings {
    Settings {
        window: scenario.window,
        checkpoint: scenario.checkpoint,
        retention: scenario.retention,
        forget_after: match mutation {
            Some(Mutation::KeepDeparted) => Duration::MAX / 4,
            _ => FORGOTTEN_AFTER,
        },
        snapshot_after: scenario.snapshot_after,
        manager_lease: Duration::from_secs(if mutation == Some(Mutation::EarlyRedispatch) {
            3
        } else {
            10
        }),
        gates: scenario.gates,
        managers: scenario.datacenters.iter().map(|datacenter| datacenter.managers).collect(),
        sharing: scenario.sharing,
        fleet: scenario.fleet,
        mutation,
    }
}
