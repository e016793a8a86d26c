//! Handlers for backups of the history.

use axum::Json;
use axum::extract::{Extension, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use hyperscale_api::Problem;
use hyperscale_history::{Archive, HistoryError, HistoryRequest};
use hyperscale_model::JobId;
use hyperscale_node::HistoryQueryError;
use serde::Deserialize;

use crate::query::query;
use crate::{Api, Caller, body};

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct BackupQuery {
    after: Option<JobId>,
}

/// Responds with one part of a backup: the runs after the job in `?after`.
pub(crate) async fn backup(State(api): State<Api>, uri: Uri) -> Result<Response, Problem> {
    let BackupQuery { after } = query(&uri)?;
    let archive: Archive = api.query_history(HistoryRequest::Backup(after)).await?;
    Ok(Json(archive).into_response())
}

/// Merges one part of a backup into the history.
pub(crate) async fn restore(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    request: Request,
) -> Result<Response, Problem> {
    let invalid = |why: &str| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", why);
    let (archive, _reservation) =
        body::read_large(request, &api.shared.limits, &api.budget).await?;
    let archive =
        archive.ok_or_else(|| invalid("the body is empty; expected a part of a backup"))?;

    match api.gate.restore(client, archive).await {
        Ok(merged) => Ok(Json(merged).into_response()),
        Err(HistoryQueryError::History(
            error @ (HistoryError::Damaged(_) | HistoryError::Newer(_)),
        )) => Err(invalid(&format!("cannot restore the backup: {error}"))),
        Err(error) => Err(api.history_problem(error)),
    }
}
