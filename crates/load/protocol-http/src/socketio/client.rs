//! A VU's connection to one namespace.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_plan::units::show_duration;
use hyperscale_protocol::{Answer, Protocol as _, VuContext};
use serde::Deserialize;

use super::packet::{Kind, Packet};
use super::{Connect, Emit, Expect, SocketIo};
use crate::websocket::connection::{Core, Layer, Open, Reaction, Settings};
use hyperscale_protocol::websocket::{self as frames, Message};

/// The first packet of Engine.IO, in milliseconds.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Greeting {
    ping_interval: u32,
    ping_timeout: u32,
}

/// Answers the server between steps, and notices when it gives the client up.
#[derive(Debug)]
struct Transport {
    last_heard: Instant,
    /// The silence after which Socket.IO's own client disconnects.
    silence_max: Option<Duration>,
}

impl Layer for Transport {
    fn on_message(&mut self, message: &Message) -> Reaction {
        self.last_heard = clock::now();
        let ended = |why: &str| Reaction { end: Some(why.to_owned()), ..Reaction::default() };
        let queued = Reaction { is_queued: true, ..Reaction::default() };
        // The attachments of an event are binary messages.
        let Some(text) = message.text() else { return Reaction::default() };
        match (text, Packet::parse(text)) {
            ("1", _) => ended("the server closed the connection"),
            ("2", _) => Reaction { reply: Some("3".to_owned()), ..Reaction::default() },
            (_, Some(Packet { kind: Kind::Disconnect, .. })) => {
                ended("the server disconnected the client")
            }
            (_, Some(event @ Packet { kind: Kind::Event, .. })) => {
                let ack =
                    event.id.map(|_| Packet { kind: Kind::Ack, data: "[]", ..event }.to_text());
                Reaction { reply: ack, ..Reaction::DELIVER }
            }
            _ => queued,
        }
    }

    fn lapse(&self) -> Option<String> {
        let max = self.silence_max.filter(|max| clock::now() > self.last_heard + *max)?;
        Some(format!("the server has sent no heartbeat for {}", show_duration(max)))
    }

    fn allows_closure(&self) -> bool {
        false
    }
}

pub(super) struct Client {
    pub(super) namespace: String,
    pub(super) open: Open,
    /// The number of the next acknowledgment.
    next_id: u64,
}

fn packet_of(message: &Message) -> Option<Packet<'_>> {
    Packet::parse(message.text()?)
}

impl Client {
    /// Opens a WebSocket, and joins a namespace.
    pub(super) async fn connect(
        core: &Rc<Core>,
        Connect { handshake, namespace, auth }: &Connect,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Self, Failure> {
        let transport =
            Rc::new(RefCell::new(Transport { last_heard: clock::now(), silence_max: None }));
        let settings = Settings {
            layer: Some(Rc::clone(&transport) as _),
            keeps: true,
            metrics: SocketIo::SPEC.metrics,
            ..Settings::default()
        };
        let open = Open::connect(core, handshake, settings, vu, answer).await?;
        let first = open.wait_for(0, |_| true, answer).await?;
        let greeting = first.text().and_then(|it| serde_json::from_str(it.strip_prefix('0')?).ok());
        let Some(Greeting { ping_interval, ping_timeout }) = greeting else {
            return Err(Failure::new(
                Outcome::Protocol,
                "the server does not speak Socket.IO 3 or later",
            ));
        };
        let millis = u64::from(ping_interval) + u64::from(ping_timeout);
        transport.borrow_mut().silence_max = Some(Duration::from_millis(millis));
        let mut client = Self { namespace: namespace.clone(), open, next_id: 0 };
        client.send(Kind::Connect, None, auth, answer).await?;
        let is_verdict = |it: &Message| {
            packet_of(it).is_some_and(|it| matches!(it.kind, Kind::Connect | Kind::ConnectError))
        };
        let verdict = client.open.wait_for(0, is_verdict, answer).await?;
        let (kind, data) =
            packet_of(&verdict).map_or((Kind::ConnectError, ""), |it| (it.kind, it.data));
        answer.keep_message("", data.as_bytes());
        if kind == Kind::Connect {
            return Ok(client);
        }
        client.open.close_normally().await;
        let error: serde_json::Value = serde_json::from_str(data).unwrap_or_default();
        let why = error["message"].as_str().unwrap_or(data);
        Err(Failure::new(
            Outcome::Connect,
            format!("the server refused the namespace `{namespace}`: {why}"),
        ))
    }

    async fn send(
        &self,
        kind: Kind,
        id: Option<u64>,
        data: &str,
        answer: &Answer<'_>,
    ) -> Result<(), Failure> {
        let text = Packet { kind, namespace: &self.namespace, id, data }.to_text();
        self.open.send(frames::Kind::Text, text.as_bytes(), answer).await
    }

    /// Emits an event, waits for one, or both.
    pub(super) async fn round_trip(
        &mut self,
        emit: Option<&Emit>,
        expect: Option<&Expect>,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        self.open.count(answer);
        // Events that arrived earlier cannot be the reply.
        let from = if emit.is_some() { self.open.next_number() } else { 0 };
        if let Some(Emit { data, wants_ack }) = emit {
            self.open.check()?;
            answer.trace.is_one_way.set(!wants_ack && expect.is_none());
            let id = wants_ack.then_some(self.next_id);
            self.next_id += 1;
            self.send(Kind::Event, id, data, answer).await?;
            if *wants_ack {
                self.receive(from, |it| it.kind == Kind::Ack && it.id == id, answer).await?;
            }
        }
        let Some(Expect { event, containing }) = expect else { return Ok(()) };
        let is_it = |packet: Packet<'_>| {
            packet.content().is_some_and(|(name, json)| {
                name.as_ref() == Some(event) && json.contains(containing)
            })
        };
        self.receive(from, is_it, answer).await
    }

    async fn receive(
        &self,
        from: u64,
        is_wanted: impl Fn(Packet<'_>) -> bool,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        let message =
            self.open.wait_for(from, |it| packet_of(it).is_some_and(&is_wanted), answer).await?;
        let content = packet_of(&message).and_then(Packet::content);
        let invalid = || Failure::new(Outcome::Protocol, "the arguments are not a JSON list");
        answer.keep_message("", content.ok_or_else(invalid)?.1.as_bytes());
        Ok(())
    }

    /// Leaves the namespace, and closes the WebSocket.
    pub(super) async fn close(&mut self) {
        let leave =
            Packet { kind: Kind::Disconnect, namespace: &self.namespace, id: None, data: "" };
        self.open.post(frames::Kind::Text, leave.to_text().as_bytes());
        self.open.close_normally().await;
    }
}
