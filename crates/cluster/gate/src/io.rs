//! Inputs and outputs of a gate.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use hyperscale_api::RequestError;
use hyperscale_model::{
    BlobHash, ClientId, DatacenterHealth, DatacenterId, Decision, Electorate, ElectorateChange,
    EndStatus, Fence, JobId, NodeId, ProposalId, WallTime,
};
use hyperscale_results::{Annotation, JobResult};
use hyperscale_wire::{FenceSubject, Message, ReplicaPosition};

use crate::DatacenterChange as Change;
use crate::replicas::CheckpointCopy;
use crate::reply::{Reply, RequestId};
use crate::request::Request;
use crate::state::Admissions;
use crate::task::{Computed, Task};

/// Stored metrics of a job: a full state, and the later changes in order, each with the version
/// that it leads to.
pub type StoredMetrics = (Vec<u8>, Vec<(ReplicaPosition, Vec<u8>)>);

/// Input of a gate.
#[derive(Debug)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Input {
    /// A link to a manager is up.
    ManagerConnected { manager: NodeId },
    /// A link to another gate is up.
    GateConnected { gate: NodeId },
    /// The address at which this gate, or a node that it has a link to, listens for nodes.
    Address { node: NodeId, address: SocketAddr },
    /// The gates' ledger already existed when the node started.
    LedgerExists,
    /// The node has started with a log that ends at this index.
    Resumed { last_index: u64 },
    /// Expiry time of the node's certificate.
    Certificate { ends: WallTime },
    /// The driver has carried out [`Output::FetchHistory`], or has failed to.
    HistoryFetched { is_done: bool },
    /// Gossip reports that a gate has died or left. This can be wrong.
    MemberGone { node: NodeId },
    /// Shut down after other gates have taken over the jobs.
    Leave,
    /// The link to a node is down.
    Disconnected { node: NodeId },
    /// A message from another node arrived.
    Message { from: NodeId, message: Message },
    /// A request of a client, which receives exactly one reply.
    Request {
        /// Links the reply to the request.
        id: RequestId,
        client: ClientId,
        request: Request,
    },
    /// The client has disconnected.
    RequestAbandoned { id: RequestId },
    /// An entry of the gates' ledger was committed.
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
    /// The disk has no room for the blob of an [`Output::TryStoreBlob`], or cannot be written.
    BlobNotStored { hash: BlobHash, error: String },
    /// An [`Output::StoreCheckpoint`] was carried out, and took this many bytes.
    CheckpointStored { job: JobId, bytes: usize },
    /// An [`Output::Compute`] was carried out.
    Computed(Computed),
    /// A checkpoint that was stored before the node started.
    Checkpoint { job: JobId, kept: StoredMetrics },
    /// The health of this gate changed.
    Health(hyperscale_model::OwnHealth),
    /// The deadline that the role requested has passed.
    Tick,
}

