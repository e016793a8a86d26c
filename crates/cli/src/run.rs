//! `hyperscale run`: a gate, a manager and a worker in this process, and a client that submits the
//! test to them as to any other gate.

use std::fs::File;
use std::io::Write as _;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::mpsc::sync_channel;
use std::thread::JoinHandle;
use std::time::Duration;

use base64::Engine as _;
use hyper::body::Bytes;
use hyperscale_gate::{DatacenterView, Reply, Request};
use hyperscale_history::History;
use hyperscale_k6::Script;
use hyperscale_model::{ClientId, JobId};
use hyperscale_node::{
    CpuQuota, GateHandle, Node, NodeConfig, TraceId, Transcript, TranscriptEntry,
};
use hyperscale_plan::Plan;
use hyperscale_report::{JobResult, plain};
use hyperscale_testfile::Compiled;
use hyperscale_web::{Accepted, Access, Blob, Limits, Problem, Submission, Token, Tokens};
use serde_json::Value;
use tokio::net::TcpListener;

use crate::api::{Api, ApiError, refused};
use crate::args::{LoadArgs, OutputArgs, RunArgs};
use crate::baseline::{self, Baseline, Kept};
use crate::console::{Display, say};
use crate::exit::{Exit, Failure};
use crate::follow::Followed;
use crate::output::Out;
use crate::source::Test;
use crate::stream::Streaming;
use crate::terminal::{Interrupt, Log};
use crate::{debug, follow, history, k6, output, reach, source};

/// How long a system within this process may take to be ready.
const READY_WITHIN: Duration = Duration::from_secs(10);
const LOCAL_CLIENT: &str = "local";
/// Lines of `log` steps that may wait for the terminal; more are dropped.
const LOG_LINES_MAX: usize = 1_000;

pub(crate) async fn run(args: Box<RunArgs>) -> Result<Exit, Failure> {
    let test = source::of(&args.source, &args.load)?;
    let outs = output::parse_with(&args.outputs.outs, &test.compiled.outputs, &args.source)?;
    if args.debug {
        if !args.outputs.outs.is_empty() || args.outputs.compares() {
            let message = "--debug has no results: leave out --out and --baseline";
            return Err(Failure::new(Exit::Invalid, message));
        }
        return debug::debug(test.compiled, args.step.as_deref(), &args.outputs).await;
    }
    let baseline = Baseline::of(&args.outputs, Some(&test.compiled.plan))?;
    output::clear(&without_baseline(&outs, &args.outputs, &test.compiled)?)?;
    if !args.force {
        reach::check(&test.compiled).await?;
    }
    run_against(baseline, test, &args.load, &args.outputs, &outs, args.open).await
}

/// The outputs that do not replace the baseline file, which must outlive a run without a result.
fn without_baseline(outs: &[Out], args: &OutputArgs, test: &Compiled) -> Result<Vec<Out>, Failure> {
    let baseline = args.baseline_file().and_then(|file| std::fs::canonicalize(file).ok());
    let is_baseline = |path| baseline.is_some() && std::fs::canonicalize(path).ok() == baseline;
    let given = args.outs.iter().filter_map(|out| out.split_once('='));
    let all = given.chain(test.outputs.iter().map(|(kind, path)| (kind.as_str(), path.as_str())));
    let kept =
        all.filter(|(_, path)| is_baseline(*path)).map(|(kind, path)| format!("{kind}={path}"));
    let kept = output::parse(&kept.collect::<Vec<_>>())?;
    Ok(outs.iter().filter(|out| !kept.contains(out)).cloned().collect())
}

/// Runs a test within this process.
pub(crate) async fn run_here(
    test: Test,
    load: &LoadArgs,
    outputs: &OutputArgs,
    outs: &[Out],
    opens: bool,
) -> Result<Exit, Failure> {
    let baseline = Baseline::of(outputs, Some(&test.compiled.plan))?;
    run_against(baseline, test, load, outputs, outs, opens).await
}

