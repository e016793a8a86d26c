//! Reviews a part as a whole: its deadline, its stop, its workflows, and its end.

use std::collections::BTreeMap;
use std::sync::Arc;

use hyperscale_model::{EndStatus, JobId, PartId, Time, WorkflowIndex};
use hyperscale_plan::Plan;
use hyperscale_wire::{StopMode, StopReason};

use super::LiveAttempt;
use super::allocator::Allocator;
use super::outcome::end_before_start;
use super::workflow_view::WorkflowView;
use crate::relay::Relay;
use crate::state::Entry;
use crate::{Leadership, Manager};

impl Manager {
    /// Without an `allocator`, this review assigns no cores.
    pub(super) fn review_part(
        &mut self,
        now: Time,
        part_id: PartId,
        mut allocator: Option<&mut Allocator>,
    ) {
        let Some(part) = self.state.parts.get(&part_id).filter(|part| part.ended.is_none()) else {
            return;
        };
        let (hash, stop, workflows) = (part.plan, part.stop.clone(), part.workflows.len());
        let plan = match self.plan(hash) {
            Some(plan) => plan,
            None if stop.is_some() => Arc::new(Plan::lost("", workflows)),
            None => return, // A gate may still send it. If not, the gate stops the part.
        };
        self.ensure_job_clock(now, part_id);
        let elapsed = self.elapsed(now, part_id);
        let is_over = (elapsed.zip(self.state.parts.get(&part_id)))
            .is_some_and(|(elapsed, part)| elapsed >= part.deadline(&plan, elapsed));
        if let Some(extension) = self.next_extension(now, part_id, &plan) {
            self.propose(extension);
        } else if stop.is_none() && is_over && !self.awaits_job_clock(part_id) {
            let (reason, mode) = (StopReason::TimedOut, StopMode::Graceful);
            self.stop_part(now, part_id, reason, mode);
        }
        if stop.is_some() && self.state.parts.get(&part_id).is_some_and(|p| p.steering.is_paused) {
            let at = elapsed.unwrap_or_default();
            self.propose(Entry::PartResumed { part: part_id, at });
        }
        self.review_resumption(now, part_id, &plan);
        let Some(part) = self.state.parts.get(&part_id) else { return };
        let mut entries = Vec::new();
        let mut dispatches = Vec::new();
        if elapsed.is_some() || stop.is_some() {
            let (elapsed, clock) = (elapsed.unwrap_or_default(), &part.clock(&plan));
            for ((workflow, planned), index) in part.workflows.iter().zip(&plan.workflows).zip(0..)
            {
                let index = WorkflowIndex(index);
                let subject = WorkflowView { part_id, part, index, workflow, planned, elapsed };
                if workflow.ended.is_none() && workflow.shards.is_empty() {
                    entries.extend(end_before_start(&subject, &plan, clock).map(|status| {
                        let (part, workflow, published) = (part_id, index, BTreeMap::new());
                        Entry::WorkflowEnded { part, workflow, status, at: elapsed, published }
                    }));
                } else if workflow.ended.is_none() {
                    self.review_workflow(
                        (now, allocator.as_deref_mut()),
                        &subject,
                        &plan,
                        &mut entries,
                        &mut dispatches,
                    );
                }
            }
        }
        if part.workflows.iter().all(|workflow| workflow.ended.is_some()) {
            let ends = part.workflows.iter().filter_map(|w| w.ended.as_ref()).map(|(end, _)| end);
            let status = match &part.stop {
                Some((StopReason::Returned, _)) => StopReason::Returned.end_status(),
                Some(_) | None => EndStatus::combine(ends),
            };
            entries.push(Entry::PartEnded { part: part_id, status });
        }
        self.delay_unsynchronized_starts(now, part_id, &plan, &mut entries);
        entries.into_iter().for_each(|entry| self.propose(entry));
        dispatches.into_iter().for_each(|dispatch| self.dispatch(now, dispatch));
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
        let Some(known) = self.state.parts.get(&part).filter(|part| part.ended.is_none()) else {
            return;
        };
        if known.stop.is_none() {
            self.stop_part(now, part, StopReason::TimedOut, StopMode::Now);
        }
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        for (attempt, _) in self.state.open_attempts_of(part) {
            let live = leading.live_attempts.entry(attempt);
            live.or_insert_with(|| LiveAttempt::new(Relay::inherited())).relay.abandon();
        }
    }

    /// Drops the state and blobs that only this part needed.
    pub(crate) fn forget_part(&mut self, now: Time, part: PartId) {
        self.secrets.remove(&part);
        let is_live = |job: &JobId| self.state.parts.keys().any(|part| part.job == *job);
        self.routes.retain(|job, _| is_live(job));
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.live_attempts.retain(|attempt, _| attempt.shard.part_id() != part);
            leading.late.retain(|attempt, _| attempt.shard.part_id() != part);
            leading.end_sends.remove(&part);
            leading.resuming.remove(&part);
            leading.supplies.remove(&part);
            leading.pending_starts.retain(|(of, _), _| *of != part);
            leading.offered.remove(&part);
            leading.job_clocks.remove(&part);
        }
        self.drop_blobs(now);
    }
}
