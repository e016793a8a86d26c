//! The cores of a datacenter during one review: the free ones, and the holders of the others.
//!
//! Assigned cores leave the pool immediately, so that later decisions of the review account for
//! them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use hyperscale_migrate::WorkerRelease;
use hyperscale_model::{AttemptId, ClientId, NodeId, PartId};
use hyperscale_plan::Capabilities;

use crate::placement::{Allocation, Candidate, take};
use crate::state::Placement;

/// Maximum estimated and measured utilization, in thousandths, up to which small jobs share a core.
pub(crate) const SHARED_MAX: u32 = 500;

/// An attempt that holds an allocation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Holder {
    pub(crate) attempt: AttemptId,
    pub(crate) client: Option<ClientId>,
    /// Thousandths of the core that it needs, if other jobs may share that core.
    pub(crate) portion: Option<u32>,
    /// Set if its job is paused, and it would release its cores to another job.
    pub(crate) is_idle: bool,
    /// Set if its successor is placed, and it only finishes its iterations.
    pub(crate) is_handing_over: bool,
}

/// An allocation with the attempts that hold it.
#[derive(Debug, Clone)]
pub(crate) struct HeldAllocation {
    pub(crate) allocation: Allocation,
    pub(crate) holders: Vec<Holder>,
    /// Set if its worker supports adding another job, and its measured load leaves room for one.
    pub(crate) has_headroom: bool,
}

impl HeldAllocation {
    pub(crate) fn is_idle(&self) -> bool {
        self.holders.iter().all(|holder| holder.is_idle)
    }

    /// Whether its cores are about to be free. Its client may already hold others in their place,
    /// so new load must not keep them.
    fn is_vacated(&self) -> bool {
        self.holders.iter().all(|holder| holder.is_handing_over)
    }

    fn has_part(&self, part: PartId) -> bool {
        self.holders.iter().any(|holder| holder.attempt.shard.part_id() == part)
    }

    pub(crate) fn has_client(&self, client: Option<&ClientId>) -> bool {
        self.holders.iter().any(|holder| holder.client.as_ref() == client)
    }

    /// Sum of the portions of its unpaused attempts; `None` if it cannot be shared.
    fn portions(&self) -> Option<u32> {
        let portion =
            |holder: &Holder| holder.portion.map(|it| if holder.is_idle { 0 } else { it });
        self.holders.iter().map(portion).sum()
    }
}

/// A part that wants cores, with its limits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Claimant<'a> {
    pub(crate) part: PartId,
    pub(crate) client: Option<&'a ClientId>,
    /// Core limit of the job.
    pub(crate) cores_max: Option<u32>,
    pub(crate) workers_max: Option<u32>,
    /// Core limit of the client.
    pub(crate) allowance: Option<u32>,
    /// Older workers would ignore or misread some of its load.
    pub(crate) release_min: WorkerRelease,
    pub(crate) needs: &'a Capabilities,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct CorePool {
    /// Sorted by worker.
    pub(crate) candidates: Vec<Candidate>,
    /// What each worker has advertised, including the workers that take no load at the moment.
    pub(crate) capabilities: BTreeMap<NodeId, Option<Capabilities>>,
    pub(crate) allocations: BTreeMap<AttemptId, HeldAllocation>,
}

impl CorePool {
    pub(crate) fn free(&self) -> u32 {
        self.candidates.iter().map(|candidate| candidate.free).sum()
    }

    pub(crate) fn cores_where(&self, counts: impl Fn(&HeldAllocation) -> bool) -> u32 {
        self.allocations
            .values()
            .filter(|taken| counts(taken))
            .map(|taken| taken.allocation.cores)
            .sum()
    }

    pub(crate) fn is_candidate(&self, allocation: &Allocation) -> bool {
        let found = self.candidates.binary_search_by_key(&allocation.worker, |it| it.worker);
        found.is_ok_and(|at| self.candidates[at].incarnation == allocation.incarnation)
    }

    /// The allocations that take new load.
    fn open_allocations(&self) -> impl Iterator<Item = &HeldAllocation> {
        self.allocations.values().filter(|it| !it.is_vacated() && self.is_candidate(&it.allocation))
    }

    /// The allocations of a part that take new load.
    pub(crate) fn allocations_of(&self, part: PartId) -> impl Iterator<Item = &HeldAllocation> {
        self.open_allocations().filter(move |it| it.has_part(part))
    }

    pub(crate) fn workers_of(&self, part: PartId) -> BTreeSet<NodeId> {
        self.allocations_of(part).map(|taken| taken.allocation.worker).collect()
    }

    /// Additional cores that the client's limit allows.
    pub(crate) fn allowance(&self, claimant: Claimant<'_>) -> u32 {
        let held = || self.cores_where(|taken| taken.has_client(claimant.client));
        claimant.allowance.map_or(u32::MAX, |max| max.saturating_sub(held()))
    }

    /// Additional cores that the limits of both the job and the client allow.
    pub(crate) fn cores_allowed(&self, claimant: Claimant<'_>) -> u32 {
        let held = || self.cores_where(|taken| taken.has_part(claimant.part));
        let of_job = claimant.cores_max.map_or(u32::MAX, |max| max.saturating_sub(held()));
        of_job.min(self.allowance(claimant))
    }

    /// The workers with free cores that can run the load of a part.
    pub(crate) fn eligible_workers(&self, claimant: Claimant<'_>) -> Vec<Candidate> {
        let can_run = self.worker_filter(claimant);
        self.candidates
            .iter()
            .filter(|worker| worker.free > 0 && can_run(worker))
            .copied()
            .collect()
    }