async fn run_against(
    baseline: Option<Baseline>,
    test: Test,
    load: &LoadArgs,
    outputs: &OutputArgs,
    outs: &[Out],
    opens: bool,
) -> Result<Exit, Failure> {
    let Test { compiled, mut script } = test;
    for warning in &compiled.warnings {
        say(&format!("{warning}\n"));
    }
    let display = outputs.display();
    let history = history::usable();
    let again = history.is_some().then(|| "hyperscale results".to_owned());
    let (log, logging) = match display {
        Display::Quiet if script.is_none() => (None, None),
        // What a script says belongs to its results, as in k6.
        Display::Quiet | Display::Lines | Display::Screen { .. } => {
            let console = script.as_ref().map(|_| k6::console(&load.script)).transpose()?;
            let (log, logging) = log_steps(&compiled.plan, console.flatten());
            (Some(log), Some(logging))
        }
    };
    let local = Local::start(cores(load.cores), history, log.clone()).await?;
    let mut result = local.run(compiled, display, outs, opens).await?;
    let compared = baseline::judge(baseline, &mut result, Kept::Here).await?;
    if opens {
        follow::until_stopped().await?;
    }
    let stopped = local.stop();
    log.iter().for_each(Transcript::end);
    match logging.map(JoinHandle::join) {
        Some(Err(_panic)) => {
            return Err(Failure::new(Exit::Internal, "the thread that shows `log` steps panicked"));
        }
        Some(Ok(setup_data)) => {
            script.as_mut().into_iter().for_each(|script| script.setup_data = setup_data.clone());
        }
        None => {}
    }
    let is_taken = script.as_ref().is_some_and(Script::has_summary);
    let no_color = outputs.is_colorless();
    let exit = output::finish_beside(is_taken, outs, &result, no_color, again.as_deref());
    stopped?;
    let exit = match &script {
        Some(script) => k6::finish(script, &result, &load.script, no_color, exit?)?,
        None => exit?,
    };
    compared.show().map(|()| exit)
}

/// Shows the lines of `log` steps, or writes them to a file; a screen holds them back until it closes.
/// Gives what `setup()` of a script returned, which is kept nowhere else.
fn log_steps(plan: &Plan, mut file: Option<File>) -> (Transcript, JoinHandle<Option<Value>>) {
    let names: Vec<String> = plan.workflows.iter().map(|workflow| workflow.name.clone()).collect();
    let (entries, receiver) = sync_channel(LOG_LINES_MAX);
    let logging = std::thread::spawn(move || {
        let mut setup_data = None;
        for entry in receiver {
            match entry {
                TranscriptEntry::Log { workflow, text } => {
                    let (name, text) = (names.get(usize::from(workflow.0)), plain(&text));
                    // A file that is full is not written any more.
                    file = file.filter(|mut file| writeln!(file, "{text}").is_ok());
                    if file.is_none() {
                        let name = name.map_or("", String::as_str);
                        // If standard error is closed, nobody wants to read it.
                        // In one piece, as others write there too.
                        drop(Log.write_all(format!("log {name}: {text}\n").as_bytes()));
                    }
                }
                TranscriptEntry::SetupData(json) => setup_data = serde_json::from_str(&json).ok(),
                TranscriptEntry::Request(_) => {} // Not asked for.
                TranscriptEntry::End => break,
            }
        }
        setup_data
    });
    (Transcript { entries, has_requests: false }, logging)
}

/// A gate, a manager and a worker in this process.
pub(crate) struct Local {
    node: Node,
    api: Api,
    /// The address of its web page, and the token for it.
    page: String,
    secret: String,
}

impl Local {
    pub(crate) async fn start(
        cores: u32,
        history: Option<History>,
        transcript: Option<Transcript>,
    ) -> Result<Self, Failure> {
        let config = NodeConfig { history, transcript, ..NodeConfig::local(cores) };
        let node = Node::start(config)
            .map_err(|error| Failure::caused(Exit::Io, "cannot start the local system", &error))?;
        let (address, secret) = serve(&node).await?;
        let api = Api::new(vec![address.to_string()], Some(secret.clone()));
        match tokio::time::timeout(READY_WITHIN, ready(&api, cores)).await {
            Ok(ready) => ready?,
            Err(_) => {
                let message = "the local system is not ready after 10 s";
                return Err(Failure::new(Exit::Internal, message));
            }
        }
        Ok(Self { node, api, page: format!("http://{address}"), secret })
    }

