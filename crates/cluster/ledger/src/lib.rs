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
//! An entry takes this path:
//!
//! 1. A role passes it to the leader's ledger as [`Input::Propose`].
//! 2. The ledger stores it, and asks the driver to carry it to each peer with [`Output::Send`].
//!    There it arrives as [`Input::Peer`].
//! 3. Once a majority has stored it, each node emits [`Output::Committed`].
//!
//! A role sees its node in one of three states:
//!
//! | State | Begins with | Meaning |
//! |---|---|---|
//! | follower | the start, or [`Output::Leadership`] without `leads` | Proposals are refused. |
//! | leader | [`Output::Leadership`] with `leads` | The role can propose entries. |
//! | confirmed leader | [`Output::Confirmed`] | The role may act as leader until the given time. |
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
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{Electorate, ElectorateChange, NodeId, ProposalId, Time};
use openraft::alias::SnapshotOf;
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use openraft::{
    AsyncRuntime as _, ChangeMembers, Config, EmptyNode, Raft, ServerState, Snapshot,
    SnapshotPolicy,
};

use crate::messages::{Installed, Rpc};
use crate::raft::{LeaderContact, Log, Network, Node, RoleState, StateMachine};
pub use crate::records::{LEDGER_FORMAT, migrated};
use crate::records::{Payload, Stamp, decode};
use crate::runtime::{Executor, VirtualRuntime, spawn};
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

/// An error of the consensus library. [`OpenError`] includes its text in its own message, and so
/// does not also return it as a source.
type LibraryError = Box<dyn std::error::Error + Send + Sync>;

/// Reason why a ledger cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The store cannot be read, or holds invalid records.
    #[error("cannot read the ledger")]
    Store(#[from] io::Error),
    /// The settings contradict each other.
    #[error("invalid ledger settings: {0}")]
    Config(LibraryError),
    /// The consensus library rejected the log as inconsistent.
    #[error("cannot start the ledger from its log: {0}")]
    Start(LibraryError),
    /// The consensus library did not finish starting, although it needs no input for that.
    #[error("cannot start the ledger from its log: it waits for something")]
    StartBlocked,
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
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3);

/// A node counts as caught up within this number of entries, to allow for those in flight.
const CAUGHT_UP_WITHIN: u64 = 100;

/// The end of the lease of a single voter.
const FOREVER: Time = Time::from_nanos(u64::MAX);

type Consensus = Raft<Types, StateMachine>;

/// The consensus library's view of its own state: term, leader, members, and replication.
type RaftMetrics = openraft::RaftMetrics<Types>;

/// The leader, as this node knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Leadership {
    /// The term in which this node leads; `None` if it does not lead.
    own_term: Option<u64>,
    leader: Option<NodeId>,
}

/// One node of a ledger.
pub struct Ledger {
    config: LedgerConfig,
    executor: Executor,
    node: Rc<Node>,
    raft: Consensus,
    /// The value of the last [`Output::Leadership`].
    leadership: Leadership,
    /// End of this node's leader lease.
    confirmed_until: Time,
    /// Time of the last message from a leader whose committed entries are all applied here.
    caught_up_at: Option<Time>,
    /// The value of the last [`Output::Electorate`].
    electorate: Electorate,
    /// Whether [`Output::Failed`] was emitted.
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

        let raft = start_raft(&executor, now, &node, raft_settings(&config)?)?;
        executor.drive(now, || spawn(send_heartbeats(raft.clone(), config.heartbeat)));

