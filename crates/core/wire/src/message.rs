//! All messages between nodes, with their priorities and their permitted senders and receivers.
//!
//! Commands carry a `fence`, which is the fencing token that proves the sender's authority. A
//! receiver that knows a higher token refuses the command.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use hyperscale_metrics::{Batch, Delta};
use hyperscale_model::{
    AddressBook, AttemptId, BlobHash, DeltaSeq, EndStatus, Fence, JobId, NodeId, PartId, Pressure,
    PriorityClass, ProposalId, Role, Time, WantedVoters, WorkflowIndex,
};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{IterationCounts, LoadSteering, Steering};
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use crate::{
    Assignment, AttemptSummary, CoordinatorMessage, DatacenterStatus, DrawOrder, ExitProbe,
    HistoryTransfer, Orders, PartOffer, PartReport, PartResult, PeerStatus, RefuseAttempt,
    RefusePart, StopMode, StopReason, WorkPoolOrder, WorkerReport,
};

/// Maximum bytes of a blob in one message.
pub const BLOB_CHUNK_BYTES: usize = 256 << 10;

/// A message between two nodes. The link identifies the sender.
///
/// Messages are grouped by direction, so that a role matches only on those that it may receive.
/// Messages for several kinds of links are direct variants.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Message {
    /// From a gate to a manager.
    GateToManager(GateToManager),
    /// From a manager to a gate.
    ManagerToGate(ManagerToGate),
    /// From a worker to a manager.
    WorkerToManager(WorkerToManager),
    /// From a manager to a worker.
    ManagerToWorker(ManagerToWorker),
    /// Between members of one ledger: gates, or managers of one datacenter.
    BetweenPeers(BetweenPeers),
    /// Between gates, about jobs.
    GateToGate(GateToGate),
    /// Blob download, over any link.
    BlobTransfer(BlobTransfer),
    /// Within a datacenter, to confirm the exit of a worker that has lost its link.
    ExitProbe(ExitProbe),
    /// The metrics of an attempt for one window; resent until acknowledged.
    Delta(Box<Delta>),
    /// Cumulative acknowledgment: the attempt's deltas up to `through` are durably counted.
    DeltaAck {
        attempt: AttemptId,
        /// The last acknowledged delta.
        through: DeltaSeq,
        /// The gate's backpressure.
        pressure: Pressure,
    },
    /// Asks a node to hand over its work and leave. Sent from gates to gates and managers, and from
    /// managers to their workers; every receiver other than `node` forwards it.
    Drain { node: NodeId },
    /// The managers that the sender is linked to in its datacenter. The drivers of gates and
    /// workers connect to them, so one address is enough to join.
    Managers {
        addresses: BTreeMap<NodeId, SocketAddr>,
        /// Listen addresses of gates and managers, which load must never target.
        protected: BTreeSet<SocketAddr>,
    },
    /// From gates to managers, which pass it on to their workers. Only the drivers read it.
    AddressBook(Box<AddressBook>),
    /// To or from the coordinator of a locustfile, over the links of a manager.
    Coordinator(Box<CoordinatorMessage>),
    /// A message was refused because the receiver knows a higher fence.
    StaleFence {
        /// The authority that the fence guards.
        subject: FenceSubject,
        /// The fence that the receiver holds.
        held: Fence,
    },
}

