//! Request outcomes. A failed check adds a failure, and never hides another outcome.

use super::*;

/// The outcomes of one request, sent once by one VU, and its retries.
fn sent(world: &World, step: &str) -> (hyperscale_model::OutcomeCounts, u64) {
    let text = format!(
        "target: TARGET\nworkflows:\n  main:\n    load: {{ vus: 1, iterations: 1 }}\n    steps: [ \
         {{ {step} }} ]\n"
    );
    let observed = world.run_with(compile_work(world, &text), |_| {});
    let retries = observed.figures.steps.iter().map(|(_, step)| step.retries).sum();
    (observed.figures.outcomes(), retries)
}

#[test]
fn a_failed_check_hides_no_outcome_and_retries_see_both() {
    let world = World::new();
    let retry = |on: &str| format!("retry: {{ times: 2, on: [ {on} ], backoff: 1ms }}");
    let rows = [
        ("get: /status/503, check: [ status == 200 ]", "http_5xx", Outcome::Http5xx, 2),
        ("get: /status/503, check: [ status == 200 ]", "503", Outcome::Http5xx, 2),
        ("get: /status/503, check: [ status == 200 ]", "check_failed", Outcome::Http5xx, 2),
        ("get: /status/503, check: [ status == 200 ]", "http_4xx", Outcome::Http5xx, 0),
        ("get: /status/404, check: [ status == 200 ]", "http_4xx", Outcome::Http4xx, 2),
        ("get: /json, check: [ status == 201 ]", "check_failed", Outcome::CheckFailed, 2),
        ("get: /json, capture: { no: { json: $.no } }", "check_failed", Outcome::CheckFailed, 2),
        // A check of the status decides which ones are fine; others leave that as it is.
        ("get: /status/404, check: [ status == 404 ]", "any", Outcome::Ok, 0),
        ("get: /status/500, check: [ latency < 10s ]", "any", Outcome::Http5xx, 2),
        (
            "get: /status/500, check: [ { expect: status == 500, warn: true } ]",
            "any",
            Outcome::Http5xx,
            2,
        ),
        ("get: /status/500, capture: { no: { json: $.no } }", "any", Outcome::Http5xx, 2),
        (
            "get: /status/404, check: [ status == 404 ], capture: { no: { json: $.no } }",
            "any",
            Outcome::CheckFailed,
            2,
        ),
    ];

    for (step, on, outcome, retries) in rows {
        let (outcomes, retried) = sent(&world, &format!("{step}, {}", retry(on)));

        assert_eq!((outcomes[outcome], outcomes.total()), (1, 1), "{step}: {outcomes:?}");
        assert_eq!(retried, retries, "{step}, on {on}");
    }
}

#[test]
fn too_many_redirects_are_a_failure() {
    let world = World::new();
    let rows = [
        ("get: /redirect/2, redirects: 2", Outcome::Ok),
        ("get: /redirect/3, redirects: 2", Outcome::HttpOther),
        ("get: /redirect/3, redirects: 2, check: [ status == 302 ]", Outcome::HttpOther),
        // Not followed at all, a redirect is a response like any other.
        ("get: /redirect/3, redirects: 0", Outcome::Ok),
    ];
    for (step, outcome) in rows {
        let (outcomes, _) = sent(&world, step);

        assert_eq!((outcomes[outcome], outcomes.total()), (1, 1), "{step}: {outcomes:?}");
    }
}

/// Responds to every request over one connection in the same way.
fn server(response: Vec<u8>) -> SingleConnection<()> {
    SingleConnection::start(move |mut stream| {
        while let Some(mut request) = Request::read_head(&mut stream)? {
            request.read_body(&mut stream)?;
            stream.write_all(&response)?;
        }
        Ok(())
    })
}

/// Responds to the first request of each connection, and closes it when the next has come.
fn closing_server() -> MockServer {
    MockServer::http(
        |request| if request.reuses_connection { Response::close() } else { Response::ok() },
    )
}

#[test]
fn a_request_that_the_server_may_have_received_is_resent_only_if_its_method_is_safe() {
    for (method, resent) in [("get", 1), ("post", 0), ("delete", 0)] {
        let mut world = World::new();
        let server = closing_server();
        world.url = server.url();
        let text = format!(
            "target: TARGET\nworkflows: {{ main: {{ load: {{ vus: 1, iterations: 1 }}, on_error: continue, \
             steps: [ {{ options: / }}, {{ {method}: /order }} ] }} }}\n"
        );

        let observed = world.run_with(compile_work(&world, &text), |_| {});

        let outcomes = observed.figures.outcomes();
        assert_eq!((outcomes[Outcome::Ok], outcomes[Outcome::Reset]), (1 + resent, 1 - resent));
        let requests = server.requests();
        let sent = requests.iter().filter(|request| request.method == method.to_uppercase());
        assert_eq!(sent.count() as u64, 1 + resent, "{method}");
    }
}

