//! Sends HTTP requests with the state of a VU: connections, cookies, and digest challenges.
//!
//! Each function reports to an [`Answer`]. Its `trace` takes timings and byte counts, its `keep`
//! says which responses the step wants to store, and its `kept` stores them. Its `notes` are the
//! transcript of a debug run.
//!
//! These futures are part of every VU's task, so rare paths are boxed to keep the tasks small.

mod http1;
#[cfg(feature = "ntlm")]
mod ntlm_login;

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind, ProxyServer, VuNetwork};
use hyperscale_protocol::sse::{EventLimit, Events};
use hyperscale_protocol::{Answer, Keep, SERVER_TIMING_BYTES_MAX, Trace, cold_future};

use crate::credential_scope::{is_refusal, withheld_remark};
pub(crate) use crate::http::client::HttpClient;
use crate::http::connection::Connection;
use crate::http::connection_set::ConnectionSet;
use crate::http::digest::{self, Realms};
use crate::http::head::check_event_stream;
use crate::http::jar::Jar;
use crate::http::multiplexed::OpenResult;
use crate::http::request::PreparedRequest;
use crate::http::resend::Resend;
use crate::http::response::Response;
use crate::http::session::http1::{
    HeldConnection, Http1Request, Resends, exchange_http1, exchange_on_open,
};
use crate::http::settings::{Cookies, HttpVersion};
use crate::http::turns::Turn;
use crate::http::vu_headers::VuHeaders;
use crate::http2::HTTP_1_1_REQUIRED;

/// This much of a response is kept after a redirect, so that the engine can recognize a login page.
const REDIRECTED_BYTES: usize = 32 << 10;

/// The HTTP state of a VU.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// The VU's connections, which its parallel branches share.
    pub(crate) own_connections: Rc<ConnectionSet>,
    /// The connections that the current iteration of an arrival rate uses instead.
    pub(crate) turn: Option<Turn>,
    pub(crate) cookies: Jar,
    /// Cookies with which each iteration starts, if it has a jar of its own.
    pub(crate) initial_cookies: Option<Jar>,
    /// Challenges of servers that want digest authentication.
    realms: Option<Box<Realms>>,
    /// The `authorization` header of its next request with OAuth.
    pub(crate) token: Option<Rc<str>>,
    /// Its TLS sessions and its bandwidth limit, for all protocols.
    pub(crate) network: VuNetwork,
}

impl Session {
    /// The connections on which the VU's requests go out.
    #[inline]
    pub(crate) fn connections<'a>(&'a self, http: &'a HttpClient) -> &'a Rc<ConnectionSet> {
        match (&http.pool, &self.turn) {
            (Some(pool), _) => &pool.connections,
            (None, Some(turn)) => &turn.connections,
            (None, None) => &self.own_connections,
        }
    }

    /// Sends a request, and follows redirects and digest challenges.
    ///
    /// # Errors
    /// If no complete response arrives.
    #[inline(always)] // A call would copy the whole future twice.
    pub(crate) fn send(
        &mut self,
        http: &HttpClient,
        prepared: &PreparedRequest,
        answer: &mut Answer<'_>,
    ) -> impl Future<Output = Result<Response, Failure>> {
        answer.kept.events = prepared.events.as_deref().map(new_event_parser);
        self.send_with_parser(http, prepared, answer)
    }

    /// Like [`Self::send`], but leaves `answer.kept.events` as the caller has set it. If that has a
    /// parser, a successful response must be a stream of server-sent events.
    #[expect(clippy::manual_async_fn, reason = "an async function would store its arguments twice")]
    #[inline(always)]
    pub(crate) fn send_with_parser(
        &mut self,
        http: &HttpClient,
        prepared: &PreparedRequest,
        answer: &mut Answer<'_>,
    ) -> impl Future<Output = Result<Response, Failure>> {
        async move {
            if answer.kept.events.is_some() {
                begin_event_stream(answer);
            }
            // A compressed body is checked for damage while it arrives, even if it is not stored.
            // This does not apply to scripts, or to event streams, which must not be compressed.
            answer.kept.verifies = http.settings.compression
                && !prepared.is_from_script
                && answer.kept.events.is_none();

            let mut response = match self.open_http1_connection(http, prepared) {
                Some(open) => exchange_on_open(http, self, open, prepared, answer).await?,
                None => exchange(http, self, prepared, answer).await?,
            };
            let is_followed = prepared.redirects > 0 && is_redirect(&response, prepared);
            if is_followed || is_challenge(&response, prepared) {
                response =
                    cold_future(|| follow_up(http, self, prepared.clone(), response, answer))
                        .await?;
            }

            if answer.kept.verifier.is_some() || answer.kept.events.is_some() {
                check_streamed_body(response.status, answer)?;
            }
            Ok(response)
        }
    }

