//! Addresses that a role learns from other nodes: managers advertise other managers to gates and
//! workers, and voters advertise themselves and their peers to each other. One address is therefore
//! enough to join, and a node that returns at a new address is found before DNS is updated.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{NodeId, Role, Time};
use hyperscale_wire::{ManagerToGate, ManagerToWorker, Message};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::clock::Clock;
use crate::discovery::address_file::AddressFile;
use crate::discovery::polling::pause;
use crate::error::chain;
use crate::telemetry::observe::{Component, Observer};

/// Minimum interval between dials of the same address.
const REDIAL_EVERY: Duration = Duration::from_secs(1);
/// Time without a leader after which a node logs a warning.
const LEADER_WARNING_AFTER: Duration = Duration::from_secs(10);
/// Maximum number of known nodes, across all datacenters.
const NODES_MAX: usize = 200;
/// Maximum number of nodes per message: a ledger has 5 voters and a few spares.
const NODES_PER_MESSAGE_MAX: usize = 16;

/// The advertised addresses of the nodes of one role.
#[derive(Debug)]
pub(crate) struct AdvertisedNodes {
    nodes: BTreeMap<NodeId, SocketAddr>,
    /// Nodes that have had a link since this node started.
    ever_linked: BTreeSet<NodeId>,
    snapshot: watch::Sender<AdvertisedSnapshot>,
}

/// What the background tasks of a role, such as its dialer, see of the advertised nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct AdvertisedSnapshot {
    /// Advertised nodes without a link.
    missing: BTreeMap<NodeId, SocketAddr>,
    /// Advertised nodes that have had a link since this node started.
    ever_linked: BTreeMap<NodeId, SocketAddr>,
    /// Time of the last message from a leader. A change does not wake the watchers.
    pub(crate) leader_seen_at: Time,
}

impl AdvertisedNodes {
    pub(crate) fn new(now: Time) -> Self {
        let snapshot = watch::Sender::new(AdvertisedSnapshot {
            leader_seen_at: now,
            ..AdvertisedSnapshot::default()
        });
        Self { nodes: BTreeMap::new(), ever_linked: BTreeSet::new(), snapshot }
    }

    pub(crate) fn watch(&self) -> watch::Receiver<AdvertisedSnapshot> {
        self.snapshot.subscribe()
    }

    /// Records addresses. If the table is full, nodes without a link are forgotten.
    pub(crate) fn add(
        &mut self,
        addresses: impl IntoIterator<Item = (NodeId, SocketAddr)>,
        is_linked: impl Fn(NodeId) -> bool,
    ) {
        for (node, address) in addresses.into_iter().take(NODES_PER_MESSAGE_MAX) {
            // A node that lost its disk returns at the same address with a new ID.
            self.nodes.retain(|_, known| *known != address);
            if self.nodes.len() >= NODES_MAX {
                self.nodes.retain(|&known, _| is_linked(known));
            }
            self.nodes.insert(node, address);
        }
        self.review(is_linked);
    }

    /// Publishes which nodes lack a link. Must be called whenever a link goes up or down.
    pub(crate) fn review(&mut self, is_linked: impl Fn(NodeId) -> bool) {
        self.ever_linked.retain(|node| self.nodes.contains_key(node));
        self.ever_linked.extend(self.nodes.keys().filter(|node| is_linked(**node)));

        let all = self.nodes.iter().map(|(&node, &address)| (node, address));
        let missing = all.clone().filter(|(node, _)| !is_linked(*node)).collect();
        let ever_linked = all.filter(|(node, _)| self.ever_linked.contains(node)).collect();

        self.snapshot.send_if_modified(|snapshot| {
            let updated = AdvertisedSnapshot {
                missing,
                ever_linked,
                leader_seen_at: snapshot.leader_seen_at,
            };
            let has_changed = updated != *snapshot;
            *snapshot = updated;
            has_changed
        });
    }

    /// Records the time if the message proves that a leader exists.
    pub(crate) fn observe(&self, now: Time, message: &Message) {
        let has_leader = match message {
            Message::ManagerToWorker(ManagerToWorker::LeaseGranted { .. }) => true,
            Message::ManagerToGate(
                ManagerToGate::DatacenterStatus(status) | ManagerToGate::ProbeAck { status, .. },
            ) => status.leading.is_some(),
            _ => false,
        };

        if has_leader {
            self.snapshot.send_if_modified(|snapshot| {
                snapshot.leader_seen_at = now;
                false // The watchers poll this time, and need not wake up for each message.
            });
        }
    }
}

/// Dials advertised nodes that have no link. A new address is dialed immediately.
pub(crate) async fn follow(
    mut snapshot: watch::Receiver<AdvertisedSnapshot>,
    clock: Clock,
    dial: impl Fn((NodeId, SocketAddr)) -> JoinHandle<()>,
) {
    let mut redials = Redials::default();
    loop {
        redials.dial_missing(clock.now(), &snapshot.borrow_and_update(), &dial);
        tokio::select! {
            () = pause(REDIAL_EVERY) => {}
            changed = snapshot.changed() => if changed.is_err() {
                return; // The role has left.
            },
        }
    }
}

/// Persists the addresses of the nodes that have had a link, whenever they change.
pub(crate) async fn remember(
    mut snapshot: watch::Receiver<AdvertisedSnapshot>,
    file: AddressFile,
    observer: Arc<Observer>,
) {
    let mut stored = BTreeMap::new();
    while snapshot.changed().await.is_ok() {
        let ever_linked = snapshot.borrow_and_update().ever_linked.clone();
        if ever_linked == stored {
            continue;
        }

        match file.write(&ever_linked) {
            Ok(()) => stored = ever_linked,
            Err(error) => {
                if let Some(held_back) = observer.record_error(Component::Link, "addresses", "") {
                    tracing::warn!(error = chain(&error), held_back, "addresses not stored");
                }
            }
        }
    }
}

