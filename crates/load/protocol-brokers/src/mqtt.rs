//! MQTT 3.1.1 and 5.

mod packets;

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyperscale_net::Failure;
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::spec::Kind::{Bool, Count, Template};
use hyperscale_protocol::spec::{Section, Spec, key, sub};
use hyperscale_protocol::wire::{Wire, broken, foreign, refused};
use hyperscale_protocol::{Keys, Shared, Trace, VuContext};
use serde_json::Value;

use crate::broker::client::Broker;
use crate::broker::link::Link;
use crate::broker::metrics::METRICS;
use crate::broker::stamp::{STAMP, Stamper};
use crate::broker::state::{Delivery, Mail, Mailbox};
use crate::broker::step::{Message, Server, Step, keys};
use crate::broker::tunnel::Tunnel;
use crate::mqtt::packets::{In, Login, Out, Version};

static SECTION: Section = Section {
    name: "mqtt",
    heading: "MQTT",
    anchor: "mqtt",
    doc: "The `mqtt` step publishes and receives MQTT messages. For an introduction, see \
          [MQTT](../../protocols/mqtt.md).\n\n\
          With QoS 1 or 2, publishing ends when the broker's final acknowledgment arrives. With \
          QoS 0, publishing ends as soon as the message is written to the connection.\n\n\
          A step that both subscribes and publishes skips retained messages. In MQTT 3, `stamp` \
          is off by default, because it changes the payload.",
    required: &["url"],
    keys: keys![
        "Connect to this broker, written as `mqtt://USER:PASSWORD@HOST:1883`. Use `mqtts://` \
         for TLS. For MQTT over WebSocket, use `ws://HOST:PORT/PATH` or `wss://`, where the \
         default path is `/mqtt`",
        "Publish to this topic",
        "Receive the messages that match this topic filter. Consumers of `$share/GROUP/FILTER` \
         share the messages. The filters on one connection must not overlap",
        key("version", Count, "`5`", "Use this MQTT version: `5`, or `3` for MQTT 3.1.1"),
        key("qos", Count, "`1`", "Use this quality of service level: 0, 1, or 2"),
        key("retain", Bool, "`false`", "Ask the broker to keep the message for later subscribers"),
        key(
            "client_id",
            Template,
            "random",
            "Connect with this client ID. A VU's steps share a connection if they have the same \
             URL, version, and client ID"
        ),
    ],
};

const KEEP_ALIVE_SECONDS: u16 = 60;
const PING: &[u8] = &[0xc0, 0];
/// The marker before a stamp in an MQTT 3 payload.
const TRAILER: &[u8] = b"\nhyperscale-stamp: ";
/// With the longest stamp.
const TRAILER_BYTES_MAX: usize = 512;
/// Maximum length of an MQTT string.
const TEXT_BYTES_MAX: usize = 65_535;

pub(crate) struct Mqtt {
    link: Link,
    version: Version,
    last_id: u16,
    /// A script takes the messages of all its subscriptions together.
    is_from_script: bool,
}

pub(crate) struct Options {
    qos: u8,
    retains: bool,
    /// Whether the step subscribes to the topic to which it publishes.
    is_round_trip: bool,
    unsubscribe: Option<String>,
}

/// The filter without its `$share/GROUP/` prefix.
fn unshared(filter: &str) -> &str {
    let shared = filter.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
    shared.map_or(filter, |(_, filter)| filter)
}

fn matches_filter(filter: &str, topic: &str) -> bool {
    let mut levels = topic.split('/');
    for wanted in unshared(filter).split('/') {
        if wanted == "#" {
            return true;
        }
        if !levels.next().is_some_and(|level| wanted == "+" || wanted == level) {
            return false;
        }
    }
    levels.next().is_none()
}

