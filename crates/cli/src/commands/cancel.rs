//! `hyperscale cancel`: stops a job, or one of its workflows.

use hyperscale_api::{Cancellation, JobView};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;

use crate::console::job_line;
use crate::flags::gate::ListArgs;
use crate::gate;

/// Flags of `cancel`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale cancel job_01m8a17v99eebbzvsdzyjrxshv
  hyperscale cancel job_01m8a17v99eebbzvsdzyjrxshv --workflow browse --now")]
pub(crate) struct CancelArgs {
    /// Job ID
    pub(crate) job: String,
    #[command(flatten)]
    pub(crate) list: ListArgs,
    /// Cancel only this workflow
    #[arg(long, value_name = "NAME")]
    pub(crate) workflow: Option<String>,
    /// Abort running requests instead of letting them finish
    #[arg(long)]
    pub(crate) now: bool,
}

pub(crate) async fn cancel(args: CancelArgs) -> Result<Exit, Failure> {
    let path = format!("/jobs/{}/cancel", gate::job_id(&args.job)?);
    let cancellation = Cancellation { workflow: args.workflow, now: args.now };
    let job: JobView = gate::api(&args.list.gate)?
        .post(&path, &cancellation)
        .await
        .map_err(|error| api_failure(&error))?;
    job_line::show(&job, &args.list.output)
}