/// Messages from a gate to a manager. Commands carry the fence under which the gate owns the job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum GateToManager {
    /// Run this part of a job. Idempotent.
    OfferPart(Box<PartOffer>),
    /// All parts were accepted: start the job's clock after `start_in`.
    StartPart {
        part: PartId,
        fence: Fence,
        /// Delay until the start.
        start_in: Duration,
    },
    /// Stop the part.
    StopPart { part: PartId, fence: Fence, reason: StopReason, mode: StopMode },
    /// Stop one workflow of the part; its dependents are skipped.
    StopWorkflow { part: PartId, fence: Fence, workflow: WorkflowIndex, by: String },
    /// A workflow that others wait for has ended in all datacenters of the job.
    SettleWorkflow {
        part: PartId,
        fence: Fence,
        workflow: WorkflowIndex,
        /// Its status, combined over all datacenters.
        status: EndStatus,
        /// Its published values, combined over all datacenters.
        published: BTreeMap<String, Value>,
    },
    /// Apply this pause and scaling state, unless a newer version is known.
    SteerPart {
        part: PartId,
        fence: Fence,
        /// The job's complete committed steering state.
        steering: Steering,
    },
    /// Move work items between this datacenter and others. There is one order for each work pool.
    SupplyPart { part: PartId, fence: Fence, orders: Vec<WorkPoolOrder> },
    /// Synchronize workflow starts and the deadline with the job's other datacenters.
    AlignPart {
        part: PartId,
        fence: Fence,
        /// Prepared workflows that need not wait any longer.
        start: Vec<WorkflowIndex>,
        /// Additional delay of their start, while this message reaches farther datacenters.
        start_in: Duration,
        /// The longest extension of the deadline in any datacenter.
        extended_by: Duration,
    },
    /// Respond immediately: only a response proves that the datacenter is reachable.
    Probe {
        /// The gate's ID for the probe, echoed in the response.
        number: u64,
        /// Nodes that were removed from the datacenter.
        removed: Vec<NodeId>,
        /// The desired voters of the datacenter, if the gates have committed any.
        wanted: Option<WantedVoters>,
        /// The leader that the gate knows, if that has fallen silent.
        silent_leader: Option<(NodeId, Fence)>,
    },
    /// A majority of gates has stored the metrics of these attempts.
    MetricsStored {
        part: PartId,
        attempts: Vec<StoredProgress>,
        /// The gate's backpressure.
        pressure: Pressure,
    },
    /// A batch did not continue what the gate has counted, so none of it counts.
    BatchRefused {
        part: PartId,
        /// Echoed from the batch.
        number: u64,
        /// The last delta that the gate has counted of each attempt, perhaps not durably. For an
        /// attempt that is not listed, it is the one that was last reported as stored.
        counted: Vec<(AttemptId, DeltaSeq)>,
    },
    /// The part's job has ended or is unknown: end the part; its further metrics are not counted.
    OrphanPart { part: PartId },
    /// The part's end is recorded: the manager may forget it.
    PartEndedAck { part: PartId },
}

impl GateToManager {
    const fn class(&self) -> PriorityClass {
        match self {
            Self::OfferPart(_) | Self::StartPart { .. } => PriorityClass::Dispatch,
            Self::StopPart { .. }
            | Self::StopWorkflow { .. }
            | Self::SettleWorkflow { .. }
            | Self::SteerPart { .. }
            | Self::SupplyPart { .. }
            | Self::AlignPart { .. }
            | Self::PartEndedAck { .. }
            | Self::OrphanPart { .. }
            | Self::MetricsStored { .. }
            | Self::BatchRefused { .. }
            | Self::Probe { .. } => PriorityClass::Control,
        }
    }

    fn job(&self) -> Option<JobId> {
        match self {
            Self::OfferPart(offer) => Some(offer.part.job),
            Self::StartPart { part, .. }
            | Self::StopPart { part, .. }
            | Self::StopWorkflow { part, .. }
            | Self::SettleWorkflow { part, .. }
            | Self::SteerPart { part, .. }
            | Self::SupplyPart { part, .. }
            | Self::AlignPart { part, .. }
            | Self::MetricsStored { part, .. }
            | Self::BatchRefused { part, .. }
            | Self::OrphanPart { part }
            | Self::PartEndedAck { part } => Some(part.job),
            Self::Probe { .. } => None,
        }
    }
}

impl From<GateToManager> for Message {
    fn from(message: GateToManager) -> Self {
        Self::GateToManager(message)
    }
}

/// Messages from a manager to a gate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum ManagerToGate {
    /// The status of the datacenter, and whether this manager leads it.
    DatacenterStatus(DatacenterStatus),
    /// The response to a probe.
    ProbeAck {
        /// Echoed from the probe.
        number: u64,
        /// As in [`ManagerToGate::DatacenterStatus`].
        status: DatacenterStatus,
    },
    /// The part will run.
    PartAccepted {
        part: PartId,
        /// The fence of the offer.
        fence: Fence,
    },
    /// The part will not run here.
    PartRefused {
        part: PartId,
        /// The fence of the offer.
        fence: Fence,
        why: RefusePart,
    },
    /// The progress of a part.
    PartReport(Box<PartReport>),
    /// The merged metrics of a part's attempts.
    Batch {
        /// It increases with each batch that this leader sends for the part.
        number: u64,
        batch: Box<Batch>,
    },
    /// The part has ended; resent until acknowledged.
    PartEnded(Box<PartResult>),
    /// The attempt was still sending load at the job time `at`, which its counted metrics may not
    /// reach. Any manager may send this, even about a part that it does not know.
    LastActive { attempt: AttemptId, at: Duration },
}

