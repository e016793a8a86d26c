//! Finds out whether the process of a worker has ended: by its lock file, or from Kubernetes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use hyper::header::{AUTHORIZATION, HOST};
use hyperscale_model::WallTime;
use hyperscale_model::calendar::parse_instant;
use hyperscale_net::{Origin, control};
use hyperscale_plan::Tls;
use hyperscale_system::VitalSign;
use hyperscale_wire::{Container, Process};
use serde_json::Value;

use crate::error::{NO_RANDOM_NUMBERS, NodeError};

/// Where Kubernetes mounts the credentials of a pod.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const RESPONDS_WITHIN: Duration = Duration::from_secs(2);
const POD_BYTES_MAX: usize = 1 << 20;
/// A new worker leaves the files of dead ones for this long, because it may be asked about them.
const FILES_KEPT: Duration = Duration::from_secs(60);

/// Lets other nodes tell when this process has ended. `container` is `NAMESPACE/POD/CONTAINER`.
pub(crate) fn announce(
    container: Option<&str>,
    started: WallTime,
) -> Result<(Process, Option<VitalSign>), NodeError> {
    let container = container.map(|text| parse_container(text, started)).transpose()?;
    let token = getrandom::u64().map_err(|error| NodeError::Io {
        what: NO_RANDOM_NUMBERS.to_owned(),
        source: error.into(),
    })?;
    let directory = std::env::temp_dir();
    let sign = VitalSign::create(&directory, token).inspect_err(|error| {
        let directory = directory.display();
        tracing::warn!(%directory, %error, "no lock file created, so a crash costs the whole lease");
    });
    let host = if sign.is_ok() { VitalSign::host() } else { String::new() };
    tokio::spawn(async move {
        tokio::time::sleep(FILES_KEPT).await;
        tokio::task::spawn_blocking(move || VitalSign::remove_abandoned(&directory));
    });
    Ok((Process { host, token, container }, sign.ok()))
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
pub(crate) fn has_ended_here(process: &Process) -> bool {
    // A directory on the network may lose the lock of a living process.
    VitalSign::has_ended(&std::env::temp_dir(), process.token) && process.host == VitalSign::host()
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
    pub(crate) async fn has_ended(&self, container: &Container) -> Result<bool, String> {
        let pod = tokio::time::timeout(RESPONDS_WITHIN, self.pod(container)).await;
        let pod = pod.map_err(|_elapsed| format!("no response within {RESPONDS_WITHIN:?}"))??;
        Ok(pod.is_some_and(|pod| shows_end(&pod, container)))
    }

    async fn pod(&self, container: &Container) -> Result<Option<Value>, String> {
        if !is_valid(container) {
            return Err("the worker has named an invalid container".to_owned());
        }
        // The token is rotated, so it is read each time.
        let read = |name| {
            std::fs::read_to_string(self.credentials.join(name))
                .map_err(|it| format!("{name}: {it}"))
        };
        let tls = Tls { ca: Some(read("ca.crt")?), ..Tls::default() };
        let request = Request::get(format!(
            "/api/v1/namespaces/{}/pods/{}",
            container.namespace, container.pod
        ))
        .header(HOST, "kubernetes.default.svc")
        .header(AUTHORIZATION, format!("Bearer {}", read("token")?.trim()))
        .body(Bytes::new())
        .map_err(|error| error.to_string())?;
        let stream =
            control::connect(&self.origin, &tls).await.map_err(|it| it.message.to_string())?;
        let (head, body) =
            control::send(stream, request).await.map_err(|it| it.to_string())?.into_parts();
        match head.status.as_u16() {
            200 => {
                let body = control::read(body, POD_BYTES_MAX).await.map_err(|it| it.to_string())?;
                serde_json::from_slice(&body).map(Some).map_err(|error| error.to_string())
            }
            // A pod that was deleted by force can still run.
            404 => Ok(None),
            403 => Err("the service account may not `get` pods".to_owned()),
            status => Err(format!("status {status}")),
        }
    }
}

/// Whether a pod has a terminated run of the container that includes the start of the process.
fn shows_end(pod: &Value, container: &Container) -> bool {
    let statuses = pod["status"]["containerStatuses"].as_array().into_iter().flatten();
    let own = statuses.filter(|status| status["name"] == container.name.as_str());
    let mut runs = own.flat_map(|it| [&it["state"]["terminated"], &it["lastState"]["terminated"]]);
    runs.any(|run| {
        // Times are cut to seconds, so an earlier run cannot seem to end after this start.
        let time = |name: &str| run[name].as_str().and_then(parse_instant).map(WallTime);
        time("startedAt").is_some_and(|at| at <= container.started)
            && time("finishedAt").is_some_and(|at| at > container.started)
            && run["reason"] != "ContainerStatusUnknown"
    })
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
