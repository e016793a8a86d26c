//! Carries the resources and the placement of the runners over to Hyperscale's pods.

use std::str::FromStr;

use hyperscale_provision::kubernetes::{Memory, Patch, PodKind};
use serde_json::{Map, Value, json};

use super::error::TestRunError;
use super::manifest::{Manifest, entries, scalar_text};
use crate::flags::given::GivenFlags;
use crate::flags::platform::WantedPods;

/// The fields of a runner that a Pod has under the same name, and that every pod of a run needs in
/// order to start in the same namespace and node pool.
const OF_ALL_PODS: [&str; 7] = [
    "nodeSelector",
    "tolerations",
    "priorityClassName",
    "schedulerName",
    "serviceAccountName",
    "imagePullSecrets",
    "securityContext",
];
/// Hyperscale finds its pods by these labels.
const OWN_LABELS: [&str; 3] =
    ["app.kubernetes.io/name", "app.kubernetes.io/instance", "app.kubernetes.io/component"];
/// The default of `--worker-memory`.
const MEMORY_DEFAULT: &str = "512Mi";

/// Returns the pods that a manifest asks for. `--worker-cpu` and `--worker-memory` take precedence.
pub(super) fn wanted(
    manifest: &Manifest,
    source: &str,
    given: &GivenFlags,
    omissions: &mut Vec<String>,
) -> Result<WantedPods, TestRunError> {
    let runner = manifest.runner();
    for label in OWN_LABELS.iter().filter(|label| !runner["metadata"]["labels"][label].is_null()) {
        omissions.push(format!("the label {label}: Hyperscale finds its pods by it"));
    }

    let mut resources = runner["resources"].clone();
    for (flag, resource) in [("--worker-cpu", "cpu"), ("--worker-memory", "memory")] {
        if given.has(flag) {
            remove_resource(&mut resources, "requests", resource);
            remove_resource(&mut resources, "limits", resource);
        }
    }

    // The flags set the limits, with whole cores. The patch keeps the requests.
    let cpu = quantity(&resources, "limits", "cpu")?.or(quantity(&resources, "requests", "cpu")?);
    let requested_memory: Option<Memory> = quantity(&resources, "requests", "memory")?;
    let memory = quantity(&resources, "limits", "memory")?
        .or(requested_memory.filter(|memory| Some(*memory) > MEMORY_DEFAULT.parse().ok()));
    remove_resource(&mut resources, "limits", "cpu");
    remove_resource(&mut resources, "limits", "memory");

    let patches = vec![
        Patch::for_pods(PodKind::Control, &control_pod(manifest), source),
        Patch::for_pods(PodKind::Worker, &worker_pod(manifest, resources), source),
    ];
    Ok(WantedPods { workers: manifest.parallelism, cpu, memory, patches })
}

/// A pod that can run wherever the runners can, with one container that has no name yet.
pub(super) fn pod_beside_runners(manifest: &Manifest) -> Value {
    let runner = manifest.runner();
    let mut pod = json!({ "metadata": {}, "spec": { "containers": [{}] } });
    for field in OF_ALL_PODS {
        copy(&runner[field], &mut pod["spec"], field);
    }
    let container = &mut pod["spec"]["containers"][0];
    copy(&runner["containerSecurityContext"], container, "securityContext");

    if let Some(nodes) = runner["affinity"].get("nodeAffinity") {
        pod["spec"]["affinity"] = json!({ "nodeAffinity": nodes });
    }
    copy(&runner["metadata"]["annotations"], &mut pod["metadata"], "annotations");
    // With the runners' labels, this pod would count as one of them when they are spread.
    let spreads_runners = !runner["topologySpreadConstraints"].is_null()
        || !runner["affinity"]["podAntiAffinity"].is_null();
    if !spreads_runners {
        pod["metadata"]["labels"] = Value::Object(labels_of_user(runner));
    }
    pod
}

fn control_pod(manifest: &Manifest) -> Value {
    as_patch(pod_beside_runners(manifest), PodKind::Control)
}

fn worker_pod(manifest: &Manifest, resources: Value) -> Value {
    let runner = manifest.runner();
    let mut pod = pod_beside_runners(manifest);
    copy(&resources, &mut pod["spec"]["containers"][0], "resources");
    copy(&runner["affinity"], &mut pod["spec"], "affinity");
    copy(&runner["topologySpreadConstraints"], &mut pod["spec"], "topologySpreadConstraints");

    // Affinities and network policies select runners by the labels that the operator gives them.
    let mut labels = labels_of_user(runner);
    labels.insert("app".to_owned(), json!("k6"));
    labels.insert("k6_cr".to_owned(), json!(manifest.name));
    labels.insert("runner".to_owned(), json!("true"));
    pod["metadata"]["labels"] = Value::Object(labels);

    // As in the operator, this replaces any other affinity.
    if manifest.spec()["separate"] == true {
        let other_runners = json!({
            "labelSelector": { "matchLabels": { "app": "k6", "runner": "true" } },
            "topologyKey": "kubernetes.io/hostname",
        });
        let rules = json!({ "requiredDuringSchedulingIgnoredDuringExecution": [other_runners] });
        pod["spec"]["affinity"] = json!({ "podAntiAffinity": rules });
    }
    as_patch(pod, PodKind::Worker)
}

fn as_patch(mut pod: Value, kind: PodKind) -> Value {
    let spec = &mut pod["spec"];
    spec["containers"][0]["name"] = json!(kind.container());

    // Hyperscale's pods refuse to run as root, unless the manifest asks for that.
    let users = [&spec["securityContext"], &spec["containers"][0]["securityContext"]];
    if users.iter().any(|context| context["runAsUser"] == 0) {
        spec["securityContext"]["runAsNonRoot"] = json!(false);
    }
    pod
}

fn labels_of_user(runner: &Value) -> Map<String, Value> {
    let labels = entries(&runner["metadata"]["labels"]);
    let allowed = labels.filter(|(name, _)| !OWN_LABELS.contains(&name.as_str()));
    allowed.map(|(name, value)| (name.clone(), json!(scalar_text(value)))).collect()
}

/// Sets a field unless the value is `null`, which in a patch would delete Hyperscale's own value.
pub(super) fn copy(value: &Value, object: &mut Value, field: &str) {
    if !value.is_null() {
        object[field] = value.clone();
    }
}

fn quantity<T: FromStr<Err: ToString>>(
    resources: &Value,
    section: &str,
    resource: &str,
) -> Result<Option<T>, TestRunError> {
    let value = &resources[section][resource];
    let parsed = (!value.is_null()).then(|| scalar_text(value).parse()).transpose();
    let path = format!("spec.runner.resources.{section}.{resource}");
    parsed.map_err(|error| TestRunError::invalid(&path, error))
}

fn remove_resource(resources: &mut Value, section: &str, resource: &str) {
    if let Some(Value::Object(quantities)) = resources.get_mut(section) {
        quantities.remove(resource);
    }
}
