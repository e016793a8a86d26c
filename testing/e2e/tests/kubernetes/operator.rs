//! The image of `packaging/build k6-image` in the pods of k6-operator, compared with the real k6.
//!
//! The operator itself does not run. These tests create its Jobs and Services in its order, with the
//! commands, probes, and mounts of its `pkg/resources`.

use serde_json::{Value, json};

use crate::cluster::{Namespace, Target, WITHIN, image, until};

const NAME: &str = "k6-sample";
const RUNNERS: usize = 3;

/// The functions that both scripts have. Each runner calls `setup()` and `teardown()`.
const LIFECYCLE: &str = "
    import http from 'k6/http';
    import exec from 'k6/execution';
    import { sleep } from 'k6';
    const path = open('/test/path.txt');
    const note = (text) => { http.get(__ENV.TARGET + path); console.log(`note ${text};`); };
    export function setup() { note('setup'); return 'token'; }
    export function teardown(data) { note(`teardown ${data}`); }";

/// What the operator and the target have seen of a test.
#[derive(Debug, PartialEq)]
struct Outcome {
    /// The fields of the initializer's output that the operator reads.
    requirements: Value,
    exit_codes: Vec<i64>,
    /// The sorted notes of each runner.
    notes: Vec<Vec<String>>,
    requests: u64,
}

/// Does what the operator does for one `TestRun`.
struct Operator<'a> {
    namespace: &'a Namespace,
    target: Target<'a>,
    runner_image: String,
    /// The key of the ConfigMap to run.
    file: &'static str,
}

