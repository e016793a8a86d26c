//! Protocols besides HTTP, against servers that count what they get.

use std::io::{BufRead as _, BufReader};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{SinkExt as _, StreamExt as _};
use tokio::net::UdpSocket;
use tokio_tungstenite::tungstenite::Message;

use super::async_servers::async_server;
use super::*;

/// Counts what servers receive.
#[derive(Debug, Clone, Default)]
struct Received {
    connections: Arc<AtomicU64>,
    messages: Arc<AtomicU64>,
}

impl Received {
    fn counts(&self) -> (u64, u64) {
        (self.connections.load(Ordering::SeqCst), self.messages.load(Ordering::SeqCst))
    }
}

/// Greets, then answers each message with `noise` and with the message itself.
fn websocket_server(world: &World) -> (MockServer, Received) {
    let received = Received::default();
    let counts = received.clone();
    let server = async_server(world, move |stream| echo_messages(stream, counts.clone()));
    (server, received)
}

async fn echo_messages(stream: tokio::net::TcpStream, counts: Received) {
    let mut socket = tokio_tungstenite::accept_async(stream).await.unwrap();
    counts.connections.fetch_add(1, Ordering::SeqCst);
    socket.send(Message::text("welcome")).await.unwrap();

    while let Some(Ok(message)) = socket.next().await {
        if message.is_text() || message.is_binary() {
            counts.messages.fetch_add(1, Ordering::SeqCst);
            socket.send(Message::text("noise")).await.unwrap();
            socket.send(message).await.unwrap();
        }
    }
}

#[test]
fn websocket_connections_stay_open_between_steps() {
    let world = World::new();
    let (server, received) = websocket_server(&world);
    let text = r#"
workflows:
  main:
    load: { vus: 3, iterations: 4 }
    each_vu:
      setup:
        - { name: open, websocket: { connect: SERVER, headers: { x-user: "${vu.id}" } } }
        - { name: greeting, websocket: { expect: welcome } }
      teardown: [ { name: bye, websocket: { close: true } } ]
    steps:
      - name: talk
        websocket: { send: '{"user":${vu.id},"n":${vu.iteration}}', expect: '"user"' }
        check: [ json("$.user") == vu.id ]
        capture: { n: { json: $.n } }
      - { name: again, websocket: { send: "n ${n}" } }
"#
    .replace("SERVER", &format!("ws://{}/chat", server.address()));

    let observed = world.run_with(compile_work(&world, &text), |_| {});

    let outcomes = observed.figures.outcomes();
    assert_eq!(outcomes[Outcome::Ok], 3 * (2 + 1 + 4 * 2), "{:?}", errors(&observed));
    assert_eq!(outcomes.total(), outcomes[Outcome::Ok]);
    assert_eq!(received.counts(), (3, 3 * 4 * 2), "one connection each, every message arrives");
    let values: Vec<_> =
        observed.figures.series.iter().map(|(key, _)| key.metric.as_str()).collect();
    assert!(values.contains(&"websocket_received"), "{values:?}");
}

#[test]
fn a_websocket_server_that_refuses_or_is_silent_is_a_failure_with_its_reason() {
    let world = World::new();
    let (server, _) = websocket_server(&world);
    let text = r#"
target: TARGET
workflows:
  main:
    load: { vus: 1, iterations: 1 }
    steps:
      - { name: early, websocket: { send: hello } }
      - { name: no_websocket, websocket: { connect: "HTTP/status/404" } }
      - { name: open, websocket: { connect: SERVER } }
      - { name: silent, timeout: 100ms, websocket: { expect: "never said" } }
"#
    .replace("SERVER", &format!("ws://{}/chat", server.address()))
    .replace("HTTP", &world.url.replace("http", "ws"));

    let observed = world.run_with(compile_work(&world, &text), |_| {});

    let outcomes = observed.figures.outcomes();
    for outcome in [Outcome::Connect, Outcome::Http4xx, Outcome::Ok, Outcome::Timeout] {
        assert_eq!(outcomes[outcome], 1, "{outcome:?}: {:?}", errors(&observed));
    }
}

