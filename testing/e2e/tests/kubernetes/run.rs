//! `hyperscale run --on kubernetes`, by a user who has only the role `edit` in one namespace.

use std::fs;

use hyperscale_testkit::{Process, now, record_time};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::cluster::{Namespace, WITHIN, image, is_long, until};

/// Every user has this preference, which kubectl's manual suggests. It makes `kubectl delete` do
/// nothing in a script.
const KUBERC: &str = r#"
apiVersion: kubectl.config.k8s.io/v1beta1
kind: Preference
defaults:
  - { command: delete, options: [ { name: interactive, default: "true" } ] }
"#;

/// A namespace, and a kubeconfig for it with the contexts `eu` (the current one) and `us`.
pub(crate) struct User {
    pub(crate) namespace: Namespace,
}

impl User {
    fn with_role(role: &str) -> Self {
        let namespace = Namespace::new();
        let account = format!("--serviceaccount={}:default", namespace.name);
        namespace.kubectl(&["create", "rolebinding", "user", "--clusterrole", role, &account]);
        let token = namespace.kubectl(&["create", "token", "default"]);
        let admin =
            namespace.kubectl(&["config", "view", "--minify", "--flatten", "--output=json"]);
        let mut config: Value = serde_json::from_str(&admin).unwrap();
        let context = json!({"cluster": config["clusters"][0]["name"], "user": "user", "namespace": namespace.name});
        config["contexts"] =
            json!([{"name": "eu", "context": context}, {"name": "us", "context": context}]);
        config["current-context"] = json!("eu");
        config["users"] = json!([{"name": "user", "user": {"token": token.trim()}}]);
        fs::write(namespace.path("kubeconfig"), config.to_string()).unwrap();
        fs::write(namespace.path("kuberc"), KUBERC).unwrap();
        Self { namespace }
    }

    pub(crate) fn new() -> Self {
        Self::with_role("edit")
    }

    /// A user who has all necessary permissions except `create pods/exec`.
    pub(crate) fn without_exec() -> Self {
        let user = Self::with_role("view");
        let kinds = "jobs.batch,replicasets.apps,services,secrets,pods,pods/portforward";
        for command in [
            format!("create role runner --verb=get,create,patch,delete --resource={kinds}"),
            format!(
                "create rolebinding runner --role=runner --serviceaccount={}:default",
                user.namespace.name
            ),
        ] {
            user.namespace.kubectl(&command.split(' ').collect::<Vec<_>>());
        }
        user
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::write(self.namespace.path(name), text).unwrap();
    }

    pub(crate) fn read(&self, name: &str) -> Value {
        serde_json::from_slice(&fs::read(self.namespace.path(name)).unwrap()).unwrap()
    }

    pub(crate) fn hyperscale(&self, words: &str) -> Process {
        let mut command = self.namespace.command(crate::HYPERSCALE);
        command
            .env("KUBECONFIG", self.namespace.path("kubeconfig"))
            .env("KUBERC", self.namespace.path("kuberc"))
            .env("HYPERSCALE_IMAGE", image());
        Process::start(command.args(words.split(' ')))
    }

    /// Its pods ask for little CPU, so that they fit beside those of other tests.
    pub(crate) fn run(&self, words: &str) -> Process {
        self.on_kubernetes("run", words)
    }

    fn on_kubernetes(&self, command: &str, words: &str) -> Process {
        let control = "{ name: control, resources: { requests: { cpu: 10m } } }";
        self.write("patch.yaml", &format!("spec: {{ containers: [ {control} ] }}"));
        let cpu = if words.contains("--worker-cpu") { "" } else { " --worker-cpu 10m" };
        self.hyperscale(&format!("{command} --on kubernetes --pod-patch patch.yaml{cpu} {words}"))
    }

    pub(crate) fn names(&self, kinds: &str, selector: &str) -> Vec<String> {
        let names =
            self.namespace.kubectl(&["get", kinds, "--selector", selector, "--output=name"]);
        names.lines().map(str::to_owned).collect()
    }

    /// All objects but the target's.
    pub(crate) fn left(&self) -> Vec<String> {
        let mut all = self.names("pods,jobs,replicasets,secrets,services", "!none");
        all.retain(|name| !name.ends_with("/target"));
        all
    }

    #[track_caller]
    pub(crate) fn expect_nothing_left(&self) {
        assert_eq!(self.left(), [""; 0]);
    }
}

/// The processes below one, with their command lines.
pub(crate) fn descendants(parent: u32) -> Vec<(u32, String)> {
    let threads = fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten();
    // A thread or a process may end while it is read.
    let children: String =
        threads.filter_map(|it| fs::read_to_string(it.path().join("children")).ok()).collect();
    let children = children.split_whitespace().map(|child| child.parse().unwrap());
    children
        .flat_map(|child| descendants(child).into_iter().chain([(child, command_line(child))]))
        .collect()
}

