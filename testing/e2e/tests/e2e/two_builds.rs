//! `--against`: one run that sends its load to two builds. The requests that each build has received
//! are the reference.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{World, read_json};

/// A build whose login returns its name, as a token and as a cookie.
fn build(name: &'static str, delay_ms: u64) -> MockServer {
    MockServer::http(move |request| match request.target.as_str() {
        "/login" => Response::ok().header("set-cookie", format!("build={name}")).body(name),
        _ => Response::ok().delay(Duration::from_millis(delay_ms)),
    })
}

/// The sorted targets of the requests for `/work`, without the build's own name.
fn work_of(server: &MockServer, name: &str) -> Vec<String> {
    let requests = server.requests();
    let work = requests.iter().filter(|request| request.target.starts_with("/work"));
    let mut targets: Vec<_> = work.map(|request| request.target.replace(name, "OWN")).collect();
    targets.sort();
    targets
}

#[test]
fn both_builds_get_the_same_work_from_each_worker_and_the_slower_one_fails() {
    let world = World::quiet();
    let (old, new) = (build("older", 20), build("newer", 120));
    let (control, _workers) = world.system(2);
    let rows: String = (0..100).map(|number| format!("user{number}\n")).collect();
    world.write("users.csv", format!("name\n{rows}"));
    let test = format!(
        "name: shop
target: {}
data:
  users: {{ csv: users.csv, pick: unique }}
setup:
  - {{ get: /login, capture: {{ token: {{ regex: '.+' }} }} }}
workflows:
  main:
    load: {{ rate: 20/s, duration: 3s }}
    steps:
      - get: /login
      - {{ name: work, get: '/work/${{setup.token}}/${{users.name}}' }}
",
        new.url()
    );
    world.write("shop.yaml", test);
    let line = format!(
        "submit shop.yaml --gate {} --workers 2 --watch --against {} --tolerance 50%,20ms \
         -o json=s.json -o markdown=s.md",
        control.api,
        old.url()
    );

    let ended = world.run(line.split_whitespace());

    ended.expect(99);
    assert!(ended.stdout.starts_with("FAILED: worse than the old build"), "{ended}");
    assert!(ended.stderr.contains("used once for each build"), "{ended}");
    for (server, name) in [(&old, "older"), (&new, "newer")] {
        let work = work_of(server, name);
        assert_eq!(BTreeSet::from_iter(&work).len(), 60, "{work:?}");
        assert!(work.iter().all(|target| target.starts_with("/work/OWN/user")), "{work:?}");
        let requests = server.requests();
        let mut cookies = requests.iter().filter_map(|request| request.header("cookie"));
        assert!(cookies.all(|cookie| cookie == format!("build={name}")));
    }
    assert_eq!(work_of(&old, "older"), work_of(&new, "newer"));

    let summary = read_json(&world.path("s.json"));
    assert_eq!(summary["totals"]["requests"], 120, "only the new build counts: {ended}");
    assert_eq!(summary["workers"].as_array().unwrap().len(), 2, "{ended}");
    let markdown = std::fs::read_to_string(world.path("s.md")).unwrap();
    assert!(markdown.contains("| Old build | New build |"), "{markdown}");
}

const SCRIPT: &str = "
import http from 'k6/http';
export const options = { vus: 2, iterations: 60 };
export function setup() {
  const login = http.get(`${__ENV.BASE}/login`);
  if (login.status !== 200) throw new Error('no login');
  return login.body;
}
export default function (token) { http.get(`${__ENV.BASE}/work/${token}?${Math.random()}`, { tags: { name: 'work' } }); }
";

#[test]
fn a_script_runs_its_setup_for_each_build_and_draws_the_same_random_values() {
    let world = World::quiet();
    let (old, new) = (build("older", 60), build("newer", 10));
    world.write("s.js", SCRIPT);
    let (new_base, old_base) = (format!("BASE={}", new.url()), format!("BASE={}", old.url()));

    let ended =
        world.run(["run", "s.js", "-e", &new_base, "--against", &old_base, "--tolerance", "200ms"]);

    ended.expect(0);
    assert!(ended.stdout.starts_with("PASSED: the new build is not worse"), "{ended}");
    let work = work_of(&old, "older");
    assert_eq!(BTreeSet::from_iter(&work).len(), 60, "{work:?}");
    assert!(work.iter().all(|target| target.starts_with("/work/OWN?")), "{work:?}");
    assert_eq!(work_of(&new, "newer"), work);
}

