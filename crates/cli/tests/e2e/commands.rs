//! Every command in the help, called as users call it.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;

use hyperscale_testkit::{Process, WITHIN, World, free_addresses};
use serde_json::Value;

/// The commands whose happy path is tested here, in another module, or in `testing/e2e`.
const CALLED: [&str; 35] = [
    "baseline",
    "delete",
    "browser",
    "capacity",
    "run",
    "demo",
    "target",
    "serve",
    "gate",
    "manager",
    "worker",
    "cert",
    "submit",
    "jobs",
    "k6",
    "locust",
    "status",
    "watch",
    "cancel",
    "results",
    "history",
    "reference",
    "validate",
    "schema",
    "help",
    "nodes",
    "new",
    "import",
    "record",
    "compare",
    "completions",
    "plan",
    "ping",
    "playground",
    "cluster",
];

#[test]
fn every_command_of_the_help_is_called_by_a_test() {
    let world = World::new();

    let help = world.run(["--help"]);

    help.expect(0);
    let listed = (help.stdout.lines())
        .skip_while(|line| *line != "Commands:")
        .skip(1)
        .take_while(|line| *line != "Options:")
        .filter_map(|line| line.strip_prefix("  ")?.split(' ').next().map(str::to_owned))
        .chain(["help".to_owned()])
        .collect::<BTreeSet<_>>();
    let called = CALLED.map(str::to_owned).into_iter().collect();
    assert_eq!(listed, called, "a command came or went: test it, and say so here");
    for name in &listed {
        let help = world.run(["help", name]);
        help.expect(0);
        assert!(help.stdout.contains("Usage:"), "{help}");
    }
}

#[test]
fn a_run_against_a_url_needs_no_file() {
    let world = World::new();
    let target = world.target();
    let url = target.url("/echo");

    let run = world.run([
        "run", &url, "-n", "50", "-c", "5", "-m", "post", "-b", "hello", "-H", "x-a: b", "--quiet",
    ]);

    run.expect(0);
    assert_eq!(target.counted().requests, 50);
    assert_eq!(run.stderr, "", "quiet is quiet");
}

const LOGIN: &str = "workflows:
  main:
    load: { vus: 5, duration: 60s }
    steps:
      - name: login
        get: /json
        headers: { authorization: Bearer hunter22 }
        check: [ status == 201 ]
      - log: the token is ${secrets.TOKEN}
";

#[test]
fn debugging_shows_each_request_once_with_its_response_and_why_it_failed() {
    let world = World::new();
    let target = world.target();
    let text =
        format!("target: {}\nsecrets: {{ TOKEN: {{ env: TOKEN }} }}\n{LOGIN}", target.url(""));
    let file = world.write("test.yaml", text);
    let mut command = world.command();
    command.arg("run").arg(&file).arg("--debug").env("TOKEN", "abcdefgh");

    let debug = Process::start(&mut command).end(WITHIN);

    debug.expect(99); // All requests have failed.
    assert_eq!(target.counted().requests, 1, "one VU, one iteration");
    for part in [
        "✗ main/login  check_failed",
        "> GET /json HTTP/1.1",
        "> authorization: Bearer ***",
        "< HTTP/1.1 200 ",
        "✗ check status == 201",
        "log main: the token is ***",
    ] {
        assert!(debug.stdout.contains(part), "`{part}` is missing: {debug}");
    }
    assert!(debug.stderr.contains("1 of 1 requests failed: main/login"), "{debug}");
}

#[test]
fn lines_of_log_steps_are_shown_without_those_of_the_cluster() {
    let world = World::new();
    let text = "workflows: { main: { load: once, steps: [ { log: \"hello ${vu.id}\" } ] } }";

    let run = world.run([OsStr::new("run"), world.write("test.yaml", text).as_os_str()]);

    assert!(run.stderr.lines().any(|line| line == "log main: hello 1"), "{run}");
    assert!(!run.stderr.contains("INFO"), "{run}");
}

#[test]
fn an_unreachable_target_stops_the_test_before_it_begins() {
    let world = World::new();
    let unused_address = free_addresses(1).remove(0);

    let stopped = world.run(["run", &unused_address, "-d", "1"]);
    let forced = world.run(["run", &unused_address, "-n", "3", "--force", "--quiet"]);

    stopped.refuses(114, &[&unused_address, "refused", "--force"]);
    forced.expect(99); // All requests have failed.
    assert!(forced.stdout.contains("Connection refused      3 "), "{forced}");
}

