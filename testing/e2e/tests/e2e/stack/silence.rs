//! The contract of all protocols: no threshold passes if the server goes silent halfway.
//!
//! Each protocol talks to a real server through a relay, which stops forwarding but keeps its
//! connections open. The cases follow the registry, so a protocol without a case fails the test.

mod relay;

use std::time::Duration;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, outcomes, until};
use serde_json::Value;

use self::relay::Relay;
use super::{brokers, browser, dns, files, metric, python, smtp};
use crate::others::{postgresql, printed};
use crate::pages::node;

/// A test in which `RELAY` stands for the address of the relay, and `SERVER` for that of the server.
struct Case {
    protocol: &'static str,
    test: String,
    /// The time from the first connection until the relay goes silent, if it does.
    silent_after: Option<Duration>,
}

/// A step that expects an answer.
fn request_step(protocol: &str) -> &'static str {
    match protocol {
        "http" => "get: 'http://RELAY/'",
        "sse" => "get: 'http://RELAY/events/2', events: { until: '[DONE]' }",
        "websocket" => r#"websocket: { send: '42/chat,1["size"]', expect: 43/chat }"#,
        "socketio" => "socketio: { emit: size, ack: true }",
        "graphql_ws" => {
            "graphql_ws: { url: 'ws://RELAY/graphql', query: 'subscription { price }' }"
        }
        "grpc" => "grpc: { url: 'http://RELAY', call: shop.Store/Echo, proto: echo.proto }",
        "redis" => "redis: { to: 'RELAY', command: [ GET, a ] }",
        "tcp" => r#"tcp: { to: 'RELAY', send: "PING 1\n", until: "\n" }"#,
        "udp" => "udp: { to: 'RELAY', send: a, reply: true }",
        "llm" => {
            "llm: { url: 'http://RELAY/v1/chat/completions', model: m, prompt: a, max_tokens: 3 }"
        }
        "mcp" => "mcp: { url: 'http://RELAY/mcp', method: tools/list }",
        "sql" => "sql: { url: 'postgres://me@RELAY/postgres', query: SELECT 1 }",
        "kafka" => "kafka: { url: 'kafka://RELAY', create: true, publish: a, send: a }",
        "mqtt" => "mqtt: { url: 'mqtt://RELAY', qos: 1, publish: a, send: a }",
        "nats" => "nats: { url: 'nats://RELAY', publish: a, send: a }",
        "amqp" => "amqp: { url: 'amqp://RELAY', create: true, publish: a, send: a }",
        "smtp" => "smtp: { url: 'smtp://RELAY', from: a@a.test, to: b@a.test, text: a }",
        "ftp" => "ftp: { url: 'ftp://RELAY', user: tester, password: se cret, put: a, size: 1KB }",
        "sftp" => "sftp: { url: 'sftp://USER@RELAY', key: KEY, host_key: any, put: b, size: 1KB }",
        "scp" => "scp: { url: 'scp://USER@RELAY', key: KEY, host_key: any, put: c, size: 1KB }",
        "dns" => "dns: { url: 'dns+tcp://RELAY', name: shop.test }",
        "browser" => "browser: { open: 'http://RELAY/' }",
        "plugin" => "plugin: { run: echo.py, call: { to: 'RELAY', say: hello } }",
        _ => panic!("add a step for the protocol `{protocol}`"),
    }
}

/// The steps that open a connection, for the protocols that need them.
fn setup_steps(protocol: &str) -> &'static str {
    match protocol {
        "websocket" => {
            "websocket: { connect: 'ws://RELAY/socket.io/?EIO=4&transport=websocket' }, \
             websocket: { send: '40/chat,{\"token\":\"t\"}', expect: 40/chat }"
        }
        "socketio" => {
            "socketio: { connect: 'ws://RELAY/chat', path: /socket.io/, auth: { token: t } }"
        }
        _ => "pause: 1ms",
    }
}

/// One VU sends requests until one of them hangs. No timeout ends that request.
fn request_case(protocol: &'static str) -> Case {
    let seconds = if protocol == "browser" { 30 } else { 12 };
    let setup = setup_steps(protocol);
    let step = request_step(protocol);

    let test = format!(
        "workflows:
  main:
    load: {{ vus: 1, duration: {seconds}s }}
    graceful_stop: 1s
    each_vu: {{ setup: [ {setup} ] }}
    steps: [ {{ {step}, timeout: 2m }}, pause: 100ms ]
thresholds: [ latency.p90 < 10s, failed < 10% ]"
    );
    Case { protocol, test, silent_after: Some(Duration::from_secs(seconds / 3)) }
}

