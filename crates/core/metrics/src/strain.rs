//! Resource limits that slow a load thread.

use serde::{Deserialize, Serialize};

/// Shares of a window in which a load thread could not send load, in thousandths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Strain {
    /// It ran the init code of new VUs.
    pub init: u16,
    /// The CPU quota of its process was used up.
    pub throttled: u16,
    /// It was ready to run, and waited for a core.
    pub waiting: u16,
    /// It ran or waited for a core; otherwise it was idle.
    pub runnable: u16,
    /// The share of the available CPU time that the browsers of its process used.
    pub browsers: u16,
    /// The Python process of its VUs was busy.
    #[serde(skip_serializing_if = "is_zero")]
    pub python: u16,
    /// The CPU quota in thousandths of a core; 0 without one.
    pub quota: u32,
    /// The time that the shares refer to. It exceeds a window if the thread stalled for longer.
    pub over_ms: u32,
    /// What the system does not tell. Those shares are 0.
    #[serde(skip_serializing_if = "Unmeasured::is_none")]
    pub unmeasured: Unmeasured,
}

/// The figures that a worker's system cannot give.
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
        };
    }

    /// Appends a later interval. Shares are averaged, so that a short spike does not dominate.
    pub(crate) fn extend(&mut self, later: Self) {
        let (first, second) = (u64::from(self.over_ms), u64::from(later.over_ms));
        let both = (first + second).max(1);
        let mean = |a: u16, b: u16| {
            let sum = u64::from(a) * first + u64::from(b) * second;
            u16::try_from((sum + both / 2) / both).unwrap_or(u16::MAX)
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
        };
    }

    /// The quota of the one that was throttled more, or else the smaller one.
    fn tighter_quota(self, other: Self) -> u32 {
        let limited = [self, other].into_iter().filter(|strain| strain.quota > 0);
        let tighter = limited.min_by_key(|strain| (u16::MAX - strain.throttled, strain.quota));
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
