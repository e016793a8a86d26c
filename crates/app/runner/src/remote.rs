//! Runs a test on a temporary cluster, which a platform such as Kubernetes starts for it.
//!
//! That cluster has only one gate. This process therefore keeps fetching interim results, so that
//! it still has a partial result if the gate is lost.

use std::convert::Infallible;
use std::time::Duration;

use hyperscale_api::{NodeView, Submission};
use hyperscale_client::{Api, PROPAGATION_TIMEOUT};
use hyperscale_model::JobId;
use hyperscale_provision::{ClusterSpec, Platform, until_lost, until_ready};
use hyperscale_results::{JobResult, duration, pluralize};
use hyperscale_terminal::{Interrupt, RunContext};
use hyperscale_wire::SOFTWARE;
use hyperscale_yaml::Compiled;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use crate::ending::EndedJob;
use crate::exit::{Exit, Failure};
use crate::follow::{self, FollowOutcome};
use crate::frontend::{ProgressStyle, frontend, log_line, say};
use crate::gate::api_failure;
use crate::locust::Relay;
use crate::outputs::files::Out;
use crate::outputs::samples;
use crate::outputs::stream::Streaming;
use crate::signals::Signals;
use crate::{browser, gate, reach};

const RETRY_EVERY: Duration = Duration::from_millis(500);
const INTERIM_EVERY: Duration = Duration::from_secs(1);
const INTERIM_TIMEOUT: Duration = Duration::from_secs(30);
/// Ctrl-C is often pressed once too often, so for this long it does not end the removal.
const REMOVAL_PROTECTED: Duration = Duration::from_secs(3);

/// The nodes of one test. Whatever [`Self::run`] returns, [`Self::remove`] must follow.
pub(crate) struct TemporaryCluster<P> {
    pub(crate) platform: P,
    pub(crate) wanted: ClusterSpec,
    /// Time after which the nodes are removed if they lose contact with this process.
    pub(crate) client_timeout: Duration,
    /// For the web page.
    pub(crate) token: String,
    /// Whether to start even if the target does not respond.
    pub(crate) is_forced: bool,
}

impl<P: Platform> TemporaryCluster<P> {
    /// Starts the nodes, and runs a test to its end. An interrupt stops the test. A locustfile has
    /// a `relay`, which connects its coordinator process to the job. Afterwards, the gate is left
    /// running for the web UI.
    pub(crate) async fn run(
        &mut self,
        mut compiled: Compiled,
        relay: Option<&Relay>,
        display: ProgressStyle,
        outs: &[Out],
        opens_browser: bool,
    ) -> Result<EndedJob, Failure> {
        // The workers write raw samples, so the settings of those outputs are sent with the job.
        // `Ephemeral` refuses sample files, which would be removed with the workers.
        samples::attach_to_test(outs, &mut compiled, samples::WorkerLifetime::Ephemeral)?;

        let mut signals = Signals::new()?;
        let start = async {
            let api = self.start(&compiled, display).await?;
            let job = gate::submit(&api, compiled).await?;
            Ok((api, job))
        };
        let (api, job) = unless_interrupted(start, &mut signals).await?;

        if let Some(relay) = relay {
            relay.connect(&api, job);
        }
        // This starts the web dashboards and the export to metrics backends, if `outs` has any.
        let streaming = Streaming::start(outs, &api, job)?;
        let page = format!("run.html?run={job}");
        let web_address = opens_browser.then(|| browser::open(&api.origin(), &page, &self.token));
        let context = RunContext { is_local: false, web_address };

        let ended = until_ended(&api, job, display, &context, self.client_timeout, &mut signals);
        let mut interim = None;
        let result = tokio::select! {
            result = self.until_result(ended) => result,
            never = keep_interim(&api, job, &mut interim) => match never {},
        };

        // `Exit::Refused` means that the gate cannot deliver the final result.
        // The gate marks an interim result as incomplete, so that result never passes.
        let mut result = match (result, interim) {
            (Ok(result), _) => result,
            (Err(failure), Some(interim)) if failure.exit() == Exit::Refused => {
                say(&format!("warning: {failure}"));
                if let Some(streaming) = &streaming {
                    streaming.stop_following();
                }
                interim
            }
            (Err(failure), _) => return Err(failure),
        };

        let has_lost_metrics = match streaming {
            Some(streaming) => streaming.finish(Some(&mut result)).await?,
            None => false,
        };
        Ok(EndedJob { result, has_lost_metrics })
    }

