//! Tests against third-party servers.

use std::collections::BTreeMap;
use std::process::Command;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{
    Process, WITHIN, World, free_addresses, http, outcomes, read_json, sums_up, try_http, until,
};
use serde_json::Value;

use crate::scripts::export_counts;

/// Writes `key.pem`, and `cert.pem` for 127.0.0.1.
pub(crate) fn certify(world: &World) {
    let request = "req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -days 2 -subj \
                   /CN=localhost -addext subjectAltName=IP:127.0.0.1 -addext \
                   basicConstraints=CA:FALSE";
    Process::start(world.of("openssl").args(request.split_whitespace())).end(WITHIN).expect(0);
}

/// Starts nginx, which writes `access.log`, and waits until it listens on an address.
pub(crate) fn nginx(world: &World, servers: &str, address: &str) -> Process {
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; error_log error.log; events {{}} http {{ \
         access_log access.log; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; \
         uwsgi_temp_path .; scgi_temp_path .; {servers} }}"
    );
    let config = world.write("nginx.conf", config);
    let nginx =
        Process::start(world.of("nginx").arg("-p").arg(world.path("")).arg("-c").arg(config));
    until("nginx listens", WITHIN, || std::net::TcpStream::connect(address).ok());
    nginx
}

pub(crate) fn lines(world: &World, log: &str) -> usize {
    std::fs::read_to_string(world.path(log)).unwrap_or_default().lines().count()
}

/// A pipe plays the slow Keychain of macOS. It has one writer, so a second read would never end.
#[needs("nginx", "openssl")]
#[test]
fn a_slow_trust_store_is_read_once_and_before_the_first_request() {
    let world = World::new();
    certify(&world);
    let address = free_addresses(1).remove(0);
    let server = format!(
        "server {{ listen {address} ssl; ssl_certificate cert.pem; ssl_certificate_key key.pem; \
         location / {{ return 200 ok; }} }}"
    );
    let _nginx = nginx(&world, &server, &address);
    Process::start(world.of("mkfifo").arg("store")).end(WITHIN).expect(0);

    let steps = "
target: https://ADDRESS
thresholds: [ latency.max < 2s, failed < 1% ]
workflows:
  browse: { load: { vus: 2, iterations: 3 }, steps: [ { get: / } ] }
  order: { load: { vus: 2, iterations: 3 }, steps: [ { get: / } ] }
";
    let script = "
import http from 'k6/http';
export const options = {
  vus: 2,
  iterations: 6,
  thresholds: { iteration_duration: ['max<2000'], http_req_failed: ['rate==0'] },
};
export default () => { http.get('https://ADDRESS/'); };
";
    for (name, test) in [("test.yaml", steps), ("test.js", script)] {
        world.write(name, test.replace("ADDRESS", &address));
        let store = Process::start(&mut world.shell("exec > store; sleep 4; cat cert.pem"));

        // `--force` skips the probe request, which would read the store on behalf of the engine.
        let mut command = world.command();
        command.args(["run", "--force", name]).env("SSL_CERT_FILE", "store");
        let ended = Process::start(&mut command).end(WITHIN);

        ended.expect(0);
        store.end(WITHIN).expect(0);
    }

    let store = Process::start(&mut world.shell("exec > store; sleep 4; cat cert.pem"));
    let mut ping = world.command();
    ping.args(["ping", "--output=json", &format!("https://{address}/")])
        .env("SSL_CERT_FILE", "store");
    let ended = Process::start(&mut ping).end(WITHIN);

    ended.expect(0);
    store.end(WITHIN).expect(0);
    let report: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert!(report[0]["total_us"].as_u64().unwrap() < 2_000_000, "{report}");
}

#[needs("nginx", "openssl")]
#[test]
fn nginx_gets_the_negotiated_or_the_configured_http_version() {
    let world = World::new();
    certify(&world);
    let addresses = free_addresses(3);
    let [plain, both, clear] = &addresses[..] else { panic!("three addresses") };
    let tls = "ssl_certificate cert.pem; ssl_certificate_key key.pem;";
    let location = "location / { add_header x-protocol $server_protocol; return 200 ok; }";
    let servers = format!(
        "server {{ listen {plain} ssl; {tls} {location} }} \
         server {{ listen {both} ssl http2; {tls} {location} }} \
         server {{ listen {clear} http2; {location} }}"
    );
    let _nginx = nginx(&world, &servers, clear);

    let rows = [
        (format!("https://{plain}"), "auto", "HTTP/1.1"),
        (format!("https://{both}"), "auto", "HTTP/2.0"),
        (format!("https://{both}"), "1.1", "HTTP/1.1"),
        (format!("http://{clear}"), "2", "HTTP/2.0"),
    ];
    for (number, (url, version, wanted)) in rows.iter().enumerate() {
        let test = format!(
            "target: {url}\ndefaults: {{ tls: {{ ca: cert.pem }}, http: {{ version: '{version}' }} }}\n\
             workflows:\n  main:\n    load: {{ vus: 10, iterations: 50 }}\n    steps:\n      - get: /\n\
             \x20       check: [ 'header(\"x-protocol\") == \"{wanted}\"' ]\n"
        );
        let (ended, summary) = world.run_test(&world.write("test.yaml", test), &[]);
        ended.expect(0);
        assert_eq!(outcomes(&summary), [("ok".to_owned(), 500)].into(), "{url}, {version}");
        sums_up(&summary);
        until("nginx has written its log", WITHIN, || {
            (lines(&world, "access.log") >= 500 * (number + 1)).then_some(())
        });
        assert_eq!(lines(&world, "access.log"), 500 * (number + 1), "nginx counted the same");
    }
}

/// An echo server that writes its counts to a file on SIGTERM.
const WEBSOCKETS: &str = r#"
import asyncio, json, signal
from websockets.asyncio.server import serve
counts = {"connections": 0, "messages": 0}
async def echo(socket):
    counts["connections"] += 1
    async for message in socket:
        counts["messages"] += 1
        await socket.send(message)
async def main():
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with serve(echo, "127.0.0.1", 0) as server:
        print("listening on", server.sockets[0].getsockname()[1], flush=True)
        await stop.wait()
    json.dump(counts, open("counts.json", "w"))
