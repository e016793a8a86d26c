//! Why a message did not reach its receiver.

use std::time::Duration;

/// Why a message did not arrive.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// It may work later.
    Transient(String),
    /// The receiver asked for a retry, possibly after a given time.
    Busy { why: String, wait: Option<Duration> },
    /// The receiver will never take this message.
    Permanent(String),
}
