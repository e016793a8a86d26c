//! Classifies the errors of TLS handshakes, and explains them to the user.

use std::io;
use std::io::ErrorKind::{ConnectionAborted, ConnectionReset, UnexpectedEof};

use hyperscale_system::socket::describe_error;
use rustls::{AlertDescription, CertificateError, PeerMisbehaved};

use super::unsupported_key::UnsupportedKey;
use crate::failure::FailureKind;

pub(super) const UNKNOWN_AUTHORITY: &str =
    "certificate signed by unknown authority; name the CA in `tls.ca` or SSL_CERT_FILE";
pub(super) const NOT_TLS: &str = "the server does not use TLS on this port; use `http://`";

/// What rustls offers with ring.
const SUPPORTED: &str = "Hyperscale offers TLS 1.2 and 1.3 with ECDHE and AES-GCM or ChaCha20, and \
                         takes keys of RSA (2048 bits or more), P-256, P-384, and Ed25519";

/// The cause of a handshake error.
pub(crate) fn kind_of(error: &io::Error) -> FailureKind {
    match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        // The signature is bad if a trusted CA only has the same name, such as `localhost`.
        Some(rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer
            | CertificateError::BadSignature
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        )) => FailureKind::UnknownAuthority,
        Some(error) if is_unsupported(error) => FailureKind::UnsupportedTls,
        Some(rustls::Error::InvalidCertificate(_)) => FailureKind::InvalidCertificate,
        // Windows reports an abort if the server had closed before our data arrived.
        None if matches!(error.kind(), UnexpectedEof | ConnectionReset | ConnectionAborted) => {
            FailureKind::ClosedInHandshake
        }
        _ => FailureKind::Other,
    }
}

/// Whether an error can mean that rustls lacks a feature, rather than that the server is at fault.
fn is_unsupported(error: &rustls::Error) -> bool {
    match error {
        rustls::Error::InvalidCertificate(CertificateError::Other(other)) => {
            other.0.is::<UnsupportedKey>()
                || matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity))
        }
        rustls::Error::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { .. },
        )
        | rustls::Error::PeerIncompatible(_)
        | rustls::Error::PeerMisbehaved(
            PeerMisbehaved::SignedKxWithWrongAlgorithm
            | PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme,
        )
        | rustls::Error::AlertReceived(
            AlertDescription::HandshakeFailure
            | AlertDescription::InsufficientSecurity
            | AlertDescription::ProtocolVersion,
        ) => true,
        _ => false,
    }
}

/// Explains a handshake error, with advice on how to fix it.
pub(crate) fn explain(error: &io::Error) -> String {
    // An unknown CA is also an invalid certificate, but has more specific advice.
    if kind_of(error) == FailureKind::UnknownAuthority {
        return UNKNOWN_AUTHORITY.to_owned();
    }

    match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidCertificate(problem)) => explain_certificate(problem),
        Some(error) if is_unsupported(error) => format!(
            "{error}; the server may need a client certificate, or another version, cipher, or key: \
             {SUPPORTED}"
        ),
        Some(rustls::Error::InvalidMessage(_)) => NOT_TLS.to_owned(),
        Some(error) => error.to_string(),
        None => format!("the TLS handshake failed: {}", describe_error(error)),
    }
}

fn explain_certificate(problem: &CertificateError) -> String {
    if let CertificateError::UnsupportedSignatureAlgorithmContext { .. } = problem {
        return "the certificate has an unsupported signature algorithm, such as ECDSA with \
                SHA-512, or SHA-1"
            .to_owned();
    }
    let CertificateError::Other(other) = problem else {
        return format!("invalid certificate: {problem}");
    };

    if let Some(key) = other.0.downcast_ref::<UnsupportedKey>() {
        return format!("the server or its CA has {key}");
    }

    // These are common mistakes in certificates that users create with OpenSSL.
    match other.0.downcast_ref() {
        Some(webpki::Error::CaUsedAsEndEntity) => {
            "the server's own certificate is a CA certificate; create it with \
             `-addext basicConstraints=CA:FALSE`"
                .to_owned()
        }
        Some(webpki::Error::UnsupportedCertVersion) => {
            "the certificate is of X.509 version 1, which cannot be verified; create it with \
             `-addext subjectAltName=DNS:HOST`"
                .to_owned()
        }
        _ => format!("invalid certificate: {other}"),
    }
}
