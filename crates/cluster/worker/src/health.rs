//! A worker's own health, the progress of its attempts, and the leader's resulting orders.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{AttemptId, OwnHealth, Pressure, Time, Version};
use hyperscale_wire::{AttemptEnd, Orders};

use crate::Worker;
use crate::attempt::{Attempt, Phase};
use crate::io::{EngineCommand, Event, Output};

/// An attempt is stalled if it has made no progress for this long plus one window.
const STALLED_AFTER: Duration = Duration::from_secs(5);

impl Worker {
    /// The worker's readiness for new load, the progress of its current load, and its overload
    /// state.
    #[must_use]
    pub fn health(&self) -> OwnHealth {
        let is_stalled = |attempt: &Attempt| {
            attempt.monitor.stalled() >= STALLED_AFTER + attempt.assignment.window
        };

        OwnHealth {
            is_ready: self.drain.is_none() && !self.memory.is_short() && self.offered_cores() > 0,
            is_progressing: !self.attempts.values().any(is_stalled),
            overload: self.overload,
        }
    }

    /// The version of its last report. It also orders the health that the worker publishes by
    /// gossip.
    #[must_use]
    pub const fn version(&self) -> Version {
        self.version
    }

    /// Counts the time since the last input as a stall of each attempt that should be working.
    pub(crate) fn advance_monitors(&mut self, now: Time) {
        for attempt in self.attempts.values_mut() {
            let expects_progress = match attempt.phase {
                Phase::Fetching | Phase::Preparing => true,
                Phase::Running { .. } => attempt.job_time(now).is_some(),
                Phase::Prepared | Phase::Ended { .. } => false,
            };
            attempt.monitor.advance(now, expects_progress);
        }
    }

    pub(crate) fn apply_orders(&mut self, now: Time, orders: Orders) {
        let pressure: BTreeMap<AttemptId, Pressure> = orders.pressure.into_iter().collect();
        for (id, attempt) in &mut self.attempts {
            attempt.leaders_pressure = pressure.get(id).copied().unwrap_or_default();
        }

        for id in orders.move_on {
            self.move_load(now, id);
        }
        for id in orders.revoke {
            self.discard_stalled(id);
        }
    }

    /// Hands an attempt over, because the leader wants its load to continue on other cores.
    fn move_load(&mut self, now: Time, id: AttemptId) {
        if let Some(attempt) = self.attempts.get_mut(&id)
            && attempt.runs_normally()
        {
            attempt.is_moving = true;
            self.hand_over(now, id);
        }
    }

    fn discard_stalled(&mut self, id: AttemptId) {
        // It may have made progress since the report on which the leader based the order.
        let Some(attempt) = self.attempts.get(&id) else { return };
        if attempt.monitor.stalled() < STALLED_AFTER {
            return;
        }

        if attempt.phase != Phase::Fetching {
            self.outputs.push(Output::Engine(EngineCommand::Discard { attempt: id }));
        }
        self.outputs.push(Output::Event(Event::Stalled { attempt: id }));
        self.end(id, AttemptEnd::Stalled, BTreeMap::new(), None);
    }
}
