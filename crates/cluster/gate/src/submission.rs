//! Submissions of jobs.
//!
//! | Phase | Ends when | Time limit |
//! |---|---|---|
//! | Check the plan and the limits, and choose datacenters | at once | |
//! | Replicate the plan and its data | a majority has stored them | `replication_wait` |
//! | Propose the entry that accepts the job | it is committed | `decision_wait` |
//!
//! An entry that has timed out may still be committed. Clients therefore retry with the same
//! idempotency key, which returns the same job.

use std::collections::BTreeSet;

use bytes::Bytes;
use hyperscale_api::{RequestError, RequestErrorKind};
use hyperscale_model::{BlobHash, ClientId, JobId, Time};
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
    /// Start of the wait for the commit. Each review resets it until the blobs are replicated.
    proposed: Option<Time>,
}

// Every accepted data file must be transferable.
const _: () = assert!(DATA_BYTES_MAX as u64 <= hyperscale_replication::blobs::BLOB_BYTES_MAX);

impl Gate {
    /// Checks a submission, and starts to replicate it. Unless this returns an error, the client
    /// gets its response once the job is committed or has timed out.
    pub(crate) fn submit(
        &mut self,
        now: Time,
        id: RequestId,
        key: IdempotencyKey,
        plan: &[u8],
        blobs: Vec<Bytes>,
        secrets: Secrets,
    ) -> Result<(), RequestError> {
        // A repeated submission gets the outcome of the first one.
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
        self.check_job_limits(&key.client)?;
        let blobs: Vec<HashedBlob> = blobs.into_iter().map(HashedBlob::new).collect();
        let decoded = validate_plan(plan, &blobs, &secrets)?;
        self.check_load_limits(&key.client, &decoded)?;

        let (parts, left_out) = self
            .choose_datacenters(now, &decoded)
            .map_err(|error| self.retryable_after_start(now, error))?;
        // There must be enough unique data rows for the VUs. If each datacenter runs the whole
        // load, that depends on the number of datacenters.
        if let Err(error) = decoded.check_vu_rows(parts.len() as u64) {
            return refuse(RequestErrorKind::BadPlan, error.to_string());
        }
        // This check comes last, because it counts the bytes against the client's quota.
        let bytes = blobs.iter().map(HashedBlob::len).sum::<usize>() + plan.len();
        self.admit_data(now, &key.client, u64::try_from(bytes).unwrap_or(u64::MAX))?;

        let job = self.next_job(now);
        let Ok(sealed) = seal(&self.config.secret_key, job, &secrets) else {
            return refuse(RequestErrorKind::BadPlan, "cannot encrypt the secrets".to_owned());
        };
        let entry = Entry::JobAccepted {
            job,
            key: key.clone(),
            plan: hash,
            name: decoded.name,
            at: self.wall_time(now),
            sealed,
            parts,
            left_out,
        };

        let plan_blob = HashedBlob { hash, bytes: Bytes::copy_from_slice(plan) };
        let replication = self.store_blobs(blobs.into_iter().chain([plan_blob]));
        let pending =
            PendingSubmission { plan: hash, entry, replication, since: now, proposed: None };
        self.waiting.add(now, id, Awaited::Submission(key.clone()));
        self.pending.insert(key, pending);
        self.review_pending(now);
        Ok(())
    }

    /// Checks that the cluster and the client may have one more job. Pending submissions count too.
    fn check_job_limits(&self, client: &ClientId) -> Result<(), RequestError> {
        let running_jobs = self.state.jobs.values().filter(|job| job.ended.is_none());
        let running = running_jobs.clone().count();
        if running + self.pending.len() >= self.config.jobs_max {
            let message = format!(
                "{running} jobs are already running, which is the maximum; try again later"
            );
            return refuse(RequestErrorKind::TooManyJobs, message);
        }

        let keys = running_jobs.map(|job| &job.key).chain(self.pending.keys());
        let count = keys.filter(|key| key.client == *client).count();
        if let Some(max) = self.config.quota.jobs
            && count >= max
        {
            let message = format!(
                "this client already runs {count} jobs, but this gate allows {max} (--max-jobs)"
            );
            return refuse(RequestErrorKind::TooManyJobs, message);
        }
        Ok(())
    }

    /// Checks the priority, the cores, and the unscaled load of a plan against the client's limits.
    fn check_load_limits(&self, client: &ClientId, plan: &Plan) -> Result<(), RequestError> {
        if let Err(error) = self.config.allowances.check(client, plan) {
            return refuse(RequestErrorKind::OverQuota, error.to_string());
        }
        if let Err(error) = self.config.quota.check(plan, |_| 1.0) {
            return refuse(RequestErrorKind::OverQuota, error.to_string());
        }
        Ok(())
    }

