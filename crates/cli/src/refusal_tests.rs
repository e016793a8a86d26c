//! Command lines that are refused before they have any effect, so their tests need no process.

use std::ffi::OsString;
use std::fs;

use hyperscale_runner::exit::{Exit, Failure};
use tempfile::{TempDir, tempdir};

use crate::config::{self, ParseError};
use crate::console::usage::usage_hint;

const URL: &str = "http://127.0.0.1:1";

/// Runs a command line, and asserts its exit code and the words of its error message.
#[track_caller]
fn assert_refused(arguments: &[&str], exit: Exit, words: &[&str]) {
    let line = ["hyperscale"].iter().chain(arguments).map(OsString::from);
    let failure = match config::parse(line, &|_| None) {
        Ok(parsed) => parsed.args.command.run().unwrap_err(),
        Err(ParseError::Setting(failure)) => failure,
        Err(ParseError::Usage(error)) => {
            assert!(error.use_stderr(), "{arguments:?} only asks for help");
            Failure::new(Exit::Invalid, usage_hint(&error).unwrap_or_else(|| error.to_string()))
        }
    };

    assert_eq!(failure.exit(), exit, "{arguments:?}: {failure}");
    for word in words {
        assert!(failure.message().contains(word), "{arguments:?}: no `{word}` in: {failure}");
    }
}

#[track_caller]
fn assert_invalid(arguments: &[&str], words: &[&str]) {
    assert_refused(arguments, Exit::Invalid, words);
}

/// Writes a file, and returns its path.
fn write(directory: &TempDir, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = directory.path().join(name);
    fs::write(&path, content).unwrap();
    path.display().to_string()
}

#[test]
fn invalid_flags_of_a_run_are_refused_with_what_was_expected() {
    assert_invalid(&["run"], &["FILE|URL"]);
    assert_invalid(&["run", URL, "--vus", "many"], &["--vus", "many"]);
    assert_invalid(&["run", URL, "--vus", "0"], &["vus"]);
    assert_invalid(&["run", URL, "--duration", "10x"], &["duration"]);
    assert_invalid(&["run", URL, "--duration=-1s"], &["duration"]);
    assert_invalid(&["run", URL, "--rate", "fast"], &["fast"]);
    assert_invalid(&["run", URL, "--rate", "1/s", "-n", "5"], &["exclude"]);
    assert_invalid(&["run", "http://", "-n", "1"], &["http://"]);
    assert_invalid(&["run", "http://127.0.0.1:99999", "-n", "1"], &["99999"]);
    assert_invalid(&["run", URL, "--smoke", "--baseline"], &["leave out --baseline"]);
    assert_invalid(&["run", URL, "-H", "no colon"], &["no colon"]);
    assert_invalid(&["run", URL, "--out", "pdf=x"], &["pdf", "json=PATH"]);
    assert_invalid(&["run", URL, "--set", "workflows.main.load.vus"], &["path=value"]);
    assert_invalid(&["run", URL, "--set", "nowhere.at=1"], &["nowhere"]);
}

#[test]
fn an_invalid_job_id_or_role_is_named() {
    assert_invalid(&["status", "job_nonsense"], &["job_nonsense"]);
    assert_invalid(&["serve", "--roles", "king"], &["king"]);
}

#[test]
fn a_url_of_another_protocol_is_not_taken_for_a_file() {
    assert_invalid(&["run", "ws://127.0.0.1:1/chat"], &["only http:// and https://", "ws://"]);
}

#[test]
fn files_without_a_test_are_refused() {
    let directory = tempdir().unwrap();
    let cases: [(&[u8], &[&str]); 6] = [
        (b"", &["test.yaml", "empty"]),
        (b"\n\n# nothing\n", &["test.yaml"]),
        (b"\x7fELF\x02\x01\x01\x00\x00\xff\xfe\x00", &["test.yaml", "UTF-8"]),
        (&[0; 1000], &["test.yaml"]),
        (b"\xef\xbb\xbf", &["test.yaml"]),
        (b"\xff\xfeh\0e\0l\0l\0o", &["test.yaml", "UTF-16LE", "UTF-8"]),
    ];

    for (content, words) in cases {
        let file = write(&directory, "test.yaml", content);

        for command in ["validate", "run", "submit"] {
            assert_invalid(&[command, &file], words);
        }
    }
}

#[cfg(windows)]
#[test]
fn windows_refuses_to_start_nodes_and_browsers() {
    assert_invalid(&["serve"], &["nodes of a cluster", "WSL"]);
    assert_invalid(&["playground", "list"], &["the playground", "WSL"]);
    assert_invalid(&["browser", "setup"], &["browser tests", "WSL"]);
    assert_invalid(&["run", URL, "--on", "ssh"], &["`--on ssh`", "WSL"]);
    assert_invalid(&["run", URL, "--on", "kubernetes", "--dry-run"], &["`--on kubernetes`", "WSL"]);
}