/// Output of a gate, carried out by its driver in order.
#[derive(Debug)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Output {
    /// Create the gates' ledger.
    BootstrapLedger { voters: Vec<NodeId> },
    /// Change the voters or spares of the gates' ledger.
    ChangeElectorate(ElectorateChange),
    /// Stop permanently, because this gate was removed from the cluster.
    Removed,
    /// Stop, because this gate was started from an old copy of its data directory.
    Outdated,
    /// Copy missing runs from another gate's history, then send [`Input::HistoryFetched`].
    FetchHistory { from: NodeId },
    /// Stop, because a committed entry or a snapshot cannot be read. The gate ignores all further
    /// input.
    Halt(hyperscale_model::Unreadable),
    /// Drain this gate, as requested through another one.
    Leave,
    /// Send a message to a manager or another gate.
    Send { to: NodeId, message: Message },
    /// Propose an entry to the gates' ledger.
    Propose { proposal: ProposalId, entry: Vec<u8> },
    /// Respond to a client.
    Reply { id: RequestId, reply: Reply },
    /// Store a blob before carrying out the next output.
    StoreBlob { hash: BlobHash, bytes: Bytes },
    /// The same for a large blob, whose failure does not stop the node. Respond with
    /// [`Input::BlobStored`] or [`Input::BlobNotStored`]. After a failure, discard the confirmations
    /// of this blob that the gate has sent in the meantime.
    TryStoreBlob { hash: BlobHash, bytes: Bytes },
    /// Run a task, and respond with [`Input::Computed`]. Later outputs need not wait for it.
    Compute(Task),
    /// Delete unused blobs.
    DropBlobs {
        /// All blobs that are still in use.
        needed: BTreeSet<BlobHash>,
    },
    /// Store the full metrics of a job before carrying out the next output. They replace earlier
    /// ones and their changes.
    StoreCheckpoint { job: JobId, checkpoint: CheckpointCopy },
    /// Store a change of a job's metrics before carrying out the next output.
    StoreChange {
        job: JobId,
        /// Version of the metrics after the change.
        mark: ReplicaPosition,
        change: Vec<u8>,
    },
    /// Delete a job's checkpoint.
    DropCheckpoint { job: JobId },
    /// Store a job's results before carrying out the next output. They replace earlier ones.
    StoreResult { result: Arc<JobResult> },
    /// Store an annotation of a run. It may be stored already.
    StoreMark { mark: Annotation },
    /// The requested snapshot.
    Snapshot {
        /// Index of the last applied entry.
        index: u64,
        snapshot: Vec<u8>,
    },
    /// Check tokens against this state from now on, and pass its address book to the managers.
    Admissions(Arc<Admissions>),
    /// Add an entry to the audit trail.
    Decided(Decision),
    /// Log an event and count it.
    Event(Event),
}

/// Event that is logged and counted.
#[derive(Debug, Clone, PartialEq)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Event {
    /// This gate became the leader of the gates' ledger.
    LeadershipGained,
    /// This gate lost the leadership.
    LeadershipLost,
    /// A gate became active.
    SessionOpened { gate: NodeId },
    /// A gate left or was lost, and its jobs moved to other gates.
    SessionEnded {
        gate: NodeId,
        /// The gate announced it, so it is not a failure.
        has_left: bool,
    },
    /// Another gate has stopped applying the entries of the ledger, so it must not own jobs.
    GateStuck { gate: NodeId },
    /// A node was permanently removed.
    NodeRemoved {
        node: NodeId,
        /// Client that requested the removal.
        by: String,
    },
    /// The voters or spares of the gates' ledger changed.
    Electorate(Electorate),
    /// This gate took over a job from another gate, or resumed it after a restart.
    JobTakenOver { job: JobId, fence: Fence },
    /// This gate lacks the plan of a job that it owns, and asks other gates and managers for it.
    PlanMissing { job: JobId },
    /// This gate needs the replicas of other gates before it can take over a job.
    JobUnrecovered {
        job: JobId,
        /// Gates that have not responded. If they are permanently lost, an operator must remove
        /// them.
        gates: Vec<NodeId>,
    },
    /// The reachability of a datacenter changed.
    Datacenter { datacenter: DatacenterId, change: Change },
    /// The health of a datacenter changed.
    DatacenterHealth {
        datacenter: DatacenterId,
        health: DatacenterHealth,
        /// Set unless the datacenter is healthy.
        reason: Option<String>,
    },
    /// A part was offered to another datacenter, because the first one did not accept it in time or
    /// returned it.
    PartMoved {
        job: JobId,
        /// New datacenter of the part.
        to: DatacenterId,
    },
    /// A job was accepted.
    JobAccepted { job: JobId },
    /// A submission was refused.
    JobRefused { error: RequestError },
    /// A job ends with only its totals, because its whole result cannot be kept.
    ResultReduced { job: JobId, cause: String },
    /// A job ended.
    JobEnded {
        job: JobId,
        /// Name of the test.
        test: String,
        status: EndStatus,
        /// Start of the load, if any was sent.
        started: Option<WallTime>,
    },
    /// A message with a stale fencing token was rejected.
    StaleFence {
        from: NodeId,
        fence: Fence,
        /// Highest fencing token known to this gate.
        held: Fence,
    },
    /// Another node has a higher fencing token for something that this gate considered its own.
    Deposed {
        /// Subject of the fencing token.
        subject: FenceSubject,
        /// Fencing token of the other node.
        held: Fence,
    },
    /// A committed entry or a received message is invalid.
    Malformed { what: &'static str, error: String },
}
