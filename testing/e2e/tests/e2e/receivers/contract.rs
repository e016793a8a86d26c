//! The contract of all outputs: a backend in its default configuration, at a round trip of 500 ms,
//! ends up with the right totals, a burst of errors, and a spike of three seconds.
//!
//! Datadog's agent, OpenTelemetry's collector, and the OTLP receiver of Prometheus have no package here,
//! so mocks apply their documented rules. All other backends are real.

mod agents;
mod backends;
mod collectors;
mod files;
mod relay;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_outputs::{Output, SampleOutput};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, until};

use self::backends::Backends;

/// The test runs for 20 s, so an output that needs 1.5 s for each second misses the time limit at
/// the end. The tag, the check, and the metric make databases use all of their tables.
const TEST: &str = "
name: shop
metrics: { orders: counter }
workflows:
  w:
    load: { rate: 3/s, duration: 20s, max_vus: 30 }
    steps:
      - { name: list, get: /list, tags: { area: read }, check: [ status == 200 ] }
      - { name: item, get: / }
      - { name: cart, get: / }
      - record: { orders: 1 }
      - { name: pay, get: /pay }
";
/// The iterations whose first step is slow, and those whose last step fails.
const SPIKE: Range<usize> = 9..18;
const ERRORS: Range<usize> = 36..39;
const SPIKE_LATENCY: Duration = Duration::from_millis(900);

/// What a query of a backend finds.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
struct Stored {
    requests: f64,
    failed: f64,
    /// The highest 99th percentile of any step and time.
    p99_ms: f64,
}

impl Stored {
    /// Reads the three values from a row of a table.
    fn parse(row: &str) -> Option<Self> {
        let mut values = row.split(['|', ' ', '\t']).map(|value| value.trim().parse().ok());
        Some(Self { requests: values.next()??, failed: values.next()??, p99_ms: values.next()?? })
    }

    /// Combines the values of different steps or times.
    fn total(parts: impl IntoIterator<Item = Self>) -> Self {
        parts.into_iter().fold(Self::default(), |total, part| Self {
            requests: total.requests + part.requests,
            failed: total.failed + part.failed,
            p99_ms: total.p99_ms.max(part.p99_ms),
        })
    }
}

#[needs(
    "carbon-cache",
    "influxd",
    "mariadb",
    "mariadbd",
    "minio",
    "mongod",
    "node",
    "npm:statsd",
    "postgresql:initdb",
    "prometheus",
    "psql",
    "python:confluent_kafka",
    "python:pyarrow",
    "python:pymongo",
    "redis-cli",
    "redis-server"
)]
#[test]
fn every_output_delivers_the_totals_a_spike_and_a_burst_of_errors() {
    let world = World::new();
    let backends = Backends::start_all(&world);

    let covered = backends.outputs.iter().map(|output| output.kind);
    let existing: BTreeSet<_> = Output::kinds().chain(SampleOutput::kinds()).collect();
    assert_eq!(BTreeSet::from_iter(covered), existing, "add new outputs to `Backends::start_all`");

    assert_everything_arrives(&world, &backends);
}

/// An environment variable selects the protocol, so one run cannot use both gRPC and HTTP.
#[test]
fn k6_opentelemetry_also_delivers_everything_over_http() {
    let world = World::new();
    let mut backends = Backends::new(&world);
    backends.start_k6_collector("http");

    assert_everything_arrives(&world, &backends);
}

fn troubled_target() -> MockServer {
    let [lists, payments] = [const { AtomicUsize::new(0) }; 2];
    MockServer::http(move |request| match request.target.as_str() {
        "/list" if SPIKE.contains(&lists.fetch_add(1, Ordering::SeqCst)) => {
            Response::ok().delay(SPIKE_LATENCY)
        }
        "/pay" if ERRORS.contains(&payments.fetch_add(1, Ordering::SeqCst)) => {
            Response::status("503 Service Unavailable")
        }
        _ => Response::ok(),
    })
}

fn assert_everything_arrives(world: &World, backends: &Backends<'_>) {
    let target = troubled_target();
    world.write("test.yaml", format!("target: {}{TEST}", target.url()));
    let mut command = world.command();
    command.args(["run", "test.yaml", "--force"]).envs(&backends.variables);
    command.args(backends.outputs.iter().map(|output| &output.flag));

    let ended = Process::start(&mut command).end(2 * WITHIN);

    ended.expect(0);
    for complaint in ["did not", "cannot send", "is not receiving"] {
        assert!(!ended.stderr.contains(complaint), "{ended}");
    }
    let totals = (target.requests().len() as f64, ERRORS.len() as f64);
    for output in &backends.outputs {
        let flag = &output.flag;
        let stored = until(&format!("{flag} has {totals:?} requests and failures"), WITHIN, || {
            let stored = (output.query)()?;
            (stored.requests >= totals.0 && stored.failed >= totals.1).then_some(stored)
        });
        assert_eq!((stored.requests, stored.failed), totals, "{flag}");
        // Carbon writes each series at its own time.
        until(&format!("{flag} has the spike, and not only {stored:?}"), WITHIN, || {
            (output.query)().filter(|stored| (750.0..10_000.0).contains(&stored.p99_ms))
        });

        if let Some(relay) = &output.relay {
            let connections = relay.connection_count();
            assert!((1..=output.connections_max).contains(&connections), "{flag}: {connections}");
        }
    }
}
