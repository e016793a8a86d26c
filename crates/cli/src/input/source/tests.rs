//! Tests of reading a test from the command line.

use clap::Parser as _;
use hyperscale_plan::Load;

use super::*;
use crate::commands::{Args, Command};

const TWO: &str = "target: http://127.0.0.1\nworkflows:\n  \
        login: { load: once, steps: [ { get: /a } ] }\n  \
        browse: { load: { vus: 50, duration: 30s }, steps: [ { get: /b } ] }\n";

fn compiled(test: &str, flags: &[&str]) -> Result<Compiled, Failure> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("test.yaml");
    std::fs::write(&path, test).unwrap();
    let line = ["hyperscale", "run", path.to_str().unwrap()];
    let args = Args::try_parse_from(line.iter().chain(flags)).unwrap();
    let Command::Run(args) = args.command else { panic!("not run") };
    load_test(&args.sources[0], &args.load).map(|test| test.compiled)
}

fn load(test: &str, flags: &[&str]) -> Load {
    let compiled = compiled(test, flags).unwrap_or_else(|e| panic!("{flags:?}: {e}"));
    compiled.plan.workflows.into_iter().find(|w| w.name == "browse").unwrap().load
}

#[test]
fn flags_replace_the_load_of_the_only_workflow_that_has_one() {
    use std::time::Duration;
    let (half, ten) = (Duration::from_secs(30), Duration::from_secs(10));

    let vus = |vus, duration| Load::ConstantVus { vus, duration };
    assert_eq!(load(TWO, &["--vus", "5"]), vus(5, half));
    assert_eq!(load(TWO, &["-d", "10s"]), vus(50, ten));
    assert_eq!(load(TWO, &["--vus", "5", "-d", "10s"]), vus(5, ten));
    assert_eq!(
        load(TWO, &["--iterations", "7"]),
        Load::SharedIterations { vus: 7, total: 7, max_duration: half }
    );
    let users = |load: &Load| match load {
        Load::ConstantArrivalRate { rate, duration, max_vus, .. } => {
            assert!((rate - 20.0).abs() < 1e-9 && *duration == ten, "{load:?}");
            *max_vus
        }
        other => panic!("no rate: {other:?}"),
    };
    let open = TWO.replace("vus: 50, duration", "rate: 5/s, max_vus: 70, duration");
    assert_eq!(users(&load(TWO, &["--rate", "20", "-d", "10s", "--vus", "30"])), 30);
    assert_eq!(users(&load(&open, &["--rate", "20", "-d", "10s"])), 70, "the file's");
    let default = users(&load(TWO, &["--rate", "20", "-d", "10s"]));
    let slow = TWO.replace("vus: 50, duration", "rate: 1/s, duration");
    assert_eq!(users(&load(&slow, &["--rate", "20", "-d", "10s"])), default);
    assert!(default > 50, "the VUs of a closed model do not limit a rate: {default}");
}

#[test]
fn flags_keep_the_distribution_or_say_that_it_is_left_out() {
    let test = TWO.replace("vus: 50", "rate: 10/s, distribution: poisson");

    let faster = compiled(&test, &["--rate", "20/s"]).unwrap();
    let looping = compiled(&test, &["--stage", "10s:5"]).unwrap();

    assert!(faster.plan.workflows[1].load.is_poisson());
    assert_eq!(faster.warnings, []);
    assert_eq!(
        looping.warnings[0].message,
        "the flags replace the load of `browse`, which leaves out its `rate` and `distribution`"
    );
}

#[test]
fn a_key_of_another_certificate_is_found_before_anything_runs() {
    let data = concat!(env!("CARGO_MANIFEST_DIR"), "/../core/net/tests/data");
    // A test that was cross-compiled for Windows has no drive in this path.
    let data = std::path::absolute(data).unwrap().display().to_string();
    let test = |key: &str| {
        let tls = format!("{{ cert: {data}/client-ec.pem, key: {data}/{key} }}");
        compiled(&format!("defaults: {{ tls: {tls} }}\n{TWO}"), &[])
    };

    assert!(test("client-ec.key").is_ok());
    let error = test("client-rsa.key").unwrap_err().to_string();
    assert!(error.contains("the key does not belong"), "{error}");
}

