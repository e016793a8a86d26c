//! What identifies VUs, iterations, and Python processes when their load moves.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_test_requires::needs;
use hyperscale_testkit::{
    Ended, Process, Recorder, SmallCluster, WITHIN, World, missing, read_json, until,
};
use rustix::process::Signal;

/// Each request names its worker and its process, and the part of the data that it would use. A
/// process kills itself if it finds a file with its ID.
const LOCUSTFILE: &str = "
import os
from locust import HttpUser, constant, task

class Buyer(HttpUser):
    wait_time = constant(0.2)

    @task
    def buy(self):
        if os.path.exists(f'$KILL{os.getpid()}'):
            os.kill(os.getpid(), 9)
        index = self.environment.runner.worker_index
        count = self.environment.parsed_options.expect_workers
        self.client.get(f'/{os.getppid()}/{os.getpid()}/{index}-of-{count}', name='buy')

class Visitor(Buyer):
    pass
";

const SCRIPT: &str = "
import http from 'k6/http';
import exec from 'k6/execution';
import { sleep } from 'k6';

export const options = {
  scenarios: {
    looping: { executor: 'constant-vus', vus: 2, duration: '20s' },
    ramping: { executor: 'ramping-vus', startVUs: 2, stages: [{ target: 4, duration: '20s' }] },
    each: { executor: 'per-vu-iterations', vus: 2, iterations: 80 },
    shared: { executor: 'shared-iterations', vus: 2, iterations: 160 },
    rate: { executor: 'constant-arrival-rate', rate: 10, duration: '20s', preAllocatedVUs: 8 },
  },
};

export default function () {
  const { name, iterationInTest } = exec.scenario;
  http.get(`$TARGET/${name}/${__VU}/${__ITER}/${iterationInTest}`, { tags: { name } });
  sleep(0.2);
}
";

/// Runs [`LOCUSTFILE`] with `hyperscale locust`, until the target has requests of all `processes`.
fn start_locust(
    world: &World,
    cluster: &SmallCluster<'_>,
    target: &Recorder,
    processes: usize,
) -> Process {
    start_locustfile(world, cluster, target, LOCUSTFILE, processes)
}

fn start_locustfile(
    world: &World,
    cluster: &SmallCluster<'_>,
    target: &Recorder,
    code: &str,
    processes: usize,
) -> Process {
    std::fs::create_dir_all(world.path("test")).unwrap();
    let code = code.replace("$KILL", world.path("kill-").to_str().unwrap());
    world.write("test/locustfile.py", code);
    let line = format!(
        "locust --headless --only-summary -f test/locustfile.py -u 12 -r 12 -t 30 -H {} --gate {} \
         --out json=out.json --set run.max_missing=50%",
        target.url, cluster.control.api
    );

    let client = world.start(line.split(' '));
    until("requests of all processes", WITHIN, || {
        (processes_by_part(target, "/").len() == processes).then_some(())
    });
    target.until_count("/", 150);
    client
}

/// For each part of the data, the processes that have used it in requests with this prefix.
fn processes_by_part(target: &Recorder, prefix: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut processes = BTreeMap::<String, BTreeSet<String>>::new();
    for path in target.paths().iter().filter(|path| path.starts_with(prefix)) {
        let [_, _, process, part] = path.split('/').collect::<Vec<_>>()[..] else {
            panic!("{path}")
        };
        processes.entry(part.to_owned()).or_default().insert(process.to_owned());
    }
    processes
}

#[track_caller]
fn assert_one_process_for_each(target: &Recorder, worker: &Process, parts: &[&str]) {
    let processes = processes_by_part(target, &format!("/{}/", worker.id()));
    assert_eq!(Vec::from_iter(processes.keys()), parts);
    assert!(processes.values().all(|ids| ids.len() == 1), "{processes:?}");
}

#[track_caller]
fn assert_doubt_about_repeated_data(world: &World, ended: &Ended) {
    ended.expect(115);
    let summary = read_json(&world.path("out.json"));
    assert_eq!(summary["objections"], serde_json::json!([{ "kind": "repeated_data" }]), "{ended}");
}

#[needs("locust")]
#[test]
fn a_busy_survivor_takes_the_index_of_a_killed_worker() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let mut cluster = SmallCluster::start(&world, 2);
    let client = start_locust(&world, &cluster, &target, 2);

    cluster.workers[0].kill();
    let ended = client.end(2 * WITHIN);

    assert_doubt_about_repeated_data(&world, &ended);
    assert_one_process_for_each(&target, &cluster.workers[1], &["0-of-2", "1-of-2"]);
    assert!(missing(&read_json(&world.path("out.json"))["account"][0], "worker_lost") > 0.0);
}

