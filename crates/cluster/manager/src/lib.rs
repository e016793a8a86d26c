//! The manager role, which runs the *part* of a job that belongs to one datacenter.
//!
//! A gate offers a part. The leading manager divides each of its workflows into *shards*, starts an
//! *attempt* of each shard on a worker, replaces lost attempts, and merges their metrics for the
//! gate. The other managers follow the datacenter's ledger, so that one of them can take over.
//!
//! [`Manager`] is a state machine that does no I/O and reads no clock. Its driver passes each
//! [`Input`] with the current time, and carries out each [`Output`]. The manager knows neither the
//! language of a test nor the protocols that it uses.
//!
//! # Data flow
//!
//! Everything that must survive a failure is in [`state::State`], which changes only through
//! committed [entries](state::Entry). In a *review*, the leader compares that state with its
//! observations and the time, and proposes or sends whatever is missing.
//!
//! ```text
//! inputs ─► State (committed) ─────────┐
//!           workers, gates (observed) ─┼─► review: what is missing? ─► proposals, messages
//!           Leading (this leadership) ─┘
//! ```
//!
//! # Leadership
//!
//! | state | event | next state |
//! |---|---|---|
//! | `Follower` | The ledger elects this manager, which proposes a barrier entry | `Barrier` |
//! | `Barrier` | That entry is committed, and its index becomes the fencing token | `Leading` |
//! | `Leading` | Other nodes still follow the leader of a lost ledger | `Barrier` |
//! | `Barrier`, `Leading` | The ledger reports that this manager does not lead | `Follower` |
//!
//! # Where to look
//!
//! | topic | modules |
//! |---|---|
//! | Incoming messages and parts | `messages`, `offers`, `blobs` |
//! | Replicated state | [`state`], `ledger`, `audit` |
//! | Reviews, leases, and failover | `leader` |
//! | Cores | `sizing`, `placement`, `core_pool`, `forecast` |
//! | Running load | `job_time`, `steering`, `rows`, `relay`, `batcher`, `history`, `supervision` |
//! | Other nodes and health | `roster`, `peers`, `status`, `shedding` |
//!
//! # Terms
//!
//! A *blob* is a plan or a data file, identified by its hash. The *electorate* is the set of
//! managers that vote in the ledger, with their spares. The *founder* is the one manager that
//! creates the ledger. `Peers` tracks the other managers, and also holds this manager's own status.

#![warn(clippy::wildcard_enum_match_arm)]

mod audit;
mod batcher;
mod blobs;
mod config;
mod core_pool;
mod event;
mod forecast;
mod history;
mod home_cores;
mod interface;
mod job_time;
mod leader;
mod ledger;
mod messages;
mod node_listing;
mod offers;
mod peers;
mod placement;
mod refusals;
mod relay;
mod roster;
mod rows;
mod shedding;
mod sizing;
pub mod state;
mod status;
mod steering;
mod supervision;

use std::collections::BTreeMap;
use std::sync::Arc;

use hyperscale_model::{BlobHash, Fence, JobId, NodeId, PartId, ProposalId, Time, Version};
use hyperscale_plan::{Plan, Secrets};
use hyperscale_replication::Peers;
use hyperscale_replication::blobs::Blobs;
use hyperscale_wire::Message;

pub use crate::config::ManagerConfig;
pub use crate::event::Event;
pub use crate::interface::{Input, Output};
use crate::leader::Leading;
use crate::node_listing::NodeListing;
use crate::offers::PendingOffer;
use crate::roster::{AttemptsByWorker, WorkerView};
pub use crate::sizing::Sizing;
use crate::state::State;
use crate::supervision::Supervision;

/// This manager's position in the datacenter. The crate's documentation lists the transitions.
#[derive(Debug)]
enum Leadership {
    Follower {
        leader: Option<NodeId>,
    },
    /// Elected, but the entry that grants the fencing token is not committed yet. If the ledger
    /// refused it, it is proposed again once a majority has confirmed the election.
    Barrier {
        proposal: Option<ProposalId>,
        confirmed_until: Time,
    },
    Leading(Box<Leading>),
}

