//! Replication progress and history transfer between the members of one ledger.

use serde::{Deserialize, Serialize};

/// The replication progress of a gate or manager. All indices refer to its ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PeerProgress {
    /// The last entry that the sender has applied; 0 if it does not know.
    pub applied: u64,
    /// The highest `applied` that the receiver has ever reported to the sender.
    pub witnessed: u64,
    /// The version of the voter set for which the sender has caught up: it holds all data that it
    /// should, and has replicated its own data to a majority.
    pub settled: Option<u64>,
    /// A gate's history is complete up to this entry.
    pub history: u64,
}

/// A query of another gate's history. The requester pulls the response chunk by chunk, so that a
/// large one does not delay other messages.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "`number` is the requester's ID for the query")]
pub enum HistoryTransfer {
    /// Run this query, and send the first chunk.
    Asked { number: u64, question: String },
    /// Send the chunk that begins at `offset`.
    More { number: u64, offset: u64 },
    /// The next chunk of a response of `total` bytes.
    Piece {
        number: u64,
        total: u64,
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
    },
    /// The query failed.
    Refused { number: u64, why: String },
}
