//! Submissions: a majority of gates stores the plan and data, then an entry that refers to them is
//! committed.

use std::collections::BTreeSet;

use bytes::Bytes;
use hyperscale_api::{RequestError, RequestErrorKind};
use hyperscale_model::{BlobHash, JobId, Time};
use hyperscale_plan::limits::DATA_BYTES_MAX;
use hyperscale_plan::{PLAN_BYTES_MAX, Plan, Secrets};

use crate::blob_replication::BlobReplication;
use crate::io::Output;
use crate::reply::{Reply, RequestId};
use crate::seal::seal;
use crate::state::{Entry, IdempotencyKey};
use crate::waiting::Awaited;
use crate::{Gate, ProposalSubject};

/// A submission that is not committed yet.
#[derive(Debug)]
pub(crate) struct PendingSubmission {
    plan: BlobHash,
    entry: Entry,
    pub(crate) replication: BlobReplication,
    since: Time,
    /// Start of the wait for the commit, after the blobs were replicated.
    proposed: Option<Time>,
}

// Every accepted data file must be transferable.
const _: () = assert!(DATA_BYTES_MAX as u64 <= hyperscale_replication::blobs::BLOB_BYTES_MAX);

impl Gate {
    pub(crate) fn submit(
        &mut self,
        now: Time,
        id: RequestId,
        key: IdempotencyKey,
        plan: &[u8],
        blobs: Vec<Bytes>,
        secrets: Secrets,
    ) -> Result<(), RequestError> {
        let refuse = |kind, message: String| Err(RequestError { kind, message });
        let hash = BlobHash::of(plan);
        if let Some(job) = self.state.job_of(&key) {
            let is_same = self.state.jobs.get(&job).is_some_and(|job| job.plan == hash);
            if is_same {
                self.reply(id, Reply::Accepted { job });
                return Ok(());
            }
            let message = "the idempotency key was already used for another test".to_owned();
            return refuse(RequestErrorKind::KeyConflict, message);
        }
        if let Some(pending) = self.pending.get(&key) {
            if pending.plan == hash {
                self.waiting.add(now, id, Awaited::Submission(key));
                return Ok(());
            }
            let message = "the idempotency key is in use for another test".to_owned();
            return refuse(RequestErrorKind::KeyConflict, message);
        }
        if let Some(message) = self.why_not_ready() {
            return refuse(RequestErrorKind::NotReady, message);
        }
        let live = self.state.jobs.values().filter(|job| job.ended.is_none()).count();
        if live + self.pending.len() >= self.config.jobs_max {
            let message =
                format!("{live} jobs are already running, which is the maximum; try again later");
            return refuse(RequestErrorKind::TooManyJobs, message);
        }
        let is_theirs = |of: &IdempotencyKey| of.client == key.client;
        let running = self.state.jobs.values().filter(|job| job.ended.is_none());
        let theirs = running.filter(|job| is_theirs(&job.key)).count()
            + self.pending.keys().filter(|pending| is_theirs(pending)).count();
        if let Some(max) = self.config.quota.jobs.filter(|max| theirs >= *max) {
            let message = format!(
                "this client already runs {theirs} jobs, but this gate allows {max} (--max-jobs)"
            );
            return refuse(RequestErrorKind::TooManyJobs, message);
        }
        if plan.len() > PLAN_BYTES_MAX {
            let message = format!(
                "the plan has {} bytes, but at most {PLAN_BYTES_MAX} are allowed",
                plan.len()
            );
            return refuse(RequestErrorKind::BadPlan, message);
        }
        let read = match Plan::from_bytes(plan) {
            Ok(read) => read,
            Err(error) => return refuse(RequestErrorKind::BadPlan, error.to_string()),
        };
        if let Some(missing) = read.secrets.iter().find(|name| !secrets.0.contains_key(*name)) {
            let message = format!("no value was submitted for the secret `{missing}`");
            return refuse(RequestErrorKind::BadPlan, message);
        }
        if let Some(size) = blobs.iter().map(Bytes::len).find(|size| *size > DATA_BYTES_MAX) {
            let message =
                format!("a data file has {size} bytes, but at most {DATA_BYTES_MAX} are allowed");
            return refuse(RequestErrorKind::BadPlan, message);
        }
        let given: BTreeSet<_> = blobs.iter().map(|blob| BlobHash::of(blob)).collect();
        if let Some(missing) = read.blobs().difference(&given).next() {
            let message = format!("the data file with the hash {missing} was not submitted");
            return refuse(RequestErrorKind::BadPlan, message);
        }
        let allowed = self.config.allowances.check(&key.client, &read);
        if let Err(message) = allowed.and_then(|()| self.config.quota.check(&read, |_| 1.0)) {
            return refuse(RequestErrorKind::OverQuota, message);
        }
        let (parts, left_out) = self
            .choose_datacenters(now, &read)
            .map_err(|error| self.retryable_after_start(now, error))?;
        if let Err(error) = read.check_vu_rows(parts.len() as u64) {
            return refuse(RequestErrorKind::BadPlan, error.to_string());
        }
        let bytes = blobs.iter().map(Bytes::len).sum::<usize>() + plan.len();
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        let max = self.config.quota.data;
        if bytes > max {
            let (size, max) = (bytes.div_ceil(1 << 20), max >> 20);
            let message = format!(
                "the job has {size} MiB of data, but this gate allows {max} MiB (--max-data)"
            );
            return refuse(RequestErrorKind::OverQuota, message);
        }
        if self.blobs.total_bytes().saturating_add(bytes) > self.config.data_max {
            let message =
                "this gate has reached its limit for stored data; try again later".to_owned();
            return refuse(RequestErrorKind::TooMuchData, message);
        }
        if let Err(message) = self.submitted.admit(now, &key.client, bytes, max) {
            return refuse(RequestErrorKind::TooMuchData, message);
        }
        let job = self.next_job(now);
        let Ok(sealed) = seal(&self.config.secret_key, job, &secrets) else {
            return refuse(RequestErrorKind::BadPlan, "cannot encrypt the secrets".to_owned());
        };
        let mut hashes = BTreeSet::new();
        for bytes in blobs.into_iter().chain([Bytes::copy_from_slice(plan)]) {
            let hash = self.blobs.insert(bytes.clone());
            hashes.insert(hash);
            self.outputs.push(Output::StoreBlob { hash, bytes });
        }
        let entry = Entry::JobAccepted {
            job,
            key: key.clone(),
            plan: hash,
            name: read.name,
            at: self.wall_time(now),
            sealed,
            parts,
            left_out,
        };
        let replication = BlobReplication::new(hashes);
        let pending =
            PendingSubmission { plan: hash, entry, replication, since: now, proposed: None };
        self.waiting.add(now, id, Awaited::Submission(key.clone()));
        self.pending.insert(key, pending);
        self.review_pending(now);
        Ok(())
    }

