//! Servers that let every call time out, and either respond to control frames or are dead.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Request};
use hyperscale_protocol::Registered;
use hyperscale_protocol::websocket::accept_of;
use serde_json::{Value, json};

use super::TestVu;
use crate::{GRAPHQL_WS, GRPC};

/// The second call outlasts the time that a server has to show that it is alive.
const TIMEOUTS_MILLIS: [u64; 3] = [1_000, 2_100, 1_000];

fn serve_http2(mut stream: TcpStream, is_alive: bool) -> io::Result<()> {
    const SETTINGS: u8 = 4;
    const ACK: u8 = 1;

    let mut preface = [0_u8; 24];
    stream.read_exact(&mut preface)?;
    stream.write_all(&[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0])?;

    loop {
        let mut header = [0_u8; 9];
        stream.read_exact(&mut header)?;
        let [_, high, low, kind, flags, ..] = header;
        stream.read_exact(&mut vec![0; usize::from(u16::from_be_bytes([high, low]))])?;

        if is_alive && kind == SETTINGS && flags != ACK {
            stream.write_all(&[0, 0, 0, SETTINGS, ACK, 0, 0, 0, 0])?;
        }
    }
}

fn serve_graphql(mut stream: TcpStream, is_alive: bool) -> io::Result<()> {
    const PING: u8 = 0x89;
    const PONG: u8 = 0x8a;

    let request = Request::read_head(&mut stream)?.unwrap();
    let accept = accept_of(request.header("sec-websocket-key").unwrap());
    write!(stream, "HTTP/1.1 101 OK\r\nupgrade: websocket\r\nconnection: upgrade\r\n")?;
    write!(stream, "sec-websocket-protocol: graphql-transport-ws\r\n")?;
    write!(stream, "sec-websocket-accept: {accept}\r\n\r\n")?;
    stream.write_all(b"\x81\x19{\"type\":\"connection_ack\"}")?;

    loop {
        let mut header = [0_u8; 6];
        stream.read_exact(&mut header)?;
        let [kind, length, ..] = header;
        stream.read_exact(&mut vec![0; usize::from(length & 0x7f)])?;

        if is_alive && kind == PING {
            stream.write_all(&[PONG, 0])?;
        }
    }
}

async fn connections_after_timeouts(
    protocol: &'static Registered,
    mut step: Value,
    server: MockServer,
) -> usize {
    step["url"] = json!(server.url());
    let mut vu = TestVu::new(protocol);

    for timeout in TIMEOUTS_MILLIS.map(Duration::from_millis) {
        tokio::time::timeout(timeout, vu.step(step.clone())).await.unwrap_err();
    }
    server.connection_count()
}

#[tokio::test(flavor = "local")]
async fn only_a_dead_connection_is_replaced_after_a_timeout() {
    let grpc = |is_alive: bool| {
        let server = MockServer::raw(move |stream| serve_http2(stream, is_alive));
        connections_after_timeouts(&GRPC, json!({ "call": "grpc.health.v1.Health/Check" }), server)
    };
    let graphql = |is_alive: bool| {
        let server = MockServer::raw(move |stream| serve_graphql(stream, is_alive));
        connections_after_timeouts(&GRAPHQL_WS, json!({ "query": "{ a }" }), server)
    };

    let connections = tokio::join!(grpc(true), grpc(false), graphql(true), graphql(false));

    assert_eq!(connections, (1, 2, 1, 2));
}
