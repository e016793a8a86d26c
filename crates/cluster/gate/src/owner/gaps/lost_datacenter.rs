//! The gaps of a datacenter that was given up, which its own leader can no longer report.
//!
//! Each of its shards has one gap, from the end of its metrics until another datacenter sends the
//! load, or else until the planned end of the load.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{LoadCause, WorkerLabel};
use hyperscale_model::{AttemptId, AttemptNumber, PartIndex, ShardId, ShardIndex, WorkflowIndex};
use hyperscale_plan::{Load, LoadKind};
use hyperscale_wire::{Gap, GapRange, InheritedProgress, WorkflowReport};

use super::{GapEvidence, preceding_attempt};
use crate::owner::OwnedJob;
use crate::statistics::ReportedRun;

/// A started workflow in a datacenter that was given up.
pub(super) struct LostWorkflow<'a> {
    /// Identifies the part and the workflow.
    pub(super) first_shard: ShardId,
    pub(super) load: &'a Load,
    /// The job time at which the workflow started.
    pub(super) started: Duration,
    pub(super) cause: LoadCause,
}

impl LostWorkflow<'_> {
    /// Stands for the time before the first attempt, and sorts before all attempts.
    const fn attempt_zero(&self) -> AttemptId {
        AttemptId { shard: self.first_shard, number: AttemptNumber(0) }
    }

    fn includes(&self, shard: ShardId) -> bool {
        shard.part == self.first_shard.part && shard.workflow == self.first_shard.workflow
    }
}

/// The last that is known of a shard.
struct SilentShard {
    attempt: AttemptId,
    worker: Option<WorkerLabel>,
    since: Duration,
    /// Its planned load so far. Gates do not know the slices of shards, so this replaces them.
    weight: u64,
}

/// The end of a lost workflow's gaps.
struct OutageEnd {
    at: Duration,
    /// The load that the next datacenter has missed between its takeover and its start.
    missed_by_successor: u64,
}

impl OwnedJob {
    /// Adds the gaps of all lost datacenters to those that leaders have reported.
    pub(super) fn add_lost_datacenters(&self, evidence: GapEvidence<'_>, gaps: &mut Vec<Gap>) {
        // The leader that continues the load can only name its own, healthy workers.
        for gap in gaps.iter_mut().filter(|gap| gap.cause == LoadCause::DatacenterLost) {
            gap.worker = Gap::NO_WORKER;
            gap.worker_name.clear();
        }

        // A loss absorbs the first gaps of its successor, which may be lost too and needs them.
        let reported = gaps.clone();
        let job = evidence.job;
        for part in job.current_parts().filter(|part| job.is_given_up(*part)) {
            for workflow in (0..).map(WorkflowIndex).take(self.plan.workflows.len()) {
                if let Some(lost) = self.lost_workflow(part, workflow) {
                    self.add_outage(evidence, &lost, &reported, gaps);
                }
            }
        }
    }

    /// `None` if the workflow has no period in which its load was due.
    pub(super) fn lost_workflow(
        &self,
        part: PartIndex,
        workflow: WorkflowIndex,
    ) -> Option<LostWorkflow<'_>> {
        let load = &self.plan.workflow(workflow)?.load;

        // A later phase that only the other datacenters have started was due here at the same time.
        let own_start = self.workflow_report(part, workflow).and_then(|report| report.started);
        let started = own_start.or_else(|| self.workflow_start(usize::from(workflow.0)))?;