    /// Runs a test to its end; an interrupt stops it.
    pub(crate) async fn run(
        &self,
        compiled: Compiled,
        display: Display,
        outs: &[Out],
        opens: bool,
    ) -> Result<JobResult, Failure> {
        let job = self.submit(compiled).await?;
        let streaming = Streaming::start(outs, &self.api, job)?;
        if opens {
            self.open(&format!("run.html?run={job}"));
        }
        let interrupt = Interrupt::Stops;
        let followed = follow::follow(&self.api, job, display, Duration::ZERO, interrupt).await?;
        if let Followed::Lost(failure) = followed {
            return Err(failure);
        }
        let result = self.api.results(job).await;
        if let Some(streaming) = streaming {
            streaming.finish(result.as_ref().ok()).await?;
        }
        result.map_err(|error| refused(&error))
    }

    /// Hands a test to the gate directly: over HTTP, its files would be in memory several times.
    async fn submit(&self, compiled: Compiled) -> Result<JobId, Failure> {
        let Compiled { plan, secrets, blobs, .. } = compiled;
        hyperscale_protocols::check(&plan).map_err(|problem| {
            Failure::new(Exit::Invalid, format!("the plan is invalid: {problem}"))
        })?;
        let blobs: Vec<Bytes> = blobs.into_iter().map(|(_, bytes)| bytes.into()).collect();
        let (gate, key) = (gate_of(&self.node)?, submission_key()?);
        submit_with(async || {
            let (key, blobs, secrets) = (key.clone(), blobs.clone(), secrets.clone());
            let request = Request::Submit { key, plan: plan.to_bytes(), blobs, secrets };
            match gate.ask(ClientId::from(LOCAL_CLIENT), request).await {
                Ok(Reply::Accepted { job }) => Ok(job),
                // Nothing has waited yet, and the local gate is soon ready.
                Ok(Reply::Error(error)) => {
                    Err(ApiError::Refused(Problem { retry_after_seconds: None, ..error.into() }))
                }
                Ok(_) => Err(ApiError::Unreadable("it is not about the submission".to_owned())),
                Err(error) => Err(ApiError::Unreadable(error.to_string())),
            }
        })
        .await
    }

    /// Opens a page in the browser, and says its address: there may be no browser here.
    pub(crate) fn open(&self, page: &str) {
        let address = format!("{}/{page}#token={}", self.page, self.secret);
        say(&format!("live page: {address}"));
        let mut program = Command::new(if cfg!(target_os = "macos") { "open" } else { "xdg-open" });
        program.arg(address);
        std::thread::spawn(move || match program.output() {
            Ok(output) => tracing::debug!(status = %output.status, "browser asked"),
            Err(error) => tracing::debug!(%error, "no browser to open"),
        });
    }

    pub(crate) fn stop(self) -> Result<(), Failure> {
        self.node.stop().map_err(|error| Failure::internal("the local system failed", &error))
    }
}

/// The cores of a worker: those that were asked for, or all of this machine, as far as the CPU
/// quota covers them.
pub(crate) fn cores(asked: Option<u32>) -> u32 {
    let all = || std::thread::available_parallelism().map_or(1, usize::from);
    let wanted = asked.unwrap_or_else(|| u32::try_from(all()).unwrap_or(1)).max(1);
    let (cores, warning) = within_quota(wanted, CpuQuota::of_this_process().cores());
    warning.iter().for_each(|warning| tracing::warn!("{warning}"));
    cores
}

/// The kernel stops threads beyond the quota in the middle of requests, which then look slow.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "whole cores")]
fn within_quota(wanted: u32, quota: Option<f64>) -> (u32, Option<String>) {
    let Some(quota) = quota.filter(|quota| *quota < f64::from(wanted)) else {
        return (wanted, None);
    };
    let cores = (quota as u32).max(1);
    let mut warning = format!("the CPU quota is {}", (quota * 1e3).round() / 1e3);
    if cores < wanted {
        warning.push_str(&format!(", so load runs on {cores} of {wanted} cores"));
    }
    if quota < 1.0 {
        warning.push_str("; less than 1 CPU can add up to a scheduler period to each latency");
    }
    (cores, Some(warning))
}

