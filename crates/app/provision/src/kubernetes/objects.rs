//! The objects of one datacenter. They are built as JSON values, so user input needs no escaping.
//!
//! A Job runs the control pod, which has the datacenter's manager and, in the first datacenter,
//! also the gate. The Job owns the Secrets, the Services, and the ReplicaSet of workers, so
//! Kubernetes removes them with it.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::labels::{BALANCER, COMPONENT, CONTROL, INSTANCE, WORKER};
use super::{Settings, base_image, mesh};
use crate::{Error, Keys, NodeKind, transcript};

/// The gate's API listens on the loopback of its pod, so that only a port forward reaches it.
pub(super) const API_PORT: u16 = 7780;
/// The port for traffic between nodes: links over TCP, and gossip over UDP.
pub(super) const LINK_PORT: u16 = 7700;

/// An evicted worker hands its load to its replacement within this time.
const DRAIN_SECONDS: u32 = 25;
/// Time for which a failed Job remains, so that its failure reason can be read.
const KEPT_SECONDS: u32 = 8;
/// A gate holds the files of a test as JSON, as bytes, in its ledger, and in the messages to each
/// worker.
const COPIES_OF_DATA: u64 = 12;
/// Memory of the control pod without the test's files: a fixed part, and a part for each worker.
const CONTROL_BASE_MIB: u64 = 512;
const CONTROL_MIB_PER_WORKER: u64 = 4;

/// The variable with the API tokens that a gate accepts.
const TOKENS: &str = "HYPERSCALE_TOKENS";