#[cfg(windows)]
#[test]
fn windows_compiles_browser_and_plugin_steps_but_refuses_to_run_them() {
    let directory = tempdir().unwrap();
    write(&directory, "echo.py", "#!/usr/bin/env python3\n");

    for (step, feature) in [
        ("browser: { open: 'http://127.0.0.1:1/' }", "browser tests"),
        ("plugin: { run: echo.py }", "plug-ins"),
    ] {
        let test = format!(
            "
workflows:
  main:
    load: {{ vus: 1, iterations: 1 }}
    steps:
      - {step}
"
        );
        let file = write(&directory, "test.yaml", test);

        assert_invalid(&["run", &file], &[feature, "WSL"]);
    }
}

#[cfg(windows)]
#[test]
fn windows_refuses_to_run_a_script_that_imports_plugins() {
    let directory = tempdir().unwrap();
    let file = write(&directory, "test.js", "import 'hyperscale/plugin'; export default () => {};");

    assert_invalid(&["run", &file], &["plug-ins", "WSL"]);
}

#[cfg(windows)]
#[test]
fn windows_refuses_a_search_with_plugins_before_it_probes_or_removes_anything() {
    let directory = tempdir().unwrap();
    write(&directory, "echo.py", "#!/usr/bin/env python3\n");
    let test = "
workflows:
  main:
    load: { rate: 1/s, duration: 1s }
    steps:
      - get: http://127.0.0.1:1/
      - plugin: { run: echo.py }
thresholds: failed < 1%
";
    let file = write(&directory, "test.yaml", test);
    let report = write(&directory, "report.json", "earlier");
    let out = format!("json={report}");

    assert_invalid(&["capacity", &file, "--max-rate", "9", "--out", &out], &["plug-ins", "WSL"]);

    assert_eq!(fs::read_to_string(report).unwrap(), "earlier");
}

#[cfg(unix)]
#[test]
fn a_playground_refuses_invalid_sizes_and_occupied_directories() {
    let directory = tempdir().unwrap();
    let file = write(&directory, "taken", "");
    let occupied = directory.path().to_str().unwrap();

    assert_invalid(&["playground", "--gates", "2"], &["1, 3 or 5"]);
    assert_invalid(&["playground", "--managers", "4"], &["1, 3 or 5"]);
    assert_invalid(&["playground", "--dir", occupied], &["is not empty"]);
    assert_refused(&["playground", "--dir", &file], Exit::Io, &["taken"]);
    assert_refused(
        &["playground", "list", "--dir", occupied],
        Exit::Refused,
        &["no playground runs in"],
    );
}

#[test]
fn a_search_refuses_a_test_without_a_single_rate_or_a_threshold() {
    let directory = tempdir().unwrap();
    let steps = format!("steps: [ {{ get: '{URL}' }} ]");
    let at_a_rate = format!("load: {{ rate: 1/s, duration: 1s }}, {steps}");
    let looping = format!("load: {{ vus: 1, duration: 1s }}, {steps}");
    let workflows = format!("workflows:\n  a: {{ {at_a_rate} }}\n");
    let valid = format!("thresholds: failed < 1%\n{workflows}");
    let cases: [(&str, &[&str], &str); 5] = [
        (&workflows, &[], "no threshold"),
        (&format!("{valid}  b: {{ after: a, {at_a_rate} }}"), &[], "`b` does not start with"),
        (&format!("{valid}  b: {{ {looping} }}"), &[], "`b` has no arrival rate"),
        (&valid, &["--time-limit", "1s"], "too short"),
        (&valid, &["-o", "statsd=127.0.0.1:1"], "only the outputs"),
    ];

    for (test, flags, reason) in cases {
        let file = write(&directory, "test.yaml", test);

        assert_invalid(&[&["capacity", &file, "--max-rate", "9"], flags].concat(), &[reason]);
    }
}

#[test]
fn workers_are_refused_without_a_cluster() {
    assert_invalid(&["run", URL, "--workers", "2"], &["--on"]);
    assert_invalid(&["capacity", URL, "--max-rate", "9", "--workers", "2"], &["--gate", "--on"]);
}

#[test]
fn a_search_needs_a_core_for_each_worker() {
    let line = format!("capacity {URL} --max-rate 9 --gate {URL} --workers 2 --cores 1");
    let arguments: Vec<&str> = line.split(' ').collect();

    assert_invalid(&arguments, &["--cores 1 is too few for --workers 2"]);
}

#[test]
fn a_user_whose_gate_is_down_is_told_to_check_it() {
    assert_refused(&["jobs", "--gate", URL], Exit::Refused, &["check that the gate is running"]);
}

#[cfg(unix)]
#[test]
fn host_in_place_of_hosts_gets_a_hint() {
    assert_invalid(&["run", URL, "--on", "ssh", "--host", "alpha"], &["--hosts"]);
}
