//! The `websocket` step. A connection stays open from `connect` to `close`.
//!
//! A VU that runs a test file has one connection. A script can have several: it gives each an ID in
//! the key `socket`, and uses the key `listen` to wait for events on all of them at once.
//!
//! Socket.IO and GraphQL subscriptions reuse the [`handshake`] and the [`connection`], and add
//! their own rules as a [`layer`].

mod call;
pub(crate) mod connection;
pub(crate) mod handshake;
mod heartbeat;
mod inbox;
pub(crate) mod layer;
mod negotiation;
pub(crate) mod socket;
pub(crate) mod stamp;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::spec::Kind::{Bool, Count, List, Map, OneOf, Template, Text};
use hyperscale_protocol::spec::{AuthSpec, MetricSpec, Section, Spec, key, sub};
use hyperscale_protocol::websocket::{self as frames, Kind, Message};
use hyperscale_protocol::{
    Answer, CountedAs, EventKind, Files, Keys, PrepareError, Protocol, Shared, StreamToken,
    VuContext, connection_of, listened_connections, spec,
};
use serde_json::{Value, json};
use url::Url;

use crate::reconnect::Reconnect;
use crate::websocket::call::{Action, Call, Connect, TEST_FILE_SOCKET};
use crate::websocket::connection::{OLDEST_MESSAGE, Settings, WebSocketConnection};
use crate::websocket::inbox::{Arrival, End};
use crate::websocket::socket::Core;

/// Maximum number of connections per VU.
const SOCKETS_MAX: usize = 1_000;
/// The close code of a client that shuts down (RFC 6455, section 7.4.1).
const GOING_AWAY: u16 = 1001;

pub(crate) struct WebSocket;

static SECTION: Section = Section {
    name: "websocket",
    heading: "WebSocket",
    anchor: "websocket",
    doc: "The `websocket` step opens, uses, or closes a WebSocket connection. The connection \
          stays open across steps and iterations, until `close` or the next `connect`. The \
          handshake uses the step's `auth` and the VU's cookies. For an introduction, see \
          [WebSocket](../../protocols/websocket.md).\n\n\
          A step with both `send` and `expect` skips the messages that arrived earlier. If the \
          step times out, the error shows the last skipped message.\n\n\
          After the server closes the connection, `send` and `expect` fail until the next \
          `connect`, unless the connection [is reopened \
          automatically](../connections.md#closed-sessions). \
          Any close code other than 1000 is an error, which fails the next step on \
          the connection, even a `close` step. If no step follows, the error [counts as a \
          failed request](../streams.md) of the `connect` step. When your test closes the \
          connection first, the server may answer with any code.",
    required: &[],
    keys: &[
        key(
            "connect",
            spec::Kind::Url("ws"),
            "",
            "Connect to this `ws://` or `wss://` URL, or to this path on the test's `target`",
        ),
        key("headers", Map(&Template), "", "Add these headers to the WebSocket handshake"),
        key(
            "redirects",
            Count,
            "`5`",
            "Follow up to this number of redirects during the handshake",
        ),
        key("subprotocols", List(&Text), "", "Offer these subprotocols to the server"),
        key(
            "compression",
            Bool,
            "false",
            "Offer to compress messages (`permessage-deflate`), as browsers do",
        ),
        key(
            "heartbeat",
            OneOf(&[sub("heartbeat"), List(&sub("heartbeat"))]),
            "",
            "Send or answer messages that keep the connection alive. Set this key together with \
             `connect`",
        ),
        key(
            "keep",
            Bool,
            "false",
            "Keep the messages that `expect` skips for later steps, up to 1,000 messages or 1 \
             MiB. Set this key together with `connect`",
        ),
        key("send", Template, "", "Send this text message"),
        key("base64", Template, "", "Send this binary message, written in base64"),
        key(
            "expect",
            Template,
            "",
            "Wait for a message that contains this text. An empty string matches any message. \
             This key cannot be in the same step as `connect`",
        ),
        key("close", Bool, "", "Close the connection"),
    ],
};

impl Protocol for WebSocket {
    const SPEC: Spec = Spec {
        key: key("websocket", sub("websocket"), "", "Send and receive WebSocket messages"),
        section: &SECTION,
        example: include_str!("../../../../examples/websocket.yaml"),
        metrics: &[
            MetricSpec::counter(
                "websocket_received",
                "The number of messages that arrived, including messages that no step expected. \
                 Counting stops at the last step that uses the connection",
            ),
            MetricSpec::time(
                "websocket_delivery",
                "The time from calling `stamp()` in one VU until the stamped message arrives at \
                 another VU. The clocks of the workers must be synchronized",
            )
            .depending_on_delivery(),
        ],
        subsections: &[&heartbeat::SECTION],
        auth: AuthSpec::of("connect"),
        schemes: &["ws", "wss"],
        ..Spec::DEFAULT
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core::new(shared)
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        Call::read(keys)
    }

