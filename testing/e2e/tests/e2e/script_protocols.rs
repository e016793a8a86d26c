//! Script modules for protocols other than HTTP.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use hyperscale_mock_server::{MockServer, Response, SingleConnection};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, until};

use crate::others::grpc_server;
use crate::scripts::export_counts;

fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/cli/tests/scripts/sockets").join(name)
}

/// `hyperscale k6`, under which a script may provoke errors.
fn like_k6(world: &World) -> Command {
    let mut command = world.command();
    command.arg("k6");
    command
}

/// What a script logs between `@@`.
fn logged(mut command: Command, variables: &[&str], script: &Path) -> Vec<String> {
    command.args(["run", "--quiet"]).args(variables.iter().flat_map(|it| ["-e", it])).arg(script);
    let ended = Process::start(&mut command).end(WITHIN);
    ended.expect(0);
    ended.stderr.split("@@").skip(1).step_by(2).map(str::to_owned).collect()
}

#[needs("k6", "redis-server")]
#[test]
fn redis_commands_give_what_they_give_in_k6() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let port = address.rsplit_once(':').unwrap().1;
    let options = ["--bind", "127.0.0.1", "--port", port, "--save", "", "--requirepass", "secret"];
    let _server = Process::start(world.of("redis-server").args(options));
    until("redis listens", WITHIN, || TcpStream::connect(&address).ok());
    let target = format!("TARGET={address}");

    let [own, k6] =
        [like_k6(&world), world.of("k6")].map(|it| logged(it, &[&target], &script("redis.js")));

    assert_eq!(own, k6);
    assert_eq!(own.last().unwrap(), "databases 1,0");
}

#[needs("k6", "openssl", "python:grpc_reflection", "python:grpc_tools")]
#[test]
fn parameters_of_grpc_connections_work_as_in_k6() {
    let world = World::new();
    let (server, target) = grpc_server(&world);
    let secure = format!("SECURE=127.0.0.1:{}", server.announced("with TLS on"));
    std::fs::copy(script("parameters.js"), world.path("parameters.js")).unwrap();

    let [own, k6] = [like_k6(&world), world.of("k6")]
        .map(|it| logged(it, &[&target, &secure], Path::new("parameters.js")));

    assert_eq!(own, k6);
    assert_eq!(own.len(), 9, "{own:?}");
}

#[needs("python3")]
#[test]
fn scripts_use_tcp_events_and_the_protocols_of_test_files() {
    let world = World::new();
    let target = world.target();
    let address = target.url("").replace("http://", "TARGET=");
    let mut command = world.command();
    command.args(["run", "--summary-export", "export.json", "-e", &address]);

    Process::start(command.arg(script("extensions.js"))).end(WITHIN).expect(0);

    assert_eq!(export_counts(&world.path("export.json"))["checks passes"], "8");
}

#[test]
fn events_and_tcp_data_follow_the_extensions_only_in_compatibility_mode() {
    let world = World::new();
    let events = MockServer::http(|request| {
        let sent = String::from_utf8_lossy(&request.body);
        Response::ok().body(format!("data: [{sent}]\ndata:\n\n"))
    });
    let echo = world.target();
    let variables =
        [format!("EVENTS={}", events.url()), echo.url("").replace("http://", "TARGET=")];
    let variables = variables.each_ref().map(String::as_str);

    let [own, like_k6] = [world.command(), like_k6(&world)]
        .map(|command| logged(command, &variables, &script("conversions.js")));

    assert_eq!(own, ["[ hi ]|", "object", "0"]);
    assert_eq!(like_k6, ["[hi]", "array", "o"]);
}

#[test]
fn an_invalid_schema_is_tolerated_only_in_the_default_mode_and_if_no_call_needs_it() {
    let world = World::new();
    world.write("bad.proto", "syntax = 'proto3'; package a; service B { rpc C(D) returns (D); }");
    let load = "import grpc from 'k6/net/grpc'; const client = new grpc.Client(); \
                client.load([], 'bad.proto');";
    world.write("unused.js", format!("{load} export default () => {{}}"));
    world.write("used.js", format!("{load} export default () => client.invoke('a.B/C', {{}})"));

    let unused = world.run(["run", "unused.js"]);

    unused.expect(0);
    assert!(unused.stderr.contains("a `.proto` file is left out"), "{unused}");
    world.run(["run", "used.js"]).expect(107);
    world.run(["k6", "run", "unused.js"]).expect(107);
}

#[test]
fn a_websocket_that_is_cut_says_that_it_goes_away() {
    let world = World::new();
    let server = SingleConnection::start(|stream| {
        let mut socket = tokio_tungstenite::tungstenite::accept(stream).unwrap();
        Ok(socket.read().unwrap())
    });
    let target = format!("TARGET=ws://{}", server.address());
    let code = "import ws from 'k6/ws'; export default () => ws.connect(__ENV.TARGET, () => {}); \
                export const options = { scenarios: { cut: \
                { executor: 'constant-vus', duration: '2s', gracefulStop: '0s' } } }";
    world.write("test.js", code);

    logged(world.command(), &[&target], Path::new("test.js"));

    let closing = format!("{:?}", server.finish());
    assert!(closing.contains("code: Away"), "{closing}");
}

#[test]
fn timers_fire_while_a_websocket_connects() {
    let world = World::new();
    let silent = MockServer::silent();
    let code = "import { WebSocket } from 'k6/websockets'; export default () => { \
                const socket = new WebSocket(__ENV.TARGET); \
                setTimeout(() => { console.log(`@@${socket.readyState}@@`); throw 'enough' }, 50) }";
    world.write("test.js", code);
    let target = format!("TARGET=ws://{}", silent.address());

    assert_eq!(logged(like_k6(&world), &[&target], Path::new("test.js")), ["0"]);
}
