//! The Helm chart on a cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_testkit::{Process, now};
use serde_json::{Value, json};

use crate::cluster::{Namespace, Target, WITHIN, is_long, until};
use crate::release::{Client, Release};

/// Up to this rate, a worker still starts an iteration that a busy machine has delayed by a second.
const RATE: u64 = 10;

/// A job at a fixed rate, with `submit --watch` following it.
struct Load {
    watch: Process,
    seconds: u64,
    counted_before: u64,
}

impl Load {
    /// Returns once the target receives its requests.
    fn start(client: &Client<'_>, target: &Target<'_>, seconds: u64) -> Self {
        let counted_before = target.requests();
        let (rate, duration) = (format!("--rate={RATE}/s"), format!("--duration={seconds}s"));
        let url = target.url("/");
        let mut watch =
            client.start(&["submit", &url, &rate, &duration, "--watch", "--out=json=-"]);
        until("the first request", WITHIN, || {
            assert!(watch.is_running(), "{}", watch.stderr.text());
            (target.requests() > counted_before).then_some(())
        });
        Self { watch, seconds, counted_before }
    }

    fn is_sending(&mut self, target: &Target<'_>) -> bool {
        self.watch.is_running() && target.requests() < self.counted_before + RATE * self.seconds
    }

    /// Waits for its end: plan, report, and target must agree.
    fn expect_complete(self, target: &Target<'_>) {
        let ended = self.watch.end(Duration::from_secs(self.seconds) + WITHIN);
        ended.expect(0);
        let summary: Value = serde_json::from_str(&ended.stdout).unwrap();
        let (account, planned) = (&summary["account"], RATE * self.seconds);
        assert_eq!(summary["gaps"], json!([]), "{account}");
        assert_eq!(summary["partial"], false, "{account}");
        assert_eq!(summary["totals"]["outcomes"]["ok"], planned, "{account}\n{}", ended.stderr);
        assert_eq!(summary["totals"]["requests"], planned, "{account}");
        assert_eq!(target.requests() - self.counted_before, planned, "{account}");
    }
}

/// A handover has one second, so the nodes that take part get more CPU time than the pods of other
/// tests.
fn favored() -> Value {
    let role = json!({"resources": {"requests": {"cpu": "80m"}}});
    json!({"managers": role, "workers": role})
}

/// The pods of a role, or of all roles, including those that are stopping.
fn pods(namespace: &Namespace, roles: &str) -> BTreeSet<String> {
    let selector = format!("--selector=app.kubernetes.io/component in ({roles})");
    let ids = "--output=jsonpath={.items[*].metadata.uid}";
    namespace.kubectl(&["get", "pods", &selector, ids]).split(' ').map(str::to_owned).collect()
}

