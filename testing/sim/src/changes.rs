//! A simulated operator that resizes ledgers and restores old disk copies, and the related
//! invariants.
//!
//! The operator makes one change at a time. A node detects that its disk is an old copy when it
//! meets a *witness*: a peer to which it has reported more entries than its log now has.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_api::Resize;
use hyperscale_gate::{Request, RequestId};
use hyperscale_model::{DatacenterId, JobId, NodeId, Role, SplitMix, Time};
use hyperscale_wire::{BetweenPeers, Message};

use crate::disk::OldCopy;
use crate::event::Event;
use crate::host::{Host, Stimulus};
use crate::invariant::{CheckResult, violation};
use crate::mutation::Mutation;
use crate::random::pick;
use crate::scenario::datacenter_name;
use crate::world::World;

/// Minimum time between two changes: longer than a frozen gate can delay a request of the first.
const CHANGE_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// `None` for the gates, or the index of a datacenter for its managers.
type ClusterKey = Option<usize>;

#[derive(Debug)]
enum Change {
    /// `voters` is the desired set of voters; `stored` lists the results stored before the change.
    Resize { voters: Vec<NodeId>, stored: BTreeSet<JobId> },
    /// A node runs from an old disk copy; its ledger had already reached entry `index`.
    Restore { node: NodeId, index: u64 },
}

/// The state of the operator.
#[derive(Debug)]
pub(crate) struct Changes {
    /// A separate stream, so that the operator does not change what a seed draws elsewhere.
    pub(crate) random: SplitMix,
    current: Option<(ClusterKey, Change)>,
    next_step: Time,
    /// The backup that the next restore puts back.
    copy: Option<(NodeId, OldCopy)>,
    /// The node that detected that its disk is outdated.
    outdated: Option<NodeId>,
    /// The highest applied entry that a node has reported, by sender, receiver, and receiver's
    /// boot.
    reported: BTreeMap<(NodeId, NodeId, u64), u64>,
    requests: u64,
}

impl Changes {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: SplitMix::new(!seed.rotate_left(56)),
            current: None,
            next_step: Time::ZERO + CHANGE_INTERVAL / 2,
            copy: None,
            outdated: None,
            reported: BTreeMap::new(),
            requests: 0,
        }
    }

    pub(crate) fn is_busy_at(&self, dc_index: ClusterKey) -> bool {
        self.current.as_ref().is_some_and(|(known, _)| *known == dc_index)
    }

    /// Returns true, once, if a node has stopped permanently because its disk is outdated.
    pub(crate) fn take_outdated(&mut self, node: NodeId) -> bool {
        self.outdated.take_if(|outdated| *outdated == node).is_some()
    }

    pub(crate) fn pick<T: Copy>(&mut self, all: &[T]) -> Option<T> {
        all.get(pick(&mut self.random, all.len())).copied()
    }
}

const fn role_at(dc_index: ClusterKey) -> Role {
    if dc_index.is_none() { Role::Gate } else { Role::Manager }
}

impl World {
    /// One step of the operator: it follows up on the current change, or begins a new one.
    pub(crate) fn operate(&mut self) {
        if !self.scenario.faults.resize && !self.scenario.faults.restore {
            return;
        }
        self.read_history();

        if let Some((dc_index, _)) = self.changes.current {
            self.excuse_cluster_delays(dc_index);
            self.follow_change();
        } else if !self.is_calm && self.now >= self.changes.next_step {
            self.begin_change();
        }
    }

    /// Resizes a random cluster, restores the backup, or makes a backup if there is none.
    fn begin_change(&mut self) {
        self.changes.next_step = self.now + RETRY_INTERVAL;

        // The gates are chosen twice as often as each datacenter.
        let clusters = (0..self.scenario.datacenters.len()).map(Some);
        let clusters: Vec<ClusterKey> = clusters.chain([None, None]).collect();
        let dc_index = self.changes.pick(&clusters).flatten();

        let faults = &self.scenario.faults;
        if faults.resize && (!faults.restore || self.changes.random.chance(0.5)) {
            self.resize(dc_index);
        } else if let Some((node, copy)) = self.changes.copy.take() {
            self.restore(node, copy);
        } else {
            self.back_up_disk(dc_index);
        }
    }

