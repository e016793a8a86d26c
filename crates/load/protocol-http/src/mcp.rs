//! The Model Context Protocol over streamable HTTP. A VU has a session with each server.

mod reply;

use std::cell::OnceCell;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::spec::Kind::{self, Bool, Json, Map, Template, Text};
use hyperscale_protocol::spec::{AuthSpec, Section, Spec, key, sub};
use hyperscale_protocol::{
    Answer, Files, KEPT_BYTES_MAX, Keep, KeptResponse, Keys, PrepareError, Protocol, Shared, Trace,
    VuContext, whole_body,
};
use serde_json::{Value, json};
use url::Url;

use crate::credentials::Credentials;
use crate::http::request::{Address, PlainRequest, PreparedRequest};
use crate::http::session::{self, Http, outcome_of};
use crate::mcp::reply::Reply;

/// The revision that the client asks for. The server may answer with an earlier one.
const VERSION: &str = "2025-11-25";
const SESSION_ID: &str = "mcp-session-id";
/// Servers often redirect between `/mcp` and `/mcp/`.
const REDIRECTS: u32 = 5;
/// Maximum number of sessions per VU.
const SESSIONS_MAX: usize = 100;

pub(crate) struct Mcp;

static SECTION: Section = Section {
    name: "mcp",
    heading: "MCP",
    anchor: "mcp",
    doc: "The `mcp` step calls a Model Context Protocol server. For an introduction, see \
          [MCP](../../protocols/mcp.md).\n\n\
          A VU's first step initializes a session, which counts as connection time. The session \
          lasts until a step has `close`, or until the VU ends. If the server drops the \
          session, one step fails, and the next step opens a new session.\n\n\
          Hyperscale reads each response to its end. If the server leaves the stream open after \
          its reply, the step times out.",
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
    ],
};

/// The parts of a step that each of its requests has.
struct Endpoint {
    url: Url,
    headers: Vec<(String, String)>,
    credentials: Credentials,
}

pub(crate) struct Call {
    endpoint: Rc<Endpoint>,
    /// The members of the message, except for its ID; `None` if the step only closes.
    message: Option<String>,
    allows_errors: bool,
    closes: bool,
}

/// A session with one server.
struct Conversation {
    /// That of its last step, with the VU's OAuth token then.
    endpoint: Rc<Endpoint>,
    token: Option<String>,
    /// The headers that name the session and its version.
    headers: Vec<(String, String)>,
}

impl Conversation {
    fn request(&self, method: &str, body: String) -> Result<PreparedRequest, String> {
        let Endpoint { url, headers: own, credentials } = &*self.endpoint;
        let usual = [
            ("content-type", "application/json"),
            ("accept", "application/json, text/event-stream"),
        ];
        let usual =
            usual.into_iter().filter(|(name, _)| own.iter().all(|(given, _)| given != name));
        let mut headers: Vec<_> =
            usual.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        headers.extend(own.iter().chain(&self.headers).cloned());
        let mut url = url.clone();
        credentials.add_to(
            (method, &mut url, body.as_bytes()),
            &mut headers,
            self.token.as_deref(),
        )?;
        let plain = PlainRequest {
            method,
            headers,
            body: body.into_bytes(),
            is_digest: false,
            replaced_cookies: Vec::new(),
            uses_go_cookies: false,
        };
        let mut request = PreparedRequest::plain(
            &Address::parse(url.as_str()).map_err(|error| error.to_string())?,
            plain,
        )
        .map_err(|error| error.to_string())?;
        request.redirects = REDIRECTS;
        Ok(request)
    }

    fn has_id(&self) -> bool {
        self.headers.iter().any(|(name, _)| name == SESSION_ID)
    }
}

/// The requests of a VU.
#[derive(Default)]
struct Client {
    session: session::Session,
    last_id: u64,
}

/// Why a step has no result.
enum Refusal {
    /// A status other than 2xx, with the server's message.
    Status(u16, String),
    Failure(Failure),
}

impl Refusal {
    /// Says that it was the end of the session that failed, and how the step's call had ended.
    fn while_closing(mut self, reply: Option<&Reply>) -> Self {
        let call = match reply {
            Some(Reply { failure: Some(why), .. }) => format!("{why}, and "),
            Some(_) => "the call succeeded, but ".to_owned(),
            None => String::new(),
        };

        let (Self::Status(_, message) | Self::Failure(Failure { message, .. })) = &mut self;
        *message = format!("{call}closing the session failed: {message}");
        self
    }
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}

