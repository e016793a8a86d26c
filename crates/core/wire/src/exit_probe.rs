//! Confirms that a worker's process has exited, so that its load can move before its lease expires.

use hyperscale_model::WallTime;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

/// Identifies the lock file and the container by which other nodes can confirm a process's exit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessIdentity {
    /// Equal for all nodes that may see each other's files; empty if the process has no lock file.
    pub host: String,
    /// Names the file that the process keeps locked. It is random, so it identifies the process.
    pub token: u64,
    /// Set if it runs on Kubernetes.
    pub container: Option<Container>,
}

/// The container of a process on Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names are those of Kubernetes")]
pub struct Container {
    pub namespace: String,
    pub pod: String,
    pub name: String,
    /// Start of the process, by the clock of its machine.
    pub started: WallTime,
}

/// Messages between a leading manager and the nodes of its datacenter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
#[expect(missing_docs, reason = "the fields are explained by their types")]
pub enum ExitProbe {
    /// Respond if this process has certainly ended.
    ProcessSought { process: ProcessIdentity },
    /// The process has certainly ended.
    ProcessEnded { token: u64 },
}