        let job = self.reports().next()?.part.job;
        let first_shard = ShardId { job, part, workflow, shard: ShardIndex(0) };
        let cause =
            self.plan.run.best_effort.map_or(LoadCause::DatacenterLost, |_| LoadCause::BestEffort);
        Some(LostWorkflow { first_shard, load, started, cause })
    }

    fn workflow_report(&self, part: PartIndex, workflow: WorkflowIndex) -> Option<&WorkflowReport> {
        self.report(usize::from(part.0))?.workflows.get(usize::from(workflow.0))
    }

    /// The attempts of a workflow that have reported metrics.
    pub(super) fn runs_of<'a>(
        &'a self,
        lost: &'a LostWorkflow<'a>,
    ) -> impl Iterator<Item = ReportedRun<'a>> {
        let runs = self.statistics.runs_from(lost.attempt_zero());
        runs.take_while(move |run| lost.includes(run.attempt.shard))
    }

    fn add_outage(
        &self,
        evidence: GapEvidence<'_>,
        lost: &LostWorkflow<'_>,
        reported: &[Gap],
        gaps: &mut Vec<Gap>,
    ) {
        // Until the job ends, a cleanup part may still take over a workflow that runs once.
        if matches!(lost.load, Load::Once { .. }) && evidence.accounts.is_none() {
            return;
        }

        let shards = self.silent_shards(evidence, lost, reported);
        let Some(since) = shards.iter().map(|shard| shard.since).min() else { return };
        let Some(end) = self.take_outage_end(evidence, lost, gaps) else { return };

        let mut amount_left = match remainder(evidence, lost.first_shard, lost.cause) {
            Some(0) if end.missed_by_successor == 0 => return,
            Some(exact) => exact + end.missed_by_successor,
            None => self.wanted_between(evidence, lost, since, end.at),
        };
        // A fixed number of iterations has no schedule, so its estimate is always zero.
        if amount_left == 0 && lost.load.kind() != LoadKind::Iterations {
            return;
        }

        let mut weight_left: u128 = shards.iter().map(|shard| u128::from(shard.weight)).sum();
        for shard in shards {
            let share = u128::from(amount_left) * u128::from(shard.weight) / weight_left;
            let amount = u64::try_from(share).unwrap_or(amount_left);
            amount_left -= amount;
            weight_left -= u128::from(shard.weight);

            let wanted = self.wanted_period(evidence.job, lost, shard.since..end.at);
            let gap = shard.into_gap(end.at, lost.cause, wanted);
            gaps.push(gap.with_amount(lost.load.kind(), amount));
        }
    }

    /// The shards that were running, or waiting for a worker, when their datacenter fell silent.
    fn silent_shards(
        &self,
        evidence: GapEvidence<'_>,
        lost: &LostWorkflow<'_>,
        reported: &[Gap],
    ) -> Vec<SilentShard> {
        let ShardId { part, workflow, .. } = lost.first_shard;
        // A datacenter that returns too late reports an end too, so the final account decides.
        let ended = self.workflow_report(part, workflow).and_then(|report| report.ended);
        if ended.is_some() && evidence.accounts.is_none() {
            return Vec::new();
        }

        // For each attempt, this has what follows it; `None` if its shard needs no other attempt.
        let mut after_attempts = BTreeMap::new();
        for run in self.runs_of(lost) {
            // In a handover, the replacement starts before the leader reports a gap.
            let latest = self.last_known_attempt(run.attempt);
            let was_replaced = latest != run.attempt;
            let shard = SilentShard {
                attempt: latest,
                worker: run.worker.filter(|_| !was_replaced).cloned(),
                since: run.until,
                weight: run.position.max(1),
            };
            after_attempts.insert(run.attempt, (was_replaced || !run.has_ended).then_some(shard));
        }

        for gap in reported.iter().filter(|gap| lost.includes(gap.shard)) {
            if let Some(attempt) = preceding_attempt(gap) {
                // The load of an attempt that was moved continues in new shards.
                let was_split = gap.cause == LoadCause::Moved && attempt.number.0 > 0;
                let weight = gap.range.map_or(1, |range| range.until.max(1));
                let latest = self.last_known_attempt(attempt);
                let shard = SilentShard { attempt: latest, worker: None, since: gap.to, weight };
                after_attempts.insert(attempt, (!was_split).then_some(shard));
            }
        }

        if after_attempts.is_empty() {
            let Some(since) = first_due_time(evidence, lost) else { return Vec::new() };
            return vec![SilentShard {
                attempt: self.last_known_attempt(lost.attempt_zero()),
                worker: None,
                since,
                weight: 1,
            }];
        }

        let mut latest = BTreeMap::new();
        for (attempt, shard) in after_attempts {
            latest.insert(attempt.shard, shard);
        }
        latest.into_values().flatten().collect()
    }

    /// The attempt that sent a shard's load last: `reported`, or a later one that is known only from
    /// its worker's notice. An attempt that starts just before the loss sends load for a whole
    /// lease, without metrics.
    fn last_known_attempt(&self, reported: AttemptId) -> AttemptId {
        self.statistics.last_active_attempt(reported).unwrap_or(reported)
    }

    /// Finds the end of an outage, and removes the gaps with which the next datacenter begins,
    /// because they belong to it. `None` if that datacenter runs the workflow from its start.
    fn take_outage_end(
        &self,
        evidence: GapEvidence<'_>,
        lost: &LostWorkflow<'_>,
        gaps: &mut Vec<Gap>,
    ) -> Option<OutageEnd> {
        let ShardId { part, workflow, .. } = lost.first_shard;
        let load_end = self.planned_end(evidence, lost);
        let handover = evidence.job.successor(part).and_then(|(successor, inherited)| {
            Some((successor, inherited.get(usize::from(workflow.0))?))
        });
        let (successor, takeover) = match handover {
            Some((_, InheritedProgress::Waiting)) => return None,
            Some((next, InheritedProgress::Running { started, at })) => (next, *started + *at),
            Some((_, InheritedProgress::Ended { .. })) | None => {
                return Some(OutageEnd { at: load_end, missed_by_successor: 0 });
            }
        };

        let cause = LoadCause::DatacenterLost;
        let is_first_gap = |gap: &mut Gap| {
            gap.shard.part == successor && gap.shard.workflow == workflow && gap.cause == cause
        };
        let first_gaps: Vec<Gap> = gaps.extract_if(.., is_first_gap).collect();
        if let Some(at) = first_gaps.iter().map(|gap| gap.to).max() {
            let missed_by_successor = first_gaps.iter().map(Gap::amount).sum();
            return Some(OutageEnd { at, missed_by_successor });
        }
        if evidence.job.is_given_up(successor) {
            return Some(OutageEnd { at: takeover, missed_by_successor: 0 });
        }

        // The next datacenter has found no cores for the workflow.
        let ended = self.workflow_report(successor, workflow).and_then(|report| report.ended);
        let missed = remainder(evidence, ShardId { part: successor, ..lost.first_shard }, cause);
        Some(OutageEnd {
            at: ended.map_or(load_end, |ended| ended.min(load_end)),
            missed_by_successor: missed.unwrap_or(0),
        })
    }

    /// The job time at which the load would have ended. While the job runs, it is at most the
    /// present.
    fn planned_end(&self, evidence: GapEvidence<'_>, lost: &LostWorkflow<'_>) -> Duration {
        let pauses = self.pauses_of(evidence.job, lost.first_shard.part);
        let end = pauses.job_time(lost.started, lost.load.duration()).unwrap_or(evidence.now);

        // The duration of a fixed number of iterations is only a limit, and a director can end
        // a load early.
        let is_open = evidence.accounts.is_none()
            || lost.load.kind() == LoadKind::Iterations
            || self.is_open_ended(evidence.job);
        if is_open { end.min(evidence.now) } else { end }
    }

    /// The datacenter's load between two job times, after scaling.
    fn wanted_between(
        &self,
        evidence: GapEvidence<'_>,
        lost: &LostWorkflow<'_>,
        from: Duration,
        to: Duration,
    ) -> u64 {
        let pauses = self.pauses_of(evidence.job, lost.first_shard.part);
        let [from, to] = [from.min(to), to].map(|at| pauses.load_time(lost.started, at));
        self.wanted_load(evidence.job, lost, from..to)
    }
}

