//! The reasons for which a gate refuses a request.

use serde::{Deserialize, Serialize};

/// Error of a client request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{message}")]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct RequestError {
    pub kind: RequestErrorKind,
    /// Error message for people.
    pub message: String,
}

/// Type of error, for programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RequestErrorKind {
    /// The plan is invalid.
    BadPlan,
    /// The idempotency key was used for another test.
    KeyConflict,
    /// No datacenter can run the job.
    NoDatacenter,
    /// Too many jobs are running.
    TooManyJobs,
    /// The client submitted too much data.
    TooMuchData,
    /// The job exceeds a limit of this gate.
    OverQuota,
    /// The gates cannot decide at the moment; the client should try again.
    NotReady,
    /// The job or workflow does not exist.
    NotFound,
    /// The job has not ended yet.
    NotEnded,
    /// The job does not support this change.
    CannotSteer,
    /// The node cannot be removed.
    CannotRemove,
    /// The voters cannot be changed in this way.
    CannotResize,
    /// The token cannot be created.
    CannotCreateToken,
}
