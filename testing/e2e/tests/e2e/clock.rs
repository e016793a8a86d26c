//! Latencies do not depend on how busy the generator is, and are never below the server's own.
//!
//! A relay makes the generator as busy as can be: it suspends the process whenever that waits for
//! the target. So each response is read long after its arrival.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Request, Response};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, Process, WITHIN, World, read_json};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// The relay adds this to each round trip.
const HOLD_MS: f64 = 50.0;
const FREEZE_MS: f64 = 900.0;

#[expect(clippy::disallowed_methods, reason = "these delays are what the tests measure")]
fn wait(milliseconds: f64) {
    thread::sleep(Duration::from_secs_f64(milliseconds / 1e3));
}

struct FreezingRelay {
    server: MockServer,
    generator: Arc<OnceLock<Pid>>,
}

impl FreezingRelay {
    fn to(target: &str) -> Self {
        let target = target.trim_start_matches("http://").trim_end_matches('/').to_owned();
        let generator = Arc::<OnceLock<Pid>>::default();

        let frozen = Arc::clone(&generator);
        let server = MockServer::raw(move |mut client| {
            let mut server = TcpStream::connect(&target)?;
            client.set_nodelay(true)?;
            server.set_nodelay(true)?;
            let (requests, to_server) = (client.try_clone()?, server.try_clone()?);
            let generator = *frozen.wait();
            thread::spawn(move || forward_requests(requests, to_server, generator));

            io::copy(&mut server, &mut client)?;
            client.shutdown(Shutdown::Write)
        });
        Self { server, generator }
    }

    /// Runs a test, in whose text `RELAY` stands for the address of the relay.
    fn run(&self, world: &World, file: &str, text: &str, flags: &[&str]) -> (Ended, Value) {
        world.write(file, text.replace("RELAY", &self.server.address().to_string()));
        let always = ["run", file, "--force", "--cores=1", "--out=json=summary.json"];

        let process = world.start(always.iter().chain(flags));
        self.generator.set(Pid::from_raw(process.id().cast_signed()).unwrap()).unwrap();

        let ended = process.end(WITHIN);
        ended.expect(0);
        (ended, read_json(&world.path("summary.json")))
    }
}

fn forward_requests(
    mut client: TcpStream,
    mut server: TcpStream,
    generator: Pid,
) -> io::Result<()> {
    let mut buffer = vec![0; 64 << 10];
    while let length @ 1.. = client.read(&mut buffer)? {
        wait(HOLD_MS);
        kill_process(generator, Signal::STOP)?;
        thread::spawn(move || {
            wait(FREEZE_MS);
            kill_process(generator, Signal::CONT)
        });
        server.write_all(&buffer[..length])?;
    }
    server.shutdown(Shutdown::Write)
}

fn world() -> World {
    World::new().with_missing_load()
}

fn yaml(settings: &str, vus: u32, steps: &str) -> String {
    let load = format!("{{ vus: {vus}, iterations: 1 }}");
    format!("{settings}\nworkflows: {{ main: {{ load: {load}, steps: [ {steps} ] }} }}")
}

/// Checks that all latencies have the server's time, and no freeze.
#[track_caller]
fn assert_true_latencies((ended, summary): &(Ended, Value), server_ms: f64) {
    let milliseconds = |name: &str| summary["latency_us"][name].as_f64().unwrap() / 1e3;

    assert!(milliseconds("min") >= server_ms, "{ended}");
    assert!(milliseconds("max") < FREEZE_MS, "{ended}");
}

