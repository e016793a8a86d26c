//! End of a job: thresholds, deadline, and completion.

use hyperscale_analysis::watch_thresholds;
use hyperscale_model::{EndStatus, JobId, PartId, PartIndex, Time};
use hyperscale_plan::Plan;
use hyperscale_record::RunEnd;
use hyperscale_wire::GateToManager;

use crate::owner::OwnedJob;
use crate::owner::publishing::Ending;
use crate::state::{Entry, Job};
use crate::{Gate, JobChange, ProposalSubject};

/// Maximum number of threshold-step pairs evaluated in one interval: about a fifth of a core.
const EVALUATED_MAX: usize = 250_000;

impl Gate {
    /// Evaluates the thresholds of a running job if that is due, and proposes to stop the job if a
    /// threshold with `abort` has failed.
    pub(super) fn review_thresholds(&mut self, now: Time, job: JobId) {
        // This runs for each input and job, so the cheap check comes first.
        let is_due = |owned: &OwnedJob| {
            let has_work = !owned.plan.thresholds.is_empty() || !owned.plan.run.warmup.is_zero();
            has_work && now >= owned.next_evaluation && owned.ending.is_none()
        };
        if !self.owned_jobs.get(&job).is_some_and(is_due) {
            return;
        }
        let elapsed = self.elapsed(now, job);
        let Some(state) = self.state.jobs.get(&job).filter(|job| job.started.is_some()) else {
            return;
        };

        if state.is_cleaning_up() {
            return; // No load is left to abort, and the wait for the cleanup would distort rates.
        }

        let interval = self.config.evaluation_interval * self.evaluation_slowdown();
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        owned.next_evaluation = now + interval;
        owned.keep_periods(state, elapsed);
        let round = watch_thresholds(&owned.record(state, elapsed));
        owned.thresholds = round.views;
        owned.threshold_history = round.history;
        for text in round.events {
            owned.add_job_event(elapsed, "threshold", text);
        }

        if let Some(expression) = round.aborting
            && !state.is_stopping()
        {
            let fence = owned.fence;
            let at = self.wall_time(now);
            let entry = Entry::ThresholdFailed { job, fence, expression, at };
            self.propose(now, ProposalSubject::Job(JobChange::FailThreshold, job, 0), &entry);
        }
    }

    /// Factor by which the evaluation interval is stretched to bound the CPU time: each threshold
    /// may read the metrics of every step.
    fn evaluation_slowdown(&self) -> u32 {
        let cost = |owned: &OwnedJob| owned.plan.thresholds.len() * owned.plan.steps.len().max(1);
        let all: usize = self.owned_jobs.values().map(cost).sum();
        u32::try_from(all / EVALUATED_MAX).unwrap_or(u32::MAX).saturating_add(1)
    }

    /// Stops all parts once the job has timed out in one datacenter. Each leader enforces the
    /// deadline of its own part, which suffices for one part; of several, one may be late or stuck.
    pub(super) fn review_deadline(&mut self, now: Time, job: JobId) {
        let Some(state) = self.state.jobs.get(&job).filter(|job| job.started.is_some()) else {
            return;
        };
        let Some(owned) = self.owned_jobs.get(&job) else { return };
        if state.is_stopping() || state.current_parts().count() < 2 || !state.has_open_parts() {
            return;
        }

        if state.is_cleaning_up() {
            return; // A cleanup part runs alone, so its leader suffices.
        }

        let mut reported_ends = owned.parts.iter().filter_map(|part| part.reported_end.as_ref());
        let has_timed_out = reported_ends.any(|(end, _)| end.status == EndStatus::TimedOut)
            || state.part_ends().any(|end| !end.is_missing && end.status == EndStatus::TimedOut);
        let limit = owned.deadline() + self.config.limit_grace;
        if has_timed_out || self.elapsed(now, job) >= limit {
            let fence = owned.fence;
            let entry = Entry::LimitReached { job, fence };
            self.propose(now, ProposalSubject::Job(JobChange::Limit, job, 0), &entry);
        }
    }

    /// Ends the job once every part has ended and all metrics have arrived or timed out.
    pub(super) fn review_completion(&mut self, now: Time, job: JobId) {
        let Some(state) = self.state.jobs.get(&job) else { return };
        let Some(owned) = self.owned_jobs.get(&job) else { return };
        if state.has_open_parts() {
            return;
        }
        // The result is computed only once. After that, only its replication and commit remain.
        if owned.ending.is_some() {
            return self.review_ending(now, job);
        }
        if self.review_cleanup(now, job) {
            return;
        }

        let Some(state) = self.state.jobs.get(&job) else { return };
        let Some(owned) = self.owned_jobs.get(&job) else { return };
        if self.waits_for_metrics(now, state, owned) {
            return;
        }

        let status = final_status(&owned.plan, state);
        let elapsed = self.elapsed(now, job);
        let cleanup_warnings = self.cleanup_warnings(now, job);

        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        owned.drop_wait_for_cleanup(state);
        owned.add_job_event(elapsed, "ended", format!("the job ended: {}", status.as_str()));
        let is_over_deadline = state.is_over_limit;
        self.begin_ending(now, job, RunEnd { status, is_over_deadline, cleanup_warnings });
    }

    /// Whether some ended part lacks metrics that are still worth waiting for.
    fn waits_for_metrics(&self, now: Time, state: &Job, owned: &OwnedJob) -> bool {
        let is_stop_overdue =
            state.stopped_at.is_some_and(|at| self.since(now, at) >= self.config.stop_wait);
        if is_stop_overdue {
            return false;
        }

        owned.parts.iter().zip(&state.parts).any(|(progress, (_, end))| {
            let is_incomplete =
                end.as_ref().is_some_and(|end| !owned.statistics.is_complete(&end.attempts));
            // After a restart the end is known from the ledger, and the wait starts anew.
            let waiting_since = progress.advanced_at.unwrap_or(owned.owned_since);
            is_incomplete && now - waiting_since < self.config.statistics_wait
        })
    }

    /// Lets the managers forget the parts of an ended job, and replaces its replica by its result.
    pub(crate) fn on_job_end_committed(&mut self, now: Time, job: JobId) {
        let mut to_acknowledge = Vec::new();
        if let Some(owned) = self.owned_jobs.get_mut(&job) {
            owned.next_push = now;
            owned.ending.iter_mut().for_each(Ending::on_committed);
            for (progress, index) in owned.parts.iter().zip(0..) {
                if let Some((_, manager)) = &progress.reported_end {
                    to_acknowledge.push((*manager, PartId { job, part: PartIndex(index) }));
                }
            }
        }
        for (manager, part) in to_acknowledge {
            self.send(manager, GateToManager::PartEndedAck { part });
        }

        self.forget_replicas(job);
        self.keep_results(now);
    }
}

/// The status of a job whose parts have all ended.
fn final_status(plan: &Plan, job: &Job) -> EndStatus {
    // With best effort, missing datacenters do not affect the status if enough have reported.
    let reported = job
        .current_parts()
        .filter_map(|part| job.part_end(part))
        .filter(|end| end.has_reported())
        .count();
    let ignores_missing = plan
        .run
        .best_effort
        .is_some_and(|effort| reported >= usize::from(effort.min_datacenters.max(1)));

    // A part whose load has continued elsewhere only leaves a gap.
    let deciding = job.part_ends().zip((0..).map(PartIndex)).filter(|(end, part)| {
        job.successor(*part).is_none() && !(ignores_missing && end.is_missing)
    });
    EndStatus::combine(deciding.map(|(end, _)| &end.status))
}