#[test]
fn plan_history_and_compare_know_the_old_build() {
    let world = World::quiet();
    let (old, new) = (build("older", 10), build("newer", 150));
    let test = format!("{}/work -n 40 --vus 4 --against {}", new.url(), old.url());
    world.run(format!("run {test}").split(' ')).expect(99);

    let plan = world.run(format!("plan {test}").split(' '));
    let history = world.run(["history"]);
    let compared = world.run(["compare", "--check"]);

    assert!(plan.stdout.contains(&format!("the old build is at {}", old.url())), "{plan}");
    assert_eq!(history.stdout.lines().count(), 1, "{history}");
    assert!(history.stdout.contains(&format!("against {}", old.url())), "{history}");
    compared.expect(99);
    assert!(compared.stdout.contains(&format!("old build: {}", old.url())), "{compared}");
}

#[test]
fn a_run_that_has_compared_no_step_with_the_old_build_does_not_pass() {
    let world = World::quiet();
    let (old, new) = (build("older", 0), build("newer", 0));
    let large = MockServer::http(|_| Response::ok().body("x".repeat(5_000)));
    world.write("s.js", SCRIPT);
    // This script reads `OLD`, but still sends everything to `BASE`.
    world.write("idle.js", format!("{SCRIPT}\nconst unused = __ENV.OLD;"));
    let misspelled = format!("run s.js -e BASE={} --against BSAE={}", new.url(), old.url());
    world.run(misspelled.split(' ')).refuses(104, &["BSAE: the test does not read this variable"]);
    let cases = [
        (format!("idle.js -e BASE={} --against OLD={}", new.url(), old.url()), "instead of"),
        (
            format!("{}/work -n 60 --against {} --accept steps", large.url(), old.url()),
            "no latency is left to compare",
        ),
    ];

    for (arguments, reason) in cases {
        let ended = world.run(format!("run --tolerance 200ms {arguments}").split(' '));

        ended.expect(115);
        assert!(ended.stdout.contains(reason), "{ended}");
    }
}

#[test]
fn an_old_build_whose_setup_fails_leaves_the_run_inconclusive() {
    let world = World::quiet();
    let old = MockServer::http(|_| Response::status("503 Service Unavailable"));
    let new = build("newer", 0);
    world.write("s.js", SCRIPT);
    let (new_base, old_base) = (format!("BASE={}", new.url()), format!("BASE={}", old.url()));

    let ended = world.run(["run", "s.js", "-e", &new_base, "--against", &old_base]);

    ended.expect(115);
    assert!(
        ended.stdout.contains("for the old build") && ended.stdout.contains("no login"),
        "{ended}"
    );
    assert_eq!(work_of(&new, "newer").len(), 60);
    assert_eq!(old.requests().len(), 1, "its load must not start without its setup");
}

#[needs("locust")]
#[test]
fn a_locustfile_gets_a_process_for_each_build() {
    let world = World::quiet().with_python();
    let (old, new) = (build("older", 10), build("newer", 150));
    let locustfile = "
import random
from locust import HttpUser, constant_pacing, task

DRAWN = random.random()

class Shopper(HttpUser):
    wait_time = constant_pacing(0.25)

    def on_start(self):
        self.token = self.client.get('/login').text

    @task
    def work(self):
        self.client.get(f'/work/{self.token}?{DRAWN}', name='work')
";
    world.write("locustfile.py", locustfile);
    let line = format!("run locustfile.py --host {} --against {} -u 4 -d 3s", new.url(), old.url());

    let ended = world.run(line.split(' '));

    ended.expect(99);
    assert!(ended.stdout.starts_with("FAILED: worse than the old build"), "{ended}");
    let work = [work_of(&old, "older"), work_of(&new, "newer")];
    assert!(work.iter().all(|work| work.len() > 20), "{work:?}");
    assert!(work.iter().flatten().all(|target| target.starts_with("/work/OWN?")), "{work:?}");
    assert_eq!(BTreeSet::from_iter(&work[0]), BTreeSet::from_iter(&work[1]));
}