impl ManagerToGate {
    const fn class(&self) -> PriorityClass {
        match self {
            Self::PartAccepted { .. } | Self::PartRefused { .. } => PriorityClass::Dispatch,
            Self::DatacenterStatus(_) | Self::LastActive { .. } | Self::PartReport(_) => {
                PriorityClass::Progress
            }
            Self::PartEnded(_) | Self::ProbeAck { .. } => PriorityClass::Control,
            Self::Batch { .. } => PriorityClass::Bulk,
        }
    }

    fn job(&self) -> Option<JobId> {
        match self {
            Self::PartAccepted { part, .. } | Self::PartRefused { part, .. } => Some(part.job),
            Self::PartReport(report) => Some(report.part.job),
            Self::Batch { batch, .. } => Some(batch.part.job),
            Self::LastActive { attempt, .. } => Some(attempt.shard.job),
            Self::PartEnded(result) => Some(result.report.part.job),
            Self::DatacenterStatus(_) | Self::ProbeAck { .. } => None,
        }
    }
}

impl From<ManagerToGate> for Message {
    fn from(message: ManagerToGate) -> Self {
        Self::ManagerToGate(message)
    }
}

/// Messages from a worker to a manager.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum WorkerToManager {
    /// Offers the worker's cores and renews its lease: on each new link, then periodically.
    RenewLease {
        /// The worker's clock at sending; the manager only echoes it.
        sent_at: Time,
        /// The worker's current state.
        report: WorkerReport,
    },
    /// The worker is ready to start the attempt.
    AttemptAccepted {
        attempt: AttemptId,
        /// The fence of the offer.
        fence: Fence,
    },
    /// The worker will not run the attempt.
    AttemptRefused {
        attempt: AttemptId,
        /// The fence of the offer.
        fence: Fence,
        why: RefuseAttempt,
    },
    /// The standby could start at once. This is not an acceptance of the attempt.
    StandbyPrepared { attempt: AttemptId },
    /// The worker has refused or dropped the standby. Unlike a refusal, this closes no attempt.
    StandbyDropped { attempt: AttemptId },
    /// The iteration numbers from which the attempt's successor continues. This precedes each
    /// message that announces a handover, and has the same priority so that it arrives first.
    IterationsCounted { attempt: AttemptId, counts: IterationCounts },
    /// The attempt has ended; resent until acknowledged.
    AttemptEnded {
        attempt: AttemptId,
        /// Its cause and final counts.
        end: AttemptSummary,
    },
    /// The attempt sent load until the job time `at`, and then lost its lease or was given up. This
    /// only corrects the start of a gap.
    LastActive { attempt: AttemptId, at: Duration },
}

impl WorkerToManager {
    const fn class(&self) -> PriorityClass {
        match self {
            Self::StandbyPrepared { .. }
            | Self::StandbyDropped { .. }
            | Self::AttemptAccepted { .. }
            | Self::AttemptRefused { .. } => PriorityClass::Dispatch,
            Self::LastActive { .. } => PriorityClass::Progress,
            Self::IterationsCounted { .. }
            | Self::RenewLease { .. }
            | Self::AttemptEnded { .. } => PriorityClass::Control,
        }
    }
}

impl From<WorkerToManager> for Message {
    fn from(message: WorkerToManager) -> Self {
        Self::WorkerToManager(message)
    }
}