#[test]
fn a_connection_with_an_unsolicited_408_is_not_reused() {
    let mut world = World::new();
    let server = MockServer::raw(|mut stream| {
        if Request::read_head(&mut stream)?.is_some() {
            // The second response is unsolicited.
            for status in ["200 OK", "408 Request Timeout"] {
                let response = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n");
                stream.write_all(response.as_bytes())?;
                std::thread::sleep(Duration::from_millis(20));
            }
        }
        Ok(())
    });
    world.url = server.url();
    let text = "target: TARGET\nworkflows: { main: { load: { vus: 1, iterations: 1 }, steps: [ { get: / }, { \
                pause: 200ms }, { post: /, check: [ '408 != status' ] } ] } }\n";

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 2, "{:?}", errors(&observed));
}

#[test]
fn a_retry_has_a_time_of_its_own() {
    let world = World::new();
    let retry = "retry: { times: 1, on: [ timeout ], backoff: 300ms }";

    let text = format!(
        "target: TARGET\nworkflows: {{ main: {{ load: {{ vus: 1, iterations: 1 }}, steps: [ {{ get: /delay/200, \
         timeout: 100ms, {retry} }} ] }} }}\n"
    );
    let observed = world.run_with(compile_work(&world, &text), |_| {});

    let (_, step) = observed.figures.steps.first().unwrap();
    let (latency, service) = (&step.latency, &step.service_time);
    assert!(latency.percentile(50.0) > Duration::from_millis(490), "100 ms, a pause, 100 ms");
    let before_the_last_try = latency.max() - service.max();
    assert!(before_the_last_try > Duration::from_millis(390), "{before_the_last_try:?}");
}

#[test]
fn a_retry_waits_for_the_lease() {
    let world = World { lease: Duration::ZERO, ..World::new() };
    let text = "target: TARGET\nworkflows: { main: { load: once, steps: [ \
                { get: /status/500, retry: { times: 1, backoff: 1s } } ] } }";

    let lease_one_request = |engine: &mut Engine| {
        while world.target.stats().requests == 0 {
            engine.lease(Instant::now() + SECOND / 10);
            std::thread::park_timeout(SECOND / 20);
        }
    };
    let mut is_renewed = false;

    world.run_watched(compile_work(&world, text), lease_one_request, |engine, observed| {
        // The engine has worked through 20 windows of 100 ms, twice the backoff.
        if observed.windows.len() == 20 {
            assert_eq!(world.target.stats().requests, 1, "the lease has expired");
            engine.lease(Instant::now() + 60 * SECOND);
            is_renewed = true;
        }
    });

    assert!(is_renewed, "the retry did not wait");
    assert_eq!(world.target.stats().requests, 2);
}

#[test]
fn vus_that_wait_for_the_lease_send_nothing_once_their_attempt_is_killed() {
    let world = World { lease: Duration::ZERO, ..World::new() };
    let text = "
target: TARGET
workflows:
  main:
    load: { vus: 150, duration: 1m }
    steps:
      - get: /
    finally:
      - get: /logout
";
    let work = compile_work(&world, text);
    let attempt = work.attempt;
    let kill_and_renew = |engine: &mut Engine, observed: &Observed| {
        if observed.windows.len() == 3 {
            assert!(engine.stop(attempt, Stop::Now, Duration::ZERO));
            engine.lease(Instant::now() + 60 * SECOND);
        }
    };

    let observed = world.run_watched(work, |_| {}, kill_and_renew);

    assert_eq!(observed.figures.requests(), 0);
    assert_eq!(world.target.stats().requests, 0);
}

#[test]
fn a_test_shorter_than_a_window_shows_its_vu_and_the_limit_that_it_hit() {
    let world = World::new();
    let text = "target: TARGET\ndefaults: { http: { first_byte_timeout: 5ms } }\n\
                workflows: { main: { load: once, steps: [ get: /stall ] } }";

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert_eq!(observed.windows.iter().map(|(_, window)| window.vus).max(), Some(1));
    let example = observed.windows.iter().find_map(|(_, window)| window.exchanges.first());
    assert_eq!(example.unwrap().error, "no response within 5ms");
}

