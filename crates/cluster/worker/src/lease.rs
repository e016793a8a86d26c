//! The execution lease: its renewal at the leading manager, and what happens without it.

use std::time::Duration;

use hyperscale_model::{AttemptId, Fence, NodeId, Time};
use hyperscale_wire::{
    AttemptPhase, AttemptReport, Message, Revision, SOFTWARE, StopMode, Subject, WorkerReport,
    WorkerToManager,
};

use super::{Drain, Leader, Worker};
use crate::attempt::{Attempt, Phase};
use crate::io::{Event, Output};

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

    pub(super) fn renew(&mut self, now: Time, manager: NodeId) {
        self.version = self.version.next();
        let report = WorkerReport {
            version: self.version,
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
            attempts: self
                .attempts
                .iter()
                .map(|(&attempt, state)| AttemptReport {
                    attempt,
                    phase: match state.phase {
                        Phase::Fetching | Phase::Preparing => AttemptPhase::Preparing,
                        Phase::Prepared => AttemptPhase::Prepared,
                        Phase::Running { .. } if self.suspended_since.is_some() => {
                            AttemptPhase::Paused
                        }
                        Phase::Running { .. } => AttemptPhase::Running,
                        Phase::Ended { .. } => AttemptPhase::Ended,
                    },
                    cores: state.held_cores(),
                    steered: state.assignment.steering.version,
                    job_time: state.job_time(now),
                    rows_until: state.assignment.rows.until,
                    rows_wanted: state.draws.wanted,
                    draws: state.draw_report(),
                    hands_over_at: state.hands_over_at,
                    usage: state.monitor.usage(now, state.slow_work()),
                })
                .collect(),
            health: self.health(),
            revision: Revision::CURRENT,
            capabilities: Some(self.config.capabilities.clone()),
            process: self.config.process.clone(),
            silent_leader: (self.leader.filter(|_| !self.holds_lease(now)))
                .map(|leader| (leader.node, leader.fence)),
        };
        self.send(manager, WorkerToManager::RenewLease { sent_at: now, report });
    }

    /// Whether to execute a command with this fencing token. A stale token gets a `StaleFence`
    /// response; a higher one makes the sender the leader.
    pub(super) fn accepts(&mut self, from: NodeId, fence: Fence) -> bool {
        let held = self.leader.map_or(Fence::NONE, |leader| leader.fence);
        if fence < held {
            self.outputs.push(Output::Event(Event::StaleFence { from, fence, held }));
            self.send(from, Message::StaleFence { subject: Subject::Leadership, held });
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

    /// Sends a report immediately if it is urgent and the leader is connected. Otherwise the next
    /// renewal carries it.
    pub(super) fn renew_soon(&mut self, now: Time, is_urgent: bool) {
        if let Some(leader) = self.link_to_leader().filter(|_| is_urgent) {
            self.renew(now, leader);
        }
    }

    pub(super) fn follow_lease(&mut self, now: Time) {
        if self.unleased_until().is_some_and(|until| now >= until) {
            let running = self.attempts.iter().filter(|(_, attempt)| attempt.runs_normally());
            let running: Vec<AttemptId> = running.map(|(&id, _)| id).collect();
            running.into_iter().for_each(|id| self.stop(now, id, StopMode::Now));
        }
        let is_over = now >= self.lease_until;
        if is_over == self.suspended_since.is_some() || !self.runs_load() && is_over {
            return;
        }
        self.suspended_since = is_over.then_some(now);
        let event = if is_over { Event::LeaseLost } else { Event::LeaseRegained };
        self.outputs.push(Output::Event(event));
    }

    /// The time at which suspended attempts are stopped if the lease has not been renewed. Until
    /// then, requests that were in flight may still load the target.
    pub(super) fn unleased_until(&self) -> Option<Time> {
        let since = self.suspended_since?;
        let runs_normally = self.attempts.values().any(Attempt::runs_normally);
        runs_normally.then_some(since + self.config.stop_limit)
    }
}
