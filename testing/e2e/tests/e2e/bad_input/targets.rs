//! Targets that misbehave. Every request ends in exactly one outcome, and the summary says which,
//! with an example.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Request, Response};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, outcomes, record_time, sums_up};
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;

/// A server that responds to every request with the same bytes and keeps the connection.
fn fixed_response(bytes: impl Into<Vec<u8>>) -> MockServer {
    let response = Response::raw(bytes);
    MockServer::http(move |_| response.clone())
}

/// A server that sends `first`, and then repeats `again` until the client disconnects.
fn endless_response(first: &'static str, again: &'static str) -> MockServer {
    MockServer::raw(move |mut stream| {
        Request::read_head(&mut stream)?;
        stream.write_all(first.as_bytes())?;
        let again = again.repeat(1 + 60_000 / again.len());
        loop {
            stream.write_all(again.as_bytes())?;
        }
    })
}

const USERS: u64 = 2;
const ITERATIONS: u64 = 3;

fn test(url: &str, more: &str) -> String {
    format!(
        "target: {url}\ndefaults: {{ timeout: 700ms, http: {{ connect_timeout: 300ms }} }}\n\
         workflows: {{ main: {{ load: {{ vus: {USERS}, iterations: {ITERATIONS} }}, \
         steps: [ {{ get: /x{more} }} ] }} }}\n"
    )
}

#[track_caller]
fn ends_in(outcome: &str, words: &str, url: &str) {
    ends_in_with(outcome, words, url, "");
}

#[track_caller]
fn ends_in_with(outcome: &str, words: &str, url: &str, more: &str) {
    let world = World::new();
    let file = world.write("test.yaml", test(url, more));
    let (ended, summary) = world.run_test(&file, &[]);
    // A test whose requests have all failed must not pass.
    ended.expect(if outcome == "ok" { 0 } else { 99 });
    sums_up(&summary);
    let expected = [(outcome.to_owned(), USERS * ITERATIONS)].into();
    assert_eq!(outcomes(&summary), expected, "{ended}");
    if outcome != "ok" {
        // The status code is more specific than an outcome such as `http_4xx`.
        let shown = match outcome {
            "http_4xx" => "HTTP 4",
            "http_5xx" => "HTTP 5",
            "check_failed" => "check failed",
            _ => outcome,
        };
        assert!(ended.stdout.contains(shown), "the outcome is shown: {ended}");
        assert!(ended.stdout.contains(words), "an example says `{words}`: {ended}");
    }
    record_time("bad_target.ends_run", ended.took);
}

#[test]
fn a_target_that_refuses_is_a_failed_connection() {
    let unused_url = format!("http://{}", free_addresses(1).remove(0));
    ends_in("connect", "refused", &unused_url);
}