#[test]
fn tcp_and_udp_send_and_read_what_the_test_says() {
    let world = World::new();
    let received = Received::default();
    let counts = received.clone();
    let tcp = MockServer::raw(move |stream| {
        counts.connections.fetch_add(1, Ordering::SeqCst);
        for line in BufReader::new(&stream).lines() {
            line?;
            counts.messages.fetch_add(1, Ordering::SeqCst);
            // In pieces that split the terminator of the response.
            for piece in [&b"+PO"[..], b"NG\r", b"\n"] {
                (&stream).write_all(piece)?;
                std::thread::sleep(Duration::from_millis(1));
            }
        }
        Ok(())
    });
    let udp = world.runtime.block_on(UdpSocket::bind("127.0.0.1:0")).unwrap();
    let addresses = (tcp.address(), udp.local_addr().unwrap());
    let counts = received.clone();
    world.runtime.spawn(async move {
        let mut buffer = [0; 1_000];
        while let Ok((read, from)) = udp.recv_from(&mut buffer).await {
            counts.messages.fetch_add(1, Ordering::SeqCst);
            udp.send_to(&buffer[..read], from).await.unwrap();
        }
    });
    let text = r#"
workflows:
  main:
    load: { vus: 2, iterations: 5 }
    steps:
      - { name: ping, tcp: { to: "TCP", send: "PING\r\n", until: "\r\n" }, check: [ 'body == "+PONG\r\n"' ] }
      - { name: bytes, tcp: { to: "TCP", send: "PING\r\n", bytes: 7, close: true } }
      - { name: datagram, udp: { to: "UDP", send: "n${vu.id}", reply: true }, check: [ 'body == "n" + string(vu.id)' ] }
"#
    .replace("TCP", &addresses.0.to_string())
    .replace("UDP", &addresses.1.to_string());

    let observed = world.run_with(compile_work(&world, &text), |_| {});

    let outcomes = observed.figures.outcomes();
    assert_eq!(outcomes[Outcome::Ok], 2 * 5 * 3, "{:?}", errors(&observed));
    assert_eq!(received.counts(), (2 * 5, 2 * 5 * 3));
}

#[test]
fn denied_targets_apply_to_every_protocol() {
    let mut world = World::new();
    world.config.targets.deny = vec!["127.0.0.1".parse().unwrap()];
    for step in [
        "get: 'http://127.0.0.1:9/'",
        "get: 'https://127.0.0.1:9/'",
        "websocket: { connect: 'ws://127.0.0.1:9/' }",
        "tcp: { to: '127.0.0.1:9', send: x }",
        "udp: { to: '127.0.0.1:9', send: x }",
        "grpc: { url: 'http://127.0.0.1:9', call: by.Reflection/Get }",
        "grpc: { url: 'http://127.0.0.1:9', call: grpc.health.v1.Health/Watch, open: true }",
        "redis: { to: '127.0.0.1:9', command: [ PING ] }",
        "llm: { url: 'http://127.0.0.1:9/v1', model: m, prompt: p }",
        "sql: { url: 'postgres://u@127.0.0.1:9/d', query: SELECT 1 }",
        "sql: { url: 'mysql://u@127.0.0.1:9/d', query: SELECT 1 }",
        "kafka: { url: 'kafka://127.0.0.1:9', publish: a, send: x }",
        "mqtt: { url: 'mqtt://127.0.0.1:9', publish: a, send: x }",
        "nats: { url: 'nats://127.0.0.1:9', publish: a, send: x }",
        "amqp: { url: 'amqp://127.0.0.1:9', publish: a, send: x }",
    ] {
        let protocol = hyperscale_protocols::ALL.find(step.split(':').next().unwrap());
        if protocol.is_some_and(|protocol| protocol.unavailable_reason().is_some()) {
            continue;
        }
        let text = format!("workflows: {{ main: {{ load: once, steps: [ {step} ] }} }}");

        let observed = world.run_with(compile_work(&world, &text), |_| {});

        let errors = errors(&observed);
        assert!(matches!(errors[..], [error] if error.contains("--deny-target")), "{errors:?}");
        assert_eq!(observed.figures.requests(), 0, "{step}");
        assert_eq!(counts(&observed).missing_for(LoadCause::TargetDenied), 1, "{step}");
    }
}

#[test]
fn an_smtp_session_that_has_expired_fails_one_request() {
    let world = World::new();
    let server = MockServer::raw(|mut stream| {
        stream.write_all(b"220 ready\r\n")?;
        let mut has_expired = false;
        for line in std::io::BufRead::lines(std::io::BufReader::new(stream.try_clone()?)) {
            let line = line?;
            has_expired |= line == ".";
            let reply = match line.split(' ').next() {
                Some("MAIL") if has_expired => "530 log in again\r\n",
                Some("DATA") => "354 go on\r\n",
                Some("EHLO" | "MAIL" | "RCPT" | "RSET" | "QUIT" | ".") => "250 ok\r\n",
                _ => continue,
            };
            stream.write_all(reply.as_bytes())?;
        }
        Ok(())
    });
    let text = r#"
workflows:
  main:
    load: { vus: 1, iterations: 3 }
    steps:
      - smtp: { url: "smtp://ADDRESS", from: a@a.test, to: b@a.test, text: a }
"#
    .replace("ADDRESS", &server.address().to_string());

    let observed = world.run_with(compile_work(&world, &text), |_| {});

    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 2, "{:?}", errors(&observed));
}

