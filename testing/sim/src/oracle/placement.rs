//! Checks of an attempt that reaches an engine: its cores, its dependencies, and its context (the
//! values that earlier workflows have published).

use hyperscale_model::{AttemptId, EndStatus, JobId, NodeId, PartId, PartIndex, ShardId};
use hyperscale_plan::{Split, Workflow};
use hyperscale_wire::{Assignment, InheritedProgress};
use hyperscale_worker::Preparation;

use super::Oracle;
use crate::engine::Engine;
use crate::host::Host;
use crate::invariant::{CheckResult, violation};
use crate::scenario::datacenter_name;

impl Oracle {
    /// Records and checks an attempt that the engine of `host` is to prepare.
    pub(crate) fn on_prepared(&mut self, host: &Host, preparation: &Preparation) -> CheckResult {
        let assignment = &preparation.assignment;
        self.check_dependencies(assignment.attempt)?;
        self.check_context(assignment)?;
        self.check_setup_data(assignment)?;

        // A standby cannot send load. It is checked again when an offer promotes it.
        let is_standby = |attempt| !self.received_offers.contains(&(attempt, host.id));
        if is_standby(assignment.attempt) {
            return Ok(());
        }
        check_cores(host, preparation, is_standby)?;
        self.record_placement(host, assignment)
    }

    pub(crate) fn on_offer_received(&mut self, worker: NodeId, attempt: AttemptId) {
        self.received_offers.insert((attempt, worker));
    }

