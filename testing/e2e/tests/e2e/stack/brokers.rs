//! Mosquitto, NATS, and RabbitMQ.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use hyperscale_mock_server::SingleConnection;
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, get_json, until};
use serde_json::Value;

use super::{
    example_works, fails_at_bad_servers, metric, on_one_and_three_workers, port, run_once,
    script_passes, until_listening,
};

/// Messages that were sent, received, lost, and duplicated, and the number of latencies.
pub(super) fn counts(summary: &Value) -> [Option<f64>; 5] {
    [
        "messages_sent",
        "messages_received",
        "messages_lost",
        "messages_duplicated",
        "message_latency",
    ]
    .map(|name| metric(summary, name, "count"))
}

/// Six VUs each publish 20 messages to a topic of their own, and receive them. `keys` have the
/// topic as `TOPIC`.
pub(super) fn round_trips(world: &World, protocol: &str, keys: &str, mut check: impl FnMut()) {
    let keys = keys.replace("TOPIC", "'t${vu.id}'");
    let test = format!(
        "workflows: {{ main: {{ load: {{ vus: 6, iterations: 20 }}, steps: [ {{ {protocol}: {{ {keys}, send: 'ü ${{vu.iteration}}' }}, \
         check: 'body == \"ü \" + string(vu.iteration)' }} ] }} }}"
    );
    on_one_and_three_workers(world, &test, |summary| {
        assert_eq!(counts(summary), [120.0, 120.0, 0.0, 0.0, 120.0].map(Some));
        check();
    });
}

