//! Keeps the processes of a test together when their load moves.
//!
//! Workflows that share a core also share its process, and the data of that process. If their
//! shards continued on different cores, two processes would use the same data at the same time.

use hyperscale_model::ShardId;
use hyperscale_plan::{HomeCores, Plan};

use crate::core_pool::CorePool;
use crate::state::{CloseReason, Part, Placement, Shard};

impl Shard {
    /// The cores on which the shard began; `None` unless the plan keeps its processes.
    pub(crate) fn home_cores(&self, plan: &Plan) -> Option<HomeCores> {
        let first = self.attempts.first().filter(|_| plan.policies.keeps_processes)?;
        Some(HomeCores { allocation: first.allocation, count: first.cores.try_into().ok()? })
    }
}

/// Places a shard on the cores of another shard with the same home, if one has cores already.
pub(crate) fn place_with_same_home(
    pool: &CorePool,
    plan: &Plan,
    part: &Part,
    id: ShardId,
) -> Option<Placement> {
    let shard = shard_of(part, id)?;
    let home = shard.home_cores(plan)?;
    let has_same_home = |other: ShardId| {
        other != id
            && other.part_id() == id.part_id()
            && shard_of(part, other).and_then(|other| other.home_cores(plan)) == Some(home)
    };

    // A worker that has refused the shard may refuse it again, which would fail the job.
    let last = shard.attempts.last()?;
    let was_refused =
        last.closed.as_ref().is_some_and(|closed| matches!(closed.why, CloseReason::Refused(_)));
    let held = pool
        .allocations_of(id.part_id())
        .filter(|held| !was_refused || held.allocation.worker != last.worker)
        .find(|held| held.holders.iter().any(|holder| has_same_home(holder.attempt.shard)))?;

    Some(Placement { portion: last.portion, ..held.allocation.placement(shard.slice.clone()) })
}

fn shard_of(part: &Part, id: ShardId) -> Option<&Shard> {
    part.workflow(id.workflow)?.shards.get(usize::from(id.shard.0))
}
