//! The cluster under test: a namespace for each test, and a target in it that counts requests.

use std::ffi::OsStr;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use hyperscale_testkit::{Ended, Process, now};
use serde_json::{Value, json};
use tempfile::{NamedTempFile, TempDir};

/// Anything slower counts as a hang, even on a busy node.
pub(crate) const WITHIN: Duration = Duration::from_secs(180);
/// Each poll starts `kubectl`, which takes CPU time from the pods.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Polls until `check` returns a value.
#[track_caller]
pub(crate) fn until<T>(what: &str, within: Duration, mut check: impl FnMut() -> Option<T>) -> T {
    let limit = now() + within;
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(now() < limit, "not within {within:?}: {what}");
        std::thread::park_timeout(POLL_INTERVAL);
    }
}

/// Whether tests are as long as before a release.
pub(crate) fn is_long() -> bool {
    std::env::var("HYPERSCALE_E2E").is_ok_and(|value| value == "long")
}

#[track_caller]
fn required(variable: &str) -> String {
    std::env::var(variable)
        .unwrap_or_else(|_| panic!("set {variable}, or use `.ci/kubernetes test`"))
}

/// The image of this checkout, as `NAME:TAG`.
#[track_caller]
pub(crate) fn image() -> String {
    required("HYPERSCALE_TEST_IMAGE")
}

/// A new namespace that enforces the `restricted` security level, and a local directory for the
/// test's files. Both are deleted on drop.
pub(crate) struct Namespace {
    pub(crate) name: String,
    directory: TempDir,
}

impl Namespace {
    #[track_caller]
    pub(crate) fn new() -> Self {
        // Without it, kubectl would use the developer's default cluster.
        required("KUBECONFIG");
        let name = format!("hyperscale-test-{:08x}", getrandom::u32().unwrap());
        let namespace = Self { name, directory: tempfile::tempdir().unwrap() };
        let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
        let metadata = json!({"name": namespace.name, "labels": labels});
        namespace.apply(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}));
        // Pods are refused until it exists.
        namespace.wait("create", "serviceaccount/default");
        namespace
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// A program that runs in the test's directory, without the caller's settings for Hyperscale.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("HYPERSCALE_") {
                command.env_remove(name);
            }
        }
        command.env("XDG_STATE_HOME", self.path("state")).env("NO_COLOR", "1");
        command.current_dir(self.directory.path());
        command
    }

    #[track_caller]
    pub(crate) fn start_kubectl(&self, arguments: &[&str]) -> Process {
        Process::start(self.command("kubectl").args(["--namespace", &self.name]).args(arguments))
    }

    #[track_caller]
    pub(crate) fn try_kubectl(&self, arguments: &[&str]) -> Ended {
        self.start_kubectl(arguments).end(WITHIN)
    }

    /// Runs `kubectl`, which must succeed, and returns its output.
    #[track_caller]
    pub(crate) fn kubectl(&self, arguments: &[&str]) -> String {
        let ended = self.try_kubectl(arguments);
        assert!(ended.status.success(), "kubectl {arguments:?}: {ended}");
        ended.stdout
    }

    /// An object such as `pod/target`, or a list such as `pods,secrets`.
    #[track_caller]
    pub(crate) fn get(&self, what: &str) -> Value {
        serde_json::from_str(&self.kubectl(&["get", what, "--output=json"])).unwrap()
    }

    #[track_caller]
    pub(crate) fn apply(&self, object: &Value) {
        let mut file = NamedTempFile::new_in(&self.directory).unwrap();
        write!(file, "{object}").unwrap();
        self.kubectl(&["apply", "--filename", file.path().to_str().unwrap()]);
    }

    /// Waits for a condition of `kubectl wait`, such as `condition=Ready` or `delete`.
    #[track_caller]
    pub(crate) fn wait(&self, condition: &str, object: &str) {
        self.kubectl(&["wait", "--for", condition, object, "--timeout=150s"]);
    }

    /// A pod that runs the image once with these arguments, and passes the `restricted` level.
    #[track_caller]
    pub(crate) fn pod(name: &str, arguments: &[&str]) -> Value {
        json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "labels": {"test": name}},
            "spec": {
                "restartPolicy": "Never",
                "terminationGracePeriodSeconds": 1,
                "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
                "containers": [{
                    "name": "main",
                    "image": image(),
                    "args": arguments,
                    "resources": {"requests": {"cpu": "10m"}},
                    "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
                }],
            },
        })
    }

    /// Starts the pod `target` and its Service, and waits until it is ready.
    #[track_caller]
    pub(crate) fn target(&self) -> Target<'_> {
        self.apply(&json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "target"},
            "spec": {"selector": {"test": "target"}, "ports": [{"port": 8080}]},
        }));
        let mut pod = Self::pod("target", &["target", "--listen=0.0.0.0:8080", "--threads=1"]);
        // The target does not count requests for this path.
        let probe =
            json!({"httpGet": {"path": "/_target/stats", "port": 8080}, "periodSeconds": 1});
        pod["spec"]["containers"][0]["startupProbe"] = probe;
        pod["spec"]["containers"][0]["startupProbe"]["failureThreshold"] = json!(120);
        self.apply(&pod);
        self.wait("condition=Ready", "pod/target");
        Target { namespace: self }
    }

    /// Prints what explains a failure, before it is deleted.
    #[expect(clippy::print_stderr, reason = "the output of a failed test")]
    fn describe(&self) {
        for arguments in [
            "get pods --output=wide",
            "get events --field-selector=type=Warning,reason!=Unhealthy",
            "logs --selector=!none --prefix --tail=60 --ignore-errors",
        ] {
            let words: Vec<&str> = arguments.split(' ').collect();
            eprintln!("== kubectl {arguments}: {}", self.start_kubectl(&words).end_or_kill(WITHIN));
        }
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let has_failed = std::thread::panicking();
        if has_failed {
            self.describe();
        }
        let delete = ["delete", "namespace", &self.name, "--wait=false"];
        let ended = self.start_kubectl(&delete).end_or_kill(WITHIN);
        assert!(has_failed || ended.status.success(), "{ended}");
    }
}

/// A server in the cluster. Its counts are the reference for reports.
pub(crate) struct Target<'a> {
    namespace: &'a Namespace,
}

impl Target<'_> {
    /// The URL of a path, for pods of any namespace.
    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://target.{}.svc:8080{path}", self.namespace.name)
    }

    /// The fields of `hyperscale_demo_server::Stats`, such as `requests` and `per_second`.
    #[track_caller]
    pub(crate) fn stats(&self) -> Value {
        let pod = format!("/api/v1/namespaces/{}/pods/target:8080", self.namespace.name);
        let path = format!("{pod}/proxy/_target/stats");
        serde_json::from_str(&self.namespace.kubectl(&["get", "--raw", &path])).unwrap()
    }

    #[track_caller]
    pub(crate) fn requests(&self) -> u64 {
        self.stats()["requests"].as_u64().unwrap()
    }
}
