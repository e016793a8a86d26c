//! Chooses the cores for the ready workflows of one part, once the part has its turn in the queue.
//!
//! A small part gets a *portion* of a core, which other jobs may share. Any other part gets whole
//! cores. The ready workflows of a part must not wait for each other, so a workflow that gets no
//! core runs on the cores of the part's other workflows.

use std::time::Duration;

use hyperscale_model::{AttemptId, AttemptNumber, PartId, ShardIndex, WorkflowIndex};
use hyperscale_plan::{CoreSpread, Need, Plan, Slice, Workflow};
use hyperscale_wire::Lack;

use super::allocator::CoreDemand;
use crate::Manager;
use crate::core_pool::{Claimant, CorePool, HeldAllocation};
use crate::placement::{CoreRequest, place, share};
use crate::sizing::{Sizing, cores_at_start, is_small, portion};
use crate::state::{Entry, Part, Placement, shard_id};

/// A part with those of its workflows that lack only cores.
pub(super) struct ReadyPart<'a> {
    pub(super) id: PartId,
    pub(super) part: &'a Part,
    pub(super) plan: &'a Plan,
    pub(super) workflows: Vec<(WorkflowIndex, &'a Workflow)>,
}

/// The shards of each ready workflow; empty if it is not placed in this review.
type Placements = Vec<Vec<Placement>>;

impl Manager {
    /// The cores that a part needs to start its ready workflows.
    pub(super) fn core_demand(&self, ready: &ReadyPart<'_>) -> CoreDemand {
        let ReadyPart { id, part, plan, workflows } = ready;
        let all = || workflows.iter().map(|(_, workflow)| *workflow);
        let is_small = self.sizing(part) == Sizing::Need && is_small(plan, &part.slice);
        let useful = all().map(|it| it.load.cores_max(&part.slice)).sum::<u64>();
        let needed =
            all().map(|it| cores_at_start(it, &part.slice, 0).0).fold(0, u32::saturating_add);
        let asked = plan.run.cores.unwrap_or(needed.max(plan.run.workers.unwrap_or(0)));
        CoreDemand {
            part: *id,
            cores: if is_small { 1 } else { asked.min(u32::try_from(useful).unwrap_or(u32::MAX)) },
            portion: is_small.then(|| all().map(|it| portion(it, &part.slice)).sum()),
            lack: Lack::Cores,
            is_running: false,
        }
    }

    /// Takes cores from the pool for the ready workflows of a part. A workflow that gets none
    /// shares the cores of its part. `rivals` is the number of parts that wait behind this one.
    pub(super) fn place_part(
        &self,
        pool: &mut CorePool,
        ready: &ReadyPart<'_>,
        demand: &CoreDemand,
        rivals: u32,
    ) -> Result<Placements, Lack> {
        let ReadyPart { id, part, plan, workflows } = ready;
        let claimant = self.claimant(*id, part, plan);
        let lack = if pool.allowance(claimant) == 0 { Lack::Allowance } else { Lack::Cores };
        let mut placed: Placements = match demand.portion {
            Some(_) => vec![Vec::new(); workflows.len()],
            None => self.place_on_own_cores(pool, ready, demand.cores, rivals)?,
        };
        let give = |pool: &mut CorePool, index: WorkflowIndex, shards: &[Placement]| {
            for (placement, number) in shards.iter().zip(0..) {
                let shard = shard_id(*id, index, ShardIndex(number));
                pool.reserve(claimant, AttemptId { shard, number: AttemptNumber(1) }, placement);
            }
        };
        workflows.iter().zip(&placed).for_each(|((index, _), shards)| give(pool, *index, shards));
        // Workflows with their own cores come first, also in the ledger: the others refer to them.
        for ((index, workflow), shards) in workflows.iter().zip(&mut placed) {
            if !shards.is_empty() {
                continue;
            }
            if demand.portion.is_some() {
                shards.extend(place_small(pool, claimant, workflow, &part.slice));
            }
            if shards.is_empty() {
                let uses_all_cores = plan.policies().core_spread == CoreSpread::SameMixOnEachCore;
                let cores = workflow.cores.or(uses_all_cores.then_some(u32::MAX));
                let request = CoreRequest { load: &workflow.load, cores, slice: &part.slice };
                let users = plan.workflows.iter().map(|it| u64::from(it.load.vus_max())).sum();
                let shared_allocation = share(
                    &request,
                    users,
                    pool.allocations_of(*id).map(|it| it.allocation).collect(),
                );
                let portion = demand.portion.map(|_| portion(workflow, &part.slice));
                shards.extend(
                    shared_allocation
                        .into_iter()
                        .map(|it| pool.with_portion(*id, Placement { portion, ..it })),
                );
            }
            give(pool, *index, shards);
        }
        if placed.iter().all(Vec::is_empty) { Err(lack) } else { Ok(placed) }
    }

