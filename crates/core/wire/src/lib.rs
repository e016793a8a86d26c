//! The messages that gates, managers, and workers exchange, and their encoding.
//!
//! A link between two nodes carries frames, each with a length prefix and one MessagePack value:
//!
//! 1. The link starts with a handshake, in which both nodes introduce themselves with a [`Hello`].
//! 2. From then on, the sender turns each [`Message`] into a frame with [`encode_message`].
//! 3. The receiver splits the byte stream with a [`FrameDecoder`], calls [`decode_message`], and
//!    checks with [`Message::is_allowed`] that the sender's role may send that message.
//!
//! Releases with the same protocol version share a cluster during an upgrade, and ledgers store some
//! of these types. Fields and variants are encoded by name, and receivers skip the fields and messages
//! that they do not know. So a new field with a default keeps the version. Any other change raises
//! [`PROTOCOL_MIN`] and [`PROTOCOL_MAX`], and a stored type then needs a conversion in `migrate`.
//!
//! This crate does no I/O, and does not know how a role reacts to a message. Its input comes from
//! the network, so decoding limits sizes and nesting, and must never panic.
//!
//! ```
//! use hyperscale_wire::{BlobTransfer, FrameDecoder, Message, encode_frame, decode_message};
//! use hyperscale_model::{BlobHash};
//!
//! let message = Message::BlobTransfer(BlobTransfer::BlobMissing { hash: BlobHash([7; 32]) });
//! let bytes = encode_frame(&message).unwrap();
//! let mut decoder = FrameDecoder::default();
//! decoder.feed(&bytes);
//! let frame = decoder.next_frame().unwrap().unwrap();
//! assert_eq!(decode_message(&frame).unwrap(), message);
//! ```

#![cfg_attr(not(test), warn(clippy::indexing_slicing, clippy::arithmetic_side_effects))]

mod attempt;
mod coordinator;
mod exit_probe;
mod frame;
mod handshake;
mod history;
mod ledger;
mod message;
mod part;
mod part_report;
mod peers;
mod published;
mod read;
mod resume;
mod sharing;
mod status;
mod work_pool;

pub use attempt::{
    Assignment, AttemptEnd, AttemptPhase, AttemptReport, AttemptSummary, RefuseAttempt,
    WorkerReport,
};
pub use coordinator::{COORDINATOR_MESSAGE_BYTES_MAX, CoordinatorMessage};
pub use exit_probe::{Container, ExitProbe, ProcessIdentity};
pub use frame::{
    DecodeError, EncodeError, FRAME_BYTES_MAX, FrameDecoder, FrameError, decode_message,
    decode_value, encode_frame, encode_message, encode_value, join_encoded,
};
pub use handshake::{Hello, HelloError, PROTOCOL_MAX, PROTOCOL_MIN, ProcessStamp};
pub use history::{AttemptHistory, EarlyEnd, ShardHistory, ShardOrigin, WorkflowHistory};
pub use hyperscale_metrics::LoadCause;
pub use ledger::{ChunkAssembler, LEDGER_BYTES_MAX, ledger_chunks};
pub use message::{
    BLOB_CHUNK_BYTES, BetweenPeers, BlobTransfer, FenceSubject, GateToGate, GateToManager,
    ManagerToGate, ManagerToWorker, Message, ReplicaPosition, StoredProgress, WorkerToManager,
};
pub use part::{PartOffer, PartTerms, RefusePart, StopMode, StopReason};
pub use part_report::{PartReport, PartResult, RowsUsed, WorkflowReport, WorkflowState};
pub use peers::{HistoryTransfer, PeerProgress};
pub use published::{PublishLimitError, check_published, enforce_publish_limit};
pub use read::ReadError;
pub use resume::{InheritedProgress, Resumption};
pub use sharing::{
    Demand, Extension, Lack, NodeLoad, Orders, PartScheduling, Saturation, SeatLoad, Tenant, Usage,
    WaitDetails, WaitingJob, WorkerRefusal, WorkerShortfall,
};
pub use status::{
    DatacenterStatus, NODES_LISTED_MAX, NodeState, NodeStatus, PeerStatus, ReachedLeader, SOFTWARE,
    WorkerGroup,
};
pub use work_pool::{
    DrawOrder, DrawReport, Transfer, TransferRequest, Urgency, WorkPoolOrder, WorkPoolReport,
};
