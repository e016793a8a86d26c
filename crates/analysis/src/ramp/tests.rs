//! Tests of a ramp's limit, against targets with a known capacity. Each ramp rises to 200/s in 20 s,
//! with the threshold `latency.p95 < 100ms`.

use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{Account, LoadCause};

use super::*;
use crate::incidents::tests::{
    add_lag, finish_iterations, ramp_of, run, run_of_iterations, series_of,
};

/// The outcomes of the requests of one second.
#[derive(Clone, Copy)]
struct Served {
    successes: u64,
    latency_ms: u64,
    failures: u64,
    failure: &'static str,
}

impl Served {
    const fn all(requests: u64) -> Self {
        Self { successes: requests, latency_ms: 10, failures: 0, failure: "unavailable" }
    }
}

/// `serve` gets the second and its number of planned requests.
fn ramp_against(serve: impl Fn(u64, u64) -> Served) -> JobResult {
    let served = |second| serve(second, 10 * second + 5);
    let result = run_of_iterations(0.0, |_| 0);

    let mut series = series_of(20, |second| {
        let Served { successes, latency_ms, failures, failure } = served(second);
        let [successes, failures] = [successes, failures].map(|count| count.try_into().unwrap());
        vec![(0, successes, vec![("", latency_ms)]), (0, failures, vec![(failure, 1)])]
    });
    for (point, second) in series.iter_mut().zip(0..) {
        let Served { successes, failures, .. } = served(second);
        finish_iterations(&result, point, successes + failures, 0.0);
    }
    JobResult { series, ..result }
}

fn limit_of(result: &JobResult) -> Ramp {
    ramp_of(result).unwrap()
}

#[test]
fn the_limit_is_the_sustained_rate_even_if_thresholds_pass_above_it() {
    let result = ramp_against(|second, planned| Served {
        latency_ms: 10 + 25 * second.saturating_sub(9),
        ..Served::all(planned.min(100))
    });

    let ramp = limit_of(&result);

    assert!((90.0..=100.0).contains(&ramp.holds.unwrap()), "{ramp:?}");
    assert!(ramp.requests_per_second.unwrap() <= 100.0, "{ramp:?}");
    assert_eq!((ramp.ended, ramp.step.as_deref()), (Some(RampEnd::Limit), Some("browse/list")));
    assert!(ramp.search_command.unwrap().starts_with("hyperscale capacity"));
}

#[test]
fn refused_requests_are_not_sustained_even_if_no_threshold_counts_them() {
    let result = ramp_against(|_, planned| Served {
        failures: planned.saturating_sub(100),
        failure: "refused",
        ..Served::all(planned.min(100))
    });

    let ramp = limit_of(&result);

    assert!((90.0..=100.0).contains(&ramp.holds.unwrap()), "{ramp:?}");
    assert!(ramp.text.ends_with("above that, more and more requests failed"), "{ramp:?}");
}

#[test]
fn refusals_that_begin_early_in_the_ramp_are_not_usual_errors() {
    let result = ramp_against(|_, planned| Served {
        failures: planned.saturating_sub(40),
        ..Served::all(planned.min(40))
    });

    let ramp = limit_of(&result);

    assert!((36.0..=42.0).contains(&ramp.holds.unwrap()), "{ramp:?}");
}

#[test]
fn a_burst_that_lasts_until_the_last_second_does_not_raise_the_limit() {
    // With 145/s and a burst of 145, the last five seconds need 150 more requests than the rate allows.
    let result = ramp_against(|second, planned| {
        let failures = if second == 19 { 5 } else { 0 };
        Served { failures, failure: "refused", ..Served::all(planned - failures) }
    });

    let ramp = limit_of(&result);

    assert!((135.0..=150.0).contains(&ramp.holds.unwrap()), "{ramp:?}");
    assert_eq!(ramp.ended, Some(RampEnd::Limit));
    assert!(ramp.search_command.is_some());
}

#[test]
fn a_queue_is_blamed_only_if_the_latency_keeps_climbing() {
    for (last_latency_ms, has_queue) in [(52, false), (90, true)] {
        let result = ramp_against(|second, planned| match second {
            18 => Served { latency_ms: 50, ..Served::all(150) },
            19 => Served { latency_ms: last_latency_ms, ..Served::all(150) },
            _ => Served::all(planned),
        });

        let ramp = limit_of(&result);

        assert_eq!(ramp.text.contains("a queue grew"), has_queue, "{ramp:?}");
    }
}

#[test]
fn errors_that_happen_at_any_load_do_not_lower_the_limit() {
    let result = ramp_against(|_, planned| Served {
        failures: planned / 5,
        ..Served::all(planned - planned / 5)
    });

    let ramp = limit_of(&result);

    assert_eq!(ramp.text, "The target sustained 195 iterations/s, and the ramp went no higher");
}

