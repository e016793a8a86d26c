//! Prepares the replacements for a draining worker's attempts while those attempts still run.
//!
//! ```text
//! draining worker   ─────────── load ───────────┤ hands over
//! other worker         ├── prepares a standby ──┤ ├─────────── load ───────────
//! ```
//!
//! A *standby* has the ID of the shard's next attempt, but is not in the ledger and cannot start.
//! Once it is prepared, the leader orders the handover (`handover.rs`), and places the successor on
//! the standby's cores (`successor.rs`). Safety never depends on a standby. If it or this leader is
//! lost, the successor is simply prepared anew.
//!
//! An *allocation* is a set of cores on one worker. *Siblings* are attempts of one part that share
//! an allocation, such as the user classes of a locustfile. Their standbys share cores too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{AttemptId, AttemptNumber, NodeId, Time};
use hyperscale_wire::ManagerToWorker;

use super::allocator::Allocator;
use super::workflow_view::WorkflowView;
use crate::core_pool::CorePool;
use crate::state::{Attempt, Placement};
use crate::{Leadership, Manager};

/// Time for which a worker that has dropped a standby is not asked for it again.
const DECLINED_FOR: Duration = Duration::from_secs(10);

/// The search for the replacement of one attempt on a draining worker.
#[derive(Debug)]
pub(super) struct Replacement {
    standby: Option<Standby>,
    /// From this time on, cores on which the job already runs are good enough. Until then, a new
    /// worker may join, as it does in a rolling update.
    shares_from: Time,
    /// The workers that have dropped the standby, each with the time at which it did.
    declined: BTreeMap<NodeId, Time>,
}

#[derive(Debug, Clone)]
struct Standby {
    placement: Placement,
    /// Standbys with the same value here share their cores, with each other and with any attempts
    /// of that allocation.
    allocation: AttemptId,
    requested_at: Option<Time>,
    is_prepared: bool,
}

impl Manager {
    /// Finds and requests a standby for each running attempt of a draining worker, and keeps their
    /// cores from the waiting jobs.
    pub(super) fn review_standbys(&mut self, now: Time, allocator: &mut Allocator) {
        let leaving = self.note_leaving_attempts(now);
        if leaving.is_empty() {
            return;
        }

        // Existing standbys come first, so that no new one is given their cores.
        let pool = allocator.core_pool(self, now);
        let mut withheld = BTreeSet::new();
        for &id in &leaving {
            let standby = self.standby_of(id).cloned();
            self.keep_standby(id, standby, pool, &mut withheld);
        }

        for id in leaving {
            if self.standby_of(id).is_none() {
                let standby = self.choose_standby(now, pool, id);
                self.keep_standby(id, standby, pool, &mut withheld);
            }
            self.request_standby(now, id);
        }
    }

    /// Returns the attempts of draining workers that will need a successor, and begins the search
    /// for the replacement of each.
    fn note_leaving_attempts(&mut self, now: Time) -> Vec<AttemptId> {
        let mut time_left = BTreeMap::new();
        for (&worker, view) in &self.workers {
            let Some(report) = view.report.as_ref().filter(|report| report.is_draining) else {
                continue;
            };
            for id in self.by_worker.on(worker).filter(|&id| self.will_need_successor(now, id)) {
                time_left.insert(id, report.leaves_in.unwrap_or_default());
            }
        }

        let Leadership::Leading(leading) = &mut self.leadership else { return Vec::new() };
        for (id, &left) in &time_left {
            let Some(live) = leading.live_attempts.get_mut(id) else { continue };
            // The worker stops on its own after three quarters of its time.
            live.replacement.get_or_insert_with(|| Replacement {
                standby: None,
                shares_from: now + left / 3,
                declined: BTreeMap::new(),
            });
        }
        time_left.into_keys().collect()
    }

    fn will_need_successor(&self, now: Time, id: AttemptId) -> bool {
        let Some(attempt) = self.state.attempt(id) else { return false };
        let Some(view) = self.view_of_attempt(now, id) else { return false };

        attempt.started.is_some()
            && attempt.handed_over_at.is_none()
            && self.can_continue_elsewhere(id)
            && view.stop().is_none()
            && !view.is_over()
    }

