//! Finds the capacity of a service with a connection pool, and the cause of its latency. The
//! service's own records are the reference.

use std::time::Duration;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, is_long, read_json};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::applications::{Application, PASSWORD};
use crate::pages::expect_shown;

fn test_of(pool: &Application, load: &str, more: &str) -> String {
    format!(
        "name: orders\ntarget: http://{}\nthresholds: [ latency.p95 < 1s ]\n{more}\n\
         workflows: {{ shop: {{ load: {load}, steps: [ {{ name: order, get: '/orders?key=abc' }} ] }} }}\n",
        pool.address
    )
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(' ')
}

/// The long form has the default settings.
#[needs("python:fastapi", "python:prometheus_client", "python:uvicorn")]
#[test]
fn the_limit_of_a_pool_is_found_within_ten_percent() {
    let world = World::quiet();
    let pool = Application::pool(&world, "30", "250");
    world.write("t.yaml", test_of(&pool, "{ vus: 1, duration: 1s }", ""));
    let quick = if is_long() { "" } else { " --start-rate 106 --trial 3s --warm-up 1s" };
    let max_rate = if is_long() { 1_000 } else { 130 };
    let line =
        format!("capacity t.yaml --max-rate {max_rate} -o json=c.json -o html=c.html{quick}");

    let ended = world.start(words(&line)).end(Duration::from_secs(600));

    ended.expect(0);
    let capacity = &read_json(&world.path("c.json"))["capacity"];
    let [holds, fails] = ["holds", "fails"].map(|name| capacity[name].as_f64().unwrap());
    assert!((108.0..=120.0).contains(&holds) && fails > holds, "the limit is 120/s: {ended}");
    assert!(ended.stdout.starts_with(&format!("Passes at {holds}/s; at {fails}/s ")), "{ended}");
    assert!(!ended.stdout.contains("concurrent user"), "the test has no pauses: {ended}");
    let broke = capacity["broke"].to_string();
    assert!(broke.contains("`shop/order`") && broke.contains("`pool`"), "{ended}");
    let trials = capacity["trials"].as_array().unwrap().len();
    assert_eq!(world.run(["history"]).stdout.matches("orders (").count(), 2, "of {trials} trials");
    if is_long() {
        let rate = format!("{holds}/s");
        let soak = world.start(["run", "t.yaml", "--rate", &rate, "--vus", "1000", "-d", "5m"]);
        soak.end(Duration::from_secs(400)).expect(0);
    }
}

#[needs(
    "chromium",
    "node",
    "npm:playwright-core",
    "python:fastapi",
    "python:prometheus_client",
    "python:uvicorn"
)]
#[test]
fn a_search_says_that_a_limiter_refused_and_keeps_that_trial() {
    let world = World::quiet();
    let pool = Application::pool(&world, "30", "250");
    let test = format!(
        "name: limited\ntarget: http://{}\nthresholds: [ failed < 1% ]\nwarmup: 1s\nworkflows:\n  \
         shop: {{ load: {{ rate: 75/s, duration: 9s }}, steps: [ {{ name: ping, get: /ping }} ] }}\n  \
         pay: {{ load: {{ rate: 75/s, duration: 9s }}, steps: [ {{ name: pay, get: /limited }} ] }}\n",
        pool.address
    );
    world.write("t.yaml", test);
    let line =
        "capacity t.yaml --max-rate 300 --trial 3s --time-limit 12s -o json=c.json -o html=c.html";

    let ended = world.start(words(line)).end(2 * WITHIN);

    ended.expect(115);
    let capacity = &read_json(&world.path("c.json"))["capacity"];
    assert!(
        capacity["fails"].as_f64() > Some(200.0) && capacity["trials"][0]["warm_up_s"] == 1.0,
        "{ended}"
    );
    let sentence = capacity["broke"][0].as_str().unwrap();
    assert!(sentence.ends_with("of `pay/pay` failed, all with status 429."), "{ended}");
    let trial = world.run(["results", capacity["failing_job"].as_str().unwrap()]);
    assert!(trial.stdout.contains("429"), "{trial}");
    let page = format!("file://{}", world.path("c.html").display());
    expect_shown(&world, &page, &["all with status 429.</p>", " trials in 0:"]);
}

