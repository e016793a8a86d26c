//! The time by which a rate is divided, if metrics or reports are late.

use std::ops::Range;

use hyperscale_model::{ShardIndex, WorkflowIndex};
use hyperscale_results::Summary;
use hyperscale_wire::{PartResult, RefusePart};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn minimum_rate(rate: f64) -> Threshold {
    Threshold::of(BuiltIn::Iterations, Aggregate::Rate, Comparison::Greater, rate, "rate")
}

fn abort_below(rate: f64) -> Threshold {
    Threshold { abort: true, after: SECOND * 3, ..minimum_rate(rate) }
}

/// Starts a job whose load is planned for 8 seconds.
fn start(threshold: Threshold) -> (Rig, PartId) {
    let mut plan = plan(vec![workflow("a")]);
    plan.workflows[0].load = Load::ConstantVus { vus: 2, duration: SECOND * 8 };
    plan.thresholds = vec![threshold];

    let mut rig = Rig::new();
    let part = rig.submit(&plan);
    rig.report(part, 1, 1, WorkflowState::Running);
    (rig, part)
}

fn send(rig: &mut Rig, PartId { job, part }: PartId, shard: u16, window: u64, stats: WindowStats) {
    let shard = ShardId { job, part, workflow: WorkflowIndex(0), shard: ShardIndex(shard) };
    let attempt = AttemptId { shard, number: AttemptNumber(1) };
    let delta = Delta { attempt, seq: DeltaSeq(window + 1), window, span: 1, stats };
    rig.message(crate::tests::batch_of(&delta));
}

/// Lets the windows pass. After each of them, every shard reports five iterations.
fn run_load(rig: &mut Rig, part: PartId, shards: &[u16], windows: Range<u64>) {
    let mut stats = WindowStats::default();
    stats.stats.iterations = 5;
    for window in windows {
        rig.wait(SECOND);
        for &shard in shards {
            send(rig, part, shard, window, stats.clone());
        }
    }
}

/// Ends the first shard in a window, and the job at `rig.ends`.
fn finish(rig: &mut Rig, part: PartId, last_window: u64, status: EndStatus) -> Summary {
    send(rig, part, 0, last_window, WindowStats { is_last: true, ..WindowStats::default() });
    let report = rig.report(part, 1, 2, WorkflowState::Ended(status.clone()));
    let result = PartResult { report, status, attempts: Vec::new() };
    rig.message(ManagerToGate::PartEnded(result.into()).into());
    rig.gate.results[&part.job].summary.clone()
}

fn is_stopping(rig: &Rig, part: PartId) -> bool {
    rig.gate.state().jobs[&part.job].is_stopping()
}

#[test]
fn a_live_rate_covers_only_the_windows_that_have_arrived() {
    for uses_k6_rules in [false, true] {
        for (minimum, should_stop) in [(4.9, false), (5.1, true)] {
            let (mut rig, part) = start(Threshold { uses_k6_rules, ..abort_below(minimum) });

            rig.wait(SECOND / 2);
            run_load(&mut rig, part, &[0], 0..6);

            assert_eq!(is_stopping(&rig, part), should_stop, "{minimum}, k6: {uses_k6_rules}");
        }
    }
}

#[test]
fn overdue_windows_do_not_fail_a_minimum_rate() {
    let (mut rig, part) = start(abort_below(9.0));
    run_load(&mut rig, part, &[0, 1], 0..4);

    run_load(&mut rig, part, &[0], 4..8);
    rig.wait(SECOND * 2);

    assert!(!is_stopping(&rig, part));
}

#[test]
fn rates_end_with_the_load_if_the_leader_records_the_end_late() {
    for uses_k6_rules in [false, true] {
        for (recorded_ms, expected_ms) in [(8_200, 8_200), (18_000, 8_000)] {
            let (mut rig, part) = start(Threshold { uses_k6_rules, ..minimum_rate(4.0) });
            run_load(&mut rig, part, &[0], 0..8);

            rig.ends = Duration::from_millis(recorded_ms);
            let summary = finish(&mut rig, part, 8, EndStatus::Completed);

            assert_eq!(summary.duration_ms, expected_ms);
            assert!(summary.thresholds[0].value > Some(4.8), "{:?}", summary.thresholds);
        }
    }
}

#[test]
fn rates_cover_a_workflow_whose_datacenter_is_lost_after_another_workflow_has_ended() {
    let mut plan = plan(vec![workflow("long"), workflow("short")]);
    plan.workflows[0].load = Load::ConstantVus { vus: 2, duration: SECOND * 60 };
    let mut rig = Rig::new();
    rig.workflows = 2;
    let part = rig.submit(&plan);
    let mut report = rig.report(part, 1, 1, WorkflowState::Running);
    report.seq = hyperscale_model::ProgressSeq(2);
    report.workflows[1].state = WorkflowState::Ended(EndStatus::Completed);
    report.workflows[1].ended = Some(SECOND);
    rig.message(ManagerToGate::PartReport(report.into()).into());
    run_load(&mut rig, part, &[0], 0..6);

    let fence = rig.gate.owned_jobs[&part.job].fence();
    rig.message(ManagerToGate::PartRefused { part, fence, why: RefusePart::Unknown }.into());
    rig.wait(SECOND * 10);

    assert_eq!(rig.gate.results[&part.job].summary.duration_ms, 6_000);
}

#[test]
fn rates_exclude_the_wait_for_a_lost_worker_but_not_the_rest_of_a_completed_load() {
    for (status, expected_ms) in [(EndStatus::TimedOut, 5_000), (EndStatus::Completed, 8_000)] {
        let (mut rig, part) = start(minimum_rate(4.0));
        run_load(&mut rig, part, &[0, 1], 0..2);
        run_load(&mut rig, part, &[0], 2..4);

        rig.ends = SECOND * 13;
        let summary = finish(&mut rig, part, 4, status);

        assert_eq!(summary.duration_ms, expected_ms);
    }
}
