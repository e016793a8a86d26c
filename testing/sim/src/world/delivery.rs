//! Delivers frames to nodes, and checks that they reject commands with stale fencing tokens.
//!
//! A fencing token (*fence*) grows with each new leader or job owner. The *oracle* keeps its own
//! record of events for the checks, and a *mutation* is a deliberate bug that they must detect.

use std::hash::Hash;
use std::time::Duration;

use hyperscale_model::{Fence, NodeId, OverloadState, Role};
use hyperscale_wire::{
    FrameDecoder, ManagerToGate, ManagerToWorker, Message, WorkerToManager, decode_message,
};

use super::World;
use crate::commands::{commanded_part, fence_of};
use crate::host::{Effect, Host, Stimulus};
use crate::invariant::{CheckResult, InvariantError, violation};
use crate::mutation::Mutation;
use crate::network::Frame;

/// A datacenter that has not heard from a gate for this long reaches none.
const GATES_SILENT_AFTER: Duration = Duration::from_secs(10);

impl World {
    /// Handles a frame at its arrival time: drops it, holds it back while its direction is cut, or
    /// delivers its message.
    pub(super) fn arrive(&mut self, frame: Frame) {
        if !self.can_arrive(&frame) {
            return;
        }
        if self.network.is_cut(frame.from, frame.to) {
            self.network.hold(frame);
            return;
        }

        let Frame { from, to, .. } = frame;
        if frame.is_late_copy {
            // A delayed duplicate may name departed nodes, so the receiver gets more time to forget
            // them.
            self.oracle.departed.on_late_message(self.now, to);
        }
        let mut message = match self.decode(&frame) {
            Ok(message) => message,
            Err(error) => return self.fail(error),
        };
        self.record_arrival(&frame, &message);

        // A peer's status can prove to the receiver that it runs from an old copy of its disk.
        // `on_peer_status` ignores other messages, and falsifies the status under some mutations.
        // A late copy is exempt, because it may predate the receiver's reports to that peer.
        let must_stop =
            !frame.is_late_copy && self.on_peer_status(from, frame.sender_boot, to, &mut message);
        self.deliver(from, to, message);
        if must_stop && self.hosts.get(&to).is_some_and(Host::is_up) {
            self.fail(violation!(
                OldDiskDetected,
                "{to} goes on without entries that it has reported to {from}"
            ));
        }
    }

    /// Whether a frame can still reach the process that it was sent to.
    fn can_arrive(&self, frame: &Frame) -> bool {
        let Some(host) = self.hosts.get(&frame.to) else { return false };
        if host.boot != frame.receiver_boot || !host.is_up() {
            return false;
        }

        let is_connected = host.connections.get(&frame.from) == Some(&frame.connection)
            && !self.network.broken.contains(&frame.connection);
        if !frame.is_late_copy {
            return is_connected;
        }

        // A late copy arrives only after its connection is gone, and never from a worker that has
        // restarted.
        let is_sender_valid = self
            .hosts
            .get(&frame.from)
            .is_some_and(|sender| sender.boot == frame.sender_boot || sender.role != Role::Worker);
        !is_connected
            && !self.is_calm
            && host.connections.contains_key(&frame.from)
            && is_sender_valid
    }

    /// Decodes a frame, and checks that its message is allowed between the two roles.
    fn decode(&self, frame: &Frame) -> Result<Message, InvariantError> {
        let mut decoder = FrameDecoder::default();
        decoder.feed(&frame.bytes);
        let message = match decoder.next_frame() {
            Ok(Some(body)) => decode_message(&body),
            other => return Err(violation!(Unnumbered, "a frame is split incorrectly: {other:?}")),
        };
        let message =
            message.map_err(|error| violation!(Unnumbered, "a message cannot be read: {error}"))?;

        if let Some(sender) = self.role(frame.from)
            && let Some(receiver) = self.role(frame.to)
            && !message.is_allowed(sender, receiver)
        {
            let name = message.name();
            return Err(violation!(Unnumbered, "a {sender} sends {name} to a {receiver}"));
        }
        Ok(message)
    }

    fn record_arrival(&mut self, frame: &Frame, message: &Message) {
        let Frame { from, to, .. } = *frame;
        (self.now, from, to).hash(&mut self.trace);
        frame.bytes.hash(&mut self.trace);
        self.note(|| format!("{from} -> {to} {message:?}"));

        if let Message::ManagerToGate(ManagerToGate::ProbeAck { status, .. }) = message
            && status.leading.is_some()
        {
            self.oracle.on_probe_response(self.now, to, status.datacenter.clone());
        }
        if let Message::ManagerToGate(
            ManagerToGate::ProbeAck { status, .. } | ManagerToGate::DatacenterStatus(status),
        ) = message
            && status.leading.is_some()
        {
            self.oracle.on_leader_status(self.now, to, status.datacenter.clone());
        }
        if self.role(from) == Some(Role::Gate)
            && let Some(receiver) = self.hosts.get(&to)
        {
            self.oracle.on_gate_contact(self.now, receiver.dc_index);
        }
        #[cfg(test)]
        self.delivered.push((self.now, from, to, message.clone()));
    }