/// Messages from a manager to a worker. Commands carry the fence under which the manager leads.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum ManagerToWorker {
    /// The worker may send load until `sent_at` plus the execution lease, by its own clock.
    LeaseGranted {
        /// Echoed from the renewal.
        sent_at: Time,
        fence: Fence,
        /// Duration of the lease.
        lease: Duration,
        /// Attempts that must stop, each with its mode.
        stop: Vec<(AttemptId, StopMode)>,
        /// Attempts that the leader no longer knows: end and forget them.
        forget: Vec<AttemptId>,
        /// Attempts whose steering version is outdated.
        steer: Vec<(AttemptId, LoadSteering)>,
        /// Attempts of a draining worker whose replacement is ready.
        hand_over: Vec<AttemptId>,
        orders: Orders,
    },
    /// This manager is the leader: send it a report.
    Lead { fence: Fence },
    /// This manager is not the leader; contact `leader`. Also sent unsolicited, as a heartbeat.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// Prepare to run an attempt.
    OfferAttempt(Box<Assignment>),
    /// Prepare an attempt that is not in the ledger yet, because its predecessor still runs. The
    /// worker keeps this standby only while the message is repeated. An offer makes it an attempt.
    PrepareStandby(Box<Assignment>),
    /// Start a prepared attempt.
    StartAttempt {
        attempt: AttemptId,
        fence: Fence,
        /// Delay until the start.
        start_in: Duration,
        /// The job's time at the start.
        job_elapsed: Duration,
        /// The position in the workflow's load at which it starts, pauses included.
        load_elapsed: Duration,
        /// Delay after the committed start; iterations due meanwhile count as dropped.
        late: Duration,
    },
    /// Stop an attempt.
    StopAttempt { attempt: AttemptId, fence: Fence, mode: StopMode },
    /// Apply this pause and scaling state, unless a newer version is known. Lease grants repeat it.
    SteerAttempt {
        attempt: AttemptId,
        fence: Fence,
        /// The complete committed steering state of the load.
        steering: LoadSteering,
    },
    /// Extends the attempt's lease of unique rows. Resent until the worker's reports confirm it.
    LeaseRows {
        attempt: AttemptId,
        fence: Fence,
        /// The exclusive end of the leased draws, numbered within the shard's share.
        until: u64,
    },
    /// Replaces `LeaseRows` if the attempt draws from work pools.
    SupplyAttempt { attempt: AttemptId, fence: Fence, order: DrawOrder },
    /// The attempt's end is committed: the worker may forget it.
    AttemptEndedAck { attempt: AttemptId },
}

impl ManagerToWorker {
    const fn class(&self) -> PriorityClass {
        match self {
            Self::OfferAttempt(_) | Self::PrepareStandby(_) | Self::StartAttempt { .. } => {
                PriorityClass::Dispatch
            }
            Self::LeaseGranted { .. }
            | Self::Lead { .. }
            | Self::NotLeader { .. }
            | Self::StopAttempt { .. }
            | Self::SteerAttempt { .. }
            | Self::LeaseRows { .. }
            | Self::SupplyAttempt { .. }
            | Self::AttemptEndedAck { .. } => PriorityClass::Control,
        }
    }
}

impl From<ManagerToWorker> for Message {
    fn from(message: ManagerToWorker) -> Self {
        Self::ManagerToWorker(message)
    }
}

/// Messages between members of one ledger: gates, or managers of one datacenter.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum BetweenPeers {
    /// A chunk of a ledger message; see [`crate::ChunkAssembler`].
    Ledger {
        /// Identifies the message that the chunk belongs to.
        number: u64,
        offset: u64,
        /// Size of the whole message.
        total: u64,
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
    },
    /// The sender's status; sent periodically, as a heartbeat.
    PeerStatus(PeerStatus),
    /// Store this blob: an entry that refers to it is about to be proposed.
    KeepBlob { hash: BlobHash },
    /// The blob is stored.
    BlobKept { hash: BlobHash },
    /// The sender's other links, for the driver of a peer whose link has just come up.
    Links {
        /// Addresses of the other peers, which may be newer than those in DNS.
        peers: BTreeMap<NodeId, SocketAddr>,
        /// Nodes of all roles. The receiver is ready when it has links to them too.
        linked: BTreeSet<NodeId>,
    },
}

impl BetweenPeers {
    const fn class(&self) -> PriorityClass {
        match self {
            Self::KeepBlob { .. } | Self::BlobKept { .. } => PriorityClass::Dispatch,
            Self::Ledger { .. } | Self::PeerStatus(_) | Self::Links { .. } => {
                PriorityClass::Control
            }
        }
    }
}

impl From<BetweenPeers> for Message {
    fn from(message: BetweenPeers) -> Self {
        Self::BetweenPeers(message)
    }
}

