//! A throwaway certificate for a target that uses TLS.

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use tokio_rustls::TlsAcceptor;

/// The certificate could not be generated.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The certificate cannot be signed, for example because a name is invalid.
    #[error("a certificate for the target could not be made: {0}")]
    Certificate(#[from] rcgen::Error),
    /// The private key has a format that rustls does not know.
    #[error("a certificate for the target could not be made: {0}")]
    KeyFormat(&'static str),
    /// Rustls rejects the certificate or its key.
    #[error("a certificate for the target could not be made: {0}")]
    Config(#[from] rustls::Error),
}

/// A TLS acceptor with a new self-signed certificate for `names`, and its PEM for clients.
///
/// # Errors
///
/// If a name is not valid in a certificate.
pub fn acceptor(names: Vec<String>) -> Result<(TlsAcceptor, String), TlsError> {
    let certified = rcgen::generate_simple_self_signed(names)?;
    let key = PrivateKeyDer::try_from(certified.signing_key.serialize_der())
        .map_err(TlsError::KeyFormat)?;

    #[expect(deprecated, reason = "the load generator uses ring too")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![certified.cert.der().clone()], key)?;
    Ok((TlsAcceptor::from(Arc::new(config)), certified.cert.pem()))
}