asyncio.run(main())
"#;

#[needs("python:websockets.asyncio.server")]
#[test]
fn a_websocket_server_in_python_gets_every_message_once() {
    let world = World::new();
    let mut command = world.of("python3");
    command.args(["-c", WEBSOCKETS]);
    let server = Process::start(&mut command);
    let port = server.announced("listening on");
    let test = format!(
        "workflows:\n  chat:\n    load: {{ vus: 20, iterations: 25 }}\n    each_vu:\n      setup: \
         [ {{ name: open, websocket: {{ connect: 'ws://127.0.0.1:{port}/' }} }} ]\n      teardown: \
         [ {{ name: close, websocket: {{ close: true }} }} ]\n    steps:\n      - name: talk\n        \
         websocket: {{ send: 'I am ${{vu.id}}', expect: 'I am' }}\n        \
         check: [ 'body == \"I am \" + string(vu.id)' ]\n"
    );

    let (ended, summary) = world.run_test(&world.write("test.yaml", test), &[]);

    ended.expect(0);
    assert_eq!(outcomes(&summary), [("ok".to_owned(), 20 * (25 + 2))].into());
    let metrics = summary["metrics"].as_array().unwrap();
    let received = metrics.iter().find(|metric| metric["name"] == "websocket_received");
    assert_eq!(received.map(|metric| &metric["values"]["count"]), Some(&Value::from(500)));
    server.signal(rustix::process::Signal::TERM);
    server.end(WITHIN).expect(0);
    let counts = read_json(&world.path("counts.json"));
    assert_eq!((&counts["connections"], &counts["messages"]), (&20.into(), &500.into()));
}

const SHOP: &str = r#"
syntax = "proto3";
package shop;
import "google/protobuf/timestamp.proto";
message Item { int64 id = 1; string name = 2; repeated double prices = 3; google.protobuf.Timestamp at = 4; }
service Store {
  rpc Price(Item) returns (Item);
  rpc List(Item) returns (stream Item);
  rpc Sum(stream Item) returns (Item);
  rpc Swap(stream Item) returns (stream Item);
  rpc Missing(Item) returns (Item);
  rpc Meet(Item) returns (Item);
  rpc Refuse(stream Item) returns (stream Item);
}
"#;

/// Serves the shop with and without TLS, and writes its call counts to a file on SIGTERM.
const GRPC: &str = r#"
import collections, json, signal, threading, grpc
from concurrent import futures
messages, services = grpc.protos_and_services("shop.proto")
counts, lock = collections.Counter(), threading.Lock()
three = threading.Barrier(3, timeout=20)
def count(name):
    with lock:
        counts[name] += 1
class Store(services.StoreServicer):
    def Price(self, item, context):
        count("price")
        assert 0 < context.time_remaining() <= 20
        assert dict(context.invocation_metadata())["x-token"] == "secret"
        return messages.Item(id=item.id, name=item.name, prices=[2 * price for price in item.prices], at=item.at)
    def List(self, item, context):
        count("list")
        for number in range(item.id):
            yield messages.Item(id=number)
    def Sum(self, items, context):
        count("sum")
        return messages.Item(id=sum(item.id for item in items))
    def Swap(self, items, context):
        count("swap")
        for item in items:
            yield messages.Item(id=-item.id)
    def Missing(self, item, context):
        count("missing")
        context.abort(grpc.StatusCode.NOT_FOUND, "no such item: ü")
    def Meet(self, item, context):
        three.wait()
        return item
    def Refuse(self, items, context):
        next(items)
        context.abort(grpc.StatusCode.INVALID_ARGUMENT, "no such thing")
server = grpc.server(futures.ThreadPoolExecutor(max_workers=8))
# These answer only after the request has ended. The bytes are a 1 in field 1.
patient = grpc.stream_stream_rpc_method_handler(lambda items, _: iter([b"\x08\x01"] * len(list(items))))
for service, method in ("slow.Slow", "List"), ("grpc.health.v1.Health", "Check"):
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, {method: patient})])
services.add_StoreServicer_to_server(Store(), server)
keys = grpc.ssl_server_credentials([(open("key.pem", "rb").read(), open("cert.pem", "rb").read())])
ports = server.add_insecure_port("127.0.0.1:0"), server.add_secure_port("127.0.0.1:0", keys)
stop = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stop.set())
from grpc_reflection.v1alpha import reflection
reflection.enable_server_reflection(["shop.Store"], server)
server.start()
print("without TLS on", ports[0], flush=True)
print("with TLS on", ports[1], flush=True)
stop.wait()
server.stop(1).wait()
json.dump(counts, open("counts.json", "w"))
"#;

