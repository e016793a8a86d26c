//! A simulated node: a role with its ledger or engine, clock, and disk. It acts as the role's
//! driver, and can crash between any two outputs.
//!
//! This file has what all roles share. The modules translate the inputs and outputs of each role.

mod gate;
mod manager;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_gate::{Gate, Reply, Request, RequestId};
use hyperscale_ledger::{Input as LedgerInput, Ledger, LedgerConfig};
use hyperscale_manager::Manager;
use hyperscale_manager::state::Entry;
use hyperscale_model::{AttemptId, Incarnation, NodeId, Role, Time};
use hyperscale_results::JobResult;
use hyperscale_wire::{BetweenPeers, ChunkAssembler, Message, decode_value, ledger_chunks};
use hyperscale_worker::{Preparation, Worker};

use crate::clock::Clock;
use crate::disk::Disk;
use crate::engine::{Activity, Engine, SentLoad};
use crate::event::Event;
use crate::fleet::{Fleet, WorkerProfile};
use crate::invariant::{InvariantError, violation};
use crate::mutation::Mutation;
use crate::sharing::Sharing;

/// The time for which gates wait for a lost datacenter. Runs would take longer with the real 300 s.
pub(crate) const UNREACHABLE_WAIT: Duration = Duration::from_secs(100);

/// Maximum number of consecutive ticks that leave the deadline in the past.
const SPINS_MAX: u32 = 100;
/// Maximum number of rounds in which a node processes its own outputs.
const ROUNDS_MAX: u32 = 10_000;

/// All nodes that a world has ever had, including those that have left.
pub(crate) type Hosts = BTreeMap<NodeId, Host>;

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
    Activity(Activity),
    /// The VUs of an attempt have stopped waiting for the lease.
    Resumed(AttemptId),
    /// The engine received an attempt to prepare.
    Prepared {
        preparation: Box<Preparation>,
    },
    /// The engine received any other command.
    Commanded,
    /// The worker has nothing left to do and leaves.
    Drained,
    /// The node checks whether the process with this token has ended.
    ConfirmExit {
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
    Violation(InvariantError),
}

/// The memory of a running process, which a crash destroys.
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
    /// Passes a chunk of a ledger message to the ledger. Returns any other message, which is for
    /// the role.
    fn receive(
        &mut self,
        now: Time,
        ledger: &mut Ledger,
        from: NodeId,
        message: Message,
    ) -> Option<Message> {
        let Message::BetweenPeers(BetweenPeers::Ledger { number, offset, total, bytes }) = message
        else {
            return Some(message);
        };

        let assemblies = self.assemblies.entry(from).or_default();
        if let Some(message) = assemblies.add_chunk(number, offset, total, bytes) {
            ledger.handle(now, LedgerInput::Peer { from, message });
        }
        None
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
    pub(crate) sharing: Sharing,
    pub(crate) fleet: Fleet,
    /// The execution lease that managers assume; workers use the default.
    pub(crate) manager_lease: Duration,
    pub(crate) gates: usize,
    /// Number of managers in each datacenter.
    pub(crate) managers: Vec<usize>,
    pub(crate) mutation: Option<Mutation>,
}

/// A machine, which keeps its ID and its disk across the restarts of its node.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) id: NodeId,
    pub(crate) role: Role,
    /// Index of the node's datacenter; `None` for a gate.
    pub(crate) dc_index: Option<usize>,
    /// Number of times the node has been started.
    pub(crate) boot: u64,
    /// Number of cores for load; 0 for a gate or manager.
    pub(crate) cores: u32,
    /// What the node can run, if it is a worker.
    pub(crate) profile: WorkerProfile,
    pub(crate) clock: Clock,
    pub(crate) disk: Disk,
    /// `None` while the node is down.
    pub(crate) node: Option<Node>,
    /// The process is suspended, while its clock keeps running.
    pub(crate) is_frozen: bool,
    /// The number of the open connection to each peer.
    pub(crate) connections: BTreeMap<NodeId, u64>,
    /// The next tick, in world time.
    pub(crate) due: Option<Time>,
    /// Number of outputs until the node crashes.
    pub(crate) crash_after: Option<u32>,
    /// Arrival time of each request that has no response yet.
    pub(crate) pending_requests: BTreeMap<RequestId, Time>,
    /// The computations that its gate has handed over.
    tasks: Vec<hyperscale_gate::Task>,
    /// Events that arrived while the node was frozen.
    pub(crate) missed: Vec<Event>,
    /// End of the ledger's confirmed leadership, on the node's clock.
    pub(crate) confirmed_until: Time,
    /// The node does not restart once it is down.
    pub(crate) is_leaving: bool,
    /// The node's state if it crashed while emitting outputs: peers may already have seen its
    /// commits.
    pub(crate) crashed_node: Option<Node>,
    /// The version of the last electorate (the voters and spares) that the ledger reported.
    pub(crate) electorate_version: u64,
    settings: Settings,
    /// Number of consecutive ticks that have left the deadline in the past.
    spins: u32,
}

