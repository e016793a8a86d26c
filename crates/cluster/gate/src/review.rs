//! The review, which runs after every input and drives all work of the gate.
//!
//! Each step compares what should be the case with what is known, and sends or proposes the
//! difference. The steps keep their own timers, so it is harmless to run them often.
//!
//! Most inputs are about one job, and cause a review of only that job. A timer covers the others.

use hyperscale_model::{JobId, NodeId, Time};
use hyperscale_wire::{GateToGate, Message};

use crate::{Gate, Input, Request};

/// The job of an input that can change nothing else.
pub(crate) fn only_job_affected_by(input: &Input) -> Option<JobId> {
    if let Input::Message { message, .. } = input {
        return job_of(message);
    }
    if let Input::CheckpointStored { job, .. }
    | Input::Request {
        request: Request::Watch { job, .. } | Request::Export { job, .. },
        ..
    } = input
    {
        return Some(*job);
    }
    None
}

fn job_of(message: &Message) -> Option<JobId> {
    let Message::GateToGate(between_gates) = message else { return message.job() };
    if let GateToGate::ForwardToManager { message, .. }
    | GateToGate::ForwardToOwner { message, .. } = between_gates
    {
        return message.job();
    }
    if let GateToGate::ReplicaUpdate { job, .. } | GateToGate::ReplicaStatus { job, .. } =
        between_gates
    {
        return Some(*job);
    }
    None
}

impl Gate {
    /// Whether a timed review is needed.
    pub(crate) fn has_work(&self) -> bool {
        !self.owned_jobs.is_empty()
            || !self.state.jobs.is_empty()
            || self.has_forgotten_jobs
            || !self.pending.is_empty()
            || !self.waiting.is_empty()
            || (self.proposals.leader().is_some() && !self.has_session())
            || self.has_unlinked_session()
    }

    pub(crate) fn review_after_input(&mut self, now: Time, only_job: Option<JobId>) {
        // A takeover or an unknown job needs the steps that are about the whole gate.
        let is_settled =
            |job: &JobId| self.owned_jobs.contains_key(job) || self.replicas.is_follower_of(*job);
        match only_job.filter(is_settled) {
            Some(job) if now < self.next_review => self.review_owned_job(now, job),
            Some(_) | None => self.review(now),
        }
    }

    /// Stores a job's new metrics, copies them to the other gates, and advances the job.
    fn review_owned_job(&mut self, now: Time, job: JobId) {
        if self.owned_jobs.contains_key(&job) {
            self.checkpoint(now, job);
            self.review_replicas(now, job);
            self.review_job(now, job);
        }
    }

    /// Sends and proposes whatever is missing.
    fn review(&mut self, now: Time) {
        self.send_heartbeats(now);
        self.review_datacenters(now);
        // A session marks a gate as active, so that it can own jobs. The electorate is the set of
        // voting and non-voting members of the ledger.
        self.review_sessions(now);
        self.review_missing_voters(now);
        self.review_members(now);
        self.review_electorate(now);

        self.review_takeovers(now);
        let jobs: Vec<JobId> = self.owned_jobs.keys().copied().collect();
        for job in jobs {
            self.review_owned_job(now, job);
        }

        // Clients wait for pending submissions, for other commits, and for jobs that are unknown
        // here.
        self.review_pending(now);
        self.review_waiting(now);
        self.review_unknown(now);

        // An ended job first has its result stored, then loses its metrics, and is *forgotten*
        // (removed from the replicated state) after the retention time.
        self.keep_results(now);
        self.review_history(now);
        self.drop_ended_jobs(now);
        self.forget_old_jobs(now);

        // Finding unused blobs visits all jobs, so forgotten jobs share one pass per timed review.
        let has_forgotten_jobs =
            self.next_review <= now && std::mem::take(&mut self.has_forgotten_jobs);
        if has_forgotten_jobs || self.peers.has_expired_blobs(now) {
            self.drop_blobs(now);
        }
        // Blobs are plans, data files, results, and replicas, which are fetched from other nodes.
        self.blobs.tick(now);
        let blob_requests: Vec<(NodeId, Message)> = self.blobs.drain().collect();
        for (to, message) in blob_requests {
            self.send(to, message);
        }

        let intervals = [self.config.push, self.config.evaluation_interval, self.config.checkpoint];
        let interval = intervals.into_iter().min().unwrap_or(self.config.resend);
        if self.next_review <= now {
            self.next_review = now + interval;
        }
    }
}
