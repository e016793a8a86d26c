//! Decides how many workers a part waits for, if its test asks for a number of workers.
//!
//! A job waits for its workers before it sends any load, so that an autoscaler can start them. It
//! also waits for workers that are busy with other jobs. But it never waits for a worker that it
//! has lost: with `--workers 2`, the survivor runs all later workflows.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::{NodeId, Time};
use hyperscale_wire::Lack;

use super::part_placement::ReadyPart;
use crate::core_pool::CorePool;
use crate::refusals::attempts_of;
use crate::sizing::useful_cores;
use crate::{Leadership, Manager};

/// Time for the workers to find a new leader. Until then, an absent worker is probably not lost.
const WORKERS_REPORT_WITHIN: Duration = Duration::from_secs(3);

impl Manager {
    /// The number of workers over which a part must spread its load, as far as it has VUs for them.
    ///
    /// # Errors
    ///
    /// If the part must not begin, because too few workers have joined.
    pub(super) fn workers_required(
        &self,
        now: Time,
        pool: &CorePool,
        ready: &ReadyPart<'_>,
    ) -> Result<u32, Lack> {
        let ReadyPart { id, part, plan, .. } = *ready;
        let Some(requested) = plan.run.workers else { return Ok(0) };

        let fit = pool.fit_workers(self.claimant(id, part, plan));
        let present = u32::try_from(fit.len()).unwrap_or(u32::MAX);
        let lost = self.former_workers(now, ready).difference(&fit).count();
        let remaining = requested.saturating_sub(u32::try_from(lost).unwrap_or(u32::MAX)).max(1);

        // A part can inherit started workflows from a datacenter that was given up.
        let has_begun = part.has_placed_workflows()
            || part.workflows.iter().any(|workflow| workflow.started.is_some());
        if has_begun {
            let is_new_leader = matches!(
                &self.leadership,
                Leadership::Leading(leading) if now < leading.since + WORKERS_REPORT_WITHIN
            );
            return Ok(if is_new_leader { requested } else { remaining.min(present) });
        }

        // A setup needs only one worker. But after it, the job would no longer wait for the others.
        let widest = plan.workflows.iter().map(|planned| useful_cores(&planned.load, &part.slice));
        if present < remaining.min(widest.max().unwrap_or(0)) {
            return Err(Lack::Workers);
        }
        Ok(remaining)
    }

    /// The workers that a part has used, and those that have gone away since its job was submitted.
    fn former_workers(&self, now: Time, ready: &ReadyPart<'_>) -> BTreeSet<NodeId> {
        let ReadyPart { id, part, plan, .. } = *ready;
        let mut former: BTreeSet<NodeId> =
            attempts_of(part).map(|attempt| attempt.worker).collect();

        // The gate's clock has dated the job. If that clock is wrong, only this estimate suffers.
        let submitted = id.job.created().as_millis();
        let before_start = part.started.map_or(0, |at| at.as_millis().saturating_sub(submitted));
        let age = Duration::from_millis(before_start) + self.elapsed(now, id).unwrap_or_default();

        for (&worker, view) in &self.workers {
            let Some(report) = &view.report else { continue };
            let is_capable =
                report.capabilities.as_ref().is_none_or(|supported| supported.covers(&plan.needs));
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
