//! A replicated log: openraft in a sans-IO shell.
//!
//! A [`Ledger`] is driven like a role: inputs in, outputs out, time passed in. The consensus
//! library runs on a deterministic runtime (`runtime.rs`), so that equal inputs give equal outputs
//! and the simulator runs the production code. Entries are opaque bytes. Committed entries are
//! output in log order, and their indexes serve as fencing tokens.
//!
//! The only I/O from inside is to the [`Store`], because nothing may be acknowledged before it is
//! written.
//!
//! ```
//! use hyperscale_ledger::{Input, Ledger, LedgerConfig, MemoryStore, Output};
//! use hyperscale_model::{NodeId, ProposalId, Time};
//!
//! let config = LedgerConfig::new(NodeId(1));
//! let store = Box::new(MemoryStore::default());
//! let mut ledger = Ledger::open(config, store, 7, Time::ZERO).unwrap();
//! ledger.handle(Time::ZERO, Input::Bootstrap { voters: vec![NodeId(1)] });
//! ledger.handle(Time::ZERO, Input::Propose { proposal: ProposalId(1), entry: b"x".to_vec() });
//! let decided = ledger.drain().find(|output| matches!(output, Output::Committed { .. }));
//! assert!(decided.is_some());
//! ```

mod messages;
mod raft;
mod records;
mod runtime;
mod store;
mod types;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{Electorate, ElectorateChange, NodeId, ProposalId, Time};
use openraft::alias::SnapshotOf;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use openraft::{
    AsyncRuntime as _, ChangeMembers, Config, EmptyNode, Raft, ServerState, Snapshot,
    SnapshotPolicy,
};

use crate::messages::{Installed, Rpc};
use crate::raft::{Log, Machine, Network, Node, State};
pub use crate::records::{LEDGER_FORMAT, migrated};
use crate::records::{Payload, Stamp, decode};
use crate::runtime::{Executor, Virtual, spawn};
pub use crate::store::{DiskStore, MemoryStore, Recovered, Store, StoreError, Write};
use crate::types::Types;

/// Settings of a ledger node.
#[derive(Debug, Clone)]
pub struct LedgerConfig {
    /// ID of this node.
    pub node: NodeId,
    /// Interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// Minimum time without a leader before a follower starts an election; the maximum is twice
    /// that.
    pub election: Duration,
    /// Time for which a leader keeps its authority after its last contact with a majority.
    pub leader_lease: Duration,
    /// Number of entries between snapshots, which replace the log up to that point.
    pub snapshot_after: u64,
}

impl LedgerConfig {
    /// The defaults.
    #[must_use]
    pub const fn new(node: NodeId) -> Self {
        Self {
            node,
            heartbeat: Duration::from_millis(250),
            election: Duration::from_secs(1),
            leader_lease: Duration::from_secs(2),
            snapshot_after: 10_000,
        }
    }
}

/// Reason why a ledger cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The store cannot be read, or holds invalid records.
    #[error("cannot read the ledger")]
    Store(#[from] io::Error),
    /// The settings contradict each other.
    #[error("invalid ledger settings: {0}")]
    Config(String),
    /// The consensus library rejected the log as inconsistent.
    #[error("cannot start the ledger from its log: {0}")]
    Start(String),
}

/// Input of a ledger node.
#[derive(Debug)]
pub enum Input {
    /// Create the ledger, unless it already exists.
    Bootstrap {
        /// The initial voters.
        voters: Vec<NodeId>,
    },
    /// Append an entry. The result is [`Output::Committed`] with this ID, or [`Output::Refused`].
    Propose {
        /// An ID that the proposer chooses, to recognize the result.
        proposal: ProposalId,
        /// The role's encoded entry.
        entry: Vec<u8>,
    },
    /// A message from another ledger node arrived.
    Peer {
        /// The sender.
        from: NodeId,
        /// The bytes of its [`Output::Send`].
        message: Vec<u8>,
    },
    /// The response to [`Output::TakeSnapshot`].
    Snapshot {
        /// The role's encoded state.
        snapshot: Vec<u8>,
    },
    /// Change the voters or learners. Success shows as [`Output::Electorate`]; a failure has no
    /// output.
    Change(ElectorateChange),
    /// Transfer the leadership to the most up-to-date voter, because this node is about to leave.
    HandOver,
    /// The link to a node has closed. If that is the leader, the election comes sooner.
    Unlinked(NodeId),
    /// Take a snapshot now.
    Compact,
    /// The time of [`Ledger::next_deadline`] has passed.
    Tick,
}

