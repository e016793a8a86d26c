//! `hyperscale watch`: a job as it runs.

use std::time::Duration;

use crate::baseline::Baseline;
use crate::exit::{Exit, Failure};
use crate::flags::gate::WatchArgs;
use crate::{gate, output, samples, watching};

pub(crate) async fn watch(args: WatchArgs) -> Result<Exit, Failure> {
    let outs = output::parse(&args.outputs.outs)?;
    samples::refuse_late(&outs)?;
    let job = gate::job_id(&args.job)?;
    let baseline = Baseline::of(&args.outputs, None)?;
    watching::finish(
        &gate::api(&args.gate),
        job,
        Duration::ZERO,
        (&args.outputs).into(),
        outs,
        baseline,
        None,
    )
    .await
}
