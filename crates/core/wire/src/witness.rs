//! Proof that a worker's process has ended. With it, its load moves without waiting for its lease.

use hyperscale_model::WallTime;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

/// The traces by which others can tell that a process has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// Equal for all nodes that may see each other's files; empty if the process has no lock file.
    pub host: String,
    /// Names the file that the process keeps locked. It is random, so it identifies the process.
    pub token: u64,
    /// Set if it runs on Kubernetes.
    #[serde(default)]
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
pub enum Witness {
    /// Respond if this process has certainly ended.
    ProcessSought { process: Process },
    /// The process has certainly ended.
    ProcessEnded { token: u64 },
}