/// Output of a ledger node, carried out by its driver in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send a message to another node. It may be lost.
    Send {
        /// The receiver.
        to: NodeId,
        /// The bytes for its [`Input::Peer`].
        message: Vec<u8>,
    },
    /// An entry was committed. The role must apply it.
    Committed {
        /// Its log index, which is the fencing token of any authority that it grants.
        index: u64,
        /// The role's encoded entry.
        entry: Vec<u8>,
        /// Set if this node proposed the entry since its last start.
        proposal: Option<ProposalId>,
    },
    /// A proposal failed, for example because this node is not the leader. The entry may still be
    /// committed later.
    Refused {
        /// The ID from [`Input::Propose`].
        proposal: ProposalId,
    },
    /// The leader has changed.
    Leadership {
        /// This node is the leader.
        leads: bool,
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// A majority has confirmed this node's leadership.
    Confirmed {
        /// End of the leader lease.
        until: Time,
    },
    /// The voters or learners changed, or a learner has caught up or fallen behind.
    Electorate(Electorate),
    /// Take a snapshot of the role's state after all entries that precede this output.
    TakeSnapshot {
        /// Index of the last applied entry.
        index: u64,
    },
    /// Replace the role's state with a snapshot.
    Restored {
        /// The role's encoded state.
        snapshot: Vec<u8>,
    },
    /// A message of another node could not be decoded, and was dropped like a lost one.
    Dropped {
        /// The sender.
        from: NodeId,
        /// The decoder's message.
        error: String,
    },
    /// The store failed, or a committed entry has a newer format: the node must stop.
    Failed {
        /// Description of the failure.
        error: String,
    },
}

/// The consensus state of a ledger node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The current Raft term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The current voters; during a change, both the old and the new ones.
    pub voters: BTreeSet<NodeId>,
    /// Whether a change of the voters is not complete.
    pub is_changing: bool,
    /// Number of voters needed to commit an entry.
    pub quorum: usize,
    /// Index of the last entry that this node has applied.
    pub applied: u64,
}

/// Freshness of a node's state, compared to the leader's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Freshness {
    /// No message from a leader arrived within the maximum election timeout.
    Leaderless,
    /// The leader has committed entries that this node has not applied.
    Behind,
    /// This node leads with a majority, or has applied what its leader has committed.
    Current,
}

/// The size of a majority of `voters`. Pass the number of committed voters, not of reachable ones.
#[must_use]
pub const fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// Time limit for a follower to receive a snapshot and respond.
const SNAPSHOT: Duration = Duration::from_secs(3);

/// A node counts as caught up within this number of entries, to allow for those in flight.
const CAUGHT_UP_WITHIN: u64 = 100;

/// The end of the lease of a single voter.
const FOREVER: Time = Time::from_nanos(u64::MAX);

type Consensus = Raft<Types, Machine>;

/// One node of a ledger.
pub struct Ledger {
    config: LedgerConfig,
    executor: Executor,
    node: Rc<Node>,
    raft: Consensus,
    /// The term in which this node leads, if it does, and the known leader.
    leadership: (Option<u64>, Option<NodeId>),
    confirmed: Time,
    /// Time of the last message from a leader whose committed entries are all applied here.
    caught_up: Option<Time>,
    /// The value of the last [`Output::Electorate`].
    electorate: Electorate,
    has_failed: bool,
}

