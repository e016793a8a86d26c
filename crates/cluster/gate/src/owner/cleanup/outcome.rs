//! The effects of cleanup parts on a job's status, events, times, and warnings.
//!
//! The leader of a cleanup part reports all workflows of the plan, including the inherited ones.
//! These have run elsewhere, and must not count a second time.

use std::time::Duration;

use hyperscale_model::{EndStatus, JobId, PartId, PartIndex, Time, WorkflowIndex};
use hyperscale_plan::Plan;
use hyperscale_wire::{InheritedProgress, PartReport, WorkflowState};

use crate::Gate;
use crate::owner::OwnedJob;
use crate::owner::placement_notes::workflow_name;
use crate::state::{Cleanup, Job};

/// The status of a cleanup part, from the workflows that it has run itself.
pub(in crate::owner) fn cleanup_status(cleanup: &Cleanup, report: &PartReport) -> EndStatus {
    EndStatus::combine(cleanup.own_workflows().filter_map(|index| {
        let workflow = report.workflows.get(usize::from(index.0))?;
        let WorkflowState::Ended(status) = &workflow.state else { return None };
        Some(status)
    }))
}

/// The state before the first report of a cleanup part, from which only its own workflows differ.
pub(in crate::owner) fn report_before_cleanup(cleanup: &Cleanup, first: &PartReport) -> PartReport {
    let mut before = PartReport { interrupted: Vec::new(), ..first.clone() };
    for (workflow, index) in before.workflows.iter_mut().zip((0..).map(WorkflowIndex)) {
        if cleanup.includes(index) {
            workflow.state = WorkflowState::Waiting;
        }
    }
    before
}

impl OwnedJob {
    /// Makes the time between the load and a cleanup part a wait, so that it lowers no rate. Load in
    /// a lost datacenter ends with its last report, and a workflow keeps its times only in the part
    /// that is responsible for it.
    pub(in crate::owner) fn drop_wait_for_cleanup(&mut self, job: &Job) {
        if !job.is_cleaning_up() {
            return;
        }

        for (progress, part) in self.parts.iter_mut().zip((0..).map(PartIndex)) {
            let Some(report) = &mut progress.report else { continue };
            for (workflow, index) in report.workflows.iter_mut().zip((0..).map(WorkflowIndex)) {
                if job.is_responsible(part, index) {
                    let last_seen = report.job_time.max(workflow.started).unwrap_or_default();
                    workflow.ended.get_or_insert(last_seen);
                } else {
                    workflow.started = None;
                    workflow.ended = Some(Duration::ZERO);
                }
            }
        }
    }
}

impl Gate {
    /// Warnings about workflows that should run once, and may have run twice or not at all.
    pub(in crate::owner) fn cleanup_warnings(&self, now: Time, id: JobId) -> Vec<String> {
        let Some(job) = self.state.jobs.get(&id) else { return Vec::new() };
        let Some(owned) = self.owned_jobs.get(&id) else { return Vec::new() };

        let mut warnings = Vec::from_iter(self.lost_attachment_warning(now, id));
        for part in job.latest_parts().chain(job.cleanup_parts()) {
            warnings.extend(takeover_warnings(&owned.plan, job, part));

            let leftover = self.leftover(now, PartId { job: id, part });
            let Some(undone) = leftover.and_then(|leftover| leftover.cleanup(|_| true)) else {
                continue;
            };
            for index in undone.own_workflows().filter(|index| job.is_responsible(part, *index)) {
                warnings.push(format!(
                    "`{}` is not known to have run in {}, and no other datacenter could take it \
                     over; check whether the target needs cleaning up",
                    workflow_name(&owned.plan, index),
                    datacenter_name(job, part)
                ));
            }
        }
        warnings
    }
}

/// Warnings about the work that a cleanup part has taken over. Other parts have none.
fn takeover_warnings(plan: &Plan, job: &Job, part: PartIndex) -> Vec<String> {
    let Some(cleanup) = job.cleanup(part) else { return Vec::new() };

    let mut warnings = Vec::new();
    for &index in &cleanup.possibly_repeated {
        warnings.push(format!(
            "`{}` may have run twice: {} took it over from {}, which may have run it too",
            workflow_name(plan, index),
            datacenter_name(job, part),
            datacenter_name(job, cleanup.from)
        ));
    }

    if lacks_setup_data(plan, cleanup) && job.cleanup_after(part).is_none() {
        warnings.push(
            "the end of the setup was never reported, so the teardown did not get its data; check \
             whether the target needs cleaning up"
                .to_owned(),
        );
    }
    warnings
}

fn datacenter_name(job: &Job, part: PartIndex) -> &str {
    job.target(part).map_or("", |target| target.datacenter.as_str())
}

/// Whether the values of the setup were lost with its datacenter.
fn lacks_setup_data(plan: &Plan, cleanup: &Cleanup) -> bool {
    plan.workflows.iter().zip(&cleanup.workflows).any(|(workflow, inherited)| {
        let InheritedProgress::Ended { status, published, .. } = inherited else { return false };
        workflow.is_setup()
            && !workflow.publish.is_empty()
            && *status == EndStatus::TimedOut
            && published.is_empty()
    })
}
