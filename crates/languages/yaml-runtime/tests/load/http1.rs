//! HTTP/1.1, cookies, and redirects, against servers that write their responses byte by byte.

use std::net::TcpStream;
use std::sync::Mutex;

use super::*;

pub(super) const OK: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
/// More than the buffers of two sockets take.
const UPLOAD_BYTES: usize = 24 << 20;

/// A server that notes the head of each request. Bytes beyond ASCII are noted as `\xNN`.
pub(super) struct Server {
    pub(super) address: String,
    heads: Arc<Mutex<Vec<String>>>,
    _server: MockServer,
}

impl Server {
    /// `respond` gets each head, and returns whether the connection stays open.
    pub(super) fn new(
        respond: impl Fn(&str, &mut TcpStream) -> std::io::Result<bool> + Send + Sync + 'static,
    ) -> Self {
        let heads = Arc::<Mutex<Vec<String>>>::default();
        let noted = Arc::clone(&heads);

        let server = MockServer::raw(move |mut stream| {
            while let Some(request) = Request::read_head(&mut stream)? {
                let head = escape_non_ascii(&request.head);
                noted.lock().unwrap().push(head.clone());
                if !respond(&head, &mut stream)? {
                    break;
                }
            }
            Ok(())
        });
        Self { address: server.address().to_string(), heads, _server: server }
    }

    /// Responds to paths with a status and headers, and all others with 200.
    fn with(routes: &[(&'static str, &[u8])]) -> Self {
        let routes: BTreeMap<_, _> =
            routes.iter().map(|(path, head)| (*path, head.to_vec())).collect();
        Self::new(move |head, stream| {
            let start = routes.get(path(head)).map_or(&b"200 OK"[..], Vec::as_slice);
            let response = [b"HTTP/1.1 ", start, b"\r\ncontent-length: 0\r\n\r\n"].concat();
            stream.write_all(&response).map(|()| true)
        })
    }

    pub(super) fn heads(&self) -> Vec<String> {
        self.heads.lock().unwrap().clone()
    }

    fn paths(&self) -> Vec<String> {
        self.heads().iter().map(|head| path(head).to_owned()).collect()
    }

    /// One header of each request; empty where it is missing.
    pub(super) fn sent(&self, name: &str) -> Vec<String> {
        self.heads().iter().map(|head| header(head, name).to_owned()).collect()
    }

    /// Runs steps once against it.
    fn run(&self, defaults: &str, steps: &str) -> Observed {
        once(&format!("target: http://{}\ndefaults: {{ {defaults} }}", self.address), steps)
    }
}

fn escape_non_ascii(bytes: &[u8]) -> String {
    let mut text = String::new();
    for &byte in bytes {
        match byte {
            0..128 => text.push(char::from(byte)),
            _ => text.push_str(&byte.escape_ascii().to_string()),
        }
    }
    text
}

pub(super) fn path(head: &str) -> &str {
    head.split(' ').nth(1).unwrap()
}

pub(super) fn header<'a>(head: &'a str, wanted: &str) -> &'a str {
    let mut headers = head.lines().filter_map(|line| line.split_once(": "));
    headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map_or("", |(_, value)| value)
}

/// Runs steps once, whether they fail or not. `start` has the other keys of the test.
pub(super) fn once(start: &str, steps: &str) -> Observed {
    let world = World::new();
    let text = format!(
        "{start}\nworkflows:\n  main:\n    load: {{ vus: 1, iterations: 1 }}\n    on_error: continue\n    \
         steps: [ {steps} ]\n"
    );
    let mut work = compile_work(&world, &text);
    // Tests name a small file in place of a large one.
    for bytes in work.blobs.values_mut().filter(|bytes| bytes.starts_with(b"name\n")) {
        *bytes = vec![b'x'; UPLOAD_BYTES].into();
    }
    world.run_with(work, |_| {})
}

#[track_caller]
pub(super) fn assert_outcomes(observed: &Observed, expected: &[(Outcome, u64)]) {
    let outcomes = observed.figures.outcomes();
    let found: Vec<_> =
        expected.iter().map(|(outcome, _)| (*outcome, outcomes[*outcome])).collect();
    let total = expected.iter().map(|(_, count)| count).sum();
    assert_eq!((&found[..], outcomes.total()), (expected, total), "{:?}", errors(observed));
}

