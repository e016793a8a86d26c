//! Socket.IO over WebSocket. A VU has a connection for each namespace.

mod call;
mod client;
mod packet;

use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::spec::Kind::{self, Bool, Json, Map, Template};
use hyperscale_protocol::spec::{AuthSpec, MetricSpec, Section, Spec, key, sub};
use hyperscale_protocol::{
    Answer, Files, Keys, PrepareError, Protocol, Shared, StreamToken, VuContext,
};
use serde_json::Value;

use crate::socketio::call::{Action, Call};
use crate::socketio::client::Client;
use crate::socketio::packet::MAIN_NAMESPACE;
use crate::websocket::socket::Core;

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

/// The Socket.IO connections of one VU.
pub(crate) struct Session {
    core: Rc<Core>,
    clients: Vec<Client>,
    /// The namespace of the last `connect`, which applies to steps without `namespace`.
    default_namespace: String,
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
            .depending_on_delivery(),
        ],
        verbatim: &["auth", "data", "args"],
        auth: AuthSpec::of("connect"),
        ..Spec::DEFAULT
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core::new(shared)
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        Call::read(&Keys(keys))
    }

    fn session(core: &Rc<Core>) -> Session {
        Session {
            core: Rc::clone(core),
            clients: Vec::new(),
            default_namespace: MAIN_NAMESPACE.to_owned(),
        }
    }

    async fn call(
        Session { core, clients, default_namespace }: &mut Session,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        if let Action::Connect(connect) = &call.action {
            default_namespace.clone_from(&connect.namespace);
        }
        let namespace = call.namespace.as_ref().unwrap_or(default_namespace);
        let found = clients.iter().position(|client| client.namespace == *namespace);

        match (&call.action, found) {
            (Action::Connect(connect), _) => {
                if let Some(index) = found {
                    let mut previous = clients.swap_remove(index);
                    // Messages that arrived since the last step still count in the metrics.
                    previous.connection.report_arrivals(answer);
                    // An unnoticed disconnect counts against the earlier `connect`, not this step.
                    previous.close().await;
                }

                if clients.len() >= NAMESPACES_MAX {
                    let message = format!("a VU can be in {NAMESPACES_MAX} namespaces");
                    return Err(Failure::new(Outcome::Connect, message));
                }
                // Boxing keeps the handshake's large future out of steps that only emit or wait.
                clients.push(Box::pin(Client::connect(core, connect, vu, answer)).await?);
            }
            (Action::RoundTrip { emit, expect }, Some(index)) => {
                if clients[index].connection.has_counted_end() {
                    Box::pin(clients[index].reopen_if_allowed(core, vu, answer)).await?;
                }
                // This emits an event, waits for one, or both, and stores any reply for checks.
                clients[index].round_trip(emit.as_ref(), expect.as_ref(), answer).await?;
            }
            (Action::RoundTrip { .. }, None) => {
                let message =
                    format!("there is no connection to `{namespace}`; `connect` comes first");
                return Err(Failure::new(Outcome::Connect, message));
            }
            (Action::Close, Some(index)) => {
                let mut client = clients.swap_remove(index);

                // If the connection broke since the last step, this step reports the failure,
                // unless that has already been counted against the `connect` step.
                let abnormal_end = client.connection.take_abnormal_end();
                client.close().await;
                client.connection.report_arrivals(answer);
                if let Some(failure) = abnormal_end {
                    return Err(failure);
                }
            }
            (Action::Close, None) => {}
        }
        Ok(Outcome::Ok)
    }

    fn reopening_token(session: &Session, call: &Call) -> Option<Rc<StreamToken>> {
        let namespace = call.namespace.as_ref().unwrap_or(&session.default_namespace);
        let client = session.clients.iter().find(|client| client.namespace == *namespace)?;
        let token = client.reconnect.opening()?.token.as_ref()?;
        let is_broken = client.connection.has_counted_end();
        (is_broken && matches!(call.action, Action::RoundTrip { .. })).then(|| Rc::clone(token))
    }

    fn end_setup(session: &mut Session) {
        session.clients.iter_mut().for_each(|client| client.reconnect.end_setup());
    }

    fn end_iteration(session: &mut Session, _is_whole: bool) {
        session.clients.iter().for_each(|client| client.connection.end_iteration());
    }

    async fn close(session: &mut Session) {
        futures_util::future::join_all(session.clients.iter_mut().map(Client::close)).await;
    }
}
