//! Computes gaps, the interruptions of shards, from the state of the ledger.
//!
//! ```text
//! attempt 1 ──────────┤ . . . . gap . . . . ├────────── attempt 2
//!          end of its counted metrics     start
//! ```
//!
//! A gap is reported in *job time*, which counts from the start of the job. Its missing load is
//! computed in *load time*, which counts from the start of the workflow and excludes pauses.
//! Amounts of load are VU-microseconds for looping VUs, and iterations for all other loads.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hyperscale_model::{AttemptNumber, NodeId, PartId, ShardId};
use hyperscale_plan::{Load, LoadKind, Pauses, Plan, ScaleLevel, VuRecord};
use hyperscale_wire::{Gap, GapRange, LoadCause, StopReason};

use crate::scale_history::ScaleHistory;
use crate::state::{Attempt, CloseReason, Part, Shard, State, shard_id};

/// The gaps of a part up to the job time `elapsed`: one for each attempt that was closed early,
/// even if no load is missing because of it.
pub(crate) fn gaps(id: PartId, part: &Part, plan: &Plan, elapsed: Duration) -> Vec<Gap> {
    let mut gaps = Vec::new();
    for ((index, workflow), planned) in part.indexed_workflows().zip(&plan.workflows) {
        let Some(started) = workflow.started else { continue };
        let load_end = part.pauses.job_time(started, planned.load.duration()).unwrap_or(elapsed);
        let end = workflow.ended_at().unwrap_or(elapsed).min(load_end);
        let scale_history = part.scale_histories.get(&index).cloned().unwrap_or_default();

        for (shard_index, shard) in workflow.shards() {
            let timeline = ShardTimeline {
                id: shard_id(id, index, shard_index),
                shard,
                siblings: &workflow.shards,
                load: &planned.load,
                pauses: &part.pauses,
                scaled_to: part.steering.amounts.get(&index).copied(),
                scale_history: &scale_history,
                directed_vus: part.directed_vus.get(&index),
                inherited_at: workflow.resumes_at,
                started,
                end,
                load_end,
            };
            timeline.append_gaps(&mut gaps);
        }
    }
    gaps
}

/// Marks the time after a stop as unwanted, so that users see the gap end with the stop.
///
/// The amount stays as it is. A worker that is cut off does not hear of the stop, and the verdict
/// derives the requests that it may have sent from that amount. The exception is a job that its
/// director ends, which plans no load after the stop. There, the verdict uses the worker's last rate.
pub(crate) fn trim_to_stop(mut gap: Gap, part: &Part, plan: &Plan, stop_limit: Duration) -> Gap {
    let index = gap.shard.workflow;
    let is_cleanup = plan.workflow(index).is_some_and(hyperscale_plan::Workflow::is_cleanup);
    // A cleanup workflow still runs while its part stops.
    let part_deadline = part.ends_by.filter(|_| !is_cleanup);
    let own_deadline = part.workflow(index).and_then(|workflow| workflow.ends_by);
    let Some(deadline) = part_deadline.into_iter().chain(own_deadline).min() else { return gap };

    let stopped_at = deadline.saturating_sub(stop_limit);
    if stopped_at < gap.to
        && let Some(range) = &mut gap.range
    {
        let (from, to) = range.wanted.unwrap_or((gap.from, gap.to));
        range.wanted = Some((from, to.min(stopped_at).max(from)));

        let is_finished = matches!(part.stop, Some((StopReason::Finished, _)));
        if (is_finished || plan.is_ended_by_director())
            && let Some(fraction) = fraction_due_before(stopped_at, &gap, part, plan)
        {
            gap.vu_seconds *= fraction;
        }
    }
    gap
}

/// The fraction of a gap's directed load that was due before the job time `until`.
#[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
fn fraction_due_before(until: Duration, gap: &Gap, part: &Part, plan: &Plan) -> Option<f64> {
    let index = gap.shard.workflow;
    let load = &plan.workflow(index)?.load;
    let workflow = part.workflow(index)?;
    let started = workflow.started?;
    let slice = &workflow.shards.get(usize::from(gap.shard.shard.0))?.slice;
    let record = part.directed_vus.get(&index).cloned().unwrap_or_default();

    let load_time = |at| part.pauses.load_time(started, at);
    let due_until =
        |to| record.due_between(load, slice, load_time(gap.from)..load_time(to), load_time);
    Some(due_until(until.max(gap.from)) as f64 / due_until(gap.to).max(1) as f64)
}

