//! The gaps of a datacenter that was given up.
//!
//! Each of its shards has one gap, from the end of its metrics until another datacenter sends the
//! load, or else until the planned end of the load. Together they have the rest of its account.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{LoadCause, WorkerLabel};
use hyperscale_model::AttemptId;
use hyperscale_plan::{Load, LoadKind};
use hyperscale_record::{PartRecord, PartRole};
use hyperscale_wire::InheritedProgress;

use super::account::{Accounts, RunAccount};
use super::facts::{Facts, JobProgress};
use super::interruptions::Gap;

/// A started workflow in a datacenter that was given up.
struct LostRun<'a> {
    facts: &'a Facts<'a>,
    accounts: &'a Accounts<'a>,
    part: &'a PartRecord<'a>,
    run: &'a RunAccount<'a>,
    started: Duration,
}

/// The last that is known of a shard.
struct SilentShard<'a> {
    attempt: AttemptId,
    worker: Option<&'a WorkerLabel>,
    since: Duration,
    /// Its scheduled load so far, which stands for its slice. Leaders report the slices only of
    /// interrupted shards.
    weight: u64,
}

/// The end of a lost run's gaps.
struct OutageEnd {
    at: Duration,
    /// The load that the next datacenter has missed between its takeover and its start.
    missed_by_successor: u64,
}

/// Adds the gaps of all lost datacenters to those of interruptions.
pub(super) fn add_lost_datacenters<'a>(
    facts: &'a Facts<'a>,
    accounts: &'a Accounts<'a>,
    gaps: &mut Vec<Gap<'a>>,
) {
    for run in accounts.runs() {
        let part =
            facts.part(run.part).filter(|part| part.role == PartRole::Load && part.is_given_up());
        if let Some((part, started)) = part.zip(run.started) {
            LostRun { facts, accounts, part, run, started }.add_gaps(gaps);
        }
    }
}

impl<'a> LostRun<'a> {
    fn add_gaps(&self, gaps: &mut Vec<Gap<'a>>) {
        let planned = &self.run.planned;
        let is_running = self.facts.progress == JobProgress::Running;

        // Until the job ends, a cleanup part may still take over a workflow that runs once. And a
        // datacenter that returns too late reports an end, so only the final account can decide.
        let report = self.part.workflow_report(self.run.workflow);
        let has_ended = report.is_some_and(|report| report.ended.is_some());
        if is_running && (has_ended || matches!(planned.schedule(), Load::Once { .. })) {
            return;
        }

        let shards = self.silent_shards();
        let Some(since) = shards.iter().map(|shard| shard.since).min() else { return };
        let Some(end) = self.take_outage_end(gaps) else { return };

        let cause = self.facts.lost_datacenter_cause();
        let mut amount_left = if is_running {
            planned.demand(planned.load_time(since)..planned.load_time(end.at)).wanted
        } else {
            self.run.missing_outside_interruptions(cause) + end.missed_by_successor
        };
        // A fixed number of iterations has no schedule, so its missing amount is unknown until then.
        if amount_left == 0 && !(is_running && planned.schedule().kind() == LoadKind::Iterations) {
            return;
        }

        let mut weight_left: u128 = shards.iter().map(|shard| u128::from(shard.weight)).sum();
        for SilentShard { attempt, worker, since, weight } in shards {
            let share = u128::from(amount_left) * u128::from(weight) / weight_left;
            let amount = u64::try_from(share).unwrap_or(amount_left);
            amount_left -= amount;
            weight_left -= u128::from(weight);

            let job_times = since.min(end.at)..end.at;
            gaps.push(Gap {
                after: attempt,
                worker,
                cause,
                job_times,
                amount,
                stopped: None,
                planned,
            });
        }
    }

