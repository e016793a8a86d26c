//! A gate, a manager and a worker in this process, with an API for this process alone.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use bytes::Bytes;
use hyperscale_api::{DatacenterView, Problem};
use hyperscale_client::{Api, ApiError};
use hyperscale_gate::{Reply, Request};
use hyperscale_history::History;
use hyperscale_model::{ClientId, JobId};
use hyperscale_node::{GateHandle, Node, NodeConfig, Sampling};
use hyperscale_plan::Transcript;
use hyperscale_results::JobResult;
use hyperscale_terminal::{Interrupt, RunContext};
use hyperscale_yaml::Compiled;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::browser;
use crate::ending::EndedJob;
use crate::exit::{Exit, Failure};
use crate::follow::{self, FollowOutcome};
use crate::frontend::{ProgressStyle, program};
use crate::gate::{self, api_failure};
use crate::locust::Relay;
use crate::outputs::files::Out;
use crate::outputs::samples;
use crate::outputs::stream::Streaming;

/// Maximum time for the in-process nodes to become ready. It takes milliseconds, but can take over
/// 10 s under valgrind, with which the benchmarks count instructions.
const READY_WITHIN: Duration = Duration::from_secs(60);

/// The client that the token of a local gate identifies.
pub const LOCAL_CLIENT: &str = "local";

/// A gate, a manager and a worker in this process.
pub struct LocalCluster {
    node: Node,
    api: Api,
    /// The token for its web page.
    secret: String,
    sampling: Sampling,
    /// The job that [`Self::run`] has submitted last.
    job: watch::Sender<Option<JobId>>,
}

impl LocalCluster {
    /// Starts the nodes, and waits until all `cores` can take load. The gate stores results in
    /// `history`, and the worker sends the test's log to `transcript`. With a `progress_period`,
    /// the gate computes live views only that often.
    pub async fn start(
        cores: u32,
        history: Option<History>,
        transcript: Option<Transcript>,
        progress_period: Option<Duration>,
    ) -> Result<Self, Failure> {
        // `None` gives the worker no directory for sample files. Instead, `run` opens the sample
        // outputs, and connects them to the worker through the shared `sampling.sink`.
        let sampling = crate::outputs::worker_samples::sampling(None);
        // The runtimes are the test languages, and `capabilities` says what the worker can run.
        let config = NodeConfig {
            runtimes: program().runtimes,
            capabilities: program().capabilities,
            protocols: program().protocols,
            history,
            transcript,
            progress_period,
            sampling: sampling.clone(),
            ..NodeConfig::local(cores)
        };
        let node = Node::start(config)
            .map_err(|error| Failure::caused(Exit::Io, "cannot start the local system", &error))?;

        let (address, secret) = serve(&node).await?;
        let api = Api::new(vec![address.to_string()], Some(secret.clone()));

        match tokio::time::timeout(READY_WITHIN, until_ready(&api, cores)).await {
            Ok(ready) => ready?,
            Err(_) => {
                let message =
                    format!("the local system is not ready after {} s", READY_WITHIN.as_secs());
                return Err(Failure::new(Exit::Internal, message));
            }
        }
        Ok(Self { node, api, secret, sampling, job: watch::Sender::new(None) })
    }

    /// Runs a test to its end, without showing or exporting anything.
    pub async fn run_quietly(&self, compiled: Compiled) -> Result<JobResult, Failure> {
        Ok(self.run(compiled, None, ProgressStyle::Quiet, &[], false).await?.result)
    }

    /// Runs a test to its end, and flushes its live outputs. An interrupt stops the test. A
    /// locustfile has a `relay`, which connects its coordinator process to the job.
    pub(crate) async fn run(
        &self,
        compiled: Compiled,
        relay: Option<&Relay>,
        display: ProgressStyle,
        outs: &[Out],
        opens_browser: bool,
    ) -> Result<EndedJob, Failure> {
        // The worker's sink for samples can be set only once, and must be set before any load.
        let writer = samples::start_here(outs)?;
        if let Some(writer) = &writer
            && self.sampling.sink.set(writer.sink()).is_err()
        {
            return Err(Failure::new(
                Exit::Internal,
                "the local worker has samples of another test",
            ));
        }

        let job = self.submit(compiled).await?;
        self.job.send_replace(Some(job));
        if let Some(relay) = relay {
            relay.connect(&self.api, job);
        }
        // This starts the export of aggregated metrics, and each dashboard of
        // `--out k6-web-dashboard` on its own port. Samples, which are single measurements, go to
        // `writer` instead.
        let streaming = Streaming::without_samples(outs, &self.api, job)?;

        let web_address = opens_browser.then(|| self.open(&format!("run.html?run={job}")));
        let context = RunContext { is_local: true, web_address };
        let interrupt = Interrupt::Stops;
        // `Duration::ZERO` is the time for which the gate may report the job as unknown. None is
        // needed, because the only gate has just accepted the job.
        let followed =
            follow::follow(&self.api, job, display, Duration::ZERO, interrupt, &context).await?;
        // `Interrupt::Stops` never detaches, so any other outcome means that the job has ended.
        if let FollowOutcome::Lost(failure) = followed {
            return Err(failure);
        }

        // The outputs are flushed even if the result cannot be fetched.
        let mut result = self.result(job).await;
        let mut has_lost_metrics = false;
        if let Some(writer) = writer {
            has_lost_metrics |= samples::finish_here(writer).await;
        }
        if let Some(streaming) = streaming {
            has_lost_metrics |= streaming.finish(result.as_mut().ok()).await?;
        }
        Ok(EndedJob { result: result.map_err(|error| api_failure(&error))?, has_lost_metrics })
    }