#[test]
fn data_on_an_idle_connection_is_not_taken_as_a_response() {
    let idle = Arc::<Mutex<Option<TcpStream>>>::default();
    let kept = Arc::clone(&idle);
    let server = Server::new(move |_, stream| {
        *kept.lock().unwrap() = Some(stream.try_clone()?);
        stream.write_all(OK).map(|()| true)
    });
    // A request to this server makes the first one write to its idle connection.
    let other = Server::new(move |_, stream| {
        let mut idle = idle.lock().unwrap().take().unwrap();
        idle.write_all(b"HTTP/1.1 408 Request Timeout\r\ncontent-length: 0\r\n\r\n")?;
        stream.write_all(OK).map(|()| true)
    });

    let observed = server.run("", &format!("get: /a, get: 'http://{}/', get: /b", other.address));

    assert_outcomes(&observed, &[(Outcome::Ok, 3)]);
    assert_eq!(server.paths(), ["/a", "/b"]);
}

#[test]
fn a_408_that_closes_a_kept_connection_is_tried_once_more_if_that_is_safe() {
    let server =
        Server::with(&[("/closes", b"408 No\r\nconnection: close"), ("/stays", b"408 No")]);

    let observed = server.run("", "get: /, get: /stays, get: /closes, get: /?2, post: /closes");

    assert_outcomes(&observed, &[(Outcome::Ok, 2), (Outcome::Http4xx, 3)]);
    assert_eq!(server.paths(), ["/", "/stays", "/closes", "/closes", "/?2", "/closes"]);
    let retried = observed.figures.steps.iter().flat_map(|(_, step)| &step.retried);
    let retried: Vec<_> = retried.map(|(attempt, count)| (attempt.status, *count)).collect();
    assert_eq!(retried, [(Some(408), 1)]);
}

#[test]
fn an_early_response_ends_an_upload_whether_the_server_closes_or_stops_reading() {
    let held = Mutex::new(Vec::new());
    let server = Server::new(move |head, stream| {
        stream.write_all(b"HTTP/1.1 413 Too Large\r\ncontent-length: 2\r\n\r\nno")?;
        // Closing causes a reset, on which Windows discards a response that is still unread.
        if path(head) == "/stops" || cfg!(windows) {
            held.lock().unwrap().push(stream.try_clone()?);
        }
        Ok(false)
    });
    let upload = |path| {
        format!("{{ post: {path}, file: users.csv, check: [ status == 413, 'body == \"no\"' ] }}")
    };

    let observed =
        server.run("", &[upload("/closes"), upload("/stops"), upload("/next")].join(", "));

    assert_outcomes(&observed, &[(Outcome::Ok, 3)]);
    let sent: u64 = observed.figures.steps.iter().map(|(_, step)| step.bytes_out).sum();
    assert!(sent < 3 * UPLOAD_BYTES as u64, "only what was sent counts");
}

#[test]
fn an_upload_goes_on_after_an_early_success_and_while_it_is_echoed() {
    let server = Server::new(|head, stream| {
        let length: u64 = header(head, "content-length").parse().unwrap_or(0);
        let mut body = stream.try_clone()?.take(length);
        if path(head) == "/echo" {
            write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n")?;
            return std::io::copy(&mut body, stream).map(|_| true);
        }
        stream.write_all(OK)?;
        assert_eq!(std::io::copy(&mut body, &mut std::io::sink())?, length);
        Ok(true)
    });
    let steps = "{ post: /early, file: users.csv }, { post: /echo, file: users.csv }";

    let observed = server.run("timeout: 60s", steps);

    assert_outcomes(&observed, &[(Outcome::Ok, 2)]);
    let sent: u64 = observed.figures.steps.iter().map(|(_, step)| step.bytes_out).sum();
    assert_eq!(sent, (2 * UPLOAD_BYTES + server.heads().concat().len()) as u64);
}

