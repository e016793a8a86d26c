//! Gives cores to workflows that could start: by priority, then fairly among clients, then by age.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use hyperscale_migrate::WorkerRelease;
use hyperscale_model::{
    AttemptId, AttemptNumber, ClientId, PartId, ShardIndex, Time, WorkflowIndex,
};
use hyperscale_plan::{CoreSpread, Need, Plan, Slice, Workflow};
use hyperscale_wire::{Demand, Lack, WaitingJob, is_current};

use super::workflows::WorkflowView;
use crate::core_pool::{Claimant, CorePool, HeldAllocation, Holder, SHARED_MAX};
use crate::placement::{Allocation, CoreRequest, has_work, place, share};
use crate::sizing::{Sizing, cores_at_start, is_small, portion};
use crate::state::{Entry, Part, Placement, shard_id};
use crate::{Leadership, Manager};

/// Maximum number of waiting jobs that are reported to gates.
const WAITING_REPORTED_MAX: usize = 100;

/// A request for cores that the last review could not satisfy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CoreDemand {
    pub(crate) part: PartId,
    pub(crate) cores: u32,
    /// Thousandths of a core, if it would share one.
    pub(crate) portion: Option<u32>,
    pub(crate) lack: Lack,
    /// Set if the load is running and only wants more cores.
    pub(crate) is_running: bool,
}

/// The cores that one review assigns, and the requests that it cannot satisfy.
#[derive(Debug, Default)]
pub(super) struct Allocator {
    /// Built on first use.
    pool: Option<CorePool>,
    pub(super) unserved: Vec<CoreDemand>,
}

impl Allocator {
    pub(super) fn core_pool(&mut self, manager: &Manager, now: Time) -> &mut CorePool {
        self.pool.get_or_insert_with(|| manager.core_pool(now))
    }
}

/// A part with those of its workflows that lack only cores.
struct ReadyPart<'a> {
    id: PartId,
    part: &'a Part,
    plan: &'a Plan,
    workflows: Vec<(WorkflowIndex, &'a Workflow)>,
}

/// The shards of each ready workflow; empty if it is not placed in this review.
type Placements = Vec<Vec<Placement>>;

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

impl Manager {
    pub(super) fn claimant<'a>(&self, id: PartId, part: &'a Part, plan: &'a Plan) -> Claimant<'a> {
        Claimant {
            part: id,
            client: part.tenant.client.as_ref(),
            cores_max: plan.run.cores,
            workers_max: plan.run.workers,
            allowance: part.tenant.cores_max,
            needs: &plan.needs,
            release_min: match self.releases.get(&part.plan).copied().unwrap_or_default() {
                of_plan if part.stocks.is_empty() => of_plan,
                of_plan => of_plan.max(WorkerRelease::Recovery),
            },
        }
    }

    /// Whether all gates and managers support shared cores, moves, and extensions.
    pub(super) fn supports_elastic_cores(&self, part: &Part) -> bool {
        part.tenant.gates_are_current && self.peers.are_current()
    }

    /// A load that could not grow later takes all cores at once.
    pub(super) fn sizing(&self, part: &Part) -> Sizing {
        if self.supports_elastic_cores(part) { self.config.sizing } else { Sizing::All }
    }

    pub(crate) fn core_pool(&self, now: Time) -> CorePool {
        let capabilities = self
            .roster(now)
            .filter(|(.., is_lost)| !is_lost)
            .map(|(worker, _, report, _)| (worker, report.capabilities.clone()))
            .collect();
        let mut pool =
            CorePool { candidates: self.candidates(now), capabilities, ..CorePool::default() };
        for (id, attempt) in self.state.open_attempts() {
            let Some(part) = self.state.parts.get(&id.shard.part_id()) else { continue };
            let report = self.workers.get(&attempt.worker).and_then(|view| view.report.as_ref());
            let is_current = report.is_some_and(|report| is_current(&report.software));
            let holder = Holder {
                attempt: id,
                client: part.tenant.client.clone(),
                portion: attempt.portion,
                is_idle: is_current && self.is_idle(id, part),
                is_handing_over: attempt.relieved_at.is_some(),
            };
            let (worker, incarnation) = (attempt.worker, attempt.incarnation);
            let allocation = Allocation {
                id: attempt.seat,
                worker,
                incarnation,
                cores: attempt.cores,
                attempts: 0,
            };
            let usage = self.usage_of(id);
            let has_headroom = u32::from(usage.busy) < SHARED_MAX && usage.stalled_ms < 3_000;
            pool.hold(allocation, holder, is_current && has_headroom);
        }
        pool
    }

