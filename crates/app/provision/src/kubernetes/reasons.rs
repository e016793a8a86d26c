//! Derives the reasons why pods are not running from their status and from events.

use serde_json::Value;

use super::labels::{COMPONENT, CONTROL, WORKER};
use crate::Cause;

/// The current objects of one datacenter, and the warning events of their namespace.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    pub(super) objects: Vec<Value>,
    pub(super) warnings: Vec<Value>,
}

/// A number of pods, and why they do not run.
pub(super) type Reason = (u32, Cause, String);

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn list(value: &Value) -> impl DoubleEndedIterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn condition<'a>(object: &'a Value, kind: &str, status: &str) -> Option<&'a Value> {
    list(&object["status"]["conditions"]).find(|it| it["type"] == kind && it["status"] == status)
}

fn is_deleted(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

impl Snapshot {
    pub(super) fn all<'a>(
        &'a self,
        kind: &'a str,
        component: &'a str,
    ) -> impl Iterator<Item = &'a Value> {
        let all = self.objects.iter();
        all.filter(move |it| it["kind"] == kind && it["metadata"]["labels"][COMPONENT] == component)
    }

    /// The pods of a component whose container is running.
    pub(super) fn running<'a>(&'a self, component: &'a str) -> impl Iterator<Item = &'a Value> {
        self.all("Pod", component).filter(move |pod| {
            let mut containers = list(&pod["status"]["containerStatuses"]);
            !is_deleted(pod)
                && containers
                    .any(|it| it["name"] == component && it["state"]["running"].is_object())
        })
    }

    /// The reason why the pod of the gate or manager is not running. It is not replaced once it
    /// `has_run`.
    pub(super) fn control(&self, has_run: bool) -> Option<Reason> {
        let Some(job) = self.all("Job", CONTROL).next() else {
            return Some((1, Cause::Removed, "its Job is gone".to_owned()));
        };
        let mut ended =
            ["Failed", "FailureTarget"].into_iter().filter_map(|it| condition(job, it, "True"));
        if ended.any(|condition| condition["reason"] == "DeadlineExceeded") {
            let detail = "this command was cut off for longer than --client-timeout";
            return Some((1, Cause::Removed, detail.to_owned()));
        }
        match self.all("Pod", CONTROL).next() {
            Some(pod) => self.of_pod(pod, CONTROL),
            None if has_run => Some((1, Cause::Removed, "its pod is gone".to_owned())),
            None => Some(not_created(1, self.warning(job))),
        }
    }

    /// The reasons why fewer than `wanted` workers are running.
    pub(super) fn workers(&self, wanted: u32) -> Vec<Reason> {
        // A deleted or failed pod is replaced, so only its replacement counts as pending.
        let is_replaced = |pod: &Value| {
            is_deleted(pod) || ["Failed", "Succeeded"].contains(&text(&pod["status"]["phase"]))
        };
        let (mut reasons, mut missing) = (Vec::new(), wanted);
        for pod in self.all("Pod", WORKER) {
            let weight = u32::from(!is_replaced(pod));
            missing = missing.saturating_sub(weight);
            let reason = self.of_pod(pod, WORKER);
            reasons.extend(reason.map(|(count, cause, detail)| (count * weight, cause, detail)));
        }
        if missing > 0 {
            let set = self.all("ReplicaSet", WORKER).next();
            let failure = set.and_then(|set| condition(set, "ReplicaFailure", "True"));
            reasons.push(not_created(missing, failure.map(|failure| text(&failure["message"]))));
        }
        reasons
    }

    /// The latest warning about an object.
    pub(super) fn warning(&self, object: &Value) -> Option<&str> {
        let uid = &object["metadata"]["uid"];
        let own = self.warnings.iter().filter(|event| event["involvedObject"]["uid"] == *uid);
        // The Secrets are created just after the Job, whose pod may be faster.
        let secret =
            format!("secret \"{}", text(&object["metadata"]["labels"][super::labels::INSTANCE]));
        let own = own.filter(|event| !text(&event["message"]).contains(&secret));
        own.max_by_key(|event| text(&event["lastTimestamp"])).map(|event| text(&event["message"]))
    }

    fn of_pod(&self, pod: &Value, component: &str) -> Option<Reason> {
        let status = &pod["status"];
        let reason = |cause, detail: &str| Some((1, cause, detail.to_owned()));
        if let Some(disruption) = condition(pod, "DisruptionTarget", "True") {
            return reason(Cause::Removed, text(&disruption["message"]));
        }
        if is_deleted(pod) {
            return reason(Cause::Removed, "the pod was deleted");
        }
        if status["phase"] == "Failed" && status["message"].is_string() {
            return reason(Cause::Removed, text(&status["message"]));
        }
        if let Some(unscheduled) = condition(pod, "PodScheduled", "False") {
            return reason(Cause::NoMachine, text(&unscheduled["message"]));
        }
        let inits = list(&status["initContainerStatuses"])
            .filter(|it| it["state"]["terminated"]["exitCode"] != 0);
        let containers = inits.chain(list(&status["containerStatuses"]));
        let mut failures = containers.filter_map(of_container);
        match (failures.next(), self.running(component).any(|running| running == pod)) {
            (Some((cause, detail)), is_running) => Some((u32::from(!is_running), cause, detail)),
            (None, true) => None,
            (None, false) => {
                match self.warning(pod).filter(|it| !it.contains("nodes are available")) {
                    Some(warning) => reason(Cause::Setup, warning),
                    None => reason(
                        Cause::Starting,
                        "the node pulls the image and creates the container",
                    ),
                }
            }
        }
    }
}