impl Host {
    /// A host with an empty disk, whose node is down.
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
            profile: settings.fleet.profile_of(id),
            // This clock without drift is a placeholder, which `start` replaces.
            clock: Clock::new(Time::ZERO, 0),
            disk: Disk::default(),
            node: None,
            is_frozen: false,
            connections: BTreeMap::new(),
            due: None,
            crash_after: None,
            pending_requests: BTreeMap::new(),
            tasks: Vec::new(),
            missed: Vec::new(),
            confirmed_until: Time::ZERO,
            is_leaving: false,
            crashed_node: None,
            electorate_version: 0,
            settings,
            spins: 0,
        }
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        Incarnation(self.disk.content().incarnation)
    }

    /// Identifies the node's current or last process.
    pub(crate) const fn token(&self) -> u64 {
        self.id.0 * 1_000_000 + self.boot
    }

    pub(crate) const fn is_up(&self) -> bool {
        self.node.is_some()
    }

    /// Whether the node is running and not frozen.
    pub(crate) const fn is_awake(&self) -> bool {
        self.is_up() && !self.is_frozen
    }

    pub(crate) fn is_about_to_crash(&self) -> bool {
        self.crash_after.is_some() || self.disk.content().writes_left.is_some()
    }

    /// The running node, or the one that crashed during the current input.
    pub(crate) fn current_or_crashed_node(&self) -> Option<&Node> {
        self.node.as_ref().or(self.crashed_node.as_ref())
    }

    pub(crate) fn gate(&self) -> Option<&Gate> {
        let Some(Node::Gate { gate, .. }) = &self.node else { return None };
        Some(gate)
    }

    pub(crate) fn manager(&self) -> Option<&Manager> {
        let Some(Node::Manager { manager, .. }) = self.node.as_ref() else { return None };
        Some(manager)
    }

    pub(crate) fn worker(&self) -> Option<&Worker> {
        let Some(Node::Worker { worker, .. }) = &self.node else { return None };
        Some(worker)
    }

    pub(crate) fn engine(&self) -> Option<&Engine> {
        let Some(Node::Worker { engine, .. }) = &self.node else { return None };
        Some(engine)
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

    /// Starts or restarts the node at world time `world`, which is zero on its new clock. Only a
    /// worker uses the engine.
    ///
    /// `seed` is for the random choices of a gate and of a ledger. The caller must apply the
    /// returned effects, and the node may have stopped again by then.
    pub(crate) fn start(
        &mut self,
        world: Time,
        clock: Clock,
        seed: u64,
        engine: Engine,
    ) -> Vec<Effect> {
        // The world drops frames and requests that were addressed to an earlier boot.
        self.boot += 1;
        self.clock = clock;
        // Managers get this number with a worker's connection, and so recognize its restart.
        self.disk.content_mut().incarnation += 1;
        self.spins = 0;
        self.crash_after = None;
        self.confirmed_until = Time::ZERO;

        let started = match self.role {
            Role::Gate => self.start_gate(seed),
            Role::Manager => self.start_manager(seed),
            Role::Worker => Ok(self.start_worker(engine)),
        };
        let mut effects = Vec::new();
        match started {
            Ok(node) => self.node = Some(node),
            Err(error) => effects.push(Effect::Violation(error)),
        }

        self.pump(Time::ZERO, &mut effects);
        self.plan_tick(world);
        effects
    }

    fn open_ledger(&self, seed: u64) -> Result<Ledger, InvariantError> {
        let mut config = LedgerConfig::new(self.id);
        config.snapshot_after = self.settings.snapshot_after;
        Ledger::open(config, Box::new(self.disk.clone()), seed, Time::ZERO)
            .map_err(|error| violation!(Unnumbered, "the ledger: {error}"))
    }

    /// Stops immediately. The disk keeps what was written.
    pub(crate) fn crash(&mut self) {
        self.node = None;
        self.due = None;
        self.is_frozen = false;
        self.crash_after = None;
        self.missed.clear();
        self.pending_requests.clear();
        self.tasks.clear();
        self.disk.content_mut().crash();
    }

    /// Handles an input, and everything that it causes inside the node.
    pub(crate) fn handle(&mut self, world: Time, stimulus: Stimulus) -> Vec<Effect> {
        let now = self.clock.local(world);
        let mut effects = Vec::new();
        let is_tick = matches!(stimulus, Stimulus::Tick);

        match self.node {
            Some(Node::Gate { .. }) => self.stimulate_gate(world, stimulus),
            Some(Node::Manager { .. }) => self.stimulate_manager(world, stimulus),
            Some(Node::Worker { .. }) => self.stimulate_worker(now, stimulus, &mut effects),
            None => return effects,
        }
        self.pump(now, &mut effects);

        if self.is_up() {
            self.plan_tick(world);
            if is_tick {
                self.check_spinning(world, &mut effects);
            }
        }
        effects
    }

    /// Sets `due` to the earliest deadline of the role and its ledger or engine.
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
    fn check_spinning(&mut self, world: Time, effects: &mut Vec<Effect>) {
        if self.due.is_none_or(|due| due > world) {
            self.spins = 0;
            return;
        }

        self.spins += 1;
        self.due = Some(world + Duration::from_millis(1));
        if self.spins >= SPINS_MAX {
            let role = self.role;
            effects.push(Effect::Violation(violation!(
                Unnumbered,
                "the {role} spins: its deadline stays in the past"
            )));
        }
    }

    pub(crate) fn has(&self, mutation: Mutation) -> bool {
        self.settings.mutation == Some(mutation)
    }

    /// Counts an output, and returns true if the node crashes at it.
    fn crashes_at_output(&mut self) -> bool {
        let Some(left) = &mut self.crash_after else { return false };
        *left = left.saturating_sub(1);
        *left == 0
    }

    /// Passes outputs between the role and its ledger or engine until neither has any left.
    ///
    /// `now` is on the node's clock.
    fn pump(&mut self, now: Time, effects: &mut Vec<Effect>) {
        // Deleted blobs stay visible to the oracle only until the node's next input.
        self.disk.content_mut().dropped.clear();

        for _ in 0..=ROUNDS_MAX {
            // The node is taken out, so that the calls below can borrow both it and the host.
            let Some(mut node) = self.node.take() else { return };
            let outcome = match &mut node {
                Node::Gate { gate, ledger, channel } => {
                    self.pump_gate(now, gate, ledger, channel, effects)
                }
                Node::Manager { manager, ledger, channel } => {
                    self.pump_manager(now, manager, ledger, channel, effects)
                }
                Node::Worker { worker, engine } => self.pump_worker(now, worker, engine, effects),
            };
            self.node = Some(node);

            match outcome {
                PumpResult::Progressed => {}
                PumpResult::Idle => return,
                PumpResult::Stopped => {
                    // The oracle still needs the node's state to check its last effects.
                    self.crashed_node = self.node.take();
                    self.crash();
                    return;
                }
            }
        }

        effects.push(Effect::Violation(violation!(
            Unnumbered,
            "the {} never becomes idle",
            self.role
        )));
    }
}

/// Whether an entry is the barrier that starts a leader's term.
pub(crate) fn is_barrier(entry: &[u8]) -> bool {
    matches!(decode_value(entry), Ok(Entry::LeaderStarted { .. }))
}

/// The result of one round of [`Host::pump`].
enum PumpResult {
    /// There were outputs, which may have caused further ones.
    Progressed,
    Idle,
    /// The node has crashed or exited.
    Stopped,
}