impl std::fmt::Debug for Ledger {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ledger").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Ledger {
    /// Starts a node from the contents of its store. All randomness derives from `seed`, which must
    /// differ for each start of a node.
    ///
    /// # Errors
    ///
    /// If the store cannot be read, or the settings or the log are inconsistent.
    pub fn open(
        config: LedgerConfig,
        store: Box<dyn Store>,
        seed: u64,
        now: Time,
    ) -> Result<Self, OpenError> {
        let node = Rc::new(Node::recover(config.node, seed, config.election * 2, store)?);
        let executor = Executor::new(seed, now);
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let settings = Config {
            cluster_name: "ledger".to_owned(),
            // The library also uses this as the timeout for heartbeat responses, without which it
            // cannot lead: with a longer round trip, nothing would be committed. It must be below
            // `election_timeout_min`.
            heartbeat_interval: millis(config.election * 12 / 25),
            // `send_heartbeats` sends them, more often than that.
            enable_heartbeat: false,
            // A follower waits for the maximum plus a random time in this range: in total, 1.5 to 2
            // times `config.election`.
            election_timeout_min: millis(config.election / 2),
            election_timeout_max: millis(config.election),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(config.snapshot_after),
            max_in_snapshot_log_to_keep: 0,
            enable_pre_vote: Some(true),
            // A snapshot is sent in one piece, behind all other messages in flight.
            install_snapshot_timeout: millis(SNAPSHOT),
            // Keeps a batch of the largest entries within the message size limit.
            max_payload_entries: 48,
            // A follower that was started from an old copy of its disk, and that no peer has
            // stopped, gets its entries again. Otherwise it would never catch up.
            allow_log_reversion: Some(true),
            // A leader that was started from an old copy would overwrite the commits of its own
            // term.
            enable_leader_restore: Some(false),
            ..Config::default()
        };
        let settings = settings.validate().map_err(|error| OpenError::Config(error.to_string()))?;
        let opened: Rc<RefCell<Option<Result<Consensus, String>>>> = Rc::default();
        executor.drive(now, || {
            let (id, slot) = (config.node.0, Rc::clone(&opened));
            let (log, machine) = (Log(Rc::clone(&node)), Machine(Rc::clone(&node)));
            let network = Network(Rc::clone(&node));
            spawn(async move {
                let raft = Raft::new(id, Arc::new(settings), network, log, machine).await;
                slot.replace(Some(raft.map_err(|error| error.to_string())));
            });
        });
        let raft = match opened.take() {
            Some(Ok(raft)) => raft,
            Some(Err(error)) => return Err(OpenError::Start(error)),
            None => return Err(OpenError::Start("it waits for something".to_owned())),
        };
        executor.drive(now, || spawn(send_heartbeats(raft.clone(), config.heartbeat)));
        let mut ledger = Self {
            config,
            executor,
            node,
            raft,
            leadership: (None, None),
            confirmed: Time::ZERO,
            caught_up: None,
            electorate: Electorate::default(),
            has_failed: false,
        };
        ledger.elect_if_alone(now);
        Ok(ledger)
    }

