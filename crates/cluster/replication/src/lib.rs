//! What gates and managers need around their ledger: founding it, choosing its voters, and copying
//! the plans and data files (*blobs*) that its entries refer to.
//!
//! [`Peers`] is one node's view of the other nodes of its ledger. The role passes it link changes
//! and status messages, and asks it what to send or propose. [`blobs::Blobs`] holds and transfers
//! blobs, also for workers. Neither does any I/O, or knows what an entry or a blob means.
//!
//! ```text
//! linked peer ─► spare (a Raft learner) ── has caught up, and a voter is needed ──► voter
//!                  │                                                                  │
//!                  └── removed, or long without a link ──► out ◄── removed, or surplus┘
//! ```
//!
//! A ledger is founded once: by the node with the lowest ID, as soon as it is linked to each of the
//! others and none of them knows of a ledger. A node that knows of one never founds another. One
//! that has lost its disk learns of the ledger from the others: it is a new node, which the leader
//! adds as a spare, and which votes once a voter is needed (`voters.rs`). The number of founders
//! matters only until the ledger exists.
//!
//! A node remembers how far each peer has applied the log. A peer whose log ends before that was
//! started from an old copy of its disk: it has forgotten votes and entries, and must stop.
//!
//! An entry that refers to blobs is proposed only when a majority has stored them, so that the next
//! leader has them or has a peer that does.

pub mod blobs;
mod retention;
mod review;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{
    BlobHash, DatacenterId, Electorate, NodeId, OverloadState, OwnHealth, Time, WallTime,
    WantedVoters,
};
use hyperscale_wire::{BetweenPeers, Message, PeerProgress, PeerStatus, ReachedLeader, SOFTWARE};

/// Time for which an older version of the wanted voters, from a lagging gate, is ignored. It is
/// limited because gates with a new ledger count their versions from the start.
const WANTED_KEPT: Duration = Duration::from_secs(60);

/// The wanted voters, and when they were last set.
#[derive(Debug)]
struct VoterTarget {
    voters: WantedVoters,
    set_at: Time,
}

/// The other nodes of a node's cluster.
#[derive(Debug)]
pub struct Peers {
    node: NodeId,
    /// This node's display name.
    name: String,
    /// Number of nodes that found the ledger, including this one; 0 if this one only joins.
    founders: usize,
    /// Linked peers, each with its last status.
    linked: BTreeMap<NodeId, Option<PeerStatus>>,

    /// Whether the cluster's ledger has been started, as far as this node knows.
    is_founded: bool,
    /// Voters and spares; empty until they are known.
    electorate: Electorate,
    /// Removed nodes, most recent last.
    removed: Vec<NodeId>,
    wanted: Option<VoterTarget>,

    /// This node's progress, which its status reports.
    progress: PeerProgress,
    /// Last index of this node's log at its start, if the driver has reported it.
    resumed_at: Option<u64>,
    /// The highest index that each peer has reported as applied.
    applied_by_peer: BTreeMap<NodeId, u64>,
    certificate_ends: Option<WallTime>,
    /// Since when each spare has had no link.
    unlinked_since: BTreeMap<NodeId, Time>,
    next_review: Time,

    health: OwnHealth,
    /// Datacenters that this node does not reach, if it is a gate.
    lost: Vec<DatacenterId>,
    /// Datacenters that it reaches.
    reached: Vec<ReachedLeader>,

    /// Blobs that an entry may refer to soon, with the time until which they are kept.
    kept: BTreeMap<BlobHash, Time>,
    /// The nodes that have reported each blob as missing, until it arrives or is no longer needed.
    absent: BTreeMap<BlobHash, BTreeSet<NodeId>>,
}

