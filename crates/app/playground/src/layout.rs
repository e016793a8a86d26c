//! The nodes of a playground: their names, links, and command lines.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};

use hyperscale_model::Role;

/// The name of a playground's cluster.
pub(super) const CLUSTER: &str = "playground";
/// The datacenter in the certificates of gates, which belong to none.
const GATE_DATACENTER: &str = "local";
/// Lower ports are left to other programs.
const PORT_MIN: u16 = 20_000;

/// The size of a playground.
#[derive(Debug, Clone, Copy)]
pub struct Topology {
    /// Number of gates.
    pub gates: u16,
    /// Number of datacenters.
    pub datacenters: u16,
    /// Number of managers per datacenter.
    pub managers: u16,
    /// Number of workers per datacenter.
    pub workers: u16,
    /// Number of cores per worker.
    pub cores: u32,
    /// Whether a job takes all free cores, instead of those that it needs.
    pub takes_all_cores: bool,
}

/// What the workers of a playground let a job do.
#[derive(Debug, Clone, Default)]
pub struct WorkerOptions {
    /// Whether they run locustfiles.
    pub allows_python: bool,
    /// The directory in which they write raw samples.
    pub samples_dir: Option<PathBuf>,
}

impl WorkerOptions {
    /// Returns the additional command-line arguments of a worker.
    pub(super) fn arguments(&self) -> Vec<String> {
        let mut arguments = Vec::new();
        if self.allows_python {
            arguments.push("--allow-python".to_owned());
        }
        if let Some(directory) = &self.samples_dir {
            arguments.push(format!("--samples-dir={}", directory.display()));
        }
        arguments
    }
}

/// A node's place in the cluster.
#[derive(Debug, Clone)]
pub(super) struct NodeSpec {
    pub(super) name: String,
    pub(super) role: Role,
    /// `None` for a gate.
    pub(super) datacenter: Option<String>,
    /// Indexes of the nodes that this one dials: the managers of its datacenter or, for a gate, the
    /// other gates and all managers.
    pub(super) dials: Vec<usize>,
}

/// The addresses on a node's command line.
pub(super) struct NodeAddresses {
    pub(super) listen: SocketAddr,
    /// The relay to which other nodes send their gossip for this node.
    pub(super) advertise: SocketAddr,
    /// The address of a gate's API.
    pub(super) api: Option<SocketAddr>,
    /// The role of each node that this one dials, and the relay that leads to it.
    pub(super) dialed: Vec<(Role, SocketAddr)>,
}

impl NodeAddresses {
    /// The addresses of the dialed nodes with a role, separated by commas.
    fn peers(&self, wanted: Role) -> String {
        let peers = self.dialed.iter().filter(|(role, _)| *role == wanted);
        peers.map(|(_, address)| address.to_string()).collect::<Vec<_>>().join(",")
    }
}

impl Topology {
    /// All nodes: gates, then each datacenter's managers and workers.
    pub(super) fn nodes(self) -> Vec<NodeSpec> {
        let mut nodes = Vec::new();
        for gate in 0..self.gates {
            nodes.push(node(format!("gate-{gate}"), Role::Gate, None));
        }
        for datacenter in (0..self.datacenters).map(|number| format!("dc-{number}")) {
            for (role, count) in [(Role::Manager, self.managers), (Role::Worker, self.workers)] {
                for number in 0..count {
                    let name = format!("{datacenter}-{}-{number}", role.as_str());
                    nodes.push(node(name, role, Some(datacenter.clone())));
                }
            }
        }

        for from in 0..nodes.len() {
            nodes[from].dials = (0..nodes.len())
                .filter(|&to| to != from && nodes[from].should_dial(&nodes[to]))
                .collect();
        }
        nodes
    }
}

fn node(name: String, role: Role, datacenter: Option<String>) -> NodeSpec {
    NodeSpec { name, role, datacenter, dials: Vec::new() }
}

impl NodeSpec {
    fn should_dial(&self, other: &Self) -> bool {
        match other.role {
            Role::Gate => self.role == Role::Gate,
            Role::Manager => self.role == Role::Gate || self.datacenter == other.datacenter,
            Role::Worker => false,
        }
    }

    /// The datacenter in the node's certificates, which is also the name of their directory.
    pub(super) fn certificate_datacenter(&self) -> &str {
        self.datacenter.as_deref().unwrap_or(GATE_DATACENTER)
    }

    /// Gates gossip with each other, and so do the nodes of a datacenter.
    pub(super) fn gossips_with(&self, other: &Self) -> bool {
        self.datacenter == other.datacenter
    }

