//! The fatal errors of a node, and how errors are formatted for the log.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use hyperscale_certs::CertError;
use hyperscale_history::HistoryError;
use hyperscale_ledger::{OpenError, StoreError};
use hyperscale_model::{NewerFormat, NodeId, Role};

/// A fatal error of a node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The data directory cannot be used.
    #[error("{path}: {what}")]
    Disk {
        /// The file or directory.
        path: String,
        /// Description of the failed operation.
        what: &'static str,
        /// The I/O error.
        source: io::Error,
    },
    /// The ledger is missing, or belongs to another node.
    #[error(
        "{}: {node} has voted in this ledger and cannot start without it; restore the file, or \
         remove the whole directory {} to join as a new node",
        path.display(),
        root.display()
    )]
    LedgerLost {
        /// The ledger's file.
        path: PathBuf,
        /// The node that it should belong to.
        node: NodeId,
        /// The data directory.
        root: PathBuf,
        /// The defect of the file.
        source: StoreError,
    },
    /// The history of runs cannot be written.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The ledger cannot start.
    #[error("cannot open the ledger")]
    Ledger(#[from] OpenError),
    /// The ledger has failed. No acknowledged entry is lost, but nothing more can be committed.
    #[error("cannot continue the ledger: {0}")]
    LedgerFailed(String),
    /// A later release wrote a file.
    #[error("cannot open {}", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its format, and the release that it needs.
        source: NewerFormat,
    },
    /// The role cannot decode what its ledger has committed.
    #[error(
        "cannot read {what} of the ledger ({error}); without it, this node would disagree with the \
         others, so it stops; use {needed}"
    )]
    Unreadable {
        /// An entry or the snapshot.
        what: String,
        /// The decoder's message.
        error: String,
        /// The release that can read it.
        needed: String,
    },
    /// The address is in use, or binding it is not permitted.
    #[error("cannot listen on {address} for connections from other nodes")]
    Listen {
        /// The configured address.
        address: SocketAddr,
        /// The error of `bind`.
        source: io::Error,
    },
    /// A thread, socket, or other system resource is unavailable.
    #[error("{what}")]
    Io {
        /// Description of the failed operation.
        what: String,
        /// The I/O error.
        source: io::Error,
    },
    /// The engine's threads do not start.
    #[error("cannot start the load engine")]
    Engine(#[from] hyperscale_engine::CoreError),
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
    /// The node is no longer a member of its cluster.
    #[error(
        "this node was removed from its cluster; to add this machine again, start it as a new node \
         with an empty data directory"
    )]
    Removed,
    /// A peer knows that this node has had entries which its log lacks.
    #[error(
        "the data directory is an old copy: it lacks entries that this node has confirmed to others, \
         so it could vote twice; start the node with an empty data directory, and run `hyperscale \
         cluster remove {node}`"
    )]
    Outdated {
        /// This node.
        node: NodeId,
    },
    /// An older process runs as the same node.
    #[error(
        "the data directory is a copy: the {role} {node} is already running in another process; \
         start this {role} with an empty data directory, or stop the other process first"
    )]
    Cloned {
        /// The role that runs twice.
        role: Role,
        /// Its ID.
        node: NodeId,
    },
    /// Settings contradict each other.
    #[error("{0}")]
    Config(String),
}

impl From<CertError> for NodeError {
    fn from(error: CertError) -> Self {
        match error {
            CertError::Disk { path, what, source } => Self::Disk { path, what, source },
            CertError::Invalid(message) => Self::Config(message),
            CertError::Random(source) => Self::Io { what: NO_RANDOM_NUMBERS.to_owned(), source },
        }
    }
}

pub(crate) const NO_RANDOM_NUMBERS: &str = "cannot get random numbers from the operating system";

/// Returns a function for `map_err` that adds the failed operation to an I/O error.
pub(crate) fn io_error(what: &str) -> impl FnOnce(io::Error) -> NodeError {
    let what = what.to_owned();
    move |source| NodeError::Io { what, source }
}

/// Returns a function for `map_err` that adds the file and the failed operation to an I/O error.
pub(crate) fn disk(path: &Path, what: &'static str) -> impl FnOnce(io::Error) -> NodeError {
    let path = path.display().to_string();
    move |source| NodeError::Disk { path, what, source }
}

/// Returns a function for `map_err` that explains why the ledger of `node` does not open.
pub(crate) fn ledger_error(path: &Path, node: NodeId) -> impl FnOnce(StoreError) -> NodeError {
    let path = path.to_owned();
    move |error| match error {
        StoreError::Missing
        | StoreError::Empty
        | StoreError::Foreign { .. }
        | StoreError::Outdated => {
            let root = path.parent().map(Path::to_owned).unwrap_or_default();
            NodeError::LedgerLost { path, node, root, source: error }
        }
        StoreError::Newer(source) => NodeError::Newer { path, source },
        error => disk(&path, "cannot open the ledger")(io::Error::other(error)),
    }
}

/// Formats an error with its sources.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        source = cause.source();
    }
    text
}
