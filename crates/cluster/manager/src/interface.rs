//! The inputs that a driver passes to a manager, and the outputs that it carries out.

use std::collections::BTreeSet;

use bytes::Bytes;
use hyperscale_model::{
    BlobHash, Decision, Electorate, ElectorateChange, Incarnation, NodeId, OwnHealth, ProposalId,
    Time, Unreadable, Version,
};
use hyperscale_wire::{Message, ProcessIdentity};

use crate::Event;

/// Input of a manager.
#[derive(Debug)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Input {
    /// Gossip reports that a node has died or left. This can be wrong.
    MemberGone { node: NodeId },
    /// Gossip reports a worker's health, as of the given version of the worker's report.
    MemberHealth { node: NodeId, as_of: (Incarnation, Version), health: OwnHealth },
    /// A link to a gate is up.
    GateConnected { gate: NodeId },
    /// A link to a worker is up.
    WorkerConnected { worker: NodeId, incarnation: Incarnation },
    /// A link to another manager of the datacenter is up.
    ManagerConnected { manager: NodeId },
    /// The datacenter's ledger exists.
    LedgerExists,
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
    BootstrapLedger { voters: Vec<NodeId> },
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
    /// Send a `ProcessEnded` message to `asked_by` if this process has certainly ended. If that is
    /// this manager, also ask Kubernetes, and pass the message as input.
    ConfirmExit { process: ProcessIdentity, asked_by: NodeId },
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
