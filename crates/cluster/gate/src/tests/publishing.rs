//! A job ends whatever happens to its result.

use super::*;

/// Runs a job of five windows on a gate for which no result is small.
fn run(result_bytes_max: usize, is_disk_full: bool) -> Arc<JobResult> {
    let defaults = GateConfig::new(GATE, Incarnation(1), WallTime(1_000), [7; 32]);
    let mut rig = Rig::with(GateConfig { small_bytes: 0, result_bytes_max, ..defaults });
    rig.is_disk_full = is_disk_full;
    let mut plan = plan(vec![workflow("a")]);
    let threshold =
        Threshold::of(BuiltIn::Requests, Aggregate::Count, Comparison::Less, 3.0, "few");
    plan.thresholds.push(threshold);

    let part = rig.submit(&plan);
    rig.report(part, 1, 1, WorkflowState::Running);
    let attempt = (1..=5).map(|seq| rig.delta(part, seq)).last().unwrap();
    rig.end(part, 2, vec![(attempt, DeltaSeq(5))]);

    assert!(rig.ended(part));
    Arc::clone(&rig.gate.results[&part.job])
}

#[test]
fn a_large_result_is_computed_by_the_driver_and_stays_whole() {
    let result = run(usize::MAX, false);

    assert_eq!((result.series.len(), result.charts.windows.len()), (5, 5));
    assert_eq!(result.summary.script_warnings, [""; 0]);
}

#[test]
fn a_result_that_cannot_be_kept_leaves_the_totals_the_verdict_and_the_cause() {
    for (result, cause) in
        [(run(100, false), "too large"), (run(usize::MAX, true), "no space left")]
    {
        let summary = &result.summary;

        assert_eq!((summary.totals.requests, summary.verdict), (5, Verdict::Failed));
        assert!(summary.script_warnings.concat().contains(cause), "{:?}", summary.script_warnings);
        let in_series: Vec<u64> =
            result.series.iter().map(|point| point.stats.requests()).collect();
        assert_eq!(in_series, [5]);
    }
}
