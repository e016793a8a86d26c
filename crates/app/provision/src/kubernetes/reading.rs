//! Reads the parts of a test that are in a cluster: objects such as ConfigMaps, and files that only
//! a pod can see.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::kubectl::{Kubectl, error_message};
use super::labels::{COMPONENT, INSTANCE, READER};
use super::reasons::{Snapshot, name_of};
use crate::{Cause, Error};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Reads from one namespace.
#[derive(Debug)]
pub struct NamespaceReader {
    kubectl: Kubectl,
}

impl NamespaceReader {
    /// The defaults are the current context, and its namespace.
    pub fn new(context: Option<&str>, namespace: Option<&str>) -> Self {
        Self { kubectl: Kubectl::new(context, namespace) }
    }

    /// Returns an object, or `None` if it does not exist.
    pub async fn object(&self, kind: &str, name: &str) -> Result<Option<Value>, Error> {
        let arguments = ["get", &format!("{kind}/{name}"), "--ignore-not-found"];
        let found =
            self.kubectl.objects(&format!("read the {kind} {name}"), &arguments, &[]).await?;
        Ok(found.into_iter().next())
    }

    /// Starts a pod, runs a shell script in its only container, and returns the script's output.
    ///
    /// `template` has the pod's `metadata` and `spec`. The script is passed as input, so that its
    /// secrets are in no object and no audit log. Starting and running may each take `timeout`.
    /// The pod is removed also if `interrupt` ends the wait, in which case the result is `None`.
    pub async fn output_of_pod(
        &self,
        template: Value,
        script: String,
        timeout: Duration,
        interrupt: impl Future<Output = ()>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let id = getrandom::u32().map_err(|error| Error::Keys(error.to_string()))?;
        let name = format!("hyperscale-{READER}-{id:08x}");
        let job = reader_job(&name, template, 2 * timeout);
        let action = "start the pod that reads the script";
        self.kubectl.objects(action, &["create", "--filename=-"], &[job]).await?;

        let reading = async {
            let pod = self.running_pod(&name, timeout).await?;
            self.execute(&pod, script, timeout).await
        };
        let output = tokio::select! {
            output = reading => output.map(Some),
            () = interrupt => Ok(None),
        };

        let delete = ["delete", "job", &name, "--cascade=foreground", "--ignore-not-found"];
        let removed =
            self.kubectl.run(&format!("remove the Job {name}"), &delete, Vec::new()).await;
        output.and_then(|output| removed.map(|_| output))
    }

    /// Waits until the pod of a Job runs, and returns its name.
    async fn running_pod(&self, job: &str, timeout: Duration) -> Result<String, Error> {
        let deadline = Instant::now() + timeout;
        loop {
            let snapshot = self.snapshot(job).await?;
            if let Some(pod) = snapshot.running(READER).next() {
                return Ok(name_of(pod).to_owned());
            }

            let reason =
                snapshot.all("Pod", READER).find_map(|pod| snapshot.pod_reason(pod, READER));
            let refusal = snapshot.all("Job", READER).find_map(|job| snapshot.warning(job));
            let is_final = refusal.is_some()
                || reason.as_ref().is_some_and(|reason| {
                    matches!(reason.cause, Cause::Image | Cause::Crashed | Cause::OutOfMemory)
                });
            if is_final || Instant::now() >= deadline {
                let detail = reason.map(|reason| reason.detail).or(refusal.map(str::to_owned));
                let detail = detail.filter(|detail| !detail.is_empty());
                return Err(Error::Missing(format!(
                    "the pod that reads the script did not start: {}",
                    detail.as_deref().unwrap_or("it took longer than --start-timeout")
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn snapshot(&self, job: &str) -> Result<Snapshot, Error> {
        let action = "watch the pod that reads the script";
        let selector = format!("--selector={INSTANCE}={job}");
        let warnings = ["get", "events", "--field-selector=type=Warning"];
        Ok(Snapshot {
            objects: self.kubectl.objects(action, &["get", "jobs,pods", &selector], &[]).await?,
            warnings: self.kubectl.objects(action, &warnings, &[]).await?,
            without_binary: std::collections::BTreeMap::new(),
        })
    }

    async fn execute(
        &self,
        pod: &str,
        script: String,
        timeout: Duration,
    ) -> Result<Vec<u8>, Error> {
        let arguments = ["exec", "--stdin", pod, "--container", READER, "--", "sh"];
        let output = self.kubectl.raw_output(&arguments, script.into_bytes(), timeout).await?;
        if output.code != 0 {
            let message = error_message(&output.stderr);
            return Err(Error::Invalid(format!("cannot read the script in its pod: {message}")));
        }
        Ok(output.stdout)
    }
}

/// A Job whose pod only waits. Kubernetes removes it after `lifetime` if this process is killed.
fn reader_job(name: &str, mut template: Value, lifetime: Duration) -> Value {
    for (label, value) in [(INSTANCE, name), (COMPONENT, READER)] {
        template["metadata"]["labels"][label] = json!(value);
    }
    super::mesh::opt_out(&mut template);

    let pod = &mut template["spec"];
    pod["restartPolicy"] = json!("Never");
    pod["terminationGracePeriodSeconds"] = json!(1);
    pod["containers"][0]["name"] = json!(READER);
    pod["containers"][0]["command"] = json!(["sleep", lifetime.as_secs().to_string()]);

    json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": { "name": name, "labels": { INSTANCE: name, COMPONENT: READER } },
        "spec": {
            "backoffLimit": 0,
            "activeDeadlineSeconds": lifetime.as_secs(),
            "ttlSecondsAfterFinished": 30,
            "template": template,
        },
    })
}