/// Messages between gates about jobs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum GateToGate {
    /// Asks the leader to commit an entry. The sender recognizes the entry once it is committed.
    Propose {
        /// Assigned by the sender.
        proposal: ProposalId,
        /// The encoded entry.
        #[serde(with = "serde_bytes")]
        entry: Vec<u8>,
    },
    /// The receiver's proposal will not be committed, as far as the sender can know.
    ProposalRefused { proposal: ProposalId },
    /// An incremental update of a job's metrics, from its owner: apply it to the replica.
    ReplicaUpdate {
        job: JobId,
        /// The replica's position after the update.
        mark: ReplicaPosition,
        /// The changes, in the gates' own encoding.
        #[serde(with = "serde_bytes")]
        changes: Vec<u8>,
    },
    /// A snapshot of a job's metrics, as a blob that the sender holds: replace the replica with it.
    ReplicaSnapshot {
        job: JobId,
        /// The snapshot's position.
        mark: ReplicaPosition,
        hash: BlobHash,
    },
    /// The sender is the job's new owner: reject earlier owners, and report the replica's position.
    ReplicaStatusRequest { job: JobId, fence: Fence },
    /// The position of the sender's replica of a job's metrics.
    ReplicaStatus {
        job: JobId,
        /// The fence of the owner that this responds to.
        fence: Fence,
        /// The replica's position.
        mark: ReplicaPosition,
    },
    /// Requests a snapshot of a job's metrics.
    ReplicaSnapshotRequest { job: JobId },
    /// Forward this to a manager that the sender cannot reach.
    ForwardToManager { to: NodeId, message: Box<Message> },
    /// A manager's message, forwarded to the owner of its job.
    ForwardToOwner { from: NodeId, message: Box<Message> },
    /// A client's request, forwarded to the owner of its job.
    ClientRequest {
        /// Request ID, assigned by the sender.
        number: u64,
        /// The request, in the gates' own encoding.
        #[serde(with = "serde_bytes")]
        question: Vec<u8>,
    },
    /// Cancels a forwarded request: the client no longer waits for the response.
    ClientRequestCancelled {
        /// ID of that request.
        number: u64,
    },
    /// The response to a forwarded request.
    ClientResponse {
        /// ID of that request.
        number: u64,
        /// The response, in the gates' own encoding.
        #[serde(with = "serde_bytes")]
        answer: Vec<u8>,
    },
    /// History synchronization between the drivers of two gates.
    History(HistoryTransfer),
}

impl GateToGate {
    const fn class(&self) -> PriorityClass {
        match self {
            Self::Propose { .. }
            | Self::ProposalRefused { .. }
            | Self::ReplicaStatusRequest { .. }
            | Self::ReplicaStatus { .. } => PriorityClass::Control,
            Self::ForwardToManager { message, .. } | Self::ForwardToOwner { message, .. } => {
                message.class()
            }
            Self::ClientRequest { .. }
            | Self::ClientRequestCancelled { .. }
            | Self::ClientResponse { .. } => PriorityClass::Progress,
            Self::ReplicaUpdate { .. }
            | Self::ReplicaSnapshot { .. }
            | Self::ReplicaSnapshotRequest { .. }
            | Self::History(_) => PriorityClass::Bulk,
        }
    }
}

impl From<GateToGate> for Message {
    fn from(message: GateToGate) -> Self {
        Self::GateToGate(message)
    }
}

/// Download of a blob from a node that holds it, over any link.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum BlobTransfer {
    /// Requests the chunk at `offset`.
    BlobRequest { hash: BlobHash, offset: u64 },
    /// A chunk of a blob.
    BlobChunk {
        hash: BlobHash,
        offset: u64,
        /// Size of the whole blob.
        total: u64,
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
    },
    /// The node does not hold the blob.
    BlobMissing { hash: BlobHash },
}

impl From<BlobTransfer> for Message {
    fn from(message: BlobTransfer) -> Self {
        Self::BlobTransfer(message)
    }
}

impl From<ExitProbe> for Message {
    fn from(message: ExitProbe) -> Self {
        Self::ExitProbe(message)
    }
}

impl Message {
    /// The priority class: decides what is shed first, and which limits apply.
    #[must_use]
    pub const fn class(&self) -> PriorityClass {
        match self {
            Self::GateToManager(message) => message.class(),
            Self::ManagerToGate(message) => message.class(),
            Self::WorkerToManager(message) => message.class(),
            Self::ManagerToWorker(message) => message.class(),
            Self::BetweenPeers(message) => message.class(),
            Self::GateToGate(message) => message.class(),
            Self::Drain { .. }
            | Self::Managers { .. }
            | Self::AddressBook(_)
            | Self::DeltaAck { .. }
            | Self::ExitProbe(_)
            | Self::StaleFence { .. } => PriorityClass::Control,
            Self::Coordinator(_) | Self::Delta(_) | Self::BlobTransfer(_) => PriorityClass::Bulk,
        }
    }

