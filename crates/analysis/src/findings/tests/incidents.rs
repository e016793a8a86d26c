//! Tests of outages, fast failures, worker limits, and a busy generator.

use std::time::Duration;

use hyperscale_metrics::{Account, Stats};
use hyperscale_results::{AccountView, JobResult, MetricChange, StallView};

use super::{add_lag, findings, run, series_of, steady};
use crate::findings::target_metrics::most_telling;

/// A run of one step at 20/s. `response` gives the kind and the milliseconds for each second.
fn responding(response: impl Fn(u64) -> (&'static str, u64)) -> JobResult {
    steady(|second| vec![(0, 20, vec![response(second)])])
}

#[test]
fn a_restart_is_an_outage_and_no_change_of_latency() {
    let result = responding(|second| match second {
        7..12 => ("unavailable", 2),
        _ => ("", 300),
    });

    let expected = "Outage at +00:07: requests of `browse/list` failed, all with status 503. \
                    The target recovered at +00:12.";
    assert_eq!(findings(&result), [expected]);
}

#[test]
fn a_spike_does_not_end_where_it_turns_into_an_overload() {
    let found = findings(&responding(|second| match second {
        10..14 => ("", 480 * (second - 9)),
        14..17 => ("timeout", 2_000),
        17 => ("", 900),
        _ => ("", 60),
    }));

    let spike =
        found.iter().find(|it| it.starts_with("Latency spiked at +00:10")).expect("a spike");
    assert!(spike.contains("until +00:18"), "{found:?}");
    assert!(found.iter().any(|it| it.starts_with("Overload at +00:14")), "{found:?}");
}

#[test]
fn the_latency_of_a_spike_includes_the_slow_requests_around_its_overload() {
    let found = findings(&responding(|second| match second {
        10..14 => ("", 300 * (second - 9)),
        14..16 => ("timeout", 2_000),
        16 => ("", 1_900),
        _ => ("", 60),
    }));

    assert!(found.iter().any(|it| it.contains("from 60.0 ms to 1.90 s until")), "{found:?}");
}

#[test]
fn vus_that_queue_at_their_start_do_not_raise_the_normal_latency() {
    let found = findings(&steady(|second| match second {
        0 => vec![(0, 12, vec![("", 90)]), (0, 8, vec![("", 340)])],
        8..15 => vec![(0, 20, vec![("", 800)])],
        _ => vec![(0, 20, vec![("", 90)])],
    }));

    assert!(found[0].contains("p95 of successful requests went from 90.0 ms"), "{found:?}");
}

#[test]
fn a_queue_that_touches_the_timeout_is_no_overload() {
    let found = findings(&responding(|second| match second {
        10..14 => ("", 480 * (second - 9)),
        14 => ("timeout", 2_000),
        15 => ("", 900),
        _ => ("", 60),
    }));

    assert!(found[0].starts_with("Latency spiked at +00:10"), "{found:?}");
    assert!(found.iter().all(|it| !it.starts_with("Overload")), "{found:?}");
}

#[test]
fn a_rise_after_a_time_without_requests_begins_with_its_first_slow_request() {
    let found = findings(&steady(|second| match second {
        0..8 => vec![(0, 30, vec![("", 40)])],
        8 => vec![(0, 2, vec![("", 40)])],
        9..13 => Vec::new(),
        _ => vec![(0, 30, vec![("", 900)])],
    }));

    assert!(found[0].starts_with("Latency rose at +00:13"), "{found:?}");
}

#[test]
fn a_rate_limit_is_no_outage_and_no_change_of_latency() {
    let found = findings(&responding(|second| match second {
        7..12 => ("refused", 2),
        _ => ("", 300),
    }));

    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].starts_with("Errors spiked at +00:07"), "{found:?}");
}

#[test]
fn errors_that_last_until_the_end_are_no_spike() {
    let result = responding(|second| if second < 28 { ("", 300) } else { ("refused", 2) });

    let found = findings(&result).join(" ");

    assert!(found.starts_with("Errors rose at +00:28"), "{found}");
}

