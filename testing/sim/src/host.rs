//! A simulated node: a role with its ledger or engine, clock, and disk. It acts as the role's
//! driver, and can crash between any two outputs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_gate::{Gate, GateConfig, Reply, Request, RequestId};
use hyperscale_ledger::{Ledger, LedgerConfig};
use hyperscale_manager::state::Entry;
use hyperscale_manager::{Manager, ManagerConfig};
use hyperscale_model::{AttemptId, ClientId, DatacenterId, Incarnation, NodeId, Role, Time};
use hyperscale_results::JobResult;
use hyperscale_wire::{
    BetweenPeers, ChunkAssembler, Message, ProcessIdentity, decode_value, ledger_chunks,
};
use hyperscale_worker::{EngineCommand, Preparation, Worker, WorkerConfig};

use crate::clock::Clock;
use crate::disk::Disk;
use crate::engine::{Engine, SentLoad};
use crate::mutation::{Mutation, hide_left_out};
use crate::scenario::datacenter_name;
use crate::world::Event as WorldEvent;

/// Maximum number of consecutive ticks that leave the deadline in the past.
const SPINS_MAX: u32 = 100;
/// Maximum number of rounds in which a node processes its own outputs.
const ROUNDS_MAX: u32 = 10_000;

/// An input to a node.
#[derive(Debug, Clone)]
pub(crate) enum Stimulus {
    Opened {
        peer: NodeId,
        role: Role,
        incarnation: Incarnation,
    },
    Closed {
        peer: NodeId,
    },
    Message {
        from: NodeId,
        message: Message,
    },
    Request {
        id: RequestId,
        request: Request,
    },
    Abandoned {
        id: RequestId,
    },
    /// Gossip reports, perhaps wrongly, that a node is dead.
    Gone {
        node: NodeId,
    },
    HistoryFetched {
        is_done: bool,
    },
    Drain,
    Tick,
}

/// An externally visible action of a node.
#[derive(Debug)]
pub(crate) enum Effect {
    Send {
        to: NodeId,
        message: Message,
    },
    Reply {
        id: RequestId,
        reply: Reply,
    },
    /// A result was written to the disk.
    Stored(Arc<JobResult>),
    /// The committed state may have changed.
    Decided,
    /// An entry of the node's ledger was committed.
    Logged {
        index: u64,
        entry: Vec<u8>,
    },
    SentLoad(SentLoad),
    /// The engine received an attempt to prepare.
    Prepared {
        preparation: Box<Preparation>,
    },
    /// The engine received another command for an attempt.
    Commanded {
        attempt: AttemptId,
    },
    /// The worker has nothing left to do and leaves.
    Drained,
    /// The node looks whether the process with this token has ended.
    Examine {
        token: u64,
        asked_by: NodeId,
    },
    /// The gate requests another gate's history.
    FetchHistory {
        from: NodeId,
    },
    /// The node stops because it considers its disk an old copy.
    Outdated,
    /// An invariant was violated.
    Broken(String),
}

#[derive(Debug)]
pub(crate) enum Node {
    Gate { gate: Box<Gate>, ledger: Ledger, channel: LedgerChannel },
    Manager { manager: Box<Manager>, ledger: Ledger, channel: LedgerChannel },
    Worker { worker: Box<Worker>, engine: Box<Engine> },
}

/// Splits and reassembles the messages between the ledgers of a cluster.
#[derive(Debug, Default)]
pub(crate) struct LedgerChannel {
    last_number: u64,
    assemblies: BTreeMap<NodeId, ChunkAssembler>,
}

impl LedgerChannel {
    fn receive(
        &mut self,
        now: Time,
        ledger: &mut Ledger,
        from: NodeId,
        (number, offset, total): (u64, u64, u64),
        bytes: Vec<u8>,
    ) {
        let assemblies = self.assemblies.entry(from).or_default();
        if let Some(message) = assemblies.add_chunk(number, offset, total, bytes) {
            ledger.handle(now, hyperscale_ledger::Input::Peer { from, message });
        }
    }

