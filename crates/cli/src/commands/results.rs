//! `hyperscale results`: the result of a finished job.

use std::path::Path;

use hyperscale_analysis::judge;
use hyperscale_record::RunRecord;
use hyperscale_results::JobResult;
use hyperscale_runner::ending::{Ending, RunOutcome};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;
use hyperscale_runner::outputs::history::HistoryLocation;
use hyperscale_runner::outputs::{files, history};
use hyperscale_runner::watching;
use hyperscale_system::files::read_input;

use crate::flags::gate::WatchArgs;
use crate::gate;

/// Shows a result again: that of a record, of a local run, or else of a gate.
pub(crate) async fn results(args: WatchArgs) -> Result<Exit, Failure> {
    // The file is read first, so that no output can claim it.
    let judged = Path::new(&args.job).is_file().then(|| judge_file(&args.job)).transpose()?;
    let outs = files::claim(files::parse(&args.outputs.outs)?, "")?;
    if outs.iter().any(files::Out::is_streaming) {
        let message = "metrics backends receive data only while a test runs; write the results as \
                       json, csv, steps, errors, html, junit, or markdown";
        return Err(Failure::new(Exit::Invalid, message));
    }

    let baseline = args.outputs.baseline(None, &outs)?;
    if let Some(result) = judged {
        let ending = Ending::new(&outs, args.outputs.view(), HistoryLocation::Local, None);
        let ending = Ending { baseline, is_replay: true, ..ending };
        return Box::pin(ending.conclude(result, &mut RunOutcome::default())).await;
    }

    let job = gate::resolve_job(&args.job, &args.gate).await?;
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

/// Judges the record in a file by the rules of this release.
fn judge_file(path: &str) -> Result<JobResult, Failure> {
    let what = format!("cannot read {path}");
    let file = read_input(path).map_err(|error| Failure::caused(Exit::Io, &what, &error))?;
    let record = RunRecord::from_file(&file)
        .map_err(|error| Failure::caused(Exit::Invalid, &what, &error))?;
    Ok(judge(&record))
}
