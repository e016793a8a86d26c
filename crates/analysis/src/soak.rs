//! The answer to a long, steady load: its first and its last period, side by side.

use std::ops::Range;
use std::time::Duration;

use hyperscale_results::{
    JobResult, Latency, PeriodStats, SeriesPoint, Soak, SoakPeriod, StageView, Summary,
};

use crate::server_statistics::load_time;
use crate::statistics::share_rise;

/// A steady load is a soak if it lasts this long, and for most of the test.
const SOAK_MIN_MS: u64 = 90_000;
/// Each period is this part of the steady load, and needs this many requests.
const PERIODS: u64 = 5;
const REQUESTS_MIN: u64 = 20;
/// The end is slower if its median or its p95 is higher by this factor, and by this time.
const SLOWER_FACTOR: f64 = 1.25;
const SLOWER_MIN: Duration = Duration::from_millis(2);
/// The standard deviations that a difference needs.
const DEVIATIONS_MIN: f64 = 3.0;

/// `series` counts each request at the time at which it was due.
pub(crate) fn find_soak(result: &JobResult, series: &[SeriesPoint]) -> Option<Soak> {
    let load_ms = load_time(result, series);
    let steady_ms = steady_time(&result.summary, &load_ms)?;
    let length_ms = steady_ms.end.saturating_sub(steady_ms.start);
    let was_changed = result.events.iter().any(|event| matches!(&*event.kind, "paused" | "scaled"));
    if length_ms < SOAK_MIN_MS.max((load_ms.end - load_ms.start) / 2) || was_changed {
        return None;
    }

    let period_ms = length_ms / PERIODS;
    let first = PeriodStats::in_range(series, steady_ms.start, steady_ms.start + period_ms);
    let last = PeriodStats::in_range(series, steady_ms.end - period_ms, steady_ms.end);
    let [before, after] = [&first, &last].map(soak_period);

    let has_more_errors =
        share_rise((before.failed, before.requests), (after.failed, after.requests))
            >= DEVIATIONS_MIN;
    // Looping VUs that hang send hardly any requests, so the last period may have too few to compare.
    let has_dried_up = after.requests * 2 < before.requests;
    let is_worse = has_more_errors || has_dried_up || is_slower(&first, &last);
    let from_ms = last.points.first().map_or(steady_ms.end - period_ms, |point| point.at_ms);
    let last = SoakPeriod { from_ms, to_ms: steady_ms.end, ..after };
    (before.requests >= REQUESTS_MIN).then_some(Soak { first: before, last, is_worse })
}

/// The longest job time in which the planned load was constant and above zero.
pub(crate) fn steady_time(summary: &Summary, load_ms: &Range<u64>) -> Option<Range<u64>> {
    if summary.stages.is_empty() {
        return Some(load_ms.clone());
    }

    let is_steady = |stage: &&StageView| {
        let mut loads = stage.vus.iter().chain(&stage.rate);
        stage.requests > 0 && loads.all(|load| (load.to - load.from).abs() <= 0.05 * load.from)
    };
    let times = summary.stages.iter().filter(is_steady).map(|stage| {
        let [from, to] = [stage.from_ms, stage.to_ms].map(|ms| summary.load_started_ms + ms);
        from.max(load_ms.start)..to.min(summary.load_started_ms + summary.duration_ms)
    });
    times.max_by_key(|time| time.end.saturating_sub(time.start))
}

fn soak_period(period: &PeriodStats<'_>) -> SoakPeriod {
    let outcomes = period.stats.outcomes();
    SoakPeriod {
        from_ms: period.start_ms(),
        to_ms: period.end_ms(),
        requests: outcomes.ended(),
        failed: outcomes.failed(),
        latency_us: Latency::of(&period.latency),
    }
}

fn is_slower(first: &PeriodStats<'_>, last: &PeriodStats<'_>) -> bool {
    [50.0, 95.0].into_iter().any(|percent| {
        let usual = first.latency.percentile(percent);
        let [before, after] = [first, last].map(|period| {
            (period.latency.to_sparse().above(usual.into()).len(), period.latency.len())
        });
        last.latency.percentile(percent) > usual.mul_f64(SLOWER_FACTOR).max(usual + SLOWER_MIN)
            && share_rise(before, after) >= DEVIATIONS_MIN
    })
}

#[cfg(test)]
mod tests {
    use hyperscale_wording::soak_details;

    use super::*;
    use crate::incidents::tests::responding;

    fn soak_of(seconds: u64, response: impl Fn(u64) -> (&'static str, u64)) -> Option<Soak> {
        let result = responding(seconds, response);
        find_soak(&result, &result.series)
    }

    #[test]
    fn a_slow_drift_shows_between_the_first_and_the_last_period() {
        let soak = soak_of(200, |second| ("", 100 + 10 * (second / 40))).unwrap();

        assert!(soak.is_worse);
        let expected = [
            "+00:00 to +00:40: 800 requests, 0.0 % failed, p95 100 ms.",
            "+02:40 to +03:20: 800 requests, 0.0 % failed, p95 140 ms.",
        ];
        assert_eq!(soak_details(&soak, 0), expected);
    }

    #[test]
    fn late_errors_are_worse_and_an_incident_in_the_middle_is_not() {
        let failing = |during: Range<u64>| {
            soak_of(
                200,
                |second| if during.contains(&second) { ("unavailable", 1) } else { ("", 50) },
            )
        };

        assert!(failing(190..195).unwrap().is_worse);
        assert!(!failing(100..105).unwrap().is_worse);
    }

    #[test]
    fn a_short_test_is_no_soak() {
        assert_eq!(soak_of(60, |_| ("", 50)), None);
    }
}