#[test]
fn an_outage_is_not_a_limit_and_a_fatal_one_confirms_no_load() {
    let during = |outage: Range<u64>| {
        limit_of(&ramp_against(|second, planned| {
            let failures = if outage.contains(&second) { planned } else { 0 };
            Served { failures, ..Served::all(planned - failures) }
        }))
    };

    let [brief, fatal] = [8..12, 12..20].map(during);

    assert_eq!((brief.ended, brief.fails), (Some(RampEnd::NotReached), None), "{brief:?}");
    assert_eq!((fatal.ended, fatal.holds, fatal.fails), (Some(RampEnd::Outage), None, None));
    assert!(
        fatal.text.starts_with("At +00:12, at 120 iterations/s, the target had an outage"),
        "{fatal:?}"
    );
}

/// A ramp to 40/s in 20 s, which then holds for 40 s.
fn ramp_and_hold(latency_ms: impl Fn(u64) -> u64) -> JobResult {
    let mut result = run(|_| 0);
    let load = "{ stages: [{ to: 40/s, over: 20s }, { hold: 40s }] }";
    let plan = crate::sample::plan(&format!(
        "workflows: {{ a: {{ load: {load}, steps: [get: 'http://127.0.0.1/'] }} }}"
    ));
    result.plan.workflows[0].load = plan.workflows[0].load.clone();

    let requests = |second: u64| (2 * second + 1).min(40);
    let mut series = series_of(60, |second| {
        vec![(0, requests(second).try_into().unwrap(), vec![("", latency_ms(second))])]
    });
    for (point, second) in series.iter_mut().zip(0..) {
        finish_iterations(&result, point, requests(second), 0.0);
    }
    JobResult { series, ..result }
}

#[test]
fn a_slowdown_late_in_the_hold_is_not_a_limit() {
    let ramp = limit_of(&ramp_and_hold(|second| if second < 40 { 10 } else { 900 }));

    assert_eq!((ramp.ended, ramp.holds, ramp.fails), (Some(RampEnd::Degraded), None, None));
    assert!(
        ramp.text.starts_with("At +00:40, after 20 s at 40.0 iterations/s, latency.p95 failed"),
        "{ramp:?}"
    );
}

#[test]
fn a_leak_that_goes_on_in_the_hold_is_not_a_limit() {
    let ramp = limit_of(&ramp_and_hold(|second| 10 + 7 * second));

    assert_eq!((ramp.ended, ramp.holds), (Some(RampEnd::Degraded), None), "{ramp:?}");
}

#[test]
fn a_slowdown_that_more_load_makes_no_worse_is_not_a_limit() {
    let ramp = limit_of(&ramp_against(|second, planned| Served {
        latency_ms: if second < 8 { 10 } else { 500 },
        ..Served::all(planned)
    }));

    assert_eq!((ramp.ended, ramp.holds), (Some(RampEnd::Degraded), None), "{ramp:?}");
}

#[test]
fn a_rate_without_pauses_has_no_users() {
    let ramp = limit_of(&run_of_iterations(0.02, |_| 0));

    assert_eq!((ramp.holds.is_some(), ramp.users), (true, None), "{ramp:?}");
}

#[test]
fn a_target_that_slows_down_and_then_collapses_has_reached_its_limit() {
    let mut result = ramp_against(|second, planned| {
        let failures = if second >= 12 { planned } else { 0 };
        let latency_ms = 10 + 15 * second.saturating_sub(7);
        Served { failures, latency_ms, ..Served::all(planned - failures) }
    });
    result.plan.thresholds.push(crate::sample::result().plan.thresholds[1].clone());

    let ramp = limit_of(&result);

    assert_eq!(ramp.ended, Some(RampEnd::Limit), "{ramp:?}");
    assert!((100.0..=115.0).contains(&ramp.holds.unwrap()), "{ramp:?}");
}

#[test]
fn nothing_passes_without_the_users_thresholds() {
    let mut result = ramp_against(|_, planned| Served::all(planned));
    result.plan.thresholds.clear();

    assert_eq!(ramp_of(&result), None);
}

#[test]
fn a_spike_does_not_inflate_the_number_of_users() {
    let mut result = run_of_iterations(0.5, |second| if second == 15 { 3_000 } else { 0 });
    let spiked = result.clone();
    finish_iterations(&spiked, &mut result.series[15], 100, 20.0);

    let ramp = limit_of(&result);

    assert!((ramp.users.unwrap() / ramp.holds.unwrap() - 0.5).abs() < 0.01, "{ramp:?}");
}