    fn send(&mut self, to: NodeId, message: &[u8], effects: &mut Vec<Effect>) {
        self.last_number += 1;
        let pieces = ledger_chunks(self.last_number, message);
        effects.extend(pieces.map(|message| Effect::Send { to, message }));
    }
}

/// The configuration of all nodes of a world, kept across restarts.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) window: Duration,
    pub(crate) checkpoint: Duration,
    pub(crate) retention: Duration,
    /// Retention time of departed nodes.
    pub(crate) forget_after: Duration,
    pub(crate) snapshot_after: u64,
    pub(crate) sharing: crate::sharing::Sharing,
    /// The execution lease that managers assume; workers use the default.
    pub(crate) manager_lease: Duration,
    pub(crate) gates: usize,
    /// Number of managers in each datacenter.
    pub(crate) managers: Vec<usize>,
    pub(crate) mutation: Option<Mutation>,
}

#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) id: NodeId,
    pub(crate) role: Role,
    /// Index of the node's datacenter; `None` for a gate.
    pub(crate) dc_index: Option<usize>,
    /// Number of times the node has been started.
    pub(crate) boot: u64,
    pub(crate) cores: u32,
    pub(crate) clock: Clock,
    pub(crate) disk: Disk,
    pub(crate) node: Option<Node>,
    pub(crate) is_frozen: bool,
    /// The number of the open connection to each peer.
    pub(crate) open: BTreeMap<NodeId, u64>,
    /// The next tick, in world time.
    pub(crate) due: Option<Time>,
    /// Number of outputs until the node crashes.
    pub(crate) crash_after: Option<u32>,
    /// Arrival time of each request that has no response yet.
    pub(crate) owed: BTreeMap<RequestId, Time>,
    /// Events that arrived while the node was frozen.
    pub(crate) missed: Vec<WorldEvent>,
    /// End of the ledger's confirmed leadership, on the node's clock.
    pub(crate) confirmed_until: Time,
    /// The node does not restart once it is down.
    pub(crate) is_leaving: bool,
    /// The node's state if it crashed while emitting outputs: peers may already have seen its
    /// commits.
    pub(crate) remains: Option<Node>,
    /// The version of the last electorate that the ledger reported.
    pub(crate) electorate_version: u64,
    settings: Settings,
    spins: u32,
}

impl Host {
    pub(crate) fn new(
        id: NodeId,
        role: Role,
        dc_index: Option<usize>,
        cores: u32,
        settings: Settings,
    ) -> Self {
        Self {
            id,
            role,
            dc_index,
            boot: 0,
            cores,
            clock: Clock::new(Time::ZERO, 0),
            disk: Disk::default(),
            node: None,
            is_frozen: false,
            open: BTreeMap::new(),
            due: None,
            crash_after: None,
            owed: BTreeMap::new(),
            missed: Vec::new(),
            confirmed_until: Time::ZERO,
            is_leaving: false,
            remains: None,
            electorate_version: 0,
            settings,
            spins: 0,
        }
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        Incarnation(self.disk.0.borrow().incarnation)
    }

    /// Identifies the node's current or last process.
    pub(crate) const fn token(&self) -> u64 {
        self.id.0 * 1_000_000 + self.boot
    }

    pub(crate) const fn is_up(&self) -> bool {
        self.node.is_some()
    }

    pub(crate) fn is_about_to_crash(&self) -> bool {
        self.crash_after.is_some() || self.disk.0.borrow().writes_left.is_some()
    }

    /// The ledger of a running gate or manager.
    pub(crate) const fn ledger(&self) -> Option<&Ledger> {
        match &self.node {
            Some(Node::Gate { ledger, .. } | Node::Manager { ledger, .. }) => Some(ledger),
            Some(Node::Worker { .. }) | None => None,
        }
    }

    /// Sets the number of nodes with which this node would bootstrap its ledger; 0 if it only
    /// joins.
    pub(crate) fn set_founders(&mut self, founders: usize) {
        self.settings.gates = founders;
        self.settings.managers.fill(founders);
    }

