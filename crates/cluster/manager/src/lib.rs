//! The rules of a manager: it runs the part of a job in one datacenter.
//!
//! The ledger contains the state that must survive failures ([`state`]). The leader compares it
//! with the workers and the time, and proposes the next steps (`leader.rs`). State that only the
//! leader needs belongs to its leadership and is dropped with it.
//!
//! ```text
//! inputs ─► State (committed) ─────────┐
//!           workers, gates (observed) ─┼─► review: what is missing? ─► proposals, messages
//!           Leading (this leadership) ─┘
//! ```

#![warn(clippy::wildcard_enum_match_arm)]

mod audit;
mod core_pool;
mod forecast;
mod gap;
mod leader;
mod peers;
mod placement;
mod relay;
mod roster;
mod rows;
mod shedding;
mod sizing;
pub mod state;
mod status;
mod steering;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyperscale_migrate::WorkerRelease;
use hyperscale_model::{
    AttemptId, BlobHash, Class, DatacenterId, Decision, Electorate, ElectorateChange, EndStatus,
    Fence, Incarnation, JobClock, JobId, NodeId, OwnHealth, PartId, ProposalId, Time, Unreadable,
    Version, WallTime, WorkflowIndex,
};
use hyperscale_plan::{Plan, Secrets};
use hyperscale_replication::Peers;
use hyperscale_replication::blobs::{Blobs, TransferError};
use hyperscale_resilience::{Crossing, ManagersAlert};
use hyperscale_wire::{
    BetweenPeers, BlobTransfer, GateToManager, LoadCause, ManagerToGate, Message, PartOffer,
    Process, RefuseAttempt, RefusePart, Revision, StopMode, StopReason, Subject, WorkerToManager,
    decode_value, encode_value,
};

use crate::leader::Leading;
use crate::roster::{AttemptsByWorker, WorkerView};
pub use crate::sizing::Sizing;
use crate::state::{Applied, Entry, State, epoch_after};

/// Settings of a manager.
#[derive(Debug, Clone)]
pub struct ManagerConfig {
    /// This node.
    pub node: NodeId,
    /// Display name of this node; empty if it has none.
    pub name: String,
    /// Datacenter of this node.
    pub datacenter: DatacenterId,
    /// Number of managers that create the datacenter's ledger, including this one; 0 if this one
    /// only joins.
    pub managers: usize,
    /// Wall-clock time at the node's `Time::ZERO`, for times that must survive a restart.
    pub wall_at_zero: WallTime,
    /// Time for which a worker sends load without hearing from its leader. Must exceed the slowest
    /// failover, or load stops unnecessarily.
    pub execution_lease: Duration,
    /// Time for which a leader keeps its authority after its last contact with a majority.
    pub leader_lease: Duration,
    /// Safety margin after which a lease is certain to have expired.
    pub lease_margin: Duration,
    /// Time without a report after which a worker gets no new load.
    pub stale_after: Duration,
    /// Time until an unacknowledged message is sent again.
    pub resend: Duration,
    /// Time without a link after which a worker is forgotten. A worker without a disk has a new ID
    /// after each start.
    pub forget_after: Duration,
    /// Interval of the reports to gates about parts and the datacenter.
    pub report: Duration,
    /// Lead time of a start command, so that all attempts start together.
    pub start_margin: Duration,
    /// Time for which an attempt may be missing from its worker's reports before it is lost.
    pub absent_after: Duration,
    /// Time without progress after which an attempt is revoked.
    pub job_silence: Duration,
    /// Core allocation for jobs that do not request a number of cores.
    pub sizing: Sizing,
    /// Maximum time from a stop to the end of all load of a job. Workers enforce it themselves; the
    /// leader kills load that runs longer, and stops renewing the lease of a worker that ignores
    /// that.
    pub stop_limit: Duration,
    /// Lease a fixed number of iterations piece by piece, so that few are missing after a worker is
    /// lost. Otherwise they are leased at once, which costs nothing while they run.
    pub leases_in_pieces: bool,
    /// Number of lost attempts after which a shard counts as poison and fails its workflow.
    pub poison_after: usize,
    /// Maximum number of refusals per shard and per part.
    pub retries: (usize, usize),
}

impl ManagerConfig {
    /// Creates the default settings.
    #[must_use]
    pub fn new(node: NodeId, datacenter: DatacenterId, wall_at_zero: WallTime) -> Self {
        Self {
            node,
            name: String::new(),
            datacenter,
            managers: 1,
            wall_at_zero,
            execution_lease: Duration::from_secs(10),
            leader_lease: Duration::from_secs(2),
            lease_margin: Duration::from_millis(510),
            stale_after: Duration::from_secs(5),
            resend: Duration::from_secs(1),
            forget_after: Duration::from_secs(900),
            report: Duration::from_secs(1),
            start_margin: Duration::from_millis(200),
            absent_after: Duration::from_secs(5),
            job_silence: Duration::from_secs(10),
            sizing: Sizing::Need,
            stop_limit: Duration::from_secs(30),
            leases_in_pieces: true,
            poison_after: 3,
            retries: (3, 10),
        }
    }
}

