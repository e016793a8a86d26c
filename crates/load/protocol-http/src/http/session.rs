//! Sends HTTP requests with the state of a VU: connections, cookies, and digest challenges.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Dialer, Failure, Origin, ProxyServer, Traffic, VuNetwork};
use hyperscale_plan::Secrets;
use hyperscale_protocol::sse::Events;
use hyperscale_protocol::{Answer, Keep, SERVER_TIMING_BYTES_MAX, Trace, VuContext};

use crate::http::connection::Connection;
use crate::http::digest::Realms;
use crate::http::head::check_event_stream;
use crate::http::jar::Jar;
use crate::http::multiplexed::{Lanes, OpenResult};
use crate::http::pool::{Permit, Pools};
use crate::http::request::PreparedRequest;
use crate::http::resend::Resend;
use crate::http::response::Response;
use crate::http::settings::{Connections, Cookies, HttpSettings, HttpVersion};
use crate::http::traceparent;
use crate::http::traceparent::Tracer;

/// The HTTP state that the VUs of a core share.
#[derive(Debug)]
pub(crate) struct Http {
    pub(crate) settings: HttpSettings,
    secrets: Secrets,
    pub(super) dialer: Rc<Dialer>,
    pools: Pools,
    pub(super) scratch: Rc<RefCell<Box<[u8]>>>,
    /// Connections of HTTP/2, if the VUs share them.
    lanes: Lanes,
    /// Numbers constant requests for the caches of connections.
    requests: Cell<usize>,
    tracer: Option<Tracer>,
}

impl Http {
    #[must_use]
    pub(crate) fn new(
        settings: &HttpSettings,
        secrets: &Secrets,
        dialer: &Rc<Dialer>,
        scratch: &Rc<RefCell<Box<[u8]>>>,
    ) -> Self {
        Self {
            settings: settings.clone(),
            secrets: secrets.clone(),
            dialer: Rc::clone(dialer),
            pools: Pools::new(settings.connections),
            scratch: Rc::clone(scratch),
            lanes: Lanes::default(),
            requests: Cell::new(0),
            tracer: settings.traces.map(Tracer::new),
        }
    }

    /// A client with the same settings and no connections.
    pub(crate) fn another(&self) -> Self {
        Self::new(&self.settings, &self.secrets, &self.dialer, &self.scratch)
    }

    /// The client of a VU's core.
    pub(crate) fn of<'a>(vu: VuContext<'a>) -> Result<&'a Self, Failure> {
        let http = vu.http_client.downcast_ref();
        http.ok_or_else(|| Failure::new(Outcome::Protocol, "there is no HTTP client"))
    }

    /// The header that puts a request into the trace of its exchange, unless it has its own.
    fn traceparent(&self, prepared: &PreparedRequest, trace: &Trace) -> Option<Box<str>> {
        let tracer = self.tracer.as_ref()?;
        if let Some(own) = prepared.header(traceparent::NAME) {
            trace.rare().id.set(traceparent::parse(own));
            return None;
        }
        let id = trace.id().unwrap_or_else(|| tracer.begin());
        trace.rare().id.set(Some(id));
        Some(tracer.header(id).into())
    }

    /// Whether HTTP/2 or HTTP/3 may be used with an origin.
    const fn may_multiplex(&self, origin: &Origin) -> bool {
        match self.settings.version {
            HttpVersion::V1 => false,
            HttpVersion::Auto => origin.is_tls,
            HttpVersion::V2 | HttpVersion::V3 => true,
        }
    }
}

/// Headers that a VU adds to a request.
struct OwnHeaders {
    cookies: Option<Vec<u8>>,
    authorization: Option<String>,
    traceparent: Option<Box<str>>,
}

impl OwnHeaders {
    const fn is_empty(&self) -> bool {
        self.cookies.is_none() && self.authorization.is_none() && self.traceparent.is_none()
    }

    /// The HTTP/1.1 request with these headers.
    fn to_bytes(&self, prepared: &PreparedRequest) -> Vec<u8> {
        let mut bytes = prepared.to_bytes(self.cookies.as_deref(), self.authorization.as_deref());
        let head_end = || bytes.windows(4).position(|it| it == b"\r\n\r\n");
        if let Some((value, end)) = self.traceparent.as_ref().and_then(|it| Some((it, head_end()?)))
        {
            bytes.splice(
                end..end,
                ["\r\n", traceparent::NAME, ": ", value].into_iter().flat_map(str::bytes),
            );
        }
        bytes
    }
}

