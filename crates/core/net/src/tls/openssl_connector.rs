//! The second TLS backend, for servers that rustls cannot reach.
//!
//! It trusts the same CAs as rustls, and checks names in the same way. See
//! `docs/internals/decisions/0016-openssl.md`.

use std::net::IpAddr;
use std::pin::Pin;

use hyperscale_model::Outcome;
use hyperscale_plan::{Secrets, Tls, TlsVersion};
use openssl::error::ErrorStack;
use openssl::ssl::{
    self, Ssl, SslContext, SslContextBuilder, SslMethod, SslMode, SslOptions, SslVerifyMode,
    SslVersion,
};
use openssl::x509::verify::{X509CheckFlags, X509VerifyFlags};
use openssl::x509::{X509, X509VerifyResult};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_openssl::SslStream;

use super::config_error::TlsConfigError;
use super::handshake_error::{NOT_TLS, UNKNOWN_AUTHORITY};
use super::identity_pem::identities;
use super::openssl_identity::{Identity, offer_identities};
use super::trust::OPENSSL_ROOTS;
use super::verifier::Verification;
use crate::failure::{Failure, FailureKind, openssl_reason};

/// The suites of rustls come first, so that a fallback does not lead to a weaker choice.
const DEFAULT_CIPHERS: &str = "ECDHE+AESGCM:ECDHE+CHACHA20:HIGH";
/// These suites would skip the server's certificate or the encryption.
const FORBIDDEN_CIPHERS: &str = "!aNULL:!eNULL:!PSK:!SRP";

/// This level accepts RSA keys from 1,024 bits, and refuses signatures with SHA-1 or MD5.
const SECURITY_LEVEL: u8 = 1;

/// Options that the `openssl` crate does not name. The first allows servers without RFC 5746, as
/// rustls does. With the second, all OpenSSL versions report a closed socket as the end of data.
const LEGACY_SERVER_CONNECT: SslOptions = SslOptions::from_bits_retain(1 << 2);
const IGNORE_UNEXPECTED_EOF: SslOptions = SslOptions::from_bits_retain(1 << 7);

/// Performs handshakes with one set of settings.
#[derive(Clone)]
pub(crate) struct OpenSslConnector {
    context: SslContext,
    verification: Verification,
}

impl OpenSslConnector {
    pub(crate) fn new(
        settings: &Tls,
        secrets: &Secrets,
        verification: Verification,
        offer: &[&[u8]],
    ) -> Result<Self, TlsConfigError> {
        let mut builder = SslContext::builder(SslMethod::tls_client())?;
        builder.set_options(
            SslOptions::NO_COMPRESSION | LEGACY_SERVER_CONNECT | IGNORE_UNEXPECTED_EOF,
        );
        // `AsyncWrite` needs the first two modes. The third saves memory on idle connections.
        builder.set_mode(
            SslMode::ENABLE_PARTIAL_WRITE
                | SslMode::ACCEPT_MOVING_WRITE_BUFFER
                | SslMode::RELEASE_BUFFERS,
        );
        builder.set_alpn_protos(&encode_alpn(offer))?;

        set_versions_and_ciphers(&mut builder, settings)?;
        if verification != Verification::None {
            require_trusted_issuer(&mut builder, settings)?;
        }

        let identities = (identities(settings, secrets)?.iter())
            .map(|pem| Identity::from_pem(pem.chain, pem.key))
            .collect::<Result<_, _>>()?;
        offer_identities(&mut builder, identities)?;
        Ok(Self { context: builder.build(), verification })
    }

    /// Performs a handshake with the server of this name.
    pub(crate) async fn connect<Socket: AsyncRead + AsyncWrite + Unpin>(
        &self,
        name: &str,
        socket: Socket,
    ) -> Result<Box<SslStream<Socket>>, Failure> {
        // OpenSSL would skip the check of an empty name, and read a leading dot as a wildcard.
        rustls_pki_types::ServerName::try_from(name)
            .map_err(|error| Failure::new(Outcome::Tls, error.to_string()))?;
        let mut stream = (self.session_for(name.trim_end_matches('.')))
            .and_then(|session| SslStream::new(session, socket))
            .map_err(|error| TlsConfigError::from(error).into_failure())?;

        let Err(error) = Pin::new(&mut stream).connect().await else { return Ok(Box::new(stream)) };
        let verdict = stream.ssl().verify_result();
        if self.verification != Verification::None && verdict != X509VerifyResult::OK {
            return Err(certificate_failure(verdict));
        }
        Err(handshake_failure(&error))
    }

    fn session_for(&self, name: &str) -> Result<Ssl, ErrorStack> {
        let mut session = Ssl::new(&self.context)?;
        let address = name.parse::<IpAddr>().ok();
        if address.is_none() {
            session.set_hostname(name)?;
        }

        if self.verification == Verification::Full {
            let checks = session.param_mut();
            checks.set_hostflags(
                X509CheckFlags::NO_PARTIAL_WILDCARDS | X509CheckFlags::NEVER_CHECK_SUBJECT,
            );
            match address {
                Some(address) => checks.set_ip(address)?,
                None => checks.set_host(name)?,
            }
        }
        Ok(session)
    }
}