/// Input of a manager.
#[derive(Debug)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Input {
    /// Gossip reports that a node has died or left. This can be wrong.
    MemberGone { node: NodeId },
    /// Gossip reports a worker's health, as of the given version of the worker's report.
    MemberHealth { node: NodeId, said: (Incarnation, Version), health: OwnHealth },
    /// A link to a gate is up.
    GateConnected { gate: NodeId },
    /// A link to a worker is up.
    WorkerConnected { worker: NodeId, incarnation: Incarnation },
    /// A link to another manager of the datacenter is up.
    ManagerConnected { manager: NodeId },
    /// The datacenter's ledger exists.
    Founded,
    /// The node has started with a log that ends at this index.
    Resumed { last_index: u64 },
    /// The link to a node is down.
    Disconnected { node: NodeId },
    /// A message from another node arrived.
    Message { from: NodeId, message: Message },
    /// An entry of the datacenter's ledger was committed.
    Committed {
        index: u64,
        entry: Vec<u8>,
        /// Set if this node proposed the entry.
        proposal: Option<ProposalId>,
    },
    /// A proposal of this node will not be committed.
    Refused { proposal: ProposalId },
    /// The leader of the ledger changed.
    Leadership {
        /// This node is the leader.
        leads: bool,
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// A majority has confirmed this node's leadership until this time.
    Confirmed { until: Time },
    /// The health of this manager changed.
    Health(OwnHealth),
    /// The voters or spares of the ledger changed.
    Electorate(Electorate),
    /// The ledger needs a snapshot of the state.
    TakeSnapshot {
        /// Index of the last applied entry.
        index: u64,
    },
    /// A snapshot replaces the state and all earlier entries.
    Restored { snapshot: Vec<u8> },
    /// A blob that was stored before the node started.
    Blob { bytes: Bytes },
    /// A blob was stored. The bytes are now mapped from the disk and use no memory of the process.
    BlobStored { hash: BlobHash, bytes: Bytes },
    /// The gate of this process holds a blob that was requested from a node, so no transfer is
    /// needed.
    BlobShared { from: NodeId, hash: BlobHash, bytes: Bytes },
    /// The deadline that the role requested has passed.
    Tick,
}

/// Output of a manager, carried out by its driver in order.
#[derive(Debug, PartialEq)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Output {
    /// Create the datacenter's ledger.
    Found { voters: Vec<NodeId> },
    /// Change the voters or spares of the datacenter's ledger.
    ChangeElectorate(ElectorateChange),
    /// Stop permanently, because this manager was removed from the cluster.
    Removed,
    /// Stop, because this manager was started from an old copy of its data directory.
    Outdated,
    /// Stop, because a committed entry or a snapshot cannot be read. The manager ignores all
    /// further input.
    Halt(Unreadable),
    /// Drain this manager, as requested through a gate.
    Leave,
    /// Send a message to a gate, a worker, or another manager.
    Send { to: NodeId, message: Message },
    /// Send `Witness::ProcessEnded` to `asked_by` if this process has certainly ended. If that is
    /// this manager, also ask Kubernetes, and pass the message as input.
    Examine { process: Process, asked_by: NodeId },
    /// Propose an entry to the datacenter's ledger.
    Propose { proposal: ProposalId, entry: Vec<u8> },
    /// Store a blob before carrying out the next output.
    StoreBlob { hash: BlobHash, bytes: Bytes },
    /// Delete unused blobs.
    DropBlobs {
        /// All blobs that are still in use.
        needed: BTreeSet<BlobHash>,
    },
    /// The requested snapshot.
    Snapshot {
        /// Index of the last applied entry.
        index: u64,
        snapshot: Vec<u8>,
    },
    /// Add an entry to the audit trail.
    Decided(Decision),
    /// Log an event and count it.
    Event(Event),
}

