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

mod attempt;
mod config;
mod draws;
mod health;
mod identity;
mod io;
mod lease;
mod memory;
mod monitor;
mod offers;
mod outbox;
mod running;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{AttemptId, Fence, NodeId, OverloadState, Pressure, Time, Version};
use hyperscale_replication::blobs::Blobs;
use hyperscale_wire::{AttemptEnd, ManagerToWorker, Message, RefuseAttempt, StopMode, Witness};

use crate::attempt::{Attempt, Phase};
pub use crate::config::WorkerConfig;
pub use crate::identity::{LockId, may_keep_node_id};
pub use crate::io::{EngineCommand, EngineEvent, Event, Input, Output, Preparation};
use crate::memory::Memory;

/// Time for which a worker that must leave at once waits for its last metrics to be acknowledged.
const LAST_REPORT_WAIT: Duration = Duration::from_secs(2);

/// Time that the engine gets to report its final metrics after a kill.
const FINAL_METRICS_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for a killed attempt to free its memory: it reports its final metrics, and then its core
/// drops its data.
const FREED_WITHIN: Duration = Duration::from_secs(5);
/// Time for which an arrival rate continues after its handover has begun, so that the next attempt
/// is ready.
const HANDOVER_LEAD: Duration = Duration::from_secs(1);
/// Replaces `HANDOVER_LEAD` when the leader moves load, because the next attempts may have to
/// prepare on the same busy cores.
const MOVE_LEAD: Duration = Duration::from_secs(2);
/// Maximum number of leader redirects that are followed between two renewals, because two deposed
/// leaders may point to each other.
const REDIRECTS_MAX: u8 = 2;
/// Number of renewal intervals without a grant after which the worker asks every manager.
const MISSED_RENEWALS_MAX: u32 = 3;
/// Number of finished attempt IDs that are remembered, to ignore late offers.
const FINISHED_MAX: usize = 1_000;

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

