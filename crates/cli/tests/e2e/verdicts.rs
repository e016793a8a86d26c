//! A pass means that the target has carried the load, in each language.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::{Ended, World, read_json};
use serde_json::Value;

/// The requests that `/dying`, `/expiring`, and `/closing` serve before their trouble begins.
const HEALTHY_REQUESTS: usize = 30;

fn shop() -> MockServer {
    let counts = [(); 5].map(|()| AtomicUsize::new(0));
    MockServer::http(move |request| {
        let next = |counter: usize| counts[counter].fetch_add(1, Ordering::Relaxed);
        let unavailable = Response::status("503 Service Unavailable");

        match request.target.as_str() {
            "/broken" => unavailable,
            "/dying" if next(0) >= HEALTHY_REQUESTS => unavailable,
            "/expiring" if next(1) >= HEALTHY_REQUESTS => {
                Response::status("302 Found").header("location", "/login")
            }
            "/closing" if next(3) >= HEALTHY_REQUESTS => {
                Response::status("302 Found").header("location", "/maintenance")
            }
            "/private" => Response::status("302 Found").header("location", "/login"),
            "/absent" => Response::status("404 Not Found"),
            "/shedding" if next(2) % 25 > 0 => unavailable,
            "/shedding" => Response::ok().delay(Duration::from_millis(600)),
            "/slow" => Response::ok().delay(Duration::from_millis(200)),
            "/limited" if next(4) == 0 => Response::ok(),
            "/limited" => Response::status("429 Too Many Requests"),
            _ => Response::ok(),
        }
    })
}

/// Runs a file against a new shop, whose URL replaces `SHOP`.
fn run(command: &[&str], name: &str, text: &str) -> (Ended, World) {
    let (world, shop) = (World::new(), shop());
    world.write(name, text.replace("SHOP", &shop.url()));
    (world.run(command.iter().chain([&name])), world)
}

/// Returns the first line of the summary, and the summary as JSON.
#[track_caller]
fn verdict_of(name: &str, text: &str, exit_code: i32) -> (String, Value) {
    let (ended, world) = run(&["run", "--out", "json=summary.json"], name, text);
    ended.expect(exit_code);

    let headline = ended.stdout.lines().find(|line| !line.is_empty()).unwrap();
    (headline.to_owned(), read_json(&world.path("summary.json")))
}

fn yaml(load: &str, steps: &str, thresholds: &str) -> String {
    format!(
        "target: SHOP\nthresholds: [{thresholds}]\nworkflows:\n  shop:\n    load: {load}\n    steps: [{steps}]\n"
    )
}

fn script(options: &str, body: &str) -> String {
    format!(
        "import http from 'k6/http'; import {{ check, sleep }} from 'k6';
         export const options = {{ {options} }};
         export default function () {{ {body} }}"
    )
}

#[test]
fn a_target_that_stays_dead_fails_a_test_that_allows_its_error_rate() {
    let test =
        |thresholds| yaml("{ rate: 20/s, duration: 3s, max_vus: 60 }", "get: /dying", thresholds);

    let (headline, summary) = verdict_of("test.yaml", &test("failed < 70%"), 99);

    assert!(headline.contains("to the end failed"), "{headline}");
    assert_eq!(summary["objections"][0]["kind"], "outage");
    verdict_of("test.yaml", &test("failed <= 100%"), 0);
}

#[test]
fn a_rare_step_that_always_fails_fails_the_test() {
    let steps = "{ repeat: { times: 150, steps: [get: /] } }, { name: pay, post: /broken }";
    let test = |thresholds| yaml("{ vus: 1, iterations: 2 }", steps, thresholds);

    let (headline, _) = verdict_of("test.yaml", &test("failed < 1%"), 99);

    assert!(headline.starts_with("FAILED: all 2 requests of shop/pay failed"), "{headline}");
    verdict_of("test.yaml", &test("'failed{step=shop/pay} <= 100%'"), 0);
}

