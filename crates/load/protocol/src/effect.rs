//! Side effects of a call, which decide whether a retry is safe.

/// Whether an attempt has changed the server's data. A call can be cancelled at every `await`, so
/// the protocol must update this value before each one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The server has confirmed the request.
    Done,
    /// The request was not sent, or the server has rejected all of it.
    Refused,
    /// The request was sent, and any part of it may have taken effect.
    Unknown,
}

/// Session state that a failed attempt depended on, and that is now lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StateDependency {
    /// No state was lost, so the call can be retried.
    #[default]
    Free,
    /// A transaction or a lock was lost. A retry would have to start from its beginning.
    State,
    /// The transaction that the call should have committed was lost.
    Commit,
}