    /// Takes an open HTTP/1.1 connection, if the request needs nothing else to go out on it.
    fn open_http1_connection(
        &self,
        http: &HttpClient,
        prepared: &PreparedRequest,
    ) -> HeldConnection {
        let needs_general_path = http.pool.is_some()
            || http.settings.max_requests.is_some()
            || http.may_multiplex(&prepared.origin)
            || prepared.ntlm().is_some();
        if needs_general_path {
            return None;
        }
        self.connections(http).take_http1(prepared)
    }

    /// Keeps the HTTP/1.1 connection of a request for later ones.
    #[inline]
    fn keep_http1(
        &self,
        http: &HttpClient,
        connection: Box<Connection>,
        prepared: &PreparedRequest,
    ) {
        self.connections(http).keep_http1(connection, prepared, http.idle_limits.get());
    }

    /// Calls [`rewrite_request`] with all headers that the VU adds.
    fn rewrite_for_http1(
        &mut self,
        http: &HttpClient,
        prepared: &PreparedRequest,
        answer: &mut Answer<'_>,
    ) -> Option<Vec<u8>> {
        let mut vu_headers = self.vu_headers(prepared);
        vu_headers.traceparent = http.traceparent(prepared, answer.trace);
        rewrite_request(http, prepared, &vu_headers, answer)
    }

    /// Records a response in the VU's state and in `answer`.
    #[inline(always)]
    fn end_exchange(
        &mut self,
        http: &HttpClient,
        prepared: &PreparedRequest,
        response: &Response,
        answer: &mut Answer<'_>,
    ) {
        self.on_response(http, prepared, response);
        record_server_timing(response, answer.trace);
        if let Some(scope) = prepared.withheld
            && is_refusal(response.status)
        {
            answer.reason = withheld_remark(scope, &prepared.origin);
        }
        // Checks, the cache, and steps that use the page need the URL after any redirects.
        if let Keep::All(_) = answer.keep {
            prepared.url().clone_into(&mut answer.kept.url);
        }
    }

    /// The cookies, and the digest or token, that this VU adds to a request.
    #[inline(always)]
    fn vu_headers(&mut self, prepared: &PreparedRequest) -> VuHeaders {
        let cookies = if self.cookies.is_empty() || prepared.ignores_cookies {
            None
        } else {
            self.cookies.header(prepared.site(), &prepared.replaced_cookies)
        };

        let authorization = prepared.digest().and_then(|credentials| {
            let challenge =
                self.realms.as_mut()?.likely_challenge(&prepared.origin, prepared.url.path())?;
            Some(challenge.authorization(
                credentials,
                prepared.method(),
                prepared.target(),
                prepared.body_parts(),
            ))
        });
        let token = || self.token.as_deref().filter(|_| prepared.wants_token).map(str::to_owned);
        VuHeaders { cookies, authorization: authorization.or_else(token), traceparent: None }
    }

    /// Stores the cookies of a response, and records whether a digest was accepted.
    #[inline(always)]
    fn on_response(&mut self, http: &HttpClient, prepared: &PreparedRequest, response: &Response) {
        if http.settings.cookies != Cookies::Off && !prepared.ignores_cookies {
            for cookie in response.cookies() {
                self.cookies.receive(prepared.site(), cookie);
            }
        }

        if prepared.digest().is_some()
            && let Some(realms) = &mut self.realms
            && let Some(challenge) = realms.likely_challenge(&prepared.origin, prepared.url.path())
        {
            challenge.has_worked |= response.status != 401;
        }
    }

