//! Deliberate bugs in what the engine records. Each changes the metrics of a window on their way to
//! the worker, so the manager, the gate, and the analysis all work with the wrong data.

use hyperscale_lab::case::Language;
use hyperscale_lab::{Family, Tampering, review, run_virtual, run_virtual_with};
use hyperscale_metrics::{SparseHistogram, StepStats, WindowStats};

const SEEDS: u64 = 40;

/// Asserts that a rule reports the bug, in a case that has no violation without it.
#[track_caller]
fn assert_detected(family: Family, rule: &str, bug: Tampering) {
    let is_detected_in = |seed| {
        let case = family.draw(seed, Language::Yaml);
        let with_bug = review(&case, &run_virtual_with(&case, bug).unwrap());

        with_bug.violations().any(|(violated, _)| violated.name.starts_with(rule))
            && review(&case, &run_virtual(&case).unwrap()).violations().next().is_none()
    };

    assert!((0..SEEDS).any(is_detected_in), "`{rule}` has not noticed the bug");
}

fn steps(window: &mut WindowStats) -> impl Iterator<Item = &mut StepStats<SparseHistogram>> {
    window.stats.steps.iter_mut().map(|(_, step)| step)
}

#[test]
fn a_lost_last_window_is_detected() {
    assert_detected(Family::Errors, "totals: outcomes", |window| {
        if window.is_last {
            window.stats.steps.clear();
        }
    });
}

#[test]
fn a_wrong_status_is_detected() {
    assert_detected(Family::Errors, "totals: outcomes", |window| {
        for (status, _) in steps(window).flat_map(|step| &mut step.statuses) {
            *status = (*status).min(500);
        }
    });
}

#[test]
fn uncounted_retries_are_detected() {
    assert_detected(Family::Journeys, "verdict: a threshold counts", |window| {
        steps(window).for_each(|step| step.retries = 0);
    });
}

#[test]
fn the_time_to_connect_in_place_of_the_latency_is_detected() {
    assert_detected(Family::Thresholds, "verdict: a threshold that the log fails", |window| {
        steps(window).for_each(|step| step.latency = step.connect.clone());
    });
}

#[test]
fn latencies_of_another_step_are_detected() {
    assert_detected(Family::Comparisons, "latencies: the percentiles", |window| {
        if let [(_, first), .., (_, last)] = &mut window.stats.steps[..] {
            std::mem::swap(&mut first.latency, &mut last.latency);
        }
    });
}

#[test]
fn forgotten_long_waits_are_detected() {
    assert_detected(Family::Probes, "verdict: a test that the probe fails", |window| {
        window.long_waits = Default::default();
    });
}

#[test]
fn forgotten_requests_in_flight_are_detected() {
    assert_detected(Family::Timelines, "timeline: the requests in flight", |window| {
        window.in_flight = 0;
    });
}

#[test]
fn requests_that_count_as_sent_twice_are_detected() {
    assert_detected(Family::Timelines, "timeline: the requests that were sent", |window| {
        steps(window).for_each(|step| step.started *= 2);
    });
}

#[test]
fn a_lost_table_of_errors_is_detected() {
    assert_detected(Family::Errors, "errors:", |window| window.errors = Default::default());
}
