//! Passes metrics (deltas) from workers to the gate that owns their job, and acknowledgments back.
//!
//! The `Relay` of each attempt orders and buffers the deltas. This module decides which deltas
//! still count, and whether this manager may forward them.

use std::time::Duration;

use hyperscale_metrics::{Arrival, Delta};
use hyperscale_model::{AttemptId, DeltaSeq, NodeId, Pressure, Time};
use hyperscale_wire::Message;

use super::LiveAttempt;
use crate::relay::Relay;
use crate::{Event, Leadership, Manager, Output};

impl Manager {
    pub(crate) fn on_delta(&mut self, now: Time, delta: Box<Delta>) {
        let attempt = delta.attempt;
        let Some(part) = self.state.parts.get(&attempt.shard.part_id()) else { return };
        let (gate, window) = (part.gate, part.window);
        let Some(known) = self.state.attempt(attempt) else { return };
        let last = known.closed.as_ref().map(|closed| closed.last_delta);
        let worker = known.worker;
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if last.is_some_and(|last| delta.seq > last) {
            let requests = delta.figures.figures.requests();
            let (seen, late) = leading.late.entry(attempt).or_default();
            if seen.arrive(delta.seq) == Arrival::New {
                *late += requests;
                self.emit(Event::LateDelta { attempt, requests });
            }
            return;
        }
        if last.is_none() && leading.is_closing(attempt) {
            return; // The entry excludes it. If the entry is not committed, the worker resends it.
        }
        let live = leading
            .live_attempts
            .entry(attempt)
            .or_insert_with(|| LiveAttempt::new(Relay::inherited()));
        if live.relay.is_synced && delta.seq <= live.relay.acknowledged {
            // Already counted: the worker missed the acknowledgment.
            let (through, until) = (live.relay.acknowledged, live.relay.until);
            let (iterations, pressure) = (live.relay.iterations, Pressure::None);
            let ack = Message::DeltaAck { attempt, through, iterations, until, pressure };
            self.send(worker, ack);
            return;
        }
        live.relay.on_delta(delta, window);
        self.relay_deltas(now, attempt, gate);
    }

    pub(super) fn relay_deltas(&mut self, now: Time, attempt: AttemptId, gate: NodeId) {
        let Some(gate) = self.gate_for(now, attempt.shard.job, gate) else { return };
        let resend = self.config.resend * 2;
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

    /// Returns the worker to forward the acknowledgment to.
    pub(crate) fn on_delta_ack(
        &mut self,
        attempt: AttemptId,
        through: DeltaSeq,
        iterations: u64,
        until: Duration,
    ) -> Option<NodeId> {
        let window = self.state.parts.get(&attempt.shard.part_id())?.window;
        let worker = self.state.attempt(attempt)?.worker;
        let Leadership::Leading(leading) = &mut self.leadership else { return None };
        let live = leading
            .live_attempts
            .entry(attempt)
            .or_insert_with(|| LiveAttempt::new(Relay::inherited()));
        live.relay.on_ack(through, iterations, until, window);
        self.workers.get(&worker).filter(|view| view.is_connected).map(|_| worker)
    }
}