    /// Starts or restarts the node.
    pub(crate) fn start(
        &mut self,
        world: Time,
        clock: Clock,
        seed: u64,
        engine: Engine,
    ) -> Vec<Effect> {
        self.boot += 1;
        self.clock = clock;
        self.disk.0.borrow_mut().incarnation += 1;
        (self.spins, self.crash_after, self.confirmed_until) = (0, None, Time::ZERO);
        let mut effects = Vec::new();
        let wall = self.clock.wall_at_zero();
        let mut config = LedgerConfig::new(self.id);
        config.snapshot_after = self.settings.snapshot_after;
        match self.role {
            Role::Gate => {
                let mut settings = GateConfig::new(self.id, self.incarnation(), wall, [7; 32]);
                settings.gates = self.settings.gates;
                settings.window = self.settings.window;
                settings.checkpoint = self.settings.checkpoint;
                settings.retention = self.settings.retention;
                settings.allowances.cores.all = self.settings.sharing.cores_max;
                settings.part_wait = Duration::from_secs(100);
                settings.forget_after = self.settings.forget_after;
                if self.settings.mutation == Some(Mutation::AwaitSilent) {
                    settings.stop_wait = Duration::from_secs(600);
                }
                let mut gate = Gate::new(settings, seed);
                let blobs: Vec<_> = self.disk.0.borrow().blobs.values().cloned().collect();
                for bytes in blobs {
                    gate.handle(Time::ZERO, hyperscale_gate::Input::Blob { bytes });
                }
                let checkpoints = self.disk.0.borrow().checkpoints.clone();
                for (job, kept) in checkpoints {
                    let input = hyperscale_gate::Input::Checkpoint { job, kept };
                    gate.handle(Time::ZERO, input);
                }
                match Ledger::open(config, Box::new(self.disk.clone()), seed, Time::ZERO) {
                    Ok(ledger) => {
                        use hyperscale_gate::Input as I;
                        let input = if ledger.is_founded() { I::LedgerExists } else { I::Tick };
                        gate.handle(Time::ZERO, I::Resumed { last_index: ledger.last_index() });
                        gate.handle(Time::ZERO, input);
                        let (gate, channel) = (Box::new(gate), LedgerChannel::default());
                        self.node = Some(Node::Gate { gate, ledger, channel });
                    }
                    Err(error) => effects.push(Effect::Broken(format!("the ledger: {error}"))),
                }
            }
            Role::Manager => {
                let dc_index = self.dc_index.unwrap_or(0);
                let datacenter = DatacenterId::from(datacenter_name(dc_index).as_str());
                let mut settings = ManagerConfig::new(self.id, datacenter, wall);
                settings.sizing = self.settings.sharing.sizing;
                settings.execution_lease = self.settings.manager_lease;
                settings.forget_after = self.settings.forget_after;
                settings.managers = self.settings.managers.get(dc_index).copied().unwrap_or(1);
                let mut manager = Manager::new(settings);
                let blobs: Vec<_> = self.disk.0.borrow().blobs.values().cloned().collect();
                for bytes in blobs {
                    manager.handle(Time::ZERO, hyperscale_manager::Input::Blob { bytes });
                }
                match Ledger::open(config, Box::new(self.disk.clone()), seed, Time::ZERO) {
                    Ok(ledger) => {
                        use hyperscale_manager::Input as I;
                        let input = if ledger.is_founded() { I::LedgerExists } else { I::Tick };
                        manager.handle(Time::ZERO, I::Resumed { last_index: ledger.last_index() });
                        manager.handle(Time::ZERO, input);
                        let (manager, channel) = (Box::new(manager), LedgerChannel::default());
                        self.node = Some(Node::Manager { manager, ledger, channel });
                    }
                    Err(error) => effects.push(Effect::Broken(format!("the ledger: {error}"))),
                }
            }
            Role::Worker => {
                let host = (self.id.0 % 2).to_string();
                let process = Some(ProcessIdentity { host, token: self.token(), container: None });
                let worker = Worker::new(WorkerConfig { process, ..WorkerConfig::new(self.cores) });
                let (worker, engine) = (Box::new(worker), Box::new(engine));
                self.node = Some(Node::Worker { worker, engine });
            }
        }
        self.pump(Time::ZERO, &mut effects);
        self.plan_tick(world);
        effects
    }

