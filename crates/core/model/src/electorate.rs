//! Voters and spares of a ledger.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// The members of a ledger, according to its log.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Electorate {
    /// Members that count toward the quorum.
    pub voters: BTreeSet<NodeId>,
    /// Non-voting members, each with a flag that it has caught up. Only the leader sets the flag.
    pub learners: BTreeMap<NodeId, bool>,
    /// Set during joint consensus: a quorum needs a majority of both the old and the new voters,
    /// and `voters` is their union.
    pub is_changing: bool,
    /// Voters that lose their vote when that change completes.
    pub leaving: BTreeSet<NodeId>,
    /// Index of the entry that made this electorate; 0 until this node has applied it.
    pub version: u64,
}

impl Electorate {
    /// The voters after the pending change completes.
    #[must_use]
    pub fn staying(&self) -> BTreeSet<NodeId> {
        self.voters.difference(&self.leaving).copied().collect()
    }
}

/// Maximum number of voters in a ledger.
pub const VOTERS_MAX: usize = 7;

/// The desired voters of a ledger, as committed by the gates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WantedVoters {
    /// Index of the entry that set this, in the gates' ledger.
    pub version: u64,
    /// Number of voters. Spares fill vacancies.
    pub count: usize,
    /// Preferred nodes: they fill vacancies first, and keep their vote when the count shrinks.
    pub nodes: BTreeSet<NodeId>,
}

impl WantedVoters {
    /// The desired number of voters: `voters` rounded up to odd, if the ledger was never resized.
    #[must_use]
    pub fn count_or(wanted: Option<&Self>, voters: usize) -> usize {
        wanted.map_or(voters | 1, |wanted| wanted.count)
    }
}

/// A change of a ledger's members. Only the leader can make one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ElectorateChange {
    /// Add a learner.
    AddLearner(NodeId),
    /// Remove a learner.
    RemoveLearner(NodeId),
    /// Replace the set of voters. Each node must already be a voter or a learner.
    SetVoters(BTreeSet<NodeId>),
}
