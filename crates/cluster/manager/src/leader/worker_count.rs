//! Decides how many workers a part waits for, if its test asks for a number of workers.
//!
//! Before it begins, a job waits until enough workers have a free core, so that an autoscaler can
//! start them. It does not wait for a worker that it has lost. Once it has begun in any datacenter,
//! each workflow takes the workers that have room, and the report warns if those are too few.

use std::collections::BTreeSet;
use std::iter::once;
use std::time::Duration;

use hyperscale_model::{NodeId, PartId, Time};
use hyperscale_plan::Plan;
use hyperscale_wire::Lack;

use super::part_placement::ReadyPart;
use super::worker_shortfall::workers_wanted;
use crate::core_pool::{Claimant, CorePool};
use crate::state::Part;
use crate::{Leadership, Manager};

/// Time for the workers to find a new leader. Until then, an absent worker is probably not lost.
const WORKERS_REPORT_WITHIN: Duration = Duration::from_secs(3);

impl Manager {
    /// The number of workers over which a part must spread its load, as far as it has VUs for them.
    ///
    /// # Errors
    ///
    /// If the part must not begin, because it could not get the workers for its widest workflow.
    pub(super) fn workers_required(
        &self,
        now: Time,
        pool: &CorePool,
        ready: &ReadyPart<'_>,
    ) -> Result<u32, Lack> {
        let ReadyPart { id, part, plan, .. } = *ready;
        let Some(requested) = plan.run.workers else { return Ok(0) };

        if has_begun(part) {
            let is_new_leader = matches!(
                &self.leadership,
                Leadership::Leading(leading) if now < leading.since + WORKERS_REPORT_WITHIN
            );
            return Ok(if is_new_leader { requested } else { 0 });
        }

        // A setup needs only one worker. But after it, the job would not wait for the others.
        let claimant = Claimant::of(id, part, plan);
        let expected = self.workers_expected(now, pool, id, part, plan);
        let needed_later = expected.min(workers_of_widest_workflow(part, plan));
        if pool.allowance(claimant) < needed_later {
            return Err(Lack::Allowance);
        }
        if count(pool.eligible_workers(claimant).iter()) < needed_later {
            return Err(Lack::Workers);
        }
        Ok(expected)
    }

    /// The number of workers that a test asks for, less the lost ones that no other can replace.
    pub(super) fn workers_expected(
        &self,
        now: Time,
        pool: &CorePool,
        id: PartId,
        part: &Part,
        plan: &Plan,
    ) -> u32 {
        let Some(requested) = plan.run.workers else { return 0 };

        let fit = pool.fit_workers(Claimant::of(id, part, plan));
        let present = count(fit.iter());
        let lost = count(self.former_workers(now, id, part, plan).difference(&fit));

        requested.saturating_sub(lost).max(requested.min(present)).max(1)
    }

    /// The workers that have gone away since the job of a part was submitted.
    fn former_workers(&self, now: Time, id: PartId, part: &Part, plan: &Plan) -> BTreeSet<NodeId> {
        // The gate's clock has dated the job. If that clock is wrong, only this estimate suffers.
        let submitted = id.job.created().as_millis();
        let before_start = part.started.map_or(0, |at| at.as_millis().saturating_sub(submitted));
        let age = Duration::from_millis(before_start) + self.elapsed(now, id).unwrap_or_default();

        let mut former = BTreeSet::new();
        for (&worker, view) in &self.workers {
            let Some(report) = &view.report else { continue };
            let is_capable = report.capabilities.covers(&plan.needs);
            // A dismissed worker has restarted under a new ID, or an operator has removed it.
            let is_gone = !view.is_dismissed && (report.is_draining || !self.is_alive(now, view));
            // For the length of a lease, a user may still see a dead worker in the list of nodes.
            let was_known = now.since(view.last_heard) < age + self.config.execution_lease;
            if is_capable && is_gone && was_known {
                former.insert(worker);
            }
        }
        former
    }
}

/// Whether a job has begun here, in a datacenter that shares it, or in one that was given up.
pub(super) fn has_begun(part: &Part) -> bool {
    part.workflows.iter().any(|workflow| {
        workflow.is_placed() || workflow.started.is_some() || workflow.settled.is_some()
    })
}

/// The most workers that one of the remaining workflows of a part asks for.
pub(super) fn workers_of_widest_workflow(part: &Part, plan: &Plan) -> u32 {
    let workflows = part.workflows.iter().zip(&plan.workflows);
    let remaining = workflows.filter(|(workflow, _)| workflow.ended.is_none());
    remaining.map(|(_, planned)| workers_wanted(part, plan, once(planned))).max().unwrap_or(0)
}

fn count(workers: impl Iterator) -> u32 {
    u32::try_from(workers.count()).unwrap_or(u32::MAX)
}
