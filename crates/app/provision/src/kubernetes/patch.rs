//! A user's changes to the pods: a strategic merge patch, which `kubectl` applies without a
//! cluster.

use std::io::Write as _;
use std::path::Path;

use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::kubectl::Kubectl;
use super::labels::{CONTROL, WORKER};
use crate::Error;

/// The changes to a Pod, as YAML or JSON.
#[derive(Debug, Clone)]
pub struct Patch {
    /// The file that they come from.
    name: String,
    text: String,
    /// `None` changes all pods.
    only_for: Option<PodKind>,
}

/// The pods of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PodKind {
    /// The pod of the gate and the manager.
    Control,
    /// The pod of a worker.
    Worker,
}

impl PodKind {
    /// The name of the pod's container.
    pub const fn container(self) -> &'static str {
        match self {
            Self::Control => CONTROL,
            Self::Worker => WORKER,
        }
    }
}

impl Patch {
    /// Changes one kind of pod. `name` is the file from which the changes were derived.
    pub fn for_pods(kind: PodKind, changes: &Value, name: &str) -> Self {
        Self { name: name.to_owned(), text: changes.to_string(), only_for: Some(kind) }
    }

    /// Reads the file, in any encoding that test files may have.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let name = path.display().to_string();
        let text =
            hyperscale_system::files::open_input(path).and_then(hyperscale_charset::read_from);
        let text = text.map_err(|error| Error::Invalid(format!("cannot read {name}: {error}")))?;
        let patch = Self { name, text, only_for: None };

        // Kubectl would read the first document, and ignore the others.
        match count_documents(&patch.text) {
            0 => Err(patch.invalid(&PatchError::Empty)),
            1 => Ok(patch),
            _ => Err(patch.invalid(&PatchError::SeveralDocuments)),
        }
    }

    /// Applies the patch to a pod template. `container` is the name of the template's container.
    pub(super) async fn apply(
        &self,
        template: &Value,
        container: &'static str,
    ) -> Result<Value, Error> {
        if self.only_for.is_some_and(|kind| kind.container() != container) {
            return Ok(template.clone());
        }

        let pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": template["metadata"],
            "spec": template["spec"],
        });
        let file = self.write_utf8_copy().map_err(|error| self.invalid(&error))?;

        let flag = format!("--patch-file={}", file.path().display());
        let arguments = ["patch", "--local", "--filename=-", "--type=strategic", &flag];
        let action = format!("patch the pods with {}", self.name);
        let patched = Kubectl::default().objects(&action, &arguments, &[pod]).await;
        let patched = patched.map_err(|error| Error::Invalid(error.to_string()))?;

        let pod = patched.into_iter().next().unwrap_or_default();
        into_template(pod, template, container).map_err(|error| self.invalid(&error))
    }

    fn write_utf8_copy(&self) -> Result<NamedTempFile, PatchError> {
        let mut file = NamedTempFile::new()?;
        file.write_all(self.text.as_bytes())?;
        Ok(file)
    }

    fn invalid(&self, error: &PatchError) -> Error {
        Error::Invalid(format!("cannot patch the pods with {}: {error}", self.name))
    }
}

/// The reason why a patch cannot be applied. The message follows the name of the file.
#[derive(Debug, thiserror::Error)]
enum PatchError {
    #[error("it is empty")]
    Empty,
    #[error("it has several documents; write one, for all pods")]
    SeveralDocuments,
    #[error("a Pod has `metadata` and `spec`, but no `{key}`; put it below one of them")]
    UnknownKey { key: String },
    #[error("write the changes to a Pod, without `template`")]
    NotAPod,
    #[error("the label {label} cannot be changed")]
    ChangedLabel { label: String },
    #[error("it leaves no containers")]
    NoContainers,
    #[error("there is no container {name}; the names are {CONTROL} and {WORKER}")]
    UnknownContainer { name: Value },
    #[error("it removes the container {name}")]
    RemovedContainer { name: &'static str },
    #[error(transparent)]
    TemporaryFile(#[from] std::io::Error),
}

/// Counts the YAML documents that contain more than comments.
fn count_documents(text: &str) -> usize {
    let has_content = |line: &&str| !line.trim().is_empty() && !line.trim_start().starts_with('#');
    let lines: Vec<&str> = text.lines().filter(has_content).collect();
    lines.split(|line| line.starts_with("---")).filter(|document| !document.is_empty()).count()
}

/// Validates a patched pod, and turns it back into a pod template.
fn into_template(
    mut pod: Value,
    original: &Value,
    own_container: &'static str,
) -> Result<Value, PatchError> {
    check_is_pod(&pod)?;
    check_labels_are_kept(&pod, original)?;

    // The same patch is applied to both kinds of pod, so its changes to the container of the other
    // kind show up here as a new container.
    let other_container = if own_container == WORKER { CONTROL } else { WORKER };
    let Some(Value::Array(containers)) = pod.pointer_mut("/spec/containers") else {
        return Err(PatchError::NoContainers);
    };
    containers.retain(|container| container["name"] != other_container);

    // A new container with an image is a sidecar. Without one, its name is probably misspelled.
    if let Some(unknown) = containers.iter().find(|container| container["image"].is_null()) {
        return Err(PatchError::UnknownContainer { name: unknown["name"].clone() });
    }
    if !containers.iter().any(|container| container["name"] == own_container) {
        return Err(PatchError::RemovedContainer { name: own_container });
    }
    Ok(json!({ "metadata": pod["metadata"], "spec": pod["spec"] }))
}

/// Rejects a patch that was written for a part of a Pod, or for an object such as a Deployment.
fn check_is_pod(pod: &Value) -> Result<(), PatchError> {
    for (key, _) in pod.as_object().into_iter().flatten() {
        if !["apiVersion", "kind", "metadata", "spec"].contains(&key.as_str()) {
            return Err(PatchError::UnknownKey { key: key.clone() });
        }
    }
    if pod["kind"] != "Pod" || !pod["spec"]["template"].is_null() {
        return Err(PatchError::NotAPod);
    }
    Ok(())
}

/// Rejects changes to the original labels, by which selectors find the pod.
fn check_labels_are_kept(pod: &Value, original: &Value) -> Result<(), PatchError> {
    for (label, value) in original["metadata"]["labels"].as_object().into_iter().flatten() {
        if pod["metadata"]["labels"][label] != *value {
            return Err(PatchError::ChangedLabel { label: label.clone() });
        }
    }
    Ok(())
}
