//! The API server of Kubernetes, as a pod reaches it with its service account.

use std::error::Error;
use std::num::ParseIntError;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, StatusCode};
use hyperscale_net::{Origin, control};
use hyperscale_plan::Tls;
use hyperscale_runner::exit::{Exit, Failure};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// Where Kubernetes mounts the credentials of a pod.
const ACCOUNT_DIRECTORY: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Maximum time for one request, including its connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// A Secret has at most 1 MiB, which base64 and metadata enlarge.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// A client for the objects of the pod's namespace.
pub(crate) struct ApiServer {
    server: Origin,
    tls: Tls,
    namespace: String,
}

/// A request for objects of the namespace.
pub(crate) struct Call<'a> {
    /// The start of the message if it fails.
    pub(crate) failure: &'a str,
    pub(crate) method: Method,
    /// Such as `api/v1`.
    pub(crate) group: &'a str,
    /// Such as `secrets/NAME`.
    pub(crate) path: &'a str,
    pub(crate) body: &'a str,
}

/// How the server reports an error.
#[derive(Deserialize)]
struct Status {
    #[serde(default)]
    message: String,
}

/// Something that Kubernetes provides to a pod is missing or invalid.
#[derive(Debug, thiserror::Error)]
enum PodError {
    #[error("cannot read {name}: {source}")]
    Variable { name: &'static str, source: std::env::VarError },
    #[error("invalid port `{port}`: {source}")]
    Port { port: String, source: ParseIntError },
    #[error("cannot read {path}: {source}")]
    AccountFile { path: PathBuf, source: std::io::Error },
}

fn read_variable(name: &'static str) -> Result<String, PodError> {
    std::env::var(name).map_err(|source| PodError::Variable { name, source })
}

fn read_account_file(name: &str) -> Result<String, PodError> {
    let path = Path::new(ACCOUNT_DIRECTORY).join(name);
    std::fs::read_to_string(&path).map_err(|source| PodError::AccountFile { path, source })
}

impl ApiServer {
    /// `elsewhere` says what to do outside of a pod.
    pub(crate) fn of_this_pod(elsewhere: &str) -> Result<Self, Failure> {
        Self::from_environment().map_err(|reason| {
            let needs = "this command needs a Kubernetes pod with a service account";
            Failure::invalid(format!("{reason}: {needs}; elsewhere, {elsewhere}"))
        })
    }

    fn from_environment() -> Result<Self, PodError> {
        let host = read_variable("KUBERNETES_SERVICE_HOST")?;
        let port = read_variable("KUBERNETES_SERVICE_PORT")?;
        let port = port.parse().map_err(|source| PodError::Port { port, source })?;

        Ok(Self {
            server: Origin { is_tls: true, host, port },
            tls: Tls { ca: Some(read_account_file("ca.crt")?), ..Tls::default() },
            namespace: read_account_file("namespace")?.trim().to_owned(),
        })
    }

    /// Sends a request, and returns the object in the response, or `None` if a `GET` finds no
    /// object.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        call: Call<'_>,
    ) -> Result<Option<T>, Failure> {
        let what =
            format!("{} (API server {}:{})", call.failure, self.server.host, self.server.port);
        let failed = |error: &dyn Error| Failure::caused(Exit::Io, &what, error);
        let (status, body) = tokio::time::timeout(REQUEST_TIMEOUT, Box::pin(self.exchange(&call)))
            .await
            .map_err(|elapsed| failed(&elapsed))?
            .map_err(|error| failed(&*error))?;

        let invalid = |error: serde_json::Error| {
            Failure::caused(
                Exit::Io,
                &format!("{what}: invalid response with status {status}"),
                &error,
            )
        };
        if status.is_success() {
            return serde_json::from_slice(&body).map(Some).map_err(invalid);
        }

        let Status { message } = serde_json::from_slice(&body).map_err(invalid)?;
        match (status, call.method) {
            (StatusCode::NOT_FOUND, Method::GET) => Ok(None),
            _ => Err(Failure::new(Exit::Io, format!("{}: {status}: {message}", call.failure))),
        }
    }

    /// Sends one request on a new connection, and reads the whole response.
    async fn exchange(
        &self,
        call: &Call<'_>,
    ) -> Result<(StatusCode, Bytes), Box<dyn Error + Send + Sync>> {
        // The token is read for each request, because Kubernetes rotates it.
        let token = read_account_file("token")?;
        let stream = control::connect(&self.server, &self.tls).await;
        let stream = stream.map_err(|failure| failure.message)?;
        let address = stream.peer().address.ok_or("the server closed the connection")?;

        let is_patch = call.method == Method::PATCH;
        let request = Request::builder()
            .method(&call.method)
            .uri(format!("/{}/namespaces/{}/{}", call.group, self.namespace, call.path))
            .header(HOST, address.to_string())
            .header(AUTHORIZATION, format!("Bearer {}", token.trim()))
            .header(
                CONTENT_TYPE,
                if is_patch { "application/merge-patch+json" } else { "application/json" },
            )
            .body(Bytes::from(call.body.to_owned()))?;

        let (head, body) = control::send(stream, request).await?.into_parts();
        Ok((head.status, control::read(body, RESPONSE_BYTES_MAX).await?))
    }
}

#[derive(Debug, thiserror::Error)]
#[error("expected lower-case letters and digits, with `-` or `.` between them")]
pub(crate) struct InvalidObjectName;

/// Validates the name of a Kubernetes object from a flag, because it becomes part of a URL.
pub(crate) fn object_name(text: &str) -> Result<String, InvalidObjectName> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_name = text.starts_with(is_plain)
        && text.ends_with(is_plain)
        && text.chars().all(|c| is_plain(c) || matches!(c, '-' | '.'));
    if is_name { Ok(text.to_owned()) } else { Err(InvalidObjectName) }
}
