//! Reads the voters and learners from the consensus library's state. A learner receives the log,
//! but does not vote.

use std::collections::BTreeSet;

use hyperscale_model::{Electorate, NodeId};
use openraft::ServerState;

use crate::RaftMetrics;

/// A node counts as caught up within this number of entries, to allow for those in flight.
const CAUGHT_UP_WITHIN: u64 = 100;

/// The voters and learners according to this node's log.
pub(super) fn electorate(metrics: &RaftMetrics) -> Electorate {
    let members = &metrics.membership_config;

    let last_index = metrics.last_log_index.unwrap_or(0);
    let has_caught_up = |id: u64| {
        replicated_index(metrics, id).is_some_and(|index| index + CAUGHT_UP_WITHIN >= last_index)
    };
    let learners =
        members.membership().non_write_voter_ids().map(|id| (NodeId(id), has_caught_up(id)));

    // A voter counts until the entry that removes it is committed.
    let voters = members.voter_ids().chain(metrics.committed_membership_config.voter_ids());
    let voters: BTreeSet<NodeId> = voters.map(NodeId).collect();

    // During a change, Raft's joint consensus has two sets of voters. The last one is the new set.
    let configs = members.membership().get_joint_config();
    let is_leaving = |voter: &&NodeId| configs.last().is_some_and(|next| !next.contains(&voter.0));
    let leaving: BTreeSet<NodeId> = voters.iter().filter(is_leaving).copied().collect();

    // The version is the index of the membership entry, or 0 until this node has applied that.
    let applied = metrics.last_applied.map_or(0, |last| last.index);
    let version = members.log_id().as_ref().map(|id| id.index).filter(|index| *index <= applied);

    Electorate {
        learners: learners.collect(),
        is_changing: configs.len() > 1 || !leaving.is_empty(),
        version: version.unwrap_or(0),
        voters,
        leaving,
    }
}

/// The voters of the newest membership entry in this node's log, which may be uncommitted.
pub(super) fn voters(metrics: &RaftMetrics) -> impl Iterator<Item = NodeId> {
    metrics.membership_config.voter_ids().map(NodeId)
}

/// Whether this node may start a change of the voters or learners.
pub(super) fn may_change_members(metrics: &RaftMetrics) -> bool {
    // openraft refuses a change on a follower or during another change, and logs that as an error.
    let is_leader = metrics.state == ServerState::Leader;
    let is_committed =
        metrics.membership_config.log_id() == metrics.committed_membership_config.log_id();

    // A leader that has removed itself leads for a moment longer, and openraft would let it change
    // a membership to which it no longer belongs.
    let is_voter = voters(metrics).any(|voter| voter.0 == metrics.id);

    is_leader && is_committed && is_voter
}

/// The other voter that has replicated the most of the leader's log.
pub(super) fn successor(metrics: &RaftMetrics) -> Option<u64> {
    let others = metrics.membership_config.voter_ids().filter(|id| *id != metrics.id);
    others.max_by_key(|&id| replicated_index(metrics, id))
}

/// Index of the last entry that a peer has stored. Only the leader knows it.
fn replicated_index(metrics: &RaftMetrics, peer: u64) -> Option<u64> {
    let last_entry = metrics.replication.as_ref()?.get(&peer)?.as_ref()?;
    Some(last_entry.index)
}
