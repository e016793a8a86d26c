//! `hyperscale watch`: a job as it runs.

use std::time::Duration;

use crate::exit::{Exit, Failure};
use crate::flags::gate::WatchArgs;
use crate::gate;
use crate::outputs::baseline::Baseline;
use crate::outputs::{files, row_paths, samples};
use crate::running::watching;

pub(crate) async fn watch(args: WatchArgs) -> Result<Exit, Failure> {
    let outs = files::parse(&args.outputs.outs)?;
    samples::refuse_late(&outs)?;
    row_paths::warn_of_shared_files(&outs);
    let job = gate::job_id(&args.job)?;
    let baseline = Baseline::of(&args.outputs, None)?;

    // Only a job that was just submitted needs time to become known to every gate.
    let unknown_job_grace = Duration::ZERO;
    let api = gate::api(&args.gate);
    let view = (&args.outputs).into();
    Box::pin(watching::watch_job(&api, job, unknown_job_grace, view, outs, baseline, None)).await
}
