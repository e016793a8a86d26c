//! Invariants of the state that the managers of a datacenter have committed.
//!
//! *Steering* is the state of a job's pauses and scaling. A *slice* is the share of a workflow's
//! numbered VUs or iterations that a part or shard has.
//!
//! A *part* is what one datacenter runs of a job. To *place* a workflow is to divide it into
//! *shards* for workers, and an *attempt* is one run of a shard.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_manager::state::{CloseReason, Closed, Part, State, Workflow, shard_id};
use hyperscale_model::{
    AttemptId, AttemptNumber, EndStatus, JobId, NodeId, PartId, Time, WorkflowIndex,
};
use hyperscale_plan::{LoadKind, Plan, Steering, UniqueRows};
use hyperscale_wire::AttemptEnd;

use crate::host::Hosts;
use crate::invariant::{CheckResult, violation};

/// Maximum time that load may continue after a stop is committed. A worker that misses the stop
/// ends with its lease, one that receives it has 30 s, and one that ignores that limit gets no new
/// lease.
pub(super) const STOPPED_WITHIN: Duration = Duration::from_secs(30 + 5 + 12);
/// An arbitrary count with which slices are checked if a load has no fixed number of iterations.
const SAMPLE_UNITS: u64 = 97;
/// A workflow that ends this close to its time limit may have been ended by the limit.
const TIME_LIMIT_MARGIN: Duration = Duration::from_millis(300);

/// One version of a part's steering.
#[derive(Debug, Clone)]
pub(crate) struct SteeringChange {
    /// The datacenter's sequence number for the change.
    pub(crate) number: u64,
    /// Commit time in the datacenter.
    pub(crate) at: Time,
    pub(crate) steering: Steering,
}

/// Committed facts of one datacenter, which must not change afterwards.
#[derive(Debug, Default)]
pub(crate) struct CommittedFacts {
    closed: BTreeMap<AttemptId, Closed>,
    workers: BTreeMap<AttemptId, NodeId>,
    /// The time at which each part's stop was committed in its datacenter.
    stopped: BTreeMap<PartId, Time>,
    workflows: BTreeMap<(PartId, WorkflowIndex), EndStatus>,
    parts: BTreeMap<PartId, EndStatus>,
    /// Placed workflows, once for each shard count that they have had.
    placed: BTreeSet<(PartId, WorkflowIndex, usize)>,
    /// Workflows that have ended, including those that had no load.
    ended: BTreeSet<(PartId, WorkflowIndex)>,
    /// The steering history of each part.
    steering_changes: BTreeMap<PartId, Vec<SteeringChange>>,
}

