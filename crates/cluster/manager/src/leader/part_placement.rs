//! Chooses the cores for the ready workflows of one part, once the part has its turn in the queue.
//!
//! A small part gets a *portion* of a core, which other jobs may share. Any other part gets whole
//! cores. The ready workflows of a part must not wait for each other, so a workflow that gets no
//! core runs on the cores of the part's other workflows.
//!
//! A *claimant* is a part together with the core limits of its job and its client. *Useful* cores
//! are the most that a load can occupy with at least one VU each. Unless the test sets its cores,
//! `Sizing::Need` gives it an estimated number, and `Sizing::All` a share of all free ones.

use std::time::Duration;

use hyperscale_model::{PartId, Time};
use hyperscale_plan::{CoreSpread, Plan};
use hyperscale_wire::Lack;

use super::allocator::CoreDemand;
use super::shared_turns::hosts_of;
use super::workflow_view::WorkflowView;
use crate::Manager;
use crate::core_pool::{Claimant, CorePool, Holder};
use crate::placement::{Candidate, CoreRequest, place, share, total_cores};
use crate::sizing::{
    Sizing, cores_at_start, is_small, limit_before_commands, portion, useful_cores,
};
use crate::state::{Entry, Part, Placement};

/// A part with those of its workflows that lack only cores.
pub(super) struct ReadyPart<'a> {
    pub(super) id: PartId,
    pub(super) part: &'a Part,
    pub(super) plan: &'a Plan,
    pub(super) workflows: Vec<WorkflowView<'a>>,
}

impl ReadyPart<'_> {
    /// The same part without the workflows that can use the cores of another one.
    fn without_guests(&self) -> Self {
        let workflows = self.workflows.iter().zip(hosts_of(&self.workflows));
        let workflows = workflows.filter(|(_, host)| host.is_none()).map(|(view, _)| *view);
        Self { workflows: workflows.collect(), ..*self }
    }
}

/// The shards of each ready workflow; empty if it is not placed in this review.
type Placements = Vec<Vec<Placement>>;

impl Manager {
    /// The cores that a part needs to start its ready workflows.
    pub(super) fn core_demand(&self, ready: &ReadyPart<'_>) -> CoreDemand {
        let ReadyPart { id, part, plan, workflows } = &ready.without_guests();
        let one_core =
            CoreDemand { part: *id, cores: 1, portion: None, lack: Lack::Cores, is_running: false };

        if self.config.sizing == Sizing::Need && is_small(plan, &part.slice) {
            let portions = workflows.iter().map(|view| portion(view.planned, &part.slice));
            return CoreDemand { portion: Some(portions.sum()), ..one_core };
        }

        let needed = saturating_sum(
            workflows.iter().map(|view| cores_at_start(plan, view.planned, &part.slice, 0).needed),
        );
        let useful =
            saturating_sum(workflows.iter().map(|view| useful_cores(view.planned, &part.slice)));
        // Each requested worker needs at least one core.
        let requested = plan.run.cores.unwrap_or(needed.max(plan.run.workers.unwrap_or(0)));
        let limit = limit_before_commands(plan, &part.slice).unwrap_or(u32::MAX);
        CoreDemand { cores: requested.min(useful).min(limit), ..one_core }
    }

    /// Takes cores from the pool for the ready workflows of a part, or tells what it lacks.
    /// `parts_behind` is the number of parts that come later in the queue.
    pub(super) fn place_part(
        &self,
        now: Time,
        pool: &mut CorePool,
        ready: &ReadyPart<'_>,
        demand: &CoreDemand,
        parts_behind: u32,
    ) -> Result<Placements, Lack> {
        let claimant = Claimant::of(ready.id, ready.part, ready.plan);
        // The reason to report if nothing is placed: the client's limit, or a lack of free cores.
        let shortage = pool.shortage_for(claimant);
        let is_small = demand.portion.is_some();

        let hosts = hosts_of(&ready.workflows);
        let mut placed = vec![Vec::new(); ready.workflows.len()];
        if !is_small {
            let of_hosts = ready.without_guests();
            let own = self.place_on_own_cores(now, pool, &of_hosts, demand.cores, parts_behind)?;
            let slots = placed.iter_mut().zip(&hosts).filter(|(_, host)| host.is_none());
            for ((slot, _), shards) in slots.zip(own) {
                *slot = shards;
            }
        }
        // These are the first shards of their workflows, so they are numbered from 0.
        for (view, shards) in ready.workflows.iter().zip(&placed) {
            pool.reserve_shards(claimant, view.index, 0, shards);
        }

        // The remaining workflows share cores, including those that were just reserved.
        for ((view, shards), host) in ready.workflows.iter().zip(&mut placed).zip(hosts) {
            if !shards.is_empty() {
                continue;
            }
            if is_small {
                shards.extend(pool.place_small(claimant, view.planned, &view.part.slice));
            } else if let Some(host) = host {
                *shards = place_on_cores_of_host(pool, view, &ready.workflows[host]);
            }
            if shards.is_empty() {
                let portion = is_small.then(|| portion(view.planned, &view.part.slice));
                *shards = place_on_cores_of_part(pool, view, portion);
            }
            pool.reserve_shards(claimant, view.index, 0, shards);
        }

        if ready.plan.is_directed() {
            for (view, shards) in ready.workflows.iter().zip(&mut placed) {
                stagger_slices(view, shards);
            }
        }

        if placed.iter().all(Vec::is_empty) { Err(shortage) } else { Ok(placed) }
    }

