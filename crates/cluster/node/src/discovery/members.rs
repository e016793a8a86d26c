//! Gossip of all roles of a process, through one socket.
//!
//! Gates form one cluster; the managers and workers of a datacenter form another. The first byte of
//! a datagram identifies the cluster, and the rest is encrypted.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use hyperscale_membership::{Config, DATAGRAM_BYTES_MAX, Input, Keys, MemberState, Metadata};
use hyperscale_model::{Incarnation, NodeId, OwnHealth, Role, Version};
use hyperscale_wire::{SOFTWARE, decode_value, encode_value};
use serde::{Deserialize, Serialize};
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_local;

use crate::NodeConfig;
use crate::discovery::gossip::{Gossip, Handle, Notice, Port};
use crate::discovery::polling::{POLL_EVERY, POLL_SOON, pause};
use crate::discovery::{own_address, seeds};
use crate::error::{NodeError, chain, io_error};
use crate::security::keys;
use crate::storage::directory::Storage;
use crate::storage::identity::Identity;
use crate::telemetry::observe::{Component, Count, Observer};

/// Capacity of each role's datagram queue.
const QUEUE: usize = 1_024;

/// The first byte of the datagrams of a role's cluster.
fn tag_of(role: Role) -> u8 {
    match role {
        Role::Gate => 0,
        Role::Manager | Role::Worker => 1,
    }
}

/// The gossip socket of a process, with a route to each role.
pub(crate) struct Members {
    socket: Arc<UdpSocket>,
    address: watch::Receiver<SocketAddr>,
    /// Encryption keys, shared by all roles.
    keys: watch::Receiver<Keys>,
    routes: Vec<Route>,
}

/// The queue of a role for the datagrams that begin with `tag`.
struct Route {
    tag: u8,
    datagrams: mpsc::Sender<Vec<u8>>,
}

/// The metadata that a member publishes.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct MemberMetadata {
    role: Role,
    datacenter: String,
    software: String,
    /// Zero unless the member is a worker.
    cores: u32,
    /// The role's incarnation and the version of its last report order the updates.
    #[serde(default)]
    health: Option<((Incarnation, Version), OwnHealth)>,
}

impl MemberMetadata {
    fn new(config: &NodeConfig, role: Role) -> Self {
        Self {
            role,
            datacenter: config.datacenter.to_string(),
            software: SOFTWARE.to_owned(),
            cores: if role == Role::Worker { config.cores } else { 0 },
            health: None,
        }
    }

    fn encode(&self) -> Result<Metadata, NodeError> {
        let bytes = encode_value(self).map_err(|error| NodeError::Config(chain(&error)))?;
        Metadata::new(bytes).map_err(|error| NodeError::Config(chain(&error)))
    }
}

/// An update about another node, received through gossip.
#[derive(Debug, Clone, Copy)]
pub(crate) enum MemberUpdate {
    /// The node is dead or has left.
    Gone { node: NodeId },
    /// The node has published its health.
    Health {
        node: NodeId,
        /// Orders the updates of one node.
        version: (Incarnation, Version),
        health: OwnHealth,
    },
}

/// Logs new or changed metadata of a member, and returns the health in it.
fn read_metadata(node: NodeId, metadata: &[u8]) -> Option<MemberUpdate> {
    let MemberMetadata { role, datacenter, software, cores, health } = match decode_value(metadata)
    {
        Ok(decoded) => decoded,
        // Another version may use a different encoding.
        Err(error) => {
            tracing::warn!(%node, %error, "unknown member metadata ignored");
            return None;
        }
    };

    let OwnHealth { is_ready: ready, is_progressing: progress, .. } =
        health.map(|(_, health)| health).unwrap_or_default();
    tracing::info!(
        %node, %role, datacenter, software, cores, ready, progress,
        "member metadata received"
    );
    if software != SOFTWARE {
        tracing::warn!(%node, theirs = software, ours = SOFTWARE, "member runs another version");
    }

    health.map(|(version, health)| MemberUpdate::Health { node, version, health })
}

/// A role driver's handle to its membership.
#[derive(Debug, Clone)]
pub(crate) struct GossipHandle {
    inputs: mpsc::Sender<Input>,
    health: watch::Sender<VersionedHealth>,
}

#[derive(Debug, Clone, Copy)]
struct VersionedHealth {
    version: Version,
    health: OwnHealth,
}

impl GossipHandle {
    /// Publishes the role's health. `version` is that of a worker's last report.
    pub(crate) fn publish_health(&self, health: OwnHealth, version: Version) {
        self.health.send_if_modified(|published| {
            // A new version with the same health is not worth a round of gossip.
            let has_changed = published.health != health;
            *published = VersionedHealth { version, health };
            has_changed
        });
    }

    /// Reports a closed link, which makes the membership probe that node immediately.
    pub(crate) fn link_closed(&self, node: NodeId) {
        if self.inputs.try_send(Input::LinkClosed { node }).is_err() {
            tracing::debug!(%node, "membership busy or stopped");
        }
    }

