//! Passes metrics (deltas) from workers to the gate that owns their job, and acknowledgments back.
//!
//! The `Relay` of each attempt orders and buffers the deltas. This module decides which deltas
//! still count, and whether this manager may forward them.

use std::time::Duration;

use hyperscale_metrics::{Arrival, Delta, WorkerLabel};
use hyperscale_model::{AttemptId, DeltaSeq, NodeId, Pressure, Time};
use hyperscale_wire::Message;

use crate::{Event, Leadership, Manager, Output};

impl Manager {
    /// Forwards a worker's delta to the gate, unless it is too late or was already counted.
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
            // The gate has counted the delta, and the worker missed the acknowledgment. The worker
            // reads only `through` and `pressure`. The relay does not store the gate's
            // backpressure, so this copy asks for no slowdown.
            let ack = Message::DeltaAck {
                attempt: id,
                through: relay.acknowledged,
                iterations: relay.iterations,
                until: relay.until,
                pressure: Pressure::None,
            };
            self.send(attempt.worker, ack);
            return;
        }

        // The gate does not know where attempts run. The ledger does, so every leader gives the
        // same name, even after the worker is gone.
        let label = WorkerLabel { id: attempt.worker, name: attempt.worker_name.clone() };
        delta.stats.worker = Some(Box::new(label));

        relay.on_delta(delta, part.window);
        self.relay_deltas(now, id, part.gate);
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

    /// Sends the new and the overdue deltas of an attempt toward the owner of its job.
    pub(super) fn relay_deltas(&mut self, now: Time, attempt: AttemptId, owner: NodeId) {
        let Some(gate) = self.gate_for(now, attempt.shard.job, owner) else { return };
        let resend = self.delta_resend_interval();
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if now >= leading.confirmed_until {
            return; // Another leader may already have decided which deltas count.
        }

        let Some(live) = leading.live_attempts.get_mut(&attempt) else { return };
        for delta in live.relay.due(now, resend) {
            let message = Message::Delta(delta);
            self.outputs.push(Output::Send { to: gate, message });
        }
    }

    /// Records a gate's acknowledgment. Returns the worker to forward it to.
    pub(crate) fn on_delta_ack(
        &mut self,
        attempt: AttemptId,
        through: DeltaSeq,
        iterations: u64,
        until: Duration,
    ) -> Option<NodeId> {
        let window = self.state.part_of(attempt)?.window;
        let worker = self.state.attempt(attempt)?.worker;
        let Leadership::Leading(leading) = &mut self.leadership else { return None };

        leading.relay_of(attempt).on_ack(through, iterations, until, window);
        self.is_worker_connected(worker).then_some(worker)
    }
}
