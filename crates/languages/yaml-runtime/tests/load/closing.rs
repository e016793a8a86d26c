//! A connection closes when it ends, although its VU is busy with something else.

use std::io::{self, BufRead as _, BufReader};
use std::net::{Shutdown, TcpStream};
use std::sync::{Mutex, mpsc};

use hyperscale_mock_server::discard_input;

use super::http1::{OK, Server, once};
use super::streams::{accept_websocket, answer_lines};
use super::*;

/// Only a test that fails waits this long.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs `steps` against a server that calls `serve` and then waits for the client to close. In
/// `steps`, `ADDRESS` is that server. The VU then waits for a second server, which responds once
/// the client has closed the connection.
#[track_caller]
fn assert_closed_after(
    settings: &str,
    steps: &str,
    serve: impl Fn(&mut TcpStream) -> io::Result<()> + Send + Sync + 'static,
) -> Observed {
    let (closed, closes) = mpsc::channel();
    let server = MockServer::raw(move |mut stream| {
        let end = serve(&mut stream).and_then(|()| discard_input(&stream));
        closed.send(end).map_err(io::Error::other)
    });

    // The second server speaks plain TCP, so that the HTTP settings do not apply to it.
    let closes = Mutex::new(closes);
    let witness = MockServer::raw(move |mut stream| {
        match closes.lock().unwrap().recv_timeout(CLOSE_TIMEOUT) {
            Ok(Ok(())) => writeln!(stream, "closed"),
            Ok(Err(error)) => writeln!(stream, "{error}"),
            Err(_) => writeln!(stream, "still open"),
        }
    });

    let steps = steps.replace("ADDRESS", &server.address().to_string());
    let wait = format!(
        r#"{{ name: wait, tcp: {{ to: '{}', until: "\n" }}, check: [ 'body.contains("closed")' ] }}"#,
        witness.address()
    );
    let observed =
        once(&format!("defaults: {{ http: {{ {settings} }} }}"), &format!("{steps}, {wait}"));

    let (_, waiting) = observed.figures.steps.last().unwrap();
    assert_eq!(waiting.outcomes[Outcome::Ok], 1, "{settings} {steps}: {:?}", errors(&observed));
    observed
}

const GET: &str = "get: 'http://ADDRESS/'";

fn respond(stream: &mut TcpStream, response: &[u8]) -> io::Result<Request> {
    let request = Request::read_head(stream)?.ok_or(io::ErrorKind::UnexpectedEof)?;
    stream.write_all(response)?;
    Ok(request)
}

#[test]
fn a_response_that_ends_its_connection_closes_it() {
    let responses: [&[u8]; 4] = [
        b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n",
        b"HTTP/1.1 404 Missing\r\nconnection: close\r\ncontent-length: 0\r\n\r\n",
        b"HTTP/1.0 200 OK\r\ncontent-length: 0\r\n\r\n",
        b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\nexcess",
    ];
    for response in responses {
        assert_closed_after("", GET, move |stream| respond(stream, response).map(drop));

        // A request on an open connection takes another path.
        assert_closed_after("", &format!("{GET}, {GET}"), move |stream| {
            respond(stream, OK)?;
            respond(stream, response).map(drop)
        });
    }
}

#[test]
fn the_close_of_an_idle_connection_is_answered() {
    let parallel = format!("parallel: [ {{ {GET} }} ]");
    for (settings, steps) in [("", GET), ("connections: pool", GET), ("", &parallel)] {
        assert_closed_after(settings, steps, |stream| {
            respond(stream, OK)?;
            stream.shutdown(Shutdown::Write)
        });
    }
}

#[test]
fn a_close_is_answered_after_the_sweep_has_found_the_connection_quiet() {
    let twice = format!("{GET}, pause: 200ms, {GET}");
    assert_closed_after("", &twice, |stream| {
        respond(stream, OK)?;
        respond(stream, OK)?;
        // The client makes no system call for a quiet connection, so there is nothing to wait for.
        std::thread::sleep(Duration::from_millis(200));
        stream.shutdown(Shutdown::Write)
    });
}

#[test]
fn a_connection_closes_when_it_reaches_a_time_limit() {
    for settings in ["idle: 100ms", "max_age: 100ms", "idle: 100ms, connections: pool"] {
        assert_closed_after(settings, GET, |stream| respond(stream, OK).map(drop));
    }
}

