//! The Model Context Protocol over streamable HTTP. A VU has a session per server and identity.

mod call;
mod cancel;
mod client;
mod message;
mod reply;
mod resume;
mod revision;

use std::cell::OnceCell;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::spec::Kind::{self, Bool, Choice, Json, Map, Template, Text};
use hyperscale_protocol::spec::{AuthSpec, Section, Spec, key, sub};
use hyperscale_protocol::{
    Answer, Files, KEPT_BYTES_MAX, Keep, Keys, PrepareError, Protocol, Shared, VuContext,
};
use serde_json::Value;

use crate::http::session::{HttpClient, outcome_of};
use crate::identity::IDENTITIES_MAX;
use crate::mcp::call::{Call, Endpoint};
use crate::mcp::cancel::{Canceller, SEND_TIME_MAX};
use crate::mcp::client::{Client, ExchangeError, ServerSession};
use crate::mcp::reply::Reply;
use crate::mcp::revision::{Revision, STATELESS, WITH_SESSIONS};

/// Maximum number of sessions per VU.
const SESSIONS_MAX: usize = 100;
/// A call waits this long for the cancellation of the previous one, so that their tools do not
/// overlap. A longer wait would use up the call's own timeout.
const CANCELLATION_WAIT: Duration = Duration::from_millis(50);

pub(crate) struct Mcp;

static SECTION: Section = Section {
    name: "mcp",
    heading: "MCP",
    anchor: "mcp",
    doc: "The `mcp` step calls a Model Context Protocol server. For an introduction, see \
          [MCP](../../protocols/mcp.md).\n\n\
          A VU's first step asks the server for its revisions with `server/discover`. If the server \
          lacks revision 2026-07-28, the step initializes a session. Both count as connection time. \
          The session lasts until a step has `close`, or until the VU ends. Each identity has [its \
          own session](../connections.md#sessions). A method that revision 2026-07-28 has removed, \
          such as `ping`, always uses a session.\n\n\
          If a tool demands an argument in an `Mcp-Param` header, each VU learns that from the first \
          refusal. It then reads the list of tools and repeats the call, which counts as a retry.\n\n\
          Hyperscale reads each response to its end. If the server leaves the stream open after \
          its reply, the step times out. In a session, if a stream with event IDs ends before the reply, \
          Hyperscale resumes the stream with `Last-Event-ID`, which counts as a retry. An event in \
          a resumed stream can have up to 4 MiB.",
    required: &["url"],
    keys: &[
        key(
            "url",
            Kind::Url("http"),
            "",
            "Send the request to this URL, or to this path on the test's `target`",
        ),
        key("tool", Text, "", "Call the tool with this name"),
        key("arguments", Json, "", "Pass these arguments to the tool"),
        key(
            "method",
            Text,
            "",
            "Call this method instead of a tool, such as `tools/list` or `resources/read`",
        ),
        key("params", Json, "", "Pass these parameters to the method"),
        key("headers", Map(&Template), "", "Add these headers to the request"),
        key(
            "allow_errors",
            Bool,
            "false",
            "Accept errors, so that your checks can examine the `result` or the `error`",
        ),
        key("close", Bool, "false", "End the session after this step"),
        key(
            "revision",
            Choice(&[STATELESS, WITH_SESSIONS]),
            "the newest that the server has",
            "Use this revision of the protocol. With `2025-11-25`, the server may choose an earlier one",
        ),
    ],
};

impl Protocol for Mcp {
    const SPEC: Spec = Spec {
        key: key("mcp", sub("mcp"), "", "Call a tool on an MCP server"),
        actions: &["tool", "method", "close"],
        section: &SECTION,
        example: include_str!("../../../../examples/mcp.yaml"),
        verbatim: &["arguments", "params"],
        auth: AuthSpec::of("url"),
        tag: Some("tool"),
        ..Spec::DEFAULT
    };
    type Core = OnceCell<Rc<HttpClient>>;
    type Session = Session;
    type Call = Call;

