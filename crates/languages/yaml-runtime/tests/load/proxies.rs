//! All protocols through proxies.

use std::net::TcpStream;

use super::http1::{Server, assert_outcomes, once, path};
use super::*;

/// One step of each protocol that needs a tunnel, for `hyperscale target`.
const TUNNELED: &str = r#"websocket: { connect: "ws://ADDRESS/chat" },
    grpc: { url: "http://ADDRESS", call: shop.Store/Echo, proto: echo.proto },
    redis: { to: "ADDRESS", command: [ GET, a ] },
    tcp: { to: "ADDRESS", send: "PING 1\n", until: "\n" }"#;

/// Runs steps through a proxy, which alone knows where `shop.test` is.
fn through(proxy: &str, http: &str, steps: &str) -> Observed {
    let start = format!("defaults: {{ net: {{ proxy: '{proxy}' }}, http: {{ {http} }} }}");
    once(&start, &steps.replace("ADDRESS", "shop.test:81").replace('\n', " "))
}

#[test]
fn only_plain_http1_is_forwarded_and_the_password_goes_only_to_the_proxy() {
    let world = World::new();
    let target = world.url.replace("http://", "");
    let proxy = Server::new(move |head, stream| {
        if !head.starts_with("CONNECT ") {
            return stream
                .write_all(b"HTTP/1.1 407 No\r\ncontent-length: 0\r\n\r\n")
                .map(|()| true);
        }
        stream.write_all(b"HTTP/1.1 200 Connected\r\n\r\n")?;
        relay(stream, &TcpStream::connect(&target)?).map(|()| false)
    });
    let url = format!("http://me:p%40ss@{}", proxy.address);

    let tunneled = through(&url, "version: 2", &format!("get: 'http://ADDRESS/json', {TUNNELED}"));
    let forwarded = through(&url, "", "get: 'http://ADDRESS/a?b'");

    assert_outcomes(&tunneled, &[(Outcome::Ok, 5)]);
    assert_outcomes(&forwarded, &[(Outcome::Http4xx, 1)]);
    let heads = proxy.heads();
    let asked: Vec<&str> = heads.iter().map(|head| path(head)).collect();
    assert_eq!(asked, [&["shop.test:81"; 5][..], &["http://shop.test:81/a?b"]].concat());
    assert_eq!(proxy.sent("proxy-authorization"), ["Basic bWU6cEBzcw=="; 6]);
    let example = format!("{:?}", forwarded.windows);
    assert!(example.contains("GET /a?b") && !example.contains("bWU6"), "{example}");
}

#[test]
fn a_step_that_only_sends_fails_if_the_proxy_refuses_its_tunnel() {
    let proxy =
        Server::new(|_, stream| stream.write_all(b"HTTP/1.1 403 No\r\n\r\n").map(|()| false));

    let observed =
        through(&format!("http://{}", proxy.address), "", "tcp: { to: 'ADDRESS', send: x }");

    assert_outcomes(&observed, &[(Outcome::Connect, 1)]);
    assert!(
        errors(&observed)[0].contains("refused the tunnel with status 403"),
        "{:?}",
        errors(&observed)
    );
}

#[test]
fn socks5_carries_every_protocol() {
    const HANDSHAKE: [(&[u8], &[u8]); 3] = [
        (b"\x05\x02\0\x02", b"\x05\x02"),
        (b"\x01\x02me\x02pw", b"\x01\0"),
        (b"\x05\x01\0\x03\x09shop.test\0\x51", b"\x05\0\0\x01\0\0\0\0\0\0"),
    ];
    let world = World::new();
    let target = world.url.replace("http://", "");
    let proxy = MockServer::raw(move |mut stream| {
        for (expected, answer) in HANDSHAKE {
            let mut asked = vec![0; expected.len()];
            stream.read_exact(&mut asked)?;
            assert_eq!(asked, expected);
            stream.write_all(answer)?;
        }
        relay(&stream, &TcpStream::connect(&target)?)
    });
    let url = format!("socks5://me:pw@{}", proxy.address());

    let observed = through(&url, "", &format!("get: 'http://ADDRESS/json', {TUNNELED}"));

    assert_outcomes(&observed, &[(Outcome::Ok, 5)]);
}

#[test]
fn no_plan_and_no_message_contains_the_password_of_a_proxy() {
    let compiled = |start: &str, proxy: &str| {
        let text = format!(
            "{start}\ndefaults: {{ net: {{ proxy: '{proxy}' }} }}\n\
             workflows: {{ main: {{ load: once, steps: [ get: 'http://shop.test/' ] }} }}"
        );
        let environment = |name: &str| match name {
            "PASSWORD" => Some("hunter2:/@#".to_owned()),
            "URL" => Some("socks5://me:hunter2@p.test".to_owned()),
            _ => None,
        };
        let options = CompileOptions {
            protocols: hyperscale_protocols::ALL,
            name: "test.yaml",
            sets: &[],
            environment: &environment,
            read_file: &|_, _| Err("there is no such file".into()),
            read_script: &hyperscale_yaml::no_scripts,
        };
        compile(text.as_bytes(), &options)
    };
    let accepted = [
        ("", "http://me:hunter2@p.test", "me:hunter2"),
        ("secrets: { S: { env: PASSWORD } }", "http://me:${secrets.S}@p.test", "me:hunter2:/@#"),
        ("secrets: { S: { env: URL } }", "${secrets.S}", "me:hunter2"),
    ];
    let refused = [
        ("", "https://me:hunter2@p.test"),
        ("", "http://me:hunter2,x@p.test"),
        ("", "http://me:hunter2@p.test', proxi: 'x"),
        ("env: { URL: {} }", "${env.URL}"),
        ("vars: { a: hunter2 }", "http://me:${vars.a}@p.test"),
    ];

    for (start, proxy, credentials) in accepted {
        let compiled = compiled(start, proxy).unwrap_or_else(|errors| panic!("{errors}"));
        let name = compiled.plan.net.secrets().next().unwrap();
        assert_eq!(compiled.secrets.0[name], credentials);
        let plan = String::from_utf8(compiled.plan.to_bytes()).unwrap();
        assert!(plan.contains("p.test") && !plan.contains("hunter2"), "{plan}");
    }
    for (start, proxy) in refused {
        let message = compiled(start, proxy).unwrap_err().to_string();
        assert!(message.contains("proxy") && !message.contains("hunter2"), "{message}");
    }
}
