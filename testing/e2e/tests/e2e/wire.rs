//! Real servers with unusual settings, checked against their own logs.

use std::collections::BTreeMap;
use std::process::Command;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, outcomes, until};

use crate::others::{certify, nginx};

/// Runs a test whose requests must all succeed.
#[track_caller]
fn passes(world: &World, test: &str, requests: u64) {
    let (ended, summary) = world.run_test(&world.write("test.yaml", test), &[]);
    assert_eq!(outcomes(&summary), [("ok".to_owned(), requests)].into(), "{test}\n{ended}");
}

/// Runs steps once, of which all must succeed.
#[track_caller]
fn passes_once(world: &World, start: &str, steps: &[String]) {
    let named: Vec<String> =
        steps.iter().enumerate().map(|(at, step)| format!("{{ name: s{at}, {step} }}")).collect();
    let test = format!(
        "{start}\nworkflows: {{ main: {{ load: once, steps: [ {} ] }} }}",
        named.join(", ")
    );
    passes(world, &test, steps.len() as u64);
}

/// Waits until `access.log` has `count` lines, then returns and clears them.
#[track_caller]
fn logged(world: &World, count: usize) -> Vec<String> {
    let read = || std::fs::read_to_string(world.path("access.log")).unwrap_or_default();
    let log = until("the server has logged", WITHIN, || {
        Some(read()).filter(|log| log.matches('\n').count() >= count)
    });
    world.write("access.log", "");
    log.lines().map(str::to_owned).collect()
}

fn counted(lines: &[String]) -> BTreeMap<&str, usize> {
    let mut counts = BTreeMap::new();
    lines.iter().for_each(|line| *counts.entry(line.as_str()).or_default() += 1);
    counts
}

/// Starts nginx with a format for its log, and servers in which `LOG` turns that on.
fn nginx_logging(world: &World, format: &str, servers: &str, address: &str) -> Process {
    let servers = servers.replace("LOG", "access_log access.log own;");
    nginx(world, &format!("log_format own '{format}'; {servers}"), address)
}

fn openssl(world: &World, arguments: &str) {
    Process::start(world.of("openssl").args(arguments.split_whitespace())).end(WITHIN).expect(0);
}

/// Loads a server of HTTP/2 that allows few streams and requests for each connection, and that
/// refuses bodies for `/small` before it has read them. Each request must be in its log exactly
/// once.
fn loads_within_limits(world: &World, address: &str) {
    world.write("large.bin", vec![b'x'; 200_000]);
    for connections in ["pool, pool_size: 1", "pool, pool_size: 4", "per-vu"] {
        let test = format!(
            "target: http://{address}\n\
             defaults: {{ timeout: 60s, http: {{ version: 2, connections: {connections} }} }}\n\
             workflows: {{ main: {{ load: {{ vus: 60, iterations: 3 }}, steps: [ \
             parallel: [ get: /a, {{ post: /b, text: b }} ], \
             {{ put: /small, file: large.bin, check: [ status == 413 ] }} ] }} }}"
        );

        passes(world, &test, 3 * 180);

        let expected = [("GET /a 200", 180), ("POST /b 200", 180), ("PUT /small 413", 180)];
        assert_eq!(counted(&logged(world, 3 * 180)), expected.into(), "{connections}");
    }
}

#[needs("nginx")]
#[test]
fn nginx_with_low_limits_for_http2_answers_every_request_once() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let server = format!(
        "server {{ listen {address} http2; LOG keepalive_requests 20; http2_max_concurrent_streams 3; \
         location / {{ return 200 ok; }} location /small {{ client_max_body_size 1k; }} }}"
    );
    let _nginx = nginx_logging(&world, "$request_method $uri $status", &server, &address);

    loads_within_limits(&world, &address);
}

#[needs("node")]
#[test]
fn node_with_low_limits_for_http2_answers_every_request_once() {
    let world = World::new();
    let script = world.write("server.mjs", include_str!("../servers/http2.mjs"));
    let server = Process::start(world.of("node").arg(script));

    loads_within_limits(&world, &format!("127.0.0.1:{}", server.announced("listening on")));
}