        let mut ledger = Self {
            config,
            executor,
            node,
            raft,
            leadership: Leadership::default(),
            confirmed_until: Time::ZERO,
            caught_up_at: None,
            electorate: Electorate::default(),
            has_failed: false,
        };
        ledger.elect_if_alone(now);
        Ok(ledger)
    }

    /// Handles an input. [`Self::drain`] returns the resulting outputs.
    pub fn handle(&mut self, now: Time, input: Input) {
        self.executor.drive(now, || self.dispatch(input));
        self.elect_if_alone(now);
        self.report_changes();
    }

    /// Passes an input to the consensus library. Its API is asynchronous, so most inputs become
    /// tasks, which the executor runs after this function returns.
    fn dispatch(&self, input: Input) {
        let node = Rc::clone(&self.node);
        let raft = self.raft.clone();

        match input {
            Input::Bootstrap { voters } => spawn(async move {
                let members: BTreeMap<u64, EmptyNode> =
                    voters.into_iter().map(|voter| (voter.0, EmptyNode {})).collect();
                // This fails harmlessly if the ledger already exists.
                drop(raft.initialize(members).await);
            }),
            Input::Propose { proposal, entry } => spawn(propose(node, raft, proposal, entry)),
            Input::Peer { from, message } => match decode(&message) {
                Ok(rpc) => receive(node, raft, from.0, rpc),
                Err(error) => node.output(Output::Dropped { from, error: error.to_string() }),
            },

            Input::Snapshot { snapshot } => {
                if let Some(waiter) = node.snapshot_waiter.take() {
                    drop(waiter.send(snapshot)); // The builder may have been dropped.
                }
            }
            Input::Compact => spawn(async move {
                drop(raft.trigger().snapshot().await);
            }),

            Input::Change(change) => self.change_electorate(change),
            Input::HandOver => {
                let Some(successor) = successor(&self.metrics()) else { return };
                spawn(async move {
                    drop(raft.trigger().transfer_leader(successor).await);
                });
            }
            Input::Unlinked(peer) => self.on_unlinked(peer),
            Input::Tick => {}
        }
    }

    fn change_electorate(&self, change: ElectorateChange) {
        // A leader that has removed itself leads for a moment longer, and openraft would let it
        // change a membership to which it no longer belongs.
        if !voters(&self.metrics()).any(|voter| voter == self.node.id) {
            return;
        }

        // These calls fail on a follower; the caller sees that the electorate does not change.
        let raft = self.raft.clone();
        match change {
            ElectorateChange::Learn(learner) => spawn(async move {
                drop(raft.add_learner(learner.0, EmptyNode {}, false).await);
            }),
            ElectorateChange::Forget(learner) => spawn(async move {
                let change = ChangeMembers::RemoveNodes(BTreeSet::from([learner.0]));
                drop(raft.change_membership(change, false).await);
            }),
            ElectorateChange::Vote(voters) => spawn(async move {
                let voters: BTreeSet<u64> = voters.into_iter().map(|voter| voter.0).collect();
                drop(raft.change_membership(voters, false).await);
            }),
        }
    }

    /// Schedules an early election if the closed link led to the leader.
    fn on_unlinked(&self, peer: NodeId) {
        let metrics = self.metrics();
        if metrics.current_leader != Some(peer.0) {
            return;
        }

        // All followers lose the link at once, so they take turns by ID to avoid competing. The
        // first turn comes just after the election timeout, when voters stop refusing candidates,
        // and the others follow at intervals of an eighth of that timeout.
        let earlier_voters =
            voters(&metrics).filter(|&voter| voter != peer && voter < self.node.id);
        let turn = u32::try_from(earlier_voters.count()).unwrap_or(u32::MAX);
        let wait = self.config.election + self.config.election / 32 * (1 + 4 * turn);
        spawn(elect_if_silent(Rc::clone(&self.node), self.raft.clone(), wait));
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
        let voters: BTreeSet<NodeId> = voters(&metrics).collect();
        Status {
            term: metrics.current_term,
            leader: metrics.current_leader.map(NodeId),
            is_changing: self.electorate.is_changing,
            quorum: quorum(voters.len()),
            voters,
            applied: metrics.last_applied.map_or(0, |last| last.index),
        }
    }

    /// The freshness of this node's state. Entries in flight do not count as being behind.
    #[must_use]
    // RENAME: freshness
    pub fn standing(&self, now: Time) -> Freshness {
        let is_recent = |at: Time| now < at + self.config.election * 2;
        if now < self.confirmed_until || self.caught_up_at.is_some_and(is_recent) {
            Freshness::Current
        } else if self.node.leader_contact.get().is_some_and(|contact| is_recent(contact.at)) {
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

    fn metrics(&self) -> RaftMetrics {
        self.raft.metrics().borrow_watched().clone()
    }

    fn is_only_voter(&self, metrics: &RaftMetrics) -> bool {
        voters(metrics).eq([self.config.node])
    }

    /// The only voter need not wait for an election timeout.
    fn elect_if_alone(&mut self, now: Time) {
        let metrics = self.metrics();
        if self.is_only_voter(&metrics) && metrics.state == ServerState::Follower {
            let raft = self.raft.clone();
            self.executor.drive(now, || {
                spawn(async move {
                    drop(raft.trigger().elect(false).await);
                });
            });
        }
    }

    /// Compares the library's state with what was last reported, and outputs the differences.
    fn report_changes(&mut self) {
        if let Some(error) = self.node.failure.borrow().clone()
            && !self.has_failed
        {
            self.has_failed = true;
            self.node.output(Output::Failed { error });
        }

        let metrics = self.metrics();
        if let Some(contact) = self.node.leader_contact.get()
            && metrics.last_applied.is_some_and(|last| last.index >= contact.commit_index)
        {
            self.caught_up_at = Some(contact.at);
        }

        let electorate = electorate(&metrics);
        if self.electorate != electorate {
            self.electorate = electorate.clone();
            self.node.output(Output::Electorate(electorate));
        }

        self.report_leadership(&metrics);
        if metrics.state == ServerState::Leader {
            self.report_leader_lease(&metrics);
        }
    }

    fn report_leadership(&mut self, metrics: &RaftMetrics) {
        let leads = metrics.state == ServerState::Leader;
        let current = Leadership {
            own_term: leads.then_some(metrics.current_term),
            leader: metrics.current_leader.map(NodeId),
        };
        let previous = std::mem::replace(&mut self.leadership, current);
        if previous == current {
            return;
        }

        if leads && previous.own_term.is_some_and(|term| term != metrics.current_term) {
            // Leadership was lost and regained, so the role must drop its state of the old term.
            self.node.output(Output::Leadership { leads: false, leader: None });
        }
        self.node.output(Output::Leadership { leads, leader: current.leader });
        self.confirmed_until = Time::ZERO;
    }

    /// Extends this leader's lease from the last time that a majority acknowledged it.
    fn report_leader_lease(&mut self, metrics: &RaftMetrics) {
        let until = if self.is_only_voter(metrics) {
            FOREVER // No other node can be elected.
        } else {
            let acknowledged = metrics.last_quorum_acked.map(|at| at.into_inner().0);
            acknowledged.map_or(Time::ZERO, |at| at + self.config.leader_lease)
        };

        // Once a single voter has peers, it needs a majority like any other leader.
        let has_gained_peers = self.confirmed_until == FOREVER && until != FOREVER;
        if until > self.confirmed_until || has_gained_peers {
            self.confirmed_until = until;
            self.node.output(Output::Confirmed { until });
        }
    }
}

/// Translates the ledger's settings into those of the consensus library.
fn raft_settings(config: &LedgerConfig) -> Result<Config, OpenError> {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let settings = Config {
        cluster_name: "ledger".to_owned(),

        // The library also uses this as the timeout for heartbeat responses, without which it
        // cannot lead: with a longer round trip, nothing would be committed. So it is as long as
        // possible, just below `election_timeout_min`.
        heartbeat_interval: millis(config.election * 12 / 25),
        // `send_heartbeats` sends them, more often than that.
        enable_heartbeat: false,

        // A follower waits for the maximum plus a random time in this range: in total, 1.5 to 2
        // times `config.election`.
        election_timeout_min: millis(config.election / 2),
        election_timeout_max: millis(config.election),
        enable_pre_vote: Some(true),

        snapshot_policy: SnapshotPolicy::LogsSinceLast(config.snapshot_after),
        max_in_snapshot_log_to_keep: 0,
        // A snapshot is sent in one piece, behind all other messages in flight.
        install_snapshot_timeout: millis(SNAPSHOT_TIMEOUT),
        // Keeps a batch of the largest entries within the message size limit.
        max_payload_entries: 48,

        // A follower that was started from an old copy of its disk, and that no peer has
        // stopped, gets its entries again. Otherwise it would never catch up.
        allow_log_reversion: Some(true),
        // A leader that was started from an old copy would overwrite the commits of its own term.
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    settings.validate().map_err(|error| OpenError::Config(error.into()))
}

/// Runs the library's asynchronous constructor. It only reads the log, which is in memory, so it
/// finishes within one run of the executor.
fn start_raft(
    executor: &Executor,
    now: Time,
    node: &Rc<Node>,
    settings: Config,
) -> Result<Consensus, OpenError> {
    let id = node.id.0;
    let log = Log(Rc::clone(node));
    let state_machine = StateMachine(Rc::clone(node));
    let network = Network(Rc::clone(node));

    let result = Rc::new(RefCell::new(Err(OpenError::StartBlocked)));
    let task_result = Rc::clone(&result);
    executor.drive(now, || {
        spawn(async move {
            let raft = Raft::new(id, Arc::new(settings), network, log, state_machine).await;
            *task_result.borrow_mut() = raft.map_err(|error| OpenError::Start(error.into()));
        });
    });
    result.replace(Err(OpenError::StartBlocked))
}

/// Appends an entry, and reports a failure. Success is reported when the entry is applied.
async fn propose(node: Rc<Node>, raft: Consensus, proposal: ProposalId, entry: Vec<u8>) {
    let payload = Payload {
        proposer: (node.id.0, node.boot_id),
        proposal: proposal.0,
        bytes: entry,
        stamp: Some(Stamp::current()),
    };
    if raft.client_write(payload).await.is_err() {
        node.output(Output::Refused { proposal });
    }
}

/// The voters of the newest membership entry in this node's log, which may be uncommitted.
fn voters(metrics: &RaftMetrics) -> impl Iterator<Item = NodeId> {
    metrics.membership_config.voter_ids().map(NodeId)
}

/// Index of the last entry that a peer has stored. Only the leader knows it.
fn replicated_index(metrics: &RaftMetrics, peer: u64) -> Option<u64> {
    let last_entry = metrics.replication.as_ref()?.get(&peer)?.as_ref()?;
    Some(last_entry.index)
}

/// The other voter that has replicated the most of the leader's log.
fn successor(metrics: &RaftMetrics) -> Option<u64> {
    let others = metrics.membership_config.voter_ids().filter(|id| *id != metrics.id);
    others.max_by_key(|&id| replicated_index(metrics, id))
}

/// The voters and learners according to this node's log.
fn electorate(metrics: &RaftMetrics) -> Electorate {
    let members = &metrics.membership_config;

    let last_index = metrics.last_log_index.unwrap_or(0);
    let has_caught_up = |id: u64| {
        replicated_index(metrics, id).is_some_and(|index| index + CAUGHT_UP_WITHIN >= last_index)
    };
    let learners = members.membership().learner_ids().map(|id| (NodeId(id), has_caught_up(id)));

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

/// Asks for votes once the leader has been silent for `wait`. Voters refuse them for one election
/// timeout after its last message, and a refusal changes nothing, so a false alarm is harmless.
async fn elect_if_silent(node: Rc<Node>, raft: Consensus, wait: Duration) {
    let Some(last_contact) = node.leader_contact.get() else { return };
    VirtualRuntime::sleep((last_contact.at + wait).since(runtime::now())).await;

    if node.leader_contact.get().is_some_and(|contact| contact.at == last_contact.at) {
        drop(raft.trigger().elect(true).await); // It fails only after a shutdown.
    }
}

/// Sends heartbeats while this node is the leader.
async fn send_heartbeats(raft: Consensus, every: Duration) {
    loop {
        VirtualRuntime::sleep(every).await;
        let leads = raft.metrics().borrow_watched().state == ServerState::Leader;
        if leads && raft.trigger().heartbeat().await.is_err() {
            return; // The library has shut down, which is reported elsewhere.
        }
    }
}

/// Handles a message from a peer. Each request runs as a task, which sends the response. If the
/// library has shut down, no response is sent, and the peer's request times out.
fn receive(node: Rc<Node>, raft: Consensus, from: u64, rpc: Rpc) {
    match rpc {
        Rpc::Append { number, request } => spawn(async move {
            if let Some(response) = append_entries(&node, &raft, request.into()).await {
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
            let snapshot: SnapshotOf<Types, RoleState> =
                Snapshot { meta: meta.into(), snapshot: RoleState { bytes: state, stamp } };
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

/// Passes a leader's entries or heartbeat to the library, and records the contact with that leader.
async fn append_entries(
    node: &Node,
    raft: &Consensus,
    request: AppendEntriesRequest<Types>,
) -> Option<AppendEntriesResponse<Types>> {
    // Until the leader has committed something, this node cannot know that it is current.
    let commit_index = request.leader_commit.as_ref().map_or(u64::MAX, |last| last.index);
    let response = raft.append_entries(request).await.ok()?;

    let is_from_deposed_leader = matches!(response, AppendEntriesResponse::HigherVote(_));
    if !is_from_deposed_leader {
        node.leader_contact.set(Some(LeaderContact { at: runtime::now(), commit_index }));
    }
    Some(response)
}
