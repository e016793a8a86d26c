//! Kafka, against the mock cluster of librdkafka. That library's client is the reference.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World};
use serde_json::Value;

use super::brokers::{counts, round_trips, steps_end_as};
use super::{example_works, python, run_once_with, script_passes};
use crate::others::{certify, run_into};

fn cluster(world: &World) -> (Process, String) {
    let cluster = Process::start(&mut python(world, "kafka.py"));
    let address = cluster.announced("broker on");
    (cluster, address)
}

/// One broker behind `kafka_front.py`: both processes, the broker's address, and that of the front.
fn behind_front(world: &World) -> ([Process; 2], String, String) {
    certify(world);
    let cluster = Process::start(python(world, "kafka.py").env("BROKERS", "1"));
    let broker = cluster.announced("broker on");
    let front = Process::start(python(world, "kafka_front.py").arg(&broker));
    let address = front.announced("broker on");
    ([cluster, front], broker, address)
}

#[track_caller]
fn reference_client(world: &World, words: &[&str]) -> Vec<Value> {
    let ended = Process::start(python(world, "kafka.py").args(words)).end(WITHIN);
    ended.expect(0);
    ended.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[needs("python:confluent_kafka")]
#[test]
fn kafka_has_what_was_sent() {
    let world = World::new();
    let (_cluster, address) = cluster(&world);
    let (url, mut published) = (format!("kafka://{address}"), 0);

    let keys =
        format!("url: '{url}', create: true, publish: TOPIC, subscribe: TOPIC, partition: 0");
    round_trips(&world, "kafka", &keys, || {
        published += 20;
        assert_eq!(reference_client(&world, &["read", &address, "t3"]).len(), published);
    });

    steps_end_as(
        &world,
        "kafka",
        &url,
        &[
            (
                "create: true, subscribe: a, publish: a, key: k, send: hi, headers: { id: 7 }",
                "check: [ 'header(\"key\") == \"k\"', 'header(\"id\") == \"7\"' ]",
                "ok",
            ),
            ("publish: a, send: hi, acks: none", "", "ok"),
            ("publish: a, send: hi, partition: 99", "", "rejected"),
        ],
    );
    example_works(
        &world,
        include_str!("../../../../../examples/kafka.yaml"),
        "127.0.0.1:9092",
        &address,
    );
    script_passes(&world, "kafka.js", &format!("BROKER={address}"));
    script_passes(&world, "kafka-like-k6.js", &format!("BROKER={address}"));
}

#[needs("python:confluent_kafka")]
#[test]
fn keys_and_compression_are_those_of_librdkafka() {
    let world = World::new();
    let (_cluster, address) = cluster(&world);
    let (mut steps, url) = (Vec::new(), format!("url: 'kafka://{address}'"));
    for (number, codec) in ["none", "gzip", "snappy", "lz4", "zstd"].into_iter().enumerate() {
        reference_client(&world, &["write", &address, "mixed", codec]);
        let key = format!("k{number}").repeat(number + 1);
        steps.push(format!("kafka: {{ {url}, publish: mixed, key: {key}, compression: {codec}, copies: 4, send: {} }}", codec.repeat(100)));
    }
    steps.push(format!("{{ kafka: {{ {url}, subscribe: mixed, from: earliest, receive: 70 }}, check: 'body.contains(\"lz4lz4\")' }}"));
    let test = format!("workflows: {{ main: {{ load: once, steps: [ {} ] }} }}", steps.join(", "));

    let (ended, summary) = world.run_test(&world.write("test.yaml", test), &[]);

    ended.expect(0);
    assert_eq!(counts(&summary), [20.0, 70.0, 0.0, 0.0, 20.0].map(Some));
    let messages = reference_client(&world, &["read", &address, "mixed"]);
    let distinct = |a: usize, b: usize| {
        messages.iter().map(|it| format!("{} {}", it[a], it[b])).collect::<BTreeSet<_>>().len()
    };
    assert_eq!(
        (messages.len(), distinct(0, 1), distinct(2, 2)),
        (70, 10, 5),
        "each key has one partition"
    );
}

#[needs("openssl", "python:confluent_kafka", "python:scramp")]
#[test]
fn the_members_of_a_group_receive_each_message_and_commit_it() {
    let world = World::new();
    let (_servers, broker, address) = behind_front(&world);
    let url = format!("url: 'kafkas://ann@{address}', password: 's,e=cret', create: true");
    // If one member leaves before the other has its messages, the mock takes 9 s to rebalance.
    let test = format!(
        "defaults: {{ timeout: 45s, tls: {{ insecure: true }} }}\n\
         workflows: {{ main: {{ load: {{ vus: 2, iterations: 20 }}, steps: [ kafka: {{ {url}, publish: work, send: a, receivers: 2 }} ] }}, \
         take: {{ after: main, load: {{ vus: 2, iterations: 1 }}, steps: [ \
         kafka: {{ {url}, subscribe: work, group: g, from: earliest, receive: 20 }} ] }}, \
         alone: {{ after: main, load: once, steps: [ kafka: {{ {url}, subscribe: work, group: h, from: earliest, receive: 40 }} ] }} }}"
    );

    let (ended, summary) = world.run_test(&world.write("test.yaml", test), &[]);

    ended.expect(0);
    assert_eq!(counts(&summary), [40.0, 80.0, 0.0, 0.0, 80.0].map(Some), "{ended}");
    // Unlike Kafka, the mock refuses a member's last commit once another has left.
    assert_eq!(reference_client(&world, &["left", &broker, "work", "h"]), [0]);
}

#[needs("openssl", "python:confluent_kafka", "python:scramp")]
#[test]
fn a_producer_logs_in_over_tls_and_looks_for_leaders_after_a_timeout() {
    let world = World::new();
    let (_servers, broker, address) = behind_front(&world);
    let step = |sasl: &str, password: &str, text: &str| {
        format!(
            "kafka: {{ url: 'kafkas://ann@{address}', password: '{password}', sasl: {sasl}, \
             create: true, publish: a, send: {text} }}"
        )
    };
    let steps = [
        step("scram-sha-256", "s,e=cret", "a"),
        step("scram-sha-512", "s,e=cret", "a"),
        step("scram-sha-256", "other", "a"),
        step("plain", "other", "a"),
        step("plain", "s,e=cret", "a"),
        step("plain", "s,e=cret", "stall") + ", timeout: 500ms",
        step("plain", "s,e=cret", "a"),
    ];

    let (outcomes, shown) = run_once_with(
        &world,
        "defaults: { tls: { insecure: true } }",
        &steps.each_ref().map(String::as_str),
    );

    assert_eq!(outcomes, ["ok", "ok", "rejected", "rejected", "ok", "timeout", "ok"], "{shown}");
    assert_eq!(reference_client(&world, &["read", &broker, "a"]).len(), 4);
    let requests = std::fs::read_to_string(world.path("requests")).unwrap();
    assert!(requests.ends_with(" 3 0"), "Metadata precedes the last Produce: {requests}");
}

#[needs("openssl", "python:confluent_kafka", "python:scramp")]
#[test]
fn the_output_logs_in_over_tls() {
    let world = World::new();
    let (_servers, broker, address) = behind_front(&world);
    let output = format!("kafka=ann:s%2Ce%3Dcret@{address}/new?tls&sasl=scram-sha-512");
    // The mock lacks CreateTopics, but creates the topic for these ten messages.
    reference_client(&world, &["write", &broker, "new", "none"]);

    let requests = run_into(&world, &output, &[("SSL_CERT_FILE", "cert.pem")]);

    // A later row of a step and a second replaces the earlier one.
    let mut latest = BTreeMap::new();
    let messages = reference_client(&world, &["read", &broker, "new"]);
    for message in messages.iter().filter(|it| it[0].as_str().unwrap().starts_with("job_")) {
        let row: Value = serde_json::from_str(message[2].as_str().unwrap()).unwrap();
        if let Some(requests) = row["requests"].as_u64().filter(|_| row["step"].is_string()) {
            latest.insert((row["at"].to_string(), row["step"].to_string()), requests);
        }
    }
    assert_eq!(latest.values().sum::<u64>().to_string(), requests);
}
