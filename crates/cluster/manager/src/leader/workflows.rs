//! Life cycle of a part's workflows: waiting, starting, replacing lost attempts, and ending, also
//! across datacenters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{Abort, AttemptId, EndStatus, FailureCause, PartId, Time, WorkflowIndex};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Action, Context, Load, Plan, ScriptPart, Step, Supply, TestClock};
use hyperscale_wire::{AttemptEnd, LoadCause, RefuseAttempt, StopMode, StopReason, end_publishing};

use super::dispatch::Dispatch;
use super::moves::{Move, is_released};
use super::queue::Allocator;
use crate::placement::has_work;
use crate::state::{Attempt, CloseReason, Entry, Part, Shard, Workflow, shard_id};
use crate::{Leadership, Manager};

/// A worker that dies after it has run an attempt for this long has not died of that load.
const HARMLESS_AFTER: Duration = Duration::from_secs(15);

/// The committed state of a workflow, with its plan and its part.
#[derive(Clone, Copy)]
pub(super) struct WorkflowView<'a> {
    pub(super) part_id: PartId,
    pub(super) part: &'a Part,
    pub(super) index: WorkflowIndex,
    pub(super) workflow: &'a Workflow,
    pub(super) planned: &'a hyperscale_plan::Workflow,
    pub(super) elapsed: Duration,
}

