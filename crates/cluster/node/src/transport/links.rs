//! The links of one role.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use hyperscale_engine::Addresses;
use hyperscale_ledger::Ledger;
use hyperscale_model::{Incarnation, NodeId, Role, Time};
use hyperscale_wire::{BetweenPeers, Hello, Message};

use crate::discovery::advertised::AdvertisedNodes;
use crate::discovery::members::GossipHandle;
use crate::discovery::voter_list::Founding;
use crate::error::chain;
use crate::telemetry::observe::{Count, Observer, Part};
use crate::telemetry::readiness::{AwaitedNodes, HealthReport, VoterStatus};
use crate::transport::link::{LinkEvent, Outbox, PushOutcome};

/// Maximum number of gate and manager IDs that are reserved.
const RESERVED_IDS_MAX: usize = 1_000;
/// Maximum number of ports per hello.
const PORTS_MAX: usize = 16;
/// Maximum number of linked nodes that are reported to a peer.
const LINKED_MAX: usize = 10_000;

#[derive(Debug)]
pub(crate) struct Links {
    up: BTreeMap<NodeId, OpenLink>,
    /// Gates and managers that have had a link. No other role may use their IDs while they are
    /// away.
    reserved_ids: BTreeMap<NodeId, Role>,
    observer: Arc<Observer>,
    /// Receives closed links and the role's health.
    pub(crate) gossip_handle: Option<GossipHandle>,
    /// Managers, as a gate or worker knows them.
    pub(crate) advertised: AdvertisedNodes,
    /// The other voters of a gate or manager.
    pub(crate) peers: AdvertisedNodes,
    pub(crate) founding: Founding,
    awaited: AwaitedNodes,
    /// The last logged numbers of all voters and of linked voters.
    voters: (usize, usize),
    /// The addresses at which nodes of the cluster listen.
    pub(crate) cluster: Addresses,
}

#[derive(Debug)]
struct OpenLink {
    role: Role,
    certificate: Option<String>,
    incarnation: Incarnation,
    /// The advertised address of a manager or a gate.
    address: Option<SocketAddr>,
    /// The addresses at which the peer's process listens.
    listens: BTreeSet<SocketAddr>,
    outbox: Outbox,
}

/// The inputs to the readiness of a gate or manager that only its driver knows.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RoleStatus {
    pub(crate) role: Role,
    pub(crate) node: NodeId,
    pub(crate) is_leaving: bool,
    pub(crate) takes_part: bool,
}

/// The effect of a link event on a role.
#[derive(Debug)]
pub(crate) enum Change {
    Up(Box<Hello>),
    Message(NodeId, Box<Message>),
    Down(NodeId),
    /// The event was handled here, or concerns a replaced link.
    Nothing,
}

impl Links {
    pub(crate) fn new(observer: Arc<Observer>) -> Self {
        let now = observer.clock().now();
        let cluster = Addresses::default();
        Self {
            up: BTreeMap::new(),
            reserved_ids: BTreeMap::new(),
            observer,
            gossip_handle: None,
            advertised: AdvertisedNodes::new(now),
            peers: AdvertisedNodes::new(now),
            founding: Founding::Allowed { voters: None },
            awaited: AwaitedNodes::default(),
            voters: (0, 0),
            cluster,
        }
    }

