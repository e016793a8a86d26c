//! Computes which workers run a workflow, and with how many cores each.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use hyperscale_migrate::WorkerRelease;
use hyperscale_model::{AttemptId, Fitness, Incarnation, NodeId};
use hyperscale_plan::{Load, Slice};

use crate::state::Placement;

/// A worker that can take new load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) worker: NodeId,
    pub(crate) incarnation: Incarnation,
    pub(crate) free: u32,
    pub(crate) fitness: Fitness,
    pub(crate) release: WorkerRelease,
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
    pub(crate) load: &'a Load,
    /// Number of cores that the test requests.
    pub(crate) cores: Option<u32>,
    /// The part's share of its load.
    pub(crate) slice: &'a Slice,
}

impl CoreRequest<'_> {
    pub(crate) fn useful_cores(&self) -> u32 {
        u32::try_from(self.load.cores_max(self.slice)).unwrap_or(u32::MAX)
    }
}

/// Whether a part has anything to do of a load.
pub(crate) fn has_work(load: &Load, slice: &Slice) -> bool {
    load.cores_max(slice) > 0
}

/// Divides the free cores among the requests, in order. Requests with an explicit number come
/// first; the rest share in proportion to their VUs, with at least one core each. `None` means it
/// must wait.
pub(crate) fn place(
    requests: &[CoreRequest<'_>],
    candidates: &[Candidate],
) -> Vec<Option<Vec<Placement>>> {
    let mut free: Vec<Candidate> = candidates.iter().filter(|c| c.free > 0).copied().collect();
    let mut left: u32 = free.iter().map(|candidate| candidate.free).sum();
    let mut granted = vec![0; requests.len()];
    for (request, granted) in requests.iter().zip(&mut granted) {
        if let Some(cores) = request.cores {
            *granted = cores.min(request.useful_cores()).min(left);
            left -= *granted;
        }
    }
    let mut sharing: Vec<usize> =
        (0..requests.len()).filter(|&i| requests[i].cores.is_none()).collect();
    sharing.truncate(usize::try_from(left).unwrap_or(usize::MAX));
    let mut users_left: u64 = sharing.iter().map(|&i| u64::from(requests[i].load.vus_max())).sum();
    for (place, &index) in sharing.iter().enumerate() {
        let request = &requests[index];
        let users = u64::from(request.load.vus_max());
        let others = u32::try_from(sharing.len() - place - 1).unwrap_or(u32::MAX);
        let share = (u64::from(left) * users).checked_div(users_left).unwrap_or(1);
        let share = u32::try_from(share).unwrap_or(u32::MAX);
        granted[index] = share.clamp(1, (left - others).max(1)).min(request.useful_cores());
        left -= granted[index];
        users_left -= users;
    }
    (requests.iter().zip(granted))
        .map(|(request, cores)| (cores > 0).then(|| spread(cores, request.slice, &mut free)))
        .collect()
}

/// Takes `cores` from the workers, and splits the slice in proportion.
fn spread(cores: u32, slice: &Slice, free: &mut [Candidate]) -> Vec<Placement> {
    let taken = take(cores, free, 0);
    let weights: Vec<u32> = taken.iter().map(|candidate| candidate.free).collect();
    taken.iter().zip(slice.split(&weights)).map(|(from, slice)| from.placement(slice)).collect()
}

/// Takes up to `cores` cores: first `each` from every worker, then from the fittest, as evenly as
/// their free cores allow. In the result, `free` is the number of cores taken.
pub(crate) fn take(cores: u32, free: &mut [Candidate], each: u32) -> Vec<Candidate> {
    let mut taken: BTreeMap<usize, u32> = BTreeMap::new();
    // Ties go to the lowest node ID.
    let key = |index: usize, it: &Candidate, taken: u32| {
        (it.free > 0).then_some((
            taken < each,
            Reverse(it.fitness),
            it.free,
            Reverse(it.worker),
            index,
        ))
    };
    let mut best: BinaryHeap<_> =
        free.iter().enumerate().filter_map(|(index, it)| key(index, it, 0)).collect();
    for _ in 0..cores {
        let Some((.., index)) = best.pop() else { break };
        free[index].free -= 1;
        let taken = taken.entry(index).or_default();
        *taken += 1;
        best.extend(key(index, &free[index], *taken));
    }
    taken.into_iter().map(|(index, cores)| Candidate { free: cores, ..free[index] }).collect()
}

/// A set of cores on one worker that one or more attempts hold (`seat` in the ledger and protocol).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Allocation {
    pub(crate) id: AttemptId,
    pub(crate) worker: NodeId,
    pub(crate) incarnation: Incarnation,
    pub(crate) cores: u32,
    /// Number of attempts that share the cores.
    pub(crate) attempts: u32,
}

