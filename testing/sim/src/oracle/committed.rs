//! Invariants of the managers' committed state, and deadlines for the progress of both ledgers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_gate::state::State as GateState;
use hyperscale_manager::state::{CloseReason, Closed, Part, State, Workflow, shard_id};
use hyperscale_model::{
    AttemptId, AttemptNumber, EndStatus, JobId, NodeId, PartId, Time, WorkflowIndex,
};
use hyperscale_plan::{LoadKind, Plan, Steering, UniqueRows};
use hyperscale_wire::{AttemptEnd, StopMode};

use crate::host::Host;

type CheckResult = Result<(), String>;

/// Time allowed beyond the plan's limits, enough for a few retransmissions.
const SLACK: Duration = Duration::from_secs(6);
/// Maximum time that load may continue after a stop is committed. A worker that misses the stop
/// ends with its lease, one that receives it has 30 s, and one that ignores that limit gets no new
/// lease.
const STOPPED_WITHIN: Duration = Duration::from_secs(30 + 5 + 12);
/// Maximum time for a steering change to reach a datacenter.
const STEERED_WITHIN: Duration = Duration::from_secs(2);
/// Maximum time that an attempt may wait for its start.
const STARTED_WITHIN: Duration = Duration::from_secs(60);

/// The times until which faults excuse delays.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Trouble {
    /// Faults of any node or link.
    pub(crate) all: Time,
    /// Faults of gates, managers, and the links between them.
    pub(crate) control: Time,
    /// Faults of gates and the links between them.
    pub(crate) gates: Time,
}

/// One version of a part's steering.
#[derive(Debug, Clone)]
pub(crate) struct SteeringChange {
    /// The datacenter's sequence number for the change.
    pub(crate) number: u64,
    /// Commit time in the datacenter.
    pub(crate) at: Time,
    pub(crate) steering: Steering,
}

fn is_still_open(part: Option<&Part>) -> bool {
    part.is_some_and(|part| part.ended.is_none())
}

/// Committed facts of one datacenter, which must not change afterwards.
#[derive(Debug, Default)]
pub(crate) struct DecisionChecker {
    closed: BTreeMap<AttemptId, Closed>,
    /// The time at which each part's stop was committed in its datacenter.
    stopped: BTreeMap<PartId, Time>,
    workflows: BTreeMap<(PartId, WorkflowIndex), EndStatus>,
    parts: BTreeMap<PartId, EndStatus>,
    /// Placed workflows, once for each shard count that they have had.
    placed: BTreeSet<(PartId, WorkflowIndex, usize)>,
    /// Parts that were paused while others ran. They may have to wait for cores to resume.
    lenders: BTreeSet<PartId>,
    /// Workflows that have ended, including those that had no load.
    ended: BTreeSet<(PartId, WorkflowIndex)>,
    /// The time at which a stop was first seen, for a job or for one workflow.
    stops: BTreeMap<(JobId, Option<WorkflowIndex>), Time>,
    /// The time at which an immediate stop was first seen. Until then, cleanup workflows may run.
    immediate_stops: BTreeMap<JobId, Time>,
    waiting: BTreeMap<AttemptId, Time>,
    /// The steering history of each part.
    turns: BTreeMap<PartId, Vec<SteeringChange>>,
    /// The steering version that the gates have committed for each part's job, and since when.
    unsteered: BTreeMap<PartId, (u64, Time)>,
}

impl DecisionChecker {
    pub(crate) fn on_manager(
        &mut self,
        now: Time,
        state: &State,
        hosts: &BTreeMap<NodeId, Host>,
        plans: impl Fn(JobId) -> Option<Plan>,
    ) -> CheckResult {
        let mut used: BTreeMap<NodeId, u32> = BTreeMap::new();
        let mut seats = BTreeMap::new();
        for (id, attempt) in state.open_attempts() {
            let host = hosts.get(&attempt.worker);
            let cores = host.map_or(u32::MAX, |host| host.cores);
            // Attempts from before the worker's restart hold no cores.
            if host.is_some_and(|host| host.incarnation() != attempt.incarnation) {
                continue;
            }
            // Attempts of one part, and portions of several, may share cores, which count once.
            let (holder, part) = ((attempt.worker, attempt.cores), id.shard.part_id());
            if let Some((known, other, is_portion)) =
                seats.insert(attempt.allocation, (holder, part, attempt.portion.is_some()))
            {
                if known != holder || (other != part && !(is_portion && attempt.portion.is_some()))
                {
                    return Err(format!(
                        "INV-5: {id} shares the cores of {} wrongly",
                        attempt.allocation
                    ));
                }
                continue;
            }
            let sum = used.entry(attempt.worker).or_default();
            *sum += attempt.cores;
            if *sum > cores {
                let worker = attempt.worker;
                return Err(format!("INV-5: {sum} of {cores} cores of {worker} are given, {id}"));
            }
        }
        for (&id, part) in &state.parts {
            self.on_turn(now, id, part)?;
            if part.stop.is_some() {
                self.stopped.entry(id).or_insert(now);
            }
            if let Some(end) = &part.ended {
                let known = self.parts.entry(id).or_insert_with(|| end.clone());
                if known != end {
                    return Err(format!("INV-2: part {id} ended as {known:?}, then as {end:?}"));
                }
            }
            for (workflow, index) in part.workflows.iter().zip(0..) {
                self.on_workflow(id, part, WorkflowIndex(index), workflow, &plans)?;
            }
        }
        Ok(())
    }

