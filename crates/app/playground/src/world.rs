//! The running nodes of a playground, and the relays between them.
//!
//! Nodes never get each other's real addresses. Each connection (a link) and each gossip datagram
//! passes through a relay, which applies the faults that were injected for that pair of nodes.
//! Nodes are identified by their index in the list of all nodes.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hyperscale_api::{DatacenterView, NodeView};
use hyperscale_client::{Api, ApiError, DEFAULT_GATE};
use hyperscale_model::Role;
use tokio::sync::watch;

use crate::control::{ControlError, ControlRequest};
use crate::directory::create_certificates;
use crate::layout::{NodeAddresses, NodeSpec, Topology, WorkerOptions, free_ports};
use crate::node::Node;
use crate::relay::{LinkConditions, NetworkConditions, Pair, gossip_relay, relay};
use crate::state::{Fault, PlaygroundState, state_file};
use crate::{Error, ErrorKind, path_error};

/// Interval of the readiness checks.
const POLL_EVERY: Duration = Duration::from_millis(50);

/// All nodes, and the relays between them. Dropping this kills the nodes.
#[derive(Debug)]
pub struct Playground {
    /// The program that the nodes run. If the file is replaced, restarted nodes run the new
    /// version.
    binary: PathBuf,
    directory: PathBuf,
    topology: Topology,
    worker_options: WorkerOptions,
    nodes: Vec<Node>,
    /// Messages about exited nodes that [`Self::reap`] has yet to return.
    unreported_exits: Vec<String>,
    relays: Relays,
    /// The injected faults, which the relays watch. Dropping this ends the relays.
    network: watch::Sender<NetworkConditions>,
    /// The UDP port at the default gate address, as a lock between playgrounds. The TCP port is
    /// free for a moment whenever the gate starts, and another playground must not take it then.
    _default_gate_lock: Option<UdpSocket>,
}

impl Playground {
    /// Creates certificates and relays, and starts all nodes. The caller first runs
    /// `prepare_directory`, so that `directory` has no data of an earlier playground.
    pub async fn start(
        topology: Topology,
        worker_options: WorkerOptions,
        directory: &Path,
    ) -> Result<Self, Error> {
        let specs = topology.nodes();
        create_certificates(directory, &specs)?;
        for name in ["data", "certificates"] {
            let path = directory.join(name);
            std::fs::create_dir_all(&path).map_err(|error| path_error(&path, error))?;
        }

        let mut reserved_ports = reserve_ports(&specs)?;
        let default_gate_lock = claim_default_gate_address(&mut reserved_ports);
        let mut nodes = Vec::new();
        for (spec, ports) in specs.into_iter().zip(&reserved_ports) {
            nodes.push(node_at_ports(spec, ports, directory)?);
        }

        let (network, conditions) = watch::channel(NetworkConditions::default());
        let relays = Relays::start(&nodes, &conditions).await.map_err(|error| {
            Error::caused(ErrorKind::Listen, "a relay cannot listen on the loopback", error)
        })?;
        let binary = std::env::current_exe()
            .map_err(|error| Error::caused(ErrorKind::Io, "this program has no path", error))?;
        let mut playground = Self {
            binary,
            directory: directory.to_owned(),
            topology,
            worker_options,
            nodes,
            unreported_exits: Vec::new(),
            relays,
            network,
            _default_gate_lock: default_gate_lock,
        };

        for (index, ports) in reserved_ports.into_iter().enumerate() {
            // The ports are released just before the node binds them.
            drop(ports);
            playground.start_node(index)?;
        }
        // If this process is killed, the next playground finds leftover nodes through this file.
        playground.write_state()?;
        Ok(playground)
    }

    /// Starts or restarts a node.
    fn start_node(&mut self, index: usize) -> Result<(), Error> {
        let addresses = self.addresses_of(index);
        let node = &mut self.nodes[index];
        let mut arguments = node.spec.arguments(&self.directory, &addresses, self.topology.cores);
        match node.spec.role {
            Role::Manager if self.topology.takes_all_cores => arguments.push("--sizing=all".into()),
            Role::Worker => arguments.extend(self.worker_options.arguments()),
            Role::Gate | Role::Manager => {}
        }
        node.start(&self.binary, arguments)
    }

    fn addresses_of(&self, index: usize) -> NodeAddresses {
        let node = &self.nodes[index];
        let mut dialed = Vec::new();
        for &peer in &node.spec.dials {
            if let Some(&relay) = self.relays.links.get(&(index, peer)) {
                dialed.push((self.nodes[peer].spec.role, relay));
            }
        }
        NodeAddresses {
            listen: node.listen,
            advertise: self.relays.gossip[index],
            api: node.api,
            dialed,
        }
    }

