//! The verdict of a test whose VUs often waited briefly for their iterations.

use hyperscale_metrics::{LoadCause, LoadCounts, vu_micros};
use hyperscale_results::Summary;

use super::*;

/// Runs one VU, which completes an iteration in each second and waits for a part of that second.
fn run_with_waits(seconds: u64, brief_ms: u64, long_ms: u64) -> Summary {
    let mut plan = plan(vec![workflow("a")]);
    let max_duration = Duration::from_secs(600);
    plan.workflows[0].load = Load::PerVuIterations { vus: 1, iterations: seconds, max_duration };
    let few_failures =
        Threshold::of(BuiltIn::Failed, Aggregate::Rate, Comparison::Less, 0.01, "failed < 1%");
    plan.thresholds.push(few_failures);

    let mut rig = Rig::new();
    rig.ends = Duration::from_secs(seconds);
    let part = rig.submit(&plan);
    rig.report(part, 1, 1, WorkflowState::Running);

    let brief_wait_vu_time = vu_micros(1, Duration::from_millis(brief_ms));
    let mut load = LoadCounts { due: 1, brief_wait_vu_time, ..LoadCounts::default() };
    load.record_pause(LoadCause::RowsLate, 1, Duration::from_millis(long_ms));
    for window in 0..seconds {
        let mut delta = rig.delta_with_request(part, window + 1, window);
        delta.stats.load = Some(load.clone());
        rig.message(crate::tests::batch_of(&delta));
    }

    rig.end(part, 2, Vec::new());
    rig.gate.results[&part.job].summary.clone()
}

#[test]
fn brief_waits_beyond_the_limit_of_missing_load_make_a_test_inconclusive() {
    let summary = run_with_waits(20, 120, 0);

    assert_eq!(summary.verdict, Verdict::Inconclusive);
    let reason = summary.inconclusive.unwrap();
    assert!(reason.contains("12.0 %") && reason.contains("arrived too late"), "{reason}");
}

#[test]
fn brief_and_long_waits_add_up() {
    assert_eq!(run_with_waits(200, 0, 6).verdict, Verdict::Passed);
    assert_eq!(run_with_waits(200, 6, 6).verdict, Verdict::Inconclusive);
}

#[test]
fn brief_waits_within_the_limit_leave_a_result_complete() {
    let summary = run_with_waits(200, 8, 0);

    assert_eq!(summary.verdict, Verdict::Passed);
    assert!(!summary.partial, "{:?}", summary.gaps);
}

#[test]
fn a_short_test_may_wait_for_less_than_a_second() {
    assert_eq!(run_with_waits(2, 499, 0).verdict, Verdict::Passed);
    assert_eq!(run_with_waits(2, 500, 0).verdict, Verdict::Inconclusive);
}
