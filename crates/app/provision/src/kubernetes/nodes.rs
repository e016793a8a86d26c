//! Chooses the binary for the nodes of a Kubernetes cluster, before anything is created.
//!
//! All pods of a datacenter get the same architecture, so that their cores are comparable.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::Value;

use super::kubectl::Kubectl;
use super::labels::{ARCHITECTURE, OS};
use super::reasons::{list, text};
use crate::{Binaries, Binary, Error, System};

const LINUX: &str = "linux";

/// The systems on which pods could run, by the source of that knowledge.
#[derive(Debug, PartialEq, Eq)]
enum NodeSystems {
    /// The systems of the nodes, with the most common one first. The list is not empty.
    Listed(Vec<System>),
    /// The system of the API server, which every user may read. The nodes often have the same.
    Assumed(System),
}

/// Chooses a binary without contacting the cluster. `pod` is the `spec` of the patched pods.
pub(super) fn default_binary<'a>(binaries: &'a Binaries, pod: &Value) -> Result<&'a Binary, Error> {
    if let Some(system) = selected_system(pod) {
        return binaries.for_system(&system).ok_or_else(|| {
            let mismatch = binaries.describe_mismatch(&system);
            Error::Platform(format!("--pod-patch selects nodes with {system}, but {mismatch}"))
        });
    }

    binaries.iter().find(|binary| binary.system().os() == LINUX).ok_or_else(|| {
        let mismatch = binaries.describe_mismatch(&System::new(LINUX, "amd64"));
        Error::Platform(format!(
            "the pods run Linux, but {mismatch}. For Arm nodes, replace x86_64 with aarch64"
        ))
    })
}

/// Chooses the binary for the cluster's nodes. `context` describes the cluster for messages.
pub(super) async fn choose_binary<'a>(
    kubectl: &Kubectl,
    binaries: &'a Binaries,
    pod: &Value,
    context: &str,
) -> Result<&'a Binary, Error> {
    // The user knows best: an autoscaler may add nodes of a kind that does not exist yet.
    if selected_system(pod).is_some() {
        return default_binary(binaries, pod);
    }
    match find_systems(kubectl, pod).await? {
        Some(systems) => match_binary(binaries, &systems, context),
        None => default_binary(binaries, pod),
    }
}

/// Whether the cluster is OpenShift, which assigns a user to each pod and refuses other users.
pub(super) async fn assigns_users(kubectl: &Kubectl) -> Result<bool, Error> {
    let versions = kubectl.run("list the cluster's APIs", &["api-versions"], Vec::new()).await?;
    Ok(versions.lines().any(|version| version.starts_with("security.openshift.io/")))
}

fn selected_system(pod: &Value) -> Option<System> {
    Some(System::new(LINUX, pod["nodeSelector"][ARCHITECTURE].as_str()?))
}

async fn find_systems(kubectl: &Kubectl, pod: &Value) -> Result<Option<NodeSystems>, Error> {
    match kubectl.objects("list the nodes", &["get", "nodes"], &[]).await {
        Ok(nodes) => {
            // Without a suitable node, the pods wait for an autoscaler.
            let systems = rank_systems(&nodes, pod);
            return Ok((!systems.is_empty()).then_some(NodeSystems::Listed(systems)));
        }
        // The role `edit` does not allow it.
        Err(error) => tracing::debug!(%error, "assuming that the nodes match the API server"),
    }

    let versions = kubectl.objects("read the cluster's version", &["version"], &[]).await?;
    let platform =
        versions.first().map_or("", |version| text(&version["serverVersion"]["platform"]));
    let architecture = platform.strip_prefix("linux/");
    Ok(architecture.map(|architecture| NodeSystems::Assumed(System::new(LINUX, architecture))))
}

/// The systems of the nodes that may accept the pod, with the most common one first.
fn rank_systems(nodes: &[Value], pod: &Value) -> Vec<System> {
    let mut counts: BTreeMap<System, usize> = BTreeMap::new();
    for node in nodes.iter().filter(|node| may_accept_pod(node, pod)) {
        if let Some(architecture) = node["metadata"]["labels"][ARCHITECTURE].as_str() {
            *counts.entry(System::new(LINUX, architecture)).or_default() += 1;
        }
    }

    let mut systems: Vec<System> = counts.keys().cloned().collect();
    systems.sort_by_key(|system| Reverse(counts[system]));
    systems
}

/// Rules out the obvious cases, such as the control plane. The scheduler decides the rest.
fn may_accept_pod(node: &Value, pod: &Value) -> bool {
    let labels = &node["metadata"]["labels"];
    let mut selector = pod["nodeSelector"].as_object().into_iter().flatten();
    let is_selected = selector.all(|(label, value)| labels[label] == *value);
    let is_tolerated = list(&node["spec"]["taints"]).all(|taint| may_tolerate_taint(pod, taint));
    labels[OS] == LINUX && is_selected && is_tolerated
}

fn may_tolerate_taint(pod: &Value, taint: &Value) -> bool {
    let mut keys = list(&pod["tolerations"]).map(|toleration| text(&toleration["key"]));
    taint["effect"] == "PreferNoSchedule" || keys.any(|key| key.is_empty() || taint["key"] == key)
}

fn match_binary<'a>(
    binaries: &'a Binaries,
    systems: &NodeSystems,
    context: &str,
) -> Result<&'a Binary, Error> {
    let (candidates, subject) = match systems {
        NodeSystems::Listed(listed) => (listed.as_slice(), format!("the nodes of {context} run")),
        NodeSystems::Assumed(system) => (
            std::slice::from_ref(system),
            format!("the nodes of {context} cannot be listed, and its API server runs"),
        ),
    };
    if let Some(binary) = candidates.iter().find_map(|system| binaries.for_system(system)) {
        return Ok(binary);
    }

    let needed = candidates.iter().map(System::to_string).collect::<Vec<_>>().join(" or ");
    let most_common = &candidates[0];
    let own = default_binary(binaries, &Value::Null)?.system();
    Err(Error::Platform(format!(
        "{subject} {needed}, but {}. If the cluster can provide nodes with {own}, select them in a \
         --pod-patch file:\n  spec: {{ nodeSelector: {{ {ARCHITECTURE}: {} }} }}",
        binaries.describe_mismatch(most_common),
        own.architecture()
    )))
}

#[cfg(test)]
mod tests;
