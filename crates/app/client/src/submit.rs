//! Submissions, which have an idempotency key and can therefore be retried.

use std::time::Duration;

use base64::Engine as _;
use hyperscale_api::{Accepted, Blob, RequestErrorKind, Submission};
use hyperscale_model::{BlobHash, JobId, TraceId};
use hyperscale_plan::{Plan, Secrets};

use crate::{Api, ApiError};

const TRIES_MAX: u64 = 10;

/// A failed submission.
#[derive(Debug)]
pub enum SubmitError {
    /// The gate finds the plan invalid, for this reason.
    Invalid(String),
    /// The gate is unreachable, or refuses for another reason.
    Refused(ApiError),
    /// The system has no random numbers for the key.
    NoKey(getrandom::Error),
}

impl From<ApiError> for SubmitError {
    fn from(error: ApiError) -> Self {
        match error {
            ApiError::Refused(problem) if problem.is(RequestErrorKind::BadPlan) => {
                Self::Invalid(problem.detail)
            }
            error => Self::Refused(error),
        }
    }
}

impl Api {
    /// Submits a test over HTTP.
    pub async fn submit(
        &self,
        plan: Plan,
        blobs: Vec<(BlobHash, Vec<u8>)>,
        secrets: Secrets,
    ) -> Result<JobId, SubmitError> {
        let blobs = blobs.into_iter().map(|(_, bytes)| Blob(bytes)).collect();
        let mut submission = Submission { key: String::new(), plan, blobs, secrets };
        submit_with(async |key| {
            key.clone_into(&mut submission.key);
            Ok(self.post::<Accepted>("/jobs", &submission).await?.job)
        })
        .await
    }
}

/// Retries a submission with one new idempotency key, until a gate accepts or rejects it. `send`
/// makes one attempt with that key: over HTTP or, for a local run, directly to the gate in this
/// process. Transient errors are returned after `TRIES_MAX` attempts.
pub async fn submit_with(
    mut send: impl AsyncFnMut(&str) -> Result<JobId, ApiError>,
) -> Result<JobId, SubmitError> {
    let key = new_key()?;

    let mut tries = 1;
    loop {
        match send(&key).await {
            Ok(job) => {
                tracing::info!(%job, trace_id = %TraceId::from(job), "job submitted");
                return Ok(job);
            }
            // `Api::send` has already retried a response with `Retry-After`.
            Err(error) if error.is_transient() && !error.has_retry_after() && tries < TRIES_MAX => {
                tokio::time::sleep(Duration::from_millis(100 * tries)).await;
            }
            Err(error) => return Err(error.into()),
        }
        tries += 1;
    }
}

/// Returns a random idempotency key.
pub(crate) fn new_key() -> Result<String, SubmitError> {
    let mut key = [0; 16];
    getrandom::fill(&mut key).map_err(SubmitError::NoKey)?;
    Ok(base64::engine::general_purpose::STANDARD.encode(key))
}