#[test]
fn a_redis_server_that_closes_idle_connections_costs_no_request() {
    let world = World::new();
    let server = MockServer::raw(|mut stream| {
        let mut command = [0; 14];
        stream.read_exact(&mut command)?;
        if command.starts_with(b"*2") {
            // `CLUSTER SLOTS` has twice the length of the `PING` that follows it.
            stream.read_exact(&mut command)?;
            stream.write_all(b"-ERR no cluster\r\n")?;
            stream.read_exact(&mut command)?;
        }
        stream.write_all(b"+PONG\r\n")
    });
    let text = r#"
workflows:
  main:
    load: { vus: 1, iterations: 2 }
    steps: [ { redis: { to: "ADDRESS", command: [ PING ] } }, { pause: 1s } ]
"#
    .replace("ADDRESS", &server.address().to_string());

    let observed = world.run_with(compile_work(&world, &text), |_| {});

    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 2, "{:?}", errors(&observed));
}

/// A test whose plug-in is this shell script.
fn plugin(world: &World, script: &str, call: &str) -> Work {
    let mut work = compile_work(
        world,
        &format!(
            "workflows:\n  main:\n    load: {{ vus: 1, iterations: 3 }}\n    steps: [ {{ plugin: {{ run: \
             plugins/echo.py, call: {call} }}, timeout: 5s }} ]\n"
        ),
    );
    let script = format!("#!/bin/sh\n{script}\n");
    work.blobs.values_mut().for_each(|bytes| *bytes = script.clone().into());
    work
}

#[cfg(feature = "slow-tests")]
#[cfg(unix)]
#[test]
fn a_plug_in_that_fails_says_how_and_is_started_again() {
    let mut world = World::new();
    world.config.plugins = vec![PluginRule::All];
    let answers = r#"echo '{"keys":["say"]}'; while read line; do"#;
    for (script, call, expected) in [
        (
            "echo oh no >&2; exit 3",
            "{ say: x }",
            "`plugins/echo.py` ended at once (exit status: 3): oh no",
        ),
        (
            "echo hello",
            "{ say: x }",
            "must first write a line such as `{\"keys\":[\"say\"]}`, and wrote `hello`",
        ),
        (&format!("{answers} echo; done"), "{ say: x }", "wrote an invalid response"),
        (
            &format!("{answers} exit 0; done"),
            "{ say: x }",
            "`plugins/echo.py` ended (exit status: 0)",
        ),
        (&format!("{answers} :; done"), "{ shout: x }", "no key `shout`; it has `say`"),
        (
            r#"echo '{"needs_protocol":2,"keys":{"of":"another shape"}}'; read line"#,
            "{ say: x }",
            "needs version 2 of the plug-in protocol, but this Hyperscale has version 1; upgrade",
        ),
        (
            r#"echo '{"needs_protocol":"1"}'; read line"#,
            "{ say: x }",
            "wrote an invalid `needs_protocol`",
        ),
    ] {
        let observed = world.run_with(plugin(&world, script, call), |_| {});

        let outcomes = observed.figures.outcomes();
        assert_eq!((outcomes.total(), outcomes[Outcome::Ok]), (3, 0), "{script}: {outcomes:?}");
        let errors = errors(&observed);
        assert!(errors.iter().all(|error| error.contains(expected)), "{script}: {errors:?}");
    }
}

#[cfg(unix)]
#[test]
fn a_plug_in_runs_with_the_version_that_it_is_offered_or_without_any() {
    let mut world = World::new();
    world.config.plugins = vec![PluginRule::All];
    let offered = r#"{\"needs_protocol\":$HYPERSCALE_PLUGIN_PROTOCOL}"#;
    for first in [offered, r#"{\"version\":7,\"protocol\":\"mqtt\"}"#] {
        let script = format!(
            r#"echo "{first}"; for id in 0 1 2; do read line; echo "{{\"id\":$id}}"; done; read end"#
        );

        let observed = world.run_with(plugin(&world, &script, "{}"), |_| {});

        assert_eq!(observed.figures.outcomes()[Outcome::Ok], 3, "{first}: {:?}", errors(&observed));
    }
}

