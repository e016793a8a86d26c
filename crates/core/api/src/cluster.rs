//! The status of a cluster, its datacenters, and its nodes.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::{DatacenterHealth, DatacenterId, Fence, JobId, NodeId, Role, WallTime};
use hyperscale_wire::{Demand, NodeLoad, NodeState};
use serde::{Deserialize, Serialize};

/// Status of the cluster, as seen by one gate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ClusterView {
    /// Responding gate.
    pub gate: NodeId,
    /// Known gates, starting with the responding one.
    pub gates: Vec<GateView>,
    /// Quorum of the gates' ledger.
    pub quorum: QuorumView,
    /// Known datacenters.
    pub datacenters: Vec<LedDatacenterView>,
    /// Gates that own running or recently finished jobs.
    pub owners: Vec<OwnerView>,
    /// Removed nodes, most recent last.
    pub removed: Vec<NodeId>,
    /// Names of named nodes, by node ID.
    #[serde(default)]
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Object"))]
    pub names: BTreeMap<NodeId, String>,
    /// The gates and managers that the gates have recorded, including voters that are away.
    #[serde(default)]
    pub members: Vec<MemberView>,
    /// The responding gate's `--max-duration`, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_duration_ms: Option<u64>,
}

impl ClusterView {
    /// Whether a node is a gate or manager without a vote.
    #[must_use]
    pub fn is_spare(&self, node: NodeId) -> bool {
        let is_spare_gate = self.gates.iter().any(|gate| gate.node == node && !gate.votes);
        let is_spare_manager = self.datacenters.iter().any(|datacenter| {
            datacenter.reached.contains(&node) && !datacenter.voters.contains(&node)
        });

        is_spare_gate || is_spare_manager
    }
}

/// A gate or manager, with its last known address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct MemberView {
    pub node: NodeId,
    /// The datacenter of a manager; null for a gate.
    pub datacenter: Option<DatacenterId>,
    /// The address at which it listens for nodes, as `HOST:PORT`.
    pub address: String,
}

/// A gate, as seen by the responding one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct GateView {
    pub node: NodeId,
    /// The gate is active and can own jobs.
    pub has_session: bool,
    /// The gate votes in the gates' ledger; if not, it is a spare.
    pub votes: bool,
    /// The gate is the leader, as far as known.
    pub leads: bool,
    /// The responding gate has a link to this gate.
    pub is_reached: bool,
    /// Software version; empty if unknown.
    pub software: String,
    /// Node name; empty if it has none.
    #[serde(default)]
    pub name: String,
    /// Milliseconds since the last message from this gate; null if none arrived.
    #[serde(default)]
    pub heard_ms_ago: Option<u64>,
    /// End of its certificate's validity, in milliseconds since 1970; null if unknown.
    #[serde(default)]
    pub certificate_ends: Option<WallTime>,
    /// Its history is complete; if not, it is fetching the rest. Null if unknown.
    #[serde(default)]
    pub has_history: Option<bool>,
}

/// Quorum of the gates' ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct QuorumView {
    /// Number of voting gates.
    pub voters: usize,
    /// Number of gates that shall vote; null if unknown.
    #[serde(default)]
    pub wanted: Option<usize>,
    /// Number of voting gates needed for a decision.
    pub needed: usize,
    /// Number of voting gates that the responding gate can reach, including itself.
    pub reached: usize,
    /// The gates can currently commit entries of the responding gate.
    pub can_decide: bool,
    /// Reason why they cannot, and what to do.
    pub why: Option<String>,
}

/// A datacenter with its leader.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct LedDatacenterView {
    #[serde(flatten)]
    pub view: DatacenterView,
    /// Leading manager.
    pub leader: Option<NodeId>,
    /// Fencing token of the leader; higher tokens are newer.
    #[cfg_attr(feature = "schemas", schemars(with = "Option<u64>"))]
    pub fence: Option<Fence>,
    /// Reachability of the datacenter.
    pub standing: Standing,
    /// Milliseconds since the last message from the leader.
    pub heard_ms_ago: u64,
    /// Managers that vote in the datacenter's ledger, as last reported by the leader.
    pub voters: BTreeSet<NodeId>,
    /// Number of managers that shall vote; null if unknown.
    #[serde(default)]
    pub wanted: Option<usize>,
    /// Voters and spares that are linked to the leader, and the leader itself.
    #[serde(default)]
    pub reached: BTreeSet<NodeId>,
}

/// A gate with the jobs that it owns.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct OwnerView {
    pub gate: NodeId,
    /// Unfinished jobs, oldest first.
    pub live: Vec<JobId>,
    /// Number of recently finished jobs.
    pub ended: usize,
}

/// A datacenter, as seen by a gate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct DatacenterView {
    pub datacenter: DatacenterId,
    /// The gate has current data about the datacenter.
    pub is_fresh: bool,
    /// Number of workers.
    pub workers: u32,
    /// Number of cores of the workers.
    pub cores: u32,
    /// Number of free cores.
    pub free_cores: u32,
    /// Health of the datacenter.
    pub health: DatacenterHealth,
    /// Reason, if the datacenter is not healthy.
    pub reason: Option<String>,
    /// Whether its health is `idle`.
    #[serde(default)]
    pub is_idle: bool,
    /// Round-trip time from the gate, in milliseconds.
    #[serde(default)]
    pub rtt_ms: Option<u64>,
    #[serde(flatten)]
    pub demand: Demand,
}

/// A node, as seen by a gate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct NodeView {
    pub node: NodeId,
    /// Role of the node.
    pub role: Role,
    /// Datacenter of the node, if any.
    pub datacenter: Option<DatacenterId>,
    /// State of the node.
    pub state: NodeState,
    /// The gate has current data about the node's datacenter; otherwise, this is the last known
    /// state.
    pub is_fresh: bool,
    /// Number of cores; 0 unless the node is a worker.
    pub cores: u32,
    /// Number of free cores.
    pub free_cores: u32,
    /// Software version; empty if unknown.
    pub software: String,
    /// Node name; empty if it has none.
    #[serde(default)]
    pub name: String,
    #[serde(flatten)]
    pub load: NodeLoad,
}

/// Reachability of a datacenter from a gate, as it affects the placement of new jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum Standing {
    /// It has never responded.
    Unknown,
    /// It responds to probes.
    Reachable,
    /// It responds again, but has not been stable for long.
    Recovering,
    /// It responds, but its connection is unstable.
    Flapping,
    /// It has not responded recently.
    Suspected,
    /// It has not responded within the timeout.
    Unreachable,
}

impl Standing {
    /// Whether the datacenter currently responds, even if unreliably.
    #[must_use]
    pub const fn is_responding(self) -> bool {
        match self {
            Self::Reachable | Self::Recovering | Self::Flapping => true,
            Self::Unknown | Self::Suspected | Self::Unreachable => false,
        }
    }
}