impl Peers {
    /// Creates the state without links. `founders` is the number of nodes that found the ledger,
    /// including this one; 0 if this one only joins.
    #[must_use]
    pub fn new(node: NodeId, founders: usize) -> Self {
        Self {
            node,
            name: String::new(),
            founders,
            linked: BTreeMap::new(),
            is_founded: false,
            electorate: Electorate::default(),
            removed: Vec::new(),
            wanted: None,
            progress: PeerProgress::default(),
            resumed_at: None,
            applied_by_peer: BTreeMap::new(),
            certificate_ends: None,
            unlinked_since: BTreeMap::new(),
            next_review: Time::ZERO,
            health: OwnHealth::default(),
            lost: Vec::new(),
            reached: Vec::new(),
            kept: BTreeMap::new(),
            absent: BTreeMap::new(),
        }
    }

    /// Sets the display name in this node's status.
    pub fn set_name(&mut self, name: &str) {
        name.clone_into(&mut self.name);
    }

    /// Registers a link to a peer, and returns the status to send to it.
    pub fn connect(&mut self, peer: NodeId) -> Message {
        self.linked.insert(peer, None);
        self.status(peer)
    }

    /// Drops a peer's link. The progress of a voter or spare is remembered.
    pub fn disconnect(&mut self, peer: NodeId) {
        self.linked.remove(&peer);
        let voters = &self.electorate.voters;
        let learners = &self.electorate.learners;
        self.applied_by_peer.retain(|node, _| voters.contains(node) || learners.contains_key(node));
    }

    /// Whether there is a link to a peer.
    #[must_use]
    pub fn is_linked(&self, peer: NodeId) -> bool {
        self.linked.contains_key(&peer)
    }

    /// The peers that are linked.
    pub fn linked(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.linked.keys().copied()
    }

