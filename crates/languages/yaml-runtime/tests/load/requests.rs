//! Request bodies and credentials.

use std::sync::Mutex;

use super::*;

#[test]
fn multipart_bodies_have_text_and_files() {
    let world = World::new();
    let text = r#"
target: TARGET
workflows:
  main:
    load: { vus: 1, iterations: 1 }
    steps:
      - name: upload
        post: /echo
        multipart:
          title: "user ${vu.id}"
          'a "b"': { text: "{}", content_type: application/json }
          photo:
            - { file: users.csv, content_type: text/csv }
            - { file: users.csv, filename: "${vu.id}.bin" }
        capture: { sent: { body: true } }
        check:
          - 'body.contains("name=\"title\"\r\n\r\nuser 1\r\n--hyperscale-")'
          - 'body.contains("name=\"a %22b%22\"\r\ncontent-type: application/json\r\n\r\n{}\r\n")'
          - 'body.contains("name=\"photo\"; filename=\"users.csv\"\r\ncontent-type: text/csv\r\n\r\nname\nann\n")'
          - 'body.contains("filename=\"1.bin\"\r\ncontent-type: application/octet-stream\r\n\r\nname\n")'
          - 'body.matches("--\r\n$")'
      - name: again
        post: /headers
        multipart: { sent: "${sent}" }
        headers: { content-type: multipart/form-data }
        check: 'body.matches("(?i)content-type: multipart/form-data; boundary=hyperscale-[0-9a-f]{16}\r\n")'
"#;

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 2, "{:?}", errors(&observed));
}

/// A server that requires digest authentication.
fn digest_server() -> MockServer {
    let nonce = Mutex::new(0);
    MockServer::http(move |request| {
        let mut nonce = nonce.lock().unwrap();
        let authorization = request.header("authorization");
        // A nonce is good for two requests.
        let is_known = authorization.is_some_and(|header| {
            header.contains(&format!("nonce=\"n{nonce}\"")) && !header.contains("nc=00000003")
        });
        if is_known && request.target != "/no" {
            return Response::ok();
        }

        *nonce += 1;
        let stale = authorization.is_some() && !is_known;
        let challenge = format!(r#"Digest realm="r", nonce="n{nonce}", qop="auth", stale={stale}"#);
        Response::status("401 Unauthorized").header("www-authenticate", challenge)
    })
}

#[test]
fn a_digest_challenge_is_answered_and_its_nonce_used_again() {
    let mut world = World::new();
    let server = digest_server();
    world.url = server.url();
    let text = r#"
target: TARGET
defaults: { auth: { digest: { user: ann, password: "p${vu.id}" } } }
workflows:
  main:
    load: { vus: 1, iterations: 3 }
    steps: [ { get: "/a?b=${vu.iteration}" } ]
"#;

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 3, "{:?}", errors(&observed));
    assert_eq!(server.connection_count(), 1);
    let requests = server.requests();
    let sent: Vec<&str> = requests
        .iter()
        .map(|request| request.header("authorization").unwrap_or_default())
        .collect();
    let expected = [
        "",
        "uri=\"/a?b=0\" nonce=\"n1\" nc=00000001",
        "uri=\"/a?b=1\" nonce=\"n1\" nc=00000002",
        "uri=\"/a?b=2\" nonce=\"n1\" nc=00000003",
        "uri=\"/a?b=2\" nonce=\"n2\" nc=00000001",
    ];
    assert_eq!(sent.len(), expected.len(), "{sent:#?}");
    for (sent, expected) in sent.iter().zip(expected) {
        assert!(expected.split(' ').all(|part| sent.contains(part)), "{expected} in {sent}");
    }
}

#[test]
fn a_wrong_password_is_a_failure_and_not_retried_endlessly() {
    let mut world = World::new();
    let server = digest_server();
    world.url = server.url();
    let text = r#"
target: TARGET
workflows:
  main:
    load: { vus: 1, iterations: 2 }
    steps: [ { get: /no, auth: { digest: { user: ann, password: "${vu.id}" } } } ]
"#;

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert_eq!(observed.figures.outcomes()[Outcome::Http4xx], 2, "{:?}", errors(&observed));
    assert!(server.requests().len() <= 4);
    assert_eq!(server.connection_count(), 1);
}

#[test]
fn a_body_waits_for_100_continue() {
    const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
    let rows = [
        ("HTTP/1.1 100 Continue\r\n\r\n", "hello", Outcome::Ok),
        ("", "hello", Outcome::Ok),
        ("HTTP/1.1 413 Too Large\r\ncontent-length: 0\r\n\r\n", "", Outcome::Http4xx),
    ];
    for (reaction, expected_body, outcome) in rows {
        let mut world = World::new();
        let server = SingleConnection::start(move |mut stream| {
            let mut buffer = [0; 4_096];
            let read = stream.read(&mut buffer).unwrap();
            assert!(buffer[..read].ends_with(b"\r\n\r\n"), "the body came with the head");
            stream.write_all(reaction.as_bytes()).unwrap();
            let read = stream.read(&mut buffer).unwrap();
            if read > 0 {
                stream.write_all(OK.as_bytes()).unwrap();
            }
            Ok(buffer[..read].to_vec())
        });
        world.url = server.url();
        let text = "target: TARGET\nworkflows: { main: { load: once, steps: [ \
                    { put: /, text: hello, headers: { Expect: 100-continue } } ] } }";

        let observed = world.run_with(compile_work(&world, text), |_| {});

        assert_eq!(server.finish(), expected_body.as_bytes(), "{reaction:?}");
        assert_eq!(observed.figures.outcomes()[outcome], 1, "{reaction:?}");
    }
}

#[test]
fn under_an_arrival_rate_earlier_steps_are_not_latency() {
    let world = World::new();
    for first in ["pause: 1s", "parallel: [ { get: /delay/1000 } ]"] {
        let text = format!(
            "target: TARGET\nworkflows: {{ main: {{ load: {{ rate: 20/s, duration: 1s, max_vus: 40 }}, \
             steps: [ {{ {first} }}, {{ get: /, check: latency < 1s }} ] }} }}"
        );

        let outcomes = world.run_with(compile_work(&world, &text), |_| {}).figures.outcomes();

        assert!(outcomes.total() > 0 && outcomes.failed() == 0, "{first}: {outcomes:?}");
    }
}

#[test]
fn a_capture_finds_the_cookie_of_a_redirect() {
    let mut world = World::new();
    let server = MockServer::http(|request| match request.index {
        0 => {
            Response::status("302 Found").header("location", "/home").header("set-cookie", "sid=7")
        }
        _ => Response::ok(),
    });
    world.url = server.url();
    let text = "workflows: { main: { load: once, steps: [ { get: TARGET, capture: { id: { cookie: sid } } } ] } }";

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 1, "{:?}", errors(&observed));
    assert_eq!(server.connection_count(), 1);
}