/// State machine of a manager.
#[derive(Debug)]
pub struct Manager {
    config: ManagerConfig,
    state: State,
    leadership: Leadership,
    /// Connected gates, each with the time of its last message.
    gates: BTreeMap<NodeId, Time>,
    /// The gate that forwarded the last message of each job's owner, and the time of that message.
    routes: BTreeMap<JobId, (NodeId, Time)>,
    workers: BTreeMap<NodeId, WorkerView>,
    by_worker: AttemptsByWorker,
    peers: Peers,
    next_heartbeat: Time,
    blobs: Blobs,
    plans: BTreeMap<BlobHash, Arc<Plan>>,
    /// Secrets never enter the ledger: a new leader gets them from the gate's repeated offer.
    secrets: BTreeMap<PartId, Secrets>,
    /// Offers whose plan or data has not reached this manager or a majority yet.
    offers: BTreeMap<PartId, PendingOffer>,
    /// For each part with `abort` thresholds, the time for which no gate has seen its load.
    supervision: BTreeMap<PartId, Supervision>,
    last_proposal: ProposalId,
    /// Version of the last datacenter status.
    version: Version,
    node_listing: NodeListing,
    /// Set once the ledger has delivered data that this manager cannot read.
    is_halted: bool,
    /// Set once a gate has asked the only manager of the datacenter to leave.
    is_last_to_leave: bool,
    outputs: Vec<Output>,
}

impl Manager {
    /// Creates a manager with empty state, which the ledger then restores.
    #[must_use]
    pub fn new(config: ManagerConfig) -> Self {
        let mut peers = Peers::new(config.node, config.managers);
        peers.set_name(&config.name);
        Self {
            config,
            peers,
            state: State::default(),
            leadership: Leadership::Follower { leader: None },
            gates: BTreeMap::new(),
            routes: BTreeMap::new(),
            workers: BTreeMap::new(),
            by_worker: AttemptsByWorker::default(),
            next_heartbeat: Time::ZERO,
            blobs: Blobs::new(),
            plans: BTreeMap::new(),
            secrets: BTreeMap::new(),
            offers: BTreeMap::new(),
            supervision: BTreeMap::new(),
            last_proposal: ProposalId::NONE,
            version: Version::NONE,
            node_listing: NodeListing::default(),
            is_halted: false,
            is_last_to_leave: false,
            outputs: Vec::new(),
        }
    }

    /// Handles an input. [`Self::drain`] returns the resulting outputs.
    pub fn handle(&mut self, now: Time, input: Input) {
        if self.is_halted {
            return;
        }

        // After a refused proposal, any other input allows the leader to try again.
        if let Leadership::Leading(leading) = &mut self.leadership
            && !matches!(input, Input::Refused { .. })
        {
            leading.is_refused = false;
        }

        // Routine inputs, such as metrics and unchanged worker reports, are too frequent for a
        // review each. The check comes first, because it needs the report that the input replaces.
        let is_routine = self.is_routine(now, &input);
        let is_tick = matches!(input, Input::Tick);
        self.on_input(now, input);
        if self.is_halted {
            return;
        }

        // Any input may have made one of these tasks due. Each checks that for itself. A blob that
        // no part refers to is kept only for a while, and then expires.
        if self.peers.has_expired_blobs(now) {
            self.drop_blobs(now);
        }
        self.blobs.tick(now);
        self.create_ledger_if_founder();
        if !is_routine {
            self.review_or_postpone(now, is_tick);
        }
        self.heartbeat(now);
        self.review_electorate(now);

        let blob_requests = self.blobs.drain();
        self.outputs.extend(blob_requests.map(|(to, message)| Output::Send { to, message }));
    }

