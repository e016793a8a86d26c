//! `hyperscale results`: the result of a finished job.

use crate::exit::{Exit, Failure};
use crate::flags::gate::WatchArgs;
use crate::gate;
use crate::gate::api_failure;
use crate::outputs::baseline::{Baseline, HistoryLocation};
use crate::outputs::{baseline, files, history, row_files, row_paths};
use crate::running::watching;

/// Shows a result again: that of a local run, or else that of a gate.
pub(crate) async fn results(args: WatchArgs) -> Result<Exit, Failure> {
    let outs = files::parse(&args.outputs.outs)?;
    if outs.iter().any(files::Out::is_streaming) {
        let message = "metrics backends receive data only while a test runs; write the results as \
                       json, csv, steps, errors, html, junit, or markdown";
        return Err(Failure::new(Exit::Invalid, message));
    }
    row_paths::warn_of_shared_files(&outs);

    let job = history::resolve_job(&args.job, &args.gate).await?;
    let baseline = Baseline::of(&args.outputs, None)?;
    let api = gate::api(&args.gate);
    let (mut result, location, results_command) = match history::result(job)? {
        Some(result) => (result, HistoryLocation::Local, "hyperscale results".to_owned()),
        None => {
            let result = api.results_with_notes(job).await.map_err(|error| api_failure(&error))?;
            (result, HistoryLocation::Gate(&api), watching::results_command(&api))
        }
    };

    let comparison = baseline::evaluate(baseline, &mut result, location).await?;
    let exit = files::finish(&outs, &result, args.outputs.is_colorless(), Some(&results_command))?;
    row_files::write(&outs, &result, Some(&results_command))?;
    comparison.show().map(|()| exit)
}
