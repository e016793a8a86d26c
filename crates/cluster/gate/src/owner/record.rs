//! Collects the record of a job from the ledger, the reports, and the metrics. All that follows from
//! it is in [`hyperscale_analysis`].

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{PartIndex, WorkflowIndex};
use hyperscale_record::{
    Commands, DatacenterReport, Direction, PartOutcome, PartRecord, PartRole, RunRecord, Scaling,
};
use hyperscale_wire::{InheritedProgress, PartReport};

use crate::datacenters::NodeNames;
use crate::owner::OwnedJob;
use crate::state::{Job, PartEnd, Target};

impl OwnedJob {
    /// The record of the running job at the job time `now`. It borrows all that is large.
    pub(super) fn record<'a>(&'a self, state: &'a Job, now: Duration) -> RunRecord<'a> {
        let parts = (0..).map(PartIndex).zip(&state.parts);
        let parts = parts
            .map(|(index, (target, end))| self.part_record(state, index, target, end.as_ref()));

        RunRecord {
            job: self.id,
            client: state.key.client.clone(),
            plan: Arc::clone(&self.plan),
            started: state.started,
            now,
            end: None,
            parts: parts.collect(),
            left_out: state.left_out.clone(),
            commands: commands_of(state),
            statistics: Cow::Borrowed(&self.statistics),
            events: Cow::Borrowed(&self.events),
            last_event: self.last_event,
            thresholds: self.threshold_history.clone(),
            aborted_by: state.failed_threshold.clone(),
            node_names: Cow::Owned(BTreeMap::new()),
        }
    }

    /// The same for people, who know a lost worker by its name.
    pub(super) fn record_with_names<'a>(
        &'a self,
        state: &'a Job,
        now: Duration,
        names: &'a NodeNames,
    ) -> RunRecord<'a> {
        RunRecord { node_names: Cow::Borrowed(names.all()), ..self.record(state, now) }
    }

    pub(super) fn reports(&self) -> impl Iterator<Item = &PartReport> {
        self.parts.iter().filter_map(|part| part.report.as_ref())
    }

    fn part_record<'a>(
        &'a self,
        state: &Job,
        index: PartIndex,
        target: &Target,
        end: Option<&'a PartEnd>,
    ) -> PartRecord<'a> {
        let progress = self.parts.get(usize::from(index.0));
        let report = progress.and_then(|progress| progress.report.as_ref());
        let role = if target.cleanup.is_some() {
            PartRole::Cleanup
        } else if state.is_moved(index) {
            PartRole::Moved
        } else {
            PartRole::Load
        };
        let workflows = (0..).map(WorkflowIndex).take(self.plan.workflows.len());
        let (interrupted, rows) = match (end, report) {
            (Some(end), _) => (&end.interrupted[..], &end.rows[..]),
            (None, Some(report)) => (&report.interrupted[..], &report.rows[..]),
            (None, None) => Default::default(),
        };

        PartRecord {
            index,
            datacenter: target.datacenter.clone(),
            slice: target.slice.clone(),
            role,
            disowned: workflows
                .filter(|workflow| !state.is_responsible(index, *workflow))
                .collect(),
            work_pools: target.work_pools.clone(),
            continues: (target.continues.as_ref())
                .map(|(part, workflows)| (*part, workflows.iter().map(without_values).collect())),
            report: report.map(DatacenterReport::from),
            interrupted: Cow::Borrowed(interrupted),
            rows: rows.to_vec(),
            directed_until: report
                .and_then(|report| state.direction.included_until(report.steering_version)),
            peak_workers: progress.map_or(0, |progress| progress.peak_workers),
            peak_cores: progress.map_or(0, |progress| progress.peak_cores),
            wait_reasons: progress.map(|it| it.wait_reasons.clone()).unwrap_or_default(),
            outcome: end.map(|end| PartOutcome {
                status: end.status.clone(),
                is_missing: end.is_missing,
                loss: end.loss,
                last_deltas: Cow::Borrowed(&end.attempts),
                late_requests: end.late_requests,
            }),
        }
    }
}

/// The values that a workflow has published can be private.
fn without_values(progress: &InheritedProgress) -> InheritedProgress {
    match progress {
        InheritedProgress::Ended { started, status, at, .. } => InheritedProgress::Ended {
            started: *started,
            status: status.clone(),
            at: *at,
            published: BTreeMap::new(),
        },
        InheritedProgress::Waiting | InheritedProgress::Running { .. } => progress.clone(),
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
        records: Cow::Borrowed(&job.direction.records),
        last_command: job.direction.job_time,
        end: job.direction.end,
    });
    Commands { scalings, direction }
}