    /// Waits until all gates are active and know all datacenters and cores. Fails if a node exits.
    pub async fn until_ready(&mut self) -> Result<(), Error> {
        let gates: Vec<SocketAddr> = self.nodes.iter().filter_map(|node| node.api).collect();
        for address in gates {
            let api = Api::new(vec![address.to_string()], None);
            loop {
                match is_ready(&api, self.topology).await {
                    Ok(true) => break,
                    Ok(false) => {}
                    Err(error) if error.is_transient() => {}
                    Err(error) => {
                        let message = "the request to the gate failed";
                        return Err(Error::caused(ErrorKind::Unreachable, message, error));
                    }
                }

                if let Some(exit_message) = self.reap().into_iter().next() {
                    return Err(Error::new(ErrorKind::Internal, exit_message));
                }
                tokio::time::sleep(POLL_EVERY).await;
            }
        }
        Ok(())
    }

    /// The error for a cluster that is not ready in time.
    pub fn not_ready(&self, within: Duration) -> Error {
        let mut message = format!("the nodes are not ready after {} s", within.as_secs());
        message.extend(self.nodes.iter().map(Node::log_tail));
        Error::new(ErrorKind::Internal, message)
    }

    /// Reaps the nodes that have exited, and returns a message for each.
    pub fn reap(&mut self) -> Vec<String> {
        let mut messages = std::mem::take(&mut self.unreported_exits);
        for node in &mut self.nodes {
            if let Some(status) = node.reap() {
                messages.push(format!("{} exited: {status}{}", node.spec.name, node.log_tail()));
            }
        }
        messages
    }

    /// Executes a request, updates the state file, and returns a description of the action.
    pub async fn execute(&mut self, request: ControlRequest) -> Result<String, ControlError> {
        // A node that has just exited must not count as running.
        self.unreported_exits = self.reap();

        let description = match request {
            // The caller adds the state to every response, so there is nothing to do.
            ControlRequest::List => return Ok(String::new()),
            ControlRequest::Kill { name } => {
                self.node_mut(&name)?.kill()?;
                format!("killed {name}")
            }
            ControlRequest::Freeze { name } => {
                self.node_mut(&name)?.set_frozen(true)?;
                format!("suspended {name}")
            }
            ControlRequest::Thaw { name } => {
                self.node_mut(&name)?.set_frozen(false)?;
                format!("resumed {name}")
            }
            ControlRequest::Restart { name } => {
                // If the node is still running, this kills it first.
                self.start_node(self.index_of(&name)?)?;
                format!("started {name}")
            }
            ControlRequest::Cut { names } => self.cut_network(&names)?,
            ControlRequest::Slow { name, delay } => self.delay_traffic(name, delay)?,
            ControlRequest::Lose { name, loss } => self.drop_gossip(&name, loss)?,
            ControlRequest::Heal => {
                self.network.send_modify(NetworkConditions::clear);
                "removed all faults".to_owned()
            }
        };

        self.write_state()?;
        Ok(description)
    }

    fn cut_network(&self, names: &[String]) -> Result<String, ControlError> {
        let pairs = self.pairs_between(names)?;
        self.change_conditions(&pairs, |conditions| conditions.is_cut = true);
        Ok(match names {
            [one, other] => format!("cut the network between {one} and {other}"),
            _ => format!("cut the network between {} and all other nodes", names.concat()),
        })
    }

    fn delay_traffic(&self, name: String, delay: Duration) -> Result<String, ControlError> {
        let pairs = self.pairs_between(std::slice::from_ref(&name))?;
        self.change_conditions(&pairs, |conditions| conditions.delay = delay);
        Ok(format!("delayed the traffic of {name} by {delay:?} each way"))
    }

    /// Drops a percentage of the gossip of a node or datacenter. Gossip never leaves a datacenter,
    /// so unlike a cut or a delay, this fault affects the pairs within it.
    fn drop_gossip(&self, name: &str, percent: u8) -> Result<String, ControlError> {
        let mut pairs = Vec::new();
        for one in self.indexes_of(name)? {
            for (other, node) in self.nodes.iter().enumerate() {
                if one != other && self.nodes[one].spec.gossips_with(&node.spec) {
                    pairs.push(Pair::of(one, other));
                }
            }
        }

        self.change_conditions(&pairs, |conditions| conditions.loss = percent);
        Ok(format!("dropping {percent} % of the gossip packets of {name}"))
    }

