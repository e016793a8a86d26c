//! A user's changes to the pods: a strategic merge patch, which `kubectl` applies without a
//! cluster.

use std::io::Write as _;
use std::path::Path;

use serde_json::{Value, json};

use super::kubectl::Kubectl;
use super::labels::{CONTROL, WORKER};
use crate::Error;

/// A file with the changes to a Pod, as YAML or JSON.
#[derive(Debug)]
pub struct Patch {
    name: String,
    text: String,
}

impl Patch {
    /// Reads the file, in any encoding that test files may have.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let name = path.display().to_string();
        let text = hyperscale_charset::read(path);
        let text = text.map_err(|error| Error::Invalid(format!("cannot read {name}: {error}")))?;
        let patch = Self { name, text };
        // Kubectl would read the first document, and ignore the others.
        let is_empty = |line: &&str| line.trim().is_empty() || line.trim_start().starts_with('#');
        let lines: Vec<&str> = patch.text.lines().filter(|line| !is_empty(line)).collect();
        let documents =
            lines.split(|line| line.starts_with("---")).filter(|lines| !lines.is_empty());
        match documents.count() {
            0 => Err(patch.invalid("it is empty")),
            1 => Ok(patch),
            _ => Err(patch.invalid("it has several documents; write one, for all pods")),
        }
    }

    fn invalid(&self, why: &str) -> Error {
        Error::Invalid(format!("cannot patch the pods with {}: {why}", self.name))
    }

    /// Applies the patch to a pod template whose container is named `own`.
    pub(super) async fn apply(&self, template: &Value, own: &str) -> Result<Value, Error> {
        let mut pod = json!({ "apiVersion": "v1", "kind": "Pod" });
        (pod["metadata"], pod["spec"]) = (template["metadata"].clone(), template["spec"].clone());
        let write = || {
            let mut file = tempfile::NamedTempFile::new()?;
            file.write_all(self.text.as_bytes()).map(|()| file)
        };
        let file = write().map_err(|error| self.invalid(&error.to_string()))?;
        let flag = format!("--patch-file={}", file.path().display());
        let arguments = ["patch", "--local", "--filename=-", "--type=strategic", &flag];
        let what = format!("patch the pods with {}", self.name);
        let patched = Kubectl::default().objects(&what, &arguments, &[pod]).await;
        let patched = patched.map_err(|error| Error::Invalid(error.to_string()))?;
        let pod = patched.into_iter().next().unwrap_or_default();
        as_template(pod, template, own).map_err(|why| self.invalid(&why))
    }
}

/// Validates a patched pod, and removes the container that belongs to the other kind of pod.
fn as_template(mut pod: Value, before: &Value, own: &str) -> Result<Value, String> {
    let keys = pod.as_object().into_iter().flatten().map(|(key, _)| key.as_str());
    let mut unknown = keys.filter(|key| !["apiVersion", "kind", "metadata", "spec"].contains(key));
    if let Some(key) = unknown.next() {
        return Err(format!(
            "a Pod has `metadata` and `spec`, but no `{key}`; put it below one of them"
        ));
    }
    if pod["kind"] != "Pod" || !pod["spec"]["template"].is_null() {
        return Err("write the changes to a Pod, without `template`".to_owned());
    }
    let mut labels = before["metadata"]["labels"].as_object().into_iter().flatten();
    if let Some((label, _)) =
        labels.find(|(label, value)| pod["metadata"]["labels"][label] != **value)
    {
        return Err(format!("the label {label} cannot be changed"));
    }
    let other = if own == WORKER { CONTROL } else { WORKER };
    let Some(Value::Array(containers)) = pod.pointer_mut("/spec/containers") else {
        return Err("it leaves no containers".to_owned());
    };
    containers.retain(|container| container["name"] != other);
    if let Some(new) = containers.iter().find(|container| container["image"].is_null()) {
        return Err(format!(
            "there is no container {}; the names are {CONTROL} and {WORKER}",
            new["name"]
        ));
    }
    if !containers.iter().any(|container| container["name"] == own) {
        return Err(format!("it removes the container {own}"));
    }
    Ok(json!({ "metadata": pod["metadata"], "spec": pod["spec"] }))
}
