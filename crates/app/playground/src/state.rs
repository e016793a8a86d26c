//! The state of a playground, and the file that holds it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use hyperscale_model::{NodeId, Role};
use hyperscale_system::process::is_alive;
use serde::{Deserialize, Serialize};

/// The state of a playground, as sent to clients and written to its state file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PlaygroundState {
    /// The directory with the data and the logs.
    pub directory: PathBuf,
    /// ID of the process that owns the nodes.
    pub pid: u32,
    /// All nodes, gates first.
    pub nodes: Vec<NodeStatus>,
    /// The injected faults.
    pub faults: Vec<Fault>,
}

/// The state of one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Such as `dc-0-worker-1`.
    pub name: String,
    /// The node ID, once the node has stored it.
    pub node: Option<NodeId>,
    /// Each node has exactly one role.
    pub role: Role,
    /// `None` for gates.
    pub datacenter: Option<String>,
    /// State of the process.
    pub state: NodeState,
    /// Process ID, unless the process has ended.
    pub pid: Option<u32>,
    /// Address for gossip and, on gates and managers, for links.
    pub listen: SocketAddr,
    /// Address of a gate's API.
    pub api: Option<SocketAddr>,
    /// Path of the log file.
    pub log: PathBuf,
}

/// The state of a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// It runs.
    Running,
    /// It is suspended.
    Frozen,
    /// It has ended.
    Gone,
}

impl NodeState {
    /// The name of the state in lists.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Frozen => "frozen",
            Self::Gone => "gone",
        }
    }
}

/// The injected faults between two nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// Names of the two nodes.
    pub between: (String, String),
    /// All traffic is blocked.
    pub is_cut: bool,
    /// Delay in each direction.
    pub delay_ms: u64,
    /// Percentage of datagrams that are dropped.
    pub loss: u8,
}

pub(crate) fn state_file(directory: &Path) -> PathBuf {
    directory.join("playground.json")
}

/// Describes the nodes that a killed playground has left running, such as `process 71 (gate-0)`.
pub(crate) fn orphaned_nodes(directory: &Path) -> Vec<String> {
    let Some(state) = read_state(&state_file(directory)) else { return Vec::new() };
    let mut orphans = Vec::new();
    for node in state.nodes {
        if let Some(pid) = node.pid
            && is_alive(pid)
        {
            orphans.push(format!("process {pid} ({})", node.name));
        }
    }
    orphans
}

/// Reads a state file if it exists, and logs a warning if it is unreadable.
fn read_state(path: &Path) -> Option<PlaygroundState> {
    let bytes = match std::fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
        Err(error) => {
            tracing::warn!(%error, path = %path.display(), "this file cannot be read");
            return None;
        }
    };
    match serde_json::from_slice(&bytes) {
        Ok(state) => Some(state),
        Err(error) => {
            tracing::warn!(%error, path = %path.display(), "invalid playground state file");
            None
        }
    }
}
