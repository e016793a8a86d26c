//! Builds TLS connectors from the settings of a test: versions, trusted CAs, and client certificate.

mod config_error;
mod handshake_error;
mod verifier;

use std::cell::OnceCell;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyperscale_plan::{Secrets, Tls, TlsVersion};
use rustls::client::{ClientSessionMemoryCache, Resumption};
use rustls::crypto::ring;
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::{self, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsConnector;

pub use self::config_error::TlsConfigError;
pub(crate) use self::handshake_error::{explain, kind_of};
use self::verifier::AnyNameVerifier;

/// Sessions that a VU keeps. rustls counts eight for each server.
const TICKETS_MAX: usize = 64;

/// The TLS sessions of one VU. No other VU resumes them: that would spare the target most of the
/// cost of a new client.
#[derive(Debug, Default)]
pub struct Tickets(OnceCell<Arc<ClientSessionMemoryCache>>);

impl Tickets {
    /// A connector like the given one that keeps its sessions here.
    pub(crate) fn resuming(&self, connector: &TlsConnector) -> TlsConnector {
        let store = self.0.get_or_init(|| Arc::new(ClientSessionMemoryCache::new(TICKETS_MAX)));
        let mut config = ClientConfig::clone(connector.config());
        config.resumption = Resumption::store(Arc::<ClientSessionMemoryCache>::clone(store));
        TlsConnector::from(Arc::new(config))
    }
}

/// The connector for a plan's settings, with session resumption disabled.
///
/// # Errors
///
/// If the certificates or versions cannot be used.
pub fn connector(settings: &Tls, secrets: &Secrets) -> Result<TlsConnector, TlsConfigError> {
    let provider = Arc::new(ring::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&enabled_versions(settings))
        .map_err(TlsConfigError::NoVersion)?;

    let config = if settings.insecure {
        let accept_all = Arc::new(AnyNameVerifier { provider, roots: None });
        builder.dangerous().with_custom_certificate_verifier(accept_all)
    } else {
        builder.with_root_certificates(roots(settings)?)
    };
    let mut config = match client_identity(settings, secrets)? {
        None => config.with_no_client_auth(),
        Some(identity) => config.with_client_cert_resolver(Arc::new(identity)),
    };

    config.resumption = Resumption::disabled();
    Ok(TlsConnector::from(Arc::new(config)))
}

fn enabled_versions(settings: &Tls) -> Vec<&'static rustls::SupportedProtocolVersion> {
    [(TlsVersion::V1_2, &rustls::version::TLS12), (TlsVersion::V1_3, &rustls::version::TLS13)]
        .into_iter()
        .filter(|(version, _)| settings.min.is_none_or(|min| *version >= min))
        .filter(|(version, _)| settings.max.is_none_or(|max| *version <= max))
        .map(|(_, supported)| supported)
        .collect()
}

/// The same connector, which verifies who issued a certificate, but not the names in it.
pub(crate) fn ignoring_names(
    connector: &TlsConnector,
    settings: &Tls,
) -> Result<TlsConnector, TlsConfigError> {
    let mut config = ClientConfig::clone(connector.config());
    let provider = Arc::clone(config.crypto_provider());
    let verifier = AnyNameVerifier { provider, roots: Some(roots(settings)?) };
    config.dangerous().set_certificate_verifier(Arc::new(verifier));
    Ok(TlsConnector::from(Arc::new(config)))
}

/// A connector for diagnostics. It offers HTTP/1.1 by ALPN, to show what the server negotiates.
///
/// # Errors
///
/// If the certificates or versions cannot be used.
pub fn probe_connector(settings: &Tls) -> Result<TlsConnector, TlsConfigError> {
    let connector = connector(settings, &Secrets::default())?;
    let mut config = ClientConfig::clone(connector.config());
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(TlsConnector::from(Arc::new(config)))
}

/// Checks the client certificate and its key before a test runs.
///
/// # Errors
///
/// If they cannot be read or do not belong together.
pub fn check_client_certificate(settings: &Tls, secrets: &Secrets) -> Result<(), TlsConfigError> {
    client_identity(settings, secrets).map(drop)
}