/// Whether a topic can match both filters.
fn overlap(one: &str, other: &str) -> bool {
    let [mut one, mut other] = [one, other].map(|filter| unshared(filter).split('/'));
    loop {
        match (one.next(), other.next()) {
            (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
            (Some(a), Some(b)) if a == b || a == "+" || b == "+" => {}
            _ => return false,
        }
    }
}

/// Moves a stamp from the end of the payload to the headers.
fn move_stamp(delivery: &mut Delivery) {
    let from = delivery.payload.len().saturating_sub(TRAILER_BYTES_MAX);
    if let Some(at) = delivery.payload[from..].windows(TRAILER.len()).rposition(|it| it == TRAILER)
    {
        let stamp = delivery.payload.split_off(from + at).split_off(TRAILER.len());
        delivery.headers.push((STAMP.to_owned(), stamp));
    }
}

fn read(version: Version, input: &mut BytesMut, mail: &mut Mail) -> Result<(), Failure> {
    while let Some(packet) = version.read(input)? {
        match packet {
            In::Message { mut delivery, qos, id, is_retained } => {
                if qos > 0 {
                    version.write(
                        if qos == 1 { Out::Ack(id) } else { Out::Received(id) },
                        &mut mail.out,
                    )?;
                }
                move_stamp(&mut delivery);
                // A retained message predates the subscription, so its age is not a latency.
                delivery.headers.retain(|(name, _)| !is_retained || name != STAMP);
                let inbox = mail
                    .inboxes
                    .iter()
                    .position(|it| matches_filter(&it.topic, &delivery.topic))
                    .unwrap_or(0);
                delivery.assignment =
                    mail.inboxes.get(inbox).filter(|it| unshared(&it.topic) == it.topic).map(|_| 0);
                if !is_retained || !mail.inboxes.get(inbox).is_some_and(|it| it.skips_retained) {
                    mail.deliver(inbox, *delivery)?;
                }
            }
            In::Received(id) => version.write(Out::Release(id), &mut mail.out)?,
            In::Release(id) => version.write(Out::Complete(id), &mut mail.out)?,
            In::Done => mail.is_answered = true,
            In::Refused(why) => (mail.refusal, mail.is_answered) = (Some(refused(why)), true),
            In::Pong => {}
            In::Connected(_) => return Err(broken("the broker accepted the connection twice")),
        }
    }
    Ok(())
}

impl Mqtt {
    const fn next_id(&mut self) -> u16 {
        self.last_id = self.last_id % u16::MAX + 1;
        self.last_id
    }

    async fn send(&self, packet: Out<'_>, needs_answer: bool) -> Result<(), Failure> {
        self.link.write(|out| self.version.write(packet, out))?;
        self.link.settle(needs_answer).await.map(drop)
    }
}

impl Broker for Mqtt {
    const SPEC: Spec = Spec {
        key: key("mqtt", sub("mqtt"), "", "Publish and receive MQTT messages"),
        section: &SECTION,
        example: include_str!("../../../../examples/mqtt.yaml"),
        metrics: METRICS,
        schemes: &["mqtt", "mqtts"],
        verbatim: &["json"],
        actions: &["publish", "subscribe"],
        ..Spec::USUAL
    };
    const SCHEMES: &[Scheme] =
        &[("mqtt", 1883, false), ("mqtts", 8883, true), ("ws", 80, false), ("wss", 443, true)];
    type Login = Login;
    type Options = Options;

    fn read(
        keys: &Keys<'_>,
        _url: &ServerUrl,
        step: &mut Step,
    ) -> Result<(Login, Options), String> {
        let version = match keys.number("version")? {
            Some(3_u8) => Version::V3,
            Some(5) | None => Version::V5,
            Some(_) => return Err("`version` is 3 or 5".to_owned()),
        };
        let will: Option<(String, String, u8, bool)> =
            serde_json::from_value(keys.0["will"].clone())
                .map_err(|error| format!("invalid will: {error}"))?;
        let qos = keys.number("qos")?.unwrap_or(1);
        if qos > 2 || will.as_ref().is_some_and(|will| will.2 > 2) {
            return Err("`qos` is 0, 1, or 2".to_owned());
        }
        let is_text = |text: &str| text.len() <= TEXT_BYTES_MAX && !text.contains('\0');
        if step
            .subscribe
            .as_ref()
            .is_some_and(|filter| !rumqttc::valid_filter(filter) || !is_text(filter))
        {
            return Err(
                "invalid topic filter: `+` is a whole level, and `#` the last one".to_owned()
            );
        }
        if let Some(message) = &mut step.publish {
            if message.topic.is_empty()
                || rumqttc::has_wildcards(&message.topic)
                || !is_text(&message.topic)
            {
                return Err("the topic of `publish` cannot be empty, or have `+` or `#`".to_owned());
            }
            if !message
                .headers
                .iter()
                .all(|(name, value)| version == Version::V5 && is_text(name) && is_text(value))
            {
                return Err(format!(
                    "`headers` need MQTT 5, and have up to {TEXT_BYTES_MAX} bytes each"
                ));
            }
            message.is_stamped &= version == Version::V5 || keys.is_set("stamp");
        }
        let keep_alive = keys.number("keep_alive")?.unwrap_or(KEEP_ALIVE_SECONDS);
        let login = Login { version, client_id: keys.text("client_id"), keep_alive, will };
        let both = step.subscribe.as_ref().zip(step.publish.as_ref());
        let is_round_trip = both.is_some_and(|(filter, it)| matches_filter(filter, &it.topic));
        Ok((
            login,
            Options {
                qos,
                is_round_trip,
                retains: keys.is_set("retain"),
                unsubscribe: keys.text("unsubscribe"),
            },
        ))
    }

    fn is_shared(topic: &str, _options: &Options) -> bool {
        unshared(topic) != topic
    }

    async fn open(
        shared: &Shared,
        server: &Server<Login>,
        mail: &Mailbox,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        let (mut wire, mut out) =
            (Wire::open(shared, &server.url.origin, Some(vu), trace).await?, BytesMut::new());
        let version = server.login.version;
        version.write(Out::Connect(server), &mut out)?;
        let mut tunnel = None;
        if server.url.scheme.starts_with("ws") {
            let opened =
                tunnel.insert(Box::new(Tunnel::open(&mut wire, &server.url, "mqtt", trace).await?));
            opened.write(&out);
            out = std::mem::take(&mut opened.out)[..].into();
        }
        wire.send(&out, trace).await?;
        let keep_alive = loop {
            wire.fill(trace).await?;
            let input = match &mut tunnel {
                Some(tunnel) => tunnel.read(&mut wire.input).map(|()| &mut tunnel.input)?,
                None => &mut wire.input,
            };
            if input.first().is_some_and(|kind| *kind != 0x20) {
                return Err(foreign("MQTT", input));
            }
            if version == Version::V5 && input[..] == [0x20, 2, 0, 1] {
                return Err(refused("the broker does not know MQTT 5; set `version: 3`"));
            }
            match version.read(input)? {
                Some(In::Connected(own)) => break own.unwrap_or(server.login.keep_alive),
                Some(In::Refused(why)) => return Err(refused(why)),
                _ => {}
            }
        };
        let heartbeat =
            (keep_alive > 0).then(|| (Duration::from_secs(keep_alive.into()) * 3 / 4, PING));
        let link = Link::new((wire, tunnel), (shared, mail), heartbeat, move |input, mail| {
            read(version, input, mail)
        });
        Ok(Self { link, version, last_id: 0, is_from_script: server.socket.is_some() })
    }

    async fn subscribe(
        &mut self,
        topic: &str,
        inbox: usize,
        options: &Options,
    ) -> Result<(), Failure> {
        // With overlapping filters, a broker may deliver a message once or twice, so losses and
        // duplicates could not be counted.
        if !self.is_from_script
            && let Some(other) =
                self.link.mail.borrow().inboxes[..inbox].iter().find(|it| overlap(&it.topic, topic))
        {
            return Err(broken(format!(
                "the filters `{}` and `{topic}` overlap; give one of the steps another `client_id`",
                other.topic
            )));
        }
        self.link.mail.borrow_mut().inboxes[inbox].skips_retained = options.is_round_trip;
        let id = self.next_id();
        self.send(Out::Subscribe { id, filter: topic, qos: options.qos }, true).await
    }

    async fn publish(
        &mut self,
        message: &Message,
        options: &Options,
        stamper: &mut Stamper,
        trace: &Trace,
    ) -> Result<Option<Delivery>, Failure> {
        let (mut payload, mut headers) = (message.payload.clone(), message.headers.clone());
        match (stamper.next(message, 0), self.version) {
            (Some(stamp), Version::V5) => headers.push((STAMP.to_owned(), stamp)),
            (Some(stamp), Version::V3) => {
                payload = Bytes::from([&payload, TRAILER, stamp.as_bytes()].concat())
            }
            (None, _) => {}
        }
        let (id, &Options { qos, retains, .. }) = (self.next_id(), options);
        let packet = Out::Publish { id, topic: &message.topic, payload, headers, qos, retains };
        self.link.write(|out| self.version.write(packet, out))?;
        self.link.settle_message(qos > 0, trace).await
    }

    fn manages(options: &Options) -> bool {
        options.unsubscribe.is_some()
    }

    async fn manage(
        &mut self,
        options: &Options,
        _trace: &Trace,
    ) -> Result<Option<Value>, Failure> {
        if let Some(filter) = &options.unsubscribe {
            let id = self.next_id();
            self.send(Out::Unsubscribe { id, filter }, true).await?;
            let inboxes = &mut self.link.mail.borrow_mut().inboxes;
            for inbox in inboxes.iter_mut().filter(|inbox| inbox.topic == *filter) {
                (inbox.is_active, inbox.is_wanted) = (false, false);
            }
        }
        Ok(None)
    }

    async fn close(&mut self) -> Result<(), Failure> {
        self.send(Out::Disconnect, false).await
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn topics_fit_their_filters() {
        for (filter, topic) in
            [("a/+/c", "a//c"), ("a/#", "a"), ("$share/g/é/+", "é/b"), ("$SYS/#", "$SYS/a")]
        {
            assert!(matches_filter(filter, topic), "{filter}");
        }
        assert!(!matches_filter("a/+", "a") && !matches_filter("a", "a/b"));
        assert!(overlap("a/+", "$share/g/+/b") && overlap("a", "a/#"));
        assert!(!overlap("a/+", "a") && !overlap("a/#", "b/#"));
    }

    proptest! {
        #[test]
        fn a_whole_packet_is_taken_or_refused(first: u8, rest in prop::collection::vec(prop_oneof![0..12_u8, any::<u8>()], 0..24)) {
            for version in [Version::V3, Version::V5] {
                let mut input = BytesMut::from(&[&[first, u8::try_from(rest.len()).unwrap()], &rest[..]].concat()[..]);

                prop_assert!(read(version, &mut input, &mut Mail::default()).is_err() || input.is_empty());
            }
        }
    }
}
