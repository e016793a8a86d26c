//! Checks that a job whose setup has run also runs its teardown.

use hyperscale_gate::state::Job;
use hyperscale_model::{EndStatus, JobId, Time, WorkflowIndex};
use hyperscale_plan::{Plan, Workflow};
use hyperscale_wire::StopMode;

use super::{Oracle, WorldView};
use crate::invariant::{CheckResult, violation};
use crate::scenario::datacenter_name;

impl Oracle {
    /// Records the datacenters in which no capable worker has a core for an unfinished job.
    pub(super) fn record_room_for_cleanup(&mut self, world: WorldView<'_>) {
        for (&job, truth) in self.jobs.iter_mut().filter(|(_, truth)| truth.ended.is_none()) {
            let Some(plan) = &truth.plan else { continue };

            for dc_index in 0..self.committed.len() {
                let mut capable = world
                    .workers_at(Some(dc_index))
                    .filter(|host| !host.is_leaving && host.profile.can_run(plan))
                    .peekable();
                if capable.peek().is_none() {
                    truth.lacked_workers_at.insert(dc_index, world.now);
                }

                let has_room = capable.any(|host| {
                    host.free_cores() > 0 || host.engine_attempts().all(|id| id.shard.job == job)
                });
                if !has_room {
                    truth.lacked_room_in.insert(datacenter_name(dc_index));
                }
            }
        }
    }

    /// LIV-5: the teardown of a job that has just ended has run, if any datacenter could run it.
    pub(super) fn check_cleanup(&self, now: Time, id: JobId, job: &Job) -> CheckResult {
        let Some(truth) = self.jobs.get(&id) else { return Ok(()) };
        let Some(plan) = &truth.plan else { return Ok(()) };
        let Some(setup) = find_workflow(plan, Workflow::is_setup) else { return Ok(()) };
        let Some(teardown) = find_workflow(plan, Workflow::is_teardown) else { return Ok(()) };

        let has_run = |workflow| self.iterations_run(id, workflow).finished > 0;
        let is_waived = matches!(job.cancel, Some((_, StopMode::Now)));
        if !has_run(setup) || has_run(teardown) || is_waived || !self.behavior.is_reliable() {
            return Ok(());
        }

        // A stop limits all remaining work to 30 s, which a fault or another cleanup can use up.
        let may_be_delayed = self.faults.last_fault_end(now) >= truth.started
            || self.sharing.cores_max.is_some()
            || plan.workflows.iter().any(delays_teardown);

        for (target, end) in &job.parts {
            let Some(end) = end.as_ref().filter(|end| end.has_reported()) else { continue };
            let was_stopped = job.is_stopping() || end.status == EndStatus::TimedOut;
            let lacked_time = was_stopped && may_be_delayed;

            let name = target.datacenter.as_str();
            if !lacked_time && !truth.lacked_room_in.contains(name) {
                return Err(violation!(
                    CleanupRuns,
                    "{id} ran its setup but not its teardown, although {name} has a capable worker"
                ));
            }
        }
        Ok(())
    }
}

fn find_workflow(plan: &Plan, is_wanted: fn(&Workflow) -> bool) -> Option<WorkflowIndex> {
    let position = plan.workflows.iter().position(is_wanted)?;
    u16::try_from(position).ok().map(WorkflowIndex)
}

/// Whether a workflow goes on after a stop, so that the teardown has to wait for it.
fn delays_teardown(workflow: &Workflow) -> bool {
    !workflow.is_teardown() && (workflow.after.any_end || !workflow.finally.is_empty())
}
