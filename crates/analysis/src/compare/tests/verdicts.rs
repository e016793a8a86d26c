//! Changed responses, absolute tolerances, and the choice of the headline.

use hyperscale_results::Totals;
use hyperscale_wording::comparison_text;

use super::{both_ways, run_of, steady};
use crate::compare::{MismatchKind, Tolerance, accept};

fn saved_pages() -> Totals {
    Totals {
        requests: 1_000,
        redirected: 1_000,
        bytes_in: 20_000_000,
        outcomes: [("ok".to_owned(), 1_000)].into(),
        statuses: [(200, 1_000)].into(),
        ..Totals::default()
    }
}

#[test]
fn a_step_with_another_kind_of_response_is_never_an_improvement() {
    let cases = [
        (Totals { redirected: 0, ..saved_pages() }, "were redirected"),
        (Totals { statuses: [(200, 500), (202, 500)].into(), ..saved_pages() }, "had status 202"),
        (Totals { bytes_in: 900_000, ..saved_pages() }, "average response"),
        (Totals { failed: 500, ..saved_pages() }, "error rate"),
    ];
    for (totals, words) in cases {
        let mut before = run_of(20, 50, |_, _| 100.0);
        let mut after = run_of(20, 50, |step, _| [100.0, 60.0][step]);
        before.summary.steps[1].totals = saved_pages();
        after.summary.steps[1].totals = totals;

        for mut comparison in both_ways(&before, &after, None) {
            assert!(comparison.is_worse || comparison.is_alarming(), "{}", comparison.headline);
            assert!(comparison.headline.contains(words), "{}", comparison.headline);

            accept(&mut comparison, &[MismatchKind::Steps]);
            assert!(
                !comparison_text(&comparison).contains('✓'),
                "{}",
                comparison_text(&comparison)
            );
        }
    }
}

#[test]
fn a_step_that_has_stopped_failing_passes() {
    let mut before = steady(20, 50, 100.0);
    let mut after = steady(20, 50, 100.0);
    before.summary.steps[1].totals = Totals { failed: 500, ..saved_pages() };
    after.summary.steps[1].totals = saved_pages();

    for comparison in both_ways(&before, &after, None) {
        assert!(!comparison.is_worse && !comparison.is_alarming(), "{}", comparison.headline);
    }
}

#[test]
fn slightly_different_responses_can_be_an_improvement() {
    let mut before = steady(20, 50, 100.0);
    let mut after = steady(20, 50, 60.0);
    before.summary.steps[1].totals = saved_pages();
    after.summary.steps[1].totals =
        Totals { redirected: 990, bytes_in: 15_000_000, ..saved_pages() };

    for comparison in both_ways(&before, &after, None) {
        assert!(comparison.headline.starts_with("BETTER"), "{}", comparison.headline);
    }
}

#[test]
fn a_regression_must_exceed_both_parts_of_a_tolerance() {
    let before = run_of(20, 50, |step, _| [16.0, 400.0][step]);
    let after = run_of(20, 50, |step, _| [21.0, 430.0][step]);
    let cases = [
        ("10%", "of browse/"),
        ("10ms", "of browse/pay rose"),
        ("10%,10ms", "NO CHANGE"),
        ("0.05s", "NO CHANGE"),
    ];

    for (tolerance, words) in cases {
        for comparison in both_ways(&before, &after, Some(tolerance)) {
            assert!(comparison.headline.contains(words), "{tolerance}: {}", comparison.headline);
        }
    }
}

#[test]
fn a_tolerance_is_written_as_it_is_read() {
    for text in ["10%", "2.5ms", "10%,10ms"] {
        assert_eq!(text.parse::<Tolerance>().unwrap().to_string(), text);
    }
    for bad in ["0ms", "-1ms", "infs", "ms", "10%,", "5%,6%", "1s,2ms"] {
        assert!(bad.parse::<Tolerance>().is_err(), "{bad}");
    }
}

#[test]
fn the_headline_prefers_a_delay_of_all_requests_to_a_longer_delay_of_a_few() {
    let before = run_of(20, 100, |step, _| [16.0, 200.0][step]);
    let after = run_of(20, 100, |step, second| match (step, second) {
        (0, 0..3) => 150.0,
        (0, _) => 16.0,
        _ => 266.0,
    });

    for comparison in both_ways(&before, &after, None) {
        assert!(comparison.headline.contains("of browse/pay rose"), "{}", comparison.headline);
    }
}
