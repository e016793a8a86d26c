//! The links of one role.
//!
//! A role has at most one link to each node. [`Links`] decides which link is the current one, drops
//! the events of all others, and handles the messages through which nodes find each other.
//!
//! Errors that can repeat are throttled: `record_error` returns `None` to suppress a log line, or
//! else the number of lines that it has suppressed (`held_back`).

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use hyperscale_engine::Addresses;
use hyperscale_ledger::Ledger;
use hyperscale_model::{Incarnation, NodeId, Role, Time, WallTime};
use hyperscale_wire::{BetweenPeers, CoordinatorMessage, DecodeError, Hello, Message};

use crate::discovery::address_book::SharedAddressBook;
use crate::discovery::advertised::AdvertisedNodes;
use crate::discovery::members::GossipHandle;
use crate::discovery::voter_list::Founding;
use crate::error::chain;
use crate::telemetry::observe::{Component, Count, Observer};
use crate::telemetry::readiness::{AwaitedNodes, HealthReport, VoterStatus};
use crate::transport::link::LinkEvent;
use crate::transport::outbox::{Outbox, PushOutcome};

/// Maximum number of gate and manager IDs that are reserved.
const RESERVED_IDS_MAX: usize = 1_000;
/// Maximum number of ports per hello.
const PORTS_MAX: usize = 16;
/// Maximum number of linked nodes that are reported to a peer.
const LINKED_MAX: usize = 10_000;

/// The open links of a role, and what it has learned about other nodes through them.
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
    /// Whether this node may create the ledger.
    pub(crate) founding: Founding,
    /// The nodes that should link to this one before it is ready.
    awaited: AwaitedNodes,
    logged_voters: VoterCounts,
    /// The addresses at which nodes of the cluster listen.
    pub(crate) cluster: Addresses,
    pub(crate) address_book: SharedAddressBook,
    /// The version of the address book that all linked nodes have been sent.
    sent_address_book: WallTime,
}

#[derive(Debug)]
struct OpenLink {
    role: Role,
    /// The hash of the key in the peer's certificate; `None` within a process.
    certificate: Option<String>,
    incarnation: Incarnation,
    /// The advertised address of a manager or a gate.
    address: Option<SocketAddr>,
    /// The address from which the peer has connected; `None` within a process.
    ip: Option<IpAddr>,
    /// The addresses at which the peer's process listens.
    listens: BTreeSet<SocketAddr>,
    outbox: Outbox,
}

