//! The execution lease: its renewal at the leading manager, and what happens without it.
//!
//! A worker sends load only while it holds a lease, so that the leader can safely replace a worker
//! that it cannot reach. Each request for a renewal also carries the worker's complete report.
//!
//! ```text
//! leased ── the lease expires ──► suspended ── `stop_limit` passes ──► attempts are stopped
//!    ▲                                │
//!    └────── a grant arrives ─────────┘
//! ```

use std::time::Duration;

use hyperscale_model::{AttemptId, Fence, NodeId, Time};
use hyperscale_wire::{
    AttemptPhase, AttemptReport, FenceSubject, Message, SOFTWARE, StopMode, WorkerReport,
    WorkerToManager,
};

use super::{Leader, Worker};
use crate::attempt::{Attempt, Phase};
use crate::drain::Drain;
use crate::io::{EngineCommand, Event, Output};

/// Maximum number of leader redirects that are followed between two renewals, because two deposed
/// leaders may point to each other.
pub(super) const REDIRECTS_MAX: u8 = 2;
/// Number of renewal intervals without a grant after which the worker asks every manager.
const MISSED_RENEWALS_MAX: u32 = 3;

impl Worker {
    /// The leading manager, if the worker has a link to it.
    #[must_use]
    pub fn link_to_leader(&self) -> Option<NodeId> {
        self.leader.map(|leader| leader.node).filter(|node| self.managers.contains(node))
    }

    pub(super) fn on_connected(&mut self, now: Time, manager: NodeId) {
        self.managers.insert(manager);
        self.renew(now, manager);
        if self.leader.is_some_and(|leader| leader.node == manager) {
            self.attempts.values_mut().for_each(Attempt::resend_all);
        }
    }

    /// Sends the periodic renewal, if it is due.
    pub(super) fn renew_if_due(&mut self, now: Time) {
        if self.managers.is_empty() || now < self.next_renewal {
            return;
        }
        self.next_renewal = now + self.config.renewal;
        self.redirects_left = REDIRECTS_MAX;
        self.send_activity_notices();

        let ask_all_at = self.last_granted + self.config.renewal * MISSED_RENEWALS_MAX;
        match self.link_to_leader() {
            Some(leader) if now < ask_all_at => self.renew(now, leader),
            // The leader is unknown, unreachable, or silent. Any manager may know the new one.
            Some(_) | None => self.report_to_all_managers(now),
        }
    }

    /// Sends the worker's report to a manager, and asks it for a lease.
    pub(super) fn renew(&mut self, now: Time, manager: NodeId) {
        // The leader places a successor as soon as a report announces a handover.
        for (&id, attempt) in &self.attempts {
            if attempt.hands_over_at.is_some()
                && let Some(counts) = attempt.iteration_counts.clone()
            {
                let message = WorkerToManager::IterationsCounted { attempt: id, counts }.into();
                self.outputs.push(Output::Send { to: manager, message });
            }
        }

        self.version = self.version.next();
        let report = self.worker_report(now);
        self.send(manager, WorkerToManager::RenewLease { sent_at: now, report });
    }

    fn worker_report(&self, now: Time) -> WorkerReport {
        // Without a lease, the worker names the leader that it still follows. Managers that have
        // lost their ledger learn from this which fencing token they must exceed.
        let silent_leader = if self.holds_lease(now) { None } else { self.leader };
        let attempts = self
            .attempts
            .iter()
            .filter(|(_, attempt)| !attempt.is_standby())
            .map(|(&id, attempt)| self.attempt_report(now, id, attempt));

        WorkerReport {
            version: self.version,
            // Includes busy cores, but not failed ones, nor free ones while memory is short.
            cores: self.offered_cores(),
            is_draining: self.drain.is_some(),
            leaves_in: self.drain.map(|drain| match drain {
                Drain::Waiting { leave_by, .. } | Drain::Stopping { leave_by } => {
                    leave_by.since(now)
                }
                Drain::Done => Duration::ZERO,
            }),
            software: SOFTWARE.to_owned(),
            name: self.config.name.clone(),
            attempts: attempts.collect(),
            health: self.health(),
            capabilities: self.config.capabilities.clone(),
            // Lets other nodes prove that this process has exited, so that its load can move before
            // the lease expires.
            process: self.config.process.clone(),
            silent_leader: silent_leader.map(|leader| (leader.node, leader.fence)),
        }
    }

