//! Decides which running load moves: to more cores if its own are near their limit, and off its
//! cores if it is paused and other jobs need them.
//!
//! A move is a handover, and is not recorded in the ledger. If the leader fails meanwhile, the next
//! leader continues the load on as many cores as it had.
//!
//! An *allocation* is a set of cores on one worker, and its *holders* are the attempts that run
//! there. It is *saturated* if the worker reports that these cores are near their limit. A
//! *claimant* is a part together with the core limits of its job and its client. The client's limit
//! is the *allowance*.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hyperscale_model::{AttemptId, NodeId, PartId, Time};
use hyperscale_plan::CoreEstimate;
use hyperscale_wire::{Lack, Usage};

use super::allocator::{Allocator, CoreDemand};
use crate::core_pool::{Claimant, CorePool, HeldAllocation};
use crate::placement::total_cores;
use crate::sizing::{SaturatedAttempt, Sizing, cores_after_move, cores_with_vus};
use crate::state::{Part, Shard};
use crate::{Event, Leadership, Manager};

/// The purpose for which the leader tells an attempt to end early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Move {
    /// The job is paused: the attempt ends, and its load continues once the job resumes.
    Release,
    /// The load continues on `cores` cores, of which `added` are currently free.
    Spread { cores: u32, added: u32 },
}

/// A saturated attempt that should get more cores.
#[derive(Debug, Clone, Copy)]
struct Growth {
    attempt: AttemptId,
    /// The cores that its load should have after the move.
    wanted: u32,
    /// The present cores that it keeps: all of them, or none if it shares them.
    kept: u32,
}

/// The free cores that the moves of each part will take once their attempts have handed over.
type PromisedCores = BTreeMap<PartId, u32>;

/// The decisions of one review about running load.
#[derive(Debug, Default)]
struct PlannedMoves {
    moves: Vec<(AttemptId, Move)>,
    /// Saturated load for which no core is free.
    unserved: Vec<CoreDemand>,
}

impl Manager {
    pub(crate) fn usage_of(&self, attempt: AttemptId) -> Usage {
        let Leadership::Leading(leading) = &self.leadership else { return Usage::default() };
        leading.live_attempts.get(&attempt).map(|live| live.usage).unwrap_or_default()
    }