    fn change_conditions(&self, pairs: &[Pair], change: impl Fn(&mut LinkConditions)) {
        self.network.send_modify(|network| {
            for &pair in pairs {
                network.change(pair, &change);
            }
        });
    }

    /// The connected pairs between two sides, each of which is a node or a datacenter. With only
    /// one name, the other side is the rest of the cluster.
    fn pairs_between(&self, names: &[String]) -> Result<Vec<Pair>, ControlError> {
        let mut sides = Vec::new();
        for name in names {
            sides.push(self.indexes_of(name)?);
        }
        if let [side] = sides.as_slice() {
            let rest = (0..self.nodes.len()).filter(|index| !side.contains(index)).collect();
            sides.push(rest);
        }

        let mut pairs = Vec::new();
        if let [one_side, other_side] = sides.as_slice() {
            for &one in one_side {
                for &other in other_side {
                    if one != other && self.are_connected(one, other) {
                        pairs.push(Pair::of(one, other));
                    }
                }
            }
        }
        if pairs.is_empty() {
            return Err(ControlError::NotConnected { names: names.to_vec() });
        }
        Ok(pairs)
    }

    /// Whether two nodes exchange any traffic.
    fn are_connected(&self, one: usize, other: usize) -> bool {
        let dials = |from: usize, to: usize| self.nodes[from].spec.dials.contains(&to);
        let gossip = self.nodes[one].spec.gossips_with(&self.nodes[other].spec);
        gossip || dials(one, other) || dials(other, one)
    }

    fn node_mut(&mut self, name: &str) -> Result<&mut Node, ControlError> {
        let index = self.index_of(name)?;
        Ok(&mut self.nodes[index])
    }

    fn index_of(&self, name: &str) -> Result<usize, ControlError> {
        let index = self.nodes.iter().position(|node| node.spec.name == name);
        index.ok_or_else(|| ControlError::UnknownNode {
            name: name.to_owned(),
            known: self.nodes.iter().map(|node| node.spec.name.clone()).collect(),
        })
    }

    /// The index of a node, or the indexes of all nodes of a datacenter.
    fn indexes_of(&self, name: &str) -> Result<Vec<usize>, ControlError> {
        let in_datacenter: Vec<usize> = (0..self.nodes.len())
            .filter(|&index| self.nodes[index].spec.datacenter.as_deref() == Some(name))
            .collect();
        if in_datacenter.is_empty() { Ok(vec![self.index_of(name)?]) } else { Ok(in_datacenter) }
    }

    /// The current state of all nodes and faults.
    pub fn state(&self) -> PlaygroundState {
        PlaygroundState {
            directory: self.directory.clone(),
            pid: std::process::id(),
            nodes: self.nodes.iter().map(Node::status).collect(),
            faults: self.faults(),
        }
    }

    fn faults(&self) -> Vec<Fault> {
        let name = |index: usize| self.nodes[index].spec.name.clone();
        let network = self.network.borrow();
        let faults = network.all().map(|(pair, conditions)| Fault {
            between: (name(pair.low), name(pair.high)),
            is_cut: conditions.is_cut,
            delay_ms: u64::try_from(conditions.delay.as_millis()).unwrap_or(u64::MAX),
            loss: conditions.loss,
        });
        faults.collect()
    }

    /// Writes the state file.
    pub fn write_state(&self) -> Result<(), Error> {
        let text = serde_json::to_string_pretty(&self.state()).map_err(|error| {
            Error::caused(ErrorKind::Internal, "the state cannot be written", error)
        })?;

        // The rename makes the update atomic.
        let path = state_file(&self.directory);
        let temporary = path.with_extension("part");
        std::fs::write(&temporary, text + "\n").map_err(|error| path_error(&temporary, error))?;
        std::fs::rename(&temporary, &path).map_err(|error| path_error(&path, error))
    }
}

/// The addresses of the relays.
#[derive(Debug)]
struct Relays {
    /// The relay for each link, by the indexes of the dialing and the dialed node.
    links: BTreeMap<(usize, usize), SocketAddr>,
    /// The relay for the gossip to each node.
    gossip: Vec<SocketAddr>,
}

