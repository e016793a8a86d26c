//! The generator's judgment of itself.

use std::fmt::Write as _;
use std::time::Duration;

use hyperscale_metrics::Point;
use serde::{Deserialize, Serialize};

use crate::terminal::us;
use crate::{Summary, SummaryInput};

/// Schedule lag above which an iteration starts late.
const LAG_LIMIT: Duration = Duration::from_millis(20);
/// The generator is at its limit in windows in which at least a tenth of the iterations start late.
const LAG_PERCENTILE: f64 = 90.0;
/// Busy share of a core, in thousandths, from which on the generator is at its limit.
const BUSY_LIMIT: u16 = 950;
/// The generator was the bottleneck if it was at its limit for longer than this, and for a tenth of
/// the test. A single late start is a hiccup of the machine.
const LIMITED_FOR: Duration = Duration::from_secs(1);

/// The load generator.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GeneratorView {
    /// Set if the generator was the bottleneck, not the target.
    pub limited: bool,
    /// Why, in words.
    pub reason: Option<String>,
    /// The busiest core of all, from 0 to 1.
    pub busy_share: f64,
}

/// Time for which the generator was at its limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Limited {
    /// A core had no time left.
    pub busy: Duration,
    /// Iterations started late.
    pub late: Duration,
}

impl Limited {
    /// Of windows with their lengths.
    pub fn of<'a>(points: impl Iterator<Item = (Duration, &'a Point)>) -> Self {
        let mut limited = Self::default();
        for (length, point) in points {
            if point.busiest_core >= BUSY_LIMIT {
                limited.busy += length;
            }
            let lag = &point.figures.lag;
            // Most windows are done without a look at their percentiles.
            let (_, _, max) = lag.extremes();
            if max.duration() > LAG_LIMIT && lag.to_dense().percentile(LAG_PERCENTILE) > LAG_LIMIT {
                limited.late += length;
            }
        }
        limited
    }

    /// Whether that was long enough to matter within `of`.
    #[must_use]
    pub fn is_bottleneck(self, of: Duration) -> bool {
        self.busy.max(self.late) > LIMITED_FOR.max(of / 10)
    }
}

pub(crate) fn generator(input: &SummaryInput<'_>) -> GeneratorView {
    let Limited { busy, late } = input.limited;
    let reason = input.limited.is_bottleneck(input.duration).then(|| {
        if late >= busy {
            format!("iterations started late for {}", crate::duration(late))
        } else {
            format!("a core had no time left for {}", crate::duration(busy))
        }
    });
    GeneratorView {
        limited: reason.is_some(),
        reason,
        busy_share: f64::from(input.busiest_core) / 1_000.0,
    }
}

/// The last lines of the summary in a terminal.
pub(crate) fn write_generator(text: &mut String, summary: &Summary) -> std::fmt::Result {
    let busy = format!("busiest core {:.0} %", summary.generator.busy_share * 100.0);
    let lag = us(summary.lag_us.p99);
    match &summary.generator.reason {
        None => writeln!(text, " generator ok: lag p99 {lag}, {busy}"),
        Some(reason) => writeln!(
            text,
            " ! THE GENERATOR WAS THE BOTTLENECK, not the target:\n   {reason} (lag p99 {lag}, \
             {busy})"
        ),
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_metrics::{Figures, Histogram};

    use super::*;

    /// A window with 25 starts, of which so many came late.
    fn window(late: usize) -> Point {
        let mut histogram = Histogram::new();
        (late..25).for_each(|_| histogram.record(Duration::ZERO));
        (0..late).for_each(|_| histogram.record(Duration::from_millis(25)));
        let figures = Figures { lag: histogram.to_sparse(), ..Figures::default() };
        Point { figures, vus: 1, busiest_core: 10 }
    }

    #[test]
    fn one_late_start_is_no_bottleneck_and_seconds_of_them_are() {
        let length = Duration::from_millis(250);
        let is_bottleneck = |late: usize, windows: usize, of: u64| {
            let point = window(late);
            let points = std::iter::repeat_n(&point, windows);
            Limited::of(points.map(|point| (length, point))).is_bottleneck(Duration::from_secs(of))
        };

        assert!(!is_bottleneck(25, 1, 1), "250 ms of a short test");
        assert!(!is_bottleneck(1, 40, 10), "one start of each window");
        assert!(is_bottleneck(5, 8, 10), "2 s of 10 s");
        assert!(!is_bottleneck(5, 8, 60), "2 s of a minute");
    }
}