    fn attempt_report(&self, now: Time, id: AttemptId, attempt: &Attempt) -> AttemptReport {
        let phase = match attempt.phase {
            Phase::Fetching | Phase::Preparing => AttemptPhase::Preparing,
            Phase::Prepared => AttemptPhase::Prepared,
            Phase::Running { .. } if self.suspended_since.is_some() => AttemptPhase::Paused,
            Phase::Running { .. } => AttemptPhase::Running,
            Phase::Ended { .. } => AttemptPhase::Ended,
        };
        let was_paused = !attempt.assignment.steering.pauses.is_empty();

        AttemptReport {
            attempt: id,
            phase,
            cores: attempt.held_cores(),
            steering_version: attempt.assignment.steering.version,
            steered_at: was_paused.then_some(attempt.load_sent),
            job_time: attempt.job_time(now),
            rows_until: attempt.assignment.rows.until,
            rows_wanted: attempt.draws.wanted,
            draws: attempt.draw_report(),
            // A successor needs the counts, which the engine reports a moment after the order.
            hands_over_at: attempt.hands_over_at.filter(|_| attempt.iteration_counts.is_some()),
            usage: attempt.monitor.usage(now, attempt.slow_work()),
        }
    }

    /// Applies a grant. A grant that arrives out of order never shortens the lease.
    pub(super) fn extend_lease(&mut self, now: Time, until: Time) {
        self.last_granted = now;
        if until > self.lease_until {
            self.lease_until = until;
            self.outputs.push(Output::Engine(EngineCommand::Lease { until }));
        }
    }

    /// Asks for a lease at the leader that another manager has named.
    pub(super) fn follow_redirect(&mut self, now: Time, leader: NodeId) {
        let is_new = self.leader.is_none_or(|known| known.node != leader);
        if is_new && self.managers.contains(&leader) && self.redirects_left > 0 {
            self.redirects_left -= 1;
            self.renew(now, leader);
        }
    }

    /// Whether to execute a command with this fencing token. A stale token gets a `StaleFence`
    /// response; a higher one makes the sender the leader.
    pub(super) fn accept_fence(&mut self, from: NodeId, fence: Fence) -> bool {
        let held = self.leader.map_or(Fence::NONE, |leader| leader.fence);
        if fence < held {
            self.outputs.push(Output::Event(Event::StaleFence { from, fence, held }));
            self.send(from, Message::StaleFence { subject: FenceSubject::Leadership, held });
            return false;
        }

        let leader = Leader { node: from, fence };
        if self.leader != Some(leader) {
            self.leader = Some(leader);
            self.outputs.push(Output::Event(Event::LeaderChanged { leader: from, fence }));
            self.attempts.values_mut().for_each(Attempt::resend_all);
        }
        true
    }

    /// Sends a report ahead of the next renewal, if the leader is connected.
    pub(super) fn report_to_leader(&mut self, now: Time) {
        if let Some(leader) = self.link_to_leader() {
            self.renew(now, leader);
        }
    }

    pub(super) fn report_to_all_managers(&mut self, now: Time) {
        let managers: Vec<NodeId> = self.managers.iter().copied().collect();
        for manager in managers {
            self.renew(now, manager);
        }
    }

    /// Notes whether the lease has expired or returned, and stops attempts that were suspended for
    /// too long. The engine suspends and resumes the load on its own, since it knows the lease.
    pub(super) fn update_suspension(&mut self, now: Time) {
        if self.suspension_deadline().is_some_and(|deadline| now >= deadline) {
            for id in self.attempts_where(Attempt::runs_normally) {
                self.stop(now, id, StopMode::Now);
            }
        }

        let is_suspended = self.suspended_since.is_some();
        if is_suspended && self.holds_lease(now) {
            self.suspended_since = None;
            self.outputs.push(Output::Event(Event::LeaseRegained));
        } else if !is_suspended && !self.holds_lease(now) && self.runs_load() {
            self.suspended_since = Some(now);
            self.outputs.push(Output::Event(Event::LeaseLost));
            for id in self.attempts_where(Attempt::is_running) {
                self.note_last_activity(id);
            }
        }
    }

    /// The time at which suspended attempts are stopped if the lease has not been renewed. Until
    /// then, requests that were in flight may still load the target.
    pub(super) fn suspension_deadline(&self) -> Option<Time> {
        let since = self.suspended_since?;
        let runs_normally = self.attempts.values().any(Attempt::runs_normally);
        runs_normally.then_some(since + self.config.stop_limit)
    }
}
