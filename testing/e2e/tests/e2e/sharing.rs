//! Jobs of several clients in one datacenter, which get cores by need.

use std::path::PathBuf;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{
    Control, Ended, Process, Target, WITHIN, World, http, is_long, missing, now, read_json, until,
};
use rustix::process::Signal;
use serde_json::{Value, json};

const CLIENTS: [&str; 3] = ["ann", "bob", "cy"];

/// A gate with its manager, a token for each client, and a target.
struct SharedCluster<'a> {
    world: &'a World,
    control: Control,
    target: Target,
    workers: Vec<Process>,
}

fn token(client: &str) -> String {
    format!("{client}-0123456789")
}

impl<'a> SharedCluster<'a> {
    fn start(world: &'a World, more: &[&str]) -> Self {
        let tokens = CLIENTS.map(|client| format!("--token={client}:admin:{}", token(client)));
        let mut words = Vec::new();
        words.extend(tokens.iter().map(String::as_str).chain(more.iter().copied()));
        let control = world.control_with("127.0.0.1:0", "127.0.0.1:0", &words);
        Self { world, control, target: world.target(), workers: Vec::new() }
    }

    fn add_worker(&mut self, more: &[&str]) {
        let name = format!("--name=w{}", self.workers.len());
        self.workers
            .push(self.world.worker_with(&self.control, &[&[name.as_str()], more].concat()));
        let workers = self.workers.len();
        until("the worker", WITHIN, || (self.datacenter()["workers"] == workers).then_some(()));
    }

    fn text(&self, path: &str) -> String {
        let bearer = format!("Bearer {}", token("ann"));
        let (status, body) =
            http(&self.control.api, "GET", path, &[("authorization", &bearer)], "");
        assert_eq!(status, 200, "{path}: {body}");
        body
    }

    fn get(&self, path: &str) -> Value {
        serde_json::from_str(&self.text(&format!("/api/v1{path}"))).unwrap()
    }

    fn datacenter(&self) -> Value {
        self.get("/datacenters")[0].clone()
    }

    fn run(&self, client: &str, words: &[&str]) -> Ended {
        let mut command = self.world.command();
        command
            .env("HYPERSCALE_TOKEN", token(client))
            .args(words)
            .args(["--gate", &self.control.api]);
        Process::start(&mut command).end(2 * WITHIN)
    }

    #[track_caller]
    fn submit(&self, client: &str, test: &std::path::Path, more: &[&str]) -> String {
        let ended = self.run(client, &[&["submit", test.to_str().unwrap()], more].concat());
        ended.expect(0);
        ended.stdout.trim().to_owned()
    }

    /// A test of one request, with further keys of its workflow.
    fn test(&self, name: &str, keys: &str) -> PathBuf {
        let url = self.target.url("/");
        self.world.write(
            &format!("{name}.yaml"),
            format!("workflows:\n  w: {{ {keys}, steps: [ {{ get: '{url}' }} ] }}\n"),
        )
    }

    fn until_state(&self, job: &str, state: &str) {
        until(&format!("{job} to be {state}"), 2 * WITHIN, || {
            (self.get(&format!("/jobs/{job}"))["state"]["state"] == state).then_some(())
        });
    }

    /// The summary of a job, and its events, once it has ended.
    fn result(&self, job: &str) -> (Value, String) {
        self.until_state(job, "ended");
        let out = format!("json={job}.json");
        self.run("ann", &["results", job, "--out", &out]).expect_no_panic();
        let events = self.get(&format!("/jobs/{job}/results"))["events"].to_string();
        (read_json(&self.world.path(&format!("{job}.json"))), events)
    }
}

fn requests(summary: &Value) -> u64 {
    summary["totals"]["requests"].as_u64().unwrap()
}

#[test]
fn three_clients_run_ten_small_jobs_each_at_once_on_four_cores() {
    let world = World::new();
    let mut shared = SharedCluster::start(&world, &[]);
    let test = shared.test("small", "load: { rate: 5/s, duration: 10m }");
    let submit = |client| (0..10).map(move |_| client);
    let jobs: Vec<String> =
        CLIENTS.into_iter().flat_map(submit).map(|it| shared.submit(it, &test, &[])).collect();
    let wanted = "hyperscale_datacenter_cores_wanted{datacenter=\"local\"} 2\n";
    until("the need of cores", WITHIN, || shared.text("/metrics").contains(wanted).then_some(()));

    (0..2).for_each(|_| shared.add_worker(&["--cores=2"]));

    until("load of all jobs at once", WITHIN, || {
        let nodes = shared.get("/nodes");
        let seats =
            nodes.as_array().unwrap().iter().map(|it| it["seats"].as_array().unwrap().len());
        (seats.sum::<usize>() == 30).then_some(())
    });
    shared.target.until_counted(shared.target.counted().requests + 450);
    jobs.iter().for_each(|job| shared.run("ann", &["cancel", job]).expect(0));
    let sent: Vec<u64> = jobs.iter().map(|job| requests(&shared.result(job).0)).collect();
    assert!(sent.iter().all(|requests| *requests > 0), "{sent:?}");
    assert_eq!(sent.iter().sum::<u64>(), shared.target.counted().requests);
}

