//! `hyperscale status`: shows the status of a job.

use hyperscale_api::JobView;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;

use crate::console::job_line;
use crate::flags::gate::JobArgs;
use crate::gate;

pub(crate) async fn status(args: JobArgs) -> Result<Exit, Failure> {
    let path = format!("/jobs/{}", gate::job_id(&args.job)?);
    let job: JobView =
        gate::api(&args.list.gate)?.get(&path).await.map_err(|error| api_failure(&error))?;
    job_line::show(&job, &args.list.output)
}
