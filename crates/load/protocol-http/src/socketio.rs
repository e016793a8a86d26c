//! Socket.IO over WebSocket. A VU has a connection for each namespace.

mod client;
mod packet;

use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::spec::Kind::{self, Bool, Json, Map, Template};
use hyperscale_protocol::spec::{AuthSpec, MetricSpec, Section, Spec, key, sub};
use hyperscale_protocol::{Answer, Files, Keys, PrepareError, Protocol, Shared, VuContext};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use crate::socketio::client::Client;
use crate::websocket::connection::Core;
use crate::websocket::handshake::Handshake;

/// Maximum number of namespaces per VU.
const NAMESPACES_MAX: usize = 100;

pub(crate) struct SocketIo;

static SECTION: Section = Section {
    name: "socketio",
    heading: "Socket.IO",
    anchor: "socketio",
    doc: "The `socketio` step emits and receives Socket.IO events. A VU has one connection per \
          namespace, which stays open until `close` or the next `connect` to that namespace. \
          For an introduction, see [Socket.IO](../../protocols/socketio.md).\n\n\
          Checks and captures read the argument of an acknowledgment or event as JSON. Several \
          arguments form a list. Binary data appears as `{ \"_placeholder\": true }`.\n\n\
          A connection buffers up to 1,000 events or 1 MiB until a step expects them. However, \
          a step with both `emit` and `expect` accepts only an event that arrives after the \
          emit. Hyperscale answers heartbeats, and sends an empty acknowledgment when the \
          server requests one.\n\n\
          If the server disconnects the client or stops sending heartbeats, the next step on \
          that connection fails. If no step follows, the disconnect [counts as a failed \
          request](../streams.md) of the `connect` step.",
    required: &[],
    keys: &[
        key(
            "connect",
            Kind::Url("ws"),
            "",
            "Connect to this URL, or to this path on the test's `target`. As in `io()`, the \
             URL's path is the namespace, and its query is sent to the server",
        ),
        key(
            "path",
            Template,
            "`/socket.io/`",
            "Use this HTTP path for the Socket.IO endpoint. Set this key together with \
             `connect`",
        ),
        key(
            "auth",
            Json,
            "",
            "Send this mapping, which the server reads as `handshake.auth`. Set this key \
             together with `connect`",
        ),
        key(
            "headers",
            Map(&Template),
            "",
            "Add these headers to the handshake. Set this key together with `connect`",
        ),
        key("emit", Template, "", "Emit the event with this name"),
        key("data", Json, "", "Send this value as the event's only argument"),
        key("args", Json, "", "Send this list as the event's arguments, instead of `data`"),
        key(
            "ack",
            Bool,
            "false",
            "Wait for the server to acknowledge the event. Without `ack` or `expect`, the step \
             ends as soon as the event is written",
        ),
        key("expect", Template, "", "Wait for an event with this name"),
        key("containing", Template, "", "Accept only an event whose JSON contains this text"),
        key(
            "namespace",
            Template,
            "the last connected namespace",
            "Use the connection to this namespace, such as `/chat`",
        ),
        key("close", Bool, "", "Disconnect from the namespace"),
    ],
};

/// Each key that needs another one.
const NEEDS: [(&str, &str); 7] = [
    ("path", "connect"),
    ("auth", "connect"),
    ("headers", "connect"),
    ("data", "emit"),
    ("args", "emit"),
    ("ack", "emit"),
    ("containing", "expect"),
];

pub(crate) struct Call {
    namespace: Option<String>,
    action: Action,
}

enum Action {
    Connect(Box<Connect>),
    RoundTrip(Option<Emit>, Option<Expect>),
    Close,
}

struct Connect {
    handshake: Handshake,
    namespace: String,
    /// JSON, or nothing.
    auth: String,
}

struct Emit {
    /// The name and the arguments, as a JSON list.
    data: String,
    wants_ack: bool,
}

struct Expect {
    event: String,
    containing: String,
}

impl Connect {
    fn new(url: &str, keys: &Keys<'_>) -> Result<Self, String> {
        let mut handshake = Handshake::of_any_scheme(url, keys)?;
        let url = &mut handshake.url;
        let namespace = percent_decode_str(url.path()).decode_utf8_lossy().into_owned();
        if namespace.contains(',') || namespace.trim_end_matches('/') == "/socket.io" {
            return Err(format!("`{namespace}` is not a namespace; `/` is the main one"));
        }
        let path = keys.text("path").unwrap_or_else(|| "/socket.io".to_owned());
        url.set_path(&format!("{}/", path.trim_end_matches('/')));
        url.query_pairs_mut().append_pair("EIO", "4").append_pair("transport", "websocket");
        let auth = keys.text("auth").unwrap_or_default();
        if !auth.is_empty() && !auth.starts_with('{') {
            return Err("`auth` must be a mapping, such as `{ token: abc }`".to_owned());
        }
        Ok(Self { handshake, namespace, auth })
    }
}