#[test]
fn a_job_at_the_limit_of_its_generator_spreads_to_a_worker_that_joins() {
    let world = World::new();
    let mut shared = SharedCluster::start(&world, &[]);
    shared.add_worker(&["--cores=1"]);
    // These iterations keep a thread busy all the time.
    let script = format!(
        "import http from 'k6/http';
         export const options = {{ scenarios: {{ s: {{ executor: 'constant-arrival-rate', rate: 60, \
           duration: '18s', preAllocatedVUs: 12, maxVUs: 12 }} }} }};
         export default function () {{
           for (const end = Date.now() + 20; Date.now() < end;);
           http.get('{}');
         }}",
        shared.target.url("/")
    );
    let job = shared.submit("ann", &world.write("heavy.js", script), &[]);
    until("the wish for more cores", WITHIN, || {
        (shared.datacenter()["cores_wanted"].as_u64() > Some(1)).then_some(())
    });

    shared.add_worker(&["--cores=2"]);

    let (summary, events) = shared.result(&job);
    assert!(events.contains("was near the limit of its cores on w0"), "{events}");
    assert_eq!(summary["datacenters"][0]["workers"], 2, "{summary:#}");
    assert_eq!(summary["account"][0]["planned"], 1_080.0);
    assert_eq!(requests(&summary), shared.target.counted().requests);
}

#[test]
fn a_paused_job_lends_its_cores_and_then_sends_all_its_load() {
    let world = World::new();
    let mut shared = SharedCluster::start(&world, &["--max-cores=bob=1", "--max-priority=normal"]);
    (0..2).for_each(|_| shared.add_worker(&["--cores=1"]));
    let first = shared.submit(
        "ann",
        &shared.test("first", "load: { rate: 4/s, duration: 6s }"),
        &["--workers=2"],
    );
    shared.target.until_counted(4);
    shared.run("ann", &["jobs", "pause", &first]).expect(0);
    let test = shared.test("second", "load: { vus: 2, total: 10 }");
    let path = test.to_str().unwrap();
    shared.run("bob", &["submit", path, "--cores=2"]).refuses(112, &["`bob` may use at most 1"]);
    shared
        .run("cy", &["submit", path, "--set=run.priority=high"])
        .refuses(112, &["--max-priority"]);

    let (second, _) = shared.result(&shared.submit("cy", &test, &["--workers=2"]));
    let idle = "workflows: { w: { load: { vus: 2, duration: 5m }, steps: [ pause: 1s ] } }";
    let third = shared.submit("cy", &world.write("idle.yaml", idle), &["--cores=2"]);
    let until_it_is = |job: &str, state: &str| {
        until(state, WITHIN, || {
            let jobs = shared.run("ann", &["jobs"]).stdout + &shared.run("cy", &["jobs"]).stdout;
            jobs.lines().any(|line| line.contains(job) && line.contains(state)).then_some(())
        })
    };
    until_it_is(&third, "running");
    shared.run("ann", &["jobs", "resume", &first]).expect(0);
    until_it_is(&first, "queued");
    shared.run("cy", &["cancel", &third, "--now"]).expect(0);

    assert_eq!((&second["datacenters"][0]["cores"], requests(&second)), (&json!(2), 10));
    let (summary, events) = shared.result(&first);
    assert!(events.contains("gave its cores on w0 to another job"), "{events}");
    assert!(missing(&summary["account"][0], "moved") < 0.5, "{summary:#}");
    assert_eq!(requests(&summary) + 10, shared.target.counted().requests);
}

