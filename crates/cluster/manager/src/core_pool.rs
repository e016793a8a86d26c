//! The cores of a datacenter during one review: the free ones, and the holders of the others.
//!
//! Assigned cores leave the pool immediately, so that later decisions of the review account for
//! them.
//!
//! An *allocation* is a set of cores on one worker. Attempts of the same part can always share an
//! allocation. Attempts of different jobs can if each has a *portion*: an estimate of the fraction
//! of a core that it needs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::{AttemptId, ClientId, NodeId, PartId, ShardIndex, WorkflowIndex};
use hyperscale_plan::{Capabilities, Slice};
use hyperscale_wire::Lack;

use crate::placement::{Allocation, Candidate, take_cores, total_cores};
use crate::refusals::WorkerProcess;
use crate::sizing::portion;
use crate::state::{Placement, first_attempt, shard_id};

/// Maximum estimated and measured utilization, in thousandths, up to which small jobs share a core.
pub(crate) const SHARED_MAX: u32 = 500;

/// A single refusal can have a passing cause, such as an interrupted transfer of the plan.
const REFUSALS_UNTIL_UNFIT: usize = 2;

/// An attempt that holds an allocation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Holder {
    pub(crate) attempt: AttemptId,
    pub(crate) client: Option<ClientId>,
    /// Thousandths of the core that it needs, if other jobs may share that core.
    pub(crate) portion: Option<u32>,
    /// See [`Claimant::is_predictable`].
    pub(crate) is_predictable: bool,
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

    pub(crate) fn has_part(&self, part: PartId) -> bool {
        self.holders.iter().any(|holder| holder.attempt.shard.part_id() == part)
    }

    pub(crate) fn has_client(&self, client: Option<&ClientId>) -> bool {
        self.holders.iter().any(|holder| holder.client.as_ref() == client)
    }

    /// Whether the part and another job on these cores could disturb each other.
    fn is_bad_company_for(&self, claimant: Claimant<'_>) -> bool {
        let mut of_other_jobs =
            self.holders.iter().filter(|holder| holder.attempt.shard.part_id() != claimant.part);
        of_other_jobs.any(|holder| !(holder.is_predictable && claimant.is_predictable))
    }

    /// Sum of the portions of its unpaused attempts; `None` if it cannot be shared.
    pub(crate) fn portions(&self) -> Option<u32> {
        let mut sum = 0;
        for holder in &self.holders {
            let portion = holder.portion?;
            if !holder.is_idle {
                sum += portion;
            }
        }
        Some(sum)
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
    pub(crate) needs: &'a Capabilities,
    /// Set if the plan shows how much the job computes. Any other job can hold up its core.
    pub(crate) is_predictable: bool,
    /// Set if the part waits while no worker can run it. Otherwise it fails.
    pub(crate) waits_for_fit_worker: bool,
}

/// A worker that takes no load at the moment, but probably will again, as after a broken link.
#[derive(Debug, Clone)]
pub(crate) struct ExpectedWorker {
    pub(crate) process: WorkerProcess,
    /// `None` until its first report.
    pub(crate) capabilities: Option<Capabilities>,
}

impl ExpectedWorker {
    fn may_support(&self, claimant: Claimant<'_>) -> bool {
        self.capabilities.as_ref().is_none_or(|supported| supported.covers(claimant.needs))
    }
}

/// The free and the allocated cores of a datacenter.
#[derive(Debug, Clone, Default)]
pub(crate) struct CorePool {
    /// Sorted by worker.
    pub(crate) candidates: Vec<Candidate>,
    /// What each worker has advertised, including the workers that take no load at the moment.
    pub(crate) capabilities: BTreeMap<NodeId, Capabilities>,
    /// Set if the leader is so new that some workers may not have found it yet.
    pub(crate) expects_unknown_workers: bool,
    pub(crate) expected_workers: Vec<ExpectedWorker>,
    /// For each part, the workers that could not run it, with the number of their refusals.
    pub(crate) unfit_workers: BTreeMap<PartId, BTreeMap<WorkerProcess, usize>>,
    pub(crate) allocations: BTreeMap<AttemptId, HeldAllocation>,
}

impl CorePool {
    pub(crate) fn free(&self) -> u32 {
        total_cores(&self.candidates)
    }

    pub(crate) fn cores_where(&self, counts: impl Fn(&HeldAllocation) -> bool) -> u32 {
        self.allocations
            .values()
            .filter(|held| counts(held))
            .map(|held| held.allocation.cores)
            .sum()
    }