/// Restarts one role, or upgrades all of them at once. Returns when none of the old pods is left.
#[expect(clippy::print_stdout, reason = "a measurement, shown with `--nocapture`")]
fn replace(release: &Release<'_>, roles: &str, round: u64) {
    let namespace = release.0;
    let (old, began) = (pods(namespace, roles), now());
    if roles.contains(',') {
        // All nodes have this setting, so all pods change.
        let mut values = favored();
        values["settings"] = json!({"max_jobs": 100 + round});
        release.apply(&values);
    } else {
        let kind = if roles == "worker" { "deployment" } else { "statefulset" };
        let object = format!("{kind}/hyperscale-{roles}");
        namespace.kubectl(&["rollout", "restart", &object]);
        release.until_rolled_out(&object);
    }
    until("the end of the old pods", WITHIN, || {
        pods(namespace, roles).is_disjoint(&old).then_some(())
    });
    println!("replaced {roles} in {:.0?}", began.elapsed());
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn restarts_and_an_upgrade_under_load_lose_and_double_nothing() {
    let namespace = Namespace::new();
    let release = Release(&namespace);
    release.try_apply(&favored()).expect(0);
    let (target, client) = (namespace.target(), release.client());
    release.until_rolled_out("statefulsets,deployments");
    release.helm("test").expect(0);
    let secrets = release.secrets();
    let rounds = if is_long() { 3 } else { 1 };
    let mut due =
        ["gate", "manager", "worker", "gate,manager,worker"].repeat(rounds).into_iter().peekable();

    // A step counts only if the load outlasts it. On a slow machine, the rest gets another job.
    for (job, seconds) in (0..).zip([75, 50, 150].map(|seconds| seconds * rounds as u64)) {
        let mut load = Load::start(&client, &target, seconds);
        while let Some(&roles) = due.peek() {
            replace(&release, roles, 100 * job + due.len() as u64);
            if !load.is_sending(&target) {
                break;
            }
            due.next();
        }
        load.expect_complete(&target);
        if due.peek().is_none() {
            break;
        }
    }

    assert_eq!(due.next(), None, "no job outlasted this step");
    assert!(release.secrets() == secrets, "an upgrade must keep certificates and tokens");
    let counts = "--output=jsonpath={.items[*].status.containerStatuses[*].restartCount}";
    let counts = namespace.kubectl(&["get", "pods", counts]);
    assert!(counts.split(' ').all(|count| count == "0"), "containers have crashed: {counts}");
}

fn single() -> Value {
    json!({"gates": {"replicas": 1}, "managers": {"replicas": 1}, "workers": {"replicas": 1}})
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_job_brings_workers_up_from_zero_and_outlasts_changes_of_the_voters() {
    let namespace = Namespace::new();
    let release = Release(&namespace);
    let sized = |voters: u64| {
        let mut values = favored();
        values["gates"] = json!({"replicas": voters});
        values["managers"]["replicas"] = json!(voters);
        values["workers"]["autoscaling"] = json!({"enabled": true, "max": 2, "idleSeconds": 3});
        values
    };
    let workers = || namespace.get("deployment/hyperscale-worker")["spec"]["replicas"].clone();
    release.try_apply(&sized(1)).expect(0);
    let (target, client) = (namespace.target(), release.client());
    release.until_rolled_out("statefulsets,deployments");
    assert_eq!(workers(), 0);
    let url = target.url("/");

    let submitted =
        client.start(&["submit", &url, &format!("--rate={RATE}/s"), "--duration=20m"]).end(WITHIN);

    submitted.expect(0);
    until("the first request", WITHIN, || (target.requests() > 0).then_some(()));
    let first = pods(&namespace, "gate,manager,worker");
    for &voters in if is_long() { &[3, 5, 3, 1, 3, 1][..] } else { &[3, 1] } {
        release.apply(&sized(voters));
        until("the new number of voters", WITHIN, || {
            let view = client.json(&["cluster", "status", "--output=json"]);
            let managers = view["datacenters"][0]["voters"].as_array()?.len() as u64;
            (view["quorum"]["voters"] == voters && managers == voters).then_some(())
        });
    }
    assert!(pods(&namespace, "gate,manager,worker").is_superset(&first), "a pod was replaced");
    let job = submitted.stdout.trim();
    client.start(&["cancel", job]).end(WITHIN).expect(0);
    let ended = client.start(&["watch", job, "--out=json=-"]).end(WITHIN);
    let summary: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!((&summary["gaps"], &summary["partial"]), (&json!([]), &json!(false)), "{ended}");
    assert_eq!(summary["totals"]["requests"], target.requests(), "{ended}");
    until("no worker", WITHIN, || (workers() == 0).then_some(()));
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_datacenter_in_another_namespace_works_with_copies_of_its_two_secrets() {
    let (home, away) = (Namespace::new(), Namespace::new());
    let (gates, datacenter) = (Release(&home), Release(&away));
    let mut home_values = single();
    home_values["remoteDatacenters"] = json!({"us": {"managers": []}});
    let mut away_values = single();
    away_values["gates"] = json!({"enabled": false});
    away_values["datacenter"] = json!("us");
    away_values["workers"]["env"] = json!([{"name": "HYPERSCALE_NAME", "value": "$(POD_IP) $$"}]);

    assert!(!datacenter.try_apply(&away_values).status.success());
    let reason = away.kubectl(&["logs", "job/hyperscale-secrets"]);
    assert!(
        reason.contains("missing Secrets: hyperscale-manager-us, hyperscale-worker-us"),
        "{reason}"
    );
    gates.try_apply(&home_values).expect(0);
    for (name, data) in gates.secrets().iter().filter(|(name, _)| name.ends_with("-us")) {
        let keys: Vec<&String> = data.as_object().unwrap().keys().collect();
        assert_eq!(keys, ["ca.crt", "gossip.key", "tls.crt", "tls.key"]);
        let metadata = json!({"name": name});
        away.apply(
            &json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data}),
        );
    }
    datacenter.apply(&away_values);
    datacenter.helm("test").expect(0);
    let managers = [format!("hyperscale-manager-0.{}.svc:7700", away.name)];
    home_values["remoteDatacenters"]["us"]["managers"] = json!(managers);
    gates.apply(&home_values);
    let (target, client) = (home.target(), gates.client());
    let nodes = until("both workers at the gate", WITHIN, || {
        let nodes = client.json(&["nodes", "--output=json"]).to_string();
        (nodes.matches("\"worker\"").count() == 2).then_some(nodes)
    });
    let both = "--set=run.datacenters=[local, us]";
    let url = target.url("/");
    let summary =
        client.json(&["submit", &url, "--iterations=40", both, "--watch", "--out=json=-"]);

    let parts = summary["datacenters"].as_array().unwrap().iter();
    let parts =
        parts.map(|part| (part["name"].as_str().unwrap(), part["requests"].as_u64() > Some(0)));
    assert_eq!(parts.collect::<Value>(), json!({"local": true, "us": true}));
    assert_eq!(target.requests(), 40);
    assert!(nodes.contains("\"$(POD_IP) $$\""), "values must stay text: {nodes}");
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_release_keeps_its_identity_and_replaces_only_deleted_secrets() {
    let namespace = Namespace::new();
    let release = Release(&namespace);
    let mut values = single();
    values["api"] = json!({"tls": {"enabled": false}});
    release.try_apply(&values).expect(0);
    let first = release.secrets();
    let mut other = values.clone();
    other["cluster"] = json!("blue");
    release.try_apply(&other).refuses(1, &["cluster=blue", "fixed after the installation"]);
    let without_admin = json!({"clients": {"admin": "run"}, "gates": {"replicas": 1}});
    release
        .try_apply(&without_admin)
        .refuses(1, &["cluster resize --managers=3", "managers.resizedTo=3"]);

    release.helm("uninstall").expect(0);
    let left = namespace.kubectl(&["get", "pvc,roles,rolebindings,jobs,services", "--output=name"]);
    let claims =
        ["gate", "manager"].map(|it| format!("persistentvolumeclaim/data-hyperscale-{it}-0"));
    assert_eq!(left, claims.join("\n"));
    let spec =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}});
    let metadata = json!({"name": "data-hyperscale-gate-1"});
    namespace.apply(&json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}));
    release.try_apply(&values).refuses(1, &["of a cluster with more than 1 gates"]);
    namespace.kubectl(&["delete", "pvc", "data-hyperscale-gate-1"]);
    namespace.kubectl(&["delete", "secret", "hyperscale-worker-local"]);
    release.apply(&values);

    release.helm("test").expect(0);
    let second = release.secrets();
    let changed: Vec<&String> = first.keys().filter(|name| first[*name] != second[*name]).collect();
    assert_eq!(changed, ["hyperscale-worker-local"]);

    namespace.kubectl(&["delete", "secret", "hyperscale-worker-local", "hyperscale-authority"]);
    assert!(!release.try_apply(&values).status.success());
    let reason = namespace.kubectl(&["logs", "job/hyperscale-secrets"]);
    assert!(reason.contains("a new certificate authority would not match"), "{reason}");
}
