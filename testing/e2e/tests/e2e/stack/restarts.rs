//! The findings about a real server that is restarted during a test.

use std::time::Duration;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, now, pass, read_json, until};
use rustix::process::Signal;

use super::port;
use crate::others::{lines, nginx, postgres, postgresql, printed};

const RATE: usize = 20;
/// The server is stopped once it has served this many requests.
const REQUESTS_BEFORE: usize = 4 * RATE;
const DOWNTIME: Duration = Duration::from_secs(4);
/// Findings have whole seconds, and a busy machine adds its own delays.
const TOLERANCE_SECONDS: f64 = 3.0;

fn start_load(world: &World, step: &str) -> Process {
    let test = format!(
        "workflows:
  main:
    load: {{ rate: {RATE}/s, duration: 18s, max_vus: 40 }}
    steps:
      - {{ name: call, {step} }}
"
    );
    world.write("test.yaml", test);
    world.start(["run", "test.yaml", "--out", "json=summary.json"])
}

/// The seconds of the job time that follows `words` in a finding.
fn seconds_after(finding: &str, words: &str) -> f64 {
    let (_, rest) =
        finding.split_once(&format!("{words} +00:")).unwrap_or_else(|| panic!("{finding}"));
    rest[..2].parse().unwrap()
}

/// Asserts that the first finding is an outage that began after `served` requests.
fn assert_outage(world: &World, load: Process, served: usize, downtime: Duration) {
    let ended = load.end(WITHIN + Duration::from_secs(18));
    ended.expect_no_panic();
    let summary = read_json(&world.path("summary.json"));
    let first = summary["findings"][0].as_str().unwrap_or_default();
    assert!(first.starts_with("Outage at") && first.contains("`main/call`"), "{ended}");

    let start = seconds_after(first, "Outage at");
    let length = seconds_after(first, "The target recovered at") - start;
    assert!((start - (served / RATE) as f64).abs() <= TOLERANCE_SECONDS, "{served}: {ended}");
    assert!((length - downtime.as_secs_f64()).abs() <= TOLERANCE_SECONDS, "{downtime:?}: {ended}");
}

#[needs("nginx")]
#[test]
fn a_restart_of_nginx_is_an_outage_with_a_recovery() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let servers = format!("server {{ listen {address}; location / {{ return 200 ok; }} }}");
    let mut server = nginx(&world, &servers, &address);
    let load = start_load(&world, &format!("get: 'http://{address}/'"));
    let served = until("nginx serves the load", WITHIN, || {
        let served = lines(&world, "access.log");
        (served >= REQUESTS_BEFORE).then_some(served)
    });

    server.kill();
    let stopped = now();
    pass(DOWNTIME);
    let _restarted = nginx(&world, &servers, &address);

    assert_outage(&world, load, served, now() - stopped);
}

#[needs("postgresql:initdb", "psql")]
#[test]
fn a_restart_of_postgresql_is_an_outage_and_no_change_of_latency() {
    let world = World::new();
    let (server, address) = postgresql(&world, &["--fsync=off"], |_| {});
    let url = format!("postgres://me@{address}/postgres");
    let sql = |statement: &str| {
        let mut command = world.of("psql");
        command.args(["-XAt", "-c", statement, &url]);
        printed(command)
    };
    until("PostgreSQL responds", WITHIN, || sql("CREATE TABLE calls (id int)"));

    // The query is slow enough that the noise of a busy machine is not a finding.
    let query = "INSERT INTO calls SELECT 1 FROM pg_sleep(0.5)";
    let load = start_load(&world, &format!("sql: {{ url: '{url}', query: '{query}' }}"));
    let served = until("PostgreSQL serves the load", WITHIN, || {
        let served: usize = sql("SELECT count(*) FROM calls")?.parse().ok()?;
        (served >= REQUESTS_BEFORE).then_some(served)
    });

    server.signal(Signal::INT);
    let stopped = now();
    server.end(WITHIN).expect(0);
    pass(DOWNTIME);
    let mut command = postgres(&world, "postgres");
    command.arg("-D").arg(world.path("postgres"));
    command.args(["-h", "127.0.0.1", "-p", port(&address), "-k", "", "--fsync=off"]);
    let _restarted = Process::start(&mut command);
    until("PostgreSQL responds again", WITHIN, || sql("SELECT 1"));

    assert_outage(&world, load, served, now() - stopped);
    let findings = read_json(&world.path("summary.json"))["findings"].to_string();
    assert!(!findings.contains("Latency rose"), "{findings}");
}