    pub(crate) fn on(&mut self, event: LinkEvent) -> Change {
        match event {
            LinkEvent::Up { peer, certificate, address: ip, outbox } => {
                let Hello { node, role, incarnation, address, .. } = *peer;
                let ports = peer.ports.iter().take(PORTS_MAX);
                let listens: BTreeSet<SocketAddr> = (ip.into_iter())
                    .flat_map(|ip| ports.clone().map(move |&port| (ip, port).into()))
                    .collect();
                self.cluster.add(listens.iter().copied());
                // A certificate does not contain a node ID. So a link that claims a linked ID must
                // present the same certificate, or it could disconnect another node.
                let is_claimed = self
                    .up
                    .get(&node)
                    .is_some_and(|up| up.role != role || up.certificate != certificate)
                    || self.reserved_ids.get(&node).is_some_and(|known| *known != role);
                if is_claimed {
                    outbox.close();
                    if let Some(held_back) = self.observer.trouble(Part::Link, "claimed", node) {
                        tracing::error!(
                            peer = %peer, held_back,
                            "link rejected, another certificate already uses this node ID"
                        );
                    }
                    return Change::Nothing;
                }
                if matches!(role, Role::Gate | Role::Manager) {
                    if self.reserved_ids.len() >= RESERVED_IDS_MAX {
                        self.reserved_ids.retain(|known, _| self.up.contains_key(known));
                    }
                    self.reserved_ids.insert(node, role);
                }
                // A node may reconnect before its old link times out; the new link wins.
                if let Some(old) = self.up.insert(
                    node,
                    OpenLink { role, certificate, incarnation, address, listens, outbox },
                ) {
                    old.outbox.close();
                    self.observer.decrement(Count::linked(role));
                }
                self.observer.count(Count::linked(role));
                self.awaited.on_up(node);
                self.review_advertised();
                if role == peer.to {
                    self.add_peers(address.map(|address| (node, address)));
                    self.send_links(node, role);
                }
                tracing::info!(peer = %peer, "link up");
                Change::Up(peer)
            }
            LinkEvent::Message { from, outbox, message } => match self.up.get(&from) {
                Some(up) if up.outbox.is(&outbox) => {
                    if let Message::Managers { addresses, closed } = *message {
                        self.cluster.add(closed.into_iter().chain(addresses.values().copied()));
                        self.advertised.add(addresses, |node| self.up.contains_key(&node));
                        return Change::Nothing;
                    }
                    if let Message::BetweenPeers(BetweenPeers::Links { peers, linked }) = *message {
                        let unlinked = linked.into_iter().filter(|it| !self.up.contains_key(it));
                        self.awaited.add(self.observer.clock().now(), unlinked.take(LINKED_MAX));
                        self.add_peers(peers);
                        return Change::Nothing;
                    }
                    self.advertised.observe(self.observer.clock().now(), &message);
                    Change::Message(from, message)
                }
                // Sent over a replaced link, possibly before the peer's restart.
                Some(_) | None => {
                    self.observer.count(Count::DroppedOldLink);
                    Change::Nothing
                }
            },
            LinkEvent::Unknown { from, error } => {
                self.observer.count(Count::DroppedUnknown);
                if let Some(held_back) = self.observer.trouble(Part::Link, "unknown message", from)
                {
                    let error = chain(&error);
                    tracing::warn!(%from, error, held_back, "unknown message skipped, sent by \
                                                             another version");
                }
                Change::Nothing
            }
            LinkEvent::Down { peer, outbox } => match self.up.get(&peer) {
                Some(up) if up.outbox.is(&outbox) => self.take_down(peer),
                Some(_) | None => Change::Nothing,
            },
            LinkEvent::DialBackRequested { peer, certificate } => {
                let up = self.up.get(&peer.node);
                if up.is_some_and(|up| up.role != peer.role || up.certificate != certificate) {
                    return Change::Nothing;
                }
                // The machine of its last run may have vanished without closing the link.
                let has_restarted = up.is_some_and(|up| up.incarnation < peer.incarnation);
                self.add_peers(peer.address.map(|address| (peer.node, address)));
                if has_restarted { self.take_down(peer.node) } else { Change::Nothing }
            }
            LinkEvent::Itself => {
                self.founding.allow();
                Change::Nothing
            }
        }
    }

    fn take_down(&mut self, peer: NodeId) -> Change {
        let Some(up) = self.up.remove(&peer) else { return Change::Nothing };
        up.outbox.close();
        self.observer.decrement(Count::linked(up.role));
        self.review_advertised();
        tracing::info!(%peer, "link down");
        if let Some(gossip_handle) = &self.gossip_handle {
            gossip_handle.link_closed(peer);
        }
        Change::Down(peer)
    }

    fn review_advertised(&mut self) {
        self.advertised.review(|node| self.up.contains_key(&node));
        self.peers.review(|node| self.up.contains_key(&node));
    }

