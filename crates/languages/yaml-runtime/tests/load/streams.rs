//! Streams that the server ends or stalls while no step reads them.

use std::io::{self, BufRead as _, BufReader};
use std::net::{Shutdown, TcpStream};
use std::sync::Mutex;

use hyperscale_metrics::{Aggregate, DatacenterMetrics, Filter, Names};
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use super::http1::{Server, assert_outcomes, once, path};
use super::*;

/// A server whose connections a test can end from within a workflow.
struct StreamServer {
    address: String,
    /// Steps that end a connection. These two requests succeed, and the VU's core has seen the end
    /// after them.
    end: String,
    _server: MockServer,
    _control: Server,
}

/// Starts a server that runs `serve` on each connection.
///
/// Without `final_bytes`, it resets connections on which `serve` has left data unread.
fn server(
    serve: fn(&mut TcpStream) -> io::Result<()>,
    final_bytes: Option<&'static [u8]>,
) -> StreamServer {
    let (opened, open) = std::sync::mpsc::sync_channel(100);
    let server = MockServer::raw(move |mut stream| {
        let kept = stream.try_clone()?;
        opened
            .send((kept, std::thread::spawn(move || serve(&mut stream))))
            .map_err(io::Error::other)
    });

    let open = Mutex::new(open);
    let control = Server::new(move |head, stream| {
        if path(head) == "/end" {
            let (mut ended, serve) = open.lock().unwrap().recv().unwrap();
            if let Some(final_bytes) = final_bytes {
                ended.write_all(final_bytes)?;
                // This fails if both sides have closed the connection in response to these bytes.
                let _may_be_closed = ended.shutdown(Shutdown::Write);
            } else {
                serve.join().unwrap()?;
                ended.peek(&mut [0])?;
            }
        }
        stream.write_all(b"HTTP/1.1 204 X\r\n\r\n").map(|()| true)
    });

    StreamServer {
        address: server.address().to_string(),
        end: format!("get: 'http://{0}/end', get: 'http://{0}/'", control.address),
        _server: server,
        _control: control,
    }
}

pub(super) fn accept_websocket(stream: &mut TcpStream) -> io::Result<()> {
    let request = Request::read_head(stream)?.ok_or(io::ErrorKind::UnexpectedEof)?;
    let accept = derive_accept_key(request.header("sec-websocket-key").unwrap().as_bytes());
    let head = "HTTP/1.1 101 X\r\nupgrade: websocket\r\nconnection: upgrade";
    stream.write_all(format!("{head}\r\nsec-websocket-accept: {accept}\r\n\r\n").as_bytes())
}

/// Responds to a close frame by closing the connection.
fn websocket(stream: &mut TcpStream) -> io::Result<()> {
    accept_websocket(stream)?;
    stream.read_exact(&mut [0; 8])?;
    stream.shutdown(Shutdown::Write)
}

const ERROR_1011: &[u8] = b"\x88\x06\x03\xf3oops";
const CLOSE: &str = "{ name: close, websocket: { close: true } }";

fn connect(address: &str) -> String {
    format!("{{ name: open, websocket: {{ connect: 'ws://{address}' }} }}")
}

/// The step index of each failed request.
fn failed_steps(observed: &Observed) -> Vec<usize> {
    let steps = observed.figures.steps.iter();
    steps.flat_map(|(at, it)| (0..it.outcomes.failed()).map(|_| at.get())).collect()
}

#[test]
fn closing_a_websocket_fails_if_the_server_has_ended_it_abnormally() {
    let rows: [(&[u8], _); 4] = [
        (ERROR_1011, Some("the server closed the connection (1011 oops)")),
        (b"\x88\x00", Some("the server closed the connection")),
        (b"", Some("the connection was closed")),
        (b"\x88\x02\x03\xe8", None),
    ];
    for (final_bytes, error) in rows {
        let StreamServer { address, end, .. } = &server(accept_websocket, Some(final_bytes));

        let observed = once("", &format!("{}, {end}, {CLOSE}", connect(address)));

        assert_eq!(errors(&observed), Vec::from_iter(error));
        assert_eq!(failed_steps(&observed), Vec::from_iter(error.map(|_| 3)));
        assert_eq!(observed.figures.requests(), 4);
    }
}

#[test]
fn the_end_of_a_websocket_counts_once_whatever_follows() {
    let send = "{ name: send, websocket: { send: x } }";
    for (rest, failed_step, requests) in [
        ("pause: 1ms".to_owned(), 0, 4),
        ("OPEN".to_owned(), 0, 5),
        (send.to_owned(), 3, 4),
        (format!("{send}, {CLOSE}"), 3, 5),
        ("websocket: { expect: x }".to_owned(), 3, 4),
    ] {
        let StreamServer { address, end, .. } = &server(websocket, Some(ERROR_1011));
        let rest = rest.replace("OPEN", &connect(address).replace("open", "again"));

        let observed = once("", &format!("{}, {end}, {rest}", connect(address)));

        assert_eq!(
            (failed_steps(&observed), observed.figures.requests()),
            (vec![failed_step], requests)
        );
        assert_eq!(errors(&observed).len(), 1, "{rest}");
        assert!(errors(&observed)[0].contains("1011 oops"), "{:?}", errors(&observed));
        let (_, open) = observed.figures.steps.first().unwrap();
        assert_eq!(open.latency.len(), 1, "the end has no latency");
    }
}

