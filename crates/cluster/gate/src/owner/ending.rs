//! End of a job: thresholds, deadline, completion, and retention of its results.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use hyperscale_model::{EndStatus, JobId, PartId, PartIndex, Time, Verdict};
use hyperscale_wire::GateToManager;

use crate::blob_replication::BlobReplication;
use crate::io::Output;
use crate::owner::result::Closing;
use crate::owner::{Ending, OwnedJob};
use crate::replicas::as_blob;
use crate::state::{Entry, Job, PartEnd};
use crate::{Gate, JobChange, ProposalSubject};

/// Maximum number of threshold-step pairs evaluated in one interval: about a fifth of a core.
const EVALUATED_MAX: usize = 250_000;

impl Gate {
    /// On the leader, proposes to forget the jobs whose retention time has ended.
    pub(super) fn forget_old_jobs(&mut self, now: Time) {
        if !self.leads() {
            return;
        }
        let is_old = |job: &Job| {
            let end = job.ended.as_ref();
            end.is_some_and(|end| self.since(now, end.at) >= self.config.retention)
        };
        let old: Vec<JobId> =
            self.state.jobs.iter().filter(|(_, job)| is_old(job)).map(|(&job, _)| job).collect();
        for job in old {
            self.propose(
                now,
                ProposalSubject::Job(JobChange::Forget, job, 0),
                &Entry::JobForgotten { job },
            );
        }
    }

    /// Drops the metrics of ended jobs, whose much smaller results serve all later requests. The
    /// delay lets watchers between two requests get the final view.
    pub(super) fn drop_ended_jobs(&mut self, now: Time) {
        let is_over = |job: &JobId| {
            let end = self.state.jobs.get(job).and_then(|state| state.ended.as_ref());
            let is_old = end.is_some_and(|end| self.since(now, end.at) >= self.config.stale_after);
            is_old && self.results.contains_key(job)
        };
        let over: Vec<JobId> = self.owned_jobs.keys().copied().filter(is_over).collect();
        over.iter().for_each(|job| drop(self.owned_jobs.remove(job)));
    }

    /// Hands the results of ended jobs to the driver's history.
    pub(crate) fn keep_results(&mut self) {
        let ended = self.state.jobs.iter().filter(|(job, _)| !self.stored.contains(job));
        let ended = ended.filter_map(|(&job, state)| Some((job, state.ended.as_ref()?.result)));
        let due: Vec<(JobId, Bytes)> = ended
            .filter_map(|(job, result)| Some((job, self.blobs.get(result)?.clone())))
            .collect();
        for (job, bytes) in due {
            self.stored.insert(job);
            match hyperscale_migrate::result_from_blob(&bytes) {
                Ok(mut result) => {
                    // Results of format 1 lack the client.
                    result.client = self.state.jobs.get(&job).map(|job| job.key.client.clone());
                    let result = Arc::new(result);
                    self.results.insert(job, Arc::clone(&result));
                    self.outputs.push(Output::StoreResult { result });
                }
                Err(error) => self.log_malformed("result", &error),
            }
        }
    }