#[test]
fn timeouts_until_the_end_are_an_outage_without_recovery() {
    let result = responding(|second| if second < 15 { ("", 50) } else { ("timeout", 10_000) });

    let expected = "Outage at +00:15: the target stopped responding to `browse/list`. \
                    The target did not recover before the test ended.";
    assert_eq!(findings(&result), [expected]);
}

/// The findings of a run whose series has each request at the time when it was due. The slowest
/// request of each second decides when its responses arrive.
fn findings_with_late_responses(mut result: JobResult) -> Vec<String> {
    let by_due = result.series.clone();
    result.series.iter_mut().for_each(|point| point.stats = Stats::default());
    for (second, due) in by_due.iter().enumerate() {
        let end = second + usize::try_from(due.stats.latency().max().as_secs()).unwrap();
        if let Some(point) = result.series.get_mut(end) {
            point.stats.merge(&due.stats);
        }
    }
    super::sentences(&result, &by_due)
}

#[test]
fn a_queue_that_moves_is_no_outage() {
    // While the requests of second 10 wait, those of second 8 are answered.
    let result = responding(|second| match second {
        8 => ("", 5_000),
        10..18 => ("", (18 - second) * 1_000),
        _ => ("", 50),
    });

    let found = findings_with_late_responses(result).join(" ");

    assert!(!found.contains("Outage at +00:10"), "{found}");
}

#[test]
fn a_long_transfer_is_no_outage() {
    let mut result = responding(|second| match second {
        10..18 => ("", (18 - second) * 1_000),
        _ => ("", 50),
    });
    for (_, step) in result.series.iter_mut().flat_map(|point| &mut point.stats.steps) {
        step.first_byte.record_many(Duration::from_millis(20).into(), 20);
    }

    let found = findings_with_late_responses(result).join(" ");

    assert!(!found.contains("Outage"), "{found}");
}

const HANG: &str = "Outage at +00:10: the target stopped responding to `browse/list`. \
                    The target recovered at +00:18.";

#[test]
fn a_hang_ends_when_its_responses_arrive() {
    for first_answered in [10, 14] {
        let result = responding(|second| match second {
            10..18 if second < first_answered => ("timeout", 4_500),
            10..18 => ("", (18 - second) * 1_000),
            _ => ("", 50),
        });

        assert_eq!(findings_with_late_responses(result), [HANG]);
    }
}

#[test]
fn a_stall_of_looping_vus_is_an_outage() {
    let mut result = steady(|second| match second {
        10 => vec![(0, 10, vec![("", 50)]), (0, 2, vec![("", 7_500)])],
        11..18 => Vec::new(),
        _ => vec![(0, 40, vec![("", 50)])],
    });
    let mut account =
        AccountView::new(&result.plan, &result.plan.workflows[0], &Account::default());
    account.stalls = vec![StallView { from_ms: 10_500, to_ms: 18_000 }];
    result.summary.account = vec![account];

    assert_eq!(findings_with_late_responses(result), [HANG]);
}

#[test]
fn a_sudden_slowdown_is_no_outage() {
    let found = findings(&responding(|second| ("", if second < 15 { 50 } else { 5_000 })));

    assert!(found[0].starts_with("Latency rose at +00:15"), "{found:?}");
}

#[test]
fn a_plateau_is_reported_only_if_the_throughput_levels_off() {
    for limit in [80, 1_000] {
        let mut result = run(|_| 0);
        result.series = series_of(20, |second| {
            let served = usize::try_from(10 * second + 5).unwrap().min(limit);
            vec![(0, served, vec![("", 50 + 200 * second.saturating_sub(7))])]
        });

        let text = findings(&result).join(" ");

        assert_eq!(text.contains("leveled off at 80.0/s"), limit == 80, "{text}");
    }
}

#[test]
fn a_small_lag_does_not_explain_a_large_latency() {
    let mut result = run(|second| if second < 12 { 0 } else { 9_000 });
    add_lag(&mut result.series, 44);

    let ramp = crate::ramp::find_ramp_limit(&result, &result.series).unwrap();

    assert_eq!(ramp.fails, Some(125.0), "{}", ramp.text);
    assert!(!findings(&result).join(" ").contains("generator"));
}

