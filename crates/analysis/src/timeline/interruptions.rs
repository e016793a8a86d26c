//! The ranges of a shard's load that no attempt has covered.
//!
//! ```text
//! attempt 1 ──────────┤ . . interruption . . ├────────── attempt 2
//!          end of its counted metrics      start
//! ```
//!
//! Each attempt that was closed early leaves one, even if no load is missing because of it. A shard
//! that continues other load also has one before its first attempt.

use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{LoadCause, WorkerLabel};
use hyperscale_model::{AttemptId, AttemptNumber, WorkflowIndex};
use hyperscale_plan::{LoadKind, PlannedLoad, Slice};
use hyperscale_record::PartRecord;
use hyperscale_wire::{AttemptHistory, EarlyEnd, ShardHistory, WorkflowHistory};

use super::facts::Facts;
use super::planned;
use super::runs::Runs;

/// A period in which a shard had no attempt whose metrics count.
#[derive(Debug, Clone)]
pub(super) struct Interruption<'a> {
    /// The attempt that it follows. Its number is 0 if the shard begins with the interruption.
    pub(super) after: AttemptId,
    /// The worker that the load has left; `None` if it comes from a lost datacenter.
    pub(super) worker: Option<&'a WorkerLabel>,
    pub(super) cause: LoadCause,
    pub(super) job_times: Range<Duration>,
    pub(super) load_times: Range<Duration>,
    /// The position in the shard's schedule at which that attempt began.
    pub(super) begins_at: u64,
    /// The positions at the start and at the end of the interruption.
    pub(super) positions: Range<u64>,
    /// The time at which the workflow was told to stop.
    pub(super) stopped: Option<Duration>,
    /// The load of the shard.
    pub(super) planned: PlannedLoad<'a>,
}

/// Missing load of one shard, from the end of its metrics on.
#[derive(Debug, Clone)]
pub(super) struct Gap<'a> {
    /// The attempt that it follows.
    pub(super) after: AttemptId,
    pub(super) worker: Option<&'a WorkerLabel>,
    pub(super) cause: LoadCause,
    pub(super) job_times: Range<Duration>,
    pub(super) amount: u64,
    /// The time at which the workflow was told to stop.
    pub(super) stopped: Option<Duration>,
    /// Tells in which times load was wanted.
    pub(super) planned: &'a PlannedLoad<'a>,
}

/// The interruptions of a workflow in a datacenter, by shard and attempt.
pub(super) fn of_run<'a>(
    facts: &Facts<'a>,
    runs: &Runs<'a>,
    part: &'a PartRecord<'a>,
    workflow: WorkflowIndex,
) -> Vec<Interruption<'a>> {
    let mut interruptions = Vec::new();
    for history in part.interrupted.iter() {
        let mut shards =
            history.shards.iter().filter(|shard| shard.id.workflow == workflow).peekable();
        let planned =
            shards.peek().and_then(|_| planned::of_history(facts, runs, history, workflow));
        let Some(planned) = planned else { continue };

        for shard in shards {
            ShardCourse::new(history, shard, planned.clone()).append_to(&mut interruptions);
        }
    }
    interruptions.sort_by_key(|interruption| interruption.after);
    interruptions
}

impl Interruption<'_> {
    /// The interruption as an input of the bookkeeping.
    pub(super) const fn in_positions(&self) -> hyperscale_metrics::Interruption {
        hyperscale_metrics::Interruption {
            attempt: (self.after.shard.shard.0, self.after.number.0),
            cause: self.cause,
            begins_at: self.begins_at,
            stops_at: self.positions.start,
            resumes_at: self.positions.end,
        }
    }
}

/// The history of a shard, with the times that bound its interruptions.
struct ShardCourse<'a> {
    history: &'a WorkflowHistory,
    shard: &'a ShardHistory,
    slice: &'a Slice,
    planned: PlannedLoad<'a>,
    /// The time at which the workflow or its load ended, or else the end of the history.
    end: Duration,
    /// Set if the load has used up its duration by then.
    is_out_of_time: bool,
}

/// The end of an interruption, on both clocks.
#[derive(Clone, Copy)]
struct Resumption {
    job_time: Duration,
    load_time: Duration,
}

impl<'a> ShardCourse<'a> {
    fn new(history: &'a WorkflowHistory, shard: &'a ShardHistory, whole: PlannedLoad<'a>) -> Self {
        let planned = whole.of_slice(&shard.slice);
        let load_end = planned.job_time(planned.schedule().duration());
        let end = load_end.map_or(history.known_until, |end| end.min(history.known_until));
        Self {
            history,
            shard,
            slice: &shard.slice,
            planned,
            end,
            is_out_of_time: load_end == Some(end),
        }
    }

    fn append_to(&self, interruptions: &mut Vec<Interruption<'a>>) {
        // The load of each attempt begins where the previous interruption ends.
        let mut position = self.planned.position(self.first_load_time());

        let after_attempts =
            (0..self.shard.attempts.len()).filter_map(|index| self.after_attempt(index));
        for mut interruption in self.before_first_attempt().into_iter().chain(after_attempts) {
            interruption.begins_at = interruption.begins_at.max(position);
            position = interruption.positions.end;
            interruptions.push(interruption);
        }
    }