    /// Starts the nodes for a test, unless the user interrupts that.
    pub(crate) async fn start_for(
        &mut self,
        test: &Compiled,
        display: ProgressStyle,
    ) -> Result<Api, Failure> {
        unless_interrupted(self.start(test, display), &mut Signals::new()?).await
    }

    /// Waits for a result, or fails if the nodes are lost. Then removes the workers.
    pub(crate) async fn until_result<T>(
        &mut self,
        result: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let result = tokio::select! {
            result = result => result?,
            cause = until_lost(&mut self.platform, log_line) => {
                let message = format!("the rest of the test is lost with {cause}");
                return Err(Failure::new(Exit::Refused, message));
            }
        };
        if let Err(error) = self.platform.remove_workers().await {
            say(&format!("warning: {error}"));
        }
        Ok(result)
    }

    /// Starts the nodes, checks that they can reach the target, and returns a client for the gate.
    async fn start(&mut self, compiled: &Compiled, display: ProgressStyle) -> Result<Api, Failure> {
        if display != ProgressStyle::Quiet {
            say(&format!("starting {}", describe_workers(&self.wanted)));
        }

        // The reasons for a wait are printed even with --quiet, because it would look like a hang.
        let began = Instant::now();
        let uploads = frontend().upload_display(self.platform.upload_progress(), display);
        let ready = until_ready(&mut self.platform, &self.wanted, |text| uploads.say(text));
        let api = tokio::select! {
            api = Box::pin(ready) => api?,
            never = uploads.keep_showing() => match never {},
        };
        drop(uploads);
        if display != ProgressStyle::Quiet {
            say(&format!("the workers are ready after {}", duration(began.elapsed())));
        }

        warn_of_other_version(&api).await?;
        if !self.is_forced && reach::has_target(&compiled.plan) {
            self.check_target(compiled).await?;
        }
        Ok(api)
    }

    /// Checks the target from a worker in each datacenter, because this machine's route to it may
    /// differ.
    async fn check_target(&self, Compiled { plan, secrets, .. }: &Compiled) -> Result<(), Failure> {
        // `hyperscale reach` reads a submission, of which it needs only the plan and the secrets.
        let submission = Submission {
            key: String::new(),
            plan: plan.clone(),
            blobs: Vec::new(),
            secrets: secrets.clone(),
        };
        let input = serde_json::to_vec(&submission)
            .map_err(|error| Failure::internal("cannot write the plan", &error))?;

        // If the check itself cannot run, the test still starts.
        for datacenter in &self.wanted.datacenter_names() {
            // `execute` runs `hyperscale reach` on one worker, with `input` as its standard input,
            // and returns its exit code and its output.
            let why = match self.platform.execute(datacenter, "reach", input.clone()).await {
                Ok((0, _)) => continue,
                Ok((code, output)) if code == i32::from(Exit::NoResponse.code()) => {
                    let message = format!("from a worker in {datacenter}, {}", output.trim_end());
                    return Err(Failure::new(Exit::NoResponse, message));
                }
                Ok((code, output)) if code == i32::from(Exit::Inconclusive.code()) => {
                    let message = format!("from a worker in {datacenter}, {}", output.trim_end());
                    return Err(Failure::new(Exit::Inconclusive, message));
                }
                Ok((code, _)) => format!("exit code {code}"),
                Err(error) => error.to_string(),
            };
            say(&format!(
                "warning: cannot check from {datacenter} that the target responds: {why}"
            ));
        }
        Ok(())
    }

    /// Removes all nodes. On failure, the cluster removes them later, so the exit code is
    /// unchanged.
    pub(crate) async fn remove(mut self) {
        let interrupted = async {
            sleep(REMOVAL_PROTECTED).await;
            match Signals::new() {
                Ok(mut signals) => signals.next().await,
                // Without signals, the platform's own deadlines end the removal.
                Err(_unhandled) => std::future::pending().await,
            }
        };

        let why = tokio::select! {
            removed = self.platform.remove() => match removed {
                Ok(()) => return,
                Err(error) => error.to_string(),
            },
            () = interrupted => "interrupted".to_owned(),
        };
        say(&format!(
            "warning: {why}; the remaining nodes are removed within {}",
            duration(self.client_timeout)
        ));
    }
}

