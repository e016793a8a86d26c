//! `hyperscale run testrun.yaml`, which runs a manifest of k6-operator without the operator.

use std::path::Path;

use serde_json::{Value, json};

use crate::cluster::{WITHIN, image, until};
use crate::run::User;

const SECRET: &str = "Tr0ub4dor-3";
const MOUNTED_SECRET: &str = "c0rrect-Horse";

/// A manifest that passes the `restricted` level, and asks for little CPU.
fn manifest(parallelism: u32, script: &Value, mut runner: Value) -> Value {
    runner["resources"] = json!({"requests": {"cpu": "10m"}});
    runner["securityContext"] = json!({"runAsNonRoot": true, "runAsUser": 12345, "seccompProfile": {"type": "RuntimeDefault"}});
    runner["containerSecurityContext"] =
        json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
    json!({
        "apiVersion": "k6.io/v1alpha1",
        "kind": "TestRun",
        "metadata": {"name": "checkout"},
        "spec": {"parallelism": parallelism, "script": script, "runner": runner},
    })
}

fn write_manifest(user: &User, manifest: &Value) {
    user.write("testrun.json", &format!("{manifest:#}"));
}

fn create_script(user: &User, script: &str) -> Value {
    user.write("test.js", script);
    user.namespace.kubectl(&["create", "configmap", "script", "--from-file=test.js"]);
    json!({"configMap": {"name": "script"}})
}