impl CommittedFacts {
    /// Records and checks the state of any manager, which may lag behind states seen earlier.
    pub(super) fn on_manager<'a>(
        &mut self,
        now: Time,
        state: &State,
        hosts: &Hosts,
        plans: impl Fn(JobId) -> Option<&'a Plan>,
    ) -> CheckResult {
        check_allocations(state, hosts)?;

        for (&id, part) in &state.parts {
            self.record_steering(now, id, part)?;
            if part.stop.is_some() {
                self.stopped.entry(id).or_insert(now);
            }
            if let Some(end) = &part.ended {
                let known = self.parts.entry(id).or_insert_with(|| end.clone());
                if known != end {
                    return Err(violation!(
                        OneFinalStatus,
                        "part {id} ended as {known:?}, then as {end:?}"
                    ));
                }
            }

            for (workflow, index) in part.workflows.iter().zip(0..) {
                self.on_workflow(id, part, WorkflowIndex(index), workflow, plans(id.job))?;
            }
        }
        Ok(())
    }

    /// Records a new steering of a part. The gates' version in it must not go back.
    fn record_steering(&mut self, now: Time, id: PartId, part: &Part) -> CheckResult {
        let changes = self.steering_changes.entry(id).or_default();
        if part.load_version <= changes.last().map_or(0, |change| change.number) {
            return Ok(()); // Nothing has changed, or this manager is behind.
        }

        let previous = changes.last().map_or(0, |change| change.steering.version);
        let version = part.steering.version;
        if version < previous {
            return Err(violation!(
                LoadWithinPlan,
                "the steering version of part {id} went back from {previous} to {version}"
            ));
        }

        changes.push(SteeringChange {
            number: part.load_version,
            at: now,
            steering: part.steering.clone(),
        });
        Ok(())
    }

    /// Checks a workflow's attempts, each new placement of its shards, and its end.
    fn on_workflow(
        &mut self,
        id: PartId,
        part: &Part,
        index: WorkflowIndex,
        workflow: &Workflow,
        plan: Option<&Plan>,
    ) -> CheckResult {
        if workflow.ended.is_some() {
            // `placement.rs` uses this to check dependencies on workflows in other datacenters.
            self.ended.insert((id, index));
        }
        self.record_attempts(id, index, workflow)?;

        if workflow.shards.is_empty() {
            return Ok(());
        }
        let Some(plan) = plan else { return Ok(()) };
        let Some(planned) = plan.workflow(index) else { return Ok(()) };
        let placed = PlacedWorkflow { id, part, index, workflow, planned };
        // A split appends shards, so a new count means that there are new slices to check.
        if self.placed.insert((id, index, workflow.shards.len())) {
            placed.check_slices()?;
            placed.check_dependencies()?;
        }

        let Some((status, at)) = &workflow.ended else { return Ok(()) };
        let known = self.workflows.entry((id, index)).or_insert_with(|| status.clone());
        if known != status {
            return Err(violation!(
                OneFinalStatus,
                "{id}/{index} ended as {known:?}, then as {status:?}"
            ));
        }
        placed.check_iterations_done(plan, status, *at)
    }

    /// Checks that a shard has one open attempt, beside any that hand over to it, and that a closed
    /// attempt never changes.
    fn record_attempts(
        &mut self,
        id: PartId,
        index: WorkflowIndex,
        workflow: &Workflow,
    ) -> CheckResult {
        for (shard_index, shard) in workflow.shards() {
            let shard_id = shard_id(id, index, shard_index);
            for (attempt, number) in shard.attempts.iter().zip(1u32..) {
                let id = AttemptId { shard: shard_id, number: AttemptNumber(number) };
                self.workers.insert(id, attempt.worker);
                let Some(closed) = &attempt.closed else {
                    let is_newest = usize::try_from(number).ok() == Some(shard.attempts.len());
                    if !is_newest && attempt.handed_over_at.is_none() {
                        return Err(violation!(
                            OneAttempt,
                            "{id} is still open, but a later attempt exists"
                        ));
                    }
                    continue;
                };

                let known = self.closed.entry(id).or_insert_with(|| closed.clone());
                if known != closed {
                    return Err(violation!(OneAttempt, "{id} was closed twice"));
                }
            }
        }
        Ok(())
    }

    /// Checks that no load is sent long after a stop, regardless of faults.
    pub(crate) fn check_stopped(&self, attempt: AttemptId, at: Time) -> CheckResult {
        let stopped = self.stopped.get(&attempt.shard.part_id());
        match stopped.filter(|stopped| at > **stopped + STOPPED_WITHIN) {
            Some(stopped) => Err(violation!(
                LoadAccounted,
                "{attempt} sends load at {at}, and its part was stopped at {stopped}"
            )),
            None => Ok(()),
        }
    }

    /// The steering history of a part, if it runs in this datacenter.
    pub(crate) fn steering_changes(&self, part: PartId) -> Option<&[SteeringChange]> {
        self.steering_changes.get(&part).map(Vec::as_slice)
    }

    pub(super) fn steerings_of(&self, job: JobId) -> impl Iterator<Item = &Steering> {
        let of_job = self.steering_changes.iter().filter(move |(part, _)| part.job == job);
        of_job.flat_map(|(_, changes)| changes).map(|change| &change.steering)
    }

    pub(super) fn has_part_ended(&self, part: PartId) -> bool {
        self.parts.contains_key(&part)
    }

    pub(super) fn is_closed(&self, attempt: AttemptId) -> bool {
        self.closed.contains_key(&attempt)
    }

    /// Whether a part was paused at any time from `since` on.
    pub(super) fn was_paused_since(&self, part: PartId, since: Time) -> bool {
        let changes = self.steering_changes(part).unwrap_or_default();
        let in_effect = changes.partition_point(|change| change.at <= since).saturating_sub(1);
        changes[in_effect..].iter().any(|change| change.steering.is_paused)
    }

    /// Each attempt that was ever opened, with its worker.
    pub(super) fn assignments(&self) -> impl Iterator<Item = (AttemptId, NodeId)> {
        self.workers.iter().map(|(&attempt, &worker)| (attempt, worker))
    }

    /// Attempts that were closed because their worker was declared lost.
    pub(crate) fn lost(&self) -> impl Iterator<Item = AttemptId> + '_ {
        let closed = self.closed.iter();
        closed.filter(|(_, closed)| matches!(closed.why, CloseReason::Lost(_))).map(|(&id, _)| id)
    }

    pub(crate) fn has_workflow_ended(&self, part: PartId, workflow: WorkflowIndex) -> bool {
        self.ended.contains(&(part, workflow))
    }

    /// Whether the worker reported the attempt's end. A stalled attempt does not count: like a lost
    /// one, it is abandoned with its last window.
    pub(crate) fn has_ended(&self, attempt: AttemptId) -> bool {
        let closed = self.closed.get(&attempt);
        closed.is_some_and(
            |closed| matches!(&closed.why, CloseReason::Ended(end) if *end != AttemptEnd::Stalled),
        )
    }

    pub(crate) fn has_lost_core(&self, attempt: AttemptId) -> bool {
        let closed = self.closed.get(&attempt);
        closed.is_some_and(|closed| {
            matches!(closed.why, CloseReason::Ended(AttemptEnd::CoreLost { .. }))
        })
    }
}