impl Operator<'_> {
    fn apply_job(&self, role: &str, mut container: Value) {
        let mut pod = Namespace::pod(role, &[]);
        let restricted = &pod["spec"]["containers"][0];
        container["securityContext"] = restricted["securityContext"].clone();
        container["resources"] = restricted["resources"].clone();

        let spec = &mut pod["spec"];
        spec["containers"] = json!([container]);
        spec["hostname"] = json!(format!("{NAME}-{role}"));
        spec["volumes"] = json!([{"name": "k6-test-volume", "configMap": {"name": "test"}}]);
        // This is the user of the operator's sample, which no image knows.
        spec["securityContext"]["runAsUser"] = json!(12345);
        self.namespace.apply(&json!({
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": {"name": format!("{NAME}-{role}")},
            "spec": {"backoffLimit": 0, "template": {"spec": spec}},
        }));
    }

    fn k6_container(&self, command: &[String]) -> Value {
        json!({
            "name": "k6",
            "image": self.runner_image,
            "command": command,
            "env": [
                {"name": "TARGET", "value": self.target.url("")},
                {"name": "K6_NO_USAGE_REPORT", "value": "true"},
            ],
            "ports": [{"containerPort": 6565}],
            "volumeMounts": [{"name": "k6-test-volume", "mountPath": "/test", "readOnly": true}],
        })
    }

    /// Waits for the end of a Job's container, and returns its exit code and its log.
    fn end_of(&self, role: &str) -> (i64, String) {
        let selector = format!("--selector=job-name={NAME}-{role}");
        let path =
            "--output=jsonpath={.items[*].status.containerStatuses[0].state.terminated.exitCode}";
        let code = until(&format!("the end of {role}"), WITHIN, || {
            self.namespace.kubectl(&["get", "pods", &selector, path]).parse().ok()
        });
        (code, self.namespace.kubectl(&["logs", &selector, "--tail=-1"]))
    }

    /// The operator parses the whole log of this pod as JSON.
    fn initialize(&self) -> Value {
        let (script, archive) =
            (format!("/test/{}", self.file), format!("/tmp/{}.archived.tar", self.file));
        let variables = r#"-e TARGET="${TARGET}" -e K6_NO_USAGE_REPORT="${K6_NO_USAGE_REPORT}""#;
        let steps = [
            "command -v k6 >/dev/null".to_owned(),
            format!(r#"mkdir -p "$(dirname {archive})""#),
            format!("k6 archive {script} {variables} -O {archive} --tag team=shop 2> /tmp/k6logs"),
            format!("k6 inspect --execution-requirements {archive} 2> /tmp/k6logs"),
            "! grep 'level.*error' /tmp/k6logs".to_owned(),
        ];
        let shell = format!("{} || {{ cat /tmp/k6logs; exit 1; }}", steps.join(" && "));
        self.apply_job("initializer", self.k6_container(&["sh".into(), "-c".into(), shell]));

        let (code, log) = self.end_of("initializer");
        assert_eq!(code, 0, "{log}");
        let output: Value = serde_json::from_str(&log).unwrap_or_else(|_| panic!("{log}"));
        json!([output["maxVUs"], output["totalDuration"], output["thresholds"], output["cloud"]])
    }

    /// Returns the addresses of the runners' Services, once they are ready.
    fn create_runners(&self) -> Vec<String> {
        let bounds = ["0", "1/3", "2/3", "1"];
        for index in 1..=RUNNERS {
            self.namespace.apply(&json!({
                "apiVersion": "v1",
                "kind": "Service",
                "metadata": {"name": format!("{NAME}-service-{index}")},
                "spec": {
                    "selector": {"job-name": format!("{NAME}-{index}")},
                    "ports": [{"name": "http-api", "port": 6565}],
                },
            }));

            let line = format!(
                "k6 run --quiet --execution-segment={}:{} --execution-segment-sequence={} \
                 --tag team=shop /test/{} --address=0.0.0.0:6565 --paused \
                 --tag instance_id={index} --tag testrun_name={NAME}",
                bounds[index - 1],
                bounds[index],
                bounds.join(","),
                self.file,
            );
            let mut container =
                self.k6_container(&Vec::from_iter(line.split(' ').map(str::to_owned)));
            let probe = json!({"httpGet": {"path": "/v1/status", "port": 6565, "scheme": "HTTP"}});
            container["livenessProbe"] = probe.clone();
            container["readinessProbe"] = probe;
            self.apply_job(&index.to_string(), container);
        }

        let address_of = |index| {
            let service = format!("service/{NAME}-service-{index}");
            let path = format!(
                "/api/v1/namespaces/{}/services/{NAME}-service-{index}:6565/proxy/v1/status",
                self.namespace.name
            );
            until("a runner", WITHIN, || {
                self.namespace.try_kubectl(&["get", "--raw", &path]).status.success().then_some(())
            });
            self.namespace.get(&service)["spec"]["clusterIP"].as_str().unwrap().to_owned()
        };
        (1..=RUNNERS).map(address_of).collect()
    }

    /// Runs the starter, or the stopper.
    fn send_status(&self, addresses: &[String], stopped: bool) {
        let attributes = json!({"paused": false, "stopped": stopped});
        let body = json!({"data": {"attributes": attributes, "id": "default", "type": "status"}});
        let curl = |address| {
            format!(
                "curl --retry 3 -X PATCH -H 'Content-Type: application/json' \
                 http://{address}:6565/v1/status -d '{body}' -s -w '\n{{\"http_code\":%{{http_code}}}}'"
            )
        };
        let command = ["sh", "-c", &Vec::from_iter(addresses.iter().map(curl)).join(";")];
        let role = if stopped { "stopper" } else { "starter" };
        let container = json!({"name": "k6-curl", "image": reference_image(), "command": command});
        self.apply_job(role, container);

        let (code, log) = self.end_of(role);
        assert_eq!((code, log.matches(r#"{"http_code":200}"#).count()), (0, RUNNERS), "{log}");
    }

    /// With `stop_after`, the test is stopped once the target has this many requests.
    fn run(&self, stop_after: Option<u64>) -> Outcome {
        let requirements = self.initialize();
        let addresses = self.create_runners();
        assert_eq!(self.target.requests(), 0, "a runner has not waited");

        self.send_status(&addresses, false);
        if let Some(count) = stop_after {
            until("the load", WITHIN, || (self.target.requests() >= count).then_some(()));
            self.send_status(&addresses, true);
        }

        let (exit_codes, logs): (Vec<i64>, Vec<String>) =
            (1..=RUNNERS).map(|index| self.end_of(&index.to_string())).unzip();
        assert!(logs.iter().all(|log| !log.contains("has no effect")), "{logs:#?}");
        let notes = logs.iter().map(|log| notes_in(log)).collect();
        Outcome { requirements, exit_codes, notes, requests: self.target.requests() }
    }
}

fn notes_in(log: &str) -> Vec<String> {
    let notes = log.split("msg=\"note ").skip(1).filter_map(|rest| rest.split(';').next());
    let mut notes = Vec::from_iter(notes.map(str::to_owned));
    notes.sort();
    notes
}

fn reference_image() -> String {
    format!("{}-reference", image())
}

/// Runs a script with both images, and returns their common outcome.
fn same_as_with_k6(script: &str, file: &'static str, stop_after: Option<u64>) -> Outcome {
    let [reference, ours] = [reference_image(), format!("{}-k6", image())].map(|runner_image| {
        let namespace = Namespace::new();
        let script = format!("{LIFECYCLE}\n{script}");
        std::fs::write(namespace.path("test.js"), &script).unwrap();
        std::fs::write(namespace.path("path.txt"), "/json").unwrap();
        if file != "test.js" {
            // An archive has the file that the script opens, so the path must exist here.
            std::fs::write(namespace.path("test.js"), script.replace("/test/", "./")).unwrap();
            let mut archiving = namespace.command(crate::HYPERSCALE);
            assert!(
                archiving
                    .args(["k6", "archive", "test.js", "-O", file])
                    .status()
                    .unwrap()
                    .success()
            );
        }
        namespace.kubectl(&[
            "create",
            "configmap",
            "test",
            "--from-file",
            file,
            "--from-file=path.txt",
        ]);

        Operator { namespace: &namespace, target: namespace.target(), runner_image, file }
            .run(stop_after)
    });

    assert_eq!(ours, reference);
    ours
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn runners_divide_a_test_and_number_it_as_k6_does() {
    let script = "
        export const options = {
          scenarios: {
            shared: { executor: 'shared-iterations', vus: 5, iterations: 41 },
            each: { executor: 'per-vu-iterations', vus: 7, iterations: 2 },
          },
          thresholds: { iterations: ['count>15'] },
        };
        export default function (data) {
          note(`${data} ${exec.scenario.name} ${exec.scenario.iterationInTest}`);
          sleep(0.1);
        }";

    let outcome = same_as_with_k6(script, "test.js", None);

    assert_eq!(outcome.requests, 41 + 14 + 2 * RUNNERS as u64);
    // Each runner evaluates the threshold alone, and the last one has only 12 iterations.
    assert_eq!(outcome.exit_codes, [0, 0, 99]);
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn the_stopper_ends_the_runners_of_an_archive_after_their_teardown() {
    let script = "
        export const options = { vus: 7, duration: '1h' };
        export default function () { note(`vu ${exec.vu.idInTest}`); sleep(3600); }";

    let outcome = same_as_with_k6(script, "test.tar", Some(7 + RUNNERS as u64));

    assert_eq!(outcome.requests, 7 + 2 * RUNNERS as u64);
    assert_eq!(outcome.exit_codes, [103; RUNNERS]);
}
