//! Draining: a worker that is asked to leave takes no new attempts, and hands over those it has.
//!
//! | State | Attempts | Next state |
//! |---|---|---|
//! | `Waiting` | run until the leader orders a handover | `Stopping`, after 3/4 of the limit |
//! | `Stopping` | are all handed over or stopped | `Done`, at the limit |
//! | `Done` | need no further attention | none; the driver ends the worker |
//!
//! The drain is also done as soon as no attempt is left. A worker that must leave at once goes
//! directly to `Stopping`.

use std::time::Duration;

use hyperscale_model::Time;
use hyperscale_wire::StopMode;

use crate::Worker;
use crate::io::Output;

/// Time for which a worker that must leave at once waits for its last metrics to be acknowledged.
const LAST_REPORT_WAIT: Duration = Duration::from_secs(2);

/// Progress of a worker that is leaving.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Drain {
    /// Running attempts may continue until `stop_at`.
    Waiting { began_at: Time, stop_at: Time, leave_by: Time },
    /// All attempts are being handed over or stopped.
    Stopping { leave_by: Time },
    /// [`Output::Drained`] was emitted.
    Done,
}

impl Worker {
    /// Starts to drain. The last quarter of the time limit is reserved for handovers.
    pub(super) fn on_drain(&mut self, now: Time) {
        if self.is_draining() {
            return;
        }

        let leave_by = now + self.config.drain_limit;
        let stop_at = now + self.config.drain_limit * 3 / 4;
        self.drain = Some(Drain::Waiting { began_at: now, stop_at, leave_by });
        self.drop_all_standbys();

        // Inform all managers immediately, so that no later leader considers the worker lost.
        self.next_renewal = now + self.config.renewal;
        self.report_to_all_managers(now);
    }

    /// Kills all attempts, and waits only briefly for their last metrics to be acknowledged.
    pub(super) fn on_leave_now(&mut self, now: Time) {
        self.on_drain(now);
        if let Some(leave_by) = self.leave_deadline() {
            self.drain = Some(Drain::Stopping { leave_by: leave_by.min(now + LAST_REPORT_WAIT) });
            for id in self.attempt_ids() {
                self.stop(now, id, StopMode::Kill);
            }
        }
    }

    /// Whether the worker waits for handovers in a drain that began at `time` or later.
    pub(super) fn began_drain_since(&self, time: Time) -> bool {
        matches!(self.drain, Some(Drain::Waiting { began_at, .. }) if began_at >= time)
    }

    /// The time by which the worker leaves, while it is draining.
    pub(super) const fn leave_deadline(&self) -> Option<Time> {
        match self.drain {
            Some(Drain::Waiting { leave_by, .. } | Drain::Stopping { leave_by }) => Some(leave_by),
            Some(Drain::Done) | None => None,
        }
    }

    /// Moves the drain to its next state when its time is up, or when no attempt is left.
    pub(super) fn advance_drain(&mut self, now: Time) {
        if let Some(Drain::Waiting { stop_at, leave_by, .. }) = self.drain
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
