//! Tests of the advice to set a warm-up.

use std::time::Duration;

use hyperscale_metrics::Scraped;
use hyperscale_results::Objection;

use super::{findings, responding};

#[test]
fn a_slow_start_gets_the_warmup_that_removes_it() {
    let mut result = responding(30, |second| ("", if second < 4 { 400 } else { 50 }));

    let expected = "The start was slow in `browse/list`: 80 of 80 requests were slow (p95 400 ms instead of \
                    50.0 ms). The target recovered at +00:04, after 4 s. If that is expected, set \
                    `warmup: 4s` to exclude it.";
    assert_eq!(findings(&result), [expected]);

    result.plan.run.warmup = Duration::from_secs(4);
    let series = result.series.clone();
    crate::add_analysis(&mut result, &series, &[], &Scraped::default());
    assert_eq!(result.summary.findings, [""; 0]);
}

#[test]
fn no_warmup_is_suggested_if_it_would_hide_something() {
    let runs = [
        ("a recurrence", responding(60, |second| ("", if second % 40 < 4 { 400 } else { 50 }))),
        (
            "another incident",
            responding(60, |second| ("", if (4..30).contains(&second) { 50 } else { 400 })),
        ),
        ("much of the test", responding(30, |second| ("", if second < 10 { 400 } else { 50 }))),
        (
            "errors",
            responding(30, |second| {
                if second == 0 {
                    ("unavailable", 1)
                } else {
                    ("", if second < 4 { 400 } else { 50 })
                }
            }),
        ),
    ];

    for (hidden, result) in runs {
        let text = findings(&result).join(" ");

        assert!(!text.is_empty() && !text.contains("warmup"), "{hidden}: {text}");
    }
}

#[test]
fn the_time_before_a_redirect_to_a_faster_page_is_no_slow_start() {
    let mut result = responding(60, |second| ("", if second < 10 { 140 } else { 30 }));
    result.summary.objections = vec![Objection::Redirected { since_ms: 10_000 }];

    assert_eq!(findings(&result), [""; 0]);
}

#[test]
fn failures_after_such_a_redirect_are_still_an_incident() {
    let mut result = responding(60, |second| if second < 10 { ("", 140) } else { ("refused", 30) });
    result.summary.objections = vec![Objection::Redirected { since_ms: 10_000 }];

    assert!(findings(&result)[0].starts_with("Errors rose at +00:10"));
}
