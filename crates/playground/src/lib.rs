//! A whole cluster as processes of this binary on the loopback, with faults to inject.
//!
//! One process starts all nodes, owns them, and ends them. Between any two nodes that talk stand
//! relays of it, so that what they say can be cut, slowed and lost. Other processes ask it over a socket in
//! its directory: only whoever may use that directory can.

#![expect(clippy::missing_errors_doc, reason = "`Kind` lists the causes")]

mod control;
mod directory;
mod layout;
mod relay;
mod world;

pub use control::{Asker, Control, Wish, ask, forget};
pub use directory::prepare;
pub use layout::Shape;
pub use world::{Fault, NodeState, Seen, SeenNode, World};

/// If this variable is set, a node leaves when its standard input ends: with whoever started it,
/// however that ends.
pub const OWNED: &str = "HYPERSCALE_OWNED";

/// Why a playground failed.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub struct Error {
    /// The kind of its cause.
    pub kind: Kind,
    what: String,
    source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

/// The kinds of causes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// What was asked for cannot be done.
    Invalid,
    /// A file or a process cannot be used.
    Io,
    /// No port is free.
    Listen,
    /// The playground or its gate does not answer.
    Unreachable,
    /// A node or the system misbehaves.
    Internal,
}

impl Error {
    fn new(kind: Kind, what: impl Into<String>) -> Self {
        Self { kind, what: what.into(), source: None }
    }

    fn caused(
        kind: Kind,
        what: &str,
        cause: impl std::error::Error + Send + Sync + 'static,
    ) -> Self {
        Self { kind, what: what.to_owned(), source: Some(Box::new(cause)) }
    }
}
