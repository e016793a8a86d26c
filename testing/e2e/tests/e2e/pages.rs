//! The web pages in a real browser.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, local_token};

pub(crate) fn chromium() -> PathBuf {
    let paths = std::env::var_os("PATH").unwrap();
    let mut paths = std::env::split_paths(&paths).map(|path| path.join("chromium"));
    paths.find(|path| path.is_file()).unwrap_or_else(|| panic!("chromium is not in PATH"))
}

pub(crate) fn node(world: &World) -> Command {
    let mut command = world.of("node");
    command.env("NODE_PATH", concat!(env!("CARGO_MANIFEST_DIR"), "/../../.ci/node/node_modules"));
    command
}

pub(crate) fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/cli/tests/browser").join(name)
}

#[needs("chromium", "node", "npm:axe-core", "npm:playwright-core")]
#[test]
fn a_browser_shows_how_a_run_went() {
    let world = World::new();
    let target = world.target();
    let (control, _workers) = world.system(1);
    let text = format!(
        "name: browsed\ntarget: {}\nthresholds: [ failed < 1%, latency.p95 < 9s ]\nworkflows:\n  main:\n    \
         load: {{ rate: 50/s, duration: 2s }}\n    steps: [ {{ name: home, get: / }} ]\n",
        target.url("")
    );
    let file = world.write("browsed.yaml", text);
    let jobs = [(); 2].map(|()| {
        let job = world.submit(&control, &file);
        control.until_ended(&job);
        job
    });
    let job = &jobs[1];
    let report = ["results", job, "--gate", &control.api, "--out", "html=report.html"];
    world.run(report).expect(0);

    let run = ["✓ Passed", "both thresholds passed", "main/home", "<dd>100</dd>", "<canvas"];
    let link = format!("run.html?run={job}");
    let pages: [(String, &[&str]); 5] = [
        (String::new(), &[&link, "✓", "browsed", "0 of 2 runs failed"]),
        (format!("run.html?run={job}"), &run),
        (format!("compare.html?after={job}"), &["first run", " of main/home", "<canvas"]),
        ("new.html?from=browsed".to_owned(), &["✓ Ready: 100 requests", "enough to start now"]),
        (world.path("report.html").display().to_string(), &run),
    ];
    for (page, parts) in pages {
        let is_file = page.starts_with('/');
        let address = if is_file {
            format!("file://{page}")
        } else {
            format!("http://{}/{page}", control.api)
        };
        expect_shown(&world, &address, parts);
    }
}

#[needs("chromium", "node", "npm:axe-core", "npm:playwright-core")]
#[test]
fn a_report_shows_the_old_build() {
    let world = World::quiet();
    let build =
        |delay_ms| MockServer::http(move |_| Response::ok().delay(Duration::from_millis(delay_ms)));
    let (old, new) = (build(20), build(120));
    let line = format!(
        "run {} --rate 20/s --duration 3s --against {} --tolerance 50%,20ms -o html=report.html",
        new.url(),
        old.url()
    );

    world.run(line.split_whitespace()).expect(99);

    let page = format!("file://{}", world.path("report.html").display());
    expect_shown(&world, &page, &["Old build</h2>", "old p95"]);
}

