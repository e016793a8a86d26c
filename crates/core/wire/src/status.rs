//! The status that nodes report about themselves and their datacenter.

use std::collections::BTreeSet;

use hyperscale_model::{
    DatacenterId, Fence, NodeId, OverloadState, OwnHealth, Pressure, Role, Version, WallTime,
};
use hyperscale_plan::Capabilities;
use serde::{Deserialize, Serialize};

use crate::{Demand, NodeLoad, PeerProgress};

/// The status that a gate or a manager sends to its peers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PeerStatus {
    /// Whether its ledger has been bootstrapped; if so, no node may bootstrap another.
    pub is_bootstrapped: bool,
    /// Datacenters that the gate cannot reach.
    pub lost: Vec<DatacenterId>,
    /// Datacenters that the gate reaches, each with its leader.
    pub reached: Vec<ReachedLeader>,
    /// The version of its software.
    pub software: String,
    /// Its display name; empty if not reported.
    pub name: String,
    /// Whether the receiver was removed from the cluster and must stop.
    pub is_removed: bool,
    /// Its overload state.
    pub overload: OverloadState,
    /// Whether it is ready and makes progress.
    pub health: OwnHealth,
    /// Its replication progress.
    pub progress: PeerProgress,
    /// Expiry of its certificate, if it is a gate.
    pub certificate_ends: Option<WallTime>,
}

/// The leader of a datacenter that a gate reaches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReachedLeader {
    /// The leading manager.
    pub node: NodeId,
    /// The fence under which it leads.
    pub fence: Fence,
    /// Its latest status of the datacenter, without the nodes.
    pub status: DatacenterStatus,
}

/// The health and capacity of a datacenter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatacenterStatus {
    /// The datacenter described.
    pub datacenter: DatacenterId,
    /// The leader's fence, if the sender leads.
    pub leading: Option<Fence>,
    /// Orders the sender's statuses.
    pub version: Version,
    /// All managers, alive or not.
    pub managers: u32,
    /// Managers that are alive and not overloaded.
    pub managers_healthy: u32,
    /// The voters of its ledger, as far as the sender knows.
    pub voters: BTreeSet<NodeId>,
    /// Parts that wait for cores.
    pub queue: u32,
    /// Number of available workers.
    pub workers: u32,
    /// Total cores of the workers.
    pub cores: u32,
    /// Cores available for new load.
    pub free_cores: u32,
    /// Its nodes: the sender first, then workers, at most [`NODES_LISTED_MAX`]. If the list is
    /// empty, the previous one still applies.
    pub nodes: Vec<NodeStatus>,
    /// The capacity that jobs need.
    pub demand: Demand,
    /// The highest backpressure that its leader puts on workers.
    pub pressure: Pressure,
    /// Set if the sender reaches no majority of the managers. It lists the workers that have
    /// neither a lease nor any load.
    pub stranded: Option<BTreeSet<NodeId>>,
    /// Its workers by their capabilities, without draining ones; `None` if the groups are too many.
    pub worker_groups: Option<Vec<WorkerGroup>>,
}

/// The workers of a datacenter that have the same capabilities.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerGroup {
    /// What each of them advertises.
    pub capabilities: Capabilities,
    /// Their cores that are available for new load.
    pub free_cores: u32,
}

impl DatacenterStatus {
    /// A copy without the list of nodes, which can be long.
    #[must_use]
    pub fn without_nodes(&self) -> Self {
        Self {
            nodes: Vec::new(),
            datacenter: self.datacenter.clone(),
            voters: self.voters.clone(),
            demand: self.demand.clone(),
            stranded: self.stranded.clone(),
            worker_groups: self.worker_groups.clone(),
            ..*self
        }
    }
}

/// Maximum number of nodes listed in a datacenter's status, so that it fits in a frame.
pub const NODES_LISTED_MAX: usize = 5_000;

/// The version of the software that this node runs.
pub const SOFTWARE: &str = env!("CARGO_PKG_VERSION");

/// A node of a datacenter, as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The node described.
    pub node: NodeId,
    /// Its role in the datacenter.
    pub role: Role,
    /// Its state within that role.
    pub state: NodeState,
    /// Its cores; 0 unless it is a worker.
    pub cores: u32,
    /// Cores available for new load.
    pub free_cores: u32,
    /// The version of its software.
    pub software: String,
    /// Its display name; empty if not reported.
    pub name: String,
    /// Its health and load.
    pub load: NodeLoad,
}

/// The state of a node within its role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// A gate or manager that is the leader.
    Leading,
    /// A gate or manager that is a follower.
    Following,
    /// A worker that accepts work.
    Ready,
    /// A worker that finishes its work and accepts no more.
    Draining,
    /// A worker that has not reported recently or is lost, or a manager that is out of reach.
    Silent,
}