#[test]
fn a_connection_closes_after_its_last_request() {
    for settings in ["max_requests: 2", "max_requests: 2, connections: pool"] {
        assert_closed_after(settings, &format!("{GET}, {GET}"), |stream| {
            respond(stream, OK)?;
            respond(stream, OK).map(drop)
        });
    }
}

#[test]
fn only_the_last_request_of_a_connection_announces_the_close() {
    let server = Server::new(|_, stream| stream.write_all(OK).map(|()| true));
    let get = format!("get: 'http://{}/'", server.address);

    once("defaults: { http: { max_requests: 2 } }", &[&*get; 4].join(", "));

    assert_eq!(server.sent("connection"), ["", "close", "", "close"]);
}

#[test]
fn a_stream_that_the_step_has_left_is_closed() {
    const EVENTS: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\ndata: {}\n\n";
    for steps in [
        "{ get: 'http://ADDRESS/', events: { count: 1 } }",
        "{ llm: { url: 'http://ADDRESS/v1', model: m, prompt: p }, timeout: 200ms }",
        "{ mcp: { url: 'http://ADDRESS/', tool: t }, timeout: 200ms }",
    ] {
        assert_closed_after("", steps, |stream| respond(stream, EVENTS).map(drop));
    }
}

/// Starts HTTP/2, and responds only to the request with this stream ID.
fn respond_in_http2(stream: &mut TcpStream, stream_id: u8) -> io::Result<()> {
    const HEADERS: u8 = 1;
    const EMPTY_SETTINGS: &[u8] = b"\0\0\0\x04\0\0\0\0\0";
    const STATUS_200: u8 = 0x88;

    let mut preface = [0; 24];
    stream.read_exact(&mut preface)?;
    stream.write_all(EMPTY_SETTINGS)?;
    loop {
        // The frames of this client are shorter than 256 bytes.
        let mut header = [0; 9];
        stream.read_exact(&mut header)?;
        let [_, _, length, kind, .., id] = header;
        stream.read_exact(&mut vec![0; length.into()])?;
        if kind == HEADERS && id == stream_id {
            return stream.write_all(&[0, 0, 1, HEADERS, 5, 0, 0, 0, id, STATUS_200]);
        }
    }
}

#[test]
fn the_wait_for_an_http2_response_that_never_comes_is_not_idle_time() {
    let server = MockServer::raw(|mut stream| {
        respond_in_http2(&mut stream, 3)?;
        discard_input(&stream)
    });
    let get = format!("{{ get: 'http://{}/', timeout: 1500ms }}", server.address());

    let observed = once("defaults: { http: { version: '2', idle: 1s } }", &[&*get; 2].join(", "));

    assert_eq!(server.connection_count(), 1);
    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 1, "{:?}", errors(&observed));
}

#[test]
fn an_http2_connection_closes_at_its_limits_and_after_a_goaway() {
    const GOAWAY: &[u8] = b"\0\0\x08\x07\0\0\0\0\0\0\0\0\x01\0\0\0\0";
    for (limit, farewell) in
        [("idle: 100ms", &b""[..]), ("max_age: 100ms", b""), ("max_requests: 1", b""), ("", GOAWAY)]
    {
        assert_closed_after(&format!("version: '2', {limit}"), GET, move |stream| {
            respond_in_http2(stream, 1)?;
            stream.write_all(farewell)
        });
    }
}

#[test]
fn a_websocket_closes_when_the_server_ends_it() {
    const CLOSE_FRAME: &[u8] = b"\x88\x02\x03\xe8";
    let connect = "websocket: { connect: 'ws://ADDRESS' }";

    assert_closed_after("", connect, |stream| {
        accept_websocket(stream)?;
        stream.write_all(CLOSE_FRAME)
    });
    assert_closed_after("", connect, |stream| {
        accept_websocket(stream)?;
        stream.shutdown(Shutdown::Write)
    });
}

