//! Moves each workflow of a part, and each of its attempts, one step further.
//!
//! | workflow | condition | step |
//! |---|---|---|
//! | waiting | It is stopped, is skipped, or has no load here | Propose its end |
//! | placed | It is due, and workers have accepted all shards | Propose its start |
//! | placed or running | The test has aborted | Propose a stop of the part |
//! | placed or running | All shards are done | Propose its end |
//!
//! | newest attempt of a shard | step |
//! |---|---|
//! | closed early, or handing over | Place a successor |
//! | in a workflow that stops or has failed | Send the stop |
//! | not accepted yet | Send the offer |
//! | accepted after the workflow's start | Propose its own start |
//! | started in the ledger, but not on its worker | Send the start |
//!
//! The queue (`queue.rs`) places waiting workflows later in the same review.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{AttemptId, EndStatus, PartId, ShardIndex, Time, WorkflowIndex};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Plan, TestClock};
use hyperscale_wire::{StopMode, StopReason, enforce_publish_limit};

use super::allocator::Allocator;
use super::dispatch::{Command, Dispatch};
use super::moves::Move;
use super::outcome::TestAbort;
use super::workflow_view::WorkflowView;
use super::{Leading, LiveAttempt};
use crate::state::{Attempt, Entry, Shard, Workflow, shard_id};
use crate::{Leadership, Manager};

