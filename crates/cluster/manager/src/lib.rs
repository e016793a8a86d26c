//! The rules of a manager: it runs the part of a job in one datacenter.
//!
//! The ledger contains the state that must survive failures ([`state`]). The leader compares it
//! with the workers and the time, and proposes the next steps (`leader.rs`). State that only the
//! leader needs belongs to its leadership and is dropped with it.
//!
//! ```text
//! inputs ─► State (committed) ─────────┐
//!           workers, gates (observed) ─┼─► review: what is missing? ─► proposals, messages
//!           Leading (this leadership) ─┘
//! ```

#![warn(clippy::wildcard_enum_match_arm)]

mod audit;
mod blobs;
mod config;
mod core_pool;
mod event;
mod forecast;
mod gap;
mod interface;
mod job_time;
mod leader;
mod ledger;
mod messages;
mod offers;
mod peers;
mod placement;
mod relay;
mod roster;
mod rows;
mod shedding;
mod sizing;
pub mod state;
mod status;
mod steering;

use std::collections::BTreeMap;
use std::sync::Arc;

use hyperscale_migrate::WorkerRelease;
use hyperscale_model::{BlobHash, Fence, JobId, NodeId, PartId, ProposalId, Time, Version};
use hyperscale_plan::{Plan, Secrets};
use hyperscale_replication::Peers;
use hyperscale_replication::blobs::Blobs;
use hyperscale_wire::Message;

pub use crate::config::ManagerConfig;
pub use crate::event::Event;
pub use crate::interface::{Input, Output};
use crate::leader::Leading;
use crate::offers::PendingOffer;
use crate::roster::{AttemptsByWorker, WorkerView};
pub use crate::sizing::Sizing;
use crate::state::State;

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
    /// The release of workers that each plan needs.
    releases: BTreeMap<BlobHash, WorkerRelease>,
    /// Secrets never enter the ledger: a new leader gets them from the gate's repeated offer.
    secrets: BTreeMap<PartId, Secrets>,
    /// Offers whose plan or data has not reached this manager or a majority yet.
    offers: BTreeMap<PartId, PendingOffer>,
    last_proposal: ProposalId,
    version: Version,
    is_halted: bool,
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
            releases: BTreeMap::new(),
            secrets: BTreeMap::new(),
            offers: BTreeMap::new(),
            last_proposal: ProposalId::NONE,
            version: Version::NONE,
            is_halted: false,
            outputs: Vec::new(),
        }
    }

    /// Handles an input. [`Self::drain`] returns the resulting outputs.
    pub fn handle(&mut self, now: Time, input: Input) {
        if self.is_halted {
            return;
        }
        if let Leadership::Leading(leading) = &mut self.leadership
            && !matches!(input, Input::Refused { .. })
        {
            leading.is_refused = false;
        }
        let is_routine = self.is_routine(now, &input);
        match input {
            Input::GateConnected { gate } => self.on_gate_connected(now, gate),
            Input::MemberGone { node } => self.on_member_gone(now, node),
            Input::MemberHealth { node, said, health } => self.on_health(node, said, health),
            Input::WorkerConnected { worker, incarnation } => {
                self.on_worker_connected(now, worker, incarnation);
            }
            Input::ManagerConnected { manager } => self.on_manager_connected(manager),
            Input::Founded => self.peers.note_founded(),
            Input::Resumed { last_index } => self.peers.resume_at(last_index),
            Input::Disconnected { node } => {
                self.peers.disconnect(node);
                self.gates.remove(&node);
                if let Some(view) = self.workers.get_mut(&node) {
                    (view.is_connected, view.unlinked_at) = (false, now);
                }
            }
            Input::Message { from, message } => self.on_message(now, from, message),
            Input::Committed { index, entry, proposal } => {
                self.on_committed(now, index, &entry, proposal);
            }
            Input::Refused { proposal } => self.on_refused(proposal),
            Input::Leadership { leads, leader } => self.on_leadership(leads, leader),
            Input::Confirmed { until } => match &mut self.leadership {
                Leadership::Barrier { proposal: None, .. } => self.start_barrier(until, 0),
                Leadership::Barrier { confirmed_until, .. } => *confirmed_until = until,
                Leadership::Leading(leading) => {
                    if now > leading.confirmed_until + self.config.execution_lease {
                        leading.offered.clear();
                    }
                    leading.confirmed_until = until;
                }
                Leadership::Follower { .. } => {}
            },
            Input::Health(health) => self.peers.set_health(health),
            Input::Electorate(electorate) => {
                if electorate.voters != self.peers.electorate().voters {
                    self.emit(Event::Electorate(electorate.clone()));
                }
                self.peers.set_electorate(electorate);
            }
            Input::TakeSnapshot { index } => self.on_take_snapshot(index),
            Input::Restored { snapshot } => self.on_restored(now, &snapshot),
            Input::Blob { bytes } => {
                // Keep it for now: the log replay may delete unused blobs before it reaches the
                // entry that needs this one.
                let hash = self.blobs.insert(bytes);
                self.peers.keep(now, hash);
            }
            Input::BlobStored { hash, bytes } => self.blobs.replace(hash, bytes),
            Input::BlobShared { from, hash, bytes } => {
                if let Some(bytes) = self.blobs.on_whole(hash, bytes) {
                    self.on_blob(now, from, hash, bytes);
                }
            }
            Input::Tick => {}
        }
        if self.is_halted {
            return;
        }
        if self.peers.has_expired(now) {
            self.drop_blobs(now);
        }
        self.blobs.tick(now);
        self.create_ledger_if_founder();
        if !is_routine {
            self.review(now);
        }
        self.heartbeat(now);
        self.review_electorate(now);
        let requests = self.blobs.drain();
        self.outputs.extend(requests.map(|(to, message)| Output::Send { to, message }));
    }

    /// Time of the next [`Input::Tick`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        let electorate = self.peers.next_review().filter(|_| self.leading().is_some());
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

    fn on_gate_connected(&mut self, now: Time, gate: NodeId) {
        self.gates.insert(gate, now);
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.on_gate_connected();
        }
    }
}

#[cfg(test)]
mod tests;
