//! gRPC against a server that responds as proxies and unusual servers do.

use h2::Reason;

use super::async_servers::{Http2Faults, Http2Request, Http2Server, Responder};
use super::http1::{assert_outcomes, once};
use super::*;

/// `{ id: 7 }`.
const ITEM: &[u8] = b"\x08\x07";

fn framed(is_compressed: bool, message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    [&[is_compressed.into()][..], &length, message].concat()
}

/// Refuses the first `refusals` streams, and responds to the others as their header `x-do` says.
pub(super) fn server(world: &World, refusals: u64) -> Http2Server {
    let faults = Http2Faults { refused_streams: refusals, ..Http2Faults::default() };
    Http2Server::start(world, faults, answer)
}

async fn answer(request: Http2Request, mut respond: Responder) -> Result<(), h2::Error> {
    let (head, mut body) = request.into_parts();
    let action = head.headers["x-do"].to_str().unwrap();
    let mut received = Vec::new();
    while let Some(piece) = body.data().await {
        received.extend(piece?);
    }
    let mut response = http::Response::builder();
    let mut trailers = http::HeaderMap::new();
    trailers.insert("grpc-status", 0.into());
    let content = match action {
        "echo" => received,
        "truncated" => framed(false, ITEM)[..6].to_vec(),
        "nothing" => Vec::new(),
        "twice" => framed(false, ITEM).repeat(2),
        "gzip" | "deflate" => {
            assert!(head.headers["grpc-accept-encoding"].to_str().unwrap().contains(action));
            response = response.header("grpc-encoding", action);
            framed(true, &hyperscale_protocol::decode::encode(action, ITEM).unwrap())
        }
        "refuse" => {
            trailers.insert("grpc-status", 8.into());
            trailers.insert("grpc-message", "100%25 f%C3%BCll %zz".parse().unwrap());
            b"\0\0".to_vec()
        }
        "cancel" | "calm" => {
            // The shortest deadline has passed after this.
            tokio::time::sleep(Duration::from_millis(2)).await;
            respond.send_reset(if action == "calm" {
                Reason::ENHANCE_YOUR_CALM
            } else {
                Reason::CANCEL
            });
            return Ok(());
        }
        status => {
            let response = response.status(status).body(()).unwrap();
            return respond.send_response(response, false)?.send_data("<html>".into(), true);
        }
    };
    let mut out = respond.send_response(response.body(()).unwrap(), false)?;
    out.send_data(content.into(), false)?;
    out.send_trailers(trailers)
}

pub(super) fn call(url: &str, action: &str, more: &str) -> String {
    format!(
        "grpc: {{ url: '{url}', call: shop.Store/Echo, proto: echo.proto, message: {{ id: 7 }}, \
         metadata: {{ x-do: '{action}' }}, {more} }}"
    )
}

#[test]
fn calls_without_a_status_get_the_one_that_the_protocol_prescribes() {
    let world = World::new();
    let server = server(&world, 0);
    let url = server.url();
    let rows = [
        ("503", "", 14),
        ("404", "", 12),
        ("401", "", 16),
        ("200", "", 2),
        ("calm", "", 8),
        ("cancel", "deadline: 1h", 1),
        ("cancel", "deadline: 1ms", 4),
    ];
    for (action, more, status) in rows {
        let steps = format!(
            "{{ name: a, {}, check: [ status == {status} ] }}, {{ name: b, {} }}, \
             {{ name: c, grpc: {{ close: true }}, check: [ status == {status} ] }}, {{ name: d, {0} }}",
            call(&url, action, more),
            call(&url, action, &format!("open: true, {more}")),
        );

        assert_outcomes(&once("", &steps), &[(Outcome::Ok, 3), (Outcome::Rejected, 1)]);
    }
}

#[test]
fn a_stream_that_ends_within_a_message_fails() {
    let world = World::new();
    let server = server(&world, 0);
    let open = call(&server.url(), "truncated", "open: true");

    let observed =
        once("", &format!("{{ name: a, {open} }}, {{ name: b, grpc: {{ close: true }} }}"));

    assert_eq!(errors(&observed), ["status 13 (INTERNAL): the response ends within a message"]);
}

#[test]
fn the_message_of_a_status_is_decoded() {
    let world = World::new();
    let server = server(&world, 0);
    let url = server.url();

    let observed = once("", &call(&url, "refuse", ""));

    assert_eq!(errors(&observed), ["status 8 (RESOURCE_EXHAUSTED): 100% füll %zz"]);
}

#[test]
fn a_unary_call_needs_exactly_one_message() {
    let world = World::new();
    let server = server(&world, 0);
    let url = server.url();
    let nothing = call(&url, "nothing", "");
    let twice = call(&url, "twice", "");

    let observed =
        once("", &format!("{{ name: a, {nothing} }}, {{ {twice}, check: [ status == 0 ] }}"));

    assert_outcomes(&observed, &[(Outcome::Protocol, 2)]);
}

#[test]
fn compressed_messages_are_read_in_calls_and_streams() {
    let world = World::new();
    let server = server(&world, 0);
    let url = server.url();
    for encoding in ["gzip", "deflate"] {
        let steps = format!(
            r#"{{ name: a, {}, check: [ 'json("$.id") == "7"' ] }}, {{ name: b, {} }}, grpc: {{ expect: '7' }}"#,
            call(&url, encoding, ""),
            call(&url, encoding, "open: true"),
        );

        assert_outcomes(&once("", &steps), &[(Outcome::Ok, 3)]);
    }
}

#[test]
fn refused_requests_calls_and_streams_go_out_again_with_their_messages() {
    let check = r#"check: [ 'json("$.id") == "7"' ]"#;
    let rows = [
        ("{ post: 'URL', headers: { x-do: echo }, json: { id: '7' }, CHECK }".to_owned(), 1),
        (format!("{{ {}, CHECK }}", call("URL", "echo", "")), 1),
        (format!("{}, {{ grpc: {{ expect: '' }}, CHECK }}", call("URL", "echo", "open: true")), 2),
    ];
    for (steps, requests) in rows {
        let world = World::new();
        let server = server(&world, 4);
        let steps = steps.replace("URL", &server.url()).replace("CHECK", check);

        let observed = once("defaults: { http: { version: 2 } }", &steps);

        assert_outcomes(&observed, &[(Outcome::Ok, requests)]);
        assert_eq!(server.stream_count(), 5, "{steps}");
    }
}

#[test]
fn a_server_that_refuses_everything_gets_no_storm() {
    let world = World::new();
    let server = server(&world, u64::MAX);

    let observed = once("defaults: { timeout: 500ms }", &call(&server.url(), "echo", ""));

    assert_outcomes(&observed, &[(Outcome::Timeout, 1)]);
    let streams = server.stream_count();
    assert!(streams <= 12, "{streams} streams");
}
