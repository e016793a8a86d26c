//! Tests of the one explanation that an incident gets.

use hyperscale_metrics::TargetMetrics;
use hyperscale_results::{MetricChange, ThresholdView};

use super::{add_lag, findings, run, steady};
use crate::incidents::target_metrics::most_telling;

#[test]
fn slow_requests_just_before_an_incident_do_not_count_as_normal() {
    let found = findings(&steady(|second| {
        let slow = match second {
            0..19 => 0,
            19 => 1,
            _ => 25,
        };
        vec![(0, 25 - slow, vec![("db", 50)]), (0, slow, vec![("db", 500)])]
    }));

    assert!(found[0].contains("In `Server-Timing`, `db` went from 50.0 ms to "), "{found:?}");
}

#[test]
fn each_incident_has_its_own_clue() {
    let found = findings(&steady(|second| {
        let gc = 400 * u64::from((8..10).contains(&second));
        let pool = 300 * u64::from(second >= 18);
        vec![(0, 25, vec![("db", 50), ("gc", gc), ("pool", pool)])]
    }));

    assert!(found[0].ends_with("`pool` went from 0 µs to 300 ms per response."), "{found:?}");
    assert!(found[1].ends_with("`gc` went from 0 µs to 400 ms per response."), "{found:?}");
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

    let named = "`pool_waiting` went from 0 to 5, and `heap_bytes` went from 5.72 MiB to 154 MiB.";
    assert!(found[0].ends_with(named), "{found:?}");
}

#[test]
fn a_run_that_is_too_slow_from_the_start_names_the_large_part() {
    let mut result = run(|_| 490);
    let failed = ThresholdView::of_load("latency.p95 < 100ms".to_owned());
    result.summary.thresholds = vec![failed.clone()];

    let expected = "A request of `browse/pay` took 500 ms on average; `Server-Timing` reports 490 ms for `pool`.";
    assert_eq!(findings(&result), [expected]);

    result.summary.thresholds = vec![ThresholdView { passed: true, ..failed }];
    assert_eq!(findings(&result), [""; 0]);
}

#[test]
fn only_a_large_lag_is_the_clue_to_a_slowdown() {
    for (extra_ms, lag_ms, is_named) in [(490, 400, true), (9_000, 44, false)] {
        let mut result = run(|second| if second < 12 { 0 } else { extra_ms });
        add_lag(&mut result.series[12..], lag_ms);

        let found = findings(&result);

        assert_eq!(
            found[0].contains("include delays of the load generator"),
            is_named,
            "{found:?}"
        );
    }
}

#[test]
fn a_longer_queue_is_named_first_and_a_symptom_not_at_all() {
    let changes = vec![
        MetricChange { name: "nginx_connections_writing".to_owned(), from: 1.0, to: 90.0 },
        MetricChange { name: "app_requests_in_flight".to_owned(), from: 1.0, to: 90.0 },
        MetricChange { name: "cache_misses".to_owned(), from: 1.0, to: 90.0 },
        MetricChange { name: "mail_queue".to_owned(), from: 1.0, to: 0.0 },
        MetricChange { name: "order_queue".to_owned(), from: 1.0, to: 4.0 },
    ];

    let named: Vec<String> = most_telling(changes).into_iter().map(|change| change.name).collect();

    assert_eq!(named, ["order_queue", "cache_misses"]);
}
