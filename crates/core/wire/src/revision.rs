//! What a node understands, so that a cluster uses only what all of its nodes do.

use serde::{Deserialize, Serialize};

/// Counts the additions to messages, entries, and plans that a node must not skip. Unlike the
/// version of the software, it tells any two releases apart that need it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Revision(pub u32);

impl Revision {
    /// Stocks, common starts, successions of ledgers, and parts that continue elsewhere. Nodes of
    /// 0.2.0 or older report no revision, which reads as 0.
    pub const RECOVERY: Self = Self(1);
    /// Replays, bytes in variables, and the other parts of plans that
    /// `hyperscale_migrate::later_addition_in` names.
    pub const LANGUAGE: Self = Self(2);
    /// Locustfiles, and letters to their coordinators.
    pub const PYTHON: Self = Self(3);
    /// Workers advertise their capabilities, so later additions to plans need no revision.
    pub const CAPABILITIES: Self = Self(4);
    /// The revision of this node.
    pub const CURRENT: Self = Self::CAPABILITIES;
}
