//! Relays messages between the coordinator of a locustfile and its processes on workers.
//!
//! The coordinator plays the part of Locust's master, and is a client of the API. The API calls
//! these messages "letters".

use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, Request, State};
use axum::http::StatusCode;
use hyperscale_api::{Blob, Letter, Letters, Problem};
use hyperscale_model::JobId;
use hyperscale_node::NodeError;
use hyperscale_wire::{COORDINATOR_MESSAGE_BYTES_MAX, CoordinatorMessage};

use crate::handlers::{JobPath, check_owner};
use crate::{Api, Caller, body};

/// Maximum time for which a poll waits for a message.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Sends the messages in the request to the workers. A request without messages is a long poll for
/// messages from the workers.
pub(crate) async fn exchange(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    JobPath(job): JobPath,
    request: Request,
) -> Result<Json<Letters>, Problem> {
    check_owner(&api, &caller, job).await?;
    let (input, _reservation) = body::read_large(request, &api.shared.limits, &api.budget).await?;
    let Letters { letters } = input.unwrap_or_default();

    if letters.is_empty() {
        return Ok(Json(poll_messages(&api, job).await?));
    }
    send_messages(&api, job, letters).await?;
    Ok(Json(Letters::default()))
}

async fn send_messages(api: &Api, job: JobId, messages: Vec<Letter>) -> Result<(), Problem> {
    if messages.iter().any(|message| message.data.0.len() > COORDINATOR_MESSAGE_BYTES_MAX) {
        let detail = format!("a message can have up to {COORDINATOR_MESSAGE_BYTES_MAX} bytes");
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", &detail));
    }

    let messages = messages.into_iter().map(|Letter { manager, worker, core, data }| {
        CoordinatorMessage { job, manager, worker, core, bytes: data.0 }
    });
    api.gate.send_coordinator_messages(messages.collect()).await.map_err(gate_unavailable)
}

/// Returns the messages from the workers, or none if nothing arrives within [`WAIT_MAX`].
async fn poll_messages(api: &Api, job: JobId) -> Result<Letters, Problem> {
    let fetched = tokio::time::timeout(WAIT_MAX, api.gate.fetch_coordinator_messages(job)).await;
    let messages = fetched.unwrap_or(Ok(Vec::new())).map_err(gate_unavailable)?;

    let mut letters = Vec::new();
    for CoordinatorMessage { manager, worker, core, bytes, .. } in messages {
        letters.push(Letter { manager, worker, core, data: Blob(bytes) });
    }
    Ok(Letters { letters })
}

fn gate_unavailable(error: NodeError) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "not-ready", &error.to_string())
}
