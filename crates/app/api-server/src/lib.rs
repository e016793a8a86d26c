//! The HTTP API of a gate under `/api/v1`, and its metrics at `/metrics`. The command line uses the
//! same API.
//!
//! One table (`operations.rs`) defines all operations: routes, permissions, limits, metrics, and
//! the OpenAPI document (`docs/openapi.json`) are derived from it.
//!
//! Errors are `application/problem+json` (RFC 9457) with a stable `type`.
//!
//! [`serve`] is the main entry point. A request passes through three layers:
//!
//! 1. `server` accepts the connection, and enforces the connection and time [`Limits`].
//! 2. `admission` checks the request against the [`Tokens`], the rate limits, and the gate's load.
//! 3. A handler reads the body, asks the gate or its history, and encodes the reply.
//!
//! The gate makes all decisions about jobs. Tests that arrive as text are compiled by a
//! [`DraftCompiler`] that the caller supplies, so this crate needs no script engine.

mod admission;
mod backups;
mod body;
mod connections;
mod counts;
mod drafts;
mod events;
mod handlers;
mod letters;
mod limits;
mod mirror;
mod openapi;
mod operations;
mod pages;
mod probes;
mod query;
mod release;
mod runs;
mod server;
mod token_handlers;
mod tokens;
mod updates;
mod write_timeout;

use std::sync::{Arc, Mutex};

