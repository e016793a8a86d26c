//! gRPC against a server that responds as proxies and unusual servers do.

use std::sync::atomic::{AtomicU64, Ordering};

use h2::Reason;

use super::http1::{assert_outcomes, once};
use super::*;

/// `{ id: 7 }`.
const ITEM: &[u8] = b"\x08\x07";

fn framed(is_compressed: bool, message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    [&[is_compressed.into()][..], &length, message].concat()
}

/// Refuses the first `refusals` streams, and responds to the others as their header `x-do` says.
/// Counts all streams.
pub(super) fn server(world: &World, refusals: u64) -> (String, Arc<AtomicU64>) {
    let listener = world.runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let streams = Arc::<AtomicU64>::default();
    let counted = Arc::clone(&streams);
    world.runtime.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut connection = h2::server::handshake(stream).await.unwrap();
            while let Some(Ok((request, mut respond))) = connection.accept().await {
                if counted.fetch_add(1, Ordering::SeqCst) < refusals {
                    respond.send_reset(Reason::REFUSED_STREAM);
                } else {
                    tokio::spawn(answer(request, respond));
                }
            }
        }
    });
    (url, streams)
}

async fn answer(
    request: http::Request<h2::RecvStream>,
    mut respond: h2::server::SendResponse<bytes::Bytes>,
) -> Result<(), h2::Error> {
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
    let (url, _) = server(&world, 0);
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
fn the_message_of_a_status_is_decoded() {
    let world = World::new();
    let (url, _) = server(&world, 0);

    let observed = once("", &call(&url, "refuse", ""));

    assert_eq!(errors(&observed), ["status 8 (RESOURCE_EXHAUSTED): 100% füll %zz"]);
}

#[test]
fn a_unary_call_needs_exactly_one_message() {
    let world = World::new();
    let (url, _) = server(&world, 0);
    let (nothing, twice) = (call(&url, "nothing", ""), call(&url, "twice", ""));

    let observed =
        once("", &format!("{{ name: a, {nothing} }}, {{ {twice}, check: [ status == 0 ] }}"));

    assert_outcomes(&observed, &[(Outcome::Protocol, 2)]);
}

#[test]
fn compressed_messages_are_read_in_calls_and_streams() {
    let world = World::new();
    let (url, _) = server(&world, 0);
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
        let (url, streams) = server(&world, 4);
        let steps = steps.replace("URL", &url).replace("CHECK", check);

        let observed = once("defaults: { http: { version: 2 } }", &steps);

        assert_outcomes(&observed, &[(Outcome::Ok, requests)]);
        assert_eq!(streams.load(Ordering::SeqCst), 5, "{steps}");
    }
}

#[test]
fn a_server_that_refuses_everything_gets_no_storm() {
    let world = World::new();
    let (url, streams) = server(&world, u64::MAX);

    let observed = once("defaults: { timeout: 500ms }", &call(&url, "echo", ""));

    assert_outcomes(&observed, &[(Outcome::Timeout, 1)]);
    assert!(streams.load(Ordering::SeqCst) <= 12, "{streams:?}");
}