/// For each worker that lost load, the longest time until another worker resumed it; `None` while
/// some of it has not resumed.
pub(crate) fn longest_gaps(state: &State) -> BTreeMap<NodeId, Option<Duration>> {
    let mut by_worker = BTreeMap::new();
    let workflows = state.parts.values().flat_map(|part| &part.workflows);

    for shard in workflows.flat_map(|workflow| &workflow.shards) {
        for (index, attempt) in shard.attempts.iter().enumerate() {
            let Some(closed) = &attempt.closed else { continue };
            let Some(started) = attempt.started else { continue };
            if !matches!(closed.why, CloseReason::Lost(_)) {
                continue;
            }

            let resumed = shard.attempts[index + 1..].iter().find_map(|next| next.started);
            let gap = resumed.map(|resumed| resumed.saturating_sub(closed.until.max(started)));
            let longest = by_worker.entry(attempt.worker).or_insert(gap);
            *longest = longest.zip(gap).map(|(longest, gap)| gap.max(longest));
        }
    }
    by_worker
}

/// A shard of a started workflow, with the times that bound its gaps.
struct ShardTimeline<'a> {
    id: ShardId,
    shard: &'a Shard,
    /// All shards of the workflow.
    siblings: &'a [Shard],
    load: &'a Load,
    pauses: &'a Pauses,
    /// Set if the user has scaled the workflow.
    scaled_to: Option<ScaleLevel>,
    scale_history: &'a ScaleHistory,
    /// Set if a director has taken the workflow over.
    directed_vus: Option<&'a VuRecord>,
    /// Load time from which the workflow continues the load of a lost datacenter.
    inherited_at: Option<Duration>,
    /// Job time at which the workflow started.
    started: Duration,
    /// Job time at which the workflow or its load ended, or the present if neither has.
    end: Duration,
    /// Job time at which the load's duration ends, or the present while a pause leaves that open.
    load_end: Duration,
}

/// The end of a gap, on both clocks.
#[derive(Clone, Copy)]
struct GapEnd {
    job_time: Duration,
    load_time: Duration,
}

/// A gap, before its missing load is scaled and converted for the report.
struct Interruption<'a> {
    /// The attempt that the gap follows; 0 if the gap precedes the first attempt.
    after: AttemptNumber,
    /// The attempt whose worker the report names.
    attempt: &'a Attempt,
    cause: LoadCause,
    job_times: Range<Duration>,
    missing: MissingLoad,
}

/// The size of a gap, and its position in the shard's planned load.
#[derive(Clone, Copy)]
struct MissingLoad {
    /// Estimate of the planned load within the gap.
    amount: u64,
    /// Planned load before the end of the gap.
    until: u64,
}

