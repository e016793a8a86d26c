//! Uploads the binary to each pod that needs it. Each upload is a task, so that polling continues.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::install::{self, InstallError, Payload};
use super::kubectl::Kubectl;
use super::labels::{CONTROL, WORKER};
use super::reasons::{Reason, Snapshot, name_of};
use crate::{Binary, Cause, System, UploadProgress};

/// Each upload is a kubectl process, and all of them share the uplink with the requests that keep
/// the run alive.
const CONCURRENT_UPLOADS_MAX: usize = 8;
/// After this number of failures, the start of the test stops waiting for a pod. The attempts
/// continue, because a running test can still use the pod after a long outage.
const AWAITED_ATTEMPTS: u32 = 5;
/// The pause grows by this much with each failure.
const RETRY_STEP: Duration = Duration::from_secs(1);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(30);

/// The resources that the uploads to all datacenters share.
pub(super) struct UploadPool {
    payloads: BTreeMap<System, Arc<Payload>>,
    slots: Arc<Semaphore>,
    progress: UploadProgress,
}

impl UploadPool {
    pub(super) fn new(progress: UploadProgress) -> Self {
        let slots = Arc::new(Semaphore::new(CONCURRENT_UPLOADS_MAX));
        Self { payloads: BTreeMap::new(), slots, progress }
    }

    /// Prepares the uploads to the datacenter that `kubectl` reaches.
    pub(super) fn uploads_for(&mut self, kubectl: Kubectl, binary: &Binary) -> Uploads {
        let payload = self.payloads.entry(binary.system().clone());
        let payload = payload.or_insert_with(|| Arc::new(Payload::new(binary.clone())));
        let uploader = Uploader {
            kubectl,
            payload: Arc::clone(payload),
            slots: Arc::clone(&self.slots),
            progress: self.progress.clone(),
        };
        Uploads { uploader, pods: BTreeMap::new() }
    }
}

/// The uploads to the pods of one datacenter. Dropping this ends them.
pub(super) struct Uploads {
    uploader: Uploader,
    pods: BTreeMap<String, PodUpload>,
}

impl Uploads {
    /// Starts an upload to each new pod, and ends those to pods that have stopped. Returns the pods
    /// that still wait for the binary, by name.
    pub(super) fn update(&mut self, snapshot: &Snapshot) -> BTreeMap<String, Reason> {
        let mut previous = std::mem::take(&mut self.pods);
        for container in [CONTROL, WORKER] {
            for pod in snapshot.running(container).map(name_of) {
                let upload = previous.remove(pod);
                let upload = upload.unwrap_or_else(|| self.start_upload(pod, container));
                self.pods.insert(pod.to_owned(), upload);
            }
        }

        // A pod keeps the binary while its container restarts.
        for pod in snapshot.all("Pod", WORKER).map(name_of) {
            let installed =
                previous.remove_entry(pod).filter(|(_, upload)| upload.reason().is_none());
            self.pods.extend(installed);
        }

        self.pods.iter().filter_map(|(pod, upload)| Some((pod.clone(), upload.reason()?))).collect()
    }

    /// The system of the binary that the pods receive.
    pub(super) fn system(&self) -> &System {
        self.uploader.payload.binary.system()
    }

    fn start_upload(&self, pod: &str, container: &'static str) -> PodUpload {
        let (sender, reason) = watch::channel(Some(Reason::for_one_pod(Cause::Copying, "")));
        let uploader = self.uploader.clone();
        let task = tokio::spawn(uploader.upload_with_retries(pod.to_owned(), container, sender));
        PodUpload { reason, task }
    }
}

struct PodUpload {
    reason: watch::Receiver<Option<Reason>>,
    task: JoinHandle<()>,
}

impl PodUpload {
    /// The reason why the pod lacks the binary, or `None` once it is installed.
    fn reason(&self) -> Option<Reason> {
        self.reason.borrow().clone()
    }
}

impl Drop for PodUpload {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Clone)]
struct Uploader {
    kubectl: Kubectl,
    payload: Arc<Payload>,
    slots: Arc<Semaphore>,
    progress: UploadProgress,
}

impl Uploader {
    async fn upload_with_retries(
        self,
        pod: String,
        container: &'static str,
        reason: watch::Sender<Option<Reason>>,
    ) {
        let mut failures = 0;
        while let Err(error) = self.upload_once(&pod, container).await {
            failures += 1;
            tracing::info!(%pod, %error, "an upload of the binary has failed");
            reason.send_replace(Some(failure_reason(&error, failures)));
            if !error.is_transient() {
                return;
            }
            sleep((RETRY_STEP * failures).min(RETRY_AFTER_MAX)).await;
        }
        reason.send_replace(None);
    }

    async fn upload_once(&self, pod: &str, container: &str) -> Result<(), InstallError> {
        let compressed = self.payload.compressed().await?;
        let mut upload = self.progress.begin(compressed.len() as u64);

        // No worker can join without its control pod, which therefore skips the queue. Acquiring
        // cannot fail, because the semaphore is never closed.
        let _slot = if container == WORKER { Some(self.slots.acquire().await) } else { None };

        let sha256 = self.payload.binary.sha256();
        let command = install::receive_command(install::PROGRAM, sha256, compressed.len());
        let mut arguments = vec!["exec", "--stdin", pod, "--container", container, "--"];
        arguments.extend(command.iter().map(String::as_str));
        let output = self.kubectl.upload(&arguments, compressed, &mut upload).await?;

        install::check_outcome(&output, self.payload.binary.system())?;
        upload.finish();
        Ok(())
    }
}

fn failure_reason(error: &InstallError, failures: u32) -> Reason {
    if !error.is_transient() {
        Reason::for_one_pod(Cause::Binary, &error.to_string())
    } else if failures < AWAITED_ATTEMPTS {
        Reason::for_one_pod(Cause::Copying, &format!("retrying after an error: {error}"))
    } else {
        let detail = format!(
            "`kubectl exec` has failed {failures} times ({error}); with --image, no upload is needed"
        );
        Reason::for_one_pod(Cause::Binary, &detail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_waits_for_a_few_retries_but_not_for_a_full_disk() {
        let interrupted = InstallError::Interrupted("connection reset".to_owned());

        assert_eq!(failure_reason(&interrupted, 4).cause, Cause::Copying);
        assert_eq!(failure_reason(&interrupted, 5).cause, Cause::Binary);
        assert_eq!(failure_reason(&InstallError::DiskFull(String::new()), 1).cause, Cause::Binary);
    }
}