/// The review of one part. It collects its decisions, which are carried out afterwards.
pub(super) struct PartReview<'a> {
    pub(super) now: Time,
    /// `None` if this review must not assign cores.
    pub(super) allocator: Option<&'a mut Allocator>,
    pub(super) entries: Vec<Entry>,
    pub(super) dispatches: Vec<Dispatch>,
}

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
        let Some(committed) = state.workflow(workflow) else { return };

        if committed.ended.is_some() && committed.settled.is_none() {
            // Deterministic, so the leaders of all datacenters get the same result.
            let (status, published) = enforce_publish_limit(status, &state.context, published);
            self.propose(Entry::WorkflowSettled { part, workflow, status, at, published });
        }
    }

    pub(super) fn review_workflow(
        &self,
        view: &WorkflowView<'_>,
        clock: &TestClock,
        review: &mut PartReview<'_>,
    ) {
        if view.workflow.ended.is_some() {
            return;
        }

        if view.workflow.is_placed() {
            self.review_placed_workflow(view, clock, review);
            return;
        }

        let status = view.end_before_placement(clock).or_else(|| {
            let cause = self.no_cores_failure(review.now, view)?;
            view.is_ready(clock).then_some(EndStatus::Failed { cause })
        });
        if let Some(status) = status {
            review.entries.push(Entry::WorkflowEnded {
                part: view.part_id,
                workflow: view.index,
                status,
                at: view.elapsed,
                published: BTreeMap::new(),
            });
        }
    }

    fn review_placed_workflow(
        &self,
        view: &WorkflowView<'_>,
        clock: &TestClock,
        review: &mut PartReview<'_>,
    ) {
        // Stop the whole part first; the final status of its workflows depends on that. An abort is
        // the test's own request to end the job, recorded when its attempt was closed.
        if view.part.stop.is_none()
            && let Some(abort) = view.committed_abort()
        {
            review.entries.push(self.stop_after_abort(view, abort));
            return;
        }

        // A workflow fails if its script hangs, its shards are lost or refused too often, or no
        // core is left. A shard is done if it needs no further attempt, but an earlier one may
        // still be open after a handover.
        let failure =
            view.failure(&self.config).or_else(|| self.no_cores_failure(review.now, view));
        let has_failed = failure.is_some();
        let is_done = |shard: &Shard| view.is_shard_done(self, shard, has_failed);
        if view.workflow.shards.iter().all(|shard| !shard.has_open_attempts() && is_done(shard)) {
            review.entries.push(view.end_entry(failure));
            return;
        }

        // A failure stops the remaining attempts gracefully. If a stricter stop was requested too,
        // the workers receive it within a second, because every lease grant repeats it.
        let requested_stop = view.stop().map(|stop| stop.mode);
        let stop_mode = if has_failed { Some(StopMode::Graceful) } else { requested_stop };
        let stays_paused = self.stays_paused(view.part_id, view.part);
        for (index, shard) in view.workflow.shards() {
            if shard.open().is_some() {
                self.review_open_attempt(view, index, shard, stop_mode, review);
                continue;
            }

            // A paused shard that gave its cores to another job needs none until the job resumes.
            let waits_for_resumption = stays_paused && shard.has_released_cores();
            if !waits_for_resumption && !is_done(shard) {
                // The last attempt has closed, so there is no running one to take over from.
                let takes_over_at: Option<Duration> = None;
                self.continue_shard(view, index, takes_over_at, review);
            }
        }

        let is_due = view.workflow.started.is_none() && view.is_ready(clock);
        if stop_mode.is_none() && is_due && self.can_start(view) {
            review.entries.push(self.start_entry(review.now, view));
        }
    }

    /// Decides on the next step for the open attempt of a shard.
    fn review_open_attempt(
        &self,
        view: &WorkflowView<'_>,
        index: ShardIndex,
        shard: &Shard,
        stop_mode: Option<StopMode>,
        review: &mut PartReview<'_>,
    ) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let Some((number, attempt)) = shard.open() else { return };
        let id = view.attempt_id(index, number);
        let Some(live) = leading.live_attempts.get(&id) else { return };

        if let Some(summary) = &live.ended {
            // The attempt stays open until its last metrics arrive, but an abort need not wait.
            if view.part.stop.is_none()
                && let Some(abort) = TestAbort::of(&summary.end)
            {
                review.entries.push(self.stop_after_abort(view, abort));
            }
            return;
        }

        if let Some(mode) = stop_mode {
            // Lease grants also repeat a requested stop, but not the stop after a failure. A
            // stricter mode is sent without waiting for the resend interval.
            let sent_at =
                live.stop_sent.filter(|(_, sent_mode)| *sent_mode >= mode).map(|(at, _)| at);
            if self.is_send_due(review.now, sent_at) {
                review.dispatches.push(Dispatch { attempt: id, command: Command::Stop { mode } });
            }
            return;
        }

        // A split shard has its successors, and paused load needs none until it resumes.
        let needs_successor = shard.split_at.is_none() && live.moving != Some(Move::Release);
        // The worker has named the point in the load at which it stops starting iterations. A
        // successor that is placed now can take over there without a gap. If each VU owns a unique
        // row, both attempts would use the same rows, so it is placed after this one has closed.
        // That test reads all steps, so it comes last.
        if live.hands_over_at.is_some()
            && needs_successor
            && !view.plan.vus_own_unique_rows(view.index)
        {
            self.continue_shard(view, index, live.hands_over_at, review);
        }

        self.offer_or_start(view, id, attempt, live, review);
    }

    /// Repeats the offer of an attempt until it is accepted, and then its start until it runs.
    fn offer_or_start(
        &self,
        view: &WorkflowView<'_>,
        id: AttemptId,
        attempt: &Attempt,
        live: &LiveAttempt,
        review: &mut PartReview<'_>,
    ) {
        if !live.is_accepted {
            // A refused attempt is about to be closed, and its shard then gets a new one.
            if live.refusal.is_none() && self.is_send_due(review.now, live.offered_at) {
                review.dispatches.push(Dispatch { attempt: id, command: Command::Offer });
            }
            return;
        }
        if view.workflow.started.is_none() {
            return; // The attempt will start together with its workflow.
        }

        // The start is committed before it is sent, so any leader knows whether load may have run.
        match attempt.started {
            None => {
                // `elapsed` is the time since the job's start. The margin lets the command arrive.
                let at = view.elapsed + self.config.start_margin;
                review.entries.push(Entry::AttemptStarted { attempt: id, at });
            }
            Some(at) if !live.is_running && self.is_send_due(review.now, live.start_sent_at) => {
                review.dispatches.push(Dispatch { attempt: id, command: Command::Start { at } });
            }
            Some(_) => {}
        }
    }

    pub(super) fn is_send_due(&self, now: Time, last_sent: Option<Time>) -> bool {
        last_sent.is_none_or(|sent_at| now >= sent_at + self.config.resend_interval)
    }

    /// Places the next attempt of a shard, if this review may assign cores and finds some.
    fn continue_shard(
        &self,
        view: &WorkflowView<'_>,
        index: ShardIndex,
        takes_over_at: Option<Duration>,
        review: &mut PartReview<'_>,
    ) {
        if let Some(allocator) = review.allocator.as_deref_mut() {
            let entry = self.place_successor(review.now, allocator, view, index, takes_over_at);
            review.entries.extend(entry);
        }
    }

    fn stop_after_abort(&self, view: &WorkflowView<'_>, abort: TestAbort<'_>) -> Entry {
        Entry::StopAsked {
            part: view.part_id,
            reason: StopReason::Test { message: abort.message.to_owned(), abort: abort.kind },
            mode: StopMode::Graceful,
            ends_by: view.elapsed + self.config.stop_limit,
        }
    }

    fn start_entry(&self, now: Time, view: &WorkflowView<'_>) -> Entry {
        // Any time until the job clock starts already gives the commands time to arrive.
        let margin = self.config.start_margin.saturating_sub(self.until_start(now, view.part_id));
        let at = view.part.aligned_start(view.plan, view.elapsed + margin);
        Entry::WorkflowStarted { part: view.part_id, workflow: view.index, at }
    }

    /// Whether workers have accepted all shards of an unstarted workflow, and are not preparing any
    /// other workflow of its part. Workflows that are ready together start together, because the
    /// init code of one would delay the first iterations of another.
    fn can_start(&self, view: &WorkflowView<'_>) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };
        if view.workflow.shards.iter().any(|shard| shard.open().is_none()) {
            return false;
        }

        // These include the workflow itself.
        let mut unstarted =
            view.part.indexed_workflows().filter(|(_, workflow)| workflow.started.is_none());
        !unstarted
            .any(|(index, workflow)| is_being_prepared(leading, view.part_id, index, workflow))
    }

    /// Whether some load of a paused part has released its cores, or is about to, and has no new
    /// ones.
    pub(crate) fn lacks_cores_to_resume(&self, id: PartId, plan: &Plan) -> bool {
        let Some(part) = self.state.parts.get(&id) else { return false };

        for ((index, workflow), planned) in part.indexed_workflows().zip(&plan.workflows) {
            let needs_cores = |shard: &Shard| {
                shard.has_released_cores()
                    && !self.has_no_iterations_left(id, index, shard, &planned.load)
            };
            if workflow.ended.is_none() && workflow.shards.iter().any(needs_cores) {
                return true;
            }
        }

        self.state
            .open_attempts_of(id)
            .any(|(attempt, _)| self.move_of(attempt) == Some(Move::Release))
    }
}

/// Whether a workflow's placement is pending, or a worker has yet to accept one of its attempts.
fn is_being_prepared(
    leading: &Leading,
    part: PartId,
    index: WorkflowIndex,
    workflow: &Workflow,
) -> bool {
    if leading.proposals.is_placing(part, index) {
        return true;
    }

    workflow.shards().any(|(shard_index, shard)| {
        let Some((number, _)) = shard.open() else { return false };
        let id = AttemptId { shard: shard_id(part, index, shard_index), number };
        leading.live_attempts.get(&id).is_some_and(|live| !live.is_accepted)
    })
}
