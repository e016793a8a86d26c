//! The top-level `setup` and `teardown`.

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::{Recorder, World};

const TEST: &str = "
setup:
  - set: { tenant: 7 }
  - get: /create
  - assert: tenant > 0
  - set: { user: 8 }
workflows:
  main:
    load: { vus: 2, iterations: 2 }
    cores: 2
    steps:
      - get: /use/${tenant}
teardown:
  - get: /remove/${user}
  - get: /remove/${tenant}
";

#[cfg(unix)]
#[test]
fn setup_and_teardown_run_once_on_two_workers() {
    let world = World::new();
    let target = Recorder::start();
    let (control, _workers) = world.system(2);
    let test = world.write("test.yaml", format!("target: {}{TEST}", target.url));

    control.until_ended(&world.submit(&control, &test));

    let expected = ["/create", "/use/7", "/use/7", "/use/7", "/use/7", "/remove/8", "/remove/7"];
    assert_eq!(target.paths(), expected);
}

#[test]
fn a_failed_setup_skips_the_load_and_is_undone_even_with_debug() {
    let world = World::new();
    let target = Recorder::start();
    world.write("test.yaml", format!("target: {}{TEST}", target.url));

    let run = world.run(["run", "test.yaml", "--debug", "--set", "setup.2.assert=tenant < 0"]);

    run.expect(108);
    assert_eq!(target.paths(), ["/create", "/remove/7"]);
}

#[test]
fn a_successful_setup_does_not_hide_that_the_whole_load_failed() {
    let world = World::new();
    let target = Recorder::start();
    world.write("test.yaml", format!("target: {}{TEST}", target.url));

    let run =
        world.run(["run", "test.yaml", "--set", "workflows.main.steps.0.check=status == 418"]);

    run.expect(99);
    assert!(run.stdout.contains("FAILED: all 4 requests failed"), "{run}");
    assert!(run.stderr.contains("main: 2 VUs × 2 iterations"), "{run}");
}

const LOGIN: &str = "
setup:
  - post: /login
workflows:
  arrivals:
    load: { rate: 4/s, duration: 1s }
    steps:
      - get: /orders
  loops:
    load: { vus: 2, iterations: 2 }
    cores: 2
    steps:
      - get: /orders
      - stop: session
teardown:
  - delete: /login
";

fn server_with_login() -> MockServer {
    MockServer::http(|request| match request.method.as_str() {
        "POST" => Response::ok().header("set-cookie", "sid=of-the-setup"),
        _ => Response::ok(),
    })
}

#[track_caller]
fn assert_signed_in(target: &MockServer, requests: usize) {
    let after_login = &target.requests()[1..];
    let cookies = Vec::from_iter(after_login.iter().map(|request| request.header("cookie")));
    assert_eq!(cookies, vec![Some("sid=of-the-setup"); requests]);
}

#[cfg(unix)]
#[test]
fn the_cookies_of_the_setup_reach_all_workers() {
    let world = World::new();
    let target = server_with_login();
    let (control, _workers) = world.system(3);
    let test = world.write("test.yaml", format!("target: {}{LOGIN}", target.url()));

    control.until_ended(&world.submit(&control, &test));

    assert_signed_in(&target, 9);
}

#[test]
fn a_teardown_has_the_cookies_of_a_failed_setup_and_the_results_lack_them() {
    let world = World::new();
    let target = server_with_login();
    let test =
        LOGIN.replace("post: /login", "post: /login\n  - get: /quota\n    check: status == 418");
    world.write("test.yaml", format!("target: {}{test}", target.url()));

    let run = world.run(["run", "test.yaml", "--out", "json=-", "--out", "html=report.html"]);

    run.expect(108);
    assert_signed_in(&target, 2);
    assert!(!format!("{run}{}", world.read("report.html")).contains("of-the-setup"));
}

#[test]
fn a_setup_that_retries_begins_while_the_port_is_closed() {
    let world = World::new();
    let mut target = MockServer::http(|_| Response::ok());
    target.stop_accepting();
    let test = "
setup:
  - get: /health
    retry: { times: 2, backoff: 1ms }
workflows:
  main:
    load: once
    steps:
      - get: /products
";
    world.write("test.yaml", format!("target: {}{test}", target.url()));

    let run = world.run(["run", "test.yaml"]);

    run.expect(108);
    assert!(run.stdout.contains("3 attempts for 1 request"), "{run}");
}

/// Runs a test against the practice server, and returns its JSON summary.
fn summary_of(test: &str, exit_code: i32) -> serde_json::Value {
    let world = World::new();
    let target = world.target();
    world.write("test.yaml", format!("target: {}{test}", target.url("")));

    world.run(["run", "test.yaml", "--out", "json=summary.json"]).expect(exit_code);
    hyperscale_testkit::read_json(&world.path("summary.json"))
}

#[test]
fn events_count_from_the_start_of_the_load() {
    let world = World::new();
    let target = world.target();
    let test = "
setup:
  - pause: 2s
workflows:
  main:
    load: { vus: 1, iterations: 1 }
    steps:
      - get: /json
";
    world.write("test.yaml", format!("target: {}{test}", target.url("")));

    let run = world.run(["run", "test.yaml"]);

    run.expect(0);
    assert!(run.stderr.contains("+00:00 main started"), "{run}");
}

#[test]
fn a_time_window_counts_from_the_end_of_the_setup() {
    let test = "
setup:
  - get: /json
  - pause: 2s
workflows:
  calm:
    load: { rate: 10/s, duration: 1s }
    steps:
      - get: /json
  spike:
    start_after: 1s
    load: { rate: 10/s, duration: 1s }
    steps:
      - get: /status/500
thresholds:
  - expect: failed < 50%
    during: 1s..2s
";

    let summary = summary_of(test, 99);

    assert!(summary["thresholds"][0]["value"].as_f64() > Some(0.5), "{summary}");
    assert!(summary["load_started_ms"].as_u64() >= Some(2_000), "{summary}");
}

#[test]
fn rates_leave_out_the_time_and_the_requests_of_the_setup_and_the_teardown() {
    let test = "
setup:
  - repeat:
      times: 50
      steps:
        - get: /json
  - pause: 1s
workflows:
  main:
    load: { rate: 20/s, duration: 1s }
    steps:
      - get: /json
teardown:
  - pause: 1s
  - get: /json
thresholds:
  - requests.rate > 0/s
  - iterations.rate > 0/s
";

    let summary = summary_of(test, 0);

    let outside = &summary["setup_and_teardown"];
    assert_eq!(outside["requests"], 51);
    assert!(
        outside["setup_ms"].as_u64() >= Some(1_000)
            && outside["teardown_ms"].as_u64() >= Some(1_000)
    );

    let metrics = summary["metrics"].as_array().unwrap();
    let requests = metrics.iter().find(|metric| metric["name"] == "requests").unwrap();
    let seconds = summary["duration_ms"].as_f64().unwrap() / 1e3;
    let thresholds = &summary["thresholds"];
    for rate in [&requests["values"]["rate"], &thresholds[0]["value"], &thresholds[1]["value"]] {
        assert!((rate.as_f64().unwrap() * seconds - 20.0).abs() < 0.5, "{summary}");
    }
}
