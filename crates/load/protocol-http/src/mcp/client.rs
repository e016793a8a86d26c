//! The requests of an MCP session: the choice of a revision, method calls, cancellation, and termination.

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::sse::Events;
use hyperscale_protocol::wire::protocol_violation;
use hyperscale_protocol::{Answer, Keep, KeptResponse, Trace, whole_body};
use serde_json::{Value, json};
use url::Url;

use crate::http::jar::Jar;
use crate::http::request::PreparedRequest;
use crate::http::session::{HttpClient, Session};
use crate::identity::Identity;
use crate::mcp::call::Endpoint;
use crate::mcp::message::{Headers, Message, MirroredArguments, TOOL_CALL, VERSION_HEADER};
use crate::mcp::reply::Reply;
use crate::mcp::resume::{ReplyListener, StreamPosition};
use crate::mcp::revision::{OfferedRevisions, Revision, WITH_SESSIONS, no_shared_revision};

const SESSION_ID: &str = "mcp-session-id";
const INITIALIZED: &str = r#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#;
/// As in the official client, a stream is given up after this many failed attempts to resume it.
const FAILED_RESUMPTIONS_MAX: u32 = 2;
/// The error code for a request that lacks a header.
const HEADER_MISMATCH: i64 = -32020;
/// A list of tools is read up to this number of pages.
const TOOL_PAGES_MAX: usize = 100;

/// Sends the MCP requests of one VU.
#[derive(Default)]
pub(super) struct Client {
    pub(super) http_session: Session,
    /// The JSON-RPC ID of the latest request.
    last_id: u64,
}

impl Client {
    /// Agrees with a server on a revision, and opens a session if that has them. All of this counts as
    /// connection time. `required` is the only revision that will do, if there is one.
    pub(super) async fn connect(
        &mut self,
        http: &HttpClient,
        server: &mut ServerSession,
        required: Option<Revision>,
        answer: &mut Answer<'_>,
    ) -> Result<(), ExchangeError> {
        let start = clock::now();

        server.revision = match required {
            Some(Revision::WithSessions) => Revision::WithSessions,
            Some(Revision::Stateless) | None => {
                self.discover(http, server, required, answer).await?
            }
        };
        if server.revision == Revision::WithSessions {
            self.initialize(http, server, answer).await?;
        }

        answer.trace.logged_in(start);
        Ok(())
    }

    /// Asks for the server's revisions. Servers of earlier revisions refuse that in many ways.
    async fn discover(
        &mut self,
        http: &HttpClient,
        server: &ServerSession,
        required: Option<Revision>,
        answer: &mut Answer<'_>,
    ) -> Result<Revision, ExchangeError> {
        let message = Message::new("server/discover", "{}".to_owned());
        let reply = match self.post_request(http, server, &message, answer).await {
            Ok(()) => self.read_reply(http, server, Ok(()), answer).await.ok(),
            // A missing login and an overload say nothing about the revision.
            Err(error @ ExchangeError::Status { status: 401 | 408 | 429 | 502..=504, .. }) => {
                return Err(error);
            }
            Err(error @ ExchangeError::Status { status: 403 | 500.., .. })
                if required.is_some() =>
            {
                return Err(error);
            }
            Err(ExchangeError::Status { reply, .. }) => reply.map(|reply| *reply),
            Err(error @ ExchangeError::Failure(_)) => return Err(error),
        };

        match reply.as_ref().and_then(OfferedRevisions::of) {
            Some(offered) => Ok(offered.choose(required)?),
            None if required.is_none() => Ok(Revision::WithSessions),
            None => {
                Err(no_shared_revision("the server does not know `server/discover`", required)
                    .into())
            }
        }
    }

    async fn initialize(
        &mut self,
        http: &HttpClient,
        server: &mut ServerSession,
        answer: &mut Answer<'_>,
    ) -> Result<(), ExchangeError> {
        let sent = self.post_request(http, server, &Message::initialize(), answer).await;
        // Resuming this response already needs the ID.
        if let Some(id) = answer.kept.header(SESSION_ID) {
            server.headers.push((SESSION_ID.to_owned(), id));
        }

        let reply = self.read_reply(http, server, sent, answer).await;
        let refusal = match &reply {
            Ok(reply) => reply.error_code.and(Some(reply)),
            Err(ExchangeError::Status { reply, .. }) => reply.as_deref(),
            Err(ExchangeError::Failure(_)) => None,
        };
        if let Some(offered) = refusal.and_then(OfferedRevisions::of) {
            return Err(offered.mismatch(Some(Revision::WithSessions)).into());
        }

        let reply = reply?;
        if let Some(reason) = reply.failure {
            return Err(protocol_violation(format_args!(
                "the server refused the session: {reason}"
            ))
            .into());
        }
        server.set_negotiated_version(&reply.json);

        self.send(http, server, "POST", INITIALIZED.to_owned(), answer).await
    }