/// Returns a phrase such as `2 workers in each of eu, us`, or `2 workers in eu, 1 worker in us`.
fn describe_workers(wanted: &ClusterSpec) -> String {
    if let [first, _, ..] = wanted.datacenters.as_slice()
        && wanted.datacenters.iter().all(|datacenter| datacenter.workers == first.workers)
    {
        let workers = pluralize(first.workers.into(), "worker");
        return format!("{workers} in each of {}", wanted.datacenter_names().join(", "));
    }

    let phrases = wanted.datacenters.iter().map(|datacenter| {
        format!("{} in {}", pluralize(datacenter.workers.into(), "worker"), datacenter.name)
    });
    phrases.collect::<Vec<_>>().join(", ")
}

async fn warn_of_other_version(api: &Api) -> Result<(), Failure> {
    let nodes: Vec<NodeView> = api.get("/nodes").await.map_err(|error| api_failure(&error))?;
    let mut versions = nodes.iter().map(|node| node.software.as_str());
    if let Some(version) = versions.find(|version| !version.is_empty() && *version != SOFTWARE) {
        say(&format!("warning: the workers have version {version}, and this command {SOFTWARE}"));
    }
    Ok(())
}

/// Keeps the result that a job would have if its only gate were lost.
async fn keep_interim(api: &Api, job: JobId, latest: &mut Option<JobResult>) -> Infallible {
    let mut took_before = Duration::ZERO;
    loop {
        let began = Instant::now();
        match timeout(INTERIM_TIMEOUT, api.results_so_far(job)).await {
            Ok(Ok(result)) => *latest = Some(result),
            Ok(Err(error)) => tracing::debug!(%error, "no interim result"),
            Err(_late) => tracing::debug!("no interim result in time"),
        }

        // A large result should take at most about a tenth of the gate's time. Its cost is the
        // faster of the last two requests, because a single slow response may be a stall.
        let took = began.elapsed();
        let cost = took.min(took_before);
        took_before = took;
        sleep((cost * 10).clamp(INTERIM_EVERY, INTERIM_TIMEOUT)).await;
    }
}

async fn unless_interrupted<T>(
    start: impl Future<Output = Result<T, Failure>>,
    signals: &mut Signals,
) -> Result<T, Failure> {
    tokio::select! {
        started = start => started,
        () = signals.next() => {
            Err(Failure::new(Exit::Interrupted, "interrupted before the test began"))
        }
    }
}

/// Follows a job to its result. After a lost connection, retries for `retry_for`.
async fn until_ended(
    api: &Api,
    job: JobId,
    display: ProgressStyle,
    context: &RunContext,
    retry_for: Duration,
    signals: &mut Signals,
) -> Result<JobResult, Failure> {
    loop {
        // For `PROPAGATION_TIMEOUT`, the gate may report the job as unknown. `follow` handles
        // signals and short outages itself, and returns `Lost` once it has given up.
        let followed =
            follow::follow(api, job, display, PROPAGATION_TIMEOUT, Interrupt::Stops, context)
                .await?;
        // `Detached` cannot occur with `Interrupt::Stops`.
        let lost = match followed {
            FollowOutcome::Lost(failure) => failure,
            FollowOutcome::Ended | FollowOutcome::Detached => match api.results_of_ended(job).await
            {
                Ok(result) => return Ok(result),
                Err(error) if error.is_transient() => api_failure(&error),
                Err(error) => return Err(api_failure(&error)),
            },
        };

        say(&format!("the connection to the gate is lost; trying for {}", duration(retry_for)));
        tokio::select! {
            waited = timeout(retry_for, until_reachable(api)) => waited.map_err(|_late| lost)?,
            // An earlier interrupt counts too: its stop may not have reached the gate.
            () = signals.next() => {
                return Err(Failure::new(Exit::Interrupted, "interrupted without a result"));
            }
        }
    }
}

async fn until_reachable(api: &Api) {
    loop {
        sleep(RETRY_EVERY).await;
        if api.get::<Value>("/health").await.is_ok() {
            return;
        }
    }
}