/// A run of 15 VUs for 5 s, and then of 30. `second_of` gives the requests of each second, their
/// latency in milliseconds, and the duration of their iterations.
fn staircase_of_vus(second_of: impl Fn(u64) -> (u64, u64, f64)) -> JobResult {
    let mut result = run_of_iterations(0.0, |_| 0);
    let looping = crate::sample::plan(
        "
workflows:
  browse:
    load:
      start_vus: 15
      stages:
        - hold: 5s
        - { to: 30, over: 0s }
        - hold: 15s
    steps:
      - get: http://127.0.0.1/
",
    );
    result.plan.workflows[0].load = looping.workflows[0].load.clone();

    let mut series = series_of(20, |second| {
        let (requests, latency_ms, _) = second_of(second);
        vec![(0, requests.try_into().unwrap(), vec![("", latency_ms)])]
    });
    for (point, second) in series.iter_mut().zip(0..) {
        let (requests, _, seconds) = second_of(second);
        finish_iterations(&result, point, requests, seconds);
    }
    JobResult { series, ..result }
}

#[test]
fn an_extra_wave_of_looping_vus_does_not_raise_the_request_rate() {
    // With iterations of 0.95 s, the first five seconds contain six waves.
    let result = staircase_of_vus(|second| match second {
        0 => (30, 50, 0.95),
        1..5 => (15, 50, 0.95),
        _ => (25, 300, 1.2),
    });

    let ramp = limit_of(&result);

    assert_eq!((ramp.holds, ramp.requests_per_second), (Some(15.0), Some(15.8)), "{ramp:?}");
}

#[test]
fn a_spike_that_passes_does_not_lower_the_request_rate() {
    let result = staircase_of_vus(|second| match second {
        0..5 => (150, 10, 0.1),
        11..17 => (167, 90, 0.18),
        _ => (300, 10, 0.1),
    });

    let ramp = limit_of(&result);

    assert_eq!((ramp.holds, ramp.requests_per_second), (Some(30.0), Some(300.0)), "{ramp:?}");
}

#[test]
fn a_growing_queue_ends_the_ramp_in_its_step() {
    let ramp = limit_of(&run(|second| if second < 12 { 0 } else { 490 * (second - 11) }));

    assert_eq!((ramp.holds, ramp.fails), (Some(115.0), Some(125.0)));
    assert_eq!(
        ramp.text,
        "The target sustained 115 iterations/s; above that, latency.p95 failed, first in `browse/pay`"
    );
}

#[test]
fn a_slowdown_that_passes_and_a_small_lag_do_not_end_a_ramp() {
    let slowed = run(|second| if (4..7).contains(&second) { 490 } else { 0 });
    let mut late = run(|_| 0);
    add_lag(&mut late.series, 50);

    for result in [slowed, late] {
        assert_eq!(
            limit_of(&result).text,
            "The target sustained 195 iterations/s, and the ramp went no higher"
        );
    }
}

#[test]
fn a_busy_generator_is_not_taken_for_the_target() {
    let mut result = run(|second| if second < 12 { 0 } else { 490 });
    add_lag(&mut result.series[12..], 400);

    let Ramp { fails, text, .. } = limit_of(&result);

    assert!(
        fails.is_none() && text.ends_with("above that, the load generator was the limit"),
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
        limit_of(&result).text
    };

    assert!(text(LoadCause::NoFreeVu).contains("above that, all VUs were busy"));
    assert!(!text(LoadCause::RowsUsedUp).contains("busy"));
}

#[test]
fn a_ramp_of_long_iterations_held_only_at_the_rate_that_their_last_step_got() {
    let result = run_of_iterations(6.0, |second| if second < 12 { 0 } else { 490 * (second - 11) });

    assert_eq!(limit_of(&result).holds, Some(55.0));
}

#[test]
fn a_ramp_of_interrupted_iterations_has_not_failed_from_the_start() {
    let ramps = [0, 490].map(|extra_ms| {
        let mut result = run(|second| if second < 12 { 0 } else { extra_ms * (second - 11) });
        result.series.iter_mut().for_each(|point| point.stats.series.clear());
        let account = Account { planned: 2_000, done: 100, cut: 1_900, ..Account::default() };
        result.summary.account = vec![hyperscale_results::AccountView::new(
            &result.plan,
            &result.plan.workflows[0],
            &account,
        )];
        result.summary.duration_ms = 20_000;
        limit_of(&result)
    });

    assert!(ramps.iter().all(|ramp| ramp.holds.is_none()));
    assert_eq!(
        ramps.map(|ramp| ramp.text),
        [
            "Iterations took too long for the ramp to confirm any load",
            "The ramp confirmed no load; at 125 iterations/s, \
             latency.p95 failed, first in `browse/pay`",
        ]
    );
}

#[test]
fn a_ramp_that_waited_is_judged_in_the_time_of_its_test() {
    let mut result = run(|second| if second < 12 { 0 } else { 490 * (second - 11) });
    result.plan.thresholds[0].during = Some((Duration::from_secs(14), Duration::from_secs(20)));
    result.series.iter_mut().for_each(|point| point.at_ms += 30_000);
    result.workflow_starts_ms = vec![Some(30_000)];
    let cause = hyperscale_plan::IdleCause::Waiting;
    result.idle = vec![hyperscale_results::IdleView { from_ms: 0, to_ms: 30_000, cause }];

    assert_eq!(limit_of(&result).fails, Some(145.0));
}
