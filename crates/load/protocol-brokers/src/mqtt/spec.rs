//! The keys and metrics of `mqtt` steps.

use hyperscale_protocol::spec::Kind::{Bool, Count, Template};
use hyperscale_protocol::spec::{Section, Spec, key, sub};

use crate::broker::metrics::METRICS;
use crate::broker::step::keys;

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
             URL, credentials, version, and client ID"
        ),
    ],
};

pub(super) const SPEC: Spec = Spec {
    key: key("mqtt", sub("mqtt"), "", "Publish and receive MQTT messages"),
    section: &SECTION,
    example: include_str!("../../../../../examples/mqtt.yaml"),
    metrics: METRICS,
    schemes: &["mqtt", "mqtts"],
    verbatim: &["json"],
    actions: &["publish", "subscribe"],
    ..Spec::DEFAULT
};
