//! MQTT 3.1.1 and 5, over TCP or WebSocket.

mod filter;
mod options;
mod packets;
mod reader;
mod spec;
#[cfg(test)]
mod tests;
mod trailer;

use std::time::Duration;

use bytes::BytesMut;
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::wire::{Wire, protocol_violation, refused, wrong_protocol};
use hyperscale_protocol::{Keys, PrepareError, Shared, Trace, VuContext};
use serde_json::Value;

use crate::broker::client::Broker;
use crate::broker::delivery::Delivery;
use crate::broker::link::{Heartbeat, Link, Transport};
use crate::broker::stamp::{STAMP_HEADER, Stamper};
use crate::broker::state::{Inbox, SharedState};
use crate::broker::step::{Message, Server, Step};
use crate::broker::tunnel::Tunnel;
use crate::mqtt::options::{Login, Options, Version};
use crate::mqtt::packets::{Incoming, Outgoing};

const PINGREQ_PACKET: &[u8] = &[0xc0, 0];
/// The first byte of the broker's response to CONNECT.
const CONNACK: u8 = 0x20;
/// The response of an MQTT 3 broker to a client with another protocol version.
const UNSUPPORTED_VERSION_PACKET: [u8; 4] = [CONNACK, 2, 0, 1];

pub(crate) struct Mqtt {
    link: Link,
    version: Version,
    last_packet_id: u16,
    /// A script takes the messages of all its subscriptions together, so its filters may overlap.
    is_from_script: bool,
}

impl Broker for Mqtt {
    const SPEC: Spec = spec::SPEC;
    const SCHEMES: &[Scheme] =
        &[("mqtt", 1883, false), ("mqtts", 8883, true), ("ws", 80, false), ("wss", 443, true)];
    type Login = Login;
    type Options = Options;

    fn read_keys(
        keys: &Keys<'_>,
        _url: &ServerUrl,
        step: &mut Step,
    ) -> Result<(Login, Options), PrepareError> {
        options::read(keys, step)
    }

    fn takes_over(new: &Login, open: &Login) -> bool {
        // For an empty ID, the broker assigns a unique one.
        new.client_id == open.client_id && new.client_id.as_ref().is_some_and(|id| !id.is_empty())
    }

    fn is_shared(topic: &str, _options: &Options) -> bool {
        filter::is_shared(topic)
    }

    async fn open(
        shared: &Shared,
        server: &Server<Login>,
        state: &SharedState,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        // Passing the VU applies its bandwidth limit, and resumes its TLS sessions.
        let mut wire = Wire::open(shared, &server.url.origin, Some(vu), trace).await?;
        let version = server.login.version;
        let mut connect = BytesMut::new();
        Outgoing::Connect(server).write(version, &mut connect)?;

        let mut tunnel = None;
        if server.url.scheme.starts_with("ws") {
            // `mqtt` is the WebSocket subprotocol. After the upgrade, the tunnel does no I/O, so
            // `write` only wraps the packet in a frame.
            let mut websocket =
                Box::new(Tunnel::open(&mut wire, &server.url, "mqtt", trace).await?);
            websocket.write(&connect);
            connect = std::mem::take(&mut websocket.outgoing_frames)[..].into();
            tunnel = Some(websocket);
        }
        wire.send(&connect, trace).await?;

        let keep_alive_seconds = loop {
            wire.fill(trace).await?;
            let input = match &mut tunnel {
                Some(tunnel) => {
                    tunnel.read(&mut wire.input)?;
                    &mut tunnel.input
                }
                None => &mut wire.input,
            };
            if let Some(seconds) = read_connack(input, &server.login)? {
                break seconds;
            }
        };

        let transport = Transport::new(
            wire,
            tunnel,
            shared,
            heartbeat(keep_alive_seconds),
            Box::new(move |input, state| reader::read(version, input, state)),
        );
        // This starts the background task that reads packets into `state`, and sends the pings.
        let link = Link::new(transport, state);
        Ok(Self { link, version, last_packet_id: 0, is_from_script: server.socket.is_some() })
    }

    async fn subscribe(
        &mut self,
        topic: &str,
        inbox: usize,
        options: &Options,
    ) -> Result<(), Failure> {
        if !self.is_from_script {
            self.check_no_overlap(topic, inbox)?;
        }

        self.link.state.borrow_mut().inboxes[inbox].skips_retained = options.is_round_trip;
        // Messages can arrive before the acknowledgment.
        self.link.state.borrow_mut().inboxes[inbox].is_refused = false;

        let id = self.next_packet_id();
        let result =
            self.request(Outgoing::Subscribe { id, filter: topic, qos: options.qos }).await;
        self.link.state.borrow_mut().inboxes[inbox].is_refused =
            result.as_ref().is_err_and(|failure| failure.outcome == Outcome::Rejected);
        result
    }

