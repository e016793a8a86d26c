//! Changes of the number of voters, of the gates or of a datacenter's managers.
//!
//! An entry states how many voters a ledger shall have. Its leader then gets there step by step, as
//! spares catch up. Datacenters learn their number from each probe. A node that loses its vote
//! stays a spare, and can vote again with the same data directory.

use std::collections::BTreeSet;

use hyperscale_api::{RequestError, RequestErrorKind, Resize};
use hyperscale_model::{DatacenterId, NodeId, Role, Time, VOTERS_MAX, WantedVoters};

use crate::Gate;
use crate::reply::{Reply, RequestId};
use crate::state::Entry;
use crate::waiting::{Awaited, WaitingClient};

fn refusal(message: String) -> RequestError {
    RequestError { kind: RequestErrorKind::CannotResize, message }
}

/// A change of the voters that cannot work.
#[derive(Debug, thiserror::Error)]
enum ResizeError {
    #[error("cannot have {count} voters; expected 1 to {VOTERS_MAX}")]
    InvalidCount { count: usize },
    #[error("{named} nodes are named, but only {count} shall vote")]
    TooManyNamed { named: usize, count: usize },
    #[error("name the {count} of the {current} voters that keep their vote")]
    TooFewNamed { count: usize, current: usize },
    #[error("{0} is unreachable, or belongs to another ledger")]
    Unreachable(NodeId),
}

/// Checks a request against the current voters and the reachable nodes of that ledger.
fn check(
    asked: &Resize,
    voters: &BTreeSet<NodeId>,
    reachable: &BTreeSet<NodeId>,
) -> Result<(), ResizeError> {
    let count = asked.voters;
    // The operator may name nodes that must vote, and has to name all of them to shrink the set.
    let named = &asked.nodes;
    let is_shrinking = count < voters.len();

    if !(1..=VOTERS_MAX).contains(&count) {
        return Err(ResizeError::InvalidCount { count });
    }
    if named.len() > count {
        return Err(ResizeError::TooManyNamed { named: named.len(), count });
    }
    if is_shrinking && named.intersection(voters).count() < count {
        return Err(ResizeError::TooFewNamed { count, current: voters.len() });
    }

    // New voters must be reachable, and so must all that remain in a smaller set.
    let mut needed = named.iter().filter(|node| is_shrinking || !voters.contains(node));
    match needed.find(|node| !reachable.contains(node)) {
        Some(node) => Err(ResizeError::Unreachable(*node)),
        None => Ok(()),
    }
}

impl Gate {
    pub(crate) fn resize(&mut self, now: Time, id: RequestId, by: &str, asked: Resize) {
        match self.may_resize(now, &asked) {
            Ok(()) => {
                let Resize { datacenter, voters: count, nodes } = asked;
                let base = self.state.wanted(datacenter.as_ref()).map_or(0, |known| known.version);
                let entry = Entry::Resized { datacenter, base, count, nodes, by: by.to_owned() };
                self.waiting.add(now, id, Awaited::Resize(entry));
            }
            Err(error) => self.reply(id, Reply::Error(error)),
        }
    }

    /// Checks that a change of voters is allowed, and can work.
    fn may_resize(&self, now: Time, asked: &Resize) -> Result<(), RequestError> {
        if let Some(message) = self.why_not_ready() {
            return Err(RequestError { kind: RequestErrorKind::NotReady, message });
        }
        if self.config.has_fixed_voters {
            let message = "the number of voters is fixed; start the gates without `--voters fixed`";
            return Err(refusal(message.to_owned()));
        }

        // Without a datacenter, the request is about the gates' own ledger.
        let datacenter = asked.datacenter.as_ref();
        let (Some(voters), Some(members)) =
            (self.voters_of(datacenter), self.members_of(now, datacenter))
        else {
            let name = datacenter.map_or("", DatacenterId::as_str);
            let message = format!("datacenter `{name}` is unknown, or has no leader at the moment");
            return Err(RequestError { kind: RequestErrorKind::NotFound, message });
        };
        check(asked, &voters, &members).map_err(|error| refusal(error.to_string()))
    }