use axum::extract::{FromRef, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hyperscale_api::Problem;
use hyperscale_gate::{Reply, Request as GateRequest};
use hyperscale_model::ClientId;
use hyperscale_node::{ApiCertificate, GateHandle, Observer};
pub use hyperscale_resilience::Rate;
use hyperscale_resilience::{Shedder, ShedderConfig};
use tokio::net::TcpListener;

use crate::body::Budget;
pub use crate::drafts::compiler::{COMPILE_DRAFT, CompiledDraft, DraftCompiler, compile_draft};
pub use crate::limits::Limits;
use crate::limits::RateLimiter;
pub use crate::mirror::mirror;
pub use crate::openapi::document as openapi;
use crate::operations::{OPERATIONS, methods_of};
use crate::pages::page;
use crate::server::ServerState;
pub(crate) use crate::tokens::Caller;
pub use crate::tokens::{Access, Token, Tokens};
use crate::updates::PendingUpdates;

/// Maximum number of rate limit buckets.
const BUCKETS_MAX: usize = 10_000;
/// Maximum number of connections to the probe address.
const PROBES_MAX: usize = 64;

/// State shared by all handlers.
#[derive(Debug, Clone)]
pub(crate) struct Api {
    gate: GateHandle,
    compiler: DraftCompiler,
    tokens: Arc<Tokens>,
    /// `None` if rate limits are turned off.
    limiter: Option<Arc<Mutex<RateLimiter>>>,
    /// Rejects requests of low priority while the gate is overloaded.
    shedder: Arc<Mutex<Shedder>>,
    /// The memory that remains for large request bodies.
    budget: Budget,
    pending_updates: Arc<PendingUpdates>,
    shared: Arc<ServerState>,
}

impl FromRef<Api> for Arc<Observer> {
    fn from_ref(api: &Api) -> Self {
        Self::clone(&api.shared.observer)
    }
}

/// Serves the API until the listener breaks or the future is dropped.
///
/// # Errors
///
/// If the listener breaks.
pub async fn serve(
    listener: TcpListener,
    gate: GateHandle,
    compiler: DraftCompiler,
    tokens: Tokens,
    limits: Limits,
) -> std::io::Result<()> {
    let api = Api::new(gate, compiler, tokens, limits);
    server::serve(listener, None, Some(&api.gate), router(&api), Arc::clone(&api.shared)).await
}

/// Like [`serve`], over TLS. Reloads the certificate when its files change.
///
/// # Errors
///
/// If the listener breaks.
pub async fn serve_tls(
    listener: TcpListener,
    certificate: ApiCertificate,
    gate: GateHandle,
    compiler: DraftCompiler,
    tokens: Tokens,
    limits: Limits,
) -> std::io::Result<()> {
    let renewals = certificate.clone().reload_on_change(Arc::clone(gate.observer()));
    let api = Api::new(gate, compiler, tokens, limits);
    tokio::select! {
        served = server::serve(listener, Some(certificate), Some(&api.gate), router(&api), api.shared.clone()) => served,
        () = renewals => Ok(()),
    }
}

/// Serves `/metrics` and the probes, for a process without a gate.
///
/// # Errors
///
/// If the listener breaks.
pub async fn serve_metrics(
    listener: TcpListener,
    observer: Arc<Observer>,
    tokens: Tokens,
    limits: Limits,
) -> std::io::Result<()> {
    let shared = ServerState::new(limits, Arc::clone(&observer));
    let probes = probes::router(Arc::clone(&observer));
    let show = async move |headers: HeaderMap| {
        tokens
            .alone()
            .check(&headers, Access::View)
            .map(|_caller| metrics_response(observer.prometheus_text()))
    };
    let router = probes.route("/metrics", get(show)).fallback(async || {
        let message = "unknown path; this address only serves /metrics, /livez, and /readyz";
        Problem::new(StatusCode::NOT_FOUND, "no-such-path", message)
    });
    server::serve(listener, None, None, router, shared).await
}

/// Serves only `/livez` and `/readyz`. The connection limit is separate and evicts idle
/// connections, so no API client can lock a probe out.
///
/// # Errors
///
/// If the listener breaks.
pub async fn serve_health(listener: TcpListener, observer: Arc<Observer>) -> std::io::Result<()> {
    let limits = Limits { connections: PROBES_MAX, ..Limits::DEFAULT };
    let shared = ServerState::new(limits, Arc::clone(&observer));
    let router = probes::router(observer).fallback(async || {
        let message = "unknown path; this address only serves /livez and /readyz";
        Problem::new(StatusCode::NOT_FOUND, "no-such-path", message)
    });
    server::serve(listener, None, None, router, shared).await
}

/// A response in Prometheus' text format.
pub(crate) fn metrics_response(text: String) -> Response {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response()
}

fn router(api: &Api) -> axum::Router {
    let mut router = axum::Router::new();
    for operation in OPERATIONS {
        let guarded = from_fn_with_state((api.clone(), operation), admission::guard);
        router = router.route(operation.path, (operation.handler)().route_layer(guarded));
    }
    router
        .fallback(page_or_not_found)
        .method_not_allowed_fallback(method_not_allowed)
        // Bodies have their own limits, which may exceed axum's default.
        .layer(axum::extract::DefaultBodyLimit::disable())
        .with_state(api.clone())
}

/// Serves a file of the web UI, or responds with 404.
async fn page_or_not_found(State(api): State<Api>, request: Request) -> Response {
    if request.method() == Method::GET
        && let Some(page) = page(request.uri().path())
    {
        api.shared.counts.count_response(None, page.status());
        return page;
    }
    let message = format!("unknown path {}; see /api/v1/openapi.json", request.uri().path());
    let response = Problem::new(StatusCode::NOT_FOUND, "no-such-path", &message).into_response();
    api.shared.counts.count_response(None, response.status());
    response
}

async fn method_not_allowed(State(api): State<Api>, request: Request) -> Response {
    let allowed = methods_of(request.uri().path()).join(", ");
    let message =
        format!("{} supports {allowed}, but not {}", request.uri().path(), request.method());
    let problem = Problem::new(StatusCode::METHOD_NOT_ALLOWED, "wrong-method", &message);
    let mut response = problem.into_response();
    if let Ok(allowed) = HeaderValue::try_from(allowed) {
        response.headers_mut().insert(header::ALLOW, allowed);
    }
    api.shared.counts.count_response(None, response.status());
    response
}

impl Api {
    fn new(gate: GateHandle, compiler: DraftCompiler, tokens: Tokens, limits: Limits) -> Self {
        let limiter = limits.rate.map(|rate| RateLimiter::new(rate, BUCKETS_MAX));
        let shared = ServerState::new(limits, Arc::clone(gate.observer()));
        Self {
            gate,
            compiler,
            tokens: Arc::new(tokens),
            limiter: limiter.map(|limiter| Arc::new(Mutex::new(limiter))),
            shedder: Arc::new(Mutex::new(Shedder::new(ShedderConfig::DEFAULT))),
            budget: Budget::new(limits.all_body_bytes),
            pending_updates: Arc::default(),
            shared,
        }
    }

    /// Sends a request to the gate, with a timeout.
    pub(crate) async fn ask(
        &self,
        client: ClientId,
        request: GateRequest,
    ) -> Result<Reply, Problem> {
        let timeout = self.shared.limits.response_time;
        match tokio::time::timeout(timeout, self.ask_without_timeout(client, request)).await {
            Ok(reply) => reply,
            Err(_late) => {
                let message = format!("the gate did not respond within {timeout:?}");
                Err(Problem::new(StatusCode::GATEWAY_TIMEOUT, "no-answer", &message).retry_after(1))
            }
        }
    }

    /// Sends a request to the gate without a timeout, for replies that wait for an event.
    pub(crate) async fn ask_without_timeout(
        &self,
        client: ClientId,
        request: GateRequest,
    ) -> Result<Reply, Problem> {
        match self.gate.ask(client, request).await {
            Ok(Reply::Error(error)) => Err(Problem::from(error)),
            Ok(reply) => Ok(reply),
            Err(error) => {
                Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "stopped", &error.to_string()))
            }
        }
    }
}

#[cfg(test)]
mod tests;
