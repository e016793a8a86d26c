//! A submission that is repeated until the cluster is back from an outage.
//!
//! All attempts have the same idempotency key, so at most one job starts. The caller drives the
//! attempts, so that it can explain the wait and end it early.

use std::time::Duration;

use hyper::body::Bytes;
use hyperscale_api::{Accepted, Blob, RequestErrorKind, Submission};
use hyperscale_model::{BlobHash, JobId, TraceId};
use hyperscale_plan::{Plan, Secrets};
use tokio::time::{Instant, timeout};

use crate::submit::new_key;
use crate::{Api, ApiError, SubmitError};

/// By default, gates remember a key for this long after its job has ended. A later attempt could
/// start a second job.
const KEY_LIFETIME: Duration = Duration::from_mins(5);

/// A gate that works decides within this time, once it has received the submission.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The slowest upload that is not mistaken for a hung gate.
const BYTES_PER_SECOND_MIN: u64 = 20_000;

/// A gate that sends `Retry-After` expects to recover, so it gets at least this time.
const BUSY_WAIT_MIN: Duration = Duration::from_secs(30);

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// A test that no gate is known to have accepted yet.
pub struct Resubmission {
    api: Api,
    body: Bytes,
    began: Instant,
    wait_max: Duration,
    attempts: usize,
    /// The start of the first attempt that a gate may have accepted without saying so.
    uncertain_since: Option<Instant>,
}

/// The outcome of one attempt, unless the submission has failed for good.
#[derive(Debug)]
pub enum SubmitAttempt {
    /// The test runs as this job.
    Accepted(JobId),
    /// The cluster cannot take the job at the moment.
    Postponed {
        /// What the cluster lacks.
        reason: ApiError,
        /// The time to wait before the next attempt.
        pause: Duration,
    },
}

impl Resubmission {
    /// Prepares a submission that waits up to `wait_max` for the cluster. Nothing is sent yet.
    pub fn new(
        api: &Api,
        plan: Plan,
        blobs: Vec<(BlobHash, Vec<u8>)>,
        secrets: Secrets,
        wait_max: Duration,
    ) -> Result<Self, SubmitError> {
        let blobs = blobs.into_iter().map(|(_, bytes)| Blob(bytes)).collect();
        let body = serde_json::to_vec(&Submission { key: new_key()?, plan, blobs, secrets })
            .map_err(|error| SubmitError::Invalid(error.to_string()))?;
        Ok(Self::of_body(api, body.into(), wait_max))
    }

    fn of_body(api: &Api, body: Bytes, wait_max: Duration) -> Self {
        let began = Instant::now();
        Self { api: api.clone(), body, began, wait_max, attempts: 0, uncertain_since: None }
    }

    /// Whether a gate may have accepted an attempt whose response did not arrive.
    pub const fn may_have_started(&self) -> bool {
        self.uncertain_since.is_some()
    }

    /// Sends the submission to one gate. After a failure, the next attempt goes to another gate.
    pub async fn attempt(&mut self) -> Result<SubmitAttempt, SubmitError> {
        // This is set first, because the caller may drop the attempt halfway.
        let uncertain_before = self.uncertain_since;
        self.uncertain_since.get_or_insert_with(Instant::now);
        self.attempts += 1;

        let upload_time = Duration::from_secs(self.body.len() as u64 / BYTES_PER_SECOND_MIN);
        let request = self.api.post_to_current_gate("/jobs", self.body.clone());
        let error = match timeout(RESPONSE_TIMEOUT + upload_time, request).await {
            Ok(Ok(Accepted { job })) => {
                tracing::info!(%job, trace_id = %TraceId::from(job), "job submitted");
                return Ok(SubmitAttempt::Accepted(job));
            }
            Ok(Err(error)) => error,
            Err(_late) => ApiError::Silent,
        };
        if rules_out_job(&error) {
            self.uncertain_since = uncertain_before;
        }

        let pause = self.pause_after(&error, Instant::now());
        let Some(pause) = pause else { return Err(error.into()) };
        self.api.switch_gate();
        Ok(SubmitAttempt::Postponed { reason: error, pause })
    }

    /// Returns the pause before the next attempt, or `None` if there must be no further attempt.
    fn pause_after(&self, error: &ApiError, now: Instant) -> Option<Duration> {
        let waited = now - self.began;
        let mut pause = (waited / 4).clamp(PAUSE_MIN, PAUSE_MAX);
        let mut wait_max = self.wait_max;
        if let ApiError::Refused(problem) = error
            && let Some(seconds) = problem.retry_after_seconds
        {
            wait_max = wait_max.max(BUSY_WAIT_MIN);
            pause = pause.max(Duration::from_secs(seconds).min(KEY_LIFETIME));
        }

        let has_time = waited < wait_max || self.attempts < self.api.gate_count();
        let is_key_known =
            self.uncertain_since.is_none_or(|since| now + pause < since + KEY_LIFETIME);
        (is_outage(error) && has_time && is_key_known).then_some(pause)
    }
}

// The body contains the test's secrets.
impl std::fmt::Debug for Resubmission {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Resubmission").field("attempts", &self.attempts).finish_non_exhaustive()
    }
}

/// Whether the same submission may succeed once a node is back.
fn is_outage(error: &ApiError) -> bool {
    error.is_transient()
        || matches!(error, ApiError::Refused(problem) if matches!(problem.status, 503 | 504))
}

/// Whether the attempt that ended with this error has certainly not started a job.
fn rules_out_job(error: &ApiError) -> bool {
    match error {
        ApiError::Unreachable { .. } | ApiError::Authority { .. } => true,
        ApiError::Refused(problem) => {
            problem.status < 500 || problem.is(RequestErrorKind::NoDatacenter)
        }
        ApiError::NotHttp { .. }
        | ApiError::Broken(_)
        | ApiError::Silent
        | ApiError::NoResponse(_)
        | ApiError::Unreadable(_) => false,
    }
}

#[cfg(test)]
mod tests;