#[cfg(unix)]
#[test]
fn the_latency_that_a_plug_in_reports_is_recorded() {
    let mut world = World::new();
    world.config.plugins = vec![PluginRule::All];
    // Numbers of calls begin at 0.
    let script = r#"echo '{}'; n=0
while read line; do
  case "$line" in *'"end"'*) exit 0;; esac
  sleep 0.05; echo "{\"id\":$n,\"us\":2000,\"sent\":7,\"received\":9,\"status\":3}"; n=$((n + 1))
done"#;

    let observed = world.run_with(plugin(&world, script, "{}"), |_| {});

    let outcomes = observed.figures.outcomes();
    assert_eq!((outcomes.total(), outcomes[Outcome::Ok]), (3, 3), "{:?}", errors(&observed));
    let step = observed.figures.step(StepIndex(0)).unwrap();
    let latency = step.latency.max().max(step.first_byte.max());
    let lag = observed.figures.lag.max();
    assert!(latency < Duration::from_millis(10), "{latency:?}");
    assert!(lag >= Duration::from_millis(40), "the delay counts as generator lag: {lag:?}");
}

#[test]
#[should_panic(expected = "--allow-plugin")]
fn a_worker_runs_only_plug_ins_that_its_operator_allows() {
    let world = World::new();

    world.run_with(plugin(&world, "echo '{}'", "{}"), |_| {});
}

#[test]
fn the_example_of_each_protocol_works_with_the_target() {
    let specs = hyperscale_protocols::ALL.specs();
    for spec in specs.filter(|spec| spec.key.name != "plugin" && spec.example.contains(":8080")) {
        example_works(spec.key.name, spec.example);
    }
}

fn example_works(name: &str, example: &str) {
    let mut world = World::new();
    world.config.plugins = vec![PluginRule::All];
    let text = example.replace("127.0.0.1:8080", world.url.trim_start_matches("http://"));
    let text = text.replace("duration: 1m", "duration: 500ms");

    let observed = world.run_with(compile_work(&world, &text), |_| {});

    let outcomes = observed.figures.outcomes();
    assert!(outcomes.total() >= 50, "{name}: {outcomes:?}");
    assert_eq!(outcomes[Outcome::Ok], outcomes.total(), "{name}: {:?}", errors(&observed));
    let stats = world.target.stats();
    let messages = if name == "llm" { stats.requests } else { stats.messages };
    // Opening and closing a connection are requests too.
    let others = if name == "websocket" { 2 * 50 } else { 0 };
    assert_eq!(messages, outcomes.total() - others, "{name}");
}

fn run_once(world: &World, steps: &str) -> Observed {
    let text = format!("workflows: {{ main: {{ load: once, steps: [ {steps} ] }} }}");
    world.run_with(compile_work(world, &text), |_| {})
}

#[test]
fn a_websocket_step_neither_takes_an_old_message_nor_sends_on_a_closed_connection() {
    let world = World::new();
    let server = async_server(&world, |stream| async move {
        let mut socket = tokio_tungstenite::accept_async(stream).await.unwrap();
        // In one write, so that the second is there once the first is.
        socket.feed(Message::text("welcome")).await.unwrap();
        socket.send(Message::text("x".repeat(5_000))).await.unwrap();
        socket.next().await.unwrap().unwrap();
        socket.close(None).await.unwrap();
        std::future::pending::<()>().await;
    });
    let text = "
workflows:
  main:
    load: once
    steps:
      - { name: a, websocket: { connect: 'ws://SERVER' } }
      - { name: b, websocket: { expect: welcome } }
      - { name: c, websocket: { send: x, expect: x } }
      - { name: d, websocket: { send: x } }
"
    .replace("SERVER", &server.address().to_string());

    let observed = world.run_with(compile_work(&world, &text), |_| {});

    let outcomes = observed.figures.outcomes();
    assert_eq!(outcomes[Outcome::Ok], 2, "{:?}", errors(&observed));
    assert_eq!(outcomes[Outcome::Reset], 2, "{:?}", errors(&observed));
    assert_eq!(server.connection_count(), 1);
}

#[test]
fn a_tcp_step_leaves_the_rest_for_the_next() {
    let world = World::new();
    let steps = r#"{ name: a, tcp: { to: 'TO', send: "PING one\n", bytes: 5 }, check: 'body == "PING "' },
        { name: b, tcp: { to: 'TO', until: "\n" }, timeout: 5s, check: 'body == "one\n"' }"#;

    let observed = run_once(&world, &steps.replace("TO", world.url.trim_start_matches("http://")));

    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 2, "{:?}", errors(&observed));
}
