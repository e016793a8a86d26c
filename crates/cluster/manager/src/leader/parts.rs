//! Reviews a part as a whole: its deadline, its stop, its workflows, and its end.
//!
//! A *part* is the share of a job that runs in this datacenter. Its *job clock* gives the time
//! since the start of the job (`elapsed`). The *test clock* (`Part::clock`) excludes pauses and
//! waits, and decides when a workflow's start delay has passed.

use std::sync::Arc;

use hyperscale_model::{EndStatus, JobId, PartId, Time};
use hyperscale_plan::Plan;
use hyperscale_wire::{StopMode, StopReason};

use super::allocator::Allocator;
use super::workflow_view::WorkflowView;
use super::workflows::PartReview;
use crate::state::{Entry, Part};
use crate::{Leadership, Manager};

impl Manager {
    /// Proposes and sends the next steps of a part. Without an `allocator`, it assigns no cores.
    pub(super) fn review_part(&mut self, now: Time, id: PartId, allocator: Option<&mut Allocator>) {
        let Some(plan) = self.plan_to_review(id) else { return };

        self.ensure_job_clock(now, id);
        self.review_deadline(now, id, &plan);
        self.review_supervision(now, id, &plan);
        self.resume_if_stopping(now, id);
        // A resumption that the user has requested waits until the paused load has cores again.
        self.review_resumption(now, id, &plan);
        self.review_pause_receipt(id);

        // Before a part has started, only a stop can change its workflows.
        let Some(part) = self.state.parts.get(&id) else { return };
        let elapsed = self.elapsed(now, id);
        let mut review = PartReview { now, allocator, entries: Vec::new(), dispatches: Vec::new() };
        if elapsed.is_some() || part.stop.is_some() {
            let clock = part.clock(&plan);
            for view in WorkflowView::all(id, part, &plan, elapsed.unwrap_or_default()) {
                self.review_workflow(&view, &clock, &mut review);
            }
        }
        if let Some(status) = final_status(part) {
            review.entries.push(Entry::PartEnded { part: id, status });
        }

        // Hold back the starts of workflows that still wait for the job's other datacenters.
        self.delay_unsynchronized_starts(now, id, &plan, &mut review.entries);
        // `propose_all` skips entries whose subject already has a pending proposal, so each review
        // can produce them again.
        self.propose_all(review.entries);
        for dispatch in review.dispatches {
            self.dispatch(now, dispatch);
        }
    }

    /// The plan of a part that has not ended; `None` if there is nothing to review.
    fn plan_to_review(&mut self, id: PartId) -> Option<Arc<Plan>> {
        let part = self.state.parts.get(&id).filter(|part| part.ended.is_none())?;
        let is_stopping = part.stop.is_some();
        let workflow_count = part.workflows.len();

        match self.plan(part.plan) {
            Some(plan) => Some(plan),
            // A placeholder is enough to end the workflows.
            None if is_stopping => Some(Arc::new(Plan::lost("", workflow_count))),
            // A gate may still send the plan. If not, the gate stops the part.
            None => None,
        }
    }

    /// Extends the deadline of a part if slow work justifies that, or else enforces it.
    fn review_deadline(&mut self, now: Time, id: PartId, plan: &Plan) {
        if let Some(extension) = self.next_extension(now, id, plan) {
            self.propose(extension);
            return;
        }

        let Some(part) = self.state.parts.get(&id) else { return };
        let Some(elapsed) = self.elapsed(now, id) else { return };
        let is_overdue = elapsed >= part.deadline(plan, elapsed);

        // Until a new leader has the job clock, `elapsed` comes from a wall clock that may be off.
        if is_overdue && part.stop.is_none() && !self.awaits_job_clock(id) {
            self.stop_part(now, id, StopReason::TimedOut, StopMode::Graceful);
        }
    }

    /// Ends the pause of a stopping part, because its cleanup steps would never end otherwise.
    fn resume_if_stopping(&mut self, now: Time, id: PartId) {
        let Some(part) = self.state.parts.get(&id) else { return };
        if part.stop.is_some() && part.steering.is_paused {
            let at = self.elapsed(now, id).unwrap_or_default();
            self.propose(Entry::PartResumed { part: id, at });
        }
    }

    pub(crate) fn stop_part(
        &mut self,
        now: Time,
        part: PartId,
        reason: StopReason,
        mode: StopMode,
    ) {
        let ends_by = self.stop_ends_by(now, part);
        self.propose(Entry::StopAsked { part, reason, mode, ends_by });
    }

    /// The job has ended without this part: the part stops immediately, and its metrics do not
    /// count.
    pub(crate) fn on_orphan(&mut self, now: Time, part: PartId) {
        let Some(committed) = self.state.parts.get(&part).filter(|part| part.ended.is_none())
        else {
            return;
        };
        if committed.stop.is_none() {
            self.stop_part(now, part, StopReason::TimedOut, StopMode::Now);
        }

        let Leadership::Leading(leading) = &mut self.leadership else { return };
        for (attempt, _) in self.state.open_attempts_of(part) {
            leading.relay_of(attempt).abandon();
        }
    }

    /// Drops the state and blobs that only this part needed.
    pub(crate) fn forget_part(&mut self, now: Time, part: PartId) {
        self.secrets.remove(&part);
        self.supervision.remove(&part);
        let is_live = |job: &JobId| self.state.parts.keys().any(|part| part.job == *job);
        self.routes.retain(|job, _| is_live(job));

        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.live_attempts.retain(|attempt, _| attempt.shard.part_id() != part);
            leading.batchers.remove(&part);
            leading.late.retain(|attempt, _| attempt.shard.part_id() != part);
            leading.end_sends.remove(&part);
            leading.resuming.remove(&part);
            leading.supplies.remove(&part);
            leading.pending_starts.retain(|(id, _), _| *id != part);
            leading.offered.remove(&part);
            leading.job_clocks.remove(&part);
        }
        self.drop_blobs(now);
    }
}

/// The final status of a part, once all of its workflows have ended.
fn final_status(part: &Part) -> Option<EndStatus> {
    if part.workflows.iter().any(|workflow| workflow.ended.is_none()) {
        return None;
    }
    if let Some((StopReason::Returned, _)) = &part.stop {
        return Some(StopReason::Returned.end_status());
    }

    let ends = part.workflows.iter().filter_map(|workflow| workflow.ended.as_ref());
    Some(EndStatus::combine(ends.map(|(status, _)| status)))
}
