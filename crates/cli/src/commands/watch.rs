//! `hyperscale watch`: a job as it runs.

use hyperscale_runner::ending::{RunOptions, RunOutcome};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::outputs::{files, samples};
use hyperscale_runner::watching::{self, Watcher};

use crate::flags::gate::WatchArgs;
use crate::gate;

pub(crate) async fn watch(args: WatchArgs) -> Result<Exit, Failure> {
    let outs = files::claim(files::parse(&args.outputs.outs)?, "")?;
    samples::refuse_late(&outs)?;
    let job = gate::job_id(&args.job)?;
    let baseline = args.outputs.baseline(None, &outs)?;

    let api = gate::api(&args.gate)?;
    let options = RunOptions::new(&outs, args.outputs.view(), baseline);
    Box::pin(watching::watch_job(&api, job, Watcher::Observer, options, &mut RunOutcome::default()))
        .await
}
