//! The keys and metrics of `kafka` steps.

use hyperscale_protocol::spec::Kind::{Bool, Choice, Count, List, Template};
use hyperscale_protocol::spec::{Section, Spec, key, sub};

use crate::broker::metrics::METRICS;
use crate::broker::step::keys;

pub(crate) static SECTION: Section = Section {
    name: "kafka",
    heading: "Kafka",
    anchor: "kafka",
    doc: "The `kafka` step produces and consumes Kafka messages. Each VU is a separate producer \
          and consumer. For an introduction, see [Kafka](../../protocols/kafka.md).\n\n\
          A step sends its messages immediately, and \
          [retries temporary errors](../../protocols/kafka.md#test-a-failover). \
          The message key selects the partition in the same way as in Kafka's Java \
          client. Messages without a key rotate among the partitions that have a leader.\n\n\
          A member of a consumer group commits the offsets of its received messages once per \
          second. If a broker is silent for 30 seconds, one step fails, and the consumer looks \
          for new leaders.",
    required: &["url"],
    keys: keys![
        "Connect to this broker, written as `kafka://USER:PASSWORD@HOST:9092`. Use `kafkas://` \
         for TLS",
        "Publish to this topic",
        "Receive messages from this topic",
        key(
            "brokers",
            List(&Template),
            "",
            "Try these bootstrap brokers, written as `host:port`, if the broker in the URL is \
             down"
        ),
        key(
            "sasl",
            Choice(&["plain", "scram-sha-256", "scram-sha-512"]),
            "`plain`",
            "Log in with this SASL mechanism"
        ),
        key("key", Template, "", "Give the message this key, which selects its partition"),
        key(
            "partition",
            Count,
            "",
            "Publish to this partition, or receive only from this partition"
        ),
        key("copies", Count, "`1`", "Publish this number of copies of the message in one batch"),
        key(
            "acks",
            Choice(&["all", "leader", "none"]),
            "`all`",
            "Wait for an acknowledgment from all in-sync replicas, from the leader, or from no \
             broker"
        ),
        key(
            "compression",
            Choice(&["none", "gzip", "snappy", "lz4", "zstd"]),
            "`none`",
            "Compress the batch with this codec"
        ),
        key("create", Bool, "`false`", "Let the broker create the topic if it does not exist"),
        key("group", Template, "", "Join this consumer group, whose members share the partitions"),
        key(
            "from",
            Choice(&["latest", "earliest"]),
            "`latest`",
            "Start reading at this position, unless the consumer group has a committed offset"
        ),
    ],
};

pub(crate) const SPEC: Spec = Spec {
    key: key("kafka", sub("kafka"), "", "Publish and receive Kafka messages"),
    actions: &["publish", "subscribe"],
    section: &SECTION,
    example: include_str!("../../../../../examples/kafka.yaml"),
    metrics: METRICS,
    schemes: &["kafka", "kafkas"],
    verbatim: &["json"],
    ..Spec::DEFAULT
};
