//! Load that waits for a silent target, or that lacks its login or its rows, is missing.

use std::ops::Range;
use std::sync::OnceLock;
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::{World, missing};
use serde_json::Value;

const INCONCLUSIVE: i32 = 115;
const FAILED: i32 = 99;

/// Holds the requests for `path` during a range of seconds after the first request. Each response
/// has a token that lasts for a second.
fn freezing_server(path: &'static str, seconds: Range<u64>) -> MockServer {
    let freeze = Duration::from_secs(seconds.start)..Duration::from_secs(seconds.end);
    let first_arrival = OnceLock::new();

    MockServer::http(move |request| {
        let now = request.arrived - *first_arrival.get_or_init(|| request.arrived);
        let is_held = request.target == path && freeze.contains(&now);
        let delay = if is_held { freeze.end - now } else { Duration::from_millis(20) };
        Response::ok().body(r#"{"access_token": "example", "expires_in": 1}"#).delay(delay)
    })
}

fn run(world: &World, name: &str, text: &str, server: &MockServer, exit_code: i32) -> Value {
    let test = world.write(name, text.replace("TARGET", &server.url()));
    let (ended, summary) = world.run_test(&test, &["--cores", "1"]);
    ended.expect(exit_code);
    summary
}

#[test]
fn a_freeze_that_begins_in_the_warmup_is_missing_load_with_a_time_range() {
    let test = "
target: TARGET
warmup: 3s
workflows:
  main:
    load: { vus: 3, duration: 8s }
    steps:
      - parallel: [ get: /, get: / ]
thresholds: [ latency.max < 3s ]
";

    let summary = run(&World::new(), "test.yaml", test, &freezing_server("/", 1..6), INCONCLUSIVE);

    let account = &summary["account"][0];
    assert!((6.0..13.0).contains(&missing(account, "stalled")), "{account}");
    let stall = &account["stalls"][0];
    assert!((2_900..4_000).contains(&stall["from_ms"].as_u64().unwrap()), "{account}");
    assert!((5_500..7_500).contains(&stall["to_ms"].as_u64().unwrap()), "{account}");
}

#[test]
fn a_script_whose_target_hangs_until_the_end_does_not_pass() {
    let script = "
import http from 'k6/http';

const times = { duration: '6s', gracefulStop: '0s' };
const rate = { executor: 'constant-arrival-rate', rate: 10, ...times };
export const options = {
  scenarios: {
    looping: { executor: 'constant-vus', vus: 2, ...times },
    few_vus: { ...rate, preAllocatedVUs: 3 },
    counted: { executor: 'per-vu-iterations', vus: 2, iterations: 999, maxDuration: '6s', gracefulStop: '0s' },
    many_vus: { ...rate, rate: 3, preAllocatedVUs: 20 },
  },
  thresholds: { http_req_duration: ['p(95)<3000'] },
};
export default () => http.get('TARGET/');
";

    let summary = run(&World::new(), "test.js", script, &freezing_server("/", 1..20), INCONCLUSIVE);

    let accounts = summary["account"].as_array().unwrap();
    assert_eq!(accounts.len(), 4);
    for account in accounts {
        let planned = account["planned"].as_f64().unwrap();
        let cause = match account["workflow"].as_str().unwrap() {
            "counted" => "max_duration",
            "few_vus" => "no_free_vu",
            _ => "stalled",
        };
        assert!(missing(account, cause) > planned / 3.0, "{account}");
        assert!(account["stalls"].is_array(), "{account}");
    }
}

#[test]
fn a_stall_does_not_pass_under_the_k6_command() {
    stall_under_the_k6_command("--duration=6s");
}

#[test]
fn a_stall_that_only_postpones_iterations_does_not_pass_under_the_k6_command() {
    stall_under_the_k6_command("--iterations=150");
}

fn stall_under_the_k6_command(length: &str) {
    let world = World::new();
    let server = freezing_server("/", 1..5);
    let script = "
import http from 'k6/http';

export const options = { thresholds: { http_req_failed: ['rate<0.01'] } };
export default () => http.get('TARGET/');
";
    world.write("test.js", script.replace("TARGET", &server.url()));

    let ended = world.run(["k6", "run", "--vus", "2", length, "test.js"]);

    ended.expect(INCONCLUSIVE);
    assert!(ended.stderr.contains("the target stopped responding"), "{ended}");
}

/// A test whose VUs share a token. The request that needs it is not the first of its iteration.
fn shared_token_test(load: &str) -> String {
    format!(
        "
target: TARGET
workflows:
  main:
    load: {load}
    steps:
      - get: /
      - name: api
        get: /api
        auth:
          oauth2: {{ token_url: /token, client_id: shop, client_secret: example, shared: true }}
thresholds: [ 'latency.p95{{step=main/api}} < 2s' ]
"
    )
}

#[test]
fn the_wait_for_a_shared_token_is_latency_under_an_arrival_rate() {
    let test = shared_token_test("{ rate: 5/s, duration: 6s }");

    let summary = run(&World::new(), "test.yaml", &test, &freezing_server("/token", 1..6), FAILED);

    assert_eq!(summary["totals"]["failed"], 0);
}

#[test]
fn arrivals_that_wait_for_a_shared_token_until_the_end_are_stalled() {
    let test = shared_token_test("{ rate: 5/s, duration: 6s }\n    graceful_stop: 0s");
    let server = freezing_server("/token", 1..20);

    let summary = run(&World::new(), "test.yaml", &test, &server, INCONCLUSIVE);

    assert!(missing(&summary["account"][0], "stalled") > 10.0, "{summary}");
}

#[test]
fn a_websocket_session_is_stalled_only_if_it_far_outlasts_the_others() {
    let world = World::new();
    let target = world.target();
    // The server echoes, so a session that sends nothing waits as if the server had hung.
    let script = "
import ws from 'k6/ws';

const load = { executor: 'constant-vus', vus: 2, duration: '6s', gracefulStop: '0s' };
export const options = {
  scenarios: { hanging: { ...load, env: { SENDS: '9' } }, listening: { ...load, env: { SENDS: '0' } } },
};
export default () => ws.connect('TARGET', {}, (socket) => {
  socket.on('open', () => __ITER < Number(__ENV.SENDS) && socket.send('hello'));
  socket.on('message', () => socket.close());
});
";
    let url = target.url("/ws").replace("http:", "ws:");

    let (ended, summary) =
        world.run_test(&world.write("test.js", script.replace("TARGET", &url)), &[]);

    ended.expect(INCONCLUSIVE);
    for account in summary["account"].as_array().unwrap() {
        assert_eq!(missing(account, "stalled") > 0.0, account["workflow"] == "hanging", "{ended}");
    }
}

#[test]
fn looping_vus_that_wait_for_a_shared_token_are_stalled() {
    let test = shared_token_test("{ vus: 5, duration: 7s }");
    let server = freezing_server("/token", 1..6);

    let summary = run(&World::new(), "test.yaml", &test, &server, INCONCLUSIVE);

    let account = &summary["account"][0];
    assert!(missing(account, "stalled") > 12.0, "{account}");
}

#[test]
fn vus_whose_login_was_refused_go_on_but_their_load_is_missing() {
    let server = MockServer::http(|request| match request.target.as_str() {
        "/login" => Response::status("503 Service Unavailable"),
        _ => Response::ok(),
    });
    let test = "
target: TARGET
workflows:
  counted:
    load: { vus: 2, iterations: 20 }
    each_vu: { setup: [ post: /login ] }
    steps: [ get: /account ]
  looping:
    load: { vus: 2, duration: 3s }
    each_vu: { setup: [ post: /login ] }
    steps: [ pause: 200ms, get: /account ]
thresholds: [ failed < 50% ]
";

    let summary = run(&World::new(), "test.yaml", test, &server, FAILED);

    for account in summary["account"].as_array().unwrap() {
        let planned = account["planned"].as_f64().unwrap();
        assert!(missing(account, "setup_unfinished") > planned / 2.0, "{account}");
    }
    assert!(server.requests().len() > 40);
}

#[test]
fn rows_may_run_out_at_the_peak_but_not_before_it() {
    let world = World::new();
    let server = MockServer::http(|_| Response::ok());
    world.write("rows.csv", "id\n1\n2\n3\n");
    let test = "
target: TARGET
data:
  rows: { csv: rows.csv, pick: unique, on_end: stop }
workflows:
  main:
    load: LOAD
    steps:
      - get: /${rows.id}
thresholds: [ failed < 1% ]
";
    let ramp = test.replace("LOAD", "{ stages: [ { to: 50/s, over: 5s } ] }");
    let steady = test.replace("LOAD", "{ vus: 1, duration: 2s }");

    let ramp = run(&world, "ramp.yaml", &ramp, &server, INCONCLUSIVE);
    let steady = run(&world, "steady.yaml", &steady, &server, 0);

    assert!(missing(&ramp["account"][0], "too_few_rows") > 50.0, "{ramp}");
    assert!(missing(&steady["account"][0], "rows_used_up") > 0.0, "{steady}");
}

#[test]
fn sends_without_an_answer_do_not_hide_slow_responses() {
    let server = MockServer::http(|_| Response::ok().delay(Duration::from_millis(600)));
    let sink = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let test = "
target: TARGET
workflows:
  main:
    load: { vus: 1, iterations: 1 }
    steps:
      - repeat:
          times: 50
          steps:
            - udp: { to: 'SINK', send: typing }
      - get: /
thresholds: [ latency.p95 < 500ms ]
";
    let test = test.replace("SINK", &sink.local_addr().unwrap().to_string());

    let summary = run(&World::new(), "test.yaml", &test, &server, FAILED);

    assert_eq!(summary["totals"]["requests"], 51);
    assert!(summary["latency_us"]["p95"].as_f64().unwrap() > 500e3, "{summary}");
}
