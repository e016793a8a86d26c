//! WebSocket: each VU has a connection that stays open from `connect` to `close`.
//!
//! Scripts have several: they give each a number (`socket`), and `listen` to all of them at once.

pub(crate) mod connection;
pub(crate) mod handshake;
mod heartbeat;
mod inbox;
pub(crate) mod stamp;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::StreamExt as _;
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::spec::Kind::{Bool, Count, List, Map, OneOf, Template, Text};
use hyperscale_protocol::spec::{AuthSpec, MetricSpec, Section, Spec, key, sub};
use hyperscale_protocol::{
    Answer, Counts, EventKind, Files, Keys, PrepareError, Protocol, Shared, VuContext,
    connection_of, listened, spec,
};
use serde_json::{Value, json};
use url::Url;

use crate::websocket::connection::{Core, Open, Settings};
use crate::websocket::handshake::Handshake;
use crate::websocket::heartbeat::Heartbeats;
use crate::websocket::inbox::{Arrival, End};
use hyperscale_protocol::websocket::{self as frames, Kind, Message};

/// Maximum number of connections per VU.
const SOCKETS_MAX: usize = 1_000;
const GOING_AWAY: u16 = 1001;
/// The longest reason in a close frame.
const REASON_BYTES_MAX: usize = 123;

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
          `connect`. Any close code other than 1000 is an error, which fails the next step on \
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

/// The connections of a VU by their numbers. Those of test files have the number 0.
pub(crate) struct Session {
    core: Rc<Core>,
    open: BTreeMap<u64, Open>,
}

/// As in k6, a cancelled script closes its connections with "going away", and does not wait.
impl Drop for Session {
    fn drop(&mut self) {
        for (_, open) in self.open.range(1..) {
            open.post(Kind::Close, &GOING_AWAY.to_be_bytes());
        }
    }
}

/// A step, and the number of its connection.
#[derive(Debug)]
pub(crate) struct Call(u64, Action);

#[derive(Debug)]
enum Action {
    Connect(Box<Connect>),
    /// Sends a message, waits for one that contains a text, or both.
    RoundTrip(Option<Message>, Option<String>),
    /// Waits for the next message or end on any of these connections.
    Listen(Vec<u64>),
    /// Ends the connection, with a code and a reason.
    Close(Vec<u8>),
}

#[derive(Debug)]
struct Connect {
    handshake: Handshake,
    heartbeats: Option<Heartbeats>,
    /// Whether pings and pongs are delivered as events.
    delivers_pings: bool,
    keeps: bool,
}

