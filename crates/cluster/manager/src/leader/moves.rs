//! Decides which running load moves: to more cores if its own are near their limit, and off its
//! cores if it is paused and other jobs need them.
//!
//! A move is a handover, and is not recorded in the ledger. If the leader fails meanwhile, the next
//! leader continues the load on as many cores as it had.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hyperscale_model::{AttemptId, PartId, Time};
use hyperscale_plan::{Load, Need};
use hyperscale_wire::{AttemptEnd, Lack, Usage};

use super::allocator::{Allocator, CoreDemand};
use crate::core_pool::{CorePool, HeldAllocation};
use crate::sizing::{SaturatedAttempt, Sizing, cores_after_move};
use crate::state::{CloseReason, Part, Shard};
use crate::{Event, Leadership, Manager};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Move {
    /// The job is paused: the attempt ends, and its load continues once the job resumes.
    Release,
    /// The load continues on `cores` cores, of which `new` are currently free.
    Spread { cores: u32, new: u32 },
}

/// Whether a shard has released its cores, and no later attempt has started.
pub(super) fn is_released(shard: &Shard) -> bool {
    let last = shard.attempts.iter().rfind(|attempt| attempt.started.is_some());
    let why = last.and_then(|attempt| attempt.closed.as_ref()).map(|closed| &closed.why);
    why == Some(&CloseReason::Ended(AttemptEnd::Moved)) && shard.split_at.is_none()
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
        let planned = || self.plans.get(&part.plan)?.workflow(id.shard.workflow);
        self.stays_paused(id.shard.part_id(), part)
            && self.supports_elastic_cores(part)
            && planned().is_some_and(|it| !matches!(it.load, Load::Once { .. }))
            && leading
                .live_attempts
                .get(&id)
                .is_some_and(|live| live.is_running && live.usage.vus == 0)
    }

    pub(super) fn plan_moves(&mut self, now: Time, allocator: &mut Allocator) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let is_strained =
            |id| leading.live_attempts.get(&id).is_some_and(|it| it.usage.strain.is_some());
        if allocator.unserved.is_empty()
            && !self.state.open_attempts().any(|(id, _)| is_strained(id))
        {
            return;
        }
        let pool = allocator.core_pool(self, now);
        let (mut moves, unserved) = self.spreads(now, pool);
        allocator.unserved.extend(unserved);
        let unserved = allocator.unserved.clone();
        let released = self.releases(allocator.core_pool(self, now), &unserved);
        moves.extend(released.into_iter().map(|id| (id, Move::Release)));
        for (attempt, how) in moves {
            let Leadership::Leading(leading) = &mut self.leadership else { return };
            let Some(live) = leading.live_attempts.get_mut(&attempt) else { continue };
            live.moving = Some(how);
            self.emit(match how {
                Move::Release => Event::CoresReleased { attempt },
                Move::Spread { cores, .. } => Event::LoadSpreads { attempt, cores },
            });
        }
    }

    /// The moves to free cores, and the requests for more cores that cannot be satisfied.
    fn spreads(&self, now: Time, pool: &CorePool) -> (Vec<(AttemptId, Move)>, Vec<CoreDemand>) {
        let (mut moves, mut unserved) = (Vec::new(), Vec::new());
        // Cores that moves are about to take.
        let mut promised: BTreeMap<PartId, u32> = BTreeMap::new();
        for (id, attempt) in self.state.open_attempts() {
            if let (Some(Move::Spread { new, .. }), None) = (self.move_of(id), attempt.relieved_at)
            {
                *promised.entry(id.shard.part_id()).or_default() += new;
            }
        }
        for taken in pool.allocations.values().filter(|taken| pool.is_candidate(&taken.allocation))
        {
            let Some((id, wanted, kept)) = self.strained_on(now, taken) else { continue };
            let part_id = id.shard.part_id();
            let Some(part) = self.state.parts.get(&part_id) else { continue };
            let Some(plan) = self.plans.get(&part.plan) else { continue };
            let claimant = self.claimant(part_id, part, plan);
            let of_client = promised.iter().filter(|(other, _)| {
                self.state.parts.get(other).is_some_and(|it| it.tenant.client == part.tenant.client)
            });
            let own = promised.get(&part_id).copied().unwrap_or(0);
            let allowed =
                pool.allowance(claimant).saturating_sub(of_client.map(|(_, it)| it).sum());
            let room = pool.cores_allowed(claimant).saturating_sub(own).min(allowed);
            let wanted = (wanted - kept).min(room).min(self.room_of_workflow(id, own, kept));
            let all: u32 = promised.values().sum();
            let offered = match pool.free() > all && wanted > 0 {
                true => {
                    pool.offer(claimant, wanted.saturating_add(all)).iter().map(|it| it.free).sum()
                }
                false => 0u32,
            };
            let new = offered.saturating_sub(all).min(wanted);
            if new > 0 {
                *promised.entry(part_id).or_default() += new;
                moves.push((id, Move::Spread { cores: kept + new, new }));
            } else if wanted > 0 && plan.run.workers.is_none() {
                let (part, lack) = (part_id, Lack::Cores);
                unserved.push(CoreDemand {
                    part,
                    cores: wanted,
                    portion: None,
                    lack,
                    is_running: true,
                });
            }
        }
        (moves, unserved)
    }

    /// The additional cores that its workflow's core limit allows an attempt that keeps `kept`
    /// cores.
    fn room_of_workflow(&self, id: AttemptId, promised: u32, kept: u32) -> u32 {
        let room = || {
            let part = self.state.parts.get(&id.shard.part_id())?;
            let max = self.plans.get(&part.plan)?.workflow(id.shard.workflow)?.cores?;
            let shards = &part.workflows.get(usize::from(id.shard.workflow.0))?.shards;
            let held: u32 = shards.iter().filter_map(|shard| Some(shard.open()?.1.cores)).sum();
            Some((max + self.state.attempt(id)?.cores).saturating_sub(held + kept + promised))
        };
        room().unwrap_or(u32::MAX)
    }

    /// The attempt that should move off an allocation or grow beyond it, with the cores that it
    /// wants and those that it keeps. Only one moves at a time, the likeliest cause of the strain
    /// first.
    fn strained_on(&self, now: Time, taken: &HeldAllocation) -> Option<(AttemptId, u32, u32)> {
        let is_changing = |id: AttemptId| {
            self.move_of(id).is_some()
                || self.state.attempt(id).is_none_or(|it| it.relieved_at.is_some())
        };
        if taken.holders.iter().any(|holder| is_changing(holder.attempt)) {
            return None;
        }
        let shares_cores = taken.holders.iter().filter(|holder| !holder.is_idle).count() > 1;
        let wishes = taken.holders.iter().filter_map(|holder| {
            let (id, usage) = (holder.attempt, self.usage_of(holder.attempt));
            let strain = usage.strain?;
            let part = self.state.parts.get(&id.shard.part_id())?;
            let plan = self.plans.get(&part.plan)?;
            let (planned, slice) =
                (plan.workflow(id.shard.workflow)?, &self.state.shard(id.shard)?.slice);
            let started = part.workflows.get(usize::from(id.shard.workflow.0))?.started?;
            let elapsed = self.elapsed(now, id.shard.part_id())?;
            let is_free = self.sizing(part) == Sizing::Need
                && part.stop.is_none()
                && !part.steering.is_paused
                && slice.split_evenly(2).iter().all(|half| half.within(&part.rows).is_valid());
            let cores = cores_after_move(&SaturatedAttempt {
                strain,
                kind: planned.load.kind(),
                cores: taken.allocation.cores,
                useful: u32::try_from(planned.load.cores_max(slice)).unwrap_or(u32::MAX),
                shares_cores,
                left: planned
                    .load
                    .duration()
                    .saturating_sub(part.pauses.load_time(started, elapsed)),
                graceful_stop: planned.graceful_stop,
            });
            let rank = (Need::of(planned, slice).is_known, Reverse(usage.requests), id);
            Some((rank, cores.filter(|_| is_free)?))
        });
        let ((.., id), cores) = wishes.min()?;
        Some((id, cores, if shares_cores { 0 } else { taken.allocation.cores }))
    }

    /// The paused attempts that must release their cores for the unmet demand, and no more.
    fn releases(&self, pool: &CorePool, unserved: &[CoreDemand]) -> Vec<AttemptId> {
        let idle = pool
            .allocations
            .values()
            .filter(|it| it.is_idle() && pool.is_candidate(&it.allocation));
        let is_leaving = |taken: &&HeldAllocation| {
            taken.holders.iter().any(|it| self.move_of(it.attempt).is_some())
        };
        let (leaving, staying): (Vec<&HeldAllocation>, Vec<&HeldAllocation>) =
            idle.partition(is_leaving);
        let lacking = |lack| unserved.iter().filter(move |it| it.lack == lack);
        let wanted = lacking(Lack::Cores).map(|it| it.cores).fold(0, u32::saturating_add);
        let mut coming = pool.free() + leaving.iter().map(|it| it.allocation.cores).sum::<u32>();
        let helps_client = |taken: &HeldAllocation| {
            let parts = lacking(Lack::Allowance).filter_map(|it| self.state.parts.get(&it.part));
            parts.into_iter().any(|part| taken.has_client(part.tenant.client.as_ref()))
        };
        let mut released = Vec::new();
        for taken in staying {
            if coming < wanted || helps_client(taken) || lacking(Lack::Workers).next().is_some() {
                coming += taken.allocation.cores;
                released.extend(taken.holders.iter().map(|holder| holder.attempt));
            }
        }
        released
    }
}
