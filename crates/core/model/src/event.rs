//! The events of a job, which its watchers see and its result keeps.

use serde::{Deserialize, Serialize};

/// An entry in a job's event log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct EventRecord {
    /// Sequence number within the job, from 1.
    pub id: u64,
    /// Milliseconds since the start of the job.
    pub at_ms: u64,
    /// Machine-readable kind, such as `accepted`.
    pub kind: String,
    /// Human-readable description.
    pub text: String,
    /// Set for a `workflow_queued` event if the workflow does not have to wait.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_routine: bool,
    /// In the stream of a job's events, the job time from which displays count, as in the summary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_started_ms: Option<u64>,
}

impl EventRecord {
    /// An event as it is stored.
    #[must_use]
    pub fn new(id: u64, at_ms: u64, kind: &str, text: String) -> Self {
        Self { id, at_ms, kind: kind.to_owned(), text, is_routine: false, load_started_ms: None }
    }
}