/// Event that is logged and counted.
#[derive(Debug, Clone, PartialEq)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Event {
    /// This manager became the leader of its datacenter.
    LeadershipGained { fence: Fence },
    /// This manager lost the leadership.
    LeadershipLost,
    /// The voters or spares of the datacenter's ledger changed.
    Electorate(Electorate),
    /// The health of the datacenter's managers crossed an alert level.
    ManagersAlert(Crossing<ManagersAlert>),
    /// A part was accepted.
    PartAccepted { part: PartId },
    /// A part was refused.
    PartRefused { part: PartId, why: RefusePart },
    /// A workflow was assigned to workers.
    WorkflowPlaced {
        part: PartId,
        workflow: WorkflowIndex,
        /// Number of workers.
        shards: usize,
    },
    /// A workflow ended.
    WorkflowEnded { part: PartId, workflow: WorkflowIndex, status: EndStatus },
    /// An attempt was lost.
    AttemptLost {
        attempt: AttemptId,
        worker: NodeId,
        cause: LoadCause,
        /// Start of the load, if any was sent.
        started: Option<WallTime>,
        /// End of the counted metrics, where the gap begins.
        counted_until: Option<WallTime>,
    },
    /// A worker refused an attempt.
    AttemptRefused { attempt: AttemptId, worker: NodeId, why: RefuseAttempt },
    /// A shard continues on another worker.
    AttemptOpened { attempt: AttemptId, worker: NodeId },
    /// A responsive worker makes no progress with an attempt, so the leader revokes the attempt.
    AttemptSuspected { attempt: AttemptId, worker: NodeId },
    /// The cores of an attempt are near their limit, so its load moves to `cores` cores.
    LoadSpreads { attempt: AttemptId, cores: u32 },
    /// A paused attempt ends, because another job needs its cores.
    CoresReleased { attempt: AttemptId },
    /// Slow work that shows progress got more time.
    DeadlineExtended { part: PartId, by: Duration },
    /// Work of a class was refused or thinned out, because this manager is overloaded.
    Shed { class: Class },
    /// A part ended.
    PartEnded {
        part: PartId,
        status: EndStatus,
        /// Start of the part, if it had started.
        started: Option<WallTime>,
    },
    /// No gate has acknowledged the end of a part yet. The manager keeps sending it.
    EndUnacknowledged {
        part: PartId,
        /// Number of messages sent so far.
        times: u32,
    },
    /// A worker joined, or returned after a restart.
    WorkerJoined { worker: NodeId, incarnation: Incarnation },
    /// A node has proved that a worker's process has ended.
    WorkerEnded { worker: NodeId, witness: NodeId },
    /// Other nodes follow a silent leader of another ledger, whose place this ledger takes.
    LedgerSucceeds { leader: NodeId, fence: Fence },
    /// A message with a stale fencing token was rejected.
    StaleFence {
        from: NodeId,
        fence: Fence,
        /// Highest fencing token known to this manager.
        held: Fence,
    },
    /// A worker still runs an attempt long after its stop, so its lease is no longer renewed.
    StopIgnored { worker: NodeId, attempt: AttemptId },
    /// Metrics arrived after their attempt was closed.
    LateDelta { attempt: AttemptId, requests: u64 },
    /// A committed entry or a received message is invalid.
    Malformed { what: &'static str, error: String },
}

/// An offer that cannot be accepted yet.
#[derive(Debug, Clone)]
struct PendingOffer {
    from: NodeId,
    offer: PartOffer,
    /// The start of the job's timer by this node's clock, if the part continues another one.
    started: Option<WallTime>,
    /// Last time that the other managers were asked to store its plan and data.
    asked_at: Option<Time>,
}

#[derive(Debug)]
enum Leadership {
    Follower {
        leader: Option<NodeId>,
    },
    /// Elected, but the entry that grants the fencing token is not committed yet. If the ledger
    /// refused it, it is proposed again once a majority has confirmed the election.
    Barrier {
        proposal: Option<ProposalId>,
        confirmed_until: Time,
    },
    Leading(Box<Leading>),
}

/// State machine of a manager.
#[derive(Debug)]
pub struct Manager {
    config: ManagerConfig,
    state: State,
    leadership: Leadership,
    /// Connected gates, each with the time of its last message.
    gates: BTreeMap<NodeId, Time>,
    /// The gate that forwarded the last message of each job's owner, and the time of that message.
    routes: BTreeMap<JobId, (NodeId, Time)>,
    workers: BTreeMap<NodeId, WorkerView>,
    by_worker: AttemptsByWorker,
    peers: Peers,
    next_heartbeat: Time,
    blobs: Blobs,
    plans: BTreeMap<BlobHash, Arc<Plan>>,
    /// The release of workers that each plan needs.
    releases: BTreeMap<BlobHash, WorkerRelease>,
    /// Secrets never enter the ledger: a new leader gets them from the gate's repeated offer.
    secrets: BTreeMap<PartId, Secrets>,
    /// Offers whose plan or data has not reached this manager or a majority yet.
    offers: BTreeMap<PartId, PendingOffer>,
    last_proposal: ProposalId,
    version: Version,
    is_halted: bool,
    outputs: Vec<Output>,
}

