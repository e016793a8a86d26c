//! Handlers for the tokens with which machines and clients join the cluster.

use axum::Json;
use axum::extract::{Extension, Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use hyperscale_api::{NewToken, Problem, TokenRevocation, TokenView};

use crate::{Api, Caller, body};

pub(crate) async fn create(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    request: Request,
) -> Result<Response, Problem> {
    let input = body::read::<NewToken>(request, &api.shared.limits).await?.unwrap_or_default();
    let created = api.gate.create_token(client, input).await?;
    Ok((StatusCode::CREATED, [(header::CACHE_CONTROL, "no-store")], Json(created)).into_response())
}

pub(crate) async fn list(State(api): State<Api>) -> Json<Vec<TokenView>> {
    Json(api.gate.tokens())
}

pub(crate) async fn revoke(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    request: Request,
) -> Result<Json<TokenView>, Problem> {
    let input = body::read::<TokenRevocation>(request, &api.shared.limits).await?;
    let input = input.ok_or_else(|| {
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", "no token specified; set `id`")
    })?;
    Ok(Json(api.gate.revoke_token(client, input).await?))
}
