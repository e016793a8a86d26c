//! Tests of findings and ramp results, on runs with known latencies.

mod incidents;

use std::time::Duration;

use hyperscale_metrics::{
    Account, LoadCause, MetricKind, Phases, Recorder, Sample, SeriesKey, StepIndex, TargetMetrics,
    Unit,
};
use hyperscale_model::Outcome;
use hyperscale_plan::{Aggregate, BuiltIn, Comparison, Distribution, Load, Stage, Threshold};
use hyperscale_results::{Ramp, SeriesPoint};

use super::*;
use crate::sample;

fn findings(result: &JobResult) -> Vec<String> {
    sentences(result, &result.series)
}

fn sentences(result: &JobResult, by_due: &[SeriesPoint]) -> Vec<String> {
    let claims = super::find_claims(result, by_due, &Scraped::default());
    claims.iter().map(|claim| hyperscale_wording::finding(claim, 0)).collect()
}

/// A 20-second ramp to 200/s. The first step takes 10 ms; the second takes `extra(second)`
/// milliseconds more, all of it in the server's `pool`.
fn run(extra: impl Fn(u64) -> u64) -> JobResult {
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
fn add_lag(points: &mut [SeriesPoint], lag_ms: u64) {
    for point in points {
        point.busiest_core = 1_000;
        point.stats.lag.record_many(Duration::from_millis(lag_ms).into(), 50);
    }
}

/// A run of 30 s with a constant load.
fn steady(of: impl Fn(u64) -> Second) -> JobResult {
    JobResult { series: series_of(30, of), ..sample::result() }
}

#[test]
fn a_cold_start_hides_no_later_rise() {
    let ms = |second| match second {
        0..4 => 400,
        4..20 => 50,
        _ => 500,
    };
    let mut result = steady(|second| vec![(0, 25, vec![("db", ms(second))])]);

    let found = findings(&result);

    assert_eq!(
        found[0],
        "Latency rose at +00:20 in `browse/list`: p95 of successful requests went from 50.0 ms to 500 ms; \
         in `Server-Timing`, `db` went from 50.0 ms to 500 ms per response."
    );
    assert!(found.last().unwrap().ends_with("`warmup: 4s` to exclude that time."), "{found:?}");
    result.plan.run.warmup = Duration::from_secs(4);
    let series = result.series.clone();
    crate::add_analysis(&mut result, &series, &[], &Default::default());
    assert_eq!(result.summary.findings, found[..found.len() - 1]);
    assert_eq!(result.summary.after_warmup.unwrap().totals.requests, 26 * 25);
}

#[test]
fn slow_requests_just_before_a_rise_do_not_count_as_normal() {
    let found = findings(&steady(|second| {
        let slow = match second {
            0..19 => 0,
            19 => 8,
            _ => 25,
        };
        vec![(0, 25 - slow, vec![("db", 50)]), (0, slow, vec![("db", 500)])]
    }));

    assert!(found[0].ends_with("`db` went from 50.0 ms to 500 ms per response."), "{found:?}");
}

#[test]
fn a_lasting_rise_comes_before_a_larger_blip() {
    let found = findings(&steady(|second| {
        let (gc, pool) =
            (400 * u64::from((8..11).contains(&second)), 300 * u64::from(second >= 24));
        vec![(0, 25, vec![("db", 50), ("gc", gc), ("pool", pool)])]
    }));

    assert!(
        found[0].starts_with("Latency rose at +00:24") && found[0].contains("`pool`"),
        "{found:?}"
    );
    let blip = found.last().unwrap();
    assert!(
        blip.starts_with("Latency spiked at +00:08")
            && blip.contains("until +00:11")
            && blip.contains("`gc`"),
        "{blip}"
    );
}

#[test]
fn a_rare_step_is_judged_by_itself_and_the_largest_rise_comes_first() {
    let found = findings(&steady(|second| {
        let (list, pay) =
            (if second < 8 { 100 } else { 220 }, if second < 15 { 50 } else { 2_000 });
        vec![(0, 25, vec![("search", list)]), (1, 1, vec![("db", pay)])]
    }));

    let rises =
        found.iter().filter_map(|it| it.strip_prefix("Latency rose at ")?.split(": ").next());
    assert_eq!(Vec::from_iter(rises), ["+00:15 in `browse/pay`", "+00:08 in `browse/list`"]);
}

#[test]
fn a_second_rise_of_a_step_has_its_own_cause() {
    let found = findings(&steady(|second| {
        let (db, pool) = (if second < 8 { 50 } else { 200 }, 800 * u64::from(second >= 20));
        vec![(0, 25, vec![("db", db), ("pool", pool)])]
    }));

    let rises = Vec::from_iter(found.iter().filter(|it| it.starts_with("Latency rose")));
    assert!(
        rises[0].contains("+00:20") && rises[0].contains("`pool`") && !rises[0].contains("`db`")
    );
    assert!(
        rises[1].contains("+00:08") && rises[1].contains("`db`") && !rises[1].contains("`pool`")
    );
}

#[test]
fn enclosing_parts_hide_no_inner_one() {
    let found = findings(&steady(|second| {
        let (db, cache) = if second < 15 { (40, 10) } else { (240, 150) };
        let app = db + cache + 5;
        vec![(0, 25, vec![("db", db), ("cache", cache), ("", 8), ("app", app), ("total", app + 2)])]
    }));

    let parts =
        "`db` went from 40.0 ms to 240 ms, and `cache` went from 10.0 ms to 150 ms per response.";
    assert!(found[0].ends_with(parts), "{found:?}");
}

#[test]
fn a_gauge_that_grows_at_the_same_pace_is_not_named() {
    let mut result = steady(|second| vec![(0, 25, vec![("", if second < 15 { 50 } else { 300 })])]);
    let series = |value: fn(u32) -> u32| (0..30).map(|at| Some(f64::from(value(at)))).collect();
    let series = [
        ("pool_waiting", series(|at| 5 * u32::from(at >= 15))),
        ("sessions_stored", series(|at| 20 * at)),
        ("audit_rows", series(|at| 60 * at)),
        ("heap_bytes", series(|at| 1_000_000 * (at + 20 * at.saturating_sub(15)))),
    ];
    let series = series.map(|(name, values)| (name.to_owned(), values)).into();
    result.target_metrics = Some(TargetMetrics { step_ms: 1_000, series, servers: Vec::new() });

    let found = findings(&result);

    let named = "`pool_waiting` went from 0 to 5, and `heap_bytes` went from 6.68 MiB to 154 MiB.";
    assert!(found[0].ends_with(named), "{found:?}");
}

#[test]
fn a_step_that_begins_to_fail_is_reported_with_its_status() {
    let found = findings(&steady(|second| {
        let refused = if second < 10 { 0 } else { 5 };
        vec![(1, 25 - refused, vec![("", 50)]), (1, refused, vec![("refused", 1)])]
    }));

    let sentence = "Errors rose at +00:10 in `browse/pay`: the error rate went from 0.0 % to 20.0 %, all with status 429.";
    assert_eq!(found, [sentence]);
}

#[test]
fn a_rise_is_reported_with_its_step_and_correlated_changes() {
    let mut result = run(|second| if second < 12 { 0 } else { 490 });
    let series = |value: fn(u32) -> u32| (0..20).map(|at| Some(f64::from(value(at)))).collect();
    let series = [
        ("waiting", series(|at| if at < 12 { 0 } else { 30 })),
        ("free", series(|at| if at < 12 { 8 } else { 1 })),
        ("memory", series(|at| 100 + at)),
        ("noise", series(|at| at % 2 * 50)),
    ];
    let series = series.map(|(name, values)| (name.to_owned(), values)).into();
    result.target_metrics = Some(TargetMetrics { step_ms: 1_000, series, servers: Vec::new() });

    assert_eq!(
        findings(&result),
        [
            "Latency rose at +00:12 in `browse/pay`, at loads from 125 iterations/s to 195 iterations/s: \
             p95 of successful requests went from 10.0 ms to 500 ms; \
             in `Server-Timing`, `pool` went from 0 µs to 490 ms per response.",
            "Requests of `browse/pay` took 490 ms longer on average; of that, 100 % was the wait for the response.",
            "At about +00:12, in the target's metrics, `waiting` went from 0 to 30, and `free` went from 8 to 1.",
        ]
    );
    let Ramp { holds, fails, text, .. } =
        crate::ramp::find_ramp_limit(&result, &result.series).unwrap();
    assert_eq!((holds, fails), (Some(115.0), Some(125.0)));
    assert_eq!(
        text,
        "Thresholds passed up to 115 iterations/s; above that, latency.p95 failed, first in `browse/pay`"
    );
    let series = result.series.clone();
    crate::add_analysis(&mut result, &series, &[], &Default::default());
    assert!(!result.summary.findings[0].contains("/s"), "a result has one limit");
}

#[test]
fn a_single_slow_second_is_no_rise_and_ends_no_ramp() {
    let result = run(|second| if second == 7 { 490 } else { 0 });

    assert!(findings(&result).iter().all(|it| !it.contains("rose")));
    assert_eq!(findings(&run(|_| 0)), [""; 0]);
    let text = crate::ramp::find_ramp_limit(&result, &result.series).unwrap().text;
    assert_eq!(
        text,
        "Thresholds passed up to 195 iterations/s, the end of the ramp, except briefly at 75.0 iterations/s"
    );
}

#[test]
fn a_run_that_is_slow_from_the_start_names_the_large_part() {
    let result = run(|_| 490);

    let sentence = "A request of `browse/pay` took 500 ms on average; `Server-Timing` reports 490 ms for `pool`.";
    assert_eq!(findings(&result), [sentence]);
    assert_eq!(crate::ramp::find_ramp_limit(&result, &result.series).unwrap().holds, None);
}

#[test]
fn a_busy_generator_is_not_taken_for_the_target() {
    let mut result = run(|second| if second < 12 { 0 } else { 490 });
    add_lag(&mut result.series[12..], 400);

    let Ramp { fails, text, .. } = crate::ramp::find_ramp_limit(&result, &result.series).unwrap();

    assert!(
        fails.is_none() && text.contains("above that, the load generator was the limit"),
        "{text}"
    );
    assert!(
        findings(&result)[1]
            .starts_with("The latencies of `browse/pay` include delays of the load generator")
    );
}

#[test]
fn a_stall_that_passes_does_not_end_a_ramp() {
    let result = run(|second| if (4..7).contains(&second) { 490 } else { 0 });

    let Ramp { fails, text, .. } = crate::ramp::find_ramp_limit(&result, &result.series).unwrap();

    assert!(
        fails.is_none()
            && text.contains("except in some periods from 45.0 iterations/s to 65.0 iterations/s"),
        "{text}"
    );
}

#[test]
fn a_ramp_blames_busy_vus_only_if_the_account_does() {
    let text = |cause| {
        let mut result = run(|_| 0);
        result.series[12..].iter_mut().for_each(|point| point.stats.dropped = 50);
        let account = Account { planned: 2_000, missing: vec![(cause, 400)], ..Account::default() };
        result.summary.account = vec![hyperscale_results::AccountView::new(
            &result.plan,
            &result.plan.workflows[0],
            &account,
        )];
        crate::ramp::find_ramp_limit(&result, &result.series).unwrap().text
    };

    assert!(text(LoadCause::NoFreeVu).contains("above that, all VUs were busy"));
    assert!(!text(LoadCause::RowsUsedUp).contains("busy"));
}

#[test]
fn a_ramp_of_long_iterations_held_only_at_the_rate_that_their_last_step_got() {
    let result = run_of_iterations(6.0, |second| if second < 12 { 0 } else { 490 });

    assert_eq!(crate::ramp::find_ramp_limit(&result, &result.series).unwrap().holds, Some(55.0));
}

#[test]
fn a_ramp_of_interrupted_iterations_has_not_failed_from_the_start() {
    let ramps = [0, 490].map(|extra_ms| {
        let mut result = run(|second| if second < 12 { 0 } else { extra_ms });
        result.series.iter_mut().for_each(|point| point.stats.series.clear());
        let account = Account { planned: 2_000, done: 100, cut: 1_900, ..Account::default() };
        result.summary.account = vec![hyperscale_results::AccountView::new(
            &result.plan,
            &result.plan.workflows[0],
            &account,
        )];
        result.summary.duration_ms = 20_000;
        crate::ramp::find_ramp_limit(&result, &result.series).unwrap()
    });

    assert!(ramps.iter().all(|ramp| ramp.holds.is_none()));
    assert_eq!(
        ramps.map(|ramp| ramp.text),
        [
            "Iterations took too long for the ramp to confirm any load",
            "Iterations took too long for the ramp to confirm any load; at 125 iterations/s \
             latency.p95 failed, first in `browse/pay`",
        ]
    );
}

#[test]
fn a_slow_step_that_begins_later_is_no_rise() {
    let mut result = run(|_| 490);
    result.series[..10].iter_mut().for_each(|point| point.stats.steps.truncate(1));

    let found = findings(&result);

    assert!(found.iter().all(|sentence| !sentence.contains("rose")), "{found:?}");
}

#[test]
fn two_spikes_of_a_rare_step_are_no_lasting_rise() {
    let found = findings(&steady(|second| {
        let ms = if matches!(second, 11 | 12 | 17 | 18 | 22 | 23) { 300 } else { 70 };
        vec![(0, 20, vec![("", ms)])]
    }));

    assert!(matches!(&found[..], [only] if only.starts_with("Latency spiked")), "{found:?}");
}

#[test]
fn a_steady_rise_is_a_rise() {
    assert!(findings(&run(|second| 30 + second * 15))[0].starts_with("Latency rose"));
}

#[test]
fn a_ramp_that_waited_is_judged_in_the_time_of_its_test() {
    let mut result = run(|second| if second < 12 { 0 } else { 490 });
    result.plan.thresholds[0].during = Some((Duration::from_secs(14), Duration::from_secs(20)));
    result.series.iter_mut().for_each(|point| point.at_ms += 30_000);
    result.workflow_starts_ms = vec![Some(30_000)];
    let cause = hyperscale_plan::IdleCause::Waiting;
    result.idle = vec![hyperscale_results::IdleView { from_ms: 0, to_ms: 30_000, cause }];

    assert_eq!(crate::ramp::find_ramp_limit(&result, &result.series).unwrap().fails, Some(145.0));
}

#[test]
fn no_average_is_reported_if_many_requests_hung() {
    let mut result = run(|second| 100 * u64::from(second >= 12));
    for point in &mut result.series[12..] {
        let (mut hung, step) = (hyperscale_metrics::Histogram::new(), &mut point.stats.steps[1].1);
        (0..50).for_each(|_| hung.record(Duration::from_secs(3)));
        step.latency.merge(&hung.to_sparse());
        step.overdue.push((hyperscale_metrics::RequestProgress::Silent, hung.to_sparse()));
    }

    let text = findings(&result).join(" ");

    assert!(text.starts_with("Latency rose at +00:12") && !text.contains("on average"), "{text}");
}
