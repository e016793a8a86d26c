use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;

use hyperscale_mock_server::{MockServer, Request};
use hyperscale_model::Outcome;
use hyperscale_protocol::websocket::accept_of;
use serde_json::json;
use url::Url;

use super::TestVu;
use crate::http::cookie::Site;
use crate::{GRAPHQL_WS, GRPC, SOCKETIO, WEBSOCKET};

const ENGINE_GREETING: &str = r#"0{"pingInterval":60000,"pingTimeout":60000}"#;
const ESCAPED_TEXT: &str = r#""Gr\u00fc\u00dfe""#;
/// The first byte of a frame that holds a whole text message.
const TEXT_FRAME: u8 = 0x81;

/// Starts a WebSocket server that answers each message with the messages from `reply`. A message
/// with the word `crash` breaks the connection.
fn socket_server(greeting: Option<&'static str>, reply: fn(&str) -> Vec<String>) -> MockServer {
    MockServer::raw(move |mut stream| {
        let request = Request::read_head(&mut stream)?.unwrap();
        let accept = accept_of(request.header("sec-websocket-key").unwrap());
        write!(stream, "HTTP/1.1 101 OK\r\nupgrade: websocket\r\nconnection: upgrade\r\n")?;
        if let Some(name) = request.header("sec-websocket-protocol") {
            write!(stream, "sec-websocket-protocol: {name}\r\n")?;
        }
        write!(stream, "sec-websocket-accept: {accept}\r\n\r\n")?;
        stream.write_all(&greeting.map(text_frame).unwrap_or_default())?;

        while let Some(message) = read_short_text(&mut stream)?
            && !message.contains("crash")
        {
            let frames: Vec<u8> =
                reply(&message).iter().flat_map(|text| text_frame(text)).collect();
            stream.write_all(&frames)?;
        }
        Ok(())
    })
}

fn text_frame(text: &str) -> Vec<u8> {
    let length = match u8::try_from(text.len()) {
        Ok(length @ ..126) => vec![length],
        _ => [127].into_iter().chain((text.len() as u64).to_be_bytes()).collect(),
    };
    [TEXT_FRAME].into_iter().chain(length).chain(text.bytes()).collect()
}

/// Reads a masked frame of up to 125 bytes. Returns `None` if it is not text.
fn read_short_text(stream: &mut TcpStream) -> io::Result<Option<String>> {
    let mut head = [0_u8; 6];
    stream.read_exact(&mut head)?;
    let [kind, length, mask @ ..] = head;

    let mut data = vec![0_u8; usize::from(length & 0x7f)];
    stream.read_exact(&mut data)?;
    let text = data.iter().zip(mask.iter().cycle()).map(|(byte, mask)| char::from(byte ^ mask));
    Ok((kind == TEXT_FRAME).then(|| text.collect()))
}

fn websocket_server() -> MockServer {
    socket_server(None, |message| match message {
        "burst" => (0..3_000).map(|number| format!("<{number}>")).collect(),
        _ => vec![ESCAPED_TEXT.to_owned()],
    })
}