#[track_caller]
pub(super) fn steps_end_as(
    world: &World,
    protocol: &str,
    url: &str,
    rows: &[(&str, &str, &str)],
) -> String {
    let step = |(keys, more, _): &(&str, &str, &str)| {
        format!(
            "{protocol}: {{ url: '{url}', {keys} }}{}{more}",
            if more.is_empty() { "" } else { ", " }
        )
    };
    let steps: Vec<String> = rows.iter().map(step).collect();
    let (outcomes, shown) = run_once(world, &steps.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(outcomes, rows.iter().map(|row| row.2).collect::<Vec<_>>(), "{shown}");
    world.run(["ping", url]).expect(0);
    fails_at_bad_servers(
        world,
        &format!("{protocol}: {{ url: '{protocol}://ADDRESS', publish: a, send: b }}"),
    );
    shown
}

/// The server and its address.
pub(super) fn mosquitto(world: &World) -> (Process, String) {
    let address = free_addresses(1).remove(0);
    world.write("passwords", "ann:secret\n");
    Process::start(world.of("mosquitto_passwd").args(["-U", "passwords"])).end(WITHIN).expect(0);
    world.write("acl", "topic readwrite #\ntopic deny closed\nuser ann\ntopic readwrite #\n");
    let settings = "user root\nallow_anonymous true\npassword_file passwords\nacl_file acl\nlog_type all\nlog_dest file mosquitto.log";
    world.write("mosquitto.conf", format!("listener {} 127.0.0.1\n{settings}\n", port(&address)));
    let server = Process::start(world.of("mosquitto").args(["-c", "mosquitto.conf"]));
    until_listening(&address);
    (server, address)
}

#[needs("mosquitto")]
#[test]
fn mosquitto_has_what_was_sent_in_both_versions() {
    let world = World::new();
    let (_server, address) = mosquitto(&world);
    let (url, mut published) = (format!("mqtt://{address}"), 0);

    for more in ["qos: 1", "version: 3, qos: 2, stamp: true"] {
        round_trips(
            &world,
            "mqtt",
            &format!("url: '{url}', {more}, publish: TOPIC, subscribe: TOPIC"),
            || {
                published += 120;
                let log = std::fs::read_to_string(world.path("mosquitto.log")).unwrap();
                assert_eq!(
                    ["Received PUBLISH", "Sending PUBLISH"].map(|line| log.matches(line).count()),
                    [published; 2]
                );
            },
        );
    }

    let shown = steps_end_as(
        &world,
        "mqtt",
        &url,
        &[
            (
                "subscribe: a/+, publish: a/é, json: { price: 1.50 }, headers: { id: 7 }",
                "check: [ 'body == \"{\\\"price\\\":1.50}\"', 'header(\"id\") == \"7\"', 'header(\"topic\") == \"a/é\"' ]",
                "ok",
            ),
            (
                "version: 3, qos: 0, subscribe: b, publish: b, send: plain",
                "check: size == 5B",
                "ok",
            ),
            (
                "subscribe: $share/g/c, publish: c, send: one, receive: 2, wait: 300ms",
                "check: 'json(\"$[0]\") == \"one\"'",
                "ok",
            ),
            ("subscribe: a/b, publish: a/b, send: twice", "timeout: 5s", "protocol"),
            ("subscribe: silent", "timeout: 200ms", "timeout"),
            ("publish: closed, send: a", "", "rejected"),
            ("user: ann, password: wrong", "", "rejected"),
        ],
    );
    assert_eq!(shown.matches("refused: NotAuthorized").count().min(2), 2, "{shown}");
    example_works(
        &world,
        include_str!("../../../../../examples/mqtt.yaml"),
        "127.0.0.1:1883",
        &address,
    );
    script_passes(&world, "mqtt.js", &format!("BROKER={address}"));
}

/// The server, its address, and that of its counters.
pub(super) fn nats(world: &World) -> (Process, String, String) {
    let [address, counters] = free_addresses(2).try_into().unwrap();
    // `faulty_proxy` connects before the generator starts, which can take more than the default 2 s.
    let users = "no_auth_user: ann\nauthorization { timeout: 60, users: [ { user: ann, password: secret, permissions: { publish: { deny: closed } } } ] }";
    world.write(
        "nats.conf",
        format!(
            "listen: {address}\nhttp: {counters}\njetstream {{ store_dir: streams }}\n{users}\n"
        ),
    );
    let server = Process::start(world.of("nats-server").args(["-c", "nats.conf"]));
    until_listening(&address);
    (server, address, counters)
}

#[needs("nats-server")]
#[test]
fn nats_has_what_was_sent() {
    let world = World::new();
    let (_server, address, counters) = nats(&world);
    let (url, mut published) = (format!("nats://{address}"), 0);

    round_trips(&world, "nats", &format!("url: '{url}', publish: TOPIC, subscribe: TOPIC"), || {
        published += 120;
        assert_eq!(get_json(&counters, "/varz").unwrap()["in_msgs"], published);
    });

    let shown = steps_end_as(
        &world,
        "nats",
        &url,
        &[
            (
                "subscribe: a.*, publish: a.b, send: hi, headers: { id: 7 }",
                "check: 'header(\"id\") == \"7\"'",
                "ok",
            ),
            ("publish: stored, send: hi, request: true", "", "rejected"),
            (
                "publish: $JS.API.STREAM.CREATE.s, json: { name: s, subjects: [ stored ] }, request: true",
                "",
                "ok",
            ),
            ("publish: stored, send: hi, request: true", "check: 'json(\"$.seq\") == 1'", "ok"),
            (
                "publish: stored, send: hi, request: true, headers: { Nats-Expected-Stream: other }",
                "",
                "rejected",
            ),
            ("publish: closed, send: a", "", "rejected"),
            ("publish: open, send: a, confirm: false", "", "ok"),
            ("user: ann, password: wrong", "", "rejected"),
        ],
    );
    for words in [
        "no responders",
        "expected stream does not match",
        "Permissions Violation",
        "Authorization Violation",
    ] {
        assert!(shown.contains(words), "{words}: {shown}");
    }
    example_works(
        &world,
        include_str!("../../../../../examples/nats.yaml"),
        "127.0.0.1:4222",
        &address,
    );
}

/// Passes a client's connection on to NATS. Of the messages for the client, it drops the 3rd, the
/// 4th, and the 10th, and repeats the 6th.
fn faulty_proxy(server: &str) -> SingleConnection<()> {
    let mut to_server = TcpStream::connect(server).unwrap();
    SingleConnection::start(move |mut to_client| {
        let (mut from_client, mut from_server) =
            (to_client.try_clone()?, BufReader::new(to_server.try_clone()?));
        std::thread::spawn(move || std::io::copy(&mut from_client, &mut to_server));
        let (mut frame, mut number) = (String::new(), 0);
        while from_server.read_line(&mut frame)? > 0 {
            let mut times = 1;
            if frame.starts_with("HMSG") {
                let length: u64 = frame.trim().rsplit(' ').next().unwrap().parse().unwrap();
                (&mut from_server).take(length + 2).read_to_string(&mut frame)?;
                number += 1;
                times = [1, 1, 0, 0, 1, 2, 1, 1, 1, 0][number - 1];
            }
            to_client.write_all(std::mem::take(&mut frame).repeat(times).as_bytes())?;
        }
        Ok(())
    })
}

#[needs("nats-server")]
#[test]
fn lost_and_duplicated_messages_are_counted() {
    let world = World::new();
    let (_server, address, _) = nats(&world);
    // No later message shows that the last one is missing. In a group, others may have had those of
    // a gap.
    for (publishing, receiving, lost) in
        [("", "", Some(2.0)), ("receivers: 1,", "group: g,", Some(3.0)), ("", "group: g,", None)]
    {
        let proxy_server = faulty_proxy(&address);
        let proxy = proxy_server.address().to_string();
        let (url, topic) = (format!("url: 'nats://{proxy}'"), port(&proxy));
        let test = format!(
            "workflows: {{ main: {{ load: once, steps: [ nats: {{ {url}, {receiving} subscribe: {topic}, receive: 0 }}, \
             repeat: {{ times: 10, steps: [ nats: {{ {url}, {publishing} publish: {topic}, send: hi }} ] }}, \
             nats: {{ {url}, {receiving} subscribe: {topic}, receive: 8 }} ] }} }}\nthresholds: [ messages_lost == 0 ]"
        );

        let (ended, summary) = world.run_test(&world.write("test.yaml", test), &[]);

        assert_eq!(
            counts(&summary),
            [Some(10.0), Some(8.0), lost, Some(1.0), Some(7.0)],
            "{ended}"
        );
        assert_ne!(summary["verdict"], "passed", "{ended}");
    }
}

pub(super) struct RabbitMq {
    pub(super) processes: Vec<Process>,
    pub(super) address: String,
    /// The address for other Erlang nodes.
    nodes: String,
    /// The address of Erlang's name server.
    names: String,
}

impl RabbitMq {
    pub(super) fn start(world: &World) -> Self {
        let [address, nodes, names] = free_addresses(3).try_into().unwrap();
        let name_server =
            Process::start(world.of("epmd").args(["-address", "127.0.0.1", "-port", port(&names)]));
        until_listening(&names);
        world.write("plugins", "[].");

        let mut rabbitmq = Self { processes: Vec::new(), address, nodes, names };
        let server = Process::start(&mut rabbitmq.command(world, "rabbitmq-server"));
        rabbitmq.processes = vec![server, name_server];
        until("RabbitMQ listens", 4 * WITHIN, || TcpStream::connect(&rabbitmq.address).ok());
        rabbitmq
    }

    fn command(&self, world: &World, program: &str) -> std::process::Command {
        // The programs in PATH would become the user of the system's server.
        let mut command = world.of(format!("/usr/lib/rabbitmq/bin/{program}"));
        command
            .env("HOME", world.path(""))
            .env("ERL_EPMD_PORT", port(&self.names))
            .env("RABBITMQ_NODENAME", "test@localhost");
        command.envs([
            ("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1"),
            ("RABBITMQ_NODE_PORT", port(&self.address)),
            ("RABBITMQ_DIST_PORT", port(&self.nodes)),
        ]);
        command.envs(
            [
                ("MNESIA_BASE", "data"),
                ("LOG_BASE", "rabbitmq-logs"),
                ("ENABLED_PLUGINS_FILE", "plugins"),
            ]
            .map(|(name, path)| (format!("RABBITMQ_{name}"), world.path(path))),
        );
        // With input allowed, the script becomes the server, so that killing it ends that.
        command.env("RABBITMQ_ALLOW_INPUT", "1").env("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "-noinput +S 1 +sbwt none -start_epmd false -kernel inet_dist_use_interface {127,0,0,1}");
        command
    }
}

#[needs("rabbitmq-server")]
#[test]
fn rabbitmq_has_what_was_sent() {
    let world = World::new();
    let rabbitmq = RabbitMq::start(&world);
    let address = rabbitmq.address.clone();
    let url = format!("amqp://{address}");
    let test = format!(
        "workflows: {{ main: {{ load: {{ vus: 6, iterations: 20 }}, steps: [ amqp: {{ url: '{url}', publish: kept, create: true, send: a }}, \
         amqp: {{ url: '{url}', publish: work, create: true, send: a, receivers: 1 }} ] }}, \
         take: {{ after: main, load: {{ vus: 3, iterations: 4 }}, steps: [ amqp: {{ url: '{url}', subscribe: work, receive: 10, prefetch: 1 }} ] }} }}"
    );

    on_one_and_three_workers(&world, &test, |summary| {
        assert_eq!(counts(summary), [240.0, 120.0, 0.0, 0.0, 120.0].map(Some))
    });

    let queues =
        Process::start(rabbitmq.command(&world, "rabbitmqctl").args(["-q", "list_queues"]))
            .end(4 * WITHIN);
    assert!(queues.stdout.contains("kept\t240") && queues.stdout.contains("work\t0"), "{queues}");
    let large = format!(
        "exchange: amq.topic, subscribe: a.*, publish: a.b, headers: {{ id: 7 }}, send: {}",
        "x".repeat(200_000)
    );
    let shown = steps_end_as(
        &world,
        "amqp",
        &url,
        &[
            (&large, "check: [ size == 200000B, 'header(\"id\") == \"7\"' ]", "ok"),
            (
                "publish: work, subscribe: work, json: 1, properties: { content_type: a/b, priority: 3 }",
                "check: 'header(\"content_type\") + header(\"priority\") == \"a/b3\"'",
                "ok",
            ),
            ("publish: absent, send: a", "", "rejected"),
            ("subscribe: absent", "", "rejected"),
            ("publish: kept, send: '', confirm: false", "", "ok"),
            ("publish: absent, send: a, mandatory: false", "", "ok"),
            ("user: guest, password: wrong", "", "rejected"),
        ],
    );
    for words in ["NO_ROUTE", "NOT_FOUND - no queue 'absent'", "ACCESS_REFUSED"] {
        assert!(shown.contains(words), "{words}: {shown}");
    }
    example_works(
        &world,
        include_str!("../../../../../examples/amqp.yaml"),
        "127.0.0.1:5672",
        &address,
    );
}