    /// The voters of the gates or of a datacenter, without those that were removed.
    pub(crate) fn voters_of(&self, datacenter: Option<&DatacenterId>) -> Option<BTreeSet<NodeId>> {
        let mut voters = self.all_voters_of(datacenter)?;
        voters.retain(|voter| !self.state.is_removed(*voter));
        Some(voters)
    }

    fn all_voters_of(&self, datacenter: Option<&DatacenterId>) -> Option<BTreeSet<NodeId>> {
        Some(match datacenter {
            None => self.peers.electorate().staying(),
            Some(datacenter) => self.datacenters.status_of(datacenter)?.voters.clone(),
        })
    }

    /// The number of voters that the gates or a datacenter shall have, if the current ones are
    /// known.
    pub(crate) fn wanted_count(&self, datacenter: Option<&DatacenterId>) -> Option<usize> {
        let voters = self.all_voters_of(datacenter).filter(|voters| !voters.is_empty())?;
        Some(WantedVoters::count_or(self.state.wanted(datacenter), voters.len()))
    }

    /// The gates, or the managers of a datacenter, that are linked and not removed.
    pub(crate) fn members_of(
        &self,
        now: Time,
        datacenter: Option<&DatacenterId>,
    ) -> Option<BTreeSet<NodeId>> {
        let mut members: BTreeSet<NodeId> = match datacenter {
            None => {
                let others = self.peers.statuses().map(|(node, _)| node);
                others.chain([self.config.node]).collect()
            }
            Some(datacenter) => {
                let mut statuses = self.datacenters.statuses(now);
                let (.., status) =
                    statuses.find(|(name, is_fresh, _)| *name == datacenter && *is_fresh)?;
                let managers = status.nodes.iter().filter(|node| node.role == Role::Manager);
                managers.map(|node| node.node).collect()
            }
        };
        members.retain(|node| !self.state.is_removed(*node));
        Some(members)
    }

    /// Applies the wanted voters after a change, and responds to the waiting clients.
    pub(crate) fn note_resized(&mut self, now: Time) {
        if let Some(wanted) = self.state.wanted(None) {
            self.peers.set_wanted(now, wanted.clone());
        }

        let is_done = |waiting: &WaitingClient| {
            let Awaited::Resize(Entry::Resized { datacenter, count, nodes, .. }) = &waiting.awaited
            else {
                return false;
            };
            let wanted = self.state.wanted(datacenter.as_ref());
            wanted.is_some_and(|wanted| wanted.count == *count && wanted.nodes == *nodes)
        };
        for waiting in self.waiting.take(is_done) {
            self.reply(waiting.id, Reply::Resized);
        }
    }

    /// Whether this gate is ready for a change of voters: it has all that a voter should, and a
    /// majority of the current voters has all that it has acknowledged.
    pub(crate) fn is_ready_for_voter_change(&mut self) -> bool {
        let others = self.peers.others_needed();
        let votes = |gate| self.peers.votes(gate);
        let mut running = self.state.jobs.iter().filter(|(_, job)| job.ended.is_none());
        let are_replicated = running.all(|(id, job)| {
            let owned = self.owned_jobs.get(id);
            job.gate != self.config.node
                || owned.is_some_and(|owned| owned.replication.is_with_majority(others, votes))
        });
        are_replicated && self.has_whole_history() && self.holds_all_blobs()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_that_cannot_work_is_refused() {
        let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
        let rows: [(usize, &[u64], Option<&str>); 9] = [
            (5, &[], None),
            (4, &[1, 2, 3, 4], None),
            (1, &[2], None),
            (0, &[], Some("expected 1 to 7")),
            (3, &[1, 2, 3, 4], Some("4 nodes are named")),
            (1, &[], Some("name the 1 of the 3 voters")),
            (1, &[4], Some("name the 1 of the 3 voters")),
            (1, &[3], Some("is unreachable")),
            (5, &[9], Some("is unreachable")),
        ];
        for (voters, named, expected) in rows {
            let asked = Resize { datacenter: None, voters, nodes: nodes(named) };

            let refusal = check(&asked, &nodes(&[1, 2, 3]), &nodes(&[1, 2, 4])).err();

            assert_eq!(refusal.is_some(), expected.is_some(), "{asked:?}: {refusal:?}");
            assert!(
                refusal.zip(expected).is_none_or(|(why, words)| why.to_string().contains(words))
            );
        }
    }
}