    fn ready_parts(&self, now: Time) -> Vec<ReadyPart<'_>> {
        let live = self.state.parts.iter().filter(|(_, part)| part.ended.is_none());
        let ready = live.filter_map(|(&id, part)| {
            let (plan, elapsed) = (self.plans.get(&part.plan)?, self.elapsed(now, id)?);
            let clock = &part.clock(plan);
            let all = part.workflows.iter().zip(&plan.workflows).zip((0..).map(WorkflowIndex));
            let ready = all.filter_map(|((workflow, planned), index)| {
                let subject = WorkflowView { part_id: id, part, index, workflow, planned, elapsed };
                let is_waiting = workflow.shards.is_empty() && workflow.ended.is_none();
                let is_ready = is_waiting && subject.stop().is_none() && subject.is_ready(clock);
                (is_ready && has_work(&planned.load, &part.slice)).then_some((index, planned))
            });
            let workflows: Vec<_> = ready.collect();
            (!workflows.is_empty()).then_some(ReadyPart { id, part, plan, workflows })
        });
        ready.collect()
    }

    /// Places ready workflows. At equal priority, the client that holds the fewest cores goes
    /// first, and then the one that was served least recently.
    pub(super) fn place_ready(&mut self, now: Time, allocator: &mut Allocator) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let mut ready = self.ready_parts(now);
        if ready.is_empty() {
            return;
        }
        let urgency =
            |it: &ReadyPart<'_>| (it.part.steering.is_paused, Reverse(it.plan.run.priority));
        ready.sort_by_key(|it| (urgency(it), it.id));
        let mut rivals = u32::try_from(ready.len()).unwrap_or(u32::MAX);
        let mut queues: BTreeMap<Option<ClientId>, (u64, VecDeque<ReadyPart<'_>>)> =
            BTreeMap::new();
        for it in ready {
            queues.entry(it.part.tenant.client.clone()).or_default().1.push_back(it);
        }
        for taken in allocator.core_pool(self, now).allocations.values() {
            for holder in taken.holders.iter().filter(|holder| !holder.is_idle) {
                if let Some((held, _)) = queues.get_mut(&holder.client) {
                    *held += u64::from(holder.portion.unwrap_or(taken.allocation.cores * 1_000));
                }
            }
        }
        let (mut entries, mut served) = (Vec::new(), Vec::new());
        loop {
            let heads = queues.iter_mut().filter_map(|(client, (held, queue))| {
                let (head, turn) =
                    (queue.front()?, client.as_ref().and_then(|it| leading.served.get(it)));
                Some(((urgency(head), *held, turn, head.id), held, queue))
            });
            let Some((_, held, queue)) = heads.min_by_key(|(rank, ..)| *rank) else { break };
            let Some(next) = queue.pop_front() else { break };
            let mut demand = self.core_demand(&next);
            *held += u64::from(demand.portion.unwrap_or(demand.cores.saturating_mul(1_000)));
            rivals -= 1;
            match self.place_part(allocator.core_pool(self, now), &next, &demand, rivals) {
                Ok(placed) => {
                    entries.extend(self.placements(&next, placed));
                    served.extend(next.part.tenant.client.clone());
                }
                Err(_) if next.part.steering.is_paused => {}
                Err(lack) => {
                    if lack == Lack::Cores && demand.portion.is_none() {
                        allocator.core_pool(self, now).close_shared_core();
                    }
                    demand.lack = lack;
                    allocator.unserved.push(demand);
                }
            }
        }
        if let Leadership::Leading(leading) = &mut self.leadership {
            served.into_iter().for_each(|client| leading.note_served(client));
        }
        entries.into_iter().for_each(|entry| self.propose(entry));
    }

    /// The cores that a part needs to start its ready workflows.
    fn core_demand(&self, ready: &ReadyPart<'_>) -> CoreDemand {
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
    fn place_part(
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
    fn placements(&self, ready: &ReadyPart<'_>, placed: Placements) -> Vec<Entry> {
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

    /// The demand for cores and workers. Jobs at their client's limit are left out of the cores,
    /// because more would not help them.
    pub(crate) fn demand(&self, pool: &CorePool) -> Demand {
        let Leadership::Leading(leading) = &self.leadership else { return Demand::default() };
        let mut cores_wanted = pool.cores_where(|taken| !taken.is_idle());
        let mut room: BTreeMap<Option<&ClientId>, u32> = BTreeMap::new();
        let mut portions = 0;
        for it in leading.unserved.iter().filter(|it| it.lack != Lack::Allowance) {
            let Some(part) = self.state.parts.get(&it.part) else { continue };
            let Some(plan) = self.plans.get(&part.plan) else { continue };
            let claimant = self.claimant(it.part, part, plan);
            let room = room.entry(claimant.client).or_insert_with(|| pool.allowance(claimant));
            portions += it.portion.unwrap_or(0);
            let cores = if it.portion.is_some() { 0 } else { it.cores.min(*room) };
            (*room, cores_wanted) = (*room - cores, cores_wanted.saturating_add(cores));
        }
        let live = self.state.parts.values().filter(|part| part.ended.is_none());
        let asked = live.filter_map(|part| self.plans.get(&part.plan)?.run.workers);
        let mut waiting: Vec<WaitingJob> = Vec::new();
        for it in leading.unserved.iter().filter(|it| !it.is_running) {
            // Each shard that needs a new attempt has its own request.
            if let Some(known) = waiting.iter_mut().find(|known| known.job == it.part.job) {
                known.cores += it.cores;
            } else if waiting.len() < WAITING_REPORTED_MAX {
                let wait = leading.waits.get(&it.part);
                waiting.push(WaitingJob {
                    job: it.part.job,
                    cores: it.cores,
                    wait_ms: wait.and_then(|wait| u64::try_from(wait.time.as_millis()).ok()),
                    lacks: it.lack,
                    behind: wait.and_then(|wait| wait.behind),
                });
            }
        }
        Demand {
            cores_wanted: cores_wanted.saturating_add(portions.div_ceil(SHARED_MAX)),
            workers_wanted: asked.max().unwrap_or(0),
            workers_lost: 0,
            waiting,
        }
    }
}
