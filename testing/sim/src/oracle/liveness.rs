//! Checks that work which the surviving workers can run reaches one of them in time.
//!
//! The ledger only tells which work remains. Whether it runs, and who could run it, is read from
//! the workers and their engines, so nothing here depends on the manager's view of them.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_manager::state::{CloseReason, Part, Shard, State, Workflow, shard_id};
use hyperscale_model::{AttemptId, PartId, ShardId, ShardIndex, Time, WorkflowIndex};
use hyperscale_plan::{Load, Plan};

use super::sharing::{cores_held, cores_of};
use super::{Oracle, WorldView};
use crate::host::Host;
use crate::invariant::{CheckResult, violation};

/// The lease of a dead worker, a change of the leader, and a few refused offers.
const PLACED_WITHIN: Duration = Duration::from_secs(16);

/// A part that runs, with the datacenter around it.
struct RunningPart<'a> {
    id: PartId,
    part: &'a Part,
    plan: &'a Plan,
    state: &'a State,
    /// Time since the start of the job.
    elapsed: Duration,
    /// All workers of the datacenter that are up.
    workers: &'a [&'a Host],
}

impl Oracle {
    /// LIV-1: no work waits for long while a capable worker has room for it.
    pub(super) fn check_liveness(&mut self, world: WorldView<'_>) -> CheckResult {
        let now = world.now;
        let mut waiting = BTreeMap::new();

        for shard in world.hosts.values().flat_map(|host| self.runnable_work(world, host)) {
            let since = self.waiting_work.get(&shard).copied().unwrap_or(now);
            let planned = self.plan_of(shard.job).and_then(|plan| plan.workflow(shard.workflow));
            let start_delay = planned.map_or(Duration::ZERO, |workflow| workflow.start_after);
            let calm_since = self.faults.last_fault_end(now).unwrap_or_default();

            if now > since.max(calm_since) + start_delay + PLACED_WITHIN {
                return Err(violation!(
                    WorkStarts,
                    "{shard} has waited since {since}, although a capable worker has room for it"
                ));
            }
            waiting.insert(shard, since);
        }

        self.waiting_work = waiting;
        Ok(())
    }

    /// The work that waits under a leader, and that its workers could run. Empty for other nodes.
    fn runnable_work(&self, world: WorldView<'_>, leader: &Host) -> Vec<ShardId> {
        let local = leader.clock.local(world.now);
        let Some(manager) = leader.manager().filter(|manager| manager.leading_at(local).is_some())
        else {
            return Vec::new();
        };
        let state = manager.state();
        let wall_ms = leader.clock.wall_at_zero().0 + local.as_nanos() / 1_000_000;
        let workers: Vec<&Host> = world.workers_at(leader.dc_index).collect();

        let mut work = Vec::new();
        for (&id, part) in &state.parts {
            let Some(plan) = self.plan_of(id.job) else { continue };
            let Some(started) = part.started else { continue };
            if part.stop.is_some() || part.steering.is_paused {
                continue;
            }

            let elapsed = Duration::from_millis(wall_ms.saturating_sub(started.0));
            let running = RunningPart { id, part, plan, state, elapsed, workers: &workers };
            if running.has_room(world.now, self.sharing.cores_max) {
                work.extend(running.waiting_work());
            }
        }
        work
    }
}

impl RunningPart<'_> {
    /// Whether capable workers have free cores within all limits, or cores of this part to share.
    fn has_room(&self, now: Time, client_limit: Option<u32>) -> bool {
        let capable = self.workers.iter().filter(|host| host.is_available_for(now, self.plan));
        let mut attempts = capable.clone().flat_map(|host| host.engine_attempts());
        if attempts.any(|id| id.shard.part_id() == self.id && self.keeps_cores(id)) {
            return true;
        }

        // The number of workers is a condition only until the job has begun.
        let has_begun = self.part.workflows.iter().any(|workflow| {
            !workflow.shards.is_empty() || workflow.started.is_some() || workflow.settled.is_some()
        });
        let required = if has_begun { 1 } else { self.plan.run.workers.unwrap_or(1) };

        let of_client = cores_of(self.state.open_attempts().map(|(_, attempt)| attempt));
        let of_job = cores_held(self.state.open_attempts_of(self.id));
        let with_free_cores: u32 = capable.map(|host| host.free_cores().min(1)).sum();
        with_free_cores >= required
            && client_limit.is_none_or(|limit| of_client + required <= limit)
            && self.plan.run.cores.is_none_or(|limit| of_job + required <= limit)
    }

    fn keeps_cores(&self, id: AttemptId) -> bool {
        let attempt = self.state.attempt(id);
        attempt.is_some_and(|attempt| attempt.closed.is_none() && attempt.handed_over_at.is_none())
    }

    /// The shards that have load left, and are on no worker. Shard 0 stands for a whole workflow
    /// that is not placed yet.
    fn waiting_work(&self) -> Vec<ShardId> {
        let mut waiting = Vec::new();
        let workflows = self.part.workflows.iter().zip(&self.plan.workflows);

        for ((workflow, planned), index) in workflows.zip((0..).map(WorkflowIndex)) {
            let mut dependencies = planned.after.workflows.iter();
            let is_due = dependencies.all(|needed| self.part.end_of(*needed).is_some());
            if !is_due || self.is_over(workflow, &planned.load) {
                continue;
            }

            let is_delayed = !planned.start_after.is_zero() && self.only_prepares();
            if workflow.shards.is_empty()
                && !is_delayed
                && planned.load.cores_max(&self.part.slice) > 0
            {
                waiting.push(shard_id(self.id, index, ShardIndex(0)));
            }
            for (number, shard) in workflow.shards() {
                let id = shard_id(self.id, index, number);
                let mut attempts = self.workers.iter().flat_map(|host| host.engine_attempts());
                if self.has_load_left(index, shard, &planned.load)
                    && !attempts.any(|attempt| attempt.shard == id)
                {
                    waiting.push(id);
                }
            }
        }
        waiting
    }

    /// Whether a workflow is placed, but none runs. Test time stops then, and with it `start_after`.
    fn only_prepares(&self) -> bool {
        let mut open = self.part.workflows.iter().filter(|workflow| workflow.ended.is_none());
        open.clone().any(|workflow| !workflow.shards.is_empty())
            && open.all(|workflow| workflow.started.is_none())
    }

    fn is_over(&self, workflow: &Workflow, load: &Load) -> bool {
        let load_time = workflow.started.map(|at| self.part.pauses.load_time(at, self.elapsed));
        workflow.ended.is_some()
            || workflow.stopped_by.is_some()
            || load_time.is_some_and(|time| time >= load.duration())
    }

    fn has_load_left(&self, workflow: WorkflowIndex, shard: &Shard, load: &Load) -> bool {
        let closed = shard.attempts.last().and_then(|attempt| attempt.closed.as_ref());
        let has_finished = closed.is_some_and(|closed| {
            matches!(closed.why, CloseReason::Ended(_)) && closed.why.gap_cause().is_none()
        });
        let has_iterations = match (load, self.part.free_draws(workflow)) {
            (Load::SharedIterations { .. }, Some(free)) => free > 0,
            _ => {
                load.iterations_of(&shard.slice).is_none_or(|all| shard.iterations_used(load) < all)
            }
        };

        shard.split_at.is_none() && !has_finished && has_iterations
    }
}