#[test]
fn a_full_accept_queue_is_a_failed_connection() {
    let socket = rustix::net::socket(
        rustix::net::AddressFamily::INET,
        rustix::net::SocketType::STREAM,
        None,
    )
    .unwrap();
    rustix::net::bind(&socket, &SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    rustix::net::listen(&socket, 0).unwrap();
    let listener = TcpListener::from(socket);
    let address = listener.local_addr().unwrap();
    // These fill the accept queue, so later connections time out.
    let _queued: Vec<TcpStream> = (0..4)
        .filter_map(|_| TcpStream::connect_timeout(&address, Duration::from_millis(50)).ok())
        .collect();
    ends_in("connect", "no connection within 300ms", &format!("http://{address}"));
}

#[needs("ip", "namespace:net")]
#[test]
fn a_missing_route_is_a_failed_connection() {
    let world = World::new();
    let file = world.write("test.yaml", test("http://127.0.0.2", ""));
    // The route to 127.0.0.1 stays: a local run needs it.
    let script = "ip link set lo up && ip route del local 127.0.0.0/8 table local && \
                  exec \"$0\" \"$@\"";
    let mut command = world.of("unshare");
    command.args(["--map-root-user", "--net", "sh", "-c", script, crate::HYPERSCALE]);
    command.arg("run").arg(&file).arg("--force");

    let ended = Process::start(&mut command).end(WITHIN);

    ended.expect(99);
    assert!(ended.stdout.contains("connect"), "{ended}");
    assert!(ended.stdout.contains("unreachable"), "{ended}");
}

#[test]
fn a_target_that_resets_is_a_reset() {
    let world = World::new();
    let target = world.target();
    ends_in("reset", "reset by peer", &target.url("/reset"));
    // Closing a socket with unread data sends a reset.
    let server = MockServer::raw(|mut stream| stream.read_exact(&mut [0; 5]));
    ends_in("reset", "reset by peer", &server.url());
}

#[test]
fn a_truncated_response_is_a_reset() {
    let whole = "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nonly this";
    let cuts = [0, 9, whole.len()];
    for cut in cuts {
        let words = if cut < whole.len() {
            "before the response"
        } else {
            "before the end of the response"
        };
        let server = MockServer::raw(move |mut stream| {
            Request::read_head(&mut stream)?;
            stream.write_all(&whole.as_bytes()[..cut])?;
            // Half-close: this side keeps reading.
            stream.shutdown(Shutdown::Write)?;
            drop(stream.read(&mut [0]));
            Ok(())
        });
        ends_in("reset", words, &server.url());
    }
}

#[test]
fn an_endless_response_is_a_timeout() {
    let ends = [
        ("HTTP/1.1 200 OK\r\ncontent-length: 99999999999999\r\n\r\n", "x"),
        ("HTTP/1.1 200 OK\r\n\r\n", "x"),
        ("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n", "3\r\nabc\r\n"),
        ("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n0\r\n", "x: y\r\n"),
        ("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1;", "x"),
        ("", "HTTP/1.1 100 Continue\r\n\r\n"),
    ];
    for (first, again) in ends {
        ends_in("timeout", "no response within 700ms", &endless_response(first, again).url());
    }
}

#[test]
fn missing_and_trickling_responses_are_timeouts() {
    let silent = MockServer::silent();
    ends_in("timeout", "no response within 700ms", &silent.url());
    let drips = MockServer::raw(|mut stream| {
        Request::read_head(&mut stream)?;
        for byte in b"HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\nx" {
            stream.write_all(&[*byte])?;
            std::thread::park_timeout(Duration::from_millis(100));
        }
        Ok(())
    });
    ends_in("timeout", "no response within 700ms", &drips.url());
}

#[test]
fn invalid_http_is_a_protocol_failure() {
    let cases: [(&[u8], &str); 9] = [
        (b"SSH-2.0-OpenSSH_9.6\r\n\r\n", "invalid HTTP/1.1 response"),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", "invalid HTTP/1.1 response"),
        (b"HTTP/x 200 OK\r\n\r\n", "invalid HTTP/1.1 response"),
        (b"HTTP/1.1 OK\r\n\r\n", "invalid HTTP/1.1 response"),
        (b"HTTP/1.1 200 OK\r\nbad header\r\n\r\n", "invalid HTTP/1.1 response"),
        (b"HTTP/1.1 200 OK\r\ncontent-length: -1\r\n\r\n", "content length"),
        (b"HTTP/1.1 200 OK\r\ncontent-length: 99999999999999999999999\r\n\r\n", "content length"),
        (b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nnope\r\n", "invalid chunked body"),
        (b"HTTP/1.1 200 OK\r\na(b): c\r\n\r\n", "has an invalid name"),
    ];
    for (bytes, words) in cases {
        ends_in("protocol", words, &fixed_response(bytes).url());
    }
}

#[test]
fn heads_that_are_too_large_are_a_protocol_failure() {
    let one = format!("HTTP/1.1 200 OK\r\nx: {}\r\ncontent-length: 0\r\n\r\n", "y".repeat(600_000));
    ends_in("protocol", "more than 307200 bytes", &fixed_response(one).url());
    let line = format!("x: {}\r\n", "y".repeat(1_000));
    let many = format!("HTTP/1.1 200 OK\r\n{}content-length: 0\r\n\r\n", line.repeat(600));
    ends_in("protocol", "more than 307200 bytes", &fixed_response(many).url());
    ends_in("protocol", "bytes", &endless_response("HTTP/1.1 200 OK\r\nx: ", "y").url());
}

#[test]
fn statuses_that_no_check_allows_are_outcomes_of_their_own() {
    let world = World::new();
    let target = world.target();
    ends_in("http_4xx", "404", &target.url("/status/404"));
    ends_in("http_5xx", "503", &target.url("/status/503"));
    ends_in("http_other", "799", &target.url("/status/799"));
    let check = ", check: [ status == 201 ]";
    ends_in_with("http_4xx", "status == 201", &target.url("/status/404"), check);
    let ok = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
    ends_in_with("check_failed", "status == 201", &fixed_response(ok).url(), check);
}

#[test]
fn a_redirect_to_nowhere_is_a_protocol_failure() {
    let nowhere = "HTTP/1.1 302 Found\r\nlocation: http://\r\ncontent-length: 0\r\n\r\n";
    ends_in("protocol", "redirect", &fixed_response(nowhere).url());
    let circle = "HTTP/1.1 302 Found\r\nlocation: /x\r\ncontent-length: 0\r\n\r\n";
    ends_in("http_other", "too many redirects", &fixed_response(circle).url());
}

#[test]
fn compressed_nonsense_fails_with_or_without_a_check() {
    let nonsense = "HTTP/1.1 200 OK\r\ncontent-encoding: gzip\r\ncontent-length: 4\r\n\r\nxxxx";
    ends_in("protocol", "cannot decode", &fixed_response(nonsense).url());
    let check = ", check: [ 'body.contains(\"hello\")' ]";
    ends_in_with("protocol", "cannot decode", &fixed_response(nonsense).url(), check);
}

#[test]
fn a_name_without_an_address_is_a_failed_lookup() {
    ends_in("dns", "nowhere.invalid", "http://nowhere.invalid:1");
}

/// An example shows its own response, not that of an earlier request.
#[test]
fn an_example_without_a_response_shows_none() {
    let world = World::new();
    let server = MockServer::http(|_| {
        Response::status("503 No").header("connection", "close").body("the-busy-page").then_close()
    });
    let address = server.address();
    let closed = free_addresses(1).remove(0);
    let file = world.write(
        "test.yaml",
        format!(
            "workflows: {{ main: {{ load: {{ vus: 1, iterations: 2 }}, steps: [ \
             {{ name: busy, get: \"http://{address}/\" }}, \
             {{ name: gone, get: \"http://{closed}/\" }} ] }} }}\n"
        ),
    );

    let ended = world.run([
        "run".as_ref(),
        file.as_os_str(),
        "--out".as_ref(),
        "html=report.html".as_ref(),
    ]);

    ended.expect(99);
    let report = std::fs::read_to_string(world.path("report.html")).unwrap();
    let (_, data) = report.split_once("id=\"messages\">").unwrap();
    let (data, _) = data.split_once("</script>").unwrap();
    let messages: Vec<(String, serde_json::Value)> = serde_json::from_str(data).unwrap();
    let (_, exchanges) = messages.iter().find(|(name, _)| name == "exchanges").unwrap();
    let of = |outcome: &str| {
        let found =
            exchanges.as_array().unwrap().iter().find(|exchange| exchange["outcome"] == outcome);
        found.unwrap_or_else(|| panic!("no example of {outcome}: {exchanges:#}"))
    };
    assert!(of("http_5xx")["answer"].as_str().unwrap().contains("the-busy-page"));
    assert_eq!(of("connect")["answer"], "", "nothing answered");
}

/// A server with a certificate.
fn https(params: CertificateParams, key: &KeyPair) -> (MockServer, String) {
    let certificate = params.self_signed(key).unwrap();
    let pem = certificate.pem();
    let secret = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(hyperscale_net::crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], secret)
        .unwrap();
    let config = Arc::new(config);
    let server = MockServer::raw(move |stream| {
        let session = rustls::ServerConnection::new(Arc::clone(&config)).unwrap();
        let mut stream = rustls::StreamOwned::new(session, stream);
        while stream.read(&mut [0; 4_096])? > 0 {
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")?;
        }
        Ok(())
    });
    (server, pem)
}

fn tls_test(url: &str, more: &str) -> String {
    test(url, "").replace("defaults: {", &format!("defaults: {{ tls: {{ {more} }},"))
}

#[track_caller]
fn tls_ends_in(outcome: &str, words: &str, world: &World, url: &str, more: &str) {
    let file = world.write("test.yaml", tls_test(url, more));
    let (ended, summary) = world.run_test(Path::new(&file), &[]);
    ended.expect(if outcome == "tls" { 99 } else { 0 });
    let expected = [(outcome.to_owned(), USERS * ITERATIONS)].into();
    assert_eq!(outcomes(&summary), expected, "{ended}");
    for word in words.split('|') {
        assert!(ended.stdout.contains(word), "an example says `{word}`: {ended}");
    }
}

#[test]
fn certificates_that_cannot_be_trusted_are_tls_failures_that_say_why() {
    let world = World::new();
    let key = KeyPair::generate().unwrap();
    let params = |name: &str| CertificateParams::new(vec![name.to_owned()]).unwrap();
    let (server, pem) = https(params("127.0.0.1"), &key);
    world.write("good.pem", pem);
    let url = format!("https://{}", server.address());
    tls_ends_in("ok", "", &world, &url, "ca: good.pem");
    // An unknown authority.
    tls_ends_in("tls", "certificate|unknown authority|tls.ca", &world, &url, "min: \"1.2\"");
    tls_ends_in("ok", "", &world, &url, "insecure: true");

    let mut expired = params("127.0.0.1");
    expired.not_before = date_time_ymd(2019, 1, 1);
    expired.not_after = date_time_ymd(2020, 1, 1);
    let (server, pem) = https(expired, &key);
    world.write("expired.pem", pem);
    let url = format!("https://{}", server.address());
    tls_ends_in("tls", "certificate|expired", &world, &url, "ca: expired.pem");

    let (server, pem) = https(params("example.org"), &key);
    world.write("other.pem", pem);
    let url = format!("https://{}", server.address());
    tls_ends_in("tls", "certificate|example.org", &world, &url, "ca: other.pem");

    // No TLS at all on the other side.
    let plain = MockServer::raw(|mut stream| {
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n")?;
        stream.read(&mut [0; 4_096]).map(|_| ())
    });
    let url = format!("https://{}", plain.address());
    tls_ends_in("tls", "does not use TLS", &world, &url, "insecure: true");
    // Silence instead of a handshake.
    let silent = MockServer::silent();
    let url = format!("https://{}", silent.address());
    tls_ends_in("tls", "no TLS session within 200ms", &world, &url, "handshake_timeout: 200ms");
}