impl ShardTimeline<'_> {
    fn append_gaps(&self, gaps: &mut Vec<Gap>) {
        // The load of each attempt begins where the previous gap ends.
        let mut begins_at = self.load.due_before(&self.shard.slice, self.shard.begins_at());

        let after_attempts = self
            .shard
            .numbered_attempts()
            .enumerate()
            .filter_map(|(index, (number, _))| self.gap_after_attempt(index, number));
        for interruption in self.gap_before_first_attempt().into_iter().chain(after_attempts) {
            gaps.push(self.to_gap(&interruption, begins_at));
            begins_at = interruption.missing.until;
        }
    }

    /// The gap with which a shard begins if it continues a split shard or a lost datacenter.
    fn gap_before_first_attempt(&self) -> Option<Interruption<'_>> {
        let begins = self.shard.origin?.at;
        // A split is due to the worker that the load has left.
        let attempt =
            self.parent().map_or(self.shard.attempts.first(), |parent| parent.attempts.last())?;
        let from = self.job_time(begins);
        let end = self.resumption(0).unwrap_or_else(|| self.end_of_timeline());
        let is_inherited = self.inherited_at == Some(begins);

        Some(Interruption {
            after: AttemptNumber(0),
            attempt,
            cause: if is_inherited { LoadCause::DatacenterLost } else { LoadCause::Moved },
            job_times: from..end.job_time.max(from),
            missing: MissingLoad {
                until: self.load.due_before(&self.shard.slice, end.load_time.max(begins)),
                amount: self.load.due_between(&self.shard.slice, begins, end.load_time),
            },
        })
    }

    /// The shard from which this one was split. Several shards can be split at the same load time,
    /// so it is the latest earlier one that had this shard's load.
    fn parent(&self) -> Option<&Shard> {
        let begins = self.shard.origin?.at;
        let first_number = self.shard.slice.global(0)?;

        let earlier = self.siblings.get(..usize::from(self.id.shard.0))?;
        earlier
            .iter()
            .rfind(|shard| shard.split_at == Some(begins) && shard.slice.contains(first_number))
    }

    /// The gap that the attempt at `index` has left, if it was closed early.
    fn gap_after_attempt(&self, index: usize, number: AttemptNumber) -> Option<Interruption<'_>> {
        let attempt = &self.shard.attempts[index];
        let later_attempts = &self.shard.attempts[index + 1..];
        let closed = attempt.closed.as_ref()?;

        // A refusal costs nothing if another attempt starts together with the workflow.
        let is_unplaced = matches!(closed.why, CloseReason::Refused(_))
            && later_attempts.iter().all(|later| later.started != Some(self.started));
        // An attempt that finished, was stopped, aborted, or was refused has no `gap_cause`.
        let cause = if is_unplaced { LoadCause::NotPlaced } else { closed.why.gap_cause()? };

        // An attempt that never started only prolongs the previous gap, if there is one. A shard
        // with an `origin` continues earlier load, and has a gap before its first attempt.
        let began = match attempt.started {
            Some(started) => started,
            None if index == 0 && self.shard.origin.is_none() => self.started,
            None => return None,
        };
        // `closed.until` is the job time at which the attempt's counted metrics end.
        let from = closed.until.max(began).min(self.end);
        let resumption = self.resumption(index + 1);
        let end = resumption.unwrap_or_else(|| self.end_of_timeline());

        // A fixed number of iterations has no schedule, so the length of the gap does not tell how
        // many are missing.
        let missing = match self.load.iterations_of(&self.shard.slice) {
            Some(planned) => {
                let is_final = resumption.is_none() && self.end == self.load_end;
                self.missing_iterations(index, planned, is_final)
            }
            None => self.missing_timed_load(index, self.load_time(from)..end.load_time),
        };
        let job_times = from..end.job_time.max(from);
        Some(Interruption { after: number, attempt, cause, job_times, missing })
    }

    /// When the load continued: with the first started attempt from `index` on, or else with the
    /// shards into which this one was split.
    fn resumption(&self, index: usize) -> Option<GapEnd> {
        if let Some(started) = self.shard.attempts[index..].iter().find_map(|next| next.started) {
            return Some(GapEnd {
                job_time: started.min(self.end),
                load_time: self.load_time(started),
            });
        }

        let split_at = self.shard.split_at?;
        Some(GapEnd {
            job_time: self.job_time(split_at),
            load_time: split_at.min(self.load_time(self.end)),
        })
    }

    fn end_of_timeline(&self) -> GapEnd {
        GapEnd { job_time: self.end, load_time: self.load_time(self.end) }
    }

    /// The load that an arrival rate or looping VUs have missed after the attempt at `index`.
    fn missing_timed_load(&self, index: usize, load_times: Range<Duration>) -> MissingLoad {
        let Shard { slice, attempts, .. } = self.shard;
        let from = load_times.start.max(self.shard.begins_at());
        let mut to = load_times.end.max(self.shard.begins_at());

        // The next attempt leaves out the arrivals that this one may have sent.
        if self.load.kind() == LoadKind::Arrivals && index + 1 < attempts.len() {
            to = to.max(Shard::load_sent_by(&attempts[..=index]));
        }

        MissingLoad {
            until: self.load.due_before(slice, to),
            amount: self.load.due_between(slice, from, to),
        }
    }

    /// For a shard with `planned` iterations, those that the attempt at `index` may have used but
    /// has not reported. If the load's duration ended in the gap (`is_final`), all later iterations
    /// are missing too.
    fn missing_iterations(&self, index: usize, planned: u64, is_final: bool) -> MissingLoad {
        let attempts = &self.shard.attempts;
        let attempt = &attempts[index];

        // A shard has no fixed share of iterations that come from a work pool. Only those that the
        // attempt has kept are lost with it.
        let is_drawn = attempt.held.is_some() && matches!(self.load, Load::SharedIterations { .. });
        let limit = if is_drawn { u64::MAX } else { planned };
        let used_by = |attempts| Shard::iterations_used_by(attempts, self.load).min(limit);

        let until = if is_final && !is_drawn { planned } else { used_by(&attempts[..=index]) };
        let reported = attempt.closed.as_ref().map_or(0, |closed| closed.iterations);
        MissingLoad { until, amount: until.saturating_sub(used_by(&attempts[..index]) + reported) }
    }

    /// Builds the report of a gap. `begins_at` is the planned load before the gap's attempt.
    #[expect(clippy::cast_precision_loss, reason = "VU-seconds are shown with one decimal")]
    fn to_gap(&self, interruption: &Interruption<'_>, begins_at: u64) -> Gap {
        let Range { start: from, end: to } = interruption.job_times;
        let directed = self.directed_load(from..to);
        let scale = if directed.is_some() { 1.0 } else { self.mean_scale(from..to) };
        let missing = directed.unwrap_or(interruption.missing.amount) as f64 * scale;
        let wanted = match directed {
            Some(amount) => (amount == 0).then_some((from, from)),
            None => self.wanted_period(from..to),
        };

        let is_in_vu_micros = self.load.kind() == LoadKind::Looping;
        let has_fixed_iterations = self.load.kind() == LoadKind::Iterations;

        Gap {
            shard: self.id,
            from,
            to,
            starts: if is_in_vu_micros { 0 } else { round_count(missing) },
            vu_seconds: if is_in_vu_micros { missing / 1e6 } else { 0.0 },
            cause: interruption.cause,
            worker: interruption.attempt.worker,
            worker_name: interruption.attempt.worker_name.clone(),
            range: Some(GapRange {
                attempt: interruption.after,
                begins_at,
                until: interruption.missing.until,
                scale,
                vus: has_fixed_iterations.then(|| self.load.cores_max(&self.shard.slice)),
                wanted,
            }),
        }
    }

    /// The shard's load in a range of job time, if a director had taken over by its end.
    #[expect(clippy::cast_precision_loss, reason = "the scaled load is an estimate")]
    fn directed_load(&self, job_times: Range<Duration>) -> Option<u64> {
        let record = self.directed_vus?;
        let takeover = record.start()?.max(job_times.start);
        if job_times.end < takeover {
            return None;
        }

        let due_between = |from, to| {
            let load_times = self.load_time(from)..self.load_time(to);
            record.due_between(self.load, &self.shard.slice, load_times, |at| self.load_time(at))
        };
        let planned = due_between(job_times.start, takeover);
        let scaled = round_count(planned as f64 * self.mean_scale(job_times.start..takeover));
        Some(scaled + due_between(takeover, job_times.end))
    }

    /// A range of job time without the periods at its ends in which the shard was scaled to
    /// nothing; `None` if there are no such periods.
    fn wanted_period(&self, job_times: Range<Duration>) -> Option<(Duration, Duration)> {
        let Range { start, end } = job_times;
        let mut periods = self.scale_history.periods(job_times, self.scaled_to);
        periods.retain(|(period, level)| {
            let [from, to] = [period.start, period.end].map(|at| self.load_time(at));
            self.scale_between(*level, from, to) > 0.0
        });

        let from = periods.first().map_or(start, |(period, _)| period.start);
        let to = periods.last().map_or(start, |(period, _)| period.end);
        (from != start || to != end).then_some((from, to))
    }

    /// The ratio of scaled to planned load over a range of job time.
    #[expect(clippy::cast_precision_loss, reason = "the amounts only serve as weights")]
    fn mean_scale(&self, job_times: Range<Duration>) -> f64 {
        let mut planned = 0.0;
        let mut scaled = 0.0;
        for (period, level) in self.scale_history.periods(job_times, self.scaled_to) {
            let from = self.load_time(period.start);
            let to = self.load_time(period.end);

            // An empty gap needs a scale too, so no weight is zero.
            let weight = self.load.due_between(&self.shard.slice, from, to).max(1) as f64;
            planned += weight;
            scaled += weight * self.scale_between(level, from, to);
        }
        scaled / planned
    }

    /// The ratio of scaled to planned load, measured in the middle between two load times.
    #[expect(clippy::cast_precision_loss, reason = "numbers of VUs")]
    fn scale_between(&self, level: Option<ScaleLevel>, from: Duration, to: Duration) -> f64 {
        let Some(amount) = level else { return 1.0 };
        let middle = from + to.saturating_sub(from) / 2;

        let planned_vus = self.load.scaled_vus_at(middle, None).unwrap_or(0);
        if planned_vus == 0 {
            return amount.share();
        }
        let scaled_vus = self.load.scaled_vus_at(middle, Some(amount)).unwrap_or(0);

        // VUs cannot be divided, so scaling may leave one shard all of its VUs and another none.
        let slice = &self.shard.slice;
        match slice.count(u64::from(planned_vus)) {
            0 => f64::from(scaled_vus) / f64::from(planned_vus),
            planned_here => slice.count(u64::from(scaled_vus)) as f64 / planned_here as f64,
        }
    }

    fn load_time(&self, job_time: Duration) -> Duration {
        self.pauses.load_time(self.started, job_time)
    }

    /// Converts a load time to a job time that is at most the end of the timeline.
    fn job_time(&self, load_time: Duration) -> Duration {
        self.pauses.job_time(self.started, load_time).unwrap_or(self.end).min(self.end)
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a share of a count")]
fn round_count(count: f64) -> u64 {
    count.round() as u64
}
