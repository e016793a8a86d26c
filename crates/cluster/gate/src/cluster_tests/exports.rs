//! The windows that owners hand to their outputs, and results of jobs that still run.

use hyperscale_model::Verdict;

use super::*;
use crate::{ChartCursor, Export, Exported};

/// A job whose first datacenter has reported two windows.
fn running(cluster: &mut Cluster) -> JobId {
    cluster.electorate(&[A, B, C], &[]);
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    cluster.report(part(job, 0), 1, WorkflowState::Running);
    cluster.delta(part(job, 0), 1);
    cluster.delta(part(job, 0), 2);
    job
}

fn export(
    cluster: &mut Cluster,
    (gate, fence): (NodeId, Fence),
    job: JobId,
    after: ChartCursor,
) -> Option<Export> {
    let id = cluster.ask(gate, Request::Export { job, fence, after });
    match cluster.replies.remove(&id) {
        Some(Reply::Export(export)) => Some(*export),
        _ => None,
    }
}

#[test]
fn the_next_owner_knows_every_window_that_may_have_been_sent() {
    let mut cluster = Cluster::new();
    let job = running(&mut cluster);
    let first = (cluster.owner(job), cluster.fence(job));
    let poll =
        |cluster: &mut Cluster, after| export(cluster, first, job, after).map(|it| it.update);
    assert_eq!(poll(&mut cluster, ChartCursor::WITH_METRICS), Some(None), "it only claims them");
    cluster.wait(1);
    let sent = poll(&mut cluster, ChartCursor::WITH_METRICS).unwrap().unwrap();
    assert_eq!(sent.windows.len(), 2);

    cluster.delta(part(job, 0), 3);
    cluster.cut(first.0);
    for _ in 0..5 {
        assert_eq!(poll(&mut cluster, sent.seen), Some(None), "no majority has the claim");
        cluster.wait(1);
    }

    let next = (cluster.owner(job), cluster.fence(job));
    let inherited = export(&mut cluster, next, job, ChartCursor::WITH_METRICS).unwrap().inherited;
    assert_eq!(inherited, Exported { certainly: Duration::ZERO, at_most: Duration::from_secs(2) });
    cluster.heal(first.0);
    assert_eq!(poll(&mut cluster, sent.seen), None, "it must not follow the next owner");
}

#[test]
fn an_interim_result_is_inconclusive_and_leaves_the_job_as_it_is() {
    let mut cluster = Cluster::new();
    let job = running(&mut cluster);

    let id = cluster.ask(cluster.owner(job), Request::Interim { job });

    let Some(Reply::Results(interim)) = cluster.replies.remove(&id) else { panic!("no result") };
    assert_eq!(
        (interim.summary.verdict, interim.summary.totals.iterations),
        (Verdict::Inconclusive, 6)
    );
    assert_eq!(
        interim.summary.inconclusive.as_deref(),
        Some("the gate was lost, and the metrics end at +00:02")
    );
    let attempt = cluster.delta(part(job, 0), 3);
    cluster.end(part(job, 0), 2, vec![(attempt, DeltaSeq(3))]);
    cluster.end(part(job, 1), 1, Vec::new());
    let result = cluster.result(A, job);
    assert_eq!(result.summary.totals.iterations, 9);
    assert!(!result.events.iter().any(|event| event.text.contains("gate was lost")));
}
