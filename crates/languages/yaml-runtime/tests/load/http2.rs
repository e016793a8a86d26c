//! HTTP/2 against an independent implementation, the `h2` crate.

use super::async_servers::{Http2Faults, Http2Request, Http2Server, Responder};
use super::*;

/// Each has a pool of its own.
const CORES: u64 = 2;

fn server(world: &World) -> Http2Server {
    Http2Server::start(world, Http2Faults::default(), answer)
}

/// Sets a cookie for `/json`, and echoes the bodies of other requests.
async fn answer(request: Http2Request, mut respond: Responder) {
    let cookie = request.headers().get("cookie").cloned();
    let path = request.uri().path().to_owned();
    let mut body = request.into_body();
    let mut received = Vec::new();
    while let Some(Ok(piece)) = body.data().await {
        body.flow_control().release_capacity(piece.len()).unwrap();
        received.extend_from_slice(&piece);
    }
    let mut response = http::Response::builder().header("x-path", &path);
    response = match path.as_str() {
        "/short" => response.header("content-length", "100"),
        "/missing" => response.status(404),
        "/json" => response.header("set-cookie", "seen=yes"),
        _ => response,
    };
    if let Some(cookie) = cookie {
        response = response.header("x-cookie", cookie);
    }
    let mut out = respond.send_response(response.body(()).unwrap(), false).unwrap();
    let content = if path == "/json" { b"{\"id\":7}".to_vec() } else { received };
    out.send_data(content.into(), true).unwrap();
}

/// As a browser loads the resources of a page.
#[test]
fn parallel_requests_of_a_vu_share_its_connection() {
    let world = World::new();
    let server = server(&world);
    let text = r#"
target: URL
defaults: { http: { version: "2", connections: per-vu } }
workflows:
  main:
    load: { vus: 3, iterations: 4 }
    steps: [ { parallel: [ { get: /a }, { get: /b }, { get: /c } ] } ]
"#;

    let observed =
        world.run_with(compile_work(&world, &text.replace("URL", &server.url())), |_| {});

    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 3 * 4 * 3, "{:?}", errors(&observed));
    assert_eq!(server.stream_count(), 3 * 4 * 3);
    assert_eq!(server.connection_count(), 3);
}

fn run(world: &World, url: &str, http: &str, load: &str) -> Observed {
    let text = r#"
target: URL
defaults: { http: { version: "2", HTTP } }
workflows:
  main:
    load: { LOAD }
    steps:
      - { name: json, get: /json, check: [ status == 200 ], capture: { id: { json: $.id } } }
      - { name: echo, post: "/echo", text: "${id}", check: [ 'body == "7"', 'header("x-cookie") == "seen=yes"' ] }
      - { name: missing, get: /missing, check: [ status == 404 ] }
"#;
    let text = text.replace("URL", url).replace("HTTP", http).replace("LOAD", load);
    world.run_with(compile_work(world, &text), |_| {})
}

#[test]
fn http2_vus_have_a_connection_each_or_share_some() {
    for (http, connections) in
        [("connections: per-vu", 5), ("connections: pool, pool_size: 1", CORES)]
    {
        let world = World::new();
        let server = server(&world);

        let observed = run(&world, &server.url(), http, "vus: 5, iterations: 20");

        let outcomes = observed.figures.outcomes();
        assert_eq!(outcomes[Outcome::Ok], 5 * 20 * 3, "{http}: {:?}", errors(&observed));
        assert_eq!(server.stream_count(), 5 * 20 * 3, "{http}");
        assert_eq!(server.connection_count(), connections, "{http}");
    }
}

#[test]
fn http2_requests_continue_on_a_new_connection_after_a_graceful_shutdown() {
    let world = World::new();
    let faults = Http2Faults { streams_per_connection: Some(50), ..Http2Faults::default() };
    let server = Http2Server::start(&world, faults, answer);

    let observed =
        run(&world, &server.url(), "connections: pool, pool_size: 1", "vus: 8, iterations: 25");

    let outcomes = observed.figures.outcomes();
    assert_eq!(outcomes[Outcome::Ok], outcomes.total(), "{:?}", errors(&observed));
    assert_eq!(server.stream_count(), 8 * 25 * 3, "each was answered once");
    assert!(server.connection_count() >= 600 / 60);
}

#[test]
fn http2_large_bodies_wait_for_the_servers_windows() {
    let world = World::new();
    let server = server(&world);
    let text = r#"
target: URL
vars: { k: "0123456789abcdef" }
defaults: { http: { version: "2" } }
workflows:
  main:
    load: { vus: 2, iterations: 2 }
    steps: [ { post: /echo, text: "BODY", check: [ size == 300000B ] } ]
"#;
    let text = text.replace("URL", &server.url()).replace("BODY", &"x".repeat(300_000));

    let observed = world.run_with(compile_work(&world, &text), |_| {});

    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 4, "{:?}", errors(&observed));
}

#[test]
fn a_body_that_is_shorter_than_announced_is_a_failure() {
    let world = World::new();
    let server = server(&world);
    let text = r#"
target: URL
defaults: { http: { version: "2" } }
workflows:
  main:
    load: { vus: 1, iterations: 3 }
    steps: [ { get: /short }, { head: /short } ]
"#;

    let observed =
        world.run_with(compile_work(&world, &text.replace("URL", &server.url())), |_| {});

    let outcomes = observed.figures.outcomes();
    assert_eq!((outcomes[Outcome::Protocol], outcomes[Outcome::Ok]), (3, 3), "{outcomes:?}");
}
