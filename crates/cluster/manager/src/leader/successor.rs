//! Finds the cores on which a shard continues after its attempt was lost, refused, or handed over.
//!
//! Usually the shard gets one new attempt. If its load spreads to more cores, and those form
//! several allocations, it is split into one new shard for each.
//!
//! An *allocation* is a set of cores on one worker, and a *slice* is a shard's share of the load. A
//! *claimant* is a part together with the core limits of its job and its client. *Load time* counts
//! from the start of the workflow, and excludes pauses.

use std::time::Duration;

use hyperscale_model::{AttemptId, AttemptNumber, NodeId, ShardIndex, Time};
use hyperscale_wire::LoadCause;

use super::allocator::{Allocator, CoreDemand};
use super::moves::Move;
use super::workflow_view::WorkflowView;
use crate::core_pool::{Claimant, CorePool, HeldAllocation};
use crate::home_cores::place_with_same_home;
use crate::placement::choose;
use crate::state::{Attempt, Entry, Placement, Shard};
use crate::{Leadership, Manager};

/// A shard that needs its next attempt.
struct InterruptedShard<'a> {
    manager: &'a Manager,
    view: WorkflowView<'a>,
    shard: &'a Shard,
    last_id: AttemptId,
    /// The newest attempt. It is still open if it is handing over.
    last: &'a Attempt,
    claimant: Claimant<'a>,
}

impl Manager {
    /// Reserves cores for a shard, and returns the entry that continues it there. If there are no
    /// cores, records the shard's demand instead.
    ///
    /// `takes_over_at` is the load time at which the last attempt hands over, if it is still open.
    pub(super) fn place_successor(
        &self,
        now: Time,
        allocator: &mut Allocator,
        view: &WorkflowView<'_>,
        index: ShardIndex,
        takes_over_at: Option<Duration>,
    ) -> Option<Entry> {
        let WorkflowView { part_id, part, plan, .. } = *view;
        let interrupted = InterruptedShard::new(self, *view, index)?;
        let InterruptedShard { shard, last_id, last, claimant, .. } = interrupted;

        // The start command needs `start_margin` to arrive. Earlier attempts may have started
        // iterations up to `load_sent`, and those must not be repeated.
        let earliest = interrupted.load_time_in(self.config.start_margin);
        let continues_at = takes_over_at.unwrap_or(earliest).max(shard.load_sent());
        let pool = allocator.core_pool(self, now);
        let Some(mut placements) = interrupted.find_cores_beside_standbys(now, pool, continues_at)
        else {
            let lack = pool.shortage_for(claimant);
            allocator.unserved.push(CoreDemand {
                part: part_id,
                cores: last.cores,
                portion: last.portion,
                lack,
                is_running: takes_over_at.is_some(),
            });
            return None;
        };

        // A job's own limit lets a successor start beside the cores that it replaces. The client's
        // quota has no exception, so the successor waits until those cores are free.
        if pool.cores_new_to_client(claimant, &placements) > pool.allowance(claimant) {
            return None;
        }

        // Keep later placements of this review off cores that are about to be vacated.
        pool.mark_handing_over(last.allocation, last_id);
        let load_time = interrupted.load_time_in(Duration::ZERO);
        for placement in &mut placements {
            // On a core with other jobs, an attempt must declare its fraction (portion) of it.
            pool.fill_in_portion(part_id, placement);
            let slice = &placement.slice;
            // The lease of unique data rows begins after all that earlier attempts may have used.
            let rows_from = shard.rows_end_of(slice);
            placement.rows =
                self.first_lease_size(part, plan, view.index, slice, rows_from, load_time);
            placement.worker_name = self.worker_name(placement.worker);
        }

        if let [placement] = placements.as_slice() {
            let attempt = view.attempt_id(index, AttemptNumber(last_id.number.0 + 1));
            pool.reserve(claimant, attempt, placement);
            Some(Entry::AttemptOpened { attempt, placement: placement.clone(), takes_over_at })
        } else {
            let first_index = next_shard_index(pool, view)?;
            pool.reserve_shards(claimant, view.index, first_index, &placements);
            Some(Entry::ShardSplit { after: last_id, at: continues_at, into: placements })
        }
    }

    /// Finds cores on which a shard could continue once its running attempt has handed over. With
    /// `may_share`, these can be cores that its part already uses.
    pub(super) fn cores_for_standby(
        &self,
        pool: &CorePool,
        view: &WorkflowView<'_>,
        index: ShardIndex,
        may_share: bool,
    ) -> Option<Placement> {
        let shard = InterruptedShard::new(self, *view, index)?;
        let with_room = shard.as_small_load(pool).or_else(|| shard.on_free_cores(pool));
        with_room.or_else(|| shard.on_cores_of_part(pool).filter(|_| may_share))
    }
}

