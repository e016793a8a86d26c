//! `hyperscale baseline`: chooses the run with which later ones are compared.

use hyperscale_api::Run;
use hyperscale_model::JobId;
use hyperscale_results::{Annotation, AnnotationContent, plain};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;
use hyperscale_runner::outputs::history;

use crate::console::print::say;
use crate::flags::gate::GateArgs;
use crate::gate;

/// Flags of `baseline`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale baseline last
  hyperscale run test.yaml --baseline")]
pub(crate) struct BaselineArgs {
    /// Job ID, or `last` for the most recent run. On a cluster, `last` can be another user's run
    pub(crate) job: String,
    #[command(flatten)]
    pub(crate) gate: GateArgs,
}

pub(crate) async fn baseline(args: BaselineArgs) -> Result<Exit, Failure> {
    let job = gate::resolve_job(&args.job, &args.gate).await?;
    let (name, scope) = match mark_locally(job)? {
        Some(name) => (name, "on this machine"),
        None => (mark_at_gate(job, &args.gate).await?, "in this cluster"),
    };

    say(&plain(&format!("runs of {name} {scope} are compared with {job} from now on")));
    Ok(Exit::Passed)
}

/// Makes a run the baseline of its test, and returns the test's name. Returns `None` if the history
/// of this machine does not have the run.
fn mark_locally(job: JobId) -> Result<Option<String>, Failure> {
    let Some(history) = history::open_existing()? else { return Ok(None) };
    let Some(run) = history.run(job).map_err(|error| history::unreadable(&error))? else {
        return Ok(None);
    };

    let what = AnnotationContent::Baseline { name: run.name.clone() };
    let annotation = Annotation { job, by: "local".into(), at: history::now(), what };
    history.annotate(&annotation).map_err(|error| history::unreadable(&error))?;
    Ok(Some(run.name))
}

/// Makes a run the baseline of its test in a cluster, and returns the test's name.
async fn mark_at_gate(job: JobId, gate: &GateArgs) -> Result<String, Failure> {
    let api = gate::api(gate)?;
    let path = format!("/jobs/{job}/baseline");
    let run: Run =
        api.post(&path, &serde_json::json!({})).await.map_err(|error| api_failure(&error))?;
    Ok(run.name)
}
