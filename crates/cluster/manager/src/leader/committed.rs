//! What a leader does when an entry is committed: events, messages, and its own bookkeeping.

use hyperscale_model::{PartId, Time, WorkflowIndex, extension_after};
use hyperscale_wire::{ManagerToGate, ManagerToWorker};

use super::LiveAttempt;
use crate::relay::Relay;
use crate::state::{Applied, CloseReason, Entry};
use crate::{Event, Leadership, Manager};

impl Manager {
    /// Updates the leader's volatile state, and emits events and messages, for a committed entry.
    pub(crate) fn after_applied(&mut self, now: Time, entry: &Entry, applied: Applied) {
        match entry {
            Entry::PartAccepted { part, fence, gate, .. } => {
                let is_theirs = self.state.parts.get(part).is_some_and(|p| p.fence == *fence);
                if is_theirs {
                    self.emit(Event::PartAccepted { part: *part });
                    let accepted = ManagerToGate::PartAccepted { part: *part, fence: *fence };
                    if let Some(gate) = self.gate_for(now, part.job, *gate) {
                        self.send(gate, accepted);
                    }
                }
            }
            Entry::WorkflowPlaced { part, workflow, shards, .. } if applied == Applied::Changed => {
                self.emit(Event::WorkflowPlaced {
                    part: *part,
                    workflow: *workflow,
                    shards: shards.len(),
                });
                self.track_opened(*part, *workflow);
            }
            Entry::AttemptOpened { attempt, placement, .. } if applied == Applied::Changed => {
                let (attempt, worker) = (*attempt, placement.worker);
                self.emit(Event::AttemptOpened { attempt, worker });
                self.track_opened(attempt.shard.part_id(), attempt.shard.workflow);
            }
            Entry::ShardSplit { after, .. } if applied == Applied::Changed => {
                self.track_opened(after.shard.part_id(), after.shard.workflow);
            }
            Entry::DeadlineExtended { part, earlier, .. } if applied == Applied::Changed => {
                let by = hyperscale_model::extension_after(*earlier).unwrap_or_default();
                self.emit(Event::DeadlineExtended { part: *part, by });
                self.report_soon(now);
            }
            Entry::AttemptClosed { attempt, closed } if applied == Applied::Changed => {
                let Some(known) = self.state.attempt(*attempt) else { return };
                let (worker, at) = (known.worker, known.started);
                match &closed.why {
                    CloseReason::Ended(_) => {
                        self.send(worker, ManagerToWorker::AttemptEndedAck { attempt: *attempt });
                    }
                    CloseReason::Lost(cause) => {
                        let (attempt, cause) = (*attempt, *cause);
                        let zero = self.state.parts.get(&attempt.shard.part_id());
                        let zero = zero.and_then(|part| part.started);
                        let started = zero.zip(at).map(|(zero, at)| zero + at);
                        let until = at.map(|at| at.max(closed.until));
                        let counted_until = zero.zip(until).map(|(zero, until)| zero + until);
                        self.emit(Event::AttemptLost {
                            attempt,
                            worker,
                            cause,
                            started,
                            counted_until,
                        });
                    }
                    CloseReason::Refused(why) => {
                        let (attempt, why) = (*attempt, why.clone());
                        self.emit(Event::AttemptRefused { attempt, worker, why });
                    }
                }
                self.report_soon(now);
            }
            Entry::RowsLeased { attempt, until } if applied == Applied::Changed => {
                if let Some(known) = self.state.attempt(*attempt) {
                    self.send_row_lease(*attempt, known.worker, *until);
                }
            }
            Entry::Drawn { attempt, .. } if applied == Applied::Changed => {
                self.review_supply(now, attempt.shard.part_id());
                self.send_supply(*attempt, None);
            }
            Entry::Ceded { part, .. } | Entry::Received { part, .. }
                if applied == Applied::Changed =>
            {
                self.report_work_pools(now, *part);
            }
            Entry::WorkflowEnded { part, workflow, status, .. } if applied == Applied::Changed => {
                self.emit(Event::WorkflowEnded {
                    part: *part,
                    workflow: *workflow,
                    status: status.clone(),
                });
                self.report_soon(now);
            }
            Entry::WorkflowSettled { .. } if applied == Applied::Changed => self.report_soon(now),
            Entry::PartEnded { part, status } if applied == Applied::Changed => {
                let started = self.state.parts.get(part).and_then(|part| part.started);
                self.emit(Event::PartEnded { part: *part, status: status.clone(), started });
            }
            Entry::PartSteered { part, .. } | Entry::PartResumed { part, .. }
                if applied == Applied::Changed =>
            {
                self.steer_attempts(*part);
                self.report_soon(now);
            }
            Entry::PartStarted { .. } | Entry::WorkflowStarted { .. } => self.report_soon(now),
            Entry::LeaderStarted { .. }
            | Entry::ShardSplit { .. }
            | Entry::DeadlineExtended { .. }
            | Entry::WorkflowPlaced { .. }
            | Entry::AttemptOpened { .. }
            | Entry::AttemptStarted { .. }
            | Entry::RowsLeased { .. }
            | Entry::Drawn { .. }
            | Entry::TakenBack { .. }
            | Entry::Ceded { .. }
            | Entry::Received { .. }
            | Entry::DeadlineAligned { .. }
            | Entry::AttemptClosed { .. }
            | Entry::StopAsked { .. }
            | Entry::WorkflowStopAsked { .. }
            | Entry::PartSteered { .. }
            | Entry::PartResumed { .. }
            | Entry::WorkflowEnded { .. }
            | Entry::WorkflowSettled { .. }
            | Entry::PartEnded { .. }
            | Entry::PartForgotten { .. } => {}
        }
    }

    fn track_opened(&mut self, part: PartId, workflow: WorkflowIndex) {
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let open = self.state.open_attempts_of(part);
        for (attempt, _) in open.filter(|(id, _)| id.shard.workflow == workflow) {
            leading
                .live_attempts
                .entry(attempt)
                .or_insert_with(|| LiveAttempt::new(Relay::fresh()));
        }
    }
}
