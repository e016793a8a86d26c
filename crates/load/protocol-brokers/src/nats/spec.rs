//! The keys and metrics of `nats` steps.

use hyperscale_protocol::spec::Kind::{Bool, Choice, Count, Duration, List, Template};
use hyperscale_protocol::spec::{Section, Spec, key, sub};

use crate::broker::metrics::METRICS;
use crate::broker::step::keys;

static SECTION: Section = Section {
    name: "nats",
    heading: "NATS",
    anchor: "nats",
    doc: "The `nats` step publishes and receives messages with core NATS or JetStream. For an \
          introduction, see [NATS](../../protocols/nats.md).\n\n\
          Core NATS does not confirm messages. Hyperscale therefore sends a ping after the \
          message, and publishing ends when the server answers the ping.\n\n\
          With `request: true`, publishing ends when a service replies, or when JetStream \
          confirms that it stored the message. A JetStream error, or a status of 400 or above, \
          fails the step.\n\n\
          With `stream`, the step receives through a JetStream pull consumer, and acknowledges \
          each message. `group` then names a durable consumer, which Hyperscale creates if \
          necessary. Without `group`, each VU has its own temporary consumer.",
    required: &["url"],
    keys: keys![
        "Connect to this server, written as `nats://USER:PASSWORD@HOST:4222` or \
         `nats://TOKEN@HOST`. The connection uses TLS if the server requires it, or if you \
         write `tls://`",
        "Publish to this subject",
        "Receive messages from this subject",
        key(
            "servers",
            List(&Template),
            "",
            "Try these servers, written as `host:port`, if the server in the URL is down"
        ),
        key("group", Template, "", "Join this queue group, whose members share the messages"),
        key(
            "stream",
            Template,
            "",
            "Receive from this JetStream stream. `subscribe` then filters the stream's subjects"
        ),
        key(
            "from",
            Choice(&["latest", "earliest"]),
            "`latest`",
            "Start a new JetStream consumer at this position"
        ),
        key(
            "prefetch",
            Count,
            "`20`",
            "Let the stream send up to this number of messages before a step receives them"
        ),
        key(
            "ack_wait",
            Duration,
            "the server's setting",
            "Let JetStream redeliver a message that is unacknowledged after this time. This \
             applies only to new consumers"
        ),
        key("request", Bool, "`false`", "Wait for a reply, which checks and captures can read"),
        key(
            "confirm",
            Bool,
            "`true`",
            "Wait until the server has processed the message. With `false`, publishing ends as \
             soon as the message is written"
        ),
    ],
};

pub(super) const SPEC: Spec = Spec {
    key: key("nats", sub("nats"), "", "Publish and receive NATS messages"),
    section: &SECTION,
    example: include_str!("../../../../../examples/nats.yaml"),
    metrics: METRICS,
    schemes: &["nats"],
    verbatim: &["json"],
    actions: &["publish", "subscribe"],
    ..Spec::DEFAULT
};
