//! Monitors whether an attempt makes progress, and whether its cores are near their limit.

use std::time::Duration;

use hyperscale_metrics::WindowFigures;
use hyperscale_model::{SlowWork, Time};
use hyperscale_wire::{Saturation, Usage};

/// Maximum stall time that one tick adds. A longer interval means that the whole worker was frozen.
const TICK_MAX: Duration = Duration::from_secs(2);
/// Work that has made progress within this time may request a deadline extension.
const PROGRESS_WITHIN: Duration = Duration::from_secs(3);
/// Thousandths of time from which a core is near its limit: busy, runnable, or throttled.
const NEAR_LIMIT: (u16, u16, u16) = (800, 900, 250);

#[derive(Debug, Default)]
pub(crate) struct ProgressMonitor {
    usage: Usage,
    advanced_at: Option<Time>,
    stalled: Duration,
    /// Time of the last window that contained a request.
    requested: Option<Time>,
    steps: u64,
    strain: Option<StrainTotals>,
}

/// Totals of the windows since the cores came near their limit.
#[derive(Debug, Default, Clone, Copy)]
struct StrainTotals {
    time: Duration,
    vu_time: Duration,
    iterations: u64,
    dropped: u64,
}

impl ProgressMonitor {
    /// Advances time, which counts as stalled only while progress is expected.
    pub(crate) fn advance(&mut self, now: Time, expects_progress: bool) {
        let passed = self.advanced_at.replace(now).map_or(Duration::ZERO, |last| now.since(last));
        self.stalled = match expects_progress {
            true => self.stalled + passed.min(TICK_MAX),
            false => Duration::ZERO,
        };
    }

    pub(crate) const fn on_progress(&mut self) {
        self.stalled = Duration::ZERO;
    }

    /// Records progress that the engine reports apart from windows.
    pub(crate) fn on_steps(&mut self, steps: u64, setup_extensions: u32) {
        if steps > std::mem::replace(&mut self.steps, steps) {
            self.on_progress();
        }
        self.usage.setup_extensions = setup_extensions;
    }

    pub(crate) fn on_window(&mut self, now: Time, window: &WindowFigures, length: Duration) {
        self.on_progress();
        let (figures, strain) = (&window.figures, window.strain);
        let lag = (!figures.lag.is_empty()).then(|| figures.lag.to_dense().percentile(99.0));
        self.usage = Usage {
            busy: window.busiest_core,
            vus: window.vus,
            requests: figures.requests(),
            lag_us: lag.map(|lag| u32::try_from(lag.as_micros()).unwrap_or(u32::MAX)),
            ..self.usage
        };
        if self.usage.requests > 0 {
            self.requested = Some(now);
        }
        let (busy, runnable, throttled) = NEAR_LIMIT;
        let is_near = window.busiest_core >= busy
            || strain.runnable >= runnable
            || strain.throttled >= throttled;
        let length = length.max(Duration::from_millis(strain.over_ms.into()));
        let before = self.strain.unwrap_or_default();
        self.strain = is_near.then(|| StrainTotals {
            time: before.time + length,
            vu_time: before.vu_time + length * window.vus,
            iterations: before.iterations + figures.iterations,
            dropped: before.dropped + figures.dropped,
        });
    }

    pub(crate) const fn stalled(&self) -> Duration {
        self.stalled
    }

    /// `work` is its current activity, if that precedes the load.
    pub(crate) fn usage(&self, now: Time, work: Option<SlowWork>) -> Usage {
        let is_progressing = |work: &SlowWork| match work {
            SlowWork::Data | SlowWork::Vus => self.stalled < PROGRESS_WITHIN,
            SlowWork::Once => self.requested.is_some_and(|at| now < at + PROGRESS_WITHIN),
        };
        let small = |amount: u128| u32::try_from(amount).unwrap_or(u32::MAX);
        let strain =
            self.strain.map(|StrainTotals { time, vu_time, iterations, dropped }| Saturation {
                for_ms: small(time.as_millis()),
                demand: small(
                    u128::from(iterations + dropped) * 100 / u128::from(iterations.max(1)),
                ),
                iteration_ms: vu_time.as_millis().checked_div(iterations.into()).map(small),
            });
        Usage {
            strain,
            stalled_ms: small(self.stalled.as_millis()),
            asks_time: work.filter(is_progressing),
            ..self.usage
        }
    }
}