impl Allocation {
    /// Places a slice on these cores, alongside the attempts there.
    pub(crate) fn placement(&self, slice: Slice) -> Placement {
        let Self { worker, incarnation, cores: free, .. } = *self;
        let (fitness, release) = Default::default();
        let own = Candidate { worker, incarnation, free, fitness, release };
        Placement { shared_allocation: Some(self.id), ..own.placement(slice) }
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
    users_of_part: u64,
    mut allocations: Vec<Allocation>,
) -> Vec<Placement> {
    let all: u32 = allocations.iter().map(|allocation| allocation.cores).sum();
    let users = u64::from(all) * u64::from(request.load.vus_max());
    let fair = u32::try_from(users.div_ceil(users_of_part.max(1))).unwrap_or(u32::MAX);
    let wanted = request.cores.unwrap_or(fair).min(request.useful_cores()).max(1);
    allocations.sort_by_key(|allocation| (allocation.attempts_per_core(), allocation.id));
    let mut taken = 0;
    allocations.retain(|allocation| {
        let is_needed = taken < wanted;
        taken += if is_needed { allocation.cores } else { 0 };
        is_needed
    });
    let weights: Vec<u32> = allocations.iter().map(|allocation| allocation.cores).collect();
    allocations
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
    let best = |avoid: bool| {
        (candidates.iter())
            .filter(|candidate| candidate.free > 0 && !(avoid && has_failed(candidate.worker)))
            .max_by_key(|it| (Reverse(it.fitness), it.free, Reverse(it.worker)))
    };
    let chosen = best(true).or_else(|| best(false))?;
    Some(Candidate { free: chosen.free.min(wanted.max(1)), ..*chosen })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyperscale_model::{AttemptNumber, JobId, PartId, PartIndex, ShardIndex, WorkflowIndex};
    use proptest::prelude::*;

    use super::*;
    use crate::state::shard_id;

    fn candidate(worker: u64, free: u32) -> Candidate {
        Candidate {
            worker: NodeId(worker),
            incarnation: Incarnation(1),
            free,
            fitness: Default::default(),
            release: Default::default(),
        }
    }

    fn vus(vus: u32) -> Load {
        Load::ConstantVus { vus, duration: Duration::from_secs(1) }
    }

    proptest! {
        #[test]
        fn wrk_03_cores_are_never_assigned_twice_and_each_request_gets_one_if_possible(
            free in proptest::collection::vec(0u32..9, 1..6),
            requests in proptest::collection::vec((1u32..200, proptest::option::of(1u32..6)), 1..6),
        ) {
            let candidates: Vec<Candidate> =
                free.iter().zip(0..).map(|(&free, worker)| candidate(worker, free)).collect();
            let loads: Vec<Load> = requests.iter().map(|&(users, _)| vus(users)).collect();
            let whole = Slice::whole();
            let requests: Vec<CoreRequest<'_>> = (loads.iter().zip(&requests))
                .map(|(load, &(_, cores))| CoreRequest { load, cores, slice: &whole })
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
                let users = u64::from(request.load.vus_max());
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
        let (load, whole) = (vus(30), Slice::whole());
        let request = |cores| CoreRequest { load: &load, cores, slice: &whole };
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
            let taken = take(cores, &mut left, 0);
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
