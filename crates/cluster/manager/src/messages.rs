//! Routes each message from another node to its handler, and checks the fencing tokens of gates.
//!
//! A *part* is the share of a job that runs in this datacenter. The job's *owner* is the gate that
//! coordinates it, and each new owner has a higher fencing token (`fence`). Gates repeat their
//! commands. That is harmless, because `propose` skips an entry that is already pending, and does
//! nothing on a follower.

use hyperscale_model::{AttemptId, Fence, JobId, NodeId, PartId, Time};
use hyperscale_wire::{
    BetweenPeers, FenceSubject, GateToManager, ManagerToGate, Message, RefuseAttempt,
    WorkerToManager,
};

use crate::refusals::is_unfit;
use crate::state::Entry;
use crate::{Event, Leadership, Manager, Output};

impl Manager {
    pub(crate) fn on_message(&mut self, now: Time, from: NodeId, message: Message) {
        // A gate that delivers a message about a job can reach the job's owner, so responses take
        // the same route.
        if let Some(last_heard) = self.gates.get_mut(&from) {
            *last_heard = now;
            if let Some(job) = message.job() {
                self.routes.insert(job, (from, now));
            }
        }

        match message {
            Message::GateToManager(message) => self.on_gate_message(now, from, message),
            Message::WorkerToManager(message) => self.on_worker_message(now, from, message),
            Message::BetweenPeers(message) => self.on_peer_message(now, from, message),
            Message::BlobTransfer(message) => self.on_blob_message(now, from, message),
            // An inquiry whether a worker's process has exited, or the proof that it has.
            Message::ExitProbe(message) => self.on_exit_message(from, message),
            // Deltas carry a worker's metrics to the gate. The worker keeps them until it receives
            // the gate's acknowledgment.
            Message::Delta(delta) => self.on_delta(now, delta),
            Message::Drain { node } if node == self.config.node => self.on_drain(now),
            Message::Drain { node } => self.forward_drain(from, node),

            // A worker knows a newer leader. The ledger will report that too.
            Message::StaleFence { .. } => {}

            // These are not for this role, and the link has already rejected them.
            Message::ManagerToGate(_)
            | Message::ManagerToWorker(_)
            | Message::DeltaAck { .. }
            | Message::GateToGate(_)
            | Message::Managers { .. }
            | Message::AddressBook(_)
            | Message::Coordinator(_) => {}
        }
    }

    fn on_drain(&mut self, now: Time) {
        // No successor will report that the only manager has left, so its last status says so.
        if self.peers.voter_count() == 1 && self.leading().is_some() {
            self.is_last_to_leave = true;
            self.send_status_to_gates(now);
        }
        self.outputs.push(Output::Leave);
    }

    fn on_gate_message(&mut self, now: Time, from: NodeId, message: GateToManager) {
        match message {
            GateToManager::OfferPart(offer) => self.on_offer(now, from, *offer),

            // The job's owner starts and stops load.
            GateToManager::StartPart { part, fence, start_in } => {
                if self.accepts_command(from, part, fence) {
                    let at = self.wall_time(now + start_in);
                    self.propose(Entry::PartStarted { part, at });
                }
            }
            GateToManager::StopPart { part, fence, reason, mode } => {
                if self.accepts_command(from, part, fence) {
                    self.stop_part(now, part, reason, mode);
                }
            }
            GateToManager::StopWorkflow { part, fence, workflow, by } => {
                if self.accepts_command(from, part, fence) {
                    let ends_by = self.stop_ends_by(now, part);
                    self.propose(Entry::WorkflowStopAsked { part, workflow, by, ends_by });
                }
            }

            // The job's owner keeps the datacenters of the job consistent with each other. It
            // settles a workflow that has ended everywhere, steers (pauses or scales) the load,
            // supplies shared iterations and rows, and aligns starts and deadlines.
            GateToManager::SettleWorkflow { part, fence, workflow, status, published } => {
                if self.accepts_command(from, part, fence) {
                    self.settle_workflow(now, part, workflow, status, published);
                }
            }
            GateToManager::SteerPart { part, fence, steering } => {
                if self.accepts_command(from, part, fence) {
                    self.on_steer_part(now, part, steering);
                }
            }
            GateToManager::SupplyPart { part, fence, orders } => {
                if self.accepts_command(from, part, fence) {
                    self.on_supply_part(now, part, orders);
                }
            }
            GateToManager::AlignPart { part, fence, start, start_in, extended_by } => {
                if self.accepts_command(from, part, fence) {
                    self.on_align_part(part, &start, start_in, extended_by);
                }
            }

            // These messages carry no fencing token of an owner. An orphan is a part whose job has
            // ended without it.
            GateToManager::MetricsStored { attempts, pressure, .. } => {
                self.on_metrics_stored(&attempts, pressure);
            }
            GateToManager::BatchRefused { part, number, counted } => {
                self.on_batch_refused(part, number, counted);
            }
            GateToManager::OrphanPart { part } => self.on_orphan(now, part),
            GateToManager::PartEndedAck { part } => self.propose(Entry::PartForgotten { part }),
            GateToManager::Probe { number, removed, wanted, silent_leader } => {
                // The gate may still follow the silent leader of a ledger that the managers have
                // lost. This leader then needs a higher fencing token than that one had.
                self.replace_lost_ledger(now, silent_leader);
                // The gates decide which managers are removed, and which voters are wanted.
                self.on_voter_settings(now, removed, wanted);
                let status = self.datacenter_status(now);
                self.send(from, ManagerToGate::ProbeAck { number, status });
            }
        }
    }

