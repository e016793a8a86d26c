//! The errors in the TLS settings of a test.

use hyperscale_model::Outcome;
use rustls_pki_types::pem;

use crate::failure::{Failure, NEEDS_OPENSSL};

/// The TLS settings cannot be used. Each message includes that of its source.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum TlsConfigError {
    #[error("no TLS version is enabled that has a supported cipher{NEEDS_OPENSSL}")]
    NoVersion,
    #[error("cannot read `tls.cert`: {0}")]
    UnreadableCertificate(#[source] pem::Error),
    #[error("the secret `{0}` has no value")]
    MissingSecret(String),
    #[error("`tls.key` is encrypted; decrypt it with `openssl pkey -in KEY -out PLAIN`")]
    EncryptedKey,
    #[error("`tls.key` has no private key in PEM format")]
    NoKey,
    #[error("cannot read `tls.key`: {0}")]
    UnreadableKey(#[source] pem::Error),
    #[error("cannot use `tls.key`: {0}{NEEDS_OPENSSL}")]
    UnusableKey(#[source] rustls::Error),
    #[error("`tls.key` does not belong to the certificate in `tls.cert`")]
    KeyMismatch,
    #[error("cannot read `tls.ca`: {0}")]
    UnreadableCa(#[source] pem::Error),
    #[error("cannot use a certificate in `tls.ca`: {0}")]
    UnusableCa(#[source] rustls::Error),
    #[cfg(feature = "openssl")]
    #[error("cannot use `tls.key`: {0}")]
    OpenSslKey(#[source] openssl::error::ErrorStack),
    #[cfg(feature = "openssl")]
    #[error("OpenSSL cannot use the TLS settings: {0}")]
    OpenSsl(#[from] openssl::error::ErrorStack),
}

impl TlsConfigError {
    /// Returns the failure of a connection that needs these settings.
    pub(crate) fn into_failure(self) -> Failure {
        Failure::new(Outcome::Tls, self.to_string())
    }
}
