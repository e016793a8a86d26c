//! Handlers for finished runs: the history, comparisons, baselines, and notes.

use axum::Json;
use axum::extract::{Extension, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use hyperscale_api::{Note, Page, Problem, Run};
use hyperscale_gate::{Reply, Request as GateRequest};
use hyperscale_history::HistoryRequest;
use hyperscale_model::{ClientId, JobId};
use hyperscale_node::{Component, History, HistoryError, HistoryQueryError};
use hyperscale_results::AnnotationContent;
use hyperscale_results::compare::{Comparison, Tolerance};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::handlers::{JobPath, unexpected};
use crate::query::query;
use crate::{Access, Api, Caller, body};

const NOTE_CHARS_MAX: usize = 500;

type HandlerResult = Result<Response, Problem>;

/// Query parameters of a comparison.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct With {
    with: Option<JobId>,
    tolerance: Option<Tolerance>,
}

fn not_found(what: &str) -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "not-found", what)
}

impl Api {
    /// Reads this gate's history, which may be incomplete, on a thread that may block on the disk.
    pub(crate) async fn read_history<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&History) -> Result<T, HistoryError> + Send + 'static,
    ) -> Result<T, Problem> {
        let history = self.gate.history().clone();
        let error = match tokio::task::spawn_blocking(move || ask(&history)).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => match std::error::Error::source(&error) {
                Some(cause) => format!("{error}: {cause}"),
                None => error.to_string(),
            },
            Err(error) => error.to_string(),
        };
        Err(self.unreadable(&error))
    }

    /// Queries the cluster's history. Every gate returns the same result, or an error.
    pub(crate) async fn consult<T: DeserializeOwned>(
        &self,
        question: HistoryRequest,
    ) -> Result<T, Problem> {
        self.gate.query_history(question).await.map_err(|error| self.problem_of(error))
    }

    pub(crate) fn problem_of(&self, error: HistoryQueryError) -> Problem {
        let unavailable =
            |kind| Problem::new(StatusCode::SERVICE_UNAVAILABLE, kind, &error.to_string());
        match &error {
            HistoryQueryError::Refused(refusal) => Problem::from(refusal.clone()),
            HistoryQueryError::Unanswered { .. } => unavailable("not-ready").retry_after(1),
            HistoryQueryError::Stopped => unavailable("stopped"),
            HistoryQueryError::History(_) | HistoryQueryError::Unreadable(_) => {
                let cause = std::error::Error::source(&error);
                self.unreadable(
                    &cause.map_or(error.to_string(), |cause| format!("{error}: {cause}")),
                )
            }
        }
    }

    fn unreadable(&self, error: &str) -> Problem {
        if let Some(held_back) = self.shared.observer.record_error(Component::Web, "history", "") {
            tracing::error!(error, held_back, "cannot read the history");
        }
        let message = "the gate cannot read its history; see its log";
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", message)
    }

    async fn run(&self, job: JobId) -> Result<Option<Run>, Problem> {
        self.consult(HistoryRequest::Run(job)).await
    }

    async fn mark(
        &self,
        client: ClientId,
        job: JobId,
        what: AnnotationContent,
    ) -> Result<(), Problem> {
        match self.ask(client, GateRequest::Mark { job, what }).await? {
            Reply::Marked => Ok(()),
            _ => Err(unexpected()),
        }
    }
}

pub(crate) async fn list(State(api): State<Api>, uri: Uri) -> HandlerResult {
    let query = query(&uri)?;
    let page: Page = api.consult(HistoryRequest::List(query)).await?;
    Ok(Json(page).into_response())
}

pub(crate) async fn compare(
    State(api): State<Api>,
    JobPath(job): JobPath,
    uri: Uri,
) -> HandlerResult {
    let With { with, tolerance } = query(&uri)?;
    let question = HistoryRequest::Compare { before: with, after: job, tolerance };
    let comparison: Option<Comparison> = api.consult(question).await?;
    // The first run of a test has nothing to be compared with.
    if comparison.is_none() && (with.is_some() || api.run(job).await?.is_none()) {
        return Err(not_found("this gate does not know both runs"));
    }
    Ok(Json(comparison).into_response())
}

pub(crate) async fn set_baseline(
    State(api): State<Api>,
    Extension(Caller { client, access }): Extension<Caller>,
    JobPath(job): JobPath,
) -> HandlerResult {
    let run = api.run(job).await?;
    let mut run = run.ok_or_else(|| not_found("this gate knows no finished run with this ID"))?;
    if access != Access::Admin {
        let owner: Option<ClientId> =
            api.consult(HistoryRequest::BaselineOwner(run.name.clone())).await?;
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
    api.mark(client, job, AnnotationContent::Baseline { name: run.name.clone() }).await?;
    run.is_baseline = true;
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
    if api.run(job).await?.is_none() {
        // The job may still be running.
        api.ask(client.clone(), GateRequest::Get { job }).await?;
    }
    api.mark(client, job, AnnotationContent::Note { at_ms, text: text.trim().to_owned() }).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