    /// Remembers the digest challenge of a 401, and returns whether to repeat the request with it.
    fn accept_challenge(&mut self, response: &Response, prepared: &PreparedRequest) -> bool {
        let realms = self.realms.get_or_insert_default();
        realms.accept_challenge(response.challenges(), &prepared.origin, prepared.url.path())
    }
}

/// The outcome for a status, unless a check overrides it.
#[must_use]
pub(crate) const fn outcome_of(status: u16) -> Outcome {
    match status {
        200..=399 => Outcome::Ok,
        400..=499 => Outcome::Http4xx,
        500..=599 => Outcome::Http5xx,
        _ => Outcome::HttpOther,
    }
}

#[cold]
fn new_event_parser(limit: &EventLimit) -> Rc<RefCell<Events>> {
    Rc::new(RefCell::new(Events::new(limit)))
}

#[cold]
fn begin_event_stream(answer: &mut Answer<'_>) {
    // The content type is checked at the end, so the head must be stored even if none of the body
    // is. The number in `Keep` limits only the bytes of the body.
    answer.keep = match answer.keep {
        Keep::Nothing => Keep::All(0),
        Keep::Failed(limit) | Keep::All(limit) => Keep::All(limit),
    };

    if let Some(events) = &answer.kept.events {
        // The pace records when events arrive, to detect a stalled stream.
        events.borrow_mut().pace = Some(Rc::clone(answer.trace.pace()));
    }
}

/// Returns any error that the verifier or the event parser has found in the final response.
fn check_streamed_body(status: u16, answer: &mut Answer<'_>) -> Result<(), Failure> {
    // A verifier exists only if `verifies` is set and the final response is compressed.
    if let Some(mut verifier) = answer.kept.verifier.take() {
        verifier.finish()?;
    }

    if let Some(events) = &answer.kept.events
        && outcome_of(status) == Outcome::Ok
    {
        check_event_stream(status, &answer.kept.head)?;
        // The step fails if the stream ended before `count` or `until` was reached, if it had an
        // `error` event or an oversized event, or if no event matched `having`.
        events.borrow().check()?;
    }
    Ok(())
}

/// Follows redirects and responds to digest challenges, starting from a first `response`, and
/// returns the final response.
async fn follow_up(
    http: &HttpClient,
    session: &mut Session,
    mut prepared: PreparedRequest,
    mut response: Response,
    answer: &mut Answer<'_>,
) -> Result<Response, Failure> {
    // `prepared.redirects` counts down. A step that allows no redirects gets them as its response.
    let max_redirects = prepared.redirects;
    // Each URL gets one attempt at a challenge, so a wrong password cannot cause a loop.
    let mut has_tried_challenge = false;
    // The step can inspect the cookies of the intermediate responses too.
    let mut earlier_cookies = Vec::new();
    let first_origin = Rc::clone(&prepared.origin);
    let trusted = http.dialer.credential_origins();

    loop {
        if max_redirects > 0 && is_redirect(&response, &prepared) {
            if prepared.redirects == 0 {
                let message = format!("too many redirects: stopped after {max_redirects}");
                return Err(Failure::new(Outcome::HttpOther, message));
            }

            let location = response.location().unwrap_or_default();
            prepared =
                prepared.redirected(response.status, location, trusted, None).map_err(|error| {
                    Failure::new(Outcome::Protocol, format!("invalid redirect: {error}"))
                })?;
            has_tried_challenge = false;
            // The engine counts the redirected requests of each step.
            answer.trace.redirected.set(true);
            answer.keep = match answer.keep {
                Keep::Nothing => Keep::All(REDIRECTED_BYTES),
                Keep::Failed(limit) | Keep::All(limit) => Keep::All(limit.max(REDIRECTED_BYTES)),
            };
        } else if is_challenge(&response, &prepared)
            && !has_tried_challenge
            && session.accept_challenge(&response, &prepared)
        {
            has_tried_challenge = true;
        } else {
            if is_challenge(&response, &prepared)
                && let Some(reason) =
                    digest::unsupported_reason(response.challenges(), &prepared.origin)
            {
                answer.reason = reason;
            }

            answer.kept.earlier_cookies = earlier_cookies;
            answer.kept.has_left_origin = prepared.origin != first_origin;
            return Ok(response);
        }

        earlier_cookies
            .extend(response.cookies().iter().map(|cookie| String::from_utf8_lossy(cookie).into()));
        discard_events(answer);
        // The time until the next response counts as waiting, not as receiving.
        answer.trace.follow_up();
        response = exchange(http, session, &prepared, answer).await?;
    }
}