    fn place_on_own_cores(
        &self,
        pool: &CorePool,
        ready: &ReadyPart<'_>,
        needed: u32,
        rivals: u32,
    ) -> Result<Placements, Lack> {
        let ReadyPart { id, part, plan, workflows } = ready;
        let claimant = self.claimant(*id, part, plan);
        let (room, free) = (pool.cores_allowed(claimant), pool.free());
        let is_reclaimable =
            |taken: &HeldAllocation| taken.is_idle() && pool.is_candidate(&taken.allocation);
        if free < needed.min(room)
            && !part.steering.is_paused
            && pool.cores_where(is_reclaimable) > 0
        {
            return Err(Lack::Cores); // Paused jobs release theirs first.
        }
        let mut requests: Vec<CoreRequest<'_>> = (workflows.iter())
            .map(|(_, it)| CoreRequest { load: &it.load, cores: it.cores, slice: &part.slice })
            .collect();
        let most = |it: &CoreRequest<'_>| it.cores.unwrap_or(u32::MAX).min(it.useful_cores());
        let useful = requests.iter().map(most).fold(0, u32::saturating_add);
        let wanted_each = workflows.iter().map(|(_, it)| cores_at_start(it, &part.slice, free).1);
        let wanted_each: Vec<u32> = wanted_each.collect();
        let wanted = wanted_each.iter().copied().fold(0, u32::saturating_add);
        let cores = match (plan.run.cores, self.sizing(part)) {
            (Some(_), _) => useful,
            (None, Sizing::All) => useful.min(needed.max(free / (rivals + 1))),
            (None, Sizing::Need) => wanted.max(plan.run.workers.unwrap_or(0)).min(useful),
        };
        let offered = pool.offer(claimant, cores.min(room));
        let mut workers = pool.workers_of(*id);
        let held = u32::try_from(workers.len()).unwrap_or(u32::MAX);
        workers.extend(offered.iter().map(|it| it.worker));
        let asked = plan.run.workers.map_or(0, |it| it.min(useful));
        if u32::try_from(workers.len()).is_ok_and(|workers| workers < asked) {
            let is_allowed = pool.allowance(claimant) >= asked.saturating_sub(held);
            return Err(if is_allowed { Lack::Workers } else { Lack::Allowance });
        }
        if plan.policies().core_spread == CoreSpread::SameMixOnEachCore {
            // The largest workflow takes all cores, and the others share them.
            let largest = requests.iter_mut().max_by_key(|it| it.useful_cores());
            largest.into_iter().for_each(|it| it.cores = it.cores.or(Some(u32::MAX)));
        } else if offered.iter().map(|it| it.free).sum::<u32>() == wanted && cores == wanted {
            // With any other total, workflows divide it by their number of VUs.
            requests.iter_mut().zip(wanted_each).for_each(|(it, cores)| it.cores = Some(cores));
        }
        Ok(place(&requests, &offered).into_iter().map(Option::unwrap_or_default).collect())
    }

    /// The entries for the placed workflows, starting with those that have their own cores.
    pub(super) fn placements(&self, ready: &ReadyPart<'_>, placed: Placements) -> Vec<Entry> {
        let ReadyPart { id, part, plan, workflows } = ready;
        let mut placed: Vec<_> =
            workflows.iter().zip(placed).filter(|(_, it)| !it.is_empty()).collect();
        placed.sort_by_key(|(_, shards)| {
            shards.iter().any(|shard| shard.shared_allocation.is_some())
        });
        let entries = placed.into_iter().map(|(&(workflow, _), mut shards)| {
            let resumes_at =
                part.workflows.get(usize::from(workflow.0)).and_then(|it| it.resumes_at);
            for shard in &mut shards {
                let at = resumes_at.unwrap_or(Duration::ZERO);
                shard.rows = self.first_lease_size((part, plan), (workflow, &shard.slice), 0, at);
                shard.worker_name = self.worker_name(shard.worker);
            }
            // Only dependencies: any other workflow that has ended here may still run elsewhere.
            let context = part.context.of(&plan.before(workflow));
            Entry::WorkflowPlaced { part: *id, workflow, shards, context }
        });
        entries.collect()
    }
}

/// Finds a core for a small load. A load whose need is known prefers a shared core, so that whole
/// cores stay free. Any other could disturb its neighbors, and shares only if no core is free.
pub(super) fn place_small(
    pool: &CorePool,
    claimant: Claimant<'_>,
    workflow: &Workflow,
    slice: &Slice,
) -> Option<Placement> {
    let portion = portion(workflow, slice);
    let shared = || {
        pool.shared_allocation(claimant, portion)
            .map(|allocation| allocation.placement(slice.clone()))
    };
    let own = || {
        let offered = pool.offer(claimant, pool.cores_allowed(claimant).min(1));
        offered.first().map(|free| free.placement(slice.clone()))
    };
    let has_allocation = pool.allocations_of(claimant.part).next().is_some();
    let placement = match has_allocation || Need::of(workflow, slice).is_known {
        true => shared().or_else(own),
        false => own().or_else(shared),
    };
    Some(Placement { portion: Some(portion), ..placement? })
}