#[test]
fn local_runs_are_listed_and_opened_again() {
    let world = World::new();
    let target = world.target();
    let run = world.run(["run", &target.address, "-n", "7", "--out", "json=-"]);
    run.expect(0);
    let summary: Value = serde_json::from_str(&run.stdout).unwrap();
    assert!(run.stderr.contains("Requests      7 "), "the summary is for people: {run}");
    let job = summary["job"].as_str().unwrap();

    let history = world.run(["history"]);
    let results = world.run(["results", job, "--out", "html=again.html"]);

    history.expect(0);
    assert!(history.stdout.starts_with(job) && history.stdout.contains("7 requests"), "{history}");
    results.expect(0);
    assert!(results.stdout.contains("Requests      7 "), "{results}");
    assert!(world.path("again.html").exists());
}

#[test]
fn a_test_can_come_from_standard_input() {
    let world = World::new();
    let target = world.target();
    let text = format!(
        "target: {}\nworkflows: {{ main: {{ load: once, steps: [ {{ get: / }} ] }} }}\n",
        target.url("")
    );
    let input = File::open(world.write("test.yaml", text)).unwrap();

    let run =
        Process::start_with_input(world.command().args(["run", "-"]), input.into()).end(WITHIN);

    run.expect(0);
    assert_eq!(target.counted().requests, 1);
}

#[test]
fn a_target_with_tls_is_trusted_by_its_certificate() {
    let world = World::new();
    let target = world.start(["target", "--tls", "--tls-ca", "ca.pem", "--listen", "127.0.0.1:0"]);
    let address = target.announced("listening on https://");
    let test = format!(
        "target: https://{address}\ndefaults: {{ tls: {{ ca: ca.pem }} }}\nworkflows: {{ main: \
         {{ load: {{ vus: 2, iterations: 10 }}, steps: [ {{ get: / }} ] }} }}\n"
    );

    let (trusted, summary) = world.run_test(&world.write("test.yaml", test), &[]);
    let url = format!("https://{address}/");
    let refused = world.run(["run", &url, "-n", "3"]);
    let forced = world.run(["run", &url, "-n", "3", "--force"]);
    let blind = world.run(["run", &url, "-n", "3", "--insecure"]);

    trusted.expect(0);
    assert_eq!(summary["totals"]["outcomes"]["ok"], 20);
    blind.expect(0);
    refused.refuses(114, &["unknown authority", "--insecure", "--force"]);
    forced.expect(99);
    assert!(
        forced.stdout.contains("unknown authority") && forced.stdout.contains(" 3  100.0 %"),
        "{forced}"
    );
}

#[cfg(unix)]
#[test]
fn a_target_ends_with_0_on_sigterm() {
    use hyperscale_system::process::{Signal, send_signal};

    let world = World::new();
    let target = world.start(["target", "--tls", "--tls-ca", "ca.pem", "--listen", "127.0.0.1:0"]);
    let url = format!("https://{}/", target.announced("listening on https://"));
    world.run(["run", &url, "-n", "1", "--insecure"]).expect(0);

    send_signal(target.id(), Signal::Terminate).unwrap();

    target.end(WITHIN).expect(0);
}

#[test]
fn an_error_names_the_command_that_explains_it() {
    let world = World::new();
    let text = "workflows: { a: { load: { vus: 1 }, steps: [ { get: / } ] } }\n";
    let invalid = world.run([OsStr::new("validate"), world.write("a.yaml", text).as_os_str()]);
    let hint = invalid.stderr.split("see `hyperscale reference ").nth(1);
    let topic = hint.and_then(|rest| rest.split('`').next());
    let topic = topic.unwrap_or_else(|| panic!("no hint: {invalid}"));

    let reference = world.run(["reference", topic]);

    reference.expect(0);
    assert!(reference.stdout.starts_with("## "), "{reference}");
    world.run(["reference", "loda"]).refuses(104, &["loda", "load"]);
}