/// The body of an intermediate response, such as a redirect, must not count as events.
fn discard_events(answer: &Answer<'_>) {
    if let Some(events) = &answer.kept.events {
        events.borrow_mut().restart();
    }
}

#[inline]
fn is_redirect(response: &Response, prepared: &PreparedRequest) -> bool {
    response.location().is_some() && prepared.rules.follows(prepared.method(), response.status)
}

#[inline]
fn is_challenge(response: &Response, prepared: &PreparedRequest) -> bool {
    response.status == 401 && prepared.digest().is_some()
}

/// Sends one request with the VU's cookies, over its own connection or a pooled one.
async fn exchange(
    http: &HttpClient,
    session: &mut Session,
    prepared: &PreparedRequest,
    answer: &mut Answer<'_>,
) -> Result<Response, Failure> {
    #[cfg(feature = "ntlm")]
    if let Some(credentials) = prepared.ntlm() {
        return cold_future(|| ntlm_login::exchange(http, session, prepared, credentials, answer))
            .await;
    }
    #[cfg(not(feature = "ntlm"))]
    if prepared.ntlm().is_some() {
        return Err(Failure::new(Outcome::Protocol, hyperscale_model::built_without("ntlm")));
    }

    let mut vu_headers = session.vu_headers(prepared);
    // If the test uses distributed tracing, this also records the request's trace ID.
    vu_headers.traceparent = http.traceparent(prepared, answer.trace);

    let rewritten = rewrite_request(http, prepared, &vu_headers, answer);
    let bytes = rewritten.as_deref().unwrap_or(&prepared.bytes);

    // A feed passes server-sent events to a script as they arrive. Only HTTP/1.1 supports that.
    let mut held = None;
    let response = if http.may_multiplex(&prepared.origin)
        && answer.kept.feed.is_none()
        && let Some(response) =
            exchange_multiplexed(http, session, prepared, answer, &vu_headers, &mut held).await?
    {
        response
    } else {
        let _permit = match &http.pool {
            Some(pool) => pool.permit(&prepared.origin, answer.trace).await,
            None => None,
        };
        held = held.or_else(|| session.connections(http).take_http1(prepared));

        let request = Http1Request { prepared, bytes, needs_sequel: false };
        let response =
            exchange_http1(http, &mut held, &session.network, request, Resends::default(), answer)
                .await?;
        if let Some(connection) = held {
            session.keep_http1(http, connection, prepared);
        }
        response
    };

    session.end_exchange(http, prepared, &response, answer);
    Ok(response)
}

/// Adds a request to the transcript, and returns its HTTP/1.1 form if that needs changes.
#[inline(always)]
fn rewrite_request(
    http: &HttpClient,
    prepared: &PreparedRequest,
    vu_headers: &VuHeaders,
    answer: &mut Answer<'_>,
) -> Option<Vec<u8>> {
    // The prepared bytes are sent as they are, unless the VU or a proxy needs changes. The
    // transcript shows the HTTP/1.1 form for any version, without the changes for the proxy.
    let mut rewritten = (!vu_headers.is_empty()).then(|| vu_headers.to_http1(prepared));
    if let Some(notes) = &mut answer.notes {
        let mut whole = rewritten.as_ref().unwrap_or(&prepared.bytes).clone();
        prepared.deferred_body().parts.iter().for_each(|part| whole.extend_from_slice(part));
        notes.on_request(&http.secrets, &whole, answer.kept);
    }
    // Only a request without TLS is forwarded by an HTTP proxy. Others use a tunnel.
    if let Some(proxy) = http.dialer.forwarder(&prepared.origin) {
        let direct = rewritten.as_deref().unwrap_or(&prepared.bytes);
        rewritten = Some(rewrite_for_proxy(direct, prepared, proxy));
    }
    rewritten
}

