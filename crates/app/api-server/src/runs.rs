//! Handlers for finished runs: the history, comparisons, baselines, notes, and deletion.

use axum::Json;
use axum::extract::{Extension, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use hyperscale_analysis::compare::{Comparison, Tolerance};
use hyperscale_api::{Note, Page, Problem, Run};
use hyperscale_gate::{Reply, Request as GateRequest};
use hyperscale_history::HistoryRequest;
use hyperscale_model::{ClientId, JobId};
use hyperscale_node::{Component, History, HistoryError, HistoryQueryError};
use hyperscale_results::{AnnotationContent, ClientVerdict};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::handlers::{JobPath, result_of, unexpected_reply};
use crate::query::query;
use crate::{Access, Api, Caller, body};

const NOTE_CHARS_MAX: usize = 500;

type HandlerResult = Result<Response, Problem>;

/// Query parameters of a comparison.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct CompareQuery {
    with: Option<JobId>,
    tolerance: Option<Tolerance>,
}

fn not_found(what: &str) -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "not-found", what)
}

fn message_with_cause(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}

impl Api {
    /// Reads this gate's history, which may be incomplete, on a thread that may block on the disk.
    pub(crate) async fn read_history<T: Send + 'static>(
        &self,
        read: impl FnOnce(&History) -> Result<T, HistoryError> + Send + 'static,
    ) -> Result<T, Problem> {
        let history = self.gate.history().clone();
        let error = match tokio::task::spawn_blocking(move || read(&history)).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => message_with_cause(&error),
            Err(error) => error.to_string(),
        };
        Err(self.unreadable_history(&error))
    }

    /// Queries the cluster's history. Every gate returns the same result, or an error.
    pub(crate) async fn query_history<T: DeserializeOwned>(
        &self,
        request: HistoryRequest,
    ) -> Result<T, Problem> {
        self.gate.query_history(request).await.map_err(|error| self.history_problem(error))
    }

    /// Turns a failed history query into an error response.
    pub(crate) fn history_problem(&self, error: HistoryQueryError) -> Problem {
        let unavailable =
            |kind| Problem::new(StatusCode::SERVICE_UNAVAILABLE, kind, &error.to_string());
        match &error {
            HistoryQueryError::Refused(refusal) => Problem::from(refusal.clone()),
            HistoryQueryError::Unanswered { .. } => unavailable("not-ready").retry_after(1),
            HistoryQueryError::Stopped => unavailable("stopped"),
            HistoryQueryError::History(_) | HistoryQueryError::Unreadable(_) => {
                self.unreadable_history(&message_with_cause(&error))
            }
        }
    }

    /// Logs why the history cannot be read, and returns an error response without those details.
    fn unreadable_history(&self, error: &str) -> Problem {
        if let Some(held_back) = self.shared.observer.record_error(Component::Web, "history", "") {
            tracing::error!(error, held_back, "cannot read the history");
        }
        let message = "the gate cannot read its history; see its log";
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", message)
    }

    async fn finished_run(&self, job: JobId) -> Result<Option<Run>, Problem> {
        self.query_history(HistoryRequest::Run(job)).await
    }

    /// Asks the gates to commit a note or a baseline for a run.
    async fn annotate(
        &self,
        client: ClientId,
        job: JobId,
        what: AnnotationContent,
    ) -> Result<(), Problem> {
        match self.ask(client, GateRequest::Mark { job, what }).await? {
            Reply::Marked => Ok(()),
            _ => Err(unexpected_reply()),
        }
    }
}

pub(crate) async fn list(State(api): State<Api>, uri: Uri) -> HandlerResult {
    let query = query(&uri)?;
    let page: Page = api.query_history(HistoryRequest::List(query)).await?;
    Ok(Json(page).into_response())
}

/// Compares a run with the one in `?with`, or else with its baseline or the run before it.
pub(crate) async fn compare(
    State(api): State<Api>,
    JobPath(job): JobPath,
    uri: Uri,
) -> HandlerResult {
    let CompareQuery { with, tolerance } = query(&uri)?;
    let request = HistoryRequest::Compare { before: with, after: job, tolerance };
    let comparison: Option<Comparison> = api.query_history(request).await?;
    // The first run of a test has nothing to be compared with, which is not an error.
    if comparison.is_none() && (with.is_some() || api.finished_run(job).await?.is_none()) {
        return Err(not_found("this gate does not know both runs"));
    }
    Ok(Json(comparison).into_response())
}

