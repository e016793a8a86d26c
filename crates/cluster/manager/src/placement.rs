//! Computes which workers run a workflow, and with how many cores each.
//!
//! A *slice* is a share of a workflow's load. Its *useful* cores are the most that it can occupy
//! with at least one VU each. A worker's *fitness* is its class of health.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use hyperscale_model::{AttemptId, Fitness, Incarnation, NodeId};
use hyperscale_plan::{Slice, Workflow};

use crate::sizing::useful_cores;
use crate::state::Placement;

/// A worker that can take new load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) worker: NodeId,
    pub(crate) incarnation: Incarnation,
    /// Its free cores or, in the result of a selection, the cores that were selected.
    pub(crate) free: u32,
    pub(crate) fitness: Fitness,
}

impl Candidate {
    /// Places a slice on all of its free cores.
    pub(crate) const fn placement(&self, slice: Slice) -> Placement {
        Placement {
            worker: self.worker,
            worker_name: String::new(),
            incarnation: self.incarnation,
            cores: self.free,
            shared_allocation: None,
            portion: None,
            slice,
            rows: 0,
        }
    }
}

/// A workflow that wants cores.
#[derive(Debug, Clone)]
pub(crate) struct CoreRequest<'a> {
    pub(crate) workflow: &'a Workflow,
    /// Number of cores that the test requests.
    pub(crate) cores: Option<u32>,
    /// The part's share of its load.
    pub(crate) slice: &'a Slice,
}

impl CoreRequest<'_> {
    pub(crate) fn useful_cores(&self) -> u32 {
        useful_cores(self.workflow, self.slice)
    }
}

/// Whether a slice contains any of a load. A small load may leave some datacenters without work.
pub(crate) fn has_work(workflow: &Workflow, slice: &Slice) -> bool {
    workflow.cores_max(slice) > 0
}

/// Divides the free cores among the requests. Returns the shards of each request, or `None` for a
/// request that must wait.
pub(crate) fn place(
    requests: &[CoreRequest<'_>],
    candidates: &[Candidate],
) -> Vec<Option<Vec<Placement>>> {
    let mut workers: Vec<Candidate> =
        candidates.iter().filter(|worker| worker.free > 0).copied().collect();
    let granted = divide_cores(requests, total_cores(&workers));

    requests
        .iter()
        .zip(granted)
        .map(|(request, cores)| (cores > 0).then(|| spread(cores, request.slice, &mut workers)))
        .collect()
}

pub(crate) fn total_cores(candidates: &[Candidate]) -> u32 {
    candidates.iter().map(|candidate| candidate.free).sum()
}

/// The number of cores that each request gets. Requests with an explicit number are served first,
/// in order. The others divide the rest in proportion to their VUs.
fn divide_cores(requests: &[CoreRequest<'_>], free_cores: u32) -> Vec<u32> {
    let mut cores_left = free_cores;
    let mut granted = vec![0; requests.len()];
    let mut proportional = Vec::new();
    for (index, request) in requests.iter().enumerate() {
        if let Some(cores) = request.cores {
            granted[index] = cores.min(request.useful_cores()).min(cores_left);
            cores_left -= granted[index];
        } else {
            proportional.push(index);
        }
    }

    // Each request needs at least one core, so the last ones wait if there are too few.
    proportional.truncate(usize::try_from(cores_left).unwrap_or(usize::MAX));
    let vus_of = |index: usize| u64::from(requests[index].workflow.load.vus_max());
    let mut vus_left: u64 = proportional.iter().map(|&index| vus_of(index)).sum();

    for (position, &index) in proportional.iter().enumerate() {
        let vus = vus_of(index);
        let fair_share = (u64::from(cores_left) * vus).checked_div(vus_left).unwrap_or(1);
        let fair_share = u32::try_from(fair_share).unwrap_or(u32::MAX);

        // Leave one core for each later request.
        let later_requests = u32::try_from(proportional.len() - position - 1).unwrap_or(u32::MAX);
        let available = (cores_left - later_requests).max(1);

        granted[index] = fair_share.clamp(1, available).min(requests[index].useful_cores());
        cores_left -= granted[index];
        vus_left -= vus;
    }
    granted
}

/// Takes `cores` from the workers, and splits the slice in proportion.
fn spread(cores: u32, slice: &Slice, free: &mut [Candidate]) -> Vec<Placement> {
    let taken = take_cores(cores, free, 0);
    let weights: Vec<u32> = taken.iter().map(|candidate| candidate.free).collect();
    taken.iter().zip(slice.split(&weights)).map(|(from, slice)| from.placement(slice)).collect()
}

/// Takes up to `cores` cores: first `min_per_worker` from every worker, then from the fittest, as
/// evenly as their free cores allow. In the result, `free` is the number of cores taken.
pub(crate) fn take_cores(
    cores: u32,
    workers: &mut [Candidate],
    min_per_worker: u32,
) -> Vec<Candidate> {
    let rank = |index: usize, worker: &Candidate, taken: u32| {
        (worker.free > 0).then_some(WorkerRank {
            is_below_minimum: taken < min_per_worker,
            fitness: Reverse(worker.fitness),
            free: worker.free,
            worker: Reverse(worker.worker),
            index,
        })
    };
    let mut ranking: BinaryHeap<WorkerRank> =
        workers.iter().enumerate().filter_map(|(index, worker)| rank(index, worker, 0)).collect();

    // Take one core at a time from the best worker, and then rank that worker again.
    let mut taken_by_index: BTreeMap<usize, u32> = BTreeMap::new();
    for _ in 0..cores {
        let Some(WorkerRank { index, .. }) = ranking.pop() else { break };
        workers[index].free -= 1;
        let taken = taken_by_index.entry(index).or_default();
        *taken += 1;
        ranking.extend(rank(index, &workers[index], *taken));
    }

    taken_by_index
        .into_iter()
        .map(|(index, cores)| Candidate { free: cores, ..workers[index] })
        .collect()
}

/// The worker with the highest rank supplies the next core. Fields are compared in order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WorkerRank {
    is_below_minimum: bool,
    /// Reversed, because the healthiest class is the lowest.
    fitness: Reverse<Fitness>,
    free: u32,
    /// Ties go to the lowest node ID.
    worker: Reverse<NodeId>,
    /// The worker's position in the list of candidates.
    index: usize,
}

/// A set of cores on one worker that one or more attempts hold (`seat` in the ledger and protocol).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Allocation {
    /// The attempt that first got these cores.
    pub(crate) id: AttemptId,
    pub(crate) worker: NodeId,
    pub(crate) incarnation: Incarnation,
    pub(crate) cores: u32,
    /// Number of attempts that share the cores.
    pub(crate) attempts: u32,
}