#[test]
fn quick_errors_do_not_improve_a_percentile() {
    let test = yaml(
        "{ vus: 1, iterations: 101 }",
        "get: /shedding",
        "latency.p90 < 500ms, failed <= 100%",
    );
    let options = "iterations: 101, thresholds: { http_req_duration: ['p(90)<500'], http_req_failed: ['rate<=1'] }";
    let script = script(options, "http.get('SHOP/shedding');");

    for (name, text) in [("test.yaml", test), ("test.js", script)] {
        let (_, summary) = verdict_of(name, &text, 99);

        let thresholds = summary["thresholds"].as_array().unwrap();
        let failed = thresholds.iter().find(|threshold| threshold["passed"] == false).unwrap();
        assert!(failed["value"].as_f64() > failed["value_with_failures"].as_f64(), "{failed}");
        assert!(failed["value_with_failures"].is_number(), "{failed}");
    }
}

#[test]
fn the_login_page_of_an_expired_session_is_no_success() {
    let test = yaml("{ vus: 1, iterations: 60 }", "get: /expiring", "failed < 1%");
    let script = script("iterations: 60", "http.get('SHOP/expiring');");

    for (name, text) in [("test.yaml", &test), ("test.js", &script)] {
        let (_, summary) = verdict_of(name, text, 99);

        assert!(
            summary["errors"][0]["cause"].as_str().unwrap().contains("login page"),
            "{summary}"
        );
        assert!(summary["errors"][0]["count"].as_u64() >= Some(29), "{summary}");
    }
    run(&["k6", "run"], "test.js", &script).0.expect(0);
}

#[test]
fn a_page_that_replaces_the_whole_application_does_not_pass() {
    let test =
        |steps| yaml("{ vus: 1, iterations: 60 }", &format!("{steps}, pause: 50ms"), "failed < 1%");
    let script = script("iterations: 60", "http.get('SHOP/closing'); sleep(0.05);");

    for (name, text) in [("test.yaml", &test("get: /closing")), ("test.js", &script)] {
        let (_, summary) = verdict_of(name, text, 115);

        assert_eq!(summary["objections"][0]["kind"], "redirected");
    }
    verdict_of("test.yaml", &test("get: /closing, get: /"), 0);
}

#[test]
fn a_passing_check_of_a_script_accepts_the_failure_that_it_names() {
    let cases = [
        ("check(http.get('SHOP/absent'), { 'is 404': (r) => r.status === 404 });", 0),
        (
            "check(http.get('SHOP/private'), { 'is sent to login': (r) => r.url.endsWith('login') });",
            0,
        ),
        ("check(http.get('SHOP/absent'), { 'is answered': (r) => r.status > 0 });", 99),
        ("check(http.get('SHOP/private'), { 'login works': (r) => r.status === 200 });", 99),
        ("check(http.get('SHOP/absent'), { 'is 404': () => true }); http.get('SHOP/absent');", 99),
    ];

    for (body, exit_code) in cases {
        verdict_of("test.js", &script("iterations: 20", body), exit_code);
    }
}

#[test]
fn dropped_iterations_are_inconclusive_unless_a_threshold_allows_them() {
    let test = |thresholds: &str| {
        let scenario =
            "executor: 'constant-arrival-rate', rate: 50, duration: '1s', preAllocatedVUs: 1";
        script(
            &format!("scenarios: {{ a: {{ {scenario} }} }}, thresholds: {{ {thresholds} }}"),
            "http.get('SHOP/slow');",
        )
    };
    let overlooking = test("http_req_failed: ['rate<0.01']");

    let (headline, _) = verdict_of("test.js", &overlooking, 115);

    assert!(headline.contains("all VUs were busy; `run.max_missing`"), "{headline}");
    run(&["k6", "run"], "test.js", &overlooking).0.expect(115);
    run(&["k6", "run", "--max-missing", "100%"], "test.js", &overlooking).0.expect(0);
    run(&["k6", "run"], "test.js", &test("dropped_iterations: ['count<50']")).0.expect(0);
}

#[test]
fn exceptions_and_failed_checks_fail_a_script_but_not_under_the_rules_of_k6() {
    let cases = [
        (
            "http.get('SHOP/'); null.field;",
            "FAILED: all 5 iterations failed",
            "script_errors: ['count<6']",
        ),
        (
            "check(http.get('SHOP/'), { filled: (r) => r.body });",
            "FAILED: all 5 checks",
            "checks: ['rate>=0']",
        ),
    ];

    for (body, expected, allowance) in cases {
        let test = script("iterations: 5, thresholds: { http_req_failed: ['rate<0.01'] }", body);

        let (headline, _) = verdict_of("test.js", &test, 99);

        assert!(headline.starts_with(expected), "{headline}");
        run(&["k6", "run"], "test.js", &test).0.expect(0);
        verdict_of(
            "test.js",
            &script(&format!("iterations: 5, thresholds: {{ {allowance} }}"), body),
            0,
        );
    }
}