#[test]
fn a_host_with_a_port_is_a_url_and_a_path_is_a_file() {
    let url = |source| as_url(source);

    assert_eq!(url("localhost:8080/a?b=c").as_deref(), Some("http://localhost:8080/a?b=c"));
    assert_eq!(url(":8080").as_deref(), Some("http://localhost:8080"));
    assert_eq!(url("localhost").as_deref(), Some("http://localhost"));
    assert_eq!(url("10.0.0.1/x").as_deref(), Some("http://10.0.0.1/x"));
    assert_eq!(url("shop.example:443").as_deref(), Some("http://shop.example:443"));
    assert_eq!(url("10.0.0.1:99999").as_deref(), Some("http://10.0.0.1:99999"));
    for file in ["test.yaml", "tests/shop.yaml", "-", "shop"] {
        assert_eq!(url(file), None, "{file}");
    }
}

#[test]
fn flags_of_k6_wrk_hey_and_oha_mean_the_same() {
    let run = |line: &str| {
        let words = ["hyperscale", "run"].into_iter().chain(line.split(' '));
        let args = Args::try_parse_from(words).unwrap_or_else(|error| panic!("{error}"));
        let Command::Run(args) = args.command else { panic!("not run") };
        args
    };
    let load = |line: &str| {
        let args = run(line);
        load_test(&args.sources[0], &args.load).unwrap().compiled.plan.workflows.remove(0).load
    };
    let seconds = std::time::Duration::from_secs;

    let k6 = run("test.yaml -u 5 -i 9 --insecure-skip-tls-verify --http-debug");
    assert!(k6.debug && k6.load.insecure);
    assert_eq!((k6.load.vus, k6.load.iterations), (Some(5), Some(9)));
    let looping = |vus, duration| Load::ConstantVus { vus, duration };
    assert_eq!(load("http://a/ --threads 2 --connections 7 -d 30"), looping(7, seconds(30)));
    assert_eq!(load("-z 10s -c 50 --no-tui http://a/"), looping(50, seconds(10)));
    assert!(load("http://a/ -q 5 -z 1m").arrivals().is_some());
}

fn of_line(line: &str) -> Result<Compiled, Failure> {
    of_words(&Vec::from_iter(line.split(' ')))
}

fn of_words(words: &[&str]) -> Result<Compiled, Failure> {
    let words = ["hyperscale", "run"].iter().chain(words);
    let args = Args::try_parse_from(words).unwrap_or_else(|error| panic!("{error}"));
    let Command::Run(args) = args.command else { panic!("not run") };
    let test = load_test(&args.sources[0], &args.load);
    test.map(|test| test.compiled)
}

#[test]
fn flags_of_k6_work_without_a_script_or_are_refused() {
    let flags = [
        "--stage",
        "5s:2",
        "--stage",
        "1s:0",
        "--tag",
        "team=shop",
        "--user-agent",
        "probe",
        "--max-redirects",
        "0",
        "--no-connection-reuse",
        "--no-thresholds",
    ];
    let file = format!("{TWO}thresholds: [ failed < 1% ]\n");

    for plan in [
        of_line(&format!("http://a/ {}", flags.join(" "))).unwrap().plan,
        compiled(&file, &flags).unwrap().plan,
    ] {
        let workflow = plan.workflows.last().unwrap();
        assert!(matches!(workflow.load, Load::RampingVus { start_vus: 0, .. }), "{workflow:?}");
        assert_eq!(workflow.load.duration().as_secs(), 6);
        assert_eq!(plan.protocols["http"]["max_requests"], 1);
        let text = serde_json::to_string(&plan).unwrap();
        for part in ["probe", r#""redirects",{"constant":"0"}"#, "[\"team\",\"shop\"]"] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains("0.01"), "the file's threshold: {text}");
    }
    for flag in ["--summary-export=x.json", "--no-setup", "--batch=3", "--throw"] {
        let name = flag.split('=').next().unwrap();
        for error in [of_line(&format!("http://a/ {flag}")), compiled(&file, &[flag])] {
            let error = error.unwrap_err().to_string();
            assert!(error.contains(name) && error.contains("for k6 scripts"), "{error}");
        }
    }
    let error = of_line("http://a/ --env=A=b").unwrap_err().to_string();
    assert!(error.contains("--env is for k6 scripts"), "{error}");
    let error = of_line("http://a/ --stage 5s:2 --rate 5/s").unwrap_err().to_string();
    assert!(error.contains("--stage and --rate exclude each other"), "{error}");
}

#[test]
fn command_line_errors_do_not_show_the_generated_test() {
    let rows = [
        ("http://a/x -b @nofile", "cannot read the body from nofile: "),
        ("http://a/<x>", "the URL contains `<`, which must be written as `%3C`"),
        ("http://a/${x}", "unknown name `x`"),
        ("http://a/ --tag a,b=c", "`a,b` is not a valid name for a tag"),
        ("http://a/ -H a,b:c", "`a,b` is not a valid header name"),
        ("127.0.0.1:99999", "invalid port number"),
        ("www.example.com/path", "for the URL write https://www.example.com/path"),
    ];
    for (line, expected) in rows {
        let error = of_line(line).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("-->"), "{line}: {error}");
    }
    let error = of_line("http://a/ --set workflows.main.load.vus=x").unwrap_err().to_string();
    assert!(error.contains("--> --set:1:"), "what a user wrote is shown: {error}");
    let warned = of_line("http://a/ -H authorization:abc -b {{x}}").unwrap().warnings;
    let warned: String = warned.iter().map(ToString::to_string).collect();
    assert_eq!(warned.lines().count(), 2, "{warned}");
}

