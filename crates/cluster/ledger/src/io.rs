//! The inputs and outputs of a ledger node, and the status that it reports.

use std::collections::BTreeSet;

use hyperscale_model::{Electorate, ElectorateChange, NodeId, ProposalId, Time};

/// Input of a ledger node.
#[derive(Debug)]
pub enum Input {
    /// Create the ledger, unless it already exists.
    Bootstrap {
        /// The initial voters.
        voters: Vec<NodeId>,
    },
    /// Append an entry. The result is [`Output::Committed`] with this ID, or [`Output::Refused`].
    Propose {
        /// An ID that the proposer chooses, to recognize the result.
        proposal: ProposalId,
        /// The role's encoded entry.
        entry: Vec<u8>,
    },
    /// A message from another ledger node arrived.
    Peer {
        /// The sender.
        from: NodeId,
        /// The bytes of its [`Output::Send`].
        message: Vec<u8>,
    },
    /// The response to [`Output::TakeSnapshot`].
    Snapshot {
        /// The role's encoded state.
        snapshot: Vec<u8>,
    },
    /// Change the voters or learners. Success shows as [`Output::Electorate`]; a failure has no
    /// output.
    Change(ElectorateChange),
    /// Transfer the leadership to the most up-to-date voter, because this node is about to leave.
    HandOver,
    /// The link to a node has closed. If that is the leader, the election comes sooner.
    Unlinked(NodeId),
    /// Take a snapshot now.
    Compact,
    /// The time of [`crate::Ledger::next_deadline`] has passed.
    Tick,
}

/// Output of a ledger node, carried out by its driver in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send a message to another node. It may be lost.
    Send {
        /// The receiver.
        to: NodeId,
        /// The bytes for its [`Input::Peer`].
        message: Vec<u8>,
    },
    /// An entry was committed. The role must apply it.
    Committed {
        /// Its log index, which is the fencing token of any authority that it grants.
        index: u64,
        /// The role's encoded entry.
        entry: Vec<u8>,
        /// Set if this node proposed the entry since its last start.
        proposal: Option<ProposalId>,
    },
    /// A proposal failed, for example because this node is not the leader. The entry may still be
    /// committed later.
    Refused {
        /// The ID from [`Input::Propose`].
        proposal: ProposalId,
    },
    /// The leader has changed.
    Leadership {
        /// This node is the leader.
        leads: bool,
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// A majority has confirmed this node's leadership.
    Confirmed {
        /// End of the leader lease.
        until: Time,
    },
    /// The voters or learners changed, or a learner has caught up or fallen behind.
    Electorate(Electorate),
    /// Take a snapshot of the role's state after all entries that precede this output.
    TakeSnapshot {
        /// Index of the last applied entry.
        index: u64,
    },
    /// Replace the role's state with a snapshot.
    Restored {
        /// The role's encoded state.
        snapshot: Vec<u8>,
    },
    /// A message of another node could not be decoded, and was dropped like a lost one.
    Dropped {
        /// The sender.
        from: NodeId,
        /// The decoder's message.
        error: String,
    },
    /// The store failed, or a committed entry has a newer format: the node must stop.
    Failed {
        /// Description of the failure.
        error: String,
    },
}

/// The consensus state of a ledger node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The current Raft term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The current voters; during a change, both the old and the new ones.
    pub voters: BTreeSet<NodeId>,
    /// Whether a change of the voters is not complete.
    pub is_changing: bool,
    /// Number of voters needed to commit an entry.
    pub quorum: usize,
    /// Index of the last entry that this node has applied.
    pub applied: u64,
}

/// Freshness of a node's state, compared to the leader's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Freshness {
    /// No message from a leader arrived within the maximum election timeout.
    Leaderless,
    /// The leader has committed entries that this node has not applied.
    Behind,
    /// This node leads with a majority, or has applied what its leader has committed.
    Current,
}