#[needs("openssl", "python:aioquic")]
#[test]
fn http3_requests_outlast_rejections_goaway_and_early_responses() {
    let world = World::new();
    certify(&world);
    world.write("large.bin", vec![b'x'; 4 << 20]);
    let script = world.write("server.py", include_str!("../servers/http3.py"));
    let server = Process::start(world.of("python3").arg(script));
    let start = format!(
        "target: https://127.0.0.1:{}\n\
         defaults: {{ timeout: 60s, http: {{ version: 3 }}, tls: {{ ca: cert.pem }} }}",
        server.announced("listening on")
    );
    let steps =
        ["get: /a", "get: /b", "get: /c", "put: /small, file: large.bin, check: [ status == 413 ]"];

    passes_once(&world, &start, &steps.map(str::to_owned));

    assert_eq!(logged(&world, 4), ["/a", "/b", "/c", "/small"]);
}

#[needs("nginx", "openssl")]
#[test]
fn tls_sessions_are_resumed_only_if_asked_for_and_only_by_their_vu() {
    let world = World::new();
    certify(&world);
    let address = free_addresses(1).remove(0);
    let server = format!(
        "server {{ listen {address} ssl; LOG ssl_certificate cert.pem; ssl_certificate_key key.pem; \
         ssl_protocols TLSv1.2 TLSv1.3; return 200 ok; }}"
    );
    let _nginx = nginx_logging(&world, "$uri $ssl_session_reused", &server, &address);
    // Most VUs begin when others have tickets already.
    let test = |tls: &str| {
        format!(
            "target: https://{address}\ndefaults: {{ tls: {{ ca: cert.pem, {tls} }}, http: {{ max_requests: 1 }} }}\n\
             workflows: {{ main: {{ load: {{ vus: 8, iterations: 1 }}, \
             steps: [ {{ pause: 300ms, when: vu.id > 2 }}, get: /first, get: /second ] }} }}"
        )
    };
    let script = format!(
        "import http from 'k6/http';\n\
         export const options = {{ iterations: 8, noConnectionReuse: true, insecureSkipTLSVerify: true }};\n\
         export default () => {{ http.get('https://{address}/script'); }};"
    );

    for (tls, second) in
        [("", "/second ."), ("resume: true", "/second r"), ("resume: true, max: 1.2", "/second r")]
    {
        passes(&world, &test(tls), 16);
        assert_eq!(counted(&logged(&world, 16)), [("/first .", 8), (second, 8)].into(), "{tls}");
    }
    world.run_test(&world.write("script.js", script), &[]).0.expect(0);
    assert_eq!(counted(&logged(&world, 8)), [("/script .", 8)].into());
}

#[needs("nginx", "openssl")]
#[test]
fn old_certificates_work_without_verification_and_old_ciphers_are_explained() {
    let world = World::new();
    certify(&world);
    // Certificates of X.509 version 1.
    let old = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/core/net/tests/data/client");
    openssl(
        &world,
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521 -nodes -keyout p521.key -out p521.pem -subj /CN=x",
    );
    let addresses = free_addresses(4);
    let settings = [
        format!("{old}-rsa.pem; ssl_certificate_key {old}-rsa.key"),
        format!("{old}-ec.pem; ssl_certificate_key {old}-ec.key"),
        "cert.pem; ssl_certificate_key key.pem; ssl_ciphers ECDHE-RSA-AES128-SHA".to_owned(),
        "p521.pem; ssl_certificate_key p521.key".to_owned(),
    ];
    let servers = addresses.iter().zip(settings).map(|(address, settings)| {
        format!(
            "server {{ listen {address} ssl; ssl_protocols TLSv1.2 TLSv1.3; ssl_certificate {settings}; return 200; }} "
        )
    });
    let _nginx = nginx(&world, &servers.collect::<String>(), &addresses[3]);
    let get = |address| format!("get: 'https://{address}/'");

    for version in ["1.2", "1.3"] {
        let start = format!("defaults: {{ tls: {{ insecure: true, max: {version} }} }}");
        passes_once(&world, &start, &[get(&addresses[0]), get(&addresses[1])]);
    }
    let refusals = if cfg!(feature = "full") {
        let start = "defaults: { tls: { insecure: true, max: 1.2 } }";
        passes_once(&world, start, &[get(&addresses[2]), get(&addresses[3])]);
        [(0, "X.509 version 1"), (2, "unknown authority"), (3, "unknown authority")]
    } else {
        [(0, "X.509 version 1"), (2, "AES-GCM"), (3, "P-384")]
    };
    for (address, words) in refusals {
        let url = format!("https://{}/", addresses[address]);
        world.run(["run", &url, "--set", "defaults.tls.max=1.2"]).refuses(114, &[words]);
    }
}

