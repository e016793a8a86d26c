//! The gate and the managers of `--on ssh`. They run in this process, so they cannot outlive it.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use hyperscale_client::Api;
use hyperscale_model::{DatacenterId, Role};
use hyperscale_node::{Certificates, Node, NodeConfig, Timers};
use hyperscale_provision::Keys;
use hyperscale_provision::ssh::ControlPlane;

use crate::exit::{Exit, Failure, start_failure};
use crate::local;

/// How far ahead a start is scheduled, so that distant workers start together.
const START_MARGIN: Duration = Duration::from_millis(200);

/// One node for each datacenter. Dropping this stops them.
pub(crate) struct ControlNodes {
    /// The gate is first, so that it stops before it can miss a manager.
    _nodes: Vec<Node>,
    /// The token for the gate's API.
    pub(crate) token: String,
}

impl ControlNodes {
    /// Starts the nodes on loopback ports, and returns them with their addresses.
    pub(crate) async fn start(
        keys: &Keys,
        datacenters: &[String],
    ) -> Result<(Self, ControlPlane), Failure> {
        // The gate shares the first node, and dials the other managers, so they start before it.
        let mut nodes = Vec::new();
        let mut managers: Vec<SocketAddr> = Vec::new();
        for (index, datacenter) in datacenters.iter().enumerate().rev() {
            let mut config = manager_config(datacenter, read_certificates(keys, index)?);
            if index == 0 {
                config.roles.insert(Role::Gate);
                config.join = managers.iter().map(SocketAddr::to_string).collect();
            }

            let node = Node::start(config).map_err(|error| start_failure(&error))?;
            let address = node
                .listening()
                .ok_or_else(|| Failure::new(Exit::Internal, "a manager has no address"))?;
            managers.insert(0, address);
            nodes.insert(0, node);
        }

        let (api_address, token) = local::serve(&nodes[0]).await?;
        let gate = Api::new(vec![api_address.to_string()], Some(token.clone()));
        Ok((Self { _nodes: nodes, token }, ControlPlane { gate, managers }))
    }
}

/// The files are removed at once, so that a killed process leaves no keys behind.
fn read_certificates(keys: &Keys, index: usize) -> Result<Certificates, Failure> {
    let directory = keys.write_control_certificates(index)?;
    Certificates::read(directory.path()).map_err(|error| start_failure(&error))
}

/// A loopback address of this machine means something else on a host, so workers must not learn one.
/// A manager sends them only its peers and its `targets.own_ports`, and this one has neither.
fn manager_config(datacenter: &str, certificates: Certificates) -> NodeConfig {
    NodeConfig {
        roles: BTreeSet::from([Role::Manager]),
        listen: Some(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))),
        certificates: Some(certificates),
        // These three are the defaults of `hyperscale worker`.
        cluster: "hyperscale".to_owned(),
        environment: "default".to_owned(),
        timers: Timers::DEFAULT,
        datacenter: DatacenterId::from(datacenter),
        start_margin: START_MARGIN,
        ..NodeConfig::local(1)
    }
}
