//! The keys and metrics of `kafka` steps.

use hyperscale_protocol::spec::Kind::{Bool, Choice, Count, List, Template};
use hyperscale_protocol::spec::{Section, Spec, key, sub};

use crate::broker::metrics::METRICS;
use crate::broker::step::keys;

pub(crate) static SECTION: Section = Section {
    name: "kafka",
    heading: "Kafka",
    anchor: "kafka",
    doc: "`kafka: { url: \"kafka://broker\", publish: orders, key: \"${vu.id}\", json: { total: 7 } }`. It needs the feature `kafka`. [Steps of all brokers](guides/brokers.md) work alike. Each VU is a producer and a consumer of its own.\n\n- **Publishing.** A step sends its messages at once, and does not repeat them unless it has `retry`. A key chooses the partition as in Java's client; messages without one take turns among the partitions that have a leader.\n- **Consuming.** In a group, the offsets of received messages are committed each second. A broker that is silent for 30 s fails a step, and the consumer looks for new leaders. Consumers also read messages of transactions that were not committed.\n\nThese rules follow the source of Apache Kafka and its Java client. They are tested against the mock cluster of librdkafka, not against Apache Kafka itself.",
    required: &["url"],
    keys: keys![
        "`kafka://USER:PASSWORD@HOST:9092`, or `kafkas://` for TLS",
        "Topic to publish to",
        "Topic to receive from",
        key(
            "brokers",
            List(&Template),
            "",
            "Further brokers to ask first, as `host:port`, if that of the URL is down"
        ),
        key(
            "sasl",
            Choice(&["plain", "scram-sha-256", "scram-sha-512"]),
            "`plain`",
            "How the user logs in"
        ),
        key("key", Template, "", "Key of the message"),
        key("partition", Count, "", "Publish to this partition, or receive only from it"),
        key("copies", Count, "`1`", "Publish the message this number of times, in one batch"),
        key(
            "acks",
            Choice(&["all", "leader", "none"]),
            "`all`",
            "Whose confirmation ends the step"
        ),
        key(
            "compression",
            Choice(&["none", "gzip", "snappy", "lz4", "zstd"]),
            "`none`",
            "Compression of the batch"
        ),
        key("create", Bool, "`false`", "Let the broker create a missing topic"),
        key("group", Template, "", "Consumer group, whose members divide the partitions"),
        key(
            "from",
            Choice(&["latest", "earliest"]),
            "`latest`",
            "Where a consumer begins, unless its group has an offset"
        ),
    ],
};

pub(crate) const SPEC: Spec = Spec {
    key: key("kafka", sub("kafka"), "", "Publish and receive messages of Kafka"),
    actions: &["publish", "subscribe"],
    section: &SECTION,
    example: include_str!("../../../../../examples/kafka.yaml"),
    metrics: METRICS,
    schemes: &["kafka", "kafkas"],
    verbatim: &["json"],
    ..Spec::USUAL
};
