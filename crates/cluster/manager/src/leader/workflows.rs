//! Life cycle of a part's workflows: waiting, starting, replacing lost attempts, and ending, also
//! across datacenters.

use std::collections::BTreeMap;

use hyperscale_model::{Abort, AttemptId, EndStatus, FailureCause, PartId, Time, WorkflowIndex};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Context, Plan};
use hyperscale_wire::{AttemptEnd, StopMode, StopReason, end_publishing};

use super::allocator::Allocator;
use super::dispatch::Dispatch;
use super::moves::{Move, is_released};
use super::outcome::published;
use super::workflow_view::WorkflowView;
use crate::state::{CloseReason, Entry, Shard, shard_id};
use crate::{Leadership, Manager};

impl Manager {
    /// Records the owner's message that a workflow has ended in all datacenters.
    pub(crate) fn settle_workflow(
        &mut self,
        now: Time,
        part: PartId,
        workflow: WorkflowIndex,
        status: EndStatus,
        published: BTreeMap<String, Value>,
    ) {
        let at = self.elapsed(now, part).unwrap_or_default();
        let Some(state) = self.state.parts.get(&part) else { return };
        let known = state.workflows.get(usize::from(workflow.0));
        if known.is_some_and(|known| known.ended.is_some() && known.settled.is_none()) {
            // Deterministic, so the leaders of all datacenters get the same result.
            let (status, published) = end_publishing(status, &state.context, published);
            self.propose(Entry::WorkflowSettled { part, workflow, status, at, published });
        }
    }

    pub(super) fn review_workflow(
        &self,
        (now, mut allocator): (Time, Option<&mut Allocator>),
        subject: &WorkflowView<'_>,
        plan: &Plan,
        entries: &mut Vec<Entry>,
        dispatches: &mut Vec<Dispatch>,
    ) {
        let (part, workflow) = (subject.part_id, subject.index);
        let at = subject.elapsed;
        let end =
            |status, published| Entry::WorkflowEnded { part, workflow, status, at, published };
        let stop_all = |(message, abort): (&String, Option<Abort>)| {
            let reason = StopReason::Test { message: message.clone(), abort };
            let (mode, ends_by) = (StopMode::Graceful, at + self.config.stop_limit);
            Entry::StopAsked { part, reason, mode, ends_by }
        };
        let failure = subject.failure(self);
        let stop = subject.stop();
        let shards = || subject.workflow.shards();
        let aborted = subject.aborted();
        if let Some((message, abort)) = &aborted
            && subject.part.stop.is_none()
        {
            // Stop the whole part first; the final status of its workflows depends on that.
            entries.push(stop_all((message, *abort)));
            return;
        }
        let is_over = |shard: &Shard| {
            shard.unclosed().next().is_none()
                && subject.is_shard_done(self, shard, failure.is_some())
        };
        if shards().all(|(_, shard)| is_over(shard)) {
            let last = || shards().filter(|(_, shard)| shard.split_at.is_none());
            let closes = || last().filter_map(|(_, shard)| shard.attempts.last()?.closed.as_ref());
            let was_stopped = closes()
                .any(|closed| !matches!(closed.why, CloseReason::Ended(AttemptEnd::Finished)));
            let status = match (failure, stop, aborted) {
                (Some(cause), ..) => EndStatus::Failed { cause },
                (None, Some((status, _)), _) if was_stopped => status,
                (None, _, Some((message, abort))) => {
                    EndStatus::Failed { cause: FailureCause::Test { message, abort } }
                }
                (None, ..) => EndStatus::Completed,
            };
            let published = published(subject);
            let own = subject
                .part
                .workflows
                .iter()
                .zip(0..)
                .map(|(workflow, index)| (WorkflowIndex(index), workflow.published.clone()));
            let before = match subject.part.is_shared {
                true => Context { layers: own.collect() },
                false => subject.part.context.clone(),
            };
            let (status, published) = end_publishing(status, &before, published);
            entries.push(end(status, published));
            return;
        }
        let Leadership::Leading(leading) = &self.leadership else { return };
        let mut all_accepted = true;
        let stays_paused = self.stays_paused(part, subject.part);
        for (shard_index, shard) in shards() {
            let mut reopen = |takes_over_at| {
                let allocator = allocator.as_deref_mut()?;
                self.place_successor(
                    (now, allocator),
                    subject,
                    plan,
                    (shard_index, shard),
                    takes_over_at,
                )
            };
            let Some((number, attempt)) = shard.open() else {
                all_accepted = false;
                let rests = stays_paused && is_released(shard);
                if !rests && !subject.is_shard_done(self, shard, failure.is_some()) {
                    entries.extend(reopen(None));
                }
                continue;
            };
            let id = AttemptId { shard: shard_id(part, workflow, shard_index), number };
            let Some(live) = leading.live_attempts.get(&id) else { continue };
            all_accepted &= live.is_accepted;
            let aborted = live.ended.as_ref().and_then(|ended| match &ended.end {
                AttemptEnd::Aborted { message, abort } => Some((message, *abort)),
                AttemptEnd::Finished
                | AttemptEnd::Stopped
                | AttemptEnd::CoreLost { .. }
                | AttemptEnd::OutOfMemory
                | AttemptEnd::Drained
                | AttemptEnd::Moved
                | AttemptEnd::Stalled => None,
            });
            if let Some(aborted) = aborted.filter(|_| subject.part.stop.is_none()) {
                entries.push(stop_all(aborted));
            }
            let is_due =
                |sent: Option<Time>| sent.is_none_or(|sent| now >= sent + self.config.resend);
            let stop = if failure.is_some() {
                Some(StopMode::Graceful)
            } else {
                stop.as_ref().map(|(_, mode)| *mode)
            };
            if let Some(mode) = stop {
                // Lease grants repeat the stop; this message only speeds it up. A stricter mode is
                // sent without waiting for the resend interval.
                let sent = live.stop_sent.filter(|(_, sent)| *sent >= mode).map(|(at, _)| at);
                if live.ended.is_none() && is_due(sent) {
                    dispatches.push(Dispatch::Stop { attempt: id, worker: attempt.worker, mode });
                }
                continue;
            }
            if live.ended.is_some() {
                continue;
            }
            let is_continued = shard.split_at.is_some() || live.moving == Some(Move::Release);
            if live.hands_over_at.is_some()
                && !is_continued
                && self.may_overlap_attempts(subject, plan)
            {
                entries.extend(reopen(live.hands_over_at));
            }
            if !live.is_accepted {
                if live.refusal.is_none() && is_due(live.offered_at) {
                    dispatches.push(Dispatch::Offer { attempt: id, worker: attempt.worker });
                }
                continue;
            }
            match (attempt.started, subject.workflow.started) {
                (None, Some(_)) => {
                    let at = subject.elapsed + self.config.start_margin;
                    entries.push(Entry::AttemptStarted { attempt: id, at });
                }
                (Some(at), Some(_)) if !live.is_running && is_due(live.start_sent_at) => {
                    dispatches.push(Dispatch::Start { attempt: id, worker: attempt.worker, at });
                }
                (Some(_) | None, _) => {}
            }
        }
        let is_due = all_accepted && stop.is_none() && subject.workflow.started.is_none();
        if is_due && !self.prepares_others(subject) {
            let margin = self.config.start_margin.saturating_sub(self.until_start(now, part));
            let at = subject.part.aligned_start(plan, subject.elapsed + margin);
            entries.push(Entry::WorkflowStarted { part, workflow, at });
        }
    }