#[needs("chromium", "node", "npm:axe-core", "npm:playwright-core")]
#[test]
fn a_report_shows_compressed_data() {
    use std::io::Write as _;

    use base64::Engine as _;

    let world = World::new();
    let target = world.target();
    let load = ["--vus", "1", "--iterations", "37"];
    world
        .run([&["run", &target.url("/"), "--out", "html=plain.html"], &load[..]].concat())
        .expect(0);

    // A test that is large enough for this form would take minutes.
    let plain = std::fs::read_to_string(world.path("plain.html")).unwrap();
    let (head, rest) = plain.split_once(r#"application/json" id="messages">"#).unwrap();
    let (data, tail) = rest.split_once("</script>").unwrap();
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(data.as_bytes()).unwrap();
    let data = base64::engine::general_purpose::STANDARD.encode(encoder.finish().unwrap());
    let compressed = format!(r#"{head}application/gzip" id="messages">{data}</script>{tail}"#);
    world.write("compressed.html", compressed);

    let address = format!("file://{}", world.path("compressed.html").display());
    expect_shown(&world, &address, &["the test has no thresholds", "<dd>37</dd>", "<canvas"]);
}

#[needs("chromium", "node", "npm:axe-core", "npm:playwright-core")]
#[test]
fn a_report_sorts_its_steps_expands_its_errors_and_clips_nothing() {
    let world = World::new();
    let target = world.target();
    let url = target.url("");
    let long_name = "personalized_recommendations_".repeat(2) + "list";
    let text = format!(
        "name: {long_name}
target: {url}
thresholds: [ 'failed{{step=shop/{long_name}}} < 1%' ]
workflows:
  shop:
    load: {{ vus: 1, iterations: 3 }}
    steps:
      - repeat: {{ times: 4, steps: [ {{ name: search, get: / }} ] }}
      - repeat: {{ times: 2, steps: [ {{ name: home, get: / }} ] }}
      - {{ name: {long_name}, get: /missing }}
"
    );
    world.write("long.yaml", text);
    world.run(["run", "long.yaml", "--out", "html=report.html"]).expect(99);

    let mut command = node(&world);
    command.arg(script("report.cjs")).arg(chromium()).arg(world.path("report.html"));

    play(&mut command);
}

#[cfg(unix)]
#[needs("chromium", "node", "npm:playwright-core")]
#[test]
fn run_again_asks_for_the_secrets_and_sends_the_same_requests() {
    use crate::repeating::{Case, Language};

    let world = World::new();
    let (control, _workers) = world.system(1);

    for seed in 0..4 {
        let case = Case::draw(&world, Language::Yaml, seed);
        let summary =
            case.run(&world, &["submit"], &["--watch", &format!("--gate={}", control.api)]);
        let first_count = case.request_count();

        let page =
            format!("http://{}/run.html?run={}", control.api, summary["job"].as_str().unwrap());
        let mut command = node(&world);
        command.arg(script("again.cjs")).arg(chromium()).args([
            signed_in(&page),
            case.target_url(),
            case.secrets_as_json().to_string(),
        ]);
        play(&mut command);

        case.expect_repetition(first_count);
    }
}

#[needs("chromium", "node", "npm:playwright-core")]
#[test]
fn the_page_of_a_running_job_has_its_errors() {
    let world = World::new();
    let target = world.target();
    let (control, _workers) = world.system(1);
    let text = format!(
        "target: {}
workflows:
  main:
    load: {{ rate: 5/s, duration: 10m }}
    steps: [ get: /, get: /missing ]
",
        target.url("")
    );

    let job = world.submit(&control, &world.write("errors.yaml", text));

    let page = format!("http://{}/run.html?run={job}", control.api);
    expect_shown(&world, &page, &["● running", "data-title=\"Error\">HTTP 404"]);
    world.run(["cancel", &job, "--gate", &control.api]).expect(0);
}

/// Runs a script of Playwright, whose log names the step that fails or hangs.
#[track_caller]
fn play(script: &mut Command) {
    Process::start(script.env("DEBUG", "pw:api")).end_unless_silent().expect(0);
}

/// Adds the local token to the address of a page, if a gate with one serves it.
fn signed_in(page: &str) -> String {
    let address = page.strip_prefix("http://").and_then(|rest| rest.split('/').next());
    match address.and_then(local_token) {
        Some(token) => format!("{page}#token={token}"),
        None => page.to_owned(),
    }
}

#[track_caller]
pub(crate) fn expect_shown(world: &World, page: &str, parts: &[&str]) {
    let mut command = node(world);
    command.arg(script("shows.cjs")).arg(chromium()).arg(signed_in(page)).args(parts);
    Process::start(&mut command).end(3 * WITHIN).expect(0);
}

/// Runs tests whose failures are not among their thresholds. `check` gets the words that the report
/// `failing.html` should show.
fn fail_without_thresholds(world: &World, check: impl Fn(&[&str])) {
    let target = world.target();
    let run = |workflows: &str, expected: &[&str]| {
        let thresholds = "thresholds: [ latency.p95 < 9s ]";
        let text = format!("target: {}\n{thresholds}\nworkflows:\n{workflows}", target.url(""));
        let file = world.write("failing.yaml", text);
        let run = world.run([
            OsStr::new("run"),
            file.as_os_str(),
            OsStr::new("--out"),
            OsStr::new("html=failing.html"),
        ]);
        run.expect(99);
        assert!(run.stdout.contains(expected[0]), "{run}");
        check(&expected[1..]);
    };
    let health = "  health: { load: { vus: 1, iterations: 3 }, steps: [ { get: / } ] }\n";
    let idle = "  main: { load: { vus: 1, iterations: 9 }, steps: [ { get: /, when: false } ] }\n";

    run(
        "  main: { load: { vus: 1, iterations: 3 }, steps: [ { get: /missing } ] }\n",
        &["FAILED: all 3 requests failed", "✗ Failed", "</span>: all 3 requests failed", "<canvas"],
    );
    run(
        &format!("{idle}{health}"),
        &["FAILED: workflow main sent no requests", "workflow main sent no requests", "<canvas"],
    );
    run(idle, &["FAILED: no request was sent", "✗ Failed", ": no request was sent"]);
}

#[test]
fn a_summary_says_that_all_requests_failed_or_none_was_sent() {
    let world = World::new();
    fail_without_thresholds(&world, |_| {
        std::fs::remove_file(world.path("failing.html")).unwrap();
    });
}

#[needs("chromium", "node", "npm:axe-core", "npm:playwright-core")]
#[test]
fn a_report_says_that_all_requests_failed_or_none_was_sent() {
    let world = World::new();
    let report = format!("file://{}", world.path("failing.html").display());
    fail_without_thresholds(&world, |words| expect_shown(&world, &report, words));
}

#[needs("chromium", "node", "npm:axe-core", "npm:playwright-core")]
#[test]
fn the_main_user_flows_work() {
    let world = World::new();
    let target = world.target();
    let (control, _workers) = world.system(1);
    let mut command = node(&world);
    command.arg(script("ways.cjs")).args([&control.api, &target.url("")]).arg(chromium());
    command.arg(local_token(&control.api).unwrap());

    play(&mut command);
}

#[needs("chromium", "node", "npm:axe-core", "npm:playwright-core")]
#[test]
fn a_phone_starts_scripts_and_tests_with_files_and_shows_a_lost_worker() {
    let world = World::new();
    let target = world.target();
    let control = world.control_with("127.0.0.1:0", "127.0.0.1:0", &["--max-vus", "50"]);
    let _worker = world.worker(&control);
    control.until_free(1);
    let mut command = node(&world);
    command.arg(script("uploads.cjs")).args([&control.api, &target.url("")]).arg(chromium());
    command.arg(local_token(&control.api).unwrap());

    play(&mut command);

    assert_eq!(target.counted().requests, 3 + 2);
}