/// Logs one warning for each period without a leading manager.
pub(crate) async fn warn_without_leader(
    snapshot: watch::Receiver<AdvertisedSnapshot>,
    role: Role,
    configured: Vec<String>,
    clock: Clock,
) {
    let mut warning = LeaderWarning::default();
    loop {
        pause(REDIAL_EVERY).await;
        let snapshot = snapshot.borrow();
        if warning.is_due(clock.now(), snapshot.leader_seen_at) {
            let advertised = snapshot.missing.values().map(SocketAddr::to_string);
            let advertised = advertised.filter(|address| !configured.contains(address));
            let tried = configured.iter().cloned().chain(advertised).collect::<Vec<_>>().join(", ");
            tracing::warn!(%role, tried, "no leading manager found");
        }
    }
}

/// Ensures that each period without a leader is logged once.
#[derive(Debug, Default)]
struct LeaderWarning {
    /// The start of the last period that was logged.
    logged_period: Option<Time>,
}

impl LeaderWarning {
    fn is_due(&mut self, now: Time, leader_seen_at: Time) -> bool {
        if now < leader_seen_at + LEADER_WARNING_AFTER || self.logged_period == Some(leader_seen_at)
        {
            return false;
        }
        self.logged_period = Some(leader_seen_at);
        true
    }
}

/// The running and recent dials of advertised nodes.
#[derive(Debug, Default)]
struct Redials {
    tasks: BTreeMap<(NodeId, SocketAddr), Dial>,
}

#[derive(Debug)]
struct Dial {
    task: JoinHandle<()>,
    started_at: Time,
}

impl Redials {
    /// Dials the missing nodes that are not being dialed already.
    fn dial_missing(
        &mut self,
        now: Time,
        snapshot: &AdvertisedSnapshot,
        dial: impl Fn((NodeId, SocketAddr)) -> JoinHandle<()>,
    ) {
        // A dial that has failed quickly keeps its entry for a while, which limits the rate of
        // dials.
        self.tasks
            .retain(|_, dial| !dial.task.is_finished() || now < dial.started_at + REDIAL_EVERY);

        for (&node, &address) in &snapshot.missing {
            self.tasks
                .entry((node, address))
                .or_insert_with(|| Dial { task: dial((node, address)), started_at: now });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);

    fn at(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    #[test]
    fn reg_04_advertised_managers_are_missing_while_they_have_no_link() {
        let mut advertised = AdvertisedNodes::new(Time::ZERO);
        let snapshot = advertised.watch();
        let missing = || snapshot.borrow().missing.clone();

        advertised.add([(A, at(1)), (B, at(2))], |node| node == A);
        assert_eq!(missing(), [(B, at(2))].into());
        advertised.review(|_| true);
        assert!(missing().is_empty());
        advertised.review(|node| node == B);
        assert_eq!(missing(), [(A, at(1))].into());

        let again = NodeId(3);
        advertised.add([(again, at(1))], |node| node == B);
        assert_eq!(missing(), [(again, at(1))].into(), "A has lost its disk");
    }

    #[test]
    fn reg_04_advertised_addresses_are_bounded() {
        let mut advertised = AdvertisedNodes::new(Time::ZERO);
        for first in (0..1_000).step_by(10) {
            let batch = (first..first + 100).map(|port| (NodeId(port.into()), at(port)));
            advertised.add(batch, |node| node == NodeId(0));
        }

        assert!(advertised.nodes.len() <= NODES_MAX, "{} are remembered", advertised.nodes.len());
        assert!(advertised.nodes.contains_key(&NodeId(0)), "it is linked");
    }

    #[tokio::test]
    async fn reg_04_a_missing_manager_has_one_dial_at_a_time() {
        let dialed = RefCell::new(Vec::new());
        let snapshot =
            AdvertisedSnapshot { missing: [(A, at(1))].into(), ..AdvertisedSnapshot::default() };
        let mut redials = Redials::default();
        let never_ending = |manager| {
            dialed.borrow_mut().push(manager);
            tokio::spawn(std::future::pending())
        };

        redials.dial_missing(Time::ZERO, &snapshot, never_ending);
        redials.dial_missing(Time::ZERO, &snapshot, never_ending);
        assert_eq!(*dialed.borrow(), [(A, at(1))]);
        let ended = &mut redials.tasks.get_mut(&(A, at(1))).unwrap().task;
        ended.abort();
        assert!(ended.await.unwrap_err().is_cancelled());
        redials.dial_missing(Time::from_secs(1), &snapshot, never_ending);
        let moved =
            AdvertisedSnapshot { missing: [(A, at(2))].into(), ..AdvertisedSnapshot::default() };
        redials.dial_missing(Time::from_secs(1), &moved, never_ending);

        assert_eq!(*dialed.borrow(), [(A, at(1)), (A, at(1)), (A, at(2))]);
    }

    #[test]
    fn reg_04_a_missing_leader_is_logged_once_after_10_s() {
        let mut warning = LeaderWarning::default();
        let mut warns = |at, leader_seen_at| {
            warning.is_due(Time::from_secs(at), Time::from_secs(leader_seen_at))
        };

        assert!(!warns(9, 0));
        assert!(warns(10, 0));
        assert!(!warns(11, 0), "it was logged already");
        assert!(!warns(20, 15));
        assert!(warns(25, 15), "another leader is gone");
    }
}
