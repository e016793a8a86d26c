//! `--threshold`, `--workflow`, `--smoke`, and `--auth`, from the command line to the plan.

use std::ffi::OsString;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Parser as _;
use hyperscale_plan::Load;
use hyperscale_runner::exit::Failure;
use hyperscale_yaml::Compiled;

use crate::commands::{Args, Command};
use crate::console::usage::translate_k6_flags;

const SHOP: &str = "\
target: http://127.0.0.1
workflows:
  login:
    load: once
    steps: [ { get: /login } ]
  browse:
    after: login
    load: { vus: 50, duration: 30s }
    steps: [ { get: /products } ]
  buy:
    after: login
    start_after: 10s
    load: { rate: 5/s, duration: 30s }
    steps: [ { post: /orders }, { set: { order: 7 } } ]
    publish: [ order ]
  refund:
    after: buy
    load: once
    steps: [ { post: /refunds } ]
  logout:
    after: { any: [ browse, buy ] }
    load: once
    steps: [ { get: /logout } ]
thresholds:
  - failed < 1%
  - latency.p95{workflow=buy} < 1s
  - requests.rate > 100/s
";

const SCRIPT: &str = "\
import { check } from 'k6';
export const options = {
  scenarios: {
    browse: { executor: 'constant-vus', vus: 50, duration: '30s', exec: 'browse' },
    buy: { executor: 'constant-vus', vus: 5, duration: '30s', exec: 'buy' },
  },
  thresholds: { http_req_failed: ['rate<0.01'], 'http_reqs{scenario:buy}': ['count>9'] },
};
export function setup() {}
export function browse() { check(1, { ok: () => true }); }
export function buy() {}
";

fn compile(source: &str, flags: &[&str]) -> Result<Compiled, Failure> {
    let line = ["hyperscale", "run", source].iter().chain(flags).map(OsString::from).collect();
    let args = Args::try_parse_from(translate_k6_flags(line)).unwrap();
    let Command::Run(args) = args.command else { panic!("not run") };

    let test = super::load_test(source, &args.load)?;
    test.compiled.plan.validate().unwrap();
    Ok(test.compiled)
}

pub(super) fn compile_file(name: &str, text: &str, flags: &[&str]) -> Result<Compiled, Failure> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(name);
    std::fs::write(&path, text).unwrap();
    compile(path.to_str().unwrap(), flags)
}

fn shop(flags: &[&str]) -> Result<Compiled, Failure> {
    compile_file("shop.yaml", SHOP, flags)
}

fn script(flags: &[&str]) -> Result<Compiled, Failure> {
    compile_file("shop.js", SCRIPT, flags)
}

fn workflows(test: &Compiled) -> Vec<&str> {
    test.plan.workflows.iter().map(|workflow| workflow.name.as_str()).collect()
}

fn thresholds(test: &Compiled) -> Vec<&str> {
    test.plan.thresholds.iter().map(|threshold| threshold.expression.as_str()).collect()
}

#[test]
fn a_threshold_is_added_to_those_of_a_url_a_file_and_a_script() {
    let flags = ["--threshold", "latency.p95 <= 300ms"];

    for (test, own) in [(compile("http://a/", &flags), 0), (shop(&flags), 3), (script(&flags), 2)] {
        assert_eq!(thresholds(&test.unwrap())[own..], ["latency.p95 <= 300ms"]);
    }
}

#[test]
fn a_script_also_takes_thresholds_as_k6_writes_them() {
    for condition in [": p(95)<=500", "=p(95)<=500", ": ['p(95)<=500']"] {
        let text = format!("http_req_duration{{name:a}}{condition}");

        let test = script(&["--no-thresholds", "--threshold", &text]).unwrap();

        assert_eq!(thresholds(&test), ["http_req_duration{name:a}: p(95)<=500"]);
    }
}

#[test]
fn a_selected_workflow_keeps_its_dependencies_and_cleanup_and_takes_the_load_flags() {
    let test = shop(&["--workflow", "browse", "--vus", "3"]).unwrap();

    assert_eq!(test.plan.name, "shop (only browse)");
    assert_eq!(workflows(&test), ["login", "browse", "logout"]);
    assert_eq!(test.plan.workflows[1].load.vus_max(), 3);
    assert!(test.plan.workflows[2].after.any_end);
    assert_eq!(thresholds(&test), ["failed < 1%"]);
    let warnings: String = test.warnings.iter().map(ToString::to_string).collect();
    assert!(warnings.contains("< 1s`: it measures only `buy`"), "{warnings}");
    assert!(warnings.contains("> 100/s`: its minimum includes"), "{warnings}");
}

