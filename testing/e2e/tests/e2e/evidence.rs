//! A threshold passes only on evidence: requests that never finished, or were never sent, count
//! too.

use std::process::Command;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, Process, WITHIN, World, get_json, missing, read_json};
use serde_json::Value;

const UNRELIABLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/servers/unreliable.py");

/// 20 iterations. Each has at least 1.5 s before it is cut.
const STEADY: &str = "load: { rate: 10/s, duration: 2s, max_vus: 50 }, graceful_stop: 1500ms";
/// 30 iterations, none of which is cut.
const LONGER: &str = "load: { rate: 10/s, duration: 3s, max_vus: 50 }";

/// A world with a server that misbehaves on request. Runs have the default of `max_missing`.
struct Lab {
    _server: Process,
    address: String,
    world: World,
}

/// A run that has started. Several run at once, each with its own paths at the server.
struct Running {
    name: String,
    process: Process,
}

struct Report {
    ended: Ended,
    summary: Value,
    junit: String,
}

impl Lab {
    fn new() -> Self {
        let world = World::new();
        let server = Process::start(world.of("python3").arg(UNRELIABLE));
        let address = format!("127.0.0.1:{}", server.announced("listening on"));
        Self { _server: server, address, world }
    }

    /// Writes a test with the workflow `main`, and returns its file name. `top` has further lines.
    fn write(&self, name: &str, keys: &str, steps: &str, top: &str) -> String {
        let workflows = format!("workflows: {{ main: {{ {keys}, steps: [ {steps} ] }} }}");
        self.write_whole(name, &format!("{workflows}\n{top}"))
    }

    fn write_whole(&self, name: &str, text: &str) -> String {
        let file = format!("{name}.yaml");
        self.world.write(&file, format!("target: http://{}\n{text}\n", self.address));
        file
    }

    fn start(&self, name: &str, keys: &str, steps: &str, top: &str) -> Running {
        self.start_file(&self.write(name, keys, steps, top), &[])
    }

    fn start_script(&self, name: &str, options: &str, body: &str) -> Running {
        let file = format!("{name}.js");
        let text = format!(
            "import http from 'k6/http'; import {{ check }} from 'k6';\n\
             const T = 'http://{}';\n\
             export const options = {{ {options} }};\n\
             export default function () {{ {body} }}\n",
            self.address
        );
        self.world.write(&file, text);
        self.start_file(&file, &[])
    }

    fn start_file(&self, file: &str, more: &[&str]) -> Running {
        let mut command = self.world.command();
        command.args(["run", file]).args(more);
        self.start_command(file, command)
    }

    /// The summary is written to `NAME.json`.
    fn start_command(&self, name: &str, mut command: Command) -> Running {
        command.arg("--out").arg(format!("json={name}.json"));
        command.arg("--out").arg(format!("junit={name}.xml"));
        command.env("XDG_STATE_HOME", self.world.path(&format!("state-{name}")));
        Running { name: name.to_owned(), process: Process::start(&mut command) }
    }

    #[track_caller]
    fn end(&self, running: Running) -> Report {
        let Running { name, process } = running;
        let ended = process.end(WITHIN);
        ended.expect_no_panic();
        let path = self.world.path(&format!("{name}.json"));
        assert!(path.exists(), "{name} wrote no summary: {ended}");
        let junit = std::fs::read_to_string(self.world.path(&format!("{name}.xml"))).unwrap();
        let objects = junit.contains("<failure") || junit.contains("<error");
        assert_eq!(objects, !ended.status.success(), "{junit}\n{ended}");
        Report { ended, summary: read_json(&path), junit }
    }

    /// The server's number of `requests` or of `affected` requests for a path. It is never 0.
    #[track_caller]
    fn counted(&self, path: &str, what: &str) -> u64 {
        let counts = get_json(&self.address, "/counts").unwrap();
        let count = counts[path][what].as_u64().unwrap_or(0);
        assert!(count > 0, "{path} has no {what}: {counts}");
        count
    }
}