/// Serves the node's API to this process only: the port is local, the token random.
async fn serve(node: &Node) -> Result<(SocketAddr, String), Failure> {
    let cannot = |error: std::io::Error| {
        Failure::caused(Exit::ApiFailed, "the local API cannot listen on the loopback", &error)
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.map_err(cannot)?;
    let address = listener.local_addr().map_err(cannot)?;
    let mut secret = [0; 16];
    getrandom::fill(&mut secret).map_err(|error| {
        Failure::internal("the operating system provides no random numbers", &error)
    })?;
    let secret = base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(secret);
    let (client, access) = (ClientId::from(LOCAL_CLIENT), Access::Admin);
    let tokens = Tokens(vec![Token { client, access, secret: secret.clone() }]);
    let gate = gate_of(node)?;
    tokio::spawn(async move {
        // Nobody else has the token.
        let limits = Limits { rate: None, ..Limits::DEFAULT };
        if let Err(error) = hyperscale_web::serve(listener, gate, tokens, limits).await {
            tracing::error!(%error, "the local API ended");
        }
    });
    Ok((address, secret))
}

async fn ready(api: &Api, cores: u32) -> Result<(), Failure> {
    // It is usually ready sooner than a timer can fire.
    let mut eager_tries = 0..20;
    loop {
        match api.get::<Vec<DatacenterView>>("/datacenters").await {
            Ok(views) if views.iter().any(|view| view.is_fresh && view.free_cores >= cores) => {
                return Ok(());
            }
            Ok(_) => {}
            Err(error) if error.is_transient() => {}
            Err(error) => return Err(refused(&error)),
        }
        if eager_tries.next().is_none() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

fn gate_of(node: &Node) -> Result<GateHandle, Failure> {
    node.gate().ok_or_else(|| Failure::new(Exit::Internal, "the node has no gate"))
}

fn submission_key() -> Result<String, Failure> {
    let mut key = [0; 16];
    getrandom::fill(&mut key)
        .map_err(|error| Failure::internal("the system gives no random numbers", &error))?;
    Ok(base64::engine::general_purpose::STANDARD.encode(key))
}

/// Submits a test over HTTP.
pub(crate) async fn submit(api: &Api, compiled: Compiled) -> Result<JobId, Failure> {
    let submission = Submission {
        key: submission_key()?,
        plan: compiled.plan,
        blobs: compiled.blobs.into_iter().map(|(_, bytes)| Blob(bytes)).collect(),
        secrets: compiled.secrets,
    };
    submit_with(async || Ok(api.post::<Accepted>("/jobs", &submission).await?.job)).await
}

/// Repeats a submission, which has a key, until the gate has decided.
async fn submit_with(send: impl AsyncFn() -> Result<JobId, ApiError>) -> Result<JobId, Failure> {
    for tries in 1.. {
        match send().await {
            Ok(job) => {
                tracing::info!(%job, trace_id = %TraceId::from(job), "job submitted");
                return Ok(job);
            }
            Err(error) if error.is_transient() && !error.was_waited_for() && tries < 10 => {
                tokio::time::sleep(Duration::from_millis(100 * tries)).await;
            }
            Err(ApiError::Refused(problem)) if problem.kind == "bad-plan" => {
                return Err(Failure::new(Exit::Invalid, problem.detail));
            }
            Err(error) => return Err(refused(&error)),
        }
    }
    Err(Failure::new(Exit::Refused, "the gate does not respond"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_cores_that_the_quota_covers_send_load() {
        assert_eq!(within_quota(8, None), (8, None));
        assert_eq!(within_quota(2, Some(2.0)), (2, None));
        let warning = "the CPU quota is 2.5, so load runs on 2 of 8 cores".to_owned();
        assert_eq!(within_quota(8, Some(2.5)), (2, Some(warning)));
        let (cores, warning) = within_quota(1, Some(0.1));
        assert!(cores == 1 && warning.unwrap().contains("0.1; less than 1 CPU"));
    }
}
