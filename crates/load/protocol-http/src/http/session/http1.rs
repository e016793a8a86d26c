//! Chooses the HTTP/1.1 connection for a request, and resends the request if that connection fails.

use std::rc::Rc;

use hyperscale_net::{Failure, FailureKind, Traffic, VuNetwork};
use hyperscale_protocol::{Answer, cold_future};

use super::{HttpClient, Session, discard_events, record_resend};
use crate::http::connection::Connection;
use crate::http::request::PreparedRequest;
use crate::http::response::Response;
use crate::http::settings::HttpSettings;

/// Sends one request over the VU's open connection at `index`. Most requests take this path, which
/// has the same result as [`super::exchange`] without its nested futures.
#[expect(clippy::manual_async_fn, reason = "an async function would store its arguments twice")]
#[inline(always)]
pub(super) fn exchange_on_open(
    http: &HttpClient,
    session: &mut Session,
    index: usize,
    prepared: &PreparedRequest,
    answer: &mut Answer<'_>,
) -> impl Future<Output = Result<Response, Failure>> {
    async move {
        let rewritten = session.rewrite_for_http1(http, prepared, answer);
        let bytes = rewritten.as_deref().unwrap_or(&prepared.bytes);

        let connection = &mut session.connections[index];
        let mut result = connection
            .exchange(bytes, prepared.deferred_body(), prepared.is_head(), &http.scratch, answer)
            .await;
        connection.start_idle_time(&http.settings);

        let mut resends = Resends::default();
        if resends.end_attempt(&mut session.connections, index, prepared, &result, answer) {
            let Session { connections, network, .. } = &mut *session;
            result = cold_future(|| {
                exchange_http1(http, connections, network, prepared, bytes, resends, answer)
            })
            .await;
        }

        let response = result?;
        session.end_exchange(http, prepared, &response, answer);
        Ok(response)
    }
}

/// Sends one request over an open or new HTTP/1.1 connection. If the server has closed an idle
/// connection, the target has not failed: a safe request is resent once on a new one. Other
/// requests never are, because the server may have processed them before it closed.
///
/// Any request is resent once if the server has held it back for a TLS feature that needs OpenSSL.
pub(super) async fn exchange_http1(
    http: &HttpClient,
    connections: &mut Vec<Connection>,
    network: &VuNetwork,
    prepared: &PreparedRequest,
    bytes: &[u8],
    mut resends: Resends,
    answer: &mut Answer<'_>,
) -> Result<Response, Failure> {
    loop {
        let index = match find_usable(connections, prepared, &http.settings) {
            Some(index) => index,
            None => {
                // `Traffic::Http1` lets a proxy forward plain requests without a tunnel. The empty
                // list offers no protocols in the TLS handshake (ALPN).
                let (stream, timings) = Box::pin(http.dialer.dial_for(
                    &prepared.origin,
                    Traffic::Http1,
                    &[],
                    Some(network),
                ))
                .await?;
                answer.trace.opened(timings);
                connections.reserve_exact(1); // Most VUs never have a second one.
                connections.push(Connection::new(stream, &prepared.origin));
                connections.len() - 1
            }
        };

        let connection = &mut connections[index];
        let is_head = prepared.is_head();
        let result = connection
            .exchange(bytes, prepared.deferred_body(), is_head, &http.scratch, answer)
            .await;
        connection.start_idle_time(&http.settings);

        if !resends.end_attempt(connections, index, prepared, &result, answer) {
            return result;
        }
    }
}

/// The reasons for which a request has been resent. Each of them is accepted once.
#[derive(Clone, Copy, Default)]
pub(super) struct Resends {
    was_stale: bool,
    has_changed_tls: bool,
}

impl Resends {
    /// Ends an attempt on the connection at `index`, and returns whether to resend the request.
    #[inline(always)]
    fn end_attempt(
        &mut self,
        connections: &mut Vec<Connection>,
        index: usize,
        prepared: &PreparedRequest,
        result: &Result<Response, Failure>,
        answer: &Answer<'_>,
    ) -> bool {
        let is_success = result.as_ref().is_ok_and(|response| response.status < 400);
        if is_success && !prepared.closes_connection {
            return false;
        }
        self.end_failed_or_closing_attempt(connections, index, prepared, result, answer)
    }

    #[cold]
    fn end_failed_or_closing_attempt(
        &mut self,
        connections: &mut Vec<Connection>,
        index: usize,
        prepared: &PreparedRequest,
        result: &Result<Response, Failure>,
        answer: &Answer<'_>,
    ) -> bool {
        let connection = &connections[index];
        let needs_openssl = match result {
            Ok(response) => response.status == 403 && connection.fall_back_after_403(answer.kept),
            Err(failure) => failure.is_stale && failure.kind == FailureKind::Renegotiation,
        };
        if needs_openssl && !self.has_changed_tls {
            self.has_changed_tls = true;
            connections.retain(|connection| connection.origin != prepared.origin);
            discard_events(answer);
            record_resend(result, answer.trace);
            return true;
        }

        // A server can also announce with status 408 that it has closed an idle connection.
        let is_stale = match result {
            Ok(response) => connection.has_timed_out(response.status),
            Err(failure) => failure.is_stale,
        };
        if prepared.closes_connection {
            connections.swap_remove(index);
        }

        // Safe requests are GET, HEAD, OPTIONS, and TRACE, unless another client has serialized
        // them, and those that the `llm` step marks as repeatable.
        if !is_stale || !prepared.is_safe() || self.was_stale {
            return false;
        }
        self.was_stale = true;
        record_resend(result, answer.trace);
        true
    }
}

/// Returns the index of the connection to the request's origin. If that connection cannot be used
/// any more, removes it and returns `None`.
#[inline]
pub(super) fn find_usable(
    connections: &mut Vec<Connection>,
    prepared: &PreparedRequest,
    settings: &HttpSettings,
) -> Option<usize> {
    let index = connections.iter().position(|connection| {
        Rc::ptr_eq(&connection.origin, &prepared.origin) || connection.origin == prepared.origin
    })?;

    let connection = &connections[index];
    if connection.is_usable(settings) {
        // Unsolicited bytes are not a response (RFC 9112, section 9.2), and count as a close. Only
        // a request that cannot be resent is worth a system call to detect either.
        let is_closed =
            if prepared.is_safe() { connection.is_known_closed() } else { connection.is_closed() };
        if !is_closed {
            return Some(index);
        }
    }

    connections.swap_remove(index);
    None
}