    /// Stops immediately. The disk keeps what was written.
    pub(crate) fn crash(&mut self) {
        self.node = None;
        self.due = None;
        self.is_frozen = false;
        self.crash_after = None;
        self.missed.clear();
        self.owed.clear();
        self.disk.0.borrow_mut().crash();
    }

    /// Handles an input, and everything that it causes inside the node.
    pub(crate) fn handle(&mut self, world: Time, stimulus: Stimulus) -> Vec<Effect> {
        let now = self.clock.local(world);
        let mut effects = Vec::new();
        let is_tick = matches!(stimulus, Stimulus::Tick);
        match &mut self.node {
            Some(Node::Gate { gate, ledger, channel }) => {
                use hyperscale_gate::Input as I;
                match stimulus {
                    Stimulus::Opened { peer, role: Role::Gate, .. } => {
                        channel.assemblies.remove(&peer);
                        gate.handle(now, I::GateConnected { gate: peer });
                    }
                    Stimulus::Opened { peer, .. } => {
                        gate.handle(now, I::ManagerConnected { manager: peer });
                    }
                    Stimulus::Closed { peer } => {
                        ledger.handle(now, hyperscale_ledger::Input::Unlinked(peer));
                        gate.handle(now, I::Disconnected { node: peer });
                    }
                    Stimulus::Message {
                        from,
                        message:
                            Message::BetweenPeers(BetweenPeers::Ledger { number, offset, total, bytes }),
                    } => channel.receive(now, ledger, from, (number, offset, total), bytes),
                    Stimulus::Message { from, message } => {
                        gate.handle(now, I::Message { from, message });
                    }
                    Stimulus::Request { id, request } => {
                        self.owed.insert(id, world);
                        let client = ClientId::from("client");
                        gate.handle(now, I::Request { id, client, request });
                    }
                    Stimulus::Abandoned { id } => {
                        self.owed.remove(&id);
                        gate.handle(now, I::RequestAbandoned { id });
                    }
                    Stimulus::Gone { node } => gate.handle(now, I::MemberGone { node }),
                    Stimulus::HistoryFetched { is_done } => {
                        gate.handle(now, I::HistoryFetched { is_done });
                    }
                    Stimulus::Drain => {}
                    Stimulus::Tick => {
                        ledger.handle(now, hyperscale_ledger::Input::Tick);
                        gate.handle(now, I::Tick);
                    }
                }
            }
            Some(Node::Manager { manager, ledger, channel }) => {
                use hyperscale_manager::Input as I;
                if is_tick && self.settings.sharing.overload.is_some() {
                    let overload = self.settings.sharing.overload_at(world);
                    manager.handle(
                        now,
                        I::Health(hyperscale_model::OwnHealth { overload, ..Default::default() }),
                    );
                }
                match stimulus {
                    Stimulus::Opened { peer, role: Role::Gate, .. } => {
                        manager.handle(now, I::GateConnected { gate: peer });
                    }
                    Stimulus::Opened { peer, role: Role::Manager, .. } => {
                        channel.assemblies.remove(&peer);
                        manager.handle(now, I::ManagerConnected { manager: peer });
                    }
                    Stimulus::Opened { peer: worker, incarnation, .. } => {
                        manager.handle(now, I::WorkerConnected { worker, incarnation });
                    }
                    Stimulus::Message {
                        from,
                        message:
                            Message::BetweenPeers(BetweenPeers::Ledger { number, offset, total, bytes }),
                    } => channel.receive(now, ledger, from, (number, offset, total), bytes),
                    Stimulus::Closed { peer } => {
                        ledger.handle(now, hyperscale_ledger::Input::Unlinked(peer));
                        manager.handle(now, I::Disconnected { node: peer });
                    }
                    Stimulus::Message { from, message } => {
                        manager.handle(now, I::Message { from, message });
                    }
                    Stimulus::Gone { node } => manager.handle(now, I::MemberGone { node }),
                    Stimulus::Request { .. }
                    | Stimulus::HistoryFetched { .. }
                    | Stimulus::Abandoned { .. }
                    | Stimulus::Drain => {}
                    Stimulus::Tick => {
                        ledger.handle(now, hyperscale_ledger::Input::Tick);
                        manager.handle(now, I::Tick);
                    }
                }
            }
            Some(Node::Worker { worker, engine }) => {
                use hyperscale_worker::Input as I;
                match stimulus {
                    Stimulus::Opened { peer, .. } => {
                        worker.handle(now, I::Connected { manager: peer });
                    }
                    Stimulus::Closed { peer } => {
                        worker.handle(now, I::Disconnected { manager: peer });
                    }
                    Stimulus::Message { from, message } => {
                        worker.handle(now, I::Message { from, message });
                    }
                    Stimulus::Request { .. }
                    | Stimulus::Abandoned { .. }
                    | Stimulus::HistoryFetched { .. }
                    | Stimulus::Gone { .. } => {}
                    Stimulus::Drain => worker.handle(now, I::Drain),
                    Stimulus::Tick => {
                        if worker.next_deadline().is_some_and(|at| at <= now) {
                            worker.handle(now, I::Tick);
                        }
                        Self::forward_outputs(worker, engine, now, &mut effects);
                        if engine.next_deadline().is_some_and(|at| at <= now) {
                            engine.tick(now);
                        }
                    }
                }
            }
            None => return effects,
        }
        self.pump(now, &mut effects);
        if self.is_up() {
            self.plan_tick(world);
            self.watch_spinning(world, is_tick, &mut effects);
        }
        effects
    }

