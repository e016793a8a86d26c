//! Deletes the objects of one datacenter, and verifies that they are gone.
//!
//! The exit code of `kubectl delete` does not prove that: a finalizer can keep an object, and a
//! wrapper around kubectl can skip the command.

use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::kubectl::Kubectl;
use super::labels::{BALANCER, CONTROL, INSTANCE, WORKER};
use super::reasons::{name_of, text};
use crate::Error;

/// Maximum time for deleted pods to terminate.
const GONE_WITHIN: Duration = Duration::from_secs(40);
const POLL_EVERY: Duration = Duration::from_millis(400);
/// An error names this many objects, and only counts the others.
const OBJECTS_NAMED_MAX: usize = 8;

/// The objects of one datacenter.
pub(super) struct Removal<'a> {
    pub(super) kubectl: &'a Kubectl,
    /// The name of the Job, with which all other names begin.
    pub(super) name: &'a str,
    pub(super) has_balancer: bool,
}

impl Removal<'_> {
    pub(super) async fn delete_workers(&self) -> Result<(), Error> {
        self.delete(&[self.replica_set()]).await.map(drop)
    }

    /// Deletes all objects, without waiting for the pods to terminate.
    pub(super) async fn delete_all(&self) -> Result<(), Error> {
        let name = self.name;
        // Deleting the Job would suffice, but garbage collection removes its dependents only later.
        let mut objects = vec![self.replica_set(), format!("job.batch/{name}")];
        objects.extend(self.secrets());
        objects.push(format!("service/{name}-{CONTROL}"));
        if self.has_balancer {
            objects.push(format!("service/{name}-{BALANCER}"));
        }
        self.delete(&objects).await?;

        // A worker that still has load would drain, although no other worker can take over.
        let pods = ["pods".to_owned(), self.selector(), "--grace-period=1".to_owned()];
        self.delete(&pods).await.map(drop)
    }

    /// Waits until no object is left. The error names those that remain.
    pub(super) async fn until_gone(&self) -> Result<(), Error> {
        let deadline = Instant::now() + GONE_WITHIN;
        loop {
            let remaining = self.remaining_objects().await?;
            if remaining.is_empty() {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(Error::Platform(describe_remaining(remaining)));
            }
            sleep(POLL_EVERY).await;
        }
    }

    async fn remaining_objects(&self) -> Result<Vec<String>, Error> {
        let arguments = ["get", "jobs.batch,replicasets.apps,services,pods", &self.selector()];
        let objects = self.kubectl.objects("list the pods", &arguments, &[]).await?;
        let mut remaining: Vec<String> =
            objects.iter().filter(|object| !is_closing_balancer(object)).map(describe).collect();

        // A run needs no permission to read Secrets. Deleting them again shows whether they exist.
        if remaining.is_empty() {
            let deleted = self.delete(&self.secrets()).await?;
            remaining.extend(deleted.lines().map(str::to_owned));
        }
        Ok(remaining)
    }

    /// Returns a line with the name of each object that existed.
    async fn delete(&self, objects: &[String]) -> Result<String, Error> {
        let mut arguments = vec!["delete", "--ignore-not-found", "--wait=false", "--output=name"];
        arguments.extend(objects.iter().map(String::as_str));
        let action = format!("remove the objects of {}", self.name);
        self.kubectl.run(&action, &arguments, Vec::new()).await
    }

    fn replica_set(&self) -> String {
        format!("replicaset.apps/{}-{WORKER}", self.name)
    }

    fn secrets(&self) -> [String; 2] {
        [CONTROL, WORKER].map(|component| format!("secret/{}-{component}", self.name))
    }

    fn selector(&self) -> String {
        format!("--selector={INSTANCE}={}", self.name)
    }
}

fn is_terminating(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_string()
}

/// A cloud can take minutes to release a load balancer, and keeps its Service until then.
fn is_closing_balancer(object: &Value) -> bool {
    object["spec"]["type"] == "LoadBalancer" && is_terminating(object)
}

fn describe(object: &Value) -> String {
    let kind = text(&object["kind"]).to_lowercase();
    let state = if is_terminating(object) { "terminating" } else { "not deleted" };
    format!("{kind}/{} ({state})", name_of(object))
}

fn describe_remaining(mut objects: Vec<String>) -> String {
    let count = objects.len();
    if count > OBJECTS_NAMED_MAX {
        objects.truncate(OBJECTS_NAMED_MAX);
        objects.push(format!("and {} more", count - OBJECTS_NAMED_MAX));
    }
    format!("these objects still exist after {} s: {}", GONE_WITHIN.as_secs(), objects.join(", "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_object_that_was_not_deleted_is_not_called_terminating() {
        let job = json!({ "kind": "Job", "metadata": { "name": "a" } });
        let pod = json!({ "kind": "Pod", "metadata": { "name": "b", "deletionTimestamp": "now" } });

        let message = describe_remaining(vec![describe(&job), describe(&pod)]);

        assert!(message.ends_with(": job/a (not deleted), pod/b (terminating)"), "{message}");
    }

    #[test]
    fn only_a_deleted_load_balancer_is_not_awaited() {
        let mut service = json!({ "metadata": {}, "spec": { "type": "LoadBalancer" } });
        assert!(!is_closing_balancer(&service));

        service["metadata"]["deletionTimestamp"] = json!("now");
        assert!(is_closing_balancer(&service));
    }
}
