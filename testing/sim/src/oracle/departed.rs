//! Checks that nodes that have left permanently disappear from all tables after their retention
//! time.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{NodeId, Role, Time};

use crate::host::{Host, Hosts, Node};
use crate::invariant::{CheckResult, violation};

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

    /// Records which nodes have left, and checks the tables of all running gates and managers.
    pub(crate) fn check(&mut self, now: Time, hosts: &Hosts) -> CheckResult {
        for host in hosts.values() {
            if host.is_leaving && !host.is_up() {
                self.since.entry(host.id).or_insert(now);
            } else if !host.is_up() || host.is_frozen {
                self.asleep.insert(host.id, now);
            }
        }

        for host in hosts.values().filter(|host| !host.is_frozen) {
            for node in self.record_known_nodes(now, host, hosts) {
                self.check_may_know(now, host, node)?;
            }
        }
        Ok(())
    }

    /// Returns the nodes in a host's tables, and records those that it has a reason to keep.
    fn record_known_nodes(&mut self, now: Time, host: &Host, hosts: &Hosts) -> Vec<NodeId> {
        match &host.node {
            Some(Node::Manager { manager, .. }) => {
                let open = manager.state().open_attempts().map(|(_, open)| open.worker);
                self.needed.extend(open.map(|worker| ((host.id, worker), now)));
                manager.known_workers().collect()
            }
            Some(Node::Gate { gate, .. }) => {
                // A gate learns about the managers that other gates believe they reach.
                for manager in gate.known_managers().filter(|node| self.since.contains_key(node)) {
                    let mut gates = hosts.values().filter(|other| other.role == Role::Gate);
                    if gates.any(|other| other.connections.contains_key(&manager)) {
                        self.needed.insert((host.id, manager), now + FORGOTTEN_AFTER);
                    }
                }
                gate.known_managers().collect()
            }
            Some(Node::Worker { .. }) | None => Vec::new(),
        }
    }

    fn check_may_know(&self, now: Time, host: &Host, node: NodeId) -> CheckResult {
        let Some(&since) = self.since.get(&node) else { return Ok(()) };
        // Real links close when they fall silent; here, one end may consider a link open for long.
        if host.connections.contains_key(&node) {
            return Ok(());
        }

        let awake_since = self.asleep.get(&host.id).copied().unwrap_or_default();
        let needed_until = self.needed.get(&(host.id, node)).copied().unwrap_or_default();
        if now > needed_until.max(awake_since.max(since) + FORGOTTEN_AFTER) + SLACK {
            return Err(violation!(
                NodesForgotten,
                "{} still knows {node}, gone since {since}",
                host.id
            ));
        }
        Ok(())
    }
}