    async fn publish(
        &mut self,
        message: &Message,
        options: &Options,
        stamper: &mut Stamper,
        trace: &Trace,
    ) -> Result<Option<Delivery>, Failure> {
        let mut payload = message.payload.clone();
        let mut headers = message.headers.clone();
        // The stamp has the time and a sequence number, from which consumers measure latency and
        // losses. MQTT has no partitions, so the partition is always 0.
        if let Some(stamp) = stamper.next_stamp(message, 0) {
            match self.version {
                Version::V5 => headers.push((STAMP_HEADER.to_owned(), stamp)),
                // MQTT 3 has no headers.
                Version::V3 => payload = trailer::append_stamp(&payload, &stamp),
            }
        }

        let id = self.next_packet_id();
        let &Options { qos, retains, .. } = options;
        let packet =
            Outgoing::Publish { id, topic: &message.topic, payload, headers, qos, retains };
        self.link.write(|out| packet.write(self.version, out))?;

        // This sends the buffered packet, and waits for PUBACK with QoS 1 or for PUBCOMP with QoS
        // 2. MQTT has no reply message, so success is always `None`.
        let needs_response = qos > 0;
        self.link.complete_publish(needs_response, trace).await
    }

    fn has_admin_operation(options: &Options) -> bool {
        options.unsubscribe.is_some()
    }

    async fn run_admin_operation(
        &mut self,
        options: &Options,
        _trace: &Trace,
    ) -> Result<Option<Value>, Failure> {
        let Some(filter) = &options.unsubscribe else { return Ok(None) };
        let id = self.next_packet_id();
        self.request(Outgoing::Unsubscribe { id, filter }).await?;

        for inbox in &mut self.link.state.borrow_mut().inboxes {
            if inbox.topic == *filter {
                inbox.is_subscribed = false;
                inbox.resubscribes = false;
            }
        }
        Ok(None)
    }

    async fn close(&mut self) -> Result<(), Failure> {
        // The broker does not respond to this packet.
        self.link.write(|out| Outgoing::Disconnect.write(self.version, out))?;
        self.link.complete_request(false).await.map(drop)
    }
}

impl Mqtt {
    /// Cycles from 1 to 65,535, because MQTT forbids the ID 0.
    const fn next_packet_id(&mut self) -> u16 {
        self.last_packet_id = self.last_packet_id % u16::MAX + 1;
        self.last_packet_id
    }

    /// Sends a packet, and waits for its acknowledgment.
    async fn request(&self, packet: Outgoing<'_>) -> Result<(), Failure> {
        self.link.write(|out| packet.write(self.version, out))?;
        self.link.complete_request(true).await.map(drop)
    }

    /// With overlapping filters, a broker may deliver a message once or twice, so losses and
    /// duplicates could not be counted.
    fn check_no_overlap(&self, topic: &str, inbox: usize) -> Result<(), Failure> {
        let state = self.link.state.borrow();
        match find_overlap(&state.inboxes, topic, inbox) {
            Some(other) => Err(protocol_violation(format!(
                "the filters `{}` and `{topic}` overlap; give one of the steps another `client_id`",
                other.topic
            ))),
            None => Ok(()),
        }
    }
}

/// Finds a subscription that conflicts with `topic`, the filter of the inbox at `index`.
fn find_overlap<'a>(inboxes: &'a [Inbox], topic: &str, index: usize) -> Option<&'a Inbox> {
    let earlier = inboxes[..index].iter().filter(|other| !other.is_refused);
    // A later filter may have been accepted while this one was refused.
    let later = inboxes[index + 1..].iter().filter(|other| other.resubscribes);
    earlier.chain(later).find(|other| filter::overlap(&other.topic, topic))
}

/// Reads the response to CONNECT. Returns the agreed keep-alive interval in seconds, or `None` if
/// the response is incomplete.
fn read_connack(input: &mut BytesMut, login: &Login) -> Result<Option<u16>, Failure> {
    if input.first().is_some_and(|packet_type| *packet_type != CONNACK) {
        return Err(wrong_protocol("MQTT", input));
    }
    if login.version == Version::V5 && input[..] == UNSUPPORTED_VERSION_PACKET {
        return Err(refused("the broker does not know MQTT 5; set `version: 3`"));
    }

    match Incoming::read(login.version, input)? {
        Some(Incoming::Connected { keep_alive }) => {
            Ok(Some(keep_alive.unwrap_or(login.keep_alive)))
        }
        Some(Incoming::Refused(reason)) => Err(refused(reason)),
        _ => Ok(None),
    }
}

/// Pings well before the keep-alive interval is over. An interval of 0 turns keep-alive off.
fn heartbeat(keep_alive_seconds: u16) -> Option<Heartbeat> {
    let interval = Duration::from_secs(keep_alive_seconds.into()) * 3 / 4;
    (keep_alive_seconds > 0).then_some(Heartbeat { interval, frame: PINGREQ_PACKET })
}
