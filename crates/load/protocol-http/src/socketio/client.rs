//! A VU's connection to one namespace.
//!
//! Socket.IO runs on top of Engine.IO, which provides the greeting and the heartbeats.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_plan::units::show_duration;
use hyperscale_protocol::websocket::{self as frames, Message};
use hyperscale_protocol::wire::protocol_violation;
use hyperscale_protocol::{Answer, Protocol as _, VuContext, contains_text};
use serde::Deserialize;

use crate::reconnect::Reconnect;
use crate::socketio::SocketIo;
use crate::socketio::call::{Connect, Emit, Expect};
use crate::socketio::packet::{Kind, Packet};
use crate::websocket::connection::{OLDEST_MESSAGE, Settings, WebSocketConnection};
use crate::websocket::layer::{Layer, Reaction};
use crate::websocket::socket::Core;

// The types of Engine.IO's control packets.
const ENGINE_OPEN: &str = "0";
const ENGINE_CLOSE: &str = "1";
const ENGINE_PING: &str = "2";
const ENGINE_PONG: &str = "3";

pub(super) struct Client {
    pub(super) namespace: String,
    pub(super) connection: WebSocketConnection,
    pub(super) reconnect: Reconnect<Connect>,
    /// The ID that matches the next emitted event with its acknowledgment.
    next_id: u64,
}

impl Client {
    /// Opens a WebSocket, and joins a namespace.
    pub(super) async fn connect(
        core: &Rc<Core>,
        step: &Rc<Connect>,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Self, Failure> {
        let Connect { handshake, namespace, auth } = &**step;
        let transport =
            Rc::new(RefCell::new(Transport { last_heard: clock::now(), silence_max: None }));
        let settings = Settings {
            // The layer sees each message on arrival, even while no step is running.
            layer: Some(Rc::clone(&transport) as _),
            // Waiting for one event leaves the other events queued for later steps.
            keeps_skipped: true,
            // With these metrics, the connection measures the delivery times of events.
            metrics: SocketIo::SPEC.metrics,
            ..Settings::default()
        };
        let connection =
            WebSocketConnection::connect(core, handshake, settings, vu, answer).await?;

        // The server speaks first, and announces how often it will send heartbeats.
        // `OLDEST_MESSAGE` includes the messages that have already arrived.
        let greeting = connection.wait_for(OLDEST_MESSAGE, |_| true, answer).await?;
        let greeting = Greeting::parse(&greeting)
            .ok_or_else(|| protocol_violation("the server does not speak Socket.IO 3 or later"))?;
        transport.borrow_mut().silence_max = Some(greeting.silence_max());

        let reconnect = Reconnect::new(step, handshake.used_token(vu));
        let mut client = Self { namespace: namespace.clone(), connection, reconnect, next_id: 0 };
        // `auth` is a JSON object, or an empty string if the step has none.
        client.send(Kind::Connect, None, auth, answer).await?;
        let reply = client.connection.wait_for(OLDEST_MESSAGE, is_connect_reply, answer).await?;
        let (kind, data) =
            packet_of(&reply).map_or((Kind::ConnectError, ""), |packet| (packet.kind, packet.data));
        // Checks read the reply's JSON as a response without headers.
        answer.keep_message("", data.as_bytes());

        if kind != Kind::Connect {
            client.connection.close_normally().await;
            return Err(namespace_refusal(namespace, data));
        }
        Ok(client)
    }

    /// Replaces the broken connection, which counts as connection time.
    pub(super) async fn reopen_if_allowed(
        &mut self,
        core: &Rc<Core>,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        let Some(opening) = self.reconnect.opening() else { return Ok(()) };
        self.connection.report_arrivals(answer);

        let start = clock::now();
        let token = opening.authorization();
        let vu = VuContext { token: token.as_deref(), ..vu };
        let result = Self::connect(core, &opening.step, vu, answer).await;
        opening.note_status(answer.trace);
        self.connection = result?.connection;
        answer.trace.logged_in(start);

        // The handshake is not the response to this step.
        answer.trace.status.set(None);
        answer.kept.clear();
        Ok(())
    }

    async fn send(
        &self,
        kind: Kind,
        id: Option<u64>,
        data: &str,
        answer: &Answer<'_>,
    ) -> Result<(), Failure> {
        let text = Packet { kind, namespace: &self.namespace, id, data }.to_text();
        self.connection.send(frames::Kind::Text, text.as_bytes(), answer).await
    }

    /// Emits an event, waits for one, or both.
    pub(super) async fn round_trip(
        &mut self,
        emit: Option<&Emit>,
        expect: Option<&Expect>,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        // This step reports the metrics of the messages that arrived since the last step.
        self.connection.report_arrivals(answer);

        // Events that arrived before the step emitted its own cannot be the reply. The connection
        // numbers its incoming messages, and `from` is the first one to consider.
        let from = if emit.is_some() { self.connection.next_sequence() } else { OLDEST_MESSAGE };
        let mut ack_id = None;
        if let Some(Emit { data, wants_ack }) = emit {
            self.connection.ensure_open()?;
            self.reconnect.note_message();
            // The duration of a step that only sends says nothing about the target. It is recorded,
            // but the combined latency of several steps normally leaves it out.
            answer.trace.is_one_way.set(!wants_ack && expect.is_none());

            // An ID asks the server to acknowledge the event.
            ack_id = wants_ack.then_some(self.next_id);
            self.next_id += 1;
            // `data` is a JSON list of the event's name and its arguments.
            self.send(Kind::Event, ack_id, data, answer).await?;
        }

        self.receive(from, ack_id, expect, answer).await
    }

    /// Waits for an acknowledgment, an event, or both, among the packets whose sequence number is at
    /// least `from`. Checks read the arguments of the event, or else those of the acknowledgment.
    async fn receive(
        &self,
        from: u64,
        mut ack_id: Option<u64>,
        mut expect: Option<&Expect>,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        let response_kind = if expect.is_some() { Kind::Event } else { Kind::Ack };

        // Either packet may come first, and could be pushed out of the queue if it had to wait there.
        while ack_id.is_some() || expect.is_some() {
            let is_wanted = move |message: &Message| {
                packet_of(message).is_some_and(|packet| match packet.kind {
                    Kind::Ack => ack_id.is_some() && packet.id == ack_id,
                    _ => expect.is_some_and(|expect| is_expected(packet, expect)),
                })
            };
            let message = self.connection.wait_for(from, is_wanted, answer).await?;

            let (kind, content) = packet_of(&message)
                .and_then(|packet| Some((packet.kind, packet.content()?)))
                .ok_or_else(|| protocol_violation("the arguments are not a JSON list"))?;
            if kind == response_kind {
                answer.keep_message("", content.arguments.as_bytes());
            }
            match kind {
                Kind::Ack => ack_id = None,
                _ => expect = None,
            }
        }
        Ok(())
    }

    /// Leaves the namespace, and closes the WebSocket.
    pub(super) async fn close(&mut self) {
        let leave =
            Packet { kind: Kind::Disconnect, namespace: &self.namespace, id: None, data: "" };
        self.connection.send_in_background(frames::Kind::Text, leave.to_text().as_bytes());
        self.connection.close_normally().await;
    }
}

fn packet_of(message: &Message) -> Option<Packet<'_>> {
    Packet::parse(message.text()?)
}

