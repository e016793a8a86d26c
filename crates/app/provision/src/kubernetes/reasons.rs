//! Derives the reasons why pods are not running from their status and from events.

use std::collections::BTreeMap;

use serde_json::Value;

use super::labels::{COMPONENT, CONTROL, INSTANCE, WORKER};
use crate::Cause;

/// The current objects of one datacenter, and the warning events of their namespace.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    pub(super) objects: Vec<Value>,
    pub(super) warnings: Vec<Value>,
    /// The pods whose container has started, but still waits for the binary, by name.
    pub(super) without_binary: BTreeMap<String, Reason>,
}

/// A number of pods, and why they do not run.
#[derive(Debug, Clone)]
pub(super) struct Reason {
    /// This is 0 for a pod that has failed, but runs again or has a replacement. Such a failure is
    /// reported, but the test does not wait for it.
    pub(super) count: u32,
    pub(super) cause: Cause,
    pub(super) detail: String,
}

impl Reason {
    pub(super) fn for_one_pod(cause: Cause, detail: &str) -> Self {
        Self { count: 1, cause, detail: detail.to_owned() }
    }
}

impl Snapshot {
    /// The objects of a kind, such as `Pod`, that are labeled with this component.
    pub(super) fn all<'a>(
        &'a self,
        kind: &'a str,
        component: &'a str,
    ) -> impl Iterator<Item = &'a Value> {
        self.objects.iter().filter(move |object| {
            object["kind"] == kind && object["metadata"]["labels"][COMPONENT] == component
        })
    }

    /// The pods of a component whose main container is running, except those `without_binary`.
    pub(super) fn running<'a>(&'a self, component: &'a str) -> impl Iterator<Item = &'a Value> {
        self.all("Pod", component).filter(move |pod| {
            is_running(pod, component) && !self.without_binary.contains_key(name_of(pod))
        })
    }

    /// The reason why the control pod, which runs the manager and possibly the gate, is not
    /// running. Its Job never replaces it, so a missing pod is lost for good if it `was_scheduled`.
    pub(super) fn control_reason(&self, was_scheduled: bool) -> Option<Reason> {
        let Some(job) = self.all("Job", CONTROL).next() else {
            return Some(Reason::for_one_pod(Cause::Removed, "its Job is gone"));
        };
        if has_exceeded_deadline(job) {
            let detail = "this command was cut off for longer than --client-timeout";
            return Some(Reason::for_one_pod(Cause::Removed, detail));
        }

        match self.all("Pod", CONTROL).next() {
            Some(pod) => self.pod_reason(pod, CONTROL),
            None if was_scheduled => Some(Reason::for_one_pod(Cause::Removed, "its pod is gone")),
            None => Some(not_created(1, self.warning(job))),
        }
    }

    /// The reasons why fewer than `wanted` workers are running.
    pub(super) fn worker_reasons(&self, wanted: u32) -> Vec<Reason> {
        let mut reasons = Vec::new();
        let mut missing_pods = wanted;
        for pod in self.all("Pod", WORKER) {
            let reason = self.pod_reason(pod, WORKER);
            let has_ended = matches!(text(&pod["status"]["phase"]), "Failed" | "Succeeded");
            if is_deleted(pod) || has_ended {
                // The ReplicaSet replaces this pod, so only its replacement counts as pending.
                reasons.extend(reason.map(|reason| Reason { count: 0, ..reason }));
            } else {
                missing_pods = missing_pods.saturating_sub(1);
                reasons.extend(reason);
            }
        }

        if missing_pods > 0 {
            let replica_set = self.all("ReplicaSet", WORKER).next();
            let failure = replica_set.and_then(|set| condition(set, "ReplicaFailure", "True"));
            let message = failure.map(|failure| text(&failure["message"]));
            reasons.push(not_created(missing_pods, message));
        }
        reasons
    }

    /// The latest warning about an object.
    pub(super) fn warning(&self, object: &Value) -> Option<&str> {
        let metadata = &object["metadata"];
        // The Secrets are created just after the Job, whose pod may look for them too early. That
        // warning is harmless.
        let own_secret = format!("secret \"{}", text(&metadata["labels"][INSTANCE]));
        self.warnings
            .iter()
            .filter(|event| event["involvedObject"]["uid"] == metadata["uid"])
            .filter(|event| !text(&event["message"]).contains(&own_secret))
            .max_by_key(|event| text(&event["lastTimestamp"]))
            .map(|event| text(&event["message"]))
    }

    /// The reason why a pod is not running, or has restarted. Returns `None` for a healthy pod. The
    /// user sees the reason, and its cause decides how long the startup waits for the pod.
    pub(super) fn pod_reason(&self, pod: &Value, component: &str) -> Option<Reason> {
        if let Some(message) = removal_message(pod) {
            return Some(Reason::for_one_pod(Cause::Removed, message));
        }
        if let Some(unscheduled) = condition(pod, "PodScheduled", "False") {
            return Some(Reason::for_one_pod(Cause::NoMachine, text(&unscheduled["message"])));
        }
        if let Some(reason) = self.without_binary.get(name_of(pod)) {
            return Some(reason.clone());
        }

        let failure = first_container_failure(pod);
        if is_running(pod, component) {
            return failure.map(|reason| Reason { count: 0, ..reason });
        }
        if failure.is_some() {
            return failure;
        }

        // The pod is no longer unschedulable, so a warning from the scheduler is outdated.
        match self.warning(pod) {
            Some(warning) if !warning.contains("nodes are available") => {
                // `Setup` covers problems with the pod's volumes, network, or settings.
                Some(Reason::for_one_pod(Cause::Setup, warning))
            }
            _ => {
                let detail = "the node pulls the image and creates the container";
                Some(Reason::for_one_pod(Cause::Starting, detail))
            }
        }
    }
}