/// It only requests hosts that a proxy or `hosts` maps to the test's own server.
const SCRIPT: &str = r#"
import http from 'k6/http';
import ws from 'k6/ws';
const AT = __ENV.AT;
export const options = { hosts: { 'direct.test': AT, '127.0.0.9': AT } };
export default function () {
  http.get('http://shop.test/forwarded');
  http.get('http://direct.test/exempt');
  http.get('http://127.0.0.9:1/replaced');
  const url = `http://${AT}/app`;
  const jar = new http.CookieJar();
  jar.set(url, 'sid', 'root', { path: '/' });
  jar.set(url, 'sid', 'app', { path: '/app' });
  http.get(url, { jar, headers: { Connection: 'close' } });
  http.get(`${url}/next`, { jar, headers: { Host: 'other.test' } });
  ws.connect(`ws://${AT}/app/socket`, { jar }, () => {});
}
"#;

fn script_reaches_its_proxy_and_hosts(command: fn(&World) -> Command) {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let server = format!("server {{ listen {address}; LOG return 200; }}");
    let format = "$request $http_proxy_authorization $connection_requests $http_cookie";
    let _nginx = nginx_logging(&world, format, &server, &address);
    let mut command = command(&world);
    command.env("HTTP_PROXY", format!("me:p%40ss@{address}")).env("no_proxy", "direct.test");
    command.args(["run", "-e", &format!("AT={address}")]).arg(world.write("script.js", SCRIPT));

    Process::start(&mut command).end(WITHIN).expect(0);

    let expected = [
        "GET http://shop.test/forwarded HTTP/1.1 Basic bWU6cEBzcw== 1 -",
        "GET /exempt HTTP/1.1 - 1 -",
        "GET /replaced HTTP/1.1 - 1 -",
        "GET /app HTTP/1.1 - 1 sid=app; sid=root",
        "GET /app/next HTTP/1.1 - 1 sid=app; sid=root",
        "GET /app/socket HTTP/1.1 - 1 sid=app; sid=root",
    ];
    assert_eq!(logged(&world, expected.len()), expected);
}

#[needs("nginx")]
#[test]
fn scripts_follow_proxy_variables_hosts_and_connection_close() {
    script_reaches_its_proxy_and_hosts(World::command);
}

#[needs("nginx")]
#[test]
fn the_password_of_a_proxy_reaches_the_proxy_and_nothing_else() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let server = format!("server {{ listen {address}; LOG return 500; }}");
    let _nginx = nginx_logging(&world, "$http_proxy_authorization", &server, &address);
    let script = "import http from 'k6/http';\n\
        export default () => { console.log(JSON.stringify(__ENV)); http.get('http://shop.test/'); };";
    let set = format!("defaults.net.proxy=http://me:hunter2@{address}");
    let test = "workflows: { main: { load: once, steps: [ get: 'http://shop.test/' ] } }";

    for (name, text) in [("script.js", script), ("test.yaml", test)] {
        let (ended, summary) = world.run_test(&world.write(name, text), &["--set", &set]);
        let debugged = world.run(["run", name, "--debug", "--set", &set]);

        assert_eq!(logged(&world, 2), ["Basic bWU6aHVudGVyMg=="; 2]);
        let shown = format!("{ended} {summary} {debugged}");
        assert!(!shown.contains("hunter2") && !shown.contains("bWU6"), "{shown}");
    }
}

#[test]
fn settings_of_k6_that_have_no_effect_are_named() {
    let world = World::new();
    let script = "export const options = { tlsVersion: 'tls1.1' }; export default () => {};";
    let mut command = world.command();
    command
        .env("K6_HOSTS", "a:b")
        .args(["run", "-e", "K6_THRESHOLDS=a:b"])
        .arg(world.write("script.js", script));

    let ended = Process::start(&mut command).end(WITHIN);

    for setting in ["K6_HOSTS", "K6_THRESHOLDS", "`tls1.1`"] {
        assert!(ended.stderr.contains(&format!("{setting} has no effect")), "{ended}");
    }
}