#[needs("chromium", "node", "npm:playwright-core")]
#[test]
fn a_gate_stores_and_shows_the_result_of_a_search_with_a_script() {
    let world = World::quiet();
    let (target, (control, _workers)) = (world.target(), world.system(1));
    let script = "import http from 'k6/http'; import { sleep } from 'k6';\n\
        export const options = { vus: 1, duration: '1h', thresholds: { http_req_failed: ['rate<0.01'], http_reqs: ['count>1000000'] } };\n\
        export function setup() { sleep(1); }\nexport default function () { http.get(__ENV.URL); }";
    world.write("s.js", script);
    let (url, gate) = (target.url("/"), &control.api);
    let line = format!(
        "capacity s.js -e URL={url} --start-rate 150 --max-rate 150 --trial 3s --warm-up 1s --gate {gate} -o json=c.json"
    );

    let ended = world.start(words(&line)).end(2 * WITHIN);

    ended.expect(0);
    assert!(ended.stderr.contains("count>1000000` asks for an amount of load"), "{ended}");
    let summary = read_json(&world.path("c.json"));
    let job = summary["job"].as_str().unwrap();
    assert_eq!(
        [&summary["capacity"]["holds"], &summary["capacity"]["fails"]],
        [&json!(150.0), &Value::Null]
    );
    assert_eq!(world.summary(&control, job)["capacity"], summary["capacity"]);
    let trials = summary["capacity"]["trials"].as_array().unwrap().iter();
    let seconds: f64 = trials
        .map(|it| it["warm_up_s"].as_f64().unwrap() + it["measured_s"].as_f64().unwrap())
        .sum();
    assert!((target.counted().requests as f64 / (seconds * 150.0) - 1.0).abs() < 0.01, "{ended}");
    let page = format!("http://{gate}/run.html?run={job}");
    expect_shown(
        &world,
        &page,
        &["Passes at 150/s, which is --max-rate", "id=\"capacity\"><canvas"],
    );
}

#[test]
fn an_interrupted_search_reports_its_partial_result() {
    let world = World::new();
    let target = world.target();
    let line = format!(
        "capacity {} --set thresholds=failed<1% --max-rate 50 --start-rate 10 -o json=c.json",
        target.url("/")
    );
    let search = world.start(words(&line));
    target.until_counted(5);

    search.signal(Signal::INT);

    search.end(WITHIN).expect(105);
    let capacity = &read_json(&world.path("c.json"))["capacity"];
    assert_eq!([&capacity["ended"], &capacity["holds"]], [&json!("stopped"), &Value::Null]);
}

#[needs(
    "chromium",
    "node",
    "npm:playwright-core",
    "python:fastapi",
    "python:prometheus_client",
    "python:uvicorn"
)]
#[test]
fn the_report_of_a_ramp_names_the_wait_for_a_pool() {
    let world = World::quiet();
    let pool = Application::pool(&world, "10", "200");
    let observe = "secrets: { token: { env: TOKEN } }\nobserve:\n  trace_link: 'https://traces.test/{trace_id}'\n  \
        scrape: [ { url: /metrics, bearer: '${secrets.token}', metrics: 'pool_*' }, /missing ]";
    let load = "{ start_rate: 20/s, stages: [ { to: 45/s, over: 6s }, { to: 110/s, over: 6s } ] }";
    world.write("t.yaml", test_of(&pool, load, observe));
    let line = "run t.yaml --force -o json=r.json -o html=r.html -o junit=r.xml";

    let ended =
        Process::start(world.command().env("TOKEN", PASSWORD).args(words(line))).end(WITHIN);

    ended.expect(99);
    let (summary, seen) = (read_json(&world.path("r.json")), pool.get("/traces"));
    let (step, ramp) = (&summary["steps"][0], summary["ramp"]["text"].as_str().unwrap());
    assert!((50.0..100.0).contains(&summary["ramp"]["holds"].as_f64().unwrap()), "{ended}");
    assert!(
        ended.stdout.contains(ramp)
            && std::fs::read_to_string(world.path("r.xml")).unwrap().contains(ramp)
    );
    let findings = summary["findings"].to_string();
    assert!(findings.contains("`pool` went from") && !findings.contains("`db`"), "{findings}");
    assert!(
        summary["scrape_problems"][0]
            .as_str()
            .unwrap()
            .ends_with("/missing: the response has status 404")
    );

    let seen: Vec<(String, f64)> = serde_json::from_value(seen).unwrap();
    let header = regex::Regex::new("^00-([0-9a-f]{32})-[0-9a-f]{16}-01$").unwrap();
    let waits: std::collections::BTreeMap<_, _> = seen
        .iter()
        .map(|(sent, wait)| (header.captures(sent).unwrap()[1].to_owned(), *wait))
        .collect();
    assert_eq!(
        summary["totals"]["requests"],
        waits.len(),
        "each has its own trace, and scrapes do not count"
    );
    let mean = waits.values().sum::<f64>() / waits.len() as f64;
    assert!(
        (step["server_timing"][0]["mean_us"].as_f64().unwrap() / 1e3 - mean).abs() < 0.01,
        "{step}"
    );
    let phases: f64 =
        step["phases_us"].as_object().unwrap().values().map(|it| it.as_f64().unwrap()).sum();
    assert!((phases - step["latency_us"]["mean"].as_f64().unwrap()).abs() < 1.0, "{step}");
    let slowest = &step["slowest"][0];
    let id = slowest["trace_id"].as_str().unwrap();
    assert!(
        (slowest["server_timing_us"][0][1].as_f64().unwrap() / 1e3 - waits[id]).abs() < 0.01,
        "{slowest}"
    );
    assert!(
        (slowest["latency_us"].as_f64().unwrap() - step["latency_us"]["max"].as_f64().unwrap())
            .abs()
            < 1.0
    );
    assert_eq!(slowest["request"], format!("GET http://{}/orders", pool.address));
    let (page, link) = (
        format!("file://{}", world.path("r.html").display()),
        format!("href=\"https://traces.test/{id}\""),
    );
    expect_shown(
        &world,
        &page,
        &[
            &link,
            "mean(<wbr>pool_<wbr>wait_",
            "<code>pool</code> went from",
            "title=\"The highest load that the target sustained",
        ],
    );
}

