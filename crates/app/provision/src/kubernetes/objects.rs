//! The objects of one datacenter. They are built as JSON values, so user input needs no escaping.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::labels::{BALANCER, COMPONENT, CONTROL, INSTANCE, WORKER};
use super::{Settings, mesh};
use crate::{Error, Keys, NodeKind, transcript};

/// On the loopback of the gate's pod, so that only a port forward reaches it.
pub(super) const API_PORT: u16 = 7780;
pub(super) const LINK_PORT: u16 = 7700;

/// An evicted worker hands its load to its replacement within this time.
const DRAIN_SECONDS: u32 = 25;
/// Time for which a failed Job remains, so that its failure reason can be read.
const KEPT_SECONDS: u32 = 8;
/// A gate holds the files of a test as JSON, as bytes, in its ledger, and in the messages to each
/// worker.
const COPIES_OF_DATA: u64 = 12;

/// The parts of the objects that are known before any of them is created.
pub(super) struct Objects {
    /// Name of the Job, and prefix of all other names.
    pub(super) name: String,
    pub(super) kind: NodeKind,
    pub(super) workers: u32,
    pub(super) has_balancer: bool,
    pub(super) deadline_seconds: u64,
    control_pod: Value,
    worker_pod: Value,
    secrets: [(&'static str, BTreeMap<String, String>); 2],
}

impl Objects {
    pub(super) async fn new(settings: &Settings, keys: &Keys, index: usize) -> Result<Self, Error> {
        let kind = NodeKind::control(index);
        let name = match settings.contexts.len() {
            1 => format!("hyperscale-{}", keys.run),
            _ => format!("hyperscale-{}-{index}", keys.run),
        };
        let datacenter = &settings.contexts[index].datacenter;
        let (mut control, mut worker) =
            (keys.files(index, kind), keys.files(index, NodeKind::Worker));
        worker.insert(transcript::KEY.to_owned(), transcript::key_of(keys));
        let mut arguments = vec!["manager".to_owned()];
        if kind == NodeKind::Gate {
            control.insert(TOKENS.to_owned(), format!("local:admin:{}", keys.token));
            let api = format!("--api=127.0.0.1:{API_PORT}");
            // The only client must not be rate-limited.
            let gate =
                ["serve", "--roles=gate,manager", &api, "--api-rate=1000", "--api-burst=1000"];
            arguments = gate.map(str::to_owned).into();
        }
        let data_mib = (settings.data_bytes * COPIES_OF_DATA) >> 20;
        let memory = format!("{}Mi", 512 + data_mib + 4 * u64::from(settings.workers));
        let mut control_pod = Pod {
            component: CONTROL,
            arguments,
            variable: (kind == NodeKind::Gate).then_some(TOKENS),
            resources: json!({
                "requests": { "cpu": "100m", "memory": memory },
                "limits": { "cpu": "1", "memory": memory },
            }),
        }
        .template(&name, datacenter, &settings.image);
        control_pod["spec"]["restartPolicy"] = json!("Never");
        // The pod has no state, and no successor to hand over to.
        control_pod["spec"]["terminationGracePeriodSeconds"] = json!(1);
        let (cores, memory) = (settings.cpu.cores(), format!("{}Mi", settings.memory.0));
        let mut worker_pod = Pod {
            component: WORKER,
            arguments: vec![
                "worker".to_owned(),
                format!("--cores={cores}"),
                format!("--drain={DRAIN_SECONDS}s"),
                "--allow-plugin=all".to_owned(),
            ],
            variable: Some(transcript::KEY),
            resources: json!({
                "requests": { "cpu": format!("{}m", settings.cpu.0), "memory": memory },
                "limits": { "cpu": cores.to_string(), "memory": memory },
            }),
        }
        .template(&name, datacenter, &settings.image);
        worker_pod["spec"]["terminationGracePeriodSeconds"] = json!(DRAIN_SECONDS + 5);
        if let Some(patch) = &settings.patch {
            control_pod = patch.apply(&control_pod, CONTROL).await?;
            worker_pod = patch.apply(&worker_pod, WORKER).await?;
        }
        mesh::opt_out(&mut control_pod);
        mesh::opt_out(&mut worker_pod);
        Ok(Self {
            name,
            kind,
            workers: settings.workers,
            has_balancer: settings.has_load_balancers && kind == NodeKind::Manager,
            deadline_seconds: settings.client_timeout.as_secs(),
            control_pod,
            worker_pod,
            secrets: [(CONTROL, control), (WORKER, worker)],
        })
    }

    /// The Job, which owns all other objects. A gate dials the `managers` of the other datacenters.
    pub(super) fn job(&self, managers: &[String]) -> Value {
        let managers = if self.kind == NodeKind::Gate { managers } else { &[] };
        json!({
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": { "name": self.name, "labels": labels(&self.name, CONTROL) },
            "spec": {
                "backoffLimit": 0,
                "activeDeadlineSeconds": self.deadline_seconds,
                "ttlSecondsAfterFinished": KEPT_SECONDS,
                "template": joining(&self.control_pod, CONTROL, managers),
            },
        })
    }

    /// The Secrets and Services, which are created right after the Job.
    pub(super) fn dependents(&self, owner: &str) -> Vec<Value> {
        let secrets = self.secrets.iter().map(|(component, files)| {
            json!({
                "apiVersion": "v1",
                "kind": "Secret",
                "metadata": self.owned(component, owner),
                "immutable": true,
                "stringData": files,
            })
        });
        let service = |component, kind: &str, ports: &[&Value]| {
            json!({
                "apiVersion": "v1",
                "kind": "Service",
                "metadata": self.owned(component, owner),
                "spec": {
                    "type": kind,
                    "selector": labels(&self.name, CONTROL),
                    "publishNotReadyAddresses": true,
                    "ports": ports,
                },
            })
        };
        let link = json!({ "name": "tcp-link", "port": LINK_PORT });
        let gossip = json!({ "name": "udp-gossip", "port": LINK_PORT, "protocol": "UDP" });
        // Gates do not gossip with managers, and many load balancers have only one protocol.
        let balancer = self.has_balancer.then(|| service(BALANCER, "LoadBalancer", &[&link]));
        secrets.chain([service(CONTROL, "ClusterIP", &[&link, &gossip])]).chain(balancer).collect()
    }

    /// Not a Job: an evicted worker ends without an error, and a Job would not replace it.
    pub(super) fn replica_set(&self, owner: &str, manager: &str) -> Value {
        json!({
            "apiVersion": "apps/v1",
            "kind": "ReplicaSet",
            "metadata": self.owned(WORKER, owner),
            "spec": {
                "replicas": self.workers,
                "selector": { "matchLabels": labels(&self.name, WORKER) },
                "template": joining(&self.worker_pod, WORKER, &[manager.to_owned()]),
            },
        })
    }

    fn owned(&self, component: &str, owner: &str) -> Value {
        json!({
            "name": format!("{}-{component}", self.name),
            "labels": labels(&self.name, component),
            "ownerReferences": [{ "apiVersion": "batch/v1", "kind": "Job", "name": self.name, "uid": owner }],
        })
    }
}

const TOKENS: &str = "HYPERSCALE_TOKENS";

fn labels(name: &str, component: &str) -> Value {
    json!({ "app.kubernetes.io/name": "hyperscale", INSTANCE: name, COMPONENT: component })
}

/// A pod template whose container joins these managers.
fn joining(template: &Value, component: &str, managers: &[String]) -> Value {
    let mut template = template.clone();
    let containers = template["spec"]["containers"].as_array_mut().into_iter().flatten();
    for container in containers.filter(|container| container["name"] == component) {
        if let Some(arguments) = container["args"].as_array_mut() {
            arguments.extend(managers.iter().map(|manager| json!(format!("--join={manager}"))));
        }
    }
    template
}

/// The settings that differ between the pods.
struct Pod {
    component: &'static str,
    arguments: Vec<String>,
    /// A variable whose value is in the Secret, under the same name.
    variable: Option<&'static str>,
    resources: Value,
}

impl Pod {
    /// Meets the `restricted` Pod Security level, and sets no user, because OpenShift assigns one.
    fn template(mut self, name: &str, datacenter: &str, image: &str) -> Value {
        let secret = format!("{name}-{}", self.component);
        // The name of a datacenter has no `$`, which Kubernetes would expand.
        self.arguments.extend([
            format!("--datacenter={datacenter}"),
            format!("--listen=[$(POD_IP)]:{LINK_PORT}"),
            "--certs=/certs".to_owned(),
        ]);
        let ip = json!({ "name": "POD_IP", "valueFrom": { "fieldRef": { "fieldPath": "status.podIP" } } });
        // All workers serve this one test. Unlike a flag, older images ignore an unknown variable.
        let setting = match self.component {
            CONTROL => json!({ "name": "HYPERSCALE_SIZING", "value": "all" }),
            _ => json!({ "name": "HYPERSCALE_ALLOW_PYTHON", "value": "true" }),
        };
        let variable = self.variable.map(|variable| {
            json!({ "name": variable, "valueFrom": { "secretKeyRef": { "name": secret, "key": variable } } })
        });
        json!({
            "metadata": {
                "labels": labels(name, self.component),
                // Autoscalers must not move a test to save a machine.
                "annotations": {
                    "cluster-autoscaler.kubernetes.io/safe-to-evict": "false",
                    "karpenter.sh/do-not-disrupt": "true",
                },
            },
            "spec": {
                "automountServiceAccountToken": false,
                // A Service named `hyperscale` would set variables that look like settings.
                "enableServiceLinks": false,
                "securityContext": { "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } },
                "volumes": [
                    { "name": "certs", "secret": { "secretName": secret } },
                    { "name": "tmp", "emptyDir": {} },
                ],
                "containers": [{
                    "name": self.component,
                    "image": image,
                    "args": self.arguments,
                    "env": std::iter::once(ip).chain(variable).chain([setting]).collect::<Vec<_>>(),
                    "resources": self.resources,
                    "volumeMounts": [
                        { "name": "certs", "mountPath": "/certs", "readOnly": true },
                        { "name": "tmp", "mountPath": "/tmp" },
                    ],
                    "terminationMessagePolicy": "FallbackToLogsOnError",
                    "securityContext": {
                        "readOnlyRootFilesystem": true,
                        "allowPrivilegeEscalation": false,
                        "capabilities": { "drop": ["ALL"] },
                    },
                }],
            },
        })
    }
}
