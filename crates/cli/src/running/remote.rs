//! Runs a test on nodes that a platform starts for it.

use std::convert::Infallible;
use std::io::Write as _;
use std::time::Duration;

use hyperscale_api::{NodeView, Submission};
use hyperscale_client::{Api, PROPAGATION_TIMEOUT};
use hyperscale_model::JobId;
use hyperscale_provision::{ClusterSpec, Platform, until_lost, until_ready};
use hyperscale_results::{JobResult, duration, pluralize};
use hyperscale_terminal::{Interrupt, Log, RunContext};
use hyperscale_wire::SOFTWARE;
use hyperscale_yaml::Compiled;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use crate::console::print::{Display, say};
use crate::exit::{Exit, Failure, for_terminal};
use crate::gate;
use crate::gate::refused;
use crate::locust::Relay;
use crate::outputs::files::Out;
use crate::outputs::samples;
use crate::outputs::stream::Streaming;
use crate::running::follow::{self, FollowOutcome};
use crate::running::reach;
use crate::running::search::Searcher;
use crate::system::browser;
use crate::system::signals::Signals;

const RETRY_EVERY: Duration = Duration::from_millis(500);
const INTERIM_EVERY: Duration = Duration::from_secs(1);
const INTERIM_TIMEOUT: Duration = Duration::from_secs(30);
/// Ctrl-C is often pressed once too often, so for this long it does not end the removal.
const REMOVAL_PROTECTED: Duration = Duration::from_secs(3);

/// The nodes of one test. Whatever [`Remote::run`] returns, [`Remote::remove`] must follow.
pub(crate) struct Remote<P> {
    pub(crate) platform: P,
    pub(crate) wanted: ClusterSpec,
    /// Time after which the nodes are removed if they lose contact with this process.
    pub(crate) client_timeout: Duration,
    /// For the web page.
    pub(crate) token: String,
    /// Whether to start even if the target does not respond.
    pub(crate) is_forced: bool,
}

impl<P: Platform> Remote<P> {
    /// Starts the nodes, and runs a test to its end; an interrupt stops it. Only the gate stays.
    pub(crate) async fn run(
        &mut self,
        mut compiled: Compiled,
        relay: Option<&Relay>,
        display: Display,
        outs: &[Out],
        opens: bool,
    ) -> Result<JobResult, Failure> {
        samples::attach_to_test(outs, &mut compiled, samples::WorkerLifetime::Ephemeral)?;
        let mut signals = Signals::new()?;
        let start = async {
            let api = self.start(&compiled, display).await?;
            let job = gate::submit(&api, compiled).await?;
            Ok((api, job))
        };
        let (api, job) = unless_interrupted(start, &mut signals).await?;
        relay.iter().for_each(|relay| relay.connect(&api, job));
        let streaming = Streaming::start(outs, &api, job)?;
        let page = format!("run.html?run={job}");
        let web_address = opens.then(|| browser::open(&api.origin(), &page, &self.token));
        let context = RunContext { is_local: false, web_address };
        let ended = until_ended(&api, job, display, &context, self.client_timeout, &mut signals);
        let mut so_far = None;
        let result = tokio::select! {
            result = self.until_result(ended) => result,
            never = keep_interim(&api, job, &mut so_far) => match never {},
        };
        let result = match (result, so_far) {
            (Ok(result), _) => result,
            (Err(failure), Some(so_far)) if failure.exit() == Exit::Refused => {
                say(&format!("warning: {failure}"));
                streaming.iter().for_each(Streaming::stop_following);
                so_far
            }
            (Err(failure), _) => return Err(failure),
        };
        if let Some(streaming) = streaming {
            streaming.finish(Some(&result)).await?;
        }
        Ok(result)
    }

    /// Starts the nodes, and runs all trials of a search on them. Only the gate stays.
    pub(crate) async fn search(
        &mut self,
        searcher: &Searcher,
        display: Display,
    ) -> Result<JobResult, Failure> {
        let first = searcher.first();
        let api = unless_interrupted(self.start(&first, display), &mut Signals::new()?).await?;
        let submit = async |trial| gate::submit(&api, trial).await;
        self.until_result(searcher.run(&api, submit)).await
    }