/// Only the receiver is behind the relay, and it never hangs, so all requests succeed.
fn delivery_case(protocol: &'static str, metric: &str, silent_after: Option<Duration>) -> Case {
    let create = if matches!(protocol, "kafka" | "amqp") { "create: true," } else { "" };

    // The healthy and the silent case share a server, but not a topic or a chat.
    let chat_path = if silent_after.is_some() { "/socket.io/" } else { "/second/" };
    let topic = if silent_after.is_some() { "silent" } else { "healthy" };
    let broker_step = |address: &str, keys: &str| {
        format!("{protocol}: {{ url: '{protocol}://{address}', {create} {keys}: {topic} }}")
    };
    let send = match protocol {
        "websocket" => r#"websocket: { send: '42/chat,["say","${stamp()}"]' }"#.to_owned(),
        "socketio" => "socketio: { emit: say, data: '${stamp()}', ack: true }".to_owned(),
        _ => broker_step("SERVER", "send: a, publish"),
    };
    let receive = match protocol {
        "websocket" => r#"websocket: { send: '42/chat,["typing"]' }"#.to_owned(),
        "socketio" => "socketio: { emit: typing }".to_owned(),
        _ => broker_step("RELAY", "receive: 100, wait: 200ms, subscribe"),
    };
    let receiver_setup = setup_steps(protocol).replace("/socket.io/", chat_path);
    let sender_setup = receiver_setup.replace("RELAY", "SERVER");

    let test = format!(
        "workflows:
  sender:
    load: {{ vus: 1, duration: 12s }}
    each_vu: {{ setup: [ {sender_setup} ] }}
    steps: [ {send}, pause: 100ms ]
  receiver:
    load: {{ vus: 1, duration: 12s }}
    graceful_stop: 1s
    each_vu: {{ setup: [ {receiver_setup} ] }}
    steps: [ {receive}, pause: 100ms ]
thresholds: [ {metric}.p95 < 10s ]"
    );
    Case { protocol, test, silent_after }
}

/// Starts a server for a protocol. Returns its processes and its address.
fn start_server(world: &World, protocol: &str) -> (Vec<Process>, String) {
    let first_address =
        |(server, mut addresses): (Process, Vec<String>)| (server, addresses.remove(0));
    let (server, address) = match protocol {
        "websocket" | "socketio" => node_server(world, "socket_io.cjs"),
        "graphql_ws" => node_server(world, "yoga.cjs"),
        "mcp" => node_server(world, "mcp.cjs"),
        "sql" => database(world),
        "kafka" => {
            let server = Process::start(python(world, "kafka.py").env("BROKERS", "1"));
            let address = server.announced("broker on");
            (server, address)
        }
        "mqtt" => brokers::mosquitto(world),
        "nats" => {
            let (server, address, _counters) = brokers::nats(world);
            (server, address)
        }
        "amqp" => {
            let rabbitmq = brokers::RabbitMq::start(world);
            return (rabbitmq.processes, rabbitmq.address);
        }
        "smtp" => first_address(smtp::start(world)),
        "ftp" => first_address(files::ftp(world)),
        "dns" => dns::start(world),
        _ => {
            let server = world.start(["target", "--listen", "127.0.0.1:0"]);
            let address = server.announced("listening on http://");
            (server, address)
        }
    };
    (vec![server], address)
}

fn node_server(world: &World, file: &str) -> (Process, String) {
    let script = format!("{}/tests/servers/{file}", env!("CARGO_MANIFEST_DIR"));
    let server = Process::start(node(world).arg(script));
    let address = format!("127.0.0.1:{}", server.announced("listening on"));
    (server, address)
}

fn database(world: &World) -> (Process, String) {
    let (server, address) = postgresql(world, &[], |_| {});
    until("PostgreSQL responds", WITHIN, || {
        let mut command = world.of("psql");
        command.args(["-XAtc", "SELECT 1", &format!("postgres://me@{address}/postgres")]);
        printed(command)
    });
    (server, address)
}