impl Emit {
    fn new(event: String, keys: &Keys<'_>) -> Result<Self, String> {
        let arguments = match (keys.text("data"), keys.text("args")) {
            (data, None) => {
                data.or_else(|| keys.0.get("data").map(Value::to_string)).unwrap_or_default()
            }
            (None, Some(list)) if list.starts_with('[') => list[1..list.len() - 1].to_owned(),
            _ => return Err("use either `data`, or `args` with a list".to_owned()),
        };
        let comma = if arguments.is_empty() { "" } else { "," };
        Ok(Self {
            data: format!("[{}{comma}{arguments}]", Value::from(event)),
            wants_ack: keys.is_set("ack"),
        })
    }
}

pub(crate) struct Session {
    core: Rc<Core>,
    clients: Vec<Client>,
    /// The namespace of the last `connect`.
    current: String,
}

impl Protocol for SocketIo {
    const SPEC: Spec = Spec {
        key: key("socketio", sub("socketio"), "", "Emit and receive Socket.IO events"),
        actions: &["connect", "emit", "expect"],
        section: &SECTION,
        example: include_str!("../../../../examples/socketio.yaml"),
        metrics: &[
            MetricSpec::counter(
                "socketio_received",
                "The number of events that arrived, including events that no step expected. \
                 Counting stops at the last step that uses the connection",
            ),
            MetricSpec::time(
                "socketio_delivery",
                "The time from calling `stamp()` in one VU until the stamped event arrives at \
                 another VU, even if no step expects it. The clocks of the workers must be \
                 synchronized",
            )
            .of_deliveries(),
        ],
        verbatim: &["auth", "data", "args"],
        auth: AuthSpec::of("connect"),
        ..Spec::USUAL
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core::new(shared)
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        let has = |name: &str| keys.get(name).is_some();
        if let Some((key, needed)) = NEEDS.iter().find(|(key, needed)| has(key) && !has(needed)) {
            return Err(format!("`{key}` needs `{needed}`").into());
        }
        let keys = Keys(keys);
        let emit = keys.text("emit").map(|event| Emit::new(event, &keys)).transpose()?;
        let containing = keys.text("containing").unwrap_or_default();
        let expect = keys.text("expect").map(|event| Expect { event, containing });
        let action = match (
            keys.text("connect"),
            emit.is_some() || expect.is_some(),
            keys.is_set("close"),
        ) {
            (Some(_), ..) if has("namespace") => {
                return Err("the path of `connect` is its namespace".into());
            }
            (Some(url), false, false) => Action::Connect(Connect::new(&url, &keys)?.into()),
            (None, true, false) => Action::RoundTrip(emit, expect),
            (None, false, true) => Action::Close,
            _ => return Err("use one of: `connect`, `emit` and `expect`, `close`".into()),
        };
        Ok(Call { namespace: keys.text("namespace"), action })
    }

    fn session(core: &Rc<Core>) -> Session {
        Session { core: Rc::clone(core), clients: Vec::new(), current: "/".to_owned() }
    }

    async fn call(
        Session { core, clients, current }: &mut Session,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        if let Action::Connect(connect) = &call.action {
            current.clone_from(&connect.namespace);
        }
        let namespace = call.namespace.as_ref().unwrap_or(current);
        let found = clients.iter().position(|client| client.namespace == *namespace);
        match (&call.action, found) {
            (Action::Connect(connect), _) => {
                if let Some(mut old) = found.map(|at| clients.swap_remove(at)) {
                    old.open.count(answer);
                    old.close().await;
                }
                if clients.len() >= NAMESPACES_MAX {
                    let message = format!("a VU can be in {NAMESPACES_MAX} namespaces");
                    return Err(Failure::new(Outcome::Connect, message));
                }
                clients.push(Box::pin(Client::connect(core, connect, vu, answer)).await?);
            }
            (Action::RoundTrip(emit, expect), Some(at)) => {
                clients[at].round_trip(emit.as_ref(), expect.as_ref(), answer).await?;
            }
            (Action::RoundTrip(..), None) => {
                let message =
                    format!("there is no connection to `{namespace}`; `connect` comes first");
                return Err(Failure::new(Outcome::Connect, message));
            }
            (Action::Close, Some(at)) => {
                let mut client = clients.swap_remove(at);
                let lost = client.open.take_abnormal_end();
                client.close().await;
                client.open.count(answer);
                lost.map_or(Ok(()), Err)?;
            }
            (Action::Close, None) => {}
        }
        Ok(Outcome::Ok)
    }

    fn end_iteration(session: &mut Session, _is_whole: bool) {
        session.clients.iter().for_each(|client| client.open.end_iteration());
    }

    async fn close(session: &mut Session) {
        futures_util::future::join_all(session.clients.iter_mut().map(Client::close)).await;
    }
}