    /// Waits for a result, or fails if the nodes are lost. Then removes the workers.
    async fn until_result(
        &mut self,
        result: impl Future<Output = Result<JobResult, Failure>>,
    ) -> Result<JobResult, Failure> {
        // The full-screen view buffers these lines until it closes. Write errors cannot be
        // reported.
        let log = |text: &str| drop(Log.write_all(format!("{}\n", for_terminal(text)).as_bytes()));
        let result = tokio::select! {
            result = result => result?,
            wait = until_lost(&mut self.platform, log) => {
                return Err(Failure::new(Exit::Refused, format!("the rest of the test is lost with {wait}")));
            }
        };
        if let Err(error) = self.platform.remove_workers().await {
            say(&format!("warning: {error}"));
        }
        Ok(result)
    }

    async fn start(&mut self, compiled: &Compiled, display: Display) -> Result<Api, Failure> {
        if display != Display::Quiet {
            let (workers, datacenters) =
                (pluralize(self.wanted.workers.into(), "worker"), &self.wanted.datacenters);
            let each = if datacenters.len() > 1 { "each of " } else { "" };
            say(&format!("starting {workers} in {each}{}", datacenters.join(", ")));
        }
        // Also with --quiet: a wait without a reason looks like a hang.
        let began = Instant::now();
        let api = until_ready(&mut self.platform, &self.wanted, say).await?;
        if display != Display::Quiet {
            say(&format!("the workers are ready after {}", duration(began.elapsed())));
        }
        let nodes: Vec<NodeView> = api.get("/nodes").await.map_err(|error| refused(&error))?;
        if let Some(other) =
            nodes.iter().find(|node| !["", SOFTWARE].contains(&node.software.as_str()))
        {
            say(&format!(
                "warning: the image has version {}, and this command {SOFTWARE}",
                other.software
            ));
        }
        if !self.is_forced && reach::has_target(&compiled.plan) {
            self.reach(compiled).await?;
        }
        Ok(api)
    }

    /// Checks the target from a worker in each datacenter, because this machine's route to it may
    /// differ.
    async fn reach(&self, Compiled { plan, secrets, .. }: &Compiled) -> Result<(), Failure> {
        let (key, plan, secrets) = (String::new(), plan.clone(), secrets.clone());
        let input = serde_json::to_vec(&Submission { key, plan, blobs: Vec::new(), secrets });
        let input = input.map_err(|error| Failure::internal("cannot write the plan", &error))?;
        for datacenter in &self.wanted.datacenters {
            let why = match self.platform.execute(datacenter, "reach", input.clone()).await {
                Ok((0, _)) => continue,
                Ok((code, output)) if code == Exit::NoResponse as i32 => {
                    let message = format!("from a worker in {datacenter}, {}", output.trim_end());
                    return Err(Failure::new(Exit::NoResponse, message));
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
            "warning: {why}; the cluster removes what is left within {}",
            duration(self.client_timeout)
        ));
    }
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
        // A large result must not keep the gate busy.
        // One slow response may be a stall. Two in a row show that the result is costly.
        let took = began.elapsed();
        let cost = took.min(std::mem::replace(&mut took_before, took));
        sleep((cost * 10).clamp(INTERIM_EVERY, INTERIM_TIMEOUT)).await;
    }
}

async fn unless_interrupted<T>(
    start: impl Future<Output = Result<T, Failure>>,
    signals: &mut Signals,
) -> Result<T, Failure> {
    tokio::select! {
        started = start => started,
        () = signals.next() => Err(Failure::new(Exit::Interrupted, "interrupted before the test began")),
    }
}

/// Follows a job to its result. After a lost connection, retries for `retry_for`.
async fn until_ended(
    api: &Api,
    job: JobId,
    display: Display,
    context: &RunContext,
    retry_for: Duration,
    signals: &mut Signals,
) -> Result<JobResult, Failure> {
    loop {
        let followed =
            follow::follow(api, job, display, PROPAGATION_TIMEOUT, Interrupt::Stops, context)
                .await?;
        let lost = match followed {
            FollowOutcome::Lost(failure) => failure,
            FollowOutcome::Ended | FollowOutcome::Detached => match api.results_of_ended(job).await
            {
                Ok(result) => return Ok(result),
                Err(error) if error.is_transient() => refused(&error),
                Err(error) => return Err(refused(&error)),
            },
        };
        say(&format!("the connection to the gate is lost; trying for {}", duration(retry_for)));
        let is_back = async {
            loop {
                sleep(RETRY_EVERY).await;
                if api.get::<Value>("/health").await.is_ok() {
                    break;
                }
            }
        };
        tokio::select! {
            back = timeout(retry_for, is_back) => back.map_err(|_late| lost)?,
            // An earlier interrupt counts too: its stop may not have reached the gate.
            () = signals.next() => return Err(Failure::new(Exit::Interrupted, "interrupted without a result")),
        }
    }
}