    /// Records the standby of an attempt if its cores are still available, and takes these from the
    /// pool. `withheld` lists the allocations whose cores were taken already.
    fn keep_standby(
        &mut self,
        id: AttemptId,
        standby: Option<Standby>,
        pool: &mut CorePool,
        withheld: &mut BTreeSet<(NodeId, AttemptId)>,
    ) {
        let available = standby.filter(|standby| {
            let cores = standby.cores_id();
            if withheld.contains(&cores) {
                return true;
            }

            let Some(placement) = self.placement_on(pool, id, standby) else { return false };
            if placement.shared_allocation.is_none() {
                pool.withhold(placement.worker, placement.cores);
                withheld.insert(cores);
            }
            true
        });

        if let Some(replacement) = self.replacement_mut(id) {
            replacement.standby = available;
        }
    }

    fn choose_standby(&self, now: Time, pool: &CorePool, id: AttemptId) -> Option<Standby> {
        let replacement = self.replacement_of(id)?;
        let is_willing = |worker: NodeId| {
            replacement.declined.get(&worker).is_none_or(|&at| now >= at + DECLINED_FOR)
        };

        let attempt = self.state.attempt(id)?;
        let of_sibling = self
            .siblings_of(id, attempt)
            .filter_map(|sibling| self.standby_of(sibling))
            .find(|standby| is_willing(standby.placement.worker));
        if let Some(Standby { placement, allocation, .. }) = of_sibling {
            let slice = self.state.shard(id.shard)?.slice.clone();
            let placement = Placement { slice, portion: attempt.portion, ..placement.clone() };
            return Some(Standby::new(placement, *allocation));
        }

        let mut willing = pool.clone();
        willing.candidates.retain(|candidate| is_willing(candidate.worker));
        let view = self.view_of_attempt(now, id)?;
        let may_share = now >= replacement.shares_from;
        let index = id.shard.shard;
        let placement = match self.cores_for_standby(&willing, &view, index, false) {
            None if may_share => self.cores_for_standby(&willing, &view, index, true),
            with_room => with_room,
        }?;

        let allocation = placement.shared_allocation.unwrap_or_else(|| successor_of(id));
        Some(Standby::new(placement, allocation))
    }

    /// The open siblings of an attempt that have not handed over yet.
    fn siblings_of(&self, id: AttemptId, attempt: &Attempt) -> impl Iterator<Item = AttemptId> {
        self.state
            .open_attempts_of(id.shard.part_id())
            .filter(|(_, other)| {
                other.allocation == attempt.allocation && other.handed_over_at.is_none()
            })
            .map(|(sibling, _)| sibling)
    }

    /// Asks a worker to prepare or keep a standby, unless it was asked a moment ago.
    fn request_standby(&mut self, now: Time, id: AttemptId) -> Option<()> {
        let standby = self.standby_of(id)?;
        let worker = standby.placement.worker;
        let has_report = self.workers.get(&worker)?.report.is_some();
        if !has_report || !self.is_send_due(now, standby.requested_at) {
            return None;
        }

        let Leadership::Leading(leading) = &self.leadership else { return None };
        let mut assignment = self.assignment(leading, id, self.state.attempt(id)?)?;
        assignment.attempt = successor_of(id);
        assignment.cores = standby.placement.cores;
        assignment.allocation = standby.allocation;
        assignment.earlier_counts = None;
        // A standby gets no rows. Its empty lease lies at 0 only if the shard leases nothing, which
        // tells the engine whether to count draws at all.
        let rows = &mut assignment.rows;
        rows.until = rows.until.min(1);
        rows.from = rows.until;
        rows.batches.iter_mut().for_each(Vec::clear);

        self.send(worker, ManagerToWorker::PrepareStandby(Box::new(assignment)));
        self.replacement_mut(id)?.standby.as_mut()?.requested_at = Some(now);
        Some(())
    }

    pub(crate) fn on_standby_prepared(&mut self, worker: NodeId, attempt: AttemptId) {
        if let Some(Replacement { standby: Some(standby), .. }) =
            self.replacement_with_standby(worker, attempt)
        {
            standby.is_prepared = true;
        }
    }

    pub(crate) fn on_standby_dropped(&mut self, now: Time, worker: NodeId, attempt: AttemptId) {
        if let Some(replacement) = self.replacement_with_standby(worker, attempt) {
            replacement.standby = None;
            replacement.declined.insert(worker, now);
        }
    }

    /// Whether the replacement of an attempt is prepared, so that the handover can begin.
    pub(super) fn has_prepared_standby(&self, id: AttemptId) -> bool {
        self.standby_of(id).is_some_and(|standby| standby.is_prepared)
    }

