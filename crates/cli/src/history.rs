//! Finished runs: those of this machine, which outlive the process, and those of a gate.

use std::path::{Path, PathBuf};

use hyperscale_history::{History, HistoryError, Page, Query, Run};
use hyperscale_model::{JobId, WallTime};
use hyperscale_report::{JobResult, Mark, Remark, many, plain, share, utc};
use url::form_urlencoded::Serializer;

use crate::api::{Api, refused};
use crate::args::{BaselineArgs, HistoryArgs};
use crate::console::{print, print_json, say};
use crate::exit::{Exit, Failure};
use crate::run::Local;
use crate::{follow, jobs};

/// The file with the runs of this machine, by the XDG rules, if the environment names a place.
fn file() -> Option<PathBuf> {
    let base = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).or_else(|| {
        std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".local").join("state"))
    })?;
    Some(base.join("hyperscale").join("history.db"))
}

/// The history of this machine, made if it is not there. If it cannot be used, a run goes on without: many a
/// container has no place for it.
pub(crate) fn usable() -> Option<History> {
    let file = file()?;
    let made = file.parent().map_or(Ok(()), std::fs::create_dir_all).map_err(|e| e.to_string());
    let opened = made.and_then(|()| open(&file).map_err(|error| chain(&error)));
    let say = |why| say(&format!("the result is not kept in {}: {why}", file.display()));
    opened.map_err(say).ok()
}

/// Opens the history, with the results that releases of data format 1 have left beside it.
fn open(file: &Path) -> Result<History, HistoryError> {
    imported(History::open(file)?, file)
}

fn imported(history: History, file: &Path) -> Result<History, HistoryError> {
    for skipped in history.import(&History::results_beside(file))? {
        say(&chain(&skipped));
    }
    Ok(history)
}

fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// The history of this machine, if something has run here.
pub(crate) fn known() -> Result<Option<History>, Failure> {
    let is_used = |file: &PathBuf| file.exists() || History::results_beside(file).is_dir();
    let Some(file) = file().filter(is_used) else { return Ok(None) };
    // A place that cannot be written can still be read.
    let read_only = || match file.exists() {
        true => History::open_read_only(&file),
        false => imported(History::in_memory()?, &file),
    };
    let opened = open(&file).or_else(|error| read_only().map_err(|_also| error));
    let what = || format!("cannot read the history in {}", file.display());
    opened.map(Some).map_err(|error| Failure::caused(Exit::Io, &what(), &error))
}

pub(crate) fn unreadable(error: &HistoryError) -> Failure {
    Failure::caused(Exit::Io, "cannot read the history of this machine", error)
}

/// The history of this machine, if it has this run.
pub(crate) fn with_run(job: JobId) -> Result<Option<History>, Failure> {
    let Some(history) = known()? else { return Ok(None) };
    Ok(history.run(job).map_err(|error| unreadable(&error))?.map(|_run| history))
}

/// The result of a run on this machine, if it was one.
pub(crate) fn result(job: JobId) -> Result<Option<JobResult>, Failure> {
    let Some(history) = known()? else { return Ok(None) };
    history.result(job).map_err(|error| unreadable(&error))
}

/// The last run on this machine.
pub(crate) fn last() -> Result<Option<JobId>, Failure> {
    let Some(history) = known()? else { return Ok(None) };
    let page = history.list(&Query { limit: Some(1), ..Query::default() });
    Ok(page.map_err(|error| unreadable(&error))?.runs.first().map(|run| run.job))
}

/// The last run that a gate knows.
pub(crate) async fn last_at(api: &Api) -> Result<Option<JobId>, Failure> {
    let page = list(api, &Query { limit: Some(1), ..Query::default() }).await?;
    Ok(page.runs.first().map(|run| run.job))
}