    /// The command-line arguments of the node. They follow `hyperscale`, and begin with the role as
    /// the subcommand. `directory` is the playground's, and `cores` applies only to a worker.
    pub(super) fn arguments(
        &self,
        directory: &Path,
        addresses: &NodeAddresses,
        cores: u32,
    ) -> Vec<String> {
        let certificates = directory.join("certificates").join(self.certificate_datacenter());
        let data = directory.join("data").join(&self.name);

        let mut arguments = vec![self.role.as_str().to_owned()];
        // A flag without a value is omitted, such as `--peers` for a single manager.
        let mut flag = |name: &str, value: String| {
            if !value.is_empty() {
                arguments.extend([name.to_owned(), value]);
            }
        };
        flag("--name", self.name.clone());
        flag("--cluster", CLUSTER.to_owned());
        flag("--datacenter", self.certificate_datacenter().to_owned());
        flag("--certs", certificates.display().to_string());
        flag("--data-dir", data.display().to_string());
        flag("--log", "info".to_owned());
        flag("--listen", addresses.listen.to_string());
        // Other nodes send their gossip to a relay, which injects the faults.
        flag("--advertise", addresses.advertise.to_string());
        flag("--api", addresses.api.map(|address| address.to_string()).unwrap_or_default());

        match self.role {
            Role::Gate => {
                flag("--gates", addresses.peers(Role::Gate));
                flag("--join", addresses.peers(Role::Manager));
                // Experiments may send requests faster than the default limit allows.
                flag("--api-rate", "10000".to_owned());
                flag("--api-burst", "10000".to_owned());
            }
            Role::Manager => flag("--peers", addresses.peers(Role::Manager)),
            Role::Worker => {
                flag("--join", addresses.peers(Role::Manager));
                flag("--cores", cores.to_string());
            }
        }
        arguments
    }
}

/// Binds free ports outside the ephemeral range, so that no outgoing connection takes the port of a
/// node during its restart.
pub(super) fn free_ports(count: usize, seed: u64) -> std::io::Result<Vec<TcpListener>> {
    let (first, last) = hyperscale_system::ephemeral_ports();
    // Prefer the ports below the ephemeral range, if there are enough of them.
    let range = if first > PORT_MIN + 1_000 { PORT_MIN..first } else { last..u16::MAX };
    let size = u64::from(range.end - range.start).max(1);

    // A random start keeps concurrent playgrounds from competing for the same ports.
    let from = seed % size;
    let ports = (0..size).filter_map(|step| {
        let step = u16::try_from((from + step) % size).ok()?;
        let address = (Ipv4Addr::LOCALHOST, range.start.checked_add(step)?);
        // Nodes use the same port for gossip.
        UdpSocket::bind(address).ok().and_then(|_free| TcpListener::bind(address).ok())
    });

    let found: Vec<TcpListener> = ports.take(count).collect();
    if found.len() < count {
        let message = format!("there are {} free ports, {count} are needed", found.len());
        return Err(std::io::Error::new(std::io::ErrorKind::AddrNotAvailable, message));
    }
    Ok(found)
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;

    const SHAPE: Topology = Topology {
        takes_all_cores: false,
        gates: 3,
        datacenters: 2,
        managers: 3,
        workers: 2,
        cores: 1,
    };

    fn dialed_by(name: &str) -> Vec<String> {
        let nodes = SHAPE.nodes();
        let node = nodes.iter().find(|node| node.name == name).unwrap();
        node.dials.iter().map(|&index| nodes[index].name.clone()).collect()
    }

    #[test]
    fn each_node_dials_the_right_peers() {
        assert_eq!(SHAPE.nodes().len(), 3 + 2 * (3 + 2));
        assert_eq!(dialed_by("gate-1")[..2], ["gate-0", "gate-2"]);
        assert_eq!(dialed_by("gate-1")[2..].len(), 6, "every manager");
        assert_eq!(dialed_by("dc-1-manager-1"), ["dc-1-manager-0", "dc-1-manager-2"]);
        let own = ["dc-0-manager-0", "dc-0-manager-1", "dc-0-manager-2"];
        assert_eq!(dialed_by("dc-0-worker-1"), own);
    }

    #[test]
    fn arguments_list_the_peers_by_role() {
        let nodes = SHAPE.nodes();
        let at = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let dialed = vec![(Role::Gate, at(1)), (Role::Gate, at(2)), (Role::Manager, at(3))];
        let addresses = NodeAddresses { listen: at(4), advertise: at(6), api: Some(at(5)), dialed };

        let arguments = nodes[0].arguments(Path::new("/p"), &addresses, 1).join(" ");

        assert!(arguments.starts_with("gate "), "{arguments}");
        assert!(
            arguments.contains("--gates 127.0.0.1:1,127.0.0.1:2 --join 127.0.0.1:3"),
            "{arguments}"
        );
        assert!(arguments.contains("--data-dir /p/data/gate-0"), "{arguments}");
    }

    #[test]
    fn ports_are_distinct_and_not_ephemeral() {
        let ports = free_ports(20, 7).unwrap();

        let (first, last) = hyperscale_system::ephemeral_ports();
        let numbers: std::collections::BTreeSet<u16> =
            ports.iter().map(|port| port.local_addr().unwrap().port()).collect();
        assert_eq!(numbers.len(), 20);
        assert!(numbers.iter().all(|port| *port < first || *port >= last), "{numbers:?}");
    }

    #[test]
    fn workers_get_only_the_options_that_are_set() {
        let options = WorkerOptions { allows_python: true, samples_dir: Some("kept".into()) };

        assert_eq!(options.arguments(), ["--allow-python", "--samples-dir=kept"]);
        assert_eq!(WorkerOptions::default().arguments(), Vec::<String>::new());
    }
}