    /// Selects free cores for a part that needs `needed` of them, and divides them among its ready
    /// workflows. The part starts on fewer if no more can be had.
    fn place_on_own_cores(
        &self,
        now: Time,
        pool: &CorePool,
        ready: &ReadyPart<'_>,
        needed: u32,
        parts_behind: u32,
    ) -> Result<Placements, Lack> {
        let ReadyPart { id, part, plan, workflows } = ready;
        let claimant = Claimant::of(*id, part, plan);
        let allowed = pool.cores_allowed(claimant);
        let free = pool.free();

        // Rather than start on too few cores, wait until paused jobs have released theirs. A part
        // that is paused itself makes no job release cores, so it would wait in vain.
        if free < needed.min(allowed) && !part.steering.is_paused && pool.reclaimable_cores() > 0 {
            return Err(Lack::Cores);
        }

        let mut requests: Vec<CoreRequest<'_>> = workflows.iter().map(core_request).collect();
        let useful = saturating_sum(
            requests
                .iter()
                .map(|request| request.cores.unwrap_or(u32::MAX).min(request.useful_cores())),
        );
        let estimates: Vec<u32> = workflows
            .iter()
            .map(|view| cores_at_start(plan, view.planned, &part.slice, free).wanted)
            .collect();
        let estimated = saturating_sum(estimates.iter().copied());

        let wanted = match (plan.run.cores, self.config.sizing) {
            // `allowed` limits this to the number that the test requests.
            (Some(_), _) => useful,
            // Leave an equal share of the free cores to each later part.
            (None, Sizing::All) => needed.max(free / (parts_behind + 1)).min(useful),
            (None, Sizing::Need) => estimated.max(plan.run.workers.unwrap_or(0)).min(useful),
        };
        let wanted = wanted.min(limit_before_commands(plan, &part.slice).unwrap_or(u32::MAX));
        let selected = pool.select_cores(claimant, wanted.min(allowed));
        let workers_required = self.workers_required(now, pool, ready)?.min(useful);
        check_worker_count(pool, claimant, &selected, workers_required)?;

        if plan.policies.core_spread == CoreSpread::SameMixOnEachCore {
            // The largest workflow takes all cores, and the others share them afterwards.
            if let Some(largest) = requests.iter_mut().max_by_key(|request| request.useful_cores())
            {
                largest.cores.get_or_insert(u32::MAX);
            }
        } else if wanted == estimated && total_cores(&selected) == estimated {
            // Each workflow gets its estimate. Any other total is divided by the number of VUs.
            for (request, estimate) in requests.iter_mut().zip(estimates) {
                request.cores = Some(estimate);
            }
        }
        // `place` serves requests with a number of cores first, and limits each to its useful
        // cores. A workflow for which none is left gets no shards.
        Ok(place(&requests, &selected).into_iter().map(Option::unwrap_or_default).collect())
    }