/// The current failure of a container, or the one before its restart.
fn of_container(container: &Value) -> Option<(Cause, String)> {
    let ends = [&container["state"]["terminated"], &container["lastState"]["terminated"]];
    if let Some(end) = ends.into_iter().find(|end| end.is_object()) {
        let last_lines: Vec<&str> = text(&end["message"]).trim().lines().rev().take(3).collect();
        let last_lines: Vec<&str> = last_lines.into_iter().rev().collect();
        return Some(match (text(&end["reason"]), text(&container["name"])) {
            ("OOMKilled", WORKER) => (Cause::OutOfMemory, "raise --worker-memory".to_owned()),
            ("OOMKilled", name) => (
                Cause::OutOfMemory,
                format!("raise the limit of the container `{name}` with --pod-patch"),
            ),
            _ => {
                let output = last_lines.iter().map(|line| format!("; {line}")).collect::<String>();
                (Cause::Crashed, format!("exit code {}{output}", end["exitCode"]))
            }
        });
    }
    let waiting = &container["state"]["waiting"];
    let message = text(&waiting["message"]);
    let cause = match text(&waiting["reason"]) {
        "" | "ContainerCreating" | "PodInitializing" => return None,
        "InvalidImageName" | "ErrImageNeverPull" => Cause::Image,
        "ErrImagePull" | "ImagePullBackOff" => {
            let permanent = [
                "not found",
                "manifest unknown",
                "denied",
                "unauthorized",
                "no match for platform",
            ];
            let message = message.to_lowercase();
            if permanent.iter().any(|sign| message.contains(sign)) {
                Cause::Image
            } else {
                Cause::Pull
            }
        }
        _ => Cause::Setup,
    };
    Some((cause, message.to_owned()))
}

/// Pods that their controller has not created, with its error message if there is one.
fn not_created(count: u32, error_message: Option<&str>) -> Reason {
    let Some(error_message) = error_message else {
        return (count, Cause::Starting, "the pod is not created yet".to_owned());
    };
    let cause = match error_message {
        _ if error_message.contains("quota") => Cause::Quota,
        // A new namespace gets its service account with a short delay.
        _ if error_message.contains("error looking up service account") => Cause::Setup,
        _ if ["forbidden", "denied", "is invalid"].iter().any(|it| error_message.contains(it)) => {
            Cause::Admission
        }
        _ => Cause::Setup,
    };
    (count, cause, error_message.trim_start_matches("Error creating: ").to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn causes(statuses: &[Value]) -> Vec<(u32, Cause)> {
        let metadata = json!({ "labels": { COMPONENT: WORKER } });
        let pod = |status| json!({ "kind": "Pod", "metadata": metadata, "status": status });
        let snapshot =
            Snapshot { objects: statuses.iter().map(pod).collect(), warnings: Vec::new() };
        snapshot.workers(1).into_iter().map(|(count, cause, _)| (count, cause)).collect()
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