    /// The shards that were running, or waiting for a worker, when their datacenter fell silent.
    fn silent_shards(&self) -> Vec<SilentShard<'a>> {
        // For each attempt, this has what follows it; `None` if its shard needs no other attempt.
        let mut after_attempts = BTreeMap::new();
        for (id, progress) in self.facts.attempts_of(self.run.key()) {
            // In a handover, the replacement starts before the leader reports an interruption.
            let latest = self.last_known_attempt(id);
            let was_replaced = latest != id;
            let shard = SilentShard {
                attempt: latest,
                worker: progress.worker.as_ref().filter(|_| !was_replaced),
                since: progress.until,
                weight: progress.reported.range_end().max(1),
            };
            after_attempts.insert(id, (was_replaced || !progress.has_ended).then_some(shard));
        }

        for (interruption, _) in &self.run.interruptions {
            // The load of an attempt that was moved continues in new shards.
            let was_split =
                interruption.cause == LoadCause::Moved && interruption.after.number.0 > 0;
            let shard = SilentShard {
                attempt: self.last_known_attempt(interruption.after),
                worker: None,
                since: interruption.job_times.end,
                weight: interruption.positions.end.max(1),
            };
            after_attempts.insert(interruption.after, (!was_split).then_some(shard));
        }

        if after_attempts.is_empty() {
            let attempt = self.last_known_attempt(self.facts.attempt_zero(self.run.key()));
            let since = self.started + self.run.load_times.start;
            return vec![SilentShard { attempt, worker: None, since, weight: 1 }];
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
        (self.facts.measured.last_active.range(reported..))
            .take_while(|(attempt, _)| attempt.shard == reported.shard)
            .max_by_key(|(_, at)| **at)
            .map_or(reported, |(attempt, _)| *attempt)
    }

    /// Finds the end of the outage, and removes the gaps with which the next datacenter begins,
    /// because they belong to it. `None` if that datacenter runs the workflow from its start.
    fn take_outage_end(&self, gaps: &mut Vec<Gap<'a>>) -> Option<OutageEnd> {
        let workflow = self.run.workflow;
        let load_end = self.planned_end();
        let (successor, takeover) = match self.facts.successor(self.run.key()) {
            Some((_, InheritedProgress::Waiting)) => return None,
            Some((next, InheritedProgress::Running { started, at })) => (next, *started + *at),
            Some((_, InheritedProgress::Ended { .. })) | None => {
                return Some(OutageEnd { at: load_end, missed_by_successor: 0 });
            }
        };

        let cause = LoadCause::DatacenterLost;
        let is_first_gap = |gap: &mut Gap<'_>| {
            let shard = gap.after.shard;
            shard.part == successor.index && shard.workflow == workflow && gap.cause == cause
        };
        let first_gaps: Vec<Gap<'_>> = gaps.extract_if(.., is_first_gap).collect();
        if let Some(at) = first_gaps.iter().map(|gap| gap.job_times.end).max() {
            let missed_by_successor = first_gaps.iter().map(|gap| gap.amount).sum();
            return Some(OutageEnd { at, missed_by_successor });
        }
        if successor.is_given_up() {
            return Some(OutageEnd { at: takeover, missed_by_successor: 0 });
        }

        // The next datacenter has found no cores for the workflow.
        let ended = successor.workflow_report(workflow).and_then(|report| report.ended);
        let account = self.accounts.of_run((successor.index, workflow));
        Some(OutageEnd {
            at: ended.map_or(load_end, |ended| ended.min(load_end)),
            missed_by_successor: account.map_or(0, |run| run.missing_outside_interruptions(cause)),
        })
    }

    /// The time at which the load would have ended. While the job runs, it is at most the present.
    fn planned_end(&self) -> Duration {
        let Facts { now, progress, measured, .. } = self.facts;
        let load = self.run.planned.schedule();

        // The workers of a lost datacenter may have sent load after the job has ended.
        let is_running = *progress == JobProgress::Running;
        let notices = measured.last_active.values().filter(|_| !is_running);
        let now = notices.copied().fold(*now, Duration::max);
        let end = self.run.planned.job_time(load.duration()).unwrap_or(now);

        // The duration of a fixed number of iterations is only a limit.
        if is_running || load.kind() == LoadKind::Iterations { end.min(now) } else { end }
    }
}