#[test]
fn a_body_can_come_from_a_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("order.json");
    std::fs::write(&path, "{\"id\":1}").unwrap();
    let body = format!("@{}", path.display());
    let line = ["hyperscale", "run", "localhost:1", "-m", "post", "-b", &body, "-d", "1"];
    let Command::Run(args) = Args::try_parse_from(line).unwrap().command else { panic!() };

    let compiled = load_test(&args.sources[0], &args.load).unwrap().compiled;

    assert_eq!(compiled.blobs.len(), 1, "the file travels with the plan");
    let load = &compiled.plan.workflows[0].load;
    assert_eq!(load.duration().as_secs(), 1, "a number without a unit is seconds");
}

#[test]
fn max_missing_applies_to_urls_files_and_scripts() {
    let directory = tempfile::tempdir().unwrap();
    let script = directory.path().join("test.js");
    std::fs::write(&script, "export default function () {}").unwrap();
    let of_script = of_words(&[script.to_str().unwrap(), "--max-missing", "0"]);
    let share = |test: Result<Compiled, Failure>| test.unwrap().plan.run.max_missing;

    assert_eq!(share(of_line("http://a/ --max-missing 25%")), Some(0.25));
    assert_eq!(share(compiled(TWO, &["--max-missing", "100 %"])), Some(1.0));
    assert_eq!(share(of_script), Some(0.0));
    assert_eq!(share(of_line("http://a/")), None);
    for bad in ["10", "0.1", "101%", "-1%", "NaN%", "%"] {
        let line = ["hyperscale", "run", "a.yaml", &format!("--max-missing={bad}")];
        let error = Args::try_parse_from(line).unwrap_err().to_string();
        assert!(error.contains("from 0% to 100%"), "{bad}: {error}");
    }
}

#[test]
fn load_flags_are_refused_for_several_workflows() {
    let several = TWO.replace("login: { load: once", "login: { load: { vus: 1, duration: 1s }");

    let error = compiled(&several, &["--vus", "5"]).unwrap_err().to_string();

    assert!(error.contains("login, browse"), "{error}");
    assert!(error.contains("--set 'workflows.login.load={ vus: 50"), "{error}");
    let stages = TWO.replace(
        "{ vus: 50, duration: 30s }",
        "{ start_vus: 1, stages: [ { to: 5, over: 10s } ] }",
    );
    let error = compiled(&stages, &["-d", "5s"]).unwrap_err().to_string();
    assert!(error.contains("give --vus or --rate"), "{error}");
}

#[test]
fn headers_and_insecure_go_into_the_defaults() {
    let flags = ["-H", "X-Team: a: \"b\"", "-H", "accept: text/html", "--insecure"];

    let plan = compiled(TWO, &flags).unwrap().plan;

    assert!(plan.net.tls.insecure);
    let text = serde_json::to_string(&plan.workflows).unwrap();
    assert!(text.contains("x-team") && text.contains("a: \\\"b\\\""), "{text}");
}

#[test]
fn a_body_file_without_a_content_type_gets_a_warning() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "[1]").unwrap();
    let body = format!("@{}", file.path().display());
    let is_warned = |words: &[&str]| {
        let warnings = of_words(words).unwrap().warnings;
        warnings.iter().any(|warning| warning.message.contains("without a content type"))
    };

    assert!(is_warned(&["http://a/", "--body", &body]));
    assert!(!is_warned(&["http://a/", "--body", &body, "-H", "Content-Type:text/plain"]));
}

#[test]
fn a_windows_path_is_not_taken_for_a_url() {
    for path in [r"C:\load tests\a.yaml", "C:/8080", r"C:\8080", "C:a.yaml", r".\localhost"] {
        assert_eq!(as_url(path), None, "{path}");
    }
}

#[test]
fn a_pattern_that_the_shell_has_not_expanded_is_explained() {
    let error = of_line("tests/*.yaml").unwrap_err().to_string();

    assert!(error.contains("name each test, or their folder"), "{error}");
}
