//! The errors of a job, by step and specific cause.

use serde::{Deserialize, Serialize};

/// The requests of one step that failed for the same cause.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ErrorSummary {
    /// The step, named as in `steps`.
    pub step: String,
    /// The outcome of the requests, such as `http_5xx`.
    pub outcome: String,
    /// The specific cause, such as `HTTP 503` or `connection refused`.
    pub cause: String,
    /// The server's own explanation in the responses, with `#` for values that vary. Each message of
    /// a cause has its own row, apart from rare ones.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The status code of the responses, if it is a part of the cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// Number of requests.
    pub count: u64,
    /// Their fraction of the step's completed requests, from 0 to 1.
    pub fraction: f64,
    /// The job time of the first failure, if it is known.
    pub first_ms: Option<u64>,
    /// The job time of the last failure, if it is known.
    pub last_ms: Option<u64>,
    /// One line that describes the first failure. It is empty if no example was kept.
    pub first_example: String,
    /// One line that describes a recent failure. It is empty if no example was kept.
    pub recent_example: String,
}

impl ErrorSummary {
    /// The cause, followed by the server's message if there is one.
    #[must_use]
    pub fn cause_with_message(&self) -> String {
        if self.message.is_empty() {
            self.cause.clone()
        } else {
            format!("{}: {}", self.cause, self.message)
        }
    }
}