    /// Delivers a message, and checks that no command with a stale fencing token is obeyed.
    /// The node gets the message as a mutation has changed it; the checks use the original.
    pub(super) fn deliver(&mut self, from: NodeId, to: NodeId, mut message: Message) {
        let Some(host) = self.hosts.get(&to) else { return };
        // This is the highest token that the receiver knew before this message. `on_command` then
        // raises the oracle's record of it, if the receiver is a worker.
        // A leading manager's token is that of the commanded part in its committed state.
        let known_fence = self.oracle.known_fence(host, &message);
        let mut is_stale = false;
        if let Some(&mut fence) = fence_of(&mut message) {
            self.oracle.on_command(host, fence);
            is_stale = known_fence.is_some_and(|known| fence < known);
        }

        // Any input makes a role check its timers. Tick first, so that an action that was due
        // anyway, such as stopping a part that has timed out, is not mistaken for obeying the
        // command.
        if is_stale && let Some(host) = self.hosts.get_mut(&to) {
            host.advance_worker(self.now);
            self.stimulate(to, Stimulus::Tick);
        }

        let Some(delivered) = self.apply_mutation(from, to, message.clone(), known_fence) else {
            return;
        };
        if !is_stale
            && let Message::ManagerToWorker(ManagerToWorker::OfferAttempt(offer)) = &message
        {
            self.oracle.on_offer_received(to, offer.attempt);
        }
        let Some(host) = self.hosts.get_mut(&to).filter(|host| host.is_up()) else { return };
        let before = if is_stale { snapshot(host, &message) } else { None };
        let mut effects = host.handle(self.now, Stimulus::Message { from, message: delivered });

        if is_stale && host.has(Mutation::ObeyAfterRefusal) && host.role == Role::Worker {
            let mut current = message.clone();
            if let Some((fence, known)) = fence_of(&mut current).zip(known_fence) {
                *fence = known;
            }
            effects.extend(host.handle(self.now, Stimulus::Message { from, message: current }));
        }

        if is_stale {
            let checked = check_rejected(host, &message, before, &effects);
            self.record_check(checked);
        } else if let Message::ManagerToWorker(ManagerToWorker::LeaseGranted {
            sent_at,
            lease,
            ..
        }) = &message
        {
            // The oracle records the end of the lease. `sent_at` is on the worker's own clock.
            self.oracle.on_lease(to, *sent_at + *lease);
        }
        // This carries out the effects, and handles a crash that occurred during the input.
        self.finish_input(to, effects);
    }

    /// The message as the active mutation, if any, changes it; `None` if the mutation drops it.
    fn apply_mutation(
        &mut self,
        from: NodeId,
        to: NodeId,
        message: Message,
        known_fence: Option<Fence>,
    ) -> Option<Message> {
        let Some(mutation) = self.tampering.mutation else { return Some(message) };
        let receiver = self.hosts.get(&to)?;
        let receiver_time = receiver.clock.local(self.now);

        let is_overloaded = self.scenario.sharing.overload_at(self.now) > OverloadState::default();
        let is_renewal =
            matches!(message, Message::WorkerToManager(WorkerToManager::RenewLease { .. }));
        if mutation == Mutation::ShedLeases && is_overloaded && is_renewal {
            return None;
        }

        let lacks_gates =
            self.oracle.gate_silence(self.now, receiver.dc_index) > GATES_SILENT_AFTER;
        let message = self.tampering.tamper_failover(from, receiver, lacks_gates, message)?;

        self.tampering.observe(from, &message);
        let mut delivered = self.tampering.tamper(message, known_fence, receiver_time)?;
        if self.role(to) == Some(Role::Gate) && self.role(from) == Some(Role::Manager) {
            self.tampering.tamper_delta(&mut delivered);
        }
        Some(delivered)
    }
}

/// Checks that a node has refused a stale command, and has not acted on it. `before` is the
/// [`snapshot`] from before the command, and `effects` are those that the command caused.
fn check_rejected(
    host: &Host,
    message: &Message,
    before: Option<String>,
    effects: &[Effect],
) -> CheckResult {
    if !host.is_up() {
        return Ok(()); // The node may have crashed before it could refuse.
    }

    let after = snapshot(host, message);
    let has_commanded_engine =
        effects.iter().any(|effect| matches!(effect, Effect::Prepared { .. } | Effect::Commanded));
    let has_obeyed = has_commanded_engine || before != after;

    if has_obeyed || !effects.iter().any(is_refusal) {
        let node = host.id;
        let name = message.name();
        let did = if has_obeyed { "obeyed" } else { "did not refuse" };
        return Err(violation!(Fencing, "{node} {did} a {name} of a deposed sender"));
    }
    Ok(())
}

fn is_refusal(effect: &Effect) -> bool {
    let Effect::Send { message, .. } = effect else { return false };
    // A leader that is not confirmed refuses every offer.
    matches!(
        message,
        Message::StaleFence { .. } | Message::ManagerToGate(ManagerToGate::PartRefused { .. })
    )
}

/// The state that a command can change: all of a worker, or a manager's part and its log, which
/// also has the proposals that are not committed yet.
fn snapshot(host: &Host, message: &Message) -> Option<String> {
    if let Some(worker) = host.worker() {
        return Some(format!("{worker:?}"));
    }

    let part = host.manager()?.state().parts.get(&commanded_part(message)?)?;
    Some(format!("{part:?} with {} entries", host.ledger()?.last_index()))
}

#[cfg(test)]
mod tests;