#[test]
fn waits_after_a_redirect_and_for_a_timeout_are_waits() {
    let world = World::new();
    let target = world.target();
    let redirect = Response::status("302 Found").header("location", target.url("/delay/400"));
    let server = MockServer::http(move |_| redirect.clone());
    let address = server.address();
    let steps = format!(
        "[ {{ get: 'http://{address}' }}, {{ get: '{}', timeout: 400ms }} ]",
        target.url("/stall")
    );
    let test =
        world.write("t.yaml", format!("workflows: {{ w: {{ load: once, steps: {steps} }} }}"));

    let (_, summary) = world.run_test(&test, &[]);

    assert_eq!(server.requests().len(), 1);
    for step in [0, 1] {
        let phase = |name: &str| summary["steps"][step]["phases_us"][name].as_f64().unwrap();
        assert!(phase("wait") > 200_000.0 && phase("receive") < 200_000.0, "{summary}");
    }
}

#[test]
fn a_test_is_validated_without_its_secrets_and_with_one_endpoint_to_scrape() {
    let world = World::new();
    world.write(
        "t.yaml",
        "target: http://127.0.0.1:1\nsecrets: { a: { env: NO_SUCH_VARIABLE }, b: { file: none.txt } }\n\
         observe: { scrape: { url: /metrics, bearer: '${secrets.a}' } }\n\
         workflows: { w: { load: once, steps: [ { get: '/?key=${secrets.b}' } ] } }\n",
    );

    let checked = world.run(["validate", "t.yaml"]);

    checked.expect(0);
    assert!(checked.stdout.contains("valid, with 2 warnings"), "{checked}");
    world.run(["run", "t.yaml"]).refuses(104, &["NO_SUCH_VARIABLE", "none.txt"]);
}

#[needs(
    "chromium",
    "node",
    "npm:playwright-core",
    "python:fastapi",
    "python:prometheus_client",
    "python:uvicorn"
)]
#[test]
fn the_page_of_a_running_test_has_the_metrics_of_its_target() {
    let world = World::new();
    let (pool, (control, _workers)) = (Application::pool(&world, "10", "20"), world.system(1));
    let observe = "secrets: { token: { file: token } }\nobserve: { scrape: { url: /metrics, bearer: '${secrets.token}' } }";
    world.write("token", PASSWORD);
    let file = world.write("t.yaml", test_of(&pool, "{ rate: 20/s, duration: 10m }", observe));
    let job = world.submit(&control, &file);

    let page = format!("http://{}/run.html?run={job}", control.api);
    expect_shown(&world, &page, &["● running", " (Python)</"]);

    world.run(["cancel", &job, "--gate", &control.api]).expect(0);
}
