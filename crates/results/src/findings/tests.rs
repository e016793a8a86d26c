//! Tests of findings and ramp results, on runs with known latencies.

use std::time::Duration;

use hyperscale_metrics::{
    Account, LoadCause, MetricKind, Phases, Recorder, Sample, SeriesKey, StepIndex, Unit,
};
use hyperscale_model::Outcome;
use hyperscale_plan::{Aggregate, BuiltIn, Comparison, Distribution, Load, Stage, Threshold};

use super::*;
use crate::held::Ramp;
use crate::result::SeriesPoint;
use crate::sample;

fn findings(result: &JobResult) -> Vec<String> {
    crate::findings::findings(result, &result.series)
}

/// A 20-second ramp to 200/s. The first step takes 10 ms; the second takes `extra(second)`
/// milliseconds more, all of it in the server's `pool`.
fn run(extra: impl Fn(u64) -> u64) -> JobResult {
    let mut result = sample::result();
    let (stages, distribution) =
        (vec![Stage { to: 200.0, over: Duration::from_secs(20) }], Distribution::Even);
    result.plan.workflows[0].load =
        Load::RampingArrivalRate { start_rate: 0.0, stages, max_vus: 9, distribution };
    let (p95, less) = (Aggregate::Percentile(95.0), Comparison::Less);
    result.plan.thresholds =
        vec![Threshold::of(BuiltIn::Latency, p95, less, 0.1, "latency.p95 < 100ms")];
    result.summary.gaps.clear();
    let point = |second: u64| {
        let mut recorder = Recorder::new(2, 0);
        for (step, pool) in [(0, 0), (1, extra(second))].repeat(50) {
            let (step, pool) = (StepIndex(step), Duration::from_millis(pool));
            let latency = pool + Duration::from_millis(10);
            let (outcome, status, first_byte, connect, tls) = (Outcome::Ok, None, None, None, None);
            recorder.request(
                step,
                &Sample {
                    outcome,
                    status,
                    latency,
                    service_time: latency,
                    first_byte,
                    connect,
                    tls,
                    bytes_in: 0,
                    bytes_out: 0,
                },
            );
            recorder.spend(step, None, |spent| {
                spent.record(&Phases { wait: latency, ..Phases::default() }, true);
                spent.record_server("pool", pool);
            });
        }
        SeriesPoint {
            at_ms: second * 1_000,
            length_ms: 1_000,
            figures: recorder.take(),
            ..result.series[0].clone()
        }
    };
    let series = (0..20).map(point).collect();
    JobResult { series, ..result }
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
    result.target_metrics = Some(TargetMetrics { step_ms: 1_000, series });

    assert_eq!(
        findings(&result),
        [
            "Latency rose at +00:12, at a load of 125/s: p95 was 10.0 ms before, and 500 ms from then on.",
            "The step `browse/pay` has 100 % of the added time.",
            "Its requests took 490 ms longer on average; of that, 100 % was the wait for the response.",
            "In `Server-Timing`, `pool` went from 0 µs to 490 ms per response.",
            "In the target's metrics, `waiting` went from 0 to 30; `free` went from 8 to 1.",
        ]
    );
    let Ramp { holds, fails, text, .. } = Ramp::of(&result, &result.series).unwrap();
    assert_eq!((holds, fails), (Some(114.9), Some(125.0)));
    assert_eq!(
        text,
        "Thresholds held up to 115/s; at 125/s latency.p95 failed (rates count iterations)"
    );
}

#[test]
fn a_single_slow_second_is_no_rise_and_ends_no_ramp() {
    let result = run(|second| if second == 7 { 490 } else { 0 });

    assert!(findings(&result).iter().all(|it| !it.contains("rose")));
    assert_eq!(findings(&run(|_| 0)), [""; 0]);
    let text = Ramp::of(&result, &result.series).unwrap().text;
    assert_eq!(
        text,
        "Thresholds held up to 195/s, the end of the ramp, except briefly at 75.0/s (rates count iterations)"
    );
}