/// Runs a workflow with one VU, whose setup has these steps.
fn after_setup(setup: &str, rest: &str) -> Observed {
    let world = World::new();
    let text = format!("workflows: {{ main: {{ each_vu: {{ setup: [ {setup} ] }}, {rest} }} }}");
    world.run_with(compile_work(&world, &text), |_| {})
}

#[test]
fn the_end_of_a_websocket_counts_if_its_vu_is_cut_or_goes_on_without_it() {
    let StreamServer { address, end, .. } = &server(websocket, Some(ERROR_1011));
    let setup = format!("{}, {end}", connect(address));

    let cut = "load: { vus: 1, duration: 1s }, graceful_stop: 0s, steps: [ pause: 1h ]";
    assert_outcomes(&after_setup(&setup, cut), &[(Outcome::Ok, 3), (Outcome::Reset, 1)]);

    let steps = format!("pause: 1ms, {}", CLOSE.replace("name:", "when: vu.iteration == 4, name:"));
    let observed =
        after_setup(&setup, &format!("load: {{ vus: 1, iterations: 5 }}, steps: [ {steps} ]"));
    assert_outcomes(&observed, &[(Outcome::Ok, 4), (Outcome::Reset, 1)]);
    assert!(
        errors(&observed)[0].starts_with("the stream ended between steps"),
        "{:?}",
        errors(&observed)
    );
}

#[test]
fn a_healthy_websocket_may_be_closed_replaced_or_left_open() {
    let StreamServer { address, .. } = &server(websocket, None);
    let open = connect(address);

    let observed = once("", &format!("{open}, {open}, {CLOSE}, {open}"));

    assert_outcomes(&observed, &[(Outcome::Ok, 4)]);
}

#[test]
fn a_grpc_stream_that_ends_with_an_error_counts_once() {
    let world = World::new();
    let grpc_server = grpc::server(&world, 0);
    let url = grpc_server.url();
    let open = |action| format!("{{ name: open, {} }}", grpc::call(&url, action, "open: true"));
    // They share the connection, and are answered after the stream.
    let wait =
        format!("{{ name: wait, {0} }}, {{ name: wait, {0} }}", grpc::call(&url, "echo", ""));
    for (action, rest, failed) in [
        ("refuse", "pause: 1ms".to_owned(), vec![0]),
        ("calm", "grpc: { close: true }".to_owned(), vec![2]),
        ("refuse", "grpc: { expect: x }".to_owned(), vec![2]),
        ("503", open("echo"), vec![0]),
        ("echo", open("echo"), vec![]),
    ] {
        let observed = once("", &format!("{}, {wait}, {rest}", open(action)));

        assert_eq!(failed_steps(&observed), failed, "{action}, {rest}: {:?}", errors(&observed));
        assert!(errors(&observed).iter().all(|error| error.contains("status ")));
    }
}

#[test]
fn a_tcp_connection_that_is_reset_counts_once_and_one_that_is_closed_does_not() {
    for (final_bytes, closes, failed) in [
        (None, false, vec![0]),
        (None, true, vec![3]),
        (Some(&b""[..]), false, vec![]),
        (Some(b""), true, vec![]),
    ] {
        let serve = |stream: &mut TcpStream| stream.read_exact(&mut [0]);
        let StreamServer { address, end, .. } = &server(serve, final_bytes);
        let send = if final_bytes.is_some() { "a" } else { "ab" };
        let close =
            format!("{{ name: close, when: {closes}, tcp: {{ to: '{address}', close: true }} }}");

        let observed =
            once("", &format!("tcp: {{ to: '{address}', send: {send} }}, {end}, {close}"));

        assert_eq!(failed_steps(&observed), failed, "{final_bytes:?}: {:?}", errors(&observed));
    }
}

/// Responds to each line that begins in a certain way.
pub(super) fn answer_lines(stream: &TcpStream, start: &str, answer: &[u8]) -> io::Result<()> {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    lines.filter(|line| line.starts_with(start)).try_for_each(|_| (&*stream).write_all(answer))
}

#[test]
fn a_lost_subscription_of_redis_counts() {
    const CONFIRMATION: &[u8] = b"*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n";
    fn redis(stream: &mut TcpStream) -> io::Result<()> {
        for line in BufReader::new(stream.try_clone()?).lines() {
            match line?.as_str() {
                "SLOTS" => stream.write_all(b"-ERR no cluster\r\n")?,
                "news" => stream.write_all(CONFIRMATION)?,
                _ => {}
            }
        }
        Ok(())
    }
    let StreamServer { address, end, .. } = &server(redis, Some(b""));
    let subscribe = format!("redis: {{ to: '{address}', command: [ SUBSCRIBE, news ] }}");

    assert_eq!(failed_steps(&once("", &format!("{subscribe}, {end}"))), [0]);
    assert_outcomes(&once("", &subscribe), &[(Outcome::Ok, 1)]);
}

