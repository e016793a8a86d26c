//! Compares the gaps in a job's result with the times in which its attempts really ran.
//!
//! All durations count from the start of the job. No node can know for how long a worker kept
//! sending after its metrics stopped arriving. So if links or managers failed around that time, a
//! gap may begin as early as the end of the metrics that a gate has acknowledged, unless the
//! worker has returned in time to report when it stopped.

use std::ops::Range;
use std::time::Duration;

use hyperscale_gate::state::Job;
use hyperscale_metrics::LoadCause;
use hyperscale_model::{AttemptId, JobId, PartIndex, ShardId, ShardIndex, WorkflowIndex};
use hyperscale_plan::{Load, Steering};
use hyperscale_results::{GapView, JobResult};

use super::activity::RunSpan;
use super::{AttemptTruth, Oracle, WorldView};
use crate::invariant::{CheckResult, violation};

/// One metrics window, one step of the modeled engine, and the delay of a message.
const TOLERANCE: Duration = Duration::from_millis(1_300);
/// A fault within this time of an attempt's end can lose its last metrics.
const FAULT_REACH: Duration = Duration::from_secs(15);
/// Time for the notice of a worker that has returned to reach a gate.
const NOTICE_TIME: Duration = Duration::from_secs(5);
/// Slices that overlap have one of this many first numbers in common.
const SAMPLE_NUMBERS: u64 = 1_000;

/// An attempt that has run.
#[derive(Clone, Copy)]
struct RanAttempt<'a> {
    id: AttemptId,
    truth: &'a AttemptTruth,
    span: RunSpan,
}

/// The truth and the report about one workflow.
struct GapCheck<'a> {
    oracle: &'a Oracle,
    world: WorldView<'a>,
    job: &'a Job,
    load: &'a Load,
    attempts: Vec<RanAttempt<'a>>,
    /// In the order of their starts.
    gaps: Vec<&'a GapView>,
}

impl Oracle {
    /// Checks the gaps of a job that has just ended.
    pub(super) fn check_gaps(
        &self,
        world: WorldView<'_>,
        id: JobId,
        job: &Job,
        result: &JobResult,
    ) -> CheckResult {
        for (planned, workflow) in result.plan.workflows.iter().zip((0..).map(WorkflowIndex)) {
            let attempts = self
                .attempts_of(id)
                .filter(|(id, _)| id.shard.workflow == workflow)
                .filter_map(|(&id, truth)| Some(RanAttempt { id, truth, span: truth.span? }))
                .collect();
            let gaps = result.summary.gaps.iter().filter(|gap| gap.workflow == planned.name);
            let check = GapCheck {
                oracle: self,
                world,
                job,
                load: &planned.load,
                attempts,
                gaps: gaps.collect(),
            };

            // An attempt that waits for a lease does not end, and no worker is to blame for it.
            let lease_waits = [LoadCause::NoLeader, LoadCause::RowsLate];
            for gap in check.gaps.iter().filter(|gap| !lease_waits.contains(&gap.cause)) {
                let part = PartIndex(gap.datacenter);
                let shard = ShardId { job: id, part, workflow, shard: ShardIndex(gap.shard) };
                check.check_nothing_ran(shard, gap)?;
                check.check_worker(shard, gap)?;
            }
            check.attempts.iter().try_for_each(|attempt| check.check_reported(attempt))?;
        }
        Ok(())
    }
}