    /// The linked peers that vote.
    pub fn linked_voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.linked().filter(|peer| self.votes(*peer))
    }

    /// This node's status message for a peer.
    #[must_use]
    pub fn status(&self, peer: NodeId) -> Message {
        Message::BetweenPeers(BetweenPeers::PeerStatus(PeerStatus {
            is_bootstrapped: self.is_founded,
            lost: self.lost.clone(),
            reached: self.reached.clone(),
            software: SOFTWARE.to_owned(),
            name: self.name.clone(),
            is_removed: self.is_removal_complete(peer),
            overload: self.health.overload,
            health: self.health,
            progress: PeerProgress {
                witnessed: self.applied_by_peer.get(&peer).copied().unwrap_or(0),
                ..self.progress
            },
            certificate_ends: self.certificate_ends,
        }))
    }

    /// Whether a node was removed and may stop. Until it has lost its vote, the others may need it
    /// for just that change.
    #[must_use]
    pub fn is_removal_complete(&self, node: NodeId) -> bool {
        self.removed.contains(&node) && !self.electorate.voters.contains(&node)
    }

    /// Records the last index of the log at this node's start, for [`Peers::is_outdated_by`].
    pub const fn resume_at(&mut self, last_index: u64) {
        self.resumed_at = Some(last_index);
    }

    /// Records the last applied index, for the next status.
    pub const fn note_applied(&mut self, index: u64) {
        self.progress.applied = index;
    }

    /// Sets the state of this node's data for the next status.
    ///
    /// A node is *settled* if it has all data that it should, and a majority of the current voters
    /// has its own data. `history` is the index up to which its history is complete.
    pub fn set_replication_progress(&mut self, is_settled: bool, history: u64) {
        self.progress.settled = is_settled.then_some(self.electorate.version);
        self.progress.history = history;
    }

    /// Whether a peer's status shows that this node has lost entries which it had applied.
    #[must_use]
    pub fn is_outdated_by(&self, status: &PeerStatus) -> bool {
        let Some(resumed_at) = self.resumed_at else { return false };
        let own_index = resumed_at.max(self.progress.applied);
        status.progress.witnessed > own_index
    }

    /// What a linked peer has reported of its progress.
    #[must_use]
    pub fn progress_of(&self, peer: NodeId) -> Option<PeerProgress> {
        Some(self.linked.get(&peer)?.as_ref()?.progress)
    }

    /// Expiry time of this node's certificate, if known.
    #[must_use]
    pub const fn certificate_ends(&self) -> Option<WallTime> {
        self.certificate_ends
    }

    /// Sets the certificate's expiry time for the next status.
    pub const fn set_certificate_ends(&mut self, ends: WallTime) {
        self.certificate_ends = Some(ends);
    }

    /// Sets this node's health for the next status.
    pub const fn set_health(&mut self, health: OwnHealth) {
        self.health = health;
    }

    /// This node's health, as last set.
    #[must_use]
    pub const fn health(&self) -> OwnHealth {
        self.health
    }

    /// The overload state of each linked peer that has sent a status.
    pub fn overloads(&self) -> impl Iterator<Item = (NodeId, OverloadState)> {
        self.statuses().map(|(node, status)| (node, status.overload))
    }

    /// Records the status of a linked peer.
    pub fn on_status(&mut self, from: NodeId, status: PeerStatus) {
        let Some(last_status) = self.linked.get_mut(&from) else { return };

        // This is remembered, because the peer may be gone by the time that enough nodes without a
        // ledger connect.
        self.is_founded |= status.is_bootstrapped;

        let highest_applied = self.applied_by_peer.entry(from).or_default();
        *highest_applied = status.progress.applied.max(*highest_applied);

        *last_status = Some(status);
    }

    /// Sets the unreachable and the reachable datacenters for the next status.
    pub fn set_reachability(&mut self, lost: Vec<DatacenterId>, reached: Vec<ReachedLeader>) {
        self.lost = lost;
        self.reached = reached;
    }

    /// The datacenters that each peer reports as reachable.
    pub fn reached_by(&self) -> impl Iterator<Item = (NodeId, &[ReachedLeader])> {
        self.statuses().map(|(node, status)| (node, status.reached.as_slice()))
    }

    /// Number of other voters that report a datacenter as lost.
    #[must_use]
    pub fn voters_that_lost(&self, datacenter: &DatacenterId) -> usize {
        self.statuses()
            .filter(|(peer, status)| self.votes(*peer) && status.lost.contains(datacenter))
            .count()
    }

    /// The last status of each linked peer that has sent one.
    pub fn statuses(&self) -> impl Iterator<Item = (NodeId, &PeerStatus)> {
        self.linked.iter().filter_map(|(&node, status)| Some((node, status.as_ref()?)))
    }

    /// Records that the ledger exists, so that this node never founds another.
    pub const fn note_founded(&mut self) {
        self.is_founded = true;
    }

    /// The initial voters, if this node must found the ledger now. Returns them only once.
    pub fn try_bootstrap(&mut self) -> Option<Vec<NodeId>> {
        let are_founders_linked = self.linked.len() + 1 == self.founders;
        if self.is_founded || !are_founders_linked {
            return None;
        }

        // A peer that has not sent its status yet may know of a ledger.
        let all_report_no_ledger = self
            .linked
            .values()
            .all(|status| status.as_ref().is_some_and(|status| !status.is_bootstrapped));
        if !all_report_no_ledger {
            return None;
        }

        // Only one node may found the ledger: the one with the lowest ID.
        if !self.linked().all(|peer| self.node < peer) {
            return None;
        }

        self.is_founded = true;
        Some(std::iter::once(self.node).chain(self.linked.keys().copied()).collect())
    }

    /// Updates the voters and spares from the ledger.
    pub fn set_electorate(&mut self, electorate: Electorate) {
        self.electorate = electorate;
    }

    /// The voters and spares; empty until the ledger has reported them.
    #[must_use]
    pub const fn electorate(&self) -> &Electorate {
        &self.electorate
    }

    /// Replaces the list of removed nodes.
    pub fn set_removed(&mut self, removed: Vec<NodeId>) {
        self.removed = removed;
    }

    /// Sets the wanted voters, unless a newer version was set recently.
    pub fn set_wanted(&mut self, now: Time, wanted: WantedVoters) {
        let is_outdated = self.wanted.as_ref().is_some_and(|known| {
            wanted.version < known.voters.version && now < known.set_at + WANTED_KEPT
        });
        if !is_outdated {
            self.wanted = Some(VoterTarget { voters: wanted, set_at: now });
        }
    }

    fn wanted_voters(&self) -> Option<&WantedVoters> {
        self.wanted.as_ref().map(|target| &target.voters)
    }

    /// Whether this node commits entries without any other.
    #[must_use]
    pub fn is_only_voter(&self) -> bool {
        self.voter_count() == 1 && self.votes(self.node)
    }

    /// Whether this node is the only voter and has no linked spare.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.is_only_voter() && self.linked.is_empty()
    }

    /// Number of other voters needed for a majority with this node, which counts only if it votes.
    #[must_use]
    pub fn others_needed(&self) -> usize {
        self.majority() - usize::from(self.votes(self.node))
    }

    /// Number of voters, or of founders while the voters are unknown.
    #[must_use]
    pub fn voter_count(&self) -> usize {
        match self.electorate.voters.len() {
            0 => self.founders,
            voters => voters,
        }
    }

    /// Whether a node votes. While the voters are unknown, a founder assumes that all nodes do.
    #[must_use]
    pub fn votes(&self, node: NodeId) -> bool {
        let voters = &self.electorate.voters;
        (voters.is_empty() && self.founders > 0) || voters.contains(&node)
    }

    /// Number of voters in a quorum.
    #[must_use]
    pub fn majority(&self) -> usize {
        self.voter_count() / 2 + 1
    }

    /// Number of voters that this node reaches, including itself if it votes.
    #[must_use]
    pub fn reachable_voter_count(&self) -> usize {
        let all = std::iter::once(self.node).chain(self.linked());
        all.filter(|node| self.votes(*node)).count()
    }
}

