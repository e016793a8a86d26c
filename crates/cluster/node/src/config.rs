//! The settings of a node.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use hyperscale_engine::{PluginRule, Registry, Runtimes, Targets};
use hyperscale_gate::Quota;
use hyperscale_history::{History, Retention};
use hyperscale_manager::Sizing;
use hyperscale_model::{DatacenterId, NodeId, Role};
use hyperscale_plan::{Capabilities, Transcript};
use hyperscale_wire::{Hello, PROTOCOL_MAX, PROTOCOL_MIN};

use crate::error::NodeError;
use crate::roles::samples::Sampling;
use crate::security::tls::Certificates;
use crate::storage::directory::Storage;
use crate::storage::identity::Identity;
use crate::telemetry::otlp::OtlpEndpoint;
use crate::telemetry::span::Source;
use crate::timers::{LedgerTimers, Timers};

/// Settings of a node.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// Display name.
    pub name: String,
    /// The roles that run in this process.
    pub roles: BTreeSet<Role>,
    /// Address to listen on: UDP for gossip and, on managers and gates, TCP for links.
    pub listen: Option<SocketAddr>,
    /// Address at which other nodes reach this one, as `HOST:PORT`, if it differs from `listen`.
    pub advertise: Option<String>,
    /// Addresses of the managers that the gate and the worker dial.
    pub join: Vec<String>,
    /// Addresses of the cluster's gates, with or without this one.
    pub gates: Vec<String>,
    /// Addresses of the datacenter's managers, with or without this one. The gate and the worker
    /// dial them too.
    pub peers: Vec<String>,
    /// These roles only join a ledger, and never create one.
    pub spares: BTreeSet<Role>,
    /// The gate refuses to change the number of voters.
    pub has_fixed_voters: bool,
    /// TLS credentials; required for links to other processes.
    pub certificates: Option<Certificates>,
    /// The cluster's name: nodes of different clusters refuse each other.
    pub cluster: String,
    /// Environment within the cluster.
    pub environment: String,
    /// Datacenter of this node.
    pub datacenter: DatacenterId,
    /// Directory for persistent state. Without it, nothing survives a restart.
    pub data_dir: Option<PathBuf>,
    /// Store of finished runs to use instead of the one in the data directory.
    pub history: Option<History>,
    /// Retention limits for finished runs.
    pub retention: Retention,
    /// Number of cores that the worker offers.
    pub cores: u32,
    /// Memory limit of the worker, in bytes. Defaults to that of the container or the machine.
    pub memory: Option<u64>,
    /// The worker's container on Kubernetes, as `NAMESPACE/POD/CONTAINER`.
    pub container: Option<String>,
    /// The destinations that tests on the worker may connect to.
    pub targets: Targets,
    /// External programs that tests may run on the worker.
    pub plugins: Vec<PluginRule>,
    /// The test languages that the worker supports.
    pub runtimes: Runtimes,
    /// Returns what the worker can run. An operator may set up a browser while the node runs.
    pub capabilities: fn() -> Capabilities,
    /// The protocols that the worker supports in addition to HTTP.
    pub protocols: Registry,
    /// Leases, windows, and timeouts.
    pub timers: Timers,
    /// Lead time of a part's start command, so that all workers start together.
    pub start_margin: Duration,
    /// Set if the gate's only client shows a job's progress just once in each such period. The gate
    /// then skips the live views in between.
    pub progress_period: Option<Duration>,
    /// Collector for traces.
    pub otlp: Option<OtlpEndpoint>,
    /// Limits for the jobs of each client; only gates use them.
    pub quota: Quota,
    /// Each client's share of a datacenter.
    pub allowances: hyperscale_gate::Allowances,
    /// Determines the cores of a job that does not request a number.
    pub sizing: Sizing,
    /// Receives a transcript of the tests on the worker.
    pub transcript: Option<Transcript>,
    /// Destinations of the worker's samples.
    pub sampling: Sampling,
}

