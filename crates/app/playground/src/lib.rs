//! A whole cluster as processes of this binary on the loopback, with faults to inject.
//!
//! One process starts, owns, and stops all nodes. It relays the traffic between them, so that it
//! can be blocked, delayed, or dropped. Other processes control it through a socket in its
//! directory, whose permissions restrict access.
//!
//! The owning process calls [`prepare_directory`], and starts a [`Playground`] of a given
//! [`Topology`]. It then receives each [`ControlRequest`] from its [`ControlServer`], executes it,
//! and responds with the new [`PlaygroundState`]. The other processes call [`send_request`].

#![expect(clippy::missing_errors_doc, reason = "`ErrorKind` lists the causes")]

mod control;
mod directory;
mod layout;
mod node;
mod relay;
mod state;
mod world;

use std::path::Path;

pub use crate::control::{
    ControlError, ControlRequest, ControlServer, Responder, remove_runtime_files, send_request,
};
pub use crate::directory::prepare_directory;
pub use crate::layout::{Topology, WorkerOptions};
pub use crate::state::{Fault, NodeState, NodeStatus, PlaygroundState};
pub use crate::world::Playground;

/// If this variable is set, a node leaves when its standard input closes, which happens however its
/// parent process ends.
pub const OWNED_VARIABLE: &str = "HYPERSCALE_OWNED";

/// A failure of a playground.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// Determines the exit code.
    pub kind: ErrorKind,
    message: String,
    source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

/// The category of an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The request is invalid.
    Invalid,
    /// A file or a process cannot be used.
    Io,
    /// No port is free.
    Listen,
    /// The playground or its gate does not respond.
    Unreachable,
    /// A node or the system misbehaves.
    Internal,
}

impl Error {
    fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), source: None }
    }

    fn caused(
        kind: ErrorKind,
        message: &str,
        cause: impl std::error::Error + Send + Sync + 'static,
    ) -> Self {
        Self { kind, message: message.to_owned(), source: Some(Box::new(cause)) }
    }
}

fn path_error(path: &Path, error: std::io::Error) -> Error {
    Error::caused(ErrorKind::Io, &format!("cannot use {}", path.display()), error)
}
