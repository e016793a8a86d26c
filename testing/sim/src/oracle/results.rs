//! Checks of a finished job's result against the load that the engines really sent.

use std::time::Duration;

use hyperscale_gate::state::{Direction, Job};
use hyperscale_model::{DeltaSeq, EndStatus, JobId, WorkflowIndex};
use hyperscale_plan::{Datacenters, LoadKind, Plan};
use hyperscale_results::{JobResult, RowsView};

use super::account::{IterationCounts, check_account};
use super::{AttemptTruth, Oracle, WorldView};
use crate::invariant::{CheckResult, violation};

impl Oracle {
    /// Checks the result of a job whose end was just committed. Use `job` for its committed state:
    /// `self.gates` is empty during this call.
    pub(super) fn check_result(&self, world: WorldView<'_>, id: JobId, job: &Job) -> CheckResult {
        let Some(result) = self.result_of(id) else {
            return Err(violation!(Durability, "{id} ended without a stored result"));
        };

        self.check_rows(id, result)?;
        let parts = requested_datacenters(job, &result.plan);
        // Even without commands, an open-ended job plans no load after its stop.
        let has_completed = job.stopped_workflows.is_empty()
            && job.ended.as_ref().is_some_and(|end| end.status == EndStatus::Completed);
        let is_directed = job.direction != Direction::default()
            || (self.plan_of(id).is_some_and(Plan::is_ended_by_director) && !has_completed);
        if is_directed {
            self.check_directed_result(id, job, result)?;
        }
        check_account(result, parts, is_directed, |workflow| self.iterations_run(id, workflow))?;
        check_breakdowns(id, result)?;
        self.check_request_total(world, id, job, result)?;
        self.check_cleanup(world.now, id, job)?;
        self.check_gaps(world, id, job, result)
    }

    /// Checks that a gate adds the committed result to its history.
    pub(crate) fn on_stored(&self, result: &JobResult) -> CheckResult {
        let job = result.summary.job;
        if self.result_of(job) != Some(result) {
            return Err(violation!(
                OneFinalStatus,
                "the result of {job} differs from the committed result"
            ));
        }
        Ok(())
    }

    /// Checks the row counts in a job's result against the rows that were actually sent.
    fn check_rows(&self, id: JobId, result: &JobResult) -> CheckResult {
        let Some(truth) = self.jobs.get(&id) else { return Ok(()) };
        for view in &result.summary.rows {
            let Some(index) = result.plan.data.iter().position(|source| source.name == view.source)
            else {
                return Err(violation!(UniqueRows, "{id} has no source {}", view.source));
            };
            let source = truth.rows.iter().find(|(source, _)| source.get() == index);
            let drawn = source.map_or(0, |(_, rows)| rows.len() as u64);

            let RowsView { rows, sent, left, possibly_sent, .. } = *view;
            let adds_up = rows == sent + left + possibly_sent;
            if !adds_up || drawn < sent || drawn > sent + possibly_sent {
                return Err(violation!(
                    UniqueRows,
                    "{drawn} of {rows} rows of {id} were sent; it says {sent} sent, {left} \
                     left, {possibly_sent} possibly sent"
                ));
            }
        }
        Ok(())
    }

    pub(super) fn iterations_run(&self, job: JobId, workflow: WorkflowIndex) -> IterationCounts {
        let mut counts = IterationCounts::default();
        for (_, truth) in self.attempts_of(job).filter(|(id, _)| id.shard.workflow == workflow) {
            counts.finished += truth.iterations;
            counts.interrupted += truth.interrupted_iterations;
        }
        counts
    }

    /// Checks the number of requests in a result. It is at most what was sent, and at least what
    /// gates have acknowledged. Unless metrics were lost, it equals the sum of each attempt's
    /// deltas up to the last one that the end of its part lists.
    /// A delta is a numbered message with an attempt's metrics since the previous one.
    fn check_request_total(
        &self,
        world: WorldView<'_>,
        id: JobId,
        job: &Job,
        result: &JobResult,
    ) -> CheckResult {
        let requests = result.summary.totals.requests;
        let executed = self.requests_sent(id);
        if requests > executed {
            return Err(violation!(
                TruthfulCounts,
                "{id} counts {requests} requests, {executed} were sent"
            ));
        }

        let mut accounted = 0;
        let mut acknowledged = 0;
        let mut has_all_parts = true;
        let mut has_lost_workers = false;
        // A part is the job's share in one datacenter.
        for (_, end) in &job.parts {
            let Some(end) = end else {
                return Err(violation!(Unnumbered, "{id} ended before its parts"));
            };
            // A part is missing if its datacenter never reported its end.
            has_all_parts &= !end.is_missing;
            for (attempt, DeltaSeq(last)) in &end.attempts {
                let Some(truth) = self.attempts.get(attempt) else { continue };
                accounted += truth.requests_reported_through(*last);
                // `truth.acknowledged` is the number of the last delta that a gate acknowledged.
                acknowledged += truth.requests_reported_through(truth.acknowledged.min(*last));
                has_lost_workers |= may_have_undelivered_metrics(world, truth);
            }
        }

        if requests < acknowledged {
            return Err(violation!(
                Durability,
                "{id} counts {requests} requests, {acknowledged} were acknowledged"
            ));
        }

        // The leader that had a worker's last metrics may crash while the worker is dead or cut
        // off. The metrics are then missing, and the result is marked as partial.
        let is_excused = has_lost_workers && result.summary.partial && requests < accounted;
        if has_all_parts && requests != accounted && !is_excused {
            return Err(violation!(
                TruthfulCounts,
                "{id} counts {requests} requests, its attempts account for {accounted}"
            ));
        }
        Ok(())
    }
}

