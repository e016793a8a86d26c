//! The environment of a runner, built as the kubelet builds it.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_plan::Secrets;
use serde_json::Value;

use super::error::TestRunError;
use super::manifest::{Manifest, items, scalar_text, text};
use super::objects::{Kind, Objects, Reference};

#[derive(Debug, Default)]
pub(super) struct Variables {
    pub(super) values: BTreeMap<String, String>,
    /// The variables whose values are those of a Secret, or contain one.
    pub(super) secret_names: BTreeSet<String>,
}

/// A text in which variables were replaced.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Expanded {
    pub(super) text: String,
    pub(super) has_secret: bool,
}

impl Variables {
    /// Reads `envFrom`, and then `env`, whose entries override it and can refer to earlier ones.
    pub(super) async fn resolve(
        manifest: &Manifest,
        objects: &mut Objects,
        omissions: &mut Vec<String>,
    ) -> Result<Self, TestRunError> {
        let mut variables = Self::default();
        for source in items(&manifest.runner()["envFrom"]) {
            let Some((reference, _)) = Reference::within(source, ["configMapRef", "secretRef"])
            else {
                let expected = "a list of `configMapRef` and `secretRef`";
                return Err(TestRunError::wrong_type("spec.runner.envFrom", expected));
            };
            for (key, bytes) in objects.data(reference).await? {
                let name = format!("{}{key}", text(&source["prefix"]));
                variables.set(name, Expanded::of_object(reference, &bytes));
            }
        }

        for entry in items(&manifest.runner()["env"]) {
            let Some(name) = entry["name"].as_str() else {
                let expected = "a list of variables, each with a `name`";
                return Err(TestRunError::wrong_type("spec.runner.env", expected));
            };

            let source = &entry["valueFrom"];
            let value = match Reference::within(source, ["configMapKeyRef", "secretKeyRef"]) {
                Some((reference, field)) => {
                    let value =
                        reference.value(&objects.data(reference).await?, text(&field["key"]))?;
                    value.map(|bytes| Expanded::of_object(reference, &bytes))
                }
                None if source.is_null() => Some(variables.expand(&scalar_text(&entry["value"]))),
                None => {
                    let value = common_pod_field(manifest, source);
                    if value.is_none() {
                        omissions.push(format!(
                            "the variable {name}: all workers have the same variables, so it \
                             cannot describe a pod; set it with --env"
                        ));
                    }
                    value.map(|text| Expanded { text, has_secret: false })
                }
            };
            if let Some(value) = value {
                variables.set(name.to_owned(), value);
            }
        }
        Ok(variables)
    }

    pub(super) fn set(&mut self, name: String, value: Expanded) {
        if value.has_secret {
            self.secret_names.insert(name.clone());
        } else {
            self.secret_names.remove(&name);
        }
        self.values.insert(name, value.text);
    }

    pub(super) fn is_secret(&self, name: &str) -> bool {
        self.secret_names.contains(name)
    }

    /// Hides the secrets in a message.
    pub(super) fn mask(&self, message: &str) -> String {
        let mut secrets = self.values.clone();
        secrets.retain(|name, _| self.is_secret(name));
        Secrets(secrets).mask(message)
    }

    /// Appends the value of a variable, and returns whether it exists.
    pub(super) fn append(&self, name: &str, expanded: &mut Expanded) -> bool {
        let Some(value) = self.values.get(name) else { return false };
        expanded.text.push_str(value);
        expanded.has_secret |= self.is_secret(name);
        true
    }

    /// Replaces `$(NAME)` as Kubernetes does: `$$` is a dollar sign, and an unknown name stays.
    pub(super) fn expand(&self, template: &str) -> Expanded {
        let mut expanded = Expanded::default();
        let mut rest = template;
        while let Some((before, after)) = rest.split_once('$') {
            expanded.text.push_str(before);

            let reference = after.strip_prefix('(').and_then(|inner| inner.split_once(')'));
            rest = match reference {
                Some((name, after)) => {
                    if !self.append(name, &mut expanded) {
                        expanded.text.extend(["$(", name, ")"]);
                    }
                    after
                }
                None => {
                    expanded.text.push('$');
                    after.strip_prefix('$').unwrap_or(after)
                }
            };
        }
        expanded.text.push_str(rest);
        expanded
    }
}

impl Expanded {
    fn of_object(reference: Reference<'_>, bytes: &[u8]) -> Self {
        let text = String::from_utf8_lossy(bytes).into_owned();
        Self { text, has_secret: reference.kind == Kind::Secret }
    }
}

/// Resolves a `fieldRef` whose value is the same in all runners, if the manifest has it.
fn common_pod_field(manifest: &Manifest, source: &Value) -> Option<String> {
    let path = source["fieldRef"]["fieldPath"].as_str()?;
    let runner = manifest.runner();
    let value = match path.split_once("['") {
        None if path == "metadata.namespace" => manifest.namespace(),
        None if path == "spec.serviceAccountName" => {
            Some(runner["serviceAccountName"].as_str().unwrap_or("default"))
        }
        Some(("metadata.labels", "k6_cr']")) => Some(manifest.name.as_str()),
        Some((section, key)) => {
            runner["metadata"][section.strip_prefix("metadata.")?][key.strip_suffix("']")?].as_str()
        }
        None => None,
    };
    value.map(str::to_owned)
}
