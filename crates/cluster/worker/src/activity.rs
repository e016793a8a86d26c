//! Reports until when attempts were sending load, if their last metrics may never be counted.
//!
//! A worker that loses its managers keeps sending until its lease ends. The gate sees only that the
//! metrics have stopped, and would date the gap in the load up to a whole lease too early.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{AttemptId, Time};
use hyperscale_wire::{Usage, WorkerToManager};

use super::Worker;
use crate::attempt::Attempt;
use crate::io::Output;

/// A worker that notices the end of its lease later than this was frozen, and so was its load.
const WAKE_DELAY_MAX: Duration = Duration::from_millis(500);
/// Notices are not acknowledged. They accompany this many renewals, which gives new managers the
/// time to reach a gate.
const SENDS_PER_NOTICE: u32 = 30;
const NOTICES_MAX: usize = 256;

/// The last time at which the worker could send load, and the notices that it still repeats.
#[derive(Debug)]
pub(crate) struct Activity {
    active_at: Time,
    notices: BTreeMap<AttemptId, Notice>,
}

#[derive(Debug)]
struct Notice {
    job_time: Duration,
    sends_left: u32,
}

impl Activity {
    pub(crate) const fn new() -> Self {
        Self { active_at: Time::ZERO, notices: BTreeMap::new() }
    }

    pub(crate) const fn active_at(&self) -> Time {
        self.active_at
    }

    /// Notes that the process is awake. Call this before an input can extend the lease.
    pub(crate) fn advance(&mut self, now: Time, lease_until: Time) {
        if now.since(lease_until) <= WAKE_DELAY_MAX {
            self.active_at = now.min(lease_until);
        }
    }
}

impl Attempt {
    /// The job time until which the attempt sent load, if its worker could do so until
    /// `active_until`. An attempt that hung has stopped earlier.
    fn end_of_sending(&self, active_until: Time) -> Option<Duration> {
        let last_progress = self.monitor.last_window_at().unwrap_or(self.start?.at);
        let silence = active_until.since(last_progress);
        let has_hung = silence > self.assignment.window + Usage::WINDOW_DELAY_MAX;

        self.job_time(if has_hung { last_progress } else { active_until })
    }
}

impl Worker {
    /// Queues a notice for an attempt that has lost its lease, or that the leader has given up.
    pub(super) fn note_last_activity(&mut self, id: AttemptId) {
        let Activity { active_at, notices } = &mut self.activity;
        let Some(attempt) = self.attempts.get(&id) else { return };

        // After the end, a notice adds something only if metrics are still unacknowledged.
        let active_until = if attempt.is_running() {
            Some(*active_at)
        } else {
            attempt.active_until.filter(|_| !attempt.outbox.is_empty())
        };
        let Some(job_time) = active_until.and_then(|at| attempt.end_of_sending(at)) else { return };

        notices.insert(id, Notice { job_time, sends_left: SENDS_PER_NOTICE });
        if notices.len() > NOTICES_MAX {
            notices.pop_first(); // IDs increase with time, so this is of the oldest job.
        }
    }

    /// Sends the notices to all managers, because the datacenter may have no leader.
    pub(super) fn send_activity_notices(&mut self) {
        for (&attempt, notice) in &mut self.activity.notices {
            notice.sends_left -= 1;
            for &to in &self.managers {
                let message = WorkerToManager::LastActive { attempt, at: notice.job_time }.into();
                self.outputs.push(Output::Send { to, message });
            }
        }
        self.activity.notices.retain(|_, notice| notice.sends_left > 0);
    }
}
