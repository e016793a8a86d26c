//! Tests of what an incident says.

use hyperscale_metrics::{Account, Stats};
use hyperscale_results::{AccountView, JobResult, StallView};

use super::{findings, responding, run, sentences, steady};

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
    sentences(&result, &by_due)
}

/// The words before the steps of each finding.
fn openings(findings: &[String]) -> Vec<&str> {
    findings.iter().map(|text| text.split(" in `").next().unwrap()).collect()
}

#[test]
fn a_restart_is_an_outage_and_no_change_of_latency() {
    let result = responding(30, |second| match second {
        7..12 => ("unavailable", 2),
        _ => ("", 300),
    });

    let expected = "Outage at +00:07 in `browse/list`: 100 of 100 requests failed, all with status 503. \
                    The target recovered at +00:12, after 5 s.";
    assert_eq!(findings(&result), [expected]);
}

#[test]
fn timeouts_until_the_end_are_an_outage_without_recovery() {
    let result = responding(30, |second| if second < 15 { ("", 50) } else { ("timeout", 10_000) });

    let expected = "Outage at +00:15 in `browse/list`: 300 of 300 requests failed, all with timeouts. \
                    That lasted until the end of the test.";
    assert_eq!(findings(&result), [expected]);
}

#[test]
fn a_rate_limit_is_no_outage() {
    let result = responding(30, |second| match second {
        7..12 => ("refused", 2),
        _ => ("", 300),
    });

    assert_eq!(openings(&findings(&result)), ["Errors rose at +00:07"]);
}

#[test]
fn a_step_that_begins_to_fail_is_reported_with_its_status() {
    let found = findings(&steady(|second| {
        let refused = if second < 10 { 0 } else { 5 };
        vec![(1, 25 - refused, vec![("", 50)]), (1, refused, vec![("refused", 1)])]
    }));

    let expected = "Errors rose at +00:10 in `browse/pay`: 100 of 500 requests failed, all with status 429. \
                    That lasted until the end of the test.";
    assert_eq!(found, [expected]);
}

#[test]
fn a_queue_that_reaches_the_timeout_is_one_slowdown() {
    let found = findings(&responding(30, |second| match second {
        10..14 => ("", 480 * (second - 9)),
        14..17 => ("timeout", 2_000),
        17 => ("", 900),
        _ => ("", 60),
    }));

    let expected = "Latency rose at +00:10 in `browse/list`: 60 of 160 requests failed, all with timeouts, and \
                    100 more were slow (p95 1.92 s instead of 60.0 ms). The target recovered at +00:18, \
                    after 8 s.";
    assert_eq!(found, [expected]);
}

#[test]
fn a_stall_ends_when_its_responses_arrive() {
    let result = responding(30, |second| match second {
        10..18 => ("", (18 - second) * 1_000),
        _ => ("", 50),
    });

    let expected = "Stall at +00:10 in `browse/list`: 160 of 160 requests were slow (up to 8.00 s). \
                    The target recovered at +00:18, after 8 s.";
    assert_eq!(findings_with_late_responses(result), [expected]);
}

#[test]
fn a_queue_that_moves_and_a_sudden_slowdown_are_no_stalls() {
    let queue = responding(30, |second| match second {
        10..18 => ("", 500 + (second - 10) * 600),
        _ => ("", 50),
    });
    let slowdown = responding(30, |second| ("", if second < 15 { 50 } else { 5_000 }));

    assert_eq!(openings(&findings_with_late_responses(queue)), ["Latency rose at +00:10"]);
    assert_eq!(openings(&findings_with_late_responses(slowdown)), ["Latency rose at +00:15"]);
}

#[test]
fn two_looping_vus_show_a_stall_through_their_account() {
    let mut result = steady(|second| match second {
        10 => vec![(0, 10, vec![("", 50)]), (0, 2, vec![("", 7_500)])],
        11..18 => Vec::new(),
        _ => vec![(0, 40, vec![("", 50)])],
    });
    let mut account =
        AccountView::new(&result.plan, &result.plan.workflows[0], &Account::default());
    account.stalls = vec![StallView { from_ms: 10_500, to_ms: 18_000 }];
    result.summary.account = vec![account];

    let found = findings_with_late_responses(result);

    assert_eq!(openings(&found), ["Stall at +00:10"]);
    assert!(found[0].ends_with("recovered at +00:18, after 8 s."), "{found:?}");
}