pub(crate) fn command_line(process: u32) -> String {
    fs::read_to_string(format!("/proc/{process}/cmdline")).unwrap_or_default().replace('\0', " ")
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_locustfile_runs_in_the_image_with_python_and_its_master_sees_all_requests() {
    let user = User::new();
    let target = user.namespace.target();
    fs::create_dir(user.namespace.path("test")).unwrap();
    user.write(
        "test/locustfile.py",
        "from locust import *
from zoneinfo import ZoneInfo
ZONE = ZoneInfo('Europe/Berlin')
class Shopper(HttpUser):
    tasks = [lambda self: self.client.get('/')]
events.quitting.add_listener(lambda environment: print('counted', environment.stats.num_requests))",
    );
    let (url, image) = (target.url(""), image());

    let words = format!("test/locustfile.py -H {url} -n 400 --workers 2 --image {image}-python");
    let ended = user.run(&format!("{words} --out json=result.json")).end(WITHIN);

    ended.expect(0);
    assert_eq!(user.read("result.json")["totals"]["outcomes"]["ok"], 400);
    assert!(ended.stderr.contains("counted 400"), "{ended}");
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_script_with_modules_and_data_runs_as_it_does_locally() {
    let user = User::new();
    let target = user.namespace.target();
    let rows: Vec<Value> =
        (0..20_000).map(|id| json!({"id": id, "text": "x".repeat(240)})).collect();
    user.write("rows.json", &json!(rows).to_string());
    user.write(
        "lib.js",
        &format!("export const url = (row) => `{}${{row.id}}`;", target.url("/?id=")),
    );
    user.write(
        "test.js",
        "import http from 'k6/http';
         import exec from 'k6/execution';
         import { check } from 'k6';
         import { SharedArray } from 'k6/data';
         import { url } from './lib.js';
         const rows = new SharedArray('rows', () => JSON.parse(open('./rows.json')));
         export const options = { vus: 20, iterations: 400, thresholds: { checks: ['rate==1'], http_reqs: ['count<400'] } };
         export function setup() { return { token: 'hunter2' }; }
         export default function () {
           const number = exec.scenario.iterationInTest;
           if (number % 10 === 0) console.log(`iteration ${number};`);
           check(http.get(url(rows[19999 - number])), { ok: (response) => response.status === 200 });
         }
         export function handleSummary(data) { return { 'own.json': JSON.stringify(data) }; }",
    );
    assert!(fs::metadata(user.namespace.path("rows.json")).unwrap().len() > 5_000_000);
    let (began, workers) = (now(), if is_long() { 10 } else { 3 });

    let run = user.run(&format!("test.js --workers {workers} --out json=result.json"));

    until("the first request", WITHIN, || (target.requests() > 0).then_some(()));
    record_time("kubernetes.first_request", began.elapsed());
    let ended = run.end(WITHIN);
    ended.expect(99);
    let (result, own) = (user.read("result.json"), user.read("own.json"));
    assert_eq!((target.requests(), &result["totals"]["requests"]), (400, &json!(400)), "{ended}");
    assert_eq!(own["metrics"]["checks"]["values"]["passes"], 400);
    assert_eq!(own["setup_data"], json!({"token": "hunter2"}));
    for number in (0..400).step_by(10) {
        assert_eq!(
            ended.stderr.matches(&format!("iteration {number};")).count(),
            1,
            "{number}: {ended}"
        );
    }
    user.expect_nothing_left();
    user.hyperscale("results last --out json=again.json").end(WITHIN).expect(99);
    assert_eq!(user.read("again.json")["totals"], result["totals"]);
}

/// Like the other tests of this file, it runs in the stage `kubernetes`, which starts a cluster.
#[test]
#[ignore = "needs a Kubernetes cluster"]
fn an_object_that_outlives_its_deletion_is_named() {
    let user = User::new();
    let target = user.namespace.target();
    let run = user.run(&format!("{} --rate 5/s --duration 10m", target.url("/")));
    until("the first request", WITHIN, || (target.requests() > 0).then_some(()));
    let secret = user.names("secrets", "!none").remove(0);
    let set_finalizers = |finalizers: Value| {
        let patch = json!({ "metadata": { "finalizers": finalizers } }).to_string();
        user.namespace.kubectl(&["patch", &secret, "--type=merge", "--patch", &patch]);
    };
    set_finalizers(json!(["example.com/keep"]));

    run.signal(Signal::INT);

    let ended = run.end(WITHIN);
    assert!(ended.stderr.contains(&format!("still exist after 40 s: {secret};")), "{ended}");
    set_finalizers(Value::Null);
    user.expect_nothing_left();
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn all_trials_of_a_search_run_on_the_same_pods() {
    let user = User::new();
    let target = user.namespace.target();
    let flags =
        "--set thresholds=failed<1% --start-rate 50 --max-rate 100 --trial 4s --out json=c.json";

    let ended =
        user.on_kubernetes("capacity", &format!("{} {flags}", target.url("/"))).end(2 * WITHIN);

    // On a busy machine, the generator may be the limit.
    let capacity = &user.read("c.json")["capacity"];
    assert!(["max_rate", "generator"].contains(&capacity["ended"].as_str().unwrap()), "{ended}");
    assert!(
        capacity["trials"].as_array().unwrap().len() >= 3 && target.requests() > 400,
        "{ended}"
    );
    assert_eq!(ended.stderr.matches("starting 1 worker").count(), 1, "{ended}");
    user.expect_nothing_left();
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_test_outlasts_a_port_forward_and_a_worker_and_ends_at_an_interrupt() {
    let user = User::new();
    let target = user.namespace.target();
    let run = user.run(&format!(
        "{} --rate 40/s --duration 10m --force --out json=result.json",
        target.url("/")
    ));
    until("load", WITHIN, || (target.requests() > 40).then_some(()));

    let is_forward = |line: &str| line.starts_with("kubectl") && line.contains("port-forward");
    let (forward, _) =
        descendants(run.id()).into_iter().find(|(_, line)| is_forward(line)).unwrap();
    kill_process(Pid::from_raw(forward.try_into().unwrap()).unwrap(), Signal::KILL).unwrap();
    let victim = user.names("pods", "app.kubernetes.io/component=worker").remove(0);
    // A quota blocks its replacement, so that no worker can take over the load.
    user.namespace.kubectl(&["create", "quota", "full", "--hard=pods=2"]);
    user.namespace.wait("jsonpath={.status.used.pods}=3", "quota/full");
    user.namespace.kubectl(&["delete", &victim, "--grace-period=1"]);
    run.stderr.wait_for("1 worker in kubernetes: the quota does not allow it", &run.stdout);
    let before = target.requests();
    user.namespace.kubectl(&["delete", "quota", "full"]);
    until("load from the replacement", WITHIN, || (target.requests() > before + 80).then_some(()));
    run.signal(Signal::INT);

    let ended = run.end(WITHIN);
    ended.expect(105);
    let result = user.read("result.json");
    assert!(
        result["gaps"].to_string().contains(victim.trim_start_matches("pod/")),
        "{result:#}\n{ended}"
    );
    assert!(result["totals"]["requests"].as_u64().unwrap() <= target.requests());
    user.expect_nothing_left();
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn kubernetes_removes_everything_after_the_client_is_killed_and_not_before() {
    let user = User::new();
    let target = user.namespace.target();
    let mut run =
        user.run(&format!("{} --rate 10/s --duration 10m --client-timeout 20s", target.url("/")));
    until("load beyond the first deadline", WITHIN, || (target.requests() > 210).then_some(()));
    let helpers = descendants(run.id());
    assert!(
        run.is_running() && helpers.iter().any(|(_, line)| line.contains("port-forward")),
        "{helpers:?}"
    );

    run.kill();

    let is_gone =
        |(process, line): &(u32, String)| line.is_empty() || command_line(*process) != *line;
    until("the end of kubectl", WITHIN, || helpers.iter().all(is_gone).then_some(()));
    until("the removal", WITHIN, || user.left().is_empty().then_some(()));
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_lost_gate_leaves_an_inconclusive_result_and_no_workers() {
    let user = User::new();
    let target = user.namespace.target();
    let outs = "--out json=result.json --out junit=junit.xml --out jsonl=live.jsonl";
    let run = user.run(&format!("{} --rate 10/s --duration 10m --force {outs}", target.url("/")));
    until("load", WITHIN, || (target.requests() > 100).then_some(()));

    user.namespace.kubectl(&["delete", "pods", "--selector=app.kubernetes.io/component=control"]);

    let ended = run.end(WITHIN);
    ended.expect(115);
    assert!(
        ended.stderr.contains("lost with the gate in kubernetes: removed by the cluster"),
        "{ended}"
    );
    assert!(ended.stdout.starts_with("INCONCLUSIVE: the gate was lost"), "{ended}");
    let requests = user.read("result.json")["totals"]["requests"].as_u64().unwrap();
    assert!((50..=target.requests()).contains(&requests), "{ended}");
    let junit = fs::read_to_string(user.namespace.path("junit.xml")).unwrap();
    assert!(junit.contains("<error type=\"inconclusive\""), "{junit}");
    user.expect_nothing_left();
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn each_obstacle_is_named_and_nothing_is_left() {
    let user = User::new();
    let named = |flags: &str, words: &str| {
        let (began, run) = (now(), user.run(&format!("http://127.0.0.1:1 {flags}")));
        run.stderr.wait_for(words, &run.stdout);
        record_time("kubernetes.obstacle_named", began.elapsed());
        run
    };
    let interrupted = |run: Process| {
        run.signal(Signal::INT);
        let ended = run.end(WITHIN);
        // Where a registry says that the image does not exist, the command has given up by itself.
        assert!([Some(105), Some(116)].contains(&ended.status.code()), "{ended}");
        user.expect_nothing_left();
    };

    interrupted(named("--image registry.invalid/none:1", "cannot pull the image"));
    interrupted(named("--worker-cpu 5000", "Insufficient cpu"));
    named("--image $(POD_IP)", "invalid reference format").end(WITHIN).expect(116);
    let limit = json!({"type": "Container", "max": {"memory": "1Gi"}});
    user.namespace.apply(&json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "small"}, "spec": {"limits": [limit]}}));
    named("--worker-memory 2Gi", "maximum memory usage per Container is 1Gi")
        .end(WITHIN)
        .refuses(116, &["refused by the cluster"]);
    user.expect_nothing_left();

    let (viewer, began) = (User::with_role("view"), now());
    viewer.run("http://127.0.0.1:1").end(WITHIN).refuses(
        116,
        &["missing permission", "create jobs", "create pods/portforward", "create pods/exec"],
    );
    record_time("kubernetes.missing_permission_named", began.elapsed());
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_test_runs_with_warnings_beside_a_sidecar_and_without_the_right_to_exec() {
    let user = User::without_exec();
    let target = user.namespace.target();
    // What Istio injects, with another program in it.
    let mut sidecar = Namespace::pod("", &["target", "--listen=127.0.0.1:15001", "--threads=1"])["spec"]["containers"][0].take();
    (sidecar["name"], sidecar["restartPolicy"]) = (json!("istio-proxy"), json!("Always"));
    let control = json!({ "name": "control", "resources": { "requests": { "cpu": "10m" } } });
    let patch = json!({ "spec": { "initContainers": [sidecar], "containers": [control] } });
    user.write("mesh.json", &patch.to_string());

    let flags = "--on kubernetes --pod-patch mesh.json --worker-cpu 10m --iterations 20";
    let ended = user.hyperscale(&format!("run {} {flags}", target.url("/"))).end(WITHIN);

    ended.refuses(0, &["through a service mesh", "istio-proxy", "no worker can check the target"]);
    assert_eq!(target.requests(), 20);
    user.expect_nothing_left();
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn an_exhausted_quota_is_named_and_the_test_starts_with_its_minimum() {
    let user = User::new();
    let target = user.namespace.target();
    // The target, the gate, and one worker.
    user.namespace.kubectl(&["create", "quota", "few", "--hard=pods=3"]);
    user.namespace.wait("jsonpath={.status.used.pods}=1", "quota/few");
    let began = now();

    let run = user.run(&format!("{} --iterations 50 --workers 3 --min-workers 1", target.url("/")));

    run.stderr.wait_for("exceeded quota: few", &run.stdout);
    record_time("kubernetes.quota_named", began.elapsed());
    run.end(WITHIN).refuses(0, &["starting with 1 of 3 workers"]);
    assert_eq!(target.requests(), 50);
    user.expect_nothing_left();
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn each_context_is_a_datacenter_from_which_the_target_is_checked() {
    let user = User::new();
    let target = user.namespace.target();
    let contexts = "--context eu --context west=us";

    let ended = user
        .run(&format!("{} --iterations 100 {contexts} --out json=result.json", target.url("/")))
        .end(WITHIN);

    ended.expect(0);
    let result = user.read("result.json");
    // The order of the datacenters depends on their measured round trips.
    let datacenters = result["datacenters"].as_array().unwrap();
    let senders = datacenters.iter().filter(|datacenter| datacenter["requests"] != 0);
    let mut names: Vec<_> =
        senders.map(|datacenter| datacenter["name"].as_str().unwrap()).collect();
    names.sort_unstable();
    assert_eq!((datacenters.len(), names), (2, vec!["eu", "west"]));
    assert_eq!(target.requests(), 100);

    // The test plays the cloud provider that assigns the load balancer's address.
    let run = user.run(&format!("http://localhost:1 {contexts} --load-balancer"));
    run.stderr.wait_for("its load balancer has no address yet", &run.stdout);
    let service = user.names("services", "app.kubernetes.io/component=balancer").remove(0);
    let ip = &user.namespace.get(&service)["spec"]["clusterIP"];
    let status = json!({"status": {"loadBalancer": {"ingress": [{"ip": ip}]}}}).to_string();
    user.namespace.kubectl(&[
        "patch",
        &service,
        "--subresource=status",
        "--type=merge",
        "--patch",
        &status,
    ]);
    run.end(WITHIN).refuses(114, &["from a worker in eu", "this address is the worker itself"]);
    user.expect_nothing_left();
}
