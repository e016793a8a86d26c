//! Detects whether requests pile up during a trial.

use std::ops::Range;

use hyperscale_results::{PeriodStats, SeriesPoint};

use crate::capacity::trend::split_in_thirds;
use crate::statistics::median;

/// A backlog is growing if it increases by more than this fraction of the requests that started.
const GROWTH_MAX: f64 = 0.02;

/// The trend of the requests in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Backlog {
    Grows,
    Steady,
    /// For example after a burst of VUs that all log in at the start.
    Shrinks,
}

impl Backlog {
    /// Compares the median number of requests in flight in each third of a range of job time.
    pub(super) fn during(series: &[SeriesPoint], time: &Range<u64>) -> Self {
        let in_flight = InFlight::during(series, time);
        let medians = split_in_thirds(time).map(|third| in_flight.median_in(&third));
        let [Some(first), Some(middle), Some(last)] = medians else { return Self::Steady };

        if first >= middle && middle >= last && first - last > change_by_chance(last) {
            return Self::Shrinks;
        }

        // Two thirds of the requests start between the centers of the first and the last third.
        let tolerated = (GROWTH_MAX * in_flight.started * 2.0 / 3.0).max(change_by_chance(first));
        let growth = last - first;
        let is_rising = first < middle && middle < last && growth > tolerated;

        // The count also rises while the first long iterations are running, so a higher latency
        // must explain most of the growth.
        if is_rising && added_by_latency(series, time) > growth / 2.0 {
            Self::Grows
        } else {
            Self::Steady
        }
    }
}

/// The requests in flight over a range of job time.
struct InFlight {
    /// For each point of the series, its job time and the requests in flight at its end.
    counts: Vec<(u64, f64)>,
    /// The number of requests that started in the range.
    started: f64,
}

impl InFlight {
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn during(series: &[SeriesPoint], time: &Range<u64>) -> Self {
        let mut in_flight = Self { counts: Vec::new(), started: 0.0 };

        // Count from the start of the job, because earlier requests can still be in flight.
        let mut count: f64 = 0.0;
        for point in series.iter().take_while(|point| point.end_ms() <= time.end) {
            let started: u64 = point.stats.steps.iter().map(|(_, step)| step.started).sum();
            count += started as f64 - point.stats.requests() as f64;
            if point.at_ms >= time.start {
                in_flight.started += started as f64;
                in_flight.counts.push((point.at_ms, count.max(0.0)));
            }
        }
        in_flight
    }

    fn median_in(&self, time: &Range<u64>) -> Option<f64> {
        let within = self.counts.iter().filter(|(at_ms, _)| time.contains(at_ms));
        median(within.map(|(_, count)| *count))
    }
}

/// About two standard deviations of a count of random events, and at least 2.
fn change_by_chance(count: f64) -> f64 {
    2.0 * (count + 1.0).sqrt()
}

/// The additional requests in flight that the change of latency from the first third to the last
/// explains. By Little's law, that is each step's rate times its additional latency.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn added_by_latency(series: &[SeriesPoint], time: &Range<u64>) -> f64 {
    let third_ms = time.end.saturating_sub(time.start) / 3;
    let early = PeriodStats::in_range(series, time.start, time.start + third_ms);
    let late = PeriodStats::in_range(series, time.end - third_ms, time.end);

    let added = late.stats.steps.iter().filter_map(|(index, step)| {
        let before = early.stats.step(*index).filter(|before| !before.latency.is_empty())?;
        let longer = step.latency.mean().as_secs_f64() - before.latency.mean().as_secs_f64();
        Some(longer * step.started as f64 / late.length().as_secs_f64())
    });
    added.sum()
}
