//! Resource limits that slow a load thread.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

/// The fractions of a window in which a load thread was busy or held up, in thousandths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Strain {
    /// The thread ran the init code of new VUs.
    pub init: u16,
    /// The CPU quota of the process was used up.
    pub throttled: u16,
    /// The thread was ready to run, but waited for a core.
    pub waiting: u16,
    /// The thread ran or waited for a core. For the rest of the window, it was idle.
    pub runnable: u16,
    /// The fraction of the available CPU time that the worker's browsers used.
    pub browsers: u16,
    /// The Python process that runs the thread's VUs was busy.
    #[serde(skip_serializing_if = "is_zero")]
    pub python: u16,
    /// The CPU quota in thousandths of a core; 0 without one.
    pub quota: u32,
    /// The time that the fractions refer to. It exceeds a window if the thread stalled for longer.
    pub over_ms: u32,
    /// The values that the operating system does not report. Their fields are 0.
    #[serde(skip_serializing_if = "Unmeasured::is_none")]
    pub unmeasured: Unmeasured,
    /// Whether these delays can have reached the latencies.
    #[serde(skip_serializing_if = "TimedResponses::is_empty")]
    pub responses: TimedResponses,
}

/// Responses, by the clock that has ended their latency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TimedResponses {
    /// The kernel has recorded their arrival, so a busy thread has not changed their times.
    pub by_kernel: u64,
    /// Their times may include a wait for the generator.
    pub by_thread: u64,
}

impl TimedResponses {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The responses of both.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            by_kernel: self.by_kernel.saturating_add(other.by_kernel),
            by_thread: self.by_thread.saturating_add(other.by_thread),
        }
    }

    /// Whether the generator's delays are known to stay below the 99th percentile of the latency.
    #[must_use]
    pub const fn are_exact(self) -> bool {
        self.by_thread < self.by_kernel.div_ceil(100)
    }
}

/// The measurements that are unavailable on a worker's operating system.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Unmeasured {
    /// The CPU quota, and the throttling by it.
    pub quota: bool,
    /// The wait for a core.
    pub waiting: bool,
    /// The memory of the worker.
    pub memory: bool,
    /// The CPU time of the browsers that it runs.
    pub browsers: bool,
}

const fn is_zero(share: &u16) -> bool {
    *share == 0
}

impl Unmeasured {
    fn is_none(&self) -> bool {
        *self == Self::default()
    }

    const fn or(self, other: Self) -> Self {
        Self {
            quota: self.quota || other.quota,
            waiting: self.waiting || other.waiting,
            memory: self.memory || other.memory,
            browsers: self.browsers || other.browsers,
        }
    }
}

impl Strain {
    /// Keeps the worse of two threads or windows.
    pub fn join(&mut self, other: Self) {
        *self = Self {
            init: self.init.max(other.init),
            throttled: self.throttled.max(other.throttled),
            waiting: self.waiting.max(other.waiting),
            runnable: self.runnable.max(other.runnable),
            browsers: self.browsers.max(other.browsers),
            python: self.python.max(other.python),
            quota: self.tighter_quota(other),
            over_ms: self.over_ms.max(other.over_ms),
            unmeasured: self.unmeasured.or(other.unmeasured),
            responses: self.responses.plus(other.responses),
        };
    }

    /// Appends a later interval. Fractions are averaged by time, so that a spike does not dominate.
    pub(crate) fn extend(&mut self, later: Self) {
        let earlier_ms = u64::from(self.over_ms);
        let later_ms = u64::from(later.over_ms);
        let total_ms = (earlier_ms + later_ms).max(1);
        let mean = |earlier: u16, later: u16| {
            let weighted_sum = u64::from(earlier) * earlier_ms + u64::from(later) * later_ms;
            let rounded = (weighted_sum + total_ms / 2) / total_ms;
            u16::try_from(rounded).unwrap_or(u16::MAX)
        };

        *self = Self {
            init: mean(self.init, later.init),
            throttled: mean(self.throttled, later.throttled),
            waiting: mean(self.waiting, later.waiting),
            runnable: mean(self.runnable, later.runnable),
            browsers: mean(self.browsers, later.browsers),
            python: mean(self.python, later.python),
            quota: self.tighter_quota(later),
            over_ms: self.over_ms.saturating_add(later.over_ms),
            unmeasured: self.unmeasured.or(later.unmeasured),
            responses: self.responses.plus(later.responses),
        };
    }

    /// The quota that caused more throttling. In a tie, it is the smaller quota.
    fn tighter_quota(self, other: Self) -> u32 {
        let limited = [self, other].into_iter().filter(|strain| strain.quota > 0);
        let tighter = limited.min_by_key(|strain| (Reverse(strain.throttled), strain.quota));
        tighter.map_or(0, |strain| strain.quota)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_keep_the_worst_and_time_the_mean() {
        let calm = Strain { waiting: 40, quota: 100, over_ms: 750, ..Strain::default() };
        let held = Strain { throttled: 800, quota: 2_000, over_ms: 250, ..Strain::default() };
        let (mut threads, mut time) = (calm, calm);

        threads.join(held);
        time.extend(held);

        assert_eq!((threads.throttled, threads.waiting, threads.quota), (800, 40, 2_000));
        assert_eq!((time.throttled, time.waiting, time.over_ms), (200, 30, 1_000));
    }
}