/// Makes a run the baseline of its test. This replaces the current baseline, so a client other than
/// an admin must own both. A baseline is the run that later runs with the same test name are
/// compared with by default.
pub(crate) async fn set_baseline(
    State(api): State<Api>,
    Extension(Caller { client, access }): Extension<Caller>,
    JobPath(job): JobPath,
) -> HandlerResult {
    let run = api.finished_run(job).await?;
    let mut run = run.ok_or_else(|| not_found("this gate knows no finished run with this ID"))?;

    if access != Access::Admin {
        // A baseline belongs to the client that submitted its run, even if an admin has set it.
        let owner: Option<ClientId> =
            api.query_history(HistoryRequest::BaselineOwner(run.name.clone())).await?;
        let owners = [("run", Some(&run.client)), ("baseline of this test", owner.as_ref())];
        for (what, owner) in owners {
            if let Some(owner) = owner.filter(|owner| **owner != client) {
                let message = format!(
                    "the {what} belongs to `{owner}`; use an `admin` token to set the baseline"
                );
                return Err(Problem::new(StatusCode::FORBIDDEN, "not-yours", &message));
            }
        }
    }

    // The history stores the choice of a baseline as an annotation of the run, like a note.
    api.annotate(client, job, AnnotationContent::Baseline { name: run.name.clone() }).await?;
    run.is_baseline = true;
    Ok(Json(run).into_response())
}

pub(crate) async fn delete(
    State(api): State<Api>,
    Extension(Caller { client, access }): Extension<Caller>,
    JobPath(job): JobPath,
) -> HandlerResult {
    let run = api.finished_run(job).await?;
    let run = run.ok_or_else(|| not_found("this gate knows no finished run with this ID"))?;
    if access != Access::Admin && run.client != client {
        let owner = &run.client;
        let message = format!("the run belongs to `{owner}`; use an `admin` token to delete it");
        return Err(Problem::new(StatusCode::FORBIDDEN, "not-yours", &message));
    }

    api.annotate(client, job, AnnotationContent::Deletion).await?;
    Ok(Json(run).into_response())
}

pub(crate) async fn add_note(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    JobPath(job): JobPath,
    request: Request,
) -> HandlerResult {
    let note = body::read::<Note>(request, &api.shared.limits).await?;
    let note = note.filter(|note| (1..=NOTE_CHARS_MAX).contains(&note.text.trim().chars().count()));
    let Note { at_ms, text } = note.ok_or_else(|| {
        let message = format!("set `text` to a note of at most {NOTE_CHARS_MAX} characters");
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", &message)
    })?;

    if api.finished_run(job).await?.is_none() {
        // The job may still be running. This request fails if the job does not exist at all.
        api.ask(client.clone(), GateRequest::Get { job }).await?;
    }
    api.annotate(client, job, AnnotationContent::Note { at_ms, text: text.trim().to_owned() })
        .await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Adds a part to the verdict of a run, such as that of a baseline.
pub(crate) async fn add_verdict(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    JobPath(job): JobPath,
    request: Request,
) -> HandlerResult {
    let verdict = body::read::<ClientVerdict>(request, &api.shared.limits).await?;
    let mut verdict = verdict.ok_or_else(|| {
        Problem::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "bad-body",
            "set `kind` to the kind of verdict",
        )
    })?;
    verdict.shorten(NOTE_CHARS_MAX);

    let result = result_of(&api, client.clone(), job).await?;
    if result.client.as_ref() != Some(&client) {
        let message = "only the client that submitted a run can add to its verdict";
        return Err(Problem::new(StatusCode::FORBIDDEN, "not-yours", message));
    }

    let at_ms = result.summary.load_started_ms + result.summary.duration_ms;
    api.annotate(client, job, AnnotationContent::Verdict { at_ms, verdict }).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