#[cfg(test)]
mod tests {
    use std::iter::empty;

    use hyperscale_model::ElectorateChange;

    use super::*;

    const fn second(n: u64) -> Time {
        Time::from_millis(n * 1_000)
    }

    /// Node 1 leads 1, 2 and 3; those in `here` are linked, and those in `learners` follow.
    fn leader(here: &[u64], learners: &[(u64, bool)]) -> Peers {
        let mut peers = Peers::new(NodeId(1), 3);
        for &peer in here {
            peers.connect(NodeId(peer));
        }
        let voters = [1, 2, 3].map(NodeId).into();
        let learners = learners.iter().map(|&(node, ready)| (NodeId(node), ready)).collect();
        peers.set_electorate(Electorate { voters, learners, ..Electorate::default() });
        peers
    }

    fn vote(nodes: &[u64]) -> Option<ElectorateChange> {
        Some(ElectorateChange::SetVoters(nodes.iter().copied().map(NodeId).collect()))
    }

    #[test]
    fn a_new_peer_becomes_a_spare_and_votes_only_after_a_removal() {
        let mut peers = leader(&[2, 4], &[]);
        assert_eq!(
            peers.review_electorate(second(1), empty()),
            Some(ElectorateChange::AddLearner(NodeId(4)))
        );

        let mut peers = leader(&[2, 4], &[(4, true)]);
        assert_eq!(
            peers.review_electorate(second(1), empty()),
            None,
            "three vote already, dead or not"
        );

        peers.set_removed(vec![NodeId(3)]);
        assert_eq!(peers.review_electorate(second(2), empty()), vote(&[1, 2, 4]));
    }

    #[test]
    fn a_spare_that_has_not_caught_up_does_not_vote() {
        let mut peers = leader(&[2, 4], &[(4, false)]);
        peers.set_removed(vec![NodeId(3)]);

        assert_eq!(peers.review_electorate(second(1), empty()), vote(&[1, 2]));
    }

    #[test]
    fn the_next_leader_completes_an_interrupted_change() {
        let mut peers = leader(&[2, 3], &[]);
        assert_eq!(peers.next_review(), None);
        let voters = [1, 2, 3].map(NodeId).into();
        peers.set_electorate(Electorate { voters, is_changing: true, ..Electorate::default() });

        assert!(peers.next_review().is_some());
        assert_eq!(peers.review_electorate(second(1), empty()), vote(&[1, 2, 3]));
    }