/// The HTTP state of a VU.
#[derive(Debug, Default)]
pub(crate) struct Session {
    connections: Vec<Connection>,
    pub(crate) cookies: Jar,
    /// Cookies with which each iteration starts, if it has a jar of its own.
    pub(crate) first_cookies: Option<Jar>,
    /// Its own connections of HTTP/2, which its branches share.
    pub(crate) lanes: Rc<Lanes>,
    /// Challenges of servers that want digest authentication.
    realms: Option<Box<Realms>>,
    /// The `authorization` header of its next request with OAuth.
    pub(crate) token: Option<Rc<str>>,
    /// Its TLS sessions and its bandwidth limit, for all protocols.
    pub(crate) network: VuNetwork,
}

impl Session {
    pub(crate) const fn swap_connections(&mut self, other: &mut Self) {
        std::mem::swap(&mut self.connections, &mut other.connections);
    }

    /// Sends a request, and follows redirects and digest challenges.
    ///
    /// # Errors
    /// If no complete response arrives.
    pub(crate) fn send(
        &mut self,
        http: &Http,
        prepared: &PreparedRequest,
        answer: &mut Answer<'_>,
    ) -> impl Future<Output = Result<Response, Failure>> {
        let events = prepared.events.as_ref().map(|limit| Events::new(limit));
        answer.kept.events = events.map(|events| Rc::new(RefCell::new(events)));
        self.send_as_set(http, prepared, answer)
    }

    /// Like [`Self::send`], but with the event parser that the caller has already set.
    pub(crate) async fn send_as_set(
        &mut self,
        http: &Http,
        prepared: &PreparedRequest,
        answer: &mut Answer<'_>,
    ) -> Result<Response, Failure> {
        // The head says whether the body is a stream of events.
        answer.keep = match answer.keep {
            Keep::Nothing if answer.kept.events.is_some() => Keep::All(0),
            Keep::Failed(limit) if answer.kept.events.is_some() => Keep::All(limit),
            keep => keep,
        };
        if let Some(events) = &answer.kept.events {
            events.borrow_mut().pace = Some(Rc::clone(answer.trace.pace()));
        }
        answer.kept.verifies =
            http.settings.compression && !prepared.is_from_script && answer.kept.events.is_none();
        let mut response = exchange(http, self, prepared, answer).await?;
        let is_followed = prepared.redirects > 0 && is_redirect(&response, prepared);
        if is_followed || is_challenge(&response, prepared) {
            // Boxed: a rare path must not make every VU's task larger.
            response = Box::pin(follow_up(http, self, prepared.clone(), response, answer)).await?;
        }
        if let Some(mut verifier) = answer.kept.verifier.take() {
            verifier.finish()?;
        }
        if let Some(events) = &answer.kept.events
            && outcome_of(response.status) == Outcome::Ok
        {
            check_event_stream(response.status, &answer.kept.head)?;
            events.borrow().check()?;
        }
        Ok(response)
    }

    /// Drops connections that cannot be reused.
    pub(crate) fn drop_broken(&mut self) {
        self.connections.retain(Connection::is_reusable);
    }

    /// The cookies, and the digest or token, that this VU adds to a request.
    fn own_headers(&mut self, prepared: &PreparedRequest) -> OwnHeaders {
        let cookies = match self.cookies.is_empty() || prepared.ignores_cookies {
            true => None,
            false => self.cookies.header(prepared.site(), &prepared.replaced_cookies),
        };
        let authorization = prepared.digest.as_ref().and_then(|credentials| {
            let challenge = self.realms.as_mut()?.guess(&prepared.origin, prepared.url.path())?;
            Some(challenge.answer(credentials, prepared.method(), prepared.target()))
        });
        let token = || self.token.as_deref().filter(|_| prepared.wants_token).map(str::to_owned);
        OwnHeaders { cookies, authorization: authorization.or_else(token), traceparent: None }
    }

    /// Stores the cookies of a response, and records whether a digest was accepted.
    fn on_response(&mut self, http: &Http, prepared: &PreparedRequest, response: &Response) {
        if http.settings.cookies != Cookies::Off && !prepared.ignores_cookies {
            response
                .cookies()
                .iter()
                .for_each(|cookie| self.cookies.receive(prepared.site(), cookie));
        }
        if let Some(realms) = self.realms.as_mut().filter(|_| prepared.digest.is_some())
            && let Some(challenge) = realms.guess(&prepared.origin, prepared.url.path())
        {
            challenge.has_worked |= response.status != 401;
        }
    }

