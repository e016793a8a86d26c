//! A worker keeps tests away from the other nodes of its machine, on each of its addresses.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World};

/// Runs in new namespaces, whose processes all end with the script. The nodes know each other by a
/// network address, and each is a process of its own.
const CLUSTER: &str = r#"
set -e
ip link set lo up
ip address add 10.9.0.1/32 dev lo
ip address add 10.9.1.1/32 dev lo
"$0" cert init --out ca
"$0" cert node --ca ca --out certs --roles gate,manager,worker
node='--certs certs --join 10.9.0.1:7700'
"$0" manager --certs certs --listen 0.0.0.0:7700 --advertise 10.9.0.1:7700 &
"$0" gate $node --health 0.0.0.0:7781 &
"$0" worker $node --cores 1 --name first --health 0.0.0.0:7782 &
"$0" worker $node --cores 1 --name second --health 0.0.0.0:7783 &
"$0" target --listen 0.0.0.0:8080 --threads 1 &

until [ "$("$0" nodes | grep -cE 'first|second')" = 2 ]; do sleep 0.1; done
"$0" submit test.yaml --workers 2 --watch --out json=summary.json
"#;

const PROTECTED: [&str; 8] = [
    "127.0.0.1:7780",
    "localhost:7780",
    "0.0.0.0:7780",
    "10.9.1.1:7781",
    "127.0.0.2:7781",
    "10.9.1.1:7700",
    "127.0.0.1:7782",
    "10.9.1.1:7783",
];

#[needs("ip", "namespace:net", "namespace:mount")]
#[test]
fn no_address_of_the_machine_leads_to_a_port_of_the_cluster() {
    let world = World::new();
    let mut test =
        "workflows:\n  main:\n    load: { vus: 2, iterations: 1 }\n    steps:\n".to_owned();
    for (number, address) in ["10.9.1.1:8080"].iter().chain(&PROTECTED).enumerate() {
        test += &format!("      - {{ name: step{number}, get: 'http://{address}/livez' }}\n");
    }
    world.write("test.yaml", test);
    let mut command = world.of("unshare");
    command.args(["--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"]);
    command.args(["sh", "-c", CLUSTER, crate::HYPERSCALE]);

    let ended = Process::start(&mut command).end(WITHIN);

    assert!(world.path("summary.json").exists(), "{ended}");
    let summary = hyperscale_testkit::read_json(&world.path("summary.json"));
    let steps = summary["steps"].as_array().unwrap();
    let reached = steps.iter().filter(|step| step["totals"]["bytes_out"].as_u64().unwrap() > 0);
    assert_eq!(Vec::from_iter(reached.map(|step| &step["name"])), ["main/step0"], "{ended}");
    assert!(ended.stdout.contains("a node of this cluster"), "{ended}");
}
