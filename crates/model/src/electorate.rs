//! Voters and spares of a ledger.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// Who takes part in a ledger, as its log says.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Electorate {
    /// Those whose majority decides.
    pub voters: BTreeSet<NodeId>,
    /// Those that follow without a vote, each with whether it has caught up, as far as the leader
    /// knows; elsewhere that is never so.
    pub learners: BTreeMap<NodeId, bool>,
    /// Whether a change of the voters is not complete: until it is, a majority of those before and
    /// one of those after it must agree, and `voters` are all of them.
    pub is_changing: bool,
    /// The voters that no longer vote once that change is complete.
    pub leaving: BTreeSet<NodeId>,
    /// Index of the entry that made this electorate; 0 until this node has applied it.
    pub version: u64,
}

impl Electorate {
    /// The voters once a change that has begun is complete.
    #[must_use]
    pub fn staying(&self) -> BTreeSet<NodeId> {
        self.voters.difference(&self.leaving).copied().collect()
    }
}

/// The most voters of a ledger.
pub const VOTERS_MAX: usize = 7;

/// The voters that a ledger shall have, as committed by the gates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WantedVoters {
    /// Index of the entry that set this, in the gates' ledger.
    pub version: u64,
    /// Number of voters. Spares take the places that are free.
    pub count: usize,
    /// Nodes that take a free place first, and that keep their vote if there are too many voters.
    pub nodes: BTreeSet<NodeId>,
}

impl WantedVoters {
    /// The number of voters that a ledger shall have. One that was never resized has an odd number.
    #[must_use]
    pub fn count_or(wanted: Option<&Self>, voters: usize) -> usize {
        wanted.map_or(voters | 1, |wanted| wanted.count)
    }
}

/// A change of who takes part in a ledger. Only its leader can make one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ElectorateChange {
    /// Have a node follow without a vote.
    Learn(NodeId),
    /// Have a node that follows without a vote be told no more.
    Forget(NodeId),
    /// Have these nodes vote, and no others. Each must follow already.
    Vote(BTreeSet<NodeId>),
}
