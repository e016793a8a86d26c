//! The job time that the counted metrics cover, which is the time by which rates must be divided.
//!
//! Metrics lag behind the job time by at least the open window. In turn, a leader records the end
//! of a workflow late if it was down, or had to wait for the lease of a lost worker.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::{
    AttemptId, AttemptNumber, EndStatus, PartId, ShardId, ShardIndex, WorkflowIndex,
};
use hyperscale_plan::LoadKind;
use hyperscale_wire::{PartReport, WorkflowState};

use crate::owner::OwnedJob;
use crate::state::Job;
use crate::statistics::ReportedRun;

/// An end that is recorded within this time after the last window is on time. It is then more
/// precise than the windows.
const END_RECORDED_WITHIN: Duration = Duration::from_millis(500);

/// Time for which the last windows of a workflow are still expected after its recorded end.
const LAST_WINDOWS_WITHIN: Duration = Duration::from_secs(10);

impl OwnedJob {
    /// The job time at which the load of a workflow ended in the datacenter of a report.
    pub(super) fn actual_end(&self, report: &PartReport, index: usize) -> Option<Duration> {
        let recorded = report.workflows.get(index)?.ended?;
        let earlier = self.end_before(recorded, report, index);
        Some(earlier.map_or(recorded, |end| end.min(recorded)))
    }

    /// The job time at which the last workflow ended or fell silent; `None` if none has ended.
    pub(in crate::owner) fn last_actual_end(&self) -> Option<Duration> {
        let ends = self.reports().flat_map(|report| {
            (0..report.workflows.len()).filter_map(move |index| self.actual_end(report, index))
        });
        Some(ends.max()?.max(self.unfinished_until()))
    }

    /// The job time until which workflows without a reported end are known to have run. A lost
    /// datacenter never reports their ends, but their metrics count.
    pub(in crate::owner) fn unfinished_until(&self) -> Duration {
        let mut until = Duration::ZERO;
        for report in self.reports() {
            let workflows = report.workflows.iter().zip((0..).map(WorkflowIndex));
            for (workflow, index) in workflows.filter(|(workflow, _)| workflow.ended.is_none()) {
                let metrics_end = self.workflow_runs(report.part, index).map(|run| run.until).max();
                until = until.max(metrics_end.or(workflow.started).unwrap_or_default());
            }
        }
        until
    }

    /// The end of a workflow according to its metrics, if they prove that `recorded` is late.
    fn end_before(
        &self,
        recorded: Duration,
        report: &PartReport,
        index: usize,
    ) -> Option<Duration> {
        let workflow = report.workflows.get(index)?;
        let started = workflow.started?;
        let runs = self.workflow_runs(report.part, WorkflowIndex(u16::try_from(index).ok()?));
        let last = runs.max_by_key(|run| (run.until, run.has_ended))?;
        if !last.has_ended || recorded <= last.until + END_RECORDED_WITHIN {
            return None;
        }

        let load = &self.plan.workflows.get(index)?.load;
        let has_completed = workflow.state == WorkflowState::Ended(EndStatus::Completed);
        if !has_completed || load.kind() == LoadKind::Iterations {
            return Some(last.until.max(started));
        }

        // Load that is missing before the planned end must lower the rates. Within the last window,
        // the planned end is also the best estimate.
        let planned_end = report.pauses.job_time(started, load.duration())?;
        let has_overrun = last.until > planned_end + self.statistics.series().window();
        Some(if has_overrun { last.until } else { planned_end })
    }

    /// The earliest job time from which metrics are still expected, if any are. An attempt is not
    /// waited for once its leader has reported it as lost.
    pub(in crate::owner) fn metrics_awaited_from(
        &self,
        job: &Job,
        elapsed: Duration,
    ) -> Option<Duration> {
        let running: BTreeSet<AttemptId> = self.running_attempts(job).into_iter().collect();
        let window = self.statistics.series().window();

        let mut awaited = Vec::new();
        for report in self.reports() {
            let is_open = job.part_end(report.part.part).is_none();
            for (workflow, index) in report.workflows.iter().zip((0..).map(WorkflowIndex)) {
                let Some(started) = workflow.started else { continue };
                let runs = || self.workflow_runs(report.part, index);

                match workflow.ended {
                    None if is_open => {
                        // An attempt is unknown until it reports, so a first window may lack some.
                        let newest = runs().map(|run| run.until).max().unwrap_or(started);
                        awaited.push(if newest > started + window { newest } else { started });

                        let live = runs().filter(|run| running.contains(&run.attempt));
                        awaited.extend(live.map(|run| run.until));
                    }
                    Some(ended) if elapsed < ended + LAST_WINDOWS_WITHIN => {
                        awaited.extend(runs().filter(|run| !run.has_ended).map(|run| run.until));
                    }
                    Some(_) | None => {}
                }
            }
        }
        awaited.into_iter().min()
    }

    /// The attempts of a workflow in one datacenter that have reported metrics.
    fn workflow_runs(
        &self,
        part: PartId,
        workflow: WorkflowIndex,
    ) -> impl Iterator<Item = ReportedRun<'_>> {
        let shard = ShardId { job: part.job, part: part.part, workflow, shard: ShardIndex(0) };
        let runs = self.statistics.runs_from(AttemptId { shard, number: AttemptNumber(0) });
        runs.take_while(move |run| {
            run.attempt.shard.part_id() == part && run.attempt.shard.workflow == workflow
        })
    }
}