#[test]
fn a_ramp_that_was_sent_a_little_late_passes() {
    let mut result = run(|_| 0);
    add_lag(&mut result.series, 50);

    let ramp = crate::ramp::find_ramp_limit(&result, &result.series).unwrap();

    assert_eq!(ramp.text, "Thresholds passed up to 195 iterations/s, the end of the ramp");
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

#[test]
fn only_a_large_rise_is_a_finding_on_a_busy_machine() {
    for (slow_ms, waiting, is_found) in [(45, 0, true), (45, 60, false), (200, 60, true)] {
        let mut result = responding(|second| ("", if second < 15 { 20 } else { slow_ms }));
        for point in &mut result.series {
            point.strain.waiting = waiting;
        }

        assert_eq!(!findings(&result).is_empty(), is_found, "{slow_ms} ms, {waiting}");
    }
}

#[test]
fn a_queue_that_still_moves_is_not_an_outage() {
    let mut result = steady(|second| match second {
        10..14 => vec![(0, 8, vec![("", 2_100)])],
        _ => vec![(0, 40, vec![("", 50)])],
    });
    let mut account =
        AccountView::new(&result.plan, &result.plan.workflows[0], &Account::default());
    account.stalls = vec![StallView { from_ms: 10_000, to_ms: 14_000 }];
    result.summary.account = vec![account];

    let found = findings(&result).join(" ");

    assert!(found.starts_with("Latency spiked"), "{found}");
}

#[test]
fn a_short_lag_affects_an_arrival_rate_but_not_looping_vus() {
    let mut result = responding(|_| ("", 80));
    add_lag(&mut result.series, 44);
    let stats = hyperscale_results::PeriodStats::of(&result.series).stats;
    let looping = crate::sample::plan(
        "
workflows:
  main:
    load: { vus: 5, duration: 30s }
    steps:
      - get: http://127.0.0.1/
",
    );

    let affects =
        |plan| crate::saturation::GeneratorSaturation::default().affects_results(plan, &stats);

    assert!(affects(&result.plan) && !affects(&looping));
}

#[cfg(feature = "slow-tests")]
#[test]
fn errors_that_come_by_chance_are_no_finding() {
    let mut false_findings = Vec::new();
    for (requests, probability) in [(5, 0.1), (20, 0.04), (20, 0.2), (60, 0.04)] {
        for seed in 0..40 {
            let result = steady(|second| {
                let mut random = hyperscale_model::SplitMix::new(seed * 100 + second).fork();
                let bad = (0..requests).filter(|_| random.chance(probability)).count();
                vec![(0, bad, vec![("unavailable", 2)]), (0, requests - bad, vec![("", 50)])]
            });

            false_findings.extend(findings(&result));
        }
    }

    assert_eq!(false_findings, [""; 0]);
}

#[test]
fn a_step_that_is_always_slow_is_no_outage() {
    for logins in [&[10][..], &[10, 20]] {
        // Five VUs move in step, so nothing else is sent while they log in.
        let result = steady(|second| match second {
            0 | 17 | 28 => vec![(0, 5, vec![("", 400)])],
            _ if logins.contains(&second) => vec![(1, 5, vec![("", 4_500)])],
            _ => Vec::new(),
        });

        let found = findings(&result).join(" ");

        assert!(!found.contains("Outage"), "{found}");
    }
}

#[test]
fn rare_steps_that_are_usually_fast_show_a_hang_together() {
    let result = steady(|second| match second {
        0 | 5 | 20 => vec![(0, 3, vec![("", 50)]), (1, 3, vec![("", 50)])],
        10 => vec![(0, 3, vec![("", 4_500)]), (1, 3, vec![("", 4_500)])],
        _ => Vec::new(),
    });

    let found = findings(&result).join(" ");

    assert!(found.starts_with("Outage at +00:10: the target stopped responding to all"), "{found}");
}
