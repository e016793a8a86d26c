//! What a leader does when an entry is committed: events, messages, and its own bookkeeping.
//!
//! *Steering* pauses, resumes, or scales load. A workflow is *settled* once it has ended in all
//! datacenters. *Work pools* hold shared iterations and unique rows, which are *drawn* by attempts,
//! *taken back* if unused, or *ceded* to another datacenter.

use std::time::Duration;

use hyperscale_model::{AttemptId, Fence, NodeId, PartId, Time, WorkflowIndex, extension_after};
use hyperscale_wire::{ManagerToGate, ManagerToWorker};

use super::LiveAttempt;
use crate::relay::Relay;
use crate::state::{Applied, Attempt, CloseReason, Closed, Entry};
use crate::{Event, Leadership, Manager};

impl Manager {
    /// Updates the leader's volatile state, and emits events and messages, for a committed entry.
    pub(crate) fn after_applied(&mut self, now: Time, entry: &Entry, applied: Applied) {
        match entry {
            // A duplicate of these entries can mean that the gate has missed the first response.
            Entry::PartAccepted { part, fence, gate, .. } => {
                self.confirm_acceptance(now, *part, *fence, *gate)
            }
            Entry::PartStarted { .. } | Entry::WorkflowStarted { .. } => self.report_soon(now),

            // All other entries matter only if they have changed the state.
            _ if applied == Applied::Ignored => {}

            Entry::PartSteered { part, .. } | Entry::PartResumed { part, .. } => {
                self.steer_attempts(*part);
                self.report_soon(now);
            }
            Entry::DeadlineExtended { part, earlier, .. } => {
                // The length of an extension follows from the number of earlier ones.
                let by = extension_after(*earlier).unwrap_or_default();
                self.emit(Event::DeadlineExtended { part: *part, by });
                self.report_soon(now);
            }
            Entry::PartEnded { part, status } => {
                let started = self.state.parts.get(part).and_then(|part| part.started);
                self.emit(Event::PartEnded { part: *part, status: status.clone(), started });
            }

            Entry::WorkflowPlaced { part, workflow, shards, .. } => {
                let shards = shards.len();
                self.emit(Event::WorkflowPlaced { part: *part, workflow: *workflow, shards });
                self.track_opened(*part, *workflow);
            }
            Entry::WorkflowEnded { part, workflow, status, .. } => {
                let status = status.clone();
                self.emit(Event::WorkflowEnded { part: *part, workflow: *workflow, status });
                self.report_soon(now);
            }
            Entry::WorkflowSettled { .. } => self.report_soon(now),

            Entry::AttemptOpened { attempt, placement, .. } => {
                self.emit(Event::AttemptOpened { attempt: *attempt, worker: placement.worker });
                self.track_opened(attempt.shard.part_id(), attempt.shard.workflow);
            }
            Entry::ShardSplit { after, .. } => {
                self.track_opened(after.shard.part_id(), after.shard.workflow);
            }
            Entry::AttemptClosed { attempt, closed } => self.after_closed(now, *attempt, closed),

            // Workers and other datacenters may use rows only after the commit.
            Entry::RowsLeased { attempt, until } => {
                if let Some(committed) = self.state.attempt(*attempt) {
                    self.send_row_lease(*attempt, committed.worker, *until);
                }
            }
            Entry::Drawn { attempt, .. } => {
                // Recompute what is left in the pools first, because the worker receives that
                // together with its new draws. `None` means that no draws are recalled.
                self.review_supply(now, attempt.shard.part_id());
                self.send_supply(*attempt, None);
            }
            Entry::Ceded { part, .. } | Entry::Received { part, .. } => {
                self.report_work_pools(now, *part);
            }

            // The next review does all that these entries call for.
            Entry::LeaderStarted { .. }
            | Entry::AttemptStarted { .. }
            | Entry::TakenBack { .. }
            | Entry::DeadlineAligned { .. }
            | Entry::StopAsked { .. }
            | Entry::WorkflowStopAsked { .. }
            | Entry::PauseReceived { .. }
            | Entry::PartForgotten { .. } => {}
        }
    }

    /// Tells a gate that its offer was accepted, unless the job has a newer owner by now.
    fn confirm_acceptance(&mut self, now: Time, part: PartId, fence: Fence, owner: NodeId) {
        if self.state.parts.get(&part).is_none_or(|committed| committed.fence != fence) {
            return;
        }

        self.emit(Event::PartAccepted { part });
        if let Some(gate) = self.gate_for(now, part.job, owner) {
            self.send(gate, ManagerToGate::PartAccepted { part, fence });
        }
    }

    /// Acknowledges the end of an attempt to its worker, or logs its loss or refusal.
    fn after_closed(&mut self, now: Time, attempt: AttemptId, closed: &Closed) {
        let Some(&Attempt { worker, started, .. }) = self.state.attempt(attempt) else { return };

        match &closed.why {
            CloseReason::Ended(_) => {
                self.send(worker, ManagerToWorker::AttemptEndedAck { attempt })
            }
            CloseReason::Refused(why) => {
                self.emit(Event::AttemptRefused { attempt, worker, why: why.clone() });
            }
            CloseReason::Lost(cause) => {
                let job_start = self.state.part_of(attempt).and_then(|part| part.started);
                let to_wall_time = |job_time: Duration| job_start.map(|start| start + job_time);
                self.emit(Event::AttemptLost {
                    attempt,
                    worker,
                    cause: *cause,
                    started: started.and_then(to_wall_time),
                    counted_until: started.and_then(|at| to_wall_time(at.max(closed.until))),
                });
            }
        }

        self.report_soon(now);
    }

    /// Creates the volatile state for the attempts of a workflow that were just opened.
    fn track_opened(&mut self, part: PartId, workflow: WorkflowIndex) {
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let Some(committed) = self.state.parts.get(&part) else { return };

        let open = self.state.open_attempts_of(part);
        for (attempt, _) in open.filter(|(id, _)| id.shard.workflow == workflow) {
            leading.live_attempts.entry(attempt).or_insert_with(|| LiveAttempt {
                steering_version: committed.load_version,
                ..LiveAttempt::new(Relay::fresh())
            });
        }
    }
}