    /// Counts the bytes of a submission against its client, unless they exceed a limit.
    fn admit_data(&mut self, now: Time, client: &ClientId, bytes: u64) -> Result<(), RequestError> {
        const MIB: u64 = 1 << 20;

        let max = self.config.quota.data;
        if bytes > max {
            let message = format!(
                "the job has {} MiB of data, but this gate allows {} MiB (--max-data)",
                bytes.div_ceil(MIB),
                max / MIB
            );
            return refuse(RequestErrorKind::OverQuota, message);
        }

        if self.blobs.total_bytes().saturating_add(bytes) > self.config.data_max {
            let message =
                "this gate has reached its limit for stored data; try again later".to_owned();
            return refuse(RequestErrorKind::TooMuchData, message);
        }
        if let Err(error) = self.submitted.admit(now, client, bytes, max) {
            return refuse(RequestErrorKind::TooMuchData, error.to_string());
        }
        Ok(())
    }

    /// Stores blobs on this gate, and returns the tracker for their replication.
    fn store_blobs(&mut self, blobs: impl Iterator<Item = HashedBlob>) -> BlobReplication {
        let mut hashes = BTreeSet::new();
        for HashedBlob { hash, bytes } in blobs {
            self.blobs.insert_hashed(hash, bytes.clone());
            hashes.insert(hash);
            self.outputs.push(Output::StoreBlob { hash, bytes });
        }
        BlobReplication::new(hashes)
    }

    /// Advances submissions: replicates their blobs, then proposes their entries.
    pub(crate) fn review_pending(&mut self, now: Time) {
        let keys: Vec<IdempotencyKey> = self.pending.keys().cloned().collect();
        for key in keys {
            let Some(mut pending) = self.pending.remove(&key) else { continue };
            let is_replicated = self.replicate_blobs(now, &mut pending.replication);
            let proposed = pending.proposed.get_or_insert(now);
            if is_replicated {
                // Each review repeats this call. `propose` drops the entry while it is pending.
                self.propose(now, ProposalSubject::Submission(key.clone()), &pending.entry);
            } else {
                // The wait for the commit must not run out during the replication.
                *proposed = now;
            }

            // Large files need time, but only while a majority responds. A link alone does not show
            // that, because links to hung gates stay up for a while.
            let timeout = if self.has_quorum(now) {
                self.config.replication_wait
            } else {
                self.config.decision_wait
            };
            // The first deadline limits the commit alone. The second one limits the whole
            // submission, including the replication.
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
        let concerns =
            |awaited: &Awaited| matches!(awaited, Awaited::Submission(asked) if asked == key);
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

        // Another gate may have committed a different plan under the same key first.
        let concerns =
            |awaited: &Awaited| matches!(awaited, Awaited::Submission(asked) if asked == key);
        if plan != Some(pending.plan) {
            let message = "the idempotency key was already used for another test";
            return self.fail_waiting(RequestErrorKind::KeyConflict, message, concerns);
        }
        for waiting in self.waiting.take(|waiting| concerns(&waiting.awaited)) {
            self.reply(waiting.id, Reply::Accepted { job });
        }
    }
}

/// A submitted file. It is hashed only once, because a large one keeps the gate's thread busy.
struct HashedBlob {
    hash: BlobHash,
    bytes: Bytes,
}

impl HashedBlob {
    fn new(bytes: Bytes) -> Self {
        Self { hash: BlobHash::of(&bytes), bytes }
    }

    const fn len(&self) -> usize {
        self.bytes.len()
    }
}

/// Decodes a plan, and checks that its secrets and data files were submitted with it.
fn validate_plan(
    bytes: &[u8],
    blobs: &[HashedBlob],
    secrets: &Secrets,
) -> Result<Plan, RequestError> {
    if bytes.len() > PLAN_BYTES_MAX {
        let message =
            format!("the plan has {} bytes, but at most {PLAN_BYTES_MAX} are allowed", bytes.len());
        return refuse(RequestErrorKind::BadPlan, message);
    }
    let plan = match Plan::from_bytes(bytes) {
        Ok(plan) => plan,
        Err(error) => return refuse(RequestErrorKind::BadPlan, error.to_string()),
    };

    if let Some(missing) = plan.secrets.iter().find(|name| !secrets.0.contains_key(*name)) {
        let message = format!("no value was submitted for the secret `{missing}`");
        return refuse(RequestErrorKind::BadPlan, message);
    }

    if let Some(size) = blobs.iter().map(HashedBlob::len).find(|size| *size > DATA_BYTES_MAX) {
        let message =
            format!("a data file has {size} bytes, but at most {DATA_BYTES_MAX} are allowed");
        return refuse(RequestErrorKind::BadPlan, message);
    }
    let given: BTreeSet<_> = blobs.iter().map(|blob| blob.hash).collect();
    if let Some(missing) = plan.blobs().difference(&given).next() {
        let message = format!("the data file with the hash {missing} was not submitted");
        return refuse(RequestErrorKind::BadPlan, message);
    }
    Ok(plan)
}

const fn refuse<T>(kind: RequestErrorKind, message: String) -> Result<T, RequestError> {
    Err(RequestError { kind, message })
}