#[needs("chromium", "node", "npm:playwright-core")]
#[test]
fn a_wait_for_cores_between_workflows_changes_neither_load_nor_verdict() {
    let world = World::new();
    let mut shared = SharedCluster::start(&world, &[]);
    shared.add_worker(&["--cores=1"]);
    let test = format!(
        "target: {}
workflows:
  first: {{ load: {{ vus: 1, duration: 5m }}, steps: [ get: /, pause: 1s ] }}
  main: {{ after: {{ any: [ first ] }}, load: {{ rate: 2/s, duration: 2s }}, steps: [ get: / ] }}
  late: {{ start_after: 20s, load: {{ rate: 1/s, duration: 3s }}, steps: [ get: / ] }}
thresholds:
  - {{ expect: requests == 3, workflow: late, during: 19s..25s }}
  - {{ expect: requests == 4, workflow: main, during: 0s..19s }}
",
        shared.target.url("")
    );
    let job = shared.submit("ann", &world.write("test.yaml", test), &["--cores=1"]);
    shared.target.until_counted(1);
    let idle = "workflows: { w: { load: { vus: 1, duration: 22s }, steps: [ pause: 1s ] } }";
    let other = shared.submit("bob", &world.write("idle.yaml", idle), &["--set=run.priority=high"]);
    until("the other job to wait", WITHIN, || {
        (shared.datacenter()["cores_wanted"] == 2).then_some(())
    });

    shared.run("ann", &["cancel", &job, "--workflow=first"]).expect(0);

    shared.until_state(&other, "ended");
    let (summary, events) = shared.result(&job);
    assert_eq!(summary["verdict"], "passed", "{summary:#}");
    assert!(summary["waited_ms"].as_u64() >= Some(22_000), "{events}");
    assert!(summary["duration_ms"].as_u64() < Some(30_000), "{events}");
    shared.run("ann", &["results", &job, "--out=html=report.html"]).expect_no_panic();
    let page = format!("file://{}", world.path("report.html").display());
    crate::pages::expect_shown(&world, &page, &[" waiting), ", "in the charts +00:"]);
}

#[test]
fn loads_are_raised_up_to_their_ceilings() {
    let world = World::new();
    let mut shared = SharedCluster::start(&world, &[]);
    shared.add_worker(&["--cores=1"]);
    let url = shared.target.url("/");
    let test = format!(
        "workflows:
  rate: {{ load: {{ rate: 4/s, duration: 8s }}, ceiling: 500%, steps: [ {{ get: '{url}' }} ] }}
  vus: {{ load: {{ vus: 2, duration: 8s }}, ceiling: 300%, steps: [ {{ get: '{url}' }}, {{ pause: 200ms }} ] }}\n"
    );
    let job = shared.submit("ann", &world.write("raised.yaml", test), &[]);

    shared.run("ann", &["jobs", "scale", &job, "rate=20/s", "vus=6"]).expect(0);

    assert!(shared.run("ann", &["jobs", "scale", &job, "vus=7"]).stderr.contains("`ceiling`"));
    let (summary, _) = shared.result(&job);
    let planned = |index: usize| summary["account"][index]["planned"].as_f64().unwrap();
    // Each plan shows for how many seconds it was raised. It is the same time, within a window of
    // metrics.
    let raised_for = [(planned(0) - 4.0 * 8.0) / 16.0, (planned(1) - 2.0 * 8.0) / 4.0];
    assert!(raised_for.iter().all(|seconds| (2.0..=8.0).contains(seconds)), "{summary:#}");
    assert!((raised_for[0] - raised_for[1]).abs() <= 1.0, "{summary:#}");
    assert_eq!(requests(&summary), shared.target.counted().requests);
}

#[test]
fn a_director_raises_a_job_from_no_vus_and_ends_it_with_nothing_missing() {
    let world = World::new();
    let mut shared = SharedCluster::start(&world, &[]);
    shared.add_worker(&["--cores=1"]);
    let authorization = format!("Bearer {}", token("ann"));
    let post = |path: &str, body: &Value| -> Value {
        let headers = [("authorization", authorization.as_str())];
        let (status, response) =
            http(&shared.control.api, "POST", path, &headers, &body.to_string());
        assert!(status < 300, "{response}");
        serde_json::from_str(&response).unwrap()
    };

    let url = shared.target.url("/");
    let test = format!(
        "workflows:
  late:
    load: {{ vus: 1, max_vus: 2, duration: 10m }}
    steps: [ {{ get: '{url}' }}, {{ pause: 200ms }} ]
  early:
    load: {{ vus: 1, duration: 10m }}
    steps: [ {{ get: '{url}' }}, {{ pause: 200ms }} ]\n"
    );
    let mut submission: Value =
        serde_json::from_str(&crate::jobs::submission(&test, "directed")).unwrap();
    let plan = &mut submission["plan"];
    plan["workflows"][0]["load"]["vus"] = json!(0);
    for workflow in plan["workflows"].as_array_mut().unwrap() {
        workflow["is_directed"] = json!(true);
    }
    let job = post("/api/v1/jobs", &submission)["job"].as_str().unwrap().to_owned();
    let path = format!("/api/v1/jobs/{job}/direct");
    until("the first request", WITHIN, || (shared.target.counted().requests > 0).then_some(()));

    post(&path, &json!({ "sequence": 1, "vus": { "late": 5, "early": 0 } }));
    let wanted = shared.target.counted().requests + 30;
    until("more requests", WITHIN, || (shared.target.counted().requests >= wanted).then_some(()));
    post(&path, &json!({ "sequence": 2, "finish": true }));

    let (summary, _) = shared.result(&job);
    assert_eq!(summary["status"], "completed");
    for account in summary["account"].as_array().unwrap() {
        assert_eq!(account["missing"], 0, "{account:#}");
        assert!((0.001..300.0).contains(&account["planned"].as_f64().unwrap()), "{account:#}");
    }
    assert_eq!(requests(&summary), shared.target.counted().requests);
}