    /// Advances submissions: replicates their blobs, then proposes their entries.
    pub(crate) fn review_pending(&mut self, now: Time) {
        let keys: Vec<IdempotencyKey> = self.pending.keys().cloned().collect();
        for key in keys {
            let Some(mut pending) = self.pending.remove(&key) else { continue };
            let is_replicated = self.replicate_blobs(now, &mut pending.replication);
            let proposed = pending.proposed.get_or_insert(now);
            if is_replicated {
                self.propose(now, ProposalSubject::Submission(key.clone()), &pending.entry);
            } else {
                *proposed = now;
            }
            // Large files need time, but links to hung gates also stay up for a while.
            let timeout = match self.has_quorum(now) {
                true => self.config.replication_wait,
                false => self.config.decision_wait,
            };
            let is_late =
                now >= *proposed + self.config.decision_wait || now >= pending.since + timeout;
            self.pending.insert(key.clone(), pending);
            if is_late {
                let why =
                    "the gates did not decide in time; try again with the same idempotency key";
                self.fail_pending(&key, RequestErrorKind::NotReady, why);
            }
        }
    }

    pub(crate) fn fail_pending(&mut self, key: &IdempotencyKey, kind: RequestErrorKind, why: &str) {
        self.pending.remove(key);
        let concerns = |awaited: &Awaited| matches!(awaited, Awaited::Submission(k) if k == key);
        self.fail_waiting(kind, why, concerns);
    }

    /// IDs increase even within a millisecond, and if the wall clock steps back.
    fn next_job(&mut self, now: Time) -> JobId {
        let random = u128::from(self.random.next_u64()) << 10 ^ u128::from(self.random.next_u64());
        let fresh = JobId::from_parts(self.wall_time(now).0, random);
        self.last_job = if fresh > self.last_job {
            fresh
        } else {
            JobId::from_u128(self.last_job.as_u128() + 1)
        };
        self.last_job
    }

    /// Makes the error retryable just after a start, when healthy datacenters may still be unknown.
    fn retryable_after_start(&self, now: Time, error: RequestError) -> RequestError {
        let is_new = now < Time::ZERO + self.config.stale_after;
        if error.kind != RequestErrorKind::NoDatacenter || !is_new {
            return error;
        }
        let message = format!("this gate has just started: {}", error.message);
        RequestError { kind: RequestErrorKind::NotReady, message }
    }

    /// Responds to all clients that submitted with this key, once its job is committed.
    pub(crate) fn on_accepted(&mut self, key: &IdempotencyKey) {
        let Some(job) = self.state.job_of(key) else { return };
        let plan = self.state.jobs.get(&job).map(|job| job.plan);
        let Some(pending) = self.pending.remove(key) else { return };
        let concerns = |awaited: &Awaited| matches!(awaited, Awaited::Submission(k) if k == key);
        if plan != Some(pending.plan) {
            let message = "the idempotency key was already used for another test";
            return self.fail_waiting(RequestErrorKind::KeyConflict, message, concerns);
        }
        for waiting in self.waiting.take(|waiting| concerns(&waiting.awaited)) {
            self.reply(waiting.id, Reply::Accepted { job });
        }
    }
}