impl Report {
    #[track_caller]
    fn threshold(&self, expression: &str) -> &Value {
        let all = self.summary["thresholds"].as_array().unwrap();
        let found = all.iter().find(|it| it["expression"] == expression);
        assert!(found.is_some(), "`{expression}` is not among {all:?}");
        found.unwrap()
    }

    /// `held`, `failed`, or `not judged`.
    #[track_caller]
    fn expect_threshold(&self, expression: &str, expected: &str) {
        let threshold = self.threshold(expression);
        let state = match (threshold["passed"].as_bool(), threshold["not_judged"].as_str()) {
            (Some(true), None) => "held",
            (Some(false), None) => "failed",
            (Some(false), Some(reason)) if !reason.is_empty() => "not judged",
            _ => "contradictory",
        };
        assert_eq!(state, expected, "{threshold}\n{}", self.ended);
    }

    #[track_caller]
    fn value(&self, expression: &str) -> f64 {
        let value = self.threshold(expression)["value"].as_f64();
        assert!(value.is_some(), "`{expression}` has no value: {}", self.ended);
        value.unwrap()
    }

    #[track_caller]
    fn expect_total(&self, name: &str, expected: u64) {
        let totals = &self.summary["totals"];
        assert_eq!(totals[name].as_u64(), Some(expected), "{name} in {totals}\n{}", self.ended);
    }

    /// One line of the terminal has all these parts.
    #[track_caller]
    fn expect_line(&self, parts: &[&str]) {
        let mut lines = self.ended.stdout.lines().chain(self.ended.stderr.lines());
        let is_shown = lines.any(|line| parts.iter().all(|part| line.contains(*part)));
        assert!(is_shown, "no line has {parts:?}: {}", self.ended);
    }

    #[track_caller]
    fn expect_no_pass(&self) {
        assert!(matches!(self.ended.status.code(), Some(99 | 115)), "{}", self.ended);
    }
}

#[needs("python3")]
#[test]
fn a_cut_retry_has_its_last_outcome() {
    let lab = Lab::new();
    let cases = [
        ("hang", "timeout: 500ms, retry: { times: 20, backoff: 10ms }"),
        ("error", "retry: { times: 5, backoff: 2s }"),
    ];
    let runs = cases.map(|(action, keys)| {
        let id = "${vu.id}-${vu.iteration}";
        let step = format!("{{ get: '/{action}?do={action}&from=8&id={id}', {keys} }}");
        (action, lab.start(action, STEADY, &step, "thresholds: [ failed < 1% ]"))
    });

    for (action, run) in runs {
        let report = lab.end(run);
        report.ended.expect(99);
        report.expect_total("failed", lab.counted(&format!("/{action}"), "affected"));
        report.expect_total("requests", lab.counted(&format!("/{action}"), "requests"));
    }
}

#[needs("python3")]
#[test]
fn an_unanswered_request_is_as_slow_as_its_age_and_of_unknown_outcome() {
    let lab = Lab::new();
    let hanging = |path: &str| format!("{{ get: '/{path}?do=hang&from=8', timeout: 60s }}");
    let (both, failed) =
        ("thresholds: [ latency.max < 1s, failed < 1% ]", "thresholds: [ failed < 1% ]");
    let timed = lab.start("timed", STEADY, &hanging("timed"), both);
    let strict = lab.start("strict", STEADY, &hanging("strict"), failed);
    let file = lab.write("allowed", STEADY, &hanging("allowed"), failed);
    let allowed = lab.start_file(&file, &["--max-missing", "100%"]);
    let silent = lab.start(
        "silent",
        STEADY,
        "{ get: /cart }, { name: pay, get: '/pay?do=hang' }",
        "thresholds: [ 'failed{step=main/pay} < 1%' ]",
    );

    let timed = lab.end(timed);
    timed.ended.expect(99);
    timed.expect_threshold("latency.max < 1s", "failed");
    timed.expect_threshold("failed < 1%", "not judged");
    timed.expect_total("unanswered", lab.counted("/timed", "affected"));
    timed.expect_line(&["unanswered"]);
    lab.end(strict).ended.expect(115);
    let allowed = lab.end(allowed);
    allowed.ended.expect(0);
    allowed.expect_total("unanswered", lab.counted("/allowed", "affected"));
    lab.end(silent).ended.expect(115);
}