impl Relays {
    async fn start(
        nodes: &[Node],
        network: &watch::Receiver<NetworkConditions>,
    ) -> std::io::Result<Self> {
        let senders = nodes.iter().enumerate().map(|(index, node)| (node.listen, index));
        let senders = Arc::new(senders.collect());

        let mut links = BTreeMap::new();
        let mut gossip = Vec::new();
        for (from, node) in nodes.iter().enumerate() {
            let senders = Arc::clone(&senders);
            gossip.push(gossip_relay(from, node.listen, senders, network.clone()).await?);
            for &to in &node.spec.dials {
                let address = relay(Pair::of(from, to), nodes[to].listen, network.clone()).await?;
                links.insert((from, to), address);
            }
        }
        Ok(Self { links, gossip })
    }
}

/// Listeners that reserve a node's ports until it starts. The first port is for other nodes, and a
/// gate has a second one for its API.
type ReservedPorts = Vec<TcpListener>;

fn reserve_ports(specs: &[NodeSpec]) -> Result<Vec<ReservedPorts>, Error> {
    let port_count = |spec: &NodeSpec| if spec.role == Role::Gate { 2 } else { 1 };
    let mut ports = free_ports(specs.iter().map(port_count).sum(), random_seed()?)
        .map_err(|error| Error::caused(ErrorKind::Listen, "no ports for the nodes", error))?;
    Ok(specs.iter().map(|spec| ports.drain(..port_count(spec)).collect()).collect())
}

/// Moves the first gate's API to the default address if that is free, so that commands find the
/// gate without `--gate`. Returns the lock on the address, unless another playground holds it.
fn claim_default_gate_address(reserved_ports: &mut [ReservedPorts]) -> Option<UdpSocket> {
    let lock = UdpSocket::bind(DEFAULT_GATE).ok()?;
    if let Some(first_node) = reserved_ports.first_mut()
        && let [_, api] = first_node.as_mut_slice()
        && let Ok(()) = lock.local_addr().and_then(hyperscale_system::socket::check_port_is_free)
        && let Ok(listener) = TcpListener::bind(DEFAULT_GATE)
    {
        *api = listener;
    }
    Some(lock)
}

fn node_at_ports(spec: NodeSpec, ports: &ReservedPorts, directory: &Path) -> Result<Node, Error> {
    let mut addresses = ports.iter().filter_map(|port| port.local_addr().ok());
    let Some(listen) = addresses.next() else {
        return Err(Error::new(ErrorKind::Listen, "a port that was just taken has no address"));
    };
    let api = addresses.next();
    Ok(Node::new(spec, listen, api, directory))
}

/// Whether a gate sees all gates, datacenters, and cores.
async fn is_ready(api: &Api, topology: Topology) -> Result<bool, ApiError> {
    let nodes: Vec<NodeView> = api.get("/nodes").await?;
    let gates = nodes.iter().filter(|node| node.role == Role::Gate && node.is_fresh).count();

    let datacenters: Vec<DatacenterView> = api.get("/datacenters").await?;
    let cores = u32::from(topology.workers) * topology.cores;
    let ready = datacenters.iter().filter(|view| view.is_fresh && view.free_cores == cores);
    Ok(gates == usize::from(topology.gates) && ready.count() == usize::from(topology.datacenters))
}

fn random_seed() -> Result<u64, Error> {
    let mut seed = [0; 8];
    getrandom::fill(&mut seed).map_err(|error| {
        Error::caused(ErrorKind::Internal, "the system gives no random numbers", error)
    })?;
    Ok(u64::from_le_bytes(seed))
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_exit_that_a_request_notices_is_reported_once() {
        let directory = tempfile::tempdir().unwrap();
        let topology = Topology {
            gates: 1,
            datacenters: 1,
            managers: 1,
            workers: 1,
            cores: 1,
            takes_all_cores: false,
        };
        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut node = Node::new(topology.nodes().remove(0), address, None, directory.path());
        node.start(Path::new("false"), Vec::new()).unwrap();
        let mut playground = Playground {
            binary: PathBuf::new(),
            directory: directory.path().to_owned(),
            topology,
            worker_options: WorkerOptions::default(),
            nodes: vec![node],
            unreported_exits: Vec::new(),
            relays: Relays { links: BTreeMap::new(), gossip: Vec::new() },
            network: watch::channel(NetworkConditions::default()).0,
            _default_gate_lock: None,
        };

        while playground.nodes[0].status().pid.is_some() {
            tokio::time::sleep(POLL_EVERY).await;
            playground.execute(ControlRequest::List).await.unwrap();
        }

        assert!(playground.reap().concat().contains("exited: exit status: 1"));
        assert!(playground.reap().is_empty());
    }
}