    /// Waits until [`Self::run`] has submitted its job.
    pub(crate) async fn submitted_job(&self) -> Option<JobId> {
        *self.job.subscribe().wait_for(Option::is_some).await.ok()?
    }

    /// Takes the result of an ended job directly from the gate. Over HTTP, its histograms would be
    /// written and parsed as megabytes of JSON.
    async fn result(&self, job: JobId) -> Result<JobResult, ApiError> {
        if let Some(gate) = self.node.gate()
            && let Ok(Reply::Results(result)) =
                gate.ask(ClientId::from(LOCAL_CLIENT), Request::Results { job }).await
        {
            return Ok(Arc::unwrap_or_clone(result));
        }

        // The API also searches the history, and explains why there is no result.
        self.api.results(job).await
    }

    /// Submits directly to the gate: over HTTP, the test's files would be in memory several times.
    pub async fn submit(&self, compiled: Compiled) -> Result<JobId, Failure> {
        (program().check_worker)(&compiled)?;

        let Compiled { plan, secrets, blobs, .. } = compiled;
        // The HTTP API, which is bypassed here, would apply this check.
        gate::check_protocols(&plan)?;
        let blobs: Vec<Bytes> = blobs.into_iter().map(|(_, bytes)| bytes.into()).collect();
        let gate = gate_of(&self.node)?;

        // This retries transient errors with the same idempotency `key`, so that at most one job
        // starts. The blobs are the contents of the test's files.
        hyperscale_client::submit_with(async |key| {
            let request = Request::Submit {
                key: key.to_owned(),
                plan: plan.to_bytes(),
                blobs: blobs.clone(),
                secrets: secrets.clone(),
            };
            match gate.ask(ClientId::from(LOCAL_CLIENT), request).await {
                Ok(Reply::Accepted { job }) => Ok(job),
                // Ignore the suggested delay: the local gate becomes ready much sooner. Also,
                // `submit_with` does not retry an error that has such a delay.
                Ok(Reply::Error(error)) => {
                    Err(ApiError::Refused(Problem { retry_after_seconds: None, ..error.into() }))
                }
                Ok(_) => Err(ApiError::Unreadable("it is not about the submission".to_owned())),
                Err(error) => Err(ApiError::Unreadable(error.to_string())),
            }
        })
        .await
        .map_err(|error| gate::not_submitted(&error))
    }

    /// A client for the gate.
    pub const fn api(&self) -> &Api {
        &self.api
    }

    /// Opens a page in the browser, and returns its address.
    pub fn open(&self, page: &str) -> String {
        browser::open(&self.api.origin(), page, &self.secret)
    }

    /// Stops the nodes.
    pub fn stop(self) -> Result<(), Failure> {
        self.node.stop().map_err(|error| Failure::internal("the local system failed", &error))
    }
}

/// Serves the node's API on a loopback port. Returns the address and the only token that it
/// accepts.
pub async fn serve(node: &Node) -> Result<(SocketAddr, String), Failure> {
    let cannot_listen = |error: std::io::Error| {
        Failure::caused(Exit::ApiFailed, "the local API cannot listen on the loopback", &error)
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.map_err(cannot_listen)?;
    let address = listener.local_addr().map_err(cannot_listen)?;

    let secret = random_secret()?;
    let server = (program().serve_api)(
        listener,
        gate_of(node)?,
        ClientId::from(LOCAL_CLIENT),
        secret.clone(),
    );
    tokio::spawn(async move {
        if let Err(error) = server.await {
            tracing::error!(%error, "the local API ended");
        }
    });
    Ok((address, secret))
}

/// Returns a new token.
pub fn random_secret() -> Result<String, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| {
        Failure::internal("the operating system provides no random numbers", &error)
    })?;
    Ok(base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(bytes))
}

/// Polls the gate until it knows that the worker has `cores` free cores.
async fn until_ready(api: &Api, cores: u32) -> Result<(), Failure> {
    // The first polls have no delay, because the node is usually ready before a timer can fire.
    let mut eager_tries = 0..20;
    let started = tokio::time::Instant::now();
    loop {
        match api.get::<Vec<DatacenterView>>("/datacenters").await {
            Ok(views) if views.iter().any(|view| view.is_fresh && view.free_cores >= cores) => {
                return Ok(());
            }
            Ok(_) => {}
            Err(error) if error.is_transient() => {}
            Err(error) => return Err(api_failure(&error)),
        }

        if eager_tries.next().is_none() {
            // On a very slow machine, constant polling keeps the node overloaded, and so never ready.
            tokio::time::sleep((started.elapsed() / 10).max(Duration::from_millis(2))).await;
        }
    }
}

fn gate_of(node: &Node) -> Result<GateHandle, Failure> {
    node.gate().ok_or_else(|| Failure::new(Exit::Internal, "the node has no gate"))
}
