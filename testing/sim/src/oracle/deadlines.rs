//! Deadlines for a datacenter: it follows the stops and the steering (pauses and scaling) that the
//! gates have committed, and starts the attempts that it has placed.
//!
//! A *part* is what one datacenter runs of a job. `context.state` is the committed state of that
//! datacenter, while a `Job` is from the state of the gates. Faults postpone deadlines:
//! `excused_until.all` covers all faults, and `excused_until.control` those of gates and managers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_gate::state::{Job, State as GateState};
use hyperscale_manager::state::{CloseReason, Part};
use hyperscale_model::{AttemptId, JobId, PartId, Time, WorkflowIndex};
use hyperscale_plan::{Plan, Workflow};
use hyperscale_wire::{AttemptEnd, StopMode};

use super::committed::STOPPED_WITHIN;
use super::periodic::CheckContext;
use crate::invariant::{CheckResult, violation};

/// Time allowed beyond the plan's limits, enough for a few retransmissions.
const SLACK: Duration = Duration::from_secs(6);
/// Maximum time for a steering change to reach a datacenter.
const STEERED_WITHIN: Duration = Duration::from_secs(2);
/// Maximum time that an attempt may wait for its start.
const STARTED_WITHIN: Duration = Duration::from_secs(60);

/// Remembers since when one datacenter has had to do each thing.
#[derive(Debug, Default)]
pub(super) struct DeadlineChecker {
    /// Parts that were paused while others ran. They may have to wait for cores to resume.
    lenders: BTreeSet<PartId>,
    /// The time at which a stop was first seen, for a job or for one workflow.
    stops: BTreeMap<(JobId, Option<WorkflowIndex>), Time>,
    /// The time at which an immediate stop was first seen. Until then, cleanup workflows may run.
    immediate_stops: BTreeMap<JobId, Time>,
    /// The time since which each open attempt has waited for its start.
    waiting: BTreeMap<AttemptId, Time>,
    /// The steering version that the gates have committed for each part's job, and since when.
    unsteered: BTreeMap<PartId, (u64, Time)>,
}

/// A stop that the gates have committed.
struct Stop {
    job: JobId,
    /// `None` stops the whole job.
    workflow: Option<WorkflowIndex>,
    since: Time,
    /// The time since which the job has had to stop immediately, if it has to.
    immediate_since: Option<Time>,
}

impl DeadlineChecker {
    /// Checks the jobs that have an open part in this datacenter, and its open attempts.
    pub(super) fn check(
        &mut self,
        context: &CheckContext<'_>,
        gates: &GateState,
        datacenter: &str,
    ) -> CheckResult {
        for (&id, job) in &gates.jobs {
            // A cleanup part begins after a stop, so the deadlines of that stop do not apply.
            let is_here = job.parts.iter().any(|(target, end)| {
                target.datacenter.as_str() == datacenter
                    && end.is_none()
                    && target.cleanup.is_none()
            });
            if job.ended.is_some() || !is_here {
                continue;
            }
            let Some(plan) = (context.plans)(id) else { continue };

            // The time of a stop counts even if the datacenter has not accepted the part yet.
            let stops = self.record_stops(context.now, id, job);
            // A returned part can come back under a new index. Only the job's first part in the
            // datacenter's state is checked.
            if let Some((&part_id, part)) =
                context.state.parts.iter().find(|(part, _)| part.job == id)
            {
                self.check_steering(context, job, part_id, part)?;
                stops.iter().try_for_each(|stop| stop.check(context, plan, part))?;
            }
        }

        self.check_starts(context)
    }

    /// Records the new stops of a job, and returns all of its stops.
    fn record_stops(&mut self, now: Time, id: JobId, job: &Job) -> Vec<Stop> {
        if job.is_stopping() {
            self.stops.entry((id, None)).or_insert(now);
        }
        for (workflow, _) in &job.stopped_workflows {
            self.stops.entry((id, Some(*workflow))).or_insert(now);
        }
        let is_immediate = job.cancel.as_ref().is_some_and(|(_, mode)| *mode == StopMode::Now);
        let immediate_since = is_immediate.then(|| *self.immediate_stops.entry(id).or_insert(now));

        let stops = self.stops.iter().filter(|((job, _), _)| *job == id);
        stops
            .map(|(&(job, workflow), &since)| Stop { job, workflow, since, immediate_since })
            .collect()
    }

