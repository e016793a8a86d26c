//! The HTTP API of a gate under `/api/v1`, and its metrics at `/metrics`. The command line uses the
//! same API.
//!
//! One table (`operations.rs`) defines all operations: routes, permissions, limits, metrics, and
//! the OpenAPI document (`docs/openapi.json`) are derived from it.
//!
//! Errors are `application/problem+json` (RFC 9457) with a stable `type`.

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
mod runs;
mod server;
mod submitted;
mod tokens;
mod updates;
mod write_timeout;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::extract::{FromRef, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hyperscale_api::Problem;
use hyperscale_gate::{Reply, Request as GateRequest};
use hyperscale_model::{ClientId, PriorityClass};
use hyperscale_node::{ApiCertificate, GateHandle, Observer};
pub use hyperscale_resilience::Rate;
use hyperscale_resilience::{Shed, ShedReason, Shedder, ShedderConfig};
use tokio::net::TcpListener;

use crate::body::Budget;
use crate::connections::Peer;
pub use crate::drafts::compiler::{COMPILE_DRAFT, CompiledDraft, DraftCompiler, compile_draft};
pub use crate::limits::Limits;
use crate::limits::{RateLimitKey, RateLimiter};
pub use crate::mirror::mirror;
pub use crate::openapi::document as openapi;
use crate::operations::{OPERATIONS, Operation, methods_of};
use crate::pages::page;
use crate::server::ServerState;
pub use crate::submitted::MigratedPlan;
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
    limiter: Option<Arc<Mutex<RateLimiter>>>,
    shedder: Arc<Mutex<Shedder>>,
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
    server::serve(listener, None, router(&api), Arc::clone(&api.shared)).await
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
        served = server::serve(listener, Some(certificate), router(&api), api.shared) => served,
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
        tokens.check(&headers, Access::View).map(|_caller| as_metrics(observer.prometheus_text()))
    };
    let router = probes.route("/metrics", get(show)).fallback(async || {
        let message = "unknown path; this address only serves /metrics, /livez, and /readyz";
        Problem::new(StatusCode::NOT_FOUND, "no-such-path", message)
    });
    server::serve(listener, None, router, shared).await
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
    server::serve(listener, None, router, shared).await
}

/// A response in Prometheus' text format.
pub(crate) fn as_metrics(text: String) -> Response {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response()
}

fn router(api: &Api) -> axum::Router {
    let mut router = axum::Router::new();
    for operation in OPERATIONS {
        let guarded = from_fn_with_state((api.clone(), operation), guard);
        router = router.route(operation.path, (operation.handler)().route_layer(guarded));
    }
    router
        .fallback(no_path)
        .method_not_allowed_fallback(no_method)
        // Bodies have their own limits, which may exceed axum's default.
        .layer(axum::extract::DefaultBodyLimit::disable())
        .with_state(api.clone())
}

/// Middleware for authorization, rate limits, and load shedding.
async fn guard(
    State((api, operation)): State<(Api, &'static Operation)>,
    mut request: Request,
    next: Next,
) -> Response {
    let admitted = api.admit(operation, &request);
    let admitted = admitted.and_then(|caller| {
        let peer = request.extensions().get::<Peer>();
        if !operation.is_vital() && peer.is_some_and(|peer| !peer.connection.claim_room()) {
            api.shared.counts.connections_refused.fetch_add(1, Ordering::Relaxed);
            return Err(server::too_many());
        }
        Ok((caller, api.shed_or_admit(operation.class)?))
    });
    let response = match admitted {
        Ok((caller, _in_flight)) => {
            request.extensions_mut().insert(caller);
            next.run(request).await
        }
        Err(problem) => problem.into_response(),
    };
    api.shared.counts.count_response(Some(operation.id), response.status());
    response
}

/// Counts an admitted request until it is dropped.
#[derive(Debug)]
struct InFlight {
    shedder: Arc<Mutex<Shedder>>,
    class: PriorityClass,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.shedder.lock().unwrap_or_else(PoisonError::into_inner).finish(self.class);
    }
}

/// Serves a file of the web UI, or responds with 404.
async fn no_path(State(api): State<Api>, request: Request) -> Response {
    if let Some(page) = page(request.uri().path()).filter(|_| request.method() == Method::GET) {
        api.shared.counts.count_response(None, page.status());
        return page;
    }
    let message = format!("unknown path {}; see /api/v1/openapi.json", request.uri().path());
    let response = Problem::new(StatusCode::NOT_FOUND, "no-such-path", &message).into_response();
    api.shared.counts.count_response(None, response.status());
    response
}

