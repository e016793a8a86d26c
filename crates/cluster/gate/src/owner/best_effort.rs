//! Decides when a job with `best_effort` stops waiting for a datacenter.

use std::time::Duration;

use hyperscale_model::{PartId, Time};
use hyperscale_plan::Load;

use crate::Gate;
use crate::state::PartEnd;

impl Gate {
    /// Whether a job with `best_effort` may give up a part: it has waited long enough, and enough
    /// datacenters have finished.
    pub(super) fn is_best_effort_met_without(
        &self,
        now: Time,
        part: PartId,
        elapsed: Duration,
    ) -> bool {
        let Some(job) = self.state.jobs.get(&part.job) else { return false };
        let Some(owned) = self.owned_jobs.get(&part.job) else { return false };
        let Some(effort) = owned.plan.run.best_effort else { return false };
        if elapsed < effort.deadline || self.is_past_shared_load(now, part) {
            return false;
        }

        let finished = job.current_parts().filter(|&other| {
            let progress = owned.parts.get(usize::from(other.0));
            // Ends that were reported to a previous owner are only in the ledger.
            job.part_end(other).is_some_and(PartEnd::has_reported)
                || progress.is_some_and(|progress| progress.reported_end.is_some())
                || self.is_past_shared_load(now, PartId { part: other, ..part })
        });
        finished.count() >= usize::from(effort.min_datacenters)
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

        // A gate that has restarted has no status of a datacenter that was lost earlier.
        let responds = self.datacenters.status_of(&target.datacenter).is_some()
            && self.datacenters.silence(now, &target.datacenter).is_none();
        self.is_shared(part.job) && is_load_over && responds
    }
}