/// The parts of the objects that are known before any of them is created.
pub(super) struct Objects {
    /// Name of the Job, and prefix of all other names.
    pub(super) name: String,
    /// Whether the control pod runs a gate and a manager, or only a manager.
    pub(super) kind: NodeKind,
    pub(super) workers: u32,
    /// Whether the gate reaches this manager through a load balancer.
    pub(super) has_balancer: bool,
    /// Time after which Kubernetes ends the Job, unless its deadline is extended.
    pub(super) deadline_seconds: u64,
    control_pod: Value,
    worker_pod: Value,
    /// The component and the contents of each Secret.
    secrets: [(&'static str, BTreeMap<String, String>); 2],
}

impl Objects {
    /// Prepares the objects for the datacenter at `index` in the list of contexts.
    pub(super) async fn new(settings: &Settings, keys: &Keys, index: usize) -> Result<Self, Error> {
        // This is `Gate` for the first datacenter, and `Manager` for the others.
        let kind = NodeKind::control(index);
        // `keys.run` is a random ID, which keeps the objects of concurrent runs apart.
        let name = match settings.contexts.len() {
            1 => format!("hyperscale-{}", keys.run),
            _ => format!("hyperscale-{}-{index}", keys.run),
        };
        let datacenter = &settings.contexts[index].datacenter;

        // Each Secret starts with the files of the node's `--certs` directory.
        let mut control_secret = keys.files(index, kind);
        if kind == NodeKind::Gate {
            // The format is `CLIENT:ROLE:TOKEN`.
            control_secret.insert(TOKENS.to_owned(), format!("local:admin:{}", keys.token));
        }
        let mut worker_secret = keys.files(index, NodeKind::Worker);
        // With this key, a worker encrypts the result of `setup()`, which reaches the client
        // through the pod's log.
        worker_secret.insert(transcript::KEY.to_owned(), transcript::key_of(keys));

        let mut control_pod = control_template(settings, kind, &name, datacenter);
        let mut worker_pod = worker_template(settings, &name, datacenter);
        if settings.binaries.is_some() {
            base_image::adapt_template(&mut control_pod);
            base_image::adapt_template(&mut worker_pod);
        }

        // These are the settings of a TestRun, and the user's `--pod-patch`.
        for patch in &settings.patches {
            control_pod = patch.apply(&control_pod, CONTROL).await?;
            worker_pod = patch.apply(&worker_pod, WORKER).await?;
        }
        // This comes after the patch, with which a user can opt in to a service mesh. Otherwise,
        // pods opt out, because a mesh's proxy adds latency and hides failures by retrying.
        mesh::opt_out(&mut control_pod);
        mesh::opt_out(&mut worker_pod);

        Ok(Self {
            name,
            kind,
            workers: settings.workers,
            has_balancer: settings.has_load_balancers && kind == NodeKind::Manager,
            // The client keeps extending the deadline, so it passes only if the client is lost.
            deadline_seconds: settings.client_timeout.as_secs(),
            control_pod,
            worker_pod,
            secrets: [(CONTROL, control_secret), (WORKER, worker_secret)],
        })
    }

    /// The `spec` of the workers' pods, with the user's patch.
    pub(super) fn worker_spec(&self) -> &Value {
        &self.worker_pod["spec"]
    }

    /// The templates of the control pod and of the workers' pods.
    pub(super) const fn templates_mut(&mut self) -> [&mut Value; 2] {
        [&mut self.control_pod, &mut self.worker_pod]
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
                "template": with_join_flags(&self.control_pod, CONTROL, managers),
            },
        })
    }

    /// The Secrets and Services, which are created right after the Job.
    pub(super) fn dependents(&self, job_uid: &str) -> Vec<Value> {
        let mut objects = Vec::new();
        for (component, files) in &self.secrets {
            objects.push(json!({
                "apiVersion": "v1",
                "kind": "Secret",
                "metadata": self.dependent_metadata(component, job_uid),
                "immutable": true,
                "stringData": files,
            }));
        }

        let link = json!({ "name": "tcp-link", "port": LINK_PORT });
        let gossip = json!({ "name": "udp-gossip", "port": LINK_PORT, "protocol": "UDP" });
        objects.push(self.service(CONTROL, "ClusterIP", &[&link, &gossip], job_uid));
        if self.has_balancer {
            // Gates do not gossip with managers, and many load balancers have only one protocol.
            objects.push(self.service(BALANCER, "LoadBalancer", &[&link], job_uid));
        }
        objects
    }

    /// A Service in front of the control pod.
    fn service(&self, component: &str, kind: &str, ports: &[&Value], job_uid: &str) -> Value {
        json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": self.dependent_metadata(component, job_uid),
            "spec": {
                "type": kind,
                "selector": labels(&self.name, CONTROL),
                "publishNotReadyAddresses": true,
                "ports": ports,
            },
        })
    }

    /// The ReplicaSet of workers. A Job would not replace an evicted worker, because the worker
    /// exits without an error.
    pub(super) fn replica_set(&self, job_uid: &str, manager: &str) -> Value {
        json!({
            "apiVersion": "apps/v1",
            "kind": "ReplicaSet",
            "metadata": self.dependent_metadata(WORKER, job_uid),
            "spec": {
                "replicas": self.workers,
                "selector": { "matchLabels": labels(&self.name, WORKER) },
                "template": with_join_flags(&self.worker_pod, WORKER, &[manager.to_owned()]),
            },
        })
    }

    /// The metadata of an object that the Job owns.
    fn dependent_metadata(&self, component: &str, job_uid: &str) -> Value {
        json!({
            "name": format!("{}-{component}", self.name),
            "labels": labels(&self.name, component),
            "ownerReferences": [{ "apiVersion": "batch/v1", "kind": "Job", "name": self.name, "uid": job_uid }],
        })
    }
}