    /// The load time from which the shard is responsible for its slice.
    fn first_load_time(&self) -> Duration {
        self.shard.origin.as_ref().map_or(Duration::ZERO, |origin| origin.at)
    }

    fn before_first_attempt(&self) -> Option<Interruption<'a>> {
        let origin = self.shard.origin.as_ref()?;
        let end = self.resumption(0).unwrap_or_else(|| self.end_of_history());

        let cause =
            if origin.left.is_some() { LoadCause::Moved } else { LoadCause::DatacenterLost };
        let from = self.job_time(origin.at);
        Some(self.between(AttemptNumber(0), origin.left.as_ref(), cause, from, origin.at, end))
    }

    /// The interruption that the attempt at `index` has left, if it was closed early.
    fn after_attempt(&self, index: usize) -> Option<Interruption<'a>> {
        let attempt = &self.shard.attempts[index];
        let later = &self.shard.attempts[index + 1..];
        let early_end = attempt.early_end.as_ref()?;

        // A refusal costs nothing if another attempt starts together with the workflow.
        let starts_on_time = |next: &AttemptHistory| next.started == Some(self.history.started);
        if early_end.cause == LoadCause::NotPlaced && later.iter().any(starts_on_time) {
            return None;
        }

        // An attempt that never started only prolongs the previous interruption, if there is one.
        let began = match attempt.started {
            Some(started) => started,
            None if index == 0 && self.shard.origin.is_none() => self.history.started,
            None => return None,
        };
        let from = early_end.reported_until.max(began).min(self.end);

        let resumption = self.resumption(index + 1);
        let mut end = resumption.unwrap_or_else(|| self.end_of_history());
        if !later.is_empty() {
            end = self.after_skipped_arrivals(end, &self.shard.attempts[..=index]);
        }

        let from_load_time = self.planned.load_time(from).max(self.first_load_time());
        let worker = Some(&attempt.worker);
        let mut interruption =
            self.between(attempt.number, worker, early_end.cause, from, from_load_time, end);
        if let Some(used) = self.used_iterations(early_end, resumption.is_none()) {
            interruption.begins_at = used.start;
            interruption.positions = used;
        }
        Some(interruption)
    }

    fn between(
        &self,
        number: AttemptNumber,
        worker: Option<&'a WorkerLabel>,
        cause: LoadCause,
        from: Duration,
        from_load_time: Duration,
        end: Resumption,
    ) -> Interruption<'a> {
        let to_load_time = end.load_time.max(self.first_load_time());
        Interruption {
            after: AttemptId { shard: self.shard.id, number },
            worker,
            cause,
            job_times: from..end.job_time.max(from),
            load_times: from_load_time.min(to_load_time)..to_load_time,
            begins_at: 0,
            positions: self.planned.position(from_load_time)..self.planned.position(to_load_time),
            stopped: self.history.stopped,
            planned: self.planned.clone(),
        }
    }

    /// When the load continued: with the first started attempt from `index` on, or else with the
    /// shards into which this one was split.
    fn resumption(&self, index: usize) -> Option<Resumption> {
        if let Some(started) = self.shard.attempts[index..].iter().find_map(|next| next.started) {
            let load_time = self.planned.load_time(started);
            return Some(Resumption { job_time: started.min(self.end), load_time });
        }

        let split_at = self.shard.split_at?;
        let load_time = split_at.min(self.planned.load_time(self.end));
        Some(Resumption { job_time: self.job_time(split_at), load_time })
    }

    fn end_of_history(&self) -> Resumption {
        Resumption { job_time: self.end, load_time: self.planned.load_time(self.end) }
    }

    /// Delays a resumption by the arrivals that it leaves out, because `earlier` attempts may have
    /// sent them ahead of time.
    fn after_skipped_arrivals(&self, end: Resumption, earlier: &[AttemptHistory]) -> Resumption {
        let sent = earlier.iter().map(|attempt| attempt.load_sent).max().unwrap_or_default();
        let skips_any = self.planned.position(sent) > self.planned.position(end.load_time);
        if self.planned.schedule().kind() != LoadKind::Arrivals || !skips_any {
            return end;
        }
        Resumption { job_time: self.job_time(sent).max(end.job_time), load_time: sent }
    }

    /// The fixed iterations that are gone with an attempt. They have no schedule, so the length of
    /// the interruption does not tell. If the load ran out of time in it, all later ones are gone too.
    fn used_iterations(&self, end: &EarlyEnd, is_last: bool) -> Option<Range<u64>> {
        let used = end.used.clone()?;
        if end.is_pooled {
            return Some(used);
        }

        let all = self.planned.schedule().iterations_of(self.slice)?;
        let until = if is_last && self.is_out_of_time { all } else { used.end.min(all) };
        Some(used.start.min(all)..until)
    }

    /// Converts a load time to a job time that is at most the end of the history.
    fn job_time(&self, load_time: Duration) -> Duration {
        self.planned.job_time(load_time).unwrap_or(self.end).min(self.end)
    }
}
