//! Watching a job of a gate to its end, and showing its result.

use std::time::Duration;

use hyperscale_client::{Api, PROPAGATION_TIMEOUT};
use hyperscale_k6::{Dialect, Script};
use hyperscale_locust::Locustfile;
use hyperscale_model::JobId;
use hyperscale_results::JobResult;
use hyperscale_terminal::{Interrupt, RunContext};

use crate::console::print::say;
use crate::exit::{Exit, Failure};
use crate::gate::api_failure;
use crate::locust::{Attendant, progress_style};
use crate::outputs::baseline::{Baseline, HistoryLocation};
use crate::outputs::ending::ViewOptions;
use crate::outputs::stream::Streaming;
use crate::outputs::{baseline, ending, files, row_files};
use crate::running::exit_rules::{conclude_locustfile, conclude_script};
use crate::running::follow;
use crate::running::follow::FollowOutcome;
use crate::running::runner::RunOutcome;

/// How often, and at what interval, a watcher checks for the verdict of the job's own client.
const VERDICT_POLLS_MAX: u32 = 10;
const VERDICT_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Watches a job to its end, and shows its result. For `unknown_grace`, the gate may report the job
/// as unknown, because a new job takes a moment to reach all gates.
pub(crate) async fn watch_job(
    api: &Api,
    job: JobId,
    unknown_grace: Duration,
    viewing: ViewOptions,
    outs: Vec<files::Out>,
    baseline: Option<Baseline>,
    script: Option<&Script>,
) -> Result<Exit, Failure> {
    // A pipeline that ends k6 expects the load to end too.
    let interrupt = match script.map(|script| script.settings.dialect) {
        Some(Dialect::K6) => Interrupt::Stops,
        Some(Dialect::Own) | None => Interrupt::Detaches,
    };
    let ended = until_ended(api, job, unknown_grace, viewing, &outs, interrupt).await?;
    let Some(mut result) = ended else { return Ok(Exit::Interrupted) };
    Box::pin(await_client_verdict(api, &mut result)).await?;
    show(api, &mut result, viewing, &outs, baseline, script).await
}

/// Gives the command that has submitted a locustfile time to run its last listeners.
async fn await_client_verdict(api: &Api, result: &mut JobResult) -> Result<(), Failure> {
    let job = result.summary.job;
    for _ in 0..VERDICT_POLLS_MAX {
        if !result.summary.awaits_client() {
            break;
        }
        tokio::time::sleep(VERDICT_POLL_INTERVAL).await;
        *result = api.results_of_ended(job).await.map_err(|error| api_failure(&error))?;
    }
    Ok(())
}

/// Like [`watch_job`], for a locustfile that was just submitted. Its coordinator runs on this
/// machine, and the job cannot continue without it, so an interrupt stops the job.
pub(crate) async fn watch_locust_job(
    api: &Api,
    job: JobId,
    viewing: ViewOptions,
    outs: Vec<files::Out>,
    baseline: Option<Baseline>,
    locustfile: Option<Locustfile>,
    ended: &mut RunOutcome,
) -> Result<Exit, Failure> {
    let code = ClientCode { script: None, locustfile };
    Box::pin(watch_attended_job(api, job, viewing, outs, baseline, code, ended)).await
}

/// The code of a test that runs on this machine: a script's summary, or Locust's coordinator.
pub(crate) struct ClientCode {
    pub(crate) script: Option<Script>,
    pub(crate) locustfile: Option<Locustfile>,
}

/// Watches a job that was just submitted, and stops it on an interrupt. `ended` receives the
/// result, even if showing it fails.
pub(crate) async fn watch_attended_job(
    api: &Api,
    job: JobId,
    viewing: ViewOptions,
    outs: Vec<files::Out>,
    baseline: Option<Baseline>,
    ClientCode { script, locustfile }: ClientCode,
    ended: &mut RunOutcome,
) -> Result<Exit, Failure> {
    let display = progress_style(viewing.display, locustfile.as_ref());
    let viewing = ViewOptions { display, ..viewing };
    let attendant = locustfile.map(Attendant::begin).transpose()?;
    if let Some(attendant) = &attendant {
        attendant.relay().connect(api, job);
    }

    ended.result =
        until_ended(api, job, PROPAGATION_TIMEOUT, viewing, &outs, Interrupt::Stops).await?;
    let Some(result) = &mut ended.result else { return Ok(Exit::Interrupted) };

    if let Some(attendant) = attendant {
        let master = attendant.finish().await?;
        ended.has_endless_shape = master.shape.is_endless;
        ended.locust_code =
            conclude_locustfile(result, master, ended.command, HistoryLocation::Gate(api)).await;
    }
    show(api, result, viewing, &outs, baseline, script.as_ref()).await
}

/// Shows a job's progress and feeds the live outputs until it ends. Returns its result, or `None`
/// if the user has detached from it. The live outputs are web dashboards and metrics backends.
/// `interrupt` says whether Ctrl-C stops the job or detaches from it.
async fn until_ended(
    api: &Api,
    job: JobId,
    unknown_grace: Duration,
    viewing: ViewOptions,
    outs: &[files::Out],
    interrupt: Interrupt,
) -> Result<Option<JobResult>, Failure> {
    let streaming = Streaming::start(outs, api, job)?;
    // The default describes a job on a cluster, without a link to the web UI.
    let context = RunContext::default();
    // A new job takes a moment to reach all gates, so it may be unknown for `unknown_grace`.
    let followed =
        follow::follow(api, job, viewing.display, unknown_grace, interrupt, &context).await?;

    match followed {
        FollowOutcome::Ended => {}
        FollowOutcome::Detached => {
            say(&format!("detached: {job} continues\n{}", follow_up_commands(api, job)));
            // This prints the command that fetches any saved values and failed requests later.
            row_files::say_how_to_fetch(outs, &results_command(api), job);
            return Ok(None);
        }
        FollowOutcome::Lost(failure) => {
            say(&format!("connection lost: {job} may continue\n{}", follow_up_commands(api, job)));
            row_files::say_how_to_fetch(outs, &results_command(api), job);
            return Err(failure);
        }
    }

    // The live outputs are flushed even if the result cannot be fetched.
    let mut result = api.results_of_ended(job).await;
    if let Some(streaming) = streaming {
        streaming.finish(result.as_mut().ok()).await?;
    }
    result.map(Some).map_err(|error| api_failure(&error))
}

fn follow_up_commands(api: &Api, job: JobId) -> String {
    let gate = api.as_flag();
    format!(
        "  to watch it again: hyperscale watch {job}{gate}\n  \
         to cancel it:      hyperscale cancel {job}{gate}"
    )
}

/// Applies the script's own verdict and the baseline, and then shows the result and writes its
/// files.
async fn show(
    api: &Api,
    result: &mut JobResult,
    viewing: ViewOptions,
    outs: &[files::Out],
    baseline: Option<Baseline>,
    script: Option<&Script>,
) -> Result<Exit, Failure> {
    if let Some(script) = script {
        conclude_script(result, script, HistoryLocation::Gate(api)).await;
    }
    let compared =
        baseline::evaluate_and_store(baseline, result, HistoryLocation::Gate(api)).await?;

    // The workers have the files of samples, so the summary must not list them as local files.
    let local: Vec<files::Out> = outs.iter().filter(|out| !out.is_sampling()).cloned().collect();
    let exit = ending::show(script, result, &local, viewing, Some(&results_command(api)))?;
    compared.show().map(|()| exit)
}

/// The command that shows results of a gate.
pub(crate) fn results_command(api: &Api) -> String {
    format!("hyperscale results{}", api.as_flag())
}