    fn add_peers(&mut self, addresses: impl IntoIterator<Item = (NodeId, SocketAddr)>) {
        self.peers.add(addresses, |node| self.up.contains_key(&node));
    }

    /// The linked nodes of a role, with their addresses.
    fn addresses(&self, role: Role) -> impl Iterator<Item = (NodeId, SocketAddr)> {
        let of_role = self.up.iter().filter(move |(_, up)| up.role == role);
        of_role.filter_map(|(&node, up)| Some((node, up.address?)))
    }

    /// Reports the other links to a new peer. No updates follow, because later nodes dial it.
    fn send_links(&self, new: NodeId, role: Role) {
        let peers = self.addresses(role).filter(|(node, _)| *node != new).collect();
        let linked = self.up.keys().copied().filter(|node| *node != new).take(LINKED_MAX).collect();
        self.send(new, &BetweenPeers::Links { peers, linked }.into());
    }

    /// The readiness of the gate or manager whose links these are.
    pub(crate) fn report(
        &mut self,
        now: Time,
        ledger: &Ledger,
        RoleStatus { role, node, is_leaving, takes_part }: RoleStatus,
    ) -> HealthReport {
        let voters = &ledger.electorate().voters;
        let is_reached = |voter: &&NodeId| **voter == node || self.up.contains_key(voter);
        let reached = voters.iter().filter(is_reached).count();
        let spares = ledger.electorate().learners.len();
        for (count, value) in
            Count::members_of(role).into_iter().zip([voters.len(), reached, spares])
        {
            self.observer.set(count, value as u64);
        }
        if std::mem::replace(&mut self.voters, (voters.len(), reached)) != (voters.len(), reached) {
            let (known, needed) = (voters.len(), hyperscale_ledger::quorum(voters.len()));
            tracing::info!(known, active = reached, needed, "active voters changed");
        }
        let report = VoterStatus {
            is_leaving,
            is_unlisted: matches!(self.founding, Founding::Unlisted { .. }),
            voters: voters.len(),
            reached,
            votes: voters.contains(&node),
            standing: ledger.standing(now),
            takes_part,
            awaited: self.awaited.count(now),
        }
        .report();
        if report.readiness.is_ok() {
            self.awaited.end();
        }
        report
    }

    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        self.up.contains_key(&node)
    }

    /// Passes a letter through a manager. One from a worker goes to all gates, because the client
    /// may use any of them.
    pub(crate) fn relay(&self, from: NodeId, mut letter: Box<hyperscale_wire::Letter>) {
        if self.has_role(from, Role::Worker) {
            letter.worker = from;
            let message = Message::Letter(letter);
            let gates = self.up.iter().filter(|(_, link)| link.role == Role::Gate);
            gates.for_each(|(gate, _)| self.send(*gate, &message));
        } else if self.has_role(letter.worker, Role::Worker) {
            self.send(letter.worker, &Message::Letter(letter));
        }
    }

    /// Whether there is a link to this node in this role.
    pub(crate) fn has_role(&self, node: NodeId, role: Role) -> bool {
        self.up.get(&node).is_some_and(|link| link.role == role)
    }

    /// Sends, if there is a link: roles send again what is not acknowledged.
    pub(crate) fn send(&self, to: NodeId, message: &Message) {
        let Some(OpenLink { outbox, .. }) = self.up.get(&to) else {
            self.observer.count(Count::DroppedNoLink);
            return;
        };
        let name = message.name();
        match outbox.push(message) {
            Ok(PushOutcome::Fits) => {}
            Ok(PushOutcome::OldestDropped { is_control }) => {
                let dropped =
                    if is_control { Count::DroppedSlowControl } else { Count::DroppedSlow };
                self.observer.count(dropped);
                if let Some(held_back) = self.observer.trouble(Part::Link, "slow", to) {
                    tracing::warn!(%to, is_control, held_back, "frames dropped on a slow link");
                }
            }
            Err(error) => {
                if let Some(held_back) = self.observer.trouble(Part::Link, name, to) {
                    tracing::error!(%to, message = name, %error, held_back, "cannot send the \
                                                                             message");
                }
            }
        }
    }

    /// Sends the linked managers and the cluster's listening addresses to a new gate or worker. If
    /// the new node is a gate or manager, all gates and workers receive them.
    pub(crate) fn advertise_managers(&self, new: NodeId) {
        let addresses: BTreeMap<_, _> = self.addresses(Role::Manager).collect();
        let closed: BTreeSet<_> = (self.up.values())
            .filter(|up| up.role != Role::Worker)
            .flat_map(|up| up.listens.iter().copied())
            .collect();
        if addresses.is_empty() && closed.is_empty() {
            return;
        }
        let is_broadcast = self.up.get(&new).is_some_and(|up| up.role != Role::Worker);
        let message = Message::Managers { addresses, closed };
        for (&node, up) in &self.up {
            if up.role != Role::Manager && (is_broadcast || node == new) {
                self.send(node, &message);
            }
        }
    }

    /// Announces through gossip that the role is leaving.
    pub(crate) fn announce_leaving(&self) {
        if let Some(gossip_handle) = &self.gossip_handle {
            gossip_handle.leave();
        }
    }

    pub(crate) fn close(&mut self) {
        for OpenLink { role, outbox, .. } in std::mem::take(&mut self.up).into_values() {
            outbox.close();
            self.observer.decrement(Count::linked(role));
        }
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::{BlobHash, DatacenterId};
    use hyperscale_wire::{BlobTransfer, GateToManager};

    use super::*;

    fn up(incarnation: u64) -> (LinkEvent, Outbox) {
        up_as(Role::Worker, "own", incarnation)
    }

    fn up_as(role: Role, certificate: &str, incarnation: u64) -> (LinkEvent, Outbox) {
        let outbox = Outbox::default();
        let peer = Box::new(Hello {
            cluster: "c".to_owned(),
            environment: "e".to_owned(),
            protocol_min: 1,
            protocol_max: 1,
            node: NodeId(7),
            role,
            to: Role::Manager,
            datacenter: DatacenterId::from("eu"),
            incarnation: Incarnation(incarnation),
            address: None,
            ports: Vec::new(),
            process: None,
        });
        let certificate = Some(certificate.to_owned());
        (LinkEvent::Up { peer, certificate, address: None, outbox: outbox.clone() }, outbox)
    }

    fn probe(outbox: &Outbox, number: u64) -> LinkEvent {
        let message = Box::new(Message::GateToManager(GateToManager::Probe {
            number,
            removed: Vec::new(),
            wanted: None,
            silent_leader: None,
        }));
        LinkEvent::Message { from: NodeId(7), outbox: outbox.clone(), message }
    }

    #[test]
    fn reg_02_messages_of_a_replaced_link_are_dropped() {
        let mut links = Links::new(Observer::start());
        let (first_up, first) = up(1);
        let (second_up, second) = up(2);
        assert!(matches!(links.on(first_up), Change::Up(_)));
        assert!(matches!(links.on(probe(&first, 1)), Change::Message(NodeId(7), _)));

        assert!(matches!(links.on(second_up), Change::Up(_)));

        assert!(matches!(links.on(probe(&first, 2)), Change::Nothing), "sent before the restart");
        let down = LinkEvent::Down { peer: NodeId(7), outbox: first.clone() };
        assert!(matches!(links.on(down), Change::Nothing), "the old link was replaced");
        assert!(matches!(links.on(probe(&second, 3)), Change::Message(NodeId(7), _)));
        let down = LinkEvent::Down { peer: NodeId(7), outbox: second.clone() };
        assert!(matches!(links.on(down), Change::Down(NodeId(7))));
        assert!(matches!(links.on(probe(&second, 4)), Change::Nothing), "its link is down");
        assert_eq!(links.observer.text().matches("reason=\"old_link\"} 2").count(), 1);
    }

    #[test]
    fn a_peer_that_calls_after_a_restart_ends_the_link_to_its_earlier_run() {
        let mut links = Links::new(Observer::start());
        let called =
            |certificate, incarnation| match up_as(Role::Manager, certificate, incarnation).0 {
                LinkEvent::Up { peer, certificate, .. } => {
                    LinkEvent::DialBackRequested { peer, certificate }
                }
                other => panic!("{other:?}"),
            };
        links.on(up_as(Role::Manager, "own", 1).0);

        assert!(matches!(links.on(called("own", 1)), Change::Nothing));
        assert!(matches!(links.on(called("stolen", 2)), Change::Nothing));
        assert!(matches!(links.on(called("own", 2)), Change::Down(NodeId(7))));
    }

    #[test]
    fn a_link_is_replaced_only_by_one_of_the_same_role_and_certificate() {
        let mut links = Links::new(Observer::start());
        let (gate_up, gate) = up_as(Role::Gate, "of the gate", 1);
        links.on(gate_up);

        for (role, certificate) in [(Role::Worker, "stolen"), (Role::Gate, "stolen")] {
            let (claimed, thief) = up_as(role, certificate, 9);
            assert!(matches!(links.on(claimed), Change::Nothing), "{role} with it was taken");
            assert!(matches!(links.on(probe(&thief, 1)), Change::Nothing));
            let down = LinkEvent::Down { peer: NodeId(7), outbox: thief };
            assert!(matches!(links.on(down), Change::Nothing));
        }

        assert!(matches!(links.on(probe(&gate, 1)), Change::Message(NodeId(7), _)));
        // Nor can a worker take its ID during its restart.
        links.on(LinkEvent::Down { peer: NodeId(7), outbox: gate });
        let (claimed, _) = up_as(Role::Worker, "stolen", 9);
        assert!(matches!(links.on(claimed), Change::Nothing));
        let (again, _) = up_as(Role::Gate, "of the gate", 2);
        assert!(matches!(links.on(again), Change::Up(_)));
    }

    #[test]
    fn obs_03_an_unsendable_message_is_logged_and_the_next_one_is_sent() {
        let mut links = Links::new(Observer::start());
        let (up, outbox) = up(1);
        links.on(up);
        let bytes = vec![0; 4 << 20];
        let (hash, offset, total) = (BlobHash([7; 32]), 0, bytes.len() as u64);
        let too_large =
            Message::BlobTransfer(BlobTransfer::BlobChunk { hash, offset, total, bytes });

        links.send(NodeId(7), &too_large);
        links.send(NodeId(7), &too_large);
        assert_eq!(outbox.waiting(), (0, 0));
        links.send(
            NodeId(7),
            &Message::GateToManager(GateToManager::Probe {
                number: 1,
                removed: Vec::new(),
                wanted: None,
                silent_leader: None,
            }),
        );

        assert_eq!(outbox.waiting(), (1, 0), "the next one waits for the link");
        let text = links.observer.text();
        assert!(text.contains("background_errors_total{part=\"link\"} 2\n"), "{text}");
        let again = links.observer.trouble(Part::Link, too_large.name(), NodeId(7));
        assert_eq!(again, None, "it has its line in this minute");
    }

    #[test]
    fn bpr_02_a_blocked_link_drops_and_counts_bulk_frames_but_keeps_control_frames() {
        let mut links = Links::new(Observer::start());
        let (up, outbox) = up(1);
        links.on(up);
        let hash = BlobHash([7; 32]);

        // Alternate bulk and control messages while the link writes nothing.
        for number in 0..5_000 {
            links.send(
                NodeId(7),
                &Message::BlobTransfer(BlobTransfer::BlobRequest { hash, offset: number }),
            );
            links.send(
                NodeId(7),
                &Message::GateToManager(GateToManager::Probe {
                    number,
                    removed: Vec::new(),
                    wanted: None,
                    silent_leader: None,
                }),
            );
        }

        let (control, other) = outbox.waiting();
        assert_eq!(control, 5_000, "probes, cancels, leases and ends are all kept");
        assert!(other <= 500, "{other} wait");
        let text = links.observer.text();
        let dropped = format!("reason=\"slow\"}} {}\n", 5_000 - other);
        assert!(text.contains(&dropped), "{text}");
        assert!(text.contains("reason=\"slow_control\"} 0\n"), "{text}");
    }
}