    /// Whether this manager should execute a gate's command. Rejects a stale fencing token.
    fn accepts_command(&mut self, from: NodeId, part: PartId, fence: Fence) -> bool {
        if self.leading().is_none() {
            return false; // The gate will resend the command to the leader.
        }

        let Some(held) = self.state.parts.get(&part).map(|part| part.fence) else { return false };
        if fence < held {
            self.reject_stale_fence(from, part.job, fence, held);
            return false;
        }
        true
    }

    /// Tells a gate that the job has a newer owner, whose fencing token is `held`.
    pub(crate) fn reject_stale_fence(
        &mut self,
        from: NodeId,
        job: JobId,
        fence: Fence,
        held: Fence,
    ) {
        self.emit(Event::StaleFence { from, fence, held });
        self.send(from, Message::StaleFence { subject: FenceSubject::Job(job), held });
    }

    fn on_worker_message(&mut self, now: Time, from: NodeId, message: WorkerToManager) {
        match message {
            WorkerToManager::RenewLease { sent_at, report } => {
                self.on_renewal(now, from, sent_at, report);
            }
            WorkerToManager::AttemptAccepted { attempt, .. } => {
                if let Some(live) = self.live_attempt(from, attempt) {
                    live.is_accepted = true;
                    self.record_offer_response(now, from, true);
                }
            }
            WorkerToManager::AttemptRefused { attempt, why, .. } => {
                self.on_attempt_refused(now, from, attempt, why);
            }
            WorkerToManager::StandbyPrepared { attempt } => self.on_standby_prepared(from, attempt),
            WorkerToManager::StandbyDropped { attempt } => {
                self.on_standby_dropped(now, from, attempt)
            }
            WorkerToManager::IterationsCounted { attempt, counts } => {
                self.on_iterations_counted(from, attempt, counts);
            }
            WorkerToManager::AttemptEnded { attempt, end } => {
                self.on_attempt_ended(now, from, attempt, end);
            }
            WorkerToManager::LastActive { attempt, at } => self.report_last_active(attempt, at),
        }
    }

    /// Records the first refusal of an attempt, which the next review then closes.
    fn on_attempt_refused(
        &mut self,
        now: Time,
        worker: NodeId,
        attempt: AttemptId,
        why: RefuseAttempt,
    ) {
        let Some(live) = self.live_attempt(worker, attempt) else { return };
        if live.refusal.is_some() {
            return;
        }

        // An invalid or oversized job must not keep other jobs from the worker.
        let is_worker_fault = !is_unfit(&why);
        live.refusal = Some(why);
        if is_worker_fault {
            self.record_offer_response(now, worker, false);
        }
    }

    /// Records in a worker's circuit breaker whether it accepted an offer.
    fn record_offer_response(&mut self, now: Time, worker: NodeId, has_accepted: bool) {
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.breakers.observe(now, &worker, has_accepted);
        }
    }

    fn on_peer_message(&mut self, now: Time, from: NodeId, message: BetweenPeers) {
        match message {
            BetweenPeers::PeerStatus(status) => self.on_peer_status(from, status),
            BetweenPeers::KeepBlob { hash } => self.on_keep_blob(now, from, hash),
            BetweenPeers::BlobKept { hash } => self.on_blob_kept(now, from, hash),
            // The driver handles these itself.
            BetweenPeers::Ledger { .. } | BetweenPeers::Links { .. } => {}
        }
    }
}
