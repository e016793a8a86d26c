//! Liveness and readiness, for an orchestrator. They need no token and reveal no names or
//! addresses.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use hyperscale_node::{Observer, ProbeError};

type ProbeResponse = (StatusCode, String);

/// Both probes, for an address without the API.
pub(crate) fn router(observer: Arc<Observer>) -> Router {
    Router::new().route("/livez", get(live)).route("/readyz", get(ready)).with_state(observer)
}

pub(crate) async fn live(State(observer): State<Arc<Observer>>) -> ProbeResponse {
    respond(observer.liveness(), "live")
}

pub(crate) async fn ready(State(observer): State<Arc<Observer>>) -> ProbeResponse {
    respond(observer.readiness(), "ready")
}

fn respond(probe: Result<(), ProbeError>, passed: &str) -> ProbeResponse {
    match probe {
        Ok(()) => (StatusCode::OK, format!("{passed}\n")),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}
