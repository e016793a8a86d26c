//! Checks that nodes that have left permanently disappear from all tables after their retention
//! time.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{NodeId, Time};

use crate::host::{Host, Node};

/// Retention time of departed nodes in the simulation.
pub(crate) const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
/// Extra time allowed, because broken links are noticed late and cleanup is periodic.
const SLACK: Duration = Duration::from_secs(20);

/// The time at which each node left, and the last time at which each other node could not notice.
#[derive(Debug, Default)]
pub(crate) struct DepartedNodes {
    since: BTreeMap<NodeId, Time>,
    asleep: BTreeMap<NodeId, Time>,
    /// Until when one node may still know another: a manager needs the worker of each open attempt.
    needed: BTreeMap<(NodeId, NodeId), Time>,
}

impl DepartedNodes {
    /// Records that a node received a delayed duplicate, which may name departed nodes.
    pub(crate) fn on_late_message(&mut self, now: Time, node: NodeId) {
        self.asleep.insert(node, now);
    }

    pub(crate) fn check(
        &mut self,
        now: Time,
        hosts: &BTreeMap<NodeId, Host>,
    ) -> Result<(), String> {
        for host in hosts.values() {
            if host.is_leaving && !host.is_up() {
                self.since.entry(host.id).or_insert(now);
            } else if !host.is_up() || host.is_frozen {
                self.asleep.insert(host.id, now);
            }
        }
        for host in hosts.values().filter(|host| !host.is_frozen) {
            let known: Vec<NodeId> = match &host.node {
                Some(Node::Manager { manager, .. }) => {
                    let open = manager.state().open_attempts().map(|(_, open)| open.worker);
                    self.needed.extend(open.map(|worker| ((host.id, worker), now)));
                    manager.known_workers().collect()
                }
                Some(Node::Gate { gate, .. }) => {
                    // A gate learns about the managers that other gates believe they reach.
                    let gates = || hosts.values().filter(|it| it.role == host.role);
                    let is_advertised =
                        |node: &NodeId| gates().any(|it| it.open.contains_key(node));
                    let advertised = gate
                        .known_managers()
                        .filter(|it| self.since.contains_key(it))
                        .filter(is_advertised);
                    self.needed
                        .extend(advertised.map(|node| ((host.id, node), now + FORGOTTEN_AFTER)));
                    gate.known_managers().collect()
                }
                Some(Node::Worker { .. }) | None => continue,
            };
            let awake = self.asleep.get(&host.id).copied().unwrap_or_default();
            let is_late = |node: &&NodeId| {
                let needed = self.needed.get(&(host.id, **node)).copied().unwrap_or_default();
                let forgotten = |since: &Time| needed.max(awake.max(*since) + FORGOTTEN_AFTER);
                self.since.get(node).is_some_and(|since| now > forgotten(since) + SLACK)
            };
            // Real links close when they fall silent; here, one end may consider a link open for
            // long.
            let has_link = |node: &&NodeId| host.open.contains_key(*node);
            if let Some(node) = known.iter().find(|node| !has_link(node) && is_late(node)) {
                let (id, since) = (host.id, self.since[node]);
                return Err(format!("REG-06: {id} still knows {node}, gone since {since}"));
            }
        }
        Ok(())
    }
}