fn is_connect_reply(message: &Message) -> bool {
    packet_of(message)
        .is_some_and(|packet| matches!(packet.kind, Kind::Connect | Kind::ConnectError))
}

fn is_expected(packet: Packet<'_>, expect: &Expect) -> bool {
    let Some(content) = packet.content() else { return false };
    content.event.as_ref() == Some(&expect.event)
        && contains_text(content.arguments.as_bytes(), &expect.containing)
}

/// The failure for a `ConnectError` packet with this data.
fn namespace_refusal(namespace: &str, data: &str) -> Failure {
    let error: serde_json::Value = serde_json::from_str(data).unwrap_or_default();
    let reason = error["message"].as_str().unwrap_or(data);
    let message = format!("the server refused the namespace `{namespace}`: {reason}");
    Failure::new(Outcome::Connect, message)
}

/// The payload of Engine.IO's `open` packet. Times are in milliseconds.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Greeting {
    ping_interval: u32,
    ping_timeout: u32,
}

impl Greeting {
    fn parse(message: &Message) -> Option<Self> {
        serde_json::from_str(message.text()?.strip_prefix(ENGINE_OPEN)?).ok()
    }

    /// The silence after which Socket.IO's own client disconnects.
    fn silence_max(&self) -> Duration {
        Duration::from_millis(u64::from(self.ping_interval) + u64::from(self.ping_timeout))
    }
}

/// Answers the server between steps, and notices when the server disconnects or goes silent.
#[derive(Debug)]
struct Transport {
    last_heard: Instant,
    /// `None` until the greeting has arrived.
    silence_max: Option<Duration>,
}

impl Layer for Transport {
    fn on_message(&mut self, message: &Message) -> Reaction {
        self.last_heard = clock::now();

        // Binary messages are the attachments of an event, which steps cannot read.
        let Some(text) = message.text() else { return Reaction::DISCARD };
        match (text, Packet::parse(text)) {
            (ENGINE_CLOSE, _) => Reaction::close("the server closed the connection"),
            (ENGINE_PING, _) => Reaction::DISCARD.with_reply(Some(ENGINE_PONG.to_owned())),
            (_, Some(Packet { kind: Kind::Disconnect, .. })) => {
                Reaction::close("the server disconnected the client")
            }
            (_, Some(event @ Packet { kind: Kind::Event, id: Some(_), .. })) => {
                let empty_ack = Packet { kind: Kind::Ack, data: "[]", ..event };
                Reaction::DELIVER.with_reply(Some(empty_ack.to_text()))
            }
            (_, Some(Packet { kind: Kind::Event, .. })) => Reaction::DELIVER,
            // Steps wait for the greeting and for acknowledgments, but these are not events.
            _ => Reaction::QUEUE,
        }
    }

    fn timeout_reason(&self) -> Option<String> {
        let max = self.silence_max.filter(|max| clock::now() > self.last_heard + *max)?;
        Some(format!("the server has sent no heartbeat for {}", show_duration(max)))
    }

    fn allows_closure(&self) -> bool {
        false
    }
}
