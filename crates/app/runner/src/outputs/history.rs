//! Finished runs: those of this machine, which outlive the process, and those of a gate.

use std::path::{Path, PathBuf};

use hyperscale_api::Query;
use hyperscale_client::Api;
use hyperscale_history::{History, HistoryError, Retention};
use hyperscale_model::{JobId, WallTime};
use hyperscale_results::{ClientVerdict, JobResult, notes_as_events};
use hyperscale_system::paths::state_directory;

use crate::exit::{Exit, Failure};
use crate::frontend::say;
use crate::gate::api_failure;

/// The history that stores a run.
#[derive(Clone, Copy)]
pub enum HistoryLocation<'a> {
    /// That of this machine.
    Local,
    /// That of a gate's cluster.
    Gate(&'a Api),
}

impl HistoryLocation<'_> {
    /// Updates the stored run, which has the `known` verdicts of its client. This machine stores the
    /// whole result again, whereas a gate gets only the new verdicts.
    pub async fn amend(self, result: &JobResult, known: &[ClientVerdict]) {
        let summary = &result.summary;
        let verdicts = summary.client_verdicts();

        match self {
            Self::Local if verdicts == known && summary.comparison.is_none() => {}
            Self::Local => {
                // If the history is unusable, that was reported when the run opened it.
                if let Ok(Some(history)) = with_run(summary.job) {
                    store(&history, result);
                }
            }
            Self::Gate(api) => {
                for verdict in verdicts.iter().filter(|verdict| !known.contains(verdict)) {
                    if let Err(error) = api.add_verdict(summary.job, verdict).await {
                        say(&format!("warning: the gate's history lacks this verdict: {error}"));
                    }
                }
            }
        }
    }
}

/// The path of the local history, if the environment defines a base directory.
pub(super) fn database_path() -> Option<PathBuf> {
    Some(state_directory()?.join("hyperscale").join("history.db"))
}

/// Opens or creates the local history. On failure, the run continues without it, because many
/// containers have no writable directory.
pub fn open_or_create() -> Option<History> {
    let file = database_path()?;
    let warn = |error: &dyn std::error::Error| {
        say(&format!("the result is not kept in {}: {}", file.display(), with_causes(error)));
    };

    if let Some(directory) = file.parent()
        && let Err(error) = std::fs::create_dir_all(directory)
    {
        warn(&error);
        return None;
    }
    open(&file).inspect_err(|error| warn(error)).ok()
}

/// Stores the result of a run with a remote gate, as the gate of a local run does.
pub fn store(history: &History, result: &JobResult) {
    let kept = history.put(result).and_then(|()| history.remove_expired(now(), Retention::DEFAULT));
    if let Err(error) = kept {
        say(&format!("the result is not kept in the history: {}", with_causes(&error)));
    }
}

/// The present time, as the history counts it.
pub fn now() -> WallTime {
    hyperscale_node::Clock::start().wall_at_zero()
}

/// Opens the history, with the results that releases of data format 1 have left beside it.
fn open(file: &Path) -> Result<History, HistoryError> {
    import_old_results(History::open(file)?, file)
}

fn open_read_only(file: &Path) -> Result<History, HistoryError> {
    if file.exists() {
        History::open_read_only(file)
    } else {
        import_old_results(History::in_memory()?, file)
    }
}

fn import_old_results(history: History, file: &Path) -> Result<History, HistoryError> {
    for skipped in history.import(&History::results_beside(file))? {
        say(&with_causes(&skipped));
    }
    Ok(history)
}

fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// The history of this machine, if something has run here.
pub fn open_existing() -> Result<Option<History>, Failure> {
    let is_used = |file: &PathBuf| file.exists() || History::results_beside(file).is_dir();
    let Some(file) = database_path().filter(is_used) else { return Ok(None) };

    // The directory may not be writable. If reading fails as well, the first error is reported.
    let opened = open(&file).or_else(|error| open_read_only(&file).map_err(|_second| error));
    let what = || format!("cannot read the history in {}", file.display());
    opened.map(Some).map_err(|error| Failure::caused(Exit::Io, &what(), &error))
}

/// Converts an error of the local history.
pub fn unreadable(error: &HistoryError) -> Failure {
    Failure::caused(Exit::Io, "cannot read the history of this machine", error)
}

/// The history of this machine, if it has this run.
pub fn with_run(job: JobId) -> Result<Option<History>, Failure> {
    let Some(history) = open_existing()? else { return Ok(None) };
    Ok(history.run(job).map_err(|error| unreadable(&error))?.map(|_run| history))
}

/// The result of a run on this machine, if it was one.
pub fn result(job: JobId) -> Result<Option<JobResult>, Failure> {
    let Some(history) = open_existing()? else { return Ok(None) };
    let Some(mut result) = history.result(job).map_err(|error| unreadable(&error))? else {
        return Ok(None);
    };
    let notes = history.notes(job).map_err(|error| unreadable(&error))?;
    let notes: Vec<_> = notes_as_events(&notes, &result.events).collect();
    result.events.extend(notes);
    Ok(Some(result))
}

/// The last run on this machine.
pub fn last() -> Result<Option<JobId>, Failure> {
    let Some(history) = open_existing()? else { return Ok(None) };
    let page = history.list(&Query { limit: Some(1), ..Query::default() });
    Ok(page.map_err(|error| unreadable(&error))?.runs.first().map(|run| run.job))
}

/// The last run that a gate knows.
pub async fn last_at(api: &Api) -> Result<Option<JobId>, Failure> {
    let page = api.history(&Query { limit: Some(1), ..Query::default() }).await;
    let page = page.map_err(|error| api_failure(&error))?;
    Ok(page.runs.first().map(|run| run.job))
}
