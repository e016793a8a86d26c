//! Relays letters between the coordinator of a locustfile and its processes on workers.

use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, Request, State};
use axum::http::StatusCode;
use hyperscale_api::{Blob, Letter, Letters, Problem};
use hyperscale_node::NodeError;
use hyperscale_wire::{self as wire, COORDINATOR_MESSAGE_BYTES_MAX};

use crate::handlers::{JobPath, check_owner};
use crate::{Api, Caller, body};

const WAIT_MAX: Duration = Duration::from_secs(1);

pub(crate) async fn exchange(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    JobPath(job): JobPath,
    request: Request,
) -> Result<Json<Letters>, Problem> {
    check_owner(&api, &caller, job).await?;
    let (given, _memory) = body::read_large(request, &api.shared.limits, &api.budget).await?;
    let Letters { letters } = given.unwrap_or_default();
    if letters.iter().any(|letter| letter.data.0.len() > COORDINATOR_MESSAGE_BYTES_MAX) {
        let message = format!("a letter can have up to {COORDINATOR_MESSAGE_BYTES_MAX} bytes");
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", &message));
    }
    let stopped = |error: NodeError| {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, "not-ready", &error.to_string())
    };
    if !letters.is_empty() {
        let letters = letters.into_iter().map(|Letter { manager, worker, core, data }| {
            wire::CoordinatorMessage { job, manager, worker, core, bytes: data.0 }
        });
        api.gate.send_coordinator_messages(letters.collect()).await.map_err(stopped)?;
        return Ok(Json(Letters::default()));
    }
    let fetched = tokio::time::timeout(WAIT_MAX, api.gate.fetch_coordinator_messages(job)).await;
    let fetched = fetched.unwrap_or(Ok(Vec::new())).map_err(stopped)?;
    let letters = fetched.into_iter().map(
        |wire::CoordinatorMessage { manager, worker, core, bytes, .. }| Letter {
            manager,
            worker,
            core,
            data: Blob(bytes),
        },
    );
    Ok(Json(Letters { letters: letters.collect() }))
}