/// Returns the client certificate with its key, if the test has one.
fn client_identity(
    settings: &Tls,
    secrets: &Secrets,
) -> Result<Option<SingleCertAndKey>, TlsConfigError> {
    let (Some(cert), Some(key)) = (&settings.cert, &settings.key_secret) else { return Ok(None) };
    let chain = CertificateDer::pem_slice_iter(cert.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(TlsConfigError::UnreadableCertificate)?;
    let key_pem = secrets.0.get(key).ok_or_else(|| TlsConfigError::MissingSecret(key.clone()))?;
    let key = signing_key(key_pem)?;

    // rustls can check that the key fits the certificate, but it refuses all certificates of X.509
    // v1, which `openssl x509 -req` makes. The public key is in the certificate byte for byte.
    let is_pair = chain.first().zip(key.public_key()).is_some_and(|(certificate, public)| {
        certificate.windows(public.len()).any(|part| part == public.as_ref())
    });
    if !is_pair {
        return Err(TlsConfigError::KeyMismatch);
    }
    Ok(Some(SingleCertAndKey::from(CertifiedKey::new(chain, key))))
}

fn signing_key(key_pem: &str) -> Result<Arc<dyn SigningKey>, TlsConfigError> {
    if key_pem.contains("ENCRYPTED") {
        return Err(TlsConfigError::EncryptedKey);
    }

    let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes()).map_err(|error| match error {
        pem::Error::NoItemsFound => TlsConfigError::NoKey,
        error => TlsConfigError::UnreadableKey(error),
    })?;
    ring::default_provider().key_provider.load_private_key(key).map_err(TlsConfigError::UnusableKey)
}

/// Returns the trusted CAs: those in `tls.ca`, or else those of the system.
pub(crate) fn roots(settings: &Tls) -> Result<RootCertStore, TlsConfigError> {
    let mut roots = RootCertStore::empty();
    match &settings.ca {
        Some(pem) => {
            for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
                let certificate = certificate.map_err(TlsConfigError::UnreadableCa)?;
                roots.add(certificate).map_err(TlsConfigError::UnusableCa)?;
            }
        }
        None => {
            let found = rustls_native_certs::load_native_certs();
            roots.add_parsable_certificates(found.certs);
        }
    }
    Ok(roots)
}

/// The system's certificate authorities, for a client that trusts them beside its own.
#[must_use]
pub fn system_roots_pem() -> String {
    let found = rustls_native_certs::load_native_certs().certs;
    let usable =
        found.iter().filter(|certificate| webpki::anchor_from_trusted_cert(certificate).is_ok());
    let pem = usable.map(|certificate| {
        let text = BASE64_STANDARD.encode(certificate);
        format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
    });
    pem.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Test-only credentials, created with `openssl x509 -req`.
    const EC: [&str; 2] =
        [include_str!("../tests/data/client-ec.pem"), include_str!("../tests/data/client-ec.key")];
    const RSA: [&str; 2] = [
        include_str!("../tests/data/client-rsa.pem"),
        include_str!("../tests/data/client-rsa.key"),
    ];

    fn check(cert: &str, key: &str) -> Result<(), String> {
        let (cert, key_secret) = (Some(cert.to_owned()), Some("key".to_owned()));
        let secrets = Secrets([("key".to_owned(), key.to_owned())].into());
        check_client_certificate(&Tls { cert, key_secret, ..Tls::default() }, &secrets)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn client_certificates_as_openssl_makes_them_are_taken() {
        for [cert, key] in [EC, RSA] {
            assert_eq!(check(cert, key), Ok(()));
        }
    }

    #[test]
    fn keys_that_do_not_go_with_the_certificate_are_found_before_a_test_runs() {
        let encrypted =
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIHs\n-----END ENCRYPTED PRIVATE KEY-----\n";
        let old = "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nMIHs\n-----END EC PRIVATE KEY-----\n";
        let rows = [
            (RSA[1], "does not belong"),
            (encrypted, "is encrypted"),
            (old, "is encrypted"),
            (EC[0], "no private key"),
            ("-----BEGIN PRIVATE KEY-----\nMIHs\n-----END PRIVATE KEY-----\n", "cannot use"),
        ];
        for (key, problem) in rows {
            let error = check(EC[0], key).unwrap_err();

            assert!(error.contains(problem), "{problem}: {error}");
        }
    }
}