impl Manager {
    /// Creates a manager with empty state, which the ledger then restores.
    #[must_use]
    pub fn new(config: ManagerConfig) -> Self {
        let mut peers = Peers::new(config.node, config.managers);
        peers.set_name(&config.name);
        Self {
            config,
            peers,
            state: State::default(),
            leadership: Leadership::Follower { leader: None },
            gates: BTreeMap::new(),
            routes: BTreeMap::new(),
            workers: BTreeMap::new(),
            by_worker: AttemptsByWorker::default(),
            next_heartbeat: Time::ZERO,
            blobs: Blobs::new(),
            plans: BTreeMap::new(),
            releases: BTreeMap::new(),
            secrets: BTreeMap::new(),
            offers: BTreeMap::new(),
            last_proposal: ProposalId::NONE,
            version: Version::NONE,
            is_halted: false,
            outputs: Vec::new(),
        }
    }

    /// Handles an input. [`Self::drain`] returns the resulting outputs.
    pub fn handle(&mut self, now: Time, input: Input) {
        if self.is_halted {
            return;
        }
        if let Leadership::Leading(leading) = &mut self.leadership
            && !matches!(input, Input::Refused { .. })
        {
            leading.is_refused = false;
        }
        let is_routine = self.is_routine(now, &input);
        match input {
            Input::GateConnected { gate } => self.on_gate_connected(now, gate),
            Input::MemberGone { node } => self.on_member_gone(now, node),
            Input::MemberHealth { node, said, health } => self.on_health(node, said, health),
            Input::WorkerConnected { worker, incarnation } => {
                self.on_worker_connected(now, worker, incarnation);
            }
            Input::ManagerConnected { manager } => self.on_manager_connected(manager),
            Input::Founded => self.peers.note_founded(),
            Input::Resumed { last_index } => self.peers.resume_at(last_index),
            Input::Disconnected { node } => {
                self.peers.disconnect(node);
                self.gates.remove(&node);
                if let Some(view) = self.workers.get_mut(&node) {
                    (view.is_connected, view.unlinked_at) = (false, now);
                }
            }
            Input::Message { from, message } => self.on_message(now, from, message),
            Input::Committed { index, entry, proposal } => {
                self.on_committed(now, index, &entry, proposal);
            }
            Input::Refused { proposal } => self.on_refused(proposal),
            Input::Leadership { leads, leader } => self.on_leadership(leads, leader),
            Input::Confirmed { until } => match &mut self.leadership {
                Leadership::Barrier { proposal: None, .. } => self.start_barrier(until, 0),
                Leadership::Barrier { confirmed_until, .. } => *confirmed_until = until,
                Leadership::Leading(leading) => {
                    if now > leading.confirmed_until + self.config.execution_lease {
                        leading.offered.clear();
                    }
                    leading.confirmed_until = until;
                }
                Leadership::Follower { .. } => {}
            },
            Input::Health(health) => self.peers.set_health(health),
            Input::Electorate(electorate) => {
                if electorate.voters != self.peers.electorate().voters {
                    self.emit(Event::Electorate(electorate.clone()));
                }
                self.peers.set_electorate(electorate);
            }
            Input::TakeSnapshot { index } => self.on_take_snapshot(index),
            Input::Restored { snapshot } => self.on_restored(now, &snapshot),
            Input::Blob { bytes } => {
                // Keep it for now: the log replay may delete unused blobs before it reaches the
                // entry that needs this one.
                let hash = self.blobs.insert(bytes);
                self.peers.keep(now, hash);
            }
            Input::BlobStored { hash, bytes } => self.blobs.replace(hash, bytes),
            Input::BlobShared { from, hash, bytes } => {
                if let Some(bytes) = self.blobs.on_whole(hash, bytes) {
                    self.on_blob(now, from, hash, bytes);
                }
            }
            Input::Tick => {}
        }
        if self.is_halted {
            return;
        }
        if self.peers.has_expired(now) {
            self.drop_blobs(now);
        }
        self.blobs.tick(now);
        self.create_ledger_if_founder();
        if !is_routine {
            self.review(now);
        }
        self.heartbeat(now);
        self.review_electorate(now);
        let requests = self.blobs.drain();
        self.outputs.extend(requests.map(|(to, message)| Output::Send { to, message }));
    }

