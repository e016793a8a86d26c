//! Keeps saved rows and baselines from being replaced by a result that is worth less.
//!
//! Later runs depend on these files. The new result is not lost either: it goes to a file beside the
//! old one, with the job's ID in its name.

use std::path::Path;

use hyperscale_metrics::RowDestination;
use hyperscale_plan::SavedFile;
use hyperscale_results::{Conclusion, JobResult, Summary};
use hyperscale_system::files::OutputFile;

use crate::exit::Failure;
use crate::outputs::baseline::Baseline;
use crate::outputs::files::{Out, RowOutput};
use crate::result_file;

/// Ends the name of a test that runs with `--smoke`.
pub const SMOKE_RUN_SUFFIX: &str = " (smoke run)";

/// Why a result does not deserve to replace a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
enum Defect {
    #[error("this was a smoke run")]
    SmokeRun,
    #[error("the run did not pass")]
    NotPassed,
    #[error("rows were lost")]
    LostRows,
    #[error("the run saved no rows")]
    NoRows,
}

/// Where the files of a result go.
pub(crate) struct Destinations {
    pub(crate) outs: Vec<Out>,
    /// A message for each file that is kept.
    pub(crate) warnings: Vec<String>,
}

/// Moves each output aside whose file the result must not replace.
pub(crate) fn choose_destinations(
    outs: &[Out],
    result: &JobResult,
    baseline: Option<&Baseline>,
) -> Result<Destinations, Failure> {
    let mut chosen = Destinations { outs: Vec::new(), warnings: Vec::new() };
    for out in outs {
        let Some(defect) = defect_for(out, result, baseline) else {
            chosen.outs.push(out.clone());
            continue;
        };

        let path = out.path();
        let mut warning = format!("warning: {} is not written, because {defect}", path.display());
        if defect != Defect::NoRows {
            let mut label = result.summary.job.to_string();
            let beside = if baseline.is_some_and(|baseline| baseline.has_folder_of(path)) {
                // Any file that ends in `.json` would be a part of the next baseline.
                label.push_str(".rejected");
                OutputFile::claim(&path.with_extension(label), "the new result")?
            } else {
                OutputFile::beside(path, &label)?
            };
            warning += &format!("; the new result is in {}", beside.path().display());
            chosen.outs.push(out.moved_to(beside));
        }
        chosen.warnings.push(warning);
    }
    Ok(chosen)
}

fn defect_for(out: &Out, result: &JobResult, baseline: Option<&Baseline>) -> Option<Defect> {
    let path = out.file()?;
    let summary = &result.summary;

    if let Some(RowOutput::Values(file)) = out.rows() {
        return defect_of_rows(file, result).filter(|_| path.exists());
    }
    if !out.is_summary() {
        return None;
    }
    match baseline.filter(|baseline| baseline.includes(path)) {
        // Otherwise, no run could ever replace a baseline that is useless itself.
        Some(baseline) if baseline.is_only_obstacle_for(summary) => None,
        Some(_) => defect_of_run(summary),
        // A smoke run takes no `--baseline`, so any result of a full run may be one.
        None => (is_smoke_run(summary) && holds_full_run(path)).then_some(Defect::SmokeRun),
    }
}

/// Whether a result replaces an existing file of saved rows.
pub(crate) fn replaces_rows(out: &Out, result: &JobResult) -> bool {
    matches!(out.rows(), Some(RowOutput::Values(file)) if defect_of_rows(file, result).is_none())
}

fn defect_of_rows(file: &SavedFile, result: &JobResult) -> Option<Defect> {
    let destination = RowDestination::Values(file.name.clone());
    let batches = || result.saved_rows.iter().filter(|batch| batch.destination == destination);

    if batches().any(|batch| batch.left_out > 0) {
        Some(Defect::LostRows)
    } else if batches().all(|batch| batch.lines.is_empty()) {
        Some(Defect::NoRows)
    } else {
        defect_of_run(&result.summary)
    }
}

fn defect_of_run(summary: &Summary) -> Option<Defect> {
    if is_smoke_run(summary) {
        Some(Defect::SmokeRun)
    } else {
        let is_success = matches!(summary.conclusion(), Conclusion::Passed | Conclusion::Finished);
        (!is_success).then_some(Defect::NotPassed)
    }
}

fn is_smoke_run(summary: &Summary) -> bool {
    summary.name.ends_with(SMOKE_RUN_SUFFIX)
}

fn holds_full_run(path: &Path) -> bool {
    result_file::peek(path).is_some_and(|run| !is_smoke_run(run.as_compared_run().summary()))
}
