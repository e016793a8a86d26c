//! Collects the facts of a job from the ledger, the reports, and the metrics. All that follows from
//! them is in [`hyperscale_results::timeline`].

use std::time::Duration;

use hyperscale_model::{PartIndex, WorkflowIndex};
use hyperscale_results::timeline::{
    Commands, Direction, Facts, JobProgress, PartFacts, PartOutcome, PartRole, Scaling, Timeline,
};
use hyperscale_wire::{PartReport, WorkflowReport};

use crate::owner::OwnedJob;
use crate::state::{Job, PartEnd, Target};

impl OwnedJob {
    /// The timeline of the job at the job time `now`.
    pub(super) fn timeline<'a>(
        &'a self,
        state: &'a Job,
        now: Duration,
        progress: JobProgress,
    ) -> Timeline<'a> {
        let parts = (0..).map(PartIndex).zip(&state.parts);
        let parts =
            parts.map(|(index, (target, end))| self.part_facts(state, index, target, end.as_ref()));

        Timeline::of(Facts {
            job: self.id,
            plan: &self.plan,
            now,
            progress,
            parts: parts.collect(),
            left_out: state.left_out.iter().map(|absent| absent.datacenter.as_str()).collect(),
            commands: commands_of(state),
            measured: self.statistics.measurements(),
        })
    }

    /// The timeline of the job while it runs.
    pub(super) fn live_timeline<'a>(&'a self, state: &'a Job, now: Duration) -> Timeline<'a> {
        self.timeline(state, now, JobProgress::Running)
    }

    pub(super) fn reports(&self) -> impl Iterator<Item = &PartReport> {
        self.parts.iter().filter_map(|part| part.report.as_ref())
    }

    /// The reports of one workflow from all datacenters.
    pub(super) fn workflow_reports(&self, index: usize) -> impl Iterator<Item = &WorkflowReport> {
        self.reports().filter_map(move |report| report.workflows.get(index))
    }

    fn part_facts<'a>(
        &'a self,
        state: &Job,
        index: PartIndex,
        target: &'a Target,
        end: Option<&'a PartEnd>,
    ) -> PartFacts<'a> {
        let report = self.report(usize::from(index.0));
        let role = if target.cleanup.is_some() {
            PartRole::Cleanup
        } else if state.is_moved(index) {
            PartRole::Moved
        } else {
            PartRole::Load
        };
        let workflows = (0..).map(WorkflowIndex).take(self.plan.workflows.len());

        PartFacts {
            index,
            datacenter: target.datacenter.as_str(),
            slice: &target.slice,
            role,
            disowned: workflows
                .filter(|workflow| !state.is_responsible(index, *workflow))
                .collect(),
            work_pools: &target.work_pools,
            continues: target.continues.as_ref().map(|(part, progress)| (*part, &progress[..])),
            report,
            interrupted: match end {
                Some(end) => &end.interrupted,
                None => report.map_or(&[], |report| &report.interrupted),
            },
            directed_until: report
                .and_then(|report| state.direction.included_until(report.steering_version)),
            outcome: end.map(|end| PartOutcome {
                status: &end.status,
                is_missing: end.is_missing,
                last_deltas: &end.attempts,
                rows: &end.rows,
            }),
        }
    }
}

fn commands_of(job: &Job) -> Commands<'_> {
    let mut scalings = Vec::new();
    for (version, steer) in &job.steers {
        let at = steer.job_time(job.started);
        for &(workflow, level) in &steer.amounts {
            scalings.push(Scaling { version: *version, at, workflow, level });
        }
    }

    let direction = (!job.direction.is_unused()).then(|| Direction {
        records: &job.direction.records,
        last_command: job.direction.job_time,
        is_finished: job.direction.is_finished(),
    });
    Commands { scalings, direction }
}
