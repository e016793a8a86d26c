//! The rules of a worker: which attempts it runs, when it may send load, and what it reports.
//!
//! A worker has no queue: it immediately accepts or refuses an offer. It only sends load during its
//! lease, which starts when the worker *requests* it, so network delays cannot extend it. It keeps
//! metrics until the gate has stored them, and the end of an attempt until the leader has committed
//! it.
//!
//! [`Worker`] is a state machine without I/O. Its driver passes it each [`Input`] with the current
//! time, and carries out each [`Output`]. The load comes from an engine, which the driver runs: the
//! worker sends it [`EngineCommand`]s and receives [`EngineEvent`]s. The worker itself knows no
//! protocol and no test language.
//!
//! An attempt (`attempt.rs` shows its phases) passes through the modules in this order:
//!
//! 1. `offers` assigns cores, fetches the plan and the data files, and has the engine prepare them.
//! 2. `running` starts, steers, and stops the attempt, while `draws` leases unique rows for it.
//! 3. `engine_events` receives its metrics, which wait in the `outbox` until they are acknowledged.
//!
//! Meanwhile, `lease` reports to the leader, and `health`, `monitor`, and `memory` detect stalls
//! and overload. `drain` lets the worker leave without losing load.
//!
//! ```
//! use hyperscale_model::{NodeId, Time};
//! use hyperscale_worker::{Input, Output, Worker, WorkerConfig};
//! use hyperscale_wire::{Message, WorkerToManager};
//!
//! let mut worker = Worker::new(WorkerConfig::new(2));
//! worker.handle(Time::ZERO, Input::Connected { manager: NodeId(1) });
//! let first = worker.drain().next();
//! assert!(matches!(first, Some(Output::Send { message: Message::WorkerToManager(WorkerToManager::RenewLease { .. }), .. })));
//! ```

#![warn(clippy::wildcard_enum_match_arm)]

mod activity;
mod attempt;
mod config;
mod directed_handover;
mod drain;
mod draws;
mod engine_events;
mod grant_delay;
mod health;
mod identity;
mod io;
mod lease;
mod memory;
mod messages;
mod monitor;
mod offers;
mod outbox;
mod resend;
mod running;
mod standby;

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::{AttemptId, Fence, NodeId, OverloadState, Time, Version};
use hyperscale_replication::blobs::Blobs;
use hyperscale_wire::{Message, RefuseAttempt};

use crate::activity::Activity;
use crate::attempt::{Attempt, Phase};
pub use crate::config::WorkerConfig;
use crate::drain::Drain;
pub use crate::identity::{LockId, may_keep_node_id};
pub use crate::io::{EngineCommand, EngineEvent, Event, Input, Output, Preparation};
use crate::lease::REDIRECTS_MAX;
use crate::memory::Memory;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Leader {
    node: NodeId,
    fence: Fence,
}

/// State machine of a worker.
#[derive(Debug)]
pub struct Worker {
    config: WorkerConfig,
    /// The managers to which there is a link.
    managers: BTreeSet<NodeId>,
    /// The leader with the highest known fencing token.
    leader: Option<Leader>,
    /// Load may be sent only before this time.
    lease_until: Time,
    /// Set while attempts are suspended because the lease has expired.
    suspended_since: Option<Time>,
    activity: Activity,
    next_renewal: Time,
    /// Arrival time of the last lease grant.
    last_granted: Time,
    /// Number of leader redirects that may still be followed before the next renewal.
    redirects_left: u8,
    attempts: BTreeMap<AttemptId, Attempt>,
    /// Recently finished attempts, so that a late offer does not bring one back.
    finished: BTreeSet<AttemptId>,
    blobs: Blobs,
    memory: Memory,
    overload: OverloadState,
    /// No further attempt is killed for lack of memory before this time.
    next_memory_kill: Time,
    /// Cores whose load threads have ended or hang.
    lost_cores: BTreeSet<u32>,
    /// Version of the last report, by which managers recognize outdated ones.
    version: Version,
    /// Set once the worker was asked to leave.
    drain: Option<Drain>,
    outputs: Vec<Output>,
}

impl Worker {
    /// Creates an idle worker without a leader or lease.
    #[must_use]
    pub const fn new(config: WorkerConfig) -> Self {
        Self {
            config,
            managers: BTreeSet::new(),
            leader: None,
            lease_until: Time::ZERO,
            suspended_since: None,
            activity: Activity::new(),
            next_renewal: Time::ZERO,
            last_granted: Time::ZERO,
            redirects_left: REDIRECTS_MAX,
            attempts: BTreeMap::new(),
            finished: BTreeSet::new(),
            blobs: Blobs::new(),
            memory: Memory::UNKNOWN,
            overload: OverloadState::Healthy,
            next_memory_kill: Time::ZERO,
            lost_cores: BTreeSet::new(),
            version: Version::NONE,
            drain: None,
            outputs: Vec::new(),
        }
    }

    /// Handles an input. [`Self::drain`] returns the resulting outputs.
    pub fn handle(&mut self, now: Time, input: Input) {
        // Add the time since the last input to each attempt's stall timer first, so that an input
        // which shows progress resets it.
        self.advance_monitors(now);
        self.activity.advance(now, self.lease_until);

        match input {
            Input::Connected { manager } => self.on_connected(now, manager),
            Input::Disconnected { manager } => {
                self.managers.remove(&manager);
            }
            Input::Message { from, message } => self.on_message(now, from, message),
            // A gate in this process has a plan or data file (a blob), so no transfer is needed.
            // The blob is used only if it was being fetched.
            Input::BlobShared { hash, bytes } => {
                if self.blobs.on_verified_blob(hash, bytes).is_some() {
                    self.prepare_fetched(now);
                }
            }
            Input::Engine(event) => self.on_engine_event(now, event),
            Input::Capabilities(capabilities) => self.config.capabilities = capabilities,
            Input::Memory { used, limit } => self.on_memory(now, Memory { used, limit }),
            Input::Overload(state) => self.overload = state,
            Input::Drain => self.on_drain(now),
            Input::LeaveNow => self.on_leave_now(now),
            Input::Tick => {}
        }

        self.do_due_work(now);
        self.send_blob_requests();
    }

