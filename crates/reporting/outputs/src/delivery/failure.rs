//! Classifies failed deliveries by whether a retry can help.

use std::fmt::Display;
use std::time::Duration;

/// Why a message did not reach its backend.
///
/// The text is shown to users. For sample outputs, it also becomes the `reason` label of the metric
/// `samples:lost` in results.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Failure {
    /// A later attempt may succeed, for example because the connection broke.
    #[error("{0}")]
    Transient(String),
    /// The backend responded with a status that allows a retry, and may have said how long to wait.
    #[error("{reason}")]
    Busy { reason: String, wait: Option<Duration> },
    /// The backend will never accept this message.
    #[error("{0}")]
    Permanent(String),
    /// The backend has stored nothing of this message, but may accept it in smaller parts.
    #[error("{0}")]
    TooLarge(String),
}

impl Failure {
    pub(crate) fn transient(error: impl Display) -> Self {
        Self::Transient(error.to_string())
    }

    pub(crate) fn permanent(error: impl Display) -> Self {
        Self::Permanent(error.to_string())
    }
}

/// Network errors are always retried.
impl From<hyperscale_net::Failure> for Failure {
    fn from(failure: hyperscale_net::Failure) -> Self {
        Self::Transient(failure.message)
    }
}