/// Adds the `server-timing` headers of a response to those of the redirects before it.
#[inline]
fn record_server_timing(response: &Response, trace: &Trace) {
    if response.server_timing().is_empty() {
        return;
    }
    let mut recorded = trace.rare().server_timing.borrow_mut();
    if recorded.len() < SERVER_TIMING_BYTES_MAX {
        recorded.extend_from_slice(response.server_timing());
    }
}

/// Rewrites a request for a proxy: absolute form (RFC 9112, section 3.2.2) and proxy credentials.
fn rewrite_for_proxy(bytes: &[u8], prepared: &PreparedRequest, proxy: &ProxyServer) -> Vec<u8> {
    let (method, rest) = bytes.split_at(prepared.method().len() + 1);
    let line_end = rest.iter().position(|&byte| byte == b'\n').map_or(0, |offset| offset + 1);
    let (target_and_version, rest) = rest.split_at(line_end);

    let authority = prepared.authority().as_bytes();
    let credentials = if prepared.has_header("proxy-authorization") {
        String::new()
    } else {
        proxy.authorization_line()
    };
    [method, b"http://", authority, target_and_version, credentials.as_bytes(), rest].concat()
}

/// Counts a failed attempt, and clears its response from the trace.
fn record_resend(attempt: &Result<Response, Failure>, trace: &Trace) {
    // Only the last request of a redirect chain is resent, so the redirect still counts.
    let was_redirected = trace.redirected.get();
    trace.restart();
    trace.redirected.set(was_redirected);

    match attempt {
        Ok(Response { status, .. }) => trace.count_resend_after(outcome_of(*status), Some(*status)),
        Err(failure) => trace.count_resend_after_failure(failure),
    }
}

/// Sends one request over HTTP/2 or HTTP/3, and resends it for as long as the server reports that
/// it has not processed it. Returns `None` if the server needs the request in HTTP/1.1. If
/// the server has chosen that version for a new connection, the connection is left in `http1`.
async fn exchange_multiplexed(
    http: &HttpClient,
    session: &Session,
    prepared: &PreparedRequest,
    answer: &mut Answer<'_>,
    vu_headers: &VuHeaders,
    http1: &mut HeldConnection,
) -> Result<Option<Response>, Failure> {
    // Without headers of the VU, the request is built once and reused. The counter gives a constant
    // request its index in each connection's cache of encoded headers.
    let request = if vu_headers.is_empty() {
        prepared.to_http2(&http.next_request_index)
    } else {
        Rc::new(vu_headers.to_http2(prepared))
    };

    let mut resend = Resend::default();
    loop {
        let pool = session.connections(http).multiplexed.for_origin(&prepared.origin);
        let max_connections = http.pool.as_ref().map_or(1, |pool| pool.size);

        // `None` means that there is no connection, or that all are busy and the pool may grow.
        let connection = match pool.least_loaded(max_connections) {
            Some(connection) => connection,
            None if pool.is_http1_only.get() => return Ok(None),
            None => {
                let opening = Box::pin(pool.open(
                    http.connector(),
                    &prepared.origin,
                    answer,
                    max_connections,
                    &session.network,
                ));
                match opening.await? {
                    OpenResult::Multiplexed(connection) => {
                        session.connections(http).sweep_from_now();
                        connection
                    }
                    OpenResult::KnownHttp1Only => return Ok(None),
                    OpenResult::Http1Only(connection) => {
                        *http1 = Some(connection);
                        return Ok(None);
                    }
                }
            }
        };
        pool.count_request(&connection, prepared.closes_connection);

        // `after` counts the resend, or returns `None` if the failure is final. It also allows one
        // resend if the connection was stale, which means that the server had closed it. Any method
        // may be resent, because here only a request that could not start, or that the server has
        // rejected with GOAWAY, fails as stale.
        let pause = match connection.exchange(&request, answer).await {
            Ok(reply) => return Ok(Some(reply.response)),
            Err(failure)
                if failure.kind == FailureKind::StreamReset(HTTP_1_1_REQUIRED)
                    && http.settings.version == HttpVersion::Auto =>
            {
                pool.fall_back_to_http1();
                record_resend(&Err(failure), answer.trace);
                return Ok(None);
            }
            Err(failure) => resend.after(&failure, answer.trace).ok_or(failure)?,
        };
        Resend::wait(pause).await;
    }
}

#[cfg(test)]
mod tests;