    /// Handles an input. [`Self::drain`] returns the resulting outputs.
    pub fn handle(&mut self, now: Time, input: Input) {
        let (node, raft) = (Rc::clone(&self.node), self.raft.clone());
        self.executor.drive(now, || match input {
            Input::Bootstrap { voters } => spawn(async move {
                let members = voters.into_iter().map(|voter| (voter.0, EmptyNode {}));
                let members: std::collections::BTreeMap<u64, EmptyNode> = members.collect();
                // This fails harmlessly if the ledger already exists.
                drop(raft.initialize(members).await);
            }),
            Input::Propose { proposal, entry } => spawn(async move {
                let proposer = (node.id.0, node.boot_id);
                let stamp = Some(Stamp::current());
                let payload = Payload { proposer, proposal: proposal.0, bytes: entry, stamp };
                if raft.client_write(payload).await.is_err() {
                    node.output(Output::Refused { proposal });
                }
            }),
            Input::Peer { from, message } => match decode(&message) {
                Ok(rpc) => receive(&node, &raft, from.0, rpc),
                Err(error) => node.output(Output::Dropped { from, error: error.to_string() }),
            },
            Input::Snapshot { snapshot } => {
                if let Some(waiter) = node.snapshot_waiter.take() {
                    drop(waiter.send(snapshot)); // The builder may have been dropped.
                }
            }
            // A leader that has removed itself leads for a moment longer, and OpenRaft would let it
            // change a membership to which it no longer belongs.
            Input::Change(_) if !self.metrics().1.contains(&node.id.0) => {}
            // These fail on a follower; the caller sees that the electorate does not change.
            Input::Change(ElectorateChange::Learn(learner)) => spawn(async move {
                drop(raft.add_learner(learner.0, EmptyNode {}, false).await);
            }),
            Input::Change(ElectorateChange::Forget(learner)) => spawn(async move {
                let change = ChangeMembers::RemoveNodes(BTreeSet::from([learner.0]));
                drop(raft.change_membership(change, false).await);
            }),
            Input::Change(ElectorateChange::Vote(voters)) => spawn(async move {
                let voters: BTreeSet<u64> = voters.into_iter().map(|voter| voter.0).collect();
                drop(raft.change_membership(voters, false).await);
            }),
            Input::HandOver => {
                let Some(successor) = successor(&self.metrics().0) else { return };
                spawn(async move {
                    drop(raft.trigger().transfer_leader(successor).await);
                });
            }
            Input::Unlinked(peer) => {
                let (metrics, voters) = self.metrics();
                if metrics.current_leader == Some(peer.0) {
                    let ahead = voters.iter().filter(|id| **id != peer.0 && **id < node.id.0);
                    let turn = u32::try_from(ahead.count()).unwrap_or(u32::MAX);
                    let wait = self.config.election + self.config.election / 32 * (1 + 4 * turn);
                    spawn(elect_if_silent(node, raft, wait));
                }
            }
            Input::Compact => spawn(async move {
                drop(raft.trigger().snapshot().await);
            }),
            Input::Tick => {}
        });
        self.elect_if_alone(now);
        self.note_changes();
    }