/// `hyperscale history`.
pub(crate) async fn history(args: HistoryArgs) -> Result<Exit, Failure> {
    let mut query = Query {
        test: args.test,
        outcome: args.outcome,
        find: args.find,
        before: None,
        limit: Some(args.last),
    };
    if args.open {
        let history =
            known()?.ok_or_else(|| Failure::new(Exit::Invalid, "nothing has run here yet"))?;
        let local = Local::start(1, Some(history), None).await?;
        local.open("index.html");
        follow::until_stopped().await?;
        local.stop()?;
        return Ok(Exit::Passed);
    }
    let api = args.gate.map(|gate| jobs::api_of(&[gate], args.api_token));
    let here = if api.is_none() { known()? } else { None };
    let mut page = Page::default();
    // A page holds only so many.
    loop {
        let next = match (&api, &here) {
            (Some(api), _) => list(api, &query).await?,
            (None, Some(history)) => history.list(&query).map_err(|error| unreadable(&error))?,
            (None, None) => Page::default(),
        };
        let shown = std::mem::take(&mut page.runs);
        page = Page { runs: [shown, next.runs].concat(), ..next };
        query.before = page.runs.last().map(|run| run.job);
        query.limit = Some(args.last.saturating_sub(page.runs.len()));
        if !page.has_more || query.limit == Some(0) {
            break;
        }
    }
    if args.output == "json" {
        print_json(&page.runs)?;
        return Ok(Exit::Passed);
    }
    for run in &page.runs {
        print(&line(run))?;
    }
    match page.runs.len() {
        0 if page.counts.all() == 0 => say("nothing has run here yet"),
        0 => say("no runs match"),
        shown if page.has_more => {
            say(&format!("there are older runs: --last {} lists more", shown * 5));
        }
        _ => {}
    }
    Ok(Exit::Passed)
}

async fn list(api: &Api, query: &Query) -> Result<Page, Failure> {
    let mut words = Serializer::new(String::new());
    let outcome = query.outcome.map(|outcome| outcome.as_str().to_owned());
    let limit = query.limit.map(|limit| limit.to_string());
    let before = query.before.map(|job| job.to_string());
    let given = [
        ("test", query.test.clone()),
        ("outcome", outcome),
        ("find", query.find.clone()),
        ("before", before),
        ("limit", limit),
    ];
    words.extend_pairs(given.into_iter().filter_map(|(name, value)| Some((name, value?))));
    api.get(&format!("/history?{}", words.finish())).await.map_err(|error| refused(&error))
}

fn line(run: &Run) -> String {
    // To the minute: `2026-11-24 02:09`.
    let started = run.started.map_or_else(|| "-".to_owned(), |at| utc(at.as_millis()));
    let started = started.char_indices().nth(16).map_or(&*started, |(end, _)| &started[..end]);
    let Run { job, name, outcome, .. } = run;
    let (requests, failed) = (many(run.requests, "request"), share(run.failed, run.requests));
    let baseline = if run.is_baseline { ", baseline" } else { "" };
    let outcome = outcome.as_str();
    plain(&format!("{job}  {started}  {outcome:<8}  {name}  {requests}, {failed} failed{baseline}"))
}

/// `hyperscale baseline`.
pub(crate) async fn baseline(args: BaselineArgs) -> Result<Exit, Failure> {
    let job = jobs::named(&args.job, &args.gate).await?;
    let history = known()?;
    let run = history.as_ref().map(|history| history.run(job)).transpose();
    let run = run.map_err(|error| unreadable(&error))?.flatten();
    let (name, place) = match (history, run) {
        (Some(history), Some(Run { name, .. })) => {
            let what = Remark::Baseline { name: name.clone() };
            let mark = Mark { job, by: "local".into(), at: now(), what };
            history.mark(&mark).map_err(|error| unreadable(&error))?;
            (name, "on this machine")
        }
        _ => {
            let api = jobs::api(&args.gate);
            let path = format!("/jobs/{job}/baseline");
            let run: Run =
                api.post(&path, &serde_json::json!({})).await.map_err(|error| refused(&error))?;
            (run.name, "in this cluster")
        }
    };
    say(&plain(&format!("runs of {name} {place} are compared with {job} from now on")));
    Ok(Exit::Passed)
}

fn now() -> WallTime {
    hyperscale_node::Clock::start().wall_at_zero()
}