    /// Remembers the challenge of a 401; false if it cannot be answered, or the answer was wrong.
    fn takes_challenge(&mut self, response: &Response, prepared: &PreparedRequest) -> bool {
        let realms = self.realms.get_or_insert_default();
        realms.take(response.challenges(), &prepared.origin, prepared.url.path())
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

async fn follow_up(
    http: &Http,
    session: &mut Session,
    mut prepared: PreparedRequest,
    mut response: Response,
    answer: &mut Answer<'_>,
) -> Result<Response, Failure> {
    let redirects = prepared.redirects;
    let mut has_answered = false;
    let mut cookies = Vec::new();
    loop {
        if redirects > 0 && is_redirect(&response, &prepared) {
            if prepared.redirects == 0 {
                let message = format!("too many redirects: stopped after {redirects}");
                return Err(Failure::new(Outcome::HttpOther, message));
            }
            let location = response.location().unwrap_or_default();
            prepared =
                prepared.redirected(response.status, location, &http.secrets).map_err(|error| {
                    Failure::new(Outcome::Protocol, format!("invalid redirect: {error}"))
                })?;
            has_answered = false;
            answer.trace.redirected.set(true);
        } else if is_challenge(&response, &prepared)
            && !has_answered
            && session.takes_challenge(&response, &prepared)
        {
            has_answered = true;
        } else {
            answer.kept.earlier_cookies = cookies;
            return Ok(response);
        }
        cookies
            .extend(response.cookies().iter().map(|cookie| String::from_utf8_lossy(cookie).into()));
        answer.kept.events.iter().for_each(|events| events.borrow_mut().restart());
        answer.trace.follow_up();
        response = exchange(http, session, &prepared, answer).await?;
    }
}

fn is_redirect(response: &Response, prepared: &PreparedRequest) -> bool {
    response.location().is_some() && prepared.like.follows(prepared.method(), response.status)
}

const fn is_challenge(response: &Response, prepared: &PreparedRequest) -> bool {
    response.status == 401 && prepared.digest.is_some()
}

/// Sends one request with the VU's cookies, over its own connection or a pooled one.
async fn exchange(
    http: &Http,
    session: &mut Session,
    prepared: &PreparedRequest,
    answer: &mut Answer<'_>,
) -> Result<Response, Failure> {
    let settings = &http.settings;
    let mut own = session.own_headers(prepared);
    own.traceparent = http.traceparent(prepared, answer.trace);
    let mut made = (!own.is_empty()).then(|| own.to_bytes(prepared));
    if let Some(notes) = &mut answer.notes {
        let mut whole = made.as_ref().unwrap_or(&prepared.bytes).clone();
        prepared.tail().parts.iter().for_each(|part| whole.extend_from_slice(part));
        notes.on_request(&http.secrets, &whole, answer.kept);
    }
    if let Some(proxy) = http.dialer.forwarder(&prepared.origin) {
        made = Some(forwarded(made.as_deref().unwrap_or(&prepared.bytes), prepared, proxy));
    }
    let bytes = made.as_deref().unwrap_or(&prepared.bytes);
    // Only HTTP/1.1 feeds events to scripts.
    let response = if http.may_multiplex(&prepared.origin)
        && answer.kept.feed.is_none()
        && let Some(response) = multiplexed(http, session, prepared, answer, &own).await?
    {
        response
    } else {
        match settings.connections {
            Connections::PerVu => exchange_kept(http, session, prepared, bytes, answer).await?,
            Connections::Pool { .. } => {
                let permit = http.pools.permit(&prepared.origin).await;
                session.connections.clear();
                session.connections.extend(permit.as_ref().and_then(Permit::take));
                let result = exchange_kept(http, session, prepared, bytes, answer).await;
                if let Some(permit) = permit {
                    session.connections.drain(..).for_each(|connection| permit.give(connection));
                }
                result?
            }
        }
    };
    session.on_response(http, prepared, &response);
    if !response.timing().is_empty() {
        let mut known = answer.trace.rare().server_timing.borrow_mut();
        if known.len() < SERVER_TIMING_BYTES_MAX {
            known.extend_from_slice(response.timing());
        }
    }
    if let Keep::All(_) = answer.keep {
        prepared.url().clone_into(&mut answer.kept.url);
    }
    Ok(response)
}

/// Rewrites a request for a proxy: absolute form (RFC 9112, section 3.2.2) and proxy credentials.
fn forwarded(bytes: &[u8], prepared: &PreparedRequest, proxy: &ProxyServer) -> Vec<u8> {
    let (method, rest) = bytes.split_at(prepared.method().len() + 1);
    let (line, rest) =
        rest.split_at(rest.iter().position(|&byte| byte == b'\n').map_or(0, |at| at + 1));
    let credentials = match prepared.has_header("proxy-authorization") {
        true => String::new(),
        false => proxy.authorization_line(),
    };
    [method, b"http://", prepared.authority().as_bytes(), line, credentials.as_bytes(), rest]
        .concat()
}

/// Sends one request over a kept or new HTTP/1.1 connection. If the server has closed an idle
/// connection, the target has not failed: a safe request is resent once on a new one. Other
/// requests never are, because the server may have processed them before it closed.
async fn exchange_kept(
    http: &Http,
    session: &mut Session,
    prepared: &PreparedRequest,
    bytes: &[u8],
    answer: &mut Answer<'_>,
) -> Result<Response, Failure> {
    let settings = &http.settings;
    let connections = &mut session.connections;
    let mut is_retried = false;
    loop {
        let same = |connection: &Connection| {
            Rc::ptr_eq(&connection.origin, &prepared.origin) || connection.origin == prepared.origin
        };
        // Unsolicited bytes are not a response (RFC 9112, section 9.2). Only a request that cannot
        // be resent is worth a system call to detect them.
        let is_closed = |connection: &Connection| match prepared.is_safe() {
            true => connection.is_known_closed(),
            false => connection.is_closed(),
        };
        let found = match connections.iter().position(same) {
            Some(found)
                if connections[found].is_usable(settings) && !is_closed(&connections[found]) =>
            {
                Some(found)
            }
            Some(found) => {
                connections.swap_remove(found);
                None
            }
            None => None,
        };
        let found = match found {
            Some(found) => found,
            None => {
                // Boxed: connecting is rare, and must not make every VU's task larger.
                let network = Some(&session.network);
                let (stream, opened) =
                    Box::pin(http.dialer.dial_for(&prepared.origin, Traffic::Http1, &[], network))
                        .await?;
                answer.trace.opened(opened);
                connections.reserve_exact(1); // Most VUs never have a second one.
                connections.push(Connection::new(stream, &prepared.origin));
                connections.len() - 1
            }
        };
        let connection = &mut connections[found];
        let is_head = prepared.is_head();
        let result =
            connection.exchange(bytes, prepared.tail(), is_head, &http.scratch, answer).await;
        let is_stale = match &result {
            Ok(response) => connection.has_timed_out(response.status),
            Err(failure) => failure.is_stale,
        };
        if prepared.closes {
            connections.swap_remove(found);
        }
        if !is_stale || !prepared.is_safe() || is_retried {
            return result;
        }
        is_retried = true;
        // Only the last request of a redirect chain is resent.
        let was_redirected = answer.trace.redirected.get();
        answer.trace.restart();
        answer.trace.redirected.set(was_redirected);
        match result {
            Ok(Response { status, .. }) => {
                answer.trace.count_resend_after(outcome_of(status), Some(status))
            }
            Err(failure) => answer.trace.count_resend_after(failure.outcome, None),
        }
    }
}

/// Sends one request over HTTP/2 or HTTP/3; `None` if the server supports only HTTP/1.1.
async fn multiplexed(
    http: &Http,
    session: &mut Session,
    prepared: &PreparedRequest,
    answer: &mut Answer<'_>,
    own: &OwnHeaders,
) -> Result<Option<Response>, Failure> {
    let request = if own.is_empty() {
        prepared.to_http2(&http.requests)
    } else {
        let (cookies, authorization) = (own.cookies.as_deref(), own.authorization.as_deref());
        let mut request = prepared.http2_with(None, cookies, authorization);
        let field = |value: &str| (traceparent::NAME.into(), value.into());
        request.fields.extend(own.traceparent.as_deref().map(field));
        Rc::new(request)
    };
    let mut resend = Resend::default();
    loop {
        let (lanes, size) = match http.settings.connections {
            Connections::PerVu => (&*session.lanes, 1),
            Connections::Pool { size } => (&http.lanes, usize::try_from(size).unwrap_or(1)),
        };
        let lane = lanes.of(&prepared.origin);
        let connection = match lane.best(&http.settings, size) {
            Some(connection) => connection,
            None if lane.is_http1_only.get() => return Ok(None),
            // Boxed: connecting is rare, and must not make every VU's task larger.
            None => {
                let with = (&http.settings, &*http.dialer, &http.scratch);
                match Box::pin(lane.open(with, &prepared.origin, answer, size, &session.network))
                    .await?
                {
                    OpenResult::Multiplexed(connection) => connection,
                    OpenResult::KnownHttp1Only => return Ok(None),
                    OpenResult::Http1Only(connection) => {
                        match http.pools.permit(&prepared.origin).await {
                            Some(permit) => permit.give(*connection),
                            None => session.connections.push(*connection),
                        }
                        return Ok(None);
                    }
                }
            }
        };
        if prepared.closes {
            lane.retire(&connection);
        }
        let pause = match connection.exchange(&request, answer).await {
            Ok(reply) => return Ok(Some(reply.response)),
            Err(failure) => resend.after(&failure, answer.trace).ok_or(failure)?,
        };
        Resend::wait(pause).await;
    }
}
