//! Submits tests to a gate, and converts the errors of its API to failures.

use hyperscale_client::{Api, ApiError, SubmitError};
use hyperscale_model::JobId;
use hyperscale_plan::Plan;
use hyperscale_yaml::Compiled;

use crate::exit::{Exit, Failure};
use crate::frontend::say;
use crate::uploads::{total_of, uploads_of};

/// Converts any error of a request to the gate.
pub fn api_failure(error: &ApiError) -> Failure {
    match error {
        ApiError::Unreachable { source, .. } => {
            Failure::new(Exit::Refused, format!("{error}: {source}"))
        }
        ApiError::NotHttp { .. } => Failure::new(Exit::Refused, error.to_string()),
        ApiError::Authority { .. } => Failure::invalid(error),
        ApiError::Refused(problem) => Failure::new(Exit::Refused, problem.detail.clone()),
        ApiError::Broken(_)
        | ApiError::Silent
        | ApiError::NoResponse(_)
        | ApiError::Unreadable(_) => {
            Failure::caused(Exit::Refused, "the request to the gate failed", error)
        }
    }
}

/// Prints the number and size of the files to upload, and submits the test.
pub async fn submit(api: &Api, test: Compiled) -> Result<JobId, Failure> {
    announce_uploads(&test)?;

    let job = Box::pin(api.submit(test.plan, test.blobs, test.secrets)).await;
    job.map_err(|error| not_submitted(&error))
}

/// Says how many files leave this machine with a test.
pub fn announce_uploads(test: &Compiled) -> Result<(), Failure> {
    let uploads = uploads_of(test)?;
    if !uploads.is_empty() {
        say(&format!(
            "uploading {}; `hyperscale plan` lists the files of a test",
            total_of(&uploads)
        ));
    }
    Ok(())
}

/// Converts the error of a submission.
pub(crate) fn not_submitted(error: &SubmitError) -> Failure {
    match error {
        SubmitError::Invalid(why) => Failure::invalid(why),
        SubmitError::Refused(error) => api_failure(error),
        SubmitError::NoKey(cause) => Failure::internal("the system gives no random numbers", cause),
    }
}

/// Runs the check that a gate applies to plans submitted over HTTP.
pub fn check_protocols(plan: &Plan) -> Result<(), Failure> {
    hyperscale_protocol_http::check(plan)
        .map_err(|problem| Failure::invalid(format!("the plan is invalid: {problem}")))
}
