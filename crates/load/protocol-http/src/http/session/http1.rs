//! Sends a request over HTTP/1.1, resends it if its connection was stale, and ends the connection.

use hyperscale_net::{Failure, FailureKind, Traffic, VuNetwork, clock};
use hyperscale_protocol::{Answer, cold_future};

use super::{HttpClient, Session, discard_events, record_resend};
use crate::http::connection::Connection;
use crate::http::lifetime::Lifetime;
use crate::http::request::{PreparedRequest, with_connection_close};
use crate::http::response::Response;

/// The connection that a request has taken out of its set. After the request, it is `None` unless
/// the connection can be used again.
pub(super) type HeldConnection = Option<Box<Connection>>;

/// A request in the form in which it is sent over HTTP/1.1.
#[derive(Clone, Copy)]
pub(super) struct Http1Request<'a> {
    pub(super) prepared: &'a PreparedRequest,
    /// The first write, with the headers of the VU.
    pub(super) bytes: &'a [u8],
    /// The next request must use the same connection, whatever the test's limits are.
    pub(super) needs_sequel: bool,
}

/// Sends one request over an open connection of the VU. Most requests take this path, which has the
/// same result as [`super::exchange`] without its nested futures.
#[expect(clippy::manual_async_fn, reason = "an async function would store its arguments twice")]
#[inline(always)]
pub(super) fn exchange_on_open(
    http: &HttpClient,
    session: &mut Session,
    mut connection: Box<Connection>,
    prepared: &PreparedRequest,
    answer: &mut Answer<'_>,
) -> impl Future<Output = Result<Response, Failure>> {
    async move {
        let rewritten = session.rewrite_for_http1(http, prepared, answer);
        let bytes = rewritten.as_deref().unwrap_or(&prepared.bytes);

        let mut result = connection
            .exchange(bytes, prepared.deferred_body(), prepared.is_head(), &http.scratch, answer)
            .await;

        if is_success(&result) && connection.is_reusable() && !prepared.closes_connection {
            session.keep_http1(http, connection, prepared);
        } else {
            let request = Http1Request { prepared, bytes, needs_sequel: false };
            result =
                cold_future(|| conclude(http, session, connection, request, result, answer)).await;
        }

        let response = result?;
        session.end_exchange(http, prepared, &response, answer);
        Ok(response)
    }
}

/// Continues [`exchange_on_open`] after an attempt that has failed, or has ended its connection.
async fn conclude(
    http: &HttpClient,
    session: &Session,
    connection: Box<Connection>,
    request: Http1Request<'_>,
    mut result: Result<Response, Failure>,
    answer: &mut Answer<'_>,
) -> Result<Response, Failure> {
    let mut held = None;
    let mut resends = Resends::default();
    match resends.end_attempt(connection, request, &result, answer) {
        AttemptEnd::Final(open) => held = open,
        AttemptEnd::Resend => {
            let network = &session.network;
            result = exchange_http1(http, &mut held, network, request, resends, answer).await;
        }
    }

    if let Some(connection) = held {
        session.keep_http1(http, connection, request.prepared);
    }
    result
}

/// Sends one request over the `held` connection, or else over a new one. If the server has closed an
/// idle connection, the target has not failed: a safe request is resent once on a new one. Other
/// requests never are, because the server may have processed them before it closed.
///
/// Any request is resent once if the server has held it back for a TLS feature that needs OpenSSL.
pub(super) async fn exchange_http1(
    http: &HttpClient,
    held: &mut HeldConnection,
    network: &VuNetwork,
    request: Http1Request<'_>,
    mut resends: Resends,
    answer: &mut Answer<'_>,
) -> Result<Response, Failure> {
    let prepared = request.prepared;
    loop {
        let mut connection = match held.take() {
            Some(connection) => connection,
            None => Box::pin(open(http, network, prepared, answer)).await?,
        };

        answer.trace.begin_sending(clock::now);

        // A server that knows of the last request frees its resources right after the response.
        let announces_close = connection.lifetime.is_next_request_last()
            && !request.needs_sequel
            && !prepared.closes_connection;
        let closing = announces_close.then(|| with_connection_close(request.bytes));
        let bytes = closing.as_deref().unwrap_or(request.bytes);
        let result = connection
            .exchange(bytes, prepared.deferred_body(), prepared.is_head(), &http.scratch, answer)
            .await;

        if let AttemptEnd::Final(open) = resends.end_attempt(connection, request, &result, answer) {
            *held = open;
            return result;
        }
    }
}

async fn open(
    http: &HttpClient,
    network: &VuNetwork,
    prepared: &PreparedRequest,
    answer: &Answer<'_>,
) -> Result<Box<Connection>, Failure> {
    // `Traffic::Http1` lets a proxy forward plain requests without a tunnel. The empty list offers no
    // protocols in the TLS handshake (ALPN).
    let origin = &prepared.origin;
    let (stream, timings) =
        http.dialer.dial_for(origin, Traffic::Http1, &[], Some(network)).await?;
    answer.trace.opened(timings);

    Ok(Box::new(Connection::with_lifetime(stream, origin, Lifetime::new(&http.settings))))
}

#[inline(always)]
fn is_success(result: &Result<Response, Failure>) -> bool {
    result.as_ref().is_ok_and(|response| response.status < 400)
}

/// What follows an attempt to send a request.
enum AttemptEnd {
    Final(HeldConnection),
    /// The connection is closed, and the request needs a new one.
    Resend,
}

/// The reasons for which a request has been resent. Each of them is accepted once.
#[derive(Clone, Copy, Default)]
pub(super) struct Resends {
    was_stale: bool,
    has_changed_tls: bool,
}

impl Resends {
    /// Decides whether to resend a request, and closes its connection if that has ended.
    #[inline]
    fn end_attempt(
        &mut self,
        connection: Box<Connection>,
        Http1Request { prepared, needs_sequel, .. }: Http1Request<'_>,
        result: &Result<Response, Failure>,
        answer: &Answer<'_>,
    ) -> AttemptEnd {
        if !is_success(result) && self.accepts_resend(&connection, prepared, result, answer) {
            record_resend(result, answer.trace);
            return AttemptEnd::Resend;
        }

        let is_within_limits = needs_sequel || !connection.lifetime.is_over(false);
        let stays_open = connection.is_reusable() && !prepared.closes_connection;
        AttemptEnd::Final((stays_open && is_within_limits).then_some(connection))
    }

    #[cold]
    fn accepts_resend(
        &mut self,
        connection: &Connection,
        prepared: &PreparedRequest,
        result: &Result<Response, Failure>,
        answer: &Answer<'_>,
    ) -> bool {
        let needs_openssl = match result {
            Ok(response) => response.status == 403 && connection.fall_back_after_403(answer.kept),
            Err(failure) => failure.is_stale && failure.kind == FailureKind::Renegotiation,
        };
        if needs_openssl && !self.has_changed_tls {
            self.has_changed_tls = true;
            discard_events(answer);
            return true;
        }

        // A server can also announce with status 408 that it has closed an idle connection.
        let is_stale = match result {
            Ok(response) => connection.has_timed_out(response.status),
            Err(failure) => failure.is_stale,
        };
        if is_stale && result.is_err() {
            connection.lifetime.note_loss(answer.trace);
        }

        // Safe requests are GET, HEAD, OPTIONS, and TRACE, unless another client has serialized
        // them, and those that the `llm` step marks as repeatable.
        is_stale && prepared.is_safe() && !std::mem::replace(&mut self.was_stale, true)
    }
}