    /// Checks that a running part gets the job's newest steering in time.
    fn check_steering(
        &mut self,
        context: &CheckContext<'_>,
        job: &Job,
        part_id: PartId,
        part: &Part,
    ) -> CheckResult {
        let CheckContext { now, excused_until, state, .. } = *context;
        if part.steering.is_paused && state.parts.len() > 1 {
            self.lenders.insert(part_id);
        }
        // A leader commits the steering that resumes a part only once all of its load has cores.
        let may_wait = self.lenders.contains(&part_id) || prepares_moved_load(part);

        // The deadline restarts with each new version, and while the part may be unable to resume.
        let wanted = job.steering_version();
        let (known, since) = self.unsteered.entry(part_id).or_insert((wanted, now));
        if *known != wanted || (part.steering.is_paused && may_wait) {
            *known = wanted;
            *since = now;
        }

        let is_done = job.is_stopping() || part.stop.is_some() || part.ended.is_some();
        // Faults excuse delays until `excused_until.all`, so the deadline counts from no earlier.
        let has_time = now <= excused_until.all.max(*since) + STEERED_WITHIN;
        if !is_done && !has_time && part.steering.version < wanted {
            let has = part.steering.version;
            return Err(violation!(
                LoadWithinPlan,
                "{part_id} has steering version {has}, but {wanted} was set at {since}"
            ));
        }
        Ok(())
    }

    /// Checks that open attempts start in time, apart from their wait for other datacenters.
    fn check_starts(&mut self, context: &CheckContext<'_>) -> CheckResult {
        let CheckContext { now, excused_until, state, .. } = *context;
        self.waiting
            .retain(|id, _| state.attempt(*id).is_some_and(|attempt| attempt.closed.is_none()));

        for (id, attempt) in state.open_attempts() {
            if attempt.started.is_some() {
                self.waiting.remove(&id);
                continue;
            }
            let since = *self.waiting.entry(id).or_insert(now);
            let start_wait = state.parts.get(&id.shard.part_id()).map(|part| part.start_wait);
            if now > excused_until.all.max(since) + STARTED_WITHIN + start_wait.unwrap_or_default()
            {
                return Err(violation!(Unnumbered, "{id} has waited for its start since {since}"));
            }
        }
        Ok(())
    }
}

impl Stop {
    /// Checks that the datacenter learns of the stop, then ends the workflows, then ends the part.
    fn check(&self, context: &CheckContext<'_>, plan: &Plan, part: &Part) -> CheckResult {
        let CheckContext { now, excused_until, .. } = *context;
        let Self { job, since, .. } = *self;
        let must_end_part = self.workflow.is_none() && part.ended.is_none();

        // Faults of workers cannot keep a stop from reaching the managers.
        if must_end_part && part.stop.is_none() && now > excused_until.control.max(since) + SLACK {
            return Err(violation!(
                Unnumbered,
                "{job} was stopped at {since}, but its datacenter has not received the stop"
            ));
        }

        let delivered_by = excused_until.all.max(since) + SLACK;
        for ((planned, workflow), index) in plan.workflows.iter().zip(&part.workflows).zip(0..) {
            let deadline = self.workflow_deadline(WorkflowIndex(index), planned, delivered_by);
            if workflow.ended.is_none() && deadline.is_some_and(|deadline| now > deadline) {
                let name = &planned.name;
                return Err(violation!(
                    Unnumbered,
                    "{job}: `{name}` should have stopped at {since}, but has not"
                ));
            }
        }

        // The manager's `stop_limit` applies to all load of the part, including its cleanup.
        if must_end_part && now > delivered_by + STOPPED_WITHIN + SLACK {
            return Err(violation!(
                Unnumbered,
                "{job} should have stopped at {since}, but has not"
            ));
        }
        Ok(())
    }

    /// The time by which a workflow must have ended; `None` if this stop does not apply to it.
    fn workflow_deadline(
        &self,
        index: WorkflowIndex,
        planned: &Workflow,
        delivered_by: Time,
    ) -> Option<Time> {
        let begins_by = match self.workflow {
            Some(stopped) if stopped != index => return None,
            // A cleanup workflow runs after any end, so only an immediate stop applies to it.
            None if planned.after.any_end => delivered_by.max(self.immediate_since? + SLACK),
            Some(_) | None => delivered_by,
        };
        let allowed =
            if planned.finally.is_empty() { planned.graceful_stop } else { STOPPED_WITHIN };
        Some(begins_by + allowed)
    }
}

/// Whether the successor of a moved attempt has its cores, but still starts its VUs. A paused part
/// resumes after that, so that none of its load is missing.
fn prepares_moved_load(part: &Part) -> bool {
    let mut shards = part.workflows.iter().flat_map(|workflow| &workflow.shards);
    shards.any(|shard| {
        let [.., before, last] = &shard.attempts[..] else { return false };
        let why = before.closed.as_ref().map(|closed| &closed.why);
        why == Some(&CloseReason::Ended(AttemptEnd::Moved))
            && (last.started.is_none() && last.closed.is_none())
    })
}
