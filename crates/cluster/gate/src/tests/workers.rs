//! The statistics of each worker in a result.

use hyperscale_metrics::{SparseHistogram, Stats, StepStats, WorkerLabel};
use hyperscale_results::WorkerSummary;

use super::*;

/// Reports one request of an attempt, which runs on the worker with the same number.
fn report_request(rig: &mut Rig, part: PartId, number: u32, seq: u64, window: u64) -> AttemptId {
    let PartId { job, part } = part;
    let shard = ShardId { job, part, workflow: Default::default(), shard: Default::default() };
    let attempt = AttemptId { shard, number: AttemptNumber(number) };

    let mut step = StepStats::<SparseHistogram>::default();
    step.outcomes[Outcome::Ok] = 1;
    step.latency.record_many(Duration::from_millis(5).into(), 1);
    let label = WorkerLabel { id: NodeId(10 + u64::from(number)), name: format!("w{number}") };
    let stats = WindowStats {
        stats: Stats { steps: vec![(StepIndex(0), step)], ..Stats::default() },
        worker: Some(Box::new(label)),
        ..WindowStats::default()
    };

    let delta = Delta { attempt, seq: DeltaSeq(seq), window, span: 1, stats };
    rig.message(crate::tests::batch_of(&delta));
    attempt
}

fn requests_by_name(rows: &[WorkerSummary]) -> Vec<(&str, u64)> {
    rows.iter().map(|row| (row.name.as_str(), row.requests)).collect()
}

#[test]
fn worker_rows_add_up_after_a_lost_worker_a_takeover_and_resent_deltas() {
    let mut plan = plan(vec![workflow("a")]);
    plan.workflows[0].load = Load::ConstantVus { vus: 1, duration: Duration::from_secs(5) };
    plan.run.warmup = Duration::from_secs(2);
    let mut rig = Rig::new();
    rig.ends = Duration::from_secs(5);
    let part = rig.submit(&plan);
    rig.report(part, 1, 1, WorkflowState::Running);

    for window in 0..3 {
        report_request(&mut rig, part, 1, window + 1, window);
        rig.wait(Duration::from_secs(2));
    }
    rig.restart();
    rig.lead();
    rig.connect(1);
    let lost = report_request(&mut rig, part, 1, 3, 2);
    report_request(&mut rig, part, 2, 1, 3);
    let successor = report_request(&mut rig, part, 2, 2, 4);
    rig.end(part, 2, vec![(lost, DeltaSeq(3)), (successor, DeltaSeq(2))]);
    rig.wait(Duration::from_secs(1));

    let summary = &rig.gate.results[&part.job].summary;
    assert_eq!(summary.totals.requests, 5);
    assert_eq!(requests_by_name(&summary.workers), [("w1", 3), ("w2", 2)]);
    let after = summary.after_warmup.as_ref().unwrap();
    assert_eq!(requests_by_name(&after.workers), [("w1", 1), ("w2", 2)]);
    assert_eq!((after.totals.requests, after.datacenters[0].requests), (3, 3));
}