fn broken(why: impl Into<String>) -> Failure {
    Failure::new(Outcome::Protocol, why)
}

impl Client {
    async fn send(
        &mut self,
        (http, conversation): (&Http, &Conversation),
        (method, body): (&str, String),
        answer: &mut Answer<'_>,
    ) -> Result<(), Refusal> {
        let request = conversation.request(method, body).map_err(broken)?;
        answer.trace.restart();
        self.session.drop_broken();
        match self.session.send_as_set(http, &request, answer).await?.status {
            200..300 => Ok(()),
            status => {
                let reply = Reply::find(&String::from_utf8_lossy(&answer.kept.body), self.last_id);
                let why = reply.and_then(|it| it.failure).map(|it| format!(", {it}"));
                Err(Refusal::Status(status, format!("status {status}{}", why.unwrap_or_default())))
            }
        }
    }

    async fn ask(
        &mut self,
        to: (&Http, &Conversation),
        members: &str,
        answer: &mut Answer<'_>,
    ) -> Result<Reply, Refusal> {
        self.last_id += 1;
        let message = format!(r#"{{"jsonrpc":"2.0","id":{},{members}}}"#, self.last_id);
        self.send(to, ("POST", message), answer).await?;
        let body = whole_body(answer.kept).map_err(|error| broken(error.to_string()))?;
        let reply = Reply::find(&String::from_utf8_lossy(&body), self.last_id);
        Ok(reply.ok_or_else(|| broken("the response ended without a result of JSON-RPC"))?)
    }

    async fn initialize(
        &mut self,
        http: &Http,
        conversation: &mut Conversation,
        answer: &mut Answer<'_>,
    ) -> Result<(), Refusal> {
        let (start, client) =
            (clock::now(), json!({ "name": "hyperscale", "version": env!("CARGO_PKG_VERSION") }));
        let params =
            json!({ "protocolVersion": VERSION, "capabilities": {}, "clientInfo": client });
        let members = format!(r#""method":"initialize","params":{params}"#);
        let reply = self.ask((http, conversation), &members, answer).await?;
        if let Some(why) = reply.failure {
            return Err(broken(format!("the server refused the session: {why}")).into());
        }
        let result: Value = serde_json::from_str(&reply.json).unwrap_or_default();
        let version = result["protocolVersion"].as_str().unwrap_or(VERSION).to_owned();
        conversation.headers.push(("mcp-protocol-version".to_owned(), version));
        conversation
            .headers
            .extend(answer.kept.header(SESSION_ID).map(|id| (SESSION_ID.to_owned(), id)));
        let ready = r#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#.to_owned();
        self.send((http, conversation), ("POST", ready), answer).await?;
        answer.trace.logged_in(start);
        Ok(())
    }

    async fn end(
        &mut self,
        http: &Http,
        conversation: &Conversation,
        answer: &mut Answer<'_>,
    ) -> Result<(), Refusal> {
        if !conversation.has_id() {
            return Ok(());
        }
        match self.send((http, conversation), ("DELETE", String::new()), answer).await {
            // A server may keep that right to itself.
            Err(Refusal::Status(405, _)) => Ok(()),
            result => result,
        }
    }
}

pub(crate) struct Session {
    /// A client for the end of the VU, which is outside of any call.
    http: Rc<OnceCell<Http>>,
    client: Client,
    conversations: Vec<Conversation>,
}

impl Session {
    async fn run(
        &mut self,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Option<Reply>, Refusal> {
        let (http, Self { client, conversations, .. }) = (Http::of(vu)?, self);
        let (endpoint, token) = (Rc::clone(&call.endpoint), vu.token.map(str::to_owned));
        let at = match conversations.iter().position(|it| it.endpoint.url == endpoint.url) {
            Some(at) => {
                (conversations[at].endpoint, conversations[at].token) = (endpoint, token);
                at
            }
            None if call.message.is_none() => return Ok(None),
            None if conversations.len() >= SESSIONS_MAX => {
                return Err(broken(format!("a VU can have {SESSIONS_MAX} sessions")).into());
            }
            None => {
                let mut new = Conversation { endpoint, token, headers: Vec::new() };
                Box::pin(client.initialize(http, &mut new, answer)).await?;
                conversations.push(new);
                conversations.len() - 1
            }
        };
        let reply = match &call.message {
            Some(members) => {
                client.ask((http, &conversations[at]), members, answer).await.map(Some)
            }
            None => Ok(None),
        };
        match reply {
            // The protocol prescribes 404. Many servers answer 400.
            Err(Refusal::Status(status @ (400 | 404), why)) if conversations[at].has_id() => {
                conversations.swap_remove(at);
                Err(Refusal::Status(status, format!("{why}; the next step opens a new session")))
            }
            Ok(reply) if call.closes => {
                match client.end(http, &conversations.swap_remove(at), answer).await {
                    Ok(()) => Ok(reply),
                    Err(refusal) => Err(refusal.while_closing(reply.as_ref())),
                }
            }
            reply => reply,
        }
    }
}

impl Protocol for Mcp {
    const SPEC: Spec = Spec {
        key: key("mcp", sub("mcp"), "", "Call a tool on an MCP server"),
        actions: &["tool", "method", "close"],
        section: &SECTION,
        example: include_str!("../../../../examples/mcp.yaml"),
        verbatim: &["arguments", "params"],
        auth: AuthSpec::of("url"),
        tag: Some("tool"),
        ..Spec::USUAL
    };
    type Core = OnceCell<Http>;
    type Session = Session;
    type Call = Call;

    fn core(_shared: &Shared) -> Self::Core {
        OnceCell::new()
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        let keys = Keys(keys);
        let url = keys.text("url").unwrap_or_default();
        let url = Url::parse(&url).map_err(|error| format!("invalid URL `{url}`: {error}"))?;
        let headers =
            keys.pairs("headers").map(|(name, value)| (name.to_lowercase(), value)).collect();
        let endpoint = Rc::new(Endpoint { url, headers, credentials: Credentials::read(&keys)? });
        let [tool, method] = ["tool", "method"].map(|key| keys.text(key).map(Value::from));
        let closes = keys.is_set("close");
        let message = match (tool, keys.text("arguments"), method, keys.text("params")) {
            (Some(tool), arguments, None, None) => Some(format!(
                r#""method":"tools/call","params":{{"name":{tool},"arguments":{}}}"#,
                arguments.as_deref().unwrap_or("{}")
            )),
            (None, None, Some(method), params) => {
                Some(format!(r#""method":{method},"params":{}"#, params.as_deref().unwrap_or("{}")))
            }
            (None, None, None, None) if closes => None,
            _ => {
                return Err(
                    "use `tool` with `arguments`, `method` with `params`, or `close`".into()
                );
            }
        };
        Conversation { endpoint: Rc::clone(&endpoint), token: None, headers: Vec::new() }
            .request("POST", String::new())?;
        Ok(Call { endpoint, message, allows_errors: keys.is_set("allow_errors"), closes })
    }

    fn session(core: &Rc<Self::Core>) -> Session {
        Session { http: Rc::clone(core), client: Client::default(), conversations: Vec::new() }
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let http = Http::of(vu)?;
        session.http.get_or_init(|| http.another());
        session.client.session.network.link.clone_from(&vu.network.link);
        let keep = std::mem::replace(&mut answer.keep, Keep::All(KEPT_BYTES_MAX));
        answer.kept.verifies = false;
        let reply = session.run(call, vu, answer).await;
        answer.keep = keep;
        match reply {
            Ok(None) => Ok(Outcome::Ok),
            Ok(Some(Reply { json, failure })) => {
                answer.keep_message("", json.as_bytes());
                let failure = failure.filter(|_| !call.allows_errors);
                failure.map_or(Ok(Outcome::Ok), |why| Err(Failure::new(Outcome::CheckFailed, why)))
            }
            Err(Refusal::Failure(failure)) => Err(failure),
            Err(Refusal::Status(status, why)) => {
                answer.reason = why;
                Ok(Some(outcome_of(status))
                    .filter(|it| *it != Outcome::Ok)
                    .unwrap_or(Outcome::HttpOther))
            }
        }
    }

    async fn close(Session { http, client, conversations }: &mut Session) {
        let Some(http) = http.get() else { return };
        for conversation in std::mem::take(conversations) {
            let (trace, mut kept) = (Trace::default(), KeptResponse::default());
            let mut answer = Answer::new(&trace, Keep::Nothing, &mut kept, None);
            // This request is not part of the test, and the server drops the session in time.
            let _not_judged = client.end(http, &conversation, &mut answer).await;
        }
    }
}
