//! Jobs whose checkpoints and results are too large to be handled at once.

use hyperscale_metrics::{RowBatch, RowDestination};

use super::*;

const WINDOWS: u64 = 600;

fn running_job(cluster: &mut Cluster) -> JobId {
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    cluster.report(part(job, 0), 1, WorkflowState::Running);
    cluster.report(part(job, 1), 1, WorkflowState::Running);
    job
}

/// Reports three iterations in each window, and 2 MB of other data. That takes more checkpoints
/// than an owner keeps for gates that are behind.
fn send_large_data(cluster: &mut Cluster, job: JobId) -> AttemptId {
    let attempt = cluster.delta(part(job, 0), 1);
    let warning = hyperscale_metrics::warning_series(&"x".repeat(4_000));
    let series = vec![(Arc::new(warning), hyperscale_metrics::Values::Counter(Default::default()))];
    let rows = RowBatch {
        lines: "[1]\n".to_owned(),
        ..RowBatch::new(RowDestination::Values("a.csv".to_owned()))
    };
    for window in 1..WINDOWS {
        let stats = Stats { iterations: 3, series: series.clone(), ..Stats::default() };
        let stats = WindowStats { stats, saved_rows: vec![rows.clone()], ..WindowStats::default() };
        let delta = Delta { attempt, seq: DeltaSeq(window + 1), window, span: 1, stats };
        cluster.manager_sends(EU, crate::tests::batch_of(&delta));
        if window.is_multiple_of(8) {
            cluster.wait(1);
        }
    }
    cluster.wait(2);
    attempt
}

fn end_parts(cluster: &mut Cluster, job: JobId, attempt: AttemptId) {
    cluster.end(part(job, 1), 2, Vec::new());
    cluster.end(part(job, 0), 2, vec![(attempt, DeltaSeq(WINDOWS))]);
}

#[test]
fn a_gate_that_has_missed_a_large_job_gets_its_whole_state() {
    let mut cluster = Cluster::new();
    let job = running_job(&mut cluster);
    let owner = cluster.owner(job);
    let others: Vec<NodeId> = [A, B, C].into_iter().filter(|gate| *gate != owner).collect();
    cluster.cut(others[0]);
    let attempt = send_large_data(&mut cluster, job);

    cluster.heal(others[0]);
    cluster.wait(5);
    let position =
        |gate| cluster.gates[gate].replicas.get(job).map(|replica| replica.mark.position);
    assert!(position(&others[0]) > Some(70) && position(&others[0]) == position(&others[1]));
    cluster.kill(owner);
    cluster.wait(10);
    end_parts(&mut cluster, job, attempt);
    cluster.wait(3);

    for gate in others {
        let result = cluster.result(gate, job);
        assert_eq!(result.summary.totals.iterations, 3 * WINDOWS);
        assert_eq!(result.series.len() as u64, WINDOWS);
    }
}

#[test]
fn a_job_ends_with_its_totals_if_no_other_gate_has_room_for_its_result() {
    let mut cluster = Cluster::new();
    let job = running_job(&mut cluster);
    let attempt = send_large_data(&mut cluster, job);
    let owner = cluster.owner(job);
    cluster.full_disks.extend([A, B, C].into_iter().filter(|gate| *gate != owner));

    end_parts(&mut cluster, job, attempt);
    cluster.wait(20);
    assert!(!cluster.gates[&owner].state().is_over(job), "the others may still find room");
    cluster.wait(20);

    for gate in [A, B, C] {
        let summary = &cluster.result(gate, job).summary;
        let warning = summary.script_warnings.last().unwrap();
        assert_eq!(summary.totals.iterations, 3 * WINDOWS);
        assert!(
            warning.contains("the other gates could not store") && warning.contains("saved rows"),
            "{warning}"
        );
    }
}