    /// The job that a message between a gate and a manager is about, if it is about one.
    #[must_use]
    pub fn job(&self) -> Option<JobId> {
        match self {
            Self::GateToManager(message) => message.job(),
            Self::ManagerToGate(message) => message.job(),
            Self::WorkerToManager(_)
            | Self::ManagerToWorker(_)
            | Self::Delta(_)
            | Self::DeltaAck { .. }
            | Self::BetweenPeers(_)
            | Self::GateToGate(_)
            | Self::BlobTransfer(_)
            | Self::ExitProbe(_)
            | Self::Drain { .. }
            | Self::Coordinator(_)
            | Self::Managers { .. }
            | Self::AddressBook(_)
            | Self::StaleFence { .. } => None,
        }
    }

    /// Whether a node of role `from` may send this to one of role `to`. Checked for every message,
    /// in addition to the check of the link.
    #[must_use]
    pub const fn is_allowed(&self, from: Role, to: Role) -> bool {
        use Role::{Gate, Manager, Worker};

        match self {
            Self::GateToManager(_) => matches!((from, to), (Gate, Manager)),
            Self::ManagerToGate(_) => matches!((from, to), (Manager, Gate)),
            Self::WorkerToManager(_) => matches!((from, to), (Worker, Manager)),
            Self::ManagerToWorker(_) => matches!((from, to), (Manager, Worker)),
            Self::GateToGate(_) => matches!((from, to), (Gate, Gate)),
            Self::BetweenPeers(_) => matches!((from, to), (Gate, Gate) | (Manager, Manager)),

            Self::ExitProbe(_) => {
                matches!((from, to), (Manager, Manager | Worker) | (Worker, Manager))
            }

            Self::Delta(_) => matches!((from, to), (Worker, Manager)),
            Self::DeltaAck { .. } => matches!((from, to), (Manager, Worker)),

            // Workers and gates have no link to each other, so managers relay these messages.
            Self::Drain { .. } => {
                matches!((from, to), (Gate, Gate | Manager) | (Manager, Manager | Worker))
            }
            Self::Coordinator(_) => {
                matches!((from, to), (Manager, Gate | Worker) | (Gate | Worker, Manager))
            }

            Self::AddressBook(_) => matches!((from, to), (Gate, Manager) | (Manager, Worker)),
            Self::Managers { .. } => matches!((from, to), (Manager, Gate | Worker)),
            Self::BlobTransfer(_) | Self::StaleFence { .. } => matches!(
                (from, to),
                (Gate | Worker, Manager) | (Gate, Gate) | (Manager, Gate | Worker | Manager)
            ),
        }
    }

    /// The message's name in logs and metrics.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::GateToManager(message) => message.into(),
            Self::ManagerToGate(message) => message.into(),
            Self::WorkerToManager(message) => message.into(),
            Self::ManagerToWorker(message) => message.into(),
            Self::BetweenPeers(message) => message.into(),
            Self::GateToGate(message) => message.into(),
            Self::BlobTransfer(message) => message.into(),
            Self::ExitProbe(message) => message.into(),
            Self::Delta(_) => "delta",
            Self::DeltaAck { .. } => "delta_ack",
            Self::Drain { .. } => "drain",
            Self::Managers { .. } => "managers",
            Self::AddressBook(_) => "address_book",
            Self::Coordinator(_) => "letter",
            Self::StaleFence { .. } => "stale_fence",
        }
    }
}

/// How far the durably counted metrics of an attempt reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredProgress {
    /// The attempt.
    pub attempt: AttemptId,
    /// The last delta.
    pub through: DeltaSeq,
    /// Iterations in all deltas up to that one.
    pub iterations: u64,
    /// The job time up to which they reach.
    pub until: Duration,
}

/// The position of a gate's replica of a job's metrics. Compared as (fence, position).
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct ReplicaPosition {
    /// The fence of the owner that it comes from.
    pub fence: Fence,
    /// Number of updates from that owner.
    pub position: u64,
}