    /// The JSON-RPC ID that the next request will have.
    pub(super) const fn next_id(&self) -> u64 {
        self.last_id + 1
    }

    /// Sends a JSON-RPC request with a new ID, and returns the reply with that ID.
    pub(super) async fn call_method(
        &mut self,
        http: &HttpClient,
        server: &ServerSession,
        message: &Message,
        answer: &mut Answer<'_>,
    ) -> Result<Reply, ExchangeError> {
        let sent = self.post_request(http, server, message, answer).await;
        match self.read_reply(http, server, sent, answer).await {
            // In sessions, the same errors come with status 200.
            Err(ExchangeError::Status { status: 400 | 404, reply: Some(reply), .. })
                if server.revision == Revision::Stateless =>
            {
                Ok(*reply)
            }
            reply => reply,
        }
    }

    /// Like [`Self::call_method`], without a session. A tool can demand some of its arguments in headers.
    /// The client learns of that from a refusal, reads the tool's schema, and sends the call again.
    pub(super) async fn call_stateless(
        &mut self,
        http: &HttpClient,
        server: &mut ServerSession,
        message: &Message,
        answer: &mut Answer<'_>,
    ) -> Result<Reply, ExchangeError> {
        let reply = self.call_method(http, server, message, answer).await?;
        if reply.error_code != Some(HEADER_MISMATCH) || message.method != TOOL_CALL {
            return Ok(reply);
        }

        let mirrored = Box::pin(self.list_mirrored_arguments(http, server, answer)).await?;
        if mirrored == *server.mirrored {
            return Ok(reply);
        }
        server.mirrored = Rc::new(mirrored);
        answer.trace.count_resend();
        Box::pin(self.call_method(http, server, message, answer)).await
    }

    async fn list_mirrored_arguments(
        &mut self,
        http: &HttpClient,
        server: &ServerSession,
        answer: &mut Answer<'_>,
    ) -> Result<MirroredArguments, ExchangeError> {
        let mut mirrored = MirroredArguments::default();
        let mut params = json!({});
        for _ in 0..TOOL_PAGES_MAX {
            let message = Message::new("tools/list", params.to_string());
            let reply = self.call_method(http, server, &message, answer).await?;
            let page: Value = serde_json::from_str(&reply.json).unwrap_or_default();
            mirrored.add_tools(&page);

            let Some(cursor) = page["nextCursor"].as_str() else { break };
            params = json!({ "cursor": cursor });
        }
        Ok(mirrored)
    }

    async fn post_request(
        &mut self,
        http: &HttpClient,
        server: &ServerSession,
        message: &Message,
        answer: &mut Answer<'_>,
    ) -> Result<(), ExchangeError> {
        self.last_id = self.next_id();
        let request = server.request_for(message, self.last_id)?;
        answer.trace.restart();
        self.exchange(http, server, &request, answer).await
    }

    /// Finds the reply to the latest request, whose response is in `answer` and has ended as `sent`
    /// says. A stream that ended or broke before the reply is resumed, if its events have IDs.
    async fn read_reply(
        &mut self,
        http: &HttpClient,
        server: &ServerSession,
        mut sent: Result<(), ExchangeError>,
        answer: &mut Answer<'_>,
    ) -> Result<Reply, ExchangeError> {
        let mut position = StreamPosition::default();
        let mut failed_resumptions = 0;
        loop {
            let disconnect = match sent {
                Ok(()) => None,
                Err(ExchangeError::Failure(failure))
                    if matches!(failure.outcome, Outcome::Reset | Outcome::Connect) =>
                {
                    Some(failure)
                }
                Err(error) => return Err(error),
            };

            let body = match whole_body(answer.kept) {
                Ok(body) => body,
                Err(error) => {
                    return Err(disconnect.unwrap_or_else(|| protocol_violation(error)).into());
                }
            };
            let body = String::from_utf8_lossy(&body);
            if let Some(reply) = Reply::find(&body, self.last_id) {
                return Ok(reply);
            }

            if position.advance(&body) || disconnect.is_none() {
                failed_resumptions = 0;
            } else {
                failed_resumptions += 1;
            }
            let can_resume =
                server.revision == Revision::WithSessions && !position.last_event_id.is_empty();
            if !can_resume || failed_resumptions == FAILED_RESUMPTIONS_MAX {
                let reason = "the response ended without a JSON-RPC result";
                return Err(disconnect.unwrap_or_else(|| protocol_violation(reason)).into());
            }

            clock::sleep_until(clock::now() + position.delay()).await;
            match disconnect {
                Some(failure) => answer.trace.count_resend_after(failure.outcome, None),
                None => answer.trace.count_resend(),
            }
            sent = Box::pin(self.resume_stream(http, server, &position, answer)).await;
        }
    }

