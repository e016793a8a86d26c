//! Retries and token renewals do not erase the responses that caused them.

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::{Ended, World};
use serde_json::{Value, json};

const FAILED: i32 = 99;
const OAUTH: &str =
    "auth: { oauth2: { token_url: /token, client_id: shop, client_secret: example } }";

/// Runs four iterations of one step.
fn run_step(server: &MockServer, step: &str, threshold: &str) -> (Ended, Value) {
    let world = World::new();
    let target = server.url();
    let test = format!(
        "
target: {target}
workflows:
  main:
    load: {{ vus: 1, iterations: 4 }}
    steps:
      - {{ {step} }}
thresholds: [ '{threshold}' ]
"
    );
    world.run_test(&world.write("test.yaml", test), &[])
}

#[test]
fn a_threshold_on_a_status_counts_the_responses_that_were_retried() {
    let server = MockServer::http(|request| match request.index % 3 {
        2 => Response::ok(),
        _ => Response::status("429 Too Many Requests"),
    });
    let step = "get: /, retry: { times: 5, backoff: 1ms }";

    let (ended, summary) = run_step(&server, step, "requests.count{status=429} == 0");

    ended.expect(FAILED);
    assert_eq!(summary["totals"]["statuses"], json!({ "200": 4 }));
    assert_eq!(summary["totals"]["retried_statuses"], json!({ "429": 8 }));
    let sentence = "12 attempts for 4 requests; retried after status 429 (8)";
    assert!(ended.stdout.contains(sentence), "{ended}");
}

#[test]
fn the_successes_that_a_group_repeats_do_not_dilute_its_failure() {
    let server = MockServer::http(|request| match request.target.as_str() {
        "/pay" => Response::status("503 Service Unavailable"),
        _ => Response::ok(),
    });
    let steps = "[ get: /a, parallel: [ get: /b, get: /c ], post: /pay ]";
    let step = format!("group: {{ name: g, steps: {steps} }}, retry: {{ times: 5, backoff: 1ms }}");

    let (ended, summary) = run_step(&server, &step, "failed < 10%");

    ended.expect(FAILED);
    assert_eq!(summary["totals"]["failed_share"], 0.25);
    assert_eq!(summary["totals"]["retried_statuses"], json!({ "503": 20 }));
}

#[test]
fn a_refused_token_and_a_refused_refresh_are_attempts() {
    let server = MockServer::http(|request| match request.target.as_str() {
        "/token" if request.body_text().contains("grant_type=refresh_token") => {
            Response::status("400 Bad Request")
        }
        "/token" => Response::ok().body(r#"{"access_token": "access", "refresh_token": "again"}"#),
        _ if request.index == 2 => Response::status("401 Unauthorized"),
        _ => Response::ok(),
    });

    let (ended, summary) =
        run_step(&server, &format!("get: /, {OAUTH}"), "requests.count{status=401} == 0");

    ended.expect(FAILED);
    let totals = &summary["totals"];
    assert_eq!(totals["retried_statuses"], json!({ "400": 1, "401": 1 }));
    assert_eq!([&totals["requests"], &totals["retries"], &totals["failed"]], [6, 2, 0]);
    assert_eq!(server.requests().len(), 8);
}

#[test]
fn a_step_that_gets_no_token_fails() {
    let server = MockServer::http(|request| match request.index {
        0 => Response::status("503 Service Unavailable"),
        _ => Response::ok().body(r#"{"access_token": "access"}"#),
    });
    let step = format!("name: api, get: /, {OAUTH}");

    let (ended, _) = run_step(&server, &step, "failed{step=main/api} < 1%");

    ended.expect(FAILED);
}
