//! The Secrets of a pod's namespace, through the API server and with the pod's service account.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use hyperscale_net::{Origin, Stream};
use hyperscale_plan::Tls;
use serde::Deserialize;
use serde_json::json;

use crate::exit::{Exit, Failure};

/// Where Kubernetes mounts the credentials of a pod.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Maximum time for one request, including its connection.
const WITHIN: Duration = Duration::from_secs(30);
/// A Secret has at most 1 MiB, which base64 and metadata enlarge.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The content of a Secret, by key.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// A client for the Secrets of one namespace.
pub(super) struct Secrets {
    server: Origin,
    tls: Tls,
    token: String,
    namespace: String,
    labels: BTreeMap<String, String>,
}

/// The fields of a Secret, or of the `Status` that reports an error.
#[derive(Deserialize)]
struct Response {
    #[serde(default)]
    data: BTreeMap<String, String>,
    #[serde(default)]
    message: String,
}

impl Secrets {
    /// A client for this pod's namespace. The Secrets that it creates get these labels.
    pub(super) fn of_this_pod(labels: BTreeMap<String, String>) -> Result<Self, Failure> {
        let outside = |reason: String| {
            let hint = "this command needs a Kubernetes pod with a service account; elsewhere, use \
                        `cert init` and `cert node`";
            Failure::new(Exit::Invalid, format!("{reason}: {hint}"))
        };
        let read = |name: &str| {
            let path = Path::new(ACCOUNT).join(name);
            std::fs::read_to_string(&path)
                .map_err(|error| outside(format!("cannot read {}: {error}", path.display())))
        };
        let variable = |name: &str| {
            std::env::var(name).map_err(|error| outside(format!("cannot read {name}: {error}")))
        };
        let (host, port) =
            (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
        let port =
            port.parse().map_err(|error| outside(format!("invalid port `{port}`: {error}")))?;
        Ok(Self {
            server: Origin { is_tls: true, host, port },
            tls: Tls { ca: Some(read("ca.crt")?), ..Tls::default() },
            token: read("token")?.trim().to_owned(),
            namespace: read("namespace")?.trim().to_owned(),
            labels,
        })
    }

    /// The content of a Secret, if it exists.
    pub(super) async fn get(&self, name: &str) -> Result<Option<Files>, Failure> {
        let what = format!("cannot read the Secret `{name}`");
        let (status, response) = self.call(&what, Method::GET, &format!("/{name}"), "").await?;
        match status {
            StatusCode::NOT_FOUND => Ok(None),
            StatusCode::OK => (response.data.into_iter())
                .map(|(key, text)| Ok((key, STANDARD.decode(text)?)))
                .collect::<Result<_, base64::DecodeError>>()
                .map(Some)
                .map_err(|error| Failure::caused(Exit::Io, &what, &error)),
            _ => Err(refused(&what, status, &response)),
        }
    }

    /// Creates a Secret. The API server refuses to replace one.
    pub(super) async fn create(&self, name: &str, files: &Files) -> Result<(), Failure> {
        let data: BTreeMap<_, _> =
            files.iter().map(|(key, it)| (key, STANDARD.encode(it))).collect();
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "type": if files.contains_key("tls.key") { "kubernetes.io/tls" } else { "Opaque" },
            "metadata": {"name": name, "labels": self.labels},
            "data": data,
        });
        let what = format!("cannot create the Secret `{name}`");
        let (status, response) = self.call(&what, Method::POST, "", &secret.to_string()).await?;
        if status.is_success() { Ok(()) } else { Err(refused(&what, status, &response)) }
    }

    async fn call(
        &self,
        what: &str,
        method: Method,
        path: &str,
        body: &str,
    ) -> Result<(StatusCode, Response), Failure> {
        let what = format!("{what} (API server {}:{})", self.server.host, self.server.port);
        match tokio::time::timeout(WITHIN, Box::pin(self.exchange(method, path, body))).await {
            Ok(result) => result.map_err(|error| Failure::caused(Exit::Io, &what, &*error)),
            Err(elapsed) => Err(Failure::caused(Exit::Io, &what, &elapsed)),
        }
    }

    async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: &str,
    ) -> Result<(StatusCode, Response), Box<dyn Error + Send + Sync>> {
        let Origin { host, port, .. } = &self.server;
        let address = tokio::net::lookup_host((host.as_str(), *port)).await?.next();
        let address = address.ok_or("the name has no address")?;
        let connector = hyperscale_net::connector(&self.tls, &hyperscale_plan::Secrets::default())?;
        let opened = Stream::open(&self.server, address, Some(&connector), (WITHIN, WITHIN)).await;
        let (stream, _) = opened.map_err(|failure| failure.message)?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        // A failure of the connection also fails the request.
        tokio::spawn(connection);
        let request = Request::builder()
            .method(method)
            .uri(format!("/api/v1/namespaces/{}/secrets{path}", self.namespace))
            .header(HOST, address.to_string())
            .header(AUTHORIZATION, format!("Bearer {}", self.token))
            .header(CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(body.to_owned())))?;
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes();
        let response = serde_json::from_slice(&body)
            .map_err(|error| format!("invalid response with status {}: {error}", head.status))?;
        Ok((head.status, response))
    }
}

fn refused(what: &str, status: StatusCode, response: &Response) -> Failure {
    Failure::new(Exit::Io, format!("{what}: {status}: {}", response.message))
}
