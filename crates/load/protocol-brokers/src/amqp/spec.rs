//! The keys and metrics of `amqp` steps.

use hyperscale_protocol::spec::Kind::{Bool, Count, Json, Map, Template};
use hyperscale_protocol::spec::{Section, Spec, key, sub};

use crate::broker::metrics::METRICS;
use crate::broker::step::keys;

pub(crate) static SECTION: Section = Section {
    name: "amqp",
    heading: "AMQP",
    anchor: "amqp",
    doc: "`amqp: { url: \"amqp://ann:secret@broker\", publish: orders, send: hello }`. For AMQP 0.9.1, as in RabbitMQ; it needs the feature `amqp`. [Steps of all brokers](guides/brokers.md) work alike. Publishing ends with the broker's confirmation, and fails if no queue takes the message. A message is acknowledged when a step receives it.\n\nA step with `publish` and `subscribe: amq.rabbitmq.reply-to` calls a service by direct reply-to, and waits for its reply.",
    required: &["url"],
    keys: keys![
        "`amqp://USER:PASSWORD@HOST:5672/VHOST`, or `amqps://` for TLS",
        "Routing key to publish with; without `exchange`, the name of a queue",
        "Queue to receive from, whose consumers divide its messages. With `exchange`, a binding key: the VU gets a temporary queue of its own",
        key("exchange", Template, "", "Exchange to publish or bind to"),
        key(
            "properties",
            Map(&Template),
            "",
            "Properties of the message, such as `content_type`, `correlation_id`, `reply_to`, `expiration`, or `priority`. Consumers read them as headers"
        ),
        key("create", Bool, "`false`", "Declare the queue as durable first"),
        key(
            "arguments",
            Json,
            "",
            "Arguments of the queue that `create` declares, such as `{ x-queue-type: quorum }`; with `exchange`, those of the binding"
        ),
        key(
            "consumer_arguments",
            Json,
            "",
            "Arguments of the subscription, such as `{ x-stream-offset: first }`"
        ),
        key("persistent", Bool, "`false`", "Have the broker store the message on its disk"),
        key(
            "mandatory",
            Bool,
            "`true`",
            "With `false`, a message that reaches no queue does not fail the step"
        ),
        key(
            "confirm",
            Bool,
            "`true`",
            "With `false`, publishing ends when the message is written. Steps that differ in this have their own connections"
        ),
        key(
            "prefetch",
            Count,
            "`20`",
            "Number of messages that the broker may send before a step receives them"
        ),
    ],
};

pub(crate) const SPEC: Spec = Spec {
    key: key("amqp", sub("amqp"), "", "Publish and receive messages of AMQP"),
    actions: &["publish", "subscribe"],
    section: &SECTION,
    example: include_str!("../../../../../examples/amqp.yaml"),
    metrics: METRICS,
    schemes: &["amqp", "amqps"],
    verbatim: &["json"],
    ..Spec::USUAL
};
