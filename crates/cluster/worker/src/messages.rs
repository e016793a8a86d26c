//! Dispatches the messages that a worker receives from managers.
//!
//! Each command carries the *fencing token* of its leader. A newer leader has a higher token, so
//! the worker rejects commands with a lower token than the highest that it has seen.

use hyperscale_model::{Fence, NodeId, Time};
use hyperscale_wire::{ExitProbe, ManagerToWorker, Message};

use crate::Worker;
use crate::io::Output;

impl Worker {
    pub(super) fn on_message(&mut self, now: Time, from: NodeId, message: Message) {
        match message {
            Message::ManagerToWorker(message) => self.on_manager_message(now, from, message),
            Message::BlobTransfer(message) => self.on_blob_message(now, from, message),
            // The gate has stored the attempt's metrics up to the sequence number `through`. Its
            // backpressure tells the worker how many windows to merge into one message.
            Message::DeltaAck { attempt, through, pressure, .. } => {
                if let Some(state) = self.attempts.get_mut(&attempt) {
                    state.pressure = pressure;
                    state.outbox.acknowledge(now, through);
                }
                // An ended attempt is kept until its metrics and its end are acknowledged.
                self.remove_acknowledged();
            }
            // The leader asks whether another worker on this host has exited. The driver checks
            // that and responds.
            Message::ExitProbe(ExitProbe::ProcessSought { process }) => {
                self.outputs.push(Output::ConfirmExit { process, asked_by: from });
            }
            // Managers forward this only to the worker that it names.
            Message::Drain { .. } => self.on_drain(now),

            // The driver connects to these managers itself.
            Message::Managers { .. } | Message::AddressBook(_) | Message::Coordinator(_) => {}
            // Not for this role; the link has already rejected them.
            Message::GateToManager(_)
            | Message::ManagerToGate(_)
            | Message::WorkerToManager(_)
            | Message::BetweenPeers(_)
            | Message::GateToGate(_)
            | Message::Delta(_)
            | Message::ExitProbe(ExitProbe::ProcessEnded { .. })
            | Message::StaleFence { .. } => {}
        }
    }

    /// Executes a manager's command, unless its fencing token is that of a deposed leader.
    fn on_manager_message(&mut self, now: Time, from: NodeId, message: ManagerToWorker) {
        if let Some(fence) = fence_of(&message)
            && !self.accept_fence(from, fence)
        {
            return;
        }

        match message {
            ManagerToWorker::LeaseGranted {
                sent_at,
                fence: _,
                lease,
                stop,
                forget,
                steer,
                hand_over,
                mut orders,
            } => {
                // A grant also carries the leader's commands for the attempts in the report. The
                // worker forgets attempts that the leader has closed or does not know. Steering
                // pauses, resumes, or scales load.
                for (attempt, mode) in stop {
                    self.stop_for_leader(now, attempt, mode);
                }
                for attempt in forget {
                    self.forget(attempt);
                }
                for (attempt, steering) in steer {
                    self.steer(now, attempt, steering);
                }

                // `hand_over` lists the attempts of a leaving worker whose replacement is ready.
                if self.is_draining() {
                    for attempt in hand_over {
                        self.hand_over(now, attempt);
                    }
                }

                // A move that was ordered without knowledge of the drain would end the load before
                // its standby is prepared. The next grant repeats the moves that still apply.
                if self.began_drain_since(sent_at) {
                    orders.move_on.clear();
                }
                // Orders apply to any worker: they move load to other cores, discard stalled
                // attempts, and set the backpressure on metrics.
                self.apply_orders(now, orders);

                // The lease comes last, because it wakes all waiting VUs, and the load of a closed
                // attempt already runs elsewhere. It counts from the request, so that a delayed
                // grant cannot extend it.
                self.extend_lease(now, sent_at + lease);
            }
            ManagerToWorker::NotLeader { leader: Some(leader) } => {
                self.follow_redirect(now, leader)
            }
            ManagerToWorker::NotLeader { leader: None } => {}
            // A new leader announces itself, so ask it for a lease at once.
            ManagerToWorker::Lead { .. } => self.renew(now, from),

            ManagerToWorker::OfferAttempt(assignment) => self.on_offer(now, from, *assignment),
            ManagerToWorker::PrepareStandby(assignment) => {
                self.on_standby_request(now, from, *assignment)
            }
            ManagerToWorker::StartAttempt {
                attempt,
                start_in,
                job_elapsed,
                load_elapsed,
                late,
                ..
            } => self.start(now, attempt, start_in, job_elapsed, load_elapsed, late),
            ManagerToWorker::StopAttempt { attempt, mode, .. } => {
                self.on_stop(now, from, attempt, mode)
            }
            ManagerToWorker::SteerAttempt { attempt, steering, .. } => {
                self.steer(now, attempt, steering)
            }

            // Both lease more unique rows or iterations: the first from the shard's fixed share,
            // the second from pools that all attempts share.
            ManagerToWorker::LeaseRows { attempt, until, .. } => {
                self.lease_rows(now, attempt, until)
            }
            ManagerToWorker::SupplyAttempt { attempt, order, .. } => {
                self.apply_draw_order(now, attempt, order)
            }
            ManagerToWorker::AttemptEndedAck { attempt } => self.on_end_acknowledged(attempt),
        }
    }
}

/// The fencing token of a command; `None` for messages that need no authority.
fn fence_of(message: &ManagerToWorker) -> Option<Fence> {
    match message {
        ManagerToWorker::LeaseGranted { fence, .. }
        | ManagerToWorker::Lead { fence }
        | ManagerToWorker::StartAttempt { fence, .. }
        | ManagerToWorker::StopAttempt { fence, .. }
        | ManagerToWorker::SteerAttempt { fence, .. }
        | ManagerToWorker::LeaseRows { fence, .. }
        | ManagerToWorker::SupplyAttempt { fence, .. } => Some(*fence),
        ManagerToWorker::OfferAttempt(assignment) | ManagerToWorker::PrepareStandby(assignment) => {
            Some(assignment.fence)
        }
        ManagerToWorker::NotLeader { .. } | ManagerToWorker::AttemptEndedAck { .. } => None,
    }
}