    fn on_input(&mut self, now: Time, input: Input) {
        match input {
            Input::GateConnected { gate } => self.on_gate_connected(now, gate),
            Input::WorkerConnected { worker, incarnation } => {
                self.on_worker_connected(now, worker, incarnation);
            }
            Input::ManagerConnected { manager } => self.on_manager_connected(manager),
            Input::Disconnected { node } => self.on_disconnected(now, node),
            Input::Message { from, message } => self.on_message(now, from, message),

            // These two come from gossip. `as_of` orders the health against a worker's own reports.
            Input::MemberGone { node } => self.on_member_gone(now, node),
            Input::MemberHealth { node, as_of: (incarnation, version), health } => {
                self.on_worker_health(node, incarnation, version, health);
            }
            Input::Health(health) => self.peers.set_health(health),

            Input::LedgerExists => self.peers.note_founded(),
            // The end of the log at startup can reveal that the data directory is an old copy.
            Input::Resumed { last_index } => self.peers.resume_at(last_index),
            Input::Committed { index, entry, proposal } => {
                self.on_committed(now, index, &entry, proposal);
            }
            Input::Refused { proposal } => self.on_refused(proposal),
            Input::Leadership { leads, leader } => self.on_leadership(leads, leader),
            // A majority has acknowledged this leader, which may grant leases until that time.
            Input::Confirmed { until } => self.on_confirmed(now, until),
            Input::Electorate(electorate) => self.on_electorate(electorate),
            Input::TakeSnapshot { index } => self.on_take_snapshot(index),
            Input::Restored { snapshot } => self.on_restored(now, &snapshot),

            Input::Blob { bytes } => {
                // The blob was on the disk at startup. Keep it for now: the log replay may delete
                // unused blobs before it reaches the entry that needs this one.
                let hash = self.blobs.insert(bytes);
                self.peers.keep_blob(now, hash);
            }
            // The new bytes are mapped from the disk, which frees the copy in memory.
            Input::BlobStored { hash, bytes } => self.blobs.replace(hash, bytes),
            // A gate in this process has the blob. It is used only if it was being fetched.
            Input::BlobShared { from, hash, bytes } => {
                if let Some(bytes) = self.blobs.on_verified_blob(hash, bytes) {
                    self.on_blob(now, from, hash, bytes);
                }
            }

            Input::Tick => {}
        }
    }

    /// Time of the next [`Input::Tick`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        let electorate = if self.leading().is_some() { self.peers.next_review() } else { None };
        [self.next_leader_deadline(), self.next_heartbeat(), electorate, self.blobs.next_deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Removes the pending outputs, which the driver must carry out in order.
    pub fn drain(&mut self) -> impl Iterator<Item = Output> {
        self.outputs.drain(..)
    }

    /// The state as of the last committed entry.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// All known workers, including those that are gone and not yet forgotten.
    pub fn known_workers(&self) -> impl Iterator<Item = NodeId> {
        self.workers.keys().copied()
    }

    /// The fencing token of this manager, if it considers itself the leader.
    #[must_use]
    pub fn leading(&self) -> Option<Fence> {
        match &self.leadership {
            Leadership::Leading(leading) => Some(leading.fence),
            Leadership::Follower { .. } | Leadership::Barrier { .. } => None,
        }
    }

    /// Whether this manager was elected, and has not committed its fence yet.
    #[must_use]
    pub const fn is_taking_over(&self) -> bool {
        matches!(self.leadership, Leadership::Barrier { .. })
    }

    /// The fencing token of this manager, if a majority has confirmed its leadership until `now`.
    #[must_use]
    pub fn leading_at(&self, now: Time) -> Option<Fence> {
        match &self.leadership {
            Leadership::Leading(leading) => {
                (now < leading.confirmed_until).then_some(leading.fence)
            }
            Leadership::Follower { .. } | Leadership::Barrier { .. } => None,
        }
    }

    /// The leader, if it is known and is another manager.
    const fn other_leader(&self) -> Option<NodeId> {
        match &self.leadership {
            Leadership::Follower { leader } => *leader,
            Leadership::Barrier { .. } | Leadership::Leading(_) => None,
        }
    }

    fn send(&mut self, to: NodeId, message: impl Into<Message>) {
        let message = message.into();
        self.outputs.push(Output::Send { to, message });
    }

    fn emit(&mut self, event: Event) {
        self.outputs.push(Output::Event(event));
    }

    fn on_disconnected(&mut self, now: Time, node: NodeId) {
        self.peers.disconnect(node);
        self.gates.remove(&node);
        if let Some(view) = self.workers.get_mut(&node) {
            view.is_connected = false;
            view.unlinked_at = now;
        }
    }

    fn on_gate_connected(&mut self, now: Time, gate: NodeId) {
        self.gates.insert(gate, now);
        self.node_listing = NodeListing::default();
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.on_gate_connected();
        }
    }
}

#[cfg(test)]
mod tests;