    pub(crate) fn leave(&self) {
        if self.inputs.try_send(Input::Leave).is_err() {
            tracing::debug!("membership busy or stopped");
        }
    }
}

impl Members {
    /// Binds the socket and starts reloading the keys. `None` if this process does not gossip.
    ///
    /// `listening` is the advertised address of the TCP listener, if this process has one.
    pub(crate) async fn open(
        config: &NodeConfig,
        listening: Option<&watch::Receiver<SocketAddr>>,
        observer: &Arc<Observer>,
    ) -> Result<Option<Self>, NodeError> {
        let gossip_keys =
            config.certificates.as_ref().and_then(|certificates| certificates.gossip());
        let Some((directory, initial_keys)) = gossip_keys else {
            return Ok(None);
        };
        if config.listen.is_none() && config.other_nodes().next().is_none() {
            return Ok(None);
        }

        let bind = config.listen.unwrap_or_else(|| SocketAddr::from(([0, 0, 0, 0], 0)));
        let socket = UdpSocket::bind(bind).await;
        let socket = socket.map_err(|source| NodeError::Listen { address: bind, source })?;
        let bound =
            socket.local_addr().map_err(io_error("cannot read the address of the socket"))?;

        // With a fixed port, gossip has the same address as the listener for links. Otherwise, a
        // task keeps track of the address at which others reach this socket.
        let address = match listening {
            Some(listener_address) if bind.port() != 0 => listener_address.clone(),
            Some(_) | None => own_address::follow(config, bound, observer).await,
        };

        let (changed, keys) = watch::channel(initial_keys.keys());
        keys::report_key_ids(initial_keys, observer);
        spawn_local(keys::follow(
            directory.to_owned(),
            initial_keys.clone(),
            changed,
            Arc::clone(observer),
        ));

        Ok(Some(Self { socket: Arc::new(socket), address, keys, routes: Vec::new() }))
    }

    /// Adds a role to its cluster, or returns `None` if the role does not gossip. `on_update`
    /// receives the deaths and the health of other members.
    pub(crate) fn join(
        &mut self,
        config: &NodeConfig,
        storage: &Storage,
        role: Role,
        identity: Identity,
        observer: &Arc<Observer>,
        on_update: impl Fn(MemberUpdate) + 'static,
    ) -> Result<Option<GossipHandle>, NodeError> {
        let seeds = seeds_of(config, role);
        if !needs_gossip(config, role, &seeds) {
            return Ok(None);
        }

        // Gossip has its own incarnation counter, which also rises when the member refutes a
        // suspicion. `identity.incarnation` only rises when the role starts.
        let stored_incarnation = storage.gossip_incarnation(role.as_str())?;
        let mut own_address = self.address.clone();
        let mut settings =
            Config::new(identity.node, *own_address.borrow_and_update(), stored_incarnation);
        // `reap_after` is the time for which a dead member is remembered. The default is the longer
        // one of managers and workers.
        if role == Role::Gate {
            settings.reap_after = Config::REAP_GATES;
        }

        let storage = storage.clone();
        let store =
            Box::new(move |incarnation| storage.put_gossip_incarnation(role.as_str(), incarnation));
        let port = self.add_port(role);
        let (gossip, Handle { inputs, notices }) = Gossip::new(
            settings,
            &cluster_name(config, role),
            self.keys.clone(),
            port,
            observer.clock(),
            store,
            Arc::clone(observer),
        )?;

        // Metadata that is too large should stop the node now, not a background task later.
        let metadata = MemberMetadata::new(config, role);
        metadata.encode()?;

        let (health, health_changes) = watch::channel(VersionedHealth {
            version: Version::NONE,
            health: OwnHealth::default(),
        });
        spawn_local(publish_metadata(
            metadata,
            identity.incarnation,
            health_changes,
            inputs.clone(),
        ));
        spawn_local(publish_address(own_address, inputs.clone()));
        spawn_local(resolve_seeds(seeds, inputs.clone()));
        spawn_local(run_gossip(gossip));
        spawn_local(forward_notices(notices, Arc::clone(observer), on_update));

        Ok(Some(GossipHandle { inputs, health }))
    }

    /// Gives a role its own channel on the shared socket.
    fn add_port(&mut self, role: Role) -> Port {
        let tag = tag_of(role);
        let (sender, datagrams) = mpsc::channel(QUEUE);
        self.routes.push(Route { tag, datagrams: sender });
        Port { socket: Arc::clone(&self.socket), tag, datagrams }
    }

    /// Routes each datagram to the roles with its tag.
    pub(crate) async fn receive(self, observer: Arc<Observer>) {
        // One extra byte holds the tag. The other keeps an oversized datagram from being truncated
        // to a valid length.
        let mut buffer = [0; DATAGRAM_BYTES_MAX + 2];
        loop {
            let len = match self.socket.recv_from(&mut buffer).await {
                Ok((len, _)) => len,
                Err(error) => {
                    // Usually an ICMP error for a datagram that this node sent earlier.
                    if let Some(held_back) = observer.record_error(Component::Link, "datagrams", "")
                    {
                        tracing::debug!(%error, held_back, "failed to receive a datagram");
                    }
                    continue;
                }
            };

            let Some((tag, sealed)) = buffer[..len].split_first() else { continue };
            for route in self.routes.iter().filter(|route| route.tag == *tag) {
                if route.datagrams.try_send(sealed.to_vec()).is_err() {
                    observer.count(Count::DatagramDropped);
                }
            }
        }
    }
}

