//! Classifies the errors of TLS handshakes, and explains them to the user.

use std::io;

use rustls::{AlertDescription, CertificateError};

use crate::failure::FailureKind;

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
        Some(rustls::Error::InvalidCertificate(_)) => FailureKind::InvalidCertificate,
        None if error.kind() == io::ErrorKind::UnexpectedEof => FailureKind::ClosedInHandshake,
        _ => FailureKind::Other,
    }
}

/// Explains a handshake error, with advice on how to fix it.
pub(crate) fn explain(error: &io::Error) -> String {
    // An unknown CA is also an invalid certificate, but has more specific advice.
    if kind_of(error) == FailureKind::UnknownAuthority {
        return "certificate signed by unknown authority; name the CA in `tls.ca` or SSL_CERT_FILE"
            .to_owned();
    }

    match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidCertificate(problem)) => explain_certificate(problem),
        Some(
            error @ (rustls::Error::PeerIncompatible(_)
            | rustls::Error::AlertReceived(
                AlertDescription::HandshakeFailure
                | AlertDescription::InsufficientSecurity
                | AlertDescription::ProtocolVersion,
            )),
        ) => format!(
            "{error}; the server may need a client certificate, or another version, cipher, or key: \
             {SUPPORTED}"
        ),
        Some(rustls::Error::InvalidMessage(_)) => {
            "the server does not use TLS on this port; use `http://`".to_owned()
        }
        Some(error) => error.to_string(),
        None => format!("the TLS handshake failed: {error}"),
    }
}

fn explain_certificate(problem: &CertificateError) -> String {
    let CertificateError::Other(other) = problem else {
        return format!("invalid certificate: {problem}");
    };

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
