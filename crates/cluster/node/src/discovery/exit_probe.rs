//! Finds out whether the process of a worker has ended: by its lock file, or from Kubernetes.
//!
//! With this proof, a leader moves the worker's load without waiting for its lease. A false proof
//! would let the load run twice, so every doubt counts as "still running".

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use hyper::header::{AUTHORIZATION, HOST};
use hyperscale_model::WallTime;
use hyperscale_model::calendar::parse_instant;
use hyperscale_net::{Origin, control};
use hyperscale_plan::Tls;
use hyperscale_system::LivenessLock;
use hyperscale_wire::{Container, ProcessIdentity};
use serde_json::Value;

use crate::error::{NO_RANDOM_NUMBERS, NodeError};

/// Where Kubernetes mounts the credentials of a pod.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const RESPONDS_WITHIN: Duration = Duration::from_secs(2);
const POD_BYTES_MAX: usize = 1 << 20;
/// A new worker leaves the files of dead ones for this long, because it may be asked about them.
const FILES_KEPT: Duration = Duration::from_secs(60);

/// The means by which other nodes can tell when this process has ended.
pub(crate) struct Announcement {
    /// The description that the worker reports to its leader.
    pub(crate) process: ProcessIdentity,
    /// Must be held while the worker can send load. `None` if the file could not be created.
    pub(crate) liveness_lock: Option<LivenessLock>,
}

/// Lets other nodes tell when this process has ended. `container` is `NAMESPACE/POD/CONTAINER`.
pub(crate) fn announce(
    container: Option<&str>,
    started: WallTime,
) -> Result<Announcement, NodeError> {
    let container = container.map(|text| parse_container(text, started)).transpose()?;
    let token = getrandom::u64().map_err(|error| NodeError::Io {
        what: NO_RANDOM_NUMBERS.to_owned(),
        source: error.into(),
    })?;

    // The random token names a file that this process keeps locked. The kernel releases the lock
    // when the process dies, so an unlocked file proves the exit.
    let directory = std::env::temp_dir();
    let lock = LivenessLock::create(&directory, token).inspect_err(|error| {
        let directory = directory.display();
        tracing::warn!(
            %directory, %error,
            "no lock file created, so a crash costs the whole lease"
        );
    });
    // The host selects the workers that can see the file. An empty host means "no lock file".
    let host = if lock.is_ok() { LivenessLock::host() } else { String::new() };

    tokio::spawn(async move {
        tokio::time::sleep(FILES_KEPT).await;
        tokio::task::spawn_blocking(move || LivenessLock::remove_abandoned(&directory));
    });
    Ok(Announcement {
        process: ProcessIdentity { host, token, container },
        liveness_lock: lock.ok(),
    })
}

fn parse_container(text: &str, started: WallTime) -> Result<Container, NodeError> {
    let names: Vec<&str> = text.split('/').collect();
    let [namespace, pod, name] = names[..] else { return Err(invalid_container(text)) };
    let [namespace, pod, name] = [namespace, pod, name].map(str::to_owned);
    let container = Container { namespace, pod, name, started };
    if is_valid(&container) { Ok(container) } else { Err(invalid_container(text)) }
}

fn invalid_container(text: &str) -> NodeError {
    NodeError::Config(format!(
        "invalid container `{text}`; expected NAMESPACE/POD/CONTAINER, such as load/worker-0/worker"
    ))
}

/// Whether the names are safe in a path. They may come from another node.
fn is_valid(Container { namespace, pod, name, .. }: &Container) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.');
    let is_name = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_allowed)
    };
    is_name(namespace) && is_name(pod) && is_name(name)
}

/// Whether a process of this machine has left its lock file behind.
pub(crate) fn has_ended_here(process: &ProcessIdentity) -> bool {
    // A directory on the network may lose the lock of a living process.
    LivenessLock::has_ended(&std::env::temp_dir(), process.token)
        && process.host == LivenessLock::host()
}