#[test]
fn a_websocket_that_a_step_replaces_sends_a_close_frame() {
    const CLOSE_OPCODE: u8 = 0x88;
    let connect = "websocket: { connect: 'ws://ADDRESS' }";

    assert_closed_after("", &format!("{connect}, {connect}"), |stream| {
        accept_websocket(stream)?;
        let mut opcode = [0];
        stream.read_exact(&mut opcode)?;
        assert_eq!(opcode, [CLOSE_OPCODE]);
        Ok(())
    });
}

#[test]
fn other_protocols_answer_the_close_of_an_idle_connection() {
    let tcp = "tcp: { to: 'ADDRESS', send: \"PING\\n\", until: \"\\n\", close: false }";
    let redis = "redis: { to: 'ADDRESS', command: [ PING ] }";

    // Some servers give a reason before they close.
    for (steps, farewell) in [(tcp, ""), (tcp, "idle\r\n"), (redis, ""), (redis, "-idle\r\n")] {
        let observed = assert_closed_after("", steps, move |stream| {
            for line in BufReader::new(stream.try_clone()?).lines() {
                match line?.as_str() {
                    "SLOTS" => stream.write_all(b"-ERR no cluster\r\n")?,
                    "PING" => break,
                    _ => {}
                }
            }
            stream.write_all(b"+PONG\r\n")?;
            std::thread::park_timeout(Duration::from_millis(20));
            stream.write_all(farewell.as_bytes())?;
            stream.shutdown(Shutdown::Write)
        });

        assert_eq!(observed.figures.outcomes()[Outcome::Ok], 2, "{:?}", errors(&observed));
    }
}

#[test]
fn a_connection_to_a_broker_closes_when_its_step_times_out() {
    let steps =
        "{ nats: { url: 'nats://ADDRESS', publish: a, send: b, request: true }, timeout: 1s }";

    assert_closed_after("", steps, |stream| {
        stream.write_all(b"INFO {\"headers\":true,\"max_payload\":1000}\r\n")?;
        answer_lines(stream, "PING", b"PONG\r\n")
    });
}

#[test]
fn parallel_steps_use_the_open_connection_of_their_vu() {
    let server = MockServer::http(|_| Response::ok());
    let get = format!("{{ get: '{}' }}", server.url());

    once("", &format!("{get}, {{ parallel: [ {get}, {get} ] }}, {get}"));

    assert_eq!(server.connection_count(), 2);
}

#[test]
fn parallel_steps_and_interrupted_vus_end_their_sessions_politely() {
    const CONNACK: &[u8] = b"\x20\x02\0\0";
    const DISCONNECT: &[u8] = b"\xe0\0";

    for steps in ["parallel: [ { PUBLISH } ]", "PUBLISH, pause: 1h, PUBLISH"] {
        let broker = SingleConnection::start(|mut stream| {
            stream.read_exact(&mut [0])?;
            stream.write_all(CONNACK)?;
            let mut received = Vec::new();
            stream.read_to_end(&mut received).map(|_| received)
        });
        let publish = format!(
            "mqtt: {{ url: 'mqtt://{}', version: 3, publish: a, send: b, qos: 0 }}",
            broker.address()
        );
        let steps = steps.replace("PUBLISH", &publish);
        let text = format!(
            "workflows:
               main:
                 load: {{ vus: 1, iterations: 1, max_duration: 1s }}
                 graceful_stop: 0s
                 steps: [ {steps} ]"
        );

        let world = World::new();
        world.run_with(compile_work(&world, &text), |_| {});

        assert!(broker.finish().ends_with(DISCONNECT), "{steps}");
    }
}

#[test]
fn a_redis_subscriber_reads_its_messages_between_steps() {
    const CONFIRMATION: &[u8] = b"*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n";
    /// More than the buffers of two sockets take.
    const MEGABYTES: usize = 24;

    assert_closed_after("", "redis: { to: 'ADDRESS', command: [ SUBSCRIBE, news ] }", |stream| {
        for line in BufReader::new(stream.try_clone()?).lines() {
            match line?.as_str() {
                "SLOTS" => stream.write_all(b"-ERR no cluster\r\n")?,
                "news" => break,
                _ => {}
            }
        }
        stream.write_all(CONFIRMATION)?;

        let text = "x".repeat(1_000_000);
        let message = format!("*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$1000000\r\n{text}\r\n");
        stream.write_all(message.repeat(MEGABYTES).as_bytes())?;
        stream.shutdown(Shutdown::Write)
    });
}
