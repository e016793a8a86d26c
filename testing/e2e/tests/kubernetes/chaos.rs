//! The chart, while its pods are deleted and killed at random.

use std::time::Duration;

use hyperscale_model::SplitMix;
use hyperscale_testkit::{Process, missing, now};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::cluster::{Namespace, WITHIN, is_long, until};
use crate::release::Release;

const RATE: u64 = 20;
const FAULT_EVERY: Duration = Duration::from_secs(20);

/// The pods of the chart's nodes whose container runs.
fn running(namespace: &Namespace) -> Vec<Value> {
    let selector = "--selector=app.kubernetes.io/component in (gate,manager,worker)";
    let pods = namespace.kubectl(&["get", "pods", selector, "--output=json"]);
    let pods: Value = serde_json::from_str(&pods).unwrap();
    let runs = |pod: &&Value| {
        pod["metadata"]["deletionTimestamp"].is_null()
            && pod["status"]["containerStatuses"][0]["state"]["running"].is_object()
    };
    pods["items"].as_array().unwrap().iter().filter(runs).cloned().collect()
}

/// Kills the process of a pod, as a lack of memory would. The tests see all processes of their node.
fn kill(pod: &Value) {
    let container = pod["status"]["containerStatuses"][0]["containerID"].as_str().unwrap();
    let container = container.rsplit('/').next().unwrap();
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let groups = std::fs::read_to_string(entry.path().join("cgroup")).unwrap_or_default();
        if let (true, Ok(id)) =
            (groups.contains(container), entry.file_name().to_string_lossy().parse())
        {
            kill_process(Pid::from_raw(id).unwrap(), Signal::KILL).unwrap();
        }
    }
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
#[expect(clippy::print_stdout, reason = "a measurement, shown with `--nocapture`")]
fn the_report_agrees_with_the_target_while_pods_are_deleted_and_killed() {
    let namespace = Namespace::new();
    let release = Release(&namespace);
    let role = json!({"resources": {"requests": {"cpu": "80m"}}});
    let mut values = json!({"managers": role, "workers": role});
    values["workers"]["replicas"] = json!(3);
    release.apply(&values);
    let (target, client) = (namespace.target(), release.client());
    let faults: u32 = if is_long() { 30 } else { 3 };
    let length = FAULT_EVERY * faults;
    let (rate, duration) =
        (format!("--rate={RATE}/s"), format!("--duration={}s", length.as_secs()));
    let url = target.url("/");
    let flags = ["--cores=2", "--max-missing=100%", "--watch", "--out=json=-"];
    let watch = client.start(&[&["submit", &url, &rate, &duration][..], &flags].concat());
    until("the first request", WITHIN, || (target.requests() > 0).then_some(()));

    let (began, mut random, mut workers_killed) = (now(), SplitMix::new(51), 0);
    for fault in 0..faults {
        let at = FAULT_EVERY * fault + FAULT_EVERY / 4;
        until("the next fault", WITHIN, || (began.elapsed() >= at).then_some(()));
        let mut pods = running(&namespace);
        let is_worker =
            |pod: &Value| pod["metadata"]["labels"]["app.kubernetes.io/component"] == "worker";
        // The short form must not depend on chance for the hardest case.
        let is_given = !is_long() && fault < 2;
        pods.retain(|pod| !is_given || is_worker(pod));
        let pod = &pods[usize::try_from(random.below(pods.len() as u64)).unwrap()];
        let (name, is_killed) =
            (pod["metadata"]["name"].as_str().unwrap(), is_given || random.chance(0.5));
        println!(
            "{:.0?}: {name} is {}",
            began.elapsed(),
            if is_killed { "killed" } else { "deleted" }
        );
        if is_killed {
            workers_killed += u64::from(is_worker(pod));
            kill(pod);
        } else {
            namespace.kubectl(&["delete", "pod", name, "--wait=false"]);
        }
    }

    let ended = watch.end(FAULT_EVERY + WITHIN);
    ended.expect(0);
    let summary: Value = serde_json::from_str(&ended.stdout).unwrap();
    let (account, reported) =
        (&summary["account"][0], summary["totals"]["requests"].as_u64().unwrap());
    let (planned, arrived) = (RATE * length.as_secs(), target.requests());
    println!(
        "planned {planned}, arrived {arrived}, reported {reported}: {account}\n{}",
        ended.stderr
    );
    assert!(reported <= arrived && arrived <= planned, "{reported} {arrived} {planned}");
    // Only a killed worker takes metrics with it.
    assert!((arrived - reported) as f64 <= missing(account, "worker_lost"), "{account}");
    assert!(arrived - reported <= workers_killed * RATE, "{account}");
    // Its lease would have cost 10 s of its half of the load.
    assert!(planned - arrived <= workers_killed * RATE * 3, "{account}");
    assert!(!is_long() || (planned - reported) * 100 <= planned, "{account}");
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_watch_through_its_own_port_forward_outlasts_the_only_gate() {
    let namespace = Namespace::new();
    let release = Release(&namespace);
    let one = json!({"replicas": 1});
    release.apply(&json!({"gates": one, "managers": one, "workers": one}));
    let target = namespace.target();
    let secret = |name: &str, key: &str| {
        let template = format!("--template={{{{index .data \"{key}\" | base64decode}}}}");
        namespace.kubectl(&["get", "secret", name, &template])
    };
    std::fs::write(namespace.path("ca.crt"), secret("hyperscale-api", "ca.crt")).unwrap();
    let mut command = namespace.command(crate::HYPERSCALE);
    command.env("HYPERSCALE_GATE", format!("kubernetes://{}/hyperscale-api", namespace.name));
    command.env("HYPERSCALE_TOKEN", secret("hyperscale-token-admin", "token"));
    command.args(["submit", &target.url("/"), "--rate=10/s", "--duration=20s", "--watch"]);
    let watch = Process::start(command.args(["--gate-ca=ca.crt", "--out=json=-"]));
    until("load", WITHIN, || (target.requests() > 20).then_some(()));

    namespace.kubectl(&["delete", "pod", "hyperscale-gate-0"]);

    let ended = watch.end(WITHIN);
    ended.expect(0);
    let summary: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!((&summary["totals"]["requests"], target.requests()), (&json!(200), 200), "{ended}");
}