impl WorkflowView<'_> {
    /// The final status and stop mode, if a stop of the part or workflow applies. Cleanup workflows
    /// (`after: { any: … }`) end only on an immediate stop or at the stop deadline.
    pub(super) fn stop(&self) -> Option<(EndStatus, StopMode)> {
        let of_part = self.stop_of_part();
        let Some(by) = &self.workflow.stopped_by else { return of_part };
        let own = match self.has_reached(self.workflow.ends_by) {
            true => StopMode::Kill,
            false => StopMode::Graceful,
        };
        let mode = of_part.map_or(own, |(_, mode)| mode.max(own));
        Some((EndStatus::Cancelled { by: by.clone() }, mode))
    }

    fn has_reached(&self, time: Option<Duration>) -> bool {
        time.is_some_and(|time| self.elapsed >= time)
    }

    fn stop_of_part(&self) -> Option<(EndStatus, StopMode)> {
        let (reason, mode) = self.part.stop.as_ref()?;
        if self.has_reached(self.part.ends_by) {
            return Some((reason.end_status(), StopMode::Kill));
        }
        // A part that never started has nothing to clean up, and no job clock to do it by.
        let has_started = self.part.started.is_some();
        let runs_anyway =
            has_started && self.planned.after.any_end && !self.planned.after.is_nothing();
        let own = if self.is_interrupted_by(reason) { StopMode::Now.max(*mode) } else { *mode };
        (*mode >= StopMode::Now || !runs_anyway).then(|| (reason.end_status(), own))
    }

    /// As in k6, these stops interrupt `setup()` and the scenarios of a script, and `teardown()`
    /// runs at once.
    fn is_interrupted_by(&self, reason: &StopReason) -> bool {
        let Some(Action::Script(call)) = self.planned.steps.first().map(|it| &it.action) else {
            return false;
        };
        matches!(call.part, ScriptPart::Setup | ScriptPart::Iteration)
            && match reason {
                StopReason::Threshold { .. } => true,
                StopReason::Test { abort, .. } => *abort == Some(Abort::Script),
                StopReason::Cancelled { .. } => call.is_cut_on_cancel,
                StopReason::TimedOut | StopReason::Returned => false,
            }
    }

    /// Whether its dependencies have ended and its start delay has passed.
    pub(super) fn is_ready(&self, clock: &TestClock) -> bool {
        clock.due_in(self.index, self.elapsed) == Some(Duration::ZERO)
    }

    /// Whether the load's duration has passed.
    fn is_over(&self) -> bool {
        self.workflow.started.is_some_and(|started| {
            self.part.pauses.load_time(started, self.elapsed) >= self.planned.load.duration()
        })
    }

    /// Whether the shard has nothing left to do.
    fn is_shard_done(&self, manager: &Manager, shard: &Shard, has_failed: bool) -> bool {
        if shard.open().is_some() || shard.split_at.is_some() {
            return shard.open().is_none();
        }
        let Some(closed) = shard.attempts.last().and_then(|attempt| attempt.closed.as_ref()) else {
            return false;
        };
        match &closed.why {
            CloseReason::Ended(
                AttemptEnd::Finished | AttemptEnd::Stopped | AttemptEnd::Aborted { .. },
            ) => true,
            CloseReason::Ended(
                AttemptEnd::CoreLost { .. }
                | AttemptEnd::OutOfMemory
                | AttemptEnd::Drained
                | AttemptEnd::Moved
                | AttemptEnd::Stalled,
            )
            | CloseReason::Refused(_)
            | CloseReason::Lost(_) => {
                let has_no_iterations_left = manager.has_no_iterations_left(
                    (self.part_id, self.index),
                    shard,
                    &self.planned.load,
                );
                self.stop().is_some() || has_failed || self.is_over() || has_no_iterations_left
            }
        }
    }

    /// The message and kind of abort, if the test aborted in a closed attempt.
    fn aborted(&self) -> Option<(String, Option<Abort>)> {
        let closes = self.workflow.shards.iter().flat_map(|shard| &shard.attempts);
        closes.filter_map(|attempt| attempt.closed.as_ref()).find_map(|closed| match &closed.why {
            CloseReason::Ended(AttemptEnd::Aborted { message, abort }) => {
                Some((message.clone(), *abort))
            }
            CloseReason::Ended(_) | CloseReason::Refused(_) | CloseReason::Lost(_) => None,
        })
    }

    /// Whether a core hung while it ran a script. Another attempt would only cost another core. On
    /// a core that it may have shared, the first time can be another job's fault.
    fn has_stuck_script(&self) -> bool {
        let hung = |attempt: &&Attempt| {
            let cause = attempt.closed.as_ref().and_then(|closed| closed.why.gap_cause());
            matches!(cause, Some(LoadCause::CoreLost | LoadCause::NoProgress))
        };
        let is_stuck = |shard: &Shard| {
            let mut hangs = shard.attempts.iter().filter(hung);
            hangs.next().is_some_and(|first| first.portion.is_none() || hangs.next().is_some())
        };
        let is_script = |step: &Step| matches!(step.action, Action::Script(_));
        self.planned.steps.iter().any(is_script) && self.workflow.shards.iter().any(is_stuck)
    }

    /// The reason why the workflow cannot continue, if any.
    fn failure(&self, manager: &Manager) -> Option<FailureCause> {
        if self.stop().is_none() && self.has_stuck_script() {
            let message = "a load thread hung while it ran the script; look for a built-in function \
                           that is called with a huge array or string";
            return Some(FailureCause::Test { message: message.to_owned(), abort: None });
        }
        let (shard_retries, part_retries) = manager.config.retries;
        let mut refusals: Vec<&RefuseAttempt> = Vec::new();
        let mut is_exhausted = false;
        for shard in &self.workflow.shards {
            let losses = shard.losses(HARMLESS_AFTER);
            if losses >= manager.config.poison_after {
                let workers = u32::try_from(losses).unwrap_or(u32::MAX);
                return Some(FailureCause::Poison { workers });
            }
            let before = refusals.len();
            refusals.extend(shard.refusals());
            is_exhausted |= refusals.len() - before > shard_retries;
        }
        let spent: usize =
            self.part.workflows.iter().flat_map(|w| &w.shards).map(|s| s.refusals().count()).sum();
        (is_exhausted || spent > part_retries && !refusals.is_empty())
            .then(|| FailureCause::Placement { reasons: describe_refusals(&refusals) })
    }
}

/// Refusals for lack of memory differ only in their numbers, so only the last one is listed.
fn describe_refusals(refusals: &[&RefuseAttempt]) -> Vec<String> {
    let is_memory = |why: &RefuseAttempt| matches!(why, RefuseAttempt::NoMemory { .. });
    let others = refusals.iter().filter(|why| !is_memory(why));
    let last = refusals.iter().rfind(|why| is_memory(why));
    others.chain(last).map(|why| describe_refusal(why)).collect()
}