impl GapCheck<'_> {
    /// GAP-1: the worker that a gap names stopped at the gap's start, or never began its attempt.
    fn check_worker(&self, shard: ShardId, gap: &GapView) -> CheckResult {
        let needs_no_name = matches!(gap.cause, LoadCause::DatacenterLost | LoadCause::Moved);
        // `BestEffort` is the loss of a datacenter that the test accepts. The gates know no worker
        // for a shard that had not reported by then.
        if gap.worker.is_empty() && (needs_no_name || gap.cause == LoadCause::BestEffort) {
            return Ok(());
        }

        // If a lost shard is split, the new shards continue its gap, whose worker is checked too.
        let is_continued = |earlier: &&GapView| {
            earlier.datacenter == gap.datacenter
                && earlier.shard < gap.shard
                && earlier.worker == gap.worker
                && earlier.to_ms == gap.from_ms
        };
        if gap.cause == LoadCause::Moved && self.gaps.iter().any(is_continued) {
            return Ok(());
        }

        let from = period_of(gap).start;
        let mut of_worker = (self.oracle.committed.iter())
            .flat_map(|facts| facts.assignments())
            .filter(|(_, worker)| worker.to_string() == gap.worker);
        let has_stopped = of_worker.any(|(id, _)| {
            let Some(ran) = self.attempts.iter().find(|ran| ran.id == id) else {
                return id.shard == shard;
            };
            // A shard that continues others begins with a gap that one of them has left.
            (id.shard == shard || needs_no_name)
                && from + TOLERANCE >= self.known_until(ran)
                && (from <= ran.span.until + TOLERANCE || self.may_have_idled(ran))
        });

        if !has_stopped {
            return Err(violation!(
                GapNamesWorker,
                "{shard} has {gap:?}, but that worker did not stop then: {}",
                self.describe_attempts()
            ));
        }
        Ok(())
    }

    /// GAP-2: a gap is not longer than the interruption.
    fn check_nothing_ran(&self, shard: ShardId, gap: &GapView) -> CheckResult {
        let period = period_of(gap);
        for ran in self.attempts.iter().filter(|ran| ran.id.shard == shard) {
            let overlap_from = period.start.max(ran.span.skipped_until);
            if period.end.min(self.known_until(ran)) > overlap_from + TOLERANCE {
                return Err(violation!(
                    GapTimes,
                    "{shard} has {gap:?}, but ran in that time: {}",
                    self.describe_attempts()
                ));
            }
        }
        Ok(())
    }

    /// GAP-2: gaps cover the time from the loss of an attempt to the start of its successor.
    fn check_reported(&self, lost: &RanAttempt<'_>) -> CheckResult {
        let successors = self.attempts.iter().filter(|next| self.continues(lost, next));
        let Some(next) = successors.min_by_key(|next| next.span.from) else { return Ok(()) };

        // A handover in which no load was due is not shown. A lost datacenter reports nothing.
        let is_handover = self.oracle.committed.iter().any(|facts| facts.has_ended(lost.id));
        let (_, end) = &self.job.parts[usize::from(next.id.shard.part.0)];
        if is_handover || self.may_have_idled(lost) || end.as_ref().is_none_or(|end| end.is_missing)
        {
            return Ok(());
        }

        let is_same_shard = lost.id.shard == next.id.shard;
        let stopped = if is_same_shard { lost.span.until } else { lost.span.sending_until };
        let mut covered_until = stopped;
        for gap in &self.gaps {
            let is_of_shard =
                gap.datacenter == lost.id.shard.part.0 && gap.shard == lost.id.shard.shard.0;
            let period = period_of(gap);
            if (is_of_shard || !is_same_shard) && period.start <= covered_until + TOLERANCE {
                covered_until = covered_until.max(period.end);
            }
        }

        // A successor that starts when the load is over ends no interruption.
        let has_resumed = next.span.sending_until > next.span.from;
        if has_resumed && next.span.from > covered_until + TOLERANCE {
            return Err(violation!(
                GapTimes,
                "the load of {} stood still from {stopped:?} to {:?}, but the gaps are {:?}",
                lost.id,
                next.span.from,
                self.gaps
            ));
        }
        Ok(())
    }

    /// Whether `next` sends load that `earlier` had, in the same datacenter or in its substitute.
    fn continues(&self, earlier: &RanAttempt<'_>, next: &RanAttempt<'_>) -> bool {
        let part = earlier.id.shard.part;
        let substitute = self.job.successor(part).map(|(substitute, _)| substitute);
        let is_common =
            |number| earlier.truth.slice.contains(number) && next.truth.slice.contains(number);

        next.id > earlier.id
            && (next.id.shard.part == part || Some(next.id.shard.part) == substitute)
            && (0..SAMPLE_NUMBERS).any(is_common)
    }

    /// Whether the client has ever paused an attempt's load, has scaled it to nothing, or has never
    /// given it a VU. Gaps leave such times out.
    fn may_have_idled(&self, ran: &RanAttempt<'_>) -> bool {
        let ShardId { job, workflow, .. } = ran.id.shard;
        let starts_without_vus = matches!(self.load, Load::ExternallyControlled { vus: 0, .. });
        let sets_level = |steering: &Steering| steering.amounts.contains_key(&workflow);
        if starts_without_vus && !self.oracle.steerings_of(job).any(sets_level) {
            return true;
        }

        let is_idle = |steering: &Steering| {
            let Some(&level) = steering.amounts.get(&workflow) else { return false };
            let mut times = (0..self.load.duration().as_secs()).map(Duration::from_secs);
            level.share() == 0.0
                || times.any(|at| {
                    let vus = self.load.scaled_vus_at(at, Some(level));
                    vus.is_some_and(|vus| ran.truth.slice.count(vus.into()) == 0)
                })
        };
        self.oracle.steerings_of(job).any(|steering| steering.is_paused || is_idle(steering))
    }

    /// The time until which the cluster must know that an attempt was sending.
    fn known_until(&self, ran: &RanAttempt<'_>) -> Duration {
        let RunSpan { from, sending_until, stopped_at, .. } = ran.span;
        let disturbed_until = self.oracle.faults.last_disturbance_end(stopped_at + FAULT_REACH);
        if disturbed_until.is_none_or(|until| until + FAULT_REACH < stopped_at)
            || self.has_returned(ran)
        {
            return sending_until;
        }

        let acknowledged = ran.truth.reported.get(&ran.truth.acknowledged);
        let windows = acknowledged.map_or(0, |last| last.delta.window + u64::from(last.delta.span));
        let metrics_end = self.oracle.window * u32::try_from(windows).unwrap_or(u32::MAX);
        metrics_end.max(from).min(sending_until)
    }

    /// Whether an attempt's worker has outlived its lease, and has since had the time to tell a
    /// healthy cluster when it stopped.
    fn has_returned(&self, ran: &RanAttempt<'_>) -> bool {
        let WorldView { now, hosts, .. } = self.world;
        let Some((worker, boot)) = ran.truth.runs_on else { return false };
        let Some(&returned_at) = self.oracle.available_since.get(&worker) else { return false };

        hosts[&worker].boot == boot
            && ran.span.until > ran.span.sending_until
            && (ran.span.stopped_at..ran.span.stopped_at + FAULT_REACH).contains(&returned_at)
            && now > returned_at + NOTICE_TIME
            && self.oracle.faults.last_disturbance_end(now) <= Some(returned_at)
    }

    fn describe_attempts(&self) -> String {
        let describe = |RanAttempt { id, truth, span }: &RanAttempt<'_>| {
            let RunSpan { from, sending_until, until, .. } = span;
            let worker = truth.runs_on.map(|(worker, _)| worker.to_string()).unwrap_or_default();
            format!("\n  {id} on {worker}: {from:?} to {sending_until:?}, ended at {until:?}")
        };
        self.attempts.iter().map(describe).collect()
    }
}

const fn period_of(gap: &GapView) -> Range<Duration> {
    Duration::from_millis(gap.from_ms)..Duration::from_millis(gap.to_ms)
}