    /// Whether other workflows of the part are being prepared, and have not started. Workflows that
    /// are ready together start together: the init code of one would delay the first starts of
    /// another.
    fn prepares_others(&self, subject: &WorkflowView<'_>) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };
        let workflows = subject.part.workflows.iter().zip((0..).map(WorkflowIndex));
        workflows.filter(|(workflow, _)| workflow.started.is_none()).any(|(workflow, index)| {
            let is_being_placed = leading.is_placing(subject.part_id, index);
            let mut open = workflow.shards().filter_map(|(shard, state)| {
                Some(AttemptId {
                    shard: shard_id(subject.part_id, index, shard),
                    number: state.open()?.0,
                })
            });
            is_being_placed
                || open
                    .any(|id| leading.live_attempts.get(&id).is_some_and(|live| !live.is_accepted))
        })
    }

    /// Whether some load of a paused part has released its cores, or is about to, and has no new
    /// ones.
    pub(crate) fn lacks_cores_to_resume(&self, id: PartId, plan: &Plan) -> bool {
        let Some(part) = self.state.parts.get(&id) else { return false };
        let all = part.workflows.iter().zip(&plan.workflows).zip((0..).map(WorkflowIndex));
        let mut live = all.filter(|((it, _), _)| it.ended.is_none());
        let is_leaving = |(attempt, _)| self.move_of(attempt) == Some(Move::Release);
        live.any(|((workflow, planned), index)| {
            let has_load = |shard| !self.has_no_iterations_left((id, index), shard, &planned.load);
            workflow.shards.iter().any(|shard| is_released(shard) && has_load(shard))
        }) || self.state.open_attempts_of(id).any(is_leaving)
    }
}