fn encode_alpn(offer: &[&[u8]]) -> Vec<u8> {
    let mut encoded = Vec::new();
    for name in offer {
        // The names are short constants.
        encoded.push(u8::try_from(name.len()).unwrap_or(u8::MAX));
        encoded.extend_from_slice(name);
    }
    encoded
}

fn set_versions_and_ciphers(
    builder: &mut SslContextBuilder,
    settings: &Tls,
) -> Result<(), TlsConfigError> {
    let max = settings.max.unwrap_or(TlsVersion::V1_3);
    let mut min = settings.min.unwrap_or_else(|| max.min(TlsVersion::V1_2));
    // Handshakes before TLS 1.2 are signed with SHA-1. Certificates have a level of their own.
    builder.set_security_level(if min < TlsVersion::V1_2 { 0 } else { SECURITY_LEVEL.into() });

    if settings.ciphers.is_empty() {
        builder.set_cipher_list(&format!("{DEFAULT_CIPHERS}:{FORBIDDEN_CIPHERS}"))?;
    } else {
        let names = openssl_cipher_names(&settings.ciphers);
        if names.is_empty() {
            // The list does not restrict TLS 1.3.
            min = TlsVersion::V1_3;
        } else {
            builder.set_cipher_list(&format!("{}:{FORBIDDEN_CIPHERS}", names.join(":")))?;
        }
    }

    if min > max {
        return Err(TlsConfigError::NoVersion);
    }
    builder.set_min_proto_version(Some(openssl_version(min)))?;
    builder.set_max_proto_version(Some(openssl_version(max)))?;
    Ok(())
}

/// Translates the IANA names of those suites before TLS 1.3 that OpenSSL has.
fn openssl_cipher_names(suites: &[String]) -> Vec<&'static str> {
    (suites.iter())
        .filter(|suite| suite.contains("_WITH_") && !suite.contains('\0'))
        .map(|suite| ssl::cipher_name(suite))
        .filter(|name| *name != "(NONE)")
        .collect()
}

const fn openssl_version(version: TlsVersion) -> SslVersion {
    match version {
        TlsVersion::V1_0 => SslVersion::TLS1,
        TlsVersion::V1_1 => SslVersion::TLS1_1,
        TlsVersion::V1_2 => SslVersion::TLS1_2,
        TlsVersion::V1_3 => SslVersion::TLS1_3,
    }
}

fn require_trusted_issuer(
    builder: &mut SslContextBuilder,
    settings: &Tls,
) -> Result<(), ErrorStack> {
    let roots = match &settings.ca {
        Some(pem) => X509::stack_from_pem(pem.as_bytes())?,
        None => OPENSSL_ROOTS.clone(),
    };
    for root in roots {
        builder.cert_store_mut().add_cert(root)?;
    }

    builder.set_verify(SslVerifyMode::PEER);
    builder.verify_param_mut().set_auth_level(SECURITY_LEVEL.into());
    // As in rustls, a trusted certificate need not be self-signed.
    builder.verify_param_mut().set_flags(X509VerifyFlags::PARTIAL_CHAIN)
}

fn certificate_failure(verdict: X509VerifyResult) -> Failure {
    let (kind, message) = match verdict.as_raw() {
        openssl_sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
        | openssl_sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
        | openssl_sys::X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE
        | openssl_sys::X509_V_ERR_CERT_SIGNATURE_FAILURE
        | openssl_sys::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
        | openssl_sys::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN => {
            (FailureKind::UnknownAuthority, UNKNOWN_AUTHORITY.to_owned())
        }
        openssl_sys::X509_V_ERR_HOSTNAME_MISMATCH | openssl_sys::X509_V_ERR_IP_ADDRESS_MISMATCH => {
            (
                FailureKind::InvalidCertificate,
                "invalid certificate: its subjectAltName does not include this host".to_owned(),
            )
        }
        _ => (FailureKind::InvalidCertificate, format!("invalid certificate: {verdict}")),
    };
    Failure { kind, ..Failure::new(Outcome::Tls, message) }
}

fn handshake_failure(error: &ssl::Error) -> Failure {
    let (kind, message) = match (openssl_reason(error), error.io_error()) {
        (Some("wrong version number"), _) => (FailureKind::Other, NOT_TLS.to_owned()),
        (Some(reason), _) => (
            FailureKind::UnsupportedTls,
            format!(
                "the TLS handshake failed: {reason}; the server may need a client certificate, or \
                 another version or cipher (versions before 1.2 need `tls.min`)"
            ),
        ),
        (None, Some(cause)) => {
            (FailureKind::ClosedInHandshake, format!("the TLS handshake failed: {cause}"))
        }
        (None, None) => (
            FailureKind::ClosedInHandshake,
            "the TLS handshake failed: the server closed the connection".to_owned(),
        ),
    };
    Failure { kind, ..Failure::new(Outcome::Tls, message) }
}