    fn on_turn(&mut self, now: Time, id: PartId, part: &Part) -> CheckResult {
        let turns = self.turns.entry(id).or_default();
        let known = turns.last().map_or(0, |turn| turn.number);
        if part.load_version <= known {
            return Ok(()); // This manager is behind.
        }
        let version = turns.last().map_or(0, |turn| turn.steering.version);
        if part.steering.version < version {
            let now = part.steering.version;
            return Err(format!("INV-15: part {id} is steered by {now} after {version}"));
        }
        turns.push(SteeringChange {
            number: part.load_version,
            at: now,
            steering: part.steering.clone(),
        });
        Ok(())
    }

    /// Checks that no load is sent long after a stop, regardless of faults.
    pub(crate) fn check_stopped(&self, attempt: AttemptId, at: Time) -> CheckResult {
        let stopped = self.stopped.get(&attempt.shard.part_id());
        match stopped.filter(|stopped| at > **stopped + STOPPED_WITHIN) {
            Some(stopped) => Err(format!(
                "INV-16: {attempt} sends load at {at}, and its part was stopped at {stopped}"
            )),
            None => Ok(()),
        }
    }

    /// The steering history of a part, if it runs in this datacenter.
    pub(crate) fn turns(&self, part: PartId) -> Option<&[SteeringChange]> {
        self.turns.get(&part).map(Vec::as_slice)
    }

    fn on_workflow(
        &mut self,
        id: PartId,
        part: &Part,
        index: WorkflowIndex,
        workflow: &Workflow,
        plans: &impl Fn(JobId) -> Option<Plan>,
    ) -> CheckResult {
        if workflow.ended.is_some() {
            self.ended.insert((id, index));
        }
        for (shard_index, shard) in workflow.shards() {
            let shard_id = shard_id(id, index, shard_index);
            for (attempt, number) in shard.attempts.iter().zip(1u32..) {
                let id = AttemptId { shard: shard_id, number: AttemptNumber(number) };
                let Some(closed) = &attempt.closed else {
                    let is_newest = usize::try_from(number).ok() == Some(shard.attempts.len());
                    if !is_newest && attempt.handed_over_at.is_none() {
                        return Err(format!("INV-4: {id} is open beside a later one"));
                    }
                    continue;
                };
                let known = self.closed.entry(id).or_insert_with(|| closed.clone());
                if known != closed {
                    return Err(format!("INV-4: {id} was closed twice"));
                }
            }
        }
        if workflow.shards.is_empty() {
            return Ok(());
        }
        let Some(plan) = plans(id.job) else { return Ok(()) };
        let Some(planned) = plan.workflow(index) else { return Ok(()) };
        if self.placed.insert((id, index, workflow.shards.len())) {
            for units in
                [u64::from(planned.load.vus_max()), planned.load.iterations().unwrap_or(97)]
            {
                let last = workflow.shards.iter().filter(|shard| shard.split_at.is_none());
                let sum: u64 = last.map(|shard| shard.slice.count(units)).sum();
                if sum != part.slice.count(units) {
                    return Err(format!(
                        "INV-15: the shards of {id}/{index} hold {sum} of {units}"
                    ));
                }
            }
            for needed in &planned.after.workflows {
                let end = part.end_of(*needed);
                let fits = end.is_some_and(|(status, _)| {
                    planned.after.any_end || *status == EndStatus::Completed
                });
                if !fits {
                    return Err(format!("{id}/{index} was placed after {needed}: {end:?}"));
                }
            }
        }
        let Some((status, at)) = &workflow.ended else { return Ok(()) };
        let known = self.workflows.entry((id, index)).or_insert_with(|| status.clone());
        if known != status {
            return Err(format!("INV-2: {id}/{index} ended as {known:?}, then as {status:?}"));
        }
        let (Some(_), Some(started)) = (planned.load.iterations(), workflow.started) else {
            return Ok(());
        };
        let is_in_time = *at + Duration::from_millis(300) < started + planned.load.duration();
        for shard in &workflow.shards {
            let (done, wanted) =
                (shard.iterations_used(&planned.load), planned.load.total_due(&shard.slice));
            // VUs stop when the unique rows are used up.
            let draws = shard.slice.within(&part.rows);
            let has_rows = match part.free_draws(index) {
                // What others held may have come back since; WRK-2 covers these loads.
                Some(_) => false,
                None => shard.rows_end() < UniqueRows::of(&plan, index).draws(&draws),
            };
            let is_whole = planned.load.kind() == LoadKind::Iterations
                && has_rows
                && *status == EndStatus::Completed
                && is_in_time;
            if is_whole && done < wanted {
                return Err(format!(
                    "{id}/{index} ended as {status:?} with {done} of {wanted} iterations of {shard:?}"
                ));
            }
        }
        Ok(())
    }

