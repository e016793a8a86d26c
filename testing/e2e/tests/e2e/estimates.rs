//! A test passes only if users would have seen it pass, although its VUs send little while they wait.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::{Ended, World};
use serde_json::Value;

const INCONCLUSIVE: i32 = 115;
const FAILED: i32 = 99;

const FAST: f64 = 0.02;

/// `respond` is given the request's target, and the seconds since the first request. It returns the
/// seconds of the delay, and whether the request fails.
fn server(respond: impl Fn(&str, f64) -> (f64, bool) + Send + Sync + 'static) -> MockServer {
    let first_arrival = OnceLock::new();
    MockServer::http(move |request| {
        let now = request.arrived - *first_arrival.get_or_init(|| request.arrived);
        let (delay, fails) = respond(&request.target, now.as_secs_f64());
        let response = if fails { Response::status("504 Gateway Timeout") } else { Response::ok() };
        response.delay(Duration::from_secs_f64(delay))
    })
}

fn run(name: &str, text: &str, server: &MockServer, exit_code: i32) -> (Ended, Value) {
    let world = World::new();
    let test = world.write(name, text.replace("TARGET", &server.url()));
    let (ended, summary) = world.run_test(&test, &[]);
    ended.expect(exit_code);
    (ended, summary)
}

#[test]
fn slow_errors_for_half_of_the_users_do_not_pass() {
    let server = server(|target, now| match target {
        "/1" | "/2" if now > 1.0 => (2.5, true),
        _ => (FAST, false),
    });
    let test = "
target: TARGET
workflows:
  main:
    load: { vus: 4, duration: 6s }
    steps: [ get: '/${vu.id}' ]
thresholds: [ failed < 5%, latency.p95 < 500ms ]
";

    let (ended, summary) = run("test.yaml", test, &server, INCONCLUSIVE);

    for threshold in summary["thresholds"].as_array().unwrap() {
        let reason = threshold["not_judged"].as_str().unwrap_or_default();
        assert!(reason.starts_with("users would have seen about"), "{ended}");
    }
}

#[test]
fn a_slow_period_does_not_pass_under_the_k6_command_either() {
    let world = World::new();
    let server = server(|_, now| (if now < 3.0 { FAST } else { 0.9 }, false));
    let script = "
import http from 'k6/http';

export const options = { thresholds: { http_req_duration: ['p(90)<500'] } };
export default () => http.get('TARGET/');
";
    world.write("test.js", script.replace("TARGET", &server.url()));

    let ended = world.run(["k6", "run", "--vus", "3", "--duration", "6s", "test.js"]);

    ended.expect(INCONCLUSIVE);
    assert!(ended.stderr.contains("of their requests exceed 500 ms"), "{ended}");
}

#[test]
fn iterations_that_a_freeze_drops_count_although_max_missing_allows_them() {
    let server =
        server(|_, now| (if (2.0..4.0).contains(&now) { 4.0 - now } else { 0.001 }, false));
    let test = "
target: TARGET
run: { max_missing: 50% }
workflows:
  main:
    load: { rate: 40/s, duration: 6s, max_vus: 4 }
    steps: [ get: / ]
thresholds: [ latency.p95 < 500ms ]
";

    let (ended, _) = run("test.yaml", test, &server, INCONCLUSIVE);

    assert!(ended.stdout.contains("users would have seen about"), "{ended}");
}

#[test]
fn a_percentile_aborts_a_test_whose_target_hangs() {
    let server = server(|_, now| (if now < 2.0 { FAST } else { 60.0 }, false));
    let test = "
target: TARGET
workflows:
  main:
    load: { vus: 3, duration: 50s }
    graceful_stop: 0s
    steps: [ { get: /, timeout: 50s } ]
thresholds: [ { expect: latency.p95 < 500ms, abort: true } ]
";

    let (ended, summary) = run("test.yaml", test, &server, FAILED);

    assert!(summary["duration_ms"].as_u64().unwrap() < 30_000, "{ended}");
}

#[test]
fn a_long_poll_that_outlasts_the_test_leaves_another_scenario_passing() {
    let server = server(|target, _| (if target == "/poll/1" { 30.0 } else { FAST }, false));
    let script = "
import http from 'k6/http';
import { sleep } from 'k6';

const load = { executor: 'constant-vus', vus: 3, duration: '6s', gracefulStop: '0s' };
export const options = {
  scenarios: { pages: { ...load, exec: 'pages' }, polls: { ...load, exec: 'polls' } },
  thresholds: { 'http_req_failed{scenario:pages}': ['rate<0.01'], 'http_req_duration{scenario:pages}': ['p(95)<2000'] },
};
export function pages() { http.get('TARGET/page'); sleep(0.3); }
export function polls() { http.get('TARGET/poll/' + __ITER, { tags: { name: 'poll' } }); }
";

    run("test.js", script, &server, 0);
}

#[test]
fn the_last_logins_after_a_warmup_do_not_decide_alone() {
    let server =
        server(|target, now| (if target == "/login" && now < 1.5 { 1.2 } else { FAST }, false));
    let test = "
target: TARGET
warmup: 2s
workflows:
  main:
    load: { stages: [ { to: 20, over: 2500ms }, { hold: 2s } ] }
    each_vu: { setup: [ { name: login, post: /login } ] }
    steps: [ get: /, pause: 200ms ]
thresholds: [ 'latency.p95{step=main/login} < 1s' ]
";

    run("test.yaml", test, &server, FAILED);
}

#[test]
fn a_retried_request_counts_once_in_checks() {
    let steps = [
        "{ get: /, check: status == 200, retry: RETRY }",
        "{ group: { name: visit, steps: [ { get: /, check: status == 200 } ] }, retry: RETRY }",
    ];
    for step in steps {
        // The first request fails twice, and so uses up its retry. All others fail once.
        let count = AtomicU64::new(0);
        let server = server(move |_, _| {
            let number = count.fetch_add(1, Ordering::Relaxed);
            (0.0, number == 1 || number.is_multiple_of(2))
        });
        let step = step.replace("RETRY", "{ times: 1, backoff: 1ms }");
        let test = format!(
            "
target: TARGET
workflows:
  main:
    load: {{ vus: 1, iterations: 10 }}
    steps: [ {step} ]
thresholds: [ checks >= 90% ]
"
        );

        let (ended, summary) = run("test.yaml", &test, &server, 0);

        let check = &summary["checks"][0];
        assert_eq!([&check["passed"], &check["failed"]], [9, 1], "{ended}");
    }
}