#[needs("python3")]
#[test]
fn iterations_and_logins_that_never_end_count() {
    let lab = Lab::new();
    let polling = lab.start(
        "polling",
        STEADY,
        "{ get: '/order?do=pending&from=8', capture: { ready: { json: $.ready } } }, \
         { while: { condition: '!ready', steps: [ { get: /state }, { pause: 400ms } ] } }",
        "thresholds: [ iteration_duration.p95 < 1s ]",
    );
    let logins = lab.start(
        "logins",
        "load: { vus: 4, duration: 2s }, graceful_stop: 500ms, \
         each_vu: { setup: [ { get: '/login?do=hang&from=1' } ] }",
        "{ get: /home }, { pause: 100ms }",
        "thresholds: [ latency.p90 < 1s ]",
    );

    let polling = lab.end(polling);
    polling.ended.expect(99);
    polling.expect_threshold("iteration_duration.p95 < 1s", "failed");
    let logins = lab.end(logins);
    logins.expect_no_pass();
    let account = &logins.summary["account"][0];
    assert!(account["missing"].as_f64().unwrap() > 0.0, "{account}");
}

#[needs("python3")]
#[test]
fn a_request_belongs_to_the_time_at_which_it_was_due() {
    let lab = Lab::new();
    // The peak has the requests 5 to 24. Those that hang time out after it.
    let peak = lab.start(
        "peak",
        "load: { start_rate: 5/s, max_vus: 50, stages: [ { hold: 1s }, { to: 20/s, over: 0s }, \
         { hold: 1s }, { to: 5/s, over: 0s }, { hold: 1s } ] }",
        "{ get: '/peak?do=hang&from=12&to=24', timeout: 2s }",
        "thresholds: [ { expect: latency.p95 < 1s, during: 1s..2s }, \
         { expect: failed < 1%, during: 1s..2s } ]",
    );
    let warm_up = lab.start(
        "warm-up",
        LONGER,
        "{ get: '/warm-up?do=slow&ms=2200&to=5' }",
        "thresholds: [ { expect: latency.p95 < 1500ms, during: 2s..3s } ]",
    );
    let sent = lab.start(
        "sent",
        LONGER,
        "{ get: '/sent?do=hang&from=15', timeout: 2s }",
        "thresholds: [ { expect: requests.count >= 19, during: 1s..3s } ]",
    );

    let peak = lab.end(peak);
    peak.ended.expect(99);
    peak.expect_threshold("latency.p95 < 1s", "failed");
    peak.expect_threshold("failed < 1%", "failed");
    lab.end(warm_up).ended.expect(0);
    let sent = lab.end(sent);
    sent.expect_threshold("requests.count >= 19", "held");
    // One request is due at each edge of the range.
    assert!((19.0..=21.0).contains(&sent.value("requests.count >= 19")), "{}", sent.ended);
}

#[needs("python3")]
#[test]
fn an_incomplete_response_fails_its_checks_and_enters_all_timings() {
    let lab = Lab::new();
    let cases = [
        ("truncated", "{ get: '/a?do=truncate&every=2', check: status == 200 }", "checks > 99%"),
        (
            "late",
            "{ get: '/b?do=hang&every=2', timeout: 1s, \
             check: { expect: latency < 900ms, warn: true } }",
            "checks > 99%",
        ),
        ("first-byte", "{ get: '/c?do=hang&every=2', timeout: 1s }", "first_byte.p95 < 900ms"),
        (
            "slow-after-redirect",
            "{ get: '/e?do=redirect&location=/f%3Fdo%3Dslow%26ms%3D950' }",
            "first_byte.p95 < 900ms",
        ),
        (
            "hang-after-redirect",
            "{ get: '/g?do=redirect&every=2&location=/h%3Fdo%3Dhang', timeout: 1s }",
            "first_byte.p95 < 900ms",
        ),
    ];
    let runs = cases.map(|(name, step, threshold)| {
        (threshold, lab.start(name, STEADY, step, &format!("thresholds: [ {threshold} ]")))
    });
    let custom = lab.start(
        "custom",
        STEADY,
        "{ get: '/d?do=hang&every=2', timeout: 1s, capture: { code: { status: true } } }, \
         { record: { good: code == 200 } }",
        "metrics: { good: rate }\nthresholds: [ good > 99% ]",
    );

    for (threshold, run) in runs {
        let report = lab.end(run);
        report.ended.expect(99);
        report.expect_threshold(threshold, "failed");
    }
    lab.end(custom).expect_no_pass();
}

