//! Nodes that never come back: once their retention is over, they are in no table.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{NodeId, Time};

use crate::host::{Host, Node};

/// After how long the nodes of a simulation are to forget who is gone.
pub(crate) const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
/// How much later they may do so: the links' ends notice late, and nodes look only now and then.
const SLACK: Duration = Duration::from_secs(20);

/// Since when nodes are gone, and until when the others could not notice.
#[derive(Debug, Default)]
pub(crate) struct Gone {
    since: BTreeMap<NodeId, Time>,
    asleep: BTreeMap<NodeId, Time>,
    /// Until when a node may know another: a manager needs the worker of each open attempt.
    needed: BTreeMap<(NodeId, NodeId), Time>,
}

impl Gone {
    /// A node gets a copy of an old message, which may name nodes that are gone.
    pub(crate) fn on_old_news(&mut self, now: Time, node: NodeId) {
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
                    manager.workers_known().collect()
                }
                Some(Node::Gate { gate, .. }) => {
                    // It is told of the managers that other gates believe to reach.
                    let gates = || hosts.values().filter(|it| it.role == host.role);
                    let is_told = |node: &NodeId| gates().any(|it| it.open.contains_key(node));
                    let told = gate
                        .managers_known()
                        .filter(|it| self.since.contains_key(it))
                        .filter(is_told);
                    self.needed.extend(told.map(|node| ((host.id, node), now + FORGOTTEN_AFTER)));
                    gate.managers_known().collect()
                }
                Some(Node::Worker { .. }) | None => continue,
            };
            let awake = self.asleep.get(&host.id).copied().unwrap_or_default();
            let is_late = |node: &&NodeId| {
                let needed = self.needed.get(&(host.id, **node)).copied().unwrap_or_default();
                let forgotten = |since: &Time| needed.max(awake.max(*since) + FORGOTTEN_AFTER);
                self.since.get(node).is_some_and(|since| now > forgotten(since) + SLACK)
            };
            // Real links that fall silent are closed; here, an end may believe in one for long.
            let has_link = |node: &&NodeId| host.open.contains_key(*node);
            if let Some(node) = known.iter().find(|node| !has_link(node) && is_late(node)) {
                let (id, since) = (host.id, self.since[node]);
                return Err(format!("REG-06: {id} still knows {node}, gone since {since}"));
            }
        }
        Ok(())
    }
}