impl OpenLink {
    /// Whether a new connection may speak for this link's node. A certificate does not contain a
    /// node ID, so without this check any node could disconnect another one by claiming its ID.
    fn has_credentials(&self, role: Role, certificate: Option<&str>) -> bool {
        self.role == role && self.certificate.as_deref() == certificate
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct VoterCounts {
    all: usize,
    /// Voters with a link, and this node if it votes.
    reached: usize,
}

/// The inputs to the readiness of a gate or manager that only its driver knows.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RoleStatus {
    pub(crate) role: Role,
    pub(crate) node: NodeId,
    pub(crate) is_leaving: bool,
    /// The role has committed what it needs to act: a gate its session, a leader its fencing token.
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
            logged_voters: VoterCounts::default(),
            cluster,
            address_book: SharedAddressBook::default(),
            sent_address_book: WallTime::default(),
        }
    }

    /// Handles the event of a link, and returns what the role must know about it.
    pub(crate) fn handle_event(&mut self, event: LinkEvent) -> Change {
        match event {
            LinkEvent::Up { peer, certificate, address, outbox } => {
                self.on_up(peer, certificate, address, outbox)
            }
            LinkEvent::Message { from, outbox, message } => self.on_message(from, &outbox, message),
            LinkEvent::Unknown { from, error } => {
                self.log_unknown_message(from, &error);
                Change::Nothing
            }

            LinkEvent::Down { peer, outbox } if self.is_current(peer, &outbox) => {
                self.take_down(peer)
            }
            LinkEvent::Down { .. } => Change::Nothing,

            LinkEvent::DialBackRequested { peer, certificate } => {
                self.on_dial_back_request(&peer, certificate.as_deref())
            }
            LinkEvent::Itself => {
                self.founding.allow();
                Change::Nothing
            }
        }
    }

    /// Whether `outbox` belongs to the link that is in use for `node`.
    fn is_current(&self, node: NodeId, outbox: &Outbox) -> bool {
        self.up.get(&node).is_some_and(|link| link.outbox.is_same_link(outbox))
    }

    /// Makes a new link the current one for its node, unless the node's ID belongs to another.
    fn on_up(
        &mut self,
        peer: Box<Hello>,
        certificate: Option<String>,
        ip: Option<IpAddr>,
        outbox: Outbox,
    ) -> Change {
        let Hello { node, role, incarnation, address, .. } = *peer;
        let listens = listening_addresses(&peer, ip);
        // A worker denies these addresses to tests, so that no test can reach the cluster itself.
        self.cluster.add(listens.iter().copied());

        if self.is_id_taken(node, role, certificate.as_deref()) {
            outbox.close();
            if let Some(held_back) = self.observer.record_error(Component::Link, "claimed", node) {
                tracing::error!(
                    peer = %peer, held_back,
                    "link rejected, another certificate already uses this node ID"
                );
            }
            return Change::Nothing;
        }
        self.reserve_id(node, role);

        // A node may reconnect before its old link times out; the new link wins.
        let link = OpenLink { role, certificate, incarnation, address, ip, listens, outbox };
        if let Some(old) = self.up.insert(node, link) {
            old.outbox.close();
            self.observer.decrement(Count::linked(role));
        }
        self.observer.count(Count::linked(role));
        self.awaited.on_up(node);
        self.review_advertised();

        // `peer.to` is our own role, so this is a link between two gates or two managers.
        let shares_our_ledger = role == peer.to;
        if shares_our_ledger {
            self.add_peers(address.map(|address| (node, address)));
            self.send_links(node, role);
        }

        self.send_address_book(peer.to, [(node, role)]);

        tracing::info!(peer = %peer, "link up");
        Change::Up(peer)
    }

    fn is_id_taken(&self, node: NodeId, role: Role, certificate: Option<&str>) -> bool {
        let has_other_holder =
            self.up.get(&node).is_some_and(|link| !link.has_credentials(role, certificate));
        let is_reserved_for_other_role =
            self.reserved_ids.get(&node).is_some_and(|reserved| *reserved != role);
        has_other_holder || is_reserved_for_other_role
    }

    fn reserve_id(&mut self, node: NodeId, role: Role) {
        if matches!(role, Role::Gate | Role::Manager) {
            if self.reserved_ids.len() >= RESERVED_IDS_MAX {
                self.reserved_ids.retain(|known, _| self.up.contains_key(known));
            }
            self.reserved_ids.insert(node, role);
        }
    }

    /// Consumes the messages about other nodes' addresses and links, and passes on all others.
    fn on_message(&mut self, from: NodeId, outbox: &Outbox, message: Box<Message>) -> Change {
        if !self.is_current(from, outbox) {
            // The message came over a replaced link, possibly before the peer's restart.
            self.observer.count(Count::DroppedOldLink);
            return Change::Nothing;
        }

        if let Message::Managers { addresses, protected } = *message {
            self.cluster.add(protected.into_iter().chain(addresses.values().copied()));
            self.advertised.add(addresses, |node| self.up.contains_key(&node));
            return Change::Nothing;
        }

        if let Message::AddressBook(book) = &*message {
            self.address_book.update(book);
            return Change::Nothing;
        }

        if let Message::BetweenPeers(BetweenPeers::Links { peers, linked }) = *message {
            let unlinked = linked.into_iter().filter(|node| !self.up.contains_key(node));
            self.awaited.add(self.observer.clock().now(), unlinked.take(LINKED_MAX));
            self.add_peers(peers);
            return Change::Nothing;
        }

        self.advertised.observe(self.observer.clock().now(), &message);
        Change::Message(from, message)
    }

    fn log_unknown_message(&self, from: NodeId, error: &DecodeError) {
        self.observer.count(Count::DroppedUnknown);
        if let Some(held_back) =
            self.observer.record_error(Component::Link, "unknown message", from)
        {
            let error = chain(error);
            tracing::warn!(
                %from, error, held_back,
                "unknown message skipped, sent by another version"
            );
        }
    }

    /// Records the address of a peer that waits to be dialed, which wakes the dialer.
    fn on_dial_back_request(&mut self, peer: &Hello, certificate: Option<&str>) -> Change {
        let link = self.up.get(&peer.node);
        if link.is_some_and(|link| !link.has_credentials(peer.role, certificate)) {
            return Change::Nothing;
        }

        // The machine of the peer's last run may have vanished without closing the link. Only nodes
        // without a link are dialed, so that link must go.
        let has_restarted = link.is_some_and(|link| link.incarnation < peer.incarnation);
        self.add_peers(peer.address.map(|address| (peer.node, address)));
        if has_restarted { self.take_down(peer.node) } else { Change::Nothing }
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

    /// Lets the dialers know which of the advertised nodes lack a link now.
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

    /// Passes a new version of the address book on: from a gate to its managers, and from a manager
    /// to its workers.
    pub(crate) fn forward_address_book(&mut self, own_role: Role) {
        let version = self.address_book.current().changed_at;
        if std::mem::replace(&mut self.sent_address_book, version) != version {
            self.send_address_book(own_role, self.up.iter().map(|(node, link)| (*node, link.role)));
        }
    }

    fn send_address_book(&self, own_role: Role, to: impl IntoIterator<Item = (NodeId, Role)>) {
        let book = self.address_book.current();
        if book.changed_at == WallTime::default() {
            return;
        }

        let message = Message::AddressBook(Box::new((*book).clone()));
        for (node, role) in to {
            if message.is_allowed(own_role, role) {
                self.send(node, &message);
            }
        }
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
        // Learners receive the ledger's log, but do not vote.
        let spares = ledger.electorate().learners.len();
        self.publish_voter_counts(role, VoterCounts { all: voters.len(), reached }, spares);

        let status = VoterStatus {
            is_leaving,
            // An unlisted node has not found itself in its list of voters, so it creates no ledger.
            is_unlisted: matches!(self.founding, Founding::Unlisted { .. }),
            voters: voters.len(),
            reached,
            votes: voters.contains(&node),
            // Freshness says whether there is a leader, and this node has caught up with it.
            freshness: ledger.freshness(now),
            takes_part,
            awaited: self.awaited.count(now),
        };

        let report = status.report();
        // The wait for links only delays the first readiness, and never makes a ready node unready.
        if report.readiness.is_ok() {
            self.awaited.end();
        }
        report
    }

    /// Updates the gauges of the ledger's members, and logs a change of the voters.
    fn publish_voter_counts(&mut self, role: Role, voters: VoterCounts, spares: usize) {
        let [voters_gauge, reached_gauge, spares_gauge] = Count::members_of(role);
        self.observer.set(voters_gauge, voters.all as u64);
        self.observer.set(reached_gauge, voters.reached as u64);
        self.observer.set(spares_gauge, spares as u64);

        if voters != self.logged_voters {
            self.logged_voters = voters;
            let needed = hyperscale_ledger::quorum(voters.all);
            tracing::info!(
                known = voters.all,
                active = voters.reached,
                needed,
                "active voters changed"
            );
        }
    }

    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        self.up.contains_key(&node)
    }

    /// Passes a coordinator message through a manager. A message from a worker goes to all gates,
    /// because the client may use any of them.
    pub(crate) fn relay(&self, from: NodeId, mut message: Box<CoordinatorMessage>) {
        if self.has_role(from, Role::Worker) {
            message.worker = from;
            let message = Message::Coordinator(message);
            for (&node, link) in &self.up {
                if link.role == Role::Gate {
                    self.send(node, &message);
                }
            }
        } else if self.has_role(message.worker, Role::Worker) {
            self.send(message.worker, &Message::Coordinator(message));
        }
    }

    /// Whether there is a link to this node in this role.
    pub(crate) fn has_role(&self, node: NodeId, role: Role) -> bool {
        self.up.get(&node).is_some_and(|link| link.role == role)
    }

    /// Queues a message, or drops it if there is no link. Roles repeat what is not acknowledged.
    pub(crate) fn send(&self, to: NodeId, message: &Message) {
        let Some(OpenLink { outbox, .. }) = self.up.get(&to) else {
            self.observer.count(Count::DroppedNoLink);
            return;
        };

        let name = message.name();
        match outbox.push(message) {
            Ok(PushOutcome::Fits) => {}
            // The message is queued, but has displaced an older one. Control messages, such as
            // leases and probes, have a queue of their own.
            Ok(PushOutcome::OldestDropped { is_control }) => {
                let dropped =
                    if is_control { Count::DroppedSlowControl } else { Count::DroppedSlow };
                self.observer.count(dropped);
                if let Some(held_back) = self.observer.record_error(Component::Link, "slow", to) {
                    tracing::warn!(%to, is_control, held_back, "frames dropped on a slow link");
                }
            }
            Err(error) => {
                if let Some(held_back) = self.observer.record_error(Component::Link, name, to) {
                    tracing::error!(
                        %to, message = name, %error, held_back,
                        "cannot send the message"
                    );
                }
            }
        }
    }

    /// Sends the linked managers and the cluster's listening addresses to a new gate or worker. If
    /// the new node is a gate or manager, all gates and workers receive them.
    pub(crate) fn advertise_managers(&self, new: NodeId) {
        let addresses: BTreeMap<_, _> = self.addresses(Role::Manager).collect();
        // Workers close these addresses to tests, so that no test can reach the cluster itself.
        let protected: BTreeSet<_> = (self.up.values())
            .filter(|up| up.role != Role::Worker)
            .flat_map(|up| up.listens.iter().copied())
            .collect();
        if addresses.is_empty() && protected.is_empty() {
            return;
        }

        let is_broadcast = self.up.get(&new).is_some_and(|up| up.role != Role::Worker);
        let message = Message::Managers { addresses, protected };
        for (&node, up) in &self.up {
            if up.role != Role::Manager && (is_broadcast || node == new) {
                self.send(node, &message);
            }
        }
    }

    /// Lets a new worker and the other workers of its machine know each other's ports. Telling all
    /// workers would take a message for each pair of them.
    pub(crate) fn introduce_neighbors(&self, new: NodeId) {
        let Some(link) = self.up.get(&new).filter(|link| link.role == Role::Worker) else { return };
        let to_protect = |protected| Message::Managers { addresses: BTreeMap::new(), protected };

        let mut of_neighbors = BTreeSet::new();
        for (&node, other) in &self.up {
            if node != new && other.role == Role::Worker && other.ip == link.ip {
                of_neighbors.extend(&other.listens);
                if !link.listens.is_empty() {
                    self.send(node, &to_protect(link.listens.clone()));
                }
            }
        }
        if !of_neighbors.is_empty() {
            self.send(new, &to_protect(of_neighbors));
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

/// The addresses at which a peer's process listens: its ports, at the remote address of its link.
fn listening_addresses(peer: &Hello, ip: Option<IpAddr>) -> BTreeSet<SocketAddr> {
    let Some(ip) = ip else { return BTreeSet::new() };
    peer.ports.iter().take(PORTS_MAX).map(|&port| SocketAddr::new(ip, port)).collect()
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
        assert!(matches!(links.handle_event(first_up), Change::Up(_)));
        assert!(matches!(links.handle_event(probe(&first, 1)), Change::Message(NodeId(7), _)));

        assert!(matches!(links.handle_event(second_up), Change::Up(_)));

        assert!(
            matches!(links.handle_event(probe(&first, 2)), Change::Nothing),
            "sent before the restart"
        );
        let down = LinkEvent::Down { peer: NodeId(7), outbox: first.clone() };
        assert!(matches!(links.handle_event(down), Change::Nothing), "the old link was replaced");
        assert!(matches!(links.handle_event(probe(&second, 3)), Change::Message(NodeId(7), _)));
        let down = LinkEvent::Down { peer: NodeId(7), outbox: second.clone() };
        assert!(matches!(links.handle_event(down), Change::Down(NodeId(7))));
        assert!(
            matches!(links.handle_event(probe(&second, 4)), Change::Nothing),
            "its link is down"
        );
        assert_eq!(links.observer.prometheus_text().matches("reason=\"old_link\"} 2").count(), 1);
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
        links.handle_event(up_as(Role::Manager, "own", 1).0);

        assert!(matches!(links.handle_event(called("own", 1)), Change::Nothing));
        assert!(matches!(links.handle_event(called("stolen", 2)), Change::Nothing));
        assert!(matches!(links.handle_event(called("own", 2)), Change::Down(NodeId(7))));
    }

    #[test]
    fn a_link_is_replaced_only_by_one_of_the_same_role_and_certificate() {
        let mut links = Links::new(Observer::start());
        let (gate_up, gate) = up_as(Role::Gate, "of the gate", 1);
        links.handle_event(gate_up);

        for (role, certificate) in [(Role::Worker, "stolen"), (Role::Gate, "stolen")] {
            let (claimed, thief) = up_as(role, certificate, 9);
            assert!(
                matches!(links.handle_event(claimed), Change::Nothing),
                "{role} with it was taken"
            );
            assert!(matches!(links.handle_event(probe(&thief, 1)), Change::Nothing));
            let down = LinkEvent::Down { peer: NodeId(7), outbox: thief };
            assert!(matches!(links.handle_event(down), Change::Nothing));
        }

        assert!(matches!(links.handle_event(probe(&gate, 1)), Change::Message(NodeId(7), _)));
        // Nor can a worker take its ID during its restart.
        links.handle_event(LinkEvent::Down { peer: NodeId(7), outbox: gate });
        let (claimed, _) = up_as(Role::Worker, "stolen", 9);
        assert!(matches!(links.handle_event(claimed), Change::Nothing));
        let (again, _) = up_as(Role::Gate, "of the gate", 2);
        assert!(matches!(links.handle_event(again), Change::Up(_)));
    }

    #[test]
    fn obs_03_an_unsendable_message_is_logged_and_the_next_one_is_sent() {
        let mut links = Links::new(Observer::start());
        let (up, outbox) = up(1);
        links.handle_event(up);
        let bytes = vec![0; hyperscale_wire::FRAME_BYTES_MAX];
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
        let text = links.observer.prometheus_text();
        assert!(text.contains("background_errors_total{part=\"link\"} 2\n"), "{text}");
        let again = links.observer.record_error(Component::Link, too_large.name(), NodeId(7));
        assert_eq!(again, None, "it has its line in this minute");
    }

    #[test]
    fn bpr_02_a_blocked_link_drops_and_counts_bulk_frames_but_keeps_control_frames() {
        let mut links = Links::new(Observer::start());
        let (up, outbox) = up(1);
        links.handle_event(up);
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
        let text = links.observer.prometheus_text();
        let dropped = format!("reason=\"slow\"}} {}\n", 5_000 - other);
        assert!(text.contains(&dropped), "{text}");
        assert!(text.contains("reason=\"slow_control\"} 0\n"), "{text}");
    }
}
