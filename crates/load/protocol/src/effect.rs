//! What a try has done at its server, and what it has needed there.

/// What a try has done to the server's data. A protocol keeps it true at every `await`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The server has confirmed it.
    Done,
    /// It was not sent, or the server has declined all of it.
    Refused,
    /// It was sent, and any part of it may have taken effect.
    Unknown,
}

/// The state of the session that a try has needed, and that is gone now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Binding {
    /// None, so the call can be repeated.
    #[default]
    Free,
    /// A transaction or a lock. Only a repetition from its beginning makes sense.
    State,
    /// A transaction that the call was to commit.
    Commit,
}