    /// Checks that the dependencies of an attempt's workflow have ended in all datacenters.
    fn check_dependencies(&self, attempt: AttemptId) -> CheckResult {
        let ShardId { job, workflow, .. } = attempt.shard;
        let Some(planned) = self.plan_of(job).and_then(|plan| plan.workflow(workflow)) else {
            return Ok(());
        };

        for (part, dc_index) in self.parts_sharing_load(job) {
            for &needed in &planned.after.workflows {
                if !self.committed[dc_index].has_workflow_ended(part, needed) {
                    return Err(violation!(
                        DependencyOrder,
                        "{attempt} runs before {part}/{needed} has ended"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Checks that all attempts of a workflow get the same context.
    fn check_context(&mut self, assignment: &Assignment) -> CheckResult {
        let attempt = assignment.attempt;
        let mut part = attempt.shard.part_id();
        let is_cleanup =
            self.gates.jobs.get(&part.job).is_some_and(|job| job.cleanup(part.part).is_some());
        if !is_cleanup && !self.parts_sharing_load(attempt.shard.job).is_empty() {
            part.part = PartIndex::default(); // The context is the same in all parts.
        }

        let workflow = (part, attempt.shard.workflow);
        let context = self.contexts.entry(workflow).or_insert_with(|| assignment.context.clone());
        if *context != assignment.context {
            return Err(violation!(
                SameContext,
                "the context of {attempt} differs from the first context"
            ));
        }
        Ok(())
    }

    /// Checks that a cleanup part gets the setup's data as the lost part had it, if the gates have
    /// learned that the setup completed.
    fn check_setup_data(&self, assignment: &Assignment) -> CheckResult {
        let attempt = assignment.attempt;
        let ShardId { job, part, workflow, .. } = attempt.shard;
        let Some(plan) = self.plan_of(job) else { return Ok(()) };
        let Some(cleanup) = self.gates.jobs.get(&job).and_then(|job| job.cleanup(part)) else {
            return Ok(());
        };

        let completed_setup = plan.dependencies_of(workflow).into_iter().find(|needed| {
            let progress = cleanup.workflows.get(usize::from(needed.0));
            plan.workflow(*needed).is_some_and(Workflow::is_setup)
                && matches!(
                    progress,
                    Some(InheritedProgress::Ended { status: EndStatus::Completed, .. })
                )
        });
        let Some(setup) = completed_setup else { return Ok(()) };

        let lost_part = PartId { job, part: cleanup.from };
        let mut contexts = self.contexts.iter().filter(|((part, _), _)| *part == lost_part);
        let original = contexts.find_map(|(_, context)| context.layers.get(&setup));
        for (name, value) in original.into_iter().flatten() {
            if assignment.context.get(setup, name) != Some(value) {
                return Err(violation!(SameContext, "{attempt} lacks the setup's `{name}`"));
            }
        }
        Ok(())
    }

    fn record_placement(&mut self, host: &Host, assignment: &Assignment) -> CheckResult {
        let attempt = assignment.attempt;
        let truth = self.attempts.entry(attempt).or_default();
        let process = (host.id, host.boot);
        // Preparing again after a lost refusal is fine; running again, or on another worker, is
        // not.
        if truth.runs_on.is_some_and(|known| known != process || truth.active.is_some()) {
            return Err(violation!(
                OneAttempt,
                "{attempt} runs at {process:?} and at {:?}",
                truth.runs_on
            ));
        }

        truth.runs_on = Some(process);
        truth.slice = assignment.slice.clone();
        Ok(())
    }

    /// The parts that share a job's load, with their datacenter indexes; empty if the load is not
    /// shared.
    fn parts_sharing_load(&self, id: JobId) -> Vec<(PartId, usize)> {
        let Some(job) = self.gates.jobs.get(&id) else { return Vec::new() };
        let Some(plan) = self.plan_of(id) else { return Vec::new() };

        let mut parts = Vec::new();
        for ((target, end), index) in job.parts.iter().zip(0..) {
            // No workflow waits for a part that was moved, or that ended without running all
            // workflows.
            if end.as_ref().is_some_and(|end| end.status != EndStatus::Completed) {
                continue;
            }
            if target.cleanup.is_some() {
                continue; // It has no share of the load.
            }
            let is_target =
                |dc_index: &usize| datacenter_name(*dc_index) == target.datacenter.as_str();
            if let Some(dc_index) = (0..self.committed.len()).find(is_target) {
                parts.push((PartId { job: id, part: PartIndex(index) }, dc_index));
            }
        }

        if parts.len() < 2 || plan.run.split == Split::Each { Vec::new() } else { parts }
    }
}

/// Checks that an attempt's cores exist, and that no other attempt uses them without permission.
fn check_cores(
    host: &Host,
    preparation: &Preparation,
    is_standby: impl Fn(AttemptId) -> bool,
) -> CheckResult {
    let Preparation { assignment, cores, .. } = preparation;
    let attempt = assignment.attempt;

    for other in host.engine().into_iter().flat_map(Engine::prepared) {
        let other_id = other.assignment.attempt;
        let overlaps = !is_standby(other_id) && other.cores.iter().any(|core| cores.contains(core));
        if other_id != attempt && overlaps && !may_share_cores(preparation, other) {
            return Err(violation!(
                CoreAllocation,
                "{attempt} and {other_id} share a core of {}",
                host.id
            ));
        }
    }

    if cores.is_empty() || cores.iter().any(|core| *core >= host.cores) {
        return Err(violation!(CoreAllocation, "{attempt} got cores {cores:?} of {}", host.cores));
    }
    Ok(())
}

/// The leader may let attempts share a whole set of cores: attempts of one part, and attempts of
/// small jobs.
fn may_share_cores(one: &Preparation, other: &Preparation) -> bool {
    let is_same_set =
        one.assignment.allocation == other.assignment.allocation && one.cores == other.cores;
    let is_same_part =
        one.assignment.attempt.shard.part_id() == other.assignment.attempt.shard.part_id();
    is_same_set && (is_same_part || (is_small(one) && is_small(other)))
}

/// Whether an attempt has a single core, and its job requests neither cores nor workers.
fn is_small(Preparation { plan, cores, .. }: &Preparation) -> bool {
    cores.len() == 1
        && plan.run.cores.is_none()
        && plan.run.workers.is_none()
        && plan.workflows.iter().all(|workflow| workflow.cores.is_none())
}
