//! How scripts use connections, and what the summary says about the connections of any test.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Request, Response};
use hyperscale_testkit::{Ended, World};
use serde_json::{Value, json};

const OK: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";

fn run_file(name: &str, text: &str, flags: &[&str]) -> (Ended, Value) {
    let world = World::new();
    world.run_test(&world.write(name, text), flags)
}

/// A script whose VUs ask for their own number.
fn script_with_accounts(server: &MockServer, options: &str) -> String {
    format!(
        "import http from 'k6/http';
         export const options = {{ {options} }};
         export default function () {{ http.get(`{}/${{__VU}}`); }}",
        server.url()
    )
}

fn requests_by_vu(server: &MockServer) -> Vec<usize> {
    let mut counts = BTreeMap::<String, usize>::new();
    for request in server.requests() {
        *counts.entry(request.target.clone()).or_default() += 1;
    }
    counts.into_values().collect()
}

#[test]
fn the_preallocated_vus_of_a_script_take_turns() {
    let server = MockServer::http(|_| Response::ok());
    let options = "scenarios: { api: {
        executor: 'constant-arrival-rate', rate: 20, duration: '2s', preAllocatedVUs: 20,
    } }";

    let (ended, summary) = run_file("test.js", &script_with_accounts(&server, options), &[]);

    ended.expect(0);
    assert_eq!(requests_by_vu(&server), [2; 20]);
    assert_eq!(summary["connections"], json!({ "opened": 20, "by_workflow": { "api": 20 } }));
}

#[test]
fn the_rate_flag_spreads_a_script_over_connections_without_more_vus() {
    let server = MockServer::http(|_| Response::ok());
    let flags = ["--rate", "20/s", "--duration", "3s"];

    let (ended, summary) = run_file("test.js", &script_with_accounts(&server, ""), &flags);

    ended.expect(0);
    assert_eq!(summary["connections"]["opened"], 36);
    assert!(requests_by_vu(&server).len() < 18, "{:?}", requests_by_vu(&server));
}

#[test]
fn each_grpc_client_of_a_script_connects_and_closes_as_it_says() {
    let world = World::new();
    let target = world.target();
    let script = format!(
        "import grpc from 'k6/net/grpc';
         export const options = {{ vus: 2, iterations: 6 }};
         const clients = [new grpc.Client(), new grpc.Client()];
         export default function () {{
           for (const client of clients) client.connect('{}', {{ plaintext: true }});
           clients[0].close();
           clients[1].healthCheck();
         }}",
        target.address
    );

    let (ended, summary) = world.run_test(&world.write("test.js", script), &[]);

    ended.expect(0);
    assert_eq!(summary["totals"]["outcomes"]["ok"], 6);
    assert_eq!(summary["connections"]["opened"], 12);
}

#[test]
fn the_summary_counts_connections_and_warns_if_they_were_very_few() {
    let server = MockServer::http(|_| Response::ok());
    let test = format!(
        "
target: {}
defaults: {{ http: {{ min_connections: 1 }} }}
workflows:
  api:
    load: {{ rate: 20/s, duration: 2s, max_vus: 1 }}
    steps: [ get: / ]
",
        server.url()
    );

    let (ended, summary) = run_file("test.yaml", &test, &["--max-missing", "100%"]);

    ended.expect(0);
    assert_eq!(summary["connections"]["opened"], 1);
    assert!(ended.stdout.contains("api opened only 1 connection for"), "{ended}");

    // The advice must work.
    let setting = "defaults.http.min_connections=36";
    assert!(ended.stdout.contains(&format!("`--set {setting}`")), "{ended}");
    let (_, summary) = run_file("test.yaml", &test, &["--max-missing", "100%", "--set", setting]);
    assert!(summary["connections"]["opened"].as_u64() > Some(4), "{summary}");
    assert_eq!(summary["connections"]["warnings"], Value::Null);
}

#[test]
fn a_request_that_loses_an_idle_connection_says_so() {
    // Like a server whose keep-alive timeout expires while the second request is in transit.
    let server = MockServer::raw(|mut stream| {
        if Request::read_head(&mut stream)?.is_some() {
            stream.write_all(OK)?;
        }
        Request::read_head(&mut stream).map(drop)
    });
    let test = format!(
        "
target: {}
workflows:
  main:
    load: {{ vus: 1, iterations: 2 }}
    steps: [ get: /cart, pause: 300ms, post: /pay ]
thresholds: [ failed < 1% ]
",
        server.url()
    );

    let (ended, summary) = run_file("test.yaml", &test, &[]);

    ended.expect(99);
    let cause = "the connection was closed before the response; the connection had been idle";
    let errors = summary["errors"].as_array().unwrap();
    assert_eq!(
        (errors.len(), &errors[0]["cause"], &errors[0]["count"]),
        (1, &json!(cause), &json!(2))
    );
    assert!(ended.stdout.contains("had been idle"), "{ended}");
}

