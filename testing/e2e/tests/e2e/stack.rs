//! Databases, brokers, and other protocols, each against a third-party server.

mod brokers;
mod browser;
mod dns;
mod dtls;
mod files;
mod kafka;
mod llm;
mod restarts;
mod silence;
mod smtp;
mod sql;

use std::io::Write as _;
use std::net::TcpStream;

use hyperscale_mock_server::MockServer;
use hyperscale_testkit::{WITHIN, World, free_addresses, outcomes, sums_up, until};
use serde_json::Value;

fn port(address: &str) -> &str {
    address.rsplit_once(':').unwrap().1
}

fn until_listening(address: &str) {
    until(&format!("{address} listens"), WITHIN, || TcpStream::connect(address).ok());
}

/// Runs a test on a cluster with 1 worker, then with 3, and passes each summary to `check`. No
/// request may fail.
#[track_caller]
fn on_one_and_three_workers(world: &World, test: &str, mut check: impl FnMut(&Value)) {
    let control = world.control_with("127.0.0.1:0", "127.0.0.1:0", &["--sizing", "all"]);
    let mut workers = Vec::new();
    let file = world.write("cluster.yaml", test);
    for count in [1, 3] {
        workers.extend((workers.len()..count).map(|_| world.worker(&control)));
        control.until_free(count);
        let summary = world.summary(&control, &world.submit(&control, &file));
        sums_up(&summary);
        assert_eq!(summary["status"], "completed", "{summary:#}");
        assert_eq!(outcomes(&summary).into_keys().collect::<Vec<_>>(), ["ok"], "{summary:#}");
        check(&summary);
    }
}

fn requests(summary: &Value) -> u64 {
    summary["totals"]["requests"].as_u64().unwrap()
}

/// An aggregate of a metric over all of its series.
fn metric(summary: &Value, name: &str, aggregate: &str) -> Option<f64> {
    let found = summary["metrics"].as_array()?.iter().find(|metric| metric["name"] == name)?;
    found["values"][aggregate].as_f64()
}

/// Runs steps once, each a YAML mapping in one line. Returns the outcome of each, and the output
/// with the examples of failures.
#[track_caller]
fn run_once(world: &World, steps: &[&str]) -> (Vec<String>, String) {
    run_once_with(world, "", steps)
}

/// The same, with lines for the top of the test file.
#[track_caller]
fn run_once_with(world: &World, top: &str, steps: &[&str]) -> (Vec<String>, String) {
    let named =
        steps.iter().enumerate().map(|(at, step)| format!("      - {{ name: s{at}, {step} }}\n"));
    let test = format!(
        "{top}\nworkflows:\n  main:\n    load: once\n    on_error: continue\n    steps:\n{}",
        named.collect::<String>()
    );
    let (ended, summary) =
        world.run_test(&world.write("once.yaml", test), &["--out", "html=once.html"]);
    ended.expect_no_panic();
    let outcome = |step: &Value| {
        let counts = step["totals"]["outcomes"].as_object().unwrap().iter();
        counts.filter(|(_, count)| **count != 0).map(|(name, _)| name.as_str()).collect()
    };
    let report = std::fs::read_to_string(world.path("once.html")).unwrap();
    let examples =
        report.split_once("[\"exchanges\",").unwrap().1.split_once("[\"texts\",").unwrap().0;
    (summary["steps"].as_array().unwrap().iter().map(outcome).collect(), ended.stdout + examples)
}

/// Runs an example for two iterations of two VUs, with `usual` replaced by the address of a server.
#[track_caller]
fn example_works(world: &World, example: &str, usual: &str, address: &str) {
    let short = |line: &str| match line.split_once("load: {") {
        Some((indent, _)) => format!("{indent}load: {{ vus: 2, iterations: 2 }}\n"),
        None => format!("{line}\n"),
    };
    // A busy machine can miss its thresholds.
    let text: String = example.split("\nthresholds:").next().unwrap().lines().map(short).collect();
    assert!(text.contains(usual));
    let (ended, summary) =
        world.run_test(&world.write("example.yaml", text.replace(usual, address)), &[]);
    ended.expect(0);
    assert!(requests(&summary) >= 4, "{ended}");
}

/// Asserts that a step fails in time if the server at `ADDRESS` stalls, closes the connection, uses
/// another protocol, or sends endlessly.
#[track_caller]
fn fails_at_bad_servers(world: &World, step: &str) {
    let servers = [
        MockServer::silent(),
        MockServer::raw(|_| Ok(())),
        MockServer::raw(|mut stream| {
            stream.write_all(b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n")
        }),
        MockServer::raw(|mut stream| {
            loop {
                stream.write_all(&[0x7f; 1 << 16])?;
            }
        }),
    ];
    let steps = servers.iter().enumerate().map(|(at, server)| {
        let address = server.address().to_string();
        format!(
            "timeout: {}, {}",
            if at == 0 { "500ms" } else { "20s" },
            step.replace("ADDRESS", &address)
        )
    });
    let steps: Vec<String> = steps.collect();

    let (outcomes, shown) = run_once(world, &steps.iter().map(String::as_str).collect::<Vec<_>>());

    assert_eq!(outcomes[0], "timeout", "{shown}");
    let is_quick = |outcome: &String| ["reset", "protocol", "http_4xx"].contains(&outcome.as_str());
    assert!(outcomes.len() == 4 && outcomes[1..].iter().all(is_quick), "{outcomes:?}\n{shown}");
}

/// Runs a script of `tests/scripts/stack`, whose thresholds must pass.
#[track_caller]
fn script_passes(world: &World, name: &str, variable: &str) {
    let script =
        format!("{}/../../crates/cli/tests/scripts/stack/{name}", env!("CARGO_MANIFEST_DIR"));
    let ended = world.run(["run", "-e", variable, &script]);
    ended.expect(0);
    assert!(!ended.stderr.contains("error: "), "{ended}");
}

/// A program of `tests/servers`.
fn python(world: &World, name: &str) -> std::process::Command {
    let mut command = world.of("python3");
    command.arg(format!("{}/tests/servers/{name}", env!("CARGO_MANIFEST_DIR")));
    command
}

#[test]
fn credentials_of_steps_are_in_no_report_and_no_ping() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let urls = [
        format!("nats://hunter2@{address}"),
        format!("postgres://ann@{address}/a?password=hunter2"),
        format!("ftp://ann:a/hunter2@{address}"),
    ];
    let steps = [
        format!("nats: {{ url: '{}' }}", urls[0]),
        format!("sql: {{ url: '{}', query: SELECT 1 }}", urls[1]),
        format!("mqtt: {{ url: 'mqtt://{address}', user: änn, password: hunter2, qos: 2 }}"),
    ];

    run_once(&world, &steps.each_ref().map(String::as_str));

    let report = std::fs::read_to_string(world.path("once.html")).unwrap();
    assert!(!report.contains("hunter2") && report.contains("password: ***, qos: 2"));
    for url in &urls {
        let ping = world.run(["ping", url]);
        let shown = ping.stdout + &ping.stderr;
        assert!(shown.contains(&address) && !shown.contains("hunter2"), "{shown}");
    }
}
