//! `--on ssh` with hosts that work.

use std::fs;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, is_whole, now, read_json, record_time};

use super::bed::{BINARY, Bed, HOSTS, RUN_LIMIT, checksum_of, requests_by_name};

const K6_SCRIPT: &str = "
import http from 'k6/http';
import exec from 'k6/execution';

export const options = {
  scenarios: { shop: { executor: 'per-vu-iterations', vus: 6, iterations: 5 } },
};

export function setup() {
  http.get('http://target/load/setup');
  return { shelf: 'books' };
}

export default function (data) {
  console.log(`VU ${exec.vu.idInTest}, iteration ${exec.vu.iterationInScenario};`);
  http.get(`http://target/load/${data.shelf}`);
}
";

const LOCUSTFILE: &str = "
from locust import HttpUser, constant, events, task

class Shopper(HttpUser):
    wait_time = constant(0.1)

    @task
    def browse(self):
        self.client.get('/load')

@events.quitting.add_listener
def print_count(environment):
    print(f'counted {environment.stats.num_requests};')
";

/// The bytes that the client has sent to all machines.
fn bytes_sent(bed: &Bed) -> u64 {
    let json = bed.as_root("client", "ip -json -statistics link show eth0");
    let links: serde_json::Value = serde_json::from_str(&json).unwrap();
    links[0]["stats64"]["tx"]["bytes"].as_u64().unwrap()
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_yaml_test_runs_on_three_hosts_and_only_its_first_run_uploads_the_binary() {
    // This is far more than the messages of a run, and far less than a compressed binary.
    const UPLOAD_BYTES: u64 = 3_000_000;
    let bed = Bed::new();

    let first = bed.run_test("--hosts alpha,beta,gamma");

    first.refuses(0, &["copying the binary"]);
    bed.expect_whole_test_from(&HOSTS);
    bed.expect_nothing_left();
    assert!(HOSTS.iter().all(|host| bed.cache_entry(host).is_file()));
    let first_bytes = bytes_sent(&bed);
    assert!(first_bytes > 3 * UPLOAD_BYTES, "{first_bytes} bytes");

    let began = now();
    let mut second = bed.start_over_ssh("run test.yaml --hosts alpha,beta,gamma");
    bed.until_more_requests(&mut second, 1);
    record_time("ssh.first_request", began.elapsed());

    second.end(RUN_LIMIT).expect(0);
    assert_eq!(bed.received(), 120);
    let second_bytes = bytes_sent(&bed) - first_bytes;
    assert!(second_bytes < UPLOAD_BYTES, "{second_bytes} bytes");
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_k6_script_runs_its_setup_once_and_each_line_of_its_console_arrives_once() {
    let bed = Bed::new().with_cached_binary();
    bed.world.write("test.js", K6_SCRIPT);

    let line = "k6 run test.js --summary-export k6.json --hosts alpha,beta,gamma";
    let ended = bed.start_over_ssh(line).end(RUN_LIMIT);

    ended.expect(0);
    assert_eq!(read_json(&bed.world.path("k6.json"))["metrics"]["http_reqs"]["count"], 31);
    assert_eq!(bed.senders(), HOSTS);
    assert_eq!(bed.requests_to("/load/setup").into_values().collect::<Vec<_>>(), [1]);
    assert_eq!(bed.requests_to("/load/books").into_values().collect::<Vec<_>>(), [10, 10, 10]);
    for vu in 1..=6 {
        for iteration in 0..5 {
            let message = format!("VU {vu}, iteration {iteration};");
            assert_eq!(ended.stderr.matches(&message).count(), 1, "{message} {ended}");
        }
    }
    bed.expect_nothing_left();
}

#[needs("ip", "locust", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_locustfile_runs_on_three_hosts_and_its_master_sees_all_requests() {
    let bed = Bed::new().with_cached_binary();
    fs::create_dir(bed.world.path("test")).unwrap();
    bed.world.write("test/locustfile.py", LOCUSTFILE);

    let line = "locust -f test/locustfile.py --headless -u 3 -r 3 -t 3s --stop-timeout 10 \
                --host http://target --hosts alpha,beta,gamma --out json=summary.json";
    let ended = bed.start_over_ssh(line).end(RUN_LIMIT);

    ended.expect(0);
    assert_eq!(bed.senders(), HOSTS);
    is_whole(&bed.world, bed.received());
    assert!(ended.stdout.contains(&format!("counted {};", bed.received())), "{ended}");
    bed.expect_nothing_left();
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn datacenters_of_different_sizes_get_load_in_proportion() {
    let bed = Bed::new().with_cached_binary();
    bed.world.write("hosts.txt", "# Frankfurt\neu=alpha\neu=beta\n");

    bed.run_test("--hosts @hosts.txt --hosts us=gamma").expect(0);

    bed.expect_whole_test_from(&HOSTS);
    let datacenters = requests_by_name(&bed.summary()["datacenters"]);
    assert_eq!([datacenters["eu"], datacenters["us"]], [40, 20]);
    assert_eq!(bed.requests_to("/load")["gamma"], 20);
    bed.expect_nothing_left();
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_destination_can_name_a_user_and_a_port_and_its_worker_has_all_cores() {
    let bed = Bed::new().with_cached_binary();
    fs::write(bed.path("client/.ssh/config"), "Port 1\nHost beta\n  User tester\n").unwrap();
    let cores = std::thread::available_parallelism().unwrap().get();

    let hosts = "tester@alpha:22,beta:22,ssh://tester@gamma:22";
    let line = format!(
        "run test.yaml --on ssh --hosts {hosts} --set workflows.shop.load.vus={} \
         --out json=summary.json",
        3 * cores
    );
    Process::start(bed.client().args(line.split(' '))).end(RUN_LIMIT).expect(0);

    is_whole(&bed.world, bed.received());
    assert_eq!(bed.senders(), HOSTS);
    assert_eq!(bed.summary()["datacenters"][0]["cores"], 3 * cores);
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn hosts_behind_a_jump_host_are_reached_through_the_ssh_configuration() {
    let bed = Bed::new().with_cached_binary();
    for host in HOSTS {
        bed.as_root(host, "nft insert rule inet firewall input ip saddr client drop");
    }
    bed.world.write("ssh_config", "User tester\nHost alpha beta gamma\n  ProxyJump jump\n");

    bed.run_test("--hosts alpha,beta,gamma --ssh-config ssh_config").expect(0);

    bed.expect_whole_test_from(&HOSTS);
    assert!(!bed.cache_entry("jump").exists());
    bed.expect_nothing_left();
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_noisy_login_and_a_home_with_spaces_and_quotes_do_no_harm() {
    let bed = Bed::with_home("Jo's \"load\" $(tests)");
    let greeting = r"echo 'No mail.' >&2; printf 'Darwin arm64\nWelcome \377'";
    fs::write(bed.home("alpha").join(".bashrc"), greeting).unwrap();
    assert!(bed.as_user("alpha", "true").end(RUN_LIMIT).stdout.contains("Welcome"));

    bed.run_test("--hosts alpha").expect(0);

    bed.expect_whole_test_from(&["alpha"]);
    assert!(bed.cache_entry("alpha").is_file());
    bed.expect_nothing_left();
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_corrupt_binary_in_the_cache_is_replaced() {
    let bed = Bed::new().with_cached_binary();
    let entry = bed.cache_entry("beta");
    // The entry is a hard link, which the other tests share.
    fs::remove_file(&entry).unwrap();
    fs::copy(&BINARY.path, &entry).unwrap();
    // The last bytes are never loaded, so only the checksum reveals this damage.
    let mut bytes = fs::read(&entry).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&entry, bytes).unwrap();

    bed.run_test("--hosts beta").expect(0);

    bed.expect_whole_test_from(&["beta"]);
    assert_eq!(checksum_of(&entry), BINARY.checksum);
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn all_trials_of_a_capacity_search_run_on_the_same_workers() {
    let bed = Bed::new().with_cached_binary();

    let line = "capacity test.yaml --threshold failed<10% --start-rate 60 --max-rate 120 \
                --trial 3s --warm-up 1s --hosts alpha,beta,gamma --out json=summary.json";
    let ended = bed.start_over_ssh(line).end(RUN_LIMIT);

    // On a busy machine, the generator may be the limit.
    assert!(matches!(ended.status.code(), Some(0 | 115)), "{ended}");
    let capacity = &bed.summary()["capacity"];
    assert!(["max_rate", "generator"].contains(&capacity["ended"].as_str().unwrap()), "{ended}");
    assert!(capacity["trials"].as_array().unwrap().len() >= 2, "{ended}");
    assert_eq!(ended.stderr.matches("the workers are ready").count(), 1, "{ended}");
    assert_eq!(bed.senders(), HOSTS);
    bed.expect_nothing_left();
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn each_host_sends_its_share_to_both_builds() {
    let bed = Bed::new().with_cached_binary();
    let test = "
target: http://target
vars: { build: new }
workflows:
  shop:
    load: { rate: 30/s, duration: 3s }
    steps:
      - { name: browse, get: '/load/${vars.build}' }
";
    bed.world.write("test.yaml", test);

    let ended = bed.run_test("--hosts alpha,beta,gamma --against build=old --tolerance 500ms");

    ended.expect(0);
    assert!(ended.stdout.starts_with("PASSED: the new build is not worse"), "{ended}");
    let shares = HOSTS.map(|host| (host.to_owned(), 30)).into();
    assert_eq!(bed.requests_to("/load/new"), shares);
    assert_eq!(bed.requests_to("/load/old"), shares);
    assert_eq!(requests_by_name(&bed.summary()["workers"]), shares);
    bed.expect_nothing_left();
}