#[test]
fn only_an_immediate_loss_is_attributed_to_the_idle_time() {
    let tcp = r#"tcp: { to: 'ADDRESS', send: "GET / HTTP/1.1\r\n\r\n", until: "\r\n\r\n", close: false }"#;
    let http = "post: 'http://ADDRESS/'";

    for (step, work_ms, is_attributed) in [(tcp, 0, true), (http, 1_000, false)] {
        let server = MockServer::raw(move |mut stream| {
            if Request::read_head(&mut stream)?.is_some() {
                stream.write_all(OK)?;
            }
            Request::read_head(&mut stream)?;
            std::thread::park_timeout(Duration::from_millis(work_ms));
            Ok(())
        });
        let step = step.replace("ADDRESS", &server.address().to_string());
        let test = format!(
            "workflows: {{ main: {{ load: once, steps: [ {step}, pause: 300ms, {step} ] }} }}"
        );

        let (ended, summary) = run_file("test.yaml", &test, &[]);

        let cause = summary["errors"][0]["cause"].as_str().unwrap_or_else(|| panic!("{ended}"));
        assert_eq!(cause.ends_with("had been idle"), is_attributed, "{cause}");
    }
}

/// Responds to the first request of an HTTP/2 connection, and hands the second one back.
fn retire_after_one_request(mut stream: TcpStream) -> io::Result<()> {
    const HEADERS: u8 = 1;
    const EMPTY_SETTINGS: &[u8] = b"\0\0\0\x04\0\0\0\0\0";
    const STATUS_200: &[u8] = b"\0\0\x01\x01\x05\0\0\0\x01\x88";
    const GOAWAY_AFTER_FIRST: &[u8] = b"\0\0\x08\x07\0\0\0\0\0\0\0\0\x01\0\0\0\0";

    let mut preface = [0; 24];
    stream.read_exact(&mut preface)?;
    stream.write_all(EMPTY_SETTINGS)?;
    loop {
        // The frames of this client are shorter than 256 bytes.
        let mut header = [0; 9];
        stream.read_exact(&mut header)?;
        let [_, _, length, kind, .., id] = header;
        stream.read_exact(&mut vec![0; length.into()])?;
        if kind == HEADERS {
            stream.write_all(if id == 1 { STATUS_200 } else { GOAWAY_AFTER_FIRST })?;
        }
    }
}

#[test]
fn a_graceful_goaway_is_not_called_a_reset() {
    let server = MockServer::raw(retire_after_one_request);
    let test = format!(
        "
target: {}
defaults: {{ http: {{ version: '2' }} }}
workflows: {{ main: {{ load: {{ vus: 1, iterations: 3 }}, steps: [ post: / ] }} }}
",
        server.url()
    );

    let (ended, summary) = run_file("test.yaml", &test, &[]);

    ended.expect(0);
    assert_eq!(summary["totals"]["retried_outcomes"], json!({ "goaway": 2 }));
    assert!(ended.stdout.contains("GOAWAY") && !ended.stdout.contains("reset"), "{ended}");
}

#[test]
fn hyperscale_k6_spells_header_names_as_k6_does() {
    let world = World::new();
    let server = MockServer::http(|_| Response::ok());
    let script = format!(
        "import http from 'k6/http';
         export default function () {{
           http.post('{}', 'a:b\\nc:d', {{ headers: {{ 'x-api-KEY': 'a-b:c' }} }});
         }}",
        server.url()
    );
    world.write("test.js", script);

    world.run(["k6", "run", "test.js"]).expect(0);

    let request = &server.requests()[0];
    let names = request.head_text().lines().skip(1).filter_map(|line| line.split_once(':'));
    let names: Vec<&str> = names.map(|(name, _)| name).collect();
    assert_eq!(names, ["Host", "User-Agent", "X-Api-Key", "Content-Length"]);
    assert_eq!((request.header("x-api-key"), request.body_text()), (Some("a-b:c"), "a:b\nc:d"));
}
