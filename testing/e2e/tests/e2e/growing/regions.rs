//! A highly available cluster on machines that are network namespaces.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, read_json};

const TEST: &str = "
target: http://10.9.0.1:8080
run: { datacenters: all }
workflows:
  shop:
    load: { rate: 20/s, duration: 2s }
    steps:
      - get: /
";

#[needs("ip", "jq", "namespace:net", "namespace:mount")]
#[test]
fn a_cluster_of_pasted_commands_outlives_its_first_machine_and_its_certificates() {
    let world = World::quiet();
    world.write("test.yaml", TEST);
    let script = world.write("regions.sh", include_str!("regions.sh"));
    let mut command = world.of("unshare");
    command.args(["--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child", "bash"]);

    let ended = Process::start(command.arg(script).arg(crate::HYPERSCALE)).end(5 * WITHIN);

    ended.expect(0);
    for name in ["before", "after", "renewed"] {
        let summary = read_json(&world.path(&format!("{name}.json")));
        assert_eq!(summary["datacenters"].as_array().unwrap().len(), 2, "{name}");
        assert_eq!(summary["totals"]["requests"], 40, "{name}");
    }
    for name in ["eu-1", "eu-2", "eu-3", "us-0", "us-1", "us-2", "us-worker"] {
        let log = std::fs::read_to_string(world.path(&format!("{name}/node.log"))).unwrap();
        assert!(!log.contains("ERROR"), "{name}: {log}");
    }
}
