//! A cluster in which one worker has no route to the target.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World};
use serde_json::Value;

const TEST: &str = "
target: http://10.9.1.1:8080
workflows:
  shop:
    load: { rate: 20/s, duration: 2s }
    steps:
      - get: /
thresholds:
  - latency.p95 < 10s
";

/// Runs in new namespaces, whose processes all end with the script. The worker `isolated` has a
/// network of its own, with a route to the manager but none to the target.
const CLUSTER: &str = r#"
set -e
ip link set lo up
ip address add 10.9.1.1/32 dev lo
ip address add 10.9.0.1/32 dev lo
"$0" target --listen 10.9.1.1:8080 --threads 1 > target.log 2>&1 &
"$0" serve --roles gate,manager --listen 10.9.0.1:7700 --api 127.0.0.1:7780 --data-dir data \
    > serve.log 2>&1 &
until grep -qs 'API on' serve.log && grep -qs 'listening on' target.log; do sleep 0.05; done

worker='worker --join 10.9.0.1:7700 --certs data/development-certificates/worker --cores 1'
"$0" $worker --name routed &
unshare --net sh -ec '
    ip link set lo up
    ip link add name inner type veth peer name outer netns 1
    ip address add 10.9.0.2/24 dev inner
    ip link set inner up
    until [ -e linked ]; do sleep 0.05; done
    exec "$0" "$@"' "$0" $worker --name isolated &
until ip link set outer up 2> /dev/null; do sleep 0.05; done
ip route add 10.9.0.0/24 dev outer
touch linked

until [ "$("$0" nodes --gate 127.0.0.1:7780 | grep -cE 'routed|isolated')" = 2 ]; do
    sleep 0.1
done
job=$("$0" submit test.yaml --gate 127.0.0.1:7780 --workers 2)
"$0" watch "$job" --gate 127.0.0.1:7780 --out json=summary.json
"#;

#[needs("ip", "namespace:net", "namespace:mount")]
#[test]
fn a_worker_without_a_route_is_named_and_its_load_is_missing() {
    let world = World::new();
    world.write("test.yaml", TEST);
    let mut command = world.of("unshare");
    command.args(["--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"]);
    command.args(["sh", "-c", CLUSTER, crate::HYPERSCALE]);

    let ended = Process::start(&mut command).end(WITHIN);

    ended.expect(115);
    let json = std::fs::read_to_string(world.path("summary.json")).unwrap();
    let summary: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(summary["totals"]["failed"], 0);
    let causes = summary["account"][0]["causes"].as_array().unwrap();
    assert!(causes.iter().any(|missing| missing["cause"] == "no_route"), "{causes:?}");

    let workers = &summary["workers"];
    assert_eq!(workers[0]["name"], "isolated");
    assert_eq!(workers[0]["unsent"], summary["totals"]["unsent"]);
    assert_eq!(workers[1]["requests"], summary["totals"]["requests"]);
    assert!(ended.stdout.contains("Worker isolated could not send"), "{ended}");
}
