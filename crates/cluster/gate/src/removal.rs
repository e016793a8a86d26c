//! Removal of lost gates and managers, and draining of nodes, as requested by operators.
//!
//! The ledger entry is the only memory of a removal. The leader of the gates' ledger removes the
//! gate from the voters. Datacenters learn about removed managers from each probe. A spare that has
//! caught up then votes instead. A removed node stops once it has lost its vote, or when it
//! returns.

use hyperscale_api::{RequestError, RequestErrorKind};
use hyperscale_model::{DatacenterId, NodeId, Role, Time};
use hyperscale_wire::Message;

use crate::Gate;
use crate::io::Output;
use crate::reply::{Reply, RequestId};
use crate::state::Entry;
use crate::waiting::Awaited;

impl Gate {
    pub(crate) fn remove_node(&mut self, now: Time, id: RequestId, by: &str, node: NodeId) {
        if self.state.is_removed(node) {
            return self.reply(id, Reply::Removed { node });
        }
        match self.may_remove(now, node) {
            Ok(datacenter) => {
                let entry = self.removal(node, datacenter, by.to_owned());
                self.waiting.add(now, id, Awaited::Removal { node, entry });
                self.review_waiting(now);
            }
            Err(RequestError { kind, message }) => self.reply_error(id, kind, &message),
        }
    }

    /// The entry that removes a node and keeps the number of voters, so that a spare replaces it.
    pub(crate) fn removal(
        &self,
        node: NodeId,
        datacenter: Option<DatacenterId>,
        by: String,
    ) -> Entry {
        let voters = self.wanted_count(datacenter.as_ref());
        Entry::NodeRemoved { node, datacenter, by, voters }
    }

    /// The datacenter of a node that may be removed; none if it is a gate.
    fn may_remove(&self, now: Time, node: NodeId) -> Result<Option<DatacenterId>, RequestError> {
        let refuse = |kind, message: String| Err(RequestError { kind, message });
        let Some((role, datacenter)) = self.locate_node(now, node) else {
            return Err(self.unknown_node(node));
        };
        if role == Role::Worker {
            let message = format!("{node} is a worker and does not vote; stop it to remove it");
            return refuse(RequestErrorKind::CannotRemove, message);
        }
        // The last manager of a lost datacenter must go, so that a new one can take its place.
        let is_running =
            self.members_of(now, datacenter.as_ref()).is_some() || self.datacenters.is_linked(node);
        let voters = self.voters_of(datacenter.as_ref());
        if is_running && voters.is_some_and(|voters| voters == [node].into()) {
            let message = format!("{node} is the only voter and cannot be removed");
            return refuse(RequestErrorKind::CannotRemove, message);
        }
        match self.why_not_ready() {
            Some(why) => refuse(RequestErrorKind::NotReady, why),
            None => Ok(datacenter),
        }
    }

    /// Asks a node to drain. The request is not stored, so the client repeats it if the node stays.
    pub(crate) fn drain_node(&mut self, now: Time, id: RequestId, node: NodeId) {
        let Some((role, datacenter)) = self.locate_node(now, node) else {
            return self.reply(id, Reply::Error(self.unknown_node(node)));
        };

        // Managers and workers get the request through the leader of their datacenter.
        let next_hop = if role == Role::Gate {
            self.peers.is_linked(node).then_some(node)
        } else {
            datacenter.and_then(|datacenter| self.datacenters.leader_of(&datacenter))
        };

        if node == self.config.node {
            self.outputs.push(Output::Leave);
        } else if let Some(next_hop) = next_hop {
            self.send(next_hop, Message::Drain { node });
        } else {
            let message = format!("{node} is unreachable at the moment; try again");
            return self.reply_error(id, RequestErrorKind::NotReady, &message);
        }
        self.reply(id, Reply::Draining { node });
    }

    /// The error for an unknown node. It is retryable if this gate is not ready, since another may
    /// know the node.
    fn unknown_node(&self, node: NodeId) -> RequestError {
        if let Some(message) = self.why_not_ready() {
            return RequestError { kind: RequestErrorKind::NotReady, message };
        }
        let message = format!("unknown node {node}; run `hyperscale nodes` to list all nodes");
        RequestError { kind: RequestErrorKind::NotFound, message }
    }

    /// The role and datacenter of a node, if it is known.
    fn locate_node(&self, now: Time, node: NodeId) -> Option<(Role, Option<DatacenterId>)> {
        let electorate = self.peers.electorate();
        let is_gate = node == self.config.node
            || electorate.voters.contains(&node)
            || electorate.learners.contains_key(&node)
            || self.peers.is_linked(node);
        if is_gate {
            return Some((Role::Gate, None));
        }

        let reported = self.datacenters.statuses(now).find_map(|(datacenter, _, status)| {
            let known = status.nodes.iter().find(|known| known.node == node);
            let role = known.map(|known| known.role);
            let role = role.or_else(|| status.voters.contains(&node).then_some(Role::Manager))?;
            Some((role, Some(datacenter.clone())))
        });
        reported.or_else(|| {
            let (_, datacenter, _) =
                self.state.admissions.members().find(|(member, ..)| *member == node)?;
            Some((Role::Manager, Some(datacenter?.clone())))
        })
    }

    /// Applies committed removals and responds to the waiting clients. Removed gates learn of it
    /// from the next heartbeat.
    pub(crate) fn note_removed(&mut self) {
        let removed: Vec<NodeId> = self.state.removed.iter().map(|(node, _)| *node).collect();
        let done = self.waiting.take(|waiting| {
            matches!(&waiting.awaited, Awaited::Removal { node, .. } if removed.contains(node))
        });
        for node in &removed {
            self.datacenters.forget_breaker(node);
        }
        self.peers.set_removed(removed);
        for waiting in done {
            if let Awaited::Removal { node, .. } = waiting.awaited {
                self.reply(waiting.id, Reply::Removed { node });
            }
        }
    }

    /// On the leader, changes the voters as needed, for example to replace removed ones by spares.
    pub(crate) fn review_electorate(&mut self, now: Time) {
        let running = self.state.jobs.values().filter(|job| job.ended.is_none());
        let owners = running.map(|job| job.gate);
        let change = if self.leads() { self.peers.review_electorate(now, owners) } else { None };
        self.outputs.extend(change.map(Output::ChangeElectorate));
    }

    /// The nodes of a datacenter that were removed.
    pub(crate) fn removed_of(&self, datacenter: &DatacenterId) -> Vec<NodeId> {
        let removed = self.state.removed.iter();
        let here = removed.filter(|(_, location)| location.as_ref() == Some(datacenter));
        here.map(|(node, _)| *node).collect()
    }
}