    /// Time of the next [`Input::Tick`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        self.executor.next_deadline()
    }

    /// Removes the pending outputs, which the driver must carry out in order.
    pub fn drain(&mut self) -> impl Iterator<Item = Output> + use<> {
        self.node.outputs.take().into_iter()
    }

    /// The release that wrote an entry or, without an index, the snapshot, if the record names it.
    #[must_use]
    pub fn written_by(&self, index: Option<u64>) -> Option<String> {
        self.node.written_by(index)
    }

    /// The current term, leader, voters, and applied index.
    #[must_use]
    pub fn status(&self) -> Status {
        let metrics = self.metrics();
        let voters: BTreeSet<NodeId> = metrics.1.into_iter().map(NodeId).collect();
        Status {
            term: metrics.0.current_term,
            leader: metrics.0.current_leader.map(NodeId),
            is_changing: self.electorate.is_changing,
            quorum: quorum(voters.len()),
            voters,
            applied: metrics.0.last_applied.map_or(0, |last| last.index),
        }
    }

    /// The freshness of this node's state. Entries in flight do not count as being behind.
    #[must_use]
    pub fn standing(&self, now: Time) -> Freshness {
        let is_recent = |at: Time| now < at + self.config.election * 2;
        if now < self.confirmed || self.caught_up.is_some_and(is_recent) {
            Freshness::Current
        } else if self.node.leader_contact.get().is_some_and(|(at, _)| is_recent(at)) {
            Freshness::Behind
        } else {
            Freshness::Leaderless
        }
    }

    /// The voters and learners of the last [`Output::Electorate`].
    #[must_use]
    pub const fn electorate(&self) -> &Electorate {
        &self.electorate
    }

    /// Whether this node has any entry or snapshot, which shows that the ledger exists.
    #[must_use]
    pub fn is_founded(&self) -> bool {
        self.node.has_log()
    }

    /// The index of the last entry that this node has stored, also if a snapshot has replaced it.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.node.last_index()
    }

    /// Number of entries that no snapshot has replaced yet.
    #[must_use]
    pub fn log_len(&self) -> usize {
        self.node.log_len()
    }

    fn metrics(&self) -> (openraft::RaftMetrics<Types>, Vec<u64>) {
        use openraft::async_runtime::WatchReceiver;
        let metrics = self.raft.metrics().borrow_watched().clone();
        let voters = metrics.membership_config.voter_ids().collect();
        (metrics, voters)
    }

    /// The only voter need not wait for an election timeout.
    fn elect_if_alone(&mut self, now: Time) {
        let (metrics, voters) = self.metrics();
        let is_alone = voters == [self.config.node.0];
        if is_alone && metrics.state == ServerState::Follower {
            let raft = self.raft.clone();
            self.executor.drive(now, || {
                spawn(async move {
                    drop(raft.trigger().elect(false).await);
                });
            });
        }
    }

    fn note_changes(&mut self) {
        if let Some(error) = self.node.failure.borrow().clone()
            && !self.has_failed
        {
            self.has_failed = true;
            self.node.output(Output::Failed { error });
        }
        let (metrics, voters) = self.metrics();
        if let Some((at, committed)) = self.node.leader_contact.get()
            && metrics.last_applied.is_some_and(|last| last.index >= committed)
        {
            self.caught_up = Some(at);
        }
        let electorate = electorate(&metrics);
        if self.electorate != electorate {
            self.electorate = electorate.clone();
            self.node.output(Output::Electorate(electorate));
        }
        let leads = metrics.state == ServerState::Leader;
        let leader = metrics.current_leader.map(NodeId);
        let leads_in = leads.then_some(metrics.current_term);
        if self.leadership != (leads_in, leader) {
            let before = std::mem::replace(&mut self.leadership, (leads_in, leader));
            if leads && before.0.is_some_and(|term| Some(term) != leads_in) {
                // Lost and regained: the role must drop the state of the earlier term.
                self.node.output(Output::Leadership { leads: false, leader: None });
            }
            self.node.output(Output::Leadership { leads, leader });
            self.confirmed = Time::ZERO;
        }
        if leads {
            let until = if voters == [self.config.node.0] {
                FOREVER // No other node can be elected.
            } else {
                let acknowledged = metrics.last_quorum_acked.map(|at| at.into_inner().0);
                acknowledged.map_or(Time::ZERO, |at| at + self.config.leader_lease)
            };
            // Once a single voter has peers, it needs a majority like any other leader.
            if until > self.confirmed || (self.confirmed == FOREVER && until != FOREVER) {
                self.confirmed = until;
                self.node.output(Output::Confirmed { until });
            }
        }
    }
}

/// The other voter that has replicated the most of the leader's log.
fn successor(metrics: &openraft::RaftMetrics<Types>) -> Option<u64> {
    let others = metrics.membership_config.voter_ids().filter(|id| *id != metrics.id);
    let replicated =
        |id: &u64| metrics.replication.as_ref()?.get(id)?.as_ref().map(|log| log.index);
    others.max_by_key(replicated)
}

