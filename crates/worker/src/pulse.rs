//! How an attempt fares: whether it makes progress, and whether its cores are near their limit.

use std::time::Duration;

use hyperscale_metrics::WindowFigures;
use hyperscale_model::{SlowWork, Time};
use hyperscale_wire::{Strained, Usage};

/// The most time that counts between two looks. In a longer one, the whole worker was frozen.
const LOOK_MAX: Duration = Duration::from_secs(2);
/// Work that has shown progress within this time may ask for more.
const LATELY: Duration = Duration::from_secs(3);
/// A core is near its limit from these thousandths of its time: busy, without idle time, or throttled.
const NEAR_LIMIT: (u16, u16, u16) = (800, 900, 250);

#[derive(Debug, Default)]
pub(crate) struct Pulse {
    usage: Usage,
    looked: Option<Time>,
    stalled: Duration,
    /// When a request was last seen to have ended.
    requested: Option<Time>,
    steps: u64,
    strain: Option<Sums>,
}

/// Of the windows since the cores have been near their limit.
#[derive(Debug, Default, Clone, Copy)]
struct Sums {
    time: Duration,
    vu_time: Duration,
    iterations: u64,
    dropped: u64,
}

impl Pulse {
    /// Lets time pass. It counts as stalled only while progress is expected.
    pub(crate) fn look(&mut self, now: Time, expects_progress: bool) {
        let passed = self.looked.replace(now).map_or(Duration::ZERO, |last| now.since(last));
        self.stalled = match expects_progress {
            true => self.stalled + passed.min(LOOK_MAX),
            false => Duration::ZERO,
        };
    }

    pub(crate) const fn on_progress(&mut self) {
        self.stalled = Duration::ZERO;
    }

    /// Takes what the engine has counted apart from windows.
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
        self.strain = is_near.then(|| Sums {
            time: before.time + length,
            vu_time: before.vu_time + length * window.vus,
            iterations: before.iterations + figures.iterations,
            dropped: before.dropped + figures.dropped,
        });
    }

    pub(crate) const fn stalled(&self) -> Duration {
        self.stalled
    }

    /// `work` is what it does now, if that comes before the load.
    pub(crate) fn usage(&self, now: Time, work: Option<SlowWork>) -> Usage {
        let is_progressing = |work: &SlowWork| match work {
            SlowWork::Data | SlowWork::Vus => self.stalled < LATELY,
            SlowWork::Once => self.requested.is_some_and(|at| now < at + LATELY),
        };
        let small = |amount: u128| u32::try_from(amount).unwrap_or(u32::MAX);
        let strain = self.strain.map(|Sums { time, vu_time, iterations, dropped }| Strained {
            for_ms: small(time.as_millis()),
            demand: small(u128::from(iterations + dropped) * 100 / u128::from(iterations.max(1))),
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