    /// Time of the next [`Input::Tick`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        let renewal = (!self.managers.is_empty()).then_some(self.next_renewal);
        let lease =
            (self.suspended_since.is_none() && self.runs_load()).then_some(self.lease_until);
        let drain = match self.drain {
            Some(Drain::Waiting { stop_at, .. }) => Some(stop_at),
            Some(Drain::Stopping { leave_by }) => Some(leave_by),
            Some(Drain::Done) | None => None,
        };
        let stops = self.attempts.values().filter_map(Attempt::stop_deadline).min();
        let standbys = self.attempts.values().filter_map(|attempt| attempt.standby_until).min();
        let suspension = self.suspension_deadline();
        let resends = if self.link_to_leader().is_some() {
            self.attempts
                .values()
                .filter_map(|attempt| attempt.next_resend(self.config.resend))
                .min()
        } else {
            None
        };

        [renewal, lease, drain, stops, standbys, suspension, resends, self.blobs.next_deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Removes the pending outputs, which the driver must carry out in order.
    pub fn drain(&mut self) -> impl Iterator<Item = Output> {
        self.outputs.drain(..)
    }

    /// Whether load may be sent now.
    #[must_use]
    pub fn holds_lease(&self, now: Time) -> bool {
        now < self.lease_until
    }

    /// Whether it has a lease, and a link to the leader that has granted it.
    #[must_use]
    pub fn is_registered(&self, now: Time) -> bool {
        self.holds_lease(now) && self.link_to_leader().is_some()
    }

    /// Whether it takes no new work, because it is about to leave.
    #[must_use]
    pub const fn is_draining(&self) -> bool {
        self.drain.is_some()
    }

    /// Whether a restart would bring back a core whose thread hangs, without interrupting any load.
    #[must_use]
    pub fn needs_restart(&self) -> bool {
        !self.lost_cores.is_empty() && self.active().next().is_none()
    }

    /// Cores that no attempt holds.
    #[must_use]
    pub fn free_cores(&self) -> u32 {
        let cores = self.free_core_indexes().count();
        u32::try_from(cores).unwrap_or(u32::MAX)
    }

    fn free_core_indexes(&self) -> impl Iterator<Item = u32> {
        let held: BTreeSet<u32> =
            self.held_cores().chain(self.lost_cores.iter().copied()).collect();
        (0..self.config.cores).filter(move |core| !held.contains(core))
    }

    /// The number of cores reported to the leader. While memory is short, free cores are withheld.
    fn offered_cores(&self) -> u32 {
        let lost = u32::try_from(self.lost_cores.len()).unwrap_or(u32::MAX);
        let withheld = if self.memory.is_short() { self.free_cores() } else { 0 };
        self.config.cores.saturating_sub(lost).saturating_sub(withheld)
    }

    /// The attempts that may send load now.
    pub fn running(&self) -> impl Iterator<Item = AttemptId> + '_ {
        let is_suspended = self.suspended_since.is_some();
        self.attempts
            .iter()
            .filter(move |(_, attempt)| attempt.is_running() && !is_suspended)
            .map(|(&id, _)| id)
    }

    /// The attempts that have not ended.
    pub fn active(&self) -> impl Iterator<Item = AttemptId> + '_ {
        let is_over = |phase: &Phase| matches!(phase, Phase::Ended { .. });
        self.attempts.iter().filter(move |(_, attempt)| !is_over(&attempt.phase)).map(|(&id, _)| id)
    }

    /// Approximate size of the unacknowledged metrics, in bytes.
    #[must_use]
    pub fn outbox_bytes(&self) -> usize {
        self.attempts.values().map(|attempt| attempt.outbox.bytes()).sum()
    }

    /// The IDs of all attempts, as a copy, so that the caller can change attempts in a loop.
    fn attempt_ids(&self) -> Vec<AttemptId> {
        self.attempts.keys().copied().collect()
    }

    /// The IDs of the attempts that meet a condition.
    fn attempts_where(&self, condition: impl Fn(&Attempt) -> bool) -> Vec<AttemptId> {
        self.attempts.iter().filter(|(_, attempt)| condition(attempt)).map(|(&id, _)| id).collect()
    }

    fn runs_load(&self) -> bool {
        self.attempts.values().any(Attempt::is_running)
    }

    fn send(&mut self, to: NodeId, message: impl Into<Message>) {
        let message = message.into();
        self.outputs.push(Output::Send { to, message });
    }

    /// Does everything that is due. It runs after each input, because any input can make work due.
    fn do_due_work(&mut self, now: Time) {
        self.renew_if_due(now);
        self.update_suspension(now);
        self.discard_overdue(now);
        self.drop_expired_standbys(now);
        for id in self.attempt_ids() {
            self.send_due_results(now, id);
        }
        self.blobs.tick(now);
        self.advance_drain(now);
    }
}

fn bad_plan(problem: impl ToString) -> RefuseAttempt {
    RefuseAttempt::BadPlan { message: problem.to_string() }
}

#[cfg(test)]
mod tests;