impl NodeConfig {
    /// All roles in one process, for a single test.
    #[must_use]
    pub fn local(cores: u32) -> Self {
        Self {
            name: "local".to_owned(),
            roles: BTreeSet::from([Role::Gate, Role::Manager, Role::Worker]),
            listen: None,
            advertise: None,
            join: Vec::new(),
            peers: Vec::new(),
            gates: Vec::new(),
            spares: BTreeSet::new(),
            has_fixed_voters: false,
            certificates: None,
            cluster: "local".to_owned(),
            environment: "local".to_owned(),
            datacenter: DatacenterId::from("local"),
            data_dir: None,
            history: None,
            retention: Retention::DEFAULT,
            cores,
            memory: None,
            container: None,
            targets: Targets::default(),
            // The user who starts a local test can run any program anyway.
            plugins: vec![PluginRule::All],
            runtimes: &[],
            capabilities: Capabilities::default,
            protocols: Registry::default(),
            timers: Timers { window: Duration::from_millis(250), ..Timers::DEFAULT },
            // In-process links have no latency.
            start_margin: Duration::from_millis(2),
            progress_period: None,
            otlp: None,
            quota: Quota::DEFAULT,
            allowances: hyperscale_gate::Allowances::NONE,
            // The user has requested these cores for this one test. A job without a core count
            // therefore gets all cores, not an estimate of its need.
            sizing: Sizing::All,
            transcript: None,
            sampling: Sampling::default(),
        }
    }

    pub(crate) fn has_role(&self, role: Role) -> bool {
        self.roles.contains(&role)
    }

    /// Whether the node's state can never reach another process, by the network or by a disk.
    pub(crate) fn is_self_contained(&self) -> bool {
        self.data_dir.is_none() && self.listen.is_none() && self.other_nodes().next().is_none()
    }

    pub(crate) fn ledger_timers(&self) -> LedgerTimers {
        if self.is_self_contained() { LedgerTimers::WITHOUT_PEERS } else { self.timers.ledger() }
    }

    pub(crate) fn open_storage(&self) -> Result<Storage, NodeError> {
        match &self.data_dir {
            Some(root) => Storage::at(root),
            None => Ok(Storage::ephemeral()),
        }
    }

    /// Describes the cluster that a role belongs to. The text is stored with the role's identity.
    pub(crate) fn describe_cluster(&self, role: Role) -> String {
        let Self { cluster, environment, datacenter, .. } = self;
        match role {
            Role::Gate => format!("cluster {cluster} ({environment})"),
            Role::Manager | Role::Worker => {
                format!("datacenter {datacenter} of cluster {cluster} ({environment})")
            }
        }
    }

    /// The resource attributes of a role's spans.
    pub(crate) fn span_source(&self, role: Role, node: NodeId) -> Source {
        Source {
            role,
            node,
            datacenter: self.datacenter.clone(),
            cluster: self.cluster.clone(),
            environment: self.environment.clone(),
        }
    }

    /// All configured addresses of other nodes.
    pub(crate) fn other_nodes(&self) -> impl Iterator<Item = &String> {
        self.join.iter().chain(&self.peers).chain(&self.gates)
    }

    /// The configured addresses at which `role` looks for managers.
    pub(crate) fn manager_seeds(&self, role: Role) -> Vec<String> {
        // In a process with a gate and a manager, `--join` leads the gate to other datacenters,
        // whose managers would reject this process's worker.
        let is_join_for_gate = self.has_role(Role::Gate) && self.has_role(Role::Manager);
        if is_join_for_gate && role != Role::Gate {
            return self.peers.clone();
        }
        self.join.iter().chain(&self.peers).cloned().collect()
    }

    /// The handshake message with which `role` introduces itself to a node with the role `to`.
    /// The address and the process stamp change over time, so each link adds them later.
    pub(crate) fn hello(&self, identity: Identity, role: Role, to: Role) -> Hello {
        Hello {
            cluster: self.cluster.clone(),
            environment: self.environment.clone(),
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
            node: identity.node,
            role,
            to,
            datacenter: self.datacenter.clone(),
            incarnation: identity.incarnation,
            address: None,
            ports: self.targets.own_ports.iter().copied().filter(|&port| port > 0).collect(),
            process: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_beside_a_gate_and_a_manager_does_not_dial_other_datacenters() {
        let join = vec!["us:7700".to_owned()];
        let peers = vec!["eu:7700".to_owned()];
        let mut config = NodeConfig { join, peers, ..NodeConfig::local(1) };

        assert_eq!(config.manager_seeds(Role::Gate), ["us:7700", "eu:7700"]);
        assert_eq!(config.manager_seeds(Role::Worker), ["eu:7700"]);

        config.roles.remove(&Role::Manager);
        assert_eq!(config.manager_seeds(Role::Worker), ["us:7700", "eu:7700"]);
    }
}
