//! Jobs that have ended: their results enter the history, their metrics are dropped, and after the
//! retention time they are forgotten.

use std::sync::Arc;

use bytes::Bytes;
use hyperscale_migrate::ReadError;
use hyperscale_model::{JobId, Time};
use hyperscale_results::JobResult;

use crate::io::Output;
use crate::state::{Entry, Job};
use crate::{Gate, JobChange, ProposalSubject};

impl Gate {
    /// Decodes the results that have arrived for ended jobs.
    pub(crate) fn keep_results(&mut self, now: Time) {
        let is_due = |job: &JobId| !self.stored.contains(job) && !self.decoding.contains(job);
        let ended =
            self.state.jobs.iter().filter(|(job, state)| state.ended.is_some() && is_due(job));
        let due: Vec<(JobId, Bytes)> = ended
            .filter_map(|(&job, state)| {
                Some((job, self.blobs.get(state.ended.as_ref()?.result)?.clone()))
            })
            .collect();

        for (job, bytes) in due {
            self.decoding.insert(job);
            let size = bytes.len();
            let decode = move || hyperscale_migrate::result_from_blob(&bytes);
            self.compute(now, size, decode, move |gate, _, result| {
                gate.on_result_decoded(job, result)
            });
        }
    }

    /// Hands a result to the driver's history.
    fn on_result_decoded(&mut self, job: JobId, result: Result<JobResult, ReadError>) {
        self.decoding.remove(&job);
        // A job that was forgotten in the meantime has left a gap, which another history fills.
        let Some(state) = self.state.jobs.get(&job) else { return };

        self.stored.insert(job);
        match result {
            Ok(mut result) => {
                // Results of format 1 lack the client.
                result.client = Some(state.key.client.clone());
                let result = Arc::new(result);
                self.results.insert(job, Arc::clone(&result));
                self.outputs.push(Output::StoreResult { result });
            }
            Err(error) => self.log_malformed("result", &error),
        }
    }

    /// On the leader, proposes to forget the jobs whose retention time has ended.
    pub(crate) fn forget_old_jobs(&mut self, now: Time) {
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
    pub(crate) fn drop_ended_jobs(&mut self, now: Time) {
        let is_over = |job: &JobId| {
            let end = self.state.jobs.get(job).and_then(|state| state.ended.as_ref());
            let is_old = end.is_some_and(|end| self.since(now, end.at) >= self.config.stale_after);
            is_old && self.results.contains_key(job)
        };
        let over: Vec<JobId> = self.owned_jobs.keys().copied().filter(is_over).collect();
        for job in over {
            self.owned_jobs.remove(&job);
        }
    }
}