/// Runs the cases at the same time, each against its server, and returns their summaries. Asserts
/// that exactly the cases with a healthy relay pass.
fn run_cases(world: &World, cases: &[(Case, String)]) -> Vec<Value> {
    let mut runs = Vec::new();
    for (number, (case, server)) in cases.iter().enumerate() {
        let start = if case.protocol == "udp" { Relay::udp } else { Relay::tcp };
        let relay = start(server.parse().unwrap(), case.silent_after);
        let test = case.test.replace("RELAY", &relay.address.to_string()).replace("SERVER", server);

        let mut command = world.command();
        command.arg("run").arg(world.write(&format!("{number}.yaml"), test));
        command.args(["--force", "--out", &format!("json={number}.json")]);
        runs.push((case, relay, Process::start(&mut command)));
    }

    let mut summaries = Vec::new();
    for (number, (case, relay, process)) in runs.into_iter().enumerate() {
        let ended = process.end(2 * WITHIN);
        let context = format!("{}: {ended}", case.protocol);
        let is_healthy = case.silent_after.is_none();
        assert_eq!(relay.has_dropped_data(), !is_healthy, "{context}");
        assert_eq!(ended.status.success(), is_healthy, "{context}");

        let json = std::fs::read(world.path(&format!("{number}.json"))).unwrap();
        let summary: Value = serde_json::from_slice(&json).unwrap();
        assert!(outcomes(&summary).contains_key("ok"), "nothing succeeded for {context}");
        summaries.push(summary);
    }
    summaries
}

#[needs(
    "chromium",
    "dnsmasq",
    "mosquitto",
    "nats-server",
    "node",
    "npm:@modelcontextprotocol/sdk",
    "npm:graphql-yoga",
    "npm:socket.io",
    "openssl",
    "postgresql:initdb",
    "psql",
    "python:OpenSSL",
    "python:aiosmtpd",
    "python:confluent_kafka",
    "python:pyftpdlib",
    "rabbitmq-server",
    "scp",
    "ssh-keygen",
    "sshd"
)]
#[test]
fn no_protocol_passes_against_a_server_that_goes_silent() {
    let world = browser::set_up(World::quiet());
    world.write("echo.proto", include_str!("../../../../../examples/echo.proto"));
    world.write("echo.py", include_str!("../../../../../examples/plugins/echo.py"));
    let sshd = files::Sshd::start(&world);
    let key = Value::from(std::fs::read_to_string(world.path("ed25519")).unwrap()).to_string();

    let mut servers = Vec::new();
    let mut cases = Vec::new();
    let registered = hyperscale_protocols::ALL.specs().map(|spec| spec.key.name);
    for protocol in registered.chain(["http", "sse"]) {
        let mut case = request_case(protocol);
        case.test = case.test.replace("USER", &sshd.user).replace("KEY", &key);
        let (processes, address) = match protocol {
            "sftp" | "scp" => (Vec::new(), sshd.address.clone()),
            _ => start_server(&world, protocol),
        };
        servers.extend(processes);
        cases.push((case, address));
    }

    // With all at once, a cold server might not answer even once before its silence.
    for batch in cases.chunks(6) {
        run_cases(&world, batch);
    }
}

#[needs(
    "mosquitto",
    "nats-server",
    "node",
    "npm:socket.io",
    "python:confluent_kafka",
    "rabbitmq-server"
)]
#[test]
fn delivery_times_pass_only_if_the_messages_keep_arriving() {
    let world = World::quiet();
    let mut servers = Vec::new();
    let mut cases = Vec::new();
    let mut metric_names = Vec::new();
    for spec in hyperscale_protocols::ALL.specs() {
        let Some(time) = spec.metrics.iter().find(|metric| metric.depends_on_delivery) else {
            continue;
        };
        let (processes, address) = start_server(&world, spec.key.name);
        servers.extend(processes);
        for silent_after in [None, Some(Duration::from_secs(5))] {
            cases.push((delivery_case(spec.key.name, time.name, silent_after), address.clone()));
            metric_names.push(time.name);
        }
    }

    let summaries = run_cases(&world, &cases);

    for (((case, _), summary), name) in cases.iter().zip(&summaries).zip(metric_names) {
        let thresholds = summary["thresholds"].to_string();
        assert!(metric(summary, name, "count") > Some(0.0), "{}", case.protocol);
        assert_eq!(
            thresholds.contains("undelivered messages"),
            case.silent_after.is_some(),
            "{}: {thresholds}",
            case.protocol
        );
    }
}