#[needs("openssl", "python:grpc_reflection", "python:grpc_tools")]
#[test]
fn a_grpc_server_in_python_understands_every_kind_of_call() {
    let world = World::new();
    certify(&world);
    world.write("shop.proto", SHOP);
    let mut command = world.of("python3");
    command.args(["-c", GRPC]);
    let server = Process::start(&mut command);
    let clear = format!("http://127.0.0.1:{}", server.announced("without TLS on"));
    let tls = format!("https://127.0.0.1:{}", server.announced("with TLS on"));
    // The TLS case has no schema file, so it uses server reflection.
    for (url, proto) in [(clear, "proto: shop.proto, "), (tls, "")] {
        let step = |name: &str, message: &str, check: &str| {
            format!(
                "      - grpc: {{ url: '{url}', call: shop.Store/{name}, {proto}deadline: 20s, \
                 message: {message}, metadata: {{ X-Token: secret }} }}\n        name: {name}\n        \
                 check: [ '{check}' ]\n"
            )
        };
        let steps = [
            step(
                "Price",
                "{ id: '${vu.id}', name: ü, prices: [ 1.5, 4 ], at: '2026-01-02T03:04:05Z' }",
                "json(\"$.prices[1]\") == 8 && json(\"$.at\") == \"2026-01-02T03:04:05Z\"",
            ),
            step("List", "{ id: 3 }", "json(\"$[0].id\") == \"0\" && json(\"$[2].id\") == \"2\""),
            step("Sum", "[ { id: 3 }, { id: 4 } ]", "json(\"$.id\") == \"7\""),
            step("Swap", "[ { id: 3 }, { id: 4 } ]", "json(\"$[1].id\") == \"-4\""),
            step("Missing", "{}", "status == 5"),
            step("Missing", "{}", "true").replace("name: Missing", "name: Rejected"),
            // Messages that depend on each other.
            step("Swap", "{ id: 5 }, open: true", "true")
                .replace("name: Swap", "name: Open").replace("        check: [ 'true' ]\n", ""),
            "      - { name: first, grpc: { expect: '-5' }, capture: { id: { json: $.id } } }\n\
             \x20     - { name: second, grpc: { send: { id: '${int(id) - 1}' }, expect: '' }, check: [ 'json(\"$.id\") == \"6\"' ] }\n\
             \x20     - { name: done, grpc: { close: true }, check: [ status == 0 ] }\n"
                .to_owned(),
        ];
        let test = format!(
            "defaults: {{ tls: {{ ca: cert.pem }} }}\nworkflows:\n  shop:\n    load: {{ vus: 20, \
             iterations: 25 }}\n    steps:\n{}",
            steps.concat()
        );

        let (ended, summary) = world.run_test(&world.write("test.yaml", test), &[]);

        ended.expect(0);
        assert_eq!(
            outcomes(&summary),
            [("ok".to_owned(), 9 * 500), ("rejected".to_owned(), 500)].into()
        );
        sums_up(&summary);
    }
    server.signal(rustix::process::Signal::TERM);
    server.end(WITHIN).expect(0);
    let counts = read_json(&world.path("counts.json"));
    for method in ["price", "list", "sum"] {
        assert_eq!(counts[method], 1000, "{method}");
    }
    assert_eq!(counts["swap"], 2000);
    assert_eq!(counts["missing"], 2000);
}

/// Writes `streams.js` and starts the gRPC server. Also returns its `TARGET` variable.
pub(crate) fn grpc_server(world: &World) -> (Process, String) {
    certify(world);
    world.write("shop.proto", SHOP);
    world.write("streams.js", STREAMS);
    let server = Process::start(world.of("python3").args(["-c", GRPC]));
    let target = format!("TARGET=127.0.0.1:{}", server.announced("without TLS on"));
    (server, target)
}

const STREAMS: &str = include_str!("../../../../crates/cli/tests/scripts/sockets/streams.js");

fn run_streams(world: &World, mut command: Command, target: &str) -> BTreeMap<String, String> {
    command.args(["run", "--quiet", "--summary-export", "export.json", "-e", target, "streams.js"]);
    Process::start(&mut command).end(WITHIN).expect(0);
    let export_counts = export_counts(&world.path("export.json"));
    std::fs::remove_file(world.path("export.json")).unwrap();
    export_counts
}

#[needs("openssl", "python:grpc_reflection", "python:grpc_tools")]
#[test]
fn streams_and_schemas_of_scripts_work_with_a_grpc_server() {
    let world = World::new();
    let (_server, target) = grpc_server(&world);
    let slow = "syntax = 'proto3'; package slow; message N { int32 n = 1; } \
                service Slow { rpc List(N) returns (stream N); }";
    world.write("slow.proto", slow);
    world.write(
        "schemas.js",
        include_str!("../../../../crates/cli/tests/scripts/sockets/schemas.js"),
    );
    let protoc = ["-m", "grpc_tools.protoc", "-I.", "--descriptor_set_out=slow.pb", "slow.proto"];
    Process::start(world.of("python3").args(protoc)).end(WITHIN).expect(0);
    world.run(["run", "--quiet", "-e", &target, "schemas.js"]).expect(0);

    let own = run_streams(&world, world.command(), &target);

    assert_eq!(own["grpc_streams_msgs_sent count"], "1260", "{own:?}");
}

#[needs("k6", "openssl", "python:grpc_reflection", "python:grpc_tools")]
#[test]
fn sockets_streams_and_calls_of_one_vu_overlap_as_in_k6() {
    let world = World::new();
    let ((_server, target), web) = (grpc_server(&world), world.target());
    world.write("mixed.js", include_str!("../../../../crates/cli/tests/scripts/sockets/mixed.js"));
    let web = web.url("").replace("http://", "WEB=");

    for mut command in [world.command(), world.of("k6")] {
        command.args([
            "run",
            "-e",
            &target,
            "-e",
            &web,
            "--summary-export",
            "export.json",
            "mixed.js",
        ]);
        Process::start(&mut command).end(WITHIN).expect(0);
        assert_eq!(export_counts(&world.path("export.json"))["checks passes"], "2");
    }
}

#[needs("k6", "openssl", "python:grpc_reflection", "python:grpc_tools")]
#[test]
fn streams_of_scripts_are_in_a_grpc_server_what_they_are_in_k6() {
    let world = World::new();
    let (_server, target) = grpc_server(&world);

    let own = run_streams(&world, world.command(), &target);

    // k6 loses the end of a stream now and then (one in a thousand, without an error): then it runs
    // again.
    let runs = (0..3).map(|_| run_streams(&world, world.of("k6"), &target));
    let different: Vec<_> = runs.take_while(|k6| *k6 != own).collect();
    assert!(different.len() < 3, "here: {own:?}\nin k6: {different:?}");
}

/// Echoes bodies over HTTP/3, and prints its counts on SIGTERM.
const HTTP3: &str = r#"
import asyncio, signal, socket
from aioquic.asyncio import QuicConnectionProtocol, serve
from aioquic.h3.connection import H3_ALPN, H3Connection
from aioquic.h3.events import DataReceived, HeadersReceived
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.events import ProtocolNegotiated
counts = {"requests": 0, "connections": 0}
class Server(QuicConnectionProtocol):
    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.http, self.bodies = None, {}
    def quic_event_received(self, event):
        if isinstance(event, ProtocolNegotiated):
            self.http = H3Connection(self._quic)
            counts["connections"] += 1
        for got in self.http.handle_event(event) if self.http else []:
            body = self.bodies.setdefault(got.stream_id, bytearray())
            if isinstance(got, DataReceived):
                body.extend(got.data)
            if got.stream_ended:
                counts["requests"] += 1
                headers = [(b":status", b"200"), (b"set-cookie", b"seen=yes")]
                self.http.send_headers(got.stream_id, headers)
                self.http.send_data(got.stream_id, bytes(self.bodies.pop(got.stream_id)), True)
                self.transmit()
