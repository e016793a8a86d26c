//! The finished runs of a cluster.

use std::time::Duration;

use hyperscale_analysis::compare::{Comparison, Tolerance};
use hyperscale_api::{Page, Query};
use hyperscale_model::JobId;
use hyperscale_results::JobResult;
use url::form_urlencoded::Serializer;

use crate::{Api, ApiError};

/// Maximum time for a committed decision to reach all gates. A gate that is just restarting takes
/// seconds.
pub const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval of the requests for a result that a gate does not have yet.
const RETRY_EVERY: Duration = Duration::from_millis(250);

impl Api {
    /// The results of a job that one gate has reported as ended. Retries, because another gate may
    /// lag behind or be restarting.
    pub async fn results_of_ended(&self, job: JobId) -> Result<JobResult, ApiError> {
        let began = tokio::time::Instant::now();
        loop {
            match self.results(job).await {
                Err(error)
                    if (error.is_unknown_job() && began.elapsed() < PROPAGATION_TIMEOUT)
                        || (error.is_transient() && began.elapsed() < self.reconnect_for()) =>
                {
                    tokio::time::sleep(RETRY_EVERY).await;
                }
                result => return result,
            }
        }
    }

    /// A page of the history.
    pub async fn history(&self, query: &Query) -> Result<Page, ApiError> {
        let parameters = [
            ("test", query.test.clone()),
            ("outcome", query.outcome.map(|outcome| outcome.as_str().to_owned())),
            ("find", query.find.clone()),
            ("before", query.before.map(|job| job.to_string())),
            ("limit", query.limit.map(|limit| limit.to_string())),
        ];
        let parameters = parameters.into_iter().filter_map(|(name, value)| Some((name, value?)));
        let encoded = Serializer::new(String::new()).extend_pairs(parameters).finish();
        self.get(&format!("/history?{encoded}")).await
    }

    /// Asks the gate to compare two runs. Without `before`, the gate chooses the baseline.
    pub async fn compare(
        &self,
        before: Option<JobId>,
        after: JobId,
        tolerance: Option<Tolerance>,
    ) -> Result<Option<Comparison>, ApiError> {
        let query = Serializer::new(String::new())
            .extend_pairs(before.map(|before| ("with", before.to_string())))
            .extend_pairs(tolerance.map(|tolerance| ("tolerance", tolerance.to_string())))
            .finish();
        self.get(&format!("/jobs/{after}/compare?{query}")).await
    }
}
