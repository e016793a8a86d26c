//! The times of all faults, for checks whose bounds are tighter than the general excuse of delays.

use std::ops::Range;

use hyperscale_model::Time;

#[derive(Debug, Default)]
pub(crate) struct FaultLog {
    /// Periods in which messages may have been delayed, or a gate or manager was down.
    disturbances: Vec<Range<Time>>,
    /// The times at which workers died or began to drain.
    exits: Vec<Time>,
}

impl FaultLog {
    pub(crate) fn on_disturbance(&mut self, period: Range<Time>) {
        self.disturbances.push(period);
    }

    pub(crate) fn on_worker_exit(&mut self, now: Time) {
        self.exits.push(now);
    }

    /// The end of the last fault that began by the time `at`.
    pub(super) fn last_fault_end(&self, at: Time) -> Option<Time> {
        let exits = self.exits.iter().copied().filter(|time| *time <= at);
        exits.max().max(self.last_disturbance_end(at))
    }

    /// The end of the last disturbance that began by the time `at`.
    pub(super) fn last_disturbance_end(&self, at: Time) -> Option<Time> {
        let begun = self.disturbances.iter().filter(|period| period.start <= at);
        begun.map(|period| period.end).max()
    }
}
