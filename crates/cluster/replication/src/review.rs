//! The leader's periodic review of the ledger's members, which makes one change at a time.
//!
//! A *spare* (a learner, in Raft's terms) follows the log without voting, so that it can replace a
//! voter. Changes of the voters come first, then the removal of spares, and then new spares.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::{Electorate, ElectorateChange, NodeId, Time, VOTERS_MAX};
use hyperscale_wire::PeerProgress;

use crate::Peers;
use crate::voters::{VoterFacts, next_voters};

/// Interval at which the leader reviews the voters, which gives each change time to commit.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of spares: enough to grow from one voter to [`VOTERS_MAX`].
const LEARNERS_MAX: usize = VOTERS_MAX - 1;
/// Time without a link after which a spare is removed from the ledger.
const LEARNER_GRACE: Duration = Duration::from_secs(60);

impl Peers {
    /// Time of the leader's next review of the voters; `None` if there are no spares or changes.
    #[must_use]
    pub fn next_review(&self) -> Option<Time> {
        let Electorate { voters, learners, is_changing, .. } = &self.electorate;
        if voters.is_empty() {
            return None;
        }

        let has_candidates = !learners.is_empty() || self.new_peer().is_some();
        let has_too_many = self.wanted_voters().is_some_and(|wanted| voters.len() > wanted.count);
        let has_removed_voter = self.removed.iter().any(|node| voters.contains(node));
        let needs_review = *is_changing || has_candidates || has_too_many || has_removed_voter;
        needs_review.then_some(self.next_review)
    }

    /// The change of voters or spares that the ledger's leader must make now, if any.
    ///
    /// The voters change by the rule of `voters.rs`; `owners` are the nodes that replicate their
    /// own data to them. Any other node that connects becomes a spare.
    pub fn review_electorate(
        &mut self,
        now: Time,
        owners: impl Iterator<Item = NodeId>,
    ) -> Option<ElectorateChange> {
        // There are no voters until the ledger exists.
        if self.electorate.voters.is_empty() || now < self.next_review {
            return None;
        }
        self.next_review = now + REVIEW_INTERVAL;

        // `wanted` and `removed` are the requested size of the ledger and the nodes removed from
        // the cluster. The rule returns `None` if no change is needed, or if none is safe yet.
        let next = next_voters(&VoterFacts {
            leader: self.node,
            electorate: &self.electorate,
            wanted: self.wanted_voters(),
            removed: &self.removed,
            reachable: self.linked().chain([self.node]).collect(),
            settled: self.settled_nodes(),
            owners: &owners.collect(),
        });
        if let Some(next) = next {
            return Some(ElectorateChange::SetVoters(next));
        }

        self.track_unlinked_spares(now);
        if let Some(spare) = self.spare_to_forget(now) {
            return Some(ElectorateChange::RemoveLearner(spare));
        }

        if self.electorate.learners.len() >= LEARNERS_MAX {
            return None;
        }
        self.new_peer().map(ElectorateChange::AddLearner)
    }

    /// The nodes, including this one, whose data is fully replicated under the current voters.
    fn settled_nodes(&self) -> BTreeSet<NodeId> {
        let is_settled = |progress: PeerProgress| progress.settled == Some(self.electorate.version);

        let mut settled: BTreeSet<NodeId> = self
            .statuses()
            .filter(|(_, status)| is_settled(status.progress))
            .map(|(node, _)| node)
            .collect();
        if is_settled(self.progress) {
            settled.insert(self.node);
        }
        settled
    }

    /// Starts the grace period of each spare without a link, and cancels it for all other nodes.
    fn track_unlinked_spares(&mut self, now: Time) {
        let learners = &self.electorate.learners;
        self.unlinked_since
            .retain(|node, _| learners.contains_key(node) && !self.linked.contains_key(node));

        for &spare in learners.keys() {
            if spare != self.node && !self.is_linked(spare) {
                self.unlinked_since.entry(spare).or_insert(now);
            }
        }
    }

    /// A spare that was removed, or whose grace period is over.
    fn spare_to_forget(&self, now: Time) -> Option<NodeId> {
        self.electorate.learners.keys().copied().find(|spare| {
            self.removed.contains(spare)
                || self.unlinked_since.get(spare).is_some_and(|&since| now >= since + LEARNER_GRACE)
        })
    }

    /// A linked peer that is neither a voter, nor a spare, nor removed.
    fn new_peer(&self) -> Option<NodeId> {
        let Electorate { voters, learners, .. } = &self.electorate;
        let is_known = |node: &NodeId| {
            voters.contains(node) || learners.contains_key(node) || self.removed.contains(node)
        };
        self.linked.keys().find(|node| !is_known(node)).copied()
    }
}