    fn plan_tick(&mut self, world: Time) {
        let next = match &self.node {
            Some(Node::Gate { gate, ledger, .. }) => [gate.next_deadline(), ledger.next_deadline()],
            Some(Node::Manager { manager, ledger, .. }) => {
                [manager.next_deadline(), ledger.next_deadline()]
            }
            Some(Node::Worker { worker, engine }) => {
                [worker.next_deadline(), engine.next_deadline()]
            }
            None => [None, None],
        };
        let next = next.into_iter().flatten().min();
        self.due = next.map(|local| self.clock.world(local).max(world));
    }

    /// A deadline that is still in the past after its tick would make a real node busy-loop.
    fn watch_spinning(&mut self, world: Time, is_tick: bool, effects: &mut Vec<Effect>) {
        let is_overdue = self.due.is_some_and(|due| due <= world);
        if is_tick && is_overdue {
            self.spins += 1;
            self.due = Some(world + Duration::from_millis(1));
            if self.spins >= SPINS_MAX {
                let role = self.role;
                let what = format!("the {role} spins: its deadline stays in the past");
                effects.push(Effect::Broken(what));
            }
        } else if is_tick {
            self.spins = 0;
        }
    }

    pub(crate) fn has(&self, mutation: Mutation) -> bool {
        self.settings.mutation == Some(mutation)
    }

    /// Counts an output, and returns true if the node crashes at it.
    fn stops_here(&mut self) -> bool {
        let Some(left) = &mut self.crash_after else { return false };
        *left = left.saturating_sub(1);
        *left == 0
    }

    /// Passes outputs between the role and its ledger or engine until neither has any left.
    fn pump(&mut self, now: Time, effects: &mut Vec<Effect>) {
        self.disk.0.borrow_mut().dropped.clear();
        for round in 0.. {
            if round > ROUNDS_MAX {
                effects.push(Effect::Broken(format!("the {} does not come to rest", self.role)));
                return;
            }
            let Some(mut node) = self.node.take() else { return };
            let outcome = match &mut node {
                Node::Gate { gate, ledger, channel } => {
                    self.pump_gate(now, (gate, ledger, channel), effects)
                }
                Node::Manager { manager, ledger, channel } => {
                    self.pump_manager(now, (manager, ledger, channel), effects)
                }
                Node::Worker { worker, engine } => self.pump_worker(now, worker, engine, effects),
            };
            self.node = Some(node);
            match outcome {
                PumpResult::Moved => {}
                PumpResult::Rests => return,
                PumpResult::Stopped => {
                    self.remains = self.node.take();
                    self.crash();
                    return;
                }
            }
        }
    }

