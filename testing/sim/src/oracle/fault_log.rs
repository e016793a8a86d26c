//! The times of all faults, for checks whose bounds are tighter than the general excuse of delays.

use std::ops::Range;
use std::time::Duration;

use hyperscale_model::Time;

/// Time after a disturbance for nodes to reconnect, and to elect leaders.
const RECOVERY: Duration = Duration::from_secs(15);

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

    /// The time by which a change has spread that is made `at`, and `takes` this long undisturbed.
    pub(super) fn delivered_by(&self, at: Time, takes: Duration) -> Time {
        let mut arrival = at + takes;
        for period in &self.disturbances {
            if period.start <= arrival {
                arrival = arrival.max(period.end + RECOVERY + takes);
            }
        }
        arrival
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
