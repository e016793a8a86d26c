//! Adapts pods to a base image, which does not contain Hyperscale.

use serde_json::{Value, json};

use super::install;
use super::labels::{ARCHITECTURE, OS};
use crate::{Cause, System, Wait};

/// The user and the group of Hyperscale's own image.
const USER_ID: u32 = 65532;
const USER_FIELDS: [&str; 2] = ["runAsUser", "runAsGroup"];
const VOLUME: &str = "binary";

/// Makes a pod wait for the binary. This precedes the user's patch, which can override it.
pub(super) fn adapt_template(template: &mut Value) {
    let spec = &mut template["spec"];
    // Stock images run as root or as a named user, and `runAsNonRoot` refuses both.
    for field in USER_FIELDS {
        spec["securityContext"][field] = json!(USER_ID);
    }
    append(&mut spec["volumes"], json!({ "name": VOLUME, "emptyDir": {} }));

    let container = &mut spec["containers"][0];
    container["command"] = json!(install::wait_command(install::PROGRAM));
    append(
        &mut container["volumeMounts"],
        json!({ "name": VOLUME, "mountPath": install::DIRECTORY }),
    );

    // The image has no account for this user, who may be unable to enter its working directory.
    // Python packages are installed below the home directory.
    container["workingDir"] = json!("/tmp");
    append(&mut container["env"], json!({ "name": "HOME", "value": "/tmp" }));
    append(&mut container["env"], json!({ "name": "USER", "value": "nonroot" }));
}

/// Keeps a pod on nodes that can run the binary. The base image would start on others too.
pub(super) fn select_nodes(template: &mut Value, system: &System) {
    let selector = &mut template["spec"]["nodeSelector"];
    // Kubernetes reports a patch that has put something other than a map here.
    if selector.is_null() || selector.is_object() {
        selector[OS] = json!(system.os());
        selector[ARCHITECTURE] = json!(system.architecture());
    }
}

/// Leaves the choice of the user to the cluster, unless a patch has chosen one.
pub(super) fn remove_default_user(template: &mut Value) {
    if let Some(Value::Object(context)) = template.pointer_mut("/spec/securityContext") {
        context.retain(|field, value| !USER_FIELDS.contains(&field.as_str()) || *value != USER_ID);
    }
}

/// Adds advice to the problems that a base image or the selection of nodes can cause.
pub(super) fn explain_wait(wait: &mut Wait, system: &System) {
    // Container runtimes differ in their words, and in the state that they give the container.
    let lacks_shell = wait.detail.contains(install::SHELL)
        && ["no such file", "not found"].iter().any(|words| wait.detail.contains(words));

    match wait.cause {
        Cause::Crashed | Cause::Setup if lacks_shell => {
            wait.cause = Cause::Binary;
            wait.detail = format!(
                "the base image has no {}; choose another one with --base-image, or use --image if \
                 it contains Hyperscale",
                install::SHELL
            );
        }
        Cause::Image | Cause::Pull => wait.detail.push_str("; --base-image selects a mirror"),
        Cause::NoMachine if wait.detail.contains("node affinity/selector") => {
            let other = System::new(
                "linux",
                if system.architecture() == "amd64" { "arm64" } else { "amd64" },
            );
            wait.detail += &format!(
                " The binary needs a node with {system}. For nodes with {other}, {}",
                other.build_advice()
            );
        }
        _ => {}
    }
}

fn append(list: &mut Value, item: Value) {
    if let Value::Array(items) = list {
        items.push(item);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeKind;

    #[test]
    fn only_the_default_user_is_left_to_the_cluster() {
        let context = json!({ "runAsNonRoot": true, "runAsUser": USER_ID, "runAsGroup": 7 });
        let mut template = json!({ "spec": { "securityContext": context } });

        remove_default_user(&mut template);

        let expected = json!({ "runAsNonRoot": true, "runAsGroup": 7 });
        assert_eq!(template["spec"]["securityContext"], expected);
    }

    #[test]
    fn a_missing_shell_is_distinguished_from_other_failures() {
        for (cause, detail, expected) in [
            (Cause::Crashed, "stat /bin/sh: no such file or directory", Cause::Binary),
            (Cause::Setup, "executable file `/bin/sh` not found in $PATH", Cause::Binary),
            (Cause::Setup, "configmap \"proxy\" not found", Cause::Setup),
        ] {
            let mut wait = Wait {
                datacenter: "eu".to_owned(),
                kind: NodeKind::Gate,
                count: 1,
                cause,
                detail: detail.to_owned(),
            };

            explain_wait(&mut wait, &System::new("linux", "amd64"));

            assert_eq!(wait.cause, expected, "{detail}");
        }
    }
}