    fn core(_shared: &Shared) -> Self::Core {
        OnceCell::new()
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        Call::read(&Keys(keys))
    }

    fn session(core: &Rc<Self::Core>) -> Session {
        Session {
            closing_http: Rc::clone(core),
            client: Client::default(),
            canceller: None,
            servers: Vec::new(),
        }
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let http = HttpClient::of(vu)?;
        // MCP has its own connections, but shares the VU's bandwidth limit.
        session.client.http_session.network.link.clone_from(&vu.network.link);

        // The body is always kept and decoded to find the reply, even if no check reads it.
        let keep = std::mem::replace(&mut answer.keep, Keep::All(KEPT_BYTES_MAX));
        let cleanup_time = session.clean_up_before(call, http, answer.trace.is_retry.get()).await;
        let reply = session.run(call, vu, answer).await;
        answer.trace.exclude(cleanup_time);
        answer.keep = keep;

        step_outcome(reply, call, answer)
    }

    async fn close(Session { closing_http, client, canceller, servers }: &mut Session) {
        let Some(http) = closing_http.get() else { return };
        if let Some(canceller) = canceller {
            canceller.wait(SEND_TIME_MAX).await;
        }

        for server in std::mem::take(servers) {
            client.clean_up_session(http, server).await;
        }
    }
}

/// The MCP state of one VU.
pub(crate) struct Session {
    /// Cancels calls, and ends the remaining sessions when the VU stops. The VU's own HTTP client is
    /// available only during a step.
    closing_http: Rc<OnceCell<Rc<HttpClient>>>,
    client: Client,
    /// Started by the first step.
    canceller: Option<Canceller>,
    /// One MCP session per URL and identity, least recently used first.
    servers: Vec<ServerSession>,
}

impl Session {
    /// Finds the session for a step. A step without credentials continues the latest session with
    /// its server, unless there is an anonymous one.
    fn find_session(&self, call: &Call) -> Option<usize> {
        let Endpoint { url, identity, .. } = &*call.endpoint;
        let find_with = |revision: Revision| {
            let fits = |server: &ServerSession| server.has_url(url) && server.revision == revision;
            let own =
                self.servers.iter().position(|server| fits(server) && server.identity == *identity);
            own.or_else(|| self.servers.iter().rposition(fits).filter(|_| identity.is_anonymous()))
        };

        match call.revision {
            Some(revision) => find_with(revision),
            None => find_with(Revision::Stateless).or_else(|| find_with(Revision::WithSessions)),
        }
    }

    /// Finds a session that must end before a step runs.
    fn find_obsolete_session(&self, call: &Call, is_retry: bool) -> Option<usize> {
        let has_url = |server: &ServerSession| server.has_url(&call.endpoint.url);

        // A step with `close` that gets no JSON-RPC reply leaves its session open, because a retry
        // needs the session's state. The next step for that server ends the session instead.
        let closing = self.servers.iter().position(|server| server.is_closing && has_url(server));
        if closing.is_some() && !is_retry {
            return closing;
        }

        if call.message.is_none() || self.find_session(call).is_some() {
            None
        } else if self.servers.iter().filter(|server| has_url(server)).count() >= IDENTITIES_MAX {
            self.servers.iter().position(has_url)
        } else {
            (self.servers.len() >= SESSIONS_MAX).then_some(0)
        }
    }

    /// Finishes what earlier steps have left behind. Returns the time for that, which is not part
    /// of this step's latency.
    async fn clean_up_before(
        &mut self,
        call: &Call,
        http: &HttpClient,
        is_retry: bool,
    ) -> Duration {
        let obsolete = self.find_obsolete_session(call, is_retry);
        let canceller = self.canceller.as_mut().filter(|canceller| canceller.may_be_sending());
        if obsolete.is_none() && canceller.is_none() {
            return Duration::ZERO;
        }

        let start = clock::now();
        if let Some(canceller) = canceller {
            canceller.wait(CANCELLATION_WAIT).await;
        }
        if let Some(index) = obsolete {
            Box::pin(self.client.clean_up_session(http, self.servers.remove(index))).await;
        }
        clock::now() - start
    }

