//! Collects the long waits of a core's VUs, from which the gate estimates what users would have
//! seen.

use std::ops::Range;
use std::time::{Duration, Instant};

use hyperscale_metrics::{
    CoreWaits, LONG_WAIT, LongWaits, Neighbors, RequestOrder, Severity, StepIndex, WAIT_MIN,
    WaitEnd, WaitKind, WaitLadder, WaitSource,
};
use hyperscale_net::clock;
use hyperscale_plan::Plan;

use crate::run::load_clock::LoadClock;

/// A core that wakes up this late has kept its VUs waiting itself.
const LATE_WAKE_UP: Duration = Duration::from_millis(400);

#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) time: Range<Instant>,
    pub(crate) end: WaitEnd,
    pub(crate) source: WaitSource,
    pub(crate) neighbors: Neighbors,
}

/// The long waits that have ended since the last window.
#[derive(Debug, Default)]
pub(crate) struct EndedWaits {
    ladder: WaitLadder,
    /// For each step, the shortest wait that is reported although its request has not failed.
    shortest_by_step: Vec<Duration>,
    latest: CoreWaits,
    /// Only the next wake-up of the reporter shows whether the core itself was at fault for these.
    unconfirmed: Vec<Wait>,
    confirmed: LongWaits,
    /// The latest period in which the core may not have run.
    standstill: Option<Range<Instant>>,
}

impl EndedWaits {
    pub(crate) fn new(plan: &Plan) -> Self {
        let shortest = |step| WaitLadder::shortest_wait(&plan.thresholds, step);
        Self {
            ladder: WaitLadder::of(&plan.thresholds),
            shortest_by_step: plan.steps.iter().map(shortest).collect(),
            ..Self::default()
        }
    }

    /// Whether a wait is long enough to be reported. A wait outside of any request has no step.
    pub(crate) fn is_long(&self, length: Duration, end: WaitEnd, step: Option<StepIndex>) -> bool {
        let of_step = step.and_then(|step| self.shortest_by_step.get(step.get()));
        length >= if end.is_failure() { WAIT_MIN } else { of_step.copied().unwrap_or(LONG_WAIT) }
    }

    pub(crate) fn severity(&self, length: Duration, end: WaitEnd) -> Severity {
        Severity::new(end, self.ladder.height(millis(length)))
    }

    /// Notes the long wait for a request, and returns its neighbors on this core.
    pub(crate) fn find_neighbors(
        &mut self,
        severity: Severity,
        order: RequestOrder,
        is_load_over: bool,
    ) -> Neighbors {
        self.latest.add(severity, order, is_load_over)
    }

    pub(crate) fn add(&mut self, wait: Wait) {
        self.unconfirmed.push(wait);
    }

    /// Keeps the waits that were long even without a standstill of the core. The caller has just
    /// woken up from a sleep of up to one `window`, which should have ended at `due`.
    pub(crate) fn confirm(&mut self, due: Instant, window: Duration, load_clock: &LoadClock) {
        let now = clock::now();
        if now.saturating_duration_since(due) > LATE_WAKE_UP {
            self.standstill = Some(due.checked_sub(window).unwrap_or(due)..now);
        }

        for Wait { time, end, source, neighbors } in std::mem::take(&mut self.unconfirmed) {
            let length = time.end.saturating_duration_since(time.start);
            let own_fault = self.standstill.as_ref().map_or(Duration::ZERO, |standstill| {
                let overlap_start = standstill.start.max(time.start);
                standstill.end.min(time.end).saturating_duration_since(overlap_start)
            });

            let length = length.saturating_sub(own_fault);
            if self.is_long(length, end, source.step)
                && let Some(from) = load_clock.job_time(time.start)
                && let Some(to) = load_clock.job_time(time.end)
            {
                let at_least_ms = self.ladder.rounded_ms(millis(length));
                self.confirmed.record(WaitKind { source, end, at_least_ms }, from..to, neighbors);
            }
        }
    }

    /// Takes the waits for the window that closes.
    pub(crate) fn take(&mut self) -> LongWaits {
        let mut bounded = LongWaits::default();
        bounded.merge(&std::mem::take(&mut self.confirmed));
        bounded
    }
}

fn millis(length: Duration) -> u64 {
    u64::try_from(length.as_millis()).unwrap_or(u64::MAX)
}