    fn pump_gate(
        &mut self,
        now: Time,
        (gate, ledger, channel): (&mut Gate, &mut Ledger, &mut LedgerChannel),
        effects: &mut Vec<Effect>,
    ) -> PumpResult {
        use hyperscale_gate::{Event, Input as I, Output as O};
        use hyperscale_ledger::Output as L;
        let decided: Vec<L> = ledger.drain().collect();
        let mut moved = !decided.is_empty();
        for output in decided {
            match output {
                L::Committed { index, entry, proposal } => {
                    effects.push(Effect::Logged { index, entry: entry.clone() });
                    gate.handle(now, I::Committed { index, entry, proposal });
                    effects.push(Effect::Decided);
                }
                L::Refused { proposal } => gate.handle(now, I::Refused { proposal }),
                L::Leadership { leads, leader } => {
                    gate.handle(now, I::Leadership { leads, leader });
                }
                L::Electorate(electorate) => {
                    self.electorate_version = electorate.version;
                    gate.handle(now, I::Electorate(electorate));
                }
                L::TakeSnapshot { index } => gate.handle(now, I::TakeSnapshot { index }),
                L::Restored { snapshot } => gate.handle(now, I::Restored { snapshot }),
                L::Failed { .. } => return PumpResult::Stopped,
                L::Dropped { error, .. } => {
                    effects.push(Effect::Broken(format!("ledger: {error}")))
                }
                L::Send { to, message } => channel.send(to, &message, effects),
                L::Confirmed { .. } => {}
            }
        }
        let outputs: Vec<O> = gate.drain().collect();
        moved |= !outputs.is_empty();
        for output in outputs {
            if self.stops_here() {
                return PumpResult::Stopped;
            }
            match output {
                O::BootstrapLedger { voters } => {
                    ledger.handle(now, hyperscale_ledger::Input::Bootstrap { voters });
                }
                O::ChangeElectorate(change) => {
                    ledger.handle(now, hyperscale_ledger::Input::Change(change));
                }
                O::Removed | O::Leave => return PumpResult::Stopped,
                O::Halt(unreadable) => effects.push(Effect::Broken(format!("{unreadable:?}"))),
                O::Send { to, message } => effects.push(Effect::Send { to, message }),
                O::Propose { proposal, mut entry } => {
                    if self.has(Mutation::ForgetLeftOut) {
                        hide_left_out(&mut entry);
                    }
                    ledger.handle(now, hyperscale_ledger::Input::Propose { proposal, entry });
                }
                O::Reply { id, reply } => {
                    self.owed.remove(&id);
                    let reply = self.look_up(reply);
                    effects.push(Effect::Reply { id, reply });
                }
                O::StoreBlob { hash, bytes } => {
                    self.disk.0.borrow_mut().blobs.insert(hash, bytes);
                }
                O::DropBlobs { needed } => {
                    self.disk.0.borrow_mut().drop_blobs(&needed);
                }
                O::StoreCheckpoint { job, checkpoint } => {
                    if !self.has(Mutation::LoseCheckpoints) {
                        let kept = (checkpoint, Vec::new());
                        self.disk.0.borrow_mut().checkpoints.insert(job, kept);
                    }
                }
                O::StoreChange { job, mark, change } => {
                    if let Some((_, changes)) = self.disk.0.borrow_mut().checkpoints.get_mut(&job)
                        && !self.has(Mutation::LoseChanges)
                    {
                        changes.push((mark, change));
                    }
                }
                O::DropCheckpoint { job } => {
                    self.disk.0.borrow_mut().checkpoints.remove(&job);
                }
                O::StoreResult { result } => {
                    let job = result.summary.job;
                    self.disk.0.borrow_mut().results.insert(job, Arc::clone(&result));
                    effects.push(Effect::Stored(result));
                }
                O::Snapshot { snapshot, .. } => {
                    ledger.handle(now, hyperscale_ledger::Input::Snapshot { snapshot });
                }
                O::Event(Event::Malformed { what, error }) => {
                    effects.push(Effect::Broken(format!("gate: {what}: {error}")));
                }
                O::Outdated => {
                    effects.push(Effect::Outdated);
                    return PumpResult::Stopped;
                }
                O::FetchHistory { from } => effects.push(Effect::FetchHistory { from }),
                O::StoreMark { .. } | O::Decided(_) | O::Event(_) => {}
            }
        }
        if moved { PumpResult::Moved } else { PumpResult::Rests }
    }