impl Allocation {
    /// Places a slice on these cores, alongside the attempts there.
    pub(crate) const fn placement(&self, slice: Slice) -> Placement {
        Placement {
            worker: self.worker,
            worker_name: String::new(),
            incarnation: self.incarnation,
            cores: self.cores,
            shared_allocation: Some(self.id),
            portion: None,
            slice,
            rows: 0,
        }
    }

    /// Attempts per core, in thousandths.
    pub(crate) fn attempts_per_core(&self) -> u32 {
        self.attempts.saturating_mul(1_000) / self.cores.max(1)
    }
}

/// Places a workflow that found no free core on cores that its part already holds, because
/// concurrent workflows must not wait for each other. It gets the least crowded ones, in proportion
/// to its VUs.
pub(crate) fn share(
    request: &CoreRequest<'_>,
    vus_of_part: u64,
    mut allocations: Vec<Allocation>,
) -> Vec<Placement> {
    let cores_of_part: u32 = allocations.iter().map(|allocation| allocation.cores).sum();
    let vus = u64::from(request.workflow.load.vus_max());
    let fair_share = (u64::from(cores_of_part) * vus).div_ceil(vus_of_part.max(1));
    let fair_share = u32::try_from(fair_share).unwrap_or(u32::MAX);
    let wanted = request.cores.unwrap_or(fair_share).min(request.useful_cores()).max(1);

    // An allocation can only be shared as a whole, so the last one may exceed the wanted cores.
    allocations.sort_by_key(|allocation| (allocation.attempts_per_core(), allocation.id));
    let mut chosen = Vec::new();
    let mut chosen_cores = 0;
    for allocation in allocations {
        if chosen_cores >= wanted {
            break;
        }
        chosen_cores += allocation.cores;
        chosen.push(allocation);
    }

    let weights: Vec<u32> = chosen.iter().map(|allocation| allocation.cores).collect();
    chosen
        .iter()
        .zip(request.slice.split(&weights))
        .map(|(allocation, slice)| allocation.placement(slice))
        .collect()
}