#[test]
fn equal_stalls_are_one_incident_with_a_period() {
    let result = responding(100, |second| match second % 27 {
        age @ 0..6 => ("", (6 - age) * 1_000),
        _ => ("", 50),
    });

    let expected = "4 stalls of about 6 s, every 27 s from +00:00 on, in `browse/list`: 480 of 480 requests \
                    were slow (up to 6.00 s).";
    assert_eq!(findings_with_late_responses(result), [expected]);
}

#[test]
fn a_wobble_before_a_stall_and_the_backlog_of_a_later_step_do_not_change_its_story() {
    let result = steady(|second| {
        let first = match second {
            6..10 => 500,
            10..14 => (14 - second) * 1_000,
            14..17 => 700,
            _ => 50,
        };
        let later = if (14..17).contains(&second) { 600 } else { 20 };
        vec![(0, 20, vec![("", first)]), (1, 20, vec![("", later)])]
    });

    let found = findings_with_late_responses(result);

    assert_eq!(openings(&found), ["Stall at +00:10"]);
    assert!(found[0].contains("in `browse/list` and `browse/pay`"), "{found:?}");
}

#[test]
fn irregular_slowdowns_have_no_period() {
    let result = responding(60, |second| {
        ("", if matches!(second, 11..13 | 20..22 | 48..50) { 300 } else { 70 })
    });

    let expected = "3 slowdowns of about 2 s, the first at +00:11 and the last at +00:48,";
    assert_eq!(openings(&findings(&result)), [expected]);
}

#[test]
fn steps_that_fail_together_are_one_incident_even_if_each_is_rare() {
    let found = findings(&steady(|second| match second {
        _ if second % 3 != 0 => Vec::new(),
        12..18 => vec![(0, 1, vec![("unavailable", 2)]), (1, 2, vec![("unavailable", 2)])],
        _ => vec![(0, 1, vec![("", 50)]), (1, 2, vec![("", 50)])],
    }));

    assert_eq!(found.len(), 1, "{found:?}");
    assert!(
        found[0].starts_with("Outage at +00:12 in `browse/pay` and `browse/list`: 6 of 6"),
        "{found:?}"
    );
}

#[test]
fn the_most_costly_incident_comes_first() {
    let found = findings(&steady(|second| {
        let list = if (5..8).contains(&second) { 400 } else { 100 };
        let pay = if second < 15 { 50 } else { 3_000 };
        vec![(0, 25, vec![("", list)]), (1, 1, vec![("", pay)])]
    }));

    assert_eq!(openings(&found), ["Latency rose at +00:15", "Latency rose at +00:05"]);
}

#[test]
fn only_the_largest_three_incidents_are_told() {
    let result = responding(200, |second| match second {
        20..22 => ("", 300),
        40..60 => ("", 300),
        80..82 => ("refused", 1),
        100..130 => ("unavailable", 1),
        _ => ("", 50),
    });

    let found = findings(&result);

    let expected = ["Outage at +01:40", "Errors rose at +01:20", "Latency rose at +00:40"];
    assert_eq!(openings(&found[..3]), expected);
    assert_eq!(found[3..], ["The charts of the steps show 1 smaller incident."]);
}

#[test]
fn a_slow_second_and_a_small_rise_in_a_long_run_cost_too_little() {
    let blip = responding(30, |second| ("", if second == 7 { 500 } else { 10 }));
    let small = responding(600, |second| ("", if (300..305).contains(&second) { 40 } else { 10 }));

    assert_eq!([findings(&blip), findings(&small), findings(&run(|_| 0))].concat(), [""; 0]);
}

#[test]
fn a_step_that_is_always_slow_is_no_incident() {
    let mut begins_later = run(|_| 490);
    begins_later.summary.thresholds.clear();
    begins_later.series[..10].iter_mut().for_each(|point| point.stats.steps.truncate(1));
    // Five VUs move in step, so nothing else is sent while they log in.
    let logins = steady(|second| match second {
        0 | 17 | 28 => vec![(0, 5, vec![("", 400)])],
        10 | 20 => vec![(1, 5, vec![("", 4_500)])],
        _ => Vec::new(),
    });

    assert_eq!([findings(&begins_later), findings(&logins)].concat(), [""; 0]);
}

#[test]
fn only_a_large_rise_is_an_incident_on_a_busy_machine() {
    for (slow_ms, waiting, is_found) in [(45, 0, true), (45, 60, false), (200, 60, true)] {
        let mut result = responding(30, |second| ("", if second < 15 { 20 } else { slow_ms }));
        for point in &mut result.series {
            point.strain.waiting = waiting;
        }

        assert_eq!(!findings(&result).is_empty(), is_found, "{slow_ms} ms, {waiting}");
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn errors_that_come_by_chance_are_no_incident() {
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