#[test]
fn a_lost_connection_to_a_broker_counts_once() {
    let nats = |stream: &mut TcpStream| {
        stream.write_all(b"INFO {\"headers\":true,\"max_payload\":1000}\r\n")?;
        answer_lines(stream, "PING", b"PONG\r\n")
    };
    for (rest, failed) in [("", 0), ("close: true", 3), ("publish: a, send: b", 3)] {
        let StreamServer { address, end, .. } = &server(nats, Some(b""));
        let step =
            |name, keys| format!("name: {name}, nats: {{ url: 'nats://{address}', {keys} }}");
        let last = format!("when: {}, {}", !rest.is_empty(), step("last", rest));
        let first = step("first", "subscribe: news, receive: 0");

        let observed = once("", &format!("{{ {first} }}, {end}, {{ {last} }}"));

        assert_eq!(failed_steps(&observed), [failed], "{rest}: {:?}", errors(&observed));
        assert_outcomes(&once("", &format!("{{ {first} }}")), &[(Outcome::Ok, 1)]);
    }
}

/// Sends chunks of a language model, each after a pause in milliseconds, and then stalls: `/0/100`
/// sends two. With `/break` at the end of the path, it closes the connection. The sleeps are the
/// gaps that the tests measure, not synchronization.
fn stalling_server() -> Server {
    Server::new(|head, stream| {
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n")?;
        let (path, breaks) = (path(head), path(head).ends_with("/break"));
        let mut pauses: Vec<u64> = path.split('/').filter_map(|it| it.parse().ok()).collect();
        let last = pauses.pop_if(|_| breaks);
        for pause in pauses {
            std::thread::sleep(Duration::from_millis(pause));
            stream.write_all(b"data: {\"choices\":[{\"delta\":{\"content\":\"a\"}}]}\n\n")?;
        }
        std::thread::sleep(Duration::from_millis(last.unwrap_or(0)));
        Ok(!breaks)
    })
}

fn metric_value(observed: &Observed, metric: &str, aggregate: Aggregate) -> f64 {
    let scopes = [DatacenterMetrics { datacenter: "local", stats: &observed.figures, vus: 0 }];
    let names = Names { steps: &[], checks: &[] };
    let values = hyperscale_metrics::read_metric(metric, &Filter::default(), names, &scopes);
    values.and_then(|values| values.aggregate(aggregate, SECOND)).unwrap_or(0.0)
}

#[test]
fn the_last_silence_counts_if_a_stream_times_out_breaks_or_is_cut() {
    let (world, server) = (World::new(), stalling_server());
    let events = "get: 'URL', events: { count: 9 }";
    let llm = "llm: { url: 'URL', model: m, prompt: p }";
    for (step, path, timeout, metric, count) in [
        (events, "0/10", "1h", "event_gap", 2.0),
        (events, "0/10", "900ms", "event_gap", 2.0),
        (events, "0/10/700/break", "1h", "event_gap", 2.0),
        (events, "none", "1h", "first_event", 1.0),
        (llm, "0/10", "1h", "llm_chunk_gap", 2.0),
        (llm, "none", "900ms", "llm_first_token", 1.0),
    ] {
        let step = step.replace("URL", &format!("http://{}/{path}", server.address));
        let text = format!(
            "workflows: {{ main: {{ load: {{ vus: 1, duration: 200ms }}, graceful_stop: 1s, \
             steps: [ {{ {step}, timeout: {timeout} }} ] }} }}"
        );

        let observed = world.run_with(compile_work(&world, &text), |_| {});

        assert!(metric_value(&observed, metric, Aggregate::Max) > 0.5, "{step} {timeout}");
        assert!(
            (metric_value(&observed, metric, Aggregate::Count) - count).abs() < 0.1,
            "{step} {timeout}"
        );
    }
}

#[test]
fn a_stream_that_times_out_leaves_its_other_measurements_unknown() {
    let server = MockServer::silent();
    let step = format!("{{ get: '{}', events: {{}}, timeout: 500ms }}", server.url());

    let observed = once("", &step);

    // The wait for the first event is recorded as a lower bound.
    let unrecorded = &observed.figures.unfinished.unrecorded;
    let metrics: Vec<_> = unrecorded.iter().map(|(key, _)| key.metric.as_str()).collect();
    assert_eq!(metrics, ["event_gap"]);
}

#[test]
fn a_short_last_silence_does_not_count() {
    let (world, server) = (World::new(), stalling_server());
    let text = format!(
        "workflows: {{ main: {{ load: {{ vus: 1, duration: 1400ms }}, graceful_stop: 0s, \
         steps: [ {{ get: 'http://{}/0/1000', events: {{ count: 9 }} }} ] }} }}",
        server.address
    );

    let observed = world.run_with(compile_work(&world, &text), |_| {});

    assert!(metric_value(&observed, "event_gap", Aggregate::Min) > 0.7);
}
