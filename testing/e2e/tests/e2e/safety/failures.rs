//! A failure never increases the load. A slow machine can only lower the counts of these tests.

use std::sync::atomic::{AtomicUsize, Ordering};

use hyperscale_testkit::{Ended, Receiver, World, http_response};

fn run(server: &Receiver, test: &str) -> Ended {
    let world = World::new();
    let test = world.write("test.yaml", test.replace("SERVER", &server.address));
    world.run_test(&test, &["--cores", "1"]).0
}

#[test]
fn the_think_time_after_a_failed_step_is_kept() {
    let server = Receiver::with(|_| http_response("503 Busy", ""));
    let endings = [
        ("capture", "{ get: /capture, capture: { id: { json: $.id } } }, { pause: 1s }"),
        ("poll", "{ get: /poll, capture: { wait: { json: $.wait } } }, { pause: '${wait}s' }"),
        ("socket", "{ websocket: { connect: 'ws://SERVER/socket' } }, { pause: 1s }"),
        ("graphql", "{ post: /graphql, graphql: { query: '{ a }' } }, { pause: 1s }"),
        ("inside", "{ repeat: { times: 10, steps: [ { get: /inside }, { pause: 100ms } ] } }"),
        ("before", "{ get: /before }, { repeat: { times: 10, steps: [ { pause: 100ms } ] } }"),
        ("rule", "{ get: /rule, check: [ status == 503 ] }, { fail: closed }, { pause: 1s }"),
    ];
    let mut test = "target: http://SERVER\nworkflows:".to_owned();
    for (name, steps) in endings {
        test += &format!(
            "
  of_{name}:
    load: {{ vus: 1, duration: 2s }}
    on_error: end-iteration
    steps: [ {steps} ]"
        );
    }

    let ended = run(&server, &test);

    for (name, _) in endings {
        let requests =
            server.received().iter().filter(|request| request.line.ends_with(name)).count();
        assert!((1..=3).contains(&requests), "{requests} × {name}: {ended}");
    }
}

#[test]
fn reconnects_back_off_when_a_slow_target_begins_to_drop_connections() {
    let served = AtomicUsize::new(0);
    let server = Receiver::with(move |_| {
        if served.fetch_add(1, Ordering::Relaxed) > 0 {
            return String::new();
        }
        hyperscale_testkit::pass(std::time::Duration::from_millis(300));
        http_response("200 OK", "")
    });

    let ended = run(
        &server,
        "
workflows:
  main:
    load: { vus: 1, duration: 2s }
    steps: [ { post: 'http://SERVER/' } ]",
    );

    ended.expect(99);
    assert!((2..=10).contains(&server.count("POST")), "{ended}");
}

const WITH_OAUTH: &str = "
target: http://SERVER
defaults:
  auth:
    oauth2: { token_url: /token, client_id: shop, refresh_token: initial }
workflows:
  main:
    load: { vus: 1, duration: 2s }
    steps: [ { get: /orders }, { pause: 20ms } ]
thresholds: [ failed < 50% ]";

#[test]
fn a_throttled_token_endpoint_is_left_alone_whatever_the_credentials_are() {
    let server = Receiver::with(|_| http_response("429 Slow down\r\nretry-after: 30", ""));

    let ended = run(&server, &WITH_OAUTH.replace("initial", "'user-${vu.iteration}'"));

    ended.expect(99);
    assert_eq!((server.count("POST /token"), server.count("GET")), (1, 0), "{ended}");
}

#[test]
fn renewals_back_off_if_the_target_refuses_every_token() {
    let server = Receiver::with(|request| match request.line.as_str() {
        "POST /token" => http_response("200 OK", r#"{"access_token":"a"}"#),
        _ => http_response("401 Unauthorized", ""),
    });

    let ended = run(&server, WITH_OAUTH);

    assert!((2..=4).contains(&server.count("POST /token")), "{ended}");
}

#[test]
fn a_failed_renewal_backs_off_and_keeps_the_current_refresh_token() {
    let server = Receiver::with(|request| match request.line.as_str() {
        "POST /token" if String::from_utf8_lossy(&request.body).contains("rotated") => {
            http_response("503 Busy", "")
        }
        _ => http_response(
            "200 OK",
            r#"{"access_token":"a","refresh_token":"rotated","expires_in":0.01}"#,
        ),
    });

    let ended = run(&server, WITH_OAUTH);

    let requests = server.received();
    let with = |token| {
        requests
            .iter()
            .filter(|request| String::from_utf8_lossy(&request.body).contains(token))
            .count()
    };
    assert_eq!(with("initial"), 1, "{ended}");
    assert!((1..=3).contains(&with("rotated")), "{ended}");
}

#[test]
fn requests_that_hang_abort_the_test_through_the_threshold_of_their_own_step() {
    let world = World::new();
    let target = world.target();
    let test = "
target: TARGET
workflows:
  main:
    load: { rate: 20/s, duration: 40s, max_vus: 900 }
    graceful_stop: 0s
    steps:
      - { name: quick, get: / }
      - { name: hanging, get: /stall, timeout: 5m }
thresholds:
  - { expect: 'latency.p95{step=main/quick} < 1500ms', abort: true, after: 1s }
  - { expect: 'latency.p95{step=main/hanging} < 2s', abort: true, after: 1s }";

    let (ended, summary) =
        world.run_test(&world.write("test.yaml", test.replace("TARGET", &target.url(""))), &[]);

    ended.expect(99);
    assert!(summary["cause"].to_string().contains("step=main/hanging"), "{ended}");
    assert!(target.counted().requests < 800, "{ended}");
}

#[test]
fn a_single_vu_that_hangs_aborts_the_test_by_its_maximum_latency() {
    let world = World::new();
    let target = world.target();
    let test = "
workflows:
  main:
    load: { vus: 1, duration: 5m }
    graceful_stop: 0s
    steps: [ { get: 'URL', timeout: 5m } ]
thresholds: [ { expect: latency.max < 1s, abort: true } ]";

    let (ended, _) =
        world.run_test(&world.write("test.yaml", test.replace("URL", &target.url("/stall"))), &[]);

    ended.expect(99);
}

#[test]
fn the_think_time_after_a_request_that_could_not_be_sent_is_missing_load() {
    let world = World::new();
    let allowed = Receiver::start();
    let denied = Receiver::start();
    let control = world.control();
    let _worker = world.worker_with(&control, &["--cores", "1", "--deny-target", &denied.address]);
    let test = "
workflows:
  main:
    load: { vus: 1, duration: 2s }
    steps: [ { get: 'http://ALLOWED/' }, { get: 'http://DENIED/' }, { pause: 1s } ]";
    world.write(
        "test.yaml",
        test.replace("ALLOWED", &allowed.address).replace("DENIED", &denied.address),
    );

    let ended = world.run(["submit", "test.yaml", "--watch", "--gate", &control.api]);

    ended.expect(115);
    assert!((1..=3).contains(&allowed.count("GET")), "{ended}");
}