    /// Resolves a reply that refers to a stored result, as a real driver does.
    fn look_up(&self, reply: Reply) -> Reply {
        let Reply::Stored { job, otherwise } = reply else { return reply };
        match self.disk.0.borrow().results.get(&job) {
            Some(result) => Reply::Results(Arc::clone(result)),
            None => Reply::Error(otherwise),
        }
    }

    fn pump_manager(
        &mut self,
        now: Time,
        (manager, ledger, channel): (&mut Manager, &mut Ledger, &mut LedgerChannel),
        effects: &mut Vec<Effect>,
    ) -> PumpResult {
        use hyperscale_ledger::Output as L;
        use hyperscale_manager::{Event, Input as I, Output as O};
        let decided: Vec<L> = ledger.drain().collect();
        let mut moved = !decided.is_empty();
        for output in decided {
            match output {
                L::Committed { index, entry, proposal } => {
                    effects.push(Effect::Logged { index, entry: entry.clone() });
                    manager.handle(now, I::Committed { index, entry, proposal });
                    effects.push(Effect::Decided);
                }
                L::Refused { proposal } => manager.handle(now, I::Refused { proposal }),
                L::Leadership { leads: false, .. } if self.has(Mutation::IgnoreLeadershipLoss) => {}
                L::Leadership { leads, leader } => {
                    self.confirmed_until = Time::ZERO;
                    manager.handle(now, I::Leadership { leads, leader });
                }
                L::Confirmed { until } => {
                    self.confirmed_until = until;
                    let is_endless = self.has(Mutation::ServeUnconfirmed)
                        || self.has(Mutation::IgnoreLeadershipLoss);
                    let until = if is_endless { Time::from_nanos(u64::MAX) } else { until };
                    manager.handle(now, I::Confirmed { until });
                }
                L::Electorate(electorate) => {
                    self.electorate_version = electorate.version;
                    manager.handle(now, I::Electorate(electorate));
                }
                L::TakeSnapshot { index } => manager.handle(now, I::TakeSnapshot { index }),
                L::Restored { snapshot } => manager.handle(now, I::Restored { snapshot }),
                L::Failed { .. } => return PumpResult::Stopped,
                L::Dropped { error, .. } => {
                    effects.push(Effect::Broken(format!("ledger: {error}")))
                }
                L::Send { to, message } => {
                    channel.send(to, &message, effects);
                }
            }
        }
        let outputs: Vec<O> = manager.drain().collect();
        moved |= !outputs.is_empty();
        for output in outputs {
            if self.stops_here() {
                return PumpResult::Stopped;
            }
            match output {
                O::BootstrapLedger { voters } => {
                    ledger.handle(now, hyperscale_ledger::Input::Bootstrap { voters });
                }
                O::ChangeElectorate(change) => {
                    ledger.handle(now, hyperscale_ledger::Input::Change(change));
                }
                O::Removed | O::Leave => return PumpResult::Stopped,
                O::Halt(unreadable) => effects.push(Effect::Broken(format!("{unreadable:?}"))),
                O::Send { to, message } => effects.push(Effect::Send { to, message }),
                O::ConfirmExit { process, asked_by } => {
                    effects.push(Effect::Examine { token: process.token, asked_by });
                }
                O::Propose { proposal, entry } => {
                    if self.has(Mutation::SkipBarrier) && is_barrier(&entry) {
                        let index = ledger.status().applied + 1;
                        let (entry, proposal) = (entry.clone(), Some(proposal));
                        manager.handle(now, I::Committed { index, entry, proposal });
                    }
                    ledger.handle(now, hyperscale_ledger::Input::Propose { proposal, entry });
                }
                O::StoreBlob { hash, bytes } => {
                    self.disk.0.borrow_mut().blobs.insert(hash, bytes);
                }
                O::DropBlobs { needed } => {
                    self.disk.0.borrow_mut().drop_blobs(&needed);
                }
                O::Snapshot { snapshot, .. } => {
                    ledger.handle(now, hyperscale_ledger::Input::Snapshot { snapshot });
                }
                O::Outdated => {
                    effects.push(Effect::Outdated);
                    return PumpResult::Stopped;
                }
                // The sender may have been declared lost while its response was in flight.
                O::Event(Event::Malformed { what: "blob", .. }) => {}
                O::Event(Event::Malformed { what, error }) => {
                    effects.push(Effect::Broken(format!("manager: {what}: {error}")));
                }
                O::Decided(_) | O::Event(_) => {}
            }
        }
        if moved { PumpResult::Moved } else { PumpResult::Rests }
    }