    fn back_up_disk(&mut self, dc_index: ClusterKey) {
        // An old copy of a sole voter would commit on its own until it meets a witness.
        let all = self.peers_at(role_at(dc_index), dc_index);
        let is_one_of_many = |node: &NodeId| all.len() > 1 && self.votes_among(*node, &all);
        let candidates: Vec<NodeId> = all.iter().copied().filter(is_one_of_many).collect();

        let node = self.changes.pick(&candidates);
        let host = node.and_then(|node| self.hosts.get(&node));
        self.changes.copy = host.map(|host| (host.id, host.disk.content().copy()));
        self.changes.next_step = self.now + CHANGE_INTERVAL;
    }

    /// Sends a request to a random gate, if that gate is up.
    pub(crate) fn ask_any_gate(&mut self, request: Request) -> Option<RequestId> {
        let gate = self.changes.pick(&self.peers_at(Role::Gate, None))?;
        let boot = self.hosts.get(&gate).filter(|host| host.is_up())?.boot;

        self.changes.requests += 1;
        // These IDs are far from those of the client and of requests to remove a node.
        let id = RequestId(u64::MAX / 2 - self.changes.requests);
        let stimulus = Stimulus::Request { id, request };
        self.schedule(
            Duration::from_millis(1),
            Event::AtGate { gate, boot, stimulus: Box::new(stimulus) },
        );
        Some(id)
    }

    /// Chooses new voters for a healthy cluster, and schedules the start of any new nodes.
    /// `follow_resize` sends the request.
    fn resize(&mut self, dc_index: ClusterKey) {
        let role = role_at(dc_index);
        let mut voters = self.peers_at(role, dc_index);
        let counts: Vec<usize> =
            [1, 3, 5].into_iter().filter(|count| *count != voters.len()).collect();
        // A cluster is healthy if each node runs and has exactly these voters in its ledger, and no
        // lost node awaits its replacement.
        let are_all_voting = voters.iter().all(|voter| self.votes_among(*voter, &voters));
        let Some(count) = self.changes.pick(&counts) else { return };
        if !are_all_voting || self.lost.contains_key(&dc_index) {
            return;
        }

        while voters.len() > count {
            let dropped = self.changes.pick(&voters);
            voters.retain(|voter| Some(*voter) != dropped);
        }
        while voters.len() < count {
            // The node starts either with a list of all nodes or as a spare.
            // `founders` is the number of nodes with which it would create a ledger; 0 only joins.
            // It creates no second ledger either way: only the lowest ID may create one.
            let founders = if self.changes.random.chance(0.5) { count } else { 0 };
            // `join` only adds the host and its links; the node is not a voter yet.
            let node = self.join(role, dc_index, founders);
            let pause = Duration::from_millis(self.changes.random.below(10_000));
            self.schedule(pause, Event::Start { node });
            // A new node has the highest ID, so the list stays sorted, as `votes_among` requires.
            voters.push(node);
        }
        self.note(|| format!("the voters change to {voters:?}"));

        // Half of all resizes happen during a partition.
        if self.changes.random.chance(0.5) {
            self.cut_some();
        }
        // Only gates store results.
        // `follow_resize` checks that a majority of the new voters has each of these results.
        let stored =
            if dc_index.is_none() { self.histories.stored.clone() } else { BTreeSet::new() };
        self.changes.current = Some((dc_index, Change::Resize { voters, stored }));
        self.changes.next_step = self.now;
    }

    /// Crashes a node, and puts an old copy of its disk back.
    ///
    /// Acts only while all peers have the node's whole log: otherwise, an old copy that meets no
    /// witness may help to elect a leader that lacks entries.
    fn restore(&mut self, node: NodeId, copy: OldCopy) {
        let Some(host) = self.hosts.get(&node).filter(|host| !host.is_leaving) else { return };
        let dc_index = host.dc_index;
        let all = self.peers_at(host.role, dc_index);
        let ledger = |node: &NodeId| self.hosts.get(node).and_then(Host::ledger);
        let Some(index) = ledger(&node).map(hyperscale_ledger::Ledger::last_index) else { return };

        let is_caught_up = |peer: &NodeId| {
            self.votes_among(*peer, &all)
                && ledger(peer).is_some_and(|ledger| ledger.status().applied >= index)
                && !self.hosts.get(peer).is_some_and(Host::is_about_to_crash)
        };
        if all.len() < 3 || self.lost.contains_key(&dc_index) || !all.iter().all(is_caught_up) {
            return;
        }

        self.note(|| format!("{node} gets an old copy of its disk"));
        self.changes.current = Some((dc_index, Change::Restore { node, index }));
        self.crash(node);
        if let Some(host) = self.hosts.get(&node) {
            host.disk.content_mut().put_back(copy);
        }
    }