impl<'a> InterruptedShard<'a> {
    fn new(manager: &'a Manager, view: WorkflowView<'a>, index: ShardIndex) -> Option<Self> {
        let claimant = Claimant::of(view.part_id, view.part, view.plan);
        let shard = view.workflow.shards.get(usize::from(index.0))?;
        let (number, last) = shard.numbered_attempts().last()?;
        Some(Self { manager, view, shard, last_id: view.attempt_id(index, number), last, claimant })
    }

    /// The workflow's load time at `delay` from now.
    fn load_time_in(&self, delay: Duration) -> Duration {
        let started = self.view.workflow.started.unwrap_or(self.view.elapsed);
        self.view.part.pauses.load_time(started, self.view.elapsed + delay)
    }

    /// Like [`Self::find_cores`], but avoids the cores of other shards' standbys. Their handover may
    /// have been ordered already, so their load would stop until another worker has prepared it.
    fn find_cores_beside_standbys(
        &self,
        now: Time,
        pool: &CorePool,
        continues_at: Duration,
    ) -> Option<Vec<Placement>> {
        let planned_move = self.manager.move_of(self.last_id);
        let anywhere = self.find_cores(pool, planned_move, continues_at)?;
        let remaining = self.manager.pool_without_other_standbys(now, pool, self.last_id);
        let beside = remaining.and_then(|pool| self.find_cores(&pool, planned_move, continues_at));

        // A spread can be repeated later. Other load may keep its cores until it ends, so it does
        // not accept fewer of them for the sake of a standby.
        let is_spread = matches!(planned_move, Some(Move::Spread { .. }));
        match beside {
            Some(beside) if is_spread || new_cores(&beside) >= new_cores(&anywhere) => Some(beside),
            _ => Some(anywhere),
        }
    }

    /// One or more placements for the rest of the shard's load; `None` if it must wait.
    fn find_cores(
        &self,
        pool: &CorePool,
        planned_move: Option<Move>,
        continues_at: Duration,
    ) -> Option<Vec<Placement>> {
        if let Some(Move::Spread { cores, added }) = planned_move
            && !self.view.part.steering.is_paused
            && continues_at < self.view.planned.load.duration()
            && let Some(placements) = self.spread(pool, cores, added)
        {
            return Some(placements);
        }

        let placement =
            place_with_same_home(pool, self.view.plan, self.view.part, self.last_id.shard)
                .or_else(|| self.replacement(pool))?;
        Some(vec![placement])
    }

    /// Placements on up to `cores` cores, of which `added` are new; `None` if no core is free.
    fn spread(&self, pool: &CorePool, cores: u32, added: u32) -> Option<Vec<Placement>> {
        // An attempt that still finishes its iterations shares its cores with the next one. The
        // cores of a closed attempt are free, and must be selected again. If all cores are `added`,
        // the load is leaving cores that it shared with other attempts.
        let keeps_cores = added < cores && self.last.closed.is_none();
        let kept = if keeps_cores { pool.allocations.get(&self.last.allocation) } else { None };
        let wanted = if kept.is_some() { added } else { cores };

        let selected =
            pool.select_cores(self.claimant, wanted.min(pool.cores_allowed(self.claimant)));
        let exceeds_shard_indexes =
            self.view.workflow.shards.len() + selected.len() >= usize::from(u16::MAX);
        if selected.is_empty() || exceeds_shard_indexes {
            return None;
        }

        let slice = &self.shard.slice;
        let mut placements = Vec::new();
        placements.extend(kept.map(|held| held.allocation.placement(slice.clone())));
        placements.extend(selected.iter().map(|candidate| candidate.placement(slice.clone())));

        // Divide the load in proportion to the cores.
        let weights: Vec<u32> = placements.iter().map(|placement| placement.cores).collect();
        for (placement, own_slice) in placements.iter_mut().zip(slice.split(&weights)) {
            placement.slice = own_slice;
        }
        Some(placements)
    }

    /// A placement of the whole shard on one worker.
    fn replacement(&self, pool: &CorePool) -> Option<Placement> {
        if let Some(prepared) = self.manager.placement_on_standby(pool, self.last_id)
            && (prepared.shared_allocation.is_some() || prepared.cores <= self.cores_allowed(pool))
        {
            return Some(prepared);
        }

        // After a hang, the shard may block a shared core again. After a refusal, which has no gap
        // cause, the worker of that core may refuse it again.
        let avoids_sharing = self.last.closed.as_ref().is_some_and(|closed| {
            matches!(
                closed.why.gap_cause(),
                None | Some(LoadCause::CoreLost | LoadCause::NoProgress)
            )
        });
        let placement = if avoids_sharing {
            self.on_free_cores(pool).or_else(|| self.as_small_load(pool))
        } else {
            self.as_small_load(pool).or_else(|| self.on_free_cores(pool))
        };

        // No core is free, and none may be until the load ends, so share the cores of the same job.
        placement.or_else(|| self.on_cores_of_part(pool))
    }

