//! Passes metrics (deltas) from workers to the gate that owns their job, and acknowledgments back.
//!
//! The `Relay` of each attempt orders and buffers the deltas, and the `Batcher` of each part merges
//! them. This module decides which deltas still count, and whether this manager may forward them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_metrics::{Arrival, Delta, WorkerLabel};
use hyperscale_model::{
    AttemptId, AttemptNumber, DeltaSeq, PartId, Pressure, ShardIndex, Time, WorkflowIndex,
};
use hyperscale_wire::{ManagerToGate, Message, StoredProgress};

use super::Leading;
use crate::state::{State, shard_id};
use crate::{Event, Leadership, Manager, Output};

impl Manager {
    /// Queues a worker's delta for the gate, unless it is too late or was already counted.
    pub(crate) fn on_delta(&mut self, now: Time, mut delta: Box<Delta>) {
        let id = delta.attempt;
        let Some(part) = self.state.part_of(id) else { return };
        let Some(attempt) = self.state.attempt(id) else { return };
        let Leadership::Leading(leading) = &mut self.leadership else { return };

        match &attempt.closed {
            Some(closed) if delta.seq > closed.last_delta => return self.on_late_delta(&delta),
            // The pending entry that closes the attempt has already fixed the last delta that
            // counts. If that entry is not committed, the worker resends this delta.
            None if leading.proposals.is_closing(id) => return,
            Some(_) | None => {}
        }

        // After a takeover, a relay is synced only once the gate has reported what it has counted.
        let relay = leading.relay_of(id);
        if relay.is_synced && delta.seq <= relay.acknowledged {
            // The gate has counted the delta, and the worker missed the acknowledgment. The relay
            // does not store the gate's backpressure, so this copy asks for no slowdown.
            let through = relay.acknowledged;
            let ack = Message::DeltaAck { attempt: id, through, pressure: Pressure::None };
            self.send(attempt.worker, ack);
            return;
        }

        // The gate does not know where attempts run. The ledger does, so every leader gives the
        // same name, even after the worker is gone.
        let label = WorkerLabel { id: attempt.worker, name: attempt.worker_name.clone() };
        delta.stats.worker = Some(Box::new(label));

        relay.on_delta(delta, part.window);
        if relay.unsent().next().is_some() {
            leading.collect_deltas(now, id, part.window, &self.state);
            self.send_batches(now, id.shard.part_id());
        }
    }

    /// Records the number of requests in a delta that no longer counts, for the part's report.
    fn on_late_delta(&mut self, delta: &Delta) {
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let late = leading.late.entry(delta.attempt).or_default();

        if late.seen.arrive(delta.seq) == Arrival::New {
            let requests = delta.stats.stats.requests();
            late.requests += requests;
            self.emit(Event::LateDelta { attempt: delta.attempt, requests });
        }
    }

    /// Deltas wait longer for their acknowledgment than other messages, because a majority of gates
    /// must store them first.
    pub(super) fn delta_resend_interval(&self) -> Duration {
        self.config.resend_interval * 2
    }

    /// Sends the new and the unanswered metrics of a part toward the owner of its job, unless more of
    /// their window are about to arrive.
    pub(super) fn send_batches(&mut self, now: Time, id: PartId) {
        let Some(part) = self.state.parts.get(&id) else { return };
        let Some(gate) = self.gate_for(now, id.job, part.gate) else { return };
        let resend = self.delta_resend_interval();
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if now >= leading.confirmed_until {
            return; // Another leader may already have decided which deltas count.
        }

        let batcher = leading.batchers.entry(id).or_default();
        if let Some(until) = batcher.waits_until(now) {
            leading.next_review = leading.next_review.min(until);
            return;
        }

        for (_, live) in leading.live_attempts.range_mut(attempts_of(id)) {
            live.relay.resend_if_unanswered(now, resend);
        }
        let attempts = leading.live_attempts.range(attempts_of(id));
        let batches = batcher.take_batches(attempts.map(|(_, live)| live.relay.unsent()));

        for (number, batch) in batches {
            for delta in &batch.deltas {
                leading.relay_of(delta.attempt).mark_sent(now, delta.seq);
            }
            let message = ManagerToGate::Batch { number, batch: Box::new(batch) }.into();
            self.outputs.push(Output::Send { to: gate, message });
        }
    }

    /// Records what the gates have stored, and tells the workers.
    pub(crate) fn on_metrics_stored(&mut self, attempts: &[StoredProgress], pressure: Pressure) {
        for &stored in attempts {
            let StoredProgress { attempt, through, .. } = stored;
            let Some(window) = self.state.part_of(attempt).map(|part| part.window) else {
                continue;
            };
            let Some(worker) = self.state.attempt(attempt).map(|known| known.worker) else {
                continue;
            };
            let Leadership::Leading(leading) = &mut self.leadership else { return };

            leading.relay_of(attempt).on_ack(stored, window);
            if self.is_worker_connected(worker) {
                self.send(worker, Message::DeltaAck { attempt, through, pressure });
            }
        }
    }

    /// Lets all attempts of a part continue after the deltas that the gate has counted.
    pub(crate) fn on_batch_refused(
        &mut self,
        part: PartId,
        number: u64,
        counted: Vec<(AttemptId, DeltaSeq)>,
    ) {
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if !leading.batchers.get_mut(&part).is_some_and(|batcher| batcher.follows_refusal(number)) {
            return;
        }

        let counted: BTreeMap<AttemptId, DeltaSeq> = counted.into_iter().collect();
        for (attempt, live) in leading.live_attempts.range_mut(attempts_of(part)) {
            live.relay.rewind(counted.get(attempt).copied().unwrap_or(DeltaSeq::NONE));
        }
    }
}

impl Leading {
    /// Notes that an attempt has a delta to send. The first such delta begins a wait for those of
    /// the part's other running attempts.
    fn collect_deltas(&mut self, now: Time, attempt: AttemptId, window: Duration, state: &State) {
        let part = attempt.shard.part_id();
        let batcher = self.batchers.entry(part).or_default();

        if !batcher.is_collecting() {
            let will_report = |id: &AttemptId| {
                self.live_attempts.get(id).is_some_and(|live| !live.relay.has_last_window)
            };
            let started = state.open_attempts_of(part).filter(|(_, open)| open.started.is_some());
            let awaited: BTreeSet<AttemptId> =
                started.map(|(id, _)| id).filter(will_report).collect();
            batcher.collect(now, window, awaited);
        }
        batcher.on_delta(attempt);
    }
}

/// The IDs that the attempts of a part can have.
fn attempts_of(part: PartId) -> std::ops::RangeInclusive<AttemptId> {
    let first = shard_id(part, WorkflowIndex(0), ShardIndex(0));
    let last = shard_id(part, WorkflowIndex(u16::MAX), ShardIndex(u16::MAX));
    AttemptId { shard: first, number: AttemptNumber(0) }..=AttemptId {
        shard: last,
        number: AttemptNumber(u32::MAX),
    }
}