    /// The ledger entries for the workflows that were placed.
    pub(super) fn placement_entries(
        &self,
        ready: &ReadyPart<'_>,
        placed: Placements,
    ) -> Vec<Entry> {
        let ReadyPart { id, part, plan, workflows } = ready;

        // Workflows with their own cores come first, because the others refer to their allocations.
        let mut placed: Vec<_> =
            workflows.iter().zip(placed).filter(|(_, shards)| !shards.is_empty()).collect();
        placed.sort_by_key(|(_, shards)| {
            shards.iter().any(|shard| shard.shared_allocation.is_some())
        });

        let mut entries = Vec::new();
        for (view, mut shards) in placed {
            // A workflow that continues the load of a lost datacenter begins partway through it.
            let load_time = view.workflow.resumes_at.unwrap_or(Duration::ZERO);
            for shard in &mut shards {
                // The unique rows or iterations that the shard may use before it must ask for more.
                // A new shard has used 0 so far.
                shard.rows =
                    self.first_lease_size(part, plan, view.index, &shard.slice, 0, load_time);
                shard.worker_name = self.worker_name(shard.worker);
            }

            // A workflow sees only the values of its dependencies. Any other workflow that has
            // ended here may still run in another datacenter.
            let context = part.context.of(&plan.dependencies_of(view.index));
            entries.push(Entry::WorkflowPlaced {
                part: *id,
                workflow: view.index,
                shards,
                context,
            });
        }
        entries
    }
}

/// Checks that the selected cores bring a part to the number of workers that its test requires.
fn check_worker_count(
    pool: &CorePool,
    claimant: Claimant<'_>,
    selected: &[Candidate],
    required: u32,
) -> Result<(), Lack> {
    let mut workers = pool.workers_of(claimant.part);
    let already_used = u32::try_from(workers.len()).unwrap_or(u32::MAX);
    workers.extend(selected.iter().map(|candidate| candidate.worker));
    if u32::try_from(workers.len()).unwrap_or(u32::MAX) >= required {
        return Ok(());
    }

    // Each further worker takes at least one core of the client's limit.
    let is_allowed = pool.allowance(claimant) >= required.saturating_sub(already_used);
    Err(if is_allowed { Lack::Workers } else { Lack::Allowance })
}

/// Places a workflow on as many of its host's cores as it can use; empty if the host has none yet.
fn place_on_cores_of_host(
    pool: &CorePool,
    view: &WorkflowView<'_>,
    host: &WorkflowView<'_>,
) -> Vec<Placement> {
    let is_host = |holder: &Holder| holder.attempt.shard.workflow == host.index;
    let allocations = (pool.allocations_of(view.part_id))
        .filter(|held| held.holders.iter().any(is_host))
        .map(|held| held.allocation);

    let request = CoreRequest { cores: Some(u32::MAX), ..core_request(view) };
    share(&request, 0, allocations.collect())
}

/// Places a workflow on the cores that its part already holds; empty if the part holds none.
fn place_on_cores_of_part(
    pool: &CorePool,
    view: &WorkflowView<'_>,
    portion: Option<u32>,
) -> Vec<Placement> {
    let mut request = core_request(view);
    if view.plan.policies.core_spread == CoreSpread::SameMixOnEachCore {
        request.cores.get_or_insert(u32::MAX);
    }
    let total_vus =
        view.plan.workflows.iter().map(|workflow| u64::from(workflow.load.vus_max())).sum();
    let allocations = pool.allocations_of(view.part_id).map(|held| held.allocation).collect();

    let mut shards = share(&request, total_vus, allocations);
    for shard in &mut shards {
        shard.portion = portion;
        pool.fill_in_portion(view.part_id, shard);
    }
    shards
}

/// Lets directed workflows begin on different workers. Each of them has shards on all workers, so
/// equal slices would put all of their first VUs on one worker. Each shard keeps its share.
fn stagger_slices(view: &WorkflowView<'_>, shards: &mut [Placement]) {
    // The workers must take their turns in the same order for all workflows.
    let mut by_worker: Vec<&mut Placement> = shards.iter_mut().collect();
    by_worker.sort_by_key(|shard| shard.worker);

    let cores: Vec<u32> = by_worker.iter().map(|shard| shard.cores).collect();
    let first_core = view.plan.first_core(view.index, &view.part.slice, cores.iter().sum());
    let slices = view.part.slice.split_from(&cores, first_core);
    for (shard, slice) in by_worker.into_iter().zip(slices) {
        shard.slice = slice;
    }
}

fn core_request<'a>(view: &WorkflowView<'a>) -> CoreRequest<'a> {
    CoreRequest { workflow: view.planned, cores: view.planned.cores, slice: &view.part.slice }
}

fn saturating_sum(cores: impl Iterator<Item = u32>) -> u32 {
    cores.fold(0, u32::saturating_add)
}
