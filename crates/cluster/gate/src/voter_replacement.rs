//! Automatic replacement of long-missing voters by spares, if the operator allows it.
//!
//! A voter is only removed if a spare is available, because fewer voters are no safer. The proposed
//! entry is the same as for a removal by the operator: if the node returns, it stops. It can only
//! join as a new node with an empty disk, so it never votes without knowing earlier decisions.
//!
//! A *spare* is a gate or manager that follows its ledger without a vote, also called a *learner*.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::{DatacenterId, NodeId, Role, Time};

use crate::{Gate, ProposalSubject};

/// Since when each voter has been unreachable, by datacenter; `None` stands for the gates.
pub(crate) type MissingVoters = BTreeMap<Option<DatacenterId>, BTreeMap<NodeId, Time>>;

/// The voters of a ledger, its reachable nodes, and whether a spare is available.
#[derive(Debug)]
struct VoterStatus {
    /// The datacenter whose managers vote, or `None` for the gates.
    cluster: Option<DatacenterId>,
    voters: BTreeSet<NodeId>,
    reachable: BTreeSet<NodeId>,
    has_spare: bool,
}

impl Gate {
    /// On the leader, proposes to remove voters that have been unreachable for too long.
    pub(crate) fn review_missing_voters(&mut self, now: Time) {
        let Some(after) = self.config.reap_voters_after else { return };
        if !self.leads() {
            self.missing_voters.clear();
            return;
        }

        for VoterStatus { cluster, voters, reachable, has_spare } in self.voter_statuses(now) {
            let missing_since = self.missing_voters.entry(cluster.clone()).or_default();
            missing_since.retain(|node, _| voters.contains(node) && !reachable.contains(node));
            for gone in voters.difference(&reachable) {
                missing_since.entry(*gone).or_insert(now);
            }

            // One at a time: the previous voter must be replaced first.
            let is_changing = voters.iter().any(|voter| self.state.is_removed(*voter));
            let overdue = missing_since.iter().find(|(_, since)| now >= **since + after);
            if let Some((&node, &since)) = overdue
                && has_spare
                && !is_changing
            {
                let by =
                    format!("reap_voters_after: unreachable for {} s", now.since(since).as_secs());
                let entry = self.removal(node, cluster, by);
                // Each review repeats this call. `propose` drops the entry while it is pending.
                self.propose(now, ProposalSubject::Removal(node), &entry);
            }
        }
    }

    /// The gates, and the datacenters with a fresh status.
    fn voter_statuses(&self, now: Time) -> Vec<VoterStatus> {
        let electorate = self.peers.electorate();
        let own = std::iter::once(self.config.node);
        let gates = VoterStatus {
            cluster: None,
            voters: electorate.voters.clone(),
            reachable: own.chain(self.peers.linked()).collect(),
            has_spare: electorate.learners.iter().any(|(node, has_caught_up)| {
                *has_caught_up && self.peers.is_linked(*node) && !self.state.is_removed(*node)
            }),
        };

        let datacenters = self.datacenters.statuses(now).filter(|(_, is_fresh, status)| {
            // Only the leader knows which managers are reachable.
            *is_fresh && status.leading.is_some()
        });
        let datacenters = datacenters.map(|(datacenter, _, status)| {
            let managers = status.nodes.iter().filter(|node| node.role == Role::Manager);
            let reachable: BTreeSet<NodeId> = managers.map(|node| node.node).collect();
            // A status does not say whether a manager has caught up. The datacenter's leader checks
            // that before it lets the spare vote.
            let has_spare = reachable
                .iter()
                .any(|node| !status.voters.contains(node) && !self.state.is_removed(*node));
            VoterStatus {
                cluster: Some(datacenter.clone()),
                voters: status.voters.clone(),
                reachable,
                has_spare,
            }
        });
        std::iter::once(gates).chain(datacenters).collect()
    }
}