    /// Requests the events after `position`, and reads them up to the reply.
    async fn resume_stream(
        &mut self,
        http: &HttpClient,
        server: &ServerSession,
        position: &StreamPosition,
        answer: &mut Answer<'_>,
    ) -> Result<(), ExchangeError> {
        let mut server = server.clone();
        server.headers.push(("last-event-id".to_owned(), position.last_event_id.clone()));
        let request = server.request("GET", String::new())?;

        let listener = ReplyListener { request_id: self.last_id, has_reply: false };
        let events = Events::with_listener(Rc::new(RefCell::new(listener)));
        answer.kept.events = Some(Rc::new(RefCell::new(events)));
        answer.trace.follow_up();
        let result = self.exchange(http, &server, &request, answer).await;
        answer.kept.events = None;

        result.map_err(|error| error.with_context("resuming the response failed"))
    }

    /// Asks the server to stop working on a request.
    pub(super) async fn cancel_request(
        &mut self,
        http: &HttpClient,
        server: &ServerSession,
        request_id: u64,
    ) -> Result<(), ExchangeError> {
        let params = json!({ "requestId": request_id, "reason": "the client has stopped waiting" });
        let message =
            json!({ "jsonrpc": "2.0", "method": "notifications/cancelled", "params": params });

        let trace = Trace::default();
        let mut kept = KeptResponse::default();
        let mut answer = Answer::new(&trace, Keep::Nothing, &mut kept, None);
        self.send(http, server, "POST", message.to_string(), &mut answer).await
    }

    /// Asks the server to delete the session.
    pub(super) async fn terminate(
        &mut self,
        http: &HttpClient,
        server: &ServerSession,
        answer: &mut Answer<'_>,
    ) -> Result<(), ExchangeError> {
        if !server.has_id() {
            return Ok(());
        }

        match self.send(http, server, "DELETE", String::new(), answer).await {
            // A server does not have to let clients end their sessions.
            Err(ExchangeError::Status { status: 405, .. }) => Ok(()),
            result => result,
        }
    }

    /// Deletes a session that earlier steps have left open.
    pub(super) async fn clean_up_session(&mut self, http: &HttpClient, server: ServerSession) {
        let trace = Trace::default();
        let mut kept = KeptResponse::default();
        let mut answer = Answer::new(&trace, Keep::Nothing, &mut kept, None);
        // This request is not part of the test. If it fails, the session expires on the server.
        let _not_reported = self.terminate(http, &server, &mut answer).await;
    }

    /// Sends one HTTP request, and leaves the response in `answer`.
    async fn send(
        &mut self,
        http: &HttpClient,
        server: &ServerSession,
        method: &str,
        body: String,
        answer: &mut Answer<'_>,
    ) -> Result<(), ExchangeError> {
        let request = server.request(method, body)?;
        answer.trace.restart();
        self.exchange(http, server, &request, answer).await
    }

    async fn exchange(
        &mut self,
        http: &HttpClient,
        server: &ServerSession,
        request: &PreparedRequest,
        answer: &mut Answer<'_>,
    ) -> Result<(), ExchangeError> {
        self.http_session.cookies = server.cookies.clone();

        let bytes_before = answer.trace.bytes_in.get();
        let response = self.http_session.send_with_parser(http, request, answer).await;
        // If nothing has arrived, the previous response must not be taken for a part of this one.
        if response.is_err() && answer.trace.bytes_in.get() == bytes_before {
            answer.kept.clear();
        }

        match response?.status {
            200..300 => Ok(()),
            status => Err(ExchangeError::from_response(status, &answer.kept.body, self.last_id)),
        }
    }
}