/// Progress of a worker that is leaving.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Drain {
    /// Running attempts may continue until `stop_at`.
    Waiting { stop_at: Time, leave_by: Time },
    /// All attempts are being handed over or stopped.
    Stopping { leave_by: Time },
    /// [`Output::Drained`] was emitted.
    Done,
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
        self.advance_monitors(now);

        match input {
            Input::Connected { manager } => self.on_connected(now, manager),
            Input::Disconnected { manager } => {
                self.managers.remove(&manager);
            }
            Input::Message { from, message } => self.on_message(now, from, message),
            Input::BlobShared { hash, bytes } => {
                if self.blobs.on_whole(hash, bytes).is_some() {
                    self.prepare_fetched(now);
                }
            }
            Input::Engine(event) => self.on_engine_event(now, event),
            Input::Capabilities(capabilities) => self.config.capabilities = capabilities,
            Input::Memory { used, limit } => self.on_memory(now, Memory { used, limit }),
            Input::Overload(state) => self.overload = state,
            Input::Drain => self.on_drain(now),
            Input::Hurry => self.on_leave_now(now),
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
        let suspension = self.suspension_deadline();
        let resends = if self.link_to_leader().is_some() {
            self.attempts
                .values()
                .filter_map(|attempt| attempt.next_resend(self.config.resend))
                .min()
        } else {
            None
        };

        [renewal, lease, drain, stops, suspension, resends, self.blobs.next_deadline()]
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

    fn on_message(&mut self, now: Time, from: NodeId, message: Message) {
        match message {
            Message::ManagerToWorker(message) => self.on_manager_message(now, from, message),
            Message::BlobTransfer(message) => self.on_blob_message(now, from, message),
            Message::DeltaAck { attempt, through, pressure, .. } => {
                if let Some(state) = self.attempts.get_mut(&attempt) {
                    state.pressure = pressure;
                    state.outbox.acknowledge(through);
                }
                self.remove_acknowledged();
            }
            Message::Witness(Witness::ProcessSought { process }) => {
                self.outputs.push(Output::Examine { process, asked_by: from });
            }
            // Managers forward this only to the worker that it names.
            Message::Drain { .. } => self.on_drain(now),

            // The driver connects to these managers itself.
            Message::Managers { .. } | Message::Letter(_) => {}
            // Not for this role; the link has already rejected them.
            Message::GateToManager(_)
            | Message::ManagerToGate(_)
            | Message::WorkerToManager(_)
            | Message::BetweenPeers(_)
            | Message::GateToGate(_)
            | Message::Delta(_)
            | Message::Witness(Witness::ProcessEnded { .. })
            | Message::StaleFence { .. } => {}
        }
    }

    /// Executes a manager's command, unless its fencing token is that of a deposed leader.
    fn on_manager_message(&mut self, now: Time, from: NodeId, message: ManagerToWorker) {
        if let Some(fence) = fence_of(&message)
            && !self.accept_fence(from, fence)
        {
            return;
        }

        match message {
            ManagerToWorker::LeaseGranted {
                sent_at,
                fence: _,
                lease,
                stop,
                forget,
                steer,
                hand_over,
                orders,
            } => {
                // The lease counts from the request, so that a delayed grant cannot extend it.
                self.extend_lease(now, sent_at + lease);

                // A grant also carries the leader's commands for the attempts in the report.
                for (attempt, mode) in stop {
                    self.stop_for_leader(now, attempt, mode);
                }
                for attempt in forget {
                    self.forget(attempt);
                }
                for (attempt, steering) in steer {
                    self.steer(now, attempt, steering);
                }
                if self.is_draining() {
                    for attempt in hand_over {
                        self.hand_over(now, attempt);
                    }
                }
                self.apply_orders(now, orders);
            }
            ManagerToWorker::NotLeader { leader: Some(leader) } => {
                self.follow_redirect(now, leader)
            }
            ManagerToWorker::NotLeader { leader: None } => {}
            ManagerToWorker::Lead { .. } => self.renew(now, from),

            ManagerToWorker::OfferAttempt(assignment) => self.on_offer(now, from, *assignment),
            ManagerToWorker::StartAttempt {
                attempt,
                start_in,
                job_elapsed,
                load_elapsed,
                late,
                ..
            } => self.start(now, attempt, start_in, job_elapsed, load_elapsed, late),
            ManagerToWorker::StopAttempt { attempt, mode, .. } => {
                self.on_stop(now, from, attempt, mode)
            }
            ManagerToWorker::SteerAttempt { attempt, steering, .. } => {
                self.steer(now, attempt, steering)
            }
            ManagerToWorker::LeaseRows { attempt, until, .. } => self.lease_rows(attempt, until),
            ManagerToWorker::SupplyAttempt { attempt, order, .. } => {
                self.apply_draw_order(now, attempt, order)
            }
            ManagerToWorker::AttemptEndedAck { attempt } => self.on_end_acknowledged(attempt),
        }
    }

    fn on_memory(&mut self, now: Time, memory: Memory) {
        let was_short = std::mem::replace(&mut self.memory, memory).is_short();
        if memory.is_short() != was_short {
            self.next_renewal = now; // Report the changed number of usable cores immediately.
        }

        if memory.is_nearly_full() && now >= self.next_memory_kill {
            self.kill_largest_attempt(now);
        }
    }

    /// Frees memory by killing the running attempt with the most VUs.
    fn kill_largest_attempt(&mut self, now: Time) {
        let running = self.attempts.iter_mut().filter(|(_, attempt)| attempt.is_running());
        let Some((&id, attempt)) = running.max_by_key(|(_, attempt)| attempt.vus) else { return };
        attempt.was_killed_for_memory = true;
        self.next_memory_kill = now + FREED_WITHIN;

        let Memory { used, limit } = self.memory;
        self.outputs.push(Output::Event(Event::MemoryShort { attempt: id, used, limit }));
        self.stop(now, id, StopMode::Kill);
    }

    /// Starts to drain. The last quarter of the time limit is reserved for handovers.
    fn on_drain(&mut self, now: Time) {
        if self.is_draining() {
            return;
        }

        let leave_by = now + self.config.drain_limit;
        let stop_at = now + self.config.drain_limit * 3 / 4;
        self.drain = Some(Drain::Waiting { stop_at, leave_by });

        // Inform all managers immediately, so that no later leader considers the worker lost.
        self.next_renewal = now + self.config.renewal;
        self.report_to_all_managers(now);
    }

    /// Kills all attempts, and waits only briefly for their last metrics to be acknowledged.
    fn on_leave_now(&mut self, now: Time) {
        self.on_drain(now);
        if let Some(leave_by) = self.leave_deadline() {
            self.drain = Some(Drain::Stopping { leave_by: leave_by.min(now + LAST_REPORT_WAIT) });
            for id in self.attempt_ids() {
                self.stop(now, id, StopMode::Kill);
            }
        }
    }

    /// The time by which the worker leaves, while it is draining.
    const fn leave_deadline(&self) -> Option<Time> {
        match self.drain {
            Some(Drain::Waiting { leave_by, .. } | Drain::Stopping { leave_by }) => Some(leave_by),
            Some(Drain::Done) | None => None,
        }
    }

    /// Does everything that is due. It runs after each input, because any input can make work due.
    fn do_due_work(&mut self, now: Time) {
        self.renew_if_due(now);
        self.update_suspension(now);
        self.discard_overdue(now);
        for id in self.attempt_ids() {
            self.send_due_results(now, id);
        }
        self.blobs.tick(now);
        self.advance_drain(now);
    }

    /// Discards attempts that the engine has not ended by their stop deadline.
    fn discard_overdue(&mut self, now: Time) {
        let is_overdue =
            |attempt: &Attempt| attempt.stop_deadline().is_some_and(|deadline| now >= deadline);

        for id in self.attempts_where(is_overdue) {
            self.outputs.push(Output::Event(Event::StopIgnored { attempt: id }));
            self.outputs.push(Output::Engine(EngineCommand::Discard { attempt: id }));
            let message = "the load did not stop within the limit (`--stop-limit`)".to_owned();
            self.end(id, AttemptEnd::CoreLost { message }, BTreeMap::new(), None);
        }
    }

    /// Moves the drain to its next state when its time is up, or when no attempt is left.
    fn advance_drain(&mut self, now: Time) {
        if let Some(Drain::Waiting { stop_at, leave_by }) = self.drain
            && now >= stop_at
        {
            self.drain = Some(Drain::Stopping { leave_by });
            for id in self.attempt_ids() {
                self.hand_over(now, id);
            }
        }

        let is_over = match self.drain {
            Some(Drain::Waiting { .. }) => self.attempts.is_empty(),
            // There may be no leader to acknowledge the rest.
            Some(Drain::Stopping { leave_by }) => self.attempts.is_empty() || now >= leave_by,
            Some(Drain::Done) | None => false,
        };
        if is_over {
            self.drain = Some(Drain::Done);
            self.outputs.push(Output::Drained);
        }
    }
}

