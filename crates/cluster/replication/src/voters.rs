//! The rule by which the leader of a ledger changes its voters.
//!
//! Beside the log, voters hold data of which only a majority has a copy: plans, metrics, and
//! results. So a planned change adds or drops one voter at a time, because any two majorities of
//! such neighboring electorates share a node. Before each step, that data must be with a majority
//! of the voters before the step and with one of those after it. Only a removed voter that is out
//! of reach is dropped without waiting: the data may never be complete without it.

use std::collections::BTreeSet;

use hyperscale_model::{Electorate, NodeId, WantedVoters};

/// Input of [`next_voters`].
#[derive(Debug)]
pub(crate) struct VoterFacts<'a> {
    pub(crate) leader: NodeId,
    pub(crate) electorate: &'a Electorate,
    /// The number of voters that the operator has asked for, and the nodes that should vote.
    pub(crate) wanted: Option<&'a WantedVoters>,
    /// Nodes that the operator has removed from the cluster.
    pub(crate) removed: &'a [NodeId],
    /// The leader and the nodes that are linked to it.
    pub(crate) reachable: BTreeSet<NodeId>,
    /// The reachable nodes that have all data that they should under this electorate.
    pub(crate) settled: BTreeSet<NodeId>,
    /// Nodes that replicate their own data to the voters.
    pub(crate) owners: &'a BTreeSet<NodeId>,
}

/// The next set of voters, if it must change now.
pub(crate) fn next_voters(facts: &VoterFacts<'_>) -> Option<BTreeSet<NodeId>> {
    let VoterFacts { electorate, removed, reachable, .. } = facts;
    // These are the voters after any pending change. If the operator has never asked for a number,
    // the wanted count is their number, rounded up to be odd.
    let voters = electorate.staying();
    let wanted_count = WantedVoters::count_or(facts.wanted, voters.len());

    let mut survivors = voters.clone();
    survivors.retain(|voter| reachable.contains(voter) || !removed.contains(voter));

    let next = if survivors.len() < voters.len() {
        // Voters that are both removed and unreachable are replaced at once. This step skips the
        // check of the data, so it never increases the number of voters.
        let vacancies = wanted_count.min(voters.len()).saturating_sub(survivors.len());
        survivors.extend(facts.successors(vacancies));
        survivors
    } else if electorate.is_changing {
        // Raft changes voters in two steps. Asking for the same voters again completes a change
        // that is still pending, for example because its leader was lost between the steps.
        voters
    } else {
        let next = facts.planned_step(&voters, wanted_count)?;
        if !facts.is_data_safe(&voters, &next) {
            return None;
        }
        next
    };

    // The change can only be committed with a majority of the new voters.
    has_majority(&next, reachable).then_some(next)
}

fn has_majority(voters: &BTreeSet<NodeId>, among: &BTreeSet<NodeId>) -> bool {
    voters.intersection(among).count() > voters.len() / 2
}

