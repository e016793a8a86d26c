//! Submits the jobs of a suite or a search, and waits out the cluster's outages between them.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use hyperscale_api::{Cancellation, JobView};
use hyperscale_client::{Api, ApiError, Resubmission, SubmitAttempt};
use hyperscale_model::JobId;
use hyperscale_results::{duration, plain};
use hyperscale_yaml::Compiled;
use tokio::time::{Instant, sleep, timeout};

use crate::exit::{Exit, Failure};
use crate::frontend::say;
use crate::gate;

/// The wait for a cluster that is not known to work. A wrong address must fail soon, and so must
/// the remaining tests of a suite after one of them has waited in vain.
const SHORT_WAIT: Duration = Duration::from_secs(5);

const POLL_EVERY: Duration = Duration::from_millis(500);

/// How long a command that has to stop still waits for a response from the cluster.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Jobs that run one after another on the cluster of a gate.
pub struct JobSeries {
    api: Api,
    /// The cluster has accepted a job, and no wait has been in vain since then.
    is_known_to_work: bool,
    /// A submission may have started a job. Without its ID, there is no way to wait for its end.
    has_unconfirmed_job: bool,
}

impl JobSeries {
    /// A series that has no job yet.
    pub const fn new(api: Api) -> Self {
        Self { api, is_known_to_work: false, has_unconfirmed_job: false }
    }

    /// A client for the gate.
    pub const fn api(&self) -> &Api {
        &self.api
    }

    /// Submits the next job as soon as the cluster takes it. If `stop` completes first, this
    /// returns its failure.
    pub async fn submit(
        &mut self,
        test: Compiled,
        stop: impl Future<Output = Failure>,
    ) -> Result<JobId, Failure> {
        if self.has_unconfirmed_job {
            let message = format!(
                "not run, because an earlier test may be running; check with `hyperscale jobs{}`",
                self.api.as_flag()
            );
            return Err(Failure::new(Exit::Refused, message));
        }

        let mut submission =
            Resubmission::new(&self.api, test.plan, test.blobs, test.secrets, self.wait_max())
                .map_err(|error| gate::not_submitted(&error))?;

        let outcome = Box::pin(self.repeat_submission(&mut submission, stop)).await;
        if outcome.is_err() && submission.may_have_started() {
            self.has_unconfirmed_job = true;
            say(&format!(
                "warning: the cluster may have accepted the job; check with `hyperscale jobs{}`",
                self.api.as_flag()
            ));
        }
        outcome
    }

    /// Waits for the end of an earlier job, whose load would distort the results of the next one.
    pub async fn until_job_ended(&mut self, job: JobId) -> Result<(), Failure> {
        say(&format!("waiting for the end of the earlier job {job}"));
        let path = format!("/jobs/{job}");
        let mut last_seen = Instant::now();

        loop {
            let response = timeout(STOP_TIMEOUT, self.api.get::<JobView>(&path)).await;
            match response.unwrap_or(Err(ApiError::NoResponse(STOP_TIMEOUT))) {
                Ok(view) if view.end().is_some() => return Ok(()),
                Ok(_) => last_seen = Instant::now(),
                Err(error) => {
                    let may_recover = error.is_transient() || error.is_unknown_job();
                    if !may_recover || last_seen.elapsed() >= self.wait_max() {
                        self.is_known_to_work = false;
                        let what = format!("not run, because {job} may still be running");
                        return Err(Failure::caused(Exit::Refused, &what, &error));
                    }
                }
            }
            sleep(POLL_EVERY).await;
        }
    }

    const fn wait_max(&self) -> Duration {
        if self.is_known_to_work { self.api.reconnect_for() } else { SHORT_WAIT }
    }

    async fn repeat_submission(
        &mut self,
        submission: &mut Resubmission,
        stop: impl Future<Output = Failure>,
    ) -> Result<JobId, Failure> {
        let mut stop = pin!(stop);
        let mut shown_reasons = BTreeSet::new();

        loop {
            let mut attempt = pin!(submission.attempt());
            let outcome = tokio::select! {
                outcome = &mut attempt => outcome,
                failure = &mut stop => {
                    // The request may be on its way, and its job must not run unattended.
                    let response = timeout(STOP_TIMEOUT, attempt).await;
                    if let Ok(Ok(SubmitAttempt::Accepted(job))) = response {
                        cancel_job(&self.api, job, true).await;
                    }
                    return Err(failure);
                }
            };

            let (reason, pause) = match outcome {
                Ok(SubmitAttempt::Postponed { reason, pause }) => (reason.to_string(), pause),
                Ok(SubmitAttempt::Accepted(job)) => {
                    self.is_known_to_work = true;
                    return Ok(job);
                }
                Err(error) => {
                    // An immediate refusal is about the test, and says nothing about the cluster.
                    self.is_known_to_work &= shown_reasons.is_empty();
                    return Err(gate::not_submitted(&error));
                }
            };

            // This is printed even with --quiet, because the wait would look like a hang.
            if shown_reasons.insert(reason.clone()) {
                let limit = duration(self.wait_max());
                say(&format!("waiting for the cluster, for up to {limit}: {}", plain(&reason)));
            }
            tokio::select! {
                () = sleep(pause) => {}
                failure = &mut stop => return Err(failure),
            }
        }
    }
}

/// Cancels a job, gracefully or `now`. Returns whether a gate has confirmed that, and otherwise
/// tells the user.
pub(crate) async fn cancel_job(api: &Api, job: JobId, now: bool) -> bool {
    let path = format!("/jobs/{job}/cancel");
    let cancellation = Cancellation { workflow: None, now };
    let response = timeout(STOP_TIMEOUT, api.post::<JobView>(&path, &cancellation)).await;

    let Err(error) = response.unwrap_or(Err(ApiError::Silent)) else { return true };
    say(&format!("cannot stop {job}, which may run to its end: {error}"));
    false
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use hyperscale_mock_server::{MockServer, Response};
    use hyperscale_yaml::{CompileOptions, compile};

    use super::*;

    fn compiled_test() -> Compiled {
        let text = "
workflows:
  main:
    load: { vus: 1, duration: 11s }
    steps:
      - get: http://127.0.0.1/";
        let options = CompileOptions {
            protocols: hyperscale_protocols::ALL,
            name: "test.yaml",
            sets: &[],
            environment: &|_| None,
            read_file: &|_, _| Err("no files here".into()),
            read_script: &hyperscale_yaml::no_scripts,
        };
        compile(text.as_bytes(), &options).unwrap_or_else(|error| panic!("{error}"))
    }

    #[tokio::test]
    async fn no_job_follows_a_submission_that_may_have_started_one() {
        // A response without a job ID leaves the outcome open. A refusal does not.
        for (status, submissions) in [("200 OK", 1), ("403 Forbidden", 2)] {
            let gate = MockServer::http(move |_| Response::status(status));
            let mut series = JobSeries::new(Api::new(vec![gate.address().to_string()], None));

            series.submit(compiled_test(), pending()).await.unwrap_err();
            series.submit(compiled_test(), pending()).await.unwrap_err();

            assert_eq!(gate.requests().len(), submissions, "{status}");
        }
    }
}
