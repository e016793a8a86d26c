//! Runs with known latencies, for the tests of incidents, causes, and answers.

mod advice;
mod clues;
mod stories;

use std::time::Duration;

use hyperscale_metrics::{MetricKind, Phases, Recorder, Sample, SeriesKey, StepIndex, Unit};
use hyperscale_plan::{Aggregate, BuiltIn, Comparison, Distribution, Load, Stage, Threshold};
use hyperscale_results::Ramp;

use super::*;
use crate::sample;

/// The findings of a run whose responses all arrive in the second in which they were due.
fn findings(result: &JobResult) -> Vec<String> {
    sentences(result, &result.series)
}

fn sentences(result: &JobResult, by_due: &[SeriesPoint]) -> Vec<String> {
    let claims = Findings::of(result, by_due, &Scraped::default()).claims(result, by_due);
    claims.iter().map(|claim| finding(claim, 0)).collect()
}

pub(crate) fn ramp_of(result: &JobResult) -> Option<Ramp> {
    let incidents = Findings::of(result, &result.series, &Scraped::default()).incidents;
    crate::ramp::find_ramp_limit(result, &result.series, &incidents)
}

/// A 20-second ramp to 200/s. The first step takes 10 ms; the second takes `extra(second)`
/// milliseconds more, all of it in the server's `pool`.
pub(crate) fn run(extra: impl Fn(u64) -> u64) -> JobResult {
    run_of_iterations(0.0, extra)
}

pub(crate) fn run_of_iterations(iteration_seconds: f64, extra: impl Fn(u64) -> u64) -> JobResult {
    let mut result = sample::result();
    let (stages, distribution) =
        (vec![Stage { to: 200.0, over: Duration::from_secs(20) }], Distribution::Even);
    result.plan.workflows[0].load =
        Load::RampingArrivalRate { start_rate: 0.0, stages, max_vus: 9, distribution };
    let (p95, less) = (Aggregate::Percentile(95.0), Comparison::Less);
    result.plan.thresholds =
        vec![Threshold::of(BuiltIn::Latency, p95, less, 0.1, "latency.p95 < 100ms")];
    result.summary.gaps.clear();
    let mut series = series_of(20, |second| {
        vec![(0, 50, vec![("pool", 0), ("", 10)]), (1, 50, vec![("pool", extra(second)), ("", 10)])]
    });
    for (point, second) in series.iter_mut().zip(0..) {
        finish_iterations(&result, point, 10 * second + 5, iteration_seconds);
    }
    JobResult { series, ..result }
}

pub(crate) fn finish_iterations(
    result: &JobResult,
    point: &mut SeriesPoint,
    count: u64,
    seconds: f64,
) {
    let mut recorder = Recorder::new(0, 0);
    let tags = [("workflow", result.plan.workflows[0].name.as_str())].into_iter().collect();
    let key = SeriesKey { metric: "iteration_duration".to_owned(), tags, unit: Unit::SECONDS };
    let series = recorder.series(key, MetricKind::Distribution);
    for _ in 0..count {
        recorder.record(series, Duration::ZERO, seconds);
    }
    point.stats.merge(&recorder.take());
    point.stats.iterations += count;
}

/// A step, its requests in a second, and their milliseconds by part of `Server-Timing`. The header
/// lacks the part without a name, and `total` and `app` enclose the others.
type Second = Vec<(u16, usize, Vec<(&'static str, u64)>)>;

pub(crate) fn series_of(seconds: u64, of: impl Fn(u64) -> Second) -> Vec<SeriesPoint> {
    let point = |second: u64| {
        let mut recorder = Recorder::new(2, 0);
        for (step, requests, parts) in of(second) {
            let inner = parts.iter().filter(|it| !["total", "app"].contains(&it.0));
            let latency = Duration::from_millis(inner.map(|it| it.1).sum());
            let (outcome, status) = match parts[0] {
                ("refused", _) => (Outcome::Http4xx, Some(429)),
                ("unavailable", _) => (Outcome::Http5xx, Some(503)),
                ("timeout", _) => (Outcome::Timeout, None),
                _ => (Outcome::Ok, Some(200)),
            };
            let sample = Sample {
                outcome,
                status,
                latency,
                service_time: latency,
                first_byte: None,
                connect: None,
                tls: None,
                bytes_in: 0,
                bytes_out: 0,
            };
            for _ in 0..requests {
                recorder.request(StepIndex(step), &sample);
                recorder.update_phases(StepIndex(step), None, |spent| {
                    spent.record(&Phases { wait: latency, ..Phases::default() }, true);
                    for (name, ms) in parts.iter().filter(|it| !it.0.is_empty()) {
                        spent.record_server(name, Duration::from_millis(*ms));
                    }
                });
            }
        }
        let (at_ms, figures, strain) = (second * 1_000, recorder.take(), Default::default());
        SeriesPoint { at_ms, length_ms: 1_000, vus: 5, busiest_core: 410, stats: figures, strain }
    };
    (0..seconds).map(point).collect()
}

/// Makes the generator busy in these points, so that iterations start late.
pub(crate) fn add_lag(points: &mut [SeriesPoint], lag_ms: u64) {
    for point in points {
        point.busiest_core = 1_000;
        point.stats.lag.record_many(Duration::from_millis(lag_ms).into(), 50);
    }
}

/// A run of 30 s with a constant load.
fn steady(of: impl Fn(u64) -> Second) -> JobResult {
    JobResult { series: series_of(30, of), ..sample::result() }
}

/// A run of one step at 20/s. `response` gives the kind and the milliseconds for each second.
pub(crate) fn responding(seconds: u64, response: impl Fn(u64) -> (&'static str, u64)) -> JobResult {
    let series = series_of(seconds, |second| vec![(0, 20, vec![response(second)])]);
    let mut result = JobResult { series, ..sample::result() };
    result.summary.duration_ms = seconds * 1_000;
    result.summary.stages.clear();
    result
}
