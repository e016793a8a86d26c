//! Entries of the audit trail.

use serde::{Deserialize, Serialize};

use crate::{JobId, NodeId};

/// An applied ledger entry, without internal details and secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// Log index of the entry, which orders the decisions of one ledger.
    pub index: u64,
    /// Machine-readable kind of the entry.
    pub what: String,
    /// The affected job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobId>,
    /// The affected node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The requester.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// Human-readable details.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
}

impl Decision {
    /// A decision with no optional field set.
    #[must_use]
    pub fn new(index: u64, what: &str) -> Self {
        Self {
            index,
            what: what.to_owned(),
            job: None,
            node: None,
            by: None,
            detail: String::new(),
        }
    }
}