    pub(super) fn judge(&mut self, now: Time, job: JobId) {
        // This runs for each input and job, so the cheap check comes first.
        let is_due =
            |owned: &OwnedJob| now >= owned.next_evaluation && !owned.plan.thresholds.is_empty();
        if !self.owned_jobs.get(&job).is_some_and(is_due) {
            return;
        }
        let elapsed = self.elapsed(now, job);
        let Some(state) = self.state.jobs.get(&job).filter(|job| job.started.is_some()) else {
            return;
        };
        let names: Vec<String> =
            state.parts.iter().map(|(target, _)| target.datacenter.to_string()).collect();
        let is_stopping = state.is_stopping();
        let every = self.config.judge * self.evaluation_slowdown();
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        owned.next_evaluation = now + every;
        owned.keep_periods(elapsed, self.peers.are_current());
        let broken = owned.judge(state, &names, elapsed, None);
        if let Some(expression) = broken.filter(|_| !is_stopping) {
            let (fence, at) = (owned.fence, self.wall_time(now));
            let entry = Entry::ThresholdBroken { job, fence, expression, at };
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
        let is_open = |end: &&Option<PartEnd>| end.is_none();
        let ends = || state.parts.iter().map(|(_, end)| end);
        if state.is_stopping()
            || state.current_parts().count() < 2
            || !ends().any(|end| is_open(&end))
        {
            return;
        }
        let told = owned.parts.iter().filter_map(|part| part.reported_end.as_ref());
        let has_timed_out = told.into_iter().any(|(end, _)| end.status == EndStatus::TimedOut)
            || ends().flatten().any(|end| !end.is_missing && end.status == EndStatus::TimedOut);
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
        if state.parts.iter().any(|(_, end)| end.is_none()) {
            return;
        }
        if self.owned_jobs.get(&job).is_some_and(|owned| owned.ending.is_some()) {
            return self.propose_end(now, job);
        }
        let elapsed = self.elapsed(now, job);
        let stopped_for = state.stopped_at.map(|at| self.since(now, at));
        let is_overdue = stopped_for.is_some_and(|since| since >= self.config.stop_wait);
        let Some(owned) = self.owned_jobs.get(&job) else { return };
        let mut is_incomplete = false;
        for (known, (_, end)) in owned.parts.iter().zip(&state.parts) {
            let Some(end) = end else { return };
            if owned.statistics.is_complete(&end.attempts) {
                continue;
            }
            // After a restart the end is known from the ledger, and the wait starts anew.
            let waited = now - known.advanced_at.unwrap_or(owned.owned_since);
            if waited < self.config.statistics_wait && !is_overdue {
                return;
            }
            is_incomplete = true;
        }
        let ends = || state.parts.iter().filter_map(|(_, end)| end.as_ref());
        // With best effort, missing datacenters do not affect the status if enough have reported.
        let reported = ends().filter(|end| end.has_reported()).count();
        let is_enough = (owned.plan.run.best_effort)
            .is_some_and(|effort| reported >= usize::from(effort.min_datacenters.max(1)));
        // A part whose load has continued elsewhere only leaves a gap.
        let is_continued = |part: usize| {
            u16::try_from(part).is_ok_and(|it| state.successor(PartIndex(it)).is_some())
        };
        let deciding = ends().enumerate().filter(|(part, _)| !is_continued(*part));
        let deciding = deciding.map(|(_, end)| end).filter(|end| !(is_enough && end.is_missing));
        let status = EndStatus::combine(deciding.map(|end| &end.status));
        let (at, gates_are_current) = (self.wall_time(now), self.peers.are_current());
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        let length = owned.load_time().unwrap_or(elapsed);
        owned.keep_periods(length, gates_are_current);
        owned.add_job_event(elapsed, "ended", format!("the job ended: {}", status.as_str()));
        let closing = Closing { job, status: &status, length, is_incomplete };
        let (result, partial) = owned.result(state, closing, &|it| self.datacenters.name_of(it));
        let (verdict, fence) = (result.summary.verdict, owned.fence);
        let (hash, bytes) = match as_blob(&result) {
            Ok(blob) => blob,
            Err(error) => return self.log_malformed("result", &error),
        };
        let is_inconclusive = verdict == Verdict::Inconclusive;
        let verdict = if is_inconclusive { Verdict::NotJudged } else { verdict };
        let entry = Entry::JobEnded {
            job,
            fence,
            result: hash,
            status,
            verdict,
            is_inconclusive,
            partial,
            at,
        };
        owned.ending =
            Some(Ending { entry, replication: BlobReplication::new(BTreeSet::from([hash])) });
        self.blobs.insert(bytes.clone());
        self.outputs.push(Output::StoreBlob { hash, bytes });
        self.propose_end(now, job);
    }

    /// Ends a job once a majority of gates holds its result.
    fn propose_end(&mut self, now: Time, job: JobId) {
        let ending = self.owned_jobs.get_mut(&job).and_then(|owned| owned.ending.take());
        let Some(mut ending) = ending else { return };
        if self.replicate_blobs(now, &mut ending.replication) {
            self.propose(now, ProposalSubject::Job(JobChange::End, job, 0), &ending.entry);
        }
        if let Some(owned) = self.owned_jobs.get_mut(&job) {
            owned.ending = Some(ending);
        }
    }

    pub(crate) fn on_job_end_committed(&mut self, now: Time, job: JobId) {
        let mut told = Vec::new();
        if let Some(owned) = self.owned_jobs.get_mut(&job) {
            owned.next_push = now;
            for (known, index) in owned.parts.iter().zip(0..) {
                if let Some((_, manager)) = &known.reported_end {
                    told.push((*manager, PartId { job, part: PartIndex(index) }));
                }
            }
        }
        for (manager, part) in told {
            self.send(manager, GateToManager::PartEndedAck { part });
        }
        self.forget_replicas(job);
        self.keep_results();
    }
}
