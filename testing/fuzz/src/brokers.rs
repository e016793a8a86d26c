//! Kafka, MQTT, NATS, AMQP, and Redis.

use hyperscale_protocol::decode::encode;
use serde_json::Value;
use serde_json::json;

use crate::Target;
use crate::conversation::choose;
use crate::conversation::chosen;
use crate::conversation::converse;
use crate::conversation::join;
use crate::conversation::split;
use crate::conversation::step;

const STAMP: &str = "hyperscale-stamp";

/// Subscribes and receives a message, then publishes one.
fn receive_and_publish(protocol: &str, mut keys: Value, pieces: &[&[u8]]) -> bool {
    let mut publish = keys.clone();
    keys["subscribe"] = "t".into();
    (publish["publish"], publish["send"]) = ("t".into(), "hello".into());
    converse(&[step(protocol, &keys), step(protocol, &publish)], pieces)
}

/// Prefixes bytes with their 32-bit length.
fn counted(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat()
}

#[derive(Clone, Copy)]
enum Kafka {
    Consumer,
    Member,
    /// With this SASL mechanism.
    Producer(&'static str),
}

/// Each piece is a response without its length, which few mutations would keep right.
fn kafka(role: Kafka, pieces: &[&[u8]]) -> bool {
    let keys = match role {
        Kafka::Consumer => json!({ "url": "kafka://b", "subscribe": "t" }),
        Kafka::Member => {
            json!({ "url": "kafka://b", "subscribe": "t", "group": "g", "receive": 0 })
        }
        Kafka::Producer(sasl) => {
            json!({ "url": "kafka://ann:secret@b", "sasl": sasl, "publish": "t", "send": "a" })
        }
    };
    let responses: Vec<_> = pieces.iter().map(|piece| counted(piece)).collect();
    converse(&[step("kafka", &keys)], &responses.iter().map(Vec::as_slice).collect::<Vec<_>>())
}

const ONE: &[u8] = &[0, 0, 0, 1];
const ZERO: &[u8] = &[0; 4];
const NO_ERROR: &[u8] = &[0; 2];
/// A list of one topic, with one partition whose fields follow.
const PARTITION: &[u8] = b"\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0";
/// ID, host, and port.
const BROKER: &[u8] = b"\0\0\0\0\0\x01b\0\0\x23\x84";

/// The responses on one connection, numbered, after the versions of its broker.
fn connection(responses: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let apis: Vec<u8> = [0, 1, 2, 3, 8, 9, 10, 11, 12, 14, 17, 36]
        .into_iter()
        .flat_map(|api| [0, api, 0, 0, 0, 11])
        .collect();
    let versions = [NO_ERROR, &[0, 0, 0, 12], &apis].concat();
    let all = (1_u32..).zip([&versions].into_iter().chain(responses));
    all.map(|(id, response)| [&id.to_be_bytes(), &response[..]].concat()).collect()
}

fn metadata() -> Vec<u8> {
    let cluster = [ZERO, ONE, BROKER, b"\xff\xff\xff\xff", ZERO].concat();
    let topic = [ONE, NO_ERROR, b"\0\x01t\0", ONE, NO_ERROR, &[0; 12], ONE, ZERO, ZERO, ZERO];
    [cluster, topic.concat()].concat()
}

fn first_offset() -> Vec<u8> {
    [ZERO, PARTITION, NO_ERROR, &[0; 16]].concat()
}

/// All that a consumer reads up to its first batch. `checked` is the batch after its checksum.
fn consumed(checked: &[u8]) -> Vec<Vec<u8>> {
    let batch = [ZERO, &[2], &crc32c::crc32c(checked).to_be_bytes(), checked].concat();
    let batches = counted(&[&[0; 8], &counted(&batch)[..]].concat());
    let fetched = [ZERO, NO_ERROR, ZERO, PARTITION, NO_ERROR, &[0; 24], ZERO, ZERO, &batches];
    let responses: [&[_]; 3] = [&[metadata()], &[metadata(), first_offset()], &[fetched.concat()]];
    responses.map(connection).concat()
}

/// One record with a header, in each compression.
fn batches() -> Vec<Vec<u8>> {
    let record: &[u8] = b"\x18\0\0\0\x02k\x02v\x02\x02h\x02x";
    let snappy = [b"\x0d\x30", record].concat();
    let compressed = [
        (0, record.to_vec()),
        (1, encode("gzip", record).unwrap()),
        (2, [b"\x82SNAPPY\0", ONE, ONE, &counted(&snappy)].concat()),
        (2, snappy),
        (3, [b"\x04\x22\x4d\x18\x60\x40\x82\x0e\0\0\0\xd0", record, ZERO].concat()),
        (4, encode("zstd", record).unwrap()),
    ];
    compressed.map(|(codec, records)| [&[0, codec][..], &[0; 34], ONE, &records].concat()).into()
}

pub(crate) const KAFKA: Target = Target {
    name: "kafka",
    run: |input| {
        let [plain, scram] = ["plain", "scram-sha-256"].map(Kafka::Producer);
        let (role, pieces) = choose(&[Kafka::Consumer, Kafka::Member, plain, scram], input);
        kafka(role, &pieces)
    },
    seeds: || {
        let topics = counted(&[NO_ERROR, ONE, b"\0\x01t", ZERO].concat());
        let share = counted(&[NO_ERROR, PARTITION, ZERO].concat());
        let names = b"\0\x05range\0\x01m\0\x01m";
        let member = connection(&[
            metadata(),
            [ZERO, NO_ERROR, b"\xff\xff", BROKER].concat(),
            [ZERO, NO_ERROR, ONE, names, ONE, b"\0\x01m\xff\xff", &topics].concat(),
            metadata(),
            [ZERO, NO_ERROR, &share].concat(),
            [ZERO, PARTITION, &[0; 12], b"\xff\xff", NO_ERROR, NO_ERROR].concat(),
        ]);
        let member = [connection(&[metadata()]), member].concat();
        let producer = connection(&[
            [NO_ERROR, ONE, b"\0\x05PLAIN"].concat(),
            [NO_ERROR, b"\xff\xff", &counted(b"r=a,s=YQ==,i=1"), &[0; 8]].concat(),
            metadata(),
            metadata(),
            [PARTITION, NO_ERROR, &[0; 24], ZERO].concat(),
        ]);
        vec![chosen(0, &consumed(&batches()[0])), chosen(1, &member), chosen(2, &producer)]
    },
};

/// The input is a batch, which gets the right checksum.
pub(crate) const KAFKA_BATCH: Target = Target {
    name: "kafka-batch",
    run: |input| {
        kafka(Kafka::Consumer, &consumed(input).iter().map(Vec::as_slice).collect::<Vec<_>>())
    },
    seeds: batches,
};

pub(crate) const MQTT: Target = Target {
    name: "mqtt",
    run: |input| {
        let (version, pieces) = choose(&[3, 5], input);
        receive_and_publish("mqtt", json!({ "url": "mqtt://b", "version": version }), &pieces)
    },
    seeds: || {
        let three: [&[u8]; 4] = [
            b"\x20\x02\0\0",
            b"\x90\x03\0\x01\x01",
            b"\x34\x07\0\x01t\0\x09hi\x62\x02\0\x09\xd0\0",
            b"\x40\x02\0\x02",
        ];
        let five: [&[u8]; 4] = [
            b"\x20\x06\0\0\x03\x13\0\x3c",
            b"\x90\x04\0\x01\0\x01",
            &[b"\x32\x26\0\x01t\0\x09\x1e\x26\0\x10", STAMP.as_bytes(), b"\0\x090-2-3-4-0hi"]
                .concat(),
            b"\x40\x04\0\x02\0\0",
        ];
        vec![chosen(0, &three), chosen(1, &five)]
    },
};

pub(crate) const NATS: Target = Target {
    name: "nats",
    run: |input| receive_and_publish("nats", json!({ "url": "nats://b" }), &split(input)),
    seeds: || {
        let headers = format!("NATS/1.0 200\r\n{STAMP}: 0-2-3-4-0\r\n\r\n");
        let (head, all) = (headers.len(), headers.len() + 2);
        let info = "INFO {\"max_payload\":100}\r\n";
        [
            "MSG t 1 2\r\nhi\r\nPING\r\n+OK\r\n",
            &format!("HMSG t 1 r {head} {all}\r\n{headers}hi\r\n"),
        ]
        .map(|message| join(&[info, "PONG\r\n", "PONG\r\n", message, "PONG\r\n"]))
        .into()
    },
};

pub(crate) const AMQP: Target = Target {
    name: "amqp",
    run: |input| receive_and_publish("amqp", json!({ "url": "amqp://b" }), &split(input)),
    seeds: || {
        let frame = |kind, channel, content: &[u8]| {
            [&[kind, 0, channel][..], &counted(content), &[0xce]].concat()
        };
        let method = |class, method, arguments: &[u8]| {
            frame(1, u8::from(class != 10), &[&[0, class, 0, method], arguments].concat())
        };
        let fields: [&[u8]; 6] = [
            b"\x01sS",
            &counted(b"text"),
            b"\x01aA",
            &counted(b"t\x01I\0\0\0\x07"),
            b"\x01fF",
            &counted(b"\x01dD\x02\0\0\0\x09"),
        ];
        let table = counted(&fields.concat());
        let header = [b"\0\x3c\0\0", &2_u64.to_be_bytes()[..], b"\xb0\0\x01c", &table, b"\x02"];
        let message = [
            method(60, 60, b"\x010\0\0\0\0\0\0\0\x01\0\0\x01t"),
            frame(2, 1, &header.concat()),
            frame(8, 0, b""),
            frame(3, 1, b"hi"),
        ];
        vec![join(&[
            method(10, 10, &[&[0, 9], &table[..], &counted(b"PLAIN"), &counted(b"en")].concat()),
            method(10, 30, b"\0\x01\0\0\x10\0\0\x3c"),
            method(10, 41, &[0]),
            method(20, 11, ZERO),
            method(85, 11, b""),
            method(60, 11, b""),
            method(60, 21, b"\x010"),
            message.concat(),
            method(60, 80, b"\0\0\0\0\0\0\0\x01\0"),
        ])]
    },
};

pub(crate) const REDIS: Target = Target {
    name: "redis",
    run: |input| {
        let get = step("redis", &json!({ "to": "b:6379", "command": ["GET", "a"] }));
        converse(&[get.clone(), get], &split(input))
    },
    seeds: || {
        let slots = "*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$1\r\nc\r\n:1\r\n";
        vec![
            join(&[slots, "+OK\r\n", "*3\r\n:-7\r\n$2\r\nh", "i\r\n*2\r\n$-1\r\n*0\r\n"]),
            join(&["-ERR no\r\n", "-ASK 15495 c:1\r\n", "+OK\r\n+OK\r\n", "+OK\r\n"]),
        ]
    },
};