impl Connect {
    async fn open(
        &self,
        core: &Rc<Core>,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Open, Failure> {
        let layer = self.heartbeats.clone().map(|it| Rc::new(RefCell::new(it)) as _);
        let settings = Settings {
            layer,
            delivers_pings: self.delivers_pings,
            keeps: self.keeps,
            metrics: WebSocket::SPEC.metrics,
        };
        let mut open = Open::connect(core, &self.handshake, settings, vu, answer).await?;
        for (interval, text) in self.heartbeats.iter().flat_map(|it| &it.own) {
            open.send_every(*interval, text.clone());
        }
        Ok(open)
    }
}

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
            .of_deliveries(),
        ],
        subsections: &[&heartbeat::SECTION],
        auth: AuthSpec::of("connect"),
        schemes: &["ws", "wss"],
        ..Spec::USUAL
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core::new(shared)
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        let socket = connection_of(keys).unwrap_or(0);
        if let Some(sockets) = listened(keys) {
            return Ok(Call(socket, Action::Listen(sockets)));
        }
        let keys = Keys(keys);
        if keys.is_set("ping") {
            let ping = Message { kind: Kind::Ping, data: Vec::new() };
            return Ok(Call(socket, Action::RoundTrip(Some(ping), None)));
        }
        let has_binary = keys.text("base64").is_some();
        let kind = if has_binary { Kind::Binary } else { Kind::Text };
        let message = keys.message()?.map(|data| Message { kind, data });
        let (expect, closes) = (keys.text("expect"), keys.is_set("close"));
        let is_round_trip = message.is_some() || expect.is_some();
        let action = match (keys.text("connect"), is_round_trip, closes) {
            (Some(url), false, false) => Action::Connect(Box::new(Connect {
                handshake: Handshake::new(&url, &keys)?,
                heartbeats: keys.0.get("heartbeat").map(Heartbeats::read).transpose()?,
                delivers_pings: keys.is_set("pings"),
                keeps: keys.is_set("keep"),
            })),
            (None, ..) if ["heartbeat", "keep"].iter().any(|key| keys.0.get(key).is_some()) => {
                return Err("`heartbeat` and `keep` belong to the step with `connect`".into());
            }
            (None, true, false) => Action::RoundTrip(message, expect),
            (None, false, true) => Action::Close(closing(&keys)),
            _ => return Err("use one of: `connect`, `send` and `expect`, `close`".into()),
        };
        Ok(Call(socket, action))
    }

    fn ping(url: &Url) -> Option<Value> {
        Some(json!({ "connect": url.as_str() }))
    }

    fn counts(keys: &Value) -> Counts {
        match Keys(keys).text("connect") {
            Some(url) => Counts::Request(url),
            None if connection_of(keys).is_some() || listened(keys).is_some() => Counts::Message,
            None => Counts::Request("message".to_owned()),
        }
    }

    fn hand_over(connection: u64, from: &mut Session, to: &mut Session) {
        to.open.extend(from.open.remove_entry(&connection));
    }

    fn session(core: &Rc<Core>) -> Session {
        Session { core: Rc::clone(core), open: BTreeMap::new() }
    }

    async fn call(
        session: &mut Session,
        Call(socket, action): &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let (message, expect) = match action {
            Action::Connect(connect) => {
                if let Some(old) = session.open.remove(socket) {
                    old.count(answer);
                }
                if session.open.len() >= SOCKETS_MAX {
                    let message = format!("a VU can have {SOCKETS_MAX} WebSockets");
                    return Err(Failure::new(Outcome::Connect, message));
                }
                session.open.insert(*socket, connect.open(&session.core, vu, answer).await?);
                return Ok(Outcome::Ok);
            }
            Action::Close(data) => {
                let Some(mut open) = session.open.remove(socket) else { return Ok(Outcome::Ok) };
                let lost = open.take_abnormal_end();
                open.close(data).await;
                open.count(answer);
                return lost.map_or(Ok(Outcome::Ok), Err);
            }
            Action::Listen(sockets) => {
                listen(session, sockets, answer).await;
                return Ok(Outcome::Ok);
            }
            Action::RoundTrip(message, expect) => (message, expect),
        };
        let Some(open) = session.open.get_mut(socket) else {
            let message = "there is no connection; `connect` comes first";
            return Err(Failure::new(Outcome::Connect, message));
        };
        open.count(answer);
        answer.trace.is_one_way.set(expect.is_none());
        // Messages that arrived earlier cannot be the reply.
        let from = if message.is_some() { open.next_number() } else { 0 };
        if let Some(Message { kind, data }) = message {
            // Scripts learn of the end from an event.
            if *socket == 0 {
                open.check()?;
            }
            open.send(*kind, data, answer).await?;
        }
        if let Some(text) = expect {
            let Message { kind, data } =
                open.wait_for(from, |it| it.contains(text), answer).await?;
            answer.keep_message(if kind == Kind::Binary { "type: binary\n" } else { "" }, &data);
        }
        Ok(Outcome::Ok)
    }

    fn end_iteration(session: &mut Session, _is_whole: bool) {
        session.open.values().for_each(Open::end_iteration);
    }

    async fn close(session: &mut Session) {
        let code = |socket: u64| if socket == 0 { frames::NORMAL } else { GOING_AWAY };
        let open = std::mem::take(&mut session.open).into_iter();
        let ends =
            open.map(async |(socket, mut open)| open.close(&code(socket).to_be_bytes()).await);
        futures_util::future::join_all(ends).await;
    }
}

/// The payload of a close frame: a code, and a reason truncated to fit.
fn closing(keys: &Keys<'_>) -> Vec<u8> {
    let code = keys.0.get("code").and_then(Value::as_u64);
    let code = code.and_then(|code| u16::try_from(code).ok()).unwrap_or(frames::NORMAL);
    let reason = keys.text("reason").unwrap_or_default();
    let reason = &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)];
    [&code.to_be_bytes(), reason.as_bytes()].concat()
}

/// Waits for the next message or end on any of these connections, and removes one that ended.
async fn listen(session: &mut Session, sockets: &[u64], answer: &mut Answer<'_>) {
    loop {
        for socket in sockets {
            let Some(open) = session.open.get(socket) else { continue };
            match open.next() {
                Some(Ok(Arrival { at, message: Message { kind, data }, .. })) => {
                    answer.trace.first_byte.set(Some(at));
                    answer.trace.received(data.len());
                    let kind = match kind {
                        Kind::Text => EventKind::Text,
                        Kind::Ping => EventKind::Ping,
                        Kind::Pong => EventKind::Pong,
                        _ => EventKind::Binary,
                    };
                    answer.keep_event(*socket, kind, &data);
                    return;
                }
                Some(Err(End { code, why, .. })) => {
                    session.open.remove(socket);
                    answer.keep_event(*socket, EventKind::End(Some(code)), why.as_bytes());
                    return;
                }
                None => {}
            }
        }
        let open = sockets.iter().filter_map(|socket| session.open.get(socket));
        let changed = open.map(|open| Box::pin(open.changed()));
        // Without a connection, wait for the caller's timeout.
        let mut any: futures_util::stream::FuturesUnordered<_> = changed.collect();
        if any.next().await.is_none() {
            std::future::pending::<()>().await;
        }
    }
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
            let Call(_, Action::Close(closing)) = WebSocket::prepare(&keys, &Files::new()).unwrap()
            else {
                panic!("{keys} does not close");
            };
            assert_eq!(closing, data, "{keys}");
        }
        let long = json!({ "reason": "é".repeat(100) });
        assert_eq!(closing(&Keys(&long)).len(), 2 + 122);
    }
}