/// Returns the files below a folder that contain a text.
fn files_with(text: &str, folder: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files_with(text, &path));
        } else if String::from_utf8_lossy(&std::fs::read(&path).unwrap()).contains(text) {
            found.push(path.display().to_string());
        }
    }
    found
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_test_run_has_one_setup_merged_thresholds_and_no_secret_in_its_reports() {
    let user = User::new();
    let target = user.namespace.target();
    let literals =
        [format!("--from-literal=LOGIN={SECRET}"), format!("--from-literal=key={MOUNTED_SECRET}")];
    user.namespace.kubectl(&["create", "secret", "generic", "login", &literals[0]]);
    user.namespace.kubectl(&["create", "secret", "generic", "files", &literals[1]]);
    let script = create_script(
        &user,
        "import http from 'k6/http';
         import { check } from 'k6';
         const key = open('/keys/key');
         export const options = { thresholds: { checks: ['rate==1'], http_reqs: ['count<62'] } };
         export function setup() { http.get(__ENV.TARGET); }
         export function teardown() { http.get(__ENV.TARGET); }
         export default function () {
           http.get(`${__ENV.TARGET}status/500?a=${__ENV.LOGIN}&b=${key}&c=${__ENV.HEADER}`);
           console.log(__ENV.LOGIN, key);
           check(key, { [`has ${__ENV.HEADER}`]: () => key.length === 13 && __ENV.HEADER.length === 13 });
         }",
    );
    let runner = json!({
        "envFrom": [{"secretRef": {"name": "login"}}],
        "env": [{"name": "TARGET", "value": target.url("/")}],
        "volumes": [{"name": "keys", "secret": {"secretName": "files"}}],
        "volumeMounts": [{"name": "keys", "mountPath": "/keys"}],
    });
    let mut manifest = manifest(3, &script, runner);
    manifest["spec"]["arguments"] = json!("--vus 6 --iterations 60 -e HEADER=x-$(LOGIN)");
    write_manifest(&user, &manifest);

    let outs = "--out json=result.json --out html=report.html --out failures=failures.jsonl";
    let ended = user.hyperscale(&format!("run testrun.json {outs}")).end(WITHIN);

    ended.expect(99);
    let result = user.read("result.json");
    assert_eq!((target.requests(), &result["totals"]["requests"]), (62, &json!(62)), "{ended}");
    assert_eq!(result["name"], "checkout");
    assert_eq!(result["workers"].as_array().unwrap().len(), 3, "{result:#}");
    let passed =
        Vec::from_iter(result["thresholds"].as_array().unwrap().iter().map(|it| &it["passed"]));
    assert_eq!(passed, [true, false], "{ended}");
    for secret in [SECRET, MOUNTED_SECRET] {
        assert_eq!(files_with(secret, &user.namespace.path("")), [""; 0]);
        assert!(!ended.to_string().contains(secret), "{ended}");
    }
    assert_eq!(user.left(), ["secret/files", "secret/login"]);
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_killed_worker_is_replaced_and_the_report_accounts_for_it() {
    let user = User::new();
    let target = user.namespace.target();
    let script = create_script(
        &user,
        "import http from 'k6/http';
         export const options = {
           scenarios: { a: { executor: 'constant-arrival-rate', rate: 20, duration: '60s', preAllocatedVUs: 40 } },
         };
         export function setup() { console.log('setup ran'); }
         export function teardown() { console.log('teardown ran'); }
         export default () => http.get(__ENV.TARGET);",
    );
    let runner = json!({"env": [{"name": "TARGET", "value": target.url("/")}]});
    write_manifest(&user, &manifest(2, &script, runner));
    let run = user.hyperscale("run testrun.json --max-missing 50% --out json=result.json");
    until("the load", WITHIN, || (target.requests() > 100).then_some(()));

    let victim = user.names("pods", "k6_cr=checkout,runner=true").remove(0);
    user.namespace.kubectl(&["delete", &victim, "--force", "--grace-period=0"]);

    until("a replacement", WITHIN, || {
        let pods = user.names("pods", "k6_cr=checkout,runner=true");
        (pods.len() == 2 && !pods.contains(&victim)).then_some(())
    });
    let ended = run.end(WITHIN);
    ended.expect(0);
    for line in ["setup ran", "teardown ran"] {
        assert_eq!(ended.stderr.matches(line).count(), 1, "{ended}");
    }
    // The report lacks at most the victim's last seconds, and the target never gets more than planned.
    let result = user.read("result.json");
    let (reported, received) = (result["totals"]["requests"].as_u64().unwrap(), target.requests());
    assert!((reported..=reported + 30).contains(&received), "{reported} of {received}\n{ended}");
    assert!((900..=1200).contains(&received), "{received}\n{ended}");
    assert!(ended.to_string().contains(victim.trim_start_matches("pod/")), "{ended}");
    user.expect_nothing_left();
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_script_on_a_claim_is_read_in_one_pod_of_the_real_k6() {
    let user = User::new();
    let target = user.namespace.target();
    user.namespace.apply(&json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "tests"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}},
    }));
    let write_files = r#"mkdir /test/shop && echo -n json > /test/path.txt && echo "$SCRIPT" > /test/shop/main.js"#;
    let script = "import http from 'k6/http';
                  const path = open(`../${__ENV.FILE}`);
                  export const options = { vus: 2, iterations: 10, thresholds: { http_req_failed: ['rate==0'] } };
                  export default () => http.get(__ENV.TARGET + path);";
    let reference = format!("{}-reference", image());
    let runner = json!({
        "image": reference,
        "env": [{"name": "TARGET", "value": target.url("/")}, {"name": "FILE", "value": "path.txt"}],
        "initContainers": [{
            "image": reference,
            "command": ["sh", "-c", write_files],
            "env": [{"name": "SCRIPT", "value": script}],
        }],
    });
    let mut manifest =
        manifest(2, &json!({"volumeClaim": {"name": "tests", "file": "shop/main.js"}}), runner);
    manifest["spec"]["runner"]["securityContext"]["fsGroup"] = json!(12345);
    write_manifest(&user, &manifest);

    let ended = user.hyperscale("run testrun.json").end(WITHIN);

    ended.expect(0);
    assert_eq!(target.requests(), 10, "{ended}");
    user.expect_nothing_left();
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_script_that_cannot_be_read_is_explained_and_leaves_nothing_behind() {
    let user = User::new();
    let in_image = json!({"localFile": "/missing.js"});
    let own_image = format!("{}-k6", image());
    let failing =
        json!([{"image": own_image, "command": ["sh", "-c", "echo no repository; exit 3"]}]);

    for (script, runner, code, message) in [
        (
            json!({"configMap": {"name": "absent"}}),
            json!({}),
            104,
            "the ConfigMap absent is neither",
        ),
        (
            json!({"volumeClaim": {"name": "absent"}}),
            json!({}),
            104,
            "PersistentVolumeClaim absent",
        ),
        (in_image.clone(), json!({"image": own_image}), 104, "/missing.js"),
        (
            in_image.clone(),
            json!({"image": "absent:1", "imagePullPolicy": "Never"}),
            116,
            "absent:1",
        ),
        (in_image, json!({"image": own_image, "initContainers": failing}), 116, "no repository"),
    ] {
        write_manifest(&user, &manifest(1, &script, runner));

        user.hyperscale("run testrun.json").end(WITHIN).refuses(code, &[message]);

        user.expect_nothing_left();
    }
}
