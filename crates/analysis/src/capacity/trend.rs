//! Detects whether latency climbs or falls within a trial.
//!
//! Slightly above a target's capacity, a queue builds up so slowly that the thresholds still pass.
//! It shows as a median latency that rises from each third of the trial to the next.

use std::ops::Range;

use hyperscale_metrics::{Histogram, StepIndex};
use hyperscale_results::{PeriodStats, SeriesPoint};

use crate::statistics::median;

/// A median has changed only if it did so by this fraction, by these seconds, and by this number of
/// standard errors.
const SHARE_MIN: f64 = 0.05;
const SECONDS_MIN: f64 = 0.002;
const STANDARD_ERRORS_MIN: f64 = 3.0;
/// Both halves of a climb must contribute this fraction of it. A stall would show in only one.
const HALF_CLIMB_MIN: f64 = 0.15;
/// A queue near its limit fluctuates. A climb must be this many times the scatter around its line.
const CLIMB_TO_SCATTER_MIN: f64 = 2.5;
/// A step needs this many requests in each third.
const REQUESTS_MIN: u64 = 5;
/// The standard deviation of a normal distribution, in units of its median absolute deviation.
const DEVIATION_PER_MAD: f64 = 1.48;

/// The measured time of a trial, in three equal parts.
pub(super) struct Thirds<'a> {
    pub(super) first: PeriodStats<'a>,
    pub(super) middle: PeriodStats<'a>,
    pub(super) last: PeriodStats<'a>,
}

/// Divides a range of milliseconds into three of equal length, and drops the remainder.
pub(super) fn split_in_thirds(time: &Range<u64>) -> [Range<u64>; 3] {
    let length = time.end.saturating_sub(time.start) / 3;
    let start_of = |index: u64| time.start.saturating_add(length * index);
    [0, 1, 2].map(|index| start_of(index)..start_of(index + 1))
}

impl<'a> Thirds<'a> {
    pub(super) fn of(series: &'a [SeriesPoint], time: &Range<u64>) -> Self {
        let [first, middle, last] = split_in_thirds(time)
            .map(|third| PeriodStats::in_range(series, third.start, third.end));
        Self { first, middle, last }
    }

    pub(super) const fn all(&self) -> [&PeriodStats<'a>; 3] {
        [&self.first, &self.middle, &self.last]
    }

    /// Among the steps whose latency climbs throughout the trial, the one with the largest factor.
    pub(super) fn climb(&self) -> Option<Drift<'_>> {
        self.drifts()
            .filter(Drift::climbs_throughout)
            .filter(|drift| drift.rise() > CLIMB_TO_SCATTER_MIN * self.scatter(drift))
            .max_by(|a, b| a.factor().total_cmp(&b.factor()))
    }

    /// Whether a step is faster at the end than before, as when a backlog is worked off.
    pub(super) fn latency_falls(&self) -> bool {
        self.drifts().any(|drift| drift.last < drift.first.min(drift.middle))
    }

    fn drifts(&self) -> impl Iterator<Item = Drift<'_>> {
        self.last.stats.steps_and_parts().filter_map(|(step, part, _)| self.drift_of(step, part))
    }

    /// The medians of a step, if it has enough requests and they changed significantly.
    fn drift_of<'p>(&self, step: StepIndex, part: Option<&'p str>) -> Option<Drift<'p>> {
        let median_in = |third: &PeriodStats<'_>| {
            let latency = &third.measured_step(step, part)?.latency;
            (latency.len() >= REQUESTS_MIN).then(|| MedianLatency::of(latency))
        };
        let first = median_in(&self.first)?;
        let middle = median_in(&self.middle)?;
        let last = median_in(&self.last)?;

        let relevant = (SHARE_MIN * first.seconds.min(last.seconds)).max(SECONDS_MIN);
        let by_chance =
            STANDARD_ERRORS_MIN * libm::hypot(first.standard_error, last.standard_error);
        let drift =
            Drift { step, part, first: first.seconds, middle: middle.seconds, last: last.seconds };
        (drift.rise().abs() > relevant.max(by_chance)).then_some(drift)
    }

    /// Estimates the standard deviation of a step's median around the straight line of its drift,
    /// from up to four periods in each third.
    #[expect(clippy::cast_precision_loss, reason = "times stay below 2^53")]
    fn scatter(&self, drift: &Drift<'_>) -> f64 {
        let center_ms =
            |period: &PeriodStats<'_>| (period.start_ms() + period.end_ms()) as f64 / 2.0;
        let slope = drift.rise() / (center_ms(&self.last) - center_ms(&self.first)).max(1.0);
        let mean = (drift.first + drift.middle + drift.last) / 3.0;

        let periods =
            self.all().into_iter().flat_map(|third| PeriodStats::divide(third.points, 4, 1));
        let distances = periods.filter_map(|period| {
            let step = period.measured_step(drift.step, drift.part)?;
            let offset = MedianLatency::of(&step.latency).seconds - mean;
            let expected_offset = slope * (center_ms(&period) - center_ms(&self.middle));
            Some((offset - expected_offset).abs())
        });
        DEVIATION_PER_MAD * median(distances).unwrap_or(0.0)
    }
}

/// A step whose latency changed during a trial, with its median in each third, in seconds.
#[derive(Debug, Clone, Copy)]
pub(super) struct Drift<'a> {
    pub(super) step: StepIndex,
    pub(super) part: Option<&'a str>,
    first: f64,
    middle: f64,
    last: f64,
}

impl Drift<'_> {
    pub(super) fn rise(&self) -> f64 {
        self.last - self.first
    }

    pub(super) fn factor(&self) -> f64 {
        self.last / self.first.max(1e-9)
    }

    fn climbs_throughout(&self) -> bool {
        let smaller_half = (self.middle - self.first).min(self.last - self.middle);
        self.last > self.first && smaller_half >= HALF_CLIMB_MIN * self.rise()
    }
}

struct MedianLatency {
    seconds: f64,
    standard_error: f64,
}

impl MedianLatency {
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn of(latency: &Histogram) -> Self {
        let percentile = |percent| latency.percentile(percent).as_secs_f64();
        let interquartile_range = percentile(75.0) - percentile(25.0);

        // In a normal distribution, the median has a standard error of 1.25 σ / √n, and the
        // interquartile range is 1.35 σ. Their ratio gives the factor.
        let standard_error = 0.93 * interquartile_range / (latency.len() as f64).sqrt();
        Self { seconds: percentile(50.0), standard_error }
    }
}