#[test]
fn a_late_read_adds_nothing_to_the_latency_of_any_protocol() {
    let grpc = "{ grpc: { url: 'http://RELAY', call: shop.Store/Echo, proto: echo.proto } }";
    let websocket =
        "{ websocket: { connect: 'ws://RELAY/' } }, { websocket: { send: a, expect: a } }";
    let cases = [
        ("", "{ get: 'http://RELAY/' }", 1.0),
        ("", "{ get: 'http://RELAY/redirect/2' }", 3.0),
        ("defaults: { http: { version: 2 } }", "{ get: 'http://RELAY/' }", 1.0),
        ("", grpc, 1.0),
        ("", websocket, 1.0),
        ("", r#"{ tcp: { to: RELAY, send: "PING\n", until: "\n" } }"#, 1.0),
        ("", "{ redis: { to: RELAY, command: [ GET, a ] } }", 1.0),
    ];

    for (settings, steps, round_trips) in cases {
        let world = world();
        world.write("echo.proto", include_str!("../../../../examples/echo.proto"));
        let target = world.target();
        let relay = FreezingRelay::to(&target.url(""));

        let result = relay.run(&world, "test.yaml", &yaml(settings, 1, steps), &[]);

        assert_true_latencies(&result, round_trips * HOLD_MS);
    }
}

#[test]
fn the_streams_of_one_connection_each_have_at_least_the_servers_time() {
    let world = world();
    let target = world.target();
    let settings = "defaults: { http: { version: 2, connections: pool, pool_size: 1 } }";
    let test = yaml(settings, 50, "{ get: 'http://RELAY/' }");

    let result = FreezingRelay::to(&target.url("")).run(&world, "test.yaml", &test, &[]);

    let (ended, summary) = &result;
    assert_eq!(summary["totals"]["requests"], 50, "{ended}");
    assert!(summary["latency_us"]["min"].as_f64().unwrap() >= HOLD_MS * 1e3, "{ended}");
}

/// A server that sends the start of its response at once, and the rest after 200 ms.
fn server_with_slow_end(start: Vec<u8>, rest: &'static [u8]) -> MockServer {
    MockServer::raw(move |mut client| {
        Request::read_head(&mut client)?;
        client.write_all(&start)?;
        wait(200.0);
        client.write_all(rest)
    })
}

#[test]
fn a_latency_lasts_until_the_very_end_of_the_response() {
    let ok = |rest: &str| format!("HTTP/1.1 200 OK\r\n{rest}").into_bytes();
    let mut large = ok("content-length: 5000001\r\n\r\n");
    large.resize(large.len() + 5_000_000, b'a');
    let responses: [(_, &[u8]); 3] = [
        (ok("transfer-encoding: chunked\r\n\r\n1\r\na\r\n"), b"0\r\n\r\n"),
        (ok("\r\nthe close ends this body"), b""),
        (large, b"a"),
    ];

    for (start, rest) in responses {
        let world = world();
        let server = server_with_slow_end(start, rest);
        let test = yaml("", 1, "{ get: 'http://RELAY/' }");

        let (ended, summary) =
            FreezingRelay::to(&server.url()).run(&world, "test.yaml", &test, &[]);

        assert!(summary["latency_us"]["min"].as_f64().unwrap() >= 250e3, "{ended}");
    }
}

/// The JSON that a test has printed after the word `timings`.
fn printed_timings(ended: &Ended) -> Value {
    let output = format!("{}{}", ended.stdout, ended.stderr).replace('\\', "");
    let (_, rest) = output.split_once("timings ").unwrap_or_else(|| panic!("{ended}"));
    serde_json::from_str(&rest[..=rest.find('}').unwrap()]).unwrap()
}

const PRINTING_SCRIPT: &str = "
import http from 'k6/http';
export const options = { insecureSkipTLSVerify: true };
export default () => console.log(`timings ${JSON.stringify(http.get('URL').timings)}`);";

#[test]
fn no_phase_of_a_scripts_request_has_the_wait_for_the_generator() {
    let world = world();
    let target = world.start(["target", "--tls", "--listen", "127.0.0.1:0"]);
    let relay = FreezingRelay::to(&target.announced("listening on https://"));

    let script = PRINTING_SCRIPT.replace("URL", "https://RELAY/");
    let (ended, _) = relay.run(&world, "test.js", &script, &[]);

    let timings = printed_timings(&ended);
    for phase in ["blocked", "tls_handshaking", "waiting", "duration"] {
        let milliseconds = timings[phase].as_f64().unwrap();
        assert!((HOLD_MS - 1.0..FREEZE_MS).contains(&milliseconds), "{phase}: {timings}");
    }
}

#[needs("locust")]
#[test]
fn the_engine_times_both_clients_of_locust() {
    for class in ["HttpUser", "FastHttpUser"] {
        let world = world().with_python();
        let target = world.target();
        let locustfile = format!(
            "from locust import *\n\
             class Reader({class}):\n    host = 'http://RELAY'\n    \
             tasks = [lambda user: user.client.get('/redirect/1')]"
        );

        let relay = FreezingRelay::to(&target.url(""));
        let result = relay.run(&world, "locustfile.py", &locustfile, &["-u1", "-n1"]);

        assert_true_latencies(&result, 2.0 * HOLD_MS);
        assert_eq!(result.1["connections"]["opened"], 1, "{}", result.0);
    }
}

#[needs("locust")]
#[test]
fn the_elapsed_time_of_a_locust_response_ends_with_its_headers() {
    let world = World::new().with_python();
    let server = MockServer::raw(|mut client| {
        Request::read_head(&mut client)?;
        wait(100.0);
        client.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n")?;
        wait(2_000.0);
        client.write_all(b"a")
    });
    world.write(
        "locustfile.py",
        "from locust import *\nclass Reader(HttpUser):\n    @task\n    def read(self):\n        \
         print('timings {\"elapsed\": %f}' % self.client.get('/').elapsed.total_seconds())",
    );

    let ended = world.run(["run", "locustfile.py", "--force", "-u1", "-n1", "-H", &server.url()]);

    let elapsed = printed_timings(&ended)["elapsed"].as_f64().unwrap();
    assert!((0.1..2.0).contains(&elapsed), "{ended}");
}

/// A name server that gives 127.0.0.1 for any name, after two seconds. It runs the command of its
/// arguments, beside a web server on port 8000.
const SLOW_NAMES: &str = r#"
import http.server, socket, struct, subprocess, sys, threading, time
def reply(query, peer):
    question = query[12 : query.index(0, 12) + 5]
    record = b"\xc0\x0c\0\1\0\1\0\0\0\5\0\4\x7f\0\0\1" if question[-4:-2] == b"\0\1" else b""
    time.sleep(2)
    names.sendto(query[:2] + struct.pack(">5H", 0x8180, 1, bool(record), 0, 0) + question + record, peer)
def serve():
    while True:
        threading.Thread(target=reply, args=names.recvfrom(999), daemon=True).start()
names = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
names.bind(("127.0.0.1", 53))
pages = http.server.ThreadingHTTPServer(("127.0.0.1", 8000), http.server.SimpleHTTPRequestHandler)
for work in serve, pages.serve_forever:
    threading.Thread(target=work, daemon=True).start()
sys.exit(subprocess.call(sys.argv[1:]))
"#;

#[needs("ip", "python3", "namespace:net", "namespace:mount")]
#[test]
fn the_lookup_of_a_name_is_not_part_of_a_scripts_duration() {
    let world = World::new();
    world.write("names.py", SLOW_NAMES);
    world.write("resolv.conf", "nameserver 127.0.0.1\n");
    world.write("test.js", PRINTING_SCRIPT.replace("URL", "http://api.shop.test:8000/"));
    let script = "ip link set lo up && mount --bind resolv.conf /etc/resolv.conf && \
                  exec python3 names.py \"$0\" k6 run test.js";
    let mut command = world.of("unshare");
    command.args(["--map-root-user", "--net", "--mount", "sh", "-c", script, crate::HYPERSCALE]);

    let ended = Process::start(&mut command).end(WITHIN);

    let timings = printed_timings(&ended);
    let milliseconds = |phase: &str| timings[phase].as_f64().unwrap();
    assert!(milliseconds("blocked") >= 2e3 && milliseconds("duration") < 2e3, "{timings}");
    assert!(milliseconds("connecting") < 2e3, "{timings}");
}

#[test]
fn a_later_scenario_runs_its_init_code_before_any_load() {
    let world = World::new().with_missing_load();
    let server = MockServer::http(|_| Response::ok());
    let script = "
        import http from 'k6/http';
        const loadedAt = Date.now();
        while (Date.now() < loadedAt + 50);
        const once = { executor: 'per-vu-iterations' };
        export const options = { scenarios: { first: once, later: { ...once, vus: 10, startTime: '1s' } } };
        export default () => http.get(`URL/${loadedAt}/${Date.now()}`);";
    world.write("test.js", script.replace("URL", server.url().trim_end_matches('/')));

    world.run(["run", "test.js", "--force"]).expect(0);

    let requests = server.requests();
    let times = |index: usize| {
        let paths = requests.iter().map(|request| request.head_text().split(' ').nth(1).unwrap());
        paths.map(move |path| path.split('/').nth(index).unwrap().parse::<u64>().unwrap())
    };
    assert_eq!(requests.len(), 11);
    assert!(times(1).max() < times(2).min(), "init code ran during the load");
    assert!(times(2).max().unwrap() - times(2).min().unwrap() >= 500, "`later` did not wait");
}
