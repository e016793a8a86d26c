//! Measures how busy a core thread is, and what slows it down.

use std::cell::Cell;
use std::time::{Duration, Instant};

use hyperscale_metrics::{Strain, Unmeasured};
use hyperscale_net::clock;
use hyperscale_protocol::Registry;
use hyperscale_system::memory::MemoryGauge;
use hyperscale_system::usage::thread_waiting;
use hyperscale_system::{CpuQuota, Throttling};

thread_local! {
    /// Time that this thread has spent on init code while load was running.
    static INIT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Counts the init time of a VU that was created during the load.
pub(crate) fn note_init(time: Duration) {
    INIT.set(INIT.get() + time);
}

/// Measures the calling thread, a window at a time.
pub(crate) struct StrainMeter {
    protocols: Registry,
    quota: CpuQuota,
    knows_memory: bool,
    last: Reading,
}

/// How hard a core has worked in one window.
#[derive(Default)]
pub(crate) struct CoreUsage {
    /// Its CPU time, in thousandths of what the quota allows.
    pub(crate) busy: u16,
    pub(crate) strain: Strain,
}

/// The counters of the calling thread at one moment.
struct Reading {
    at: Instant,
    busy: Duration,
    init: Duration,
    waiting: Option<Duration>,
    throttling: Throttling,
}

/// Breakdown of the time between two readings.
#[derive(Clone, Copy, Default)]
struct TimeBreakdown {
    wall: Duration,
    busy: Duration,
    init: Duration,
    waiting: Duration,
    throttled: Duration,
    /// CPU share of browsers, in thousandths.
    browsers: u16,
    unmeasured: Unmeasured,
}

impl StrainMeter {
    pub(crate) fn new(protocols: Registry) -> Self {
        let quota = CpuQuota::of_this_process();
        let knows_memory = MemoryGauge::new(None).read().is_some();
        Self { last: Reading::now(&quota), protocols, quota, knows_memory }
    }

    /// Returns the usage since the last call.
    pub(crate) fn take(&mut self) -> CoreUsage {
        let from = std::mem::replace(&mut self.last, Reading::now(&self.quota));
        let to = &self.last;
        let waiting = to.waiting.zip(from.waiting).map(|(to, from)| to.saturating_sub(from));
        let browsers = self.protocols.child_cpu_share(self.quota.cores());

        let spent = TimeBreakdown {
            wall: to.at.saturating_duration_since(from.at),
            busy: to.busy.saturating_sub(from.busy),
            init: to.init.saturating_sub(from.init),
            waiting: waiting.unwrap_or_default(),
            throttled: self.quota.throttled(&from.throttling, &to.throttling),
            browsers: browsers.unwrap_or_default(),
            unmeasured: Unmeasured {
                quota: !self.quota.is_known(),
                waiting: waiting.is_none(),
                memory: !self.knows_memory,
                browsers: browsers.is_none(),
            },
        };
        spent.usage(self.quota.cores())
    }
}

impl Reading {
    fn now(quota: &CpuQuota) -> Self {
        Self {
            at: clock::now(),
            busy: clock::thread_busy(),
            init: INIT.get(),
            waiting: thread_waiting(),
            throttling: quota.throttling(),
        }
    }
}

impl TimeBreakdown {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "thousandths")]
    fn usage(self, quota: Option<f64>) -> CoreUsage {
        // The lower bound avoids a division by zero.
        let wall = self.wall.as_secs_f64().max(1e-9);
        let thousandths_of = |time: Duration, total_seconds: f64| {
            ((time.as_secs_f64() / total_seconds).min(1.0) * 1_000.0).round() as u16
        };
        let of_wall_time = |time| thousandths_of(time, wall);

        let strain = Strain {
            init: of_wall_time(self.init),
            throttled: of_wall_time(self.throttled),
            waiting: of_wall_time(self.waiting),
            runnable: of_wall_time(self.busy + self.waiting),
            browsers: self.browsers,
            quota: quota.map_or(0, |cores| (cores * 1_000.0).round() as u32),
            over_ms: u32::try_from(self.wall.as_millis()).unwrap_or(u32::MAX),
            unmeasured: self.unmeasured,
            ..Strain::default()
        };

        // A worker has no more load threads than whole cores, so only a quota below 1 limits one.
        let allowed_seconds = wall * quota.map_or(1.0, |cores| cores.min(1.0));
        CoreUsage { busy: thousandths_of(self.busy, allowed_seconds), strain }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busy_share_is_relative_to_the_quota() {
        let [wall, busy, throttled, waiting] = [250, 25, 200, 50].map(Duration::from_millis);
        let spent = TimeBreakdown { wall, busy, throttled, waiting, ..TimeBreakdown::default() };

        let CoreUsage { busy, strain } = spent.usage(Some(0.1));

        assert_eq!((busy, strain.quota, strain.over_ms), (1_000, 100, 250));
        assert_eq!((strain.throttled, strain.waiting, strain.runnable), (800, 200, 300));
        assert_eq!([None, Some(4.0)].map(|quota| spent.usage(quota).busy), [100, 100]);
    }

    #[test]
    fn init_code_counts_in_one_window_only() {
        let mut meter = StrainMeter::new(Registry::default());

        note_init(Duration::from_secs(3_600));

        assert_eq!([meter.take().strain.init, meter.take().strain.init], [1_000, 0]);
    }
}