    #[test]
    fn no_change_loses_the_quorum() {
        let mut peers = leader(&[], &[]);
        peers.set_removed(vec![NodeId(3)]);

        assert_eq!(
            peers.review_electorate(second(1), empty()),
            None,
            "node 1 alone is not a majority of 1 and 2"
        );
    }

    #[test]
    fn a_removed_node_neither_follows_nor_votes_again() {
        let mut peers = leader(&[2, 4], &[(4, true)]);
        peers.set_removed(vec![NodeId(3), NodeId(4)]);
        assert!(!peers.is_removal_complete(NodeId(3)), "it must not stop while it votes");
        assert_eq!(peers.review_electorate(second(1), empty()), vote(&[1, 2]));
        let voters = [1, 2].map(NodeId).into();
        let learners = BTreeMap::from([(NodeId(4), true)]);
        peers.set_electorate(Electorate { voters, learners, ..Electorate::default() });

        assert_eq!(
            peers.review_electorate(second(2), empty()),
            Some(ElectorateChange::RemoveLearner(NodeId(4)))
        );
        let voters = [1, 2].map(NodeId).into();
        peers.set_electorate(Electorate { voters, ..Electorate::default() });
        assert_eq!(peers.review_electorate(second(3), empty()), None);
        let Message::BetweenPeers(BetweenPeers::PeerStatus(status)) = peers.status(NodeId(3))
        else {
            panic!()
        };
        assert!(status.is_removed, "the status makes it stop");
    }

    #[test]
    fn a_spare_that_is_gone_makes_room_after_a_while() {
        let mut peers = leader(&[2, 3, 10], &[4, 5, 6, 7, 8, 9].map(|node| (node, true)));
        assert_eq!(peers.review_electorate(second(1), empty()), None, "six spares are enough");
        assert_eq!(peers.review_electorate(second(60), empty()), None, "they may come back");

        assert_eq!(
            peers.review_electorate(second(61), empty()),
            Some(ElectorateChange::RemoveLearner(NodeId(4)))
        );
    }

    fn status_of(peers: &Peers, to: u64) -> PeerStatus {
        match peers.status(NodeId(to)) {
            Message::BetweenPeers(BetweenPeers::PeerStatus(status)) => status,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_node_whose_log_ends_before_what_it_has_reported_is_outdated() {
        let (mut witness, mut first) = (leader(&[2], &[]), Peers::new(NodeId(2), 3));
        first.note_applied(40);
        witness.on_status(NodeId(2), status_of(&first, 1));
        witness.disconnect(NodeId(2));

        for (last_index, is_outdated) in [(39, true), (40, false)] {
            let mut next = Peers::new(NodeId(2), 3);
            next.resume_at(last_index);
            witness.connect(NodeId(2));
            witness.on_status(NodeId(2), status_of(&next, 1));

            assert_eq!(next.is_outdated_by(&status_of(&witness, 2)), is_outdated);
        }
    }

    #[test]
    fn a_node_that_knows_of_a_ledger_or_only_joins_founds_none() {
        let mut peers = Peers::new(NodeId(1), 3);
        for (peer, is_founded) in [(9, true), (2, false), (3, false)] {
            peers.connect(NodeId(peer));
            peers.on_status(
                NodeId(peer),
                PeerStatus { is_bootstrapped: is_founded, ..PeerStatus::default() },
            );
        }
        peers.disconnect(NodeId(9));

        assert_eq!(peers.try_bootstrap(), None);
        assert_eq!(Peers::new(NodeId(1), 0).try_bootstrap(), None);
    }

    #[test]
    fn spares_do_not_count_toward_a_majority() {
        let peers = leader(&[2, 4], &[(4, true)]);

        assert_eq!(
            (peers.voter_count(), peers.majority(), peers.reachable_voter_count()),
            (3, 2, 2)
        );
        assert_eq!(peers.linked_voters().collect::<Vec<_>>(), [NodeId(2)]);
    }
}
