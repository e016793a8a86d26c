//! The certificate with which a gate serves its API over TLS.

use std::path::Path;
use std::sync::Arc;

use rustls::ServerConfig;
use tokio_rustls::TlsAcceptor;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::error::NodeError;
use crate::security::pem::{Pem, Renewable};
use crate::telemetry::observe::{Component, Observer};

/// The certificate and key of a gate's API.
#[derive(Clone)]
pub struct ApiCertificate(Renewable<TlsAcceptor, 2>);

impl std::fmt::Debug for ApiCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApiCertificate").finish_non_exhaustive()
    }
}

impl ApiCertificate {
    /// Reads `tls.crt` and `tls.key` from a directory.
    ///
    /// # Errors
    ///
    /// If one of them cannot be read or used.
    pub fn read(directory: &Path) -> Result<Self, NodeError> {
        let read = |directory: &Path| {
            Ok([Pem::read(directory, "tls.crt")?, Pem::read(directory, "tls.key")?])
        };
        Renewable::open(directory, read, acceptor).map(Self)
    }

    /// The TLS server with the current certificate.
    #[must_use]
    pub fn acceptor(&self) -> TlsAcceptor {
        self.0.current()
    }

    /// Reloads the certificate whenever its files change, until the future is dropped.
    pub async fn reload_on_change(self, observer: Arc<Observer>) {
        self.0.follow(Component::Web, observer, renewed_acceptor).await;
    }
}

/// Like [`acceptor`], but an expired certificate must not replace the one in use.
fn renewed_acceptor(files: &[Pem; 2]) -> Result<TlsAcceptor, NodeError> {
    let [certificate, _key] = files;
    if let Some(leaf) = certificate.chain()?.first() {
        let (_rest, parsed) =
            X509Certificate::from_der(leaf).map_err(|error| certificate.unusable(error))?;
        if parsed.validity().not_after < x509_parser::time::ASN1Time::now() {
            return Err(certificate.unusable("the certificate has expired"));
        }
    }
    acceptor(files)
}

fn acceptor([certificate, key]: &[Pem; 2]) -> Result<TlsAcceptor, NodeError> {
    let provider = Arc::new(hyperscale_net::crypto_provider());
    let mut server = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| certificate.unusable(error))?
        .with_no_client_auth()
        .with_single_cert(certificate.chain()?, key.key()?)
        .map_err(|error| certificate.unusable(format!("cannot use it with its key: {error}")))?;
    server.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(TlsAcceptor::from(Arc::new(server)))
}
