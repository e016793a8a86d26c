//! What becomes of the fields of a `TestRun`. With `--dry-run`, this needs no cluster.

use std::process::Command;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, Process, WITHIN};
use serde_json::{Value, json};

/// The init code aborts with the variable `SHOW`, to show what the script has got.
const OBJECTS: &str = "
apiVersion: v1
kind: ConfigMap
metadata: { name: script }
data:
  users.csv: ann
  test.js: |
    import exec from 'k6/execution';
    if (__ENV.SHOW) exec.test.abort(`${__ENV.SHOW} ${open('/test/users.csv')} ${open('/data/all.csv')} ${__ENV.HOME}`);
    export const options = { tags: { team: 'shop' }, hosts: __ENV.HOST ? { [__ENV.HOST]: '127.0.0.1' } : {} };
    export default () => {};
---
apiVersion: v1
kind: Secret
metadata: { name: login }
data: { HOST: aGlkZGVuLmludmFsaWQ= }
---
apiVersion: k6.io/v1alpha1
kind: TestRun
metadata: { name: checkout, namespace: load }
spec:
  parallelism: 4
  script: { configMap: { name: script } }
";

/// Runs a manifest whose `spec` ends with these lines.
fn dry_run(more_spec: &str, flags: &[&str]) -> Ended {
    let directory = tempfile::tempdir().unwrap();
    let more_spec = more_spec.replace("\n        ", "\n  ");
    std::fs::write(directory.path().join("run.yaml"), format!("{OBJECTS}  {more_spec}")).unwrap();

    let mut command = Command::new(crate::HYPERSCALE);
    command.args(["run", "run.yaml", "--dry-run"]).args(flags);
    command.current_dir(&directory).env("KUBECONFIG", "/dev/null").env("HYPERSCALE_IMAGE", "own:1");
    Process::start(&mut command).end(WITHIN)
}

/// The `spec` of the control pod's Job, and that of the workers' ReplicaSet.
#[track_caller]
fn specs(ended: &Ended) -> [Value; 2] {
    ended.expect(0);
    let list: Value = serde_json::from_str(&ended.stdout).unwrap();
    ["Job", "ReplicaSet"].map(|kind| {
        let object = list["items"].as_array().unwrap().iter().find(|object| object["kind"] == kind);
        object.unwrap()["spec"].clone()
    })
}

const RESOURCES: &str = "
        runner:
          resources:
            requests: { cpu: 200m, memory: 300Mi, ephemeral-storage: 1Gi }
            limits: { cpu: 1.5, memory: 1Gi }";

#[needs("kubectl")]
#[test]
fn workers_get_the_number_and_the_resources_of_the_runners() {
    let [_, workers] = specs(&dry_run(RESOURCES, &[]));

    assert_eq!(workers["replicas"], 4);
    let expected = json!({
        "requests": {"cpu": "200m", "memory": "300Mi", "ephemeral-storage": "1Gi"},
        "limits": {"cpu": "2", "memory": "1024Mi"},
    });
    assert_eq!(workers["template"]["spec"]["containers"][0]["resources"], expected);
}

#[needs("kubectl")]
#[test]
fn flags_override_the_manifest() {
    let flags = ["--workers=2", "--worker-cpu=1", "--worker-memory=512Mi"];

    let [_, workers] = specs(&dry_run(RESOURCES, &flags));

    assert_eq!(workers["replicas"], 2);
    let resources = &workers["template"]["spec"]["containers"][0]["resources"];
    assert_eq!(resources["limits"], json!({"cpu": "1", "memory": "512Mi"}));
    assert_eq!(resources["requests"]["memory"], "512Mi");
}

#[needs("kubectl")]
#[test]
fn all_pods_get_the_node_pool_but_only_workers_are_spread() {
    let spec = "
        separate: true
        runner:
          nodeSelector: { pool: load }
          tolerations: [ { key: load, operator: Exists } ]
          serviceAccountName: tester
          metadata: { labels: { team: shop } }";

    let [control, workers] = specs(&dry_run(spec, &[])).map(|spec| spec["template"].clone());

    for pod in [&control, &workers] {
        assert_eq!(pod["spec"]["nodeSelector"], json!({"pool": "load"}));
        assert_eq!(pod["spec"]["tolerations"][0]["key"], "load");
        assert_eq!(pod["spec"]["serviceAccountName"], "tester");
        assert_eq!(pod["metadata"]["labels"]["team"], "shop");
    }
    let rule = &workers["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        [0];
    for (label, value) in rule["labelSelector"]["matchLabels"].as_object().unwrap() {
        assert_eq!(workers["metadata"]["labels"][label], *value);
        assert_ne!(control["metadata"]["labels"][label], *value);
    }
    assert_eq!(control["spec"]["affinity"], Value::Null);
}

#[test]
fn the_script_has_the_variables_and_files_of_a_runner_and_not_those_of_this_machine() {
    let spec = "
        args: [ -e, SHOW=$(GREETING) $$(GREETING) ]
        runner:
          env:
            - { name: PLACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: GREETING, value: hello $(PLACE) }
          volumes: [ { name: data, configMap: { name: script } } ]
          volumeMounts: [ { name: data, mountPath: /data/all.csv, subPath: users.csv } ]";

    dry_run(spec, &[]).refuses(108, &["hello load $(GREETING) ann ann undefined"]);
    dry_run(spec, &["--env=SHOW=own"]).refuses(108, &["own ann"]);
}

#[needs("kubectl")]
#[test]
fn each_part_without_an_effect_is_listed() {
    let spec = "
        cleanup: post
        starter: { image: curl }
        arguments: --summary-export /results/a.json --linger
        runner:
          image: own-k6
          livenessProbe: {}
          env: [ { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } } ]";

    let listed = "spec.cleanup spec.starter --summary-export --linger spec.runner.image \
                  spec.runner.livenessProbe POD";
    dry_run(spec, &[]).refuses(0, &Vec::from_iter(listed.split(' ')));
}

#[test]
fn what_cannot_be_translated_is_refused() {
    for (spec, message) in [
        ("runner: { nodeselector: { a: b } }", "did you mean nodeSelector?"),
        ("separate: maybe", "spec.separate must be true or false"),
        ("testRunId: '7'", "Grafana Cloud"),
        ("arguments: --out cloud", "unknown output `cloud`"),
        ("arguments: --gate a:1", "--gate"),
        ("runner: { resources: { limits: { cpu: many } } }", "resources.limits.cpu"),
        ("runner: { volumeMounts: [ { name: a, mountPath: /a } ] }", "there is no volume"),
        (
            "runner: { env: [ { name: A, valueFrom: { secretKeyRef: { name: login, key: B } } } ] }",
            "has no key B",
        ),
        ("runner: { image: {{ .Values.image }} ", "render it first"),
    ] {
        dry_run(spec, &[]).refuses(104, &[message]);
    }
}

#[needs("kubectl")]
#[test]
fn a_secret_is_refused_where_a_report_would_show_it() {
    let spec = "runner: { envFrom: [ { secretRef: { name: login } } ] }";

    let ended = dry_run(spec, &[]);

    ended.refuses(104, &["--not-secret HOST"]);
    assert!(!ended.to_string().contains("hidden.invalid"), "{ended}");
    dry_run(spec, &["--not-secret=HOST"]).expect(0);
}