    pub(super) fn move_of(&self, attempt: AttemptId) -> Option<Move> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        leading.live_attempts.get(&attempt)?.moving
    }

    /// Whether a part is paused, and no resumption or stop was requested.
    pub(super) fn stays_paused(&self, id: PartId, part: &Part) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };
        part.steering.is_paused && part.stop.is_none() && !leading.resuming.contains_key(&id)
    }

    /// Whether an attempt is paused, has ended its iterations, and could continue on other cores.
    pub(super) fn is_idle(&self, id: AttemptId, part: &Part) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };

        self.stays_paused(id.shard.part_id(), part)
            && self.can_continue_elsewhere(id)
            && leading
                .live_attempts
                .get(&id)
                .is_some_and(|live| live.is_running && live.usage.vus == 0)
    }

    /// Marks the attempts that should move. Their workers get the order with the next lease grant.
    pub(super) fn plan_moves(&mut self, now: Time, allocator: &mut Allocator) {
        // Most reviews end here, without the cost of building the pool.
        let is_saturated = |(id, _)| self.usage_of(id).saturation.is_some();
        if allocator.unserved.is_empty() && !self.state.open_attempts().any(is_saturated) {
            return;
        }

        // Spreads come first, because paused jobs also release cores for those that found none.
        let PlannedMoves { mut moves, unserved } =
            self.plan_spreads(now, allocator.core_pool(self, now));
        allocator.unserved.extend(unserved);
        let all_unserved = allocator.unserved.clone();
        let released = self.attempts_to_release(allocator.core_pool(self, now), &all_unserved);
        moves.extend(released.into_iter().map(|id| (id, Move::Release)));

        for (attempt, planned_move) in moves {
            let Leadership::Leading(leading) = &mut self.leadership else { return };
            let Some(live) = leading.live_attempts.get_mut(&attempt) else { continue };
            live.moving = Some(planned_move);
            self.emit(match planned_move {
                Move::Release => Event::CoresReleased { attempt },
                Move::Spread { cores, .. } => Event::LoadSpreads { attempt, cores },
            });
        }
    }

    /// Cancels the spreads of a draining worker's attempts.
    ///
    /// A spread would end its attempt before the standby is prepared, and place the successor on
    /// other cores than the standby's. The load can spread from its next worker instead.
    pub(super) fn cancel_spreads(&mut self, worker: NodeId) {
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        for id in self.by_worker.on(worker) {
            if let Some(live) = leading.live_attempts.get_mut(&id)
                && matches!(live.moving, Some(Move::Spread { .. }))
            {
                live.moving = None;
            }
        }
    }

    /// Finds more cores for the load of each saturated allocation.
    fn plan_spreads(&self, now: Time, pool: &CorePool) -> PlannedMoves {
        let mut planned = PlannedMoves::default();
        let mut promised = self.promised_cores();

        // Only allocations on candidates, the workers that take new load, can grow.
        for held in pool.allocations.values().filter(|held| pool.is_candidate(&held.allocation)) {
            let Some(growth) = self.growth_on(now, held) else { continue };
            let part_id = growth.attempt.shard.part_id();
            let Some(part) = self.state.parts.get(&part_id) else { continue };
            let Some(plan) = self.plans.get(&part.plan) else { continue };

            let claimant = Claimant::of(part_id, part, plan);
            let allowed = self.growth_allowed(pool, claimant, growth, &promised);
            let wanted = (growth.wanted - growth.kept).min(allowed);
            let added = unpromised_cores(pool, claimant, wanted, &promised);

            // Unserved demand makes paused jobs release cores, and tells autoscalers to add
            // workers. A test that sets `run.workers` may use only that many workers, so cores
            // elsewhere would not help it.
            let may_use_more_workers = plan.run.workers.is_none();
            if added > 0 {
                *promised.entry(part_id).or_default() += added;
                let spread = Move::Spread { cores: growth.kept + added, added };
                planned.moves.push((growth.attempt, spread));
            } else if wanted > 0 && may_use_more_workers {
                planned.unserved.push(CoreDemand {
                    part: part_id,
                    cores: wanted,
                    // Saturated load needs whole cores, not a portion of a shared core.
                    portion: None,
                    lack: Lack::Cores,
                    // The job has cores already, so it is not listed as waiting.
                    is_running: true,
                });
            }
        }
        planned
    }

    /// The cores for the spreads of earlier reviews whose successors are not placed yet.
    fn promised_cores(&self) -> PromisedCores {
        let mut promised = PromisedCores::new();
        for (id, attempt) in self.state.open_attempts() {
            if let Some(Move::Spread { added, .. }) = self.move_of(id)
                && attempt.handed_over_at.is_none()
            {
                *promised.entry(id.shard.part_id()).or_default() += added;
            }
        }
        promised
    }

    /// The cores that an attempt may add within the limits of its client, job, and workflow.
    fn growth_allowed(
        &self,
        pool: &CorePool,
        claimant: Claimant<'_>,
        growth: Growth,
        promised: &PromisedCores,
    ) -> u32 {
        let promised_to_part = promised.get(&claimant.part).copied().unwrap_or(0);
        let mut promised_to_client = 0;
        for (id, cores) in promised {
            let part = self.state.parts.get(id);
            if part.is_some_and(|part| part.tenant.client.as_ref() == claimant.client) {
                promised_to_client += cores;
            }
        }

        let by_client = pool.allowance(claimant).saturating_sub(promised_to_client);
        let by_job = pool.cores_allowed(claimant).saturating_sub(promised_to_part);
        let by_workflow = self.growth_allowed_by_workflow(growth, promised_to_part);
        by_client.min(by_job).min(by_workflow.unwrap_or(u32::MAX))
    }

    /// The cores that an attempt may add within its workflow's limit; `None` without a limit.
    fn growth_allowed_by_workflow(&self, growth: Growth, promised: u32) -> Option<u32> {
        let id = growth.attempt;
        let limit = self.planned_workflow(id)?.cores?;
        let shards = &self.state.part_of(id)?.workflow(id.shard.workflow)?.shards;
        let held: u32 = shards.iter().filter_map(Shard::open).map(|(_, open)| open.cores).sum();

        // `held` includes the attempt's own cores, of which only the kept ones count afterwards.
        let own = self.state.attempt(id)?.cores;
        Some((limit + own).saturating_sub(held + growth.kept + promised))
    }

    /// The attempt that should move off a saturated allocation, or grow beyond it.
    fn growth_on(&self, now: Time, held: &HeldAllocation) -> Option<Growth> {
        // Only one attempt moves at a time, because that may be enough for the others.
        let attempts = held.holders.iter().map(|holder| holder.attempt);
        let is_changing = attempts.clone().any(|id| {
            self.move_of(id).is_some()
                || self.state.attempt(id).is_none_or(|attempt| attempt.handed_over_at.is_some())
        });
        if is_changing {
            return None;
        }

        // The likeliest cause of the saturation is a load whose need for cores could not be
        // estimated, and then the one with the most requests.
        let growths = attempts.filter_map(|id| self.growth_of(now, id, held));
        growths.min_by_key(|&Growth { attempt, .. }| {
            (self.has_reliable_estimate(attempt), Reverse(self.usage_of(attempt).requests), attempt)
        })
    }

    fn has_reliable_estimate(&self, id: AttemptId) -> bool {
        let Some(planned) = self.planned_workflow(id) else { return false };
        self.state
            .shard(id.shard)
            .is_some_and(|shard| CoreEstimate::of(planned, &shard.slice).is_known)
    }

    /// The cores that an attempt should move to, if it is saturated and a move is worthwhile.
    fn growth_of(&self, now: Time, id: AttemptId, held: &HeldAllocation) -> Option<Growth> {
        let saturation = self.usage_of(id).saturation?;
        let part = self.state.part_of(id)?;
        let planned = self.planned_workflow(id)?;
        let slice = &self.state.shard(id.shard)?.slice;

        // `Sizing::Need` adds cores on demand. Otherwise, the load got all its cores at the start.
        let may_grow =
            self.config.sizing == Sizing::Need && part.stop.is_none() && !part.steering.is_paused;
        // Growing may split the shard's slice, its share of the load and of the part's unique rows.
        // A slice can be subdivided only a limited number of times.
        let can_be_split =
            || slice.split_evenly(2).iter().all(|half| half.within(&part.rows).is_valid());
        let keeps_processes = self.plans.get(&part.plan)?.policies.keeps_processes;
        if !may_grow || keeps_processes || !can_be_split() {
            return None;
        }

        // A move restarts the VUs, so cores that only a later command could use do not justify it.
        let level = part.steering.amounts.get(&id.shard.workflow).copied();
        let useful = cores_with_vus(&planned.load, slice, level);
        if useful == 0 {
            return None;
        }

        let started = part.workflow(id.shard.workflow)?.started?;
        let load_time = part.pauses.load_time(started, self.elapsed(now, id.shard.part_id())?);
        let shares_cores = held.holders.iter().filter(|holder| !holder.is_idle).count() > 1;
        // A move is worthwhile if the saturation has lasted, enough of the load remains, and the
        // running iterations end quickly. The load must also gain cores, or stop sharing them.
        let wanted = cores_after_move(&SaturatedAttempt {
            strain: saturation,
            kind: planned.load.kind(),
            cores: held.allocation.cores,
            useful,
            shares_cores,
            left: planned.load.duration().saturating_sub(load_time),
            graceful_stop: planned.graceful_stop,
        })?;

        let kept = if shares_cores { 0 } else { held.allocation.cores };
        Some(Growth { attempt: id, wanted, kept })
    }

    /// The paused attempts that must release their cores for the unmet demand. Only reclaimable
    /// allocations qualify: all their holders are idle, and their worker takes new load.
    fn attempts_to_release(&self, pool: &CorePool, unserved: &[CoreDemand]) -> Vec<AttemptId> {
        let mut cores_wanted: u32 = 0;
        let mut limited_parts = Vec::new();
        for demand in unserved {
            if demand.lack == Lack::Cores {
                cores_wanted = cores_wanted.saturating_add(demand.cores);
            } else if demand.lack == Lack::Allowance {
                limited_parts.extend(self.state.parts.get(&demand.part));
            }
        }
        let lacks_workers = unserved.iter().any(|demand| demand.lack == Lack::Workers);

        // Cores that earlier reviews have released count as free already.
        let (releasing, remaining): (Vec<_>, Vec<_>) = pool.reclaimable().partition(|held| {
            held.holders.iter().any(|holder| self.move_of(holder.attempt).is_some())
        });
        let mut soon_free =
            pool.free() + releasing.iter().map(|held| held.allocation.cores).sum::<u32>();

        // A job at its client's limit gains only from the cores of that client. A job that lacks
        // workers may gain from any cores.
        let mut released = Vec::new();
        for held in remaining {
            let helps_client =
                limited_parts.iter().any(|part| held.has_client(part.tenant.client.as_ref()));
            if soon_free < cores_wanted || helps_client || lacks_workers {
                soon_free += held.allocation.cores;
                released.extend(held.holders.iter().map(|holder| holder.attempt));
            }
        }
        released
    }
}

/// How many of `wanted` cores a part can get, even if all other moves take theirs first.
fn unpromised_cores(
    pool: &CorePool,
    claimant: Claimant<'_>,
    wanted: u32,
    promised: &PromisedCores,
) -> u32 {
    let promised: u32 = promised.values().sum();
    if wanted == 0 || pool.free() <= promised {
        return 0;
    }

    let selected = pool.select_cores(claimant, wanted.saturating_add(promised));
    total_cores(&selected).saturating_sub(promised).min(wanted)
}