#[test]
fn a_vu_repeats_its_setup_until_it_succeeds() {
    let mut world = World::new();
    let server = MockServer::http(|request| match (request.index, request.target.as_str()) {
        (0, "/login") => Response::status("503 No").body("{}"),
        _ => Response::ok().body(r#"{"token": 7}"#),
    });
    world.url = server.url();
    let text = "target: TARGET\nworkflows: { main: { load: { vus: 1, iterations: 3 }, each_vu: { setup: [ { \
                get: /login, capture: { token: { json: $.token } } } ] }, steps: [ { get: \"/?${token}\" } ] } }\n";

    let observed = world.run_with(compile_work(&world, text), |_| {});

    let outcomes = observed.figures.outcomes();
    assert_eq!((outcomes[Outcome::Ok], outcomes[Outcome::Http5xx]), (1 + 3, 1), "{outcomes:?}");
    assert_eq!(server.connection_count(), 1);
}

#[test]
fn links_of_responses_lead_to_the_target_and_messages_say_what_was_found() {
    let world = World::new();
    let text = r#"
target: TARGET
vars: { path: /status/404 }
workflows:
  main:
    load: { vus: 1, iterations: 1 }
    on_error: continue
    steps:
      - { get: "${vars.path}", check: status == 404, capture: { code: { status: true } } }
      - { get: /json, when: code == 404, check: [ 'status == code', latency < 10s ] }
"#;

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert_eq!(errors(&observed), ["check failed: status == code, found `200`"]);
    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 1);
}

#[test]
fn only_the_ascii_text_of_a_body_in_undeclared_latin_1_is_usable() {
    let mut world = World::new();
    let page = b"<h1>K\xf6ln</h1><p>token=abc city=K\xf6ln.</p><b>abc</b>";
    let server = MockServer::http(|_| Response::ok().body(page.to_vec()));
    world.url = server.url();
    let rows = [
        (r#"check: [ 'body.contains("token")' ]"#, Outcome::Ok),
        (r#"check: [ '!body.contains("error")', 'body != ""' ]"#, Outcome::Ok),
        (r"capture: { a: { regex: 'token=(\w+)' } }", Outcome::Ok),
        ("capture: { a: { css: b }, b: { bytes: true } }", Outcome::Ok),
        (r#"check: [ '!body.contains("Köln")' ]"#, Outcome::CheckFailed),
        (r#"check: [ '!body.matches("Köln")' ]"#, Outcome::CheckFailed),
        (r#"check: [ 'css("h1") != "Köln"' ]"#, Outcome::CheckFailed),
        (r#"check: [ '!("Köln" in css_all("h1"))' ]"#, Outcome::CheckFailed),
        (r#"capture: { a: { xpath: '//h1[.="Köln"]', default: none } }"#, Outcome::CheckFailed),
        (r"capture: { a: { regex: 'city=(\w+)' } }", Outcome::CheckFailed),
        ("capture: { a: { css: h1, default: none } }", Outcome::CheckFailed),
    ];

    for (keys, outcome) in rows {
        let (outcomes, _) = sent(&world, &format!("get: /, {keys}"));

        assert_eq!(outcomes[outcome], 1, "{keys}: {outcomes:?}");
    }
}

#[test]
fn compressed_responses_are_checked_and_shown_as_text() {
    // `{"greeting":"hello hello hello hello"}`, made by zstd's own command.
    let body = b"\x28\xb5\x2f\xfd\x24\x26\xdd\x00\x00\xa8\x7b\x22\x67\x72\x65\x65\x74\x69\x6e\x67\x22\x3a\x22\x68\x65\x6c\x6c\x6f\x20\x22\x7d\x01\x00\x33\x97\x30\xbf\x16\xf0\xf6";
    let head = "HTTP/1.1 200 OK\r\ncontent-encoding: zstd\r\ncontent-length: 40\r\n\r\n";
    let mut world = World::new();
    let server = server([head.as_bytes(), body].concat());
    world.url = server.url();
    let text = r#"
target: TARGET
workflows:
  main:
    load: { vus: 1, iterations: 1 }
    steps:
      - { get: /, check: [ 'json("$.greeting").startsWith("hello")', size == 40B ] }
      - { get: /, check: [ status == 201 ] }
"#;

    let observed = world.run_with(compile_work(&world, text), |_| {});

    assert_eq!(errors(&observed), ["check failed: status == 201, found `200`"]);
    let example =
        &observed.windows.iter().find_map(|(_, window)| window.exchanges.first()).unwrap();
    assert!(example.answer.ends_with("hello hello hello hello\"}"), "{}", example.answer);
    assert!(example.request.contains("accept-encoding: gzip, deflate, br, zstd"));
}