#[test]
fn validate_and_schema_check_files() {
    let world = World::new();
    let file = world.write(
        "test.yaml",
        "target: http://127.0.0.1:1\nworkflows: { a: { load: { vus: 1, duration: 1s }, \
         steps: [ { get: / } ] } }\n",
    );

    let valid = world.run([OsStr::new("validate"), file.as_os_str()]);
    let schema = world.run(["schema"]);

    valid.expect(0);
    let counts = "valid (1 workflow, 1 step, 0 thresholds)";
    assert!(valid.stdout.contains(counts), "{valid}");
    schema.expect(0);
    let schema: Value = serde_json::from_str(&schema.stdout).unwrap();
    assert!(schema["$schema"].is_string(), "{schema}");
    assert!(schema.to_string().contains("\"workflows\""), "{schema}");
}

#[test]
fn a_new_test_is_valid_planned_and_never_overwritten() {
    let world = World::new();

    let made = world.run(["new", "smallest", "--out", "first.yaml"]);
    let again = world.run(["new", "smallest", "--out", "first.yaml"]);
    let valid = world.run(["validate", "first.yaml"]);
    let plan = world.run(["plan", "first.yaml", "--output", "json"]);
    let completions = world.run(["completions", "bash"]);

    made.expect(0);
    again.refuses(113, &["first.yaml"]);
    valid.expect(0);
    plan.expect(0);
    let plan: Value = serde_json::from_str(&plan.stdout).unwrap();
    assert!(plan["workflows"][0]["name"].is_string(), "{plan}");
    completions.expect(0);
    assert!(completions.stdout.contains("hyperscale"), "{completions}");
}

#[test]
fn a_ping_shows_one_request_in_every_detail() {
    let world = World::new();
    let target = world.target();
    let unused_address = free_addresses(1).remove(0);

    let answered = world.run(["ping", &target.url("/json")]);
    let refused = world.run(["ping", &format!("http://{unused_address}/")]);

    answered.expect(0);
    for shown in ["127.0.0.1", "200", "content-type"] {
        assert!(answered.stdout.contains(shown), "{shown}: {answered}");
    }
    assert_eq!(target.counted().requests, 1);
    refused.refuses(114, &[&unused_address]);
}

#[test]
fn a_test_names_its_outputs_and_the_command_line_overrides_them() {
    let world = World::new();
    let target = world.target();
    let text = format!(
        "target: {}\noutputs: [ {{ json: own.json }}, {{ csv: own.csv }} ]\n\
         workflows: {{ main: {{ load: once, steps: [ {{ get: / }} ] }} }}\n",
        target.url("")
    );
    let file = world.write("outputs.yaml", text);

    let run = world.run([
        OsStr::new("run"),
        file.as_os_str(),
        OsStr::new("--out"),
        OsStr::new("json=given.json"),
    ]);

    run.expect(0);
    let written = ["given.json", "own.csv", "own.json"].map(|name| world.path(name).exists());
    assert_eq!(written, [true, true, false]);
}

#[test]
fn the_summary_has_the_vus_that_ran() {
    let world = World::new();
    let target = world.target();
    let test = "workflows: { w: { load: { vus: 3, duration: 2s }, steps: [ { get: / }, { pause: 100ms } ] } }";
    let test = world.write("test.yaml", format!("target: {}\n{test}", target.url("")));

    let (_, summary) = world.run_test(&test, &["--cores", "1"]);

    let mut metrics = summary["metrics"].as_array().unwrap().iter();
    let vus = &metrics.find(|metric| metric["name"] == "vus").unwrap()["values"];
    assert_eq!(vus["max"], 3, "{vus}");
    assert!(vus["avg"].as_f64().is_some_and(|mean| mean > 1.0 && mean <= 3.0), "{vus}");
}

#[test]
fn an_unknown_command_ends_with_104() {
    World::new().run(["frobnicate"]).refuses(104, &["frobnicate"]);
}

#[test]
fn the_practice_server_names_the_flag_for_another_port() {
    let world = World::new();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();

    let ended = world.run(["target", "--listen", &address]);

    ended.refuses(106, &[&address, "--listen"]);
}

#[cfg(not(feature = "http3"))]
#[test]
fn a_local_run_that_needs_a_missing_feature_is_refused_before_it_starts() {
    let world = World::new();
    let test = "
target: https://127.0.0.1:9
defaults:
  http: { version: 3 }
workflows:
  w:
    load: { vus: 1, iterations: 1 }
    steps:
      - get: /";
    world.write("test.yaml", test);

    let ended = world.run(["run", "test.yaml"]);

    ended.refuses(104, &["lacks the feature `http3`", "--features http3"]);
}