    fn ping(url: &Url) -> Option<Value> {
        Some(json!({ "connect": url.as_str() }))
    }

    fn counts(keys: &Value) -> CountedAs {
        match Keys(keys).text("connect") {
            Some(url) => CountedAs::Request(url),
            None if connection_of(keys).is_some() || listened_connections(keys).is_some() => {
                CountedAs::Message
            }
            None => CountedAs::Request("message".to_owned()),
        }
    }

    fn hand_over(connection: u64, from: &mut Session, to: &mut Session) {
        to.connections.extend(from.connections.remove_entry(&connection));
    }

    fn session(core: &Rc<Core>) -> Session {
        Session {
            core: Rc::clone(core),
            connections: BTreeMap::new(),
            reconnect: Reconnect::never(),
        }
    }

    async fn call(
        session: &mut Session,
        Call { socket, action }: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        match action {
            Action::Connect(connect) => {
                session.make_room_for(*socket, answer)?;
                let connection = open_connection(connect, &session.core, vu, answer).await?;
                session.connections.insert(*socket, connection);
                if *socket == TEST_FILE_SOCKET {
                    session.reconnect = Reconnect::new(connect, connect.handshake.used_token(vu));
                }
            }
            Action::RoundTrip { send, expect } => {
                let mut connection = session.connections.get(socket).ok_or_else(not_connected)?;
                if connection.has_counted_end() && *socket == TEST_FILE_SOCKET {
                    Box::pin(session.reopen_if_allowed(vu, answer)).await?;
                    connection = session.connections.get(socket).ok_or_else(not_connected)?;
                }

                // This step reports the metrics of the messages that arrived since the last step.
                connection.report_arrivals(answer);
                // The duration of a step that only sends says nothing about the target.
                // It is still recorded for the step, but normally left out of the overall latency.
                answer.trace.is_one_way.set(expect.is_none());

                // Messages that arrived before the step sent its own cannot be the reply. The
                // connection numbers its messages, and `from` is the first one to consider.
                let from = if send.is_some() { connection.next_sequence() } else { OLDEST_MESSAGE };
                if let Some(Message { kind, data }) = send {
                    // A script learns from an event that its connection has ended.
                    if *socket == TEST_FILE_SOCKET {
                        connection.ensure_open()?;
                        session.reconnect.note_message();
                    }
                    connection.send(*kind, data, answer).await?;
                }

                if let Some(text) = expect {
                    let reply =
                        connection.wait_for(from, |message| message.contains(text), answer).await?;
                    // Checks and captures read the message as a response with these headers.
                    let headers = if reply.kind == Kind::Binary { "type: binary\n" } else { "" };
                    answer.keep_message(headers, &reply.data);
                }
            }
            Action::Listen(sockets) => session.listen(sockets, answer).await,
            Action::Close(payload) => {
                let Some(mut connection) = session.connections.remove(socket) else {
                    return Ok(Outcome::Ok);
                };

                // If the connection broke since the last step, this step reports the failure.
                let abnormal_end = connection.take_abnormal_end();
                // This sends the close code and reason, and waits for the server's close frame.
                connection.close(payload).await;
                connection.report_arrivals(answer);
                if let Some(failure) = abnormal_end {
                    return Err(failure);
                }

                // A script learns how the server has answered.
                if *socket != TEST_FILE_SOCKET
                    && let Some(End { code, reason, .. }) = connection.end()
                {
                    answer.keep_event(*socket, EventKind::End(Some(code)), reason.as_bytes());
                }
            }
        }
        Ok(Outcome::Ok)
    }

    fn reopening_token(session: &Session, call: &Call) -> Option<Rc<StreamToken>> {
        let token = session.reconnect.opening()?.token.as_ref()?;
        let is_broken = session.connections.get(&call.socket)?.has_counted_end();
        (is_broken && matches!(call.action, Action::RoundTrip { .. })).then(|| Rc::clone(token))
    }

    fn end_setup(session: &mut Session) {
        session.reconnect.end_setup();
    }

    fn end_iteration(session: &mut Session, _is_whole: bool) {
        session.connections.values().for_each(WebSocketConnection::end_iteration);
    }

    async fn close(session: &mut Session) {
        let connections = std::mem::take(&mut session.connections);
        let closings = connections.into_iter().map(async |(socket, mut connection)| {
            let code = if socket == TEST_FILE_SOCKET { frames::NORMAL } else { GOING_AWAY };
            connection.close(&code.to_be_bytes()).await;
        });
        futures_util::future::join_all(closings).await;
    }
}

/// The WebSocket connections of one VU.
pub(crate) struct Session {
    core: Rc<Core>,
    /// Keyed by socket ID.
    connections: BTreeMap<u64, WebSocketConnection>,
    /// Applies to the connection of a test file.
    reconnect: Reconnect<Connect>,
}

