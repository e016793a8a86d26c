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

mod config;
mod io;
mod members;
mod messages;
mod raft;
mod records;
mod runtime;
mod store;
mod tasks;
mod types;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use hyperscale_model::{Electorate, ElectorateChange, NodeId, Time};
use openraft::async_runtime::WatchReceiver as _;
use openraft::{ChangeMembers, Config, EmptyNode, Raft, ServerState};

pub use crate::config::LedgerConfig;
use crate::config::raft_settings;
pub use crate::io::{Freshness, Input, Output, Status};
use crate::members::{electorate, may_change_members, successor, voters};
use crate::raft::{Log, Network, Node, StateMachine};
use crate::records::decode;
pub use crate::records::{LEDGER_FORMAT, migration_writes};
use crate::runtime::{Executor, spawn};
pub use crate::store::{DiskStore, MemoryStore, Recovered, Store, StoreError, Write};
use crate::tasks::{elect_if_silent, propose, receive, send_heartbeats};
use crate::types::Types;

/// An error of the consensus library. [`OpenError`] includes its text in its own message, and so
/// does not also return it as a source.
type LibraryError = Box<dyn std::error::Error + Send + Sync>;

/// Reason why a ledger cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The store cannot be read, or holds invalid records.
    #[error("cannot read the ledger")]
    Store(#[from] std::io::Error),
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

/// The size of a majority of `voters`. Pass the number of committed voters, not of reachable ones.
#[must_use]
pub const fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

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
        // `Node` holds the state that the library's adapters share. The seed also identifies this
        // start, and the maximum election timeout limits the wait for a peer's response.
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
        // Drivers also tick at the deadlines of their roles. Until a leader has been reported, such
        // a tick may still have to start an election, or to report the state after a start.
        let has_leader = self.leadership.leader.is_some();
        if matches!(input, Input::Tick) && has_leader && self.executor.is_idle(now) {
            return;
        }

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

            // The role responds to `Output::TakeSnapshot`, for which the snapshot builder waits.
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
                // The successor is the other voter that has replicated the most of the log.
                let Some(successor) = successor(&self.metrics()) else { return };
                spawn(async move {
                    drop(raft.trigger().transfer_leader(successor).await);
                });
            }
            Input::Unlinked(peer) => self.on_unlinked(peer),
            // The executor fires the due timers for every input, so a tick needs nothing more.
            Input::Tick => {}
        }
    }

    fn change_electorate(&self, change: ElectorateChange) {
        // Roles repeat a change until they see its effect, so one that cannot start is dropped.
        if !may_change_members(&self.metrics()) {
            return;
        }

        // If the leadership ends midway, the caller sees that the electorate does not change.
        let raft = self.raft.clone();
        match change {
            ElectorateChange::AddLearner(learner) => spawn(async move {
                drop(raft.add_learner(learner.0, EmptyNode {}, false).await);
            }),
            ElectorateChange::RemoveLearner(learner) => spawn(async move {
                let change = ChangeMembers::RemoveNodes(BTreeSet::from([learner.0]));
                drop(raft.change_membership(change, false).await);
            }),
            ElectorateChange::SetVoters(voters) => spawn(async move {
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
    pub fn freshness(&self, now: Time) -> Freshness {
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
        // The contact is the leader's last message, with the index that it had committed by then.
        if let Some(contact) = self.node.leader_contact.get()
            && metrics.last_applied.is_some_and(|last| last.index >= contact.commit_index)
        {
            self.caught_up_at = Some(contact.at);
        }

        // The electorate is the set of voters and of learners, which receive the log without
        // voting.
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