fn socketio_server() -> MockServer {
    socket_server(Some(ENGINE_GREETING), |message| match message {
        "40" => vec!["40{}".to_owned()],
        r#"420["big"]"# => {
            let large = "x".repeat(1_200_000);
            vec![format!(r#"42["snapshot","{large}"]"#), format!(r#"430["{large}"]"#)]
        }
        _ => vec![format!(r#"42["said",{ESCAPED_TEXT}]"#)],
    })
}

fn graphql_server() -> MockServer {
    socket_server(None, |message| {
        let message: serde_json::Value = serde_json::from_str(message).unwrap();
        let id = &message["id"];
        match message["type"].as_str() {
            Some("connection_init") => vec![r#"{"type":"connection_ack"}"#.to_owned()],
            Some("subscribe") => vec![
                format!(
                    r#"{{"id":{id},"type":"next","payload":{{"data":{{"a":{ESCAPED_TEXT}}}}}}}"#
                ),
                format!(r#"{{"id":{id},"type":"complete"}}"#),
            ],
            _ => Vec::new(),
        }
    })
}

fn socket_url(server: &MockServer) -> String {
    format!("ws://{}/", server.address())
}

#[tokio::test(flavor = "local")]
async fn a_closed_graphql_connection_fails_one_step() {
    let server = graphql_server();
    let step = |query: &str| json!({ "url": server.url(), "query": query });
    let mut vu = TestVu::new(&GRAPHQL_WS);

    let outcomes = [vu.step(step("{ crash }")).await, vu.step(step("{ a }")).await];
    vu.close().await;

    assert_eq!(outcomes, [Outcome::Reset, Outcome::Ok]);
    assert_eq!(vu.late_failures.get(), 0);
}

#[tokio::test(flavor = "local")]
async fn another_login_cookie_gets_another_graphql_connection() {
    let server = graphql_server();
    let url = Url::parse(&server.url()).unwrap();
    let mut vu = TestVu::new(&GRAPHQL_WS);

    let mut connections = Vec::new();
    for cookie in ["sid=ann", "AWSALB=1", "sid=bob"] {
        vu.sessions.jar().receive(Site::new(&url, &[]), cookie.as_bytes());
        vu.step(json!({ "url": server.url(), "query": "{ a }" })).await;
        connections.push(server.connection_count());
    }

    assert_eq!(connections, [1, 1, 2]);
}

#[tokio::test(flavor = "local")]
async fn a_subscription_waits_for_decoded_text() {
    let server = graphql_server();
    let mut vu = TestVu::new(&GRAPHQL_WS);

    let outcome = vu.step(json!({ "url": server.url(), "query": "{ a }", "until": "Grüße" })).await;

    assert_eq!(outcome, Outcome::Ok);
}

#[tokio::test(flavor = "local")]
async fn a_step_finds_an_escaped_message_and_one_that_overflows_the_queue() {
    let cases = [
        (&WEBSOCKET, websocket_server(), json!({ "send": "hi", "expect": "Grüße" })),
        (&WEBSOCKET, websocket_server(), json!({ "send": "burst", "expect": "<0>" })),
        (&SOCKETIO, socketio_server(), json!({ "emit": "a", "expect": "said", "containing": "ü" })),
        (&SOCKETIO, socketio_server(), json!({ "emit": "big", "ack": true, "expect": "snapshot" })),
    ];
    for (protocol, server, step) in cases {
        let mut vu = TestVu::new(protocol);
        vu.step(json!({ "connect": socket_url(&server) })).await;

        assert_eq!(vu.step(step.clone()).await, Outcome::Ok, "{step}");
    }
}

#[tokio::test(flavor = "local")]
async fn a_connection_from_the_setup_is_reopened_unless_it_had_state() {
    let cases = [
        (&WEBSOCKET, websocket_server(), "send", "Gr"),
        (&SOCKETIO, socketio_server(), "emit", "said"),
    ];
    for (protocol, server, send_key, reply) in cases {
        for (logs_in, after_crash) in [(false, Outcome::Ok), (true, Outcome::Reset)] {
            let step = |text: &str| json!({ send_key: text, "expect": reply });
            let mut vu = TestVu::new(protocol);
            vu.step(json!({ "connect": socket_url(&server) })).await;
            if logs_in {
                vu.step(step("login")).await;
            }
            vu.sessions.others.end_setup(true);

            for _ in 0..2 {
                assert_eq!(vu.step(step("crash")).await, Outcome::Reset, "{send_key}");
                assert_eq!(vu.step(step("hello")).await, after_crash, "{send_key}");
            }
            assert_eq!(vu.late_failures.get(), 0);
        }
    }
}

#[tokio::test(flavor = "local")]
async fn a_grpc_stream_from_the_setup_is_reopened() {
    let server = MockServer::raw(|mut stream| stream.read_exact(&mut [0]));
    let mut vu = TestVu::new(&GRPC);
    let open = json!({ "url": server.url(), "call": "grpc.health.v1.Health/Watch", "open": true });
    assert_eq!(vu.step(open).await, Outcome::Ok);
    vu.sessions.others.end_setup(true);
    assert_ne!(vu.step(json!({ "expect": "SERVING" })).await, Outcome::Ok);
    let connections = server.connection_count();

    vu.step(json!({ "expect": "SERVING" })).await;

    assert!(server.connection_count() > connections);
}
