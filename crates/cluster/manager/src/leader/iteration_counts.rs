//! Passes the iteration counts of VUs from an attempt to its successors.
//!
//! The counts can be large, so they are not in the ledger. If they are lost with a worker or with
//! this leader, the VUs count from 0 again, and the report warns.

use hyperscale_model::{AttemptId, NodeId, ShardId, ShardIndex};
use hyperscale_plan::IterationCounts;

use super::Leading;
use crate::Manager;

impl Manager {
    pub(crate) fn on_iterations_counted(
        &mut self,
        worker: NodeId,
        attempt: AttemptId,
        counts: IterationCounts,
    ) {
        if let Some(live) = self.live_attempt(worker, attempt) {
            live.iteration_counts = Some(counts).filter(IterationCounts::is_valid);
        }
    }

    /// The counts of the last attempt that ran the VUs of the attempt `id`, if they are known.
    pub(super) fn counts_before(
        &self,
        leading: &Leading,
        id: AttemptId,
    ) -> Option<IterationCounts> {
        let mut shard = id.shard;
        loop {
            let attempts = self.state.shard(shard)?.numbered_attempts();
            let last_started = attempts
                .filter(|(_, attempt)| attempt.started.is_some())
                .map(|(number, _)| AttemptId { shard, number })
                .take_while(|&earlier| earlier != id)
                .last();

            if let Some(earlier) = last_started {
                return leading.live_attempts.get(&earlier)?.iteration_counts.clone();
            }
            shard = self.parent_of_shard(shard)?;
        }
    }

    /// The shard from which a shard was split. Only its ancestors overlap it among the earlier
    /// shards, and the parent is the newest of them.
    fn parent_of_shard(&self, id: ShardId) -> Option<ShardId> {
        let shard = self.state.shard(id).filter(|shard| shard.origin.is_some())?;
        let first_vu = shard.slice.global(0)?;

        (0..id.shard.0).map(|index| ShardId { shard: ShardIndex(index), ..id }).rfind(|&earlier| {
            self.state.shard(earlier).is_some_and(|earlier| earlier.slice.contains(first_vu))
        })
    }
}