#[test]
fn a_failed_assertion_fails_the_test_unless_a_threshold_allows_it() {
    let test = |thresholds| {
        yaml("{ vus: 1, iterations: 200 }", "get: /, assert: vu.iteration > 0", thresholds)
    };

    for thresholds in ["", "latency.max < 5s", "'failed{workflow=shop} < 2%'", "failed < 0.1%"] {
        let (headline, _) = verdict_of("test.yaml", &test(thresholds), 99);

        assert!(headline.starts_with("FAILED: 1 of 200 iterations failed"), "{headline}");
    }
    for thresholds in ["failed < 2%", "failed_iterations < 2%"] {
        verdict_of("test.yaml", &test(thresholds), 0);
    }
}

#[test]
fn a_threshold_without_data_is_inconclusive() {
    let options = "thresholds: { 'http_req_duration{name:chekout}': ['p(95)<500'] }";
    let script = script(options, "http.get('SHOP/', { tags: { name: 'checkout' } });");
    let steps = "get: /, { name: pay, get: /, when: vu.iteration > 5 }";
    let test = yaml("{ vus: 1, iterations: 2 }", steps, "'latency.p95{step=shop/pay} < 1s'");

    for (name, text) in [("test.yaml", &test), ("test.js", &script)] {
        let (headline, _) = verdict_of(name, text, 115);

        assert!(headline.ends_with("it has no data"), "{headline}");
    }
    run(&["k6", "run"], "test.js", &script).0.expect(115);
}

#[test]
fn errors_that_a_test_expects_pass() {
    let load = "{ vus: 1, iterations: 20 }";

    verdict_of("test.yaml", &yaml(load, "get: /, get: /limited", "failed < 49%"), 99);
    verdict_of(
        "test.yaml",
        &yaml(load, "get: /, get: /limited", "'requests.count{status=429} > 0'"),
        0,
    );
    verdict_of("test.yaml", &yaml(load, "{ get: /broken, check: status == 503 }", ""), 0);
}

#[test]
fn preparation_stays_out_of_the_totals_and_of_unfiltered_thresholds() {
    let steps = "get: /, { name: seed, post: /slow, preparation: true }";
    let test = yaml(
        "{ vus: 1, iterations: 2 }",
        steps,
        "requests.count == 2, 'latency.min{step=shop/seed} > 100ms'",
    ) + "    each_vu: { setup: [get: /slow] }\nsetup: [get: /slow]\nteardown: [get: /slow]\n";

    let (_, summary) = verdict_of("test.yaml", &test, 0);

    assert_eq!(summary["totals"]["requests"], 2);
    assert_eq!(summary["latency_us"]["count"], 2);
    assert_eq!(summary["preparation"]["requests"], 5);
}

#[test]
fn a_failed_preparation_does_not_pass_even_in_a_smoke_run() {
    let healthy = yaml("{ vus: 1, iterations: 2 }", "get: /", "failed < 1%");

    for preparation in ["teardown: [get: /broken]", "    each_vu: { teardown: [get: /broken] }"] {
        for command in [&["run"][..], &["run", "--smoke"], &["run", "--debug"]] {
            let (ended, _) = run(command, "test.yaml", &format!("{healthy}{preparation}\n"));

            ended.expect(99);
        }
    }
}

#[test]
fn rows_that_run_out_are_missing_load_unless_the_test_ends_with_them() {
    let test = |on_end: &str| {
        yaml("{ vus: 1, iterations: 10 }", "get: '/${users.id}'", "failed < 1%")
            + &format!(
                "data:\n  users: {{ values: [{{ id: 1 }}, {{ id: 2 }}], pick: unique, {on_end} }}\n"
            )
    };

    let (headline, _) = verdict_of("test.yaml", &test(""), 115);

    assert!(headline.starts_with("INCONCLUSIVE: 80.0 % of the load is missing"), "{headline}");
    verdict_of("test.yaml", &test("on_end: stop"), 0);
}
