//! Finds the cores on which a shard continues after its attempt was lost, refused, or handed over.

use std::time::Duration;

use hyperscale_model::{AttemptId, AttemptNumber, NodeId, ShardIndex, Time};
use hyperscale_plan::Plan;
use hyperscale_wire::{Lack, LoadCause};

use super::allocator::{Allocator, CoreDemand};
use super::moves::Move;
use super::part_placement::place_small;
use super::workflow_view::WorkflowView;
use crate::Manager;
use crate::core_pool::{Claimant, CorePool, HeldAllocation};
use crate::placement::{Allocation, choose};
use crate::state::{Attempt, Entry, Placement, Shard, shard_id};

/// A shard that needs its next attempt.
#[derive(Clone, Copy)]
struct Orphan<'a> {
    shard: &'a Shard,
    last_id: AttemptId,
    last: &'a Attempt,
    claimant: Claimant<'a>,
}

impl Orphan<'_> {
    fn has_failed(&self, worker: NodeId) -> bool {
        let cause = |attempt: &Attempt| attempt.closed.as_ref()?.why.gap_cause();
        let failed = self.shard.attempts.iter().filter(|it| cause(it) != Some(LoadCause::Moved));
        failed.into_iter().any(|attempt| attempt.worker == worker)
    }
}

impl Manager {
    /// The next attempt of a shard, or the shards that it is split into, if there are cores.
    pub(super) fn place_successor(
        &self,
        (now, allocator): (Time, &mut Allocator),
        subject: &WorkflowView<'_>,
        plan: &Plan,
        (index, shard): (ShardIndex, &Shard),
        takes_over_at: Option<Duration>,
    ) -> Option<Entry> {
        let (part, last) = (subject.part_id, shard.attempts.last()?);
        let number = u32::try_from(shard.attempts.len()).ok()?;
        let id = shard_id(part, subject.index, index);
        let last_id = AttemptId { shard: id, number: AttemptNumber(number) };
        let orphan =
            Orphan { shard, last_id, last, claimant: self.claimant(part, subject.part, plan) };
        let started = subject.workflow.started.unwrap_or(subject.elapsed);
        let load_time = |at| subject.part.pauses.load_time(started, at);
        let at = takes_over_at.unwrap_or(load_time(subject.elapsed + self.config.start_margin));
        let at = at.max(shard.load_sent());
        let pool = allocator.core_pool(self, now);
        let may_split = !subject.part.steering.is_paused && at < subject.planned.load.duration();
        let mut into = if may_split { self.spread(pool, subject, orphan) } else { Vec::new() };
        if into.is_empty() {
            let Some(placement) = replace(pool, subject, orphan) else {
                let lack = if pool.allowance(orphan.claimant) == 0 {
                    Lack::Allowance
                } else {
                    Lack::Cores
                };
                let (cores, portion, is_running) =
                    (last.cores, last.portion, takes_over_at.is_some());
                allocator.unserved.push(CoreDemand { part, cores, portion, lack, is_running });
                return None;
            };
            into.push(placement);
        }
        pool.mark_handing_over(last.seat, last_id);
        for placement in &mut into {
            *placement = pool.with_portion(part, placement.clone());
            let (from, at) = (shard.rows_end_of(&placement.slice), load_time(subject.elapsed));
            placement.rows = self.first_lease_size(
                (subject.part, plan),
                (subject.index, &placement.slice),
                from,
                at,
            );
            placement.worker_name = self.worker_name(placement.worker);
        }
        if let [placement] = &into[..] {
            let attempt = AttemptId { shard: id, number: AttemptNumber(number + 1) };
            pool.reserve(orphan.claimant, attempt, placement);
            return Some(Entry::AttemptOpened {
                attempt,
                placement: placement.clone(),
                takes_over_at,
            });
        }
        // Other splits of this review precede it in the ledger.
        let of_workflow =
            |id: &AttemptId| (id.shard.part_id(), id.shard.workflow) == (part, subject.index);
        let held = pool.allocations.values().flat_map(|taken| &taken.holders).map(|it| it.attempt);
        let next = held.filter(of_workflow).map(|id| usize::from(id.shard.shard.0) + 1).max();
        let first = u16::try_from(subject.workflow.shards.len().max(next.unwrap_or(0))).ok()?;
        for (placement, number) in into.iter().zip(first..=u16::MAX) {
            let shard = shard_id(part, subject.index, ShardIndex(number));
            pool.reserve(orphan.claimant, AttemptId { shard, number: AttemptNumber(1) }, placement);
        }
        Some(Entry::ShardSplit { after: last_id, at, into })
    }