/// The template of the control pod, whose memory grows with the test's files and its workers.
fn control_template(
    settings: &Settings,
    kind: NodeKind,
    job_name: &str,
    datacenter: &str,
) -> Value {
    let has_gate = kind == NodeKind::Gate;
    let arguments = if has_gate {
        vec![
            "serve".to_owned(),
            "--roles=gate,manager".to_owned(),
            format!("--api=127.0.0.1:{API_PORT}"),
            // The only client must not be rate-limited.
            "--api-rate=1000".to_owned(),
            "--api-burst=1000".to_owned(),
        ]
    } else {
        vec!["manager".to_owned()]
    };

    let data_mib = (settings.data_bytes * COPIES_OF_DATA) >> 20;
    let workers_mib = CONTROL_MIB_PER_WORKER * u64::from(settings.workers);
    let memory = format!("{}Mi", CONTROL_BASE_MIB + data_mib + workers_mib);
    let pod = Pod {
        component: CONTROL,
        arguments,
        secret_variable: has_gate.then_some(TOKENS),
        resources: json!({
            "requests": { "cpu": "100m", "memory": memory },
            "limits": { "cpu": "1", "memory": memory },
        }),
    };

    let mut template = pod.template(job_name, datacenter, &settings.image);
    template["spec"]["restartPolicy"] = json!("Never");
    // The pod has no state, and no successor to hand over to.
    template["spec"]["terminationGracePeriodSeconds"] = json!(1);
    template
}

fn worker_template(settings: &Settings, job_name: &str, datacenter: &str) -> Value {
    let cores = settings.cpu.cores();
    let memory = format!("{}Mi", settings.memory.0);
    let pod = Pod {
        component: WORKER,
        arguments: vec![
            "worker".to_owned(),
            format!("--cores={cores}"),
            format!("--drain={DRAIN_SECONDS}s"),
            "--allow-plugin=all".to_owned(),
        ],
        secret_variable: Some(transcript::KEY),
        resources: json!({
            "requests": { "cpu": format!("{}m", settings.cpu.0), "memory": memory },
            "limits": { "cpu": cores.to_string(), "memory": memory },
        }),
    };

    let mut template = pod.template(job_name, datacenter, &settings.image);
    // Kubernetes must not kill a worker before it has drained and exited.
    template["spec"]["terminationGracePeriodSeconds"] = json!(DRAIN_SECONDS + 5);
    template
}

fn labels(name: &str, component: &str) -> Value {
    json!({ "app.kubernetes.io/name": "hyperscale", INSTANCE: name, COMPONENT: component })
}

/// A pod template whose container joins these managers.
fn with_join_flags(template: &Value, component: &str, managers: &[String]) -> Value {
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
    secret_variable: Option<&'static str>,
    resources: Value,
}

impl Pod {
    /// Builds the pod template. It meets the `restricted` Pod Security level, and sets no user,
    /// because OpenShift assigns one. `name` is the name of the Job.
    fn template(mut self, name: &str, datacenter: &str, image: &str) -> Value {
        let secret = format!("{name}-{}", self.component);
        // The name of a datacenter has no `$`, which Kubernetes would expand.
        self.arguments.extend([
            format!("--datacenter={datacenter}"),
            // IPv6 needs the brackets, and `--listen` accepts them around IPv4 too.
            format!("--listen=[$(POD_IP)]:{LINK_PORT}"),
            "--certs=/certs".to_owned(),
        ]);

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
                    "env": self.environment(&secret),
                    "resources": self.resources,
                    "volumeMounts": [
                        { "name": "certs", "mountPath": "/certs", "readOnly": true },
                        { "name": "tmp", "mountPath": "/tmp" },
                    ],
                    // The end of the log then appears in the pod's status, to explain a crash.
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

    /// The environment variables of the container. `secret` is the name of the pod's Secret.
    fn environment(&self, secret: &str) -> Vec<Value> {
        let mut variables = vec![json!({
            "name": "POD_IP",
            "valueFrom": { "fieldRef": { "fieldPath": "status.podIP" } },
        })];
        if let Some(name) = self.secret_variable {
            variables.push(json!({
                "name": name,
                "valueFrom": { "secretKeyRef": { "name": secret, "key": name } },
            }));
        }

        // The cluster serves only this test, which may therefore take all cores and run Python.
        // These settings are variables, because older images would reject an unknown flag.
        variables.push(match self.component {
            CONTROL => json!({ "name": "HYPERSCALE_SIZING", "value": "all" }),
            _ => json!({ "name": "HYPERSCALE_ALLOW_PYTHON", "value": "true" }),
        });
        variables
    }
}