/// The voters and learners according to this node's log.
fn electorate(metrics: &openraft::RaftMetrics<Types>) -> Electorate {
    let members = &metrics.membership_config;
    let last = metrics.last_log_index.unwrap_or(0);
    let has_caught_up = |id: u64| {
        let replicated = metrics.replication.as_ref().and_then(|all| *all.get(&id)?);
        replicated.is_some_and(|log| log.index + CAUGHT_UP_WITHIN >= last)
    };
    // A voter counts until the entry that removes it is committed.
    let voters = members.voter_ids().chain(metrics.committed_membership_config.voter_ids());
    let voters: BTreeSet<NodeId> = voters.map(NodeId).collect();
    let configs = members.membership().get_joint_config();
    let is_leaving = |voter: &&NodeId| configs.last().is_some_and(|next| !next.contains(&voter.0));
    let leaving: BTreeSet<NodeId> = voters.iter().filter(is_leaving).copied().collect();
    let applied = metrics.last_applied.map_or(0, |last| last.index);
    let version = members.log_id().as_ref().map(|id| id.index).filter(|index| *index <= applied);
    Electorate {
        learners: members
            .membership()
            .learner_ids()
            .map(|id| (NodeId(id), has_caught_up(id)))
            .collect(),
        is_changing: configs.len() > 1 || !leaving.is_empty(),
        version: version.unwrap_or(0),
        voters,
        leaving,
    }
}

/// Asks for votes once the leader has been silent for `wait`. Voters refuse them for one election
/// timeout after its last message, and a refusal changes nothing, so a false alarm is harmless.
async fn elect_if_silent(node: Rc<Node>, raft: Consensus, wait: Duration) {
    let Some((heard, _)) = node.leader_contact.get() else { return };
    Virtual::sleep((heard + wait).since(runtime::now())).await;
    if node.leader_contact.get().is_some_and(|(at, _)| at == heard) {
        drop(raft.trigger().elect(true).await); // It fails only after a shutdown.
    }
}

/// Sends heartbeats while this node is the leader.
async fn send_heartbeats(raft: Consensus, every: Duration) {
    use openraft::async_runtime::WatchReceiver;
    loop {
        Virtual::sleep(every).await;
        let leads = raft.metrics().borrow_watched().state == ServerState::Leader;
        if leads && raft.trigger().heartbeat().await.is_err() {
            return; // The library has shut down, which is reported elsewhere.
        }
    }
}

fn receive(node: &Rc<Node>, raft: &Consensus, from: u64, rpc: Rpc) {
    let (node, raft) = (Rc::clone(node), raft.clone());
    match rpc {
        Rpc::Append { number, request } => spawn(async move {
            let request: AppendEntriesRequest<Types> = request.into();
            // Until the leader has committed something, this node cannot know that it is current.
            let committed = request.leader_commit.as_ref().map_or(u64::MAX, |last| last.index);
            if let Ok(response) = raft.append_entries(request).await {
                if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
                    node.leader_contact.set(Some((runtime::now(), committed)));
                }
                node.send(from, &Rpc::Appended { number, response: response.into() });
            }
        }),
        Rpc::Vote { number, request, is_pre_vote } => spawn(async move {
            let request = request.into();
            let response =
                if is_pre_vote { raft.pre_vote(request).await } else { raft.vote(request).await };
            if let Ok(response) = response {
                node.send(from, &Rpc::Voted { number, response: response.into() });
            }
        }),
        Rpc::Snapshot { number, vote, meta, state, stamp } => spawn(async move {
            let snapshot: SnapshotOf<Types, State> =
                Snapshot { meta: meta.into(), snapshot: State { bytes: state, stamp } };
            if let Ok(response) = raft.install_full_snapshot(vote.into(), snapshot).await {
                let response = Installed { vote: response.vote.into() };
                node.send(from, &Rpc::Snapshotted { number, response });
            }
        }),
        Rpc::HandOver { number, request } => spawn(async move {
            if let Ok(response) = raft.handle_transfer_leader(request.into()).await {
                let response = response.map_err(Into::into);
                node.send(from, &Rpc::HandedOver { number, response });
            }
        }),
        Rpc::Appended { number, .. }
        | Rpc::HandedOver { number, .. }
        | Rpc::Voted { number, .. }
        | Rpc::Snapshotted { number, .. } => {
            node.on_response(number, rpc);
        }
    }
}