impl Session {
    /// Replaces the broken connection of a test file, which counts as connection time.
    async fn reopen_if_allowed(
        &mut self,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        let Some(opening) = self.reconnect.opening() else { return Ok(()) };

        let start = clock::now();
        let token = opening.authorization();
        let vu = VuContext { token: token.as_deref(), ..vu };
        let result = open_connection(&opening.step, &self.core, vu, answer).await;
        opening.note_status(answer.trace);
        let connection = result?;
        answer.trace.logged_in(start);
        // The handshake is not the response to this step.
        answer.trace.status.set(None);
        answer.kept.clear();

        if let Some(broken) = self.connections.insert(TEST_FILE_SOCKET, connection) {
            broken.report_arrivals(answer);
        }
        Ok(())
    }

    /// Drops the previous connection with this ID, and checks that the VU may open another one.
    fn make_room_for(&mut self, socket: u64, answer: &mut Answer<'_>) -> Result<(), Failure> {
        if let Some(previous) = self.connections.remove(&socket) {
            previous.report_arrivals(answer);
        }

        if self.connections.len() >= SOCKETS_MAX {
            let message = format!("a VU can have {SOCKETS_MAX} WebSockets");
            return Err(Failure::new(Outcome::Connect, message));
        }
        Ok(())
    }

    /// Waits until one of a script's connections receives a message or ends.
    async fn listen(&mut self, sockets: &[u64], answer: &mut Answer<'_>) {
        while !self.deliver_event(sockets, answer) {
            let mut changes: FuturesUnordered<_> = sockets
                .iter()
                .filter_map(|socket| self.connections.get(socket))
                .map(|connection| Box::pin(connection.changed()))
                .collect();

            if changes.next().await.is_none() {
                // None of the connections exists, so only the caller's timeout ends the wait.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Moves one pending event into `answer`, and returns whether there was one. A connection is
    /// removed when its end is delivered.
    fn deliver_event(&mut self, sockets: &[u64], answer: &mut Answer<'_>) -> bool {
        for socket in sockets {
            let Some(connection) = self.connections.get(socket) else { continue };

            match connection.next_event() {
                Some(Ok(Arrival { at, message, .. })) => {
                    answer.trace.first_byte.set(Some(at));
                    answer.trace.received(message.data.len());
                    answer.keep_event(*socket, event_kind(message.kind), &message.data);
                    return true;
                }
                Some(Err(End { code, reason, .. })) => {
                    self.connections.remove(socket);
                    answer.keep_event(*socket, EventKind::End(Some(code)), reason.as_bytes());
                    return true;
                }
                None => {}
            }
        }
        false
    }
}

/// Connects, and starts the heartbeats that the step defines.
async fn open_connection(
    connect: &Connect,
    core: &Rc<Core>,
    vu: VuContext<'_>,
    answer: &mut Answer<'_>,
) -> Result<WebSocketConnection, Failure> {
    let settings = Settings {
        layer: connect.heartbeats.clone().map(|heartbeats| Rc::new(RefCell::new(heartbeats)) as _),
        delivers_pings: connect.delivers_pings,
        keeps_skipped: connect.keeps_skipped,
        metrics: WebSocket::SPEC.metrics,
    };
    let mut connection =
        WebSocketConnection::connect(core, &connect.handshake, settings, vu, answer).await?;

    if let Some(heartbeats) = &connect.heartbeats {
        for heartbeat in &heartbeats.from_client {
            connection.send_every(heartbeat.interval, heartbeat.text.clone());
        }
    }
    Ok(connection)
}

fn event_kind(kind: Kind) -> EventKind {
    match kind {
        Kind::Text => EventKind::Text,
        Kind::Ping => EventKind::Ping,
        Kind::Pong => EventKind::Pong,
        _ => EventKind::Binary,
    }
}

fn not_connected() -> Failure {
    Failure::new(Outcome::Connect, "there is no connection; `connect` comes first")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_closed_as_the_step_says() {
        for (keys, data) in [
            (json!({ "close": true }), b"\x03\xe8".to_vec()),
            (json!({ "close": true, "code": 4000, "reason": "done" }), b"\x0f\xa0done".to_vec()),
            (json!({ "close": true, "code": 99_999 }), b"\x03\xe8".to_vec()),
        ] {
            let Call { action: Action::Close(closing), .. } =
                WebSocket::prepare(&keys, &Files::new()).unwrap()
            else {
                panic!("{keys} does not close");
            };
            assert_eq!(closing, data, "{keys}");
        }
        let long = json!({ "reason": "é".repeat(100) });
        assert_eq!(call::close_payload(&Keys(&long)).len(), 2 + 122);
    }
}