/// The authority that a fence guards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FenceSubject {
    /// A gate's ownership of a job.
    Job(JobId),
    /// A manager's leadership of its datacenter.
    Leadership,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sec_02_only_nodes_of_one_cluster_talk_of_its_ledger() {
        let hash = BlobHash([0; 32]);
        let messages = [
            Message::BetweenPeers(BetweenPeers::Ledger {
                number: 1,
                offset: 0,
                total: 0,
                bytes: Vec::new(),
            }),
            Message::BetweenPeers(BetweenPeers::PeerStatus(PeerStatus::default())),
            Message::BetweenPeers(BetweenPeers::KeepBlob { hash }),
            Message::BetweenPeers(BetweenPeers::BlobKept { hash }),
            BetweenPeers::Links { peers: BTreeMap::new(), linked: BTreeSet::new() }.into(),
        ];
        let roles = [Role::Gate, Role::Manager, Role::Worker];
        for message in messages {
            for (from, to) in roles.into_iter().flat_map(|from| roles.map(|to| (from, to))) {
                let may_pass =
                    matches!((from, to), (Role::Manager, Role::Manager) | (Role::Gate, Role::Gate));
                let name = message.name();
                assert_eq!(message.is_allowed(from, to), may_pass, "{name} from {from} to {to}");
            }
        }
    }

    #[test]
    fn sec_02_only_gates_talk_of_jobs_among_themselves() {
        let job = JobId::from_parts(0, 0);
        let (fence, mark) = (Fence(1), ReplicaPosition::default());
        let messages = [
            Message::GateToGate(GateToGate::Propose { proposal: ProposalId(1), entry: Vec::new() }),
            Message::GateToGate(GateToGate::ProposalRefused { proposal: ProposalId(1) }),
            Message::GateToGate(GateToGate::ReplicaUpdate { job, mark, changes: Vec::new() }),
            Message::GateToGate(GateToGate::ReplicaSnapshot { job, mark, hash: BlobHash([0; 32]) }),
            Message::GateToGate(GateToGate::ReplicaStatusRequest { job, fence }),
            Message::GateToGate(GateToGate::ReplicaStatus { job, fence, mark }),
            Message::GateToGate(GateToGate::ReplicaSnapshotRequest { job }),
            Message::GateToGate(GateToGate::ClientRequest { number: 1, question: Vec::new() }),
            Message::GateToGate(GateToGate::ClientRequestCancelled { number: 1 }),
            Message::GateToGate(GateToGate::ClientResponse { number: 1, answer: Vec::new() }),
        ];
        let roles = [Role::Gate, Role::Manager, Role::Worker];
        for message in messages {
            for (from, to) in roles.into_iter().flat_map(|from| roles.map(|to| (from, to))) {
                let may_pass = (from, to) == (Role::Gate, Role::Gate);
                let name = message.name();
                assert_eq!(message.is_allowed(from, to), may_pass, "{name} from {from} to {to}");
            }
        }
    }

    #[test]
    fn sec_02_only_managers_name_managers() {
        let message = Message::Managers { addresses: BTreeMap::new(), protected: BTreeSet::new() };
        let roles = [Role::Gate, Role::Manager, Role::Worker];
        for (from, to) in roles.into_iter().flat_map(|from| roles.map(|to| (from, to))) {
            let may_pass = from == Role::Manager && matches!(to, Role::Gate | Role::Worker);
            assert_eq!(message.is_allowed(from, to), may_pass, "from {from} to {to}");
        }
    }

    #[test]
    fn sec_02_no_message_passes_between_worker_and_gate() {
        let hash = BlobHash([0; 32]);
        let part =
            PartId { job: hyperscale_model::JobId::from_parts(0, 0), part: Default::default() };
        let messages = [
            Message::BlobTransfer(BlobTransfer::BlobMissing { hash }),
            Message::GateToManager(GateToManager::PartEndedAck { part }),
            Message::ManagerToWorker(ManagerToWorker::NotLeader { leader: None }),
            Message::StaleFence { subject: FenceSubject::Leadership, held: Fence(1) },
        ];
        for message in messages {
            assert!(!message.is_allowed(Role::Worker, Role::Gate), "{}", message.name());
            assert!(!message.is_allowed(Role::Gate, Role::Worker), "{}", message.name());
        }
    }
}