    /// Whether the worker of an allocation takes new load, and has not restarted since.
    pub(crate) fn is_candidate(&self, allocation: &Allocation) -> bool {
        self.candidate(allocation.worker)
            .is_some_and(|candidate| candidate.incarnation == allocation.incarnation)
    }

    pub(crate) fn candidate(&self, worker: NodeId) -> Option<&Candidate> {
        self.candidates.get(self.candidate_index(worker)?)
    }

    fn candidate_index(&self, worker: NodeId) -> Option<usize> {
        self.candidates.binary_search_by_key(&worker, |candidate| candidate.worker).ok()
    }

    /// The allocations that paused jobs would release, and that other jobs could then use.
    pub(crate) fn reclaimable(&self) -> impl Iterator<Item = &HeldAllocation> {
        self.allocations
            .values()
            .filter(|held| held.is_idle() && self.is_candidate(&held.allocation))
    }

    pub(crate) fn reclaimable_cores(&self) -> u32 {
        self.reclaimable().map(|held| held.allocation.cores).sum()
    }

    /// The reason to report if a part gets no cores.
    pub(crate) fn shortage_for(&self, claimant: Claimant<'_>) -> Lack {
        if self.allowance(claimant) == 0 { Lack::Allowance } else { Lack::Cores }
    }

    /// The allocations that take new load.
    pub(crate) fn open_allocations(&self) -> impl Iterator<Item = &HeldAllocation> {
        self.allocations
            .values()
            .filter(|held| !held.is_vacated() && self.is_candidate(&held.allocation))
    }

    /// The allocations of a part that take new load.
    pub(crate) fn allocations_of(&self, part: PartId) -> impl Iterator<Item = &HeldAllocation> {
        self.open_allocations().filter(move |held| held.has_part(part))
    }

    pub(crate) fn workers_of(&self, part: PartId) -> BTreeSet<NodeId> {
        self.allocations_of(part).map(|held| held.allocation.worker).collect()
    }

    /// Additional cores that the client's limit allows.
    pub(crate) fn allowance(&self, claimant: Claimant<'_>) -> u32 {
        let in_use = || self.cores_where(|held| held.has_client(claimant.client));
        claimant.allowance.map_or(u32::MAX, |max| max.saturating_sub(in_use()))
    }

    /// The cores of these placements that do not count against the client's limit yet.
    pub(crate) fn cores_new_to_client(
        &self,
        claimant: Claimant<'_>,
        placements: &[Placement],
    ) -> u32 {
        let is_new = |placement: &&Placement| {
            let shared = placement.shared_allocation.and_then(|id| self.allocations.get(&id));
            shared.is_none_or(|held| !held.has_client(claimant.client))
        };
        placements.iter().filter(is_new).map(|placement| placement.cores).sum()
    }

    /// Additional cores that the limits of both the job and the client allow.
    pub(crate) fn cores_allowed(&self, claimant: Claimant<'_>) -> u32 {
        let in_use = || self.cores_where(|held| held.has_part(claimant.part));
        let of_job = claimant.cores_max.map_or(u32::MAX, |max| max.saturating_sub(in_use()));
        of_job.min(self.allowance(claimant))
    }