/// The fencing token of a command; `None` for messages that need no authority.
fn fence_of(message: &ManagerToWorker) -> Option<Fence> {
    match message {
        ManagerToWorker::LeaseGranted { fence, .. }
        | ManagerToWorker::Lead { fence }
        | ManagerToWorker::StartAttempt { fence, .. }
        | ManagerToWorker::StopAttempt { fence, .. }
        | ManagerToWorker::SteerAttempt { fence, .. }
        | ManagerToWorker::LeaseRows { fence, .. }
        | ManagerToWorker::SupplyAttempt { fence, .. } => Some(*fence),
        ManagerToWorker::OfferAttempt(assignment) => Some(assignment.fence),
        ManagerToWorker::NotLeader { .. } | ManagerToWorker::AttemptEndedAck { .. } => None,
    }
}

fn bad_plan(problem: impl ToString) -> RefuseAttempt {
    RefuseAttempt::BadPlan { message: problem.to_string() }
}

/// Number of windows per delta at a backpressure level.
fn windows_per_delta(pressure: Pressure, window: Duration) -> u32 {
    let spanned = match pressure {
        Pressure::None => return 1,
        Pressure::Throttle => Duration::from_secs(2),
        Pressure::Batch => Duration::from_secs(5),
        Pressure::Reject => return u32::MAX,
    };
    u32::try_from(spanned.as_nanos() / window.as_nanos().max(1)).unwrap_or(u32::MAX).max(1)
}

#[cfg(test)]
mod tests;