    fn pump_worker(
        &mut self,
        now: Time,
        worker: &mut Worker,
        engine: &mut Engine,
        effects: &mut Vec<Effect>,
    ) -> PumpResult {
        let moved = Self::forward_outputs(worker, engine, now, effects);
        if moved && self.stops_here() {
            return PumpResult::Stopped;
        }
        let (sent, events) = engine.drain();
        effects.extend(sent.into_iter().map(Effect::SentLoad));
        let has_events = !events.is_empty();
        for event in events {
            worker.handle(now, hyperscale_worker::Input::Engine(event));
        }
        if moved || has_events { PumpResult::Moved } else { PumpResult::Rests }
    }

    fn forward_outputs(
        worker: &mut Worker,
        engine: &mut Engine,
        now: Time,
        effects: &mut Vec<Effect>,
    ) -> bool {
        use hyperscale_worker::Output as O;
        let outputs: Vec<O> = worker.drain().collect();
        let moved = !outputs.is_empty();
        for output in outputs {
            match output {
                O::Send { to, message } => effects.push(Effect::Send { to, message }),
                O::ConfirmExit { process, asked_by } => {
                    effects.push(Effect::Examine { token: process.token, asked_by });
                }
                O::Engine(command) => {
                    match &command {
                        EngineCommand::Prepare(preparation) => {
                            effects.push(Effect::Prepared { preparation: preparation.clone() });
                        }
                        EngineCommand::Start { attempt, .. }
                        | EngineCommand::Steer { attempt, .. }
                        | EngineCommand::HandOver { attempt, .. }
                        | EngineCommand::Stop { attempt, .. }
                        | EngineCommand::Discard { attempt } => {
                            effects.push(Effect::Commanded { attempt: *attempt });
                        }
                        EngineCommand::Lease { .. }
                        | EngineCommand::LeaseRows { .. }
                        | EngineCommand::Supply { .. }
                        | EngineCommand::TakeBack { .. } => {}
                    }
                    engine.command(now, command);
                }
                O::Event(_) => {}
                O::Drained => effects.push(Effect::Drained),
            }
        }
        moved
    }
}

/// Whether an entry is the barrier that starts a leader's term.
pub(crate) fn is_barrier(entry: &[u8]) -> bool {
    matches!(decode_value(entry), Ok(Entry::LeaderStarted { .. }))
}

#[derive(Debug, PartialEq, Eq)]
enum PumpResult {
    Moved,
    Rests,
    Stopped,
}