async def main():
    configuration = QuicConfiguration(is_client=False, alpn_protocols=H3_ALPN)
    configuration.load_cert_chain("cert.pem", "key.pem")
    server = await serve("127.0.0.1", 0, configuration=configuration, create_protocol=Server)
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    print("listening on", server._transport.get_extra_info("sockname")[1], flush=True)
    await stop.wait()
    print("counted", counts["requests"], counts["connections"], flush=True)
asyncio.run(main())
"#;

#[needs("openssl", "python:aioquic")]
#[test]
fn an_http3_server_in_python_gets_every_request_once() {
    let world = World::new();
    certify(&world);
    let mut command = world.of("python3");
    command.args(["-c", HTTP3]);
    let server = Process::start(&mut command);
    let port = server.announced("listening on");
    let test = format!(
        "target: https://127.0.0.1:{port}\ndefaults: {{ http: {{ version: 3 }}, tls: {{ ca: cert.pem }} }}\n\
         workflows:\n  main:\n    load: {{ vus: 5, iterations: 20 }}\n    steps:\n      \
         - {{ post: /, text: 'vu ${{vu.id}}', check: [ 'body == \"vu \" + string(vu.id)', 'header(\"set-cookie\") == \"seen=yes\"' ] }}\n      \
         - {{ get: /, check: 'body == \"\"' }}\n"
    );

    let (ended, summary) = world.run_test(&world.write("test.yaml", test), &[]);

    ended.expect(0);
    assert_eq!(outcomes(&summary), [("ok".to_owned(), 200)].into());
    sums_up(&summary);
    server.signal(rustix::process::Signal::TERM);
    assert_eq!(server.announced("counted"), "200 5");
}

/// Serves GraphQL, and streams events that continue after the one that a client waits for.
const EVENTS: &str = r#"
import asyncio, socket, uvicorn
from ariadne import QueryType, SubscriptionType, make_executable_schema
from ariadne.asgi import GraphQL
from ariadne.asgi.handlers import GraphQLTransportWSHandler
from sse_starlette import EventSourceResponse
from starlette.applications import Starlette
from starlette.routing import Mount, Route
query = QueryType()
@query.field("item")
def item(root, info, id):
    if id == "0":
        raise ValueError("no such item")
    return {"id": id, "price": 2.5}
subscription = SubscriptionType()
@subscription.source("price")
async def prices(root, info):
    for price in range(1, 6):
        yield price
        await asyncio.sleep(0.01)
@subscription.field("price")
def price(price, info):
    return price
types = """type Query { item(id: ID!): Item } type Item { id: ID! price: Float! }
type Subscription { price: Int! }"""
graphql = GraphQL(make_executable_schema(types, query, subscription),
    websocket_handler=GraphQLTransportWSHandler())
async def words():
    for word in ["one", "two", "three", "[DONE]", "more", "and more"]:
        yield {"event": "word", "data": word}
        await asyncio.sleep(0.01)
async def tell(request):
    return EventSourceResponse(words())
app = Starlette(routes=[Route("/words", tell), Mount("/graphql", graphql)])
listener = socket.socket()
listener.bind(("127.0.0.1", 0))
listener.listen(100)
print("listening on", listener.getsockname()[1], flush=True)
uvicorn.Server(uvicorn.Config(app, log_level="critical")).run(sockets=[listener])
"#;

#[needs("python:ariadne", "python:sse_starlette", "python:uvicorn")]
#[test]
fn events_and_graphql_of_python_servers_are_read_correctly() {
    let world = World::new();
    let mut command = world.of("python3");
    command.args(["-c", EVENTS]);
    let server = Process::start(&mut command);
    let port = server.announced("listening on");
    let query = "query Item($id: ID!) { item(id: $id) { price } }";
    let test = format!(
        "target: http://127.0.0.1:{port}\nworkflows:\n  main:\n    load: {{ vus: 10, iterations: 10 }}\n    \
         steps:\n      - {{ name: all, get: /words, events: {{ until: '[DONE]' }} }}\n      \
         - {{ name: two, get: /words, events: {{ count: 2 }} }}\n      \
         - {{ name: ten, get: /words, events: {{ count: 10 }} }}\n      \
         - {{ post: /graphql/, graphql: {{ query: '{query}', variables: {{ id: 7 }} }}, \
         check: 'json(\"$.data.item.price\") == 2.5' }}\n      \
         - {{ name: none, post: /graphql/, graphql: {{ query: '{query}', variables: {{ id: 0 }} }} }}\n"
    );

    let (ended, summary) = world.run_test(&world.write("test.yaml", test), &[]);

    ended.expect(0);
    let wanted = [("check_failed", 100), ("ok", 300), ("reset", 100)];
    assert_eq!(outcomes(&summary), wanted.map(|(name, count)| (name.to_owned(), count)).into());
    let metrics = summary["metrics"].as_array().unwrap();
    let count = |name: &str| {
        let metric = metrics.iter().find(|metric| metric["name"] == name);
        metric.and_then(|metric| metric["values"]["count"].as_f64())
    };
    assert_eq!(count("events"), Some(100.0 * (4.0 + 2.0 + 6.0)));
    assert_eq!(count("first_event"), Some(300.0));
    // Each stream that ends too early also has its last silence, if that was longer than the gaps
    // so far.
    let silences = count("event_gap").unwrap() - 100.0 * (3.0 + 1.0 + 5.0);
    assert!((0.0..=100.0).contains(&silences), "{silences}");

    let example = include_str!("../../../../examples/subscription.yaml");
    let test = example.replace("3000", &port).replace("url: /graphql", "url: /graphql/");
    // Its threshold is for a server on a machine of its own.
    let test = test.replace("duration: 1m", "iterations: 2").replace("< 500ms", "< 50s");
    let (ended, summary) = world.run_test(&world.write("subscription.yaml", test), &[]);
    ended.expect(0);
    assert_eq!(outcomes(&summary), [("ok".to_owned(), 50 * 2)].into());
}