#[test]
fn a_run_that_is_slow_from_the_start_names_the_large_part() {
    let result = run(|_| 490);

    let sentence = "A request of `browse/pay` took 500 ms on average; `Server-Timing` states 490 ms for `pool`.";
    assert_eq!(findings(&result), [sentence]);
    assert_eq!(Ramp::of(&result, &result.series).unwrap().holds, None);
}

#[test]
fn a_busy_generator_is_not_taken_for_the_target() {
    let mut result = run(|second| if second < 12 { 0 } else { 490 });
    result.series[12..].iter_mut().for_each(|point| point.busiest_core = 1_000);

    let Ramp { fails, text, .. } = Ramp::of(&result, &result.series).unwrap();

    assert!(fails.is_none() && text.contains("at 125/s the generator was the limit"), "{text}");
    assert!(findings(&result)[1].starts_with("The generator was at its limit"));
}

#[test]
fn a_stall_that_passes_does_not_end_a_ramp() {
    let result = run(|second| if (4..7).contains(&second) { 490 } else { 0 });

    let Ramp { fails, text, .. } = Ramp::of(&result, &result.series).unwrap();

    assert!(
        fails.is_none() && text.contains("except in some periods from 45.0/s to 65.0/s"),
        "{text}"
    );
}

#[test]
fn a_ramp_blames_busy_vus_only_if_the_account_does() {
    let text = |cause| {
        let mut result = run(|_| 0);
        result.series[12..].iter_mut().for_each(|point| point.figures.dropped = 50);
        let account = Account { planned: 2_000, missing: vec![(cause, 400)], ..Account::default() };
        result.summary.account =
            vec![crate::AccountView::new(&result.plan, &result.plan.workflows[0], &account)];
        Ramp::of(&result, &result.series).unwrap().text
    };

    assert!(text(LoadCause::NoFreeVu).contains("at 125/s all VUs were busy"));
    assert!(!text(LoadCause::RowsUsedUp).contains("busy"));
}

#[test]
fn a_ramp_of_long_iterations_held_only_at_the_rate_that_their_last_step_got() {
    let mut result = run(|second| if second < 12 { 0 } else { 490 });
    let mut recorder = Recorder::new(0, 0);
    let tags = [("workflow", result.plan.workflows[0].name.as_str())].into_iter().collect();
    let key = SeriesKey { metric: "iteration_duration".to_owned(), tags, unit: Unit::SECONDS };
    let series = recorder.series(key, MetricKind::Distribution);
    recorder.record(series, Duration::ZERO, 6.0);
    result.series[9].figures.merge(&recorder.take());

    assert_eq!(Ramp::of(&result, &result.series).unwrap().holds, Some(55.0));
}

#[test]
fn a_slow_step_that_begins_later_is_a_change_of_the_mix() {
    let mut result = run(|_| 490);
    result.series[..10].iter_mut().for_each(|point| point.figures.steps.truncate(1));

    assert!(findings(&result).last().unwrap().starts_with("The mix of requests changed"));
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
    result.idle = vec![crate::idle::IdleView { from_ms: 0, to_ms: 30_000, cause }];

    assert_eq!(Ramp::of(&result, &result.series).unwrap().fails, Some(145.0));
}

#[test]
fn no_average_is_reported_if_many_requests_hung() {
    let mut result = run(|second| u64::from(second >= 12));
    for point in &mut result.series[12..] {
        let (mut hung, step) =
            (hyperscale_metrics::Histogram::new(), &mut point.figures.steps[1].1);
        (0..50).for_each(|_| hung.record(Duration::from_secs(3)));
        step.latency.merge(&hung.to_sparse());
        step.overdue.push((hyperscale_metrics::Progress::Silent, hung.to_sparse()));
    }

    let text = findings(&result).join(" ");

    assert!(text.starts_with("Latency rose at +00:12") && !text.contains("on average"), "{text}");
}