/// A VU's session with one server. It remembers the endpoint and the token of its latest step, so
/// that it can be terminated when the VU stops. In the stateless revision, only the client knows of it.
#[derive(Clone)]
pub(super) struct ServerSession {
    /// The credentials that opened the session.
    pub(super) identity: Identity,
    cookies: Jar,
    endpoint: Rc<Endpoint>,
    oauth_token: Option<String>,
    pub(super) revision: Revision,
    /// The headers with the protocol version and the session ID from the handshake.
    headers: Headers,
    mirrored: Rc<MirroredArguments>,
    /// Whether a step with `close` has begun. Only that step's retries may still use the session.
    pub(super) is_closing: bool,
}

impl ServerSession {
    pub(super) fn new(endpoint: &Rc<Endpoint>, oauth_token: Option<&str>) -> Self {
        Self {
            identity: endpoint.identity.clone(),
            cookies: Jar::default(),
            endpoint: Rc::clone(endpoint),
            oauth_token: oauth_token.map(str::to_owned),
            revision: Revision::Stateless,
            headers: Vec::new(),
            mirrored: Rc::default(),
            is_closing: false,
        }
    }

    /// Switches to the headers and credentials of a new step.
    pub(super) fn update(&mut self, endpoint: &Rc<Endpoint>, oauth_token: Option<&str>) {
        self.endpoint = Rc::clone(endpoint);
        self.oauth_token = oauth_token.map(str::to_owned);
    }

    pub(super) fn has_url(&self, url: &Url) -> bool {
        self.endpoint.url == *url
    }

    /// Whether the server has assigned a session ID. A stateless server does not.
    pub(super) fn has_id(&self) -> bool {
        self.headers.iter().any(|(name, _)| name == SESSION_ID)
    }

    /// Records the version in the `initialize` result, which every later request must repeat.
    fn set_negotiated_version(&mut self, result: &str) {
        let result: Value = serde_json::from_str(result).unwrap_or_default();
        let version = result["protocolVersion"].as_str().unwrap_or(WITH_SESSIONS);
        self.headers.push((VERSION_HEADER.to_owned(), version.to_owned()));
    }

    fn request_for(&self, message: &Message, id: u64) -> Result<PreparedRequest, Failure> {
        if self.revision == Revision::WithSessions {
            return self.request("POST", message.body_in_session(id));
        }

        let headers = message.stateless_headers(&self.mirrored);
        let token = self.oauth_token.as_deref();
        self.endpoint
            .request("POST", message.stateless_body(id), &headers, token)
            .map_err(protocol_violation)
    }

    fn request(&self, method: &str, body: String) -> Result<PreparedRequest, Failure> {
        let token = self.oauth_token.as_deref();
        self.endpoint.request(method, body, &self.headers, token).map_err(protocol_violation)
    }
}

/// The reason why a request got no JSON-RPC reply.
pub(super) enum ExchangeError {
    /// The server responded with an HTTP status other than 2xx, and perhaps with a JSON-RPC error.
    Status { status: u16, message: String, reply: Option<Box<Reply>> },
    /// There was no response, or it violated the protocol.
    Failure(Failure),
}

impl ExchangeError {
    /// Describes an error status, including the JSON-RPC error if the body has one.
    fn from_response(status: u16, body: &[u8], request_id: u64) -> Self {
        let reply = Reply::find(&String::from_utf8_lossy(body), request_id);
        let message = match reply.as_ref().and_then(|reply| reply.failure.as_ref()) {
            Some(reason) => format!("status {status}, {reason}"),
            None => format!("status {status}"),
        };
        Self::Status { status, message, reply: reply.map(Box::new) }
    }

    /// Explains that closing the session failed, and how the call before it went.
    pub(super) fn while_closing(self, reply: Option<&Reply>) -> Self {
        let call = match reply {
            Some(Reply { failure: Some(reason), .. }) => format!("{reason}, and "),
            Some(_) => "the call succeeded, but ".to_owned(),
            None => String::new(),
        };

        self.with_context(&format!("{call}closing the session failed"))
    }

    fn with_context(mut self, context: &str) -> Self {
        let (Self::Status { message, .. } | Self::Failure(Failure { message, .. })) = &mut self;
        *message = format!("{context}: {message}");
        self
    }
}

impl From<Failure> for ExchangeError {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}