#[cfg(target_os = "linux")]
#[test]
fn a_silent_address_does_not_fail_a_connection() {
    let world = World::new();
    let _entered = world.runtime.enter();
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let listener = socket.listen(0).unwrap();
    let silent = listener.local_addr().unwrap();
    // This connection fills the backlog, so the listener ignores further ones.
    let _waiting = TcpStream::connect(silent).unwrap();
    let server = Server::with(&[]);
    let resolve = format!("resolve: {{ shop.test: [ '{silent}', '{}' ] }}", server.address);
    let start = format!("defaults: {{ net: {{ {resolve}, dns: {{ select: first }} }} }}");

    assert_outcomes(&once(&start, "get: 'http://shop.test/'"), &[(Outcome::Ok, 1)]);
}

#[test]
fn folded_headers_are_read_as_one_line() {
    let server = Server::with(&[("/", b"200 OK\r\nx-a: one\r\n two")]);

    let observed = server.run("", r#"{ get: /, check: [ 'header("x-a") == "one two"' ] }"#);

    assert_outcomes(&observed, &[(Outcome::Ok, 1)]);
}

#[test]
fn locations_and_cookies_that_are_not_utf8_go_back_as_they_came() {
    let server =
        Server::with(&[("/", b"302 Found\r\nlocation: /caf\xe9?\xe9\r\nset-cookie: in=K\xf6ln")]);

    assert_outcomes(&server.run("", "get: /"), &[(Outcome::Ok, 1)]);

    assert_eq!(server.paths(), ["/", "/caf%E9?%E9"]);
    assert_eq!(server.sent("cookie"), ["", r"in=K\xf6ln"]);
}

#[test]
fn cookies_follow_the_host_header_their_order_and_their_dates() {
    let server = Server::with(&[
        (
            "/in",
            b"200 OK\r\nset-cookie: sid=root; Domain=shop.test\r\nset-cookie: sid=app; Path=/app",
        ),
        ("/app/out", b"200 OK\r\nset-cookie: sid=; Expires=Thu, 1 Jan 1970 00:00:00 -0000"),
    ]);
    let steps = "get: /in, get: /app/out, { get: /app, headers: { Cookie: own=1 } }";

    assert_outcomes(&server.run("headers: { Host: 'shop.test:81' }", steps), &[(Outcome::Ok, 3)]);

    assert_eq!(server.sent("cookie"), ["", "sid=app; sid=root", "own=1; sid=root"]);
}

#[test]
fn each_realm_of_digest_authentication_is_answered_and_remembered() {
    let server = Server::new(|head, stream| {
        let realm = format!("realm=\"{}\"", path(head).split('/').nth(1).unwrap());
        if header(head, "authorization").contains(&realm) {
            return stream.write_all(OK).map(|()| true);
        }
        let challenge = format!("www-authenticate: Digest {realm}, nonce=\"n\", qop=auth");
        write!(stream, "HTTP/1.1 401 No\r\n{challenge}\r\ncontent-length: 0\r\n\r\n").map(|()| true)
    });
    let auth = "auth: { digest: { user: me, password: pw } }";

    let observed = server.run(auth, "get: /a/1, get: /b/1, get: /a/2, get: /b/2");

    assert_outcomes(&observed, &[(Outcome::Ok, 4)]);
    assert_eq!(server.paths(), ["/a/1", "/a/1", "/b/1", "/b/1", "/a/2", "/b/2"]);
}

#[test]
fn a_websocket_handshake_has_the_cookies_and_the_redirects_of_requests() {
    let other = Server::with(&[("/", b"403 No")]);
    let away = format!("302 Found\r\nlocation: ws://{}/", other.address);
    let server = Server::with(&[
        ("/in", b"200 OK\r\nset-cookie: a=1"),
        ("/ws", b"302 Found\r\nlocation: /next\r\nset-cookie: b=2"),
        ("/next", away.as_bytes()),
    ]);
    let steps = "get: /in, websocket: { connect: /ws, headers: { authorization: x } }, get: /after, \
                 { name: stays, websocket: { connect: /ws, redirects: 0 } }";

    let observed = server.run("", steps);

    assert_outcomes(&observed, &[(Outcome::Ok, 2), (Outcome::Http4xx, 1), (Outcome::HttpOther, 1)]);
    assert_eq!(server.paths(), ["/in", "/ws", "/next", "/after", "/ws"]);
    assert_eq!(server.sent("cookie"), ["", "a=1", "a=1; b=2", "a=1; b=2", "a=1; b=2"]);
    assert_eq!(server.sent("authorization")[2], "x");
    assert_eq!(other.sent("authorization"), [""]);
}

#[test]
fn a_refused_websocket_ends_with_its_last_chunk() {
    let server = Server::new(|_, stream| {
        let refusal = b"HTTP/1.1 401 No\r\ntransfer-encoding: chunked\r\n\r\n2\r\nno\r\n0\r\n\r\n";
        stream.write_all(refusal).map(|()| true)
    });

    assert_outcomes(&server.run("", "websocket: { connect: /ws }"), &[(Outcome::Http4xx, 1)]);
}

#[test]
fn events_are_requested_and_read_from_their_first_byte() {
    let server = Server::new(|head, stream| {
        let (start, body) = match path(head) {
            "/moved" => ("302 Found\r\nlocation: /", "Found"),
            "/gzip" => ("200 OK\r\ncontent-type: text/event-stream\r\ncontent-encoding: gzip", "?"),
            "/page" => ("200 OK\r\ncontent-type: text/html", "<p>Sign in"),
            _ => {
                ("200 OK\r\ncontent-type: Text/Event-Stream; x=y", "\u{feff}data: a\n\ndata: b\n\n")
            }
        };
        write!(stream, "HTTP/1.1 {start}\r\nconnection: close\r\n\r\n{body}").map(|()| false)
    });
    let steps = "{ get: /, events: { count: 2 } }, { get: /moved, events: { count: 2 } }, \
                 { get: /page, events: {} }, { get: /gzip, events: {} }";

    let observed = server.run("", steps);

    assert_outcomes(&observed, &[(Outcome::Ok, 2), (Outcome::Protocol, 2)]);
    assert_eq!(server.sent("accept"), ["text/event-stream"; 5]);
}

#[test]
fn malformed_responses_that_curl_and_k6_accept_succeed() {
    let with_head = |start: &str| format!("{start}\r\ncontent-length: 2\r\n\r\nok");
    let with_headers = |lines: &str| with_head(&format!("HTTP/1.1 200 OK\r\n{lines}"));
    let chunked = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
    let responses = [
        with_headers("a: b") + "\r\n",
        // The excess must not become the response to the next request.
        with_headers("a: b") + "HTTP/1.1 500 No\r\ncontent-length: 0\r\n\r\n",
        with_headers("a b: c\r\n d"),
        with_headers("content-length : 5"),
        with_headers("transfer-encoding : chunked"),
        with_headers(&["a: b"; 1_000].join("\r\n")),
        with_headers(&vec![format!("a: {}", "b".repeat(70_000)); 4].join("\r\n")),
        with_head("HTTP/1.1 200 O\x01K\r"),
        with_head("HTTP/2.0 200 OK"),
        with_head("HTTP/1.1 204 No Content"),
        format!("{chunked}0000000000000002\r\nok\r\n0\r\n\r\n"),
        format!("{chunked}2\r\nok\r\n0\r\n\r\n0\r\n\r\n"),
    ];
    for response in responses {
        let server =
            Server::new(move |_, stream| stream.write_all(response.as_bytes()).map(|()| true));

        let observed = server.run("", "get: /a, get: /b");

        assert_outcomes(&observed, &[(Outcome::Ok, 2)]);
    }
}

#[test]
fn aws_signatures_omit_hop_by_hop_headers_and_are_renewed_within_the_origin() {
    let other = Server::with(&[]);
    let away = format!("307 Moved\r\nlocation: http://{}/", other.address);
    let server =
        Server::with(&[("/old", b"307 Moved\r\nlocation: /new"), ("/new", away.as_bytes())]);
    let auth = "auth: { aws: { region: r, service: s3, access_key_id: a, secret_access_key: b, \
                session_token: 't${vu.id}' } }";

    let observed = server.run(auth, "{ get: /old, headers: { connection: close } }");

    assert_outcomes(&observed, &[(Outcome::Ok, 1)]);
    let signatures = server.sent("authorization");
    assert_ne!(signatures[0], signatures[1]);
    for signature in signatures {
        assert!(signature.contains("SignedHeaders=host;x-amz-"), "{signature}");
    }
    assert_eq!(other.sent("authorization"), [""]);
    assert_eq!(other.sent("x-amz-security-token"), [""]);
}

#[test]
fn oauth_params_replace_the_default_fields() {
    for credentials in ["client_id: a, client_secret: b, scope: old,", ""] {
        let server = MockServer::http(|_| {
            hyperscale_mock_server::Response::ok().body(r#"{"access_token":"token"}"#)
        });
        let oauth =
            format!("token_url: /token, {credentials} params: {{ grant_type: jwt, scope: new }}");
        let step = format!("{{ get: /, auth: {{ oauth2: {{ {oauth} }} }} }}");

        once(&format!("target: {}", server.url()), &step);

        assert_eq!(server.requests()[0].body_text(), "grant_type=jwt&scope=new");
    }
}

/// Ties logins to connections, as IIS does. Once a connection has a user, the server refuses any
/// path but that of the login with 403.
#[cfg(feature = "ntlm")]
fn ntlm_server(scheme: &'static str) -> MockServer {
    const CHALLENGE: &str =
        "TlRMTVNTUAACAAAAAgACADAAAAAFAogAMTIzNDU2NzgAAAAAAAAAAAQABAAyAAAARAAAAAAA";

    MockServer::raw(move |mut stream| {
        let mut is_challenged = false;
        let mut allowed_path = None;
        while let Some(request) = Request::read_head(&mut stream)? {
            let authorization = request.header("authorization").unwrap_or_default();
            let message = authorization.strip_prefix(scheme).unwrap_or_default();
            if is_challenged && message.starts_with(" TlRMTVNTUAAD") {
                allowed_path = Some(request.target.clone());
            }
            is_challenged = message.starts_with(" TlRMTVNTUAAB");

            let status = match &allowed_path {
                Some(path) if *path == request.target => "200 OK".to_owned(),
                Some(_) => "403 Wrong User".to_owned(),
                None if is_challenged => {
                    format!("401 No\r\nwww-authenticate: {scheme} {CHALLENGE}")
                }
                None => format!("401 No\r\nwww-authenticate: Basic realm=a, {scheme}"),
            };
            write!(stream, "HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n")?;
        }
        Ok(())
    })
}

#[test]
#[cfg(feature = "ntlm")]
fn an_ntlm_connection_serves_only_the_user_who_logged_in() {
    let step = |name: &str, user: &str| {
        format!(
            "{{ name: {name}, get: /{user}, auth: {{ ntlm: {{ user: {user}, password: pw }} }} }}"
        )
    };
    let anonymous = "get: /ann".to_owned();
    let steps = [step("a", "ann"), step("b", "bob"), anonymous, step("c", "ann"), step("d", "bob")];
    for scheme in ["NTLM", "Negotiate"] {
        let server = ntlm_server(scheme);

        let observed = once(&format!("target: {}", server.url()), &steps.join(", "));

        assert_outcomes(&observed, &[(Outcome::Ok, 4), (Outcome::Http4xx, 1)]);
        assert_eq!(server.connection_count(), 3);
    }
}

#[test]
#[cfg(feature = "ntlm")]
fn an_ntlm_login_ends_before_its_connection_is_closed() {
    let server = ntlm_server("NTLM");
    let defaults = "headers: { connection: close }, auth: { ntlm: { user: ann, password: pw } }";

    let observed =
        once(&format!("target: {}\ndefaults: {{ {defaults} }}", server.url()), "get: /a, get: /b");

    assert_outcomes(&observed, &[(Outcome::Ok, 2)]);
    assert_eq!(server.connection_count(), 2);
}

#[test]
fn every_digest_variant_gets_a_response() {
    // The expected hashes were computed with Python's hashlib, by the formulas of RFC 7616.
    let rows = [
        (
            "qop=auth, algorithm=SHA-512-256",
            "58e074332d8aa46a90201a4c702438059d47005fcd935819822f5d57f6abb9ff",
        ),
        ("qop=auth-int, algorithm=MD5-sess", "c25bf1dbb5e07f3c8675e11e06400e24"),
        ("qop = \"AUTH\"", "4525840bee2e0016080daf0918b9b77d"),
        ("qop=auth, userhash=true", "username=\"4c555da31800eebe4ea74ce03362b7b3\""),
        ("algorithm=MD5-sess", "cnonce="),
    ];
    for (parameters, expected) in rows {
        let server = MockServer::http(move |_| {
            hyperscale_mock_server::Response::status("401 No")
                .header("www-authenticate", format!("Digest realm=r, nonce=n, {parameters}"))
        });
        let step = "{ post: /, text: hi, auth: { digest: { user: me, password: pw } } }";

        once(&format!("target: {}", server.url()), step);

        let requests = server.requests();
        let sent = requests.last().unwrap().header("authorization").unwrap_or_default();
        assert!(sent.contains(expected), "{parameters}: {sent}");
    }
}

#[test]
fn an_unsupported_digest_challenge_is_named() {
    for parameter in ["algorithm=SHA-3", "qop=auth-conf"] {
        let server = MockServer::http(move |_| {
            hyperscale_mock_server::Response::status("401 No")
                .header("www-authenticate", format!("Digest realm=a, nonce=b, {parameter}"))
        });
        let step = "{ get: /, auth: { digest: { user: ann, password: pw } } }";

        let observed = once(&format!("target: {}", server.url()), step);

        assert_outcomes(&observed, &[(Outcome::Http4xx, 1)]);
        let messages = format!("{:?}", errors(&observed));
        assert!(messages.contains(parameter), "{messages}");
    }
}

/// Accepts each token for one WebSocket, which it breaks at the first message.
fn single_use_token_server() -> Server {
    let used = Mutex::new(std::collections::BTreeSet::new());
    Server::new(move |head, stream| {
        if !used.lock().unwrap().insert(header(head, "authorization").to_owned()) {
            return stream
                .write_all(b"HTTP/1.1 401 No\r\ncontent-length: 0\r\n\r\n")
                .map(|()| false);
        }

        let accept = hyperscale_protocol::websocket::accept_of(header(head, "sec-websocket-key"));
        write!(stream, "HTTP/1.1 101 OK\r\nupgrade: websocket\r\nconnection: upgrade\r\n")?;
        write!(stream, "sec-websocket-accept: {accept}\r\n\r\n")?;
        std::io::Read::read_exact(stream, &mut [0]).map(|()| false)
    })
}

#[test]
fn a_stream_reconnects_with_a_new_token_of_its_own_user() {
    // The first lifetime ends at once. With the second, only a 401 shows that the token is invalid.
    for (lifetime, renewals) in [("0.000001", [0, 1, 2]), ("0", [0, 0, 1])] {
        let issued = Mutex::new(0..);
        let provider = MockServer::http(move |request| {
            let token = if request.body_text().contains("username=ann") {
                format!("ann-token-{}", issued.lock().unwrap().next().unwrap())
            } else {
                "bob-token".to_owned()
            };
            hyperscale_mock_server::Response::ok()
                .body(format!(r#"{{"access_token":"{token}","expires_in":{lifetime}}}"#))
        });
        let server = single_use_token_server();
        let text = format!(
            "target: {}
workflows:
  main:
    load: {{ vus: 1, iterations: 3 }}
    on_error: continue
    each_vu:
      setup:
        - websocket: {{ connect: 'ws://{}/' }}
          auth: {{ oauth2: {{ token_url: /token, user: ann, password: pw }} }}
    steps:
      - get: /
        auth: {{ oauth2: {{ token_url: /token, user: bob, password: pw }} }}
      - websocket: {{ send: hello, expect: hello }}
",
            provider.url(),
            server.address
        );
        let world = World::new();

        world.run_with(compile_work(&world, &text), |_| {});

        let expected = renewals.map(|number| format!("Bearer ann-token-{number}"));
        assert_eq!(server.sent("authorization"), expected);
    }
}
