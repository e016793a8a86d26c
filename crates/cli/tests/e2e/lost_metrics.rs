//! The exit code of a test whose metrics backend has lost metrics.

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::World;

#[test]
fn a_test_that_passes_exits_with_113_if_its_backend_refuses_the_metrics() {
    let world = World::new();
    let target = world.target();
    let backend = MockServer::http(|_| Response::status("400 Bad Request"));

    for kind in ["influxdb", "k6-influxdb"] {
        let out = format!("{kind}={}/metrics", backend.url());
        let run = |path| world.run(["run", &target.url(path), "-n", "1", "--out", &out]);

        run("/json").refuses(113, &["an output has lost metrics"]);
        run("/status/500").expect(99);
    }
}