    /// Placements for a load that spreads, with its slice split by cores; empty if no core is free.
    fn spread(
        &self,
        pool: &CorePool,
        subject: &WorkflowView<'_>,
        orphan: Orphan<'_>,
    ) -> Vec<Placement> {
        let Some(Move::Spread { cores, new }) = self.move_of(orphan.last_id) else {
            return Vec::new();
        };
        // An attempt that still finishes its iterations shares its cores with the next one.
        let is_kept = new < cores && orphan.last.closed.is_none();
        let kept = pool
            .allocations
            .get(&orphan.last.seat)
            .filter(|_| is_kept)
            .map(|taken| taken.allocation);
        let wanted = if kept.is_some() { new } else { cores };
        let offered = pool.offer(orphan.claimant, wanted.min(pool.cores_allowed(orphan.claimant)));
        if offered.is_empty()
            || subject.workflow.shards.len() + offered.len() >= usize::from(u16::MAX)
        {
            return Vec::new();
        }
        let slice = &orphan.shard.slice;
        let kept = kept.map(|allocation| allocation.placement(slice.clone()));
        let mut into: Vec<Placement> =
            kept.into_iter().chain(offered.iter().map(|it| it.placement(slice.clone()))).collect();
        let weights: Vec<u32> = into.iter().map(|placement| placement.cores).collect();
        into.iter_mut().zip(slice.split(&weights)).for_each(|(it, slice)| it.slice = slice);
        into
    }
}

/// A placement on one worker, with up to as many cores as the last attempt had.
fn replace(pool: &CorePool, subject: &WorkflowView<'_>, orphan: Orphan<'_>) -> Option<Placement> {
    let Orphan { shard, last, claimant, .. } = orphan;
    let slice = shard.slice.clone();
    // The cores of an attempt that hands over are about to be free.
    let is_alone = pool.allocations.get(&last.seat).is_some_and(|taken| taken.holders.len() == 1);
    let leaving = if last.closed.is_none() && is_alone { last.cores } else { 0 };
    let cores = last.cores.min(pool.cores_allowed(claimant).saturating_add(leaving));
    let free = || {
        let chosen =
            choose(&pool.eligible_workers(claimant), cores, |worker| orphan.has_failed(worker));
        chosen.filter(|_| cores > 0).map(|chosen| chosen.placement(slice.clone()))
    };
    let small = || last.portion.and_then(|_| place_small(pool, claimant, subject.planned, &slice));
    let why = last.closed.as_ref().map(|closed| &closed.why);
    // The shard may have blocked a shared core, or its worker may refuse it again.
    let is_suspect = why.is_some_and(|why| {
        matches!(why.gap_cause(), None | Some(LoadCause::CoreLost | LoadCause::NoProgress))
    });
    let placement = match is_suspect {
        true => free().or_else(small),
        false => small().or_else(free),
    };
    // No core is free, and none may be until the load ends, so share the cores of the same job.
    placement.or_else(|| {
        let shared_allocation = sibling(pool, subject, orphan)?.placement(slice.clone());
        Some(Placement { portion: last.portion, ..shared_allocation })
    })
}

/// The allocation of the same part that a shard can share at the least cost. In order of
/// preference: its workflow runs there, the worker has not failed the shard, it is least crowded.
fn sibling(pool: &CorePool, subject: &WorkflowView<'_>, orphan: Orphan<'_>) -> Option<Allocation> {
    let own = |taken: &HeldAllocation| {
        let ids = taken.holders.iter().map(|holder| holder.attempt);
        ids.filter(|id| id.shard.part_id() == subject.part_id).collect::<Vec<_>>()
    };
    let has_started = |id: &AttemptId| {
        let shard = subject.part.workflows.get(usize::from(id.shard.workflow.0));
        let shard = shard.and_then(|workflow| workflow.shards.get(usize::from(id.shard.shard.0)));
        shard
            .and_then(Shard::open)
            .is_some_and(|(number, it)| number == id.number && it.started.is_some())
    };
    let allocations = pool.allocations_of(subject.part_id).filter_map(|taken| {
        let (own, allocation) = (own(taken), taken.allocation);
        let runs = own.iter().any(|id| id.shard.workflow == subject.index);
        // After a pause, all shards of a part continue together.
        let counts = subject.part.steering.is_paused || own.iter().any(has_started);
        counts.then_some((
            (
                !runs,
                orphan.has_failed(allocation.worker),
                allocation.attempts_per_core(),
                allocation.id,
            ),
            allocation,
        ))
    });
    allocations.min_by_key(|(rank, _)| *rank).map(|(_, allocation)| allocation)
}
