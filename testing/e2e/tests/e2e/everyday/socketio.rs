//! Socket.IO and heartbeats, against the `socket.io` server.

use hyperscale_test_requires::needs;
use hyperscale_testkit::World;

use super::Server;

const ONCE: &str = "{ vus: 2, iterations: 1 }";
const CONNECT: &str = "- { name: in, socketio: { connect: /chat, auth: { token: t } } }";

#[needs("node", "npm:socket.io")]
#[test]
fn each_message_of_a_chat_is_acknowledged_and_timed_at_the_other_vus() {
    let world = World::new();
    let server = Server::start(&world, "socket_io.cjs");

    // No VU speaks before all are there, or leaves before it has heard all.
    let run = server.run_steps("{ vus: 3, iterations: 1 }", &format!(r#"{CONNECT}
- set: {{ there: 0 }}
- while: {{ condition: there < 3, steps: [ {{ pause: 300ms }}, {{ name: size, socketio: {{ emit: size, ack: true }}, capture: {{ there: {{ json: $ }} }} }} ] }}
- {{ name: say, socketio: {{ emit: say, data: {{ text: "${{stamp()}}" }}, ack: true }}, check: json("$.ok") }}
- repeat: {{ times: 3, steps: [ {{ name: hear, socketio: {{ expect: message }}, check: json("$.text").size() > 0 }} ] }}
- {{ name: out, socketio: {{ close: true }} }}"#));

    run.ended.expect(0);
    server.has_logged(&[
        ("connected", 3),
        ("said", 3),
        ("heartbeat", 3),
        ("gone: client namespace disconnect", 3),
    ]);
    assert_eq!((run.counts()["socketio_received"], run.counts()["socketio_delivery"]), (9, 6));
}

#[needs("node", "npm:socket.io")]
#[test]
fn a_vu_has_a_connection_for_each_namespace() {
    let world = World::new();
    let server = Server::start(&world, "socket_io.cjs");

    let run = server.run_steps(ONCE, &format!(r#"{CONNECT}
- {{ name: main, socketio: {{ connect: / }}, auth: {{ basic: {{ user: a, password: "${{vu.iteration}}" }} }} }}
- {{ name: last, socketio: {{ emit: where, ack: true }}, check: 'json("$") == ["main", "Basic YTow"]' }}
- {{ name: named, socketio: {{ emit: where, ack: true, namespace: /chat }}, check: 'json("$") == "chat"' }}"#));

    run.expect(0, &["in ok 2", "main ok 2", "last ok 2", "named ok 2"]);
}

#[needs("node", "npm:socket.io")]
#[test]
fn refusals_silence_and_lost_connections_are_failures() {
    let world = World::new();
    let server = Server::start(&world, "socket_io.cjs");

    let run = server.run_steps(
        ONCE,
        &format!(
            r"- {{ name: bad, socketio: {{ connect: /chat, auth: {{ token: bad }} }} }}
- {{ name: none, socketio: {{ connect: /none }} }}
{CONNECT}
- {{ name: ignored, timeout: 2s, socketio: {{ emit: ignore, expect: message }} }}
- {{ name: kicked, socketio: {{ emit: kick, ack: true }} }}
{CONNECT}
- {{ name: cut, socketio: {{ emit: cut }} }}
- pause: 2s
- {{ name: out, socketio: {{ close: true }} }}"
        ),
    );

    run.expect(
        99,
        &[
            "bad connect 2",
            "none connect 2",
            "in ok 4",
            "ignored timeout 2",
            "kicked reset 2",
            "cut ok 2",
            "out reset 2",
        ],
    );
    ["wrong token", "Invalid namespace", "busy"].into_iter().for_each(|words| run.says(words));
    server.has_logged(&[
        ("refused", 2),
        ("connected", 4),
        ("ignored", 2),
        ("gone: server namespace disconnect", 2),
        ("gone: transport close", 2),
    ]);
}

/// The frames of Socket.IO, written out.
fn frames(path: &str, keys: &str, steps: &str) -> String {
    format!(
        r#"- {{ name: open, websocket: {{ connect: "{path}?EIO=4&transport=websocket", {keys} }} }}
- {{ name: hello, websocket: {{ expect: '"sid"' }} }}
- {{ name: join, websocket: {{ send: '40/chat,{{"token":"t"}}', expect: 40/chat }} }}
{steps}
- {{ name: close, websocket: {{ close: true }} }}"#
    )
}

#[needs("node", "npm:socket.io")]
#[test]
fn a_websocket_that_is_dropped_for_its_heartbeat_fails() {
    let world = World::new();
    let server = Server::start(&world, "socket_io.cjs");

    let run = server.run_steps(ONCE, &frames("/strict/", "", "- pause: 3s"));

    run.ended.expect(99);
    assert_eq!(run.summary["steps"][3]["totals"]["failed"], 2, "{}", run.ended);
}

#[needs("node", "npm:socket.io")]
#[test]
fn a_websocket_answers_heartbeats_and_keeps_what_it_skips() {
    let world = World::new();
    let server = Server::start(&world, "socket_io.cjs");
    let steps = r#"- pause: 1s
- name: say
  websocket: { send: '42/chat,1["say","hi"]', expect: "43/chat,1" }
  capture: { ack: { regex: '\[.*' } }
- assert: json_decode(ack)[0].ok
- { name: broadcast, websocket: { expect: '"message"' } }
- { name: never, timeout: 2s, websocket: { send: '42/chat,["ignore"]', expect: welcome } }"#;

    let run = server.run_steps(
        "once",
        &frames("/socket.io/", "keep: true, heartbeat: { on: '2', send: '3' }", steps),
    );

    run.expect(
        99,
        &[
            "open ok 1",
            "hello ok 1",
            "join ok 1",
            "say ok 1",
            "broadcast ok 1",
            "never timeout 1",
            "close ok 1",
        ],
    );
    run.says(r#"42/chat,["notice","busy"]"#);
    server.has_logged(&[("heartbeat", 1)]);
    assert_eq!(run.counts()["websocket_received"], 5);
}
