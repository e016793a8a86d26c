//! Responses that have a good status, and that no client could use.

use hyperscale_protocol::decode::encode;

use super::async_servers::{Http2Faults, Http2Server};
use super::http1::{Server, assert_outcomes, once, path};
use super::*;

/// The encoding and the body for a path such as `/gzip/cut`.
fn compressed(path: &str) -> (&str, Vec<u8>) {
    let (encoding, state) = path[1..].split_once('/').unwrap();
    let text: String = (0..9_000).map(|number| format!("{number} ")).collect();
    let mut body = encode(encoding, text.as_bytes()).unwrap();
    match state {
        "cut" => body.truncate(body.len() / 2),
        "plain" => body = b"<html>this is not compressed</html>".to_vec(),
        "empty" => body.clear(),
        _ => {}
    }
    (encoding, body)
}

/// The header `x-status` of a request sets the status.
fn http1_server() -> Server {
    Server::new(|head, stream| {
        let (encoding, body) = compressed(path(head));
        let status = http1::header(head, "x-status").parse().unwrap_or(200);
        let length = body.len();
        write!(
            stream,
            "HTTP/1.1 {status} X\r\ncontent-encoding: {encoding}\r\ncontent-length: {length}\r\n\r\n"
        )?;
        if head.starts_with("GET") && !matches!(status, 204 | 304) {
            stream.write_all(&body)?;
        }
        Ok(true)
    })
}

fn http2_server(world: &World) -> Http2Server {
    Http2Server::start(world, Http2Faults::default(), |request, mut responder| async move {
        let (encoding, body) = compressed(request.uri().path());
        let head = http::Response::builder().header("content-encoding", encoding);
        let mut out = responder.send_response(head.body(()).unwrap(), false).unwrap();
        out.send_data(body.into(), true).unwrap();
    })
}

#[test]
fn a_body_that_cannot_be_decoded_fails_even_if_it_is_not_read() {
    let world = World::new();
    let http1 = http1_server();
    let http2 = http2_server(&world);

    for (version, address) in [("1.1", http1.address.clone()), ("2", http2.address().to_string())] {
        for (samples, check) in [(0, ""), (3, ""), (3, "check: [ 'body.contains(\"1\")' ]")] {
            let start = format!(
                "
target: http://{address}
defaults:
  samples: {samples}
  http: {{ version: {version} }}"
            );
            let steps = ["gzip", "deflate", "br", "zstd"].map(|encoding| {
                // All have the same headers, which HTTP/2 recognizes from the third on.
                let paths = ["whole", "whole", "cut", "plain"];
                let step = |state| format!("{{ get: /{encoding}/{state}, {check} }}");
                paths.map(step).join(", ")
            });

            let observed = once(&start, &steps.join(", "));

            assert_outcomes(&observed, &[(Outcome::Ok, 8), (Outcome::Protocol, 8)]);
            let errors = errors(&observed);
            let is_about_decoding = |error: &&str| error.starts_with("cannot decode the body");
            assert!(errors.iter().all(is_about_decoding), "{errors:?}");
        }
    }
}

#[test]
fn only_whole_bodies_are_verified_and_only_with_compression() {
    let server = http1_server();
    let target = format!("target: http://{}", server.address);
    let with_status = |status| format!("{{ get: /gzip/cut, headers: {{ x-status: '{status}' }} }}");
    let steps = [204, 304, 206].map(with_status).join(", ") + ", head: /gzip/cut, get: /br/empty";

    assert_outcomes(&once(&target, &steps), &[(Outcome::Ok, 5)]);

    let start = format!("{target}\ndefaults: {{ http: {{ compression: false }} }}");
    assert_outcomes(&once(&start, "get: /gzip/cut"), &[(Outcome::Ok, 1)]);
}

#[test]
fn a_redirect_without_a_location_fails_unless_the_step_expects_it() {
    let server = Server::new(|head, stream| {
        let start = match &path(head)[1..] {
            "first" => "302 X\r\nlocation: /307".to_owned(),
            status => format!("{status} X"),
        };
        write!(stream, "HTTP/1.1 {start}\r\ncontent-length: 0\r\n\r\n").map(|()| true)
    });
    let target = format!("target: http://{}", server.address);

    let observed = once(&target, "get: /301, get: /302, get: /303, get: /first, get: /308");

    assert_outcomes(&observed, &[(Outcome::HttpOther, 5)]);
    assert!(errors(&observed).contains(&"status 307 without a `location` header"));
    let fine = "get: /300, get: /304, { get: /302, check: [ status == 302 ] }, \
                { get: /301, redirects: 0 }";
    assert_outcomes(&once(&target, fine), &[(Outcome::Ok, 4)]);
}
