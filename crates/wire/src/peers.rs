//! What the nodes of one ledger tell each other about the data that they hold.

use serde::{Deserialize, Serialize};

/// How far a gate or manager has come with its ledger. Each index is one of that ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PeerProgress {
    /// The last entry that the sender has applied; 0 if it does not know.
    pub applied: u64,
    /// The highest `applied` that the receiver has ever reported to the sender.
    pub witnessed: u64,
    /// The version of the electorate under which the sender holds all that it should, and has
    /// given its own data to a majority.
    pub settled: Option<u64>,
    /// The history of a gate lacks nothing up to this entry.
    pub history: u64,
}

/// A question to the history of another gate. The asker requests the answer piece by piece, so that
/// a large one does not delay other messages.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "`number` is the asker's number for the question")]
pub enum HistoryTransfer {
    /// Answer this question, and send the first piece.
    Asked { number: u64, question: String },
    /// Send the piece that begins at `offset`.
    More { number: u64, offset: u64 },
    /// The next piece of an answer of `total` bytes.
    Piece {
        number: u64,
        total: u64,
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
    },
    /// There is no answer.
    Refused { number: u64, why: String },
}
