//! Decides when a job with `best_effort` stops waiting for a silent datacenter.
//!
//! A datacenter that responds is never given up here, however slow it is: its last requests may be
//! the ones that fail the test.

use std::time::Duration;

use hyperscale_model::{DatacenterId, PartId, PartIndex, Time, WorkflowIndex};
use hyperscale_plan::Load;
use hyperscale_wire::PartReport;

use crate::Gate;
use crate::state::PartEnd;

impl Gate {
    /// Updates the time since which a part's datacenter has been silent, and returns its length.
    ///
    /// The silence counts from when this owner noticed it. A gate that was frozen or has just started
    /// has heard nothing for long, although the datacenter responds.
    pub(super) fn track_silence(&mut self, now: Time, part: PartId) -> Option<Duration> {
        let target = self.state.jobs.get(&part.job)?.target(part.part)?;
        let is_responding = self.is_responding(now, &target.datacenter);

        let progress = self.part_progress_mut(part)?;
        progress.silent_since = (!is_responding).then(|| progress.silent_since.unwrap_or(now));
        progress.silent_since.map(|since| now.since(since))
    }

    /// Whether a job with `best_effort` may give up a silent part: it has waited long enough, and
    /// enough other datacenters have finished or cannot continue because of it.
    pub(super) fn is_best_effort_met_without(
        &self,
        now: Time,
        part: PartId,
        silence: Duration,
    ) -> bool {
        let Some(job) = self.state.jobs.get(&part.job) else { return false };
        let Some(owned) = self.owned_jobs.get(&part.job) else { return false };
        let Some(effort) = owned.plan.run.best_effort else { return false };
        if silence < effort.deadline {
            return false;
        }

        let finished = job.current_parts().filter(|&other| {
            let progress = owned.parts.get(usize::from(other.0));
            // Ends that were reported to a previous owner are only in the ledger.
            job.part_end(other).is_some_and(PartEnd::has_reported)
                || progress.is_some_and(|progress| progress.reported_end.is_some())
                || self.is_past_shared_load(now, PartId { part: other, ..part })
                || self.is_held_up_by_silent_part(now, other, part)
        });
        finished.count() >= usize::from(effort.min_datacenters)
    }

    /// Whether a part runs nothing, and waits for a workflow to end in a datacenter that is silent.
    fn is_held_up_by_silent_part(&self, now: Time, waiting: PartIndex, silent: PartId) -> bool {
        let Some(job) = self.state.jobs.get(&silent.job) else { return false };
        let Some(owned) = self.owned_jobs.get(&silent.job) else { return false };
        let Some((target, None)) = job.parts.get(usize::from(waiting.0)) else { return false };
        let Some(report) = owned.report(usize::from(waiting.0)) else { return false };
        if !self.is_shared(silent.job) || !self.is_responding(now, &target.datacenter) {
            return false;
        }

        let silent_report = owned.report(usize::from(silent.part.0));
        let is_idle = report
            .workflows
            .iter()
            .all(|workflow| workflow.started.is_none() || workflow.ended.is_some());
        let workflows = owned.plan.workflows.iter().zip(&report.workflows);
        let mut awaited = workflows
            .filter(|(_, reported)| reported.ended.is_none())
            .flat_map(|(planned, _)| &planned.after.workflows);
        is_idle
            && awaited.any(|&workflow| {
                has_ended(report, workflow)
                    && silent_report.is_none_or(|report| !has_ended(report, workflow))
            })
    }

    /// Whether an open part has sent its share of the load, and its datacenter still responds.
    ///
    /// Such a part counts as finished. It cannot end before the others, because the teardown waits
    /// for the load in all datacenters.
    fn is_past_shared_load(&self, now: Time, part: PartId) -> bool {
        let Some(job) = self.state.jobs.get(&part.job) else { return false };
        let Some(owned) = self.owned_jobs.get(&part.job) else { return false };
        let index = usize::from(part.part.0);
        let Some((target, None)) = job.parts.get(index) else { return false };
        let Some(report) = owned.report(index) else { return false };

        let workflows = owned.plan.workflows.iter().zip(&report.workflows);
        let mut loads =
            workflows.filter(|(planned, _)| !matches!(planned.load, Load::Once { .. })).peekable();
        let is_load_over =
            loads.peek().is_some() && loads.all(|(_, reported)| reported.ended.is_some());

        self.is_shared(part.job) && is_load_over && self.is_responding(now, &target.datacenter)
    }

    fn is_responding(&self, now: Time, datacenter: &DatacenterId) -> bool {
        // A gate that has restarted has no status of a datacenter that was lost earlier.
        self.datacenters.status_of(datacenter).is_some()
            && self.datacenters.silence(now, datacenter).is_none()
    }
}

fn has_ended(report: &PartReport, workflow: WorkflowIndex) -> bool {
    report.workflows.get(usize::from(workflow.0)).is_some_and(|workflow| workflow.ended.is_some())
}