/// The number of datacenters that a job asked for, including those that it did not get.
fn requested_datacenters(job: &Job, plan: &Plan) -> usize {
    let kept = job.latest_parts().count();
    match &plan.run.datacenters {
        Datacenters::Choose(count) => kept.max(usize::from(*count)),
        Datacenters::All | Datacenters::Named(_) => kept + job.left_out.len(),
    }
}

/// Checks that the requests by worker, by outcome, by step, and over time add up to the total.
fn check_breakdowns(id: JobId, result: &JobResult) -> CheckResult {
    let totals = &result.summary.totals;
    let requests = totals.requests;

    let identified = result.summary.workers.iter().filter(|row| row.workers > 0);
    let by_worker: u64 = identified.map(|row| row.requests).sum();
    if by_worker != requests {
        return Err(violation!(
            LoadAccounted,
            "{id} has {requests} requests, {by_worker} by worker"
        ));
    }

    let outcomes: u64 = totals.outcomes.values().sum();
    let steps: u64 = result.summary.steps.iter().map(|step| step.totals.requests).sum();
    let series: u64 = result.series.iter().map(|point| point.stats.requests()).sum();
    if [outcomes, steps, series] != [requests; 3] {
        return Err(violation!(
            LoadAccounted,
            "{id} has {requests} requests, {outcomes} by outcome, {steps} by step, \
                 {series} over time"
        ));
    }
    check_stages(id, result)
}

/// The stages add up to the accounts of the workflows that have a schedule.
fn check_stages(id: JobId, result: &JobResult) -> CheckResult {
    // The account of a test that runs until it is stopped leaves out the load after the stop.
    if result.plan.policies.runs_until_stopped {
        return Ok(());
    }

    let JobResult { plan, summary, .. } = result;
    for kind in [LoadKind::Looping, LoadKind::Arrivals] {
        let (mut planned, mut missing) = (0.0, 0.0);
        for stage in &summary.stages {
            let load =
                if kind == LoadKind::Looping { stage.vus } else { stage.rate }.unwrap_or_default();
            let seconds = Duration::from_millis(stage.to_ms - stage.from_ms).as_secs_f64();
            planned += load.planned * seconds;
            missing += (load.planned - load.actual) * seconds;
        }

        let workflows = plan.workflows.iter().zip(&result.workflow_starts_ms).zip(&summary.account);
        let accounts: Vec<_> = workflows
            .filter(|((workflow, start), _)| workflow.load.kind() == kind && start.is_some())
            .map(|(_, account)| account)
            .collect();
        let all_planned: f64 = accounts.iter().map(|account| account.planned).sum();
        let all_missing: f64 = accounts.iter().map(|account| account.missing).sum();

        // The times of stages are rounded to milliseconds.
        let margin = 0.01 + all_planned * 0.002;
        let adds_up =
            (planned - all_planned).abs() < margin && (missing - all_missing).abs() < margin;
        if !summary.stages.is_empty() && !adds_up {
            let stages = &summary.stages;
            return Err(violation!(
                AccountAddsUp,
                "{id} has the stages {stages:?}, but {accounts:?}"
            ));
        }
    }
    Ok(())
}

/// Whether an attempt's worker is cut off, has crashed, or still holds metrics. The last case
/// occurs if the managers kept crashing until the wait for the metrics timed out.
fn may_have_undelivered_metrics(world: WorldView<'_>, attempt: &AttemptTruth) -> bool {
    let Some((node, boot)) = attempt.runs_on else { return false };
    let Some(host) = world.hosts.get(&node) else { return true };

    let is_cut_off = world.cuts.iter().any(|(from, to)| *from == node || *to == node);
    let has_crashed = !host.is_up() || host.boot != boot;
    is_cut_off || has_crashed || host.worker().is_some_and(|worker| worker.outbox_bytes() > 0)
}
