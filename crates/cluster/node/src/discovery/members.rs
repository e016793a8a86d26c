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

use crate::discovery::gossip::{Gossip, Notice, Port};
use crate::discovery::polling::{POLL_EVERY, POLL_SOON, pause};
use crate::discovery::{addresses, own_address};
use crate::error::NodeError;
use crate::security::keys;
use crate::storage::directory::{Identity, Storage};
use crate::telemetry::observe::{Count, Observer, Part};
use crate::{NodeConfig, io};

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
    routes: Vec<(u8, mpsc::Sender<Vec<u8>>)>,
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
    fn encode(&self) -> Result<Metadata, NodeError> {
        let said = |error: &dyn std::error::Error| NodeError::Config(crate::error::chain(error));
        Metadata::new(encode_value(self).map_err(|error| said(&error))?)
            .map_err(|error| said(&error))
    }
}

/// An update about another node, received through gossip.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Rumor {
    /// The node is dead or has left.
    Gone {
        node: NodeId,
    },
    Health {
        node: NodeId,
        said: (Incarnation, Version),
        health: OwnHealth,
    },
}

/// Logs new or changed metadata of a member, and returns the health in it.
fn read_metadata(node: NodeId, metadata: &[u8]) -> Option<Rumor> {
    match decode_value::<MemberMetadata>(metadata) {
        Ok(MemberMetadata { role, datacenter, software, cores, health }) => {
            let own = health.map(|(_, health)| health).unwrap_or_default();
            let (ready, progress) = (own.is_ready, own.is_progressing);
            tracing::info!(%node, %role, datacenter, software, cores, ready, progress, "member metadata received");
            if software != SOFTWARE {
                tracing::warn!(%node, theirs = software, ours = SOFTWARE, "member runs another \
                                                                           version");
            }
            health.map(|(said, health)| Rumor::Health { node, said, health })
        }
        // Another version may use a different encoding.
        Err(error) => {
            tracing::warn!(%node, %error, "unknown member metadata ignored");
            None
        }
    }
}

/// A role driver's handle to its membership.
#[derive(Debug, Clone)]
pub(crate) struct GossipHandle(mpsc::Sender<Input>, watch::Sender<(Version, OwnHealth)>);

impl GossipHandle {
    /// Publishes the role's health. `version` is that of a worker's last report.
    pub(crate) fn publish_health(&self, health: OwnHealth, version: Version) {
        self.1.send_if_modified(|known| std::mem::replace(known, (version, health)).1 != health);
    }

    /// Has the node probed immediately.
    pub(crate) fn link_closed(&self, node: NodeId) {
        if self.0.try_send(Input::LinkClosed { node }).is_err() {
            tracing::debug!(%node, "membership busy or stopped");
        }
    }

    pub(crate) fn leave(&self) {
        if self.0.try_send(Input::Leave).is_err() {
            tracing::debug!("membership busy or stopped");
        }
    }
}

impl Members {
    /// Binds the socket and starts reloading the keys. `None` if this process does not gossip.
    pub(crate) async fn open(
        config: &NodeConfig,
        listening: Option<&watch::Receiver<SocketAddr>>,
        observer: &Arc<Observer>,
    ) -> Result<Option<Self>, NodeError> {
        let Some((directory, held)) = config.certificates.as_ref().and_then(|c| c.gossip()) else {
            return Ok(None);
        };
        if config.listen.is_none() && config.others().next().is_none() {
            return Ok(None);
        }
        let bind = config.listen.unwrap_or_else(|| SocketAddr::from(([0, 0, 0, 0], 0)));
        let socket = UdpSocket::bind(bind).await;
        let socket = socket.map_err(|source| NodeError::Listen { address: bind, source })?;
        let bound = socket.local_addr().map_err(io("cannot read the address of the socket"))?;
        let address = match listening.filter(|_| bind.port() != 0) {
            Some(own) => own.clone(),
            None => own_address::follow(config, bound, observer).await,
        };
        let (changed, keys) = watch::channel(held.keys());
        keys::show(held, observer);
        let (directory, held) = (directory.to_owned(), held.clone());
        let follow = keys::follow(directory, held, changed, Arc::clone(observer));
        tokio::task::spawn_local(follow);
        Ok(Some(Self { socket: Arc::new(socket), address, keys, routes: Vec::new() }))
    }