    /// Checks liveness: everything that is due by `now`, counted from the end of the last fault.
    pub(crate) fn on_time(
        &mut self,
        now: Time,
        trouble: Trouble,
        gates: &GateState,
        datacenter: &str,
        state: &State,
        plans: impl Fn(JobId) -> Option<Plan>,
    ) -> CheckResult {
        let is_here = |job: &hyperscale_gate::state::Job| {
            let mut parts = job.parts.iter();
            parts.any(|(target, end)| target.datacenter.as_str() == datacenter && end.is_none())
        };
        let live = gates.jobs.iter().filter(|(_, job)| job.ended.is_none() && is_here(job));
        for (&id, job) in live {
            let Some(plan) = plans(id) else { continue };
            if job.is_stopping() {
                self.stops.entry((id, None)).or_insert(now);
            }
            for (workflow, _) in &job.stopped_workflows {
                self.stops.entry((id, Some(*workflow))).or_insert(now);
            }
            let is_immediate = job.cancel.as_ref().is_some_and(|(_, mode)| *mode == StopMode::Now);
            let immediate_since =
                is_immediate.then(|| *self.immediate_stops.entry(id).or_insert(now));
            let part = state.parts.iter().find(|(part, _)| part.job == id);
            if let Some((&part_id, part)) = part {
                let wanted = job.steering_version();
                let (known, since) = self.unsteered.entry(part_id).or_insert((wanted, now));
                if part.steering.is_paused && state.parts.len() > 1 {
                    self.lenders.insert(part_id);
                }
                let may_wait = self.lenders.contains(&part_id) || prepares_moved_load(part);
                if *known != wanted || (part.steering.is_paused && may_wait) {
                    (*known, *since) = (wanted, now);
                }
                let is_stopping = job.is_stopping();
                let is_done = is_stopping || part.stop.is_some() || part.ended.is_some();
                let has_time = now <= trouble.all.max(*since) + STEERED_WITHIN;
                if !is_done && !has_time && part.steering.version < wanted {
                    let has = part.steering.version;
                    return Err(format!(
                        "INV-15: {part_id} is steered by {has}, and by {wanted} since {since}"
                    ));
                }
            }
            let part = part.map(|(_, part)| part);
            for ((known, of), since) in self.stops.iter().filter(|((known, _), _)| *known == id) {
                let is_notified =
                    part.is_none_or(|part| part.stop.is_some() || part.ended.is_some());
                if of.is_none() && !is_notified && now > trouble.control.max(*since) + SLACK {
                    return Err(format!(
                        "{known} stops since {since}, and its datacenter does not"
                    ));
                }
                let by = trouble.all.max(*since) + SLACK;
                for (planned, index) in plan.workflows.iter().zip(0..) {
                    let workflow = part.and_then(|part| part.workflows.get(usize::from(index)));
                    let due = match of {
                        Some(of) => (*of == WorkflowIndex(index)).then_some(by),
                        None if planned.after.any_end => {
                            immediate_since.map(|it| by.max(it + SLACK))
                        }
                        None => Some(by),
                    };
                    let is_open = workflow.is_some_and(|workflow| workflow.ended.is_none());
                    let allowed = match planned.finally.is_empty() {
                        true => planned.graceful_stop,
                        false => STOPPED_WITHIN,
                    };
                    if is_open && due.is_some_and(|due| now > due + allowed) {
                        let name = &planned.name;
                        return Err(format!(
                            "{known}: `{name}` should have stopped since {since}, and has not"
                        ));
                    }
                }
                if of.is_none() && is_still_open(part) && now > by + STOPPED_WITHIN + SLACK {
                    return Err(format!("{known} should have stopped since {since}, and has not"));
                }
            }
        }
        self.waiting.retain(|id, _| state.attempt(*id).is_some_and(|a| a.closed.is_none()));
        for (id, attempt) in state.open_attempts() {
            if attempt.started.is_some() {
                self.waiting.remove(&id);
                continue;
            }
            let since = *self.waiting.entry(id).or_insert(now);
            let others = state.parts.get(&id.shard.part_id()).map(|part| part.start_wait);
            if now > trouble.all.max(since) + STARTED_WITHIN + others.unwrap_or_default() {
                return Err(format!("{id} has waited for its start since {since}"));
            }
        }
        Ok(())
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
            |it| matches!(&it.why, CloseReason::Ended(end) if *end != AttemptEnd::Stalled),
        )
    }

    pub(crate) fn has_lost_core(&self, attempt: AttemptId) -> bool {
        let closed = self.closed.get(&attempt);
        closed.is_some_and(|it| matches!(it.why, CloseReason::Ended(AttemptEnd::CoreLost { .. })))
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