    /// Time of the next [`Input::Tick`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        let electorate = self.peers.next_review().filter(|_| self.leading().is_some());
        [self.next_leader_deadline(), self.next_heartbeat(), electorate, self.blobs.next_deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Removes the pending outputs, which the driver must carry out in order.
    pub fn drain(&mut self) -> impl Iterator<Item = Output> {
        self.outputs.drain(..)
    }

    /// The state as of the last committed entry.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// All known workers, including those that are gone and not yet forgotten.
    pub fn known_workers(&self) -> impl Iterator<Item = NodeId> {
        self.workers.keys().copied()
    }

    /// The fencing token of this manager, if it considers itself the leader.
    #[must_use]
    pub fn leading(&self) -> Option<Fence> {
        match &self.leadership {
            Leadership::Leading(leading) => Some(leading.fence),
            Leadership::Follower { .. } | Leadership::Barrier { .. } => None,
        }
    }

    /// Whether this manager was elected, and has not committed its fence yet.
    #[must_use]
    pub const fn is_taking_over(&self) -> bool {
        matches!(self.leadership, Leadership::Barrier { .. })
    }

    /// The fencing token of this manager, if a majority has confirmed its leadership until `now`.
    #[must_use]
    pub fn leading_at(&self, now: Time) -> Option<Fence> {
        match &self.leadership {
            Leadership::Leading(leading) => {
                (now < leading.confirmed_until).then_some(leading.fence)
            }
            Leadership::Follower { .. } | Leadership::Barrier { .. } => None,
        }
    }

    /// The leader, if it is known and is another manager.
    const fn other_leader(&self) -> Option<NodeId> {
        match &self.leadership {
            Leadership::Follower { leader } => *leader,
            Leadership::Barrier { .. } | Leadership::Leading(_) => None,
        }
    }

    fn send(&mut self, to: NodeId, message: impl Into<Message>) {
        let message = message.into();
        self.outputs.push(Output::Send { to, message });
    }

    fn emit(&mut self, event: Event) {
        self.outputs.push(Output::Event(event));
    }

    fn wall_time(&self, now: Time) -> WallTime {
        WallTime(self.config.wall_at_zero.0 + now.as_nanos() / 1_000_000)
    }

    /// The job time of a part; `None` until its start is committed.
    fn elapsed(&self, now: Time, id: PartId) -> Option<Duration> {
        let started = self.state.parts.get(&id)?.started?;
        if let Some(known) = self.job_time(now, id) {
            return Some(known);
        }
        // Fall back to the wall clock, which may differ from that of the leader that started it.
        Some(match started.0.checked_sub(self.config.wall_at_zero.0) {
            Some(millis) => now.since(Time::from_millis(millis)),
            None => {
                let before = self.config.wall_at_zero.0 - started.0;
                now.since(Time::ZERO) + Duration::from_millis(before)
            }
        })
    }

    /// The job time by which a stop requested now must have ended all load.
    fn stop_ends_by(&self, now: Time, part: PartId) -> Duration {
        self.elapsed(now, part).unwrap_or_default() + self.config.stop_limit
    }

    fn stop_part(&mut self, now: Time, part: PartId, reason: StopReason, mode: StopMode) {
        let ends_by = self.stop_ends_by(now, part);
        self.propose(Entry::StopAsked { part, reason, mode, ends_by });
    }

    /// The job time of a part, if this leader started the part or has a worker's report of it.
    fn job_time(&self, now: Time, id: PartId) -> Option<Duration> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        Some(leading.job_clocks.get(&id)?.read(now))
    }

    /// Time until the job clock of a part starts. Its workflows are prepared meanwhile.
    fn until_start(&self, now: Time, id: PartId) -> Duration {
        let Leadership::Leading(leading) = &self.leadership else { return Duration::ZERO };
        leading.job_clocks.get(&id).map_or(Duration::ZERO, |clock| clock.until_start(now))
    }

    /// Parses and caches a plan; `None` if the blob is missing or invalid.
    fn plan(&mut self, hash: BlobHash) -> Option<Arc<Plan>> {
        if let Some(plan) = self.plans.get(&hash) {
            return Some(Arc::clone(plan));
        }
        let plan = Arc::new(Plan::from_bytes(self.blobs.get(hash)?).ok()?);
        self.releases.insert(hash, WorkerRelease::for_plan(&plan));
        self.plans.insert(hash, Arc::clone(&plan));
        Some(plan)
    }