    /// Adds a role to its cluster. `on_rumor` receives the deaths and the health of other members.
    pub(crate) fn join(
        &mut self,
        config: &NodeConfig,
        storage: &Storage,
        (role, identity): (Role, Identity),
        observer: &Arc<Observer>,
        on_rumor: impl Fn(Rumor) + 'static,
    ) -> Result<Option<GossipHandle>, NodeError> {
        let (cluster, seeds): (String, Vec<String>) = match role {
            Role::Gate => ("gates".to_owned(), config.gates.clone()),
            Role::Manager | Role::Worker => {
                let seeds = config.peers.iter().chain(&config.join).cloned().collect();
                (format!("datacenter/{}", config.datacenter), seeds)
            }
        };
        // Managers and listening gates need no seeds, because others contact them. A worker in a
        // manager's process shares that manager's liveness.
        let is_covered = role == Role::Worker && config.roles.contains(&Role::Manager);
        let accepts_peers =
            role == Role::Manager || (role == Role::Gate && config.listen.is_some());
        if is_covered || (seeds.is_empty() && !accepts_peers) {
            return Ok(None);
        }
        let cluster = format!("{}/{}/{cluster}", config.cluster, config.environment);
        let name = role.as_str();
        let stored = storage.gossip_incarnation(name)?;
        let mut own = self.address.clone();
        let mut settings = Config::new(identity.node, *own.borrow_and_update(), stored);
        if role == Role::Gate {
            settings.reap_after = Config::REAP_GATES;
        }
        let (route, datagrams) = mpsc::channel(QUEUE);
        self.routes.push((tag_of(role), route));
        let port = Port { socket: Arc::clone(&self.socket), tag: tag_of(role), datagrams };
        let store = {
            let storage = storage.clone();
            Box::new(move |incarnation: Incarnation| {
                storage.put_gossip_incarnation(name, incarnation)
            })
        };
        let clock = observer.clock();
        let (gossip, handle) = Gossip::new(
            settings,
            &cluster,
            self.keys.clone(),
            port,
            clock,
            store,
            Arc::clone(observer),
        )?;
        let inputs = handle.inputs;
        let cores = if role == Role::Worker { config.cores } else { 0 };
        let (datacenter, software) = (config.datacenter.to_string(), SOFTWARE.to_owned());
        let metadata = MemberMetadata { role, datacenter, software, cores, health: None };
        metadata.encode()?;
        let (health, changes) = watch::channel((Version::NONE, OwnHealth::default()));
        tokio::task::spawn_local(publish_metadata(
            metadata,
            identity.incarnation,
            changes,
            inputs.clone(),
        ));
        tokio::task::spawn_local(publish_address(own, inputs.clone()));
        tokio::task::spawn_local(resolve(seeds, inputs.clone()));
        tokio::task::spawn_local(async move {
            if let Err(error) = gossip.run().await {
                tracing::error!(error = crate::error::chain(&error), "gossip stopped");
            }
        });
        let (mut notices, observer) = (handle.notices, Arc::clone(observer));
        tokio::task::spawn_local(async move {
            let mut gauges: BTreeMap<NodeId, Count> = BTreeMap::new();
            while let Some(notice) = notices.recv().await {
                let (node, state) = match notice {
                    Notice::StateChanged { node, state, .. } => (node, state),
                    Notice::MetadataChanged { node, metadata } => {
                        read_metadata(node, metadata.as_bytes()).into_iter().for_each(&on_rumor);
                        continue;
                    }
                };
                if let Some(before) = gauges.remove(&node) {
                    observer.decrement(before);
                }
                if let Some(now) = Count::members(state) {
                    observer.count(now);
                    gauges.insert(node, now);
                }
                match state {
                    MemberState::Dead => {
                        observer.count(Count::MemberDead);
                        on_rumor(Rumor::Gone { node });
                    }
                    MemberState::Left => on_rumor(Rumor::Gone { node }),
                    MemberState::Suspect => observer.count(Count::MemberSuspected),
                    MemberState::Alive => observer.count(Count::MemberAlive),
                    MemberState::Unconfirmed => {}
                }
            }
        });
        Ok(Some(GossipHandle(inputs, health)))
    }

    /// Routes each datagram to the roles with its tag.
    pub(crate) async fn receive(self, observer: Arc<Observer>) {
        let mut buffer = [0; DATAGRAM_BYTES_MAX + 2];
        loop {
            let len = match self.socket.recv_from(&mut buffer).await {
                Ok((len, _)) => len,
                Err(error) => {
                    // Usually an ICMP error for a datagram that this node sent earlier.
                    if let Some(held_back) = observer.trouble(Part::Link, "datagrams", "") {
                        tracing::debug!(%error, held_back, "failed to receive a datagram");
                    }
                    continue;
                }
            };
            let Some((tag, sealed)) = buffer[..len].split_first() else { continue };
            for (_, route) in self.routes.iter().filter(|(known, _)| known == tag) {
                if route.try_send(sealed.to_vec()).is_err() {
                    observer.count(Count::DatagramDropped);
                }
            }
        }
    }
}

/// Publishes a role's metadata, and again whenever its health changes.
async fn publish_metadata(
    mut metadata: MemberMetadata,
    incarnation: Incarnation,
    mut changes: watch::Receiver<(Version, OwnHealth)>,
    inputs: mpsc::Sender<Input>,
) {
    loop {
        let (version, health) = *changes.borrow_and_update();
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
async fn resolve(seeds: Vec<String>, inputs: mpsc::Sender<Input>) {
    loop {
        let mut addresses = BTreeSet::new();
        let mut is_resolved = true;
        for seed in &seeds {
            match addresses::addresses(seed).await {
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
