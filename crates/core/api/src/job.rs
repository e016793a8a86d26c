//! The status of a job.

use hyperscale_model::{ClientId, DatacenterId, EndStatus, JobId, JobState, Verdict, WallTime};
use serde::{Deserialize, Serialize};

/// Status of a job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct JobView {
    pub job: JobId,
    /// Name of the test.
    pub name: String,
    /// Client that submitted the job.
    pub client: ClientId,
    /// State of the job.
    pub state: JobState,
    /// Time of acceptance, in milliseconds since 1970-01-01 UTC.
    pub accepted: WallTime,
    /// Start of the load, in milliseconds since 1970-01-01 UTC.
    pub started: Option<WallTime>,
    /// End of the job, in milliseconds since 1970-01-01 UTC.
    pub ended: Option<WallTime>,
    /// Verdict of the thresholds, once the job has ended.
    pub verdict: Option<Verdict>,
    /// Load or metrics are incomplete.
    pub partial: bool,
    /// Datacenters that run the job.
    pub datacenters: Vec<DatacenterId>,
    /// The load is paused.
    #[serde(default)]
    pub paused: bool,
    /// What some of the load is waiting for, such as `cores` or `a worker that can run Python`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<String>,
}

impl JobView {
    /// The final status, if there is one.
    #[must_use]
    pub const fn end(&self) -> Option<&EndStatus> {
        match &self.state {
            JobState::Ended(status) => Some(status),
            JobState::Accepted
            | JobState::Queued
            | JobState::Running
            | JobState::Stopping { .. } => None,
        }
    }
}
