//! `hyperscale delete`: removes a finished run.

use hyperscale_api::Run;
use hyperscale_model::JobId;
use hyperscale_results::{Annotation, AnnotationContent, plain};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;
use hyperscale_runner::outputs::history;

use crate::console::print::say;
use crate::flags::gate::GateArgs;
use crate::gate;

/// Flags of `delete`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale delete job_01mas9nmysesw8f3c2xhaa11rj")]
pub(crate) struct DeleteArgs {
    /// Job ID, as `hyperscale history` shows it. A deleted run cannot be restored
    pub(crate) job: JobId,
    #[command(flatten)]
    pub(crate) gate: GateArgs,
}

pub(crate) async fn delete(DeleteArgs { job, gate }: DeleteArgs) -> Result<Exit, Failure> {
    let (run, scope) = match delete_locally(job)? {
        Some(run) => (run, "this machine"),
        None => (delete_at_gate(job, &gate).await?, "every gate"),
    };

    say(&plain(&format!("deleted {job}, a run of {}, from {scope}", run.name)));
    Ok(Exit::Passed)
}

/// Returns `None` if the history of this machine does not have the run.
fn delete_locally(job: JobId) -> Result<Option<Run>, Failure> {
    let Some(history) = history::open_existing()? else { return Ok(None) };
    let run = history.run(job).map_err(|error| history::unreadable(&error))?;

    if run.is_some() {
        let what = AnnotationContent::Deletion;
        let deletion = Annotation { job, by: "local".into(), at: history::now(), what };
        history.annotate(&deletion).map_err(|error| history::unreadable(&error))?;
    }
    Ok(run)
}

async fn delete_at_gate(job: JobId, gate: &GateArgs) -> Result<Run, Failure> {
    let path = format!("/jobs/{job}/delete");
    gate::api(gate)?.post(&path, &serde_json::json!({})).await.map_err(|error| api_failure(&error))
}