    /// Sends a step's request, initializing a session first if the VU has none with the server.
    /// Returns `None` for a step that only closes the session.
    async fn run(
        &mut self,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Option<Reply>, ExchangeError> {
        let http = HttpClient::of(vu)?;
        let found = self.find_session(call);
        let Self { closing_http, client, canceller, servers } = self;
        let closing_http = closing_http.get_or_init(|| Rc::new(http.without_connections()));
        let canceller = canceller.get_or_insert_with(|| Canceller::start(Rc::clone(closing_http)));

        // A step without `message` only closes, so it never opens a session.
        let server = match found {
            Some(index) => {
                let mut server = servers.remove(index);
                // The session takes this step's headers and OAuth token.
                server.update(&call.endpoint, vu.token);
                server
            }
            None if call.message.is_none() => return Ok(None),
            None => {
                let mut server = ServerSession::new(&call.endpoint, vu.token);
                Box::pin(client.connect(http, &mut server, call.revision, answer)).await?;
                server
            }
        };
        let index = servers.len();
        servers.push(server);

        servers[index].is_closing = call.closes;
        let reply = match &call.message {
            // Without a session, closing the response cancels the call.
            Some(message) if servers[index].revision == Revision::Stateless => {
                client.call_stateless(http, &mut servers[index], message, answer).await.map(Some)
            }
            Some(message) => {
                let guard = canceller.guard(&servers[index], client.next_id());
                let reply = client.call_method(http, &servers[index], message, answer).await;
                guard.disarm();
                reply.map(Some)
            }
            None => Ok(None),
        };

        match reply {
            // The server no longer knows the session ID. The protocol prescribes status 404 for
            // this, but many servers send 400. A stateless server assigns no ID that it could lose.
            Err(ExchangeError::Status { status: status @ (400 | 404), message, reply })
                if servers[index].has_id() =>
            {
                servers.remove(index);
                let message = format!("{message}; the next step opens a new session");
                Err(ExchangeError::Status { status, message, reply })
            }
            Ok(reply) if call.closes => {
                match client.terminate(http, &servers.remove(index), answer).await {
                    Ok(()) => Ok(reply),
                    // The step fails, but its message also says how the call itself went.
                    Err(error) => Err(error.while_closing(reply.as_ref())),
                }
            }
            reply => reply,
        }
    }
}

/// Stores the reply for checks and captures, and decides whether the step has succeeded.
fn step_outcome(
    reply: Result<Option<Reply>, ExchangeError>,
    call: &Call,
    answer: &mut Answer<'_>,
) -> Result<Outcome, Failure> {
    match reply {
        Ok(None) => Ok(Outcome::Ok),
        Ok(Some(Reply { json, failure, .. })) => {
            // The JSON-RPC `result` or `error` replaces the HTTP response, without headers.
            // `failure` is set for an `error`, and for a tool result with `isError`.
            answer.keep_message("", json.as_bytes());
            match failure {
                Some(message) if !call.allows_errors => {
                    Err(Failure::new(Outcome::CheckFailed, message))
                }
                _ => Ok(Outcome::Ok),
            }
        }

        Err(ExchangeError::Failure(failure)) => Err(failure),
        // As in plain HTTP, an error status is still a response, so it is an outcome.
        Err(ExchangeError::Status { status, message, .. }) => {
            answer.reason = message;
            Ok(match outcome_of(status) {
                // Plain HTTP accepts a 3xx status, but here it means that there is no reply.
                Outcome::Ok => Outcome::HttpOther,
                outcome => outcome,
            })
        }
    }
}

#[cfg(test)]
mod tests;