#[needs("nginx", "openssl")]
#[test]
fn a_gate_behind_a_proxy_with_tls_is_reached_by_https() {
    let world = World::new();
    certify(&world);
    let (control, target) = (world.control(), world.target());
    let _worker = world.worker(&control);
    let address = free_addresses(1).remove(0);
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; error_log error.log; events {{}} http {{ \
         access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; \
         uwsgi_temp_path .; scgi_temp_path .; proxy_buffering off; server {{ listen {address} ssl; \
         ssl_certificate cert.pem; ssl_certificate_key key.pem; \
         location / {{ proxy_pass http://{}; }} }} }}",
        control.api
    );
    world.write("nginx.conf", config);
    let prefix = world.path("");
    let mut command = world.of("nginx");
    command.arg("-p").arg(&prefix).arg("-c").arg(world.path("nginx.conf"));
    let _nginx = Process::start(&mut command);
    until("nginx listens", WITHIN, || std::net::TcpStream::connect(&address).ok());
    control.until_free(1);
    let test = format!(
        "target: http://{}\nworkflows: {{ main: {{ load: {{ vus: 1, iterations: 3 }}, steps: [ {{ get: / }} ] }} }}\n",
        target.address
    );
    world.write("test.yaml", test);
    let submit = |certificates: &str| {
        let mut command = world.command();
        command.args(["submit", "test.yaml", "--watch", "--gate", &format!("https://{address}")]);
        command.env("HYPERSCALE_TOKEN", hyperscale_testkit::local_token(&control.api).unwrap());
        Process::start(command.env("SSL_CERT_FILE", certificates)).end(WITHIN)
    };

    submit("cert.pem").expect(0);
    submit("/dev/null").refuses(112, &["certificate", "--gate-ca or SSL_CERT_FILE"]);
    world.run(["jobs", "--gate", "127.0.0.1:99999"]).refuses(112, &["a port up to 65535"]);
}

/// Echoes each message, in each case of the suite.
const ECHO: &str = r#"
import { WebSocket } from 'k6/websockets';
import exec from 'k6/execution';
export const options = { vus: 4, iterations: Number(__ENV.CASES) };
export default function () {
  const url = `${__ENV.SERVER}/runCase?case=${exec.scenario.iterationInTest + 1}&agent=own`;
  const socket = new WebSocket(url, null, { compression: 'deflate' });
  socket.binaryType = 'arraybuffer';
  socket.onmessage = ({ data }) => socket.send(data);
}
export function teardown() { new WebSocket(`${__ENV.SERVER}/updateReports?agent=own`); }
"#;

#[needs("wstest")]
#[test]
fn websockets_pass_the_suite_of_autobahn() {
    // The suite fails a case whose 1,000 round trips take a minute.
    let world = World::quiet();
    let address = free_addresses(1).remove(0);
    // Large messages and all ways to compress would take minutes.
    let cases = [
        "1.*", "2.*", "3.*", "4.*", "5.*", "6.*", "7.*", "10.*", "12.1.1", "12.1.3", "12.1.5",
        "13.1.2", "13.2.4",
    ];
    let specification = serde_json::json!({
        "url": format!("ws://{address}"), "outdir": "reports", "cases": cases,
        "exclude-cases": [], "exclude-agent-cases": {},
    });
    world.write("cases.json", specification.to_string());
    let mut command = world.of("wstest");
    command.args(["-m", "fuzzingserver", "-u", "0", "-s", "cases.json"]);
    command.env("PYTHONUNBUFFERED", "1");
    let server = Process::start(&mut command);
    let count = server.announced("Ok, will run ");
    let count = count.split(' ').next().unwrap();
    until("the suite listens", WITHIN, || std::net::TcpStream::connect(&address).ok());
    let file = world.write("echo.js", ECHO);
    let mut command = world.command();
    command.args(["run", "-e", &format!("SERVER=ws://{address}"), "-e", &format!("CASES={count}")]);

    let ended = Process::start(command.arg(&file)).end(2 * WITHIN);

    let report = world.path("reports/index.json");
    let report = until(&format!("a report: {ended}"), WITHIN, || {
        serde_json::from_slice::<Value>(&std::fs::read(&report).ok()?).ok()
    });
    let results = report["own"].as_object().unwrap();
    assert!(results.len() > 200 && results.len().to_string() == count, "{count}: {report}");
    for (case, result) in results {
        // Some cases expect an echo of the messages before a protocol error. A client that detects
        // the error first cannot send it, which the suite rates as NON-STRICT.
        let is_fine = |name: &str| {
            ["OK", "NON-STRICT", "INFORMATIONAL"].contains(&result[name].as_str().unwrap())
        };
        assert!(is_fine("behavior") && is_fine("behaviorClose"), "{case}: {result}");
    }
}

#[needs("redis-cli", "redis-server")]
#[test]
fn a_redis_server_runs_every_command_once() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let port = address.rsplit_once(':').unwrap().1;
    let options = ["--port", port, "--requirepass", "se cret", "--save", "", "--appendonly", "no"];
    let mut command = world.of("redis-server");
    command.args(options);
    let _server = Process::start(&mut command);
    until("redis listens", WITHIN, || std::net::TcpStream::connect(&address).ok());
    let step = |name: &str, command: &str, more: &str| {
        format!(
            "      - name: {name}\n        redis: {{ to: '{address}', password: 'se cret', database: 2, \
             command: {command} }}\n{more}"
        )
    };
    let check = |check: &str| format!("        check: [ '{check}' ]\n");
    let steps = [
        step("count", "[ INCR, total ]", &check("int(body) > 0")),
        step("write", "[ SET, 'key ${vu.id}', 'ü ${vu.iteration}' ]", &check("body == \"OK\"")),
        step("read", "[ GET, 'key ${vu.id}' ]", &check("body == \"ü \" + string(vu.iteration)")),
        step("several", "[ MGET, total, none ]", &check("json(\"$[1]\") == null")),
        step("none", "[ GET, none ]", &check("body == \"\"")),
        step("wrong", "[ INCR, 'key ${vu.id}' ]", ""),
    ];
    let test = format!(
        "workflows:\n  main:\n    load: {{ vus: 20, iterations: 25 }}\n    steps:\n{}",
        steps.concat()
    );

    let (ended, summary) = world.run_test(&world.write("test.yaml", test), &[]);

    ended.expect(0);
    let wanted = [("ok".to_owned(), 5 * 500), ("rejected".to_owned(), 500)];
    assert_eq!(outcomes(&summary), wanted.into());
    assert!(ended.stdout.contains("ERR value is not an integer"), "{ended}");
    let mut client = world.of("redis-cli");
    client.args(["-p", port, "-a", "se cret", "--no-auth-warning", "-n", "2", "GET", "total"]);
    assert_eq!(String::from_utf8_lossy(&client.output().unwrap().stdout).trim(), "500");
}

/// The body of a successful response as JSON, or `null` if it is not JSON.
fn get(address: &str, path: &str) -> Option<Value> {
    let (status, body) = try_http(address, "GET", path, &[], "").ok()?;
    (200..300).contains(&status).then(|| serde_json::from_str(&body).unwrap_or_default())
}

/// Runs a test with an output whose receiver starts late; returns the receiver, and the numbers of
/// all and of failed requests.
fn run_before(world: &World, output: &str, start: impl Fn() -> Process) -> (Process, u64, u64) {
    let target = world.target();
    let test = format!(
        "target: {}\nworkflows:\n  main:\n    load: {{ rate: 100/s, duration: 5s, max_vus: 50 }}\n    steps: [ {{ \
         get: / }}, {{ get: /status/503 }} ]\n",
        target.url("")
    );
    world.write("test.yaml", test);

    // The receiver is not running yet when the first metrics are sent.
    let run = world.start(["run", "test.yaml", "--out", "json=summary.json", "--out", output]);
    target.until_counted(200);
    let receiver = start();
    let ended = run.end(WITHIN);

    ended.expect(0);
    assert!(!ended.stderr.contains("did not get"), "{ended}");
    let totals = &read_json(&world.path("summary.json"))["totals"];
    let count = |name: &str| totals[name].as_u64().unwrap();
    let (requests, failed) = (count("requests"), count("failed"));
    // A busy machine drops some iterations.
    assert!(requests == 2 * failed && failed > 300, "{totals}");
    (receiver, requests, failed)
}

#[needs("influxd")]
#[test]
fn influxdb_has_the_metrics_of_the_summary_even_after_an_outage() {
    let world = World::new();
    let addresses = free_addresses(2);
    let [influx, nodes] = &addresses[..] else { panic!("two addresses") };
    let directory = world.path("").display().to_string();
    let config = format!(
        "reporting-disabled = true\nbind-address = '{nodes}'\n[meta]\ndir = '{directory}meta'\n[data]\n\
         dir = '{directory}data'\nwal-dir = '{directory}wal'\n[http]\nbind-address = '{influx}'\n"
    );
    world.write("influx.conf", config);
    let start = || {
        let server = Process::start(world.of("influxd").args(["-config", "influx.conf"]));
        until("InfluxDB listens", WITHIN, || get(influx, "/ping"));
        server
    };
    let server = start();
    assert_eq!(http(influx, "POST", "/query?q=CREATE%20DATABASE%20load", &[], "").0, 200);
    drop(server);

    let output = format!("influxdb=http://{influx}/write?db=load");
    let (_server, requests, failed) = run_before(&world, &output, start);

    let query = "/query?db=load&q=SELECT%20sum(requests),sum(failed)%20FROM%20hyperscale";
    let found = get(influx, query).unwrap();
    let values = &found["results"][0]["series"][0]["values"][0];
    assert_eq!((&values[1], &values[2]), (&requests.into(), &failed.into()), "{found}");
}

#[needs("prometheus")]
#[test]
fn prometheus_has_the_metrics_of_the_summary_even_after_an_outage() {
    let world = World::new();
    let prometheus = &free_addresses(1).remove(0);
    world.write("prometheus.yml", "global: {}\n");
    let start = || {
        let options = [
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=series",
            "--web.enable-remote-write-receiver",
            "--enable-feature=native-histograms",
        ];
        let listen = format!("--web.listen-address={prometheus}");
        let server = Process::start(world.of("prometheus").args(options).arg(listen));
        until("Prometheus is ready", WITHIN, || get(prometheus, "/-/ready"));
        server
    };

    let output = format!("prometheus=http://{prometheus}");
    let (_server, requests, failed) = run_before(&world, &output, start);

    // The timestamp of the last second may be in the future.
    let finds = |query: &str, wanted: u64| {
        until(&format!("{query} is {wanted}"), WITHIN, || {
            let response = get(prometheus, &format!("/api/v1/query?query=sum({query})"))?;
            let value = response["data"]["result"][0]["value"][1].as_str()?;
            (value == wanted.to_string()).then_some(())
        });
    };
    finds("hyperscale_requests_total", requests);
    finds("hyperscale_failed_requests_total", failed);
    finds("histogram_count(hyperscale_latency_seconds)", requests);
}

/// A Kafka broker, and a consumer that writes the number of requests to a file on SIGTERM.
const KAFKA: &str = r#"
import json, signal
from confluent_kafka import Consumer, Producer, TopicPartition
consumer = Consumer({"test.mock.num.brokers": 1, "bootstrap.servers": "none", "group.id": "test", "auto.offset.reset": "earliest"})
broker = next(iter(consumer.list_topics(timeout=10).brokers.values()))
address = f"{broker.host}:{broker.port}"
Producer({"bootstrap.servers": address}).list_topics("figures", timeout=10)
ended = []
signal.signal(signal.SIGTERM, lambda *_: ended.append(True))
print("broker on", address, flush=True)
while not ended:
    consumer.poll(0.1)
parts = [TopicPartition("figures", it, 0) for it in consumer.list_topics("figures", timeout=30).topics["figures"].partitions]
left = sum(consumer.get_watermark_offsets(part, timeout=30)[1] for part in parts)
consumer.assign(parts)
rows = {}
while left:
    message = consumer.poll(0.2)
    if message is not None and not message.error():
        left -= 1
        row = json.loads(message.value())
        rows[row["at"], row.get("step")] = row.get("requests", 0)
requests = sum(rows.values())
json.dump(requests, open("kafka.json", "w"))
"#;

/// Makes the bucket, or adds up what is in it.
const BUCKET: &str = r#"
import sys
from pyarrow import fs, parquet
store = fs.S3FileSystem(access_key="tester", secret_key="se/cret12", endpoint_override=sys.argv[1], scheme="http", allow_bucket_creation=True)
if sys.argv[2] == "make":
    store.create_dir("runs")
else:
    files = store.get_file_info(fs.FileSelector("runs/tests/steps"))
    steps = [row for file in files for row in parquet.read_table(file.path, filesystem=store).to_pylist()]
    passed = [counts["passed"] for row in steps if row["tags"] == [("area", "write")] for _, counts in row["checks"]]
    orders = parquet.read_table("runs/tests/metrics", filesystem=store)["sum"].to_pylist()
    print(sum(row["requests"] for row in steps), 2 * sum(passed), int(sum(orders)))
"#;

const ADDED_UP: &str = "SELECT sum(requests) FROM hyperscale_steps";

/// What a program prints, if it succeeds.
pub(crate) fn printed(mut command: Command) -> Option<String> {
    let output = command.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// A PostgreSQL program. It refuses to run as root, and Debian does not put it in PATH.
pub(crate) fn postgres(world: &World, program: &str) -> Command {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let path = versions.map(|version| version.path().join("bin").join(program)).max();
    let path = path.unwrap_or_else(|| program.into());
    if !rustix::process::geteuid().is_root() {
        return world.of(path.to_str().unwrap());
    }
    let mut command = world.of("setpriv");
    command.args(["--reuid=postgres", "--regid=postgres", "--clear-groups"]).arg(path);
    command
}

/// Runs a test with an output; returns the number of its requests.
pub(crate) fn run_into(world: &World, output: &str, variables: &[(&str, &str)]) -> String {
    let target = world.target();
    let test = format!(
        "name: \"O'Reilly \\\"ü\\\"\"\ntarget: {}\nworkflows:\n  main:\n    load: {{ rate: 100/s, duration: \
         3s, max_vus: 50 }}\n    steps: [ {{ get: / }}, {{ name: \"it's\", get: /status/503, \
         tags: {{ area: write }}, check: [ status == 503 ] }}, {{ record: {{ orders: 2 }} }} ]\nmetrics: {{ orders: \
         counter }}\n",
        target.url("")
    );
    world.write("test.yaml", test);
    let mut command = world.command();
    command.args(["run", "test.yaml", "--out", "json=summary.json", "--out", output]);

    let ended = Process::start(command.envs(variables.iter().copied())).end(WITHIN);

    ended.expect(0);
    assert!(!ended.stderr.contains("did not get"), "{ended}");
    // A busy machine drops some of the 300 iterations.
    let requests = &read_json(&world.path("summary.json"))["totals"]["requests"];
    assert!(requests.as_u64().is_some_and(|requests| requests > 400), "{ended}");
    requests.to_string()
}

/// Checks that a database gets the metrics, both in new tables and in those that a user has
/// altered.
fn fills_tables(world: &World, output: &str, sql: impl Fn(&str) -> Option<String>) {
    let requests = run_into(world, output, &[]);
    assert_eq!(sql(ADDED_UP).as_ref(), Some(&requests));
    // Each iteration has two requests, a check, and two orders.
    for query in [
        "2 * sum(requests) FROM hyperscale_steps JOIN hyperscale_tags USING (run, step) WHERE value = 'write'",
        "2 * sum(passed) FROM hyperscale_checks",
        "sum(sum) FROM hyperscale_metrics WHERE metric = 'orders'",
    ] {
        assert_eq!(sql(&format!("SELECT {query}")).as_ref(), Some(&requests), "{query}");
    }

    // Add a column to each table, and move an existing one to the end.
    for (table, moved) in [("hyperscale_steps", "requests"), ("hyperscale_load", "vus")] {
        let changes = [format!("DROP {moved}"), "ADD note text".into(), format!("ADD {moved} int")];
        sql(&format!("DELETE FROM {table}")).unwrap();
        for change in changes {
            sql(&format!("ALTER TABLE {table} {change}")).unwrap();
        }
    }
    let requests = run_into(world, output, &[]);
    assert_eq!(sql(ADDED_UP), Some(requests));
    let vus = sql("SELECT max(vus) FROM hyperscale_load WHERE note IS NULL").unwrap();
    assert!((1..=50).contains(&vus.parse::<u32>().unwrap()), "{vus} VUs");
}

fn port(address: &str) -> &str {
    address.rsplit_once(':').unwrap().1
}

/// PostgreSQL with the user `me`, and its address. `prepare` gets its directory before it starts.
pub(crate) fn postgresql(
    world: &World,
    settings: &[&str],
    prepare: impl FnOnce(&std::path::Path),
) -> (Process, String) {
    let (address, directory) = (free_addresses(1).remove(0), world.path("postgres"));
    std::fs::create_dir(&directory).unwrap();
    if rustix::process::geteuid().is_root() {
        assert!(world.of("chown").arg("postgres").arg(&directory).status().unwrap().success());
        assert!(world.of("chmod").arg("755").arg(world.path("")).status().unwrap().success());
    }
    let mut command = postgres(world, "initdb");
    command.args(["--auth=trust", "--username=me", "--encoding=UTF8", "--no-sync", "-D"]);
    Process::start(command.arg(&directory)).end(WITHIN).expect(0);
    prepare(&directory);
    let mut command = postgres(world, "postgres");
    command.arg("-D").arg(&directory).args(["-h", "127.0.0.1", "-p", port(&address), "-k", ""]);
    (Process::start(command.args(settings)), address)
}

#[needs("postgresql:initdb", "psql")]
#[test]
fn postgresql_has_the_metrics_of_the_summary_even_in_changed_tables() {
    let world = World::new();
    let (_server, address) = postgresql(&world, &[], |_| {});
    let url = format!("postgres://me@{address}/postgres");
    let sql = |statement: &str| {
        let mut command = world.of("psql");
        command.args(["-XAt", "-c", statement, &url]);
        printed(command)
    };
    until("PostgreSQL responds", WITHIN, || sql("SELECT 1"));

    fills_tables(&world, &format!("postgres={url}"), sql);
}

#[needs("openssl", "postgresql:initdb", "psql")]
#[test]
fn the_output_reaches_postgresql_in_the_ways_that_psql_does() {
    let world = World::new();
    certify(&world);
    let sockets = format!("--unix_socket_directories={}", world.path("postgres").display());
    let (_server, address) = postgresql(&world, &["--ssl=on", &sockets], |directory| {
        let rules = "local all all trust\nhostssl all all 127.0.0.1/32 scram-sha-256\n";
        std::fs::write(directory.join("pg_hba.conf"), rules).unwrap();
        for (own, name) in [("cert.pem", "server.crt"), ("key.pem", "server.key")] {
            // A copy of another file has the owner and the mode that the server demands.
            let mut copy = world.of("cp");
            copy.arg("-p").args([directory.join("PG_VERSION"), directory.join(name)]);
            Process::start(&mut copy).end(WITHIN).expect(0);
            std::fs::write(directory.join(name), std::fs::read(world.path(own)).unwrap()).unwrap();
        }
    });
    let (port, directory) = (port(&address), world.path("postgres"));
    let local = format!("postgres:///postgres?user=me&port={port}&host={}", directory.display());
    let sql = |statement: &str| {
        let mut command = world.of("psql");
        command.args(["-XAt", "-c", statement, &local]);
        printed(command)
    };
    until("there is a password", WITHIN, || sql("ALTER USER me PASSWORD 'secret'"));
    // The certificate is for 127.0.0.1, not for this name.
    let secure = |mode: &str| format!("postgres://me@localhost:{port}/postgres?sslmode={mode}");
    let variables = [("PGPASSWORD", "secret"), ("PGSSLROOTCERT", "cert.pem")];
    let stranger = world.certificates("other").join("ca.pem").display().to_string();
    let by_system = [variables[0], ("PGSSLROOTCERT", &stranger), ("SSL_CERT_FILE", "cert.pem")];
    let verified = secure("verify-ca");

    for (url, variables) in
        [(&local, &variables[..]), (&verified, &variables), (&verified, &by_system)]
    {
        let requests = run_into(&world, &format!("postgres={url}"), variables);

        assert_eq!(sql(ADDED_UP), Some(requests), "{url}");
        sql("DELETE FROM hyperscale_steps").unwrap();
    }
    for (mode, variables) in [("verify-full", &variables[..]), ("verify-ca", &variables[..1])] {
        let mut command = world.command();
        command.args([
            "run",
            "test.yaml",
            "--force",
            "--out",
            &format!("postgres={}", secure(mode)),
        ]);
        let ended = Process::start(command.envs(variables.iter().copied())).end(WITHIN);

        assert!(ended.stderr.contains("certificate"), "{ended}");
        assert_eq!(sql("SELECT count(*) FROM hyperscale_steps").unwrap(), "0", "{mode}");
    }
}

#[needs("mariadb", "mariadbd")]
#[test]
fn mariadb_has_the_metrics_of_the_summary_even_in_changed_tables() {
    let world = World::new();
    let (address, directory) = (free_addresses(1).remove(0), world.path("mariadb"));
    std::fs::create_dir(&directory).unwrap();
    let mut command = world.of("mariadbd");
    command.args(["--no-defaults", "--skip-grant-tables", "--skip-networking=0", "--user=root"]);
    command.arg(format!("--datadir={}", directory.display())).arg("--socket=socket");
    command.arg("--bind-address=127.0.0.1").arg(format!("--port={}", port(&address)));
    let _server = Process::start(&mut command);
    let sql = |statement: &str| {
        let mut command = world.of("mariadb");
        command.args(["--no-defaults", "-N", "-h127.0.0.1", "-P", port(&address), "-e", statement]);
        printed(command)
    };
    until("there is a database", WITHIN, || sql("CREATE DATABASE tests"));

    let output = format!("mysql=mysql://me:p%40ss@{address}/tests?charset=utf8mb4");
    fills_tables(&world, &output, |statement| sql(&format!("USE tests; {statement}")));
}

#[needs("python:confluent_kafka")]
#[test]
fn a_kafka_broker_has_the_metrics_of_the_summary() {
    let world = World::new();
    let broker = Process::start(world.of("python3").args(["-c", KAFKA]));
    let output = format!("kafka={}/figures", broker.announced("broker on"));

    let requests = run_into(&world, &output, &[]);

    broker.signal(rustix::process::Signal::TERM);
    broker.end(WITHIN).expect(0);
    assert_eq!(read_json(&world.path("kafka.json")).to_string(), requests);
}

#[needs("minio", "python:pyarrow")]
#[test]
fn parquet_files_in_s3_have_the_metrics_of_the_summary() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let mut command = world.of("minio");
    command.args(["server", "storage", "--address", &address]);
    command.envs([("MINIO_ROOT_USER", "tester"), ("MINIO_ROOT_PASSWORD", "se/cret12")]);
    let _server = Process::start(command.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]));
    let bucket = |what: &str| {
        let mut command = world.of("python3");
        command.args(["-c", BUCKET, &address, what]).env("AWS_EC2_METADATA_DISABLED", "true");
        printed(command)
    };
    until("there is a bucket", WITHIN, || bucket("make"));
    let variables = [
        ("AWS_ACCESS_KEY_ID", "tester"),
        ("AWS_SECRET_ACCESS_KEY", "se/cret12"),
        ("AWS_ENDPOINT", &format!("http://{address}")),
        ("AWS_REGION", "us-east-1"),
        // These belong to the test.
        ("TOKEN", "not-for-s3"),
        ("TIMEOUT", "soon"),
    ];

    let requests = run_into(&world, "parquet=s3://runs/tests", &variables);

    assert_eq!(bucket("read"), Some([requests.as_str(); 3].join(" ")));
}
