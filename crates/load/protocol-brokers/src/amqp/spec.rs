//! The keys and metrics of `amqp` steps.

use hyperscale_protocol::spec::Kind::{Bool, Count, Json, Map, Template};
use hyperscale_protocol::spec::{Section, Spec, key, sub};

use crate::broker::metrics::METRICS;
use crate::broker::step::keys;

pub(crate) static SECTION: Section = Section {
    name: "amqp",
    heading: "AMQP",
    anchor: "amqp",
    doc: "The `amqp` step publishes and receives messages over AMQP 0.9.1, the protocol of \
          RabbitMQ. For an introduction, see [AMQP](../../protocols/amqp.md).\n\n\
          Publishing ends when the broker confirms the message, and fails if no queue accepts \
          the message. A consumer acknowledges a message when a step receives it.",
    required: &["url"],
    keys: keys![
        "Connect to this broker, written as `amqp://USER:PASSWORD@HOST:5672/VHOST`. Use \
         `amqps://` for TLS",
        "Publish with this routing key. Without `exchange`, the routing key is the name of a \
         queue",
        "Receive from this queue, whose consumers share its messages. With `exchange`, the \
         value is a binding key, and each VU gets its own temporary queue",
        key("exchange", Template, "", "Publish or bind to this exchange"),
        key(
            "properties",
            Map(&Template),
            "",
            "Set message properties, such as `content_type`, `correlation_id`, `reply_to`, \
             `expiration`, or `priority`. Consumers read the properties as headers"
        ),
        key("create", Bool, "`false`", "Declare the queue as a durable queue before using it"),
        key(
            "arguments",
            Json,
            "",
            "Pass these arguments when `create` declares the queue, such as `{ x-queue-type: \
             quorum }`. With `exchange`, the arguments apply to the binding"
        ),
        key(
            "consumer_arguments",
            Json,
            "",
            "Pass these arguments when subscribing, such as `{ x-stream-offset: first }`"
        ),
        key("persistent", Bool, "`false`", "Ask the broker to store the message on disk"),
        key("mandatory", Bool, "`true`", "Fail the step if the message reaches no queue"),
        key(
            "confirm",
            Bool,
            "`true`",
            "Wait for the broker to confirm the message. Steps with and without confirmation \
             use separate connections"
        ),
        key(
            "prefetch",
            Count,
            "`20`",
            "Let the broker send up to this number of messages before a step receives them"
        ),
    ],
};

pub(crate) const SPEC: Spec = Spec {
    key: key("amqp", sub("amqp"), "", "Publish and receive AMQP messages, as used by RabbitMQ"),
    actions: &["publish", "subscribe"],
    section: &SECTION,
    example: include_str!("../../../../../examples/amqp.yaml"),
    metrics: METRICS,
    schemes: &["amqp", "amqps"],
    verbatim: &["json"],
    ..Spec::DEFAULT
};
