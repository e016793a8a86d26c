//! The Secrets of a pod's namespace.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::Method;
use hyperscale_runner::exit::{Exit, Failure};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::system::pod::{ApiServer, Call};

const GROUP: &str = "api/v1";

/// The content of a Secret, by key.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// A client for the Secrets of one namespace.
pub(super) struct Secrets {
    server: ApiServer,
    labels: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Secret {
    #[serde(default)]
    data: BTreeMap<String, String>,
}

impl Secrets {
    /// A client for this pod's namespace. The Secrets that it creates get these labels.
    pub(super) fn of_this_pod(labels: BTreeMap<String, String>) -> Result<Self, Failure> {
        Ok(Self { server: ApiServer::of_this_pod("use `cert init` and `cert node`")?, labels })
    }

    /// The content of a Secret, if it exists.
    pub(super) async fn get(&self, name: &str) -> Result<Option<Files>, Failure> {
        let failure = &format!("cannot read the Secret `{name}`");
        let path = &format!("secrets/{name}");
        let call = Call { failure, method: Method::GET, group: GROUP, path, body: "" };
        let Some(Secret { data }) = self.server.call(call).await? else { return Ok(None) };

        let mut files = Files::new();
        for (key, encoded) in data {
            let content = STANDARD
                .decode(encoded)
                .map_err(|error| Failure::caused(Exit::Io, failure, &error))?;
            files.insert(key, content);
        }
        Ok(Some(files))
    }

    /// Creates a Secret. The API server refuses to replace one.
    pub(super) async fn create(&self, name: &str, files: &Files) -> Result<(), Failure> {
        let data: BTreeMap<_, _> =
            files.iter().map(|(key, content)| (key, STANDARD.encode(content))).collect();
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "type": if files.contains_key("tls.key") { "kubernetes.io/tls" } else { "Opaque" },
            "metadata": {"name": name, "labels": self.labels},
            "data": data,
        });

        let failure = &format!("cannot create the Secret `{name}`");
        let body = &secret.to_string();
        let call = Call { failure, method: Method::POST, group: GROUP, path: "secrets", body };
        self.server.call::<IgnoredAny>(call).await.map(drop)
    }
}