    /// Returns a predicate for the workers that may be offered the load of a part.
    ///
    /// If no worker has the capabilities, waiting would not help. The load is then offered anyway, so
    /// that the job fails at once with the worker's explanation, such as a missing `--allow-python`.
    fn worker_filter(&self, claimant: Claimant<'_>) -> impl Fn(&Candidate) -> bool {
        // A worker that advertises nothing is chosen by its release alone.
        let is_capable = move |advertised: &Option<Capabilities>| {
            advertised.as_ref().is_none_or(|supported| supported.covers(claimant.needs))
        };
        let is_any_capable = self.capabilities.values().any(is_capable);

        move |candidate| {
            candidate.release >= claimant.release_min
                && (!is_any_capable
                    || self.capabilities.get(&candidate.worker).is_none_or(is_capable))
        }
    }

    /// Selects up to `cores` free cores without taking them. If the job limits its workers, the
    /// cores are spread over as many workers as the limit allows.
    pub(crate) fn offer(&self, claimant: Claimant<'_>, cores: u32) -> Vec<Candidate> {
        let mut free = self.eligible_workers(claimant);
        let Some(workers) = claimant.workers_max else { return take(cores, &mut free, 0) };
        let own = self.workers_of(claimant.part);
        let further = usize::try_from(workers).unwrap_or(usize::MAX).saturating_sub(own.len());
        let (mut known, mut others): (Vec<_>, Vec<_>) =
            free.into_iter().partition(|it| own.contains(&it.worker));
        others.sort_by_key(|it| (it.fitness, Reverse(it.free), it.worker));
        others.truncate(further);
        known.extend(others);
        known.sort_by_key(|it| it.worker);
        take(cores, &mut known, 1)
    }

    /// A shared core with room for `portion`: one of the same part, else of the same client, else
    /// the emptiest.
    pub(crate) fn shared_allocation(
        &self,
        claimant: Claimant<'_>,
        portion: u32,
    ) -> Option<Allocation> {
        let may_add = self.allowance(claimant) > 0;
        let open = self.open_allocations().filter(|it| it.has_headroom);
        let can_run = self.worker_filter(claimant);
        let ranked = open.filter_map(|taken| {
            let at = self.candidates.binary_search_by_key(&taken.allocation.worker, |it| it.worker);
            can_run(&self.candidates[at.ok()?]).then_some(())?;
            let used = taken.portions().filter(|used| used + portion <= SHARED_MAX)?;
            let is_own = taken.has_client(claimant.client);
            let rank = (!taken.has_part(claimant.part), !is_own, used, taken.allocation.id);
            (is_own || may_add).then_some((rank, taken.allocation))
        });
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, allocation)| allocation)
    }

    /// Admits no more jobs to the emptiest shared core, so that it becomes free for a job that
    /// needs a whole one.
    pub(crate) fn close_shared_core(&mut self) {
        let open = self.open_allocations().filter(|it| it.has_headroom);
        let emptiest = open.filter_map(|it| Some((it.portions()?, it.allocation.id))).min();
        if let Some(taken) = emptiest.and_then(|(_, id)| self.allocations.get_mut(&id)) {
            taken.has_headroom = false;
        }
    }

    /// Gives a placement without a portion the maximum one, if other jobs run on the cores that it
    /// shares.
    pub(crate) fn with_portion(&self, part: PartId, placement: Placement) -> Placement {
        let mut holders = placement
            .shared_allocation
            .iter()
            .filter_map(|it| self.allocations.get(it))
            .flat_map(|it| &it.holders);
        let has_others = holders.any(|holder| holder.attempt.shard.part_id() != part);
        Placement { portion: placement.portion.or(has_others.then_some(SHARED_MAX)), ..placement }
    }

    /// Reserves the cores of a placement that is about to be proposed.
    pub(crate) fn reserve(&mut self, claimant: Claimant<'_>, attempt: AttemptId, to: &Placement) {
        let Placement { worker, incarnation, cores, portion, .. } = *to;
        if to.shared_allocation.is_none()
            && let Ok(at) = self.candidates.binary_search_by_key(&worker, |it| it.worker)
        {
            self.candidates[at].free = self.candidates[at].free.saturating_sub(cores);
        }
        let client = claimant.client.cloned();
        let id = to.shared_allocation.unwrap_or(attempt);
        let allocation = Allocation { id, worker, incarnation, cores, attempts: 0 };
        let holder = Holder { attempt, client, portion, is_idle: false, is_handing_over: false };
        self.hold(allocation, holder, true);
    }

    /// Notes that the successor of an attempt is about to be proposed.
    pub(crate) fn mark_handing_over(&mut self, seat: AttemptId, attempt: AttemptId) {
        let holders = self.allocations.get_mut(&seat).into_iter().flat_map(|it| &mut it.holders);
        holders.filter(|it| it.attempt == attempt).for_each(|it| it.is_handing_over = true);
    }

    pub(crate) fn hold(&mut self, allocation: Allocation, holder: Holder, has_headroom: bool) {
        let new = || HeldAllocation { allocation, holders: Vec::new(), has_headroom: true };
        let taken = self.allocations.entry(allocation.id).or_insert_with(new);
        taken.allocation.attempts += 1;
        taken.has_headroom &= has_headroom;
        taken.holders.push(holder);
    }
}
