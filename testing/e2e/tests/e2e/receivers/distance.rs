//! Every network output delivers all counts to a backend with a round trip of 500 ms.

mod backends;
mod relay;

use std::collections::BTreeSet;

use hyperscale_outputs::{Output, SampleOutput};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, until};

use self::backends::Backends;

/// The outputs that can only write to a local file. All others need a backend in this test.
const FILE_OUTPUTS: [&str; 5] = ["k6-csv", "k6-json", "live-csv", "requests", "sqlite"];

/// The test runs for 20 s, so an output that needs 1.5 s for each second misses the time limit at
/// the end. The tag, the check, and the metric make databases use all of their tables.
const TEST: &str = "
name: shop
metrics: { orders: counter }
workflows:
  w:
    load: { vus: 1, iterations: 40 }
    steps:
      - { name: list, get: /, tags: { area: read }, check: [ status == 200 ] }
      - { name: item, get: / }
      - { name: cart, get: / }
      - { name: pay, get: / }
      - record: { orders: 1 }
      - pause: 500ms
";
const REQUESTS: f64 = 160.0;

#[needs(
    "influxd",
    "mariadb",
    "mariadbd",
    "minio",
    "mongod",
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
fn every_network_output_delivers_all_counts_at_a_round_trip_of_500_ms() {
    let world = World::new();
    let backends = Backends::start_all(&world);

    let covered = backends.outputs.iter().map(|output| output.kind).chain(FILE_OUTPUTS);
    let existing: BTreeSet<_> = Output::kinds().chain(SampleOutput::kinds()).collect();
    assert_eq!(BTreeSet::from_iter(covered), existing, "add new outputs to `Backends::start_all`");

    assert_all_counts_arrive(&world, &backends);
}

/// An environment variable selects the protocol, so one run cannot use both gRPC and HTTP.
#[test]
fn k6_opentelemetry_also_delivers_all_counts_over_http() {
    let world = World::new();
    let mut backends = Backends::new(&world);
    backends.start_k6_collector("http");

    assert_all_counts_arrive(&world, &backends);
}

fn assert_all_counts_arrive(world: &World, backends: &Backends<'_>) {
    let target = world.target();
    world.write("test.yaml", format!("target: {}{TEST}", target.url("")));
    let mut command = world.command();
    command.args(["run", "test.yaml"]).envs(&backends.variables);
    command.args(backends.outputs.iter().map(|output| &output.flag));

    let ended = Process::start(&mut command).end(2 * WITHIN);

    ended.expect(0);
    for complaint in ["did not", "cannot send", "is not receiving"] {
        assert!(!ended.stderr.contains(complaint), "{ended}");
    }
    for output in &backends.outputs {
        let flag = &output.flag;
        let stored = until(&format!("{flag} has {REQUESTS} requests"), WITHIN, || {
            (output.stored_requests)().filter(|stored| *stored >= REQUESTS)
        });
        assert!(stored <= REQUESTS, "{flag} has {stored} of {REQUESTS} requests");

        let connections = output.relay.connection_count();
        assert!((1..=output.connections_max).contains(&connections), "{flag}: {connections}");
    }
}
