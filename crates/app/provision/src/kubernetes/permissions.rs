//! Checks that the user may create, watch, and delete the objects of a run.

use serde_json::{Value, json};

use super::kubectl::Kubectl;
use super::reasons::text;
use crate::Error;

/// The required permissions: API group, resource, and verbs. The role `edit` has all of them.
const PERMISSIONS: &[(&str, &str, &[&str])] = &[
    ("batch", "jobs", &["create", "get", "list", "patch", "delete"]),
    ("apps", "replicasets", &["create", "list", "delete"]),
    ("", "services", &["create", "list", "delete"]),
    ("", "secrets", &["create", "delete"]),
    ("", "pods", &["get", "list", "delete"]),
    ("", "pods/log", &["get"]),
    ("", "pods/portforward", &["create"]),
    ("", "pods/exec", &["create"]),
    ("", "events", &["list"]),
];
/// Unless the binary is copied, only the check of the target needs it, so a test can run without it.
const EXEC_PERMISSION: &str = "create pods/exec";

/// Reports all missing permissions in one error. `context` describes the kubeconfig context for
/// messages, such as "the current context".
pub(super) async fn check(
    kubectl: &Kubectl,
    namespace: Option<&str>,
    context: &str,
    copies_binary: bool,
) -> Result<(), Error> {
    let action = format!("reach the cluster of {context}");
    let namespace = match namespace {
        Some(namespace) => namespace.to_owned(),
        None => default_namespace(kubectl, &action).await?,
    };

    let denied = denied_permissions(kubectl, &action, &namespace).await?;
    if denied.is_empty() {
        return Ok(());
    }
    if denied == [EXEC_PERMISSION] {
        if copies_binary {
            return Err(Error::Platform(format!(
                "missing permission in the namespace {namespace} of {context}: {EXEC_PERMISSION}, \
                 which is needed to copy the binary into the pods; ask for the role `edit`, or \
                 pass an image that contains Hyperscale with --image"
            )));
        }
        tracing::warn!(
            permission = EXEC_PERMISSION,
            namespace,
            "a permission is missing, so no worker can check the target before the test"
        );
        return Ok(());
    }
    Err(Error::Platform(format!(
        "missing permission in the namespace {namespace} of {context}: {}; the role `edit` has all \
         that is needed, and --namespace chooses another namespace",
        denied.join(", ")
    )))
}

/// Asks kubectl where it would create an object. It knows the namespace of the context, and that of
/// the pod in which it runs.
async fn default_namespace(kubectl: &Kubectl, action: &str) -> Result<String, Error> {
    let probe = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "none" } });
    let arguments = ["create", "--dry-run=client", "--validate=false", "--filename=-"];
    let objects = kubectl.objects(action, &arguments, &[probe]).await?;
    Ok(objects.first().map_or("default", |probe| text(&probe["metadata"]["namespace"])).to_owned())
}

/// Returns the permissions that the user lacks, such as `create pods/exec`.
async fn denied_permissions(
    kubectl: &Kubectl,
    action: &str,
    namespace: &str,
) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    let mut reviews = Vec::new();
    for &(group, resource, verbs) in PERMISSIONS {
        for verb in verbs {
            names.push(format!("{verb} {resource}"));
            reviews.push(access_review(namespace, group, resource, verb));
        }
    }

    // Kubectl prints the responses in the order of its input.
    let arguments = ["create", "--validate=false", "--filename=-"];
    let responses = kubectl.objects(action, &arguments, &reviews).await?;
    let mut denied = Vec::new();
    for (name, response) in names.into_iter().zip(&responses) {
        if response["status"]["allowed"] != true {
            denied.push(name);
        }
    }
    Ok(denied)
}

/// An object that asks the API server whether the user has a permission.
fn access_review(namespace: &str, group: &str, resource: &str, verb: &str) -> Value {
    let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
    json!({
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SelfSubjectAccessReview",
        "spec": {
            "resourceAttributes": {
                "namespace": namespace,
                "group": group,
                "resource": resource,
                "subresource": subresource,
                "verb": verb,
            },
        },
    })
}