async fn no_method(State(api): State<Api>, request: Request) -> Response {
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
        let limiter =
            limits.rate.map(|rate| Arc::new(Mutex::new(RateLimiter::new(rate, BUCKETS_MAX))));
        let shared = ServerState::new(limits, Arc::clone(gate.observer()));
        let shedder = Arc::new(Mutex::new(Shedder::new(ShedderConfig::DEFAULT)));
        let budget = Budget::new(limits.all_body_bytes);
        let (tokens, pending_updates) = (Arc::new(tokens), Arc::default());
        Self { gate, compiler, tokens, limiter, shedder, budget, pending_updates, shared }
    }

    /// Admits a request, unless it must be shed because of overload.
    fn shed_or_admit(&self, class: PriorityClass) -> Result<InFlight, Problem> {
        let state = self.shared.observer.overload();
        let mut shedder = self.shedder.lock().unwrap_or_else(PoisonError::into_inner);
        match shedder.admit(state, class) {
            Ok(()) => Ok(InFlight { shedder: Arc::clone(&self.shedder), class }),
            Err(Shed { reason, retry_after }) => {
                self.shared.counts.shed.fetch_add(1, Ordering::Relaxed);
                let message = match reason {
                    ShedReason::Overload(state) => {
                        format!(
                            "the gate is overloaded ({state:?}); try again, or use another gate"
                        )
                    }
                    ShedReason::ClassFull | ShedReason::AllFull => {
                        "the gate is processing too many requests; try again".to_owned()
                    }
                };
                Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "overloaded", &message)
                    .retry_after(retry_after.as_secs().max(1)))
            }
        }
    }

    /// Authorizes and rate-limits a request, and returns its caller.
    fn admit(&self, operation: &'static Operation, request: &Request) -> Result<Caller, Problem> {
        let peer = request.extensions().get::<Peer>();
        let peer = peer.map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |peer| peer.address);
        let from_peer = RateLimitKey::Address(peer);
        let (caller, key) = match operation.needs.map(|n| self.tokens.check(request.headers(), n)) {
            None => {
                let client = ClientId::from("anonymous");
                (Caller { client, access: Access::View }, from_peer)
            }
            Some(Ok(caller)) if self.tokens.0.is_empty() => (caller, from_peer),
            Some(Ok(caller)) => (caller.clone(), RateLimitKey::Client(caller.client)),
            Some(Err(problem)) => {
                // Failed attempts are rate-limited too, against token guessing.
                self.take(from_peer, "refused")?;
                return Err(problem);
            }
        };
        if operation.is_limited {
            self.take(key, operation.id)?;
        }
        if operation.method == "post" {
            body::check_content_type(request)?;
        }
        Ok(caller)
    }

    fn take(&self, key: RateLimitKey, operation: &'static str) -> Result<(), Problem> {
        let Some(limiter) = &self.limiter else { return Ok(()) };
        let now = self.shared.observer.clock().now();
        let mut limiter = limiter.lock().unwrap_or_else(PoisonError::into_inner);
        limiter.take(now, (key, operation)).map_err(|wait: Duration| {
            self.shared.counts.rate_limited.fetch_add(1, Ordering::Relaxed);
            let message = format!("too many requests for this operation; try again in {wait:?}");
            // Rounded up, so that the client does not retry too early.
            let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
            Problem::new(StatusCode::TOO_MANY_REQUESTS, "too-fast", &message).retry_after(seconds)
        })
    }

    /// Sends a request to the gate, with a timeout.
    pub(crate) async fn ask(&self, client: ClientId, ask: GateRequest) -> Result<Reply, Problem> {
        match tokio::time::timeout(self.shared.limits.answer_time, self.watch(client, ask)).await {
            Ok(reply) => reply,
            Err(_late) => {
                let message =
                    format!("the gate did not respond within {:?}", self.shared.limits.answer_time);
                Err(Problem::new(StatusCode::GATEWAY_TIMEOUT, "no-answer", &message).retry_after(1))
            }
        }
    }

    /// Sends a request to the gate without a timeout, for replies that wait for an event.
    pub(crate) async fn watch(&self, client: ClientId, ask: GateRequest) -> Result<Reply, Problem> {
        match self.gate.ask(client, ask).await {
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