    /// Ends the current change if it is complete. A restored node must catch up or leave.
    fn follow_change(&mut self) {
        let Some((dc_index, change)) = self.changes.current.take() else { return };
        let is_done = match &change {
            Change::Resize { voters, stored } => self.follow_resize(dc_index, voters, stored),
            Change::Restore { node, index } => self.hosts.get(node).is_none_or(|host| {
                host.is_leaving
                    || host.ledger().is_some_and(|ledger| ledger.status().applied >= *index)
            }),
        };
        if is_done {
            self.changes.next_step = self.now + CHANGE_INTERVAL;
        } else {
            self.changes.current = Some((dc_index, change));
        }
    }

    /// Repeats the request for a resize, and returns true when the resize is complete.
    ///
    /// Once any voter reports the change as complete, the other nodes are removed with their disks.
    /// `stored` has the jobs whose results the gates had stored when the resize began.
    fn follow_resize(
        &mut self,
        dc_index: ClusterKey,
        voters: &[NodeId],
        stored: &BTreeSet<JobId>,
    ) -> bool {
        // `votes_among` is true if the node runs, and its ledger has exactly these voters and no
        // change in progress.
        if !voters.iter().any(|voter| self.votes_among(*voter, voters)) {
            if self.now >= self.changes.next_step {
                self.changes.next_step = self.now + RETRY_INTERVAL;
                let datacenter =
                    dc_index.map(|index| DatacenterId::from(datacenter_name(index).as_str()));
                let is_shrinking = voters.len() < self.peers_at(role_at(dc_index), dc_index).len();
                // When the ledger shrinks, the request names the voters that stay.
                let nodes =
                    if is_shrinking { voters.iter().copied().collect() } else { BTreeSet::new() };
                self.ask_any_gate(Request::Resize(Resize {
                    datacenter,
                    voters: voters.len(),
                    nodes,
                }));
            }
            return false;
        }

        self.note(|| format!("{voters:?} vote"));
        let holders =
            |job: &JobId| voters.iter().filter(|gate| self.holds_result(**gate, *job)).count();
        if let Some(job) = stored.iter().find(|job| holders(job) <= voters.len() / 2) {
            self.fail(violation!(
                VoterChange,
                "no majority of the new voters holds the result of {job}"
            ));
        }

        let all = self.peers_at(role_at(dc_index), dc_index);
        all.into_iter().filter(|node| !voters.contains(node)).for_each(|node| self.retire(node));
        if dc_index.is_none() {
            // The client addresses gates by their index in this list.
            self.gates = voters.to_vec();
            self.client.gates = voters.len();
        }
        true
    }

    /// Handles a node's claim that it was started from an old disk copy.
    pub(crate) fn on_outdated(&mut self, node: NodeId) {
        match self.changes.current {
            Some((_, Change::Restore { node: restored, .. })) if restored == node => {
                self.changes.outdated = Some(node);
            }
            _ => self
                .fail(violation!(OldDiskDetected, "{node} wrongly treats its disk as an old copy")),
        }
    }

    /// Records a peer's status on arrival, and falsifies it if a mutation is active. Returns true
    /// if the receiver must stop, because its log ends before an entry that it has reported to that
    /// peer.
    pub(crate) fn on_peer_status(
        &mut self,
        from: NodeId,
        sender_boot: u64,
        to: NodeId,
        message: &mut Message,
    ) -> bool {
        let Message::BetweenPeers(BetweenPeers::PeerStatus(status)) = message else { return false };
        let Some(host) = self.hosts.get(&to) else { return false };
        let progress = &mut status.progress;

        if host.has(Mutation::ForgetWitness) {
            progress.witnessed = 0;
        } else if host.has(Mutation::ChangeUnsettled) {
            progress.settled = Some(host.electorate_version);
        }

        let reported = self.changes.reported.entry((from, to, host.boot)).or_default();
        *reported = progress.applied.max(*reported);
        let own = self.changes.reported.get(&(to, from, sender_boot));
        own.zip(host.ledger()).is_some_and(|(own, ledger)| *own > ledger.last_index())
    }

    pub(crate) fn check_changes_over(&self) -> CheckResult {
        let current = self.changes.current.as_ref();
        current
            .map_or(Ok(()), |change| Err(violation!(VoterChange, "{change:?} is never completed")))
    }
}