/// Returns a JSON string, or an empty string if the field is missing.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the items of a JSON array, or nothing if the field is missing.
pub(super) fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

pub(super) fn name_of(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

fn condition<'a>(object: &'a Value, kind: &str, status: &str) -> Option<&'a Value> {
    list(&object["status"]["conditions"])
        .find(|condition| condition["type"] == kind && condition["status"] == status)
}

fn is_deleted(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

/// Whether a pod's main container, which is named after its component, is running.
fn is_running(pod: &Value, component: &str) -> bool {
    !is_deleted(pod)
        && list(&pod["status"]["containerStatuses"]).any(|container| {
            container["name"] == component && container["state"]["running"].is_object()
        })
}

/// A Job gets the condition `FailureTarget` while its pods terminate, and `Failed` afterwards.
fn has_exceeded_deadline(job: &Value) -> bool {
    ["Failed", "FailureTarget"]
        .into_iter()
        .filter_map(|kind| condition(job, kind, "True"))
        .any(|failure| failure["reason"] == "DeadlineExceeded")
}

/// The explanation for a pod that was evicted or deleted.
fn removal_message(pod: &Value) -> Option<&str> {
    if let Some(disruption) = condition(pod, "DisruptionTarget", "True") {
        return Some(text(&disruption["message"]));
    }
    if is_deleted(pod) {
        return Some("the pod was deleted");
    }
    let status = &pod["status"];
    if status["phase"] == "Failed" { status["message"].as_str() } else { None }
}

fn first_container_failure(pod: &Value) -> Option<Reason> {
    let status = &pod["status"];
    // Unlike the other containers, an init container is expected to exit with 0.
    let init_containers = list(&status["initContainerStatuses"])
        .filter(|container| container["state"]["terminated"]["exitCode"] != 0);
    init_containers.chain(list(&status["containerStatuses"])).find_map(container_failure)
}

/// The current failure of a container, or the one before its restart.
fn container_failure(container: &Value) -> Option<Reason> {
    for state in ["state", "lastState"] {
        let termination = &container[state]["terminated"];
        if termination.is_object() {
            return Some(termination_reason(termination, text(&container["name"])));
        }
    }

    let waiting = &container["state"]["waiting"];
    let message = text(&waiting["message"]);
    let cause = match text(&waiting["reason"]) {
        "" | "ContainerCreating" | "PodInitializing" => return None,
        "InvalidImageName" | "ErrImageNeverPull" => Cause::Image,
        "ErrImagePull" | "ImagePullBackOff" => pull_failure_cause(message),
        _ => Cause::Setup,
    };
    Some(Reason::for_one_pod(cause, message))
}

/// Explains why a container has terminated, with advice or with the end of its output.
fn termination_reason(termination: &Value, container_name: &str) -> Reason {
    const OUTPUT_LINES_MAX: usize = 3;

    if termination["reason"] == "OOMKilled" {
        let advice = match container_name {
            WORKER => "raise --worker-memory".to_owned(),
            name => format!("raise the limit of the container `{name}` with --pod-patch"),
        };
        return Reason::for_one_pod(Cause::OutOfMemory, &advice);
    }

    let mut detail = format!("exit code {}", termination["exitCode"]);
    let lines: Vec<&str> = text(&termination["message"]).trim().lines().collect();
    for line in &lines[lines.len().saturating_sub(OUTPUT_LINES_MAX)..] {
        detail.push_str("; ");
        detail.push_str(line);
    }
    Reason::for_one_pod(Cause::Crashed, &detail)
}

/// Distinguishes an image that can never be pulled from a failure that a retry may fix.
fn pull_failure_cause(message: &str) -> Cause {
    let permanent_failures =
        ["not found", "manifest unknown", "denied", "unauthorized", "no match for platform"];
    if contains_any(&message.to_lowercase(), &permanent_failures) {
        Cause::Image
    } else {
        Cause::Pull
    }
}

/// Pods that their controller has not created, with its error message if there is one.
fn not_created(count: u32, error_message: Option<&str>) -> Reason {
    let Some(message) = error_message else {
        let detail = "the pod is not created yet".to_owned();
        return Reason { count, cause: Cause::Starting, detail };
    };

    // Only the message tells these causes apart.
    let cause = if message.contains("quota") {
        Cause::Quota
    } else if message.contains("error looking up service account") {
        // A new namespace gets its service account with a short delay.
        Cause::Setup
    } else if contains_any(message, &["forbidden", "denied", "is invalid"]) {
        Cause::Admission
    } else {
        Cause::Setup
    };
    Reason { count, cause, detail: message.trim_start_matches("Error creating: ").to_owned() }
}

fn contains_any(message: &str, phrases: &[&str]) -> bool {
    phrases.iter().any(|phrase| message.contains(phrase))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn causes(statuses: &[Value]) -> Vec<(u32, Cause)> {
        let metadata = json!({ "labels": { COMPONENT: WORKER } });
        let pod = |status| json!({ "kind": "Pod", "metadata": metadata, "status": status });
        let snapshot =
            Snapshot { objects: statuses.iter().map(pod).collect(), ..Snapshot::default() };
        snapshot.worker_reasons(1).into_iter().map(|reason| (reason.count, reason.cause)).collect()
    }

    fn container(state: Value, last: Value) -> Value {
        json!({ "containerStatuses": [{ "name": WORKER, "state": state, "lastState": last }] })
    }

    #[test]
    fn a_missing_image_is_distinguished_from_an_unreachable_registry() {
        let pull = |message| {
            container(
                json!({ "waiting": { "reason": "ErrImagePull", "message": message } }),
                json!({}),
            )
        };

        assert_eq!(causes(&[pull("failed to resolve reference: not found")]), [(1, Cause::Image)]);
        assert_eq!(causes(&[pull("401 Unauthorized")]), [(1, Cause::Image)]);
        assert_eq!(causes(&[pull("dial tcp: i/o timeout")]), [(1, Cause::Pull)]);
    }

    #[test]
    fn a_restarted_worker_is_reported_but_not_awaited() {
        let killed = json!({ "terminated": { "reason": "OOMKilled", "exitCode": 137 } });
        let (running, backoff) =
            (json!({ "running": {} }), json!({ "waiting": { "reason": "CrashLoopBackOff" } }));
        let evicted =
            json!({ "phase": "Failed", "message": "The node was low on resource: memory." });

        assert_eq!(causes(&[container(running.clone(), json!({}))]), []);
        assert_eq!(causes(&[container(running, killed.clone())]), [(0, Cause::OutOfMemory)]);
        assert_eq!(causes(&[container(backoff, killed)]), [(1, Cause::OutOfMemory)]);
        assert_eq!(causes(&[evicted]), [(0, Cause::Removed), (1, Cause::Starting)]);
    }
}