#[needs("python3")]
#[test]
fn failures_that_no_threshold_selects_fail_the_test() {
    let lab = Lab::new();
    let latency = "thresholds: [ latency.p95 < 5s ]";
    let all = lab.start(
        "all",
        STEADY,
        "{ get: '/all?do=error' }, { name: rare, get: /rare, when: vu.id < 0 }",
        "thresholds: [ 'failed.count{step=main/rare} < 1' ]",
    );
    let most = lab.start("most", STEADY, "{ get: '/most?do=error&from=1' }", latency);
    let good = format!("good: {{ {STEADY}, steps: [ {{ get: /good }} ] }}");
    let bad = format!("bad: {{ {STEADY}, steps: [ {{ get: '/bad?do=error' }} ] }}");
    let file = lab.write_whole("workflow", &format!("workflows: {{ {good}, {bad} }}\n{latency}"));
    let workflow = lab.start_file(&file, &[]);

    for run in [all, most, workflow] {
        let ended = lab.end(run).ended;
        ended.expect(99);
        assert!(ended.stdout.lines().next().unwrap().contains("to allow that, add"), "{ended}");
    }
}

#[needs("python3")]
#[test]
fn the_terminal_names_steps_that_never_ran_and_counts_redirects() {
    let lab = Lab::new();
    let branch = lab.start(
        "branch",
        STEADY,
        "{ get: /a }, { if: { condition: vu.id < 0, then: [ { name: refund, get: /b } ] } }",
        "thresholds: [ failed < 1% ]",
    );
    let listed = lab.start(
        "listed",
        STEADY,
        "{ name: buy, get: /a }, { name: refund, get: /b, when: vu.id < 0 }",
        "thresholds: [ { expect: latency.p95 < 5s, step: [ main/buy, main/refund ] } ]",
    );
    let step = "{ get: '/account?do=redirect&from=3' }";
    let redirected = lab.start("login", STEADY, step, "thresholds: [ failed < 1% ]");

    for run in [branch, listed] {
        lab.end(run).expect_line(&["never ran", "refund"]);
    }
    let redirected = lab.end(redirected);
    let count = lab.counted("/sign-in", "requests");
    redirected.expect_total("redirected", count);
    redirected.expect_line(&["redirected", count.to_string().as_str()]);
}

#[needs("python3")]
#[test]
fn outputs_show_the_values_that_were_judged() {
    let lab = Lab::new();
    let unjudged = lab.start(
        "unjudged",
        STEADY,
        "{ get: '/a?do=empty&every=2', check: 'json(\"$.ready\") == true' }",
        "thresholds: [ latency.p95 < 5s ]",
    );
    let captures = lab.start(
        "captures",
        STEADY,
        "{ get: '/b?do=empty&every=2', capture: { ready: { json: $.ready } } }, { get: /c }",
        "thresholds: [ failed_iterations < 1% ]",
    );
    let small = lab.start(
        "small",
        "load: { vus: 4, total: 2500 }",
        "{ get: '/d?do=error&to=1' }",
        "thresholds: [ failed < 0.01% ]",
    );
    let counter = lab.start(
        "counter",
        "load: { vus: 1, iterations: 2 }",
        "{ get: /e }, { when: vu.id < 0, record: { n: '1' } }",
        "metrics: { n: counter }\nthresholds: [ n.count < 5 ]",
    );

    let unjudged = lab.end(unjudged);
    unjudged.ended.expect(99);
    unjudged.expect_total("failed", lab.counted("/a", "affected"));
    assert!(unjudged.junit.contains("50.0 % of the requests failed"), "{}", unjudged.junit);
    let captures = lab.end(captures);
    assert!(
        (0.45..=0.55).contains(&captures.value("failed_iterations < 1%")),
        "{}",
        captures.ended
    );
    lab.end(small).expect_line(&["failed < 0.01%", "0.04 %"]);
    let counter = lab.end(counter);
    counter.ended.expect(0);
    assert_eq!(counter.threshold("n.count < 5")["value"].as_f64(), Some(0.0), "{}", counter.ended);
}