impl SilentShard {
    /// The shard's gap, still without an amount.
    fn into_gap(self, to: Duration, cause: LoadCause, wanted: Option<(Duration, Duration)>) -> Gap {
        let worker = self.worker.unwrap_or(WorkerLabel { id: Gap::NO_WORKER, name: String::new() });
        // The account never reads this gap, so its range needs no positions.
        let attempt = self.attempt.number;
        let range = GapRange { attempt, begins_at: 0, until: 0, scale: 1.0, vus: None, wanted };

        Gap {
            shard: self.attempt.shard,
            from: self.since.min(to),
            to,
            starts: 0,
            vu_seconds: 0.0,
            cause,
            worker: worker.id,
            worker_name: worker.name,
            range: Some(range),
        }
    }
}

/// The job time from which the datacenter had to send a workflow's load; `None` if the workflow had
/// ended before the datacenter took over from another one.
fn first_due_time(evidence: GapEvidence<'_>, lost: &LostWorkflow<'_>) -> Option<Duration> {
    let ShardId { part, workflow, .. } = lost.first_shard;
    let continues = evidence.job.target(part)?.continues.as_ref();

    match continues.and_then(|(_, inherited)| inherited.get(usize::from(workflow.0))) {
        Some(InheritedProgress::Ended { .. }) => None,
        Some(InheritedProgress::Running { started, at }) => Some(*started + *at),
        Some(InheritedProgress::Waiting) | None => Some(lost.started),
    }
}

/// The load that a shard's workflow and datacenter have missed for a cause, outside the reported
/// gaps; `None` while the job runs.
fn remainder(evidence: GapEvidence<'_>, shard: ShardId, cause: LoadCause) -> Option<u64> {
    let (_, loads) = evidence.accounts?.parts.iter().find(|(part, _)| *part == shard.part)?;
    let load = loads.get(usize::from(shard.workflow.0))?;
    Some(load.missing_outside_gaps(cause))
}