    /// Places the successor of an attempt on the cores of its standby, if they are available.
    pub(super) fn placement_on_standby(&self, pool: &CorePool, id: AttemptId) -> Option<Placement> {
        self.placement_on(pool, id, self.standby_of(id)?)
    }

    /// The pool without the cores that the standbys of other attempts hold, unless they share them
    /// with the standby of `id`. Returns `None` if there are no such cores.
    pub(super) fn pool_without_other_standbys(
        &self,
        now: Time,
        pool: &CorePool,
        id: AttemptId,
    ) -> Option<CorePool> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        let mut seen: BTreeSet<_> =
            self.standby_of(id).map(Standby::cores_id).into_iter().collect();
        let mut remaining = None;

        for (&other, live) in &leading.live_attempts {
            if let Some(Replacement { standby: Some(standby), .. }) = &live.replacement
                && self.will_need_successor(now, other)
                && self.state.attempt(successor_of(other)).is_none()
                && let Some(placement) = self.placement_on(pool, other, standby)
                && placement.shared_allocation.is_none()
                && seen.insert(standby.cores_id())
            {
                let remaining = remaining.get_or_insert_with(|| pool.clone());
                remaining.withhold(placement.worker, placement.cores);
            }
        }
        remaining
    }

    fn placement_on(&self, pool: &CorePool, id: AttemptId, standby: &Standby) -> Option<Placement> {
        let planned = &standby.placement;
        if let Some(allocation) = planned.shared_allocation {
            let held = pool.open_allocations().find(|held| held.allocation.id == allocation);
            let may_join = held.is_some_and(|held| {
                held.has_part(id.shard.part_id())
                    || (planned.portion.is_some() && held.portions().is_some())
            });
            return may_join.then(|| planned.clone());
        }

        // The first sibling that has handed over has turned these cores into an allocation.
        let of_sibling = pool.allocations_of(id.shard.part_id()).find(|held| {
            let sibling = self.standby_of(predecessor_of(held.allocation.id));
            held.allocation.worker == planned.worker
                && sibling.is_some_and(|sibling| sibling.allocation == standby.allocation)
        });
        if let Some(held) = of_sibling {
            let shared = held.allocation.placement(planned.slice.clone());
            return Some(Placement { portion: planned.portion, ..shared });
        }

        let worker = pool.candidate(planned.worker)?;
        let is_free = worker.incarnation == planned.incarnation && worker.free >= planned.cores;
        is_free.then(|| planned.clone())
    }

    fn view_of_attempt(&self, now: Time, id: AttemptId) -> Option<WorkflowView<'_>> {
        let part_id = id.shard.part_id();
        let part = self.state.part_of(id)?;
        let plan = self.plans.get(&part.plan)?;
        WorkflowView::all(part_id, part, plan, self.elapsed(now, part_id)?)
            .find(|view| view.index == id.shard.workflow)
    }

    fn standby_of(&self, id: AttemptId) -> Option<&Standby> {
        self.replacement_of(id)?.standby.as_ref()
    }

    fn replacement_of(&self, id: AttemptId) -> Option<&Replacement> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        leading.live_attempts.get(&id)?.replacement.as_ref()
    }

    fn replacement_mut(&mut self, id: AttemptId) -> Option<&mut Replacement> {
        let Leadership::Leading(leading) = &mut self.leadership else { return None };
        leading.live_attempts.get_mut(&id)?.replacement.as_mut()
    }

    /// The replacement that a worker's message about a standby belongs to, unless it is outdated.
    fn replacement_with_standby(
        &mut self,
        worker: NodeId,
        standby: AttemptId,
    ) -> Option<&mut Replacement> {
        let replacement = self.replacement_mut(predecessor_of(standby))?;
        let is_current = replacement.standby.as_ref()?.placement.worker == worker;
        is_current.then_some(replacement)
    }
}

impl Standby {
    const fn new(placement: Placement, allocation: AttemptId) -> Self {
        Self { placement, allocation, requested_at: None, is_prepared: false }
    }

    /// A value that is equal for standbys that share their cores.
    const fn cores_id(&self) -> (NodeId, AttemptId) {
        (self.placement.worker, self.allocation)
    }
}

const fn successor_of(id: AttemptId) -> AttemptId {
    AttemptId { number: AttemptNumber(id.number.0 + 1), ..id }
}

/// For a first attempt, the result has the number 0, which no attempt has.
const fn predecessor_of(id: AttemptId) -> AttemptId {
    AttemptId { number: AttemptNumber(id.number.0.saturating_sub(1)), ..id }
}
