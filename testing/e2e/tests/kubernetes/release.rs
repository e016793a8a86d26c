//! An installation of the Helm chart, and a client of its API.

use std::process::Command;

use hyperscale_testkit::{Ended, Process};
use serde_json::{Value, json};

use crate::cluster::{Namespace, WITHIN, image};

pub(crate) const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging/chart");

/// The release `hyperscale` in a namespace.
pub(crate) struct Release<'a>(pub(crate) &'a Namespace);

impl Release<'_> {
    fn command(&self) -> Command {
        let mut helm = self.0.command("helm");
        helm.args(["--namespace", &self.0.name]);
        helm
    }

    /// Runs a command of Helm, such as `test`, for this release.
    #[track_caller]
    pub(crate) fn helm(&self, command: &str) -> Ended {
        Process::start(self.command().args([command, "hyperscale"])).end(WITHIN)
    }

    /// Installs or upgrades the release. Besides these values, only the image and the requests
    /// differ from the defaults, so that several releases fit on a small node.
    #[track_caller]
    pub(crate) fn try_apply(&self, values: &Value) -> Ended {
        let image = image();
        let (repository, tag) = image.rsplit_once(':').unwrap();
        let small = json!({"resources": {"requests": {"cpu": "10m", "memory": "64Mi"}}});
        let image = json!({"repository": repository, "tag": tag});
        let base = json!({"image": image, "gates": small, "managers": small, "workers": small});
        let mut helm = self.command();
        helm.args(["upgrade", "--install", "hyperscale", CHART, "--timeout=150s"]);
        for (name, values) in [("base.json", &base), ("values.json", values)] {
            std::fs::write(self.0.path(name), values.to_string()).unwrap();
            helm.args(["--values", name]);
        }
        Process::start(&mut helm).end(WITHIN)
    }

    /// The same, but it must succeed, and all pods must become current and ready.
    #[track_caller]
    pub(crate) fn apply(&self, values: &Value) {
        self.try_apply(values).expect(0);
        self.until_rolled_out("statefulsets,deployments");
    }

    #[track_caller]
    pub(crate) fn until_rolled_out(&self, what: &str) {
        self.0.kubectl(&["rollout", "status", what, "--timeout=150s"]);
    }

    /// The data of the release's own Secrets, by name.
    #[track_caller]
    pub(crate) fn secrets(&self) -> serde_json::Map<String, Value> {
        let selector = "--selector=app.kubernetes.io/instance=hyperscale";
        let listed = self.0.kubectl(&["get", "secrets", selector, "--output=json"]);
        let listed: Value = serde_json::from_str(&listed).unwrap();
        let named =
            |it: &Value| (it["metadata"]["name"].as_str().unwrap().into(), it["data"].clone());
        listed["items"].as_array().unwrap().iter().map(named).collect()
    }

    /// Starts an idle pod with the settings of the client `admin`. Unlike a forwarded port, its
    /// connections go through the API's Service, so they can move to another gate.
    #[track_caller]
    pub(crate) fn client(&self) -> Client<'_> {
        let mut pod = Namespace::pod("client", &["target", "--threads=1"]);
        let token = json!({"secretKeyRef": {"name": "hyperscale-token-admin", "key": "token"}});
        pod["spec"]["containers"][0]["env"] = json!([
            {"name": "HYPERSCALE_GATE", "value": "https://hyperscale-api:7780"},
            {"name": "HYPERSCALE_GATE_CA", "value": "/api/ca.crt"},
            {"name": "HYPERSCALE_TOKEN", "valueFrom": token},
        ]);
        pod["spec"]["containers"][0]["volumeMounts"] =
            json!([{"name": "api", "mountPath": "/api"}]);
        pod["spec"]["volumes"] =
            json!([{"name": "api", "secret": {"secretName": "hyperscale-api"}}]);
        self.0.apply(&pod);
        self.0.wait("condition=Ready", "pod/client");
        Client(self.0)
    }
}

/// The command line in a pod.
pub(crate) struct Client<'a>(&'a Namespace);

impl Client<'_> {
    #[track_caller]
    pub(crate) fn start(&self, arguments: &[&str]) -> Process {
        self.0.start_kubectl(&[&["exec", "client", "--", "hyperscale"], arguments].concat())
    }

    /// Runs a command that must succeed and print JSON.
    #[track_caller]
    pub(crate) fn json(&self, arguments: &[&str]) -> Value {
        let ended = self.start(arguments).end(WITHIN);
        ended.expect(0);
        serde_json::from_str(&ended.stdout).unwrap()
    }
}
