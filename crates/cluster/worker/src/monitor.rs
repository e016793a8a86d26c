//! Monitors whether an attempt makes progress, and whether its cores are near their limit.

use std::time::Duration;

use hyperscale_metrics::WindowStats;
use hyperscale_model::{SlowWork, Time};
use hyperscale_wire::{Saturation, Usage};

/// Maximum stall time that one tick adds. A longer interval means that the whole worker was frozen.
const TICK_MAX: Duration = Duration::from_secs(2);
/// Work that has made progress within this time may request a deadline extension.
const PROGRESS_WITHIN: Duration = Duration::from_secs(3);

// A core is near its limit if it is busy, runnable, or throttled for this much of the time.
const BUSY_PERMILLE: u16 = 800;
const RUNNABLE_PERMILLE: u16 = 900;
const THROTTLED_PERMILLE: u16 = 250;

/// Collects the usage of one attempt, which the worker reports to the leader.
#[derive(Debug, Default)]
pub(crate) struct ProgressMonitor {
    usage: Usage,
    advanced_at: Option<Time>,
    /// Time for which progress was expected, but none was made.
    stalled: Duration,
    last_window_at: Option<Time>,
    /// Time of the last window that contained a request.
    last_request_at: Option<Time>,
    /// The engine's last count of preparation steps.
    steps: u64,
    /// Set while the cores are near their limit.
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

impl StrainTotals {
    fn saturation(self) -> Saturation {
        let due = u128::from(self.iterations + self.dropped);
        let demand_percent = due * 100 / u128::from(self.iterations.max(1));
        let mean_iteration_ms = self.vu_time.as_millis().checked_div(self.iterations.into());

        Saturation {
            for_ms: saturating_u32(self.time.as_millis()),
            demand: saturating_u32(demand_percent),
            iteration_ms: mean_iteration_ms.map(saturating_u32),
        }
    }
}

impl ProgressMonitor {
    /// Advances time, which counts as stalled only while progress is expected.
    pub(crate) fn advance(&mut self, now: Time, expects_progress: bool) {
        let passed = self.advanced_at.replace(now).map_or(Duration::ZERO, |last| now.since(last));
        if expects_progress {
            self.stalled += passed.min(TICK_MAX);
        } else {
            self.stalled = Duration::ZERO;
        }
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

    /// Updates the usage from a window of metrics, whose planned duration is `length`.
    pub(crate) fn on_window(&mut self, now: Time, window: &WindowStats, length: Duration) {
        self.on_progress();
        self.last_window_at = Some(now);

        let stats = &window.stats;
        let lag = (!stats.lag.is_empty()).then(|| stats.lag.to_dense().percentile(99.0));
        self.usage = Usage {
            busy: window.busiest_core,
            vus: window.vus,
            requests: stats.requests(),
            lag_us: lag.map(|lag| saturating_u32(lag.as_micros())),
            ..self.usage
        };
        if self.usage.requests > 0 {
            self.last_request_at = Some(now);
        }

        self.update_strain(window, length);
    }

    /// Adds a window to the totals if its cores were near their limit, and resets them otherwise.
    fn update_strain(&mut self, window: &WindowStats, length: Duration) {
        let is_near_limit = window.busiest_core >= BUSY_PERMILLE
            || window.strain.runnable >= RUNNABLE_PERMILLE
            || window.strain.throttled >= THROTTLED_PERMILLE;
        if !is_near_limit {
            self.strain = None;
            return;
        }

        // A thread that stalled reports more time than one window.
        let length = length.max(Duration::from_millis(window.strain.over_ms.into()));
        let totals = self.strain.get_or_insert_default();
        totals.time += length;
        totals.vu_time += length * window.vus;
        totals.iterations += window.stats.iterations;
        totals.dropped += window.stats.dropped;
    }

    pub(crate) const fn stalled(&self) -> Duration {
        self.stalled
    }

    pub(crate) const fn last_window_at(&self) -> Option<Time> {
        self.last_window_at
    }

    /// The usage for the next report. `work` is the attempt's current activity, if that precedes
    /// the load. While such work makes progress, the report asks for a deadline extension.
    pub(crate) fn usage(&self, now: Time, work: Option<SlowWork>) -> Usage {
        let is_progressing = |work: &SlowWork| match work {
            SlowWork::Data | SlowWork::Vus => self.stalled < PROGRESS_WITHIN,
            SlowWork::Once => self.last_request_at.is_some_and(|at| now < at + PROGRESS_WITHIN),
        };

        Usage {
            saturation: self.strain.map(StrainTotals::saturation),
            stalled_ms: saturating_u32(self.stalled.as_millis()),
            extension_request: work.filter(is_progressing),
            ..self.usage
        }
    }
}

fn saturating_u32(amount: u128) -> u32 {
    u32::try_from(amount).unwrap_or(u32::MAX)
}