#[test]
fn a_killed_worker_stays_listed_as_lost_and_a_drained_one_does_not() {
    let world = World::new();
    let mut shared = SharedCluster::start(&world, &[]);
    (0..3).for_each(|_| shared.add_worker(&["--cores=1"]));

    shared.workers[0].kill();
    shared.workers[1].signal(Signal::TERM);

    until("one worker", WITHIN, || {
        (shared.datacenter()["reason"] == "1 of 2 workers is lost").then_some(())
    });
    assert_eq!(shared.datacenter()["health"], "degraded");
    let listed = shared.run("ann", &["nodes"]).stdout;
    let lost: Vec<&str> = listed.lines().filter(|line| line.contains(" lost ")).collect();
    assert!(lost.len() == 1 && lost[0].contains(" w0 ") && !listed.contains(" w1 "), "{listed}");
    shared.run("ann", &["cluster", "drain", lost[0].split(' ').next().unwrap()]).expect(0);
    assert_eq!(shared.datacenter()["health"], "healthy");
}

#[test]
fn tmo_06_a_slow_setup_that_sends_requests_extends_the_deadline() {
    let world = World::new();
    let target = world.target();
    let url = target.url("/");
    let test = format!(
        "run: {{ deadline: 9s }}
workflows:
  fill: {{ load: once, steps: [ {{ repeat: {{ times: 16, steps: [ {{ get: '{url}' }}, {{ pause: 500ms }} ] }} }} ] }}
  w: {{ after: fill, load: {{ rate: 2/s, duration: 3s }}, steps: [ {{ get: '{url}' }} ] }}\n"
    );

    let (ended, summary) = world.run_test(&world.write("slow.yaml", test), &[]);

    ended.expect(0);
    assert_eq!(summary["status"], "completed", "{ended}");
    assert!(ended.stderr.contains("deadline is extended by up to 30s"), "{ended}");
}

#[test]
fn the_default_limit_of_setup_is_extended_while_it_sends_requests() {
    let world = World::new();
    let target = world.target();
    // Only a long run waits for the default; a limit that the script states is kept.
    let (options, code) = if is_long() { ("{}", 0) } else { ("{ setupTimeout: '2s' }", 100) };
    let script = format!(
        "import http from 'k6/http'; import {{ sleep }} from 'k6';
         export const options = {options};
         export function setup() {{ for (let i = 0; i < 64; i++) {{ http.get('{}'); sleep(1); }} }}
         export default function () {{}}",
        target.url("/")
    );
    let began = now();

    let ended =
        world.start(["run", world.write("setup.js", script).to_str().unwrap()]).end(2 * WITHIN);

    ended.expect(code);
    assert_eq!(
        ended.stderr.contains("its time limit is extended"),
        is_long(),
        "{ended} {:?}",
        began.elapsed()
    );
}

#[test]
fn a_job_that_never_gets_cores_fails_no_threshold() {
    let world = World::new();
    let shared = SharedCluster::start(&world, &[]);
    let test = shared.test("late", "load: { rate: 1/s, duration: 1s }");
    let flags = ["--set=run.deadline=2s", "--set=thresholds=[ requests > 0, latency.p95 < 1s ]"];

    let job = shared.submit("ann", &test, &flags);

    shared.run("ann", &["watch", &job]).expect(102);
    assert_eq!(shared.result(&job).0["verdict"], "not_judged");
}

#[test]
fn a_workflow_that_is_cancelled_before_its_start_fails_no_threshold() {
    let world = World::new();
    let mut shared = SharedCluster::start(&world, &[]);
    shared.add_worker(&["--cores=1"]);
    let test = format!(
        "target: {}
workflows:
  first: {{ load: {{ rate: 2/s, duration: 5m }}, steps: [ get: / ] }}
  next: {{ after: [ first ], load: {{ rate: 2/s, duration: 5m }}, steps: [ get: / ] }}
thresholds: [ 'latency.p95{{workflow=next}} < 1s', 'requests{{workflow=next}} > 9' ]",
        shared.target.url("")
    );
    let job = shared.submit("ann", &world.write("test.yaml", test), &[]);
    shared.target.until_counted(1);

    shared.run("ann", &["cancel", &job]).expect(0);

    shared.run("ann", &["watch", &job]).expect(105);
}
