//! Protocol revisions, with which a cluster uses only the features that all its nodes support.

use serde::{Deserialize, Serialize};

/// Counts the additions to messages, entries, and plans that a node must not skip. It rises with
/// each such addition, even between two builds that have the same software version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Revision(pub u32);

impl Revision {
    /// Work pools, synchronized starts, replacement of lost ledgers, and parts that move to another
    /// datacenter. Nodes of 0.2.0 or older report no revision, which reads as 0.
    pub const RECOVERY: Self = Self(1);
    /// Replays, bytes in variables, and the other parts of plans that
    /// `hyperscale_migrate::feature_added_in_revision_2` names.
    pub const LANGUAGE: Self = Self(2);
    /// Locustfiles, and messages to their coordinators.
    pub const PYTHON: Self = Self(3);
    /// Workers advertise their capabilities, so later additions to plans need no revision.
    pub const CAPABILITIES: Self = Self(4);
    /// Deltas carry saved values and failed requests, which an older manager would not forward.
    pub const SAVED_ROWS: Self = Self(5);
    /// Gates know cleanup parts, and leaders report the published values that these need.
    pub const CLEANUP: Self = Self(6);
    /// The revision of this node.
    pub const CURRENT: Self = Self::CLEANUP;
}