    /// Records in a worker's circuit breaker whether it accepted an offer.
    fn record_offer_response(&mut self, now: Time, worker: NodeId, has_accepted: bool) {
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.breakers.observe(now, &worker, has_accepted);
        }
    }

    fn on_gate_connected(&mut self, now: Time, gate: NodeId) {
        self.gates.insert(gate, now);
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.on_gate_connected();
        }
    }

    fn on_message(&mut self, now: Time, from: NodeId, message: Message) {
        if let Some(heard) = self.gates.get_mut(&from) {
            *heard = now;
            if let Some(job) = message.job() {
                self.routes.insert(job, (from, now));
            }
        }
        match message {
            Message::GateToManager(message) => self.on_gate_message(now, from, message),
            Message::WorkerToManager(message) => self.on_worker_message(now, from, message),
            Message::BetweenPeers(message) => self.on_peer_message(now, from, message),
            Message::BlobTransfer(message) => self.on_blob_message(now, from, message),
            Message::Witness(message) => self.on_exit_message(from, message),
            Message::Delta(delta) => self.on_delta(now, delta),
            Message::DeltaAck { attempt, through, iterations, until, pressure } => {
                let worker = self.on_delta_ack(attempt, through, iterations, until);
                if let Some(worker) = worker {
                    let ack = Message::DeltaAck { attempt, through, iterations, until, pressure };
                    self.send(worker, ack);
                }
            }
            Message::Drain { node } => {
                if node == self.config.node {
                    self.outputs.push(Output::Leave);
                } else {
                    self.forward_drain(from, node);
                }
            }
            // A worker knows a newer leader. The ledger will report that too.
            Message::StaleFence { .. } => {}
            // Not for this role; the link has already rejected them.
            Message::ManagerToGate(_)
            | Message::ManagerToWorker(_)
            | Message::GateToGate(_)
            | Message::Managers { .. }
            | Message::Letter(_) => {}
        }
    }

    fn on_gate_message(&mut self, now: Time, from: NodeId, message: GateToManager) {
        match message {
            GateToManager::OfferPart(offer) => self.on_offer(now, from, *offer),
            GateToManager::StartPart { part, fence, start_in } => {
                if self.accepts_command(from, part, fence) {
                    let at = self.wall_time(now + start_in);
                    self.propose(Entry::PartStarted { part, at });
                }
            }
            GateToManager::StopPart { part, fence, reason, mode } => {
                if self.accepts_command(from, part, fence) {
                    self.stop_part(now, part, reason, mode);
                }
            }
            GateToManager::StopWorkflow { part, fence, workflow, by } => {
                if self.accepts_command(from, part, fence) {
                    let ends_by = self.stop_ends_by(now, part);
                    self.propose(Entry::WorkflowStopAsked { part, workflow, by, ends_by });
                }
            }
            GateToManager::SettleWorkflow { part, fence, workflow, status, published } => {
                if self.accepts_command(from, part, fence) {
                    self.settle_workflow(now, part, workflow, status, published);
                }
            }
            GateToManager::OrphanPart { part } => self.on_orphan(now, part),
            GateToManager::SteerPart { part, fence, steering } => {
                if self.accepts_command(from, part, fence) {
                    self.on_steer_part(now, part, steering);
                }
            }
            GateToManager::SupplyPart { part, fence, orders } => {
                if self.accepts_command(from, part, fence) {
                    self.on_supply_part(now, part, orders);
                }
            }
            GateToManager::AlignPart { part, fence, start, start_in, extended_by } => {
                if self.accepts_command(from, part, fence) {
                    self.on_align_part(part, (start, start_in), extended_by);
                }
            }
            GateToManager::PartEndedAck { part } => self.propose(Entry::PartForgotten { part }),
            GateToManager::Probe { number, removed, wanted, silent_leader } => {
                self.replace_lost_ledger(now, silent_leader);
                self.on_voter_settings(now, removed, wanted);
                let status = self.datacenter_status(now);
                self.send(from, ManagerToGate::ProbeAck { number, status });
            }
        }
    }

    fn on_worker_message(&mut self, now: Time, from: NodeId, message: WorkerToManager) {
        match message {
            WorkerToManager::RenewLease { sent_at, report } => {
                self.on_renewal(now, from, sent_at, report)
            }
            WorkerToManager::AttemptAccepted { attempt, .. } => {
                if let Some(live) = self.live_attempt(from, attempt) {
                    live.is_accepted = true;
                    self.record_offer_response(now, from, true);
                }
            }
            WorkerToManager::AttemptRefused { attempt, why, .. } => {
                // An invalid or oversized job must not keep other jobs from the worker.
                let is_worker_fault =
                    !matches!(why, RefuseAttempt::BadPlan { .. } | RefuseAttempt::TooLarge { .. });
                if let Some(live) = self.live_attempt(from, attempt)
                    && live.refusal.is_none()
                {
                    live.refusal = Some(why);
                    if is_worker_fault {
                        self.record_offer_response(now, from, false);
                    }
                }
            }
            WorkerToManager::AttemptEnded { attempt, end } => {
                self.on_attempt_ended(from, attempt, end)
            }
        }
    }

    fn on_peer_message(&mut self, now: Time, from: NodeId, message: BetweenPeers) {
        match message {
            BetweenPeers::PeerStatus(status) => self.on_peer_status(from, status),
            BetweenPeers::KeepBlob { hash } => self.on_keep_blob(now, from, hash),
            BetweenPeers::BlobKept { hash } => self.on_blob_kept(now, from, hash),
            // The driver handles these itself.
            BetweenPeers::Ledger { .. } | BetweenPeers::Links { .. } => {}
        }
    }

    fn on_blob_message(&mut self, now: Time, from: NodeId, message: BlobTransfer) {
        match message {
            BlobTransfer::BlobRequest { hash, offset } => {
                let answer = self.blobs.serve(hash, offset);
                self.send(from, answer);
            }
            BlobTransfer::BlobChunk { hash, offset, total, bytes } => {
                match self.blobs.on_chunk(now, hash, offset, total, &bytes) {
                    Ok(Some(bytes)) => self.on_blob(now, from, hash, bytes),
                    Ok(None) => {}
                    Err(error) => self.on_transfer_failed(from, hash, error),
                }
            }
            BlobTransfer::BlobMissing { hash } => {
                self.emit(Event::Malformed {
                    what: "blob",
                    error: format!("the data file {hash} is missing"),
                });
                self.on_blob_missing(now, from, hash);
            }
        }
    }

    fn on_blob(&mut self, now: Time, from: NodeId, hash: BlobHash, bytes: Bytes) {
        self.outputs.push(Output::StoreBlob { hash, bytes });
        self.on_blob_stored(now, from, hash);
        self.accept_fetched_offers(now);
    }

    /// Refuses the parts that wait for the blob, so that their jobs fail with the reason.
    fn on_transfer_failed(&mut self, from: NodeId, hash: BlobHash, error: TransferError) {
        self.emit(Event::Malformed { what: "blob", error: error.to_string() });
        let offers = self.offers.values().filter(|offered| offered.from == from);
        let offers: Vec<_> =
            offers.map(|it| (it.offer.part, it.offer.fence, it.offer.plan)).collect();
        for (part, fence, plan) in offers {
            if plan == hash || self.plan(plan).is_some_and(|plan| plan.blobs().contains(&hash)) {
                let message = error.to_string();
                self.refuse_part(from, part, fence, RefusePart::BadPlan { message });
            }
        }
    }

    /// Whether this manager should execute a gate's command. Rejects a stale fencing token.
    fn accepts_command(&mut self, from: NodeId, part: PartId, fence: Fence) -> bool {
        if self.leading().is_none() {
            return false; // The gate will resend it to the leader.
        }
        let Some(held) = self.state.parts.get(&part).map(|part| part.fence) else { return false };
        if fence < held {
            self.emit(Event::StaleFence { from, fence, held });
            self.send(from, Message::StaleFence { subject: Subject::Job(part.job), held });
            return false;
        }
        true
    }

    fn on_offer(&mut self, now: Time, from: NodeId, offer: PartOffer) {
        let (part, fence) = (offer.part, offer.fence);
        if self.leading_at(now).is_none() {
            let leader = self.other_leader();
            let why = match leader {
                Some(_) => RefusePart::NotLeader { leader },
                None => RefusePart::NotReady { retry_after: self.config.resend },
            };
            self.send(from, ManagerToGate::PartRefused { part, fence, why });
            return;
        }
        if self.state.is_forgotten(part) {
            return; // A late duplicate: the gate has recorded the end.
        }
        let held = self.state.parts.get(&part).map(|known| known.fence);
        if let Some(held) = held.filter(|held| fence < *held) {
            self.emit(Event::StaleFence { from, fence, held });
            return self.send(from, Message::StaleFence { subject: Subject::Job(part.job), held });
        }
        if held.is_none() && offer.is_known {
            return self.refuse_part(from, part, fence, RefusePart::Unknown);
        }
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.offered.insert(part);
        }
        if let Some(known) = self.state.parts.get(&part) {
            let held = known.fence;
            self.secrets.insert(part, offer.secrets.clone());
            if fence == held && known.gate == offer.owner {
                self.send(from, ManagerToGate::PartAccepted { part, fence });
                return;
            }
        }
        let is_new = !self.state.parts.contains_key(&part) && !self.offers.contains_key(&part);
        if is_new && self.sheds(Class::Dispatch) {
            let why = RefusePart::NotReady { retry_after: shedding::OFFER_AGAIN_AFTER };
            return self.send(from, ManagerToGate::PartRefused { part, fence, why });
        }
        let asked_at = self.offers.get(&part).and_then(|known| known.asked_at);
        let started = offer.resumes.as_ref().map(|it| {
            let elapsed = u64::try_from(it.job_time.as_millis()).unwrap_or(u64::MAX);
            WallTime(self.wall_time(now).0.saturating_sub(elapsed))
        });
        self.offers.insert(part, PendingOffer { from, offer, started, asked_at });
        self.accept_fetched_offers(now);
    }

    /// Accepts the offers whose plan and data have arrived, and fetches what the others lack.
    fn accept_fetched_offers(&mut self, now: Time) {
        let offers: Vec<(PartId, PendingOffer)> =
            self.offers.iter().map(|(&part, offered)| (part, offered.clone())).collect();
        for (part, PendingOffer { from, offer, started, .. }) in offers {
            if self.blobs.get(offer.plan).is_none() {
                self.blobs.fetch(now, offer.plan, from);
                continue;
            }
            let Some(plan) = self.plan(offer.plan) else {
                let message = "cannot read the plan".to_owned();
                self.refuse_part(from, part, offer.fence, RefusePart::BadPlan { message });
                continue;
            };
            let has_valid_slices = offer.slice.is_valid() && offer.rows.is_valid();
            if !has_valid_slices || offer.window < Duration::from_millis(10) {
                let message = "invalid slice or window".to_owned();
                self.refuse_part(from, part, offer.fence, RefusePart::BadPlan { message });
                continue;
            }
            let missing: Vec<BlobHash> =
                plan.blobs().into_iter().filter(|&hash| self.blobs.get(hash).is_none()).collect();
            if !missing.is_empty() {
                missing.into_iter().for_each(|hash| self.blobs.fetch(now, hash, from));
                continue;
            }
            let mut named = plan.blobs();
            named.insert(offer.plan);
            if !self.is_stored_by_majority(now, part, &named) {
                continue;
            }
            self.offers.remove(&part);
            self.secrets.insert(part, offer.secrets);
            self.propose(Entry::PartAccepted {
                part,
                fence: offer.fence,
                gate: offer.owner,
                plan: offer.plan,
                workflows: u16::try_from(plan.workflows.len()).unwrap_or(u16::MAX),
                slice: offer.slice,
                rows: offer.rows,
                is_shared: offer.is_shared,
                window: offer.window,
                tenant: offer.tenant,
                terms: offer.terms,
                resumes: started.zip(offer.resumes.map(|it| it.workflows)),
            });
        }
    }

    fn refuse_part(&mut self, to: NodeId, part: PartId, fence: Fence, why: RefusePart) {
        self.offers.remove(&part);
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.offered.remove(&part);
        }
        self.emit(Event::PartRefused { part, why: why.clone() });
        self.send(to, ManagerToGate::PartRefused { part, fence, why });
    }

    fn next_proposal(&mut self) -> ProposalId {
        self.last_proposal = self.last_proposal.next();
        self.last_proposal
    }

    /// Proposes an entry if this manager leads and no proposal with the same subject is pending.
    fn propose(&mut self, entry: Entry) {
        let proposal = self.next_proposal();
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if leading.is_refused || !leading.register(proposal, &entry) {
            return;
        }
        self.output_proposal(proposal, &entry);
    }

    fn output_proposal(&mut self, proposal: ProposalId, entry: &Entry) {
        match encode_value(entry) {
            Ok(entry) => self.outputs.push(Output::Propose { proposal, entry }),
            Err(error) => {
                self.emit(Event::Malformed { what: "proposal", error: error.to_string() });
            }
        }
    }

    fn on_committed(&mut self, now: Time, index: u64, bytes: &[u8], proposal: Option<ProposalId>) {
        let entry: Entry = match decode_value(bytes) {
            Ok(entry) => entry,
            Err(error) => return self.halt(Some(index), &error),
        };
        let applied = self.state.apply(&entry);
        self.peers.note_applied(index);
        let noted = audit::decision(index, &entry).filter(|_| applied == Applied::Changed);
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

    fn on_refused(&mut self, proposal: ProposalId) {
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

    fn start_barrier(&mut self, confirmed_until: Time, epoch: u64) {
        let proposal = self.next_proposal();
        self.leadership = Leadership::Barrier { proposal: Some(proposal), confirmed_until };
        let (node, lease) = (self.config.node, self.config.execution_lease);
        self.output_proposal(proposal, &Entry::LeaderStarted { node, epoch, lease });
    }

    fn on_leadership(&mut self, leads: bool, leader: Option<NodeId>) {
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

    fn on_take_snapshot(&mut self, index: u64) {
        match encode_value(&self.state) {
            Ok(snapshot) => self.outputs.push(Output::Snapshot { index, snapshot }),
            Err(error) => {
                self.emit(Event::Malformed { what: "snapshot", error: error.to_string() });
            }
        }
    }

    fn on_restored(&mut self, now: Time, snapshot: &[u8]) {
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

#[cfg(test)]
mod tests;
