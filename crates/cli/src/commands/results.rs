//! `hyperscale results`: the result of a finished job.

use hyperscale_runner::ending::{Ending, RunOutcome};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;
use hyperscale_runner::outputs::history::HistoryLocation;
use hyperscale_runner::outputs::{files, history};
use hyperscale_runner::watching;

use crate::flags::gate::WatchArgs;
use crate::gate;

/// Shows a result again: that of a local run, or else that of a gate.
pub(crate) async fn results(args: WatchArgs) -> Result<Exit, Failure> {
    let outs = files::claim(files::parse(&args.outputs.outs)?, "")?;
    if outs.iter().any(files::Out::is_streaming) {
        let message = "metrics backends receive data only while a test runs; write the results as \
                       json, csv, steps, errors, html, junit, or markdown";
        return Err(Failure::new(Exit::Invalid, message));
    }

    let job = gate::resolve_job(&args.job, &args.gate).await?;
    let baseline = args.outputs.baseline(None, &outs)?;
    let api = gate::api(&args.gate)?;
    let (result, location, results_command) = match history::result(job)? {
        Some(result) => (result, HistoryLocation::Local, "hyperscale results".to_owned()),
        None => {
            let result = api.results_with_notes(job).await.map_err(|error| api_failure(&error))?;
            (result, HistoryLocation::Gate(&api), watching::results_command(&api))
        }
    };

    let ending = Ending {
        baseline,
        is_replay: true,
        ..Ending::new(&outs, args.outputs.view(), location, Some(&results_command))
    };
    Box::pin(ending.conclude(result, &mut RunOutcome::default())).await
}