#[needs("locust")]
#[test]
fn a_worker_with_fewer_cores_takes_all_indexes_of_a_drained_one() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let mut cluster = SmallCluster::start(&world, 0);
    let flags = ["--cores", "2", "--drain", "20s", "--renewal", "250ms"];
    let large = world.worker_with(&cluster.control, &flags);
    cluster.control.until_free(2);
    let client = start_locust(&world, &cluster, &target, 2);
    cluster.add_worker();
    cluster.control.until_free(1);

    large.signal(Signal::TERM);
    let ended = client.end(2 * WITHIN);

    assert_doubt_about_repeated_data(&world, &ended);
    assert_one_process_for_each(&target, &cluster.workers[0], &["0-of-2", "1-of-2"]);
}

#[needs("locust")]
#[test]
fn the_report_warns_of_a_replacement_that_began_without_the_master() {
    // A worker and its Python process must start before the 30 s of the load are over.
    let world = World::quiet().with_python();
    let target = Recorder::start();
    let mut cluster = SmallCluster::start(&world, 1);
    // A file that mentions `worker_index` would wait for the master.
    let code = LOCUSTFILE.replace("self.environment.runner.worker_index", "0");
    let client = start_locustfile(&world, &cluster, &target, &code, 1);

    client.signal(Signal::STOP);
    cluster.workers[0].kill();
    cluster.add_worker();
    until("a request of the replacement", WITHIN, || {
        let prefix = format!("/{}/", cluster.workers[1].id());
        (!processes_by_part(&target, &prefix).is_empty()).then_some(())
    });
    client.signal(Signal::CONT);
    let ended = client.end(2 * WITHIN);

    let warnings = read_json(&world.path("out.json"))["script_warnings"].to_string();
    assert!(warnings.contains("began without the master"), "{ended}");
}

#[needs("locust")]
#[test]
fn a_killed_python_process_is_replaced_by_one_with_its_index() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let cluster = SmallCluster::start(&world, 2);
    let client = start_locust(&world, &cluster, &target, 2);
    let before = processes_by_part(&target, "/");

    world.write(&format!("kill-{}", before["0-of-2"].first().unwrap()), "");
    let ended = client.end(2 * WITHIN);

    assert_doubt_about_repeated_data(&world, &ended);
    let after = processes_by_part(&target, "/");
    let counts: Vec<_> = after.iter().map(|(part, ids)| (part.as_str(), ids.len())).collect();
    assert_eq!(counts, [("0-of-2", 2), ("1-of-2", 1)]);
}

#[test]
fn a_drain_continues_the_iteration_numbers_under_any_executor() {
    // A handover can cost more than 1% of so short a test, whose subject is the numbering.
    let world = World::quiet().with_missing_load();
    let target = Recorder::start();
    let mut cluster = SmallCluster::start(&world, 1);
    let job = cluster.submit(&world.write("test.js", SCRIPT.replace("$TARGET", &target.url)));
    target.until_count("/", 50);
    cluster.add_worker();
    cluster.control.until_free(1);

    cluster.workers[0].signal(Signal::TERM);
    let (ended, summary) = cluster.watch(&job);

    ended.expect(0);
    let paths = target.paths();
    let mut of_vus = BTreeSet::new();
    let mut of_scenarios = BTreeSet::new();
    let mut numbers_by_vu = BTreeMap::<_, Vec<usize>>::new();
    for path in &paths {
        let [_, scenario, vu, iteration, in_test] = path.split('/').collect::<Vec<_>>()[..] else {
            panic!("{path}")
        };
        assert!(of_vus.insert((vu, iteration)), "{path}");
        assert!(of_scenarios.insert((scenario, in_test)), "{path}");
        assert!(in_test.parse::<u64>().unwrap() < 1_000, "{path}");
        numbers_by_vu.entry((scenario, vu)).or_default().push(iteration.parse().unwrap());
    }

    for ((scenario, vu), numbers) in numbers_by_vu {
        // The attempts of a rate overlap for a second, in which one VU might get all starts.
        let skipped_max = if scenario == "rate" { 20 } else { 0 };
        let end = numbers.len() + skipped_max;
        assert!(numbers.iter().all(|&number| number < end), "{scenario}, VU {vu}: {numbers:?}");
        assert!(scenario != "each" || numbers.len() == 80, "VU {vu}: {numbers:?}");
    }

    let warnings = summary["script_warnings"].to_string();
    for scenario in ["looping", "ramping", "each", "shared", "rate"] {
        assert!(warnings.contains(&format!("VUs of {scenario} moved")), "{ended}");
    }
    assert!(!warnings.contains("repeated iteration numbers"), "{ended}");
}