#[needs("k6", "nginx")]
#[test]
fn k6_follows_proxy_variables_hosts_and_connection_close_alike() {
    script_reaches_its_proxy_and_hosts(|world| world.of("k6"));
}

#[needs("nginx", "python:grpc_reflection", "python:grpc_tools")]
#[test]
fn grpc_behind_nginx_is_read_compressed_and_with_unknown_types() {
    let world = World::new();
    world.write(
        "box.proto",
        "syntax = 'proto3'; package box; import 'google/protobuf/any.proto';\n\
         message Box { string label = 1; repeated google.protobuf.Any things = 2; }\n\
         service Post { rpc Open(Box) returns (Box); }",
    );
    let script = world.write("server.py", include_str!("../servers/compressing_grpc.py"));
    let server = Process::start(world.of("python3").arg(script));
    let (port, address) = (server.announced("listening on"), free_addresses(1).remove(0));
    let front = format!(
        "server {{ listen {address} http2; location / {{ grpc_pass 127.0.0.1:{port}; }} \
         location /grpc.reflection.v1. {{ return 404; }} location /grpc.health {{ return 503; }} }}"
    );
    let _nginx = nginx(&world, &front, &address);
    let checks = r#"check: [ 'json("$.things[0].value") == "CAc="', 'json("$.things[1].label") == "inner"',
        'body.contains("\"example.test/other.Thing\"")' ]"#;
    let open = |more| {
        format!("grpc: {{ url: /, call: box.Post/Open, {more} }}, {}", checks.replace('\n', ""))
    };
    let script = format!(
        "import grpc from 'k6/net/grpc';\n\
         const client = new grpc.Client();\n\
         export default () => {{\n\
           client.connect('{address}', {{ plaintext: true }});\n\
           console.log('status', client.invoke('grpc.health.v1.Health/Check', {{}}).status);\n\
         }};"
    );

    passes_once(
        &world,
        &format!("target: http://{address}"),
        &[open(""), open("proto: box.proto")],
    );

    let (ended, _) = world.run_test(&world.write("script.js", script), &[]);
    assert!(ended.stderr.contains("status 14\n"), "{ended}");
}

#[needs("redis-server")]
#[test]
fn redis_is_understood_in_resp3_in_subscriptions_and_in_transactions() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let port = address.rsplit_once(':').unwrap().1;
    let options = ["--bind", "127.0.0.1", "--port", port, "--save", ""];
    let _server = Process::start(world.of("redis-server").args(options));
    until("redis listens", WITHIN, || std::net::TcpStream::connect(&address).ok());
    // Each database has a connection of its own.
    let step = |database: u32, command: &str, check: &str| {
        format!(
            "redis: {{ to: '{address}', database: {database}, command: [ {command} ] }}, check: [ '{check}' ]"
        )
    };
    let steps = [
        step(1, "SUBSCRIBE, a, b", r#"json("$[2]") == 2"#),
        step(2, "HELLO, 3", r#"json("$.proto") == 3"#),
        step(2, "SUBSCRIBE, a, b", r#"json("$[2]") == 2"#),
        step(3, "PUBLISH, a, hello", r#"body == "2""#),
        step(1, "UNSUBSCRIBE", r#"json("$[0]") == "unsubscribe""#),
        step(1, "RPUSH, list, message, a, b", r#"body == "3""#),
        step(1, "LRANGE, list, 0, -1", r#"json("$[0]") == "message""#),
        step(2, "ZINCRBY, z, 1.5, a", r#"body == "1.5""#),
        step(2, "GET, none", r#"body == """#),
    ];
    let transaction = ["MULTI", "SET, a, x", "INCR, a", "EXEC"]
        .map(|command| format!("redis: {{ to: '{address}', command: [ {command} ] }}"));
    let test =
        format!("workflows: {{ main: {{ load: once, steps: [ {} ] }} }}", transaction.join(", "));

    passes_once(&world, "", &steps);

    let (_, summary) = world.run_test(&world.write("test.yaml", test), &[]);
    assert_eq!(outcomes(&summary), [("ok".to_owned(), 3), ("rejected".to_owned(), 1)].into());
}
