//! Watching a job of a gate to its end, and showing its result.

use std::time::Duration;

use hyperscale_client::{Api, PROPAGATION_TIMEOUT};
use hyperscale_k6::Script;
use hyperscale_locust::Locustfile;
use hyperscale_model::JobId;
use hyperscale_results::JobResult;
use hyperscale_terminal::{Interrupt, RunContext};

use crate::ending::{EndedJob, Ending, RunOptions, RunOutcome};
use crate::exit::{Exit, Failure};
use crate::follow::{self, FollowOutcome};
use crate::frontend::{ViewOptions, say};
use crate::gate::api_failure;
use crate::locust::{Attendant, progress_style};
use crate::outputs::history::HistoryLocation;
use crate::outputs::stream::Streaming;
use crate::outputs::{files, row_files};

/// How often, and at what interval, a watcher checks for the verdict of the job's own client.
const VERDICT_POLLS_MAX: u32 = 10;
const VERDICT_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How this command relates to the job that it watches.
pub enum Watcher {
    /// Another command has submitted the job. An interrupt leaves it running.
    Observer,
    /// This command has just submitted the job.
    Submitter {
        /// The code of the test that runs on this machine.
        code: Box<ClientCode>,
        /// What an interrupt does. The job of a locustfile cannot continue without its coordinator,
        /// so it always stops.
        interrupt: Interrupt,
    },
}

/// The code of a test that runs on this machine.
#[derive(Default)]
pub struct ClientCode {
    /// A script, for its summary.
    pub script: Option<Script>,
    /// The process of Locust's coordinator.
    pub locustfile: Option<Locustfile>,
}

/// Watches a job to its end, and concludes it. `outcome` receives the result, even if showing it fails.
pub async fn watch_job(
    api: &Api,
    job: JobId,
    watcher: Watcher,
    RunOptions { baseline, viewing, outs, command }: RunOptions<'_>,
    outcome: &mut RunOutcome,
) -> Result<Exit, Failure> {
    // A new job takes a moment to reach all gates, which may report it as unknown until then.
    let (ClientCode { script, locustfile }, interrupt, unknown_grace) = match watcher {
        Watcher::Observer => (ClientCode::default(), Interrupt::Detaches, Duration::ZERO),
        Watcher::Submitter { code, interrupt } => (*code, interrupt, PROPAGATION_TIMEOUT),
    };
    let interrupt = if locustfile.is_some() { Interrupt::Stops } else { interrupt };
    let viewing =
        ViewOptions { display: progress_style(viewing.display, locustfile.as_ref()), ..viewing };

    let attendant = locustfile.map(Attendant::begin).transpose()?;
    if let Some(attendant) = &attendant {
        attendant.relay().connect(api, job);
    }

    let ended = Box::pin(until_ended(api, job, unknown_grace, viewing, outs, interrupt)).await?;
    let Some(EndedJob { mut result, has_lost_metrics }) = ended else {
        return Ok(Exit::Interrupted);
    };
    let master = match attendant {
        Some(attendant) => Some((attendant.finish().await?, command)),
        None => {
            Box::pin(await_client_verdict(api, &mut result)).await?;
            None
        }
    };

    // The workers have the files of samples, so the summary must not list them as local files.
    let local: Vec<files::Out> = outs.iter().filter(|out| !out.is_sampling()).cloned().collect();
    let results_command = results_command(api);
    let ending = Ending {
        script: script.as_ref(),
        master,
        baseline,
        has_lost_metrics,
        ..Ending::new(&local, viewing, HistoryLocation::Gate(api), Some(&results_command))
    };
    Box::pin(ending.conclude(result, outcome)).await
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
) -> Result<Option<EndedJob>, Failure> {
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
    let has_lost_metrics = match streaming {
        Some(streaming) => streaming.finish(result.as_mut().ok()).await?,
        None => false,
    };
    Ok(Some(EndedJob { result: result.map_err(|error| api_failure(&error))?, has_lost_metrics }))
}

fn follow_up_commands(api: &Api, job: JobId) -> String {
    let gate = api.as_flag();
    format!(
        "  to watch it again: hyperscale watch {job}{gate}\n  \
         to cancel it:      hyperscale cancel {job}{gate}"
    )
}

/// The command that shows results of a gate.
pub fn results_command(api: &Api) -> String {
    format!("hyperscale results{}", api.as_flag())
}