fn describe_refusal(why: &RefuseAttempt) -> String {
    match why {
        RefuseAttempt::NoCores { free } => format!("a worker had only {free} free cores"),
        RefuseAttempt::Draining => "a worker was draining".to_owned(),
        RefuseAttempt::NoMemory { message }
        | RefuseAttempt::TooLarge { message }
        | RefuseAttempt::BadPlan { message } => message.clone(),
    }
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
        let known = state.workflows.get(usize::from(workflow.0));
        if known.is_some_and(|known| known.ended.is_some() && known.settled.is_none()) {
            // Deterministic, so the leaders of all datacenters get the same result.
            let (status, published) = end_publishing(status, &state.context, published);
            self.propose(Entry::WorkflowSettled { part, workflow, status, at, published });
        }
    }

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

    fn review_workflow(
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

    /// Whether a load has a fixed number of iterations, of which none is left for a shard.
    fn has_no_iterations_left(
        &self,
        (id, index): (PartId, WorkflowIndex),
        shard: &Shard,
        load: &Load,
    ) -> bool {
        let is_drawn = shard.attempts.first().is_some_and(|it| it.held.is_some());
        match load.iterations_of(&shard.slice) {
            Some(_) if is_drawn && matches!(load, Load::SharedIterations { .. }) => {
                self.supply_of(id, index) == Supply::UsedUp
            }
            count => count.is_some_and(|count| shard.iterations_used(load) >= count),
        }
    }
}

/// The final status of a workflow that ends without being placed, if it does.
fn end_before_start(
    subject: &WorkflowView<'_>,
    plan: &Plan,
    clock: &TestClock,
) -> Option<EndStatus> {
    if let Some((status, _)) = subject.stop() {
        return Some(status);
    }
    let predecessors = || {
        subject.planned.after.workflows.iter().filter_map(|index| {
            let workflow = subject.part.workflows.get(usize::from(index.0))?;
            Some((plan.workflow(*index)?, *index, workflow))
        })
    };
    if !subject.planned.after.any_end {
        for (planned, index, _) in predecessors() {
            if let Some((status, _)) = subject.part.end_of(index)
                && *status != EndStatus::Completed
            {
                return Some(EndStatus::Skipped { because: planned.name.clone() });
            }
        }
    }
    if !subject.is_ready(clock) {
        return None;
    }
    for (planned, index, workflow) in predecessors() {
        // In a shared part, it may have run in another datacenter.
        let has_run = subject.part.is_shared || !workflow.shards.is_empty();
        let has_completed =
            has_run && matches!(subject.part.end_of(index), Some((EndStatus::Completed, _)));
        let missing = planned
            .publish
            .iter()
            .find(|publish| subject.part.context.get(index, &publish.name).is_none());
        if let Some(missing) = missing.filter(|_| has_completed && !subject.planned.after.any_end) {
            let name = format!("{}.{}", planned.name, missing.name);
            return Some(EndStatus::Failed { cause: FailureCause::Context { name } });
        }
    }
    // A load that continues that of another datacenter can be over before it has cores.
    (!has_work(&subject.planned.load, &subject.part.slice) || subject.is_over())
        .then_some(EndStatus::Completed)
}

/// Merges the values that the attempts of a workflow published for its dependents.
fn published(subject: &WorkflowView<'_>) -> BTreeMap<String, Value> {
    let publish = subject.planned.publish.iter().filter_map(|publish| {
        let values = (subject.workflow.shards.iter())
            .flat_map(|shard| &shard.attempts)
            .filter_map(|attempt| attempt.closed.as_ref()?.published.get(&publish.name));
        Some((publish.name.clone(), publish.join(values)?))
    });
    publish.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_memory_is_reported_once() {
        let short = |free: u32| RefuseAttempt::NoMemory { message: format!("{free} MiB are free") };

        let words = describe_refusals(&[&short(9), &RefuseAttempt::Draining, &short(8)]);

        assert_eq!(words, ["a worker was draining", "8 MiB are free"]);
    }
}