impl VoterFacts<'_> {
    /// Whether the data beside the log is with a majority both before and after a change.
    fn is_data_safe(&self, before: &BTreeSet<NodeId>, after: &BTreeSet<NodeId>) -> bool {
        has_majority(before, &self.settled)
            && has_majority(after, &self.settled)
            && self.owners.is_subset(&self.settled)
    }

    /// Whether the wanted voters list this node.
    fn is_named(&self, node: NodeId) -> bool {
        self.wanted.is_some_and(|wanted| wanted.nodes.contains(&node))
    }

    /// The spares that fill up to `vacancies` now. Named spares come first, and keep their vacancy
    /// open while they catch up.
    fn successors(&self, vacancies: usize) -> Vec<NodeId> {
        let Electorate { voters, learners, .. } = self.electorate;
        let has_caught_up = |node: &NodeId| learners.get(node) == Some(&true);

        let (named, others): (Vec<NodeId>, Vec<NodeId>) = self
            .reachable
            .iter()
            .copied()
            .filter(|node| !voters.contains(node) && !self.removed.contains(node))
            .partition(|node| self.is_named(*node));

        let candidates = named.into_iter().chain(others.into_iter().filter(has_caught_up));
        candidates.take(vacancies).filter(has_caught_up).collect()
    }

    /// The voters with one added or dropped, toward `count`. Adding comes first, so a removed voter
    /// stays until a spare that is ready has joined.
    fn planned_step(&self, voters: &BTreeSet<NodeId>, count: usize) -> Option<BTreeSet<NodeId>> {
        let mut next = voters.clone();
        let (mut leaving, staying): (Vec<NodeId>, Vec<NodeId>) =
            voters.iter().partition(|voter| self.removed.contains(voter));

        let vacancies = count.saturating_sub(staying.len());
        if let Some(&spare) = self.successors(vacancies).first() {
            next.insert(spare);
            return Some(next);
        }

        // A request that names none of the voters was meant for an earlier ledger of the
        // datacenter, and must not shrink this one.
        if staying.len() > count && staying.iter().any(|voter| self.is_named(*voter)) {
            leaving.extend(staying.into_iter().filter(|voter| !self.is_named(*voter)));
        }

        // Unreachable voters go first. The leader goes last, so that there is only one election.
        let dropped = leaving
            .into_iter()
            .min_by_key(|voter| (self.reachable.contains(voter), *voter == self.leader))?;
        next.remove(&dropped);
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 leads. Nodes are written as digits.
    #[derive(Debug, Clone, Copy)]
    struct Row {
        voters: &'static str,
        caught_up: &'static str,
        here: &'static str,
        unsettled: &'static str,
        owners: &'static str,
        removed: &'static str,
        wanted: Option<(usize, &'static str)>,
    }

    const THREE: Row = Row {
        voters: "123",
        caught_up: "45",
        here: "12345",
        unsettled: "",
        owners: "",
        removed: "",
        wanted: None,
    };
    const GROWING: Row = Row { wanted: Some((5, "")), ..THREE };
    const SHRINKING: Row = Row { wanted: Some((1, "3")), ..THREE };

    fn nodes(digits: &str) -> BTreeSet<NodeId> {
        digits.chars().map(|digit| NodeId(digit.to_digit(10).unwrap().into())).collect()
    }

    fn next(row: Row) -> Option<BTreeSet<NodeId>> {
        let learners = nodes(row.caught_up).into_iter().map(|node| (node, true)).collect();
        let wanted = row.wanted.map(|(count, named)| WantedVoters {
            version: 1,
            count,
            nodes: nodes(named),
        });
        next_voters(&VoterFacts {
            leader: NodeId(1),
            electorate: &Electorate { voters: nodes(row.voters), learners, ..Default::default() },
            wanted: wanted.as_ref(),
            removed: &Vec::from_iter(nodes(row.removed)),
            reachable: nodes(row.here),
            settled: &nodes(row.here) - &nodes(row.unsettled),
            owners: &nodes(row.owners),
        })
    }

    #[test]
    fn voters_change_one_at_a_time_and_only_when_their_data_is_safe() {
        let rows = [
            ("spares stay spares", THREE, None),
            ("one more", GROWING, Some("1234")),
            ("a named one first", Row { wanted: Some((4, "5")), ..THREE }, Some("1235")),
            ("its place is kept", Row { wanted: Some((4, "5")), caught_up: "4", ..THREE }, None),
            ("most hold their data", Row { unsettled: "3", ..GROWING }, Some("1234")),
            ("too few do", Row { unsettled: "23", ..GROWING }, None),
            ("too few of the next do", Row { unsettled: "34", ..GROWING }, None),
            ("an owner does not", Row { unsettled: "3", owners: "3", ..GROWING }, None),
            ("the leader goes last", SHRINKING, Some("13")),
            ("and then goes", Row { voters: "13", ..SHRINKING }, Some("3")),
            ("not with the only copy", Row { voters: "13", unsettled: "3", ..SHRINKING }, None),
            ("of another ledger", Row { wanted: Some((1, "9")), ..THREE }, None),
            ("a successor comes first", Row { removed: "3", ..THREE }, Some("1234")),
            ("or none", Row { removed: "3", caught_up: "", ..THREE }, Some("12")),
            (
                "a live one waits",
                Row { removed: "3", caught_up: "", unsettled: "2", ..THREE },
                None,
            ),
            (
                "a lost one does not",
                Row { removed: "3", here: "124", unsettled: "124", ..THREE },
                Some("124"),
            ),
            ("never the last", Row { voters: "1", removed: "1", caught_up: "", ..THREE }, None),
        ];
        for (what, row, expected) in rows {
            assert_eq!(next(row), expected.map(nodes), "{what}");
        }
    }
}