/// The name of the gossip cluster that a role belongs to.
fn cluster_name(config: &NodeConfig, role: Role) -> String {
    let NodeConfig { cluster, environment, datacenter, .. } = config;
    match role {
        Role::Gate => format!("{cluster}/{environment}/gates"),
        Role::Manager | Role::Worker => format!("{cluster}/{environment}/datacenter/{datacenter}"),
    }
}

/// The configured addresses through which a role finds the other members.
fn seeds_of(config: &NodeConfig, role: Role) -> Vec<String> {
    match role {
        Role::Gate => config.gates.clone(),
        Role::Manager | Role::Worker => config.peers.iter().chain(&config.join).cloned().collect(),
    }
}

fn needs_gossip(config: &NodeConfig, role: Role, seeds: &[String]) -> bool {
    match role {
        // Managers and listening gates need no seeds, because others contact them.
        Role::Manager => true,
        Role::Gate => !seeds.is_empty() || config.listen.is_some(),
        // A worker in a manager's process shares that manager's liveness.
        Role::Worker => !seeds.is_empty() && !config.has_role(Role::Manager),
    }
}

async fn run_gossip(gossip: Gossip) {
    if let Err(error) = gossip.run().await {
        tracing::error!(error = chain(&error), "gossip stopped");
    }
}

/// Counts the changes of other members in the metrics, and passes deaths and health to the role.
async fn forward_notices(
    mut notices: mpsc::Receiver<Notice>,
    observer: Arc<Observer>,
    on_update: impl Fn(MemberUpdate),
) {
    let mut metrics = MemberMetrics { observer, gauges: BTreeMap::new() };

    while let Some(notice) = notices.recv().await {
        match notice {
            Notice::StateChanged { node, state, .. } => {
                metrics.record_state(node, state);
                if matches!(state, MemberState::Dead | MemberState::Left) {
                    on_update(MemberUpdate::Gone { node });
                }
            }
            Notice::MetadataChanged { node, metadata } => {
                if let Some(update) = read_metadata(node, metadata.as_bytes()) {
                    on_update(update);
                }
            }
        }
    }
}

struct MemberMetrics {
    observer: Arc<Observer>,
    /// The gauge in which each member is currently counted.
    gauges: BTreeMap<NodeId, Count>,
}

impl MemberMetrics {
    fn record_state(&mut self, node: NodeId, state: MemberState) {
        if let Some(old_gauge) = self.gauges.remove(&node) {
            self.observer.decrement(old_gauge);
        }
        if let Some(new_gauge) = Count::members(state) {
            self.observer.count(new_gauge);
            self.gauges.insert(node, new_gauge);
        }

        match state {
            MemberState::Dead => self.observer.count(Count::MemberDead),
            MemberState::Suspect => self.observer.count(Count::MemberSuspected),
            MemberState::Alive => self.observer.count(Count::MemberAlive),
            MemberState::Left | MemberState::Unconfirmed => {}
        }
    }
}

/// Publishes a role's metadata, and again whenever its health changes.
async fn publish_metadata(
    mut metadata: MemberMetadata,
    incarnation: Incarnation,
    mut changes: watch::Receiver<VersionedHealth>,
    inputs: mpsc::Sender<Input>,
) {
    loop {
        let VersionedHealth { version, health } = *changes.borrow_and_update();
        metadata.health = Some(((incarnation, version), health));
        let input = match metadata.encode() {
            Ok(encoded) => Input::SetMetadata(encoded),
            Err(error) => return tracing::error!(%error, "gossip cannot describe this node"),
        };
        if inputs.send(input).await.is_err() || changes.changed().await.is_err() {
            return; // The node has left.
        }
    }
}

/// Resolves the seeds periodically, because their addresses may change.
async fn resolve_seeds(seeds: Vec<String>, inputs: mpsc::Sender<Input>) {
    loop {
        let mut addresses = BTreeSet::new();
        let mut is_resolved = true;
        for seed in &seeds {
            match seeds::resolve(seed).await {
                Ok(found) => addresses.extend(found),
                Err(error) => {
                    is_resolved = false;
                    tracing::debug!(%seed, %error, "failed to resolve a peer");
                }
            }
        }

        if inputs.send(Input::Peers(addresses)).await.is_err() {
            return; // The node has left.
        }
        pause(if is_resolved { POLL_EVERY } else { POLL_SOON }).await;
    }
}

/// Notifies the membership when the address of this node changes.
async fn publish_address(mut own: watch::Receiver<SocketAddr>, inputs: mpsc::Sender<Input>) {
    while own.changed().await.is_ok() {
        let address = *own.borrow_and_update();
        if inputs.send(Input::Moved(address)).await.is_err() {
            return; // The node has left.
        }
    }
}