    /// Like [`Self::cores_allowed`], once the allocation `leaving` is free, together with all others
    /// whose attempts have handed over.
    pub(crate) fn cores_allowed_without(&self, claimant: Claimant<'_>, leaving: AttemptId) -> u32 {
        let stays = |held: &HeldAllocation| held.allocation.id != leaving && !held.is_vacated();
        let of_job = self.cores_where(|held| stays(held) && held.has_part(claimant.part));
        let of_client = self.cores_where(|held| stays(held) && held.has_client(claimant.client));

        let for_job = claimant.cores_max.map_or(u32::MAX, |max| max.saturating_sub(of_job));
        let for_client = claimant.allowance.map_or(u32::MAX, |max| max.saturating_sub(of_client));
        for_job.min(for_client)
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

    /// The workers that can run the load of a part, even if they have no free cores.
    pub(crate) fn fit_workers(&self, claimant: Claimant<'_>) -> BTreeSet<NodeId> {
        let can_run = self.worker_filter(claimant);
        let fit = self.candidates.iter().filter(|candidate| can_run(candidate));
        fit.map(|candidate| candidate.worker).collect()
    }

    /// Returns a predicate for the workers that may be offered the load of a part.
    ///
    /// If no worker can run a new job, waiting would not help. The load is then offered anyway, so
    /// that the job fails at once with the worker's explanation, such as a missing
    /// `--allow-python`. The job first waits for any expected worker that may be able to run it.
    fn worker_filter(&self, claimant: Claimant<'_>) -> impl Fn(&Candidate) -> bool {
        let is_capable = move |supported: &Capabilities| supported.covers(claimant.needs);
        let expects_fit_worker = self.expects_fit_worker(claimant);
        let needs_capabilities = claimant.waits_for_fit_worker
            || expects_fit_worker
            || self.capabilities.values().any(is_capable);
        let is_supported = move |candidate: &Candidate| {
            !needs_capabilities || self.capabilities.get(&candidate.worker).is_none_or(is_capable)
        };

        // A worker that has refused the part is asked again only if all others have refused too.
        let has_willing_worker = self.candidates.iter().any(|candidate| {
            is_supported(candidate) && self.refusals_by(candidate, claimant.part) == 0
        });
        let refusals_max = if has_willing_worker {
            0
        } else if claimant.waits_for_fit_worker {
            REFUSALS_UNTIL_UNFIT - 1
        } else if expects_fit_worker {
            0
        } else {
            usize::MAX
        };

        move |candidate| {
            is_supported(candidate) && self.refusals_by(candidate, claimant.part) <= refusals_max
        }
    }

    /// Whether a worker that is not a candidate now may soon take the load of a part.
    fn expects_fit_worker(&self, claimant: Claimant<'_>) -> bool {
        let unfit = self.unfit_workers.get(&claimant.part);

        self.expects_unknown_workers
            || self.expected_workers.iter().any(|worker| {
                let has_refused = unfit.is_some_and(|unfit| unfit.contains_key(&worker.process));
                worker.may_support(claimant) && !has_refused
            })
    }

    fn refusals_by(&self, candidate: &Candidate, part: PartId) -> usize {
        let Some(unfit) = self.unfit_workers.get(&part) else { return 0 };
        unfit.get(&(candidate.worker, candidate.incarnation)).copied().unwrap_or(0)
    }

    /// Selects up to `cores` free cores without taking them. If the job limits its workers, the
    /// cores are spread over as many workers as the limit allows.
    pub(crate) fn select_cores(&self, claimant: Claimant<'_>, cores: u32) -> Vec<Candidate> {
        let mut eligible = self.eligible_workers(claimant);
        let Some(workers_max) = claimant.workers_max else {
            return take_cores(cores, &mut eligible, 0);
        };

        // Keep the workers that the part already uses, and add the best others up to its limit.
        let in_use = self.workers_of(claimant.part);
        let others_max =
            usize::try_from(workers_max).unwrap_or(usize::MAX).saturating_sub(in_use.len());
        let (mut workers, mut others): (Vec<_>, Vec<_>) =
            eligible.into_iter().partition(|candidate| in_use.contains(&candidate.worker));
        others.sort_by_key(|other| (other.fitness, Reverse(other.free), other.worker));
        others.truncate(others_max);
        workers.extend(others);

        workers.sort_by_key(|candidate| candidate.worker);
        take_cores(cores, &mut workers, 1)
    }

    /// A shared core with room for `portion`: one of the same part, else one without bad company,
    /// else one of the same client, else the emptiest.
    pub(crate) fn shared_allocation(
        &self,
        claimant: Claimant<'_>,
        portion: u32,
    ) -> Option<Allocation> {
        let may_add_core = self.allowance(claimant) > 0;
        let can_run = self.worker_filter(claimant);

        let suitable = self.open_allocations().filter(|held| {
            // A core that the client already uses does not count against its limit again.
            held.has_headroom
                && self.candidate(held.allocation.worker).is_some_and(&can_run)
                && held.portions().is_some_and(|used| used + portion <= SHARED_MAX)
                && (may_add_core || held.has_client(claimant.client))
        });

        let best = suitable.min_by_key(|held| {
            let is_new_to_part = !held.has_part(claimant.part);
            let is_new_to_client = !held.has_client(claimant.client);
            let is_bad_company = held.is_bad_company_for(claimant);
            (is_new_to_part, is_bad_company, is_new_to_client, held.portions(), held.allocation.id)
        });
        best.map(|held| held.allocation)
    }

    /// Finds a core for a small load.
    ///
    /// It prefers a shared core, so that whole cores stay free. But two jobs that could disturb each
    /// other share only if no core is free, whichever of them came first.
    pub(crate) fn place_small(
        &self,
        claimant: Claimant<'_>,
        workflow: &hyperscale_plan::Workflow,
        slice: &Slice,
    ) -> Option<Placement> {
        let portion = portion(workflow, slice);
        let shared = self.shared_allocation(claimant, portion);
        let on_shared_core = || Some(shared?.placement(slice.clone()));
        let on_free_core = || {
            let selected = self.select_cores(claimant, self.cores_allowed(claimant).min(1));
            Some(selected.first()?.placement(slice.clone()))
        };

        let held = shared.and_then(|allocation| self.allocations.get(&allocation.id));
        let is_good_fit = held
            .is_some_and(|held| held.has_part(claimant.part) || !held.is_bad_company_for(claimant));
        let placement =
            if is_good_fit { on_shared_core()? } else { on_free_core().or_else(on_shared_core)? };
        Some(Placement { portion: Some(portion), ..placement })
    }

    /// Admits no more jobs to the emptiest shared core, so that it becomes free for a job that
    /// needs a whole one.
    pub(crate) fn close_shared_core(&mut self) {
        let open = self.open_allocations().filter(|held| held.has_headroom);
        let emptiest = open.filter_map(|held| Some((held.portions()?, held.allocation.id))).min();
        if let Some(held) = emptiest.and_then(|(_, id)| self.allocations.get_mut(&id)) {
            held.has_headroom = false;
        }
    }

    /// Gives a placement without a portion the maximum one, if other jobs run on the cores that it
    /// shares. The allocation then admits no further jobs.
    pub(crate) fn fill_in_portion(&self, part: PartId, placement: &mut Placement) {
        let Some(id) = placement.shared_allocation else { return };
        let Some(held) = self.allocations.get(&id) else { return };

        if held.holders.iter().any(|holder| holder.attempt.shard.part_id() != part) {
            placement.portion.get_or_insert(SHARED_MAX);
        }
    }

    /// Keeps free cores of a worker from all later decisions of this review.
    pub(crate) fn withhold(&mut self, worker: NodeId, cores: u32) {
        if let Some(index) = self.candidate_index(worker) {
            self.candidates[index].free = self.candidates[index].free.saturating_sub(cores);
        }
    }

    /// Reserves the cores of a placement that is about to be proposed.
    pub(crate) fn reserve(
        &mut self,
        claimant: Claimant<'_>,
        attempt: AttemptId,
        placement: &Placement,
    ) {
        let Placement { worker, incarnation, cores, portion, shared_allocation, .. } = *placement;
        if shared_allocation.is_none() {
            self.withhold(worker, cores);
        }

        let id = shared_allocation.unwrap_or(attempt);
        let allocation = Allocation { id, worker, incarnation, cores, attempts: 0 };
        let client = claimant.client.cloned();
        let holder = Holder {
            attempt,
            client,
            portion,
            is_predictable: claimant.is_predictable,
            is_idle: false,
            is_handing_over: false,
        };
        self.add_holder(allocation, holder, true);
    }

    /// Reserves the cores of new shards of a workflow, which are numbered from `first_index` on.
    pub(crate) fn reserve_shards(
        &mut self,
        claimant: Claimant<'_>,
        workflow: WorkflowIndex,
        first_index: u16,
        placements: &[Placement],
    ) {
        for (placement, index) in placements.iter().zip(first_index..=u16::MAX) {
            let shard = shard_id(claimant.part, workflow, ShardIndex(index));
            self.reserve(claimant, first_attempt(shard), placement);
        }
    }

    /// Notes that the successor of an attempt is about to be proposed.
    pub(crate) fn mark_handing_over(&mut self, allocation: AttemptId, attempt: AttemptId) {
        let Some(held) = self.allocations.get_mut(&allocation) else { return };
        for holder in &mut held.holders {
            if holder.attempt == attempt {
                holder.is_handing_over = true;
            }
        }
    }

    /// Adds an attempt to an allocation, which has headroom only if all of its attempts do.
    pub(crate) fn add_holder(
        &mut self,
        allocation: Allocation,
        holder: Holder,
        has_headroom: bool,
    ) {
        let new = || HeldAllocation { allocation, holders: Vec::new(), has_headroom: true };
        let held = self.allocations.entry(allocation.id).or_insert_with(new);
        held.allocation.attempts += 1;
        held.has_headroom &= has_headroom;
        held.holders.push(holder);
    }
}