#[test]
fn a_selection_keeps_the_setup_and_the_teardown() {
    let text = format!("{SHOP}setup: [ {{ get: /open }} ]\nteardown: [ {{ get: /close }} ]\n");

    let test = compile_file("shop.yaml", &text, &["--workflow", "buy"]).unwrap();

    assert_eq!(workflows(&test), ["setup", "login", "buy", "refund", "logout", "teardown"]);
}

#[test]
fn a_selected_scenario_keeps_its_function_under_the_load_of_the_flags() {
    let as_written = script(&["--scenario", "browse"]).unwrap();
    let changed = script(&["--workflow", "browse", "--vus", "3", "-d", "5s"]).unwrap();

    for (test, vus) in [(as_written, 50), (changed, 3)] {
        assert_eq!(workflows(&test), ["setup", "browse"]);
        assert_eq!(test.plan.workflows[1].load.vus_max(), vus);
        assert_eq!(thresholds(&test), ["http_req_failed: rate<0.01"]);
    }
}

#[test]
fn a_smoke_run_has_one_iteration_of_each_workflow_and_its_own_name_and_thresholds() {
    let of_file = shop(&["--smoke", "--vus", "9", "--warmup", "5s"]).unwrap();
    let of_script = script(&["--smoke"]).unwrap();

    assert_eq!(thresholds(&of_file), ["failed.count == 0"]);
    assert_eq!(
        thresholds(&of_script),
        ["script_errors == 0", "checks: rate==1", "failed.count == 0"]
    );
    for plan in [of_file.plan, of_script.plan] {
        assert_eq!(plan.name, "shop (smoke run)");
        assert_eq!(plan.run.warmup, Duration::ZERO);
        assert!(matches!(plan.workflows[0].load, Load::Once { .. }));
        for workflow in &plan.workflows[1..3] {
            assert!(matches!(workflow.load, Load::SharedIterations { vus: 1, total: 1, .. }));
            assert_eq!(workflow.start_after, Duration::ZERO);
        }
    }
}

#[test]
fn credentials_become_a_secret_in_every_spelling() {
    let credentials = "ann:hunter@2+&=:${x}";
    let token = STANDARD.encode(credentials);
    let spellings = [
        compile("http://a:81/x", &["--auth", credentials]),
        compile("http://a:81/x", &["-u", credentials]),
        compile("http://bob:other@a:81/x", &["-a", credentials]),
        compile("http://ann:hunter%402+&=:$%7Bx%7D@a:81/x", &[]),
    ];

    for test in spellings.map(Result::unwrap) {
        let plan = serde_json::to_string(&test.plan).unwrap();
        assert_eq!(test.secrets.0["basic_auth"], token);
        assert_eq!(test.plan.name, "a:81");
        assert!(plan.contains("authorization"), "{plan}");
        assert!(!plan.contains("hunter") && !plan.contains(&token), "{plan}");
    }
}

#[test]
fn mistakes_get_the_line_to_write_and_show_no_password() {
    let reads_order = SHOP.replace("/logout", "'/logout/${buy.order}'");
    let mistakes = [
        (shop(&["--vus", "1"]), "--workflow browse"),
        (shop(&["--vus", "1"]), "--smoke"),
        (shop(&["--set", "workflows.buy=null"]), "instead: --workflow"),
        (shop(&["--workflow", "brows"]), "choose from: login, browse"),
        (compile_file("a.yaml", &reads_order, &["--workflow", "browse"]), "add --workflow buy"),
        (shop(&["--workflow=browse", "--threshold=failed{workflow=buy}<1%"]), "workflow `buy`"),
        (shop(&["--threshold", "http_req_duration=p(95)<500"]), "'latency.p95 < 500ms'"),
        (script(&["--threshold", "latency.p95{name=a} < 1s"]), "use k6's syntax"),
        (script(&["--workflow", "brows"]), "choose from: browse, buy"),
        (script(&["--workflow", "browse,buy", "-d", "1s"]), "--workflow browse alone"),
        (shop(&["--auth", "ann:hunter"]), "defaults.auth="),
        (compile("http://a/", &["--auth", "hunter"]), "--auth USER:PASSWORD"),
        (compile("http://ann:hunter@a/", &["-H", "Authorization: x"]), "use either"),
        (compile("http://ann:hunter/2@a/", &[]), "invalid URL"),
    ];

    for (result, advice) in mistakes {
        let error = result.unwrap_err().to_string();
        assert!(error.contains(advice) && !error.contains("hunter"), "{advice}: {error}");
    }
}
