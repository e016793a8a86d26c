//! Decides whether a batch of metrics from a datacenter's leader counts.

use std::collections::BTreeMap;

use hyperscale_metrics::Batch;
use hyperscale_model::{NodeId, PartId, Time};
use hyperscale_wire::GateToManager;

use crate::Gate;
use crate::io::Event;
use crate::replicas::Change;
use crate::state::PartEnd;

impl Gate {
    /// Counts a batch and queues it for the next checkpoint, or tells its sender where to continue.
    pub(crate) fn on_batch(&mut self, now: Time, from: NodeId, number: u64, mut batch: Box<Batch>) {
        let part = batch.part;
        if !is_consistent(&batch) {
            let error = "its deltas do not belong together".to_owned();
            return self.event(Event::Malformed { what: "batch", error });
        }
        if !self.accepts_metrics_from(from, part) {
            return;
        }

        let Some(state) = self.state.jobs.get(&part.job) else { return };
        let ended = state.part_end(part.part);
        if ended.is_some_and(|end| end.is_missing) {
            return self.on_batch_of_lost_part(&batch);
        }

        // Once the result is computed, a batch cannot enter it, and so must not be acknowledged.
        let Some(owned) = self.owned_jobs.get_mut(&part.job) else { return };
        if owned.ending.is_some() || ended.is_some_and(|end| reaches_beyond(&batch, end)) {
            return;
        }

        // Replicas count the batch without the plan, so it has to carry the end of the warm-up.
        batch.warmup_windows = owned.warmup_windows(state, &batch);
        if owned.statistics.add(&batch) {
            owned.rates.add(now, &batch, owned.statistics.series().window());
            owned.recent.forget(&owned.statistics, batch.window);
            owned.changes.push(Change::Batch(batch));
            owned.note_advance(now, part.part);
        } else if let Some(counted) = owned.statistics.watermarks_after_refusal(&batch) {
            self.send(from, GateToManager::BatchRefused { part, number, counted });
        }
    }

    /// Whether a manager's metrics for a part count. Those of a deposed leader do not: its
    /// successor commits which deltas of an attempt count, based on an inquiry to this gate.
    fn accepts_metrics_from(&self, from: NodeId, part: PartId) -> bool {
        let index = usize::from(part.part.0);
        let target = self.state.jobs.get(&part.job).and_then(|job| job.parts.get(index));
        let leader =
            target.and_then(|(target, _)| self.datacenters.known_leader(&target.datacenter));
        let progress = self.owned_jobs.get(&part.job).and_then(|owned| owned.parts.get(index));
        let (Some(leader), Some(progress)) = (leader, progress) else { return false };

        let (reported_fence, _) = progress.last_seq;
        leader.node == from && leader.fence >= reported_fence
    }
}

/// Whether all deltas are of the batch's workflow, and no attempt has two of them.
fn is_consistent(batch: &Batch) -> bool {
    let mut shards = batch.deltas.iter().map(|delta| delta.attempt.shard);
    shards.all(|shard| shard.part_id() == batch.part && shard.workflow == batch.workflow)
        && batch.deltas.is_sorted_by(|earlier, later| earlier.attempt < later.attempt)
}

/// The committed end of a part lists the last delta that counts for each attempt.
fn reaches_beyond(batch: &Batch, end: &PartEnd) -> bool {
    let last_deltas: BTreeMap<_, _> = end.attempts.iter().copied().collect();
    batch
        .deltas
        .iter()
        .any(|delta| last_deltas.get(&delta.attempt).is_none_or(|last| delta.seq > *last))
}