/// Chooses the worker that continues a shard: the fittest, then the one with the most free cores.
/// Workers that have failed the shard are the last resort.
pub(crate) fn choose(
    candidates: &[Candidate],
    wanted: u32,
    has_failed: impl Fn(NodeId) -> bool,
) -> Option<Candidate> {
    let available = candidates.iter().filter(|candidate| candidate.free > 0);
    let chosen = available.min_by_key(|candidate| {
        (has_failed(candidate.worker), candidate.fitness, Reverse(candidate.free), candidate.worker)
    })?;

    Some(Candidate { free: chosen.free.min(wanted.max(1)), ..*chosen })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyperscale_model::{AttemptNumber, JobId, PartId, PartIndex, ShardIndex, WorkflowIndex};
    use hyperscale_plan::Load;
    use proptest::prelude::*;

    use super::*;
    use crate::state::shard_id;

    fn candidate(worker: u64, free: u32) -> Candidate {
        Candidate {
            worker: NodeId(worker),
            incarnation: Incarnation(1),
            free,
            fitness: Default::default(),
        }
    }

    fn vus(vus: u32) -> Workflow {
        let load = Load::ConstantVus { vus, duration: Duration::from_secs(1) };
        Workflow { load, ..hyperscale_testkit::workflow("a") }
    }

    proptest! {
        #[test]
        fn wrk_03_cores_are_never_assigned_twice_and_each_request_gets_one_if_possible(
            free in proptest::collection::vec(0u32..9, 1..6),
            requests in proptest::collection::vec((1u32..200, proptest::option::of(1u32..6)), 1..6),
        ) {
            let candidates: Vec<Candidate> =
                free.iter().zip(0..).map(|(&free, worker)| candidate(worker, free)).collect();
            let workflows: Vec<_> = requests.iter().map(|&(users, _)| vus(users)).collect();
            let whole = Slice::whole();
            let requests: Vec<CoreRequest<'_>> = (workflows.iter().zip(&requests))
                .map(|(workflow, &(_, cores))| CoreRequest { workflow, cores, slice: &whole })
                .collect();

            let placed = place(&requests, &candidates);

            let mut used: BTreeMap<NodeId, u32> = BTreeMap::new();
            for placement in placed.iter().flatten().flatten() {
                *used.entry(placement.worker).or_default() += placement.cores;
            }
            for candidate in &candidates {
                prop_assert!(used.get(&candidate.worker).copied().unwrap_or(0) <= candidate.free);
            }
            let total: u32 = free.iter().sum();
            if total as usize >= 6 * requests.len() {
                prop_assert!(placed.iter().all(Option::is_some), "{placed:?}");
            }
            for (request, placed) in requests.iter().zip(&placed) {
                let users = u64::from(request.workflow.load.vus_max());
                if let Some(shards) = placed {
                    let sum: u64 = shards.iter().map(|shard| shard.slice.count(users)).sum();
                    prop_assert_eq!(sum, users);
                }
            }
        }
    }

    #[test]
    fn wrk_03_without_a_free_core_a_workflow_takes_its_share_of_the_least_crowded_ones() {
        let part = PartId { job: JobId::from_parts(1, 1), part: PartIndex(0) };
        let shard = shard_id(part, WorkflowIndex(0), ShardIndex(0));
        let allocation = |worker, cores, attempts| Allocation {
            id: AttemptId { shard, number: AttemptNumber(worker) },
            worker: NodeId(worker.into()),
            incarnation: Incarnation(1),
            cores,
            attempts,
        };
        let allocations = vec![allocation(1, 1, 2), allocation(2, 1, 1), allocation(3, 4, 1)];
        let workflow = vus(30);
        let whole = Slice::whole();
        let request = |cores| CoreRequest { workflow: &workflow, cores, slice: &whole };
        let workers = |placed: Vec<Placement>| -> Vec<(u64, u64)> {
            placed.iter().map(|shard| (shard.worker.0, shard.slice.count(30))).collect()
        };

        assert_eq!(workers(share(&request(None), 60, allocations.clone())), [(3, 30)]);
        assert_eq!(workers(share(&request(Some(5)), 60, allocations.clone())), [(3, 24), (2, 6)]);
        assert_eq!(workers(share(&request(Some(9)), 60, allocations)), [(3, 20), (2, 5), (1, 5)]);
        assert!(share(&request(None), 60, Vec::new()).is_empty());
    }

    proptest! {
        #[test]
        fn dsp_10_the_fittest_workers_come_first_and_of_those_the_one_with_most_free_cores(
            pool in proptest::collection::vec((0u32..5, 0usize..3, any::<bool>()), 1..8),
            cores in 1u32..12,
        ) {
            let classes = [Fitness::Healthy, Fitness::Busy, Fitness::Degraded];
            let all: Vec<Candidate> = (pool.iter().zip(0..))
                .map(|(&(free, class, _), id)| Candidate { fitness: classes[class], ..candidate(id, free) })
                .collect();
            let has_failed = |worker: NodeId| pool[usize::try_from(worker.0).unwrap()].2;

            let mut left = all.clone();
            let taken = take_cores(cores, &mut left, 0);
            let chosen = choose(&all, u32::MAX, has_failed);

            for (used, spared) in taken.iter().flat_map(|used| left.iter().map(move |it| (used, it))) {
                prop_assert!(spared.free == 0 || spared.fitness >= used.fitness);
            }
            let rank = |it: &Candidate| (has_failed(it.worker), it.fitness, Reverse(it.free));
            let best = all.iter().filter(|it| it.free > 0).map(rank).min();
            prop_assert_eq!(chosen.as_ref().map(rank), best);
        }
    }

    #[test]
    fn dsp_10_a_worker_that_failed_the_shard_is_chosen_only_if_it_is_alone() {
        let both = [candidate(1, 8), candidate(2, 1)];

        let other = choose(&both, 2, |worker| worker == NodeId(1));
        let alone = choose(&both[..1], 2, |worker| worker == NodeId(1));

        assert_eq!(other, Some(candidate(2, 1)));
        assert_eq!(alone, Some(candidate(1, 2)));
    }
}