#[needs("python3")]
#[test]
fn scripts_do_not_pass_with_what_k6_overlooks() {
    let lab = Lab::new();
    let throwing = lab.start_script(
        "throwing",
        "iterations: 2, thresholds: { checks: ['rate>=0.9'] }",
        "check(http.get(T + '/a').json().order.id, { known: (id) => id > 0 });",
    );
    let hanging = lab.start_script(
        "hanging",
        "thresholds: { http_req_failed: ['rate<0.01'], http_req_duration: ['max<2000'] }, \
         scenarios: { main: { executor: 'constant-arrival-rate', rate: 10, duration: '2s', \
         preAllocatedVUs: 20, gracefulStop: '1500ms' } }",
        "http.get(T + '/b?do=hang&from=8');",
    );

    for (run, code, warning) in [(throwing, 99, "no data"), (hanging, 115, "unanswered")] {
        let report = lab.end(run);
        report.ended.expect(code);
        report.expect_line(&[warning]);
    }
}

#[needs("python3")]
#[test]
fn a_run_with_unanswered_requests_is_not_as_good_as_its_baseline() {
    let lab = Lab::new();
    let load = "load: { rate: 50/s, duration: 2s, max_vus: 100 }, graceful_stop: 1500ms";
    let write = |name: &str, url: &str| {
        lab.write(name, load, &format!("{{ name: list, get: '{url}' }}"), "name: shop")
    };
    lab.end(lab.start_file(&write("before", "/list?do=slow&ms=100"), &[])).ended.expect(0);

    // The responses that do arrive are faster than in the baseline.
    let file = write("after", "/list?do=hang&every=2");
    let after = lab.end(lab.start_file(&file, &["--baseline=before.yaml.json"]));

    after.expect_no_pass();
}

#[needs("python3")]
#[test]
fn requests_without_a_descriptor_are_missing_load_and_not_failures() {
    let lab = Lab::new();
    let file = lab.write(
        "descriptors",
        "load: { vus: 150, iterations: 2 }",
        "{ get: '/a?do=slow&ms=1000' }",
        "thresholds: [ latency.p95 < 9s ]",
    );
    // Without `-S`, the hard limit is lowered too, so that the process cannot raise its limit.
    let mut command = lab.world.shell("ulimit -n 64 && exec \"$0\" \"$@\"");
    command.args(["run", file.as_str(), "--cores", "1"]);

    let report = lab.end(lab.start_command(&file, command));

    report.ended.expect(115);
    report.expect_total("failed", 0);
    let account = &report.summary["account"][0];
    assert!(missing(account, "no_descriptors") > 0.0, "{account}");
    assert!(report.ended.stdout.contains("\n Generator "), "{}", report.ended);
}

#[needs("python3")]
#[test]
fn requests_that_a_worker_may_not_send_are_missing_load() {
    let lab = Lab::new();
    let control = lab.world.control();
    let denying = ["--cores", "1", "--deny-target", lab.address.as_str()];
    let _workers = [lab.world.worker(&control), lab.world.worker_with(&control, &denying)];
    control.until_free(2);
    let keys = "load: { rate: 20/s, duration: 3s }, cores: 2";
    let file = lab.write("denied", keys, "{ get: /a }", "thresholds: [ latency.p95 < 5s ]");
    let mut command = lab.world.command();
    command.args(["submit", file.as_str(), "--watch", "--gate", control.api.as_str()]);
    command.env("HYPERSCALE_TOKEN", hyperscale_testkit::local_token(&control.api).unwrap());

    let report = lab.end(lab.start_command(&file, command));

    report.ended.expect(115);
    report.expect_total("requests", lab.counted("/a", "requests"));
    let account = &report.summary["account"][0];
    assert!(missing(account, "target_denied") > 0.0, "{account}");
}