/// Checks that open attempts hold no more cores than their workers have.
///
/// Attempts with the same `allocation` share their cores, which count once. They must belong to one
/// part, or each need only a `portion` of the core.
fn check_allocations(state: &State, hosts: &Hosts) -> CheckResult {
    let mut used: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut allocations = BTreeMap::new();

    for (id, attempt) in state.open_attempts() {
        // `hosts` also has the workers that have left.
        let host = hosts.get(&attempt.worker);
        let cores = host.map_or(u32::MAX, |host| host.cores);
        // Attempts from before the worker's restart hold no cores.
        if host.is_some_and(|host| host.incarnation() != attempt.incarnation) {
            continue;
        }

        if let Some((other_id, other)) = allocations.insert(attempt.allocation, (id, attempt)) {
            let has_same_cores = other.worker == attempt.worker && other.cores == attempt.cores;
            let may_share = other_id.shard.part_id() == id.shard.part_id()
                || (other.portion.is_some() && attempt.portion.is_some());
            if !has_same_cores || !may_share {
                return Err(violation!(
                    CoreAllocation,
                    "{id} shares the cores of {} wrongly",
                    attempt.allocation
                ));
            }
            continue;
        }

        let sum = used.entry(attempt.worker).or_default();
        *sum += attempt.cores;
        if *sum > cores {
            let worker = attempt.worker;
            return Err(violation!(
                CoreAllocation,
                "{id} brings the allocated cores of {worker} to {sum} of {cores}"
            ));
        }
    }
    Ok(())
}

/// A workflow that has shards, with its part and its definition in the plan.
struct PlacedWorkflow<'a> {
    id: PartId,
    part: &'a Part,
    index: WorkflowIndex,
    workflow: &'a Workflow,
    planned: &'a hyperscale_plan::Workflow,
}

impl PlacedWorkflow<'_> {
    /// Checks that the shards together have exactly the part's share of the VUs and iterations.
    fn check_slices(&self) -> CheckResult {
        let Self { id, part, index, workflow, planned } = *self;
        let vus = u64::from(planned.load.vus_max());
        let iterations = planned.load.iterations().unwrap_or(SAMPLE_UNITS);

        for units in [vus, iterations] {
            // A shard that was split has passed its share on to others.
            let last = workflow.shards.iter().filter(|shard| shard.split_at.is_none());
            let sum: u64 = last.map(|shard| shard.slice.count(units)).sum();
            if sum != part.slice.count(units) {
                return Err(violation!(
                    LoadWithinPlan,
                    "the shards of {id}/{index} hold {sum} of {units}"
                ));
            }
        }
        Ok(())
    }

    /// Checks that the workflows that this one waits for have ended as it requires.
    fn check_dependencies(&self) -> CheckResult {
        let Self { id, part, index, planned, .. } = *self;
        for needed in &planned.after.workflows {
            let end = part.end_of(*needed);
            let fits = end.is_some_and(|(status, _)| {
                planned.after.any_end || *status == EndStatus::Completed
            });
            if !fits {
                return Err(violation!(
                    Unnumbered,
                    "{id}/{index} was placed after {needed}: {end:?}"
                ));
            }
        }
        Ok(())
    }

    /// Checks that a workflow with a fixed number of iterations has run all of them, if it
    /// completed with time and rows to spare.
    ///
    /// `ended_at` is the time since the start of the job.
    fn check_iterations_done(
        &self,
        plan: &Plan,
        status: &EndStatus,
        ended_at: Duration,
    ) -> CheckResult {
        let Self { id, part, index, workflow, planned } = *self;
        let load = &planned.load;
        let Some(started) = workflow.started else { return Ok(()) };

        let has_completed_early = load.iterations().is_some()
            && load.kind() == LoadKind::Iterations
            && *status == EndStatus::Completed
            && ended_at + TIME_LIMIT_MARGIN < started + load.duration();
        // With work pools, other attempts may have returned work since this workflow ended, so
        // `work.rs` checks these loads instead.
        // `free_draws` is `Some` exactly if the workflow takes its rows or iterations from pools.
        if !has_completed_early || part.free_draws(index).is_some() {
            return Ok(());
        }

        for shard in &workflow.shards {
            // This includes the iterations that a lost attempt may have started.
            let done = shard.iterations_used(load);
            let wanted = load.total_due(&shard.slice);
            // VUs stop when the unique rows are used up.
            // `part.rows` covers all rows, unless each datacenter runs the whole load.
            let available_rows = UniqueRows::of(plan, index).draws(&shard.slice.within(&part.rows));
            // `rows_end` is the first row of the shard that none of its attempts can have used.
            if shard.rows_end() < available_rows && done < wanted {
                return Err(violation!(
                    Unnumbered,
                    "{id}/{index} ended as {status:?} with {done} of {wanted} iterations of {shard:?}"
                ));
            }
        }
        Ok(())
    }
}