/// The reason why the status of a pod is unknown. Each message includes that of its source.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PodQueryError {
    #[error("no response within {RESPONDS_WITHIN:?}")]
    Timeout,
    #[error("the worker has named an invalid container")]
    InvalidContainer,
    #[error("{name}: {source}")]
    Credentials { name: &'static str, source: std::io::Error },
    #[error(transparent)]
    Request(#[from] hyper::http::Error),
    #[error("{}", .0.message)]
    Connect(hyperscale_net::Failure),
    #[error(transparent)]
    Send(#[from] hyper::Error),
    #[error(transparent)]
    Body(Box<dyn std::error::Error + Send + Sync>),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("the service account may not `get` pods")]
    Forbidden,
    #[error("status {0}")]
    Status(u16),
}

/// The API server of the Kubernetes cluster in which this node runs.
#[derive(Debug, Clone)]
pub(crate) struct Kubernetes {
    origin: Origin,
    credentials: PathBuf,
}

impl Kubernetes {
    /// `None` unless this node runs in a pod with a service account.
    pub(crate) fn of_pod() -> Option<Self> {
        let host = std::env::var("KUBERNETES_SERVICE_HOST").ok()?;
        let port = std::env::var("KUBERNETES_SERVICE_PORT").ok()?.parse().ok()?;
        let credentials = Path::new(SERVICE_ACCOUNT).to_owned();
        let origin = Origin { is_tls: true, host, port };
        credentials.join("token").exists().then_some(Self { origin, credentials })
    }

    /// Whether the kubelet has seen the container's process end.
    pub(crate) async fn has_ended(&self, container: &Container) -> Result<bool, PodQueryError> {
        let pod = tokio::time::timeout(RESPONDS_WITHIN, self.fetch_pod(container)).await;
        let pod = pod.map_err(|_elapsed| PodQueryError::Timeout)??;

        // A missing pod proves nothing, because one that was deleted by force can still run.
        Ok(pod.is_some_and(|pod| shows_end(&pod, container)))
    }

    /// Fetches the description of a container's pod; `None` if the pod does not exist.
    async fn fetch_pod(&self, container: &Container) -> Result<Option<Value>, PodQueryError> {
        if !is_valid(container) {
            return Err(PodQueryError::InvalidContainer);
        }

        // The token is rotated, so it is read each time.
        let tls = Tls { ca: Some(self.read_credential("ca.crt")?), ..Tls::default() };
        let token = self.read_credential("token")?;
        let path = format!("/api/v1/namespaces/{}/pods/{}", container.namespace, container.pod);
        let request = Request::get(path)
            .header(HOST, "kubernetes.default.svc")
            .header(AUTHORIZATION, format!("Bearer {}", token.trim()))
            .body(Bytes::new())?;

        let stream = control::connect(&self.origin, &tls).await.map_err(PodQueryError::Connect)?;
        let (head, body) = control::send(stream, request).await?.into_parts();

        match head.status.as_u16() {
            200 => {
                let body = control::read(body, POD_BYTES_MAX).await.map_err(PodQueryError::Body)?;
                Ok(Some(serde_json::from_slice(&body)?))
            }
            404 => Ok(None),
            403 => Err(PodQueryError::Forbidden),
            status => Err(PodQueryError::Status(status)),
        }
    }

    fn read_credential(&self, name: &'static str) -> Result<String, PodQueryError> {
        std::fs::read_to_string(self.credentials.join(name))
            .map_err(|source| PodQueryError::Credentials { name, source })
    }
}

/// Whether a pod has a terminated run of the container that includes the start of the process.
fn shows_end(pod: &Value, container: &Container) -> bool {
    let statuses = pod["status"]["containerStatuses"].as_array().into_iter().flatten();

    // If the container has restarted already, the run that ended is in `lastState`.
    statuses
        .filter(|status| status["name"] == container.name.as_str())
        .flat_map(|status| [&status["state"]["terminated"], &status["lastState"]["terminated"]])
        .any(|run| is_observed_end(run, container.started))
}

/// Whether a terminated run includes `process_start`, and the kubelet has really seen it end.
fn is_observed_end(run: &Value, process_start: WallTime) -> bool {
    // Times are truncated to seconds, so an earlier run cannot seem to end after this start.
    let time = |name: &str| run[name].as_str().and_then(parse_instant).map(WallTime);
    time("startedAt").is_some_and(|at| at <= process_start)
        && time("finishedAt").is_some_and(|at| at > process_start)
        && run["reason"] != "ContainerStatusUnknown"
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_end_of_the_workers_own_run_is_a_proof() {
        let started = WallTime(parse_instant("2030-01-01T00:00:10Z").unwrap() + 400);
        let container = parse_container("load/worker-0/worker", started).unwrap();
        let shows = |name: &str, state: &str, (from, to): (u8, u8), reason: &str| {
            let [from, to] = [from, to].map(|second| format!("2030-01-01T00:00:{second:02}Z"));
            let run = json!({ "startedAt": from, "finishedAt": to, "reason": reason });
            let status = json!({ "name": name, state: { "terminated": run } });
            shows_end(&json!({ "status": { "containerStatuses": [status] } }), &container)
        };

        assert!(shows("worker", "state", (10, 30), "OOMKilled"));
        assert!(shows("worker", "lastState", (9, 11), "Error"));
        assert!(!shows("worker", "lastState", (0, 10), "Error"), "an earlier run");
        assert!(!shows("worker", "state", (20, 30), "Error"), "a later pod of that name");
        assert!(!shows("sidecar", "state", (10, 30), "Error"));
        assert!(!shows("worker", "state", (10, 30), "ContainerStatusUnknown"));
    }

    #[test]
    fn a_container_has_three_plain_names() {
        for text in ["load/worker-0", "load/../worker", "load/a?b/worker", "a/b/c/d", "//"] {
            assert!(parse_container(text, WallTime(0)).is_err(), "{text}");
        }
    }
}
