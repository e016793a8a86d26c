//! `--on ssh` while a worker, a connection or the client fails.

use std::fs;
use std::os::unix::process::ExitStatusExt as _;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, adds_up, until};

use super::bed::{Bed, HOSTS, RUN_LIMIT, requests_by_name};

const RATE: u64 = 30;

// These words identify a process by its command line.
const CLIENT: &str = " --on ssh";
const WORKER: &str = " worker ";
const SUPERVISOR: &str = " ssh-host";
/// The process of sshd that serves the connection.
const CONNECTION: &str = "tester@notty";

/// Drops all packets between a host and the client, so that neither sees the connection close.
const CUT_LINK: &str = "
nft insert rule inet firewall input ip saddr client drop
nft add chain inet firewall output '{ type filter hook output priority 0; }'
nft add rule inet firewall output ip daddr client drop
";

/// Each user starts a process that would outlive the test.
const LOCUSTFILE: &str = "
import subprocess
from locust import HttpUser, constant, task

class Shopper(HttpUser):
    wait_time = constant(0.1)

    def on_start(self):
        subprocess.Popen(['sleep', '600'])

    @task
    def browse(self):
        self.client.get('/load')
";

/// Starts a test that runs until it is stopped, and waits for its load.
fn start_load(bed: &Bed, hosts: &[&str]) -> Process {
    let test = format!(
        "
target: http://target
workflows:
  shop:
    load: {{ rate: {RATE}/s, duration: 10m }}
    steps:
      - get: /load
"
    );
    bed.world.write("long.yaml", test);

    // Without `--force`, the target would also count the check before a long test.
    let line = format!("run long.yaml --force --out json=summary.json --hosts {}", hosts.join(","));
    let mut run = bed.start_over_ssh(&line);
    bed.until_more_requests(&mut run, 2 * RATE);
    assert_eq!(bed.senders(), hosts);
    run
}

#[track_caller]
fn kill_process(bed: &Bed, machine: &str, words: &str) {
    let id = bed.find_process(machine, words).unwrap();
    bed.as_root(machine, &format!("kill -KILL {id}"));
}

/// Kills a process on a host, and waits until another worker runs there.
#[track_caller]
fn kill_and_await_new_worker(bed: &Bed, host: &str, victim: &str) {
    let old = bed.find_process(host, WORKER).unwrap();
    kill_process(bed, host, victim);
    until("a new worker", WITHIN, || bed.find_process(host, WORKER).filter(|id| *id != old));
}

/// Like a terminal, this signals the whole process group, and thus any `ssh` that is in it.
#[track_caller]
fn stop_with_ctrl_c(bed: &Bed, run: Process) {
    let client = bed.find_process("client", CLIENT).unwrap();
    bed.as_root("client", &format!("kill -INT -- -{client}"));
    run.end(RUN_LIMIT).expect(105);
}

/// Asserts that the report has gaps for this host only, that they cover all requests that it lacks,
/// and that its counts for the other hosts are exact.
#[track_caller]
fn expect_gaps_of(bed: &Bed, lost_host: &str) {
    let summary = bed.summary();
    adds_up(&summary);
    let gaps = summary["gaps"].as_array().unwrap();
    assert!(summary["partial"] == true && !gaps.is_empty(), "{summary:#}");
    assert!(gaps.iter().all(|gap| gap["worker"] == lost_host), "{gaps:#?}");

    let reported = summary["totals"]["requests"].as_u64().unwrap();
    let in_gaps: u64 = gaps.iter().map(|gap| gap["starts"].as_u64().unwrap()).sum();
    let received = bed.received();
    assert!((reported..=reported + in_gaps).contains(&received), "{received}: {summary:#}");

    let workers = requests_by_name(&summary["workers"]);
    for (host, count) in bed.requests_to("/load") {
        assert!(host == lost_host || workers[&host] == count, "{count} from {host}: {workers:?}");
    }
}

/// Waits until the run has noticed a loss and has sent more load.
#[track_caller]
fn until_failover(bed: &Bed, run: &mut Process) {
    run.stderr.wait_for("is missing load", &run.stdout);
    bed.until_more_requests(run, 3 * RATE);
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_killed_worker_is_restarted_and_its_gap_is_reported() {
    let bed = Bed::new().with_cached_binary();
    let mut run = start_load(&bed, &HOSTS);

    kill_and_await_new_worker(&bed, "beta", WORKER);
    until_failover(&bed, &mut run);
    stop_with_ctrl_c(&bed, run);

    expect_gaps_of(&bed, "beta");
    bed.expect_nothing_left();
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_killed_connection_is_opened_again_and_its_gap_is_reported() {
    let bed = Bed::new().with_cached_binary();
    let mut run = start_load(&bed, &HOSTS);

    kill_and_await_new_worker(&bed, "beta", CONNECTION);
    until_failover(&bed, &mut run);
    stop_with_ctrl_c(&bed, run);

    expect_gaps_of(&bed, "beta");
    bed.expect_nothing_left();
}

/// No other host can take over here, so further load proves that each new worker has joined.
#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn the_only_host_sends_load_again_after_losing_its_worker_and_its_supervisor() {
    let bed = Bed::new().with_cached_binary();
    let mut run = start_load(&bed, &["beta"]);

    kill_and_await_new_worker(&bed, "beta", WORKER);
    bed.until_more_requests(&mut run, 2 * RATE);
    kill_and_await_new_worker(&bed, "beta", SUPERVISOR);
    bed.until_more_requests(&mut run, 2 * RATE);
    stop_with_ctrl_c(&bed, run);

    expect_gaps_of(&bed, "beta");
    bed.expect_nothing_left();
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_host_whose_link_is_cut_silently_cleans_up_while_the_others_go_on() {
    let bed = Bed::new().with_cached_binary();
    let mut run = start_load(&bed, &HOSTS);

    bed.as_root("beta", CUT_LINK);
    until_failover(&bed, &mut run);
    bed.expect_nothing_left_on("beta");
    stop_with_ctrl_c(&bed, run);

    expect_gaps_of(&bed, "beta");
    bed.expect_nothing_left();
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn ctrl_c_stops_the_load_and_every_request_is_reported() {
    let bed = Bed::new().with_cached_binary();
    let run = start_load(&bed, &HOSTS);

    stop_with_ctrl_c(&bed, run);

    bed.expect_nothing_left();
    let summary = bed.summary();
    assert_eq!(summary["status"], "cancelled");
    assert_eq!(summary["partial"], false, "{summary:#}");
    assert_eq!(requests_by_name(&summary["workers"]), bed.requests_to("/load"));
}

#[needs("ip", "locust", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_killed_client_leaves_no_worker_no_child_process_and_no_key() {
    let bed = Bed::new().with_cached_binary();
    fs::create_dir(bed.world.path("test")).unwrap();
    bed.world.write("test/locustfile.py", LOCUSTFILE);
    let line = "run test/locustfile.py -H http://target -u 3 -d 10m --hosts alpha,beta,gamma";
    let mut run = bed.start_over_ssh(line);
    bed.until_more_requests(&mut run, 1);
    for host in HOSTS {
        until("the user's child process", WITHIN, || bed.find_process(host, "sleep 600"));
        assert!(!bed.key_files(host).is_empty(), "the test must be able to find the keys");
    }

    kill_process(&bed, "client", CLIENT);

    assert_eq!(run.end(WITHIN).status.signal(), Some(9));
    bed.expect_nothing_left();
}
