//! Tests of a ramp's limit, against targets with a known capacity. Each ramp rises to 200/s in 20 s,
//! with the threshold `latency.p95 < 100ms`.

use super::*;
use crate::findings::tests::{finish_iterations, run_of_iterations, series_of};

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
    crate::ramp::find_ramp_limit(result, &result.series).unwrap()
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

    assert_eq!(ramp.text, "Thresholds passed up to 195 iterations/s, the end of the ramp");
}

#[test]
fn an_outage_is_not_a_limit() {
    for (outage, end) in [(8..12, RampEnd::NotReached), (12..20, RampEnd::Outage)] {
        let result = ramp_against(|second, planned| {
            let failures = if outage.contains(&second) { planned } else { 0 };
            Served { failures, ..Served::all(planned - failures) }
        });

        let ramp = limit_of(&result);

        assert_eq!((ramp.ended, ramp.fails), (Some(end), None), "{ramp:?}");
        assert!(ramp.text.contains("an outage"), "{ramp:?}");
    }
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

    assert_eq!(crate::ramp::find_ramp_limit(&result, &result.series), None);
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