    /// A placement on up to as many free cores as the last attempt had.
    fn on_free_cores(&self, pool: &CorePool) -> Option<Placement> {
        let cores = self.last.cores.min(self.cores_allowed(pool));
        if cores == 0 {
            return None;
        }

        let workers = pool.eligible_workers(self.claimant);
        let chosen = choose(&workers, cores, |worker| self.has_failed_on(worker))?;
        Some(chosen.placement(self.shard.slice.clone()))
    }

    /// The free cores that the shard may take within the limits of its job and its client.
    fn cores_allowed(&self, pool: &CorePool) -> u32 {
        // The cores that the shard leaves do not count if they are about to be free: it is their
        // only holder, or their worker is draining and only this part runs on them.
        let is_vacating = pool.allocations.get(&self.last.allocation).is_some_and(|held| {
            let is_sole_holder = held.holders.iter().all(|holder| holder.attempt == self.last_id);
            let all_leave = self.attempts_of_part(held).count() == held.holders.len()
                && self.manager.is_worker_draining(held.allocation.worker);
            is_sole_holder || all_leave
        });

        if is_vacating {
            pool.cores_allowed_without(self.claimant, self.last.allocation)
        } else {
            pool.cores_allowed(self.claimant)
        }
    }

    /// A placement on a core that other jobs may share, if the last attempt had such a core.
    fn as_small_load(&self, pool: &CorePool) -> Option<Placement> {
        match self.last.portion {
            Some(_) => pool.place_small(self.claimant, self.view.planned, &self.shard.slice),
            None => None,
        }
    }

    /// A placement on an allocation where the same part is established. In order of preference: the
    /// same workflow runs there, the shard has not failed on that worker, it is least crowded.
    fn on_cores_of_part(&self, pool: &CorePool) -> Option<Placement> {
        // After a pause, all shards of a part continue together, so none needs to be accepted.
        let usable = pool.allocations_of(self.view.part_id).filter(|held| {
            self.view.part.steering.is_paused
                || self.attempts_of_part(held).any(|id| self.is_accepted(id))
        });

        let best = usable.min_by_key(|held| {
            let allocation = held.allocation;
            let runs_workflow =
                self.attempts_of_part(held).any(|id| id.shard.workflow == self.view.index);
            let has_failed = self.has_failed_on(allocation.worker);
            (!runs_workflow, has_failed, allocation.attempts_per_core(), allocation.id)
        })?;

        let placement = best.allocation.placement(self.shard.slice.clone());
        Some(Placement { portion: self.last.portion, ..placement })
    }

    fn attempts_of_part(&self, held: &HeldAllocation) -> impl Iterator<Item = AttemptId> {
        let attempts = held.holders.iter().map(|holder| holder.attempt);
        attempts.filter(|id| id.shard.part_id() == self.view.part_id)
    }

    /// Whether an attempt of this part is open, is the newest of its shard, and was accepted by its
    /// worker. It need not have started, because its workflow may be waiting for this very shard.
    fn is_accepted(&self, id: AttemptId) -> bool {
        let Leadership::Leading(leading) = &self.manager.leadership else { return false };
        let is_prepared = leading.live_attempts.get(&id).is_some_and(|live| live.is_accepted);

        let Some(workflow) = self.view.part.workflow(id.shard.workflow) else { return false };
        let open = workflow.shards.get(usize::from(id.shard.shard.0)).and_then(Shard::open);
        open.is_some_and(|(number, attempt)| {
            number == id.number && (is_prepared || attempt.started.is_some())
        })
    }

    /// Whether the shard has had an attempt on a worker, other than one that ended in a move.
    fn has_failed_on(&self, worker: NodeId) -> bool {
        self.shard.attempts.iter().any(|attempt| {
            attempt.worker == worker && attempt.gap_cause() != Some(LoadCause::Moved)
        })
    }
}

/// The number of free cores that placements take.
fn new_cores(placements: &[Placement]) -> u32 {
    let unshared = placements.iter().filter(|placement| placement.shared_allocation.is_none());
    unshared.map(|placement| placement.cores).sum()
}

/// The index that the ledger will give to the next new shard of a workflow. Shards from earlier
/// splits of this review come first, and are only in the pool so far.
fn next_shard_index(pool: &CorePool, view: &WorkflowView<'_>) -> Option<u16> {
    let mut next = view.workflow.shards.len();
    for holder in pool.allocations.values().flat_map(|held| &held.holders) {
        let id = holder.attempt.shard;
        if id.part_id() == view.part_id && id.workflow == view.index {
            next = next.max(usize::from(id.shard.0) + 1);
        }
    }
    u16::try_from(next).ok()
}
