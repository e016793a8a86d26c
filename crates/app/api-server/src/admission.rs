//! Decides whether a request reaches its handler. All checks run before the body is read.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use hyperscale_api::{GATES_HEADER, OUTDATED_HEADER, Problem};
use hyperscale_model::PriorityClass;
use hyperscale_resilience::{Shed, ShedReason, Shedder};

use crate::connections::Peer;
use crate::limits::RateLimitKey;
use crate::operations::Operation;
use crate::tokens::Authenticator;
use crate::{Api, Caller, body, release, server};

/// Middleware that runs the handler of an admitted request, and counts every response.
pub(crate) async fn guard(
    State((api, operation)): State<(Api, &'static Operation)>,
    mut request: Request,
    next: Next,
) -> Response {
    let is_connected_client = Peer::is_at_port_for_nodes(&request);
    let response = match api.admit(operation, &mut request) {
        Ok(_in_flight) => {
            let mut response = next.run(request).await;
            api.describe_cluster(operation, is_connected_client, response.headers_mut());
            response
        }
        Err(problem) => problem.into_response(),
    };
    api.shared.counts.count_response(Some(operation.id), response.status());
    response
}

/// Counts an admitted request until it is dropped.
#[derive(Debug)]
pub(crate) struct InFlight {
    shedder: Arc<Mutex<Shedder>>,
    class: PriorityClass,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.shedder.lock().unwrap_or_else(PoisonError::into_inner).finish(self.class);
    }
}

impl Api {
    /// Runs all checks, and attaches the [`Caller`] to the request for its handler.
    fn admit(&self, operation: &Operation, request: &mut Request) -> Result<InFlight, Problem> {
        // The server attaches a `Peer`, the client's address and connection, to each request.
        let peer = request.extensions().get::<Peer>();
        let address = peer.map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |peer| peer.address);
        let caller = self.authorize(operation, request, address)?;

        // Rate limits never apply to health checks, to cancelling or steering a job, or to the
        // messages of a locustfile's coordinator.
        if operation.is_limited {
            let key = match &caller {
                Some(caller) => RateLimitKey::Client(caller.client.clone()),
                None => RateLimitKey::Address(address),
            };
            self.check_rate_limit(key, operation.id)?;
        }
        // Anyone must be able to stop the load, whatever their release.
        if operation.is_limited {
            release::check_client(request.headers())?;
        }
        // Requiring JSON keeps other websites from posting through a user's browser.
        if operation.method == "post" {
            body::check_content_type(request)?;
        }

        // Some connections are reserved for vital operations: health checks, and all that need more
        // than `view` access. Any other request needs a slot until its response is sent.
        if !operation.is_vital() && peer.is_some_and(|peer| !peer.connection.claim_ordinary_slot())
        {
            self.shared.counts.connections_refused.fetch_add(1, Ordering::Relaxed);
            return Err(server::too_many_connections());
        }
        // The class is the operation's priority when an overloaded gate refuses requests.
        let in_flight = self.shed_or_admit(operation.class)?;

        if let Some(caller) = caller {
            request.extensions_mut().insert(caller);
        }
        Ok(in_flight)
    }

    /// Tells a client that the data may be outdated, and which other gates it can ask.
    fn describe_cluster(
        &self,
        operation: &Operation,
        is_connected_client: bool,
        headers: &mut HeaderMap,
    ) {
        if operation.needs.is_none() {
            return;
        }

        // A change only succeeds with a majority of the gates.
        if let Some(why) = self.gate.why_outdated().filter(|_| operation.method == "get") {
            headers.insert(OUTDATED_HEADER, HeaderValue::from_static(why));
        } else if is_connected_client {
            let gates: Vec<String> =
                self.gate.gate_addresses().iter().map(ToString::to_string).collect();
            if let Ok(gates) = HeaderValue::try_from(gates.join(",")) {
                headers.insert(GATES_HEADER, gates);
            }
        }
    }

    /// Identifies the caller, and checks that it has the access that the operation needs. A health
    /// probe has no caller.
    fn authorize(
        &self,
        operation: &Operation,
        request: &Request,
        address: IpAddr,
    ) -> Result<Option<Caller>, Problem> {
        let Some(needed) = operation.needs else { return Ok(None) };

        let authenticator = Authenticator { configured: &self.tokens, gate: Some(&self.gate) };
        let caller = authenticator.check(request.headers(), needed);
        if caller.is_err() {
            // Failed attempts are rate-limited too, against token guessing.
            self.check_rate_limit(RateLimitKey::Address(address), "refused")?;
        }
        caller.map(Some)
    }

    /// Counts a request against the rate limit of one caller and operation.
    fn check_rate_limit(&self, key: RateLimitKey, operation: &'static str) -> Result<(), Problem> {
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

    /// Admits a request, unless it must be shed because of overload.
    pub(crate) fn shed_or_admit(&self, class: PriorityClass) -> Result<InFlight, Problem> {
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
}
